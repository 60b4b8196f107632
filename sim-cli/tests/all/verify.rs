//! Checks that the accuracy page's tables match the recorded output of `lbsim verify --json`.

use std::fs;

use lbsim_drill::analysis::RuleId;
use lbsim_render::format::number::percentage;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::sandbox::{ROOT, lbsim};

/// The directory with the fleet, the proxy configurations and the recordings.
const RECORDINGS: &str = "data/calibration/proxies";
/// The page with the tables.
pub const PAGE: &str = "docs/explanation/accuracy.md";
/// The directory with a subdirectory for each of [`FLEETS`].
const FLEET_RECORDINGS: &str = "data/calibration/recommendations";
/// The line that ends a generated section of the page.
const END_MARK: &str = "<!-- end -->";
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

/// For each fleet that was recorded with an edit: its name, its proxy and its configuration.
const FLEETS: [(&str, &str, &str); 5] = [
    ("haproxy-plain", "haproxy", "haproxy.cfg"),
    ("haproxy-rails", "haproxy", "haproxy.cfg"),
    ("nginx-gunicorn", "nginx", "nginx.conf"),
    ("nginx-php", "nginx", "nginx.conf"),
    ("envoy-plain", "envoy", "envoy.yaml"),
];

/// The part of one proxy's `lbsim verify --json` that the tables show.
#[derive(Deserialize)]
struct Recording {
    proxy: String,
    change: Vec<String>,
    #[serde(default)]
    removed: Vec<String>,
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
    fn read(path: &str) -> Self {
        serde_json::from_str(&fs::read_to_string(path).expect(path)).expect(path)
    }

    /// Runs `lbsim verify` with `arguments` in `directory`, and replaces the runs of the unedited
    /// configuration in the recording at `path`. The edit and its runs stay as they were recorded.
    fn renew(path: &str, directory: &str, arguments: &str) {
        let rules: Vec<String> = RuleId::ALL
            .iter()
            .map(|rule| format!("\"{rule}\""))
            .collect();
        let no_edit = format!("--set drill.ignore=[{}]", rules.join(","));
        let (code, json, errors) =
            lbsim(directory, &format!("verify --json {arguments} {no_edit}"));
        assert_eq!(code, 0, "{errors}");
        let mut new: Value = serde_json::from_str(&json).expect("JSON");
        let old: Value = serde_json::from_str(&fs::read_to_string(path).expect(path)).expect(path);
        for key in ["change", "removed"] {
            new[key] = old.get(key).cloned().unwrap_or_else(|| json!([]));
        }
        for test in new["tests"].as_array_mut().expect("tests") {
            let mut recorded = old["tests"].as_array().expect("tests").iter();
            if let Some(recorded) = recorded.find(|it| it["id"] == test["id"]) {
                test["with_change"] = recorded["with_change"].clone();
            }
        }
        fs::write(path, format!("{new}\n")).expect("a writable recording");
    }

    /// Formats the directives of the edit that the runs were recorded with.
    fn format_change(&self) -> String {
        let removed = self.removed.iter().map(|name| format!("no `{name}`"));
        let added = self.change.iter().map(|text| format!("`{text}`"));
        let directives: Vec<String> = removed.chain(added).collect();
        if directives.is_empty() {
            return "none".to_owned();
        }
        directives.join(", ")
    }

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

/// Formats the directives of each proxy's edit as a list.
fn format_changes(recordings: &[Recording]) -> String {
    let items = recordings
        .iter()
        .map(|it| format!("- {}: {}", it.proxy, it.format_change()));
    items.collect::<Vec<_>>().join("\n")
}

/// Formats the section on all failure tests.
fn format_section(recordings: &[Recording]) -> String {
    let blocks = [
        &format_summary(recordings),
        "Real error rates with the typical configuration. The simulated rate is in parentheses:",
        &format_error_rates(recordings, |test| Some(&test.current)),
        "Real error rates with the edit. The simulated rate is in parentheses:",
        &format_error_rates(recordings, |test| test.with_change.as_ref()),
        "The edits were:",
        &format_changes(recordings),
    ];
    format!("\n{}\n\n", blocks.join("\n\n"))
}

/// Formats the section on the edits of [`FLEETS`], which have these recordings.
fn format_fleets(recordings: &[Recording]) -> String {
    let fleets = FLEETS.iter().map(|(name, ..)| name).zip(recordings);
    let rows = fleets.clone().flat_map(|(name, recording)| {
        recording.tests.iter().map(move |test| {
            let changed = test.with_change.as_ref().expect("an edit");
            let label = format!("{name}, `{}`", test.id);
            vec![label, test.current.to_cell(), changed.to_cell()]
        })
    });
    let table = format_table(&["Fleet and test", "Before", "With the change"], rows);
    let changes =
        fleets.map(|(name, it)| format!("- {name} ({}): {}\n", it.proxy, it.format_change()));
    let changes: String = changes.collect();
    format!("\n{table}\n\nThe edits were:\n\n{changes}\n")
}

/// Compares the generated section `name` of the page with `section`, or else replaces it.
pub fn check_section(name: &str, section: &str, should_replace: bool) {
    let path = format!("{ROOT}/{PAGE}");
    let page = fs::read_to_string(&path).expect(PAGE);
    let start = format!("<!-- table: {name} -->\n");
    let (before, rest) = page.split_once(&start).expect(&start);
    let (shown, after) = rest.split_once(END_MARK).expect(END_MARK);
    if should_replace {
        let page = [before, &start, section, END_MARK, after].concat();
        fs::write(path, page).expect("a writable page");
        println!("{section}");
    } else {
        assert_eq!(
            shown, section,
            "to update {PAGE}, run `LBSIM_REAL= LBSIM_UPDATE= cargo test --workspace accuracy_page -- \
             --test-threads 1`"
        );
    }
}

/// With `LBSIM_REAL=haproxy`, which `cargo xtask calibrate haproxy` sets, this first reruns that
/// proxy and then rewrites the page. It is one test, so that real runs do not overlap.
#[test]
fn accuracy_page_has_the_table_of_all_failure_tests() {
    let real_proxy = std::env::var("LBSIM_REAL").ok();
    let directory = format!("{ROOT}/{RECORDINGS}");
    let recordings = PROXIES.map(|(name, file, policy)| {
        let path = format!("{directory}/{name}.json");
        if real_proxy.as_deref() == Some(name) {
            let arguments = format!("fleet.toml {file} --all --set policy={policy}");
            Recording::renew(&path, &directory, &arguments);
        }
        Recording::read(&path)
    });
    check_section(
        "proxies",
        &format_section(&recordings),
        real_proxy.is_some(),
    );

    let recordings = FLEETS.map(|(name, proxy, file)| {
        let directory = format!("{ROOT}/{FLEET_RECORDINGS}/{name}");
        let path = format!("{directory}/verify.json");
        if real_proxy.as_deref() == Some(proxy) {
            let ids: Vec<String> = Recording::read(&path)
                .tests
                .into_iter()
                .map(|it| it.id)
                .collect();
            let arguments = format!("fleet.toml {file} --test {}", ids.join(" --test "));
            Recording::renew(&path, &directory, &arguments);
        }
        Recording::read(&path)
    });
    check_section(
        "recommendations",
        &format_fleets(&recordings),
        real_proxy.is_some(),
    );
}
