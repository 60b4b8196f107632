//! `bench-harness fleets`: compares policies on generated fleets, and writes the table that
//! `notebooks/policies.ipynb` plots.

use std::io::{self, Write};
use std::ops::Range;
use std::path::PathBuf;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread;
use std::time::Duration;

use bench_harness::fleets::traits::Hazard;
use bench_harness::fleets::{self, Comparison, Fleet, MAX_RATIO};
use clap::{Args, value_parser};
use lbsim_runner::execute::{Executor, Progress};
use lbsim_runner::files::{check_replaceable, write_atomically};

use crate::Failure;

const TABLE: &str = "fleets.csv";
const PROGRESS_INTERVAL: Duration = Duration::from_secs(5);

/// The p99 ratio that a policy should reach in [`TARGET_PERCENT`] of the fleets.
const TARGET_RATIO: f64 = 1.1;
const TARGET_PERCENT: usize = 95;
/// The p99 ratio and the error ratio above which a fleet gets more runs. They are below the targets,
/// so that more runs can turn a narrow pass into a miss, and not only the reverse.
const NEAR_RATIO: f64 = 1.07;
const NEAR_ERROR_RATIO: f64 = 0.95;

#[derive(Debug, Args)]
#[command(after_help = format!(
    "Tune a policy on the seeds {:?}, and report its results on others.\n\
     Stop the command at any time. The same command resumes.",
    fleets::TUNING_SEEDS,
))]
pub struct FleetsArgs {
    /// The seeds of the fleets; the end is excluded. From 20000, each fleet has a hazard
    #[arg(long, value_name = "A..B", default_value = "0..100", value_parser = parse_seeds)]
    seeds: Range<u32>,
    /// The policies to compare with the best of the eight rivals
    #[arg(long, value_delimiter = ',', default_value = "adaptive,lsq,prequal")]
    policies: Vec<String>,
    /// Runs of each policy in a fleet whose first run is near or above a target
    #[arg(long, value_name = "R", default_value_t = 3, value_parser = value_parser!(u32).range(1..))]
    replications: u32,
    /// Number of threads; it does not change the results [default: all cores]
    #[arg(long, value_name = "T")]
    threads: Option<usize>,
    /// Directory for fleets.csv and the journal of finished runs
    #[arg(long, value_name = "DIR", default_value = "out/fleets")]
    out: PathBuf,
    /// Print the scenario file of one fleet, and simulate nothing
    #[arg(long, value_name = "SEED", exclusive = true)]
    print: Option<u32>,
}

fn parse_seeds(text: &str) -> Result<Range<u32>, &'static str> {
    if let Some((start, end)) = text.split_once("..")
        && let (Ok(start), Ok(end)) = (start.parse(), end.parse())
        && start < end
    {
        return Ok(start..end);
    }
    Err("expected a range of at least one seed, such as 0..100")
}

/// Runs `bench-harness fleets`.
pub fn run(args: &FleetsArgs) -> Result<(), Failure> {
    let mut stdout = io::stdout();
    if let Some(seed) = args.print {
        return Ok(stdout.write_all(fleets::generate(seed).text.as_bytes())?);
    }
    let table_path = args.out.join(TABLE);
    check_replaceable(&table_path, "seed,")?;
    let fleets: Vec<Fleet> = args.seeds.clone().map(fleets::generate).collect();
    let executor = Executor::new(args.threads);
    let comparisons = with_progress(&executor.progress, || simulate(&fleets, args, &executor))?;
    write_atomically(&table_path, |out| write_table(&fleets, &comparisons, out))?;
    write_summary(&fleets, &comparisons, &mut stdout)?;
    Ok(writeln!(stdout, "Wrote {}", table_path.display())?)
}

/// Simulates each fleet once, and adds replications where noise could decide about a target.
fn simulate(
    fleets: &[Fleet],
    args: &FleetsArgs,
    executor: &Executor,
) -> Result<Vec<Comparison>, Failure> {
    let policies: Vec<&str> = args.policies.iter().map(String::as_str).collect();
    let compare = |fleets: Vec<&Fleet>, replications| -> Result<Vec<Comparison>, Failure> {
        let scenario = |fleet: &Fleet| fleet.scenario(&policies, replications);
        let scenarios = fleets.into_iter().map(scenario).collect::<Result<_, _>>()?;
        let comparisons = fleets::compare(scenarios, executor, Some(&args.out))?;
        Ok(comparisons.ok_or("the simulation was stopped")?)
    };
    let mut comparisons = compare(fleets.iter().collect(), 1)?;
    let (near_fleets, first_runs): (Vec<_>, Vec<_>) = (fleets.iter().zip(&mut comparisons))
        .filter(|(_, comparison)| is_near_target(comparison))
        .unzip();
    let repeated = compare(near_fleets, args.replications)?;
    for (first_run, all_runs) in first_runs.into_iter().zip(repeated) {
        *first_run = all_runs;
    }
    Ok(comparisons)
}

