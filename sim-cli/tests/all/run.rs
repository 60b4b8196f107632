//! Tests of the output, files and exit codes of `lbsim run`.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use base64::Engine as _;
use hdrhistogram::Histogram;
use hdrhistogram::serialization::Deserializer;
use serde_json::Value;

use crate::support::sandbox::{Row, SMALL, Sandbox, files, number};

/// Returns the contents of every file under `folder`, keyed by path.
fn contents(folder: &Path) -> BTreeMap<String, Vec<u8>> {
    let mut contents = BTreeMap::new();
    for path in files(folder) {
        if path.is_dir() {
            contents.extend(self::contents(&path));
        } else {
            contents.insert(
                path.display().to_string(),
                fs::read(&path).expect("readable"),
            );
        }
    }
    contents
}

#[test]
fn the_summary_matches_its_snapshot() {
    let sandbox = Sandbox::with_scenario(SMALL);
    insta::assert_snapshot!("summary", sandbox.stdout("run small.toml"));
    assert_eq!(
        contents(&sandbox.path("")).len(),
        1,
        "no files without --out"
    );
}

/// The per-zone latencies must be marked too.
#[test]
fn latencies_are_marked_if_there_is_no_steady_state() {
    let sandbox = Sandbox::with_scenario(SMALL);
    for (name, load) in [("unsteady", "130%"), ("steady", "60%")] {
        let text = sandbox.stdout(&format!(
            "run small.toml --set workload.arrivals.poisson.rate={load} --set balancers.count={{a=1,b=1}} \
             --set servers.0.count={{a=5,b=5}} --set expect={{}} --metric latency_ms_p99"
        ));
        insta::assert_snapshot!(name, text);
    }
}

/// Covers a missing file, an invalid key and an invalid argument.
#[test]
fn errors_are_json_with_the_json_flag() {
    let sandbox = Sandbox::with_scenario(SMALL);
    for command in ["run", "sweep", "check"] {
        for arguments in [
            "none.toml",
            "small.toml --set balancers.count=0",
            "--no-such-flag",
        ] {
            let (code, stdout, _) = sandbox.lbsim(&format!("{command} {arguments} --json"));
            let object: Value = serde_json::from_str(&stdout).expect("one JSON object");
            assert_eq!((code, &object["schema_version"]), (2, &2.into()));
            assert!(object["errors"][0]["text"].is_string(), "{object}");
        }
    }
}

#[test]
fn json_is_one_object() {
    let sandbox = Sandbox::with_scenario(SMALL);
    let stdout = sandbox.stdout("run small.toml --json --seed 9 --replications 3");
    let object: Value = serde_json::from_str(&stdout).expect("one JSON object");
    assert_eq!(
        (&object["name"], &object["points"][0]["seed"]),
        (&"small".into(), &9.into())
    );
    assert_eq!(object["schema_version"], 2);
    assert_eq!(object["points"][0]["replications"], 3);
    let p99 = &object["points"][0]["metrics"]["latency_ms_p99"];
    assert!(p99["ci_low"].as_f64() < p99["mean"].as_f64());
    let expected = &object["expect"][1];
    assert_eq!(
        (&expected["policy"], &expected["pass"]),
        (&"random".into(), &true.into())
    );
}

#[test]
fn the_same_seed_gives_the_same_files_on_any_number_of_threads() {
    let sandbox = Sandbox::with_scenario(SMALL);
    let out = sandbox.path("out");
    let [first, second] = [1, 2].map(|threads| {
        let _ = fs::remove_dir_all(&out);
        sandbox.run_quietly(&format!(
            "run small.toml --out out --threads {threads} --set balancers.count=3"
        ));
        fs::remove_dir_all(out.join("journal")).expect("removed");
        fs::remove_file(out.join("cost.csv")).expect("removed");
        contents(&out)
    });
    assert_eq!(first.len(), 11);
    assert!(first == second, "the files differ");

    let manifest: Value = serde_json::from_str(&sandbox.read("out/manifest.json")).expect("JSON");
    assert_eq!(manifest["inputs"]["scenario"], SMALL);
    assert_eq!(
        manifest["inputs"]["changes"][0]["values"][0]["overrides"],
        serde_json::json!([["balancers.count", "3"]])
    );

    // The latency log has as many requests as the first row of the table.
    let log = fs::read_to_string(out.join("latency.hlog")).expect("text");
    let line = log
        .lines()
        .find(|line| line.starts_with("Tag=point0-replication0,"));
    let encoded = line
        .expect("the first run")
        .rsplit(',')
        .next()
        .expect("a histogram");
    let bytes = base64::engine::general_purpose::STANDARD
        .decode(encoded)
        .expect("base64");
    let histogram: Histogram<u64> = Deserializer::new()
        .deserialize(&mut &bytes[..])
        .expect("a histogram");

    let mut runs = csv::Reader::from_path(out.join("runs.csv")).expect("readable");
    let row: BTreeMap<String, String> = runs.deserialize().next().expect("a row").expect("valid");
    assert_eq!(row["ok"], histogram.len().to_string());
}

