//! A folder of results: what was simulated, the journals from which it can be resumed, and tables once all is done.
//!
//! The tables are the same bytes whoever made the runs, and in whatever order. Each file is there whole or not at all.

use std::collections::BTreeSet;
use std::fs;
use std::io::{self, Write};
use std::path::{Component, Path};
use std::time::Duration;

use hdrhistogram::serialization::V2DeflateSerializer;
use hdrhistogram::serialization::interval_log::{IntervalLogWriterBuilder, Tag};
use serde::Deserialize;
use serde_json::{Map, Value, json};
use sim_core::base::statistics::Interval;
use sim_core::base::text::distinct;
use sim_core::base::time::{MILLISECOND, seconds};
use sim_core::config::{CustomPolicy, Scenario};
use sim_core::document::{RawRate, parse_rate};
use sim_core::model::result::RunResult;
use sim_core::report::columns::tables::{
    BASELINE_KEY, PAIRED_KEYS, PAIRED_PARTS, POINT_KEY, POINT_KEYS, POINT_PARTS, RUN_KEYS,
};
use sim_core::report::columns::{
    Key, METRICS, Metric, NODE_COLUMNS, PART_KEYS, PartColumn, SERIES_COLUMNS, SERVER_COLUMNS,
    SERVER_SERIES_COLUMNS,
};
use sim_core::report::results::{Inputs, Point, Results, Run};

use crate::error::{StoreError, failed};
use crate::files::{self, is_unfinished, remove_abandoned, write_whole};
use crate::journal::JOURNAL;
use crate::memory;
use crate::runs::Runs;
use crate::sweep::identity::{COMMIT, ENGINE};
use crate::sweep::plan::Plan;

/// Says what made the folder.
const MANIFEST: &str = "manifest.json";

/// A file, its columns, and the number of its rows for a run.
type PartTable = (&'static str, &'static [PartColumn], fn(&RunResult) -> usize);

/// Files with a row for each part (server, load balancer, interval) of each run of a scenario.
const PART_TABLES: [PartTable; 4] = [
    ("servers.csv", SERVER_COLUMNS, |run| run.servers.len()),
    ("nodes.csv", NODE_COLUMNS, |run| run.nodes.len()),
    ("timeseries.csv", SERIES_COLUMNS, |run| run.series.len()),
    ("server_series.csv", SERVER_SERIES_COLUMNS, |run| {
        run.frames.len() * run.servers.len()
    }),
];

/// Makes the folder for the results of a plan, or finds the one of the same scenario or sweep.
pub fn open(folder: &Path, plan: &Plan) -> Result<(), StoreError> {
    let refuse = |problem: &str| {
        let folder = folder.display();
        Err(StoreError::Refused(format!(
            "`{folder}` {problem}: choose another folder, or remove it"
        )))
    };
    if folder.exists() && !folder.is_dir() {
        return refuse("is no folder");
    }
    fs::create_dir_all(folder).map_err(failed("make", folder))?;
    let there = files::list(folder)?;
    // Other processes write the manifest before all other files, so it is looked for last.
    if let Some(theirs) = inputs(&manifest(folder)) {
        let name = |inputs: &Inputs| {
            let sweep = inputs
                .sweep
                .as_ref()?
                .parse::<toml::Table>()
                .unwrap_or_default();
            Some(sweep.get("name").cloned())
        };
        return match (name(&theirs), name(&plan.inputs)) {
            (theirs, ours) if theirs == ours => Ok(()),
            (Some(_), _) => refuse("holds the results of another sweep"),
            (None, _) => refuse("holds the results of a scenario"),
        };
    }
    // Journals are those of lbsim, whatever has become of the manifest.
    let has_journal = there.contains(&folder.join(JOURNAL));
    if !has_journal && there.iter().any(|path| !is_unfinished(path)) {
        return refuse("holds files that lbsim has not written");
    }
    write_manifest(folder, &json!({ "tool": "lbsim", "inputs": plan.inputs }))
}

