//! Fleets whose work is known.

use proptest::prelude::*;
use sim_core::base::time::{MILLISECOND, Nanos};
use sim_core::config::Scenario;
use sim_core::engine::simulation::{Options, Simulation};

use super::logs::Logs;
use super::work::{Model, Visit, Work, all_work, find};
use super::*;

/// Some 30 000 visits to three servers that are busy `load` of the time, and the work of all of them [ns].
fn visits(model: Model, load: f64) -> (Vec<Visit>, f64) {
    let discipline = if model.is_shared {
        "processor_sharing"
    } else {
        "fifo"
    };
    let duration_s = 500.0 / f64::from(model.slots) / load;
    let text = format!(
        "name = 'x'\nduration = '{duration_s:.0}s'\nwarmup = '0s'\ndrain = '1h'\npolicy = 'random'\n\
         network.node_server.constant.mean = '100us'\nworkload.arrivals.poisson.rate = '{}%'\n[[servers]]\n\
         count = 3\ncapacity = {}\nbacklog = 'unbounded'\ndiscipline = '{discipline}'\nservice.exponential.mean = '50ms'\n",
        100.0 * load,
        model.slots
    );
    let scenario = Scenario::parse(&text, &[], &|_| Err(String::new())).expect("valid");
    let options = Options {
        log: true,
        ..Options::default()
    };
    let mut simulation = Simulation::new(&scenario, 0, 0, options).expect("no trace");
    let (mut visits, mut goes_on) = (Vec::new(), true);
    while goes_on {
        goes_on = simulation.advance().expect("no trace");
        visits.extend(simulation.take_log().into_iter().filter_map(|request| {
            let (sent_ns, server) = request.sent?;
            let [start_ns, end_ns] = [sent_ns + 100_000, request.end_ns - 100_000];
            let [start_ns, end_ns] = [start_ns, end_ns].map(Nanos::cast_signed);
            Some(Visit {
                start_ns,
                end_ns,
                server,
                ..Visit::default()
            })
        }));
    }
    (visits, simulation.finish().service_sum_ns as f64)
}

/// How servers work and what they did is found again, from times to the millisecond.
#[test]
fn work_is_found_in_response_times() {
    for (is_shared, slots, load) in [
        (false, 1, 0.6),
        (false, 4, 0.85),
        (false, 16, 0.85),
        (true, 1, 0.6),
        (true, 2, 0.85),
        (true, 8, 0.85),
    ] {
        let model = Model { slots, is_shared };
        let (exact, expected) = visits(model, load);
        let to_ms = |ns: i64| ns - ns % MILLISECOND.cast_signed();
        let rounded = |visit: &Visit| Visit {
            start_ns: to_ms(visit.start_ns),
            end_ns: to_ms(visit.end_ns),
            ..*visit
        };
        let mut rounded: Vec<Visit> = exact.iter().map(rounded).collect();
        rounded.sort_unstable();
        let found = find(rounded.clone(), MILLISECOND, None);
        assert_eq!(
            (found.model, found.is_known),
            (model, true),
            "{load}: {found:?}"
        );
        let work = all_work(&rounded, model);
        let sum: f64 = work.iter().map(|work| work.took_ns as f64).sum();
        assert!(
            (sum / expected - 1.0).abs() < 0.016,
            "{model:?}, {load}: {sum} {expected}"
        );
        let check = found.self_check.expect("many waited");
        assert!((check - 1.0).abs() < 0.1, "{model:?}, {load}: {check}");

        let stated = find(exact.clone(), 1, Some(slots));
        assert_eq!(stated.model, model, "{load}: {stated:?}");
        // A limit of the load balancer may be above what servers do at once.
        if !is_shared && load > 0.8 {
            let wrong = find(exact.clone(), 1, Some(2 * slots));
            assert_eq!(wrong.likely_slots, Some(slots), "{wrong:?}");
        }
    }
}

/// In a quiet fleet nobody waits, and response times are work.
#[test]
fn slots_that_nobody_waited_for_are_unknown() {
    let (mut visits, _) = visits(
        Model {
            slots: 16,
            is_shared: false,
        },
        0.2,
    );
    visits.sort_unstable();
    let found = find(visits.clone(), 1, None);
    assert!(
        !found.is_known && !found.model.is_shared && found.model.slots < 16,
        "{found:?}"
    );
    let work = all_work(
        &visits,
        Model {
            slots: 16,
            is_shared: false,
        },
    );
    assert!(work.iter().all(|Work { visit, took_ns, .. }| {
        took_ns.abs_diff(visit.end_ns.abs_diff(visit.start_ns)) < 3
    }));
    // Requests of nearly the same length hardly overtake each other, though all are worked on at once.
    let even = |i: i64| {
        let (start_ns, more_ns) = (5 * i * 1_000_000, i * 7_919 % 20 * 1_000_000);
        Visit {
            start_ns,
            end_ns: start_ns + 95_000_000 + more_ns,
            ..Visit::default()
        }
    };
    let found = find((0..20_000).map(even).collect(), 1, None);
    assert!(!found.is_known && found.model.slots >= 19, "{found:?}");
}

