//! Cells of `data/calibration` on a real proxy, before the bench of `lbsim prove`: `cargo xtask calibrate haproxy`.

use std::path::Path;
use std::sync::LazyLock;
use std::sync::atomic::AtomicBool;

use lbsim_import::proxy::Fleet;
use lbsim_prove::{Copied, File, Places, Program, Proof, Run, System, Trial, system, version};
use sim_core::base::time::{MILLISECOND, Nanos};
use sim_core::config::Scenario;
use sim_core::config::fault_schedule::Change;
use sim_core::config::setup::Setup;
use sim_core::model::arrivals::TraceRecord;
use sim_core::model::result::Outcome;
use toml::{Table, Value};

/// The proxy that takes the place of lbsim.
pub static REAL: LazyLock<Option<String>> = LazyLock::new(|| std::env::var("LBSIM_REAL").ok());

static PROGRAMS: LazyLock<Table> = LazyLock::new(|| {
    include_str!("../../data/calibration/programs.toml")
        .parse()
        .expect("TOML")
});

/// Where the second proxy of a chain listens.
const BEHIND: &str = "127.77.254.1";

/// Whether that proxy is in a cell, whose name has one of the words of `LBSIM_CASE` between commas.
pub fn is_meant(name: &str, cell: &Value) -> bool {
    let words = std::env::var("LBSIM_CASE").unwrap_or_default();
    let mut proxies = [Some(cell), cell.get("front")].into_iter().flatten();
    proxies.any(|own| own["proxy"].as_str() == REAL.as_deref())
        && words.split(',').any(|word| name.contains(word))
}

/// Metrics of a run of a cell of a file. It prints them as a row behind `label`. NaN: not measured.
pub fn measure(
    (file, cell): (&Table, &Value),
    scenario: &Scenario,
    trace: &[TraceRecord],
    (label, metrics): (&str, &[&str]),
) -> Vec<f64> {
    let own = &PROGRAMS[text(cell, "proxy")];
    let is_untrue = |name: &&str| name.starts_with("latency") && own.get("adds_latency").is_some();
    if metrics.iter().all(is_untrue) {
        println!("{label}: latencies cannot be measured");
        return vec![f64::NAN; metrics.len()];
    }
    let mut scenario = scenario.clone();
    if let Some(behind) = scenario.behind.pop() {
        (scenario.servers, scenario.faults) = (behind.scenario.servers, behind.scenario.faults);
    }
    // lbsim has a load balancer for each thread.
    if cell.get("threads").is_some() || cell.get("front").is_some() {
        scenario.nodes.count = 1;
    }
    let setup = Setup::new(&scenario.under(0), 0, 0);
    let weights = scenario
        .servers
        .iter()
        .flat_map(|own| (0..own.count).map(|_| own.weight));
    let servers = weights
        .enumerate()
        .map(|(i, weight)| (format!("<{i}>"), "<theirs>", weight));
    let mut all = vec![program(file, cell, &servers.collect::<Vec<_>>())];
    if let Some(front) = cell.get("front") {
        all[0].1 = all[0].1.replace("<host>", BEHIND);
        all.push(program(file, front, &[(BEHIND.to_owned(), "<port>", 1.0)]));
    }
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("data/calibration");
    let path = own.get("path").map(|_| folder.join(text(own, "path")));
    let (path, fleet) = (path.as_deref(), &Fleet::default());
    let programs = all.iter().map(|(system, text)| Program {
        system,
        path,
        file: File { text, fleet },
    });
    let proof = Proof {
        programs: &programs.collect::<Vec<_>>(),
        trials: vec![Trial::new(&scenario, 0, trace, Vec::new())],
        stop: &AtomicBool::new(false),
        told: &|_| {},
    };
    let run = lbsim_prove::run(&proof).expect(label).runs.remove(0);
    let found: Vec<f64> = metrics
        .iter()
        .map(|name| {
            if is_untrue(name) {
                f64::NAN
            } else {
                metric(name, &run, own, &setup)
            }
        })
        .collect();
    let row = found
        .iter()
        .map(|value| ((value * 1e3).round() / 1e3).to_string());
    let versions = all
        .iter()
        .map(|(system, _)| version(system, path).expect("a version"));
    let [row, versions] = [
        row.collect::<Vec<_>>().join(","),
        versions.collect::<Vec<_>>().join(" behind "),
    ];
    println!(
        "{label},{row},{versions}  # requests came {:.1} ms late",
        run.late_ms()
    );
    found
}

fn text<'t>(table: &'t Value, key: &str) -> &'t str {
    table.get(key).and_then(Value::as_str).unwrap_or_default()
}

