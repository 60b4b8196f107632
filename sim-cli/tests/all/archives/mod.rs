//! Tests that the results of every released format still open, and that no command overwrites them.
//!
//! If one of these tests fails, see "Change what is stored" in CONTRIBUTING.md. Never write a released archive again.

mod archive;

use std::collections::BTreeMap;
use std::io::Read;
use std::path::{Path, PathBuf};
use std::{env, fs};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD_NO_PAD;
use flate2::read::GzDecoder;
use lbsim_runner::plan::identity::ENGINE;
use lbsim_runner::store::FORMAT;
use serde_json::Value;

use self::archive::{SHARDS, show, summarize, unpack};
use crate::support::repository::ROOT;
use crate::support::sandbox::{Sandbox, assert_contains, collapse_whitespace};

/// The archives of the format 0, which has two builds.
const UNNUMBERED: [&str; 2] = ["format-0-edbda7801", "format-0-fafc9ee98"];

/// Asserts that `new` has every value of `old`, under the same name. It may have further fields.
fn assert_includes(new: &Value, old: &Value, path: &str) {
    match (new, old) {
        (Value::Object(new), Value::Object(old)) => {
            for (key, old) in old {
                let new = new
                    .get(key)
                    .unwrap_or_else(|| panic!("{path}/{key} is gone"));
                assert_includes(new, old, &format!("{path}/{key}"));
            }
        }
        (Value::Array(new), Value::Array(old)) if new.len() == old.len() => {
            for (index, (new, old)) in new.iter().zip(old).enumerate() {
                assert_includes(new, old, &format!("{path}/{index}"));
            }
        }
        _ => assert_eq!(new, old, "{path}"),
    }
}

/// Asserts that a command succeeds, and returns its stdout. Its stderr may name another engine.
fn print(sandbox: &Sandbox, arguments: &str) -> String {
    let (code, stdout, stderr) = sandbox.lbsim(arguments);
    assert_eq!(code, 0, "{arguments}: {stderr}");
    stdout
}

/// Returns the runs in the journals of `out` by their keys, with their details as JSON.
fn read_runs(sandbox: &Sandbox, out: &str) -> Value {
    let mut runs = serde_json::Map::new();
    for line in sandbox.journal(out) {
        let (key, _, mut run): (String, String, Value) =
            serde_json::from_str(&line).expect("an entry");
        if let Some(details) = run["details"].as_str() {
            let packed = STANDARD_NO_PAD.decode(details).expect("Base64");
            let mut json = String::new();
            GzDecoder::new(&packed[..])
                .read_to_string(&mut json)
                .expect("gzip");
            run["details"] = serde_json::from_str(&json).expect("JSON");
        }
        // A merge writes the current format.
        run["format"].take();
        runs.insert(key, run);
    }
    runs.into()
}

/// With `LBSIM_ARCHIVE=NAME`, this test first writes that archive. `LBSIM_PROGRAM` can name another build to write it.
#[test]
fn the_current_format_has_an_archive() {
    if let Ok(name) = env::var("LBSIM_ARCHIVE") {
        let program =
            env::var("LBSIM_PROGRAM").unwrap_or_else(|_| env!("CARGO_BIN_EXE_lbsim").to_owned());
        archive::write(&name, Path::new(&program));
    }
    assert!(archive::locate(&format!("format-{FORMAT}")).is_file());
}

#[test]
fn every_directory_shows_its_stored_numbers_and_loses_no_file() {
    for name in archive::list() {
        let (sandbox, expected) = unpack(&name);
        for (directory, results) in &expected.results {
            let before = sandbox.snapshot(directory);
            let shown = summarize(&print(&sandbox, &show(directory)));
            assert_includes(&shown, results, &format!("{name}/{directory}"));

            let after = sandbox.snapshot(directory);
            for (path, content) in &before {
                let is_kept = after.values().any(|other| other == content);
                assert!(is_kept, "{name}/{directory}/{}", path.display());
            }
            let journals = |files: &BTreeMap<PathBuf, _>| {
                files
                    .keys()
                    .filter(|path| path.starts_with("journal"))
                    .count()
            };
            assert_eq!(journals(&after), journals(&before), "{name}/{directory}");
        }
    }
}

#[test]
fn shards_merge_to_the_numbers_of_the_whole_sweep() {
    for name in archive::list() {
        let (sandbox, expected) = unpack(&name);
        print(&sandbox, &format!("sweep {}", SHARDS.join(" ")));
        print(&sandbox, &format!("sweep {}", SHARDS.join(" ")));

        let shown = summarize(&print(&sandbox, &show(SHARDS[0])));
        assert_includes(&shown, &expected.results["grid"], &name);
    }
}

