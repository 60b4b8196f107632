//! Tests that every format yields the same five requests, and that ambiguous lines are parsed
//! correctly.

use sim_core::UserError;
use sim_core::config::{TraceConfig, TraceField};
use sim_core::model::trace::Stamp;
use sim_core::util::time::{MICROSECOND, MILLISECOND, Nanos, SECOND};

use super::fields::compile_stated_format;
use super::values::unit;
use super::*;

/// Five requests in one log format.
#[derive(serde::Deserialize)]
struct Sample {
    /// The name of the format, for failure messages.
    title: String,
    /// The log.
    lines: String,
}

fn samples() -> Vec<Sample> {
    sim_core::settings::tables::built_in(include_str!("samples.toml"), "sample")
}

fn with_unit(service_time_unit_ns: Option<Nanos>) -> TraceConfig {
    TraceConfig {
        service_time_unit_ns,
        ..TraceConfig::default()
    }
}

/// Returns the description of the request in `line`.
fn describe_request(text: &str, config: &TraceConfig) -> String {
    let log = detect(text, config).unwrap_or_else(|error| panic!("{error}: {text}"));
    describe(&log, text.lines().last().expect("a line"))
}

fn refuse(text: &str, config: &TraceConfig) -> UserError {
    detect(text, config).expect_err(text)
}

/// For each request: its start in milliseconds after 10:00, its response time in milliseconds,
/// whether it succeeded, and the end of its server's name.
const REQUESTS: [(i64, u64, bool, &str); 5] = [
    (256, 137, true, "1"),
    (235, 217, true, "3"),
    (1_048, 114, true, "3"),
    (1_087, 1_076, false, "3"),
    (2_267, 2, false, "1"),
];
/// 2026-11-24 10:00 UTC, in milliseconds since the Unix epoch.
const TEN_MS: i64 = 1_795_514_400_000;

#[test]
fn every_format_yields_the_same_requests() {
    let formats = [
        ("HAProxy", MILLISECOND, true),
        ("Envoy", MILLISECOND, true),
        ("Envoy", MILLISECOND, true),
        ("NGINX", SECOND, true),
        ("pino", MILLISECOND, false),
        ("JSON", MICROSECOND, false),
    ];

    for (Sample { title, lines }, (name, resolution_ns, has_server)) in
        samples().iter().zip(formats)
    {
        let log = detect(lines, &TraceConfig::default())
            .unwrap_or_else(|error| panic!("{title}: {error}"));
        assert_eq!(
            (&*log.layout().format, log.resolution_ns),
            (name, resolution_ns),
            "{title}"
        );
        assert_eq!(lines.lines().count(), REQUESTS.len());

        for (line, (start_ms, took_ms, is_success, server)) in lines.lines().zip(REQUESTS) {
            let check = |entry: &Entry<'_>| {
                // Some formats have more digits.
                let took_ns = entry.took_ns.expect("it has one");
                assert!(
                    took_ns.abs_diff(took_ms * MILLISECOND) < 1_300 * MICROSECOND,
                    "{line}"
                );
                let off_ns = entry.arrived_ns.abs_diff((TEN_MS + start_ms) * 1_000_000);
                assert!(off_ns <= resolution_ns + 2 * MILLISECOND, "{line}");
                assert_eq!(entry.is_success(), is_success, "{line}");

                // A failed request may have been retried on another server.
                let is_server = entry
                    .text(Part::Server)
                    .trim_end_matches(":8080")
                    .ends_with(server);
                assert!(!has_server || !is_success || is_server, "{line}");
                assert!(
                    entry.key().is_some_and(|key| key.starts_with('/')),
                    "{line}"
                );
            };
            let parsed = log.parse(line, &mut log.syntax.create_scratch(), check);
            assert!(matches!(parsed, Ok(Some(()))), "{line}");
        }
    }
}