/// More rows than stay in memory.
#[test]
fn rows_are_sorted_through_files() {
    let (mut sorter, count) = (external_sort::ExternalSorter::default(), 20_000);
    for row in 0..count {
        // A prime number: every remainder once.
        sorter.push((row * 7_919 % count, -row)).expect("room");
    }
    for _ in 0..2 {
        let mut next = 0;
        let each = |(row, _): (i64, i64)| {
            assert_eq!(row, next);
            next += 1;
            Ok(())
        };
        sorter.each(each).expect("readable");
        assert_eq!(next, count);
    }
}

/// What an import must say: values of keys (`none`: it is not there), what one line has of what was found, is open or guessed (`!`:
/// that no line has), or the beginning of the error.
pub fn assert_says(found: Result<Imported, String>, expected: &Table) {
    let error = expected.get("error").and_then(Value::as_str);
    let Imported {
        settings,
        found,
        open,
        guessed,
        ..
    } = match found {
        Ok(imported) => imported,
        Err(e) => {
            return assert!(
                error.is_some_and(|error| e.starts_with(error)),
                "{e}\n{expected}"
            );
        }
    };
    assert_eq!(error, None, "{settings}");
    let guessed = guessed
        .into_iter()
        .map(|(key, ask)| format!("{key}: {ask}"))
        .collect();
    for (key, value) in expected {
        let lines = [("found", &found), ("open", &open), ("guessed", &guessed)];
        let lines = lines.into_iter().find(|lines| lines.0 == key);
        if let Some((_, lines)) = lines {
            for part in value
                .as_array()
                .expect("a list")
                .iter()
                .filter_map(Value::as_str)
            {
                let is_in = |line: &&String| line.contains(part.trim_start_matches('!'));
                let count = lines.iter().filter(is_in).count();
                assert_eq!(
                    count,
                    usize::from(!part.starts_with('!')),
                    "{part}: {lines:#?}"
                );
            }
        } else {
            let value = Some(value).filter(|value| value.as_str() != Some("none"));
            let whole = Value::from(settings.clone());
            let inner = |of: Value, key: &str| match key.parse::<usize>() {
                Ok(number) => of.get(number).cloned(),
                Err(_) => of.get(key).cloned(),
            };
            assert_eq!(
                key.split('.').try_fold(whole, inner).as_ref(),
                value,
                "{key}\n{settings}"
            );
        }
    }
}

/// Five requests in one log format.
#[derive(serde::Deserialize)]
pub struct Sample {
    pub title: String,
    pub lines: String,
}

pub fn samples() -> Vec<Sample> {
    sim_core::document::tables::built_in(include_str!("trace/log/samples.toml"), "sample")
}

fn try_read(
    text: &str,
    configured: &[proxy::Fleet],
    bad_lines_max: f64,
) -> Result<Imported, String> {
    let bytes = Box::new(std::io::Cursor::new(text.to_owned().into_bytes()));
    let input = Input {
        name: "a.log".to_owned(),
        bytes,
    };
    let logs = Logs::read(
        vec![input],
        &Known {
            bad_lines_max,
            ..Known::default()
        },
        configured,
    )?;
    Ok(logs.fleet(None)?.imported(Some("a.csv")))
}

fn read(text: &str, configured: &[proxy::Fleet]) -> Imported {
    try_read(text, configured, 0.01).expect("a log")
}

