//! `lbsim sweep`: simulates a sweep, or a shard of it.

pub mod args;
mod summary;

use std::path::Path;
use std::process::ExitCode;

use lbsim_analysis::comparison::RankingMetric;
use lbsim_analysis::scenario::read;
use lbsim_render::error::{CliError, EXIT_INTERNAL};
use lbsim_render::format::facts::Facts;
use lbsim_render::format::wrap;
use lbsim_render::{html, text};
use lbsim_runner::execute::Executor;
use lbsim_runner::files;
use lbsim_runner::simulate::Task;
use lbsim_runner::sweep::replications::Shard;
use lbsim_runner::{memory, results_dir};
use serde::Serialize;
use sim_core::config::{CustomPolicy, TraceConfig};

use self::args::SweepArgs;
use crate::input::reject_results_file;
use crate::simulate::{plan_sweep, simulate, store_error};
use crate::terminal::{self, print_status};

/// The output of `lbsim sweep --shard I/N --json`.
#[derive(Serialize)]
struct ShardSummary {
    shard: u32,
    shards: u32,
    runs: usize,
    /// The number of runs that had finished before this command started.
    reused: u64,
    failed: usize,
    peak_memory_bytes: Option<u64>,
}

/// Runs `lbsim sweep`. Exits with 1 if any run failed.
pub fn sweep(args: &SweepArgs, custom: &[CustomPolicy]) -> Result<ExitCode, CliError> {
    let SweepArgs {
        file, json, quiet, ..
    } = args;
    args.html.as_deref().map_or(Ok(()), html::prepare_output)?;
    let overrides = args::overrides(&args.set, args.seed, args.replications);
    reject_results_file(file)?;
    let source = read(file)?;
    let mut plan = plan_sweep(file, &source, &overrides, custom)?;
    if args.details {
        plan = plan.with_details();
    }
    let out = args
        .out
        .clone()
        .unwrap_or_else(|| Path::new("out").join(&plan.file.name));
    let executor = Executor::new(args.threads.map(|threads| threads as usize));
    let (shard, traces) = (args.shard.unwrap_or(Shard::ALL), lbsim_analysis::traces());
    let open = |config: &TraceConfig| traces.open(&plan.resolve_path(&config.file), config);
    let task = Task {
        shard,
        results_dir: Some(&out),
        ..Task::new(&plan, &executor, &open)
    };
    let runs = simulate(&task, *quiet || *json)?;
    for trace in traces
        .skipped()
        .iter()
        .filter(|trace| trace.skipped_count() > 0)
    {
        print_status(format_args!("warning: trace {trace}"));
    }
    summary::print_failures(&plan, &runs);
    let failures = runs.failures(&plan).count();
    let text = if shard == Shard::ALL {
        let results = runs.results(&plan);
        results_dir::write(&out, &results, &runs, ()).map_err(store_error)?;
        if let Some(html) = &args.html {
            html::write_report(
                html,
                &results,
                &Facts::new(),
                RankingMetric::first_of(&results.metrics),
                None,
                None,
            )?;
        }
        match (json, quiet) {
            (true, _) => summary::json(&results, &out),
            (_, true) => String::new(),
            _ => {
                // The user has not seen the file of an example, and so not its question.
                let introduction = if files::is_embedded(file) {
                    wrap(&files::introduction(&source)) + "\n"
                } else {
                    String::new()
                };
                let html = args.html.as_deref();
                introduction + &text::sweep::screen(&results, &out, html, args.verbose)
            }
        }
    } else {
        let Shard { index, count } = shard;
        let (finished, reused) = (runs.finished.len(), runs.reused);
        match (json, quiet) {
            (true, _) => lbsim_render::json::versioned_line(&ShardSummary {
                shard: index,
                shards: count,
                runs: finished,
                reused,
                failed: failures,
                peak_memory_bytes: memory::peak_bytes(),
            }),
            (_, true) => String::new(),
            _ => Facts::new()
                .row("Shard", format!("{index}/{count} is done"))
                .row(
                    "Runs",
                    format!("{finished} ({reused} reused, {failures} failed)"),
                )
                .row(
                    "Next",
                    "When all shards are done, run without --shard to write the CSV files.",
                )
                .to_string(),
        }
    };
    terminal::print(&text)?;
    Ok(ExitCode::from(if failures > 0 { EXIT_INTERNAL } else { 0 }))
}
