//! The summary of a run on the terminal. It states no real times, so it is the same for equal runs.

use std::fmt::Write;
use std::ops::Range;

use bench_harness::sweep::replications::Replications;
use comfy_table::{LineStyle, Table, TableStyle};
use lbsim_analysis::assertions::Assertion;
use lbsim_analysis::run::MIN_NOTABLE_CHANGE;
use lbsim_import::trace::SkippedLines;
use sim_core::base::statistics::Interval;
use sim_core::config::{Arrivals, Fault, FaultKind, Scenario, TraceConfig};
use sim_core::model::result::RunResult;
use sim_core::report::MetricId;
use sim_core::report::columns::{self, ZoneFigures};
use sim_core::report::stability::BUSY;
use sim_core::report::worst::{Worst, worst};
use sim_core::report::{METRICS, Metric, Point, Results};

use super::comparison;
use super::{assertions, limits, scenario as fleet, tiers};
use crate::format::{self, chart, metrics, number};
use lbsim_analysis::comparison::{LATE_RATIO_LIMIT, POLICY_KEY, RankingMetric, compare};

/// Stands after comparisons without faults: in an outage the worst may be best.
pub const CALM: &str = "all this holds while nothing breaks: `lbsim drill` tries what may\n";
/// Most zones that have rows of their own.
const ZONES_MAX: usize = 6;

