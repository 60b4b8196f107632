//! Says what the settings of a command do that its user may not expect.

use lbsim_runner::results::Results;
use lbsim_runner::sweep::effects::{DefaultValue, ImpliedRule, VariedDefault};
use sim_core::util::format::unique;

use crate::analysis::settings::LimitBypass;
use crate::format::facts::Facts;
use crate::format::{join_truncated, join_with_and};

/// Names the rules that came with a table, and the defaults that differ between the points. Those of the
/// engine and of real proxies need `is_verbose`.
pub fn notes(results: &Results, is_verbose: bool) -> Facts {
    let effects = &results.effects;
    let shown = effects
        .defaults
        .iter()
        .filter(|it| is_verbose || !it.is_detail);
    Facts::new()
        .rows("Also on", describe_rules(&effects.rules))
        .rows("Default", shown.map(describe_default))
}

fn describe_rules(rules: &[ImpliedRule]) -> Vec<String> {
    let describe = |table: &str| {
        let of_table = rules.iter().filter(|rule| rule.table == table);
        let settings: Vec<String> = of_table.map(|rule| format!("`{}`", rule.setting)).collect();
        format!("{}, by default with `{table}`.", join_with_and(&settings))
    };
    let tables = unique(rules.iter().map(|rule| &*rule.table));
    tables.into_iter().map(describe).collect()
}

fn describe_default(
    VariedDefault {
        key, axis, values, ..
    }: &VariedDefault,
) -> String {
    let describe = |DefaultValue { value, labels }: &DefaultValue| match &labels[..] {
        [] => value.clone(),
        _ => format!("{value} ({})", join_truncated(labels)),
    };
    let values: Vec<String> = values.iter().map(describe).collect();
    let by_axis = axis
        .as_ref()
        .map_or(String::new(), |axis| format!(" by `{axis}`"));
    format!("`{key}` differs{by_axis}: {}.", join_truncated(&values))
}

/// Says that `keys` are not read in the points that have one of the settings `with`.
pub(super) fn describe_unread(keys: &[String], with: &[String]) -> String {
    let quote = |texts: &[String]| texts.iter().map(|it| format!("`{it}`")).collect::<Vec<_>>();
    let verb = if keys.len() == 1 { "has" } else { "have" };
    format!(
        "{} {verb} no effect with {}.",
        join_with_and(&quote(keys)),
        join_truncated(&quote(with))
    )
}

/// Says that `policies` can exceed `servers.N.limit`, and how to prevent it.
pub(super) fn describe_exceeded_limit(policies: &[String], cause: LimitBypass) -> String {
    const QUEUE: &str = "Set `on_no_server.queue.per_server=true`.";
    let (reason, fix) = match cause {
        LimitBypass::GateIsOff => (
            "`capacity_gate` is false",
            "Set `policy.NAME.capacity_gate=true`.",
        ),
        LimitBypass::NoGate => ("there is no `capacity_gate`", QUEUE),
        LimitBypass::LeastBad => ("of `on_no_server=least_bad`", "Set `on_no_server=queue`."),
        LimitBypass::Connections => ("requests follow their connection", QUEUE),
        LimitBypass::Sticky => (
            "requests follow their session",
            "Set `sticky.when_full=move`.",
        ),
    };
    format!(
        "`servers.N.limit` does not hold for {}, because {reason}. {fix}",
        join_with_and(policies)
    )
}
