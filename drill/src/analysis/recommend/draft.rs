//! A fleet with the edits of some rules, and the [`Change`] that simulates it.

use std::cell::OnceCell;
use std::collections::BTreeMap;

use lbsim_import::proxy::{ConfigFiles, Edit, EditError, Upstream, UpstreamFacts};
use lbsim_runner::study::{Study, assign};
use sim_core::settings::Value;

use super::difference::TierSettings;
use super::editor::{TierConfig, to_directive};
use super::minimal;
use crate::analysis::change::{Change, Directive};
use crate::analysis::graph::dependency_name;
use crate::analysis::rules::{ManualChange, Proposal, Proxy, Tier, are_pods};
use crate::analysis::scenario_builder::{ScenarioBuilder, key_prefix, system_of};
use crate::analysis::user_config::UserConfig;

/// The name of every changed configuration in a scenario. One name lets equal scenarios share runs.
const CHANGE_NAME: &str = "with the change";

/// The unedited fleet, and the configuration of each tier.
pub struct Fleet<'a> {
    builder: &'a ScenarioBuilder<'a>,
    config: Option<&'a UserConfig>,
    tiers: Vec<TierSource>,
}

/// Where the settings of one tier come from.
struct TierSource {
    proxy: Proxy,
    has_pods: bool,
    /// What the unedited files say beyond the scenario.
    facts: UpstreamFacts,
    /// `None` if the user's files do not have this tier.
    user: Option<TierConfig>,
    /// Simulates the edits that the user's files cannot take. It is built when it is first needed.
    minimal: OnceCell<Option<TierConfig>>,
}

/// The fleet after some edits.
#[derive(Clone)]
pub struct Draft {
    /// The settings that simulate all edits. It has no parts and no files.
    pub change: Change,
    /// The scenario with all edits.
    pub scenario: Study,
    /// The user's files with the edits that they could take.
    pub files: Option<ConfigFiles>,
    /// The other edits, by the number of their tier.
    tiers: BTreeMap<usize, TierEdits>,
}

#[derive(Clone, Default)]
struct TierEdits {
    /// The facts of the edited files. `None` if the user's files for this tier are unchanged.
    facts: Option<UpstreamFacts>,
    minimal: Option<ConfigFiles>,
    manual: Vec<ManualChange>,
}

/// The result of one proposal.
pub struct Applied {
    /// The fleet with the proposal. `None` if lbsim cannot simulate it.
    pub draft: Option<Draft>,
    /// The lines that the proposal writes or removes.
    pub directives: Vec<Directive>,
    /// Whether the user's files have taken the edits. `None` if they do not have this tier.
    pub in_files: Option<Result<(), EditError>>,
}

impl<'a> Fleet<'a> {
    /// Finds the configuration of each tier. `config` has the user's files, if there are any.
    pub fn new(builder: &'a ScenarioBuilder<'a>, config: Option<&'a UserConfig>) -> Self {
        let front = &builder.base;
        let to_source = |number| {
            let user = config.and_then(|config| TierConfig::from_user(config, front, number));
            let upstream = user.as_ref().and_then(|it| it.upstream(it.files()));
            let scenario = front.service(number);
            let system = system_of(scenario);
            let has_pods = match upstream {
                Some(upstream) => upstream.data_plane().is_some(),
                None => are_pods(system, &scenario.servers[0]),
            };
            TierSource {
                proxy: Proxy::new(system, has_pods, upstream.and_then(Upstream::data_plane)),
                has_pods,
                facts: upstream.map(Upstream::facts).unwrap_or_default(),
                user,
                minimal: OnceCell::new(),
            }
        };
        Self {
            builder,
            config,
            tiers: (0..front.service_count()).map(to_source).collect(),
        }
    }

    /// Returns the fleet without edits.
    pub fn unedited(&self) -> Draft {
        Draft {
            change: self.builder.current.clone(),
            scenario: self.builder.base.study.clone(),
            files: self.config.map(|config| config.files.clone()),
            tiers: BTreeMap::new(),
        }
    }

    /// Iterates over the numbers of the tiers that rules apply to.
    pub fn tier_numbers(&self) -> impl Iterator<Item = usize> {
        (0..self.tiers.len()).filter(|number| {
            let user = self.tiers[*number].user.as_ref();
            !user.is_some_and(TierConfig::is_ingress_controller)
        })
    }

    /// Returns the tier `number` as it is in `draft`.
    pub fn tier<'t>(&'t self, draft: &'t Draft, number: usize) -> Tier<'t> {
        let source = &self.tiers[number];
        let edited = draft.tiers.get(&number).and_then(|it| it.facts.as_ref());
        Tier {
            number,
            front: &self.builder.base,
            scenario: draft.scenario.service(number),
            settings: self.builder.base.service_settings(number),
            proxy: source.proxy,
            has_pods: source.has_pods,
            facts: edited.unwrap_or(&source.facts),
        }
    }

