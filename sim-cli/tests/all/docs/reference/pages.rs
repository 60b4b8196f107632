//! The generated part of each reference page.

use lbsim_cli::list::terms::{TERMS, Term};
use lbsim_cli::list::{self, Example, Key, Policy, PolicyKind};
use lbsim_report::analysis::report::{LevelRule, NoteKind};
use lbsim_runner::store::tables::cost::COST_KEYS;
use lbsim_runner::store::tables::events::EVENT_KEYS;
use lbsim_runner::store::tables::{SERVER_NAME_KEYS, SIZE_KEYS};
use sim_core::metrics::columns::tables::{
    BASELINE_KEY, CENSORED_SUFFIX, LOWER_BOUND_KEYS, PAIRED_KEYS, PAIRED_SUFFIXES, POINT_KEY,
    POINT_KEYS, POINT_SUFFIXES, QUANTILE_KEYS, RUN_KEYS,
};
use sim_core::metrics::columns::{
    DETAIL_KEYS, EVENT_COLUMNS, KeyColumn, NODE_COLUMNS, PERIOD_COLUMNS, PartColumn,
    SERIES_COLUMNS, SERVER_COLUMNS, SERVER_SERIES_COLUMNS,
};
use sim_core::util::format::unique;

use crate::support::markdown::{
    code, collapsed, contents, heading, link_to_heading, paragraph, table,
};
use crate::support::reference_page::{command_help, default, key_table};

/// The parameter that most algorithms have. The introduction of `policies.md` describes it once.
const CAPACITY_GATE: &str = "capacity_gate";

pub fn cli() -> String {
    command_help(lbsim_cli::command())
}

pub fn examples() -> String {
    let row = |example: &Example| {
        let link = format!("[`{}`](../../{})", example.name, example.path());
        [link, example.description.clone()]
    };
    let examples = list::examples();
    let groups = examples.chunk_by(|a, b| a.heading() == b.heading());
    let section = |group: &[Example]| {
        heading(2, group[0].heading()) + &table(["Name", "Description"], group.iter().map(row))
    };
    groups.map(section).collect()
}

pub fn faults() -> String {
    let faults = list::faults();
    let mut page = heading(2, "Kinds of fault") + &contents(faults.iter().map(|fault| fault.name));
    for fault in faults {
        page += &heading(3, &code(fault.name));
        page += &paragraph(fault.description);
        if !fault.has_duration {
            page += &paragraph("This fault does not take `for`.");
        }
        page += &key_table(fault.parameters.iter());
    }
    page
}

pub fn metrics() -> String {
    let metrics = list::metrics().into_iter().map(|metric| {
        let better = metric.better.unwrap_or_default();
        [&code(metric.name), metric.unit, better, metric.description].map(str::to_owned)
    });

    let mut page = heading(2, "Metrics") + &table(["Metric", "Unit", "Better", "Meaning"], metrics);

    page += &heading(2, "CSV columns");
    page + &summary_files() + &detail_files()
}

const AXES: KeyColumn = KeyColumn {
    name: "<axis>",
    meaning: "The value of each [axis](#axes) of a sweep.",
};

/// Formats the sections about the CSV files that have a row per point or per run.
fn summary_files() -> String {
    const METRICS: KeyColumn = KeyColumn {
        name: "<metric>",
        meaning: "One column per [metric](#metrics).",
    };

    let mut page = csv_file(
        "points.csv",
        &[
            &[POINT_KEY, AXES],
            &SIZE_KEYS,
            &POINT_KEYS,
            &LOWER_BOUND_KEYS,
        ],
        &[&POINT_SUFFIXES[..], &[CENSORED_SUFFIX]].concat(),
        &[],
    );
    page += &csv_file(
        "runs.csv",
        &[&[POINT_KEY, AXES], &SIZE_KEYS, &RUN_KEYS, &[METRICS]],
        &[CENSORED_SUFFIX],
        &[],
    );
    page += &csv_file(
        "cost.csv",
        &[&[POINT_KEY, AXES], &SIZE_KEYS, &DETAIL_KEYS, &COST_KEYS],
        &[],
        &[],
    );
    page += &csv_file(
        "paired.csv",
        &[&[POINT_KEY, AXES, BASELINE_KEY], &PAIRED_KEYS],
        &[&PAIRED_SUFFIXES[..], &[CENSORED_SUFFIX]].concat(),
        &[],
    );
    page += &csv_file(
        "quantiles.csv",
        &[&[POINT_KEY, AXES], &QUANTILE_KEYS],
        &[],
        &[],
    );
    page
}

