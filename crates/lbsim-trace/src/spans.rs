//! Converts the server spans of OpenTelemetry, Jaeger and Zipkin into JSON log lines.

use serde_json::{Deserializer, Map, Value};

use super::log::{Part, SPAN_DURATION_FIELD, meaning};
use crate::methods::{GRPC_METHOD, is_idempotent};

/// The attributes of a span and of its process, by name.
type Attributes = Map<String, Value>;

/// The attributes that hold the HTTP status code.
const HTTP_STATUS_KEYS: [&str; 2] = ["http.response.status_code", "http.status_code"];
/// The attributes that hold the gRPC status code, as a number or a name.
const GRPC_STATUS_KEYS: [&str; 3] = [
    "rpc.grpc.status_code",
    "rpc.response.status_code",
    "grpc.status_code",
];
/// The gRPC status codes that OpenTelemetry's semantic conventions count as errors of the server.
/// The others, such as `NOT_FOUND`, correspond to HTTP's 4xx.
const GRPC_SERVER_ERRORS: [(&str, &str); 6] = [
    ("2", "UNKNOWN"),
    ("4", "DEADLINE_EXCEEDED"),
    ("12", "UNIMPLEMENTED"),
    ("13", "INTERNAL"),
    ("14", "UNAVAILABLE"),
    ("15", "DATA_LOSS"),
];

/// Returns whether a file holds tracing spans. One key is not enough, because logs can have it too.
pub fn has_spans(head: &str) -> bool {
    let has = |key: &str| head.contains(key);
    has("\"spans\"") && (has("\"startTimeUnixNano\"") || has("\"processID\""))
        || has("\"traceId\"") && has("\"localEndpoint\"")
}

/// Converts the server spans in `text` into JSON lines, each with the attributes of its process.
/// Returns `None` if `text` is not JSON.
pub fn spans_to_json(text: &str) -> Option<String> {
    let mut lines = String::new();
    for document in Deserializer::from_str(text).into_iter::<Value>() {
        collect_spans(&document.ok()?, &Map::new(), &mut lines);
    }
    Some(lines)
}

/// Appends the server spans at any depth of `value` to `lines`. `inherited` holds the attributes of
/// the enclosing process.
fn collect_spans(value: &Value, inherited: &Attributes, lines: &mut String) {
    if let Value::Array(items) = value {
        return items
            .iter()
            .for_each(|item| collect_spans(item, inherited, lines));
    }
    let Value::Object(object) = value else { return };
    let mut process = inherited.clone();
    // In Zipkin's format, each span describes its process.
    if let Some(endpoint) = object.get("localEndpoint") {
        collect_attributes(endpoint, &mut process);
        let address = endpoint.get("ipv4").or(endpoint.get("ipv6"));
        process.extend(address.map(|address| ("instance".to_owned(), address.clone())));
        return lines.extend(to_line(value, process));
    }
    collect_attributes(&value["resource"], &mut process);
    // Every span gets a copy, and a process can have thousands of attributes.
    process.retain(|name, _| meaning(name).is_some());
    for span in value["spans"].as_array().into_iter().flatten() {
        let mut fields = process.clone();
        let span_process = span["processID"].as_str().map(|id| &value["processes"][id]);
        collect_attributes(span_process.unwrap_or(&Value::Null), &mut fields);
        fields.retain(|name, _| meaning(name).is_some());
        lines.extend(to_line(span, fields));
    }
    let inner = object.iter().filter(|(key, _)| *key != "spans");
    inner.for_each(|(_, inner)| collect_spans(inner, &process, lines));
}

/// Returns the log line of a server span, or `None` for any other span. `fields` are the attributes
/// of its process.
fn to_line(span: &Value, mut fields: Attributes) -> Option<String> {
    collect_attributes(span, &mut fields);
    let kind = to_text(fields.get("span.kind").unwrap_or(&span["kind"]));
    if kind != "2" && !kind.contains("SERVER") {
        return None;
    }
    let number = |key: &str| to_text(&span[key]).parse::<u64>().ok();
    // The times of Jaeger and Zipkin are in microseconds.
    let (start_ns, took_ns) = if let Some(took_us) = number("duration") {
        let start_us = number("startTime").or(number("timestamp"))?;
        (start_us.checked_mul(1_000)?, took_us.checked_mul(1_000)?)
    } else {
        let (start, end) = (number("startTimeUnixNano")?, number("endTimeUnixNano")?);
        (start, end.saturating_sub(start))
    };
    let (status, method) = (status(span, &fields), method(span, &fields));
    // A log has one field per part, whereas the attributes differ from protocol to protocol.
    fields.retain(|name, _| {
        meaning(name).is_none_or(|it| !matches!(it.part, Part::Status | Part::Method))
    });
    fields.insert("status".to_owned(), status.into());
    fields.extend(method.map(|method| ("method".to_owned(), method.into())));
    fields.insert("start_ns".to_owned(), start_ns.into());
    fields.insert(SPAN_DURATION_FIELD.to_owned(), took_ns.into());
    Some(Value::Object(fields).to_string() + "\n")
}

