//! Turns keys and metrics into the names of CSV columns, and checks that those names are distinct.

use std::collections::BTreeMap;

use sim_core::UserError;
use sim_core::metrics::columns::EVENT_COLUMNS;
use sim_core::metrics::columns::tables::{
    BASELINE_KEY, LOWER_BOUND_KEYS, PAIRED_SUFFIXES, POINT_KEYS, POINT_SUFFIXES, QUANTILE_KEYS,
    RUN_KEYS,
};

use super::cost::COST_KEYS;
use super::{Axes, PART_TABLES, PERIOD_TABLE, SERVER_NAME_KEYS, SERVER_SERIES_TABLE, column_names};
use crate::results::Results;

/// Returns the name of the column for a key or a metric. The name has no dots, because Altair, SQL
/// and the queries of pandas read a dot as access to a field.
pub fn column_name(name: &str) -> String {
    name.replace('.', "_")
}

/// Fails if two different names would get the same column, such as `a.b` and `a_b`. `results` need
/// not have any runs, so the check includes the columns that the tables may later leave out.
pub(crate) fn check_distinct(results: &Results) -> Result<(), UserError> {
    let mut name_by_column = BTreeMap::new();
    for (column, name) in list_columns(results) {
        if let Some(other) = name_by_column.insert(column.clone(), name.clone())
            && other != name
        {
            let problem = format!("`{name}` and `{other}` would share the CSV column `{column}`");
            return Err(UserError::new(problem)
                .with_note("the name of a column has `_` in place of each dot")
                .with_help(format!(
                    "rename the request class, policy or key in `{name}`"
                )));
        }
    }
    Ok(())
}

/// Lists each possible column with the name from which it is derived. The names that a user can
/// choose come last.
fn list_columns(results: &Results) -> Vec<(String, String)> {
    let keys = [
        &[BASELINE_KEY][..],
        &RUN_KEYS,
        &POINT_KEYS,
        &LOWER_BOUND_KEYS,
        &QUANTILE_KEYS,
        &COST_KEYS,
        &SERVER_NAME_KEYS,
    ]
    .concat();
    let tables = PART_TABLES
        .iter()
        .chain([&PERIOD_TABLE, &SERVER_SERIES_TABLE]);
    let parts = tables.flat_map(|table| table.columns).chain(EVENT_COLUMNS);
    let fixed = keys
        .iter()
        .map(|key| key.name)
        .chain(parts.map(|part| part.name));
    let mut columns: Vec<_> = fixed
        .map(|name| (name.to_owned(), name.to_owned()))
        .collect();

    for metric in results.all_metrics() {
        for suffixes in [&POINT_SUFFIXES[..], &PAIRED_SUFFIXES] {
            for column in column_names(&[], &[metric], suffixes) {
                let suffix = &column[metric.name.len()..];
                let name = format!("{}{suffix}", metric.name);
                columns.push((column, name));
            }
        }
    }

    for axis in Axes::of(results).columns {
        columns.push((column_name(&axis.name), axis.name));
    }
    columns
}
