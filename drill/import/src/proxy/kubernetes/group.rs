//! Groups the workloads that share the same requests, and counts their pods.

use std::cmp::Reverse;

use super::manifests::{Manifests, Resource};
use super::routes::Route;
use super::specs::ServiceSpec;
use super::target::Target;
use crate::DiagnosticKind::{Approximated, NotSimulated, Note};
use crate::proxy::{Place, ServerEntry, Upstream};
use crate::{Diagnostic, sanitize_name};

/// The simulated fields in which the workloads of a group can differ.
const POD_SETTINGS: [(Place, &str); 7] = [
    (Place::Container, "readinessProbe"),
    (Place::Container, "livenessProbe"),
    (Place::Container, "lifecycle.preStop"),
    (Place::Container, "resources.limits.cpu"),
    (Place::Pod, "terminationGracePeriodSeconds"),
    (Place::Workload, "strategy"),
    (Place::Workload, "minReadySeconds"),
];

/// The workloads that make up one upstream: a single one, those behind the same Service, or those
/// among which a route splits its traffic, such as a stable version and its canary.
#[derive(Clone)]
pub struct Group<'a> {
    /// The first one provides the settings.
    pub targets: Vec<Target<'a>>,
    /// The route that splits the traffic.
    split: Option<&'a Route<'a>>,
    /// The pods among which the requests are balanced, unless a route splits them.
    pool: Option<Pool<'a>>,
}

/// The pods that a Service selects, or one subset of them.
#[derive(Clone, Copy)]
struct Pool<'a> {
    service: &'a Resource<'a, ServiceSpec>,
    /// The name of a subset in a DestinationRule, or empty.
    subset: &'a str,
}

impl PartialEq for Pool<'_> {
    fn eq(&self, other: &Self) -> bool {
        (self.service.index, self.subset) == (other.service.index, other.subset)
    }
}

impl<'a> Pool<'a> {
    /// Returns the pool through which `target` gets its main traffic. If several are equally
    /// likely, it is the one with the most of `all` workloads.
    fn of(target: &Target<'a>, all: &[Target<'a>]) -> Option<Self> {
        let services = || target.services.iter().copied();
        let size = |pool: &Self| all.iter().filter(|it| pool.contains(it)).count();
        let pool = if let Some(first) = target.routes.first() {
            let routes = target.routes.iter();
            let main_routes = routes.filter(|route| route.order() == first.order());
            let pools = main_routes.filter_map(|route| {
                let backend = target.backend_in(route)?;
                let service = services().find(|it| it.name() == backend.service)?;
                let subset = backend.subset;
                Some(Self { service, subset })
            });
            pools.rev().max_by_key(size)
        } else {
            let pools = services().map(|service| Self {
                service,
                subset: "",
            });
            // A shared Service that is headless or only for metrics rarely carries requests.
            pools.rev().max_by_key(|pool| {
                let spec = &pool.service.spec;
                (
                    matches!(&*spec.r#type, "LoadBalancer" | "NodePort"),
                    spec.cluster_ip.value != "None",
                    spec.ports.iter().any(|port| !port.is_for_metrics()),
                    size(pool),
                )
            })
        };
        let is_unused = target.routes.is_empty() && target.bypass.is_some();
        pool.filter(|pool| pool.contains(target) && !is_unused)
    }

    /// Returns whether `target` has pods in the pool. A Service leaves out the pods that lack its
    /// named `targetPort`.
    fn contains(&self, target: &Target<'a>) -> bool {
        let mut ports = self.service.spec.ports.iter();
        let port = ports.find(|port| !port.is_for_metrics());
        let name = port.and_then(|port| port.target_port.as_ref());
        let has_port = |name: &String| {
            let containers = &target.workload.spec.template.spec.containers;
            let mut ports = containers.iter().flat_map(|container| &container.ports);
            name.parse::<u16>().is_ok() || ports.any(|port| port.name == *name)
        };
        !target.is_stopped()
            && (target.services.iter()).any(|it| it.index == self.service.index)
            && (self.subset.is_empty() || target.is_in_subset(self.subset))
            && name.is_none_or(has_port)
    }
}

