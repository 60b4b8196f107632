//! Tests that configurations and logs mean the same from end to end as to the real proxy, however
//! they are passed to `lbsim`.

use std::fs::{self, File};
use std::process::Command;

use serde_json::Value;

use crate::sandbox::{Sandbox, assert_contains, run};

const LOAD: &str = "--rate 60/s --concurrency 8";
const UPSTREAM: &str =
    "upstream app {\n  server 192.0.2.1;\n  server 192.0.2.2;\n  server 192.0.2.3;\n}\n";
/// In a fault for `lbsim run`: one of the three servers responds with status 500.
const ONE_FAILS: &str = r#"fail_fast={servers="0..1",checks="pass"}"#;
/// In a fault for `lbsim run`: all servers respond to 2% of the requests with status 500.
const ALL_FAIL_RARELY: &str = r#"fail_fast={servers="100%",share=0.02,checks="pass"}"#;

/// Returns an NGINX `server` block that passes all requests to [`UPSTREAM`].
fn site(directives: &str) -> String {
    let location = format!("  location / {{\n    proxy_pass http://app;\n    {directives}\n  }}");
    format!("server {{\n  listen 80;\n{location}\n}}\n")
}

/// Returns the scenario that `lbsim-drill import` prints.
fn import(sandbox: &Sandbox, arguments: &str) -> String {
    let (code, scenario, errors) = sandbox.lbsim(&format!("import {arguments}"));
    assert_eq!(code, 0, "{errors}");
    scenario
}

/// Asserts that the error rate of a configuration during `fault` is near `expected`, which was
/// measured behind the real proxy with GET requests.
fn assert_error_rate((name, config): (&str, &str), fault: &str, expected: f64) {
    let sandbox = Sandbox::with_files(&[(name, config)]);
    sandbox.write("a.toml", &import(&sandbox, &format!("{name} {LOAD}")));
    let output = sandbox.stdout(&format!(
        "lbsim run a.toml --json --replications 3 --set duration=60s --set warmup=1s --set drain=20s \
         --set workload.idempotent=1 --set faults=[{{at=\"1s\",{fault}}}]"
    ));
    let summary: Value = serde_json::from_str(&output).expect("JSON");
    let actual = summary["metrics"]["error_rate"]["mean"].as_f64();
    let actual = actual.expect("a number");
    assert!(
        (actual - expected).abs() <= 0.005 + 0.25 * expected,
        "{actual} instead of {expected} with {fault} and\n{config}"
    );
}

/// Applies the patch of a drill with `patch -p0`.
fn apply_patch(sandbox: &Sandbox) {
    let mut patch = Command::new("patch");
    patch.args(["-p0", "--batch", "--fuzz=0", "-i", "fix.patch"]);
    let (code, output, errors) = run(patch.current_dir(sandbox.path("")));
    assert_eq!(code, 0, "{output}{errors}");
}

#[test]
fn caddy_ejects_no_server_for_error_responses_without_unhealthy_status() {
    let text = ":8080 {\n  reverse_proxy 192.0.2.1:80 192.0.2.2:80 192.0.2.3:80 {\n    \
                lb_retries 3\n    fail_duration 30s\n  }\n}\n";
    assert_error_rate(("Caddyfile", text), ONE_FAILS, 0.36);
    assert_error_rate(("Caddyfile", text), ALL_FAIL_RARELY, 0.02);
}

/// Retrying status 500 hides one faulty server. It also counts for `max_fails`, so rare errors
/// eject all servers.
#[test]
fn nginx_tells_status_500_from_gateway_errors() {
    for (status, one_fails, all_fail_rarely) in [("", 0.33, 0.02), ("http_500", 0.0, 0.71)] {
        let retries = format!("proxy_next_upstream error timeout {status} http_502 http_503;");
        let text = UPSTREAM.to_owned() + &site(&retries);
        assert_error_rate(("nginx.conf", &text), ONE_FAILS, one_fails);
        assert_error_rate(("nginx.conf", &text), ALL_FAIL_RARELY, all_fail_rarely);
    }
}

/// `max_fails=0` keeps the hung server in rotation, so it receives a third of the requests.
#[test]
fn nginx_does_not_retry_after_its_next_upstream_timeout() {
    for (deadline, expected) in [("5s", 0.33), ("16s", 0.0)] {
        let timeouts = format!("proxy_read_timeout 5s; proxy_next_upstream_timeout {deadline};");
        let text = UPSTREAM.replace(';', " max_fails=0;") + &site(&timeouts);
        let hang = r#"crash={servers="0..1",mode="hang"}"#;
        assert_error_rate(("nginx.conf", &text), hang, expected);
    }
}

