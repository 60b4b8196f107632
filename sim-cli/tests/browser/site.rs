//! The web site that `cargo xtask site` has made, below a sub-path of a plain file server.

use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Command, Stdio};

use serde_json::{Value, json};

use super::{Browser, Process, SCENARIO, open};

/// The digests of films: of a scenario, of a sample with a trace, and of one with fleets behind.
const DIGESTS: &str = "(async () => {
    const digests = [];
    const sample = asked => samples.find(({ name }) => name === asked).toml;
    const mine = `[policy.mine]\nlowest = 'ln(active + 2) * latency_ms ^ 0.7 / exp(age_ms / 90)'`;
    for (const toml of [TOML + mine, sample('trace-functions'), sample('hiccup')]) {
        const film = await ask('/film', JSON.stringify({ toml }));
        const digest = await crypto.subtle.digest('SHA-256', await film.arrayBuffer());
        digests.push(`${film.status} ${new Uint8Array(digest).toHex()}`);
    }
    return digests;
})()";

#[test]
fn the_site_has_the_same_films_as_the_program() {
    let folder = tempfile::tempdir().expect("a folder");
    let site = Path::new(env!("CARGO_MANIFEST_DIR")).join("../target/site");
    assert!(site.exists(), "`cargo xtask site` makes it");
    std::os::unix::fs::symlink(&site, folder.path().join("below")).expect("linked");
    let mut server = Command::new("python3");
    server.args(["-u", "-m", "http.server", "0", "--bind", "127.0.0.1", "--directory"]);
    let server = server.arg(folder.path()).stdout(Stdio::piped()).stderr(Stdio::null());
    let mut server = Process(server.spawn().expect("python3"));
    let mut line = String::new();
    BufReader::new(server.0.stdout.take().expect("piped")).read_line(&mut line).expect("a port");
    let address = line.split(['(', ')']).nth(1).expect("an address");

    let mut page = Browser::start(&folder.path().join("site"));
    page.call("Page.navigate", json!({ "url": format!("{address}below/") }));
    page.wait("typeof film === 'object' && film?.results");
    let digests = DIGESTS.replace("TOML", &json!(SCENARIO).to_string());
    let on_site = page.run(&digests);
    let is_film = |film: &Value| film.as_str().is_some_and(|film| film.starts_with("200 "));
    assert!(on_site.as_array().expect("a list").iter().all(is_film), "{on_site}");
    let (_program, mut own) = open(folder.path(), &[]);
    own.wait("typeof film === 'object' && film?.results");
    assert_eq!(on_site, own.run(&digests));

    page.call("Page.navigate", json!({ "url": format!("{address}below/docs/index.html") }));
    page.wait("document.querySelector('h1')?.textContent === 'Documentation'");
    assert_eq!(page.console, [""; 0]);
}
