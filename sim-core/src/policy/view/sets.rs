//! Sets of servers, and how a load balancer shares its requests out among them.
//!
//! The sets are either **priority levels** (tiers), by Envoy's rule. The health of a tier is
//! `min(1, overprovisioning * healthy / all)`. Tiers take load in order, each as much as its health; if all healths sum to
//! less than 1, they are scaled up. Only then, a tier with a smaller share of healthy servers than the panic threshold
//! *panics*: it uses all its servers. If all tiers panic, load is split by the number of servers. Envoy counts in whole per
//! cent: shares differ by up to one per cent per tier.
//!
//! Or they are **zones**, by a [`ZoneRule`]. Where a rule says that zones do not count, each healthy server gets the same.

use std::sync::Arc;

use crate::document::prelude::*;

/// Names of zones with a weight each.
pub type ZoneWeights = Vec<(String, f64)>;

settings! {
    /// Which zones a load balancer sends its requests to.
    pub enum ZoneRule {
        /// All servers alike.
        "all" => All;
        /// Its own zone while that has a healthy server (Kubernetes, AWS NLB).
        "own" => Own;
        /// Its own zone, and some servers of others if it has too few (Kubernetes topology-mode: Auto).
        "hints" => Hints;
        /// Its own zone, as far as the zone's share of the servers reaches its share of the load balancers (Envoy).
        "proportional" => Proportional {
            /// With fewer healthy servers in the fleet, zones do not count. Higher: small fleets send across zones.
            "min_servers" => min_servers: u32 = 6, count(..).of("servers");
        };
        /// Its own zone while enough of that is healthy (Istio).
        "failover" => Failover {
            /// The zone keeps all its requests while this many times its healthy servers are all of them. Higher: more
            /// stays when servers fail.
            "overprovisioning" => overprovisioning: f64 = 1.4, at_least(1.0).to(100.0);
        };
        /// Its own zone, and servers of others while that is busy (Linkerd's HAZL).
        "load_band" => LoadBand {
            /// With fewer requests inside a server of the zone, on the mean, servers of other zones are given up. Higher:
            /// less crosses.
            "low" => low: f64 = 0.8, at_least(0.0).to(1e6).of("requests");
            /// With more, servers of other zones are added one by one. Higher: less crosses, and a busy zone stays busy.
            "high" => high: f64 = 2.0, above(0.0).to(1e6).of("requests");
        };
        /// Fixed shares: of a zone that is named, the weights of the zones that get its requests (Istio's distribute).
        "shares" => Shares(shares: Vec<(String, ZoneWeights)> = example(), Within("{ ZONE = { ZONE = weight } }", ByName(ByName(at_least(0.0)))), "required");
        /// The same from everywhere, whoever is healthy: a version and its canary behind a route (VirtualService, HTTPRoute). What
        /// goes to a zone without a healthy server fails.
        "weights" => Weights(weights: ZoneWeights = example().remove(0).1, Within("{ ZONE = weight }", ByName(at_least(0.0))), "required");
        => Self::check;
    }
}

fn example() -> Vec<(String, ZoneWeights)> {
    vec![(
        "a".to_owned(),
        vec![("a".to_owned(), 0.8), ("b".to_owned(), 0.2)],
    )]
}

/// Which set each server is in, and how the sets share the requests.
#[derive(Clone, Debug)]
pub struct ServerSets {
    /// By id.
    pub of: Arc<[u8]>,
    pub rule: SetRule,
}

#[derive(Clone, Debug)]
pub enum SetRule {
    Tiers {
        overprovisioning: f64,
        /// Share of healthy servers below which a tier panics.
        panic: f64,
    },
    Zones(ZoneRule, Zones),
    /// The first set reads prompts, the second one writes answers: each request visits both.
    Roles,
}

