//! Tests with the logs of small simulated fleets, whose true service times are known.

use std::fmt::Write;

use sim_core::config::TraceField;
use sim_core::util::rng;
use sim_core::util::time::SECOND;

use super::*;
use crate::order::MAX_KEPT;
use crate::tests::{open, write_temporary_file};
use crate::{Summary, Traces};

/// So many workers that no request waits.
const AMPLE: usize = 1_000;

/// One line of a log. Its times are in milliseconds.
#[derive(Clone, Copy)]
struct Line {
    at: u64,
    took: u64,
    /// The true service time, which the log does not show.
    service: u64,
    server: u64,
    status: u16,
}

/// Returns the log of `count` requests to two servers with that many `workers`. Four workers have a load of
/// 90%. `change` gets the number and the line of each request, before the request joins its queue.
fn simulate(count: usize, workers: usize, change: fn(u64, &mut Line)) -> Vec<Line> {
    let mut free_at = vec![vec![0; workers]; 2];
    let mut at = 0;
    let mut lines = Vec::new();
    for number in 0..count as u64 {
        at += 1 + rng::mix(2 * number) % 27;
        let mut line = Line {
            at,
            took: 0,
            service: 1 + rng::mix(2 * number + 1) % 200,
            server: number % 2,
            status: 200,
        };
        change(number, &mut line);

        let pool = &mut free_at[(number % 2) as usize];
        let worker = pool.iter_mut().min().expect("a worker");
        *worker = line.at.max(*worker) + line.service;
        line.took = *worker - line.at;
        lines.push(line);
    }
    lines
}

fn format_log(lines: &[Line]) -> String {
    let mut text = "start_ms,latency_ms,status,server\n".to_owned();
    for line in lines {
        let Line { at, took, .. } = line;
        writeln!(text, "{at},{took},{},s{}", line.status, line.server).expect("memory");
    }
    text
}

/// Returns the summary of the log `text`, and the service times of its replay in milliseconds.
fn replay(text: &str, config: &TraceConfig) -> Result<(Summary, Vec<u64>), UserError> {
    let file = write_temporary_file(text.as_bytes());
    let traces = Traces::new(open);
    let summary = traces.summarize(file.path(), config)?;

    let mut trace = traces.open(file.path(), &summary.complete(config))?;
    let mut service_times = Vec::new();
    while let Some(record) = trace.next()? {
        service_times.extend(record.service_ns.map(|ns| ns / MILLISECOND));
    }
    Ok((summary, service_times))
}

fn replay_with(lines: &[Line], workers: TraceWorkers) -> (LoggedFleet, Vec<u64>) {
    let config = TraceConfig {
        workers,
        ..TraceConfig::default()
    };
    let (summary, service_times) = replay(&format_log(lines), &config).expect("valid");
    (summary.fleet, service_times)
}

fn measure(lines: &[Line]) -> LoggedFleet {
    replay_with(lines, TraceWorkers::Detected).0
}

#[test]
fn the_waits_in_a_pool_are_removed_exactly_whether_the_log_is_streamed_or_not() {
    for count in [2_000, 2 * MAX_KEPT + 9] {
        let lines = simulate(count, 4, |_, _| {});
        let (fleet, service_times) = replay_with(&lines, TraceWorkers::Detected);
        assert!(lines.iter().map(|line| line.service).eq(service_times));
        assert_eq!((fleet.servers, fleet.workers), (Some(2), Some(4)));
        assert_eq!(fleet.find_slowdown(), None);

        let mut latencies_ns: Vec<Nanos> = lines.iter().map(|l| l.took * MILLISECOND).collect();
        latencies_ns.sort_unstable();
        let latency = fleet.latency.expect("logged times");
        let mean_ns = latencies_ns.iter().sum::<Nanos>() / count as u64;
        let p99_ns = latencies_ns[(count * 99).div_ceil(100) - 1];
        assert_eq!(latency.mean_ns, mean_ns);
        assert!(latency.p99_ns.abs_diff(p99_ns) < MILLISECOND, "{fleet:?}");
    }
}

