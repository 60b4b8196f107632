//! Tests of the table of events, `events.csv` and the marks in the report.

use crate::sandbox::{Sandbox, assert_contains, number, run};

#[test]
fn the_example_cluster_has_one_row_per_event_in_80_columns() {
    let sandbox = Sandbox::with_files(&[]);
    let (_, screen, _) = run(sandbox
        .command("run cluster --out out")
        .env("COLUMNS", "80"));
    assert!(
        screen.lines().all(|line| line.chars().count() <= 80),
        "{screen}"
    );
    let events = sandbox.table("out/events.csv");
    assert_eq!(events.len(), 2 * 14);
    for event in &events {
        let row = format!("{} s  {} ", number(event, "time_s"), event["event"]);
        assert_eq!(screen.matches(&row).count(), 1, "{row}\n{screen}");
        if ["crash", "add", "node_crash", "node_join"].contains(&event["fault"].as_str()) {
            let times = ["first_noticed_s", "known_to_all_s"].map(|name| number(event, name));
            assert!(
                0.0 < times[0] && times[0] < times[1] && times[1] < 2.0,
                "{event:?}"
            );
        }
        if event["event"] == "1 server takes 5x as long" {
            assert!(number(event, "share_after") < number(event, "share_before") / 2.0);
        }
    }
}

#[test]
fn policies_that_notice_a_fault_at_different_times_get_a_row_each() {
    let sandbox = Sandbox::with_scenario(
        "name = 'small'\nduration = '10s'\nreplications = 2\nheartbeat = 'off'
         policy = ['round_robin', 'haproxy', 'nginx']
         servers = [{ count = 4, concurrency = 8, service_time.constant.mean = '10ms' }]
         workload.arrivals.poisson.rate = '200/s'
         faults = [{ at = '2s', crash.servers = '0..1' }, { at = '2s', slow = { servers = '1..2', factor = 2 } }]",
    );
    let screen = sandbox.stdout("run small.toml --out out");
    let (_, table) = screen.split_once("\nTIME").expect("a table of events");
    insta::assert_snapshot!(
        "policy_rows",
        format!("TIME{}", table.split("\n\n").next().unwrap())
    );
    assert_eq!(sandbox.table("out/events.csv")[0]["known_to_all_s"], "inf");
    assert_contains(
        &sandbox.read("out/report.html"),
        &[r#""text":"1 server crashes","from_s":2.0"#],
    );
}
