//! Evaluates the condition of a rule for a request of which only one property is known.
//!
//! Source: HAProxy configuration.txt, sections 7.2 (conditions) and 7.4 (predefined ACLs).

use super::model::Proxy;

/// What is known about a request.
#[derive(Clone, Copy)]
pub(super) enum Request<'r> {
    /// It has this method.
    Method(&'r str),
    /// Its path is `/`.
    Root,
}

/// Returns whether `condition` holds for `request`, or `None` if that depends on more than is
/// known about it.
pub(super) fn evaluate(
    condition: &[&str],
    request: Request<'_>,
    proxy: &Proxy<'_>,
) -> Option<bool> {
    let Some((keyword, terms)) = condition.split_first() else {
        return Some(true);
    };
    let alternatives = terms.split(|word| matches!(*word, "||" | "or" | "OR"));
    let holds = any_holds(alternatives.map(|terms| all_hold(terms, request, proxy)))?;
    Some(holds != (*keyword == "unless"))
}

/// Returns the first of `fetches` that `condition` uses, directly or in an ACL of `proxy`.
pub(super) fn find_fetch<'f>(
    condition: &[&str],
    fetches: &[&'f str],
    proxy: &Proxy<'_>,
) -> Option<&'f str> {
    let is_used = |name| (condition.iter()).any(|word| Some(word.trim_start_matches('!')) == name);
    let acls = proxy.all("acl").filter(|acl| is_used(acl.argument(0)));
    let inline = condition.windows(2).filter(|pair| pair[0].ends_with('{'));
    let criteria = inline.map(|pair| pair[1]);
    let criteria = criteria.chain(acls.filter_map(|acl| acl.argument(1)));
    let mut names = criteria.flat_map(|criterion| criterion.split(['(', ',']));
    names.find_map(|name| fetches.iter().copied().find(|fetch| *fetch == name))
}

/// Combines `verdicts` with a logical or. `None` stands for an unknown value.
fn any_holds(verdicts: impl Iterator<Item = Option<bool>>) -> Option<bool> {
    let verdicts: Vec<Option<bool>> = verdicts.collect();
    if verdicts.contains(&Some(true)) {
        return Some(true);
    }
    (!verdicts.contains(&None)).then_some(false)
}

/// Evaluates ACLs that must all match, such as `!METH_GET { path /a }`.
fn all_hold(terms: &[&str], request: Request<'_>, proxy: &Proxy<'_>) -> Option<bool> {
    let (mut failures, mut is_negated, mut words) = (Vec::new(), false, terms.iter().copied());
    while let Some(word) = words.next() {
        let name = word.trim_start_matches('!');
        is_negated ^= (word.len() - name.len()) % 2 == 1;
        let matches = match name {
            "" => continue,
            "{" => matches_criterion(words.by_ref().take_while(|it| *it != "}"), request),
            _ => matches_acl(name, request, proxy),
        };
        failures.push(matches.map(|matches| matches == is_negated));
        is_negated = false;
    }
    any_holds(failures.into_iter()).map(|fails| !fails)
}

/// Evaluates a named ACL. It matches if any of its `acl` lines does.
fn matches_acl(name: &str, request: Request<'_>, proxy: &Proxy<'_>) -> Option<bool> {
    let lines = proxy.all("acl").filter(|acl| acl.argument(0) == Some(name));
    let mut lines = lines.peekable();
    if lines.peek().is_some() {
        return any_holds(lines.map(|acl| matches_criterion(acl.arguments().skip(1), request)));
    }
    match (name, request) {
        ("TRUE", _) => Some(true),
        ("FALSE", _) => Some(false),
        ("METH_GET", Request::Method(method)) => Some(matches!(method, "GET" | "HEAD")),
        (_, Request::Method(method)) => Some(name.strip_prefix("METH_")? == method),
        (_, Request::Root) => None,
    }
}

/// Evaluates a criterion with its flags and values, such as `method -i post put`.
fn matches_criterion<'w>(
    mut words: impl Iterator<Item = &'w str>,
    request: Request<'_>,
) -> Option<bool> {
    let actual = match (words.next()?, request) {
        // The main backend is the one that gets the requests while all servers are up.
        (fetch, Request::Root) if fetch.starts_with("srv_is_up(") => return Some(true),
        (fetch, Request::Root) if fetch.starts_with("nbsrv(") => {
            return Some(words.any(|word| matches!(word, "gt" | "ge")));
        }
        ("method", Request::Method(method)) => method,
        // The only prefix and the only suffix of `/` is `/`.
        ("path" | "path_beg" | "path_end" | "url_beg", Request::Root) => "/",
        _ => return None,
    };
    let values: Vec<&str> = words.filter(|it| !matches!(*it, "-i" | "--")).collect();
    // Another flag changes how the values are matched, or reads them from a file.
    let has_flag = values.iter().any(|value| value.starts_with('-'));
    (!has_flag).then(|| values.iter().any(|it| it.eq_ignore_ascii_case(actual)))
}