/// The manifest of a folder; `null` if there is none.
fn manifest(folder: &Path) -> Value {
    let text = fs::read_to_string(folder.join(MANIFEST)).unwrap_or_default();
    serde_json::from_str(&text).unwrap_or_default()
}

fn inputs(manifest: &Value) -> Option<Inputs> {
    Inputs::deserialize(&manifest["inputs"]).ok()
}

fn write_manifest(folder: &Path, manifest: &Value) -> Result<(), StoreError> {
    let text = serde_json::to_string_pretty(manifest).expect("texts and numbers") + "\n";
    write_whole(&folder.join(MANIFEST), |file| {
        file.write_all(text.as_bytes())
    })
}

/// Reads the results of one scenario or sweep, whose runs may be in several folders.
pub fn read(folders: &[&Path], custom: &[CustomPolicy]) -> Result<Results, StoreError> {
    let folder = folders[0].display();
    let refused = |problem: &str| StoreError::Refused(format!("`{folder}` {problem}"));
    let inputs = inputs(&manifest(folders[0]));
    let inputs = inputs.ok_or_else(|| refused("holds no results of `lbsim run` or `sweep`"))?;
    for other in &folders[1..] {
        if self::inputs(&manifest(other)).as_ref() != Some(&inputs) {
            return Err(refused(&format!(
                "and `{}` hold results of different files or settings: compare folders of one sweep",
                other.display()
            )));
        }
    }
    let plan = Plan::again(inputs, custom).map_err(|errors| {
        let error = errors.first().map(ToString::to_string).unwrap_or_default();
        refused(&format!(
            "was written by another build of lbsim, which this one cannot read: {error}"
        ))
    })?;
    let runs = Runs::read(&plan, folders, |_| true)?;
    if runs.missing(&plan).is_empty() {
        return Ok(runs.results(&plan));
    }
    Err(refused(
        "lacks runs: it was stopped, has only a shard, or is of another build. The command that wrote it makes them, \
         without --shard",
    ))
}

/// Writes all tables, and the manifest with what `about` says.
pub fn write(
    folder: &Path,
    results: &Results,
    runs: &Runs,
    about: Map<String, Value>,
) -> Result<(), StoreError> {
    let before = manifest(folder);
    let mut files = write_tables(folder, results)?;
    files.push(MANIFEST.to_owned());
    let first = results.points.first().map(|point| &point.scenario);
    let manifest = json!({
        "tool": "lbsim",
        "version": env!("CARGO_PKG_VERSION"),
        "engine": ENGINE,
        "commit": COMMIT,
        "name": results.name,
        "policies": results.policies(),
        "axes": results.axes,
        "seed": first.map(|scenario| scenario.seed),
        "points": results.points.len(),
        "replications": results.points.iter().map(|point| point.runs.len()).max(),
        "runs": runs.known.len(),
        "failed": results.failed(),
        "host_cores": std::thread::available_parallelism().map(usize::from).ok(),
        "run_wall_s": runs.effort.wall_s,
        "engine_ns_per_request": runs.effort.ns_per_request(),
        "peak_memory_bytes": memory::peak_bytes(),
        "inputs": results.inputs,
        "files": files,
    });
    let Value::Object(manifest) = manifest else {
        unreachable!("it is written as one")
    };
    write_manifest(
        folder,
        &manifest
            .into_iter()
            .chain(about)
            .collect::<Map<_, _>>()
            .into(),
    )?;
    // What an earlier command has written and this one has not.
    let written = BTreeSet::<String>::deserialize(&before["files"]).unwrap_or_default();
    for name in written.iter().filter(|name| !files.contains(name)) {
        if Path::new(name)
            .components()
            .all(|part| matches!(part, Component::Normal(_)))
        {
            let _ = fs::remove_file(folder.join(name));
        }
    }
    // The details of a scenario are large. Those of a sweep are small and may have taken days.
    if results.inputs.sweep.is_none() {
        remove_abandoned(runs.foreign.iter());
    }
    remove_abandoned(
        files::list(folder)
            .unwrap_or_default()
            .iter()
            .filter(|p| is_unfinished(p)),
    );
    files::sync(folder).map_err(failed("flush", folder))
}

