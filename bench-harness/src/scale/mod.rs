//! `bench-harness scale`: records scalability curves, as a table, a figure and CSV.
//!
//! The command measures the grid in rounds, with at most one run per cell in each. A temporary
//! slowdown of the machine therefore affects one repeat of many cells, not all repeats of one cell.
//! A slowdown only adds time, so the fastest run of a cell counts.
//! A run on several threads also measures its speedup and the host's limit, of which the medians count.
//! Every finished run goes into a journal, from which the same command resumes.

mod machine;
mod summary;
mod table;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use bench_harness::bench_workload::Workload;
use clap::{Args, value_parser};
use indicatif::{HumanDuration, ProgressBar, ProgressStyle};
use lbsim_runner::execute::Executor;
use lbsim_runner::store::journal::{self, JOURNAL_DIR, Journal};
use lbsim_runner::util::digest::{digest, file_digest};
use lbsim_runner::util::disk::{check_replaceable, write_atomically};
use sim_core::engine::simulation::Simulation;
use sim_core::metrics::memory;
use sim_core::util::format::{pluralize, unique};

use crate::Failure;
use crate::cpu_time::{MIN_CPU_SHARE, is_loaded};
use crate::grid::{AxisArgs, Defaults, describe};
use crate::measure::{GridCell, Measurement};
use machine::Machine;
use table::Status;

const TABLE: &str = "scale.csv";
const MACHINE: &str = "machine.json";

/// Without `--repeats`, a cell gets at least this many runs. A long run averages out short disturbances.
const MIN_REPEATS: u32 = 3;
/// Without `--repeats`, a cell gets at most this many runs. A run of 0.1 s is often disturbed as a whole,
/// and the fastest of five still differed by a factor of 2 between neighboring sizes.
const MAX_REPEATS: u32 = 20;
/// Between those limits, a cell gets as many runs as fit into this many seconds.
const CELL_BUDGET_S: f64 = 3.0;
/// The runs per cell with `--quick`. Two are the fewest with which one disturbed run does not count.
const QUICK_REPEATS: u32 = 2;
/// A host cannot show a speedup if independent processes gain less than this factor. Two threads reach
/// as little as about two thirds of the host's limit, which is no gain below this value.
const MIN_HOST_LIMIT: f64 = 1.5;
/// The default memory limit. It is fixed so that most machines measure the same cells.
const DEFAULT_MEMORY_MB: u32 = 4_000;

#[derive(Debug, Args)]
#[command(after_help = format!(
    "The default grid has several parts. An option replaces its axis in all of them.\n{}\n\n\
     With --quick:\n{}\n\nStop it at any time. The same command resumes.",
    describe(&full_grid()),
    describe(&quick_grid()),
))]
pub struct ScaleArgs {
    /// Use a smaller default grid and fewer repeats, which takes about a minute
    #[arg(long)]
    quick: bool,
    #[command(flatten)]
    grid: AxisArgs,
    #[arg(long, value_name = "N", value_parser = value_parser!(u32).range(1..), help = format!(
        "Runs per cell [default: as many as fit into {CELL_BUDGET_S} s, from {MIN_REPEATS} to {MAX_REPEATS}; \
         {QUICK_REPEATS} with --quick]"
    ))]
    repeats: Option<u32>,
    /// Skip and report cells that need more memory than this, or than 80% of what is available
    #[arg(long, value_name = "MB", default_value_t = DEFAULT_MEMORY_MB)]
    memory_mb: u32,
    /// Directory for scale.csv, the figures, machine.json and the journal of finished runs
    #[arg(long, value_name = "DIR", default_value = "out/scalability")]
    out: PathBuf,
}

impl ScaleArgs {
    /// Returns the number of runs that every cell gets, or `None` if that depends on the cell's speed.
    fn fixed_repeats(&self) -> Option<u32> {
        match self.repeats {
            None if self.quick => Some(QUICK_REPEATS),
            repeats => repeats,
        }
    }
}

