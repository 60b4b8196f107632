//! The answer of a drill on the terminal.

use std::cmp::Ordering::{Equal, Greater, Less};
use std::fmt::Write;

use comfy_table::{LineStyle, Table, TableStyle};
use lbsim_analysis::run::MIN_NOTABLE_CHANGE;
use sim_core::base::time::seconds;
use sim_core::config::{FRONT, FaultKind, PolicyConfig, Scenario};
use sim_core::document::units::format_duration;
use sim_core::report::MetricId;
use sim_core::report::Point;

use super::against::Difference;
use super::assumed::Guess;
use super::changes::Change;
use super::fewest::{Fewest, Found, Unknown};
use super::judge::{self, Mark, Objective, Row, failed, share};
use super::reserve::{Amount, Curve, Reserve};
use super::safety::{Hazard, Risk};
use super::search::{self, Drill, Help};
use super::summary::{self, Step};
use crate::format::number::{counted, rounded};
use crate::text::run::describe_session_moves;
use crate::text::tiers;
use lbsim_analysis::comparison::default_latency_metric;

/// Most accidents that are named.
const NAMES_MAX: usize = 4;

impl Mark {
    pub const fn sign(self) -> &'static str {
        match self {
            Self::Holds => "✓",
            Self::Briefly => "~",
            Self::Breaks => "✗",
        }
    }
}

pub fn text(drill: &Drill) -> String {
    let guessed = careful(drill.guesses.iter().map(|(guess, _)| guess));
    let mut text = format!("{}{guessed}", summary::text(drill));
    let _ = writeln!(
        text,
        "\n{}\n{}",
        accidents(drill).trim_fmt(),
        legend(&drill.objective, &drill.rows[0].points[0])
    );
    for paragraph in [
        lines(drill),
        others(drill),
        not_recommended(drill),
        causes(drill),
        forgotten(drill),
        reserves(drill),
        servers(drill),
        guesses(drill, true),
    ] {
        if !paragraph.is_empty() {
            let _ = write!(text, "\n{paragraph}");
        }
    }
    text
}

/// What is worse in the new fleet, and what better. `names` are those of both, the old one first.
pub fn differences(
    names: &[String; 2],
    objective: &Objective,
    differences: &[Difference],
) -> String {
    let [old, new] = names;
    let broken = |side: usize| differences.iter().filter(|own| own.breaks()[side]).count();
    let mut text = format!(
        "{new} breaks the objective in {} of {}, {old} in {}.\n",
        broken(1),
        counted(differences.len() as u64, "accident"),
        broken(0)
    );
    let own = [
        "must do no harm".to_owned(),
        format!("breaks the objective, and not in {old}"),
    ];
    for (why, must_hold) in own.into_iter().zip([true, false]) {
        let failed = differences
            .iter()
            .filter(|own| own.fails() && own.must_hold == must_hold);
        let failed: Vec<&str> = failed.map(|own| own.accident.as_str()).collect();
        if !failed.is_empty() {
            let _ = writeln!(text, "FAIL  {why}: {}", failed.join("; "));
        }
    }
    let mut table = table(names.iter().cloned());
    let titles = [
        ("worse", Some(Greater)),
        ("neither better nor worse on the whole", Some(Equal)),
        ("better", Some(Less)),
        ("only in one of them", None),
    ];
    for (title, order) in titles {
        let own = differences
            .iter()
            .filter(|own| own.order() == order && own.matters());
        for (
            number,
            Difference {
                accident, points, ..
            },
        ) in own.enumerate()
        {
            if number == 0 {
                table.add_row([title]);
            }
            let cells = points.iter().map(|point| {
                point
                    .as_ref()
                    .map_or_else(String::new, |point| cell(objective, point))
            });
            table.add_row(std::iter::once(format!("  {accident}")).chain(cells));
        }
    }
    if table.is_empty() {
        return text + "No accident is better or worse.\n";
    }
    let point = differences.iter().find_map(|own| own.points[0].as_ref());
    let legend = point
        .map(|point| legend(objective, point))
        .unwrap_or_default();
    let _ = writeln!(text, "\n{}\n{legend}", table.trim_fmt());
    text
}

