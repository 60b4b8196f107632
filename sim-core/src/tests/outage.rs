//! Checks that a total outage does not cost a scan of all servers for each retry.

use super::base_scenario_with;
use crate::engine::simulation::{Options, Simulation};
use crate::node::requests::InFlight;

/// The attempts time out after the node has noticed the outage. Without `only_full`, only their retries
/// ask whether any server is up.
#[test]
fn a_retry_remembers_a_total_outage() {
    for (retries, is_remembered) in [(0, false), (1, true)] {
        let scenario = base_scenario_with(&format!(
            "policy = 'lowest_latency'\nduration = '2s'\nbalancers.count = 1\n\
             on_no_server.queue.only_full = false\n\
             retries = {{ max = {retries} }}\n\
             timeouts.attempt = '600ms'\n\
             faults = [{{ at = '1s', crash = {{ servers = '100%', mode = 'hang' }} }}]"
        ));
        let mut simulation = Simulation::new(&scenario, 0, Options::default()).expect("no trace");
        while simulation.step().expect("no system fails") {}
        let world = simulation.world();
        let mut nodes = world.try_query::<&InFlight>().expect("a fleet has nodes");
        let node = nodes.single(world).expect("there is one node");
        assert_eq!(node.waiting.last_outage.is_some(), is_remembered);
    }
}
