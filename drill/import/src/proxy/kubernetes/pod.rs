//! The pod template: the container that serves requests, its protocol, its probes and its `preStop`
//! hook.

use lbsim_redact::UserText;
use sim_core::config::SystemId;

use super::routes::Rule;
use super::specs::{Container, Hook, Port, Probe};
use super::target::Target;
use super::{DataPlane, seconds};
use crate::DiagnosticKind::NotSimulated;
use crate::proxy::facts::is_plain;
use crate::proxy::{Directive, PodFacts, Rollout, Upstream};
use crate::syntax::yaml::Located;

/// The assumed time from the start of a pod to its first probe. No manifest provides it.
pub const POD_START_S: u64 = 10;
/// The default of `terminationGracePeriodSeconds`.
const DEFAULT_GRACE_S: u64 = 30;
/// The default of a probe's `failureThreshold`.
const DEFAULT_FAILURE_THRESHOLD: u32 = 3;
/// Longer delays are cut to this, because no test lasts longer.
const MAX_DELAY_S: u64 = 3_600;
/// The containers that service meshes inject.
const MESH_PROXIES: [&str; 2] = ["istio-proxy", "linkerd-proxy"];

impl Probe {
    /// Returns whether the probe does anything. Charts often render an empty one.
    pub const fn has_handler(&self) -> bool {
        self.http_get.is_some()
            || self.tcp_socket.is_some()
            || self.grpc.is_some()
            || self.exec.is_some()
    }

    /// Returns whether the probe sends a request, which queues behind other requests.
    fn sends_request(&self) -> bool {
        let mut words = self.exec.iter().flat_map(|exec| &exec.command);
        let is_client = |word: &String| {
            let mut clients = ["http", "grpc", "curl", "wget"].into_iter();
            clients.any(|client| word.contains(client))
        };
        self.http_get.is_some() || self.grpc.is_some() || words.any(is_client)
    }
}

impl Hook {
    /// Returns whether the hook does anything. One such as `sleep 0` or `/bin/true` does not.
    fn has_effect(&self) -> bool {
        const NO_EFFECT: [&str; 9] = ["sh", "bash", "-c", "true", ":", "exit", "sleep", "0", "0s"];
        self.sleep.as_ref().is_some_and(|sleep| sleep.seconds > 0)
            || self.words().any(|word| !NO_EFFECT.contains(&word))
            || self.http_get.is_some()
    }

    /// Iterates over the words of the command, without their directories.
    fn words(&self) -> impl Iterator<Item = &str> {
        (self.exec.iter().flat_map(|exec| &exec.command))
            .flat_map(|argument| argument.split([' ', '\n', ';', '&', '"', '\'']))
            .filter(|word| !word.is_empty())
            .filter_map(|word| word.rsplit('/').next())
    }

    /// Returns the seconds that the hook sleeps before it stops the process or starts a loop.
    /// Returns `None` if it does not sleep or the duration cannot be parsed.
    pub fn sleep_s(&self) -> Option<u64> {
        const ENDS: [&str; 8] = [
            "kill", "pkill", "killall", "quit", "stop", "while", "until", "for",
        ];
        if let Some(sleep) = &self.sleep {
            return Some(sleep.seconds);
        }
        let words: Vec<&str> = self.words().take_while(|it| !ENDS.contains(it)).collect();
        let parse_s = |time: &str| {
            let (number, unit_s) = time
                .strip_suffix('m')
                .map_or((time, 1.0), |number| (number, 60.0));
            Some(unit_s * number.trim_end_matches('s').parse::<f64>().ok()?)
        };
        let sleeps = words.windows(2).filter(|pair| pair[0] == "sleep");
        let sleeps = sleeps.map(|pair| parse_s(pair[1]));
        Some(sleeps.reduce(|sum, more| Some(sum? + more?))??.round() as u64)
    }
}

impl Container {
    pub fn readiness(&self) -> Option<&Located<Probe>> {
        self.readiness_probe.as_ref().filter(|it| it.has_handler())
    }

    pub fn liveness(&self) -> Option<&Located<Probe>> {
        self.liveness_probe.as_ref().filter(|it| it.has_handler())
    }

    pub fn pre_stop(&self) -> Option<&Located<Hook>> {
        let hook = self.lifecycle.pre_stop.as_ref();
        hook.filter(|hook| hook.has_effect())
    }

    /// Returns whether the container has a `preStop` hook that does anything.
    pub fn has_hook(&self) -> bool {
        self.pre_stop().is_some()
    }

    fn has_http_probe(&self) -> bool {
        self.readiness().is_some_and(|it| it.http_get.is_some())
    }
}