/// `It cures 2 of the 3 accidents that break the objective, and makes no passing test fail.`: the best line.
pub fn verdict(drill: &Drill) -> String {
    let broken = drill.broken(0).len();
    let all = format!("{broken} accidents that break the objective");
    let Some(best) = drill.help.first() else {
        let tried = match drill.tried.len() {
            0 => "No change of the configuration is known that could help".to_owned(),
            1 => "The change of the configuration that was tried does not help without harm"
                .to_owned(),
            tried => format!("None of {tried} changes of the configuration helps without harm"),
        };
        let others = if broken > 1 {
            format!(" in the {all}")
        } else {
            String::new()
        };
        return format!("{tried}{others}.");
    };
    let of_all = |count: usize| match count {
        _ if broken == 1 => "the only accident that breaks the objective".to_owned(),
        count if count == broken => format!("all {all}"),
        count => format!("{count} of the {all}"),
    };
    let helps = match (best.cured.len(), best.eased.len()) {
        (0, eased) => format!("eases {}", of_all(eased)),
        (cured, 0) => format!("cures {}", of_all(cured)),
        (cured, eased) => format!("cures {} and eases {eased}", of_all(cured)),
    };
    let lowers = |reserve: &Reserve| {
        reserve
            .curves
            .get(1)
            .is_some_and(|with| with.holds < reserve.curves[0].holds)
    };
    let costs = match &best.costs[..] {
        [] if drill.reserves.iter().any(lowers) => ", but less reserve is left".to_owned(),
        [] => ", and makes no passing test fail".to_owned(),
        rows if rows.len() > 2 => format!(", but makes {} worse", rows.len()),
        rows => {
            let worse: Vec<String> = rows
                .iter()
                .map(|row| changed(drill, *row, 1, 1.0))
                .collect();
            format!(", but makes {} worse ({})", rows.len(), worse.join("; "))
        }
    };
    let more = (2..)
        .zip(&drill.help[1..])
        .find(|(_, other)| other.cured.len() > best.cured.len());
    let more = more.map_or_else(String::new, |(policy, other)| {
        let risks = if other.change.risks.is_empty() {
            ""
        } else {
            ", with risks of its own"
        };
        format!(" {} cures {}{risks}.", letter(policy), other.cured.len())
    });
    format!(
        "This change (A) {helps}{costs}.{}{more}",
        risks(&best.change)
    )
}

/// Describes a side effect of a change in complete sentences.
pub fn risk(risk: &Risk) -> String {
    match risk {
        Risk::Retries {
            guard,
            attempts,
            measured_load,
        } => {
            let measured = measured_load.as_ref().map(|load| format!(" ({load})"));
            format!(
                "{guard} The simulation retries every request, so expect more errors than shown \
                 if some of yours are not retried. During an outage, retries multiply the load on \
                 the servers by up to {attempts} times{}.",
                measured.unwrap_or_default()
            )
        }
        Risk::ResponseTimeout { timeout_ns } => format!(
            "A request fails if its server sends nothing for {}. Confirm that you have no slower \
             endpoints, long polls or idle WebSockets.",
            format_duration(*timeout_ns)
        ),
        Risk::CheckTimeout { timeout_ns } => format!(
            "A health check that takes longer than {} counts as failed. Confirm that yours is \
             faster under peak load, or every server will be marked down.",
            format_duration(*timeout_ns)
        ),
    }
}

/// All side effects of a change, each preceded by a space so that they can follow a sentence.
pub fn risks(change: &Change) -> String {
    change
        .risks
        .iter()
        .flat_map(|each| [" ".to_owned(), risk(each)])
        .collect()
}

