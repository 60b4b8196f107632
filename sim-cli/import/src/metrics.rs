//! Figures of many requests: metrics of Prometheus, and reports of load tests.

use std::collections::BTreeMap;
use std::mem::take;
use std::sync::LazyLock;

use serde::Deserialize;
use serde_json::Value;
use sim_core::base::text::rounded;
use sim_core::base::time::{MILLISECOND, Nanos, SECOND};
use sim_core::document::tables::{built_in, set};
use sim_core::document::units::parse_duration;
use toml::Table;

use crate::trace::log::{field_text, split, unit};
use crate::{
    BUSY, CAPACITY, ELSE_BUSY, HOW_BUSY, Imported, Known, Rate, SLOTS_LEAST, Slots, is_usual, whole,
};

pub(crate) static PROGRAMS: LazyLock<Vec<Exporter>> =
    LazyLock::new(|| built_in(include_str!("metrics.toml"), "program"));

/// Words for a rate and for a mean time in reports of load tests: wrk, hey, ab, Vegeta, k6, Locust.
const RATES: &str = "requests/sec|requests per second|rate|requests/s|http_reqs";
const MEANS: &str = "average|latency|mean|avg|average response time|time per request";
/// Texts that only such reports have.
const REPORTS: &str =
    "Requests/sec:|Requests per second:|Latencies  |http_req_duration.|Median Response Time";
/// Percentiles of a log-normal distribution, and the highest that each can be, as a multiple of its mean.
const LOGNORMAL: [(u32, f64); 3] = [(99, 14.9), (95, 3.86), (90, 2.27)];

/// What the figures of a fleet say.
#[derive(Debug, Default)]
pub struct Metrics {
    /// Requests a second of all series together, by the time of Prometheus [s].
    rates: BTreeMap<u64, f64>,
    /// The most, if that was asked for.
    peak: f64,
    /// By the names of their metrics.
    times: BTreeMap<String, Times>,
    /// Shares of the time.
    busy: Vec<f64>,
    /// Its name in a configuration; empty: unknown.
    pub fleet: String,
    open: Vec<String>,
}

#[derive(Debug, Default)]
struct Times {
    /// Requests up to a time [ns].
    buckets: BTreeMap<Nanos, f64>,
    /// Sum [ns] and number of the times.
    sum_ns: f64,
    count: f64,
    /// Times [ns] by share of the requests, in millionths.
    quantiles: BTreeMap<u32, f64>,
}

/// How much longer a request takes because it waits for a slot, as a share of its work (Sakasegawa 1977).
fn waits(slots: f64, busy: f64) -> f64 {
    busy.powi(((2.0 * (slots + 1.0)).sqrt() - 1.0).round() as i32)
        / (slots * (1.0 - busy).max(0.01))
}

/// A program that exports Prometheus metrics: an entry of `metrics.toml`, which describes the fields.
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

/// The names of the programs whose Prometheus metrics lbsim can query.
pub fn programs() -> Vec<&'static str> {
    PROGRAMS
        .iter()
        .map(|program| program.name.as_str())
        .collect()
}

/// The unit of the values of a metric [ns].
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

/// A series as Prometheus names it, and its values.
struct Series<'t> {
    name: &'t str,
    le: Option<&'t str>,
    quantile: Option<&'t str>,
    /// Each with its time [s].
    values: Vec<(u64, f64)>,
}

/// Adds metrics or a report to `found`; `None` if the text is neither.
pub fn read(name: &str, text: &str, found: &mut Metrics) -> Option<Result<(), String>> {
    let start = text.trim_start();
    let is_answer = ["\"metric\"", "\"resultType\"", "\"errorType\""]
        .iter()
        .any(|key| text.contains(key));
    if start.starts_with(['{', '[']) && is_answer && !text.contains("\"Point\"") {
        let answer: Value = serde_json::from_str(text).ok()?;
        if let Some(error) = answer["error"].as_str() {
            return Some(Err(format!("Prometheus answers: {error}")));
        }
        let result = answer
            .pointer("/data/result")
            .unwrap_or(&answer)
            .as_array()?;
        if result.is_empty() {
            let help = "Prometheus has no such series: are the labels in the query right?";
            found.open.push(format!("{name}: {help}"));
            return Some(Ok(()));
        }
        for series in result {
            found.add_answer(series);
        }
    } else if start.starts_with("# TYPE ") || start.starts_with("# HELP ") {
        text.lines()
            .filter_map(series)
            .for_each(|series| found.add(&series));
    } else {
        let report = start
            .starts_with(['{', '['])
            .then(|| serde_json::from_str(text).ok());
        if !report
            .flatten()
            .is_some_and(|report| found.add_json_report(&report))
        {
            REPORTS.split('|').find(|mark| text.contains(mark))?;
            found.add_report(text);
        }
        let help = "this is the rate of a load test; write that of your users";
        found.open.push(format!("workload.arrivals: {help}"));
    }
    let is_empty = found.rates.is_empty() && found.times().is_none() && found.busy.is_empty();
    let help = "these figures have no rate, no times and no share: `lbsim import --queries istio` has queries that do";
    let is_idle = found.rates.values().all(|rate| *rate == 0.0) && !found.rates.is_empty();
    let idle = "nobody asked at that time: 0 requests/s; choose another";
    Some(match (is_empty, is_idle) {
        (true, _) => Err(help.to_owned()),
        (_, true) => Err(idle.to_owned()),
        _ => Ok(()),
    })
}

