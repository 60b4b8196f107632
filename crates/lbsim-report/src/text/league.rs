//! The output of `lbsim sweep fleets`: a table that ranks policies over many generated fleets, and
//! the fleets in which the user's policies do worst.

use lbsim_fleets::league::{League, Loss, Measure, SeedSet, Standing};
use lbsim_fleets::score::HARM_FACTOR;
use lbsim_fleets::{HARM_BASELINE, name_of};
use lbsim_runner::sweep::league::{Candidate, LeagueEntry};

use crate::describe::commands::command;
use crate::format::facts::Facts;
use crate::format::number::{millis, percentage, pluralize};
use crate::format::table::Table;
use crate::format::wrap;
use crate::styled::style;

/// Formats the output of `lbsim sweep fleets`: what was simulated, the ranking of the policies, and
/// the fleets in which a policy does worst.
///
/// The worst fleets are listed only for the highest-ranked of the policies that the user chose, or
/// for all of those policies with `is_verbose`.
pub fn screen(
    league: &League,
    entry: &LeagueEntry,
    replications: usize,
    is_verbose: bool,
) -> String {
    let standings = league.standings();
    let candidates: Vec<(&Standing<'_>, &Candidate)> = standings
        .iter()
        .filter_map(|standing| Some((standing, find_candidate(entry, standing)?)))
        .collect();

    let mut parts = vec![setup(league, entry, replications).to_string()];
    if let Some((standing, _)) = candidates.first() {
        parts.push(wrap(&format!(
            "{} is within 10% of the best other policy in {} of {}.",
            standing.policy,
            standing.near_best,
            pluralize(standing.fleets as u64, "fleet")
        )));
    }
    parts.push(table(&standings, entry).to_string());
    parts.push(legend().to_string());

    let shown = if is_verbose { candidates.len() } else { 1 };
    for (_, candidate) in candidates.iter().take(shown) {
        parts.extend(worst_fleets(league, entry, candidate));
    }

    let mut next_steps = Vec::new();
    if shown < candidates.len() {
        next_steps.push("--verbose for the worst fleets of each policy");
    }
    if league.seed_set() != SeedSet::Reporting {
        next_steps.push("`lbsim sweep fleets-report` for a result to publish, after tuning");
    }
    if !next_steps.is_empty() {
        parts.push(Facts::new().rows("Next", next_steps).to_string());
    }
    parts.join("\n")
}

fn find_candidate<'e>(entry: &'e LeagueEntry, standing: &Standing<'_>) -> Option<&'e Candidate> {
    entry
        .candidates
        .iter()
        .find(|candidate| candidate.label == standing.policy)
}

fn setup(league: &League, entry: &LeagueEntry, replications: usize) -> Facts {
    let seeds = match league.seed_set() {
        SeedSet::Tuning => "the seeds for tuning",
        SeedSet::Reporting => "the seeds for reporting",
        SeedSet::Custom => "your own choice of seeds",
    };
    let suite = format!(
        "version {}: {} from {seeds}, {} per policy and fleet",
        league.version,
        pluralize(league.fleets.len() as u64, "fleet"),
        pluralize(replications as u64, "run")
    );
    let changes = entry.changes.iter();
    Facts::new().row("Suite", suite).rows(
        "Changed",
        changes.map(|(key, value)| format!("{key} = {value}")),
    )
}

/// Builds the ranking, with one row per policy. A `*` marks the policies that the user chose.
fn table(standings: &[Standing<'_>], entry: &LeagueEntry) -> Table {
    let rows = standings.iter().map(|standing| {
        let marker = if find_candidate(entry, standing).is_some() {
            '*'
        } else {
            ' '
        };
        let share = |count: usize| format!("{:.0}%", 100.0 * count as f64 / standing.fleets as f64);
        [
            format!("{marker} {}", standing.policy),
            share(standing.near_best),
            share(standing.near_best_without_messages),
            standing
                .worst_p99_ratio
                .map_or_else(|| "-".to_owned(), format_ratio),
            standing.more_errors.to_string(),
            standing.harmed.to_string(),
            format!("{:.1}", standing.messages_per_request),
        ]
    });

    let header = [
        "  POLICY",
        "WITHIN 10%",
        "NO PROBES",
        "WORST P99",
        "MORE ERRORS",
        "HARMED",
        "MESSAGES",
    ];
    Table::new(header).numbers(1..).rows(rows)
}

fn format_ratio(ratio: f64) -> String {
    format!("{ratio:.2}x")
}

fn legend() -> Facts {
    Facts::new()
        .row("WITHIN 10%", "Fleets in which the p99 and the error rate are within 10% of the best other policy")
        .row("NO PROBES", "The same, against only the rivals that send no messages")
        .row("WORST P99", "Highest ratio to the lowest p99 of the others that serve as many requests")
        .row("MORE ERRORS", "Fleets in which it fails requests that another policy serves")
        .row("HARMED", format!("Fleets in which its p99 or error rate is over {HARM_FACTOR} times that of {HARM_BASELINE}"))
        .row("MESSAGES", "Probes and their responses per request; the fleet's heartbeats do not count")
}

/// Lists the fleets in which `candidate` does worst against the other policies, with the commands
/// that rerun them. Returns `None` if `candidate` loses in no fleet.
fn worst_fleets(league: &League, entry: &LeagueEntry, candidate: &Candidate) -> Option<String> {
    let losses = league.worst_fleets(&candidate.label);
    if losses.is_empty() {
        return None;
    }
    let header = ["FLEET", "LOSES IN", "THIS POLICY", "BEST", "BEST POLICY"];
    let table = Table::new(header).numbers(2..4).indent(2);
    let commands = losses.iter().map(|loss| {
        // Do not wrap the command, because a line break could split a quoted policy formula.
        format!("  {}\n", command(loss.seed, entry, candidate))
    });
    Some(format!(
        "{}\n{}\nTo run each alone:\n{}",
        style::heading(format!("Worst fleets of {}", candidate.label)).to_terminal(),
        table.rows(losses.iter().map(describe_loss)),
        commands.collect::<String>()
    ))
}

fn describe_loss(loss: &Loss<'_>) -> [String; 5] {
    let scores = [loss.score, loss.best];
    let (measure, [value, best]) = match loss.measure {
        Measure::P99 => ("p99", scores.map(|score| format_p99(score.p99_ms))),
        Measure::ErrorRate => ("errors", scores.map(|score| percentage(score.error_rate))),
    };
    let fleet = name_of(loss.seed);
    let policy = loss.best.policy.clone();
    [fleet, measure.to_owned(), value, best, policy]
}

fn format_p99(p99_ms: f64) -> String {
    if p99_ms.is_finite() {
        millis(p99_ms)
    } else {
        "no response".to_owned()
    }
}
