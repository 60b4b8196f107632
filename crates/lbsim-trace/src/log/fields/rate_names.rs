//! Finds what the name of a field says about a request rate. Grafana names a field by its legend, or else by its query.

use sim_core::settings::units::parse_duration;
use sim_core::util::time::{Nanos, SECOND};

use super::split_name;
use crate::log::values::{MINUTE, unit};

/// Words in the name of a field that counts requests, such as `sum(rate(http_requests_total[1m]))`.
const RATE_WORDS: [&str; 9] = [
    "rate", "count", "requests", "reqs", "hits", "calls", "rps", "qps", "tps",
];

/// Text in such a name that need not be a word of its own, as in `req/s` or `REQUESTCOUNT`.
const RATE_TEXTS: [&str; 8] = [
    "/s",
    "/min",
    "persec",
    "permin",
    "throughput",
    "requestcount",
    "requestrate",
    "totalrequests",
];

/// Words for requests that have not succeeded.
const FAILURE_WORDS: [&str; 8] = [
    "error", "errors", "failed", "failure", "failures", "timeout", "timeouts", "retries",
];

/// Words in the name of a rate that counts no requests.
const OTHER_WORDS: [&str; 8] = [
    "bytes", "bits", "kb", "mb", "cpu", "tokens", "bucket", "quantile",
];

/// Words in the name of a label that divides requests by how they ended, such as Micrometer's `outcome` and `exception`,
/// Istio's `response_code` and Linkerd's `classification`.
const OUTCOME_WORDS: [&str; 9] = [
    "status",
    "statuscode",
    "response",
    "outcome",
    "result",
    "success",
    "error",
    "exception",
    "classification",
];

/// The whole names of other such labels. Many labels that end in `code` are no outcome.
const OUTCOME_LABELS: [&str; 4] = ["code", "grpc_code", "http_code", "le"];

/// Returns whether a field with this `name` may hold a rate or a count of requests.
pub fn is_named_like_rate(name: &str) -> bool {
    let words = split_name(name);
    let (joined, lowercase) = (words.concat(), name.to_lowercase());
    let has_text = |text: &&str| joined.contains(text) || lowercase.contains(text);
    words.iter().any(|word| RATE_WORDS.contains(&word.as_str()))
        || RATE_TEXTS.iter().any(has_text)
        || find_rate_period_ns(name).is_some()
}

/// Returns whether `name` says that each value is a number of requests.
pub fn is_named_as_count(name: &str) -> bool {
    let joined = split_name(name).concat();
    matches!(&*joined, "count" | "requestcount" | "requestscount")
}

/// Returns whether `name` is that of a rate that does not count all requests, such as `Failures/s`, `HTTP 500`, a mean
/// over the pods, or a query that selects requests by their status, their method or their pod.
pub fn is_named_as_other_quantity(name: &str) -> bool {
    let (name, labels) = split_labels(name);
    let words = split_name(&name);
    let is_other = |word: &String| is_outcome(word) || OTHER_WORDS.contains(&word.as_str());
    // Any other number can be a part of an address or of the name of a pod.
    let is_status_legend = match &words[..] {
        [first, ..] if is_final_status(first) => {
            words.get(1).is_none_or(|word| word.parse::<u8>().is_err())
        }
        _ => words.array_windows().any(|[before, word]| {
            matches!(before.as_str(), "http" | "status" | "code") && is_final_status(word)
        }),
    };

    // The `_sum` of a histogram adds up durations.
    name.contains("_sum[")
        || is_status_legend
        || is_statistic_of_parts(&name)
        || labels.iter().any(|label| selects_one_part(label))
        || words.iter().any(is_other)
        || labels.iter().any(|label| selects_other_quantity(label))
}

/// Returns whether the outermost aggregation of a `query` without labels is no sum.
fn is_statistic_of_parts(query: &str) -> bool {
    let mut words = query.split(|c: char| !c.is_alphanumeric() && c != '_');
    let outermost = words.find(|word| matches!(*word, "sum" | "avg" | "min" | "max"));
    let is_query = ["rate(", "increase(", ":rate"]
        .iter()
        .any(|it| query.contains(it));
    is_query && outermost.is_some_and(|word| word != "sum")
}

