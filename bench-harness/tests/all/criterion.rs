//! Tests that `bench-harness criterion` turns the files of Criterion into one CSV file.

use std::fs;
use std::path::Path;
use std::process::{Command, Output};

use serde_json::json;

use super::ROOT;

/// Saves a run of the benchmark `merge/random/SERVERS` below `root`, as Criterion does.
fn save_run(root: &Path, servers: &str, run: &str, median_ns: f64) {
    let benchmark = json!({ "group_id": "merge", "function_id": "random", "value_str": servers });
    let interval = json!({ "lower_bound": median_ns - 1.0, "upper_bound": median_ns + 2.0 });
    let median = json!({ "point_estimate": median_ns, "confidence_interval": interval });
    let estimates = json!({ "median": median });

    let directory = root.join(format!("target/criterion/merge/random/{servers}/{run}"));
    fs::create_dir_all(&directory).unwrap();
    fs::write(directory.join("benchmark.json"), benchmark.to_string()).unwrap();
    fs::write(directory.join("estimates.json"), estimates.to_string()).unwrap();
}

fn collect(root: &Path) -> Output {
    let mut command = Command::new(env!("CARGO_BIN_EXE_bench-harness"));
    command.arg("criterion").current_dir(root).output().unwrap()
}

#[test]
fn each_benchmark_gets_a_row_with_its_latest_run() {
    let root = tempfile::tempdir().unwrap();
    save_run(root.path(), "20", "new", 7.5);
    save_run(root.path(), "10", "new", 5.0);
    save_run(root.path(), "10", "base", 99.0);
    assert!(collect(root.path()).status.success());

    let table = fs::read_to_string(root.path().join("out/scalability/criterion.csv")).unwrap();
    let (header, rows) = table.split_once('\n').unwrap();
    assert_eq!(
        rows,
        "merge,random,10,5.0,4.0,7.0\nmerge,random,20,7.5,6.5,9.5\n"
    );

    let documentation = fs::read_to_string(format!("{ROOT}/data/scalability/README.md")).unwrap();
    for column in header.split(',') {
        assert!(documentation.contains(&format!("`{column}`")), "{column}");
    }
}

#[test]
fn missing_or_broken_results_are_refused_with_the_fix() {
    let root = tempfile::tempdir().unwrap();
    let assert_refused = |reason: &str| {
        let output = collect(root.path());
        let stderr = String::from_utf8(output.stderr).unwrap();
        assert_eq!(output.status.code(), Some(2));
        assert!(
            stderr.contains(reason) && stderr.contains("Run `cargo bench`"),
            "{stderr}"
        );
        assert!(!root.path().join("out").exists());
    };
    assert_refused("has no results");

    save_run(root.path(), "10", "new", f64::NAN);
    assert_refused("estimates.json");
}
