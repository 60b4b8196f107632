//! Finds the request methods for which `http-request disable-l7-retry` switches retries off.

use super::acl::{Request, evaluate};
use super::model::{Config, Proxy};
use crate::syntax::statement::Statement;

/// The methods for which conditions are evaluated.
const METHODS: [&str; 7] = ["GET", "HEAD", "OPTIONS", "PUT", "DELETE", "POST", "PATCH"];

/// One `http-request disable-l7-retry` statement.
pub(super) struct Guard<'t> {
    pub rule: &'t Statement,
    /// The methods for which the condition holds, whatever else the request contains.
    pub methods: Vec<&'static str>,
    /// Whether the condition depends on nothing but the method.
    pub is_exact: bool,
    /// Whether an earlier `http-request allow` can skip the rule for a method that it selects.
    pub is_skippable: bool,
}

/// Returns whether `statement` is an `http-request disable-l7-retry` rule.
pub(super) fn is_guard(statement: &Statement) -> bool {
    (statement.name(), statement.argument(0)) == ("http-request", Some("disable-l7-retry"))
}

/// Returns whether one of `statements` is an `http-request allow` that can match a request with
/// `method`. HAProxy then skips the remaining `http-request` rules of `proxy`.
pub(super) fn can_be_allowed(method: &str, statements: &[&Statement], proxy: &Proxy<'_>) -> bool {
    statements.iter().any(|rule| {
        let condition: Vec<&str> = rule.arguments().skip(1).collect();
        (rule.name(), rule.argument(0)) == ("http-request", Some("allow"))
            && evaluate(&condition, Request::Method(method), proxy) != Some(false)
    })
}

impl<'t> Guard<'t> {
    /// Evaluates a `rule` of `proxy`, without the methods for which it can be skipped.
    pub fn in_section(rule: &'t Statement, proxy: &Proxy<'_>) -> Self {
        let earlier = proxy.statements().take_while(|it| !std::ptr::eq(*it, rule));
        let earlier: Vec<&Statement> = earlier.collect();
        let mut guard = Self::new(rule, proxy);
        let count = guard.methods.len();
        guard
            .methods
            .retain(|method| !can_be_allowed(method, &earlier, proxy));
        guard.is_skippable = guard.methods.len() < count;
        guard
    }

    /// Evaluates only the condition of `rule`, with the ACLs of `proxy`.
    pub fn new(rule: &'t Statement, proxy: &Proxy<'_>) -> Self {
        let condition: Vec<&str> = rule.arguments().skip(1).collect();
        let verdicts =
            METHODS.map(|method| (method, evaluate(&condition, Request::Method(method), proxy)));
        let matching = verdicts.iter().filter(|(_, holds)| *holds == Some(true));
        Self {
            rule,
            methods: matching.map(|(method, _)| *method).collect(),
            is_exact: verdicts.iter().all(|(_, holds)| holds.is_some()),
            is_skippable: false,
        }
    }
}

impl<'t> Config<'t> {
    /// Returns the rules that apply to the requests of `backend`: its own, and those of its main
    /// frontend.
    pub(super) fn guards(&self, backend: &Proxy<'t>) -> Vec<Guard<'t>> {
        let frontends = self.frontends_of(backend);
        let frontend = frontends.first().filter(|it| !std::ptr::eq(**it, backend));
        let mut guards = Vec::new();
        for proxy in frontend.copied().into_iter().chain([backend]) {
            let rules = proxy.statements().filter(|it| is_guard(it));
            guards.extend(rules.map(|rule| Guard::in_section(rule, proxy)));
        }
        guards
    }

    /// Returns the `http-request disable-l7-retry` rules for `backend` whose effect depends on more
    /// than the method.
    pub fn inexact_guards(&self, backend: &Proxy<'t>) -> Vec<&'t Statement> {
        let guards = self.guards(backend).into_iter();
        let inexact = guards.filter(|guard| !guard.is_exact || guard.is_skippable);
        inexact.map(|guard| guard.rule).collect()
    }

    /// Returns the methods that are retried only after a connection failure.
    pub fn methods_without_l7_retry(&self, backend: &Proxy<'t>) -> Vec<&'static str> {
        let guards = self.guards(backend);
        let is_guarded = |method: &&str| guards.iter().any(|it| it.methods.contains(method));
        METHODS.into_iter().filter(is_guarded).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::SourceFile;
    use crate::syntax::haproxy::parse;

    #[test]
    fn a_rule_does_not_cover_the_methods_that_an_earlier_rule_allows() {
        let (guard, allow) = (
            "http-request disable-l7-retry if METH_POST",
            "http-request allow",
        );
        for (text, methods) in [
            (format!("backend b\n {allow} if LOCALHOST\n {guard}"), ""),
            (
                format!("defaults d\n {allow}\nbackend b from d\n {guard}"),
                "",
            ),
            (format!("backend b\n {allow} if METH_GET\n {guard}"), "POST"),
            (format!("backend b\n {guard}\n {allow}"), "POST"),
            (
                format!("frontend f\n {allow}\n use_backend b\nbackend b\n {guard}"),
                "POST",
            ),
        ] {
            let tree = parse(&[SourceFile::new("f", &text)]).expect("valid");
            let config = Config::new(&tree);
            let actual = config.methods_without_l7_retry(config.backend("b").expect("b"));
            assert_eq!(actual.join(" "), methods, "{text}");
        }
    }

    #[test]
    fn conditions_are_evaluated_by_method() {
        let unless_get = "OPTIONS PUT DELETE POST PATCH";
        for (condition, methods, is_exact) in [
            ("", &*METHODS.join(" "), true),
            ("unless METH_GET", unless_get, true),
            ("if !METH_GET", unless_get, true),
            ("if ! { method GET HEAD }", unless_get, true),
            ("if METH_POST || METH_PUT", "PUT POST", true),
            (
                "unless METH_GET or METH_OPTIONS",
                "PUT DELETE POST PATCH",
                true,
            ),
            ("if writes", "POST PATCH", true),
            ("if writes !METH_POST", "PATCH", true),
            ("if METH_POST { path /pay }", "", false),
            ("if METH_POST || { path /pay }", "POST", false),
            ("if undefined", "", false),
        ] {
            let text = format!(
                "backend b\n acl writes method POST\n acl writes method -i patch\n \
                 http-request disable-l7-retry {condition}"
            );
            let tree = parse(&[SourceFile::new("f", &text)]).expect("valid");
            let config = Config::new(&tree);
            let guard = config.guards(config.backend("b").expect("b")).remove(0);
            let actual = (&*guard.methods.join(" "), guard.is_exact);
            assert_eq!(actual, (methods, is_exact), "{condition}");
        }
    }
}
