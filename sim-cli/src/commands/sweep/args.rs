//! The arguments of `lbsim sweep`.

use std::path::PathBuf;

use clap::builder::{PathBufValueParser, TypedValueParser};
use lbsim_analysis::scenario::{Overrides, find, parse_override};
use lbsim_runner::files::SWEEPS;
use lbsim_runner::sweep::replications::Shard;

#[derive(clap::Args)]
#[expect(clippy::struct_excessive_bools, reason = "command-line flags")]
pub struct SweepArgs {
    /// The sweep: a file, one of `lbsim list examples`, or - for standard input
    #[arg(value_name = "SWEEP",
          value_parser = PathBufValueParser::new().try_map(|path| find(path, &[SWEEPS])))]
    pub file: PathBuf,
    /// Override a scenario key in every point, such as duration=5s
    #[arg(long = "set", value_name = "KEY=VALUE", value_parser = parse_override)]
    pub set: Vec<(String, String)>,
    /// Override the seed of the sweep
    #[arg(long, value_name = "N")]
    pub seed: Option<u64>,
    /// Override the number of replications
    #[arg(long, value_name = "R")]
    pub replications: Option<u32>,
    /// Directory for the results [default: out/NAME]. The same command resumes after an interruption
    #[arg(short, long, value_name = "DIR")]
    pub out: Option<PathBuf>,
    /// Also write time series, and tables of the servers and load balancers, for every run
    #[arg(long)]
    pub details: bool,
    /// Run only shard I of N, counted from 0; afterwards, run without --shard to write the tables
    #[arg(long, value_name = "I/N", value_parser = parse_shard, conflicts_with = "html")]
    pub shard: Option<Shard>,
    /// Number of threads; it does not change the results [default: all cores]
    #[arg(long, value_name = "T", value_parser = clap::value_parser!(u32).range(1..=1024))]
    pub threads: Option<u32>,
    /// Write the results as a self-contained HTML report
    #[arg(long, value_name = "FILE")]
    pub html: Option<PathBuf>,
    /// Show one row per combination, with more metrics
    #[arg(short, long)]
    pub verbose: bool,
    /// Print the results as one JSON object
    #[arg(long)]
    pub json: bool,
    /// Print no progress and no tables
    #[arg(short, long)]
    pub quiet: bool,
}

/// Combines `--set`, `--seed` and `--replications` into one list of overrides. Later ones win.
pub fn overrides(
    set: &Overrides,
    seed: Option<u64>,
    replications: Option<u32>,
) -> Vec<(String, String)> {
    let seed = seed.map(|seed| ("seed".to_owned(), seed.to_string()));
    let count = replications.map(|count| ("replications".to_owned(), count.to_string()));
    set.iter().cloned().chain(seed).chain(count).collect()
}

fn parse_shard(text: &str) -> Result<Shard, String> {
    let (index, count) = text.split_once('/').unwrap_or_default();
    let shard = index.trim().parse().ok().zip(count.trim().parse().ok());
    let shard = shard.map(|(index, count)| Shard { index, count });
    shard
        .filter(|shard| shard.index < shard.count)
        .ok_or_else(|| {
            "expected INDEX/COUNT with an index from 0 to COUNT - 1, such as 3/20".to_owned()
        })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shards_are_counted_from_zero() {
        for (text, expected) in [
            ("3/20", Some((3, 20))),
            ("20/20", None),
            ("3", None),
            ("a/b", None),
            ("", None),
        ] {
            let shard = parse_shard(text).ok();
            assert_eq!(
                shard.map(|Shard { index, count }| (index, count)),
                expected,
                "{text}"
            );
        }
    }
}
