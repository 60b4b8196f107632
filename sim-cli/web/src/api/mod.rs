//! What the page asks, and the answers: the same from the server of `lbsim ui` and from the program inside a web site.

mod drill;
mod edit; // changes of a scenario's text
mod session;

use std::cell::RefCell;
use std::io::{self, Cursor, Write};

use anstream::adapter::strip_str;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bench_harness::error::StoreError;
use bench_harness::execute::Executor;
use bench_harness::files;
use bench_harness::film::{self, Film};
use bench_harness::simulate::{EarlierRuns, Task};
use bench_harness::sweep::replications::Shard;
use lbsim_import::proxy::edit::Configured;
use lbsim_import::{Files, Input, Known};
use serde::Deserialize;
use serde_json::{Value, json};
use sim_core::config::{ConfigError, PRESETS, PolicyConfig, Preset, SYSTEMS, TraceConfig};

use self::drill::Drilled;
use self::edit::Edit;
pub use self::session::Session;
use self::session::{START, samples};
use lbsim_analysis::scenario::{Overrides, has_any};
use lbsim_render::drill::Fleet;
use lbsim_render::error::{CliError, EXIT_TEMPORARY};
use lbsim_render::format::errors;
use lbsim_render::wizard::Question;
use lbsim_render::wizard::fleet::{FIRST_WEB_QUESTION, FORM, InvalidAnswer, file_from_web_form};

const ENDED: &str = "a newer request has ended this one";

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
    /// Of a drill: the number of this worker, and how many there are.
    worker: Option<(u32, u32)>,
    /// The configuration that the scenario was made of.
    file: Option<File>,
}

/// A file of the user. What was pasted has an empty name.
#[derive(Deserialize)]
struct File {
    name: String,
    text: String,
}

/// What the import form of the page sends.
#[derive(Deserialize)]
struct Pasted {
    /// A proxy configuration or a scenario. It may be empty if there are logs.
    text: String,
    #[serde(default)]
    logs: Vec<Upload>,
    /// The request rate and the utilization, where the files do not give them.
    answers: [Option<String>; 2],
}

/// A file that the user selected in the page.
#[derive(Deserialize)]
struct Upload {
    name: String,
    /// The bytes of the file, which may be compressed.
    base64: String,
}

/// What a policy does, without whose it is: `weighted turns` of `NGINX's default: weighted turns`. Others have it too.
fn mechanism(about: &str) -> String {
    let (_, what) = about
        .split_once(": ")
        .filter(|(whose, _)| whose.contains("'s"))
        .unwrap_or(("", about));
    let (first, rest) = what.split_at(1);
    first.to_uppercase() + rest
}

/// A scenario from the answers to the questions of `lbsim new`.
fn created(body: &[u8]) -> Result<Value, Refusal> {
    let answers = parsed(body)?;
    let wrong = |InvalidAnswer {
                     index: number,
                     problem: text,
                 }| {
        (
            422,
            json!({ "errors": [{ "text": text, "question": number }] }),
        )
    };
    file_from_web_form(&answers)
        .map(|toml| json!({ "toml": toml }))
        .map_err(wrong)
}

/// A scenario from a proxy configuration and access logs, what was `found` in it, and which answers it `lacks`. Its comment says what
/// was understood and what is to be checked. One that is a scenario already stays as it is.
fn imported(body: &[u8]) -> Result<Value, Refusal> {
    let Pasted {
        text,
        logs,
        answers: [rate, busy],
    } = parsed(body)?;
    if has_any(&text, &["servers"]) {
        return Ok(json!({ "toml": text }));
    }
    let wrong = |problem: String| refusal(422, &problem);
    let rate = rate.as_deref().map(str::parse).transpose().map_err(wrong)?;
    let slots = busy.as_deref().map(str::parse).transpose().map_err(wrong)?;
    let mut files = Files::default();
    let mut add = |name: String, bytes: Vec<u8>| {
        files
            .add(Input {
                name,
                bytes: Box::new(Cursor::new(bytes)),
            })
            .map_err(wrong)
    };
    if logs.is_empty() || !text.trim().is_empty() {
        add("the pasted text".to_owned(), text.into_bytes())?;
    }
    for Upload { name, base64 } in logs {
        add(
            name,
            STANDARD
                .decode(base64)
                .map_err(|error| refusal(400, &error.to_string()))?,
        )?;
    }
    let bad_lines_max = TraceConfig::default().bad_lines_max;
    let known = Known {
        slots,
        rate,
        bad_lines_max,
        ..Known::default()
    };
    // A browser has no file system for a trace.
    let imported = files.import(&known, None).map_err(wrong)?;
    let (toml, found) = (imported.scenario(), imported.found.first());
    Ok(json!({ "toml": toml, "found": found, "lacks": imported.lacks() }))
}

/// Writes an answer while it simulates it.
pub type WriteParts<'a> = dyn FnOnce(&Executor, &mut (dyn Write + Send)) -> io::Result<()> + 'a;
/// Waits for the next line that another worker has written.
pub type Hear = dyn Fn() -> io::Result<String>;

