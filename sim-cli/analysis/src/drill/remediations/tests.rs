//! Checks the catalog: that real proxies accept its changes, and that each change is tried where it
//! applies.

use std::fs;
use std::io::{Read, Write};
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::path::Path;
use std::process::Command;
use std::thread::{scope, sleep};
use std::time::Duration;

use saphyr::{LoadableYamlNode, Yaml};

use super::*;
use crate::drill::change::Placeholder;
use crate::drill::fixtures::{changes_for, with_scenario};

/// The directory with a configuration template for each proxy in [`VALIDATORS`].
const TEMPLATES: &str = concat!(
    env!("CARGO_MANIFEST_DIR"),
    "/src/drill/remediations/proxies"
);

/// For each proxy, the command that validates a configuration. It ends with the name of the file.
/// Traefik has no validation mode and has to be started.
const VALIDATORS: [(&str, &str); 5] = [
    ("haproxy", "haproxy -dW -c -f haproxy.cfg"),
    ("nginx", "nginx -t -p . -c nginx.conf"),
    (
        "envoy",
        "envoy --mode validate --log-level error -c envoy.yaml",
    ),
    ("caddy", "caddy validate --config Caddyfile"),
    (
        "traefik",
        "traefik --api.insecure --entryPoints.web.address=127.0.0.1:0 --log.noColor \
         --providers.file.filename=dynamic.yaml",
    ),
];
/// How often Traefik is polled, at intervals of 100 ms, until it has loaded its configuration.
const MAX_POLLS: usize = 300;

/// Returns the catalog entries of `system` for a fleet of six servers.
fn entries(system: &str) -> Vec<Remediation> {
    catalog(system, &[Variable::new("{twice}", 12)])
}

/// Returns the changes of a system, and every pair that a drill may combine.
///
/// Changes that only tune an existing health check are left out, because they are incomplete
/// without it. The change that adds such a check has the same keys.
fn singles_and_pairs(system: &str) -> Vec<Change> {
    let singles: Vec<Change> = entries(system)
        .into_iter()
        .filter(|entry| !entry.needs.contains(&Condition::Checks))
        .map(|entry| entry.change)
        .collect();
    let mut changes = singles.clone();
    for (index, first) in singles.iter().enumerate() {
        let later = singles[index + 1..].iter();
        changes.extend(later.filter_map(|second| first.combine(second)));
    }
    changes
}

/// Builds a configuration with one backend for each change. The header of `proxies/haproxy.cfg`
/// describes the template syntax.
fn fill_template(template: &str, changes: &[Change]) -> String {
    let fill_line = |line: &str, change: &Change| {
        let section = line.rsplit_once("# ").map(|(_, section)| section);
        let indent = &line[..line.len() - line.trim_start().len()];
        let directives: Vec<String> = change
            .directives
            .iter()
            .filter(|directive| Some(&*directive.section) == section)
            .map(|directive| format!("{indent}{}\n", directive.text))
            .collect();
        if directives.is_empty() {
            format!("{line}\n")
        } else {
            directives.concat()
        }
    };
    let mut file = String::new();
    for (index, part) in template.split("# each\n").enumerate() {
        let is_repeated = index % 2 == 1;
        if !is_repeated {
            file += part;
            continue;
        }
        for (number, change) in changes.iter().enumerate() {
            let filled: String = part.lines().map(|line| fill_line(line, change)).collect();
            file += &filled.replace("NUMBER", &number.to_string());
        }
    }
    file
}

/// Runs a validation command in `directory`, and returns its output if it rejects the file.
fn validation_error(command: &str, directory: &Path, change_count: usize) -> Option<String> {
    let mut words = command.split(' ');
    let mut validator = Command::new(words.next().expect("a program"));
    validator.args(words).current_dir(directory);
    if command.starts_with("traefik") {
        return traefik_error(validator, directory, change_count);
    }
    let output = validator.output().expect("the proxy is installed");
    let messages = [output.stdout, output.stderr].concat();
    (!output.status.success()).then(|| String::from_utf8_lossy(&messages).into_owned())
}

