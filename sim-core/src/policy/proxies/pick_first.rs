//! gRPC's default policy: sends all requests to one server until it is no longer eligible.
//!
//! A gRPC client connects to the first address that responds, and moves to another only when that
//! connection breaks. Unlike gRPC, this policy draws the next server afresh instead of walking the
//! same shuffled list again.
//!
//! Cost: O(1). Source: grpc-go `balancer/pickfirst`.

use crate::policy::prelude::*;

settings! {
    /// Settings of the `pick_first` policy, which comes from gRPC.
    pub struct PickFirstConfig {
        /// Give each load balancer the servers in a random order, as many DNS servers do. If false,
        /// all load balancers use the first server in the file.
        "shuffle" => shuffle: bool = true, Flag;
    }
}

impl Parameters for PickFirstConfig {
    /// A server gets all requests of a load balancer or none.
    fn slow_start(&self) -> SlowStartRule {
        SlowStartRule::Ignored
    }

    fn build(&self, _: &PolicyContext, _: NodeId, _: &mut SimRng) -> PolicyState {
        boxed(PickFirst {
            shuffle: self.shuffle,
            connected: None,
        })
    }
}

#[derive(Debug)]
struct PickFirst {
    shuffle: bool,
    connected: Option<ServerId>,
}

impl Policy for PickFirst {
    fn choose(&mut self, candidates: &Candidates<'_>, stream: &mut SimRng) -> Option<ServerId> {
        let is_eligible = |server: &ServerId| candidates.is_eligible(*server, Gate::Off);
        let server = self.connected.filter(is_eligible).or_else(|| {
            if self.shuffle {
                candidates.draw_eligible(Gate::Off, stream)
            } else {
                candidates.eligible(Gate::Off).next()
            }
        });
        // Keep the connection if its server is excluded from this one selection only.
        if self.connected.is_none() || self.connected != candidates.excluded() {
            self.connected = server;
        }
        server
    }
}
