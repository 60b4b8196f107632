//! Terminal input and output for commands: text, progress displays and signals.

pub mod progress;
pub mod signals;

use std::fmt::Display;
use std::io::{self, Write};
use std::process::ExitCode;

use lbsim_report::error::{CliError, EXIT_TEMPORARY};
use lbsim_report::format::fit_lines;

/// Returns the width of the terminal in columns, or `COLUMNS` if the output goes elsewhere.
pub fn width() -> Option<usize> {
    match terminal_size::terminal_size_of(io::stdout()) {
        Some((terminal_size::Width(columns), _)) => Some(columns.into()),
        None => std::env::var("COLUMNS").ok()?.parse().ok(),
    }
}

/// Writes a wrapped line to standard error, and ignores write errors. Color codes are removed unless the
/// terminal supports them.
pub fn print_status(line: impl Display) {
    let _ = writeln!(anstream::stderr(), "{}", fit_lines(&line.to_string()));
}

/// Prints a failure to standard error and returns its exit code.
pub fn report_error(CliError { code, text, .. }: CliError) -> ExitCode {
    let _ = write!(anstream::stderr(), "{text}");
    ExitCode::from(code)
}

/// Writes `text` to standard output, in color if the terminal supports it. A pipe that the reader
/// has closed is not an error.
pub fn write(text: &str) -> Result<(), String> {
    let mut stdout = anstream::stdout().lock();
    match stdout
        .write_all(text.as_bytes())
        .and_then(|()| stdout.flush())
    {
        Err(error) if error.kind() != io::ErrorKind::BrokenPipe => {
            Err(format!("cannot write to standard output: {error}"))
        }
        _ => Ok(()),
    }
}

/// Writes the final output of a command and returns the exit code for success.
pub fn print(text: &str) -> Result<ExitCode, CliError> {
    write(text)
        .map(|()| ExitCode::SUCCESS)
        .map_err(|error| CliError::new(EXIT_TEMPORARY, error))
}
