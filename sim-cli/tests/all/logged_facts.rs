//! Tests that a forecast uses what its log shows: the routes, a shared pool, the speeds of the servers and the errors. The
//! logs come from a small model of a shop, which also gives the true latency at more traffic.

use std::fmt::Write;

use serde_json::Value;
use sim_core::util::rng;

use crate::support::sandbox::{Sandbox, assert_contains, collapse_whitespace};

const REPLAY: &str =
    "--trace a.csv --balancers 1 --policy haproxy_roundrobin --concurrency 4 --replications 2";
const CLASSES: &str =
    "requests = [{ name = 'product', path = '/product/' }, { name = 'search', path = '/search' }]";

/// Servers with four workers each behind round robin.
#[derive(Clone, Copy)]
struct Shop {
    /// How many times as long each server takes.
    slowness: &'static [f64],
    /// The connections of the pool that all checkouts share.
    pool: usize,
    /// The factor by which the traffic exceeds 100 requests per second.
    traffic: f64,
    /// One in this many searches has status 500.
    failing: u64,
}

const HEALTHY: Shop = Shop {
    slowness: &[1.0; 4],
    pool: 99,
    traffic: 1.0,
    failing: u64::MAX,
};

impl Shop {
    /// Returns the log of 12,000 requests, and the p99 of the paths that start with `prefix`, in ms.
    fn run(self, prefix: &str) -> (String, f64) {
        let mut draws = 0;
        let mut uniform = || {
            draws += 1;
            (rng::mix(draws) >> 11) as f64 / (1_u64 << 53) as f64
        };
        let earliest = |free_ms: &[f64]| {
            (0..free_ms.len())
                .min_by(|a, b| free_ms[*a].total_cmp(&free_ms[*b]))
                .expect("one")
        };

        let mut workers = vec![[0.0; 4]; self.slowness.len()];
        let mut pool = vec![0.0; self.pool];
        let mut log = "start_ms,latency_ms,status,server,url\n".to_owned();
        let mut latencies_ms = Vec::new();
        let mut at_ms = 0.0;
        for number in 0..12_000 {
            at_ms += 20.0 / self.traffic * uniform();
            let (path, mean_ms) = match uniform() {
                ..0.7 => (format!("/product/{number}"), 20.0),
                ..0.85 => (format!("/search?next=/product/{number}"), 170.0),
                _ => (format!("/cart/{number:x}0/checkout"), 80.0),
            };

            let server = number % workers.len();
            let worker = earliest(&workers[server]);
            let connection = earliest(&pool);
            let mut end_ms = at_ms.max(workers[server][worker]);
            let service_ms = mean_ms * (0.2 + 1.6 * uniform()) * self.slowness[server];
            if path.ends_with("checkout") {
                pool[connection] = end_ms.max(pool[connection]) + service_ms;
                end_ms = pool[connection];
            } else {
                end_ms += service_ms;
            }
            workers[server][worker] = end_ms;

            let has_failed =
                path.starts_with("/search") && (1 + number as u64).is_multiple_of(self.failing);
            let status = if has_failed { 500 } else { 200 };
            let took_ms = end_ms - at_ms;
            writeln!(
                log,
                "{at_ms:.3},{took_ms:.3},{status},web{server},https://shop:443{path}"
            )
            .expect("memory");
            latencies_ms.extend(path.starts_with(prefix).then_some(took_ms));
        }
        latencies_ms.sort_by(f64::total_cmp);
        (log, latencies_ms[latencies_ms.len() * 99 / 100])
    }

    /// Returns a sandbox with the log `a.csv`, and with the scenario `routes.toml`, which has the [`CLASSES`].
    fn sandbox(self) -> Sandbox {
        let scenario = format!(
            "{CLASSES}\nservers = [{{ count = 4 }}]\nworkload.arrivals.trace.file = 'a.csv'"
        );
        Sandbox::with_files(&[("a.csv", &self.run("").0), ("routes.toml", &scenario)])
    }
}

/// The option that sends the same requests faster, as a [`Shop`] with more traffic does.
const SPEED: &str = "--set workload.arrivals.trace.scale_rate";

fn read_metrics(sandbox: &Sandbox, options: &str) -> Value {
    let text = sandbox.stdout(&format!("run {options} {REPLAY} --json"));
    let mut result: Value = serde_json::from_str(&text).expect("JSON");
    result["points"][0]["metrics"].take()
}

/// Returns the exit code and the screen of a replay.
fn gate(sandbox: &Sandbox, options: &str) -> (i32, String) {
    let (code, stdout, stderr) = sandbox.lbsim(&format!("run {options} {REPLAY}"));
    (code, collapse_whitespace(&(stdout + &stderr)))
}

