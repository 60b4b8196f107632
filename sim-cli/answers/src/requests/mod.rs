//! What the page asks, and the answers: the same from the server of `lbsim ui` and from the program inside a web site.

mod accidents; // what they do to the fleet
mod edit; // changes of a scenario's text
mod opened; // the user's file

use std::io::{self, Cursor, Write};

use anstream::adapter::strip_str;
use bench_harness::error::StoreError;
use bench_harness::execute::Executor;
use bench_harness::files;
use bench_harness::film::{self, Film};
use bench_harness::simulate::Task;
use lbsim_import::{Files, Input, Known};
use serde::Deserialize;
use serde_json::{Value, json};
use sim_core::config::{ConfigError, PRESETS, PolicyConfig, Preset, SYSTEMS, TraceConfig};

use self::edit::Edit;
pub use self::opened::Opened;
use self::opened::{START, samples};
use crate::answer;
use crate::drill::Fleet;
use crate::output::{EXIT_TEMPORARY, Failure, errors};
use crate::questions::{self, FORM, OF_TODAY};
use crate::scenario::{Overrides, has_any};

const ENDED: &str = "a newer request has ended this one";

const NO_CONFIGURATION: &str =
    "this is no configuration and no answer of Prometheus; `lbsim import` reads logs too";

/// Why a request has no result: status and errors.
pub type Refusal = (u16, Value);

pub fn refusal(status: u16, text: &str) -> Refusal {
    (status, json!({ "errors": [{ "text": text }] }))
}

/// What the page asks about a scenario.
#[derive(Deserialize)]
struct Request {
    toml: String,
    #[serde(default)]
    edits: Vec<Edit>,
    #[serde(default)]
    sides: Vec<String>,
    /// The only run whose frames are asked for.
    run: Option<usize>,
    /// An accident; none: all of them.
    name: Option<String>,
}

/// What a policy does, without whose it is: `weighted turns` of `NGINX's default: weighted turns`. Others have it too.
fn mechanism(about: &str) -> String {
    let (_, what) =
        about.split_once(": ").filter(|(whose, _)| whose.contains("'s")).unwrap_or(("", about));
    let (first, rest) = what.split_at(1);
    first.to_uppercase() + rest
}

/// A scenario from the answers to the questions of `lbsim new`.
fn created(body: &[u8]) -> Result<Value, Refusal> {
    let answers = parsed(body)?;
    let wrong = |(number, text)| (422, json!({ "errors": [{ "text": text, "question": number }] }));
    questions::fleet(&answers).map(|toml| json!({ "toml": toml })).map_err(wrong)
}

/// A scenario from the configuration of a load balancer. Its comment says what was understood and what is to be checked. One that is
/// a scenario already stays as it is.
fn imported(body: &[u8]) -> Result<Value, Refusal> {
    let text = str::from_utf8(body).map_err(|_| refusal(422, "this is no text"))?;
    if has_any(text, &["servers"]) {
        return Ok(json!({ "toml": text }));
    }
    let bytes = Box::new(Cursor::new(body.to_owned()));
    let mut files = Files::default();
    let added = files.add(Input { name: "the configuration".to_owned(), bytes });
    let imported = added.and_then(|()| match files.first_log() {
        Some(_) => Err(NO_CONFIGURATION.to_owned()),
        None => files.import(&Known::default(), &mut |_| Err(NO_CONFIGURATION.to_owned())),
    });
    let toml = imported.map(|imported| json!({ "toml": imported.scenario() }));
    toml.map_err(|problem| refusal(422, &problem))
}

/// Writes a film while it simulates it.
pub type WriteFilm<'a> = dyn FnOnce(&Executor, &mut (dyn Write + Send)) -> io::Result<()> + 'a;

pub enum Answer<'a> {
    Whole(Value),
    Film(Box<WriteFilm<'a>>),
}

fn parsed<'a, T: Deserialize<'a>>(body: &'a [u8]) -> Result<T, Refusal> {
    serde_json::from_slice(body).map_err(|error| refusal(400, &error.to_string()))
}

/// What is wrong with a scenario from the page.
fn faulty(toml: &str, errors: Vec<ConfigError>) -> Refusal {
    let scenario = ("scenario".as_ref(), toml);
    let mut answer = errors::json(scenario, scenario, &errors);
    answer["toml"] = toml.into();
    (422, answer)
}

fn finished<T>(work: Result<Option<T>, StoreError>) -> Result<T, Refusal> {
    let work = work.map_err(|error| refusal(422, &error.to_string()))?;
    work.ok_or_else(|| refusal(503, ENDED))
}

impl Opened {
    /// Policies and scenarios to choose from, the steps of the tour, and the questions about a fleet.
    pub fn choices(&self) -> Value {
        let systems = SYSTEMS.iter().map(|system| {
            let about = system.describe(&system.variant());
            json!({ "name": system.name, "title": system.title, "about": about, "group": "Systems as most people configure them" })
        });
        let presets = PRESETS.iter().map(|preset| {
            let policy = PolicyConfig::called(preset.name).expect("a preset");
            let about = mechanism(policy.plain().about());
            json!({ "name": preset.name, "title": preset.system, "about": about, "group": "The same with another selection" })
        });
        let plain = crate::policies().filter(|policy| Preset::named(policy.name()).is_none());
        let plain = plain.map(|policy| {
            json!({ "name": policy.name(), "about": policy.about(), "group": "Policies alone" })
        });
        let questions = FORM.questions().into_iter().skip(OF_TODAY);
        let questions =
            questions.map(|[_, example, text]| json!({ "text": text, "example": example }));
        let tour: toml::Table = files::text("tour.toml").parse().expect("TOML");
        json!({
            "policies": systems.chain(presets).chain(plain).collect::<Vec<_>>(),
            "own": self.own(),
            "start": START,
            "samples": samples(),
            "tour": tour["step"],
            "questions": questions.collect::<Vec<_>>(),
        })
    }

