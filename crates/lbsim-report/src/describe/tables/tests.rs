//! Tests the tables of a sweep with invented results, as the terminal prints them.

use lbsim_runner::results::slo::SloVerdict;
use sim_core::metrics::MetricId;

use super::legend::INTERVAL_LEGEND;
use lbsim_runner::plan::Settling;
use sim_core::metrics::incident::downtime::Downtime;

use super::*;
use crate::analysis::comparison::fixtures::results_from_csv;
use crate::analysis::report::Row;
use crate::analysis::test_points::{self, point, with_latencies};
use crate::analyze;
use crate::format::metrics::WITH_WARMUP;
use crate::styled::style;
use crate::styled::text::Text;

/// Returns the title, the table and the footnotes of the metric `id`, for a terminal with `width`
/// columns. `csv` has spaces in place of line breaks.
fn print(csv: &str, id: MetricId, width: usize) -> String {
    let mut swept = results_from_csv(&csv.replace(' ', "\n"));
    swept.extra_metrics = vec![id.metric()];
    let Captioned {
        title,
        table,
        footnotes,
        ..
    } = results(&Report::new(&swept), false, width).remove(0);
    style::plain(&format!(
        "{}\n{table}{}",
        title.unwrap_or_default().to_plain(),
        Text::join(footnotes, "\n").to_plain()
    ))
}

/// The headers `POLICY` and `heartbeat interval=1s`, a cell such as `20 ± 13` and two gaps take
/// 6 + 21 + 7 + 4 = 38 columns. The cells alone take 1 + 7 + 7 + 4 = 19 columns.
#[test]
fn a_table_keeps_its_intervals_at_any_width() {
    let csv = "heartbeat.interval,policy,view_age_ms_p50 \
               1s,a,19 1s,a,21 1s,b,29 1s,b,31 2s,a,19 2s,a,21 2s,b,29 2s,b,31";
    for (width, is_name_inline) in [(38, true), (37, false), (18, false)] {
        let text = print(csv, MetricId::ViewAgeMsP50, width);
        assert!(text.contains("20 ± 13"), "{width}: {text}");
        assert!(text.contains(INTERVAL_LEGEND), "{width}: {text}");
        assert_eq!(
            text.contains("interval=1s"),
            is_name_inline,
            "{width}: {text}"
        );
    }
}

#[test]
fn traffic_has_its_unit_in_the_title_and_equal_rows_are_printed_once() {
    let csv = "x,policy,control_bytes_per_s 1,a,14400 1,b,14400 2,a,2160000 2,b,2160000";
    let expected = [
        "control traffic in kB/s (the same for every policy)",
        "POLICY   x=1      2",
        "any     14.4  2,160\n",
    ];
    assert_eq!(
        print(csv, MetricId::ControlBytesPerS, 100),
        expected.join("\n")
    );
}

#[test]
fn rows_with_equal_latencies_stay_if_their_errors_differ() {
    let csv = "x,policy,latency_ms_p99,success_rate 1,a,5,1 1,b,5,1 2,a,7,1 2,b,7,0.999";
    let text = print(csv, MetricId::LatencyMsP99, 100);
    assert!(
        text.contains("0.1%") && !text.contains("the same"),
        "{text}"
    );
}

/// Returns the table and the chart of the errors, for `runs` of `x,faults,policy,errors,success_rate`.
fn show_errors(runs: &str) -> [String; 2] {
    let csv = format!("x,faults,policy,errors,success_rate {runs}");
    let mut swept = results_from_csv(&csv.replace(' ', "\n"));
    swept.extra_metrics = vec![MetricId::Errors.metric()];
    for crashed in &mut swept.points {
        if crashed.axis_values[1] == "crash" {
            crashed.scenario = point("faults = [{ crash = {} }]", &[]).scenario;
        }
    }

    let report = Report::new(&swept);
    let Captioned { title, table, .. } = results(&report, false, 100).remove(0);
    let title = title.unwrap_or_default().to_plain();
    let table = style::plain(&format!("{title}\n{table}"));
    [table, crate::figure::draw(&report)]
}

