//! Decides which program selects the pod for a request.
//!
//! The first of these that the manifests show decides:
//!
//! 1. A route for traffic from outside, because gateways and Ingress controllers send requests
//!    directly to pods. [`Route::all`] gives the order among several.
//! 2. A service mesh: the injection of its proxy, or a mesh resource for the pods. No mesh injects
//!    its proxy into a pod with `hostNetwork`.
//! 3. Services that are all headless, whose clients select a pod themselves.
//! 4. Otherwise kube-proxy.

use lbsim_redact::UserText;
use sim_core::config::SystemId;

use super::manifests::Object;
use super::routes::{Route, Rule};
use super::specs::{IngressSpec, Labels};
use super::target::Target;
use crate::Location;
use crate::syntax::yaml::Located;

/// The program that selects the pod for a request to a Kubernetes workload.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DataPlane {
    /// A Service. It balances connections, not requests.
    KubeProxy,
    /// The clients of a headless Service, which get the addresses of the pods from DNS.
    ClientSide,
    /// The gRPC clients of a headless Service.
    GrpcClient,
    /// Istio's sidecars, waypoints or gateways.
    Istio,
    /// Istio's ambient mode without a waypoint. It balances connections, not requests.
    IstioAmbient,
    /// Linkerd's sidecars.
    Linkerd,
    /// The ingress-nginx controller of the Kubernetes project.
    IngressNginx,
    /// An ALB that the AWS Load Balancer Controller creates for an Ingress.
    IngressAlb,
    /// The HAProxy Kubernetes Ingress Controller.
    IngressHaproxy,
    /// Traefik, for an Ingress, an IngressRoute or a Gateway.
    Traefik,
    /// An Ingress controller that lbsim does not know. It is simulated as a Service.
    OtherIngress,
    /// Envoy Gateway.
    EnvoyGateway,
    /// F5's NGINX Ingress Controller or NGINX Gateway Fabric.
    F5Nginx,
    /// An ALB that the AWS Load Balancer Controller creates for a Gateway.
    AlbGateway,
    /// Another controller that configures Envoy, such as Cilium, Contour or kgateway. An unknown
    /// Gateway is simulated in the same way.
    OtherGateway,
}

/// Words in the name of a controller or a class, and the data plane that they stand for. The first
/// match counts.
const CONTROLLER_WORDS: [(&str, DataPlane); 13] = [
    ("istio", DataPlane::Istio),
    ("cilium", DataPlane::OtherGateway),
    ("contour", DataPlane::OtherGateway),
    ("projectcontour", DataPlane::OtherGateway),
    ("kgateway", DataPlane::OtherGateway),
    ("gloo", DataPlane::OtherGateway),
    ("envoyproxy", DataPlane::EnvoyGateway),
    ("envoy", DataPlane::EnvoyGateway),
    ("eg", DataPlane::EnvoyGateway),
    ("traefik", DataPlane::Traefik),
    ("haproxy", DataPlane::IngressHaproxy),
    ("nginx", DataPlane::IngressNginx),
    ("alb", DataPlane::IngressAlb),
];
/// The prefixes of the annotations that each Ingress controller reads.
const ANNOTATION_PREFIXES: [(&str, DataPlane); 5] = [
    ("nginx.ingress.kubernetes.io/", DataPlane::IngressNginx),
    ("alb.ingress.kubernetes.io/", DataPlane::IngressAlb),
    ("haproxy.org/", DataPlane::IngressHaproxy),
    ("traefik.ingress.kubernetes.io/", DataPlane::Traefik),
    ("nginx.org/", DataPlane::F5Nginx),
];

