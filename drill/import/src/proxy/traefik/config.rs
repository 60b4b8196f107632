//! The routers, services, middlewares and transports of one Traefik, and their references.

use std::collections::{BTreeMap, BTreeSet};

use sim_core::UserError;

use super::compose::{self, Container};
use super::priority::find_outranked;
use super::rule::matches_root;
use super::setting::Setting;
use crate::SourceFile;
use crate::proxy::BrokenRoute;

pub(super) const ROUTERS: &str = "routers";
pub(super) const SERVICES: &str = "services";
pub(super) const MIDDLEWARES: &str = "middlewares";
pub(super) const TRANSPORTS: &str = "serversTransports";
/// The provider of everything that labels define.
pub(super) const DOCKER: &str = "docker";
/// Maximum nesting of chains and of weighted services. It also ends cycles, which Traefik rejects.
const MAX_NESTING: usize = 8;
/// Maximum number of middlewares or services that one router leads to. Nested references could
/// otherwise multiply without bounds.
const MAX_REFERENCES: usize = 1_000;

/// The whole configuration of one Traefik.
#[derive(Default)]
pub struct Config {
    /// The static configuration, from a file, flags or environment variables.
    pub(super) options: Setting,
    /// The numbers of the oldest version of Traefik that a Compose file names, such as `[3, 1]`.
    pub(super) version: Option<Vec<u32>>,
    definitions: Vec<Definition>,
    /// The position of the first definition with each section, name and provider.
    positions: BTreeMap<(&'static str, String, String), usize>,
    pub(super) containers: Vec<Container>,
    /// The TCP and UDP services, which are not simulated.
    pub(super) other_services: Vec<Setting>,
}

/// A router, a service, a middleware or a transport. Several containers can define the same one.
pub(super) struct Definition {
    /// The key below `http`, such as [`ROUTERS`].
    pub section: &'static str,
    /// The name without the provider.
    pub name: String,
    pub provider: String,
    pub origin: Origin,
    pub body: Setting,
    /// Whether this is a router whose requests for `/` go to another router.
    pub is_outranked: bool,
}

/// Where a [`Definition`] is written.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Origin {
    /// The file of the file provider with this name.
    File(String),
    /// The labels of the Compose service with this name.
    Container(String),
    /// The output of Traefik's API, which cannot be edited.
    Api,
}

/// A middleware that requests pass through.
#[derive(Clone, Copy)]
pub(super) struct Step<'c> {
    /// The name as it is referenced.
    pub reference: &'c str,
    /// The setting that has the reference.
    pub referrer: &'c Setting,
    /// `None` if the files do not define it.
    pub middleware: Option<&'c Definition>,
}

/// The parts of the configuration that decide how one service is balanced.
pub struct ServiceSettings<'c> {
    /// The `loadBalancer` of the service.
    pub load_balancer: &'c Setting,
    /// The middlewares of the simulated router, in order. Each is a table with one entry.
    pub middlewares: Vec<&'c Setting>,
    /// The service's `serversTransport`, or else the default one.
    pub transport: Option<&'c Setting>,
    /// The other tables that apply to its requests: the entry points, the simulated router, the
    /// service that the router names, and the service itself.
    pub scopes: Vec<&'c Setting>,
    /// The number of routers that send requests to the service.
    pub router_count: usize,
    /// Whether a middleware of the simulated router is not in the files.
    pub lacks_middleware: bool,
}

impl Definition {
    /// Returns whether both define the same thing, possibly on different containers.
    pub fn is_same(&self, other: &Self) -> bool {
        (self.section, &self.name, &self.provider) == (other.section, &other.name, &other.provider)
    }
}

