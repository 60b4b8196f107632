//! Defaults of real systems: of their policies (`presets.toml`), and of everything else (`systems.toml`).

use std::sync::LazyLock;

use super::registry::PolicyConfig;
use crate::document::prelude::*;

/// A policy of a real system.
#[derive(Clone, Debug)]
pub struct Preset {
    pub name: &'static str,
    /// The system, and its own name for the policy.
    pub system: &'static str,
    pub policy: &'static str,
    /// Every parameter of the policy.
    pub settings: Vec<Setting>,
    /// Settings outside the policy that the system has as well.
    pub beside: &'static str,
    /// It is no policy of the [`System`] whose name it begins with.
    is_alone: bool,
}

/// What a real system does besides the selection of a server.
#[derive(Clone, Debug)]
pub struct System {
    /// Names of its policies begin with it.
    pub name: &'static str,
    pub title: &'static str,
    /// The version that is meant by default.
    pub version: &'static str,
    /// What its usual configuration has besides a list of servers; empty: nothing.
    pub usual: &'static str,
    pub settings: Vec<Setting>,
    /// Those of the usual configuration, of a list of servers and nothing else, and of health checks if there are any.
    pub levels: [Vec<Setting>; 3],
}

#[derive(Clone, Copy, Debug)]
pub struct Setting {
    pub key: &'static str,
    /// First version of the system that has it; empty: all.
    pub since: &'static str,
    pub value: &'static str,
    pub source: &'static str,
}

/// Which version and configuration of a system is meant.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Variant {
    pub version: String,
    pub is_plain: bool,
}

/// A policy with the parameters of a preset, which a scenario may have changed, or under another name.
#[derive(Clone, Debug, PartialEq)]
pub struct PresetPolicy {
    pub name: &'static str,
    /// The preset, system or policy that it is. Its own name, unless the scenario gives it another.
    pub of: &'static str,
    pub policy: Box<PolicyConfig>,
    /// `None`: only the policy is known, not the system around it.
    pub variant: Option<Variant>,
}

pub static PRESETS: LazyLock<Vec<Preset>> = LazyLock::new(|| {
    sections(include_str!("presets.toml"))
        .map(Preset::new)
        .collect()
});

pub static SYSTEMS: LazyLock<Vec<System>> = LazyLock::new(|| {
    let mut systems: Vec<System> = Vec::new();
    for (name, mut settings) in sections(include_str!("systems.toml")) {
        match name.split_once('.') {
            None => {
                let like = take(&mut settings, "like");
                let like = systems.iter().filter(|system| system.name == like);
                let same = like.flat_map(|system| &system.settings).copied();
                let same = same.filter(|one| settings.iter().all(|own| own.key != one.key));
                systems.push(System::new(
                    name,
                    [settings.clone(), same.collect()].concat(),
                ));
            }
            Some((_, level)) => {
                let system = systems.last_mut().expect("a level follows its system");
                let index = ["usual", "plain", "checks"]
                    .iter()
                    .position(|name| *name == level);
                system.levels[index.expect("a level")] = settings;
            }
        }
    }
    systems
});

/// Reads the sections line by line: TOML parsers drop comments, and the sources are comments.
fn sections(text: &'static str) -> impl Iterator<Item = (&'static str, Vec<Setting>)> {
    text.split("\n[").skip(1).map(|section| {
        let (name, lines) = section.split_once("]\n").expect("a section has a name");
        let lines = lines.lines().filter(|line| !line.is_empty());
        (name, lines.map(Setting::read).collect())
    })
}

/// Takes the text of `key` out.
fn take(settings: &mut Vec<Setting>, key: &str) -> &'static str {
    let index = settings.iter().position(|setting| setting.key == key);
    index.map_or("", |index| settings.remove(index).value.trim_matches('"'))
}

/// The settings of a version: of several with the same key the last one holds.
fn of_version<'s>(settings: impl Iterator<Item = &'s Setting>, version: &str) -> Vec<Setting> {
    let numbers = |version: &str| -> Vec<u32> {
        version
            .split('.')
            .filter_map(|number| number.parse().ok())
            .collect()
    };
    let mut valid: Vec<Setting> = Vec::new();
    for setting in settings.filter(|setting| numbers(setting.since) <= numbers(version)) {
        match valid.iter_mut().find(|other| other.key == setting.key) {
            Some(other) => *other = *setting,
            None => valid.push(*setting),
        }
    }
    valid
}

fn tree(settings: &[Setting]) -> Node {
    let lines = settings
        .iter()
        .map(|own| format!("{} = {}\n", own.key, own.value));
    Node::built_in(&lines.collect::<String>())
}

