//! `--html`: results as a page in one file, for people without lbsim.

pub mod bundle;
mod drill;
mod figures; // the numbers of what the page draws
mod policies; // a row for each policy, with its latencies
mod settings; // a row for each setting of a sweep
mod subject; // what the page is about // accidents, and what helps

use std::path::Path;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bench_harness::error::{StoreError, failed};
use bench_harness::files::{begin, check_replaceable, write_whole};
use bench_harness::folder::{points_csv, runs_csv};
use sim_core::base::time::show;
use sim_core::config::Scenario;
use sim_core::report::MetricId;
use sim_core::report::Results;
use sim_core::report::stability::FAILED_LEAST;

use self::bundle::{PLAYER_ASSETS, content_security_policy, inline_assets};
pub use self::drill::write_drill;
use self::subject::Subject;
use crate::error::CliError;
use crate::format::number::{self, count, counted};
use crate::text::comparison as comparison_text;
use crate::text::run as summary;
use lbsim_analysis::comparison::{
    Alternative, Comparison, Grade, POLICY_KEY, RankingMetric, Setting, Standing, compare,
    comparison_key, rank_all_settings,
};

/// The share of requests with an answer.
const ANSWERED: MetricId = MetricId::SuccessRate;
/// Longest table of numbers that becomes part of the page [bytes].
const NUMBERS_MAX: usize = 300_000;

/// Largest page [bytes]: mail servers take it, and browsers show it at once.
const PAGE_MAX: usize = 1_000_000;
/// Of that, for styles and scripts.
const PLAYER: usize = 70_000;

const START: &str = "<!doctype html>";

const STAGE: &str = "<div class=\"stage\"";
const SCRIPTS: &str =
    "<script src=\"picture.js\"></script>\n<script src=\"animation.js\"></script>\n";

/// Makes the film of a scenario, packed with gzip; `None` if there can be none.
type MakeFilm<'a> = dyn Fn(&Scenario) -> Option<Vec<u8>> + 'a;

/// The alternatives of the only setting, in the order of the rows, with their classes.
type Ordered<'c> = Vec<(&'c Alternative<'c>, &'static str)>;
/// Names of alternatives, the best first, with the classes of their colours.
type Names<'c> = Vec<(&'c str, String)>;

/// Checks, before anything is simulated, that the page can be written. It replaces other pages only.
pub fn check(file: &Path) -> Result<(), CliError> {
    check_replaceable(file, START)?;
    let folder = file.parent().unwrap_or(Path::new(""));
    std::fs::create_dir_all(folder).map_err(failed("write", file))?;
    Ok(begin(file).map(drop)?)
}

/// Writes the page: whole, or not at all. The judge and the key to compare are those of `lbsim compare`.
pub fn write(
    file: &Path,
    results: &Results,
    notes: &str,
    judge: RankingMetric,
    by: Option<&str>,
    film: Option<&MakeFilm<'_>>,
) -> Result<(), StoreError> {
    let by = comparison_key(results, by).unwrap_or(POLICY_KEY);
    let page = page(&Subject::new(results, notes, judge), by, film);
    write_whole(file, |file| file.write_all(page.as_bytes()))
}

fn page(subject: &Subject<'_>, by: &str, make_film: Option<&MakeFilm<'_>>) -> String {
    let comparison = &rank_all_settings(subject.results, by, subject.judge);
    let lines = figures::lines(subject, comparison);
    let (names, figures): (Names, _) = if let [setting] = &comparison.settings[..] {
        let ordered = ordered(setting);
        let names = ordered
            .iter()
            .map(|(other, class)| (&other.name[..], (*class).to_owned()));
        let table = policies::table(subject, &ordered, by);
        let (shapes, time) = (figures::shapes(&ordered), figures::time(subject, &ordered));
        (names.collect(), [lines, table, shapes, time].concat())
    } else {
        let names = comparison.names_best_first().into_iter().enumerate();
        let names = names
            .map(|(line, name)| (name, format!("c{line}")))
            .collect();
        let table = settings::table(subject, comparison, &names);
        (names, lines + &table)
    };
    let answer = answer(subject, comparison, &names);
    let head = format!("{}\n{answer}\n{}{figures}", about(subject), notes(subject));
    let rest = [files, made_with, numbers]
        .map(|part| part(subject))
        .concat();
    let room = PAGE_MAX.saturating_sub(head.len() + rest.len());
    let film = make_film.map_or_else(String::new, |make| film(subject, make, &names, room));
    document(&subject.results.name, &(head + &film + &rest))
}

/// The page with its styles and scripts. It can load and run nothing else.
fn document(name: &str, body: &str) -> String {
    let name = escape(name);
    let player = if body.contains(STAGE) { SCRIPTS } else { "" };
    let document = format!(
        "<meta name=\"viewport\" content=\"width=device-width, initial-scale=1\">\n\
         <title>{name}: lbsim report</title>\n<link rel=\"stylesheet\" href=\"animation.css\">\n\
         <style>{}</style>\n</head>\n<body><main>\n{body}</main>\n\
         {player}<script>{}</script>\n</body></html>\n",
        include_str!("report.css"),
        include_str!("report.js"),
    );
    let document = inline_assets(&document, &PLAYER_ASSETS);
    let policy = content_security_policy(&document);
    format!(
        "{START}\n<html lang=\"en\">\n<head>\n<meta charset=\"utf-8\">\n\
         <meta http-equiv=\"Content-Security-Policy\" content=\"{policy}\">\n{document}"
    )
}