/// The manifest of a shard lists no later stage. In these shards of 0.2.0, `stages` has longer and additional runs, and
/// `confirmed` has a confirmation with baselines. Beside each is the `points.csv` that 0.2.0 has made of it.
#[test]
fn unmerged_shards_of_another_build_keep_their_later_stages() {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/unmerged-shards-format-1.tar.gz");
    let sandbox = archive::extract(&path);
    for directory in ["stages", "confirmed"] {
        let before = sandbox.journal(directory).len();
        print(&sandbox, &format!("sweep {directory}"));

        let [actual, expected] = [
            format!("{directory}/points.csv"),
            format!("{directory}.csv"),
        ]
        .map(|file| serde_json::json!(sandbox.table(&file)));
        assert_includes(&actual, &expected, directory);
        assert_eq!(sandbox.journal(directory).len(), before, "{directory}");
        let manifest = sandbox.read(&format!("{directory}/manifest.json"));
        let manifest: Value = serde_json::from_str(&manifest).expect("JSON");
        assert_ne!(manifest["later_ids"], serde_json::json!({}), "{directory}");
    }
}

/// A renamed field that is optional would silently be read as absent. Merging a directory into a copy of its bare
/// manifest makes lbsim write everything that it has read.
#[test]
fn every_stored_field_and_time_series_is_read() {
    (1..=FORMAT).for_each(assert_every_field_is_read);
}

fn assert_every_field_is_read(format: u32) {
    let (sandbox, expected) = unpack(&format!("format-{format}"));
    for directory in expected.results.keys() {
        let copy = format!("{directory}-copy");
        let manifest = sandbox.read(&format!("{directory}/manifest.json"));
        fs::create_dir(sandbox.path(&copy)).expect("created");
        sandbox.write(&format!("{copy}/manifest.json"), &manifest);
        sandbox.edit_manifest(&copy, |manifest| {
            manifest.as_object_mut().expect("an object").remove("runs");
        });
        print(&sandbox, &format!("sweep {copy} {directory}"));

        assert_includes(
            &read_runs(&sandbox, &copy),
            &read_runs(&sandbox, directory),
            directory,
        );
        let old: Value = serde_json::from_str(&manifest).expect("JSON");
        let new: Value =
            serde_json::from_str(&sandbox.read(&format!("{copy}/manifest.json"))).expect("JSON");
        for field in old.as_object().expect("an object").keys() {
            // `is_extended` said nothing about the results, only how the command was typed.
            assert!(
                new.get(field).is_some() || field == "is_extended",
                "{directory}/{field} is gone"
            );
        }
        for field in ["engine", "ids", "inputs", "plan"] {
            assert_includes(&new[field], &old[field], &format!("{directory}/{field}"));
        }
    }

    for table in [
        "timeseries.csv",
        "server_series.csv",
        "servers.csv",
        "periods.csv",
    ] {
        let read = |directory| serde_json::json!(sandbox.table(&format!("{directory}/{table}")));
        assert_includes(&read("details-copy"), &read("details"), table);
    }
}

/// A stored scenario can have any key, policy and fault, and a stored SLO any metric.
#[test]
fn every_released_name_is_still_known() {
    let sandbox = Sandbox::with_files(&[]);
    let known = archive::list_names(|arguments| sandbox.stdout(arguments));
    for name in archive::list() {
        for (topic, mut names) in unpack(&name).1.names {
            assert!(names.len() > 20, "{name}: {topic}");
            names.retain(|name| !known[&topic].contains(name));
            assert!(names.is_empty(), "{name} has the {topic} {names:?}");
        }
    }
}

/// Without the tables, a run is found only by the digest of its scenario.
#[test]
fn the_scenarios_of_the_format_0_are_reconstructed_exactly() {
    for name in UNNUMBERED {
        let (sandbox, expected) = unpack(name);
        for (directory, results) in &expected.results {
            fs::remove_file(sandbox.path(&format!("{directory}/runs.csv"))).expect("removed");
            let shown = summarize(&print(&sandbox, &show(directory)));
            assert_includes(&shown, results, &format!("{name}/{directory}"));
        }
    }
}

