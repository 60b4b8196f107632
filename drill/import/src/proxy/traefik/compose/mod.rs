//! Reads Docker Compose files as Traefik's Docker and Swarm providers see their containers.
//!
//! Source: `pkg/provider/docker/config.go` in Traefik, and the Compose specification.

mod service;
mod variables;

pub(super) use self::service::{Label, Service, ordered};
use sim_core::UserError;

use super::config::{Config, DOCKER, Origin, ROUTERS, SERVICES};
use super::setting::Setting;
use crate::proxy::{Directive, ServerEntry, Upstream};
use crate::syntax::yaml::{self, Node};
use crate::{Diagnostic, DiagnosticKind, Location, SourceFile};

/// The keys that a Compose file can have at its top level, besides extensions (`x-`).
const TOP_LEVEL_KEYS: [&str; 9] = [
    "services", "version", "name", "networks", "volumes", "configs", "secrets", "include", "models",
];
/// Where the images of the proxies expect their configuration.
const PROXY_DIRECTORIES: [&str; 6] = [
    "/etc/nginx",
    "/usr/local/etc/haproxy",
    "/etc/haproxy",
    "/etc/envoy",
    "/etc/caddy",
    "/etc/traefik",
];

/// A Compose service, after all files have been merged.
pub(super) struct Container {
    pub name: String,
    location: Location,
    /// The number of replicas, or `None` if the files do not determine it.
    replicas: Option<u32>,
    /// The line of `profiles`, if the service does not start by default.
    profiles: Option<Location>,
    /// Whether Traefik's labels are under `deploy`, where the Swarm provider reads them.
    is_swarm: bool,
    /// Whether it has Traefik labels, but `traefik.enable` hides it.
    is_disabled: bool,
    health_check: Vec<Directive>,
    /// Settings that affect the traffic to the container, but are not simulated.
    others: Vec<Directive>,
    /// The files and directories on the host that are mounted as the configuration of a proxy.
    proxy_files: Vec<String>,
}

pub(super) fn recognizes(file: &SourceFile) -> bool {
    let text = file.content();
    let is_compose = |documents: &[Node<'_>]| {
        documents.first().is_some_and(|root| {
            let is_known = |key: &str| TOP_LEVEL_KEYS.contains(&key) || key.starts_with("x-");
            let mut services = root.entries("services").peekable();
            root.entries("").all(|(key, _)| is_known(key))
                && services.peek().is_some()
                && services.all(|(_, it)| it.is_mapping() && it.get("loadBalancer").is_none())
        })
    };
    let looks_like_compose = || text.contains("image:") && !text.contains("{{");
    text.lines().any(|line| line.starts_with("services:"))
        && yaml::read(file, is_compose).unwrap_or_else(|_| looks_like_compose())
}

/// Adds Traefik's flags, the containers and their labels in the Compose files among `files`.
pub(super) fn read(files: &[SourceFile], config: &mut Config) -> Result<(), UserError> {
    yaml::read_all(&ordered(files), |documents| {
        let mut services = Service::merge_all(documents);
        // The first definition of a name applies, so it must be one that starts by default.
        services.sort_by_key(|service| service.profiles().is_some());
        for proxy in services.iter().filter(|service| service.is_traefik()) {
            proxy.read_options(&mut config.options);
        }
        config.version = services.iter().filter_map(Service::traefik_version).min();
        for service in &services {
            read_service(service, config);
        }
    })
}

fn read_service(service: &Service<'_>, config: &mut Config) {
    let (labels, mut tree) = (service.labels(), Setting::default());
    for label in &labels {
        tree.insert(&label.key, &label.value, &label.node.key_location());
    }
    let is_exposed_by_default = ["docker", "swarm"].iter().all(|provider| {
        let path = format!("providers.{provider}.exposedByDefault");
        !is_false(config.options.text_at(&path))
    });
    let is_enabled = tree.get("traefik.enable");
    let is_enabled = is_enabled.map_or(is_exposed_by_default, |it| !is_false(&it.text));
    let has_other_protocol = ["traefik.tcp", "traefik.udp"].map(|it| tree.get(it).is_some());
    let is_http = tree.get("traefik.http").is_some()
        || (!labels.is_empty() && !has_other_protocol.contains(&true));
    if is_enabled && is_http {
        let mut http = tree.get("traefik.http").cloned().unwrap_or_default();
        add_defaults(&mut http, service);
        config.define(&http, DOCKER, &Origin::Container(service.name.to_owned()));
    }
    let others = ["deploy.update_config", "extends.file"].map(|key| {
        let location = service.get(key)?.key_location();
        let text = format!("container.{key}");
        Some(Directive::new(location, text))
    });
    config.containers.push(Container {
        name: service.name.to_owned(),
        location: service.location(),
        replicas: service.replicas(),
        profiles: service.profiles(),
        is_swarm: labels.iter().any(|label| label.is_under_deploy),
        is_disabled: is_http && !is_enabled,
        health_check: service.health_check(),
        others: others.into_iter().flatten().collect(),
        proxy_files: service.mounts_in(&PROXY_DIRECTORIES),
    });
}

