//! Writes the reports of `--html`: self-contained pages that can be read without lbsim.
//!
//! Sentences and tables are rendered here and need no script. Charts are embedded as JSON, which
//! `report.js` draws. Animations are embedded as compressed data for the player in `player/`.

pub mod bundle;
mod context;
pub mod figures;
mod ranking_table;
mod service_tables;
mod sweep_table;

use std::path::Path;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use lbsim_analysis::comparison::{
    Grade, POLICY_KEY, RankingMetric, compare, comparison_key, rank_all_settings,
};
use lbsim_runner::error::{StoreError, io_error};
use lbsim_runner::files::{check_replaceable, create_temporary, write_atomically};
use lbsim_runner::results::Results;
use lbsim_runner::tables::{write_points_csv, write_runs_csv};
use lbsim_study::Study;

use self::bundle::{PLAYER_ASSETS, content_security_policy, inline_assets};
use self::context::ReportContext;
use crate::error::CliError;
use crate::format::facts::Facts;
use crate::format::number::pluralize;
use crate::format::{shell_quote, style};
use crate::text;
use crate::text::lower_bound;

/// The largest CSV table that is embedded in a report, in bytes.
const MAX_CSV_BYTES: usize = 300_000;

/// The size in bytes up to which animations are added to a report. A file of this size can be sent
/// by email, and opens without delay.
pub const MAX_PAGE_BYTES: usize = 1_000_000;

/// The approximate size of the styles and scripts of a report with an animation, in bytes.
pub const PLAYER_BYTES: usize = 100_000;

/// The start of every report. An existing file is replaced only if it starts with this too.
const DOCTYPE: &str = "<!doctype html>";

/// The start of the element in which `report.js` plays an animation.
pub const STAGE_START_TAG: &str = "<div class=\"stage\"";

const PLAYER_SCRIPTS: &str = "<script src=\"picture.js\"></script>\n<script src=\"cluster.js\"></script>\n\
    <script src=\"timeline.js\"></script>\n<script src=\"animation.js\"></script>\n";

/// Simulates a scenario and returns its gzip-compressed animation, or `None` if that is impossible.
pub type MakeAnimation<'a> = dyn Fn(&Study) -> Option<Vec<u8>> + 'a;

/// The name of an alternative, with the CSS class that gives it its color throughout the report.
struct ColoredName<'c> {
    name: &'c str,
    class: String,
}

/// Checks that a report can be written to `file`, and creates its directory. Call this before the
/// simulation, so that a wrong path does not waste it.
pub fn prepare_output(file: &Path) -> Result<(), CliError> {
    check_replaceable(file, DOCTYPE)?;
    let directory = file.parent().unwrap_or(Path::new(""));
    std::fs::create_dir_all(directory).map_err(io_error("write", file))?;
    Ok(create_temporary(file).map(drop)?)
}

/// Writes the report of a scenario or a sweep to `file`, atomically.
///
/// `notes` explains the results. `by` is the key to compare, as in
/// [`comparison_key`]. Without `make_animation`, the report has no animation.
pub fn write_report(
    file: &Path,
    results: &Results,
    notes: &Facts,
    ranked_on: RankingMetric,
    by: Option<&str>,
    make_animation: Option<&MakeAnimation<'_>>,
) -> Result<(), StoreError> {
    let by = comparison_key(results, by).unwrap_or(POLICY_KEY);
    let context = ReportContext {
        results,
        notes,
        ranked_on,
    };
    let page = render_page(&context, by, make_animation);
    write_atomically(file, |file| file.write_all(page.as_bytes()))
}

fn render_page(
    context: &ReportContext<'_>,
    by: &str,
    make_animation: Option<&MakeAnimation<'_>>,
) -> String {
    let comparison = &rank_all_settings(context.results, by, context.ranked_on);
    let mut figures = figures::line_chart(context, comparison);
    // The alternatives, best first.
    let mut names = Vec::new();
    if let [setting] = &comparison.settings[..] {
        let graded = setting.graded();
        let alternatives: Vec<_> = graded.iter().map(|(alternative, _)| *alternative).collect();
        names.extend(graded.iter().map(|(alternative, grade)| ColoredName {
            name: &alternative.name,
            class: grade_class(*grade).to_owned(),
        }));
        let bound =
            lower_bound::for_setting(&comparison.settings[0], by, comparison.ranked_on.metric);
        figures += &ranking_table::table(context, &graded, by, bound);
        figures += &figures::latency_distributions(&alternatives, bound);
        figures += &figures::timeline(context, &alternatives);
        figures += &service_tables::section(context.results);
    } else {
        let best_first = comparison.names_best_first().into_iter().enumerate();
        names.extend(best_first.map(|(index, name)| ColoredName {
            name,
            class: format!("c{index}"),
        }));
        figures += &sweep_table::table(context, comparison, &names);
    }
    let top = format!(
        "{}\n{}\n{figures}{}",
        overview(context),
        headline(context, by, &names),
        notes_section(context)
    );
    let bottom = inputs_section(context) + &reproduction_section(context) + &csv_section(context);
    let free_bytes = MAX_PAGE_BYTES.saturating_sub(top.len() + bottom.len());
    let animation = make_animation.map_or_else(String::new, |make_animation| {
        animation_section(context, make_animation, &names, free_bytes)
    });
    wrap_in_document(&context.results.name, &(top + &animation + &bottom))
}

