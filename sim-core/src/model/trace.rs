//! Settings for replaying recorded arrivals: the file, its format and its scaling.

use crate::settings::prelude::*;
use crate::util::error::UserError;
use crate::util::time::{MICROSECOND, MILLISECOND, Nanos, SECOND};

settings! {
    /// A recorded workload in a file, plain or compressed with gzip.
    pub struct TraceConfig {
        /// File of recorded requests. They are assigned to the load balancers in turn.
        "file" => file: String = "requests.csv".to_owned(), NonEmptyText("a file, plain or .gz"), "required";
        /// The format of the file.
        format: TraceFormat = TraceFormat::Csv(CsvColumns::default()), format_keys;
        /// Part of the trace to replay. The start of the window becomes time 0 of the run.
        "window" => window_ns: Option<(Nanos, Nanos)> = None,
            optional(CustomType {
                unit: "time",
                range_text: "FROM..TO",
                read: read_window,
                write: |window| Some(format_window(*window).into()),
            }), "the whole trace";
        /// Restart from the beginning when the trace or window ends.
        "loop" => repeat: bool = false, WithRangeText("true or false", Flag);
        /// Factor by which the arrival rate is multiplied.
        "scale_rate" => scale_rate: f64 = 1.0, WithRangeText("1e-9 to 1e9", at_least(1e-9).to(1e9)), "1";
        /// Factor by which recorded service times are multiplied.
        "scale_service_time" => scale_service_time: f64 = 1.0, WithRangeText("1e-9 to 1e9", at_least(1e-9).to(1e9)), "1";
        /// Largest acceptable fraction of malformed lines. They are counted, reported and skipped.
        "bad_lines_max" => bad_lines_max: f64 = 0.01, at_least(0.0).to(1.0), "0.01";
        /// Arrival rate of the file, which `lbsim check` uses. It does not affect results.
        "rate" => rate: Option<f64> = None, optional(Rate {
            counts: "requests",
            unit: "requests/time",
            range_text: "above 0",
            range: above(0.0),
            accepts_percent: false,
        });
        /// Time of the last request of the file or window, before `scale_rate`. It gives the default of
        /// `duration`.
        "length" => length_ns: Option<Nanos> = None, optional(TIME), "read from the file";
        /// Mean of the recorded service times, before `scale_service_time`. It gives the capacity, and the
        /// defaults that follow from the service time.
        "mean_service_time" => mean_service_ns: Option<Nanos> = None, optional(POSITIVE_TIME), "read from the file";
        => Self::check;
    }
}

/// Reads, writes or lists the `format` key and the CSV column keys, which are siblings of `file`.
fn format_keys(format: &mut TraceFormat, keys: &mut KeyVisitor<'_, '_, '_>) {
    if !matches!(
        (&*format, &*keys),
        (TraceFormat::Csv(_), KeyVisitor::Write(_))
    ) {
        let format = &mut *format;
        rows! { keys;
            /// Format of the file. Write a name, or `format.NAME` with parameters.
            "format" => format = TraceFormat::Csv(CsvColumns::default()),
                WithRangeText("csv or access_log", OneOf);
        }
    }
    match (format, keys) {
        (TraceFormat::Csv(columns), keys) => columns.keys(keys),
        (format, KeyVisitor::Read(reader, section)) => {
            for key in keys_of::<CsvColumns>() {
                let Some(item) = section.get(reader, key) else {
                    continue;
                };
                let error = reader.reject(
                    &item,
                    format!(
                        "has no effect, because the format `{}` has fixed columns",
                        format.word()
                    ),
                );
                error.fix = Some("remove this key, or set format = \"csv\"".into());
            }
        }
        _ => {}
    }
}

settings! {
    /// The format of a trace file. `data/traces/README.md` lists sources.
    pub enum TraceFormat {
        /// A CSV file with a header and named columns.
        "csv" => Csv(columns: CsvColumns = CsvColumns::default(), NoKeys);
        /// An access log of NGINX, Apache, HAProxy or Envoy, JSON lines or CSV. The format is detected
        /// from its lines. Response times are used as service times even though they include queueing.
        "access_log" => AccessLog {
            /// Whether a line's timestamp is the end of the request (NGINX) or its start (Apache).
            /// `auto`: follow the convention of the detected log format.
            "stamp" => stamp: Option<Stamp> = None, WithRangeText("end, start or auto", OrWord("auto", OneOf));
            /// Unit of the logged request duration. `auto`: infer it from the values. `off`:
            /// ignore the durations and use the servers' service time distributions.
            "request_time" => request_time_unit_ns: Option<Nanos> = Some(AUTO_UNIT),
                WithRangeText("auto, ns, us, ms, s, min, off", OrWord(OFF, LOG_UNIT));
            /// Field that is used as the request key: the request path or the client address.
            "key" => key: LogKey = LogKey::Path, WithRangeText("path or client", OneOf);
        };
    }

    /// The columns of a [`TraceFormat::Csv`].
    pub struct CsvColumns {
        /// CSV column with the arrival time.
        "time" => time: String = "t_us".to_owned(), NonEmptyText("a column");
        /// Unit of the arrival times in a CSV file.
        "time_unit" => time_unit_ns: Nanos = MICROSECOND, UNIT;
        /// CSV column with the service time. Without it, the servers' distributions are used.
        "service_time" => service_time: Option<String> = None, optional(NonEmptyText("a column"));
        /// Unit of the service times in a CSV file.
        "service_time_unit" => service_time_unit_ns: Nanos = MICROSECOND, UNIT;
        /// CSV column with the request key.
        "key" => key: Option<String> = None, optional(NonEmptyText("a column"));
        /// Where the run starts in a CSV file. `zero`: at time 0. `first`: at the first arrival, as
        /// with an access log.
        "origin" => origin: TimeOrigin = TimeOrigin::Zero, WithRangeText("zero or first", OneOf);
    }
}

