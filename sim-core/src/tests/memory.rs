//! What is refused because memory is short. `lbsim`'s own tests measure whether the estimate is true.

use super::fleet;
use crate::report::memory;

const LARGE: &str = "policy = ['random', 'lowest_latency']
    nodes.count = 50
    servers.0.count = 20000";

#[test]
fn the_key_that_needs_too_much_memory_is_named() {
    let run = memory::estimate(&fleet(LARGE));
    // Two policies: two runs a replication. Ten results stay beside the last run.
    let results = run.bytes + 10 * run.result_bytes;
    for (change, memory_bytes, key) in [
        ("", 20 << 20, Some("nodes.count")),
        ("", 1 << 30, None),
        ("\nnodes.count = 1", 4 << 20, Some("servers.0.count")),
        ("\nreplications = 5", results, None),
        ("\nreplications = 6", results, Some("replications")),
        (
            "\ntarget.success_rate = 0.1\nreplications_max = 6",
            results,
            Some("replications_max"),
        ),
    ] {
        let error = memory::error(&fleet(&format!("{LARGE}{change}")), memory_bytes);
        assert_eq!(error.map(|error| error.key).as_deref(), key, "{change}");
    }
}

/// What piles up at one server because of the keys, and where the queue has an end.
#[test]
fn queues_are_known_before_they_grow() {
    let hot = "policy = 'ring_hash'\nworkload.keys = { uniform = { count = 1 } }\ndrain = '0s'";
    for (changes, least, most) in [
        // 2800 a second come for 4 s, and one server of 10 does 400.
        (hot, 9_600 * 200, 9_600 * 500),
        (&format!("{hot}\nservers.0.backlog = 100"), 0, 180_000),
        (
            &format!("{hot}\npolicy = {{ ring_hash = {{ hash_balance_factor = 125 }} }}"),
            0,
            180_000,
        ),
        (
            "workload.arrivals.poisson.rate = '200%'\ndrain = '0s'",
            16_000 * 80,
            16_000 * 200,
        ),
    ] {
        let found = memory::estimate(&fleet(changes)).queues_bytes;
        assert!((least..=most).contains(&found), "{changes}: {found}");
    }
}
