//! Real load balancers between emulated servers and clients, on this computer alone: for `lbsim prove`.
//!
//! They get the requests of a simulation, at the same times and with the same work, and its accidents.

#![cfg_attr(
    not(target_os = "linux"),
    allow(dead_code, reason = "nothing runs there")
)]

#[cfg(target_os = "linux")]
mod bench; // all servers and clients of a run
mod files; // copies of configurations
#[cfg(target_os = "linux")]
mod server; // one emulated server
#[cfg(target_os = "linux")]
mod sockets;
#[cfg(target_os = "linux")]
mod trial; // programs, each before a bench
#[cfg(not(target_os = "linux"))]
mod trial {
    //! Elsewhere servers cannot have an address each, nor vanish.
    use std::path::Path;

    pub fn version(_: &crate::System, _: Option<&Path>) -> Result<String, String> {
        Err("`lbsim prove` runs on Linux only".to_owned())
    }

    pub fn run(_: &crate::Proof<'_>) -> Result<crate::Proved, String> {
        unreachable!("there is no version of it")
    }
}

pub use files::{Copied, File, Line, Places, System, system};
pub use trial::{run, version};

use std::path::Path;
use std::sync::atomic::AtomicBool;

use sim_core::base::ids::NodeId;
use sim_core::base::time::{MILLISECOND, Nanos};
use sim_core::config::fault_schedule::{Change, Planned};
use sim_core::config::setup::Setup;
use sim_core::config::{Arrivals, Scenario, ZoneRule};
use sim_core::model::arrivals::TraceRecord;
use sim_core::model::result::{Counts, Outcome};
use sim_core::node::traffic::{Arrival, Traffic};

/// A load balancer and its configuration.
#[derive(Clone, Copy)]
pub struct Program<'a> {
    pub system: &'a System,
    /// Instead of the one that is installed.
    pub path: Option<&'a Path>,
    pub file: File<'a>,
}

/// Runs at the same time, each with load balancers of its own.
pub struct Proof<'a> {
    /// One, or those of a chain.
    pub programs: &'a [Program<'a>],
    pub trials: Vec<Trial>,
    pub stop: &'a AtomicBool,
    /// Hears which share is done.
    pub told: &'a (dyn Fn(f64) + Sync),
}

#[derive(Debug, Default)]
pub struct Proved {
    /// Of each trial.
    pub runs: Vec<Run>,
    /// What the copies lack of what the file says about the fleet.
    pub left_out: Vec<String>,
}

/// A run of a simulation, in reality.
pub struct Trial {
    setup: Setup,
    requests: Vec<Request>,
    /// What the copy of the file has more.
    lines: Vec<Line>,
}

/// A request as the simulation has it.
#[derive(Clone, Copy, Debug)]
struct Request {
    at_ns: Nanos,
    /// Its load balancer.
    node: u32,
    demand: u64,
    key: u64,
}

/// What the clients saw, of the requests that count.
#[derive(Clone, Debug, Default)]
pub struct Run {
    pub counts: Counts,
    /// Attempts that reached a server.
    pub served: u64,
    /// Times until an answer came or was given up, the shortest first.
    pub took_ns: Vec<Nanos>,
    /// The lines that the programs wrote, and when.
    pub log: Vec<(Nanos, String)>,
    /// How late requests were sent, the least first.
    late_ns: Vec<Nanos>,
}

impl Run {
    /// Share of the requests.
    pub fn failed(&self) -> f64 {
        1.0 - self.counts.of(Outcome::Ok) as f64 / self.counts.arrived.max(1) as f64
    }

    pub fn p99_ms(&self) -> f64 {
        p99_ms(&self.took_ns)
    }

    /// Of how late requests were sent: more is not to be trusted.
    pub fn late_ms(&self) -> f64 {
        p99_ms(&self.late_ns)
    }
}

/// Of an ascending list; 0 if that is empty.
fn p99_ms(sorted: &[Nanos]) -> f64 {
    sorted
        .get(sorted.len() * 99 / 100)
        .map_or(0.0, |ns| *ns as f64 / MILLISECOND as f64)
}

/// What of a scenario cannot happen to emulated servers, if anything.
pub fn is_possible(scenario: &Scenario) -> Result<(), &'static str> {
    let setup = Setup::new(&scenario.under(0), 0, 0);
    let tells =
        |own: &Planned<Change>| matches!(own.change, Change::Close | Change::Join | Change::Leave);
    let reasons = [
        (
            !scenario.behind.is_empty(),
            "emulated servers call no other fleet",
        ),
        (
            setup.groups.iter().any(|group| group.conduct.is_some()),
            "emulated servers have slots and a queue, and nothing else",
        ),
        (
            scenario.workload.closed_loop.is_some(),
            "emulated clients do not wait for each other",
        ),
        (
            matches!(scenario.workload.arrivals, Arrivals::Trace(_)),
            "emulated clients need a rate, not a trace",
        ),
        (
            scenario.nodes_state_work(),
            "emulated servers know neither kinds of requests nor handshakes",
        ),
        (
            scenario.under(0).zones != ZoneRule::All,
            "a copy of the file knows no zones",
        ),
        (
            !setup.plan.nodes.is_empty(),
            "a copy has the file of a load balancer, not what sends clients to another one",
        ),
        (
            setup.plan.servers.iter().any(tells),
            "a copy has the file of a load balancer, not what tells it that servers come and go",
        ),
    ];
    reasons
        .into_iter()
        .find(|(is_so, _)| *is_so)
        .map_or(Ok(()), |(_, reason)| Err(reason))
}

impl Trial {
    /// With the same requests as that replication of the first policy; of a trace, the first load balancer gets the first one, and so on.
    pub fn new(
        scenario: &Scenario,
        replication: u32,
        trace: &[TraceRecord],
        lines: Vec<Line>,
    ) -> Self {
        let scenario = scenario.under(0);
        let setup = Setup::new(&scenario, 0, replication);
        Self {
            requests: requests(&scenario, &setup, trace),
            setup,
            lines,
        }
    }
}

/// Those of a run, in order of time.
fn requests(scenario: &Scenario, setup: &Setup, trace: &[TraceRecord]) -> Vec<Request> {
    let arrivals = &scenario.workload.arrivals;
    let traffic = (0..setup.nodes).map(|node| Traffic::new(setup, arrivals, NodeId(node)));
    let mut requests = Vec::new();
    for (node, mut traffic) in (0..).zip(traffic) {
        let share = trace
            .iter()
            .skip(node as usize)
            .step_by(setup.nodes as usize);
        share.for_each(|record| traffic.feed(*record));
        let mut arrivals = Vec::new();
        traffic.take_before(setup.limit_ns, &mut arrivals);
        let own = |of: &Arrival| Request {
            at_ns: of.at_ns,
            node,
            demand: of.demand,
            key: of.key,
        };
        requests.extend(arrivals.iter().map(own));
    }
    requests.sort_by_key(|request| (request.at_ns, request.node));
    requests
}
