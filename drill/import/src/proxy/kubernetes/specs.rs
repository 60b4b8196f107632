//! The fields of Kubernetes objects that the import computes with.
//!
//! Fields that map directly to a scenario key are in the directive tables instead. Integer-or-string
//! fields, quantities and durations are read as strings.

use std::collections::BTreeMap;

use serde::Deserialize;
use serde::de::IgnoredAny;

use crate::syntax::yaml::Located;

/// Labels or annotations.
pub type Labels = BTreeMap<String, Located<String>>;
/// A field whose content does not matter.
pub type Presence = Option<Located<IgnoredAny>>;

/// Declares structs in which every field is optional.
macro_rules! specs {
    ($(
        $(#[$meta:meta])*
        $name:ident { $($(#[$field_meta:meta])* $field:ident: $type:ty,)* }
    )*) => {$(
        $(#[$meta])*
        #[derive(Clone, Default, Deserialize)]
        #[serde(default)]
        #[allow(clippy::struct_field_names, reason = "Kubernetes names the fields")]
        pub struct $name { $($(#[$field_meta])* pub $field: $type,)* }
    )*};
}

specs! {
    /// The `metadata` of an object or a pod template.
    Metadata {
        name: String,
        namespace: String,
        labels: Labels,
        annotations: Labels,
        owner_references: Vec<IgnoredAny>,
    }

    /// A reference to another object.
    Reference {
        kind: String,
        name: String,
        namespace: String,
    }

    /// A label selector.
    Selector {
        match_labels: Labels,
        match_expressions: Vec<Requirement>,
    }

    /// One of the `matchExpressions` of a selector.
    Requirement {
        key: String,
        operator: String,
        values: Vec<String>,
    }

    /// A Deployment, StatefulSet, DaemonSet, ReplicaSet or Argo Rollout.
    WorkloadSpec {
        replicas: Option<Located<u32>>,
        min_ready_seconds: u32,
        #[serde(alias = "updateStrategy")]
        strategy: Option<Located<Strategy>>,
        template: PodTemplate,
        /// The Deployment whose pod template an Argo Rollout uses.
        workload_ref: Option<Reference>,
    }

    /// How a workload replaces its pods.
    Strategy {
        r#type: String,
        #[serde(alias = "canary", alias = "rollingParams")]
        rolling_update: RollingUpdate,
        blue_green: Presence,
    }

    /// The limits of a rolling update, each a number of pods or a percentage.
    RollingUpdate {
        max_surge: Option<String>,
        max_unavailable: Option<String>,
    }

    /// The `template` of a workload.
    PodTemplate {
        metadata: Metadata,
        spec: PodSpec,
    }

    /// The `spec` of a pod.
    PodSpec {
        containers: Vec<Located<Container>>,
        init_containers: Vec<Located<Container>>,
        termination_grace_period_seconds: Option<u64>,
        volumes: Vec<Volume>,
    }

    /// A volume of a pod.
    Volume {
        persistent_volume_claim: Presence,
    }

    /// A container of a pod.
    Container {
        name: String,
        image: String,
        /// `Always` makes an init container a sidecar.
        restart_policy: String,
        ports: Vec<Located<Port>>,
        resources: Resources,
        readiness_probe: Option<Located<Probe>>,
        liveness_probe: Option<Located<Probe>>,
        startup_probe: Option<Located<Probe>>,
        lifecycle: Lifecycle,
    }

    /// A port of a container or a Service.
    Port {
        name: String,
        app_protocol: Option<String>,
        #[serde(alias = "containerPort")]
        port: String,
        target_port: Option<String>,
    }

    /// The resources of a container.
    Resources {
        requests: Quantities,
        limits: Quantities,
    }

    /// The requests or the limits of a container.
    Quantities {
        cpu: String,
    }

    /// A readiness, liveness or startup probe.
    Probe {
        http_get: Option<Handler>,
        tcp_socket: Option<Handler>,
        grpc: Option<Handler>,
        exec: Option<Handler>,
        initial_delay_seconds: u32,
        timeout_seconds: u32,
        failure_threshold: u32,
    }

    /// What a probe or a hook does.
    Handler {
        port: String,
        path: String,
        scheme: String,
        http_headers: Vec<ProbeHeader>,
        command: Vec<String>,
        seconds: u64,
    }

    /// A header of a probe's request. Its value can be a secret.
    ProbeHeader {
        name: String,
        value: String,
    }

    /// The hooks of a container.
    Lifecycle {
        pre_stop: Option<Located<Hook>>,
    }

    /// A `preStop` hook.
    Hook {
        sleep: Option<Handler>,
        exec: Option<Handler>,
        http_get: Presence,
    }

    /// A Service.
    ServiceSpec {
        r#type: String,
        cluster_ip: Located<String>,
        selector: Labels,
        ports: Vec<Located<Port>>,
    }

    /// An EndpointSlice, which has no `spec`.
    EndpointSlice {
        address_type: String,
        endpoints: Vec<Endpoint>,
    }

    /// One pod of an EndpointSlice.
    Endpoint {
        node_name: String,
        zone: String,
    }

    /// A PodDisruptionBudget.
    BudgetSpec {
        selector: Option<Selector>,
        min_available: Option<Located<String>>,
        max_unavailable: Option<Located<String>>,
    }

    /// A HorizontalPodAutoscaler of any API version, or KEDA's ScaledObject.
    AutoscalerSpec {
        scale_target_ref: Reference,
        min_replicas: Option<Located<u32>>,
        max_replicas: Located<u32>,
        target_cpu_utilization_percentage: Option<Located<u32>>,
        metrics: Vec<Located<Metric>>,
        behavior: Behavior,
    }

    /// One of the `metrics` of an autoscaler.
    Metric {
        #[serde(alias = "containerResource")]
        resource: ResourceMetric,
    }

    /// A metric about CPU or memory.
    ResourceMetric {
        name: String,
        /// The only container that a `ContainerResource` metric measures.
        container: String,
        target: MetricTarget,
        /// The target in `autoscaling/v2beta1`.
        target_average_utilization: Option<Located<u32>>,
    }

    /// The target of a metric.
    MetricTarget {
        average_utilization: Option<Located<u32>>,
    }

    /// The `behavior` of an autoscaler.
    Behavior {
        scale_up: ScalingRules,
    }

    /// The limits on scaling in one direction.
    ScalingRules {
        select_policy: String,
        policies: Vec<Located<ScalingPolicy>>,
    }

    /// One limit on scaling.
    ScalingPolicy {
        r#type: String,
        value: u32,
        period_seconds: u32,
    }

    /// An Ingress of any API version.
    IngressSpec {
        ingress_class_name: Option<Located<String>>,
        #[serde(alias = "backend")]
        default_backend: Option<IngressBackend>,
        rules: Vec<IngressRule>,
    }

    /// The rule of an Ingress for one host.
    IngressRule {
        host: String,
        http: IngressPaths,
    }

    /// The `http` field of an Ingress rule.
    IngressPaths {
        paths: Vec<IngressPath>,
    }

    /// One path of an Ingress.
    IngressPath {
        path: String,
        backend: IngressBackend,
    }

    /// The Service behind a path of an Ingress.
    IngressBackend {
        service: Reference,
        /// The name in `v1beta1`.
        service_name: String,
    }

    /// An IngressClass or a GatewayClass.
    ClassSpec {
        #[serde(alias = "controllerName")]
        controller: Located<String>,
    }

    /// A Gateway of the Gateway API.
    GatewaySpec {
        gateway_class_name: Located<String>,
    }

    /// An HTTPRoute, a GRPCRoute or Traefik's IngressRoute.
    RouteSpec {
        parent_refs: Vec<Reference>,
        #[serde(alias = "routes")]
        rules: Vec<RouteRule>,
    }

    /// One rule of a route.
    RouteRule {
        matches: Vec<RouteMatch>,
        /// The condition in an IngressRoute, such as ``PathPrefix(`/api`)``.
        r#match: String,
        #[serde(alias = "services")]
        backend_refs: Vec<BackendRef>,
        retry: Option<Located<RouteRetry>>,
    }

    /// One condition of a rule, in the Gateway API or in a VirtualService.
    RouteMatch {
        #[serde(alias = "uri")]
        path: Option<PathMatch>,
        headers: Presence,
    }

    /// A condition on the path.
    PathMatch {
        #[serde(alias = "prefix", alias = "exact", alias = "regex")]
        value: String,
    }

    /// A Service to which a rule sends requests.
    BackendRef {
        name: String,
        namespace: String,
        weight: Option<u32>,
    }

    /// The `retry` field of an HTTPRoute rule.
    RouteRetry {
        attempts: Option<u32>,
        codes: Vec<String>,
    }

    /// Istio's VirtualService.
    VirtualServiceSpec {
        hosts: Vec<String>,
        gateways: Vec<String>,
        http: Vec<IstioRoute>,
    }

    /// One HTTP route of a VirtualService.
    IstioRoute {
        r#match: Vec<RouteMatch>,
        route: Vec<IstioBackend>,
        retries: Option<Located<IstioRetries>>,
    }

    /// One weighted destination of a route.
    IstioBackend {
        destination: Destination,
        weight: u32,
    }

    /// A Service, or a subset of its pods.
    Destination {
        host: String,
        subset: String,
    }

    /// The `retries` of a route in a VirtualService.
    IstioRetries {
        attempts: u32,
        retry_on: Option<Located<String>>,
    }

    /// Istio's DestinationRule.
    DestinationRuleSpec {
        host: String,
        traffic_policy: TrafficPolicy,
        subsets: Vec<Subset>,
    }

    /// A named subset of the pods of a Service.
    Subset {
        name: String,
        labels: Labels,
        traffic_policy: TrafficPolicy,
    }

    /// The `trafficPolicy` of a DestinationRule or of one of its subsets.
    TrafficPolicy {
        outlier_detection: Option<Located<OutlierDetection>>,
        port_level_settings: Presence,
    }

    /// Istio's `outlierDetection`, or Envoy Gateway's `healthCheck.passive`.
    OutlierDetection {
        consecutive_5xx_errors: Option<u32>,
        consecutive_gateway_errors: u32,
        consecutive_local_origin_failures: Option<u32>,
        split_external_local_origin_errors: bool,
    }

    /// Envoy Gateway's BackendTrafficPolicy.
    BackendPolicySpec {
        target_ref: Option<Reference>,
        target_refs: Vec<Reference>,
        target_selectors: Vec<TargetSelector>,
        merge_type: Presence,
        retry: Option<Located<PolicyRetry>>,
        health_check: HealthCheck,
        circuit_breaker: CircuitBreaker,
    }

    /// The `circuitBreaker` field of a BackendTrafficPolicy.
    CircuitBreaker {
        retry_budget: Option<Located<RetryBudget>>,
    }

    /// A limit on concurrent retries, relative to the requests in flight.
    RetryBudget {
        percent: Fraction,
        min_retry_concurrency: Option<u32>,
    }

    /// A fraction in the Gateway API. The default denominator is 100.
    Fraction {
        numerator: u32,
        denominator: Option<u32>,
    }

    /// Selects the targets of a policy by their labels.
    TargetSelector {
        kind: String,
        match_labels: Labels,
    }

    /// The `retry` field of a BackendTrafficPolicy.
    PolicyRetry {
        num_retries: Option<u32>,
        retry_on: RetryOn,
    }

    /// The conditions of a retry in a BackendTrafficPolicy.
    RetryOn {
        triggers: Vec<String>,
        http_status_codes: Vec<String>,
    }

    /// The `healthCheck` field of a BackendTrafficPolicy.
    HealthCheck {
        active: Presence,
        passive: Option<Located<OutlierDetection>>,
    }
}

/// Returns whether `labels` has every entry of `required`.
pub fn has_labels(labels: &Labels, required: &Labels) -> bool {
    let has_entry = |(key, value): (&String, &Located<String>)| {
        labels.get(key).is_some_and(|it| it.value == value.value)
    };
    required.iter().all(has_entry)
}

impl Selector {
    /// Returns whether the selector matches `labels`. An empty selector matches everything.
    pub fn matches(&self, labels: &Labels) -> bool {
        let is_met = |requirement: &Requirement| {
            let label = labels.get(&requirement.key);
            let is_listed = label.is_some_and(|label| requirement.values.contains(&label.value));
            match requirement.operator.as_str() {
                "In" => is_listed,
                "NotIn" => !is_listed,
                "Exists" => label.is_some(),
                _ => label.is_none(),
            }
        };
        has_labels(labels, &self.match_labels) && self.match_expressions.iter().all(is_met)
    }
}

impl Port {
    /// Returns whether the name of the port says that it serves metrics.
    pub fn is_for_metrics(&self) -> bool {
        self.name.contains("metrics")
    }

    /// Returns the protocol that the port declares by `appProtocol` or by a name such as
    /// `http-web`. Source: istio.io, "Protocol Selection".
    pub fn protocol(&self) -> &str {
        let declared = self.app_protocol.as_ref().unwrap_or(&self.name);
        let declared = declared.trim_start_matches("kubernetes.io/");
        declared.split('-').next().unwrap_or_default()
    }
}
