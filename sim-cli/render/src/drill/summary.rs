//! What a drill says first: the worst accident and the line that helps, how much traffic the fleet carries, and how few servers do.

use lbsim_import::proxy::edit::{Advice, Configured, Edit};
use sim_core::report::MetricId;
use sim_core::report::Point;

use super::changes::{Change, Line, Placeholder, are_pods};
use super::fewest::{Fewest, Found, Unknown};
use super::fleet::Fleet;
use super::judge::{MEAN, Row, failed, figures, ms, p99, share};
use super::reserve::Reserve;
use super::search::{Drill, Help, is_slower};
use super::text::{letter, refuted, verdict};
use crate::format::number::count;
use lbsim_analysis::comparison::default_latency_metric;

/// Of a system: its usual file, and what to do after FILE has changed.
const RELOADS: [(&str, &str, &str); 6] = [
    (
        "haproxy",
        "haproxy.cfg",
        "Test it with `haproxy -c -f FILE`, then `systemctl reload haproxy`.",
    ),
    (
        "nginx",
        "nginx.conf",
        "Test it with `nginx -t`, then `nginx -s reload`.",
    ),
    (
        "envoy",
        "envoy.yaml",
        "Test it with `envoy --mode validate -c FILE`, then restart Envoy.",
    ),
    (
        "caddy",
        "Caddyfile",
        "Test it with `caddy validate --config FILE`, then `caddy reload --config FILE`.",
    ),
    (
        "traefik",
        "dynamic.yaml",
        "Traefik reloads FILE by itself, and logs what it refuses.",
    ),
    (
        MANIFEST,
        "fleet.yaml",
        "Test it with `kubectl apply --dry-run=server -f FILE`, then `kubectl apply -f FILE`.",
    ),
];
const MANIFEST: &str = "manifest";
const ORDINALS: [&str; 9] = [
    "second", "third", "fourth", "fifth", "sixth", "seventh", "eighth", "ninth", "tenth",
];
/// A mean that grows by less than this share stays as it is.
const MEAN_SAME: f64 = 0.03;
/// Of sentences on a terminal [characters].
const WIDTH: usize = 110;

/// Something to do, and the lines to write.
pub struct Step {
    pub what: String,
    pub lines: Vec<String>,
}

impl Step {
    pub fn text(&self, indent: &str) -> String {
        let lines = self.lines.iter().map(|line| format!("{indent}  {line}\n"));
        let what = wrapped(&self.what);
        let what = what.lines().map(|line| format!("{indent}{line}\n"));
        what.chain(lines).collect()
    }
}

impl Drill {
    pub fn worst_first(&self) -> impl Iterator<Item = &Row> {
        self.objective
            .worst_first(&self.rows)
            .into_iter()
            .map(|row| &self.rows[row])
    }

    /// The accidents that break the objective today, the worst first.
    pub fn hurting(&self) -> impl Iterator<Item = &Row> {
        self.worst_first().take(self.broken(0).len())
    }

    fn calm(&self) -> &Point {
        &self.rows[0].points[0]
    }

    pub fn is_sick(&self) -> bool {
        self.broken(0).contains(&0) || !self.calm().is_steady()
    }
}

/// The three sentences, for a terminal.
pub fn text(drill: &Drill) -> String {
    let others = [traffic(drill), servers(drill)].into_iter().flatten();
    others.fold(accident(drill), |text, other| {
        text + "\n" + &wrapped(&other)
    })
}

/// The first one: what hurts most, and what to do.
pub fn accident(drill: &Drill) -> String {
    let steps = drill
        .help
        .first()
        .map(|best| steps(drill.file.as_ref(), &best.change));
    let steps: String = steps
        .into_iter()
        .flatten()
        .map(|step| step.text(""))
        .collect();
    let others = [outcome(drill), reload(drill)].into_iter().flatten();
    let unhelped = unhelped(drill).map(|text| wrapped(&(text + " For other accidents:")));
    others.fold(
        wrapped(&worst(drill)) + &unhelped.unwrap_or_default() + &steps,
        |text, other| text + &wrapped(&other),
    )
}

