//! Turns Ctrl-C and SIGTERM into a stop flag that workers poll.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, OnceLock};

use lbsim_render::error::{CliError, EXIT_INTERRUPTED, EXIT_TEMPORARY};
use signal_hook::{
    SigId,
    consts::{SIGINT, SIGTERM},
    flag, low_level,
};

/// The handlers that record the first signal, so that a second one terminates the process.
static FORCE_EXIT_HANDLERS: OnceLock<Vec<SigId>> = OnceLock::new();

/// Installs handlers so that the first Ctrl-C or SIGTERM sets `stop` and the second one terminates
/// the process.
///
/// Returns a function that builds the failure, with the exit code for the signal that arrived.
pub fn install_handlers(stop: &Arc<AtomicBool>) -> std::io::Result<impl Fn() -> CliError> {
    FORCE_EXIT_HANDLERS.get_or_init(|| {
        let was_signaled = Arc::new(AtomicBool::new(false));
        let register_force_exit = |signal| {
            flag::register_conditional_default(signal, Arc::clone(&was_signaled)).ok()?;
            flag::register(signal, Arc::clone(&was_signaled)).ok()
        };
        [SIGINT, SIGTERM]
            .into_iter()
            .filter_map(register_force_exit)
            .collect()
    });
    let code = Arc::new(AtomicUsize::new(EXIT_TEMPORARY.into()));
    for (signal, exit_code) in [(SIGINT, EXIT_INTERRUPTED), (SIGTERM, EXIT_TEMPORARY)] {
        flag::register_usize(signal, Arc::clone(&code), exit_code.into())?;
        flag::register(signal, Arc::clone(stop))?;
    }
    Ok(move || CliError {
        code: code.load(Relaxed) as u8,
        text: String::new(),
        ..CliError::new(EXIT_TEMPORARY, &"stopped by a signal")
    })
}

/// Installs handlers that set `stop` on Ctrl-C or SIGTERM but never terminate the process. Use it
/// while child processes run, which would otherwise be left behind.
pub fn install_handlers_without_force_exit(
    stop: &Arc<AtomicBool>,
) -> std::io::Result<impl Fn() -> CliError> {
    let interruption = install_handlers(stop)?;
    for id in FORCE_EXIT_HANDLERS.get().into_iter().flatten() {
        low_level::unregister(*id);
    }
    Ok(interruption)
}
