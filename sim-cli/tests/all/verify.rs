//! Checks that the documentation's table of real proxies matches the recorded output of `lbsim
//! verify --all`.

use std::fs;

use crate::sandbox::{ROOT, lbsim};

/// For each proxy: its name, its configuration in `data/calibration/proxies`, and the policy that
/// this selects.
const PROXIES: [(&str, &str, &str); 5] = [
    ("haproxy", "haproxy.cfg", "haproxy_leastconn"),
    ("nginx", "nginx.conf", "nginx_least_conn"),
    ("envoy", "envoy.yaml", "envoy_least_request"),
    ("traefik", "dynamic.yaml", "traefik"),
    ("caddy", "Caddyfile", "caddy_least_conn"),
];

/// Parses one proxy's output into its version and, for each failure test, the real and the
/// simulated error rate of each run, such as `37 (36)`.
fn column(printed: &str) -> (&str, Vec<(&str, Vec<String>)>) {
    let (table, _) = printed.split_once(", with the requests").expect("a table");
    let (table, version) = table.rsplit_once('\n').expect("a version");
    let mut tests: Vec<(&str, Vec<String>)> = Vec::new();
    for row in table.lines().skip_while(|line| !line.contains('─')).skip(1) {
        let shares: Vec<&str> = row
            .split("  ")
            .filter_map(|cell| cell.trim().strip_suffix(" %"))
            .collect();
        match shares[..] {
            [] => tests.push((row.trim(), Vec::new())),
            [real, simulated] => {
                let mark = if row.contains('≠') { "**" } else { "" };
                let (_, cells) = tests.last_mut().expect("an accident");
                cells.push(format!("{mark}{real} ({simulated}){mark}"));
            }
            _ => panic!("{row}"),
        }
    }
    (version, tests)
}

/// With `LBSIM_REAL=haproxy`, which `cargo xtask calibrate haproxy` sets, this first reruns that
/// proxy and then rewrites the documents.
#[test]
fn documents_have_the_table_of_all_failure_tests() {
    let (real, folder) = (
        std::env::var("LBSIM_REAL"),
        format!("{ROOT}/data/calibration/proxies"),
    );
    let printed = PROXIES.map(|(name, file, policy)| {
        let path = format!("{folder}/{name}.txt");
        if real.as_deref() == Ok(name) {
            let (code, printed, errors) = lbsim(
                &folder,
                &format!("verify fleet.toml {file} --all --set policy={policy}"),
            );
            assert_eq!(code, 0, "{errors}");
            println!("{printed}");
            fs::write(&path, printed).expect("written");
        }
        fs::read_to_string(path).expect(name)
    });
    let (versions, columns): (Vec<_>, Vec<_>) = printed.iter().map(|output| column(output)).unzip();
    let mut rows = vec![format!(
        "| accident | {} |\n|---|{}",
        versions.join(" | "),
        "--:|".repeat(5)
    )];
    for (test, _) in columns
        .iter()
        .max_by_key(|column| column.len())
        .expect("five")
    {
        let cells = columns
            .iter()
            .map(|column| column.iter().find(|(name, _)| name == test));
        let cells =
            cells.map(|column| column.map_or_else(String::new, |(_, cells)| cells.join(" → ")));
        rows.push(format!(
            "| {test} | {} |",
            cells.collect::<Vec<_>>().join(" | ")
        ));
    }
    let cells = columns.iter().flatten().flat_map(|(_, cells)| cells);
    let (all, agree) = (
        cells.clone().count(),
        cells.filter(|cell| !cell.contains('*')).count(),
    );
    let table = format!(
        "{}\n\nIn {agree} of {all} runs as many requests really fail as simulated; the others are bold.\n",
        rows.join("\n")
    );
    let advised = versions.iter().zip(&printed).map(|(version, printed)| {
        let pasted = printed
            .lines()
            .skip_while(|line| !line.starts_with("  A  "));
        let lines: Vec<&str> = pasted
            .filter_map(|line| line.strip_prefix("       "))
            .collect();
        let lines = if lines.is_empty() {
            "nothing".to_owned()
        } else {
            format!("`{}`", lines.join("`, `"))
        };
        format!("- {version}: {lines}\n")
    });
    let more = format!("{table}\nAdvised were:\n\n{}", advised.collect::<String>());
    for (name, table) in [("README.md", table), ("docs/guides/verify.md", more)] {
        let path = format!("{ROOT}/{name}");
        let text = fs::read_to_string(&path).expect(name);
        let (before, rest) = text.split_once("<!-- table -->\n").expect("a mark");
        let (shown, after) = rest.split_once("<!-- end -->").expect("a mark");
        if real.is_ok() {
            fs::write(
                path,
                format!("{before}<!-- table -->\n{table}<!-- end -->{after}"),
            )
            .expect("written");
        } else {
            assert_eq!(
                shown, table,
                "{name}: `LBSIM_REAL= cargo test --workspace table_of_all` writes it"
            );
        }
    }
}
