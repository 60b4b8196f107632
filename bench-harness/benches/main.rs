//! The Criterion benchmarks of the whole engine, of each core system, and of the library
//! `lbsim-adaptive`.
//!
//! ```text
//! cargo bench
//! cargo bench -- merge
//! ```

#![expect(
    clippy::disallowed_types,
    reason = "speed is measured against the wall clock"
)]

mod fleet;
mod library;
mod scalability;
mod systems;

use std::env;
use std::path::{Path, PathBuf};
use std::time::Duration;

use criterion::measurement::WallTime;
use criterion::{AxisScale, BenchmarkGroup, Criterion, PlotConfiguration};

type Group<'a> = BenchmarkGroup<'a, WallTime>;

fn main() {
    let directory = env::var_os("CRITERION_HOME").map_or_else(
        || Path::new(env!("CARGO_TARGET_TMPDIR")).with_file_name("criterion"),
        PathBuf::from,
    );
    let mut criterion = Criterion::default()
        .sample_size(20)
        // With the default of 100,000, drawing the plots takes longer than the measurement.
        .nresamples(10_000)
        .warm_up_time(Duration::from_millis(500))
        .measurement_time(Duration::from_secs(2))
        .output_directory(&directory)
        .configure_from_args();
    scalability::run(&mut criterion);
    systems::run(&mut criterion);
    library::run(&mut criterion);
    criterion.final_summary();

    let report = directory.join("report").join("index.html");
    if report.exists() {
        eprintln!("Report: {}", report.display());
    }
}

/// Starts a group whose page has a curve over the parameter of its benchmarks, on logarithmic axes.
///
/// No group may declare a throughput, because Criterion would draw the curve over that instead.
fn curve_group<'a>(criterion: &'a mut Criterion, name: &str) -> Group<'a> {
    let mut group = criterion.benchmark_group(name);
    group.plot_config(PlotConfiguration::default().summary_scale(AxisScale::Logarithmic));
    group
}
