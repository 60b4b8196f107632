//! The settings of each data plane: its defaults, and the objects that configure it.

use super::DataPlane;
use super::data_plane::Decision;
use super::manifests::{Object, Resource};
use super::retries::{DEFAULT_CONDITIONS, RetryConditions};
use super::routes::{Route, Rule};
use super::seconds;
use super::specs::{BackendPolicySpec, IstioRetries, PolicyRetry};
use super::target::Target;
use crate::CONNECTIONS_KEY;
use crate::DiagnosticKind::{Approximated, NotSimulated, Suspicious};
use crate::proxy::{Directive, Upstream};

/// The time in which a controller that watches EndpointSlices learns of a change.
const WATCH_DELAY_S: u64 = 1;
/// The assumed time from the deletion of a pod until an ALB stops sending it requests. AWS states
/// none. Public reports lose requests with a `preStop` sleep of 5 s and of 15 s, and none from 20 to
/// 25 s on. Sources: aws-load-balancer-controller issue 1065, govuk-helm-charts commit c263c53501.
const ALB_DEREGISTRATION_S: u64 = 18;
/// The time for which CoreDNS lets clients cache the addresses of a headless Service. Source: the
/// Corefile that kubeadm installs, `ttl 30`.
const DNS_TTL_S: u64 = 30;
/// The retries of Istio and Envoy Gateway if a retry policy gives no number.
const DEFAULT_RETRIES: u32 = 2;
/// The default of `minRetryConcurrency` in a retry budget.
const DEFAULT_MIN_RETRIES: u32 = 3;
/// The fields of Istio's `consistentHash` that say what is hashed.
const HASH_KEYS: [&str; 4] = [
    "httpHeaderName",
    "httpCookie",
    "useSourceIp true",
    "httpQueryParameterName",
];

/// What the rest of the import needs to know about the data plane.
pub struct Balancing {
    /// The time until it learns that a pod has started or is stopping.
    pub notice_s: u64,
    /// Whether it sends health checks of its own.
    pub has_checks: bool,
}

/// Returns the conditions of Istio's default retry policy.
fn default_conditions(is_grpc: bool) -> RetryConditions {
    let mut conditions = RetryConditions::default();
    for condition in DEFAULT_CONDITIONS {
        conditions.add_envoy(condition, is_grpc);
    }
    conditions
}

impl<'a> Target<'a> {
    /// Adds the settings of the data plane.
    pub fn read_balancing(&self, decision: &Decision<'a>, upstream: &mut Upstream) -> Balancing {
        let mut balancing = Balancing {
            notice_s: WATCH_DELAY_S,
            has_checks: false,
        };
        let is_alb = matches!(
            decision.plane,
            DataPlane::IngressAlb | DataPlane::AlbGateway
        );
        if !is_alb && decision.plane != DataPlane::GrpcClient {
            upstream.set_default("discovery.delay", seconds(WATCH_DELAY_S));
            upstream.set_default("discovery.crashes", true);
        }
        // Later directives override earlier ones, so the most general objects come first.
        for config in self.controller_configs(decision.plane) {
            upstream.add_annotations(config.node.get("data"));
        }
        if let (DataPlane::EnvoyGateway, Some(route)) = (decision.plane, decision.route) {
            balancing.has_checks = self.read_envoy_gateway(route, upstream);
        }
        for service in &self.services {
            upstream.add_object(service, &[]);
        }
        if let Some(route) = decision.route {
            self.read_route(route, upstream);
        }
        match decision.plane {
            DataPlane::KubeProxy | DataPlane::IstioAmbient | DataPlane::OtherIngress => {
                self.read_connections(decision, upstream);
            }
            DataPlane::ClientSide => {
                balancing.notice_s = DNS_TTL_S;
                read_headless(decision, upstream);
                self.read_connections(decision, upstream);
            }
            DataPlane::GrpcClient => read_grpc_client(decision, upstream),
            DataPlane::Istio => self.read_istio(decision.route, upstream),
            DataPlane::Linkerd => self.read_linkerd(upstream),
            DataPlane::IngressNginx => {
                read_ingress_nginx(decision, upstream);
                self.read_other_ingresses(decision, upstream);
            }
            DataPlane::IngressAlb | DataPlane::AlbGateway => {
                balancing = self.read_alb(decision, upstream);
            }
            DataPlane::IngressHaproxy => {
                balancing.has_checks = upstream.arguments_of("check-http").is_some();
            }
            // Both of F5's controllers write `random two least_conn`.
            DataPlane::F5Nginx => upstream.set_default("policy", "nginx_random_two"),
            // Unready pods are not among the endpoints, so they cannot cause a panic.
            DataPlane::OtherGateway => upstream.set_default("panic_threshold", 0.0),
            DataPlane::EnvoyGateway | DataPlane::Traefik => {}
        }
        balancing
    }

