//! Shows the progress of simulations on standard error: a bar in a terminal, or occasional lines in
//! logs and notebooks.

#![expect(
    clippy::disallowed_types,
    reason = "progress is measured in wall-clock time and affects no result"
)]

use std::io::{self, IsTerminal as _};
use std::panic::resume_unwind;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::mpsc::{self, Receiver, RecvTimeoutError};
use std::thread;
use std::time::{Duration, Instant};

use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};
use lbsim_report::format::number;
use lbsim_runner::execute::Progress;

/// The progress bar appears only after this delay, so that short commands show no bar.
const BAR_DELAY: Duration = Duration::from_millis(700);
/// If standard error is not a terminal, lines of text take the place of the progress bar: one line
/// per 10% of the work. No line is printed before this delay has passed.
const LINE_DELAY: Duration = Duration::from_secs(10);
/// The time between two updates of the progress bar.
const UPDATE_INTERVAL: Duration = Duration::from_millis(100);
/// The number of steps into which the progress bar is divided.
const STEPS: u64 = 10_000;

/// Runs `work` on a new thread, and shows `progress` until the work ends.
pub fn run_with_progress<T: Send>(progress: &Progress, work: impl FnOnce() -> T + Send) -> T {
    thread::scope(|scope| {
        // Nothing is sent on this channel. `ended` disconnects when the work returns or panics,
        // because that drops `running`.
        let (running, ended) = mpsc::channel();
        let work = scope.spawn(move || {
            let _running = running;
            work()
        });
        show_bar(progress, &ended);
        work.join().unwrap_or_else(|panic| resume_unwind(panic))
    })
}

/// Updates the progress bar until the work ends, which disconnects `ended`.
fn show_bar(progress: &Progress, ended: &Receiver<()>) {
    let bar = ProgressBar::with_draw_target(Some(STEPS), ProgressDrawTarget::hidden());
    let style = ProgressStyle::with_template("{bar:30} {percent}%  {msg}");
    bar.set_style(style.expect("a template"));

    let started = Instant::now();
    let mut next_line_tenths = 0;
    while ended.recv_timeout(UPDATE_INTERVAL) == Err(RecvTimeoutError::Timeout) {
        let elapsed = started.elapsed();
        if bar.is_hidden() && elapsed >= BAR_DELAY {
            // `indicatif` keeps the bar hidden if standard error is not a terminal.
            bar.set_draw_target(ProgressDrawTarget::stderr());
        }

        let fraction = progress.fraction_done();
        bar.set_position((fraction * STEPS as f64) as u64);
        let message = describe_progress(progress, fraction, elapsed);

        let tenths_done = fraction * 10.0;
        let is_line_due = elapsed >= LINE_DELAY && tenths_done >= next_line_tenths as f64;
        if is_line_due && !io::stderr().is_terminal() {
            next_line_tenths = tenths_done as u64 + 1;
            anstream::eprintln!("{:.0}%  {message}", fraction * 100.0);
        }
        bar.set_message(message);
    }

    bar.finish_and_clear();
}

/// Describes the finished runs and the remaining time, given the `fraction` of work that is done.
fn describe_progress(progress: &Progress, fraction: f64, elapsed: Duration) -> String {
    let finished = progress.finished.load(Relaxed);
    let runs = progress.runs.load(Relaxed);
    let failed = progress.failed.load(Relaxed);

    let mut parts = vec![format!("{finished} of {runs} runs done")];
    let stage = progress.stage.load(Relaxed);
    if stage > 1 {
        parts[0] = format!("stage {stage}: {}", parts[0]);
    }
    if failed > 0 {
        parts.push(format!("{failed} failed"));
    }
    if fraction > 0.0 {
        let remaining_s = elapsed.as_secs_f64() * (1.0 / fraction - 1.0);
        let remaining = number::rough_duration(remaining_s);
        parts.push(format!("about {remaining} left"));
    }
    parts.join(", ")
}
