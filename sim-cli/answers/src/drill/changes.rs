//! Lines of configuration that may help, by system.

use std::sync::LazyLock;

use sim_core::config::{Scenario, ServerGroup};
use sim_core::document::reader::covers;
use sim_core::document::tables::{at, lay, set};
use sim_core::document::toml_tree::name;
use toml::{Table, Value};

const TWICE: &str = "{twice}";
/// Stands for four times the calls that a server has under way on the mean.
pub const CALLS: &str = "{calls}";
/// Stands for all servers but one, or the most retries that there may be.
const OTHERS: &str = "\"{others}\"";

/// Marks what helps only where fleets call others.
const BETWEEN_FLEETS: &str = "between_fleets";

static CHANGES: LazyLock<Table> =
    LazyLock::new(|| include_str!("changes.toml").parse().expect("TOML"));

/// So many retries of a request are no storm.
const RETRIES_FEW: i64 = 3;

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
    /// Whether retries that stand here repeat requests that change something, such as payments.
    pub repeats_post: bool,
}

/// Lines of the load balancer's configuration, and what they change of `[policy.NAME]`, or of the scenario if the policy is none of
/// a real system. Today's policy changes nothing.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Change {
    /// All of it in one line: the name of its policy.
    pub line: String,
    pub lines: Vec<Line>,
    pub settings: Table,
}