fn assert_close(forecast: &Value, true_ms: f64, tolerance: f64) {
    let forecast_ms = forecast["mean"].as_f64().expect("a value");
    assert!(
        (forecast_ms / true_ms - 1.0).abs() < tolerance,
        "{forecast_ms} for {true_ms}"
    );
}

#[test]
fn each_route_gets_its_own_forecast_and_classes_change_no_other_result() {
    let sandbox = HEALTHY.sandbox();
    let with_classes = read_metrics(&sandbox, &format!("routes.toml {SPEED}=2"));
    let grown = Shop {
        traffic: 2.0,
        ..HEALTHY
    };
    for (class, prefix) in [
        ("product", "/product"),
        ("search", "/search"),
        ("default", "/cart"),
    ] {
        assert_close(
            &with_classes[format!("{class}.latency_ms_p99")],
            grown.run(prefix).1,
            0.1,
        );
    }

    for options in ["--rate 2x", "--fault crash --set workload.idempotent=0.5"] {
        let with_classes = read_metrics(&sandbox, &format!("routes.toml {options}"));
        for (name, value) in read_metrics(&sandbox, options)
            .as_object()
            .expect("metrics")
        {
            assert_eq!(with_classes[name]["mean"], value["mean"], "{name}");
        }
    }
}

#[test]
fn a_cached_route_neither_hides_the_pool_nor_waits_for_it() {
    let busy = Shop {
        traffic: 2.4,
        ..HEALTHY
    };
    let (mut log, p99_ms) = busy.run("/search");
    for number in 0..4_000 {
        let (at_ms, server) = (12 * number, rng::mix(number) % 4);
        writeln!(log, "{at_ms},1,200,web{server},/session").expect("memory");
    }
    let sandbox = busy.sandbox();
    sandbox.write("a.csv", &log);

    let options = "routes.toml --set requests.0.path=/session";
    let (_, screen) = gate(&sandbox, options);
    assert_contains(
        &screen,
        &["with 4 workers; 25% of the requests need no worker"],
    );
    let metrics = read_metrics(&sandbox, options);
    assert_close(&metrics["product.latency_ms_p99"], 2.0, 0.01);
    assert_close(&metrics["search.latency_ms_p99"], p99_ms, 0.2);
}

#[test]
fn a_limit_on_a_route_is_judged_with_the_sampling_error_of_that_route() {
    let sandbox = HEALTHY.sandbox();
    for (options, expected) in [
        ("--slo product.p99=80ms", 0),
        ("--slo product.p99=20ms", 1),
        ("--slo search.p99=80ms", 1),
        ("--slo search.p99=80ms --service-time 5ms", 0),
        (
            "--slo search.p99=80ms --set workload.arrivals.trace.key=off",
            1,
        ),
    ] {
        let (code, screen) = gate(&sandbox, &format!("routes.toml {options}"));
        assert_eq!(code, expected, "{options}: {screen}");
        assert_contains(
            &screen,
            &["class P99 (ms)", " product ", " search ", " default "],
        );
    }
}

#[test]
fn a_rare_route_has_a_marked_p99_and_a_wider_interval() {
    let sandbox = HEALTHY.sandbox();
    let options = "routes.toml --set requests.0.path=/product/77";
    let legend = "~ too few requests of this class";
    assert_contains(&gate(&sandbox, options).1, &[legend]);
    assert!(!gate(&sandbox, "routes.toml").1.contains(legend));

    // The times of a search are uniform up to 306 ms. Two standard errors of the median's rank among 1,800 searches are
    // 2.4% of that range of 272 ms.
    let metrics = read_metrics(&sandbox, "routes.toml --servers 20");
    let median = &metrics["search.latency_ms_p50"];
    let error_ms =
        median["ci_high"].as_f64().expect("an end") - median["mean"].as_f64().expect("a value");
    assert!((error_ms - 6.4).abs() < 2.0, "{error_ms}");
}

#[test]
fn a_lasting_crash_in_a_log_shows_the_p99_of_the_whole_log() {
    let options = "--servers 3 --rate 1.4x --fault crash --slo p99=400ms";
    let (_, screen) = gate(&HEALTHY.sandbox(), options);
    assert_contains(&screen, &["BASELINE P99 (ms)", "missed"]);
    assert!(!screen.contains("P99 AT END"), "{screen}");
}

