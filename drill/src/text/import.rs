//! The report of `lbsim-drill import`: what was imported, and what the user should check.

use lbsim_import::{AssumedValue, Diagnostic, ImportedScenario, Quantity, Translation};
use lbsim_report::format::number::{format_rounded_duration, percentage};
use lbsim_report::format::table::Table;
use lbsim_report::format::{style, wrap, wrap_after};
use sim_core::settings::units::{RawRate, parse_duration, parse_rate};
use sim_core::util::format::pluralize;

/// A longer directive gets a line of its own, so that the table stays narrow.
const MAX_DIRECTIVE_WIDTH: usize = 36;

/// Reports what was imported, how directives were translated, the warnings and the assumptions.
pub fn report(imported: &ImportedScenario, is_verbose: bool) -> String {
    let is_shown =
        |note: &&Diagnostic| note.translation().is_none() && (is_verbose || !note.is_detail());
    let notes = imported.notes.iter().filter(is_shown);
    let warnings = imported
        .warnings
        .iter()
        .map(|it| warning(&it.message(), it.help()));
    let assumed = imported.assumed_values();
    // Later server groups repeat the assumptions of the first.
    let assumed = assumed.chunk_by(|a, b| a.quantity == b.quantity);
    let sections: [String; 3] = [
        notes.map(|note| wrap(&note.to_string())).collect(),
        translations(&imported.notes),
        warnings
            .chain(assumed.map(|groups| assumption(&groups[0])))
            .collect(),
    ];
    let sections: Vec<String> = sections.into_iter().filter(|it| !it.is_empty()).collect();
    sections.join("\n")
}

/// Formats a `warning:` line, and a `help:` line if there is a way to resolve it.
pub fn warning(message: &str, help: Option<&str>) -> String {
    let help = help.map_or_else(String::new, |help| wrap_after("  help: ", help));
    wrap_after(&(style::warn("warning") + ": "), message) + &help
}

/// Lists each directive with the scenario key that it sets, file by file.
fn translations(notes: &[Diagnostic]) -> String {
    let rows = notes
        .iter()
        .filter_map(|note| note.location().zip(note.translation()));
    let rows: Vec<_> = rows.collect();
    if rows.is_empty() {
        return String::new();
    }
    let mut table = Table::new(["LINE", "DIRECTIVE", "SCENARIO KEY"]).numbers(..1);
    for file in rows.chunk_by(|(a, _), (b, _)| a.file == b.file) {
        table.push_line(&file[0].0.file);
        for (location, Translation { directive, setting }) in file {
            if style::width(directive) > MAX_DIRECTIVE_WIDTH {
                let lines = wrap_after(&format!("{:>4}  ", location.line), directive);
                table.push_line(lines.trim_end());
                table.push(["", "", setting]);
            } else {
                table.push([&location.line.to_string(), directive, setting]);
            }
        }
    }
    table.to_string()
}

fn assumption(assumed: &AssumedValue) -> String {
    let AssumedValue {
        quantity,
        key,
        value,
        hint,
    } = assumed;
    let text = value
        .as_str()
        .map_or_else(|| value.to_string(), str::to_owned);
    let count = |noun| match value.as_integer() {
        Some(count) => pluralize(count.unsigned_abs(), noun),
        None => format!("{noun}s per zone of {text}"),
    };
    let what = match quantity {
        Quantity::Rate => match parse_rate(&text) {
            Ok(RawRate::Percent(percent)) => {
                format!("traffic at {} of capacity", percentage(percent / 100.0))
            }
            _ => format!("a request rate of {text}"),
        },
        Quantity::ServiceTime => {
            let time = parse_duration(&text).map(|ns| format_rounded_duration(ns as f64));
            format!("a mean service time of {}", time.as_ref().unwrap_or(&text))
        }
        Quantity::Concurrency => format!("a concurrency of {text} per server"),
        Quantity::Cores => format!("{} per server", count("core")),
        Quantity::Servers => count("server"),
        Quantity::LoadBalancers => count("load balancer"),
        Quantity::Idempotent => {
            let fraction = percentage(value.as_float().unwrap_or_default());
            format!("that {fraction} of the requests are idempotent")
        }
        Quantity::Policy => format!("the load-balancing policy {text}"),
    };
    warning(&format!("assumed {what} (key `{key}`)"), Some(hint))
}
