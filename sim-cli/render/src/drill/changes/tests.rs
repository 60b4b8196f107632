//! Each system accepts what the drill advises.

use std::fs;
use std::io::{Read, Write};
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::path::Path;
use std::process::Command;
use std::thread::{scope, sleep};
use std::time::Duration;

use lbsim_import::proxy::{self, edit::Configured};
use saphyr::{LoadableYamlNode, Yaml};
use sim_core::config::Scenario;
use sim_core::document::tables::built_in;
use toml::Table;

use super::{CHANGES, Change, Condition, Placeholder, entries};
use crate::drill::fleet::Fleet;
use crate::drill::judge::Objective;
use crate::drill::search::{Search, Simulate};
use crate::drill::summary::{edits, steps};
use lbsim_analysis::scenario::{Overrides, parse};

const FILES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/src/drill/changes/proxies");

/// Programs that judge a file, which comes last. Traefik can only be started with it.
const JUDGES: [(&str, &str); 5] = [
    ("haproxy", "haproxy -dW -c -f haproxy.cfg"),
    ("nginx", "nginx -t -p . -c nginx.conf"),
    (
        "envoy",
        "envoy --mode validate --log-level error -c envoy.yaml",
    ),
    ("caddy", "caddy validate --config Caddyfile"),
    (
        "traefik",
        "traefik --api.insecure --entryPoints.web.address=127.0.0.1:0 --log.noColor --providers.file.filename=dynamic.yaml",
    ),
];
/// A tenth of a second each.
const TRIES: usize = 300;

/// The changes of a system, and every pair that a drill may combine.
///
/// Changes that only tune an existing health check are incomplete without it. The change that adds
/// such a check has the same keys.
fn joined(system: &str) -> Vec<Change> {
    let entries = entries(system, 6).into_iter();
    let complete = entries.filter(|entry| !entry.needs.contains(&Condition::Checks));
    let own: Vec<Change> = complete.map(|entry| entry.change).collect();
    let pairs = own
        .iter()
        .zip(1..)
        .flat_map(|(one, next)| own[next..].iter().filter_map(|other| one.and(other)));
    own.iter().cloned().chain(pairs).collect()
}

/// The file of a system with all these changes.
fn filled(template: &str, changes: &[Change]) -> String {
    let spot = |line: &str, change: &Change| {
        let spot = line.rsplit_once("# ").map(|(_, spot)| spot);
        let indent = &line[..line.len() - line.trim_start().len()];
        let lines = change.lines.iter().filter(|line| Some(&*line.spot) == spot);
        let lines = lines.map(|line| format!("{indent}{}\n", line.text));
        let lines: String = lines.collect();
        if lines.is_empty() {
            format!("{line}\n")
        } else {
            lines
        }
    };
    let each = |(number, change): (usize, &Change), text: &str| {
        let lines = text.lines().map(|line| spot(line, change));
        lines
            .collect::<String>()
            .replace("NUMBER", &number.to_string())
    };
    let parts = template
        .split("# each\n")
        .enumerate()
        .map(|(part, text)| match part % 2 {
            0 => text.to_owned(),
            _ => changes
                .iter()
                .enumerate()
                .map(|change| each(change, text))
                .collect(),
        });
    parts.collect()
}

/// What the program says against a file with these changes.
fn problem(command: &str, folder: &Path, changes: usize) -> Option<String> {
    let mut words = command.split(' ');
    let mut judge = Command::new(words.next().expect("a program"));
    judge.args(words).current_dir(folder);
    if command.starts_with("traefik") {
        return problem_of_traefik(judge, folder, changes);
    }
    let output = judge.output().expect("started");
    let told = [output.stdout, output.stderr].concat();
    (!output.status.success()).then(|| String::from_utf8_lossy(&told).into_owned())
}

