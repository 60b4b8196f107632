//! `lbsim selftest`: compares the simulator with known results and prints a table.

use std::fs;
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex, PoisonError};

use bench_harness::digest::digest;
use bench_harness::validate::execute::ValidationSettings;
use bench_harness::validate::record::{TargetResult, read, write};
use bench_harness::validate::rule::{Agreement, CONFIDENCE, OVERALL_CONFIDENCE, misses_allowed};
use bench_harness::validate::table::{Case, KnownValue, cases, table_names};
use indicatif::{ProgressBar, ProgressStyle};
use lbsim_render::error::{CliError, test_exit_code};
use lbsim_render::format::table;
use rayon::prelude::*;

use crate::terminal::{self, print_status, signals};

/// The maximum number of requests in the first measurement of a case. A queue at 95% utilization
/// needs 10^8 for a mean within 1%.
const MAX_EVENTS: f64 = 4e8;
/// The maximum number of requests per case with `--quick`, whose cases need far fewer.
const MAX_EVENTS_QUICK: f64 = 2e7;

#[derive(clap::Args)]
pub struct SelftestArgs {
    /// Run only a few rows of each table, which takes less than a minute
    #[arg(long)]
    pub quick: bool,
    /// Run only the table with this name, or the cases whose name contains this text
    #[arg(long, value_name = "PATTERN")]
    pub only: Option<String>,
    /// Directory for validation.csv; the same command resumes after an interruption
    #[arg(short, long, value_name = "DIR")]
    pub out: Option<PathBuf>,
    /// Seed; a different one gives an independent sample of every case
    #[arg(long, value_name = "N", default_value_t = 1)]
    pub seed: u64,
    /// Show no progress, and list only the targets that do not agree
    #[arg(short, long)]
    pub quiet: bool,
}

/// Runs `lbsim selftest`. Exits with 1 if the simulator disagrees with the known results.
pub fn selftest(args: &SelftestArgs) -> Result<ExitCode, CliError> {
    let cases = cases(args.quick, args.only.as_deref());
    if cases.is_empty() {
        let (only, tables) = (
            args.only.as_deref().unwrap_or_default(),
            table_names().join(", "),
        );
        return Err(format!("no case contains `{only}`; tables: {tables}").into());
    }
    let stop = Arc::default();
    let interruption = signals::install_handlers(&stop)?;
    if let Some(results) = measure(args, &cases, &stop)? {
        return show(args, &results);
    }
    if args.out.is_some() {
        print_status("stopped: the same command continues from here");
    }
    Err(interruption())
}

/// Runs the cases in parallel and returns their results in order, or `None` after a signal.
fn measure(
    args: &SelftestArgs,
    cases: &[Case],
    stop: &AtomicBool,
) -> Result<Option<Vec<TargetResult>>, CliError> {
    let binary = digest(&fs::read(std::env::current_exe()?)?);
    let measured_by = format!("{} seed {} quick {}", &binary[..12], args.seed, args.quick);
    let events_max = if args.quick {
        MAX_EVENTS_QUICK
    } else {
        MAX_EVENTS
    };
    let settings = ValidationSettings {
        seed: args.seed,
        max_events: events_max,
        stop,
        measured_by: &measured_by,
    };

    // Reuse the results of an interrupted run of the same binary with the same options.
    args.out.as_ref().map_or(Ok(()), fs::create_dir_all)?;
    let file = args.out.as_ref().map(|out| out.join("validation.csv"));
    let old = file.as_ref().filter(|file| file.exists());
    let mut earlier = old.map_or(Ok(Vec::new()), |file| read(file))?;
    earlier.retain(|result| result.measured_by == measured_by);
    let result = |target: &KnownValue| {
        let is_match = |r: &&TargetResult| r.case == target.case && r.metric == target.column;
        earlier.iter().find(is_match).cloned()
    };
    let done: Vec<Option<Vec<TargetResult>>> = cases
        .iter()
        .map(|case| case.targets.iter().map(result).collect())
        .collect();

    let bar = if args.quiet {
        ProgressBar::hidden()
    } else {
        ProgressBar::new(cases.len() as u64)
    };
    let style = ProgressStyle::with_template("{bar:30} {pos} of {len} cases, {eta} left  {msg}");
    bar.set_style(style.expect("a template"));
    let pending: Vec<usize> = (0..cases.len())
        .filter(|&index| done[index].is_none())
        .collect();
    bar.inc((cases.len() - pending.len()) as u64);
    let done = Mutex::new(done);
    let run_case = |index: usize| -> Result<(), CliError> {
        bar.set_message(cases[index].name.clone());
        if let Some(results) = settings.run(&cases[index]) {
            let mut done = done.lock().unwrap_or_else(PoisonError::into_inner);
            done[index] = Some(results);
            bar.inc(1);
            file.as_ref()
                .map_or(Ok(()), |file| write(file, done.iter().flatten().flatten()))?;
        }
        Ok(())
    };
    pending.into_par_iter().try_for_each(run_case)?;
    bar.finish_and_clear();
    let done = done.into_inner().unwrap_or_else(PoisonError::into_inner);
    Ok(done
        .into_iter()
        .collect::<Option<Vec<_>>>()
        .map(|results| results.concat()))
}

/// Prints the table and the overall verdict, and returns the exit code.
fn show(args: &SelftestArgs, results: &[TargetResult]) -> Result<ExitCode, CliError> {
    let shown = results
        .iter()
        .filter(|result| !args.quiet || result.verdict != Agreement::Pass);
    let rows = shown.map(|result| {
        let deviation = format!("{:+.2} %", 100.0 * (result.simulated / result.theory - 1.0));
        let verdict = match result.verdict {
            Agreement::Pass => "pass",
            Agreement::Miss => "miss",
            Agreement::TooWide => "too wide",
            Agreement::NoValue => "no value",
        };
        [
            result.case.clone(),
            result.metric.clone(),
            format!("{:.5}", result.theory),
            format!("{:.5}", result.simulated),
            format!("{:.5}", result.half_width),
            if result.theory == 0.0 {
                "-".to_owned()
            } else {
                deviation
            },
            result.rule.clone(),
            format!(
                "{verdict}{}",
                if result.round > 1 {
                    " (measured again)"
                } else {
                    ""
                }
            ),
        ]
    });
    let mut table = table(rows, 2..6);
    table.set_header([
        "case",
        "metric",
        "known",
        "simulated",
        "+-",
        "off",
        "rule",
        "verdict",
    ]);
    let count = |predicate: fn(&TargetResult) -> bool| {
        results.iter().filter(|result| predicate(result)).count()
    };
    let (targets, passed) = (
        results.len(),
        count(|result| result.verdict == Agreement::Pass),
    );
    let (missed, repeated) = (
        count(|r| r.first == Agreement::Miss),
        count(|r| r.round > 1),
    );
    let is_valid = passed == targets && missed <= misses_allowed(targets);
    let text = format!(
        "{table}\n\n{}: {passed} of {targets} targets agree, {} do not; {missed} missed \
         at first and {repeated} were measured again.\nEach interval holds the true value with \
         {} %; a correct simulator misses at most {} of {targets} targets at first with {} %.\n",
        if is_valid { "valid" } else { "NOT VALID" },
        targets - passed,
        100.0 * CONFIDENCE,
        misses_allowed(targets),
        100.0 * OVERALL_CONFIDENCE,
    );
    terminal::print(&text)?;
    Ok(test_exit_code(is_valid))
}
