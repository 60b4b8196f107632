//! Measures what a trace contains, such as its length, its peaks and its mean service time.

use serde::{Deserialize, Serialize};
use sim_core::UserError;
use sim_core::config::{TraceConfig, TraceField, TraceWorkers};
use sim_core::util::format::pluralize;
use sim_core::util::time::Nanos;

use super::backends::SeveralBackends;
use super::fleet::{FleetMeter, LightRequests, LoggedFleet, Speeds};
use super::log::{Layout, LogFormat, Outcome};
use super::order::Scan;
use super::pass::{Batch, Pass};
use super::peaks::{Peaks, RequestsPerSecond};
use super::reader::{LoggedTimes, TraceFile};
use super::replay::{describe_window, offset_ns};
use super::series::SeriesSummary;
use super::skipped::SkippedLines;
use super::{MAX_RATE_SAMPLE, busy_times};

/// Responses may be streamed if their mean duration is more than this many times the mean time until their
/// headers. The service times then leave out most of each request.
const MAX_DURATION_RATIO: u128 = 2;

/// How a trace is read, and the statistics of one pass through it or its window, before scaling.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Summary {
    /// The file as written in the scenario.
    pub file: String,
    /// The fields and units that are used.
    pub layout: Layout,
    /// Present if the file is a series of rates. `requests` is then the expected number, and `length_ns` the last
    /// nanosecond with a rate above 0.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub series: Option<SeriesSummary>,
    /// The number of requests.
    pub requests: u64,
    /// The arrival time of the last request.
    pub length_ns: Nanos,
    /// Times at which requests keep arriving. The best times for a fault come first.
    pub busy_times_ns: Vec<Nanos>,
    /// The highest request rates.
    pub peaks: Peaks,
    /// The mean service time of the successes at speed 1, or `None` if the trace provides no service times.
    pub mean_service_ns: Option<Nanos>,
    /// The number of failed requests. They get that mean, or their own time in a pool if that is longer.
    pub failures: u64,
    /// The number of failed requests without status 500, whether or not the trace has service times.
    #[serde(default)]
    pub other_failures: u64,
    /// What the requests show about the fleet that served them.
    pub fleet: LoggedFleet,
    /// The servers that are slower or faster than the others.
    #[serde(default)]
    pub speeds: Speeds,
    /// The requests of each class that has a path, and then the rest.
    #[serde(default)]
    pub classes: Vec<LoggedClass>,
    /// Present if lines have status 500, but lack a field of the requests.
    #[serde(default)]
    pub error_events: Option<ErrorEvents>,
    /// The lines that were read and skipped, also outside the window.
    pub skipped: SkippedLines,
    /// Present if the detected service times end with the response headers, and the responses last much longer.
    pub long_responses: Option<LongResponses>,
    /// Present if the requests of the whole log went to several backends.
    pub several_backends: Option<SeveralBackends>,
}

/// The requests of one class in a trace.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LoggedClass {
    /// Their number.
    pub requests: u64,
    /// How many of them have status 500.
    pub internal_errors: u64,
    /// The mean service time of the successes at speed 1, if there are any with a service time.
    pub mean_service_ns: Option<Nanos>,
}

/// The lines of an application's log that have status 500, but lack a field of its requests. Each may be a failed
/// request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ErrorEvents {
    /// Their number.
    pub count: u64,
    /// How many of them are replayed as successes, because the log has no field for the status.
    #[serde(default)]
    pub replayed: u64,
    /// The number of the first of them in the file, counted from 1.
    pub first_line: u64,
}

/// The successful responses of a whole log, which last much longer than their headers take to arrive.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LongResponses {
    /// The name by which a scenario selects the field with the whole duration.
    pub field: String,
    /// The mean of that field.
    pub mean_duration_ns: Nanos,
    /// The mean time until the headers.
    pub mean_headers_ns: Nanos,
}

