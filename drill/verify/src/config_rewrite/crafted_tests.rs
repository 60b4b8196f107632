//! Tests copies of configurations with unusual health checks, and with values that try to escape.

use lbsim_import::SourceFile;
use lbsim_import::proxy::ConfigFiles;
use sim_core::UserError;

use super::*;

/// For each proxy, a configuration in which `HERE` stands for settings of the backend.
const FRAMES: [(&str, &str); 5] = [
    (
        "haproxy",
        "global\n  maxconn 37\nbackend app\n  mode http\n  HERE\n  server a 192.0.2.1:80 check\n",
    ),
    (
        "nginx",
        "upstream app { HERE\n server 192.0.2.1; }\nserver { location / { proxy_pass http://app; } }",
    ),
    (
        "envoy",
        "static_resources:\n  clusters:\n  - name: app\n    HERE\n    load_assignment:\n      \
         policy: {overprovisioning_factor: 120}\n      endpoints:\n      - lb_endpoints:\n        \
         - endpoint: {address: {socket_address: {address: 192.0.2.1, port_value: 80}}}\n        \
         - endpoint: {address: {socket_address: {address: 192.0.2.2, port_value: 80}}}\n          \
         health_status: DRAINING\n          load_balancing_weight: 77\n",
    ),
    (
        "traefik",
        "http:\n  middlewares:\n    limit: {inFlightReq: {amount: 37}}\n  services:\n    app:\n      \
         loadBalancer:\n        HERE\n        \
         servers: [{url: 'http://192.0.2.1'}, {url: 'http://192.0.2.2', weight: 0}]\n",
    ),
    (
        "caddy",
        ":80 {\n reverse_proxy 192.0.2.1:80 {\n HERE\n }\n}\n",
    ),
];

/// For each proxy that has health checks, one that a plain 200 response would fail.
pub const DEMANDING_CHECKS: [(&str, &str); 5] = [
    (
        "haproxy",
        "option httpchk\n  http-check send meth GET uri /SECRET hdr Authorization SECRET\n  \
         http-check expect status 204\n  http-check expect string SECRET",
    ),
    (
        "haproxy",
        "option httpchk\n  http-check expect rstatus ^(204|30.)",
    ),
    (
        "envoy",
        "health_checks: [{timeout: 1s, interval: 1s, unhealthy_threshold: 1, healthy_threshold: 1, \
         event_log_path: /SECRET, http_health_check: {path: /SECRET, receive: [{text: '6f6b'}], \
         expected_statuses: [{start: 204, end: 205}], \
         request_headers_to_add: [{header: {key: a, value: SECRET}}]}}]",
    ),
    (
        "traefik",
        "healthCheck: {path: 'http://192.0.2.9/SECRET', interval: 1s, status: 204, mode: grpc, \
         headers: {Authorization: SECRET}}",
    ),
    (
        "caddy",
        "health_uri /SECRET\n health_interval 1s\n health_status 204\n health_body SECRET",
    ),
];

/// Returns the configuration of `proxy` with `settings`.
pub fn parse(proxy: &str, settings: &str) -> ConfigFiles {
    let (_, frame) = FRAMES.iter().find(|(name, _)| *name == proxy).expect(proxy);
    let files = ConfigFiles::parse_one("config", &frame.replace("HERE", settings));
    files.expect(settings).expect(settings)
}

fn copy(proxy: &str, settings: &str) -> Result<String, UserError> {
    let files = parse(proxy, settings);
    let source = SourceConfig::new(&files, &files.upstreams()[0]);
    Ok(system(proxy).expect(proxy).preview(source)?.text)
}

#[test]
fn a_health_check_loses_its_path_and_its_headers() {
    for (proxy, check) in DEMANDING_CHECKS {
        let text = copy(proxy, check).expect(check);
        assert!(
            text.contains("/health") && !text.contains("SECRET"),
            "{text}"
        );
    }
}

#[test]
fn a_health_check_accepts_200_and_treats_errors_as_the_original_does() {
    for (rule, expected) in [
        ("status 204,503", "status 200,204,503\n"),
        ("comment a rstatus ^[2-5]", "rstatus ^200$|^[2-5]\n"),
        ("! rstatus ^5", "expect ! rstatus ^5\n"),
        ("string ok", "expect status 200\n"),
        ("! string down", "expect status 200-599\n"),
    ] {
        let text = copy(
            "haproxy",
            &format!("option httpchk\n  http-check expect {rule}"),
        );
        assert!(text.expect(rule).contains(expected), "{rule}");
    }
}

