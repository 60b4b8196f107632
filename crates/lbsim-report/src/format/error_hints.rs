//! Reduces the errors in a scenario to the mistakes that caused them, and names the key that the
//! user probably meant.
//!
//! The parser reports each table by itself. One misplaced key can therefore cause several errors,
//! none of which says where the key belongs.

use lbsim_runner::study::KEYS;
use sim_core::config::{ConfigError, Origin};
use sim_core::settings::error::{ErrorKind, QuickFix};
use sim_core::settings::prelude::{KeyDoc, Shape};
use sim_core::settings::reader::{join, path_covers};
use sim_core::settings::units::parse_duration;

use super::concepts::{Concept, advise_on_key};

/// Returns `errors` without duplicates, and without the errors that are only a consequence of a
/// misspelled or misplaced key. Errors for common mistakes get a specific fix.
pub fn clarify(errors: &[ConfigError]) -> Vec<ConfigError> {
    let mut clarified: Vec<ConfigError> = Vec::new();
    for error in errors {
        let is_consequence = errors.iter().any(|cause| follows_from(error, cause));
        // The parser reports some errors once for each policy.
        let is_same = |other: &ConfigError| {
            (&other.key, &other.problem, &other.origin, &other.span)
                == (&error.key, &error.problem, &error.origin, &error.span)
        };
        if !is_consequence && !clarified.iter().any(is_same) {
            clarified.push(with_hint(error));
        }
    }
    clarified
}

/// Returns whether `error` is only a consequence of the unknown key in `cause`. For example, the
/// typo `concurency` also causes the error that `concurrency` is missing.
fn follows_from(error: &ConfigError, cause: &ConfigError) -> bool {
    if cause.kind != ErrorKind::UnknownKey || error.kind != ErrorKind::Other {
        return false;
    }
    let is_missing = matches!(error.quick_fixes[..], [QuickFix::AddLine(_)]);
    let table = cause.key.rsplit_once('.').map_or("", |(table, _)| table);

    let Some(concept) = Concept::of_unknown_key(cause) else {
        return match &cause.quick_fixes[..] {
            [QuickFix::Replace(name)] => is_missing && error.key == join(table, name),
            _ => false,
        };
    };

    // A server's setting at the top level was probably meant for the first group.
    let group = if table.is_empty() { "servers.0" } else { table };
    let intended_key = concept.keys[0].replace("servers.N", group);
    if error.key == intended_key {
        is_missing
    } else {
        // An error about an enclosing table is a consequence too. For example, writing `rate` for
        // `workload.arrivals.poisson.rate` leaves `workload` incomplete.
        !error.key.is_empty() && path_covers(&error.key, &intended_key)
    }
}

/// Returns whether the user wrote a plain duration where a distribution is expected, such as
/// `think = "5ms"`.
fn is_duration_for_distribution(error: &ConfigError) -> bool {
    let value = error.value_text.as_deref().unwrap_or_default();
    let name = error.key.rsplit('.').next().unwrap_or_default();
    let is_distribution = |key: &KeyDoc| match key.shape {
        Shape::Like("servers.N.service_time") => key.path.ends_with(&format!(".{name}")),
        _ => key.path.ends_with(&format!(".{name}.exponential.mean")),
    };
    parse_duration(value.trim_matches(['"', '\''])).is_ok() && KEYS.iter().any(is_distribution)
}

/// Returns whether the user gave a plain value to a table, as in `timeouts = "1s"`, and got no advice yet.
fn is_value_for_table(error: &ConfigError) -> bool {
    let is_table = |key: &KeyDoc| key.path == error.key && key.shape == Shape::Table;
    error.kind == ErrorKind::WrongType && error.fix.is_none() && KEYS.iter().any(is_table)
}

/// Returns a fix for a key that takes either a word such as `"off"` or a table, but was given
/// another type of value. Returns `None` for any other error.
fn describe_switch(error: &ConfigError) -> Option<String> {
    let index = KEYS.iter().position(|key| key.path == error.key)?;
    let Shape::Either(Shape::Words(words), Shape::Table) = KEYS[index].shape else {
        return None;
    };
    if error.kind != ErrorKind::WrongType {
        return None;
    }
    let first = KEYS.get(index + 1)?;
    let fix = format!(
        "write \"{}\", or set one of its keys, such as {}={}; see `lbsim list keys {}`",
        words.join("\" or \""),
        first.path,
        first.default_toml.unwrap_or("VALUE"),
        error.key
    );

    // Turning the table on may not be enough: `gossip = "on"` still broadcasts the heartbeats.
    if error.value_text.as_deref() != Some("false")
        && let Some(concept) = Concept::find(&error.key)
    {
        let advice = concept.setting.describe(&error.key, &error.origin);
        return Some(format!("{fix}; {advice}"));
    }
    Some(fix)
}

