//! Checks that `lbsim-drill` recommends nothing that can cause an outage, and that `--against`
//! prints no secrets.

use serde_json::{Value, json};

use crate::sandbox::Sandbox;

fn haproxy(directives: &str) -> String {
    let servers = (1..=6).map(|number| format!("  server s{number} 192.0.2.{number}:80 check\n"));
    let servers = servers.collect::<Vec<_>>().concat();
    format!("backend app\n  balance leastconn\n{directives}\n{servers}")
}

fn drill_json(sandbox: &Sandbox, arguments: &str) -> Value {
    serde_json::from_str(&sandbox.stdout(&format!("{arguments} --json"))).expect("JSON")
}

/// The scenario carries the protocol, so the drill does not need the configuration file.
#[test]
fn an_imported_tcp_backend_gets_no_http_directive() {
    let sandbox = Sandbox::with_files(&[("haproxy.cfg", &haproxy("  mode tcp"))]);
    sandbox.write(
        "fleet.toml",
        &sandbox
            .lbsim("import haproxy.cfg --rate 40/s --concurrency 4")
            .1,
    );
    let drill = drill_json(
        &sandbox,
        "fleet.toml --test server-crash --set servers.0.service_time.exponential.mean=200ms",
    );
    let changes = drill["findings"].to_string();
    assert!(changes.contains("option redispatch"), "{changes}");
    assert!(
        !changes.contains("http") && !changes.contains("retry-on"),
        "{changes}"
    );
}

#[test]
fn against_names_changed_lines_without_their_values() {
    let haproxy = "userlist admins\n  user admin insecure-password CANARY\n".to_owned()
        + &haproxy("  stats auth admin:CANARY\n  http-request set-header X-Key CANARY");
    let nginx = "map $http_authorization $user {\n  sslCANARY admin;\n}\n\
                 upstream app { server 192.0.2.1; server 192.0.2.2; }\n\
                 server {\n  proxy_set_header X-Key CANARY;\n  proxy_pass http://app;\n}\n\
                 server { proxy_pass http://user:CANARY@other?key=CANARY; }\n";
    let manifests = "apiVersion: v1\nkind: Secret\ndata:\n  key: |\n    CANARY\n    logCANARY\n---\n\
                     apiVersion: apps/v1\nkind: Deployment\nmetadata: {name: app}\n\
                     spec:\n  replicas: 2\n  template:\n    spec:\n      containers:\n      \
                     - args:\n        - CANARY\n        env: [{name: KEY, value: CANARY}]\n";
    let line = |file, line, directive: Option<&str>| json!({ "file": file, "line": line, "directive": directive });
    for (text, expected) in [
        (
            &*haproxy,
            vec![
                line("new", 2, Some("user")),
                line("old", 5, Some("stats")),
                line("new", 6, Some("http-request set-header")),
            ],
        ),
        (
            nginx,
            vec![
                line("new", 2, Some("ssl*")),
                line("new", 6, Some("proxy_set*")),
            ],
        ),
        (
            manifests,
            vec![
                line("new", 5, None),
                line("old", 17, None),
                line("new", 18, Some("env")),
            ],
        ),
    ] {
        let [old, new] = ["CANARYold", "CANARYnew"].map(|secret| text.replace("CANARY", secret));
        let sandbox = Sandbox::with_files(&[("old", &old), ("new", &new)]);
        let arguments = "new --against old --rate 20/s --concurrency 4 --verbose";
        for format in ["", "--json"] {
            let (code, output, errors) = sandbox.lbsim(&format!("{arguments} {format}"));
            assert_eq!(code, 0, "{errors}");
            assert!(!(errors + &output).contains("CANARY"), "{output}");
            if format == "--json" {
                let document: Value = serde_json::from_str(&output).expect("JSON");
                let lines = document["unsimulated_lines"].as_array().expect("lines");
                let is_listed = |line: &Value| {
                    let keys = ["file", "line", "directive"];
                    lines
                        .iter()
                        .any(|it| keys.iter().all(|key| it[key] == line[key]))
                };
                assert!(expected.iter().all(is_listed), "{lines:?}");
            }
        }
    }
}