/// Starts Traefik and waits until its API lists one route for each change. Returns its log if it
/// reports an error instead.
fn traefik_error(mut traefik: Command, directory: &Path, change_count: usize) -> Option<String> {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).expect("a port");
    let address = listener.local_addr().expect("an address");
    drop(listener);
    traefik.arg(format!("--entryPoints.traefik.address={address}"));
    let log = directory.join("log");
    let file = fs::File::create(&log).expect("a log");
    traefik
        .stdout(file.try_clone().expect("a log"))
        .stderr(file);
    let mut running = traefik.spawn().expect("started");
    let routes = || {
        let (mut stream, mut response) = (TcpStream::connect(address).ok()?, String::new());
        stream
            .write_all(b"GET /api/rawdata HTTP/1.0\r\n\r\n")
            .ok()?;
        stream.read_to_string(&mut response).ok()?;
        Some(response.matches("\"rule\":\"Path(").count())
    };
    let verdict = (0..MAX_POLLS).find_map(|_| {
        sleep(Duration::from_millis(100));
        let is_loaded = routes() == Some(change_count);
        let has_exited = running.try_wait().expect("a process").is_some();
        let log = fs::read_to_string(&log).expect("a log");
        let is_rejected = has_exited || log.contains(" ERR ");
        (is_loaded || is_rejected).then(|| is_rejected.then_some(log))
    });
    running.kill().and_then(|()| running.wait()).expect("ended");
    verdict.unwrap_or_else(|| Some("it loads nothing".to_owned()))
}

/// Returns the changes that a proxy rejects, each with its error. All changes are validated in one
/// file, which is bisected if it is rejected.
fn rejected_changes(system: &str, command: &str, changes: &[Change]) -> Vec<String> {
    let directory = tempfile::tempdir().expect("a directory");
    let file = command.rsplit([' ', '=']).next().expect("a file");
    let template = fs::read_to_string(Path::new(TEMPLATES).join(file)).expect(file);
    for (section, _) in CATALOG[system].as_table().expect("sections") {
        assert!(
            template.contains(&format!("# {section}\n")),
            "{file} has no line `# {section}`"
        );
    }
    fs::write(
        directory.path().join(file),
        fill_template(&template, changes),
    )
    .expect(file);
    match (
        validation_error(command, directory.path(), changes.len()),
        changes,
    ) {
        (None, _) => Vec::new(),
        (Some(problem), [change]) => vec![format!("{}: {problem}", change.name)],
        (Some(_), _) => {
            let halves = changes.split_at(changes.len() / 2);
            [halves.0, halves.1]
                .map(|half| rejected_changes(system, command, half))
                .concat()
        }
    }
}

/// Runs only under `cargo xtask proxies`, which installs the proxies.
#[test]
fn proxies_accept_all_changes() {
    if std::env::var_os("LBSIM_PROXIES").is_none() {
        return;
    }
    scope(|scope| {
        let threads = VALIDATORS.map(|(system, command)| {
            let mut changes = singles_and_pairs(system);
            for line in changes.iter_mut().flat_map(|change| &mut change.directives) {
                line.text = line
                    .text
                    .replace(Placeholder::HealthCheckPath.token(), "/up");
            }
            scope.spawn(move || rejected_changes(system, command, &changes))
        });
        let rejected = threads
            .map(|thread| thread.join().expect("the validator thread ends"))
            .concat();
        assert!(rejected.is_empty(), "{}", rejected.join("\n"));
    });
}

/// A health check that is pasted with its placeholder must not reach production.
#[test]
fn proxies_reject_placeholders() {
    if std::env::var_os("LBSIM_PROXIES").is_none() {
        return;
    }
    for (system, command) in VALIDATORS {
        let changes = entries(system).into_iter().map(|entry| entry.change);
        for change in changes.filter(Change::has_placeholders) {
            let rejections = rejected_changes(system, command, std::slice::from_ref(&change));
            assert_eq!(rejections.len(), 1, "{system} accepts {}", change.name);
        }
    }
}

