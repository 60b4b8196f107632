//! Checks that the accuracy page's tables match the recorded output of `lbsim verify --all --json`.

use std::fs;

use lbsim_render::format::number::percentage;
use serde::Deserialize;

use crate::sandbox::{ROOT, lbsim};

/// The directory with the fleet, the proxy configurations and the recordings.
const RECORDINGS: &str = "data/calibration/proxies";
/// The page with the tables.
const PAGE: &str = "docs/explanation/accuracy.md";
/// The lines between which the page has the tables.
const MARKS: [&str; 2] = ["<!-- table: proxies -->\n", "<!-- end -->"];
/// Two error rates below this always agree. It is the fixed part of the tolerance of `verify`.
const LOW_ERROR_RATE: f64 = 5e-3;

/// For each proxy: its name, its configuration in [`RECORDINGS`], and the policy that this selects.
const PROXIES: [(&str, &str, &str); 5] = [
    ("haproxy", "haproxy.cfg", "haproxy_leastconn"),
    ("nginx", "nginx.conf", "nginx_least_conn"),
    ("envoy", "envoy.yaml", "envoy_least_request"),
    ("traefik", "dynamic.yaml", "traefik"),
    ("caddy", "Caddyfile", "caddy_least_conn"),
];

/// The part of one proxy's `lbsim verify --json` that the tables show.
#[derive(Deserialize)]
struct Recording {
    proxy: String,
    change: Vec<String>,
    tests: Vec<Test>,
}

#[derive(Deserialize)]
struct Test {
    id: String,
    current: Run,
    with_change: Option<Run>,
}

#[derive(Deserialize)]
struct Run {
    real: Metrics<Spread>,
    simulated: Metrics<f64>,
    agrees: bool,
}

#[derive(Deserialize)]
struct Metrics<T> {
    error_rate: T,
}

#[derive(Deserialize)]
struct Spread {
    mean: f64,
}

impl Recording {
    fn runs(&self) -> impl Iterator<Item = &Run> {
        let tests = self.tests.iter();
        tests.flat_map(|test| std::iter::once(&test.current).chain(&test.with_change))
    }
}

impl Run {
    /// Returns the real or the simulated error rate, whichever is higher.
    fn max_error_rate(&self) -> f64 {
        self.real.error_rate.mean.max(self.simulated.error_rate)
    }

    /// Formats the real and the simulated error rate, in bold if they disagree.
    fn to_cell(&self) -> String {
        let bold = if self.agrees { "" } else { "**" };
        let real = percentage(self.real.error_rate.mean);
        let simulated = percentage(self.simulated.error_rate);
        format!("{bold}{real} ({simulated}){bold}")
    }
}

/// Formats a Markdown table. All columns but the first are aligned right.
fn format_table(header: &[&str], rows: impl Iterator<Item = Vec<String>>) -> String {
    let mut lines = vec![
        format!("| {} |", header.join(" | ")),
        format!("|---|{}", "--:|".repeat(header.len() - 1)),
    ];
    lines.extend(rows.map(|row| format!("| {} |", row.join(" | "))));
    lines.join("\n")
}

/// Formats the number of runs of each proxy, and how many of them agree or have errors.
fn format_summary(recordings: &[Recording]) -> String {
    let row = |name: &str, runs: Vec<&Run>| {
        let count = |is_counted: fn(&Run) -> bool| {
            let counted = runs.iter().filter(|run| is_counted(run));
            counted.count().to_string()
        };
        vec![
            name.to_owned(),
            runs.len().to_string(),
            count(|run| run.agrees),
            count(|run| run.max_error_rate() == 0.0),
            count(|run| run.max_error_rate() >= LOW_ERROR_RATE),
        ]
    };
    let with_errors = format!("Runs with at least {} errors", percentage(LOW_ERROR_RATE));
    let header = [
        "Proxy",
        "Runs",
        "Runs that agree",
        "Runs with no errors on either side",
        &with_errors,
    ];
    let by_proxy = recordings
        .iter()
        .map(|recording| row(&recording.proxy, recording.runs().collect()));
    let all_runs = recordings.iter().flat_map(Recording::runs).collect();
    format_table(&header, by_proxy.chain([row("Total", all_runs)]))
}

