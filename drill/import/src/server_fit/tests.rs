//! Fits server models to simulated and generated logs whose true model is known.

use lbsim_runner::study::Study;
use sim_core::engine::simulation::{Options, Simulation};
use sim_core::util::rng::{RngExt, SeedableRng, SimRng};
use sim_core::util::time::MILLISECOND;

use super::*;

const MS: i64 = MILLISECOND.cast_signed();

/// The requests of a simulation, with timestamps in milliseconds.
struct Log {
    spans: Vec<Span>,
    mean_service_ns: f64,
}

impl Log {
    /// Simulates about `requests` requests to three servers, whose group has the keys `server`.
    fn simulate(server: &str, policy: &str, rate_per_s: f64, requests: f64) -> Self {
        let text = format!(
            "name = 'x'\nduration = '{:.0}s'\nwarmup = '0s'\ndrain = '1h'\npolicy = '{policy}'\n\
             network.node_server.constant.mean = '100us'\n\
             workload.arrivals.poisson.rate = '{rate_per_s}/s'\n\
             servers = [{{ count = 3, backlog = 'unbounded', {server} }}]",
            requests / rate_per_s
        );
        let scenario = Study::parse(&text, &[], &|_| Err(String::new())).expect("valid");
        let options = Options {
            log: true,
            ..Options::default()
        };
        let mut simulation = Simulation::new(&scenario, 0, 0, options).expect("no trace");
        let (mut spans, mut is_running) = (Vec::new(), true);
        while is_running {
            is_running = simulation.advance().expect("no trace");
            spans.extend(simulation.take_log().into_iter().filter_map(|request| {
                let attempt = request.attempt?;
                let (sent_ns, server) = (attempt.sent_ns, attempt.server);
                let [start_ns, end_ns] = [sent_ns + 100_000, request.end_ns - 100_000];
                Some(span(server, start_ns.cast_signed(), end_ns.cast_signed()))
            }));
        }
        spans.retain(|span| span.end_ns > span.start_ns);
        let mean_service_ns = simulation.finish().service_sum_ns as f64 / spans.len() as f64;
        Self {
            spans,
            mean_service_ns,
        }
    }

    /// Simulates servers with a limit of `model` at `utilization`.
    fn with_workers(model: ServerModel, utilization: f64) -> Self {
        let workers = model.workers.expect("a limit");
        let discipline = if model.is_shared {
            "processor_sharing"
        } else {
            "fifo"
        };
        let server = format!("concurrency = {workers}, discipline = '{discipline}', {EXPONENTIAL}");
        let rate_per_s = 60.0 * f64::from(workers) * utilization;
        Self::simulate(&server, "random", rate_per_s, 10_000.0)
    }

    fn fit(&self, stated: StatedLimits) -> ServerFit {
        fit_servers(&self.spans, MILLISECOND, stated).expect("possible")
    }

    #[track_caller]
    fn assert_service_time(&self, fit: &ServerFit, tolerance: f64) {
        let times = service_times(&sort_accepted(&self.spans), fit.model);
        let ratio = mean_service_ns(&times) / self.mean_service_ns;
        assert!((ratio - 1.0).abs() < tolerance, "{ratio}: {fit:?}");
    }
}

const EXPONENTIAL: &str = "service_time.exponential.mean = '50ms'";

/// Returns a span whose times are cut to milliseconds.
fn span(server: u32, start_ns: i64, end_ns: i64) -> Span {
    Span {
        start_ns: start_ns - start_ns % MS,
        end_ns: end_ns - end_ns % MS,
        server,
        is_success: true,
        ..Span::default()
    }
}

fn stated(workers: Option<u32>, cpu_interval_ms: Option<f64>) -> StatedLimits {
    StatedLimits {
        workers,
        cores: None,
        cpu_interval_ns: cpu_interval_ms.map(|ms| 1e6 * ms),
    }
}

fn warning(fit: &ServerFit, stated: StatedLimits) -> String {
    fit.warning(stated)
        .map_or_else(String::new, |it| it.to_string())
}

