//! A small evaluator for the formulas in `data/oracles/tables.toml`.

/// The symbol, the precedence and the function of a binary operator.
type Operator = (&'static str, u8, fn(f64, f64) -> f64);

/// The binary operators. The first match is used, so `<=` must come before `<`.
const OPERATORS: [Operator; 11] = [
    ("&", 0, |a, b| f64::from(a != 0.0 && b != 0.0)),
    ("<=", 1, |a, b| f64::from(a <= b)),
    (">=", 1, |a, b| f64::from(a >= b)),
    ("<", 1, |a, b| f64::from(a < b)),
    (">", 1, |a, b| f64::from(a > b)),
    ("+", 2, |a, b| a + b),
    ("-", 2, |a, b| a - b),
    ("*", 3, |a, b| a * b),
    ("/", 3, |a, b| a / b),
    ("%", 3, |a, b| a % b),
    ("^", 4, |a, b| a.powi(b as i32)),
];

/// Evaluates a formula. `lookup` returns the value of a variable.
///
/// # Panics
/// If the formula is malformed.
pub fn evaluate(formula: &str, lookup: &dyn Fn(&str) -> f64) -> f64 {
    let mut parser = Parser {
        rest: formula,
        lookup,
    };
    let value = parser.expression(0);
    assert!(
        parser.rest.is_empty(),
        "`{formula}` is no formula from `{}` on",
        parser.rest
    );
    value
}

/// A precedence-climbing parser that evaluates as it goes.
struct Parser<'a> {
    rest: &'a str,
    lookup: &'a dyn Fn(&str) -> f64,
}

impl Parser<'_> {
    /// Consumes `symbol` if the input starts with it, and returns whether it did.
    fn consume(&mut self, symbol: &str) -> bool {
        let rest = self.rest.strip_prefix(symbol);
        self.rest = rest.unwrap_or(self.rest).trim_start();
        rest.is_some()
    }

    /// Evaluates an expression up to the first operator with a precedence below `min_precedence`.
    fn expression(&mut self, min_precedence: u8) -> f64 {
        let mut value = self.operand();
        while let Some((symbol, precedence, apply)) = OPERATORS
            .iter()
            .find(|(symbol, ..)| self.rest.starts_with(symbol))
            && *precedence >= min_precedence
        {
            self.consume(symbol);
            value = apply(value, self.expression(precedence + 1));
        }
        value
    }

    /// Evaluates a number, a variable, a function call or an expression in parentheses.
    fn operand(&mut self) -> f64 {
        let is_word_char = |c: char| c.is_alphanumeric() || "_.".contains(c);
        let end = self
            .rest
            .find(|c| !is_word_char(c))
            .unwrap_or(self.rest.len());
        let (word, rest) = self.rest.split_at(end);
        self.rest = rest.trim_start();
        if !self.consume("(") {
            return word.parse().unwrap_or_else(|_| (self.lookup)(word));
        }
        let mut arguments = vec![self.expression(0)];
        while self.consume(",") {
            arguments.push(self.expression(0));
        }
        assert!(self.consume(")"), "no `)` before `{}`", self.rest);
        match (word, &arguments[..]) {
            ("", [value]) => *value,
            ("if", [condition, yes, no]) => *if *condition == 0.0 { no } else { yes },
            ("min", [a, b]) => a.min(*b),
            ("max", [a, b]) => a.max(*b),
            ("floor", [value]) => value.floor(),
            ("ceil", [value]) => value.ceil(),
            ("round", [value]) => value.round(),
            ("sqrt", [value]) => value.sqrt(),
            ("cos", [value]) => libm::cos(*value),
            _ => panic!("no function `{word}` of {} arguments", arguments.len()),
        }
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn operators_bind_as_in_algebra() {
        for (formula, expected) in [
            ("1 + 2 * x^2 - 6 / 2 / 3", 18.0),
            ("2 * (x - 1) % 3", 1.0),
            ("if(x >= 3 & x < 4, max(x, 5e1), 0)", 50.0),
            ("ceil(x / 2) + 1 <= 2", 0.0),
        ] {
            let value = super::evaluate(formula, &|name| if name == "x" { 3.0 } else { f64::NAN });
            assert_eq!(value.to_bits(), f64::to_bits(expected), "{formula}");
        }
    }
}
