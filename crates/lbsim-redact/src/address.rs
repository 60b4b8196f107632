//! Removes the credentials from an address.

/// Returns the host and port of a URL without credentials: `web:80` for
/// `http://user:password@web:80/a?b`.
pub fn host(address: &str) -> &str {
    // HAProxy's `unix@path` has no credentials.
    if address.starts_with("unix@") {
        return address.split('/').next().unwrap_or(address);
    }
    let rest = address.split_once("://").map_or(address, |(_, rest)| rest);
    let end = rest.find(['/', '?', '#']).unwrap_or(rest.len());
    let is_host = |text: &str| {
        let port = text.rsplit_once(':').map_or("", |(_, port)| port);
        text.ends_with(']') || port.starts_with('$') || port.chars().all(|c| c.is_ascii_digit())
    };
    // A password can contain the characters that otherwise end the host.
    let credentials_end = match rest[..end].rfind('@') {
        Some(at) if is_host(&rest[at + 1..end]) => Some(at),
        None if is_host(&rest[..end]) => None,
        _ => rest.rfind('@'),
    };
    let rest = credentials_end.map_or(rest, |at| &rest[at + 1..]);
    rest.split(['/', '?', '#']).next().unwrap_or(rest)
}
