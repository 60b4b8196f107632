//! The HTML report of `lbsim drill`: a summary for non-specialists, the recommendations, the
//! results of all tests, and an animation of each failing test.

use std::fmt::Write;
use std::path::Path;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bench_harness::error::StoreError;
use bench_harness::files::write_atomically;
use lbsim_analysis::drill::{
    Change, DrillReport, Measurement, Recommendation, ScenarioBuilder, TestResult,
};
use lbsim_import::proxy::patch::ConfigFile;
use sim_core::util::time::seconds;

use super::{
    MAX_PAGE_BYTES, MakeAnimation, PLAYER_BYTES, STAGE_START_TAG, escape, wrap_in_document,
};
use crate::format::number::{count, pluralize};
use crate::text::drill::format::{capitalize, letter, status_word};
use crate::text::drill::sections::{self, ScenarioKeys, Section};
use crate::text::drill::table::{Cell, column_headings, legend};
use crate::text::drill::{changes, steps, summary};

/// How long after the start of the measurement an animation begins to play, in seconds. By then the
/// two configurations visibly differ.
const ANIMATION_OFFSET_S: f64 = 1.0;

/// The content of a drill's HTML report.
pub struct DrillPage<'a> {
    /// The results.
    pub report: &'a DrillReport,
    /// The scenario that was drilled.
    pub builder: &'a ScenarioBuilder<'a>,
    /// The TOML text of that scenario.
    pub scenario_toml: &'a str,
    /// The user's proxy configuration, if it is known.
    pub config_file: Option<&'a ConfigFile>,
}

impl DrillPage<'_> {
    /// Writes the report to `path` atomically. `animate` records the animation of a scenario.
    pub fn write(&self, path: &Path, animate: &MakeAnimation<'_>) -> Result<(), StoreError> {
        let results = [
            self.header(),
            introduction(self.report),
            user_impact_table(self.report),
            self.recommendations(),
            results_table(self.report),
            notes(self.report),
        ]
        .concat();
        let appendix = format!(
            "<section><h2>Scenario</h2>\n<pre>{}</pre></section>\n<section><h2>Made with</h2>\n\
             <p>lbsim {}, <code>lbsim drill fleet.toml --html report.html</code></p></section>\n",
            escape(self.scenario_toml.trim_end()),
            env!("CARGO_PKG_VERSION")
        );
        let spare_bytes =
            MAX_PAGE_BYTES.saturating_sub(results.len() + appendix.len() + PLAYER_BYTES);
        let body = results + &self.animations(animate, spare_bytes) + &appendix;
        let page = wrap_in_document(&self.builder.base.name, &body);
        write_atomically(path, |file| file.write_all(page.as_bytes()))
    }

    /// Returns the line that identifies the fleet.
    fn header(&self) -> String {
        let scenario = &self.builder.base;
        let servers = pluralize(scenario.configured_count().into(), "server");
        let balancers = pluralize(scenario.nodes.count.into(), "load balancer");
        let rate = scenario
            .offered_per_s()
            .map(|rate| format!(", {} requests/s", count(rate)));
        format!(
            "<p class=\"top\"><strong>{}</strong><span>{servers}, {balancers}{}</span>\
             <span>today: {}</span></p>\n",
            escape(&scenario.name),
            rate.unwrap_or_default(),
            escape(&self.builder.current.name),
        )
    }

    /// Returns the section with the steps and the effects of each recommendation.
    fn recommendations(&self) -> String {
        if self.report.recommendations.is_empty() {
            return String::new();
        }
        let mut html = "<section><h2>What helps</h2>\n".to_owned();
        for (index, recommendation) in self.report.recommendations.iter().enumerate() {
            let _ = writeln!(html, "<h3>{}</h3>", letter(index));
            for step in steps::steps(&recommendation.change, self.config_file) {
                let instruction = inline_code(&step.instruction);
                let lines = escape(&step.lines.join("\n"));
                let _ = writeln!(html, "<p>{instruction}</p>\n<pre>{lines}</pre>");
            }
            html += "<dl>";
            for (heading, text) in changes::effects(self.report, index) {
                let _ = write!(html, "<dt>{heading}</dt><dd>{}</dd>", inline_code(&text));
            }
            html += "</dl>\n";
        }
        if let Some(reload) = steps::reload_instructions(self.report, self.config_file) {
            let _ = writeln!(html, "<p>{}</p>", inline_code(&reload));
        }
        html + "</section>\n"
    }

    /// Returns an animation of each failing test, worst first, until `spare_bytes` are used up.
    fn animations(&self, animate: &MakeAnimation<'_>, mut spare_bytes: usize) -> String {
        // The report has room for one animation per test.
        let sides = animation_sides(self.report, self.builder).remove(0);
        let mut html = String::new();
        for result in self.report.failing_worst_first() {
            let Ok(scenario) = self.builder.build_side_by_side(&result.test, &sides) else {
                continue;
            };
            let Some(animation) = animate(&scenario).map(|bytes| STANDARD.encode(bytes)) else {
                continue;
            };
            if animation.len() >= spare_bytes {
                html += "<p class=\"note\">There is no room for more films: <code>lbsim ui</code> \
                         plays them.</p>\n";
                break;
            }
            spare_bytes -= animation.len();

            let impact = |measurement| summary::user_impact(self.report, measurement);
            let mut caption = format!("Today {}.", impact(&result.current));
            if let Some(changed) = result.with_best_change() {
                let _ = write!(caption, " With the change {}.", impact(changed));
            }
            let start_s = seconds(scenario.warmup_ns) + ANIMATION_OFFSET_S;
            let _ = write!(
                html,
                "<section hidden><h2>{}</h2>\n<p>{}</p>\n{STAGE_START_TAG} data-from=\"{start_s}\"></div>\
                 <script type=\"text/plain\">{animation}</script></section>\n",
                escape(&result.test.id),
                escape(&caption),
            );
        }
        html
    }
}

