//! The configuration changes that a drill can try, read from `changes.toml`.

use std::sync::LazyLock;

use serde::Deserialize;
use sim_core::config::{Avoid, NextCheck, Protocol, Scenario, ServerGroup};
use sim_core::document::reader::covers;
use sim_core::document::tables::{at, lay, set};
use sim_core::document::toml_tree::name;
use toml::{Table, Value};

use super::safety::{self, Hazard, Risk};

const TWICE: &str = "{twice}";
/// Stands for four times the calls that a server has under way on the mean.
pub const CALLS: &str = "{calls}";

static CHANGES: LazyLock<Table> =
    LazyLock::new(|| include_str!("changes.toml").parse().expect("TOML"));

/// More retries per request than this count as uncapped. It is HAProxy's default, the highest
/// among the proxies that have a limit.
const CAPPED_RETRIES_MAX: u32 = 3;

/// Longer lines are shortened in sentences [bytes].
const LONG: usize = 60;

/// Text to write into a file of the system.
#[derive(Clone, Debug, PartialEq)]
pub struct Line {
    pub text: String,
    /// For people: `in the cluster`.
    pub place: String,
    /// The same as `changes.toml` calls it: `cluster`.
    pub spot: String,
    /// In YAML the keys that lead there; otherwise empty.
    pub path: String,
}

/// A value that a directive needs and that only the user knows.
///
/// lbsim never invents one: a health check with the wrong path or port fails on every server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Placeholder {
    HealthCheckPath,
    ContainerPort,
}

impl Placeholder {
    /// The text that stands in for the value. It has spaces and braces so that proxies reject it.
    pub const fn token(self) -> &'static str {
        match self {
            Self::HealthCheckPath => "{{your health check path}}",
            Self::ContainerPort => "{{your container port}}",
        }
    }
}

impl Line {
    /// The values that the user has to fill in before this line can be used.
    pub fn placeholders(&self) -> impl Iterator<Item = Placeholder> {
        let all = [Placeholder::HealthCheckPath, Placeholder::ContainerPort];
        all.into_iter()
            .filter(|placeholder| self.text.contains(placeholder.token()))
    }
}

/// A condition under which a change is tried: an item of `needs` in `changes.toml`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Condition {
    /// The scenario has more than one tier.
    Dependencies,
    /// The load balancers forward HTTP to the servers.
    Http,
    /// Active health checks of any kind are configured.
    Checks,
    /// No active health checks are configured.
    NoChecks,
    /// Health checks are missing, or only open a connection.
    NoRequestChecks,
    /// A retry goes to the server that just failed.
    RetriesOnSameServer,
    /// A request can be retried more than [`CAPPED_RETRIES_MAX`] times.
    UncappedRetries,
}

impl Condition {
    fn holds(self, tier: &Scenario, has_dependencies: bool) -> bool {
        let balancer = tier.balancer(0);
        let retries = &balancer.attempts.retries;
        // Reconnecting is modeled as a health check, but the user has not configured it.
        let checks = balancer.health.health_checks;
        let checks = checks.filter(|checks| !matches!(checks.next, NextCheck::Reconnect(_)));
        match self {
            Self::Dependencies => has_dependencies,
            Self::Http => tier.protocol == Protocol::Http,
            Self::Checks => checks.is_some(),
            Self::NoChecks => checks.is_none(),
            Self::NoRequestChecks => !checks.is_some_and(|checks| checks.are_requests()),
            Self::RetriesOnSameServer => retries.avoid == Avoid::Others,
            Self::UncappedRetries => retries.max > CAPPED_RETRIES_MAX,
        }
    }
}

/// The value of a change in `changes.toml`. The head of that file describes the keys.
#[derive(Deserialize)]
struct Declaration {
    #[serde(default)]
    needs: Vec<Condition>,
    #[serde(default)]
    with: Vec<String>,
    guard: Option<String>,
    measured_load: Option<String>,
    #[serde(rename = "where")]
    place: Option<String>,
    #[serde(flatten)]
    settings: Table,
}

/// A change of `changes.toml` before it is checked against a fleet.
pub struct Entry {
    pub change: Change,
    needs: Vec<Condition>,
    with: Vec<String>,
    guard: Option<String>,
    measured_load: Option<String>,
}

/// Lines of the load balancer's configuration, and what they change of `[policy.NAME]`, or of the scenario if the policy is none of
/// a real system. Today's policy changes nothing.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Change {
    /// All of it in one line: the name of its policy.
    pub line: String,
    pub lines: Vec<Line>,
    pub settings: Table,
    /// What the user must know before applying the change.
    pub risks: Vec<Risk>,
    /// Why the change must not be recommended for this fleet, if it must not.
    pub hazard: Option<Hazard>,
}

