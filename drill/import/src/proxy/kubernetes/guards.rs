//! Decides which routes an edit may change.
//!
//! Only one route is simulated, so the failure tests say nothing about a route with fewer retries,
//! or about another workload. Such a route keeps its retries.

use std::collections::{BTreeMap, BTreeSet};

use sim_core::config::SystemId;
use sim_core::util::time::Nanos;

use super::DataPlane;
use super::manifests::Object;
use super::routes::{Backend, Route, Rule, split_host};
use super::target::Target;
use crate::SourceFile;
use crate::proxy::directives::time_ns;
use crate::proxy::{Action, EditError};
use crate::syntax::yaml::{self, Node};

/// The settings that limit the number of retries, with their defaults.
const RETRY_COUNTS: [(&str, u64); 4] = [
    (NGINX_TRIES, 3),
    ("retries.attempts", 2),
    ("retry.attempts", 0),
    ("retry.numRetries", 0),
];
/// The settings that list the failures which are retried, with their defaults.
const RETRY_CONDITIONS: [(&str, &str); 4] = [
    (NGINX_CONDITIONS, "error timeout"),
    ("retries.retryOn", "connect-failure refused-stream"),
    ("retry.codes", ""),
    ("retry.retryOn.triggers", ""),
];
const NGINX_PREFIX: &str = "nginx.ingress.kubernetes.io/";
const NGINX_TRIES: &str = "proxy-next-upstream-tries";
const NGINX_CONDITIONS: &str = "proxy-next-upstream";
const NGINX_DEADLINE: &str = "proxy-next-upstream-timeout";

/// The settings of a route or an edit, by their dotted paths.
#[derive(Default)]
pub struct Settings {
    values: BTreeMap<String, String>,
}

impl Settings {
    /// Returns the settings that `action` sets.
    pub fn of_action(action: &Action) -> Self {
        let Action::Set(text) = action else {
            return Self::default();
        };
        let read = |documents: &[Node<'_>]| {
            let mut settings = Self::default();
            settings.add(documents.first().copied(), "");
            settings
        };
        yaml::read(&SourceFile::new("edit", text), read).unwrap_or_default()
    }

    /// Adds the entries of the mapping `node` at any depth. They replace earlier ones.
    fn add(&mut self, node: Option<Node<'_>>, prefix: &str) {
        for (key, value) in node.into_iter().flat_map(|node| node.entries("")) {
            let path = [prefix, key.trim_start_matches(NGINX_PREFIX)].concat();
            if value.is_mapping() {
                self.add(Some(value), &format!("{path}."));
            } else if !value.is_null() {
                let words: Vec<&str> = value.items("").chain([value]).map(Node::text).collect();
                self.values.insert(path, words.join(" ").trim().to_owned());
            }
        }
    }

    fn get(&self, key: &str) -> Option<&str> {
        self.values.get(key).map(String::as_str)
    }

    /// Returns whether `key` is among the settings.
    fn has(&self, key: &str) -> bool {
        self.values.contains_key(key)
    }

    /// Returns the time after which NGINX stops retrying. Zero, and a value that cannot be read, count
    /// as no limit.
    fn deadline_ns(&self) -> Nanos {
        let limit_ns = self
            .get(NGINX_DEADLINE)
            .and_then(|it| time_ns(it, SystemId::Kubernetes));
        limit_ns.filter(|it| *it > 0).unwrap_or(Nanos::MAX)
    }

    fn count(&self, key: &str, default: u64) -> u64 {
        match self.get(key).map_or(default, |it| it.parse().unwrap_or(0)) {
            0 if key == NGINX_TRIES => u64::MAX,
            count => count,
        }
    }

    fn conditions<'s>(&'s self, key: &str, default: &'s str) -> BTreeSet<&'s str> {
        let words = self.get(key).unwrap_or(default).split([' ', ',']);
        words.filter(|word| !matches!(*word, "" | "off")).collect()
    }

    /// Returns whether a retry setting that `written` has allows more in `self` than in `other`.
    fn retries_more(&self, other: &Self, written: impl Fn(&str) -> bool) -> bool {
        let has_more = |&(key, default): &(&str, u64)| {
            written(key) && self.count(key, default) > other.count(key, default)
        };
        let has_other = |&(key, default): &(&str, &str)| {
            let [new, old] = [self, other].map(|it| it.conditions(key, default));
            written(key) && !new.is_subset(&old)
        };
        let [new_ns, old_ns] = [self, other].map(Self::deadline_ns);
        RETRY_COUNTS.iter().any(has_more)
            || RETRY_CONDITIONS.iter().any(has_other)
            || written(NGINX_DEADLINE) && new_ns > old_ns
    }

    fn has_retries_off(&self) -> bool {
        let is_off = |&(key, _): &(&str, u64)| {
            self.get(key) == Some(if key == NGINX_TRIES { "1" } else { "0" })
        };
        self.get(NGINX_CONDITIONS) == Some("off") || RETRY_COUNTS.iter().any(is_off)
    }