/// Formats the sections about the CSV files that have several rows per run.
fn detail_files() -> String {
    let files: [(&str, &[KeyColumn], &[PartColumn]); 6] = [
        ("timeseries.csv", &[], SERIES_COLUMNS),
        ("events.csv", &EVENT_KEYS, EVENT_COLUMNS),
        ("periods.csv", &[], PERIOD_COLUMNS),
        ("servers.csv", &SERVER_NAME_KEYS, SERVER_COLUMNS),
        ("server_series.csv", &[], SERVER_SERIES_COLUMNS),
        ("balancers.csv", &[], NODE_COLUMNS),
    ];

    let mut page = String::new();
    for (name, keys, parts) in files {
        page += &csv_file(name, &[&[POINT_KEY, AXES], &DETAIL_KEYS, keys], &[], parts);
    }
    page
}

/// Formats the section about one CSV file. Its columns are the `keys`, the `suffixes` that follow the
/// name of each metric, and the measured `parts`.
fn csv_file(
    name: &str,
    keys: &[&[KeyColumn]],
    suffixes: &[KeyColumn],
    parts: &[PartColumn],
) -> String {
    let row =
        |name: &str, unit: &str, meaning: &str| [code(name), unit.to_owned(), meaning.to_owned()];

    let mut rows = Vec::new();
    for key in keys.concat() {
        rows.push(row(key.name, "", key.meaning));
    }
    for suffix in suffixes {
        rows.push(row(&format!("<metric>{}", suffix.name), "", suffix.meaning));
    }
    for part in parts {
        rows.push(row(part.name, part.unit, part.meaning));
    }

    heading(3, &code(name)) + &table(["Column", "Unit", "Meaning"], rows.into_iter())
}

pub fn policies() -> String {
    let policies = list::policies(&[]);
    let of_kind = |kind| policies.iter().filter(move |policy| policy.kind == kind);
    let summary = |policy: &Policy| [link_to_heading(policy.name), policy.description.clone()];

    let mut page = heading(2, "Algorithms");
    page += &table(
        ["Name", "How it selects a server"],
        of_kind(PolicyKind::Algorithm).map(summary),
    );
    for algorithm in of_kind(PolicyKind::Algorithm) {
        page += &heading(3, &code(algorithm.name));
        page += &paragraph(&algorithm.description);
        if let Some(paper) = algorithm.paper {
            page += &paragraph(&format!("Source: {}", paper.source));
            page += &paragraph(&format!("Checked against: {}", paper.checked_against));
            page += &paragraph(&format!("{}:", list::Paper::DEVIATIONS_HEADING));
            page += &paragraph(&format!("- {}", paper.deviations.join("\n- ")));
        }

        let parameters = algorithm.parameters.iter().map(|key| match key.path {
            CAPACITY_GATE => Key {
                description: "See [capacity gate](#capacity-gate).",
                ..*key
            },
            _ => key.clone(),
        });
        page += &key_table(parameters.collect::<Vec<_>>().iter());
    }

    page += &heading(2, "Real proxies");
    page += &table(["Name", "Product"], of_kind(PolicyKind::Proxy).map(summary));
    for proxy in of_kind(PolicyKind::Proxy) {
        page += &heading(3, &code(proxy.name));
        if let Some(typical) = proxy.typical_configuration {
            page += &paragraph(&format!("Typical configuration: {typical}."));
        }
        let presets = of_kind(PolicyKind::Preset).filter(|preset| preset.proxy == proxy.proxy);
        page += &presets_and_sources(Some(proxy), &presets.collect::<Vec<_>>());
    }

    page += &heading(2, "Other presets");
    page += &paragraph("These set only the parameters of an algorithm.");
    let presets = of_kind(PolicyKind::Preset).filter(|preset| preset.proxy.is_none());
    page + &presets_and_sources(None, &presets.collect::<Vec<_>>())
}

