//! Applies edits to damaged configurations.

use proptest::prelude::*;
use proptest::sample::Index;

use super::mutation::damaged;
use super::{config, corpus, open};
use crate::proxy::{Action, Edit, Format, Place, import_upstream};

/// A name that no format has.
const ABSENT_SETTING: &str = "absent";

/// Returns typical edits of a format. A text that starts with `-` names a setting to remove.
const fn edits(format: Format) -> &'static [(Place, &'static str)] {
    use Place::*;
    match format {
        Format::Haproxy => &[
            (Backend, "balance leastconn"),
            (Backend, "timeout connect 1s"),
            (Backend, "option httpchk GET /up"),
            (Backend, "retry-on conn-failure 503"),
            (Backend, "http-request disable-l7-retry unless METH_GET"),
            (Servers, "check inter 1s fall 2"),
        ],
        Format::Nginx => &[
            (Backend, "least_conn;"),
            (Backend, "zone app 64k;"),
            (Routes, "proxy_next_upstream error timeout http_502;"),
            (Routes, "proxy_connect_timeout 5s;"),
        ],
        Format::Caddy => &[
            (Backend, "lb_policy least_conn"),
            (Backend, "lb_retries 2"),
            (Backend, "health_uri /up"),
            (Backend, "-fail_duration"),
            (Transport, "dial_timeout 1s"),
        ],
        Format::Envoy => &[
            (Backend, "lb_policy: LEAST_REQUEST"),
            (Backend, "outlier_detection: {consecutive_5xx: 5}"),
            (
                Backend,
                "health_checks: [{interval: 1s, tcp_health_check: {}}]",
            ),
            (Routes, "retry_policy: {retry_on: 5xx, num_retries: 2}"),
            (Routes, "-retry_policy"),
        ],
        Format::Traefik | Format::Compose => &[
            (Backend, "strategy: p2c"),
            (Backend, "healthCheck: {path: /up, interval: 2s}"),
            (Backend, "-healthCheck"),
            (Routes, "retry: {attempts: 3}"),
            (Transport, "forwardingTimeouts: {dialTimeout: 1s}"),
        ],
        Format::Kubernetes => &[
            (
                Container,
                "readinessProbe: {httpGet: {path: /up}, periodSeconds: 2}",
            ),
            (Container, "lifecycle: {preStop: {sleep: {seconds: 40}}}"),
            (Container, "-livenessProbe"),
            (Routes, "retries: {attempts: 2}"),
            (TrafficPolicy, "loadBalancer: {simple: ROUND_ROBIN}"),
            (
                IngressAnnotations,
                "nginx.ingress.kubernetes.io/proxy-connect-timeout: \"5\"",
            ),
        ],
    }
}

proptest! {
    #![proptest_config(config(200))]

    #[test]
    fn no_edit_panics_and_an_empty_edit_keeps_every_byte(
        files in damaged(corpus::configurations()),
        upstream: Index,
        choices in prop::collection::vec(any::<Index>(), 1..4),
    ) {
        let mut config = open(&files).and_then(|it| it.parse_config()).unwrap_or_default();
        for choice in choices {
            let upstreams = config.upstreams();
            let Some(upstream) = upstreams.get(upstream.index(upstreams.len().max(1))) else {
                break;
            };
            let format = config.format_of(upstream).expect("a file defines the upstream");
            let &(place, text) = choice.get(edits(format));
            let apply = |action| config.edit(upstream, &Edit { place, action });
            if let Ok(same) = apply(Action::Remove(ABSENT_SETTING.to_owned())) {
                prop_assert!(same.files().eq(config.files()), "{place:?}");
            }
            let removal = text.strip_prefix('-').map(|name| Action::Remove(name.to_owned()));
            if let Ok(edited) = apply(removal.unwrap_or(Action::Set(text.to_owned()))) {
                let _ = import_upstream(edited.upstreams(), None);
                config = edited;
            }
        }
    }
}