/// Describes a parsed line in the notation of `tests.toml`.
fn describe(log: &LogFormat, line: &str) -> String {
    let us = |ns: Option<Nanos>| ns.map_or("none".to_owned(), |ns| (ns / 1_000).to_string());
    let describe_entry = |entry: &Entry<'_>| {
        let (stamp, before_ns) = match log.stamp {
            Stamp::End => ("end", entry.took_ns.or(entry.at_server_ns).unwrap_or(0)),
            Stamp::Start => ("start", 0),
        };
        format!(
            "{stamp} at_ms={} resolution_ns={} took_us={} at_server_us={} status={} server={} backend={} without_server={} key={}",
            (entry.arrived_ns + before_ns.cast_signed()).div_euclid(1_000_000) - TEN_MS,
            log.resolution_ns,
            us(entry.took_ns),
            us(entry.at_server_ns.filter(|_| entry.is_success())),
            entry.status,
            entry.text(Part::Server),
            entry.text(Part::Backend),
            entry.is_time_without_server,
            entry.key().unwrap_or_default(),
        )
    };
    match log.parse(line, &mut log.syntax.create_scratch(), describe_entry) {
        Err(ParseError::Bad(reason)) => format!("error: {reason}"),
        Err(ParseError::AmbiguousNumber(field)) => format!("comma in {field}"),
        Err(ParseError::OtherPrefix) => "other prefix".to_owned(),
        Err(ParseError::OtherHeader) => "other header".to_owned(),
        Ok(None) => "no request".to_owned(),
        Ok(Some(description)) => description,
    }
}

