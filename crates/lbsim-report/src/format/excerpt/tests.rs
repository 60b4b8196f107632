//! Tests what errors show of scenarios, and what they hide of any file.

use lbsim_runner::study::Study;
use proptest::prelude::*;

use super::*;
use crate::format::errors::render_all;
use crate::format::style;
use crate::json::errors::document;

const SCENARIO: &str = "name = 'shop'
duration = '10s'
policy = 'random'
[[servers]]
concurrency = 4
service_time.exponential.mean = '10ms'
[workload]
arrivals.poisson.rate = '100/s'
[expect]
success_rate = '> 0.5'
";

/// Returns the errors in `text` for the terminal, followed by those in JSON.
fn report(text: &str) -> String {
    let errors = Study::parse(text, &[], &|name| Err(format!("cannot read {name}"))).err();
    let (errors, file) = (errors.unwrap_or_default(), ("x.toml".as_ref(), text));
    style::plain(&render_all(file, file, &errors, &[]))
        + &document(file, file, &errors, &[]).to_string()
}

/// Returns [`SCENARIO`] with `lines` inserted before its line with this index.
fn with_lines(index: usize, lines: &str) -> String {
    let mut all: Vec<&str> = SCENARIO.lines().collect();
    all.insert(index, lines);
    all.join("\n") + "\n"
}

#[test]
fn a_mistake_in_a_scenario_is_shown_as_written_without_its_comment() {
    for (index, line) in [
        (0, "rate = \"4200/s\""),
        (0, "rtae = '250000/s'"),
        (0, "warmup = 1500ms"),
        (0, "warmup: \"1500ms\""),
        (0, "warmup = \"1500ms"),
        (0, "seed = \"many\""),
        (0, "seed = '12345678901234567890'"),
        (
            0,
            "nodes = { count = { east = 2000, west = 1.5 }, dealy = '2s' }",
        ),
        (
            0,
            "faults = [{ at = '1s', crash = { servers = '1000..1200', mod = 'hang' } }]",
        ),
        (
            0,
            "dependency.orders.servers = [{ name = 'primary', cuont = 3 }]",
        ),
        (
            0,
            "policy.mine = { lowest = '(active + 1) * latency_ms / 1000', choices = two }",
        ),
        (4, "concurency = 1200"),
        (4, "max_requests = 10_000"),
        (4, "name = web-pool"),
        (4, "backlog 1500"),
        (10, "[policy.mine]"),
        (10, "[dependency.orders"),
        (10, "latency_p99 = ['< 1500']"),
        (10, "\"random.latency_ms_p99\" = 1500"),
    ] {
        let report = report(&with_lines(index, &format!("{line}   # per zebra")));
        let is_shown = report
            .lines()
            .any(|shown| shown.trim_end().ends_with(&format!("| {line}")));
        assert!(
            is_shown && !report.contains(HIDDEN) && !report.contains("zebra"),
            "{line}\n{report}"
        );
    }
}

#[test]
fn a_url_in_place_of_a_file_name_is_hidden() {
    let file = "empirical.file = 'https://bob:hunter@host/latency'";
    assert_no_secret(&SCENARIO.replace("exponential.mean = '10ms'", file));
    let trace = "trace.file = 'https://bob:hunter@host/requests'";
    let scenario = SCENARIO.replace("poisson.rate = '100/s'", trace);
    assert!(report(&scenario).contains("is a URL"));
    assert_no_secret(&scenario);
}

