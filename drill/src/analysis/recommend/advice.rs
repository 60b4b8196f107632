//! Decides which rules apply to a fleet, and which of their edits are in the patch.

use lbsim_import::proxy::EditError;

use super::draft::{Applied, Draft, Fleet};
use super::safety;
use crate::analysis::change::{Change, ChangePart, EditedFiles};
use crate::analysis::error::DrillError;
use crate::analysis::finding::{Finding, FindingKind};
use crate::analysis::graph::application_tier;
use crate::analysis::limit::Limit;
use crate::analysis::rules::{Proposal, Proxy, RuleId, Tier};
use crate::analysis::target::DrillTarget;

/// What the rules say about a fleet, before anything is simulated.
#[derive(Clone, Debug)]
pub struct Advice {
    /// The rules that apply, by tier and then in the order of [`RuleId::ALL`].
    pub findings: Vec<Finding>,
    /// The limits of the load balancer in front of the application.
    pub limits: Vec<Limit>,
    /// All fixes and the selected decisions together. `None` if there are none.
    pub patch: Option<Change>,
}

/// Applies the rules to `target`, without those that `drill.ignore` or a comment silences. It
/// simulates nothing.
///
/// # Errors
///
/// Fails if a comment names an unknown rule, or if a rule in [`DrillTarget::with`] cannot be patched.
pub fn applicable_rules(target: &DrillTarget<'_>) -> Result<Advice, DrillError> {
    let advice = apply_rules(target)?;
    check_selected(&target.with, &advice.findings.iter().collect::<Vec<_>>())?;
    Ok(advice)
}

/// Fails unless each rule in `with` has a finding that is in the patch.
pub fn check_selected(with: &[RuleId], findings: &[&Finding]) -> Result<(), DrillError> {
    for &rule in with {
        let mut of_rule = findings.iter().filter(|finding| finding.rule == rule);
        if !of_rule.clone().any(|finding| finding.is_selected) {
            let obstacle = of_rule.next().and_then(|finding| finding.obstacle.clone());
            return Err(DrillError::UnavailableRule { rule, obstacle });
        }
    }
    Ok(())
}

/// Works like [`applicable_rules`], and allows a rule in [`DrillTarget::with`] that does not apply.
pub fn apply_rules(target: &DrillTarget<'_>) -> Result<Advice, DrillError> {
    let fleet = Fleet::new(&target.builder, target.config.as_ref());
    let advisor = Advisor { target, fleet };
    let mut findings = Vec::new();
    let mut selected = Vec::new();
    let mut draft = advisor.fleet.unedited();
    for number in advisor.fleet.tier_numbers() {
        let ignored = advisor.ignored_rules(number)?;
        for &rule in RuleId::ALL {
            let is_requested = target.with.contains(&rule);
            if ignored.contains(&rule) && !is_requested {
                continue;
            }
            let Some((mut finding, next)) = advisor.evaluate(&draft, number, rule) else {
                continue;
            };
            let is_fix = finding.kind == FindingKind::Fix;
            finding.is_selected = is_fix || is_requested && finding.obstacle.is_none();
            if finding.is_selected {
                selected.push((number, rule));
            }
            if is_fix && let Some(next) = next {
                draft = next;
            }
            findings.push(finding);
        }
    }
    let application = application_tier(&target.builder.base);
    Ok(Advice {
        findings,
        limits: Limit::find(&advisor.fleet.tier(&draft, application)),
        patch: advisor.build_patch(&selected, false)?,
    })
}

/// Joins the edits of the recommended `findings`. Unlike the patch, the result may have edits with an
/// obstacle. Returns `None` if there are none.
pub fn combine(target: &DrillTarget<'_>, findings: &[Finding]) -> Option<Change> {
    let fleet = Fleet::new(&target.builder, target.config.as_ref());
    let advisor = Advisor { target, fleet };
    let recommended = findings.iter().filter(|it| it.is_recommended);
    let rules: Vec<_> = recommended.map(|it| (it.tier_number, it.rule)).collect();
    advisor.build_patch(&rules, true).ok()?
}

struct Advisor<'a> {
    target: &'a DrillTarget<'a>,
    fleet: Fleet<'a>,
}

