//! `lbsim validate` and its file, as a user sees them.

use std::fs;

use crate::room::lbsim;

fn validate(arguments: &str) -> (i32, String, String) {
    lbsim(".", &format!("validate --quick --quiet {arguments}"))
}

/// Method: a row of the file is changed. It stays as it is unless the seed is another one.
#[test]
fn finished_cases_are_not_measured_again() {
    let folder = tempfile::tempdir().expect("a folder");
    let file = folder.path().join("validation.csv");
    let one = format!(
        "--only erlb-c4-a4@constant --out {}",
        folder.path().display()
    );
    let measured = |arguments: &str| {
        assert_eq!(validate(arguments).0, 0);
        fs::read_to_string(&file).expect("readable")
    };
    let text = measured(&one);
    let marked = text.replace("accounted,RX,1.0,", "accounted,RX,0.999999999,");
    assert_ne!(text, marked);
    fs::write(&file, &marked).expect("written");
    assert_eq!(measured(&one), marked);
    assert!(!measured(&format!("{one} --seed 2")).contains("0.999999999"));
    assert_eq!(validate("--only nothing").0, 2);
}
