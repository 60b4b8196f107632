//! Decides whether a report shows the cores that load balancers need.

use lbsim_runner::results::Point;
use sim_core::metrics::MetricId;

/// Up to this many cores are no concern unless the user states a limit, because even a proxy with one
/// thread can use them.
const MAX_UNREMARKABLE_CORES: f64 = 1.0;

/// Returns whether the user has limited the cores of the load balancers at `point`, or a load balancer
/// needs more than one core.
pub(super) fn are_cores_notable(point: &Point) -> bool {
    point.study.cores_limit().is_some()
        || point.observed(MetricId::PeakNodeCores) > MAX_UNREMARKABLE_CORES
}

#[cfg(test)]
mod tests {
    use lbsim_runner::results::Results;
    use lbsim_runner::results::slo::SloVerdict::{Met, Missed, Unclear};

    use super::*;
    use crate::analysis::comparison::Limit;
    use crate::analysis::report::Report;
    use crate::analysis::test_points::{point, results};

    const SLO: &str = "slo.error_rate = '<= 1%'";

    fn needing(cores: f64, changes: &str) -> Point {
        let values = [(MetricId::PeakNodeCores, cores), (MetricId::ErrorRate, 0.0)];
        point(changes, &values)
    }

    #[test]
    fn the_cores_and_their_assumed_cost_are_shown_above_one_core_or_with_a_limit() {
        let limit = "balancers.cpu.cores = 2";
        for (needed, changes, is_shown, is_assumed) in [
            (1.0, "", false, false),
            (1.01, "", true, true),
            (0.1, limit, true, true),
            (1.01, "balancers.cpu.per_request = '30us'", true, false),
        ] {
            let report = Report::new(&results(vec![needing(needed, changes)]));

            let charted = report.metrics.charted();
            let has_cores = charted.contains(&MetricId::PeakNodeCores.metric());
            assert_eq!(has_cores, is_shown, "{needed} {changes}");

            let mut defaults = report.assumptions.iter().flat_map(|it| &it.defaults);
            let names_cost = defaults.any(|default| default.key == "balancers.cpu.per_request");
            assert_eq!(names_cost, is_assumed, "{needed} {changes}");
        }
    }

    #[test]
    fn each_point_is_judged_by_its_own_cores() {
        let report = Report::new(&results(vec![
            needing(2.01, &format!("{SLO}\nbalancers.cpu.cores = 2")),
            needing(2.01, &format!("{SLO}\nbalancers.cpu.cores = 4")),
            needing(2.0, &format!("{SLO}\nbalancers.cpu.cores = 2")),
            needing(99.0, SLO),
            needing(2.01, "balancers.cpu.cores = 2"),
        ]));

        let verdicts: Vec<_> = report.rows.iter().map(|row| row.slo.verdict()).collect();
        assert_eq!(
            verdicts,
            [Some(Missed), Some(Met), Some(Unclear), Some(Met), None]
        );
    }

    #[test]
    fn a_wide_confidence_interval_is_unclear_only_if_the_mean_fits_into_the_cores() {
        let changes = format!("{SLO}\nbalancers.cpu.cores = 2");
        for (second_run, expected) in [(2.1, Unclear), (2.2, Missed)] {
            let mut point = needing(1.9, &changes);
            point.runs.extend(needing(second_run, &changes).runs);
            assert_eq!(point.judge().verdict(), Some(expected), "{second_run}");
        }
    }

    #[test]
    fn a_sweep_of_load_balancers_is_a_search_only_if_their_cores_are_limited() {
        for (cores, expected) in [("2", Some(vec![Limit::At(2)])), ("'off'", None)] {
            let mut points = Vec::new();
            for count in 1..=4 {
                let changes =
                    format!("{SLO}\nbalancers = {{ count = {count}, cpu.cores = {cores} }}");
                points.push(Point {
                    axis_values: vec![count.to_string()],
                    ..needing(4.5 / f64::from(count), &changes)
                });
            }

            let report = Report::new(&Results {
                axes: vec!["balancers.count".to_owned()],
                points,
                ..Results::default()
            });
            assert_eq!(report.capacity.map(|it| it.limits), expected, "{cores}");
        }
    }
}