/// Returns a string, a number or a Boolean as text in uppercase.
fn to_text(value: &Value) -> String {
    value
        .as_str()
        .map_or_else(|| value.to_string(), str::to_owned)
        .to_uppercase()
}

/// Returns the first of the attributes `keys` as text in uppercase.
fn first_of(fields: &Attributes, keys: &[&str]) -> Option<String> {
    keys.iter().find_map(|key| fields.get(*key)).map(to_text)
}

/// Returns the HTTP status code that corresponds to the outcome of a span.
///
/// A status code that blames the client takes precedence over the span's error flag, because some
/// libraries set the flag for those too.
fn status(span: &Value, fields: &Attributes) -> u16 {
    let http = first_of(fields, &HTTP_STATUS_KEYS).and_then(|code| code.parse::<u16>().ok());
    let grpc = first_of(fields, &GRPC_STATUS_KEYS).filter(|code| code != "0" && code != "OK");
    let is_server_error = |code: &str| {
        GRPC_SERVER_ERRORS
            .iter()
            .any(|(number, name)| code == *number || code == *name)
    };
    let span_status = first_of(fields, &["otel.status_code", "status.code"]);
    let span_status = span_status.unwrap_or_else(|| to_text(&span["status"]["code"]));
    // Zipkin's `error` holds a message, which may be empty.
    let is_flagged = span_status == "2"
        || span_status.ends_with("ERROR")
        || first_of(fields, &["error"]).is_some_and(|error| error != "FALSE");
    match (grpc, http) {
        (Some(code), _) if is_server_error(&code) => 500,
        (_, Some(code @ 400..600)) => code,
        (Some(_), _) => 400,
        // Envoy records 0 if there was no response.
        (_, Some(0)) => 500,
        _ if is_flagged => 500,
        _ => 200,
    }
}

/// Returns the HTTP method of a span, or its name if that is a request such as `GET /cart`.
fn method(span: &Value, fields: &Attributes) -> Option<String> {
    let is_grpc = first_of(fields, &GRPC_STATUS_KEYS).is_some()
        || first_of(fields, &["rpc.system", "rpc.system.name"]).is_some_and(|it| it == "GRPC");
    let name = span["operationName"].as_str().or(span["name"].as_str());
    first_of(fields, &["http.request.method", "http.method"])
        .or_else(|| is_grpc.then(|| GRPC_METHOD.to_owned()))
        .or_else(|| {
            name.filter(|name| is_idempotent(name).is_some())
                .map(str::to_owned)
        })
}

/// Adds attributes such as `{"key": "http.status_code", "value": 200}` to `fields`. OpenTelemetry
/// wraps each value in an object that names its type, and Zipkin's tags are one object.
fn collect_attributes(object: &Value, fields: &mut Attributes) {
    let service = object["serviceName"].as_str();
    fields.extend(service.map(|name| ("service.name".to_owned(), name.into())));
    for list in ["tags", "attributes"] {
        fields.extend(object[list].as_object().cloned().unwrap_or_default());
        for attribute in object[list].as_array().into_iter().flatten() {
            let typed = attribute["value"]
                .as_object()
                .and_then(|typed| typed.values().next());
            let value = typed.unwrap_or(&attribute["value"]).clone();
            fields.extend(attribute["key"].as_str().map(|key| (key.to_owned(), value)));
        }
    }
}

#[cfg(test)]
mod tests {
    use std::io::Cursor;

    use serde_json::json;

    use super::*;
    use crate::log::{Entry, LogFormat};
    use crate::reader::Reader;

