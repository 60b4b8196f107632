//! Tests of whole imports. Most cases are in `tests.toml`.

use lbsim_runner::study::Study;
use proptest::prelude::*;
use sim_core::UserError;

use super::logs::{KnownServers, Logs};
use super::*;
use crate::settings::{at, take};

#[test]
fn more_rows_than_fit_in_memory_are_sorted() {
    let (mut sorter, count) = (external_sort::ExternalSorter::default(), 20_000);
    for row in 0..count {
        // Multiplying by a prime permutes the remainders.
        sorter.push((row * 7_919 % count, -row)).expect("room");
    }
    for _ in 0..2 {
        let mut next = 0;
        let each = |(row, _): (i64, i64)| {
            assert_eq!(row, next);
            next += 1;
            Ok(())
        };
        sorter.try_for_each(each).expect("readable");
        assert_eq!(next, count);
    }
}

/// Checks an import against the expectations of a test case, and appends its messages to
/// `transcript` for a snapshot.
///
/// `fails = true` expects an error. Every other key is a scenario key with its expected value,
/// where `none` means that it is absent.
pub fn assert_import(
    result: Result<ImportedScenario, UserError>,
    expected: &Table,
    transcript: &mut Vec<String>,
) {
    assert_eq!(
        result.is_err(),
        expected.contains_key("fails"),
        "{result:?}\n{expected}"
    );
    let imported = match result {
        Ok(imported) => imported,
        Err(error) => return transcript.push(format!("error: {error}")),
    };
    let settings = &imported.settings;
    for (key, value) in expected {
        let value = Some(value).filter(|value| value.as_str() != Some("none"));
        assert_eq!(at(settings, key), value, "{key}\n{settings}");
    }
    let mut file: Table = imported.to_toml().parse().expect("TOML");
    take(&mut file, "drill.assumptions");
    file.retain(|key, value| key != "drill" || *value != Table::new().into());
    assert_eq!(
        file,
        imported.explicit_settings(),
        "the layout changes no value"
    );
    transcript.extend(texts(&imported.notes));
    transcript.extend(imported.warnings.iter().map(|it| format!("warning: {it}")));
    let assumed: Vec<&str> = imported.assumptions.iter().map(|it| it.key).collect();
    transcript.push(format!("assumed: {}", assumed.join(", ")));
}

/// Checks every case of the array `name` in the TOML text `cases`. Returns all their messages.
pub fn transcript(cases: &str, name: &str, check: impl Fn(Table, &mut Vec<String>)) -> String {
    let cases: Vec<Table> = cases.parse::<Table>().expect("TOML")[name]
        .clone()
        .try_into()
        .expect("tables");
    let mut lines = Vec::new();
    for (number, case) in (1..).zip(cases) {
        lines.push(format!("\n[[{name}]] {number}"));
        check(case, &mut lines);
    }
    lines.join("\n")
}

fn texts(diagnostics: &[Diagnostic]) -> Vec<String> {
    diagnostics.iter().map(ToString::to_string).collect()
}

/// Returns five requests in the log format with this index in `samples.toml`.
fn sample_log(format: usize) -> String {
    let text = include_str!("../../../crates/lbsim-trace/src/log/samples.toml");
    let samples: Vec<Table> = sim_core::settings::tables::built_in(text, "sample");
    samples[format]["lines"].as_str().expect("a log").to_owned()
}

fn try_read(
    text: &str,
    configured: &[proxy::Upstream],
    bad_lines_max: f64,
) -> Result<ImportedScenario, UserError> {
    let bytes = Box::new(std::io::Cursor::new(text.to_owned().into_bytes()));
    let input = Input {
        name: "a.log".to_owned(),
        bytes,
    };
    let logs = Logs::read(
        vec![input],
        &ImportOptions {
            bad_lines_max,
            ..ImportOptions::default()
        },
        configured,
    )?;
    Ok(logs
        .summarize(KnownServers::default())?
        .into_scenario(Some("a.csv")))
}

fn read(text: &str, configured: &[proxy::Upstream]) -> ImportedScenario {
    try_read(text, configured, 0.01).expect("a log")
}

