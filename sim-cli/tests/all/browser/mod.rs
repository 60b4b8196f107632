//! Tests the page of `lbsim ui` and HTML reports in a real Chromium.
//!
//! The JavaScript in these tests calls the functions of the page, and those of `probes.js`.

mod charts;
mod controls;
mod fleet;
mod injection;
mod layout;
mod own_text;
mod picture;
mod reports;
mod screenshot;
mod site;
mod tour;

use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};

use serde_json::Value;

use crate::support::chromium::{Browser, Process};
use crate::support::sandbox::Sandbox;

const SCENARIO: &str = r#"
name = "twelve"
duration = "10s"

[balancers]
count = 2

[[servers]]
count = 12
concurrency = 4
service_time.exponential = { mean = "50ms" }

[workload]
arrivals.poisson = { rate = "60%" }

[clients]
timeout = "1s"

[policy.round_robin]
[policy.two_choices]
"#;

/// Replaces the policies of [`SCENARIO`], and adds a server that hangs for two seconds and leaks its connections.
const HANGS: &str = r#"
[policy.haproxy]
[policy.round_robin]

[[faults]]
at = "4s"
for = "2s"
crash = { servers = "3..4", mode = "leak" }
"#;

/// Returns [`SCENARIO`] with the policies and the fault of [`HANGS`].
fn scenario_with_hang() -> String {
    SCENARIO.replace("[policy.round_robin]\n[policy.two_choices]\n", HANGS)
}

#[track_caller]
fn assert_text_contains(text: &Value, part: &str) {
    let is_contained = text.as_str().is_some_and(|text| text.contains(part));
    assert!(is_contained, "{part}: {text}");
}

/// Waits until the first numbers in the sentence above the animation match `patterns`, which are
/// regular expressions.
fn wait_for_sentence(page: &mut Browser, patterns: &[&str]) {
    let pattern = patterns.join(" ");
    page.wait(&format!(r"/^{pattern}\b/.test(readSentenceNumbers())"));
}

/// Starts a browser whose pages have the functions of `probes.js`.
fn start_browser() -> Browser {
    let mut page = Browser::start();
    page.add_script(include_str!("probes.js"));
    page
}

/// Returns the first line that `command` prints, and its process, which keeps running.
fn start_server(command: &mut Command) -> (Process, String) {
    let mut server = Process(command.stdout(Stdio::piped()).spawn().expect("a server"));
    let mut output = BufReader::new(server.0.stdout.take().expect("piped"));
    let mut line = String::new();
    output.read_line(&mut line).expect("an address");
    (server, line)
}

/// A running `lbsim ui` with its working directory. It stops when this value is dropped.
struct Server {
    _process: Process,
    _sandbox: Sandbox,
}

/// Starts `lbsim ui` with the arguments of a command line, and waits until `page` shows its
/// animation. The arguments can name the file `twelve.toml`, which has [`SCENARIO`].
fn serve(page: &mut Browser, arguments: &str) -> Server {
    let sandbox = Sandbox::with_files(&[("twelve.toml", SCENARIO)]);
    let (process, url) = start_server(&mut sandbox.command(&format!("ui {arguments} --no-open")));
    page.navigate(url.trim());
    page.wait("isAnimating()");
    Server {
        _process: process,
        _sandbox: sandbox,
    }
}

/// Like [`serve`], but starts a new browser.
fn open(arguments: &str) -> (Server, Browser) {
    let mut page = start_browser();
    (serve(&mut page, arguments), page)
}

/// Like [`open`], but waits until the animation is complete, and pauses it.
fn open_paused(arguments: &str) -> (Server, Browser) {
    let (server, mut page) = open(arguments);
    page.wait("isSettled()");
    page.run("player.play(false)");
    page.wait_for_drawing();
    (server, page)
}
