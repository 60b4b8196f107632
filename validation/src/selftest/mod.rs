//! `selftest`: compares the simulator with known results and prints a table.

mod record;
mod screen;

use std::fs;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::{Mutex, PoisonError};

use indicatif::{ProgressBar, ProgressStyle};
use lbsim_report::exit_codes::test_exit_code;
use lbsim_report::json::versioned_line;
use lbsim_runner::util::digest::digest;
use rayon::prelude::*;
use sim_core::UserError;

use self::record::Selftest;
use crate::theory::coverage::{self, Coverage};
use crate::theory::execute::ValidationSettings;
use crate::theory::files;
use crate::theory::record::{TargetResult, read, write};
use crate::theory::table::{Case, cases, table_names};

/// Any error that ends the command.
pub type Failure = Box<dyn std::error::Error + Send + Sync>;

/// The maximum number of events in the first measurement of a case. An event costs as much as a plain
/// request, so this is about 0.6 s on one core. `validation/theory/tables.toml` counts the events.
const MAX_EVENTS: f64 = 2e6;
/// The same with `--quick`. Its cases need less, but none may stay inconclusive by chance.
const MAX_EVENTS_QUICK: f64 = 1e7;
/// The same with `--long`. It admits every case; SWIM with 64 members is the largest.
const MAX_EVENTS_LONG: f64 = 2e9;

/// Check the simulator against queueing theory and published results; exit 1 if it disagrees. This takes about 20 CPU-minutes
#[derive(Debug, clap::Parser)]
#[command(name = "selftest", version, max_term_width = 100)]
#[expect(
    clippy::struct_excessive_bools,
    reason = "they are flags of the command line"
)]
pub struct SelftestArgs {
    /// Run a sample of the cases, which takes less than a minute
    #[arg(long)]
    pub quick: bool,
    /// Run every case, allow runs that are 1,000 times as long, and fail if a comparison is inconclusive. This takes hours
    #[arg(long, conflicts_with = "quick")]
    pub long: bool,
    /// Run only the group with this name, or the cases whose name contains this text
    #[arg(long, value_name = "PATTERN")]
    pub only: Option<String>,
    /// Write validation.csv to this directory. After an interruption, the same command resumes
    #[arg(short, long, value_name = "DIR")]
    pub out: Option<PathBuf>,
    /// Random seed. Another seed gives an independent sample of every case
    #[arg(long, value_name = "N", default_value_t = 1)]
    pub seed: u64,
    /// Show no progress, and list only the checks that fail
    #[arg(short, long)]
    pub quiet: bool,
    /// Print the results as one JSON object
    #[arg(long)]
    pub json: bool,
}

impl SelftestArgs {
    /// Returns the maximum number of events in the first measurement of a case.
    const fn max_events(&self) -> f64 {
        if self.long {
            MAX_EVENTS_LONG
        } else if self.quick {
            MAX_EVENTS_QUICK
        } else {
            MAX_EVENTS
        }
    }

    /// Returns whether every comparison must be conclusive. Only the default suite gives up on some.
    const fn needs_all(&self) -> bool {
        self.long || self.quick
    }
}

/// Runs `selftest`. Exits with 1 if the simulator disagrees with the known results.
pub fn run(args: &SelftestArgs) -> Result<ExitCode, Failure> {
    let cases = cases(args.quick, args.only.as_deref());
    let fleets = match args.only.as_deref() {
        None | Some(coverage::GROUP) => coverage::fleets(args.quick),
        Some(_) => Vec::new(),
    };
    if cases.is_empty() && fleets.is_empty() {
        let only = args.only.as_deref().unwrap_or_default();
        let tables = table_names().join(", ");
        return Err(UserError::new(format!("--only {only} matches no case"))
            .with_help(format!(
                "the groups are {tables}, {}. --quick has only some of their cases",
                coverage::GROUP
            ))
            .into());
    }

    // Saved results are reused only if this label is the same.
    let program = fs::read(std::env::current_exe()?)?;
    let full_digest = digest_with_tables(program);
    let short_digest = &full_digest[..12];
    let max_events = args.max_events();
    let measured_by = format!("{short_digest} seed {} events {max_events}", args.seed);
    let settings = ValidationSettings {
        seed: args.seed,
        max_events,
        measured_by: &measured_by,
    };

    let (cases, too_long): (Vec<Case>, Vec<Case>) =
        cases.into_iter().partition(|case| settings.allows(case));
    let not_run = too_long.iter().map(|case| case.targets.len()).sum();
    let checks = measure(args, &settings, &cases)?;
    let coverage: Vec<Coverage> = fleets
        .into_iter()
        .map(|fleet| fleet.measure(args.seed))
        .collect();

    let selftest = Selftest::new(&checks, not_run, &coverage, args.needs_all());
    show(args, &selftest)
}

/// Returns a digest that changes if the bytes of the `program` or a known value change.
fn digest_with_tables(program: Vec<u8>) -> String {
    let mut bytes = program;
    for text in files::texts() {
        bytes.extend(text.as_bytes());
    }
    digest(&bytes)
}

