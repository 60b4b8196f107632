//! Formulas in `data/oracles/tables.toml`.

type Operator = (&'static str, u8, fn(f64, f64) -> f64);

/// Operators and how strongly they bind. `<=` stands before `<`, its beginning.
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

/// The value of a formula, where `name` gives the values of names.
pub fn value(formula: &str, name: &dyn Fn(&str) -> f64) -> f64 {
    let mut reader = Reader {
        rest: formula,
        name,
    };
    let value = reader.formula(0);
    assert!(
        reader.rest.is_empty(),
        "`{formula}` is no formula from `{}` on",
        reader.rest
    );
    value
}

struct Reader<'a> {
    rest: &'a str,
    name: &'a dyn Fn(&str) -> f64,
}

impl Reader<'_> {
    /// Whether the rest begins with `sign`, which is then skipped.
    fn skips(&mut self, sign: &str) -> bool {
        let rest = self.rest.strip_prefix(sign);
        self.rest = rest.unwrap_or(self.rest).trim_start();
        rest.is_some()
    }

    /// Reads as far as operators bind at least so strongly.
    fn formula(&mut self, weakest: u8) -> f64 {
        let mut value = self.operand();
        while let Some((sign, strength, apply)) = OPERATORS
            .iter()
            .find(|(sign, ..)| self.rest.starts_with(sign))
            && *strength >= weakest
        {
            self.skips(sign);
            value = apply(value, self.formula(strength + 1));
        }
        value
    }

    /// Reads a number, a name, a function or a formula in parentheses.
    fn operand(&mut self) -> f64 {
        let is_of_word = |c: char| c.is_alphanumeric() || "_.".contains(c);
        let end = self
            .rest
            .find(|c| !is_of_word(c))
            .unwrap_or(self.rest.len());
        let (word, rest) = self.rest.split_at(end);
        self.rest = rest.trim_start();
        if !self.skips("(") {
            return word.parse().unwrap_or_else(|_| (self.name)(word));
        }
        let mut arguments = vec![self.formula(0)];
        while self.skips(",") {
            arguments.push(self.formula(0));
        }
        assert!(self.skips(")"), "no `)` before `{}`", self.rest);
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
            let value = super::value(formula, &|name| if name == "x" { 3.0 } else { f64::NAN });
            assert_eq!(value.to_bits(), f64::to_bits(expected), "{formula}");
        }
    }
}
