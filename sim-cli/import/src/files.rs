//! What the files of a fleet say together.

use std::borrow::Cow;
use std::io::{Cursor, Read};

use sim_core::base::text::listed;
use sim_core::config::Scenario;
use sim_core::document::tables::at;

use crate::load::Fitted;
use crate::logs::Logs;
use crate::metrics::{self, Metrics};
use crate::proxy::{self, Configuration};
use crate::trace::log::NamedField;
use crate::trace::reader::{Source, decompressed};
use crate::{Imported, Rate, Requests, Slots, servers};

/// Longest file that may be a configuration [bytes].
const CONFIGURATION_MAX: u64 = 1 << 24;

const HAS_RATE: &str = "--rate: the files say how many requests come; for more of them: `lbsim compare fleet.toml --traffic 2x`";
const LACKS_RATE: &str = "--slots: how busy servers are says nothing without their requests; import a log too, or add --rate 1200/s";

/// Writes the requests of the logs to a trace file, and returns its name for the scenario.
pub type SaveTrace<'a> = dyn FnMut(&mut Requests) -> Result<String, String> + 'a;

pub struct Input {
    /// For people.
    pub name: String,
    pub bytes: Source,
}

#[derive(Debug, Default)]
pub struct Known {
    /// Where logs have parts of a request, if that is not found.
    pub fields: Vec<NamedField>,
    pub slots: Option<Slots>,
    /// Where no file says it.
    pub rate: Option<Rate>,
    /// What was worked out for the same servers under another configuration.
    pub fitted: Option<Fitted>,
    /// The one that is meant, where files have several.
    pub backend: Option<String>,
    /// Largest share of lines in a log that may be no requests.
    pub bad_lines_max: f64,
}

impl Known {
    /// For a changed configuration of the fleet `old`. Its servers stay what they are: fewer of them are busier.
    #[must_use]
    pub fn after(self, old: &Imported) -> Self {
        Self {
            slots: old.slots().map(Slots::Number).or(self.slots),
            fitted: old.fitted,
            ..self
        }
    }
}

/// Any number of logs and figures, and a configuration, or two of which one forwards to the other.
#[derive(Default)]
pub struct Files {
    configurations: Vec<Configuration>,
    manifests: Manifests,
    metrics: Option<Metrics>,
    logs: Vec<Input>,
    /// Name and text of each configuration.
    pub texts: Vec<(String, String)>,
}

/// Files of Kubernetes: one object names another, wherever that is.
#[derive(Default)]
struct Manifests {
    text: String,
    /// The name of each file, and the lines before it.
    files: Vec<(String, usize)>,
}

impl Manifests {
    fn add(&mut self, name: String, text: &str) {
        self.files.push((name, self.text.lines().count()));
        self.text
            .extend([text.trim_start_matches('\u{feff}'), "\n---\n"]);
    }

    fn configuration(&self) -> Option<Result<Configuration, String>> {
        let name = listed(
            &self
                .files
                .iter()
                .map(|(name, _)| name.clone())
                .collect::<Vec<_>>(),
        );
        Some(match proxy::read(&self.text)? {
            Ok(fleets) => Ok(Configuration::new(name, fleets, &self.text)),
            Err(problem) => Err(format!("{name}: {problem}")),
        })
    }

    /// A sentence about all files, with the name of the file before each line.
    fn located(&self, sentence: &str) -> String {
        let mut parts = sentence.split("line ");
        let first = parts.next().unwrap_or_default().to_owned();
        let located = |part: &str| {
            let rest = part.trim_start_matches(|c: char| c.is_ascii_digit());
            let line: usize = part
                .strip_suffix(rest)?
                .parse()
                .ok()
                .filter(|_| self.files.len() > 1)?;
            let (name, before) = self.files.iter().rfind(|(_, before)| *before < line)?;
            Some(format!("{name}:{}{rest}", line - before))
        };
        parts.fold(first, |all, part| {
            all + &located(part).unwrap_or_else(|| format!("line {part}"))
        })
    }
}

/// Comments in old configurations may be Latin-1.
fn text(bytes: &[u8]) -> Cow<'_, str> {
    let latin_1 = || bytes.iter().copied().map(char::from).collect::<String>();
    str::from_utf8(bytes).map_or_else(|_| latin_1().into(), Cow::from)
}