impl<'a> Group<'a> {
    /// Returns the group with only those routes of its first workload that are at `positions`.
    pub fn with_routes(&self, positions: &[usize]) -> Self {
        let kept: Vec<_> = positions
            .iter()
            .map(|it| self.targets[0].routes[*it])
            .collect();
        let mut group = self.clone();
        for target in &mut group.targets {
            (target.routes).retain(|route| kept.iter().any(|it| std::ptr::eq(*it, *route)));
        }
        group
    }

    /// Returns the groups of all workloads, in file order.
    pub fn all(manifests: &'a Manifests<'a>, routes: &'a [Route<'a>]) -> Vec<Self> {
        let workloads = manifests.workloads.iter();
        let targets: Vec<_> = workloads
            .map(|workload| Target::new(manifests, routes, workload))
            .collect();
        let mut groups: Vec<Self> = Vec::new();
        for target in &targets {
            let mut splits = target.routes.iter().copied();
            let split = splits.find(|route| route.backends.len() > 1);
            let pool = Pool::of(target, &targets).filter(|_| split.is_none());
            let accepts = |group: &&mut Self| match group.split.zip(split) {
                Some((route, other)) => std::ptr::eq(route, other),
                None => pool.is_some() && group.pool == pool,
            };
            match groups.iter_mut().find(accepts) {
                Some(group) => group.targets.push(target.clone()),
                None => groups.push(Self {
                    targets: vec![target.clone()],
                    split,
                    pool,
                }),
            }
        }
        for group in groups.iter_mut().filter(|it| it.targets.len() > 1) {
            group.put_shared_objects_first();
        }
        groups
    }

    /// Makes one workload of a pool provide the settings, together with the Service and the route
    /// that all workloads share. It is the least protected one, so that a comparison notices if any
    /// of them loses its readiness probe or its `preStop` hook. Among equals, it is the largest.
    fn put_shared_objects_first(&mut self) {
        let Some(Pool { service, .. }) = self.pool else {
            return;
        };
        self.targets.sort_by_key(|it| {
            let protection = (it.main_container().1.readiness().is_some(), it.pre_stop_s());
            (it.replicas() == 0, protection, Reverse(it.replicas()))
        });
        for target in &mut self.targets {
            target.services.sort_by_key(|it| it.index != service.index);
            target.routes.sort_by_key(|route| {
                let is_shared = route.backends.iter().any(|it| it.service == service.name());
                (route.order(), !is_shared)
            });
        }
    }

    /// Returns the names of the workloads in file order, such as `web-a+web-b`.
    pub fn name(&self) -> String {
        join_names(self.targets.iter(), "+")
    }

    /// Returns the names of the single workloads, and of the Services whose requests they get.
    pub fn aliases(&self) -> Vec<String> {
        let names = self.targets.iter().flat_map(|target| {
            let elsewhere = target.bypass.iter().flat_map(|route| &route.backends);
            let services = target.services.iter().map(|service| service.name());
            let services =
                services.filter(move |name| elsewhere.clone().all(|it| it.service != *name));
            services.chain([target.workload.object.name()])
        });
        names.map(str::to_owned).collect()
    }

    /// Returns the first workload whose field at `path` differs from the simulated one.
    pub fn find_difference(&self, place: Place, path: &str) -> Option<&Target<'a>> {
        let simulated = self.targets[0].pod_setting(place, path);
        let mut targets = self.targets.iter();
        targets.find(|target| target.pod_setting(place, path) != simulated)
    }

    /// Sets the servers of `upstream`.
    pub fn read_servers(&self, upstream: &mut Upstream) {
        let first = &self.targets[0];
        first.read_replicas(upstream);
        let location = match (self.split, self.pool) {
            (Some(route), _) => {
                self.read_split(route, upstream);
                route.location()
            }
            (None, Some(pool)) if self.targets.len() > 1 => {
                let count = count_pods(self.targets.iter());
                upstream.servers = first.zoned_servers(count, |listed| listed == count as usize);
                pool.service.location()
            }
            _ => return,
        };
        if self.targets.len() == 1 {
            return;
        }
        let title = first.workload.object.title();
        let message = format!("the probes and the strategy of {title} apply to all pods");
        let note = Diagnostic::at(Note, &location, message);
        upstream.notes.push(note);
        for (place, path) in POD_SETTINGS {
            if let Some(other) = self.find_difference(place, path) {
                let other = &other.workload.object;
                let message = format!(
                    "`{path}` differs in {}; all pods are simulated like those of {title}",
                    other.title()
                );
                upstream.add_warning(Approximated, &other.location(), message, "");
            }
        }
        for target in &self.targets {
            let scaled = target.autoscaler_in(&target.manifests.scaled_objects);
            if let Some(autoscaler) = target.autoscaler().or(scaled) {
                let message =
                    "autoscalers are not simulated if several workloads share the traffic";
                upstream.add_warning(NotSimulated, &autoscaler.location(), message, "");
            }
        }
    }

    /// Makes each backend of a traffic split a weighted zone.
    fn read_split(&self, route: &'a Route<'a>, upstream: &mut Upstream) {
        let (mut weights, mut servers) = (toml::Table::new(), Vec::new());
        for backend in &route.backends {
            let targets = self.targets.iter().filter(|target| {
                let first = target.backend_in(route);
                first.is_some_and(|first| std::ptr::eq(first, backend))
            });
            if targets.clone().next().is_some() {
                let zone = sanitize_name(&join_names(targets.clone(), "-").replace('.', "-"));
                weights.insert(zone.clone(), backend.weight.into());
                servers.push(ServerEntry {
                    zone,
                    count: count_pods(targets),
                    ..ServerEntry::default()
                });
            }
        }
        if servers.len() == 1 {
            let message = "`weight` is not simulated; all requests go to one workload";
            let help = "`lbsim run canary` is an example with a canary";
            upstream.add_warning(NotSimulated, &route.location(), message, help);
        }
        if self.targets.len() > 1 {
            upstream.servers = servers;
            upstream.derive("zones.weights", weights, ("weight", &route.location()));
        }
    }

    /// Warns about the workloads of other `groups` that get a part of this group's requests.
    pub fn warn_about_omitted_pods(&self, groups: &[Self], upstream: &mut Upstream) {
        let Some(pool) = self.pool else { return };
        let others = groups.iter().filter(|group| !std::ptr::eq(*group, self));
        let others = others.flat_map(|group| &group.targets);
        for other in others.filter(|target| pool.contains(target)) {
            let message = format!(
                "{} also selects the pods of {}, which are not simulated",
                pool.service.title(),
                other.workload.object.title()
            );
            upstream.add_warning(NotSimulated, &pool.service.location(), message, "");
        }
    }
}

