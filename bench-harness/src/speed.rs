//! `bench-harness speed`: what a request costs, for a grid of servers, load balancers, policies and
//! threads. Each row is measured in a process of its own, so that its peak memory is that of one run.

#![expect(clippy::disallowed_types, reason = "speed is measured against the wall clock")]

use std::fs::File;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Instant;

use bench_harness::execute::on_threads;
use bench_harness::{fleet, memory};
use clap::Args;
use serde::{Deserialize, Serialize};
use sim_core::base::time::SECOND;
use sim_core::config::{OnNoServer, PolicyConfig};
use sim_core::engine::simulation::{Options, Simulation};

use crate::Failure;

/// The grid. With one value for each axis, the run is measured in this process.
#[derive(Clone, Debug, Args)]
pub struct SpeedArgs {
    /// Numbers of servers, separated by commas like all lists here
    #[arg(long, value_delimiter = ',', default_values_t = [10, 100, 1_000, 10_000, 100_000])]
    servers: Vec<u32>,
    /// Numbers of load balancers
    #[arg(long, value_delimiter = ',', default_values_t = [1, 8, 100])]
    nodes: Vec<u32>,
    /// Policies and systems, as in `lbsim list policies`
    #[arg(long, value_delimiter = ',', default_values_t = ["two_choices", "lowest_latency", "random"].map(String::from))]
    policies: Vec<String>,
    /// Numbers of threads
    #[arg(long, value_delimiter = ',', default_values_t = [1])]
    threads: Vec<usize>,
    /// Let requests wait for a server, so that load balancers use the general request loop
    #[arg(long)]
    general: bool,
    /// Approximate number of requests in a run; at least 32 for each server
    #[arg(long, default_value_t = 400_000)]
    requests: u64,
    /// Also count instructions with valgrind; about fifty times slower
    #[arg(long)]
    instructions: bool,
    /// Write to this file instead of the standard output
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
}

/// A run and what was measured of it: a row of the CSV file. `data/README.md` explains the columns.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Run {
    pub servers: u32,
    pub nodes: u32,
    pub policy: String,
    pub threads: usize,
    pub general: bool,
    pub requests: u64,
    pub setup_ms: f64,
    pub ns_per_request: f64,
    pub peak_memory_mb: Option<f64>,
    pub instructions_per_request: Option<f64>,
}

pub fn run(args: &SpeedArgs) -> Result<(), Failure> {
    let runs = args.runs();
    let out: Box<dyn Write> = match &args.out {
        Some(file) => Box::new(File::create(file)?),
        None => Box::new(io::stdout()),
    };
    let mut table = csv::Writer::from_writer(out);
    for run in &runs {
        let mut row = if runs.len() == 1 { run.measured()? } else { run.in_own_process(false)?.0 };
        if args.instructions {
            row.instructions_per_request = Some(run.instructions_per_request()?);
        }
        table.serialize(row)?;
        table.flush()?;
    }
    Ok(())
}

impl SpeedArgs {
    fn runs(&self) -> Vec<Run> {
        let mut runs = Vec::new();
        for policy in &self.policies {
            for &threads in &self.threads {
                for &nodes in &self.nodes {
                    for &servers in &self.servers {
                        let requests = self.requests.max(32 * u64::from(servers));
                        let (policy, general) = (policy.clone(), self.general);
                        let run = Run { servers, nodes, policy, threads, ..Run::default() };
                        runs.push(Run { general, requests, ..run });
                    }
                }
            }
        }
        runs
    }
}

impl Run {
    fn measured(&self) -> Result<Self, Failure> {
        if PolicyConfig::called(&self.policy).is_none() {
            return Err(format!("there is no policy {}", self.policy).into());
        }
        let mut scenario = fleet::scenario(self.servers, self.nodes, &self.policy, self.requests);
        if self.general {
            scenario.health.on_no_server = OnNoServer::Queue {
                limit: 1_000,
                timeout_ns: SECOND,
                paced: false,
                is_only_for_full: false,
            };
        }
        let simulate = || {
            let options = Options { threads: self.threads, ..Options::default() };
            let created = Instant::now();
            let mut simulation = Simulation::new(&scenario, 0, 0, options)?;
            let (setup, started) = (created.elapsed(), Instant::now());
            while simulation.advance()? {}
            let requests = simulation.finish().total.arrived;
            Ok::<_, Failure>((requests, setup, started.elapsed()))
        };
        let (requests, setup, running) = on_threads(self.threads, simulate)?;
        Ok(Self {
            requests,
            setup_ms: setup.as_secs_f64() * 1e3,
            ns_per_request: running.as_secs_f64() * 1e9 / requests as f64,
            peak_memory_mb: memory::peak_bytes().map(|bytes| bytes as f64 / 1e6),
            ..self.clone()
        })
    }

    /// The difference between two runs of different length, so without start and set-up.
    pub fn instructions_per_request(&self) -> Result<f64, Failure> {
        // 16 requests for each server take 50 ms: five service times, until the servers are busy.
        let short = 100_000.max(16 * u64::from(self.servers));
        let count = |requests| {
            let (run, messages) = Self { requests, ..self.clone() }.in_own_process(true)?;
            let count = messages.lines().find_map(|line| line.split("Collected : ").nth(1));
            let count = count.ok_or_else(|| format!("callgrind counted nothing: {messages}"))?;
            Ok::<_, Failure>((count.trim().parse::<u64>()?, run.requests))
        };
        let ((few, first), (many, second)) = (count(short)?, count(3 * short)?);
        Ok((many - few) as f64 / (second - first) as f64)
    }

    /// The row that a new process measures, and its messages. If it `counts`, they have the number of instructions.
    fn in_own_process(&self, counts: bool) -> Result<(Self, String), Failure> {
        let program = std::env::current_exe()?;
        let mut command = Command::new(if counts { Path::new("valgrind") } else { &program });
        if counts {
            command.args(["--tool=callgrind", "--callgrind-out-file=/dev/null"]).arg(&program);
        }
        let Self { servers, nodes, policy, threads, general, requests, .. } = self;
        command.arg("speed").args([
            format!("--servers={servers}"),
            format!("--nodes={nodes}"),
            format!("--policies={policy}"),
            format!("--threads={threads}"),
            format!("--requests={requests}"),
        ]);
        command.args(general.then_some("--general"));
        let output = command.output()?;
        let messages = String::from_utf8_lossy(&output.stderr).into_owned();
        if !output.status.success() {
            return Err(format!("{command:?}: {}\n{messages}", output.status).into());
        }
        let mut rows = csv::Reader::from_reader(output.stdout.as_slice()).into_deserialize();
        Ok((rows.next().ok_or("the process printed no row")??, messages))
    }
}