/// Where servers and load balancers are.
#[derive(Clone, Debug)]
pub struct Zones {
    pub names: Arc<[String]>,
    /// The zone of each server.
    pub of_servers: Arc<[u8]>,
    /// The zone of each load balancer.
    pub of_nodes: Arc<[u8]>,
    /// How many load balancers are up in each zone, from a quantum on. The first entry is for the start.
    pub up: Arc<[(u64, Vec<u32>)]>,
}

impl Zones {
    /// Load balancers that are up, by zone.
    pub fn nodes_up(&self, quantum: u64) -> &[u32] {
        let next = self.up.partition_point(|&(from, _)| from <= quantum);
        &self.up[next - 1].1
    }
}

/// The set to select from.
#[derive(Clone, Copy, Debug)]
pub struct Scope<'a> {
    pub of: &'a [u8],
    pub set: u8,
    /// All its servers may be used, healthy or not.
    pub panics: bool,
    /// Announced changes of the servers of other sets.
    pub elsewhere: u64,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SetState {
    pub healthy: u32,
    pub all: u32,
}

#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Share {
    /// Of the requests.
    pub share: f64,
    pub panics: bool,
}

/// Splits the requests among tiers. The shares sum to 1, unless there are no servers.
pub fn share_out(tiers: &[SetState], overprovisioning: f64, panic: f64) -> Vec<Share> {
    let healthy = |tier: &SetState| {
        if tier.all == 0 {
            0.0
        } else {
            f64::from(tier.healthy) / f64::from(tier.all)
        }
    };
    let health = |tier: &SetState| (overprovisioning * healthy(tier)).min(1.0);
    let total = tiers.iter().map(health).sum::<f64>().min(1.0);
    let panics = |tier: &SetState| total < 1.0 && healthy(tier) < panic;
    let is_by_number = total == 0.0 || tiers.iter().all(panics);
    let all: u32 = tiers.iter().map(|tier| tier.all).sum();
    let mut left = 1.0_f64;
    let take = |tier: &SetState| {
        let by_number = f64::from(tier.all) / f64::from(all.max(1));
        let share = if is_by_number {
            by_number
        } else {
            left.min(health(tier) / total)
        };
        left -= share;
        Share {
            share,
            panics: panics(tier),
        }
    };
    tiers.iter().map(take).collect()
}

/// What a load balancer knows when it shares its requests out among zones.
#[derive(Clone, Copy, Debug)]
pub struct Situation<'a> {
    /// Names of the zones.
    pub names: &'a [String],
    pub servers: &'a [SetState],
    /// Load balancers that are up, by zone.
    pub nodes: &'a [u32],
    /// Those that are up and others.
    pub nodes_all: u32,
    /// The zone of this load balancer.
    pub home: usize,
    /// Servers of other zones that a load band has added.
    pub borrowed: u32,
}

impl ZoneRule {
    fn check(&self, checker: &mut Checker) {
        if let Self::LoadBand { low, high } = self {
            let message =
                ErrorMessage::new("is below load_band.low").allowed(format!("at least {low}"));
            checker.check(low <= high, "load_band.high", &["load_band.low"], message);
        }
    }

    /// The share of each zone. They sum to 1, unless no server is healthy.
    pub fn share_out(&self, at: &Situation<'_>) -> Vec<f64> {
        let weights = self.weights(at).unwrap_or_else(|| {
            at.servers
                .iter()
                .map(|zone| f64::from(zone.healthy))
                .collect()
        });
        let total: f64 = weights.iter().sum();
        weights
            .iter()
            .map(|weight| if total > 0.0 { weight / total } else { 0.0 })
            .collect()
    }

