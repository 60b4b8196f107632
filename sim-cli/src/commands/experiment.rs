//! The inputs and options that `lbsim run` and `lbsim sweep` share. An option with one value
//! changes the scenario, and one with several is an axis.

use std::path::{Path, PathBuf};

use lbsim_render::format::{metrics, style, wrap};
use lbsim_runner::execute::Executor;
use lbsim_runner::files;
use lbsim_runner::sweep::file::{POLICY, TRAFFIC};
use lbsim_runner::sweep::options::{OptionAxis, OptionValue};
use lbsim_runner::sweep::values::{parse_list, split_list};
use sim_core::UserError;
use sim_core::config::{CustomPolicy, Model};
use sim_core::metrics::Metric;
use sim_core::settings::units::parse_duration;
use sim_core::util::time::Nanos;

use super::flags::{FlagOverride, Values, list_of};
use super::fleet::{Fleet, FleetArgs, LoggedRequests, combine};
use super::policy_option::PolicyList;

#[derive(clap::Args)]
pub struct ExperimentArgs {
    /// A scenario, or proxy configurations and logs. A scenario is a file, a name from `lbsim list
    /// examples`, or - for standard input. Without a file, the options describe the fleet
    #[arg(value_name = "FILE")]
    pub files: Vec<PathBuf>,
    /// Vary any scenario key, such as heartbeat.interval=10ms,1s. It can be repeated. VALUES is a
    /// list or a range: 1..8, 10..50:10 (steps of 10) or 1..64:x2 (a factor of 2). A KEY without
    /// values makes that axis the columns of the table
    #[arg(long, value_name = "KEY=VALUES", value_parser = parse_by)]
    by: Vec<By>,
    /// Compare the traffic with multiples of it, such as 1.5x,2x
    #[arg(long, value_name = "TIMES", value_parser = list_of(parse_factor))]
    traffic: Option<Values<f64>>,
    /// Metric to show, such as p95 or error_rate. It can be repeated; see `lbsim list metrics`. The
    /// conclusion and the figure use the first [default: latency_ms_p99]
    #[arg(long, value_name = "NAME", value_delimiter = ',')]
    pub metric: Vec<String>,
    /// Simulated time of each run, such as 60s. It includes the warm-up
    #[arg(long, value_name = "TIME", value_parser = list_of(parse_time))]
    duration: Option<Values<Nanos>>,
    /// Time at the start of each run that is not measured, or auto
    #[arg(long, value_name = "TIME", value_parser = list_of(check_warmup))]
    warmup: Option<Values<()>>,
    /// Number of runs of each policy and setting
    #[arg(long, value_name = "R")]
    replications: Option<u32>,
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
    pub fleet: FleetArgs,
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
    /// The scenario or sweep, with the options that have one value.
    pub fleet: Fleet,
    /// The options that have several.
    pub axes: Vec<OptionAxis>,
    /// The options that describe a fleet without a file and were not given, with the values used.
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
            self.duration.is_some().then_some("--duration"),
            self.warmup.is_some().then_some("--warmup"),
            self.replications.is_some().then_some("--replications"),
            (!self.fleet.set.is_empty()).then_some("--set"),
        ];
        self.fleet
            .flags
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

    /// Loads the files, or builds a scenario from the options if there are none.
    pub fn load(&self, custom: &[CustomPolicy]) -> Result<Experiment, UserError> {
        if self.files.is_empty() && self.simulation_options().next().is_none() {
            return Err(UserError::new("nothing to simulate")
                .with_help("name a file or an example: `lbsim run herd`, `lbsim sweep quickstart`")
                .with_help("or describe a fleet: --servers 30 --concurrency 4 --service-time 50ms --rate 2000/s"));
        }
        let mut args = FleetArgs {
            set: Vec::new(),
            ..self.fleet.clone()
        };
        let mut axes = Vec::new();
        for By { key, values } in self.by.iter().filter(|by| !by.values.is_empty()) {
            let are_names =
                key == POLICY && !values.iter().any(|it| it.starts_with(['{', '[', '"']));
            if are_names && args.flags.policy_lists.is_empty() {
                let list = PolicyList::parse(&values.join(","));
                args.flags.policy_lists =
                    vec![list.map_err(|problem| UserError::new(problem).context("--by"))?];
            } else {
                axes.push(OptionAxis::by(key, values));
            }
        }
        for (key, value) in &self.fleet.set {
            if split_list(value).len() > 1 {
                let values = parse_list(value)
                    .map_err(|problem| UserError::new(problem).context("--set"))?;
                axes.push(OptionAxis::by(key, &values));
            } else {
                args.set.push((key.clone(), value.clone()));
            }
        }
        let mut run_length = Vec::from_iter(
            self.replications
                .map(|it| FlagOverride::new("--replications", "replications", it)),
        );
        for (option, key, texts) in [
            (
                "--duration",
                "duration",
                self.duration.as_ref().map(Values::texts),
            ),
            (
                "--warmup",
                "warmup",
                self.warmup.as_ref().map(Values::texts),
            ),
        ] {
            match texts.as_deref() {
                Some([text]) => run_length.push(FlagOverride::new(option, key, text.as_str())),
                Some(texts) => axes.push(OptionAxis {
                    option: option.to_owned(),
                    ..OptionAxis::by(key, texts)
                }),
                None => {}
            }
        }
        axes.extend(self.traffic.as_ref().map(traffic_axis));

        let mut fleet = self.load_fleet(&args, custom)?;
        fleet.overrides = combine(&run_length, &fleet.overrides, &fleet.given)?;
        if let Some(settings) = fleet.given.settings() {
            axes.splice(0..0, args.flags.axes(&settings)?);
        }
        axes.extend(self.utilization_axis(&args, custom)?);
        let assumed = if self.files.is_empty() {
            let keys = args
                .set
                .iter()
                .map(|(key, _)| key)
                .chain(axes.iter().map(|axis| &axis.key));
            args.flags.describe_assumed(&keys.collect::<Vec<_>>())
        } else {
            String::new()
        };
        fleet.report_import();
        Ok(Experiment {
            fleet,
            axes,
            assumed,
        })
    }

    fn load_fleet(&self, args: &FleetArgs, custom: &[CustomPolicy]) -> Result<Fleet, UserError> {
        if self.files.is_empty() {
            args.generate(custom)
        } else {
            args.load(&self.files, LoggedRequests::Replay, custom)
        }
    }

    /// A utilization is no scenario key, so the servers' CPUs are fitted to each value.
    fn utilization_axis(
        &self,
        args: &FleetArgs,
        custom: &[CustomPolicy],
    ) -> Result<Option<OptionAxis>, UserError> {
        let mut values = Vec::new();
        for (label, flags) in args.flags.for_each_utilization() {
            let fleet = self.load_fleet(
                &FleetArgs {
                    flags,
                    ..args.clone()
                },
                custom,
            )?;
            let settings = fleet.given.settings().unwrap_or_default();
            let groups = settings.get("servers").and_then(toml::Value::as_array);
            let overrides = groups
                .into_iter()
                .flatten()
                .enumerate()
                .flat_map(|(index, group)| {
                    ["cores", "cpu_time"].map(|key| {
                        Some((
                            format!("servers.{index}.{key}"),
                            group.get(key)?.to_string(),
                        ))
                    })
                });
            values.push(OptionValue {
                label,
                overrides: overrides.flatten().collect(),
            });
        }
        Ok((!values.is_empty()).then(|| OptionAxis {
            option: "--utilization".to_owned(),
            key: "cpu".to_owned(),
            values,
        }))
    }
}

