//! Matches the upstreams of two versions of a configuration, and finds those that differ.

use sim_core::config::SystemId;
use sim_core::util::format::unique;
use toml::Table;

use super::{BackendId, ConfigFiles, RouteEntry, Upstream};
use crate::ImportedScenario;

/// Identifies an upstream in another version of the files.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UpstreamKey {
    pub name: String,
    /// Whether it is in `stream`, for which NGINX has other names than for `http`.
    is_stream: bool,
}

impl Upstream {
    pub(crate) fn key(&self) -> UpstreamKey {
        UpstreamKey {
            name: self.name.clone(),
            is_stream: self.system == SystemId::Nginx && self.arguments_of("stream").is_some(),
        }
    }
}

/// The keys that one upstream has in two versions of a configuration.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum UpstreamMatch {
    /// `new` takes the requests of `old`. The keys differ if the upstream was renamed or replaced.
    Both {
        /// The key in the old version.
        old: UpstreamKey,
        /// The key in the new version.
        new: UpstreamKey,
    },
    /// Only the old version has the upstream.
    Removed(UpstreamKey),
    /// Only the new version has servers for the upstream.
    Added(UpstreamKey),
}

impl UpstreamMatch {
    /// Matches all upstreams that have servers: those of `old` in file order, then the added ones.
    pub fn find_all(old: &ConfigFiles, new: &ConfigFiles) -> Vec<Self> {
        let keys = |config| unique(with_servers(config).map(Upstream::key));
        let mut matches = Vec::new();
        for key in keys(old) {
            let successor = find(old, &key).and_then(|it| find_successor(it, old, new));
            matches.push(match successor {
                Some(successor) => Self::Both {
                    old: key,
                    new: successor.key(),
                },
                None => Self::Removed(key),
            });
        }
        for key in keys(new) {
            if matches.iter().all(|other| other.new_key() != Some(&key)) {
                matches.push(match find(old, &key).filter(|it| it.size() > 0) {
                    Some(previous) => Self::Both {
                        old: previous.key(),
                        new: key,
                    },
                    None => Self::Added(key),
                });
            }
        }
        matches
    }

    /// Returns the key in the old version, unless the upstream was added.
    pub const fn old_key(&self) -> Option<&UpstreamKey> {
        match self {
            Self::Both { old: key, .. } | Self::Removed(key) => Some(key),
            Self::Added(_) => None,
        }
    }

    /// Returns the key in the new version, unless the upstream was removed.
    pub const fn new_key(&self) -> Option<&UpstreamKey> {
        match self {
            Self::Both { new: key, .. } | Self::Added(key) => Some(key),
            Self::Removed(_) => None,
        }
    }

    /// Returns whether the two versions differ in anything that is simulated for the main route to
    /// this upstream, or in the health checks and hooks that its scenario does not show.
    pub fn differs(&self, old: &ConfigFiles, new: &ConfigFiles) -> bool {
        let summary =
            |config: &ConfigFiles, id: Option<BackendId>| Some(Summary::new(config.upstream(id?)?));
        let [old_id, new_id] = self.ids(old, new);
        summary(old, old_id) != summary(new, new_id)
    }

    /// Returns the ID of the upstream in the old and in the new version. The route of both is the main
    /// one of the old version if it still exists, so that a route added above it is not taken for it.
    pub fn ids(&self, old: &ConfigFiles, new: &ConfigFiles) -> [Option<BackendId>; 2] {
        let [old_id, mut new_id] = [(old, self.old_key()), (new, self.new_key())]
            .map(|(config, key)| config.id_of(find(config, key?)?));
        if let (Some(old_id), Some(id)) = (old_id, &mut new_id)
            && let Some(main) = routes(old, old_id).first()
            && let Some(position) = routes(new, *id).iter().position(|it| it.name == main.name)
            && routes(new, *id)[position].settings != routes(new, *id)[0].settings
        {
            *id = id.with_route(position);
        }
        [old_id, new_id]
    }
}

/// Returns all routes to the upstream of `id`.
fn routes(config: &ConfigFiles, id: BackendId) -> &[RouteEntry] {
    let upstream = config.upstream(id.main_route());
    upstream.map_or(&[], |it| &it.routes)
}

