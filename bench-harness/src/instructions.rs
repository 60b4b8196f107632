//! `bench-harness instructions`: fails when a request needs more instructions than recorded.
//!
//! It counts instructions because the time on a shared machine varies by more than the 5% that it
//! should detect. The count depends on the compiler and the target, so both are recorded. On
//! another target the check is skipped.

use std::path::PathBuf;
use std::process::{Command, ExitCode};

use bench_harness::bench_workload::Workload;
use clap::Args;
use serde::{Deserialize, Serialize};

use crate::Failure;
use crate::measure::GridCell;

const COMPILER: &str = env!("LBSIM_RUSTC");
const TARGET: &str = env!("LBSIM_TARGET");
/// The exit code that test runners interpret as "skipped".
const SKIPPED: u8 = 77;
/// The approximate number of requests that are counted. Large fleets get more.
const REQUESTS: u64 = 100_000;
/// The allowed increase in instructions with the recorded compiler.
const MAX_INCREASE_PERCENT: f64 = 5.0;
/// The allowed increase with a different compiler, which generates different code.
const MAX_INCREASE_OTHER_COMPILER_PERCENT: f64 = 15.0;

#[derive(Debug, Args)]
pub struct InstructionsArgs {
    /// CSV file with the recorded instruction counts
    #[arg(
        long,
        value_name = "FILE",
        default_value = "bench-harness/instructions.csv"
    )]
    against: PathBuf,
    /// Record the instructions of this build instead of comparing them
    #[arg(long)]
    record: bool,
}

/// A row of `instructions.csv`. To check another configuration, add a row by hand.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct Record {
    servers: u32,
    nodes: u32,
    policy: String,
    workload: Workload,
    instructions_per_request: f64,
    compiler: String,
    target: String,
}

impl Record {
    /// Returns the row's configuration.
    fn cell(&self) -> GridCell {
        GridCell {
            servers: self.servers,
            nodes: self.nodes,
            policy: self.policy.clone(),
            threads: 1,
            workload: self.workload,
            requests: REQUESTS,
            times_systems: false,
        }
    }

    /// Prints how `count` compares with the recorded count, and returns whether it is within the limit.
    fn report(&self, count: f64) -> bool {
        let change = 100.0 * (count / self.instructions_per_request - 1.0);
        let max_change = if self.compiler == COMPILER {
            MAX_INCREASE_PERCENT
        } else {
            MAX_INCREASE_OTHER_COMPILER_PERCENT
        };
        // The comparison is false for NaN, so an invalid record fails too.
        let is_within_limit = change <= max_change;

        let remark = if !is_within_limit {
            ": TOO MANY"
        } else if change < -max_change {
            // A stale record would hide a later increase.
            ": record it again"
        } else {
            ""
        };
        let Self {
            servers,
            nodes,
            policy,
            ..
        } = self;
        let workload = self.workload.name();
        println!(
            "{workload}, {servers} servers, {nodes} load balancers, {policy}: {count:.1} instructions \
             per request, {change:+.2}% (limit {max_change:+}%){remark}"
        );
        is_within_limit
    }
}

/// Runs `bench-harness instructions`: measures each recorded case again, and fails if a count has risen
/// beyond its limit. With `--record`, saves the new counts instead of failing.
pub fn run(args: &InstructionsArgs) -> Result<ExitCode, Failure> {
    let file = args.against.display();
    let reader =
        csv::Reader::from_path(&args.against).map_err(|error| format!("{file}: {error}"))?;
    let mut records: Vec<Record> = reader.into_deserialize().collect::<Result<_, _>>()?;

    let has_valgrind = Command::new("valgrind").arg("--version").output().is_ok();
    let is_other_target = records.iter().any(|record| record.target != TARGET);
    if !has_valgrind || (is_other_target && !args.record) {
        println!("skipped: valgrind is missing, or {file} has no row for {TARGET}");
        return Ok(ExitCode::from(SKIPPED));
    }
    if !args.record && records.iter().any(|record| record.compiler != COMPILER) {
        println!("The limits are wider, because {file} was not recorded with {COMPILER}.");
    }

    let mut has_risen = false;
    for record in &mut records {
        let count = record.cell().count_instructions_per_request()?;
        let is_within_limit = record.report(count);
        has_risen |= !is_within_limit;

        record.instructions_per_request = count;
        COMPILER.clone_into(&mut record.compiler);
        TARGET.clone_into(&mut record.target);
    }

    if args.record {
        let mut writer = csv::Writer::from_path(&args.against)?;
        for record in &records {
            writer.serialize(record)?;
        }
        writer.flush()?;
    } else if has_risen {
        println!(
            "If the rise is intended: cargo run --release -p bench-harness -- instructions --record"
        );
        return Ok(ExitCode::FAILURE);
    }
    Ok(ExitCode::SUCCESS)
}

#[cfg(test)]
mod tests {
    use lbsim_runner::plan::Job;
    use sim_core::util::time::seconds;

    use super::*;

    #[test]
    fn the_estimated_time_of_a_run_is_within_a_factor_of_two_of_its_instructions() {
        const INSTRUCTIONS_PER_NS: f64 = 6.0;

        let recorded = include_str!("../instructions.csv").as_bytes();
        let mut misses = Vec::new();
        for record in csv::Reader::from_reader(recorded).into_deserialize() {
            let record: Record = record.expect("a row");
            // The size of a log is unknown until it is read, and the others are not one run.
            if matches!(
                record.workload,
                Workload::Log | Workload::FaultAxis | Workload::Gate | Workload::CrashStudy
            ) {
                continue;
            }
            let scenario = record.cell().scenario().expect("valid");
            let requests = scenario.arrivals_per_s() * seconds(scenario.duration_ns);
            let estimate_ns = Job::estimate(&scenario).without_baseline().cost_ns as f64 / requests;

            let ratio = estimate_ns * INSTRUCTIONS_PER_NS / record.instructions_per_request;
            if !(0.5..=2.0).contains(&ratio) {
                misses.push(format!("{ratio:.2}: {record:?}"));
            }
        }
        assert!(misses.is_empty(), "{misses:#?}");
    }
}
