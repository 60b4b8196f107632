//! Builds the overrides with which `--why` changes the capacity of the servers.

use lbsim_runner::study::Assignment;
use sim_core::settings::prelude::OFF;
use sim_core::settings::{Value, path_covers};

use super::experiment::unset;
use super::keys::ExplicitKey;
use super::original::Original;
use super::roles::is_needed_when_idle;

/// To simulate idle servers, the number of workers is multiplied by this factor. That is enough to
/// empty the queues in any realistic scenario.
const IDLE_FACTOR: u32 = 64;
/// The largest value that a scenario allows for a server's `concurrency`, `cores` and `limit`.
const MAX_WORKERS: u32 = 65_535;

/// Returns the overrides for a run that measures the latency on idle servers. They remove the
/// faults and limits, and add so many workers that no request waits.
pub(super) fn make_idle(original: &Original<'_>) -> Vec<Assignment> {
    let mut assignments = multiply_workers(original, IDLE_FACTOR);
    let mut removed: Vec<String> = Vec::new();
    for ExplicitKey { path, declared, .. } in original.explicit_keys() {
        let is_in_removed_table = removed.iter().any(|table| path_covers(table, &path));
        if !is_needed_when_idle(&declared) && !is_in_removed_table {
            removed.push(path);
        }
    }
    assignments.extend(removed.into_iter().map(unset));
    assignments.push(("heartbeat".to_owned(), OFF.into()));
    assignments.push(original.select("random", Value::default()));
    assignments
}

/// Returns the overrides that multiply each server's `concurrency`, `cores` and `limit` by `factor`.
pub(super) fn multiply_workers(original: &Original<'_>, factor: u32) -> Vec<Assignment> {
    let mut assignments = Vec::new();
    for key in original.explicit_keys() {
        let tables = ["servers.N.", "faults.N.add."];
        let name = tables
            .iter()
            .find_map(|table| key.declared.strip_prefix(table));
        let product = match (name, key.value) {
            (Some("concurrency" | "cores" | "limit"), Value::Integer(Some(count))) => {
                Value::Integer(Some((count * i128::from(factor)).min(MAX_WORKERS.into())))
            }
            (Some("cores"), Value::Float(cores)) => {
                Value::Float((cores * f64::from(factor)).min(MAX_WORKERS.into()))
            }
            _ => continue,
        };
        assignments.push((key.path, product));
    }
    assignments
}

/// Returns the overrides that give every server the mean capacity, by adjusting its speed and
/// removing its weight. The list is empty if all servers already have the same capacity.
pub(super) fn equalize_servers(original: &Original<'_>) -> Vec<Assignment> {
    let groups = || original.scenario.servers.iter();
    let capacity = |group| original.scenario.server_capacity(group).full_speed_per_s();
    let total: f64 = groups()
        .map(|group| f64::from(group.count) * capacity(group))
        .sum();
    let mean = total / groups().map(|group| f64::from(group.count)).sum::<f64>();
    if groups().all(|group| group.count == 0 || (capacity(group) / mean - 1.0).abs() < 1e-6) {
        return Vec::new();
    }
    let mut assignments = Vec::new();
    for (index, group) in groups().enumerate() {
        let speed = (group.speed * mean / capacity(group) * 1e6).round() / 1e6;
        assignments.push((format!("servers.{index}.speed"), Value::Float(speed)));
        let weight = format!("servers.{index}.weight");
        if original.table.has(&weight) {
            assignments.push(unset(weight));
        }
    }
    assignments
}

#[cfg(test)]
mod tests {
    use lbsim_runner::study::Document;

    use super::*;
    use crate::analysis::experiments::fixtures::{failing_point, resolve};

    #[test]
    fn every_generated_fleet_can_be_made_idle() {
        for seed in 0..40 {
            let text = lbsim_fleets::generate(seed).text;
            let document = Document::parse(&text, &[]).expect("TOML");
            let point = failing_point(resolve(&document).expect("valid"));
            let mut idle = document.clone();
            idle.set(make_idle(&Original::new(&point, document.root())));
            let idle = resolve(&idle).expect(&text);
            assert!(
                idle.first().faults.is_empty() && idle.first().health.health_checks.is_none(),
                "{text}"
            );
        }
    }
}