impl Files {
    /// Recognises a file. An error names it, the line and what helps.
    pub fn add(&mut self, Input { name, bytes }: Input) -> Result<(), String> {
        let wrong = |problem: &dyn std::fmt::Display| format!("{name}: {problem}");
        let mut start = Vec::new();
        let mut bytes = decompressed(bytes).map_err(|error| wrong(&error))?;
        let read = (&mut bytes)
            .take(CONFIGURATION_MAX + 1)
            .read_to_end(&mut start);
        let is_short = read.map_err(|error| wrong(&error))? as u64 <= CONFIGURATION_MAX;
        let text = if is_short {
            text(&start)
        } else {
            Cow::default()
        };
        let text = &*text;
        if proxy::is_manifest(text) {
            self.texts.push((name.clone(), text.to_owned()));
            self.manifests.add(name, text);
            return Ok(());
        }
        if let Some(found) = proxy::read(text) {
            let found = found.map_err(|problem| wrong(&problem))?;
            self.texts.push((name.clone(), text.to_owned()));
            self.configurations
                .push(Configuration::new(name, found, text));
            return Ok(());
        }
        let mut metrics = self.metrics.take().unwrap_or_default();
        if let Some(read) = metrics::read(&name, text, &mut metrics) {
            self.metrics = Some(metrics);
            return read.map_err(|problem| wrong(&problem));
        }
        // Pipes can be read only once.
        let bytes = Box::new(Cursor::new(start).chain(bytes));
        self.logs.push(Input { name, bytes });
        Ok(())
    }

    /// Builds the scenario that all files describe together.
    ///
    /// With `save_trace`, the scenario replays the requests of the logs. Without it, requests arrive
    /// at random at the mean rate of the logs, and no file is written.
    ///
    /// # Errors
    ///
    /// Returns a message with the file, the line and the fix if the files do not describe a fleet.
    pub fn import(
        self,
        known: &Known,
        save_trace: Option<&mut SaveTrace<'_>>,
    ) -> Result<Imported, String> {
        let Self {
            mut configurations,
            manifests,
            metrics,
            logs,
            ..
        } = self;
        configurations.extend(
            manifests
                .configuration()
                .transpose()
                .map_err(|problem| manifests.located(&problem))?,
        );
        let configuration = Configuration::joined(configurations)?;
        let fleets = configuration
            .as_ref()
            .map_or(&[][..], |found| &found.fleets);
        if let (
            Some(name),
            Some(Configuration {
                name: file, fleets, ..
            }),
        ) = (&known.backend, &configuration)
            && fleets.iter().all(|fleet| fleet.name != *name)
        {
            let names: Vec<String> = fleets.iter().map(|fleet| fleet.name.clone()).collect();
            return Err(format!("--backend {name}: {file} has {}", listed(&names)));
        }
        let has_logs = !logs.is_empty();
        let has_rate = has_logs || metrics.as_ref().is_some_and(|own| own.rate().is_some());
        match (has_rate, known.rate, known.slots) {
            (true, Some(_), _) => return Err(HAS_RATE.to_owned()),
            (false, None, Some(Slots::Busy(_))) => return Err(LACKS_RATE.to_owned()),
            _ => {}
        }
        let logs = has_logs
            .then(|| Logs::read(logs, known, fleets))
            .transpose()?;
        let mut in_front = None;
        let mut imported = match &configuration {
            Some(Configuration {
                name: file, fleets, ..
            }) => {
                let of_logs = logs.as_ref().map(|logs| &*logs.backend);
                let of_metrics = metrics.as_ref().map(|metrics| &*metrics.fleet);
                let name = known.backend.as_deref().or(of_logs).or(of_metrics);
                let wrong = |problem: String| format!("{file}: {}", manifests.located(&problem));
                in_front = proxy::in_front(fleets, name).map_err(wrong)?;
                let mut imported = proxy::imported(fleets, name).map_err(wrong)?;
                for Imported { found, open, .. } in in_front.iter_mut().chain([&mut imported]) {
                    found
                        .iter_mut()
                        .chain(open)
                        .for_each(|line| *line = manifests.located(line));
                }
                imported
            }
            None if metrics.is_some() => proxy::guessed(),
            None => Imported::default(),
        };
        if let Some(Slots::Number(slots)) = known.slots {
            imported.set_slots(slots);
        }
        let target = at(&imported.settings, "servers.0.autoscale.target");
        let target = target.and_then(|target| target.as_str()?.parse().ok());
        if let Some(metrics) = metrics {
            imported.add_logs(metrics.imported(servers(&imported.settings), known, target));
        }
        if let Some(rate) = known.rate {
            imported.set_rate(rate);
        }
        if let Some(rate) = imported.rate_without_work().filter(|_| !has_logs) {
            imported.fit(rate, known, target);
        }
        if let Some(logs) = logs {
            let mut fleet = logs.fleet(imported.slots().map(Slots::Number).or(known.slots))?;
            let trace = save_trace
                .map(|save| save(&mut fleet.requests))
                .transpose()?;
            imported.add_logs(fleet.imported(trace.as_deref()));
        }
        if let Some(in_front) = in_front {
            imported = imported.behind(in_front);
        }
        // Names of files and values in them may hold anything, such as the end of a comment.
        for line in imported.found.iter_mut().chain(&mut imported.open) {
            *line = line.replace(char::is_control, " ");
        }
        Scenario::parse(&imported.scenario(), &[], &|_| Err(String::new()))
            .map_err(|errors| format!("the files lead to an impossible scenario: {}", errors[0]))?;
        Ok(imported)
    }
}