impl Setting {
    /// `key = value # source`, or `"key from VERSION" = ...`.
    fn read(line: &'static str) -> Self {
        let (key, value) = line
            .split_once(" = ")
            .expect("a line is `key = value # source`");
        let (value, source) = value.split_once(" # ").unwrap_or((value, ""));
        let key = key.trim_matches('"');
        let (key, since) = key.split_once(" from ").unwrap_or((key, ""));
        Self {
            key,
            since,
            value,
            source,
        }
    }
}

impl Preset {
    fn new((name, mut settings): (&'static str, Vec<Setting>)) -> Self {
        let [system, policy, beside, alone] =
            ["system", "policy", "beside", "alone"].map(|key| take(&mut settings, key));
        Self {
            name,
            system,
            policy,
            settings,
            beside,
            is_alone: alone == "true",
        }
    }

    pub fn named(name: &str) -> Option<&'static Self> {
        PRESETS.iter().find(|preset| preset.name == name)
    }

    /// The policy of a version, with the keys that a scenario gives in place of its own. Errors in them are not reported.
    fn policy(&self, version: &str, given: &[Entry]) -> PolicyConfig {
        let mut own = of_version(self.settings.iter(), version);
        own.retain(|own| given.iter().all(|entry| entry.key != own.key));
        let mut node = tree(&own);
        if let Value::Table(entries) = &mut node.value {
            entries.extend_from_slice(given);
        }
        let mut reader = SettingsReader::default();
        let mut policy = PolicyConfig::named(self.policy).expect("a preset has a policy");
        policy.keys(&mut Keys::Read(&mut reader, &mut Section::root(&node)));
        policy
    }
}

impl System {
    fn new(name: &'static str, mut settings: Vec<Setting>) -> Self {
        let [title, version, usual] =
            ["title", "version", "usual"].map(|key| take(&mut settings, key));
        Self {
            name,
            title,
            version,
            usual,
            settings,
            levels: Default::default(),
        }
    }

    /// The system with this name, or with a policy of this name.
    pub fn of(policy: &str) -> Option<&'static Self> {
        if Preset::named(policy).is_some_and(|preset| preset.is_alone) {
            return None;
        }
        SYSTEMS.iter().find(|system| {
            let rest = policy.strip_prefix(system.name);
            rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('_'))
        })
    }

    pub fn variant(&self) -> Variant {
        Variant {
            version: self.version.to_owned(),
            is_plain: false,
        }
    }

    /// What holds in a version and configuration: the policy, and settings of a scenario.
    pub fn settings(&self, variant: &Variant) -> (&'static str, Vec<Setting>) {
        let level = &self.levels[usize::from(variant.is_plain)];
        let mut settings = of_version(self.settings.iter().chain(level), &variant.version);
        (take(&mut settings, "policy"), settings)
    }

    /// The same settings as the tree of a scenario file.
    pub(crate) fn tree(&self, variant: &Variant) -> Node {
        tree(&self.settings(variant).1)
    }

    /// What is different from other systems where there are health checks, its own or a scenario's.
    pub(crate) fn checks(&self) -> Node {
        tree(&self.levels[2])
    }

    /// `HAProxy 3.0, usual configuration`
    pub fn describe(&self, variant: &Variant) -> String {
        let configuration = match (self.usual, variant.is_plain) {
            ("", _) => "as shipped".to_owned(),
            (_, true) => "a list of servers and nothing else".to_owned(),
            (usual, false) => format!("usual configuration ({usual})"),
        };
        let version = if variant.version.is_empty() { "" } else { " " };
        format!(
            "{}{version}{}, {configuration}",
            self.title, variant.version
        )
    }
}

impl PolicyConfig {
    /// The real system that it is the load balancer of; `None` for a policy alone.
    pub fn system(&self) -> Option<(&'static System, &Variant)> {
        match self {
            Self::Preset(PresetPolicy {
                of,
                variant: Some(variant),
                ..
            }) => Some((System::of(of)?, variant)),
            _ => None,
        }
    }
}

