//! The list of policies, and what a policy says about itself.

use std::fmt::Debug;
use std::ops::{Deref, DerefMut};

use super::prelude::*;
use super::presets;
use crate::document::settings::Settings;

pub use super::custom::CustomPolicy;
pub use super::lowest_latency::LatencyTies;
pub use super::presets::{PRESETS, Preset, PresetPolicy, SYSTEMS, Setting, System, Variant};

/// What a policy needs besides heartbeats and its own in-flight counts. The rest is not simulated and costs nothing.
#[expect(clippy::struct_excessive_bools, reason = "they are independent")]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Needs {
    /// It cannot do without what heartbeats tell.
    pub heartbeats: bool,
    /// Load signals that servers send by themselves.
    pub notes: Option<Notice>,
    /// Where there are no heartbeats, load balancers ask for the same signals so often [ns].
    pub poll_ns: Option<Nanos>,
    /// Load signals with responses.
    pub feedback: bool,
    /// Probes: see [`super::Policy::probes`].
    pub probes: bool,
    /// Counters of completed requests in load signals that come with responses or heartbeats.
    pub counters: bool,
    pub keys: bool,
    /// What requests ask for: see [`super::Policy::on_prompt`].
    pub prompts: bool,
    /// What servers tell about their memory.
    pub memory: Option<Listeners>,
    /// The time when the request was sent, in every response.
    pub timed_answers: bool,
}

impl Needs {
    /// Servers send more than heartbeats and responses.
    pub const fn messages(self) -> bool {
        self.notes.is_some() || self.feedback || self.probes || self.memory.is_some()
    }
}

/// How the time of a selection grows with the number of servers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Growth {
    /// Not at all, or logarithmically.
    Small,
    Linear,
}

/// The parameters of a policy. `Default` is what a scenario gets that sets none.
pub trait Parameters: Settings + Debug + Send + Sync {
    /// Checks what concerns more than one value.
    fn check(&self, _checker: &mut Checker) {}

    fn needs(&self) -> Needs {
        Needs::default()
    }

    fn growth(&self) -> Growth {
        Growth::Small
    }

    /// Whether it finds out by itself which servers have failed. Then, if it finds none of one priority level fit, those of
    /// the next are used.
    fn judges_servers(&self) -> bool {
        false
    }

    /// Whether views correct reported loads by the load balancer's own requests since.
    fn corrects_own_sends(&self) -> bool {
        true
    }

    /// Whether it scales the weights of servers in slow start ([`super::Candidates::weight_share`]). For other
    /// policies only a part of the selections of such a server stand.
    fn scales_weights(&self) -> bool {
        false
    }

    /// The policy of one load balancer. It may draw its first state from `stream`.
    fn build(&self, fleet: &Fleet, node: NodeId, stream: &mut Stream) -> SelectionIndex;
}

macro_rules! registry {
    ($($module:ident::$parameters:ident as $kind:ident, $([$origin:literal])? $about:literal;)*) => {
        $(pub use super::$module::$parameters;)*

        /// A policy and its parameters.
        #[derive(Clone, Debug, PartialEq)]
        pub enum PolicyConfig {
            $($kind($parameters),)*
            /// With the defaults of a real system, and a name of its own.
            Preset(PresetPolicy),
            /// From outside this crate.
            Custom(CustomPolicy),
        }

        pub const POLICIES: &[(&str, &str)] = &[$((stringify!($module), concat!($($origin, ": ",)? $about))),*];

        impl PolicyConfig {
            pub fn named(name: &str) -> Option<Self> {
                match name {
                    $(stringify!($module) => Some(Self::$kind($parameters::default())),)*
                    _ => None,
                }
            }

            pub const fn name(&self) -> &'static str {
                match self {
                    $(Self::$kind(_) => stringify!($module),)*
                    Self::Preset(preset) => preset.name,
                    Self::Custom(policy) => policy.name,
                }
            }

            /// Describes how the policy selects a server, without the proxy that it comes from.
            /// In the list of policies, that origin is the optional text in brackets.
            pub fn mechanism(&self) -> &'static str {
                match self {
                    $(Self::$kind(_) => $about,)*
                    Self::Preset(preset) => preset.policy.mechanism(),
                    Self::Custom(policy) => policy.about,
                }
            }
        }

        impl Deref for PolicyConfig {
            type Target = dyn Parameters;

            fn deref(&self) -> &Self::Target {
                match self {
                    $(Self::$kind(parameters) => parameters,)*
                    Self::Preset(preset) => &**preset.policy,
                    Self::Custom(policy) => &*policy.parameters,
                }
            }
        }

        impl DerefMut for PolicyConfig {
            fn deref_mut(&mut self) -> &mut Self::Target {
                match self {
                    $(Self::$kind(parameters) => parameters,)*
                    Self::Preset(preset) => &mut **preset.policy,
                    Self::Custom(policy) => &mut *policy.parameters,
                }
            }
        }
    };
}

