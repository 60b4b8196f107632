//! Leads from an unknown metric to the metric that the user probably meant.

use sim_core::metrics::declared_metrics;
use sim_core::settings::suggest::{did_you_mean_one_of, mentions, nearest};
use sim_core::util::format::unique;

/// Formats a "did you mean" hint for the unknown metric `name`. Returns `None` if no metric resembles it.
///
/// The hint starts with the metrics whose name contains `name`, then has the metric that `name` misspells,
/// and ends with those whose description mentions `name`. Like `lbsim list metrics NAME`, it therefore finds
/// `goodput_per_s` for `throughput`.
pub fn suggest_metrics(name: &str) -> Option<String> {
    if name.is_empty() {
        return None;
    }

    let mut names = Vec::new();
    let mut named = Vec::new();
    let mut described = Vec::new();
    for metric in declared_metrics() {
        names.extend(metric.id.short_names().chain([metric.name]));
        if metric.name.contains(name) {
            named.push(metric.name);
        } else if mentions(metric.meaning, &name.replace('_', " ")) {
            described.push(metric.name);
        }
    }

    let misspelled = nearest(name, &names);
    did_you_mean_one_of(&unique(
        named.into_iter().chain(misspelled).chain(described),
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_metric_is_found_by_its_spelling_its_name_or_its_description() {
        for (name, expected) in [
            ("eror_rate", "error_rate"),
            ("peak_node_cores", "peak_balancer_cores"),
            ("over_mean", "imbalance_max_over_mean"),
            ("throughput", "goodput_per_s"),
        ] {
            let hint = suggest_metrics(name).unwrap_or_default();
            assert!(
                hint.starts_with(&format!("did you mean `{expected}`")),
                "{hint}"
            );
        }
        assert_eq!(suggest_metrics("weather"), None);
        assert_eq!(suggest_metrics(""), None);
    }
}
