//! The option `--fault`: kinds of faults, each with optional settings in parentheses.

use lbsim_runner::sweep::file::FAULTS;
use lbsim_runner::sweep::options::OptionValue;
use lbsim_runner::sweep::values::split_list;
use sim_core::settings::toml_tree::format_key;

use super::named::Named;

/// The alternative that has no fault.
const NONE: &str = "none";
/// The modes of the fault `crash` that can be named like a kind of fault.
const CRASH_MODES: [&str; 2] = ["hang", "unreachable"];
/// The settings that every fault has. A file states them beside the kind, not inside it.
const TIMES: [&str; 2] = ["at", "for"];
/// The forms of the option, for error messages.
const SYNTAX: &str = "write a kind such as crash, or 'slow(factor=5,servers=10%)'";

/// The alternatives in one argument. Each has its text, and its inline TOML table unless it is
/// [`NONE`].
#[derive(Clone, Debug)]
pub struct FaultList(Vec<(String, Option<String>)>);

impl FaultList {
    /// Parses a list such as `none,slow(factor=5)`. The scenario checks the kinds and settings.
    pub fn parse(text: &str) -> Result<Self, String> {
        let mut alternatives = Vec::new();
        for text in split_list(text) {
            let table = match text {
                NONE => None,
                _ => Some(to_table(&Named::parse(text, SYNTAX)?)),
            };
            if alternatives.iter().any(|(other, _)| other == text) {
                return Err(format!("{text} is listed twice"));
            }
            alternatives.push((text.to_owned(), table));
        }
        Ok(Self(alternatives))
    }

    /// Returns the argument as it is written on a command line.
    pub fn argument(&self) -> String {
        let texts: Vec<&str> = self.0.iter().map(|(text, _)| &**text).collect();
        texts.join(",")
    }
}

/// Formats a fault as an element of [`FAULTS`].
fn to_table(Named { name, settings }: &Named) -> String {
    let (mut outer, mut inner) = (Vec::new(), Vec::new());
    let mut kind = name.as_str();
    if CRASH_MODES.contains(&kind) {
        inner.push(format!("mode = \"{kind}\""));
        kind = "crash";
    }
    for (key, value) in settings {
        let table = if TIMES.contains(&&**key) {
            &mut outer
        } else {
            &mut inner
        };
        table.push(format!("{key} = {value}"));
    }
    outer.push(format!("{} = {{{}}}", format_key(kind), inner.join(", ")));
    format!("{{{}}}", outer.join(", "))
}

/// Returns every combination of one alternative from each list. Its label joins them with `+`.
pub fn combine(lists: &[&FaultList]) -> Vec<OptionValue> {
    let mut combinations: Vec<Vec<(&str, &str)>> = vec![Vec::new()];
    for FaultList(alternatives) in lists {
        for earlier in std::mem::take(&mut combinations) {
            for (text, table) in alternatives {
                let mut faults = earlier.clone();
                faults.extend(table.as_deref().map(|table| (&**text, table)));
                if !combinations.contains(&faults) {
                    combinations.push(faults);
                }
            }
        }
    }
    let to_value = |faults: Vec<(&str, &str)>| {
        let (texts, tables): (Vec<_>, Vec<_>) = faults.into_iter().unzip();
        OptionValue {
            label: if texts.is_empty() {
                NONE.to_owned()
            } else {
                texts.join("+")
            },
            overrides: vec![(FAULTS.to_owned(), format!("[{}]", tables.join(", ")))],
        }
    };
    combinations.into_iter().map(to_value).collect()
}
