//! Tests how a series is read, and that its arrivals have the rates and the variance of a Poisson process.

use std::fmt::Write as _;

use sim_core::UserError;
use sim_core::config::{TraceConfig, TraceField};
use sim_core::util::rng::{Purpose, stream};
use sim_core::util::time::{Nanos, SECOND};

use crate::tests::{open, write_temporary_file};
use crate::{Summary, Traces};

const QUERY: &str = r#""sum(rate(http_requests_total{job=""api"",path=~""/s.*""}[1m]))""#;

fn config(series: &str) -> TraceConfig {
    let mut config = TraceConfig {
        file: "rates.csv".into(),
        ..TraceConfig::default()
    };
    config.layout.series = match series {
        "" => TraceField::Detected,
        "off" => TraceField::Off,
        name => TraceField::Named(name.into()),
    };
    config
}

/// Returns a table with a row per minute. `values` are separated by `|`, and `skip` leaves out a row.
fn table(names: &str, values: &str) -> String {
    let mut text = format!("\"Time\",{names}\r\n");
    for (minute, value) in values.split('|').enumerate() {
        if value != "skip" {
            let _ = write!(text, "2027-01-04 19:{minute:02}:00,{value}\r\n");
        }
    }
    text
}

fn summarize(text: &str, config: &TraceConfig) -> Result<Summary, UserError> {
    Traces::new(open).summarize(write_temporary_file(text.as_bytes()).path(), config)
}

/// Returns the expected requests of a series, and its length in seconds.
fn measure(text: &str, config: &TraceConfig) -> (u64, u64) {
    let summary = summarize(text, config).unwrap_or_else(|error| panic!("{error}: {text}"));
    assert!(summary.series.is_some(), "{text}");
    (summary.requests, (summary.length_ns + 1) / SECOND)
}

/// Returns the arrivals of one `replication` before `end_s`. As on a worker, only the completed settings are known.
fn draw(text: &str, config: &TraceConfig, replication: u32, end_s: u64) -> Vec<Nanos> {
    let completed = summarize(text, config).expect("a series").complete(config);
    let file = write_temporary_file(text.as_bytes());
    let mut source = Traces::new(open)
        .open(file.path(), &completed)
        .expect("a series");
    source.set_stream(stream(1, replication, Purpose::SeriesArrivals, 0));

    let times = std::iter::from_fn(|| Some(source.next().expect("no error")?.at_ns));
    let times_ns: Vec<Nanos> = times.take_while(|ns| *ns < end_s * SECOND).collect();
    assert!(times_ns.is_sorted());
    times_ns
}

/// Asserts that each period of `period_s` has its `expected` requests, within four standard deviations.
fn assert_counts(times_ns: &[Nanos], period_s: u64, expected: &[f64]) {
    let mut counts = vec![0.0_f64; expected.len()];
    for ns in times_ns {
        counts[(ns / (period_s * SECOND)) as usize] += 1.0;
    }
    let is_near = |(count, mean): (&f64, &f64)| (count - mean).abs() <= 4.0 * mean.sqrt();
    assert!(counts.iter().zip(expected).all(is_near), "{counts:?}");
}

