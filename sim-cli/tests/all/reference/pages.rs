//! The generated part of each reference page.

use lbsim_drill::analysis::Rule;
use lbsim_drill::json::{DrillJson, RegressionJson};
use lbsim_drill::verification::Verification;
use lbsim_render::reference::{self, Example, Key, Policy, PolicyKind};
use lbsim_runner::tables::SERVER_NAME_KEYS;
use lbsim_runner::tables::events::EVENT_KEYS;
use lbsim_study::PLACEHOLDERS;
use sim_core::metrics::columns::tables::{
    BASELINE_KEY, CENSORED_SUFFIX, LOWER_BOUND_KEYS, PAIRED_KEYS, PAIRED_SUFFIXES, POINT_KEY,
    POINT_KEYS, POINT_SUFFIXES, QUANTILE_KEYS, RUN_KEYS,
};
use sim_core::metrics::columns::{
    DETAIL_KEYS, EVENT_COLUMNS, KeyColumn, NODE_COLUMNS, PartColumn, SERIES_COLUMNS,
    SERVER_COLUMNS, SERVER_SERIES_COLUMNS,
};
use sim_core::settings::prelude::Shape;
use sim_core::util::format::unique;

use super::json_fields::JsonFields;
use super::markdown::{
    code, code_block, collapsed, contents, heading, link_to_heading, paragraph, table,
};

/// The parameter that most algorithms have. The introduction of `policies.md` describes it once.
const CAPACITY_GATE: &str = "capacity_gate";

pub fn cli() -> String {
    let mut lbsim = lbsim_cli::command().term_width(100);
    lbsim.build();
    let commands = || {
        lbsim
            .get_subcommands()
            .filter(|command| command.get_name() != "help")
    };
    let title = |command: &clap::Command| format!("lbsim {}", command.get_name());
    let summary = |command: &clap::Command| {
        let about = command.get_about().map(ToString::to_string);
        [link_to_heading(&title(command)), about.unwrap_or_default()]
    };
    let mut page = heading(2, "Commands") + &table(["Command", "Purpose"], commands().map(summary));
    page += &heading(2, "Exit codes");
    let codes = lbsim_render::error::EXIT_CODES.into_iter();
    let codes = codes.map(|(code, meaning)| [code.to_string(), meaning.to_owned()]);
    page += &table(["Code", "Meaning"], codes);
    for command in commands() {
        page += &heading(2, &code(&title(command)));
        page += &code_block("text", &command.clone().render_long_help().to_string());
    }
    page
}

pub fn examples() -> String {
    let row = |example: &Example| {
        let link = format!("[`{}`](../../{})", example.name, example.path());
        [link, example.description.clone()]
    };
    let examples = reference::examples();
    let groups = examples.chunk_by(|a, b| a.heading() == b.heading());
    let section = |group: &[Example]| {
        heading(2, group[0].heading()) + &table(["Name", "Description"], group.iter().map(row))
    };
    groups.map(section).collect()
}

pub fn faults() -> String {
    let faults = reference::faults();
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

pub fn json() -> String {
    let mut fields = JsonFields::new();
    [
        fields.section::<DrillJson>("lbsim drill"),
        fields.section::<RegressionJson>("lbsim drill --against"),
        fields.section::<Verification>("lbsim verify"),
    ]
    .concat()
}

pub fn metrics() -> String {
    const AXES: KeyColumn = KeyColumn {
        name: "<axis>",
        meaning: "The value of each [axis](#axes) of a sweep.",
    };
    const METRICS: KeyColumn = KeyColumn {
        name: "<metric>",
        meaning: "One column per [metric](#metrics).",
    };
    let metrics = reference::metrics().into_iter().map(|metric| {
        let better = metric.better.unwrap_or_default();
        [&code(metric.name), metric.unit, better, metric.description].map(str::to_owned)
    });
    let mut page = heading(2, "Metrics") + &table(["Metric", "Unit", "Better", "Meaning"], metrics);
    page += &heading(2, "CSV columns");
    let mut add_file =
        |name, keys: &[&[KeyColumn]], suffixes: &[KeyColumn], parts: &[PartColumn]| {
            let row = |name: &str, unit: &str, meaning: &str| {
                [code(name), unit.to_owned(), meaning.to_owned()]
            };
            let keys = keys.concat();
            let keys = keys.iter().map(|key| row(key.name, "", key.meaning));
            let suffixes = suffixes.iter();
            let suffixes =
                suffixes.map(|key| row(&format!("<metric>{}", key.name), "", key.meaning));
            let parts = parts
                .iter()
                .map(|part| row(part.name, part.unit, part.meaning));
            page += &heading(3, &code(name));
            page += &table(
                ["Column", "Unit", "Meaning"],
                keys.chain(suffixes).chain(parts),
            );
        };
    add_file(
        "points.csv",
        &[&[POINT_KEY, AXES], &POINT_KEYS, &LOWER_BOUND_KEYS],
        &[&POINT_SUFFIXES[..], &[CENSORED_SUFFIX]].concat(),
        &[],
    );
    add_file(
        "runs.csv",
        &[&[POINT_KEY, AXES], &RUN_KEYS, &[METRICS]],
        &[CENSORED_SUFFIX],
        &[],
    );
    add_file(
        "paired.csv",
        &[&[POINT_KEY, AXES, BASELINE_KEY], &PAIRED_KEYS],
        &[&PAIRED_SUFFIXES[..], &[CENSORED_SUFFIX]].concat(),
        &[],
    );
    add_file(
        "quantiles.csv",
        &[&[POINT_KEY, AXES], &QUANTILE_KEYS],
        &[],
        &[],
    );
    add_file(
        "timeseries.csv",
        &[&[POINT_KEY, AXES], &DETAIL_KEYS],
        &[],
        SERIES_COLUMNS,
    );
    add_file(
        "events.csv",
        &[&[POINT_KEY, AXES], &DETAIL_KEYS, &EVENT_KEYS],
        &[],
        EVENT_COLUMNS,
    );
    add_file(
        "servers.csv",
        &[&[POINT_KEY, AXES], &DETAIL_KEYS, &SERVER_NAME_KEYS],
        &[],
        SERVER_COLUMNS,
    );
    add_file(
        "server_series.csv",
        &[&[POINT_KEY, AXES], &DETAIL_KEYS],
        &[],
        SERVER_SERIES_COLUMNS,
    );
    add_file(
        "nodes.csv",
        &[&[POINT_KEY, AXES], &DETAIL_KEYS],
        &[],
        NODE_COLUMNS,
    );
    page
}

pub fn policies() -> String {
    let policies = reference::policies(&[]);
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
        let algorithm = preset.algorithm.map(link_to_heading).unwrap_or_default();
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
                    code(setting.value),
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

pub fn scenario() -> String {
    let mut keys = reference::scenario_keys(&[]);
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
            let facts = [("Values", key.values()), ("Default", default(key))];
            let facts = facts.iter().filter(|(_, text)| !text.is_empty());
            let facts: Vec<String> = facts
                .map(|(label, text)| format!("{label}: {text}."))
                .collect();
            page += &paragraph(&if key.required {
                "Required.".to_owned()
            } else {
                facts.join(" ")
            });
        }
        let inside = keys.iter().filter_map(|key| key.relative_to(section));
        let inside: Vec<Key> = inside
            .map(|key| key.relative_to("N").unwrap_or(key))
            .collect();
        page += &key_table(inside.iter());
    }
    page
}