/// Lines end between words, but not between backticks or before a unit.
pub(super) fn wrapped(text: &str) -> String {
    let (mut lines, mut line, mut piece) = (String::new(), String::new(), String::new());
    let mut words = text.split(' ').peekable();
    while let Some(word) = words.next() {
        piece += word;
        let is_number = word.ends_with(|c: char| c.is_ascii_digit());
        if (piece.matches('`').count() % 2 == 1 || is_number) && words.peek().is_some() {
            piece.push(' ');
            continue;
        }
        if !line.is_empty() && line.len() + piece.len() > WIDTH {
            lines = lines + std::mem::take(&mut line).trim_end() + "\n";
        }
        line = line + &std::mem::take(&mut piece) + " ";
    }
    lines + line.trim_end() + "\n"
}

/// `Your worst accident: a server hangs. Every fourth request fails, 6 300 in all.`
pub fn worst(drill: &Drill) -> String {
    let calm = drill.calm();
    match drill.hurting().next() {
        _ if drill.is_sick() => {
            let what = if calm.is_steady() {
                figures(calm)
            } else {
                crate::text::diagnosis::status(calm)
            };
            format!("The fleet does badly while nothing happens ({what}).")
        }
        None => format!(
            "None of {} accidents breaks the objective.",
            drill.rows.len()
        ),
        Some(Row { accident, points }) => {
            format!(
                "Your worst accident: {}. {}.",
                accident.name,
                capital(&felt(drill, &points[0]))
            )
        }
    }
}

/// What the best line does in the worst accident, and in all.
pub fn outcome(drill: &Drill) -> Option<String> {
    let worst = drill.hurting().next()?;
    if drill.help.is_empty() || drill.is_sick() || unhelped(drill).is_some() {
        return Some(verdict(drill));
    }
    Some(format!(
        "With this change, {} in the simulation. {}",
        felt(drill, &worst.points[1]),
        verdict(drill)
    ))
}

/// What is to be said before the best line, if that does not help in the worst accident.
pub fn unhelped(drill: &Drill) -> Option<String> {
    let worst = drill
        .hurting()
        .next()
        .filter(|_| !drill.is_sick() && !drill.help.is_empty())?;
    let helps = |help: &Help| {
        help.cured
            .iter()
            .chain(&help.eased)
            .any(|row| drill.rows[*row].accident == worst.accident)
    };
    match drill.help.iter().position(helps) {
        Some(0) => None,
        Some(other) => Some(format!(
            "Change {} helps there, the best line does not.",
            letter(other + 1)
        )),
        None => Some("No change was found that helps there and is safe elsewhere.".to_owned()),
    }
}

pub fn capital(text: &str) -> String {
    let mut letters = text.chars();
    letters
        .next()
        .into_iter()
        .flat_map(char::to_uppercase)
        .chain(letters)
        .collect()
}

/// What clients notice: `every fourth request fails, 6 300 in all`.
pub fn felt(drill: &Drill, point: &Point) -> String {
    let is_trouble = drill.objective.trouble_ns(point) > 0;
    let lost = failed(point) * point.mean(MetricId::Arrived).unwrap_or(0.0);
    let fail = (share(failed(point)) != share(0.0)).then(|| {
        let all = format!(", {} in all", count(two_digits(lost).round()));
        failing(failed(point)) + if is_trouble && lost >= 1.0 { &all } else { "" }
    });
    let slow = is_slower(drill.calm(), point).then(|| {
        let one = if fail.is_some() { "one" } else { "one request" };
        let is_first = default_latency_metric(&point.scenario).id == MetricId::FirstTokenMsP99;
        let what = if is_first { " for its first token" } else { "" };
        format!(
            "{one} in 100 waits over {}{what} instead of {}",
            p99(point),
            p99(drill.calm())
        )
    });
    let parts: Vec<String> = fail.into_iter().chain(slow).collect();
    if parts.is_empty() {
        "no request fails".to_owned()
    } else {
        parts.join(", and ")
    }
}

/// A share of the requests as people say it, to a tenth of itself or of all.
fn failing(share: f64) -> String {
    let one_in = 1.0 / share;
    let is_whole = (one_in - one_in.round()).abs() <= 0.1 * one_in;
    match ORDINALS.get((one_in.round() as usize).wrapping_sub(2)) {
        _ if share >= 0.95 => "nearly all requests fail".to_owned(),
        Some(ordinal) if is_whole => format!("every {ordinal} request fails"),
        _ if one_in < 10.0 => format!("{:.0} in 10 requests fail", 10.0 * share),
        _ => format!("one request in {} fails", count(two_digits(one_in).round())),
    }
}

