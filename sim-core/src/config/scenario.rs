//! The scenario: its settings, and how it is read, written and checked.

use std::collections::BTreeMap;
use std::ops::Range;

use super::fleets::fleet_key;
use super::guessed::settle;
use super::keys::explain_misplaced;
use super::load::lookahead_ns;
use super::requests::request_kinds;
use super::*;
use crate::base::statistics::target::Target;
use crate::base::time::{Nanos, SECOND};
use crate::document::checker::Limits;
use crate::document::overrides::{Overlay, SYSTEM, apply, set, written};
use crate::document::prelude::*;
use crate::document::reader::{ReadFile, Texts};
use crate::document::toml_tree::{self, Text as Layer, parse_file};
use crate::messages::load_signal::Notice;
use crate::policy::settings::policies;

/// Most `[[servers]]` groups. Some figures look for the group of each server.
const GROUPS_MAX: usize = 65_536;

settings! {
    /// A fleet, its workload, and what is to be learnt about it.
    pub struct Scenario {
        /// Name of the scenario, in file names and tables. No effect on results.
        "name" => name: String = "my-scenario".to_owned(),
            Text("1 to 100 letters, digits, - _ ."), "required";
        /// Requests that arrive before this are measured. The run goes on until they have ended, and others arrive
        /// meanwhile. Longer: narrower confidence intervals, longer runs.
        "duration" => duration_ns: Nanos = 20 * SECOND, POSITIVE_TIME, "required";
        /// Requests that arrive before this are simulated, not measured; auto finds it with a pilot run of each policy
        /// (MSER-5). Too short: the empty start flatters the means. Too long: fewer samples.
        "warmup" => warmup_ns: Nanos = duration_ns / 10, WARMUP, "10 % of duration";
        /// A pilot run (`bench_harness::warmup`) has to find the warm-up before the scenario can run; `warmup_ns` is a
        /// placeholder.
        "warmup" => warmup_auto: bool = false, IsAuto;
        /// Longest time after duration to wait for the last measured requests. Too short: those left are in_flight,
        /// and latencies as long as theirs are lower bounds.
        "drain" => drain_ns: Nanos = 10 * SECOND, TIME;
        /// All randomness derives from it. Another seed is another sample of the same scenario.
        "seed" => seed: u64 = 1, Within("0 to 2^64 - 1", count(..));
        /// Replicate until the 95 % interval of the metric's mean is no wider to either side, for every policy.
        /// Narrower: more replications, as the inverse square.
        "target" => target: Vec<Target> = Vec::new(), HalfWidths;
        // With fewer than 5, an estimate of the spread that is too small by chance would end the search.
        /// Independent repetitions of each policy; with a target, the least. More: narrower confidence intervals; time
        /// grows in proportion.
        "replications" => replications: u32 = 5,
            Within("1 to 1000000, with a target from 2", count(1..=1_000_000).of("runs"));
        /// With a target, the most repetitions. Higher: narrow targets are reached, in more time.
        "replications_max" => replications_max: u32 = 50.max(*replications),
            Within("replications to 1000000", count(..).of("runs")), "50";
        "network" => network: NetworkConfig = NetworkConfig::default(), Table;
        "nodes" => nodes: NodesConfig = NodesConfig::default(), Table;
        requests: Vec<RequestKind> = Vec::new(), request_kinds;
        /// Ids of servers run through the groups in order.
        servers: Vec<ServerGroup> = Vec::new(), |own, keys: &mut _| server_groups(own, requests, keys);
        /// So many servers of a language model, the first ones, only read prompts; the load balancer then selects one of the others
        /// to write the answer. 0: each does both. More: sooner first tokens, until answers find no room.
        "prefill_servers" => prefill_servers: u32 = 0, Within("0 to all servers but one", count(..).of("servers"));
        /// Fleets that servers call, from the front to the back.
        behind: Vec<FleetBehind> = Vec::new(), fleet_key;
        "workload" => workload: WorkloadConfig = WorkloadConfig::default(), Table, "required";
        policies: Vec<PolicyConfig> = vec![PolicyConfig::LowestLatency(LowestLatencyConfig::default())], policy_keys;
        /// What real systems among the policies do in their own way, by their names. [`Scenario::to_toml`] writes it,
        /// [`Source::parse_over`] reads it.
        systems: BTreeMap<&'static str, Balancer> = BTreeMap::new(), no_keys;
        /// Reports of servers to load balancers. off: load balancers know only what they send.
        "heartbeat" => heartbeat: HeartbeatConfig = HeartbeatConfig::default(), Heartbeats, "on";
        "gossip" => gossip: Option<GossipConfig> = None, optional(Table);
        "subset" => subset: Option<SubsetConfig> = None, optional(OneOf);
        "priorities" => priorities: PrioritiesConfig = PrioritiesConfig::default(), Table;
        /// Which zones a node sends to. all: every server alike; own: its own zone while that has a healthy server.
        "zones" => zones: ZoneRule = ZoneRule::All, OneOf;
        "sticky" => sticky: Option<StickyConfig> = None, optional(Table);
        health: HealthConfig = HealthConfig::default();
        reports: Reports = Reports::default();
        "membership" => membership: Option<MembershipConfig> = None, optional(Table);
        "engine" => engine: EngineConfig = EngineConfig::default(), Table;
        "faults" => faults: Vec<Fault> = Vec::new(), Tables;
        "chaos" => chaos: Option<ChaosConfig> = None, optional(Table);
        /// Bound on a metric, or on that of a policy or a fleet behind (NAME.metric); `lbsim run` fails when it is missed. No effect on
        /// results.
        "expect" => expect: Vec<Expectation> = Vec::new(), Bounds(policies);
        /// Bound on a metric that is to hold while an accident of `lbsim drill` lasts. No effect on results.
        "objective" => objective: Vec<Expectation> = Vec::new(), Bounds(policies);
        /// What the load balancers speak with the servers. `lbsim drill` recommends HTTP directives only for http. No effect on
        /// results.
        "protocol" => protocol: Protocol = Protocol::Http, OneOf;
        /// Settings that `lbsim drill` must not recommend changing. The import lists those that the configuration relies on in
        /// a way that lbsim does not simulate. No effect on results.
        "keep" => keep: Vec<KeptSetting> = Vec::new(),
            Within("a list of policy, health_checks, retries, attempt_timeout", Several(OneOf)), "none";
        "drill" => drill: DrillConfig = DrillConfig::default(), Table;
        "guessed" => guessed: Vec<Guess> = Vec::new(), Tables;
        => Self::check;
    }
}

