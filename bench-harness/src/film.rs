//! The film of a scenario: the state of all servers over time, written while it is simulated.
//!
//! It has a side for each policy, and all get the same requests, those of the first replication. If there are fleets behind, its
//! sides are the fleets under the first policy, from the front to the back. Numbers are little-endian.
//!
//! 1. A line of JSON says what is filmed: `header`.
//! 2. For each frame, and in it for each side: `f32` median and `f32` 99th percentile of the latencies of the last second
//!    [ms] (see [`Frame`]; NaN: none), `u32` requests that failed in the frame, `u32` that ended in it, `u32` that arrived
//!    in it, `u32` that wait at load balancers at its end. Then for each server: `u16` requests that are open there at the
//!    end of the frame, `u16` requests that it received in the frame, `u8` its
//!    [`Condition`](sim_core::model::result::Condition).
//! 3. A line of JSON with the results of each policy, or `{"error": TEXT}`. An error may stand in place of any side's
//!    frame: none begins with the bytes `{"er`, which would be a latency of 4.5e30 ms.

use std::io::{self, BufWriter, Write};
use std::panic::resume_unwind;
use std::sync::Arc;
use std::sync::mpsc::sync_channel;
use std::thread::{self, ScopedJoinHandle};

use serde_json::{Value, json};
use sim_core::base::time::{MILLISECOND, Nanos, seconds};
use sim_core::config::{
    Arrivals, Balancer, ConfigError, FRONT, Fault, FaultKind, Scenario, Slowdown, all_faults,
};
use sim_core::document::one_of::Alternatives as _;
use sim_core::document::overrides::SYSTEM;
use sim_core::engine::simulation::RunError;
use sim_core::model::result::{Frame, Outcome};
use sim_core::report::columns::{METRICS, policy_labels};
use sim_core::report::results::{Figures, Point, Run};

use crate::execute::{Executor, Frames, Job, OpenTrace, on_threads};
use crate::json::point_json;

/// From so many servers on, frames are twice as long.
const MANY_SERVERS: u32 = 100;
/// Frames that a run may be ahead of the reader: a second, or two.
const AHEAD: usize = 20;
const TOGETHER: usize = 5;
/// A run gets another thread for each second of work [ns].
const WORK_NS: u64 = 1_000_000_000;
/// Most requests of a run: some 20 s of computing.
const REQUESTS_MAX: f64 = 1e8;
/// Bytes of a frame of one side, and those for each server.
const FRAME_BYTES: usize = 24;
const SERVER_BYTES: usize = 5;
/// Longest film: whoever plays it keeps all of it.
const BYTES_MAX: f64 = 1e9;
/// Most faults that the header lists. Random faults may be many.
const EVENTS_MAX: usize = 1_000;

pub struct Film<'a> {
    /// Its warm-up is known.
    pub scenario: &'a Scenario,
    pub toml: &'a str,
    pub traces: &'a OpenTrace<'a>,
    /// The only run whose frames and results are written; `None`: all of them.
    pub run: Option<usize>,
}

/// How many runs a film shows: one for each policy, or the one in which the fleets are.
pub fn runs(scenario: &Scenario) -> usize {
    if scenario.behind.is_empty() {
        scenario.policies.len()
    } else {
        1
    }
}

/// From the front to the back.
fn fleets(scenario: &Scenario) -> impl Iterator<Item = &Scenario> {
    std::iter::once(scenario).chain(scenario.behind.iter().map(|fleet| &fleet.scenario))
}

/// Length of a frame [ns]: a multiple of the control interval.
fn frame_ns(scenario: &Scenario) -> Nanos {
    let servers = fleets(scenario).map(Scenario::server_count).sum::<u32>();
    let ms = if servers < MANY_SERVERS { 50 } else { 100 };
    (ms * MILLISECOND).next_multiple_of(scenario.engine.quantum_ns)
}

fn frames(scenario: &Scenario) -> u64 {
    scenario.window().end.div_ceil(frame_ns(scenario))
}