/// No archive has pods, so this test renames a policy and a fault. The tables still identify the runs.
#[test]
fn a_pod_of_the_format_0_is_described_with_its_wait() {
    let (sandbox, _) = unpack(UNNUMBERED[1]);
    let manifest = sandbox.read("fault/manifest.json");
    let manifest = manifest.replace("round_robin", "kubernetes");
    sandbox.write("fault/manifest.json", &manifest.replace("crash", "restart"));
    let screen = collapse_whitespace(&print(&sandbox, "sweep fault"));
    assert_contains(&screen, &["with a grace of 1.003 s"]);
}

/// If a default has changed unnoticed, no digest matches, but the tables still identify the runs and their times.
#[test]
fn the_tables_of_the_format_0_correct_the_plan() {
    let (sandbox, expected) = unpack(UNNUMBERED[0]);
    sandbox.edit_manifest("times", |manifest| {
        manifest["engine"] = "0.1.0 unknown".into();
    });
    assert_includes(
        &summarize(&print(&sandbox, &show("times"))),
        &expected.results["times"],
        "times",
    );
}

/// A plan of this build has no log check if the check is much slower than the other runs.
#[test]
fn a_stored_log_check_is_read_even_if_this_build_would_skip_it() {
    for name in archive::list() {
        let (sandbox, _) = unpack(&name);
        let is_checked = || !print(&sandbox, &show("checked")).contains("unchecked_replay");
        // The first build has simulated no log checks.
        let expected = name != UNNUMBERED[0];
        assert_eq!(is_checked(), expected, "{name}");

        sandbox.edit_manifest("checked", |manifest| {
            let short_runs = serde_json::json!({
                "option": "--duration",
                "arguments": ["100ms"],
                "key": "duration",
                "is_axis": false,
                "values": [{ "label": "100ms", "overrides": [["duration", "'100ms'"]] }],
            });
            let changes = manifest["inputs"]["changes"].as_array_mut();
            changes.expect("a list").push(short_runs);
        });
        assert_eq!(is_checked(), expected, "{name}");
    }
}

#[test]
fn a_saved_multiple_of_the_traffic_keeps_its_meaning_until_it_is_replaced() {
    for name in archive::list() {
        let (sandbox, _) = unpack(&name);
        let log = Path::new(ROOT).join("data/traces/access.log");
        fs::copy(log, sandbox.path("access.log")).expect("copied");
        sandbox.edit_manifest("log", |manifest| {
            let twice = serde_json::json!({
                "option": "--rate",
                "arguments": ["2x"],
                "key": "traffic",
                "is_axis": true,
                "values": [{ "label": "2x", "overrides": [["traffic", "'2x'"]] }],
            });
            let changes = manifest["inputs"]["changes"].as_array_mut();
            changes.expect("a list").push(twice);
        });

        let copies = "access.log, with 2x its requests";
        let speed = "access.log, replayed at 2x speed";
        let saved = if name.as_str() < "format-2" {
            speed
        } else {
            copies
        };
        for (options, expected) in [
            ("--servers 5", saved),
            ("--servers 6", saved),
            ("--rate 2x", copies),
        ] {
            let screen = print(&sandbox, &format!("sweep log {options}"));
            assert_contains(&collapse_whitespace(&screen), &[expected]);
        }
    }
}

#[test]
fn results_of_a_log_with_servers_never_say_that_it_names_none() {
    for name in archive::list() {
        let (sandbox, _) = unpack(&name);
        let (_, screen, _) = sandbox.lbsim("sweep checked --verbose");
        assert!(screen.contains("key: none"), "{name}: {screen}");
        assert!(!screen.contains("server: none"), "{name}: {screen}");
    }
}

#[test]
fn a_table_that_lacks_rows_hides_no_run() {
    let (sandbox, expected) = unpack(UNNUMBERED[1]);
    let table = sandbox.read("grid/runs.csv");
    let mut lines: Vec<&str> = table.lines().collect();
    lines.remove(1);
    sandbox.write("grid/runs.csv", &lines.join("\n"));
    assert_includes(
        &summarize(&print(&sandbox, &show("grid"))),
        &expected.results["grid"],
        "grid",
    );
}

#[test]
fn merging_keeps_the_earlier_tables_of_another_engine() {
    let (sandbox, _) = unpack(UNNUMBERED[1]);
    sandbox.write("shard-0/timeseries.csv", "earlier");
    sandbox.edit_manifest("shard-0", |manifest| {
        manifest["files"] = ["timeseries.csv"].into();
    });

    assert_contains(&sandbox.lbsim("sweep shard-0 shard-1").2, &["Moved"]);
    assert_eq!(sandbox.read("shard-0/previous-1/timeseries.csv"), "earlier");
}