/// Says which changes a hazard rules out, and why.
pub const fn hazard(hazard: Hazard) -> &'static str {
    match hazard {
        Hazard::NotHttp => {
            "Directives that need HTTP were not tried for servers that are not known to use HTTP."
        }
        Hazard::UnguardedRetries => {
            "Retries after an error response or a timeout were not tried. This proxy's retry \
             setting cannot exclude non-idempotent requests, so a POST could run twice."
        }
        Hazard::KeptSetting => {
            "Changes to the settings that the scenario lists under `keep` were not tried. The \
             import says why it listed them."
        }
        Hazard::NoFailover => {
            "Changes that need `max_fails=0` were not tried. No server would ever be marked down, \
             so your backup servers might never take over."
        }
        Hazard::DeliberateTimeout => {
            "A shorter response timeout was not tried. Yours is above the default, which suggests \
             long requests or WebSockets."
        }
        Hazard::MassEjection => {
            "Retries after an error response and shorter timeouts were not tried. Your passive \
             health checks can eject most servers, so one client that calls a failing URL can take \
             the site down. These changes would make that easier."
        }
    }
}

/// The section that lists the changes that safety rules exclude. Empty if there are none.
pub fn not_recommended(drill: &Drill) -> String {
    let paragraphs = drill
        .hazards
        .iter()
        .map(|each| summary::wrapped(hazard(*each)));
    let paragraphs: String = paragraphs.collect();
    titled(
        "not recommended",
        paragraphs.lines().map(|line| format!("  {line}\n")),
    )
}

/// That the answer rests on guesses, if so, and what is to be found out.
pub fn careful<'g>(guesses: impl Iterator<Item = &'g Guess>) -> String {
    let line = |guess: &Guess| Some(format!("  {}: {}\n", guess.text, guess.ask.as_ref()?));
    let asked: String = guesses.filter_map(line).collect();
    if asked.is_empty() {
        return asked;
    }
    format!("All this rests on guesses; `--set KEY=VALUE` sets yours.\n{asked}")
}

/// Share of failed requests, p99, and how long it is bad.
pub fn figures(objective: &Objective, point: &Point) -> [String; 3] {
    let trouble = match objective.trouble_ns(point) {
        0 => String::new(),
        ns => format!("{:.0} s", seconds(ns).ceil()),
    };
    [share(failed(point)), judge::p99(point), trouble]
}

/// What the figures of the table mean.
pub fn legend(objective: &Objective, point: &Point) -> String {
    let own = if objective.is_given {
        ""
    } else if judge::goal_ms(&point.scenario).is_some() {
        " (the goal of the file; `[objective]` sets another)"
    } else {
        " (twice that of the calm fleet; `[objective]` sets another)"
    };
    let is_first = default_latency_metric(&point.scenario).id == MetricId::FirstTokenMsP99;
    let what = if is_first {
        "to the first token"
    } else {
        "of those answered"
    };
    let Scenario {
        behind, policies, ..
    } = &*point.scenario;
    let front = (!behind.is_empty()).then(|| {
        let servers = counted(point.scenario.configured_count().into(), "server");
        let policy = policies[point.index].name();
        format!(
            "accidents that name no fleet happen in `{FRONT}`, which is {policy} with {servers}\n"
        )
    });
    let front = front.unwrap_or_default();
    format!(
        "{front}fail, p99 ({what}): from the beginning of the accident, or after all servers have failed, to 5 s after its end; for: until all is well again\n\
         objective: {}{own}; ✗ breaks it, ~ only for some seconds; what all servers answer with errors does not count",
        objective.text()
    )
}

/// Each policy has a letter: lines of configuration are long.
pub fn letter(policy: usize) -> char {
    char::from(b'A' + policy as u8 - 1)
}

/// Each head stands above the figures of a point.
fn table(heads: impl Iterator<Item = String>) -> Table {
    let mut table = Table::new();
    table.load_style(TableStyle::new().header_separator(LineStyle::none().fill('─').junction('─')));
    let heads = heads.map(|head| format!("{head}\n{:>8} {:>7} {:>5}", "fail", "p99", "for"));
    table.set_header(std::iter::once(String::new()).chain(heads));
    table
}

fn cell(objective: &Objective, point: &Point) -> String {
    let [failed, p99, trouble] = figures(objective, point);
    format!(
        "{} {failed:>6} {p99:>7} {trouble:>5}",
        objective.mark(point).sign()
    )
}

