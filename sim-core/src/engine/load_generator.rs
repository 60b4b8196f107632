//! Generates the requests of a run without simulating it, so that they can be sent to a real system.

use crate::config::{BadResponse, Scenario};
pub use crate::messages::work::{Work, WorkFormat};
use crate::model::arrivals::TraceRecord;
use crate::node::traffic::{Arrival, Traffic};
use crate::params::RunParams;
use crate::util::ids::NodeId;
use crate::util::time::Nanos;

/// A request that the simulation generated.
#[derive(Clone, Copy, Debug)]
pub struct Request {
    /// When it arrives.
    pub at_ns: Nanos,
    /// The load balancer that receives it.
    pub node: NodeId,
    /// What determines its service time at any server.
    pub work: Work,
    /// Its request key.
    pub key: u64,
    /// Whether it is safe to repeat.
    pub is_idempotent: bool,
    /// How every server responds if it is a request of a `bad_requests` fault.
    pub bad_response: Option<BadResponse>,
}

/// Returns the requests of a run in order of arrival. Closed-loop clients send none.
///
/// `trace` has the requests if the scenario replays a trace.
pub fn generate(scenario: &Scenario, params: &RunParams, trace: &[TraceRecord]) -> Vec<Request> {
    let arrivals = &scenario.workload.arrivals;

    let mut requests = Vec::new();
    for node in params.context.node_ids() {
        let mut traffic = Traffic::new(params, arrivals, node);
        for (number, record) in (0..).zip(trace) {
            if params.traced_node(number, record) == node {
                traffic.feed(*record);
            }
        }
        let mut arrivals = Vec::new();
        traffic.take_before(params.limit_ns, &mut arrivals);
        let to_request = |arrival: &Arrival| Request {
            at_ns: arrival.at_ns,
            node,
            work: arrival.work,
            key: arrival.key,
            is_idempotent: params.is_idempotent(arrival.work, arrival.at_ns),
            bad_response: params.bad_response(arrival.work),
        };
        requests.extend(arrivals.iter().map(to_request));
    }
    requests.sort_by_key(|request| (request.at_ns, request.node));
    requests
}