#[test]
fn combined_changes_share_equal_settings_and_conflict_on_different_ones() {
    let change = |text: &str| {
        let mut all = entries("nginx").into_iter().map(|entry| entry.change);
        all.find(|change| change.name.starts_with(text))
            .expect(text)
    };
    let with_max_fails = |text: &str| change(text).combine(&change("max_fails=0")).expect(text);
    let both = with_max_fails("least_conn").combine(&with_max_fails("proxy_connect_timeout"));
    let name = both.map(|both| both.name);
    assert_eq!(
        name.as_deref(),
        Some("least_conn;  +  max_fails=0  +  proxy_connect_timeout 1s;")
    );
    assert_eq!(change("least_conn").combine(&change("random two")), None);
    assert_eq!(
        with_max_fails("least_conn").combine(&change("max_fails=0")),
        None
    );
}

#[test]
fn companions_are_changes_of_the_same_system() {
    for system in CATALOG.keys() {
        let entries = entries(system);
        for name in entries.iter().flat_map(|entry| &entry.companions) {
            assert!(
                entries.iter().any(|entry| entry.change.name == *name),
                "{system}: {name}"
            );
        }
    }
}

/// Returns the names of the changes that apply to a scenario.
fn change_names(toml: &str) -> Vec<String> {
    let changes = changes_for(toml);
    changes.into_iter().map(|change| change.name).collect()
}

/// Returns the IDs of the failure tests that apply to a scenario.
fn test_ids(toml: &str) -> Vec<String> {
    with_scenario(toml, |target| {
        target.tests().map(|test| test.id.clone()).collect()
    })
}

#[test]
fn each_tier_gets_tests_and_changes_and_some_changes_span_tiers() {
    let three_tiers = include_str!("../../../../../data/scenarios/hiccup.toml");
    let (lines, tests) = (change_names(three_tiers), test_ids(three_tiers));
    for line in [
        "database: policy = \"lowest_latency\"",
        "workload.retries.max = 0  +  service: workload.retries.max = 0",
        "service: workload.retries.max = 0  +  database: workload.retries.max = 0",
        "workload.retries.budget = 0.1  +  service: workload.retries.budget = 0.1  +  database: workload.retries.budget = 0.1",
    ] {
        assert!(lines.contains(&line.to_owned()), "{line}: {lines:#?}");
    }
    assert!(
        !lines
            .iter()
            .any(|line| line == "database: workload.retries.max = 2")
    );
    // An existing limit on calls keeps its value.
    let lines = change_names(include_str!("../../../../../data/scenarios/database.toml"));
    let pool =
        "shop: a limit of 10 concurrent calls, with further calls rejected instead of queued";
    assert!(lines.iter().any(|line| line == pool), "{lines:#?}");
    let for_single_server = lines
        .iter()
        .filter_map(|line| line.strip_prefix("postgres: "));
    assert!(
        for_single_server
            .clone()
            .all(|line| line.starts_with("workload.")),
        "{lines:#?}"
    );
    assert!(for_single_server.count() > 0);
    for name in ["database/stall", "service/server-hang"] {
        assert!(tests.contains(&name.to_owned()), "{name}: {tests:#?}");
    }
}

/// The request keys that a test overrides belong to the clients, and must not be treated as a
/// setting of the proxy.
#[test]
fn a_real_proxy_is_tested_with_a_hot_key_and_a_hanging_decoder() {
    let fleet = include_str!("../../../../../data/scenarios/slow-replicas.toml");
    let tests = test_ids(&format!("prefill_servers = 2\n{fleet}"));
    for name in ["hot-key", "decode-hang"] {
        assert!(tests.contains(&name.to_owned()), "{name}: {tests:#?}");
    }
}

