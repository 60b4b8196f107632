//! Tests of `selftest` and the CSV file that it writes.

use std::fs;
use std::path::Path;
use std::process::Command;

/// Returns the exit code, the standard output and the standard error.
fn selftest(folder: &Path, arguments: &str) -> (i32, String, String) {
    let mut command = Command::new(env!("CARGO_BIN_EXE_selftest"));
    command
        .current_dir(folder)
        .arg("--quick")
        .args(arguments.split(' '));
    let output = command.output().expect("it starts");
    let text = |bytes| String::from_utf8(bytes).expect("text");
    (
        output.status.code().expect("no signal"),
        text(output.stdout),
        text(output.stderr),
    )
}

#[test]
fn the_screen_lists_each_check() {
    let (code, screen, _) = selftest(Path::new("."), "--only erlb-c4-a4@constant");
    assert_eq!(code, 0);
    insta::assert_snapshot!(screen);
}

#[test]
fn an_unknown_case_is_an_error_that_lists_the_groups() {
    let (code, _, error) = selftest(Path::new("."), "--only nothing");
    assert_eq!(code, 2);
    assert!(
        error.contains("--only nothing matches no case\n  help: the groups are mmc, erlang_b"),
        "{error}"
    );
}

/// The test edits a row of the file. The edit must survive a second run unless the seed changes.
#[test]
fn finished_cases_are_not_measured_again() {
    let folder = tempfile::tempdir().expect("a folder");
    let file = folder.path().join("validation.csv");
    let single_case = "--only erlb-c4-a4@constant --out .";
    let run_and_read = |arguments: &str| {
        assert_eq!(selftest(folder.path(), arguments).0, 0);
        fs::read_to_string(&file).expect("readable")
    };
    let text = run_and_read(single_case);
    let marked = text.replace("accounted,exact,1.0,", "accounted,exact,0.999999999,");
    assert_ne!(text, marked);
    fs::write(&file, &marked).expect("written");
    assert_eq!(run_and_read(single_case), marked);
    assert!(!run_and_read(&format!("{single_case} --seed 2")).contains("0.999999999"));
    let (_, json, _) = selftest(folder.path(), &format!("{single_case} --seed 2 --json"));
    let json: serde_json::Value = serde_json::from_str(&json).expect("JSON");
    assert_eq!(
        (&json["schema_version"], &json["passed"]),
        (&2.into(), &true.into())
    );
    assert_eq!(json["checks"][0]["verdict"], "pass");
}
