//! Applies an [`Edit`] to the objects of a workload.
//!
//! The edit is first planned as a list of steps. The files are parsed again for each step, because
//! every step moves the text behind it.

use serde::Deserialize;

use super::data_plane::Decision;
use super::guards::{Settings, Workloads};
use super::manifests::{Object, object_nodes};
use super::routes::{Route, Rule};
use super::specs::Container;
use super::target::Target;
use super::{DataPlane, Group, with_groups};
use crate::SourceFile;
use crate::proxy::{Action, Edit, EditError, Place, Upstream};
use crate::syntax::yaml::{self, Node};

const MALFORMED: EditError = EditError::Unsafe("the edit is not valid for this object");

/// One change to one object.
#[derive(PartialEq)]
struct Step {
    /// The [`Object::index`].
    object: usize,
    /// The dotted path of a node in the object. Numbers are positions in lists.
    path: String,
    change: Change,
}

#[derive(Clone, PartialEq)]
enum Change {
    /// Merges entries into the mapping.
    Merge(String),
    /// Removes the entry at a dotted path below the mapping.
    Remove(String),
    /// Adds a document to the object's file.
    Append(String),
}

type Plan = Result<Vec<Step>, EditError>;

impl Step {
    fn new(object: &Object<'_>, path: &str, change: Change) -> Self {
        Self {
            object: object.index,
            path: path.to_owned(),
            change,
        }
    }

    /// Returns the changed file.
    fn apply(&self, files: &[SourceFile]) -> Result<SourceFile, EditError> {
        let apply = |documents: &[Node<'_>]| {
            let object = object_nodes(documents).get(self.object).copied();
            let mut keys = self.path.split('.').filter(|key| !key.is_empty());
            let node = object.and_then(|object| {
                keys.try_fold(object, |node, key| match key.parse() {
                    Ok(position) => node.items("").nth(position),
                    Err(_) => node.get(key),
                })
            });
            let node = node.ok_or(EditError::NoPlace)?;
            match &self.change {
                Change::Merge(entries) => yaml::merge(node, entries),
                Change::Remove(path) => yaml::remove(node, path),
                Change::Append(document) => yaml::append_document(node.file(), document),
            }
        };
        yaml::read_all(files, apply).map_err(|_| MALFORMED)?
    }
}

/// Applies `edit` to every workload of `upstream`, and returns the changed files.
pub fn edit(
    files: &[SourceFile],
    upstream: &Upstream,
    edit: &Edit,
) -> Result<Vec<SourceFile>, EditError> {
    let steps = with_groups(files, |groups| {
        // Workloads in different namespaces can have the same name.
        let named = groups.iter().filter(|group| group.name() == upstream.name);
        let is_same =
            |it: &&Group<'_>| it.targets[0].workload.object.location() == upstream.location;
        let group = named.max_by_key(is_same).ok_or(EditError::NoPlace)?;
        // The tests say nothing about a value other than the simulated one.
        let difference = group.find_difference(edit.place, first_key(&edit.action));
        if difference.is_some() {
            return Err(EditError::Unsafe("the workloads differ in this setting"));
        }
        let others = groups.iter().filter(|other| !std::ptr::eq(*other, group));
        let others = others.flat_map(|other| &other.targets);
        let workloads = Workloads {
            edited: &group.targets,
            others: others.filter(|other| !other.is_stopped()).collect(),
        };
        let mut steps = Vec::new();
        let variant = (upstream.is_variant()).then(|| group.with_routes(&upstream.variant_routes));
        for target in &variant.as_ref().unwrap_or(group).targets {
            for step in target.plan(edit, &workloads)? {
                if !steps.contains(&step) {
                    steps.push(step);
                }
            }
        }
        Ok(steps)
    });
    let mut edited = files.to_vec();
    for step in steps.map_err(|_| MALFORMED)?? {
        let changed = step.apply(&edited)?;
        for file in edited.iter_mut().filter(|it| it.name() == changed.name()) {
            file.clone_from(&changed);
        }
    }
    edited.retain(|file| !files.contains(file));
    Ok(edited)
}