    /// Returns the ConfigMaps of an Ingress controller, which have the defaults for its Ingresses.
    pub fn controller_configs(&self, plane: DataPlane) -> Vec<&'a Object<'a>> {
        if !matches!(plane, DataPlane::IngressNginx | DataPlane::IngressHaproxy) {
            return Vec::new();
        }
        let is_config = |config: &&Object<'_>| {
            let name = config.name();
            DataPlane::from_name(name) == Some(plane)
                && (name.contains("ingress") || name.ends_with("-configuration"))
                && !["tcp", "udp", "headers"].iter().any(|it| name.contains(it))
        };
        self.manifests
            .config_maps
            .iter()
            .filter(is_config)
            .collect()
    }

    /// Adds `non_idempotent` from the Ingresses that are not simulated, because it limits what may
    /// be recommended for all of them.
    fn read_other_ingresses(&self, decision: &Decision<'a>, upstream: &mut Upstream) {
        let ingresses = self.unapplied_objects(decision).into_iter();
        let annotations = ingresses.flat_map(|it| it.metadata.annotations.values());
        let allowing = annotations.filter(|it| it.contains("non_idempotent"));
        upstream.unapplied.extend(
            allowing.map(|it| {
                Directive::new(it.location.clone(), "proxy-next-upstream non_idempotent")
            }),
        );
    }

    fn read_route(&self, route: &Route<'_>, upstream: &mut Upstream) {
        let lists = ["rules", "routes", "http"];
        upstream.add_object(route.object, &lists);
        if let Some(path) = route.list_path() {
            let prefix = match route.rule {
                // An HTTPRoute and a GRPCRoute have the same fields, so they share their rows.
                Rule::GatewayApi(..) => "rules".to_owned(),
                _ => format!("{}.{path}", route.object.kind),
            };
            upstream.add_fields(route.node(), &prefix, &[]);
        }
        let is_grpc = self.speaks_grpc();
        match route.rule {
            Rule::GatewayApi(_, rule) => {
                let Some(retry) = &rule.retry else { return };
                let mut conditions = default_conditions(is_grpc);
                retry.codes.iter().for_each(|it| conditions.add_status(it));
                if retry.codes.is_empty() && upstream.data_plane == Some(DataPlane::EnvoyGateway) {
                    conditions.add_status("503");
                }
                let attempts = retry.attempts.unwrap_or(DEFAULT_RETRIES);
                upstream.derive_retries(attempts, &conditions, ("rules.retry", &retry.location));
            }
            Rule::Istio(_, rule) => {
                let Some(retries) = &rule.retries else { return };
                let conditions = retries.conditions(is_grpc);
                let field = ("VirtualService.spec.http.retries", &retries.location);
                upstream.derive_retries(retries.attempts, &conditions, field);
            }
            Rule::Ingress(_) | Rule::Traefik => {}
        }
    }

    /// A Service balances connections. An HTTP/2 client sends all its requests on one, whereas other
    /// clients need one for each concurrent request.
    fn read_connections(&self, decision: &Decision<'_>, upstream: &mut Upstream) {
        if let Some(port) = self.multiplexed_port() {
            upstream.set_default("workload.connections.per_node", 1);
            let message = "a client of this HTTP/2 or gRPC port sends all its requests to one pod, \
                           because a Service balances only connections";
            let help = "pass the number of calling pods as --balancers N";
            upstream.add_warning(Approximated, &port.location, message, help);
        } else {
            upstream.set_default("workload.connections", "off");
            let message = "assumed that each request opens a new connection; a client that keeps \
                           its connections open stays with a pod that is not ready";
            let help = format!("to simulate such clients, set `{CONNECTIONS_KEY}`");
            upstream.add_warning(Approximated, &decision.location, message, &help);
        }
    }

    fn read_istio(&self, route: Option<&'a Route<'a>>, upstream: &mut Upstream) {
        let default_on = default_conditions(self.speaks_grpc()).to_words();
        upstream.set_default("workload.retries.on", default_on);
        if let Some(mesh) = self.mesh_config() {
            mesh.add_warnings(upstream);
            let has_policy = route.is_some_and(Route::has_retry_policy);
            if let Some(retries) = mesh.retries().filter(|_| !has_policy) {
                let conditions = retries.conditions(self.speaks_grpc());
                upstream.derive_retries(retries.attempts, &conditions, mesh.retries_field());
            }
        }
        let Some(rule) = self.destination_rule() else {
            return;
        };
        let facts = &mut upstream.stated_facts;
        facts.has_destination_rule = true;
        facts.has_locality_setting |= !rule.node.find_with_keys(&["localityLbSetting"]).is_empty();
        upstream.add_object(rule, &["trafficPolicy", "subsets"]);
        // A subset's policy replaces the parts of the general one that it has.
        let backend = route.and_then(|route| self.backend_in(route));
        let subset = backend.and_then(|backend| self.subset(backend.subset));
        let subset_node = subset.and_then(|(position, _)| {
            let subset = rule.node.items("spec.subsets").nth(position)?;
            subset.get("trafficPolicy")
        });
        let replaced = subset_node.iter().flat_map(|node| node.entries(""));
        let replaced: Vec<&str> = replaced.map(|(key, _)| key).collect();
        upstream.add_fields(
            rule.node.get("spec.trafficPolicy"),
            "trafficPolicy",
            &replaced,
        );
        upstream.add_fields(subset_node, "trafficPolicy", &[]);
        replace_unkeyed_hashing(upstream);
        let policies = subset.map(|(_, subset)| &subset.traffic_policy).into_iter();
        let mut policies = policies.chain([&rule.spec.traffic_policy]);
        if let Some(outliers) = policies.find_map(|policy| policy.outlier_detection.as_ref()) {
            let field = ("trafficPolicy.outlierDetection", &outliers.location);
            upstream.derive_ejection(outliers, field);
        }
    }

    /// Source: linkerd.io, "Retries" in the reference.
    fn read_linkerd(&self, upstream: &mut Upstream) {
        let is_grpc = self.speaks_grpc();
        let field = ["retry.linkerd.io/http", "retry.linkerd.io/grpc"][usize::from(is_grpc)];
        let listed = upstream
            .directives
            .iter()
            .rev()
            .find_map(|directive| Some((directive.arguments(field)?, &directive.location)));
        let Some((listed, location)) = listed else {
            return;
        };
        let (mut conditions, location) = (RetryConditions::default(), location.clone());
        for condition in listed.to_lowercase().split(',').map(str::trim) {
            if is_grpc {
                conditions.add_envoy(condition, true);
            } else {
                conditions.add_status(condition);
            }
        }
        if upstream.arguments_of("retry.linkerd.io/timeout").is_some() {
            conditions.add_timeouts();
        }
        let limit = upstream.arguments_of("retry.linkerd.io/limit");
        let limit = limit.and_then(|limit| limit.parse().ok()).unwrap_or(1);
        upstream.derive_retries(limit, &conditions, (field, &location));
    }

    /// Returns the BackendTrafficPolicies for `route`, the most general first. The policy of a
    /// route replaces that of its Gateway, unless it has a `mergeType`.
    pub fn backend_policies(&self, route: &Route<'a>) -> Vec<&'a Resource<'a, BackendPolicySpec>> {
        let specific = self.manifests.policy_for(route.object);
        let is_inherited = specific.is_none_or(|policy| policy.spec.merge_type.is_some());
        let general = self.manifests.gateway_policy_for(route);
        let general = general.filter(|_| is_inherited);
        general.into_iter().chain(specific).collect()
    }

    /// Returns whether Envoy sends health checks. Source: Envoy Gateway's
    /// `internal/xds/translator`, `cluster.go` and `route.go`.
    fn read_envoy_gateway(&self, route: &Route<'a>, upstream: &mut Upstream) -> bool {
        upstream.set_default("policy", "envoy_least_request");
        upstream.set_default("workload.retries.connect_timeout", "10s");
        upstream.set_default("workload.retries.concurrency.min", 1_024);
        let redraw = toml::toml! { redraw = 5 };
        upstream.set_default("workload.retries.avoid", redraw);
        let policies = self.backend_policies(route);
        for policy in &policies {
            upstream.add_object(policy, &[]);
        }
        let specs = || policies.iter().rev().map(|policy| &policy.spec);
        if let Some(retry) = specs().find_map(|spec| spec.retry.as_ref()) {
            let retries = retry.num_retries.unwrap_or(DEFAULT_RETRIES);
            let field = ("BackendTrafficPolicy.spec.retry", &retry.location);
            upstream.derive_retries(retries, &retry.conditions(self.speaks_grpc()), field);
        }
        if let Some(budget) = specs().find_map(|it| it.circuit_breaker.retry_budget.as_ref()) {
            let field = "BackendTrafficPolicy.spec.circuitBreaker.retryBudget";
            let field = (field, &budget.location);
            let denominator = budget.percent.denominator.unwrap_or(100).max(1);
            let share = f64::from(budget.percent.numerator) / f64::from(denominator);
            let min = budget.min_retry_concurrency.unwrap_or(DEFAULT_MIN_RETRIES);
            upstream.derive("workload.retries.concurrency.share", share.min(1.0), field);
            upstream.derive("workload.retries.concurrency.min", min, field);
        }
        let passive = specs().find_map(|spec| spec.health_check.passive.as_ref());
        if let Some(passive) = passive {
            let field = "BackendTrafficPolicy.spec.healthCheck.passive";
            upstream.derive_ejection(passive, (field, &passive.location));
        }
        let has_checks = specs().any(|spec| spec.health_check.active.is_some());
        if !has_checks && passive.is_none() {
            // Unready pods are not among the endpoints, so they cannot cause a panic.
            upstream.set_default("panic_threshold", 0.0);
        }
        has_checks
    }

    /// Source of the defaults: AWS Load Balancer Controller, "Ingress annotations".
    fn read_alb(&self, decision: &Decision<'_>, upstream: &mut Upstream) -> Balancing {
        upstream.set_default("health_checks.interval", "15s");
        upstream.set_default("health_checks.rise", 2);
        let has_node_port = self.services.iter().any(|it| it.spec.r#type == "NodePort");
        let target_type = upstream.arguments_of("target-type");
        let targets_nodes = target_type.map_or(has_node_port, |it| it == "instance");
        let notice_s = if targets_nodes {
            let message = "with `target-type: instance`, the ALB selects a node and the Service \
                           selects the pod; lbsim lets the ALB select the pod";
            upstream.add_warning(NotSimulated, &decision.location, message, "");
            WATCH_DELAY_S
        } else {
            let message = format!(
                "assumed that the ALB sends requests to a deleted pod for {ALB_DEREGISTRATION_S} s; \
                 public reports lose requests with a `preStop` sleep of 15 s, and none with 25 s"
            );
            let help = "if you have measured it, set `discovery.delay`";
            upstream.add_warning(Approximated, &decision.location, message, help);
            ALB_DEREGISTRATION_S
        };
        upstream.set_default("discovery.delay", seconds(notice_s));
        warn_about_idle_connections(decision, "idle_timeout", upstream);
        Balancing {
            notice_s,
            has_checks: true,
        }
    }
}