/// Generates requests to six servers without any limit. `mean_ms` gives the mean of the log-normal
/// response times for an arrival time in seconds.
fn generate_unlimited(
    count: u32,
    rate_per_s: f64,
    is_least_connections: bool,
    sigma: f64,
    mean_ms: impl Fn(f64) -> f64,
) -> Vec<Span> {
    let mut rng = SimRng::seed_from_u64(u64::from(count) + mean_ms(0.0) as u64);
    let mut exponential = || -libm::log(1.0 - rng.random::<f64>());
    let (mut now_s, mut server, mut ends) = (0.0, 0, [const { Vec::new() }; 6]);
    let next = |_| {
        now_s += exponential() / rate_per_s;
        let angle = std::f64::consts::TAU * libm::exp(-exponential());
        let normal = (2.0 * exponential()).sqrt() * libm::cos(angle);
        let took_ms = mean_ms(now_s) * libm::exp(sigma * normal - sigma * sigma / 2.0);
        let start_ns = (now_s * 1e9) as i64;
        for ends in &mut ends {
            ends.retain(|end_ns| *end_ns > start_ns);
        }
        let in_turn = (1..=6).map(|step| (server + step) % 6);
        let load = |index: &usize| ends[*index].len() * usize::from(is_least_connections);
        server = in_turn.min_by_key(load).expect("six servers");
        let end_ns = start_ns + (took_ms * 1e6) as i64;
        ends[server].push(end_ns);
        span(server as u32, start_ns, end_ns)
    };
    let spans = (0..count).map(next);
    spans.filter(|span| span.end_ns > span.start_ns).collect()
}

#[track_caller]
fn assert_has_no_limit(spans: &[Span], case: &str) {
    let fit = fit_servers(spans, MILLISECOND, StatedLimits::default()).expect("nothing is stated");
    assert_eq!(fit.model, ServerModel::default(), "{case}");
}

#[test]
fn no_limit_is_found_in_logs_without_one() {
    for is_least_connections in [true, false] {
        for (mean_ms, sigma) in [(260.0, 0.3), (260.0, 0.55), (260.0, 1.0), (1000.0, 0.55)] {
            let spans = generate_unlimited(6_500, 108.0, is_least_connections, sigma, |_| mean_ms);
            assert_has_no_limit(&spans, &format!("{is_least_connections} {mean_ms} {sigma}"));
        }
    }
    // A long log tolerates outliers, so chance produces more evidence in it.
    assert_has_no_limit(
        &generate_unlimited(30_000, 108.0, false, 1.0, |_| 260.0),
        "long",
    );
}

#[test]
fn varying_latency_and_equal_timestamps_are_not_taken_as_a_limit() {
    for sigma in [0.02, 0.55] {
        for mean_ms in [30.0, 260.0] {
            let drift = |s: f64| mean_ms * (1.0 + 0.2 * libm::sin(s / 1.5));
            let spike = |s: f64| mean_ms * if (s - 30.0).abs() < 1.5 { 3.0 } else { 1.0 };
            let case = format!("{sigma} {mean_ms}");
            assert_has_no_limit(&generate_unlimited(6_500, 108.0, true, sigma, drift), &case);
            assert_has_no_limit(
                &generate_unlimited(6_500, 108.0, false, sigma, spike),
                &case,
            );
        }
    }
    // Each server gets two requests per millisecond.
    assert_has_no_limit(
        &generate_unlimited(10_000, 12e3, false, 1.0, |_| 3.0),
        "ties",
    );
}

#[test]
fn a_limit_needs_more_than_five_expected_violations_and_three_per_tolerated_outlier() {
    // A server with one worker gets a pair of requests every 100 ms. The second one waits 15 ms,
    // so it would have overtaken the first if it had been as short as a single request.
    let measure = |pairs: i64, singles: i64| {
        let pair = |i: i64| [(0, 20), (5, 25)].map(|(from, to)| (100 * i + from, 100 * i + to));
        let single = |i: i64| (100 * (pairs + i), 100 * (pairs + i) + 5);
        let times = (0..pairs).flat_map(pair).chain((0..singles).map(single));
        let spans: Vec<Span> = times
            .map(|(from, to)| span(0, from * MS, to * MS))
            .collect();
        let overtaking = Overtaking::measure(&spans, MILLISECOND);
        assert_eq!((overtaking.workers, overtaking.peak), (1, 2));
        overtaking.is_significant()
    };
    assert_eq!([measure(5, 1_000), measure(6, 1_000)], [false, true]);
    assert_eq!([measure(8, 10_000), measure(9, 10_000)], [false, true]);
}