/// A fifth of the requests take 2 ms without a worker. Another short route does need one.
#[test]
fn only_light_requests_that_overtake_a_full_pool_need_no_worker() {
    let lines = simulate(2_000, 4, |number, line| {
        if number % 50 < 2 {
            line.service = 2;
        }
    });
    for cached_path in ["/session", "/work"] {
        let mut text = "start_ms,latency_ms,server,path\n".to_owned();
        for (number, line) in lines.iter().enumerate() {
            let Line {
                at, took, server, ..
            } = line;
            let path = if number % 50 < 2 { "/ping" } else { "/work" };
            writeln!(text, "{at},{took},s{server},{path}").expect("memory");
            if number % 4 == 0 {
                writeln!(text, "{at},2,s{},{cached_path}", number / 4 % 2).expect("memory");
            }
        }

        let file = write_temporary_file(text.as_bytes());
        let traces = Traces::new(open);
        let config = TraceConfig::default();
        let summary = traces.summarize(file.path(), &config).expect("valid");
        assert_eq!(summary.fleet.workers, Some(4), "{cached_path}");

        let mut trace = traces
            .open(file.path(), &summary.complete(&config))
            .expect("valid");
        let records = std::iter::from_fn(|| trace.next().expect("valid"));
        let free = records.filter(|record| record.needs_no_worker).count();
        // Within one route, a short request that has not waited looks like a cached one.
        let max_free = if cached_path == "/work" { 560 } else { 500 };
        assert!((500..=max_free).contains(&free), "{cached_path}: {free}");
        assert!((summary.fleet.free_share - free as f64 / 2_500.0).abs() < 1e-9);
    }
}

#[test]
fn a_request_without_a_connection_holds_no_worker() {
    let lines = simulate(2_000, 4, |_, _| {});
    let mut text = "start_ms,latency_ms,status,server,Tc\n".to_owned();
    for (number, line) in lines.iter().enumerate() {
        let Line { at, took, .. } = line;
        writeln!(text, "{at},{took},200,s{},0", line.server).expect("memory");
        if number % 20 == 0 {
            writeln!(text, "{at},3000,503,s0,-1").expect("memory");
        }
    }

    let (summary, service_times) = replay(&text, &TraceConfig::default()).expect("valid");
    assert_eq!((summary.fleet.workers, summary.failures), (Some(4), 100));
    assert_eq!(service_times.into_iter().max(), Some(200));
}

#[test]
fn stated_workers_replace_the_found_ones() {
    let lines = simulate(2_000, 4, |_, _| {});
    let (fleet, service_times) = replay_with(&lines, TraceWorkers::Off);
    assert!(lines.iter().map(|line| line.took).eq(service_times));
    assert_eq!(fleet.workers, None);
    assert!(
        fleet.find_slowdown().is_some(),
        "the queueing remains: {fleet:?}"
    );

    // These requests are too few to show a pool.
    let few = &lines[..80];
    assert_eq!(measure(few).workers, None);
    assert!(few.iter().any(|line| line.took > line.service));
    let (fleet, service_times) = replay_with(few, TraceWorkers::Count(4));
    assert!(few.iter().map(|line| line.service).eq(service_times));
    assert_eq!(fleet.workers, Some(4));
}

#[test]
fn a_log_without_servers_is_one_server_only_if_its_workers_are_stated() {
    // Each request takes 90 ms, and every second one waits 80 ms for the only worker.
    let mut text = "start_ms,latency_ms\n".to_owned();
    for index in 0..200 {
        let _ = writeln!(text, "{},90\n{},170", 1_000 * index, 1_000 * index + 10);
    }

    for (workers, servers, pool_as_one_server, second_ms) in [
        (TraceWorkers::Detected, None, Some(1), 170),
        (TraceWorkers::Off, None, None, 170),
        (TraceWorkers::Count(1), Some(1), None, 90),
    ] {
        let config = TraceConfig {
            workers,
            ..TraceConfig::default()
        };
        let (Summary { fleet, .. }, times) = replay(&text, &config).expect("a log");
        assert_eq!(
            (fleet.servers, fleet.pool_as_one_server),
            (servers, pool_as_one_server)
        );
        assert_eq!(times[1], second_ms, "{workers:?}");
    }
}

#[test]
fn slow_clients_of_nginx_are_no_part_of_the_logged_latency() {
    for (server_field, mean_ms) in [("upstream_addr", 30), ("server", 2_000)] {
        let text = format!(
            "msec,request_time,upstream_response_time,{server_field}\n1795514400.137,2.000,0.030,a"
        );
        let (Summary { fleet, .. }, _) = replay(&text, &TraceConfig::default()).expect("a log");
        assert_eq!(
            fleet.latency.expect("it is logged").mean_ns,
            mean_ms * MILLISECOND
        );
    }
}

