//! Tests that a new fault is measured, and leaves the past as it was.

use serde_json::json;

use super::fleet::run_scenario;
use super::{assert_text_contains, open_paused};
use crate::support::chromium::Browser;

/// The default fault crashes the busiest server at 4 s.
const AIMED: &str = "policy.prod.of = 'least_connections'
    balancers.count = 2
    faults = [{ crash = {} }]
    workload.arrivals.poisson.rate = '60%'
    servers = [{ count = 10, concurrency = 4, service_time = '50ms' }]";

/// Pauses at `time_s`, selects `server`, and returns why its button Crash is disabled.
fn select(page: &mut Browser, time_s: f64, server: u64) -> String {
    page.run(&format!(
        "pauseAt({time_s}); chooseServers({server}, {server}); checkControls(0)"
    ));
    let refusal = page.run("$('#servers-faults button').title");
    refusal.as_str().expect("a text").to_owned()
}

#[test]
#[ignore = "needs chromium"]
fn a_new_fault_is_measured_and_leaves_the_past_as_it_was() {
    let (_server, mut page) = open_paused("herd");
    assert_eq!(select(&mut page, 0.1, 5), "");
    page.run("$('#servers-faults button').click()");
    page.wait("animation.events.length && isSettled()");
    assert_eq!(
        page.run("animation.events[0].from_s > animation.warmup_s"),
        true
    );
    let toml = page.run("editorText()");
    let screen = run_scenario(toml.as_str().expect("text"), "");
    assert!(screen.contains("DOWNTIME"), "{screen}");
    assert!(!screen.contains("Shorten `warmup`"), "{screen}");

    page.run(&format!("openFleet({})", json!({ "toml": AIMED })));
    page.wait("animation.sides[0].policy === 'prod' && isSettled()");
    let busiest = page
        .run("animation.sides[0].fault_ids[0][0][0]")
        .as_u64()
        .expect("an ID");
    assert_ne!(busiest, 0);
    assert!(select(&mut page, 10.0, busiest).contains("already down because of the fault at 4s"));

    let past = "String(frameOfFirstSide(9).open)";
    let before = page.run(past);
    assert_eq!(select(&mut page, 10.0, 0), "");
    page.run("$('#servers-faults button').click()");
    page.wait("animation.events.length === 2 && isSettled()");
    assert_eq!(page.run(past), before);

    // Only the crash of a server is detected.
    assert_text_contains(&page.run("textAt(11, '.sentence')"), "Detected by");
    page.run("pauseAt(12); crashNode(0)");
    page.wait("animation.events.length === 3 && isSettled()");
    assert_eq!(
        page.run("pauseAt(13); textAt(13, '.sentence').includes('Detected')"),
        false
    );

    // A second policy gets its panel, and the first stays in the picker.
    page.run("requestSingleChange(() => changeForPolicy(0, 'random'))");
    page.wait("animation.sides.length === 2");
    page.run("choosePolicy(1)");
    assert_eq!(page.run("$('#choose .list b').textContent"), "prod");
    assert_eq!(page.console, [""; 0]);
}
