//! `bench-harness instructions`: fails when a request needs more instructions than recorded.
//!
//! Instructions, because time on a shared machine varies by more than a change of 5 %. They depend on
//! compiler and target, so both are recorded: another compiler may differ by 15 %, and on another
//! target there is nothing to compare.

use std::path::PathBuf;
use std::process::{Command, ExitCode};

use clap::Args;
use serde::{Deserialize, Serialize};

use crate::Failure;
use crate::measure::Cell;

const COMPILER: &str = env!("LBSIM_RUSTC");
const TARGET: &str = env!("LBSIM_TARGET");
/// Exit code for "skipped", as test runners know it.
const SKIPPED: u8 = 77;

#[derive(Debug, Args)]
pub struct InstructionsArgs {
    /// The recorded instructions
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

/// A row of the record. Sizes are added there by hand.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct Record {
    servers: u32,
    nodes: u32,
    policy: String,
    general: bool,
    instructions_per_request: f64,
    compiler: String,
    target: String,
}

pub fn run(args: &InstructionsArgs) -> Result<ExitCode, Failure> {
    let file = args.against.display();
    let reader =
        csv::Reader::from_path(&args.against).map_err(|error| format!("{file}: {error}"))?;
    let mut records: Vec<Record> = reader.into_deserialize().collect::<Result<_, _>>()?;
    let is_installed = Command::new("valgrind").arg("--version").output().is_ok();
    if !is_installed || !args.record && records.iter().any(|record| record.target != TARGET) {
        println!("skipped: valgrind is missing, or {file} has no row for {TARGET}");
        return Ok(ExitCode::from(SKIPPED));
    }
    let mut has_risen = false;
    for record in &mut records {
        let Record {
            servers,
            nodes,
            general,
            ..
        } = *record;
        let policy = record.policy.clone();
        let cell = Cell {
            servers,
            nodes,
            policy,
            threads: 1,
            general,
            requests: 0,
        };
        let count = cell.count_instructions_per_request()?;
        let change = 100.0 * (count / record.instructions_per_request - 1.0);
        let change_max = if record.compiler == COMPILER {
            5.0
        } else {
            15.0
        };
        // A record that is not a number fails too.
        let holds = change <= change_max;
        has_risen |= !holds;
        println!(
            "{servers} servers, {nodes} load balancers, {}{}: {count:.1} instructions per request, \
             {change:+.2} % (at most {change_max:+} %){}",
            record.policy,
            if general {
                ", general request loop"
            } else {
                ""
            },
            match change {
                _ if !holds => ": TOO MANY",
                // Otherwise the old record would allow a later rise.
                _ if change < -change_max => ": record it again",
                _ => "",
            },
        );
        record.instructions_per_request = count;
        (record.compiler, record.target) = (COMPILER.to_owned(), TARGET.to_owned());
    }
    if args.record {
        let mut writer = csv::Writer::from_path(&args.against)?;
        records
            .iter()
            .try_for_each(|record| writer.serialize(record))?;
        writer.flush()?;
    } else if has_risen {
        println!(
            "If the rise is intended: cargo run --release -p bench-harness -- instructions --record"
        );
        return Ok(ExitCode::FAILURE);
    }
    Ok(ExitCode::SUCCESS)
}