/// The best policy beside the one that is furthest from it, on the same requests.
fn film(subject: &Subject<'_>, make: &MakeFilm<'_>, names: &Names<'_>, room: usize) -> String {
    let points = &subject.results.points;
    let (first, last) = (names[0].0, names[names.len() - 1].0);
    let sides = if names.len() > 1 {
        vec![last, first]
    } else {
        vec![first]
    };
    let side = |side: &str| points.iter().find(|point| point.policy == side);
    let policies = sides
        .into_iter()
        .filter_map(side)
        .map(|point| point.config().clone())
        .collect();
    let film = make(&Scenario {
        policies,
        ..Scenario::clone(&points[0].scenario)
    });
    let film = film.map(|film| STANDARD.encode(film));
    match film.filter(|film| film.len() + PLAYER < room) {
        Some(film) => format!(
            "<section hidden><h2>The run as a film</h2>\n<p>Replication 0. Each square is a request at a server.</p>\n\
             {STAGE}></div><script type=\"text/plain\">{film}</script></section>\n"
        ),
        None => "<p class=\"note\">The film of this run is too long for a page: <code>lbsim ui</code> plays it.</p>\n"
            .to_owned(),
    }
}

fn about(subject: &Subject<'_>) -> String {
    let results = subject.results;
    let mut texts = vec![format!("<strong>{}</strong>", escape(&results.name))];
    if let Some(scenario) = subject.scenario() {
        let Scenario {
            nodes,
            duration_ns,
            policies,
            ..
        } = scenario;
        let servers = counted(scenario.configured_count().into(), "server");
        let nodes = counted(nodes.count.into(), "load balancer");
        let rate = scenario.offered_per_s().map_or_else(String::new, |rate| {
            let load = 100.0 * rate / scenario.capacity_per_s();
            format!(
                "{} requests/s ({load:.0} % of the capacity), ",
                count(rate.round())
            )
        });
        texts.push(format!("{servers}, {nodes}, {rate}{}", show(*duration_ns)));
        if policies.len() > 1 {
            let runs = counted(results.replications() as u64, "run");
            texts.push(format!(
                "{} policies, the same requests, {runs} each",
                policies.len()
            ));
        }
    } else {
        let [points, runs] = [
            (results.points.len(), "point"),
            (results.runs().count(), "run"),
        ]
        .map(|(count, noun)| counted(count as u64, noun));
        texts.push(format!("{points}, {runs}"));
    }
    let texts = texts.iter().map(|text| format!("<span>{text}</span>"));
    format!("<p class=\"top\">{}</p>", texts.collect::<String>())
}

/// The sentence with which the command begins on the terminal. Its first part is the title.
fn answer(subject: &Subject<'_>, comparison: &Comparison<'_>, names: &Names<'_>) -> String {
    let Ok(compared) = compare(subject.results, &comparison.by, subject.judge) else {
        // There is one policy.
        let answer = summary::answer(subject.results, subject.judge);
        return format!("<h1>{}</h1>", coloured(answer.trim_end(), names));
    };
    let clauses = comparison_text::headline_clauses(&compared);
    let (judge, title, rest) = (
        subject.judge.metric.name,
        &clauses[0],
        &clauses[1..].join("; "),
    );
    let best = match &comparison.settings[..] {
        [setting] if setting.capacity_curve().is_none() => figures(subject, setting.ranked()[0]),
        _ => String::new(),
    };
    let rest = if rest.is_empty() {
        rest.to_owned()
    } else {
        format!(": {}", coloured(rest, names))
    };
    format!(
        "<h1>{}{}</h1>\n<p class=\"lead\"><code>{judge}</code>{rest}</p>",
        coloured(title, names),
        escape(&best)
    )
}

/// How well the best alternative does: first how many requests get no answer, then the judge if it can be compared.
fn figures(subject: &Subject<'_>, best: &Alternative<'_>) -> String {
    let metric = subject.judge.metric;
    let answered = best
        .point
        .mean(ANSWERED)
        .filter(|_| metric.name != ANSWERED.name());
    let failed = answered
        .map(|answered| 1.0 - answered)
        .filter(|failed| *failed > FAILED_LEAST);
    let failed = failed.map(|failed| format!("{} get no answer", number::percent(failed, failed)));
    let judged = best
        .estimate
        .filter(|_| best.standing == Standing::Best)
        .map(|estimate| {
            let [mean, _] = policies::value(subject, metric, estimate);
            let others = if failed.is_some() && metric.unit == "ms" {
                "of the others "
            } else {
                ""
            };
            format!("{others}{} {mean}", policies::meaning(metric))
        });
    let figures: Vec<String> = failed.into_iter().chain(judged).collect();
    if figures.is_empty() {
        String::new()
    } else {
        format!(": {}", figures.join(", "))
    }
}

