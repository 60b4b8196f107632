//! `lbsim drill`.

use std::fmt::Write;
use std::os::unix::fs::PermissionsExt;

use serde_json::Value;

use crate::room::{Room, has, lbsim, run};

const SHOP: &str = r#"
name = "shop"
duration = "10s"
policy = "haproxy_leastconn"
nodes.count = { a = 1 }
# Long delays take fewer steps.
network = { node_server.constant.mean = "5ms", server_node.constant.mean = "5ms" }

[[servers]]
count = { a = 12 }
capacity = 20
service.exponential.mean = "100ms"

[workload]
arrivals.poisson.rate = "60/s"

[drill]
must = ["two answer errors"]

[[drill.accidents]]
name = "two answer errors"
faults = [{ fail_fast = { servers = "3..5" } }]

[[guessed]]
key = "nodes.count"
value = { a = 1 }
ask = "How many load balancers?"
"#;

const RETRIED: &str = r#"
[workload.retries]
on = ["refused", "lost", "failed", "timed_out"]
"#;

/// Goal: a server that answers errors attracts requests behind `leastconn`, the drill says so, and the line that it recommends holds
/// the objective. A page has the film of it.
#[test]
fn a_drill_finds_what_breaks_a_fleet_and_what_helps() {
    let room = tempfile::tempdir().expect("a folder");
    let write = |name: &str, text: &str| std::fs::write(room.path().join(name), text).expect(name);
    write("shop.toml", SHOP);
    let (code, text, errors) = lbsim(&room, "drill shop.toml --html page.html");
    assert_eq!(code, 1, "{text}{errors}");
    assert!(
        text.starts_with("Your worst accident: two answer errors. "),
        "{text}"
    );
    assert!(text.contains("─\n two answer errors "), "{text}");
    has(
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
            "FAIL  must do no harm: two answer errors",
            "servers that may die at once: ",
            "1 load balancer (`nodes.count`); with 3 ",
            "the report is in page.html",
        ],
    );
    let page = std::fs::read_to_string(room.path().join("page.html")).expect("a page");
    let (first, _) = page.split_once("<h2>What helps").expect("lines");
    let (_, first) = first.split_once("<h1>").expect("a title");
    has(
        first,
        &[
            "Your worst accident: two answer errors. ",
            "<h2>What customers would notice",
        ],
    );
    assert!(
        !first.contains("p99") && !page.contains("<code>nodes."),
        "{first}"
    );
    has(
        &page,
        &[
            "<td class=\"breaks\">✗ ",
            "<div class=\"stage\" data-from=\"4\">",
            "<h2>Reserve until",
        ],
    );
}