/// Curves over the servers with 10 nodes, and over the nodes with 1,000 servers. Gossip needs two
/// nodes, and its long warm-up would make larger fleets take minutes.
fn full_grid() -> [Defaults; 6] {
    [
        part(
            Workload::Uniform,
            &[10, 30, 100, 300, 1_000, 3_000, 10_000, 100_000],
            &[10],
        ),
        part(Workload::Uniform, &[1_000], &[1, 10, 100, 1_000]),
        part(Workload::Gossip, &[10, 100, 1_000, 10_000], &[10]),
        part(Workload::Gossip, &[1_000], &[10, 100, 1_000]),
        part(Workload::Realistic, &[1_000], &[10]),
        part(Workload::Crashes, &[1_000], &[10]),
    ]
}

/// Like [`full_grid`], but with fewer and smaller fleets, and only two workloads.
fn quick_grid() -> [Defaults; 4] {
    [
        part(Workload::Uniform, &[10, 100, 1_000, 10_000], &[10]),
        part(Workload::Uniform, &[1_000], &[1, 10, 100]),
        part(Workload::Gossip, &[10, 100, 1_000], &[10]),
        part(Workload::Gossip, &[1_000], &[10, 100]),
    ]
}

/// Returns a part of a default grid, which has each of these sizes with three policies. It runs on one
/// thread and on all cores.
fn part(workload: Workload, servers: &'static [u32], nodes: &'static [u32]) -> Defaults {
    Defaults {
        workload,
        servers,
        nodes,
        policies: &["two_choices", "adaptive", "lowest_latency"],
        threads: unique([1, machine::cores()].into_iter()),
    }
}

/// A cell and its runs so far.
struct Trial {
    cell: GridCell,
    /// The engine's estimate of the memory that one run needs, in bytes.
    estimated_bytes: u64,
    /// Whether one process per thread fits in memory. Only then can a run measure the *host's limit*: the
    /// speedup of that many independent processes.
    fits_side_by_side: bool,
    runs: Vec<Measurement>,
    /// The wall time of the latest run, including its warm-up. The journal does not store this time.
    run_time: Option<Duration>,
    /// Why the cell gets no further runs.
    problem: Option<Problem>,
}

/// A reason not to measure a cell any further.
enum Problem {
    /// The estimate is above the memory limit, so the cell was not started.
    TooLarge { limit_bytes: u64 },
    /// The process of a run failed, or too many of its requests did.
    Failed(Failure),
}

impl Trial {
    /// Returns the number of runs that the cell should get. Without `repeats`, its first run decides that.
    fn wanted_runs(&self, repeats: Option<u32>) -> usize {
        let affordable = |run: &Measurement| (CELL_BUDGET_S / run.wall_s()) as u32;
        let affordable = self.runs.first().map_or(MIN_REPEATS, affordable);
        repeats.unwrap_or(affordable.clamp(MIN_REPEATS, MAX_REPEATS)) as usize
    }

    /// Returns whether the cell gets a run in `round` of `rounds`, which count from 1. Its runs are spread over
    /// all rounds, so that they meet different loads of the machine.
    fn is_due(&self, round: usize, rounds: usize, repeats: Option<u32>) -> bool {
        let due_runs = (round * self.wanted_runs(repeats)).div_ceil(rounds);
        self.problem.is_none() && self.runs.len() < due_runs
    }

    /// Executes one more run.
    fn measure(&self) -> Result<Measurement, Failure> {
        if self.cell.threads > 1 {
            self.cell.measure_with_speedup(self.fits_side_by_side)
        } else {
            self.cell.measure_in_new_process()
        }
    }

    /// Returns the median of the host's limit over the runs that measured it.
    fn host_limit(&self) -> Option<f64> {
        self.median(|run| run.speedup?.host_limit)
    }

    /// Returns the lowest value of the runs that have it.
    fn lowest(&self, value: fn(&Measurement) -> Option<f64>) -> Option<f64> {
        self.runs.iter().filter_map(value).reduce(f64::min)
    }

    /// Returns the median of a value over the runs that have it.
    fn median(&self, value: fn(&Measurement) -> Option<f64>) -> Option<f64> {
        let mut values: Vec<f64> = self.runs.iter().filter_map(value).collect();
        values.sort_by(f64::total_cmp);
        let last = values.len().checked_sub(1)?;
        Some(f64::midpoint(values[last / 2], values[last.div_ceil(2)]))
    }

