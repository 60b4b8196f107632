//! End-to-end tests of `lbsim drill`. The decision rules have unit tests in `lbsim-analysis`.

use std::fmt::Write;
use std::os::unix::fs::PermissionsExt;

use serde_json::Value;

use crate::sandbox::{Sandbox, assert_contains, lbsim, run};

const SHOP: &str = r#"
name = "shop"
duration = "10s"
policy = "haproxy_leastconn"
nodes.count = { a = 1 }
# A long network delay makes the simulation take with_servers steps.
network = { node_server.constant.mean = "5ms", server_node.constant.mean = "5ms" }

[[servers]]
count = { a = 12 }
concurrency = 20
service_time.exponential.mean = "100ms"

[workload]
arrivals.poisson.rate = "60/s"

[drill]
required = ["two-5xx"]

[[drill.tests]]
id = "two-5xx"
faults = [{ fail_fast = { servers = "3..5" } }]

[[assumptions]]
key = "nodes.count"
value = { a = 1 }
hint = "How many load balancers?"
"#;

const RETRIES: &str = r#"
[workload.retries]
on = ["refused", "lost", "failed", "timed_out"]
"#;

/// A server that returns errors quickly attracts requests under `leastconn`. The drill reports
/// that, recommends a change that meets the SLO, and puts an animation in the HTML report.
#[test]
fn a_drill_finds_the_failing_tests_and_recommends_a_fix() {
    let room = tempfile::tempdir().expect("a folder");
    let write = |name: &str, text: &str| std::fs::write(room.path().join(name), text).expect(name);
    write("shop.toml", SHOP);
    let (code, text, errors) = lbsim(&room, "drill shop.toml --html page.html");
    assert_eq!(code, 1, "{text}{errors}");
    assert!(text.starts_with("Your worst accident: two-5xx. "), "{text}");
    assert!(text.contains("─\n two-5xx "), "{text}");
    assert_contains(
        &text,
        &[
            "✓ ",
            "✗ ",
            "\n  A  Write in `backend`",
            "Test it with `haproxy -c -f haproxy.cfg`",
            "Nobody can tell how few servers are enough: yours are only 2.5 % busy",
            "\n       http-request disable-l7-retry unless METH_GET\n",
            "\n     cures: a server answers errors, and fast",
            "\n     risks: Only GET and HEAD requests are retried ",
            "why they hurt",
            "FAIL  must do no harm: two-5xx",
            "servers that may die at once: ",
            "1 load balancer (`nodes.count`); with 3 ",
            "the report is in page.html",
        ],
    );
    let page = std::fs::read_to_string(room.path().join("page.html")).expect("a page");
    let (before_changes, _) = page.split_once("<h2>What helps").expect("lines");
    let (_, introduction) = before_changes.split_once("<h1>").expect("a title");
    assert_contains(
        introduction,
        &[
            "Your worst accident: two-5xx. ",
            "<h2>What customers would notice",
        ],
    );
    assert!(
        !introduction.contains("p99") && !page.contains("<code>nodes."),
        "{introduction}"
    );
    assert_contains(
        &page,
        &[
            "<td class=\"breaks\">✗ ",
            "<div class=\"stage\" data-from=\"4\">",
            "<h2>Reserve until",
        ],
    );
}

/// The comparison fails if a test newly violates the SLO, however slightly, or if a required test
/// fails. Tests that apply to only one fleet are listed.
#[test]
fn two_fleets_are_compared_test_by_test() {
    let room = tempfile::tempdir().expect("a folder");
    let write = |name: &str, text: &str| std::fs::write(room.path().join(name), text).expect(name);
    write("shop.toml", SHOP);
    write("new.toml", &(SHOP.to_owned() + RETRIES));
    let better = "drill new.toml --against shop.toml";
    let (code, text, errors) = lbsim(&room, better);
    assert_eq!(code, 1, "{text}{errors}");
    assert_contains(
        &text,
        &[
            "FAIL  must do no harm: two-5xx\n",
            "\n better\n   a server answers errors",
        ],
    );
    assert!(!text.contains("breaks the objective, and not"), "{text}");
    let (code, text, errors) = lbsim(&room, &format!("{better} --set drill.required=[]"));
    assert_eq!(code, 0, "{text}{errors}");

    // This fleet has two zones and 5% slower servers, which puts the p99 just above its bound.
    let zones = SHOP
        .replace("{ a = 12 }", "{ b = 6, c = 6 }")
        .replace("{ a = 1 }", "{ b = 1, c = 1 }");
    write(
        "zones.toml",
        &(zones + "[slo]\nlatency_ms_p99 = '<= 485'\n"),
    );
    let slower = "drill zones.toml --set servers.0.speed=0.95 --against new.toml";
    let (code, text, errors) = lbsim(&room, slower);
    assert_eq!(code, 1, "{text}{errors}");
    assert_contains(
        &text,
        &[
            "zones.toml with servers.0.speed=0.95 breaks the objective in ",
            "FAIL  breaks the objective, and not in new.toml: nothing happens; ",
            "\n worse\n   nothing happens ",
            "\n only in one of them\n   a load balancer dies ",
            "\n   zone b is lost ",
        ],
    );
    let (_, text, _) = lbsim(&room, &format!("{slower} --json"));
    let output: Value = serde_json::from_str(&text).expect("JSON");
    assert_eq!(output["differences"][0]["fails"], true, "{text}");

    // The loss of a zone is the same test after the zone is renamed.
    let renamed = std::fs::read_to_string(room.path().join("zones.toml")).expect("a scenario");
    write("renamed.toml", &renamed.replace("{ b", "{ a"));
    let (_, text, _) = lbsim(
        &room,
        "drill renamed.toml --against zones.toml --set drill.required=[]",
    );
    assert_contains(&text, &["No accident is better or worse.\n"]);
}

