//! Reports the failed runs of a sweep, and summarizes a finished `lbsim sweep --shard I/N`.

use lbsim_report::format::facts::Facts;
use lbsim_report::format::number::pluralize;
use lbsim_report::json::versioned_line;
use lbsim_report::styled::style;
use lbsim_runner::execute::{FailedRun, Runs};
use lbsim_runner::plan::{Plan, Shard};
use lbsim_runner::util::memory;
use serde::Serialize;
use sim_core::UserError;

use crate::terminal::print_status;

/// The maximum number of failed runs whose errors are printed. Further failures are only counted.
const MAX_FAILURES: usize = 5;

/// Prints the errors of the first few failed runs to standard error.
pub fn print_failures(plan: &Plan, runs: &Runs) {
    let label = style::fail("error").to_terminal();
    for FailedRun {
        point,
        replication,
        error,
    } in runs.failures(plan).take(MAX_FAILURES)
    {
        let point = point.describe();
        let error =
            UserError::new(error).with_note(format!("in replication {replication} of {point}"));
        print_status(format_args!("{label}: {error}"));
    }
    let more = runs.failures(plan).count().saturating_sub(MAX_FAILURES);
    if more > 0 {
        print_status(format_args!(
            "{label}: {} failed; see the column `error` of runs.csv",
            pluralize(more as u64, "more run")
        ));
    }
}

/// The output of `lbsim sweep --shard I/N --json`.
#[derive(Serialize)]
struct ShardSummary {
    shard: u32,
    shards: u32,
    runs: usize,
    /// The number of runs whose results an earlier command had already saved.
    reused: u64,
    failed: usize,
    peak_memory_bytes: Option<u64>,
}

/// Formats the summary that `lbsim sweep --shard I/N` prints when its part of the runs is done.
/// `reused` counts the runs that were already saved, and `failed` those that have failed.
pub fn shard(
    Shard { index, count }: Shard,
    runs: &Runs,
    reused: u64,
    failed: usize,
    is_json: bool,
) -> String {
    let finished = runs.finished.len();
    if is_json {
        return versioned_line(&ShardSummary {
            shard: index,
            shards: count,
            runs: finished,
            reused,
            failed,
            peak_memory_bytes: memory::peak_bytes(),
        });
    }

    Facts::new()
        .row("Shard", format!("{index}/{count} is done"))
        .row(
            "Runs",
            format!("{finished} ({reused} reused, {failed} failed)"),
        )
        .row(
            "Next",
            "When all shards are done, run without --shard to write the CSV files.",
        )
        .to_string()
}

/// Says how many runs a command will simulate, and how many it finds in saved results.
pub fn describe_reuse(new: u64, reused: u64) -> String {
    let new = pluralize(new, "new run");
    format!(
        "Simulating {new}, and reusing {}.",
        pluralize(reused, "saved run")
    )
}
