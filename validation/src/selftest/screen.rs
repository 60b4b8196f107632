//! The screen of `selftest`.

use lbsim_report::format::facts::Facts;
use lbsim_report::format::number::{count, percentage};
use lbsim_report::format::table::Table;
use lbsim_report::styled::style;
use lbsim_report::styled::text::Text;

use super::record::Selftest;
use crate::theory::coverage::Coverage;
use crate::theory::record::TargetResult;
use crate::theory::rule::{Agreement, CONFIDENCE, OVERALL_CONFIDENCE};

/// Lists the checks, or only the failed ones, and then the overall result. The result comes last
/// because the list is longer than a screen.
pub fn screen(selftest: &Selftest<'_>, only_failures: bool) -> String {
    let listed: Vec<&TargetResult> = selftest
        .checks
        .iter()
        .filter(|check| !only_failures || check.verdict != Agreement::Pass)
        .collect();
    let table = if listed.is_empty() {
        String::new()
    } else {
        table(&listed)
    };

    let fleets: Vec<&Coverage> = selftest
        .coverage
        .iter()
        .filter(|fleet| !only_failures || !fleet.passes())
        .collect();
    format!("{table}{}{}", coverage_table(&fleets), summary(selftest))
}

/// Formats how often each fleet's confidence intervals contain the exact mean and p99 latency.
fn coverage_table(fleets: &[&Coverage]) -> String {
    if fleets.is_empty() {
        return String::new();
    }

    let header = ["FLEET AND METRIC", "COVERED", "MARKED", "EITHER"];
    let mut table = Table::new(header).numbers(1..4);
    for coverage in fleets {
        let fleet = &coverage.fleet;
        let times = match fleet.duration_s.zip(fleet.warmup_s) {
            Some((duration_s, warmup_s)) => format!("{duration_s} s, warm-up {warmup_s} s"),
            None => "default times".to_owned(),
        };
        let title = format!(
            " {}, {} x {} workers, {} ms, {} load, {times}",
            fleet.policy,
            fleet.servers,
            fleet.concurrency,
            fleet.service_ms,
            percentage(fleet.load),
        );
        table.push_line(outcome(coverage.passes()) + title);

        let [mean_covered, p99_covered] = coverage.covered.map(percentage);
        let [mean_either, p99_either] = coverage.right.map(percentage);
        let marked = percentage(coverage.marked);
        table.push([
            "  mean".to_owned(),
            mean_covered,
            marked.clone(),
            mean_either,
        ]);
        table.push(["  p99".to_owned(), p99_covered, marked, p99_either]);
    }

    let legend = "COVERED is the share of seeds whose 95% interval contains the exact latency.\n\
                  MARKED is the share that is marked as not settled.";
    format!("{table}{}\n\n", style::dim(legend).to_terminal())
}

fn outcome(has_passed: bool) -> Text {
    if has_passed {
        style::pass("PASS")
    } else {
        style::fail("FAIL")
    }
}

/// Formats the expected and simulated values by case. The checks of a case must be adjacent.
fn table(checks: &[&TargetResult]) -> String {
    let header = [
        "CASE AND METRIC",
        "EXPECTED",
        "SIMULATED",
        "±",
        "DEVIATION",
        "STATUS",
    ];
    let mut table = Table::new(header).numbers(1..5);

    for case in checks.chunk_by(|a, b| a.case == b.case) {
        table.push_line(&case[0].case);
        for check in case {
            let deviation = if check.theory == 0.0 {
                "-".to_owned()
            } else {
                format!("{:+.2}%", 100.0 * (check.simulated / check.theory - 1.0))
            };
            let values = [
                format!("  {}", check.metric),
                format!("{:.5}", check.theory),
                format!("{:.5}", check.simulated),
                format!("{:.5}", check.half_width),
                deviation,
            ];
            table.push(values.map(Text::from).into_iter().chain([status(check)]));
        }
    }

    let legend = format!(
        "Expected values come from queueing theory and published results.\n\
         ± is the {} confidence interval of the simulated value.",
        percentage(CONFIDENCE)
    );
    format!("{table}{}\n\n", style::dim(legend).to_terminal())
}

fn status(check: &TargetResult) -> Text {
    match check.verdict {
        Agreement::Pass if check.round > 1 => style::pass("PASS") + " when repeated",
        Agreement::Pass => style::pass("PASS"),
        Agreement::Miss => style::fail("FAIL"),
        Agreement::TooWide => "inconclusive".into(),
        Agreement::NoValue => style::fail("FAIL") + " no value",
    }
}

/// Returns the overall result, and how many values were inconclusive, not run, or measured again.
fn summary(selftest: &Selftest<'_>) -> Facts {
    let Selftest {
        checks, coverage, ..
    } = selftest;
    let passed_checks = checks
        .iter()
        .filter(|check| check.verdict == Agreement::Pass)
        .count();
    let passed_fleets = coverage.iter().filter(|fleet| fleet.passes()).count();

    let status = outcome(selftest.passed);
    let passed = count((passed_checks + passed_fleets) as f64);
    let total = count((selftest.required + coverage.len()) as f64);
    let result = status + format!(": {passed} of {total} simulated values match the expected ones");
    let mut facts = Facts::new().row("Result", result);

    if selftest.inconclusive + selftest.not_run > 0 {
        let inconclusive = count(selftest.inconclusive as f64);
        let not_run = count(selftest.not_run as f64);
        let counts = format!(
            "{inconclusive} inconclusive: the confidence interval is too wide\n\
             {not_run} not run: they take too long"
        );
        let are_optional = selftest.required < checks.len() + selftest.not_run;
        facts = if are_optional {
            facts.row("Left out", counts + "\n--long allows longer runs.")
        } else {
            facts.row("Failed", counts)
        };
    }

    let repeated = checks.iter().filter(|check| check.round > 1).count();
    if repeated == 0 {
        return facts;
    }
    let repeats = format!(
        "{repeated} of the measurements, {} of them because of a mismatch\n\
         Up to {} such mismatches can occur by chance ({} confidence). More fail the selftest.",
        selftest.first_misses,
        selftest.first_misses_allowed,
        percentage(OVERALL_CONFIDENCE),
    );
    facts.row("Repeated", repeats)
}
