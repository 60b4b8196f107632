//! `lbsim list`: what scenario and sweep files may contain.

use std::fmt::Write;
use std::process::ExitCode;

use bench_harness::files::{self, SCENARIOS, SWEEPS, Sample};
use bench_harness::sweep;
use clap::ValueEnum;
use comfy_table::ContentArrangement;
use lbsim_render::error::CliError;
use lbsim_render::format::table;
use sim_core::config::keys::{KEYS, Key};
use sim_core::config::{FaultKind, PRESETS, PolicyConfig, Preset, SYSTEMS, Setting, System};
use sim_core::report::{METRICS, Metric};

use crate::terminal::print;

/// Widest line, unless a name is longer [characters].
const WIDTH: usize = 100;

#[derive(clap::Args)]
pub struct ListArgs {
    #[arg(value_name = "WHAT")]
    topic: Topic,
    /// Only what contains this in its name, or else in its text
    #[arg(value_name = "WORD")]
    word: Option<String>,
}

#[derive(Clone, Copy, clap::ValueEnum)]
enum Topic {
    /// Scenarios and sweeps inside the program, to run by name
    Samples,
    /// Keys of a scenario file: default, range, meaning
    Keys,
    /// Keys of a sweep file: default, range, meaning
    SweepKeys,
    /// Policies and their parameters
    Policies,
    /// Real systems: all that they do by default, each value with its source
    Systems,
    /// Policies of real systems: each value and its source
    Presets,
    /// Kinds of faults and their parameters
    Faults,
    /// Metrics of a run: CSV columns, names under [expect] and in JSON
    Metrics,
}

/// What something is called, and its text.
type Entry = (String, String);

pub fn list(args: &ListArgs) -> Result<ExitCode, CliError> {
    let word = args.word.as_deref().unwrap_or_default();
    let (start, found) = find(args.topic, word);
    if !found.is_empty() {
        return print(&if word.is_empty() {
            start + &found
        } else {
            found
        });
    }
    let others = Topic::value_variants()
        .iter()
        .filter(|topic| !find(**topic, word).1.is_empty());
    let others = others.filter_map(|topic| {
        Some(format!(
            "`lbsim list {} {word}`",
            topic.to_possible_value()?.get_name()
        ))
    });
    let others = others.collect::<Vec<_>>().join(" or ");
    let other = if others.is_empty() {
        others
    } else {
        format!(": try {others}")
    };
    Err(format!("this list has nothing about `{word}`{other}").into())
}

/// What a list begins with, and its entries with `word` in their names, or else in their texts.
fn find(topic: Topic, word: &str) -> (String, String) {
    let (start, entries) = entries(topic);
    // The list has `servers.N.count` for `servers.0.count`.
    let part = |part: &str| {
        if part.parse::<u32>().is_ok() {
            "n".to_owned()
        } else {
            part.to_lowercase()
        }
    };
    let word = word.split('.').map(part);
    let word = word.collect::<Vec<_>>().join(".");
    let has_word = |text: &String| text.to_lowercase().contains(&word);
    let named = entries.iter().any(|(name, _)| has_word(name));
    // A heading has no name, and says nothing without its entries.
    let entries = entries
        .iter()
        .filter(|(name, _)| word.is_empty() || !name.is_empty());
    let found = entries.filter(|(name, text)| has_word(if named { name } else { text }));
    let found = found.map(|(_, text)| text.as_str()).collect();
    (start, found)
}

/// What a list begins with, and its entries.
fn entries(topic: Topic) -> (String, Vec<Entry>) {
    let entries = match topic {
        Topic::Samples => {
            let scenarios = files::questions()
                .into_iter()
                .flat_map(|(question, samples)| {
                    headed(format!("\n{question}\n"), SCENARIOS, samples.into_iter())
                });
            let sweeps = headed(
                "\nlbsim sweep NAME\n".to_owned(),
                SWEEPS,
                files::samples(SWEEPS),
            );
            let first = (String::new(), "lbsim run NAME\n".to_owned());
            std::iter::once(first)
                .chain(scenarios)
                .chain(sweeps)
                .collect()
        }
        Topic::Keys => {
            let custom =
                lbsim_analysis::policies().filter(|p| matches!(p, PolicyConfig::Custom(_)));
            let custom: Vec<Key> = custom.flat_map(|policy| policy.listed()).collect();
            keys(&KEYS, "").chain(keys(&custom, "")).collect()
        }
        Topic::SweepKeys => keys(&sweep::file::documented(), "").collect(),
        Topic::Policies => {
            let policy = |policy: PolicyConfig| {
                let (name, about) = (policy.name(), policy.about());
                let (listed, prefix) = (policy.listed(), format!("policy.{name}."));
                let keys: String = keys(&listed, &prefix).map(|(_, text)| text).collect();
                (name.to_owned(), format!("{name}\n{about}\n{keys}\n"))
            };
            lbsim_analysis::policies().map(policy).collect()
        }
        Topic::Systems => return (SYSTEMS_USE.to_owned(), SYSTEMS.iter().map(system).collect()),
        Topic::Presets => return (PRESETS_USE.to_owned(), PRESETS.iter().map(preset).collect()),
        Topic::Faults => {
            let fault = |name: &&str| {
                let keys: String = keys(&KEYS, &format!("faults.N.{name}."))
                    .map(|(_, text)| text)
                    .collect();
                ((*name).to_owned(), format!("\n{name}\n{keys}"))
            };
            let common = keys(&KEYS, "faults.N.").filter(|(name, _)| !name.contains('.'));
            let common: String = common.map(|(_, text)| text).collect();
            return (
                format!("[[faults]]\n{common}"),
                FaultKind::WORDS.iter().map(fault).collect(),
            );
        }
        Topic::Metrics => METRICS.iter().map(metric).collect(),
    };
    (String::new(), entries)
}

