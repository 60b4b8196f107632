//! Checks which changes a drill may recommend for a configuration file. Nothing is simulated here.

use lbsim_import::proxy::patch::ConfigFile;
use sim_core::util::time::MILLISECOND;

use super::*;
use crate::drill::change::Change;
use crate::drill::fixtures::{changes_for, import, with_scenario};
use crate::drill::remediations::catalog;

fn haproxy(directives: &str) -> String {
    format!("backend app\n{directives}\nserver a 192.0.2.1:80 check\nserver b 192.0.2.2:80 check\n")
}

fn nginx(context: &str, server: &str) -> String {
    format!(
        "{context} {{\nupstream app {{\nserver 192.0.2.1:80;\nserver 192.0.2.2:80;\n}}\n\
         server {{\n{server}\n}}\n}}\n"
    )
}

fn caddy(directives: &str) -> String {
    format!(":80 {{\nreverse_proxy 192.0.2.1:80 192.0.2.2:80 {{\n{directives}\n}}\n}}\n")
}

fn envoy(filter: &str) -> String {
    format!(
        "listeners: [{{filter_chains: [{{filters: [{{typed_config: {filter}}}]}}]}}]\n\
         clusters:\n- name: app\n  load_assignment:\n    endpoints:\n    - lb_endpoints:\n      \
         - endpoint: {{address: {{socket_address: {{address: 192.0.2.1, port_value: 80}}}}}}\n"
    )
}

fn istio(container: &str) -> String {
    format!(
        "apiVersion: apps/v1\nkind: Deployment\nmetadata: {{name: app}}\nspec:\n  replicas: 4\n  \
         template:\n    spec:\n      containers:\n      - name: app\n        {container}\n---\n\
         apiVersion: networking.istio.io/v1\nkind: DestinationRule\nspec: {{host: app}}\n"
    )
}

const TRAEFIK: &str = "http:\n  services:\n    app:\n      loadBalancer:\n        servers:\n        \
                       - url: http://192.0.2.1\n        - url: http://192.0.2.2\n";
const ENVOY_HTTP: &str = "{http_filters: [], route_config: {routes: [{route: {cluster: app}}]}}";
const NGINX_HTTP: &str = "location / {\nproxy_pass http://app;\n}";

/// Returns all changes that apply to a configuration file, including those with a hazard.
fn candidates(file: &str) -> Vec<Change> {
    changes_for(&import(file))
}

/// Returns the changes that a drill tries for a configuration file.
fn allowed_changes(file: &str) -> Vec<Change> {
    let mut changes = candidates(file);
    changes.retain(|change| change.hazard.is_none());
    changes
}

fn hazards(file: &str) -> Vec<Hazard> {
    let changes = candidates(file).into_iter();
    changes.filter_map(|change| change.hazard).collect()
}

fn changes_containing<'c>(changes: &'c [Change], text: &str) -> Vec<&'c Change> {
    changes
        .iter()
        .filter(|change| change.name.contains(text))
        .collect()
}

#[test]
fn http_directives_are_only_for_http_backends() {
    let cases = [
        ("httpchk", haproxy("mode http"), haproxy("mode tcp")),
        ("retry-on", haproxy("mode http"), haproxy("mode tcp")),
        (
            "retry-on",
            format!("defaults\nmode http\n{}", haproxy("")),
            haproxy(""),
        ),
        (
            "retry-on",
            haproxy("mode http"),
            format!("defaults\nmode http\n{}", haproxy("mode tcp")),
        ),
        (
            "proxy_",
            nginx("http", NGINX_HTTP),
            nginx("stream", "proxy_pass app;"),
        ),
        (
            "proxy_",
            nginx("http", NGINX_HTTP),
            nginx("stream", "proxy_pass $name;"),
        ),
        (
            "proxy_",
            nginx("http", NGINX_HTTP),
            nginx("http", "location / { fastcgi_pass app; }"),
        ),
        (
            "proxy_",
            nginx("http", NGINX_HTTP),
            nginx("http", "location / { grpc_pass grpc://app; }"),
        ),
        (
            "health_uri",
            caddy("transport http"),
            caddy("transport fastcgi"),
        ),
        (
            "http_health_check",
            envoy(ENVOY_HTTP),
            envoy("{cluster: app}"),
        ),
        (
            "retry_policy",
            envoy(ENVOY_HTTP),
            envoy("{weighted_clusters: {clusters: [{name: app}]}}"),
        ),
        (
            "httpGet",
            istio("ports: [{name: http-web}]"),
            istio("ports: [{name: redis}]"),
        ),
        (
            "httpGet",
            istio("ports: [{name: http}]"),
            istio("readinessProbe: {tcpSocket: {port: 1}}"),
        ),
        (
            "httpGet",
            istio("ports: [{name: http}]"),
            istio("ports: [{name: sql}, {name: http}]"),
        ),
    ];
    for (directive, http, other) in cases {
        assert!(
            !changes_containing(&allowed_changes(&http), directive).is_empty(),
            "{directive}:\n{http}"
        );
        assert!(
            changes_containing(&allowed_changes(&other), directive).is_empty(),
            "{directive}:\n{other}"
        );
        assert!(hazards(&other).contains(&Hazard::NotHttp), "{other}");
    }
}

