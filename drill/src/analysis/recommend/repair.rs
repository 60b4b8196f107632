//! Removes hazards from the old version of a fleet, as its new version does, and changes nothing else.
//!
//! Removing a hazard has a price. Comparing the new version with the result tells that price apart
//! from the effects of all other edits.

use lbsim_runner::study::assign;
use sim_core::config::Model;

use super::draft::Fleet;
use crate::analysis::change::Change;
use crate::analysis::rules::{Case, ManualChange, Proposal, RuleId};
use crate::analysis::scenario_builder::tier_key;
use crate::analysis::target::DrillTarget;

/// A case of a hazard that applies to the old version of a tier, and not to the new one.
pub struct RemovedHazard<'a> {
    pub rule: RuleId,
    pub case: &'static Case,
    /// The number of the tier in the old version.
    pub tier_number: usize,
    /// The new version of the tier.
    pub new: &'a Model,
}

/// Returns the change that removes `hazards` from `old`. It takes the values of the new version, and
/// the edit of the rule where those are not enough.
pub fn remove_hazards(old: &DrillTarget<'_>, hazards: &[RemovedHazard<'_>]) -> Change {
    let fleet = Fleet::new(&old.builder, old.config.as_ref());
    let mut draft = fleet.unedited();
    for hazard in hazards {
        let (number, rule) = (hazard.tier_number, hazard.rule);
        let tier = draft.scenario.service(number);
        for (key, value) in rule.find_repair(hazard.case, tier, hazard.new) {
            let mut manual = ManualChange::default();
            if key.starts_with("servers.") {
                let key = tier_key(&old.builder.base, number, &key);
                manual.overrides.push(assign(key, value));
            } else {
                manual.setting = Some((key, value));
            }
            let proposal = Proposal {
                manual: Some(manual),
                ..Proposal::default()
            };
            draft = fleet
                .apply(&draft, number, &proposal)
                .draft
                .unwrap_or(draft);
        }
        if let Some(proposal) = (rule.rule().check)(&fleet.tier(&draft, number))
            && proposal.cases.contains(&hazard.case)
        {
            draft = fleet
                .apply(&draft, number, &proposal)
                .draft
                .unwrap_or(draft);
        }
    }
    draft.change
}
