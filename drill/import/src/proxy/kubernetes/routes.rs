//! A uniform view of the rules that send requests to Services: the paths of an Ingress, and the
//! rules of an HTTPRoute, a GRPCRoute, an IngressRoute or a VirtualService.

use super::manifests::{Manifests, Object};
use super::specs::{
    IngressBackend, IngressSpec, IstioRoute, RouteMatch, RouteRule, RouteSpec, VirtualServiceSpec,
};
use crate::Location;
use crate::syntax::yaml::Node;

/// The ways to write a path or a pattern that matches every request.
const ROOT_PATHS: [&str; 8] = ["", "/", "/*", "/.*", "/(.*)", "/?(.*)", "/()(.*)", ".*"];

/// One rule that sends requests to Services.
pub struct Route<'a> {
    pub object: &'a Object<'a>,
    pub rule: Rule<'a>,
    /// The position of the rule in its list.
    pub position: usize,
    /// Whether it takes the requests for `/`.
    pub is_root: bool,
    /// The backends that get a part of the requests.
    pub backends: Vec<Backend<'a>>,
    /// The backends whose weight is 0.
    pub drained: Vec<Backend<'a>>,
}

/// The fields of a [`Route`] that depend on its kind.
#[derive(Clone, Copy)]
pub enum Rule<'a> {
    Ingress(&'a IngressSpec),
    Traefik,
    GatewayApi(&'a RouteSpec, &'a RouteRule),
    Istio(&'a VirtualServiceSpec, &'a IstioRoute),
}

/// A Service to which a route sends requests.
pub struct Backend<'a> {
    pub service: &'a str,
    pub namespace: &'a str,
    /// The name of a subset in a DestinationRule, or empty.
    pub subset: &'a str,
    pub weight: u32,
}

/// Returns the Service and the namespace that a host such as `web.shop.svc.cluster.local` stands
/// for. A short name is relative to `referrer`. Returns `None` for a host outside the cluster.
pub fn split_host<'a>(host: &'a str, referrer: &'a Object<'_>) -> Option<(&'a str, &'a str)> {
    match host.split('.').collect::<Vec<_>>()[..] {
        [service] => Some((service, referrer.namespace())),
        [service, namespace] | [service, namespace, "svc", ..] => Some((service, namespace)),
        _ => None,
    }
}

fn matches_root(matches: &[RouteMatch]) -> bool {
    let is_root = |condition: &RouteMatch| {
        let path = condition.path.as_ref().map_or("", |path| &path.value);
        condition.headers.is_none() && ROOT_PATHS.contains(&path)
    };
    matches.is_empty() || matches.iter().any(is_root)
}

fn ingress_routes<'a>(object: &'a Object<'a>, spec: &'a IngressSpec) -> Vec<Route<'a>> {
    let paths = spec.rules.iter().flat_map(|rule| &rule.http.paths);
    let paths = paths.map(|path| (path.path.as_str(), &path.backend));
    let default = spec.default_backend.iter().map(|backend| ("", backend));
    let route = |(position, (path, backend)): (usize, (&str, &'a IngressBackend))| Route {
        object,
        rule: Rule::Ingress(spec),
        position,
        is_root: ROOT_PATHS.contains(&path),
        backends: vec![Backend {
            service: match backend.service.name.as_str() {
                "" => &backend.service_name,
                name => name,
            },
            namespace: object.namespace(),
            subset: "",
            weight: 1,
        }],
        drained: Vec::new(),
    };
    paths.chain(default).enumerate().map(route).collect()
}

fn gateway_routes<'a>(object: &'a Object<'a>, spec: &'a RouteSpec) -> Vec<Route<'a>> {
    let route = |(position, rule): (usize, &'a RouteRule)| {
        let backends = rule.backend_refs.iter().map(|backend| Backend {
            service: &backend.name,
            namespace: match backend.namespace.as_str() {
                "" => object.namespace(),
                namespace => namespace,
            },
            subset: "",
            weight: backend.weight.unwrap_or(1),
        });
        let has_path = rule.r#match.contains("Path") && !rule.r#match.contains("(`/`)");
        Route {
            object,
            rule: match object.kind {
                "IngressRoute" => Rule::Traefik,
                _ => Rule::GatewayApi(spec, rule),
            },
            position,
            is_root: matches_root(&rule.matches) && !has_path,
            backends: backends.collect(),
            drained: Vec::new(),
        }
    };
    spec.rules.iter().enumerate().map(route).collect()
}

