//! The messages and exit codes of real runs that give no result.

use lbsim_report::error::{CliError, EXIT_BAD_INPUT, EXIT_TEMPORARY};
use lbsim_report::format::number::{millis, percentage};
use lbsim_verify::{RunError, Void};
use sim_core::UserError;
use sim_core::util::time::{MILLISECOND, Nanos};

/// Describes why `proxy`, such as `HAProxy`, gave no result with a copy of `file`.
pub fn describe(error: RunError, proxy: &str, file: &str) -> CliError {
    let void = match error {
        RunError::Config(error) => return error.in_file(file).into(),
        RunError::System(error) => {
            let problem = format!("cannot run {proxy} with emulated servers: {error}");
            return CliError::new(EXIT_TEMPORARY, problem);
        }
        RunError::Void(void) => void,
    };
    let duration = |ns: Nanos| millis(ns as f64 / MILLISECOND as f64);
    let when_idle = || "run the command again when this machine is idle".to_owned();
    let (code, reason, help) = match void {
        Void::ProxyExited(status) => (
            EXIT_TEMPORARY,
            format!("{proxy} exited during the run ({status})"),
            "check that nothing kills it, such as a memory limit, and try again".to_owned(),
        ),
        Void::ProxyStalled(ns) => (
            EXIT_TEMPORARY,
            format!("{proxy} stalled and did not respond for {}", duration(ns)),
            when_idle(),
        ),
        Void::ProxySlow(ns) => (
            EXIT_TEMPORARY,
            format!(
                "{proxy} stalled often and took {} to respond to a probe (median)",
                duration(ns)
            ),
            "check that this machine is idle and that no CPU limit throttles the proxy".to_owned(),
        ),
        Void::MachineBusy(ns) => (
            EXIT_TEMPORARY,
            format!(
                "this machine was too busy and sent requests up to {} late",
                duration(ns)
            ),
            when_idle(),
        ),
        Void::BaselineErrors { real, simulated } => (
            EXIT_BAD_INPUT,
            format!(
                "{} of requests failed on {proxy} without a fault, and {} in the simulation",
                percentage(real),
                percentage(simulated)
            ),
            format!("create a scenario that matches {file} with `lbsim-drill import`"),
        ),
    };
    let error =
        UserError::new(format!("the measurement is void, because {reason}")).with_help(help);
    CliError::new(code, error)
}
