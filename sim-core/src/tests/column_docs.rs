//! Checks that `data/README.md` documents every CSV column.
//!
//! `cargo xtask docs` runs this test with `LBSIM_UPDATE` set, which rewrites the text between the
//! two markers.

use std::fs;

use crate::metrics::columns::tables::{
    BASELINE_KEY, PAIRED_KEYS, PAIRED_SUFFIXES, POINT_KEY, POINT_KEYS, POINT_SUFFIXES, RUN_KEYS,
};
use crate::metrics::columns::{
    DETAIL_KEYS, KeyColumn, METRICS, NODE_COLUMNS, PartColumn, SERIES_COLUMNS, SERVER_COLUMNS,
    SERVER_SERIES_COLUMNS,
};
use crate::util::statistics::ranking::Direction;

const FILE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../data/README.md");
const START: &str = "<!-- columns of runs: written by `cargo xtask docs` -->\n";
const END: &str = "<!-- end of columns of runs -->\n";
const AXIS: KeyColumn = KeyColumn {
    name: "an axis",
    meaning: "A column a key of the axes, under its dotted name: its value as in the file. Rates are numbers: `60%` is 60 \
              in `<key>_percent`, `600/s` is 600 in `<key>_per_s`.",
};

/// Formats a Markdown table with one row per key column, followed by `rows`.
fn table(title: &str, keys: &[&[KeyColumn]], rows: impl Iterator<Item = String>) -> String {
    let keys = keys
        .concat()
        .into_iter()
        .map(|key| format!("| `{}` | | {} |\n", key.name, key.meaning));
    let rows: String = keys.chain(rows).collect();
    format!("\n### {title}\n\n| column | unit | meaning |\n|---|---|---|\n{rows}")
}

fn part_table(title: &str, columns: &[PartColumn]) -> String {
    let row = |c: &PartColumn| format!("| `{}` | {} | {} |\n", c.name, c.unit, c.meaning);
    table(title, &[&DETAIL_KEYS], columns.iter().map(row))
}

/// Formats the table of a file that summarizes the metrics of `runs.csv`. Only the suffixes added
/// to the metric names need explaining.
fn point_table(title: &str, keys: &[&[KeyColumn]], suffixes: &[KeyColumn]) -> String {
    let row = |suffix: &KeyColumn| {
        format!(
            "| `<metric>{}` | that of the metric | {} |\n",
            suffix.name, suffix.meaning
        )
    };
    table(title, keys, suffixes.iter().map(row))
}

fn tables() -> String {
    let keys = [POINT_KEY, AXIS].into_iter().chain(RUN_KEYS);
    let keys = keys.map(|key| format!("| `{}` | | | {} |\n", key.name, key.meaning));
    let metrics = METRICS.iter().map(|m| {
        let better = m.better.map_or("", Direction::name);
        format!("| `{}` | {} | {better} | {} |\n", m.name, m.unit, m.meaning)
    });
    [
        "\n### `runs.csv`: a row a replication of each point\n\n".to_owned(),
        "| column | unit | better | meaning |\n|---|---|---|---|\n".to_owned(),
        keys.chain(metrics).collect(),
        part_table("`servers.csv`: a row a server of each run", SERVER_COLUMNS),
        part_table("`nodes.csv`: a row a node of each run", NODE_COLUMNS),
        part_table(
            "`timeseries.csv`: a row a sample interval of each run",
            SERIES_COLUMNS,
        ),
        part_table(
            "`server_series.csv`: a row a server and interval of each run",
            SERVER_SERIES_COLUMNS,
        ),
        point_table(
            "`points.csv`: a row a point",
            &[&[POINT_KEY, AXIS], &POINT_KEYS],
            &POINT_SUFFIXES,
        ),
        point_table(
            "`paired.csv`: a row a point that has a baseline",
            &[&[POINT_KEY, BASELINE_KEY, AXIS], &PAIRED_KEYS],
            &PAIRED_SUFFIXES,
        ),
        "\n".to_owned(),
    ]
    .concat()
}

#[test]
fn column_docs_explain_every_column_of_a_run() {
    let actual = fs::read_to_string(FILE).expect("data/README.md is readable");
    let (before, rest) = actual.split_once(START).expect("the first mark");
    let (_, after) = rest.split_once(END).expect("the second mark");
    let expected = format!("{before}{START}{}{END}{after}", tables());
    if std::env::var_os("LBSIM_UPDATE").is_some() {
        fs::write(FILE, expected).expect("data/README.md is writable");
    } else {
        assert!(
            actual == expected,
            "data/README.md is out of date: run `cargo xtask docs`"
        );
    }
}
