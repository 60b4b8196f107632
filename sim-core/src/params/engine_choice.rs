//! Chooses the fastest request loop that supports a scenario. `config/engine_needs.rs` lists the
//! features that rule out the fast path.
//!
//! [`choose_request_loop`] chooses one of four request loops. Only adding a system after a phase of
//! the requests changes that choice, from the event loop to batches.
//!
//! | [`Driver`] | Fast path | General loop |
//! |---|---|---|
//! | `EventLoop`, for small fleets | `event_loop/requests.rs`, `run_fast_path` | `event_loop/requests.rs`, `run_general_loop` |
//! | `Batches` | `selection/fast_path.rs` | `selection/request_lifecycle.rs` |

use super::RunParams;
use crate::config::Scenario;
use crate::util::time::seconds;

/// A fleet with at least this many arrivals per tick on average processes each tick in batches.
/// Their gain then outweighs the fixed cost of a tick.
const EVENT_LOOP_MAX_ARRIVALS_PER_TICK: f64 = 8.0;
/// The maximum number of nodes in the event loop, which scans them after every wakeup.
const EVENT_LOOP_MAX_NODES: u32 = 128;
/// The maximum number of nodes on the event loop's fast path, which scans them for every request.
const EVENT_LOOP_FAST_PATH_MAX_NODES: u32 = 16;

/// The code that moves the requests of a fleet. All choices give the same result, and the default
/// supports every scenario.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct RequestLoop {
    /// The systems of the `Requests` schedule.
    pub(crate) driver: Driver,
    /// Whether a node stores nothing about a request but a count. Otherwise it runs the general loop.
    pub(crate) is_fast_path: bool,
}

/// How the `Requests` schedule moves requests.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Driver {
    /// The systems `completion` and `selection` process each tick in batches.
    #[default]
    Batches,
    /// The system `event_loop` processes one event at a time, which is faster for small fleets.
    EventLoop,
}

/// What the caller of a run needs from its request loop, apart from the scenario's features.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct LoopNeeds {
    /// Only batches can use several threads, or stop after each tick.
    pub(crate) batches: bool,
    /// Only the general loop logs requests and samples attempts.
    pub(crate) general_loop: bool,
}

/// Sets the fastest request loop that supports `scenario` and `needs` in `params`, which must have
/// been derived from `scenario`.
pub(crate) fn choose_request_loop(scenario: &Scenario, params: &mut RunParams, needs: LoopNeeds) {
    let driver = if !needs.batches && fits_event_loop(scenario, params) {
        Driver::EventLoop
    } else {
        Driver::Batches
    };
    let is_fast_path = (driver == Driver::Batches || fits_event_loop_fast_path(scenario, params))
        && !needs.general_loop
        && !scenario.needs_general_loop();
    params.request_loop = RequestLoop {
        driver,
        is_fast_path,
    };
}

/// Returns whether the fleet is small enough for the event loop, and uses only features that it
/// supports. A trace without a stated rate has an unknown size.
fn fits_event_loop(scenario: &Scenario, params: &RunParams) -> bool {
    let arrivals_per_tick = scenario.arrivals_per_s() * seconds(params.context.ticks.tick_ns);
    params.fault_schedule.nodes.is_empty()
        && !scenario.has_network_fault(|fault| fault.is_cut() && fault.affects_tcp())
        && params.context.nodes <= EVENT_LOOP_MAX_NODES
        && arrivals_per_tick < EVENT_LOOP_MAX_ARRIVALS_PER_TICK
}

/// Returns whether attempts arrive in the order of sending, at servers that have no events of
/// their own, from few nodes.
fn fits_event_loop_fast_path(scenario: &Scenario, params: &RunParams) -> bool {
    !params.all_servers_need_event_model
        && !scenario.needs_event_model()
        && params.node_server.constant_ns().is_some()
        && !params.links().can_reorder_attempts()
        && params.context.nodes <= EVENT_LOOP_FAST_PATH_MAX_NODES
}

/// Returns for how many quanta heartbeats stay on time after a change: until every node has heard every
/// server twice. Returns `None` if they must always be on time.
pub(crate) fn settling_quanta(scenario: &Scenario, params: &RunParams) -> Option<u64> {
    // An animation shows single heartbeats.
    if !scenario.can_heartbeats_wait() || params.attempts_per_message.is_some() {
        return None;
    }
    let ticks = params.context.ticks;
    let interval_ns = ticks.round_up(scenario.heartbeat.interval_ns);
    Some(ticks.quantum_from(2 * interval_ns + params.broadcast_delay_ns()?))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::base_scenario_with;

    /// Returns the driver of a fleet without timeouts, and whether it takes the fast path.
    fn choose(changes: &str, needs: LoopNeeds) -> (Driver, bool) {
        let scenario = base_scenario_with(changes);
        let mut params = RunParams::new(&scenario, 0);
        choose_request_loop(&scenario, &mut params, needs);
        let chosen = params.request_loop;
        (chosen.driver, chosen.is_fast_path)
    }

    #[test]
    fn size_and_features_decide_the_request_loop() {
        // A tick lasts 0.5 ms.
        for (changes, expected) in [
            ("nodes.count = 16", (Driver::EventLoop, true)),
            ("nodes.count = 17", (Driver::EventLoop, false)),
            ("nodes.count = 128", (Driver::EventLoop, false)),
            ("nodes.count = 129", (Driver::Batches, true)),
            (
                "workload.arrivals.poisson.rate = '15999/s'",
                (Driver::EventLoop, true),
            ),
            (
                "workload.arrivals.poisson.rate = '16000/s'",
                (Driver::Batches, true),
            ),
            ("workload.timeout = '1s'", (Driver::EventLoop, false)),
            (
                "nodes.count = 129\nworkload.timeout = '1s'",
                (Driver::Batches, false),
            ),
        ] {
            assert_eq!(choose(changes, LoopNeeds::default()), expected, "{changes}");
        }
    }

    #[test]
    fn the_caller_can_require_batches_or_the_general_loop() {
        let choose = |batches, general_loop| {
            choose(
                "nodes.count = 1",
                LoopNeeds {
                    batches,
                    general_loop,
                },
            )
        };
        assert_eq!(choose(true, false), (Driver::Batches, true));
        assert_eq!(choose(false, true), (Driver::EventLoop, false));
    }
}
