//! Which servers or load balancers a fault hits: ids, a group, or a random share.

use std::ops::Range;

use super::Scenario;
use super::zones::ranges;
use crate::base::rng::{Purpose, below, stream};
use crate::document::prelude::*;

#[derive(Clone, Debug, PartialEq)]
pub enum Targets {
    Ids(Range<u32>),
    /// The servers of the group or zone with this name.
    Group(String),
    /// The load balancers of the zone with this name.
    NodesIn(String),
    /// A random share of those at the start, in `(0, 100]`, at least one; the same in every replication.
    Percent(f64),
}

impl Targets {
    /// Ascending ranges of ids with gaps between them. `number` is the index of the fault, `total` the number of
    /// servers or load balancers at the start.
    pub(super) fn ids(&self, scenario: &Scenario, number: usize, total: u32) -> Vec<Range<u32>> {
        match self {
            Self::Ids(ids) => vec![ids.clone()],
            Self::Group(name) if let named @ [_, ..] = &group(scenario, name)[..] => named.to_vec(),
            Self::Group(name) => in_zone(scenario.server_zones().into_iter(), name),
            Self::NodesIn(name) => in_zone(scenario.node_zones().into_iter(), name),
            Self::Percent(percent) => draw(scenario.seed, number, percent / 100.0, total),
        }
    }
}

fn group(scenario: &Scenario, name: &str) -> Vec<Range<u32>> {
    let groups = scenario.groups_by_id();
    let named = groups.filter(|(_, group)| group.name.as_deref() == Some(name));
    named
        .map(|(ids, _)| ids)
        .filter(|ids| !ids.is_empty())
        .collect()
}

fn in_zone<'a>(zones: impl Iterator<Item = &'a str>, name: &str) -> Vec<Range<u32>> {
    ranges(
        (0..)
            .zip(zones)
            .filter(|(_, zone)| *zone == name)
            .map(|(id, _)| id),
    )
}

/// A random `share` of `0..total`, at least one id.
fn draw(seed: u64, number: usize, share: f64, total: u32) -> Vec<Range<u32>> {
    if total == 0 {
        return Vec::new();
    }
    let count = ((f64::from(total) * share).round() as u32).clamp(1, total);
    if count == total {
        return vec![Range {
            start: 0,
            end: total,
        }];
    }
    let mut stream = stream(seed, 0, Purpose::FaultTargets, number as u32);
    // Floyd's algorithm (Bentley and Floyd 1987): `count` distinct ids in as many draws.
    let mut drawn = std::collections::BTreeSet::new();
    for last in total - count..total {
        let id = below(&mut stream, last + 1);
        if !drawn.insert(id) {
            drawn.insert(last);
        }
    }
    ranges(drawn.into_iter())
}

/// Unit and range in the list of keys.
pub(super) struct Whom(&'static str, &'static str);

pub(super) const SERVERS: Whom = Whom("servers", "0..5 (5 excluded), 10%, a group or a zone");
pub(super) const NODES: Whom = Whom("nodes", "0..5 (5 excluded), 10% or a zone");

impl Kind<Targets> for Whom {
    fn read(&self, reader: &mut SettingsReader<'_>, item: &Item<'_>) -> Option<Targets> {
        let named = if self.0 == "servers" {
            Targets::Group
        } else {
            Targets::NodesIn
        };
        let targets = if let Value::Text(text) = &item.node.value {
            parse(text.trim(), named)
        } else {
            None
        };
        if targets.is_none() {
            let group = if self.0 == "servers" {
                "a group or "
            } else {
                ""
            };
            let allowed = format!(
                "ids from the first to before the last, \"0..5\", a share, \"10%\", or the name of \
                 {group}a zone"
            );
            refuse_ids(reader, item, self.0, &allowed);
        }
        targets
    }

    fn write(&self, targets: &mut Targets) -> Written {
        Written::text(&match targets {
            Targets::Ids(ids) => format!("{ids:?}"),
            Targets::Group(name) | Targets::NodesIn(name) => name.clone(),
            Targets::Percent(percent) => format!("{percent:?}%"),
        })
    }

