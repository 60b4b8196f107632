//! Finds the objects that refer to a workload.

use super::manifests::{Manifests, Object, Resource, Workload, is_same_namespace};
use super::routes::{Backend, Route, Rule, split_host};
use super::specs::{
    AutoscalerSpec, BackendPolicySpec, DestinationRuleSpec, GatewaySpec, Labels, Reference,
    ServiceSpec, Subset, has_labels,
};
use crate::syntax::yaml::Node;

/// A workload, and the objects through which requests reach it.
#[derive(Clone)]
pub struct Target<'a> {
    pub manifests: &'a Manifests<'a>,
    pub workload: &'a Workload<'a>,
    /// The Services that select its pods.
    pub services: Vec<&'a Resource<'a, ServiceSpec>>,
    /// The rules that send requests to it, in the order of [`Route::all`].
    pub routes: Vec<&'a Route<'a>>,
    /// A rule for `/` that names one of its Services, but leaves it out by a weight of 0 or by a
    /// subset. `None` if another rule for `/` sends requests to it.
    pub bypass: Option<&'a Route<'a>>,
}

impl<'a> Target<'a> {
    pub fn new(
        manifests: &'a Manifests<'a>,
        routes: &'a [Route<'a>],
        workload: &'a Workload<'a>,
    ) -> Self {
        let selects_pods = |service: &&Resource<'a, ServiceSpec>| {
            let selector = &service.spec.selector;
            !selector.is_empty()
                && has_labels(&workload.spec.template.metadata.labels, selector)
                && service.shares_namespace_with(&workload.object)
        };
        let mut target = Self {
            manifests,
            workload,
            services: manifests.services.iter().filter(selects_pods).collect(),
            routes: Vec::new(),
            bypass: None,
        };
        let reaches_pods = |route: &&Route<'a>| target.backend_in(route).is_some();
        target.routes = routes.iter().filter(reaches_pods).collect();
        if !target.routes.iter().any(|route| route.is_root) {
            target.bypass = routes.iter().find(|route| {
                let mut backends = route.backends.iter().chain(&route.drained);
                route.is_root && backends.any(|it| target.has_service(it.service, it.namespace))
            });
        }
        target
    }

    pub const fn pod_labels(&self) -> &'a Labels {
        &self.workload.spec.template.metadata.labels
    }

    /// Returns whether the Service `name` selects the pods. A Service that is not in the files is
    /// assumed to have the name of its workload.
    pub fn has_service(&self, name: &str, namespace: &str) -> bool {
        let workload = &self.workload.object;
        let is_named = |service: &Resource<'_, ServiceSpec>| {
            service.name() == name && service.shares_namespace_with(workload)
        };
        is_same_namespace(namespace, workload.namespace())
            && (self.services.iter().any(|service| is_named(service))
                || workload.name() == name && !self.manifests.services.iter().any(is_named))
    }

    /// Returns the backend of `route` that consists of these pods.
    pub fn backend_in(&self, route: &'a Route<'a>) -> Option<&'a Backend<'a>> {
        route.backends.iter().find(|it| self.is_behind(it))
    }

    /// Returns whether the pods receive requests that are sent to `backend`.
    pub fn is_behind(&self, backend: &Backend<'_>) -> bool {
        self.has_service(backend.service, backend.namespace)
            && (backend.subset.is_empty() || self.is_in_subset(backend.subset))
    }

    /// Returns whether the pods are in the subset `name`. Without a DestinationRule that defines
    /// it, the name is assumed to be the value of a label, as in `version: v1`.
    pub fn is_in_subset(&self, name: &str) -> bool {
        match self.subset(name) {
            Some((_, subset)) => has_labels(self.pod_labels(), &subset.labels),
            None => self.pod_labels().values().any(|label| label.value == name),
        }
    }

    /// Returns the subset `name` of the DestinationRule, and its position.
    pub fn subset(&self, name: &str) -> Option<(usize, &'a Subset)> {
        let mut subsets = self.destination_rule()?.spec.subsets.iter().enumerate();
        subsets.find(|(_, subset)| subset.name == name)
    }

    /// Returns whether `host`, which is written in `referrer`, names a Service of the pods.
    pub fn has_host(&self, host: &str, referrer: &Object<'_>) -> bool {
        split_host(host, referrer)
            .is_some_and(|(service, namespace)| self.has_service(service, namespace))
    }

    /// Returns the DestinationRule for the pods. One for their host precedes one with a wildcard.
    pub fn destination_rule(&self) -> Option<&'a Resource<'a, DestinationRuleSpec>> {
        let rules = || self.manifests.destination_rules.iter();
        let covers_namespace = |rule: &&Resource<'a, DestinationRuleSpec>| match rule
            .spec
            .host
            .split('.')
            .collect::<Vec<_>>()[..]
        {
            ["*"] | ["*", "local" | "cluster" | "svc", ..] => true,
            ["*", namespace, "svc", ..] => {
                is_same_namespace(namespace, self.workload.object.namespace())
            }
            _ => false,
        };
        rules()
            .find(|rule| self.has_host(&rule.spec.host, rule))
            .or_else(|| rules().find(covers_namespace))
    }

    /// Returns the first of `autoscalers` that scales the workload.
    pub fn autoscaler_in(
        &self,
        autoscalers: &'a [Resource<'a, AutoscalerSpec>],
    ) -> Option<&'a Resource<'a, AutoscalerSpec>> {
        let workload = &self.workload.object;
        let mut autoscalers = autoscalers.iter();
        autoscalers.find(|it| workload.is_named_by(&it.spec.scale_target_ref, it))
    }

    pub fn autoscaler(&self) -> Option<&'a Resource<'a, AutoscalerSpec>> {
        self.autoscaler_in(&self.manifests.autoscalers)
    }

    /// Returns the Namespace object of the workload. For a workload without a namespace, it is the
    /// only one in the files.
    pub fn namespace(&self) -> Option<&'a Object<'a>> {
        let namespaces = &self.manifests.namespaces[..];
        match (self.workload.object.namespace(), namespaces) {
            ("", [only]) => Some(only),
            (name, _) => namespaces.iter().find(|it| it.name() == name),
        }
    }

    /// Returns the objects of unknown kinds that select the pods or mention one of their Services.
    pub fn other_objects(&self) -> impl Iterator<Item = &'a Object<'a>> {
        self.manifests.others.iter().filter(|object| {
            let spec = object.node.get("spec");
            object.shares_namespace_with(&self.workload.object)
                && (self.has_host(object.name(), object)
                    || spec.is_some_and(|spec| self.is_mentioned(spec, object)))
        })
    }

    fn is_mentioned(&self, node: Node<'_>, referrer: &Object<'_>) -> bool {
        let is_pod_label = |(key, value): (&str, Node<'_>)| {
            let label = self.pod_labels().get(key);
            label.is_some_and(|label| label.value == value.text())
        };
        let mut children = node.items("").chain(node.entries("").map(|(_, it)| it));
        !node.text().is_empty() && self.has_host(node.text(), referrer)
            || node.entries("").any(is_pod_label)
            || children.any(|child| self.is_mentioned(child, referrer))
    }
}