/// `"auto"` or a duration: they are two fields of the scenario.
const WARMUP: Special<Nanos> = Special(
    "time",
    "0 to below duration, or auto",
    |reader, item| Or("auto", TIME).read(reader, item).flatten(),
    |ns| Written::text(&format_duration(*ns)),
);

struct IsAuto;

impl Kind<bool> for IsAuto {
    fn read(&self, _: &mut SettingsReader<'_>, item: &Item<'_>) -> Option<bool> {
        Some(matches!(&item.node.value, Value::Text(text) if text == "auto"))
    }

    fn write(&self, is_auto: &mut bool) -> Written {
        if *is_auto {
            Written::text("auto")
        } else {
            Written::Nothing
        }
    }

    fn list(&self, _: Key, _: &mut Vec<Key>) {}
}

/// `[policy]`, whose keys are names of policies. [`Scenario::check`] checks them. Before reading, `chosen` has those that
/// a file may name beside the built-in ones.
fn policy_keys(chosen: &mut Vec<PolicyConfig>, keys: &mut Keys<'_, '_, '_>) {
    match keys {
        Keys::Read(reader, section) => *chosen = policies(reader, section, chosen),
        Keys::Write(pairs) => {
            let tables = chosen
                .iter()
                .map(|p| (p.name().to_owned(), Written::Table(p.written())));
            pairs.push(("policy".to_owned(), Written::Table(tables.collect())));
        }
        Keys::Check(_) => {}
        Keys::List(keys, _) => {
            for (name, _) in POLICIES {
                keys.extend(PolicyConfig::named(name).expect("a policy").listed());
            }
        }
    }
}