/// Joins the names of workloads in file order.
fn join_names<'t, 'a: 't>(
    targets: impl Iterator<Item = &'t Target<'a>>,
    separator: &str,
) -> String {
    let mut objects: Vec<_> = targets.map(|target| &target.workload.object).collect();
    objects.sort_by_key(|object| object.index);
    let names: Vec<&str> = objects.iter().map(|object| object.name()).collect();
    names.join(separator)
}

/// Returns the number of pods of the workloads that are running, or 1 if none is.
fn count_pods<'t, 'a: 't>(targets: impl Iterator<Item = &'t Target<'a>>) -> u32 {
    let running = targets.filter(|target| !target.is_stopped());
    let counts = running.map(Target::replicas);
    counts.fold(0, u32::saturating_add).max(1)
}

impl Target<'_> {
    /// Returns the field at `path` in a form that can be compared. Ports are left out, because
    /// they do not change how a probe behaves.
    fn pod_setting(&self, place: Place, path: &str) -> Option<String> {
        let owner = self.workload.template_owner.node;
        let parent = match place {
            Place::Container => {
                let mut containers = owner.items("spec.template.spec.containers");
                containers.nth(self.main_container().0)
            }
            Place::Pod => owner.get("spec.template.spec"),
            Place::Workload => self.workload.object.node.get("spec"),
            _ => None,
        };
        Some(parent?.get(path)?.to_flow_style(&["port"]))
    }
}
