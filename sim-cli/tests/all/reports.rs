//! What people have reported of their fleets, and what lbsim must say of it.

use crate::room::{ROOT, Room, has};

/// Long delays take fewer steps.
const QUICK: &str = "--set network.node_server.constant.mean=50ms";

fn fleet(policy: &str, servers: &str, rate: u32) -> Room {
    let text = format!(
        "name = 'a'\nduration = '10m'\nreplications = 1\npolicy.{policy}\nworkload.arrivals.poisson.rate = '{rate}/s'\n\
         servers = [{{ backlog = 'unbounded', {servers} }}]"
    );
    Room::with(&[("a.toml", &text)])
}

/// The first line of a drill, and all of it.
fn drilled(room: &Room) -> (String, String) {
    let (_, text, errors) = room.lbsim(&format!("drill a.toml {QUICK}"));
    (text.lines().next().unwrap_or(&errors).to_owned(), text)
}

/// Goal: from `kubectl get` and Prometheus to the real risk, and no word is ignored.
#[test]
fn somebody_on_kubernetes_learns_that_the_autoscaler_is_too_slow() {
    let manifests =
        std::fs::read_to_string(format!("{ROOT}/sim-cli/tests/fleet.yaml")).expect("a file");
    let answer =
        |name, value| format!(r#"{{"metric": {{"lbsim": "{name}"}}, "value": [0, "{value}"]}}"#);
    let answers = [
        answer("rate", 50.0),
        answer("busy", 0.55),
        answer("s_mean", 0.7),
    ]
    .join(",");
    let room = Room::with(&[
        ("fleet.yaml", &manifests),
        ("answers.json", &format!("[{answers}]")),
    ]);
    let (_, scenario, said) = room.lbsim("import fleet.yaml answers.json");
    let words = "preStop terminationGracePeriodSeconds livenessProbe.timeoutSeconds readinessProbe.periodSeconds \
                 initialDelaySeconds scaleUp.pods scaleUp.every stabilizationWindowSeconds scaleDown maxReplicas minReplicas \
                 proxy-read-timeout limit-rpm";
    has(&said, &words.split(' ').collect::<Vec<_>>());
    has(
        &said,
        &[
            "NGINX: Deployment web has 8 servers",
            "target = \"60%\"",
            "simulated: `container:sql-proxy` (line 82)\n",
        ],
    );
    room.write("a.toml", &scenario);
    let (_, text) = drilled(&room);
    has(
        &text,
        &[
            "traffic has doubled: busy servers are restarted by their liveness probe",
            "grows too slowly",
            "minReplicas: 16",
        ],
    );
    assert!(!text.contains("nginx.conf"), "{text}");
}

/// A real NGINX takes both servers out for the errors of their database.
#[test]
fn nginx_that_ejects_all_servers_gets_max_fails_0_with_a_connect_timeout() {
    let retried = "nginx.workload.retries.on = ['refused', 'lost', 'failed', 'timed_out']";
    let (_, text) = drilled(&fleet(
        retried,
        "count = 2, capacity = 16, service.exponential.mean = '50ms'",
        50,
    ));
    let (first, _) = text.split_once("\n\n").expect("paragraphs");
    has(first, &["max_fails=0\n", "proxy_connect_timeout 1s;\n"]);
}

#[test]
fn servers_that_would_be_enough_crash_in_waves() {
    let servers = "count = 6, capacity = 8, service.exponential.mean = '400ms', crash = { above = 60, restart = '60s' }";
    let room = fleet("kubernetes = {}", servers, 100);
    has(
        &room.prints(&format!("run a.toml {QUICK}")),
        &["crashes in waves"],
    );
    let text = room.prints(&format!("run a.toml {QUICK} --set policy=nginx_least_conn"));
    has(&text, &["answers 100 %"]);
}

/// Two connections leave most servers idle.
#[test]
fn a_fleet_that_does_badly_has_no_good_mark_while_nothing_happens() {
    let policy = "kubernetes.workload.connections.per_node = 2";
    let (answer, text) = drilled(&fleet(
        policy,
        "count = 4, capacity = 2, service.constant.mean = '100ms'",
        50,
    ));
    let calm = text
        .lines()
        .find(|line| line.trim_start().starts_with("nothing happens"));
    let mark = calm.and_then(|line| line.chars().find(|c| "✓✗~".contains(*c)));
    assert!(answer.contains("does badly") && mark == Some('✗'), "{text}");
}

#[test]
fn connections_and_kinds_of_requests_are_named() {
    let room = fleet(
        "haproxy = {}",
        "count = 6, capacity = 8, service.exponential.mean = '200ms'",
        100,
    );
    let run = |keys: &str| {
        room.lbsim(&format!(
            "run a.toml {QUICK} --set duration=30s --set {keys}"
        ))
        .1
    };
    has(
        &run("max_connections=20"),
        &["all 20 connections of a load balancer are in use while servers have room; others wait"],
    );
    let wave = "servers.0.handshake=400ms --set workload.connections.per_node=3000 --set workload.timeout=2s \
                --set faults=[{at=\"9s\",reconnect.clients=3000}]";
    has(
        &run(wave),
        &[
            "servers are busy with new connections",
            "3000 clients back within 1 s",
        ],
    );
    let export = "requests=[{name=\"export\",share=0.01,service.constant.mean=\"5s\"}] --set expect.export.latency_ms_p50=\">5000\"";
    has(
        &run(export),
        &[
            "export: 1 % of the load",
            "\n usual.latency_ms_p99 ",
            "export.latency_ms_p50 > 5000",
        ],
    );
}

/// Reported of vLLM with eight engines: 117 and 108 requests wait at two of them, while others have free places.
#[test]
fn answers_that_end_together_make_requests_pile_up_at_one_engine() {
    let text = "name = 'a'\nduration = '300s'\nwarmup = '60s'\ndrain = '0s'\nreplications = 1\npolicy = 'vllm_data_parallel'
        workload = { arrivals.closed_loop = { clients = 512, think.constant.mean = '10ms' }, tokens = { prompt = 2000, output = 6000 } }
        [[servers]]\ncount = 8\ncapacity = 64\nbacklog = 'unbounded'\nmemory.size = 400_000
        tokens = { prefill = '20000/s', step = '15ms', context = '20us' }";
    let room = Room::with(&[("a.toml", text)]);
    room.prints("run a.toml --out out");
    let series = std::fs::read_to_string(room.path("out/server_series.csv")).expect("a file");
    let mut rows = series.lines().map(|row| row.split(','));
    let column = rows
        .next()
        .and_then(|mut names| names.position(|name| name == "waiting"));
    let longest = rows
        .filter_map(|mut row| row.nth(column?)?.parse::<u32>().ok())
        .max();
    assert!(longest > Some(100), "{longest:?}");
}
