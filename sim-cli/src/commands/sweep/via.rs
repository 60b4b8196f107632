//! `lbsim sweep --via COMMAND`: hands the missing runs to a command, and saves the runs that it prints.

use std::io::{self, BufRead, BufReader, Seek, Write};
use std::process::{Child, Command, Stdio};
use std::sync::atomic::Ordering::Relaxed;

use lbsim_report::exit_codes::EXIT_TEMPORARY;
use lbsim_report::format::number::pluralize;
use lbsim_runner::execute::Progress;
use lbsim_runner::plan::Plan;
use lbsim_runner::remote::{self, Batch, Receiver};
use lbsim_runner::store::ResultsDir;
use lbsim_runner::sweep::Inputs;
use sim_core::UserError;

use crate::error::CliError;
use crate::simulate::store_error;
use crate::terminal::progress::run_with_progress;

/// The number of workers that a shell command is assumed to have. With fewer workers, the extra
/// batches cost about 4 s in all. With more, a sweep that leaves some of them idle takes about 10 s.
pub const ASSUMED_WORKERS: usize = 16;

/// The workers behind `--via`.
pub struct Workers<'a> {
    /// The shell command, which is started once per stage.
    pub command: &'a str,
    /// The number of batches that the command can execute concurrently.
    pub count: usize,
}

impl Workers<'_> {
    /// Lets the workers execute the runs that the results directory `out` lacks in its current `stage`. `plan` comes from
    /// `inputs`.
    ///
    /// # Errors
    /// The command ends without returning every run, or the journal cannot be read or written.
    pub fn execute(
        &self,
        inputs: &Inputs,
        plan: &Plan,
        stage: u32,
        out: &mut ResultsDir,
        is_quiet: bool,
    ) -> Result<(), CliError> {
        let missing = out.find_missing(plan)?;
        if missing.is_empty() {
            return Ok(());
        }

        let journal = out.create_journal().map_err(store_error)?;
        let mut child = start(
            self.command,
            &remote::split(inputs, plan, &missing, self.count),
        )?;
        let output = BufReader::new(child.stdout.take().expect("a pipe"));

        let progress = Progress::default();
        progress.stage.store(stage, Relaxed);
        let mut receiver = Receiver::new(plan, &missing, &journal, &progress);
        if is_quiet {
            save_runs(output, &mut receiver)?;
        } else {
            run_with_progress(&progress, || save_runs(output, &mut receiver))?;
        }
        journal.flush().map_err(store_error)?;

        let status = child.wait()?;
        if receiver.missing.is_empty() {
            return Ok(());
        }

        let lost = pluralize(receiver.missing.len() as u64, "run");
        let mut error = UserError::new(format!("the workers did not return {lost}"));
        if receiver.malformed > 0 {
            let malformed = pluralize(receiver.malformed, "malformed run");
            error = error.with_note(format!("lbsim refused {malformed}"));
        }
        if !status.success() {
            error = error.with_note(format!("the command of --via ended with {status}"));
        }
        let has_saved_runs = plan.run_count() > receiver.missing.len() as u64;
        if has_saved_runs {
            let help = format!(
                "finished runs are saved in `{}`; run the same command again to resume",
                out.path().display()
            );
            error = error.with_help(help);
        }
        Err(CliError::new(EXIT_TEMPORARY, error))
    }
}

/// Starts `command` in a shell. Its standard input has one line of JSON per batch.
fn start(command: &str, batches: &[Batch]) -> io::Result<Child> {
    let mut input = tempfile::tempfile()?;
    for batch in batches {
        writeln!(input, "{}", serde_json::to_string(batch)?)?;
    }
    input.rewind()?;

    prepare_shell(command)
        .stdin(input)
        .stdout(Stdio::piped())
        .spawn()
}

#[cfg(not(windows))]
fn prepare_shell(command: &str) -> Command {
    let mut shell = Command::new("sh");
    shell.args(["-c", command]);
    shell
}

#[cfg(windows)]
fn prepare_shell(command: &str) -> Command {
    use std::os::windows::process::CommandExt as _;

    // `arg` would escape quotes with backslashes, which cmd.exe does not understand.
    let mut shell = Command::new("cmd");
    shell.raw_arg(format!("/S /C \"{command}\""));
    shell
}

/// Passes each line of `output` to `receiver`.
fn save_runs(output: impl BufRead, receiver: &mut Receiver<'_>) -> Result<(), CliError> {
    for line in output.split(b'\n') {
        let mut line = line?;
        line.push(b'\n');
        receiver.receive(&line).map_err(store_error)?;
    }
    Ok(())
}
