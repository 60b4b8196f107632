//! What a node estimates about each server and about the typical server.
//!
//! Times are measured in service times and loads in requests per slot, so no constant depends on
//! the speed or the size of a fleet. Only operations that IEEE 754 defines exactly are used.

use crate::policy::view::ServerState;
use crate::util::time::{Nanos, SECOND};

/// A reported excess load drains at the service rate: this many requests per slot and service time.
const DRAIN_RATE: f32 = 1.0;
/// Reported spare capacity fills at this rate. It is higher than [`DRAIN_RATE`] because the server
/// wins most comparisons at every node.
const FILL_RATE: f32 = 3.0;

/// Reported latencies are averaged over this many typical service times.
const REPORT_MEMORY: f32 = 100.0;
/// Largest weight of one report in that average. A report covers only about ten requests, however
/// long ago the previous one was sent.
const MAX_REPORT_WEIGHT: f32 = 0.25;
/// No server counts as more than this many times faster than the typical one. This limits the
/// traffic that a false report can attract.
const MAX_SPEEDUP: f32 = 4.0;
/// No report counts as more than this many times slower, so that an absurd one is soon forgotten.
const MAX_SLOWDOWN: f32 = 32.0;

/// Weight of one response in the node's mean response time of a server.
const RESPONSE_WEIGHT: f32 = 1.0 / 16.0;
/// A reported latency is raised to at least this fraction of the measured mean. The margin allows
/// for noise in the measurement.
const MEASURED_SHARE: f32 = 0.7;
/// One response counts as at most this many service times.
const MAX_RESPONSE_TIME: f32 = 6.0;
/// After this many service times, the lateness of the last response has half its weight.
const LATENESS_HALF_LIFE: f32 = 5.0;

/// Weight of one response in the failure rate of a server. After two failures in a row an idle
/// server counts as full.
const FAILURE_WEIGHT: f32 = 0.2;
/// A server with a higher failure rate never counts as faster than the typical one, because errors
/// are often quick. One failure stays below this rate, and two in a row exceed it.
const FAILING_RATE: f32 = 0.3;
/// A server is stalled if its in-flight requests have waited this many typical service times on
/// average, and it has not responded for as long. With exponential service times, a healthy server
/// takes that long for two requests in a billion.
const STALL_TIME: f32 = 20.0;
/// A failure rate falls from 1 to 0 in this many rounds of one request per server. Counting rounds
/// instead of time keeps the share of trial requests the same for any number of nodes.
const FAILURE_MEMORY: f64 = 250.0;
/// Keeps the ratio of failures to successes finite.
const MAX_FAILURE_RATE: f32 = 0.99;

/// The typical server is an average over about this many drawn servers.
const FLEET_SAMPLES: f32 = 64.0;
/// One server counts as at most this far above the typical load, in requests per slot.
const MAX_LOAD_STEP: f32 = 2.0;
/// Weight of the typical server. Servers up to twice as large or fast are drawn in proportion.
const TYPICAL_WEIGHT: f32 = 0.5;
/// Lowest draw weight. It keeps every server compared occasionally, so that recovery is noticed.
const MIN_WEIGHT: f32 = 0.02;

/// The load of a server according to the view.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Load {
    /// The server's capacity, at least 1.
    pub slots: f32,
    /// In-flight requests of this node per slot. Always exact.
    pub local: f32,
    /// Requests of other nodes per slot, as of the newest heartbeat.
    pub remote: f32,
}

impl Load {
    /// Converts a server's known state to per-slot loads.
    pub(crate) fn from_state(state: &ServerState) -> Self {
        let slots = f32::from(state.capacity.max(1));
        Self {
            slots,
            local: state.local_in_flight as f32 / slots,
            remote: f32::from(state.remote_load) / slots,
        }
    }
}

/// A node's estimates of one server.
#[derive(Clone, Debug)]
pub(crate) struct ServerEstimate {
    /// Probability that a draw of this server is accepted.
    pub weight: f32,
    /// Mean service time according to heartbeats; 0 before the first.
    reported_ns: f32,
    /// Number of heartbeats in `reported_ns`.
    reports: f32,
    /// When the last heartbeat in `reported_ns` was sent, in quanta.
    report_quantum: u32,
    /// Mean of the node's response times; 0 before the first.
    measured_ns: f32,
    /// The last response time, and when that response arrived; 0 before the first.
    last_response_ns: f32,
    responded_at_ns: Nanos,
    /// Mean time at which the in-flight requests were sent.
    mean_sent_ns: f64,
    /// The round in which the failure rate will have fallen to 0.
    failures_end_round: f64,
}

impl Default for ServerEstimate {
    fn default() -> Self {
        Self {
            weight: TYPICAL_WEIGHT,
            reported_ns: 0.0,
            reports: 0.0,
            report_quantum: 0,
            measured_ns: 0.0,
            last_response_ns: 0.0,
            responded_at_ns: 0,
            mean_sent_ns: 0.0,
            failures_end_round: 0.0,
        }
    }
}

