//! Recorded arrivals: which file, in which format, and what is made of it.

use crate::base::time::{MICROSECOND, MILLISECOND, Nanos, SECOND};
use crate::document::prelude::*;

settings! {
    /// A recorded workload in a file, plain or compressed with gzip or zstd.
    pub struct TraceConfig {
        /// Recorded arrivals; nodes take turns.
        "file" => file: String = "requests.csv".to_owned(), Text("a file, plain, .gz or .zst"), "required";
        format: TraceFormat = TraceFormat::Csv(CsvColumns::default()), format_keys;
        /// The part of the trace that is replayed; its start is the start of the run.
        "window" => window_ns: Option<(Nanos, Nanos)> = None,
            optional(Special {
                unit: "time",
                range_text: "FROM..TO",
                read: read_window,
                write: write_window,
            }), "all";
        /// Start again at the end of the trace or window.
        "loop" => repeat: bool = false, Within("true or false", Flag);
        /// Arrivals come this many times as fast. Higher: more load.
        "scale_rate" => scale_rate: f64 = 1.0, Within("1e-9 to 1e9", at_least(1e-9).to(1e9)), "1";
        /// Service takes this many times as long. Higher: more load.
        "scale_service" => scale_service: f64 = 1.0, Within("1e-9 to 1e9", at_least(1e-9).to(1e9)), "1";
        /// Largest share of lines that may be bad; they are counted, named and left out. Higher: worse files are
        /// taken.
        "bad_lines_max" => bad_lines_max: f64 = 0.01, at_least(0.0).to(1.0), "0.01";
        /// Arrivals a second in the file, for `lbsim check`. No effect on results.
        "rate" => rate: Option<f64> = None, optional(Rate {
            counts: "requests",
            unit: "requests/time",
            range_text: "above 0",
            range: above(0.0),
            accepts_percent: false,
        });
        /// The p99 of the recorded response times: `lbsim run` shows it beside that of the simulation. No effect on results.
        "measured_p99" => measured_p99_ns: Option<Nanos> = None, optional(TIME);
        => Self::check;
    }
}

/// The key `format`, and the columns of a CSV file, which stand beside its name.
fn format_keys(format: &mut TraceFormat, keys: &mut Keys<'_, '_, '_>) {
    if !matches!((&*format, &*keys), (TraceFormat::Csv(_), Keys::Write(_))) {
        let format = &mut *format;
        rows! { keys;
            /// What its lines mean: a name, or format.NAME with parameters.
            "format" => format = TraceFormat::Csv(CsvColumns::default()),
                Within("csv, access_log or mooncake", OneOf);
        }
    }
    match (format, keys) {
        (TraceFormat::Csv(columns), keys) => columns.keys(keys),
        (format, Keys::Read(reader, section)) => {
            for key in keys_of::<CsvColumns>() {
                let Some(item) = section.get(reader, key) else {
                    continue;
                };
                let error = reader.refuse(&item, format!("`{}` knows its columns", format.word()));
                error.fix = Some("leave it out, or write format = \"csv\"".into());
            }
        }
        _ => {}
    }
}

settings! {
    /// What the lines of a trace mean. Sources are listed in `data/traces/README.md`.
    pub enum TraceFormat {
        /// Named columns of a CSV file with a header.
        "csv" => Csv(columns: CsvColumns = CsvColumns::default(), Beside);
        /// The log of a load balancer, a web server or a service, whose format is recognised by its lines. Response times are
        /// taken for service times, waits included: `lbsim import` takes them apart.
        "access_log" => AccessLog {
            /// Whether lines carry the end (NGINX) or the start (Apache) of a request; auto: as the program does that
            /// writes such lines.
            "stamp" => stamp: Option<Stamp> = None, Within("end, start or auto", Or("auto", OneOf));
            /// Unit of the request's time; auto: as the values show; none: the servers' distributions decide. Larger: longer
            /// service.
            "request_time" => request_time_unit_ns: Option<Nanos> = Some(AUTO),
                Within("auto, ns, us, ms, s, min, none", Or("none", LOG_UNIT));
            /// What is the request's key.
            "key" => key: LogKey = LogKey::Path, Within("path or client", OneOf);
        };
        /// Requests to a language model, one JSON object a line, with the hashes of their blocks of 512 prompt tokens: those of
        /// Mooncake, and what has its form.
        "mooncake" => Mooncake;
    }

    /// The columns of a [`TraceFormat::Csv`].
    pub struct CsvColumns {
        /// csv: column with the arrival time.
        "time" => time: String = "t_us".to_owned(), Text("a column");
        /// csv: unit of the arrival time. Larger: slower arrivals.
        "time_unit" => time_unit_ns: Nanos = MICROSECOND, UNIT;
        /// csv: column with the service time; without it the servers' distributions decide.
        "service" => service: Option<String> = None, optional(Text("a column"));
        /// csv: unit of the service time. Larger: longer service.
        "service_unit" => service_unit_ns: Nanos = MICROSECOND, UNIT;
        /// csv: column with the request's key.
        "key" => key: Option<String> = None, optional(Text("a column"));
        /// csv: column with the tokens of the prompt, for servers that count tokens.
        "prompt" => prompt: Option<String> = None, optional(Text("a column"));
        /// csv: column with the tokens of the answer.
        "output" => output: Option<String> = None, optional(Text("a column"));
        /// csv: the run starts at time 0 of the file, or at its first arrival, as it does for all other formats.
        "origin" => origin: TimeOrigin = TimeOrigin::Zero, Within("zero or first", OneOf);
    }
}