impl Config {
    /// Parses static and dynamic configuration files and Compose files.
    ///
    /// # Errors
    ///
    /// Fails if a file is malformed.
    pub fn parse(files: &[SourceFile]) -> Result<Self, UserError> {
        let mut config = Self::default();
        for file in files.iter().filter(|file| !compose::recognizes(file)) {
            let root = Setting::parse(file)?;
            // The API omits the `http` level and appends the provider to names.
            match root.get("http") {
                Some(http) => config.define(http, "file", &Origin::File(file.name().to_owned())),
                None => config.define(&root, "file", &Origin::Api),
            }
            for path in ["tcp.services", "udp.services"] {
                config
                    .other_services
                    .extend_from_slice(root.children_at(path));
            }
            for key in ["entryPoints", "providers", "serversTransport"] {
                if let Some(option) = root.get(key) {
                    let option = option.clone().nest([key].into_iter());
                    config.options.merge(&option);
                }
            }
        }
        compose::read(files, &mut config)?;
        let outranked = find_outranked(&config);
        let definitions = config.definitions.iter_mut();
        for (router, is_outranked) in definitions
            .filter(|it| it.section == ROUTERS)
            .zip(outranked)
        {
            router.is_outranked = is_outranked;
        }
        Ok(config)
    }

    /// Adds the definitions in the table `http`.
    pub(super) fn define(&mut self, http: &Setting, provider: &str, origin: &Origin) {
        for section in [ROUTERS, SERVICES, MIDDLEWARES, TRANSPORTS] {
            for body in http.children_at(section) {
                let (name, provider) = split_reference(&body.key, provider);
                let key = (section, name.to_owned(), provider.to_owned());
                self.positions.entry(key).or_insert(self.definitions.len());
                self.definitions.push(Definition {
                    section,
                    name: name.to_owned(),
                    provider: provider.to_owned(),
                    origin: origin.clone(),
                    body: body.clone(),
                    is_outranked: false,
                });
            }
        }
    }

    pub(super) fn all(&self, section: &'static str) -> impl Iterator<Item = &Definition> {
        let definitions = self.definitions.iter();
        definitions.filter(move |definition| definition.section == section)
    }

