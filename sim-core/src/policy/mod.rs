//! Policies: how a load balancer selects a server for a request.
//!
//! A policy sees [`Candidates`], the load balancer's view at one moment, and never a server.
//! **To add one**, write a file with its parameters ([`Parameters`]) and its state ([`Policy`]), and add
//! a line to [`registry`]. A program that uses this crate passes it as a [`registry::CustomPolicy`] instead.

mod custom; // policies from outside this crate
pub mod fleet; // what it knows before the first heartbeat
mod presets;
pub mod registry; // the list of policies
pub mod settings; // reads `[policy]`
pub mod view; // what a load balancer knows about the servers // defaults of real systems

mod adaptive; // the same order of criteria without herding
mod c3;
mod expression;
mod join_idle_queue;
mod lazy_min_heap; // the min-heap with lazy invalidation
mod least_loaded; // the least loaded of all
mod lowest_latency;
mod peak_ewma;
mod pick_first; // one server until it fails
mod prequal;
mod random;
pub mod ranking; // servers in the order of a key
mod round_robin;
mod two_choices; // written in the scenario

mod edf_weighted_round_robin; // earliest deadline first
mod fast_weighted_round_robin; // rules of HAProxy
mod least_connections;
mod least_connections_in_turns;
mod least_request;
mod least_time;
mod members; // the servers by position
mod nginx; // rules of NGINX, and its policies:
mod ring_random;
mod smooth_weighted_round_robin;
mod static_stride;
mod weighted_random;
mod weighted_two_choices;
mod weights; // configured or reported

mod keyed; // policies that hash the request's key:
mod maglev;
mod ring_hash;

mod cache_aware;
mod prompts; // what servers probably remember, and policies that follow it:
mod score;

mod by_set; // any policy, over servers in priority levels or zones
pub mod fallback; // the fallback server

#[cfg(test)]
pub use lowest_latency::tie_step;
pub use registry::{Growth, Needs, Parameters};

use std::ops::{Deref, DerefMut};

use bevy_ecs::prelude::Component;

use crate::messages::Report;
use by_set::BySet;
use lowest_latency::LowestLatency;
use prelude::*;
use random::RandomConfig;
use ranking::Watch;
use round_robin::RoundRobin;
use two_choices::TwoChoices;
use view::View;

/// What a policy file needs.
pub mod prelude {
    pub use super::fleet::Fleet;
    pub use super::registry::{CustomPolicy, Growth, Needs, Parameters};
    pub use super::settings::Gate;
    pub use super::view::{BLIND_DRAWS, Candidates, ServerState};
    pub use super::{Policy, SelectionIndex, boxed};
    pub use crate::base::ids::{NodeId, ServerId};
    pub use crate::base::rng::{Rng, RngExt, Stream, below};
    pub use crate::base::time::{MILLISECOND, Nanos, SECOND};
    pub use crate::document::checker::{Checker, SERVER_COUNTS};
    pub use crate::document::error::ErrorMessage;
    pub use crate::document::kinds::{
        Flag, OneOf, Or, POSITIVE_TIME, TIME, Within, Words, above, at_least, count,
    };
    pub use crate::document::settings::settings;
    pub use crate::messages::attempt_result::{AttemptResult, Status};
    pub use crate::messages::load_signal::{Listeners, NoteKind, Notice, SignalMessage};
}

