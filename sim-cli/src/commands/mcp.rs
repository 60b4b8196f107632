//! `lbsim mcp`: tools for assistants.

use std::process::ExitCode;

use lbsim_render::error::CliError;

#[cfg(feature = "mcp")]
pub fn mcp() -> Result<ExitCode, CliError> {
    let failed = |error| CliError::new(1, &format!("an assistant starts this command: {error}"));
    lbsim_mcp::serve()
        .map(|()| ExitCode::SUCCESS)
        .map_err(failed)
}

#[cfg(not(feature = "mcp"))]
pub fn mcp() -> Result<ExitCode, CliError> {
    let help =
        "`pip install lbsim` has it, and so has `cargo install --path sim-cli --features mcp`";
    Err(format!("this lbsim was built without `mcp`: {help}").into())
}