    /// Iterates over all definitions of the same thing as `definition`, including itself.
    pub(super) fn copies_of<'c>(
        &'c self,
        definition: &'c Definition,
    ) -> impl Iterator<Item = &'c Definition> {
        self.definitions.iter().filter(|it| it.is_same(definition))
    }

    /// Returns the container whose labels have `definition`.
    pub(super) fn container_of(&self, definition: &Definition) -> Option<&Container> {
        let Origin::Container(name) = &definition.origin else {
            return None;
        };
        self.containers.iter().find(|it| it.name == *name)
    }

    /// Returns the references to a missing service. It skips those to a provider of which the files
    /// have nothing, such as `api@internal`.
    pub(super) fn broken_routes(&self) -> Vec<BrokenRoute> {
        let mut routes = Vec::new();
        for referrer in self.all(ROUTERS).chain(self.all(SERVICES)) {
            let body = &referrer.body;
            let service = body.get("service").map(|it| (&*it.text, &it.location));
            let parts = parts(body)
                .into_iter()
                .map(|(name, _)| (name, &body.location));
            for (reference, location) in parts.chain(service) {
                let (name, provider) = split_reference(reference, &referrer.provider);
                if self.resolve(SERVICES, name, provider).is_none()
                    && provider != "internal"
                    && self.definitions.iter().any(|it| it.provider == provider)
                {
                    routes.push(BrokenRoute {
                        location: location.clone(),
                        target: format!("{name}@{provider}"),
                        is_disabled: false,
                    });
                }
            }
        }
        routes
    }

    /// Looks up a name such as `retry` or `retry@file` that a definition of `provider` uses.
    pub(super) fn resolve(
        &self,
        section: &'static str,
        reference: &str,
        provider: &str,
    ) -> Option<&Definition> {
        let (name, provider) = split_reference(reference, provider);
        let key = (section, name.to_owned(), provider.to_owned());
        Some(&self.definitions[*self.positions.get(&key)?])
    }

    /// Returns the services that have servers, each once, with the name of its upstream. The name
    /// includes the provider only if it is ambiguous.
    pub(super) fn balanced_services(&self) -> Vec<(String, &Definition)> {
        let mut seen = BTreeSet::new();
        let services = self.all(SERVICES).filter(|service| {
            service.body.get("loadBalancer").is_some()
                && seen.insert((&service.name, &service.provider))
        });
        let mut names = BTreeSet::new();
        let named = services.map(|service| {
            if names.insert(&service.name) {
                (service.name.clone(), service)
            } else {
                (format!("{}@{}", service.name, service.provider), service)
            }
        });
        named.collect()
    }

    pub(super) fn service(&self, upstream: &str) -> Option<&Definition> {
        let mut services = self.balanced_services().into_iter();
        services.find_map(|(name, service)| (name == upstream).then_some(service))
    }

    /// Returns the settings of the service that the upstream called `upstream` stands for.
    pub fn settings_of(&self, upstream: &str) -> Option<ServiceSettings<'_>> {
        let service = self.service(upstream)?;
        let routers = self.routers_of(service);
        let steps = self.steps(routers.first().copied(), service);
        let mut scopes = Vec::new();
        if let Some(router) = routers.first() {
            scopes.extend(self.entry_points_of(router).chain([&router.body]));
            let named = self.resolve(SERVICES, router.body.text_at("service"), &router.provider);
            scopes.extend(named.map(|it| &it.body));
        }
        scopes.push(&service.body);
        let mut middlewares: Vec<_> = steps.iter().filter_map(|step| step.middleware).collect();
        // The import makes the same assumption.
        if self.all(ROUTERS).next().is_none() && middlewares.is_empty() {
            middlewares.extend(self.all(MIDDLEWARES));
        }
        Some(ServiceSettings {
            load_balancer: service.body.get("loadBalancer")?,
            middlewares: middlewares.iter().map(|it| &it.body).collect(),
            transport: self.transport_of(service),
            scopes,
            router_count: routers.iter().filter(|it| !self.only_redirects(it)).count(),
            lacks_middleware: steps.iter().any(|step| step.middleware.is_none()),
        })
    }

    /// Returns whether labels define the upstream called `upstream`.
    pub fn is_from_labels(&self, upstream: &str) -> bool {
        let origin = self.service(upstream).map(|service| &service.origin);
        matches!(origin, Some(Origin::Container(_)))
    }

    /// Returns the transport that `service` names, or else the default one. It is `None` if the
    /// files do not define it.
    pub(super) fn transport_of(&self, service: &Definition) -> Option<&Setting> {
        match transport_name(service) {
            None => self.options.get("serversTransport"),
            Some(name) => Some(&self.resolve(TRANSPORTS, name, &service.provider)?.body),
        }
    }

    /// Returns the services that `router` leads to through weighted, mirroring and failover
    /// services, each with its fraction of the requests. It is `None` if the files lack it.
    pub(super) fn targets(&self, router: &Definition) -> Vec<(Option<&Definition>, f64)> {
        let mut targets = Vec::new();
        let first = router.body.text_at("service");
        let mut pending = vec![(first, router.provider.as_str(), 1.0, 0)];
        for _ in 0..MAX_REFERENCES {
            let Some((reference, provider, share, depth)) = pending.pop() else {
                break;
            };
            let service = self.resolve(SERVICES, reference, provider);
            let inner = service.filter(|_| depth < MAX_NESTING);
            let parts = inner.map_or_else(Vec::new, |service| parts(&service.body));
            if parts.is_empty() {
                targets.push((service, share));
            }
            let provider = service.map_or(provider, |service| &service.provider);
            let parts = parts.into_iter();
            pending.extend(parts.map(|(name, part)| (name, provider, share * part, depth + 1)));
        }
        targets
    }

    /// Returns the routers that lead to `service`. The first is the one that is simulated: a router
    /// for `/` if there is one, and not one that only redirects or that another router outranks.
    pub(super) fn routers_of(&self, service: &Definition) -> Vec<&Definition> {
        let is_service = |target: &Definition| target.is_same(service);
        let mut routers: Vec<&Definition> = self.all(ROUTERS).collect();
        routers.retain(|router| {
            let targets = self.targets(router).into_iter();
            targets.filter_map(|(target, _)| target).any(is_service)
        });
        routers.sort_by_cached_key(|router| {
            let is_root = matches_root(router.body.text_at("rule"));
            (self.only_redirects(router), !is_root, router.is_outranked)
        });
        routers
    }

    /// Returns whether `router` sends plain HTTP to HTTPS, so that no request reaches a server.
    pub(super) fn only_redirects(&self, router: &Definition) -> bool {
        let references = router.body.words_at("middlewares");
        let mut middlewares =
            references.filter_map(|name| self.resolve(MIDDLEWARES, name, &router.provider));
        router.body.get("tls").is_none()
            && router.body.words_at("entryPoints").count() == 1
            && middlewares.any(|middleware| middleware.body.get("redirectScheme").is_some())
    }

    /// Iterates over the entry points from which `router` takes requests.
    fn entry_points_of<'c>(&'c self, router: &'c Definition) -> impl Iterator<Item = &'c Setting> {
        let named: Vec<&str> = router.body.words_at("entryPoints").collect();
        let entry_points = self.options.children_at("entryPoints").iter();
        entry_points.filter(move |it| {
            named.is_empty() || named.iter().any(|name| name.eq_ignore_ascii_case(&it.key))
        })
    }

    /// Returns the middlewares between an entry point and the servers of `service`, in order and
    /// with chains expanded.
    pub(super) fn steps<'c>(
        &'c self,
        router: Option<&'c Definition>,
        service: &'c Definition,
    ) -> Vec<Step<'c>> {
        let mut steps = Vec::new();
        if let Some(router) = router {
            // A request enters through one of the entry points.
            let mut lists = self.entry_points_of(router);
            let list = lists.find_map(|entry_point| entry_point.get("http.middlewares"));
            self.expand(list, &router.provider, 0, &mut steps);
        }
        for owner in router.into_iter().chain([service]) {
            let list = owner.body.get("middlewares");
            self.expand(list, &owner.provider, 0, &mut steps);
        }
        steps
    }

    fn expand<'c>(
        &'c self,
        list: Option<&'c Setting>,
        provider: &str,
        depth: usize,
        steps: &mut Vec<Step<'c>>,
    ) {
        let Some(referrer) = list.filter(|_| depth < MAX_NESTING && steps.len() < MAX_REFERENCES)
        else {
            return;
        };
        for reference in referrer.words() {
            let middleware = self.resolve(MIDDLEWARES, reference, provider);
            steps.push(Step {
                reference,
                referrer,
                middleware,
            });
            if let Some(chain) = middleware {
                let list = chain.body.get("chain.middlewares");
                self.expand(list, &chain.provider, depth + 1, steps);
            }
        }
    }
}

