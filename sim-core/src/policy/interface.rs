//! The trait that a policy implements, and the component that holds a policy.

use std::any::Any;
use std::ops::{Deref, DerefMut};

use bevy_ecs::prelude::Component;

use super::algorithms::lowest_latency::LowestLatency;
use super::algorithms::random::RandomConfig;
use super::algorithms::round_robin::RoundRobin;
use super::algorithms::two_choices::TwoChoices;
use super::common::per_set::PerSetPolicy;
use super::common::slow_start_cap::SlowStartCap;
use super::prelude::*;
use super::view::View;

/// A load-balancing policy, with its state at one load balancer.
///
/// Only [`choose`](Self::choose) is required. The `on_*` methods report events, in order of
/// simulated time. Some events are simulated only if [`Parameters::requirements`] asks for them.
///
/// Each load balancer has a separate instance, created by [`Parameters::build`]. A load balancer
/// that crashes loses its instance and builds a new one when it restarts.
///
/// # Example
///
/// ```
/// use sim_core::policy::prelude::*;
/// use sim_core::{PolicyHarness, Simulation};
///
/// settings! {
///     /// Settings of the `fewest_requests` policy, which has none.
///     pub struct FewestRequests {}
/// }
///
/// impl Parameters for FewestRequests {
///     fn build(&self, _: &PolicyContext, _: NodeId, _: &mut SimRng) -> PolicyState {
///         boxed(self.clone())
///     }
/// }
///
/// impl Policy for FewestRequests {
///     fn choose(&mut self, candidates: &Candidates<'_>, _: &mut SimRng) -> Option<ServerId> {
///         let servers = candidates.eligible(Gate::Off);
///         servers.min_by_key(|&server| candidates.load(server))
///     }
/// }
///
/// let mut harness = PolicyHarness::new(FewestRequests::default(), 2, 4);
/// assert_eq!(harness.send(), Some(ServerId(0)));
/// assert_eq!(harness.send(), Some(ServerId(1)));
///
/// let scenario = r#"
///     name = "example"
///     duration = "2s"
///     policy = "fewest_requests"
///     workload.arrivals.poisson.rate = "100/s"
///     servers = [{ count = 4, concurrency = 2, service_time.constant.mean = "10ms" }]
/// "#;
/// let policy = CustomPolicy::new("fewest_requests", "The least load.", FewestRequests::default());
/// let run = Simulation::builder(scenario).custom_policy(policy).run()?;
/// assert_eq!(run.metrics().value(sim_core::MetricId::ErrorRate), Some(0.0));
/// # Ok::<(), sim_core::SimulationError>(())
/// ```
///
/// # Determinism
///
/// A run must give the same result for the same seed on any number of threads. An implementation
/// must therefore take all random numbers from the [`SimRng`] that it is given. It must not read
/// the system clock, depend on the iteration order of a `HashMap`, or share mutable state with
/// other load balancers.
pub trait Policy: Any + std::fmt::Debug + Send + Sync {
    /// Selects the server for a request.
    ///
    /// The server must be eligible ([`Candidates::is_eligible`]); debug builds check this. If the
    /// policy returns `None`, the scenario's `on_no_server` setting decides what happens to the
    /// request.
    ///
    /// A selection is not always followed by a request, and the load balancer may select again at
    /// the same moment. Count requests in [`on_send`](Self::on_send), not here.
    fn choose(&mut self, candidates: &Candidates<'_>, stream: &mut SimRng) -> Option<ServerId>;

    /// Called instead of [`choose`](Self::choose) for a request whose sticky session has a server.
    /// Returns whether the request may go there. If not, `choose` selects another server.
    ///
    /// Only a policy that [detects failures](Parameters::detects_failures) needs to implement this.
    fn accept_sticky(&mut self, _candidates: &Candidates<'_>, _server: ServerId) -> bool {
        true
    }

    /// Called after every change of what the load balancer knows about `server`, other than a
    /// request that was sent or has ended. Examples are a newer heartbeat, the load report in a
    /// response, and the start or end of an ejection. The server may be unavailable afterward.
    ///
    /// Heartbeats that arrive at the same moment are merged in no fixed order, and outdated ones
    /// are not passed on. The policy's state must therefore depend only on the newest heartbeat of
    /// each server.
    fn on_state_change(&mut self, _server: ServerId, _state: &ServerState) {}

    /// Returns whether [`on_state_change`](Self::on_state_change) needs the heartbeats that change
    /// only the load, latency or capacity of an available server. Those are nearly all heartbeats,
    /// so a policy that reads no load saves time by returning `false`. It may still get some of them.
    fn tracks_reports(&self) -> bool {
        true
    }

    /// Called after a request was sent to `server`, including retries and requests that the policy
    /// did not route. [`ServerState::local_in_flight`] already includes the request.
    fn on_send(&mut self, _server: ServerId, _state: &ServerState, _at_ns: Nanos) {}

    /// Called after a request to `server` ended, whether it succeeded, failed or was abandoned.
    /// [`ServerState::local_in_flight`] no longer includes the request.
    ///
    /// If the server rejected the request, the load balancer marks the server as full immediately
    /// after this call.
    fn on_response(&mut self, _server: ServerId, _state: &ServerState, _response: &AttemptResult) {}

    /// Returns until when the policy avoids `server` because it has detected a failure itself, of which
    /// the view knows nothing. The time is in the past if the policy is ready to try the server again, and 0 if
    /// the policy considers the server healthy. Returns `None` if the policy never detects failures.
    /// Only metrics, animations and zone rules ask.
    fn marked_down_until_ns(&self, _server: ServerId) -> Option<Nanos> {
        None
    }

    /// Returns how often the priority levels have entered panic mode. The engine implements this.
    #[doc(hidden)]
    fn level_panics(&self) -> u64 {
        0
    }

    /// Returns whether the priority level of `server` is in panic mode and gets requests. The engine
    /// implements this.
    #[doc(hidden)]
    fn is_level_in_panic(&self, _server: ServerId) -> bool {
        false
    }

    /// Called when a load signal arrives: the response to a probe, or a signal that
    /// [`Parameters::requirements`] asked servers to send.
    fn on_load_signal(&mut self, _signal: &SignalMessage, _at_ns: Nanos) {}

    /// Appends the servers to probe to `targets`. Each of them responds with a load signal.
    ///
    /// This is called after the first attempt of each request, if the policy sets
    /// [`Requirements::probes`].
    fn select_probe_targets(
        &mut self,
        _candidates: &Candidates<'_>,
        _stream: &mut SimRng,
        _targets: &mut Vec<ServerId>,
    ) {
    }
}

/// The policy instance of one load balancer. It dereferences to [`Policy`].
///
/// The most common policies have their own variants to avoid dynamic dispatch. Use [`boxed`] for
/// any other policy.
#[derive(Component, Debug)]
#[non_exhaustive]
pub enum PolicyState {
    /// The `lowest_latency` policy.
    #[doc(hidden)]
    LowestLatency(LowestLatency),
    /// The `random` policy, which has no state besides its settings.
    #[doc(hidden)]
    Random(RandomConfig),
    /// The `round_robin` policy.
    #[doc(hidden)]
    RoundRobin(RoundRobin),
    /// The `two_choices` policy with a fixed number of choices.
    #[doc(hidden)]
    TwoChoices(TwoChoices),
    /// A policy that [`boxed`] has wrapped.
    Boxed(Box<dyn Policy>),
}

/// Evaluates `$body` with `$policy` bound to the concrete policy in a [`PolicyState`]. This costs
/// one branch; calls in `$body` are then dispatched statically unless the policy is boxed.
macro_rules! with_policy {
    ($state:expr, $policy:ident => $body:expr) => {
        match $state {
            $crate::policy::PolicyState::LowestLatency($policy) => $body,
            $crate::policy::PolicyState::Random($policy) => $body,
            $crate::policy::PolicyState::RoundRobin($policy) => $body,
            $crate::policy::PolicyState::TwoChoices($policy) => $body,
            $crate::policy::PolicyState::Boxed($policy) => {
                let $policy = &mut **$policy;
                $body
            }
        }
    };
}
pub(crate) use with_policy;

/// Wraps a policy as the return value of [`Parameters::build`].
pub fn boxed(policy: impl Policy) -> PolicyState {
    PolicyState::Boxed(Box::new(policy))
}

impl PolicyState {
    /// Returns the load balancer's policy if it is a `P`, for a system that tells it what a message has brought. The result is
    /// `None` for another policy, and also under a zone rule or with priorities, where a load balancer has several instances.
    pub fn get_mut<P: Policy>(&mut self) -> Option<&mut P> {
        let policy: &mut dyn Any = &mut **self;
        if policy.is::<SlowStartCap>() {
            return policy.downcast_mut::<SlowStartCap>()?.policy.get_mut();
        }
        policy.downcast_mut()
    }