impl IstioRetries {
    /// Returns the conditions of `retryOn`, or else the default ones.
    fn conditions(&self, is_grpc: bool) -> RetryConditions {
        let Some(listed) = self.retry_on.as_ref().filter(|it| !it.is_empty()) else {
            return default_conditions(is_grpc);
        };
        let mut conditions = RetryConditions::default();
        for condition in listed.split(',') {
            conditions.add_envoy(condition.trim(), is_grpc);
        }
        conditions
    }
}

impl PolicyRetry {
    /// Returns the conditions as Envoy Gateway completes them.
    fn conditions(&self, is_grpc: bool) -> RetryConditions {
        let (triggers, codes) = (&self.retry_on.triggers, &self.retry_on.http_status_codes);
        let mut conditions = if triggers.is_empty() {
            default_conditions(is_grpc)
        } else {
            RetryConditions::default()
        };
        for trigger in triggers {
            conditions.add_envoy(trigger, is_grpc);
        }
        if triggers.is_empty() || triggers.iter().any(|it| it == "retriable-status-codes") {
            for code in codes {
                conditions.add_status(code);
            }
            if codes.is_empty() {
                conditions.add_status("503");
            }
        }
        conditions
    }
}

/// Without a key, Envoy draws a random hash for each request.
fn replace_unkeyed_hashing(upstream: &mut Upstream) {
    let name = "trafficPolicy.loadBalancer.consistentHash";
    let is_set = |key: &&str| upstream.arguments_of(&format!("{name}.{key}")).is_some();
    if HASH_KEYS.iter().any(is_set) {
        return;
    }
    let fields = (upstream.directives).extract_if(.., |it| it.arguments(name).is_some());
    if let Some(location) = fields.map(|it| it.location).min() {
        let random = Directive::new(location.clone(), "trafficPolicy.loadBalancer.simple RANDOM");
        upstream.directives.push(random);
        let message = "`consistentHash` names nothing to hash, so Envoy selects a pod at random";
        let help = "for affinity, add `httpHeaderName`, `httpCookie` or `useSourceIp: true`";
        upstream.add_warning(Suspicious, &location, message, help);
    }
}

