//! `bench-harness criterion`: collects the results of `cargo bench` in one CSV file.
//!
//! Criterion saves each benchmark in a directory of its own, as JSON.

use std::fs;
use std::path::{Path, PathBuf};

use clap::Args;
use lbsim_report::format::number::pluralize;
use lbsim_runner::util::error::io_error;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::Failure;

/// The subdirectory in which Criterion saves the latest run of a benchmark. Its siblings hold baselines.
const LATEST_RUN: &str = "new";

#[derive(Debug, Args)]
pub struct CriterionArgs {
    /// Directory in which `cargo bench` has saved its results
    #[arg(long, value_name = "DIR", default_value = "target/criterion")]
    from: PathBuf,
    /// Directory in which to write criterion.csv
    #[arg(long, value_name = "DIR", default_value = "out/scalability")]
    out: PathBuf,
}

/// The name of a benchmark, from Criterion's `benchmark.json`.
#[derive(Deserialize)]
struct Benchmark {
    group_id: String,
    function_id: Option<String>,
    value_str: Option<String>,
}

/// The time of one iteration in nanoseconds, from Criterion's `estimates.json`.
#[derive(Deserialize)]
struct Estimates {
    median: Estimate,
}

#[derive(Deserialize)]
struct Estimate {
    point_estimate: f64,
    confidence_interval: ConfidenceInterval,
}

#[derive(Deserialize)]
struct ConfidenceInterval {
    lower_bound: f64,
    upper_bound: f64,
}

/// A row of `criterion.csv`. `data/scalability/README.md` describes the columns.
#[derive(Serialize)]
struct Row {
    group: String,
    function: Option<String>,
    parameter: Option<String>,
    median_ns: f64,
    median_ns_ci_low: f64,
    median_ns_ci_high: f64,
}

/// Runs `bench-harness criterion`.
pub fn run(args: &CriterionArgs) -> Result<(), Failure> {
    let rows = collect_rows(&args.from)?;
    if rows.is_empty() {
        let from = args.from.display();
        return Err(format!("{from} has no results of Criterion. Run `cargo bench` first.").into());
    }

    fs::create_dir_all(&args.out).map_err(io_error("create", &args.out))?;
    let path = args.out.join("criterion.csv");
    let file = fs::File::create(&path).map_err(io_error("write", &path))?;
    let mut table = csv::Writer::from_writer(file);
    for row in &rows {
        table.serialize(row)?;
    }
    table.flush()?;

    let benchmarks = pluralize(rows.len() as u64, "benchmark");
    println!("Wrote {benchmarks} to {}", path.display());
    Ok(())
}

/// Reads the latest run of every benchmark below `path`, in the order of their directories' names.
fn collect_rows(path: &Path) -> Result<Vec<Row>, Failure> {
    if !path.is_dir() {
        return Ok(Vec::new());
    }
    if path.ends_with(LATEST_RUN) {
        return Ok(vec![read_row(path)?]);
    }

    let mut children = Vec::new();
    for entry in fs::read_dir(path).map_err(io_error("read", path))? {
        children.push(entry?.path());
    }
    children.sort();

    let mut rows = Vec::new();
    for child in &children {
        rows.extend(collect_rows(child)?);
    }
    Ok(rows)
}

fn read_row(directory: &Path) -> Result<Row, Failure> {
    let benchmark: Benchmark = read_json(&directory.join("benchmark.json"))?;
    let Estimates { median } = read_json(&directory.join("estimates.json"))?;
    Ok(Row {
        group: benchmark.group_id,
        function: benchmark.function_id,
        parameter: benchmark.value_str,
        median_ns: median.point_estimate,
        median_ns_ci_low: median.confidence_interval.lower_bound,
        median_ns_ci_high: median.confidence_interval.upper_bound,
    })
}

fn read_json<T: DeserializeOwned>(path: &Path) -> Result<T, Failure> {
    let text = fs::read_to_string(path).map_err(io_error("read", path))?;
    serde_json::from_str(&text)
        .map_err(|error| format!("{}: {error}. Run `cargo bench` again.", path.display()).into())
}
