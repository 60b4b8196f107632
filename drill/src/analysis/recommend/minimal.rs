//! The configurations that stand in for the user's if there is none.
//!
//! Their numbers are ones that no rule writes, so that every edit makes a difference. Only that
//! difference reaches the scenario.

use lbsim_import::proxy::{Action, ConfigFiles, Edit, Place};

use crate::analysis::rules::{Proxy, Tier};

/// Returns a minimal configuration with the features that `tier` has, or `None` if lbsim cannot
/// import any configuration of its load balancer.
pub fn build(tier: &Tier<'_>) -> Option<ConfigFiles> {
    let (name, text) = match tier.proxy {
        Proxy::Haproxy => ("haproxy.cfg", include_str!("minimal/haproxy.cfg")),
        Proxy::Nginx => ("nginx.conf", include_str!("minimal/nginx.conf")),
        Proxy::Envoy => ("envoy.yaml", include_str!("minimal/envoy.yaml")),
        Proxy::Traefik => ("dynamic.yaml", include_str!("minimal/traefik.yaml")),
        Proxy::Caddy => ("Caddyfile", include_str!("minimal/Caddyfile")),
        Proxy::Istio => ("app.yaml", include_str!("minimal/istio.yaml")),
        Proxy::IngressNginx => ("app.yaml", include_str!("minimal/ingress-nginx.yaml")),
        Proxy::IngressAlb => ("app.yaml", include_str!("minimal/ingress-alb.yaml")),
        Proxy::EnvoyGateway => ("app.yaml", include_str!("minimal/envoy-gateway.yaml")),
        _ if tier.has_pods => ("app.yaml", ""),
        _ => return None,
    };
    let text = if tier.has_pods {
        format!("{}---\n{text}", include_str!("minimal/pods.yaml"))
    } else {
        text.to_owned()
    };
    let mut files = ConfigFiles::parse_one(name, &text)?.expect("a valid configuration");
    for (place, text) in existing_features(tier) {
        let action = Action::Set(text.to_owned());
        let upstream = files.upstreams().first()?;
        files = files.edit(upstream, &Edit { place, action }).ok()?;
    }
    Some(files)
}

/// Returns the edits that add the features of `tier` which a rule can change or remove.
fn existing_features(tier: &Tier<'_>) -> Vec<(Place, &'static str)> {
    use Place::{Backend, Container, Routes, Servers, TrafficPolicy};
    let has_checks = tier.checks().is_some();
    let has_request_checks = tier.checks().is_some_and(|checks| checks.are_requests());
    let ejects = tier.has_outlier_detection();
    let retries = tier.retries();
    let has_per_try = retries.max > 0 && retries.attempt_timeout_ns.is_some();
    let has_liveness = tier.scenario.servers[0].behavior.liveness.is_some();
    #[rustfmt::skip]
    let mut features = match tier.proxy {
        Proxy::Haproxy => vec![
            (has_checks, Servers, "check inter 9973ms fall 97 rise 97"),
            (has_request_checks, Backend, "option httpchk GET /health"),
            (ejects, Servers, "check observe layer7 error-limit 97 on-error mark-down"),
            (true, Backend, "retry-on empty-response 501"),
        ],
        Proxy::Nginx => vec![(has_checks, Routes, "health_check interval=997;")],
        Proxy::Envoy => vec![
            (has_checks, Backend, "health_checks: [{interval: 997s, timeout: 97s, \
                unhealthy_threshold: 97, healthy_threshold: 97, tcp_health_check: {}}]"),
            (ejects, Backend, "outlier_detection: {max_ejection_percent: 97}"),
            (retries.max > 0, Routes, "retry_policy: {retry_on: connect-failure, num_retries: 97}"),
            (has_per_try, Routes, "retry_policy: {retry_on: 5xx, per_try_timeout: 97s}"),
        ],
        Proxy::Traefik => vec![
            (has_checks, Backend, "healthCheck: {path: /health, interval: 997s, timeout: 97s}"),
            (ejects, Backend, "passiveHealthCheck: {maxFailedAttempts: 97, failureWindow: 97s}"),
        ],
        Proxy::Caddy => vec![
            (has_checks, Backend, "health_uri /health"),
            (has_checks, Backend, "health_interval 997s"),
            (ejects, Backend, "fail_duration 97s"),
            (ejects, Backend, "unhealthy_status 5xx"),
        ],
        Proxy::Istio => vec![
            (ejects, TrafficPolicy, "outlierDetection: {maxEjectionPercent: 97}"),
            (has_per_try, Routes, "retries: {retryOn: 5xx, perTryTimeout: 97s}"),
        ],
        Proxy::EnvoyGateway => vec![
            (true, TrafficPolicy, "loadBalancer: {type: Random}"),
            (ejects, TrafficPolicy, "healthCheck: {passive: {maxEjectionPercent: 97}}"),
            (retries.max > 0, TrafficPolicy, "retry: {numRetries: 97}"),
            (has_per_try, TrafficPolicy, "retry: {perRetry: {timeout: 97s}}"),
            (has_per_try, TrafficPolicy, "retry: {retryOn: {triggers: [5xx]}}"),
        ],
        _ => Vec::new(),
    };
    if tier.has_pods {
        #[rustfmt::skip]
        features.extend([
            (has_checks, Container, "readinessProbe: {periodSeconds: 997, tcpSocket: {port: 80}}"),
            (has_liveness, Container, "livenessProbe: {failureThreshold: 1, httpGet: {path: /up}}"),
        ]);
    }
    let present = features.into_iter().filter(|feature| feature.0);
    present.map(|(_, place, text)| (place, text)).collect()
}
