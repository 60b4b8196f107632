//! Tests that the validation is sensitive enough to detect small errors.
//!
//! Each error is injected into the scenario of a case, as if the simulator had a bug, while the
//! known values stay the same. `selftest` shows the converse: that correct runs agree.

use lbsim_validation::scope::is_campaign;
use lbsim_validation::theory::execute::ValidationSettings;
use lbsim_validation::theory::rule::Agreement;
use lbsim_validation::theory::table::{Case, cases};

fn case(name: &str) -> Case {
    cases(false, Some(name))
        .into_iter()
        .find(|case| case.name == name)
        .expect(name)
}

static SETTINGS: ValidationSettings<'_> = ValidationSettings {
    seed: 1,
    max_events: 4e6,
    measured_by: "test",
};

#[test]
fn small_errors_are_detected() {
    let one_error_in_10_000 = "capacity_gate = false\n[[faults]]\nat = \"0s\"\nfail_fast = { servers = \"0..1\", share = 0.0001 }";
    let (interval, fresher) = ("interval = \"10000000ns\"", "interval = \"5000000ns\"");
    let errors = [
        (
            "erlb-c4-a4@exponential",
            "mean = \"10ms\"",
            "mean = \"10.1ms\"",
            "mean_sojourn",
        ),
        (
            "mmc-c1-r0.5",
            "capacity_gate = false",
            one_error_in_10_000,
            "succeeded",
        ),
        (
            "mmc-c1-r0.5",
            "[[servers]]",
            "[[servers]]\ndiscipline = \"lifo\"",
            "sojourn_p99",
        ),
        (
            "stale-d2-T1-l0.7@at_once",
            interval,
            fresher,
            "mean_sojourn",
        ),
        (
            "small-jsq2-without-n3-l0.5",
            "replacement = false",
            "replacement = true",
            "mean_queue",
        ),
        (
            "hb-To1.5-p0.2@watched",
            "loss = 0.2",
            "loss = 0.18",
            "false_suspicions_per_s",
        ),
        (
            "hunt-n4-c2-a5-s1",
            "ties = \"id\"",
            "ties = \"random\"",
            "mean_active",
        ),
    ];
    let count = if is_campaign() { errors.len() } else { 1 };
    for (name, from, to, metric) in errors.into_iter().take(count) {
        let mut case = case(name);
        let body = &mut case.template.body;
        assert!(body.contains(from), "no `{from}` in {body}");
        *body = body.replace(from, to);
        let measured = SETTINGS.first_measurement(&case);
        let comparison = measured
            .iter()
            .find(|result| result.metric == metric)
            .expect(metric);
        assert_ne!(
            comparison.verdict,
            Agreement::Pass,
            "{name} with `{to}`: {comparison:?}"
        );
    }
}
