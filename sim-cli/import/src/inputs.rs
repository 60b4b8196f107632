//! Detects the kind of each input file and combines all files into one scenario.

use std::borrow::Cow;
use std::io::{Cursor, Read};

use sim_core::config::Scenario;
use sim_core::settings::tables::at;
use sim_core::util::format::join_truncated;

use crate::diagnostic::Location;
use crate::load_fit::FittedServer;
use crate::logs::Logs;
use crate::metrics::{self, Metrics};
use crate::proxy::{self, Configuration};
use crate::trace::log::NamedField;
use crate::trace::reader::{Source, decompress};
use crate::{ConcurrencyHint, Diagnostic, ImportedScenario, Rate, Requests, server_count};

/// Maximum size of a configuration or metrics file. A larger file is treated as a log.
const MAX_CONFIGURATION_BYTES: u64 = 1 << 24;

/// The error for `--rate` if the files already provide the request rate.
const RATE_CONFLICT_ERROR: &str = "--rate conflicts with the request rate in the logs or metrics\n  \
    help: omit --rate; to simulate more traffic, use `lbsim compare fleet.toml --traffic 2x`";
/// The error for a utilization without a request rate.
const RATE_MISSING_ERROR: &str = "--utilization needs the request rate\n  \
    help: also pass an access log, or a rate such as --rate 1200/s";

/// Writes the requests of the logs to a trace file, and returns its name for the scenario.
pub type SaveTrace<'a> = dyn FnMut(&mut Requests) -> Result<String, String> + 'a;

/// One input file.
pub struct Input {
    /// The name of the file in messages.
    pub name: String,
    /// The content, which may be compressed.
    pub bytes: Source,
}

/// The options of an import: what the user knows beyond the files.
#[derive(Debug, Default)]
pub struct ImportOptions {
    /// Log fields that the user names because they are not detected.
    pub fields: Vec<NamedField>,
    /// The concurrency or the utilization of the servers.
    pub slots: Option<ConcurrencyHint>,
    /// The request rate, if no file provides it.
    pub rate: Option<Rate>,
    /// The server model of an earlier import, for the same servers under another configuration.
    pub fitted: Option<FittedServer>,
    /// The backend to import if the files have several.
    pub backend: Option<String>,
    /// The largest fraction of log lines that may be malformed.
    pub bad_lines_max: f64,
}

impl ImportOptions {
    /// Returns the options for importing a changed configuration of the fleet `old`.
    ///
    /// The servers keep their concurrency and service time, so removing servers raises the
    /// utilization.
    #[must_use]
    pub fn for_changed_config(self, old: &ImportedScenario) -> Self {
        Self {
            slots: old.slots().map(ConcurrencyHint::Slots).or(self.slots),
            fitted: old.fitted,
            ..self
        }
    }
}

/// The files of one import.
///
/// There can be any number of logs and metrics files. There can be one configuration, or two if one
/// proxy forwards to the other. All Kubernetes manifests together count as one configuration.
#[derive(Default)]
pub struct Inputs {
    configurations: Vec<Configuration>,
    manifests: Manifests,
    metrics: Option<Metrics>,
    logs: Vec<Input>,
    /// The file name and the text of each configuration file.
    pub texts: Vec<(String, String)>,
}

/// Kubernetes manifests, concatenated because an object can refer to one in another file.
#[derive(Default)]
struct Manifests {
    text: String,
    /// The name of each file, and the number of lines that precede it in `text`.
    files: Vec<(String, usize)>,
}

impl Manifests {
    fn add(&mut self, name: String, text: &str) {
        self.files.push((name, self.text.lines().count()));
        self.text
            .extend([text.trim_start_matches('\u{feff}'), "\n---\n"]);
    }

    /// Returns the name of the configuration that the manifests form together.
    fn name(&self) -> String {
        let names: Vec<String> = self.files.iter().map(|(name, _)| name.clone()).collect();
        join_truncated(&names)
    }

