//! The reasons why a line of a log or trace cannot be used.

use std::fmt;
use std::mem::discriminant;

use serde::{Deserialize, Serialize};

/// Why a line cannot be parsed.
#[derive(Debug)]
pub enum ParseError {
    /// The line can be skipped.
    Bad(BadLine),
    /// A time in this field has two readings, as `1,234` can, so the file is refused. If the mark separates
    /// thousands, skipping such lines would drop exactly the slowest requests.
    AmbiguousNumber(String),
    /// The JSON follows another prefix than that of the first request, so the file is refused. The two lines
    /// may come from different programs, and either could be the access log.
    OtherPrefix,
    /// A header lists other fields than the first one does, so the file is refused.
    OtherHeader,
}

impl From<BadLine> for ParseError {
    fn from(reason: BadLine) -> Self {
        Self::Bad(reason)
    }
}

/// Why a line is skipped. It displays as a phrase that follows the line's position.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "snake_case")]
pub enum BadLine {
    /// The line exceeds the reader's length limit.
    TooLong,
    /// In a streamed file, the request arrived before an earlier line's request.
    OutOfOrder {
        /// How much earlier it arrived.
        late_ns: u64,
    },
    /// A line of a JSON log is not valid JSON.
    NotJson,
    /// A line of a text log has no timestamp.
    NoTimestamp,
    /// The proxy has logged a request in another format than the rest of the file.
    OtherFormat,
    /// A row of a table ends inside quotes, before the last field that is needed.
    LineBreakInField,
    /// A line of a text log lacks a field of its format.
    MissingField {
        /// The name of the field.
        field: String,
    },
    /// The line ends before the last field that is needed.
    TooFewFields {
        /// The number of fields in the line.
        actual: usize,
        /// The number of fields that the format needs.
        expected: usize,
    },
    /// The value of a field cannot be parsed. It is not kept, because it can be a secret.
    InvalidValue {
        /// The name of the field.
        field: String,
        /// What the field should hold.
        expected: ValueKind,
    },
}

/// The kind of value that a field holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ValueKind {
    /// An HTTP status code.
    Status,
    /// A timestamp or a duration.
    Time,
}

impl BadLine {
    /// Returns whether two lines are counted together: they have the same problem in the same
    /// field, whatever their values are.
    pub fn is_same_kind(&self, other: &Self) -> bool {
        discriminant(self) == discriminant(other) && self.invalid_field() == other.invalid_field()
    }

    fn invalid_field(&self) -> Option<(&str, ValueKind)> {
        match self {
            Self::InvalidValue {
                field, expected, ..
            } => Some((field, *expected)),
            _ => None,
        }
    }
}

impl fmt::Display for BadLine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::TooLong => f.write_str("the line is longer than 1 MiB"),
            Self::OutOfOrder { late_ns } => write!(
                f,
                "the line is {late_ns} ns older than an earlier one; sort the file by time"
            ),
            Self::NotJson => f.write_str("the line is not a JSON object"),
            Self::NoTimestamp => f.write_str("the line has no timestamp"),
            Self::OtherFormat => f.write_str(
                "the request has another format; give all frontends the same format, such as `option httplog`",
            ),
            Self::LineBreakInField => f.write_str("the row ends inside quotes"),
            Self::MissingField { field } => {
                let field = field.escape_debug();
                write!(f, "the line does not match the format at the field `{field}`")
            }
            Self::TooFewFields { actual, expected } => {
                write!(f, "the line has {actual} of {expected} fields")
            }
            Self::InvalidValue { field, expected } => {
                let expected = match expected {
                    ValueKind::Status => "status code",
                    ValueKind::Time => "time, such as a number or 2026-11-24T10:00:00Z",
                };
                let field = field.escape_debug();
                write!(f, "the value of field `{field}` is not a valid {expected}")
            }
        }
    }
}
