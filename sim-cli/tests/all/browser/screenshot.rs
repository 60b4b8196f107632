//! Takes the README's pictures of `lbsim ui` and of a report. `cargo xtask screenshot` compresses them
//! into `docs/figures`.

use std::path::Path;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use serde_json::json;

use super::reports::open_report;
use super::{open_paused, wait_for_sentence};
use crate::support::chromium::Browser;
use crate::support::documented_commands::prompted_arguments;

/// A moment at which gossip has told only some of the load balancers of the crash.
const MOMENT_S: f64 = 2.5;

/// The width and the height of the picture of the web UI, in pixels. The picture of the report has the
/// same width.
const SIZE: [u32; 2] = [1280, 800];

/// Saves the visible part of the page as the file `name` in `target/tmp`.
fn save_picture(page: &mut Browser, name: &str) {
    assert_eq!(page.console, [""; 0]);
    let picture = page.call("Page.captureScreenshot", json!({ "format": "png" }));
    let png = BASE64_STANDARD.decode(picture["data"].as_str().expect("a picture"));
    let path = Path::new(env!("CARGO_TARGET_TMPDIR")).join(name);
    std::fs::write(path, png.expect("Base64")).expect("written");
}

#[test]
#[ignore = "needs chromium"]
fn the_tour_shows_a_crash_report_that_spreads() {
    let (_server, mut page) = open_paused("");
    page.resize(SIZE);
    page.run("$('#steps').children[4].click()");
    page.wait("player.animation.name === 'crash-report' && player.animation.results");

    page.run(&format!("pauseAt({MOMENT_S})"));
    // The server, the failed requests, and the informed load balancers.
    wait_for_sentence(&mut page, &["4", r"\d+", "[2-6]", "8"]);
    page.wait_for_drawing();
    save_picture(&mut page, "site.png");
}

#[test]
#[ignore = "needs chromium"]
fn the_quick_start_writes_a_report() {
    let readme = include_str!("../../../../README.md");
    let (above_picture, _) = readme.split_once("report.png").expect("the picture");
    let mut lines = above_picture.lines().rev();
    let arguments = lines.find_map(prompted_arguments);

    let mut page = open_report(arguments.expect("the quick start"));
    page.call("Emulation.setScrollbarsHidden", json!({ "hidden": true }));
    page.resize(SIZE);
    let curves_end = page.run("Math.floor(findOne('.answer').offsetTop) - 1");
    page.resize([SIZE[0], curves_end.as_u64().expect("a position") as u32]);
    save_picture(&mut page, "report.png");
}