impl<'a> Manifests<'a> {
    /// Returns the first parent of a route of the Gateway API that is a Gateway, and that Gateway
    /// if it is in the files.
    pub fn gateway_of(
        &'a self,
        route: &Route<'a>,
    ) -> Option<(&'a Reference, Option<&'a Resource<'a, GatewaySpec>>)> {
        let Rule::GatewayApi(spec, _) = route.rule else {
            return None;
        };
        let parent = spec.parent_refs.iter().find(|it| it.kind != "Service")?;
        let mut gateways = self.gateways.iter();
        let gateway = gateways.find(|gateway| gateway.is_named_by(parent, route.object));
        Some((parent, gateway))
    }

    /// Returns the BackendTrafficPolicy that is attached to `object`.
    pub fn policy_for(
        &'a self,
        object: &Object<'a>,
    ) -> Option<&'a Resource<'a, BackendPolicySpec>> {
        self.backend_policies.iter().find(|policy| {
            let mut selectors = policy.spec.target_selectors.iter();
            let is_selected = selectors.any(|selector| {
                selector.kind == object.kind
                    && has_labels(&object.metadata.labels, &selector.match_labels)
            });
            is_selected && policy.shares_namespace_with(object)
                || policy
                    .spec
                    .targets()
                    .any(|it| object.is_named_by(it, policy))
        })
    }

    /// Returns the BackendTrafficPolicy that is attached to the Gateway of `route`.
    pub fn gateway_policy_for(
        &'a self,
        route: &Route<'a>,
    ) -> Option<&'a Resource<'a, BackendPolicySpec>> {
        match self.gateway_of(route)? {
            (_, Some(gateway)) => self.policy_for(gateway),
            (parent, None) => self.backend_policies.iter().find(|policy| {
                let mut targets = policy.spec.targets();
                targets.any(|it| it.kind == "Gateway" && it.name == parent.name)
            }),
        }
    }
}

impl BackendPolicySpec {
    /// Iterates over `targetRef` and `targetRefs`.
    pub fn targets(&self) -> impl Iterator<Item = &Reference> {
        self.target_ref.iter().chain(&self.target_refs)
    }
}
