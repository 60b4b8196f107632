//! Imports aggregate measurements: Prometheus metrics and the reports of load testing tools.

use std::collections::BTreeMap;
use std::mem::take;
use std::sync::LazyLock;

use serde::Deserialize;
use serde_json::Value;
use sim_core::settings::tables::{built_in, set};
use sim_core::settings::units::{format_duration, parse_duration};
use sim_core::util::format::{format_rounded_duration, group_digits};
use sim_core::util::time::{MILLISECOND, Nanos, SECOND};
use toml::Table;

use crate::trace::log::{field_text, split, unit};
use crate::{
    Assumption, BACKGROUND_LOAD_HINT, CAPACITY_KEY, ConcurrencyHint, DEFAULT_UTILIZATION,
    Diagnostic, ImportOptions, ImportedScenario, MIN_SLOTS, Rate, UTILIZATION_HINT,
    is_default_speed, round_slots,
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
    /// The total requests per second of all series, by Prometheus timestamp in seconds.
    rates: BTreeMap<u64, f64>,
    /// The peak requests per second, or 0 if it was not queried.
    peak: f64,
    /// Response time distributions by metric name.
    times: BTreeMap<String, Times>,
    /// Utilization samples, from 0 to 1.
    busy: Vec<f64>,
    /// The name of the backend in the configuration. Empty if it is unknown.
    pub fleet: String,
    warnings: Vec<Diagnostic>,
}

/// What one metric says about response times.
#[derive(Debug, Default)]
struct Times {
    /// A cumulative histogram: the number of requests that took at most each duration.
    buckets: BTreeMap<Nanos, f64>,
    /// The sum of `count` response times.
    sum_ns: f64,
    count: f64,
    /// Response times in nanoseconds, by quantile in millionths.
    quantiles: BTreeMap<u32, f64>,
}

/// Returns the mean queueing delay as a multiple of the service time, by the approximation for
/// M/M/c queues in Sakasegawa (1977).
fn relative_wait(concurrency: f64, busy: f64) -> f64 {
    busy.powi(((2.0 * (concurrency + 1.0)).sqrt() - 1.0).round() as i32)
        / (concurrency * (1.0 - busy).max(0.01))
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
    pub namespace_label: Option<String>,
}

/// The JSON report of a load testing tool: an entry of `reports.toml`, which describes the fields.
#[derive(Deserialize)]
struct ReportFormat {
    unit: String,
    rate: String,
    mean: String,
    percentiles: BTreeMap<String, String>,
}

/// Returns the names of the programs whose Prometheus metrics lbsim can query.
pub fn exporter_names() -> Vec<&'static str> {
    EXPORTERS
        .iter()
        .map(|program| program.name.as_str())
        .collect()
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

/// A Prometheus time series.
struct Series<'t> {
    name: &'t str,
    /// The upper bound of a histogram bucket.
    le: Option<&'t str>,
    quantile: Option<&'t str>,
    /// Pairs of a timestamp in seconds and a value.
    values: Vec<(u64, f64)>,
}

/// Adds Prometheus metrics or a load test report to `metrics`. Returns `None` if `text` is neither.
pub fn read(name: &str, text: &str, metrics: &mut Metrics) -> Option<Result<(), String>> {
    let start = text.trim_start();
    let is_api_response = ["\"metric\"", "\"resultType\"", "\"errorType\""]
        .iter()
        .any(|key| text.contains(key));
    if start.starts_with(['{', '[']) && is_api_response && !text.contains("\"Point\"") {
        let response: Value = serde_json::from_str(text).ok()?;
        if let Some(error) = response["error"].as_str() {
            return Some(Err(format!("Prometheus returned an error: {error}")));
        }
        let result = response
            .pointer("/data/result")
            .unwrap_or(&response)
            .as_array()?;
        if result.is_empty() {
            let warning =
                Diagnostic::from(format!("{name}: the Prometheus query matched no series"));
            metrics
                .warnings
                .push(warning.with_help("check the labels in the query"));
            return Some(Ok(()));
        }
        for series in result {
            metrics.add_api_series(series);
        }
    } else if start.starts_with("# TYPE ") || start.starts_with("# HELP ") {
        text.lines()
            .filter_map(parse_series)
            .for_each(|series| metrics.add(&series));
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
        let warning = Diagnostic::from("the request rate is that of a load test")
            .with_help("set `workload.arrivals.poisson.rate` to your production rate");
        metrics.warnings.push(warning.about(["workload.arrivals"]));
    }
    let is_empty = metrics.rates.is_empty() && metrics.times().is_none() && metrics.busy.is_empty();
    let help = "these metrics include no request rate, latency or utilization\n  \
        help: `lbsim import --queries istio` prints suitable queries";
    let is_idle = metrics.rates.values().all(|rate| *rate == 0.0) && !metrics.rates.is_empty();
    let idle = "the request rate is 0\n  help: query a period with traffic";
    Some(match (is_empty, is_idle) {
        (true, _) => Err(help.to_owned()),
        (_, true) => Err(idle.to_owned()),
        _ => Ok(()),
    })
}

