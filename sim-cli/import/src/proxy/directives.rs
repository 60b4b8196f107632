//! What directives mean for a scenario, by `directives.txt`.

use sim_core::base::time::Nanos;
use sim_core::document::tables::{at, set, take};
use sim_core::document::units::{format_duration, parse_duration};
use sim_core::model::failure::FailureKind;
use toml::Table;

use super::notes::Notes;
use super::{Directive, rest};

const DIRECTIVES: &str = include_str!("directives.txt");

struct Row {
    directive: &'static str,
    /// `key = VALUE; key = VALUE`
    effects: &'static str,
    /// Why there are none.
    reason: &'static str,
}

/// The effects of directives that have nothing to do with balancing.
const IGNORED: &str = "ignored";
/// Of those that the reader of the file has used.
const READ: &str = "read";

pub struct Directives {
    rows: Vec<Row>,
    system: &'static str,
    /// What the system does in its usual configuration.
    usual: Table,
}

/// A key of a scenario and its value in TOML.
#[derive(Clone, Debug)]
pub struct Effect {
    rank: Rank,
    pub key: &'static str,
    value: String,
    /// The directive, if the value is one of the file.
    source: Option<Directive>,
}

impl PartialEq for Effect {
    fn eq(&self, other: &Self) -> bool {
        (self.key, &self.value) == (other.key, &other.value)
    }
}

impl Effect {
    /// Tells people of it, as far as it holds. `settings`: those of the load balancer, with `servers` for each group.
    pub fn announce(&self, settings: &[Table], notes: &mut Notes) {
        let Self {
            key,
            value,
            source: Some(Directive { line, text }),
            ..
        } = self
        else {
            return;
        };
        let mut own = Table::new();
        set(&mut own, key, value);
        let mut values = settings
            .iter()
            .filter_map(|settings| at(settings, key))
            .peekable();
        if values.peek().is_none() && self.rank == Rank::Said {
            notes.idle.add(*line, text.clone());
        } else if values.any(|value| Some(value) == at(&own, key)) {
            let is_long = value.starts_with(['[', '{']);
            let said = if is_long {
                format!("see {key}")
            } else {
                format!("{key} = {value}")
            };
            let text = text
                .strip_suffix(&**value)
                .filter(|_| is_long)
                .unwrap_or(text);
            notes.found.add(*line, format!("`{}`: {said}", text.trim()));
        }
    }
}

/// Higher ones win.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Rank {
    Usual,
    Unless,
    Said,
}

fn rows(section: &str) -> impl Iterator<Item = Row> {
    let (_, rows) = DIRECTIVES
        .split_once(&format!("\n[{section}]\n"))
        .expect("a section");
    rows.lines()
        .take_while(|line| !line.is_empty())
        .flat_map(|line| {
            let (all, meaning) = line
                .split_once(" ->")
                .expect("a row is `directive -> meaning`");
            let (effects, reason) = meaning.split_once(" # ").unwrap_or((meaning, ""));
            all.split(" | ").map(move |directive| Row {
                directive,
                effects: effects.trim(),
                reason,
            })
        })
}

/// The section of `directives.txt` for a system. Meshes use the objects of Kubernetes.
fn section(system: &str) -> &str {
    if matches!(system, "istio" | "linkerd") {
        "kubernetes"
    } else {
        system
    }
}