/// Returns whether a `label` such as `pod="web-1"` keeps the requests of only one pod, instance or method.
fn selects_one_part(label: &str) -> bool {
    let (name, condition) = label.split_at(label.find(['=', '!', ':']).unwrap_or(0));
    let words = split_name(name);
    // In `app_kubernetes_io_instance`, the instance is a whole deployment.
    let divides = words == ["instance"]
        || ["pod", "podname", "method"]
            .iter()
            .any(|end| words.concat().ends_with(end));
    let may_keep_several = condition.starts_with('!')
        || condition.starts_with("=~") && condition.contains(['*', '+', '|', '$']);
    divides && !may_keep_several
}

/// Returns whether `word` is the status of a final response. A smaller number, such as 100, more often means something else.
fn is_final_status(word: &str) -> bool {
    matches!(word.parse(), Ok(200..600_u16))
}

/// Returns whether a lowercase `word` is one of [`FAILURE_WORDS`], or a class of statuses such as `5xx`.
fn is_outcome(word: &str) -> bool {
    FAILURE_WORDS.contains(&word) || matches!(word.as_bytes(), [b'2'..=b'5', b'x', b'x'])
}

/// Returns whether a `label` such as `code=~"5.."` keeps only the requests with some outcomes, or names another metric.
fn selects_other_quantity(label: &str) -> bool {
    let label = label.replace([' ', '"', '\''], "");
    let (name, condition) = label.split_at(label.find(['=', '!', ':']).unwrap_or(0));
    if name == "__name__" {
        return is_named_as_other_quantity(condition);
    }

    // Grafana writes the choice "All" as one of these.
    let keeps_all = matches!(condition, "=~.*" | "=~.+" | "!=");
    let has_outcome_word = |word: &String| OUTCOME_WORDS.contains(&word.as_str());
    !keeps_all
        && (OUTCOME_LABELS.contains(&name)
            || split_name(name).iter().any(has_outcome_word)
            || is_outcome(&condition.trim_start_matches(['=', '~', ':']).to_lowercase()))
}

/// Returns the time to which each value refers, if `name` shows it: a second for `req/s` or PromQL's `rate(...)`, and
/// five minutes for `increase(...[5m])`.
pub fn find_rate_period_ns(name: &str) -> Option<Nanos> {
    let (name, _) = split_labels(name);
    if name.contains("rate(") || name.contains("increase(") {
        return find_period_of_query_ns(&name);
    }

    let words = split_name(&name.replace('/', " per "));
    let (mut period_ns, mut previous) = (None, "");
    for word in &words {
        // Prometheus recommends names such as `job:requests:rate5m` for recording rules.
        let range = word.strip_prefix("rate").or(word.strip_prefix("irate"));
        let is_rule = name.contains(':') && range.is_some_and(|it| parse_duration(it).is_ok());
        let found_ns = match (previous, word.as_str()) {
            (_, "rps" | "qps" | "tps" | "reqps") | ("per", "second") => Some(SECOND),
            (_, "rpm" | "qpm") | ("per", "minute") => Some(MINUTE),
            ("per", "hour") => Some(60 * MINUTE),
            ("per", word) => unit(word).filter(|ns| *ns >= SECOND),
            _ => is_rule.then_some(SECOND),
        };
        period_ns = period_ns.or(found_ns);
        previous = word;
    }
    period_ns
}

/// Like [`find_rate_period_ns`], for a `query` without labels.
fn find_period_of_query_ns(query: &str) -> Option<Nanos> {
    // A factor changes the unit, and a quotient is a share or a mean.
    if query.contains(['*', '/']) || query.contains("sum_over_time") {
        return None;
    }
    if !query.contains("increase(") {
        return Some(SECOND);
    }

    let (_, rest) = query.split_once('[')?;
    let (range, rest) = rest.split_once(']')?;
    let range_ns = parse_duration(range).ok()?;
    (range_ns > 0 && !rest.contains('[')).then_some(range_ns)
}

/// Splits a query into the labels in its braces and the rest, because their values can be any text, as in `{path="/s"}`.
fn split_labels(name: &str) -> (String, Vec<String>) {
    let mut depth: u32 = 0;
    let mut rest = String::new();
    let mut labels = String::new();
    for c in name.chars() {
        match c {
            '{' => depth += 1,
            '}' => {
                depth = depth.saturating_sub(1);
                labels.push(',');
            }
            _ if depth == 0 => rest.push(c),
            _ => labels.push(c),
        }
    }
    (rest, labels.split(',').map(str::to_owned).collect())
}
