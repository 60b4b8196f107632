//! Evaluates the rule of a router.

/// Maximum nesting of operators that is evaluated. Real rules have 2 or 3 levels.
const MAX_DEPTH: usize = 20;
/// The usual patterns with which `HostRegexp` matches every host, without their anchors.
const ANY_HOST: [&str; 2] = [".+", ".*"];

/// Returns the hosts and host patterns on which `rule` matches `/`. It is empty if that is every host.
pub(super) fn root_hosts(rule: &str) -> Vec<String> {
    let mut hosts = Vec::new();
    for alternative in split(rule, "||").into_iter().filter(|it| matches_root(it)) {
        let count = hosts.len();
        for (start, _) in alternative.match_indices("Host") {
            let matcher = alternative[start..].split(')').next().unwrap_or_default();
            let negation = if alternative[..start].ends_with('!') {
                "!"
            } else {
                ""
            };
            let values = matcher.split(['`', '"']).skip(1).step_by(2);
            let values = values.filter(|value| !is_any_host(value));
            hosts.extend(values.map(|value| format!("{negation}{}", value.to_lowercase())));
        }
        if hosts.len() == count {
            return Vec::new();
        }
    }
    hosts
}

/// Returns whether `pattern` matches every host. Traefik 2 writes it as `{name:.+}`.
fn is_any_host(pattern: &str) -> bool {
    let named = pattern.strip_prefix('{').and_then(|it| it.split_once(':'));
    let pattern = named.map_or(pattern, |(_, pattern)| pattern);
    ANY_HOST.contains(&pattern.trim_matches(['^', '$', '}']))
}

/// Returns whether `rule` matches a plain request for `/`, on whichever host it names.
pub(super) fn matches_root(rule: &str) -> bool {
    evaluate(rule, MAX_DEPTH)
}

fn evaluate(rule: &str, depth: usize) -> bool {
    let (rule, Some(depth)) = (rule.trim(), depth.checked_sub(1)) else {
        return false;
    };
    let [alternatives, conditions] = ["||", "&&"].map(|operator| split(rule, operator));
    if alternatives.len() > 1 {
        return alternatives.iter().any(|part| evaluate(part, depth));
    }
    if conditions.len() > 1 {
        return conditions.iter().all(|part| evaluate(part, depth));
    }
    if let Some(negated) = rule.strip_prefix('!') {
        return negated.starts_with("Host") || !evaluate(negated, depth);
    }
    // A router without a rule gets one that matches a host.
    let Some((matcher, arguments)) = rule.strip_suffix(')').and_then(|it| it.split_once('('))
    else {
        return rule.is_empty();
    };
    let mut values = arguments
        .split(',')
        .map(|it| it.trim().trim_matches(['`', '"']));
    match matcher.trim() {
        "" => evaluate(arguments, depth),
        "Host" | "HostRegexp" | "HostHeader" => true,
        "Path" | "PathPrefix" => values.any(|path| path == "/"),
        "PathRegexp" => values.any(|regex| [".*", "/.*", "^/.*", "^/"].contains(&regex)),
        "Method" => values.any(|method| method == "GET"),
        _ => false,
    }
}

/// Splits `rule` at each `operator` that is outside of parentheses and quotes.
fn split<'r>(rule: &'r str, operator: &str) -> Vec<&'r str> {
    let (mut parts, mut start, mut depth, mut quote) = (Vec::new(), 0, 0_i64, None);
    for (offset, c) in rule.char_indices() {
        match (quote, c) {
            (None, '`' | '"') => quote = Some(c),
            (None, '(') => depth += 1,
            (None, ')') => depth -= 1,
            (None, _) if depth == 0 && offset >= start && rule[offset..].starts_with(operator) => {
                parts.push(&rule[start..offset]);
                start = offset + operator.len();
            }
            _ if quote == Some(c) => quote = None,
            _ => {}
        }
    }
    parts.push(&rule[start..]);
    parts
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_rules_that_admit_the_root_path_match() {
        for (rule, expected) in [
            ("Host(`a`)", true),
            ("Host(`a`) && PathPrefix(`/api`)", false),
            ("Host(`a`) && !PathPrefix(`/api`)", true),
            ("PathPrefix(`/api`) && (Host(`a`) || Host(`b`))", false),
            ("Path(`/a||b`) || PathPrefix(`/`)", true),
            ("Host(`a`) && Header(`canary`, `1`)", false),
        ] {
            assert_eq!(matches_root(rule), expected, "{rule}");
        }
    }

    #[test]
    fn a_rule_for_every_host_lists_none() {
        for (rule, expected) in [
            ("Host(`A`, `b`) || Host(`c`) && Path(`/x`)", "a b"),
            (
                "(Host(`a`) || HostRegexp(`b.+`)) && PathPrefix(`/`)",
                "a b.+",
            ),
            ("!Host(`a`)", "!a"),
            ("Host(`a`) || PathPrefix(`/`)", ""),
            ("HostRegexp(`^.+$`)", ""),
            ("HostRegexp(`{any:.*}`)", ""),
        ] {
            assert_eq!(root_hosts(rule).join(" "), expected, "{rule}");
        }
    }

    #[test]
    fn nesting_is_limited() {
        let nested = |depth| format!("{}Host(`a`){}", "(".repeat(depth), ")".repeat(depth));
        assert!(matches_root(&nested(MAX_DEPTH - 1)));
        assert!(!matches_root(&nested(MAX_DEPTH)));
    }
}