/// The configuration provides servers and policy. The logs provide arrivals and service times.
#[test]
fn logs_complete_a_configuration() {
    let imported = |text: &str, warnings: &[&str], assumed: &[&'static str]| ImportedScenario {
        settings: text.parse().expect("TOML"),
        warnings: warnings.iter().map(|warning| (*warning).into()).collect(),
        assumptions: assumed
            .iter()
            .map(|key| Assumption::new(key, "?"))
            .collect(),
        ..ImportedScenario::default()
    };
    let log = "name = 'log'\nduration = '9s'\npolicy = 'nginx'\nworkload.arrivals.trace.file = 'a'\n\
               [[servers]]\ncount = 3\nconcurrency = 4\nservice_time.lognormal.mean = '7ms'\n";
    let proxy = "name = 'web'\nduration = '60s'\nworkload = { timeout = '1s', arrivals.poisson.rate = '60%' }\n\
                 [policy.haproxy]\n[[servers]]\nname = 'a'\nweight = 2\nconcurrency = 16\nservice_time.exponential.mean = '50ms'\n";
    let both = "name = 'web'\nduration = '9s'\nworkload = { timeout = '1s', arrivals.trace.file = 'a' }\n\
                [policy.haproxy]\n[[servers]]\nname = 'a'\nweight = 2\nconcurrency = 4\nservice_time.lognormal.mean = '7ms'\n";
    let rate = "workload.arrivals.poisson.rate";
    let mut merged = imported(proxy, &["web.cfg:7: not simulated"], &[rate, NODES_KEY]);
    merged.merge_measured(imported(log, &["duration: a pause"], &["policy"]));
    assert_eq!(merged.settings, imported(both, &[], &[]).settings);
    let mismatch = "the configuration has 1 server, but the logs name 3; check that the files describe the same backend";
    assert_eq!(
        texts(&merged.warnings),
        ["web.cfg:7: not simulated", mismatch, "duration: a pause"]
    );
    assert_eq!(merged.assumptions, [Assumption::new(NODES_KEY, "?")]);
    let mut assumed = imported(proxy, &[], &[CAPACITY_KEY]);
    assumed.merge_measured(imported(log, &[], &[]));
    assert!(!assumed.is_assumed(CAPACITY_KEY));
    let mut alone = ImportedScenario::default();
    alone.merge_measured(imported(log, &[], &["policy"]));
    assert_eq!(alone.settings, imported(log, &[], &[]).settings);
    assert!(alone.is_assumed("policy"));
}

/// Generates a log. Each part is an array of: the number of copies, a template, the first
/// timestamp, and the seconds between copies.
fn log(parts: &Value) -> String {
    let part = |part: &Value| {
        let number = |i: usize, default| part.get(i).and_then(Value::as_integer).unwrap_or(default);
        let copy = |i: i64| {
            let time_s = (number(2, 1_795_514_400) + i * number(3, 1)).to_string();
            let clock = format!("10:{:02}:{:02}", i / 60, i % 60);
            part[1]
                .as_str()
                .expect("a text")
                .replace("{s}", &time_s)
                .replace("{clock}", &clock)
        };
        (0..number(0, 1)).map(copy).collect::<String>()
    };
    parts.as_array().expect("a list").iter().map(part).collect()
}

#[test]
fn logs_are_imported_as_in_the_table() {
    let messages = transcript(include_str!("tests.toml"), "log", |mut expected, lines| {
        let text = log(&take(&mut expected, "text").expect("a text"));
        let error = try_read(&text, &[], 0.01).err();
        assert_eq!(
            take(&mut expected, "refused").is_some(),
            error.is_some(),
            "{error:?}"
        );
        lines.extend(error.map(|error| format!("by default, error: {error}")));
        let imported = try_read(&text, &[], 1.0).expect("a log");
        let scenario = Study::parse(&imported.to_toml(), &[], &|_| Err(String::new()));
        assert!(scenario.is_ok(), "{:?}", scenario.err());
        assert_import(Ok(imported), &expected, lines);
    });
    insta::assert_snapshot!("logs", messages);
}

