//! The valid and invalid inputs of the other tests, as starting points for the fuzz tests.

use std::sync::LazyLock;

use toml::{Table, Value};

use crate::SourceFile;
use crate::proxy::Format;

/// The files of one import, as pairs of a name and a text.
pub type Files = Vec<(String, String)>;

/// TOML files with arrays of test cases.
const CASE_FILES: [&str; 11] = [
    include_str!("../proxy/tests/caddy.toml"),
    include_str!("../proxy/tests/envoy.toml"),
    include_str!("../proxy/tests/haproxy.toml"),
    include_str!("../proxy/tests/kubernetes.toml"),
    include_str!("../proxy/tests/nginx.toml"),
    include_str!("../proxy/tests/traefik.toml"),
    include_str!("../proxy/tests/yaml_edits.toml"),
    include_str!("../templates/tests.toml"),
    include_str!("../tests.toml"),
    include_str!("../../../../crates/lbsim-trace/src/log/samples.toml"),
    include_str!("../../../../crates/lbsim-trace/src/log/tests.toml"),
];

static ALL: LazyLock<Vec<Files>> = LazyLock::new(|| {
    let tables = CASE_FILES.map(|text| text.parse::<Table>().expect("TOML"));
    let arrays = tables.iter().flat_map(Table::values);
    let cases = arrays.filter_map(Value::as_array).flatten();
    let cases = cases.filter_map(files_of);
    cases.filter(|files| !files.is_empty()).collect()
});

static CONFIGURATIONS: LazyLock<Vec<Files>> = LazyLock::new(|| {
    let is_configuration =
        |(name, text): &(String, String)| Format::detect(&SourceFile::new(name, text)).is_some();
    let cases = ALL.iter().filter(|it| it.iter().any(is_configuration));
    cases.cloned().collect()
});

/// Returns the input of a test case, whichever of the usual keys holds it.
fn files_of(case: &Value) -> Option<Files> {
    if let Some(files) = case.get("files") {
        return files.clone().try_into().ok();
    }
    if let Some(texts) = case.get("texts").and_then(Value::as_array) {
        let texts = texts.iter().filter_map(Value::as_str).enumerate();
        let files = texts.map(|(number, text)| (format!("file{number}"), text.to_owned()));
        return Some(files.collect());
    }
    let text = case.get("text").or(case.get("lines"))?.as_str()?;
    let name = case.get("name").and_then(Value::as_str).unwrap_or("file");
    Some(vec![(name.to_owned(), text.to_owned())])
}

/// Returns configurations, templates, logs, spans and metrics.
pub fn all() -> &'static [Files] {
    &ALL
}

/// Returns the cases that have a proxy configuration.
pub fn configurations() -> &'static [Files] {
    &CONFIGURATIONS
}

#[test]
fn the_corpus_has_every_format() {
    let files = configurations().iter().flatten();
    let formats: Vec<Format> = files
        .filter_map(|(name, text)| Format::detect(&SourceFile::new(name, text)))
        .collect();
    assert!(Format::ALL.iter().all(|format| formats.contains(format)));
    assert!(all().len() > configurations().len() + 50);
}
