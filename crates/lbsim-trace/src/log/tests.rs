//! Tests that every format yields the same five requests, and that ambiguous lines are parsed
//! correctly.

use sim_core::model::trace::TraceField;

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

fn parse<'a>(log: &'a LogFormat, line: &'a str) -> Entry<'a> {
    let entry = log
        .parse(line, 1)
        .unwrap_or_else(|error| panic!("{error:?}: {line}"));
    entry.expect("a request")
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
        ("JSON", MILLISECOND, false),
        ("JSON", MICROSECOND, false),
    ];

    for (Sample { title, lines }, (name, resolution_ns, has_server)) in
        samples().iter().zip(formats)
    {
        // Nothing in a log of pino says that `responseTime` is in milliseconds.
        let config = with_unit((title == "json_pino").then_some(MILLISECOND));
        let log =
            LogFormat::recognize(lines, &config).unwrap_or_else(|error| panic!("{title}: {error}"));
        assert_eq!(
            (log.name, log.resolution_ns),
            (name, resolution_ns),
            "{title}"
        );
        assert_eq!(lines.lines().count(), REQUESTS.len());

        for (line, (start_ms, took_ms, is_success, server)) in lines.lines().zip(REQUESTS) {
            let entry = parse(&log, line);
            let took_ns = entry.took_ns.expect("it has one");
            // Some formats have more digits.
            assert_eq!(
                (took_ns + MILLISECOND / 9) / MILLISECOND / 2,
                took_ms / 2,
                "{title}: {entry:?}"
            );

            let before_ns = if log.stamp == Stamp::End {
                took_ns.cast_signed()
            } else {
                0
            };
            let off_ns = entry.stamp_ns - before_ns - (TEN_MS + start_ms) * 1_000_000;
            let slack_ns = (resolution_ns + 2 * MILLISECOND).cast_signed();
            assert!(off_ns.abs() <= slack_ns, "{title}: {off_ns} ns, {entry:?}");

            assert_eq!(entry.is_success(), is_success, "{title}: {entry:?}");
            let is_server = entry
                .text(Part::Server)
                .trim_end_matches(":8080")
                .ends_with(server);
            // A failed request may have been retried on another server.
            assert!(
                !has_server || !is_success || is_server,
                "{title}: {entry:?}"
            );
            assert!(
                entry.text(Part::Key).starts_with(['/', 'h']),
                "{title}: {entry:?}"
            );
        }
    }
}

/// Describes a parsed line in the notation of `tests.toml`.
fn describe(log: &LogFormat, line: &str) -> String {
    let us = |ns: Option<Nanos>| ns.map_or("none".to_owned(), |ns| (ns / 1_000).to_string());
    match log.parse(line, 1) {
        Err(ParseError::Bad(reason)) => format!("error: {reason}"),
        Err(ParseError::AmbiguousComma(field)) => format!("comma in {field}"),
        Err(ParseError::OtherPrefix) => "other prefix".to_owned(),
        Ok(None) => "no request".to_owned(),
        Ok(Some(entry)) => format!(
            "{} at_ms={} resolution_ns={} took_us={} at_server_us={} status={} server={} backend={} without_server={} client={}",
            if log.stamp == Stamp::End {
                "end"
            } else {
                "start"
            },
            (entry.stamp_ns - entry.stamp_ns % log.resolution_ns.cast_signed()) / 1_000_000
                - TEN_MS,
            log.resolution_ns,
            us(entry.took_ns),
            us(entry.at_server_ns.filter(|_| entry.is_success())),
            entry.status,
            entry.text(Part::Server),
            entry.text(Part::Backend),
            entry.is_time_without_server,
            entry.text(Part::Client),
        ),
    }
}

