//! Tests the website that `cargo xtask site` builds, served from a subdirectory of a static server.

use std::path::Path;
use std::process::{Command, Stdio};

use serde_json::{Value, json};

use super::{SCENARIO, assert_text_contains, serve, start_browser, start_server};
use crate::support::chromium::{Browser, Process};

/// A policy for [`SCENARIO`] whose choices depend on the rounding of mathematical functions.
const EXPRESSION_POLICY: &str =
    "[policy.mine]\nlowest = 'ln(active + 2) * latency_ms ^ 0.7 / exp(age_ms / 90)'";

/// What the API behind a page returns.
#[derive(Debug, PartialEq)]
struct Responses {
    /// The status and the digest of three animations: of a scenario with an expression policy, of an
    /// example with a trace, and of an example with faults.
    animations: [Value; 3],
    /// The comparison of the policies of [`SCENARIO`].
    comparison: Value,
}

fn request_responses(page: &mut Browser) -> Responses {
    page.wait("isAnimating()");
    page.run("animationAbort.abort(); player.play(false)");

    let with_expression = json!(format!("{SCENARIO}{EXPRESSION_POLICY}")).to_string();
    let scenarios = [
        with_expression.as_str(),
        "findExample('trace-functions').toml",
        "findExample('servers-crash').toml",
    ];
    Responses {
        animations: scenarios.map(|toml| page.run(&format!("digestAnimation({toml})"))),
        comparison: page.run(&format!("comparePolicies({})", json!(SCENARIO))),
    }
}

/// Serves the website from a subdirectory of `folder`. Returns the server and the URL of the site.
fn serve_site(folder: &Path) -> (Process, String) {
    let site = Path::new(env!("CARGO_MANIFEST_DIR")).join("../target/site");
    assert!(site.exists(), "`cargo xtask site` makes it");
    std::os::unix::fs::symlink(&site, folder.join("below")).expect("linked");

    let mut python = Command::new("python3");
    python
        .args(["-u", "-m", "http.server", "0", "--bind", "127.0.0.1"])
        .current_dir(folder)
        .stderr(Stdio::null());
    let (server, greeting) = start_server(&mut python);
    let address = greeting.split(['(', ')']).nth(1).expect("an address");
    (server, format!("{address}below/"))
}

#[test]
#[ignore = "needs chromium, python3 and the output of `cargo xtask site`"]
fn the_website_gives_the_same_animations_and_results_as_lbsim_ui() {
    let folder = tempfile::tempdir().expect("a folder");
    let (_server, site_url) = serve_site(folder.path());
    let mut page = start_browser();
    page.navigate(&site_url);

    let on_site = request_responses(&mut page);
    for animation in &on_site.animations {
        assert_eq!(animation["status"], 200, "{on_site:?}");
    }
    // The first row of the table is its heading.
    let rows = &on_site.comparison["rows"];
    assert_text_contains(&rows[0][1], "P99 (ms)");
    assert!(rows[1][1].is_string(), "{rows}");

    let _lbsim_ui = serve(&mut page, "");
    assert_eq!(on_site, request_responses(&mut page));

    // The sidebar marks the current page, and its links work from a subdirectory.
    let guide = format!("{site_url}docs/guides/sweeps.html");
    page.navigate(&guide);
    assert_eq!(
        page.wait("findOne('#contents [aria-current=page]')?.href"),
        guide
    );
    assert_eq!(page.run("listBrokenSidebarLinks()"), json!([]));
    assert_eq!(page.console, [""; 0]);
}