/// A check of a scenario that has no other errors: whether there is enough memory, for example.
pub type Check<'a> = dyn Fn(&Scenario) -> Option<ConfigError> + 'a;

/// Everything a scenario is made from.
pub struct Source<'a> {
    pub text: &'a str,
    /// `(dotted key, value)`; later ones win.
    pub overrides: &'a [(String, String)],
    pub read: &'a ReadFile<'a>,
    /// Metrics that `[expect]` may name; `None`: any.
    pub metrics: Option<&'a [&'a str]>,
    pub check: Option<&'a Check<'a>>,
    /// Policies that it may name beside the built-in ones.
    pub custom: &'a [CustomPolicy],
}

impl Source<'_> {
    /// # Errors
    /// All errors at once, in the order of the text; of a text that is not TOML, its syntax errors.
    pub fn parse(&self) -> Result<Scenario, Vec<ConfigError>> {
        self.parse_over(parse_file(self.text, Layer::File)?, "", &[])
    }

    /// Reads the scenario with values of a sweep file, whose text is `overlay_text`. Overrides win over them. `root` is
    /// `parse_file(self.text, Text::File)`, so that a sweep parses the file only once.
    ///
    /// # Errors
    /// All errors at once, in the order of the texts.
    pub fn parse_over(
        &self,
        mut root: Node,
        overlay_text: &str,
        overlays: &[Overlay<'_>],
    ) -> Result<Scenario, Vec<ConfigError>> {
        let mut errors: Vec<_> = one_word_for_policy(&mut root).into_iter().collect();
        errors.extend(
            overlays
                .iter()
                .filter_map(|one| set(&mut root, *one, Origin::Overlay)),
        );
        for (number, (key, value)) in self.overrides.iter().enumerate() {
            errors.extend(apply(&mut root, number, key, value));
        }
        settle(&mut root);
        let overrides: Vec<String> = self
            .overrides
            .iter()
            .map(|(key, value)| written(key, value))
            .collect();
        let texts = Texts {
            file: self.text,
            overlay: overlay_text,
            overrides: &overrides,
        };
        let mut reader = SettingsReader::new(Some(self.read), texts);
        reader.metrics = self.metrics;
        reader.of_balancers = &systems::OF_BALANCERS;

        let behind = fleets::find(&mut root, &mut reader, self);
        let mut scenario = Scenario::read(&mut reader, &root, self.custom);
        errors.extend(systems::errors(&mut scenario, &root, &mut reader));
        errors.extend(fleets::read(behind, &mut scenario, &reader, self));
        if errors.is_empty() {
            let error = self.check.and_then(|check| check(&scenario));
            errors.extend(error.map(|error| reader.locate(error)));
        }
        if errors.is_empty() {
            return Ok(scenario);
        }
        explain_misplaced(&mut errors);
        sort_by_place(&mut errors);
        Err(errors)
    }
}

/// `system` is another word for `policy`.
pub(super) fn one_word_for_policy(root: &mut Node) -> Option<ConfigError> {
    let Value::Table(entries) = &mut root.value else {
        return None;
    };
    let is_there = entries.iter().any(|entry| entry.key == "policy");
    let system = entries.iter_mut().find(|entry| entry.key == SYSTEM)?;
    if is_there {
        let span = Some(system.key_place.span.clone());
        let problem = "says what is compared, and so does `policy`";
        let fix = "write all of them below `policy`: a list of names, or a section [policy.NAME] for each";
        entries.retain(|entry| entry.key != SYSTEM);
        return Some(
            ConfigError {
                span,
                ..ConfigError::new(SYSTEM, problem)
            }
            .fix(fix),
        );
    }
    "policy".clone_into(&mut system.key);
    None
}