/// The proxy of a cell and its configuration, before servers with these hosts, ports and weights.
fn program(file: &Table, cell: &Value, servers: &[(String, &str, f64)]) -> (System, String) {
    let name = text(cell, "proxy");
    let own = &PROGRAMS[name];
    let each = servers.iter().map(|(ip, port, weight)| {
        let each = text(own, "each")
            .replace("<ip>", ip)
            .replace("<number>", port);
        each.replace("<weight>", &weight.to_string())
    });
    let each = each.collect::<Vec<_>>().join("\n");
    let usual = file.get("usual").and_then(|usual| usual.get(name));
    let said = ["lines", "route", "server", "transport", "usual"].map(|key| {
        let table = usual.filter(|_| cell.get(key).is_none()).unwrap_or(cell);
        (key, text(table, key))
    });
    let mut configuration = text(own, "configuration").to_owned();
    for (key, value) in [("servers", &*each)].into_iter().chain(said) {
        let mark = format!("<{key}>");
        let line = configuration
            .lines()
            .find(|line| line.contains(&mark))
            .unwrap_or_default();
        let indent = format!("\n{}", &line[..line.len() - line.trim_start().len()]);
        configuration = configuration.replace(&mark, &value.replace('\n', &indent));
    }
    let grpc = System {
        name: "grpc",
        title: "gRPC",
        file: "grpc",
        version: "grpc --version",
        run: "",
        copy,
    };
    let mut system = System {
        copy,
        ..*system(name).unwrap_or(&grpc)
    };
    if own.get("run").is_some() {
        let threads = cell
            .get("threads")
            .map_or_else(|| "1".to_owned(), Value::to_string);
        system.run = text(own, "run").replace("<threads>", &threads).leak();
    }
    (system, configuration)
}

#[expect(clippy::unnecessary_wraps, reason = "other copies can fail")]
fn copy(file: File<'_>, places: &Places<'_>) -> Result<Copied, String> {
    let mut text = file
        .text
        .replace("<host>", &places.balancer.ip().to_string());
    text = text.replace("<port>", &places.balancer.port().to_string());
    for (i, server) in places.servers.iter().enumerate() {
        text = text.replace(&format!("<{i}>"), &server.ip().to_string());
        text = text.replace("<theirs>", &server.port().to_string());
    }
    Ok(Copied {
        text,
        ..Copied::default()
    })
}

/// As lbsim has it, or as the files of cells do.
fn metric(name: &str, run: &Run, program: &Value, setup: &Setup) -> f64 {
    let ms = |ns: Nanos| ns as f64 / MILLISECOND as f64;
    let count = |outcome| run.counts.of(outcome) as f64;
    if let Some(percent) = name.strip_prefix("latency_ms_p") {
        return ms(run.took_ns[run.took_ns.len() * percent.parse::<usize>().expect(name) / 100]);
    }
    match name {
        "latency_ms_mean" => ms(run.took_ns.iter().sum()) / run.took_ns.len() as f64,
        "lost" => count(Outcome::Lost),
        "refused" => count(Outcome::Refused),
        "timed_out" => count(Outcome::TimedOut),
        "failed" => count(Outcome::Failed),
        "failed_percent" => 100.0 * run.failed(),
        "requests" => run.served as f64 / run.counts.arrived as f64,
        "retried_total" => run
            .log
            .iter()
            .filter_map(|(_, line)| retries(line))
            .sum::<usize>() as f64,
        "detection_ms_max" => ms(noticed_ns(run, program.get("out"), setup, |own| {
            matches!(own, Change::Crash(_))
        })),
        "recovery_ms_max" => ms(noticed_ns(run, program.get("back"), setup, |own| {
            own == Change::Recover
        })),
        _ => panic!("{name} cannot be measured"),
    }
}

/// Of a request, by its line in the log of HAProxy, Envoy or NGINX.
fn retries(line: &str) -> Option<usize> {
    match line.split_once(' ')? {
        ("retries", count) => count.parse().ok(),
        ("attempts", count) => count.parse::<usize>().ok()?.checked_sub(1),
        ("tried", servers) => Some(servers.matches(',').count()),
        _ => None,
    }
}

/// The longest time from such a change of a server to the first line about it with one of these words.
fn noticed_ns(
    run: &Run,
    words: Option<&Value>,
    setup: &Setup,
    is_meant: fn(Change) -> bool,
) -> Nanos {
    let words = words
        .and_then(Value::as_array)
        .into_iter()
        .flatten()
        .filter_map(Value::as_str);
    let lines = run
        .log
        .iter()
        .filter(|(_, line)| words.clone().any(|word| line.contains(word)));
    let told = lines.filter_map(|(at_ns, line)| {
        let (_, rest) = line.split_once("127.77.0.")?;
        let number: u32 = rest
            .split(|c: char| !c.is_ascii_digit())
            .next()?
            .parse()
            .ok()?;
        Some((number - 1, *at_ns))
    });
    let told: Vec<(u32, Nanos)> = told.collect();
    let changes = setup.plan.servers.iter().filter(|own| is_meant(own.change));
    let changes = changes
        .flat_map(|own| (own.first..own.end).map(|id| (id, own.quantum * setup.ticks.quantum_ns)));
    let after = |(id, at_ns)| {
        told.iter()
            .filter(|own| own.0 == id)
            .find_map(|own| own.1.checked_sub(at_ns))
    };
    changes.filter_map(after).max().unwrap_or(0)
}