#[test]
fn a_new_health_check_asks_for_its_path_and_is_never_a_finished_edit() {
    let files = [
        haproxy("mode http"),
        caddy(""),
        envoy(ENVOY_HTTP),
        TRAEFIK.to_owned(),
        istio("ports: [{name: http}]"),
    ];
    for text in files {
        let name = with_scenario(&import(&text), |target| target.builder.base.name.clone());
        let file = ConfigFile::new("file".to_owned(), &text, &name).expect(&text);
        let mut checks = allowed_changes(&text);
        checks.retain(|change| at(&change.settings, "health_checks.kind").is_some());
        assert_eq!(checks.len(), 1, "{text}");
        assert!(checks[0].has_placeholders(), "{text}");
        assert_eq!(checks[0].edits(&file), None, "{text}");
    }
}

#[test]
fn an_existing_health_check_keeps_its_path() {
    let files = [
        haproxy("mode http\noption httpchk GET /up"),
        caddy("health_uri /up"),
        format!("{TRAEFIK}        healthCheck: {{path: /up}}\n"),
        istio("readinessProbe: {httpGet: {path: /up, port: 8080}}"),
    ];
    for text in files {
        let changes = allowed_changes(&text);
        assert!(
            changes.iter().any(|change| change.sets("health_checks")),
            "{text}"
        );
        assert!(!changes.iter().any(Change::has_placeholders), "{text}");
    }
}

#[test]
fn no_change_lets_outlier_detection_eject_most_servers() {
    let systems: Table = include_str!("../changes.toml").parse().expect("TOML");
    for entry in systems.keys().flat_map(|system| catalog(system, &[])) {
        let Some(detection) = entry.change.settings.get("outlier_detection") else {
            continue;
        };
        let is_off = detection.get("consecutive_failures") == Some(&0.into());
        let fraction = detection.get("max_ejected").and_then(Value::as_float);
        let is_capped = fraction.is_some_and(|fraction| fraction <= MAX_EJECTED_FRACTION);
        assert!(is_off || is_capped, "{}", entry.change.name);
    }
}

#[test]
fn nginx_counts_no_more_failures_unless_max_fails_is_off() {
    let changes = allowed_changes(&nginx("http", NGINX_HTTP));
    for directive in ["http_500", "proxy_read_timeout"] {
        let [change] = changes_containing(&changes, directive)[..] else {
            panic!("{directive}")
        };
        assert_eq!(
            at(&change.settings, "max_fails"),
            Some(&0.into()),
            "{directive}"
        );
        assert_eq!(change.max_retries(), Some(2), "{directive}");
        assert!(change.sets("connect_timeout"), "{directive}");
    }
}

#[test]
fn retries_after_a_response_have_a_guard_and_a_cap() {
    for (file, guard) in [
        (
            haproxy("mode http"),
            "http-request disable-l7-retry unless METH_GET",
        ),
        (envoy(ENVOY_HTTP), "retriable_request_headers"),
    ] {
        let mut changes = allowed_changes(&file);
        changes.retain(Change::replays_requests);
        let [change] = &changes[..] else {
            panic!("{changes:#?}")
        };
        assert!(
            change.name.contains(guard) && change.max_retries() <= Some(2),
            "{}",
            change.name
        );
    }
    let without_guard = istio("ports: [{name: http}]");
    assert!(changes_containing(&allowed_changes(&without_guard), "retryOn").is_empty());
    assert!(hazards(&without_guard).contains(&Hazard::UnguardedRetries));
}