/// Returns the animations that show a test, each as the configurations that it plays side by side.
///
/// The current configuration and the best change share one animation if they can be simulated in
/// one scenario. Otherwise each has its own, and the current configuration comes first.
pub fn animation_sides(report: &DrillReport, builder: &ScenarioBuilder<'_>) -> Vec<Vec<Change>> {
    let current = builder.current.clone();
    let Some(best) = report.best() else {
        return vec![vec![current]];
    };
    let changed = Change {
        name: "with the change".to_owned(),
        ..best.change.clone()
    };
    if builder.can_run_beside_current(&changed) {
        vec![vec![current, changed]]
    } else {
        vec![vec![current], vec![changed]]
    }
}

/// Returns the heading and the opening paragraphs. They are meant for a manager, and therefore have
/// no configuration lines and no percentiles.
fn introduction(report: &DrillReport) -> String {
    let has_worst_test = report.failing_count() > 0 && report.baseline().is_healthy();
    let scope = has_worst_test.then(|| "Orders, logins and page views are all hit alike.".into());
    let outcome = match report.best() {
        Some(best) if has_worst_test => Some(plain_verdict(report, best)),
        _ => summary::outcome(report),
    };
    let sentences = [scope, summary::unfixed_note(report), outcome];
    let sentences: Vec<String> = sentences.into_iter().flatten().collect();
    let paragraphs = [
        sentences.join(" "),
        summary::traffic_headroom(report).unwrap_or_default(),
        summary::min_servers(report).unwrap_or_default(),
        summary::assumptions_warning(report.assumed()),
    ];
    let mut html = format!("<h1>{}</h1>\n", inline_code(&summary::headline(report)));
    for paragraph in paragraphs.iter().filter(|text| !text.is_empty()) {
        let _ = writeln!(html, "<p class=\"lead\">{}</p>", inline_code(paragraph));
    }
    html
}

/// Summarizes the effects of the `best` recommendation without technical terms.
fn plain_verdict(report: &DrillReport, best: &Recommendation) -> String {
    let failing = pluralize(report.failing_count() as u64, "accident");
    let improved = match best.improved.len() {
        0 => String::new(),
        count => format!(", eases {count}"),
    };
    let regressed = match best.regressed.len() {
        0 => "none".to_owned(),
        count => pluralize(count as u64, "other"),
    };
    format!(
        "Of the {failing} that your customers would notice, one change of the configuration \
         prevents {}{improved}, and it makes {regressed} worse.{}",
        best.fixed.len(),
        changes::risks(&best.change)
    )
}

