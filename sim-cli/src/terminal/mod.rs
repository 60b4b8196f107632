//! What commands print, the progress that they show, and the signals that end them.

mod colour; // best is green, worse yellow, failed red
pub mod progress; // of simulations
pub mod signals; // Ctrl-C

use std::borrow::Cow;
use std::fmt::Display;
use std::io::{self, Write};
use std::process::ExitCode;

use anstream::{AutoStream, ColorChoice};
use lbsim_render::error::CliError;

/// Writes a line to standard error. A message that cannot be written ends no command. Colours are removed unless it is a
/// terminal that has them.
pub fn say(line: impl Display) {
    let _ = writeln!(anstream::stderr(), "{line}");
}

/// Says why a command ends early.
pub fn tell(CliError { code, text }: CliError) -> ExitCode {
    let _ = write!(anstream::stderr(), "{}", colour::failure(&text));
    ExitCode::from(code)
}

/// Writes `text` to standard output, with colours if that is a terminal that has them. It is no error if the reader
/// closes the pipe early.
pub fn write(text: &str) -> Result<(), String> {
    let mut stdout = io::stdout().lock();
    let is_plain = AutoStream::choice(&stdout) == ColorChoice::Never;
    let text = if is_plain {
        Cow::from(text)
    } else {
        colour::paint(text).into()
    };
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

pub fn print(text: &str) -> Result<ExitCode, CliError> {
    write(text)
        .map(|()| ExitCode::SUCCESS)
        .map_err(|error| CliError::new(1, &error))
}