/// Parses a line of the Prometheus text format, such as `name{le="0.1",code="200"} 12`.
fn parse_series(line: &str) -> Option<Series<'_>> {
    let line = line
        .split(" # ")
        .next()
        .filter(|line| !line.starts_with('#'))?;
    let (series, value) = line.rsplit_once("} ").or_else(|| line.split_once(' '))?;
    let (name, labels) = series.split_once('{').unwrap_or((series, ""));
    let label = |name: &str| {
        let mut labels = labels.split("\",").map(|label| label.trim_end_matches('"'));
        labels.find_map(|label| label.strip_prefix(name)?.strip_prefix("=\""))
    };
    let values = vec![(0, value.split_whitespace().next()?.parse().ok()?)];
    Some(Series {
        name,
        le: label("le"),
        quantile: label("quantile"),
        values,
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
    /// Adds one series from a response of the Prometheus HTTP API.
    fn add_api_series(&mut self, series: &Value) {
        let label = |name: &str| series["metric"][name].as_str();
        let number = |value: &Value| value.as_str()?.parse::<f64>().ok();
        let name = label("lbsim").or(label("__name__")).unwrap_or("rate");
        self.fleet = label("lbsim_fleet").map_or(take(&mut self.fleet), str::to_owned);
        let pairs = series["values"]
            .as_array()
            .into_iter()
            .flatten()
            .chain([&series["value"]]);
        let (le, quantile) = (label("le"), label("quantile"));
        let at = |pair: &Value| pair[0].as_f64().map(|at_s| at_s as u64);
        let values = pairs
            .filter_map(|pair| Some((at(pair)?, number(&pair[1])?)))
            .collect();
        self.add(&Series {
            name,
            le,
            quantile,
            values,
        });
        let native = series["histograms"].as_array().and_then(|all| all.last());
        let native = &native.unwrap_or(&series["histogram"])[1];
        let mut cumulative = 0.0;
        for bucket in native["buckets"].as_array().into_iter().flatten() {
            cumulative += number(&bucket[3]).unwrap_or(0.0);
            let values = vec![(0, cumulative)];
            self.add(&Series {
                name,
                le: bucket[2].as_str(),
                quantile,
                values,
            });
        }
        for part in ["sum", "count"] {
            let name = &*format!("{}_{part}", name.trim_end_matches("_mean"));
            let values = number(&native[part])
                .map(|value| (0, value))
                .into_iter()
                .collect();
            self.add(&Series {
                name,
                le,
                quantile,
                values,
            });
        }
    }

    /// Adds a series as a rate, a utilization or response times, depending on its name.
    fn add(
        &mut self,
        Series {
            name,
            le,
            quantile,
            values,
        }: &Series<'_>,
    ) {
        let Some(&(_, last)) = values.last().filter(|(_, value)| value.is_finite()) else {
            return;
        };
        match *name {
            "rate" => {
                for (at_s, rate) in values {
                    *self.rates.entry(*at_s).or_default() += rate;
                }
                return;
            }
            "peak" => return self.peak += last,
            "busy" => return self.busy.push(last),
            _ => {}
        }
        let (base, part) = name.rsplit_once('_').unwrap_or((name, ""));
        let is_part = matches!(part, "bucket" | "sum" | "count" | "mean");
        let times = self
            .times
            .entry((if is_part { base } else { name }).to_owned())
            .or_default();
        let unit_ns = unit_ns(name) as f64;
        let share = |text: Option<&str>| text.and_then(|text| text.parse::<f64>().ok());
        match (share(*le), share(*quantile), part) {
            (Some(le), ..) => *times.buckets.entry((le * unit_ns) as Nanos).or_default() += last,
            (_, Some(share), _) => {
                times
                    .quantiles
                    .insert((share * 1e6).round() as u32, last * unit_ns);
            }
            (.., "sum") => times.sum_ns += last * unit_ns,
            (.., "count") => times.count += last,
            (.., "mean") => (times.sum_ns, times.count) = (last * unit_ns, 1.0),
            _ => {}
        }
    }

    /// Returns the metric that most likely holds response times, and its mean in nanoseconds. A
    /// program exports other durations too, such as garbage collection pauses.
    fn times(&self) -> Option<(&Times, f64)> {
        let rank = |(name, (times, _)): &(&String, (&Times, f64))| {
            let is_likely = ["request", "response"]
                .iter()
                .any(|word| name.contains(word));
            // The queries of `queries.toml` name their result after its unit.
            let is_known = ["s", "ms"].contains(&name.as_str())
                || EXPORTERS.iter().any(|exporter| exporter.latency == **name);
            (is_known, is_likely, times.count as u64)
        };
        let all = self.times.iter();
        let with_mean = all.filter_map(|(name, times)| Some((name, (times, times.mean_ns()?))));
        with_mean.max_by_key(rank).map(|(_, times)| times)
    }

    /// Returns the latest and the peak request rate, in requests per second.
    pub fn rate(&self) -> Option<(f64, f64)> {
        let (_, &last) = self.rates.last_key_value()?;
        Some((last, self.rates.values().copied().fold(self.peak, f64::max)))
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
        self.rates.insert(0, rate);
        let times = self.times.entry("report".to_owned()).or_default();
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
        let times = self.times.entry("report".to_owned()).or_default();
        match (share, time_ns) {
            _ if is_in(RATE_NAMES) => {
                let rate = number.filter(|_| self.rates.is_empty());
                self.rates.extend(rate.map(|rate| (0, rate)));
            }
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

    /// Builds the measured part of a scenario with `servers` servers. `target` is the target
    /// utilization of an autoscaler, if there is one.
    pub fn to_scenario(
        &self,
        servers: i64,
        options: &ImportOptions,
        target: Option<ConcurrencyHint>,
    ) -> ImportedScenario {
        let (mut settings, mut notes) = (Table::new(), Vec::new());
        let (mut warnings, mut assumptions) = (self.warnings.clone(), Vec::new());
        let mut server = Table::from_iter([("count".to_owned(), servers.into())]);
        if let Some((rate, peak)) = self.rate() {
            let rounded = (rate * 100.0).round() / 100.0;
            set(
                &mut settings,
                "workload.arrivals.poisson.rate",
                &format!("\"{rounded}/s\""),
            );
            let more = 100.0 * (peak / rate - 1.0);
            let [rate, peak] = [rate, peak].map(|rate| group_digits(rate.round() as u64));
            notes.push(format!(
                "Traffic: {rate} req/s, with a peak of {peak} req/s (+{more:.0}%)"
            ));
        }
        let times = self.times();
        if let Some((times, mean_ns)) = times {
            let time = |ns: f64| {
                let rounded_ns = ((ns / 1e3).round().max(1.0) as Nanos).saturating_mul(1_000);
                format!("\"{}\"", format_duration(rounded_ns))
            };
            let percentiles = LOGNORMAL.iter().filter_map(|(percent, max_ratio)| {
                Some((
                    percent,
                    *max_ratio,
                    times.quantile_ns(f64::from(*percent) / 100.0)?,
                ))
            });
            let percentiles: Vec<_> = percentiles.collect();
            let fits =
                |(_, max_ratio, ns): &&(_, f64, f64)| (1.01..*max_ratio).contains(&(ns / mean_ns));
            let p50 = times.quantile_ns(0.5);
            let service = match (percentiles.iter().find(fits), p50, percentiles.first()) {
                (Some((percent, _, ns)), ..) => {
                    format!(
                        "quantiles = {{ mean = {}, p{percent} = {} }}",
                        time(mean_ns),
                        time(*ns)
                    )
                }
                (_, Some(p50), Some((percent, _, ns))) if p50 < *ns => {
                    format!(
                        "quantiles = {{ p50 = {}, p{percent} = {} }}",
                        time(p50),
                        time(*ns)
                    )
                }
                _ => format!("exponential.mean = {}", time(mean_ns)),
            };
            set(&mut server, "service_time", &format!("{{ {service} }}"));
            let highest = percentiles
                .first()
                .map(|(percent, _, ns)| format!(", p{percent} {}", format_rounded_duration(*ns)));
            let highest = highest.unwrap_or_default();
            notes.push(format!(
                "Latency: mean {}{highest}",
                format_rounded_duration(mean_ns)
            ));
        }
        let rate = self.rate().map(|(rate, _)| Rate(rate)).or(options.rate);
        if let (Some(Rate(rate)), Some((_, mean_ns))) = (rate, times) {
            let in_flight = rate * mean_ns / 1e9 / servers as f64;
            let busy = self.busy.iter().sum::<f64>() / self.busy.len() as f64;
            let stated = options
                .slots
                .or((busy > 0.0).then_some(ConcurrencyHint::Utilization(busy)));
            let (concurrency, speed) = match stated
                .or(target)
                .unwrap_or(ConcurrencyHint::Utilization(DEFAULT_UTILIZATION))
            {
                ConcurrencyHint::Slots(concurrency) => (concurrency, 1.0),
                ConcurrencyHint::Utilization(busy) => {
                    let (percent, concurrency) = ((100.0 * busy).round(), in_flight / busy);
                    let source = if stated.is_some() { "" } else { " (assumed)" };
                    notes.push(format!(
                        "Servers: {in_flight:.2} requests in flight at {percent}% utilization{source} \
                         imply a concurrency of {concurrency:.1}"
                    ));
                    if stated.is_none() {
                        assumptions.push(Assumption::new(CAPACITY_KEY, UTILIZATION_HINT));
                    } else if concurrency < MIN_SLOTS {
                        assumptions.push(Assumption::new(CAPACITY_KEY, BACKGROUND_LOAD_HINT));
                    }
                    if concurrency < MIN_SLOTS {
                        (1, 1.0)
                    } else {
                        round_slots(concurrency)
                    }
                }
            };
            server.insert("concurrency".to_owned(), i64::from(concurrency).into());
            if !is_default_speed(speed) {
                server.insert("speed".to_owned(), speed.into());
                notes.push(format!(
                    "Rounded the concurrency to {concurrency}, and set the server speed to {speed} to keep the utilization"
                ));
            }
            let busy = (in_flight / f64::from(concurrency) / speed).min(0.99);
            let waits = 100.0 * relative_wait(concurrency.into(), busy);
            if waits > 5.0 {
                let warning = format!(
                    "the service time may be about {waits:.0}% too high, because the latency includes queueing"
                );
                warnings.push(
                    Diagnostic::from(warning)
                        .with_help("import metrics from a period with less traffic")
                        .about(["servers.N.service_time"]),
                );
            }
        }
        settings.insert("servers".to_owned(), vec![toml::Value::from(server)].into());
        ImportedScenario {
            settings,
            notes: notes.into_iter().map(Into::into).collect(),
            warnings,
            assumptions,
            fitted: None,
        }
    }
}

impl Times {
    /// Returns the mean. If the metric has no sum, each request counts as the midpoint of its
    /// bucket.
    fn mean_ns(&self) -> Option<f64> {
        let (mut before, mut from, mut sum) = (0.0, 0, 0.0);
        for (&to, &cumulative) in &self.buckets {
            let to = if to == Nanos::MAX { from } else { to };
            sum += (cumulative - before) * from.midpoint(to) as f64;
            (before, from) = (cumulative, to);
        }
        let (sum, count) = if self.count > 0.0 {
            (self.sum_ns, self.count)
        } else {
            (sum, before)
        };
        (count > 0.0).then_some(sum / count)
    }

    /// Returns the reported quantile `share`, or else interpolates it within its histogram bucket.
    fn quantile_ns(&self, share: f64) -> Option<f64> {
        let rank = share * self.buckets.values().last().copied().unwrap_or(0.0);
        let above = self
            .buckets
            .iter()
            .find(|(_, cumulative)| **cumulative >= rank && rank > 0.0);
        let inside = above.map(|(&to, &cumulative)| {
            let (&from, &before) = self.buckets.range(..to).next_back().unwrap_or((&0, &0.0));
            let to = if to == Nanos::MAX { from } else { to };
            from as f64 + (to - from) as f64 * (rank - before) / (cumulative - before)
        });
        self.quantiles
            .get(&((share * 1e6).round() as u32))
            .copied()
            .or(inside)
    }
}
