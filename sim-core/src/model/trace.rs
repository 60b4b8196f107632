//! Settings for replaying recorded arrivals: the file, its fields and its scaling.

use crate::settings::prelude::*;
use crate::util::error::UserError;
use crate::util::time::{MICROSECOND, MILLISECOND, Nanos, SECOND, seconds};

settings! {
    /// A recorded workload in a file, plain or compressed with gzip.
    pub struct TraceConfig {
        /// File of recorded requests: the access log of a web server or a load balancer, JSON lines, or CSV
        /// with a header. It can also be a series of request rates. The format and the fields are detected, and
        /// `lbsim check` shows them.
        "file" => file: String = "requests.csv".to_owned(), NonEmptyText("a file, plain or .gz"), "required";
        /// The keys that say where the lines have their fields, their status, their server and their rate.
        ..layout: StatedLayout = StatedLayout::default();
        /// Field with the time of a request. In a text log, fields without a name are numbered from the
        /// timestamp, which is 0.
        "time" => time: Option<String> = None, optional(FieldName), "from the file";
        /// Unit of `time`. Dates, Unix times and names such as `t_ms` need none.
        "time_unit" => time_unit_ns: Option<Nanos> = None, optional(UNIT), "from the file";
        /// Whether `time` is the start or the end of a request.
        "stamp" => stamp: Option<Stamp> = None, optional(OneOf), "from the file";
        /// Field with the service time of a request. With `off`, or if the file has none, the servers'
        /// distributions are used.
        "service_time" => service_time: TraceField = TraceField::Detected, FieldOrOff, "from the file";
        /// Unit of `service_time`. It is required unless the values, the name of the field or the format
        /// of the log give it.
        "service_time_unit" => service_time_unit_ns: Option<Nanos> = None, optional(UNIT), "from the file";
        /// Workers per server in the fleet that wrote the log. The wait for one of them is subtracted from each
        /// logged time. With `off`, nothing is subtracted. It does not change the simulated servers. A load test that
        /// names no servers then counts as one server.
        "workers" => workers: TraceWorkers = TraceWorkers::Detected, WorkersOrOff, "from the file";
        /// Field with the key of a request, for hashing policies and caches. `path` and `client` select the
        /// path and the client's address in any log.
        "key" => key: TraceField = TraceField::Detected, FieldOrOff, "from the file";
        /// Part of the trace to replay. It counts from the first request or row, and its start becomes time 0 of the run.
        "window" => window_ns: Option<(Nanos, Nanos)> = None,
            optional(CustomType {
                unit: "time",
                range_text: "FROM..TO",
                read: read_window,
                write: |window| Some(format_window(*window).into()),
            }), "the whole trace";
        /// Restart from the beginning when the trace or window ends.
        "loop" => repeat: bool = false, WithRangeText("true or false", Flag);
        /// The key `copies`.
        ..copies: Copies = Copies::default();
        /// Speed of the replay of a log, which shortens its peaks too. A series keeps its times, and has its rates multiplied.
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
        /// `duration`, and its upper limit unless the trace loops.
        "length" => length_ns: Option<Nanos> = None, optional(TIME), "read from the file";
        /// Times at which the trace has traffic, before `scale_rate`. A fault without `at` starts at the first
        /// of them that fits the warm-up and the duration.
        "busy_times" => busy_times_ns: Option<Vec<Nanos>> = None, optional(WithRangeText("a list of times", ListOf(TIME))), "read from the file";
        /// Mean of the recorded service times, before `scale_service_time`. It gives the capacity, and the
        /// defaults that follow from the service time. A failed request is replayed with at least this time.
        "mean_service_time" => mean_service_ns: Option<Nanos> = None, optional(POSITIVE_TIME), "read from the file";
        => Self::check;
    }
}

settings! {
    /// What the time of a recorded request refers to.
    #[derive(Copy, Eq)]
    pub enum Stamp {
        /// When the response was complete.
        "end" => End;
        /// When the request arrived.
        "start" => Start;
    }
}

/// The keys `format`, `status`, `server` and `series` of a [`TraceConfig`], and the paths of the request classes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StatedLayout {
    /// The format string of the proxy that wrote the log.
    pub format: Option<String>,
    /// The field with the HTTP status.
    pub status: TraceField,
    /// The field with the server.
    pub server: TraceField,
    /// The field with the request rate of a series. The name may end in a unit, such as `/s`.
    pub series: TraceField,
    /// The `path` of each class in `[[requests]]`. It has no key of its own.
    pub class_paths: Vec<String>,
}

impl Default for StatedLayout {
    fn default() -> Self {
        Self {
            format: None,
            status: TraceField::Detected,
            server: TraceField::Detected,
            series: TraceField::Detected,
            class_paths: Vec::new(),
        }
    }
}

