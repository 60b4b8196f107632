//! Checks the properties that all samples share, and the expectations in the header of each case.
//!
//! | Line of the header | Meaning |
//! |---|---|
//! | `expect: ID=KIND ...` | The rule is a `fix`, a `decision` or `none`. |
//! | `edit has: TEXT`, `edit lacks: TEXT` | About the lines that any finding adds |
//! | `text has: TEXT` | About the causes, reasons, cautions and obstacles |
//! | `patch is empty` | There is no fix. |

use std::fmt::Write;

use lbsim_runner::study::Study;
use sim_core::policy::view::sets::ZoneRule;

use super::harness::{CHECK_ARGUMENTS, Sample, added_lines, edited_text};
use crate::analysis::change::{Change, EditedFiles};
use crate::analysis::finding::FindingKind;
use crate::analysis::recommend::applicable_rules;
use crate::analysis::rules::RuleId;
use crate::analysis::target::DrillTarget;

fn unmet_expectations(sample: &Sample) -> Vec<String> {
    let advice = sample.advice();
    let findings = || advice.findings.iter();
    let added: Vec<String> = findings().flat_map(|it| added_lines(&it.change)).collect();
    let has_line = |text| added.iter().any(|line| line.contains(text));
    let mut texts = findings().flat_map(|it| {
        let texts = [&it.cause, &it.change.parts[0].reason].into_iter();
        texts.chain(&it.cautions).chain(&it.obstacle)
    });
    let texts: Vec<&String> = texts.by_ref().collect();
    let has_kind = |pair: &str| {
        let (id, expected) = pair.split_once('=').expect(pair);
        let rule = RuleId::parse(id).expect(id);
        expected
            == match findings().find(|it| it.rule == rule).map(|it| it.kind) {
                Some(FindingKind::Fix) => "fix",
                Some(FindingKind::Decision) => "decision",
                None => "none",
            }
    };
    let header = sample.text.lines().filter_map(|it| it.strip_prefix("# "));
    let unmet = header.filter(|line| match line.split_once(": ") {
        Some(("expect", pairs)) => !pairs.split(' ').all(has_kind),
        Some(("edit has", text)) => !has_line(text),
        Some(("edit lacks", text)) => has_line(text),
        Some(("text has", text)) => !texts.iter().any(|it| it.contains(text)),
        _ => *line == "patch is empty" && advice.patch.is_some(),
    });
    unmet
        .map(|line| format!("{}: {line}", sample.name))
        .collect()
}

#[test]
fn each_case_meets_its_expectations() {
    let unmet: Vec<String> = Sample::all(&["cases"])
        .iter()
        .flat_map(unmet_expectations)
        .collect();
    assert!(unmet.is_empty(), "{unmet:#?}");
}

/// The snapshot shows what a change of a rule or of an editor does to each sample.
#[test]
fn findings_of_all_samples() {
    let mut text = String::new();
    for sample in Sample::all(&["cases", "fleets"]) {
        let advice = sample.advice();
        let _ = writeln!(text, "\n{} {:?}", sample.name, advice.limits);
        for finding in advice.findings {
            let _ = writeln!(text, "  {:?} {}", finding.kind, finding.rule);
            for line in added_lines(&finding.change) {
                let _ = writeln!(text, "    + {:.100}", line.trim_start());
            }
            for remark in finding.cautions.iter().chain(&finding.obstacle) {
                let _ = writeln!(text, "    ! {remark:.100}");
            }
        }
    }
    insta::assert_snapshot!("findings", text);
}

/// Returns the scenarios of the baseline and of the tests that the configuration defines, in a form
/// that is equal for configurations which behave the same.
fn simulated(target: &DrillTarget<'_>, change: &Change) -> Vec<String> {
    let tests = std::iter::once(target.baseline()).chain(&target.builder.base.drill.tests);
    let scenarios = tests.map(|test| target.builder.build(test, change).expect("valid"));
    let normalize = |scenario: Study| {
        let mut scenario = scenario.canonical_for(0);
        if scenario.zone_names().is_empty() {
            scenario.zones = ZoneRule::All;
        }
        // A new `zone` makes NGINX one load balancer, which a drill does not follow.
        scenario.nodes.count = 1;
        scenario.to_toml()
    };
    scenarios.map(normalize).collect()
}