/// Each fleet behind has the same tables in `fleets/NAME`.
fn write_tables(folder: &Path, results: &Results) -> Result<Vec<String>, StoreError> {
    let mut names = Vec::new();
    for (fleet, results) in results.behind() {
        let fleet = format!("fleets/{fleet}");
        let folder = folder.join(&fleet);
        fs::create_dir_all(&folder).map_err(failed("make", &folder))?;
        let tables = write_tables(&folder, &results)?;
        names.extend(tables.into_iter().map(|name| format!("{fleet}/{name}")));
    }
    let mut file = |name: &str, content: &dyn Fn(&mut dyn Write) -> io::Result<()>| {
        names.push(name.to_owned());
        write_whole(&folder.join(name), content)
    };
    file("runs.csv", &|out| runs_csv(results, out))?;
    file("points.csv", &|out| points_csv(results, out))?;
    if results.points.iter().any(|point| point.baseline.is_some()) {
        file("paired.csv", &|out| paired_csv(results, out))?;
    }
    if results.scenario().is_none() {
        return Ok(names);
    }
    for table in PART_TABLES {
        file(table.0, &|out| parts_csv(results, table, out))?;
    }
    let latency = folder.join("latency");
    fs::create_dir_all(&latency).map_err(failed("make", &latency))?;
    let tags: Vec<String> = results
        .points
        .iter()
        .map(|point| tag(&point.policy))
        .collect();
    for (point, tag) in results
        .points
        .iter()
        .zip(distinct(tags.iter().map(String::as_str)))
    {
        for run in point.details() {
            let name = format!("latency/{tag}-r{}.hlog", run.replication);
            file(&name, &|out| write_latencies(point, run, out))?;
        }
    }
    Ok(names)
}

/// The name of a policy in names of files and in tags: without spaces and the like.
fn tag(policy: &str) -> String {
    policy.replace(
        |c: char| !c.is_ascii_alphanumeric() && !"-_.".contains(c),
        "_",
    )
}

/// Name and cells of the column of an axis. Rates in one unit are numbers: the name then ends with the unit.
fn axis(key: &str, texts: Vec<String>) -> (String, Vec<String>) {
    let number = |text: &String| match parse_rate(text).ok()? {
        RawRate::Percent(percent) => Some(("_percent", percent.to_string())),
        RawRate::PerSecond(rate) => Some(("_per_s", rate.to_string())),
    };
    let rates: Option<(Vec<&str>, Vec<String>)> = texts.iter().map(number).collect();
    match rates {
        Some((units, numbers)) if units.iter().all(|unit| *unit == units[0]) => {
            (key.to_owned() + units[0], numbers)
        }
        _ => (key.to_owned(), texts),
    }
}

/// The axes that have columns: `seed` has one anyway.
fn axes(results: &Results) -> Vec<(String, Vec<String>)> {
    let texts = |number: usize| {
        results
            .points
            .iter()
            .map(|p| p.values[number].clone())
            .collect()
    };
    let columns = results
        .axes
        .iter()
        .enumerate()
        .filter(|(_, key)| *key != "seed");
    columns
        .map(|(number, key)| axis(key, texts(number)))
        .collect()
}

fn header<'a>(
    start: &'a [Key],
    axes: &'a [(String, Vec<String>)],
    keys: &'a [Key],
    metrics: impl Iterator<Item = &'static Metric> + 'a,
    parts: &'a [Key],
) -> impl Iterator<Item = String> + 'a {
    let names = |keys: &'a [Key]| keys.iter().map(|key| key.name.to_owned());
    let columns = metrics.flat_map(|metric| {
        parts
            .iter()
            .map(|part| format!("{}{}", metric.name, part.name))
    });
    let axes = axes.iter().map(|(name, _)| name.clone());
    names(start).chain(axes).chain(names(keys)).chain(columns)
}

