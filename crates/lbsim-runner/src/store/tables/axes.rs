//! Builds the CSV columns that show each point's value for the keys that a sweep varies (its axes).

use sim_core::config::{Scenario, ServerGroup};
use sim_core::util::format::unique;

use super::float_cell;
use super::names::column_name;
use super::writer::is_number;
use crate::results::Results;
use crate::study::FAULTS;
use crate::sweep::changes::TRAFFIC;
use crate::sweep::values::{Quantity, Unit};

/// The tables of a scenario that have the name of a column with a count or a verdict. An axis for such
/// a table gets the suffix `_text`.
const TAKEN_NAMES: [&str; 4] = ["servers", "balancers", "requests", "slo"];

/// The columns of all axes of a sweep.
pub struct Axes {
    pub(super) columns: Vec<AxisColumn>,
}

/// A column with one cell per point.
pub(super) struct AxisColumn {
    /// The option of the swept key, or else the key with its dots, and any suffix such as `_ms`.
    pub name: String,
    pub cells: Vec<String>,
    /// Whether the cells are text, and neither numbers nor booleans.
    is_text: bool,
}

impl Axes {
    /// Builds the columns for the swept `keys`. For each point, `points` yields its value of each
    /// key, and its scenario. The values of `text_keys` stay text even if they look like numbers.
    pub fn new<'a>(
        keys: &[String],
        text_keys: &[String],
        points: impl Iterator<Item = (&'a [String], &'a Scenario)>,
    ) -> Self {
        let (values, scenarios): (Vec<_>, Vec<_>) = points.unzip();

        let texts_of =
            |index: usize| -> Vec<&str> { values.iter().map(|point| &*point[index]).collect() };
        let options: Vec<_> = (0..keys.len())
            .map(|index| find_option(&keys[index], &texts_of(index), &scenarios))
            .collect();

        let mut all_columns = Vec::new();
        for (index, key) in keys.iter().enumerate() {
            // Two axes can have the same option, as `traffic` and a request rate do. The first gets
            // its name, unless another axis has that name as its key.
            let is_taken = |option: &&str| {
                options[..index].contains(&Some(option)) || keys.iter().any(|key| key == option)
            };
            let name = match options[index].filter(|option| !is_taken(option)) {
                Some(option) => option,
                None if TAKEN_NAMES.contains(&&**key) => &format!("{key}_text"),
                None => key,
            };
            all_columns.extend(columns(name, &texts_of(index), text_keys.contains(key)));
        }
        Self {
            columns: all_columns,
        }
    }

    /// Builds the columns for the axes of `results`, which need not have any runs.
    pub fn of(results: &Results) -> Self {
        let points = results.points.iter();
        Self::new(
            &results.axes,
            &results.text_axes,
            points.map(|point| (&point.axis_values[..], &*point.scenario)),
        )
    }

    /// Returns the names that the columns have in a CSV file.
    pub fn headers(&self) -> Vec<String> {
        self.columns.iter().map(AxisColumn::header).collect()
    }

    /// Returns those of [`Self::headers`] whose columns hold text. A reader of a CSV file cannot tell, because
    /// a text may look like a number or like a missing value.
    pub fn text_headers(&self) -> Vec<String> {
        let text_columns = self.columns.iter().filter(|column| column.is_text);
        text_columns.map(AxisColumn::header).collect()
    }
}

impl AxisColumn {
    pub fn header(&self) -> String {
        column_name(&self.name)
    }
}

