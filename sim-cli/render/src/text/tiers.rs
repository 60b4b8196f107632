//! Fleets behind fleets: what each of them gets of a request, and in which one it breaks.

use std::iter::successors;

use sim_core::base::statistics::Interval;
use sim_core::base::time::{MILLISECOND, Nanos};
use sim_core::config::{
    Avoid, CallsConfig, Discipline, FRONT, Fault, FaultKind, FleetBehind, Scenario, ServerGroup,
    WhenBusy,
};
use sim_core::document::toml_tree::name;
use sim_core::model::failure::FailureKind;
use sim_core::report::MetricId;
use sim_core::report::results::{Point, Results};
use sim_core::report::worst::worst;

use crate::format::{self, listed, number};

/// Retries make no storm if a fleet gets so many times the requests that it would get without them.
const FEW: f64 = 1.5;
/// A fleet retries if it makes so many attempts for a request.
const RETRIES: f64 = 1.02;

/// What explains most of something.
const HALF: f64 = 0.5;

/// What each fleet behind gets while all is well, and when it answers errors and all in front repeat what fails.
pub fn loads(front: &Scenario) -> Vec<String> {
    // Attempts for a request that reaches the fleet with this number.
    let most = |scenario: &Scenario| {
        let retries = scenario.balancer(0).attempts.retries;
        let others = scenario.server_count() - 1;
        let most = match retries.avoid {
            _ if !retries.on.contains(&FailureKind::Failed) => 0,
            Avoid::Tried => retries.max.min(others),
            _ => retries.max,
        };
        let budget = retries
            .budget_ppm
            .map_or(f64::INFINITY, |ppm| f64::from(ppm) / 1e6);
        1.0 + f64::from(most).min(budget)
    };
    let mut times = vec![most(front)];
    let mut line = |FleetBehind {
                        name,
                        scenario,
                        caller,
                    }: &FleetBehind| {
        let own = times[*caller] * most(scenario);
        times.push(own);
        let (calls, capacity) = (scenario.arrivals_per_s(), scenario.capacity_per_s());
        let load = |times: f64| {
            let share = 100.0 * times * calls / capacity;
            let overload = if share >= 100.0 { " (overload)" } else { "" };
            format!("{share:.0} % of the capacity{overload}")
        };
        let retried = (own > 1.0).then(|| {
            format!(
                "; if it answers errors, {own:.0} times as many: {}",
                load(own)
            )
        });
        format!(
            "{name}: {} with {} slots, {calls:.0} calls/s, {}{}",
            number::counted(scenario.configured_count().into(), "server"),
            scenario.slots(),
            load(1.0),
            retried.unwrap_or_default()
        )
    };
    let warning = |fleet| crowd(front, fleet).map(|text| format!("  warning: {text}"));
    let lines = front
        .behind
        .iter()
        .flat_map(|fleet| [Some(line(fleet)), warning(fleet)]);
    lines.flatten().collect()
}

/// Whether the pools of its callers may open more connections together than a fleet accepts.
fn crowd(front: &Scenario, fleet: &FleetBehind) -> Option<String> {
    let caller = fleet
        .caller
        .checked_sub(1)
        .map(|place| &front.behind[place]);
    let calling = caller.map_or(front, |caller| &caller.scenario);
    let key = |fleet: Option<&FleetBehind>, place: usize, key: &str| {
        let path = fleet.map_or(String::new(), |fleet| {
            format!("fleet.{}.", name(&fleet.name))
        });
        format!("{path}servers.{place}.{key}")
    };
    let (mut open, mut callers, mut limits) = (0, 0, Vec::new());
    for (place, group) in calling.servers.iter().enumerate() {
        let Some(calls) = group
            .conduct
            .calls
            .as_ref()
            .filter(|it| it.fleet == fleet.name)
        else {
            continue;
        };
        // Who calls keeps its slot.
        let shares = group.conduct.discipline == Discipline::ProcessorSharing;
        let most = if shares { u32::MAX } else { group.capacity };
        open += u64::from(calls.limit?.min(most)) * u64::from(group.count);
        callers += u64::from(group.count);
        limits.push(key(caller, place, "calls.limit"));
    }
    let accepts = |group: &ServerGroup| {
        let room = u64::from(group.capacity) + u64::from(group.backlog?);
        Some(u64::from(group.count) * room)
    };
    let accepted = fleet
        .scenario
        .servers
        .iter()
        .map(accepts)
        .sum::<Option<u64>>()?;
    (open > accepted).then(|| {
        format!(
            "its callers may open {open} connections together, and it accepts {accepted}. It refuses the others: lower {} to {}, or raise {} \
             (`max_connections`). Then requests wait instead, and `lbsim drill --against` shows what that costs",
            listed(&limits),
            (accepted / callers).max(1),
            key(Some(fleet), 0, "backlog")
        )
    })
}