/// Returns the name of the field that an action sets or removes.
fn first_key(action: &Action) -> &str {
    match action {
        Action::Set(text) => text.split(':').next(),
        Action::Remove(path) => path.split('.').next(),
    }
    .unwrap_or_default()
    .trim()
}

/// Reads the entries that `action` sets. A removal sets none.
fn parse_action<T: for<'t> Deserialize<'t> + Default>(action: &Action) -> Result<T, EditError> {
    let Action::Set(text) = action else {
        return Ok(T::default());
    };
    let read = |documents: &[Node<'_>]| documents.first()?.deserialize().ok();
    let parsed = yaml::read(&SourceFile::new("edit", text), read);
    parsed.ok().flatten().ok_or(MALFORMED)
}

/// Turns `action` into a change of the mapping `parents` levels further up, so that it also works
/// if the mappings in between are missing.
fn nest(action: &Action, parents: &[&str]) -> Change {
    match action {
        Action::Set(text) => {
            let wrap = |inner: String, key: &&str| format!("{key}: {{{inner}}}");
            Change::Merge(parents.iter().rev().fold(text.clone(), wrap))
        }
        Action::Remove(path) => Change::Remove([parents, &[path]].concat().join(".")),
    }
}

/// Writes the name of an object in YAML, with quotes only if it could be read as something else.
fn to_scalar(name: &str) -> String {
    const KEYWORDS: [&str; 9] = ["y", "n", "yes", "no", "on", "off", "true", "false", "null"];
    let is_plain = name.starts_with(|c: char| c.is_ascii_lowercase())
        && name.chars().all(crate::is_name_char)
        && !KEYWORDS.contains(&name);
    if is_plain {
        name.to_owned()
    } else {
        format!("{name:?}")
    }
}

/// Returns the `apiVersion`, the `kind` and the `metadata` of a new object beside `neighbor`.
fn new_header(api_version: &str, kind: &str, name: &str, neighbor: &Object<'_>) -> String {
    let namespace = match neighbor.namespace() {
        "" => String::new(),
        namespace => format!(", namespace: {}", to_scalar(namespace)),
    };
    format!("apiVersion: {api_version}\nkind: {kind}\nmetadata: {{name: {name}{namespace}}}\n")
}

fn plan_annotations<'o>(objects: impl Iterator<Item = &'o Object<'o>>, action: &Action) -> Plan {
    let step = |object| Step::new(object, "", nest(action, &["metadata", "annotations"]));
    let steps: Vec<Step> = objects.map(step).collect();
    if steps.is_empty() {
        return Err(EditError::NoPlace);
    }
    Ok(steps)
}

impl<'a> Target<'a> {
    fn plan(&self, edit: &Edit, workloads: &Workloads<'_, 'a>) -> Plan {
        let (action, decision) = (&edit.action, self.decide_data_plane());
        match edit.place {
            Place::Container => self.plan_container(action),
            Place::Pod => {
                let owner = &self.workload.template_owner;
                Ok(vec![Step::new(
                    owner,
                    "spec.template.spec",
                    nest(action, &[]),
                )])
            }
            Place::IngressAnnotations => self.plan_ingresses(&decision, action, workloads),
            Place::TrafficPolicy if decision.plane == DataPlane::Istio => {
                self.plan_destination_rule(action, workloads)
            }
            Place::TrafficPolicy if decision.plane == DataPlane::EnvoyGateway => {
                self.plan_backend_policy(&decision, action, workloads)
            }
            Place::Routes => self.plan_routes(&decision, action, workloads),
            _ => Err(EditError::NoPlace),
        }
    }

