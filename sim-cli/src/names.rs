//! Rejects an extension if its name, or the name of one of its metrics, could be confused with an
//! existing key, metric or CSV column.

use lbsim_report::format::metrics;
use lbsim_runner::store::tables::{SIZE_KEYS, column_names};
use lbsim_runner::study::Study;
use lbsim_runner::sweep::{self, league};
use sim_core::UserError;
use sim_core::config::Scenario;
use sim_core::engine::prelude::CustomExtension;
use sim_core::metrics::METRICS;
use sim_core::metrics::columns::tables::{
    BASELINE_KEY, CENSORED_SUFFIX, LOWER_BOUND_KEYS, PAIRED_SUFFIXES, POINT_KEY, POINT_KEYS,
    POINT_SUFFIXES, RUN_KEYS,
};
use sim_core::settings::prelude::keys_of;

/// Fails if the name of an extension or of one of its metrics is invalid or already taken.
///
/// Call this function before registering the `extensions`, or their own names would count as taken.
pub fn check(extensions: &[CustomExtension]) -> Result<(), UserError> {
    if extensions.is_empty() {
        return Ok(());
    }
    let mut taken = list_built_in_names();
    for extension in extensions {
        claim(&mut taken, "an extension", extension.table.name)?;
        for metric in extension.metrics {
            claim(&mut taken, "a metric", metric.name)?;
        }
    }
    Ok(())
}

/// Lists the names that lbsim already uses for top-level keys and CSV columns. Keys and columns
/// share one namespace, because a key that a sweep varies becomes a column.
fn list_built_in_names() -> Vec<String> {
    let columns = [
        &[POINT_KEY, BASELINE_KEY][..],
        &SIZE_KEYS,
        &RUN_KEYS,
        &POINT_KEYS,
        &LOWER_BOUND_KEYS,
    ];
    let metrics = Vec::from_iter(METRICS);
    let mut names = column_names(&columns.concat(), &metrics, &POINT_SUFFIXES);
    names.extend(column_names(&[], &metrics, &PAIRED_SUFFIXES));
    let sweep_keys = sweep::key_reference().into_iter().map(|key| key.path);
    let keys = sweep_keys.chain([league::FLEET]).chain(keys_of::<Study>());
    names.extend(keys.map(str::to_owned));
    names
}

/// Adds `name` to `taken`, along with the CSV columns derived from it, such as `NAME_ci_low`. Fails
/// if `name` is invalid or any of these names is taken.
///
/// `kind` describes the named thing in the error message, for example `a metric`.
fn claim(taken: &mut Vec<String>, kind: &str, name: &str) -> Result<(), UserError> {
    let is_allowed = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '_';
    if !name.starts_with(|c: char| c.is_ascii_lowercase()) || !name.chars().all(is_allowed) {
        return Err(
            UserError::new(format!("`{name}` is not a valid name for {kind}"))
                .with_help("use lowercase letters, digits and `_`, and start with a letter"),
        );
    }
    let suffixes = POINT_SUFFIXES
        .iter()
        .chain(&PAIRED_SUFFIXES)
        .chain([&CENSORED_SUFFIX]);
    let columns: Vec<_> = suffixes
        .map(|suffix| format!("{name}{}", suffix.name))
        .collect();
    // `--metric` also accepts short names, such as `p99`.
    let is_metric = metrics::resolve(name, &Scenario::default()).is_ok();
    if is_metric || columns.iter().any(|column| taken.contains(column)) {
        return Err(
            UserError::new(format!("the name `{name}` of {kind} is taken"))
                .with_note("keys, extensions, metrics and CSV columns need different names")
                .with_help("choose another name in the program"),
        );
    }
    taken.extend(columns);
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_invalid_or_taken_name_is_refused() {
        let mut taken = list_built_in_names();
        let mut claim =
            |name| claim(&mut taken, "a metric", name).map_err(|error| error.to_string());
        assert_eq!([claim("gap"), claim("cost_diff")], [Ok(()), Ok(())]);
        let names = "gap gap_ci_low cost errors p99 latency_ms_p95 control_bytes downtime_s_min \
                     errors_diff verdict point gossip policy slo expect axes fleet";
        for name in names.split(' ') {
            assert!(claim(name).expect_err(name).contains("is taken"), "{name}");
        }
        for name in ["", "Gap", "a.b", "a,b", "1st"] {
            assert!(
                claim(name).expect_err(name).contains("not a valid"),
                "{name}"
            );
        }
    }
}