/// The faults of all fleets.
pub fn faults(scenario: &Scenario) -> Vec<String> {
    let behind = scenario
        .behind
        .iter()
        .flat_map(|FleetBehind { name, scenario, .. }| {
            scenario
                .describe_faults()
                .into_iter()
                .map(move |fault| format!("{name}: {fault}"))
        });
    scenario
        .describe_faults()
        .into_iter()
        .chain(behind)
        .collect()
}

/// A fleet on the way of the requests of one policy.
struct Layer {
    name: String,
    /// Number of the fleet that calls it; that in front is number 0.
    caller: Option<usize>,
    point: Point,
    /// Attempts that its servers get for each request of a client.
    attempts: f64,
}

impl Layer {
    /// All, from the front to the back; none if there is only one.
    fn all(point: &Point) -> Vec<Self> {
        if point.scenario.behind.is_empty() {
            return Vec::new();
        }
        let asked = point.mean(MetricId::Arrived).unwrap_or(0.0);
        let layer = |name: &str, caller, point: Point| {
            let count = |metric| point.mean(metric).unwrap_or(0.0);
            let attempts =
                count(MetricId::Arrived) * count(MetricId::Amplification) / asked.max(1.0);
            Self {
                name: name.to_owned(),
                caller,
                point,
                attempts,
            }
        };
        let behind = point.scenario.behind.iter().zip(point.behind());
        let behind = behind.map(|(fleet, own)| layer(&fleet.name, Some(fleet.caller), own));
        std::iter::once(layer(FRONT, None, point.clone()))
            .chain(behind)
            .collect()
    }

    /// Whether most requests that fail do so in this way.
    fn fails_by(&self, outcome: MetricId) -> bool {
        let mean = |metric| self.point.mean(metric).unwrap_or(0.0);
        mean(outcome) > HALF * (1.0 - mean(MetricId::SuccessRate)) * mean(MetricId::Arrived)
    }

    fn retries(&self) -> bool {
        self.point
            .mean(MetricId::Amplification)
            .is_some_and(|attempts| attempts > RETRIES)
    }

    /// Attempts that its servers would get without any retry.
    fn calls(&self, front: &Scenario) -> f64 {
        let asked = front.arrivals_per_s();
        if asked > 0.0 {
            self.point.scenario.arrivals_per_s() / asked
        } else {
            1.0
        }
    }

    /// How long it waits for an answer of a server.
    fn patience_ns(&self) -> Option<Nanos> {
        let attempts = self.point.scenario.balancer(self.point.index).attempts;
        attempts.retries.attempt_timeout_ns.or(attempts.timeout_ns)
    }
}

/// Why a policy does badly, and what helps; of several fleets, in which one it breaks.
pub fn why(point: &Point) -> Option<String> {
    broken(point).or_else(|| own(point))
}

/// What a fleet shows by itself.
fn own(point: &Point) -> Option<String> {
    let worst = worst(&point.scenario, &point.details().collect::<Vec<_>>());
    point.explanation(worst.as_ref().map(|worst| &worst.counts))
}

/// The fleet that fails although those behind it do not, and why; `None` if clients get their answers, or there is only one.
pub fn broken(point: &Point) -> Option<String> {
    let layers = Layer::all(point);
    let number = point.broken()?;
    let layer = layers.get(number)?;
    let why = pool(layer)
        .or_else(|| lonely(&layers, number))
        .or_else(|| storm(&layers, number, &point.scenario))
        .or_else(|| haste(&layers, number))
        .or_else(|| waiting(&layers, number))
        .or_else(|| {
            let fleet = &point.scenario.behind[number.checked_sub(1)?];
            crowd(&point.scenario, fleet).filter(|_| layer.fails_by(MetricId::Full))
        })
        .or_else(|| own(&layer.point))?;
    Some(format!("it breaks in `{}`: {why}", layer.name))
}

/// Whether calls fail because the pools of its servers are full.
fn pool(layer: &Layer) -> Option<String> {
    let Scenario {
        servers, faults, ..
    } = &*layer.point.scenario;
    let is_error = |fault: &Fault| matches!(fault.kind, FaultKind::FailFast { .. });
    let mut calls = servers
        .iter()
        .filter_map(|group| group.conduct.calls.as_ref());
    let CallsConfig { fleet, limit, .. } = calls.find(|c| c.when_full == WhenBusy::Fail)?;
    (layer.fails_by(MetricId::Failed) && !faults.iter().any(is_error)).then_some(())?;
    Some(format!(
        "its servers have {} calls to `{fleet}` under way at most, and others fail at once: a higher `calls.limit` helps, or \
         `when_full = \"wait\"`",
        (*limit)?
    ))
}