/// What a file and its overrides say, of a scenario without errors.
pub fn stated(text: &str, overrides: &[(String, String)]) -> Node {
    let mut root = parse_file(text, Layer::File).expect("it was read before");
    let _ = one_word_for_policy(&mut root);
    for (number, (key, value)) in overrides.iter().enumerate() {
        let _ = apply(&mut root, number, key, value);
    }
    root
}

impl Scenario {
    /// [`Source::parse`] without the optional checks.
    ///
    /// # Errors
    /// All errors at once, in the order of the text; of a text that is not TOML, its syntax errors.
    pub fn parse(
        text: &str,
        overrides: &[(String, String)],
        read: &ReadFile<'_>,
    ) -> Result<Self, Vec<ConfigError>> {
        Source {
            text,
            overrides,
            read,
            metrics: None,
            check: None,
            custom: &[],
        }
        .parse()
    }

    /// Everything that is wrong with a scenario that `reader` has read.
    pub(super) fn errors(&self, reader: &mut SettingsReader<'_>) -> Vec<ConfigError> {
        let mut errors = std::mem::take(&mut reader.errors);
        let impossible = self.impossible(std::mem::take(&mut reader.invalid));
        errors.extend(impossible.into_iter().map(|error| reader.locate(error)));
        errors
    }

    /// Missing and wrong values get placeholders.
    pub(super) fn read(
        reader: &mut SettingsReader<'_>,
        root: &Node,
        custom: &[CustomPolicy],
    ) -> Self {
        let mut section = Section::root(root);
        let policies = custom.iter().cloned().map(PolicyConfig::Custom).collect();
        let mut scenario = Self {
            policies,
            ..Self::default()
        };
        scenario.keys(&mut Keys::Read(reader, &mut section));
        section.close(reader);
        spell_out_surges(&mut scenario);
        let nodes = scenario.nodes.count;
        scenario.membership = scenario
            .membership
            .map(|membership| membership.among(nodes));
        let lookahead_ns = lookahead_ns(&scenario.network, scenario.nodes_talk());
        let heartbeat_ns = scenario.heartbeat.interval_ns;
        scenario
            .engine
            .complete([lookahead_ns, scenario.duration_ns, heartbeat_ns]);
        scenario
    }

    /// A file from which the same scenario is read, except that times of distributions are rounded to nanoseconds.
    pub fn to_toml(&self) -> String {
        let behind = self.behind.iter().map(FleetBehind::to_toml);
        self.sections("", Keys::written(|keys| self.clone().keys(keys)))
            + &behind.collect::<String>()
    }

    /// These settings as sections below a path, which ends with a dot.
    pub(super) fn sections(&self, path: &str, pairs: Vec<(String, Written)>) -> String {
        let (mut top, mut tables) = (String::new(), String::new());
        let line = |(key, value): &(String, Written)| format!("{key} = {value}\n");
        let lines = |pairs: &[_]| pairs.iter().map(line).collect::<String>();
        for (key, mut value) in pairs {
            if let ("policy", Written::Table(policies)) = (key.as_str(), &mut value) {
                self.write_systems(policies);
            }
            match value {
                Written::Table(pairs) => {
                    tables.extend([format!("\n[{path}{key}]\n"), lines(&pairs)]);
                }
                Written::List(elements) => {
                    for element in elements {
                        let Written::Table(pairs) = element else {
                            continue;
                        };
                        tables.extend([format!("\n[[{path}{key}]]\n"), lines(&pairs)]);
                    }
                }
                value => top += &line(&(key, value)),
            }
        }
        top + &tables
    }