/// What begins the rows of a point.
fn start(number: usize, axes: &[(String, Vec<String>)], point: &Point) -> Vec<String> {
    let axes = axes.iter().map(|(_, cells)| cells[number].clone());
    let Scenario { name, seed, .. } = &*point.scenario;
    let keys = [
        name.clone(),
        point.policy.clone(),
        point.params(),
        seed.to_string(),
    ];
    [number.to_string()]
        .into_iter()
        .chain(axes)
        .chain(keys)
        .collect()
}

/// Every metric, a row a run.
pub fn runs_csv(results: &Results, out: &mut dyn Write) -> io::Result<()> {
    let (mut csv, axes) = (csv::Writer::from_writer(out), axes(results));
    csv.write_record(header(
        &[POINT_KEY],
        &axes,
        &RUN_KEYS,
        METRICS.iter(),
        &POINT_PARTS[..1],
    ))?;
    for (number, point) in results.points.iter().enumerate() {
        let start = start(number, &axes, point);
        let verdict = point.verdict_word();
        for Run {
            replication,
            outcome,
            ..
        } in &point.runs
        {
            let figures = outcome.as_ref().ok();
            let known = |text: String| figures.map_or_else(String::new, |_| text);
            let keys = [
                replication.to_string(),
                if figures.is_some() { "ok" } else { "failed" }.to_owned(),
                outcome.as_ref().err().cloned().unwrap_or_default(),
                known(seconds(point.scenario.warmup_ns).to_string()),
                verdict.clone(),
                known((point.is_settled == Some(false)).to_string()),
            ];
            let values = (0..METRICS.len()).map(|i| cell(figures.and_then(|f| f.metrics[i])));
            csv.write_record(start.iter().cloned().chain(keys).chain(values))?;
        }
    }
    csv.flush()
}

/// Means with their intervals, a row a point.
pub fn points_csv(results: &Results, out: &mut dyn Write) -> io::Result<()> {
    let (mut csv, axes) = (csv::Writer::from_writer(out), axes(results));
    let metrics = results.reported();
    let columns = metrics.iter().copied();
    csv.write_record(header(
        &[POINT_KEY],
        &axes,
        &POINT_KEYS,
        columns,
        &POINT_PARTS,
    ))?;
    for (number, point) in results.points.iter().enumerate() {
        let counts = [point.runs.len(), point.failed()].map(|count| count.to_string());
        let verdict = point.verdict_word();
        let values = metrics
            .iter()
            .flat_map(|m| interval_cells(point.estimate(*m).as_ref()));
        let start = start(number, &axes, point).into_iter();
        csv.write_record(start.chain(counts).chain([verdict]).chain(values))?;
    }
    csv.flush()
}

/// Differences to the baseline, a row a point that has one.
fn paired_csv(results: &Results, out: &mut dyn Write) -> io::Result<()> {
    let (mut csv, axes) = (csv::Writer::from_writer(out), axes(results));
    let metrics = results.reported();
    let keys = [POINT_KEY, BASELINE_KEY];
    csv.write_record(header(
        &keys,
        &axes,
        &PAIRED_KEYS,
        metrics.iter().copied(),
        &PAIRED_PARTS,
    ))?;
    for (number, point) in results.points.iter().enumerate() {
        let Some(other) = point.baseline.filter(|other| *other != number) else {
            continue;
        };
        let baseline = &results.points[other];
        let finished = |point: &Point| -> BTreeSet<u32> {
            point
                .runs
                .iter()
                .filter(|run| run.outcome.is_ok())
                .map(|run| run.replication)
                .collect()
        };
        let pairs = finished(point).intersection(&finished(baseline)).count();
        let start = [number.to_string(), other.to_string()].into_iter();
        let start = start.chain(axes.iter().map(|(_, cells)| cells[number].clone()));
        let values = metrics.iter().flat_map(|metric| {
            let difference = point.difference(baseline, metric);
            let [mean, low, high] = interval_cells(difference.as_ref().map(|d| &d.interval));
            [
                mean,
                low,
                high,
                cell(difference.and_then(|found| found.variance_reduction)),
            ]
        });
        csv.write_record(
            start
                .chain([point.policy.clone(), pairs.to_string()])
                .chain(values),
        )?;
    }
    csv.flush()
}

