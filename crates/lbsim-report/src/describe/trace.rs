//! Says how the traces of a command were read.

use lbsim_runner::results::Inputs;
use lbsim_trace::{Summary, UsedField};
use sim_core::util::format::unique;
use sim_core::util::time::describe_duration;

use crate::format::facts::Facts;
use crate::format::number::format_rounded_duration;

/// Names the format, the fields and the units of each trace.
pub fn layouts(inputs: &Inputs) -> Facts {
    let descriptions = unique(inputs.trace_summaries.values().map(describe));
    Facts::new().rows("Trace", descriptions.concat())
}

fn describe(summary: &Summary) -> Vec<String> {
    let layout = &summary.layout;
    let stamp = if layout.is_time_end { "end" } else { "start" };
    let mut time = format!(
        "{}, read as the {stamp} of a request",
        describe_field(&layout.time)
    );
    if let Some(ns) = layout.spread_ns {
        time = format!("{time}, spread randomly over {}", describe_duration(ns));
    }
    let mut service_time = describe_optional(layout.service_time.as_ref());
    if let Some(field) = &layout.waiting_time {
        service_time = format!("{service_time}, minus {}", describe_field(field));
    }
    if let Some(ns) = summary.mean_service_ns {
        service_time = format!(
            "{service_time}, mean {}",
            format_rounded_duration(ns as f64)
        );
    }
    vec![
        format!("{} ({})", summary.file, layout.format),
        format!("time: {time}"),
        format!("service time: {service_time}"),
        format!("key: {}", describe_optional(layout.key.as_ref())),
    ]
}

fn describe_optional(field: Option<&UsedField>) -> String {
    field.map_or("none".to_owned(), describe_field)
}

/// Describes a field: `field 6 after the timestamp, in units of 1 ms`.
fn describe_field(field: &UsedField) -> String {
    let name = match (field.is_position, field.name.as_str()) {
        (true, "0") => "the timestamp in brackets".to_owned(),
        (true, number) => format!("field {number} after the timestamp"),
        (false, name) => format!("field `{name}`"),
    };
    match field.unit_ns.map(describe_duration) {
        Some(unit) => format!("{name}, in units of {unit}"),
        None => name,
    }
}
