//! Tests the parser of ORCA load reports.

use std::time::Duration;

use lbsim_adaptive::LoadReport;
use lbsim_adaptive::tower::read_load_report;

use crate::headers;

const HEADER: &str = "endpoint-load-metrics";
const BINARY_HEADER: &str = "endpoint-load-metrics-bin";

const FULL: LoadReport =
    LoadReport::new(3, Some(8)).with_mean_latency(Duration::from_micros(12_500));
const IDLE: LoadReport = LoadReport::new(0, None);

/// Returns [`FULL`] as the Python package `xds-protos` encodes it. The message also has the other
/// kinds of fields, a request cost named `active_requests`, and a metric whose name has 200 bytes.
fn encoded_full() -> String {
    let start = "CQAAAAAAAOA/GKwCIhoKD2FjdGl2ZV9yZXF1ZXN0cxEAAAAAAMBYQCoPCgRkaXNrEZqZmZmZmbk/\
                 OQAAAAAAAABAQhoKD2FjdGl2ZV9yZXF1ZXN0cxEAAAAAAAAIQEIcChFjb25jdXJyZW5jeV9saW1pdBEA\
                 AAAAAAAgQEIaCg9tZWFuX2xhdGVuY3lfbXMRAAAAAAAAKUBC1AEKyAF4";
    [start, &"eHh4".repeat(66), "eBEAAAAAAADwP0lmZmZmZmbmPw=="].concat()
}

fn read(name: &'static str, value: &str) -> Option<LoadReport> {
    read_load_report(&headers(&[(name, value)]))
}

#[test]
fn text_has_either_separator_and_may_have_other_metrics() {
    let text = "TEXT cpu_utilization=0.7, named_metrics.active_requests=3.0,named_metrics.foo=1, \
                named_metrics.concurrency_limit=8, named_metrics.mean_latency_ms=12.5";
    assert_eq!(read(HEADER, text), Some(FULL));
    assert_eq!(read(HEADER, &text.replace('=', ":")), Some(FULL));
}

#[test]
fn a_binary_report_may_be_in_either_header_with_or_without_padding() {
    let encoded = encoded_full();
    assert_eq!(read(BINARY_HEADER, &encoded), Some(FULL));
    assert_eq!(
        read(BINARY_HEADER, encoded.trim_end_matches('=')),
        Some(FULL)
    );
    assert_eq!(read(HEADER, &format!("BIN {encoded}")), Some(FULL));
    // The value 0, written out and omitted.
    for encoded in [
        "QhoKD2FjdGl2ZV9yZXF1ZXN0cxEAAAAAAAAAAA==",
        "QhEKD2FjdGl2ZV9yZXF1ZXN0cw",
    ] {
        assert_eq!(read(BINARY_HEADER, encoded), Some(IDLE));
    }
}

#[test]
fn a_report_without_active_requests_is_none() {
    assert_eq!(read_load_report(&headers(&[])), None);
    assert_eq!(read(BINARY_HEADER, "CQAAAAAAAOA/"), None);
    for value in [
        "",
        "TEXT cpu_utilization=0.5",
        "TEXT active_requests=3",
        "named_metrics.active_requests=3",
        r#"JSON {"named_metrics": {"active_requests": 3}}"#,
    ] {
        assert_eq!(read(HEADER, value), None, "{value}");
    }
}

#[test]
fn an_absurd_metric_counts_as_missing() {
    for number in ["-1", "NaN", "inf", "", "many"] {
        let required = format!("TEXT named_metrics.active_requests={number}");
        assert_eq!(read(HEADER, &required), None, "{number}");
        let optional = format!(
            "TEXT named_metrics.active_requests=0, named_metrics.concurrency_limit={number}, \
             named_metrics.mean_latency_ms={number}"
        );
        assert_eq!(read(HEADER, &optional), Some(IDLE), "{number}");
    }
    let huge = "TEXT named_metrics.active_requests=1e300, named_metrics.mean_latency_ms=1e300";
    assert_eq!(read(HEADER, huge), Some(LoadReport::new(u32::MAX, None)));
}

#[test]
fn a_damaged_binary_report_does_not_panic() {
    let encoded = encoded_full();
    assert_eq!(read(BINARY_HEADER, &encoded[..encoded.len() - 8]), None);
    // A field that claims a length of 2^64 - 1, and an integer that never ends.
    assert_eq!(read(BINARY_HEADER, "Qv///////////wE"), None);
    assert_eq!(read(BINARY_HEADER, &"/".repeat(40)), None);
    for position in 0..encoded.len() {
        let before = &encoded[..position];
        let after = &encoded[position + 1..];
        read(BINARY_HEADER, before);
        for character in ['A', 'Q', 'f', '/', '='] {
            read(BINARY_HEADER, &format!("{before}{character}{after}"));
        }
    }
}
