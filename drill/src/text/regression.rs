//! The output of `lbsim-drill --against`.

use std::fmt::{self, Display, Write};

use lbsim_import::proxy::ChangedLine;
use lbsim_import::{ImportedScenario, Location};
use lbsim_report::format::facts::Facts;
use lbsim_report::format::number::{distinct_percentages, pluralize};
use lbsim_report::format::style;
use sim_core::util::format::{join_truncated, unique};

use super::assumptions::most_important;
use super::format::{errors_and_p99, list_ids, slo_warning, slo_with_source};
use super::sections::{import_differences, import_notes, import_warnings};
use super::table::{ResultsTable, TestRow};
use super::{Detail, describe_failing_required};
use crate::analysis::{
    Assumption, ConfigRegression, Limit, Measurement, OptionalCallErrors, Regression,
    RegressionReport, Slo, TestComparison, Trend, Weakness,
};

/// The most regressions that the brief output describes. Beyond that, they have a common cause.
const MAX_BRIEF_REGRESSIONS: usize = 6;
/// The most changed lines that the brief output lists.
const MAX_BRIEF_LINES: usize = 10;

/// A comparison of two versions, with everything that is printed about it.
pub struct RegressionText<'a> {
    /// The name of the old file.
    pub old_name: &'a str,
    /// The name of the new file.
    pub new_name: &'a str,
    /// The backends and routes that were simulated, or in which a rule newly applies. Two scenarios
    /// count as one backend.
    pub backends: &'a [BackendText<'a>],
    /// The names of the backends that only the old version has.
    pub removed: &'a [String],
    /// The names of the backends that only the new version has.
    pub added: &'a [String],
    /// The changed configuration lines that are not simulated, or only in part.
    pub unsimulated_lines: &'a [ChangedLine],
    /// Whether the user has passed `--set`.
    pub has_overrides: bool,
    /// How much to show.
    pub detail: Detail,
}

/// The comparison of one backend.
pub struct BackendText<'a> {
    /// The name in the new version. `None` if a version is a scenario.
    pub name: Option<&'a str>,
    /// The name in the old version. `None` if that is a scenario.
    pub old_name: Option<&'a str>,
    /// The line of the route in the new version. `None` for the main route to a backend.
    pub route: Option<&'a Location>,
    /// The results of the tests.
    pub report: RegressionReport,
    /// Whether the logs or the metrics were not used, because they describe another backend.
    pub lacks_measurements: bool,
    /// The assumptions about the new version.
    pub assumptions: Vec<Assumption>,
    /// The import that produced the new version, if the user gave logs or configuration files.
    pub import: Option<&'a ImportedScenario>,
}

/// A group of rows in the table.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Group {
    Worse,
    Mixed,
    Better,
    OneVersion,
    Unchanged,
}

impl Group {
    /// All groups in the order of the table, each with its title and its name in a count.
    const ALL: [(Self, &str, &str); 5] = [
        (Self::Worse, "Worse", "worse"),
        (
            Self::Mixed,
            "Mixed (one metric is better, one worse)",
            "mixed",
        ),
        (Self::Better, "Better", "better"),
        (
            Self::OneVersion,
            "In only one version",
            "in only one version",
        ),
        (Self::Unchanged, "Unchanged", "unchanged"),
    ];

    fn for_test(test: &TestComparison) -> Self {
        match test.trend() {
            Trend::Worse => Self::Worse,
            Trend::Neutral if test.has_worse_metric() => Self::Mixed,
            Trend::Neutral => Self::Unchanged,
            Trend::Better => Self::Better,
            Trend::NotComparable => Self::OneVersion,
        }
    }
}

