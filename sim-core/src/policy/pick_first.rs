//! gRPC's default: all requests of a load balancer go to one server until that is no longer eligible. O(1).
//!
//! Source: grpc-go `balancer/pickfirst`. A client connects to the first address that answers, and to another one only
//! when that connection breaks. Different from gRPC: the next server is drawn anew, not looked up in the list again.

use super::prelude::*;

settings! {
    pub struct PickFirstConfig {
        /// Each node has the servers in an order of its own, as many name servers give them. false: all nodes take
        /// the first one in the file.
        "shuffle" => shuffle: bool = true, Flag;
    }
}

impl Parameters for PickFirstConfig {
    fn build(&self, _: &Fleet, _: NodeId, _: &mut Stream) -> SelectionIndex {
        boxed(PickFirst {
            shuffle: self.shuffle,
            connected: None,
        })
    }
}

#[derive(Debug)]
struct PickFirst {
    shuffle: bool,
    connected: Option<u32>,
}

impl Policy for PickFirst {
    fn choose(&mut self, candidates: &Candidates<'_>, stream: &mut Stream) -> Option<ServerId> {
        let is_eligible = |server: &u32| candidates.is_eligible(*server, false);
        let server = self.connected.filter(is_eligible).or_else(|| {
            if self.shuffle {
                candidates.draw_eligible(false, stream)
            } else {
                candidates.eligible(false).next()
            }
        });
        // A server that is excluded from this selection only keeps its connection.
        if self.connected.is_none() || self.connected != candidates.excluded() {
            self.connected = server;
        }
        server.map(ServerId)
    }
}