/// An error if the scenario is too long for a film.
pub fn error(scenario: &Scenario) -> Option<ConfigError> {
    let duration_s = seconds(scenario.duration_ns);
    let requests_per_s = fleets(scenario)
        .filter_map(Scenario::offered_per_s)
        .sum::<f64>();
    let requests = requests_per_s * duration_s;
    let frame_bytes = |fleet: &Scenario| FRAME_BYTES + SERVER_BYTES * fleet.server_count() as usize;
    let frame_bytes = fleets(scenario).map(frame_bytes).sum::<usize>() * runs(scenario);
    let bytes = frames(scenario) as f64 * frame_bytes as f64;
    let share = (REQUESTS_MAX / requests).min(BYTES_MAX / bytes);
    let error = ConfigError::new("duration", "is too long to be shown");
    let allowed = match (duration_s * share).floor() {
        0.0 => "less traffic, or fewer servers".to_owned(),
        longest_s => format!("up to {longest_s}s with this load and fleet"),
    };
    (share < 1.0).then(|| {
        error
            .allowed(allowed)
            .fix("`lbsim run` simulates it without pictures")
    })
}

/// Simulates all policies at the same time and writes the film. If writing fails, the simulations end.
pub fn write(film: &Film<'_>, executor: &Executor, out: impl Write + Send) -> io::Result<()> {
    let mut out = BufWriter::with_capacity(1 << 16, out);
    writeln!(out, "{}", header(film.scenario, film.toml))?;
    out.flush()?;
    let together = TOGETHER
        * if film.run.is_some() {
            1
        } else {
            runs(film.scenario)
        };
    let (mut written, mut number) = (Ok(()), 0);
    let mut write = |frame: Vec<u8>| {
        number += 1;
        let is_last = number % together == 0;
        written = out
            .write_all(&frame)
            .and_then(|()| if is_last { out.flush() } else { Ok(()) });
        written.is_ok()
    };
    let results = match film.run {
        // On this thread: browsers have no others.
        Some(policy) => vec![simulate(film, executor, policy, &mut write)],
        None => simulate_all(film, executor, &mut write),
    };
    written?;
    let stopped = || "a newer film has taken its place".to_owned();
    let results = results.into_iter().collect::<Result<Option<Vec<_>>, _>>();
    let results = results.map_err(|error| error.to_string());
    let last = match results.and_then(|sides| sides.ok_or_else(stopped)) {
        Ok(sides) => json!({ "sides": sides }),
        Err(error) => json!({ "error": error }),
    };
    writeln!(out, "{last}")?;
    out.flush()
}

/// What a policy gives; `None`: it was stopped.
type Ended = Result<Option<Value>, RunError>;
/// Gets the frames of a run; false ends it.
type EachFrame<'a> = dyn FnMut(Vec<u8>) -> bool + Send + 'a;

/// Each policy has a thread. `each` gets their frames in turns, until one has no more.
fn simulate_all(film: &Film<'_>, executor: &Executor, each: &mut EachFrame<'_>) -> Vec<Ended> {
    thread::scope(|scope| {
        let runs = (0..runs(film.scenario)).map(|policy| {
            let (sender, frames) = sync_channel(AHEAD);
            let mut send = move |frame| sender.send(frame).is_ok();
            (
                frames,
                scope.spawn(move || simulate(film, executor, policy, &mut send)),
            )
        });
        let (frames, runs): (Vec<_>, Vec<_>) = runs.unzip();
        while frames.iter().all(|run| run.recv().is_ok_and(&mut *each)) {}
        // Without receivers, the other runs end too.
        drop(frames);
        let runs = runs.into_iter().map(ScopedJoinHandle::join);
        runs.map(|run| run.unwrap_or_else(|panic| resume_unwind(panic)))
            .collect()
    })
}

