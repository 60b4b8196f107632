//! The parts of a drill's output that only the command line has: progress messages, closing hints,
//! and the overview of a Kubernetes namespace.

use std::fmt::{self, Display};
use std::path::Path;

use lbsim_import::ImportedScenario;
use lbsim_render::format::facts::Facts;
use lbsim_render::format::number::{percentage, pluralize};
use lbsim_render::format::table::Table;
use lbsim_render::format::{shell_quote, style, wrap, wrap_after};
use sim_core::UserError;
use sim_core::settings::nearest;
use sim_core::util::error::Remark;

use super::format::p99;
use super::steps::reload_instructions;
use super::{Detail, DrillText};
use crate::analysis::DrillReport;

/// The status message while the drill waits for a cluster.
pub const READING_CLUSTER: &str = "Reading from Kubernetes and Prometheus...";

/// Formats the error for a `--test` that is none of the `known` test IDs.
pub fn unknown_test(id: &str, known: &[&str]) -> UserError {
    let suggestion = nearest(id, known).map(|near| format!("did you mean `{near}`?"));
    let all = format!("these tests apply: {}", known.join(", "));
    let hints = suggestion.into_iter().chain([all]);
    let error = UserError::new(format!("no failure test `{id}` applies to this scenario"));
    // The list is long, so align its lines with the end of the label.
    let margin = " ".repeat(Remark::Help(String::new()).to_string().len());
    hints.fold(error, |error, hint| {
        error.with_help(wrap_after(&margin, &hint).trim())
    })
}

/// How the user can repeat a test on the real proxy with `lbsim verify`.
pub struct VerifyHint<'a> {
    /// The scenario. `None` if the drill imported it, so that the user has to save it first.
    pub scenario: Option<&'a str>,
    /// The proxy's configuration file.
    pub config_file: &'a str,
    /// The name of the proxy, such as `HAProxy`.
    pub proxy_title: &'a str,
}

impl Display for VerifyHint<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (file, proxy) = (self.config_file, self.proxy_title);
        match self.scenario {
            Some(scenario) => write!(
                f,
                "To repeat a test on a local {proxy}, run `lbsim verify {scenario} {file}`."
            ),
            None => write!(
                f,
                "To repeat a test on a local {proxy}, see `lbsim verify --help`."
            ),
        }
    }
}

/// What the user can do, or has done, with `--patch`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PatchHint<'a> {
    /// The recommendation has a diff, and `--patch` was not given.
    Available {
        /// Whether the user selected only some of the tests, which `--patch` does not allow.
        is_partial: bool,
    },
    /// The diff was written to a file.
    Written {
        /// The value of `--patch`.
        file: &'a Path,
        /// Whether its paths start at the root directory instead of the current one.
        is_from_root: bool,
        /// Whether the recommendation also has steps that are not in the diff.
        is_incomplete: bool,
    },
    /// An empty file was written.
    Empty {
        /// The value of `--patch`.
        file: &'a Path,
        /// Whether there is a recommendation, which then has no diff.
        has_recommendation: bool,
    },
}

impl Display for PatchHint<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Self::Available { is_partial } => {
                let tests = if is_partial { ", without --test" } else { "" };
                write!(f, "Save the patch with --patch FILE{tests}.")
            }
            Self::Written {
                file,
                is_from_root,
                is_incomplete,
            } => {
                let directory = if is_from_root { " -d /" } else { "" };
                let file = shell_quote(&file.display().to_string());
                write!(
                    f,
                    "Wrote the patch. Apply it with `patch{directory} -p0 < {file}`."
                )?;
                if is_incomplete {
                    f.write_str(" It lacks the edits above that are not diffs.")?;
                }
                f.write_str(
                    "\nThe patch quotes your configuration, including any secrets near the change.",
                )
            }
            Self::Empty {
                file,
                has_recommendation,
            } => {
                let reason = if has_recommendation {
                    "the edits have to be made by hand"
                } else {
                    "there is no fix"
                };
                write!(f, "{} is empty, because {reason}.", file.display())
            }
        }
    }
}