    /// Adds what is special about each system to the settings of its policy, and quotes to names that need them.
    fn write_systems(&self, policies: &mut [(String, Written)]) {
        for (name, written) in policies {
            if let (Some(system), Written::Table(pairs)) = (self.systems.get(&**name), written) {
                pairs.extend(Keys::written(|keys| system.clone().keys(keys)));
            }
            *name = toml_tree::name(name).into_owned();
        }
    }

    /// Checks a scenario that was built in code.
    ///
    /// # Errors
    /// All errors at once, without places.
    pub fn validate(&self) -> Result<(), Vec<ConfigError>> {
        let errors = self.impossible(Vec::new());
        if errors.is_empty() {
            Ok(())
        } else {
            Err(errors)
        }
    }

    /// Errors, except those that depend on the keys in `invalid`.
    fn impossible(&self, invalid: Vec<String>) -> Vec<ConfigError> {
        let count = |group: &ServerGroup| u64::from(group.count);
        let limits = Limits {
            quantum_ns: self.engine.quantum_ns,
            // The clocks of load balancers tick in nanoseconds.
            rate_max: 1e9 * f64::from(self.nodes.count),
            nodes: self.nodes.count,
            servers: self.servers.iter().map(count).sum(),
            servers_ever: self
                .all_groups()
                .map(|g| count(g) + u64::from(g.spare()))
                .sum(),
        };
        let mut checker = Checker::new(invalid, limits);
        let groups = self.all_groups().filter_map(|group| group.name.as_deref());
        let of_servers = groups.chain(self.zones_with_servers());
        checker.names_of_servers = of_servers.map(str::to_owned).collect();
        let has_node = |(_, count): &&(String, u32)| *count > 0;
        let of_nodes = self.nodes.by_zone.iter().filter(has_node);
        checker.names_of_nodes = of_nodes.map(|(zone, _)| zone.clone()).collect();
        self.clone().keys(&mut Keys::Check(&mut checker));
        checker.errors
    }

    /// Checks of several keys.
    fn check(&self, checker: &mut Checker) {
        let message = "cannot be part of a file name; \
                       allowed: 1 to 100 letters, digits, `-`, `_` and `.`, not starting with `.`";
        let fine = is_name(&self.name) && !self.name.starts_with('.');
        checker.check(fine, "name", &[], message);
        let message = format_args!(
            "nothing would be measured: it must be below the duration; allowed: 0s to below {}",
            format_duration(self.duration_ns)
        );
        checker.check(
            self.warmup_ns < self.duration_ns,
            "warmup",
            &["duration"],
            message,
        );
        let window = self.window();
        let message = format_args!(
            "nothing would be measured: warm-up and duration are rounded up to the control interval \
             of {}; allowed: above {}",
            format_duration(self.engine.quantum_ns),
            format_duration(window.start)
        );
        let rests_on = ["warmup", "engine.quantum", "engine.tick", "network"];
        checker.check(!window.is_empty(), "duration", &rests_on, message);
        // One replication has no spread.
        let has_spread = self.target.is_empty() || self.replications > 1;
        let message = "is out of range; allowed: a whole number, 2 to 1000000";
        checker.check(has_spread, "replications", &[], message);
        let message = format_args!(
            "is out of range; allowed: a whole number, {} (the replications) to 1000000",
            self.replications
        );
        let fine = (self.replications..=1_000_000).contains(&self.replications_max);
        checker.check(fine, "replications_max", &["replications"], message);
        let longest_ns = self.duration_ns.saturating_add(self.drain_ns);
        let lookahead_ns = lookahead_ns(&self.network, self.nodes_talk());
        self.engine
            .check(checker, [lookahead_ns, self.duration_ns, longest_ns]);
        self.check_fleet(checker);
        self.check_policies(checker);
        self.check_sessions(checker);
        self.check_memory(checker);
        self.check_requests(checker);
        self.check_tokens(checker);
        zones::check(self, checker);
        fault_checks::check(self, checker);
    }