fn simulate(
    film: &Film<'_>,
    executor: &Executor,
    policy: usize,
    each: &mut EachFrame<'_>,
) -> Ended {
    let Film {
        scenario, traces, ..
    } = *film;
    let job = Job::new(scenario);
    let most = (executor.threads / runs(scenario)).max(1);
    let threads = ((job.cost_ns / WORK_NS) as usize).clamp(1, most);
    let mut all = |frames: Vec<Frame>| frames.iter().all(|frame| each(encode(frame)));
    let frames = Frames {
        interval_ns: frame_ns(scenario),
        each: &mut all,
    };
    let run = on_threads(threads, || {
        executor.run(&job, scenario, policy, threads, traces, Some(frames))
    })?;
    Ok(run.map(|run| {
        let outcome = Ok(Figures::of(scenario, &run));
        let run = Run {
            replication: run.replication,
            outcome,
            details: None,
        };
        let scenario = Arc::new(scenario.clone());
        let point = Point {
            runs: vec![run],
            ..Point::new(scenario, policy, String::new())
        };
        point_json(&point, &METRICS.iter().collect::<Vec<_>>())
    }))
}

fn encode(frame: &Frame) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(FRAME_BYTES + SERVER_BYTES * frame.servers.len());
    for ns in [frame.latency_p50_ns, frame.latency_p99_ns] {
        let ms = if ns == 0 {
            f32::NAN
        } else {
            ns as f32 / MILLISECOND as f32
        };
        bytes.extend(ms.to_le_bytes());
    }
    let ended = frame.counts.by_outcome.iter().sum::<u64>();
    let failed = ended - frame.counts.of(Outcome::Ok);
    for count in [failed, ended, frame.counts.arrived, frame.queued] {
        bytes.extend(u32::try_from(count).unwrap_or(u32::MAX).to_le_bytes());
    }
    for server in &frame.servers {
        for count in [
            server.active + server.waiting + server.hanging,
            server.picks,
        ] {
            bytes.extend(u16::try_from(count).unwrap_or(u16::MAX).to_le_bytes());
        }
        bytes.push(server.condition as u8);
    }
    bytes
}

/// The first line. Times are in simulated time; `null` stands for what is not known or not set.
fn header(scenario: &Scenario, toml: &str) -> Value {
    let file: toml::Table = toml.parse().unwrap_or_default();
    let labels = policy_labels(scenario).into_iter().enumerate();
    let policies = labels.map(|(policy, label)| side(scenario, &file, policy, &label));
    let sides: Vec<Value> = if scenario.behind.is_empty() {
        policies.collect()
    } else {
        layers(scenario, &file)
    };
    let load = scenario
        .offered_per_s()
        .map(|rate| rate / scenario.capacity_per_s());
    let overload = load.filter(|load| *load >= 1.0 && !scenario.is_scaled()).map(|load| {
        format!("The load is {:.0} % of the capacity: queues grow until requests are refused or time out.", 100.0 * load)
    });
    let left_out = (runs(scenario) < scenario.policies.len()).then(|| {
        let shown = scenario.policies[0].name();
        format!("Only {shown} is shown: of fleets behind fleets, a film has one policy. `lbsim run` compares all.")
    });
    let warnings: Vec<String> = overload.into_iter().chain(left_out).collect();
    let mut header = fleet(scenario, &scenario.name);
    for (key, value) in [
        ("scenario", json!(toml)),
        ("sides", json!(sides)),
        ("nodes", json!(scenario.nodes.count)),
        ("duration_s", json!(seconds(scenario.duration_ns))),
        ("warmup_s", json!(seconds(scenario.warmup_ns))),
        ("step_s", json!(seconds(frame_ns(scenario)))),
        ("frames", json!(frames(scenario))),
        ("load", json!(load)),
        ("load_key", json!(load_key(&scenario.workload.arrivals))),
        ("warnings", json!(warnings)),
    ] {
        header[key] = value;
    }
    header
}

/// What a picture shows of a fleet, whatever its policy.
fn fleet(scenario: &Scenario, name: &str) -> Value {
    let groups = scenario.groups_by_id().map(|(ids, group)| {
        json!({ "name": group.name, "first": ids.start, "count": ids.len(), "slots": group.capacity })
    });
    let names = scenario.server_zones();
    let mut first = 0;
    let zones = names.chunk_by(|one, next| one == next).map(|zone| {
        first += zone.len();
        json!({ "name": zone[0], "first": first - zone.len() })
    });
    let faults = all_faults(scenario, 0);
    let events = faults.iter().enumerate().take(EVENTS_MAX);
    json!({
        "name": name,
        "servers": scenario.server_count(),
        "groups": groups.collect::<Vec<_>>(),
        "zones": zones.collect::<Vec<_>>(),
        "requests_per_s": scenario.offered_per_s(),
        "events": events.map(|(number, fault)| event(scenario, number, fault)).collect::<Vec<_>>(),
    })
}

