//! `lbsim sweep`: simulates a sweep, or a shard of it.

pub mod args; // the command line
mod summary; // the end of a sweep, for people and programs

use std::path::Path;
use std::process::ExitCode;

use bench_harness::execute::Executor;
use bench_harness::simulate::Task;
use bench_harness::sweep::replications::Shard;
use bench_harness::{folder, memory};
use lbsim_analysis::comparison::RankingMetric;
use lbsim_analysis::scenario::read;
use lbsim_render::error::CliError;
use lbsim_render::html;
use serde_json::{Map, json};
use sim_core::config::TraceConfig;

use self::args::SweepArgs;
use crate::simulate::{failed, planned_sweep, simulate};
use crate::terminal::{self, say};

pub fn sweep(args: &SweepArgs) -> Result<ExitCode, CliError> {
    let SweepArgs {
        file, json, quiet, ..
    } = args;
    args.html.as_deref().map_or(Ok(()), html::check)?;
    let overrides = args::overrides(&args.set, args.seed, args.replications);
    let plan = planned_sweep(file, &read(file)?, &overrides)?;
    let out = args
        .out
        .clone()
        .unwrap_or_else(|| Path::new("out").join(&plan.file.name));
    let executor = Executor::new(args.jobs.map(|jobs| jobs as usize));
    let (shard, traces) = (args.shard.unwrap_or(Shard::WHOLE), lbsim_analysis::traces());
    let open = |config: &TraceConfig| traces.open(&plan.beside(&config.file), config);
    let task = Task {
        shard,
        folder: Some(&out),
        ..Task::whole(&plan, &executor, &open)
    };
    let runs = simulate(&task, *quiet || *json)?;
    for trace in traces.skipped().iter().filter(|trace| trace.left_out() > 0) {
        say(format_args!("warning: trace {trace}"));
    }
    summary::print_failures(&plan, &runs);
    let failures = runs.failures(&plan).count();
    let text = if shard == Shard::WHOLE {
        let results = runs.results(&plan);
        folder::write(&out, &results, &runs, Map::new()).map_err(failed)?;
        if let Some(html) = &args.html {
            html::write(
                html,
                &results,
                "",
                RankingMetric::for_results(&results, &results.metrics),
                None,
                None,
            )?;
        }
        match (json, quiet) {
            (true, _) => summary::json(&results, &out),
            (_, true) => String::new(),
            _ => summary::text(&results, &plan, &out),
        }
    } else {
        let Shard { index, count } = shard;
        let (known, reused) = (runs.known.len(), runs.reused);
        match (json, quiet) {
            (true, _) => {
                let object = json!({
                    "shard": index, "shards": count, "runs": known, "reused": reused,
                    "failed": failures, "peak_memory_bytes": memory::peak_bytes(),
                });
                format!("{object}\n")
            }
            (_, true) => String::new(),
            _ => format!(
                "shard {index}/{count} is done: {known} runs, {reused} of them finished earlier, {failures} failed\n\
                 when all shards are done, the same command without --shard writes the tables\n"
            ),
        }
    };
    terminal::print(&text)?;
    Ok(ExitCode::from(u8::from(failures > 0)))
}