fn is_false(text: &str) -> bool {
    text.eq_ignore_ascii_case("false") || text == "0"
}

/// Adds the service and the router that Traefik creates for a container whose labels lack them.
fn add_defaults(http: &mut Setting, container: &Service<'_>) {
    let location = container.location();
    let empty = || Setting {
        location: location.clone(),
        ..Setting::default()
    };
    // Traefik's own labels usually only expose its dashboard or define middlewares.
    if http.children_at(SERVICES).is_empty() && !container.is_traefik() {
        http.merge(&empty().nest([SERVICES, container.name, "loadbalancer"].into_iter()));
    }
    let [service] = http.children_at(SERVICES) else {
        return;
    };
    let name = service.key.clone();
    if http.children_at(ROUTERS).is_empty() {
        http.merge(&empty().nest([ROUTERS, container.name].into_iter()));
    }
    let sections = http.children.iter_mut();
    let sections = sections.filter(|section| section.key.eq_ignore_ascii_case(ROUTERS));
    for router in sections.flat_map(|section| &mut section.children) {
        if router.get("service").is_none() {
            router.insert("service", &name, &location);
        }
    }
}

impl Container {
    /// Returns whether the container starts only if a profile is enabled.
    pub const fn has_profiles(&self) -> bool {
        self.profiles.is_some()
    }

    /// Returns the warning about `profiles`, if the container has any. `is_counted` says whether
    /// the container is simulated.
    pub fn warn_about_profiles(&self, is_counted: bool) -> Option<Diagnostic> {
        let location = self.profiles.as_ref()?;
        Some(if is_counted {
            let message = "this container does not start by default; lbsim assumes that one of \
                           its `profiles` is enabled";
            Diagnostic::at(DiagnosticKind::Approximated, location, message)
        } else {
            let message = "this container has `profiles`, so it does not start by default and is \
                           not counted";
            Diagnostic::at(DiagnosticKind::NotSimulated, location, message)
                .with_help("if it runs, add its replicas to `servers.N.count`")
        })
    }

    /// Adds the replicas of this container to the upstream of `service`, which its labels define.
    pub fn add_to(&self, upstream: &mut Upstream, service: &Setting, config: &Config) {
        let server = service.get("loadBalancer.server");
        let port = service.text_at("loadBalancer.server.port");
        if upstream.servers.is_empty() {
            self.add_shared_directives(upstream, service, config);
        }
        if self.replicas.is_none() {
            upstream.count_hint =
                Some("import the output of `docker compose config`, or set the number of replicas");
        }
        upstream.servers.push(ServerEntry {
            name: self.name.clone(),
            // The name of a container is not a host name that DNS could resolve to several.
            address: format!(":{port}"),
            count: self.replicas.unwrap_or(crate::proxy::ASSUMED_SERVERS),
            directives: server.map_or_else(Vec::new, |it| it.to_directives("server")),
            ..ServerEntry::default()
        });
    }

    fn add_shared_directives(&self, upstream: &mut Upstream, service: &Setting, config: &Config) {
        let is_swarm = self.is_swarm || config.options.get("providers.swarm").is_some();
        let provider = if is_swarm { "swarm" } else { DOCKER };
        upstream.directives.push(Directive::new(
            self.location.clone(),
            format!("providers.{provider}"),
        ));
        let delay = if is_swarm {
            "providers.swarm.refreshSeconds"
        } else {
            "providers.providersThrottleDuration"
        };
        let delay = config.options.get(delay).map(|it| it.to_directives(delay));
        upstream.directives.extend(delay.into_iter().flatten());
        upstream.directives.extend(self.others.iter().cloned());
        if service.get("loadBalancer.healthCheck").is_none() {
            upstream
                .directives
                .extend(self.health_check.iter().cloned());
        } else if let Some(check) = self.health_check.first() {
            let message = "the container's `healthcheck` is not simulated, only Traefik's own";
            let warning = Diagnostic::at(DiagnosticKind::NotSimulated, &check.location, message);
            upstream.warnings.push(warning);
        }
    }
}

/// Returns the error for a Compose file in which Traefik finds no service.
pub(super) fn explain_missing_labels(config: &Config, file: &SourceFile) -> UserError {
    let containers = || config.containers.iter();
    let files: Vec<&str> = (containers().flat_map(|it| &it.proxy_files))
        .map(String::as_str)
        .collect();
    let help = if !files.is_empty() {
        format!(
            "import the proxy's configuration instead: {}",
            files.join(" ")
        )
    } else if containers().any(|container| container.is_disabled) {
        "set the label `traefik.enable=true` on the service to import".to_owned()
    } else {
        "import the configuration file of the load balancer instead".to_owned()
    };
    UserError::new("no service of this Compose file is exposed by Traefik labels")
        .in_file(file.name())
        .with_help(help)
}
