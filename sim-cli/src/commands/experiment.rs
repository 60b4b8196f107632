//! The inputs and options that `lbsim run` and `lbsim sweep` share. An option with one value
//! changes the scenario, and one with several is an axis.

use std::path::{Path, PathBuf};

use lbsim_report::format::{metrics, style, wrap};
use lbsim_runner::execute::Executor;
use lbsim_runner::files;
use lbsim_runner::sweep::file::{POLICY, TRAFFIC};
use lbsim_runner::sweep::options::OptionAxis;
use lbsim_runner::sweep::values::{parse_list, split_list};
use sim_core::UserError;
use sim_core::config::{CustomPolicy, Model};
use sim_core::metrics::Metric;

use crate::input::ScenarioInput;
use crate::options::{Options, PolicyList, describe_assumed};

#[derive(clap::Args)]
pub struct ExperimentArgs {
    /// A scenario: a file, a name from `lbsim list examples`, or - for standard input. Without one,
    /// the options change a built-in scenario
    #[arg(value_name = "FILE")]
    pub files: Vec<PathBuf>,
    /// Vary any scenario key, such as heartbeat.interval=10ms,1s. It can be repeated. VALUES is a
    /// list or a range: 1..8, 10..50:10 (steps of 10) or 1..64:x2 (a factor of 2). A KEY without
    /// values makes that axis the columns of the table
    #[arg(long, value_name = "KEY=VALUES", value_parser = parse_by)]
    by: Vec<By>,
    /// Compare the traffic with multiples of it, such as 1.5x,2x
    #[arg(long, value_name = "TIMES", value_parser = parse_traffic)]
    traffic: Option<OptionAxis>,
    /// Metric to show, such as p95 or error_rate. It can be repeated; see `lbsim list metrics`. The
    /// conclusion and the figure use the first [default: latency_ms_p99]
    #[arg(long, value_name = "NAME", value_delimiter = ',')]
    pub metric: Vec<String>,
    /// Directory for the CSV files. The same command resumes after an interruption
    #[arg(short, long, value_name = "DIR", value_parser = parse_directory)]
    pub out: Option<PathBuf>,
    /// Write the results as a self-contained HTML report
    #[arg(long, value_name = "FILE")]
    pub html: Option<PathBuf>,
    /// Number of threads; it does not change the results [default: all cores]
    #[arg(long, value_name = "T", value_parser = clap::value_parser!(u16).range(1..=1024))]
    pub threads: Option<u16>,
    /// Also show the full setup and more results
    #[arg(short, long)]
    pub verbose: bool,
    /// Print the results as one JSON object
    #[arg(long)]
    pub json: bool,
    /// Print only errors, and the expectations that failed
    #[arg(short, long)]
    pub quiet: bool,
    #[command(flatten)]
    pub options: Options,
}

/// The argument of `--by`.
#[derive(Clone)]
struct By {
    key: String,
    /// Empty if the argument only names an axis.
    values: Vec<String>,
}

/// What a command line asks to simulate.
pub struct Experiment {
    /// The scenario or sweep.
    pub input: ScenarioInput,
    /// The keys that the options with one value change.
    pub overrides: Vec<(String, String)>,
    /// The options that have several.
    pub axes: Vec<OptionAxis>,
    /// What the built-in scenario contributes. Empty if there is a file.
    pub assumed: String,
}

