//! Plants secrets in every kind of input, and searches every output for them.
//!
//! The fuzz tests of the importer plant them at random positions.

use std::fs;

use serde_json::Value;

use crate::sandbox::{ROOT, SMALL, Sandbox, assert_contains, files, repository_paths};

/// Every planted secret contains one of these.
const CANARIES: [&str; 2] = ["CANARY", "31415926"];
/// A light load, at which a drill is fast.
const LOAD: &str = "--rate 10/s --concurrency 2";
/// Makes a failure matter at that load.
const SLOW_SERVERS: &str = "--set servers.0.service_time.exponential.mean=200ms";

/// The files in `tests/secrets`, each with a test whose fix changes a line with a secret.
const CONFIGURATIONS: [(&str, &str); 7] = [
    ("Caddyfile", "server-hang"),
    ("compose.yaml", "server-hang"),
    ("envoy.json", "server-hang"),
    ("haproxy.cfg", "server-5xx"),
    ("kubernetes.yaml", "rollout"),
    ("nginx.conf", "server-5xx"),
    ("traefik.toml", "server-hang"),
];

/// Files that are not inputs of lbsim, or that are malformed, as pairs of a name and a text.
const WRONG_FILES: [(&str, &str); 19] = [
    (".env", "DB_PASSWORD=CANARYenv\nPIN=31415926\n"),
    ("quoted.env", "TOKEN=\"CANARYenv\"\nPIN=31415926\n"),
    (".pgpass", "db:5432:shop:bob:CANARYpassword\n"),
    ("environ", "HOME=/root\0TOKEN=CANARYenviron\0"),
    ("id_rsa", "-----BEGIN KEY-----\nCANARYkey==\n"),
    ("users.csv", "bob,CANARYpassword\neve,31415926\n"),
    ("key.json", "{\"private_key\": \"CANARYjson\"}\n"),
    (
        "app.toml",
        "CANARYkey = 1\npolicy = 'CANARYpolicy'\nduration = '5CANARYunit'\n\
         seed = 'CANARYseed' # CANARYcomment\nservers = ['bob:CANARYurl@db']\n\
         nodes = { count = 0, token = 'CANARYinline' }\n[db]\npassword = 'CANARYtable'\n",
    ),
    ("sweep.toml", "base = '.env'\n[axes]\nseed = [1]\n"),
    ("a.cfg", "backend a\n  stats auth \"bob:CANARYquote\n"),
    ("b.cfg", "backend a\n  server a x\n  CANARYwrapped\n"),
    (
        "nginx.conf",
        "upstream app { server a; }\nserver { proxy_set_header Key \"CANARYheader\"\n}\n",
    ),
    ("Caddyfile", "a {\n  reverse_proxy b `CANARYquote\n"),
    ("envoy.yaml", "clusters:\n- lb_policy: *CANARYalias\n"),
    (
        "app.yaml",
        "apiVersion: apps/v1\nkind: Deployment\nspec: {replicas: CANARYtype}\n",
    ),
    ("traefik.toml", "[http.services.a]\nkey = CANARYbare\n"),
    (
        "main.tf",
        "provider \"aws\" {\n  secret_key = \"CANARYprovider\"\n  pin = 31415926\n}\n",
    ),
    ("a.cfg.j2", "backend a\n{% set key = 'CANARYjinja' %}\n"),
    (
        "error.json",
        r#"{"errorType": "internal", "error": "http://bob:CANARYurl@store"}"#,
    ),
];