/// Formats the run that `select` returns for each test and proxy. Proxies without one are omitted.
fn format_error_rates(recordings: &[Recording], select: fn(&Test) -> Option<&Run>) -> String {
    let columns: Vec<&Recording> = recordings
        .iter()
        .filter(|recording| recording.tests.iter().any(|test| select(test).is_some()))
        .collect();
    let mut header = vec!["Test"];
    header.extend(columns.iter().map(|column| column.proxy.as_str()));
    let most_complete = columns.iter().max_by_key(|column| column.tests.len());
    let tests = &most_complete.expect("a recording").tests;
    let rows = tests.iter().map(|Test { id, .. }| {
        let mut row = vec![format!("`{id}`")];
        row.extend(columns.iter().map(|column| {
            let test = column.tests.iter().find(|test| test.id == *id);
            test.and_then(select)
                .map_or_else(|| "n/a".to_owned(), Run::to_cell)
        }));
        row
    });
    format_table(&header, rows)
}

/// Formats the directives of each proxy's recommended change as a list.
fn format_changes(recordings: &[Recording]) -> String {
    let items = recordings.iter().map(|Recording { proxy, change, .. }| {
        if change.is_empty() {
            format!("- {proxy}: none, because the drill found no change that helps this fleet")
        } else {
            format!("- {proxy}: `{}`", change.join("`, `"))
        }
    });
    items.collect::<Vec<_>>().join("\n")
}

/// Formats everything that the page has between the [`MARKS`].
fn format_section(recordings: &[Recording]) -> String {
    let blocks = [
        &format_summary(recordings),
        "Real error rates with the typical configuration. The simulated rate is in parentheses:",
        &format_error_rates(recordings, |test| Some(&test.current)),
        "Real error rates with the recommended change. The simulated rate is in parentheses:",
        &format_error_rates(recordings, |test| test.with_change.as_ref()),
        "The recommended changes were:",
        &format_changes(recordings),
    ];
    format!("\n{}\n\n", blocks.join("\n\n"))
}

/// With `LBSIM_REAL=haproxy`, which `cargo xtask calibrate haproxy` sets, this first reruns that
/// proxy and then rewrites the page.
#[test]
fn accuracy_page_has_the_table_of_all_failure_tests() {
    let real_proxy = std::env::var("LBSIM_REAL").ok();
    let directory = format!("{ROOT}/{RECORDINGS}");
    let recordings = PROXIES.map(|(name, file, policy)| {
        let path = format!("{directory}/{name}.json");
        if real_proxy.as_deref() == Some(name) {
            let command = format!("verify fleet.toml {file} --all --json --set policy={policy}");
            let (code, json, errors) = lbsim(&directory, &command);
            assert_eq!(code, 0, "{errors}");
            fs::write(&path, json).expect("a writable recording");
        }
        let json = fs::read_to_string(path).expect(name);
        serde_json::from_str::<Recording>(&json).expect(name)
    });
    let section = format_section(&recordings);

    let path = format!("{ROOT}/{PAGE}");
    let page = fs::read_to_string(&path).expect(PAGE);
    let [start, end] = MARKS;
    let (before, rest) = page.split_once(start).expect(start);
    let (shown, after) = rest.split_once(end).expect(end);
    if real_proxy.is_some() {
        fs::write(path, [before, start, &section, end, after].concat()).expect("a writable page");
        println!("{section}");
    } else {
        assert_eq!(
            shown, section,
            "to update {PAGE}, run `LBSIM_REAL= cargo test --workspace table_of_all`"
        );
    }
}
