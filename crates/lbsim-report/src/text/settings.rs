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
        let settings: Vec<String> = of_table
            .map(|rule| format!("`{}={}`", rule.key, rule.value))
            .collect();
        format!("{}, by default with `{table}`.", join_with_and(&settings))
    };
    let tables = unique(rules.iter().map(|rule| &*rule.table));
    tables.into_iter().map(describe).collect()
}

fn describe_default(
    VariedDefault {
        key, axes, values, ..
    }: &VariedDefault,
) -> String {
    let describe = |it: &DefaultValue| {
        let labels = join_truncated(&it.labels);
        if it.is_by_checks {
            format!("up to {} by checks ({labels})", it.value)
        } else {
            format!("{} ({labels})", it.value)
        }
    };
    let values: Vec<String> = values.iter().map(describe).collect();
    format!(
        "`{key}` differs by `{}`: {}.",
        axes.join("`/`"),
        join_truncated(&values)
    )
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
pub(super) fn describe_exceeded_limit(policies: &[String], cause: &LimitBypass) -> String {
    const QUEUE: &str = "`on_no_server.queue.per_server=true`";
    let (reason, fix) = match cause {
        LimitBypass::GateIsOff { keys } => {
            let settings: Vec<String> = keys.iter().map(|key| format!("`{key}=true`")).collect();
            let fix = format!(
                "{}. With `on_no_server=queue`, requests then wait",
                join_with_and(&settings)
            );
            ("`capacity_gate` is false", fix)
        }
        LimitBypass::NoGate => ("there is no `capacity_gate`", QUEUE.to_owned()),
        LimitBypass::LeastBad => (
            "of `on_no_server=least_bad`",
            "`on_no_server=queue`".to_owned(),
        ),
        LimitBypass::Connections => ("requests follow their connection", QUEUE.to_owned()),
        LimitBypass::Sticky => (
            "requests follow their session",
            "`sticky.when_full=move`".to_owned(),
        ),
    };
    format!(
        "`servers.N.limit` does not hold for {}, because {reason}. Set {fix}.",
        join_with_and(policies)
    )
}