    /// Describes the problem, if there is one.
    fn note(&self) -> Option<String> {
        self.problem.as_ref().map(|problem| match problem {
            Problem::TooLarge { limit_bytes } => format!(
                "needs about {:.0} MB of memory; the limit is {:.0} MB",
                megabytes(self.estimated_bytes),
                megabytes(*limit_bytes),
            ),
            Problem::Failed(error) => error.to_string().replace('\n', "; "),
        })
    }
}

fn megabytes(bytes: u64) -> f64 {
    bytes as f64 / 1e6
}

/// The finished runs in an output directory. Runs of another binary or machine are never reused.
struct Store {
    /// Identifies this binary and this machine. It is part of every key.
    origin: String,
    earlier_runs: BTreeMap<String, Measurement>,
    journal: Journal,
}

impl Store {
    fn open(directory: &Path, machine: &Machine) -> Result<Self, Failure> {
        let origin = format!("{} {machine:?}", file_digest(&std::env::current_exe()?)?);
        let mut earlier_runs = BTreeMap::new();
        for file in journal::list(directory)? {
            journal::read(&file, |key, value| {
                earlier_runs.extend(serde_json::from_str(value).map(|run| (key.to_owned(), run)));
            })?;
        }
        Ok(Self {
            origin,
            earlier_runs,
            journal: Journal::create(directory, journal::Retention::Permanent)?,
        })
    }

    /// Returns the journal key of the next run of a trial.
    fn next_key(&self, trial: &Trial) -> String {
        digest(format!("{} {:?} {}", self.origin, trial.cell, trial.runs.len()).as_bytes())
    }
}

/// Runs `bench-harness scale`. Exits with 1 if a run failed. Cells that do not fit in memory are
/// reported but do not count as failures.
pub fn run(args: &ScaleArgs) -> Result<ExitCode, Failure> {
    let planned = if args.quick {
        args.grid.cells(&quick_grid())?
    } else {
        args.grid.cells(&full_grid())?
    };
    let mut cells = without_idle_threads(&planned)?;
    let skipped = planned.iter().filter(|cell| !cells.contains(cell)).count();
    cells.extend(system_cells(&cells));

    let table_path = args.out.join(TABLE);
    check_replaceable(&table_path, "servers,nodes,")?;
    let machine = Machine::detect();
    let store = Store::open(&args.out, &machine)?;
    let mut trials = plan(cells, &store, args)?;
    measure(&mut trials, &store, args.fixed_repeats())?;

    write_atomically(&args.out.join(MACHINE), |out| {
        serde_json::to_writer_pretty(&mut *out, &machine)?;
        writeln!(out)
    })?;
    let rows = table::rows(&trials);
    write_atomically(&table_path, |out| table::write(&rows, out))?;
    anstream::println!("{}", summary::table(&rows));

    let complete = rows.iter().filter(|row| row.status == Status::Ok).count();
    println!(
        "Measured {complete} of {} cells: {}",
        rows.len(),
        table_path.display()
    );

    for (name, figure) in summary::figures(&rows) {
        let path = args.out.join(name);
        write_atomically(&path, |out| out.write_all(figure.as_bytes()))?;
        println!("Figure: {}", path.display());
    }

    if skipped > 0 {
        let cells = pluralize(skipped as u64, "cell");
        println!("Skipped {cells} with too little work for a second thread.");
    }
    print_unmeasured(&trials);
    if let Some(warning) = describe_load(&trials, &args.out.join(JOURNAL_DIR)) {
        eprintln!("warning: {warning}");
    }
    if let Some(warning) = describe_weak_host(&trials) {
        eprintln!("warning: {warning}");
    }

    let has_failed = trials
        .iter()
        .any(|trial| matches!(trial.problem, Some(Problem::Failed(_))));
    Ok(if has_failed {
        ExitCode::FAILURE
    } else {
        ExitCode::SUCCESS
    })
}

/// Says which cells and which limits of the host were not measured, and why.
fn print_unmeasured(trials: &[Trial]) {
    for trial in trials {
        if let Some(note) = trial.note() {
            println!("Not measured: {}: {note}", trial.cell);
        } else if trial.cell.threads > 1 && trial.host_limit().is_none() {
            println!(
                "Not measured: the host's limit for {}: one process per thread needs about {:.0} MB \
                 of memory",
                trial.cell,
                megabytes(trial.estimated_bytes * u64::from(trial.cell.threads)),
            );
        }
    }

    let lacks_memory = trials
        .iter()
        .any(|trial| matches!(trial.problem, Some(Problem::TooLarge { .. })));
    if lacks_memory {
        println!("To measure larger cells, raise --memory-mb. Finished runs are reused.");
    }
}