    /// Returns the user's unedited files and the upstream of a tier in them, if they have it.
    pub fn upstream(&self, number: usize) -> Option<(&ConfigFiles, &Upstream)> {
        let user = self.tiers[number].user.as_ref()?;
        Some((user.files(), user.upstream(user.files())?))
    }

    /// Adds `proposal` for the tier `number` to a copy of `draft`.
    pub fn apply(&self, draft: &Draft, number: usize, proposal: &Proposal) -> Applied {
        let source = &self.tiers[number];
        if let Some(manual) = &proposal.manual {
            let mut next = draft.clone();
            let edits = next.tiers.entry(number).or_default();
            edits.manual.push(manual.clone());
            let to_directive = |line: &String| Directive {
                text: line.clone(),
                is_removed: false,
                location: manual.location.clone(),
            };
            return Applied {
                draft: self.complete(next),
                directives: manual.lines.iter().map(to_directive).collect(),
                in_files: None,
            };
        }
        let directive = |edit| to_directive(edit, source.proxy, source.user.as_ref());
        let in_files = match self.edit_user_files(draft, number, &proposal.edits) {
            Some(Ok((next, effective))) => {
                return Applied {
                    draft: Some(next),
                    directives: effective.into_iter().map(directive).collect(),
                    in_files: Some(Ok(())),
                };
            }
            Some(Err(error)) => Some(Err(error)),
            None => None,
        };
        Applied {
            draft: self.edit_minimal(draft, number, &proposal.edits),
            directives: proposal.edits.iter().map(directive).collect(),
            in_files,
        }
    }

    /// Returns the new draft and the edits that have changed the files, or `None` if the user's
    /// files do not have this tier.
    fn edit_user_files<'e>(
        &self,
        draft: &Draft,
        number: usize,
        edits: &'e [Edit],
    ) -> Option<Result<(Draft, Vec<&'e Edit>), EditError>> {
        const NOT_IMPORTED: EditError = EditError::Unsafe("lbsim cannot simulate the result");
        let user = self.tiers[number].user.as_ref()?;
        let edited = user.edit(draft.files.as_ref()?, edits);
        Some(edited.and_then(|(files, effective)| {
            let mut next = draft.clone();
            let upstream = user.upstream(&files).ok_or(NOT_IMPORTED)?;
            next.tiers.entry(number).or_default().facts = Some(upstream.facts());
            next.files = Some(files);
            Ok((self.complete(next).ok_or(NOT_IMPORTED)?, effective))
        }))
    }

    fn minimal(&self, number: usize) -> Option<&TierConfig> {
        let build = || {
            let files = minimal::build(&self.tier(&self.unedited(), number))?;
            TierConfig::from_minimal(&files)
        };
        self.tiers[number].minimal.get_or_init(build).as_ref()
    }

    fn edit_minimal(&self, draft: &Draft, number: usize, edits: &[Edit]) -> Option<Draft> {
        let minimal = self.minimal(number)?;
        let mut next = draft.clone();
        let files = &mut next.tiers.entry(number).or_default().minimal;
        let current = files.as_ref().unwrap_or_else(|| minimal.files());
        let (edited, _) = minimal.edit(current, edits).ok()?;
        *files = Some(edited);
        self.complete(next)
    }

    /// Derives the change and the scenario of `draft` from its edits. Returns `None` if they give no
    /// valid scenario.
    fn complete(&self, mut draft: Draft) -> Option<Draft> {
        let mut change = Change {
            name: CHANGE_NAME.to_owned(),
            ..Change::default()
        };
        for (&number, edits) in &draft.tiers {
            let scenario = self.builder.base.service(number);
            let dependency = dependency_name(&self.builder.base, number);
            let stated_policy = self.builder.stated_policy(number);
            let mut settings = TierSettings::new(&self.builder.base, number, &stated_policy);
            if edits.facts.is_some() {
                let user = self.tiers[number].user.as_ref()?;
                settings.apply_difference(&user.imported, &user.import(draft.files.as_ref()?)?)?;
            }
            if let Some(files) = &edits.minimal {
                let minimal = self.minimal(number)?;
                settings.apply_difference(&minimal.imported, &minimal.import(files)?)?;
            }
            for manual in &edits.manual {
                if let Some(setting) = &manual.setting {
                    settings.apply_stated(setting);
                }
                change.overrides.extend_from_slice(&manual.overrides);
            }

            let prefix = key_prefix(dependency);
            match (settings.policy, dependency) {
                (Some(policy), Some(_)) => {
                    let value = Value::table([(scenario.policies[0].name(), policy)]);
                    change
                        .overrides
                        .push(assign(format!("{prefix}policy"), value));
                }
                (policy, None) => change.policy = policy,
                (None, Some(_)) => {}
            }
            let prefixed = |(key, value)| (format!("{prefix}{key}"), value);
            let overrides = settings.overrides.into_iter().map(prefixed);
            change.overrides.extend(overrides);
            change.tests.append(&mut settings.tests);
        }
        draft.scenario = self.builder.build_without_fault(&change).ok()?;
        draft.change = change;
        Some(draft)
    }
}