/// Describes the regression of the new version in a test, with its figures.
pub fn describe_regression(test: &TestComparison) -> Option<String> {
    let (regression, new) = (test.regression?, test.new.as_ref()?);
    let Some(old) = &test.old else {
        return Some(format!(
            "applies only to the new version, and fails with {}",
            errors_and_p99(new)
        ));
    };
    let rise = |share: fn(&Measurement) -> f64| {
        let [old, new] = distinct_percentages([share(old), share(new)]);
        format!("from {old} to {new}")
    };
    Some(match regression {
        Regression::NewFailure => format!(
            "now violates the SLO, with {} (was {})",
            errors_and_p99(new),
            errors_and_p99(old)
        ),
        Regression::WorseFailure => format!(
            "gets worse, with {} (was {})",
            errors_and_p99(new),
            errors_and_p99(old)
        ),
        Regression::RoutineErrors => format!(
            "errors in normal operation rise {}",
            rise(|it| it.error_rate)
        ),
        Regression::LoadAmplification => format!(
            "attempts per request rise from {:.1} to {:.1}",
            old.attempts_per_request, new.attempts_per_request
        ),
        Regression::NonIdempotentErrors => format!(
            "the error rate of non-idempotent requests, such as POST, rises {}",
            rise(|it| it.non_idempotent_error_rate)
        ),
        Regression::NewDependence => format!(
            "more requests need this tier, so the error rate rises {}",
            rise(|it| it.error_rate)
        ),
        Regression::OptionalCallErrors => {
            let OptionalCallErrors {
                caller,
                callee,
                rates,
            } = OptionalCallErrors::find(old, new)?;
            let [old, new] = distinct_percentages(rates);
            format!(
                "the error rate of optional calls from `{caller}` to `{callee}` rises from {old} to {new}"
            )
        }
        Regression::Duplicates => format!(
            "non-idempotent requests that are processed twice rise {}",
            rise(|it| it.duplicate_rate)
        ),
    })
}

/// Describes what the new configuration has lost.
pub fn describe_config_regression(regression: &ConfigRegression) -> String {
    let tier = regression.tier.as_ref().map(|it| format!("Tier `{it}`: "));
    let text = match &regression.weakness {
        Weakness::NewFinding { cause } => cause.clone(),
        Weakness::CheckRemoved => "The active health check is gone.".to_owned(),
        Weakness::ProbeRemoved => "The readiness probe is gone.".to_owned(),
        Weakness::CheckOnlyConnects => "The health check no longer sends a request.".to_owned(),
        Weakness::Recreate => Limit::Recreate.to_string(),
        Weakness::UncheckedServers(names) => format!(
            "Only some servers have a health check. Add `check` to {}.",
            join_truncated(names)
        ),
    };
    tier.unwrap_or_default() + &text
}

