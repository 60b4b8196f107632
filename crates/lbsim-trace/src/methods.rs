//! Classifies HTTP methods.

/// The methods that RFC 9110 and the IANA method registry mark as idempotent.
const IDEMPOTENT: [&str; 15] = [
    "GET",
    "HEAD",
    "PUT",
    "DELETE",
    "OPTIONS",
    "TRACE",
    "QUERY",
    "PROPFIND",
    "PROPPATCH",
    "MKCOL",
    "COPY",
    "MOVE",
    "UNLOCK",
    "REPORT",
    "SEARCH",
];
/// The methods that the same sources mark as not idempotent.
const NON_IDEMPOTENT: [&str; 4] = ["POST", "PATCH", "CONNECT", "LOCK"];
/// The method of every gRPC call.
pub const GRPC_METHOD: &str = "POST";

/// Returns whether the method in `text` is idempotent, or `None` if `text` has no HTTP method.
///
/// `text` is a method or a request line. Some programs write the method in lowercase. A name in
/// mixed case, such as `Get`, belongs to a remote procedure.
pub fn is_idempotent(text: &str) -> Option<bool> {
    let (word, target) = text.split_once(' ').unwrap_or((text, "/"));
    let is_mixed_case = word.contains(char::is_uppercase) && word.contains(char::is_lowercase);
    let is_in = |methods: &[&str]| methods.iter().any(|it| it.eq_ignore_ascii_case(word));
    let has_target = || target.starts_with('*') || target.contains(['/', ':']);
    let is_method = (is_in(&IDEMPOTENT) || is_in(&NON_IDEMPOTENT)) && !is_mixed_case;
    (is_method && has_target()).then(|| is_in(&IDEMPOTENT))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_http_methods_are_classified() {
        for (text, expected) in [
            ("GET", Some(true)),
            ("delete", Some(true)),
            ("PUT /a HTTP/1.1", Some(true)),
            ("OPTIONS * HTTP/1.1", Some(true)),
            ("post", Some(false)),
            ("PATCH http://shop/a HTTP/2.0", Some(false)),
            ("CONNECT shop:443", Some(false)),
            ("LOCK /a", Some(false)),
            ("Get", None),
            ("DELETE FROM carts", None),
            ("<BADREQ>", None),
            ("", None),
        ] {
            assert_eq!(is_idempotent(text), expected, "{text}");
        }
    }
}