/// Raising the number of replications reuses the existing runs. A different scenario replaces all
/// files.
#[test]
fn a_run_resumes_from_existing_results() {
    let sandbox = Sandbox::with_scenario(SMALL);
    let journals = || files(&sandbox.path("out/journal")).len();
    for (arguments, expected) in [
        ("--replications 2", 1),
        ("--replications 3", 2),
        ("--replications 3", 2),
        ("--replications 3 --set policy=random --seed 9", 1),
    ] {
        for out in ["out", "new"] {
            sandbox.run_quietly(&format!("run small.toml {arguments} --out {out}"));
        }
        assert_eq!(journals(), expected, "{arguments}");
        let [files, new] = ["out", "new"].map(|name| sandbox.results(name));
        assert!(files == new, "{arguments}: {:?}", files.keys());
        fs::remove_dir_all(sandbox.path("new")).expect("removed");
    }
}

#[test]
fn the_exit_code_identifies_the_kind_of_failure() {
    let sandbox = Sandbox::with_scenario(SMALL);
    sandbox.assert_rejects("run small.toml --out small.toml/out", "small.toml/out");
    sandbox.write("small.toml", &SMALL.replace("success_rate", "happiness"));
    sandbox.assert_rejects("run small.toml", "happiness");
    sandbox.write("small.toml", &SMALL.replace(">= 0.5", "< 0.5"));
    let (code, stdout, _) = sandbox.lbsim("run small.toml --quiet");
    assert_eq!(
        (code, stdout.lines().count()),
        (1, 2),
        "one line for each policy"
    );
    insta::assert_snapshot!("failed_expectations", stdout);
}

/// All requests go to the first of two servers, which always has two of them.
#[test]
fn the_log_has_the_believed_and_the_true_load() {
    let sandbox = Sandbox::with_scenario(
        "name = 'log'\nduration = '2s'\nwarmup = '0s'\nreplications = 1\npolicy = 'first_available'\n\
         balancers.count = 1\nworkload.arrivals.constant.rate = '100/s'\n\
         servers = [{ count = 2, concurrency = 100, service_time.constant.mean = '25ms' }]\n",
    );
    let log = |options: &str| {
        sandbox.run_quietly(&format!("run small.toml --log log.csv {options}"));
        sandbox.table("log.csv").split_off(50)
    };
    let cells = |row: &Row| {
        ["active", "believed_load", "true_load", "lowest_true_load"]
            .map(|column| row[column].clone())
    };
    for row in log("--set heartbeat=off") {
        assert_eq!(cells(&row), ["2", "2", "2", "0"], "{row:?}");
        assert_eq!(row["report_age_ms"], "");
    }

    // Each of several load balancers learns of the others' requests only from a heartbeat.
    let rows = log("--balancers 4 --rate 1000/s --set heartbeat.interval=20ms");
    let mean = |column| rows.iter().map(|row| number(row, column)).sum::<f64>() / rows.len() as f64;
    for (column, range) in [
        ("active", 5.0..8.0),
        ("believed_load", 22.0..28.0),
        ("true_load", 23.0..26.0),
        ("report_age_ms", 8.0..13.0),
    ] {
        assert!(range.contains(&mean(column)), "{column}: {}", mean(column));
    }

    let rows = log("--set faults=[{at=\"1s\",crash.servers=\"0..1\"}]");
    let refused = rows
        .iter()
        .rfind(|row| row["status"] == "502")
        .expect("an error");
    assert_eq!([&refused["server"], &refused["true_load"]], ["server0", ""]);
}

/// One of four servers refuses its requests for half of the run, so 12.5% fail, and 25% in a long run.
#[test]
fn a_bound_on_a_rising_error_rate_must_hold_for_the_rate_that_it_approaches() {
    let sandbox = Sandbox::with_files(&[]);
    for (bound, expected_code) in [
        ("error_rate=<26%", 0),
        ("error_rate=<24%", 1),
        ("success_rate=>74%", 0),
        ("success_rate=>76%", 1),
    ] {
        let (code, screen, _) = sandbox.lbsim(&format!(
            "run --servers 4 --balancers 1 --rate 100 --policy round_robin --heartbeat off --warmup 0s \
             --duration 20s --fault crash(at=10s) --replications 2 --set expect.{bound}"
        ));
        assert_eq!(code, expected_code, "{screen}");
    }
}