fn two_digits(number: f64) -> f64 {
    let step = 10_f64.powi(number.max(1.0).log10().floor() as i32 - 1);
    (number / step).round() * step
}

/// The finished edits that apply a change to the user's file.
///
/// Returns `None` if there is no file, if the file has no place for the change, or if the change
/// needs a value that only the user knows.
pub fn edits(file: Option<&Configured>, change: &Change) -> Option<Vec<Edit>> {
    if change
        .lines
        .iter()
        .any(|line| line.placeholders().next().is_some())
    {
        return None;
    }
    let lines = change.lines.iter();
    let advice = lines.map(|line| Advice {
        text: &line.text,
        spot: &line.spot,
        path: &line.path,
    });
    file?
        .edits(&advice.collect::<Vec<_>>())
        .filter(|edits| !edits.is_empty())
}

/// What to write where: the finished lines of the file, or else the lines and their places.
pub fn steps(file: Option<&Configured>, change: &Change) -> Vec<Step> {
    let Some((file, edits)) = file.zip(edits(file, change)) else {
        let step = |lines: &[Line]| {
            let placeholders = lines.iter().flat_map(Line::placeholders);
            let questions: String = placeholders
                .flat_map(|each| [". ".into(), question(each)])
                .collect();
            Step {
                what: format!("Write {}{questions}:", lines[0].place),
                lines: lines.iter().map(|line| line.text.clone()).collect(),
            }
        };
        return change.places().map(step).collect();
    };
    let is_server = |edit: &Edit| edit.text.trim_start().starts_with("server");
    let step = |alike: &[Edit]| {
        let (Edit { lines, text }, name) = (&alike[0], &file.name);
        let (first, last) = (lines.start, alike[alike.len() - 1].lines.end - 1);
        let what = match (alike.len(), lines.len()) {
            (_, 0) => format!("Add after line {last} of {name}:"),
            (1, 1) => format!("Change line {first} of {name} to:"),
            (1, _) => format!("Replace lines {first} to {last} of {name} by:"),
            _ => {
                format!("Change each `server` in lines {first} to {last} of {name} like the first:")
            }
        };
        Step {
            what,
            lines: text.lines().map(str::to_owned).collect(),
        }
    };
    edits
        .chunk_by(|one, next| is_server(one) && is_server(next))
        .map(step)
        .collect()
}

/// Tells the user what to put in the place of a placeholder.
fn question(placeholder: Placeholder) -> String {
    let token = placeholder.token();
    match placeholder {
        Placeholder::HealthCheckPath => format!(
            "Replace `{token}` with a path that returns 200; a wrong path marks every server down"
        ),
        Placeholder::ContainerPort => format!(
            "Replace `{token}` with the port that the container listens on; a wrong port fails every pod"
        ),
    }
}

/// The row of [`RELOADS`] for the best line.
fn reloads(drill: &Drill) -> Option<(&'static str, &'static str)> {
    let lines = &drill.help.first()?.change.lines;
    let scenario = &drill.calm().scenario;
    let (system, _) = scenario.policies[0]
        .system()
        .filter(|_| scenario.behind.is_empty())?;
    let is_manifest = are_pods(system.name, &scenario.servers[0])
        && lines.iter().all(|line| !line.path.is_empty());
    let system = if is_manifest { MANIFEST } else { system.name };
    RELOADS
        .iter()
        .find(|(own, ..)| *own == system)
        .map(|(_, usual, text)| (*usual, *text))
}

/// What the file that gets the best line is mostly called.
pub fn usual_file(drill: &Drill) -> &'static str {
    reloads(drill).map_or("your file", |(usual, _)| usual)
}

/// How to test and reload the best line.
pub fn reload(drill: &Drill) -> Option<String> {
    let (usual, text) = reloads(drill)?;
    Some(text.replace("FILE", drill.file.as_ref().map_or(usual, |file| &file.name)))
}

/// The sides of each film of an accident: today beside the best line. What changes more than a policy needs a film of its own.
pub fn films(drill: &Drill, fleet: &Fleet<'_>) -> Vec<Vec<Change>> {
    let today = fleet.today.clone();
    let Some(best) = drill.help.first() else {
        return vec![vec![today]];
    };
    let best = Change {
        line: "with the change".to_owned(),
        ..best.change.clone()
    };
    if fleet.parts(&best)[1].is_empty() && fleet.scenario.behind.is_empty() {
        vec![vec![today, best]]
    } else {
        vec![vec![today], vec![best]]
    }
}