impl ServerEstimate {
    /// Adds the newest heartbeat to the mean service time, unless it is already in it or its
    /// latency is not a positive number.
    pub(crate) fn read_report(
        &mut self,
        state: &ServerState,
        load: Load,
        fleet: &FleetEstimate,
        quantum_ns: Nanos,
    ) {
        let is_valid = state.latency_ns > 0.0 && state.latency_ns < f32::INFINITY;
        if state.sent_quantum <= self.report_quantum || !is_valid {
            return;
        }
        // Remove the queueing delay. Otherwise all nodes would mistake a queue for slowness, leave
        // the server together and return together.
        let service_ns = state.latency_ns / fast_max(load.local + load.remote, 1.0);
        let service_ns = fast_min(service_ns, MAX_SLOWDOWN * fleet.service_ns);
        let gap_ns = to_f32(Nanos::from(state.sent_quantum - self.report_quantum) * quantum_ns);
        self.report_quantum = state.sent_quantum;
        self.reports += 1.0;
        let weight = gap_ns / (gap_ns + REPORT_MEMORY * fleet.service_ns);
        let weight = fast_max(fast_min(weight, MAX_REPORT_WEIGHT), 1.0 / self.reports);
        self.reported_ns += weight * (service_ns - self.reported_ns);
    }

    /// Returns the estimated service time, or `None` before the first heartbeat or response and
    /// while the server is failing and looks fast.
    pub(crate) fn service_ns(&self, fleet: &FleetEstimate) -> Option<f32> {
        let service_ns = fast_max(self.reported_ns, MEASURED_SHARE * self.measured_ns);
        let lowest_ns = if fleet.knows_service() {
            fleet.service_ns / MAX_SPEEDUP
        } else {
            1.0
        };
        let fails_fast = self.failure_rate(fleet) > FAILING_RATE && service_ns < fleet.service_ns;
        (service_ns > 0.0 && !fails_fast).then(|| fast_max(service_ns, lowest_ns))
    }

    /// Records a request that was sent at `at_ns`. `in_flight` includes this request.
    pub(crate) fn add_request(&mut self, at_ns: Nanos, in_flight: u32) {
        self.mean_sent_ns += (at_ns as f64 - self.mean_sent_ns) / f64::from(in_flight.max(1));
    }

    /// Estimates how long the request whose response arrived at `at_ns` spent at the server.
    ///
    /// It is exact for a single in-flight request. For several, their sum is exact. This spares the
    /// node a list of its requests.
    pub(crate) fn response_time_ns(&self, at_ns: Nanos, round_trip_ns: f32) -> f32 {
        fast_max(
            (at_ns as f64 - self.mean_sent_ns) as f32 - round_trip_ns,
            1.0,
        )
    }

    /// Records the response time of a successful request.
    pub(crate) fn add_response_time(
        &mut self,
        latency_ns: f32,
        at_ns: Nanos,
        fleet: &FleetEstimate,
    ) {
        (self.last_response_ns, self.responded_at_ns) = (latency_ns, at_ns);
        if self.measured_ns == 0.0 {
            self.measured_ns = if fleet.knows_service() {
                fleet.service_ns
            } else {
                latency_ns
            };
        }
        self.measured_ns += RESPONSE_WEIGHT * (latency_ns - self.measured_ns);
    }

    /// Returns by how many service times the last response was late (negative if early), discounted
    /// by its age.
    pub(crate) fn lateness(&self, at_ns: Nanos, service_ns: f32) -> f32 {
        if self.last_response_ns == 0.0 {
            return 0.0;
        }
        let age = to_f32(at_ns.saturating_sub(self.responded_at_ns)) / service_ns;
        let lateness = fast_min(self.last_response_ns / service_ns, MAX_RESPONSE_TIME) - 1.0;
        lateness / (1.0 + age / LATENESS_HALF_LIFE)
    }

    /// Returns whether the server appears to hang. This is detected long before a request times
    /// out.
    pub(crate) fn is_stalled(&self, in_flight: u32, at_ns: Nanos, fleet: &FleetEstimate) -> bool {
        let limit_ns = STALL_TIME * fleet.service_ns;
        in_flight > 0
            && (at_ns as f64 - self.mean_sent_ns) as f32 > limit_ns
            && to_f32(at_ns.saturating_sub(self.responded_at_ns)) > limit_ns
    }

    /// Returns the fraction of recent attempts that failed.
    pub(crate) fn failure_rate(&self, fleet: &FleetEstimate) -> f32 {
        let rate = (self.failures_end_round - fleet.rounds) as f32 / FAILURE_MEMORY as f32;
        fast_min(fast_max(rate, 0.0), MAX_FAILURE_RATE)
    }

