//! The table of real proxies in all accidents is what `lbsim prove --all` has printed.

use std::fs;

use crate::room::{ROOT, lbsim};

/// Each with its file in `data/calibration/proxies`, and the policy that this has.
const PROXIES: [(&str, &str, &str); 5] = [
    ("haproxy", "haproxy.cfg", "haproxy_leastconn"),
    ("nginx", "nginx.conf", "nginx_least_conn"),
    ("envoy", "envoy.yaml", "envoy_least_request"),
    ("traefik", "dynamic.yaml", "traefik"),
    ("caddy", "Caddyfile", "caddy_least_conn"),
];

/// The version, and for each accident the share of requests that fail: `37 (36) → 1.0 (1.0)`.
fn column(printed: &str) -> (&str, Vec<(&str, Vec<String>)>) {
    let (table, _) = printed.split_once(", with the requests").expect("a table");
    let (table, version) = table.rsplit_once('\n').expect("a version");
    let mut accidents: Vec<(&str, Vec<String>)> = Vec::new();
    for row in table.lines().skip_while(|line| !line.contains('─')).skip(1) {
        let shares: Vec<&str> = row
            .split("  ")
            .filter_map(|cell| cell.trim().strip_suffix(" %"))
            .collect();
        match shares[..] {
            [] => accidents.push((row.trim(), Vec::new())),
            [real, simulated] => {
                let mark = if row.contains('≠') { "**" } else { "" };
                let (_, cells) = accidents.last_mut().expect("an accident");
                cells.push(format!("{mark}{real} ({simulated}){mark}"));
            }
            _ => panic!("{row}"),
        }
    }
    (version, accidents)
}

/// `cargo xtask calibrate haproxy` has it run that one again, and write the documents.
#[test]
fn documents_have_the_table_of_all_accidents() {
    let (real, folder) = (
        std::env::var("LBSIM_REAL"),
        format!("{ROOT}/data/calibration/proxies"),
    );
    let printed = PROXIES.map(|(name, file, policy)| {
        let path = format!("{folder}/{name}.txt");
        if real.as_deref() == Ok(name) {
            let (code, printed, errors) = lbsim(
                &folder,
                &format!("prove fleet.toml {file} --all --set policy={policy}"),
            );
            assert_eq!(code, 0, "{errors}");
            println!("{printed}");
            fs::write(&path, printed).expect("written");
        }
        fs::read_to_string(path).expect(name)
    });
    let (versions, columns): (Vec<_>, Vec<_>) = printed.iter().map(|own| column(own)).unzip();
    let mut rows = vec![format!(
        "| accident | {} |\n|---|{}",
        versions.join(" | "),
        "--:|".repeat(5)
    )];
    for (accident, _) in columns.iter().max_by_key(|own| own.len()).expect("five") {
        let cells = columns
            .iter()
            .map(|own| own.iter().find(|(name, _)| name == accident));
        let cells = cells.map(|own| own.map_or_else(String::new, |(_, cells)| cells.join(" → ")));
        rows.push(format!(
            "| {accident} | {} |",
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
    for (name, table) in [("README.md", table), ("docs/prove.md", more)] {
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
