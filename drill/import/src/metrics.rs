//! Imports aggregate measurements: Prometheus metrics and the reports of load testing tools.

mod family;
mod series;
mod times;

use std::collections::BTreeMap;
use std::sync::LazyLock;

use lbsim_trace::log::{field_text, split, unit};
use serde::Deserialize;
use serde_json::Value;
use sim_core::UserError;
use sim_core::settings::tables::built_in;
use sim_core::settings::units::{format_duration, parse_duration};
use sim_core::util::format::{format_rounded_duration, group_digits};
use sim_core::util::time::{MILLISECOND, Nanos, SECOND};
use toml::Table;

use self::family::{Family, QUERIED_TIMES, RATE, UNNAMED};
use self::series::{Samples, Series};
use self::times::Times;
use crate::server_fit::means::MeanLoad;
use crate::server_model::{IMPLAUSIBLE_CPU, ServerModel, StatedLimits};
use crate::settings::{merge_into, nested, set};
use crate::{
    Assumption, BACKGROUND_LOAD_HINT, CAPACITY_KEY, DEFAULT_UTILIZATION, Diagnostic,
    DiagnosticKind, ImportedScenario, Rate, UTILIZATION_HINT, server_groups,
};

pub(crate) static EXPORTERS: LazyLock<Vec<Exporter>> =
    LazyLock::new(|| built_in(include_str!("metrics.toml"), "program"));

/// Names of the request rate in the text reports of wrk, hey, ab, Vegeta, k6 and Locust.
const RATE_NAMES: &str = "requests/sec|requests per second|rate|requests/s|http_reqs";
/// Names of the mean response time in text reports.
const MEAN_NAMES: &str = "average|latency|mean|avg|average response time|time per request";
/// Strings that identify a file as the text report of a load test.
const REPORT_MARKERS: &str =
    "Requests/sec:|Requests per second:|Latencies  |http_req_duration.|Median Response Time";
/// Percentiles, each with the highest ratio to the mean that a log-normal distribution can reach.
const LOGNORMAL: [(u32, f64); 3] = [(99, 14.9), (95, 3.86), (90, 2.27)];

/// The measurements from all metrics files and load test reports of an import.
#[derive(Debug, Default)]
pub struct Metrics {
    /// The Prometheus metrics by name.
    families: BTreeMap<String, Family>,
    /// The requests per second of a load test.
    report_rate: Option<f64>,
    /// The response times of a load test.
    report_times: Times,
    /// The peak requests per second, or 0 if it was not queried.
    peak: f64,
    /// Utilization samples, from 0 to 1.
    busy: Vec<f64>,
    /// The name of the backend in the configuration. Empty if it is unknown.
    pub fleet: String,
    warnings: Vec<Diagnostic>,
}

/// A program that exports Prometheus metrics: an entry of `metrics.toml`, which describes the
/// fields.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Exporter {
    pub name: String,
    pub requests: String,
    pub labels: String,
    pub latency: String,
}

/// The JSON report of a load testing tool: an entry of `reports.toml`, which describes the fields.
#[derive(Deserialize)]
struct ReportFormat {
    unit: String,
    rate: String,
    mean: String,
    percentiles: BTreeMap<String, String>,
}

/// Returns the time unit of a metric, which its name implies.
pub(crate) fn unit_ns(metric: &str) -> Nanos {
    let is_ms = ["milliseconds", "_ms", "_rq_time"]
        .iter()
        .any(|mark| metric.contains(mark));
    if is_ms || metric.starts_with("ms") {
        MILLISECOND
    } else {
        SECOND
    }
}

