//! The HTML report of `lbsim drill`: a chart of the worst problem, the problems and the findings, and
//! an animation of each problem. Everything else is folded.

mod backtest;
mod error_chart;
mod heat_map;

pub use error_chart::ErrorCurve;

use std::fmt::Write;
use std::path::Path;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use lbsim_render::format::facts::Facts;
use lbsim_render::format::style::plain;
use lbsim_render::html::{
    MAX_PAGE_BYTES, MakeAnimation, PLAYER_BYTES, STAGE_START_TAG, escape, wrap_in_document,
};
use lbsim_runner::error::StoreError;
use lbsim_runner::files::write_atomically;
use sim_core::util::time::seconds;

use crate::analysis::{Change, DrillReport, DrillTarget, MAX_LEADING_PROBLEMS, ScenarioBuilder};
use crate::text::diff::DiffLine;
use crate::text::findings::{FindingText, NOTHING_TO_CHANGE};
use crate::text::format::id_or_description;
use crate::text::page::{ANIMATION_NOTE, Featured};
use crate::text::problems::{ProblemText, headline};
use crate::text::sections::Section;
use crate::text::table::{Cell, report_legend};
use crate::text::{CAPACITY_TITLE, Detail, DrillText, summary};

/// How long after the start of the measurement an animation begins to play, in seconds. By then the
/// two configurations visibly differ.
const ANIMATION_OFFSET_S: f64 = 1.0;

/// The content of a drill's HTML report.
pub struct DrillPage<'a> {
    /// The results.
    pub text: DrillText<'a>,
    /// The fleet that was drilled.
    pub target: &'a DrillTarget<'a>,
    /// The TOML text of that scenario.
    pub scenario_toml: &'a str,
}

impl DrillPage<'_> {
    /// Writes the report to `path` atomically. `animate` records the animation of a scenario.
    pub fn write(&self, path: &Path, animate: &MakeAnimation<'_>) -> Result<(), StoreError> {
        let text = DrillText {
            detail: Detail::Verbose,
            ..self.text
        };
        let report = text.report;
        let results = format!(
            "<p class=\"top\"><strong>lbsim drill</strong><span>{}. No real traffic was sent.</span></p>\n\
             {}{}{}{}{}",
            headline(report),
            definition_list(&text.differences()),
            overview(report),
            problems(report),
            heat_map::section(report),
            findings(&text),
        );
        let mut details = fold("All tests", &results_table(report));
        for Section { title, facts } in text.sections() {
            let mut content = definition_list(&facts);
            if title == CAPACITY_TITLE {
                content.extend(report.forecast.evidence.as_ref().map(backtest::figure));
            }
            details += &fold(title, &content);
        }
        let scenario = format!("<pre>{}</pre>", escape(self.scenario_toml.trim_end()));
        details += &fold("The simulated scenario", &scenario);
        let version = env!("CARGO_PKG_VERSION");
        let _ = writeln!(details, "<p class=\"note\">Made with lbsim {version}.</p>");
        let spare_bytes =
            MAX_PAGE_BYTES.saturating_sub(results.len() + details.len() + PLAYER_BYTES);
        let body = results + &self.animations(animate, spare_bytes) + &details;
        let page = wrap_in_document(&self.target.builder.base.name, &body);
        write_atomically(path, |file| file.write_all(page.as_bytes()))
    }

    /// Returns an animation of each leading problem, worst first, until `spare_bytes` are used up.
    fn animations(&self, animate: &MakeAnimation<'_>, mut spare_bytes: usize) -> String {
        let report = self.text.report;
        // The report has room for one animation per test.
        let builder = &self.target.builder;
        let sides = animation_sides(report, builder).remove(0);
        let short = self.target.with_short_faults();
        let mut html = String::new();
        for problem in report.problems().iter().take(MAX_LEADING_PROBLEMS) {
            let result = &report.tests[problem.tests[0]];
            let test = short.tests().find(|it| it.id == result.test.id);
            let Ok(scenario) = builder.build_side_by_side(test.unwrap_or(&result.test), &sides)
            else {
                continue;
            };
            let Some(animation) = animate(&scenario).map(|bytes| STANDARD.encode(bytes)) else {
                continue;
            };
            if animation.len() >= spare_bytes {
                html += "<p class=\"note\">The remaining animations do not fit into this file. \
                         <code>lbsim ui</code> plays them.</p>\n";
                break;
            }
            spare_bytes -= animation.len();

            let caption = match Featured::find(report) {
                Some(featured) if sides.len() > 1 => {
                    format!(
                        "Now, and {}. {ANIMATION_NOTE}",
                        featured.label().to_lowercase()
                    )
                }
                _ => ANIMATION_NOTE.to_owned(),
            };
            let start_s = seconds(scenario.warmup_ns) + ANIMATION_OFFSET_S;
            let _ = write!(
                html,
                "<section hidden><h2>{}</h2>\n<p>{}</p>\n{STAGE_START_TAG} data-from=\"{start_s}\"></div>\
                 <script type=\"text/plain\">{animation}</script></section>\n",
                escape(id_or_description(&result.test)),
                escape(&caption),
            );
        }
        html
    }
}