/// Returns the name of the command-line option that has the same effect as the axis `key`, with `_` for
/// each `-`. Returns `None` if there is no such option, or if it has the name of the key.
///
/// `texts` holds the value of the axis at each point, and `scenarios` the scenario of each point.
fn find_option(key: &str, texts: &[&str], scenarios: &[&Scenario]) -> Option<&'static str> {
    let is_total = |count: fn(&Scenario) -> u32| {
        let totals = scenarios.iter().map(|scenario| count(scenario).to_string());
        totals.eq(texts.iter().copied())
    };
    // An option sets a key in all groups of servers, whereas an axis may set it in only one.
    let is_shared = |are_equal: fn(&ServerGroup, &ServerGroup) -> bool| {
        let mut pairs = scenarios
            .iter()
            .flat_map(|scenario| scenario.servers.array_windows());
        pairs.all(|[group, next]| are_equal(group, next))
    };

    let option = match key.split('.').collect::<Vec<_>>()[..] {
        [TRAFFIC] | ["workload", "arrivals", "poisson" | "constant", "rate"] => "rate",
        ["workload", "arrivals", "trace", "file"] => "trace",
        ["servers", _, "count"] if is_total(Scenario::configured_count) => "servers",
        ["servers", _, "concurrency"] if is_shared(|a, b| a.concurrency == b.concurrency) => {
            "concurrency"
        }
        ["servers", _, "service_time"] | ["servers", _, "service_time", "exponential", "mean"]
            if is_shared(|a, b| a.service_time == b.service_time) =>
        {
            "service_time"
        }
        ["balancers", "count"] if is_total(|scenario| scenario.nodes.count) => "balancers",
        ["heartbeat", "interval"] => "heartbeat",
        ["clients", "timeout"] => "timeout",
        ["timeouts", "attempt"] => "attempt_timeout",
        ["retries", "max"] => "retries",
        ["clients", "retries", "max"] => "client_retries",
        [FAULTS] => "fault",
        _ => return None,
    };
    Some(option)
}

/// Builds the CSV columns for the swept key `key`. `texts` holds the key's value at each point.
///
/// The column `KEY` shows the values as the user wrote them. Each unit adds a numeric column: for
/// example, `500us` is `0.5` in `KEY_ms`.
///
/// If only some values are plain numbers, the other values move to `KEY_text`, so that each column
/// has one type. If `is_text` is set, no value counts as a plain number.
fn columns(key: &str, texts: &[&str], is_text: bool) -> Vec<AxisColumn> {
    let mut columns = if is_text {
        vec![build_text_column(key.to_owned(), texts, str::to_owned)]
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
    if texts.iter().all(|text| text.parse::<bool>().is_ok()) {
        return vec![build_column(key.to_owned(), texts, str::to_owned)];
    }

    let mut numbers = texts.to_vec();
    numbers.retain(|text| is_number(text));
    if numbers.is_empty() {
        return vec![build_text_column(key.to_owned(), texts, str::to_owned)];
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
        columns.push(build_text_column(format!("{key}_text"), texts, text_cell));
    }
    columns
}

fn build_column(name: String, texts: &[&str], cell: impl Fn(&str) -> String) -> AxisColumn {
    AxisColumn {
        name,
        cells: texts.iter().copied().map(cell).collect(),
        is_text: false,
    }
}

fn build_text_column(name: String, texts: &[&str], cell: impl Fn(&str) -> String) -> AxisColumn {
    AxisColumn {
        is_text: true,
        ..build_column(name, texts, cell)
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
            let columns = columns("a", &values.split(',').collect::<Vec<_>>(), false);
            let format =
                |column: &AxisColumn| format!("{}={}", column.name, column.cells.join(","));
            assert_eq!(
                columns.iter().map(format).collect::<Vec<_>>().join(" "),
                expected
            );
        }
    }

    #[test]
    fn text_stays_as_it_was_typed_even_if_it_looks_like_another_type() {
        for texts in [["3.1", "3.10"], ["1", "new"], ["true", "false"]] {
            let [column] = &columns("a", &texts, true)[..] else {
                panic!("{texts:?} need one column");
            };
            assert_eq!(column.cells, texts);
            assert!(column.is_text);
        }
    }

    #[test]
    fn numbers_and_booleans_are_no_text() {
        for (texts, expected) in [
            (["1", "off"], &["a_text"][..]),
            (["1s", "2s"], &["a"]),
            (["true", "false"], &[]),
        ] {
            let columns = columns("a", &texts, false);
            assert_eq!(Axes { columns }.text_headers(), expected, "{texts:?}");
        }
    }
}
