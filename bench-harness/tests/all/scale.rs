//! Tests that `bench-harness scale` writes what the notebook reads, resumes after an interruption,
//! and reports the cells that it skips.

use std::collections::BTreeMap;
use std::fs;
use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Command, Stdio};

use serde_json::Value;

const ROOT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/..");
const TINY_GRID: &str =
    "--workloads gossip --servers 10,20 --nodes 2 --policies two_choices,random --threads 1,2";

type Row = BTreeMap<String, String>;

fn command(out: &Path, arguments: &str) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_bench-harness"));
    command
        .args(["scale", "--requests=1000", "--out"])
        .arg(out)
        .args(arguments.split(' '));
    command
}

/// Runs the command, and returns its exit code, standard output and standard error.
fn scale(out: &Path, arguments: &str) -> (i32, String, String) {
    let output = command(out, arguments).output().unwrap();
    let text = |bytes| String::from_utf8(bytes).unwrap();
    (
        output.status.code().unwrap(),
        text(output.stdout),
        text(output.stderr),
    )
}

fn read_rows(directory: &Path) -> Vec<Row> {
    let reader = csv::Reader::from_path(directory.join("scale.csv")).unwrap();
    reader.into_deserialize().map(Result::unwrap).collect()
}

fn read(file: &str) -> String {
    fs::read_to_string(Path::new(ROOT).join(file)).unwrap()
}

/// Returns the names and polars types in the notebook's `COLUMNS`. It uses no other column.
fn notebook_columns() -> Vec<(String, String)> {
    let notebook: Value = serde_json::from_str(&read("notebooks/scalability.ipynb")).unwrap();
    let cells = notebook["cells"].as_array().unwrap();
    let lines = cells
        .iter()
        .flat_map(|cell| cell["source"].as_array().unwrap())
        .map(|line| line.as_str().unwrap().trim_end())
        .skip_while(|line| *line != "COLUMNS = {")
        .skip(1);

    let column = |line: &str| {
        let (name, kind) = line
            .split_once(": pl.")
            .expect("a line like `\"name\": pl.Type,`");
        (
            name.trim().trim_matches('"').to_owned(),
            kind.trim_end_matches(',').to_owned(),
        )
    };
    lines.take_while(|line| *line != "}").map(column).collect()
}

/// Asserts that a row of [`TINY_GRID`] has a valid cell in the column `name`, which has the Polars type `kind`.
fn check_cell(row: &Row, name: &str, kind: &str) {
    let value = row
        .get(name)
        .unwrap_or_else(|| panic!("scale.csv has no column {name}"));
    let is_valid = match kind {
        _ if name == "peak_memory_mb" && !cfg!(target_os = "linux") => value.is_empty(),
        _ if name.starts_with("speedup") => value.is_empty(),
        // It depends on the kernel and on the load.
        _ if name == "cpu_share" => {
            value.is_empty()
                || value
                    .parse()
                    .is_ok_and(|share| (0.0..=1.0).contains(&share))
        }
        _ if name.ends_with("_ns_per_request") && row["policy"] != "two_choices" => {
            value.is_empty()
        }
        "Int64" => value.parse::<i64>().is_ok_and(|number| number > 0),
        "Float64" => value.parse::<f64>().is_ok_and(|number| number > 0.0),
        "String" => true,
        _ => panic!("this test does not know the type {kind}"),
    };
    assert!(
        is_valid,
        "{name} is `{value}`, but the notebook expects a positive {kind}"
    );
}

#[test]
fn scale_writes_the_columns_that_the_notebook_reads() {
    let out = tempfile::tempdir().unwrap();
    let (code, stdout, stderr) = scale(out.path(), &format!("{TINY_GRID} --repeats 2"));
    assert_eq!(code, 0, "{stderr}");
    assert_eq!(
        stderr
            .lines()
            .filter(|line| !line.starts_with("warning"))
            .count(),
        2,
        "{stderr}"
    );
    assert!(stderr.contains(" runs, about "), "no time left: {stderr}");

    for text in ["two_choices", "by_servers.svg", "Skipped 4 cells"] {
        assert!(stdout.contains(text), "{stdout}");
    }
    let figure = fs::read_to_string(out.path().join("by_servers.svg")).unwrap();
    assert!(figure.contains(">two_choices<"), "{figure}");

    let rows = read_rows(out.path());
    assert_eq!(rows.len(), 4);
    let columns = notebook_columns();
    assert!(!columns.is_empty(), "the notebook declares no COLUMNS");
    for row in &rows {
        assert_eq!((&*row["status"], &*row["repeats"]), ("ok", "2"));
        for (name, kind) in &columns {
            check_cell(row, name, kind);
        }
    }

    let recorded = read_rows(&Path::new(ROOT).join("data/scalability"));
    assert!(
        recorded[0].keys().eq(rows[0].keys()),
        "record data/scalability again"
    );

    let documentation = read("data/scalability/README.md");
    let (_, section) = documentation.split_once("## `scale.csv`").unwrap();
    for name in rows[0].keys() {
        assert!(
            section.contains(&format!("\n| `{name}` |")),
            "data/scalability/README.md lacks {name}"
        );
    }
}

