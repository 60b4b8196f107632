//! Tests the guided tour.

use serde_json::json;

use super::{assert_text_contains, open, wait_for_sentence};
use crate::support::chromium::Browser;
use crate::support::sandbox::Sandbox;

/// A new user can click through the tour to the examples.
#[test]
#[ignore = "needs chromium"]
fn the_tour_leads_to_the_examples() {
    let (_server, mut page) = open("");
    select_a_load_balancer(&mut page);

    page.run("$('#next a').click()");
    try_the_control_of_herding(&mut page);

    page.run("history.back()");
    page.wait("$('#title').textContent === tour[0].title");
    press_only_next(&mut page);

    page.run("$('#next .main').click()");
    assert_eq!(page.run("$('#choose[open]').ariaLabel"), "examples");
    page.run("$('#choose').close()");

    page.run("$('#steps').children[4].click()");
    watch_a_crash_report_spread(&mut page);
    crash_the_selected_load_balancer(&mut page);
    edit_the_scenario_of_the_step(&mut page);

    // The search for a policy lists an exact match first.
    page.run("searchPolicies('haproxy')");
    assert_eq!(page.run("$('#choose .list b').textContent"), "haproxy");
    page.run("$('#choose').close()");

    leave_the_tour(&mut page);
    assert_eq!(page.console, [""; 0]);
}

/// Each choice shows its own policies without an error, and a conclusion about those policies.
#[test]
#[ignore = "needs chromium"]
fn each_choice_of_each_step_plays() {
    let (_server, mut page) = open("");
    let counts = page.run("tour.map(({ choices = [] }) => choices.length)");
    let counts: Vec<usize> = serde_json::from_value(counts).expect("numbers");

    for (step, count) in counts.into_iter().enumerate() {
        page.run(&format!("location.hash = 'tour-{}'", step + 1));
        page.wait(&format!("showsStep({step})"));

        for choice in 0..count {
            let problems = page.run(&format!("playChoice({choice})"));
            assert_eq!(problems, json!([]), "step {}, choice {choice}", step + 1);
        }
    }
    assert_eq!(page.console, [""; 0]);
}

/// In the first step of the tour, a click on a load balancer shows its view and the conclusion.
fn select_a_load_balancer(page: &mut Browser) {
    page.wait("player.animation.name === 'stale-views' && $('.nodes button').offsetWidth");
    assert_eq!(page.run("$('#learned').textContent"), "");

    page.run("pauseAt(5); $('.nodes').children[2].click()");
    page.wait(r"$('.side canvas').ariaLabel.includes('LB\u00a02 believes')");
    assert_text_contains(&page.run("$('#learned').textContent"), "stale");
}

/// The conclusion appears only after the reader has tried the control, and the results support it.
fn try_the_control_of_herding(page: &mut Browser) {
    let [trusting, random] = wait_for_p99(page, 0);
    assert!(trusting < random, "{trusting} {random}");
    assert_eq!(page.run("$('#learned').textContent"), "");

    page.run("$('#try .choice').children[1].click()");
    let [trusting, random] = wait_for_p99(page, 1);
    assert!(trusting > 1.5 * random, "{trusting} {random}");
    assert_text_contains(&page.run("$('#learned').textContent"), "herding");

    // "Edit this scenario" compares the policies on the screen.
    let policies = page.run("animation.defined_policies");
    assert_eq!(policies, json!(["lowest_latency", "random"]));
}

/// Waits until the table of a step has the results of a `choice`, and returns the p99 of both sides.
fn wait_for_p99(page: &mut Browser, choice: usize) -> [f64; 2] {
    let cell = format!("$('#tried').rows[1]?.cells[{choice} + 1]");
    page.wait(&format!(r"/^\d/.test({cell}.textContent)"));

    let p99 = page.run("animation.results.map(({ metrics }) => metrics.latency_ms_p99.mean)");
    serde_json::from_value(p99).expect("two numbers")
}

/// A reader who only presses Next sees the conclusion of each step.
fn press_only_next(page: &mut Browser) {
    page.run("$('#steps').children[0].click()");
    for step in 0..6 {
        page.wait(&format!("showsStep({step})"));
        assert_eq!(page.run("$('#learned').textContent"), "");

        page.run("pressNext()");
        page.wait("$('#learned').textContent");
        let played = page.run("$('#try [aria-pressed=true]')?.textContent");
        assert_eq!(played, page.run("story.reveal ?? story.first"));

        page.run("pressNext()");
    }
    page.wait("story.title === tour.at(-1).title");
}

/// A crash report reaches the load balancers one after the other.
fn watch_a_crash_report_spread(page: &mut Browser) {
    page.wait("player.animation.name === 'crash-report' && player.animation.results");
    page.run("pauseAt(1.5)");
    // The server, the failed requests, and the informed load balancers.
    wait_for_sentence(page, &["4", r"\d+", "0", "8"]);

    page.run("player.seek(8)");
    wait_for_sentence(page, &["4", r"\d+", "8", "8"]);
    assert_text_contains(&page.run("$('.key').textContent"), "crash report");

    // While playing, the sentence does not wait for the next update of the text.
    let sentence = page.run("readSentenceAfterJump(1.5, 8)");
    assert_text_contains(&sentence, "8\u{a0}of\u{a0}8");

    page.run("player.play(false)");
    let error_marks = page.run("timelineCharts(animation)[0].marks");
    assert_eq!(error_marks, json!([0.2, 0.1, 0]));
}

fn crash_the_selected_load_balancer(page: &mut Browser) {
    page.run("player.seek(2); $('.view button').click()");
    page.wait("animation.results && animation.events.length === 2");

    assert_eq!(page.run("frameOfFirstSide(1).nodes[0].isRunning"), true);
    assert_eq!(page.run("frameOfFirstSide(3).nodes[0].isRunning"), false);
}

/// The reader changes how the load balancers share state, and then their number.
fn edit_the_scenario_of_the_step(page: &mut Browser) {
    page.run("$('#next .plain').click()");
    page.wait("!isStory() && !isRequesting");

    for (sharing, has_gossip) in [
        ("broadcast", false),
        ("polling", false),
        ("gossip", true),
        ("subsets", false),
        ("registry", false),
        ("health_checks", false),
        ("monitors", true),
    ] {
        page.run(&format!("$('#sharing [value={sharing}]').click()"));
        page.wait(&format!(
            "animation.results && $('#sharing [aria-pressed=true]').value === '{sharing}'"
        ));
        assert_eq!(page.run("animation.hasMessages(GOSSIP)"), has_gossip);
    }

    page.run("requestChange('nodes', () => ({ edits: setEdit('balancers.count', 30) }))");
    page.wait("$('.view').textContent.startsWith('8 of 30 load balancers')");
}

/// The last step gives a valid command, and links to the guide.
fn leave_the_tour(page: &mut Browser) {
    page.run("location.hash = `tour-${tour.length}`");
    page.wait("isStory() && story.title === tour.at(-1).title");

    let command = page.run("$('#story-text p:has(a)').previousSibling.textContent");
    let arguments = command.as_str().expect("text").strip_prefix("lbsim run ");
    Sandbox::with_files(&[]).stdout(&format!("check {}", arguments.expect("a command")));

    page.run("$('#story-text a').click()");
    page.wait("$('#guide[open] h1').textContent === 'Model your own system'");
}