/// The second one: `You carry 2.2 times today's traffic for hours.`
pub fn traffic(drill: &Drill) -> Option<String> {
    let Reserve { amount, curves } = drill
        .reserves
        .iter()
        .find(|own| own.amount.is_traffic && !drill.is_sick())?;
    let scenario = &drill.calm().scenario;
    let today = match (&scenario.workload.closed_loop, scenario.offered_per_s()) {
        (Some(closed), _) => format!("today's {} clients", count(closed.clients.into())),
        (_, Some(rate)) => format!("today's {} requests/s", count(rate)),
        _ => "today's traffic".to_owned(),
    };
    let time = if scenario.is_scaled() {
        "before new servers are there"
    } else {
        "for hours"
    };
    let times = |policy: usize| (100.0 + curves[policy].holds) / 100.0;
    let is_less = curves.len() > 1 && times(1) < times(0);
    let with = if is_less {
        format!("; with that change {} times", times(1))
    } else {
        String::new()
    };
    let least = if curves[0].breaks.is_none() && !amount.is_full {
        "at least "
    } else {
        ""
    };
    Some(if curves[0].holds > 0.0 {
        format!("You carry {least}{} times {today} {time}{with}.", times(0))
    } else {
        format!("You carry no more than {today} {time}.")
    })
}

/// The third one, with the best line if there is one.
pub fn servers(drill: &Drill) -> Option<String> {
    let found = drill.fewest.as_ref().filter(|_| !drill.is_sick())?;
    if drill.help.is_empty() || found.is_err() {
        return fewest(found).map(|text| capital(&text) + ".");
    }
    Some(format!("With that change {}.", fewest(found)?))
}

/// `34 of your 40 servers survive all that 40 survive today`; `None`: it is said elsewhere why nobody knows.
pub fn fewest(found: &Result<Fewest, Unknown>) -> Option<String> {
    let Fewest {
        own,
        enough,
        too_few,
        mean_ms,
    } = match found {
        Ok(found) => found,
        Err(Unknown::Guessed | Unknown::Sick | Unknown::Proxies) => return None,
        Err(Unknown::Scaled) => {
            return Some("your autoscaler decides how many servers you have".into());
        }
        Err(Unknown::Idle(busy, slots)) => {
            return Some(format!(
                "nobody can tell how few servers are enough: yours are only {} busy if each works on {slots} requests at once. \
                 Does it, and is this your busiest hour? Check both",
                share(*busy)
            ));
        }
    };
    let more = "with 20 % more everyday traffic";
    let count = enough.as_ref().map(|enough| enough.count);
    let Some(enough @ Found { count, .. }) = enough.as_ref().filter(|enough| enough.count < *own)
    else {
        let needs = match count {
            None => "more servers are not enough".to_owned(),
            Some(count) if count == *own => format!("you need all {own} servers"),
            Some(count) => format!("it takes {count} servers"),
        };
        let why = too_few
            .as_ref()
            .map(|own| format!(" ({})", refuted(own)))
            .unwrap_or_default();
        return Some(format!(
            "{needs} to survive, {more}, all that your {own} survive today{why}"
        ));
    };
    let mean = match mean_ms.zip(enough.point.mean(MEAN)) {
        Some((old, new)) if new > (1.0 + MEAN_SAME) * old => {
            format!(
                "goes from {} to {}; stop if it grows more",
                ms(old),
                ms(new)
            )
        }
        Some((_, new)) => format!("stays at {}; stop if it grows", ms(new)),
        None => "should stay; stop if it grows".to_owned(),
    };
    Some(format!(
        "{count} of your {own} servers survive all that {own} survive today, even {more}. If this is your busiest hour, \
         go there in steps: the mean response time {mean}"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shares_are_said_as_people_say_them() {
        for (share, text) in [
            (0.97, "nearly all requests fail"),
            (0.8, "8 in 10 requests fail"),
            (0.52, "every second request fails"),
            (0.4, "4 in 10 requests fail"),
            (0.29, "3 in 10 requests fail"),
            (0.24, "every fourth request fails"),
            (0.096, "every tenth request fails"),
            (0.064, "one request in 16 fails"),
            (0.000_81, "one request in 1 200 fails"),
        ] {
            assert_eq!(failing(share), text);
        }
    }
}