/// Wraps `body` in a complete document with inline styles and scripts. Its content security policy
/// lets it load and run nothing else. The player is included only if `body` has an animation.
pub fn wrap_in_document(title: &str, body: &str) -> String {
    let title = escape(title);
    let player = if body.contains(STAGE_START_TAG) {
        PLAYER_SCRIPTS
    } else {
        ""
    };
    let document = format!(
        "<meta name=\"viewport\" content=\"width=device-width, initial-scale=1\">\n\
         <title>{title}: lbsim report</title>\n<link rel=\"stylesheet\" href=\"animation.css\">\n\
         <style>{}</style>\n</head>\n<body><main>\n{body}</main>\n\
         {player}<script>{}</script>\n</body></html>\n",
        include_str!("report.css"),
        include_str!("report.js"),
    );
    let document = inline_assets(&document, &PLAYER_ASSETS);
    let policy = content_security_policy(&document);
    format!(
        "{DOCTYPE}\n<html lang=\"en\">\n<head>\n<meta charset=\"utf-8\">\n\
         <meta http-equiv=\"Content-Security-Policy\" content=\"{policy}\">\n{document}"
    )
}

/// Renders an animation of the worst and the best policy side by side, or a note if the animation
/// does not fit into `free_bytes`.
fn animation_section(
    context: &ReportContext<'_>,
    make_animation: &MakeAnimation<'_>,
    best_first: &[ColoredName<'_>],
    free_bytes: usize,
) -> String {
    let sides = match best_first {
        [best, .., worst] => vec![worst, best],
        single => single.iter().collect(),
    };
    let policies = sides
        .into_iter()
        .filter_map(|side| context.point_of(side.name))
        .map(|point| point.config().clone())
        .collect();
    let mut scenario = Study::clone(&context.results.points[0].scenario);
    scenario.policies = policies;
    let animation = make_animation(&scenario);
    let base64 = animation.map(|animation| STANDARD.encode(animation));
    match base64.filter(|base64| base64.len() + PLAYER_BYTES < free_bytes) {
        Some(base64) => format!(
            "<section hidden><h2>Animation</h2>\n<p>This is the first replication. Each square is a request on a server.</p>\n\
             {STAGE_START_TAG}></div><script type=\"text/plain\">{base64}</script></section>\n"
        ),
        None => "<p class=\"note\">The animation of this run is too large for a report. Use <code>lbsim ui</code> to play it.</p>\n"
            .to_owned(),
    }
}

/// Renders the line above the title: the name, what was simulated, and the number of runs.
fn overview(context: &ReportContext<'_>) -> String {
    let results = context.results;
    let scenarios: Vec<_> = (results.points.iter())
        .map(|point| &point.scenario.model)
        .collect();
    let parts = [
        format!("<strong>{}</strong>", escape(&results.name)),
        escape(&text::scenario::common_setup(&scenarios)),
        pluralize(results.runs().count() as u64, "simulation run"),
    ];
    let spans = parts.iter().map(|part| format!("<span>{part}</span>"));
    format!("<p class=\"top\">{}</p>", spans.collect::<String>())
}

/// Renders the conclusion that the command also prints. Its result becomes the title.
fn headline(context: &ReportContext<'_>, by: &str, names: &[ColoredName<'_>]) -> String {
    let conclusion = match compare(context.results, by, context.ranked_on) {
        Ok(comparison) => text::comparison::conclude(&comparison),
        Err(_) => text::run::conclude(context.results, context.ranked_on),
    };
    format!(
        "<h1>{}</h1>\n<p class=\"lead\">{}</p>",
        colorize(conclusion.result.trim_end_matches('.'), names),
        with_code_spans(&colorize(&conclusion.caveats.join(" "), names))
    )
}

/// Replaces each pair of backticks in escaped text with a `code` element.
fn with_code_spans(escaped: &str) -> String {
    let parts = escaped.split('`').enumerate();
    let parts = parts.map(|(index, part)| match index % 2 {
        0 => part.to_owned(),
        _ => format!("<code>{part}</code>"),
    });
    parts.collect()
}

