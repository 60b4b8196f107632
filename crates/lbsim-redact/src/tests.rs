//! Tests what is printed of a user's text.

use proptest::prelude::*;

use super::*;

fn redact(text: &str) -> String {
    let mut allowed = AllowList::default();
    allowed.allow("web1 10.0.0.1:8080 shop");
    allowed.redact(&text.into()).to_string()
}

#[test]
fn ordinary_lines_are_printed_unchanged() {
    for line in [
        "    balance roundrobin\r\n",
        "\tserver web1 10.0.0.1:8080 check inter 2000 maxconn 10000 ssl verify none",
        "retry-on conn-failure empty-response 500 503",
        "server 10.0.0.1:8080 max_fails=3 fail_timeout=1m30s;",
        "zone shop 64k;",
        "  - {periodSeconds: 10, httpGet: {path: /healthz, port: 8443}}",
        r#"{"lb_policy": "LEAST_REQUEST", "connectTimeout": "0.250s"},"#,
        "nginx.ingress.kubernetes.io/proxy-read-timeout: \"3600\"",
        "- \"traefik.http.middlewares.shop-retry-2.retry.attempts=3\"",
        "---",
    ] {
        assert_eq!(redact(line), line);
    }
    assert!(UserText::from("retries 3").redacted().is_complete());
}

#[test]
fn every_other_word_is_hidden() {
    for (line, expected) in [
        (
            r#"server web1 agent-send "up hunter2\n" cookie s3 inter 2s # key is abc"#,
            r#"server web1 agent-send "up ***" cookie *** inter 2s # key ***"#,
        ),
        ("stats auth admin:check", "stats auth ***"),
        ("path: /ready?token=500&port=1234", "path: ***"),
        ("health_uri /ready/a1b2", "health_uri ***"),
        ("url: http://bob:pw@web1:8080/", "url: http:***"),
        (
            "[{name: Authorization, value: Bearer a b}]",
            "[{name: ***, value: ***}]",
        ),
        ("value: c2VjcmV0==", "value: ***"),
        ("value: CHECK", "value: ***"),
        ("value: shop-hunter", "value: ***"),
        ("value: \u{1b}[2J", "value: ***[***"),
        ("A=b\0C=d\0", "***"),
        ("x\n  y", "***\n  ***"),
    ] {
        assert_eq!(redact(line), expected);
        assert!(!UserText::from(line).redacted().is_complete());
    }
}

#[test]
fn a_long_number_is_printed_only_after_a_keyword_that_takes_one() {
    for (line, expected) in [
        ("value: 999", "value: 999"),
        ("value: 1000", "value: ***"),
        ("agent-send 12-34", "agent-send ***"),
        ("maxconn 123456", "maxconn 123456"),
        ("maxconn 123456x", "maxconn ***"),
        ("maxconn x 12", "maxconn ***"),
        ("maxconn 'x' 1234", "maxconn '***' ***"),
        ("maxconn 4294967295", "maxconn 4294967295"),
        ("maxconn 42949672950", "maxconn ***"),
    ] {
        assert_eq!(redact(line), expected);
    }
}

#[test]
fn a_keyword_in_a_comment_or_in_a_value_shows_no_number() {
    for line in [
        "server web1; # port 4821",
        "server web1; # it's port 482",
        "port = 80 // port 4821",
        "port = 80 /* port 4821 */",
        "proxy_set_header port 4821;",
        "http-request set-header X-A 'b;' timeout:4821",
        "customRequestHeaders: {a: b, port: 4821}",
        "setenv port 4821",
        "agent-send 'up port 4821'",
    ] {
        assert!(!redact(line).contains("482"), "{line}");
    }
    for line in [
        "# a\nport 4821",
        "proxy_set_header a b; keepalive 4821;",
        "{headers: {a: '#'}, url: http://web1, port: 4821}",
        "responseHeaderTimeout: 4821ms",
        "- 'server.port=4821'",
    ] {
        assert!(redact(line).contains("4821"), "{line}");
    }
}

#[test]
fn the_values_of_enumerations_are_shown() {
    for text in [
        "Service.spec.externalTrafficPolicy Local",
        "Service.spec.internalTrafficPolicy Cluster",
        "loadBalancer.type BackendUtilization",
        "topologySpreadConstraints.whenUnsatisfiable DoNotSchedule",
        "least_request.selection_method FULL_SCAN",
    ] {
        assert_eq!(UserText::from(text).directive(), text);
    }
    let other = UserText::from("Service.spec.externalTrafficPolicy Hunter");
    assert_eq!(other.directive(), "Service.spec.externalTrafficPolicy ***");
}

