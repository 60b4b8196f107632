//! Builds the CSV columns that show each point's value for the keys that a sweep varies (its axes).

use sim_core::util::format::unique;

use super::{SIZE_KEYS, float_cell};
use crate::sweep::values::{Quantity, Unit};

/// A column with one cell per point.
pub(super) struct AxisColumn {
    pub name: String,
    pub cells: Vec<String>,
}

/// Builds the CSV columns for the swept key `key`. `texts` holds the key's value at each point.
///
/// The column `KEY` shows the values as the user wrote them. Each unit adds a numeric column: for
/// example, `500us` is `0.5` in `KEY_ms`.
///
/// If only some values are plain numbers, the other values move to `KEY_text`, so that each column
/// has one type. The values of the keys `servers` and `nodes` always go to `KEY_text`, because the
/// columns `servers` and `nodes` hold the counts.
pub(super) fn columns(key: &str, texts: &[&str]) -> Vec<AxisColumn> {
    let mut columns = if SIZE_KEYS.iter().any(|size| size.name == key) {
        vec![build_column(format!("{key}_text"), texts, str::to_owned)]
    } else {
        split_by_type(key, texts)
    };

    let quantities = texts.iter().filter_map(|text| quantity(text));
    for unit in unique(quantities.map(|(unit, _)| unit)) {
        let cell = |text: &str| match quantity(text) {
            Some((other, number)) if other == unit => float_cell(Some(number)),
            _ => String::new(),
        };
        columns.push(build_column(format!("{key}{unit}"), texts, cell));
    }
    columns
}

/// Returns the column `KEY`, and also `KEY_text` if `texts` mixes plain numbers with other values.
fn split_by_type(key: &str, texts: &[&str]) -> Vec<AxisColumn> {
    let is_number = |text: &str| text.parse().is_ok_and(f64::is_finite);
    let mut numbers = texts.to_vec();
    numbers.retain(|text| is_number(text));
    if numbers.is_empty() {
        return vec![build_column(key.to_owned(), texts, str::to_owned)];
    }

    // If any number has a fraction, all get a decimal point, so that readers infer the right type.
    let are_whole = numbers.iter().all(|text| text.parse::<i128>().is_ok());
    let number_cell = |text: &str| {
        if are_whole && is_number(text) {
            text.to_owned()
        } else {
            float_cell(text.parse().ok())
        }
    };
    let mut columns = vec![build_column(key.to_owned(), texts, number_cell)];

    if numbers.len() < texts.len() {
        let text_cell = |text: &str| if is_number(text) { "" } else { text }.to_owned();
        columns.push(build_column(format!("{key}_text"), texts, text_cell));
    }
    columns
}

fn build_column(name: String, texts: &[&str], cell: impl Fn(&str) -> String) -> AxisColumn {
    AxisColumn {
        name,
        cells: texts.iter().copied().map(cell).collect(),
    }
}

/// Parses a duration, a rate, a percentage or a factor. Returns the suffix of its column and its
/// number, such as `("_ms", 0.5)` for `500us`.
fn quantity(text: &str) -> Option<(&'static str, f64)> {
    let Quantity { number, unit } = Quantity::parse(text)?;
    let suffix = match unit {
        Unit::None => return None,
        Unit::Milliseconds => "_ms",
        Unit::PerSecond => "_per_s",
        Unit::Percent => "_percent",
        Unit::Factor => "_factor",
    };
    Some((suffix, number))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_column_has_one_type_and_units_become_numbers() {
        for (values, expected) in [
            ("10,0", "a=10,0"),
            ("1,1.5", "a=1.0,1.5"),
            ("push,pull", "a=push,pull"),
            ("1,off", "a=1, a_text=,off"),
            ("500us,1s,never", "a=500us,1s,never a_ms=0.5,1000.0,"),
            ("1_500/s,0.1/ms", "a=1_500/s,0.1/ms a_per_s=1500.0,100.0"),
            ("0%,30%", "a=0%,30% a_percent=0.0,30.0"),
            ("1x,1.5x", "a=1x,1.5x a_factor=1.0,1.5"),
            ("50%,6/s", "a=50%,6/s a_percent=50.0, a_per_s=,6.0"),
        ] {
            let columns = columns("a", &values.split(',').collect::<Vec<_>>());
            let format =
                |column: &AxisColumn| format!("{}={}", column.name, column.cells.join(","));
            assert_eq!(
                columns.iter().map(format).collect::<Vec<_>>().join(" "),
                expected
            );
        }
    }
}
