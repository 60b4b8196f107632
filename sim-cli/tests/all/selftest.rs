//! Tests of `lbsim selftest` and the CSV file that it writes.

use std::fs;

use crate::sandbox::lbsim;

fn selftest(arguments: &str) -> (i32, String, String) {
    lbsim(".", &format!("selftest --quick --quiet {arguments}"))
}

/// The test edits a row of the file. The edit must survive a second run unless the seed changes.
#[test]
fn finished_cases_are_not_measured_again() {
    let folder = tempfile::tempdir().expect("a folder");
    let file = folder.path().join("validation.csv");
    let single_case = format!(
        "--only erlb-c4-a4@constant --out {}",
        folder.path().display()
    );
    let run_and_read = |arguments: &str| {
        assert_eq!(selftest(arguments).0, 0);
        fs::read_to_string(&file).expect("readable")
    };
    let text = run_and_read(&single_case);
    let marked = text.replace("accounted,RX,1.0,", "accounted,RX,0.999999999,");
    assert_ne!(text, marked);
    fs::write(&file, &marked).expect("written");
    assert_eq!(run_and_read(&single_case), marked);
    assert!(!run_and_read(&format!("{single_case} --seed 2")).contains("0.999999999"));
    let (_, json, _) = selftest(&format!("{single_case} --seed 2 --json"));
    let json: serde_json::Value = serde_json::from_str(&json).expect("JSON");
    assert_eq!(
        (&json["schema_version"], &json["passed"]),
        (&1.into(), &true.into())
    );
    assert_eq!(json["checks"][0]["verdict"], "pass");
}
