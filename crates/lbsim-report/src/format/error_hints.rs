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

/// Words that users mistake for scenario keys, mostly the names of command-line options. Each word
/// is followed by the real key and an example value.
const INTENDED_KEYS: [(&str, &str, &str); 6] = [
    ("rate", "workload.arrivals.poisson.rate", "1200/s"),
    ("balancers", "nodes.count", "4"),
    ("servers", "servers.0.count", "40"),
    ("concurrency", "servers.0.concurrency", "12"),
    (
        "service_time",
        "servers.0.service_time.exponential.mean",
        "60ms",
    ),
    ("slo", "slo.error_rate", "'<= 0.1%'"),
];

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
    if let Some(concept) = Concept::of_unknown_key(cause) {
        let name = concept.keys[0].rsplit('.').next().unwrap_or_default();
        return is_missing && error.key == join(table, name);
    }
    if let [QuickFix::Replace(name)] = &cause.quick_fixes[..] {
        return is_missing && error.key == join(table, name);
    }
    let Some((key, _)) = intended_key(cause) else {
        return false;
    };
    if error.key == key {
        is_missing
    } else {
        // An error about an enclosing table is a consequence too. For example, writing `rate` for
        // `workload.arrivals.poisson.rate` leaves `workload` incomplete.
        !error.key.is_empty() && path_covers(&error.key, key)
    }
}

/// Returns the key that the user probably meant and an example value, or `None` if `error` is not
/// about a word in `INTENDED_KEYS`.
fn intended_key(error: &ConfigError) -> Option<(&'static str, &'static str)> {
    let word = match error.kind {
        ErrorKind::UnknownKey => error.key.strip_prefix("workload.").unwrap_or(&error.key),
        // `--set servers=4` is a type error, because `servers` is not a number, and probably means
        // `servers.0.count`. For the same mistake in a file, the parser's own advice is more
        // useful.
        ErrorKind::WrongType if error.origin != Origin::File => &error.key,
        _ => return None,
    };
    let word = word.replace('-', "_");
    let (_, key, example) = INTENDED_KEYS.iter().find(|(name, ..)| *name == word)?;
    Some((key, example))
}

/// Returns whether the user wrote a plain duration where a distribution is expected, such as
/// `service_time = "5ms"`.
fn is_duration_for_distribution(error: &ConfigError) -> bool {
    let value = error.value_text.as_deref().unwrap_or_default();
    let name = error.key.rsplit('.').next().unwrap_or_default();
    let is_distribution = |key: &KeyDoc| match key.shape {
        Shape::Like("servers.N.service_time") => key.path.ends_with(&format!(".{name}")),
        _ => key.path.ends_with(&format!(".{name}.exponential.mean")),
    };
    parse_duration(value.trim_matches(['"', '\''])).is_ok() && KEYS.iter().any(is_distribution)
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
    let specific_fix = suggest_intended_key(error)
        .or_else(|| advise_on_key(error))
        .or_else(|| describe_switch(error));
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
    } else {
        error.clone()
    }
}

/// Names the key that the user probably meant, with an example if the error is in an option.
fn suggest_intended_key(error: &ConfigError) -> Option<String> {
    let (key, example) = intended_key(error)?;
    Some(if error.origin.is_option() {
        format!("write {key}={example}")
    } else {
        format!("the key is `{key}`")
    })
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
            ("concurrency", "concurency", "did you mean `concurrency`?"),
            (
                "arrivals.poisson.rate",
                "rate",
                "the key is `workload.arrivals.poisson.rate`",
            ),
            (
                "service_time.exponential.mean",
                "service_time",
                "name a distribution: service_time.exponential.mean = '5ms'",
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
    fn the_suggested_overrides_are_valid() {
        for (word, key, example) in INTENDED_KEYS {
            let tried = fixes(VALID, &[(word.to_owned(), "4".to_owned())]);
            assert_eq!(tried[0], format!("write {key}={example}"));
            let suggested = [(key.to_owned(), example.to_owned())];
            assert_eq!(fixes(VALID, &suggested), [""; 0], "{key}");
        }
    }
}
