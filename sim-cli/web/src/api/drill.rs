//! A drill for the page: what `lbsim drill` says, in a line of JSON whenever more is known.

use lbsim_import::proxy::edit::Configured;
use serde_json::{Value, json};
use sim_core::base::time::seconds;
use sim_core::document::overrides::SYSTEM;

use lbsim_analysis::scenario::has_any;
use lbsim_render::drill::summary::{self, capital, felt};
use lbsim_render::drill::{
    self, Change, Drill, Fleet, Help, Row, failed, glance, p99, share, text,
};
use lbsim_render::error::CliError;
use lbsim_render::format::number::counted;

/// Keys of a scenario that an accident leaves no room for: other words for its policies, other faults, and bounds that may be on
/// policies that are not shown.
const REMOVED: [&str; 3] = [SYSTEM, "chaos", "expect"];
/// The page hears of accidents once about so many requests are simulated, two seconds of a browser,
const REQUESTS: f64 = 1.5e6;
/// or of so many.
const ACCIDENTS_LEAST: usize = 2;

const GUESSED: &str = "How much more traffic you carry, and how few servers do, nobody can tell from guesses. An access log settles them.";

/// How far a drill is.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Known {
    SomeAccidents,
    Accidents,
    Line,
    All,
}

pub struct Drilled<'a> {
    pub fleet: &'a Fleet<'a>,
    pub toml: &'a str,
    /// The user's configuration. Its name is empty if it was pasted.
    pub file: Option<Configured>,
}

/// What must stand wherever the line does.
fn careful(Help { change, costs, .. }: &Help) -> String {
    let worse = match costs.len() {
        0 => String::new(),
        costs => format!(
            "It makes {} worse.",
            counted(costs as u64, "other accident")
        ),
    };
    (worse + &text::risks(change)).trim_start().to_owned()
}

impl Drilled<'_> {
    /// Each step uses the runs of those before it.
    pub fn tell(&self, told: &dyn Fn(Value) -> Result<(), CliError>) -> Result<(), CliError> {
        let Self { fleet, .. } = self;
        let all = fleet.accidents.len();
        let step = ((REQUESTS / fleet.requests) as usize).max(ACCIDENTS_LEAST);
        for count in (step..all).step_by(step).chain([all]) {
            let (objective, rows) = glance(fleet, count)?;
            let known = if count < all {
                Known::SomeAccidents
            } else {
                Known::Accidents
            };
            told(self.line(
                Drill {
                    objective,
                    rows,
                    ..Drill::default()
                },
                known,
            ))?;
        }
        let advice = drill::advice(fleet, &|_| ())?;
        if self.is_guessed() {
            return told(self.line(advice, Known::All));
        }
        told(self.line(advice, Known::Line))?;
        told(self.line(drill::drill(fleet, &|_| ())?, Known::All))
    }

    fn is_guessed(&self) -> bool {
        !self.fleet.scenario.guesses_of_load().is_empty()
    }

    fn line(&self, mut drill: Drill, known: Known) -> Value {
        // The page has room for one.
        drill.help.truncate(1);
        drill.file = self.file.clone().map(|mut file| {
            if file.name.is_empty() {
                summary::usual_file(&drill).clone_into(&mut file.name);
            }
            file
        });
        let (drill, all) = (&drill, self.fleet.accidents.len());
        let accident = |(place, row)| self.accident(drill, row, known, place == 0);
        let steps = drill
            .help
            .iter()
            .flat_map(|best| summary::steps(drill.file.as_ref(), &best.change));
        let steps = steps.map(|step| json!({ "what": step.what, "lines": step.lines }));
        let next = match known {
            Known::SomeAccidents => Some(format!(
                "{} of {} tried",
                drill.rows.len(),
                counted(all as u64, "accident")
            )),
            Known::Accidents => Some("Searching for the line that helps most".to_owned()),
            Known::Line => Some("Working out your reserve".to_owned()),
            Known::All => None,
        };
        let guessed = self.is_guessed().then(|| GUESSED.to_owned());
        let reserve = [summary::traffic(drill), summary::servers(drill), guessed]
            .into_iter()
            .flatten();
        json!({
            "accidents": drill.worst_first().enumerate().map(accident).collect::<Vec<_>>(),
            "hurts": !drill.broken(0).is_empty(),
            "has_all": known >= Known::Accidents,
            "has_advice": known >= Known::Line,
            "next": next,
            "objective": drill.objective.text(),
            "begin_s": seconds(self.fleet.begin_ns()),
            "steps": steps.collect::<Vec<_>>(),
            "careful": drill.help.first().map(careful),
            "reload": summary::reload(drill),
            "reserve": reserve.collect::<Vec<_>>(),
        })
    }

    /// What clients notice today and with the best line, and the films that show it.
    fn accident(&self, drill: &Drill, row: &Row, known: Known, is_worst: bool) -> Value {
        let Row { accident, points } = row;
        let own = format!(
            "{}. {}.",
            capital(&accident.name),
            capital(&felt(drill, &points[0]))
        );
        let leads = is_worst && known >= Known::Accidents;
        let outcome = if drill.broken(0).is_empty() {
            leads.then(|| {
                format!(
                    "That is: {}. This one comes closest: {own}",
                    drill.objective.text()
                )
            })
        } else {
            let with = drill.help.first().map(|best| {
                let is_of = |rows: &[usize]| {
                    rows.iter()
                        .any(|own| drill.rows[*own].accident == *accident)
                };
                if is_of(&drill.broken(0))
                    && ![&best.cured, &best.eased, &best.costs]
                        .iter()
                        .any(|rows| is_of(rows))
                {
                    return "The change is for other accidents, and does little here. ".to_owned();
                }
                format!("With the change {}. ", felt(drill, &points[1]))
            });
            let with = with.unwrap_or_default();
            // No table has letters here.
            let verdict = text::verdict(drill).replace(" (A)", "");
            let hazards = drill
                .hazards
                .iter()
                .flat_map(|hazard| [" ", text::hazard(*hazard)]);
            (known >= Known::Line).then(|| with + &verdict + &hazards.collect::<String>())
        };
        let figures = points[..=drill.help.len()].iter().map(|point| {
            let mark = drill.objective.mark(point);
            json!({ "mark": mark.sign(), "failed": share(failed(point)), "p99": p99(point) })
        });
        let film = |sides: &Vec<Change>| {
            let removed = REMOVED.iter().filter(|key| has_any(self.toml, &[key]));
            let removed = removed.map(|key| json!({ "remove": key }));
            let settings = self.fleet.settings(accident, sides).into_iter();
            let set = settings.map(|(key, value)| json!({ "set": key, "to": value }));
            let sides: Vec<&String> = sides.iter().map(|change| &change.line).collect();
            json!({ "edits": removed.chain(set).collect::<Vec<_>>(), "sides": sides })
        };
        json!({
            "name": accident.name,
            "title": if leads { summary::worst(drill) } else { own },
            "outcome": outcome,
            "figures": figures.collect::<Vec<_>>(),
            "films": summary::films(drill, self.fleet).iter().map(film).collect::<Vec<_>>(),
        })
    }
}