/// Lines of other files. Each secret contains `hunter` or `4821`.
const FOREIGN_LINES: &[&str] = &[
    "password = \"hunter\"",
    "password = 'hunter",
    "password = hunter # x",
    "password = \"\"\"\nhunter\nkey = 'hunter'\n\"\"\"",
    "password = \"\"\"\nhunter\n\\q hunter",
    "password = \"a\"hunter = 1",
    "DB_PASSWORD=hunter",
    "export TOKEN=hunter",
    "pass=a,hunter=b",
    "pin = 4821",
    "key = 4821",
    "token = 4821",
    "session = 4821",
    "seed = 'hunter2'",
    "seed = 'ghp_hunter4821Zx9Qw'",
    "warmup = 'redis://bob:hunter@db'",
    "warmup = 'bob:hunter@db'",
    "warmup = '4821 1111 1111 1111 eur'",
    "# hunter\u{1}",
    "nodes.count = 0 # hunter",
    "nodes = { count = 0, password = 'hunter' }",
    "db = { name = 'hunter', key = 'hunter', user = ['hunter'] }",
    "[db]\nname = 'hunter' x",
    "[registry]\ntoken = \"ciohunter\"\ntoken = \"ciohunter\"",
    "[http.middlewares.a.basicAuth]\nusers = [\"bob:$apr1$hunter\",\n  \"eve:hunter\" \"x\"]",
    "keep = [\nhunter\npassword = 'hunter'",
    "password: hunter",
    "name: hunter",
    "- \"hunter\"",
    "{\"name\": \"hunter\"}",
    "hunter",
    "hunter==",
    "hunter=",
    "AKIAHUNTER4821 = 1",
];

fn assert_no_secret(text: &str) {
    let report = report(text).to_lowercase();
    assert!(
        !report.contains("hunter") && !report.contains("4821"),
        "{text}\n{report}"
    );
}

#[test]
fn a_secret_is_hidden_wherever_it_is_pasted_into_a_scenario() {
    for lines in FOREIGN_LINES {
        for index in [0, 4, 7, 10] {
            assert_no_secret(&with_lines(index, lines));
        }
    }
}

#[test]
fn a_file_that_only_mentions_scenario_keys_shows_no_values() {
    let other_lines = [
        "duration = 'hunter'",
        "policy = hunter",
        "name = 'hunter x'",
        "seed = '4821'",
    ];
    for mention in [
        "",
        "# service_time",
        "log = 'workload arrivals service_time'",
        "upstream_service_time = 1\ntaxes = 1",
        "service_time: 1",
    ] {
        for lines in FOREIGN_LINES.iter().chain(&other_lines) {
            assert_no_secret(&format!("{lines}\n{mention}\n"));
        }
    }
}

#[test]
fn values_are_harmless_up_to_their_limits() {
    for (path, harmless, hidden) in [
        ("other", "123456/s", "1234567/s"),
        ("other.count", "1234567890", "12345678901"),
        ("name", "a 1234567890", "a 12345678901"),
        ("name", "zone1", "zones1"),
        ("name", "HTTP", "HTTPS"),
        ("name", &*"a".repeat(19), &*"a".repeat(20)),
    ] {
        let path: Vec<&str> = path.split('.').collect();
        assert!(
            Vocabulary::with(&[]).is_harmless(&path, harmless),
            "{harmless}"
        );
        assert!(
            !Vocabulary::with(&[]).is_harmless(&path, hidden),
            "{hidden}"
        );
    }
    assert!(Vocabulary::with(&[]).is_harmless(&["backlgo"], "1234"));
    assert!(!Vocabulary::with(&[]).is_harmless(&["weihgt"], "1234"));
}

#[test]
fn the_underline_follows_the_text_that_replaces_a_secret() {
    let text = with_lines(0, "nodes = { password = 'a long secret', count = 0 }");
    let start = text.find("0 }").expect("a value");
    let excerpt = Excerpt::new(
        &text,
        start..start + 1,
        &ConfigError::default(),
        &Vocabulary::with(&[]),
    );
    assert_eq!(excerpt.text, "nodes = { password = '***', count = 0 }\n");
    assert_eq!(&excerpt.text[excerpt.span], "0");
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn a_token_is_hidden_in_any_context(
        index in 0..=10_usize,
        before in "(name|policy|count|[ =,#\"'{}\\[\\].\n\r\u{feff}]|\\PC){0,8}",
        after in "(name|1|[ =,#\"'{}\\[\\].\n\r]|\\PC){0,8}",
    ) {
        let line = format!("{before}Zx9Qw4821hunter7{after}");
        assert_no_secret(&line);
        assert_no_secret(&with_lines(index, &line));
    }
}
