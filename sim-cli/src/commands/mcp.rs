//! `lbsim mcp`: tools for assistants.

use std::process::ExitCode;

use lbsim_render::output::Failure;

#[cfg(feature = "mcp")]
pub fn mcp() -> Result<ExitCode, Failure> {
    let failed = |error| Failure::new(1, &format!("an assistant starts this command: {error}"));
    lbsim_mcp::serve()
        .map(|()| ExitCode::SUCCESS)
        .map_err(failed)
}

#[cfg(not(feature = "mcp"))]
pub fn mcp() -> Result<ExitCode, Failure> {
    let help =
        "`pip install lbsim` has it, and so has `cargo install --path sim-cli --features mcp`";
    Err(format!("this lbsim was built without `mcp`: {help}").into())
}
