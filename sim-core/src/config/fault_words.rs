//! What faults do, in words.

use std::collections::BTreeSet;
use std::ops::Range;

use super::fault_schedule::{Members, OTHER_SIDE};
use super::{Fault, FaultKind, Scenario, Side};
use crate::base::text::counted;
use crate::base::time::{Nanos, show};
use crate::document::prelude::*;

/// Most ranges of ids that are listed.
const RANGES_MAX: usize = 4;

impl Scenario {
    /// Whether nothing breaks.
    pub fn is_calm(&self) -> bool {
        self.faults.is_empty() && self.chaos.is_none()
    }

    /// A line for each fault, and one for all random faults.
    pub fn describe_faults(&self) -> Vec<String> {
        let faults = self.faults.iter().enumerate();
        let faults = faults.map(|(number, fault)| fault.describe(self, number));
        let random = self.chaos.iter().map(|chaos| {
            let kinds: Vec<_> = chaos.kinds.iter().map(Alternatives::word).collect();
            let (kinds, lasts) = (kinds.join(", "), show(chaos.for_ns));
            format!(
                "at random, {}/s: {kinds}; each hits one target, on average for {lasts}",
                chaos.rate
            )
        });
        faults.chain(random).collect()
    }
}

impl Fault {
    /// `at 20 s: 4 of 40 servers crash for 10 s (web 0 to 3)`; `number` is its index in the scenario.
    pub fn describe(&self, scenario: &Scenario, number: usize) -> String {
        let at = show(self.at_ns);
        let lasts = match self.for_ns {
            Some(ns) => format!(" for {}", show(ns)),
            None if self.kind.undone_by().is_none() => " until the end".to_owned(),
            None => String::new(),
        };
        if let FaultKind::Partition { a, b, one_way } = &self.kind {
            let (from, to) = if *one_way {
                ("from", "to")
            } else {
                ("between", "and")
            };
            let (a, b) = (
                side(a, scenario, number),
                side(b, scenario, number + OTHER_SIDE),
            );
            return format!("at {at}: messages {from} {a} {to} {b} are lost{lasts}");
        }
        if let FaultKind::Reconnect { clients, within_ns } = self.kind {
            let (clients, within) = (counted(clients.into(), "client"), show(within_ns));
            return format!("at {at}: all connections are closed ({clients} back within {within})");
        }
        let (hit, is_node) = (self.hit(scenario, number), self.kind.hits_nodes());
        let [whom, ids] = those(scenario, &hit, is_node);
        let subject = if is_node {
            " Load balancers "
        } else {
            " Servers "
        };
        let clause = self.kind.about().split('.').next().unwrap_or_default();
        let does = clause.trim_start_matches(subject);
        let does = if whom.starts_with("1 ") {
            singular(does)
        } else {
            does.to_owned()
        };
        let is_told = matches!(
            self.kind,
            FaultKind::Remove { grace_ns: None, .. } | FaultKind::Restart { grace_ns: None, .. }
        );
        let told = is_told.then(|| told_ago(scenario));
        let details = [vec![ids], self.parameters(), told.into_iter().collect()].concat();
        let details = details.join("; ");
        format!("at {at}: {whom} {does}{lasts} ({details})")
    }

    /// What it hits, and the ids: of a partition the first side, load balancers if it has any.
    pub fn whom(&self, scenario: &Scenario, number: usize) -> (&'static str, Vec<Range<u32>>) {
        let name = |is_node| if is_node { "nodes" } else { "servers" };
        match &self.kind {
            FaultKind::Partition { a, .. } => {
                let Members { nodes, servers } = Members::new(a, scenario, number);
                let is_node = !nodes.is_empty();
                (name(is_node), if is_node { nodes } else { servers })
            }
            FaultKind::Add { .. } => ("fleet", self.hit(scenario, number)),
            kind => (name(kind.hits_nodes()), self.hit(scenario, number)),
        }
    }

    /// Whether it hits all servers that there are at the start, or all load balancers.
    pub fn hits_all(&self, scenario: &Scenario, number: usize) -> bool {
        let (whom, hit) = self.whom(scenario, number);
        let all = if whom == "nodes" {
            scenario.nodes.count
        } else {
            scenario.configured_count()
        };
        hit.iter().map(Range::len).sum::<usize>() == all as usize
    }