/// Returns whether `path` consists of lowercase words and of versions such as `v1`. Any other path
/// can hold a token, which must not be printed.
fn is_ordinary_path(path: &str) -> bool {
    let is_ordinary = |word: &str| word.len() <= 3 || word.chars().all(|c| c.is_ascii_lowercase());
    is_plain(path, "/-_.~") && path.split(['/', '-', '_', '.']).all(is_ordinary)
}

/// Returns the facts about the pods of `targets`, which share their requests. The first is the one
/// that is simulated.
pub fn find_facts(targets: &[Target<'_>], has_proxy_checks: bool) -> PodFacts {
    // The kubelet runs no hook without a grace period.
    let hooks = targets.iter().flat_map(|target| {
        let containers = target.application_containers();
        containers.map(|(_, container)| container.has_hook() && target.grace_s() > 0)
    });
    let (with_hook, without_hook): (Vec<_>, Vec<_>) = hooks.partition(|is_run| *is_run);
    let is_deployment = |target: &Target<'_>| target.workload.object.kind == "Deployment";
    PodFacts {
        has_service: !targets[0].services.is_empty(),
        rollout: if targets.iter().any(|it| it.strategy_type() == "Recreate") {
            Rollout::Recreate
        } else if targets.iter().all(is_deployment) {
            Rollout::RollingDeployment
        } else {
            Rollout::Other
        },
        containers_with_hook: with_hook.len(),
        containers_without_hook: without_hook.len(),
        grace_s: targets[0].grace_s(),
        liveness_path: targets[0].liveness_path().map(str::to_owned),
        liveness_host: targets[0].liveness_host().map(str::to_owned),
        has_proxy_checks,
        has_readiness_probe: targets[0].main_container().1.readiness().is_some(),
    }
}

impl<'a> Target<'a> {
    /// Iterates over the containers and their positions, without the proxy of a mesh.
    pub fn application_containers(
        &self,
    ) -> impl Iterator<Item = (usize, &'a Located<Container>)> + use<'a> {
        let containers = self
            .workload
            .spec
            .template
            .spec
            .containers
            .iter()
            .enumerate();
        containers.filter(|(_, container)| !MESH_PROXIES.contains(&container.name.as_str()))
    }

    /// Returns the path of the liveness probe, if a plain HTTP request to the serving port gets it.
    fn liveness_path(&self) -> Option<&'a str> {
        let (_, container) = self.main_container();
        let request = container.liveness()?.http_get.as_ref()?;
        let is_served = match self.served_port(container) {
            Some(port) => request.port == port.port || request.port == port.name,
            None => Some(&request.port) == self.probe_port(),
        };
        // A request without the other headers, such as a token, could fail on every pod.
        let has_other_headers =
            request.http_headers.len() > usize::from(self.liveness_host().is_some());
        let is_usable = request.scheme != "HTTPS" && is_ordinary_path(&request.path);
        (is_served && is_usable && !has_other_headers).then_some(&request.path)
    }

    /// Returns the `Host` header of the liveness probe, if it is a plain name.
    fn liveness_host(&self) -> Option<&'a str> {
        let (_, container) = self.main_container();
        let mut headers = container.liveness()?.http_get.as_ref()?.http_headers.iter();
        let host = headers.find(|it| it.name.eq_ignore_ascii_case("host"))?;
        is_plain(&host.value, "-_.:").then_some(&host.value)
    }

    /// Returns the port on which the main container receives requests.
    pub fn probe_port(&self) -> Option<&'a String> {
        let (_, container) = self.main_container();
        let served = self.served_port(container).map(|port| &port.port);
        let service = self.service_port();
        let targeted = service.map(|port| port.target_port.as_ref().unwrap_or(&port.port));
        let first = container.ports.first().map(|port| &port.port);
        served.or(targeted).or(first)
    }

    /// Returns whether the number or the name of a port of the main container indicates TLS.
    pub fn is_tls_port(&self, port: &str) -> bool {
        let is_tls = |text: &str| matches!(text, "443" | "8443") || text.starts_with("https");
        let mut ports = self.main_container().1.ports.iter();
        let declared = ports.find(|it| it.port == port || it.name == port);
        is_tls(port) || declared.is_some_and(|it| is_tls(&it.port) || is_tls(&it.name))
    }

    /// Returns the main port of the first Service. Later ports are often for metrics.
    pub fn service_port(&self) -> Option<&'a Located<Port>> {
        let mut ports = self.services.iter().flat_map(|it| &it.spec.ports);
        ports.find(|port| !port.is_for_metrics())
    }

    /// Returns the port of `container` to which the Service forwards.
    pub fn served_port(&self, container: &'a Container) -> Option<&'a Located<Port>> {
        let service = self.service_port()?;
        let target = service.target_port.as_ref().unwrap_or(&service.port);
        let mut ports = container.ports.iter();
        ports.find(|port| port.port == *target || port.name == *target)
    }

    /// Returns the container that serves requests, and its position. It is the one to which the
    /// Service forwards, else the first with an HTTP readiness probe, else the first with a port.
    pub fn main_container(&self) -> (usize, &'a Container) {
        let containers = self.workload.spec.template.spec.containers.iter();
        let main = containers.enumerate().rev().max_by_key(|(_, container)| {
            (
                !MESH_PROXIES.contains(&container.name.as_str()),
                self.served_port(container).is_some(),
                container.has_http_probe() && !container.name.contains("metrics"),
                !container.ports.is_empty(),
            )
        });
        let (position, container) = main.expect("a workload has a container");
        (position, container)
    }

    /// Returns the main ports of the Service and of the container.
    fn main_ports(&self) -> impl Iterator<Item = &'a Located<Port>> {
        let (_, container) = self.main_container();
        let port = self.served_port(container).or(container.ports.first());
        self.service_port().into_iter().chain(port)
    }

    /// Returns the port that declares a protocol with many requests per connection.
    pub fn multiplexed_port(&self) -> Option<&'a Located<Port>> {
        let mut ports = self.main_ports();
        ports.find(|port| matches!(port.protocol(), "grpc" | "http2" | "h2c"))
    }

    pub fn speaks_grpc(&self) -> bool {
        self.main_ports().any(|port| port.protocol() == "grpc")
            || self.routes.iter().any(|it| it.object.kind == "GRPCRoute")
    }

    /// Returns whether the pods are known to serve plain HTTP.
    ///
    /// The probe of a later container does not count: that is often a metrics exporter.
    pub fn speaks_http(&self) -> bool {
        let objects = self.routes.iter().map(|route| route.object);
        let mut annotations = objects.flat_map(|object| &object.metadata.annotations);
        let has_other_protocol = annotations.any(|(key, value)| {
            key.ends_with("/backend-protocol") && !value.to_uppercase().starts_with("HTTP")
        });
        let has_http_route = self.routes.iter().any(|route| match route.rule {
            Rule::GatewayApi(..) => route.object.kind == "HTTPRoute",
            _ => true,
        });
        let (position, container) = self.main_container();
        let is_main = position == 0 || self.served_port(container).is_some();
        let is_http =
            |port: &Located<Port>| matches!(port.protocol(), "http" | "http2" | "https" | "h2c");
        let is_declared = self.service_port().is_some_and(is_http)
            || is_main && (container.has_http_probe() || self.main_ports().any(is_http));
        !has_other_protocol && !self.speaks_grpc() && (has_http_route || is_declared)
    }

    /// Returns how long the probes of a new pod wait before they start.
    pub fn initial_delay_s(&self) -> u64 {
        let (_, container) = self.main_container();
        let probes = container.readiness().into_iter();
        let delays = probes.chain(&container.startup_probe);
        let delays = delays.map(|probe| u64::from(probe.initial_delay_seconds));
        delays.max().unwrap_or(0).min(MAX_DELAY_S)
    }

    /// Returns whether the pods use the network of their node.
    pub fn has_host_network(&self) -> bool {
        let owner = self.workload.template_owner.node;
        let value = owner.text_at("spec.template.spec.hostNetwork");
        value.eq_ignore_ascii_case("true")
    }

    pub fn grace_s(&self) -> u64 {
        let pod = &self.workload.spec.template.spec;
        pod.termination_grace_period_seconds
            .unwrap_or(DEFAULT_GRACE_S)
    }

    /// Returns how long a pod keeps serving after its deletion, or `None` if there is no hook with
    /// a known duration.
    pub fn pre_stop_s(&self) -> Option<u64> {
        let sleep_s = self.main_container().1.pre_stop()?.sleep_s()?;
        Some(sleep_s.min(self.grace_s()).min(MAX_DELAY_S))
    }

    /// Adds the settings of the pod template. `has_proxy_checks` says whether the data plane sends
    /// health checks of its own, which then take the place of the readiness probe.
    pub fn read_pod(&self, upstream: &mut Upstream, has_proxy_checks: bool) {
        let (position, container) = self.main_container();
        let owner = self.workload.template_owner.node;
        upstream.add_annotations(owner.get("spec.template.metadata.annotations"));
        let pod = owner.get("spec.template.spec");
        upstream.add_fields(pod, "template.spec", &["containers"]);
        let mut omitted = Vec::new();
        if !self.read_readiness(upstream, has_proxy_checks) {
            omitted.push("readinessProbe");
        }
        if !self.read_liveness(upstream) {
            omitted.push("livenessProbe");
        }
        let node = owner.items("spec.template.spec.containers").nth(position);
        upstream.add_fields(node, "containers", &omitted);

        upstream.set_default("servers.pre_stop", "0s");
        if let Some(hook) = container.pre_stop() {
            let field = ("containers.lifecycle.preStop", &hook.location);
            match self.pre_stop_s() {
                Some(serves_s) => upstream.derive("servers.pre_stop", seconds(serves_s), field),
                None => upstream.add_warning(
                    NotSimulated,
                    &hook.location,
                    "`preStop` is not simulated; the duration of the hook is unknown",
                    "set `servers.N.pre_stop`",
                ),
            }
        }
        self.report_hook_timeout(upstream);
        self.warn_about_sidecars(upstream, position);
    }

    /// Adds the directive `preStop timeout` to the lines of the hook and of the grace period, if the
    /// hook lasts until the end of that period.
    fn report_hook_timeout(&self, upstream: &mut Upstream) {
        const CAUSES: [&str; 2] = [
            "containers.lifecycle.preStop",
            "template.spec.terminationGracePeriodSeconds",
        ];
        if self.pre_stop_s() != Some(self.grace_s()) {
            return;
        }
        let text = format!("preStop timeout {}", self.grace_s());
        let timeouts: Vec<Directive> = (upstream.directives.iter())
            .filter(|it| CAUSES.iter().any(|name| it.starts_with(name)))
            .map(|it| Directive::new(it.location.clone(), &*text))
            .collect();
        upstream.directives.extend(timeouts);
    }

    /// Returns whether the readiness probe is simulated.
    fn read_readiness(&self, upstream: &mut Upstream, has_proxy_checks: bool) -> bool {
        let Some(probe) = self.main_container().1.readiness() else {
            return false;
        };
        let reason = match upstream.data_plane {
            Some(DataPlane::GrpcClient) => "gRPC clients keep their connections to an unready pod",
            _ if has_proxy_checks => "the load balancer's own health checks are simulated instead",
            _ => "",
        };
        if !reason.is_empty() {
            let message = format!("`readinessProbe` is not simulated; {reason}");
            upstream.add_warning(NotSimulated, &probe.location, message, "");
            return false;
        }
        // The kubelet runs the probe, so the proxy's rules for its own checks do not apply.
        if matches!(upstream.system, SystemId::Envoy | SystemId::Linkerd) {
            upstream.set_default("health_checks.end_ejections", false);
        }
        if upstream.system == SystemId::Envoy {
            let fall = match probe.failure_threshold {
                0 => DEFAULT_FAILURE_THRESHOLD,
                threshold => threshold,
            };
            upstream.set_default("health_checks.fall_on_errors", fall);
            upstream.set_default("health_checks.together", false);
        }
        true
    }

    /// Returns whether the liveness probe is simulated.
    fn read_liveness(&self, upstream: &mut Upstream) -> bool {
        let Some(probe) = self.main_container().1.liveness() else {
            return false;
        };
        if !probe.sends_request() {
            let message =
                "`livenessProbe` is not simulated; it sends no request, so it passes at any load";
            upstream.add_warning(NotSimulated, &probe.location, message, "");
            return false;
        }
        let delay_s = self.initial_delay_s();
        if delay_s > 0 {
            let field = ("containers.livenessProbe", &probe.location);
            let restart = seconds(POD_START_S + delay_s);
            upstream.derive("servers.liveness.restart", restart, field);
        }
        true
    }

    /// Warns about the probes of other containers, because any of them can make a pod unready.
    fn warn_about_sidecars(&self, upstream: &mut Upstream, main_position: usize) {
        let pod = &self.workload.spec.template.spec;
        let containers = pod.containers.iter().chain(&pod.init_containers);
        for (position, container) in containers.enumerate() {
            let has_probe = container.readiness().or(container.liveness()).is_some();
            let is_mesh_proxy = MESH_PROXIES.contains(&container.name.as_str());
            if has_probe && position != main_position && !is_mesh_proxy {
                let message = format!(
                    "the probes of the container \"{:.100}\" are not simulated; only those of \
                     \"{:.100}\" are",
                    UserText::from(&*container.name).key_name(),
                    UserText::from(&*pod.containers[main_position].name).key_name()
                );
                upstream.add_warning(NotSimulated, &container.location, message, "");
            }
        }
    }
}
