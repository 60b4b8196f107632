//! Tests the HTML report of a drill in a real Chromium.

use crate::chromium::Browser;
use crate::sandbox::Sandbox;

#[test]
#[ignore = "needs chromium, and axe-core from `cargo xtask browser`"]
fn the_report_passes_axe_core() {
    let sandbox = Sandbox::with_files(&[]);
    let drill = "web-shop --rate 100/s --test server-5xx --test server-5xx-gray";
    sandbox.stdout(&format!("{drill} --html report.html"));
    Browser::start(&sandbox.path("profile")).assert_accessible(&sandbox.path("report.html"), drill);
}