/// Formats a table of presets, followed by all values that they and their proxy set.
fn presets_and_sources(proxy: Option<&Policy>, presets: &[&Policy]) -> String {
    let row = |preset: &&Policy| {
        let algorithm = preset.algorithm.map_or_default(link_to_heading);
        let note = preset.note.unwrap_or_default().to_owned();
        [
            code(preset.name),
            preset.description.clone(),
            algorithm,
            note,
        ]
    };

    let mut sources = String::new();
    for policy in proxy.iter().chain(presets) {
        for settings in policy.settings.chunk_by(|a, b| a.applies == b.applies) {
            sources += &paragraph(&format!(
                "`{}`: {}",
                policy.name,
                settings[0].applies.heading()
            ));
            let rows = settings.iter().map(|setting| {
                let since = setting.since_version.unwrap_or_default().to_owned();
                [
                    code(setting.key),
                    code(&setting.value),
                    since,
                    setting.source.to_owned(),
                ]
            });
            sources += &table(["Key", "Value", "Since version", "Source"], rows);
        }
    }

    table(
        ["Preset", "Models", "Algorithm", "Note"],
        presets.iter().map(row),
    ) + &collapsed("Values and sources", &sources)
}

pub fn notes() -> String {
    let row = |&(kind, meaning): &(NoteKind, &str)| {
        let level = match kind.level_rule() {
            LevelRule::Note => "note",
            LevelRule::Next => "next",
            LevelRule::Warning | LevelRule::Design | LevelRule::NoEffect => "warning",
        };
        let name = serde_json::json!(kind);
        [
            code(name.as_str().expect("a name")),
            level.to_owned(),
            meaning.to_owned(),
        ]
    };
    table(["Kind", "Level", "Meaning"], NoteKind::ALL.iter().map(row))
}

pub fn registries() -> String {
    let row = |term: &Term| {
        let key = match &term.value {
            Some(value) => code(&format!("{} = {value}", term.key)),
            None => code(&term.key),
        };
        let [a, b, c, d] = term.names.clone();
        [key, a, b, c, d]
    };
    let [a, b, c, d] = TERMS.systems.each_ref().map(String::as_str);
    table(["lbsim", a, b, c, d], TERMS.rows.iter().map(row))
}

pub fn scenario() -> String {
    let mut keys = list::scenario_keys(&[]);
    keys.retain(|key| !key.is_parameter());
    let section_of = |key: &Key| key.path.split('.').next().unwrap_or_default();
    let is_nested = |key: &&Key| key.path.contains('.');
    let mut sections = unique(keys.iter().map(section_of));
    sections.retain(|name| {
        keys.iter()
            .filter(is_nested)
            .any(|key| section_of(key) == *name)
    });

    let mut page = heading(2, "Contents");
    page += &paragraph("[Top-level keys](#top-level-keys), and these tables:");
    page += &contents(sections.iter().copied());
    page += &heading(2, "Top-level keys");
    page += &key_table(
        keys.iter()
            .filter(|key| !sections.contains(&section_of(key))),
    );

    for section in sections {
        let table_key = keys.iter().find(|key| key.path == section);
        let header = table_key.and_then(Key::header);
        page += &heading(2, &code(&header.unwrap_or_else(|| format!("[{section}]"))));
        if let Some(key) = table_key {
            page += &paragraph(key.description);
            page += &paragraph(&describe_values(key));
        }

        let inside = keys.iter().filter_map(|key| key.relative_to(section));
        let inside: Vec<Key> = inside
            .map(|key| key.relative_to("N").unwrap_or(key))
            .collect();
        page += &key_table(inside.iter());
    }
    page
}

/// Describes the values and the default of a key, or says that the key is required.
fn describe_values(key: &Key) -> String {
    if key.required {
        return "Required.".to_owned();
    }

    let mut sentences = Vec::new();
    for (label, text) in [("Values", key.values()), ("Default", default(key))] {
        if !text.is_empty() {
            sentences.push(format!("{label}: {text}."));
        }
    }
    sentences.join(" ")
}

pub fn sweep() -> String {
    heading(2, "Keys") + &key_table(list::sweep_keys().iter())
}
