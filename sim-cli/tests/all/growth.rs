//! Tests that a study grows without simulating a run twice, and without losing a result.

use std::collections::BTreeSet;
use std::fs;

use lbsim_runner::store::LOCK_FILE;

use crate::support::sandbox::{SWEEP, Sandbox, assert_contains, files};

const FLEET: &str =
    "--servers 3 --service-time 100ms --policy random --duration 6s --replications 2";

/// Runs a command that must succeed, and returns its stderr.
fn announce(sandbox: &Sandbox, arguments: &str) -> String {
    let (code, _, stderr) = sandbox.lbsim(arguments);
    assert_eq!(code, 0, "{arguments}: {stderr}");
    stderr
}

/// Returns the wall-clock times of the runs in `out`. A reused run keeps its time.
fn read_times(sandbox: &Sandbox, out: &str) -> BTreeSet<String> {
    let rows = sandbox.table(&format!("{out}/cost.csv"));
    rows.into_iter().map(|row| row["wall_s"].clone()).collect()
}

#[test]
fn further_options_give_the_files_of_the_combined_command() {
    for (saved, given, combined, counts, is_moved) in [
        (
            "--balancers 1,2",
            "--balancers 1,2,3",
            "--balancers 1,2,3",
            (2, 4),
            false,
        ),
        (
            "--balancers 1,2",
            "--seed 1,2",
            "--balancers 1,2 --seed 1,2",
            (4, 4),
            false,
        ),
        (
            "--balancers 1,2",
            "--replications 3",
            "--balancers 1,2 --replications 3",
            (2, 4),
            false,
        ),
        (
            "--balancers 1,2 --metric p50",
            "--balancers 1..3",
            "--balancers 1..3 --metric p50",
            (2, 4),
            false,
        ),
        (
            "--fault none,crash",
            "--slo p99=2s",
            "--fault none,crash --slo p99=2s",
            (2, 2),
            false,
        ),
        (
            "--balancers 1,2",
            "--details",
            "--balancers 1,2 --details",
            (4, 0),
            false,
        ),
        // Each of these loses something: a point, a run, the time series or the experiments.
        (
            "--balancers 1,2",
            "--balancers 2,3",
            "--balancers 2,3",
            (2, 2),
            true,
        ),
        (
            "--balancers 1,2",
            "--seed 2",
            "--balancers 1,2 --seed 2",
            (4, 0),
            true,
        ),
        (
            "--balancers 1,2",
            "--replications 1",
            "--balancers 1,2 --replications 1",
            (0, 2),
            true,
        ),
        (
            "--balancers 1",
            "--balancers 1,2",
            "--balancers 1,2",
            (2, 2),
            true,
        ),
        (
            "--fault crash --why",
            "--slo p99=2s",
            "--fault crash --slo p99=2s",
            (2, 0),
            true,
        ),
    ] {
        let sandbox = Sandbox::with_files(&[]);
        announce(&sandbox, &format!("sweep {FLEET} {saved} --out grown"));
        let before = sandbox.snapshot("grown");
        let stderr = announce(&sandbox, &format!("sweep grown {given}"));

        let (new, reused) = counts;
        assert_contains(
            &stderr,
            &[
                &format!("Simulating {new} new"),
                &format!("reusing {reused} saved"),
            ],
        );
        assert_eq!(stderr.contains("Moved"), is_moved, "{saved}, {given}");
        if is_moved {
            let mut moved = sandbox.snapshot("grown/previous-1");
            moved.insert(LOCK_FILE.into(), Vec::new());
            assert!(moved == before, "{saved}, {given}");
            fs::remove_dir_all(sandbox.path("grown/previous-1")).expect("removed");
        }

        sandbox.run_quietly(&format!("sweep {FLEET} {combined} --out fresh"));
        assert!(
            sandbox.results("grown") == sandbox.results("fresh"),
            "{saved}, {given}"
        );
        sandbox.run_quietly("sweep grown");
    }
}

