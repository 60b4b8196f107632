//! Fleets behind fleets in the reference engine: one queue of events for each.

use super::{Event, Missing, Reference};
use crate::base::ids::ServerId;
use crate::base::time::Nanos;
use crate::config::Scenario;
use crate::config::setup::zones::nodes_of_callers;
use crate::node::traffic::Arrival;
use crate::server::event::calls::{Call, answer_to};

/// Who calls whom. Lists are by number of the fleet.
struct Ways {
    hop_ns: Nanos,
    callers: Vec<Option<usize>>,
    called_by_group: Vec<Vec<usize>>,
    /// Load balancers in the fleet by calling server.
    nodes: Vec<Vec<u32>>,
}

impl Ways {
    fn new(fleets: &[Reference<'_>], scenario: &Scenario) -> Self {
        let callers = scenario.behind.iter().map(|fleet| Some(fleet.caller));
        let callers: Vec<_> = std::iter::once(None).chain(callers).collect();
        let nodes = |(fleet, caller): (&Reference<'_>, &Option<usize>)| {
            let setup = fleet.setup;
            let front = fleets[caller.unwrap_or_default()].setup;
            nodes_of_callers(setup.nodes, setup.zones.as_ref(), front)
        };
        let nodes = fleets.iter().zip(&callers).map(nodes).collect();
        let called_by_group = scenario.called_by_group();
        Self {
            hop_ns: scenario.hop_ns(),
            callers,
            called_by_group,
            nodes,
        }
    }

    /// Carries what a fleet has for the others.
    fn carry(&self, fleets: &mut [Reference<'_>], number: usize) {
        let fleet = &mut fleets[number];
        let calls = std::mem::take(&mut fleet.events.calls);
        let ended: Vec<_> = fleet
            .nodes
            .iter_mut()
            .flat_map(|node| node.ended.drain(..))
            .collect();
        if let Some(caller) = self.callers[number] {
            for (at_ns, caller_name, outcome) in ended {
                let called = Event::Called {
                    caller: caller_name,
                    status: answer_to(outcome),
                };
                fleets[caller].events.add(at_ns + self.hop_ns, called);
            }
        }
        for Call {
            at_ns,
            caller,
            demand,
        } in calls
        {
            let group = fleets[number].setup.group_of(ServerId(caller.number));
            let called = self.called_by_group[number][group];
            let Reference { setup, events, .. } = &mut fleets[called];
            if let Some(demand) = demand {
                let key = setup.key_of_call(demand);
                let arrival = Arrival {
                    at_ns,
                    demand,
                    key,
                    session: caller,
                };
                let node = self.nodes[called][caller.number as usize];
                events.add(at_ns, Event::Call { node, arrival });
            } else {
                events.add(at_ns + self.hop_ns, Event::HangUp { caller });
            }
        }
    }
}

/// Runs until the fleet in front is done; returns when that was [ns].
pub fn run(fleets: &mut [Reference<'_>], scenario: &Scenario) -> Result<Nanos, Missing> {
    let ways = Ways::new(fleets, scenario);
    let quantum_ns = fleets[0].setup.ticks.quantum_ns;
    for quantum in 0.. {
        let at_ns = quantum * quantum_ns;
        if fleets[0].is_over(at_ns) {
            return Ok(at_ns);
        }
        for number in 0..fleets.len() {
            let begun = fleets[number].begin(quantum, at_ns);
            begun.map_err(|missing| (number, missing))?;
            ways.carry(fleets, number);
        }
        loop {
            // Of simultaneous events, those of the fleet in front come first.
            let next = fleets
                .iter()
                .zip(0..)
                .map(|(fleet, number)| (fleet.events.next_ns(), number));
            let (_, number) = next.min().expect("there is a fleet");
            let event = fleets[number].events.take_before(at_ns + quantum_ns);
            let Some(event) = event else { break };
            fleets[number].handle(event);
            ways.carry(fleets, number);
        }
    }
    unreachable!("a run has a limit")
}