/// Returns the animations that show a test, each as the configurations that it plays side by side.
///
/// The current configuration and the featured change share one animation if they can be simulated in
/// one scenario. Otherwise each has its own, and the current configuration comes first.
pub fn animation_sides(report: &DrillReport, builder: &ScenarioBuilder<'_>) -> Vec<Vec<Change>> {
    let current = builder.current.clone();
    let Some(featured) = Featured::find(report) else {
        return vec![vec![current]];
    };
    let changed = featured.change().clone();
    // A decision that lbsim cannot simulate has the settings and the name of what precedes it.
    if changed.name == current.name {
        return vec![vec![current]];
    }
    if builder.can_run_beside_current(&changed) {
        vec![vec![current, changed]]
    } else {
        vec![vec![current], vec![changed]]
    }
}

/// Returns the title and the chart of the worst problem, and what was simulated.
fn overview(report: &DrillReport) -> String {
    let setup = definition_list(&summary::setup(report));
    let problems = report.problems();
    let Some(worst) = problems.first() else {
        return format!("<h1>{}</h1>\n{setup}", headline(report));
    };
    let remedy = report.remedy(worst);
    let result = &report.tests[remedy.map_or(worst.tests[0], |(_, effect)| effect.test)];
    let mut curves = vec![("now".to_owned(), ErrorCurve::new(&result.current))];
    match (remedy, &result.with_change) {
        (Some((finding, effect)), _) if !finding.is_selected => {
            curves.push((
                format!("with {}", finding.rule),
                ErrorCurve::new(&effect.after),
            ));
        }
        (_, Some(patched)) => curves.push(("with the patch".to_owned(), ErrorCurve::new(patched))),
        (_, None) => {}
    }
    let text = ProblemText::new(report, worst, Detail::Brief);
    format!(
        "<h1>{}: {}</h1>\n<p class=\"lead\">{}</p>\n{}{setup}",
        escape(&text.title),
        escape(&summary::user_impact(report, &result.current)),
        inline_code(&text.cause.unwrap_or_default()),
        error_chart::figure(&curves),
    )
}

/// Returns the table of the problems. It is empty if there are none.
fn problems(report: &DrillReport) -> String {
    let mut rows = String::new();
    for problem in ProblemText::list(report, Detail::Verbose) {
        let _ = writeln!(
            rows,
            "<tr><th scope=\"row\">{}<small>{}</small></th><td>{}</td><td class=\"{}\">{}</td><td>{}</td></tr>",
            escape(&problem.title),
            inline_code(&problem.details().join("\n")),
            escape(&problem.impact),
            problem.tone.class(),
            problem.result,
            escape(&problem.remedy),
        );
    }
    if rows.is_empty() {
        return rows;
    }
    format!(
        "<section><h2>Problems</h2>\n<div class=\"scroll\"><table class=\"problems\"><thead><tr><td></td>\
         <th scope=\"col\">Impact</th><th scope=\"col\">SLO violation</th><th scope=\"col\">Remedy</th></tr></thead>\n\
         <tbody>{rows}</tbody></table></div></section>\n"
    )
}

