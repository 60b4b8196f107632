//! The grid of servers, load balancers, policies and threads that `scale` and `speed` measure.

use bench_harness::bench_workload::Workload;
use clap::{Args, value_parser};
use sim_core::util::format::unique;

use crate::Failure;
use crate::measure::GridCell;

/// The axes of a grid as given on the command line. An empty axis takes its [`Defaults`].
#[derive(Debug, Args)]
pub struct AxisArgs {
    /// Numbers of servers. All lists are comma-separated
    #[arg(long, value_delimiter = ',', value_parser = value_parser!(u32).range(1..))]
    servers: Vec<u32>,
    /// Numbers of load balancers
    #[arg(long, value_delimiter = ',', value_parser = value_parser!(u32).range(1..))]
    nodes: Vec<u32>,
    /// Policies, as in `lbsim list policies`
    #[arg(long, value_delimiter = ',')]
    policies: Vec<String>,
    /// Numbers of threads
    #[arg(long, value_delimiter = ',', value_parser = value_parser!(u32).range(1..=1024))]
    threads: Vec<u32>,
    /// Approximate number of measured requests per run. A large fleet gets more, to cover three heartbeats
    #[arg(long, default_value_t = 400_000, value_parser = value_parser!(u64).range(100..))]
    requests: u64,
}

/// The values of the axes that the command line does not set.
pub struct Defaults {
    pub servers: &'static [u32],
    pub nodes: &'static [u32],
    pub policies: &'static [&'static str],
    pub threads: Vec<u32>,
}

impl AxisArgs {
    /// Returns all combinations. Threads vary fastest, so the runs that a speedup compares are
    /// close in time.
    ///
    /// # Errors
    /// One of the cells cannot be simulated.
    pub fn cells(&self, defaults: &Defaults, workload: Workload) -> Result<Vec<GridCell>, Failure> {
        let policies: Vec<&str> = self.policies.iter().map(String::as_str).collect();
        let mut cells = Vec::new();
        for servers in axis(&self.servers, defaults.servers) {
            for nodes in axis(&self.nodes, defaults.nodes) {
                for policy in axis(&policies, defaults.policies) {
                    for threads in axis(&self.threads, &defaults.threads) {
                        let (policy, requests) = (policy.to_owned(), self.requests);
                        let cell = GridCell {
                            servers,
                            nodes,
                            policy,
                            threads,
                            workload,
                            requests,
                        };
                        cell.scenario()?;
                        cells.push(cell);
                    }
                }
            }
        }
        Ok(cells)
    }
}

impl Defaults {
    /// Formats the command-line options that select these values, for help texts.
    pub fn options(&self) -> String {
        let list = |values: &[u32]| {
            values
                .iter()
                .map(u32::to_string)
                .collect::<Vec<_>>()
                .join(",")
        };
        format!(
            "  --servers {}\n  --nodes {}\n  --policies {}\n  --threads {}",
            list(self.servers),
            list(self.nodes),
            self.policies.join(","),
            list(&self.threads),
        )
    }
}

/// Returns the given values of an axis, or else its defaults, without duplicates.
fn axis<T: Copy + PartialEq>(given: &[T], default: &[T]) -> Vec<T> {
    unique(
        if given.is_empty() { default } else { given }
            .iter()
            .copied(),
    )
}
