//! Queries Prometheus with `curl`.

use std::process::Output;

use lbsim_redact::UserText;
use lbsim_render::error::CliError;
use serde_json::Value;

use super::client::{Client, Failure};

/// A query that every working Prometheus can evaluate.
const TRIVIAL_QUERY: &str = "vector(1)";
/// The exit codes of curl that have an explanation, and whether the failure may end by itself. Its
/// own messages are not shown, because they can quote a part of the URL.
const CURL_ERRORS: [(&[i32], &str, bool); 7] = [
    (&[1, 2, 3], "the URL is not a valid HTTP URL", false),
    (&[5, 6], "the host name does not resolve", true),
    (&[7], "the connection failed", true),
    (&[28], "the connection timed out", true),
    (&[35], "the TLS handshake failed", true),
    (&[47], "there are too many redirects", false),
    (&[51, 58, 60, 77], "a TLS certificate is not valid", false),
];
/// The values of `errorType` with which Prometheus reports a temporary failure.
const TEMPORARY_ERROR_TYPES: [&str; 4] = ["timeout", "canceled", "unavailable", "internal"];

/// A successful response to a query.
#[derive(Debug)]
pub struct Response {
    /// The body.
    pub json: String,
    /// Whether the result has any series.
    pub has_series: bool,
}

/// Sends an instant query to the Prometheus at `base_url`.
///
/// # Errors
/// The outer error ends the command, because no query works. The inner one affects only this query.
pub fn query(
    client: &Client,
    base_url: &str,
    promql: &str,
) -> Result<Result<Response, Failure>, CliError> {
    let response = send(client, base_url, promql)?;
    if response.is_err()
        && let Err(failure) = send(client, base_url, TRIVIAL_QUERY)?
    {
        return Err(failure.to_error("cannot query Prometheus"));
    }
    Ok(response)
}

fn send(
    client: &Client,
    base_url: &str,
    promql: &str,
) -> Result<Result<Response, Failure>, CliError> {
    let query = format!("query={promql}");
    #[rustfmt::skip] // One row per option.
    let arguments = [
        "--silent", "--get", "--location", "--globoff",
        "--write-out", "\n%{http_code}",
        "--data-urlencode", &query,
        "--config", "-",
    ];
    let output = client.run("curl", &arguments, &format_config(base_url))?;
    Ok(output.map_or_else(|| Err(client.timeout()), |output| interpret(&output)))
}

/// Returns a configuration file for curl with the URL. The URL can contain credentials, and other
/// users of the machine can read the arguments of a process.
fn format_config(base_url: &str) -> String {
    let url = format!("{}/api/v1/query", base_url.trim_end_matches('/'));
    // Both formats escape quotes, backslashes and line breaks in the same way.
    format!("url = {}\n", Value::from(url))
}

fn interpret(output: &Output) -> Result<Response, Failure> {
    if output.status.success() {
        return parse_response(&String::from_utf8_lossy(&output.stdout));
    }
    let is_code = |codes: &[i32]| output.status.code().is_some_and(|it| codes.contains(&it));
    let known = CURL_ERRORS.iter().find(|(codes, ..)| is_code(codes));
    let (reason, is_temporary) = known.map_or(("the transfer failed", true), |it| (it.1, it.2));
    Err(Failure {
        reason: format!("{reason} (curl ended with {})", output.status).into(),
        is_temporary,
    })
}

/// Parses the body of a response, which is followed by a line with its HTTP status.
fn parse_response(text: &str) -> Result<Response, Failure> {
    let parts = text.trim_end().rsplit_once('\n');
    let parts = parts.and_then(|(body, status)| Some((body, status.parse::<u16>().ok()?)));
    let (body, status) = parts.unwrap_or((text, 200));
    let response: Value = serde_json::from_str(body).unwrap_or_default();
    if let Some(series) = response["data"]["result"].as_array() {
        return Ok(Response {
            json: body.to_owned(),
            has_series: !series.is_empty(),
        });
    }
    let error_type = response["errorType"].as_str().unwrap_or_default();
    let is_temporary =
        matches!(status, 408 | 429 | 500..) || TEMPORARY_ERROR_TYPES.contains(&error_type);
    let reason = match response["error"].as_str() {
        Some(error) => format!("{:.200}", UserText::from(error).program_message()),
        None if is_temporary => format!("HTTP status {status}"),
        None if matches!(status, 401 | 403) => format!("access is denied (HTTP status {status})"),
        None => format!(
            "the response is not from the Prometheus API (HTTP status {status}); pass the base \
             URL, such as --prometheus http://localhost:9090"
        ),
    };
    Err(Failure {
        reason: reason.into(),
        is_temporary,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_outage_is_temporary_and_a_wrong_request_is_not() {
        for (text, is_temporary) in [
            ("<html>Bad Gateway</html>\n502", true),
            ("\n429", true),
            ("{\"errorType\":\"timeout\",\"error\":\"slow\"}\n422", true),
            (
                "{\"errorType\":\"bad_data\",\"error\":\"syntax\"}\n400",
                false,
            ),
            ("Unauthorized\n\n401", false),
            ("<html>\n200", false),
        ] {
            let failure = parse_response(text).expect_err(text);
            assert_eq!(failure.is_temporary, is_temporary, "{text}");
        }
    }

    #[test]
    fn a_url_cannot_add_options_to_curl() {
        assert_eq!(
            format_config("http://a\"\noutput = b/"),
            "url = \"http://a\\\"\\noutput = b/api/v1/query\"\n"
        );
    }
}
