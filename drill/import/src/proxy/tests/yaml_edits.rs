//! Tests the edits of Envoy, Traefik and Compose files. The snapshots show each edit as a diff.

use std::fmt::Write;
use std::fs;
use std::process::Command;
use std::time::Duration;

use serde::Deserialize;

use super::super::edit_cases::apply_edits;
use super::super::{ConfigFiles, EditError, Format, Place, import_upstream};
use crate::SourceFile;

#[derive(Deserialize)]
struct Fixtures {
    file: Vec<Fixture>,
}

#[derive(Deserialize)]
struct Fixture {
    name: String,
    text: String,
    /// Each case is an upstream and the edits that are applied to it in a row. An edit that starts
    /// with `-` removes a setting.
    cases: Vec<(String, Vec<(Place, String)>)>,
}

fn fixtures() -> Vec<Fixture> {
    let fixtures: Fixtures = toml::from_str(include_str!("yaml_edits.toml")).expect("fixtures");
    fixtures.file
}

impl Fixture {
    /// Applies `edits`, and checks that the result imports.
    fn edit(&self, upstream: &str, edits: &[(Place, String)]) -> Result<SourceFile, EditError> {
        let parsed = ConfigFiles::parse_one(&self.name, &self.text).expect("a configuration");
        let config = apply_edits(parsed.expect("valid"), Some(upstream), edits)?;
        let imported = import_upstream(config.upstreams(), Some(upstream));
        super::scenario(&imported.expect("a scenario").settings.to_string());
        Ok(config.files().next().expect("a file").clone())
    }
}

#[test]
fn edits_match_their_snapshots() {
    for fixture in fixtures() {
        let mut transcript = String::new();
        for (upstream, edits) in &fixture.cases {
            let _ = writeln!(transcript, "\n### {upstream}");
            for (place, text) in edits {
                let _ = writeln!(transcript, "### {place:?} {text}");
            }
            let outcome = match fixture.edit(upstream, edits) {
                Ok(file) => {
                    let diff = similar::TextDiff::from_lines(fixture.text.as_str(), file.text());
                    diff.unified_diff().context_radius(1).to_string()
                }
                Err(error) => format!("{error:?}\n"),
            };
            transcript += &outcome;
        }
        insta::assert_snapshot!(fixture.name, transcript);
    }
}

#[test]
#[ignore = "needs envoy and traefik"]
fn proxies_accept_edited_envoy_and_traefik_files() {
    for fixture in fixtures() {
        let cases = fixture.cases.iter();
        for file in cases.filter_map(|(upstream, edits)| fixture.edit(upstream, edits).ok()) {
            let directory = tempfile::tempdir().expect("a directory");
            let path = directory.path().join(file.name());
            fs::write(&path, file.text()).expect("writable");
            let failure = match Format::detect(&file) {
                Some(Format::Envoy) => validate_with_envoy(&path),
                Some(Format::Traefik) => validate_with_traefik(&path),
                _ => None,
            };
            assert_eq!(failure, None, "{}", file.text());
        }
    }
}

/// Returns the log of Envoy if it rejects the file.
fn validate_with_envoy(path: &std::path::Path) -> Option<String> {
    let mut envoy = Command::new("envoy");
    let output = envoy.args(["--mode", "validate", "-c"]).arg(path).output();
    let output = output.expect("Envoy");
    let log = String::from_utf8_lossy(&output.stderr).into_owned();
    (!output.status.success()).then_some(log)
}

/// Returns the log of Traefik if it rejects the file.
///
/// Traefik has no validation mode, so it runs until it logs an error or has built its services.
fn validate_with_traefik(path: &std::path::Path) -> Option<String> {
    let log_path = path.with_extension("log");
    let mut traefik = Command::new("traefik")
        .arg(format!("--providers.file.filename={}", path.display()))
        .arg("--entryPoints.web.address=127.0.0.1:0")
        .args(["--log.level=DEBUG", "--log.noColor"])
        .arg("--global.checkNewVersion=false")
        .stdout(fs::File::create(&log_path).expect("writable"))
        .spawn()
        .expect("Traefik");
    let read_log = || fs::read_to_string(&log_path).expect("a log");
    let has_loaded = (0..100).any(|_| {
        let has_loaded = read_log().contains("Creating server");
        std::thread::sleep(Duration::from_millis(200));
        has_loaded
    });
    traefik.kill().and_then(|()| traefik.wait()).expect("ends");
    let log = read_log();
    (!has_loaded || log.contains(" ERR ")).then_some(log)
}