    /// Returns the rules for the pods that the data plane of `decision` implements.
    fn routes_of(&self, decision: &Decision<'a>) -> Vec<&'a Route<'a>> {
        let is_implemented = |route: &&'a Route<'a>| {
            let is_applied = decision
                .route
                .is_some_and(|it| it.object.index == route.object.index);
            let controller = self.controller_of(route);
            is_applied || controller.is_some_and(|it| it.plane == decision.plane)
        };
        self.routes.iter().copied().filter(is_implemented).collect()
    }

    /// Returns whether `action` may change the retries of `route`.
    fn may_change(
        &self,
        route: &Route<'a>,
        decision: &Decision<'a>,
        action: &Action,
    ) -> Result<bool, EditError> {
        let [old, simulated] = [route, decision.route.unwrap_or(route)]
            .map(|route| self.settings_of(route, decision.plane));
        old.may_become(&Settings::of_action(action), &simulated)
    }

    fn plan_ingresses(
        &self,
        decision: &Decision<'a>,
        action: &Action,
        workloads: &Workloads<'_, 'a>,
    ) -> Plan {
        let routes = self.routes_of(decision).into_iter();
        let mut ingresses = Vec::new();
        for route in routes.filter(|route| matches!(route.rule, Rule::Ingress(_))) {
            if self.may_change(route, decision, action)? {
                workloads.check_object(route.object)?;
                ingresses.push(route.object);
            }
        }
        plan_annotations(ingresses.into_iter(), action)
    }

    fn plan_container(&self, action: &Action) -> Plan {
        let (position, container) = self.main_container();
        let path = format!("spec.template.spec.containers.{position}");
        let step = |change| Step::new(&self.workload.template_owner, &path, change);
        let new: Container = parse_action(action)?;
        if new.has_hook() {
            return Ok(self.plan_pre_stop(action));
        }
        let (key, new_probe, old_probe) = match (&new.readiness_probe, &new.liveness_probe) {
            (Some(probe), _) => ("readinessProbe", probe, container.readiness()),
            (None, Some(probe)) => ("livenessProbe", probe, container.liveness()),
            (None, None) => return Ok(vec![step(nest(action, &[]))]),
        };
        if !new_probe.has_handler() && old_probe.is_none() {
            return Err(EditError::NoPlace);
        }
        let mut steps = vec![step(nest(action, &[]))];
        let handlers = [
            (
                "httpGet",
                &new_probe.http_get,
                old_probe.and_then(|it| it.http_get.as_ref()),
            ),
            (
                "tcpSocket",
                &new_probe.tcp_socket,
                old_probe.and_then(|it| it.tcp_socket.as_ref()),
            ),
            (
                "grpc",
                &new_probe.grpc,
                old_probe.and_then(|it| it.grpc.as_ref()),
            ),
            (
                "exec",
                &new_probe.exec,
                old_probe.and_then(|it| it.exec.as_ref()),
            ),
        ];
        for (name, new_handler, old_handler) in handlers {
            match (new_handler, old_handler) {
                (Some(handler), None) if handler.port.is_empty() && name != "exec" => {
                    let socket = old_probe.and_then(|probe| probe.tcp_socket.as_ref());
                    let port = socket
                        .map(|socket| &socket.port)
                        .or_else(|| self.probe_port());
                    let port = port.ok_or(EditError::NoPlace)?;
                    if name == "httpGet" && self.is_tls_port(port) {
                        return Err(EditError::Unsafe(
                            "the port seems to use TLS, so the probe needs `scheme: HTTPS`",
                        ));
                    }
                    steps.push(step(Change::Merge(format!(
                        "{key}: {{{name}: {{port: {port}}}}}"
                    ))));
                }
                (None, Some(_)) if new_probe.has_handler() => {
                    steps.push(step(Change::Remove(format!("{key}.{name}"))));
                }
                _ => {}
            }
        }
        Ok(steps)
    }

