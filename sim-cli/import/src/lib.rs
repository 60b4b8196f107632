//! Reads what a fleet leaves behind, for lbsim: logs and configurations become a scenario, and recorded requests arrive again.
//!
//! Files come as readers, so all of this works where there are no files. Start with [`Files`] or [`trace::Traces`].

mod external_sort; // more requests than memory holds
mod files; // all files of a fleet together
mod fleet;
mod load; // what people know of it
mod logs; // requests out of logs
mod metrics; // figures of many requests
pub mod proxy; // configurations of load balancers
mod queries;
pub mod trace; // recorded requests
mod work; // slots of servers, and work out of response times // a scenario of what the logs show

pub use files::{Files, Input, Known};
pub use fleet::{REQUESTS_HEADER, Requests};
pub use load::Rate;
pub use metrics::programs;
pub use queries::{
    KubernetesResources, PrometheusQuery, kubernetes_resources, queries, queries_by_exporter,
};
pub use trace::log::NamedField;

use std::str::FromStr;

use sim_core::document::tables::{at, lay, set, take};
use sim_core::document::units::{RawRate, parse_rate};
use toml::{Table, Value};

/// What people know of the requests that a server works on at once.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Slots {
    Number(u32),
    /// How busy servers are: with a rate and a time, that is the number too.
    Busy(f64),
}

impl FromStr for Slots {
    type Err = String;

    /// `12` or `55%`
    fn from_str(text: &str) -> Result<Self, String> {
        match (parse_rate(text), text.trim().parse()) {
            (Ok(RawRate::Percent(share)), _) if share <= 100.0 => Ok(Self::Busy(share / 100.0)),
            (_, Ok(number @ 1..=65_535)) => Ok(Self::Number(number)),
            _ => Err("write how many, 12, or how busy servers are, 55%".to_owned()),
        }
    }
}

/// What somebody has to say who has no more files.
const HOW_BUSY: &str = "How busy are your servers at this hour? `lbsim import ... --slots 45%`";
/// Where response times are missing.
const HOW_MANY: &str =
    "How many requests does a server work on at once? `lbsim import ... --slots 12`";
const HOW_SELECTED: &str =
    "How are servers selected? Import the configuration of their load balancer too";
/// Requests that a server works on at once: each one has a slot.
const CAPACITY: &str = "servers.N.capacity";
const COUNT: &str = "servers.N.count";
const RATE: &str = "workload.arrivals.poisson.rate";
/// What a server works on a request, where no file says it.
const SERVICE: &str = "servers.N.service.exponential.mean";
/// How busy servers are taken to be where nobody says it.
const BUSY: f64 = 0.6;
/// How many load balancers there are.
const NODES: &str = "nodes.count";

/// Servers that have fewer slots than this, by how busy they are, are kept busy by something else.
const SLOTS_LEAST: f64 = 0.75;
const ELSE_BUSY: &str = "Something else than requests keeps servers busy: how many does one work on at once? `lbsim import ... --slots 12`";

/// Slots are whole: with this speed they are as busy as so many would be.
fn whole(slots: f64) -> (u32, f64) {
    let whole = slots.round().clamp(1.0, 65_535.0);
    (whole as u32, (100.0 * slots / whole).round() / 100.0)
}

fn is_usual(speed: f64) -> bool {
    (speed - 1.0).abs() < f64::EPSILON
}

/// What a file says about a fleet.
#[derive(Debug, Default)]
pub struct Imported {
    /// Keys of a scenario, as in its file.
    pub settings: Table,
    /// What was found, for people: one sentence each.
    pub found: Vec<String>,
    /// What lbsim does not model, or what seems wrong, each with the line of the file or the key to edit.
    pub open: Vec<String>,
    /// Keys whose values no file says, and the question that settles each. `servers.N` is each group.
    pub guessed: Vec<(&'static str, String)>,
    fitted: Option<load::Fitted>,
}

fn servers(settings: &Table) -> i64 {
    let groups = settings
        .get("servers")
        .and_then(Value::as_array)
        .into_iter()
        .flatten();
    groups.filter_map(Value::as_table).map(servers_of).sum()
}

/// `count` may be a table with those of each zone.
fn servers_of(group: &Table) -> i64 {
    match group.get("count") {
        Some(Value::Table(zones)) => zones.values().filter_map(Value::as_integer).sum(),
        count => count.and_then(Value::as_integer).unwrap_or(1),
    }
}

const fn is_of_name(c: char) -> bool {
    c.is_ascii_alphanumeric() || matches!(c, '-' | '_' | '.')
}

/// A name for a scenario or a file.
pub fn usable_name(text: &str) -> String {
    let name = text
        .chars()
        .take(100)
        .map(|c| if is_of_name(c) { c } else { '-' });
    let name: String = name.skip_while(|c| *c == '.').collect();
    if name.is_empty() {
        "fleet".to_owned()
    } else {
        name
    }
}

fn groups(settings: &mut Table) -> impl Iterator<Item = &mut Table> {
    let groups = settings.get_mut("servers").and_then(Value::as_array_mut);
    groups.into_iter().flatten().filter_map(Value::as_table_mut)
}

impl Imported {
    fn is_guess(&self, key: &str) -> bool {
        self.guessed.iter().any(|(guess, _)| *guess == key)
    }