impl DataPlane {
    /// Returns the name for messages, such as `Envoy Gateway`.
    pub const fn title(self) -> &'static str {
        match self {
            Self::KubeProxy | Self::OtherIngress => "kube-proxy",
            Self::ClientSide | Self::GrpcClient => "the client",
            Self::Istio => "Istio",
            Self::IstioAmbient => "Istio's ztunnel",
            Self::Linkerd => "Linkerd",
            Self::IngressNginx => "ingress-nginx",
            Self::IngressAlb | Self::AlbGateway => "an ALB",
            Self::IngressHaproxy => "HAProxy",
            Self::Traefik => "Traefik",
            Self::EnvoyGateway => "Envoy Gateway",
            Self::F5Nginx => "NGINX",
            Self::OtherGateway => "Envoy",
        }
    }

    /// Returns the system that simulates it.
    pub(super) const fn system(self) -> SystemId {
        match self {
            Self::KubeProxy | Self::ClientSide | Self::IstioAmbient | Self::OtherIngress => {
                SystemId::Kubernetes
            }
            Self::GrpcClient => SystemId::Grpc,
            Self::Istio => SystemId::Istio,
            Self::Linkerd => SystemId::Linkerd,
            Self::IngressNginx | Self::F5Nginx => SystemId::Nginx,
            Self::IngressAlb | Self::AlbGateway => SystemId::AwsAlb,
            Self::IngressHaproxy => SystemId::Haproxy,
            Self::Traefik => SystemId::Traefik,
            Self::EnvoyGateway | Self::OtherGateway => SystemId::Envoy,
        }
    }

    /// Returns the names of the directive tables that apply in addition to `kubernetes`.
    pub(in crate::proxy) const fn tables(self) -> &'static [&'static str] {
        match self {
            Self::KubeProxy | Self::IstioAmbient | Self::OtherIngress => &["kube_proxy"],
            Self::ClientSide | Self::GrpcClient => &[],
            Self::Istio => &["istio", "gateway_api"],
            Self::Linkerd => &["linkerd", "gateway_api"],
            Self::IngressNginx => &["ingress_nginx"],
            Self::IngressAlb => &["ingress_alb"],
            Self::IngressHaproxy => &["ingress_haproxy"],
            Self::Traefik => &["ingress_traefik", "gateway_api"],
            Self::EnvoyGateway => &["envoy_gateway", "gateway_api"],
            Self::F5Nginx | Self::AlbGateway | Self::OtherGateway => &["gateway_api"],
        }
    }

    pub(super) fn annotation_prefix(self) -> Option<&'static str> {
        let mut prefixes = ANNOTATION_PREFIXES.into_iter();
        let (prefix, _) = prefixes.find(|(_, plane)| *plane == self && self != Self::F5Nginx)?;
        Some(prefix)
    }

    /// Recognizes a controller from a name such as `nginx-internal` or `k8s.io/ingress-nginx`.
    pub(super) fn from_name(name: &str) -> Option<Self> {
        if name.contains("nginx.org") {
            return Some(Self::F5Nginx);
        }
        // Azure's Application Gateway for Containers also calls itself ALB.
        if name.contains("azure") {
            return None;
        }
        let words: Vec<&str> = name.split(|c: char| !c.is_ascii_alphabetic()).collect();
        let mut known = CONTROLLER_WORDS.into_iter();
        Some(known.find(|(word, _)| words.contains(word))?.1)
    }
}

/// A data plane and the evidence for it.
pub struct Decision<'a> {
    pub plane: DataPlane,
    /// The line that decided.
    pub location: Location,
    /// What that line shows, such as `the label istio-injection`.
    pub evidence: String,
    /// The rule whose settings are simulated.
    pub route: Option<&'a Route<'a>>,
    /// A route from outside whose controller is not known.
    pub unknown: Option<&'a Route<'a>>,
}

impl Decision<'_> {
    fn new(plane: DataPlane, location: &Location, evidence: impl Into<String>) -> Self {
        Self {
            plane,
            location: location.clone(),
            evidence: evidence.into(),
            route: None,
            unknown: None,
        }
    }

    fn by_object(plane: DataPlane, object: &Object<'_>) -> Self {
        Self::new(plane, &object.location(), object.title())
    }

    /// Decides by the name of a class or a controller in `field`.
    fn by_name(name: &Located<String>, field: &str) -> Option<Self> {
        let evidence = format!(
            "`{field}: {:.100}`",
            UserText::from(&*name.value).key_name()
        );
        Some(Self::new(
            DataPlane::from_name(name)?,
            &name.location,
            evidence,
        ))
    }
}

