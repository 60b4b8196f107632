//! The language of the `expression` policy: compiles and evaluates an expression, and explains its
//! errors. The crate `nanoexpr` provides the syntax, and this file the numbers and the functions.

use std::cell::RefCell;
use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};

use nanoexpr::{Context, Error, ErrorKind, Instruction, Number, Program, Variables};

use super::Constants;
use super::lanes::{LANES, Lanes};
use super::variables::VARIABLES;
use crate::settings::prelude::{Item, SettingsReader, Value, ValueType, nearest, text};
use crate::util::format::intern;

const FUNCTIONS: [&str; 7] = ["min", "max", "abs", "floor", "sqrt", "ln", "exp"];
/// The number of entries in the evaluation stack. It is small because each evaluation clears it.
const STACK_SIZE: usize = 12;

/// A compiled expression.
#[derive(Clone, Copy)]
pub struct Expression {
    text: &'static str,
    program: Program<'static, 'static, Real, STACK_SIZE>,
    /// The same program for several servers at once, unless the expression compares or branches.
    lanes_program: Option<Program<'static, 'static, Lanes, STACK_SIZE>>,
    /// The variables and constants that it names.
    names: &'static [&'static str],
}

impl Expression {
    /// Compiles `text`, which may name the variables and `constants`.
    pub(crate) fn new(text: &str, constants: &[&str]) -> Result<Self, Error> {
        // A program borrows its code, which is therefore leaked. Sweeps and the web page parse the
        // same text many times, so cache it to leak only once.
        static COMPILED: Mutex<BTreeMap<&str, Expression>> = Mutex::new(BTreeMap::new());

        let new_code_buffer = || vec![Instruction::default(); text.len() + 1];
        // Check the syntax first, so that an invalid text leaks no code.
        nanoexpr::compile::<Real, STACK_SIZE>(text, &mut new_code_buffer())?;
        let names = Self::find_names(text, constants)?;

        let mut compiled = COMPILED.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(cached) = compiled.get(text) {
            return Ok(*cached);
        }

        let text = intern(text);
        let expression = Self {
            text,
            program: nanoexpr::compile(text, new_code_buffer().leak())?,
            lanes_program: Self::compile_for_lanes(text),
            names: names.leak(),
        };
        compiled.insert(text, expression);
        Ok(expression)
    }

    /// Compiles `text` for [`Lanes`], and leaks its code. Returns `None` if lanes cannot evaluate the expression.
    fn compile_for_lanes(
        text: &'static str,
    ) -> Option<Program<'static, 'static, Lanes, STACK_SIZE>> {
        let code = vec![Instruction::default(); text.len() + 1].leak();
        let program = nanoexpr::compile(text, code).ok()?;

        let variables = Variables(|_: &str| Some(Lanes::default()));
        program.evaluate(&(variables, MathFunctions)).ok()?;
        Some(program)
    }

    /// Returns the variables and `constants` that `text` names, or an error for an unknown name.
    fn find_names(text: &str, constants: &[&str]) -> Result<Vec<&'static str>, Error> {
        // Names are resolved only when evaluation reaches them. Replacing conditionals with
        // additions of the same length reaches every name and keeps the error spans valid.
        let branchless = text
            .replace(['?', ':'], "+")
            .replace("&&", "+ ")
            .replace("||", "+ ");

        let names = RefCell::new(Vec::new());
        let variable = |name: &str| {
            if !VARIABLES.contains(&name) && !constants.contains(&name) {
                return None;
            }
            names.borrow_mut().push(intern(name));
            Some(Real(1.0))
        };
        nanoexpr::evaluate_with(&branchless, &(Variables(variable), MathFunctions))?;
        Ok(names.take())
    }

    /// Returns whether the expression names a variable or a constant.
    pub(super) fn uses(&self, name: &str) -> bool {
        self.names.contains(&name)
    }

    pub(super) fn uses_any(&self, names: &[&str]) -> bool {
        names.iter().any(|name| self.uses(name))
    }

    /// Evaluates the expression. An error or NaN yields infinity, so that the server comes last.
    #[inline]
    pub(super) fn value(&self, variable: impl Fn(&str) -> Option<f64>) -> f64 {
        let variables = Variables(|name: &str| variable(name).map(Real));
        self.program
            .evaluate(&(variables, MathFunctions))
            .map_or(f64::INFINITY, Real::ordered)
    }

    /// Like [`Self::value`], for all lanes at once. Returns `None` if the expression compares or branches.
    #[inline]
    pub(super) fn values(
        &self,
        variable: impl Fn(&str) -> Option<[f64; LANES]>,
    ) -> Option<[f64; LANES]> {
        let variables = Variables(|name: &str| Some(Lanes(variable(name)?.map(Real))));
        let Lanes(values) = self
            .lanes_program?
            .evaluate(&(variables, MathFunctions))
            .ok()?;
        Some(values.map(Real::ordered))
    }
}

/// The value type of an expression that may name these constants.
pub(super) struct ExpressionWith<'c>(pub(super) &'c Constants);

/// The parts of the error message for an invalid expression.
struct Explanation {
    problem: String,
    allowed: String,
    /// A valid name that resembles an unknown name.
    suggestion: Option<String>,
}