#[test]
fn the_first_build_has_assumed_the_workers_of_a_log() {
    let (sandbox, _) = unpack(UNNUMBERED[0]);
    assert_contains(&print(&sandbox, "sweep log"), &["4 workers (assumed"]);
}

#[test]
fn a_report_and_a_refusal_name_the_build() {
    let (sandbox, _) = unpack(UNNUMBERED[0]);
    let build = "lbsim 0.1.0 b6412a718e3a78f0 (commit edbda7801)";
    assert_eq!(sandbox.stdout("--version"), format!("lbsim {ENGINE}\n"));
    for (options, is_original) in [("", true), ("--metric p95", false)] {
        let (code, stdout, stderr) = sandbox.lbsim(&format!("sweep details {options}"));
        assert_eq!(code, 0, "{options}: {stderr}");
        let screen = collapse_whitespace(&(stdout + &stderr));
        assert_eq!(screen.contains("(as they were simulated)"), is_original);
    }
    let report = sandbox.read("details/report.html");
    assert_contains(&report, &[build, "no animation"]);

    let before = sandbox.snapshot("");
    sandbox.run_quietly("sweep grid.toml --shard 1/2 --out new");
    for (arguments, expected_code, reason) in [
        ("sweep fault --frame frame.json", 0, "the results come from"),
        ("sweep fault --slo p99=1s", 2, "needs new runs"),
        ("sweep shard-0", 2, "is missing 4 of 8 runs"),
        ("sweep shard-0 new", 2, "different engines"),
    ] {
        let (code, _, stderr) = sandbox.lbsim(arguments);
        assert_eq!(code, expected_code, "{arguments}");
        assert_contains(&collapse_whitespace(&stderr), &[reason, build, ENGINE]);
    }
    let mut after = sandbox.snapshot("");
    after.retain(|path, _| !path.starts_with("new") && !path.ends_with("frame.json"));
    assert!(after == before);
}

#[test]
fn a_command_first_moves_the_results_of_another_engine() {
    for (directory, command, new_runs) in [
        ("grid", "sweep grid.toml --out grid", 8),
        ("grid", "sweep grid.toml --out grid --shard 0/2", 4),
        ("grid", "sweep grid --seed 1", 8),
        ("details", "run small.toml --out details", 4),
    ] {
        let (sandbox, expected) = unpack(UNNUMBERED[1]);
        let before = sandbox.snapshot(directory);
        sandbox.write(&format!("{directory}/notes.txt"), "mine");

        let (code, _, stderr) = sandbox.lbsim(command);
        assert_eq!(code, 0, "{stderr}");
        let previous = format!("{directory}/previous-1");
        assert_contains(&stderr, &["Moved", "fafc9ee98", &previous]);
        assert!(sandbox.snapshot(&previous) == before, "{command}");
        assert_eq!(sandbox.read(&format!("{directory}/notes.txt")), "mine");
        assert_eq!(sandbox.journal(directory).len(), new_runs, "{command}");

        let shown = summarize(&print(&sandbox, &show(&previous)));
        assert_includes(&shown, &expected.results[directory], command);
        assert!(!sandbox.lbsim(command).2.contains("Moved"), "{command}");
    }
}

#[test]
fn a_move_that_was_killed_continues_in_the_same_subdirectory() {
    let (sandbox, _) = unpack(UNNUMBERED[1]);
    let before = sandbox.snapshot("grid");
    fs::create_dir(sandbox.path("grid/previous-1")).expect("created");
    fs::rename(
        sandbox.path("grid/journal"),
        sandbox.path("grid/previous-1/journal"),
    )
    .expect("moved");

    print(&sandbox, "sweep grid.toml --out grid");
    assert!(sandbox.snapshot("grid/previous-1") == before);
}

#[test]
fn the_guards_protect_the_results_of_every_release() {
    for name in UNNUMBERED {
        let (sandbox, _) = unpack(name);
        fs::create_dir_all(sandbox.path("out")).expect("created");
        fs::rename(sandbox.path("details"), sandbox.path("out/rich")).expect("moved");
        fs::create_dir(sandbox.path("other")).expect("created");
        sandbox.write("other/rich.toml", &sandbox.read("small.toml"));

        sandbox.assert_rejects("sweep other/rich.toml", "the results of another file");
        sandbox.assert_rejects("run small.toml --out grid", "the results of another sweep");
        sandbox.assert_rejects(
            "sweep small.toml --shard 0/2 --out proxies",
            "the results of another sweep",
        );
    }
}
