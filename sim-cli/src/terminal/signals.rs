//! Ctrl-C and SIGTERM as flags that workers look at.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, OnceLock};

use lbsim_render::error::{CliError, EXIT_TEMPORARY};
use signal_hook::{
    SigId,
    consts::{SIGINT, SIGTERM},
    flag, low_level,
};

/// Ended by Ctrl-C: 128 and the number of the signal.
const EXIT_INTERRUPTED: u8 = 130;

/// What notes the first signal, so that the second one forces an end.
static FORCING: OnceLock<Vec<SigId>> = OnceLock::new();

/// From now on the first Ctrl-C or SIGTERM sets `stop`, and the second one forces an end. Returns how a command fails that a
/// signal has ended.
pub fn catch(stop: &Arc<AtomicBool>) -> std::io::Result<impl Fn() -> CliError> {
    FORCING.get_or_init(|| {
        let has_come = Arc::new(AtomicBool::new(false));
        let note = |signal| {
            flag::register_conditional_default(signal, Arc::clone(&has_come)).ok()?;
            flag::register(signal, Arc::clone(&has_come)).ok()
        };
        [SIGINT, SIGTERM].into_iter().filter_map(note).collect()
    });
    let code = Arc::new(AtomicUsize::new(EXIT_TEMPORARY.into()));
    for (signal, exit_code) in [(SIGINT, EXIT_INTERRUPTED), (SIGTERM, EXIT_TEMPORARY)] {
        flag::register_usize(signal, Arc::clone(&code), exit_code.into())?;
        flag::register(signal, Arc::clone(stop))?;
    }
    Ok(move || CliError {
        code: code.load(Relaxed) as u8,
        text: String::new(),
    })
}

/// The same without force: other programs would go on running.
pub fn catch_all(stop: &Arc<AtomicBool>) -> std::io::Result<impl Fn() -> CliError> {
    let ended = catch(stop)?;
    for id in FORCING.get().into_iter().flatten() {
        low_level::unregister(*id);
    }
    Ok(ended)
}