/// Returns the table of what users notice, without and with the best change. It has the failing
/// tests, and the passing tests that the change makes worse.
fn user_impact_table(report: &DrillReport) -> String {
    let regressed = report.best().into_iter().flat_map(|best| &best.regressed);
    let regressed_passing = regressed
        .map(|id| &report.tests[*id])
        .filter(|result| !result.fails());
    let cell = |measurement: &Measurement| {
        let impact = escape(&summary::user_impact(report, measurement));
        let class = status_word(measurement.status);
        format!("<td class=\"{class}\">{impact}</td>")
    };
    let rows: String = report
        .failing_worst_first()
        .chain(regressed_passing)
        .map(|result| {
            let shown = std::iter::once(&result.current).chain(result.with_best_change());
            table_row(result, shown.map(cell))
        })
        .collect();
    if rows.is_empty() {
        return rows;
    }
    let change_heading = match report.best() {
        Some(_) => "<th scope=\"col\">with the change</th>",
        None => "",
    };
    format!(
        "<section><h2>What customers would notice</h2>\n<table class=\"accidents felt\"><thead><tr>\
         <th></th><th scope=\"col\">today</th>{change_heading}</tr></thead>\n\
         <tbody>{rows}</tbody></table></section>\n"
    )
}

/// Returns the table with the metrics of all tests, worst first.
fn results_table(report: &DrillReport) -> String {
    let (mut headings, mut subheadings) = (String::new(), String::new());
    for heading in column_headings(report) {
        let _ = write!(headings, "<th scope=\"col\" colspan=\"3\">{heading}</th>");
        subheadings +=
            "<th scope=\"col\">fail</th><th scope=\"col\">p99</th><th scope=\"col\">bad for</th>";
    }
    let cells = |measurement: &Measurement| {
        let (cell, class) = (Cell::new(measurement), status_word(measurement.status));
        let error_rate = format!("{} {}", cell.symbol, cell.error_rate);
        [error_rate, cell.p99, cell.violation]
            .map(|text| format!("<td class=\"{class}\">{}</td>", escape(&text)))
    };
    let rows: String = report
        .worst_first()
        .map(|(_, result)| table_row(result, result.measurements().flat_map(cells)))
        .collect();
    let legend = inline_code(&legend(&report.slo, report.baseline())).replace('\n', "<br>");
    format!(
        "<section><h2>All accidents</h2>\n<p>{legend}</p>\n<div class=\"scroll\">\
         <table class=\"accidents\"><thead><tr><th></th>{headings}</tr>\n\
         <tr><th></th>{subheadings}</tr></thead>\n<tbody>{rows}</tbody></table></div></section>\n"
    )
}

fn table_row(result: &TestResult, cells: impl Iterator<Item = String>) -> String {
    let (name, cells): (_, String) = (escape(&result.test.id), cells.collect());
    format!("<tr><th scope=\"row\">{name}</th>{cells}</tr>\n")
}

/// Returns the sections that the report shares with the terminal output.
fn notes(report: &DrillReport) -> String {
    let sections = [
        sections::hazards(report),
        sections::causes(report),
        sections::headroom(report),
        sections::min_servers(report),
        sections::assumptions(report, ScenarioKeys::Hidden),
    ];
    let mut html = String::new();
    for Section { title, body } in sections.into_iter().flatten() {
        let (title, body) = (capitalize(&title), inline_code(body.trim_end()));
        let _ = writeln!(
            html,
            "<section><h2>{title}</h2>\n<p class=\"notes\">{body}</p></section>"
        );
    }
    html
}

/// Escapes `text` for HTML, and turns the parts between backticks into `<code>` elements.
fn inline_code(text: &str) -> String {
    let parts = text.split('`').enumerate().map(|(index, part)| {
        if index % 2 == 0 {
            escape(part)
        } else {
            format!("<code>{}</code>", escape(part))
        }
    });
    parts.collect()
}
