//! The API behind the page. It is independent of the transport, so that the HTTP server of
//! `lbsim ui` and the WebAssembly binary give byte-identical responses.
//!
//! | Path         | Response                                                              |
//! |--------------|-----------------------------------------------------------------------|
//! | `/choices`   | the policies, the examples and the tour                               |
//! | `/new`       | a scenario made from the fields of a form                             |
//! | `/import`    | a scenario made from a proxy configuration and access logs            |
//! | `/run`       | the error rate and the p99 of each policy, over all replications      |
//! | `/animation` | a binary stream of animation frames                                   |
//! | `/drill`     | a stream of JSON lines, each with everything that is known so far     |

mod choices;
mod drill;
mod edit;
mod error;
mod form;
mod import;
mod run;
mod session;

use std::cell::RefCell;
use std::io::{self, Write};

use lbsim_drill::analysis::UserConfig;
use lbsim_drill::analysis::{DrillError, DrillTarget, Simulate};
use lbsim_drill::text::error::describe_drill_error;
use lbsim_import::SourceFile;
use lbsim_import::proxy::{ConfigFiles, Format};
use lbsim_runner::animation::{self, Animation};
use lbsim_runner::execute::Executor;
use lbsim_runner::simulate::{RunCache, Task};
use lbsim_runner::sweep::replications::Shard;
use lbsim_study::Document;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use sim_core::config::TraceConfig;

use self::choices::Choices;
use self::drill::{PageDrill, Update};
use self::edit::Edit;
pub use self::error::ApiError;
use self::run::PolicyComparison;
pub use self::session::Session;

/// The path that returns the lists of policies and samples. It is the only one without a body.
pub const CHOICES_PATH: &str = "/choices";
/// The path that streams an animation.
pub const ANIMATION_PATH: &str = "/animation";
/// The path that streams the progress of a drill.
pub const DRILL_PATH: &str = "/drill";

const SUPERSEDED: &str = "canceled by a newer request";

/// The body of a request about a scenario.
#[derive(Deserialize)]
struct ScenarioRequest {
    toml: String,
    /// Changes to apply to `toml` first.
    #[serde(default)]
    edits: Vec<Edit>,
    /// The policies to animate side by side. If it is empty, the scenario decides.
    #[serde(default)]
    sides: Vec<String>,
    /// The index of the only run to animate. A browser uses one Web Worker per run.
    run: Option<usize>,
    /// The index of this worker and the number of workers, if several share the runs of a drill.
    worker: Option<(u32, u32)>,
    /// The proxy configuration from which the scenario was imported.
    file: Option<ProxyConfigFile>,
}

#[derive(Deserialize)]
struct ProxyConfigFile {
    /// The file name. It is empty if the text was pasted.
    name: String,
    text: String,
}

impl ProxyConfigFile {
    /// Parses the file, and selects the upstream of the scenario with this name.
    fn parse(&self, scenario: &str) -> Option<UserConfig> {
        let format = Format::detect(&SourceFile::new(&self.name, &self.text))?;
        let name = match &*self.name {
            "" => format.default_file_name(),
            name => name,
        };
        let files = ConfigFiles::parse(vec![(format, SourceFile::new(name, &self.text))]);
        UserConfig::for_scenario(&files.ok()?, scenario)
    }
}

/// Runs a simulation and writes its output as it becomes available.
pub type WriteStream<'a> = dyn FnOnce(&Executor, &mut (dyn Write + Send)) -> io::Result<()> + 'a;

/// Blocks until another worker of the same drill sends a line, and returns that line.
pub type ReceiveLine = dyn Fn() -> io::Result<String>;

/// The body of a successful response.
pub enum Response<'a> {
    /// A complete JSON document.
    Json(Value),
    /// A body that is produced while it is sent. Errors appear inside the stream.
    Stream(Box<WriteStream<'a>>),
}

fn parse_body<'a, T: Deserialize<'a>>(body: &'a [u8]) -> Result<T, ApiError> {
    serde_json::from_slice(body).map_err(ApiError::bad_request)
}

fn to_json(response: &impl Serialize) -> Value {
    serde_json::to_value(response).expect("a response has only string keys")
}

/// Returns the error for a simulation that was stopped in favor of a newer request.
fn superseded() -> ApiError {
    ApiError::new(503, SUPERSEDED)
}

impl Session {
    /// Returns the response for [`CHOICES_PATH`].
    pub fn choices(&self) -> Value {
        to_json(&Choices::new(self.opened_file(), &self.custom_policies))
    }