    /// Adds the hook of `action` to each container that has none, or one that does nothing.
    fn plan_pre_stop(&self, action: &Action) -> Vec<Step> {
        let mut steps = Vec::new();
        let containers = self.application_containers();
        for (position, container) in containers.filter(|(_, it)| !it.has_hook()) {
            let path = format!("spec.template.spec.containers.{position}");
            let step = |change| Step::new(&self.workload.template_owner, &path, change);
            steps.push(step(nest(action, &[])));
            if (container.lifecycle.pre_stop.as_ref()).is_some_and(|hook| hook.exec.is_some()) {
                steps.push(step(Change::Remove("lifecycle.preStop.exec".to_owned())));
            }
        }
        steps
    }

    /// Returns the Service for which a new mesh resource is written.
    fn mesh_host(&self) -> Result<&'a Object<'a>, EditError> {
        let mut services = self.services.iter().copied();
        let has_address = services.find(|service| service.spec.cluster_ip.value != "None");
        let service = has_address.or(self.services.first().copied());
        service.map(|it| &it.object).ok_or(EditError::NoPlace)
    }

    fn plan_destination_rule(&self, action: &Action, workloads: &Workloads<'_, 'a>) -> Plan {
        let Some(rule) = self.destination_rule() else {
            let Action::Set(text) = action else {
                return Ok(Vec::new());
            };
            let service = self.mesh_host()?;
            workloads.check_host(service.name(), service)?;
            let name = &to_scalar(service.name());
            let header = new_header("networking.istio.io/v1", "DestinationRule", name, service);
            let spec = format!("spec: {{host: {name}, trafficPolicy: {{{text}}}}}");
            return Ok(vec![Step::new(service, "", Change::Append(header + &spec))]);
        };
        if rule.spec.host.starts_with('*') {
            return Err(EditError::Unsafe(
                "the DestinationRule applies to other Services too",
            ));
        }
        workloads.check_host(&rule.spec.host, rule)?;
        let subsets = rule.spec.subsets.iter().map(|it| &it.traffic_policy);
        let mut policies = subsets.chain([&rule.spec.traffic_policy]);
        if policies.any(|policy| policy.port_level_settings.is_some()) {
            return Err(EditError::Unsafe(
                "portLevelSettings override the traffic policy",
            ));
        }
        let change = nest(action, &["trafficPolicy"]);
        let overriding = format!("trafficPolicy.{}", first_key(action));
        let subsets = rule.node.items("spec.subsets").zip(&rule.spec.subsets);
        let paths = subsets
            .enumerate()
            .filter_map(|(position, (node, subset))| {
                let applies = node.get(&overriding).is_some() && self.is_in_subset(&subset.name);
                applies.then(|| format!("spec.subsets.{position}"))
            });
        let paths = paths.chain(["spec".to_owned()]);
        let mut steps = Vec::new();
        for path in paths {
            steps.push(Step::new(rule, &path, change.clone()));
        }
        let has_hash = rule.node.find_with_keys(&["consistentHash"]);
        if matches!(action, Action::Set(text) if text.contains("simple:")) && !has_hash.is_empty() {
            return Err(EditError::Unsafe(
                "the DestinationRule provides affinity by hashing",
            ));
        }
        Ok(steps)
    }