fn parts_csv(results: &Results, table: PartTable, out: &mut dyn Write) -> io::Result<()> {
    let (_, columns, parts) = table;
    let mut csv = csv::Writer::from_writer(out);
    let keys = PART_KEYS.iter().map(|key| key.name);
    csv.write_record(keys.chain(columns.iter().map(|column| column.name)))?;
    for (point, run) in results
        .points
        .iter()
        .flat_map(|p| p.details().map(move |run| (p, run)))
    {
        let keys = [point.policy.clone(), run.replication.to_string()];
        for part in 0..parts(run) {
            let values = columns
                .iter()
                .map(|column| cell((column.get)(&point.scenario, run, part)));
            csv.write_record(keys.iter().cloned().chain(values))?;
        }
    }
    csv.flush()
}

/// Writes the latencies of a run [ns] as an `HdrHistogram` interval log. Its one interval is the measurement window, in
/// simulated time.
fn write_latencies(point: &Point, run: &RunResult, mut out: &mut dyn Write) -> io::Result<()> {
    let mut serializer = V2DeflateSerializer::new();
    let mut log = IntervalLogWriterBuilder::new()
        .add_comment("[Histogram log format version 1.3]")
        // Readers take the start of the clock from this line.
        .add_comment("[StartTime: 0.000 (seconds since epoch), simulated time]")
        .add_comment(
            "[Latency of measured requests in ns, as in runs.csv; the interval's maximum in ms]",
        )
        .with_max_value_divisor(MILLISECOND as f64)
        .begin_log_with(&mut out, &mut serializer)?;
    let window = point.scenario.window();
    let [start, length] = [window.start, window.end - window.start].map(Duration::from_nanos);
    let written = log.write_histogram(
        &run.latency.to_histogram(),
        start,
        length,
        Tag::new(&tag(&point.policy)),
    );
    written.map_err(|error| io::Error::other(format!("{error:?}")))
}

fn interval_cells(interval: Option<&Interval>) -> [String; 3] {
    let mean = interval.map(|interval| interval.mean);
    [
        mean,
        interval.and_then(Interval::low),
        interval.and_then(Interval::high),
    ]
    .map(cell)
}

/// The shortest text that reads back as the same number; nothing for an unknown one.
fn cell(value: Option<f64>) -> String {
    value
        .filter(|value| value.is_finite())
        .map_or_else(String::new, |value| value.to_string())
}

#[cfg(test)]
mod tests {
    use std::sync::Barrier;
    use std::thread;

    use super::*;

    /// As when a batch system starts shards at the same moment.
    #[test]
    fn a_new_folder_is_opened_by_many_at_once() {
        const OPENERS: usize = 8;
        let room = tempfile::tempdir().expect("a folder");
        let (plan, start) = (Plan::default(), Barrier::new(OPENERS));
        thread::scope(|scope| {
            for _ in 0..OPENERS {
                scope.spawn(|| {
                    for round in 0..100 {
                        start.wait();
                        open(&room.path().join(round.to_string()), &plan).expect("ours");
                    }
                });
            }
        });
    }

    #[test]
    fn rates_in_one_unit_are_numbers_in_tables() {
        for (values, suffix, cells) in [
            (&["50%", "55%"][..], "_percent", "50 55"),
            (&["600/s", "1_500/s", "0.1/ms"], "_per_s", "600 1500 100"),
            (&["50%", "600/s"], "", "50% 600/s"),
            (&["20ms", "1s"], "", "20ms 1s"),
            (&["10", "0"], "", "10 0"),
        ] {
            let (name, found) = axis("a.b", values.iter().map(ToString::to_string).collect());
            assert_eq!(
                (name, found.join(" ")),
                (format!("a.b{suffix}"), cells.to_owned())
            );
        }
    }
}
