//! The syntax of `--slo`: a list of limits, such as `errors=0.1%,p99=500ms`.

use crate::settings::prelude::OFF;

/// Describes the syntax of `--slo` in error messages.
pub const SYNTAX: &str = "expected limits such as 0.1%, errors=0.1%,p99=500ms or errors=500,downtime=5s; \
    `lbsim list metrics` has the other names";

/// A user who limits the error rate to this percentage or more, as in `99.9%`, probably means the success rate.
pub const MIN_AVAILABILITY_PERCENT: f64 = 50.0;

/// Splits a list of limits into the keys and values that the table `[slo]` would have. A percentage alone is the
/// error rate, and so is what an availability leaves. The other names and the values are not checked.
///
/// # Errors
/// Returns a message for the user if a part is not a limit, if a name is listed twice, or if
/// [`check_errors`] fails.
pub fn split_limits(text: &str) -> Result<Vec<(String, String)>, String> {
    let mut limits: Vec<(String, String)> = Vec::new();
    for part in text.split(',').map(str::trim) {
        let (name, limit) = match part.find(['<', '>', '=']) {
            Some(index) => part.split_at(index),
            None if part.ends_with('%') => ("errors", part),
            None if part.parse::<u64>().is_ok() => {
                return Err(format!(
                    "write {part}% for an error rate, or errors={part} for a number of errors"
                ));
            }
            None => return Err(SYNTAX.to_owned()),
        };

        let limit = limit.strip_prefix('=').unwrap_or(limit).trim();
        // `errors` can name both the count and the rate, which need two keys.
        let name = match name.trim() {
            "errors" if limit.ends_with('%') || limit == OFF => "error_rate",
            name => name,
        };
        if limit.starts_with('<') {
            check_errors(
                &name.replace(' ', "_"),
                limit.trim_start_matches(['<', '=', ' ']),
            )?;
        }
        let (name, limit) = match convert_availability(name, limit) {
            Some(converted) => converted?,
            None => (name.to_owned(), limit.to_owned()),
        };
        if limits.iter().any(|(other, _)| *other == name) {
            return Err(format!("{name} has two limits"));
        }
        limits.push((name, limit));
    }
    Ok(limits)
}

/// Converts a `limit` on `availability` or on `CLASS.availability` to the name and the limit of the error rate. Returns
/// `None` for any other `name`, and a message for the user if the limit is no minimum in percent.
pub(super) fn convert_availability(
    name: &str,
    limit: &str,
) -> Option<Result<(String, String), &'static str>> {
    let class = name.strip_suffix("availability")?;
    if !class.is_empty() && !class.ends_with('.') {
        return None;
    }

    let number = limit.trim_start_matches(['>', '=', ' ']).strip_suffix('%');
    let percent = number.and_then(|number| number.trim().parse::<f64>().ok());
    let Some(percent) = percent.filter(|it| *it > MIN_AVAILABILITY_PERCENT && *it <= 100.0) else {
        return Some(Err(
            "write the lowest availability as a percentage above 50%, such as availability=99.9%",
        ));
    };

    let is_strict = limit.starts_with('>') && !limit.starts_with(">=");
    let comparison = if is_strict { "<" } else { "" };
    // Without rounding, 99.9% would leave 0.09999999999999432%.
    let errors = ((100.0 - percent) * 1e9).round() / 1e9;
    Some(Ok((
        format!("{class}error_rate"),
        format!("{comparison}{errors}%"),
    )))
}

/// Checks that the `value` of a limit on `errors` or `error_rate` is not meant for another metric. Accepts any other
/// `metric`.
///
/// # Errors
/// Returns a message for the user if a count is not a whole number, or if a rate is [`MIN_AVAILABILITY_PERCENT`] or more.
pub fn check_errors(metric: &str, value: &str) -> Result<(), &'static str> {
    let percent = value
        .strip_suffix('%')
        .and_then(|number| number.trim().parse().ok());
    match metric {
        "error_rate" if percent >= Some(MIN_AVAILABILITY_PERCENT) => {
            Err("give the allowed error rate: for 99.9% availability, that is 0.1%")
        }
        "errors" if value.parse::<u64>().is_err() => {
            Err("write a whole number of errors, or an error rate with %")
        }
        _ => Ok(()),
    }
}