    fn check(&self, targets: &mut Targets, checker: &mut Checker) {
        let (total, counts) = match self.0 {
            "servers" => (checker.limits.servers_ever, &SERVER_COUNTS[..]),
            _ => (checker.limits.nodes.into(), &["nodes.count"][..]),
        };
        match targets {
            Targets::Ids(ids) => {
                let message = "the range is empty; help: the end is excluded: 3..4 is 3 alone";
                checker.check(ids.start < ids.end, "", &[], message);
                let message = format!(
                    "there are no such {}; allowed: ids within 0..{total}",
                    self.0
                );
                checker.check(u64::from(ids.end) <= total, "", counts, message);
            }
            Targets::Percent(percent) => {
                let is_share = *percent > 0.0 && *percent <= 100.0;
                let message = "is out of range; allowed: above 0 %, to 100 %";
                checker.check(is_share, "", &[], message);
            }
            Targets::Group(name) => {
                let known = checker.names_of_servers.clone();
                let otherwise = format!("give a group name = \"{name}\", or write ids");
                check_name(name, "group", &known, &otherwise, checker);
            }
            Targets::NodesIn(name) => {
                let (known, otherwise) =
                    (checker.names_of_nodes.clone(), "give nodes.count by zone");
                check_name(name, "zone", &known, otherwise, checker);
            }
        }
    }

    fn list(&self, key: Key, keys: &mut Vec<Key>) {
        let meaning = if key.meaning.is_empty() {
            "What it hits."
        } else {
            key.meaning
        };
        keys.push(Key {
            unit: self.0,
            range: self.1,
            meaning,
            ..key
        });
    }
}

/// `what` is a group or a zone.
fn check_name(name: &str, what: &str, known: &[String], otherwise: &str, checker: &mut Checker) {
    let known: Vec<&str> = known.iter().map(String::as_str).collect();
    let allowed = match (&known[..], what) {
        ([], "group") => "no [[servers]] group has a name".to_owned(),
        ([], _) => "ids, \"0..2\", or a share, \"10%\"".to_owned(),
        (known, _) => known.join(", "),
    };
    let help = did_you_mean(name, &known).unwrap_or_else(|| otherwise.to_owned());
    let message = format!("there is no {what} of this name; allowed: {allowed}; help: {help}");
    checker.check(
        known.contains(&name),
        "",
        &["servers", "nodes.count"],
        message,
    );
}

/// `named` makes a target of a name.
fn parse(text: &str, named: fn(String) -> Targets) -> Option<Targets> {
    if let Some(number) = text.strip_suffix('%') {
        let percent: f64 = number.trim().parse().ok()?;
        return percent.is_finite().then_some(Targets::Percent(percent));
    }
    let is_name = text.starts_with(|c: char| c.is_ascii_alphabetic());
    if is_name {
        Some(named(text.to_owned()))
    } else {
        parse_ids(text).map(Targets::Ids)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn count(ranges: &[Range<u32>]) -> u32 {
        ranges.iter().map(|range| range.end - range.start).sum()
    }

    #[test]
    fn a_share_is_rounded_distinct_and_of_the_seed() {
        for (share, total, expected) in [
            (0.1, 100, 10),
            (0.01, 50, 1),
            (0.001, 10, 1),
            (1.0, 7, 7),
            (0.5, 9, 5),
        ] {
            let drawn = draw(1, 0, share, total);
            assert_eq!(count(&drawn), expected, "{share} of {total}");
            assert!(
                drawn.windows(2).all(|pair| pair[0].end < pair[1].start),
                "{drawn:?}"
            );
            assert!(drawn.iter().all(|range| range.end <= total));
            assert_eq!(drawn, draw(1, 0, share, total));
        }
        assert_ne!(
            draw(1, 0, 0.1, 1_000),
            draw(2, 0, 0.1, 1_000),
            "another seed"
        );
        assert_ne!(
            draw(1, 0, 0.1, 1_000),
            draw(1, 1, 0.1, 1_000),
            "another fault"
        );
    }

    /// Every id is drawn as often as any other: chi-square over 20 ids at 4 000 draws of 5;
    /// the bound is the 1 - 1e-6 quantile at 19 degrees of freedom.
    #[test]
    fn a_share_favours_nobody() {
        let mut counts = [0_u32; 20];
        for seed in 0..4_000 {
            for id in draw(seed, 0, 0.25, 20).into_iter().flatten() {
                counts[id as usize] += 1;
            }
        }
        // Each is in a sample with chance 1/4, so the variance is 3/4 of the mean.
        let chi: f64 = counts
            .iter()
            .map(|&n| (f64::from(n) - 1_000.0).powi(2) / (1_000.0 * 0.75))
            .sum();
        assert!(chi * 19.0 / 20.0 < 64.0, "chi-square {chi}: {counts:?}");
    }
}