pub enum Answer<'a> {
    Whole(Value),
    Parts(Box<WriteParts<'a>>),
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

impl Session {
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
        let plain =
            lbsim_analysis::policies().filter(|policy| Preset::named(policy.name()).is_none());
        let plain = plain.map(|policy| {
            json!({ "name": policy.name(), "about": policy.about(), "group": "Policies alone" })
        });
        let questions = FORM.questions().into_iter().skip(FIRST_WEB_QUESTION);
        let questions = questions
            .map(|Question { example, text, .. }| json!({ "text": text, "example": example }));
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

    pub fn answer<'a>(
        &'a self,
        path: &str,
        body: &[u8],
        executor: &Executor,
        hear: &'a Hear,
    ) -> Result<Answer<'a>, Refusal> {
        match path {
            "/film" => self.film(body, executor),
            "/run" => self.simulated(body, executor).map(Answer::Whole),
            "/new" => created(body).map(Answer::Whole),
            "/import" => imported(body).map(Answer::Whole),
            "/drill" => self.drilled(body, hear),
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
        let Request {
            toml,
            edits,
            sides,
            run,
            ..
        } = parsed(body)?;
        let toml = self.edited(&toml, &edits)?;
        let wrong = |errors| faulty(&toml, errors);
        let scenario = self.compared(&toml, &sides).map_err(wrong)?;
        if run.is_some_and(|run| run >= film::runs(&scenario)) {
            return Err(refusal(422, "the film has no such run"));
        }
        let plan = self.plan(scenario, &toml).map_err(wrong)?;
        let traces = |config: &TraceConfig| self.trace(config);
        let scenario = finished(Task::whole(&plan, executor, &traces).settled())?;
        Ok(Answer::Parts(Box::new(move |executor, out| {
            let traces = &|config: &TraceConfig| self.trace(config);
            film::write(
                &Film {
                    scenario: &scenario,
                    toml: &toml,
                    traces,
                    run,
                },
                executor,
                out,
            )
        })))
    }

    /// What `lbsim run` says of a scenario.
    fn simulated(&self, body: &[u8], executor: &Executor) -> Result<Value, Refusal> {
        let Request { toml, .. } = &parsed(body)?;
        let wrong = |errors| faulty(toml, errors);
        let plan = self
            .plan(self.scenario(toml).map_err(wrong)?, toml)
            .map_err(wrong)?;
        let traces = |config: &TraceConfig| self.trace(config);
        let results = Task::whole(&plan, executor, &traces).results();
        Ok(lbsim_render::json::run::json(
            &finished(results)?,
            &self.traces.skipped(),
        ))
    }

    /// Lines with what a drill knows so far, or with errors. Workers make the same search, each with its share of the runs: it writes
    /// these as a list, and hears those of the others.
    fn drilled<'a>(&'a self, body: &[u8], hear: &'a Hear) -> Result<Answer<'a>, Refusal> {
        let Request {
            toml,
            edits,
            worker,
            file,
            ..
        } = parsed(body)?;
        let toml = self.edited(&toml, &edits)?;
        let shard = worker.filter(|(index, count)| index < count);
        let shard = shard.map_or(Shard::WHOLE, |(index, count)| Shard { index, count });
        Ok(Answer::Parts(Box::new(move |executor, out| {
            let (out, earlier) = (RefCell::new(out), EarlierRuns::default());
            let write = |line: &str| out.borrow_mut().write_all(format!("{line}\n").as_bytes());
            let exchange = |own: &str| {
                write(own)?;
                (1..shard.count).map(|_| hear()).collect()
            };
            let read = |overrides: &Overrides| self.read(&toml, overrides);
            let traces = |config: &TraceConfig| self.trace(config);
            let simulate = |scenarios| {
                let plan = self.plan_of(scenarios, &toml);
                let plan = plan.map_err(|_| "the trace has gone".to_owned())?;
                let task = Task::whole(&plan, executor, &traces);
                let results = Task {
                    shard,
                    earlier: Some(&earlier),
                    ..task
                }
                .shared(&exchange)?;
                results.ok_or_else(|| CliError::new(EXIT_TEMPORARY, &ENDED))
            };
            let fleet = &match Fleet::new(&toml, &[], &read, &simulate) {
                Ok(fleet) => fleet,
                Err(errors) => return write(&faulty(&toml, errors).1.to_string()),
            };
            let file =
                file.and_then(|own| Configured::new(own.name, &own.text, &fleet.scenario.name));
            let told = |line: Value| Ok(write(&line.to_string())?);
            Drilled {
                fleet,
                toml: &toml,
                file,
            }
            .tell(&told)
            .or_else(|CliError { text, .. }| {
                let text = strip_str(&text).to_string();
                write(
                    &refusal(422, text.trim().trim_start_matches("error: "))
                        .1
                        .to_string(),
                )
            })
        })))
    }
}

/// Writes a status and the answer of one request, with samples alone and on one thread.
pub fn answer_once(
    path: &str,
    body: &str,
    hear: &Hear,
    mut out: impl Write + Send,
) -> io::Result<()> {
    let opened = Session::new(None).map_err(io::Error::other)?;
    let executor = Executor::new(Some(1));
    let answer = match path {
        "/choices" => Ok(Answer::Whole(opened.choices())),
        path => opened.answer(path, body.as_bytes(), &executor, hear),
    };
    match answer {
        Ok(Answer::Parts(write)) => {
            writeln!(out, "200")?;
            write(&executor, &mut out)
        }
        Ok(Answer::Whole(answer)) => writeln!(out, "200\n{answer}"),
        Err((status, errors)) => writeln!(out, "{status}\n{errors}"),
    }
}
