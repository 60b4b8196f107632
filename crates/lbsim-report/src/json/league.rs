//! The output of `lbsim sweep fleets --json`, which ranks policies on generated fleets.

use std::path::Path;

use lbsim_fleets::league::{League, Measure, SeedSet, Standing};
use lbsim_runner::sweep::league::LeagueEntry;
use serde::Serialize;

use super::versioned_line;
use crate::describe::commands::command;

#[derive(Serialize)]
struct LeagueJson<'a> {
    /// The results directory.
    out: String,
    suite_version: u32,
    seeds: SeedSet,
    league: Vec<Standing<'a>>,
    /// For each of the user's policies, up to three fleets in which the policy did worst.
    worst_fleets: Vec<LossJson<'a>>,
}

#[derive(Serialize)]
struct LossJson<'a> {
    policy: &'a str,
    fleet: u32,
    loses_in: Measure,
    best_policy: &'a str,
    command: String,
}

/// Formats a league, the ranking of policies on the generated fleets, as one line of JSON. `entry`
/// lists the user's policies, and `out` is the results directory.
pub fn document(league: &League, entry: &LeagueEntry, out: &Path) -> String {
    let mut worst_fleets = Vec::new();
    for candidate in &entry.candidates {
        let losses = league.worst_fleets(&candidate.label).into_iter();
        worst_fleets.extend(losses.map(|loss| LossJson {
            policy: &candidate.label,
            fleet: loss.seed,
            loses_in: loss.measure,
            best_policy: &loss.best.policy,
            command: command(loss.seed, entry, candidate),
        }));
    }
    versioned_line(&LeagueJson {
        out: out.display().to_string(),
        suite_version: league.version,
        seeds: league.seed_set(),
        league: league.standings(),
        worst_fleets,
    })
}
