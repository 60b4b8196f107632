//! Parses the values that a sweep tries for a key: numbers with units, lists and ranges.

use sim_core::settings::option_syntax::{parse_value, split_list};
use sim_core::settings::units::{format_duration, parse_duration};
use sim_core::settings::{RawRate, Value, join, parse_rate};
use sim_core::util::time::MILLISECOND;

/// The syntax of a range, for error messages.
pub const RANGE_SYNTAX: &str =
    "a range such as 1..8, 10..50:10 (steps of 10) or 1..64:x2 (a factor of 2)";
/// A range with more values than this is rejected as a likely mistake.
const MAX_RANGE_VALUES: usize = 1_000;
/// The fraction of a range's length by which the last value may exceed the end. This absorbs
/// rounding errors, so that `0.1..0.3:0.1` includes 0.3.
const END_TOLERANCE: f64 = 1e-9;

/// The unit of a [`Quantity`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unit {
    /// A plain number.
    None,
    /// A duration in milliseconds.
    Milliseconds,
    /// A rate per second.
    PerSecond,
    /// A percentage.
    Percent,
    /// A multiple, such as `2x`.
    Factor,
}

/// A finite number with its unit.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Quantity {
    /// The number, in `unit`.
    pub number: f64,
    /// The unit of `number`.
    pub unit: Unit,
}

impl Quantity {
    /// Parses a text such as `16`, `1.5s`, `600/min`, `70%` or `2x`. Returns `None` if the text is
    /// not a finite number, or if its unit is unknown.
    pub fn parse(text: &str) -> Option<Self> {
        let text = text.trim();
        let (number, unit) = if let Ok(number) = text.parse() {
            (number, Unit::None)
        } else if let Some(number) = text.strip_suffix('%') {
            (number.parse().ok()?, Unit::Percent)
        } else if let Some(number) = text.strip_suffix('x') {
            (number.parse().ok()?, Unit::Factor)
        } else if let Ok(RawRate::PerSecond(rate)) = parse_rate(text) {
            (rate, Unit::PerSecond)
        } else {
            let duration_ns = parse_duration(text).ok()?;
            (duration_ns as f64 / MILLISECOND as f64, Unit::Milliseconds)
        };
        f64::is_finite(number).then_some(Self { number, unit })
    }

    /// Formats the quantity in the syntax of a scenario file. The number is rounded to 12
    /// significant digits, so that 0.1 + 0.2 prints as `0.3`.
    fn to_text(self) -> String {
        let number: f64 = format!("{:.11e}", self.number).parse().expect("a number");
        match self.unit {
            Unit::None => number.to_string(),
            Unit::Milliseconds => format_duration((number * MILLISECOND as f64).round() as u64),
            Unit::PerSecond => format!("{number}/s"),
            Unit::Percent => format!("{number}%"),
            Unit::Factor => format!("{number}x"),
        }
    }
}

/// Lists the values of a range such as `1..8` (see [`RANGE_SYNTAX`]). Returns `None` if `text` does
/// not start with a number and `..`.
///
/// Both ends are inclusive. If a range with a factor starts and ends at whole numbers, its values
/// are rounded: `1..6:x1.5` gives 1, 2, 3 and 5.
///
/// # Errors
/// The range is malformed, descends, or has too many values.
pub fn expand_range(text: &str) -> Option<Result<Vec<String>, String>> {
    let (start, rest) = text.split_once("..")?;
    let start = Quantity::parse(start)?;
    let (end, step) = rest.split_once(':').unwrap_or((rest, ""));
    Some(list_range(start, end, step))
}

/// Lists the values from `start` up to and including `end`. `step` is an increment such as `10ms`, a
/// factor such as `x2`, or empty for steps of 1 between whole numbers.
///
/// If both ends are whole numbers without a unit, a factor gives only whole numbers.
fn list_range(start: Quantity, end: &str, step: &str) -> Result<Vec<String>, String> {
    let Quantity {
        number: first,
        unit,
    } = start;
    let parse = |text: &str, name: &str| match Quantity::parse(text) {
        Some(quantity) if quantity.unit == unit => Ok(quantity.number),
        _ => Err(format!(
            "the {name} of the range must be a number with a unit like that of its start"
        )),
    };
    let last = parse(end, "end")?;
    let has_whole_ends = unit == Unit::None && first.fract() == 0.0 && last.fract() == 0.0;

    let step = match step.strip_prefix('x') {
        Some(factor) => Step::parse_factor(factor, first)?,
        None if step.is_empty() && has_whole_ends => Step::Add(1.0),
        None if step.is_empty() => return Err("the range needs a step or a factor".into()),
        None => Step::Add(parse(step, "step")?),
    };
    if last <= first || step.advance(first) <= first {
        return Err("the range must ascend, with a step above 0".into());
    }

    let rounds = has_whole_ends && matches!(step, Step::Multiply(_));
    let mut texts = Vec::new();
    let mut exact = first;
    while exact <= last + END_TOLERANCE * (last - first) {
        if texts.len() == MAX_RANGE_VALUES {
            return Err(format!("the range has more than {MAX_RANGE_VALUES} values"));
        }
        let number = if rounds { exact.round() } else { exact };
        texts.push(Quantity { number, unit }.to_text());
        exact = step.advance(exact);
    }

    // Rounding can make neighboring values equal.
    texts.dedup();
    Ok(texts)
}