impl BackendText<'_> {
    /// Says whether any test blocks the new version, and why. `partial_pass` replaces a plain `PASS`.
    fn verdict(&self, partial_pass: Option<String>, detail: Detail) -> Vec<String> {
        let mut regressed = self.regressions(false);
        let mut lines = Vec::new();
        if !regressed.is_empty() {
            let count = pluralize(regressed.len() as u64, "regression");
            lines.push(format!("{}: {count}", style::fail("FAIL")));
            if detail == Detail::Brief && regressed.len() > MAX_BRIEF_REGRESSIONS + 1 {
                let omitted = regressed.split_off(MAX_BRIEF_REGRESSIONS).len();
                regressed.push(format!("and {omitted} more"));
            }
            lines.extend(regressed.iter().map(|regression| format!("  {regression}")));
        }
        let required = self
            .report
            .tests
            .iter()
            .filter(|test| test.fails_required());
        let required = describe_failing_required(required.map(|test| &*test.id));
        lines.extend((!required.is_empty()).then_some(required));
        if lines.is_empty() {
            let is_worse = |test: &TestComparison| Group::for_test(test) == Group::Worse;
            let exception = if !self.regressions(true).is_empty() {
                ", except as accepted"
            } else if !self.prices().is_empty() {
                ", except for the price of removing a hazard"
            } else if self.report.tests.iter().any(is_worse) {
                "; some tests get worse, but within the allowed limits"
            } else {
                ""
            };
            match partial_pass {
                Some(verdict) => lines.extend([verdict, format!("  No regression{exception}")]),
                None => lines.push(format!("{}: no regression{exception}", style::pass("PASS"))),
            }
        }
        lines
    }

    /// Describes the regressions that are accepted, or those that are not.
    fn regressions(&self, is_accepted: bool) -> Vec<String> {
        let mut lines = Vec::new();
        for regression in &self.report.config_regressions {
            if regression.is_accepted == is_accepted {
                let text = describe_config_regression(regression);
                lines.push(format!("{}: {text}", regression.rule));
            }
        }
        lines.extend(self.describe_tests(|it| it.is_accepted == is_accepted && !it.is_price));
        lines
    }

    /// Describes the regressions that removing a hazard explains.
    fn prices(&self) -> Vec<String> {
        self.describe_tests(|test| test.is_price)
    }

    fn describe_tests(&self, is_included: impl Fn(&TestComparison) -> bool) -> Vec<String> {
        let tests = self.report.tests.iter().filter(|test| is_included(test));
        let describe =
            |test: &TestComparison| Some(format!("{}: {}", test.id, describe_regression(test)?));
        tests.filter_map(describe).collect()
    }

    /// Names the backend, its predecessor if that has another name, and the route.
    fn title(&self) -> Option<String> {
        let name = match (self.name?, self.old_name) {
            (name, Some(old_name)) if name != old_name => format!("{name} (replaces {old_name})"),
            (name, _) => name.to_owned(),
        };
        Some(match self.route {
            Some(location) => format!("{name}, route at {location}"),
            None => name,
        })
    }

    fn facts(&self, detail: Detail, partial_pass: Option<String>) -> Facts {
        let measurements = self.lacks_measurements.then_some(
            "The logs and metrics describe another backend, so the load of this one is assumed.\n\
             To use its real load, compare it separately with --backend NAME.",
        );
        let facts = Facts::new().rows("Backend", self.title());
        let Some(slo) = &self.report.slo else {
            return facts
                .rows("Result", self.verdict(partial_pass, detail))
                .rows("Accepted", self.regressions(true));
        };
        let removed = self.report.removed_hazards.iter().map(|rule| rule.as_str());
        facts
            .append(import_differences(self.import))
            .row("SLO", slo_with_source(slo))
            .rows("Result", self.verdict(partial_pass, detail))
            .rows("Accepted", self.regressions(true))
            .row("Removed", list_ids(removed))
            .rows("Price", self.prices())
            .row("Tests", self.counts())
            .rows("Warning", measurements)
            .rows("Warning", slo_warning(slo))
            .rows("Assumed", most_important(&self.assumptions))
            .append(import_warnings(self.import, detail))
    }

    /// Writes the table of the tests, and the notes of the import.
    fn write_details(&self, f: &mut fmt::Formatter<'_>, detail: Detail) -> fmt::Result {
        let Some(slo) = &self.report.slo else {
            return Ok(());
        };
        let table = self.table(slo, detail);
        if !table.is_empty() {
            write!(f, "\n{table}")?;
        }
        let notes = import_notes(self.import).filter(|_| detail == Detail::Verbose);
        notes.map_or(Ok(()), |notes| write!(f, "\n{notes}"))
    }

    /// Counts the tests of each group.
    fn counts(&self) -> String {
        let tests = &self.report.tests;
        let counts = Group::ALL.into_iter().filter_map(|(group, _, name)| {
            let members = tests.iter().filter(|test| Group::for_test(test) == group);
            let count = members.count();
            (count > 0).then(|| format!("{count} {name}"))
        });
        let counts = counts.collect::<Vec<_>>().join(", ");
        format!("{} simulated: {counts}", tests.len())
    }

    /// Returns the table of the tests, grouped by how they changed.
    fn table<'t>(&'t self, slo: &'t Slo, detail: Detail) -> ResultsTable<'t> {
        let mut table = ResultsTable::new(&["OLD", "NEW"], slo);
        for (group, title, _) in Group::ALL {
            let tests = self.report.tests.iter();
            let rows = tests
                .filter(|test| Group::for_test(test) == group)
                .filter(|test| detail == Detail::Verbose || test.is_noteworthy())
                .map(|test| TestRow {
                    id: &test.id,
                    description: &test.description,
                    verdict: test.verdict,
                    results: vec![test.old.as_ref(), test.new.as_ref()],
                });
            table.push_group(title, rows.collect());
        }
        table
    }
}

impl<'a> RegressionText<'a> {
    /// Returns whether any test blocks the new version. The command then exits with a failure.
    pub fn is_blocked(&self) -> bool {
        self.backends.iter().any(|it| it.report.is_blocked())
    }

    /// Iterates over the backends and routes, those that block the new version first.
    fn failing_first(&self) -> impl Iterator<Item = &'a BackendText<'a>> {
        let (failing, passing): (Vec<_>, Vec<_>) =
            self.backends.iter().partition(|it| it.report.is_blocked());
        failing.into_iter().chain(passing)
    }