    fn check_fleet(&self, checker: &mut Checker) {
        let groups = self.servers.len();
        let message = format_args!(
            "{groups} groups are too many; allowed: {GROUPS_MAX}; \
             help: servers that are alike are one group: write their `count`"
        );
        checker.check(groups <= GROUPS_MAX, "servers", &[], message);
        for (index, group) in self.servers.iter().enumerate() {
            let mut earlier = self.servers[..index].iter();
            let mut twin = |name| earlier.position(|twin| twin.name.as_ref() == Some(name));
            let twin = group.name.as_ref().and_then(&mut twin);
            let message = format!(
                "is also the name of servers.{}; \
                 help: a fault must know which group is meant: give each its own name",
                twin.unwrap_or_default()
            );
            checker.check(
                twin.is_none(),
                &format!("servers.{index}.name"),
                &[],
                message,
            );
        }
        let message =
            "is nobody: without heartbeats no server makes itself known; help: take it out";
        let knows_some = self.health.discovery.configured || self.heartbeat.is_on;
        checker.check(knows_some, "discovery.initial", &["heartbeat"], message);
        let (servers, nodes) = (checker.limits.servers_ever, self.nodes.count);
        let message = format_args!(
            "are too many; allowed: {SERVERS_MAX} in all groups and add faults together"
        );
        checker.check(servers <= SERVERS_MAX, "servers", &[], message);
        // Views of 1e9 states take some 30 GB.
        let states = servers.saturating_mul(nodes.into());
        let message = format_args!(
            "every node has a view of every server: {states} states; \
             allowed: nodes x servers at most 1000000000"
        );
        checker.check(
            states <= 1_000_000_000,
            "nodes.count",
            &SERVER_COUNTS,
            message,
        );
    }

    fn check_policies(&self, checker: &mut Checker) {
        let message = "there is none; help: add [policy.lowest_latency]";
        checker.check(!self.policies.is_empty(), "policy", &[], message);
        for (index, policy) in self.policies.iter().enumerate() {
            let name = policy.name();
            checker.below(&format!("policy.{name}"), |checker| {
                let is_new = self.policies[..index].iter().all(|earlier| earlier.name() != name);
                let message = "is there twice: its results would share a name; \
                               help: run the variants one by one, with --set";
                checker.check(is_new, "", &[], message);
                let is_name = (1..=1000).contains(&name.chars().count());
                let message = "is no name; allowed: 1 to 1000 characters";
                checker.check(is_name, "", &[], message);
                let message = "routes requests by their keys, and they have none; \
                               help: add keys.zipf = { count = 10000, exponent = 1.0 } to [workload]";
                let needs = policy.needs();
                let has_prompts = needs.prompts && self.workload.tokens.is_some();
                let has_keys = !needs.keys || has_prompts || self.workload.has_keys();
                checker.check(has_keys, "", &["workload"], message);
                let message = "uses what servers report with heartbeats, and they are off; \
                               help: leave out heartbeat = \"off\"";
                let is_told = self.heartbeat.is_on || needs.poll_ns.is_some();
                let hears = is_told || !(needs.heartbeats || needs.notes == Some(Notice::Heartbeats));
                checker.check(hears, "", &["heartbeat"], message);
                policy.clone().keys(&mut Keys::Check(checker));
                policy.check(checker);
            });
        }
    }

    /// The measurement window [ns]. It begins and ends with a quantum, as all that is sampled.
    pub fn window(&self) -> Range<Nanos> {
        let quantum_ns = self.engine.quantum_ns.max(1);
        let rounded_up = |at_ns: Nanos| at_ns.div_ceil(quantum_ns).saturating_mul(quantum_ns);
        rounded_up(self.warmup_ns)..rounded_up(self.duration_ns)
    }
}

#[cfg(test)]
mod tests;