/// The sides of a film with fleets behind: each has its `fleet`.
fn layers(scenario: &Scenario, file: &toml::Table) -> Vec<Value> {
    let layer = |name: &str, scenario: &Scenario, file: &toml::Table| {
        let mut side = side(scenario, file, 0, &policy_labels(scenario)[0]);
        side["fleet"] = fleet(scenario, name);
        side
    };
    let behind = scenario.behind.iter().enumerate().map(|(place, fleet)| {
        let tables = file
            .get("fleet")
            .and_then(|fleets| fleets.get(&fleet.name)?.as_table());
        layer(
            &fleet.name,
            &scenario.to_run(place),
            tables.unwrap_or(&toml::Table::new()),
        )
    });
    std::iter::once(layer(FRONT, scenario, file))
        .chain(behind)
        .collect()
}

/// A policy, and what holds under it: real systems have values of their own.
fn side(scenario: &Scenario, file: &toml::Table, policy: usize, label: &str) -> Value {
    let config = &scenario.policies[policy];
    let Balancer {
        attempts,
        has_reports,
        ..
    } = scenario.balancer(policy);
    let milliseconds = |ns: Nanos| ns as f64 / MILLISECOND as f64;
    let policies = file.get("policy").or_else(|| file.get(SYSTEM));
    json!({
        "policy": label,
        "about": config.about(),
        "heartbeat_ms": has_reports.then(|| milliseconds(scenario.heartbeat.interval_ns)),
        "timeout_ms": attempts.deadline_ns().map(milliseconds),
        "retries": attempts.retries.max,
        // What the file sets for it alone.
        "own": policies.and_then(|policies| policies.get(config.name())),
    })
}

/// The key that alone sets how many requests arrive.
fn load_key(arrivals: &Arrivals) -> Option<String> {
    let key = match arrivals {
        Arrivals::Poisson { .. } | Arrivals::Constant { .. } => "rate",
        Arrivals::Diurnal { .. } => "mean",
        _ => return None,
    };
    Some(format!("workload.arrivals.{}.{key}", arrivals.word()))
}