    /// Returns the tags of each span, whether it succeeded, and whether it is idempotent.
    fn cases() -> Vec<(Value, bool, Option<bool>)> {
        let grpc = |code: Value, is_success| {
            (
                json!({ "rpc.grpc.status_code": code, "rpc.method": "GET" }),
                is_success,
                Some(false),
            )
        };
        let mut cases = vec![
            (
                json!({ "http.status_code": 200, "http.method": "GET" }),
                true,
                Some(true),
            ),
            (json!({ "http.response.status_code": "503" }), false, None),
            (
                json!({ "http.status_code": 200, "error": true }),
                false,
                None,
            ),
            (
                json!({ "http.status_code": 404, "error": true }),
                true,
                None,
            ),
            (
                json!({ "http.status_code": 200, "grpc.status_code": 14 }),
                false,
                Some(false),
            ),
            (
                json!({ "rpc.grpc.status_code": 5, "error": true }),
                true,
                Some(false),
            ),
            (
                json!({ "rpc.grpc.status_code": 0, "error": "" }),
                false,
                Some(false),
            ),
            (json!({ "otel.status_code": "ERROR" }), false, None),
            (
                json!({ "rpc.system": "grpc", "error": false }),
                true,
                Some(false),
            ),
            (json!({}), true, None),
            grpc("UNAVAILABLE".into(), false),
            grpc("NOT_FOUND".into(), true),
        ];
        cases
            .extend((0..17).map(|code| grpc(code.into(), ![2, 4, 12, 13, 14, 15].contains(&code))));
        cases
    }

    fn outcomes(document: &Value) -> Vec<(bool, Option<bool>)> {
        let source = Box::new(Cursor::new(format!("{document:#}")));
        let recognize = |head: &str| LogFormat::recognize(head, &[]);
        let mut reader = Reader::new(source, "a", 0.0, recognize).expect("spans");
        let outcome = |entry: &Entry<'_>| {
            assert_eq!(
                (entry.took_ns, entry.text(Part::Backend)),
                (Some(31_000), "web")
            );
            (entry.is_success(), is_idempotent(entry.text(Part::Method)))
        };
        std::iter::from_fn(|| reader.next(outcome).expect("valid")).collect()
    }

    fn list(tags: &Value, wrap: fn(&Value) -> Value) -> Vec<Value> {
        let tags = tags.as_object().into_iter().flatten();
        tags.map(|(key, value)| json!({ "key": key, "value": wrap(value) }))
            .collect()
    }

    fn otlp(spans: impl Iterator<Item = (Value, Value)>) -> Value {
        let typed = |value: &Value| json!({ "anyValue": value });
        let span = |(tags, status): (Value, Value)| {
            json!({
                "kind": 2, "attributes": list(&tags, typed), "status": status,
                "startTimeUnixNano": "1795514400000000000", "endTimeUnixNano": "1795514400000031000",
            })
        };
        json!({ "resourceSpans": [{
            "resource": { "attributes": list(&json!({ "service.name": "web" }), typed) },
            "scopeSpans": [{ "spans": spans.map(span).collect::<Vec<_>>() }],
        }] })
    }

    #[test]
    fn each_span_has_the_outcome_of_its_protocol() {
        let expected: Vec<_> = cases().into_iter().map(|(_, a, b)| (a, b)).collect();
        let tags = || cases().into_iter().map(|(tags, ..)| tags);
        let jaeger = tags().map(|mut tags| {
            tags["span.kind"] = "server".into();
            json!({
                "startTime": 1_795_514_400_000_000_u64, "duration": 31, "processID": "p",
                "tags": list(&tags, Value::clone),
            })
        });
        let zipkin = tags().enumerate().map(|(number, tags)| {
            // Only some spans name their server.
            let address = (number > 0).then_some("192.0.2.1");
            json!({
                "traceId": "a", "kind": "SERVER", "timestamp": 1_795_514_400_000_000_u64,
                "duration": 31, "localEndpoint": { "serviceName": "web", "ipv4": address },
                "tags": tags,
            })
        });
        for document in [
            otlp(tags().map(|tags| (tags, json!({})))),
            json!({ "data": [{
                "spans": jaeger.collect::<Vec<_>>(), "processes": { "p": { "serviceName": "web" } },
            }] }),
            json!([zipkin.collect::<Vec<_>>()]),
        ] {
            assert_eq!(outcomes(&document), expected, "{document}");
        }
    }

    #[test]
    fn span_status_error_is_a_failure() {
        let codes = [
            json!(1),
            json!("STATUS_CODE_OK"),
            json!(2),
            json!("STATUS_CODE_ERROR"),
        ];
        let spans = codes
            .into_iter()
            .map(|code| (json!({}), json!({ "code": code })));
        let expected = [true, true, false, false].map(|is_success| (is_success, None));
        assert_eq!(outcomes(&otlp(spans)), expected);
    }
}
