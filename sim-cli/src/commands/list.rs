//! `lbsim list`: prints reference lists of samples, keys, policies, faults and metrics.

use std::fmt::Write;
use std::process::ExitCode;

use bench_harness::files::{self, SCENARIOS, SWEEPS, Sample};
use bench_harness::sweep;
use clap::ValueEnum;
use comfy_table::ContentArrangement;
use lbsim_render::error::CliError;
use lbsim_render::format::table;
use sim_core::config::keys::{KEYS, KeyDoc};
use sim_core::config::{FaultKind, PRESETS, PolicyConfig, Preset, PresetSetting, SYSTEMS, System};
use sim_core::metrics::{METRICS, Metric};

use crate::terminal::print;

/// The maximum line width in characters. Only a long name can exceed it.
const WIDTH: usize = 100;

#[derive(clap::Args)]
pub struct ListArgs {
    /// The list to print
    #[arg(value_name = "WHAT")]
    topic: Topic,
    /// Show only entries with this word in their name or, if there are none, in their text
    #[arg(value_name = "WORD")]
    word: Option<String>,
}

#[derive(Clone, Copy, clap::ValueEnum)]
enum Topic {
    /// Built-in scenarios and sweeps, which can be run by name
    Samples,
    /// Keys of a scenario file: default, range, meaning
    Keys,
    /// Keys of a sweep file: default, range, meaning
    SweepKeys,
    /// Policies and their parameters
    Policies,
    /// Real proxies and clients: their default settings, each with its source
    Systems,
    /// Policies of real systems: their settings, each with its source
    Presets,
    /// Kinds of faults and their parameters
    Faults,
    /// Metrics of a run: CSV columns, names under [expect] and in JSON
    Metrics,
}

/// The content of one topic.
struct Listing {
    /// The text above the entries. It is omitted when the list is filtered.
    intro: String,
    entries: Vec<Entry>,
}

/// One item of a list.
struct Entry {
    /// The name that a search matches first, or `None` for a heading.
    name: Option<String>,
    /// The formatted text, including the name.
    text: String,
}

impl Entry {
    fn new(name: &str, text: String) -> Self {
        Self {
            name: Some(name.to_owned()),
            text,
        }
    }

    fn heading(text: String) -> Self {
        Self { name: None, text }
    }
}

