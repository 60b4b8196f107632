//! Checks the steps that a drill prints for real configuration files. Nothing is simulated.

use lbsim_analysis::drill::{DrillTarget, Simulate};
use lbsim_analysis::scenario::{Overrides, parse};
use lbsim_import::proxy;
use sim_core::settings::tables::built_in;

use super::*;

/// A configuration file, and some of the steps that a drill must print for it.
#[derive(serde::Deserialize)]
struct EditCase {
    name: String,
    text: String,
    steps: Vec<String>,
}

/// The changes that import slightly differently than they are simulated. The first has no retry
/// delay instead of 1 µs, and the second also shortens the wait in the queue.
const APPROXIMATE_CHANGES: [&str; 2] = ["option redispatch", "timeout connect"];

/// Imports a configuration file and passes the result to `inspect`.
fn with_imported<T>(file: &str, inspect: impl FnOnce(&DrillTarget<'_>) -> T) -> T {
    let fleets = proxy::read(file).expect("a configuration").expect(file);
    let toml = proxy::import_upstream(&fleets, None).expect(file).to_toml();
    let read = |overrides: &Overrides| parse(&toml, overrides, &|_| Err(String::new()), &|_| None);
    let simulate: &Simulate<'_> = &|_| unreachable!("nothing is simulated");
    inspect(&DrillTarget::new(&toml, &[], &read, simulate).expect(file))
}

/// Dumps the settings that `target` is simulated with after `change`, one per line.
fn simulated_settings(target: &DrillTarget<'_>, change: &Change) -> String {
    let scenario = target.builder.build(target.baseline(), change);
    let scenario = scenario.expect("a valid scenario").canonical_for(0);
    let settings = (scenario.balancer(0), &scenario.servers, &scenario.policies);
    format!("{settings:#?}")
}

#[test]
fn applying_the_printed_edits_gives_the_simulated_configuration() {
    let mut problems = Vec::new();
    for case in built_in::<EditCase>(include_str!("edits.toml"), "case") {
        let mut printed = String::new();
        with_imported(&case.text, |target| {
            let file = ConfigFile::new(case.name.clone(), &case.text, &target.builder.base.name);
            let file = file.expect(&case.name);
            let mut changes = target.candidates();
            changes.retain(|change| change.hazard.is_none());
            for change in &changes {
                printed.extend(
                    steps(change, Some(&file))
                        .iter()
                        .map(|step| step.format("")),
                );
                let is_approximate = |name: &&str| change.name.contains(name);
                let Some(edits) = change.edits(&file) else {
                    continue;
                };
                let imported = with_imported(&file.apply(&edits), |edited| {
                    simulated_settings(edited, &edited.builder.current)
                });
                let simulated = simulated_settings(target, change);
                let mut lines = imported.lines().zip(simulated.lines());
                if let Some(mismatch) = lines.find(|(a, b)| a != b)
                    && !APPROXIMATE_CHANGES.iter().any(is_approximate)
                {
                    problems.push(format!("{}, {}: {mismatch:?}", case.name, change.name));
                }
            }
        });
        for expected in &case.steps {
            if !printed.contains(expected.trim_end()) {
                problems.push(format!("{expected}\nis not in\n{printed}"));
            }
        }
    }
    assert!(problems.is_empty(), "{}", problems.join("\n"));
}

#[test]
fn a_step_with_a_placeholder_says_what_to_fill_in() {
    let text = "backend app\nmode http\nserver a 192.0.2.1:80 check\nserver b 192.0.2.2:80 check\n";
    let change = with_imported(text, |target| {
        let mut changes = target.candidates().into_iter();
        changes.find(Change::has_placeholders)
    });
    let file = ConfigFile::new("haproxy.cfg".to_owned(), text, "app");
    let steps = steps(&change.expect("a new health check"), file.as_ref());
    assert!(steps[0].instruction.contains("Replace `{{your"));
}
