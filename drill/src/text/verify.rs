//! The screen of `lbsim-drill verify`.

use lbsim_report::format::facts::Facts;
use lbsim_report::format::number::{millis, percentage, rate};
use lbsim_report::format::table::Table;
use lbsim_report::format::{style, wrap};
use sim_core::util::format::pluralize;

use crate::verification::{
    Comparison, ConfigCopy, FleetSize, ScaledDown, Spread, Verification, VerifiedTest,
};

/// Describes what was run, the result, the recommended change and the measurements.
pub fn screen(verification: &Verification) -> String {
    let sections = [
        summary(verification).to_string(),
        change(verification),
        table(verification) + &legend(verification),
        limits(verification).to_string(),
    ];
    let sections: Vec<String> = sections.into_iter().filter(|it| !it.is_empty()).collect();
    sections.join("\n")
}

fn summary(verification: &Verification) -> Facts {
    let ConfigCopy {
        file, kind, name, ..
    } = &verification.config;
    let proxy = &verification.proxy;
    let mut facts = Facts::new()
        .row(
            "Proxy",
            format!("{proxy}, started with a copy of {kind} \"{name}\" from {file}"),
        )
        .row(
            "Setup",
            "Clients and servers are emulated. All traffic stays on localhost.",
        )
        .row(
            "Scale",
            verification
                .scaled_down
                .as_ref()
                .map_or_else(String::new, scale),
        );
    if verification.is_for_installed_version {
        let text = "This version is too old for the usual recommendation, so lbsim searched for a \
                    change that it supports.";
        facts.push("Version", text);
    }
    if let [test] = &verification.tests[..] {
        facts.push("Test", format!("{}: {}", test.id, test.description));
        facts.push("Result", real_error_rates(test));
    }
    facts.push("Accuracy", accuracy(verification));
    facts
}

fn scale(ScaledDown { from, to }: &ScaledDown) -> String {
    let size = |size: &FleetSize| {
        format!(
            "{}, {} and {}",
            pluralize(size.load_balancers.into(), "load balancer"),
            pluralize(size.servers.into(), "server"),
            rate(size.requests_per_s)
        )
    };
    format!(
        "This machine cannot emulate {}.\nReal and simulated runs use {}.",
        size(from),
        size(to)
    )
}

fn real_error_rates(test: &VerifiedTest) -> String {
    let errors = |comparison: &Comparison| percentage(comparison.real.error_rate.mean);
    let current = errors(&test.current);
    match test.with_change.as_ref().map(errors) {
        Some(changed) => format!(
            "On the real proxy, {current} of requests fail without the change and {changed} with it."
        ),
        None => format!("On the real proxy, {current} of requests fail."),
    }
}

/// Lists the results of a test, each with the name of its configuration.
fn comparisons(test: &VerifiedTest) -> impl Iterator<Item = (&'static str, &Comparison)> + Clone {
    let changed = test.with_change.iter().map(|it| ("with change", it));
    std::iter::once(("current", &test.current)).chain(changed)
}

fn accuracy(verification: &Verification) -> String {
    let all = verification.tests.iter().flat_map(comparisons);
    let total = all.clone().count();
    let agreeing = all.filter(|(_, comparison)| comparison.agrees).count();
    let text = format!(
        "The simulated error rate matches the real one in {agreeing} of {}.",
        pluralize(total as u64, "row")
    );
    if agreeing == total {
        return text;
    }
    let file = &verification.config.file;
    let advice = format!(
        "Check that the scenario describes {file}. `lbsim-drill import` creates one that does."
    );
    format!("{}\n{advice}", style::warn(text))
}

fn change(
    Verification {
        change, removed, ..
    }: &Verification,
) -> String {
    if change.is_empty() && removed.is_empty() {
        return "`lbsim-drill` recommends no change, so only the current configuration was run.\n"
            .to_owned();
    }
    let heading = style::heading("Change that `lbsim-drill` recommends (applied to the copy only)");
    let removed = removed
        .iter()
        .map(|name| style::removed(format!("- {name}")));
    let added = change.iter().flat_map(|directive| directive.lines());
    let added = added.map(|line| style::added(format!("+ {line}")));
    let lines: String = removed.chain(added).map(|line| line + "\n").collect();
    format!("{heading}\n{lines}")
}