/// The value kind of `format.csv`. It has no keys, because the column keys are siblings of `file`.
struct NoKeys;

impl ValueType<CsvColumns> for NoKeys {
    fn read(&self, reader: &mut SettingsReader<'_>, item: &Item<'_>) -> Option<CsvColumns> {
        Section::open(reader, item).close(reader);
        None
    }

    fn write(&self, _: &mut CsvColumns) -> Option<Value> {
        None
    }

    fn list(&self, _: KeyDoc, _: &mut Vec<KeyDoc>) {}
}

settings! {
    /// The time in a trace file that becomes time 0 of the run.
    #[derive(Copy, Eq)]
    pub enum TimeOrigin {
        /// Time 0 in the file.
        "zero" => Zero;
        /// The first arrival in the file.
        "first" => First;
    }

    /// What the timestamp of a log line refers to.
    #[derive(Copy, Eq)]
    pub enum Stamp {
        /// When the response was complete.
        "end" => End;
        /// When the request arrived.
        "start" => Start;
    }

    /// The field of a log line that is used as the request key.
    #[derive(Copy, Eq)]
    pub enum LogKey {
        /// The path of the request.
        "path" => Path;
        /// The address of the client.
        "client" => Client;
    }
}

const WINDOW_FORM: &str = "a time range such as \"10s..70s\"";
/// The unit value that means "infer the unit from the log".
pub const AUTO_UNIT: Nanos = 0;
const UNITS: &[(&str, Nanos)] = &[
    ("auto", AUTO_UNIT),
    ("ns", 1),
    ("us", MICROSECOND),
    ("ms", MILLISECOND),
    ("s", SECOND),
    ("min", 60 * SECOND),
];
const LOG_UNIT: Words<Nanos> = Words(UNITS);
const UNIT: Words<Nanos> = Words(UNITS.split_at(1).1);

impl TraceConfig {
    fn check(&self, checker: &mut Checker) {
        let message = ErrorMessage::new("is a URL, but lbsim reads only local files")
            .help("download the file, and give its path");
        checker.check(!self.file.contains("://"), "file", &[], message);
        let is_window = self
            .window_ns
            .is_none_or(|(from_ns, to_ns)| from_ns < to_ns);
        let message =
            ErrorMessage::new("is empty: the end must be after the start").allowed(WINDOW_FORM);
        checker.check(is_window, "window", &[], message);
    }

    /// Returns whether the trace contains service times. If not, the servers' distributions are
    /// used.
    pub const fn has_service_times(&self) -> bool {
        match &self.format {
            TraceFormat::Csv(columns) => columns.service_time.is_some(),
            TraceFormat::AccessLog {
                request_time_unit_ns,
                ..
            } => request_time_unit_ns.is_some(),
        }
    }

    /// Returns whether the trace contains request keys.
    pub(crate) const fn has_keys(&self) -> bool {
        !matches!(self.format, TraceFormat::Csv(CsvColumns { key: None, .. }))
    }

    /// Returns the time in the file that becomes time 0 of the run.
    pub const fn origin(&self) -> TimeOrigin {
        if let TraceFormat::Csv(columns) = &self.format {
            columns.origin
        } else {
            TimeOrigin::First
        }
    }

    /// Checks that the first request, at `first_ns`, arrives before the run ends at `end_ns`.
    ///
    /// # Errors
    ///
    /// Fails if it does not.
    pub fn check_start(&self, first_ns: Nanos, end_ns: Nanos) -> Result<(), UserError> {
        if first_ns < end_ns {
            return Ok(());
        }
        let [first, end] = [first_ns, end_ns].map(format_duration);
        let zero = if self.origin() == TimeOrigin::Zero {
            "origin = \"first\" or "
        } else {
            ""
        };
        let problem = format!(
            "the first request arrives at {first}, but the run ends at {end}; set {zero}a `window`"
        );
        Err(UserError::new(problem).in_file(&self.file))
    }

    /// Returns the scaled arrival rate per second, if the scenario states the rate of the file.
    pub fn stated_rate(&self) -> Option<f64> {
        self.rate.map(|rate| rate * self.scale_rate)
    }
}

fn read_window(reader: &mut SettingsReader<'_>, item: &Item<'_>) -> Option<(Nanos, Nanos)> {
    let written = text(reader, item)?;
    let parse = || -> Result<(Nanos, Nanos), String> {
        let (from, to) = written.split_once("..").ok_or("`..` is missing")?;
        Ok((parse_duration(from.trim())?, parse_duration(to.trim())?))
    };
    let refuse = |reason: String| {
        reader
            .reject(item, format!("is not a valid time range ({reason})"))
            .allowed = Some(WINDOW_FORM.into());
    };
    parse().map_err(refuse).ok()
}

fn format_window((from_ns, to_ns): (Nanos, Nanos)) -> String {
    format!("{}..{}", format_duration(from_ns), format_duration(to_ns))
}
