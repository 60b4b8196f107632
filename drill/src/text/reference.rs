//! The lists of the built-in failure tests and of the keys of `[drill]`.

use lbsim_report::format::facts::Facts;
use lbsim_report::format::table::Table;
use lbsim_report::format::wrap;
use lbsim_report::reference::Key;
use lbsim_report::reference::search::Entry;
use lbsim_report::text::list::Listed;
use serde::Serialize;
use sim_core::settings::prelude::{KeyVisitor, Settings};
use sim_core::util::format::unique;

use crate::analysis::scenario::{BUILT_IN_TESTS, FailureTest, KEYS, PLACEHOLDERS, Placeholder};

/// Lists the keys of the table `[drill]`.
pub fn keys() -> Vec<Key> {
    KEYS.iter().map(Key::from).collect()
}

/// A built-in failure test of `lbsim-drill`.
#[derive(Serialize)]
pub struct Test {
    /// The ID. Words in braces are placeholders.
    pub id: &'static str,
    /// What happens in the test.
    pub description: &'static str,
    /// What a scenario must have for the test to apply.
    pub requires: Vec<&'static str>,
    /// The test as a `[[drill.tests]]` table in TOML, without the keys that have their default.
    pub definition: String,
    /// The placeholders in the definition.
    pub placeholders: Vec<&'static Placeholder>,
}

impl Test {
    fn new(test: &'static FailureTest) -> Self {
        let serialize = |mut test: FailureTest| KeyVisitor::serialize(|keys| test.keys(keys));
        let defaults = serialize(FailureTest::default());
        let mut lines = vec!["[[drill.tests]]".to_owned()];
        for pair in serialize(test.clone()) {
            if !defaults.contains(&pair) {
                lines.push(format!("{} = {}", pair.0, pair.1));
            }
        }
        let definition = lines.join("\n") + "\n";
        let is_used = |placeholder: &&Placeholder| definition.contains(&placeholder.token);
        let placeholders: Vec<&Placeholder> = PLACEHOLDERS.iter().filter(is_used).collect();
        let requires = placeholders.iter().filter_map(|p| p.requires.as_deref());
        Self {
            id: &test.id,
            description: &test.description,
            requires: unique(requires),
            definition,
            placeholders,
        }
    }
}

/// Lists the built-in failure tests in the order in which they are defined.
pub fn tests() -> Vec<Test> {
    BUILT_IN_TESTS.iter().map(Test::new).collect()
}

impl Entry for Test {
    fn name(&self) -> &str {
        self.id
    }

    fn description(&self) -> &str {
        self.description
    }
}

impl Listed for Test {
    fn overview(entries: &[Self]) -> String {
        let notes = "`lbsim-drill` runs the tests that apply to a scenario, and fills in the words \
                     in braces.\n`lbsim-drill list tests ID` shows the definition of a test.";
        format!("{}\n{}", Self::matches(entries), wrap(notes))
    }

    fn matches(entries: &[Self]) -> String {
        let row =
            |test: &Self| [test.id, test.description, &test.requires.join(", ")].map(str::to_owned);
        let table = Table::new(["ID", "DESCRIPTION", "REQUIRES"]);
        table.rows(entries.iter().map(row)).to_string()
    }

    fn details(&self) -> Option<String> {
        let mut facts = Facts::new().row("Requires", self.requires.join(", "));
        for placeholder in &self.placeholders {
            facts.push(&placeholder.token, &placeholder.meaning);
        }
        let gap = if facts.is_empty() { "" } else { "\n" };
        Some(format!("{}{gap}{facts}", self.definition))
    }
}
