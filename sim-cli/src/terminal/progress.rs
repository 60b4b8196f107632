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
use std::sync::{LazyLock, Mutex, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use bench_harness::execute::Progress;
use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};
use lbsim_render::format::number;

/// The bar appears only after this time, so that short commands show none.
const BAR_DELAY: Duration = Duration::from_millis(700);
/// Without a terminal, progress lines start after this time. One is printed per 10% of the work.
const LINE_DELAY: Duration = Duration::from_secs(10);
/// The resolution of the bar.
const STEPS: u64 = 10_000;

/// Runs `work` and shows a progress bar, unless `quiet` is set.
pub fn while_running<T: Send>(
    progress: &Progress,
    quiet: bool,
    work: impl FnOnce() -> T + Send,
) -> T {
    if quiet {
        work()
    } else {
        with_display(work, |ended| show_bar(progress, ended))
    }
}

/// Runs `work` as one step of a search. The number of steps is unknown, so this shows a count of
/// the runs of all steps so far instead of a bar.
pub fn while_searching<T: Send>(progress: &Progress, work: impl FnOnce() -> T + Send) -> T {
    // The runs of the earlier steps, and the time of the last progress line.
    static SEARCH: LazyLock<Mutex<(u64, Instant)>> =
        LazyLock::new(|| Mutex::new((0, Instant::now())));
    with_display(work, |ended| {
        let (earlier_runs, last_line) = &mut *SEARCH.lock().unwrap_or_else(PoisonError::into_inner);
        let spinner = ProgressBar::new_spinner();
        while ended.recv_timeout(Duration::from_millis(100)) == Err(RecvTimeoutError::Timeout) {
            let message = format!(
                "{} runs so far",
                *earlier_runs + progress.finished.load(Relaxed)
            );
            if last_line.elapsed() >= LINE_DELAY && spinner.is_hidden() {
                *last_line = Instant::now();
                anstream::eprintln!("{message}");
            }
            spinner.set_message(message);
        }
        *earlier_runs += progress.finished.load(Relaxed);
        spinner.finish_and_clear();
    })
}

/// Runs `work` on a new thread and `show` on this one. The channel disconnects when `work` ends.
fn with_display<T: Send>(work: impl FnOnce() -> T + Send, show: impl FnOnce(&Receiver<()>)) -> T {
    thread::scope(|scope| {
        // The sender is dropped when the work ends, even if it panics.
        let (running, ended) = mpsc::channel();
        let work = scope.spawn(move || {
            let _running = running;
            work()
        });
        show(&ended);
        work.join().unwrap_or_else(|panic| resume_unwind(panic))
    })
}

/// Updates the progress bar until `ended` disconnects.
fn show_bar(progress: &Progress, ended: &Receiver<()>) {
    let bar = ProgressBar::with_draw_target(Some(STEPS), ProgressDrawTarget::hidden());
    let style = ProgressStyle::with_template("{bar:30} {percent}%  {msg}");
    bar.set_style(style.expect("a template"));
    let started = Instant::now();
    let mut tenths = 0;
    while ended.recv_timeout(Duration::from_millis(100)) == Err(RecvTimeoutError::Timeout) {
        let elapsed = started.elapsed();
        if bar.is_hidden() && elapsed >= BAR_DELAY {
            // This target draws nothing unless standard error is a terminal.
            bar.set_draw_target(ProgressDrawTarget::stderr());
        }
        let fraction = progress.fraction_done();
        bar.set_position((fraction * STEPS as f64) as u64);
        let remaining_s = if fraction > 0.0 {
            elapsed.as_secs_f64() * (1.0 / fraction - 1.0)
        } else {
            f64::NAN
        };
        let [finished, runs, running, failed] = [
            &progress.finished,
            &progress.runs,
            &progress.running,
            &progress.failed,
        ]
        .map(|count| count.load(Relaxed));
        let remaining = number::rough_duration(remaining_s);
        let message = format!(
            "runs {finished} of {runs}, {running} running, {failed} failed; {remaining} left"
        );
        if elapsed >= LINE_DELAY && fraction * 10.0 >= tenths as f64 && !io::stderr().is_terminal()
        {
            tenths = (fraction * 10.0) as u64 + 1;
            anstream::eprintln!("{:.0}%  {message}", fraction * 100.0);
        }
        bar.set_message(message);
    }
    bar.finish_and_clear();
}
