//! Kinds of values. Each reads, writes, checks and documents the value of a key.

use std::ops::{Bound, RangeBounds};

pub use super::compounds::{Brief, ByName, Or, Reworded, Several, Table, Tables, Within, optional};
pub use super::one_of::OneOf;

use super::checker::Checker;
use super::reader::{Item, SettingsReader};
use super::settings::{Key, Written};
use super::toml_tree::Value;
use super::units::{DURATION_NS_MAX, RATE_FORM, RawRate, format_duration, parse_rate};
use super::values;
use crate::base::time::Nanos;

pub trait Kind<T> {
    /// Returns `None` after reporting why the value cannot be read.
    fn read(&self, reader: &mut SettingsReader<'_>, item: &Item<'_>) -> Option<T>;

    fn write(&self, value: &mut T) -> Written;

    /// Reports what is out of range.
    fn check(&self, _value: &mut T, _checker: &mut Checker) {}

    /// Unit and range.
    fn allowed(&self) -> (&'static str, String) {
        ("", String::new())
    }

    /// Adds the rows of `lbsim list keys`.
    fn list(&self, key: Key, keys: &mut Vec<Key>) {
        let (unit, range) = self.allowed();
        keys.push(Key {
            unit,
            range: range.leak(),
            ..key
        });
    }
}