#[test]
fn lines_are_parsed_as_in_the_table() {
    let cases: toml::Table = include_str!("tests.toml").parse().expect("TOML");
    let mut failures = Vec::new();
    for case in cases["log"].as_array().expect("a list") {
        let stated = |key: &str| {
            case.get(key)
                .and_then(|value| value.as_str())
                .map(str::to_owned)
        };
        let field = |key: &str| match stated(key) {
            None => TraceField::Detected,
            Some(name) if name == "off" => TraceField::Off,
            Some(name) => TraceField::Named(name),
        };
        let mut config = with_unit(stated("unit").and_then(|name| unit(&name)));
        config.service_time = field("service_time");
        config.key = field("key");
        config.layout.format = stated("format");
        config.layout.status = field("status");
        config.layout.server = field("server");

        let text = stated("text").expect("a text");
        let log = detect(&text, &config);
        let expectations = case["says"].as_array().expect("a list").iter().rev();
        // The extra empty line lets a case with an empty text check its error.
        for (expected, line) in expectations.zip(text.lines().rev().chain([""])) {
            let actual = log.as_ref().map_or_else(
                |e| format!("error: {}", e.message()),
                |log| describe(log, line),
            );
            let mut words = expected.as_str().expect("a text").split(' ');
            if !words.all(|word| actual.split(' ').any(|other| other == word)) {
                failures.push(format!("{line}\n    {actual}, not {expected}"));
            }
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

#[test]
fn a_refusal_names_the_key_or_the_command_that_resolves_it() {
    const COMBINED: &str = r#"::1 - - [24/Nov/2026:10:00:00 +0000] "GET /a HTTP/1.1" 200 512"#;
    const CONSOLE: &str = "2026/11/24 10:00:00.137\tINFO\thttp.log.access\thandled request\t";

    for (text, fix) in [
        ("at,n\n1,5\n2,5", "time=FIELD"),
        (r#"{"at":1}"#, "time=FIELD"),
        ("1795514400.123|200|GET / HTTP/1.1|0.031", "format=FORMAT"),
        (&format!("{COMBINED} 31205"), "format=FORMAT"),
        (&format!("{COMBINED} 0.031 0.020"), "format=FORMAT"),
        (&format!("{COMBINED} 80.125"), "service_time_unit=UNIT"),
        ("time,took_ms\n0.073,5", "time_unit=UNIT"),
        ("t_ms,took_ms,status\n1,5,fine", "status=FIELD"),
        (
            "timestamp,Requests\n1795514400,5\n1795514401,6\n1795514402,5",
            "series=Requests/row",
        ),
        (
            r#"{"t_ms":1,"http":{"elapsed_ms":50},"db":{"duration_ms":3}}"#,
            "service_time=http.elapsed_ms",
        ),
        (
            &format!(r#"{CONSOLE}{{"host": "shop:443", "duration": 0.031, "status": 200}}"#),
            "format json",
        ),
        (
            &format!(r#"{CONSOLE}{{"at": 1795514400.137, "duration": 0.031, "status": 200}}"#),
            "time=FIELD",
        ),
        (r#"[{"t_ms":1},{"t_ms":2}]"#, "jq -c '.[]' requests.csv >"),
        (
            "[\n  {\n    \"t_ms\": 1\n  }\n]",
            "jq -c '.[]' requests.csv >",
        ),
    ] {
        let error = refuse(text, &TraceConfig::default());
        assert!(
            error.fix().is_some_and(|text| text.contains(fix)),
            "{text}: {error}"
        );
    }
}

#[test]
fn a_stray_line_of_caddy_does_not_hide_the_lines_of_another_logger() {
    let stray = r#"{"ts":1795514400.137,"logger":"http.log.access","duration":0.031,"status":200}"#;
    let other = r#"{"ts":1795514400.137,"logger":"shop","duration_ms":31,"status":200}"#;
    for (lines, name) in [(99, "Caddy"), (100, "JSON")] {
        let text = format!("{other}\n").repeat(lines - 1) + stray;
        let log = detect(&text, &with_unit(Some(SECOND))).expect(name);
        assert_eq!(log.layout().format, name);
    }
}

#[test]
fn a_field_of_a_built_in_format_is_selected_by_its_name_or_its_number() {
    let samples = samples();
    for (sample, names, expected) in [
        (0, &["Ta", "%Ta", "3/4-5"][..], "at_server_us=114000"),
        (0, &["Tr", "3/3-4"], "at_server_us=53000"),
        (
            1,
            &[
                "DURATION",
                "%DURATION%",
                "6",
                "X-ENVOY-UPSTREAM-SERVICE-TIME",
            ],
            "at_server_us=114500",
        ),
        (3, &["$request_time", "7"], "at_server_us=114000"),
    ] {
        let line = samples[sample].lines.lines().nth(2).expect("a line");
        for name in names {
            let config = TraceConfig {
                service_time: TraceField::Named((*name).to_owned()),
                ..TraceConfig::default()
            };
            let description = describe_request(line, &config);
            assert!(description.contains(expected), "{name}: {description}");
        }
    }
}

#[test]
fn a_table_is_a_log_if_it_has_a_response_time_or_a_name_of_a_proxy() {
    for (columns, is_log, stamp) in [
        ("msec,request_time,upstream_response_time", true, Stamp::End),
        ("time,request_time,other", true, Stamp::Start),
        ("time,other,upstream_response_time", true, Stamp::Start),
        ("time,response_time_s,service_time_s", true, Stamp::Start),
        ("time,other,service_time_s", false, Stamp::Start),
    ] {
        let text = format!("{columns}\n1795514400.137,0.031,0.030");
        let log = detect(&text, &with_unit(None)).expect(columns);
        assert_eq!(
            (log.layout().has_logged_times, log.stamp),
            (is_log, stamp),
            "{columns}"
        );
    }
}

#[test]
fn a_directive_gives_the_same_format_however_it_is_pasted() {
    for (program, variants) in [
        (
            "NGINX",
            &[
                "$msec \"$request\" $request_time",
                "'$msec \"$request\" '\n    '${request_time}';",
                "escape=json '$msec \"$request\" $request_time'",
                "log_format main escape=json '$msec ' # the end\n \"\\\"$request\\\" $request_time\";",
            ][..],
        ),
        (
            "Apache",
            &[
                "%{msec}t \"%r\" %D",
                r#"%{msec}t \"%r\" %D"#,
                r#""%{msec}t \"%r\" %D""#,
                "LogFormat \"%{msec}t \\\"%r\\\" \\\n%D\" timed",
            ],
        ),
        (
            "HAProxy",
            &[
                "%Ts %{+Q}r %Ta",
                r"log-format %Ts\ %{+Q}r\ \ %Ta",
                "log-format \"%Ts %{+Q}r %Ta\"",
            ],
        ),
        (
            "Envoy",
            &[
                r#"%START_TIME(%s.%3f)% "%REQ(:PATH)%" %DURATION%\n"#,
                r#"inline_string: "%START_TIME% \"%req(:path):90%\" %DURATION%\n""#,
            ],
        ),
    ] {
        for pasted in variants {
            let format = compile_stated_format(pasted).expect(pasted);
            let mut parts: Vec<_> = format
                .parts
                .iter()
                .map(|variable| (variable.index, variable.part))
                .collect();
            parts.sort_unstable();
            assert_eq!(format.program.name, program, "{pasted}");
            assert_eq!(
                parts,
                [(0, Part::Time), (1, Part::Path), (2, Part::Latency)],
                "{pasted}"
            );
            assert!(
                format
                    .pattern
                    .find("1795514400 \"GET / HTTP/1.1\" 5", &mut Vec::new())
                    .is_ok(),
                "{pasted}"
            );
        }
    }
}
