//! A fleet under accidents, with its load balancer as it is and with changes of its configuration.

use bench_harness::error::Checked;
use sim_core::base::time::{MILLISECOND, Nanos, SECOND};
use sim_core::config::{
    ACCIDENTS, Accident, Arrivals, ConfigError, DrillConfig, FOR_ALL, FRONT, FaultKind,
    FleetBehind, OF_BALANCERS, Origin, PolicyConfig, Scenario, is_below, stated, states_tokens,
};
use sim_core::document::tables::lay;
use sim_core::document::toml_tree::name;
use sim_core::document::units::{format_duration, parse_duration};
use sim_core::document::{self, Node};
use sim_core::model::key_parts::KeysConfig;
use toml::{Table, Value};

use super::chains::{pool, retries, together};
use super::changes::{Change, are_pods, changes, entries, flatten, section};
use super::search::Simulate;
use lbsim_analysis::scenario::Overrides;

/// When an accident begins [ns]: the queues are usual by then.
const BEGIN_NS: Nanos = 3 * SECOND;
/// What is simulated of the time after it [ns].
const AFTER_NS: Nanos = 5 * SECOND;
/// Usual length of an accident [s].
const ACCIDENT_S: f64 = 20.0;
/// Requests that arrive in it at least: of slow fleets everything takes longer.
const REQUESTS_MIN: f64 = 1_000.0;
/// Longer, nobody waits until servers remember what they can [s].
const FILLS_MAX_S: f64 = 60.0;
/// In which all servers restart [ns].
const RESTART_NS: Nanos = 40 * SECOND;
/// Clients wait so many times the p99 that a fleet without queues has.
const PATIENCE: u64 = 5;

/// So many times the mean is the p99 of most services.
const P99_OF_MEAN: f64 = 4.6;

/// The key that the fleets behind stand below.
const FLEET: &str = "fleet";
/// The name that changes have of policies that are no real system.
const LBSIM: &str = "lbsim";

/// Reads the scenario with these overrides.
pub type Read<'a> = dyn Fn(&Overrides) -> Checked<Scenario> + 'a;

pub struct Fleet<'a> {
    read: &'a Read<'a>,
    pub simulate: &'a Simulate<'a>,
    /// The usual accidents that fit the fleet, and those of the user. In the first one nothing happens.
    pub accidents: Vec<Accident>,
    overrides: Vec<(String, String)>,
    pub scenario: Scenario,
    /// The real system that balances today, or [`LBSIM`].
    pub system: &'static str,
    /// What the file says.
    pub tree: Node,
    /// The policy that it has today: the first of the file.
    pub today: Change,
    /// What the file says of it.
    own: Table,
    /// Everything takes so many times as long.
    stretch: u64,
    /// Whether health checks are requests, today or with a change.
    asks: bool,
    /// About how many arrive in an accident.
    pub requests: f64,
}

impl<'a> Fleet<'a> {
    pub fn new(
        text: &str,
        overrides: &Overrides,
        read: &'a Read<'a>,
        simulate: &'a Simulate<'a>,
    ) -> Checked<Self> {
        let scenario = read(overrides)?;
        let today = scenario.policies[0].name();
        let tree = stated(text, overrides);
        let own = tree.get("policy").and_then(|policies| policies.get(today));
        let own = own.and_then(|own| format!("own = {}", own.value).parse::<Table>().ok());
        let own = own.and_then(|table| table.get("own")?.as_table().cloned());
        let requests = ACCIDENT_S * scenario.offered_per_s().unwrap_or(REQUESTS_MIN);
        let longer = (REQUESTS_MIN / requests).max(scenario.service_ns_mean() / 1e9);
        let asks = |change: &Change| {
            let checks = change.settings.get("health_checks");
            checks.and_then(|checks| checks.get("kind")?.as_str()) == Some("request")
        };
        let checks = scenario.balancer(0).health.health_checks;
        let system = scenario.policies[0]
            .system()
            .map_or(LBSIM, |(system, _)| system.name);
        let asks = checks.is_some_and(|checks| checks.are_requests())
            || entries(system, 1).iter().any(|entry| asks(&entry.change));
        let stretch = if longer.is_finite() {
            (longer.ceil() as u64).clamp(1, 1_000)
        } else {
            1
        };
        let mut fleet = Self {
            read,
            simulate,
            accidents: Vec::new(),
            overrides: overrides.to_vec(),
            tree,
            today: Change {
                line: today.to_owned(),
                ..Change::default()
            },
            own: own.unwrap_or_default(),
            stretch,
            asks,
            requests: requests * stretch as f64,
            scenario,
            system,
        };
        fleet.accidents = fleet.possible()?;
        Ok(fleet)
    }