pub fn sweep() -> String {
    heading(2, "Keys") + &key_table(reference::sweep_keys().iter())
}

pub fn tests() -> String {
    let tests = reference::tests();
    let rows = tests.iter();
    let rows = rows.map(|test| {
        [
            code(test.id),
            test.description.to_owned(),
            test.requires.join(", "),
        ]
    });
    let definitions: Vec<&str> = tests.iter().map(|test| test.definition.as_str()).collect();
    let placeholders = PLACEHOLDERS
        .iter()
        .map(|p| [code(&p.token), p.meaning.clone()]);
    [
        heading(2, "Built-in tests"),
        table(["ID", "Description", "Requires"], rows),
        heading(2, "Placeholders"),
        table(["Placeholder", "Replaced with"], placeholders),
        heading(2, "Definitions"),
        code_block("toml", &definitions.join("\n")),
    ]
    .concat()
}

/// Returns the overview of the rules, and a section for each.
pub fn rules() -> String {
    let rules = lbsim_drill::text::rules::rules();
    let link = |id: &str| format!("[`{id}`](#{id})");
    let rows = rules
        .iter()
        .map(|rule| [link(rule.id), rule.summary.to_owned()]);
    let mut page = table(["Rule", "What it does"], rows);
    for rule in rules {
        let tests = |ids: &[&str]| ids.iter().map(|id| code(id)).collect::<Vec<_>>().join(", ");
        let cases = rule.cases.iter().map(|case| {
            let (condition, remedy) = (case.condition.to_owned(), case.remedy.to_owned());
            [condition, remedy, tests(case.evidence), tests(case.price)]
        });
        let edits = rule
            .edits
            .iter()
            .map(|(proxy, edit)| [*proxy, *edit].map(str::to_owned));
        let mut facts = vec![("Kind", rule.kind)];
        facts.extend(rule.needs_gain.then_some(("Printed", Rule::GAIN_CONDITION)));
        facts.push(("Question", rule.question));
        facts.extend(rule.known_problems.iter().map(|it| ("Known problem", *it)));
        facts.push(("Source", rule.source));
        let facts: Vec<String> = (facts.iter())
            .map(|(label, text)| format!("- **{label}:** {text}\n"))
            .collect();
        page += &heading(2, rule.id);
        page += &table(["Applies if", "Effect", "Gain in", "Price in"], cases);
        page += &table(["Where", "Edit"], edits);
        page.push('\n');
        page += &facts.concat();
    }
    page
}

fn key_table<'a>(keys: impl Iterator<Item = &'a Key>) -> String {
    let row = |key: &Key| {
        let values = match key.shape {
            Shape::Table => "a table".to_owned(),
            Shape::Tables => "a list of tables".to_owned(),
            _ => key.values(),
        };
        [
            code(key.path),
            default(key),
            values,
            key.description.to_owned(),
        ]
    };
    table(["Key", "Default", "Values", "Meaning"], keys.map(row))
}

fn default(key: &Key) -> String {
    let default = if key.required {
        Some("required")
    } else {
        key.default
    };
    default.unwrap_or_default().to_owned()
}