/// Returns the new lines of `change` that a diff would not show in full.
fn hidden_lines(change: &Change) -> Vec<String> {
    let allowed = change.allow_list();
    let files = change.files.iter().flat_map(EditedFiles::changed);
    let new_lines = files.flat_map(|(original, edited)| {
        // A line that only gains an entry can have secrets.
        let [old, mut new] = [original, edited].map(|file| file.user_text().lines());
        let had_secrets = old
            .iter()
            .any(|it| !new.contains(it) && !allowed.redact(it).is_complete());
        new.retain(|line| !had_secrets && !old.contains(line));
        new
    });
    let redacted = new_lines.map(|line| allowed.redact(&line));
    let hidden = redacted.filter(|line| !line.is_complete());
    hidden.map(|line| line.to_string()).collect()
}

#[test]
fn a_patched_file_is_what_was_simulated_and_needs_no_further_fix() {
    for sample in Sample::some(5) {
        let sample = sample.with_arguments(CHECK_ARGUMENTS);
        let import = sample.import();
        sample.with_target(&import, |target| {
            for patch in sample.patches(target) {
                let text = edited_text(&patch);
                assert_eq!(hidden_lines(&patch), [""; 0], "add these keywords");
                let edited = patch.files.as_ref().expect(&sample.name).edited.clone();
                let patched = import.with_config(edited).expect(&text);
                sample.with_target(&patched, |patched| {
                    let actual = simulated(patched, &patched.builder.current).concat();
                    let promised = simulated(target, &patch).concat();
                    let lines = promised.lines().zip(actual.lines());
                    let differences: Vec<_> = lines.filter(|(a, b)| a != b).take(5).collect();
                    assert!(promised == actual, "{differences:#?}\n{text}");
                    for left in applicable_rules(patched).expect(&text).findings {
                        let directives = &left.change.parts[0].directives;
                        let is_repeated = patch.parts.iter().any(|it| it.directives == *directives);
                        assert!(!is_repeated, "{} still applies to\n{text}", left.rule);
                    }
                });
            }
        });
    }
}

#[test]
fn the_patch_does_not_depend_on_the_seed() {
    for name in ["cases/41-first-service.yaml", "fleets/nginx-gunicorn.conf"] {
        let [first, second] = ["--set seed=1", "--set seed=11"].map(|seed| {
            let patch = Sample::read(name).with_arguments(seed).advice().patch;
            edited_text(&patch.expect(name))
        });
        assert_eq!(first, second);
    }
}

/// The odd numbers of a minimal configuration must not reach the scenario.
#[test]
fn a_scenario_without_a_file_gets_edits_of_a_minimal_configuration() {
    for sample in Sample::some(5) {
        let sample = sample.with_arguments(CHECK_ARGUMENTS);
        sample.with_target(&sample.import(), |target| {
            target.config = None;
            let current = simulated(target, &target.builder.current).concat();
            for finding in applicable_rules(target).expect(&sample.name).findings {
                let is_tcp = sample.name == "30-envoy-tcp.yaml";
                assert!(
                    finding.obstacle.is_none() || is_tcp,
                    "{} {finding:?}",
                    sample.name
                );
            }
            for patch in sample.patches(target) {
                assert!(patch.files.is_none());
                let text = simulated(target, &patch).concat();
                let is_new = |line: &&str| current.lines().all(|old| old != *line);
                let leaked = text.lines().filter(is_new).find(|line| line.contains("97"));
                assert_eq!(leaked, None, "{}", sample.name);
                assert_ne!(text, current, "{}: {:?}", sample.name, patch.parts);
            }
        });
    }
}