/// Goal: whatever newly breaks the objective fails, by however little, and so does what must do no harm; what only one fleet has is named.
#[test]
fn two_fleets_are_compared_accident_by_accident() {
    let room = tempfile::tempdir().expect("a folder");
    let write = |name: &str, text: &str| std::fs::write(room.path().join(name), text).expect(name);
    write("shop.toml", SHOP);
    write("new.toml", &(SHOP.to_owned() + RETRIED));
    let better = "drill new.toml --against shop.toml";
    let (code, text, errors) = lbsim(&room, better);
    assert_eq!(code, 1, "{text}{errors}");
    has(
        &text,
        &[
            "FAIL  must do no harm: two answer errors\n",
            "\n better\n   a server answers errors",
        ],
    );
    assert!(!text.contains("breaks the objective, and not"), "{text}");
    let (code, text, errors) = lbsim(&room, &format!("{better} --set drill.must=[]"));
    assert_eq!(code, 0, "{text}{errors}");

    // Another zone and 5 % more time, and the p99 is just too long.
    let zones = SHOP
        .replace("{ a = 12 }", "{ b = 6, c = 6 }")
        .replace("{ a = 1 }", "{ b = 1, c = 1 }");
    write(
        "zones.toml",
        &(zones + "[objective]\nlatency_ms_p99 = '<= 485'\n"),
    );
    let slower = "drill zones.toml --set servers.0.speed=0.95 --against new.toml";
    let (code, text, errors) = lbsim(&room, slower);
    assert_eq!(code, 1, "{text}{errors}");
    has(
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
    let found: Value = serde_json::from_str(&text).expect("JSON");
    assert_eq!(found["differences"][0]["fails"], true, "{text}");

    // A zone with another name is the same accident.
    let renamed = std::fs::read_to_string(room.path().join("zones.toml")).expect("a scenario");
    write("renamed.toml", &renamed.replace("{ b", "{ a"));
    let (_, text, _) = lbsim(
        &room,
        "drill renamed.toml --against zones.toml --set drill.must=[]",
    );
    has(&text, &["No accident is better or worse.\n"]);
}

/// Ten servers behind `leastconn`, and their log: 50 requests a second of 200 to 400 ms.
fn shop() -> Room {
    let mut file = "defaults\n  mode http\n  timeout connect 5s\nbackend app\n  balance leastconn\n  option httpchk\n  default-server inter 2s\n".to_owned();
    for server in 0..10 {
        let _ = writeln!(file, "  server app{server} 10.0.0.{server}:80 check");
    }
    let mut log = String::new();
    for number in 0..1_500 {
        let (s, ms, took, server) = (
            number / 50,
            number % 50 * 20,
            200 + number * 37 % 200,
            number % 10,
        );
        let _ = writeln!(
            log,
            "Dec 18 20:00:{s:02} lb haproxy[1]: 10.1.0.1:4000 [18/Dec/2026:20:00:{s:02}.{ms:03}] web app/app{server} 0/0/0/{took}/{took} \
             200 300 - - ---- 1/1/1/1/0 0/0 \"GET / HTTP/1.1\""
        );
    }
    Room::with(&[("haproxy.cfg", &file), ("access.log", &log)])
}

/// Goal: from a log and a configuration to the three sentences, and `lbsim run` finds each of them true, with other seeds and
/// the file as the drill says to change it.
#[test]
fn the_three_sentences_are_true() {
    let room = shop();
    let json = |arguments: &str| -> Value {
        serde_json::from_str(&room.prints(&format!("{arguments} --json"))).expect("JSON")
    };
    let number = |value: &Value| {
        value
            .as_f64()
            .unwrap_or_else(|| panic!("{value} is no number"))
    };
    let drill = json("drill access.log haproxy.cfg --slots 4");
    assert_eq!(
        crate::room::files(&room.path("")).len(),
        2,
        "it leaves no file behind"
    );
    let text = drill["text"]
        .as_str()
        .expect("sentences")
        .replace('\n', " ");
    let says = |part: &str| has(&text, &[part]);
    let import = |name: &str| {
        room.write(
            name,
            &room.lbsim("import access.log haproxy.cfg --slots 4").1,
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
        says(text.lines().next().expect("a line"));
        lines.splice(line - 1..line - 1 + replaced, [text.to_owned()]);
    }
    room.write("haproxy.cfg", &lines.join("\n"));
    import("new.toml");
    let run = |file: &str, times: f64, more: &str| {
        let rate = format!(
            "--set workload.arrivals={{poisson.rate=\"{}/s\"}}",
            50.0 * times
        );
        let found = json(&format!(
            "run {file} --seed 77 --replications 8 --set warmup=3s {rate} {more}"
        ));
        let mean = |metric: &str| number(&found["metrics"][metric]["mean"]);
        [
            1.0 - mean("success_rate"),
            mean("latency_ms_p99"),
            mean("latency_ms_mean"),
        ]
    };
    let holds = |[failed, p99, _]: [f64; 3]| {
        failed <= 0.01 && p99 <= number(&drill["objective"][1]["bound"])
    };
    let is_near = |one: f64, other: f64, share: f64| {
        assert!((one / other - 1.0).abs() < share, "{one}, {other}: {text}");
    };

    says(
        "Your worst accident: a server answers errors, and its checks pass. 4 in 10 requests fail",
    );
    let errors = r#"--set duration=28s --set faults=[{at="3s",for="20s",fail_fast={servers="0..1",checks="pass"}}]"#;
    is_near(run("old.toml", 1.0, errors)[0], 0.4, 0.125);
    let promised = number(&drill["accidents"][0]["with"][0]["failed_share"]);
    assert!(
        (run("new.toml", 1.0, errors)[0] - promised).abs() < 0.002,
        "{promised}: {text}"
    );

    let times = 1.0 + number(&drill["reserves"][1]["curves"][0]["holds"]) / 100.0;
    says(&format!(
        "You carry {times} times today's 50 requests/s for hours."
    ));
    assert!(
        holds(run("old.toml", times, "--set duration=200s")),
        "{text}"
    );
    assert!(
        !holds(run("old.toml", 1.15 * times, "--set duration=200s")),
        "{text}"
    );

    let with = &drill["fewest_servers"];
    let enough = number(&with["enough"]);
    says(&format!(
        "{enough} of your 10 servers survive all that 10 survive today"
    ));
    let fewer = |count: f64, more: &str| format!("--set servers.0.count={count} {more}");
    let dies = r#"--set duration=28s --set faults=[{at="3s",for="20s",crash.servers="0..1"}]"#;
    assert!(holds(run("new.toml", 1.2, &fewer(enough, dies))), "{text}");
    assert_eq!(
        with["too_few"]["accident"],
        "after all servers have failed for 5 s"
    );
    let outage = r#"--set duration=28s --set warmup=8s --set faults=[{at="3s",for="5s",fail_fast.servers="100%"}]"#;
    assert!(
        !holds(run("new.toml", 1.2, &fewer(enough - 3.0, outage))),
        "{text}"
    );
    let mean_ms = run("new.toml", 1.0, &fewer(enough, "--set duration=28s"))[2];
    is_near(mean_ms, number(&with["latency_ms_mean"]), 0.02);
    let compared = room.lbsim("compare new.toml --by servers.0.count=6,10").1;
    has(
        &compared,
        &[&format!("; {enough} of your 10 servers survive all")],
    );
}

/// They answer as the real ones: `cart` and `shop` have requests, and only the pods of `shop` end before they are told.
const KUBECTL: &str = r#"#!/bin/sh
[ "$6" = sales ] || exit 9
case $2 in deployments*) ;; *) echo "error: the server doesn't have a resource type" >&2; exit 1;; esac
printf 'apiVersion: v1\nitems:\n'
for own in 'batch 0' 'cart 15' 'shop 0'; do set -- $own; cat <<END
- kind: Deployment
  metadata: {name: $1, namespace: sales}
  spec: {replicas: 4, template: {spec: {containers: [{lifecycle: {preStop: {sleep: {seconds: $2}}}}]}}}
END
done
"#;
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
    let room = Room::with(&[("kubectl", KUBECTL), ("curl", CURL)]);
    for program in ["kubectl", "curl"] {
        std::fs::set_permissions(room.path(program), PermissionsExt::from_mode(0o755))
            .expect(program);
    }
    let path = format!(
        "{}:{}",
        room.path("").display(),
        std::env::var("PATH").expect("a path")
    );
    let drill = |more: &str| {
        run(room
            .command(&format!("drill -n sales {more}"))
            .env("PATH", &path))
    };
    let (code, text, errors) =
        drill("--cluster --prometheus http://prometheus --set drill.accidents=[]");
    assert_eq!(code, 0, "{errors}");
    let names: Vec<&str> = text
        .lines()
        .filter(|line| line.len() <= 5 && !line.is_empty())
        .collect();
    assert_eq!(names.len(), 3, "{text}");
    has(
        &text,
        &[
            "shop\n  Your worst accident: ",
            "\nbatch\n  Left out: Prometheus has no requests of it",
        ],
    );
    for (more, error) in [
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
        has(&drill(more).2, &[error]);
    }
}
