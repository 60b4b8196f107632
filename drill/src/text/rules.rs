//! The entries of `lbsim-drill list rules`.

use lbsim_report::format::facts::Facts;
use lbsim_report::format::{style, wrap};
use lbsim_report::reference::search::Entry;
use lbsim_report::text::list::{Listed, names_and_descriptions};

use crate::analysis::{Rule, RuleId};

/// Lists the rules of `lbsim-drill` in the order in which they are applied.
pub fn rules() -> Vec<&'static Rule> {
    RuleId::ALL.iter().map(|id| id.rule()).collect()
}

impl Entry for &Rule {
    fn name(&self) -> &str {
        self.id
    }

    fn description(&self) -> &str {
        self.summary
    }
}

impl Listed for &Rule {
    fn overview(entries: &[Self]) -> String {
        let notes = "`lbsim-drill --patch` writes every fix, and `--with ID` adds a decision.\n\
                     `lbsim-drill list rules ID` explains a rule and its known problems.";
        format!("{}\n{}", Self::matches(entries), wrap(notes))
    }

    fn matches(entries: &[Self]) -> String {
        names_and_descriptions(entries)
    }

    fn details(&self) -> Option<String> {
        let mut facts = Facts::new().row("Kind", self.kind);
        for case in self.cases {
            facts = facts
                .row("Applies if", case.condition)
                .row("Effect", case.remedy)
                .row("Gain in", case.evidence.join(", "))
                .row("Price in", case.price.join(", "));
        }
        let edits = self
            .edits
            .iter()
            .map(|(proxy, edit)| format!("{proxy}: {edit}"));
        let facts = facts
            .rows("Printed", self.needs_gain.then_some(Rule::GAIN_CONDITION))
            .rows("Edit", edits)
            .row("Question", self.question)
            .rows("Known problems", self.known_problems.iter().copied())
            .row("Source", self.source);
        Some(format!(
            "{}: {}\n\n{facts}",
            style::heading(self.id),
            self.summary
        ))
    }
}