#[test]
fn stated_workers_are_refused_if_they_cannot_take_effect() {
    let complete = "start_ms,latency_ms,server\n1,5,a\n";
    for (text, service_time, missing) in [
        (complete, TraceField::Off, "the service times"),
        (
            "start_ms,request_time\n1,0.005\n",
            TraceField::Detected,
            "$upstream_addr",
        ),
        (
            "start_s,latency_ms,server\n1,5,a\n",
            TraceField::Detected,
            "$msec",
        ),
        (
            "start_s,latency_ms,server\n1.25,5,a\n",
            TraceField::Detected,
            "$msec",
        ),
    ] {
        let config = TraceConfig {
            workers: TraceWorkers::Count(4),
            service_time,
            ..TraceConfig::default()
        };
        let error = replay(text, &config).expect_err(text).to_string();
        assert!(error.contains(missing), "{error}");
    }
}

#[test]
fn a_failed_request_keeps_its_own_time_only_in_a_pool() {
    let lines = simulate(2_000, 4, |number, line| match number {
        1_000 => (line.status, line.service) = (504, 3_000),
        1_001 => (line.status, line.service) = (500, 1),
        _ => {}
    });
    let mean_of_successes = |time: fn(&Line) -> u64| {
        let successes = lines.iter().filter(|line| line.status == 200);
        successes.map(time).sum::<u64>() / 1_998
    };

    let (_, in_pool) = replay_with(&lines, TraceWorkers::Detected);
    let mean = mean_of_successes(|line| line.service);
    assert_eq!(in_pool[1_000..1_002], [3_000, mean]);

    let (_, without_pool) = replay_with(&lines, TraceWorkers::Off);
    let mean = mean_of_successes(|line| line.took);
    assert_eq!(without_pool[1_000..1_002], [mean, mean]);
}

#[test]
fn a_window_has_its_own_fleet() {
    // The first 2,000 requests are short, and arrive within 30 s.
    let lines = simulate(4_000, 4, |number, line| {
        line.service = if number < 2_000 { 5 } else { line.service };
    });
    for (window_s, workers) in [([0, 25], None), ([30, 99], Some(4))] {
        let config = TraceConfig {
            window_ns: Some(window_s.map(|s| s * SECOND).into()),
            ..TraceConfig::default()
        };
        let (summary, _) = replay(&format_log(&lines), &config).expect("valid");
        assert_eq!(summary.fleet.workers, workers);
        let mean_ns = summary.fleet.latency.expect("logged times").mean_ns;
        assert_eq!(mean_ns == 5 * MILLISECOND, workers.is_none());
    }
}

#[test]
fn a_slow_period_or_a_stall_is_neither_a_queue_nor_a_slowdown() {
    let changes: [fn(u64, &mut Line); 2] = [
        |number, line| line.service *= 1 + number / 3_000,
        |_, line| line.service += 1_000_u64.saturating_sub(line.at % 20_000),
    ];
    for change in changes {
        let fleet = measure(&simulate(4_000, AMPLE, change));
        assert_eq!((fleet.workers, fleet.find_slowdown()), (None, None));
    }
}

/// Returns the log of servers with ample workers, whose requests from the number `first` on share a pool that is 90% busy.
fn simulate_shared_pool(count: usize, first: usize) -> Vec<Line> {
    let mut lines = simulate(count, AMPLE, |_, _| {});
    let mut free_at = [0; 8];
    for line in &mut lines[first..] {
        let slot = free_at.iter_mut().min().expect("a worker");
        *slot = line.at.max(*slot) + line.service;
        line.took = *slot - line.at;
    }
    lines
}

#[test]
fn a_shared_pool_is_a_slowdown_even_late_in_a_stream() {
    let lines = simulate_shared_pool(2 * MAX_KEPT, MAX_KEPT);
    assert_eq!(measure(&lines[..MAX_KEPT]).find_slowdown(), None);
    assert!(measure(&lines).find_slowdown().is_some());
}

#[test]
fn a_shared_pool_is_a_slowdown_however_many_paths_it_serves() {
    for paths in [1, 60, u64::MAX] {
        let mut text = "start_ms,latency_ms,path\n".to_owned();
        for Line { at, took, .. } in simulate_shared_pool(4_000, 0) {
            let digits = (rng::mix(at) % paths).to_string();
            let name: String = digits.bytes().map(|digit| char::from(digit + 49)).collect();
            writeln!(text, "{at},{took},/{name}/list").expect("memory");
        }
        let (summary, _) = replay(&text, &TraceConfig::default()).expect("valid");
        assert!(summary.fleet.find_slowdown().is_some(), "{paths}");
    }
}