/// It logs what it refuses, and lists what it has accepted.
fn problem_of_traefik(mut traefik: Command, folder: &Path, changes: usize) -> Option<String> {
    let free = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).expect("a port");
    let address = free.local_addr().expect("an address");
    drop(free);
    traefik.arg(format!("--entryPoints.traefik.address={address}"));
    let log = folder.join("log");
    let file = fs::File::create(&log).expect("a log");
    traefik
        .stdout(file.try_clone().expect("a log"))
        .stderr(file);
    let mut running = traefik.spawn().expect("started");
    let routes = || {
        let (mut stream, mut answer) = (TcpStream::connect(address).ok()?, String::new());
        stream
            .write_all(b"GET /api/rawdata HTTP/1.0\r\n\r\n")
            .ok()?;
        stream.read_to_string(&mut answer).ok()?;
        Some(answer.matches("\"rule\":\"Path(").count())
    };
    let judged = (0..TRIES).find_map(|_| {
        sleep(Duration::from_millis(100));
        let is_loaded = routes() == Some(changes);
        let is_over = running.try_wait().expect("a process").is_some();
        let log = fs::read_to_string(&log).expect("a log");
        let is_refused = is_over || log.contains(" ERR ");
        (is_loaded || is_refused).then(|| is_refused.then_some(log))
    });
    running.kill().and_then(|()| running.wait()).expect("ended");
    judged.unwrap_or_else(|| Some("it loads nothing".to_owned()))
}

/// Names the changes that a program refuses: in most cases it is asked once.
fn refused(system: &str, command: &str, changes: &[Change]) -> Vec<String> {
    let folder = tempfile::tempdir().expect("a folder");
    let file = command.rsplit([' ', '=']).next().expect("a file");
    let template = fs::read_to_string(Path::new(FILES).join(file)).expect(file);
    for (place, _) in CHANGES[system].as_table().expect("places") {
        assert!(
            template.contains(&format!("# {place}\n")),
            "{file} has no line `# {place}`"
        );
    }
    fs::write(folder.path().join(file), filled(&template, changes)).expect(file);
    match (problem(command, folder.path(), changes.len()), changes) {
        (None, _) => Vec::new(),
        (Some(problem), [change]) => vec![format!("{}: {problem}", change.line)],
        (Some(_), _) => {
            let halves = changes.split_at(changes.len() / 2);
            [halves.0, halves.1]
                .map(|half| refused(system, command, half))
                .concat()
        }
    }
}

/// `cargo xtask proxies` installs the programs and asks for it.
#[test]
fn proxies_accept_all_changes() {
    if std::env::var_os("LBSIM_PROXIES").is_none() {
        return;
    }
    scope(|scope| {
        let judges = JUDGES.map(|(system, command)| {
            let mut changes = joined(system);
            for line in changes.iter_mut().flat_map(|change| &mut change.lines) {
                line.text = line
                    .text
                    .replace(Placeholder::HealthCheckPath.token(), "/up");
            }
            scope.spawn(move || refused(system, command, &changes))
        });
        let refused = judges.map(|judge| judge.join().expect("judged")).concat();
        assert!(refused.is_empty(), "{}", refused.join("\n"));
    });
}

/// A health check that is pasted with its placeholder must not reach production.
#[test]
fn proxies_reject_placeholders() {
    if std::env::var_os("LBSIM_PROXIES").is_none() {
        return;
    }
    for (system, command) in JUDGES {
        let changes = entries(system, 6).into_iter().map(|entry| entry.change);
        for change in changes.filter(has_placeholder) {
            let refusals = refused(system, command, std::slice::from_ref(&change));
            assert_eq!(refusals.len(), 1, "{system} accepts {}", change.line);
        }
    }
}

pub fn has_placeholder(change: &Change) -> bool {
    change
        .lines
        .iter()
        .any(|line| line.placeholders().next().is_some())
}

#[test]
fn combined_changes_share_equal_settings_and_conflict_on_different_ones() {
    let change = |text: &str| {
        let mut all = entries("nginx", 6).into_iter().map(|entry| entry.change);
        all.find(|change| change.line.starts_with(text))
            .expect(text)
    };
    let with_max_fails = |text: &str| change(text).and(&change("max_fails=0")).expect(text);
    let both = with_max_fails("least_conn").and(&with_max_fails("proxy_connect_timeout"));
    let name = both.map(|both| both.line);
    assert_eq!(
        name.as_deref(),
        Some("least_conn;  +  max_fails=0  +  proxy_connect_timeout 1s;")
    );
    assert_eq!(change("least_conn").and(&change("random two")), None);
    assert_eq!(
        with_max_fails("least_conn").and(&change("max_fails=0")),
        None
    );
}

#[test]
fn companions_are_changes_of_the_same_system() {
    for system in CHANGES.keys() {
        let entries = entries(system, 6);
        for name in entries.iter().flat_map(|entry| &entry.with) {
            assert!(
                entries.iter().any(|entry| entry.change.line == *name),
                "{system}: {name}"
            );
        }
    }
}

