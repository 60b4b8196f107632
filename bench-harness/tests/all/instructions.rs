//! Tests that `bench-harness instructions` fails if, and only if, the instruction count has risen.
//!
//! The test runs the real binary with a fake `valgrind` that reports exactly 500 instructions per
//! request. It is therefore fast and does not depend on the compiler.

#![cfg(unix)]

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;

use bench_harness::bench_workload::Workload;
use clap::ValueEnum;

const VALGRIND: &str = r#"#!/bin/sh
for argument in "$@"; do
    case $argument in --requests=*) requests=${argument#--requests=} ;; esac
done
echo "==1== Collected : $((500 * requests))" >&2
echo "servers,nodes,policy,threads,workload,requests,setup_ms,ns_per_request,peak_memory_mb,instructions_per_request"
echo "1,1,random,1,uniform,$requests,1,1,,"
"#;

#[test]
fn an_increase_in_instructions_fails_the_check() {
    let directory = tempfile::tempdir().unwrap();
    let record = directory.path().join("record.csv");
    let check = |text: &str, argument: &str| {
        fs::write(&record, text).unwrap();
        let mut command = Command::new(env!("CARGO_BIN_EXE_bench-harness"));
        command
            .args(["instructions", "--against"])
            .arg(&record)
            .args(argument.split_whitespace());
        let output = command.env("PATH", directory.path()).output().unwrap();
        (
            output.status.code(),
            String::from_utf8(output.stdout).unwrap(),
        )
    };
    let committed = Path::new(env!("CARGO_MANIFEST_DIR")).join("instructions.csv");
    let committed = fs::read_to_string(committed).unwrap();
    for workload in Workload::value_variants() {
        assert!(
            committed.contains(&format!(",{},", workload.name())),
            "{workload:?}"
        );
    }
    assert_eq!(check(&committed, "").0, Some(77), "valgrind is missing");

    let valgrind = directory.path().join("valgrind");
    fs::write(&valgrind, VALGRIND).unwrap();
    fs::set_permissions(&valgrind, Permissions::from_mode(0o755)).unwrap();
    assert_eq!(check(&committed, "--record").0, Some(0));
    let recorded = fs::read_to_string(&record).unwrap();
    assert_eq!(
        recorded.matches(",500.0,").count(),
        committed.lines().count() - 1,
        "{recorded}"
    );
    for (before, code, expected_text) in [
        ("500.0", 0, "+0.00%"),
        ("480.0", 0, "+4.17%"),
        ("470.0", 1, "+6.38% (limit +5%): TOO MANY"),
        ("NaN", 1, "TOO MANY"),
        ("550.0", 0, "record it again"),
    ] {
        let (actual_code, text) = check(&recorded.replacen("500.0", before, 1), "");
        assert!(
            actual_code == Some(code) && text.contains(expected_text),
            "{before}: {actual_code:?}\n{text}"
        );
    }
    let other = recorded
        .replace(",rustc ", ",other ")
        .replacen("500.0", "440.0", 1);
    assert!(
        check(&other, "").1.contains("+13.64% (limit +15%)\n"),
        "another compiler"
    );
}