/// Creates a configuration with ten servers under `leastconn`, and their log: 50 req/s that take
/// 200 to 400 ms.
fn shop() -> Sandbox {
    let mut file = "defaults\n  mode http\n  timeout connect 5s\nbackend app\n  balance leastconn\n  option httpchk\n  default-server inter 2s\n".to_owned();
    for server in 0..10 {
        let _ = writeln!(file, "  server app{server} 10.0.0.{server}:80 check");
    }
    let mut log = String::new();
    for number in 0..1_500 {
        let (s, ms, took_ms, server) = (
            number / 50,
            number % 50 * 20,
            200 + number * 37 % 200,
            number % 10,
        );
        let _ = writeln!(
            log,
            "Dec 18 20:00:{s:02} lb haproxy[1]: 10.1.0.1:4000 [18/Dec/2026:20:00:{s:02}.{ms:03}] web app/app{server} 0/0/0/{took_ms}/{took_ms} \
             200 300 - - ---- 1/1/1/1/0 0/0 \"GET / HTTP/1.1\""
        );
    }
    Sandbox::with_files(&[("haproxy.cfg", &file), ("access.log", &log)])
}

/// The results of `lbsim run`, averaged over the replications.
struct RunMetrics {
    error_rate: f64,
    p99_ms: f64,
    mean_ms: f64,
}

/// Drills a log and a configuration, and verifies the worst test, the headroom and the minimum
/// server count with `lbsim run`. It uses other seeds, and applies the recommended edits to the
/// file.
#[test]
fn the_claims_of_the_summary_hold_in_independent_runs() {
    let room = shop();
    let json = |arguments: &str| -> Value {
        serde_json::from_str(&room.stdout(&format!("{arguments} --json"))).expect("JSON")
    };
    let number = |value: &Value| {
        value
            .as_f64()
            .unwrap_or_else(|| panic!("{value} is no number"))
    };
    let drill = json("drill access.log haproxy.cfg --concurrency 4");
    assert_eq!(
        crate::sandbox::files(&room.path("")).len(),
        2,
        "it leaves no file behind"
    );
    let text = drill["text"]
        .as_str()
        .expect("sentences")
        .replace('\n', " ");
    let assert_says = |part: &str| assert_contains(&text, &[part]);
    let import = |name: &str| {
        room.write(
            name,
            &room
                .lbsim("import access.log haproxy.cfg --concurrency 4")
                .1,
        );
    };
    import("old.toml");
    let mut lines: Vec<String> = room
        .read("haproxy.cfg")
        .lines()
        .map(str::to_owned)
        .collect();
    for edit in drill["changes"][0]["edits"]
        .as_array()
        .expect("edits")
        .iter()
        .rev()
    {
        let (line, text) = (
            number(&edit["line"]) as usize,
            edit["text"].as_str().expect("a line"),
        );
        let replaced = number(&edit["replaces"]) as usize;
        assert_says(text.lines().next().expect("a line"));
        lines.splice(line - 1..line - 1 + replaced, [text.to_owned()]);
    }
    room.write("haproxy.cfg", &lines.join("\n"));
    import("new.toml");
    let run = |file: &str, factor: f64, options: &str| {
        let rate = format!(
            "--set workload.arrivals={{poisson.rate=\"{}/s\"}}",
            50.0 * factor
        );
        let output = json(&format!(
            "run {file} --seed 77 --replications 8 --set warmup=3s {rate} {options}"
        ));
        let mean = |metric: &str| number(&output["metrics"][metric]["mean"]);
        RunMetrics {
            error_rate: 1.0 - mean("success_rate"),
            p99_ms: mean("latency_ms_p99"),
            mean_ms: mean("latency_ms_mean"),
        }
    };
    let meets_slo = |run: RunMetrics| {
        run.error_rate <= 0.01 && run.p99_ms <= number(&drill["objective"][1]["bound"])
    };
    let assert_near = |actual: f64, expected: f64, tolerance: f64| {
        assert!(
            (actual / expected - 1.0).abs() < tolerance,
            "{actual}, {expected}: {text}"
        );
    };

    assert_says(
        "Your worst accident: a server answers errors, and its checks pass. 4 in 10 requests fail",
    );
    let errors = r#"--set duration=28s --set faults=[{at="3s",for="20s",fail_fast={servers="0..1",checks="pass"}}]"#;
    assert_near(run("old.toml", 1.0, errors).error_rate, 0.4, 0.125);
    let promised = number(&drill["accidents"][0]["with"][0]["failed_share"]);
    assert!(
        (run("new.toml", 1.0, errors).error_rate - promised).abs() < 0.002,
        "{promised}: {text}"
    );

    let factor = 1.0 + number(&drill["reserves"][1]["curves"][0]["holds"]) / 100.0;
    assert_says(&format!(
        "You carry {factor} times today's 50 requests/s for hours."
    ));
    assert!(
        meets_slo(run("old.toml", factor, "--set duration=200s")),
        "{text}"
    );
    assert!(
        !meets_slo(run("old.toml", 1.15 * factor, "--set duration=200s")),
        "{text}"
    );

    let min_servers = &drill["fewest_servers"];
    let required = number(&min_servers["enough"]);
    assert_says(&format!(
        "{required} of your 10 servers survive all that 10 survive today"
    ));
    let with_servers =
        |count: f64, options: &str| format!("--set servers.0.count={count} {options}");
    let dies = r#"--set duration=28s --set faults=[{at="3s",for="20s",crash.servers="0..1"}]"#;
    assert!(
        meets_slo(run("new.toml", 1.2, &with_servers(required, dies))),
        "{text}"
    );
    assert_eq!(min_servers["too_few"]["accident"], "outage-recovery");
    let outage = r#"--set duration=28s --set warmup=8s --set faults=[{at="3s",for="5s",fail_fast.servers="100%"}]"#;
    assert!(
        !meets_slo(run("new.toml", 1.2, &with_servers(required - 3.0, outage))),
        "{text}"
    );
    let mean_ms = run(
        "new.toml",
        1.0,
        &with_servers(required, "--set duration=28s"),
    )
    .mean_ms;
    assert_near(mean_ms, number(&min_servers["latency_ms_mean"]), 0.02);
    let compared = room.lbsim("compare new.toml --by servers.0.count=6,10").1;
    assert_contains(
        &compared,
        &[&format!("; {required} of your 10 servers survive all")],
    );
}

