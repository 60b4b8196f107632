//! Evaluates the formulas in `data/oracles/tables.toml`, with `nanoexpr`.

use std::cmp::Ordering;

use nanoexpr::{ErrorKind, Functions, Number, Variables};

/// A number in a formula. `nanoexpr` supports `f64` only with a feature that the engine leaves out.
#[derive(Clone, Copy, Default)]
struct Real(f64);

macro_rules! operations {
    ($($name:ident: $operation:expr),*) => {$(
        fn $name(self, other: Self) -> Result<Self, ErrorKind> {
            Ok(Self($operation(self.0, other.0)))
        }
    )*};
}

impl Number for Real {
    operations!(add: std::ops::Add::add, subtract: std::ops::Sub::sub, multiply: std::ops::Mul::mul);
    operations!(divide: std::ops::Div::div, remainder: libm::fmod, power: libm::pow);

    fn parse(literal: &str) -> Option<Self> {
        literal.parse().ok().map(Self)
    }

    fn negate(self) -> Result<Self, ErrorKind> {
        Ok(Self(-self.0))
    }

    fn compare(self, other: Self) -> Result<Ordering, ErrorKind> {
        self.0.partial_cmp(&other.0).ok_or(ErrorKind::Domain)
    }

    fn from_bool(value: bool) -> Result<Self, ErrorKind> {
        Ok(Self(value.into()))
    }
}

fn call(name: &str, arguments: &[Real]) -> Option<Result<Real, ErrorKind>> {
    Some(Ok(Real(match (name, arguments) {
        ("if", [Real(condition), yes, no]) => if *condition == 0.0 { no } else { yes }.0,
        ("min", [a, b]) => a.0.min(b.0),
        ("max", [a, b]) => a.0.max(b.0),
        ("floor", [value]) => value.0.floor(),
        ("ceil", [value]) => value.0.ceil(),
        ("round", [value]) => value.0.round(),
        ("sqrt", [value]) => value.0.sqrt(),
        ("cos", [value]) => libm::cos(value.0),
        _ => return None,
    })))
}

/// Evaluates a formula. `lookup` returns the value of a variable, which is NaN for an empty cell. A
/// formula that compares such a value is NaN too.
///
/// # Panics
/// If the formula is malformed.
pub fn evaluate(formula: &str, lookup: &dyn Fn(&str) -> f64) -> f64 {
    let variables = Variables(|name: &str| Some(Real(lookup(name))));
    match nanoexpr::evaluate_with(formula, &(variables, Functions(call))) {
        Ok(Real(value)) => value,
        Err(error) if error.kind == ErrorKind::Domain => f64::NAN,
        Err(error) => panic!("`{formula}`: {error}"),
    }
}
