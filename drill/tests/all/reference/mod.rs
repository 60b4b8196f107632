//! Generates the pages in `drill/docs/reference`, and fails if one is out of date.

mod json_fields;

use lbsim_drill::analysis::Rule;
use lbsim_drill::analysis::scenario::PLACEHOLDERS;
use lbsim_drill::json::{DrillJson, RegressionJson};
use lbsim_drill::text::reference;
use lbsim_drill::verification::Verification;

use self::json_fields::JsonFields;
use crate::markdown::{code, code_block, heading, table};
use crate::reference_page::{assert_page, command_help, key_table};

#[test]
fn the_reference_is_up_to_date() {
    for (name, generated) in [
        ("cli", command_help(lbsim_drill::command())),
        ("json", json()),
        ("keys", key_table(reference::keys().iter())),
        ("rules", rules()),
        ("tests", tests()),
    ] {
        assert_page(&format!("drill/docs/reference/{name}.md"), &generated);
    }
}

fn json() -> String {
    let mut fields = JsonFields::new();
    [
        fields.section::<DrillJson>("lbsim-drill"),
        fields.section::<RegressionJson>("lbsim-drill --against"),
        fields.section::<Verification>("lbsim-drill verify"),
    ]
    .concat()
}

fn tests() -> String {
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
fn rules() -> String {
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