impl Settings for StatedLayout {
    fn keys(&mut self, keys: &mut KeyVisitor<'_, '_, '_>) {
        let Self {
            format,
            status,
            server,
            series,
            class_paths: _,
        } = self;
        rows! {
            keys;
            /// Format of a text log, pasted from the proxy's configuration: NGINX's `log_format`, Apache's `LogFormat`,
            /// HAProxy's `log-format` or Envoy's format string. It gives the fields, their units and `stamp`.
            "format" => format = None, optional(FormatString), "from the file";
            /// Field with the HTTP status of a request. With `off`, every request counts as successful.
            "status" => status = TraceField::Detected, FieldOrOff, "from the file";
            /// Field with the server of a request. With `off`, the log names no servers.
            "server" => server = TraceField::Detected, FieldOrOff, "from the file";
            /// Field with the request rate, if each row is an interval, as in an export of Grafana. Unless the file shows
            /// the unit, append `/s`, `/min`, `/h`, or `/row` for counts. With `off`, each row is one request.
            "series" => series = TraceField::Detected, FieldOrOff, "from the file";
        }
    }
}

/// Stored results refer to a trace by a hash of its settings, so the keys add to that hash only if they are stated.
impl serde::Serialize for StatedLayout {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        if *self == Self::default() {
            return serializer.serialize_unit();
        }
        (
            u8::MAX,
            &self.format,
            &self.status,
            &self.server,
            &self.series,
            &self.class_paths,
        )
            .serialize(serializer)
    }
}

/// How many times each request of a trace is replayed, on average.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Copies(pub f64);

impl Copies {
    /// The time over which the copies of a request are spread grows by this much with each copy. Otherwise, they would arrive
    /// as a burst that the log does not have.
    const SPREAD_PER_COPY_NS: Nanos = 2 * SECOND;

    /// The spread takes at most one in this many parts of a log, because the replay reaches its rate only after that time.
    const MIN_PARTS: u64 = 10;

    /// Returns the most copies whose spread fits into a replay of `length_ns`, which counts in whole seconds.
    pub fn find_max(length_ns: Nanos) -> f64 {
        let max_spread_ns = seconds(length_ns).round() * (SECOND / Self::MIN_PARTS) as f64;
        1.0 + max_spread_ns / Self::SPREAD_PER_COPY_NS as f64
    }
}

impl Default for Copies {
    fn default() -> Self {
        Self(1.0)
    }
}

impl Settings for Copies {
    fn keys(&mut self, keys: &mut KeyVisitor<'_, '_, '_>) {
        let Self(copies) = self;
        rows! {
            keys;
            /// Number of times that each request is replayed, on average. The times of the trace stay. Below 1, some requests
            /// are dropped. `--rate 2x` sets it.
            "copies" => copies = 1.0, WithRangeText("1e-9 to 1e9", at_least(1e-9).to(1e9)), "1";
        }
    }
}

/// As with [`StatedLayout`], the default adds nothing to the hash of the settings.
impl serde::Serialize for Copies {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        if *self == Self::default() {
            return serializer.serialize_unit();
        }
        (u8::MAX, self.0).serialize(serializer)
    }
}

/// A proxy's format string, which can have tabs and line breaks.
struct FormatString;

impl ValueType<String> for FormatString {
    fn read(&self, reader: &mut SettingsReader<'_>, item: &Item<'_>) -> Option<String> {
        text(reader, item)
    }

    fn write(&self, format: &mut String) -> Option<Value> {
        Some(format.as_str().into())
    }

    fn allowed(&self) -> (&'static str, String) {
        ("", "a format string, or its whole directive".into())
    }
}

/// Selects a field that a trace may lack.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize)]
pub enum TraceField {
    /// The field that the reader of the file finds, if any. This crate reads no files, so it does not
    /// count on the field until the caller has stated what the file has.
    Detected,
    /// No field.
    Off,
    /// The field with this name or number.
    Named(String),
}

/// The number of workers in each server of the fleet that wrote a log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize)]
pub enum TraceWorkers {
    /// The number that the reader of the file finds, if any. As with [`TraceField::Detected`], it has no
    /// effect until the caller has stated it.
    Detected,
    /// The logged times are used as they are.
    Off,
    /// The wait for one of this many workers is subtracted from each logged time.
    Count(u32),
}

/// A number of workers, or `off`.
struct WorkersOrOff;

impl WorkersOrOff {
    /// Returns the value type of a key that is present. Its range is that of a server's `concurrency`.
    fn stated() -> impl ValueType<Option<u32>> {
        or_off(count(1..=65_535))
    }
}

impl ValueType<TraceWorkers> for WorkersOrOff {
    fn read(&self, reader: &mut SettingsReader<'_>, item: &Item<'_>) -> Option<TraceWorkers> {
        Some(match Self::stated().read(reader, item)? {
            Some(workers) => TraceWorkers::Count(workers),
            None => TraceWorkers::Off,
        })
    }

    fn write(&self, workers: &mut TraceWorkers) -> Option<Value> {
        match *workers {
            TraceWorkers::Detected => None,
            TraceWorkers::Off => Some(OFF.into()),
            TraceWorkers::Count(workers) => Some(workers.into()),
        }
    }