    /// Returns the file and the line for `line` in the configuration `name`, which may or may not
    /// be these manifests.
    fn locate_in(&self, name: &str, line: usize) -> Location {
        let in_manifest = self.locate(line).filter(|_| name == self.name());
        let file = name.to_owned();
        in_manifest.unwrap_or(Location { file, line })
    }

    /// Parses the manifests. Returns `None` if there are none.
    fn parse(&self) -> Option<Result<Configuration, Diagnostic>> {
        let name = self.name();
        Some(match proxy::read(&self.text)? {
            Ok(upstreams) => Ok(Configuration::new(name, upstreams, &self.text)),
            Err(error) => Err(self.in_file(&name, error)),
        })
    }

    /// Maps a line of the concatenated text to its file. Returns `None` unless there are several
    /// files.
    fn locate(&self, line: usize) -> Option<Location> {
        if self.files.len() < 2 {
            return None;
        }
        let (file, offset) = self.files.iter().rfind(|(_, offset)| *offset < line)?;
        Some(Location {
            file: file.clone(),
            line: line - offset,
        })
    }

    /// Prefixes `error` with the name of its configuration and resolves its line numbers.
    fn in_file(&self, name: &str, mut error: Diagnostic) -> Diagnostic {
        error.resolve_lines(|line| self.locate(line));
        Diagnostic::from(format!("{name}: ")).then(error)
    }
}

/// Decodes UTF-8, or else Latin-1, which occurs in the comments of old configurations.
fn decode(bytes: &[u8]) -> Cow<'_, str> {
    let latin_1 = || bytes.iter().copied().map(char::from).collect::<String>();
    str::from_utf8(bytes).map_or_else(|_| latin_1().into(), Cow::from)
}

impl Inputs {
    /// Detects the kind of a file and adds it. A log is only read later, by [`Self::import`].
    ///
    /// # Errors
    ///
    /// Returns a message with the file, the line and the fix if the file is unreadable or
    /// malformed.
    pub fn add(&mut self, Input { name, bytes }: Input) -> Result<(), String> {
        let in_file = |problem: &dyn std::fmt::Display| format!("{name}: {problem}");
        let mut start = Vec::new();
        let mut bytes = decompress(bytes).map_err(|error| in_file(&error))?;
        let read = (&mut bytes)
            .take(MAX_CONFIGURATION_BYTES + 1)
            .read_to_end(&mut start);
        let is_short = read.map_err(|error| in_file(&error))? as u64 <= MAX_CONFIGURATION_BYTES;
        let text = if is_short {
            decode(&start)
        } else {
            Cow::default()
        };
        let text = &*text;
        if proxy::is_manifest(text) {
            self.texts.push((name.clone(), text.to_owned()));
            self.manifests.add(name, text);
            return Ok(());
        }
        if let Some(upstreams) = proxy::read(text) {
            let upstreams = upstreams.map_err(|problem| in_file(&String::from(problem)))?;
            self.texts.push((name.clone(), text.to_owned()));
            self.configurations
                .push(Configuration::new(name, upstreams, text));
            return Ok(());
        }
        let mut metrics = self.metrics.take().unwrap_or_default();
        if let Some(read) = metrics::read(&name, text, &mut metrics) {
            self.metrics = Some(metrics);
            return read.map_err(|problem| in_file(&problem));
        }
        // A pipe cannot be rewound, so prepend the bytes that were already read.
        let bytes = Box::new(Cursor::new(start).chain(bytes));
        self.logs.push(Input { name, bytes });
        Ok(())
    }