fn table(verification: &Verification) -> String {
    let has_several = verification.tests.len() > 1;
    let first = if has_several { "TEST" } else { "" };
    let mut table = Table::new([
        first,
        "CONFIG",
        "REAL ERRORS",
        "SIMULATED",
        "REAL P99",
        "SIMULATED",
        "",
    ])
    .numbers(2..6);
    for test in &verification.tests {
        let mut id = if has_several { &*test.id } else { "" };
        for (
            config,
            Comparison {
                real,
                simulated,
                agrees,
            },
        ) in comparisons(test)
        {
            let none = || "-".to_owned();
            table.push([
                std::mem::take(&mut id).to_owned(),
                config.to_owned(),
                with_range(real.error_rate, percentage),
                percentage(simulated.error_rate),
                real.latency_ms_p99
                    .map_or_else(none, |p99| with_range(p99, millis)),
                simulated.latency_ms_p99.map_or_else(none, millis),
                if *agrees {
                    String::new()
                } else {
                    style::warn("MISMATCH")
                },
            ]);
        }
    }
    table.to_string()
}

/// Formats a mean, followed by its range unless both ends look the same: `24% (22% to 25%)`.
fn with_range(spread: Spread, format: fn(f64) -> String) -> String {
    let [mean, min, max] = [spread.mean, spread.min, spread.max].map(format);
    if min == max {
        mean
    } else {
        format!("{mean} ({min} to {max})")
    }
}

fn legend(verification: &Verification) -> String {
    let runs = match verification.runs {
        1 => "Each row is one run.".to_owned(),
        runs => format!("Values are means of {runs} runs, with the range in parentheses."),
    };
    style::dim(wrap(&format!(
        "{runs} Both sides get the same requests.\nThe real ones were sent up to {} late (p99).\n\
         Error rates match if they differ by at most {} percentage points plus {} of the \
         simulated rate.",
        millis(verification.send_lag_ms),
        100.0 * verification.tolerance.absolute,
        percentage(verification.tolerance.relative),
    )))
}

/// Lists what the real runs did not cover.
fn limits(verification: &Verification) -> Facts {
    let skipped = verification.skipped.iter();
    Facts::new()
        .row("Not copied", verification.config.omitted.join(", "))
        .rows(
            "Not run",
            skipped.map(|test| format!("{}: {}", test.id, test.reason)),
        )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::verification::{Metrics, SkippedTest, Tolerance};

    fn comparison(real: [f64; 3], simulated: f64, agrees: bool) -> Comparison {
        Comparison {
            real: Metrics {
                error_rate: Spread::new(real.into_iter()),
                latency_ms_p99: Some(Spread::new([868.0, 909.0, 929.0].into_iter())),
            },
            simulated: Metrics {
                error_rate: simulated,
                latency_ms_p99: Some(917.0),
            },
            agrees,
        }
    }

    #[test]
    fn one_test_with_a_mismatch_on_an_old_proxy() {
        let size = |load_balancers, servers, requests_per_s| FleetSize {
            load_balancers,
            servers,
            requests_per_s,
        };
        let verification = Verification {
            proxy: "HAProxy 2.6.12".to_owned(),
            config: ConfigCopy {
                file: "haproxy.cfg".to_owned(),
                kind: "backend".to_owned(),
                name: "app".to_owned(),
                omitted: vec!["cookie".to_owned()],
            },
            change: vec!["retries 2".to_owned()],
            removed: vec!["observe".to_owned()],
            is_for_installed_version: true,
            runs: 3,
            tolerance: Tolerance {
                absolute: 0.005,
                relative: 0.15,
            },
            tests: vec![VerifiedTest {
                id: "server-5xx".to_owned(),
                description: "1 server returns errors instantly".to_owned(),
                current: comparison([0.33, 0.34, 0.35], 0.35, true),
                with_change: Some(comparison([0.05; 3], 0.005, false)),
            }],
            skipped: vec![SkippedTest {
                id: "lb-crash".to_owned(),
                reason: "failover between load balancers is not emulated",
            }],
            scaled_down: Some(ScaledDown {
                from: size(8, 40, 4_200.0),
                to: size(4, 10, 830.0),
            }),
            send_lag_ms: 1.2,
        };
        insta::assert_snapshot!(style::plain(&screen(&verification)));
    }
}