impl<'a> Target<'a> {
    /// Decides which program selects the pod.
    pub fn decide_data_plane(&self) -> Decision<'a> {
        let external = || self.routes.iter().copied().filter(|it| it.is_external());
        let known = external().find_map(|route| self.controller_of(route));
        let unknown = external().next().filter(|_| known.is_none());
        if let Some(decision) = known.filter(|decision| !self.is_sent_to_service(decision)) {
            return decision;
        }
        let mut decision = match (unknown, self.mesh()) {
            (Some(route), _) if matches!(route.rule, Rule::GatewayApi(..)) => Decision {
                route: Some(route),
                ..Decision::by_object(DataPlane::OtherGateway, route.object)
            },
            (_, Some(mesh)) => mesh,
            (Some(route), None) => Decision::by_object(DataPlane::OtherIngress, route.object),
            (None, None) => self.service(),
        };
        decision.unknown = unknown;
        decision
    }

    /// Returns whether the controller is told to use the Service's address instead of the pods'.
    fn is_sent_to_service(&self, decision: &Decision<'_>) -> bool {
        let is_on = |object: &Object<'_>, key: &str| {
            object.annotation(key).is_some_and(|it| it.value == "true")
        };
        match (decision.plane, decision.route) {
            (DataPlane::IngressNginx, Some(route)) => {
                is_on(route.object, "nginx.ingress.kubernetes.io/service-upstream")
            }
            (DataPlane::Traefik, _) => (self.services.iter())
                .any(|service| is_on(service, "traefik.ingress.kubernetes.io/service.nativelb")),
            _ => false,
        }
    }

    /// Identifies the controller that implements a route for traffic from outside.
    pub fn controller_of(&self, route: &'a Route<'a>) -> Option<Decision<'a>> {
        let decision = match route.rule {
            Rule::Ingress(spec) => self.ingress_controller(route.object, spec)?,
            Rule::Traefik => Decision::by_object(DataPlane::Traefik, route.object),
            Rule::Istio(..) => Decision::by_object(DataPlane::Istio, route.object),
            Rule::GatewayApi(..) => {
                let mut decision = self.gateway_controller(route)?;
                decision.plane = match decision.plane {
                    DataPlane::IngressNginx => DataPlane::F5Nginx,
                    DataPlane::IngressAlb => DataPlane::AlbGateway,
                    DataPlane::IngressHaproxy => return None,
                    plane => plane,
                };
                decision
            }
        };
        Some(Decision {
            route: Some(route),
            ..decision
        })
    }

    fn ingress_controller(&self, ingress: &Object<'_>, spec: &IngressSpec) -> Option<Decision<'a>> {
        const CLASS_ANNOTATION: &str = "kubernetes.io/ingress.class";
        let annotated = ingress.annotation(CLASS_ANNOTATION);
        let name = annotated.or(spec.ingress_class_name.as_ref());
        let name = name.filter(|name| !name.is_empty());
        let class = self.manifests.ingress_classes.iter().find(|class| {
            let default = class.annotation("ingressclass.kubernetes.io/is-default-class");
            name.map_or_else(
                || default.is_some_and(|default| default.value == "true"),
                |name| class.name() == name.value,
            )
        });
        if let Some(class) = class {
            return Decision::by_name(&class.spec.controller, "controller");
        }
        let by_prefix = |(prefix, plane): (&str, DataPlane)| {
            let mut annotations = ingress.metadata.annotations.iter();
            let (_, value) = annotations.find(|(key, _)| key.starts_with(prefix))?;
            let evidence = format!("an annotation that starts with `{prefix}`");
            Some(Decision::new(plane, &value.location, evidence))
        };
        let by_annotation = ANNOTATION_PREFIXES.into_iter().find_map(by_prefix);
        let field = annotated.map_or("ingressClassName", |_| CLASS_ANNOTATION);
        match (
            name.and_then(|it| Decision::by_name(it, field)),
            by_annotation,
        ) {
            // Both NGINX controllers usually have the class `nginx`.
            (Some(class), Some(annotation))
                if (class.plane, annotation.plane)
                    == (DataPlane::IngressNginx, DataPlane::F5Nginx) =>
            {
                Some(annotation)
            }
            (class, annotation) => class.or(annotation),
        }
    }

    fn gateway_controller(&self, route: &Route<'a>) -> Option<Decision<'a>> {
        let manifests = self.manifests;
        let (parent, gateway) = manifests.gateway_of(route)?;
        let class_name = gateway.map(|gateway| &gateway.spec.gateway_class_name);
        let mut classes = manifests.gateway_classes.iter();
        let class = classes.find(|it| class_name.is_some_and(|name| it.name() == name.value));
        if let Some(class) = class {
            return Decision::by_name(&class.spec.controller, "controllerName");
        }
        let by_policy = || {
            let policy = manifests.policy_for(route.object);
            let policy = policy.or_else(|| manifests.gateway_policy_for(route))?;
            Some(Decision::by_object(DataPlane::EnvoyGateway, policy))
        };
        let by_parent = || {
            let name = format!("{} {}", parent.name, parent.namespace);
            let plane = DataPlane::from_name(&name).filter(|_| gateway.is_none())?;
            let evidence = format!("the name of the Gateway of {}", route.object.title());
            Some(Decision::new(plane, &route.object.location(), evidence))
        };
        class_name
            .and_then(|name| Decision::by_name(name, "gatewayClassName"))
            .or_else(by_policy)
            .or_else(by_parent)
    }

    /// Returns the mesh that the pods are in, or whose resources refer to them.
    fn mesh(&self) -> Option<Decision<'a>> {
        let by_resource = || {
            let mut routes = self.routes.iter();
            let route = routes.find(|route| matches!(route.rule, Rule::Istio(..)));
            let rule = || self.destination_rule().map(|rule| &rule.object);
            let object = route.map(|route| route.object).or_else(rule)?;
            Some(Decision::by_object(DataPlane::Istio, object))
        };
        let mut decision = (self.istio_sidecar())
            .or_else(|| self.linkerd())
            .or_else(by_resource)
            .or_else(|| self.istio_ambient())?;
        let is_applied = |route: &&Route<'_>| match (decision.plane, route.rule) {
            (DataPlane::Istio, Rule::Istio(..) | Rule::GatewayApi(..))
            | (DataPlane::Linkerd, Rule::GatewayApi(..)) => !route.is_external(),
            _ => false,
        };
        let route = self.routes.iter().copied().find(is_applied);
        decision.route = route;
        Some(decision)
    }

    fn sidecar_container(&self, name: &str, plane: DataPlane) -> Option<Decision<'a>> {
        let pod = &self.workload.spec.template.spec;
        let mut containers = pod.containers.iter().chain(&pod.init_containers);
        let container = containers.find(|container| container.name == name)?;
        let evidence = format!("the container `{name}`");
        Some(Decision::new(plane, &container.location, evidence))
    }

    fn namespace_labels(&self) -> Option<&'a Labels> {
        self.namespace().map(|namespace| &namespace.metadata.labels)
    }

    /// Source: istio.io, "Installing the Sidecar", section "Controlling the injection policy".
    fn istio_sidecar(&self) -> Option<Decision<'a>> {
        const INJECT: &str = "sidecar.istio.io/inject";
        let pod = &self.workload.spec.template.metadata;
        let namespace = self.namespace_labels();
        let switches = [
            Entry::find(Some(&pod.labels), INJECT)
                .or_else(|| Entry::find(Some(&pod.annotations), INJECT)),
            Entry::find(namespace, "istio-injection"),
            Entry::find(Some(&pod.labels), "istio.io/rev"),
            Entry::find(namespace, "istio.io/rev"),
        ];
        let switches = || switches.iter().flatten();
        let is_disabled = switches().any(|it| matches!(it.value(), "false" | "disabled"));
        let is_skipped = is_disabled || self.has_host_network();
        let injected = switches().next().filter(|_| !is_skipped);
        self.sidecar_container("istio-proxy", DataPlane::Istio)
            .or_else(|| Some(injected?.decide(DataPlane::Istio)))
    }

    fn istio_ambient(&self) -> Option<Decision<'a>> {
        let namespace = self.namespace_labels();
        let mode = [Some(self.pod_labels()), namespace].into_iter();
        let mode = Entry::first(mode, "istio.io/dataplane-mode")?;
        let services = self.services.iter().map(|it| Some(&it.metadata.labels));
        let waypoint = Entry::first(services.chain([namespace]), "istio.io/use-waypoint");
        let decision = match waypoint.filter(|waypoint| waypoint.value() != "none") {
            Some(waypoint) => waypoint.decide(DataPlane::Istio),
            None => mode.decide(DataPlane::IstioAmbient),
        };
        (mode.value() == "ambient" && !self.has_host_network()).then_some(decision)
    }

    fn linkerd(&self) -> Option<Decision<'a>> {
        let pod = &self.workload.spec.template.metadata.annotations;
        let namespace = self.namespace().map(|it| &it.metadata.annotations);
        let inject = Entry::first([Some(pod), namespace].into_iter(), "linkerd.io/inject");
        let inject = inject.filter(|inject| matches!(inject.value(), "enabled" | "ingress"));
        let inject = inject.filter(|_| !self.has_host_network());
        let by_annotation = || {
            let mut annotations = self.services.iter().flat_map(|it| &it.metadata.annotations);
            let prefixes = ["retry", "timeout", "balancer"].map(|it| format!("{it}.linkerd.io/"));
            let (key, value) =
                annotations.find(|(key, _)| prefixes.iter().any(|it| key.starts_with(it)))?;
            let evidence = format!("`{:.100}`", UserText::from(&**key).key_name());
            Some(Decision::new(DataPlane::Linkerd, &value.location, evidence))
        };
        self.sidecar_container("linkerd-proxy", DataPlane::Linkerd)
            .or_else(|| Some(inject?.decide(DataPlane::Linkerd)))
            .or_else(by_annotation)
    }

    /// Decides between kube-proxy and the clients.
    fn service(&self) -> Decision<'a> {
        let mut services = self.services.iter();
        let with_address = services.find(|service| service.spec.cluster_ip.value != "None");
        match (with_address, self.services.first()) {
            (Some(service), _) => Decision::by_object(DataPlane::KubeProxy, service),
            (None, Some(headless)) => {
                let plane = if self.speaks_grpc() {
                    DataPlane::GrpcClient
                } else {
                    DataPlane::ClientSide
                };
                Decision::new(
                    plane,
                    &headless.spec.cluster_ip.location,
                    "`clusterIP: None`",
                )
            }
            (None, None) => Decision::new(
                DataPlane::KubeProxy,
                &self.workload.object.location(),
                "the absence of a route and a mesh",
            ),
        }
    }
}

/// A label or an annotation.
struct Entry<'a> {
    key: &'static str,
    value: &'a Located<String>,
}

impl<'a> Entry<'a> {
    fn find(labels: Option<&'a Labels>, key: &'static str) -> Option<Self> {
        let value = labels?.get(key)?;
        Some(Self { key, value })
    }

    /// Returns the entry `key` of the first of `sources` that has one.
    fn first(
        mut sources: impl Iterator<Item = Option<&'a Labels>>,
        key: &'static str,
    ) -> Option<Self> {
        sources.find_map(|labels| Self::find(labels, key))
    }

    fn value(&self) -> &str {
        self.value
    }

    fn decide(&self, plane: DataPlane) -> Decision<'a> {
        let evidence = format!(
            "`{}: {:.100}`",
            self.key,
            UserText::from(self.value()).key_name()
        );
        Decision::new(plane, &self.value.location, evidence)
    }
}