/// 0.01% of the requests may have a wrong timestamp without changing the estimate.
#[test]
fn rare_out_of_order_requests_do_not_raise_the_concurrency() {
    let workers = |reordered: i64| {
        let pair = |i: i64| {
            let second_end_ms = if i < reordered { 20 } else { 60 };
            [(0, 30), (10, second_end_ms)]
                .map(|(from, to)| span(0, (100 * i + from) * MS, (100 * i + to) * MS))
        };
        let spans: Vec<Span> = (0..10_000).flat_map(pair).collect();
        Overtaking::measure(&spans, MILLISECOND).workers
    };
    assert_eq!([workers(2), workers(3)], [1, 2]);
}

#[test]
fn model_and_service_times_are_recovered_from_response_times() {
    for (model, utilization) in [
        (ServerModel::fifo(1), 0.6),
        (ServerModel::fifo(4), 0.85),
        (ServerModel::fifo(16), 0.85),
        (ServerModel::shared(1), 0.6),
        (ServerModel::shared(2), 0.85),
        (ServerModel::shared(8), 0.85),
    ] {
        let log = Log::with_workers(model, utilization);
        for limits in [StatedLimits::default(), stated(model.workers, None)] {
            let fit = log.fit(limits);
            assert_eq!((fit.model, warning(&fit, limits)), (model, String::new()));
            log.assert_service_time(&fit, 0.016);
        }
    }
}

#[test]
fn a_tighter_limit_in_the_logs_replaces_a_stated_one() {
    let log = Log::with_workers(ServerModel::fifo(4), 0.8);
    // Four workers complete a request every 12.5 ms.
    for (limits, is_replaced) in [
        (stated(Some(8), None), true),
        (stated(Some(4), Some(5.0)), false),
        (stated(None, Some(10.0)), true),
    ] {
        let fit = log.fit(limits);
        assert_eq!(fit.model.workers, Some(4), "{limits:?}");
        let is_reported = warning(&fit, limits).starts_with("using a concurrency of 4");
        assert_eq!(is_reported, is_replaced, "{limits:?}");
    }
    assert_eq!(log.fit(stated(None, Some(11.5))).model.workers, None);
}

#[test]
fn a_concurrency_that_leaves_no_service_time_is_rejected() {
    let log = Log::with_workers(ServerModel::fifo(8), 0.8);
    let fit = |workers| fit_servers(&log.spans, MILLISECOND, stated(Some(workers), None));
    let error = fit(2).expect_err("too few").explain("a.log");
    assert_eq!(
        error.fix().as_deref(),
        Some("the logs show --concurrency 8")
    );
    let limits = stated(Some(7), None);
    let warning = warning(&log.fit(limits), limits);
    assert!(
        warning.ends_with("--concurrency 8 fits the logs better"),
        "{warning}"
    );
}

#[test]
fn requests_that_failed_without_a_worker_do_not_contradict_the_concurrency() {
    let log = Log::with_workers(ServerModel::fifo(4), 0.8);
    let times = service_times(&sort_accepted(&log.spans), ServerModel::fifo(4));
    // Each request that had to wait is followed by one that fails before the wait ends.
    let fit_with_failures = |took_ms: i64| {
        let waited = |it: &&ServiceTime| it.logged_ns() - it.service_ns > 20 * MILLISECOND;
        let failure = |time: &ServiceTime| Span {
            is_success: false,
            start_ns: time.span.start_ns + 1,
            end_ns: time.span.start_ns + took_ms * MS,
            ..time.span
        };
        let mut spans = log.spans.clone();
        spans.extend(times.iter().filter(waited).map(failure));
        fit_servers(&spans, MILLISECOND, stated(Some(4), None)).expect("possible")
    };
    let fit = fit_with_failures(1);
    assert_eq!(warning(&fit, stated(Some(4), None)), "");
    log.assert_service_time(&fit, 0.016);
    assert_eq!(fit_with_failures(20).model.workers, Some(4));
}