#[test]
fn a_class_that_cannot_select_requests_is_refused_with_its_cause() {
    let sandbox = HEALTHY.sandbox();
    sandbox.write("bare.csv", "start_ms,latency_ms\n0,5\n900,7\n");
    for (count, message) in [(100, "matches no request"), (101, "at most 100")] {
        let class = |number| format!("[[requests]]\nname = 'c{number}'\npath = '/{number}/'\n");
        let classes: String = (0..count).map(class).collect();
        sandbox.write("many.toml", &format!("[[servers]]\n{classes}"));
        sandbox.assert_rejects("run many.toml --trace a.csv --servers 4", message);
    }
    for (options, message) in [
        ("--set requests.1.path=/Search", "with its case"),
        ("--set requests.1.path=/product/1", "shorter prefix"),
        ("--set requests.1.path=/search?q", "has a query"),
        (
            "--set requests.1.share=0.1",
            "cannot be combined with `path`",
        ),
        ("--trace bare.csv", "found no paths"),
        (
            "--set workload.arrivals.poisson.rate=10/s --service-time 5ms --concurrency 4",
            "replays none",
        ),
    ] {
        sandbox.assert_rejects(
            &format!("run routes.toml --policy random {options}"),
            message,
        );
    }
}

#[test]
fn a_pool_behind_one_route_keeps_a_forecast_for_more_traffic_from_passing() {
    let contended = Shop { pool: 2, ..HEALTHY };
    let line = 1 + contended
        .run("")
        .0
        .lines()
        .position(|line| line.contains("/cart"))
        .expect("a checkout");
    let sandbox = contended.sandbox();
    let options = "--servers 8 --slo p99=2s --rate";

    let (code, screen) = gate(&sandbox, &format!("{options} 1.5x"));
    assert_eq!(code, 1);
    assert_contains(
        &screen,
        &[
            "unclear (shared bottleneck)",
            &format!("(line {line} is such a request)"),
            "`--service-time`",
        ],
    );
    assert!(!screen.contains("checkout"), "{screen}");

    assert_eq!(gate(&sandbox, &format!("{options} 1.1x")).0, 0);
    assert_eq!(
        gate(&sandbox, &format!("{options} 1.5x --service-time 60ms")).0,
        0
    );
    assert_eq!(gate(&HEALTHY.sandbox(), &format!("{options} 1.5x")).0, 0);
}

#[test]
fn a_slow_server_keeps_its_speed_and_its_share_of_the_fleet() {
    let uneven = Shop {
        slowness: &[1.0, 1.0, 1.0, 2.0],
        traffic: 0.5,
        ..HEALTHY
    };
    let sandbox = uneven.sandbox();
    let (_, true_ms) = Shop {
        traffic: 1.9,
        ..uneven
    }
    .run("");
    for options in [
        "",
        "--servers 3 --set servers.1.count=1 --set servers.1.speed=0.5",
    ] {
        let metrics = read_metrics(&sandbox, &format!("{SPEED}=3.8 {options}"));
        assert_close(&metrics["latency_ms_p99"], true_ms, 0.25);
    }

    let (_, screen) = gate(&sandbox, "--servers 8");
    assert_contains(
        &screen,
        &["4 servers, 1 of them at speed 0.5", "keeps that share"],
    );
    let setup = collapse_whitespace(&sandbox.stdout("check --trace a.csv --servers 8"));
    assert_contains(&setup, &["6 servers", "2 servers", "at speed 0.5"]);
    assert!(!setup.contains("servers.1"), "{setup}");
}

#[test]
fn a_slow_server_stays_in_its_group_and_several_groups_need_their_speeds() {
    let uneven = Shop {
        slowness: &[1.0, 1.0, 1.0, 2.0],
        ..HEALTHY
    };
    let sandbox = uneven.sandbox();
    sandbox.write("groups.toml", "servers = [{ name = 'web', count = 4 }, { count = 4, priority = 1, speed = 1 }]\nworkload.arrivals.trace.file = 'a.csv'");

    let [by_name, by_ids] = ["web", "0..4"].map(|servers| {
        let options = format!("groups.toml --fault crash(servers={servers})");
        assert_contains(
            &gate(&sandbox, &options).1,
            &["keeps that share", "Fault 4 servers"],
        );
        read_metrics(&sandbox, &options)
    });
    assert_eq!(by_name, by_ids);
    sandbox.assert_rejects(
        "run groups.toml --set servers.1.priority=0 --set servers.1.speed=unset",
        "needs a `speed`",
    );
}

#[test]
fn a_failed_request_takes_as_long_as_its_class() {
    let log = HEALTHY.run("").0.replace(
        ",200,web0,https://shop:443/product",
        ",500,web0,https://shop:443/product",
    );
    let sandbox = HEALTHY.sandbox();
    sandbox.write("a.csv", &log);
    let metrics = read_metrics(&sandbox, "routes.toml --servers 20");
    assert_close(&metrics["product.latency_ms_mean"], 21.0, 0.05);
}

