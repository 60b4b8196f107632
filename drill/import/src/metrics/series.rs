//! Parses Prometheus time series from the text exposition format and from the HTTP API.

use std::collections::BTreeMap;

use serde_json::Value;

/// The labels of a series, by name.
pub type Labels = BTreeMap<String, String>;
/// The finite values of a series, by timestamp in seconds. The text format has only timestamp 0.
pub type Samples = BTreeMap<u64, f64>;

/// A Prometheus time series.
#[derive(Debug)]
pub struct Series {
    /// The name of the metric. Empty for the result of a function such as `rate`, which drops it.
    pub name: String,
    /// All labels except the name.
    pub labels: Labels,
    /// The values.
    pub samples: Samples,
}

/// Returns whether `text` is a metrics page, or some lines of one.
pub fn is_text_format(text: &str) -> bool {
    let first = text.lines().next().unwrap_or_default();
    first.starts_with("# TYPE ")
        || first.starts_with("# HELP ")
        || parse_line(first).is_some_and(|series| !series.labels.is_empty())
}

/// Parses a line of the text format, such as `name{le="0.1",code="200"} 12`.
pub fn parse_line(line: &str) -> Option<Series> {
    let is_name_char = |c: char| c.is_ascii_alphanumeric() || matches!(c, '_' | ':');
    let line = line.trim();
    let (name, mut rest) = line.split_at(line.find(|c| !is_name_char(c))?);
    let mut labels = Labels::new();
    if let Some(inside) = rest.trim_start().strip_prefix('{') {
        rest = inside.trim_start();
        while !rest.starts_with('}') {
            let (label, after) = rest.split_once('=')?;
            let (value, after) = split_quoted(after.trim_start())?;
            labels.insert(label.trim().to_owned(), value.to_owned());
            rest = after.trim_start_matches([',', ' ']);
        }
        rest = &rest[1..];
    }
    let value: f64 = rest.split_whitespace().next()?.parse().ok()?;
    Some(Series {
        name: name.to_owned(),
        labels,
        samples: value
            .is_finite()
            .then_some((0, value))
            .into_iter()
            .collect(),
    })
}

/// Splits a text that starts with a quoted string into the string's content and the rest.
fn split_quoted(text: &str) -> Option<(&str, &str)> {
    let text = text.strip_prefix('"')?;
    let mut is_escaped = false;
    let end = text.find(|c| {
        let is_end = c == '"' && !is_escaped;
        is_escaped = c == '\\' && !is_escaped;
        is_end
    })?;
    Some((&text[..end], &text[end + 1..]))
}

/// Parses one result of an instant query or a range query. A native histogram becomes the
/// `_bucket`, `_sum` and `_count` series of a classic one.
pub fn parse_api_result(result: &Value) -> Vec<Series> {
    let labels = result["metric"].as_object().into_iter().flatten();
    let mut labels: Labels = labels
        .filter_map(|(name, value)| Some((name.clone(), value.as_str()?.to_owned())))
        .collect();
    // The queries of `queries.sh` name their results with the label `lbsim`.
    let [stated, original] = ["lbsim", "__name__"].map(|label| labels.remove(label));
    let name = stated.or(original).unwrap_or_default();
    let number = |value: &Value| {
        value
            .as_str()?
            .parse()
            .ok()
            .filter(|it: &f64| it.is_finite())
    };
    let sample = |at: &Value, value: Option<f64>| Some((at.as_f64()? as u64, value?));
    let range = |key: &str| result[key].as_array().map_or(&[][..], Vec::as_slice);
    let pairs = range("values").iter().chain([&result["value"]]);
    let mut all = vec![Series {
        name: name.clone(),
        labels: labels.clone(),
        samples: pairs
            .filter_map(|pair| sample(&pair[0], number(&pair[1])))
            .collect(),
    }];
    // The bounds of a native histogram change over time, so only its last sample is used.
    let native = range("histograms").last().unwrap_or(&result["histogram"]);
    let base = name.trim_end_matches("_mean");
    let mut add = |part: &str, bound: Option<&str>, value: Option<f64>| {
        let mut labels = labels.clone();
        labels.extend(bound.map(|bound| ("le".to_owned(), bound.to_owned())));
        all.push(Series {
            name: format!("{base}_{part}"),
            labels,
            samples: sample(&native[0], value).into_iter().collect(),
        });
    };
    let mut cumulative = 0.0;
    for bucket in native[1]["buckets"].as_array().into_iter().flatten() {
        cumulative += number(&bucket[3]).unwrap_or(0.0);
        add("bucket", bucket[2].as_str(), Some(cumulative));
    }
    for part in ["sum", "count"] {
        add(part, None, number(&native[1][part]));
    }
    all
}