    /// Builds the run's policy for load balancer `node`, drawing any random initial state from
    /// `stream`. If the servers are divided into sets, each set gets a separate instance.
    pub(crate) fn new(context: &PolicyContext, node: NodeId, stream: &mut SimRng) -> Self {
        match &context.sets {
            None => (context.policy.build(context, node, stream)).with_slow_start(context),
            Some(sets) => boxed(PerSetPolicy::new(context, sets, node, stream)),
        }
    }

    /// Adds the cap of [`SlowStartRule::Capped`] to an instance of the run's policy, if it needs one.
    pub(crate) fn with_slow_start(self, context: &PolicyContext) -> Self {
        match (context.slow_start_ns, context.policy.slow_start()) {
            (Some(window_ns), SlowStartRule::Capped | SlowStartRule::CappedByLoad) => {
                boxed(SlowStartCap::new(context, window_ns, self))
            }
            _ => self,
        }
    }

    /// Loads into the CPU cache the data that the next `arrivals` selections will probably read.
    #[inline]
    pub(crate) fn prefetch_for_selections(&self, view: &View, stream: &SimRng, arrivals: usize) {
        if let Self::TwoChoices(policy) = self {
            policy.prefetch(view, stream, arrivals);
        }
    }
}

impl Deref for PolicyState {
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

impl DerefMut for PolicyState {
    fn deref_mut(&mut self) -> &mut Self::Target {
        with_policy!(self, policy => policy)
    }
}