/// Formats the closing hints. `html_file` is the report that was written, if any.
pub fn footer(
    text: &DrillText<'_>,
    html_file: Option<&Path>,
    patch: Option<PatchHint<'_>>,
    verify: Option<&VerifyHint<'_>>,
) -> String {
    let (report, is_verbose) = (text.report, text.detail == Detail::Verbose);
    let mut lines = Vec::from_iter(patch.map(|hint| hint.to_string()));
    if let (Some(PatchHint::Written { .. }), _) | (_, true) = (patch, is_verbose) {
        lines.extend(reload_instructions(report).map(|it| format!("After the edit: {it}")));
    }
    let decisions = report
        .leading_decision()
        .into_iter()
        .chain(&report.findings);
    let mut selectable = decisions.filter(|it| !it.is_selected && it.obstacle.is_none());
    if let Some(decision) = selectable.next() {
        let save = if patch.is_none() && decision.change.files.is_some() && !text.is_partial {
            " --patch FILE"
        } else {
            ""
        };
        lines.push(format!(
            "A decision is a trade-off. To put one in the patch, add --with {}{save}.",
            decision.rule
        ));
    }
    lines.extend(html_file.map(|file| format!("Wrote the HTML report to {}.", file.display())));
    if is_verbose {
        lines.extend(verify.map(ToString::to_string));
    } else {
        let html = if html_file.is_none() {
            ", --html FILE (charts)"
        } else {
            ""
        };
        lines.push(format!(
            "More: --verbose (all tests, edits and capacity){html}"
        ));
    }
    if lines.is_empty() {
        return String::new();
    }
    format!("\n{}", wrap(&lines.join("\n")))
}

/// The drill of one Deployment in a namespace.
pub struct DeploymentReport<'a> {
    /// The name of the Deployment.
    pub name: &'a str,
    /// The results.
    pub report: DrillReport,
    /// The import that produced its scenario.
    pub import: Option<ImportedScenario>,
}

/// A Deployment that could not be drilled.
pub struct SkippedDeployment<'a> {
    /// The name of the Deployment.
    pub name: &'a str,
    /// The error that prevented its import.
    pub reason: String,
}

/// The drills of all Deployments in a namespace.
pub struct NamespaceText<'a> {
    /// The Deployments that were drilled, worst first.
    pub drilled: &'a [DeploymentReport<'a>],
    /// The other Deployments.
    pub skipped: &'a [SkippedDeployment<'a>],
    /// Whether the user selected only some of the tests.
    pub is_partial: bool,
    /// How much to show.
    pub detail: Detail,
}

impl<'a> NamespaceText<'a> {
    /// Returns the output for one of the drilled Deployments.
    pub const fn for_deployment(&self, deployment: &'a DeploymentReport<'a>) -> DrillText<'a> {
        DrillText {
            report: &deployment.report,
            import: deployment.import.as_ref(),
            failing_required: &[],
            is_partial: self.is_partial,
            detail: self.detail,
        }
    }

    /// Returns the table with the worst test of each Deployment.
    fn table(&self) -> Table {
        let header = ["DEPLOYMENT", "PROBLEMS", "WORST TEST", "ERRORS", "P99"];
        let mut table = Table::new(header).numbers(1..2).numbers(3..);
        for DeploymentReport { name, report, .. } in self.drilled {
            let count = report.problems().len().to_string();
            let worst = report.worst_problem().into_iter().flat_map(|worst| {
                let errors = percentage(worst.current.error_rate);
                [worst.test.id.clone(), errors, p99(&worst.current)]
            });
            table.push([(*name).to_owned(), count].into_iter().chain(worst));
        }
        table
    }
}

impl Display for NamespaceText<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let count = pluralize(self.drilled.len() as u64, "Deployment");
        writeln!(
            f,
            "Simulated failure tests on {count}. No real traffic was sent."
        )?;
        if !self.drilled.is_empty() {
            write!(f, "\n{}", self.table())?;
        }
        if !self.skipped.is_empty() {
            let mut reasons = Facts::new().indent(2);
            for SkippedDeployment { name, reason } in self.skipped {
                reasons.push(name, reason);
            }
            write!(f, "\n{}\n{reasons}", style::heading("Skipped"))?;
        }
        for deployment in self.drilled {
            let text = self.for_deployment(deployment);
            let title = style::heading(format!("== Deployment {} ==", deployment.name));
            write!(f, "\n{title}\n{text}")?;
        }
        f.write_str(
            "\nRerun with --deployment NAME for the decisions and the capacity of one Deployment.\n",
        )
    }
}