/// Adds Prometheus metrics or a load test report to `metrics`. Returns `None` if `text` is neither.
pub fn read(name: &str, text: &str, metrics: &mut Metrics) -> Option<Result<(), UserError>> {
    let start = text.trim_start();
    let is_api_response = ["\"metric\"", "\"resultType\"", "\"errorType\""]
        .iter()
        .any(|key| text.contains(key));
    if start.starts_with(['{', '[']) && is_api_response && !text.contains("\"Point\"") {
        let response: Value = serde_json::from_str(text).ok()?;
        // The text of the error can repeat the query and the addresses of other systems.
        if response["error"].is_string() {
            return Some(Err(UserError::new(
                "Prometheus returned an error instead of a result",
            )
            .with_help("see the field `error` in this file")));
        }
        let result = response
            .pointer("/data/result")
            .unwrap_or(&response)
            .as_array()?;
        if result.is_empty() {
            let warning = Diagnostic::new(
                DiagnosticKind::Suspicious,
                format!("{name}: the Prometheus query matched no series"),
            );
            metrics
                .warnings
                .push(warning.with_help("check the labels in the query"));
            return Some(Ok(()));
        }
        let all = result.iter().flat_map(series::parse_api_result);
        all.for_each(|series| metrics.add(series));
    } else if series::is_text_format(start) {
        let all = text.lines().filter_map(series::parse_line);
        all.for_each(|series| metrics.add(series));
    } else {
        let report = start
            .starts_with(['{', '['])
            .then(|| serde_json::from_str(text).ok());
        if !report
            .flatten()
            .is_some_and(|report| metrics.add_json_report(&report))
        {
            REPORT_MARKERS.split('|').find(|mark| text.contains(mark))?;
            metrics.add_report(text);
        }
        let warning = Diagnostic::new(
            DiagnosticKind::Suspicious,
            "the request rate is that of a load test",
        )
        .with_help("set `workload.arrivals.poisson.rate` to your production rate");
        metrics.warnings.push(warning.about(["workload.arrivals"]));
    }
    let rates = metrics.rates();
    let is_empty = rates.is_empty() && metrics.times().is_none() && metrics.busy.is_empty();
    let is_idle = rates.values().all(|rate| *rate == 0.0) && !rates.is_empty();
    Some(if is_empty {
        Err(
            UserError::new("these metrics include no request rate, latency or utilization")
                .with_help("`lbsim-drill import --queries istio` prints suitable queries"),
        )
    } else if is_idle {
        Err(UserError::new("the request rate is 0").with_help("query a period with traffic"))
    } else {
        Ok(())
    })
}

/// Returns the names and values in a line of a text report. The forms are `avg=60ms`, `[mean, 99]
/// 60ms, 400ms`, and words followed by a number.
fn report_values(line: &str) -> Vec<(String, String)> {
    let pair = |(name, value): (&str, &str)| (name.to_owned(), value.to_owned());
    let words: Vec<&str> = line.split_whitespace().collect();
    let mut pairs: Vec<_> = words
        .iter()
        .filter_map(|word| word.split_once('=').map(pair))
        .collect();
    let listed = line
        .split_once('[')
        .and_then(|(_, rest)| rest.split_once(']'));
    if let Some((names, values)) = listed.filter(|(names, _)| names.contains(", ")) {
        pairs.extend(names.split(", ").zip(values.split(", ")).map(pair));
    }
    let is_number = |word: &&str| word.starts_with(|c: char| c.is_ascii_digit());
    if let (true, Some(at)) = (pairs.is_empty(), words.iter().skip(1).position(is_number)) {
        let rate = words.iter().find_map(|word| word.strip_suffix("/s"));
        let unit = words
            .get(at + 2)
            .filter(|word| word.starts_with("sec"))
            .map_or("", |_| "s");
        let value = rate.map_or_else(|| words[at + 1].to_owned() + unit, str::to_owned);
        pairs.push((words[..=at].join(" "), value));
    }
    pairs
}

impl Metrics {
    /// Adds a series as a peak rate, a utilization or a part of a metric, depending on its name.
    fn add(&mut self, series: Series) {
        if let Some(fleet) = series.labels.get("lbsim_fleet") {
            self.fleet.clone_from(fleet);
        }
        let last = series.samples.values().next_back().copied();
        match &*series.name {
            "peak" => self.peak += last.unwrap_or(0.0),
            "busy" => self.busy.extend(last),
            _ => family::add(&mut self.families, series),
        }
    }

    /// Returns the name and the series of the metric that most likely holds response times. A
    /// program exports other distributions too, such as garbage collection pauses and sizes.
    fn latency_metric(&self) -> Option<(&str, &Family)> {
        let candidates = self.families.iter().filter_map(|(name, family)| {
            let has_any = |words: [&str; 2]| words.iter().any(|word| name.contains(word));
            let is_known = QUERIED_TIMES.contains(&name.as_str())
                || name == UNNAMED
                || EXPORTERS.iter().any(|exporter| exporter.latency == *name);
            let times = family.times();
            let rank = (
                is_known,
                has_any(["request", "response"]),
                times.count as u64,
            );
            let is_time = times.mean_ns().is_some() && !has_any(["bytes", "size"]);
            is_time.then_some((rank, (name.as_str(), family)))
        });
        candidates
            .max_by_key(|(rank, _)| *rank)
            .map(|(_, metric)| metric)
    }

