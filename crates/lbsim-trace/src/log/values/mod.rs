//! Parses the text of one cell: a date, a duration, a unit, a status or a rate.

mod dates;
mod rates;
mod times;

pub use dates::{DateOrder, has_open_order, is_date};
pub use rates::{is_missing_rate, parse_rate, split_quantity};
pub use times::{MINUTE, parse_duration, parse_stamp, unit, unix_time_unit};

/// The status of a request that got no response.
pub const NO_RESPONSE: u16 = 0;

/// Returns whether `text` is what logs write for a missing value.
pub fn is_placeholder(text: &str) -> bool {
    matches!(text, "" | "-" | "null" | "NULL") || is_proxy_itself(text)
}

/// Returns whether a proxy logs this `server` if it has responded itself, as in `shop/<NOSRV>` or `<STATS>`.
pub fn is_proxy_itself(server: &str) -> bool {
    server.ends_with('>') && server.contains('<')
}

/// Returns whether `text` is a number without a sign.
pub fn is_number(text: &str) -> bool {
    text.starts_with(|c: char| c.is_ascii_digit()) && text.parse::<f64>().is_ok()
}

/// Returns the last item of a list with one value per attempt, such as `502, 200`.
pub fn last_attempt(text: &str) -> &str {
    // A search is slower than this loop, because most texts have only a few bytes.
    let comma = text
        .as_bytes()
        .array_windows()
        .rposition(|pair| pair == b", ");
    comma.map_or(text, |comma| &text[comma + 2..])
}

/// Parses a status such as `200` or `200 OK`. A data frame writes `200.0` if another status is missing.
pub fn parse_status(text: &str) -> Option<u16> {
    if let Ok(status) = text.parse() {
        return Some(status);
    }
    // HAProxy and JMeter write these if there was no response.
    if text == "-1" || text.starts_with("Non HTTP ") {
        return Some(NO_RESPONSE);
    }

    let code = last_attempt(text).split(' ').next()?;
    code.strip_suffix(".0").unwrap_or(code).parse().ok()
}

/// Returns whether `text` is an HTTP status, or clearly stands for a missing response. A plain `0` or `-1` could be
/// any number.
pub fn is_status(text: &str) -> bool {
    match parse_status(text) {
        Some(NO_RESPONSE) => !matches!(text, "0" | "0.0" | "-1"),
        status => matches!(status, Some(100..600)),
    }
}
