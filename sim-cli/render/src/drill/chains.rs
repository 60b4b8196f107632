//! Lines for fleets that call others.

use sim_core::config::Scenario;

use super::changes::{CALLS, Change, Line, entries};

pub fn retries(scenario: &Scenario) -> bool {
    scenario.balancer(0).attempts.retries.max > 0
}

/// Lines of several fleets: retries in one of them alone, and what must hold everywhere. `fleets`: the lines of each, and whether it
/// retries.
pub fn together(fleets: &[(Vec<Change>, bool)]) -> Vec<Change> {
    let of_each = |is_meant: &dyn Fn(&Change) -> bool, must_retry: bool| -> Vec<&Change> {
        let fleets = fleets.iter().filter(|(_, retries)| *retries || !must_retry);
        fleets
            .filter_map(|(own, _)| own.iter().find(|change| is_meant(change)))
            .collect()
    };
    let no_retries = of_each(&|change| change.most_retries() == Some(0), true);
    let all_but = |kept: usize| [&no_retries[..kept], &no_retries[kept + 1..]].concat();
    let everywhere = ["budget", "cancel_on_timeout"]
        .map(|key| of_each(&|change| change.sets(key), key == "budget"));
    let sets = (0..no_retries.len())
        .map(all_but)
        .chain(everywhere)
        .filter(|set| set.len() > 1);
    let joined = |set: Vec<&Change>| {
        set[1..]
            .iter()
            .try_fold(set[0].clone(), |all, other| all.and(other))
    };
    sets.filter_map(joined).collect()
}

/// A limit on the calls of the first servers of a fleet, if they make any: the one that they have, or else a new one.
pub fn pool(scenario: &Scenario) -> Option<Change> {
    let group = &scenario.servers[0];
    let calls = group.conduct.calls.as_ref()?;
    let of_server = calls.each * scenario.arrivals_per_s() / f64::from(scenario.server_count());
    let usual = (4.0 * of_server * calls.latency_ns / 1e9).ceil().max(1.0);
    let limit = calls.limit.map_or(usual, f64::from).to_string();
    let change = entries("caller", group.count).remove(0).change;
    let lines = change.lines.into_iter();
    let lines = lines.map(|line| Line {
        text: line.text.replace(CALLS, &limit),
        ..line
    });
    let settings = change
        .settings
        .to_string()
        .replace(&format!("\"{CALLS}\""), &limit);
    Some(Change::new(
        lines.collect(),
        settings.parse().expect("TOML"),
    ))
}