/// The name of the directive that a line of a configuration starts with, if `directives.txt` has
/// that name. `words` are the words of the line. The result never includes an argument.
pub fn known_name(system: &str, is_behind_ingress: bool, words: &[&str]) -> Option<String> {
    /// HAProxy keywords whose second word is part of the name, as in `option httplog`.
    const GROUPS: [&str; 4] = ["option", "timeout", "http-request", "no"];
    let sections =
        std::iter::once(section(system)).chain(is_behind_ingress.then_some("kubernetes"));
    let names: Vec<&str> = sections
        .flat_map(rows)
        .flat_map(|row| row.directive.split([' ', '.']))
        .collect();
    // A name such as `log*` also matches the first letters of a secret that is alone on its line.
    let has_arguments = words.iter().skip(1).any(|word| !word.is_empty());
    let known = |word: &str| -> Option<String> {
        let mut matching = names.iter().filter(|name| rest(word, name) == Some(""));
        if matching
            .clone()
            .any(|name| name.strip_suffix('*').is_none_or(|start| start == word))
        {
            return word
                .chars()
                .all(|c| c.is_ascii_alphabetic() || "_-".contains(c))
                .then(|| word.to_owned());
        }
        // Only the pattern is printed, because the rest of the word could be anything.
        matching
            .next()
            .filter(|_| has_arguments)
            .map(|pattern| (*pattern).to_owned())
    };
    match *words {
        [group, name, ..] if system == "haproxy" && GROUPS.contains(&group) => {
            Some(known(name).map_or_else(|| group.to_owned(), |name| format!("{group} {name}")))
        }
        [name, ..] => known(name),
        [] => None,
    }
}

impl Row {
    fn has_keys(&self) -> bool {
        self.effects.contains(" = ")
    }

    /// Tells people what the table says of a directive, which it calls as they do.
    fn remark(&self, line: usize, text: &str, notes: &mut Notes) {
        let words = text
            .split_inclusive([' ', '.'])
            .take(self.directive.split([' ', '.']).count());
        let words: String = words.collect();
        let (name, reason) = (words.trim_end_matches([' ', '.']), self.reason);
        match self.effects {
            _ if reason.is_empty() => {}
            READ => notes
                .found
                .add(line, format!("`{:.120}`: {reason}", text.trim())),
            "" => notes
                .open
                .add(line, format!("`{name:.120}` is not modelled: {reason}")),
            _ => notes.open.add(line, format!("`{name:.120}`: {reason}")),
        }
    }

    /// Whether it says all about a directive that it fits: a table with effects may hold keys that have others.
    fn covers(&self, text: &str) -> bool {
        let depth = |text: &str| {
            text.split(' ')
                .next()
                .unwrap_or_default()
                .split('.')
                .count()
        };
        !self.has_keys() || depth(text) <= depth(self.directive)
    }
}

impl Directives {
    pub fn of(system: &'static str, usual: Table) -> Self {
        Self {
            rows: rows(section(system)).collect(),
            system,
            usual,
        }
    }

    /// For servers of which another program says more.
    pub fn add(&mut self, other: Self) {
        self.rows.extend(other.rows);
        self.usual = other.usual;
    }

