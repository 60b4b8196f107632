//! The traits of a generated fleet, and how often each value is drawn.
//!
//! The weights are a judgment of what is common, not a survey. Changing one changes the fleets of
//! all seeds, and needs a new [`VERSION`](crate::fleets::VERSION).

use serde::Serialize;
use sim_core::util::rng::{SimRng, uniform_below};

/// Declares an enum whose variants have a weight, and `WEIGHTS`, which lists both.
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
        /// A few workers that each run at full speed, as in a pre-fork server.
        Slots: 5,
        /// All requests share the capacity.
        ProcessorSharing: 2,
        /// 32 or 200 threads on a few cores.
        ThreadPool: 4,
        /// A few cores, and a concurrency limit that is never reached.
        EventLoop: 3,
        /// A thread pool in a container whose CPU limit is not a whole number of cores.
        CpuLimit: 2,
        /// A high concurrency limit, but all requests slow down above a much lower load.
        Slowdown: 2,
        /// Workers with a cache, whose misses take longer.
        Cache: 1,
    }
}

weighted! {
    /// What a server does with more requests than it can serve.
    Queue {
        /// It queues all of them.
        Unbounded: 10,
        /// It queues 128.
        Long: 4,
        /// It queues 16.
        Short: 3,
        /// It serves the newest first while its queue is long.
        Lifo: 1,
        /// It sheds those that have waited too long.
        Shedding: 1,
        /// It crashes or fails its liveness probe if its queue is very long.
        Restart: 1,
        /// It rejects them. Only a hazard has this.
        None: 0,
    }
}

weighted! {
    /// The distribution of service times.
    Costs {
        /// All the same.
        Constant: 1,
        /// Log-normal with a coefficient of variation of 0.3.
        Narrow: 3,
        /// Exponential.
        Exponential: 4,
        /// Log-normal with a coefficient of variation of 1.
        Lognormal: 5,
        /// Log-normal with a coefficient of variation of 2 or 3, or bounded Pareto.
        HeavyTail: 4,
        /// Two kinds of request, of which the rare one takes 10 or 30 times as long.
        Mixed: 3,
    }
}

weighted! {
    /// How the servers differ.
    Mix {
        /// They do not.
        Equal: 7,
        /// Half of them are slower.
        Generations: 4,
        /// A tenth of them are 3 or 8 times as fast.
        FewFast: 1,
        /// Half of them have 2 or 4 times the workers and cores.
        Sizes: 2,
        /// Noisy neighbors slow each of them down at times.
        Neighbors: 2,
        /// Each of them pauses at times, as for garbage collection.
        Pauses: 2,
        /// One or half of them have 8 or 64 times the threads, on the same cores. Only a hazard has
        /// this.
        Limits: 0,
    }
}

