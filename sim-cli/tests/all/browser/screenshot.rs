//! Takes the README's picture of `lbsim ui`. `cargo xtask screenshot` compresses it into
//! `docs/figures`.

use std::path::Path;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use serde_json::json;

use super::{open, wait_for_sentence};
use crate::chromium::DRAWN;

/// The README's first question, on a fleet that is small enough to show each request.
const CRASH: &str = "--servers 10 --rate 70% --service-time 100ms --balancers 4 --heartbeat 1s \
    --policy least_connections,adaptive --fault crash(servers=3..4,at=5s,for=8s) --set duration=20s";

/// A moment after the crash, and before the load balancers detect it.
const MOMENT_S: f64 = 7.5;

/// The width and the height of the picture, in pixels.
const SIZE: [u32; 2] = [1280, 900];

#[test]
#[ignore = "needs chromium"]
fn the_page_shows_a_crash() {
    let folder = tempfile::tempdir().expect("a folder");
    let arguments: Vec<&Path> = CRASH.split_whitespace().map(Path::new).collect();
    let (_server, mut page) = open(folder.path(), &arguments);
    page.resize(SIZE);
    page.wait("typeof animation === 'object' && animation.results && $('#results td')");
    page.run(&format!("player.play(false); player.seek({MOMENT_S})"));
    // The server, and the failed requests of each policy: many, then few.
    wait_for_sentence(&mut page, &["3", r"\d{3}", r"\d{1,2}"]);
    page.run(DRAWN);
    assert_eq!(page.console, [""; 0]);

    let picture = page.call("Page.captureScreenshot", json!({ "format": "png" }));
    let png = BASE64_STANDARD.decode(picture["data"].as_str().expect("a picture"));
    let path = Path::new(env!("CARGO_TARGET_TMPDIR")).join("screenshot.png");
    std::fs::write(path, png.expect("Base64")).expect("written");
}