    /// The longest one that fits, and what the directive says behind it.
    fn row<'t>(&self, text: &'t str) -> Option<(&Row, &'t str)> {
        let fitting = self
            .rows
            .iter()
            .filter_map(|row| Some((row, rest(text, row.directive)?)));
        fitting.max_by_key(|(row, _)| row.directive.len())
    }

    /// Tells people what has no effect: directives without a row, or all that matter if they do not count in their place.
    pub fn explain(&self, directives: &[Directive], do_count: bool, notes: &mut Notes) {
        // What is within a table that is named needs no name.
        let mut named = "";
        for (number, Directive { line, text }) in directives.iter().enumerate() {
            let (key, value) = text.split_once(' ').unwrap_or((text, ""));
            let is_within = |outer: &str, text: &str| {
                !outer.is_empty()
                    && text
                        .strip_prefix(outer)
                        .is_some_and(|inner| inner.starts_with('.'))
            };
            let is_table = directives
                .get(number + 1)
                .is_some_and(|next| is_within(key, &next.text));
            let is_known = || {
                self.rows
                    .iter()
                    .any(|row| rest(row.directive, key).is_some())
            };
            let name = |words: usize| text.split(' ').take(words).collect::<Vec<_>>().join(" ");
            match self.row(text).map(|(row, _)| row) {
                Some(row) if row.effects == IGNORED => {
                    let length = row.directive.split(' ').count();
                    if !is_within(named, text) {
                        named = key;
                        notes
                            .ignored
                            .add(*line, format!("{:.80}", name(length).trim()));
                    }
                }
                Some(row) if !row.has_keys() || do_count && row.covers(text) => {
                    row.remark(*line, text, notes);
                }
                _ if is_within(named, text) => {}
                _ if value.is_empty() && (is_table || do_count) && is_known() => {}
                _ => {
                    named = key;
                    let words = if is_known() { 2 } else { 1 };
                    notes
                        .unread
                        .add(*line, format!("{:.120}", name(words).trim()));
                }
            }
        }
    }

    /// `notes` get what lbsim has no place for.
    pub fn effects(&self, directives: &[Directive], notes: &mut Notes) -> Vec<Effect> {
        self.explain(directives, true, notes);
        let mut effects = Vec::new();
        for directive in directives {
            let Directive { line, text } = directive;
            let Some((row, given)) = self.row(text) else {
                continue;
            };
            let open = &mut notes.open;
            for effect in row.effects.split("; ").filter(|_| row.has_keys()) {
                let (key, form) = effect
                    .split_once(" = ")
                    .expect("an effect is `key = VALUE`");
                let is_given = form.chars().all(|c| c.is_ascii_uppercase()) && form != "USUAL";
                if given.is_empty() && is_given {
                    continue;
                }
                if form == "FAILURES" {
                    for reason in kinds(given)
                        .map(|row| row.reason)
                        .filter(|it| !it.is_empty())
                    {
                        open.add(*line, format!("`{}` {reason}", row.directive));
                    }
                }
                let Some(effect) = self.effect(key, form, given) else {
                    open.add(
                        *line,
                        format!("`{}` has no value for {key}: set it", row.directive),
                    );
                    continue;
                };
                let source = is_given.then(|| directive.clone());
                effects.push(Effect { source, ..effect });
            }
        }
        effects
    }

    fn effect(&self, key: &'static str, form: &str, given: &str) -> Option<Effect> {
        let first = given.split([' ', ',']).next().unwrap_or_default();
        let count = || first.parse::<u32>().ok();
        let part = |of: f64| {
            let number = first
                .parse::<f64>()
                .ok()
                .filter(|number| number.is_finite());
            number.map(|number| format!("{:?}", number / of))
        };
        let time = |times: u64| {
            let ns = time_ns(first, self.system).filter(|ns| *ns > 0)?;
            Some(format!("\"{}\"", format_duration(ns.saturating_mul(times))))
        };
        let (key, rank) = match (key.strip_suffix('?'), form) {
            (_, "USUAL") => (key, Rank::Usual),
            (Some(key), _) => (key, Rank::Unless),
            (None, _) => (key, Rank::Said),
        };
        let value = match form {
            "TIME" => time(1)?,
            "TENFOLD" => time(10)?,
            "COUNT" => count()?.to_string(),
            "SLOTS" => count()?.min(u16::MAX.into()).to_string(),
            "HALF" => (count()? / 2).to_string(),
            "TRIES" => count()?.saturating_sub(1).to_string(),
            "NUMBER" => part(1.0)?,
            "PERCENT" => part(100.0)?,
            "THOUSANDTHS" => part(1_000.0)?,
            "SHARE" => format!("\"{}%\"", count()?),
            "ITSELF" => given.to_owned(),
            "FAILURES" => failures(given),
            "USUAL" => at(&self.usual, key)?.to_string(),
            value => value.to_owned(),
        };
        Some(Effect {
            rank,
            key,
            value,
            source: None,
        })
    }
}

/// Of `30s`, or of `30` in the unit of the system.
pub fn time_ns(text: &str, system: &str) -> Option<Nanos> {
    let usual = if system == "haproxy" { "ms" } else { "s" };
    let unit = if text.ends_with(|c: char| c.is_ascii_digit()) {
        usual
    } else {
        ""
    };
    parse_duration(&format!("{text}{unit}")).ok()
}