#[test]
fn common_passwords_are_not_keywords() {
    let passwords = "admin password pass secret token changeme test guest qwerty letmein hunter2 \
                     welcome postgres mysql redis 1234 123456";
    for password in passwords.split(' ') {
        assert_eq!(redact(password), HIDDEN);
        assert_eq!(UserText::from(password).statement_name(1), HIDDEN);
    }
}

#[test]
fn the_message_of_a_program_keeps_its_wording() {
    for (message, expected) in [
        (
            "'server fleet/s0' : unknown keyword 'hunter2'. Did you mean 'inter' maybe ?",
            "'server ***' : unknown keyword '***'. Did you mean 'inter' maybe ?",
        ),
        (
            "Unable to connect to the server: Get \"https://bob:pw@k8s\": i/o timeout",
            "Unable to connect to the server: Get \"https:***\": i/o timeout",
        ),
    ] {
        let redacted = UserText::from(message).program_message();
        assert_eq!(redacted.to_string(), expected);
    }
}

#[test]
fn a_host_has_no_credentials_path_or_query() {
    for address in [
        "web:80",
        "http://web:80/a@b",
        "http://web:80#key",
        "http://bob:pw@web:80?to=a@b",
        "http://token@web:80",
        "http://bob:p/w?@web:80/a",
        "http://bob:p@w@web:80",
        "bob:pw@web:80",
        "ipv4@web:80",
    ] {
        assert_eq!(host(address), "web:80", "{address}");
    }
}

#[test]
fn debug_output_is_redacted() {
    let text = UserText::from("stats auth admin:hunter2");
    assert_eq!(format!("{text:?}"), "\"stats auth ***\"");
}

#[test]
fn an_unknown_directive_is_named_without_its_arguments() {
    for (text, word_count, expected) in [
        ("frobnicate hunter2", 1, "frobnicate"),
        ("frobnicate hunter2", 2, "frobnicate ***"),
        ("hunter2", 1, "***"),
        ("ip_hash", 1, "ip_hash"),
        ("route.timeout 60s", 2, "route.timeout 60s"),
        ("cluster.newField ", 2, "cluster.newField"),
        ("example.com/a1b2c3 on", 1, "example.com/***"),
        ("user:hunter2 on", 1, "***"),
    ] {
        assert_eq!(UserText::from(text).directive_name(word_count), expected);
    }
}

#[test]
fn a_statement_is_named_only_if_a_proxy_has_that_name_or_a_similar_one() {
    for (text, expected) in [
        ("spread-checks 50", "spread-checks 50"),
        ("sendfile_max_chunk", "sendfile_max_chunk"),
        ("global lua-load /etc/a.lua", "global lua-load"),
        ("http-request set-var(hunter2)", "http-request set-var"),
        ("server hunter2 check", "server ***"),
        ("hunter2 check", "***"),
        ("Bearer hunter2", "***"),
        ("eyJhbGciOi.hunter2.abc", "***"),
        ("global swordfish a", "global ***"),
        ("option swordfish", "option ***"),
        // Seven letters may have one typo, and fourteen may have two.
        ("balanse", "balanse"),
        ("belanse", "***"),
        ("balanc", "***"),
        ("proxy_raed_timout", "proxy_raed_timout"),
        ("balance1", "***"),
    ] {
        assert_eq!(UserText::from(text).statement_name(2), expected);
    }
}

#[test]
fn a_name_has_short_words_with_few_capitals_and_digits() {
    for (name, other) in [
        (&*"a".repeat(31), &*"a".repeat(32)),
        ("appHTTPProbers", "appHTTPSProbers"),
        ("http_503", "http_5030"),
        ("k8s-v1", "k8sv1"),
    ] {
        assert!(is_name(name) && !is_name(other), "{name}");
    }
}

proptest! {
    #[test]
    fn a_random_word_is_hidden_in_any_context(
        before in "(maxconn|value|server|[ :=,;#\"'{}/.@-]|\\PC){0,8}",
        secret in "[A-Z]{6}[a-z0-9]{6}",
        after in "(check|[ :=,;#\"'{}/.@-]|\\PC){0,8}",
    ) {
        let text = UserText::from(format!("{before}{secret}{after}"));
        for output in [text.redacted().to_string(), text.directive_name(2), text.key_name()]
            .into_iter()
            .chain([text.statement_name(2)])
        {
            prop_assert!(!output.contains(&secret), "{output}");
        }
    }
}
