//! The definition of a rule, and what a rule proposes for one tier.

use lbsim_import::proxy::{Action, Edit, Place};
use lbsim_import::{Mechanism, sanitize_name};
use lbsim_runner::study::Assignment;
use serde::Serialize;

use super::tier::Tier;
use crate::analysis::change::MinVersion;

/// A named recommendation with a fixed condition and fixed values. Its texts are Markdown.
#[derive(Debug, Serialize)]
pub struct Rule {
    /// The stable ID, as used in `--with` and `drill.ignore`.
    pub id: &'static str,
    /// What the rule does, in a few words.
    pub summary: &'static str,
    /// When the rule is a fix, and when it is a decision.
    pub kind: &'static str,
    /// The situations in which the rule applies.
    pub cases: &'static [Case],
    /// The name of each load balancer that the rule covers, and its edit.
    pub edits: &'static [(&'static str, &'static str)],
    /// What the owner has to know if the rule is a decision.
    pub question: &'static str,
    /// How the edit can cause failures.
    pub known_problems: &'static [&'static str],
    /// The documents that the rule and its values rest on.
    pub source: &'static str,
    /// Whether a finding is reported only if it halves the errors or the p99 latency of its test.
    pub needs_gain: bool,
    /// What the edit changes. A fix becomes a decision if lbsim does not simulate all of that.
    #[serde(skip)]
    pub(in crate::analysis) mechanism: Mechanism,
    /// Returns the proposal for a tier, or `None` if the rule does not apply to it.
    #[serde(skip)]
    pub(in crate::analysis) check: fn(&Tier<'_>) -> Option<Proposal>,
}

impl Rule {
    /// When a rule with [`Self::needs_gain`] is reported, as a sentence.
    pub const GAIN_CONDITION: &str =
        "Only if it halves the error rate or the p99 latency of its test. `--with` works anyway.";
}

/// One situation in which a [`Rule`] applies.
#[derive(Debug, PartialEq, Eq, Serialize)]
pub struct Case {
    /// The condition on the configuration.
    pub condition: &'static str,
    /// What the edit changes, in one sentence.
    pub remedy: &'static str,
    /// The IDs of the failure tests that show the gain. Tests that a fleet lacks are skipped.
    pub evidence: &'static [&'static str],
    /// The IDs of the failure tests that show the price.
    pub price: &'static [&'static str],
}

/// What a rule proposes for one tier.
#[derive(Clone, Debug, Default)]
pub struct Proposal {
    /// The cases of the rule that apply.
    pub cases: Vec<&'static Case>,
    /// What the configuration does now, with one sentence for each case.
    pub causes: Vec<String>,
    /// Whether the edit is right without knowing the application.
    pub is_fix: bool,
    /// The edits of the configuration, in order.
    pub edits: Vec<Edit>,
    /// The change for a load balancer whose configuration lbsim cannot import.
    pub manual: Option<ManualChange>,
    /// The first version of a program that has the directives.
    pub min_version: Option<MinVersion>,
    /// A more specific question than that of the rule.
    pub question: Option<String>,
    /// What the user must know before applying the edit.
    pub cautions: Vec<String>,
    /// Why the edit is only displayed, and cannot be patched.
    pub obstacle: Option<String>,
}

/// Lines that the user writes by hand, and the scenario settings that they stand for.
#[derive(Clone, Debug, Default)]
pub struct ManualChange {
    /// Where the lines go, in words.
    pub location: String,
    /// The lines.
    pub lines: Vec<String>,
    /// A key of `[policy.NAME]` for a real proxy, and otherwise a key of the tier.
    pub setting: Option<Assignment>,
    /// Keys of the whole scenario.
    pub overrides: Vec<Assignment>,
}

impl Proposal {
    /// Creates a decision without edits.
    pub fn new(case: &'static Case, cause: impl Into<String>) -> Self {
        let mut proposal = Self::default();
        proposal.add_case(case, cause);
        proposal
    }

    /// Records that `case` applies too.
    pub fn add_case(&mut self, case: &'static Case, cause: impl Into<String>) {
        self.cases.push(case);
        self.causes.push(cause.into());
    }

    /// Adds an edit that writes `text`, which is in the syntax of the proxy.
    pub fn set(&mut self, place: Place, text: impl Into<String>) {
        let action = Action::Set(text.into());
        self.edits.push(Edit { place, action });
    }

    /// Adds an edit that removes the setting `name`.
    pub fn remove(&mut self, place: Place, name: &str) {
        let action = Action::Remove(name.to_owned());
        self.edits.push(Edit { place, action });
    }

    /// Proposes `lines` for the user to write at `location`. `setting` says what they do.
    pub fn write_by_hand(&mut self, location: &str, lines: &[&str], setting: Assignment) {
        self.manual = Some(ManualChange {
            location: location.to_owned(),
            lines: lines.iter().map(|line| (*line).to_owned()).collect(),
            setting: Some(setting),
            overrides: Vec::new(),
        });
    }

    /// Returns whether any edit goes to a route, as opposed to the upstream behind it.
    pub fn edits_routes(&self) -> bool {
        let mut places = self.edits.iter().map(|edit| edit.place);
        places.any(|place| matches!(place, Place::Routes | Place::IngressAnnotations))
    }

    /// Returns whether any edit goes to a DestinationRule or a BackendTrafficPolicy.
    pub fn edits_traffic_policy(&self) -> bool {
        self.edits.iter().any(|it| it.place == Place::TrafficPolicy)
    }

    /// Adds a sentence that the user must read before applying the edit.
    pub fn caution(&mut self, text: impl Into<String>) {
        self.cautions.push(text.into());
    }

    /// Turns a fix into a decision, and records the reason as a caution.
    pub fn demote(&mut self, reason: impl Into<String>) {
        self.is_fix = false;
        self.caution(reason);
    }

    /// Records that the directives need this version of the program called `title`.
    pub fn require(&mut self, title: &'static str, version: &str) {
        let version = version.to_owned();
        self.min_version = Some(MinVersion { title, version });
    }

    /// Adds the `zone` that an NGINX upstream needs to share its state between workers. The edit
    /// changes nothing if the upstream has one.
    pub fn add_nginx_zone(&mut self, tier: &Tier<'_>) {
        let name = sanitize_name(match tier.number {
            0 => &tier.front.name,
            _ => tier.name(),
        });
        self.set(Place::Backend, format!("zone {name} 64k;"));
    }
}
