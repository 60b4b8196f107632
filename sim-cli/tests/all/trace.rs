//! Tests that traces in every format are replayed.

use std::fmt::Write;
use std::fs;
use std::path::Path;

use lbsim_runner::study::Study;
use lbsim_trace::Traces;
use sim_core::UserError;
use sim_core::config::{Arrivals, TraceConfig};
use sim_core::settings::tables::built_in;

use crate::sandbox::ROOT;

/// The scenario to which each trace is added, so that its keys are validated as in a real file.
const SCENARIO: &str = "name = \"trace\"\nduration = \"1s\"\n[[servers]]\ncount = 1\nconcurrency = 1\n\
                        backlog = 0\nservice_time.constant = { mean = \"1ms\" }\n";

fn config(file: &Path, format: &str, settings: &str) -> TraceConfig {
    let key = |key: &str| format!("workload.arrivals.trace.{key}");
    let mut overrides = vec![
        (
            key("file"),
            toml::Value::from(&*file.to_string_lossy()).to_string(),
        ),
        (key("format"), format!("\"{format}\"")),
    ];
    let settings = settings
        .split_whitespace()
        .filter_map(|setting| setting.split_once('='));
    overrides.extend(settings.map(|(name, value)| (key(name), value.to_owned())));
    let scenario = Study::parse(SCENARIO, &overrides, &|_| Err(String::new()));
    match scenario.expect("possible settings").model.workload.arrivals {
        Arrivals::Trace(config) => config,
        other => panic!("{other:?}"),
    }
}

/// Formats one request per line: the arrival and the service time in microseconds, and the key.
fn requests(traces: &Traces, file: &Path, config: &TraceConfig) -> Result<String, UserError> {
    let mut trace = traces.open(file, config)?;
    let us = |ns: u64| format!("{}.{:03}", ns / 1_000, ns % 1_000);
    let mut text = String::new();
    while let Some(record) = trace.next()? {
        let service = record.service_ns.map_or_else(String::new, us);
        let key = record
            .key
            .map_or_else(String::new, |key| format!("{key:016x}"));
        let at = us(record.at_ns);
        let _ = writeln!(text, "{at},{service},{key},");
    }
    Ok(text)
}

fn notes(traces: &Traces, file: &Path) -> String {
    let notes = traces.skipped();
    let notes = notes.iter().filter(|trace| trace.is_worth_reporting());
    let file = file.to_string_lossy();
    notes
        .map(|note| format!("note: {note}\n").replace(&*file, "FILE"))
        .collect()
}

#[derive(serde::Deserialize)]
struct TraceCase {
    format: String,
    #[serde(default)]
    settings: String,
    text: String,
}

/// Each entry of `tests/traces.toml` is a format, its settings and a trace. They cover windows,
/// scaling, unordered lines and whole-second timestamps. An ambiguous trace must be read correctly
/// or produce a message that names the setting to change.
#[test]
fn every_format_is_read() {
    let file = tempfile::NamedTempFile::new().expect("a file");
    let mut snapshot = String::new();
    for TraceCase {
        format,
        settings,
        text,
    } in &built_in(include_str!("../traces.toml"), "trace")
    {
        let title = format!("{format} {settings}");
        let title = title.trim_end();
        fs::write(file.path(), text).expect("written");
        let traces = lbsim_report::analysis::traces();
        let rows = requests(&traces, file.path(), &config(file.path(), format, settings));
        let rows = rows.unwrap_or_else(|error| format!("error: {error}\n"));
        snapshot += &[title, "\n", &rows, &notes(&traces, file.path()), "\n"].concat();
    }
    let path = file.path().to_string_lossy();
    insta::assert_snapshot!("formats", snapshot.replace(&*path, "FILE"));
}

/// The samples in `data/traces` have 240 requests each, 4 per second.
#[test]
fn every_sample_is_read() {
    for (format, name, has_notes) in [
        ("access_log", "azure_functions_2021.csv", true),
        ("access_log", "access.log", true),
        ("csv", "normal_form.csv", false),
    ] {
        let file = Path::new(ROOT).join("data/traces").join(name);
        let settings = if format == "csv" {
            "service_time=service_us key=key"
        } else {
            ""
        };
        let traces = lbsim_report::analysis::traces();
        let requests = requests(&traces, &file, &config(&file, format, settings)).expect(name);
        assert_eq!(requests.lines().count(), 240, "{name}");
        assert_eq!(notes(&traces, &file).is_empty(), !has_notes, "{name}");
    }
}