/// A configuration knows servers and policy, and logs know requests and work.
#[test]
fn logs_complete_a_configuration() {
    let imported = |text: &str, open: &[&str], guessed: &[&'static str]| Imported {
        settings: text.parse().expect("TOML"),
        open: open.iter().map(|line| (*line).to_owned()).collect(),
        guessed: guessed.iter().map(|key| (*key, "?".to_owned())).collect(),
        ..Imported::default()
    };
    let log = "name = 'log'\nduration = '9s'\npolicy = 'nginx'\nworkload.arrivals.trace.file = 'a'\n\
               [[servers]]\ncount = 3\ncapacity = 4\nservice.lognormal.mean = '7ms'\n";
    let proxy = "name = 'web'\nduration = '60s'\nworkload = { timeout = '1s', arrivals.poisson.rate = '60%' }\n\
                 [policy.haproxy]\n[[servers]]\nname = 'a'\nweight = 2\ncapacity = 16\nservice.exponential.mean = '50ms'\n";
    let both = "name = 'web'\nduration = '9s'\nworkload = { timeout = '1s', arrivals.trace.file = 'a' }\n\
                [policy.haproxy]\n[[servers]]\nname = 'a'\nweight = 2\ncapacity = 16\nservice.lognormal.mean = '7ms'\n";
    let rate = "workload.arrivals.poisson.rate";
    let mut found = imported(proxy, &["web.cfg:7: not modelled"], &[rate, NODES]);
    assert_eq!(found.slots(), Some(16));
    found.add_logs(imported(log, &["duration: a pause"], &["policy"]));
    assert_eq!(found.settings, imported(both, &[], &[]).settings);
    let mismatch =
        "servers: the configuration has 1, and the logs name 3; do they belong together?";
    assert_eq!(
        found.open,
        ["web.cfg:7: not modelled", mismatch, "duration: a pause"]
    );
    assert_eq!(found.guessed, [(NODES, "?".to_owned())]);
    let mut guessed = imported(proxy, &[], &[CAPACITY]);
    assert_eq!(guessed.slots(), None);
    guessed.add_logs(imported(log, &[], &[]));
    assert_eq!(guessed.slots(), Some(4));
    let mut alone = Imported::default();
    alone.add_logs(imported(log, &[], &["policy"]));
    assert_eq!(alone.settings, imported(log, &[], &[]).settings);
    assert!(alone.is_guess("policy"));
}

/// A log: each part is a number of copies, a text, and its first time and the time between two copies [s].
fn log(parts: &Value) -> String {
    let part = |part: &Value| {
        let number = |i: usize, usual| part.get(i).and_then(Value::as_integer).unwrap_or(usual);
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
fn logs_say_what_is_stated() {
    let cases: Table = include_str!("tests.toml").parse().expect("TOML");
    for case in cases["log"].as_array().expect("a list") {
        let mut expected = case.as_table().expect("a table").clone();
        let text = log(&case["text"]);
        let refused = take(&mut expected, "refused");
        let error = try_read(&text, &[], 0.01).err();
        assert_eq!(refused.is_some(), error.is_some(), "{error:?}");
        if let (Some(start), Some(error)) = (refused, error) {
            let is_start = error.starts_with(start.as_str().expect("a text"));
            assert!(is_start && error.ends_with("--bad-lines-max 1)"), "{error}");
        }
        expected.remove("text");
        let found = try_read(&text, &[], 1.0).expect("a log");
        let scenario = Scenario::parse(&found.scenario(), &[], &|_| Err(String::new()));
        assert!(scenario.is_ok(), "{:?}", scenario.err());
        assert_says(Ok(found), &expected);
    }
}

/// All that people have, as `lbsim import` gets it.
#[test]
fn files_say_together_what_is_stated() {
    let cases: Table = include_str!("tests.toml").parse().expect("TOML");
    for case in cases["files"].as_array().expect("a list") {
        let mut expected = case.as_table().expect("a table").clone();
        let texts = take(&mut expected, "texts").expect("texts");
        let mut files = Files::default();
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
        let slots = take(&mut expected, "slots");
        let slots = slots.map(|slots| slots.as_str().expect("a text").parse().expect("slots"));
        let rate = take(&mut expected, "rate");
        let rate = rate.map(|rate| rate.as_str().expect("a text").parse().expect("a rate"));
        let known = Known {
            slots,
            rate,
            bad_lines_max: 0.01,
            ..Known::default()
        };
        let found = added.and_then(|_| files.import(&known, Some(&mut |_| Ok("a.csv".to_owned()))));
        assert_says(found, &expected);
    }
}

/// Goal: the requests of one backend are used, the busiest of the configuration. Method: each one has another number of servers.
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
        proxy::read(&text)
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
            "is of web (700 requests); left out: api (200 requests)",
        ),
        (
            true,
            vec![api.clone()],
            1,
            "is of api (200 requests); left out: web",
        ),
        (
            false,
            vec![api.clone()],
            1,
            "is of api (200 requests); left out: without a name",
        ),
        (
            false,
            vec![api, web],
            3,
            "is of web (700 requests); left out: api",
        ),
        (false, vec![], 4, ""),
    ] {
        let found = read(&log(has_names), &configured);
        assert_eq!(servers(&found.settings), count, "{left_out}");
        let is_said = found.open.iter().any(|line| line.contains(left_out));
        assert!(is_said, "{left_out}: {:?}", found.open);
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(100))]

    /// Goal: no log makes the importer panic. Method: good lines of a format, changed and cut off anywhere.
    #[test]
    fn no_log_makes_the_importer_panic(
        format in 0..9_usize,
        copies in 1..10_usize,
        changes in proptest::collection::vec(
            (any::<prop::sample::Index>(), any::<prop::sample::Index>(), "-?[0-9]{0,19}|.{0,4}"), 0..6),
        end in any::<prop::sample::Index>(),
    ) {
        let mut text = samples()[format].lines.repeat(copies);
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