fn accidents(drill: &Drill) -> Table {
    let heads = (1..=drill.help.len()).map(|policy| format!("with {}", letter(policy)));
    let mut table = table(std::iter::once("today".to_owned()).chain(heads));
    for row in drill.worst_first() {
        let cells = row.points.iter().map(|point| cell(&drill.objective, point));
        table.add_row(std::iter::once(row.accident.name.clone()).chain(cells));
    }
    table
}

pub fn names(drill: &Drill, rows: &[usize]) -> String {
    let names = rows
        .iter()
        .take(NAMES_MAX)
        .map(|row| drill.rows[*row].accident.name.as_str());
    let more = rows.len().saturating_sub(NAMES_MAX);
    let more = if more > 0 {
        format!("; and {more} more")
    } else {
        String::new()
    };
    names.collect::<Vec<_>>().join("; ") + &more
}

/// What a line cures, eases and costs, and its risks: each a word and a text.
pub fn effects(drill: &Drill, policy: usize) -> Vec<(&'static str, String)> {
    let Help {
        change,
        cured,
        eased,
        costs,
    } = &drill.help[policy - 1];
    let changed = |rows: &[usize], sign: f64| {
        let texts = rows.iter().map(|row| changed(drill, *row, policy, sign));
        texts.collect::<Vec<_>>().join("; ")
    };
    let effects = [
        ("cures", names(drill, cured)),
        ("eases", changed(eased, -1.0)),
        ("costs", changed(costs, 1.0)),
        ("risks", risks(change).trim_start().to_owned()),
    ];
    effects
        .into_iter()
        .filter(|(_, text)| !text.is_empty())
        .collect()
}

/// The lines of a change, place by place.
pub fn paste(policy: usize, change: &Change) -> String {
    pasted(policy, &summary::steps(None, change))
}

fn pasted(policy: usize, steps: &[Step]) -> String {
    let steps: String = steps.iter().map(|step| step.text("     ")).collect();
    format!("  {}  {}", letter(policy), steps.trim_start())
}

/// Nothing without lines.
fn titled(title: &str, lines: impl Iterator<Item = String>) -> String {
    let lines: String = lines.collect();
    if lines.is_empty() {
        lines
    } else {
        format!("{title}\n{lines}")
    }
}

/// The lines to paste, and what they do.
fn lines(drill: &Drill) -> String {
    let line = |(policy, Help { change, .. }): (usize, &Help)| {
        let effects = effects(drill, policy).into_iter();
        let effects = effects.map(|(what, text)| {
            let text = summary::wrapped(&format!("{what}: {text}"));
            format!("     {}\n", text.trim_end().replace('\n', "\n       "))
        });
        pasted(policy, &summary::steps(drill.file.as_ref(), change)) + &effects.collect::<String>()
    };
    titled("the lines", (1..).zip(&drill.help).map(line))
}

/// The lines that are no part of any advice.
fn others(drill: &Drill) -> String {
    let is_advised = |change: &&Change| {
        let has_all = |help: &Help| {
            change
                .lines
                .iter()
                .all(|line| help.change.lines.contains(line))
        };
        drill.help.iter().any(has_all)
    };
    let others = drill.tried.iter().filter(|change| !is_advised(change));
    let title = "also tried: these help less or not at all, or do harm elsewhere";
    titled(title, others.map(|change| format!("  {}\n", change.line)))
}