impl Change {
    pub fn new(lines: Vec<Line>, settings: Table) -> Self {
        let texts: Vec<&str> = lines.iter().map(|line| &*line.text).collect();
        Self {
            line: texts.join("  +  "),
            lines,
            settings,
            ..Self::default()
        }
    }

    /// The same of the load balancers of a fleet behind, whose settings stand at this path.
    #[must_use]
    pub fn of_fleet(mut self, fleet: &str, path: &[&str]) -> Self {
        for line in &mut self.lines {
            line.place = format!("for `{fleet}`, {}", line.place);
        }
        self.line = format!("{fleet}: {}", self.line);
        if let Some(of) = self.settings.remove("of") {
            let key = if path.len() > 2 { "of" } else { "policy" };
            self.settings.insert(key.to_owned(), of);
        }
        for key in path.iter().rev() {
            self.settings = Table::from_iter([((*key).to_owned(), self.settings.into())]);
        }
        self
    }

    /// Combines two changes. Lines that both have appear once.
    ///
    /// Returns `None` if they give a setting different values, or if one includes the other.
    pub fn and(&self, other: &Self) -> Option<Self> {
        let (mut first, mut second) = (Vec::new(), Vec::new());
        flatten("", &self.settings, &mut first);
        flatten("", &other.settings, &mut second);
        let conflicts = |setting: &(String, String)| {
            let overlaps =
                |(key, _): &(String, String)| covers(key, &setting.0) || covers(&setting.0, key);
            !first.contains(setting) && first.iter().any(overlaps)
        };
        let includes = |all: &[_], some: &[_]| some.iter().all(|setting| all.contains(setting));
        if second.iter().any(conflicts) || includes(&first, &second) || includes(&second, &first) {
            return None;
        }
        let mut both = self.clone();
        lay(&mut both.settings, other.settings.clone());
        let (shared, added): (Vec<&Line>, Vec<&Line>) = other
            .lines
            .iter()
            .partition(|line| self.lines.contains(line));
        if shared.is_empty() {
            both.line.extend(["  +  ", &other.line]);
        } else {
            both.line
                .extend(added.iter().flat_map(|line| ["  +  ", &line.text]));
        }
        both.lines.extend(added.into_iter().cloned());
        both.risks.extend(
            other
                .risks
                .iter()
                .filter(|risk| !self.risks.contains(risk))
                .cloned(),
        );
        both.hazard = self.hazard.or(other.hazard);
        Some(both)
    }

    /// Whether the change retries requests that a server may already have processed.
    pub fn replays_requests(&self) -> bool {
        self.risks
            .iter()
            .any(|risk| matches!(risk, Risk::Retries { .. }))
    }

    /// As it is for a fleet; `None` if it raises a limit that this does not have, or that is higher there.
    fn fitted(mut self, scenario: &Scenario) -> Option<Self> {
        let ServerGroup {
            autoscale, by_zone, ..
        } = &scenario.servers[0];
        let doubles = at(&self.settings, "servers.0.count").is_some();
        // Twice the servers are twice those of each zone.
        for (zone, count) in by_zone.iter().filter(|_| doubles) {
            let key = format!("servers.0.count.{}", name(zone));
            set(&mut self.settings, &key, &(2 * count).to_string());
        }
        let limits = [
            (
                "max_connections",
                scenario.balancer(0).health.max_connections,
            ),
            ("servers.0.autoscale.max", autoscale.map(|own| own.max)),
        ];
        let raises = |(key, today): (&str, Option<u32>)| {
            let new = at(&self.settings, key).and_then(Value::as_integer);
            new.is_none_or(|new| today.is_some_and(|today| i64::from(today) < new))
        };
        let is_slow = autoscale.is_some_and(|own| own.up.is_some());
        (limits.into_iter().all(raises) && (is_slow || !self.sets("up"))).then_some(self)
    }

    /// Whether it sets this key of the load balancer.
    pub fn sets(&self, key: &str) -> bool {
        find(&self.settings, key).is_some()
    }

    /// Most retries of a request; `None`: as today.
    pub fn most_retries(&self) -> Option<i64> {
        find(&self.settings, "retries")?.get("max")?.as_integer()
    }

    pub fn of<'c>(&'c self, today: &'c str) -> &'c str {
        self.settings
            .get("of")
            .and_then(Value::as_str)
            .unwrap_or(today)
    }