/// The settings of each change must be valid for its system. Only the change that selects the
/// current policy may go untried.
#[test]
fn every_change_is_tried_for_some_fleet() {
    let fleet = |nodes: &str, servers: &str| {
        format!(
            "name = 'shop'\nduration = '9s'\nnodes.count = {nodes}\nworkload.arrivals.poisson.rate = '50%'\nworkload.keys.uniform.count = 9\n\
             max_connections = 50\n\
             servers = [{{ count = {servers}, concurrency = 4, service_time.constant.mean = '9ms', liveness.interval = '9s', autoscale = {{ target = '70%', max = 8, up.servers = 1 }} }}]\n"
        )
    };
    let [plain, zones] = [
        fleet("2", "6"),
        fleet("{ a = 1, b = 1 }", "{ a = 3, b = 3 }"),
    ];
    for system in CATALOG
        .keys()
        .filter(|system| !["lbsim", "caller"].contains(&&***system))
    {
        let (policy, hook) = match &**system {
            "pods" => ("kubernetes", ""),
            "ingress_nginx" => ("nginx", "pre_stop = '0s', "),
            system => (system, ""),
        };
        let variants = [
            format!("{plain}policy = '{policy}'"),
            format!("{zones}policy = '{policy}'"),
            format!("{plain}policy.{policy}.plain = true"),
            format!("{plain}policy.{policy}.health_checks = {{ interval = '9s' }}"),
        ];
        let tried = variants.map(|fleet| {
            change_names(&fleet.replace("concurrency", &format!("{hook}concurrency")))
        });
        let tried = tried.concat();
        let mut all = entries(system);
        all.retain(|entry| !entry.needs.contains(&Condition::Dependencies));
        let names = all.into_iter().map(|entry| entry.change.name);
        let untried: Vec<String> = names
            .filter(|name| !tried.iter().any(|line| line.starts_with(name)))
            .collect();
        assert!(untried.len() < 2, "{system}: {untried:?}");
    }
    // A timeout per attempt is only tried if it expires before the request's timeout.
    let tries_attempt_timeout = |timeout: &str| {
        let lines = change_names(&format!(
            "{plain}[policy.envoy]\nworkload.timeout = '{timeout}'"
        ));
        lines
            .iter()
            .any(|line| line.contains("per_try_timeout: 5s"))
    };
    assert_eq!(
        ["3s", "5s", "6s"].map(tries_attempt_timeout),
        [false, false, true]
    );
}

#[test]
fn a_policy_that_hashes_request_keys_is_not_replaced() {
    let switches_policy = |policy: &str| {
        let toml = format!(
            "name = 'shop'\nduration = '9s'\npolicy = '{policy}'\n\
             workload = {{ arrivals.poisson.rate = '50%', keys.uniform.count = 9 }}\n\
             servers = [{{ count = 6, concurrency = 4, service_time.constant.mean = '9ms' }}]"
        );
        let changes = changes_for(&toml);
        changes.iter().any(|change| change.new_policy().is_some())
    };
    assert!(switches_policy("envoy_round_robin"));
    assert!(!switches_policy("envoy_ring_hash"));
}

#[test]
fn connection_limits_and_handshakes_add_a_change_and_a_test() {
    let names = |policy: &str, ending: &str| {
        let toml = format!(
            "name = 'shop'\nduration = '9s'\npolicy = '{policy}'\n\
             workload.arrivals.poisson.rate = '50%'\n\
             servers = [{{ count = 6, concurrency = 4, service_time.constant.mean = '9ms'{ending}"
        );
        [change_names(&toml), test_ids(&toml)].concat().join("\n")
    };
    for (policy, ending, expected) in [
        ("istio", " }]\nmax_connections = 50", "maxConnections"),
        ("kubernetes", ", handshake = '9ms' }]", "reconnect-storm"),
    ] {
        assert!(names(policy, ending).contains(expected), "{expected}");
        assert!(!names(policy, " }]").contains(expected), "{expected}");
    }
}

/// Covers the systems that have no validator. Their directives are TOML, YAML, or JSON, which is
/// also valid YAML.
#[test]
fn directives_have_the_syntax_of_their_system() {
    for system in CATALOG
        .keys()
        .filter(|system| VALIDATORS.iter().all(|(validated, _)| system != validated))
    {
        for change in singles_and_pairs(system) {
            for lines in change.directives_by_location() {
                let location = &lines[0].location;
                let text = lines
                    .iter()
                    .map(|line| &*line.text)
                    .collect::<Vec<_>>()
                    .join("\n");
                let problem = match &system[..] {
                    "lbsim" => text.parse::<Table>().err().map(|error| error.to_string()),
                    _ => Yaml::load_from_str(&text)
                        .err()
                        .map(|error| error.to_string()),
                };
                assert_eq!(problem, None, "{system}, {location}:\n{text}");
            }
        }
    }
}