#[test]
fn a_few_very_long_requests_do_not_hide_a_slowdown() {
    let mut lines = simulate_shared_pool(4_000, 0);
    let find = |lines: &[Line]| replay_with(lines, TraceWorkers::Off).0.slowdown;
    let expected = find(&lines).expect("milliseconds");
    assert!(expected > 0.1, "{expected}");

    for number in [500, 501, 1_500] {
        lines[number].took = 60_000;
    }
    let slowdown = find(&lines).expect("milliseconds");
    assert!(
        (slowdown / expected - 1.0).abs() < 0.25,
        "{slowdown} {expected}"
    );
}

#[test]
fn requests_end_before_they_start_only_with_too_few_stated_workers() {
    // Three requests arrive together at each server, and take 300, 200 and 100 ms.
    let lines = simulate(600, AMPLE, |number, line| {
        line.at = 1 + number / 6 * 1_001;
        line.at += number % 6 / 2;
        line.service = 300 - number % 6 / 2 * 100;
    });
    for (workers, expected_thirds) in [(1, 2.0), (2, 1.0), (3, 0.0)] {
        let (fleet, _) = replay_with(&lines, TraceWorkers::Count(workers));
        let thirds = 3.0 * fleet.early_share;
        assert!((thirds - expected_thirds).abs() < 1e-9, "{fleet:?}");
    }
}

#[test]
fn a_name_needs_a_tenth_of_the_mean_requests_to_count_as_a_server() {
    for (strays, expected) in [(9, 2), (11, 3)] {
        let mut lines = simulate(300, AMPLE, |_, _| {});
        for line in &mut lines[100..100 + strays] {
            line.server = 2;
        }
        assert_eq!(measure(&lines).servers, Some(expected), "{strays}");
    }
}

#[test]
fn a_slow_server_is_neither_a_queue_nor_a_slowdown() {
    // The slow server gets all requests of a long period, in which more workers are therefore busy.
    let fleet = measure(&simulate(4_000, AMPLE, |number, line| {
        line.server = number / 2_000;
        line.service *= 1 + line.server;
    }));
    assert_eq!((fleet.workers, fleet.slowdown), (None, Some(0.0)));
}

/// A proxy writes a line when its request ends, so the shorter of two simultaneous requests comes first.
#[test]
fn short_requests_with_equal_timestamps_are_neither_a_queue_nor_a_slowdown() {
    let mut lines = simulate(4_000, AMPLE, |_, line| {
        line.at /= 50;
        line.service %= 4;
    });
    lines.sort_by_key(|line| line.at + line.took);
    let fleet = measure(&lines);
    assert_eq!(fleet.workers, None);
    assert_eq!(fleet.find_slowdown(), None);
}

#[test]
fn only_servers_that_succeed_at_the_same_time_count() {
    let count = |requests, change| measure(&simulate(requests, AMPLE, change)).servers;
    let replace_all = |number: u64, line: &mut Line| {
        line.server += 2 * (number / 100);
        line.at += 1_000 * (number / 100);
    };
    let add_one = |number: u64, line: &mut Line| line.server += 2 * (number / 100 * number % 2);
    let fail_one = |_, line: &mut Line| line.status += 300 * line.server as u16;
    let one_request_each = |number, line: &mut Line| line.server = number;

    assert_eq!(count(300, replace_all), Some(2));
    assert_eq!(count(300, add_one), Some(3));
    assert_eq!(count(300, fail_one), Some(1));
    assert_eq!(count(3, one_request_each), Some(3));
}

#[test]
fn a_server_gets_a_speed_only_if_it_differs_in_both_halves_and_the_median_period() {
    type Change = fn(u64, &mut Line);
    let cases: [(Change, Option<f64>); 6] = [
        (
            |number, line| {
                line.service *= 1 + 9 * line.server * u64::from((1_730..2_270).contains(&number));
            },
            None,
        ),
        (
            |number, line| {
                line.service *= 1 + 2 * line.server * u64::from((1_200..2_800).contains(&number));
            },
            None,
        ),
        (|_, line| line.service *= 1 + line.server, Some(0.5)),
        (
            |number, line| line.service *= 1 + line.server * u64::from(number < 1_900),
            None,
        ),
        // A longer network path triples the typical request, but hardly changes the sum.
        (
            |number, line| line.service = if number % 20 < 2 { 400 } else { 1 } + 2 * line.server,
            None,
        ),
        (|_, _| {}, None),
    ];
    for (change, expected) in cases {
        let lines = simulate(4_000, AMPLE, change);
        let (summary, service_times) =
            replay(&format_log(&lines), &TraceConfig::default()).expect("valid");
        let speeds = summary.speeds.list();
        assert_eq!(speeds.len(), usize::from(expected.is_some()), "{speeds:?}");

        if let Some(expected) = expected {
            assert!((speeds[0] - expected).abs() < 0.03, "{speeds:?}");
            let mean_ms = service_times.iter().sum::<u64>() / 4_000;
            assert!(mean_ms.abs_diff(100) < 4, "{mean_ms}");
            assert!(
                (summary.mean_service_ns.expect("a mean") / MILLISECOND).abs_diff(mean_ms) <= 1
            );
        }
    }
}

