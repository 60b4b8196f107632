//! Reads the objects of all manifests, grouped by kind.

use std::ops::Deref;

use serde::Deserialize;
use sim_core::UserError;

use super::specs::{
    AutoscalerSpec, BackendPolicySpec, BudgetSpec, ClassSpec, DestinationRuleSpec, EndpointSlice,
    GatewaySpec, IngressSpec, Metadata, Reference, RouteSpec, ServiceSpec, VirtualServiceSpec,
    WorkloadSpec,
};
use crate::Location;
use crate::syntax::yaml::{Located, Node};

/// What all Kubernetes objects have.
#[derive(Clone)]
pub struct Object<'a> {
    /// The position among [`object_nodes`]. Edits do not change it.
    pub index: usize,
    pub node: Node<'a>,
    pub kind: &'a str,
    pub metadata: Metadata,
}

/// An object and its `spec`.
pub struct Resource<'a, S> {
    pub object: Object<'a>,
    pub spec: S,
}

/// An object that keeps pods running, such as a Deployment.
pub struct Workload<'a> {
    pub object: Object<'a>,
    pub spec: WorkloadSpec,
    /// The object that has the pod template. It differs for an Argo Rollout with a `workloadRef`.
    pub template_owner: Object<'a>,
}

/// The objects of all files, each list in file order.
#[derive(Default)]
pub struct Manifests<'a> {
    pub workloads: Vec<Workload<'a>>,
    pub services: Vec<Resource<'a, ServiceSpec>>,
    pub endpoint_slices: Vec<Resource<'a, EndpointSlice>>,
    pub budgets: Vec<Resource<'a, BudgetSpec>>,
    pub autoscalers: Vec<Resource<'a, AutoscalerSpec>>,
    pub scaled_objects: Vec<Resource<'a, AutoscalerSpec>>,
    pub ingresses: Vec<Resource<'a, IngressSpec>>,
    pub ingress_classes: Vec<Resource<'a, ClassSpec>>,
    pub gateways: Vec<Resource<'a, GatewaySpec>>,
    pub gateway_classes: Vec<Resource<'a, ClassSpec>>,
    pub routes: Vec<Resource<'a, RouteSpec>>,
    pub backend_policies: Vec<Resource<'a, BackendPolicySpec>>,
    pub virtual_services: Vec<Resource<'a, VirtualServiceSpec>>,
    pub destination_rules: Vec<Resource<'a, DestinationRuleSpec>>,
    pub namespaces: Vec<Object<'a>>,
    pub config_maps: Vec<Object<'a>>,
    /// The objects of other kinds that have a `spec`.
    pub others: Vec<Object<'a>>,
}

/// Returns the objects in `documents`, including the items of lists such as `kubectl get` prints.
pub fn object_nodes<'a>(documents: &[Node<'a>]) -> Vec<Node<'a>> {
    let objects = |node: &Node<'a>| match node.get("items") {
        Some(items) => object_nodes(&items.items("").collect::<Vec<_>>()),
        None if node.is_sequence() => object_nodes(&node.items("").collect::<Vec<_>>()),
        None => vec![*node],
    };
    documents.iter().flat_map(objects).collect()
}

/// Returns whether two namespaces can be the same. An empty one is chosen when the manifest is
/// applied, so it matches any other.
pub fn is_same_namespace(left: &str, right: &str) -> bool {
    left == right || left.is_empty() || right.is_empty()
}

/// Reads the field `key` of `node`, or returns the default if it is absent.
fn read_field<'a, T: Deserialize<'a> + Default>(node: Node<'a>, key: &str) -> Result<T, UserError> {
    let field = node.get(key).filter(|field| !field.is_null());
    field.map_or_else(|| Ok(T::default()), Node::deserialize)
}

impl<'a> Object<'a> {
    fn with_spec<S: Deserialize<'a> + Default>(self) -> Result<Resource<'a, S>, UserError> {
        Ok(Resource {
            spec: read_field(self.node, "spec")?,
            object: self,
        })
    }

    pub fn name(&self) -> &str {
        &self.metadata.name
    }

    pub fn namespace(&self) -> &str {
        &self.metadata.namespace
    }

    pub fn location(&self) -> Location {
        self.node.location()
    }

    pub fn annotation(&self, key: &str) -> Option<&Located<String>> {
        self.metadata.annotations.get(key)
    }

    /// Returns the kind and the name for a message, such as `Ingress "web"`.
    pub fn title(&self) -> String {
        format!("{:.100} \"{:.100}\"", self.kind, self.name())
    }

    pub fn shares_namespace_with(&self, other: &Self) -> bool {
        is_same_namespace(self.namespace(), other.namespace())
    }

