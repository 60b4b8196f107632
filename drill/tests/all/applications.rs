//! Compares forecasts with measurements of real application servers, and checks the table of the
//! accuracy page. lbsim gets only the log of the normal traffic, the proxy's configuration, the CPU
//! utilization and the number of workers.

use std::fmt::Write as _;
use std::path::Path;

use lbsim_runner::study::Study;
use serde::Deserialize;
use serde_json::Value;

use crate::accuracy_page::{PAGE, assert_quoted, check_table, is_complete};
use crate::sandbox::{ROOT, Sandbox};

/// The directory with the logs, the configurations and the measurements.
const RECORDINGS: &str = "data/calibration/applications";
/// How far the estimated saturation may be from the measured one, unless the fleet shares a lock.
const SATURATION_TOLERANCE: f64 = 0.15;
/// The phases whose mean and p99 latency are compared, each with its traffic and its tolerance.
const PHASES: [(&str, f64, f64); 2] = [("x1", 1.0, 0.15), ("x1.6", 1.6, 0.1)];
/// How far the number of failed requests may be from the measured one: a number of requests or a
/// fraction, whichever is larger.
const FAILED_TOLERANCE: (f64, f64) = (2.0, 0.03);

/// The fleets that every test run checks. A campaign checks all of them.
const QUICK_FLEETS: [&str; 2] = ["sync-rr", "node"];

/// A recorded fleet.
struct Fleet {
    /// Its directory in [`RECORDINGS`].
    name: &'static str,
    title: &'static str,
    /// `None` for an event loop.
    workers: Option<u32>,
    /// Whether all servers wait for the same lock, which neither flag describes.
    has_shared_lock: bool,
}

const fn fleet(name: &'static str, title: &'static str, workers: Option<u32>) -> Fleet {
    Fleet {
        name,
        title,
        workers,
        has_shared_lock: false,
    }
}

const FLEETS: [Fleet; 14] = [
    fleet("sync-lc", "gunicorn, 4 workers, least connections", Some(4)),
    fleet("sync-rr", "gunicorn, 4 workers, round robin", Some(4)),
    fleet("threads", "gunicorn, 32 threads, CPU-bound", Some(32)),
    fleet("cpu-real", "gunicorn, 16 workers on one core", Some(16)),
    fleet("node", "Node.js, six servers", None),
    fleet("node-real", "Node.js, one server", None),
    fleet("quota-real", "Node.js, CPU limit of 250m", None),
    Fleet {
        has_shared_lock: true,
        ..fleet(
            "postgres",
            "gunicorn, 8 threads, PostgreSQL row lock",
            Some(8),
        )
    },
    fleet("jvm", "Java, 24 threads on one core", Some(24)),
    fleet("uvicorn-nginx", "uvicorn behind NGINX (held out)", None),
    fleet(
        "sync-nginx",
        "gunicorn, 9 workers, behind NGINX (held out)",
        Some(9),
    ),
    fleet("gthread-mixed", "gunicorn, 6 threads (held out)", Some(6)),
    fleet("node-rr", "Node.js, three servers (held out)", None),
    Fleet {
        has_shared_lock: true,
        ..fleet(
            "postgres-rr",
            "gunicorn, 16 threads, PostgreSQL row lock (held out)",
            Some(16),
        )
    },
];

/// A row of `measured.csv`.
#[derive(Deserialize)]
struct Measurement {
    fleet: String,
    phase: String,
    backends: f64,
    per_s: f64,
    failed: f64,
    mean_ms: f64,
    p99_ms: f64,
    cpu: Option<f64>,
}

impl Fleet {
    fn measurement(&self, phase: &str) -> Option<Measurement> {
        let reader = csv::Reader::from_path(format!("{ROOT}/{RECORDINGS}/measured.csv"));
        let rows = reader.expect("a file").into_deserialize::<Measurement>();
        rows.map(|row| row.expect("a row"))
            .find(|row| row.fleet == self.name && row.phase == phase)
    }

    /// Returns the highest throughput that was measured, in requests per second.
    fn saturation_per_s(&self) -> f64 {
        let closed_loop = self.measurement("sat").expect("measured");
        // If health checks failed under overload, the closed loop ran on fewer servers.
        if closed_loop.failed > 5.0 {
            let doubled = self.measurement("x2").expect("measured");
            return doubled.per_s / doubled.cpu.expect("measured");
        }
        closed_loop.per_s
    }

    /// Returns `min(1 / CPU utilization, workers / requests in progress)` at the normal traffic.
    fn formula(&self) -> f64 {
        let normal = self.measurement("x1").expect("measured");
        let workers = normal.backends * self.workers.map_or(f64::INFINITY, f64::from);
        let in_progress = normal.per_s * normal.mean_ms / 1e3;
        (1.0 / normal.cpu.expect("measured")).min(workers / in_progress)
    }