/// Replaces each cell that the engine would run on one thread with the cell for one thread.
fn without_idle_threads(cells: &[GridCell]) -> Result<Vec<GridCell>, Failure> {
    let mut distinct = Vec::new();
    for cell in cells {
        let mut cell = cell.clone();
        if cell.threads > 1
            && !Simulation::is_multithreaded(&cell.scenario()?, cell.threads as usize)
        {
            cell.threads = 1;
        }
        if !distinct.contains(&cell) {
            distinct.push(cell);
        }
    }
    Ok(distinct)
}

/// Returns the cells whose systems are timed: those of the first policy on one thread. They get runs
/// of their own, so that the stopwatch affects no other measurement.
fn system_cells(cells: &[GridCell]) -> Vec<GridCell> {
    let is_timed = |cell: &&GridCell| cell.threads == 1 && cell.policy == cells[0].policy;
    let timed = cells.iter().filter(is_timed);
    timed.map(GridCell::with_system_times).collect()
}

/// Returns a warning if other work has slowed the median run of any cell.
fn describe_load(trials: &[Trial], journal: &Path) -> Option<String> {
    let shares = trials
        .iter()
        .filter_map(|trial| trial.median(|run| run.cpu_share));
    let lowest = shares.reduce(f64::min)?;
    is_loaded(lowest).then(|| {
        format!(
            "the machine was loaded, so times are too long. A cell got {:.0}% of the CPU time that \
             it could use; the limit is {:.0}% (see the column cpu_share). Stop other programs, \
             delete {}, and measure again.",
            (100.0 * lowest).floor(),
            100.0 * MIN_CPU_SHARE,
            journal.display()
        )
    })
}

/// Returns a warning if the host's limit is below [`MIN_HOST_LIMIT`] for any cell.
fn describe_weak_host(trials: &[Trial]) -> Option<String> {
    let limits: Vec<f64> = trials.iter().filter_map(Trial::host_limit).collect();
    let low = limits.iter().filter(|&&limit| limit < MIN_HOST_LIMIT);
    let low = low.count();
    (low > 0).then(|| {
        format!(
            "this host cannot show a speedup in {low} of {} on several threads. Even independent \
             processes gained less than {MIN_HOST_LIMIT}x there (see the column speedup_limit).",
            pluralize(limits.len() as u64, "cell"),
        )
    })
}

/// Gives each cell its earlier runs, and marks the cells that do not fit in memory.
fn plan(cells: Vec<GridCell>, store: &Store, args: &ScaleArgs) -> Result<Vec<Trial>, Failure> {
    let allowed_bytes = u64::from(args.memory_mb) * 1_000_000;
    let limit_bytes = allowed_bytes.min(Executor::new(None).memory_bytes);
    let max_runs = args.repeats.unwrap_or(u32::MAX) as usize;

    let mut trials = Vec::new();
    for cell in cells {
        let estimated_bytes = memory::estimate(&cell.scenario()?).total_bytes;
        let fits_side_by_side = estimated_bytes * u64::from(cell.threads) <= limit_bytes;
        let mut trial = Trial {
            cell,
            estimated_bytes,
            fits_side_by_side,
            runs: Vec::new(),
            run_time: None,
            problem: None,
        };

        // The time budget does not apply to finished runs, so an earlier `--repeats` is not lost.
        while trial.runs.len() < max_runs
            && let Some(run) = store.earlier_runs.get(&store.next_key(&trial))
        {
            trial.runs.push(run.clone());
        }

        let needs_runs = trial.runs.len() < trial.wanted_runs(args.fixed_repeats());
        if needs_runs && estimated_bytes > limit_bytes {
            trial.problem = Some(Problem::TooLarge { limit_bytes });
        }
        trials.push(trial);
    }

    let reused: u64 = trials.iter().map(|trial| trial.runs.len() as u64).sum();
    if reused > 0 {
        let runs = pluralize(reused, "finished run");
        let journal = args.out.join(JOURNAL_DIR);
        eprintln!(
            "Resuming with {runs}. To start over, delete {}.",
            journal.display()
        );
    }
    Ok(trials)
}