    /// Returns whether `reference`, which is written in `referrer`, names this object.
    pub fn is_named_by(&self, reference: &Reference, referrer: &Self) -> bool {
        let namespace = match reference.namespace.as_str() {
            "" => referrer.namespace(),
            namespace => namespace,
        };
        reference.name == self.name()
            && (reference.kind.is_empty() || reference.kind == self.kind)
            && is_same_namespace(namespace, self.namespace())
    }
}

impl<'a, S> Deref for Resource<'a, S> {
    type Target = Object<'a>;

    fn deref(&self) -> &Object<'a> {
        &self.object
    }
}

impl<'a> Manifests<'a> {
    /// Reads all objects in `documents`.
    ///
    /// # Errors
    ///
    /// Fails if a field has a type that Kubernetes would reject.
    pub fn read(documents: &[Node<'a>]) -> Result<Self, UserError> {
        let mut manifests = Self::default();
        for (index, node) in object_nodes(documents).into_iter().enumerate() {
            let kind = node.text_at("kind");
            // These serve no requests, and a Secret must not reach any message.
            if matches!(kind, "" | "Secret" | "Pod" | "Job" | "CronJob") {
                continue;
            }
            let object = Object {
                index,
                node,
                kind,
                metadata: read_field(node, "metadata")?,
            };
            let hook = object.annotation("helm.sh/hook");
            if !hook.is_some_and(|hook| hook.starts_with("test")) {
                manifests.add(object)?;
            }
        }
        manifests.resolve_workload_references();
        Ok(manifests)
    }

    fn add(&mut self, object: Object<'a>) -> Result<(), UserError> {
        let api_version = object.node.text_at("apiVersion");
        let is_knative = api_version.starts_with("serving.knative.dev/");
        let is_owned = !object.metadata.owner_references.is_empty();
        match object.kind {
            // A Deployment manages it.
            "ReplicaSet" | "ReplicationController" if is_owned => {}
            "Deployment"
            | "StatefulSet"
            | "DaemonSet"
            | "ReplicaSet"
            | "ReplicationController"
            | "Rollout"
            | "DeploymentConfig"
            | "CloneSet" => self.add_workload(object)?,
            "Service" if is_knative => self.add_workload(object)?,
            "Service" => self.services.push(object.with_spec()?),
            "EndpointSlice" => self.endpoint_slices.push(Resource {
                spec: object.node.deserialize()?,
                object,
            }),
            "PodDisruptionBudget" => self.budgets.push(object.with_spec()?),
            "HorizontalPodAutoscaler" => self.autoscalers.push(object.with_spec()?),
            "ScaledObject" => self.scaled_objects.push(object.with_spec()?),
            "Ingress" => self.ingresses.push(object.with_spec()?),
            "IngressClass" => self.ingress_classes.push(object.with_spec()?),
            "Gateway" => self.gateways.push(object.with_spec()?),
            "GatewayClass" => self.gateway_classes.push(object.with_spec()?),
            "HTTPRoute" | "GRPCRoute" | "IngressRoute" => self.routes.push(object.with_spec()?),
            // The Gateway API and other gateways have kinds with the same names.
            "BackendTrafficPolicy" if is_in_group(api_version, "envoyproxy.io") => {
                self.backend_policies.push(object.with_spec()?);
            }
            "VirtualService" if is_in_group(api_version, "istio.io") => {
                self.virtual_services.push(object.with_spec()?);
            }
            "DestinationRule" => self.destination_rules.push(object.with_spec()?),
            "Namespace" => self.namespaces.push(object),
            "ConfigMap" => self.config_maps.push(object),
            "CustomResourceDefinition" => {}
            _ if object.node.get("spec").is_some() => self.others.push(object),
            _ => {}
        }
        Ok(())
    }

    fn add_workload(&mut self, object: Object<'a>) -> Result<(), UserError> {
        let Resource { object, spec } = object.with_spec()?;
        self.workloads.push(Workload {
            template_owner: object.clone(),
            object,
            spec,
        });
        Ok(())
    }

    /// Lets each Argo Rollout with a `workloadRef` replace the Deployment that it names, and drops
    /// the workloads without containers, such as Kustomize patches.
    fn resolve_workload_references(&mut self) {
        for index in 0..self.workloads.len() {
            let Workload { object, spec, .. } = &self.workloads[index];
            let target = spec.workload_ref.as_ref().and_then(|reference| {
                let mut workloads = self.workloads.iter();
                workloads.position(|it| it.object.is_named_by(reference, object))
            });
            if let Some(target) = target {
                let template = std::mem::take(&mut self.workloads[target].spec.template);
                self.workloads[index].template_owner = self.workloads[target].object.clone();
                self.workloads[index].spec.template = template;
            }
        }
        self.workloads
            .retain(|workload| !workload.spec.template.spec.containers.is_empty());
    }
}

/// Returns whether an `apiVersion` is absent or belongs to a group below `domain`.
fn is_in_group(api_version: &str, domain: &str) -> bool {
    let group = api_version.split('/').next().unwrap_or_default();
    group.is_empty() || group.ends_with(domain)
}