/// A line of the text format: `name{le="0.1",code="200"} 12`.
fn series(line: &str) -> Option<Series<'_>> {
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

/// Names and values in a line of a report: `avg=60ms`, `[mean, 99] 60ms, 400ms`, or words before a number.
fn said(line: &str) -> Vec<(String, String)> {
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
    /// A series in an answer of the HTTP API.
    fn add_answer(&mut self, answer: &Value) {
        let label = |name: &str| answer["metric"][name].as_str();
        let number = |value: &Value| value.as_str()?.parse::<f64>().ok();
        let name = label("lbsim").or(label("__name__")).unwrap_or("rate");
        self.fleet = label("lbsim_fleet").map_or(take(&mut self.fleet), str::to_owned);
        let pairs = answer["values"]
            .as_array()
            .into_iter()
            .flatten()
            .chain([&answer["value"]]);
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
        let native = answer["histograms"].as_array().and_then(|all| all.last());
        let native = &native.unwrap_or(&answer["histogram"])[1];
        let mut up_to = 0.0;
        for bucket in native["buckets"].as_array().into_iter().flatten() {
            up_to += number(&bucket[3]).unwrap_or(0.0);
            let values = vec![(0, up_to)];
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

    /// Takes a series for what its name says.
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

    /// The times of requests, and their mean [ns]: a program has others too, such as those of its garbage collector.
    fn times(&self) -> Option<(&Times, f64)> {
        let rank = |(name, (times, _)): &(&String, (&Times, f64))| {
            let is_likely = ["request", "response"]
                .iter()
                .any(|word| name.contains(word));
            // The queries of `queries.toml` name their result after its unit.
            let is_known = ["s", "ms"].contains(&name.as_str())
                || PROGRAMS.iter().any(|exporter| exporter.latency == **name);
            (is_known, is_likely, times.count as u64)
        };
        let all = self.times.iter();
        let with_mean = all.filter_map(|(name, times)| Some((name, (times, times.mean_ns()?))));
        with_mean.max_by_key(rank).map(|(_, times)| times)
    }

    /// Requests a second: now, and the most.
    pub fn rate(&self) -> Option<(f64, f64)> {
        let (_, &last) = self.rates.last_key_value()?;
        Some((last, self.rates.values().copied().fold(self.peak, f64::max)))
    }

    /// Whether it is a report that `reports.toml` knows.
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

    /// Reports are words, each with a number.
    fn add_report(&mut self, text: &str) {
        let is_k6 = text.contains("http_req_duration.");
        // k6 has more times, such as those of connections.
        let of_k6 = ["http_req_duration.", "http_reqs"];
        let is_said = |line: &&str| !is_k6 || of_k6.iter().any(|start| line.starts_with(start));
        let lines: Vec<&str> = text.lines().map(str::trim).filter(is_said).collect();
        for (name, value) in lines.iter().flat_map(|line| said(line)) {
            self.say(&name, &value);
        }
        // Locust writes a table, whose last row is the sum.
        if let [names, .., sum] = &lines[..] {
            let columns = split::table(names, b',')
                .into_iter()
                .zip(split::table(sum, b','));
            columns.for_each(|(name, value)| self.say(name, value));
        }
    }

    /// What a report says first counts. Times without a unit are milliseconds.
    fn say(&mut self, name: &str, value: &str) {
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
            _ if is_in(RATES) => {
                let rate = number.filter(|_| self.rates.is_empty());
                self.rates.extend(rate.map(|rate| (0, rate)));
            }
            (None, Some(ns)) if is_in(MEANS) && times.count < 1.0 => {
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

    /// What these figures say of a fleet with so many servers. `target`: how busy an autoscaler keeps them.
    pub fn imported(&self, servers: i64, known: &Known, target: Option<Slots>) -> Imported {
        let (mut settings, mut found, mut open) = (Table::new(), Vec::new(), self.open.clone());
        let mut guessed = Vec::new();
        let mut server = Table::from_iter([("count".to_owned(), servers.into())]);
        if let Some((rate, most)) = self.rate() {
            let rounded = (rate * 100.0).round() / 100.0;
            set(
                &mut settings,
                "workload.arrivals.poisson.rate",
                &format!("\"{rounded}/s\""),
            );
            let more = 100.0 * (most / rate - 1.0);
            found.push(format!(
                "{rate:.0} requests/s, {most:.0} at most (+{more:.0} %)"
            ));
        }
        let times = self.times();
        if let Some((times, mean_ns)) = times {
            let time = |ns: f64| format!("\"{}us\"", (ns / 1e3).round().max(1.0));
            let known = LOGNORMAL.iter().filter_map(|(percent, most)| {
                Some((
                    percent,
                    *most,
                    times.quantile_ns(f64::from(*percent) / 100.0)?,
                ))
            });
            let known: Vec<_> = known.collect();
            let fits = |(_, most, ns): &&(_, f64, f64)| (1.01..*most).contains(&(ns / mean_ns));
            let p50 = times.quantile_ns(0.5);
            let service = match (known.iter().find(fits), p50, known.first()) {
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
            set(&mut server, "service", &format!("{{ {service} }}"));
            let highest = known
                .first()
                .map(|(percent, _, ns)| format!(", p{percent} {}", rounded(*ns)));
            let highest = highest.unwrap_or_default();
            found.push(format!(
                "response times: mean {}{highest}",
                rounded(mean_ns)
            ));
        }
        let rate = self.rate().map(|(rate, _)| Rate(rate)).or(known.rate);
        if let (Some(Rate(rate)), Some((_, mean_ns))) = (rate, times) {
            let inside = rate * mean_ns / 1e9 / servers as f64;
            let busy = self.busy.iter().sum::<f64>() / self.busy.len() as f64;
            let stated = known.slots.or((busy > 0.0).then_some(Slots::Busy(busy)));
            let (slots, speed) = match stated.or(target).unwrap_or(Slots::Busy(BUSY)) {
                Slots::Number(slots) => (slots, 1.0),
                Slots::Busy(busy) => {
                    let (percent, slots) = ((100.0 * busy).round(), inside / busy);
                    found.push(format!("a server that is {percent} % busy with {inside:.2} requests inside has {slots:.1} slots"));
                    if stated.is_none() {
                        guessed.push((CAPACITY, format!("{HOW_BUSY}; {percent} % is a guess")));
                    } else if slots < SLOTS_LEAST {
                        guessed.push((CAPACITY, ELSE_BUSY.to_owned()));
                    }
                    if slots < SLOTS_LEAST {
                        (1, 1.0)
                    } else {
                        whole(slots)
                    }
                }
            };
            server.insert("capacity".to_owned(), i64::from(slots).into());
            if !is_usual(speed) {
                server.insert("speed".to_owned(), speed.into());
                found.push(format!(
                    "slots are whole: {slots} are as busy at speed {speed}"
                ));
            }
            let busy = (inside / f64::from(slots) / speed).min(0.99);
            let waits = 100.0 * waits(slots.into(), busy);
            if waits > 5.0 {
                open.push(format!(
                    "servers.N.service: the times include waits in queues, some {waits:.0} % at this load; a quiet hour has fewer"
                ));
            }
        }
        settings.insert("servers".to_owned(), vec![toml::Value::from(server)].into());
        Imported {
            settings,
            found,
            open,
            guessed,
            fitted: None,
        }
    }
}

impl Times {
    /// Without a sum, the middle of each bucket.
    fn mean_ns(&self) -> Option<f64> {
        let (mut before, mut from, mut sum) = (0.0, 0, 0.0);
        for (&to, &up_to) in &self.buckets {
            let to = if to == Nanos::MAX { from } else { to };
            sum += (up_to - before) * from.midpoint(to) as f64;
            (before, from) = (up_to, to);
        }
        let (sum, count) = if self.count > 0.0 {
            (self.sum_ns, self.count)
        } else {
            (sum, before)
        };
        (count > 0.0).then_some(sum / count)
    }

    fn quantile_ns(&self, share: f64) -> Option<f64> {
        let rank = share * self.buckets.values().last().copied().unwrap_or(0.0);
        let above = self
            .buckets
            .iter()
            .find(|(_, up_to)| **up_to >= rank && rank > 0.0);
        let inside = above.map(|(&to, &up_to)| {
            let (&from, &before) = self.buckets.range(..to).next_back().unwrap_or((&0, &0.0));
            let to = if to == Nanos::MAX { from } else { to };
            from as f64 + (to - from) as f64 * (rank - before) / (up_to - before)
        });
        self.quantiles
            .get(&((share * 1e6).round() as u32))
            .copied()
            .or(inside)
    }
}