/// Whether servers that call have lost load balancers that they had for themselves.
fn lonely(layers: &[Layer], number: usize) -> Option<String> {
    let own = &layers[number].point.scenario;
    let caller = &layers[layers[number].caller?];
    let mut faults = own.faults.iter().enumerate();
    let is_lonely = own.nodes.count == caller.point.scenario.server_count()
        && !own.is_calm()
        && faults.all(|(number, fault)| fault.kind.hits_nodes() && !fault.hits_all(own, number));
    is_lonely.then(|| {
        format!(
            "each server of `{}` has a load balancer of its own, and answers errors while that is gone: a retry on another server \
             helps",
            caller.name
        )
    })
}

/// Whether retries are what breaks a fleet: its own, and those of the fleets in front of it.
fn storm(layers: &[Layer], number: usize, front: &Scenario) -> Option<String> {
    let times = layers[number].attempts / layers[number].calls(front);
    let way = successors(Some(number), |at| layers[*at].caller);
    let retry: Vec<String> = way
        .filter(|at| layers[*at].retries())
        .map(|at| format!("`{}`", layers[at].name))
        .collect();
    let (who, help) = match &retry[..] {
        [] => return None,
        [one] if layers[number].caller.is_none() => (
            format!("{one} retries"),
            "a retry budget, or fewer retries of clients, limit that",
        ),
        [one] => (format!("{one} retries"), "a retry budget limits that"),
        all => (
            format!("{} retry", listed(all)),
            "retries in one of them alone, or a retry budget, limit that",
        ),
    };
    (times > FEW)
        .then(|| format!("its servers get {times:.1} times the requests, since {who}: {help}"))
}

/// Whether the servers of a fleet are full because they wait for the one behind.
fn waiting(layers: &[Layer], number: usize) -> Option<String> {
    let own = &layers[number];
    let mean = |metric| own.point.mean(metric).unwrap_or(0.0);
    let ServerGroup {
        service,
        speed,
        conduct,
        ..
    } = &own.point.scenario.servers[0];
    let usual_ns = conduct
        .calls
        .as_ref()
        .map_or(0.0, |calls| calls.each * calls.latency_ns);
    let (held_ns, work_ns) = (
        mean(MetricId::ServiceMsMean) * MILLISECOND as f64,
        service.mean_ns() / speed,
    );
    let other = layers.iter().find(|other| other.caller == Some(number))?;
    (own.fails_by(MetricId::Full) && HALF * held_ns > work_ns + usual_ns).then(|| {
        format!(
            "its servers are full of requests that wait for `{}`, {} on the mean: more of them ask it for even more at once",
            other.name,
            number::rounded(held_ns - work_ns)
        )
    })
}

/// Whether a fleet gives up before the one behind it has an answer.
fn haste(layers: &[Layer], number: usize) -> Option<String> {
    let own_ns = layers[number].patience_ns()?;
    let own = number::duration(own_ns);
    layers.iter().filter(|other| other.caller == Some(number)).find_map(|other| {
        let name = &other.name;
        // One server of many hangs: few requests are retried.
        let has_retried = other.point.mean(MetricId::RetriedTotal).is_some_and(|retried| retried > 0.0);
        if has_retried && other.patience_ns().is_some_and(|ns| own_ns <= ns) {
            return Some(format!(
                "it gives up after {own}, before `{name}` has the answer of another server: wait longer here, or less there"
            ));
        }
        let p99_ms = other.point.mean(MetricId::LatencyMsP99)?;
        let p99 = number::rounded(p99_ms * MILLISECOND as f64);
        (p99_ms * MILLISECOND as f64 >= own_ns as f64).then(|| {
            format!("it gives up after {own}, and `{name}` needs {p99} for one answer in a hundred")
        })
    })
}

/// A row for each fleet, under each policy.
pub fn table(results: &Results) -> String {
    let shown = [
        MetricId::SuccessRate,
        MetricId::LatencyMsP99,
        MetricId::Utilization,
    ]
    .map(MetricId::metric);
    let mut text = String::new();
    for point in results
        .points
        .iter()
        .filter(|point| !point.scenario.behind.is_empty())
    {
        let rows = Layer::all(point).into_iter().map(
            |Layer {
                 name,
                 point,
                 attempts,
                 ..
             }| {
                let mean = |name| {
                    Some(Interval {
                        half_width: None,
                        ..point.estimate(name)?
                    })
                };
                let cells = shown.map(|metric| number::if_known(mean(metric), metric.unit));
                [name, format!("{attempts:.2}")].into_iter().chain(cells)
            },
        );
        let mut table = format::table(rows, 1..usize::MAX);
        let header = [&*point.policy, "attempts a request"].into_iter();
        table.set_header(header.chain(shown.map(|metric| metric.name)));
        text.extend(["\n", &table.trim_fmt(), "\n"]);
    }
    text
}