    /// Updates the failure rate with the outcome of one attempt.
    pub(crate) fn add_outcome(&mut self, failed: bool, fleet: &FleetEstimate) {
        let rate = self.failure_rate(fleet);
        let rate = rate + FAILURE_WEIGHT * (f32::from(failed) - rate);
        self.failures_end_round = fleet.rounds + f64::from(rate) * FAILURE_MEMORY;
    }

    /// Returns by how much the failure rate exceeds the fleet's. Errors that all servers share are
    /// no reason to avoid one of them.
    pub(crate) fn excess_failure_rate(&self, fleet: &FleetEstimate) -> f32 {
        fast_max(self.failure_rate(fleet) - fleet.failure_rate, 0.0)
    }
}

/// The typical server: moving averages over the servers that were drawn.
#[derive(Clone, Debug)]
pub(crate) struct FleetEstimate {
    /// The typical service time, approximately a geometric mean. It is a placeholder before the
    /// first sample.
    pub service_ns: f32,
    service_samples: f32,
    /// Mean of [`Load::remote`].
    pub remote: f32,
    /// Mean of [`Load::local`].
    local: f32,
    /// The share of the load that other nodes cause: 0 with a single node.
    pub remote_share: f32,
    /// Slots divided by slowness, times the success rate.
    throughput: f32,
    samples: f32,
    /// Failure rate averaged over drawn servers, not over requests. Otherwise traffic to failing
    /// servers would raise it until they looked normal and attracted even more.
    failure_rate: f32,
    /// Requests that the node has sent, divided by the number of servers that it selects from.
    pub rounds: f64,
}

impl Default for FleetEstimate {
    fn default() -> Self {
        Self {
            service_ns: SECOND as f32,
            service_samples: 0.0,
            remote: 0.0,
            local: 0.0,
            remote_share: 0.0,
            throughput: 1.0,
            samples: 0.0,
            failure_rate: 0.0,
            rounds: 0.0,
        }
    }
}

impl FleetEstimate {
    fn knows_service(&self) -> bool {
        self.service_samples > 0.0
    }

    /// Adds a drawn server to the moving averages.
    pub(crate) fn add_server(
        &mut self,
        load: Load,
        service_ns: Option<f32>,
        throughput: f32,
        failure_rate: f32,
    ) {
        self.samples = fast_min(self.samples + 1.0, FLEET_SAMPLES);
        let weight = 1.0 / self.samples;
        self.remote += weight * fast_min(load.remote - self.remote, MAX_LOAD_STEP);
        self.local += weight * fast_min(load.local - self.local, MAX_LOAD_STEP);
        self.failure_rate += weight * (failure_rate - self.failure_rate);
        // An idle fleet has no remote share.
        self.remote_share = self.remote / (self.remote + self.local + 1e-3);
        match service_ns {
            Some(service_ns) if !self.knows_service() => {
                // `throughput` was computed from the placeholder, so it is left out.
                (self.service_ns, self.service_samples) = (service_ns, 1.0);
                self.throughput = load.slots;
                return;
            }
            Some(service_ns) => {
                self.service_samples = fast_min(self.service_samples + 1.0, FLEET_SAMPLES);
                // Close to the logarithm of the ratio, but bounded: outliers have little influence.
                let step = 2.0 * (service_ns - self.service_ns) / (service_ns + self.service_ns);
                self.service_ns *= 1.0 + step / (self.service_samples + 1.0);
            }
            None => {}
        }
        self.throughput += weight * (throughput - self.throughput);
    }

    /// Returns the probability of accepting a draw of a server with this throughput.
    pub(crate) fn weight(&self, throughput: f32) -> f32 {
        fast_max(
            fast_min(TYPICAL_WEIGHT * throughput / self.throughput, 1.0),
            MIN_WEIGHT,
        )
    }

    /// Predicts the current load from other nodes, given that it was `reported` `age` service times
    /// ago. The prediction moves toward the typical load at the rate at which all nodes together
    /// act on the same report.
    pub(crate) fn predict_remote(&self, reported: f32, age: f32) -> f32 {
        let drained = reported - DRAIN_RATE * age;
        let filled = reported + FILL_RATE * age;
        fast_max(fast_min(self.remote, filled), drained)
    }
}

/// Like `f32::min` for numbers that are not NaN, in one instruction instead of six.
pub(crate) fn fast_min(a: f32, b: f32) -> f32 {
    if a < b { a } else { b }
}

/// Like `f32::max` for numbers that are not NaN.
fn fast_max(a: f32, b: f32) -> f32 {
    if a > b { a } else { b }
}

/// Converts a duration through `i64`, because processors convert signed integers in one instruction
/// and unsigned ones in several.
pub(crate) fn to_f32(duration_ns: Nanos) -> f32 {
    duration_ns.cast_signed() as f32
}
