//! What holds in every run besides the conservation of requests, which the engine asserts itself.

use sim_core::model::result::Counts;

use super::experiment::RunView;

pub fn check(run: &RunView<'_>) {
    let (scenario, result) = (run.scenario, run.result);
    let (mut total, mut measured) = (Counts::default(), Counts::default());
    for node in &result.nodes {
        total.add(&node.total);
        measured.add(&node.measured);
    }
    let answered = result.measured.with_latency();
    // Buckets are less than a thousandth of their value wide.
    let exact_ns = result.latency_sum_ns as f64 / answered as f64;
    let error_ns = (result.latency.to_histogram().mean() - exact_ns).abs();
    let is_mean_near = answered == 0 || error_ns <= 1e-3 * exact_ns + 1.0;
    // With processor sharing, service times are rounded to whole nanoseconds.
    let busy_ns: u128 = result.servers.iter().map(|server| server.busy_ns).sum();
    let window = scenario.window();
    let window_ns = u128::from(window.end - window.start);
    let slots = scenario
        .servers
        .iter()
        .flat_map(|g| (0..g.count).map(|_| u128::from(g.capacity)));
    let all_slots: u128 = slots.clone().sum();
    // Attempts that arrived in the window may be served after it.
    let later_ns = all_slots * u128::from(result.end_ns - window.end);
    let most_service_ns = busy_ns + u128::from(result.served) + later_ns;
    let mut servers = result.servers.iter().zip(slots);
    for (holds, rule) in [
        (total == result.total, "load balancers have all requests"),
        (
            measured == result.measured,
            "load balancers have all measured requests",
        ),
        (
            result.latency.count() == answered,
            "the histogram has all latencies",
        ),
        (is_mean_near, "the histogram has the mean latency"),
        (
            result.waited <= result.served,
            "requests that waited were served",
        ),
        (
            (result.waited == 0) == (result.wait_sum_ns == 0),
            "requests that waited have a wait",
        ),
        (
            result.service_sum_ns <= most_service_ns,
            "servers are busy while they serve",
        ),
        (
            servers.all(|(s, slots)| s.busy_ns <= slots * window_ns),
            "slots limit the busy time",
        ),
        (
            result
                .series
                .iter()
                .all(|b| u128::from(b.active) <= all_slots),
            "slots limit the load",
        ),
    ] {
        assert!(holds, "not true in {}: {rule}", scenario.name);
    }
}