/// The state of a policy at one load balancer.
///
/// Events come in the order of simulated time. A load balancer that crashes loses its policy with all state.
pub trait Policy: std::fmt::Debug + Send + Sync {
    /// Selects an eligible server, or none. Random numbers come from `stream` only.
    ///
    /// The load balancer may select again at the same moment without sending anything.
    fn choose(&mut self, candidates: &Candidates<'_>, stream: &mut Stream) -> Option<ServerId>;

    /// Loads into the cache what the next `arrivals` selections will probably read.
    fn touch_ahead(&self, _view: &View, _stream: &Stream, _arrivals: usize) {}

    /// Loads into the cache what `on_report` will read for these heartbeats.
    fn touch_servers(&self, _reports: &[Report]) {}

    /// For policies that keep servers in order: notes those that the next three methods are called for. A policy with
    /// one of these methods of its own does it there.
    fn watch(&mut self) -> Option<&mut Watch> {
        None
    }

    /// A heartbeat was merged, or the known state of the server changed in another way.
    ///
    /// Heartbeats of one moment come in no fixed order, and outdated ones are not passed on:
    /// the state kept must depend on the newest heartbeat only.
    fn on_report(&mut self, server: ServerId, state: &ServerState) {
        if let Some(watch) = self.watch() {
            watch.note_report(server, state);
        }
    }

    /// A request was sent to `server`; `state.own` includes it.
    fn on_send(&mut self, server: ServerId, _state: &ServerState, _at_ns: Nanos) {
        if let Some(watch) = self.watch() {
            watch.note(server);
        }
    }

    /// A request to `server` ended, with any result; `state.own` no longer includes it. If the server
    /// rejected it, the load balancer marks the server as full right after this call.
    fn on_response(&mut self, server: ServerId, state: &ServerState, response: &AttemptResult) {
        if let Some(watch) = self.watch() {
            watch.note_response(server, state, response);
        }
    }

    /// A load signal arrived.
    fn on_note(&mut self, _note: &SignalMessage, _at_ns: Nanos) {}

    /// For policies with [`Needs::prompts`]: what the next selection is for, as demand bits for [`Fleet::parts`].
    fn ask(&mut self, _prompt: u64) {}

    /// Where some servers only read prompts: whether the next selections are among the others. The policy of each of the two
    /// sets is told once.
    fn ask_for_decoder(&mut self, _: bool) {}

    /// For policies with [`Needs::prompts`]: a request begins (`true`) or ends to be at a server.
    fn on_prompt(&mut self, _: ServerId, _prompt: u64, _begins: bool) {}

    /// For policies with [`Needs::probes`], after the first attempt of each request: adds the servers to probe
    /// to `out`. Each responds with a load signal.
    fn probes(&mut self, _: &Candidates<'_>, _: &mut Stream, _out: &mut Vec<ServerId>) {}
}

/// The policy of one load balancer. The most frequent ones are called without dynamic dispatch.
#[derive(Component, Debug)]
pub enum SelectionIndex {
    LowestLatency(LowestLatency),
    Random(RandomConfig),
    RoundRobin(RoundRobin),
    TwoChoices(TwoChoices),
    Boxed(Box<dyn Policy>),
}

/// Runs `$body` with `$policy` bound to the policy inside: one branch, then static dispatch.
macro_rules! with_policy {
    ($index:expr, $policy:ident => $body:expr) => {
        match $index {
            $crate::policy::SelectionIndex::LowestLatency($policy) => $body,
            $crate::policy::SelectionIndex::Random($policy) => $body,
            $crate::policy::SelectionIndex::RoundRobin($policy) => $body,
            $crate::policy::SelectionIndex::TwoChoices($policy) => $body,
            $crate::policy::SelectionIndex::Boxed($policy) => {
                let $policy = &mut **$policy;
                $body
            }
        }
    };
}
pub(crate) use with_policy;

pub fn boxed(policy: impl Policy + 'static) -> SelectionIndex {
    SelectionIndex::Boxed(Box::new(policy))
}

impl SelectionIndex {
    /// The policy of the run at one load balancer. It may draw its first state from `stream`.
    pub fn new(fleet: &Fleet, node: NodeId, stream: &mut Stream) -> Self {
        match &fleet.sets {
            None => fleet.policy.build(fleet, node, stream),
            Some(sets) => boxed(BySet::new(fleet, sets, node, stream)),
        }
    }
}

impl Deref for SelectionIndex {
    type Target = dyn Policy;

    fn deref(&self) -> &Self::Target {
        match self {
            Self::LowestLatency(policy) => policy,
            Self::Random(policy) => policy,
            Self::RoundRobin(policy) => policy,
            Self::TwoChoices(policy) => policy,
            Self::Boxed(policy) => &**policy,
        }
    }
}

impl DerefMut for SelectionIndex {
    fn deref_mut(&mut self) -> &mut Self::Target {
        with_policy!(self, policy => policy)
    }
}

#[cfg(test)]
mod tests;