#[test]
fn the_copy_has_the_simulated_limits_and_only_active_servers() {
    for (proxy, present, absent) in [
        ("haproxy", "maxconn 37", "192.0.2."),
        ("envoy", "overprovisioning_factor: 120", "weight: 77"),
        ("traefik", "inFlightReq: {amount: 37}", "weight: 0"),
    ] {
        let text = copy(proxy, "").expect(proxy);
        assert!(text.contains(present) && !text.contains(absent), "{text}");
    }
}

#[test]
fn comments_and_quoted_words_do_not_become_settings() {
    for (proxy, settings, absent) in [
        ("haproxy", "default-server inter 2s # backup pool", "backup"),
        (
            "haproxy",
            r#"default-server inter "2s backup""#,
            "2s backup",
        ),
        ("nginx", r#"zone "z 64k" 64k;"#, "zone z"),
        ("envoy", r#""connect_timeout.a: 1\n    name": b"#, "name: b"),
        ("caddy", "lb_policy \"first to\"", "lb_policy first"),
        (
            "caddy",
            "lb_try_duration {$LIMIT:5s} # to 192.0.2.9:80",
            "LIMIT",
        ),
    ] {
        let text = copy(proxy, settings).expect(settings);
        assert!(!text.contains(absent), "{text}");
    }
}

#[test]
fn settings_that_cannot_be_copied_safely_are_refused() {
    for (proxy, settings, expected) in [
        (
            "haproxy",
            r#"hash-type "consistent\nbackend b""#,
            "line 5 cannot be copied safely",
        ),
        (
            "nginx",
            r#"zone "z 64k; server 192.0.2.9; #" 64k;"#,
            "line 1 cannot be copied safely",
        ),
        (
            "caddy",
            "lb_policy \"first\nto 192.0.2.9:80\"",
            "line 3 cannot be copied safely",
        ),
        (
            "envoy",
            "outlier_detection: {monitors: [{typed_config: {filename: /etc/passwd}}]}",
            "line 4 cannot be copied safely",
        ),
        (
            "traefik",
            r#"strategy: "\x7b\x7b env `HOME` }}""#,
            "line 7 cannot be copied safely",
        ),
        (
            "caddy",
            "lb_retry_match {\n path {file./etc/passwd}\n }",
            "line 3 cannot be copied safely",
        ),
        (
            "caddy",
            "health_uri /\n health_status 5xx",
            "line 4: the health check",
        ),
        (
            "traefik",
            "healthCheck: {path: /, status: 503}",
            "line 7: the health check",
        ),
    ] {
        let error = copy(proxy, settings).expect_err(settings);
        assert!(error.to_string().contains(expected), "{error}");
    }
}

#[test]
fn a_copy_that_names_another_host_or_a_file_fails_the_last_check() {
    type Check = fn(&SourceFile) -> Result<(), Violation>;
    let checks: [(&str, Check); 5] = [
        ("haproxy", haproxy::check_isolation),
        ("nginx", nginx::check_isolation),
        ("envoy", isolation::check_yaml),
        ("traefik", isolation::check_yaml),
        ("caddy", caddy::check_isolation),
    ];
    let additions = [
        ("mode http", "mode http\n  errorfile 503 /etc/passwd"),
        (" check", " check addr 192.0.2.9"),
        ("error_log stderr", "error_log /var/log/nginx/error.log"),
        ("http://fleet", "http://example.com"),
        ("type: STATIC", "event_log_path: /var/log/envoy"),
        (
            "filename: dynamic.yaml",
            "filename: /etc/traefik/dynamic.yaml",
        ),
        ("admin off", "admin :2019"),
    ];
    let mut change_count = 0;
    for (proxy, check) in checks {
        let text = copy(proxy, "").expect(proxy);
        let mut changed: Vec<String> = additions.map(|(old, new)| text.replace(old, new)).into();
        for (at, address) in text.match_indices("127.0.0.1") {
            changed.push([&text[..at], "192.0.2.9", &text[at + address.len()..]].concat());
        }
        for changed in changed.iter().filter(|changed| **changed != text) {
            assert!(
                check(&SourceFile::new("copy", changed)).is_err(),
                "{changed}"
            );
            change_count += 1;
        }
    }
    assert!(change_count >= additions.len() + 2 * checks.len());
}

#[test]
fn the_names_of_omitted_settings_include_no_value() {
    for (proxy, settings, expected) in [
        (
            "haproxy",
            "default-server tfo agent-send hunter2 hunter4 a\n  hunter3\n  hunter5 a",
            "tfo",
        ),
        ("nginx", "server 192.0.2.2 hunter2 route=hunter3;", "route"),
    ] {
        let files = parse(proxy, settings);
        let source = SourceConfig::new(&files, &files.upstreams()[0]);
        let names = system(proxy).expect(proxy).omitted_names(source);
        let names = names.expect(settings).join(" ");
        assert!(names.contains(expected), "{names}");
        assert!(!names.contains("hunter"), "{names}");
    }
}
