//! The load balancers that rules tell apart, because each has its own syntax.

use lbsim_import::proxy::{DataPlane, Place};
use sim_core::config::{ServerGroup, SystemId};

/// A load balancer, together with the way in which it is configured.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Proxy {
    Haproxy,
    Nginx,
    Envoy,
    Traefik,
    Caddy,
    Istio,
    IngressNginx,
    /// An ALB that the AWS Load Balancer Controller creates for an Ingress.
    IngressAlb,
    EnvoyGateway,
    /// One of lbsim's generic policies. Its configuration is the scenario file.
    Generic,
    /// Any other load balancer. If its servers are pods, the rules for pods still apply.
    Other,
}

/// Returns whether the servers in `group` are Kubernetes pods. `system` is the proxy in front of
/// them.
pub fn are_pods(system: Option<SystemId>, group: &ServerGroup) -> bool {
    use SystemId::{Istio, Kubernetes, Linkerd};
    matches!(system, Some(Istio | Kubernetes | Linkerd)) || group.pre_stop_ns.is_some()
}

impl Proxy {
    /// Identifies the load balancer that `system` simulates. `data_plane` is what the user's
    /// manifests show, if there are any.
    pub fn new(system: Option<SystemId>, has_pods: bool, data_plane: Option<DataPlane>) -> Self {
        match (data_plane, system) {
            (Some(DataPlane::Istio), _) | (None, Some(SystemId::Istio)) => Self::Istio,
            (Some(DataPlane::IngressNginx), _) => Self::IngressNginx,
            (Some(DataPlane::IngressAlb), _) => Self::IngressAlb,
            (Some(DataPlane::EnvoyGateway), _) => Self::EnvoyGateway,
            (None, None) => Self::Generic,
            (None, Some(SystemId::Nginx)) if has_pods => Self::IngressNginx,
            (None, Some(SystemId::AwsAlb)) if has_pods => Self::IngressAlb,
            (None, Some(SystemId::Envoy)) if has_pods => Self::EnvoyGateway,
            // Other controllers are not configured through the files of their proxy.
            _ if has_pods => Self::Other,
            (_, Some(SystemId::Haproxy)) => Self::Haproxy,
            (_, Some(SystemId::Nginx)) => Self::Nginx,
            (_, Some(SystemId::Envoy)) => Self::Envoy,
            (_, Some(SystemId::Traefik)) => Self::Traefik,
            (_, Some(SystemId::Caddy)) => Self::Caddy,
            _ => Self::Other,
        }
    }

    /// Says where `place` is in the configuration, such as ``in the `backend` section``.
    pub const fn describe(self, place: Place) -> &'static str {
        match (self, place) {
            (_, Place::Container) => "in the container",
            (_, Place::Pod) => "in `spec` of the pod template",
            (_, Place::IngressAnnotations) => "in the `annotations` of the Ingress",
            (Self::Haproxy, Place::Servers) => "on each `server` line, or in `default-server`",
            (Self::Haproxy, _) => "in the `backend` section",
            (Self::Nginx, Place::Servers) => "on each `server` line of the `upstream` block",
            (Self::Nginx, Place::Routes) => {
                "in each `location` that passes requests to the upstream"
            }
            (Self::Nginx, _) => "in the `upstream` block",
            (Self::Envoy, Place::Routes) => "in each `route` or `tcp_proxy` to the cluster",
            (Self::Envoy, _) => "in the cluster",
            (Self::Traefik, Place::Routes) => "in the last middleware of each router",
            (Self::Traefik, Place::Transport) => "in the `serversTransport` of the service",
            (Self::Traefik, _) => "in `loadBalancer` of the service",
            (Self::Caddy, Place::Transport) => "in `transport http` of the `reverse_proxy` block",
            (Self::Caddy, _) => "in the `reverse_proxy` block",
            (Self::Istio, Place::Routes) => "in each `http` route of the VirtualService",
            (Self::Istio, _) => "in `trafficPolicy` of the DestinationRule",
            (Self::EnvoyGateway, _) => "in `spec` of the BackendTrafficPolicy",
            _ => "in the configuration",
        }
    }
}