/// Each case has 1,200, 600 and 900 req/s for a minute each.
#[test]
fn the_unit_of_a_series_comes_from_its_name_its_values_or_the_key() {
    const PER_S: &str = "1200|600|900";
    const PER_MIN: &str = "72000|36000|54000";
    for (names, values, key) in [
        (QUERY, PER_S, ""),
        (QUERY, "1.20 K|600|900", ""),
        ("api", "1.20K req/s|600 req/s|900 req/s", ""),
        ("api", "72K req/m|36K req/m|54K req/m", ""),
        ("sum(rate(x[1m])) * 60", "72K req/m|36K req/m|54K req/m", ""),
        (
            "sum(irate(http_request_duration_seconds_count[1m]))",
            PER_S,
            "",
        ),
        ("job:http_requests:rate5m", PER_S, ""),
        (
            "sum(increase(http_requests_total[5m]))",
            "360000|180000|270000",
            "",
        ),
        ("requests_per_second", "1.2e3|600|900", ""),
        ("rps", r#""1,200.0"|600|900"#, ""),
        ("req/min", PER_MIN, ""),
        ("RequestCount", PER_MIN, ""),
        ("latency_ms,RPS", "5,1200|5,600|5,900", ""),
        ("Value", PER_S, "Value/s"),
        ("Value", PER_MIN, "value/min"),
        ("Value", PER_MIN, "Value/row"),
        ("Value", "4.32 Mil|2.16 Mil|3.24 Mil", "Value/h"),
        ("GET/s,POST/s", "1,1200|1,600|1,900", "POST/s"),
    ] {
        let text = table(names, values);
        assert_eq!(measure(&text, &config(key)), (162_000, 180), "{text}");
    }
}

/// Each case has 10, 30 and 20 req/s for a minute each.
#[test]
fn a_series_is_read_in_each_form_of_an_export() {
    for text in [
        "\u{feff}sep=,\r\n\"Time\",\"rps\"\r\n1799089200000,10\r\n1799089260000,30\r\n1799089320000,20",
        "sep=;\r\nTime;rps\r\n1799089200;10,0\r\n1799089260;30,0\r\n1799089320;20,0\r\n\r\n",
        "\"Time\"\t\"rps\"\n1799089320\t20\n1799089260\t30\n1799089200\t10",
        "Time,rps\n1/4/2027 23:59,10\n2/4/2027 0:00,30\n2/4/2027 0:01,20",
        "Time,rps\n4/1/2027 23:59,10\n4/2/2027 0:00,30\n4/2/2027 0:01,20",
        "{\"t_s\":0,\"reqPerSec\":10}\n{\"t_s\":60,\"reqPerSec\":30}\n{\"t_s\":120,\"reqPerSec\":20}",
    ] {
        assert_eq!(measure(text, &config("")), (3_600, 180), "{text}");
        let times_ns = draw(text, &config(""), 0, 999);
        assert_counts(&times_ns, 60, &[600.0, 1_800.0, 1_200.0]);
    }
}

/// The header is that of Locust 2.49, without most percentiles. Its clock skips a second now and then.
#[test]
fn a_series_of_locust_has_the_rate_of_the_aggregated_rows() {
    for endpoints in [0, 2, 2_000] {
        let mut text =
            "Timestamp,User Count,Type,Name,Requests/s,Failures/s,50%,Total Request Count\n"
                .to_owned();
        for (second, rate) in [(0, 0), (1, 40), (2, 40), (4, 10)] {
            let time = 1_799_403_973 + second;
            for endpoint in 0..endpoints {
                let _ = writeln!(
                    text,
                    "{time},20,GET,\"/a,{endpoint}\",7.000000,0.000000,20,9"
                );
            }
            let _ = writeln!(text, "{time},20,,Aggregated,{rate}.000000,1.000000,N/A,9");
        }
        assert_eq!(measure(&text, &config("")), (130, 5), "{endpoints}");
    }
}

#[test]
fn a_rate_of_a_series_holds_until_the_next_but_a_count_does_not() {
    for (name, gap, expected_requests, missing_min) in [
        ("req/min", "NaN||N/A|skip", 600 + 5 * 100, 0),
        ("req/min", "NaN||N/A|skip|null", 600 + 6 * 100, 0),
        ("count", "skip", 600 + 100, 1),
        ("count", "||||||||", 600 + 100, 9),
    ] {
        let text = table(name, &format!("100|200|100|100|100|{gap}|50|50"));
        let summary = summarize(&text, &config("")).expect("a series");
        assert_eq!(summary.requests, expected_requests, "{text}");
        assert_eq!(
            summary.series.expect("a series").missing_ns,
            missing_min * 60 * SECOND
        );
    }

    let by_hand = "t_s,rps\n0,1\n10,100\n20,2\n600,0";
    assert_eq!(measure(by_hand, &config("")), (10 + 1_000 + 1_160, 600));
}

#[test]
fn a_rate_of_only_some_outcomes_is_not_the_traffic() {
    for (name, is_traffic) in [
        ("Failures/s", false),
        ("5xx", false),
        ("HTTP 503", false),
        ("499", false),
        ("rate(envoy_cluster_upstream_rq_timeout[1m])", false),
        (r#"{class="5xx"}"#, false),
        (r#"{level="ERROR"}"#, false),
        ("hits{http.status_code:500}", false),
        ("api-201", true),
        ("203.0.113.200:8080", true),
        (r#"{app_code="shop", code!=""}"#, true),
        ("rate(duration_seconds_sum[1m])", false),
        (r#"sum(rate(x{code=~"5.."}[1m]))"#, false),
        (r#"sum(rate(x{job="api", status_code!~"2.."}[1m]))"#, false),
        (r#"rate(x{outcome="SERVER_ERROR"}[1m])"#, false),
        (r#"{envoy_response_code_class="5"}"#, false),
        (r#"rate({__name__="http_errors_total"}[1m])"#, false),
        (r#"rate({__name__="http_requests_total"}[1m])"#, true),
        (r#"rate(x{code =~ ".*", job="error-pages"}[1m])"#, true),
        (r#"rate(x{path=~"/status/5[0-9]{1,2}"}[300s])"#, true),
    ] {
        let header = format!("\"{}\"", name.replace('"', "\"\""));
        let text = table(&header, "5 req/s|7 req/s|6 req/s");
        match summarize(&text, &config("")) {
            Ok(_) => assert!(is_traffic, "{name}"),
            Err(error) => {
                let names_cause = error.to_string().contains("does not count all requests");
                assert!(names_cause && !is_traffic, "{name}: {error}");
            }
        }
        assert_eq!(measure(&text, &config(name)), (1_080, 180), "{name}");
    }
}

#[test]
fn an_unclear_or_invalid_series_is_refused() {
    for (names, values, key, expected) in [
        ("Value", "5|7|6", "", "series=Value/row"),
        ("Value", "5|7.5|6", "", "series=Value/s"),
        (
            "{pod=\"web-1\"}",
            "5|7|6",
            "",
            "does not count all requests",
        ),
        (
            "{instance=~'web:80'}",
            "5 req/s|7 req/s|6 req/s",
            "",
            "does not count all requests",
        ),
        (
            "sum(rate(x{http_method='GET'}[1m]))",
            "5|7|6",
            "",
            "does not count all requests",
        ),
        (
            "max by (job) (rate(x[1m]))",
            "5|7|6",
            "",
            "does not count all requests",
        ),
        ("Value", "5|7|6", "Value", "has no unit"),
        ("Value", "5|7|6", "Value/day", "no field `Value/day`"),
        ("requests", "5|7|6", "", "series=requests/row"),
        ("count", "5.5|7|6", "", "series=count/s"),
        ("count", "5|6|8", "", "running total"),
        ("p99", "5 ms|7 ms|6 ms", "", "names no request rate"),
        (
            "sum(rate(x[1m])) * 60",
            "5|7|6",
            "",
            "names no request rate",
        ),
        (
            "increase(x[$__interval])",
            "5|7|6",
            "",
            "names no request rate",
        ),
        (
            "rps",
            "5 req/m|7 req/m|6 req/m",
            "",
            "names no request rate",
        ),
        (
            "a,b",
            "5 req/s,1 req/s|7 req/s,|6 req/s,",
            "",
            "several rates",
        ),
        (
            "rps",
            "5|-7|6",
            "",
            "rates.csv:3: the value of field `rps` is negative",
        ),
        (
            "rps",
            "5|7|+Inf",
            "",
            "rates.csv:4: the value of field `rps` is not",
        ),
        (
            "rps",
            "5|7|6 secret",
            "",
            "rates.csv:4: the value of field `rps` is not",
        ),
        (
            "rps",
            "5|\"1,200\"|6",
            "",
            "rates.csv:3: the value of field `rps` has a comma",
        ),
        (
            "rps",
            "5|1,200|6",
            "",
            "rates.csv:3: the row has more fields",
        ),
        (
            "rps",
            "5|7|6\nsecret,1",
            "",
            "rates.csv:5: the value of field `Time`",
        ),
        (
            "rps",
            "5|7|6\n2027-01-04 19:01:00,1",
            "",
            "rates.csv:5: the series has the same time as in line 3",
        ),
        ("rps", "0|0|0", "", "no requests"),
        ("rps", "5||", "", "fewer than two values"),
    ] {
        let text = table(names, values);
        let error = summarize(&text, &config(key)).expect_err(&text).to_string();
        assert!(
            error.contains(expected) && !error.contains("secret"),
            "{error}"
        );
    }
}

#[test]
fn a_log_with_evenly_spaced_times_is_no_series() {
    let paced = "timestamp,tokens\n1799089200,5\n1799089200,9\n1799089201,7\n1799089201,3\n1799089202,4\n1799089202,8";
    for (text, key, requests) in [
        (table("path", "/a|/a|/a"), "", 3),
        (table("path,bytes", "/a,5|/a,7|/a,6"), "", 3),
        (table("retry_count", "1|0|2"), "off", 3),
        (paced.to_owned(), "", 6),
    ] {
        let summary = summarize(&text, &config(key)).expect(&text);
        assert_eq!(
            (summary.series, summary.requests),
            (None, requests),
            "{text}"
        );
    }
}

#[test]
fn a_factor_keeps_the_times_of_a_series_also_in_a_window_and_a_loop() {
    let text = table("rps", "40|0|100|20|0");
    for (window_s, repeat, expected_per_s) in [
        (None, false, [40, 0, 100, 20, 0, 0, 0, 0]),
        (None, true, [40, 0, 100, 20, 0, 40, 0, 100]),
        (Some((90, 210)), false, [50, 60, 0, 0, 0, 0, 0, 0]),
        (Some((120, 9_999)), true, [100, 20, 0, 100, 20, 0, 100, 20]),
    ] {
        let config = TraceConfig {
            window_ns: window_s.map(|(from_s, to_s)| (from_s * SECOND, to_s * SECOND)),
            repeat,
            scale_rate: 1.5,
            ..config("")
        };
        let expected = expected_per_s.map(|per_s| f64::from(per_s) * 1.5 * 60.0);
        assert_counts(&draw(&text, &config, 0, 480), 60, &expected);

        let file = write_temporary_file(text.as_bytes());
        let rate = Traces::new(open).rate(file.path(), &config, 120 * SECOND);
        let expected_rate = f64::from(expected_per_s[0] + expected_per_s[1]) / 2.0;
        assert!((rate.expect("a rate") - expected_rate).abs() < 1e-9);
    }
}

/// The variance of a Poisson count equals its mean. Over 600 seconds, their ratio has a standard deviation of 0.058.
#[test]
fn each_replication_draws_its_own_poisson_arrivals_from_a_series() {
    let text = table("rps", &["50"; 10].join("|"));
    let [first, again, second] = [0, 0, 1].map(|run| draw(&text, &config(""), run, 600));
    assert!(first == again && first != second);

    let mut counts = [0.0_f64; 600];
    for ns in first {
        counts[(ns / SECOND) as usize] += 1.0;
    }
    let variance = counts
        .iter()
        .map(|count| (count - 50.0).powi(2))
        .sum::<f64>()
        / 600.0;
    assert!((variance / 50.0 - 1.0).abs() < 0.2, "{variance}");
}

/// Minute 1 has the highest rate, but minutes 3 and 4 together have more requests than any other two.
#[test]
fn the_peaks_and_the_busy_times_of_a_series_follow_from_its_rates() {
    let summary = summarize(&table("rps", "0|8.5|1|7|7|1"), &config("")).expect("a series");
    let peak = summary.peaks.find_until(61 * SECOND).expect("a peak");
    assert_eq!(
        (peak.start_ns, peak.window_ns, peak.per_s),
        (60 * SECOND, 60 * SECOND, 8.5)
    );
    assert_eq!(summary.peaks.find_until(60 * SECOND), None);
    assert_eq!(
        summary.peaks.find_busiest_period_ns(120 * SECOND),
        Some(180 * SECOND)
    );

    // 300 requests take 35.3 s.
    assert_eq!(summary.busy_times_ns[0] / SECOND, 95);
}