    /// Iterates over the unsimulated lines, without those that start a route which fails.
    pub fn listed_lines(&self) -> impl Iterator<Item = &'a ChangedLine> {
        let failing = self.backends.iter().filter(|it| it.report.is_blocked());
        let routes: Vec<&Location> = failing.filter_map(|it| it.route).collect();
        (self.unsimulated_lines.iter()).filter(move |line| !routes.contains(&&line.location))
    }

    /// Returns whether every change is simulated or harmless.
    pub fn is_complete(&self) -> bool {
        self.added.is_empty()
            && self.removed.is_empty()
            && self.listed_lines().all(|line| line.is_harmless)
    }

    /// Returns the verdict if the new version passes, although some changes were not examined.
    pub(super) fn partial_pass(&self) -> Option<String> {
        if self.is_blocked() || self.is_complete() {
            return None;
        }
        let lines = self.listed_lines().filter(|line| !line.is_harmless);
        let mut verdict = format!("{} for what was simulated", style::warn("PASS"));
        for (count, noun, predicate) in [
            (lines.count(), "changed line", "not examined"),
            (self.added.len(), "backend", "added"),
            (self.removed.len(), "backend", "removed"),
        ] {
            if count > 0 {
                let verb = if count == 1 { "was" } else { "were" };
                let _ = write!(
                    verdict,
                    "; {} {verb} {predicate}",
                    pluralize(count as u64, noun)
                );
            }
        }
        Some(verdict)
    }

    /// Returns the value of `drill.accept` that keeps its entries and accepts all regressions. Returns
    /// `None` if there is no regression left to accept.
    pub fn ids_to_accept(&self) -> Option<Vec<&'a str>> {
        let reports = || self.backends.iter().map(|backend| &backend.report);
        let tests = reports().flat_map(|report| &report.tests);
        let regressed = tests.filter(|test| test.has_blocking_regression());
        let weaknesses = reports().flat_map(|report| &report.config_regressions);
        let rules = weaknesses
            .filter(|it| !it.is_accepted)
            .map(|it| it.rule.as_str());
        let mut regressed: Vec<&str> = regressed.map(|test| &*test.id).collect();
        for rule in rules {
            regressed.push(rule);
        }
        let accepted = reports().flat_map(|report| &report.accepted);
        (!regressed.is_empty()).then(|| unique(accepted.map(String::as_str).chain(regressed)))
    }

    /// Returns the option that records the regressions as a deliberate trade.
    pub(super) fn accept_option(&self) -> Option<String> {
        let ids = serde_json::Value::from(self.ids_to_accept()?);
        Some(format!("--set 'drill.accept={ids}'"))
    }

    /// Returns the result of the whole comparison, followed by that of each backend if there are
    /// several.
    pub(super) fn summaries(&self) -> Vec<Facts> {
        let files = Facts::new()
            .row("Old", self.old_name)
            .row("New", self.new_name);
        if let [backend] = self.backends {
            return vec![
                files
                    .append(backend.facts(self.detail, self.partial_pass()))
                    .append(self.warnings()),
            ];
        }
        let overview = files
            .row("Result", self.overall_verdict())
            .append(self.warnings());
        let backends = self.failing_first().map(|it| it.facts(self.detail, None));
        std::iter::once(overview).chain(backends).collect()
    }

    /// Gives the result for all backends together.
    fn overall_verdict(&self) -> String {
        let blocked = self.backends.iter().filter(|it| it.report.is_blocked());
        let blocked = list_ids(unique(blocked.filter_map(|backend| backend.name)));
        let (pass, fail) = (style::pass("PASS"), style::fail("FAIL"));
        let names = unique(self.backends.iter().filter_map(|backend| backend.name));
        let count = pluralize(names.len() as u64, "backend");
        if !blocked.is_empty() {
            format!("{fail} in {blocked} ({count} compared)")
        } else if let Some(verdict) = self.partial_pass() {
            verdict
        } else if !self.backends.is_empty() {
            format!("{pass} ({count} compared)")
        } else if self.has_overrides {
            format!("{pass}: nothing that is simulated differs (--set applies to both versions)")
        } else {
            format!("{pass}: nothing that is simulated differs")
        }
    }

    /// Warns about the changes that no test covers.
    fn warnings(&self) -> Facts {
        let removed = self
            .removed
            .iter()
            .map(|name| format!("The backend {name} was removed. Check that no request needs it."));
        let added = self.added.iter().map(|name| {
            format!("The backend {name} is new, so it was not simulated. Drill it with --backend {name}.")
        });
        let (harmless, unexamined): (Vec<_>, Vec<_>) =
            self.listed_lines().partition(|line| line.is_harmless);
        let warning =
            "These changed lines were not examined, or only in part. Review them yourself.";
        let note = "These changed lines are unrelated to load balancing, and are not simulated.";
        let secrets = "The values of changed lines are hidden, because they may be secrets.";
        let note = self.list_lines(note, &harmless).into_iter();
        Facts::new()
            .rows("Warning", removed.chain(added))
            .rows("Warning", self.list_lines(warning, &unexamined))
            .rows(
                "Note",
                note.chain(self.listed_lines().next().map(|_| secrets.to_owned())),
            )
    }

    /// Lists `changed` below `heading`, by number and directive name.
    fn list_lines(&self, heading: &str, changed: &[&ChangedLine]) -> Vec<String> {
        if changed.is_empty() {
            return Vec::new();
        }
        let (shown, hidden) = changed.split_at(match self.detail {
            Detail::Brief => changed.len().min(MAX_BRIEF_LINES),
            Detail::Verbose => changed.len(),
        });
        let mut lines = vec![heading.to_owned()];
        lines.extend(shown.iter().map(|line| {
            let directive = line.directive.as_deref().unwrap_or_default();
            format!("  {} {directive}", line.location)
        }));
        if !hidden.is_empty() {
            lines.push(format!("  --verbose shows {} more.", hidden.len()));
        }
        lines
    }
}