#[test]
fn an_option_replaces_the_axis_of_a_saved_file_that_is_gone() {
    let sandbox = Sandbox::new(SWEEP);
    sandbox.sweep("grown");
    sandbox.sweep("fresh --heartbeat 10ms,20ms,40ms");
    let before = read_times(&sandbox, "grown");
    for file in ["sweep.toml", "base.toml"] {
        fs::remove_file(sandbox.path(file)).expect("removed");
    }

    announce(&sandbox, "sweep grown --heartbeat 10ms,20ms,40ms");
    assert!(sandbox.results("grown") == sandbox.results("fresh"));
    assert!(!read_times(&sandbox, "grown").is_disjoint(&before));
}

#[test]
fn a_study_can_grow_in_shards_or_into_another_directory() {
    let sandbox = Sandbox::with_files(&[]);
    sandbox.run_quietly(&format!("sweep {FLEET} --balancers 1,2 --out study"));
    let before = sandbox.snapshot("study");

    let stderr = announce(&sandbox, "sweep study --balancers 2,3,4 --out other");
    assert_contains(&stderr, &["4 new runs", "2 saved runs"]);
    assert!(sandbox.snapshot("study") == before);

    for shard in ["0/2", "1/2"] {
        announce(
            &sandbox,
            &format!("sweep study --balancers 2,3,4 --shard {shard}"),
        );
    }
    sandbox.run_quietly("sweep study");
    assert!(sandbox.results("study") == sandbox.results("other"));
    assert!(!sandbox.path("study/previous-2").exists());
}

#[test]
fn the_first_command_does_not_replace_the_study_that_has_grown_from_it() {
    let sandbox = Sandbox::new(SWEEP);
    sandbox.run_quietly("sweep sweep.toml");
    sandbox.run_quietly("sweep out/small-sweep --replications 4");
    let grown = sandbox.results("out/small-sweep");

    assert_contains(&announce(&sandbox, "sweep sweep.toml"), &["Moved"]);
    assert!(sandbox.results("out/small-sweep/previous-1") == grown);
}

#[test]
fn an_edit_moves_the_results_only_if_it_would_lose_some() {
    let sandbox = Sandbox::new(SWEEP);
    sandbox.run_quietly("sweep sweep.toml --out study");
    sandbox.write("sweep.toml", &format!("# A comment.\n{SWEEP}"));
    assert_contains(
        &announce(&sandbox, "sweep study --details"),
        &["`sweep.toml` has changed"],
    );
    sandbox.run_quietly("sweep sweep.toml --details --out study");
    assert!(!sandbox.path("study/previous-1").exists());
    let before = sandbox.results("study");

    sandbox.write("sweep.toml", &SWEEP.replace("20ms", "30ms"));
    let stderr = announce(&sandbox, "sweep sweep.toml --details --out study");
    assert_contains(&stderr, &["Moved", "can delete"]);
    assert!(sandbox.results("study/previous-1") == before);
}

#[test]
fn a_move_that_was_interrupted_at_its_end_leaves_no_second_subdirectory() {
    let sandbox = Sandbox::with_files(&[]);
    sandbox.run_quietly(&format!("sweep {FLEET} --balancers 1,2 --out moved"));
    fs::create_dir(sandbox.path("study")).expect("created");
    fs::copy(
        sandbox.path("moved/manifest.json"),
        sandbox.path("study/manifest.json"),
    )
    .expect("copied");
    fs::rename(sandbox.path("moved"), sandbox.path("study/previous-1")).expect("moved");

    assert_contains(
        &announce(&sandbox, "sweep study --balancers 3,4"),
        &["previous-1"],
    );
    assert!(!sandbox.path("study/previous-2").exists());
}

#[test]
fn results_win_over_an_example_of_their_name_unless_they_come_from_it() {
    let sandbox = Sandbox::with_files(&[]);
    let screen = sandbox.stdout(&format!("sweep {FLEET} --balancers 1,2 --out faults"));
    assert_eq!(sandbox.stdout("sweep faults"), screen);

    for _ in 0..2 {
        sandbox.run_quietly("run hedging --duration 6s --replications 1 --out hedging");
    }
}