/// Runs `lbsim list`.
pub fn list(args: &ListArgs) -> Result<ExitCode, CliError> {
    let word = args.word.as_deref().unwrap_or_default();
    let listing = listing(args.topic);
    let matching = listing.search(word);
    if !matching.is_empty() {
        return print(&if word.is_empty() {
            listing.intro + &matching
        } else {
            matching
        });
    }
    let others = Topic::value_variants()
        .iter()
        .filter(|topic| !self::listing(**topic).search(word).is_empty());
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

impl Listing {
    /// Returns the text of the entries that have `word` in their name or, if there are none, in
    /// their text. An empty word matches everything.
    fn search(&self, word: &str) -> String {
        // The list spells `servers.0.count` as `servers.N.count`.
        let normalize = |segment: &str| {
            if segment.parse::<u32>().is_ok() {
                "n".to_owned()
            } else {
                segment.to_lowercase()
            }
        };
        let word = word.split('.').map(normalize).collect::<Vec<_>>().join(".");
        let has_word = |text: &String| text.to_lowercase().contains(&word);
        let is_in_a_name = self
            .entries
            .iter()
            .flat_map(|entry| &entry.name)
            .any(has_word);
        let is_match = |entry: &&Entry| match &entry.name {
            Some(name) => has_word(if is_in_a_name { name } else { &entry.text }),
            // Headings appear only in the complete list.
            None => word.is_empty(),
        };
        self.entries
            .iter()
            .filter(is_match)
            .map(|entry| entry.text.as_str())
            .collect()
    }
}

/// Builds the list for a topic.
fn listing(topic: Topic) -> Listing {
    let mut intro = String::new();
    let entries = match topic {
        Topic::Samples => {
            let scenarios =
                files::samples_by_question()
                    .into_iter()
                    .flat_map(|(question, samples)| {
                        sample_section(format!("\n{question}\n"), SCENARIOS, samples.into_iter())
                    });
            let sweeps = sample_section(
                "\nlbsim sweep NAME\n".to_owned(),
                SWEEPS,
                files::samples(SWEEPS),
            );
            let first = Entry::heading("lbsim run NAME\n".to_owned());
            std::iter::once(first)
                .chain(scenarios)
                .chain(sweeps)
                .collect()
        }
        Topic::Keys => {
            let custom =
                lbsim_analysis::policies().filter(|p| matches!(p, PolicyConfig::Custom(_)));
            let custom: Vec<KeyDoc> = custom.flat_map(|policy| policy.key_docs()).collect();
            keys(&KEYS, "").chain(keys(&custom, "")).collect()
        }
        Topic::SweepKeys => keys(&sweep::file::key_reference(), "").collect(),
        Topic::Policies => {
            let policy = |policy: PolicyConfig| {
                let (name, about) = (policy.name(), policy.description());
                let (listed, prefix) = (policy.key_docs(), format!("policy.{name}."));
                let keys: String = keys(&listed, &prefix).map(|entry| entry.text).collect();
                Entry::new(name, format!("{name}\n{about}\n{keys}\n"))
            };
            lbsim_analysis::policies().map(policy).collect()
        }
        Topic::Systems => {
            intro += SYSTEMS_INTRO;
            SYSTEMS.iter().map(system).collect()
        }
        Topic::Presets => {
            intro += PRESETS_INTRO;
            PRESETS.iter().map(preset).collect()
        }
        Topic::Faults => {
            let fault = |name: &&str| {
                let keys: String = keys(&KEYS, &format!("faults.N.{name}."))
                    .map(|entry| entry.text)
                    .collect();
                Entry::new(name, format!("\n{name}\n{keys}"))
            };
            let is_common =
                |entry: &Entry| entry.name.as_ref().is_some_and(|name| !name.contains('.'));
            intro += "[[faults]]\n";
            intro.extend(
                keys(&KEYS, "faults.N.")
                    .filter(is_common)
                    .map(|entry| entry.text),
            );
            FaultKind::WORDS.iter().map(fault).collect()
        }
        Topic::Metrics => METRICS.iter().map(metric).collect(),
    };
    Listing { intro, entries }
}

/// Returns a heading and one entry per sample. Names are padded to the longest in `directory`.
fn sample_section(
    heading: String,
    directory: &str,
    samples: impl Iterator<Item = Sample>,
) -> Vec<Entry> {
    let width = files::samples(directory)
        .map(|sample| sample.name.len())
        .max()
        .unwrap_or(0);
    let samples = samples.map(|sample| {
        let text = format!(
            "  {:width$}  {}\n",
            sample.name,
            files::description(sample.text)
        );
        Entry::new(sample.name, text)
    });
    std::iter::once(Entry::heading(heading))
        .chain(samples)
        .collect()
}

const SYSTEMS_INTRO: &str = "policy = \"NAME\", or [\"NAME\", \"NAME\"]; [policy.NAME] holds what is to differ, \
                           version = \"...\" and plain = true among it\n";

fn system(system: &System) -> Entry {
    let System {
        name,
        title,
        version,
        typical_description: usual,
        settings,
        typical_settings,
        plain_settings,
        health_check_settings,
    } = system;
    let mut text = format!("\n{name}: {title} {version}\n{}", settings_table(settings));
    for (level, settings) in [
        (&**usual, typical_settings),
        ("plain = true: only a list of servers", plain_settings),
        ("with health_checks", health_check_settings),
    ] {
        if !settings.is_empty() {
            let _ = write!(text, "{level}\n{}", settings_table(settings));
        }
    }
    Entry::new(name, text)
}

/// Formats settings as a table of key, value and source.
fn settings_table(settings: &[PresetSetting]) -> String {
    let rows = settings.iter().map(
        |PresetSetting {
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

const PRESETS_INTRO: &str = "[policy]\npreset = \"NAME\", or [\"NAME\", \"NAME\"]; \
                           [policy.NAME] holds what is to differ\n";

fn preset(
    Preset {
        name,
        system,
        policy,
        settings,
        note: beside,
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
        settings_table(settings)
    );
    Entry::new(name, text)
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
    Entry::new(name, format!("{name} [{unit}]{better}\n{}", wrap(meaning)))
}

/// Returns an entry for each key that starts with `prefix`, named by the rest of its path.
fn keys<'k>(keys: &'k [KeyDoc], prefix: &'k str) -> impl Iterator<Item = Entry> + 'k {
    keys.iter().filter_map(
        move |KeyDoc {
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
            Some(Entry::new(
                name,
                format!("{name}  {default}{range}\n{}", wrap(meaning)),
            ))
        },
    )
}

/// Wraps text at [`WIDTH`] and indents it by four spaces.
fn wrap(text: &str) -> String {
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
