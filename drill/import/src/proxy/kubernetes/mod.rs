//! Reads and edits Kubernetes manifests. The pods of a workload, such as a Deployment, are an
//! upstream. Workloads that share the same requests are one upstream.
//!
//! | Step | Files |
//! |---|---|
//! | Read the objects into structs | `specs.rs`, `manifests.rs` |
//! | Find the objects that refer to a workload | `routes.rs`, `target.rs` |
//! | Group the workloads that share requests | `group.rs` |
//! | Decide which program selects the pod | `data_plane.rs` |
//! | Derive settings from several fields | `balancing.rs`, `mesh_config.rs`, `retries.rs`, `pod.rs`, `scaling.rs` |
//! | Derive the failure tests | `rollout.rs` |
//! | Pass all fields to the directive tables, which translate or report them | `fields.rs` |
//! | Apply an edit to the routes that may change | `edit.rs`, `guards.rs` |

mod balancing;
mod data_plane;
mod edit;
mod fields;
mod group;
mod guards;
mod manifests;
mod mesh_config;
mod pod;
mod retries;
mod rollout;
mod routes;
mod scaling;
mod specs;
mod target;
#[cfg(test)]
mod tests;

pub use self::data_plane::DataPlane;
use sim_core::UserError;

use self::data_plane::Decision;
use self::group::Group;
use self::manifests::{Manifests, Object};
pub use self::rollout::ROLLOUT_TEST_ID;
use self::routes::{Route, Rule};
use self::target::Target;
use super::chain::Configuration;
use super::format::Handler;
use super::{Directive, NotHttp, RouteEntry, Upstream};
use crate::DiagnosticKind::{NotSimulated, Note, Suspicious};
use crate::syntax::yaml::{self, Node};
use crate::{Diagnostic, Mechanism, SourceFile};

/// Words in the name of a workload that suggest that it receives the requests of users.
const FRONT_WORDS: [&str; 6] = ["frontend", "front", "web", "www", "ui", "gateway"];
/// The fields of a rule that only say which requests it takes and where they go.
const SELECTION_FIELDS: [&str; 9] = [
    "name",
    "match",
    "matches",
    "route",
    "backendRefs",
    "services",
    "filters",
    "rewrite",
    "headers",
];

pub const HANDLER: Handler = Handler {
    recognizes,
    parse,
    edit: edit::edit,
};

fn recognizes(file: &SourceFile) -> bool {
    let text = file.content();
    text.contains("apiVersion")
}

/// Returns the names and the namespaces of the objects in `files`, and the names of their ports.
pub fn names(files: &[SourceFile]) -> Vec<String> {
    let names = yaml::read_all(files, |documents| {
        let mut names = Vec::new();
        for object in manifests::object_nodes(documents) {
            names.extend(["metadata.name", "metadata.namespace"].map(|it| object.text_at(it)));
            let ports = object.find_with_keys(&["containerPort"]);
            names.extend(ports.into_iter().map(|port| port.text_at("name")));
        }
        names.into_iter().map(str::to_owned).collect()
    });
    names.unwrap_or_default()
}

fn parse(files: &[SourceFile]) -> Result<Vec<Configuration>, UserError> {
    let upstreams = with_groups(files, build_upstreams)?;
    if upstreams.is_empty() {
        let help = "include it, for example with `kubectl get deployment -n NAMESPACE -o yaml`";
        return Err(UserError::new("the manifests contain no Deployment").with_help(help));
    }
    Ok(vec![Configuration {
        files: files.to_vec(),
        upstreams,
        ports: Vec::new(),
    }])
}

/// Formats whole seconds as a scenario's duration.
fn seconds(seconds: u64) -> String {
    format!("{seconds}s")
}