fn istio_routes<'a>(object: &'a Object<'a>, spec: &'a VirtualServiceSpec) -> Vec<Route<'a>> {
    let route = |(position, rule): (usize, &'a IstioRoute)| {
        let backends = rule.route.iter().filter_map(|backend| {
            let (service, namespace) = split_host(&backend.destination.host, object)?;
            Some(Backend {
                service,
                namespace,
                subset: &backend.destination.subset,
                // A single destination gets all requests, whatever its weight.
                weight: backend.weight.max((rule.route.len() == 1).into()),
            })
        });
        Route {
            object,
            rule: Rule::Istio(spec, rule),
            position,
            is_root: matches_root(&rule.r#match),
            backends: backends.collect(),
            drained: Vec::new(),
        }
    };
    spec.http.iter().enumerate().map(route).collect()
}

impl<'a> Route<'a> {
    /// Returns the rules of all objects in the order in which they decide the data plane: those
    /// for traffic from outside first, then those for `/`, then by kind.
    pub fn all(manifests: &'a Manifests<'a>) -> Vec<Self> {
        let gateway = manifests.routes.iter();
        let istio = manifests.virtual_services.iter();
        let ingress = manifests.ingresses.iter();
        let mut routes: Vec<Self> = (gateway.flat_map(|it| gateway_routes(it, &it.spec)))
            .chain(istio.flat_map(|it| istio_routes(it, &it.spec)))
            .chain(ingress.flat_map(|it| ingress_routes(it, &it.spec)))
            .collect();
        for route in &mut routes {
            let backends = std::mem::take(&mut route.backends).into_iter();
            (route.backends, route.drained) = backends.partition(|backend| backend.weight > 0);
        }
        routes.sort_by_key(Self::order);
        routes
    }

    /// Returns the key by which [`Self::all`] sorts the rules.
    pub fn order(&self) -> [bool; 3] {
        let is_canary = self.canary_takes_most().is_some();
        [!self.is_external(), is_canary, !self.is_root]
    }

    /// If this is a rule of a canary Ingress, returns whether its weight is above half. Source:
    /// ingress-nginx, "Annotations", section "Canary".
    pub fn canary_takes_most(&self) -> Option<bool> {
        let annotation = |suffix: &str| {
            let key = format!("nginx.ingress.kubernetes.io/canary{suffix}");
            self.object.annotation(&key).map(|it| it.value.as_str())
        };
        let number = |suffix| annotation(suffix)?.parse::<u32>().ok();
        let (weight, total) = (number("-weight"), number("-weight-total"));
        (annotation("")? == "true").then(|| weight.unwrap_or(0) > total.unwrap_or(100) / 2)
    }

    /// Returns whether this is a rule of a canary Ingress that has a host of `main`.
    pub fn is_canary_of(&self, main: &Route<'_>) -> bool {
        let (Rule::Ingress(canary), Rule::Ingress(main)) = (self.rule, main.rule) else {
            return false;
        };
        let mut hosts = canary.rules.iter().map(|rule| &rule.host);
        self.canary_takes_most().is_some()
            && hosts.any(|host| main.rules.iter().any(|rule| rule.host == *host))
    }

    /// Returns whether the rule has a retry policy, which replaces that of the mesh.
    pub const fn has_retry_policy(&self) -> bool {
        match self.rule {
            Rule::GatewayApi(_, rule) => rule.retry.is_some(),
            Rule::Istio(_, rule) => rule.retries.is_some(),
            Rule::Ingress(_) | Rule::Traefik => false,
        }
    }

    /// Returns the line of the rule, or of its Ingress.
    pub fn location(&self) -> Location {
        self.node().unwrap_or(self.object.node).location()
    }

    /// Returns whether the rule is for traffic from outside the cluster, not for a mesh.
    pub fn is_external(&self) -> bool {
        match self.rule {
            Rule::Ingress(_) | Rule::Traefik => true,
            Rule::GatewayApi(spec, _) => {
                let parents = &spec.parent_refs;
                parents.is_empty() || parents.iter().any(|parent| parent.kind != "Service")
            }
            Rule::Istio(spec, _) => spec.gateways.iter().any(|gateway| gateway != "mesh"),
        }
    }

    /// Returns the dotted path of the list that has the rule. An Ingress has no settings per rule.
    pub const fn list_path(&self) -> Option<&'static str> {
        match self.rule {
            Rule::Ingress(_) => None,
            Rule::Traefik => Some("spec.routes"),
            Rule::GatewayApi(..) => Some("spec.rules"),
            Rule::Istio(..) => Some("spec.http"),
        }
    }

    /// Returns the mapping with the settings of the rule.
    pub fn node(&self) -> Option<Node<'a>> {
        self.object.node.items(self.list_path()?).nth(self.position)
    }
}