#[test]
fn a_row_or_a_line_that_holds_nothing_is_left_out() {
    let row = |fault: &str, policy: &str, errors: [&str; 3]| {
        let runs = (1..)
            .zip(errors)
            .map(|(x, count)| format!("{x},{fault},{policy},{count},1"));
        runs.collect::<Vec<_>>().join(" ")
    };
    let zeros = ["0"; 3];
    for (healthy, crashed, remark) in [
        (zeros, zeros, "(0 without a fault)"),
        (zeros, [""; 3], "no value for fault=crash, rival"),
        (
            ["0", "7", "0"],
            zeros,
            "(0 in the other cases without a fault)",
        ),
    ] {
        let rows = [
            row("none", "mine", zeros),
            row("none", "rival", healthy),
            row("crash", "mine", ["5"; 3]),
            row("crash", "rival", crashed),
        ];
        let [table, chart] = show_errors(&rows.join(" "));
        assert!(table.contains(remark) && chart.contains(remark), "{table}");

        // A row of zeros stays if it has a fault.
        let expected = 1 + usize::from(healthy != zeros) + usize::from(crashed == zeros);
        assert_eq!(table.lines().count(), 2 + expected, "{table}");
        assert_eq!(chart.matches("data-line").count(), expected, "{table}");
    }
}

#[test]
fn a_column_of_zeros_without_a_fault_is_left_out() {
    let [table, _] = show_errors("1,none,a,0,1 1,none,b,0,1 1,crash,a,0,1 1,crash,b,4,1");
    assert!(
        table.contains("fault=crash") && !table.contains("none"),
        "{table}"
    );
}

#[test]
fn a_list_keeps_a_row_without_a_fault_only_if_it_has_errors() {
    for errors in [0, 3] {
        let [table, _] = show_errors(&format!("1,none,a,{errors},1 1,crash,a,0,1"));
        assert_eq!(table.contains("none"), errors > 0, "{table}");
    }
}

#[test]
fn a_count_of_the_whole_run_says_that_it_includes_the_warmup() {
    for runs in ["1,a,3 2,a,4", "1,a,3 1,b,4 2,a,5 2,b,6"] {
        for id in [MetricId::FalseFailuresTotal, MetricId::Errors] {
            let text = print(&format!("x,policy,{} {runs}", id.name()), id, 100);
            assert_eq!(text.contains(WITH_WARMUP), id != MetricId::Errors, "{text}");
        }
    }
}

#[test]
fn a_point_that_is_out_of_budget_marks_what_its_stages_wait_for() {
    let [p99, errors] = [MetricId::LatencyMsP99, MetricId::Errors].map(MetricId::metric);
    for (settling, has_incident, expected) in [
        (Settling::Settled, false, [false, false]),
        (Settling::OutOfBudget, false, [true, false]),
        (Settling::OutOfBudget, true, [false, true]),
    ] {
        let mut row = Row::new(&point("", &[]), []);
        row.settling = settling;
        row.downtime = Downtime::new(vec![0], 1).filter(|_| has_incident);
        let marks = [
            row.is_unsettled_in(p99, true),
            row.is_unsettled_in(errors, false),
        ];
        assert_eq!(marks, expected, "{settling:?} {has_incident}");
    }
}

#[test]
fn a_percentile_of_too_few_requests_is_marked_but_keeps_its_verdict() {
    for (requests, slo, is_marked) in [
        (999, "slo.p99 = '<= 1s'", true),
        (999, "slo.error_rate = '<= 1%'", true),
        (1_000, "slo.p99 = '<= 1s'", false),
    ] {
        let point = with_latencies(point(slo, &[(MetricId::ErrorRate, 0.0)]), requests);
        assert_eq!(point.is_unsettled(), is_marked);
        let report = analyze(&test_points::results(vec![point]));
        assert_eq!(report.rows[0].is_unsettled, is_marked);
        assert_eq!(report.rows[0].slo.verdict(), Some(SloVerdict::Met));

        let Captioned {
            table, footnotes, ..
        } = results(&report, false, 100).remove(0);
        assert_eq!(table.to_string().contains('~'), is_marked, "{table}");
        assert_eq!(
            Text::join(footnotes, "")
                .to_plain()
                .contains("~ not settled"),
            is_marked
        );
    }
}
