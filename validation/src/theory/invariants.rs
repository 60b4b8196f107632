//! Invariants that every run must satisfy. The engine itself asserts the conservation of requests.

use sim_core::metrics::run_result::Counts;

use super::template::RunView;

/// Panics if a run of the case `name` violates an invariant.
pub fn check(name: &str, run: &RunView<'_>) {
    let require = |holds: bool, rule: &str| assert!(holds, "not true in {name}: {rule}");

    check_counts(run, require);
    check_latencies(run, require);
    check_busy_times(run, require);
}

/// Checks that the counts of the load balancers add up to those of the run.
fn check_counts(run: &RunView<'_>, require: impl Fn(bool, &str)) {
    let result = run.result;
    let mut total = Counts::default();
    let mut measured = Counts::default();
    for node in &result.nodes {
        total.add(&node.total);
        measured.add(&node.measured);
    }
    require(total == result.total, "load balancers have all requests");
    require(
        measured == result.measured,
        "load balancers have all measured requests",
    );
}

/// Checks that the latency histogram and the waiting times agree with the counters.
fn check_latencies(run: &RunView<'_>, require: impl Fn(bool, &str)) {
    let result = run.result;
    let responses = result.measured.with_latency();
    require(
        result.latency.count() == responses,
        "the histogram has all latencies",
    );

    let exact_ns = result.latency_sum_ns as f64 / responses as f64;
    let error_ns = (result.latency.to_hdr().mean() - exact_ns).abs();
    // A histogram bucket is narrower than 0.1% of its value.
    let is_mean_near = responses == 0 || error_ns <= 1e-3 * exact_ns + 1.0;
    require(is_mean_near, "the histogram has the mean latency");

    require(
        result.waited <= result.served,
        "requests that waited were served",
    );
    require(
        (result.waited == 0) == (result.wait_sum_ns == 0),
        "requests that waited have a wait",
    );
}

/// Checks that the servers were busy long enough for their work, and within their concurrency.
fn check_busy_times(run: &RunView<'_>, require: impl Fn(bool, &str)) {
    let RunView { scenario, result } = *run;
    let slots_by_server: Vec<u128> = scenario
        .servers
        .iter()
        .flat_map(|group| (0..group.count).map(|_| u128::from(group.concurrency)))
        .collect();
    let all_slots: u128 = slots_by_server.iter().sum();
    let window = scenario.window();

    let busy_ns: u128 = result.servers.iter().map(|server| server.busy_ns).sum();
    // Attempts that arrived in the window may be served after it.
    let later_ns = all_slots * u128::from(result.end_ns - window.end);
    // Allow 1 ns per request, because processor sharing rounds service times to whole nanoseconds.
    let max_service_ns = busy_ns + u128::from(result.served) + later_ns;
    require(
        result.service_sum_ns <= max_service_ns,
        "servers are busy while they serve",
    );

    let window_ns = u128::from(window.end - window.start);
    for (server, slots) in result.servers.iter().zip(slots_by_server) {
        require(
            server.busy_ns <= slots * window_ns,
            "the concurrency limits the busy time",
        );
    }
    for bin in &result.series {
        require(
            u128::from(bin.active) <= all_slots,
            "the concurrency limits the load",
        );
    }
}
