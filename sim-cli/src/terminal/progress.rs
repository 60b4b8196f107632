//! The progress of simulations on standard error: a bar in a terminal, a few lines in logs and notebooks.

#![expect(
    clippy::disallowed_types,
    reason = "progress is about real time, results are not"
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

/// Shorter work shows nothing.
const SHOWN_AFTER: Duration = Duration::from_millis(700);
/// Shorter work leaves no line where there is no terminal, and longer work one each tenth.
const LINES_AFTER: Duration = Duration::from_secs(10);
/// Steps of the bar.
const STEPS: u64 = 10_000;

/// Does `work`, and shows its progress unless `quiet`.
pub fn while_running<T: Send>(
    progress: &Progress,
    quiet: bool,
    work: impl FnOnce() -> T + Send,
) -> T {
    if quiet {
        work()
    } else {
        beside(work, |ended| show(progress, ended))
    }
}

/// The same for a step of a search. Nobody knows how many follow, so it counts the runs of all steps.
pub fn while_searching<T: Send>(progress: &Progress, work: impl FnOnce() -> T + Send) -> T {
    static SEARCH: LazyLock<Mutex<(u64, Instant)>> =
        LazyLock::new(|| Mutex::new((0, Instant::now())));
    beside(work, |ended| {
        let (earlier, told) = &mut *SEARCH.lock().unwrap_or_else(PoisonError::into_inner);
        let spinner = ProgressBar::new_spinner();
        while ended.recv_timeout(Duration::from_millis(100)) == Err(RecvTimeoutError::Timeout) {
            let message = format!("{} runs so far", *earlier + progress.finished.load(Relaxed));
            if told.elapsed() >= LINES_AFTER && spinner.is_hidden() {
                *told = Instant::now();
                anstream::eprintln!("{message}");
            }
            spinner.set_message(message);
        }
        *earlier += progress.finished.load(Relaxed);
        spinner.finish_and_clear();
    })
}

fn beside<T: Send>(work: impl FnOnce() -> T + Send, show: impl FnOnce(&Receiver<()>)) -> T {
    thread::scope(|scope| {
        // It is dropped when the work ends, after a panic too.
        let (running, ended) = mpsc::channel();
        let work = scope.spawn(move || {
            let _running = running;
            work()
        });
        show(&ended);
        work.join().unwrap_or_else(|panic| resume_unwind(panic))
    })
}

fn show(progress: &Progress, ended: &Receiver<()>) {
    let bar = ProgressBar::with_draw_target(Some(STEPS), ProgressDrawTarget::hidden());
    let style = ProgressStyle::with_template("{bar:30} {percent}%  {msg}");
    bar.set_style(style.expect("a template"));
    let started = Instant::now();
    let mut tenths = 0;
    while ended.recv_timeout(Duration::from_millis(100)) == Err(RecvTimeoutError::Timeout) {
        let elapsed = started.elapsed();
        if bar.is_hidden() && elapsed >= SHOWN_AFTER {
            // This target draws nothing unless standard error is a terminal.
            bar.set_draw_target(ProgressDrawTarget::stderr());
        }
        let share = progress.share();
        bar.set_position((share * STEPS as f64) as u64);
        let left_s = if share > 0.0 {
            elapsed.as_secs_f64() * (1.0 / share - 1.0)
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
        let left = number::span(left_s);
        let message =
            format!("runs {finished} of {runs}, {running} running, {failed} failed; {left} left");
        if elapsed >= LINES_AFTER && share * 10.0 >= tenths as f64 && !io::stderr().is_terminal() {
            tenths = (share * 10.0) as u64 + 1;
            anstream::eprintln!("{:.0}%  {message}", share * 100.0);
        }
        bar.set_message(message);
    }
    bar.finish_and_clear();
}