/// What distinguishes the new version of a backend or a route from the old one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Difference {
    /// Nothing that lbsim reads.
    None,
    /// Its settings, so both versions are simulated.
    Settings,
    /// Only the settings of the upstream behind this route. They are simulated with the main route.
    Upstream,
    /// The route is new. The main route of the old version stands in for it.
    NewRoute,
    /// The backend is new. The main backend of the old version stands in for it.
    NewBackend,
}

/// A route in two versions of a configuration.
pub struct RouteMatch {
    pub old: BackendId,
    pub new: BackendId,
    pub difference: Difference,
}

impl RouteMatch {
    /// Matches the routes to one upstream, and returns those that the comparison of its main routes
    /// does not cover. Of the routes that change in the same way, it returns the first.
    pub fn find_all([old, new]: [(&ConfigFiles, BackendId); 2]) -> Vec<Self> {
        let [old_routes, new_routes] = [old, new].map(|(config, id)| routes(config, id));
        let (Some(old_main), Some(new_main)) = (old_routes.first(), new_routes.get(new.1.route))
        else {
            return Vec::new();
        };
        let mut removed: Vec<usize> = (0..old_routes.len()).collect();
        removed.retain(|it| {
            new_routes
                .iter()
                .all(|new| new.name != old_routes[*it].name)
        });
        let mut covered = vec![(Some(&old_main.settings), &new_main.settings)];
        let mut matches = Vec::new();
        for (position, route) in new_routes.iter().enumerate() {
            if position == new.1.route {
                continue;
            }
            let is_alike = |it: &usize| old_routes[*it].settings == route.settings;
            let namesakes = (0..old_routes.len()).filter(|it| old_routes[*it].name == route.name);
            let mut predecessor = namesakes.min_by_key(|it| !is_alike(it));
            if predecessor.is_none()
                && let Some(renamed) = removed.iter().position(is_alike)
            {
                predecessor = Some(removed.remove(renamed));
            } else if predecessor.is_none() && route.is_inherited {
                predecessor = (0..old_routes.len()).find(is_alike);
            }
            let old_settings = predecessor.map(|it| &old_routes[it].settings);
            if covered.contains(&(old_settings, &route.settings)) {
                continue;
            }
            covered.push((old_settings, &route.settings));
            let old_id = old.1.with_route(predecessor.unwrap_or(0));
            let new_id = new.1.with_route(position);
            let [before, after] = [(old.0, old_id), (new.0, new_id)]
                .map(|(config, id)| config.upstream(id).and_then(back_tier_settings));
            let difference = match old_settings {
                None => Difference::NewRoute,
                Some(_) if before == after => continue,
                Some(settings) if *settings == route.settings => Difference::Upstream,
                Some(_) => Difference::Settings,
            };
            matches.push(Self {
                old: old_id,
                new: new_id,
                difference,
            });
        }
        matches
    }
}

/// Everything about one route to an upstream that a comparison judges.
#[derive(PartialEq)]
pub(super) struct Summary {
    /// The simulated settings of each tier. `None` if the upstream cannot be imported.
    tiers: Option<Vec<Table>>,
    unchecked_servers: usize,
    /// Whether the pods have a readiness probe, and how many of their containers lack a hook.
    pods: Option<(bool, usize)>,
}

impl Summary {
    pub fn new(upstream: &Upstream) -> Self {
        let facts = upstream.facts();
        Self {
            tiers: tier_settings(upstream),
            unchecked_servers: facts.unchecked_servers.len(),
            pods: (facts.pods).map(|it| (it.has_readiness_probe, it.containers_without_hook)),
        }
    }
}

fn tier_settings(upstream: &Upstream) -> Option<Vec<Table>> {
    let front = upstream.import_front_tier().ok()?.map(without_name);
    Some(
        std::iter::once(back_tier_settings(upstream)?)
            .chain(front)
            .collect(),
    )
}

/// Returns the simulated settings of `upstream` without its front tier.
fn back_tier_settings(upstream: &Upstream) -> Option<Table> {
    upstream.to_scenario().ok().map(without_name)
}

fn without_name(mut imported: ImportedScenario) -> Table {
    imported.settings.remove("name");
    imported.settings
}

/// Returns the upstream that has `key`. Of several, it returns the one that an import selects.
pub(super) fn find<'c>(config: &'c ConfigFiles, key: &UpstreamKey) -> Option<&'c Upstream> {
    let named = config.upstreams().iter().filter(|it| it.key() == *key);
    named
        .rev()
        .max_by_key(|it| (it.size() > 0, it.is_default, it.size()))
}

