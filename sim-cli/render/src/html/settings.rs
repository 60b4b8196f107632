//! A table of a sweep: a row for each setting, a column for each alternative.

use super::subject::Subject;
use super::{ANSWERED, Names, escape, short};
use crate::format::number;
use lbsim_analysis::comparison::{Comparison, Setting};

/// Most rows and columns; the others are in the numbers.
const ROWS_MAX: usize = 40;
const COLUMNS_MAX: usize = 8;

/// The columns are in the order of `names`.
pub fn table(subject: &Subject<'_>, comparison: &Comparison<'_>, names: &Names<'_>) -> String {
    let shown = &names[..names.len().min(COLUMNS_MAX)];
    // Keys are long, and have no blanks.
    let keys = comparison.settings[0].keys.iter();
    let keys = keys.map(|(key, _)| {
        format!(
            "<th scope=\"col\">{}</th>",
            escape(key).replace('.', ".<wbr>")
        )
    });
    let heads = shown.iter().map(|(name, class)| {
        let (name, differences) = (escape(name), escape(&subject.differences(name)));
        format!("<th scope=\"col\" class=\"{class}\">{name}<br><small>{differences}</small></th>")
    });
    let rows = comparison.settings.iter().take(ROWS_MAX);
    let rows = rows.map(|setting| row(setting, comparison.ranked_on.metric.unit, shown));
    let left_out = [
        (comparison.settings.len().saturating_sub(ROWS_MAX), "rows"),
        (names.len() - shown.len(), "columns"),
    ];
    let left_out = left_out.into_iter().filter(|(count, _)| *count > 0);
    let left_out =
        left_out.map(|(count, what)| format!(" {count} more {what} are in the numbers."));
    format!(
        "<div class=\"scroll\"><table class=\"settings\"><thead><tr>{}</tr></thead>\n\
         <tbody>{}</tbody></table></div>\n\
         <p class=\"note\">{} [{}]. Bold: the best of a row, and those that do not differ significantly from it. \
         In parentheses: no steady state. No answer: the share of requests that failed.{}</p>\n",
        keys.chain(heads).collect::<String>(),
        rows.collect::<String>(),
        comparison.ranked_on.metric.name,
        comparison.ranked_on.metric.unit,
        left_out.collect::<String>()
    )
}

fn row(setting: &Setting<'_>, unit: &str, names: &[(&str, String)]) -> String {
    let keys = setting.keys.iter();
    let keys = keys.map(|(_, value)| format!("<th scope=\"row\">{}</th>", escape(&short(value))));
    let leaders: Vec<&str> = setting
        .leaders()
        .iter()
        .map(|leader| leader.name.as_str())
        .collect();
    let cells = names.iter().map(|(name, _)| {
        let found = setting
            .alternatives
            .iter()
            .find(|other| other.name == *name);
        let Some(found) = found else {
            return "<td></td>".to_owned();
        };
        // Without any response there is no latency.
        let text = escape(&number::if_known(found.estimate, unit));
        let (mean, half_width) = text.split_once(" ± ").unwrap_or((&text, ""));
        let class = if leaders.contains(name) {
            " class=\"good\""
        } else {
            ""
        };
        let failed = 1.0 - found.point.mean(ANSWERED).unwrap_or(1.0);
        let failed = if found.point.verdict_word() == "stable" || failed == 0.0 {
            String::new()
        } else {
            format!(
                "<br><small class=\"bad\">no answer {}</small>",
                number::percent(failed, failed)
            )
        };
        let mean = if found.point.is_steady() {
            mean.to_owned()
        } else {
            format!("({mean})")
        };
        let half_width = if half_width.is_empty() {
            ""
        } else {
            &format!(" <small>± {half_width}</small>")
        };
        format!("<td{class}>{mean}{half_width}{failed}</td>")
    });
    format!(
        "<tr>{}{}</tr>\n",
        keys.collect::<String>(),
        cells.collect::<String>()
    )
}

#[cfg(test)]
mod tests {
    use lbsim_analysis::comparison::fixtures::results_from_csv;
    use lbsim_analysis::comparison::{POLICY_KEY, RankingMetric, compare};

    use super::*;

    #[test]
    fn a_cell_shows_the_error_rate_of_a_failing_point() {
        let results = results_from_csv(
            "policy,success_rate,ok,arrived,offered_load,latency_ms_p99\n\
             a,0.9999,0.9999,1,0.9,10\nb,0.1,0.1,1,0.9,10\nc,0,0,1,0.9,\n",
        );
        let comparison =
            compare(&results, POLICY_KEY, RankingMetric::default()).expect("the policy varies");
        for (name, expected) in [
            ("a", "<td class=\"good\">10</td>"),
            (
                "b",
                "<td>10<br><small class=\"bad\">no answer 90 %</small></td>",
            ),
            (
                "c",
                "<td>-<br><small class=\"bad\">no answer 100 %</small></td>",
            ),
        ] {
            let row = row(&comparison.settings[0], "ms", &[(name, String::new())]);
            assert_eq!(row, format!("<tr>{expected}</tr>\n"));
        }
    }
}