/// `a server hangs: 0.9 % fail instead of 0 %`: what has become worse (`sign` 1) or better (-1), or else how long it is bad.
fn changed(drill: &Drill, row: usize, policy: usize, sign: f64) -> String {
    let Row { accident, points } = &drill.rows[row];
    let [today, changed] = [0, policy].map(|policy| &points[policy]);
    let [old, new] = [today, changed].map(|point| figures(&drill.objective, point));
    let name = &accident.name;
    let [slower, than] = if sign > 0.0 {
        [changed, today]
    } else {
        [today, changed]
    };
    let has_more = search::fails_more(than, slower);
    let [old_ns, new_ns] = [today, changed].map(|point| drill.objective.trouble_ns(point));
    let agrees = if sign > 0.0 {
        new_ns >= old_ns
    } else {
        new_ns <= old_ns
    };
    if accident.counts_after && has_more && agrees {
        let counted_ns = today.scenario.duration_ns - today.scenario.warmup_ns;
        let more_ns = (failed(changed) - failed(today)).abs() * counted_ns as f64;
        let longer = if sign > 0.0 { "longer" } else { "shorter" };
        return format!("{name}: the outage is {} {longer}", rounded(more_ns));
    }
    let late = |point| {
        drill
            .objective
            .late(point)
            .filter(|_| sign < 0.0 && !has_more)
    };
    if let (Some(old), Some(new)) = (late(today), late(changed)) {
        return format!(
            "{name}: {} begin too late instead of {}",
            share(new),
            share(old)
        );
    }
    let figure = match () {
        () if has_more => 0,
        () if search::is_slower(than, slower) => 1,
        () => (0..3)
            .rev()
            .find(|figure| old[*figure] != new[*figure])
            .unwrap_or(0),
    };
    let [old, new] =
        [&old[figure], &new[figure]].map(|own| if own.is_empty() { "0 s" } else { own });
    let (before, after) = [("", " fail"), ("p99 ", ""), ("bad for ", "")][figure];
    format!("{name}: {before}{new}{after} instead of {old}")
}

/// Why the accidents hurt, each reason once.
pub fn causes(drill: &Drill) -> String {
    let mut causes: Vec<(String, Vec<&str>)> = Vec::new();
    for Row { accident, points } in drill.hurting() {
        let why = tiers::why(&points[0]);
        let why =
            why.unwrap_or_else(|| "some requests take longer than the objective allows".into());
        match causes.iter_mut().find(|(known, _)| *known == why) {
            Some((_, names)) => names.push(&accident.name),
            None => causes.push((why, vec![&accident.name])),
        }
    }
    let cause = |(why, names): (String, Vec<&str>)| format!("  {}: {why}\n", names.join("; "));
    titled("why they hurt", causes.into_iter().map(cause))
}

/// What accidents do to sessions, and to what servers remember, with today's policy.
pub fn forgotten(drill: &Drill) -> String {
    let mean = |row: &Row, metric: MetricId| row.points[0].mean(metric);
    let calm = |metric: MetricId| mean(&drill.rows[0], metric).unwrap_or(0.0);
    let (moves_calm, hits) = (calm(MetricId::MovesPerSession), calm(MetricId::HitShare));
    let line = |row: &Row| {
        let scenario = &row.points[0].scenario;
        let moved = mean(row, MetricId::MovesPerSession).filter(|_| scenario.sticky.is_some());
        let moved = moved.and_then(|moved| describe_session_moves(moved - moves_calm));
        let found = mean(row, MetricId::HitShare).unwrap_or(hits);
        let found = (found <= hits - MIN_NOTABLE_CHANGE)
            .then(|| format!("{} of the requests find what they need", share(found)));
        let restarts = |kind| matches!(kind, FaultKind::Restart { .. });
        let begins = scenario.sticky.is_some() && row.accident.kinds().any(restarts);
        let begins = begins.then(|| {
            "every process starts anew, drained or not: what it kept for a session, such as a cart, is gone"
                .to_owned()
        });
        let adds = row
            .accident
            .kinds()
            .any(|kind| matches!(kind, FaultKind::Add { .. }));
        let is_idle = adds && mean(row, MetricId::IdleServers).is_some_and(|idle| idle >= 1.0);
        let idle = is_idle.then(|| {
            let helps = match row.points[0].config().plain() {
                PolicyConfig::CacheAware(_) => {
                    "; a lower `difference` (--balance-abs-threshold 16) gives it some"
                }
                _ => "",
            };
            format!("it gets no request, since every prompt has a server that knows it{helps}")
        });
        let told: Vec<String> = begins
            .into_iter()
            .chain(moved)
            .chain(found)
            .chain(idle)
            .collect();
        (!told.is_empty()).then(|| format!("  {}: {}\n", row.accident.name, told.join("; ")))
    };
    let usual = if hits > 0.0 {
        format!(
            " (while nothing happens {} find what they need)",
            share(hits)
        )
    } else {
        String::new()
    };
    titled(
        &format!("what servers forget{usual}"),
        drill.rows.iter().filter_map(line),
    )
}

