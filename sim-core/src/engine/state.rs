//! The data of a tick.
//!
//! An entity is a *shard* (a range of servers) or a *node* (a load balancer). bevy stores each component of one kind of
//! entity as an array, in the order of spawning; the phases use these arrays as slices.

use bevy_ecs::prelude::*;
use rayon::join;

use super::autoscale::Autoscaler;
use super::clock::Clock;
use super::event_loop::EventLoop;
use super::observations::Observations;
use crate::base::ids::NodeId;
use crate::base::rng::{Purpose, Stream};
use crate::base::time::Nanos;
use crate::config::setup::Setup;
use crate::messages::Responses;
use crate::node::counters::{NodeCounters, WorkerBuffers};
use crate::node::gossip::GossipState;
use crate::node::health::HealthRules;
use crate::node::member::Cluster;
use crate::node::peer_messages::{PeerInbox, PeerOutbox};
use crate::node::reachable::ActualState;
use crate::node::requests::InFlight;
use crate::node::roster::NodeStatuses;
use crate::node::sessions::LastServers;
use crate::node::trace_feed::TraceFeed;
use crate::node::traffic::Traffic;
use crate::policy::SelectionIndex;
use crate::policy::view::View;
use crate::server::heartbeats::Heartbeats;
use crate::server::{Servers, Snapshot};

/// Declares the components of one kind of entity: slices over all entities, references for one, and the query.
macro_rules! components {
    ($all:ident, $one:ident, $query:ident { $($column:ident: $component:ty),+ $(,)? }) => {
        pub struct $all<'a> { $(pub $column: &'a mut [$component],)+ }

        pub struct $one<'a> { $(pub $column: &'a mut $component,)+ }

        pub type $query = ($(&'static mut $component,)+);

        impl<'a> $all<'a> {
            /// All entities of a kind have the same components, so the query has exactly one chunk.
            pub fn bind(query: &'a mut Query<'_, '_, $query>) -> Option<Self> {
                let ($($column,)+) = query.contiguous_iter_mut().ok()?.next()?;
                Some(Self { $($column: ContiguousMut::bypass_change_detection_split($column).0,)+ })
            }

            #[allow(clippy::len_without_is_empty, reason = "there is always one")]
            pub const fn len(&self) -> usize {
                [$(self.$column.len(),)+][0]
            }

            // Most columns of an entity are not used.
            #[inline(always)]
            pub fn one(&mut self, i: usize) -> $one<'_> {
                $one { $($column: &mut self.$column[i],)+ }
            }

            /// The same. The compiler then knows that all columns are equally long, and checks one index for all.
            #[inline(always)]
            pub fn aligned(&mut self) -> $all<'_> {
                let len = self.len();
                $all { $($column: &mut self.$column[..len],)+ }
            }

            fn split_at(&mut self, count: usize) -> ($all<'_>, $all<'_>) {
                $(let $column = self.$column.split_at_mut(count);)+
                ($all { $($column: $column.0,)+ }, $all { $($column: $column.1,)+ })
            }

            pub fn for_each(&mut self, parallel: bool, work: &(impl Fn(usize, $one<'_>) + Sync)) {
                if !parallel {
                    let mut all = self.aligned();
                    return (0..all.len()).for_each(|i| work(i, all.one(i)));
                }
                let mut tasks = vec![(); self.len()];
                self.for_workers(0, &mut tasks, &|first, all, ()| {
                    (0..all.len()).for_each(|i| work(first + i, all.one(i)));
                });
            }

            /// One task per worker, each with as many entities. `first`: index of the first one.
            pub fn for_workers<L: Send>(
                &mut self,
                first: usize,
                workers: &mut [L],
                work: &(impl Fn(usize, &mut $all<'_>, &mut L) + Sync),
            ) {
                if let [worker] = workers {
                    return work(first, self, worker);
                }
                let half = workers.len() / 2;
                let cut = self.len() * half / workers.len();
                let (left_workers, right_workers) = workers.split_at_mut(half);
                let (mut left, mut right) = self.split_at(cut);
                join(
                    || left.for_workers(first, left_workers, work),
                    || right.for_workers(first + cut, right_workers, work),
                );
            }
        }
    };
}

components!(
    Shards,
    Shard,
    ShardQuery { servers: Servers, responses: Responses, heartbeats: Heartbeats }
);

components!(
    Nodes,
    Node,
    NodeQuery {
        wake: Wake,
        view: View,
        index: SelectionIndex,
        in_flight: InFlight,
        traffic: Traffic,
        streams: NodeStreams,
        meters: NodeCounters,
        peer_mail: PeerInbox,
        peer_out: PeerOutbox,
        gossip: GossipState,
        cluster: Cluster,
        health: HealthRules,
    }
);

#[derive(Resource)]
pub struct Run {
    pub setup: Setup,
    pub clock: Clock,
    pub roster: NodeStatuses,
    pub trace: TraceFeed,
    pub workers: Vec<WorkerBuffers>,
    pub observations: Observations,
    /// By server, in control runs: the state that the nodes know.
    pub oracle: Vec<Snapshot>,
    pub truth: ActualState,
    /// What clients know.
    pub cookies: LastServers,
    pub autoscalers: Vec<Autoscaler>,
    /// In place of the request phases.
    pub event_loop: Option<EventLoop>,
}

pub struct Tick<'a> {
    pub run: &'a mut Run,
    pub shards: Shards<'a>,
    pub nodes: Nodes<'a>,
}

/// When a load balancer next has anything to do by itself. Who gives it more to do in another phase sets 0.
#[derive(Component, Clone, Copy, Debug, Default)]
pub struct Wake {
    /// For requests [ns].
    pub requests_ns: Nanos,
    /// For its health rules.
    pub rules_quantum: u64,
}

#[derive(Component, Debug)]
pub struct NodeStreams {
    pub policy: Stream,
    /// Delays to the servers.
    pub network: Stream,
    pub backoff: Stream,
}

impl NodeStreams {
    pub fn new(setup: &Setup, node: NodeId) -> Self {
        Self {
            policy: setup.node_stream(Purpose::Policy, node),
            network: setup.node_stream(Purpose::NetworkOut, node),
            backoff: setup.node_stream(Purpose::Backoff, node),
        }
    }
}