/// The text with the names of alternatives in their colours.
fn coloured(text: &str, names: &Names<'_>) -> String {
    let is_part = |letter: char| letter.is_alphanumeric() || "_-.".contains(letter);
    let words = text.split_inclusive(|letter| !is_part(letter)).map(|word| {
        let name = word.trim_end_matches(|letter| !is_part(letter));
        let (name, rest) = (escape(name), escape(&word[name.len()..]));
        match names.iter().find(|(known, _)| *known == name) {
            Some((_, class)) => format!("<b class=\"{class}\">{name}</b>{rest}"),
            None => name + &rest,
        }
    });
    words.collect()
}

fn notes(subject: &Subject<'_>) -> String {
    let notes = subject.notes.trim_end();
    if notes.is_empty() {
        return String::new();
    }
    format!(
        "<section><h2>Why, and what helps</h2>\n<p class=\"notes\">{}</p></section>\n",
        escape(notes)
    )
}

fn files(subject: &Subject<'_>) -> String {
    let Results { name, inputs, .. } = subject.results;
    let file = |name: &str, text: &str| {
        format!(
            "<h3><code>{}</code></h3>\n<pre>{}</pre>\n",
            escape(name),
            escape(text.trim_end())
        )
    };
    let own = format!("{name}.toml");
    let files = match &inputs.sweep {
        Some(sweep) => {
            let base = sweep.parse::<toml::Table>().unwrap_or_default();
            let base = base
                .get("base")
                .and_then(toml::Value::as_str)
                .unwrap_or_default();
            file(&own, sweep) + &file(base, &inputs.scenario)
        }
        None => file(&own, &inputs.scenario),
    };
    format!("<section><h2>Scenario</h2>\n{files}</section>\n")
}

/// Version, seed, and the command that gives the same results.
fn made_with(subject: &Subject<'_>) -> String {
    let Results {
        name,
        inputs,
        points,
        ..
    } = subject.results;
    let overrides = inputs
        .overrides
        .iter()
        .map(|(key, value)| format!(" --set {}", quoted(&format!("{key}={value}"))));
    let overrides = overrides.collect::<String>();
    let command = if inputs.sweep.is_some() {
        format!("lbsim sweep {name}.toml{overrides} --out out/{name} --html report.html")
    } else {
        format!("lbsim run {name}.toml{overrides} --html report.html")
    };
    let rows = [
        ("Program", format!("lbsim {}", env!("CARGO_PKG_VERSION"))),
        ("Seed", points[0].scenario.seed.to_string()),
        ("Command", format!("<code>{}</code>", escape(&command))),
    ];
    let rows = rows
        .iter()
        .map(|(name, text)| format!("<dt>{name}</dt><dd>{text}</dd>\n"));
    format!(
        "<section><h2>Made with</h2>\n<dl>{}</dl>\n\
         <p class=\"note\">With the files above, the command gives the same numbers on any computer.</p></section>\n",
        rows.collect::<String>()
    )
}

/// An argument as a shell reads it.
fn quoted(argument: &str) -> String {
    let is_plain = |letter: char| letter.is_ascii_alphanumeric() || "_-.,:/=%+@".contains(letter);
    if argument.chars().all(is_plain) {
        return argument.to_owned();
    }
    format!("'{}'", argument.replace('\'', "'\\''"))
}

/// The table that has all numbers: of a sweep its points, else the runs.
fn numbers(subject: &Subject<'_>) -> String {
    let mut text = Vec::new();
    let (name, written) = match subject.scenario() {
        None => ("points.csv", points_csv(subject.results, &mut text)),
        Some(_) => ("runs.csv", runs_csv(subject.results, &mut text)),
    };
    written.expect("memory takes it");
    let content = if text.len() <= NUMBERS_MAX {
        format!("<pre>{}</pre>", escape(&String::from_utf8_lossy(&text)))
    } else {
        format!("<p>They are too many for this page: see {name} in the folder of the results.</p>")
    };
    format!("<details><summary>Numbers as CSV: {name}</summary>{content}</details>\n")
}

/// Returns the alternatives of a setting in the order of the table's rows, with their CSS classes.
fn ordered<'c>(setting: &'c Setting<'_>) -> Ordered<'c> {
    let class = |grade| match grade {
        Grade::Good => "good",
        Grade::Fair => "other",
        Grade::Bad => "bad",
    };
    let graded = setting.graded().into_iter();
    graded
        .map(|(alternative, grade)| (alternative, class(grade)))
        .collect()
}

/// Text as HTML shows it, also inside quotes.
fn escape(text: &str) -> String {
    let pairs = [
        ("&", "&amp;"),
        ("<", "&lt;"),
        (">", "&gt;"),
        ("\"", "&quot;"),
    ];
    pairs
        .iter()
        .fold(text.to_owned(), |text, (letter, entity)| {
            text.replace(letter, entity)
        })
}

fn short(text: &str) -> String {
    const MOST: usize = 28;
    if text.chars().count() <= MOST {
        return text.to_owned();
    }
    text.chars().take(MOST - 1).chain(['…']).collect()
}
