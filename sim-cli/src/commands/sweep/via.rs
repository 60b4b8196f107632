//! `lbsim sweep --via COMMAND`: hands the missing runs to a command, and saves the runs that it prints.

use std::collections::BTreeMap;
use std::io::{self, BufRead, BufReader, Seek, Write};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::atomic::Ordering::Relaxed;

use lbsim_report::exit_codes::EXIT_TEMPORARY;
use lbsim_report::format::number::pluralize;
use lbsim_runner::batch::{self, Batch};
use lbsim_runner::execute::Progress;
use lbsim_runner::journal::{Journal, parse_line};
use lbsim_runner::sweep::plan::Plan;
use sim_core::UserError;

use crate::error::CliError;
use crate::terminal::progress::run_with_progress;

/// Writes each batch as one line of JSON. Fails if `output` fails.
pub fn write_batches(batches: &[Batch], mut output: impl Write) -> io::Result<()> {
    for batch in batches {
        writeln!(output, "{}", serde_json::to_string(batch)?)?;
    }
    Ok(())
}

/// Lets the shell command `command` execute the runs that the results directory `out` lacks.
///
/// # Errors
/// The command ends without returning every run, or the journal cannot be read or written.
pub fn execute(command: &str, plan: &Plan, out: &Path, is_quiet: bool) -> Result<(), CliError> {
    let batches = batch::split(plan, out)?;
    if batches.is_empty() {
        return Ok(());
    }

    let journal = Journal::create(out, plan.retention)?;
    let mut child = start(command, &batches)?;
    let output = BufReader::new(child.stdout.take().expect("a pipe"));

    let mut missing: BTreeMap<_, _> = batches.into_iter().flat_map(|batch| batch.runs).collect();
    let progress = Progress {
        runs: plan.run_count().into(),
        finished: (plan.run_count() - missing.len() as u64).into(),
        cost_ns: missing.values().sum::<u64>().into(),
        ..Progress::default()
    };
    let save = || save_runs(output, &mut missing, &journal, &progress);
    if is_quiet {
        save()?;
    } else {
        run_with_progress(&progress, save)?;
    }

    let status = child.wait()?;
    if missing.is_empty() {
        return Ok(());
    }
    let count = pluralize(missing.len() as u64, "run");
    let error = UserError::new(format!("the command of --via did not return {count}"))
        .with_note(format!("it ended with {status}"))
        .with_help("finished runs are saved; run the same command again to resume");
    Err(CliError::new(EXIT_TEMPORARY, error))
}

/// Starts `command` in a shell, with the batches as its standard input.
fn start(command: &str, batches: &[Batch]) -> io::Result<Child> {
    let mut input = tempfile::tempfile()?;
    write_batches(batches, &input)?;
    input.rewind()?;

    let [shell, option] = if cfg!(windows) {
        ["cmd", "/C"]
    } else {
        ["sh", "-c"]
    };
    Command::new(shell)
        .args([option, command])
        .stdin(input)
        .stdout(Stdio::piped())
        .spawn()
}

/// Moves each run in `output` from `missing` to the journal. Skips any other line, such as a damaged
/// run or the greeting of a remote shell.
fn save_runs(
    output: impl BufRead,
    missing: &mut BTreeMap<String, u64>,
    journal: &Journal,
    progress: &Progress,
) -> Result<(), CliError> {
    for line in output.split(b'\n') {
        let mut line = line?;
        line.push(b'\n');
        let Some((key, value)) = parse_line(&line) else {
            continue;
        };
        let Some(cost_ns) = missing.remove(key) else {
            continue;
        };

        journal.append_json(key, value)?;
        progress.finished.fetch_add(1, Relaxed);
        progress.done_ns.fetch_add(cost_ns, Relaxed);
    }
    Ok(journal.flush()?)
}
