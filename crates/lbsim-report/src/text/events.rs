//! Formats the table of events: when the load balancers noticed each, and what it cost.

use crate::analysis::events::{Effect, EventReport, find_most_reliable, report};
use lbsim_runner::results::Point;
use sim_core::config::Model;

use crate::format::number::{self, percentage};
use crate::format::table::{Column, Table};
use crate::format::{self, max_width};

/// The headers of the two times, on one line and for a narrow table.
const TIME_HEADERS: [[&str; 2]; 2] = [["FIRST NOTICED", "KNOWN TO ALL"], ["NOTICED", "BY ALL"]];

/// Formats the events of one scenario, whose policies are `points`, with the notes that they need.
/// Returns `None` if the scenario has no faults.
pub fn render(points: &[Point]) -> Option<String> {
    let reports = report(points);
    if reports.is_empty() {
        return None;
    }
    let have_same_times = |report: &EventReport| {
        (report.effects.iter()).all(|effect| times(effect) == times(&report.effects[0]))
    };
    let mut tables = Vec::new();
    if points.len() > 1 && reports.iter().all(have_same_times) {
        tables.extend(TIME_HEADERS.map(|headers| with_policy_columns(points, &reports, headers)));
    }
    tables.extend(TIME_HEADERS.map(|headers| with_policy_rows(points, &reports, headers)));
    // Of the tables that fit, the first with the fewest wrapped cells wins.
    let table = tables.iter().min_by_key(|table| {
        (
            table.width().max(max_width()),
            table.to_string().lines().count(),
        )
    })?;
    Some(format!(
        "{table}{}",
        format::footnotes(&notes(points, &reports)).trim_start()
    ))
}

/// Names the policy with the fewest failed requests in most events, if there is one. The totals of a
/// run can be dominated by one event in which no policy helps.
pub fn conclude(points: &[Point]) -> Option<String> {
    let reports = report(points);
    let (policy, count) = find_most_reliable(&reports)?;
    Some(format!(
        "{} has the fewest failed requests in {count} of the {} events.",
        points[policy].policy,
        reports.len()
    ))
}

/// Describes an event in a few words, after the name of its service if that is a dependency.
pub fn describe(front: &Model, report: &EventReport) -> String {
    let text = report.event.describe(front.service(report.service));
    match report.service.checked_sub(1) {
        Some(dependency) => format!("[{}] {text}", front.dependencies[dependency].name),
        None => text,
    }
}

/// Builds a table with one row per event, for policies whose load balancers notice it together.
fn with_policy_columns(
    points: &[Point],
    reports: &[EventReport],
    [first, all]: [&str; 2],
) -> Table {
    let policies = points.iter().map(|point| point.policy.as_str());
    let header = ["TIME", "EVENT", first, all].into_iter().chain(policies);
    let mut table = Table::new(header)
        .numbers(..1)
        .numbers(2..)
        .group(4, "FAILED REQUESTS");
    for report in reports {
        let cells = [label(points, report), times(&report.effects[0])].concat();
        table.push(cells.into_iter().chain(report.effects.iter().map(failed)));
        let by_policy = points.iter().zip(&report.effects);
        let changes: Vec<String> = by_policy
            .filter_map(|(point, effect)| Some(format!("{} ({})", shares(effect)?, point.policy)))
            .collect();
        if !changes.is_empty() {
            table.push_line(format!("        share of traffic: {}", changes.join(", ")));
        }
    }
    table
}

/// Builds a table with one row per event. With several policies, each has a row below the event.
fn with_policy_rows(points: &[Point], reports: &[EventReport], [first, all]: [&str; 2]) -> Table {
    let mut rows = Vec::new();
    for report in reports {
        if let [effect] = &report.effects[..] {
            rows.push((label(points, report), Some(effect)));
            continue;
        }
        rows.push((label(points, report), None));
        for (point, effect) in points.iter().zip(&report.effects) {
            rows.push(([String::new(), format!("  {}", point.policy)], Some(effect)));
        }
    }
    let column = |header: &str, cell: fn(&Effect) -> String| {
        Column::numbers(
            header,
            rows.iter()
                .map(|(_, effect)| effect.map(cell).unwrap_or_default()),
        )
    };
    let mut columns = vec![
        Column::numbers("TIME", rows.iter().map(|([time, _], _)| time)),
        Column::text("EVENT", rows.iter().map(|([_, text], _)| text)),
        column(first, |effect| time(effect.first_noticed_s)),
        column(all, |effect| time(effect.known_to_all_s)),
        column("FAILED REQUESTS", failed),
    ];
    if effects(reports).any(|effect| effect.shares.is_some()) {
        columns.push(column("TRAFFIC SHARE", |effect| {
            shares(effect).unwrap_or_default()
        }));
    }
    Table::from_columns(columns)
}

fn effects(reports: &[EventReport]) -> impl Iterator<Item = &Effect> {
    reports.iter().flat_map(|report| &report.effects)
}

fn label(points: &[Point], report: &EventReport) -> [String; 2] {
    [
        format!("{} s", (report.event.at_ns as f64 / 1e6).round() / 1e3),
        describe(&points[0].scenario, report),
    ]
}

fn times(effect: &Effect) -> [String; 2] {
    [effect.first_noticed_s, effect.known_to_all_s].map(time)
}

fn time(seconds: Option<f64>) -> String {
    match seconds {
        None => "-".to_owned(),
        Some(f64::INFINITY) => "never".to_owned(),
        Some(seconds @ ..0.1) => format!("{:.0} ms", (seconds * 1e3).ceil()),
        Some(seconds) => format!("{seconds:.1} s"),
    }
}

fn failed(effect: &Effect) -> String {
    effect.failed.map_or("(above)".to_owned(), number::count)
}

fn shares(effect: &Effect) -> Option<String> {
    let (before, after) = effect.shares?;
    Some(format!("{} -> {}", percentage(before), percentage(after)))
}

fn notes(points: &[Point], reports: &[EventReport]) -> Vec<String> {
    let has_replications = points[0].runs.len() > 1;
    let has_never = effects(reports).any(|effect| effect.known_to_all_s == Some(f64::INFINITY));
    let notes = [
        (
            reports.len() > 1,
            "A failed request counts for the last event before it.",
        ),
        (has_replications, "Times and counts are means per run."),
        (
            has_never,
            "never: in some run, not before the fault or the run ended.",
        ),
        (
            reports.iter().any(|report| report.service > 0),
            "The failed requests of a [dependency] are the calls to it.",
        ),
    ];
    let notes: Vec<&str> = notes
        .into_iter()
        .filter_map(|(applies, note)| applies.then_some(note))
        .collect();
    let mut lines = Vec::from_iter((!notes.is_empty()).then(|| notes.join(" ")));
    let mut noticed = "Noticed: a load balancer marks a server or a peer as up or down.".to_owned();
    if effects(reports).any(|effect| effect.first_noticed_s.is_none()) {
        noticed += " A dash means that none has to.";
    }
    lines.insert(0, noticed);
    lines
}