impl Change {
    pub fn new(lines: Vec<Line>, settings: Table) -> Self {
        let texts: Vec<&str> = lines.iter().map(|line| &*line.text).collect();
        Self { line: texts.join("  +  "), lines, settings }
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

    /// Both changes; `None` if one undoes a part of the other.
    pub fn and(&self, other: &Self) -> Option<Self> {
        let (mut own, mut others) = (Vec::new(), Vec::new());
        flatten("", &self.settings, &mut own);
        flatten("", &other.settings, &mut others);
        let meets = |key: &str| own.iter().any(|(own, _)| covers(own, key) || covers(key, own));
        let is_apart = !others.iter().any(|(key, _)| meets(key));
        let mut settings = self.settings.clone();
        lay(&mut settings, other.settings.clone());
        let line = format!("{}  +  {}", self.line, other.line);
        is_apart.then(|| Self { line, lines: [&self.lines[..], &other.lines].concat(), settings })
    }

    /// What to know if it sends requests again that a server may have worked on.
    pub fn repeats(&self) -> Option<String> {
        let retries = find(&self.settings, "retries")?;
        let on = retries.get("on")?.as_array()?;
        let is_unsent = |kind: &Value| ["refused", "full"].map(Some).contains(&kind.as_str());
        (!on.iter().all(is_unsent)).then(|| {
            let whose = if self.lines.iter().all(|line| line.repeats_post) {
                "requests may run twice, payments too"
            } else {
                "POST requests are not repeated"
            };
            let times = match self.most_retries() {
                Some(1) => "twice".to_owned(),
                Some(max) => format!("{} times", max + 1),
                None => "several times".to_owned(),
            };
            format!("{whose}; when all servers fail, they get {times} the requests")
        })
    }

    /// The same as a sentence behind others.
    pub fn careful(&self) -> String {
        self.repeats().map_or_else(String::new, |risk| format!(" Careful: {risk}."))
    }

    /// How many times better it must be than others: a payment that runs twice is worse than errors, and so is a storm of retries
    /// on servers that fail.
    pub fn doubt(&self) -> f64 {
        match self.repeats() {
            None => 1.0,
            Some(_) if self.lines.iter().all(|line| line.repeats_post) => 5.0,
            Some(_) if self.most_retries().is_none_or(|most| most > RETRIES_FEW) => 3.0,
            Some(_) => 2.0,
        }
    }

    /// As it is for a fleet; `None` if it raises a limit that this does not have, or that is higher there.
    pub fn fitted(mut self, scenario: &Scenario) -> Option<Self> {
        let ServerGroup { autoscale, by_zone, .. } = &scenario.servers[0];
        let doubles = at(&self.settings, "servers.0.count").is_some();
        // Twice the servers are twice those of each zone.
        for (zone, count) in by_zone.iter().filter(|_| doubles) {
            let key = format!("servers.0.count.{}", name(zone));
            set(&mut self.settings, &key, &(2 * count).to_string());
        }
        let limits = [
            ("max_connections", scenario.balancer(0).health.max_connections),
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

    /// With the probe that engines of a language model answer: at `/` they have nothing.
    #[must_use]
    pub fn for_engines(mut self) -> Self {
        for text in self.lines.iter_mut().map(|line| &mut line.text).chain([&mut self.line]) {
            *text = text.replace("path: /, port: 80}", "path: /health, port: 8000}");
        }
        self
    }

    pub fn of<'c>(&'c self, today: &'c str) -> &'c str {
        self.settings.get("of").and_then(Value::as_str).unwrap_or(today)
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

    /// What to write, place by place.
    pub fn places(&self) -> impl Iterator<Item = (&str, Vec<&str>)> {
        let places = self.lines.chunk_by(|one, next| one.place == next.place);
        places.map(|lines| (&*lines[0].place, lines.iter().map(|line| &*line.text).collect()))
    }
}

/// Whether servers are pods, of which Kubernetes tells load balancers.
pub fn are_pods(system: &str, group: &ServerGroup) -> bool {
    ["istio", "kubernetes", "linkerd", "vllm", "llm_d"].contains(&system)
        || group.pre_stop_ns.is_some()
}

/// Where the lines for a system stand in the table.
pub fn section<'s>(system: &'s str, group: &ServerGroup) -> &'s str {
    if system == "nginx" && are_pods(system, group) { "ingress_nginx" } else { system }
}

/// Those of a system, or of `lbsim`, for a fleet with so many servers. `has_fleets`: some of them call others.
pub fn changes(system: &str, servers: u32, has_fleets: bool) -> Vec<Change> {
    let twice = servers.saturating_mul(2).to_string();
    let others = servers.saturating_sub(1).clamp(1, 100).to_string();
    let places = CHANGES.get(system).and_then(Value::as_table).into_iter().flatten();
    let places = places.filter_map(|(spot, place)| Some((spot, place.as_table()?)));
    let changes = places.flat_map(|(spot, changes)| {
        let place = changes.get("where").and_then(Value::as_str).unwrap_or_default();
        let path = changes.get("path").and_then(Value::as_str).unwrap_or_default();
        let repeats_post =
            changes.get("repeats_post").is_none_or(|is_so| is_so.as_bool() == Some(true));
        let (twice, others) = (&twice, &others);
        let change = move |(text, settings): (&String, &Value)| {
            let line = |text: &str| Line {
                text: text.replace(TWICE, twice),
                place: place.to_owned(),
                spot: spot.clone(),
                path: path.to_owned(),
                repeats_post,
            };
            let mut settings = settings.as_table()?.clone();
            if settings.remove(BETWEEN_FLEETS).is_some() && !has_fleets {
                return None;
            }
            let settings = settings.to_string();
            let settings = settings.replace(&format!("\"{TWICE}\""), twice).replace(OTHERS, others);
            Some(Change::new(text.lines().map(line).collect(), settings.parse().ok()?))
        };
        changes.iter().filter_map(change)
    });
    changes.collect()
}

/// The value of a key in a table or in one of those in it.
fn find<'t>(table: &'t Table, key: &str) -> Option<&'t Value> {
    let below = || table.values().filter_map(Value::as_table).find_map(|table| find(table, key));
    table.get(key).or_else(below)
}

/// The dotted keys of a table with their values.
pub fn flatten(path: &str, table: &Table, found: &mut Vec<(String, String)>) {
    for (key, value) in table {
        let key = if path.is_empty() { key.clone() } else { format!("{path}.{key}") };
        match value {
            Value::Table(table) if !table.is_empty() => flatten(&key, table, found),
            value => found.push((key, value.to_string())),
        }
    }
}

#[cfg(test)]
mod tests;