/// Imports several files together, as `lbsim-drill import` does.
#[test]
fn file_sets_are_imported_as_in_the_table() {
    let messages = transcript(
        include_str!("tests.toml"),
        "files",
        |mut expected, lines| {
            let texts = take(&mut expected, "texts").expect("texts");
            let mut files = Inputs::default();
            let texts = texts
                .as_array()
                .expect("a list")
                .iter()
                .filter_map(Value::as_str)
                .enumerate();
            let added = texts.map(|(number, text)| {
                let bytes = Box::new(std::io::Cursor::new(
                    text.trim_start().as_bytes().to_owned(),
                ));
                files.add(Input {
                    name: format!("file {number}"),
                    bytes,
                })
            });
            let added = added.collect::<Result<Vec<()>, _>>();
            let concurrency = take(&mut expected, "concurrency");
            let concurrency = concurrency.map(|count| count.try_into().expect("a number"));
            let utilization = take(&mut expected, "utilization").map(|percent| {
                parse_utilization(percent.as_str().expect("a text")).expect("a percentage")
            });
            let rate = take(&mut expected, "rate");
            let rate = rate.map(|rate| rate.as_str().expect("a text").parse().expect("a rate"));
            let service_time = take(&mut expected, "service_time")
                .map(|time| StatedServiceTime::new(&(&time).into()).expect("a distribution"));
            let known = ImportOptions {
                service_time,
                concurrency,
                utilization,
                rate,
                bad_lines_max: 0.01,
                ..ImportOptions::default()
            };
            let imported =
                added.and_then(|_| files.import(&known, Some(&mut |_| Ok("a.csv".to_owned()))));
            assert_import(imported.map(|import| import.scenario), &expected, lines);
        },
    );
    insta::assert_snapshot!("file_sets", messages);
}

/// The import selects the busiest backend among those in the configuration. The server count shows
/// which one it took.
#[test]
fn one_of_several_backends_is_imported() {
    let line = |i: usize, backend: &str, server: usize| {
        format!(
            "{}.{:03},5,{backend},192.0.2.{server}:80\n",
            1_795_514_400 + i / 9,
            i % 9 * 100
        )
    };
    let log = |has_names: bool| {
        let rows = (0..900).map(|i| match i % 9 {
            0..2 => line(i, if has_names { "api" } else { "" }, 1),
            _ => line(i, if has_names { "web" } else { "" }, 2 + i % 3),
        });
        "start_s,took_ms,backend_name,server\n".to_owned() + &rows.collect::<String>()
    };
    let backend = |name: &str, servers: &[&str]| {
        let servers = servers.iter().map(|server| format!(" server {server} x\n"));
        let text = format!("backend {name}\n") + &servers.collect::<String>();
        proxy::tests::read(&text)
            .expect("HAProxy's")
            .expect("valid")
            .remove(0)
    };
    let api = backend("api", &["192.0.2.1:80"]);
    let web = backend("web", &["192.0.2.2", "192.0.2.3", "192.0.2.4"]);
    for (has_names, configured, count, left_out) in [
        (
            true,
            vec![],
            3,
            "imported web (700 requests) and skipped api (200 requests)",
        ),
        (
            true,
            vec![api.clone()],
            1,
            "imported api (200 requests) and skipped web",
        ),
        (
            false,
            vec![api.clone()],
            1,
            "imported api (200 requests) and skipped unnamed",
        ),
        (
            false,
            vec![api, web],
            3,
            "imported web (700 requests) and skipped api",
        ),
        (false, vec![], 4, ""),
    ] {
        let imported = read(&log(has_names), &configured);
        assert_eq!(server_count(&imported.settings), count, "{left_out}");
        let is_reported = texts(&imported.warnings)
            .iter()
            .any(|line| line.contains(left_out));
        assert!(is_reported, "{left_out}: {:?}", imported.warnings);
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(100))]

    /// Corrupts and truncates valid logs at random positions.
    #[test]
    fn no_log_makes_the_importer_panic(
        format in 0..9_usize,
        copies in 1..10_usize,
        changes in proptest::collection::vec(
            (any::<prop::sample::Index>(), any::<prop::sample::Index>(), "-?[0-9]{0,19}|.{0,4}"), 0..6),
        end in any::<prop::sample::Index>(),
    ) {
        let mut text = sample_log(format).repeat(copies);
        for (at, length, put) in changes {
            let at = text.floor_char_boundary(at.index(text.len()));
            let end = text.ceil_char_boundary(at + length.index(9));
            text.replace_range(at..end, &put);
        }
        for text in [&text, &text[..text.floor_char_boundary(end.index(text.len()))]] {
            let _ = try_read(text, &[], 1.0);
        }
    }
}