impl Experiment {
    /// Returns the description of a bundled example, whose file the user has not seen, and an empty
    /// line. For any other input, it is empty.
    pub fn introduction(&self) -> String {
        let given = &self.fleet.given;
        if files::is_embedded(&given.file) {
            style::dim(wrap(&files::introduction(&given.text))) + "\n"
        } else {
            String::new()
        }
    }
}

/// Returns the axis with the current traffic and the given multiples of it.
fn traffic_axis(factors: &Values<f64>) -> OptionAxis {
    let labels = [&1.0]
        .into_iter()
        .chain(factors.iter())
        .map(|factor| format!("{factor}x"));
    OptionAxis {
        option: "--traffic".to_owned(),
        ..OptionAxis::by(TRAFFIC, &sim_core::util::format::unique(labels))
    }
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

fn parse_factor(text: &str) -> Result<f64, &'static str> {
    text.trim_end_matches('x')
        .parse()
        .map_err(|_| "expected factors such as 1.5x,2x")
}

fn parse_time(text: &str) -> Result<Nanos, String> {
    parse_duration(text).map_err(|problem| format!("{problem}; write a time such as 60s"))
}

fn check_warmup(text: &str) -> Result<(), String> {
    if text == "auto" {
        Ok(())
    } else {
        parse_time(text).map(drop)
    }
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