#[test]
fn the_errors_of_the_log_miss_only_a_stated_limit() {
    // A third of the searches are 5% of all requests.
    let sandbox = Shop {
        failing: 3,
        ..HEALTHY
    }
    .sandbox();
    for (options, expected) in [
        ("--slo p99=2s", 0),
        ("--slo errors=6%", 0),
        ("--slo errors=4%", 1),
        ("--slo success_rate=99%", 1),
        ("--slo errors=700", 0),
        ("--slo errors=500", 1),
        ("--slo ok=11700", 1),
        ("--slo baseline_error_rate=1% --fault crash", 1),
        ("--slo goodput_per_s=97", 1),
        ("--slo search.errors=500", 1),
        ("--slo errors=20% --timeout 250ms", 0),
        ("--slo errors=6% --timeout 250ms", 1),
        ("--slo product.error_rate=1%", 0),
        ("--slo search.error_rate=20%", 1),
        ("--set expect.error_rate=<=4%", 1),
        ("--set expect.errors=<=1", 1),
    ] {
        let (code, screen) = gate(&sandbox, &format!("routes.toml {options}"));
        assert_eq!(code, expected, "{options}: {screen}");
        assert_eq!(
            screen.contains("(error rate of the log)") || screen.contains("% errors in the log"),
            expected == 1,
            "{screen}"
        );
        assert_contains(&screen, &["% (status 500)"]);
        assert!(!screen.contains("--why"), "{screen}");
    }

    let (_, screen) = gate(&sandbox, "--slo p99=2s");
    assert_contains(&screen, &["by default: simulated error rate <= 1%"]);
    assert!(!screen.contains("worst class"), "{screen}");
    assert_contains(
        &gate(&sandbox, "routes.toml").1,
        &["(status 500), 34% in the worst class"],
    );
    gate(&sandbox, "--slo errors=4% --out report");
    let report = sandbox.read("report/report.html");
    let item = report
        .split("<li>")
        .skip(1)
        .find(|item| item.contains("≤ 4%"));
    assert!(
        item.is_some_and(|item| item.starts_with("<i class=\"sign missed\"")),
        "{item:?}"
    );
}

/// Returns a sandbox with a log of 2,000 requests, of which 2% have status 500, and with that many incomplete `events`.
fn write_log_with_events(events: usize) -> Sandbox {
    let mut log = String::new();
    for number in 0..2_000 {
        let at_ms = 50 * number + 7;
        let status = if number % 50 == 0 { 500 } else { 200 };
        let request = format!(r#""status":{status},"path":"/a","took_ms":20"#);
        writeln!(log, r#"{{"start_ms":{at_ms},{request}}}"#).expect("memory");
        if number < events {
            writeln!(log, r#"{{"start_ms":{at_ms},"status_code":500}}"#).expect("memory");
        }
    }
    Sandbox::with_files(&[("a.csv", &log)])
}

#[test]
fn a_verdict_that_incomplete_lines_with_a_5xx_could_change_is_unclear() {
    let doubt = "possible errors in the log";
    for (events, options, expected, reason) in [
        (100, "--slo errors=7.1%", 0, "met"),
        (100, "--slo errors=6.9%", 1, doubt),
        (100, "--slo errors=2.1%", 1, doubt),
        (100, "--slo errors=139", 1, doubt),
        (100, "--set expect.error_rate=<=4%", 1, doubt),
        (100, "--slo errors=1.9%", 1, "(error rate of the log)"),
        (200, "--slo p99=2s", 0, "met"),
        (201, "--slo p99=2s", 1, doubt),
        // Each 1x is 5% of the capacity, so 5% more traffic takes a tenth of the rest at 13.3x.
        (100, "--slo p99=2s --rate 13x", 0, "met"),
        (100, "--slo p99=2s --rate 14x", 1, doubt),
    ] {
        let sandbox = write_log_with_events(events);
        let (code, screen) = gate(&sandbox, &format!("--servers 2 {options}"));
        assert_eq!(code, expected, "{options}: {screen}");
        assert_eq!(screen.contains(doubt), reason == doubt, "{screen}");
        let lines = format!(
            "{events} possible errors (lines that only mention status 500, such as line 2)"
        );
        assert_contains(&screen, &[reason, &lines]);
    }
}

#[test]
fn a_5xx_in_a_message_makes_only_a_verdict_on_errors_unclear() {
    let mut log = String::new();
    for number in 0..2_000 {
        let status = if number % 5 == 0 { 500 } else { 200 };
        let request = format!(r#""msg":"Completed {status}","took_ms":20"#);
        writeln!(log, r#"{{"start_ms":{},{request}}}"#, 50 * number + 7).expect("memory");
    }
    let sandbox = Sandbox::with_files(&[("a.csv", &log)]);
    for (limit, expected) in [("errors=19.9%", 1), ("errors=20.1%", 0), ("p99=2s", 0)] {
        let (code, screen) = gate(&sandbox, &format!("--servers 2 --slo {limit}"));
        assert_eq!(code, expected, "{limit}: {screen}");
        assert_eq!(screen.contains("possible errors in the log"), expected == 1);
    }
}
