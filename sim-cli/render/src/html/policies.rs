//! A table with a row for each alternative, best first.

use sim_core::base::statistics::Interval;
use sim_core::base::time::{MILLISECOND, Nanos};
use sim_core::report::Metric;

use super::subject::Subject;
use super::{Ordered, escape};
use crate::format::number;
use lbsim_analysis::comparison::Alternative;

/// Further rows are folded.
const ROWS_MAX: usize = 10;
const NOTE: &str = "<p class=\"note\">Requests that timed out count with the time that their client waited; others without an \
    answer have no latency. ± is the half-width of the 95 % confidence interval of the mean.</p>\n";

pub fn table(subject: &Subject<'_>, ordered: &Ordered<'_>, by: &str) -> String {
    let mut columns = subject.usual();
    if columns
        .iter()
        .all(|metric| metric.name != subject.judge.metric.name)
    {
        columns.push(subject.judge.metric);
    }
    let row = |(alternative, class): &(&Alternative<'_>, &str)| {
        let (name, verdict) = (&alternative.name, alternative.point.verdict_word());
        let cells = columns.iter().map(|metric| {
            let estimate = alternative.point.estimate(*metric);
            let text = estimate.map(|estimate| value(subject, metric, estimate));
            let [mean, half_width] = text.unwrap_or_default().map(|text| escape(&text));
            format!("<td>{mean}<small>{half_width}</small></td>")
        });
        let about = subject.about(name);
        let about = if verdict == "stable" {
            about
        } else {
            format!("{verdict}; {about}")
        };
        format!(
            "<tr class=\"{class}\"><th scope=\"row\">{}<small>{}</small></th>{}</tr>\n",
            escape(name),
            escape(&about),
            cells.collect::<String>()
        )
    };
    let rows: Vec<String> = ordered.iter().map(row).collect();
    let head = |metric: &&Metric| {
        format!(
            "<th scope=\"col\" title=\"{}\">{}</th>",
            metric.name,
            meaning(metric)
        )
    };
    let heads = columns.iter().map(head).collect::<String>();
    let table = |rows: &[String]| {
        format!(
            "<table class=\"ranking\"><thead><tr><th scope=\"col\">{}</th>{heads}</tr></thead>\n\
             <tbody>{}</tbody></table>\n",
            escape(by),
            rows.concat()
        )
    };
    let (first, rest) = rows.split_at(rows.len().min(ROWS_MAX));
    let rest = (!rest.is_empty()).then(|| {
        format!(
            "<details><summary>{} more</summary>{}</details>\n",
            rest.len(),
            table(rest)
        )
    });
    table(first) + &rest.unwrap_or_default() + NOTE
}

/// What the numbers of a metric say, in plain words if it is in every table.
pub fn meaning(metric: &Metric) -> &'static str {
    match metric.name {
        "success_rate" => "no answer",
        "latency_ms_p99" => "99 of 100 take at most",
        "latency_ms_p50" => "half take at most",
        "cross_zone_share" => "share that crosses zones",
        "zone_utilisation_max" => "busy slots in the busiest zone",
        name => name,
    }
}

/// A mean with its unit, and the half-width of its interval if it has one. Instead of the share of answered requests it is
/// that of the others.
pub fn value(subject: &Subject<'_>, metric: &Metric, estimate: Interval) -> [String; 2] {
    let timeout_ms = subject
        .timeout_ms()
        .filter(|_| metric.name.starts_with("latency_ms"));
    if let Some(ms) = timeout_ms.filter(|timeout| estimate.mean > 0.999 * timeout) {
        let timeout = number::duration((ms * MILLISECOND as f64) as Nanos);
        return [format!("over {timeout}"), String::new()];
    }
    let (estimate, unit) = match metric.unit {
        "share" if metric.name == "success_rate" => (unanswered(estimate), " %"),
        "ms" if !estimate.is_lower_bound => (estimate, " ms"),
        _ => (estimate, ""),
    };
    let text = number::estimate(&estimate, metric.unit);
    let (mean, half_width) = text.split_once(" ± ").unwrap_or((&text, "0"));
    let half_width = if half_width == "0" {
        String::new()
    } else {
        format!("± {half_width}")
    };
    [format!("{mean}{unit}"), half_width]
}

/// Requests without an answer [%].
fn unanswered(answered: Interval) -> Interval {
    let half_width = answered.half_width.map(|half| 100.0 * half);
    Interval {
        mean: 100.0 * (1.0 - answered.mean),
        half_width,
        ..answered
    }
}