/// Returns the name of the transport of `service`, or `None` if it uses the default one.
pub(super) fn transport_name(service: &Definition) -> Option<&str> {
    let name = service.body.text_at("loadBalancer.serversTransport");
    Some(name).filter(|name| !["", "default@internal"].contains(name))
}

/// Splits `name@provider`. The Swarm provider counts as Docker's, because both read labels.
fn split_reference<'r>(reference: &'r str, default_provider: &'r str) -> (&'r str, &'r str) {
    match reference.split_once('@') {
        Some((name, "swarm")) => (name, DOCKER),
        parts => parts.unwrap_or((reference, default_provider)),
    }
}

/// Returns the services that `service` delegates to, each with its fraction of the requests.
fn parts(service: &Setting) -> Vec<(&str, f64)> {
    let weighted = ["weighted.services", "highestRandomWeight.services"];
    let weighted = weighted.iter().flat_map(|path| service.children_at(path));
    let weight = |part: &Setting| f64::from(part.text_at("weight").parse::<u32>().unwrap_or(1));
    let total = weighted.clone().map(weight).sum::<f64>().max(1.0);
    let weighted = weighted.map(|part| (part.text_at("name"), weight(part) / total));
    let others = [
        ("mirroring.service", 1.0),
        ("failover.service", 1.0),
        ("failover.fallback", 0.0),
    ];
    let others = others.map(|(path, share)| (service.text_at(path), share));
    let parts = weighted.chain(others);
    parts.filter(|(name, _)| !name.is_empty()).collect()
}
