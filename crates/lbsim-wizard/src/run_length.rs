//! Chooses how long a generated scenario runs.

/// The durations to choose from, in seconds. The shortest leaves room for the faults that the
/// README injects, and for an outage of several seconds to show.
const DURATIONS_S: [u32; 4] = [30, 60, 120, 300];

/// Requests that a run should have. Five such runs have 1,000 requests above the 99th percentile.
const MIN_REQUESTS_PER_RUN: f64 = 20_000.0;

/// Returns the shortest duration, in seconds, that gives a run enough requests. If the rate is not
/// known yet, returns the shortest duration of all.
pub fn duration_s(requests_per_s: Option<f64>) -> u32 {
    let [shortest, .., longest] = DURATIONS_S;
    let Some(requests_per_s) = requests_per_s else {
        return shortest;
    };
    DURATIONS_S
        .into_iter()
        .find(|duration_s| f64::from(*duration_s) * requests_per_s >= MIN_REQUESTS_PER_RUN)
        .unwrap_or(longest)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_run_is_the_shortest_one_with_enough_requests() {
        assert_eq!(duration_s(None), 30);
        for (rate, expected) in [(667.0, 30), (666.0, 60), (200.0, 120), (0.1, 300)] {
            assert_eq!(duration_s(Some(rate)), expected, "{rate}");
        }
    }
}