impl ExperimentArgs {
    /// Returns the options given that change what is simulated.
    pub fn simulation_options(&self) -> impl Iterator<Item = &'static str> {
        let options = [
            self.by
                .iter()
                .any(|by| !by.values.is_empty())
                .then_some("--by"),
            self.traffic.is_some().then_some("--traffic"),
        ];
        self.options
            .given()
            .filter(|flag| *flag != "--slo")
            .chain(options.into_iter().flatten())
    }

    /// Returns the key of a `--by` without values.
    pub fn column_key(&self) -> Option<&str> {
        Some(&self.by.iter().find(|by| by.values.is_empty())?.key)
    }

    /// Creates the executor for `--threads`.
    pub fn executor(&self) -> Executor {
        Executor::new(self.threads.map(usize::from))
    }

    /// Resolves the names of `--metric`.
    pub fn metrics(&self, scenario: &Model) -> Result<Vec<&'static Metric>, UserError> {
        self.metric
            .iter()
            .map(|name| metrics::resolve(name, scenario))
            .collect()
    }

    /// Reads the scenario, and divides the options into overrides and axes.
    pub fn load(&self, custom: &[CustomPolicy]) -> Result<Experiment, UserError> {
        if self.files.is_empty() && self.simulation_options().next().is_none() {
            return Err(UserError::new("nothing to simulate")
                .with_help("name a file or an example: `lbsim run herd`, `lbsim sweep quickstart`")
                .with_help("or describe a fleet: --servers 30 --concurrency 4 --service-time 50ms --rate 2000/s"));
        }
        let mut options = self.options.clone();
        options.set.clear();
        let mut axes = Vec::new();
        for By { key, values } in self.by.iter().filter(|by| !by.values.is_empty()) {
            let are_names =
                key == POLICY && !values.iter().any(|it| it.starts_with(['{', '[', '"']));
            if are_names && options.policy_lists.is_empty() {
                let list = PolicyList::parse(&values.join(","));
                options.policy_lists =
                    vec![list.map_err(|problem| UserError::new(problem).context("--by"))?];
            } else {
                axes.push(OptionAxis::by(key, values));
            }
        }
        for (key, value) in &self.options.set {
            if split_list(value).len() > 1 {
                let values = parse_list(value)
                    .map_err(|problem| UserError::new(problem).context("--set"))?;
                axes.push(OptionAxis::by(key, &values));
            } else {
                options.set.push((key.clone(), value.clone()));
            }
        }
        axes.extend(self.traffic.clone());

        let input = ScenarioInput::open(&self.files, custom)?;
        let overrides = options.overrides(&input)?;
        let mut assumed = String::new();
        if let Some(settings) = input.settings() {
            axes.splice(0..0, options.axes(&settings)?);
            if self.files.is_empty() {
                let keys = overrides.iter().map(|(key, _)| key.as_str());
                let keys: Vec<&str> = keys.chain(axes.iter().map(|it| &*it.key)).collect();
                assumed = describe_assumed(&settings, &keys);
            }
        }
        Ok(Experiment {
            input,
            overrides,
            axes,
            assumed,
        })
    }
}

impl Experiment {
    /// Returns the description of a bundled example, whose file the user has not seen, and an empty
    /// line. For any other input, it is empty.
    pub fn introduction(&self) -> String {
        if files::is_embedded(&self.input.file) {
            style::dim(wrap(&files::introduction(&self.input.text))) + "\n"
        } else {
            String::new()
        }
    }
}

/// Parses multiples of the traffic into an axis that starts with the current traffic.
fn parse_traffic(text: &str) -> Result<OptionAxis, String> {
    let mut labels = vec!["1x".to_owned()];
    for factor in parse_list(text)? {
        let factor = factor.trim_end_matches('x').parse::<f64>();
        let factor = factor.map_err(|_| "expected factors such as 1.5x,2x")?;
        labels.push(format!("{factor}x"));
    }
    Ok(OptionAxis {
        option: "--traffic".to_owned(),
        ..OptionAxis::by(TRAFFIC, &sim_core::util::format::unique(labels.into_iter()))
    })
}

fn parse_by(text: &str) -> Result<By, String> {
    let (key, values) = match text.split_once('=') {
        Some((key, values)) => (key, parse_list(values)?),
        None => (text, Vec::new()),
    };
    Ok(By {
        key: key.trim().to_owned(),
        values,
    })
}

fn parse_directory(text: &str) -> Result<PathBuf, String> {
    const FILE_EXTENSIONS: [&str; 7] = ["csv", "tsv", "json", "html", "svg", "png", "pdf"];
    let path = Path::new(text);
    let extension = path.extension().unwrap_or_default();
    if FILE_EXTENSIONS
        .iter()
        .any(|it| extension.eq_ignore_ascii_case(it))
        && !path.is_dir()
    {
        let stem = path.with_extension("");
        return Err(format!(
            "expected a directory; `--out {}` writes points.csv and the other files there",
            stem.display()
        ));
    }
    Ok(path.to_owned())
}
