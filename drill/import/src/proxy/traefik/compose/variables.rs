//! Expands the variables of a Compose file as if none of them were set.

/// Maximum nesting of defaults, as in `${A:-${B:-1}}`.
const MAX_DEPTH: usize = 10;

/// Replaces `${NAME:-default}` and `${NAME-default}` with the default, and `$$` with `$`. A
/// variable without a default stays as it is written.
pub(super) fn expand(text: &str) -> String {
    expand_nested(text, MAX_DEPTH)
}

fn expand_nested(mut text: &str, depth: usize) -> String {
    let mut expanded = String::new();
    while let Some((before, after)) = text.split_once('$') {
        expanded += before;
        let Some(inner) = after.strip_prefix('{') else {
            expanded.push('$');
            text = after.strip_prefix('$').unwrap_or(after);
            continue;
        };
        // The rest stays as it is written. Searching it again for each `${` would be quadratic.
        let Some((variable, rest)) = split_at_closing_brace(inner).filter(|_| depth > 0) else {
            return expanded + "$" + after;
        };
        let modifier = variable.trim_start_matches(|c: char| c.is_alphanumeric() || c == '_');
        let modifier = modifier.strip_prefix(':').unwrap_or(modifier);
        if let Some(default) = modifier.strip_prefix('-') {
            expanded += &expand_nested(default, depth - 1);
        } else if !modifier.starts_with('+') {
            expanded.extend(["${", variable, "}"]);
        }
        text = rest;
    }
    expanded + text
}

/// Splits `inner}rest` at the brace that has no opening one.
fn split_at_closing_brace(text: &str) -> Option<(&str, &str)> {
    let mut depth = 1;
    let end = text.find(|c| {
        depth += i64::from(c == '{') - i64::from(c == '}');
        depth == 0
    })?;
    Some((&text[..end], &text[end + 1..]))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn defaults_are_used_and_other_variables_stay() {
        let text = "${A:-1} ${A-2} ${A:-${B:-3}} ${A} $A $${A:-4} ${A:+5}. ${";
        assert_eq!(expand(text), "1 2 3 ${A} $A ${A:-4} . ${");
    }

    #[test]
    fn nesting_is_limited() {
        let nested = |depth| format!("{}1{}", "${A:-".repeat(depth), "}".repeat(depth));
        assert_eq!(expand(&nested(MAX_DEPTH)), "1");
        assert_eq!(expand(&nested(MAX_DEPTH + 1)), "${A:-1}");
    }

    /// A quadratic search would take minutes.
    #[test]
    fn deep_or_unclosed_nesting_takes_linear_time() {
        let opened = "${A:-".repeat(100_000);
        assert_eq!(expand(&opened), opened);
        let closed = opened + &"}".repeat(100_000);
        assert_eq!(
            expand(&closed).len(),
            closed.len() - MAX_DEPTH * "${A:-}".len()
        );
    }
}