#[test]
fn the_documented_command_works_on_a_tiny_grid() {
    let page = read("docs/explanation/performance.md");
    let prefix = concat!(
        "$ cargo run --release -p ",
        env!("CARGO_PKG_NAME"),
        " -- scale "
    );
    let mut lines = page.lines();
    let options = lines.find_map(|line| line.strip_prefix(prefix)).unwrap();

    let out = tempfile::tempdir().unwrap();
    let (code, _, stderr) = scale(out.path(), &format!("{options} {TINY_GRID}"));
    assert_eq!(code, 0, "{stderr}");
    assert_eq!(read_rows(out.path()).len(), 4);
}

#[test]
fn scale_measures_the_limit_of_the_host_beside_a_speedup() {
    let grid =
        "--workloads uniform --servers 10000 --nodes 4 --policies random --threads 2 --repeats 1";
    let out = tempfile::tempdir().unwrap();
    let (code, stdout, stderr) = scale(out.path(), grid);
    assert_eq!(code, 0, "{stderr}");
    assert!(stdout.contains("x of "), "{stdout}");
    let row = &read_rows(out.path())[0];
    for column in ["speedup", "speedup_limit"] {
        assert!(row[column].parse::<f64>().unwrap() > 0.0, "{row:?}");
    }

    // One process fits in this memory, but two do not.
    let memory_mb = row["estimated_memory_mb"].parse::<f64>().unwrap().ceil();
    let out = tempfile::tempdir().unwrap();
    let (_, stdout, _) = scale(out.path(), &format!("{grid} --memory-mb {memory_mb}"));
    assert!(
        stdout.contains("Not measured: the host's limit"),
        "{stdout}"
    );
    let row = &read_rows(out.path())[0];
    assert!(!row["speedup"].is_empty() && row["speedup_limit"].is_empty());
}

#[test]
fn scale_resumes_after_it_was_killed() {
    let out = tempfile::tempdir().unwrap();
    let endless = format!("{TINY_GRID} --repeats 1000000");
    let mut process = command(out.path(), &endless)
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    let mut lines = BufReader::new(process.stderr.take().unwrap())
        .lines()
        .map(Result::unwrap);
    let has_finished_round = lines.any(|line| line.starts_with("Round 2 "));
    process.kill().unwrap();
    process.wait().unwrap();
    assert!(has_finished_round);
    assert!(!out.path().join("scale.csv").exists(), "a partial table");

    let (code, _, stderr) = scale(out.path(), &format!("{TINY_GRID} --repeats 1"));
    assert!(
        code == 0 && stderr.contains("Resuming with 6 finished runs"),
        "{stderr}"
    );
    assert!(!stderr.contains("Round"), "{stderr}");

    let larger = format!("{TINY_GRID} --servers 30 --repeats 1");
    let (_, _, stderr) = scale(out.path(), &larger);
    assert!(stderr.contains(": 3 runs"), "only the new cells: {stderr}");
    assert_eq!(read_rows(out.path()).len(), 6);
}

#[test]
fn scale_keeps_more_runs_than_its_default_would_make() {
    let out = tempfile::tempdir().unwrap();
    let grid = "--workloads uniform --servers 10 --nodes 1 --policies random --threads 1";
    scale(out.path(), &format!("{grid} --repeats 21"));
    let (code, _, stderr) = scale(out.path(), grid);
    assert_eq!(code, 0, "{stderr}");
    assert_eq!(read_rows(out.path())[0]["repeats"], "21");
}

#[test]
fn scale_reports_cells_that_do_not_fit_in_memory() {
    let out = tempfile::tempdir().unwrap();
    let grid = "--workloads uniform --servers 10,1000000 --nodes 1 --policies random --threads 1 --memory-mb 100";
    let (code, stdout, _) = scale(out.path(), grid);
    assert_eq!(code, 0);
    assert!(stdout.contains("Measured 1 of 2 cells"), "{stdout}");
    assert!(
        stdout.contains("Not measured: 1,000,000 servers, 1 node, random"),
        "{stdout}"
    );
    let rows = read_rows(out.path());
    assert_eq!(
        [&rows[0]["status"], &rows[1]["status"]],
        ["ok", "too_large"]
    );
    assert!(rows[1]["note"].ends_with("the limit is 100 MB"), "{rows:?}");
}

#[test]
fn scale_rejects_a_bad_grid_before_it_measures() {
    let parent = tempfile::tempdir().unwrap();
    let out = parent.path().join("out");
    for (arguments, message) in [
        ("--policies random,fastest", "unknown policy `fastest`"),
        (
            "--servers 10 --policies random,ring_hash",
            "cannot simulate 10 servers, 10 nodes, ring_hash",
        ),
        ("--nodes 0", "invalid value '0'"),
    ] {
        let (code, _, stderr) = scale(&out, arguments);
        assert!(
            code == 2 && stderr.contains(message),
            "{arguments}: {stderr}"
        );
        assert!(!out.exists(), "{arguments}");
    }
}