#[test]
fn a_study_still_opens_after_its_growth_was_interrupted() {
    let sandbox = Sandbox::new(SWEEP);
    sandbox.sweep("study");
    let screen = sandbox.stdout("sweep study");

    // A command that fails leaves the directory as an interruption does.
    let (code, _, _) = sandbox.lbsim("sweep study --replications 4 --via exit");
    assert_eq!(code, 75);
    assert_eq!(sandbox.stdout("sweep study"), screen);
}

#[test]
fn only_the_directories_of_one_sweep_grow_together() {
    let sandbox = Sandbox::new(SWEEP);
    sandbox.shard("0/2", "a");
    sandbox.shard("1/2", "b");
    sandbox.shard("1/2", "other --seed 2");

    sandbox.assert_rejects("sweep a other --replications 4", "different sweeps");
    assert_contains(
        &announce(&sandbox, "sweep a b --replications 4"),
        &["6 new runs"],
    );
}

#[test]
fn a_study_does_not_grow_on_a_rotated_log() {
    let log = |latency_ms| {
        format!("time,status,latency_ms\n1800000000.0,200,5\n1800000001.1,200,{latency_ms}\n")
    };
    let sandbox = Sandbox::with_files(&[("a.csv", &log(5))]);
    sandbox.run_quietly(
        "sweep --trace a.csv --policy random --servers 1,2 --replications 1 --out study",
    );
    assert_contains(
        &announce(&sandbox, "sweep study --servers 1..3"),
        &["1 new run,"],
    );

    sandbox.write("copy.csv", &log(5));
    for name in ["copy.csv", "a.csv"] {
        sandbox.run_quietly(&format!("sweep study --trace {name}"));
    }

    sandbox.write("a.csv", &log(7));
    sandbox.assert_rejects("sweep study --servers 1..4", "the log has changed");
    fs::rename(sandbox.path("a.csv"), sandbox.path("b.csv")).expect("renamed");
    sandbox.assert_rejects("sweep study --servers 1..4", "'a.csv'");
    assert_contains(
        &announce(&sandbox, "sweep study --trace b.csv"),
        &["Moved", "3 new runs"],
    );
}

#[test]
fn an_edited_command_reuses_the_runs_of_its_siblings() {
    let sandbox = Sandbox::with_files(&[]);
    sandbox.run_quietly(&format!("sweep {FLEET} --balancers 1,2"));
    sandbox.run_quietly(&format!("sweep {FLEET} --balancers 3,4"));
    let siblings = files(&sandbox.path("out"));
    fs::create_dir(sandbox.path("out/0-damaged")).expect("created");
    sandbox.write("out/0-damaged/manifest.json", "{");
    // This sibling lists the runs, but its journal is not a directory.
    fs::create_dir(sandbox.path("out/0-unreadable")).expect("created");
    fs::copy(
        siblings[0].join("manifest.json"),
        sandbox.path("out/0-unreadable/manifest.json"),
    )
    .expect("copied");
    sandbox.write("out/0-unreadable/journal", "");

    sandbox.run_quietly(&format!("sweep {FLEET} --balancers 2..5"));

    let mut earlier_times = BTreeSet::new();
    for sibling in &siblings {
        earlier_times.extend(read_times(&sandbox, &sibling.to_string_lossy()));
    }
    // With `--out`, the siblings are not read.
    sandbox.run_quietly(&format!("sweep {FLEET} --balancers 2..5 --out out/0-fresh"));
    assert!(read_times(&sandbox, "out/0-fresh").is_disjoint(&earlier_times));

    for sibling in siblings {
        fs::remove_dir_all(sibling).expect("removed");
    }
    let grown = files(&sandbox.path("out")).pop().expect("a directory");
    fs::rename(grown, sandbox.path("grown")).expect("moved");
    sandbox.run_quietly("sweep grown");
    assert_eq!(
        read_times(&sandbox, "grown")
            .intersection(&earlier_times)
            .count(),
        6
    );
    assert!(sandbox.results("grown") == sandbox.results("out/0-fresh"));
}
