//! The grid of workloads, servers, load balancers, policies and threads that `scale` and `speed` measure.

use bench_harness::bench_workload::Workload;
use clap::{Args, value_parser};
use sim_core::util::format::unique;

use crate::Failure;
use crate::measure::GridCell;

/// The axes of a grid as given on the command line. An empty axis takes its [`Defaults`].
#[derive(Debug, Args)]
pub struct AxisArgs {
    /// The servers and the traffic. All lists are comma-separated
    #[arg(long, value_delimiter = ',', value_enum)]
    workloads: Vec<Workload>,
    /// Numbers of servers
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

/// One part of a grid: the values of the axes that the command line does not set.
pub struct Defaults {
    pub workload: Workload,
    pub servers: &'static [u32],
    pub nodes: &'static [u32],
    pub policies: &'static [&'static str],
    pub threads: Vec<u32>,
}

impl AxisArgs {
    /// Returns all combinations of each part of a grid, without duplicates.
    ///
    /// # Errors
    /// One of the cells cannot be simulated.
    pub fn cells(&self, parts: &[Defaults]) -> Result<Vec<GridCell>, Failure> {
        let mut cells = Vec::new();
        for part in parts {
            for workload in axis(&self.workloads, &[part.workload]) {
                self.add_cells(part, workload, &mut cells);
            }
        }
        let cells = unique(cells.into_iter());
        for cell in &cells {
            cell.scenario()?;
        }
        Ok(cells)
    }

    fn add_cells(&self, defaults: &Defaults, workload: Workload, cells: &mut Vec<GridCell>) {
        let policies: Vec<&str> = self.policies.iter().map(String::as_str).collect();
        for servers in axis(&self.servers, defaults.servers) {
            for nodes in axis(&self.nodes, defaults.nodes) {
                for policy in axis(&policies, defaults.policies) {
                    for threads in axis(&self.threads, &defaults.threads) {
                        cells.push(GridCell {
                            servers,
                            nodes,
                            policy: policy.to_owned(),
                            threads,
                            workload,
                            requests: self.requests,
                            times_systems: false,
                        });
                    }
                }
            }
        }
    }
}

/// Formats the command-line options that select each part of a grid, for help texts.
pub fn describe(parts: &[Defaults]) -> String {
    let list = |values: &[u32]| {
        let values: Vec<String> = values.iter().map(u32::to_string).collect();
        values.join(",")
    };

    let mut lines = Vec::new();
    for part in parts {
        lines.push(format!(
            "  --workloads {} --servers {} --nodes {}\n      --policies {} --threads {}",
            part.workload.name(),
            list(part.servers),
            list(part.nodes),
            part.policies.join(","),
            list(&part.threads),
        ));
    }
    lines.join("\n")
}

/// Returns the given values of an axis, or else its defaults.
fn axis<T: Copy>(given: &[T], default: &[T]) -> Vec<T> {
    if given.is_empty() { default } else { given }.to_vec()
}