    /// `None`: zones do not count.
    fn weights(&self, at: &Situation<'_>) -> Option<Vec<f64>> {
        let Situation { servers, home, .. } = *at;
        let all = servers
            .iter()
            .fold(SetState::default(), |all, zone| SetState {
                healthy: all.healthy + zone.healthy,
                all: all.all + zone.all,
            });
        let own = servers[home];
        let others = SetState {
            healthy: all.healthy - own.healthy,
            all: all.all - own.all,
        };
        // Nobody plans for a load balancer that leaves last, unless servers are left there.
        let is_planned = own.healthy > 0 || at.nodes[home] > 0;
        // Other zones share their part by the number of healthy servers.
        let divided = |inside: f64, outside: f64| {
            let each = outside / f64::from(others.healthy.max(1));
            let weight = |zone: &SetState| f64::from(zone.healthy) * each;
            let mut weights: Vec<f64> = servers.iter().map(weight).collect();
            weights[home] = inside;
            weights
        };
        match self {
            Self::Own if own.healthy > 0 => Some(divided(1.0, 0.0)),
            Self::Hints if is_planned => hints(at, all.healthy)
                .map(|least| divided(own.healthy.into(), least.saturating_sub(own.healthy).into())),
            Self::Proportional { min_servers } if is_planned && all.healthy >= *min_servers => {
                proportional(at)
            }
            Self::Failover { overprovisioning } => {
                let shares = share_out(&[own, others], *overprovisioning, 0.0);
                Some(divided(shares[0].share, shares[1].share))
            }
            Self::LoadBand { .. } if own.healthy > 0 => Some(divided(
                own.healthy.into(),
                at.borrowed.min(others.healthy).into(),
            )),
            Self::Shares(shares) => {
                let (_, to) = shares.iter().find(|(from, _)| *from == at.names[home])?;
                let zones = at.names.iter().zip(servers);
                Some(zones.map(|(name, zone)| fixed(to, name, *zone)).collect())
            }
            Self::Weights(to) => Some(at.names.iter().map(|name| weight(to, name)).collect()),
            _ => None,
        }
    }
}

/// Topology hints of Kubernetes: how many servers the own zone needs at least, a fifth fewer than its share. `None` if there
/// are not enough for all zones: then the hints are off.
fn hints(at: &Situation<'_>, healthy: u32) -> Option<u32> {
    let up: u32 = at.nodes.iter().sum();
    let least = |nodes: u32| {
        (10 * u64::from(nodes) * u64::from(healthy)).div_ceil(12 * u64::from(up.max(1))) as u32
    };
    let all: u32 = at.nodes.iter().map(|&nodes| least(nodes)).sum();
    let is_on = healthy as usize >= at.nodes.len() && all <= healthy;
    is_on.then(|| least(at.nodes[at.home]))
}

/// Envoy's zone aware routing: what the own zone has too few servers for goes where there are more than enough.
fn proportional(at: &Situation<'_>) -> Option<Vec<f64>> {
    let up: u32 = at.nodes.iter().sum();
    let healthy = at.servers.iter().map(|zone| zone.healthy).sum();
    let share = |part: u32, all: u32| f64::from(part) / f64::from(all.max(1));
    if 2 * up < at.nodes_all {
        return None;
    }
    let shares = at.servers.iter().zip(at.nodes);
    let shares = shares.map(|(zone, &nodes)| (share(zone.healthy, healthy), share(nodes, up)));
    let shares: Vec<(f64, f64)> = shares.collect();
    let (servers, nodes) = shares[at.home];
    let stays = if servers >= nodes {
        1.0
    } else {
        servers / nodes
    };
    let room = shares
        .iter()
        .map(|(servers, nodes)| (servers - nodes).max(0.0));
    let all_room: f64 = room.clone().sum();
    let mut weights: Vec<f64> = room
        .map(|room| {
            if stays < 1.0 {
                (1.0 - stays) * room / all_room
            } else {
                0.0
            }
        })
        .collect();
    weights[at.home] = stays;
    Some(weights)
}

fn weight(to: &ZoneWeights, name: &str) -> f64 {
    to.iter()
        .find(|(zone, _)| zone == name)
        .map_or(0.0, |(_, weight)| *weight)
}

