//! The options that describe a fleet, which all commands share.
//!
//! For a scenario file, each option overrides a key, as it does in `lbsim`. For configurations and
//! logs, the options about the load and the size go to the importer, which fits the servers to them.

use clap::{ArgMatches, Args, FromArgMatches};
use lbsim_import::{
    ImportOptions, NamedField, Rate, StatedServiceTime, check_concurrency, parse_utilization,
};
use sim_core::UserError;
use sim_core::config::TraceConfig;
use sim_core::settings::{RawRate, Value, parse_rate};

use lbsim_cli::options::{Options, configured_proxy};
use lbsim_cli::terminal::print_status;

/// The heading of the options that apply to any input.
const FLEET_HEADING: &str = "Options that describe the fleet";
/// The heading of the options that only an import uses.
const IMPORT_HEADING: &str = "Options for configurations and logs";

/// The options of `lbsim` that every command has, each with its help if that differs.
const SHARED_OPTIONS: [(&str, Option<&str>); 8] = [
    (
        "--rate",
        Some("Total request rate, such as 1200/s. A log has its own rate"),
    ),
    ("--service-time", None),
    (
        "--servers",
        Some("Number of servers. Use it with a scenario, or if the files do not list the servers"),
    ),
    (
        "--concurrency",
        Some("Workers or threads per server. Omit it for an event loop, such as Node.js"),
    ),
    ("--balancers", None),
    ("--policy", None),
    ("--slo", None),
    ("--seed", None),
];

/// Returns the declaration of the option `flag` of `lbsim`.
pub fn shared_argument(flag: &str) -> clap::Arg {
    let argument = Options::arguments().find(|it| it.get_id() == flag);
    (argument.expect("an option of lbsim")).help_heading(FLEET_HEADING)
}

/// What the user knows about a fleet, or wants to change about it.
#[derive(Clone)]
pub struct FleetFlags {
    /// The options that `lbsim` has too. They include `--set` if the command declares it.
    pub options: Options,
    /// The options that apply only to configurations and logs.
    pub import: ImportFlags,
}

#[derive(Clone, clap::Args)]
pub struct ImportFlags {
    /// Mean CPU utilization of the servers, such as 45%. With --concurrency, the tighter limit
    /// decides
    #[arg(long, value_name = "PERCENT", value_parser = parse_utilization)]
    #[arg(help_heading = FLEET_HEADING)]
    utilization: Option<f64>,
    /// The backend to use, if the files have several. It can be an upstream, a cluster, a service or
    /// a Deployment
    #[arg(long, value_name = "NAME", help_heading = IMPORT_HEADING)]
    pub backend: Option<String>,
    /// Map a JSON or CSV log field that was not detected. FIELD is time, latency, status, backend,
    /// server, key or method
    #[arg(long = "field", value_name = "FIELD=NAME[:UNIT]", help_heading = IMPORT_HEADING)]
    fields: Vec<NamedField>,
    /// Largest fraction of log lines that may be malformed. They are reported and skipped
    /// [default: 0.01]
    #[arg(long, value_name = "FRACTION", value_parser = parse_share)]
    #[arg(help_heading = IMPORT_HEADING)]
    bad_lines_max: Option<f64>,
}

impl Args for FleetFlags {
    fn augment_args(command: clap::Command) -> clap::Command {
        let shared = SHARED_OPTIONS.map(|(flag, help)| match help {
            Some(help) => shared_argument(flag).help(help),
            None => shared_argument(flag),
        });
        ImportFlags::augment_args(command.args(shared))
    }

    fn augment_args_for_update(command: clap::Command) -> clap::Command {
        Self::augment_args(command)
    }
}

impl FromArgMatches for FleetFlags {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        Ok(Self {
            options: Options::from_arg_matches(matches)?,
            import: ImportFlags::from_arg_matches(matches)?,
        })
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        *self = Self::from_arg_matches(matches)?;
        Ok(())
    }
}

impl FleetFlags {
    /// Divides the options into those of the importer, and those that change the imported scenario.
    pub fn split_for_import(&self) -> Result<(ImportOptions, Options), UserError> {
        let mut rest = self.options.clone();
        let rate = rest.take("--rate").as_ref().map(absolute_rate);
        let time = rest.take("--service-time");
        let time = time.as_ref().map(StatedServiceTime::new).transpose();
        let mut count = |flag| match rest.take(flag) {
            Some(Value::Integer(Some(count))) => u32::try_from(count).ok(),
            _ => None,
        };
        let concurrency = count("--concurrency").map(check_concurrency).transpose();
        let flags = &self.import;
        let known = ImportOptions {
            fields: flags.fields.clone(),
            concurrency: concurrency.map_err(|error| error.context("--concurrency"))?,
            utilization: flags.utilization,
            rate: rate.transpose()?,
            service_time: time.map_err(|error| error.context("--service-time"))?,
            servers: count("--servers"),
            balancers: count("--balancers"),
            bad_lines_max: (flags.bad_lines_max).unwrap_or(TraceConfig::default().bad_lines_max),
            backend: flags.backend.clone(),
        };
        Ok((known, rest))
    }

    /// Returns the options of the importer.
    pub fn import_options(&self) -> Result<ImportOptions, UserError> {
        Ok(self.split_for_import()?.0)
    }

    /// Warns if `--policy` replaces the proxy of the `imported` configuration with another system.
    pub fn warn_about_other_systems(&self, imported: &Value) {
        let Some((system, _)) = configured_proxy(imported) else {
            return;
        };
        for policy in self.options.policies() {
            if !policy.is_of(system) {
                print_status(format_args!(
                    "warning: `{}` does not get the timeouts, retries and checks of your {} files",
                    policy.name, system.title
                ));
            }
        }
    }
}

impl ImportFlags {
    /// Returns the flags of the options that were given.
    pub fn given(&self) -> impl Iterator<Item = &'static str> + use<> {
        let flags = [
            self.utilization.is_some().then_some("--utilization"),
            self.backend.is_some().then_some("--backend"),
            (!self.fields.is_empty()).then_some("--field"),
            self.bad_lines_max.is_some().then_some("--bad-lines-max"),
        ];
        flags.into_iter().flatten()
    }
}

/// Converts the value of `--rate`. A configuration has no capacity that a percentage could refer to.
fn absolute_rate(value: &Value) -> Result<Rate, UserError> {
    match value.as_str().map(parse_rate) {
        Some(Ok(RawRate::PerSecond(rate))) => Ok(Rate(rate)),
        _ => Err(
            UserError::new("a configuration needs a rate such as --rate 1200/s")
                .with_help("state how busy the servers are with --utilization"),
        ),
    }
}

fn parse_share(text: &str) -> Result<f64, String> {
    match text.parse::<f64>() {
        Ok(share @ 0.0..=1.0) => Ok(share),
        _ => Err("expected a number from 0 to 1".to_owned()),
    }
}
