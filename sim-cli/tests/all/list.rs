//! Tests of `lbsim list` that cover whole topics. `commands.toml` has snapshots of single screens.

use lbsim_report::format::MAX_WIDTH;
use serde_json::Value;

use crate::support::repository::ROOT;
use crate::support::sandbox::lbsim;

fn json(arguments: &str) -> Value {
    let (_, stdout, stderr) = lbsim(ROOT, &format!("list {arguments} --json"));
    serde_json::from_str(&stdout).expect(&stderr)
}

#[test]
fn every_topic_is_versioned_json_and_fits_a_terminal() {
    let topics = json("");
    let topics = topics["topics"].as_array().expect("a list");
    let names = topics
        .iter()
        .map(|topic| topic["name"].as_str().expect("a name"));
    for name in names.filter(|name| *name != "schema") {
        let document = json(name);
        assert_eq!(document["schema_version"], 2, "{name}");
        assert!(document[name.replace('-', "_")][0].is_object(), "{name}");
        for line in lbsim(ROOT, &format!("list {name} --all")).1.lines() {
            assert!(line.chars().count() <= MAX_WIDTH, "{name}: {line}");
        }
    }
}

#[test]
fn every_key_has_a_description() {
    for key in lbsim_cli::list::scenario_keys(&[]) {
        assert_ne!(key.description, "", "{}", key.path);
    }
}