/// A fixed weight, less the part of the zone that is not healthy: Envoy's rule for weighted localities.
fn fixed(to: &ZoneWeights, name: &str, zone: SetState) -> f64 {
    weight(to, name) * (1.4 * f64::from(zone.healthy) / f64::from(zone.all.max(1))).min(1.0)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Rows of `sets.toml`.
    fn toml<T: serde::de::DeserializeOwned>(name: &str) -> T {
        let tables: toml::Table = include_str!("sets.toml").parse().expect("TOML");
        tables[name].clone().try_into().expect("rows")
    }

    /// Source: Envoy's documentation of priorities and of the panic threshold. Two rows of a table there (50 % and
    /// 60 %; 25 % and 100 %) omit the overprovisioning of 1.4 that its other rows and its code have.
    #[test]
    fn shares_are_those_that_envoy_documents() {
        let rows: Vec<(Vec<u32>, Vec<u32>, usize)> = toml("priorities");
        for (healthy, percents, panicking) in rows {
            let tiers: Vec<SetState> = healthy
                .iter()
                .map(|&healthy| SetState { healthy, all: 100 })
                .collect();
            let shares = share_out(&tiers, 1.4, 0.5);
            let found: Vec<_> = shares
                .iter()
                .map(|s| (s.share * 100.0).round() as u32)
                .collect();
            assert_eq!(found, percents, "{healthy:?}");
            assert_eq!(
                shares.iter().filter(|share| share.panics).count(),
                panicking,
                "{healthy:?}"
            );
            let total: f64 = shares.iter().map(|share| share.share).sum();
            assert!((total - 1.0).abs() < 1e-12, "{healthy:?}: {total}");
        }
    }

    #[test]
    fn if_all_tiers_panic_load_is_split_by_the_number_of_servers() {
        for (healthy, panic, panics) in [(1, 0.5, true), (0, 0.0, false)] {
            let tiers = [
                SetState {
                    healthy: 0,
                    all: 10,
                },
                SetState { healthy, all: 30 },
            ];
            let share = |share| Share { share, panics };
            assert_eq!(share_out(&tiers, 1.4, panic), [share(0.25), share(0.75)]);
        }
    }

    fn zones(healthy: [u32; 3], all: [u32; 3]) -> Vec<SetState> {
        healthy
            .into_iter()
            .zip(all)
            .map(|(healthy, all)| SetState { healthy, all })
            .collect()
    }

    /// Source: kubernetes/kubernetes#122437, and `topologycache.go`.
    #[test]
    fn hints_go_on_and_off_as_a_fleet_grows() {
        let names = ["a", "b", "c"].map(str::to_owned);
        let is_off = |servers: &u32| {
            let of_zones = [servers + 2, servers + 1, *servers].map(|sum| sum / 3);
            let (servers, nodes) = (&zones(of_zones, of_zones)[..], &[1; 3]);
            let at = Situation {
                names: &names,
                servers,
                nodes,
                nodes_all: 3,
                home: 0,
                borrowed: 0,
            };
            ZoneRule::Hints.share_out(&at)[0] < 1.0
        };
        assert_eq!(
            (2..100).filter(is_off).collect::<Vec<_>>(),
            [2, 4, 5, 8, 11]
        );
    }

    /// Source: Envoy's and Istio's code and documents, and Kubernetes' rule of `trafficDistribution`.
    #[test]
    fn zones_share_requests_as_in_the_real_systems() {
        type Row = (String, [u32; 3], [u32; 3], [u32; 3], usize, [u32; 3]);
        let names = ["a", "b", "c"].map(str::to_owned);
        let rows: Vec<Row> = toml("zones");
        for (rule, nodes, healthy, all, home, expected) in rows {
            let rule = ZoneRule::named(&rule).expect("a rule");
            let (servers, nodes_all) = (&zones(healthy, all)[..], 3);
            let at = Situation {
                names: &names,
                servers,
                nodes: &nodes,
                nodes_all,
                home,
                borrowed: 4,
            };
            let percents = rule
                .share_out(&at)
                .into_iter()
                .map(|share| (share * 100.0).round() as u32);
            assert_eq!(
                percents.collect::<Vec<_>>(),
                expected,
                "{rule:?} {nodes:?} {healthy:?} {home}"
            );
        }
    }
}
