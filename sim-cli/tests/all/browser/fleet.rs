//! Tests the controls, the editor and the toolbar with which a user changes a fleet.

use lbsim_report::format::number::percentage;
use serde_json::{Value, json};

use super::{SCENARIO, assert_text_contains, open, scenario_with_hang, wait_for_sentence};
use crate::support::chromium::{Browser, PHONE};
use crate::support::sandbox::{Sandbox, assert_contains};

/// A fault for [`SCENARIO`] that restarts its servers in pairs.
const RESTART: &str = "{ at = '1s', restart = { servers = '100%', batch = 2, every = '2s', down = '1s', grace = '0s' } }";

#[test]
#[ignore = "needs chromium"]
fn an_opened_file_can_be_changed_restored_and_linked() {
    let (_server, mut page) = open("twelve.toml");
    page.wait("isSettled()");
    assert_eq!(page.run("$('#about h3').textContent"), "twelve");

    add_a_rolling_restart(&mut page);
    type_a_policy(&mut page);
    let link = copy_the_link(&mut page);
    undo_both_changes(&mut page);
    follow_the_link_on_a_phone(&mut page, &link);

    // Links with too many sides are rejected, because each side costs a simulation.
    for (sides, is_accepted) in [
        ("['random']", true),
        ("Array(900).fill('random')", false),
        ("{ length: 3e7 }", false),
    ] {
        assert_eq!(
            page.run(&format!("acceptsLinkWith({sides})")),
            is_accepted,
            "{sides}"
        );
    }
    assert_eq!(page.console, [""; 0]);
}

/// The sentence names the servers that the restart has stopped.
fn add_a_rolling_restart(page: &mut Browser) {
    let change = json!({ "edits": [{ "add": "faults", "to": RESTART }] });
    page.run(&format!("requestChange('restart', () => ({change}))"));
    page.wait("player.animation.results && player.animation.events[0]?.kind === 'restart'");

    page.run("pauseAt(5.5)");
    wait_for_sentence(page, &["4", "5", "12"]);
}