/// A text that is not empty, and its range in the list of keys.
pub struct Text(pub &'static str);

impl Kind<String> for Text {
    fn read(&self, reader: &mut SettingsReader<'_>, item: &Item<'_>) -> Option<String> {
        values::text(reader, item)
    }

    fn write(&self, value: &mut String) -> Written {
        Written::text(value)
    }

    fn check(&self, value: &mut String, checker: &mut Checker) {
        checker.check(!value.is_empty(), "", &[], "is empty");
    }

    fn allowed(&self) -> (&'static str, String) {
        ("", self.0.into())
    }
}

/// A word for each value.
pub struct Words<T: 'static>(pub &'static [(&'static str, T)]);

impl<T: Copy + PartialEq> Kind<T> for Words<T> {
    fn read(&self, reader: &mut SettingsReader<'_>, item: &Item<'_>) -> Option<T> {
        let word = values::word(reader, item, self.0.iter().map(|(word, _)| *word))?;
        self.0
            .iter()
            .find(|(known, _)| *known == word)
            .map(|(_, value)| *value)
    }

    fn write(&self, value: &mut T) -> Written {
        let word = self.0.iter().find(|(_, meant)| meant == value);
        word.map_or(Written::Nothing, |(word, _)| Written::text(word))
    }

    fn allowed(&self) -> (&'static str, String) {
        (
            "",
            self.0
                .iter()
                .map(|(word, _)| *word)
                .collect::<Vec<_>>()
                .join(", "),
        )
    }
}

/// Any other value: unit, range, and how it is read and written.
pub struct Special<T>(
    pub &'static str,
    pub &'static str,
    pub fn(&mut SettingsReader<'_>, &Item<'_>) -> Option<T>,
    pub fn(&T) -> Written,
);

impl<T> Kind<T> for Special<T> {
    fn read(&self, reader: &mut SettingsReader<'_>, item: &Item<'_>) -> Option<T> {
        self.2(reader, item)
    }

    fn write(&self, value: &mut T) -> Written {
        self.3(value)
    }

    fn allowed(&self) -> (&'static str, String) {
        (self.0, self.1.into())
    }
}

#[expect(non_upper_case_globals, reason = "other kinds are types")]
pub const Flag: Special<bool> = Special("", "true, false", values::flag, |flag| {
    Written::Value(flag.to_string())
});

/// A duration [ns], by the least that it may be.
#[derive(PartialEq)]
pub enum Time {
    Zero,
    Positive,
    Quantum,
}

pub const TIME: Time = Time::Zero;
pub const POSITIVE_TIME: Time = Time::Positive;
/// Between events at multiples of the quantum.
pub const INTERVAL: Time = Time::Quantum;

impl Kind<Nanos> for Time {
    fn read(&self, reader: &mut SettingsReader<'_>, item: &Item<'_>) -> Option<Nanos> {
        values::duration(reader, item)
    }

    fn write(&self, ns: &mut Nanos) -> Written {
        Written::text(&format_duration(*ns))
    }

    fn check(&self, ns: &mut Nanos, checker: &mut Checker) {
        let (ns, quantum_ns) = (*ns, checker.limits.quantum_ns);
        let is_positive = ns > 0 || *self != Self::Positive;
        checker.check(is_positive, "", &[], "must be above 0");
        checker.check(ns <= DURATION_NS_MAX, "", &[], "is longer than 146 years");
        let is_long = ns >= quantum_ns.max(1) || *self != Self::Quantum;
        let message = format_args!(
            "is too short: it happens on boundaries of the control quantum; allowed: at least {}; \
             help: raise it, or write a shorter engine.quantum",
            format_duration(quantum_ns)
        );
        checker.check(is_long, "", &["engine", "network"], message);
    }

    fn allowed(&self) -> (&'static str, String) {
        let range = match self {
            Self::Zero => "0 or more",
            Self::Positive => "above 0",
            Self::Quantum => "at least the quantum",
        };
        ("time", range.into())
    }
}

/// Parameters of distributions are real numbers of nanoseconds; a file has whole ones.
impl Kind<f64> for Time {
    fn read(&self, reader: &mut SettingsReader<'_>, item: &Item<'_>) -> Option<f64> {
        values::duration(reader, item).map(|ns| ns as f64)
    }

    fn write(&self, ns: &mut f64) -> Written {
        Written::text(&format_duration(ns.round() as Nanos))
    }

    fn check(&self, ns: &mut f64, checker: &mut Checker) {
        Kind::<Nanos>::check(self, &mut (ns.ceil() as Nanos), checker);
    }

    fn allowed(&self) -> (&'static str, String) {
        Kind::<Nanos>::allowed(self)
    }
}

pub struct Count {
    least: u64,
    most: u64,
    unit: &'static str,
}

/// A whole number in this range.
pub fn count(range: impl RangeBounds<u64>) -> Count {
    let least = if let Bound::Included(&least) = range.start_bound() {
        least
    } else {
        0
    };
    let most = if let Bound::Included(&most) = range.end_bound() {
        most
    } else {
        u64::MAX
    };
    Count {
        least,
        most,
        unit: "",
    }
}

impl Count {
    #[must_use]
    pub const fn of(self, unit: &'static str) -> Self {
        Self { unit, ..self }
    }
}

impl<T: Copy + Into<u64> + TryFrom<u64>> Kind<T> for Count {
    fn read(&self, reader: &mut SettingsReader<'_>, item: &Item<'_>) -> Option<T> {
        let Value::Whole(whole) = item.node.value else {
            reader.refuse_type(item, "a whole number");
            return None;
        };
        let count = whole.and_then(|whole| T::try_from(u64::try_from(whole).ok()?).ok());
        if count.is_none() {
            let most = if T::try_from(u64::MAX).is_ok() {
                u64::MAX
            } else {
                u32::MAX.into()
            };
            let allowed = format!("a whole number, 0 to {most}");
            reader.refuse(item, "is out of range").allowed = Some(allowed);
        }
        count
    }

    fn write(&self, value: &mut T) -> Written {
        Written::Value((*value).into().to_string())
    }

    fn check(&self, value: &mut T, checker: &mut Checker) {
        let fine = (self.least..=self.most).contains(&(*value).into());
        let (_, range) = Kind::<T>::allowed(self);
        let message = format_args!("is out of range; allowed: a whole number, {range}");
        checker.check(fine, "", &[], message);
    }

    fn allowed(&self) -> (&'static str, String) {
        let Self { least, most, unit } = *self;
        let most = if most == u64::MAX {
            "or more".to_owned()
        } else {
            format!("to {most}")
        };
        (unit, format!("{least} {most}"))
    }
}

pub struct Number {
    low: f64,
    is_above: bool,
    high: f64,
    is_below: bool,
    unit: &'static str,
}

pub const fn above(low: f64) -> Number {
    Number {
        low,
        is_above: true,
        high: f64::MAX,
        is_below: false,
        unit: "",
    }
}

pub const fn at_least(low: f64) -> Number {
    Number {
        is_above: false,
        ..above(low)
    }
}

impl Number {
    #[must_use]
    pub const fn to(self, high: f64) -> Self {
        Self { high, ..self }
    }

    #[must_use]
    pub const fn below(self, high: f64) -> Self {
        Self {
            high,
            is_below: true,
            ..self
        }
    }

    #[must_use]
    pub const fn of(self, unit: &'static str) -> Self {
        Self { unit, ..self }
    }

    fn contains(&self, value: f64) -> bool {
        (value > self.low || (value >= self.low && !self.is_above))
            && (value < self.high || (value <= self.high && !self.is_below))
    }
}

impl Kind<f64> for Number {
    fn read(&self, reader: &mut SettingsReader<'_>, item: &Item<'_>) -> Option<f64> {
        values::number(reader, item)
    }

    fn write(&self, value: &mut f64) -> Written {
        // `?` writes all digits, so the same number is read back.
        Written::Value(format!("{value:?}"))
    }

    fn check(&self, value: &mut f64, checker: &mut Checker) {
        let message = format_args!("is out of range; allowed: {}", Kind::<f64>::allowed(self).1);
        checker.check(self.contains(*value), "", &[], message);
    }

    fn allowed(&self) -> (&'static str, String) {
        let Self {
            low,
            is_above,
            high,
            is_below,
            unit,
        } = *self;
        let below = if is_below { "below " } else { "" };
        let range = match (is_above, high >= f64::MAX) {
            (true, true) => format!("above {low}"),
            (false, true) => format!("{low} or more"),
            (true, false) => format!("above {low}, to {below}{high}"),
            (false, false) => format!("{low} to {below}{high}"),
        };
        (unit, range)
    }
}

/// A number stored in millionths.
impl Kind<u32> for Number {
    fn read(&self, reader: &mut SettingsReader<'_>, item: &Item<'_>) -> Option<u32> {
        let number = values::number(reader, item)?;
        if !self.contains(number) {
            reader.refuse(item, "is out of range").allowed = Some(Kind::<f64>::allowed(self).1);
            return None;
        }
        Some((number * 1e6).round() as u32)
    }

    fn write(&self, millionths: &mut u32) -> Written {
        Kind::<f64>::write(self, &mut (f64::from(*millionths) / 1e6))
    }

    fn check(&self, millionths: &mut u32, checker: &mut Checker) {
        Kind::<f64>::check(self, &mut (f64::from(*millionths) / 1e6), checker);
    }

    fn allowed(&self) -> (&'static str, String) {
        Kind::<f64>::allowed(self)
    }
}

/// What is counted per time; unit and range in the list of keys; the range [1/s].
pub struct Rate(
    pub &'static str,
    pub &'static str,
    pub &'static str,
    pub Number,
);

/// Also a share of the fleet's capacity.
pub const REQUEST_RATE: Rate = Rate(
    "requests",
    "requests/time or %",
    "above 0, to 1e9/s a node",
    above(0.0),
);

impl Kind<f64> for Rate {
    fn read(&self, reader: &mut SettingsReader<'_>, item: &Item<'_>) -> Option<f64> {
        let (of, has_shares) = (self.0, self.1.ends_with('%'));
        let (problem, fix) = match &item.node.value {
            Value::Text(text) => match parse_rate(text) {
                Ok(RawRate::PerSecond(rate)) => return Some(rate),
                Ok(RawRate::Percent(_)) if has_shares && reader.capacity_per_s.is_none() => {
                    let problem = "is a share of a capacity that depends on what servers remember";
                    let fix = "write \"10/s\", say: `lbsim check` then says the capacity";
                    (problem.to_owned(), Some(fix.to_owned()))
                }
                Ok(RawRate::Percent(percent)) if has_shares => {
                    return Some(percent / 100.0 * reader.capacity_per_s.unwrap_or_default());
                }
                Ok(RawRate::Percent(_)) => (format!("is no rate of {of}, but a share"), None),
                Err(reason) => (format!("not a rate: {reason}"), None),
            },
            Value::Whole(Some(n)) => (
                "a rate needs a unit".into(),
                Some(format!("write \"{n}/s\"")),
            ),
            _ => ("must be a rate in quotes".into(), None),
        };
        let error = reader.refuse(item, problem);
        let form = RATE_FORM.split(" or ").next().unwrap_or_default();
        error.allowed = Some(if has_shares {
            RATE_FORM.into()
        } else {
            form.replace("requests", of)
        });
        error.fix = fix;
        None
    }

    fn write(&self, rate: &mut f64) -> Written {
        Written::Value(format!("\"{rate:?}/s\""))
    }

    fn check(&self, rate: &mut f64, checker: &mut Checker) {
        // A share depends on the capacity of the servers.
        let rests_on = if self.1.ends_with('%') {
            &["nodes.count", "servers"][..]
        } else {
            &[]
        };
        let message = format_args!(
            "is out of range; allowed: {}",
            Kind::<f64>::allowed(&self.3).1
        );
        checker.check(self.3.contains(*rate), "", rests_on, message);
        let most = checker.limits.rate_max;
        let message = format_args!(
            "no node can receive that: its clock ticks in nanoseconds; allowed: above 0, to {most}/s"
        );
        checker.check(*rate <= most, "", rests_on, message);
    }

    fn allowed(&self) -> (&'static str, String) {
        (self.1, self.2.into())
    }
}
