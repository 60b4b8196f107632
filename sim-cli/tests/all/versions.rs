//! `lbsim sweep main.toml pr.toml`, and `lbsim new --from` with a file.

use std::fmt::Write;

use crate::support::sandbox::{Sandbox, assert_contains, collapse_whitespace, number};

/// No request waits, so the latency is the service time plus 1 ms in the network.
const MAIN: &str = "duration = '10s'
policy = 'round_robin'
workload.arrivals.constant.rate = '200/s'

[[servers]]
count = 4
concurrency = 8
service_time.constant.mean = '20ms' # measured
";

fn with_versions(pr: &str) -> Sandbox {
    Sandbox::with_files(&[("main.toml", MAIN), ("pr.toml", pr)])
}

#[test]
fn the_screen_shows_what_differs_and_the_difference_from_the_first_file() {
    let sandbox = with_versions(&format!(
        "retries.max = 2\n{}",
        MAIN.replace("20ms", "50ms")
    ));
    let screen = sandbox.stdout("sweep main.toml pr.toml --metric mean");
    assert_contains(
        &collapse_whitespace(&screen),
        &[
            "DIFFERS main pr servers.0.service_time.constant.mean 20ms 50ms retries.max not set 2 variant",
            "difference from main, paired by run variant MEAN (ms) ERROR RATE pr +30 0%",
        ],
    );

    let paired = sandbox.table("out/main-vs-pr/paired.csv");
    assert_eq!((paired.len(), &*paired[0]["variant"]), (1, "pr"));
    assert!((number(&paired[0], "latency_ms_mean_diff") - 30.0).abs() < 0.01);
    let page = sandbox.read("out/main-vs-pr/report.html");
    assert_contains(
        &page,
        &["difference from <bdi>main", "main.toml", "pr.toml"],
    );
}

#[test]
fn saved_versions_open_and_grow_without_their_files() {
    let sandbox = with_versions(&MAIN.replace("20ms", "50ms"));
    let screen = sandbox.stdout("sweep main.toml pr.toml --out saved");
    sandbox.write("pr.toml", "");
    assert_eq!(sandbox.stdout("sweep saved"), screen);

    std::fs::remove_file(sandbox.path("pr.toml")).expect("removed");
    sandbox.run_quietly("sweep saved --balancers 1,2");
    let paired = sandbox.table("saved/paired.csv");
    assert_eq!(paired.len(), 2);
    for row in &paired {
        assert!((number(row, "latency_ms_mean_diff") - 30.0).abs() < 0.01);
    }
}

#[test]
fn a_policy_is_compared_with_itself_or_else_with_the_first_policy() {
    let list = |policies| MAIN.replace("'round_robin'", policies);
    let sandbox = with_versions(&list("['c3', 'random', 'round_robin']"));
    sandbox.write("main.toml", &list("['round_robin', 'random']"));
    sandbox.stdout("sweep main.toml pr.toml --servers 4,5 --out out");

    let points = sandbox.table("out/points.csv");
    let mut pairs = Vec::new();
    for row in sandbox.table("out/paired.csv") {
        let baseline = &points[number(&row, "baseline_point") as usize];
        assert_eq!(
            [&*baseline["variant"], &baseline["servers"]],
            ["main", &row["servers"]]
        );
        pairs.push(format!("{}-{}", row["policy"], baseline["policy"]));
    }
    assert_eq!(
        pairs,
        ["c3-round_robin", "random-random", "round_robin-round_robin"].repeat(2)
    );
}

#[test]
fn each_file_finds_the_log_in_its_own_directory() {
    let sandbox = Sandbox::with_files(&[]);
    let scenario = "policy = 'random'\nworkload.arrivals.trace = 'log.csv'\nservers = [{ count = 4, concurrency = 8, service_time = '1ms' }]";
    for (directory, service_ms) in [("old", 20), ("new", 50)] {
        let mut log = "time_ms,duration_ms\n".to_owned();
        for request in 0..2_000 {
            let _ = writeln!(log, "{},{service_ms}", 10 * request);
        }
        std::fs::create_dir(sandbox.path(directory)).expect("a directory");
        sandbox.write(&format!("{directory}/log.csv"), &log);
        sandbox.write(&format!("{directory}/lb.toml"), scenario);
    }
    sandbox.stdout("new copy.toml --from new/lb.toml --balancers 2");
    sandbox.stdout("sweep old/lb.toml new/lb.toml copy.toml --out out");

    let paired = sandbox.table("out/paired.csv");
    let labels: Vec<&str> = paired.iter().map(|row| &*row["variant"]).collect();
    assert_eq!(labels, ["new/lb.toml", "copy.toml"]);
    for row in &paired {
        assert!((number(row, "latency_ms_mean_diff") - 30.0).abs() < 0.01);
    }
}