// Module, parameters, variant of `PolicyConfig`, and description. The name in scenario files is that of the module.
#[rustfmt::skip]
registry! {
    lowest_latency::LowestLatencyConfig as LowestLatency, "The seed rule: available, then below capacity, then lowest mean latency.";
    random::RandomConfig as Random, "A uniformly random eligible server.";
    round_robin::RoundRobinConfig as RoundRobin, "Eligible servers in turn.";
    two_choices::TwoChoicesConfig as TwoChoices, "The least loaded of a few servers drawn at random.";
    weighted_random::WeightedRandomConfig as WeightedRandom, "An eligible server drawn in proportion to its weight.";
    smooth_weighted_round_robin::SmoothWeightedRoundRobinConfig as SmoothWeightedRoundRobin, ["NGINX's default"] "weighted turns, evenly spread; weights fall with failures.";
    edf_weighted_round_robin::EdfWeightedRoundRobinConfig as EdfWeightedRoundRobin, ["Envoy's round robin"] "weighted turns by earliest deadlines.";
    static_stride::StaticStrideConfig as StaticStride, ["gRPC's weighted round robin"] "turns at fixed strides.";
    least_request::LeastRequestConfig as LeastRequest, ["Envoy's and gRPC's"] "fewest own requests of a few drawn, or by weight a request.";
    ring_random::RingRandomConfig as RingRandom, ["HAProxy's default from 3.3"] "the lighter of two drawn from a hash ring, or nobody if it is full.";
    weighted_two_choices::WeightedTwoChoicesConfig as WeightedTwoChoices, ["NGINX's random two"] "the lighter of two different servers drawn by weight.";
    least_connections_in_turns::LeastConnectionsInTurnsConfig as LeastConnectionsInTurns, ["NGINX's least connections"] "the fewest own requests by weight of all.";
    least_time::LeastTimeConfig as LeastTime, ["NGINX's least time"] "own response times by load, in coarse steps.";
    peak_ewma::PeakEwmaConfig as PeakEwma, ["Finagle's and Linkerd's"] "the lower latency times load of two, quick to see peaks.";
    prequal::PrequalConfig as Prequal, "Prequal: responses to probes, the fastest of those not hot, else the least loaded.";
    c3::C3Config as C3, "C3: of a few the lowest score of response time, service time and estimated queue.";
    join_idle_queue::JoinIdleQueueConfig as JoinIdleQueue, "Join-Idle-Queue: idle servers tell one node each, which sends them its next requests.";
    ring_hash::RingHashConfig as RingHash, "By key: consistent hashing on a ring, with an optional bound on load.";
    maglev::MaglevConfig as Maglev, "By key: Maglev's table, with an optional bound on load.";
    least_connections::LeastConnectionsConfig as LeastConnections, ["HAProxy's least connections"] "the fewest own requests by weight of all, the next one included.";
    fast_weighted_round_robin::FastWeightedRoundRobinConfig as FastWeightedRoundRobin, ["HAProxy's round robin"] "weighted turns at fixed distances.";
    cache_aware::CacheAwareConfig as CacheAware, ["smg's and sglang's"] "the server that had the beginning of the prompt first, unless the load is too uneven.";
    score::ScoreConfig as Score, "The best sum of weighted values: what the server remembers, its queue, own requests and others.";
    pick_first::PickFirstConfig as PickFirst, ["gRPC's default"] "one server for all requests, another one when it fails.";
    expression::ExpressionConfig as Expression, "Your own: the lowest value of an expression over what is known of a server.";
    adaptive::AdaptiveConfig as Adaptive, "Available, then below capacity, then fast, from aged heartbeats and own responses. Does not herd.";
}

impl PolicyConfig {
    /// The policy, preset or system of this name, with all defaults.
    pub fn called(name: &str) -> Option<Self> {
        Self::named(name).or_else(|| presets::called(name, None, &[]))
    }

    /// What it does, in a sentence; of a preset its system.
    pub fn about(&self) -> &'static str {
        match self {
            Self::Custom(policy) => policy.about,
            Self::Preset(PresetPolicy { of, policy, .. }) => Preset::named(of)
                .map(|preset| preset.system)
                .or_else(|| System::of(of).map(|system| system.title))
                .unwrap_or_else(|| policy.about()),
            policy => {
                let listed = POLICIES.iter().find(|(name, _)| *name == policy.name());
                listed.map_or("", |(_, about)| about)
            }
        }
    }

    /// The preset, system or policy that it is, whatever the scenario calls it.
    pub const fn kind(&self) -> &'static str {
        match self {
            Self::Preset(preset) => preset.of,
            policy => policy.name(),
        }
    }

    /// The same policy under another name.
    #[must_use]
    pub fn renamed(self, name: &'static str) -> Self {
        let of = self.name();
        Self::Preset(match self {
            Self::Preset(preset) => PresetPolicy { name, ..preset },
            policy => PresetPolicy {
                name,
                of,
                policy: Box::new(policy),
                variant: None,
            },
        })
    }

    /// The policy without the name that a preset or the scenario gave it.
    pub fn plain(&self) -> &Self {
        match self {
            Self::Preset(preset) => preset.policy.plain(),
            policy => policy,
        }
    }
}
