//! Combines the series of one Prometheus metric into a request rate and response times.
//!
//! Series with different labels count different requests, so they are added up. The buckets of a
//! histogram are cumulative and its quantiles are durations, so those are never added up.

use std::collections::BTreeMap;

use lbsim_trace::methods::GRPC_METHOD;
use sim_core::util::time::{MILLISECOND, Nanos, SECOND};

use super::series::{Labels, Samples, Series};
use super::times::{self, Buckets, Times};
use super::unit_ns;
use crate::methods::MethodCounts;

/// The name of the family of request rates.
pub const RATE: &str = "rate";
/// The name of the family of buckets and quantiles whose metric name the query has dropped.
pub const UNNAMED: &str = "";
/// The names that the queries of `queries.sh` give to response times: their unit.
pub const QUERIED_TIMES: [&str; 2] = ["s", "ms"];
/// The labels that hold the HTTP method.
const METHOD_LABELS: [&str; 5] = [
    "method",
    "http_method",
    "http_request_method",
    "request_method",
    "verb",
];
/// The labels that only the series of gRPC calls have.
const GRPC_LABELS: [&str; 3] = ["grpc_method", "grpc_service", "rpc_grpc_status_code"];
/// Unnamed bounds are in milliseconds if none is below the first value and one reaches the second.
/// The default buckets in seconds span 0.005 to 10, and Envoy's in milliseconds start at 0.5.
const MILLISECOND_BOUNDS: [f64; 2] = [0.5, 100.0];

/// All series of one metric.
#[derive(Debug, Default)]
pub struct Family {
    /// The series by their labels, without `le` and `quantile`.
    members: BTreeMap<Labels, Member>,
    /// The time unit, if the name of the metric implies it.
    unit_ns: Option<Nanos>,
    /// Whether the values are per second. Otherwise they are counters.
    is_per_second: bool,
    /// The mean, if a query has computed it.
    mean: Option<f64>,
}

/// The series that describe the same requests, such as those of one pod and one method.
#[derive(Debug, Default)]
struct Member {
    /// The upper bound and the cumulative count of each bucket, in ascending order.
    buckets: Vec<(f64, Samples)>,
    /// The latest value of each quantile, by quantile in millionths.
    quantiles: BTreeMap<u32, f64>,
    sum: Samples,
    count: Samples,
}

/// Adds `series` to the family of its metric. Series that are not about requests are dropped.
pub fn add(families: &mut BTreeMap<String, Family>, series: Series) {
    let Series {
        name,
        mut labels,
        samples,
    } = series;
    let Some((_, &last)) = samples.last_key_value() else {
        return;
    };
    let mut number = |label: &str| labels.remove(label)?.parse::<f64>().ok();
    let (bound, quantile) = (number("le"), number("quantile"));
    // A recording rule is named `level:metric:operations`.
    let (metric, operations) = match name.split(':').collect::<Vec<_>>()[..] {
        [_, metric, operations] => (metric, operations),
        _ => (&*name, ""),
    };
    let (base, part) = match metric.rsplit_once('_') {
        Some((base, part @ ("bucket" | "sum" | "count" | "mean"))) => (base, part),
        Some((base, "total")) if base.contains("request") => (metric, "count"),
        _ if ![RATE, UNNAMED].contains(&metric) => (metric, ""),
        _ if bound.or(quantile).is_some() => (UNNAMED, ""),
        _ => (RATE, "count"),
    };
    if part.is_empty() && bound.or(quantile).is_none() {
        return;
    }
    let family = families.entry(base.to_owned()).or_default();
    family.unit_ns = (base != UNNAMED).then(|| unit_ns(base));
    family.is_per_second = [RATE, UNNAMED].contains(&base)
        || QUERIED_TIMES.contains(&base)
        || operations.contains("rate");
    if part == "mean" {
        family.mean = Some(last);
        return;
    }
    let member = family.members.entry(labels).or_default();
    let target = match (bound, quantile, part) {
        (Some(bound), ..) => member.bucket_mut(bound),
        (_, Some(share), _) => {
            member.quantiles.insert((share * 1e6).round() as u32, last);
            return;
        }
        (.., "sum") => &mut member.sum,
        _ => &mut member.count,
    };
    // The pages of two servers have the same labels.
    add_samples(target, samples);
}

fn add_samples(total: &mut Samples, samples: impl IntoIterator<Item = (u64, f64)>) {
    for (at_s, value) in samples {
        *total.entry(at_s).or_default() += value;
    }
}

/// Iterates over the intervals between the samples of a counter: the end, the length in seconds,
/// and the increase. A counter that falls was reset to 0.
fn increases(counter: &Samples) -> impl Iterator<Item = (u64, f64, f64)> {
    let intervals = counter.iter().zip(counter.iter().skip(1));
    intervals.map(|((from_s, before), (to_s, after))| {
        let increase = if after < before {
            *after
        } else {
            after - before
        };
        (*to_s, (to_s - from_s) as f64, increase)
    })
}