/// Logs, spans and metrics, as a header and a line in which `TIME` stands for a Unix time and `SS`
/// for its last two digits.
const MEASUREMENTS: [(&str, &str); 9] = [
    (
        "",
        "10.0.0.9:1 [24/Nov/2026:10:00:SS.256] www app/web1 0/0/0/37/37 200 3 - - ---- 3/3/2/1/0 0/0 \
         {CANARYcapture} \"GET /CANARYpath?key=CANARYquery HTTP/1.1\"",
    ),
    (
        "",
        "10.0.0.9 - CANARYuser [24/Nov/2026:10:00:SS +0000] \"GET /?key=CANARYquery HTTP/1.1\" 200 3 \
         \"http://CANARYreferrer\" \"CANARYagent\" 0.037",
    ),
    (
        "",
        r#"{"time": TIME, "status": 200, "duration_ms": 37, "path": "/CANARYpath", "upstream": "http://bob:CANARYurl@a", "authorization": "CANARYheader"}"#,
    ),
    (
        "",
        "time=TIME status=200 duration=37ms path=/CANARYpath token=31415926",
    ),
    (
        "time,status,latency_ms,url,token\n",
        "TIME,200,37,/CANARYpath,CANARYcolumn",
    ),
    (
        "",
        r#"{"spans": [{"kind": 2, "name": "GET /CANARYname", "startTimeUnixNano": "TIME000000000", "endTimeUnixNano": "TIME037000000", "attributes": [{"key": "db.url", "value": {"stringValue": "CANARYattribute"}}]}]}"#,
    ),
    (
        "",
        r#"[{"traceId": "CANARYid", "kind": "SERVER", "timestamp": TIME000000, "duration": 37000, "localEndpoint": {"serviceName": "app"}, "tags": {"key": "CANARYtag"}}]"#,
    ),
    (
        "# HELP http_request_duration_seconds CANARYhelp\n",
        "http_request_duration_seconds_sum{path=\"/CANARYlabel/SS\"} 3\n\
         http_request_duration_seconds_count{path=\"/CANARYlabel/SS\"} 90",
    ),
    (
        "Running 10s test @ http://bob:CANARYurl@shop\n  Latency 37ms 1ms\n",
        "Requests/sec: 10",
    ),
];

fn assert_no_secret(text: &str, origin: &str) {
    let has_secret = |line: &&str| CANARIES.iter().any(|canary| line.contains(canary));
    let leaks: Vec<&str> = text.lines().filter(has_secret).collect();
    assert!(leaks.is_empty(), "{origin}:\n{:.2000}", leaks.join("\n"));
}

/// Runs a command, and checks its output and the files that it creates. Returns the exit code and
/// the standard output.
fn run_checked(sandbox: &Sandbox, arguments: &str) -> (i32, String) {
    let inputs = files(&sandbox.path(""));
    let (code, output, errors) = sandbox.lbsim(arguments);
    assert!(code <= 2, "{arguments}: {errors}");
    assert_no_secret(&(errors + &output), arguments);
    for file in files(&sandbox.path("")) {
        if !inputs.contains(&file) && file.is_file() {
            let text = fs::read_to_string(&file).expect("a text");
            assert_no_secret(&text, &format!("{arguments}: {}", file.display()));
        }
    }
    (code, output)
}

#[test]
fn no_output_has_a_secret_of_a_configuration() {
    let mut masked_count = 0;
    for (name, test) in CONFIGURATIONS {
        let text = fs::read_to_string(format!("{ROOT}/drill/tests/secrets/{name}")).expect(name);
        let (old_name, old_text) = (format!("old.{name}"), text.replace("CANARY", "CANARYold"));
        let sandbox = Sandbox::with_files(&[(name, &text), (&old_name, &old_text)]);
        let (_, scenario) = run_checked(&sandbox, &format!("import {name} {LOAD} --verbose"));
        sandbox.write("fleet.toml", &scenario);
        // The JSON of a drill includes the text for the terminal.
        let drill = format!("{name} {LOAD} {SLOW_SERVERS} --test {test} --verbose --json");
        for (arguments, expected_code) in [
            (format!("import {name} --json"), 0),
            (format!("import {name} --backend other"), 2),
            (format!("lbsim check {name}"), 2),
            ("lbsim check fleet.toml".to_owned(), 0),
            (format!("{drill} --against {old_name}"), 0),
            (drill.replace("--json", "--markdown"), 0),
        ] {
            let (code, output) = run_checked(&sandbox, &arguments);
            assert_eq!(code, expected_code, "{arguments}: {output}");
        }
        let (_, output) = run_checked(&sandbox, &format!("{drill} --html report.html"));
        let drill: Value = serde_json::from_str(&output).expect("JSON");
        let text = drill["text"].as_str().expect("a text");
        let mut findings = drill["findings"].as_array().expect("findings").iter();
        if findings.any(|it| it["diff"].as_str().is_some_and(|diff| diff.contains("***"))) {
            masked_count += 1;
            assert_contains(text, &["`***` stands for"]);
            assert_contains(&sandbox.read("report.html"), &["<ins>+", "***"]);
        }
    }
    // The test proves little unless the edits touch lines with secrets.
    assert!(masked_count >= 6, "{masked_count}");
}