#[test]
fn lines_are_parsed_as_in_the_table() {
    let cases: toml::Table = include_str!("tests.toml").parse().expect("TOML");
    let mut failures = Vec::new();
    for case in cases["log"].as_array().expect("a list") {
        let text = case["text"].as_str().expect("a text");
        let unit_ns = case.get("unit").and_then(|name| unit(name.as_str()?));
        let log = LogFormat::recognize(text, &with_unit(unit_ns));
        let expectations = case["says"].as_array().expect("a list").iter().rev();
        // The extra empty line lets a case with an empty text check its error.
        for (expected, line) in expectations.zip(text.lines().rev().chain([""])) {
            let actual = log
                .as_ref()
                .map_or_else(|e| format!("error: {e}"), |log| describe(log, line));
            let mut words = expected.as_str().expect("a text").split(' ');
            if !words.all(|word| actual.split(' ').any(|other| other == word)) {
                failures.push(format!("{line}: {actual}, not {expected}"));
            }
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

#[test]
fn a_stated_service_time_replaces_the_durations_of_different_objects() {
    let line = r#"{"time":1795514400.137,"http":{"elapsed_ms":50},"db":{"duration_ms":3}}"#;
    let config = TraceConfig {
        service_time: TraceField::Named("http.elapsed_ms".to_owned()),
        ..TraceConfig::default()
    };
    let log = LogFormat::recognize(line, &config).expect("the field is stated");
    let arrived_ns = parse(&log, line).arrived_ns();
    assert_eq!(arrived_ns, (TEN_MS + 137 - 50) * 1_000_000);

    let error = LogFormat::recognize(line, &TraceConfig::default()).expect_err("it is not stated");
    assert!(
        error
            .fix()
            .expect("a fix")
            .contains("service_time=http.elapsed_ms")
    );
}

#[test]
fn naming_the_time_is_recommended_only_for_tables_and_json() {
    for (text, can_name) in [
        ("at,n\n1,5\n2,5", true),
        ("n;at\nx;2026-11-24 10:00:00", true),
        ("at\n1\n2", true),
        (r#"{"at":1}"#, true),
        ("2026-11-24T10:00:00Z,5\n2026-11-24T10:00:01Z,5", false),
        ("#Fields: date time\n2026-11-24 10:00:00 GET / 200 5", false),
        (
            "h2 2026-11-24T10:00:00Z 0.1 \"a (b; c, d)\"\nh2 2026-11-24T10:00:01Z 0.1 \"a (b; c, d)\"",
            false,
        ),
        (
            "2026-11-24 10:00:00,123 INFO a\n2026-11-24 10:00:01,123 INFO a",
            false,
        ),
    ] {
        let error = LogFormat::recognize(text, &with_unit(None)).expect_err(text);
        let fix = error.fix().expect(text);
        assert_eq!(fix.contains("time=FIELD"), can_name, "{text}");
        assert_eq!(fix.contains("convert"), !can_name, "{text}");
    }
}

#[test]
fn naming_the_time_after_a_prefix_is_recommended_only_if_a_field_has_times() {
    let prefix = "2026/11/24 10:00:00.137\tINFO\thttp.log.access\thandled request\t";
    let request = r#"{"host": "shop:80", "duration": 0.031, "status": 200}"#;
    let with_time = r#"{"at": 1795514400.137, "duration": 0.031, "status": 200}"#;
    let message = r#"{"try_again": "2026/11/25 10:00:00.137"}"#;

    for (objects, can_name) in [([message, request, request], false), ([with_time; 3], true)] {
        let text = objects.map(|object| format!("{prefix}{object}")).join("\n");
        let error = LogFormat::recognize(&text, &with_unit(None)).expect_err(&text);
        let fix = error.fix().expect(&text);
        assert_eq!(fix.contains("time=FIELD"), can_name, "{text}");
        assert_eq!(fix.contains("format json"), !can_name, "{text}");
    }
}

#[test]
fn a_stray_line_of_caddy_does_not_hide_the_lines_of_another_logger() {
    let stray = r#"{"ts":1795514400.137,"logger":"http.log.access","duration":0.031,"status":200}"#;
    let other = r#"{"ts":1795514400.137,"logger":"shop","duration_ms":31,"status":200}"#;
    for (lines, name) in [(DOMINANCE_RATIO, CADDY), (DOMINANCE_RATIO + 1, "JSON")] {
        let text = format!("{other}\n").repeat(lines - 1) + stray;
        let log = LogFormat::recognize(&text, &with_unit(Some(SECOND))).expect(name);
        assert_eq!(log.name, name);
    }
}

#[test]
fn each_candidate_for_the_duration_has_its_rounded_median() {
    let start = r#"192.0.2.7 - - [24/Nov/2026:10:00:00 +0000] "GET /a HTTP/1.1" 200 5000"#;
    let lines = ["900000 0 999 1005", "7 0 999 1005", "31205 3 999 1005"];
    let text = lines.map(|numbers| format!("{start} {numbers}")).join("\n");
    let error = LogFormat::recognize(&text, &with_unit(None)).expect_err("four candidates");
    let fix = error.fix().expect("a fix");
    for (field, median) in [(4, "31,200"), (5, "0"), (6, "999"), (7, "1,010")] {
        let option = format!("service_time={field}   (median about {median})");
        assert!(fix.contains(&option), "{fix}");
    }
}

#[test]
fn the_refusal_of_a_json_array_gives_the_command_that_converts_it() {
    for (file, text, command) in [
        (
            "a.json",
            r#"[{"t_ms":1},{"t_ms":2}]"#,
            "jq -c '.[]' a.json >",
        ),
        (
            "a.json",
            "[\n  {\n    \"t_ms\": 1\n  }\n]",
            "jq -c '.[]' a.json >",
        ),
        (
            "a.gz",
            "[{\"t_ms\":1},\n{\"t_ms\":2}\n]",
            "gzip -dc a.gz | jq -c '.[]' >",
        ),
    ] {
        let config = TraceConfig {
            file: file.to_owned(),
            ..TraceConfig::default()
        };
        let error = LogFormat::recognize(text, &config).expect_err(text);
        let fix = error.fix().expect(text);
        assert!(fix.contains(command), "{fix}");
    }
}

#[test]
fn the_seconds_of_hey_are_not_an_assumption() {
    for (header, is_assumed) in [
        ("offset,took_s,DNS+dialup", false),
        ("t,took_s,other", true),
    ] {
        let text = format!("{header}\n1.5,0.031,0.001");
        let log = LogFormat::recognize(&text, &with_unit(None)).expect(header);
        assert_eq!(log.is_time_unit_assumed, is_assumed, "{header}");
    }
}

#[test]
fn unnamed_seconds_are_an_assumption_only_after_a_bare_date() {
    for (time, stated_ns, took_ms, is_assumed) in [
        ("2026-11-24T10:00:00Z", None, 27_000, true),
        ("2026-11-24T10:00:00Z", Some(MILLISECOND), 27, false),
        ("[24/Nov/2026:10:00:00 +0000]", None, 27_000, false),
    ] {
        let line = format!(r#"192.0.2.7 - - {time} "GET /a HTTP/1.1" 200 512 27.000"#);
        let log = LogFormat::recognize(&line, &with_unit(stated_ns)).expect(time);
        assert_eq!(parse(&log, &line).took_ns, Some(took_ms * MILLISECOND));
        assert_eq!(log.layout().is_duration_unit_assumed, is_assumed, "{time}");
    }
}

#[test]
fn a_known_format_has_the_usual_name_of_its_duration_and_accepts_it() {
    let names = ["Ta", "X-ENVOY-UPSTREAM-SERVICE-TIME"];
    for (Sample { lines, .. }, name) in samples().iter().zip(names) {
        let stated = TraceConfig {
            service_time: TraceField::Named(name.to_owned()),
            ..TraceConfig::default()
        };
        for config in [TraceConfig::default(), stated] {
            let layout = LogFormat::recognize(lines, &config).expect(name).layout();
            let field = layout.service_time.expect(name);
            assert_eq!(field.usual_name.as_deref(), Some(name));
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
        let log = LogFormat::recognize(&text, &with_unit(None)).expect(columns);
        assert_eq!(
            (log.layout().has_logged_times, log.stamp),
            (is_log, stamp),
            "{columns}"
        );
    }
}

#[test]
fn a_unit_that_could_label_the_next_field_gives_assumed_seconds() {
    for (end, is_assumed) in [
        ("request_time 102.000 ms", false),
        ("102.000 ms - 512", false),
        ("0.102 s 200", false),
        ("request_time 0.102 msec 1795514400.123", false),
        ("request_time 0.102 us 192.0.2.11:80", true),
        ("rt 0.102 us 200", true),
        ("0.102 ms 1795514400.123", true),
    ] {
        let line = format!(r#"[24/Nov/2026:10:00:00 +0000] "GET /a HTTP/1.1" 200 5 {end}"#);
        let log = LogFormat::recognize(&line, &with_unit(None)).expect(end);
        assert_eq!(parse(&log, &line).took_ns, Some(102 * MILLISECOND), "{end}");
        assert_eq!(log.layout().is_duration_unit_assumed, is_assumed, "{end}");
    }
}