#[test]
fn settings_that_the_file_relies_on_are_not_changed() {
    let unchecked = |directives: &str| haproxy(directives).replace(" check", "");
    let nginx_location = |directive: &str| {
        nginx(
            "http",
            &format!("location / {{\nproxy_pass http://app;\n{directive}\n}}"),
        )
    };
    let observe = "mode http\ndefault-server observe layer7 on-error sudden-death";
    let plain_nginx = nginx_location("");
    let with_backup = plain_nginx.replace("2:80;", "2:80 backup;");
    let cases = [
        (
            "balance",
            haproxy("balance static-rr"),
            haproxy("balance source"),
            Hazard::KeptSetting,
        ),
        (
            "lb_policy",
            caddy("lb_policy random"),
            caddy("lb_policy first"),
            Hazard::KeptSetting,
        ),
        (
            "check",
            unchecked(""),
            unchecked("option httpchk GET /up"),
            Hazard::KeptSetting,
        ),
        (
            "check",
            unchecked(""),
            unchecked("default-server track a/b"),
            Hazard::KeptSetting,
        ),
        (
            "check",
            unchecked("mode http"),
            unchecked(observe),
            Hazard::KeptSetting,
        ),
        (
            "retry-on",
            haproxy("mode http"),
            haproxy(observe),
            Hazard::KeptSetting,
        ),
        (
            "proxy_read_timeout",
            nginx_location("proxy_next_upstream timeout;"),
            nginx_location("proxy_next_upstream timeout non_idempotent;"),
            Hazard::KeptSetting,
        ),
        (
            "proxy_read_timeout",
            nginx_location("proxy_read_timeout 60s;"),
            nginx_location("proxy_read_timeout 61s;"),
            Hazard::DeliberateTimeout,
        ),
        ("max_fails=0", plain_nginx, with_backup, Hazard::NoFailover),
    ];
    for (directive, free, relying, hazard) in cases {
        assert!(
            !changes_containing(&allowed_changes(&free), directive).is_empty(),
            "{directive}:\n{free}"
        );
        assert!(
            changes_containing(&allowed_changes(&relying), directive).is_empty(),
            "{directive}:\n{relying}"
        );
        assert!(hazards(&relying).contains(&hazard), "{relying}");
    }
}

/// Assesses `change` for a fleet whose load balancers have the settings `current`.
fn assess_change(current: &str, change: &str, guard: Option<&str>) -> Result<Vec<Risk>, Hazard> {
    let fleet = format!(
        "name = 'app'\nduration = '1s'\nworkload.arrivals.poisson.rate = '50%'\n\
         servers = [{{ count = 4, concurrency = 4, service_time.constant.mean = '9ms' }}]\n{current}"
    );
    let tier = Scenario::parse(&fleet, &[], &|_| Err(String::new())).expect("a scenario");
    assess(&change.parse().expect("TOML"), guard, None, &tier)
}

#[test]
fn only_retries_of_requests_that_reached_a_server_need_a_guard() {
    let retries = |kind: &str| format!("workload.retries = {{ max = 2, on = ['{kind}'] }}");
    for kind in ["lost", "failed", "timed_out"] {
        assert_eq!(
            assess_change("", &retries(kind), None),
            Err(Hazard::UnguardedRetries)
        );
    }
    assert_eq!(assess_change("", &retries("refused"), None), Ok(Vec::new()));
    let risk = Risk::Retries {
        guard: "GET".to_owned(),
        attempts: 3,
        measured_load: None,
    };
    assert_eq!(
        assess_change("", &retries("failed"), Some("GET")),
        Ok(vec![risk])
    );
    // The kinds that are currently retried count if the change only raises the limit.
    let current = retries("lost");
    assert_eq!(
        assess_change(&current, "workload.retries.max = 3", None),
        Err(Hazard::UnguardedRetries)
    );
    assert_eq!(
        assess_change(&current, "workload.retries.max = 2", None),
        Ok(Vec::new())
    );
    let after_timeouts = "workload.retries = { max = 1, attempt_timeout = '9s' }";
    let shorter = "workload.retries.attempt_timeout = '5s'";
    assert_eq!(
        assess_change(after_timeouts, shorter, None),
        Err(Hazard::UnguardedRetries)
    );
}

#[test]
fn detection_that_can_eject_most_servers_gets_no_more_failures_to_count() {
    let current = |fraction: f64| {
        format!(
            "outlier_detection.max_ejected = {fraction}\n\
             workload.retries = {{ max = 0, attempt_timeout = '5s' }}"
        )
    };
    let timeout = |time: &str| format!("workload.retries.attempt_timeout = '{time}'");
    for change in [
        "workload.retries = { max = 1, on = ['failed'] }",
        &timeout("4s"),
    ] {
        assert!(
            assess_change(&current(0.5), change, Some("GET")).is_ok(),
            "{change}"
        );
        assert_eq!(
            assess_change(&current(0.51), change, Some("GET")),
            Err(Hazard::MassEjection)
        );
    }
    assert_eq!(
        assess_change(&current(1.0), &timeout("5s"), None),
        Ok(Vec::new())
    );
}

#[test]
fn a_shorter_health_check_timeout_is_a_risk() {
    let change = "health_checks.timeout = '200ms'";
    let risk = Risk::CheckTimeout {
        timeout_ns: 200 * MILLISECOND,
    };
    assert_eq!(
        assess_change("health_checks.timeout = '201ms'", change, None),
        Ok(vec![risk])
    );
    assert_eq!(assess_change(change, change, None), Ok(Vec::new()));
}