    fn plan_backend_policy(
        &self,
        decision: &Decision<'a>,
        action: &Action,
        workloads: &Workloads<'_, 'a>,
    ) -> Plan {
        let routes = self.routes_of(decision);
        let key = first_key(action);
        let has_retry =
            |route: &&Route<'_>| route.node().is_some_and(|it| it.get("retry").is_some());
        if key == "retry" && routes.iter().any(has_retry) {
            return Err(EditError::Unsafe(
                "the `retry` of the route overrides the policy",
            ));
        }
        let mut steps = Vec::new();
        let (mut changed, mut kept) = (Vec::new(), Vec::new());
        for route in &routes {
            // The object that has the settings of the route, or that gets a new policy.
            let policy = self.manifests.policy_for(route.object);
            let owner = policy.map_or(route.object.index, |policy| policy.index);
            if !self.may_change(route, decision, action)? {
                kept.push(owner);
                continue;
            }
            changed.push(owner);
            workloads.check_object(route.object)?;
            let inherited = self.manifests.gateway_policy_for(route);
            match (policy, action) {
                (Some(policy), _) => {
                    let is_for_pods = |reference| {
                        let mut routes = routes.iter();
                        routes.any(|route| route.object.is_named_by(reference, policy))
                    };
                    if !policy.spec.target_selectors.is_empty()
                        || !policy.spec.targets().all(is_for_pods)
                    {
                        return Err(EditError::Unsafe("the policy applies to other routes too"));
                    }
                    steps.push(Step::new(policy, "spec", nest(action, &[])));
                }
                (None, Action::Set(text)) => {
                    let (kind, name) = (route.object.kind, &to_scalar(route.object.name()));
                    let api_version = "gateway.envoyproxy.io/v1alpha1";
                    let header =
                        new_header(api_version, "BackendTrafficPolicy", name, route.object);
                    // Without `mergeType`, the route would lose the settings of its Gateway.
                    let merge_type = inherited.map_or("", |_| "mergeType: StrategicMerge, ");
                    let spec = format!(
                        "spec: {{targetRefs: [{{group: gateway.networking.k8s.io, kind: {kind}, \
                         name: {name}}}], {merge_type}{text}}}"
                    );
                    steps.push(Step::new(route.object, "", Change::Append(header + &spec)));
                }
                (None, Action::Remove(path)) => {
                    let spec = inherited.and_then(|policy| policy.node.get("spec"));
                    if spec.is_some_and(|spec| spec.get(path).is_some()) {
                        return Err(EditError::Unsafe("the policy applies to the whole Gateway"));
                    }
                }
            }
        }
        if kept.iter().any(|owner| changed.contains(owner)) {
            return Err(EditError::Unsafe(
                "the policy also applies to a rule that must keep its retries",
            ));
        }
        Ok(steps)
    }

    fn plan_routes(
        &self,
        decision: &Decision<'a>,
        action: &Action,
        workloads: &Workloads<'_, 'a>,
    ) -> Plan {
        if decision.plane != DataPlane::Istio {
            return Err(EditError::NoPlace);
        }
        let mut steps = Vec::new();
        for route in self.routes_of(decision) {
            match route.rule {
                Rule::Istio(..) => {}
                _ if decision.route.is_some_and(|it| std::ptr::eq(it, route)) => {
                    return Err(EditError::NoPlace);
                }
                _ => continue,
            }
            if !self.may_change(route, decision, action)? {
                continue;
            }
            workloads.check_rule(route)?;
            let path = format!("spec.http.{}", route.position);
            steps.push(Step::new(route.object, &path, nest(action, &[])));
        }
        if !steps.is_empty() {
            return Ok(steps);
        }
        let Action::Set(text) = action else {
            return Ok(steps);
        };
        let has_host = self.manifests.virtual_services.iter().any(|existing| {
            let mut hosts = existing.spec.hosts.iter();
            hosts.any(|host| self.has_host(host, existing))
        });
        if has_host {
            return Err(EditError::Unsafe(
                "the VirtualService has no HTTP route to these pods",
            ));
        }
        let service = self.mesh_host()?;
        workloads.check_host(service.name(), service)?;
        let name = &to_scalar(service.name());
        let header = new_header("networking.istio.io/v1", "VirtualService", name, service);
        let route = format!("{{route: [{{destination: {{host: {name}}}}}], {text}}}");
        let spec = format!("spec: {{hosts: [{name}], http: [{route}]}}");
        Ok(vec![Step::new(service, "", Change::Append(header + &spec))])
    }
}
