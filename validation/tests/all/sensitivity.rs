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

/// A small change to the scenario of a case, which the validation must notice.
struct InjectedError {
    case: &'static str,
    /// The text of the scenario that is replaced.
    from: &'static str,
    to: &'static str,
    /// The metric that must no longer agree with its known value.
    metric: &'static str,
}

/// Outside a campaign, only the first error is injected.
const ERRORS: [InjectedError; 7] = [
    InjectedError {
        case: "erlb-c4-a4@exponential",
        from: "mean = \"10ms\"",
        to: "mean = \"10.1ms\"",
        metric: "mean_sojourn",
    },
    // The error rate is 0.01%.
    InjectedError {
        case: "mmc-c1-r0.5",
        from: "capacity_gate = false",
        to: "capacity_gate = false\n[[faults]]\nat = \"0s\"\nfail_fast = { servers = \"0..1\", share = 0.0001 }",
        metric: "succeeded",
    },
    InjectedError {
        case: "mmc-c1-r0.5",
        from: "[[servers]]",
        to: "[[servers]]\ndiscipline = \"lifo\"",
        metric: "sojourn_p99",
    },
    InjectedError {
        case: "stale-d2-T1-l0.7@at_once",
        from: "interval = \"10000000ns\"",
        to: "interval = \"5000000ns\"",
        metric: "mean_sojourn",
    },
    InjectedError {
        case: "small-jsq2-without-n3-l0.5",
        from: "replacement = false",
        to: "replacement = true",
        metric: "mean_queue",
    },
    InjectedError {
        case: "hb-To1.5-p0.2@watched",
        from: "loss = 0.2",
        to: "loss = 0.18",
        metric: "false_suspicions_per_s",
    },
    InjectedError {
        case: "hunt-n4-c2-a5-s1",
        from: "ties = \"id\"",
        to: "ties = \"random\"",
        metric: "mean_active",
    },
];

#[test]
fn small_errors_are_detected() {
    let count = if is_campaign() { ERRORS.len() } else { 1 };
    for InjectedError {
        case: name,
        from,
        to,
        metric,
    } in ERRORS.into_iter().take(count)
    {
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