/// Explains an error at `word`, in an expression that may name `constants`.
fn explain_error(kind: ErrorKind, word: &str, constants: &[&str]) -> Explanation {
    let syntax_error = |allowed: &str| Explanation {
        problem: kind.description().to_owned(),
        allowed: allowed.to_owned(),
        suggestion: None,
    };

    match kind {
        ErrorKind::UnknownVariable => {
            let valid_names = [&VARIABLES, constants].concat();
            Explanation {
                problem: format!("unknown variable `{word}`"),
                allowed: format!("{}, or a name in `constants`", VARIABLES.join(", ")),
                suggestion: nearest(word, &valid_names).map(str::to_owned),
            }
        }
        ErrorKind::UnknownFunction => Explanation {
            problem: format!("unknown function `{word}`"),
            allowed: FUNCTIONS.join(", "),
            suggestion: nearest(word, &FUNCTIONS).map(str::to_owned),
        },
        ErrorKind::ArgumentCount | ErrorKind::TooManyArguments => {
            syntax_error("2 to 8 for min and max, 1 for the others")
        }
        ErrorKind::TooDeep | ErrorKind::TooLong => {
            syntax_error(&format!("{STACK_SIZE} open operations"))
        }
        _ => syntax_error("numbers, names, ( ) + - * / % ^ < <= > >= == != && || ! a ? b : c"),
    }
}

impl ValueType<Expression> for ExpressionWith<'_> {
    /// Reports any error at its position in the text.
    fn read(&self, reader: &mut SettingsReader<'_>, item: &Item<'_>) -> Option<Expression> {
        let text = text(reader, item)?;
        let constants: Vec<&str> = self.0.iter().map(|(name, _)| name.as_str()).collect();
        let Error { kind, span } = match Expression::new(&text, &constants) {
            Ok(expression) => return Some(expression),
            Err(error) => error,
        };

        let mut location = item.node.location.clone();
        // Narrow the span only if the file has the text verbatim, without escape sequences.
        if let Some(quotes @ (0 | 2)) = location.span.len().checked_sub(text.len())
            && span.start < span.end
        {
            let start = location.span.start + quotes / 2;
            location.span = start + span.start..start + span.end;
        }

        let word = text.get(span.start..span.end).unwrap_or_default();
        let explanation = explain_error(kind, word, &constants);
        let error = reader.reject_at(&item.path, Some(&location), explanation.problem);
        error.allowed = Some(explanation.allowed);
        error.fix = explanation
            .suggestion
            .map(|suggestion| format!("did you mean `{suggestion}`?"));
        None
    }

    fn write(&self, expression: &mut Expression) -> Option<Value> {
        Some(expression.text.into())
    }

    fn allowed(&self) -> (&'static str, String) {
        ("", "an expression".to_owned())
    }
}

impl PartialEq for Expression {
    fn eq(&self, other: &Self) -> bool {
        self.text == other.text
    }
}

impl serde::Serialize for Expression {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.text)
    }
}

impl std::fmt::Debug for Expression {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.text.fmt(formatter)
    }
}

/// A number type whose arithmetic never fails and gives identical results on every platform.
#[derive(Clone, Copy, Default)]
pub(crate) struct Real(pub(crate) f64);

impl Real {
    /// Returns the value with NaN replaced by infinity, because the sign of NaN differs between
    /// platforms.
    #[inline]
    const fn ordered(self) -> f64 {
        if self.0.is_nan() {
            f64::INFINITY
        } else {
            self.0
        }
    }
}

macro_rules! operations {
    ($($name:ident: $operation:expr),*) => {$(
        #[inline]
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

    #[inline]
    fn negate(self) -> Result<Self, ErrorKind> {
        Ok(Self(-self.0))
    }

    #[inline]
    fn compare(self, other: Self) -> Result<Ordering, ErrorKind> {
        self.ordered()
            .partial_cmp(&other.ordered())
            .ok_or(ErrorKind::Domain)
    }

    #[inline]
    fn from_bool(value: bool) -> Result<Self, ErrorKind> {
        Ok(Self(value.into()))
    }

    fn factorial(self) -> Result<Self, ErrorKind> {
        Err(ErrorKind::Unsupported)
    }
}

/// Implements the [`FUNCTIONS`] that expressions can call.
pub(crate) struct MathFunctions;

impl Context<Real> for MathFunctions {
    fn call(&self, name: &str, arguments: &[Real]) -> Option<Result<Real, ErrorKind>> {
        // Adding 0.0 turns -0 into 0; otherwise `min` and `max` could return either.
        let all = arguments.iter().map(|argument| argument.ordered() + 0.0);
        Some(Ok(Real(match (name, arguments) {
            ("min", [_, _, ..]) => all.fold(f64::INFINITY, f64::min),
            ("max", [_, _, ..]) => all.fold(f64::NEG_INFINITY, f64::max),
            ("abs", [Real(x)]) => x.abs(),
            ("floor", [Real(x)]) => x.floor(),
            ("sqrt", [Real(x)]) => x.sqrt(),
            ("ln", [Real(x)]) => libm::log(*x),
            ("exp", [Real(x)]) => libm::exp(*x),
            _ => {
                return FUNCTIONS
                    .contains(&name)
                    .then_some(Err(ErrorKind::ArgumentCount));
            }
        })))
    }
}