impl LongResponses {
    /// Returns the means of `times` if their ratio exceeds [`MAX_DURATION_RATIO`].
    fn find(field: &str, times: LoggedTimes) -> Option<Self> {
        let mean_ns = |sum_ns| (sum_ns / u128::from(times.requests)) as Nanos;
        (times.took_ns > MAX_DURATION_RATIO * times.at_server_ns).then(|| Self {
            field: field.to_owned(),
            mean_duration_ns: mean_ns(times.took_ns),
            mean_headers_ns: mean_ns(times.at_server_ns),
        })
    }
}

impl Summary {
    /// Returns whether the trace records the responses of a real fleet, even if its times are not replayed. Any other
    /// trace only lists the requests to send.
    pub const fn is_log(&self) -> bool {
        self.fleet.latency.is_some() || self.fleet.servers.is_some() || self.layout.status.is_some()
    }

    /// Returns the share of the requests with status 500, in the class with this index or else in all of them.
    pub fn find_error_rate(&self, class: Option<usize>) -> f64 {
        self.find_error_rate_with(0, class)
    }

    /// Returns an upper bound of [`Self::find_error_rate`], in case each of the `error_events` is another failure of
    /// that class.
    pub fn find_max_error_rate(&self, class: Option<usize>) -> f64 {
        self.find_error_rate_with(self.count_error_events(), class)
    }

    /// Returns the number of the [`ErrorEvents`].
    pub fn count_error_events(&self) -> u64 {
        self.error_events.map_or(0, |events| events.count)
    }

    fn find_error_rate_with(&self, other_errors: u64, class: Option<usize>) -> f64 {
        let (errors, requests) = match class {
            Some(index) => self
                .classes
                .get(index)
                .map_or_default(|class| (class.internal_errors, class.requests)),
            None => (
                self.classes.iter().map(|class| class.internal_errors).sum(),
                self.requests,
            ),
        };
        (errors + other_errors).min(requests) as f64 / requests.max(1) as f64
    }

    /// Summarizes the window of `file`, and selects its requests that need no worker. Parses the requests only if its `scan`
    /// has not kept them.
    pub(crate) fn measure(
        file: &TraceFile,
        scan: &Scan,
    ) -> Result<(Self, LightRequests), UserError> {
        let config = &file.config;
        let log = &*scan.log;
        let mut pass = Pass::new(file, scan)?;
        let (mut totals, meter) = measure_pass(&mut pass, log, config, &scan.skipped)?;
        for (index, class) in totals.classes.iter_mut().enumerate() {
            class.mean_service_ns = meter.find_mean_service_ns(index..index + 1);
        }

        let mut mean_service_ns = None;
        let mut failures = 0;
        if log.has_service_times {
            let Some(mean_ns) = meter.find_mean_service_ns(0..totals.classes.len()) else {
                let window = describe_window(config);
                let problem = format!("all requests{window} failed, so none has a service time");
                let error = UserError::new(problem).in_file(&config.file);
                return Err(error.with_help("state one with --service-time"));
            };
            mean_service_ns = Some(mean_ns);
            failures = totals.requests - totals.successes;
        }

        // The scan stops early in a long file, so the full pass may have skipped more lines.
        let (skipped, error_events) = match pass.reader() {
            Some(reader) if reader.skipped.lines >= scan.skipped.lines => {
                (&reader.skipped, &reader.error_events[..])
            }
            _ => (&scan.skipped, &scan.error_events[..]),
        };
        let mut error_events = error_events.to_vec();
        error_events.retain(|event| event.may_be_within(config.window_ns, pass.first_ns()));
        let long_responses = match (&config.service_time, log.whole_duration_field()) {
            (TraceField::Detected, Some(field)) => LongResponses::find(field, scan.times),
            _ => None,
        };
        let backend_place = log.backend_place.as_ref();
        let several_backends = backend_place.and_then(|place| scan.backends.find_several(place));

        let summary = Self {
            file: config.file.clone(),
            layout: log.layout(),
            series: None,
            requests: totals.requests,
            length_ns: totals.length_ns,
            busy_times_ns: busy_times::find(&totals.first_arrivals_ns),
            peaks: totals.per_second.find_peaks(),
            mean_service_ns,
            failures,
            other_failures: totals.other_failures,
            fleet: meter.read(),
            speeds: meter.speeds.unwrap_or_default(),
            classes: totals.classes,
            error_events: error_events.first().map(|first| ErrorEvents {
                count: error_events.len() as u64,
                replayed: error_events.iter().filter(|it| it.is_request).count() as u64,
                first_line: first.line,
            }),
            skipped: skipped.clone(),
            long_responses,
            several_backends,
        };
        Ok((summary, meter.pools.free))
    }