    /// For sentences: of long lines only what stands before the first brace.
    pub fn brief(&self) -> String {
        let line = |line: &Line| match line.text.split_once(['{', '[']) {
            Some((key, _)) if line.text.len() > LONG => format!("{key}…"),
            _ => line.text.clone(),
        };
        // Several fleets may have the same line.
        let mut lines: Vec<String> = Vec::new();
        for text in self.lines.iter().map(line) {
            if !lines.contains(&text) {
                lines.push(text);
            }
        }
        lines.join(" + ")
    }

    /// The lines, grouped by their place in the configuration.
    pub fn places(&self) -> impl Iterator<Item = &[Line]> {
        self.lines.chunk_by(|one, next| one.place == next.place)
    }
}

/// Whether servers are pods, of which Kubernetes tells load balancers.
pub fn are_pods(system: &str, group: &ServerGroup) -> bool {
    ["istio", "kubernetes", "linkerd", "vllm", "llm_d"].contains(&system)
        || group.pre_stop_ns.is_some()
}

/// Where the lines for a system stand in the table.
pub fn section<'s>(system: &'s str, group: &ServerGroup) -> &'s str {
    if system == "nginx" && are_pods(system, group) {
        "ingress_nginx"
    } else {
        system
    }
}

/// All entries of a section of `changes.toml`, for a fleet with this number of servers.
pub fn entries(section: &str, servers: u32) -> Vec<Entry> {
    let twice = servers.saturating_mul(2).to_string();
    let mut entries = Vec::new();
    for (spot, place) in CHANGES
        .get(section)
        .and_then(Value::as_table)
        .into_iter()
        .flatten()
    {
        let text_of = |key: &str| place.get(key).and_then(Value::as_str).unwrap_or_default();
        let changes = place.as_table().into_iter().flatten();
        for (text, value) in changes.filter_map(|(text, value)| Some((text, value.as_table()?))) {
            let value = value.to_string().replace(&format!("\"{TWICE}\""), &twice);
            let Declaration {
                needs,
                with,
                guard,
                measured_load,
                place,
                settings,
            } = toml::from_str(&value).expect("changes.toml is valid");
            let line = |text: &str| Line {
                text: text.replace(TWICE, &twice),
                place: place.as_deref().unwrap_or(text_of("where")).to_owned(),
                spot: spot.clone(),
                path: text_of("path").to_owned(),
            };
            let change = Change::new(text.lines().map(line).collect(), settings);
            entries.push(Entry {
                change,
                needs,
                with,
                guard,
                measured_load,
            });
        }
    }
    entries
}

/// The changes of a section of `changes.toml` that apply to one tier of a scenario, each with its
/// risks. Those that must not be recommended are included, and have a [`Change::hazard`].
pub fn changes(section: &str, tier: &Scenario, has_dependencies: bool) -> Vec<Change> {
    let holds = |condition: &Condition| condition.holds(tier, has_dependencies);
    let mut entries = entries(section, tier.servers[0].count);
    // A change that lacks only HTTP stays, so that the drill can say why it is not recommended.
    entries.retain(|entry| {
        entry
            .needs
            .iter()
            .all(|need| holds(need) || *need == Condition::Http)
    });
    let assess = |entry: &Entry| {
        let companions = entry.with.iter();
        let companions =
            companions.filter_map(|name| entries.iter().find(|other| other.change.line == *name));
        let mut change = companions.fold(entry.change.clone(), |change, companion| {
            change.and(&companion.change).unwrap_or(change)
        });
        let (guard, measured_load) = (entry.guard.as_deref(), entry.measured_load.as_deref());
        let assessment = if entry.needs.iter().all(holds) {
            safety::assess(&change.settings, guard, measured_load, tier)
        } else {
            Err(Hazard::NotHttp)
        };
        match assessment {
            Ok(risks) => change.risks = risks,
            Err(hazard) => change.hazard = Some(hazard),
        }
        change.fitted(tier)
    };
    entries.iter().filter_map(assess).collect()
}

/// The value of a key in a table or in one of those in it.
fn find<'t>(table: &'t Table, key: &str) -> Option<&'t Value> {
    let below = || {
        table
            .values()
            .filter_map(Value::as_table)
            .find_map(|table| find(table, key))
    };
    table.get(key).or_else(below)
}

/// The dotted keys of a table with their values.
pub fn flatten(path: &str, table: &Table, found: &mut Vec<(String, String)>) {
    for (key, value) in table {
        let key = if path.is_empty() {
            key.clone()
        } else {
            format!("{path}.{key}")
        };
        match value {
            Value::Table(table) if !table.is_empty() => flatten(&key, table, found),
            value => found.push((key, value.to_string())),
        }
    }
}

#[cfg(test)]
pub(crate) mod tests;