    /// When an accident begins [ns].
    pub fn begin_ns(&self) -> Nanos {
        // Servers remember what they usually do.
        let fills_s = self.scenario.memory_fills_s().clamp(0.0, FILLS_MAX_S);
        BEGIN_NS * self.stretch + fills_s.ceil() as Nanos * SECOND
    }

    /// What a change sets of the policy, and what of the scenario around it.
    pub fn parts(&self, change: &Change) -> [Table; 2] {
        let is_of_policy = |(key, _): &(String, Value)| {
            key == "of" || self.system != LBSIM && !["servers", FLEET].contains(&&**key)
        };
        let (own, others) = change.settings.clone().into_iter().partition(is_of_policy);
        [own, others]
    }

    /// An accident of the usual length.
    pub fn accident(&self, faults: Vec<Table>, traffic: f64) -> Accident {
        let calm = Accident::calm(ACCIDENT_S as Nanos * SECOND);
        self.lasting(Accident {
            faults,
            traffic,
            ..calm
        })
    }

    fn possible(&self) -> Checked<Vec<Accident>> {
        let today = std::slice::from_ref(&self.today);
        self.scenario(&Accident::calm(SECOND), today)?;
        let words = self.words();
        let mut found: Vec<(Accident, Scenario)> = Vec::new();
        let usual = ACCIDENTS
            .iter()
            .filter(|usual| self.instead_of(usual).is_none());
        let usual = usual.flat_map(|accident| self.in_fleets(accident, &words));
        for accident in usual {
            let Ok(scenario) = self.scenario(&accident, today) else {
                continue;
            };
            // In a small fleet a tenth of the servers is one.
            let is_new = |(_, other): &(_, Scenario)| *other != scenario;
            if !takes_all(&scenario) && found.iter().all(is_new) {
                found.push((accident, scenario));
            }
        }
        let mut accidents: Vec<Accident> =
            found.into_iter().map(|(accident, _)| accident).collect();
        for (number, accident) in self.scenario.drill.accidents.iter().enumerate() {
            let of_others = accidents.iter().any(|known| known.name == accident.name);
            let is_there = |fleet: &String| self.scenario.place_of(fleet).is_some();
            let wrong = match &accident.fleet {
                _ if of_others => vec![ConfigError::new("name", "is the name of another accident")],
                Some(fleet) if !is_there(fleet) => {
                    vec![ConfigError::new(
                        "fleet",
                        format!("there is no [fleet.{fleet}]"),
                    )]
                }
                _ => self.scenario(accident, today).err().unwrap_or_default(),
            };
            if !wrong.is_empty() {
                return Err(wrong
                    .into_iter()
                    .map(|error| self.of_accident(number, error))
                    .collect());
            }
            accidents.push(accident.clone());
        }
        Ok(accidents)
    }

    /// The file's own accident with the name of a usual one.
    fn instead_of(&self, usual: &Accident) -> Option<&Accident> {
        let is_calm = usual.name == ACCIDENTS[0].name;
        self.scenario
            .drill
            .accidents
            .iter()
            .find(|own| own.name == usual.name && !is_calm)
    }

