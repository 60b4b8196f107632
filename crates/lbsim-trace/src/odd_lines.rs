//! Notices if only some requests of a log have the field of the path.
//!
//! An application often logs its outgoing calls with a status and a duration too, but with other fields than its requests.
//! A path can also be optional, so the file does not show whether both kinds of line are requests.

use serde::{Deserialize, Serialize};
use sim_core::UserError;
use sim_core::util::format::pluralize;

use super::log::{LogFormat, Part};
use super::request::Request;

/// At most one in this many lines may be odd. The traffic within one log varies by more than these lines add.
const MIN_LINES_PER_ODD_LINE: u64 = 10;

/// The requests of a log that lack the field of the path, or those that have it if they are fewer. They are replayed,
/// although each may be an outgoing call.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct OddLines {
    /// Their number.
    pub count: u64,
    /// How many of them have status 500.
    pub internal_errors: u64,
    /// The number of the first of them in the file, counted from 1.
    pub first_line: u64,
    /// Whether they are the lines that have the field.
    pub has_path: bool,
}

/// Counts the requests without the field of the path, and those with it.
#[derive(Default)]
pub struct OddLineMeter([OddLines; 2]);

impl OddLineMeter {
    /// Counts `request`.
    pub fn add(&mut self, request: &Request) {
        let has_path = request.route != Request::NO_PATH;
        let kind = &mut self.0[usize::from(has_path)];
        if kind.count == 0 || u64::from(request.line) < kind.first_line {
            kind.first_line = request.line.into();
        }
        kind.count += 1;
        kind.internal_errors += u64::from(request.is_internal_error);
        kind.has_path = has_path;
    }

    /// Returns the rarer kind of line, if there are two kinds. Fails if it is so frequent that all results depend on it.
    pub fn read(&self, log: &LogFormat, file: &str) -> Result<Option<OddLines>, UserError> {
        let [without, with] = self.0;
        let odd = if with.count < without.count {
            with
        } else {
            without
        };
        let Some(field) = log.fields[Part::Path].as_ref().filter(|_| odd.count > 0) else {
            return Ok(None);
        };
        if odd.count * MIN_LINES_PER_ODD_LINE <= with.count + without.count {
            return Ok(Some(odd));
        }

        let name = field.name.escape_debug();
        let problem = format!(
            "this line lacks the field `{name}`, which line {} has",
            with.first_line
        );
        Err(UserError::at(file, without.first_line as usize, problem)
            .with_note(format!(
                "lbsim found {} with this field and {} without it. One kind may describe outgoing calls, and not requests",
                pluralize(with.count, "line"),
                pluralize(without.count, "line")
            ))
            .with_help("keep only the lines of requests, for example with grep")
            .with_help(format!(
                "if both kinds are requests, give each line the field `{name}`, which may be empty"
            )))
    }
}

#[cfg(test)]
mod tests {
    use sim_core::config::TraceConfig;
    use sim_core::util::time::SECOND;

    use super::*;
    use crate::tests::{open, write_temporary_file};
    use crate::{Summary, Traces};

    const REQUEST: &str = r#""status":200,"path":"/a""#;

    /// Summarizes a log with one line per second, which has each of the `fields` that many times.
    fn summarize(fields: &[(usize, &str)], config: &TraceConfig) -> Result<Summary, UserError> {
        let lines = fields
            .iter()
            .flat_map(|(count, fields)| vec![fields; *count]);
        let write =
            |(second, fields)| format!(r#"{{"start_ms":{second}007,"took_ms":5,{fields}}}"#);
        let lines: Vec<String> = (1..).zip(lines).map(write).collect();
        let file = write_temporary_file(lines.join("\n").as_bytes());
        Traces::new(open).summarize(file.path(), config)
    }

    #[test]
    fn the_rarer_kind_of_line_is_odd_and_may_be_a_tenth_of_the_log() {
        let pathless = r#""status":200"#;
        for (most, rest, odd_has_path) in [(REQUEST, pathless, false), (pathless, REQUEST, true)] {
            let config = TraceConfig::default();
            let summary = summarize(&[(90, most), (10, rest)], &config).expect("a tenth");
            let expected = OddLines {
                count: 10,
                internal_errors: 0,
                first_line: 91,
                has_path: odd_has_path,
            };
            assert_eq!(summary.odd_lines, Some(expected), "{rest}");

            let error = summarize(&[(89, most), (10, rest)], &config).expect_err("more");
            let line = if odd_has_path { 90 } else { 1 };
            let message = error.message();
            assert!(message.ends_with(&format!("line {line} has")), "{message}");
        }
    }

    #[test]
    fn a_line_with_an_empty_path_is_not_odd() {
        for empty in [r#""status":200,"path":null"#, r#""status":200,"path":"""#] {
            let summary = summarize(&[(5, REQUEST), (5, empty)], &TraceConfig::default());
            assert_eq!(summary.expect("one kind").odd_lines, None);
        }
    }

    #[test]
    fn odd_lines_count_anywhere_in_the_window_and_not_outside_it() {
        let fields = [(2_000, REQUEST), (300, r#""status":200"#)];
        assert!(summarize(&fields, &TraceConfig::default()).is_err());

        let config = TraceConfig {
            window_ns: Some((0, 2_003 * SECOND)),
            ..TraceConfig::default()
        };
        let summary = summarize(&fields, &config).expect("few");
        assert_eq!(summary.odd_lines.map(|odd| odd.count), Some(3));
    }

    #[test]
    fn the_error_rate_is_lowest_without_the_odd_failures_and_highest_without_the_odd_successes() {
        let fields = [
            (6, r#""status":500,"path":"/a""#),
            (44, REQUEST),
            (44, r#""status":200,"path":"/b""#),
            (2, r#""status":500"#),
            (4, r#""status":200"#),
        ];
        let mut config = TraceConfig::default();
        config.layout.class_paths = vec!["/a".to_owned()];
        let summary = summarize(&fields, &config).expect("few");
        for (class, expected) in [
            (None, [6.0 / 98.0, 8.0 / 96.0]),
            (Some(0), [6.0 / 50.0; 2]),
            (Some(1), [0.0, 2.0 / 46.0]),
        ] {
            let rates = summary.find_error_rates(class, 0);
            assert_eq!(rates.map(f64::to_bits), expected.map(f64::to_bits));
        }
    }
}