pub fn reserves(drill: &Drill) -> String {
    if drill.guesses.iter().any(|(guess, _)| guess.ask.is_some()) {
        return "reserve until the objective breaks\n  unknown: it is a guess how busy the servers are\n".to_owned();
    }
    let line = |Reserve {
                    amount:
                        Amount {
                            unit, may, is_full, ..
                        },
                    curves,
                }: &Reserve| {
        let is_whole = |curve: &Curve| curve.breaks.is_none();
        let held = curves.iter().map(|curve| {
            let most = if is_whole(curve) && !is_full {
                "at least "
            } else {
                ""
            };
            format!("{most}{}{unit}", curve.holds)
        });
        let held: Vec<String> = held.collect();
        let with = held.get(1).filter(|with| **with != held[0]);
        let with = with.map_or_else(String::new, |with| format!(", with A {with}"));
        let is_full = *is_full && curves.iter().any(is_whole);
        let with = with
            + if is_full {
                "; beyond, servers are over 90 % busy"
            } else {
                ""
            };
        let points = curves[0]
            .points
            .iter()
            .map(|(amount, point)| format!("{amount}{unit}: {}", judge::figures(point)));
        let points = points.collect::<Vec<_>>().join("; ");
        format!("  {may}: {}{with}\n     today {points}\n", held[0])
    };
    titled(
        "reserve until the objective breaks",
        drill.reserves.iter().map(line),
    )
}

/// `with 27: a server hangs: 1.2 % fail, p99 410 ms`
pub(super) fn refuted((accident, Found { count, point }): &(String, Found)) -> String {
    let is_closed = point.scenario.workload.closed_loop.is_some();
    let answers = point.mean(MetricId::GoodputPerS).filter(|_| is_closed);
    let answers = answers
        .map(|own| format!(", {own:.0} answers/s"))
        .unwrap_or_default();
    format!(
        "with {count}: {accident}: {}{answers}",
        judge::figures(point)
    )
}

/// How few servers are enough, and why no fewer are.
pub fn servers(drill: &Drill) -> String {
    let line = |found: &Result<Fewest, Unknown>| {
        let Fewest {
            enough, too_few, ..
        } = found.as_ref().ok()?;
        let with = if drill.help.is_empty() {
            "today".to_owned()
        } else {
            format!("with {}", letter(1))
        };
        let enough = enough
            .as_ref()
            .map_or("no number".to_owned(), |own| own.count.to_string());
        let too_few = too_few.as_ref().map(refuted);
        let untried = "fewer would be over 90 % busy, or less than half of today's";
        Some(format!(
            "  {with}: {enough}; {}\n",
            too_few.as_deref().unwrap_or(untried)
        ))
    };
    let title = "fewest servers, with 20 % more traffic but the same peaks; what hurts now must not get worse";
    titled(title, drill.fewest.iter().filter_map(line))
}

/// `with_keys`: for those who write the scenario.
pub fn guesses(drill: &Drill, with_keys: bool) -> String {
    let broken = drill.broken(0);
    let line = |(guess, rows): &(Guess, Vec<usize>)| {
        let otherwise = match &guess.otherwise {
            None => String::new(),
            Some((what, _)) if rows.is_empty() => format!("; {what} nothing changes"),
            Some((what, _)) => {
                let (hurt, sound): (Vec<usize>, Vec<usize>) =
                    rows.iter().partition(|row| !broken.contains(row));
                let texts = [("hurts", hurt), ("does not hurt", sound)].into_iter();
                let texts = texts.filter(|(_, rows)| !rows.is_empty());
                let texts =
                    texts.map(|(verb, rows)| format!("this {verb}: {}", names(drill, &rows)));
                format!("; {what} {}", texts.collect::<Vec<_>>().join(", and "))
            }
        };
        let key = Some(guess.key).filter(|key| with_keys && !key.is_empty());
        let key = key.map_or_else(String::new, |key| format!(" (`{key}`)"));
        format!("  {}{key}{otherwise}\n", guess.text)
    };
    titled(
        "assumed, since the file does not say it",
        drill.guesses.iter().map(line),
    )
}