/// Estimates how long the missing runs will take, or returns `None` if no run has been timed yet.
/// A cell without a timed run is assumed to take the mean time of the other cells.
fn estimate_time_left(trials: &[Trial], repeats: Option<u32>) -> Option<Duration> {
    let run_times: Vec<Duration> = trials.iter().filter_map(|trial| trial.run_time).collect();
    let total_time: Duration = run_times.iter().sum();
    let mean_time = total_time.checked_div(run_times.len() as u32)?;

    let mut time_left = Duration::ZERO;
    for trial in trials.iter().filter(|trial| trial.problem.is_none()) {
        let missing_runs = trial.wanted_runs(repeats).saturating_sub(trial.runs.len());
        time_left += trial.run_time.unwrap_or(mean_time) * missing_runs as u32;
    }
    Some(time_left)
}

/// Returns the end of a progress line, such as `, about 40 seconds left`. It is empty without an estimate.
fn describe_time_left(trials: &[Trial], repeats: Option<u32>) -> String {
    match estimate_time_left(trials, repeats) {
        Some(time) => format!(", about {} left", HumanDuration(time)),
        None => String::new(),
    }
}

/// Executes the missing runs, with a line for each round and a progress bar on standard error.
/// Both show the time until the last round ends.
fn measure(trials: &mut [Trial], store: &Store, repeats: Option<u32>) -> Result<(), Failure> {
    let rounds = repeats.unwrap_or(MAX_REPEATS) as usize;
    for round in 1..=rounds {
        let due: Vec<usize> = (0..trials.len())
            .filter(|&index| trials[index].is_due(round, rounds, repeats))
            .collect();
        if due.is_empty() {
            continue;
        }

        let runs = pluralize(due.len() as u64, "run");
        let time_left = describe_time_left(trials, repeats);
        eprintln!("Round {round} of {rounds}: {runs}{time_left}");
        let style = ProgressStyle::with_template("{bar:30} {pos} of {len}{prefix}  {wide_msg}");
        let bar = ProgressBar::new(due.len() as u64).with_style(style.expect("a template"));

        for index in due {
            bar.set_prefix(describe_time_left(trials, repeats));
            let trial = &mut trials[index];
            bar.set_message(trial.cell.to_string());

            let started = bar.elapsed();
            match trial.measure() {
                Ok(run) => {
                    trial.run_time = Some(bar.elapsed().saturating_sub(started));
                    store.journal.append(&store.next_key(trial), &run)?;
                    trial.runs.push(run);
                }
                Err(error) => trial.problem = Some(Problem::Failed(error)),
            }
            bar.inc(1);
        }
        bar.finish_and_clear();
    }
    Ok(store.journal.flush()?)
}

#[cfg(test)]
mod tests {
    use clap::FromArgMatches;

    use super::*;
    use crate::measure::Speedup;

    /// Returns a trial with one run of 1,000,000 requests for each of these times per request.
    pub fn trial(servers: u32, threads: u32, ns_per_request: &[f64]) -> Trial {
        let policy = "random".to_owned();
        let requests = 1_000_000;
        let run = |&ns_per_request| Measurement {
            requests,
            ns_per_request,
            ..Default::default()
        };
        Trial {
            cell: GridCell {
                servers,
                nodes: 1,
                policy,
                threads,
                workload: Workload::Uniform,
                requests,
                times_systems: false,
            },
            estimated_bytes: 5_000_000,
            fits_side_by_side: true,
            runs: ns_per_request.iter().map(run).collect(),
            run_time: None,
            problem: None,
        }
    }

    /// Returns `trial` with these pairs of a speedup and the host's limit in its runs.
    pub fn with_speedups(mut trial: Trial, speedups: &[(f64, Option<f64>)]) -> Trial {
        for (run, &(factor, host_limit)) in trial.runs.iter_mut().zip(speedups) {
            run.speedup = Some(Speedup { factor, host_limit });
        }
        trial
    }

