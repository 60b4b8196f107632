//! Counts, lists and times as people read them, and names.

use std::collections::BTreeSet;
use std::sync::{Mutex, PoisonError};

use super::time::{Nanos, show};

/// A name that a file gives, for the rest of the program. Equal names take room once.
pub fn lasting(name: &str) -> &'static str {
    static NAMES: Mutex<BTreeSet<&'static str>> = Mutex::new(BTreeSet::new());
    let mut names = NAMES.lock().unwrap_or_else(PoisonError::into_inner);
    if let Some(known) = names.get(name) {
        return known;
    }
    let name = name.to_owned().leak();
    names.insert(name);
    name
}

/// `1 server`, `2 servers`.
pub fn counted(count: u64, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}

pub const LISTED_MOST: usize = 5;

/// The first texts, and the number of the others.
pub fn listed(texts: &[String]) -> String {
    match texts.len().saturating_sub(LISTED_MOST) {
        0 => texts.join(", "),
        more => format!("{} and {more} more", texts[..LISTED_MOST].join(", ")),
    }
}

/// A duration [ns] with three digits.
pub fn rounded(ns: f64) -> String {
    let step = 10_f64.powi(ns.max(1.0).log10().floor() as i32 - 2);
    show(((ns / step).round() * step) as Nanos)
}

/// Names made distinct: the second `random` is `random-2`.
pub fn distinct<'n>(names: impl Iterator<Item = &'n str>) -> Vec<String> {
    let mut seen: Vec<&str> = Vec::new();
    let name = |name| {
        seen.push(name);
        match seen.iter().filter(|other| **other == name).count() {
            1 => name.to_owned(),
            count => format!("{name}-{count}"),
        }
    };
    names.map(name).collect()
}

/// Each once, in the order in which they come first.
pub fn unique<T: PartialEq>(all: impl Iterator<Item = T>) -> Vec<T> {
    let mut found = Vec::new();
    for one in all {
        if !found.contains(&one) {
            found.push(one);
        }
    }
    found
}