/// Returns a copy of `error`. If the error is a common mistake, the copy suggests a specific fix.
pub fn with_hint(error: &ConfigError) -> ConfigError {
    let specific_fix = advise_on_key(error).or_else(|| describe_switch(error));
    if let Some(fix) = specific_fix {
        // This fix replaces the general advice.
        ConfigError {
            allowed: None,
            quick_fixes: Vec::new(),
            ..error.clone().fix(fix)
        }
    } else if error.key == "warmup" && error.origin == Origin::File && error.fix.is_none() {
        error.clone().fix("change it here, or with --warmup TIME")
    } else if is_duration_for_distribution(error) {
        error.clone().fix(suggest_distribution(error))
    } else if is_value_for_table(error) {
        let fix = format!("set one of its keys; see `lbsim list keys {}`", error.key);
        error.clone().fix(fix)
    } else {
        error.clone()
    }
}

/// Shows how to write the rejected duration as the mean of a distribution.
fn suggest_distribution(error: &ConfigError) -> String {
    let name = error.key.rsplit('.').next().unwrap_or_default();
    let value = error.value_text.as_deref().unwrap_or_default();
    if error.origin.is_option() {
        format!(
            "name a distribution: {}.exponential.mean={value}",
            error.key
        )
    } else {
        format!("name a distribution: {name}.exponential.mean = {value}")
    }
}

#[cfg(test)]
mod tests {
    use lbsim_runner::study::Study;

    use super::*;

    const VALID: &str = "name = 'a'\nduration = '1s'\npolicy = ['nginx', 'haproxy']\n\
                         [[servers]]\ncount = 2\nconcurrency = 4\n\
                         service_time.exponential.mean = '5ms'\n\
                         [workload]\narrivals.poisson.rate = '9/s'\n";

    fn fixes(text: &str, overrides: &[(String, String)]) -> Vec<String> {
        let parsed = Study::parse(text, overrides, &|_| Err(String::new()));
        let errors = clarify(&parsed.err().unwrap_or_default()).into_iter();
        errors.map(|error| error.fix.unwrap_or_default()).collect()
    }

    #[test]
    fn one_mistake_gives_one_error_with_its_fix() {
        for (valid, mistake, fix) in [
            (
                "name = 'a'",
                "timeouts = '1s'",
                "set one of its keys; see `lbsim list keys timeouts`",
            ),
            (
                "name = 'a'",
                "balancers = 4",
                "the number of load balancers is `balancers.count`; for example, write `count = 8` in [balancers]",
            ),
            ("concurrency", "concurency", "did you mean `concurrency`?"),
            (
                "arrivals.poisson.rate",
                "rate",
                "the request rate is `workload.arrivals.poisson.rate`; for example, write \
                 `arrivals.poisson.rate = \"400/s\"` in [workload]",
            ),
            (
                "count = 2",
                "pauses = { rate = '1/s', length = '5ms' }",
                "name a distribution: length.exponential.mean = '5ms'",
            ),
        ] {
            assert_eq!(fixes(&VALID.replace(valid, mistake), &[]), [fix]);
        }
    }

    #[test]
    fn an_invalid_value_is_reported_next_to_a_misplaced_key() {
        let text = VALID.replace("concurrency = 4", "concurrency = 0");
        let text = text.replace("arrivals.poisson.rate", "rate");
        assert_eq!(fixes(&text, &[]).len(), 2);
    }

    #[test]
    fn a_wrong_name_explains_a_missing_key_only_in_its_own_group() {
        for mistake in [
            "[[servers]]\ncount = 2\ncapacity = 4\nservice_time.constant.mean = '5ms'",
            "[[faults]]\ncapacity.limit = 1",
        ] {
            let text = format!("{VALID}{mistake}");
            assert_eq!(fixes(&text, &[]).len(), 1, "{mistake}");

            let incomplete = text.replace("concurrency = 4", "");
            assert_eq!(fixes(&incomplete, &[]).len(), 2, "{mistake}");
        }
    }

    #[test]
    fn the_name_of_an_option_leads_to_a_key_that_takes_the_same_value() {
        for (name, key, value) in [
            ("rate", "workload.arrivals.poisson.rate", "4/s"),
            ("balancers", "balancers.count", "4"),
            ("servers", "servers.N.count", "4"),
            ("concurrency", "servers.N.concurrency", "4"),
            (
                "service_time",
                "servers.N.service_time.exponential.mean",
                "4ms",
            ),
            ("slo", "slo.error_rate", "0"),
        ] {
            let tried = fixes(VALID, &[(name.to_owned(), value.to_owned())]);
            assert!(tried[0].contains(&format!("`{key}`")), "{tried:?}");

            let suggested = [(key.replace(".N.", ".0."), value.to_owned())];
            assert_eq!(fixes(VALID, &suggested), [""; 0], "{key}");
        }
    }
}
