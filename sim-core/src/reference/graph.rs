//! The main loop of the reference engine, which also passes calls between the fleets of a
//! multi-tier system. Each fleet has its own event queue.

use super::{Event, NewChanges, Reference};
use crate::config::Scenario;
use crate::config::params::zones::nodes_of_callers;
use crate::model::origin::{CallerId, Origin};
use crate::node::traffic::Arrival;
use crate::server::event::calls::Call;
use crate::util::time::Nanos;

/// Describes which fleet calls which. Each vector is indexed by fleet.
struct CallGraph {
    /// The delay of responses from each fleet and of cancellations to it.
    hops_ns: Vec<Nanos>,
    /// The fleets that each fleet calls.
    callees: Vec<Vec<usize>>,
    /// The servers that can call each fleet, as pairs of fleet and server ID. The called fleet
    /// knows a server by its index in this list.
    calling_servers: Vec<Vec<(usize, u32)>>,
    /// The node that each of those servers sends its calls to.
    nodes: Vec<Vec<u32>>,
}

impl CallGraph {
    fn new(fleets: &[Reference<'_>], scenario: &Scenario) -> Self {
        let servers = |&fleet: &usize| (0..fleets[fleet].params.servers).map(move |id| (fleet, id));
        let calling_servers = |fleet| scenario.callers(fleet).iter().flat_map(servers).collect();
        let nodes = |fleet: usize| {
            let (params, callers) = (fleets[fleet].params, scenario.callers(fleet).iter());
            let callers = callers.map(|&caller| &fleets[caller].params.context);
            nodes_of_callers(params.nodes, params.zones.as_ref(), callers)
        };
        let all = || 0..fleets.len();
        Self {
            hops_ns: all()
                .map(|fleet| scenario.service(fleet).hop_ns())
                .collect(),
            callees: all().map(|fleet| scenario.callees(fleet)).collect(),
            calling_servers: all().map(calling_servers).collect(),
            nodes: all().map(nodes).collect(),
        }
    }

    /// Delivers the calls, cancellations and responses that a fleet has produced for other fleets.
    fn deliver(&self, fleets: &mut [Reference<'_>], fleet_index: usize) {
        let fleet = &mut fleets[fleet_index];
        let calls = std::mem::take(&mut fleet.events.calls);
        let ended_calls: Vec<_> = fleet
            .nodes
            .iter_mut()
            .flat_map(|node| node.ended_calls.drain(..))
            .collect();
        for (at_ns, CallerId { server, call }, status) in ended_calls {
            let (fleet, server) = self.calling_servers[fleet_index][server as usize];
            let caller = CallerId { server, call };
            let at_ns = at_ns + self.hops_ns[fleet_index];
            fleets[fleet]
                .events
                .add(at_ns, Event::CallEnded { caller, status });
        }
        for Call {
            at_ns,
            caller,
            work,
            callee,
        } in calls
        {
            let callee = self.callees[fleet_index][usize::from(callee)];
            let mut servers = self.calling_servers[callee].iter();
            let server = servers.position(|&server| server == (fleet_index, caller.server));
            let server = server.expect("the fleet is a caller") as u32;
            let caller = CallerId { server, ..caller };
            let Reference { params, events, .. } = &mut fleets[callee];
            if let Some(work) = work {
                let key = params.key_of_call(work);
                let arrival = Arrival {
                    at_ns,
                    work,
                    key,
                    origin: Origin::Caller(caller),
                };
                let node = self.nodes[callee][server as usize];
                events.add(at_ns, Event::Call { node, arrival });
            } else {
                events.add(
                    at_ns + self.hops_ns[callee],
                    Event::CallerCanceled { caller },
                );
            }
        }
    }
}

/// Runs until the front fleet is done, and returns the end time.
pub(crate) fn run(fleets: &mut [Reference<'_>], scenario: &Scenario) -> Result<Nanos, NewChanges> {
    let graph = CallGraph::new(fleets, scenario);
    let quantum_ns = fleets[0].params.ticks.quantum_ns;
    for quantum in 0.. {
        let at_ns = quantum * quantum_ns;
        if fleets[0].is_over(at_ns) {
            return Ok(at_ns);
        }
        for fleet_index in 0..fleets.len() {
            fleets[fleet_index]
                .control_step(quantum, at_ns)
                .map_err(|changes| NewChanges {
                    fleet: fleet_index,
                    changes,
                })?;
            graph.deliver(fleets, fleet_index);
        }
        loop {
            // Simultaneous events are handled in fleet order, front fleet first.
            let next = fleets
                .iter()
                .zip(0..)
                .map(|(fleet, fleet_index)| (fleet.events.next_ns(), fleet_index));
            let (_, fleet_index) = next.min().expect("there is a fleet");
            let event = fleets[fleet_index].events.take_before(at_ns + quantum_ns);
            let Some(event) = event else { break };
            fleets[fleet_index].handle(event);
            graph.deliver(fleets, fleet_index);
        }
    }
    unreachable!("a run has a limit")
}