/// A fault; `fault` is its index in the settings of its fleet, `null` for a random one. `ids` has the first and the last of each
/// range that it hits.
fn event(scenario: &Scenario, number: usize, fault: &Fault) -> Value {
    let (of, ids) = fault.whom(scenario, number);
    let (silent, factor) = match fault.kind {
        FaultKind::Crash { silent, .. } | FaultKind::Flap { silent, .. } => (silent, None),
        FaultKind::Slow {
            slowdown: Slowdown::Factor(factor),
            ..
        } => (false, Some(factor)),
        _ => (false, None),
    };
    json!({
        "kind": fault.kind.name(),
        "silent": silent,
        "text": fault.describe(scenario, number),
        "of": of,
        "ids": ids.iter().map(|ids| [ids.start, ids.end - 1]).collect::<Vec<_>>(),
        "from_s": seconds(fault.at_ns),
        "to_s": fault.for_ns.map(|for_ns| seconds(fault.at_ns.saturating_add(for_ns))),
        "factor": factor,
        "fault": (number < scenario.faults.len()).then_some(number),
    })
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::Ordering::Relaxed;
    use std::time::Duration;

    use sim_core::config::PolicyConfig;

    use super::*;
    use crate::fleet;

    /// Two policies for about `requests` requests each.
    fn scenario(requests: u64) -> Scenario {
        let mut scenario = fleet::scenario(12, 2, "random", requests);
        scenario.policies.extend(PolicyConfig::named("two_choices"));
        scenario
    }

    fn film(scenario: &Scenario) -> Film<'_> {
        Film {
            scenario,
            toml: "",
            traces: &|_| Err("there is none".to_owned()),
            run: None,
        }
    }

    #[test]
    fn a_film_has_the_same_bytes_on_any_number_of_threads() {
        let scenario = scenario(20_000);
        let [one, many] = [1, 8].map(|threads| {
            let mut bytes = Vec::new();
            let executor = Executor::new(Some(threads));
            write(&film(&scenario), &executor, &mut bytes).expect("written");
            bytes
        });
        assert!(one == many);
        let lines = one.split(|byte| *byte == b'\n').count();
        let frames = frames(&scenario) as usize;
        assert!(
            lines > 2 && one.len() > frames * 2 * (FRAME_BYTES + SERVER_BYTES * 12),
            "{lines} {frames}"
        );
    }

    #[test]
    fn each_fleet_on_the_way_of_requests_is_a_side_with_its_own_servers() {
        let toml = "name = 'chain'
            duration = '2s'
            warmup = '0s'
            policy = ['round_robin', 'random']
            servers = [{ count = 2, calls = 'database' }]
            workload = { arrivals.poisson.rate = '200/s', retries.max = 1 }
            [fleet.database]
            policy = 'least_connections'
            servers = [{ count = 5, capacity = 2, service.constant.mean = '10ms' }]
            faults = [{ at = '1s', fail_fast = { servers = '0..5' } }]";
        let scenario = Scenario::parse(toml, &[], &|_| unreachable!()).expect("valid");
        let mut bytes = Vec::new();
        write(&film(&scenario), &Executor::new(Some(2)), &mut bytes).expect("written");
        let (header, mut rest) =
            bytes.split_at(bytes.iter().position(|b| *b == b'\n').expect("a line"));
        let header: Value = serde_json::from_slice(header).expect("JSON");
        rest = &rest[1..];
        let sides = header["sides"].as_array().expect("sides");
        let fleets = sides
            .iter()
            .map(|side| (&side["fleet"]["name"], &side["policy"]));
        let fleets = fleets
            .map(|(name, policy)| format!("{name} {policy}"))
            .collect::<Vec<_>>();
        assert_eq!(
            fleets,
            [
                r#""front" "round_robin""#,
                r#""database" "least_connections""#
            ]
        );
        assert_eq!(sides[1]["fleet"]["events"][0]["kind"], "fail_fast");
        let mut arrived = [0, 0];
        for frame in 0..2 * frames(&scenario) as usize {
            let frame_bytes = FRAME_BYTES + SERVER_BYTES * [2, 5][frame % 2];
            let count = rest[16..20].try_into().expect("four bytes");
            arrived[frame % 2] += u32::from_le_bytes(count);
            rest = &rest[frame_bytes..];
        }
        let last: Value = serde_json::from_slice(rest).expect("JSON");
        let front = &last["sides"][0];
        let of_run = [front, &front["fleets"]["database"]];
        let of_run = of_run.map(|fleet| fleet["metrics"]["arrived"]["mean"].as_f64());
        assert_eq!(arrived.map(|count| Some(f64::from(count))), of_run);
        assert!(arrived[1] > arrived[0] * 5 / 4, "{arrived:?}");
    }

    /// Reads twice, slowly, and then no more.
    struct Reader<'a>(&'a Executor, Vec<u64>);

    impl Write for Reader<'_> {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            thread::sleep(Duration::from_millis(100));
            self.1.push(self.0.progress.done_ns.load(Relaxed));
            if self.1.len() > 2 {
                Err(io::ErrorKind::BrokenPipe.into())
            } else {
                Ok(bytes.len())
            }
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    /// Goal: memory is limited, and nobody simulates for nobody. A whole film would take a minute.
    #[test]
    fn runs_wait_for_the_reader_and_end_with_it() {
        let scenario = scenario(100_000_000);
        let executor = Executor::new(Some(2));
        let mut reader = Reader(&executor, Vec::new());
        write(&film(&scenario), &executor, &mut reader).expect_err("nobody reads");
        let whole_ns = 2 * Job::new(&scenario).cost_ns;
        assert!(
            reader.1.iter().all(|done_ns| done_ns * 100 < whole_ns),
            "{:?} of {whole_ns}",
            reader.1
        );
    }
}
