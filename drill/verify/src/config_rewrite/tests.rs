//! Tests the rewritten configurations, by snapshot and on real proxies.

use std::path::Path;
use std::process::Command;
use std::sync::Once;
use std::sync::atomic::AtomicBool;
use std::thread;

use crate::process::TempDir;
use lbsim_import::proxy::{Action, ConfigFiles, Edit, Place, select_upstream};
use sim_core::config::Model;
use sim_core::util::time::SECOND;

use super::crafted_tests::{DEMANDING_CHECKS, parse};
use super::*;
use crate::validity::MAX_STALL_NS;
use crate::{Experiment, Proxy, RunError, Trial, TrialResult, Void, run};

/// A configuration of one proxy.
struct Sample {
    proxy: &'static str,
    text: &'static str,
    /// The directives that keep requests from failing if a server returns errors.
    fix: &'static [(Place, &'static str)],
}

const SAMPLES: [Sample; 5] = [
    Sample {
        proxy: "haproxy",
        text: include_str!("samples/haproxy.cfg"),
        fix: &[
            (Place::Backend, "balance roundrobin"),
            (Place::Backend, "retry-on all-retryable-errors"),
        ],
    },
    Sample {
        proxy: "nginx",
        text: include_str!("samples/nginx.conf"),
        fix: &[(Place::Routes, "proxy_next_upstream error http_500;")],
    },
    Sample {
        proxy: "envoy",
        text: include_str!("samples/envoy.yaml"),
        fix: &[(
            Place::Routes,
            "retry_policy: {retry_on: 5xx, num_retries: 3}",
        )],
    },
    Sample {
        proxy: "traefik",
        text: include_str!("samples/dynamic.yaml"),
        fix: &[(Place::Routes, "retry: {attempts: 4, status: [\"500-599\"]}")],
    },
    Sample {
        proxy: "caddy",
        text: include_str!("samples/Caddyfile"),
        fix: &[
            (Place::Backend, "fail_duration 10s"),
            (Place::Backend, "unhealthy_status 5xx"),
        ],
    },
];

impl Sample {
    fn system(&self) -> &'static ProxyKind {
        system(self.proxy).expect(self.proxy)
    }

    /// Returns the configuration with `directives` set.
    fn with(&self, directives: &[(Place, &str)]) -> ConfigFiles {
        let files = ConfigFiles::parse_one("config", self.text).expect("a proxy");
        let mut files = files.expect("no error");
        for &(place, text) in directives {
            let action = Action::Set(text.to_owned());
            let edited = files.edit(source(&files).upstream, &Edit { place, action });
            files = edited.expect(text);
        }
        files
    }
}

fn source(files: &ConfigFiles) -> SourceConfig<'_> {
    let upstream = select_upstream(files.upstreams(), Some("app")).expect("an upstream");
    SourceConfig::new(files, upstream)
}

#[test]
fn rewritten_configurations_match_their_snapshots() {
    for sample in SAMPLES {
        let files = sample.with(sample.fix);
        let target = RewriteTarget {
            balancer: "127.77.255.1:7000".parse().expect("an address"),
            spare: "127.77.255.2:7000".parse().expect("an address"),
            servers: &[1, 2, 3].map(|i| SocketAddrV4::new([127, 77, 0, i].into(), 8000)),
        };
        let rewritten = (sample.system().rewrite)(source(&files), &target).expect("no error");
        let omitted = sample.system().omitted_names(source(&files));
        let lines = rewritten.text.lines().zip(&rewritten.lines);
        let lines = lines.map(|(text, line)| format!("{line:3} {text}\n"));
        let shown = format!(
            "{}left out: {}",
            lines.collect::<String>(),
            omitted.expect("no error").join(", ")
        );
        insta::assert_snapshot!(sample.proxy, shown);
    }
}

#[test]
fn a_change_that_the_copy_lacks_is_an_error() {
    let [haproxy, ..] = &SAMPLES;
    let parse = |text: &str| {
        let files = ConfigFiles::parse_one("config", text).expect("a proxy");
        files.expect("no error")
    };
    let check = |from: &str, to: &str| {
        let (current, edited) = (parse(haproxy.text), parse(&haproxy.text.replace(from, to)));
        let system = haproxy.system();
        system.check_change_is_copied(source(&current), source(&edited))
    };
    let error = |from, to| check(from, to).expect_err(to);
    assert_eq!(check("inter 2s", "inter 1s"), Ok(()));
    assert!(
        error("inter 2s", "inter 1s agent-check")
            .message()
            .ends_with("omits `agent-check`")
    );
    // The copy of the current configuration omits this directive too.
    assert!(
        error("size 100k", "size 200k")
            .message()
            .ends_with("omits `stick-table`")
    );
    assert!(
        error("192.0.2.50", "192.0.2.51")
            .message()
            .contains("does not affect")
    );
}

#[test]
fn the_copy_has_the_connection_limit_of_a_simulated_nginx() {
    let events = |workers: &str, connections: u64| {
        let text = format!(
            "worker_processes {workers};\nevents {{ worker_connections {connections}; }}\n\
             http {{ upstream app {{ zone app 64k; server 192.0.2.1; }}\n\
             server {{ location / {{ proxy_pass http://app; }} }} }}"
        );
        let files = ConfigFiles::parse_one("nginx.conf", &text).expect("NGINX");
        let files = files.expect("no error");
        let copy = system("nginx").expect("NGINX").preview(source(&files));
        copy.expect("no error").text
    };
    for (workers, connections, expected) in [
        ("1", 100, 100),
        ("4", 100, 400),
        ("1", 50_001, 50_000),
        ("auto", 100, 50_000),
    ] {
        let text = events(workers, connections);
        let expected = format!("worker_connections {expected};");
        assert!(text.contains(&expected), "{text}");
    }
}

