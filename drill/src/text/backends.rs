//! Describes the backends and routes of the user's files, apart from the main one.

use lbsim_report::format::facts::Facts;
use sim_core::util::format::join_truncated;

use crate::analysis::{Backends, Examination, Finding, FindingKind, Limit, OtherBackend};

/// Says to how many backends the rules were applied.
pub(super) fn describe_counts(backends: &Backends) -> String {
    let (examined, total) = backends.counts();
    format!("{examined} of {total} backends examined")
}

/// Names a backend or a route, with its line.
pub fn title(other: &OtherBackend) -> String {
    let route = if other.is_route { "route at " } else { "" };
    format!("{:.100} ({route}{})", other.name, other.location)
}

/// Gives each other backend or route one line. Those without findings share one.
pub(super) fn list(backends: &Backends) -> Facts {
    let describe = |finding: &Finding| match finding.kind {
        FindingKind::Fix => format!("{} (fix)", finding.rule),
        FindingKind::Decision if finding.is_selected => format!("{} (selected)", finding.rule),
        FindingKind::Decision => finding.rule.to_string(),
    };
    let (mut lines, mut sound) = (Vec::new(), Vec::new());
    for other in &backends.others {
        match &other.result {
            Examination::Findings(report) => {
                let rules: Vec<String> = report.findings.iter().map(describe).collect();
                lines.push(format!("{}: {}", title(other), rules.join(", ")));
            }
            Examination::Skipped(reason) => {
                lines.push(format!("{:.100} is not examined: {reason}", other.name));
            }
            Examination::NoFindings if other.is_recreated => {}
            Examination::NoFindings => sound.push(format!("{:.100}", other.name)),
        }
        if other.is_recreated {
            lines.push(format!("{}: {}", title(other), Limit::Recreate));
        }
    }
    if !sound.is_empty() {
        lines.push(format!("{}: no findings", join_truncated(&sound)));
    }
    if backends.reports().next().is_some() {
        lines.push("Their load is assumed. --backend NAME runs all tests on one.".to_owned());
    }
    Facts::new().rows("Others", lines)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_backend_that_stops_all_pods_is_not_called_sound() {
        let other = OtherBackend {
            name: "api".to_owned(),
            location: lbsim_import::Location::default(),
            is_route: false,
            is_recreated: true,
            result: Examination::NoFindings,
        };
        let backends = Backends {
            others: vec![other],
            patch: None,
        };
        let text = list(&backends).to_string();
        assert!(
            text.contains("`Recreate`") && !text.contains("no findings"),
            "{text}"
        );
    }
}