    /// `factor = 10`: what the scenario says besides time and targets.
    fn parameters(&self) -> Vec<String> {
        let written = Keys::written(|keys| self.kind.clone().keys(keys));
        let tables = written.into_iter().filter_map(|(_, table)| match table {
            Written::Table(pairs) if !matches!(self.kind, FaultKind::Add { .. }) => Some(pairs),
            _ => None,
        });
        let pairs = tables
            .flatten()
            .map(|(key, value)| (key, value.to_string().replace('"', "")));
        let is_shown = |(key, value): &(String, String)| {
            !["servers", "nodes"].contains(&key.as_str())
                && !["false", "fail"].contains(&value.as_str())
        };
        let text =
            |(key, value): (String, String)| format!("{key} = {}", value.trim_end_matches(".0"));
        pairs.filter(is_shown).map(text).collect()
    }
}

/// How long a server accepts requests after it has announced its end: `300 ms or 1 s after load balancers are told` if policies are
/// told differently.
fn told_ago(scenario: &Scenario) -> String {
    let policies = 0..scenario.policies.len();
    let known = |policy: usize| scenario.under(policy).known_after_ns();
    let ago: BTreeSet<Nanos> = policies.clone().filter_map(known).collect();
    let ago = ago.into_iter().map(show).collect::<Vec<_>>().join(" or ");
    let untold = policies.filter(|policy| known(*policy).is_none());
    let untold: Vec<&str> = untold
        .map(|policy| scenario.policies[policy].name())
        .collect();
    let told = (!ago.is_empty()).then(|| format!("{ago} after load balancers are told"));
    let untold = (!untold.is_empty()).then(|| format!("nobody tells {}", untold.join(", ")));
    told.into_iter()
        .chain(untold)
        .collect::<Vec<_>>()
        .join("; ")
}

/// The verb of one server: `crash` becomes `crashes`.
fn singular(does: &str) -> String {
    let verb = does.split(' ').next().unwrap_or_default();
    let one = match verb {
        "are" => "is".to_owned(),
        _ if verb.ends_with("sh") => format!("{verb}es"),
        _ => format!("{verb}s"),
    };
    does.replacen(verb, &one, 1)
}

/// One side of a partition.
fn side(side: &Side, scenario: &Scenario, number: usize) -> String {
    let Members { nodes, servers } = Members::new(side, scenario, number);
    let members = [(nodes, true), (servers, false)]
        .into_iter()
        .filter(|(ids, _)| !ids.is_empty());
    let members = members.map(|(ids, is_node)| {
        let [whom, ids] = those(scenario, &ids, is_node);
        format!("{whom} ({ids})")
    });
    members.collect::<Vec<_>>().join(" with ")
}

/// `4 of 40 servers`, and `web 0 to 3`.
fn those(scenario: &Scenario, ids: &[Range<u32>], is_node: bool) -> [String; 2] {
    let (total, noun, groups) = if is_node {
        let total = scenario.nodes.count;
        (total, "load balancer", vec![(0..total, None)])
    } else {
        let groups = scenario
            .groups_by_id()
            .map(|(ids, group)| (ids, group.name.as_deref()));
        (scenario.server_count(), "server", groups.collect())
    };
    let parts = ids.iter().flat_map(|ids| {
        groups.iter().filter_map(|(group, name)| {
            let part = ids.start.max(group.start)..ids.end.min(group.end);
            (!part.is_empty()).then(|| (name.unwrap_or("number"), part))
        })
    });
    let count: usize = ids.iter().map(Range::len).sum();
    let (mut listed, mut left, mut last_name) = (Vec::new(), count, "");
    for (name, part) in parts.take(RANGES_MAX) {
        left -= part.len();
        let end = if part.len() > 1 {
            format!(" to {}", part.end - 1)
        } else {
            String::new()
        };
        let name = if std::mem::replace(&mut last_name, name) == name {
            ""
        } else {
            name
        };
        listed.push(
            format!("{name} {}{end}", part.start)
                .trim_start()
                .to_owned(),
        );
    }
    let more = match (count, left) {
        (0, _) => "none".to_owned(),
        (_, 0) => String::new(),
        _ => format!(" and {left} more"),
    };
    let s = if total == 1 { "" } else { "s" };
    [
        format!("{count} of {total} {noun}{s}"),
        listed.join(", ") + &more,
    ]
}
