//! Tests that saved results are never stale or lost, and do not reveal the working directory.

use std::fs;

use lbsim_runner::store::FORMAT;
use serde_json::json;

use crate::support::sandbox::{SWEEP, Sandbox, files};

/// A trace of four requests, in order of arrival.
const TRACE: &str = "time,status,latency_ms\n1800000000.0,200,5\n1800000000.1,200,5\n\
                     1800000000.2,200,5\n1800000000.3,200,5\n";

/// Returns a sandbox with the small sweep, and with [`TRACE`] in `a.csv`.
fn sandbox_with_trace() -> Sandbox {
    let sandbox = Sandbox::new(SWEEP);
    sandbox.write("a.csv", TRACE);
    sandbox
}

#[test]
fn no_result_contains_the_working_directory() {
    let sandbox = sandbox_with_trace();
    let directory = sandbox.path("");
    let name = directory.file_name().expect("a name").to_string_lossy();

    for (input, out) in [("sweep.toml", "a"), ("./base.toml", "b")] {
        sandbox.run_quietly(&format!("sweep {input} --trace a.csv --out {out}"));
        for file in files(&sandbox.path(out))
            .iter()
            .filter(|path| path.is_file())
        {
            let text = fs::read_to_string(file).expect("a text");
            assert!(!text.contains(&*name), "{}", file.display());
        }
    }
}

#[test]
fn a_new_scenario_names_its_trace_by_a_relative_path() {
    let sandbox = sandbox_with_trace();
    fs::create_dir_all(sandbox.path("x/y")).expect("created");
    sandbox.write("x/b.csv", TRACE);

    for (file, trace, expected) in [
        ("./s.toml", "a.csv", "a.csv"),
        ("x/y/s.toml", "a.csv", "../../a.csv"),
        ("x/s.toml", "x/b.csv", "b.csv"),
    ] {
        sandbox.stdout(&format!("new {file} --trace {trace}"));
        let text = sandbox.read(file);
        assert!(text.contains(&format!("file = \"{expected}\"")), "{text}");
    }
}

#[test]
fn a_shard_with_its_options_in_another_order_is_refused_for_that_reason() {
    let sandbox = Sandbox::new(SWEEP);
    sandbox.shard("0/2", "a --seed 9 --balancers 2");
    sandbox.assert_rejects(
        "sweep sweep.toml --shard 1/2 --out a --balancers 2 --seed 9",
        "the order of the options",
    );
}

#[test]
fn the_advice_on_missing_runs_names_shards_only_if_one_has_run() {
    let sandbox = Sandbox::new(SWEEP);
    sandbox.shard("0/2", "shard");
    sandbox.assert_rejects("sweep shard", "run the other shards");

    // A command that fails leaves the directory as an interruption does.
    let (code, _, _) = sandbox.lbsim("sweep sweep.toml --via exit --out whole");
    assert_ne!(code, 0);
    let (_, _, stderr) = sandbox.lbsim("sweep whole");
    assert!(
        stderr.contains("run it again") && !stderr.contains("shard"),
        "{stderr}"
    );
}

#[test]
fn reading_a_data_frame_changes_no_saved_file() {
    let sandbox = Sandbox::new(SWEEP);
    sandbox.sweep("out");
    let read_all = || {
        let paths = files(&sandbox.path("out")).into_iter();
        paths
            .map(|path| (fs::read(&path).ok(), path))
            .collect::<Vec<_>>()
    };

    let saved = read_all();
    sandbox.stdout("sweep out --metric p50 --slo p99=1ms --frame frame.json");
    assert!(sandbox.read("frame.json").contains("missed"));
    assert!(read_all() == saved);
}

#[test]
fn shards_from_two_working_directories_belong_to_one_sweep() {
    let first = sandbox_with_trace();
    let second = sandbox_with_trace();

    first.shard("0/2", "out --trace a.csv");
    fs::rename(first.path("out"), second.path("out")).expect("moved");
    second.shard("1/2", "out --trace a.csv");
    second.run_quietly("sweep out");
}

#[test]
fn after_an_edit_and_new_shards_every_file_shows_the_new_results() {
    let sandbox = Sandbox::new(SWEEP);
    sandbox.sweep("out");
    sandbox.write(
        "base.toml",
        &sandbox.read("base.toml").replace("70%", "30%"),
    );
    // Without a baseline, the sweep writes no `paired.csv`.
    sandbox.write("sweep.toml", &SWEEP.replace("baseline", "# baseline"));
    sandbox.sweep("new");

    sandbox.shard("0/2", "out");
    sandbox.assert_rejects("sweep out", "is missing 9 of 18 runs");

    sandbox.shard("1/2", "out");
    sandbox.run_quietly("sweep out");
    assert!(sandbox.results("out") == sandbox.results("new"));
    assert!(sandbox.read("out/report.html") == sandbox.read("new/report.html"));
}