    /// Handles a request with a JSON body. `receive` is called only if the request says that
    /// several workers share a drill.
    pub fn handle<'a>(
        &'a self,
        path: &str,
        body: &[u8],
        executor: &Executor,
        receive: &'a ReceiveLine,
    ) -> Result<Response<'a>, ApiError> {
        match path {
            "/new" => form::create_scenario(body).map(Response::Json),
            "/import" => import::create_scenario(body).map(Response::Json),
            "/run" => self.run(parse_body(body)?, executor).map(Response::Json),
            ANIMATION_PATH => self.animate(parse_body(body)?, executor),
            DRILL_PATH => self.drill(parse_body(body)?, receive),
            _ => Err(ApiError::not_found()),
        }
    }

    fn apply_edits(&self, toml: &str, edits: &[Edit]) -> Result<String, ApiError> {
        // If the scenario was invalid before the edit, its own errors are more useful.
        edit::apply_all(toml, edits).map_err(|problem| match self.parse_scenario(toml) {
            Ok(_) => ApiError::unprocessable(problem),
            Err(invalid) => self.invalid_scenario(toml, invalid),
        })
    }

    fn animate(
        &self,
        request: ScenarioRequest,
        executor: &Executor,
    ) -> Result<Response<'_>, ApiError> {
        let run = request.run;
        let toml = self.apply_edits(&request.toml, &request.edits)?;
        let scenario = self
            .scenario_with_policies(&toml, &request.sides)
            .map_err(|invalid| self.invalid_scenario(&toml, invalid))?;
        if run.is_some_and(|run| run >= animation::run_count(&scenario)) {
            return Err(ApiError::unprocessable(
                "the animation has no run with this index",
            ));
        }
        let plan = self
            .plan(scenario, &toml)
            .map_err(|errors| self.invalid_scenario(&toml, errors))?;
        let traces = |config: &TraceConfig| self.open_trace(config);
        let scenario = Task::new(&plan, executor, &traces)
            .scenario_with_warmup()?
            .ok_or_else(superseded)?;
        Ok(Response::Stream(Box::new(move |executor, out| {
            let animation = Animation {
                scenario: &scenario,
                toml: &toml,
                traces: &|config: &TraceConfig| self.open_trace(config),
                only_policy: run,
                summarize: lbsim_render::json::point::with_all_metrics,
            };
            animation::write(&animation, executor, out)
        })))
    }

    /// Simulates all replications of a scenario, as `lbsim run` does.
    fn run(&self, request: ScenarioRequest, executor: &Executor) -> Result<Value, ApiError> {
        let toml = &request.toml;
        let scenario = self
            .parse_scenario(toml)
            .map_err(|invalid| self.invalid_scenario(toml, invalid))?;
        let plan = self
            .plan(scenario, toml)
            .map_err(|errors| self.invalid_scenario(toml, errors))?;
        let traces = |config: &TraceConfig| self.open_trace(config);
        let results = Task::new(&plan, executor, &traces)
            .run_to_results()?
            .ok_or_else(superseded)?;
        Ok(to_json(&PolicyComparison::new(&results)))
    }

    /// Streams a drill as JSON lines. An error is the last line.
    ///
    /// If several workers share the drill, all of them run the same search, and each simulates only
    /// its share of the runs. After each batch, a worker writes its results as a JSON array and
    /// waits for the arrays of the others.
    fn drill<'a>(
        &'a self,
        request: ScenarioRequest,
        receive: &'a ReceiveLine,
    ) -> Result<Response<'a>, ApiError> {
        let ScenarioRequest { worker, file, .. } = request;
        let toml = self.apply_edits(&request.toml, &request.edits)?;
        let shard = worker.filter(|(index, count)| index < count);
        let shard = shard.map_or(Shard::ALL, |(index, count)| Shard { index, count });
        Ok(Response::Stream(Box::new(move |executor, out| {
            let (out, earlier) = (RefCell::new(out), RunCache::default());
            let write = |line: &str| out.borrow_mut().write_all(format!("{line}\n").as_bytes());
            let exchange = |results: &str| {
                write(results)?;
                (1..shard.count).map(|_| receive()).collect()
            };
            let read =
                |document: &Document| self.resolve(document).map_err(|invalid| invalid.errors);
            let traces = |config: &TraceConfig| self.open_trace(config);
            let simulate: &Simulate<'_> = &|scenarios| {
                let plan = self.plan_failure_tests(scenarios, &toml);
                let plan = plan.map_err(|_| "the trace file can no longer be read")?;
                let task = Task::new(&plan, executor, &traces);
                let results = Task {
                    shard,
                    cache: Some(&earlier),
                    ..task
                }
                .run_and_exchange(&exchange)?;
                Ok(results.ok_or(SUPERSEDED)?)
            };
            let target = Document::parse(&toml, &[])
                .and_then(|document| DrillTarget::new(document, &read, simulate));
            let mut target = match target {
                Ok(target) => target,
                Err(errors) => {
                    return write(&self.invalid_scenario(&toml, errors).body.to_string());
                }
            };
            target.config = file.and_then(|file| file.parse(&target.builder.base.name));
            let send = |update: &Update| {
                let line = serde_json::to_string(update).expect("an update has only string keys");
                write(&line).map_err(|error| DrillError::Simulation(error.into()))
            };
            let toml = &toml;
            PageDrill {
                target: &target,
                toml,
            }
            .run(&send)
            .or_else(|error| {
                let response = ApiError::unprocessable(describe_drill_error(error));
                write(&response.body.to_string())
            })
        })))
    }
}

/// Handles a single request on the current thread, without an opened file. Writes the status code
/// on one line, followed by the body.
pub fn handle_once(
    path: &str,
    body: &str,
    receive: &ReceiveLine,
    mut out: impl Write + Send,
) -> io::Result<()> {
    let session = Session::new(&[]);
    let executor = Executor::new(Some(1));
    let response = match path {
        CHOICES_PATH => Ok(Response::Json(session.choices())),
        path => session.handle(path, body.as_bytes(), &executor, receive),
    };
    match response {
        Ok(Response::Stream(write)) => {
            writeln!(out, "200")?;
            write(&executor, &mut out)
        }
        Ok(Response::Json(body)) => writeln!(out, "200\n{body}"),
        Err(ApiError { status, body }) => writeln!(out, "{status}\n{body}"),
    }
}