    /// Imports the normal traffic with `flags` into `fleet.toml`. Returns the exit code and the
    /// report.
    fn import_with(&self, sandbox: &Sandbox, flags: &str) -> (i32, String) {
        let directory = Path::new(ROOT).join(RECORDINGS).join(self.name);
        let mut configurations = ["haproxy.cfg", "nginx.conf"].into_iter();
        let configuration = configurations.find(|file| directory.join(file).exists());
        let configuration = configuration.expect("a configuration");
        for file in ["x1.log.gz", configuration] {
            std::fs::copy(directory.join(file), sandbox.path(file)).expect("copied");
        }
        let (code, scenario, report) =
            sandbox.lbsim(&format!("import x1.log.gz {configuration} {flags}"));
        sandbox.write("fleet.toml", &scenario);
        (code, report)
    }

    /// Returns a sandbox whose `fleet.toml` was imported with the CPU utilization and the workers.
    fn import(&self) -> Sandbox {
        let cpu = self.measurement("x1").and_then(|it| it.cpu);
        let mut flags = format!("--utilization {:.0}%", 100.0 * cpu.expect("measured"));
        if let Some(workers) = self.workers {
            let _ = write!(flags, " --concurrency {workers}");
        }
        let sandbox = Sandbox::with_files(&[]);
        let (code, report) = self.import_with(&sandbox, &flags);
        assert_eq!(code, 0, "{report}");
        sandbox
    }
}

fn scenario(sandbox: &Sandbox) -> Study {
    let text = sandbox.read("fleet.toml");
    Study::parse(&text, &[], &|_| Err(String::new())).expect("valid")
}

/// Replays `span_s` seconds of the log at `traffic` times its rate, with `fault` after 3 s. Returns
/// a function that gives the mean of a metric.
fn replay(
    sandbox: &Sandbox,
    traffic: f64,
    span_s: f64,
    fault: &str,
) -> impl Fn(&str) -> f64 + use<> {
    let mut text = sandbox.read("fleet.toml");
    if !fault.is_empty() {
        let _ = write!(text, "\n[[faults]]\nat = '3s'\n{fault}\n");
    }
    sandbox.write("replay.toml", &text);
    let (_, json, errors) = sandbox.lbsim(&format!(
        "lbsim run replay.toml --json --set workload.arrivals.trace.scale_rate={traffic} \
         --set duration={:.0}ms --set drain=15s",
        1e3 * span_s / traffic
    ));
    let json: Value = serde_json::from_str(&json).expect(&errors);
    assert!(json["metrics"].is_object(), "{json}");
    move |metric| json["metrics"][metric]["mean"].as_f64().expect(metric)
}

/// Builds the cells of the tables, and collects the forecasts that are too far off.
#[derive(Default)]
struct Comparisons {
    /// The name of each fleet, and its cell.
    misses: Vec<(&'static str, String)>,
}

impl Comparisons {
    /// Returns the measured value with the forecast in parentheses, in bold if they differ by more
    /// than `tolerance`.
    fn cell(
        &mut self,
        fleet: &Fleet,
        [measured, forecast]: [f64; 2],
        tolerance: f64,
        format: fn(f64) -> String,
    ) -> String {
        let cell = format!("{} ({})", format(measured), format(forecast));
        if (forecast - measured).abs() <= tolerance {
            return cell;
        }
        if !fleet.has_shared_lock {
            self.misses.push((fleet.name, cell.clone()));
        }
        format!("**{cell}**")
    }

    fn capacity_cells(&mut self, fleet: &Fleet, sandbox: &Sandbox) -> Vec<String> {
        let normal_per_s = fleet.measurement("x1").expect("measured").per_s;
        let saturation = [fleet.saturation_per_s(), scenario(sandbox).capacity_per_s()];
        let saturation = saturation.map(|per_s| per_s / normal_per_s);
        let tolerance = SATURATION_TOLERANCE * saturation[0];
        let mut cells = vec![self.cell(fleet, saturation, tolerance, |it| format!("{it:.2}x"))];
        for (phase, traffic, tolerance) in PHASES {
            let Some(measured) = fleet.measurement(phase) else {
                cells.extend(["n/a".to_owned(), "n/a".to_owned()]);
                continue;
            };
            let simulated = replay(sandbox, traffic, 60.0, "");
            for pair in [
                [measured.mean_ms, simulated("latency_ms_mean")],
                [measured.p99_ms, simulated("latency_ms_p99")],
            ] {
                let tolerance = tolerance * pair[0];
                cells.push(self.cell(fleet, pair, tolerance, |ms| format!("{ms:.0}")));
            }
        }
        cells
    }