    /// Returns the response times and their mean in nanoseconds.
    fn times(&self) -> Option<(Times, f64)> {
        let measured = self.latency_metric().map(|(_, family)| family.times());
        let times = measured.unwrap_or_else(|| self.report_times.clone());
        let mean_ns = times.mean_ns()?;
        Some((times, mean_ns))
    }

    /// Iterates over the metrics that count the requests, the most reliable first. Each of them
    /// counts all requests, so they must not be added up.
    fn request_metrics(&self) -> impl Iterator<Item = &Family> {
        let counters = self
            .families
            .iter()
            .filter(|(name, _)| name.ends_with("requests_total"));
        let latency = self.latency_metric().map(|(_, family)| family);
        let rate = self.families.get(RATE).into_iter();
        rate.chain(latency)
            .chain(counters.map(|(_, family)| family))
    }

    /// Returns the requests per second over time. It is empty if they are unknown.
    fn rates(&self) -> Samples {
        let mut measured = self.request_metrics().map(Family::rates);
        let reported = || self.report_rate.map(|rate| (0, rate)).into_iter().collect();
        measured
            .find(|rates| !rates.is_empty())
            .unwrap_or_else(reported)
    }

    /// Returns the latest and the peak request rate, in requests per second.
    pub fn rate(&self) -> Option<(f64, f64)> {
        let rates = self.rates();
        let (_, &last) = rates.last_key_value()?;
        Some((last, rates.into_values().fold(self.peak, f64::max)))
    }

    /// Returns the mean CPU utilization, from 0 to 1, if the metrics have it.
    pub fn utilization(&self) -> Option<f64> {
        let busy = self.busy.iter().sum::<f64>() / self.busy.len() as f64;
        (busy > 0.0).then_some(busy.min(1.0))
    }

    /// Returns the fraction of idempotent requests, if a metric has the methods as labels.
    fn idempotent(&self) -> Option<f64> {
        self.request_metrics().find_map(Family::idempotent)
    }

    /// Returns warnings about what the latency metric does not say.
    fn latency_warnings(&self) -> Vec<Diagnostic> {
        let Some((name, family)) = self.latency_metric() else {
            return Vec::new();
        };
        let unit = (name == UNNAMED).then(|| {
            let unit = if family.unit_ns() == SECOND { "seconds" } else { "milliseconds" };
            let warning = format!("the query dropped the metric name, so its times are taken as {unit}");
            let help = r#"to state the unit, query label_replace(QUERY, "lbsim", "ms", "", ""), with "ms" or "s""#;
            Diagnostic::new(DiagnosticKind::Approximated, warning).with_help(help)
        });
        let incomplete = family.lacks_slowest_requests().then(|| {
            let warning =
                "the histogram has no `+Inf` bucket, so the slowest requests may be missing";
            Diagnostic::new(DiagnosticKind::Suspicious, warning).with_help("query all buckets")
        });
        unit.into_iter().chain(incomplete).collect()
    }

    /// Adds a JSON report. Returns false if it matches no format in `reports.toml`.
    fn add_json_report(&mut self, report: &Value) -> bool {
        let number = |path: &str| field_text(report, path)?.parse::<f64>().ok();
        let formats: Vec<ReportFormat> = built_in(include_str!("reports.toml"), "report");
        let matching = formats
            .iter()
            .find_map(|format| Some((format, number(&format.rate)?, number(&format.mean)?)));
        let Some((format, rate, mean)) = matching else {
            return false;
        };
        let unit_ns = unit(&format.unit).expect("a unit") as f64;
        self.report_rate = Some(rate);
        let times = &mut self.report_times;
        (times.sum_ns, times.count) = (mean * unit_ns, 1.0);
        let quantiles = format.percentiles.iter().filter_map(|(percentile, path)| {
            Some((
                percentile.parse::<u32>().ok()? * 10_000,
                number(path)? * unit_ns,
            ))
        });
        times.quantiles.extend(quantiles);
        true
    }