/// Returns whether the first policy is near or above a target.
fn is_near_target(comparison: &Comparison) -> bool {
    let score = &comparison.scores[0];
    comparison.p99_ratio(score) > Some(NEAR_RATIO)
        || comparison.error_ratio(score) > NEAR_ERROR_RATIO
}

/// Prints the progress on standard error until `work` returns.
fn with_progress<T>(progress: &Progress, work: impl FnOnce() -> T) -> T {
    thread::scope(|scope| {
        let (_working, done) = mpsc::channel::<()>();
        scope.spawn(move || {
            while done.recv_timeout(PROGRESS_INTERVAL) == Err(RecvTimeoutError::Timeout) {
                let [finished, runs] =
                    [&progress.finished, &progress.runs].map(|n| n.load(Relaxed));
                eprintln!("{finished} of {runs} runs");
            }
        });
        work()
    })
}

/// Writes one row per fleet. `data/fleets/README.md` describes the columns.
fn write_table(
    fleets: &[Fleet],
    comparisons: &[Comparison],
    out: &mut dyn Write,
) -> io::Result<()> {
    let mut writer = csv::Writer::from_writer(out);
    for (index, (fleet, comparison)) in fleets.iter().zip(comparisons).enumerate() {
        let mut cells = vec![("seed".to_owned(), fleet.seed.to_string())];
        cells.extend(fleet.traits.to_pairs());
        cells.push((
            "replications".to_owned(),
            comparison.replications.to_string(),
        ));
        for score in &comparison.scores {
            let p99_ratio = comparison.p99_ratio(score);
            let p99_ratio = p99_ratio.map_or_else(String::new, |ratio| format!("{ratio:.3}"));
            let error_ratio = comparison.error_ratio(score);
            let columns = [
                ("p99_ms", format!("{:.2}", score.p99_ms)),
                ("error_rate", format!("{:.5}", score.error_rate)),
                ("p99_ratio", p99_ratio),
                ("error_ratio", format!("{error_ratio:.3}")),
                ("harmed", comparison.is_harmed(score).to_string()),
            ];
            cells.extend(columns.map(|(name, text)| (format!("{}.{name}", score.policy), text)));
        }
        if index == 0 {
            writer.write_record(cells.iter().map(|(name, _)| name))?;
        }
        writer.write_record(cells.iter().map(|(_, text)| text))?;
    }
    writer.flush()
}

/// How a policy did in all fleets. The lists hold seeds.
#[derive(Debug, Default, PartialEq)]
struct Summary {
    /// The p99 ratios in ascending order, without the fleets in which every rival has more errors.
    ratios: Vec<f64>,
    above_target: Vec<u32>,
    above_max: Vec<u32>,
    more_errors: Vec<u32>,
    harmed: Vec<u32>,
}

/// Summarizes the policy with this index in each comparison.
fn summarize(fleets: &[Fleet], comparisons: &[Comparison], policy: usize) -> Summary {
    let mut summary = Summary::default();
    for (fleet, comparison) in fleets.iter().zip(comparisons) {
        let score = &comparison.scores[policy];
        if comparison.error_ratio(score) > 1.0 {
            summary.more_errors.push(fleet.seed);
        }
        if comparison.is_harmed(score) {
            summary.harmed.push(fleet.seed);
        }
        let Some(ratio) = comparison.p99_ratio(score) else {
            continue;
        };
        summary.ratios.push(ratio);
        if ratio > TARGET_RATIO {
            summary.above_target.push(fleet.seed);
        }
        if ratio > MAX_RATIO {
            summary.above_max.push(fleet.seed);
        }
    }
    summary.ratios.sort_by(f64::total_cmp);
    summary
}