/// Lines that the drill tries for a fleet, and its accidents.
fn drilled(toml: &str) -> [Vec<String>; 2] {
    let read = |overrides: &Overrides| parse(toml, overrides, &|_| Err(String::new()), &|_| None);
    let simulate: &Simulate<'_> = &|_| Err(String::new().into());
    let fleet = Fleet::new(toml, &[], &read, simulate).expect(toml);
    let search = Search {
        fleet: &fleet,
        objective: Objective::default(),
    };
    let lines = search
        .candidates()
        .into_iter()
        .map(|change| change.line)
        .collect();
    [
        lines,
        fleet
            .accidents
            .iter()
            .map(|accident| accident.name.clone())
            .collect(),
    ]
}

fn tried(toml: &str) -> Vec<String> {
    let [lines, _] = drilled(toml);
    lines
}

#[test]
fn each_fleet_has_accidents_and_lines_also_together() {
    let [lines, accidents] = drilled(include_str!("../../../../../data/scenarios/hiccup.toml"));
    for line in [
        "database: policy = \"lowest_latency\"",
        "workload.retries.max = 0  +  service: workload.retries.max = 0",
        "service: workload.retries.max = 0  +  database: workload.retries.max = 0",
        "workload.retries.budget = 0.1  +  service: workload.retries.budget = 0.1  +  database: workload.retries.budget = 0.1",
    ] {
        assert!(lines.iter().any(|own| own == line), "{line}: {lines:#?}");
    }
    assert!(
        !lines
            .iter()
            .any(|line| line == "database: workload.retries.max = 2")
    );
    // A pool that is there keeps its size.
    let lines = tried(include_str!("../../../../../data/scenarios/database.toml"));
    let pool = "shop: at most 10 calls at once, and others fail without waiting";
    assert!(lines.iter().any(|line| line == pool), "{lines:#?}");
    let of_one_server = lines
        .iter()
        .filter_map(|line| line.strip_prefix("postgres: "));
    assert!(
        of_one_server
            .clone()
            .all(|line| line.starts_with("workload.")),
        "{lines:#?}"
    );
    assert!(of_one_server.count() > 0);
    for name in [
        "after database has stood still for 10 s",
        "a server of service hangs",
    ] {
        assert!(
            accidents.iter().any(|own| own == name),
            "{name}: {accidents:#?}"
        );
    }
}

/// What an accident sets of the clients is not a setting of the system.
#[test]
fn a_real_router_meets_a_hot_key_and_the_loss_of_a_decoder() {
    let fleet = include_str!("../../../../../data/scenarios/slow-replicas.toml");
    let [_, accidents] = drilled(&format!("prefill_servers = 2\n{fleet}"));
    for name in ["one key gets four in ten requests", "a decode server hangs"] {
        assert!(
            accidents.iter().any(|own| own == name),
            "{name}: {accidents:#?}"
        );
    }
}

/// Goal: the settings of each line are possible under its system, and only those of today's policy change nothing.
#[test]
fn lines_are_tried_where_they_change_anything() {
    let fleet = |nodes: &str, servers: &str| {
        format!(
            "name = 'shop'\nduration = '9s'\nnodes.count = {nodes}\nworkload.arrivals.poisson.rate = '50%'\nworkload.keys.uniform.count = 9\n\
             max_connections = 50\n\
             servers = [{{ count = {servers}, capacity = 4, service.constant.mean = '9ms', liveness.interval = '9s', autoscale = {{ target = '70%', max = 8, up.servers = 1 }} }}]\n"
        )
    };
    let [plain, zones] = [
        fleet("2", "6"),
        fleet("{ a = 1, b = 1 }", "{ a = 3, b = 3 }"),
    ];
    for system in CHANGES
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
        let tried =
            variants.map(|fleet| tried(&fleet.replace("capacity", &format!("{hook}capacity"))));
        let tried = tried.concat();
        let mut all = entries(system, 6);
        all.retain(|entry| !entry.needs.contains(&Condition::Dependencies));
        let names = all.into_iter().map(|entry| entry.change.line);
        let untried: Vec<String> = names
            .filter(|name| !tried.iter().any(|line| line.starts_with(name)))
            .collect();
        assert!(untried.len() < 2, "{system}: {untried:?}");
    }
    let repeats = |timeout: &str| {
        let lines = tried(&format!(
            "{plain}[policy.envoy]\nworkload.timeout = '{timeout}'"
        ));
        lines
            .iter()
            .any(|line| line.contains("per_try_timeout: 5s"))
    };
    assert_eq!(["3s", "5s", "6s"].map(repeats), [false, false, true]);
}

