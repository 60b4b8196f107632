//! The properties of a generated fleet, such as its kind of server, and how often the generator
//! draws each value.
//!
//! The number after each enum variant is its relative probability. These numbers reflect our
//! judgment of what is common, not a survey. Changing one changes the fleets of all seeds, and
//! needs a new [`VERSION`](crate::VERSION).

use serde::Serialize;
use sim_core::util::rng::{SimRng, uniform_below};

/// Declares an enum in which each variant has a relative probability. The constant `WEIGHTS` lists
/// the variants with their probabilities.
macro_rules! weighted {
    ($(#[$doc:meta])* $name:ident { $($(#[$variant_doc:meta])* $variant:ident: $weight:literal,)+ }) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
        #[serde(rename_all = "snake_case")]
        pub enum $name {
            $($(#[$variant_doc])* $variant,)+
        }

        impl $name {
            pub(super) const WEIGHTS: &[(Self, u32)] = &[$((Self::$variant, $weight),)+];
        }
    };
}

weighted! {
    /// What limits the throughput of a server.
    ServerKind {
        /// The server has a fixed number of workers that each run at full speed, as in a pre-fork
        /// server.
        Slots: 5,
        /// All requests in the server share its capacity, so each request slows down as more
        /// arrive.
        ProcessorSharing: 2,
        /// The server runs a pool of 32 or more threads on a few cores.
        ThreadPool: 4,
        /// The server is limited only by its one or two cores, and never reaches its concurrency
        /// limit.
        EventLoop: 3,
        /// The server runs a thread pool in a container whose CPU limit is not a whole number of
        /// cores.
        CpuLimit: 2,
        /// The server has a high concurrency limit, but its requests slow down long before it
        /// reaches that limit.
        Slowdown: 2,
        /// The server has a fixed number of workers and a cache. Requests that miss the cache take
        /// longer.
        Cache: 1,
    }
}

weighted! {
    /// What a server does with more requests than it can serve.
    Queue {
        /// The server's queue has no limit.
        Unbounded: 10,
        /// The server queues up to 128 requests.
        Long: 4,
        /// The server queues up to 16 requests.
        Short: 3,
        /// The server serves the newest request first, either always or only while its queue is
        /// long.
        Lifo: 1,
        /// The server rejects requests that have waited too long in its queue.
        Shedding: 1,
        /// The server crashes or fails its liveness probe if its queue gets very long.
        Restart: 1,
        /// The server has no queue, and rejects excess requests. Only fleets with
        /// [`Hazard::NewServers`] use this value.
        None: 0,
    }
}

weighted! {
    /// The distribution of service times.
    Costs {
        /// All requests take the same time.
        Constant: 1,
        /// Log-normal with a coefficient of variation of 0.3.
        Narrow: 3,
        /// Exponential.
        Exponential: 4,
        /// Log-normal with a coefficient of variation of 1.
        Lognormal: 5,
        /// Log-normal with a coefficient of variation of 2 or 3, or bounded Pareto.
        HeavyTail: 4,
        /// There are two kinds of request, and the rare kind takes 10 or 30 times as long.
        Mixed: 3,
    }
}

weighted! {
    /// How the servers differ.
    Mix {
        /// All servers are identical.
        Equal: 7,
        /// Half of the servers are slower, like older hardware.
        Generations: 4,
        /// A tenth of the servers are 3 or 8 times as fast as the others.
        FewFast: 1,
        /// Half of the servers have 2 or 4 times as many workers and cores.
        Sizes: 2,
        /// Noisy neighbors slow each server down from time to time.
        Neighbors: 2,
        /// Each server pauses from time to time, as for garbage collection.
        Pauses: 2,
        /// One server, or half of the servers, get 8 or 64 times as many threads as the others, but
        /// no more cores. Only fleets with [`Hazard::MisleadingLimits`] use this value.
        Limits: 0,
    }
}

weighted! {
    /// How well the configured server weights match the servers' capacities, if the servers differ
    /// in speed or size.
    Weights {
        /// All weights are 1.
        None: 5,
        /// The weights are proportional to the capacities.
        Exact: 4,
        /// The weight of one group is twice what it should be.
        Wrong: 1,
    }
}

weighted! {
    /// How load balancers learn the state of the servers.
    ///
    /// With `Discovery`, `Heartbeats` and `Polling`, responses carry no load report. The other
    /// variants set the scenario key `design`, and add a load report to each response.
    Design {
        /// Load balancers rely only on service discovery. Servers report nothing.
        Discovery: 7,
        /// Each heartbeat goes to every load balancer, and responses carry no report.
        Heartbeats: 4,
        /// Each load balancer polls every server, and responses carry no report.
        Polling: 2,
        /// Each heartbeat goes to every load balancer, and responses carry a load report too.
        Broadcast: 3,
        /// Each heartbeat goes to one load balancer, and gossip spreads it.
        Gossip: 2,
        /// Each load balancer uses a third of the servers.
        Subsets: 4,
        /// Only a few load balancers receive a server's heartbeats. They gossip any change of the
        /// server's status to the others.
        Monitors: 2,
        /// A central registry receives the heartbeats, and pushes status changes to the load
        /// balancers.
        Registry: 2,
        /// Each load balancer sends health checks to every server.
        HealthChecks: 2,
    }
}

impl Design {
    /// Returns whether servers send heartbeats.
    pub(super) const fn has_heartbeats(self) -> bool {
        !matches!(self, Self::Discovery | Self::HealthChecks)
    }

    /// Returns whether fleets of this design have outlier detection.
    pub(super) const fn ejects(self) -> bool {
        matches!(
            self,
            Self::Gossip | Self::Monitors | Self::Registry | Self::HealthChecks
        )
    }
}

weighted! {
    /// The traffic pattern. With `Ramp` and `Diurnal`, [`Properties::load`] is the peak load. With
    /// `Burst`, it is the load outside the burst.
    Arrivals {
        /// Requests arrive independently of each other, at a constant mean rate.
        Poisson: 14,
        /// Requests arrive at equal intervals.
        Constant: 1,
        /// Requests arrive as with `Poisson`, but the rate jumps to 130% of the capacity for a
        /// short time.
        Burst: 2,
        /// The request rate doubles during the run.
        Ramp: 1,
        /// The request rate follows a sine wave.
        Diurnal: 1,
        /// Each client waits for a response before it sends its next request.
        ClosedLoop: 2,
    }
}

weighted! {
    /// The single fault or deployment that happens during the run. Most faults affect a tenth of
    /// the servers, rounded up.
    Event {
        /// There is no fault or deployment.
        None: 24,
        /// Some servers take 3 to 50 times as long per request.
        Slow: 3,
        /// Servers return errors immediately, for some or all requests.
        FailFast: 3,
        /// Servers exit, and recover later.
        Crash: 2,
        /// Servers accept requests but never respond.
        Hang: 2,
        /// Servers freeze, and resume later.
        Pause: 1,
        /// Servers crash and recover repeatedly.
        Flap: 1,
        /// Half of the load balancers cannot reach some servers.
        Partition: 1,
        /// Servers report a tenth of their load.
        FalseReports: 1,
        /// The heartbeats of half of the servers are two intervals late.
        LateReports: 1,
        /// A load balancer crashes, and restarts without what it had learned about the servers.
        BalancerCrash: 1,
        /// All servers restart, a tenth at a time.
        RollingRestart: 3,
        /// Servers are added, and others are removed later.
        Replace: 2,
    }
}

weighted! {
    /// What affects the path of a request apart from the policy, such as zones or sticky sessions.
    Routing {
        /// Every load balancer gets the same traffic and reaches all servers equally fast.
        Plain: 20,
        /// A few load balancers get most of the traffic.
        Skewed: 2,
        /// The fleet spans two zones, with a network delay between them.
        Zones: 2,
        /// Network delays vary, and a fifth of the heartbeats are lost.
        Lossy: 1,
        /// Opening a connection to a server takes half of the mean service time.
        Handshakes: 1,
        /// Sessions are sticky: the policy selects a server only once per session of about five
        /// requests.
        Sticky: 1,
        /// The policy selects a server only once per long-lived connection.
        Connections: 1,
    }
}

weighted! {
    /// What the load balancers do about failures and slow responses, apart from the policy.
    Resilience {
        /// The load balancers take no extra measures.
        None: 10,
        /// The load balancers use active health checks and slow start.
        HealthChecks: 3,
        /// The load balancers eject a server after consecutive failures.
        OutlierDetection: 2,
        /// The load balancers retry a failed request once, within a retry budget.
        Retries: 3,
        /// The load balancers send a second attempt if a request takes longer than the p95 latency.
        Hedging: 1,
    }
}

/// A situation that is designed to mislead a policy that learns from responses or load reports. To
/// create it, the generator overrides some of the fleet's random properties.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Hazard {
    /// The fleet keeps all of its random properties.
    None,
    /// A request takes 1 or 2 ms, which is about as long as the network round trip.
    ShortRequests,
    /// The servers are spread over two zones, but all load balancers are in the same zone. A
    /// request takes 1 to 5 ms.
    OneZone,
    /// Half of the servers are slow, fail, crash or hang.
    ManyFaulty,
    /// A third of the servers have a short fault, which ends before the measurement starts.
    AfterFault,
    /// Servers respond immediately without doing the work, and the load balancers see a success.
    WrongResponses,
    /// Servers are added during the run, while load reports are frequent. Each server has 100
    /// workers and no queue, so it rejects requests as soon as it gets too many.
    NewServers,
    /// Some servers report a concurrency limit that is far above their capacity.
    MisleadingLimits,
}

impl Hazard {
    /// Returns the misleading situation, if any, for the fleet with this `seed`. Each situation
    /// occurs once in every 30 consecutive seeds.
    pub(super) const fn of_seed(seed: u32) -> Self {
        match seed % 30 {
            2 => Self::NewServers,
            5 => Self::ShortRequests,
            11 => Self::OneZone,
            14 => Self::MisleadingLimits,
            17 => Self::ManyFaulty,
            23 => Self::AfterFault,
            29 => Self::WrongResponses,
            _ => Self::None,
        }
    }
}

/// The properties that characterize a generated fleet. Each field is a column of `fleets.csv`.
#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
pub struct Properties {
    /// What limits the throughput of a server.
    pub kind: ServerKind,
    /// The initial number of servers.
    pub servers: u32,
    /// The number of load balancers.
    #[serde(rename = "balancers")]
    pub nodes: u32,
    /// The arrival rate, in percent of the capacity of the healthy fleet.
    pub load: u32,
    /// The mean service time on a server with `speed = 1`.
    pub service_ms: u32,
    /// What a server does with more requests than it can serve.
    pub queue: Queue,
    /// The distribution of service times.
    pub costs: Costs,
    /// How the servers differ.
    pub mix: Mix,
    /// How well the configured server weights match the servers' capacities.
    pub weights: Weights,
    /// How load balancers learn the state of the servers.
    pub design: Design,
    /// The heartbeat interval, or 0 without heartbeats.
    pub heartbeat_ms: u32,
    /// The traffic pattern.
    pub arrivals: Arrivals,
    /// The single fault or deployment that happens during the run.
    pub event: Event,
    /// Whether a server is slow after it starts.
    pub cold_start: bool,
    /// What affects the path of a request apart from the policy, such as zones or sticky sessions.
    pub routing: Routing,
    /// What the load balancers do about failures.
    pub resilience: Resilience,
    /// The situation, if any, with which the fleet tries to mislead a policy.
    pub hazard: Hazard,
}

impl Properties {
    /// Returns the name and the value of each property, such as `("queue", "lifo")`, sorted by
    /// name.
    pub fn to_pairs(self) -> Vec<(String, String)> {
        let table = toml::Table::try_from(self).expect("properties are plain values");
        let pairs = table.into_iter().map(|(name, value)| match value {
            toml::Value::String(text) => (name, text),
            value => (name, value.to_string()),
        });
        pairs.collect()
    }
}

/// Draws one of the values, each with the same probability.
pub(super) fn pick<T: Copy>(rng: &mut SimRng, values: &[T]) -> T {
    values[uniform_below(rng, values.len() as u32) as usize]
}

/// Draws one of the values, with a probability proportional to its weight.
pub(super) fn pick_weighted<T: Copy>(rng: &mut SimRng, values: &[(T, u32)]) -> T {
    let repeated = values
        .iter()
        .flat_map(|&(value, weight)| std::iter::repeat_n(value, weight as usize));
    pick(rng, &repeated.collect::<Vec<_>>())
}