/// How a range gets from one value to the next.
#[derive(Clone, Copy)]
enum Step {
    Add(f64),
    Multiply(f64),
}

impl Step {
    /// Parses the factor of a range that starts at `first`.
    fn parse_factor(text: &str, first: f64) -> Result<Self, String> {
        match text.parse::<f64>() {
            Ok(factor) if factor > 1.0 && first > 0.0 => Ok(Self::Multiply(factor)),
            _ => Err("a logarithmic range needs a start above 0 and a factor above 1".into()),
        }
    }

    const fn advance(self, value: f64) -> f64 {
        match self {
            Self::Add(increment) => value + increment,
            Self::Multiply(factor) => value * factor,
        }
    }
}

/// Returns the values of a command-line argument, which is one range or a list.
///
/// # Errors
/// The range is invalid, or a value is empty or listed twice.
pub fn parse_list(text: &str) -> Result<Vec<String>, String> {
    let parts = split_list(text);
    if let [only] = parts[..]
        && let Some(range) = expand_range(only)
    {
        return range.map_err(|problem| format!("{problem}; write {RANGE_SYNTAX}"));
    }
    for (index, part) in parts.iter().enumerate() {
        if part.is_empty() {
            return Err("a value is empty; separate values by commas, without spaces".into());
        }
        if parts[..index]
            .iter()
            .any(|earlier| parse_value(earlier) == parse_value(part))
        {
            return Err(format!("{part} is listed twice"));
        }
    }
    Ok(parts.into_iter().map(str::to_owned).collect())
}

/// Flattens `value` into texts of the form `dotted.key=value`. `path` is the dotted path of
/// `value`. A string gets quotes only if it would otherwise be read as another type.
pub(super) fn flatten_settings(path: &str, value: &Value) -> Vec<String> {
    match value {
        Value::Table(entries) if path.is_empty() || !entries.is_empty() => entries
            .iter()
            .flat_map(|entry| flatten_settings(&join(path, &entry.key), &entry.node))
            .collect(),
        Value::Text(text) if parse_value(text) == *value => vec![format!("{path}={text}")],
        _ => vec![format!("{path}={value:#}")],
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lists_and_ranges_give_their_values() {
        for (text, expected) in [
            ("1..4", "1 2 3 4"),
            ("10..45:10", "10 20 30 40"),
            ("1..64:x4", "1 4 16 64"),
            ("1..6:x1.5", "1 2 3 5"),
            ("0.1..0.3:0.1", "0.1 0.2 0.3"),
            ("10ms..1s:x10", "10ms 100ms 1s"),
            ("50%..90%:20%", "50% 70% 90%"),
            ("60/min..2/s:0.5/s", "1/s 1.5/s 2/s"),
            ("1x..2x:0.5x", "1x 1.5x 2x"),
            ("0..1,0..2", "0..1 0..2"),
            ("../a.csv", "../a.csv"),
            (
                "off,{a=1,b=[2,3]},'x,y',min(a,b)",
                "off {a=1,b=[2,3]} 'x,y' min(a,b)",
            ),
        ] {
            assert_eq!(parse_list(text).expect(text).join(" "), expected);
        }
    }

    #[test]
    fn a_mistake_is_an_error() {
        assert!(parse_list("1..1000").is_ok());
        for text in [
            "1..1001", "8..1", "1..", "1..8:0", "1..8:-1", "0..8:x2", "1..8:x1", "1s..9s",
            "1..9s:1", "1,,2", "1,2,1", "a,'a'",
        ] {
            assert!(parse_list(text).is_err(), "{text}");
        }
    }
}