    /// An accident as it is here, or in each of the fleets behind; nothing if that cannot happen.
    fn in_fleets(&self, accident: &Accident, words: &[(&str, Option<String>)]) -> Vec<Accident> {
        if accident.fleet.is_none() {
            return self.filled(accident, words).into_iter().collect();
        }
        // Only servers in front can be twice as many.
        let servers = &self.scenario.servers[0];
        let calls = |name: &str| {
            servers
                .conduct
                .calls
                .as_ref()
                .is_some_and(|c| c.fleet == name)
        };
        let filled = |FleetBehind { name, scenario, .. }: &FleetBehind| {
            let count = scenario.configured_count();
            let twice = calls(name).then(|| (2 * servers.count).to_string());
            let every = (count > 1).then(|| self.every(count));
            let one = (count > 1).then(|| "0..1".to_owned());
            let own = [
                ("{fleet}", Some(name.clone())),
                ("{twice}", twice),
                ("{every}", every),
                ("{one}", one),
            ];
            self.filled(accident, &[&own, words].concat())
        };
        self.scenario.behind.iter().filter_map(filled).collect()
    }

    /// Lines that may help, for the load balancers of each fleet, and those that only help together.
    pub fn changes(&self) -> Vec<Change> {
        let has_fleets = !self.scenario.behind.is_empty();
        let of_system = |scenario: &Scenario, system| {
            let group = &scenario.servers[0];
            let mut all = changes(section(system, group), scenario, has_fleets);
            if are_pods(system, group) {
                // An ALB runs its own health checks and ignores the readiness probe.
                let applies =
                    |change: &Change| system != "aws_alb" || !change.sets("health_checks");
                all.extend(
                    changes("pods", scenario, has_fleets)
                        .into_iter()
                        .filter(applies),
                );
            }
            all
        };
        let behind = |FleetBehind { name, scenario, .. }: &FleetBehind| {
            let policy = &scenario.policies[0];
            let system = policy.system().map_or(LBSIM, |(system, _)| system.name);
            let path = [FLEET, name, "policy", policy.name()];
            let path = if system == LBSIM { &path[..2] } else { &path };
            // Nobody writes more retries into a database: they belong to one fleet. Nor a policy, if it is one server.
            let has_choice = scenario.server_count() > 1;
            let is_meant = |change: &Change| {
                let is_of_clients = has_choice || change.sets("workload");
                system != LBSIM
                    || is_of_clients && change.most_retries().is_none_or(|most| most == 0)
            };
            let own = of_system(scenario, system).into_iter().filter(is_meant);
            let own = own.map(|change| change.of_fleet(name, path));
            let pool = pool(scenario).map(|change| change.of_fleet(name, &path[..2]));
            (own.chain(pool).collect(), retries(scenario))
        };
        let mut front = of_system(&self.scenario, self.system);
        front.extend(pool(&self.scenario));
        for line in front
            .iter_mut()
            .flat_map(|change| &mut change.lines)
            .filter(|_| has_fleets)
        {
            line.place = format!("for `{FRONT}`, {}", line.place);
        }
        let fleets: Vec<(Vec<Change>, bool)> = std::iter::once((front, retries(&self.scenario)))
            .chain(self.scenario.behind.iter().map(behind))
            .collect();
        let together = together(&fleets);
        fleets
            .into_iter()
            .flat_map(|(own, _)| own)
            .chain(together)
            .collect()
    }

    /// An accident of another fleet, as it is here; `None`: that cannot happen.
    pub fn counterpart(&self, other: &Accident) -> Option<Accident> {
        let is_of = |usual: &&Accident| match usual.name.split_once('{') {
            // A word of that fleet stands in between.
            Some((begin, end)) => {
                let end = end.split_once('}').map_or(end, |(_, end)| end);
                other.name.starts_with(begin) && other.name.ends_with(end)
            }
            None => usual.name == other.name,
        };
        let own = match ACCIDENTS.iter().find(is_of) {
            Some(usual) if self.instead_of(usual).is_some() => self.instead_of(usual)?.clone(),
            Some(usual) => {
                let mut own = self.in_fleets(usual, &self.words()).into_iter();
                own.find(|own| own.fleet == other.fleet)?
            }
            None => other.clone(),
        };
        let scenario = self
            .scenario(&own, std::slice::from_ref(&self.today))
            .ok()?;
        (!takes_all(&scenario)).then_some(own)
    }