    /// Slots of the first servers, if they are known.
    pub fn slots(&self) -> Option<u32> {
        let capacity = self
            .settings
            .get("servers")?
            .get(0)?
            .get("capacity")?
            .as_integer()?;
        u32::try_from(capacity)
            .ok()
            .filter(|_| !self.is_guess(CAPACITY))
    }

    pub fn set_slots(&mut self, slots: u32) {
        for group in groups(&mut self.settings) {
            group.insert("capacity".to_owned(), i64::from(slots).into());
        }
        self.guessed.retain(|(key, _)| *key != CAPACITY);
    }

    /// Adds what logs show of the fleet that a configuration describes: its requests, and what its servers do.
    pub fn add_logs(&mut self, mut logs: Self) {
        self.found.append(&mut logs.found);
        if self.settings.is_empty() {
            self.open.append(&mut logs.open);
            (self.settings, self.guessed) = (logs.settings, logs.guessed);
            return;
        }
        let has_slots = self.slots().is_some();
        let [configured, named] = [&self.settings, &logs.settings].map(servers);
        if !logs.is_guess(COUNT) && configured != named {
            if self.is_guess(COUNT) {
                for group in groups(&mut self.settings) {
                    group.insert("count".to_owned(), named.into());
                }
                self.guessed.retain(|(key, _)| *key != COUNT);
            } else {
                self.open.push(format!(
                    "servers: the configuration has {configured}, and the logs name {named}; do they belong together?"
                ));
            }
        }
        let mut measured = groups(&mut logs.settings)
            .next()
            .cloned()
            .unwrap_or_default();
        for key in ["count", "backlog"]
            .into_iter()
            .chain(has_slots.then_some("capacity"))
        {
            measured.remove(key);
        }
        let mut known: Vec<String> = measured
            .keys()
            .map(|key| format!("servers.N.{key}"))
            .collect();
        // Recorded requests have keys of their own.
        for (key, replaced) in [("arrivals", "arrivals"), ("arrivals.trace", "keys")] {
            if at(&logs.settings, &format!("workload.{key}")).is_some() {
                take(&mut self.settings, &format!("workload.{replaced}"));
                known.push(format!("workload.{replaced}"));
            }
        }
        let is_known = |key: &str| known.iter().any(|known| key.starts_with(known));
        self.open
            .retain(|line| known.iter().all(|key| !line.contains(key)));
        self.guessed.retain(|(key, _)| !is_known(key));
        // The configuration says these.
        logs.guessed
            .retain(|(key, _)| !["policy", COUNT].contains(key));
        self.open.append(&mut logs.open);
        self.guessed.append(&mut logs.guessed);
        for group in groups(&mut self.settings) {
            group.extend(measured.clone());
        }
        let nodes = self.settings.remove("nodes");
        let logged = at(&logs.settings, "nodes.count").and_then(Value::as_integer);
        if nodes.is_none() && logged > Some(1) {
            self.guessed.retain(|(key, _)| *key != NODES);
        }
        logs.settings
            .retain(|key, _| !matches!(key, "name" | "policy" | "servers"));
        lay(&mut self.settings, logs.settings);
        self.settings
            .extend(nodes.map(|nodes| ("nodes".to_owned(), nodes)));
    }

    /// The settings, with `[[guessed]]`.
    fn with_guesses(&self) -> Table {
        let mut settings = self.settings.clone();
        if self.is_guess(NODES) && at(&settings, NODES).is_none() {
            set(&mut settings, NODES, "1");
        }
        let rows = self.guessed.iter().flat_map(|(key, ask)| {
            let key = self.key(key);
            let groups = key
                .split_once(".N.")
                .and_then(|(groups, _)| at(&settings, groups));
            let groups = groups.and_then(Value::as_array).map_or(1, Vec::len);
            let settings = &settings;
            (0..groups).filter_map(move |number| {
                let key = key.replace(".N.", &format!(".{number}."));
                let value = at(settings, &key)?.clone();
                let row = [
                    ("key", key.into()),
                    ("value", value),
                    ("ask", ask.as_str().into()),
                ];
                Some(
                    row.map(|(key, value)| (key.to_owned(), value))
                        .into_iter()
                        .collect(),
                )
            })
        });
        let rows: Vec<Table> = rows.collect();
        if !rows.is_empty() {
            settings.insert("guessed".to_owned(), rows.into());
        }
        settings
    }

    /// The scenario file. What was found and what is open stands above its keys.
    pub fn scenario(&self) -> String {
        let found = self.found.iter().cloned();
        let open = self.open.iter().map(|line| format!("to check: {line}"));
        let comments: Vec<_> = found
            .chain(open)
            .map(|line| format!("# {line}\n"))
            .collect();
        format!("{}\n{}", comments.concat(), self.with_guesses())
    }
}

#[cfg(test)]
mod tests;