#[test]
#[ignore = "needs patch"]
fn an_nginx_configuration_in_several_files_is_imported_and_patched_as_one() {
    let site = site("proxy_read_timeout 15s;");
    let sandbox = Sandbox::with_files(&[("joined.conf", &(UPSTREAM.to_owned() + &site))]);
    fs::create_dir_all(sandbox.path("etc/conf.d")).expect("a directory");
    let main = "http {\n  include conf.d/*.conf;\n}\n";
    sandbox.write("etc/nginx.conf", main);
    sandbox.write("etc/conf.d/upstream.conf", UPSTREAM);
    sandbox.write("etc/conf.d/site.conf", &site);
    let settings = |files: &str| -> toml::Table {
        let scenario = import(&sandbox, &format!("{files} {LOAD}"));
        let mut settings: toml::Table = scenario.parse().expect("TOML");
        // Their hints name the files.
        settings.remove("drill");
        settings
    };
    let joined = settings("joined.conf");
    assert_contains(&joined.to_string(), &["attempt_timeout = \"15s\""]);
    let both = "etc/conf.d/site.conf etc/conf.d/upstream.conf";
    for files in [both, "etc/nginx.conf"] {
        assert_eq!(settings(files), joined, "{files}");
    }

    let drill = || {
        let (code, report, errors) =
            sandbox.lbsim(&format!("etc/nginx.conf {LOAD} --patch fix.patch"));
        assert_eq!(code, 0, "{errors}");
        report
    };
    let report = drill();
    assert_contains(&report, &["\n@@ etc/conf.d/"]);
    apply_patch(&sandbox);
    assert_contains(&drill(), &["fix.patch is empty"]);
}

#[test]
#[ignore = "needs patch"]
fn a_folder_of_manifests_is_drilled_and_patched() {
    let deployment = "apiVersion: apps/v1\nkind: Deployment\nmetadata: {name: app}\nspec:\n  \
                      replicas: 4\n  template:\n    metadata:\n      labels: {app: app}\n    \
                      spec:\n      containers:\n      - name: app\n        image: app\n";
    let service = "apiVersion: v1\nkind: Service\nmetadata: {name: app}\nspec:\n  \
                   selector: {app: app}\n  ports: [{port: 80}]\n";
    let sandbox = Sandbox::with_files(&[]);
    fs::create_dir(sandbox.path("k8s")).expect("a directory");
    sandbox.write("k8s/deployment.yaml", deployment);
    sandbox.write("k8s/service.yaml", service);
    sandbox.write("k8s/README.md", "# Manifests\n");
    let drill = || {
        let arguments = format!("k8s {LOAD} --patch fix.patch");
        let (code, report, errors) = sandbox.lbsim(&arguments);
        assert_eq!(code, 0, "{errors}");
        report
    };
    let report = drill();
    assert_contains(
        &report,
        &["4 servers", "\n@@ k8s/deployment.yaml, backend app"],
    );
    apply_patch(&sandbox);
    assert_contains(&drill(), &["fix.patch is empty"]);
}

#[test]
fn a_drill_of_standard_input_prints_directives_instead_of_a_diff() {
    let sandbox = Sandbox::with_files(&[("input", &(UPSTREAM.to_owned() + &site("")))]);
    let mut drill = sandbox.command(&format!("- {LOAD} --test host-down"));
    drill.stdin(File::open(sandbox.path("input")).expect("a file"));
    let (code, output, errors) = run(&mut drill);
    assert_eq!(code, 0, "{errors}");
    assert_contains(
        &output,
        &["(NGINX), 3 servers", "+ proxy_connect_timeout 5s;"],
    );
    assert!(!output.contains("@@"), "{output}");
}

#[test]
fn a_named_method_field_gives_the_share_of_idempotent_requests() {
    let line = |number: u32| {
        let method = ["POST", "GET", "PUT", "GET"][number as usize % 4];
        let time = 1_795_514_400 + number;
        format!("{{\"time\": {time}, \"duration_ms\": 31, \"call\": {{\"kind\": \"{method}\"}}}}\n")
    };
    let sandbox = Sandbox::with_files(&[("a.json", &(0..400).map(line).collect::<String>())]);
    let idempotent = |options: &str| {
        let scenario = import(&sandbox, &format!("a.json --concurrency 2 {options}"));
        let settings: toml::Table = scenario.parse().expect("TOML");
        let share = settings["workload"].get("idempotent");
        share.and_then(toml::Value::as_float)
    };
    assert_ne!(idempotent(""), Some(0.75));
    assert_eq!(idempotent("--field method=call.kind"), Some(0.75));
}