/// The parameters of `csv` stand beside the file's name.
struct Beside;

impl Kind<CsvColumns> for Beside {
    fn read(&self, reader: &mut SettingsReader<'_>, item: &Item<'_>) -> Option<CsvColumns> {
        Section::open(reader, item).close(reader);
        None
    }

    fn write(&self, _: &mut CsvColumns) -> Written {
        Written::Nothing
    }

    fn list(&self, _: Key, _: &mut Vec<Key>) {}
}

settings! {
    /// Which time of a file is 0.
    #[derive(Copy, Eq)]
    pub enum TimeOrigin {
        /// The time 0 in the file.
        "zero" => Zero;
        /// The first arrival in the file.
        "first" => First;
    }

    /// What the time in a line of a log is.
    #[derive(Copy, Eq)]
    pub enum Stamp {
        /// When the response was complete.
        "end" => End;
        /// When the request arrived.
        "start" => Start;
    }

    /// What of a line of a log is the request's key.
    #[derive(Copy, Eq)]
    pub enum LogKey {
        /// The path of the request.
        "path" => Path;
        /// The address of the client.
        "client" => Client;
    }
}

const WINDOW_FORM: &str = "two times such as \"10s..70s\", the first one earlier";
/// The unit of times that the log itself shows.
pub const AUTO: Nanos = 0;
const UNITS: &[(&str, Nanos)] = &[
    ("auto", AUTO),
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
        let is_window = self
            .window_ns
            .is_none_or(|(from_ns, to_ns)| from_ns < to_ns);
        let message = ErrorMessage::new("is empty: its end is not after its start")
            .allowed(format!("{WINDOW_FORM}"));
        checker.check(is_window, "window", &[], message);
        if let TraceFormat::Csv(CsvColumns { prompt, output, .. }) = &self.format {
            let message = ErrorMessage::new("is only half of what servers need that count tokens")
                .help("name both columns, prompt and output");
            let key = if prompt.is_some() { "prompt" } else { "output" };
            checker.check(prompt.is_some() == output.is_some(), key, &[], message);
        }
    }

    /// Whether lines state how long a request is served; else the servers' distributions decide.
    pub const fn states_service(&self) -> bool {
        match &self.format {
            TraceFormat::Csv(columns) => columns.service.is_some(),
            TraceFormat::AccessLog {
                request_time_unit_ns,
                ..
            } => request_time_unit_ns.is_some(),
            TraceFormat::Mooncake => false,
        }
    }

    /// Whether lines state how long prompts and answers are.
    pub const fn states_tokens(&self) -> bool {
        match &self.format {
            TraceFormat::Csv(columns) => columns.prompt.is_some(),
            TraceFormat::AccessLog { .. } => false,
            TraceFormat::Mooncake => true,
        }
    }

    pub const fn states_key(&self) -> bool {
        !matches!(self.format, TraceFormat::Csv(CsvColumns { key: None, .. }))
    }

    /// Which time of the file is 0.
    pub const fn origin(&self) -> TimeOrigin {
        if let TraceFormat::Csv(columns) = &self.format {
            columns.origin
        } else {
            TimeOrigin::First
        }
    }

    /// # Errors
    /// The first request arrives only after the end of the run.
    pub fn check_start(&self, first_ns: Nanos, end_ns: Nanos) -> Result<(), String> {
        if first_ns < end_ns {
            return Ok(());
        }
        let [first, end] = [first_ns, end_ns].map(format_duration);
        let zero = if self.origin() == TimeOrigin::Zero {
            "origin = \"first\" or "
        } else {
            ""
        };
        Err(format!(
            "{}: the first request arrives at {first}, and the run ends at {end}: write {zero}a window",
            self.file
        ))
    }

    /// Arrivals a second in the run, where the scenario states those of the file.
    pub fn stated_rate(&self) -> Option<f64> {
        self.rate.map(|rate| rate * self.scale_rate)
    }
}

fn read_window(reader: &mut SettingsReader<'_>, item: &Item<'_>) -> Option<(Nanos, Nanos)> {
    let written = text(reader, item)?;
    let parse = || -> Result<(Nanos, Nanos), String> {
        let (from, to) = written.split_once("..").ok_or("there is no `..` in it")?;
        Ok((parse_duration(from.trim())?, parse_duration(to.trim())?))
    };
    let refuse = |reason: String| {
        reader
            .refuse(item, format!("not a window: {reason}"))
            .allowed = Some(WINDOW_FORM.into());
    };
    parse().map_err(refuse).ok()
}

fn write_window(&(from_ns, to_ns): &(Nanos, Nanos)) -> Written {
    Written::text(&format!(
        "{}..{}",
        format_duration(from_ns),
        format_duration(to_ns)
    ))
}