#[test]
fn a_copy_of_a_file_has_the_options_and_keeps_the_rest() {
    let sandbox = with_versions("");
    sandbox.stdout("new more.toml --from main.toml --servers 6");
    assert_eq!(
        sandbox.read("more.toml"),
        MAIN.replace("count = 4", "count = 6")
    );

    sandbox.write("sweep.toml", "base = 'main.toml'\naxes.seed = [1, 2]");
    std::fs::create_dir(sandbox.path("studies")).expect("a directory");
    sandbox.stdout("new studies/copy.toml --from sweep.toml");
    assert_contains(
        &sandbox.stdout("check studies/copy.toml"),
        &["2 combinations"],
    );
}

#[test]
fn what_cannot_be_compared_is_refused_with_its_file() {
    let sandbox = with_versions(&format!(
        "{MAIN}\n[[servers]]\nconcurrency = 8\nservice_time = '9ms'"
    ));
    sandbox.write("typo.toml", &MAIN.replace("count = 4", "cuont = 4"));
    sandbox.write("sweep.toml", "base = 'main.toml'");
    sandbox.stdout("sweep main.toml --out saved");

    for (arguments, message) in [
        ("sweep main.toml typo.toml", "typo.toml:6"),
        ("sweep main.toml sweep.toml", "sweep.toml is a sweep"),
        ("sweep main.toml saved", "cannot be combined"),
        ("sweep main.toml main.toml", "is listed twice"),
        (
            "sweep main.toml pr.toml --concurrency 2",
            "would set other keys in pr.toml",
        ),
        (
            "sweep main.toml pr.toml --set variant=a,b,c",
            "already names",
        ),
        ("run main.toml pr.toml", "compare them with `lbsim sweep`"),
    ] {
        sandbox.assert_rejects(arguments, message);
    }
}

#[test]
fn a_faster_file_stays_second_and_a_point_without_a_fault_has_a_difference() {
    let sandbox = with_versions(&MAIN.replace("20ms", "10ms"));
    let screen = collapse_whitespace(&sandbox.stdout("sweep main.toml pr.toml"));
    assert!(
        screen.find(" main 21") < screen.find(" pr 11") && screen.contains(" main 21"),
        "{screen}"
    );
    assert!(!screen.contains("VS ROW 1"), "{screen}");

    let screen = sandbox.stdout("sweep main.toml pr.toml --fault none,crash");
    assert!(!screen.contains("unknown"), "{screen}");
}

#[test]
fn a_long_value_is_shown_whole_and_a_difference_names_its_baseline() {
    let formula = |end| {
        format!("policy.mine.lowest = '(active + 1) / weight * (1 + 0.25 * latency_ms) + {end}'")
    };
    let file = |end, policy| {
        MAIN.replace(
            "policy = 'round_robin'",
            &format!("{}\npolicy.{policy} = {{}}", formula(end)),
        )
    };
    let sandbox = with_versions(&file(22, "c3"));
    sandbox.write("main.toml", &file(11, "random"));

    let screen = sandbox.stdout("sweep main.toml pr.toml --out out");
    for text in [&screen, &sandbox.read("out/report.html")] {
        assert_contains(
            text,
            &["latency_ms) + 11", "latency_ms) + 22", "COMPARED WITH"],
        );
    }
    let differences = screen.split("COMPARED WITH").nth(1).expect("a table");
    assert!(
        differences
            .lines()
            .any(|line| line.contains("c3") && line.contains("random")),
        "{screen}"
    );
}

#[test]
fn a_count_has_no_difference_between_runs_of_different_lengths() {
    let crash = "--fault 'crash(at=5s,for=1s,servers=0..1)'";
    for (pr, options, arrived) in [
        (MAIN.replace("10s", "20s"), "", ""),
        (MAIN.replace("10s", "20s"), crash, ""),
        (format!("warmup = '4s'\n{MAIN}"), "", ""),
        (MAIN.replace("count = 4", "count = 5"), "", "0.0"),
    ] {
        let sandbox = with_versions(&pr);
        sandbox.stdout(&format!("sweep main.toml pr.toml --out out {options}"));
        let paired = &sandbox.table("out/paired.csv")[0];
        assert_eq!(paired["arrived_diff"], arrived, "{options} {pr}");
        assert_eq!(number(paired, "rejected_diff"), 0.0);
        assert_eq!(number(paired, "errors_diff"), 0.0);
    }
}

#[test]
fn a_comparison_of_files_keeps_its_subject_beside_designs() {
    let sandbox = with_versions(&MAIN.replace("20ms", "30ms"));
    sandbox.stdout("sweep main.toml pr.toml --design broadcast,gossip --balancers 2 --out out");
    assert_contains(&sandbox.read("out/report.html"), &["What is the effect of"]);
}
