//! Compares and spells the arguments of directives.

use std::collections::BTreeSet;

use sim_core::config::SystemId;
use sim_core::util::time::{MILLISECOND, Nanos};

use crate::proxy::directives::time_ns;

/// Parses a time such as `30s`, `1m30s` or `30`.
pub fn parse_time(word: &str) -> Option<Nanos> {
    time_ns(word, SystemId::Nginx)
}

/// Returns whether two lists of arguments mean the same, such as `60` and `1m`, or the same retry
/// conditions in another order.
pub fn is_same_value(first: &[impl AsRef<str>], second: &[impl AsRef<str>]) -> bool {
    fn meaning(words: &[impl AsRef<str>]) -> BTreeSet<Result<Nanos, &str>> {
        let words = words.iter().map(AsRef::as_ref);
        words.map(|word| parse_time(word).ok_or(word)).collect()
    }
    meaning(first) == meaning(second)
}

/// Returns a word with a fractional time in milliseconds, because NGINX rejects `1.5s`.
pub fn without_fraction(word: &str) -> String {
    match parse_time(word).filter(|_| word.contains('.')) {
        Some(ns) => format!("{}ms", ns.div_ceil(MILLISECOND)),
        None => word.to_owned(),
    }
}