#[test]
fn no_output_has_a_secret_of_a_log_or_of_metrics() {
    for (header, line) in MEASUREMENTS {
        let line_at = |second: u32| {
            let line = line.replace("TIME", &(1_795_514_400 + second).to_string());
            line.replace("SS", &format!("{second:02}")) + "\n"
        };
        let text = header.to_owned() + &(0..30).map(line_at).collect::<String>();
        let broken = text.clone() + &line_at(30).replace("200", "CANARYstatus");
        let sandbox = Sandbox::with_files(&[("good", &text), ("broken", &broken)]);
        let (code, scenario) = run_checked(&sandbox, "import good --verbose");
        assert_eq!(code, 0, "{line}");
        sandbox.write("fleet.toml", &scenario);
        for arguments in [
            "lbsim check fleet.toml",
            "import broken --json",
            "import broken --bad-lines-max 1 --verbose --json",
            "import good --field latency=absent",
        ] {
            run_checked(&sandbox, arguments);
        }
    }
}

#[test]
fn no_error_quotes_a_secret_of_a_wrong_file() {
    let sandbox = Sandbox::with_files(&WRONG_FILES);
    sandbox.write("small.toml", SMALL);
    for (name, _) in WRONG_FILES {
        let trace = format!("--set workload.arrivals={{trace.file=\"{name}\"}}");
        for arguments in [
            format!("import {name} --json"),
            format!("lbsim check {name}"),
            format!("lbsim run {name} --json"),
            format!("lbsim sweep {name}"),
            format!("small.toml --against {name} --test baseline"),
            format!("lbsim check small.toml {trace}"),
        ] {
            run_checked(&sandbox, &arguments);
        }
    }
}

#[cfg(unix)]
#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn verify_redacts_the_error_of_the_proxy() {
    use std::os::unix::fs::PermissionsExt;
    let proxy = "#!/bin/sh\necho \"unknown keyword 'CANARYword' in version 2.6.1\"\nexit 1\n";
    let config = include_str!("../secrets/haproxy.cfg");
    let sandbox = Sandbox::with_files(&[("haproxy.cfg", config), ("proxy", proxy)]);
    fs::set_permissions(sandbox.path("proxy"), PermissionsExt::from_mode(0o700)).expect("a file");
    let (_, scenario, _) = sandbox.lbsim(&format!("import haproxy.cfg {LOAD}"));
    sandbox.write("fleet.toml", &scenario);
    let arguments = "verify fleet.toml haproxy.cfg --test baseline --proxy-bin ./proxy --json";
    let (_, output) = run_checked(&sandbox, arguments);
    assert_contains(&output, &["unknown keyword '***'"]);
}

/// A new caller must be reviewed: where does the text go?
#[test]
fn only_the_patch_file_and_the_private_copy_expose_secrets() {
    let allowed = [
        "/crates/lbsim-redact/src/lib.rs",
        "/drill/src/text/diff.rs",
        "/drill/verify/src/config_rewrite/",
    ];
    assert_only_called_in(&allowed, "expose_secrets");
}

#[test]
fn only_the_importer_parses_user_text() {
    assert_only_called_in(&["/crates/lbsim-redact/", "/drill/import/"], "for_parsing");
}

/// Fails if a source file outside the `allowed` paths and the tests names `function`.
fn assert_only_called_in(allowed: &[&str], function: &str) {
    let mut callers = repository_paths();
    callers.retain(|path| {
        let text = || fs::read_to_string(format!("{ROOT}{path}")).unwrap_or_default();
        path.rsplit('.').next() == Some("rs")
            && !path.contains("/tests")
            && allowed.iter().all(|prefix| !path.starts_with(prefix))
            && text().contains(function)
    });
    assert!(callers.is_empty(), "{callers:?}");
}