/// A configuration file, and some of the steps that a drill must print for it.
#[derive(serde::Deserialize)]
struct EditCase {
    name: String,
    text: String,
    steps: Vec<String>,
}

/// Changes whose import differs slightly: it has no retry delay instead of 1 µs, and it also
/// shortens the wait in the queue.
const NEARLY: [&str; 2] = ["option redispatch", "timeout connect"];

/// What today's load balancers of a configuration do, or do with a change; and the changes that a drill tries.
pub fn meant(file: &str, change: Option<&Change>) -> (Scenario, Vec<Change>) {
    let fleets = proxy::read(file).expect("a configuration").expect(file);
    let toml = proxy::imported(&fleets, None).expect(file).scenario();
    let read = |overrides: &Overrides| parse(&toml, overrides, &|_| Err(String::new()), &|_| None);
    let simulate: &Simulate<'_> = &|_| Err(String::new().into());
    let fleet = Fleet::new(&toml, &[], &read, simulate).expect(file);
    let changes = [change.unwrap_or(&fleet.today).clone()];
    let scenario = fleet
        .scenario(&fleet.accidents[0], &changes)
        .expect(file)
        .nameless(0);
    let search = Search {
        fleet: &fleet,
        objective: Objective::default(),
    };
    (
        scenario,
        if change.is_none() {
            search.candidates()
        } else {
            Vec::new()
        },
    )
}

/// Goal: who makes the edits that a drill names has the load balancer that it has simulated.
#[test]
fn finished_lines_mean_what_was_simulated() {
    let mut wrong = Vec::new();
    for EditCase {
        name,
        text,
        steps: expected,
    } in &built_in(include_str!("edits.toml"), "case")
    {
        let (today, changes) = meant(text, None);
        let file = Configured::new(name.to_owned(), text, &today.name).expect(name);
        let mut told = String::new();
        for change in changes.iter().filter(|change| change.hazard.is_none()) {
            told.extend(steps(Some(&file), change).iter().map(|step| step.text("")));
            let Some(edits) = edits(Some(&file), change) else {
                continue;
            };
            let [edited, simulated] = [meant(&file.with(&edits), None), meant(text, Some(change))]
                .map(|(own, _)| format!("{:#?}", (own.balancer(0), &own.servers, &own.policies)));
            let differ = edited
                .lines()
                .zip(simulated.lines())
                .find(|(one, other)| one != other);
            let differ = differ.filter(|_| !NEARLY.iter().any(|own| change.line.contains(own)));
            wrong.extend(differ.map(|lines| format!("{name}, {}: {lines:?}", change.line)));
        }
        let missing = expected
            .iter()
            .filter(|part| !told.contains(part.trim_end()));
        wrong.extend(missing.map(|part| format!("{part}\nis not in\n{told}")));
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn connections_have_a_line_and_an_accident_where_they_matter() {
    let fleet = |policy: &str, more: &str| {
        let [lines, accidents] = drilled(&format!(
            "name = 'shop'\nduration = '9s'\npolicy = '{policy}'\nworkload.arrivals.poisson.rate = '50%'\n\
             servers = [{{ count = 6, capacity = 4, service.constant.mean = '9ms'{more}"
        ));
        [lines, accidents].concat().join("\n")
    };
    for (policy, more, text) in [
        ("istio", " }]\nmax_connections = 50", "maxConnections"),
        (
            "kubernetes",
            ", handshake = '9ms' }]",
            "all clients connect again",
        ),
    ] {
        assert!(
            fleet(policy, more).contains(text) && !fleet(policy, " }]").contains(text),
            "{text}"
        );
    }
}

/// JSON is YAML too.
#[test]
fn fragments_have_the_syntax_of_their_system() {
    for system in CHANGES
        .keys()
        .filter(|own| JUDGES.iter().all(|(other, _)| own != other))
    {
        for change in joined(system) {
            for lines in change.places() {
                let place = &lines[0].place;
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
                assert_eq!(problem, None, "{system}, {place}:\n{text}");
            }
        }
    }
}
