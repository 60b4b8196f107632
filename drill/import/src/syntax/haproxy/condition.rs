//! Evaluates the condition of `.if` and `.elif`. Source: HAProxy src/cfgcond.c.

use super::{Environment, MAX_NESTING};

/// The value of a condition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Verdict {
    pub is_true: bool,
    /// `false` if the value depends on the build or the environment of HAProxy.
    pub is_known: bool,
}

struct Parser<'t> {
    rest: &'t str,
    environment: &'t Environment,
}

/// Evaluates `text`, whose variables are already expanded. Returns `None` if it is malformed.
pub(super) fn evaluate(text: &str, environment: &Environment) -> Option<Verdict> {
    if text.trim().is_empty() {
        return Some(Verdict::known(false));
    }
    let mut parser = Parser {
        rest: text,
        environment,
    };
    let verdict = parser.read_alternatives(0)?;
    parser.rest.trim().is_empty().then_some(verdict)
}

impl Verdict {
    const fn known(is_true: bool) -> Self {
        Self {
            is_true,
            is_known: true,
        }
    }

    const fn assumed(is_true: bool) -> Self {
        Self {
            is_true,
            is_known: false,
        }
    }

    const fn negated(self) -> Self {
        Self {
            is_true: !self.is_true,
            ..self
        }
    }

    fn and(self, other: Self) -> Self {
        Self {
            is_true: self.is_true && other.is_true,
            is_known: self.is_known && other.is_known
                || [self, other].contains(&Self::known(false)),
        }
    }

    fn or(self, other: Self) -> Self {
        self.negated().and(other.negated()).negated()
    }
}

impl Parser<'_> {
    /// Consumes `token` if it comes next.
    fn accept(&mut self, token: &str) -> bool {
        let rest = self.rest.trim_start().strip_prefix(token);
        self.rest = rest.unwrap_or(self.rest);
        rest.is_some()
    }

    fn read_alternatives(&mut self, depth: usize) -> Option<Verdict> {
        let mut any = Verdict::known(false);
        loop {
            let mut all = self.read_term(depth)?;
            while self.accept("&&") {
                all = all.and(self.read_term(depth)?);
            }
            any = any.or(all);
            if !self.accept("||") {
                return Some(any);
            }
        }
    }

    fn read_term(&mut self, depth: usize) -> Option<Verdict> {
        if depth > MAX_NESTING {
            return None;
        }
        if self.accept("!") {
            return Some(self.read_term(depth + 1)?.negated());
        }
        if self.accept("(") {
            let verdict = self.read_alternatives(depth + 1)?;
            return self.accept(")").then_some(verdict);
        }
        let text = self.rest.trim_start();
        let length = text.find([' ', '(', ')', '&', '|']).unwrap_or(text.len());
        let (name, rest) = text.split_at(length);
        self.rest = rest;
        if self.accept("(") {
            let (arguments, rest) = self.rest.split_once(')')?;
            self.rest = rest;
            return Some(self.evaluate_predicate(name, arguments.trim()));
        }
        match name.parse::<i64>() {
            Ok(number) => Some(Verdict::known(number != 0)),
            Err(_) => (!name.is_empty()).then_some(Verdict::assumed(false)),
        }
    }

    fn evaluate_predicate(&self, name: &str, arguments: &str) -> Verdict {
        let (left, right) = arguments.split_once(',').unwrap_or((arguments, ""));
        // HAProxy expands a variable that is not set to an empty string.
        let [left, right] = [left, right].map(|text| match text.trim() {
            text if text.starts_with("${") => "",
            text => text,
        });
        let compared = |is_true| Verdict {
            is_true,
            is_known: !arguments.contains("${"),
        };
        match name {
            "defined" if self.environment.contains_key(arguments) => Verdict::known(true),
            "streq" => compared(left == right),
            "strneq" => compared(left != right),
            "strstr" => compared(left.contains(right)),
            _ => Verdict::assumed(name != "defined" && !name.ends_with("_before")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_condition_is_known_if_the_files_determine_it() {
        let environment = Environment::from([("SET".to_owned(), String::new())]);
        for (text, expected) in [
            ("", Some(Verdict::known(false))),
            ("1 || 0 && 0", Some(Verdict::known(true))),
            ("(1 || 0) && !2", Some(Verdict::known(false))),
            ("defined(SET)", Some(Verdict::known(true))),
            ("defined(OTHER)", Some(Verdict::assumed(false))),
            ("defined(OTHER) && 0", Some(Verdict::known(false))),
            ("defined(OTHER) || streq(a, a)", Some(Verdict::known(true))),
            ("strneq(${OTHER},a)", Some(Verdict::assumed(true))),
            ("strstr(abc,b)", Some(Verdict::known(true))),
            ("version_atleast(2.4)", Some(Verdict::assumed(true))),
            ("version_before(2.4)", Some(Verdict::assumed(false))),
            ("(1", None),
            ("1 &&", None),
            (&"(".repeat(100_000), None),
        ] {
            assert_eq!(evaluate(text, &environment), expected, "{text:.40}");
        }
    }
}