    fn retries_non_idempotent(&self) -> bool {
        self.get("retry-non-idempotent") == Some("true")
            || self.values.values().any(|it| it.contains("non_idempotent"))
    }

    /// Returns why these settings must not be changed to `new`, if there is a reason.
    fn reason_to_keep(&self, new: &Self, simulated: &Self) -> Option<&'static str> {
        if !new.retries_more(self, |key| new.has(key)) {
            None
        } else if self.has_retries_off() && !simulated.has_retries_off() {
            Some("the route switches retries off")
        } else if self.retries_non_idempotent() {
            Some("with `non_idempotent`, more retries would run a POST again")
        } else {
            let has_fewer = simulated.retries_more(self, |_| true);
            has_fewer.then_some("the route has fewer retries than the simulated one")
        }
    }

    /// Returns whether these settings may be changed to `new`.
    ///
    /// # Errors
    ///
    /// Fails if the `simulated` settings must stay, because the edit would then have no effect.
    pub fn may_become(&self, new: &Self, simulated: &Self) -> Result<bool, EditError> {
        match simulated.reason_to_keep(new, simulated) {
            Some(reason) => Err(EditError::Unsafe(reason)),
            None => Ok(self.reason_to_keep(new, simulated).is_none()),
        }
    }
}

impl<'a> Target<'a> {
    /// Returns the settings that apply to `route`, including those that it inherits.
    pub fn settings_of(&self, route: &Route<'a>, plane: DataPlane) -> Settings {
        let mut settings = Settings::default();
        let object = route.object;
        for config in self.controller_configs(plane) {
            settings.add(config.node.get("data"), "");
        }
        if plane == DataPlane::EnvoyGateway {
            for policy in self.backend_policies(route) {
                settings.add(policy.node.get("spec"), "");
            }
        }
        if plane == DataPlane::Istio && !route.has_retry_policy() {
            self.add_mesh_retries(&mut settings);
        }
        settings.add(object.node.get("metadata.annotations"), "");
        settings.add(route.node(), "");
        settings
    }

    /// Adds the number of retries that Istio's mesh configuration sets.
    fn add_mesh_retries(&self, settings: &mut Settings) {
        let mesh = self.mesh_config();
        let attempts = mesh.and_then(|mesh| Some(mesh.retries()?.attempts));
        let entry = attempts.map(|it| ("retries.attempts".to_owned(), it.to_string()));
        settings.values.extend(entry);
    }
}

/// The workloads of all manifests, divided by whether an edit is meant for them.
pub struct Workloads<'w, 'a> {
    pub edited: &'w [Target<'a>],
    pub others: Vec<&'w Target<'a>>,
}

impl<'a> Workloads<'_, 'a> {
    /// Fails if the Service at `host`, which is written in `referrer`, selects other pods too.
    pub fn check_host(&self, host: &str, referrer: &Object<'_>) -> Result<(), EditError> {
        if self.others.iter().any(|it| it.has_host(host, referrer)) {
            return Err(EditError::Unsafe(
                "the `selector` of the Service also matches another workload",
            ));
        }
        Ok(())
    }

    /// Fails if `route` also sends requests to another workload.
    pub fn check_rule(&self, route: &Route<'_>) -> Result<(), EditError> {
        if self.is_shared(route) {
            return Err(EditError::Unsafe("the rule also serves another workload"));
        }
        Ok(())
    }

    /// Fails if any rule of `object` sends requests to another workload.
    pub fn check_object(&self, object: &Object<'a>) -> Result<(), EditError> {
        let routes = Route::all(self.edited[0].manifests);
        let mut rules = routes.iter().filter(|it| it.object.index == object.index);
        if !rules.any(|route| self.is_shared(route)) {
            return Ok(());
        }
        Err(EditError::Unsafe(if object.kind == "Ingress" {
            "the annotations of the Ingress also apply to another workload"
        } else {
            "the BackendTrafficPolicy would also apply to another workload"
        }))
    }

    fn is_shared(&self, route: &Route<'_>) -> bool {
        let is_foreign = |backend: &Backend<'_>| {
            // An ALB's Ingress names a redirect or a fixed response as if it were a Service.
            let action = format!("alb.ingress.kubernetes.io/actions.{}", backend.service);
            let action = route.object.annotation(&action);
            let is_forwarded = action.is_none_or(|action| action.contains("forward"));
            let is_edited = self.edited.iter().any(|it| it.is_behind(backend));
            is_forwarded && (!is_edited || self.others.iter().any(|it| it.is_behind(backend)))
        };
        let leaves_cluster = matches!(route.rule, Rule::Istio(_, rule)
            if rule.route.iter().any(|it| split_host(&it.destination.host, route.object).is_none()));
        leaves_cluster || route.backends.iter().any(is_foreign)
    }
}