/// Shards leave a directory as a command does that is killed after its last run: with all runs, but no table.
#[test]
fn showing_the_results_writes_the_tables_that_a_new_directory_lacks() {
    let sandbox = Sandbox::new(SWEEP);
    sandbox.sweep("whole");
    sandbox.shard("0/2", "out");
    sandbox.shard("1/2", "out");

    sandbox.run_quietly("sweep out");
    assert!(sandbox.results("out") == sandbox.results("whole"));
}

#[test]
fn a_repeated_shard_leaves_a_finished_sweep_unchanged() {
    let sandbox = sandbox_with_trace();
    sandbox.sweep("out --trace a.csv");
    let manifest = sandbox.read("out/manifest.json");

    sandbox.shard("0/2", "out --trace a.csv");
    assert_eq!(sandbox.read("out/manifest.json"), manifest);
}

#[test]
fn a_manifest_that_cannot_be_understood_protects_its_results() {
    for (field, value, cause) in [
        ("format", json!(FORMAT + 1), "which is newer"),
        (
            "inputs",
            json!({ "changes": 1 }),
            "`inputs` in manifest.json is invalid",
        ),
    ] {
        let sandbox = Sandbox::new(SWEEP);
        sandbox.sweep("out");
        sandbox.edit_manifest("out", |manifest| manifest[field] = value);
        sandbox.assert_rejects("sweep out", cause);

        let before = sandbox.results("out");
        let (code, _, stderr) = sandbox.lbsim("run base.toml --replications 1 --out out");
        assert_eq!(code, 0, "{stderr}");
        assert!(sandbox.results("out/previous-1") == before);
    }
}

#[test]
fn an_edited_plan_is_refused() {
    let sandbox = Sandbox::new(SWEEP);
    sandbox.sweep("out");
    let manifest = sandbox.read("out/manifest.json");

    for (pointer, value) in [
        ("/plan/points", json!([])),
        ("/plan/points/0/stages", json!([])),
        ("/plan/points/0/stages/0/id", json!("x")),
        ("/plan/points/0/stages/0/replications", json!(0)),
        ("/plan/points/0/stages/0/replications", json!(u32::MAX)),
        ("/plan/points/0/axis_values", json!([])),
        ("/plan/points/0/baseline", json!(6)),
        ("/plan/points/0/settings", json!("x")),
        ("/plan/metrics", json!(["x"])),
        ("/plan/scenarios", json!({})),
    ] {
        sandbox.write("out/manifest.json", &manifest);
        sandbox.edit_manifest("out", |manifest| {
            *manifest.pointer_mut(pointer).expect(pointer) = value;
        });
        sandbox.assert_rejects("sweep out", "`out`");
    }
}

#[test]
fn merged_shards_open_without_the_other_directory() {
    let sandbox = Sandbox::new(SWEEP);
    sandbox.sweep("whole");
    sandbox.shard("0/2", "a");
    sandbox.shard("1/2", "b");
    sandbox.run_quietly("sweep a b");
    sandbox.run_quietly("sweep a b");
    assert_eq!(sandbox.journal("a").len(), 18);

    fs::remove_dir_all(sandbox.path("b")).expect("removed");
    let show = |out| {
        sandbox
            .stdout(&format!("sweep {out} --json"))
            .replace(&format!(":\"{out}\""), "")
    };
    assert_eq!(show("a"), show("whole"));
}

#[test]
fn a_single_scenario_removes_no_run_of_a_sweep() {
    for commands in [
        &["sweep --servers 2,3 --details"][..],
        &["sweep --policy random,round_robin"],
        // The sweep reuses the run of the first command.
        &["run --servers 2", "sweep --servers 2,3"],
    ] {
        let sandbox = Sandbox::new(SWEEP);
        for command in commands
            .iter()
            .chain(&["run --servers 4", "run --servers 5"])
        {
            sandbox.run_quietly(&format!("{command} base.toml --replications 1 --out out"));
        }
        let kept =
            ["out/previous-1", "out/previous-2", "out"].map(|out| sandbox.journal(out).len());
        assert!(kept.contains(&2), "{commands:?}: {kept:?}");
    }
}

#[test]
fn a_sweep_does_not_reuse_the_runs_of_a_league_which_have_no_baseline() {
    let league = "base = 'fleets'\nreplications = 1\naxes.fleet = [6]\nset.policy = 'round_robin'";
    let sandbox = Sandbox::with_files(&[("league.toml", league)]);
    let sweep = "sweep fleet-6 --policy round_robin --seed 6,7 --replications 1";

    sandbox.run_quietly("sweep league.toml --out shared");
    sandbox.run_quietly(&format!("{sweep} --out shared"));
    sandbox.run_quietly(&format!("{sweep} --out own"));
    assert_eq!(
        sandbox.table("shared/runs.csv"),
        sandbox.table("own/runs.csv")
    );

    // The journal now has two results for one key, which must not count as a conflict.
    sandbox.run_quietly("sweep league.toml --out shared");
}