    /// An error of an accident of the user, where the file has that.
    fn of_accident(&self, number: usize, error: ConfigError) -> ConfigError {
        let accidents = self
            .tree
            .get("drill")
            .and_then(|drill| drill.get("accidents"));
        let node = accidents.and_then(|accidents| match &accidents.value {
            document::Value::List(nodes) => nodes.get(number),
            _ => None,
        });
        let place = node
            .map(|node| &node.place)
            .filter(|place| place.text == document::Text::File);
        let key = format!("drill.accidents.{number}: {}", error.key);
        match place {
            Some(place) => {
                let span = Some(place.span.clone());
                ConfigError {
                    key,
                    origin: Origin::File,
                    span,
                    found: None,
                    ..error
                }
            }
            None => ConfigError { key, ..error },
        }
    }

    /// The time from one restart to the next.
    fn every(&self, servers: u32) -> String {
        format_duration((self.stretch * RESTART_NS / u64::from(servers.max(1))).max(1))
    }

    /// What the words in braces mean here; `None`: the fleet lacks it.
    fn words(&self) -> [(&'static str, Option<String>); 12] {
        let servers = self.scenario.configured_count();
        let zones = self.scenario.server_zones();
        // Not those of a trace.
        let mut drawn = self.scenario.clone();
        drawn.workload.arrivals = Arrivals::Nothing;
        let p99_ns = if drawn.workload.tokens.is_some() {
            Some(drawn.service_ns_mean() as Nanos)
        } else {
            drawn
                .unqueued(&drawn.servers[0])
                .and_then(|latencies| latencies.quantile_ns(0.99))
        };
        let first = &self.scenario.servers[0];
        let (calls, readers) = (first.conduct.calls.as_ref(), self.scenario.prefill_servers);
        let behind_ns = calls.map_or(0.0, |calls| P99_OF_MEAN * calls.each * calls.latency_ns);
        let patience_ns =
            p99_ns.map(|p99| (PATIENCE * (p99 + behind_ns as Nanos)).next_multiple_of(MILLISECOND));
        let tenth = format!("0..{}", (servers / 10).max(1));
        let has_tokens = first.conduct.tokens.is_some();
        let connections = self
            .scenario
            .balancer(0)
            .attempts
            .connections
            .and_then(|own| {
                first
                    .handshake_ns
                    .and(own.per_node.checked_mul(self.scenario.nodes.count))
            });
        let scaled = format_duration(self.begin_ns() + self.stretch * 180 * SECOND);
        [
            ("\"{clients}\"", connections.map(|count| count.to_string())),
            ("{scaled}", first.autoscale.map(|_| scaled)),
            ("{engine}", has_tokens.then(|| "engine".to_owned())),
            ("{group}", first.name.clone().filter(|_| has_tokens)),
            (
                "{node}",
                are_pods(self.system, first).then(|| tenth.clone()),
            ),
            (
                "{decoder}",
                (readers > 0).then(|| format!("{readers}..{}", readers + 1)),
            ),
            ("{tenth}", Some(tenth)),
            ("{zone}", zones.first().map(|zone| (*zone).to_owned())),
            ("{every}", Some(self.every(servers))),
            (
                "{never}",
                (!are_pods(self.system, first)).then(|| "never".to_owned()),
            ),
            ("{patience}", patience_ns.map(format_duration)),
            (
                "\"{hot}\"",
                self.scenario
                    .workload
                    .keys
                    .as_ref()
                    .and_then(KeysConfig::hot),
            ),
        ]
    }

    /// With the words of this fleet in place of those in braces; `None` if it lacks what is meant.
    fn filled(&self, accident: &Accident, words: &[(&str, Option<String>)]) -> Option<Accident> {
        let mut filled = accident.clone();
        let mut faults: Vec<String> = filled.faults.iter().map(Table::to_string).collect();
        let mut texts: Vec<&mut String> =
            filled.settings.iter_mut().map(|(_, value)| value).collect();
        texts.push(&mut filled.name);
        texts.extend(filled.fleet.iter_mut().chain(&mut faults));
        for text in texts {
            for (word, value) in words {
                if text.contains(word) {
                    *text = text.replace(word, value.as_ref()?);
                }
            }
        }
        filled.faults = faults
            .iter()
            .map(|fault| fault.parse().ok())
            .collect::<Option<_>>()?;
        Some(self.lasting(filled))
    }

    /// The accident for as long as this fleet needs.
    fn lasting(&self, mut accident: Accident) -> Accident {
        accident.lasts_ns = accident.lasts_ns.saturating_mul(self.stretch);
        // Otherwise no health check would show what it does.
        let checks = self.scenario.balancer(0).health.health_checks;
        let noticed_ns = checks
            .and_then(|checks| checks.noticed_within_ns())
            .unwrap_or(0);
        if !accident.faults.is_empty() && !accident.counts_after {
            accident.lasts_ns = accident.lasts_ns.max(noticed_ns / 2 * 3);
        }
        accident
    }

    /// The fleet in an accident, with a policy for each change. What is measured begins with the accident.
    pub fn scenario(&self, accident: &Accident, changes: &[Change]) -> Checked<Scenario> {
        let mut scenario = (self.read)(&self.settings(accident, changes))?;
        // These are other accidents.
        scenario.chaos = None;
        (scenario.expect, scenario.objective) = (Vec::new(), Vec::new());
        scenario.drill = DrillConfig::default();
        for fault in &mut scenario.faults {
            if let FaultKind::FailFast { passes_checks, .. } = &mut fault.kind {
                // Then both are the same accident.
                *passes_checks &= self.asks;
            }
        }
        Ok(scenario)
    }

    /// The keys and values that make an accident of the file's scenario.
    pub fn settings(&self, accident: &Accident, changes: &[Change]) -> Vec<(String, String)> {
        let Accident {
            lasts_ns,
            counts_after,
            traffic,
            fleet,
            faults,
            settings,
            ..
        } = accident;
        let begin_ns = self.begin_ns();
        let over_ns = begin_ns.saturating_add(*lasts_ns);
        let (counts_ns, after_ns) = if *counts_after {
            // Retries of several fleets may keep an outage behind alive for ever.
            let times = if fleet.is_none() { 1 } else { 3 };
            (over_ns, times * ACCIDENT_S as Nanos * SECOND)
        } else {
            (begin_ns.saturating_sub(lead_ns(&self.scenario)), AFTER_NS)
        };
        let end_ns = over_ns.saturating_add(after_ns * self.stretch);
        // In this order: tables of `toml` sort their keys.
        let policy = |change: &Change| {
            format!(
                "{} = {}",
                name(&change.line),
                Value::Table(self.changed(change))
            )
        };
        let policies = changes.iter().map(policy).collect::<Vec<_>>().join(", ");
        let time = |ns| Value::from(format_duration(ns)).to_string();
        let mut found = self.overrides.clone();
        let own = [
            ("policy", format!("{{ {policies} }}")),
            (
                "workload.arrivals",
                self.scenario.busier(*traffic, begin_ns, *lasts_ns),
            ),
            ("duration", time(end_ns)),
            ("warmup", time(counts_ns)),
            ("target", "{}".to_owned()),
        ];
        found.extend(own.map(|(key, value)| (key.to_owned(), value)));
        // Those of the file are others.
        found.push(("faults".to_owned(), "[]".to_owned()));
        let behind = self
            .scenario
            .behind
            .iter()
            .filter(|fleet| !fleet.scenario.is_calm());
        found.extend(behind.map(|own| {
            (
                format!("{FLEET}.{}.faults", name(&own.name)),
                "[]".to_owned(),
            )
        }));
        let place = fleet
            .as_ref()
            .map(|fleet| format!("{FLEET}.{}.", name(fleet)));
        let place = place.unwrap_or_default();
        found.push((format!("{place}faults"), timed(faults, begin_ns, *lasts_ns)));
        let workload = &self.scenario.workload;
        let keeps_trace = states_tokens(&workload.arrivals);
        if workload.keys.is_none() && workload.asks_for_keys() && !keeps_trace {
            // Those of a trace go with it.
            let keys = "{ zipf = { count = 10000, exponent = 1.0 } }";
            found.push(("workload.keys".to_owned(), keys.to_owned()));
        }
        for change in changes {
            flatten("", &self.parts(change)[1], &mut found);
        }
        // An autoscaler decides in minutes, and could take a server away that restarts.
        let behind = self
            .scenario
            .behind
            .iter()
            .find(|own| fleet.as_ref() == Some(&own.name));
        let servers = behind.map_or(&self.scenario.servers, |own| &own.scenario.servers);
        let scaled = servers.iter().enumerate();
        let restarts = accident
            .kinds()
            .any(|kind| matches!(kind, FaultKind::Restart { .. }));
        let scaled = scaled.filter(|(_, group)| group.autoscale.is_some() && restarts);
        found.extend(scaled.map(|(number, _)| {
            (
                format!("{place}servers.{number}.autoscale"),
                "\"off\"".to_owned(),
            )
        }));
        for (key, value) in settings {
            if self.system != LBSIM && is_below(key, &OF_BALANCERS) && !FOR_ALL.contains(key) {
                // What the file sets for a system goes before what it sets for all.
                let key = |change: &Change| format!("policy.{}.{key}", name(&change.line));
                found.extend(changes.iter().map(|change| (key(change), value.clone())));
            } else {
                found.push((key.clone(), value.clone()));
            }
        }
        found
    }

    /// `[policy.NAME]` with a change: of another policy of the system, all but the parameters of today's.
    fn changed(&self, change: &Change) -> Table {
        let today = self.scenario.policies[0].kind();
        let of = change.of(today);
        let listed = PolicyConfig::called(of)
            .map(|policy| policy.listed())
            .unwrap_or_default();
        let is_for_all = |key: &str| {
            OF_BALANCERS.contains(&key)
                || ["version", "plain"].contains(&key)
                || listed
                    .iter()
                    .any(|own| own.path.rsplit('.').next() == Some(key))
        };
        let mut table = self.own.clone();
        table.retain(|key, _| of == today || is_for_all(key));
        let [own, _] = self.parts(change);
        lay(&mut table, own);
        table.insert("of".to_owned(), of.into());
        table
    }
}

/// So long before an accident, what becomes of requests counts: it meets those whose answers take long [ns].
pub fn lead_ns(scenario: &Scenario) -> Nanos {
    let longest_ns = scenario.service_ns_mean() as Nanos;
    if longest_ns > SECOND { longest_ns } else { 0 }
}

/// Faults whose times count from the beginning of an accident, and which last as long if they do not say otherwise.
fn timed(faults: &[Table], begin_ns: Nanos, lasts_ns: Nanos) -> String {
    let mut faults = faults.to_vec();
    for fault in &mut faults {
        let at = fault
            .get("at")
            .map_or(Ok(0), |at| parse_duration(at.as_str().unwrap_or("")));
        // A wrong time is an error of the scenario.
        let Ok(at_ns) = at else { continue };
        let kind = fault
            .keys()
            .find(|key| !["at", "for"].contains(&key.as_str()));
        let kind = kind.and_then(|kind| FaultKind::named(kind));
        let has_end = kind.is_some_and(|kind| kind.undone_by().is_none());
        if has_end && !fault.contains_key("for") {
            let left_ns = lasts_ns.saturating_sub(at_ns);
            fault.insert("for".to_owned(), format_duration(left_ns).into());
        }
        fault.insert(
            "at".to_owned(),
            format_duration(begin_ns.saturating_add(at_ns)).into(),
        );
    }
    Value::from(faults).to_string()
}

/// Whether a fault takes all servers or all load balancers away at once: then nothing helps.
fn takes_all(scenario: &Scenario) -> bool {
    scenario
        .behind
        .iter()
        .any(|fleet| takes_all(&fleet.scenario))
        || scenario.faults.iter().enumerate().any(|(number, fault)| {
            let is_crash = matches!(
                fault.kind,
                FaultKind::Crash { .. } | FaultKind::NodeCrash { .. }
            );
            is_crash && fault.hits_all(scenario, number)
        })
}