/// Runs the cases in parallel and returns their results in order. Each case is saved when it
/// ends, so the process can be stopped at any time.
fn measure(
    args: &SelftestArgs,
    settings: &ValidationSettings<'_>,
    cases: &[Case],
) -> Result<Vec<TargetResult>, Failure> {
    if let Some(out) = &args.out {
        fs::create_dir_all(out)?;
    }
    let file = args.out.as_ref().map(|out| out.join("validation.csv"));

    // Reuse the results of an interrupted run of the same binary with the same options.
    let results_by_case = match &file {
        Some(file) if file.exists() => load_finished(file, settings.measured_by, cases)?,
        _ => vec![None; cases.len()],
    };
    let pending: Vec<usize> = (0..cases.len())
        .filter(|&index| results_by_case[index].is_none())
        .collect();

    let bar = progress_bar(args, cases);
    bar.inc((cases.len() - pending.len()) as u64);

    let shared = Mutex::new(results_by_case);
    pending
        .into_par_iter()
        .try_for_each(|index| -> Result<(), Failure> {
            bar.set_message(cases[index].name.clone());
            let results = settings.run(&cases[index]);

            let mut results_by_case = shared.lock().unwrap_or_else(PoisonError::into_inner);
            results_by_case[index] = Some(results);
            bar.inc(1);
            if let Some(file) = &file {
                write(file, results_by_case.iter().flatten().flatten())?;
            }
            Ok(())
        })?;
    bar.finish_and_clear();

    let results_by_case = shared.into_inner().unwrap_or_else(PoisonError::into_inner);
    Ok(results_by_case.into_iter().flatten().flatten().collect())
}

/// Returns a bar that counts finished cases. `--quiet` hides it.
fn progress_bar(args: &SelftestArgs, cases: &[Case]) -> ProgressBar {
    let bar = if args.quiet {
        ProgressBar::hidden()
    } else {
        ProgressBar::new(cases.len() as u64)
    };
    let style = ProgressStyle::with_template("{bar:30} {pos} of {len} cases, {eta} left  {msg}");
    bar.set_style(style.expect("a template"));
    bar
}

/// Reads the results with the label `measured_by` from `file`. Returns one entry per case, which is
/// `None` unless the file has a result for every target of that case.
fn load_finished(
    file: &Path,
    measured_by: &str,
    cases: &[Case],
) -> Result<Vec<Option<Vec<TargetResult>>>, Failure> {
    let mut saved = read(file)?;
    saved.retain(|result| result.measured_by == measured_by);

    let mut results_by_case = Vec::new();
    for case in cases {
        let results = case.targets.iter().map(|target| {
            saved
                .iter()
                .find(|result| result.case == target.case && result.metric == target.column)
                .cloned()
        });
        results_by_case.push(results.collect());
    }
    Ok(results_by_case)
}

/// Prints the results and returns the exit code.
fn show(args: &SelftestArgs, selftest: &Selftest<'_>) -> Result<ExitCode, Failure> {
    let text = if args.json {
        versioned_line(selftest)
    } else {
        screen::screen(selftest, args.quiet)
    };
    anstream::stdout().write_all(text.as_bytes())?;
    Ok(test_exit_code(selftest.passed))
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[test]
    fn saved_results_depend_on_the_program_and_on_the_tables() {
        let first = digest_with_tables(vec![1]);
        assert_ne!(first, digest_with_tables(vec![2]));
        assert_ne!(first, digest(&[1]));
    }

    #[test]
    fn only_the_default_suite_leaves_out_values() {
        for (options, expected) in [("", false), ("--long", true), ("--quick", true)] {
            let args = SelftestArgs::parse_from(format!("selftest {options}").split_whitespace());
            let settings = ValidationSettings {
                seed: 1,
                max_events: args.max_events(),
                measured_by: "test",
            };
            let mut left_out = cases(args.quick, None);
            left_out.retain(|case| !settings.allows(case));
            let names: Vec<&str> = left_out.iter().map(|case| case.name.as_str()).collect();
            assert_eq!(names.is_empty(), expected, "{options}: {names:?}");
            assert_eq!(args.needs_all(), expected, "{options}");
        }
    }

    #[test]
    fn the_default_suite_includes_failure_detection() {
        let settings = ValidationSettings {
            seed: 1,
            max_events: MAX_EVENTS,
            measured_by: "test",
        };
        let mut cases = cases(false, None);
        cases.retain(|case| settings.allows(case));
        for (prefix, suffix) in [
            ("hb-", "@watched"),
            ("hb-", "@crash"),
            ("swim-", ""),
            ("avail-", "@retried"),
        ] {
            let is_match =
                |case: &Case| case.name.starts_with(prefix) && case.name.ends_with(suffix);
            assert!(cases.iter().any(is_match), "{prefix}{suffix}");
        }
    }
}