    /// Returns no cells if the fleet was not measured with a failing server.
    fn failure_cells(&mut self, fleet: &Fleet, sandbox: &Sandbox) -> Vec<String> {
        let faults = [
            ("kill", 15.0, "crash.servers = '0..1'"),
            (
                "stop",
                26.0,
                "for = '15s'\ncrash = { servers = '0..1', mode = 'hang' }",
            ),
        ];
        let cell = |(phase, span_s, fault)| {
            let measured = fleet.measurement(phase)?.failed;
            let simulated = replay(sandbox, 1.0, span_s, fault);
            let failed = ((1.0 - simulated("success_rate")) * simulated("arrived")).round();
            let tolerance = FAILED_TOLERANCE.0.max(FAILED_TOLERANCE.1 * measured);
            Some(self.cell(fleet, [measured, failed], tolerance, |it| it.to_string()))
        };
        faults.into_iter().filter_map(cell).collect()
    }
}

#[test]
fn accuracy_page_has_the_forecasts_for_real_application_servers() {
    let mut capacity = "| Fleet | Saturation | Mean | p99 | Mean at 1.6x | p99 at 1.6x |\n\
                        |---|--:|--:|--:|--:|--:|\n"
        .to_owned();
    let mut failures = "| Fleet | Failed after SIGKILL | Failed during 15 s of SIGSTOP |\n\
                        |---|--:|--:|\n"
        .to_owned();
    let mut comparisons = Comparisons::default();
    let has_all = is_complete();
    for fleet in FLEETS
        .iter()
        .filter(|it| has_all || QUICK_FLEETS.contains(&it.name))
    {
        let sandbox = fleet.import();
        let workers = scenario(&sandbox).servers[0].concurrency;
        assert_eq!(workers, fleet.workers.unwrap_or(10_000), "{}", fleet.name);
        for (table, cells) in [
            (&mut capacity, comparisons.capacity_cells(fleet, &sandbox)),
            (&mut failures, comparisons.failure_cells(fleet, &sandbox)),
        ] {
            if !cells.is_empty() {
                let _ = writeln!(table, "| {} | {} |", fleet.title, cells.join(" | "));
            }
        }
    }
    let tables = format!("{capacity}\n{failures}");
    let lines: Vec<String> = tables.lines().map(str::to_owned).collect();
    check_table("applications", &lines);
    assert_quoted(&format!("{} fleets of gunicorn", FLEETS.len()), &[PAGE]);
    // The accuracy page discusses the p99 of the JVM server.
    let mut missed: Vec<&str> = comparisons.misses.iter().map(|(fleet, _)| *fleet).collect();
    missed.retain(|fleet| *fleet != "jvm");
    assert!(
        missed.is_empty() && comparisons.misses.len() <= 1,
        "{:?}",
        comparisons.misses
    );
}

#[test]
fn the_formula_misses_only_the_fleets_with_a_shared_lock() {
    for fleet in &FLEETS {
        let normal_per_s = fleet.measurement("x1").expect("measured").per_s;
        let error = fleet.formula() * normal_per_s / fleet.saturation_per_s() - 1.0;
        let is_missed = error.abs() > SATURATION_TOLERANCE;
        assert_eq!(is_missed, fleet.has_shared_lock, "{}: {error}", fleet.name);
    }
}

#[test]
fn the_drill_estimates_with_the_formula_only_if_a_limit_is_stated() {
    let headroom = |sandbox: &Sandbox| {
        let json = sandbox.stdout("fleet.toml --test baseline --json");
        serde_json::from_str::<Value>(&json).expect("JSON")["headroom"].take()
    };
    // The workers limit the first fleet, and the CPU the second.
    for fleet in FLEETS.iter().filter(|it| QUICK_FLEETS.contains(&it.name)) {
        let sandbox = fleet.import();
        let stated = headroom(&sandbox);
        let estimate = stated["estimate"].as_f64().expect("an estimate");
        // The measured latency includes queueing, and the drill's requests in progress do not.
        assert!((estimate / fleet.formula() - 1.0).abs() < 0.05, "{stated}");
        assert!(stated["assumption"].is_string(), "{stated}");

        assert_eq!(fleet.import_with(&sandbox, "").0, 0);
        let unstated = headroom(&sandbox);
        assert!(unstated["estimate"].is_null(), "{unstated}");
    }
}

#[test]
fn one_flag_is_checked_against_the_log() {
    let sandbox = Sandbox::with_files(&[]);
    let import = |name: &str, flags: &str| {
        let fleet = FLEETS.iter().find(|fleet| fleet.name == name);
        fleet.expect("a fleet").import_with(&sandbox, flags)
    };
    let (code, report) = import("node", "--concurrency 1");
    assert!(
        code == 2 && report.contains("--concurrency 1 is too low"),
        "{report}"
    );
    let (_, report) = import("cpu-real", "--concurrency 16");
    assert!(report.contains("using a concurrency of 1:"), "{report}");
    let (_, report) = import("threads", "--concurrency 32");
    assert!(
        report.contains("the capacity may be lower than stated"),
        "{report}"
    );
}