/// Each server gets 50 req/s, and its CPU completes a request every 12 ms.
#[test]
fn the_wait_for_a_core_is_removed() {
    // The expected wait is exact for random arrivals. Round robin spaces them more evenly, so too
    // much is removed at a single core.
    for (policy, cores, workers, limit, tolerance) in [
        ("random", 1.0, None, None, 0.02),
        ("round_robin", 1.0, Some(6), None, 0.07),
        ("round_robin", 4.0, None, Some(4.0), 0.02),
        ("round_robin", 0.5, None, Some(0.5), 0.05),
    ] {
        let server = format!(
            "concurrency = {}, cores = {cores}, cpu_time = '{}ms', {EXPONENTIAL}",
            workers.unwrap_or(1_000),
            12.0 * cores
        );
        let log = Log::simulate(&server, policy, 150.0, 6_000.0);
        let limits = StatedLimits {
            cores: limit,
            ..stated(workers, Some(12.0))
        };
        let fit = log.fit(limits);
        let model = (fit.model.workers, fit.model.cpu.map(|cpu| cpu.cores));
        assert_eq!(model, (workers, Some(cores)), "{server}");
        assert_eq!(warning(&fit, limits), "", "{server}");
        log.assert_service_time(&fit, tolerance);
        let from_means = fit_without_order(
            &log.spans,
            3,
            StatedLimits {
                cores: Some(cores),
                ..limits
            },
        );
        log.assert_service_time(&from_means.expect("possible"), 0.12);
    }
}

/// The CPU is 30% busy. From about 50%, one core explains the log of four equally well.
#[test]
fn more_cores_are_assumed_only_if_the_log_rules_out_one() {
    let assumed_cores = |cores: u32| {
        let server = format!(
            "concurrency = 1000, cores = {cores}, cpu_time = '{}ms', \
             service_time.lognormal = {{ mean = '50ms', cv = 0.3 }}",
            12 * cores
        );
        let fit = Log::simulate(&server, "random", 75.0, 6_000.0).fit(stated(None, Some(12.0)));
        fit.model.cpu.expect("stated").whole_cores()
    };
    assert_eq!(assumed_cores(1), 1);
    assert!((2..=4).contains(&assumed_cores(4)));
}

#[test]
fn a_limit_that_was_not_stated_is_reported() {
    let server = format!("concurrency = 64, cores = 1, cpu_time = '15ms', {EXPONENTIAL}");
    let log = Log::simulate(&server, "round_robin", 150.0, 6_000.0);
    let limits = stated(Some(64), None);
    assert_ne!(warning(&log.fit(limits), limits), "");
    // The order of the responses looks like a worker pool, which would overstate the capacity.
    let model = log.fit(StatedLimits::default()).model;
    assert_eq!(model.queueing_workers(), None);
}

#[test]
fn workers_are_rejected_if_most_of_a_mean_latency_would_be_queueing() {
    let fit = |in_flight| {
        let load = MeanLoad {
            latency_ns: 100e6,
            in_flight,
            servers: 1,
        };
        load.fit(stated(Some(1), None))
            .map(|(_, ns)| (ns / 1e6).round() as u32)
    };
    // An M/M/1 queue with `n` requests in flight has a latency of `n + 1` service times.
    assert_eq!([fit(1.0), fit(2.9)], [Ok(50), Ok(26)]);
    assert!(fit(3.1).is_err());
}

#[test]
fn shared_slots_replace_a_stated_cpu_only_if_it_leaves_delays_unexplained() {
    // The waits for this core look like those for about four shared slots.
    let server = "concurrency = 1000, cores = 1, cpu_time = '12ms', \
                  service_time.lognormal = { mean = '50ms', cv = 0.3 }";
    let log = Log::simulate(server, "random", 75.0, 6_000.0);
    let fit = log.fit(stated(None, Some(12.0)));
    assert!(fit.observed.is_some_and(|limit| limit.is_shared), "{fit:?}");
    assert_eq!((fit.model.workers, fit.model.cpu.is_some()), (None, true));
    // This process can use only one of the four cores whose utilization is stated.
    let log = Log::with_workers(ServerModel::shared(1), 0.6);
    let model = log.fit(stated(None, Some(12.5))).model;
    assert_eq!(model, ServerModel::shared(1));
}