impl Member {
    fn bucket_mut(&mut self, bound: f64) -> &mut Samples {
        let position = self
            .buckets
            .binary_search_by(|(other, _)| other.total_cmp(&bound));
        let index = position.unwrap_or_else(|index| {
            self.buckets.insert(index, (bound, Samples::new()));
            index
        });
        &mut self.buckets[index].1
    }

    /// Returns the series that counts all requests: `_count`, or else the highest bucket.
    fn total(&self) -> &Samples {
        let highest = self.buckets.last().filter(|_| self.count.is_empty());
        highest.map_or(&self.count, |(_, samples)| samples)
    }
}

impl Family {
    /// Returns a function that reduces a series to a value in proportion to its requests.
    fn weigher(&self) -> fn(&Samples) -> f64 {
        let increase = |samples: &Samples| increases(samples).map(|(.., it)| it).sum::<f64>();
        if self.is_per_second {
            |samples| samples.values().sum()
        } else if self.members.values().any(|it| increase(it.total()) > 0.0) {
            increase
        } else {
            |samples| samples.values().next_back().copied().unwrap_or(0.0)
        }
    }

    /// Returns the requests per second of all series. It is empty for counters with one sample.
    pub fn rates(&self) -> Samples {
        let mut rates = Samples::new();
        for total in self.members.values().map(Member::total) {
            if self.is_per_second {
                add_samples(&mut rates, total.clone());
            } else {
                let per_second = |(at_s, length_s, increase)| (at_s, increase / length_s);
                add_samples(&mut rates, increases(total).map(per_second));
            }
        }
        rates
    }

    /// Returns the fraction of idempotent requests, if the labels show the methods.
    pub fn idempotent(&self) -> Option<f64> {
        let (mut counts, weigh) = (MethodCounts::default(), self.weigher());
        for (labels, member) in &self.members {
            let label = |name: &&str| labels.get(*name).map(String::as_str);
            let protocols = ["request_protocol", "rpc_system"].iter();
            let is_grpc = GRPC_LABELS
                .iter()
                .filter_map(label)
                .any(|it| !it.is_empty())
                || protocols.filter_map(label).any(|it| it == "grpc");
            // Istio names only the protocol, so the methods of its HTTP requests are unknown.
            let method = METHOD_LABELS.iter().find_map(label);
            counts.add(
                is_grpc.then_some(GRPC_METHOD).or(method)?,
                weigh(member.total()),
            );
        }
        counts.fraction()
    }

    /// Returns whether a histogram has neither `_count` nor the `+Inf` bucket.
    pub fn lacks_slowest_requests(&self) -> bool {
        self.members.values().any(|member| {
            member.count.is_empty() && member.buckets.last().is_some_and(|it| it.0.is_finite())
        })
    }

    /// Returns the time unit of the values. Without a metric name, the bucket bounds decide.
    pub fn unit_ns(&self) -> Nanos {
        let buckets = self.members.values().flat_map(|member| &member.buckets);
        let mut bounds = buckets.map(|it| it.0).filter(|it| it.is_normal());
        let [lowest, highest] = MILLISECOND_BOUNDS;
        let is_ms = bounds.clone().all(|it| it >= lowest) && bounds.any(|it| it >= highest);
        self.unit_ns
            .unwrap_or(if is_ms { MILLISECOND } else { SECOND })
    }

    /// Returns the response times of all series.
    pub fn times(&self) -> Times {
        let (unit_ns, weigh) = (self.unit_ns() as f64, self.weigher());
        let (mut times, mut histograms) = (Times::default(), Vec::new());
        let mut weights = BTreeMap::<u32, f64>::new();
        for member in self.members.values() {
            let requests = weigh(member.total());
            if !member.buckets.is_empty() {
                let buckets = member.buckets.iter();
                let buckets = buckets.map(|(to, count)| ((to * unit_ns) as Nanos, weigh(count)));
                histograms.push(buckets.chain([(Nanos::MAX, requests)]).collect::<Buckets>());
            }
            if !member.sum.is_empty() {
                times.sum_ns += weigh(&member.sum) * unit_ns;
                times.count += requests;
            }
            // Quantiles cannot be merged exactly. Their weighted mean is close for similar servers.
            let weight = if member.total().is_empty() {
                1.0
            } else {
                requests
            };
            for (share, value) in member.quantiles.iter().filter(|_| weight > 0.0) {
                *times.quantiles.entry(*share).or_default() += weight * value * unit_ns;
                *weights.entry(*share).or_default() += weight;
            }
        }
        for (ns, weight) in times.quantiles.values_mut().zip(weights.values()) {
            *ns /= weight;
        }
        if let Some(mean) = self.mean {
            (times.sum_ns, times.count) = (mean * unit_ns, 1.0);
        }
        times.buckets = times::merge(&histograms);
        times
    }
}