/// Writes a row for each policy, and compares the first policy with the targets.
fn write_summary(
    fleets: &[Fleet],
    comparisons: &[Comparison],
    out: &mut dyn Write,
) -> io::Result<()> {
    let (count, scores) = (fleets.len(), &comparisons[0].scores);
    writeln!(
        out,
        "p99 divided by that of the best rival, in {count} fleets\n\
         policy              median   worst  above {TARGET_RATIO}  above {MAX_RATIO}  more errors  harmed"
    )?;
    for (index, score) in scores.iter().enumerate() {
        let summary = summarize(fleets, comparisons, index);
        let ratios = &summary.ratios;
        let [median, worst] = [ratios.get(ratios.len() / 2), ratios.last()]
            .map(|ratio| ratio.map_or_else(|| "-".to_owned(), |ratio| format!("{ratio:.2}")));
        writeln!(
            out,
            "{:<18} {median:>7} {worst:>7} {:>10} {:>10} {:>12} {:>7}",
            score.policy,
            summary.above_target.len(),
            summary.above_max.len(),
            summary.more_errors.len(),
            summary.harmed.len(),
        )?;
    }
    if fleets
        .iter()
        .any(|fleet| fleet.traits.hazard != Hazard::None)
    {
        // The targets are for ordinary fleets.
        return writeln!(out);
    }
    writeln!(out, "\nTargets for {}", scores[0].policy)?;
    let summary = summarize(fleets, comparisons, 0);
    for (target, seeds, allowed) in [
        (
            format!("p99 ratio at most {TARGET_RATIO} in {TARGET_PERCENT}% of the fleets"),
            summary.above_target,
            count * (100 - TARGET_PERCENT) / 100,
        ),
        (
            format!("p99 ratio at most {MAX_RATIO} in all fleets"),
            summary.above_max,
            0,
        ),
        (
            "no fleet with more errors than a rival".to_owned(),
            summary.more_errors,
            0,
        ),
    ] {
        if seeds.len() <= allowed {
            writeln!(out, "  met     {target}")?;
        } else {
            writeln!(out, "  missed  {target}: seeds {seeds:?}")?;
        }
    }
    writeln!(out)
}

#[cfg(test)]
mod tests {
    use bench_harness::fleets::Score;

    use super::*;

    /// Compares a p99 and an error rate with a rival that has 100 ms and no errors.
    fn compare((p99_ms, error_rate): (f64, f64)) -> Comparison {
        let scores = [("adaptive", p99_ms, error_rate), ("random", 100.0, 0.0)];
        let scores = scores.map(|(policy, p99_ms, error_rate)| Score {
            policy: policy.to_owned(),
            p99_ms,
            mean_ms: p99_ms,
            error_rate,
        });
        Comparison {
            replications: 1,
            scores: scores.to_vec(),
        }
    }

    #[test]
    fn a_narrow_pass_gets_more_runs() {
        let results = [(106.9, 0.00094), (107.1, 0.0), (100.0, 0.00096)];
        let is_near = results.map(|result| is_near_target(&compare(result)));
        assert_eq!(is_near, [false, true, true]);
    }

    #[test]
    fn seeds_are_a_range_that_is_not_empty() {
        assert_eq!(parse_seeds("3..4"), Ok(3..4));
        assert!(
            ["3..3", "3", "..4"]
                .map(parse_seeds)
                .iter()
                .all(Result::is_err)
        );
    }

    #[test]
    fn the_summary_names_the_fleets_that_miss_a_target() {
        let mut results = vec![(110.0, 0.0); 18];
        results.extend([(150.0, 0.0), (90.0, 0.5)]);
        let summary = |results: &[(f64, f64)]| {
            let fleets: Vec<Fleet> = (0..results.len() as u32).map(fleets::generate).collect();
            let comparisons: Vec<Comparison> = results.iter().copied().map(compare).collect();
            let mut text = Vec::new();
            write_summary(&fleets, &comparisons, &mut text).unwrap();
            String::from_utf8(text).unwrap()
        };
        let text = summary(&results);
        assert_eq!(text.matches("  met ").count(), 2, "{text}");
        assert!(text.contains("than a rival: seeds [19]"), "{text}");
        results[0].0 = 151.0;
        let text = summary(&results);
        assert!(text.contains("of the fleets: seeds [0, 18]"), "{text}");
        assert!(text.contains("in all fleets: seeds [0]"), "{text}");
    }
}