/// The preset or system of this name, with the keys that a scenario gives in place of its own.
///
/// A preset with the name of its policy is that policy: their defaults are equal.
pub(super) fn called(
    name: &str,
    variant: Option<Variant>,
    given: &[Entry],
) -> Option<PolicyConfig> {
    let system = System::of(name);
    let variant = variant.or_else(|| system.map(System::variant));
    let whole = || Some(system?.settings(variant.as_ref()?).0);
    let preset = Preset::named(name).or_else(|| {
        let is_system = system.is_some_and(|system| system.name == name);
        Preset::named(whole().filter(|_| is_system)?)
    })?;
    let version = variant.as_ref().map_or("", |variant| &variant.version);
    let policy = preset.policy(version, given);
    let name = system
        .filter(|system| system.name == name)
        .map_or(preset.name, |s| s.name);
    if name == preset.policy {
        return Some(policy);
    }
    Some(PolicyConfig::Preset(PresetPolicy {
        name,
        of: name,
        policy: Box::new(policy),
        variant,
    }))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::base::time::SECOND;
    use crate::config::{POLICIES, Scenario};
    use crate::document::settings::Written;
    use crate::tests::fleet;

    /// Goal: no preset depends on a default that may change.
    #[test]
    fn presets_state_every_parameter_and_its_source() {
        let mut names = BTreeSet::new();
        for preset in PRESETS.iter() {
            let Preset {
                name,
                system,
                settings,
                ..
            } = preset;
            assert!(names.insert(name) && !system.is_empty(), "{name}");
            let version = System::of(name).map_or("", |system| system.version);
            let stated = of_version(settings.iter(), version);
            let stated = stated
                .iter()
                .map(|s| (s.key.to_owned(), Written::Value(s.value.into())));
            let changes = format!("policy = '{name}'\nworkload.keys = {{ uniform.count = 9 }}");
            let called = &fleet(&changes).policies[0];
            assert_eq!(
                called.plain().written(),
                stated.collect::<Vec<_>>(),
                "{name}"
            );
            assert!(
                settings.iter().all(|setting| setting.source.len() > 8),
                "{name}"
            );
            assert_eq!(called.name(), *name);
        }
    }

    #[test]
    fn systems_differ_by_version_and_configuration() {
        for (policy, expected) in [
            ("'haproxy'", "fast_weighted_round_robin"),
            (
                "{ haproxy.version = '3.3' }",
                "ring_random draws=2;ties=later",
            ),
            (
                "{ haproxy.version = '3.10' }",
                "ring_random draws=2;ties=rate",
            ),
            (
                "{ haproxy_leastconn.version = '2.6' }",
                "least_connections ties=oldest",
            ),
            (
                "{ haproxy_leastconn.version = '3.2' }",
                "least_connections ties=random",
            ),
            ("'grpc'", "round_robin"),
            ("{ grpc.plain = true }", "pick_first"),
        ] {
            let scenario = fleet(&format!("policy = {policy}"));
            let plain = scenario.policies[0].plain();
            let found = format!("{} {}", plain.name(), plain.params());
            assert!(found.starts_with(expected), "{policy}: {found}");
        }
    }

    /// One system beside itself with another setting, a policy beside itself with another parameter; and the file of that.
    #[test]
    fn a_policy_may_have_a_name_of_its_own() {
        let text = "policy = { haproxy = {}, three = { of = 'two_choices', choices = 3 }, \
                    'inter 200ms' = { of = 'haproxy', health_checks.interval = '200ms' } }";
        let scenario = fleet(text);
        let names = scenario
            .policies
            .iter()
            .map(|policy| (policy.name(), policy.kind()));
        let expected = [
            ("haproxy", "haproxy"),
            ("three", "two_choices"),
            ("inter 200ms", "haproxy"),
        ];
        assert!(names.eq(expected), "{:?}", scenario.policies);
        let checked = |policy| {
            scenario
                .balancer(policy)
                .health
                .health_checks
                .map(|c| c.interval_ns)
        };
        assert_eq!([0, 2].map(checked), [Some(2 * SECOND), Some(SECOND / 5)]);
        assert!(scenario.policies[1].params().contains("choices=3"));
        let read = Scenario::parse(&scenario.to_toml(), &[], &|_| Err(String::new()));
        assert_eq!(read, Ok(scenario));
    }

    /// Otherwise the name of a policy would mean a system.
    #[test]
    fn names_of_systems_begin_no_policy() {
        assert!(POLICIES.iter().all(|(name, _)| System::of(name).is_none()));
        assert!(
            SYSTEMS
                .iter()
                .all(|system| PolicyConfig::called(system.name).is_some())
        );
    }

    #[test]
    fn the_tournament_has_the_policies_of_all_presets() {
        let tournament = include_str!("../../../data/sweeps/tournament.toml");
        let takes_part = |name: &&Preset| tournament.contains(&format!("\"{}\"", name.name));
        // One sends all requests of a client to one server, the others are for servers that remember.
        let others = ["pick_first", "cache_aware", "score"];
        for preset in PRESETS
            .iter()
            .filter(|preset| !others.contains(&preset.policy))
        {
            let mut same = PRESETS.iter().filter(|other| other.policy == preset.policy);
            assert!(same.any(|other| takes_part(&other)), "{}", preset.name);
        }
    }
}
