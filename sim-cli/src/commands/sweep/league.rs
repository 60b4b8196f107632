//! Prints the results of `lbsim sweep fleets`, which ranks policies on generated fleets. The output
//! is this ranking, called a league table, instead of the usual table of results.

use std::path::Path;

use lbsim_fleets::league::League;
use lbsim_report::{json, text};
use lbsim_runner::sweep::league::LeagueEntry;
use sim_core::UserError;

use crate::commands::pipeline::SharedArgs;
use crate::error::CliError;

/// Fails if the user passed `--metric`, `--why` or `--slo`, which do not apply to the ranking that
/// `lbsim sweep fleets` prints.
pub fn check_options(args: &SharedArgs) -> Result<(), UserError> {
    let options = [
        (!args.metric.is_empty()).then_some("--metric"),
        args.why.then_some("--why"),
        args.options.slos().next().is_some().then_some("--slo"),
    ];
    match options.into_iter().flatten().next() {
        Some(option) => Err(UserError::new(format!(
            "{option} does not apply to the league table of the generated fleets"
        ))
        .with_help("runs.csv has all metrics; for charts, use `lbsim run fleet-17 --out DIR`")),
        None => Ok(()),
    }
}

/// Formats the ranking of the policies, as text or as JSON. `directory` is where the results are
/// saved. Fails if an option does not apply to the ranking.
pub fn format(
    args: &SharedArgs,
    league: &League,
    entry: &LeagueEntry,
    replications: usize,
    directory: &Path,
) -> Result<String, CliError> {
    check_options(args)?;
    if args.json {
        return Ok(json::league::document(league, entry, directory));
    }
    if args.quiet {
        return Ok(String::new());
    }
    Ok(text::league::screen(
        league,
        entry,
        replications,
        args.verbose,
    ))
}