weighted! {
    /// The configured weights of servers that differ in speed or size.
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
    /// How load balancers learn the state of the servers. From `Broadcast` on, these are the values
    /// of the scenario key `design`, with a load report in each response.
    Design {
        /// Only from service discovery. Servers report nothing.
        Discovery: 7,
        /// Each heartbeat goes to every load balancer, and responses carry no report.
        Heartbeats: 4,
        /// Each load balancer polls every server, and responses carry no report.
        Polling: 2,
        /// Each heartbeat goes to every load balancer.
        Broadcast: 3,
        /// Each heartbeat goes to one load balancer, and gossip spreads it.
        Gossip: 2,
        /// Each load balancer uses a third of the servers.
        Subsets: 4,
        /// A few monitors get a server's heartbeats, and gossip changes of status.
        Monitors: 2,
        /// A registry gets the heartbeats, and pushes changes of status.
        Registry: 2,
        /// Each load balancer checks every server.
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
    /// When requests arrive. The load of a fleet is the peak, except for a burst.
    Arrivals {
        /// Independently, at a constant rate.
        Poisson: 14,
        /// At equal intervals.
        Constant: 1,
        /// At 130% of the capacity for a short time.
        Burst: 2,
        /// At a rate that doubles during the run.
        Ramp: 1,
        /// At a rate that follows a sine wave.
        Diurnal: 1,
        /// From clients that wait for each response.
        ClosedLoop: 2,
    }
}

weighted! {
    /// The one fault or change during the run. A fault affects a tenth of the servers, and at
    /// least one.
    Event {
        /// There is no fault or deployment.
        None: 24,
        /// Servers take 3 to 50 times as long.
        Slow: 3,
        /// Servers return errors immediately, for some or all requests.
        FailFast: 3,
        /// Servers exit, and recover later.
        Crash: 2,
        /// Servers accept requests but never respond.
        Hang: 2,
        /// Servers stop and continue later.
        Pause: 1,
        /// Servers crash and recover repeatedly.
        Flap: 1,
        /// Half of the load balancers cannot reach some servers.
        Partition: 1,
        /// Servers report a tenth of their load.
        FalseReports: 1,
        /// The heartbeats of half of the servers are two intervals late.
        LateReports: 1,
        /// A load balancer crashes, and recovers with an empty view.
        NodeCrash: 1,
        /// All servers restart, a tenth at a time.
        RollingRestart: 3,
        /// Servers are added, and others are removed later.
        Replace: 2,
    }
}

weighted! {
    /// What lies between the clients and the servers, apart from the policy.
    Routing {
        /// Every load balancer gets the same traffic and reaches all servers equally fast.
        Plain: 20,
        /// A few load balancers get most of the traffic.
        Skewed: 2,
        /// Two zones, with a delay between them.
        Zones: 2,
        /// Network delays vary, and a fifth of the heartbeats are lost.
        Lossy: 1,
        /// A new connection to a server costs half a service time.
        Handshakes: 1,
        /// A server is selected for each session of about five requests.
        Sticky: 1,
        /// A server is selected for each long-lived connection.
        Connections: 1,
    }
}

weighted! {
    /// What the load balancers do about failures and slow responses, apart from the policy.
    Resilience {
        /// Nothing.
        None: 10,
        /// Active health checks, and slow start.
        HealthChecks: 3,
        /// Ejection after consecutive failures.
        OutlierDetection: 2,
        /// One retry, within a budget.
        Retries: 3,
        /// A second attempt after the p95.
        Hedging: 1,
    }
}

/// A situation in which a policy that learns from responses or reports can do harm. It overrides
/// other traits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Hazard {
    /// The fleet has only its random traits.
    None,
    /// A request takes 1 or 2 ms, which is about the round trip.
    ShortRequests,
    /// The servers are in two zones, and all load balancers in one. A request takes 1 to 5 ms.
    OneZone,
    /// Half of the servers are slow, fail, crash or hang.
    ManyFaulty,
    /// A third of the servers have a short fault, which ends before the measurement starts.
    AfterFault,
    /// Servers respond immediately without doing the work, and the load balancers see a success.
    WrongResponses,
    /// Servers with 100 workers and no queue are added, and their reports are fresh.
    NewServers,
    /// Some servers report a concurrency limit that is far above their capacity.
    MisleadingLimits,
}

impl Hazard {
    /// Returns the hazard of a fleet. Each hazard has one of every 30 seeds.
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

/// The traits of a fleet. They are the columns of `fleets.csv`.
#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
pub struct Traits {
    /// What limits the throughput of a server.
    pub kind: ServerKind,
    /// The initial number of servers.
    pub servers: u32,
    /// The number of load balancers.
    pub nodes: u32,
    /// The arrival rate, in percent of the capacity of the healthy fleet.
    pub load: u32,
    /// The mean service time on a server of speed 1.
    pub service_ms: u32,
    /// What a server does with more requests than it can serve.
    pub queue: Queue,
    /// The distribution of service times.
    pub costs: Costs,
    /// How the servers differ.
    pub mix: Mix,
    /// The configured weights.
    pub weights: Weights,
    /// How load balancers learn the state of the servers.
    pub design: Design,
    /// The heartbeat interval, or 0 without heartbeats.
    pub heartbeat_ms: u32,
    /// When requests arrive.
    pub arrivals: Arrivals,
    /// The one fault or change during the run.
    pub event: Event,
    /// Whether a server is slow after it starts.
    pub cold_start: bool,
    /// What lies between the clients and the servers.
    pub routing: Routing,
    /// What the load balancers do about failures.
    pub resilience: Resilience,
    /// The situation that the fleet is meant to test.
    pub hazard: Hazard,
}

impl Traits {
    /// Returns the name and the value of each trait, sorted by name.
    pub fn to_pairs(self) -> Vec<(String, String)> {
        let table = toml::Table::try_from(self).expect("traits are plain values");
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