/// Returns a section for each finding, and what qualifies the results.
fn findings(text: &DrillText<'_>) -> String {
    let (findings, omitted) = FindingText::list(text.report, text.detail);
    let mut html = String::new();
    if findings.is_empty() {
        let _ = writeln!(html, "<section><h2>{NOTHING_TO_CHANGE}</h2></section>");
    }
    for finding in findings {
        let _ = writeln!(html, "<section><h2>{}</h2>", escape(&finding.title));
        for step in finding.steps {
            if !step.instruction.is_empty() {
                let _ = writeln!(html, "<p>{}</p>", inline_code(&step.instruction));
            }
            let lines: String = step.lines.iter().map(diff_line).collect();
            let _ = writeln!(html, "<pre class=\"diff\">{lines}</pre>");
        }
        html += &(definition_list(&finding.facts) + "</section>\n");
    }
    let closing = definition_list(&text.closing_facts(&omitted));
    format!("{html}<section>{closing}</section>\n")
}

fn diff_line(line: &DiffLine) -> String {
    let element = match line {
        DiffLine::Header(_) => "span",
        DiffLine::Removed(_) => "del",
        DiffLine::Added(_) => "ins",
    };
    format!("<{element}>{}</{element}>\n", escape(&line.to_string()))
}

/// Returns the table with the results of all tests, worst first.
fn results_table(report: &DrillReport) -> String {
    let (mut headings, mut subheadings) = (String::new(), String::new());
    let names = ["Now", "With the patch"];
    for name in names
        .iter()
        .take(report.tests.baseline.measurements().count())
    {
        let _ = write!(headings, "<th scope=\"colgroup\" colspan=\"3\">{name}</th>");
        for column in ["Result", "Errors", "p99"] {
            let _ = write!(subheadings, "<th scope=\"col\">{column}</th>");
        }
    }
    let mut rows = String::new();
    for (_, result) in report.worst_first() {
        let (id, description) = (escape(&result.test.id), escape(&result.test.description));
        let _ = write!(
            rows,
            "<tr><th scope=\"row\"><code>{id}</code></th><td>{description}</td>"
        );
        for measurement in result.measurements() {
            let cell = Cell::new(result.test.verdict, measurement, &report.slo);
            let class = cell.tone.class();
            for text in [&cell.result, &cell.error_rate, &cell.p99] {
                let _ = write!(rows, "<td class=\"{class}\">{}</td>", escape(text));
            }
        }
        rows += "</tr>\n";
    }
    let legend = inline_code(&report_legend(report).join("\n"));
    format!(
        "<div class=\"scroll\"><table class=\"tests\"><thead>\
         <tr><td></td><td></td>{headings}</tr>\n<tr><th scope=\"col\">Test</th>\
         <th scope=\"col\">Description</th>{subheadings}</tr></thead>\n<tbody>{rows}</tbody>\
         </table></div>\n<p class=\"note\">{legend}</p>\n"
    )
}

/// Returns `content` below a title that shows it on a click.
fn fold(title: &str, content: &str) -> String {
    format!("<details><summary>{title}</summary>\n{content}</details>\n")
}

fn definition_list(facts: &Facts) -> String {
    if facts.is_empty() {
        return String::new();
    }
    let mut html = "<dl class=\"facts\">".to_owned();
    for (label, text) in facts.iter() {
        let (label, text) = (escape(label), inline_code(&plain(text)));
        let _ = write!(html, "<dt>{label}</dt><dd>{text}</dd>");
    }
    html + "</dl>\n"
}

/// Escapes `text` for HTML, keeps its line breaks, and turns the parts between backticks into
/// `<code>` elements.
pub(super) fn inline_code(text: &str) -> String {
    let parts = text.split('`').enumerate().map(|(index, part)| {
        if index % 2 == 0 {
            escape(part)
        } else {
            format!("<code>{}</code>", escape(part))
        }
    });
    parts.collect::<String>().replace('\n', "<br>")
}
