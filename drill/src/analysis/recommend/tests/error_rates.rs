//! Simulates one failure test for a sample, with or without the edits of its rules.

use sim_core::{Options, simulate};

use super::harness::{CHECK_ARGUMENTS, Sample};
use crate::analysis::recommend::applicable_rules;

/// Returns the error rate of the test `id` for the sample as it is, and with its patch.
fn error_rates(sample: &Sample, id: &str) -> [f64; 2] {
    sample.with_target(&sample.import(), |target| {
        let patch = applicable_rules(target).expect("findings").patch;
        let current = &target.builder.current;
        let test = target.tests().find(|test| test.id == id).expect(id);
        [current, patch.as_ref().unwrap_or(current)].map(|change| {
            let scenario = target.builder.build(test, change).expect("valid");
            let run = simulate(&scenario, 0, 0, Options::default(), &|_| ()).expect("a run");
            run.measured.error_rate()
        })
    })
}

#[test]
fn a_rollout_without_a_readiness_probe_fails_requests_even_with_a_hook() {
    let pods = Sample::read("cases/no-readiness-probe.yaml");
    for (old, new) in [
        ("replicas: 2", "replicas: 1"),
        ("replicas: 2", "replicas: 12"),
        ("maxUnavailable: 1", "maxUnavailable: 0"),
    ] {
        let pods = pods.clone().replace(old, new);
        let [current, with_hook] = error_rates(&pods, "rollout");
        assert!(
            current > 0.01 && with_hook > 0.01,
            "{new}: {current} {with_hook}"
        );
    }
    let pods = pods.replace("maxUnavailable: 1", "maxUnavailable: 0");
    let with_probe =
        (pods.clone().with_arguments("--with health-check")).with_arguments(CHECK_ARGUMENTS);
    assert!(error_rates(&with_probe, "rollout")[1] < 1e-9);
    let probe = "image: app:1\n        startupProbe: {tcpSocket: {port: 8080}}";
    assert!(error_rates(&pods.replace("image: app:1", probe), "rollout")[1] < 1e-9);
}

#[test]
fn envoy_masks_a_crash_with_more_than_three_concurrent_retries() {
    let envoy = Sample::read("cases/envoy-retry-limit.yaml");
    let [current, patched] = error_rates(&envoy, "server-crash");
    assert!(current > 0.3 && patched < 0.01, "{current} {patched}");
}

#[test]
fn a_bad_url_has_a_status_and_a_duration_to_which_nginx_reacts() {
    let with_503 = Sample::read("cases/18-mass-ejection.conf").replace("http_500", "http_503");
    let short_timeout = Sample::read("cases/short-read-timeout.conf");
    for (sample, id, min_rate) in [(with_503, "bad-url", 0.5), (short_timeout, "slow-url", 0.1)] {
        let [current, patched] = error_rates(&sample.with_arguments("--with mass-ejection"), id);
        assert!(
            current > min_rate && patched < 0.01,
            "{id}: {current} {patched}"
        );
    }
}

#[test]
fn a_client_that_sticks_waits_for_its_slow_server() {
    let sticky = "stick-table type ip size 1m\n    stick on src\n    default-server maxconn 4";
    let sample = Sample::read("cases/01-plain.cfg").replace("balance roundrobin", sticky);
    let [current, _] = error_rates(&sample.with_arguments("--rate 40/s"), "server-slow");
    assert!(current > 0.1, "{current}");
}