/// One of ten servers returns errors. Its share of the requests fails, and almost none with
/// the fix.
#[test]
#[ignore = "needs haproxy, nginx, envoy, traefik and caddy"]
fn proxies_behave_as_simulated() {
    let scenario = "name = 'app'
        duration = '5s'
        warmup = '1s'
        nodes.count = 1
        policy = 'round_robin'
        workload.arrivals.poisson.rate = '100/s'
        workload.idempotent = 1
        faults = [{ at = '500ms', fail_fast = { servers = '0..1', checks = 'pass' } }]
        servers = [{ count = 10, concurrency = 9, service_time.constant.mean = '20ms' }]";
    let scenario = Model::parse(scenario, &[], &|_| Err(String::new())).expect("a scenario");
    let check_proxy = |sample: Sample| {
        let name = sample.proxy;
        let configs = [sample.with(&[]), sample.with(sample.fix)];
        let trials = configs.iter().map(|files| {
            let proxy = Proxy {
                system: sample.system(),
                path: None,
                file: source(files),
            };
            Trial::new(&scenario, 0, &[], vec![proxy])
        });
        let experiment = Experiment {
            trials: trials.collect(),
            stop: &AtomicBool::new(false),
            on_progress: &|_| {},
        };
        let runs = run(&experiment).expect(name);
        let [current, with_fix] = [0, 1].map(|run: usize| runs[run].error_rate());
        // A noisy machine can delay some probes, but a probe that does not work always fails.
        assert!(
            runs[0].stalls.total_ns < 2 * SECOND,
            "{name} ignores probes"
        );
        let is_right = (0.03..0.3).contains(&current) && with_fix < 0.01;
        assert!(
            is_right,
            "{name}: {current} fail, and {with_fix} with the fix"
        );
    };
    let check_proxy = &check_proxy;
    thread::scope(|scope| {
        for sample in SAMPLES {
            scope.spawn(move || check_proxy(sample));
        }
    });
}

/// Runs a healthy fleet for two seconds on `proxy`, which is started through `program` if given.
fn run_briefly(
    (proxy, settings): (&str, &str),
    program: Option<&Path>,
    on_progress: &(dyn Fn(f64) + Sync),
) -> Result<TrialResult, RunError> {
    let scenario = "name = 'app'
        duration = '2s'
        warmup = '0s'
        drain = '1s'
        nodes.count = 1
        policy = 'round_robin'
        workload.arrivals.poisson.rate = '10/s'
        servers = [{ count = 2, concurrency = 99, service_time.constant.mean = '1ms' }]";
    let scenario = Model::parse(scenario, &[], &|_| Err(String::new())).expect("a scenario");
    let files = parse(proxy, settings);
    let proxy = Proxy {
        system: system(proxy).expect(proxy),
        path: program,
        file: source(&files),
    };
    let experiment = Experiment {
        trials: vec![Trial::new(&scenario, 0, &[], vec![proxy])],
        stop: &AtomicBool::new(false),
        on_progress,
    };
    Ok(run(&experiment)?.remove(0))
}

#[test]
#[ignore = "needs haproxy, nginx, envoy, traefik and caddy"]
fn proxies_keep_healthy_servers_whatever_the_health_check_expects() {
    for check in DEMANDING_CHECKS {
        let run = run_briefly(check, None, &|_| {}).expect(check.1);
        // Only the last requests show that the servers stay up.
        let mut last = run.endings.iter().rev().take(5);
        assert!(last.any(|ending| ending.is_success), "{check:?}");
    }
}

#[test]
#[ignore = "needs haproxy and nginx"]
fn proxies_that_die_or_stall_behind_a_wrapper_are_detected() {
    let run_with_signal = |proxy: &str, signal: &str| {
        let directory = TempDir::new().expect("a directory");
        let shell = |script: &str| {
            let mut shell = Command::new("sh");
            let status = shell.args(["-c", script]).current_dir(directory.path());
            assert!(status.status().expect("a shell").success(), "{script}");
        };
        shell(&format!(
            r#"printf '%s\n' '#!/bin/sh' 'PATH=$PATH:/usr/sbin' '{proxy} "$@" &' \
            'echo $! > "$0.id"' 'wait $!' > wrapper && chmod +x wrapper"#
        ));
        // The progress reaches 100% one second before the trial ends.
        let once = Once::new();
        let on_progress = |share| {
            if share >= 1.0 {
                once.call_once(|| shell(&format!("kill -s {signal} $(cat wrapper.id)")));
            }
        };
        let wrapper = directory.path().join("wrapper");
        run_briefly((proxy, ""), Some(&wrapper), &on_progress)
    };
    let killed = run_with_signal("haproxy", "KILL");
    assert!(matches!(killed, Err(RunError::Void(Void::ProxyExited(_)))));
    for proxy in ["haproxy", "nginx"] {
        let stalled = run_with_signal(proxy, "STOP").expect(proxy);
        assert!(stalled.stalls.total_ns > MAX_STALL_NS, "{proxy}");
    }
}