    /// Adds a text report.
    fn add_report(&mut self, text: &str) {
        let is_k6 = text.contains("http_req_duration.");
        // k6 also reports other durations, such as the time to connect.
        let k6_metrics = ["http_req_duration.", "http_reqs"];
        let is_relevant =
            |line: &&str| !is_k6 || k6_metrics.iter().any(|start| line.starts_with(start));
        let lines: Vec<&str> = text.lines().map(str::trim).filter(is_relevant).collect();
        for (name, value) in lines.iter().flat_map(|line| report_values(line)) {
            self.add_report_value(&name, &value);
        }
        // Locust writes a CSV table whose last row is the total.
        if let [names, .., sum] = &lines[..] {
            let columns = split::table(names, b',')
                .into_iter()
                .zip(split::table(sum, b','));
            columns.for_each(|(name, value)| self.add_report_value(name, value));
        }
    }

    /// Adds a named value of a text report. The first value for each name wins. Times without a
    /// unit are in milliseconds.
    fn add_report_value(&mut self, name: &str, value: &str) {
        let name = name
            .trim_end_matches(" in")
            .trim_end_matches([':', '.'])
            .to_lowercase();
        let value = value.trim().replace('µ', "u");
        let is_in = |words: &str| words.split('|').any(|word| word == name);
        let number = value.parse::<f64>().ok();
        let time_ns = number
            .map(|ms| ms * 1e6)
            .or(parse_duration(&value).ok().map(|ns| ns as f64));
        let share = name.trim_matches(['p', '(', ')', '%']).parse::<f64>().ok();
        let times = &mut self.report_times;
        match (share, time_ns) {
            _ if is_in(RATE_NAMES) => self.report_rate = self.report_rate.or(number),
            (None, Some(ns)) if is_in(MEAN_NAMES) && times.count < 1.0 => {
                (times.sum_ns, times.count) = (ns, 1.0);
            }
            (Some(share @ 1.0..100.0), Some(ns)) => {
                times
                    .quantiles
                    .entry((share * 1e4).round() as u32)
                    .or_insert(ns);
            }
            _ => {}
        }
    }

    /// Builds the measured part of a scenario with `servers` servers. `arrivals` is the request rate
    /// and the number of servers that receive it. `target` is the target utilization of an
    /// autoscaler, if there is one.
    ///
    /// # Errors
    ///
    /// Fails if the stated workers cannot hold the requests that are in flight.
    pub fn to_scenario(
        &self,
        servers: i64,
        arrivals: Option<(Rate, usize)>,
        stated: StatedLimits,
        target: Option<f64>,
    ) -> Result<ImportedScenario, UserError> {
        let mut imported = ImportedScenario {
            warnings: [self.warnings.clone(), self.latency_warnings()].concat(),
            ..ImportedScenario::default()
        };
        let server = Table::from_iter([("count".to_owned(), servers.into())]);
        (imported.settings).insert("servers".to_owned(), vec![server].into());
        if let Some((rate, peak)) = self.rate() {
            let rounded = (rate * 100.0).round() / 100.0;
            set(
                &mut imported.settings,
                "workload.arrivals.poisson.rate",
                format!("{rounded}/s"),
            );
            let more = 100.0 * (peak / rate - 1.0);
            let [rate, peak] = [rate, peak].map(|rate| group_digits(rate.round() as u64));
            imported.notes.push(Diagnostic::note(format!(
                "Traffic: {rate} req/s, with a peak of {peak} req/s (+{more:.0}%)"
            )));
        }
        if let Some((times, latency_ns)) = self.times() {
            let highest = percentiles(&times)
                .next()
                .map(|(percent, _, ns)| format!(", p{percent} {}", format_rounded_duration(ns)));
            imported.notes.push(Diagnostic::note(format!(
                "Latency: mean {}{}",
                format_rounded_duration(latency_ns),
                highest.unwrap_or_default()
            )));
            let (mut service_ns, mut cpu_ns) = (latency_ns, 0.0);
            if let Some((Rate(rate), servers)) = arrivals {
                let load = MeanLoad {
                    latency_ns,
                    in_flight: rate * latency_ns / 1e9 / servers as f64,
                    servers,
                };
                (service_ns, cpu_ns) = imported.add_server_model(load, stated, target)?;
            }
            let service = service_time(&times, latency_ns, service_ns, cpu_ns);
            for group in server_groups(&mut imported.settings) {
                merge_into(group, nested("service_time", service.clone()));
            }
        }
        Ok(imported.with_idempotent(self.idempotent()))
    }
}

