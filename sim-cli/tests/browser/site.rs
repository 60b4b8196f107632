//! The web site that `cargo xtask site` has made, below a sub-path of a plain file server.

use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Command, Stdio};

use serde_json::{Value, json};

use super::{Browser, Process, SCENARIO, has, serve};

/// The digests of films: of a scenario, of a sample with a trace, and of one with fleets behind.
const DIGESTS: &str = "(async () => {
    const digests = [];
    const sample = asked => samples.find(({ name }) => name === asked).toml;
    const mine = `[policy.mine]\nlowest = 'ln(active + 2) * latency_ms ^ 0.7 / exp(age_ms / 90)'`;
    for (const toml of [TOML + mine, sample('trace-functions'), sample('hiccup')]) {
        const film = await ask('/animation', JSON.stringify({ toml }));
        const digest = await crypto.subtle.digest('SHA-256', await film.arrayBuffer());
        digests.push(`${film.status} ${new Uint8Array(digest).toHex()}`);
    }
    return digests;
})()";

/// What a drill of a small fleet says first. On the site several workers share its runs.
const ACCIDENTS: &str = "(async () => {
    const stops = new AbortController(), edits = [{ set: 'workload.arrivals.poisson.rate', to: '50/s' }];
    const lines = new Reader((await ask('/drill', JSON.stringify({ toml: TOML, edits }), stops.signal)).body);
    return lines.line().finally(() => stops.abort());
})()";

#[test]
fn the_site_has_the_same_films_and_drills_as_the_program() {
    let folder = tempfile::tempdir().expect("a folder");
    let site = Path::new(env!("CARGO_MANIFEST_DIR")).join("../target/site");
    assert!(site.exists(), "`cargo xtask site` makes it");
    std::os::unix::fs::symlink(&site, folder.path().join("below")).expect("linked");
    let mut server = Command::new("python3");
    server.args([
        "-u",
        "-m",
        "http.server",
        "0",
        "--bind",
        "127.0.0.1",
        "--directory",
    ]);
    let server = server
        .arg(folder.path())
        .stdout(Stdio::piped())
        .stderr(Stdio::null());
    let mut server = Process(server.spawn().expect("python3"));
    let mut line = String::new();
    BufReader::new(server.0.stdout.take().expect("piped"))
        .read_line(&mut line)
        .expect("a port");
    let address = line.split(['(', ')']).nth(1).expect("an address");

    let mut page = Browser::start(&folder.path().join("site"));
    let cores = json!({ "hardwareConcurrency": 4 });
    page.call("Emulation.setHardwareConcurrencyOverride", cores);
    page.call(
        "Page.navigate",
        json!({ "url": format!("{address}below/") }),
    );
    let scenario = json!(SCENARIO).to_string();
    let answers = |page: &mut Browser| {
        page.wait("typeof player === 'object' && player.film?.reach");
        page.run("running.abort(); player.play(false)");
        [DIGESTS, ACCIDENTS].map(|asked| page.run(&asked.replace("TOML", &scenario)))
    };
    let on_site = answers(&mut page);
    let is_film = |film: &Value| film.as_str().is_some_and(|film| film.starts_with("200 "));
    assert!(
        on_site[0].as_array().expect("a list").iter().all(is_film),
        "{}",
        on_site[0]
    );
    has(&on_site[1], "Your worst accident");
    let _program = serve(&mut page, &[]);
    assert_eq!(on_site, answers(&mut page));

    page.call(
        "Page.navigate",
        json!({ "url": format!("{address}below/docs/index.html") }),
    );
    page.wait("document.querySelector('h1')?.textContent === 'Documentation'");
    assert_eq!(page.console, [""; 0]);
}