/// A heading, and what each of these samples of a folder shows.
fn headed(heading: String, folder: &str, samples: impl Iterator<Item = Sample>) -> Vec<Entry> {
    let width = files::samples(folder)
        .map(|sample| sample.name.len())
        .max()
        .unwrap_or(0);
    let samples = samples.map(|sample| {
        let text = format!("  {:width$}  {}\n", sample.name, files::about(sample.text));
        (sample.name.to_owned(), text)
    });
    std::iter::once((String::new(), heading))
        .chain(samples)
        .collect()
}

const SYSTEMS_USE: &str = "policy = \"NAME\", or [\"NAME\", \"NAME\"]; [policy.NAME] holds what is to differ, \
                           version = \"...\" and plain = true among it\n";

fn system(system: &System) -> Entry {
    let System {
        name,
        title,
        version,
        usual,
        settings,
        levels: [usually, plain, checks],
    } = system;
    let mut text = format!("\n{name}: {title} {version}\n{}", rows(settings));
    for (level, settings) in [
        (&**usual, usually),
        ("plain = true: only a list of servers", plain),
        ("with health_checks", checks),
    ] {
        if !settings.is_empty() {
            let _ = write!(text, "{level}\n{}", rows(settings));
        }
    }
    ((*name).to_owned(), text)
}

/// Each key with its value and source.
fn rows(settings: &[Setting]) -> String {
    let rows = settings.iter().map(
        |Setting {
             key,
             since,
             value,
             source,
         }| {
            let key = if since.is_empty() {
                (*key).to_owned()
            } else {
                format!("{key} from {since}")
            };
            [key, (*value).to_owned(), (*source).to_owned()]
        },
    );
    let mut table = table(rows, 0..0);
    table
        .set_content_arrangement(ContentArrangement::Dynamic)
        .set_width(WIDTH as u16);
    format!("{}\n", table.trim_fmt())
}

const PRESETS_USE: &str = "[policy]\npreset = \"NAME\", or [\"NAME\", \"NAME\"]; \
                           [policy.NAME] holds what is to differ\n";

fn preset(
    Preset {
        name,
        system,
        policy,
        settings,
        beside,
        ..
    }: &Preset,
) -> Entry {
    let beside = if beside.is_empty() {
        ""
    } else {
        &format!("beside it: {beside}\n")
    };
    let text = format!(
        "\n{name}: {system}\npolicy {policy}\n{beside}{}",
        rows(settings)
    );
    ((*name).to_owned(), text)
}

fn metric(
    Metric {
        name,
        unit,
        meaning,
        better,
        ..
    }: &Metric,
) -> Entry {
    let better = better.map_or_else(String::new, |better| {
        format!(", {} is better", better.name())
    });
    (
        (*name).to_owned(),
        format!("{name} [{unit}]{better}\n{}", wrapped(meaning)),
    )
}

/// The keys whose path begins so, called by the rest of it.
fn keys<'k>(keys: &'k [Key], prefix: &'k str) -> impl Iterator<Item = Entry> + 'k {
    keys.iter().filter_map(
        move |Key {
                  path,
                  unit,
                  default,
                  range,
                  meaning,
              }| {
            let name = path.strip_prefix(prefix)?;
            let default = match *default {
                "" | "required" => (*default).to_owned(),
                default => format!("default: {default}"),
            };
            let unit = if unit.is_empty() {
                String::new()
            } else {
                format!(" [{unit}]")
            };
            let range = match *range {
                "" => String::new(),
                range => format!("  allowed: {range}{unit}"),
            };
            Some((
                name.to_owned(),
                format!("{name}  {default}{range}\n{}", wrapped(meaning)),
            ))
        },
    )
}

fn wrapped(text: &str) -> String {
    let mut lines = String::new();
    let mut length = WIDTH;
    for word in text.split_whitespace() {
        length += 1 + word.chars().count();
        if length > WIDTH {
            lines += if lines.is_empty() { "   " } else { "\n   " };
            length = 4 + word.chars().count();
        }
        lines.push(' ');
        lines += word;
    }
    lines + "\n"
}
