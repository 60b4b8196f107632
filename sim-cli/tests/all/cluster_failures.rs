//! Checks `lbsim drill --deployment` with a `kubectl` and a `curl` that fail in different ways.

use crate::sandbox::{Sandbox, assert_contains, run};

/// The end of a fake `kubectl` with one Deployment.
const KUBECTL: &str = r#"
case $2 in deployments*) ;; *) echo "error: the server doesn't have a resource type" >&2; exit 1;; esac
echo 'apiVersion: v1
items:
- {kind: Deployment, metadata: {name: web}, spec: {replicas: 2, template: {spec: {containers: [{}]}}}}'
"#;
/// The end of a fake `curl`, which records its arguments and its input.
const CURL: &str = r#"
echo "$*" >> arguments; cat >> input
case "$*" in *'"rate"'*) set rate 5;; *ms_mean*) set ms_mean 20;; *) set busy 0.3;; esac
echo '{"data":{"resultType":"vector","result":[{"metric":{"lbsim":"'$1'"},"value":[1,"'$2'"]}]}}'
echo 200
"#;

/// Drills the Deployment after each fake program has run its own first lines. Returns the sandbox,
/// the exit code, and all output on one line.
fn drill(kubectl: &str, curl: &str, options: &str) -> (Sandbox, i32, String) {
    let sandbox = Sandbox::with_files(&[]);
    sandbox.install("kubectl", &format!("#!/bin/sh\n{kubectl}{KUBECTL}"));
    sandbox.install("curl", &format!("#!/bin/sh\n{curl}{CURL}"));
    let (code, output, errors) = run(&mut sandbox.isolated_command(&format!(
        "drill --prometheus http://ann:SECRET@prometheus --test baseline --deployment {options}"
    )));
    let words: Vec<&str> = output
        .split_whitespace()
        .chain(errors.split_whitespace())
        .collect();
    (sandbox, code, words.join(" "))
}

#[test]
#[cfg_attr(not(unix), ignore = "needs a Unix shell")]
fn forbidden_resources_and_a_failed_query_are_warnings() {
    let kubectl = "case $2 in *hpa*|*destinationrules*) echo Forbidden >&2; exit 1;; esac";
    let curl = "case $* in *container_cpu*) printf 'Gateway Timeout\\n504'; exit;; esac";
    let (sandbox, code, text) = drill(kubectl, curl, "web --verbose");
    assert_eq!(code, 0, "{text}");
    let warnings = [
        "hpa could not be read",
        "destinationrules could not be read",
        "a query for the CPU utilization failed: HTTP status 504",
    ];
    assert_contains(&text, &warnings);
    assert!(sandbox.read("input").contains("SECRET"));
    assert!(!(sandbox.read("arguments") + &text).contains("SECRET"));
}

#[test]
#[cfg_attr(not(unix), ignore = "needs a Unix shell")]
fn an_outage_exits_with_75_and_a_lasting_failure_with_2() {
    let rate_times_out = "case $* in *avg_over_time*) printf '\\n503'; exit;; esac";
    for (kubectl, curl, options, expected_code, message) in [
        (
            "sleep 600",
            "",
            "--request-timeout 50ms",
            75,
            "no response within 50ms",
        ),
        ("kill -s KILL $$", "", "web", 75, "SIGKILL"),
        ("exit 9", "", "web", 2, "exit status: 9"),
        (
            "echo Forbidden >&2; exit 1",
            "",
            "web",
            2,
            "access is forbidden",
        ),
        (
            "",
            "echo SECRET >&2; exit 7",
            "web",
            75,
            "the connection failed",
        ),
        ("", "printf '<html>\\n503'; exit", "", 75, "HTTP status 503"),
        ("", "printf '\\n401'; exit", "", 2, "access is denied"),
        (
            "",
            rate_times_out,
            "",
            75,
            "a query for the request rate failed",
        ),
    ] {
        let (_, code, text) = drill(kubectl, curl, options);
        assert_eq!(code, expected_code, "{text}");
        assert!(text.contains(message) && !text.contains("SECRET"), "{text}");
    }
}
