//! Edits of a proxy configuration, described independently of the file that they apply to.

use serde::Deserialize;

/// A change to one setting of an upstream.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Edit {
    /// The part of the configuration that the setting belongs to.
    pub place: Place,
    /// What happens there.
    pub action: Action,
}

/// What an [`Edit`] does. The text is in the syntax of the proxy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// Adds a setting, or replaces the value that applies now.
    ///
    /// The text is one statement, such as `timeout server 5s`, or server options, such as
    /// `inter 1s fall 2`. For YAML it is one entry, such as `retries: {attempts: 2}`. Mappings are
    /// merged, a list of mappings is merged into the first item, and other values are replaced.
    Set(String),
    /// Switches a setting off for this upstream. The text is the name of a directive of Caddy, or a
    /// dotted path in YAML. Nothing changes if the setting is not there.
    Remove(String),
}

/// A part of a configuration, relative to one upstream.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Place {
    /// HAProxy's `backend` or `listen`, NGINX's `upstream`, Caddy's `reverse_proxy`, Envoy's
    /// cluster, or the `loadBalancer` of a Traefik service.
    Backend,
    /// The options of every server, in HAProxy and NGINX.
    Servers,
    /// Everything that sends requests to the upstream: NGINX's locations, Envoy's route actions and
    /// TCP proxies, the middlewares of Traefik's routers, and the routes of a VirtualService.
    Routes,
    /// Caddy's `transport http`, or the `serversTransport` of a Traefik service.
    Transport,
    /// The Kubernetes container that serves requests.
    Container,
    /// The `spec` of the pod template.
    Pod,
    /// The `spec` of the Deployment or StatefulSet.
    Workload,
    /// The annotations of the Ingress.
    IngressAnnotations,
    /// The `trafficPolicy` of Istio's DestinationRule, or the `spec` of Envoy Gateway's
    /// BackendTrafficPolicy.
    TrafficPolicy,
}

/// Why an [`Edit`] cannot be made in a file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum EditError {
    /// The configuration has no such place, and none can be added.
    NoPlace,
    /// The proxy would reject the edited file, or the edit would not apply to all of the upstream.
    /// The text says why, such as `the servers use track`.
    Unsafe(&'static str),
}
