//! Measures how evenly the requests are spread over the servers at one instant.

use crate::metrics::run_result::SpreadResult;
use crate::server::ServerSnapshot;

/// Adds one sample to `result`: the ratio of the highest load to the mean, and whether a request is
/// queued while a server has a free slot. Only servers that accept new requests count.
pub(crate) fn record(
    servers: &[ServerSnapshot],
    is_queued_at_node: bool,
    result: &mut SpreadResult,
) {
    let servers = servers.iter().filter(|server| server.takes_requests());
    let loads = servers
        .clone()
        .map(|server| u128::from(server.active + server.waiting));
    let count = loads.clone().count() as u128;
    let requests = loads.clone().sum::<u128>();
    let scaled_max_ppm = loads.max().unwrap_or(0) * count * 1_000_000;
    let is_queued = is_queued_at_node || servers.clone().any(|server| server.waiting > 0);
    let has_free_slot = servers
        .clone()
        .any(|server| server.active < server.capacity);
    result.samples += 1;
    result.loaded += u64::from(requests > 0);
    result.max_over_mean_sum_ppm += scaled_max_ppm.checked_div(requests).unwrap_or(0);
    result.queued_while_idle += u64::from(is_queued && has_free_slot);
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::messages::Lifecycle;

    #[test]
    fn only_servers_that_take_requests_are_compared() {
        let server = |(active, waiting, (up, lifecycle))| ServerSnapshot {
            active,
            waiting,
            capacity: 2,
            lifecycle,
            latency_ns: 0.0,
            up,
            busy_per_core_ns: None,
        };
        let serving = (true, Lifecycle::Serving);
        let down = (false, Lifecycle::Serving);
        let draining = (true, Lifecycle::Draining);

        for (servers, ratio_ppm, queued_while_idle) in [
            (
                vec![(2, 4, serving), (1, 0, serving), (2, 0, serving)],
                2_000_000,
                1,
            ),
            (vec![(2, 1, serving), (2, 1, serving)], 1_000_000, 0),
            // One server queues, and no other takes requests.
            (
                vec![(2, 4, serving), (0, 0, down), (0, 0, draining)],
                1_000_000,
                0,
            ),
            (
                vec![(1, 0, serving), (2, 9, draining), (0, 0, serving)],
                2_000_000,
                0,
            ),
            (vec![(0, 0, serving), (0, 0, serving)], 0, 0),
        ] {
            let servers: Vec<ServerSnapshot> = servers.into_iter().map(server).collect();
            let mut result = SpreadResult::default();
            record(&servers, false, &mut result);

            let loaded = u64::from(ratio_ppm > 0);
            let expected = SpreadResult {
                samples: 1,
                loaded,
                max_over_mean_sum_ppm: ratio_ppm,
                queued_while_idle,
            };
            assert_eq!(result, expected, "{servers:?}");
        }
    }
}