fn with_servers(config: &ConfigFiles) -> impl Iterator<Item = &Upstream> + Clone {
    config.upstreams().iter().filter(|it| it.size() > 0)
}

/// Returns the upstream of `new` that takes the requests of `upstream`, which belongs to `old`.
fn find_successor<'c>(
    upstream: &Upstream,
    old: &ConfigFiles,
    new: &'c ConfigFiles,
) -> Option<&'c Upstream> {
    let namesake = find(new, &upstream.key());
    if upstream.is_default && !namesake.is_some_and(|it| it.is_default) {
        let was_default = |key| find(old, &key).is_some_and(|it| it.is_default);
        let new_default = with_servers(new).find(|it| it.is_default && !was_default(it.key()));
        if new_default.is_some() {
            return new_default;
        }
    }
    namesake.or_else(|| {
        let added: Vec<_> = with_servers(new)
            .filter(|it| find(old, &it.key()).is_none())
            .collect();
        let removed = with_servers(old).filter(|it| find(new, &it.key()).is_none());
        match added[..] {
            [only] if removed.count() == 1 => Some(only),
            _ => added.into_iter().find(|it| share_a_server(it, upstream)),
        }
    })
}

fn share_a_server(first: &Upstream, second: &Upstream) -> bool {
    first.servers.iter().any(|server| {
        let mut others = second.servers.iter();
        others.any(|other| (&other.name, &other.address) == (&server.name, &server.address))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Builds an HAProxy configuration. Each backend has a name and the port of its server.
    fn config(default: &str, backends: &[(&str, u16)]) -> ConfigFiles {
        let backends = backends
            .iter()
            .map(|(name, port)| format!("backend {name}\n  server s 192.0.2.1:{port}\n"));
        let text = format!("frontend web\n  bind :80\n  default_backend {default}\n")
            + &backends.collect::<Vec<_>>().concat();
        let parsed = ConfigFiles::parse_one("haproxy.cfg", &text);
        parsed.expect("HAProxy").expect("valid")
    }

    #[test]
    fn an_upstream_is_matched_with_the_one_that_takes_its_requests() {
        let old = config("a", &[("a", 1), ("b", 2)]);
        for (default, backends, expected) in [
            ("a", &[("b", 2), ("a", 1)][..], "a>a b>b"),
            ("a", &[("a", 1)], "a>a b>"),
            ("a", &[("a", 1), ("b", 2), ("c", 3)], "a>a b>b >c"),
            ("a", &[("a", 1), ("c", 3)], "a>a b>c"),
            ("a", &[("a", 1), ("c", 3), ("d", 2)], "a>a b>d >c"),
            ("b", &[("a", 1), ("b", 2)], "a>b b>b a>a"),
            ("b", &[("b", 2)], "a>b b>b"),
        ] {
            let new = config(default, backends);
            let matches = UpstreamMatch::find_all(&old, &new);
            let names = matches.iter().map(|it| {
                let keys = [it.old_key(), it.new_key()];
                keys.map(|key| key.map_or("", |it| &it.name)).join(">")
            });
            assert_eq!(names.collect::<Vec<_>>().join(" "), expected);
            // A backend that becomes the default also gets the settings of the frontend.
            for it in matches.iter().filter(|_| default == "a") {
                let is_one_sided = !matches!(it, UpstreamMatch::Both { .. });
                assert_eq!(it.differs(&old, &new), is_one_sided, "{it:?}");
            }
        }
    }

    #[test]
    fn a_stream_upstream_is_not_taken_for_the_http_upstream_of_the_same_name() {
        let with = |setting: &str| {
            let upstream = "upstream app { server 192.0.2.1:80; server 192.0.2.2:80; }";
            let text = format!(
                "http {{ {upstream} server {{ location / {{ proxy_pass http://app; }} }} }}\n\
                 stream {{ {upstream} server {{ proxy_pass app; {setting} }} }}\n"
            );
            let parsed = ConfigFiles::parse_one("nginx.conf", &text);
            parsed.expect("NGINX").expect("valid")
        };
        let (old, new) = (with(""), with("proxy_next_upstream off;"));
        let matches = UpstreamMatch::find_all(&old, &new);
        let differences: Vec<_> = matches.iter().map(|it| it.differs(&old, &new)).collect();
        assert_eq!(differences, [false, true]);
    }
}