fn read_headless(decision: &Decision<'_>, upstream: &mut Upstream) {
    upstream.set_default("discovery.delay", seconds(DNS_TTL_S));
    let message = format!(
        "the Service is headless; assumed that clients connect to a random pod and cache the \
         addresses for {DNS_TTL_S} s"
    );
    let help = "set `policy` and `discovery.delay` to match your clients";
    upstream.add_warning(Approximated, &decision.location, message, help);
}

fn read_grpc_client(decision: &Decision<'_>, upstream: &mut Upstream) {
    upstream.set_default("policy", "grpc_round_robin");
    let message = "the Service is headless; assumed that its gRPC clients use `round_robin`";
    let help = "if they have no service config, use the policy `grpc_pick_first`";
    upstream.add_warning(Approximated, &decision.location, message, help);
}

/// Source: ingress-nginx, "ConfigMap" in the user guide.
fn read_ingress_nginx(decision: &Decision<'_>, upstream: &mut Upstream) {
    // Its balancer is written in Lua and does not count failures.
    upstream.set_default("max_fails", 0);
    upstream.set_default("workload.retries.max", 2);
    upstream.set_default("workload.retries.connect_timeout", "5s");
    let conditions = upstream.arguments_of("proxy-next-upstream");
    let conditions: Vec<&str> = conditions.unwrap_or_default().split(' ').collect();
    let (is_off, retries_all) = (
        conditions == ["off"],
        conditions.contains(&"non_idempotent"),
    );
    if retries_all {
        upstream.set_default("workload.retries.non_idempotent", "all");
    }
    if is_off {
        let is_tries = |it: &Directive| it.arguments("proxy-next-upstream-tries").is_some();
        upstream.directives.retain(|it| !is_tries(it));
    }
    warn_about_idle_connections(decision, "upstream-keepalive-timeout", upstream);
}

fn warn_about_idle_connections(decision: &Decision<'_>, setting: &str, upstream: &mut Upstream) {
    let message = "idle connections are reused for 60 s by default, which causes occasional 502 \
                   errors if your application closes them sooner, as Node.js (5 s) and Gunicorn \
                   (2 s) do";
    let help = format!("make the application's idle timeout longer than `{setting}`");
    upstream.add_warning(NotSimulated, &decision.location, message, &help);
}