/// Escapes `text`, and highlights each word that is the name of an alternative in its color.
fn colorize(text: &str, names: &[ColoredName<'_>]) -> String {
    let is_separator = |c: char| !c.is_alphanumeric() && !"_-.".contains(c);
    let pieces = text.split_inclusive(is_separator).map(|piece| {
        let word = piece.trim_end_matches(is_separator);
        let (word, separator) = (escape(word), escape(&piece[word.len()..]));
        match names.iter().find(|colored| colored.name == word) {
            Some(ColoredName { class, .. }) => {
                format!("<b class=\"{class}\">{word}</b>{separator}")
            }
            None => word + &separator,
        }
    });
    pieces.collect()
}

fn notes_section(context: &ReportContext<'_>) -> String {
    if context.notes.is_empty() {
        return String::new();
    }
    let rows = context.notes.iter().map(|(label, text)| {
        let text = with_code_spans(&escape(&style::plain(text)));
        format!("<dt>{}</dt><dd>{text}</dd>", escape(label))
    });
    let rows = rows.collect::<String>();
    format!("<section><h2>Findings</h2>\n<dl class=\"notes\">{rows}</dl></section>\n")
}

/// Renders the text of the scenario file and, if there is one, of the sweep file.
fn inputs_section(context: &ReportContext<'_>) -> String {
    let Results { name, inputs, .. } = context.results;
    let listing = |file_name: &str, text: &str| {
        format!(
            "<h3><code>{}</code></h3>\n<pre>{}</pre>\n",
            escape(file_name),
            escape(text.trim_end())
        )
    };
    let file_name = format!("{name}.toml");
    let listings = match &inputs.sweep {
        Some(sweep) => {
            let table = sweep.parse::<toml::Table>().unwrap_or_default();
            let base = table.get("base").and_then(toml::Value::as_str);
            listing(&file_name, sweep) + &listing(base.unwrap_or_default(), &inputs.scenario)
        }
        None => listing(&file_name, &inputs.scenario),
    };
    format!("<section><h2>Study</h2>\n{listings}</section>\n")
}

/// Renders the version, the seed and the command that reproduce the results.
fn reproduction_section(context: &ReportContext<'_>) -> String {
    let Results {
        name,
        inputs,
        points,
        ..
    } = context.results;
    let overrides = inputs
        .overrides
        .iter()
        .map(|(key, value)| format!(" --set {}", shell_quote(&format!("{key}={value}"))));
    let overrides = overrides.collect::<String>();
    let command = if inputs.sweep.is_some() {
        format!("lbsim sweep {name}.toml{overrides} --out out/{name} --html report.html")
    } else {
        format!("lbsim run {name}.toml{overrides} --html report.html")
    };
    let rows = [
        ("Version", format!("lbsim {}", env!("CARGO_PKG_VERSION"))),
        ("Seed", points[0].scenario.seed.to_string()),
        ("Command", format!("<code>{}</code>", escape(&command))),
    ];
    let rows = rows
        .iter()
        .map(|(name, text)| format!("<dt>{name}</dt><dd>{text}</dd>\n"));
    format!(
        "<section><h2>Reproduce these results</h2>\n<dl>{}</dl>\n\
         <p class=\"note\">The simulation is deterministic: with the files above, this command gives the same results on any machine.</p></section>\n",
        rows.collect::<String>()
    )
}

/// Renders all metrics as CSV: `points.csv` for a sweep, and `runs.csv` for a scenario.
fn csv_section(context: &ReportContext<'_>) -> String {
    let mut csv = Vec::new();
    let (name, written) = match context.scenario() {
        None => ("points.csv", write_points_csv(context.results, &mut csv)),
        Some(_) => ("runs.csv", write_runs_csv(context.results, &mut csv)),
    };
    written.expect("writing to a Vec cannot fail");
    let content = if csv.len() <= MAX_CSV_BYTES {
        format!("<pre>{}</pre>", escape(&String::from_utf8_lossy(&csv)))
    } else {
        format!("<p>The data is too large for a report. See {name} in the results directory.</p>")
    };
    format!("<details><summary>All metrics ({name})</summary>{content}</details>\n")
}

/// Returns the class in `report.css` that colors an alternative of this grade.
const fn grade_class(grade: Grade) -> &'static str {
    match grade {
        Grade::Good => "good",
        Grade::Fair => "other",
        Grade::Bad => "bad",
    }
}

/// Escapes text for use in an HTML element or a double-quoted attribute.
pub fn escape(text: &str) -> String {
    text.replace('&', "&amp;")
        .replace('<', "&lt;")
        .replace('>', "&gt;")
        .replace('"', "&quot;")
}