/// Iterates over the known percentiles of [`LOGNORMAL`], each with its time in nanoseconds.
fn percentiles(times: &Times) -> impl Iterator<Item = (u32, f64, f64)> {
    LOGNORMAL.into_iter().filter_map(|(percent, max_ratio)| {
        let ns = times.quantile_ns(f64::from(percent) / 100.0)?;
        Some((percent, max_ratio, ns))
    })
}

/// Rounds a time to whole microseconds, and to at least one.
fn round_to_us(ns: f64) -> Nanos {
    ((ns / 1e3).round().max(1.0) as Nanos).saturating_mul(1_000)
}

/// Returns the content of a `service_time` table with a mean of `service_ns`, of which `cpu_ns` is
/// CPU time. It has the shape of `times`, whose mean is `latency_ns`.
fn service_time(times: &Times, latency_ns: f64, service_ns: f64, cpu_ns: f64) -> Table {
    let scale = service_ns / latency_ns;
    let time = |ns: f64| format_duration(round_to_us(scale * ns));
    let mean = format_duration(round_to_us(service_ns));
    let fits = |(_, max_ratio, ns): &(_, f64, f64)| (1.01..*max_ratio).contains(&(ns / latency_ns));
    // The mean that follows from two quantiles is above the median, so it covers the CPU time.
    let p50 = times.quantile_ns(0.5).filter(|p50| scale * p50 >= cpu_ns);
    let (mut quantiles, percent, ns) = match (
        percentiles(times).find(fits),
        p50,
        percentiles(times).next(),
    ) {
        (Some((percent, _, ns)), ..) => (nested("mean", mean), percent, ns),
        (_, Some(p50), Some((percent, _, ns))) if p50 < ns => {
            (nested("p50", time(p50)), percent, ns)
        }
        _ => return nested("exponential.mean", mean),
    };
    quantiles.insert(format!("p{percent}"), time(ns).into());
    nested("quantiles", quantiles)
}

impl ImportedScenario {
    /// Gives the servers the model that fits `load`. Returns their mean service time and the CPU
    /// part of it, in nanoseconds.
    fn add_server_model(
        &mut self,
        load: MeanLoad,
        mut stated: StatedLimits,
        target: Option<f64>,
    ) -> Result<(f64, f64), UserError> {
        let mut hint = UTILIZATION_HINT;
        let cpu = stated.cpu(load.latency_ns);
        if cpu.is_some_and(|cpu| !cpu.is_plausible()) {
            let warning = format!("ignored the CPU utilization: {IMPLAUSIBLE_CPU}");
            (self.warnings).push(Diagnostic::new(DiagnosticKind::Suspicious, warning));
            (stated.cpu_interval_ns, hint) = (None, BACKGROUND_LOAD_HINT);
        }
        let fitted = load.fit(stated);
        let (mut model, service_ns) = fitted.map_err(|error| error.explain("the metrics"))?;
        let mut source = "";
        if model.workers.is_none() && model.cpu.is_none() {
            let workers = load.in_flight / target.unwrap_or(DEFAULT_UTILIZATION);
            model = ServerModel::fifo(workers.ceil().clamp(1.0, 65_535.0) as u32);
            self.assumptions.push(Assumption::new(CAPACITY_KEY, hint));
            source = ", which is assumed";
        }
        for group in server_groups(&mut self.settings) {
            group.extend(model.settings(round_to_us(service_ns) as f64));
        }
        self.notes.push(Diagnostic::note(format!(
            "Each server has {}{source}",
            model.describe(load.latency_ns / load.in_flight, service_ns)
        )));
        if round_to_us(service_ns) != round_to_us(load.latency_ns) {
            self.notes.push(Diagnostic::note(format!(
                "Service time (latency without the estimated queueing): mean {}",
                format_rounded_duration(service_ns)
            )));
        }
        let help = "import an access log, or metrics from a period with less traffic";
        self.warnings.extend(model.waiting.warning(help));
        self.explain_cores(model, stated);
        Ok((service_ns, model.cpu.map_or(0.0, |cpu| cpu.time_ns)))
    }
}

#[cfg(test)]
mod tests;