/// A fake `kubectl` with three Deployments. Only the pods of `cart` wait for the load balancers to
/// remove them before they exit.
const KUBECTL: &str = r#"#!/bin/sh
[ "$6" = sales ] || exit 9
case $2 in deployments*) ;; *) echo "error: the server doesn't have a resource type" >&2; exit 1;; esac
printf 'apiVersion: v1\nitems:\n'
for deployment in 'batch 0' 'cart 15' 'shop 0'; do set -- $deployment; cat <<END
- kind: Deployment
  metadata: {name: $1, namespace: sales}
  spec: {replicas: 4, template: {spec: {containers: [{lifecycle: {preStop: {sleep: {seconds: $2}}}}]}}}
END
done
"#;
/// A fake `curl` that responds like Prometheus. It has requests for `cart` and `shop`, but not for
/// `batch`.
const CURL: &str = r#"#!/bin/sh
series() { echo "{\"data\":{\"resultType\":\"vector\",\"result\":[{\"metric\":{\"lbsim\":\"$1\"},\"value\":[1,\"$2\"]}]}}"; }
case "$*" in
  *grafana*) echo '<html>';;
  *container_cpu*'namespace="sales"'*) series busy 0.2;;
  *'job="batch"'*) echo '{"data":{"result":[]}}';;
  *http_request_duration_seconds_bucket*) series s_mean 0.1;;
  *http_request_duration_seconds_count*'namespace="sales"'*) series rate 50;;
  *) echo '{"data":{"result":[]}}';;
esac
"#;

#[test]
fn a_namespace_is_drilled_with_kubectl_and_prometheus() {
    let room = Sandbox::with_files(&[("kubectl", KUBECTL), ("curl", CURL)]);
    for program in ["kubectl", "curl"] {
        std::fs::set_permissions(room.path(program), PermissionsExt::from_mode(0o755))
            .expect(program);
    }
    let path = format!(
        "{}:{}",
        room.path("").display(),
        std::env::var("PATH").expect("a path")
    );
    let drill = |options: &str| {
        run(room
            .command(&format!("drill -n sales {options}"))
            .env("PATH", &path))
    };
    let (code, text, errors) =
        drill("--cluster --prometheus http://prometheus --set drill.tests=[]");
    assert_eq!(code, 0, "{errors}");
    let names: Vec<&str> = text
        .lines()
        .filter(|line| line.len() <= 5 && !line.is_empty())
        .collect();
    assert_eq!(names.len(), 3, "{text}");
    assert_contains(
        &text,
        &[
            "shop\n  Your worst accident: ",
            "\nbatch\n  Left out: Prometheus has no requests of it",
        ],
    );
    for (options, error) in [
        (
            "--cluster shoe --prometheus http://prometheus",
            "namespace sales has batch, cart",
        ),
        (
            "--cluster batch --prometheus http://prometheus",
            "--cluster batch: Prometheus has no requests",
        ),
        (
            "--cluster shop --prometheus http://grafana",
            "the answer is none of Prometheus: `<html>`",
        ),
    ] {
        assert_contains(&drill(options).2, &[error]);
    }
}