    /// Builds the scenario that all files describe together.
    ///
    /// With `save_trace`, the scenario replays the requests of the logs. Without it, requests
    /// arrive at random at the mean rate of the logs, and no file is written.
    ///
    /// # Errors
    ///
    /// Returns a message with the file, the line and the fix if the files do not describe a fleet.
    pub fn import(
        self,
        options: &ImportOptions,
        save_trace: Option<&mut SaveTrace<'_>>,
    ) -> Result<ImportedScenario, String> {
        let Self {
            mut configurations,
            manifests,
            metrics,
            logs,
            ..
        } = self;
        configurations.extend(manifests.parse().transpose()?);
        let configuration = Configuration::join_tiers(configurations)?;
        let upstreams = configuration
            .as_ref()
            .map_or(&[][..], |configuration| &configuration.upstreams);
        if let (
            Some(name),
            Some(Configuration {
                name: file,
                upstreams,
                ..
            }),
        ) = (&options.backend, &configuration)
            && upstreams.iter().all(|fleet| fleet.name != *name)
        {
            let names: Vec<String> = upstreams.iter().map(|fleet| fleet.name.clone()).collect();
            return Err(format!(
                "{file} has no backend `{name}`\n  help: pass one of these to --backend: {}",
                join_truncated(&names)
            ));
        }
        let has_logs = !logs.is_empty();
        let has_rate = has_logs
            || metrics
                .as_ref()
                .is_some_and(|metrics| metrics.rate().is_some());
        match (has_rate, options.rate, options.slots) {
            (true, Some(_), _) => return Err(RATE_CONFLICT_ERROR.to_owned()),
            (false, None, Some(ConcurrencyHint::Utilization(_))) => {
                return Err(RATE_MISSING_ERROR.to_owned());
            }
            _ => {}
        }
        let logs = has_logs
            .then(|| Logs::read(logs, options, upstreams))
            .transpose()?;
        let mut front_tier = None;
        let mut imported = match &configuration {
            Some(Configuration {
                name: file,
                upstreams,
                front_name,
                ..
            }) => {
                let logged_backend = logs.as_ref().map(|logs| &*logs.backend);
                let metrics_backend = metrics.as_ref().map(|metrics| &*metrics.fleet);
                let name = options
                    .backend
                    .as_deref()
                    .or(logged_backend)
                    .or(metrics_backend);
                let in_file = |error| manifests.in_file(file, error);
                front_tier = proxy::import_front_tier(upstreams, name).map_err(in_file)?;
                let mut imported = proxy::import_upstream(upstreams, name).map_err(in_file)?;
                // Kubernetes manifests can describe both tiers.
                let front_file = front_name.as_ref().unwrap_or(file);
                let front = front_tier.iter_mut().map(|tier| (tier, front_file));
                for (tier, file) in front.chain([(&mut imported, file)]) {
                    for diagnostic in tier.notes.iter_mut().chain(&mut tier.warnings) {
                        diagnostic.resolve_lines(|line| Some(manifests.locate_in(file, line)));
                    }
                }
                imported
            }
            None if metrics.is_some() => proxy::default_scenario(),
            None => ImportedScenario::default(),
        };
        if let Some(ConcurrencyHint::Slots(slots)) = options.slots {
            imported.set_slots(slots);
        }
        let target = at(&imported.settings, "servers.0.autoscale.target");
        let target = target.and_then(|target| target.as_str()?.parse().ok());
        if let Some(metrics) = metrics {
            imported.merge_measured(metrics.to_scenario(
                server_count(&imported.settings),
                options,
                target,
            ));
        }
        if let Some(rate) = options.rate {
            imported.set_rate(rate);
        }
        if let Some(rate) = imported.rate_without_service_time().filter(|_| !has_logs) {
            imported.fit(rate, options, target);
        }
        if let Some(logs) = logs {
            let mut summary = logs.summarize(
                imported
                    .slots()
                    .map(ConcurrencyHint::Slots)
                    .or(options.slots),
            )?;
            let trace = save_trace
                .map(|save| save(&mut summary.requests))
                .transpose()?;
            imported.merge_measured(summary.into_scenario(trace.as_deref()));
        }
        if let Some(front_tier) = front_tier {
            imported = imported.with_front_tier(front_tier);
        }
        // A newline in a file name or a value would end the TOML comment that holds the message.
        for diagnostic in imported.notes.iter_mut().chain(&mut imported.warnings) {
            diagnostic.replace_control_characters();
        }
        Scenario::parse(&imported.to_toml(), &[], &|_| Err(String::new()))
            .map_err(|errors| format!("the imported scenario is invalid: {}", errors[0]))?;
        Ok(imported)
    }
}