/// What is retried, by the rows of the words in `given`.
fn kinds(given: &str) -> impl Iterator<Item = Row> {
    rows("failures").filter(|row| given.split([' ', ',']).any(|word| word == row.directive))
}

fn failures(given: &str) -> String {
    let meant: Vec<&str> = kinds(given)
        .flat_map(|row| row.effects.split(' '))
        .collect();
    let kinds = FailureKind::WORDS
        .iter()
        .filter(|kind| meant.contains(kind));
    format!("{:?}", kinds.collect::<Vec<_>>())
}

/// Lays effects over settings.
pub fn apply(settings: &mut Table, mut effects: Vec<Effect>) {
    effects.sort_by_key(|effect| effect.rank);
    for Effect {
        rank, key, value, ..
    } in effects
    {
        if rank == Rank::Usual {
            take(settings, key);
        }
        set(settings, key, &value);
    }
}

#[cfg(test)]
mod tests {
    use sim_core::config::Scenario;

    use super::super::{Fleet, Server, fleet};
    use super::*;

    /// Directives without which others have no effect.
    const CONTEXTS: [(&str, &[&str]); 6] = [
        (
            "haproxy",
            &[
                "server check",
                "server maxconn 5",
                "server on-error mark-down",
            ],
        ),
        ("nginx", &["server max_conns 5", "health_check"]),
        (
            "envoy",
            &[
                "cluster.outlier_detection",
                "cluster.health_checks",
                "route.retry_policy",
            ],
        ),
        (
            "istio",
            &[
                "pod.containers.readiness_probe",
                "pod.containers.liveness_probe",
                "HorizontalPodAutoscaler.spec.max_replicas 5000",
                "DestinationRule.spec.traffic_policy.outlier_detection",
            ],
        ),
        ("traefik", &["service.load_balancer.health_check"]),
        ("caddy", &["health_uri /", "fail_duration 1s"]),
    ];
    /// A short time, all of something, a prime number, a large one, an accident.
    const VALUES: [&str; 5] = ["1", "100", "101", "5000", "[{ name = 'a' }]"];
    /// Some parameters are for one policy.
    const POLICIES: [&str; 7] = [
        "",
        "cluster.lb_policy ClientSideWeightedRoundRobin",
        "cluster.lb_policy LEAST_REQUEST",
        "cluster.lb_policy RING_HASH",
        "cluster.lb_policy MAGLEV",
        "hash-type consistent balance uri",
        "DestinationRule.spec.traffic_policy.load_balancer.consistent_hash",
    ];

    #[test]
    fn every_row_gives_a_possible_scenario() {
        for (system, context) in CONTEXTS {
            let rows = Directives::of(system, Table::new()).rows.into_iter();
            for Row {
                directive, effects, ..
            } in rows.filter(Row::has_keys)
            {
                let errors = |policy: &str, value: &str| {
                    let text = format!("{directive} {value}");
                    let texts = context.iter().copied().chain([policy, text.as_str()]);
                    let directive = |text: &str| Directive {
                        line: 1,
                        text: text.to_owned(),
                    };
                    let directives = texts.map(directive).collect();
                    let servers = vec![Server {
                        count: 1,
                        directives,
                        ..Server::default()
                    }];
                    let fleet = Fleet {
                        system,
                        servers,
                        ..Fleet::default()
                    };
                    let settings = fleet::imported(&[fleet], None)
                        .expect("a fleet")
                        .settings
                        .to_string();
                    Scenario::parse(&settings, &[], &|_| Err(String::new())).err()
                };
                let fits = |policy| VALUES.iter().any(|value| errors(policy, value).is_none());
                let is_possible = effects == "off = true" || POLICIES.into_iter().any(fits);
                assert!(
                    is_possible,
                    "{system}: {directive}: {:#?}",
                    errors("", VALUES[0])
                );
            }
        }
    }
}
