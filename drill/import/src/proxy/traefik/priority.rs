//! Decides which routers for `/` lose their requests to another one.
//!
//! Source: Traefik's documentation, "Rules & Priority".

use super::compose::Container;
use super::config::{Config, Definition, ROUTERS};
use super::rule::{matches_root, root_hosts};

/// A router whose rule matches `/`.
#[expect(clippy::struct_excessive_bools, reason = "they are independent")]
struct RootRouter<'c> {
    /// The stated priority, or else the length of the rule.
    priority: i64,
    is_priority_stated: bool,
    /// Empty if it matches every host.
    hosts: Vec<String>,
    /// Empty if it uses every entry point.
    entry_points: Vec<&'c str>,
    is_tls: bool,
    /// Whether its rule names a single path, so that it leaves the other paths to other routers.
    has_exact_path: bool,
    /// Whether it leads to a service in the files, as opposed to Traefik's dashboard.
    has_service: bool,
    /// Whether a container defines it that does not start by default.
    has_profiles: bool,
}

/// Returns whether `outer` includes all of `inner`. An empty list stands for everything.
fn includes<T: PartialEq>(outer: &[T], inner: &[T]) -> bool {
    outer.is_empty() || !inner.is_empty() && inner.iter().all(|it| outer.contains(it))
}

impl<'c> RootRouter<'c> {
    fn new(router: &'c Definition, config: &Config) -> Option<Self> {
        let rule = Some(router.body.text_at("rule")).filter(|rule| matches_root(rule))?;
        let stated = router.body.text_at("priority").parse().ok();
        let stated = stated.filter(|priority| *priority != 0);
        Some(Self {
            priority: stated.unwrap_or_else(|| i64::try_from(rule.len()).unwrap_or(i64::MAX)),
            is_priority_stated: stated.is_some(),
            // A router without a rule gets one that matches a host of its own.
            hosts: if rule.is_empty() {
                vec![router.name.clone()]
            } else {
                root_hosts(rule)
            },
            entry_points: router.body.words_at("entryPoints").collect(),
            is_tls: router.body.get("tls").is_some(),
            has_exact_path: rule.replace("!Path(", "").contains("Path("),
            has_service: config.targets(router).iter().any(|(it, _)| it.is_some()),
            has_profiles: config
                .container_of(router)
                .is_some_and(Container::has_profiles),
        })
    }

    fn outranks(&self, other: &Self) -> bool {
        if self.has_profiles != other.has_profiles {
            return other.has_profiles && self.has_service;
        }
        // A router for every host that is placed below the others is meant for the leftovers.
        let is_catch_all = other.hosts.is_empty() && other.is_priority_stated && self.has_service;
        self.priority > other.priority
            && !self.has_exact_path
            && self.is_tls == other.is_tls
            && includes(&self.entry_points, &other.entry_points)
            && (is_catch_all || includes(&self.hosts, &other.hosts))
    }
}

/// Returns for each router of `config` whether another one takes its requests for `/`.
pub(super) fn find_outranked(config: &Config) -> Vec<bool> {
    let routers = config.all(ROUTERS).map(|it| RootRouter::new(it, config));
    let routers: Vec<Option<RootRouter<'_>>> = routers.collect();
    let is_outranked = |router| routers.iter().flatten().any(|it| it.outranks(router));
    routers
        .iter()
        .map(|it| it.as_ref().is_some_and(is_outranked))
        .collect()
}