/// What follows the answer: what was simulated, and the figures. `named` are the metrics that the user asks for.
pub fn text(
    results: &Results,
    checks: &[Assertion],
    skipped: &[SkippedLines],
    named: &[&'static Metric],
    all: bool,
) -> String {
    let points = &results.points;
    let scenario = &*points[0].scenario;
    let mut text = causes(results)
        + &idle(results)
        + &sessions(results)
        + &scaling(results)
        + &measured(results)
        + &warnings(results);
    let largest = |metric: &Metric| {
        points
            .iter()
            .filter_map(|p| p.mean(metric))
            .reduce(f64::max)
    };
    let shown = match named {
        [] if all => METRICS
            .iter()
            .filter(|metric| largest(metric).is_some())
            .collect(),
        [] => metrics::of_run(scenario, largest),
        named => named.to_vec(),
    };
    let _ = write!(text, "\n{}", fleet::summary(scenario));
    let _ = writeln!(
        text,
        "\n{}",
        table(points, &shown, zones(results)).trim_fmt()
    );
    text += &tiers::table(results);
    if results.replications() > 1 {
        text.push_str("± is the half-width of the 95 % confidence interval of the mean.\n");
    }
    if points.iter().any(|point| !point.is_steady()) {
        text.push_str(
            "Values in parentheses are not from a steady state. backlogged: they grow with the duration.\n\
             overloaded: they leave out the requests that were refused.\n",
        );
    }
    text.push_str(&limits::text(results, skipped));
    let latencies = points
        .iter()
        .map(|p| (p.policy.as_str(), p.latency().to_histogram()));
    let _ = write!(
        text,
        "\n{}",
        chart::latencies(&latencies.collect::<Vec<_>>())
    );
    if !checks.is_empty() {
        text.push_str("\nexpected:\n");
    }
    text + &checks
        .iter()
        .map(|check| format!("  {}\n", assertions::describe(check)))
        .collect::<Vec<_>>()
        .concat()
}

pub fn notes(results: &Results, skipped: &[SkippedLines]) -> String {
    causes(results)
        + &idle(results)
        + &sessions(results)
        + &scaling(results)
        + &warnings(results)
        + &limits::text(results, skipped)
}

/// Which policy is best, or how well the only one does.
pub fn answer(results: &Results, judge: RankingMetric) -> String {
    let goal = goal(&results.points).unwrap_or_default();
    if let [point] = &results.points[..] {
        return format!("{goal}{}: {}\n", point.policy, one(point, judge.metric));
    }
    let compared = compare(results, POLICY_KEY, judge);
    goal + &compared.map_or_else(
        |error| comparison::describe_error(&error),
        |compared| comparison::summary(&compared, 1),
    )
}

/// Whether today's policy, the first, keeps `workload.goals`, and which others do.
fn goal(points: &[Point]) -> Option<String> {
    let (today, others) = points.split_first()?;
    let keeps = |point: &Point| {
        point
            .late_share()
            .is_some_and(|late| late < LATE_RATIO_LIMIT)
    };
    let in_time = |point: &Point| Some(format!("{:.1} %", 100.0 * (1.0 - point.late_share()?)));
    let those = |kept: bool, title: &str| {
        let those = others.iter().filter(|other| keeps(other) == kept);
        let those =
            those.filter_map(|other| Some(format!("{} ({})", other.policy, in_time(other)?)));
        let those = those.collect::<Vec<_>>().join(", ");
        if those.is_empty() {
            those
        } else {
            format!("; {title} {those}")
        }
    };
    let (does, others) = match (keeps(today), others.iter().any(keeps)) {
        (true, _) => ("keeps", those(false, "it is missed by")),
        (false, true) => ("misses", those(true, "it is kept by")),
        (false, false) => ("misses", those(false, "so do")),
    };
    Some(format!(
        "{} {does} the goal: {} of the requests are answered in time{others}\n",
        today.policy,
        in_time(today)?
    ))
}

/// Policies that leave GPUs idle.
fn idle(results: &Results) -> String {
    let idle = |point: &Point| {
        let is_meant = point.scenario.workload.tokens.is_some() && point.config().needs().keys;
        let idle = point
            .mean(MetricId::IdleServers)
            .filter(|idle| is_meant && *idle >= 1.0)?;
        Some(format!("{idle:.0} under {}", point.policy))
    };
    let idle = results
        .points
        .iter()
        .filter_map(idle)
        .collect::<Vec<_>>()
        .join(", ");
    if idle.is_empty() {
        return idle;
    }
    format!(
        "servers that get no request, since prompts with the same beginning go to the same one: {idle}\n"
    )
}

/// `answers 98.2 % of the requests, latency_ms_p99 304 ± 13 ms`
fn one(policy: &Point, judge: &Metric) -> String {
    let mut text = String::new();
    let status = policy.status();
    if status != "stable" {
        let _ = write!(text, "{status}; ");
    }
    if let Some(Interval {
        mean, half_width, ..
    }) = policy.estimate(MetricId::SuccessRate)
    {
        let error = half_width.filter(|half| *half > 0.0).unwrap_or(1.0 - mean);
        let _ = write!(
            text,
            "answers {} of the requests",
            number::percent(mean, error)
        );
    }
    if let Some(estimate) = policy.estimate(judge) {
        let unit = if judge.unit == "ms" && !estimate.is_lower_bound {
            " ms"
        } else {
            ""
        };
        let _ = write!(
            text,
            ", {} {}{unit}",
            judge.name,
            number::estimate(&estimate, judge.unit)
        );
    }
    text
}

/// What happened to sessions that load balancers keep at their servers.
fn sessions(results: &Results) -> String {
    let line = |point: &Point| {
        let is_sticky = point.scenario.sticky.is_some();
        let moved = describe_session_moves(
            point
                .mean(MetricId::MovesPerSession)
                .filter(|_| is_sticky)?,
        )?;
        Some(format!(
            "{}: {moved}; what the old one kept, such as a cart, is lost\n",
            point.policy
        ))
    };
    results.points.iter().filter_map(line).collect()
}

/// In words, how often a session came to another server; `None`: hardly ever.
pub fn describe_session_moves(per_session: f64) -> Option<String> {
    (per_session >= MIN_NOTABLE_CHANGE).then(|| {
        if per_session < 1.0 {
            let share = number::percent(per_session, per_session);
            format!("{share} of the sessions come to another server")
        } else {
            format!("each session comes to another server {per_session:.1} times on average")
        }
    })
}

/// Whether the autoscalers are fast enough, and if not, what would help.
fn scaling(results: &Results) -> String {
    let line = |point: &Point| {
        let (scenario, mean) = (&point.scenario, |name| point.mean(name));
        let (most, short_s) = (
            mean(MetricId::ServersMax)?,
            mean(MetricId::ShortOfServersS)?,
        );
        let (label, servers) = (&point.policy, number::count(most));
        let has_full_zone =
            mean(MetricId::ZoneUtilizationMax).is_some_and(|busiest| busiest > BUSY);
        let text = if has_full_zone && short_s == 0.0 {
            format!(
                "adds no servers to a full zone: it knows only the mean of all ({servers} at most)"
            )
        } else if short_s == 0.0 {
            format!("sees no shortage: {servers} servers at most")
        } else {
            let short = number::rounded(short_s * 1e9);
            let help = if most < f64::from(scenario.server_count()) {
                "a lower `target` or a higher `min` leaves more room"
            } else {
                "all that `max` permits were there"
            };
            format!("is too slow: too few servers for {short} ({servers} at most; {help})")
        };
        Some(format!("{label}: the autoscaler {text}\n"))
    };
    let scaled = results
        .points
        .iter()
        .filter(|point| point.scenario.is_scaled());
    scaled.filter_map(line).collect()
}

/// The response times of the recorded requests beside those of the simulation.
fn measured(results: &Results) -> String {
    let Arrivals::Trace(TraceConfig {
        measured_p99_ns: Some(measured_ns),
        ..
    }) = &results.points[0].scenario.workload.arrivals
    else {
        return String::new();
    };
    let simulated = results.points.iter().filter_map(|point| {
        let p99_ms = point.mean(MetricId::LatencyMsP99)?;
        Some(format!(
            "{} {}",
            point.policy,
            number::rounded(p99_ms * 1e6)
        ))
    });
    let simulated: Vec<String> = simulated.collect();
    let measured = number::rounded(*measured_ns as f64);
    let simulated = simulated.join(", ");
    format!(
        "p99 of the latency: measured {measured}, without failed requests; simulated {simulated}\n"
    )
}

/// When and why each policy does badly, and what helps.
fn causes(results: &Results) -> String {
    let line = |point: &Point| {
        let broken = tiers::broken(point);
        let runs: Vec<&RunResult> = point.details().collect();
        let worst = worst(&point.scenario, &runs).filter(|_| broken.is_none());
        let time = worst.as_ref().map(
            |Worst {
                 time,
                 p99_ns,
                 counts,
             }| {
                let failed = counts.failed_share();
                let [from, to] = [time.start, time.end].map(|ns| number::rounded(ns as f64));
                let what = if failed > 0.0 {
                    format!("{} of the requests fail", number::percent(failed, failed))
                } else {
                    format!("p99 is {}", number::rounded(*p99_ns))
                };
                format!("{what} from {from} to {to}")
            },
        );
        let why = broken.or_else(|| point.explanation(worst.as_ref().map(|worst| &worst.counts)));
        let lines: Vec<String> = time.into_iter().chain(why).collect();
        (!lines.is_empty()).then(|| format!("{}: {}\n", point.policy, lines.join("\n  ")))
    };
    results.points.iter().filter_map(line).collect()
}

pub fn unsettled(results: &Results) -> Vec<&str> {
    let unsettled = results
        .points
        .iter()
        .filter(|point| point.is_settled == Some(false));
    unsettled.map(|point| point.policy.as_str()).collect()
}

fn warnings(results: &Results) -> String {
    let (points, scenario) = (&results.points, &*results.points[0].scenario);
    let found = "note: the warm-up was found by pilot runs\n";
    let found = points[0].is_settled.map(|_| found.to_owned());
    let unsettled = unsettled(results).join(", ");
    let unsettled = (!unsettled.is_empty()).then(|| {
        format!(
            "warning: no steady state for {unsettled} in the first half of the run:\n\
             increase `duration`, lower the load, or set `warmup` to a time\n"
        )
    });
    let rule = Replications::of(scenario);
    let is_unmet = !points.iter().all(|point| rule.are_met(point.runs.iter()));
    let unmet = is_unmet.then(|| {
        let most = results.replications();
        format!("warning: `[target]` is not met after {most} replications (`replications_max`)\n")
    });
    let start_ns = scenario.window().start;
    let is_over = |fault: &&Fault| {
        fault
            .for_ns
            .is_some_and(|for_ns| fault.at_ns.saturating_add(for_ns) <= start_ns)
    };
    let over = scenario.faults.iter().find(is_over).map(|fault| {
        let [at, start] = [fault.at_ns, start_ns].map(number::duration);
        format!("warning: the fault at {at} is over when the measurement starts, at {start}: set `warmup` to less\n")
    });
    let of_points = points.iter().map(littles_law);
    let of_all = [found, unsettled, unmet, unfinished_restart(scenario), over];
    of_all.into_iter().chain(of_points).flatten().collect()
}

/// A restart of many servers that goes on after the end of the run.
fn unfinished_restart(scenario: &Scenario) -> Option<String> {
    let end = |(number, fault): (usize, &Fault)| {
        let FaultKind::Restart {
            every_ns, down_ns, ..
        } = &fault.kind
        else {
            return None;
        };
        let servers = fault
            .whom(scenario, number)
            .1
            .iter()
            .map(Range::len)
            .sum::<usize>() as u64;
        let last_ns = every_ns.saturating_mul(servers.saturating_sub(1));
        Some(fault.at_ns.saturating_add(last_ns).saturating_add(*down_ns))
    };
    let end_ns = scenario.faults.iter().enumerate().filter_map(end).max()?;
    (end_ns > scenario.duration_ns).then(|| {
        let [end, duration] = [end_ns, scenario.duration_ns].map(number::duration);
        format!("warning: the restart takes until {end}, and the run ends at {duration}: set `duration` above that\n")
    })
}

/// Little's law holds in every steady state. If it does not, lbsim counts wrongly. The limits leave
/// room for chance and for the ends of the measurement window.
fn littles_law(point: &Point) -> Option<String> {
    let scenario = &point.scenario;
    let ratio = point.mean(MetricId::LittleRatio)?;
    let in_system_ms = point.mean(MetricId::WaitMsMean)? + point.mean(MetricId::ServiceMsMean)?;
    let window = scenario.window();
    let window_ms = (window.end - window.start) as f64 / 1e6;
    let served: u64 = point.details().map(|run| run.served).sum();
    let sampled: u64 = point
        .details()
        .flat_map(|run| &run.series)
        .map(|bin| bin.active + bin.waiting)
        .sum();
    // Samples that are taken with every heartbeat are not at random times.
    let is_sampled_with_heartbeats = scenario.heartbeat.is_on
        && scenario
            .engine
            .sample_interval_ns
            .is_multiple_of(scenario.heartbeat.interval_ns);
    let is_calm = scenario.is_calm() && scenario.behind.iter().all(|own| own.scenario.is_calm());
    let is_checked = is_calm
        && !is_sampled_with_heartbeats
        && point.is_steady()
        && served.min(sampled) >= 1_000
        && window_ms >= 50.0 * in_system_ms;
    (is_checked && !(0.5..=1.5).contains(&ratio)).then(|| {
        format!(
            "warning: Little's law does not hold for {} (little_ratio {ratio:.3}): please report \
             this scenario as an error of lbsim\n",
            point.policy
        )
    })
}

/// Rows about the first zones: a name, and a cell for each policy.
fn zones(results: &Results) -> Vec<Vec<String>> {
    let row = |name: String, id: MetricId, zone: usize, get: fn(&ZoneFigures) -> Option<f64>| {
        let cell = |point: &Point| {
            let figure = |run: &RunResult| get(&columns::zones(&point.scenario, run)[zone]);
            cell(
                point,
                id,
                id.metric().unit,
                point.estimate_of(figure).as_ref(),
            )
        };
        let cells: Vec<String> = results.points.iter().map(cell).collect();
        std::iter::once(name).chain(cells).collect()
    };
    let names = results.points[0].scenario.zone_names();
    let rows = names
        .into_iter()
        .take(ZONES_MAX)
        .enumerate()
        .flat_map(|(zone, name)| {
            [
                row(
                    format!("utilisation in {name}"),
                    MetricId::Utilization,
                    zone,
                    |figures| figures.utilisation,
                ),
                row(
                    format!("latency_ms_mean in {name}"),
                    MetricId::LatencyMsMean,
                    zone,
                    |f| f.latency_ms_mean,
                ),
            ]
        });
    rows.collect()
}

fn table(points: &[Point], shown: &[&Metric], zones: Vec<Vec<String>>) -> Table {
    let row = |name: &str, cell: &dyn Fn(&Point) -> String| {
        std::iter::once(name.to_owned())
            .chain(points.iter().map(cell))
            .collect::<Vec<_>>()
    };
    let figures = shown.iter().map(|&metric| {
        row(metric.name, &|policy| {
            cell(
                policy,
                metric.id,
                metric.unit,
                policy.estimate(metric).as_ref(),
            )
        })
    });
    let rows = [row("verdict", &Point::status)]
        .into_iter()
        .chain(figures)
        .chain(zones);
    let mut table = format::table(rows, 1..usize::MAX);
    table.load_style(TableStyle::new().header_separator(LineStyle::none().fill('─').junction('─')));
    table.set_header(row("", &|point| point.policy.clone()));
    table
}

fn cell(point: &Point, id: MetricId, unit: &str, estimate: Option<&Interval>) -> String {
    match estimate {
        None => "-".to_owned(),
        Some(estimate) if !point.is_steady() && id.needs_steady_state() => {
            let mean = Interval {
                half_width: None,
                ..*estimate
            };
            format!("({})", number::estimate(&mean, unit))
        }
        Some(estimate) => number::estimate(estimate, unit),
    }
}
