//! Applies every control and the dialog of every fault to every example.

use serde_json::json;

use super::open_paused;

/// The page gets only the header of each animation, so that nothing is simulated to its end.
#[test]
#[ignore = "needs chromium"]
fn each_control_changes_each_example_or_is_disabled_with_a_reason() {
    let (_server, mut page) = open_paused("twelve.toml");
    let missed = page.run("listPoliciesNotFoundByName()");
    assert_eq!(missed, json!([]));

    page.run("readOnlyHeaders()");
    let names = page.run("examples.map(({ name }) => name)");
    let mut disabled = Vec::new();
    for name in names.as_array().expect("names") {
        let walk = page.run(&format!("tryAllControls(findExample({name}).toml)"));
        assert_eq!(walk["problems"], json!([]), "{name}");

        let name = name.as_str().expect("a name");
        for control in walk["disabled"].as_array().expect("a list") {
            disabled.push(format!("{name}: {}", control.as_str().expect("a text")));
        }
    }
    assert_eq!(page.console, [""; 0]);

    // A control that is broken would be disabled too.
    assert_eq!(page.run("listNeverEnabled()"), json!([]), "{disabled:#?}");
    for control in [
        "zone-lost: Servers",
        "monitors: Load balancers",
        "monitors: servers Add",
    ] {
        assert!(!disabled.iter().any(|name| name == control), "{control}");
    }
}