impl Display for RegressionText<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let summaries = self.summaries();
        let (overview, by_backend) = summaries.split_at(summaries.len() - self.backends.len());
        overview.iter().try_for_each(|facts| write!(f, "{facts}"))?;
        for (facts, backend) in by_backend.iter().zip(self.failing_first()) {
            write!(f, "{}{facts}", if overview.is_empty() { "" } else { "\n" })?;
            backend.write_details(f, self.detail)?;
        }
        if let Some(option) = self.accept_option() {
            writeln!(
                f,
                "\nIf this is a deliberate trade, accept it by adding this option:\n  {option}"
            )?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use lbsim_import::SourceFile;

    use super::*;
    use crate::analysis::RuleId;
    use crate::json::RegressionJson;
    use crate::text::markdown;

    /// Returns a route to `app`. It fails unless it is the main one.
    fn backend(route: Option<&Location>) -> BackendText<'_> {
        let regression = route.map(|_| ConfigRegression {
            rule: RuleId::HealthCheck,
            tier: None,
            weakness: Weakness::CheckRemoved,
            is_accepted: false,
        });
        BackendText {
            name: Some("app"),
            old_name: Some("app"),
            route,
            report: RegressionReport {
                slo: None,
                tests: Vec::new(),
                config_regressions: regression.into_iter().collect(),
                removed_hazards: Vec::new(),
                accepted: Vec::new(),
            },
            lacks_measurements: false,
            assumptions: Vec::new(),
            import: None,
        }
    }

    fn line(is_harmless: bool) -> ChangedLine {
        ChangedLine {
            location: SourceFile::new("new", "a\n").line(1),
            directive: None,
            is_harmless,
        }
    }

    fn comparison<'a>(
        backends: &'a [BackendText<'a>],
        lines: &'a [ChangedLine],
    ) -> RegressionText<'a> {
        RegressionText {
            old_name: "old",
            new_name: "new",
            backends,
            removed: &[],
            added: &[],
            unsimulated_lines: lines,
            has_overrides: false,
            detail: Detail::Brief,
        }
    }

    #[test]
    fn the_verdict_counts_the_lines_that_were_not_examined() {
        let verdict = "PASS for what was simulated; 1 changed line was not examined\n";
        let (backends, lines) = ([backend(None), backend(None)], [line(true), line(false)]);
        for count in 0..=backends.len() {
            for (lines, is_complete) in [(&lines[..1], true), (&lines[..], false)] {
                let text = comparison(&backends[..count], lines);
                let screen = style::plain(&text.to_string());
                let (_, result) = screen.split_once("Result").expect("a result");
                assert_eq!(
                    result.trim_start().starts_with(verdict),
                    !is_complete,
                    "{screen}"
                );
                let heading = format!("### lbsim-drill: {verdict}");
                assert_eq!(
                    markdown::comparison(&text).starts_with(&heading),
                    !is_complete
                );
                let json = serde_json::json!(RegressionJson::new(&text));
                assert_eq!(json["is_complete"], is_complete);
                assert_eq!(json["passed"], true);
            }
        }
    }

    #[test]
    fn the_brief_verdict_counts_the_regressions_that_it_omits() {
        let route = line(false).location;
        for (count, last) in [(7, "is gone."), (8, "and 2 more")] {
            let mut backend = backend(Some(&route));
            let regressions = &mut backend.report.config_regressions;
            *regressions = vec![regressions[0].clone(); count];
            let lines = backend.verdict(None, Detail::Brief);
            assert!(lines.len() == 8 && lines[7].ends_with(last), "{lines:?}");
        }
    }

    #[test]
    fn a_failing_route_comes_first_and_is_not_listed_as_unexamined() {
        let lines = [line(false)];
        let backends = [backend(None), backend(Some(&lines[0].location))];
        let screen = comparison(&backends, &lines).to_string();
        assert!(screen.find("route at") < screen.find("PASS"), "{screen}");
        assert!(!screen.contains("not examined"), "{screen}");
    }
}
