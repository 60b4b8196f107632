//! Tests of how Prometheus series are combined.

use serde_json::json;

use super::*;

/// Cumulative buckets in seconds, for 1,500 requests with a mean of `MEAN_MS`.
const BUCKETS: [(&str, f64); 4] = [
    ("0.05", 750.0),
    ("0.1", 1_200.0),
    ("0.5", 1_500.0),
    ("+Inf", 1_500.0),
];
const MEAN_MS: f64 = 95.0;

fn read_all(texts: &[String]) -> Metrics {
    let mut metrics = Metrics::default();
    for text in texts {
        read("a", text, &mut metrics)
            .expect("metrics")
            .expect("valid");
    }
    metrics
}

/// Returns a series with one value per minute. `labels` has the form `pod=a le=0.1`.
fn series(labels: &str, values: &[f64]) -> Value {
    let labels: BTreeMap<_, _> = labels
        .split(' ')
        .filter_map(|it| it.split_once('='))
        .collect();
    let pairs = (0..)
        .zip(values)
        .map(|(i, value)| json!([60 * i, value.to_string()]));
    match &pairs.collect::<Vec<_>>()[..] {
        [pair] => json!({ "metric": labels, "value": pair }),
        pairs => json!({ "metric": labels, "values": pairs }),
    }
}

/// Returns the series of [`BUCKETS`], multiplied by one factor per minute.
fn histogram(labels: &str, factors: &[f64]) -> Vec<Value> {
    let bucket = |(bound, count): (&str, f64)| {
        let values: Vec<f64> = factors.iter().map(|factor| factor * count).collect();
        series(&format!("{labels} le={bound}"), &values)
    };
    BUCKETS.map(bucket).to_vec()
}

fn response(result: &[Value]) -> String {
    json!({ "data": { "result": result } }).to_string()
}

/// Returns the latest rate, the peak rate and the mean in milliseconds.
fn summarize(result: &[Value]) -> (Option<(f64, f64)>, Option<f64>) {
    let metrics = read_all(&[response(result)]);
    let mean_ms = metrics.times().map(|(_, ns)| (ns / 1e6).round());
    (metrics.rate(), mean_ms)
}

#[test]
fn the_rate_of_a_histogram_is_that_of_its_highest_bucket() {
    let steady = (Some((1_500.0, 1_500.0)), Some(MEAN_MS));
    for labels in [
        "",
        "lbsim=s",
        "lbsim=rate",
        "__name__=job:latency_seconds_bucket:rate5m",
    ] {
        assert_eq!(summarize(&histogram(labels, &[1.0])), steady, "{labels}");
    }
    let pods = [histogram("pod=a", &[0.25]), histogram("pod=b", &[0.75])];
    assert_eq!(summarize(&pods.concat()), steady);
    assert_eq!(summarize(&histogram("", &[1.0])[..3]), steady);
    let range = histogram("", &[1.0, 2.0, 1.0]);
    assert_eq!(summarize(&range), (Some((1_500.0, 3_000.0)), Some(MEAN_MS)));
}

#[test]
fn a_rate_and_a_histogram_are_not_added_up() {
    let texts = [
        response(&histogram("", &[1.0])),
        response(&[series("", &[1_400.0])]),
    ];
    assert_eq!(read_all(&texts).rate(), Some((1_400.0, 1_400.0)));
}

#[test]
fn counters_have_a_rate_only_in_a_range() {
    let counters = |factors: &[f64]| {
        let values = |value: f64| factors.iter().map(|it| it * value).collect::<Vec<_>>();
        let mut all = histogram("__name__=request_seconds_bucket", factors);
        all.push(series("__name__=request_seconds_count", &values(1_500.0)));
        all.push(series("__name__=request_seconds_sum", &values(120.0)));
        summarize(&all)
    };
    assert_eq!(counters(&[9.0]), (None, Some(80.0)));
    // The server restarts before the last sample.
    assert_eq!(
        counters(&[100.0, 220.0, 60.0]),
        (Some((1_500.0, 3_000.0)), Some(80.0))
    );
}

#[test]
fn a_histogram_without_its_last_bucket_gets_a_warning() {
    let has_warning = |result: &[Value]| {
        let imported =
            read_all(&[response(result)]).to_scenario(99, None, StatedLimits::default(), None);
        imported
            .expect("valid")
            .warnings
            .iter()
            .any(|it| it.kind() == DiagnosticKind::Suspicious)
    };
    assert!(has_warning(&histogram("", &[1.0])[..3]));
    assert!(!has_warning(&histogram("", &[1.0])));
}

#[test]
fn histograms_with_different_bounds_are_merged() {
    let result = [
        series("pod=a le=0.1", &[10.0]),
        series("pod=b le=0.2", &[10.0]),
    ];
    assert_eq!(summarize(&result), (Some((20.0, 20.0)), Some(75.0)));
}

#[test]
fn the_bounds_reveal_the_unit_of_an_unnamed_histogram() {
    let mean_ms = |lowest: &str, highest: &str| {
        summarize(&[lowest, highest].map(|bound| series(&format!("le={bound}"), &[1.0]))).1
    };
    assert_eq!(mean_ms("0.5", "100"), Some(0.0));
    assert_eq!(mean_ms("0.4", "100"), Some(200.0));
    assert_eq!(mean_ms("0.5", "99"), Some(250.0));
}

#[test]
fn quantiles_are_neither_rates_nor_added_up() {
    let result = [
        series("quantile=0.5", &[0.04]),
        series("quantile=0.99", &[0.2]),
    ];
    assert_eq!(summarize(&result), (None, Some(71.0)));
    let page = r#"request_seconds{pod="a",quantile="0.99"} 0.1
        request_seconds{pod="b",quantile="0.99"} 0.5
        request_seconds{pod="c",quantile="0.99"} NaN
        request_seconds_count{pod="a"} 300
        request_seconds_count{pod="b"} 100
        request_seconds_sum{pod="a"} 6
        request_seconds_sum{pod="b"} 6"#;
    let (times, mean_ns) = read_all(&[page.to_owned()]).times().expect("times");
    assert_eq!((mean_ns, times.quantile_ns(0.99)), (30e6, Some(200e6)));
}

#[test]
fn a_page_provides_the_response_times_and_the_methods() {
    let page = r#"# HELP http_requests_total Requests.
        http_requests_total{method="get",path="/a\"} 7"} 700
        http_requests_total{ method = "post", } 300 1795514400000
        http_request_seconds_bucket{le="0.1"} 1000
        http_request_seconds_count 1000
        http_response_size_bytes_sum 9000000
        http_response_size_bytes_count 1000"#;
    let metrics = read_all(&[page.to_owned()]);
    assert_eq!(metrics.times().map(|(_, ns)| ns), Some(50e6));
    assert_eq!((metrics.rate(), metrics.idempotent()), (None, Some(0.7)));
}

#[test]
fn methods_are_weighted_by_their_requests() {
    let idempotent = |first: &str, second: &str| {
        let result = [histogram(first, &[3.0]), histogram(second, &[1.0])];
        read_all(&[response(&result.concat())]).idempotent()
    };
    assert_eq!(idempotent("method=GET", "method=PATCH"), Some(0.75));
    assert_eq!(idempotent("grpc_method=Get", "method=PUT"), Some(0.25));
    assert_eq!(
        idempotent("request_protocol=grpc", "request_protocol=http"),
        None
    );
}