/// A policy that is typed into the editor is shown immediately, with the same fault.
fn type_a_policy(page: &mut Browser) {
    page.run(r#"editScenario(text => text + '\n[policy.mine]\nlowest = "active"')"#);
    page.wait("animation.sides[1]?.policy === 'mine' && animation.events[0]?.kind === 'restart'");
}

/// Returns the link that the toolbar copies. The notification must not shift the layout.
fn copy_the_link(page: &mut Browser) -> String {
    page.wait("isSettled()");
    page.run("navigator.clipboard.writeText = async text => { window.copied = text; }");
    let top_before = page.run("$('#animation').offsetTop");

    page.run("$('#link').click()");
    page.wait("$('#notice').textContent.startsWith('Link copied')");
    assert_eq!(page.run("$('#animation').offsetTop"), top_before);
    page.run("copied").as_str().expect("a link").to_owned()
}

/// Undoing everything restores the opened file.
fn undo_both_changes(page: &mut Browser) {
    page.run("undo()");
    page.wait("animation.sides?.[1].policy === 'two_choices' && !isRequesting");

    page.run("undo()");
    page.wait("animation.events?.length === 0");
    assert_eq!(page.run("current.toml"), SCENARIO);
}

/// The link has both changes, and its page fits on a phone.
fn follow_the_link_on_a_phone(page: &mut Browser, link: &str) {
    page.resize(PHONE);
    page.navigate("about:blank");
    page.navigate(link);
    page.wait("isSettled()");

    assert_eq!(page.run("animation.sides[1].policy"), "mine");
    assert_eq!(page.run("animation.events[0].kind"), "restart");
    assert_eq!(page.run("scrollsSideways()"), false);
}

#[test]
#[ignore = "needs chromium"]
fn controls_and_editor_change_the_fleet_and_results_match_lbsim_run() {
    let (_server, mut page) = open("");
    open_fleet(&mut page, SCENARIO);
    page.wait("editorText().includes('twelve')");

    check_that_each_slider_has_a_name(&mut page);
    raise_the_load_with_the_keyboard(&mut page);
    crash_a_server_with_the_mouse(&mut page);
    fix_errors_with_their_buttons(&mut page);
    compare_the_results_with_lbsim_run(&mut page);

    // The cooldown ends before HAProxy's timeout, so that the hanging requests stay unfinished.
    let hang =
        format!("cooldown = \"10s\"\n{}", scenario_with_hang()).replace("timeout = \"1s\"", "");
    open_fleet(&mut page, &hang);
    check_that_sliders_show_the_values_of_each_proxy(&mut page);
    count_stuck_requests_during_the_run(&mut page);
    compare_stuck_requests_with_lbsim_run(&mut page, &hang);

    // A slider that affects no side is disabled.
    page.run("requestChange('side', () => changeForPolicy(1, 'nginx'))");
    page.wait("findSlider('Heartbeat interval').lastChild.disabled");
    assert_eq!(page.console, [""; 0]);
}

fn open_fleet(page: &mut Browser, toml: &str) {
    page.run(&format!("openFleet({})", json!({ "toml": toml })));
}

/// Returns what `lbsim run` prints for a scenario.
pub(super) fn run_scenario(toml: &str, options: &str) -> String {
    let sandbox = Sandbox::with_files(&[("twelve.toml", toml)]);
    let (_, stdout, _) = sandbox.lbsim(&format!("run twelve.toml {options}"));
    stdout
}

/// A screen reader needs these names.
fn check_that_each_slider_has_a_name(page: &mut Browser) {
    let tree = page.call("Accessibility.getFullAXTree", json!({}));
    let nodes = tree["nodes"].as_array().expect("nodes").iter();
    let names: Vec<_> = nodes
        .filter(|node| node["role"]["value"] == "slider")
        .map(|node| node["name"]["value"].as_str().unwrap_or_default())
        .collect();
    assert!(names.contains(&"Load") && !names.contains(&""), "{names:?}");
}

/// The arrow key raises the load by one step.
fn raise_the_load_with_the_keyboard(page: &mut Browser) {
    page.wait("editorText().includes('60%')");

    page.run("$('#sliders input').focus()");
    let key = json!({ "key": "ArrowRight", "windowsVirtualKeyCode": 39 });
    page.send("Input.dispatchKeyEvent", ["keyDown", "keyUp"], key);
    page.wait("editorText().includes('65%')");
}

/// A click selects the fourth of the twelve servers, and the first fault button crashes it.
fn crash_a_server_with_the_mouse(page: &mut Browser) {
    let canvas = page.run("boxOf($('.side canvas')).toJSON()");
    let [x, y, width] = ["x", "y", "width"].map(|name| canvas[name].as_f64().expect("a number"));
    let click = json!({ "x": x + width * 3.5 / 12.0, "y": y + 120.0, "button": "left" });
    page.send(
        "Input.dispatchMouseEvent",
        ["mousePressed", "mouseReleased"],
        click,
    );
    page.wait("$('#servers').value === '3'");

    page.run("$('#servers-faults button').click()");
    page.wait("$('.events button') && animation.events[0]?.kind === 'crash'");
    assert_eq!(page.run("animation.events[0].ids"), json!([[3, 3]]));
}

fn fix_errors_with_their_buttons(page: &mut Browser) {
    // The fix for a misspelled key replaces the key.
    page.run("$('[value=text]').click(); $('#toml').focus(); $('#toml').setSelectionRange(0, 0)");
    page.call("Input.insertText", json!({ "text": "sed = 3 #" }));
    page.wait("$('#errors .fix:enabled')");
    page.run("$('#errors .fix').click()");
    page.wait("!$('#errors .fix') && editorText().includes('seed = 3')");

    // The fix for a missing key adds the key to its section.
    page.run(r"editScenario(text => text.replace(/^service_time.*\n/m, ''))");
    page.wait("scenarioErrors[0]?.quick_fixes?.[0].add_line");
    page.run("$('#errors .fix').click()");
    page.wait("!scenarioErrors.length");
}

/// The page shows its results after two seconds without a change.
fn compare_the_results_with_lbsim_run(page: &mut Browser) {
    page.wait("$('#results td')");
    let shown = page.run("textsOf('#results td:not(:last-child)')");
    let cells: Vec<&str> = shown
        .as_array()
        .expect("cells")
        .iter()
        .filter_map(Value::as_str)
        .collect();
    assert!(cells.len() >= 6, "{cells:?}");

    let toml = page.run("editorText()");
    let screen = run_scenario(toml.as_str().expect("text"), "");
    assert_contains(&screen, &cells);
    assert_eq!(
        page.run("$('#results').rows[1].lastChild.textContent"),
        "5 x 10 s"
    );
}

fn check_that_sliders_show_the_values_of_each_proxy(page: &mut Browser) {
    page.wait(
        "animation.results && noteOfSlider('Load balancer retries') === 'haproxy: 3, round_robin: 0'",
    );
    let intervals = page.run("noteOfSlider('Heartbeat interval')");
    assert_eq!(intervals, "haproxy: none, round_robin: 100 ms");
}

/// A stuck request counts at once, although no timeout has ended it.
fn count_stuck_requests_during_the_run(page: &mut Browser) {
    // HAProxy sends one request in twelve to the server that hangs.
    page.run("pauseAt(5.9)");
    wait_for_sentence(page, &["3"]);
    let counters = page.run("readCountersOfFirstSide()");
    assert_text_contains(&counters[0], "> ");
    let percent = page.run("parseFloat(readCountersOfFirstSide()[1])");
    let percent = percent.as_f64().expect("a number");
    assert!((percent - 100.0 / 12.0).abs() < 1.0, "{counters}");

    page.run("player.seek(7)");
    // The server, then HAProxy's failed requests and its stuck requests.
    wait_for_sentence(page, &["3", "0", r"\d{2,}"]);
    let counters = page.run("readCountersOfFirstSide()");
    assert_eq!(counters[1], "0%", "no more requests get stuck");
}

/// At the end of the run, the page counts HAProxy's hanging requests as `lbsim run` does.
fn compare_stuck_requests_with_lbsim_run(page: &mut Browser, toml: &str) {
    let output = run_scenario(toml, "--json --replications=1");
    let run: Value = serde_json::from_str(&output).expect("JSON");
    let mut points = run["points"].as_array().expect("points").iter();
    let haproxy = points
        .find(|point| point["policy"] == "haproxy")
        .expect("a point");
    let mean_of = |metric: &str| haproxy["metrics"][metric]["mean"].as_f64().expect(metric);
    let unfinished = mean_of("in_flight");
    assert!(unfinished > 10.0, "{unfinished}");

    page.run("player.seek(10)");
    wait_for_sentence(page, &[r"\d+", "0", &unfinished.to_string()]);
    let counters = page.run("readCountersOfFirstSide()");
    assert_eq!(counters[1], percentage(mean_of("error_rate")));
}
