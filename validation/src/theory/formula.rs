//! Evaluates the formulas in `validation/theory/tables.toml`, with `nanoexpr`.

use nanoexpr::{ErrorKind, Functions, Math, Variables};

/// Evaluates a formula. `lookup` returns the value of a variable, which is NaN for an empty cell. A
/// formula that compares such a value is NaN too.
///
/// # Panics
/// If the formula is malformed, or divides by zero.
pub fn evaluate(formula: &str, lookup: &dyn Fn(&str) -> f64) -> f64 {
    let variables = Variables(|name: &str| Some(lookup(name)));
    let functions = Functions(|name: &str, arguments: &[f64]| match (name, arguments) {
        ("if", &[condition, yes, no]) => Some(Ok(if condition == 0.0 { no } else { yes })),
        _ => None,
    });
    match nanoexpr::evaluate_with(formula, &(variables, (functions, Math))) {
        Ok(value) => value,
        Err(error) if error.kind == ErrorKind::Domain => f64::NAN,
        Err(error) => panic!("`{formula}`: {error}"),
    }
}