#[test]
fn an_episode_does_not_change_the_speed_that_a_server_has_for_most_of_the_log() {
    type Change = fn(u64, &mut Line);
    let cases: [Change; 2] = [
        |number, line| line.service *= 1 + line.server * if number / 500 == 3 { 30 } else { 2 },
        |number, line| line.service *= 1 + line.server * if number < 1_500 { 0 } else { 2 },
    ];
    for change in cases {
        let log = format_log(&simulate(4_000, AMPLE, change));
        let (summary, _) = replay(&log, &TraceConfig::default()).expect("valid");
        let speeds = summary.speeds.list();
        assert!(
            matches!(speeds[..], [speed] if (speed - 1.0 / 3.0).abs() < 0.03),
            "{speeds:?}"
        );
    }
}

#[test]
fn speeds_within_a_tenth_of_each_other_are_equal() {
    for (slow_ms, expected) in [(109, &[][..]), (111, &[0.901])] {
        let mut lines = simulate(4_000, AMPLE, |_, _| {});
        for (number, line) in (0..).zip(&mut lines) {
            line.took = [100, slow_ms][line.server as usize] * (1 + number / 2 % 2);
        }
        let (summary, _) = replay(&format_log(&lines), &TraceConfig::default()).expect("valid");
        assert_eq!(summary.speeds.list(), expected);
    }
}

#[test]
fn a_server_with_heavier_routes_is_not_slow() {
    let mut text = "start_ms,latency_ms,server,path\n".to_owned();
    for (number, line) in simulate(4_000, AMPLE, |_, _| {}).iter().enumerate() {
        let is_heavy = number % 10 < 2 + 6 * line.server as usize;
        let (path, factor) = if is_heavy { ("report", 5) } else { ("item", 1) };
        writeln!(
            text,
            "{},{},s{},/{path}/{number}",
            line.at,
            factor * line.took,
            line.server
        )
        .expect("memory");
    }
    let find_speeds = |text: &str| {
        replay(text, &TraceConfig::default())
            .expect("valid")
            .0
            .speeds
            .list()
    };
    assert_eq!(find_speeds(&text).len(), 0);
    assert_eq!(find_speeds(&text.replace("report", "item")).len(), 1);
}

#[test]
fn fifty_healthy_routes_show_no_contention() {
    let mut text = "start_ms,latency_ms,server,path\n".to_owned();
    for line in simulate(MAX_KEPT * 4, AMPLE, |_, _| {}) {
        let route = "a".repeat(1 + (rng::mix(line.at) % 50) as usize);
        writeln!(
            text,
            "{},{},s{},/{route}",
            line.at,
            4 * line.took,
            line.server
        )
        .expect("memory");
    }
    let (summary, _) = replay(&text, &TraceConfig::default()).expect("valid");
    assert_eq!(summary.fleet.contended_route, None);
}

/// Every other request arrives while the one before is in service, and takes twice as long.
#[test]
fn a_route_is_tested_from_its_hundredth_request_whatever_its_last_segment_is() {
    for (requests, expected_line) in [(99, None), (100, Some(2))] {
        let mut text = "start_ms,latency_ms,path\n".to_owned();
        for number in 0..requests {
            let at_ms = 1_000 * (number / 2) + number % 2;
            let name = "a".repeat(1 + number);
            writeln!(
                text,
                "{at_ms},{},/pay/{name}",
                50 * (1 + number % 2) + number % 7
            )
            .expect("memory");
        }
        let (summary, _) = replay(&text, &TraceConfig::default()).expect("valid");
        assert_eq!(
            summary.fleet.contended_route.map(|route| route.line),
            expected_line
        );
    }
}