/// Reads `files` and passes their groups of workloads to `read`, in file order.
fn with_groups<T>(
    files: &[SourceFile],
    read: impl FnOnce(&[Group<'_>]) -> T,
) -> Result<T, UserError> {
    yaml::read_all(files, |documents| {
        let manifests = Manifests::read(documents)?;
        let routes = Route::all(&manifests);
        Ok(read(&Group::all(&manifests, &routes)))
    })?
}

fn build_upstreams(groups: &[Group<'_>]) -> Vec<Upstream> {
    let ranks = groups.iter().map(|group| group.targets[0].entry_rank());
    let best_rank = ranks.max();
    let build = |group: &Group<'_>| {
        let mut upstream = group.to_upstream();
        let target = &group.targets[0];
        let entries = target.routes.iter().map(|route| target.route_entry(route));
        upstream.add_routes(entries.collect(), |it| group.with_routes(it).to_upstream());
        upstream.is_default = Some(group.targets[0].entry_rank()) == best_rank;
        group.warn_about_omitted_pods(groups, &mut upstream);
        warn_about_dangling_objects(groups, &mut upstream);
        upstream
    };
    let mut upstreams = groups.iter().map(build).collect();
    put_controller_in_front(&mut upstreams);
    upstreams
}

/// Warns about autoscalers and routes whose target is misspelled or in a missing file.
fn warn_about_dangling_objects(groups: &[Group<'_>], upstream: &mut Upstream) {
    let targets = || groups.iter().flat_map(|group| &group.targets);
    let manifests = groups[0].targets[0].manifests;
    let mut used: Vec<usize> = targets()
        .flat_map(|target| target.routes.iter().map(|route| route.object.index))
        .collect();
    used.extend(targets().filter_map(|target| Some(target.autoscaler()?.index)));
    let objects = (manifests.autoscalers.iter().map(|it| &it.object))
        .chain(manifests.ingresses.iter().map(|it| &it.object))
        .chain(manifests.routes.iter().map(|it| &it.object));
    for object in objects.filter(|object| !used.contains(&object.index)) {
        let message = format!("{} refers to no workload in the files", object.title());
        upstream.add_warning(Suspicious, &object.location(), message, "");
    }
}

/// If the manifests include the pods of an Ingress controller, makes them the front tier of the
/// workloads behind it.
fn put_controller_in_front(upstreams: &mut Vec<Upstream>) {
    let controller = upstreams.iter().enumerate().find_map(|(index, upstream)| {
        let name = &upstream.name;
        let is_controller = name.contains("ingress") && !name.contains("backend");
        // The pods of the ALB's controller forward no requests.
        let plane = DataPlane::from_name(name).filter(|plane| {
            let is_proxy = plane.annotation_prefix().is_some() && *plane != DataPlane::IngressAlb;
            is_controller && is_proxy && upstream.data_plane != Some(*plane)
        })?;
        let has_backends = upstreams.iter().any(|it| it.data_plane == Some(plane));
        has_backends.then_some((index, plane))
    });
    if let Some((index, plane)) = controller {
        let controller = upstreams.remove(index);
        let behind = upstreams
            .iter_mut()
            .filter(|it| it.data_plane == Some(plane));
        behind.for_each(|upstream| upstream.put_behind(controller.clone()));
    }
}

impl Group<'_> {
    fn to_upstream(&self) -> Upstream {
        let target = &self.targets[0];
        let workload = &target.workload.object;
        let decision = target.decide_data_plane();
        let mut upstream = Upstream {
            system: decision.plane.system(),
            data_plane: Some(decision.plane),
            kind: workload.kind.to_owned(),
            name: self.name(),
            aliases: self.aliases(),
            location: workload.location(),
            cpu_limit: target.cpu_limit(),
            not_http: (!target.speaks_http()).then_some(if target.speaks_grpc() {
                NotHttp::OtherProtocol
            } else {
                NotHttp::NoEvidence
            }),
            ..Upstream::default()
        };
        upstream.add_annotations(workload.node.get("metadata.annotations"));
        upstream.add_fields(workload.node.get("spec"), "spec", &["template"]);
        self.read_servers(&mut upstream);
        let balancing = target.read_balancing(&decision, &mut upstream);
        target.read_pod(&mut upstream, balancing.has_checks);
        upstream.stated_facts.pods = Some(pod::find_facts(&self.targets, balancing.has_checks));
        target.explain_application(&mut upstream);
        if self.targets.len() == 1 {
            target.read_autoscaler(&mut upstream);
        }
        target.add_tests(&mut upstream, balancing.notice_s);
        target.explain(&decision, &mut upstream);
        target.warn_about_diverted_requests(&decision, &mut upstream);
        if upstream.servers.iter().all(|it| !it.zone.is_empty()) {
            // The zones are known, so the constraints that produce them need no warning.
            let constraints = "template.spec.topologySpreadConstraints.";
            upstream
                .directives
                .retain(|it| !it.starts_with(constraints));
        }
        upstream
    }
}

impl<'a> Target<'a> {
    /// Returns how likely it is that the requests of users arrive here. The highest is the default.
    fn entry_rank(&self) -> [bool; 8] {
        let external = || self.routes.iter().filter(|route| route.is_external());
        let has_type = |name: &str| self.services.iter().any(|it| it.spec.r#type == name);
        let mut words = self.workload.object.name().split(['-', '.']);
        let is_front = words.any(|word| FRONT_WORDS.contains(&word) || word.ends_with("page"));
        [
            !self.is_stopped(),
            self.bypass.is_none(),
            external().any(|route| route.is_root && route.canary_takes_most() != Some(false)),
            external().any(|route| route.is_root && route.canary_takes_most() == Some(true)),
            has_type("LoadBalancer") && !self.workload.object.name().contains("ingress"),
            external().next().is_some(),
            is_front || has_type("NodePort"),
            self.speaks_http() || self.speaks_grpc(),
        ]
    }

    fn route_entry(&self, route: &Route<'a>) -> RouteEntry {
        let format = |node: Node<'_>| node.to_flow_style(&[]);
        let conditions = ["match", "matches"].into_iter();
        let conditions = conditions.filter_map(|key| route.node()?.get(key));
        let annotations = route.object.node.get("metadata.annotations");
        let policies = self.backend_policies(route).into_iter();
        let policies = policies.filter_map(|policy| policy.node.get("spec"));
        let shared: String = annotations
            .into_iter()
            .chain(policies)
            .map(format)
            .collect();
        let (kind, settings) = (route.object.kind, rule_settings(route).unwrap_or_default());
        RouteEntry {
            name: route.object.title() + &conditions.map(format).collect::<String>(),
            location: route.location(),
            settings: format!("{kind} {} {shared} {settings}", route.is_external()),
            is_inherited: route.node().is_some() && !route.has_retry_policy(),
        }
    }

    /// Says what decided the data plane, and warns about the objects that it does not apply.
    fn explain(&self, decision: &Decision<'a>, upstream: &mut Upstream) {
        let (plane, evidence) = (decision.plane.title(), &decision.evidence);
        if let Some(route) = decision.unknown {
            let (class, help) = match route.rule {
                Rule::Ingress(_) => ("IngressClass", "or set `ingressClassName`"),
                _ => ("Gateway and its GatewayClass", "or set `policy`"),
            };
            let message = format!(
                "lbsim does not know the controller of {}, so {plane} is simulated instead",
                route.object.title()
            );
            let help = format!("include the {class}, {help}");
            upstream.add_warning(NotSimulated, &route.object.location(), message, &help);
        }
        let is_assumed = matches!(
            decision.plane,
            DataPlane::OtherIngress | DataPlane::OtherGateway
        );
        if decision.unknown.is_none() || !is_assumed {
            let note = format!("{plane} selects the pod, as {evidence} shows");
            upstream
                .notes
                .push(Diagnostic::at(Note, &decision.location, note));
        }
        for object in self.unapplied_objects(decision) {
            let message = format!(
                "{} is not simulated; it applies to other requests than those that {plane} balances",
                object.title()
            );
            upstream.add_warning(NotSimulated, &object.location(), message, "");
        }
        let other_rule = decision.route.and_then(|applied| {
            let mut rules = self
                .routes
                .iter()
                .filter(|it| it.object.index == applied.object.index);
            rules
                .find(|rule| rule_settings(rule) != rule_settings(applied))?
                .node()
        });
        if let Some(rule) = other_rule {
            let message = "the settings of this rule are not simulated; all requests use those of \
                           the rule for `/`, or of the first rule if there is none for `/`";
            upstream.add_unsimulated(&[Mechanism::Retries], &rule.location(), message);
        }
        let others = self.other_objects().map(|object| {
            Directive::new(
                object.location(),
                format!("{:.100} {:.100}", object.kind, object.name()),
            )
        });
        upstream.unapplied.extend(others);
    }

    /// Warns if a weight, a subset or a canary Ingress sends requests to other pods.
    fn warn_about_diverted_requests(&self, decision: &Decision<'a>, upstream: &mut Upstream) {
        if let Some(route) = self.bypass.filter(|_| self.routes.is_empty()) {
            let message = format!(
                "{} gets no requests from this rule, because of its `weight` or `subset`",
                self.workload.object.title()
            );
            upstream.add_warning(Suspicious, &route.location(), message, "");
        }
        let Some(main) = decision.route.filter(|it| it.canary_takes_most().is_none()) else {
            return;
        };
        for canary in Route::all(self.manifests) {
            let is_elsewhere = self
                .routes
                .iter()
                .all(|it| it.object.index != canary.object.index);
            if canary.is_canary_of(main) && is_elsewhere {
                let message = format!(
                    "the canary {} is not simulated; all requests go to these pods",
                    canary.object.title()
                );
                let help = "`lbsim run canary` is an example with a canary";
                return upstream.add_warning(NotSimulated, &canary.location(), message, help);
            }
        }
    }

    /// Returns the routes and the mesh resources for the pods that `decision` leaves out.
    fn unapplied_objects(&self, decision: &Decision<'a>) -> Vec<&'a Object<'a>> {
        let explained = decision.route.into_iter().chain(decision.unknown);
        let explained: Vec<usize> = explained.map(|route| route.object.index).collect();
        let mut objects: Vec<&Object<'_>> = self.routes.iter().map(|it| it.object).collect();
        if decision.plane != DataPlane::Istio {
            objects.extend(self.destination_rule().map(|rule| &rule.object));
        }
        objects.retain(|object| !explained.contains(&object.index));
        objects.sort_by_key(|object| object.index);
        objects.dedup_by_key(|object| object.index);
        objects
    }
}

/// Returns the fields of a rule that can affect balancing, in a form that can be compared.
fn rule_settings(route: &Route<'_>) -> Option<String> {
    Some(route.node()?.to_flow_style(&SELECTION_FIELDS))
}