    /// Returns `config` with what the file has: its keys, its service times, its workers, its busy times and
    /// its length.
    ///
    /// A stated mean and stated busy times stay, and so does a stated length that is within the file.
    pub fn complete(&self, config: &TraceConfig) -> TraceConfig {
        let mut config = config.clone();
        config.length_ns = Some(self.length_ns.min(config.length_ns.unwrap_or(Nanos::MAX)));
        config.mean_service_ns = config.mean_service_ns.or(self.mean_service_ns);
        config
            .busy_times_ns
            .get_or_insert_with(|| self.busy_times_ns.clone());
        if let (TraceField::Detected, Some(series)) = (&config.layout.series, &self.series) {
            config.layout.series = TraceField::Named(series.field.clone());
        }
        if self.layout.service_time.is_none() {
            config.service_time = TraceField::Off;
        }
        if let Some(workers) = self.fleet.workers {
            config.workers = TraceWorkers::Count(workers);
        }
        if let (TraceField::Detected, Some(key)) = (&config.key, &self.layout.key) {
            config.key = TraceField::Named(key.name.clone());
        }
        config
    }
}

/// The totals of one pass through a trace.
#[derive(Default)]
struct PassTotals {
    requests: u64,
    /// The requests that have a service time.
    successes: u64,
    other_failures: u64,
    length_ns: Nanos,
    /// The arrival times of the first [`MAX_RATE_SAMPLE`] requests.
    first_arrivals_ns: Vec<Nanos>,
    per_second: RequestsPerSecond,
    classes: Vec<LoggedClass>,
}

impl PassTotals {
    fn add(&mut self, batch: &Batch<'_>, config: &TraceConfig) {
        self.classes
            .resize(config.layout.class_paths.len() + 1, LoggedClass::default());
        for request in batch.requests.iter() {
            let class = &mut self.classes[usize::from(request.class)];
            class.requests += 1;
            class.internal_errors += u64::from(request.outcome == Outcome::ApplicationError);
            self.other_failures += u64::from(request.outcome == Outcome::OtherFailure);

            let at_ns = offset_ns(request, batch.first_ns, config);
            self.requests += 1;
            self.successes += u64::from(request.has_service_time);
            self.length_ns = at_ns;
            self.per_second.add(at_ns);
            if self.requests <= MAX_RATE_SAMPLE {
                self.first_arrivals_ns.push(at_ns);
            }
        }
    }
}

/// Reads the requests of `pass`. Fails if there are none, and then says whether lines were `skipped`.
fn measure_pass(
    pass: &mut Pass,
    log: &LogFormat,
    config: &TraceConfig,
    skipped: &SkippedLines,
) -> Result<(PassTotals, FleetMeter), UserError> {
    let mut totals = PassTotals::default();
    let mut meter = None;
    while let Some(batch) = pass.next_batch()? {
        let meter = match &mut meter {
            Some(meter) => meter,
            None => meter.insert(FleetMeter::new(log, config, &batch.requests)?),
        };
        meter.add(&batch.requests);
        totals.add(&batch, config);
    }

    let Some(meter) = meter else {
        let problem = format!("no requests{}", describe_window(config));
        let error = UserError::new(problem).in_file(&config.file);
        if skipped.other_lines == 0 || config.window_ns.is_some() {
            return Err(error);
        }
        let lines = pluralize(skipped.other_lines, "line");
        return Err(error
            .with_note(format!("lbsim found no request to a server in {lines}"))
            .with_help("if these requests did reach a server, log the server of each request"));
    };
    Ok((totals, meter))
}