    fn check(&self, workers: &mut TraceWorkers, checker: &mut Checker) {
        if let TraceWorkers::Count(workers) = *workers {
            Self::stated().check(&mut Some(workers), checker);
        }
    }

    fn list(&self, key: KeyDoc, keys: &mut Vec<KeyDoc>) {
        Self::stated().list(key, keys);
    }
}

/// The name or the number of a field.
struct FieldName;

impl ValueType<String> for FieldName {
    fn read(&self, reader: &mut SettingsReader<'_>, item: &Item<'_>) -> Option<String> {
        match item.node.value {
            Value::Integer(Some(number)) => Some(number.to_string()),
            _ => text(reader, item),
        }
    }

    fn write(&self, name: &mut String) -> Option<Value> {
        Some(name.as_str().into())
    }

    fn allowed(&self) -> (&'static str, String) {
        ("", "the name or number of a field".into())
    }

    fn shape(&self) -> Shape {
        Shape::Any
    }
}

/// A [`FieldName`], or `off`.
struct FieldOrOff;

impl ValueType<TraceField> for FieldOrOff {
    fn read(&self, reader: &mut SettingsReader<'_>, item: &Item<'_>) -> Option<TraceField> {
        Some(match FieldName.read(reader, item)? {
            name if name == OFF => TraceField::Off,
            name => TraceField::Named(name),
        })
    }

    fn write(&self, field: &mut TraceField) -> Option<Value> {
        match field {
            TraceField::Detected => None,
            TraceField::Off => Some(OFF.into()),
            TraceField::Named(name) => FieldName.write(name),
        }
    }

    fn allowed(&self) -> (&'static str, String) {
        ("", "the name or number of a field, or off".into())
    }

    fn shape(&self) -> Shape {
        Shape::Any
    }
}

/// The path of a scenario's [`TraceConfig`].
pub const TRACE_KEY: &str = "workload.arrivals.trace";
/// The fix for a setting that does not work with the service times of a trace.
pub(crate) const IGNORE_SERVICE_TIMES: &str =
    "to use the servers' distributions, set workload.arrivals.trace.service_time to off";
const WINDOW_FORM: &str = "a time range such as \"10s..70s\"";
const UNIT: Words<Nanos> = Words(&[
    ("ns", 1),
    ("us", MICROSECOND),
    ("ms", MILLISECOND),
    ("s", SECOND),
    ("min", 60 * SECOND),
]);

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

    /// Returns whether the trace provides the service times: their field or their mean is stated. If
    /// not, the servers' distributions are used.
    pub const fn has_service_times(&self) -> bool {
        match self.service_time {
            TraceField::Detected => self.mean_service_ns.is_some(),
            TraceField::Off => false,
            TraceField::Named(_) => true,
        }
    }

    /// Returns whether the trace provides request keys: their field is stated.
    pub const fn has_keys(&self) -> bool {
        matches!(self.key, TraceField::Named(_))
    }

    /// Returns whether the trace is a series of request rates: their field is stated.
    pub const fn is_series(&self) -> bool {
        matches!(self.layout.series, TraceField::Named(_))
    }

    /// Returns how many seconds of the file pass in one second of a run. `scale_rate` speeds up a log, but a series
    /// keeps its times.
    pub const fn speed(&self) -> f64 {
        if self.is_series() {
            1.0
        } else {
            self.scale_rate
        }
    }

    /// Returns the replayed request rate as a multiple of the recorded one.
    pub const fn traffic_factor(&self) -> f64 {
        self.copies.0 * self.scale_rate
    }

    /// Returns the time in the file within which the copies of a request follow it. Those of a series are not spread.
    pub fn find_spread_ns(&self) -> Nanos {
        if self.is_series() {
            return 0;
        }
        let spread_ns = (self.copies.0 - 1.0) * Copies::SPREAD_PER_COPY_NS as f64;
        (spread_ns as Nanos).min(self.length_ns.unwrap_or(Nanos::MAX) / Copies::MIN_PARTS)
    }

    /// Returns the settings for one pass through the file or window, without scaling and without the
    /// stated statistics.
    #[must_use]
    pub fn as_recorded(&self) -> Self {
        Self {
            repeat: false,
            copies: Copies::default(),
            scale_rate: 1.0,
            scale_service_time: 1.0,
            rate: None,
            length_ns: None,
            busy_times_ns: None,
            mean_service_ns: None,
            ..self.clone()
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
        let problem = format!(
            "the first request arrives at {first}, but the run ends at {end}; start the `window` later"
        );
        Err(UserError::new(problem).in_file(&self.file))
    }

    /// Returns the scaled arrival rate per second, if the scenario states the rate of the file.
    pub(crate) fn stated_rate(&self) -> Option<f64> {
        self.rate.map(|rate| rate * self.traffic_factor())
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