impl Advisor<'_> {
    /// Returns the rules that are silenced for the tier `number`.
    fn ignored_rules(&self, number: usize) -> Result<Vec<RuleId>, DrillError> {
        let listed = self.target.builder.base.drill.ignored.iter();
        let mut rules: Vec<RuleId> = listed.filter_map(|id| RuleId::parse(id)).collect();
        if let Some((files, upstream)) = self.fleet.upstream(number) {
            for (id, location) in files.ignored_rules(upstream) {
                rules.push(RuleId::parse(&id).ok_or(DrillError::UnknownRule { location })?);
            }
        }
        Ok(rules)
    }

    /// Applies one rule to one tier of `draft`. Returns its finding and the fleet with its edit, or
    /// `None` if the rule does not apply.
    fn evaluate(
        &self,
        draft: &Draft,
        number: usize,
        id: RuleId,
    ) -> Option<(Finding, Option<Draft>)> {
        let (rule, tier) = (id.rule(), self.fleet.tier(draft, number));
        let mut proposal = (rule.check)(&tier)?;
        let min_version = proposal.min_version.as_ref();
        let system = tier.scenario.policies[0].system();
        if let (Some(needed), Some((system, _))) = (min_version, system)
            && needed.title == system.title
            && !tier.has_version(&needed.version)
        {
            return None;
        }
        let applied = self.fleet.apply(draft, number, &proposal);
        // The scenario can differ from the files, which may already have the edit.
        if applied.directives.is_empty() {
            return None;
        }
        apply_guards(id, &tier, &applied, &mut proposal);
        // A route that differs from the main one may do so on purpose.
        if self
            .fleet
            .upstream(number)
            .is_some_and(|(_, it)| it.is_variant())
        {
            proposal.is_fix = false;
        }
        let edits_routes = proposal.edits_routes();

        let has_diff = self.target.config.as_ref().is_some_and(|it| it.has_diff);
        let is_in_files = has_diff && applied.in_files == Some(Ok(()));
        let has_tiers = !tier.front.dependencies.is_empty();
        let tier_name = has_tiers.then(|| tier.name().to_owned());
        let remedies: Vec<&str> = proposal.cases.iter().map(|case| case.remedy).collect();
        let edited = applied.draft.as_ref().unwrap_or(draft);
        let change = Change {
            parts: vec![ChangePart {
                reason: remedies.join(" "),
                directives: applied.directives,
                tier: tier_name.clone(),
                min_version: proposal.min_version,
                is_in_files,
            }],
            files: is_in_files.then(|| edited_files(draft, edited)).flatten(),
            ..edited.change.clone()
        };
        let (kind, question) = if proposal.is_fix {
            (FindingKind::Fix, None)
        } else {
            let question = proposal.question.unwrap_or_else(|| rule.question.into());
            (FindingKind::Decision, Some(question))
        };
        let finding = Finding {
            rule: id,
            kind,
            tier: tier_name,
            tier_number: number,
            edits_routes,
            backend: self.fleet.upstream(number).map(|(_, it)| it.name.clone()),
            cause: proposal.causes.join(" "),
            change,
            question,
            cautions: proposal.cautions,
            obstacle: proposal.obstacle,
            is_selected: false,
            is_recommended: false,
            gain: Vec::new(),
            price: Vec::new(),
            cases: proposal.cases,
            earlier_fixes: applied.draft.is_some().then(|| draft.change.clone()),
        };
        Some((finding, applied.draft))
    }

    /// Applies the `selected` rules, each to its tier and to the result of the earlier ones. Two
    /// decisions can edit the same directive, so their separate edits cannot simply be joined.
    fn build_patch(
        &self,
        selected: &[(usize, RuleId)],
        allows_obstacles: bool,
    ) -> Result<Option<Change>, DrillError> {
        let unedited = self.fleet.unedited();
        let (mut draft, mut parts) = (unedited.clone(), Vec::new());
        for &(number, rule) in selected {
            // An earlier decision can leave nothing to do.
            let Some((finding, next)) = self.evaluate(&draft, number, rule) else {
                continue;
            };
            let (Some(next), true) = (next, allows_obstacles || finding.obstacle.is_none()) else {
                let obstacle = finding.obstacle;
                return Err(DrillError::UnavailableRule { rule, obstacle });
            };
            parts.extend(finding.change.parts);
            draft = next;
        }
        if parts.is_empty() {
            return Ok(None);
        }
        let has_diff = parts.iter().any(|part| part.is_in_files);
        Ok(Some(Change {
            parts,
            files: has_diff.then(|| edited_files(&unedited, &draft)).flatten(),
            ..draft.change
        }))
    }
}

fn edited_files(before: &Draft, after: &Draft) -> Option<EditedFiles> {
    Some(EditedFiles {
        original: before.files.as_ref()?.files().cloned().collect(),
        edited: after.files.clone()?,
    })
}

/// Turns a fix into a decision if anything speaks against it, and records why.
fn apply_guards(id: RuleId, tier: &Tier<'_>, applied: &Applied, proposal: &mut Proposal) {
    for warning in tier.facts.warnings_about(id.rule().mechanism) {
        proposal.demote(format!("{}.", warning.message()));
    }
    if tier.facts.has_merged_servers {
        proposal.demote("Some simulated servers belong to a backend that the edit does not reach.");
    }
    if let Some(edited) = &applied.draft {
        let changed = edited.scenario.service(tier.number);
        for hazard in safety::find_hazards(tier.scenario, changed, &tier.settings.keep) {
            proposal.demote(hazard.to_string());
        }
    }
    let creates_destination_rule = tier.proxy == Proxy::Istio
        && applied.in_files.is_some()
        && !tier.facts.has_destination_rule
        && proposal.edits_traffic_policy();
    let obstacle = match &applied.in_files {
        Some(Err(EditError::NoPlace)) => "These files have no place for the edit.".to_owned(),
        Some(Err(EditError::Unsafe(reason))) => format!("lbsim cannot edit these files: {reason}."),
        _ if creates_destination_rule => "The files have no DestinationRule for this host, and a \
             new one could hide the TLS settings of a wildcard rule."
            .to_owned(),
        _ if applied.draft.is_none() => "lbsim cannot simulate the edit.".to_owned(),
        _ => return,
    };
    proposal.is_fix = false;
    proposal.obstacle = Some(obstacle);
}