    pub fn answer(
        &self,
        path: &str,
        body: &[u8],
        executor: &Executor,
    ) -> Result<Answer<'_>, Refusal> {
        match path {
            "/film" => self.film(body, executor),
            "/run" => self.simulated(body, executor).map(Answer::Whole),
            "/new" => created(body).map(Answer::Whole),
            "/import" => imported(body).map(Answer::Whole),
            "/drill" | "/accident" => self.drilled(body, executor).map(Answer::Whole),
            _ => Err(refusal(404, "there is no such page")),
        }
    }

    fn edited(&self, toml: &str, edits: &[Edit]) -> Result<String, Refusal> {
        edit::edited(toml, edits).map_err(|problem| {
            // What is wrong with the text itself is more useful.
            let errors = self.scenario(toml).err();
            errors.map_or_else(|| refusal(422, &problem), |errors| faulty(toml, errors))
        })
    }

    fn film(&self, body: &[u8], executor: &Executor) -> Result<Answer<'_>, Refusal> {
        let Request { toml, edits, sides, run, .. } = parsed(body)?;
        let toml = self.edited(&toml, &edits)?;
        let wrong = |errors| faulty(&toml, errors);
        let scenario = self.compared(&toml, &sides).map_err(wrong)?;
        if run.is_some_and(|run| run >= film::runs(&scenario)) {
            return Err(refusal(422, "the film has no such run"));
        }
        let plan = self.plan(scenario, &toml).map_err(wrong)?;
        let traces = |config: &TraceConfig| self.trace(config);
        let scenario = finished(Task::whole(&plan, executor, &traces).settled())?;
        Ok(Answer::Film(Box::new(move |executor, out| {
            let traces = &|config: &TraceConfig| self.trace(config);
            film::write(&Film { scenario: &scenario, toml: &toml, traces, run }, executor, out)
        })))
    }

    /// What `lbsim run` says of a scenario.
    fn simulated(&self, toml: &[u8], executor: &Executor) -> Result<Value, Refusal> {
        let toml = str::from_utf8(toml).map_err(|_| refusal(400, "the scenario is not UTF-8"))?;
        let wrong = |errors| faulty(toml, errors);
        let plan = self.plan(self.scenario(toml).map_err(wrong)?, toml).map_err(wrong)?;
        let traces = |config: &TraceConfig| self.trace(config);
        let results = Task::whole(&plan, executor, &traces).results();
        Ok(answer::json::json(&finished(results)?, &self.traces.skipped()))
    }

    /// How today's policy does in each accident, or with the `name` of one what its film needs.
    fn drilled(&self, body: &[u8], executor: &Executor) -> Result<Value, Refusal> {
        let Request { toml, edits, name, .. } = parsed(body)?;
        let toml = self.edited(&toml, &edits)?;
        let wrong = |errors| faulty(&toml, errors);
        let read = |overrides: &Overrides| self.read(&toml, overrides);
        let traces = |config: &TraceConfig| self.trace(config);
        let simulate = |scenarios| {
            let plan = self.plan_of(scenarios, &toml);
            let plan = plan.map_err(|_| "the trace has gone".to_owned())?;
            let results = Task::whole(&plan, executor, &traces).results()?;
            results.ok_or_else(|| Failure::new(EXIT_TEMPORARY, &ENDED))
        };
        let fleet = Fleet::new(&toml, &[], &read, &simulate).map_err(wrong)?;
        let find = |name| fleet.accidents.iter().find(|accident| accident.name == name);
        let answer = match name.map(find) {
            None => accidents::all(&fleet),
            Some(Some(accident)) => accidents::one(&fleet, accident, &toml),
            Some(None) => return Err(refusal(422, "no accident has this name")),
        };
        answer.map_err(|Failure { code, text }| {
            let status = if code == EXIT_TEMPORARY { 503 } else { 422 };
            refusal(status, strip_str(&text).to_string().trim())
        })
    }
}

/// Writes a status and the answer of one request, with samples alone and on one thread.
pub fn answer_once(path: &str, body: &str, mut out: impl Write + Send) -> io::Result<()> {
    let opened = Opened::new(None).map_err(io::Error::other)?;
    let executor = Executor::new(Some(1));
    let answer = match path {
        "/choices" => Ok(Answer::Whole(opened.choices())),
        path => opened.answer(path, body.as_bytes(), &executor),
    };
    match answer {
        Ok(Answer::Film(film)) => {
            writeln!(out, "200")?;
            film(&executor, &mut out)
        }
        Ok(Answer::Whole(answer)) => writeln!(out, "200\n{answer}"),
        Err((status, errors)) => writeln!(out, "{status}\n{errors}"),
    }
}