    #[test]
    fn a_host_cannot_show_a_speedup_if_its_median_limit_is_too_low() {
        let warning = |limits: [f64; 3]| {
            let speedups = limits.map(|limit| (1.0, Some(limit)));
            describe_weak_host(&[
                trial(10, 1, &[1.0]),
                with_speedups(trial(10, 2, &[1.0]), &[(1.0, Some(2.0))]),
                with_speedups(trial(20, 2, &[1.0; 3]), &speedups),
            ])
        };
        assert_eq!(warning([1.0, 1.5, 2.0]), None);
        let text = warning([1.0, 1.49, 2.0]).unwrap();
        assert!(text.contains("cannot show a speedup in 1 of 2 cells"));
    }

    fn parse(command_line: &str) -> ScaleArgs {
        let command = ScaleArgs::augment_args(clap::Command::new("scale"));
        let matches = command.get_matches_from(command_line.split(' '));
        ScaleArgs::from_arg_matches(&matches).unwrap()
    }

    #[test]
    fn quick_means_two_runs_per_cell_unless_repeats_are_given() {
        assert_eq!(parse("scale").fixed_repeats(), None);
        assert_eq!(parse("scale --quick").fixed_repeats(), Some(2));
        assert_eq!(parse("scale --quick --repeats 5").fixed_repeats(), Some(5));
    }

    #[test]
    fn the_time_left_counts_the_missing_runs_of_each_cell() {
        let mut trials = [
            trial(10, 1, &[1.0; 2]),
            trial(20, 1, &[1.0]),
            trial(30, 1, &[]),
            trial(40, 1, &[]),
        ];
        trials[3].problem = Some(Problem::TooLarge { limit_bytes: 0 });
        assert_eq!(estimate_time_left(&trials, Some(3)), None);

        trials[0].run_time = Some(Duration::from_secs(1));
        trials[1].run_time = Some(Duration::from_secs(7));
        // One run of 1 s, two runs of 7 s, and three runs of the mean time, 4 s.
        let expected = Duration::from_secs(27);
        assert_eq!(estimate_time_left(&trials, Some(3)), Some(expected));
    }

    #[test]
    fn the_quick_grid_is_a_part_of_the_full_grid() {
        let args = parse("scale");
        let quick = args.grid.cells(&quick_grid()).unwrap();
        let full = args.grid.cells(&full_grid()).unwrap();
        assert!(quick.len() < full.len() && quick.iter().all(|cell| full.contains(cell)));
    }

    #[test]
    fn a_second_thread_is_measured_only_if_it_gets_work() {
        let cell = |&(servers, threads): &(u32, u32)| trial(servers, threads, &[]).cell;
        let grid = [(10, 1), (10, 2), (20, 2), (20_000, 1), (20_000, 2)];
        let distinct = without_idle_threads(&grid.each_ref().map(cell)).unwrap();
        let expected = [(10, 1), (20, 1), (20_000, 1), (20_000, 2)];
        assert_eq!(distinct, expected.each_ref().map(cell));
    }

    #[test]
    fn the_warning_on_load_ignores_one_slow_run_of_three() {
        let warning = |shares: [f64; 3]| {
            let mut trials = [trial(10, 1, &[1.0]), trial(20, 1, &[1.0; 3])];
            trials[0].runs[0].cpu_share = Some(1.0);
            for (run, share) in trials[1].runs.iter_mut().zip(shares) {
                run.cpu_share = Some(share);
            }
            describe_load(&trials, Path::new("journal"))
        };
        assert_eq!(warning([0.25, 1.0, 1.0]), None);
        assert!(warning([0.25, 1.0, 0.5]).unwrap().contains("got 50%"));
    }

    #[test]
    fn slow_cells_get_fewer_runs_unless_repeats_are_given() {
        for (ns_per_request, repeats, runs) in [
            (1.0, None, 20),
            (150.0, None, 20),
            (151.0, None, 19),
            (750.0, None, 4),
            (9_000.0, None, 3),
            (9_000.0, Some(4), 4),
            (1.0, Some(1), 1),
        ] {
            let trial = trial(10, 1, &[ns_per_request]);
            assert_eq!(trial.wanted_runs(repeats), runs, "{ns_per_request}");
        }
    }

    #[test]
    fn the_runs_of_a_slow_cell_are_spread_over_all_rounds() {
        let mut rounds = Vec::new();
        for round in 1..=20 {
            if trial(10, 1, &vec![9_000.0; rounds.len()]).is_due(round, 20, None) {
                rounds.push(round);
            }
        }
        assert_eq!(rounds, [1, 7, 14]);
    }
}
