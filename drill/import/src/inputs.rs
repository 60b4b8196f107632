//! Detects the kind of each input file and combines all files into one scenario.

mod comparison;

pub use comparison::{BackendVersions, ConfigComparison};

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::io::{Cursor, Read};

use lbsim_runner::study::Study;
use lbsim_trace::log::NamedField;
use lbsim_trace::reader::{Source, decompress};
use sim_core::UserError;
use sim_core::settings::error::ConfigError;
use sim_core::util::format::join_truncated;

use crate::load_fit::FittedServer;
use crate::logs::{KnownServers, Logs};
use crate::metrics::{self, Metrics};
use crate::proxy::include::normalize;
use crate::proxy::{self, BackendId, ConfigFiles, Format, IncludeLoader, Upstream};
use crate::settings::{get, set};
use crate::{
    Assumption, Diagnostic, DiagnosticKind, ImportedScenario, NODES_KEY, RATE_KEY, Rate, Requests,
    SourceFile, StatedLimits, StatedServiceTime, Translation, parse_utilization, server_count,
    servers_in_use, templates,
};

/// Maximum size of a configuration or metrics file. A larger file is treated as a log.
const MAX_CONFIGURATION_BYTES: u64 = 1 << 24;

/// Maximum size of a file of no known format that a configuration may turn out to include.
const MAX_FRAGMENT_BYTES: usize = 1 << 20;
/// Maximum number of files that are read because a configuration includes them.
const MAX_INCLUDED_FILES: usize = 2_000;
/// Maximum length of a chain of includes that is followed. Real ones have about 3 files.
const MAX_INCLUDE_DEPTH: usize = 20;

/// How an encrypted file starts, and the program that decrypts it.
const ENCRYPTION_HEADERS: [(&[u8], &str); 2] = [
    (b"$ANSIBLE_VAULT;", "Ansible Vault"),
    (b"\0GITCRYPT", "git-crypt"),
];

/// Writes the requests of the logs to a trace file, and returns its name for the scenario.
pub type SaveTrace<'a> = dyn FnMut(&mut Requests) -> Result<String, UserError> + 'a;

/// One input file.
pub struct Input {
    /// The name of the file in messages.
    pub name: String,
    /// The content, which may be compressed.
    pub bytes: Source,
}

/// The options of an import: what the user knows beyond the files.
#[derive(Clone, Debug, Default)]
pub struct ImportOptions {
    /// Log fields that the user names because they are not detected.
    pub fields: Vec<NamedField>,
    /// The workers or threads of each server.
    pub concurrency: Option<u32>,
    /// The mean CPU utilization of the servers, from 0 to 1.
    pub utilization: Option<f64>,
    /// The request rate, if no file provides it.
    pub rate: Option<Rate>,
    /// The service time of all servers, if no file provides it.
    pub service_time: Option<StatedServiceTime>,
    /// The number of servers, if no file provides it.
    pub servers: Option<u32>,
    /// The number of load balancers.
    pub balancers: Option<u32>,
    /// The backend to import if the files have several.
    pub backend: Option<String>,
    /// The largest fraction of log lines that may be malformed.
    pub bad_lines_max: f64,
}

/// The files of one import.
///
/// There can be any number of logs and metrics files. There can be one configuration, or two if one
/// proxy forwards to the other. All Kubernetes manifests together count as one configuration.
#[derive(Default)]
pub struct Inputs {
    configurations: Vec<(Format, SourceFile)>,
    metrics: Option<Metrics>,
    logs: Vec<Input>,
    /// The short files among `logs`. One that a configuration includes is not a log.
    fragments: Vec<SourceFile>,
    /// The warnings about included files that are encrypted.
    encrypted: Vec<Diagnostic>,
}

/// A finished import. It can import other versions of the configuration for the same traffic and
/// servers, without reading the logs again.
#[derive(Clone, Debug)]
pub struct Import {
    /// The scenario, and what the user should know about it.
    pub scenario: ImportedScenario,
    /// The configuration files. There are none if only logs or metrics were given.
    pub config: ConfigFiles,
    load: Load,
}

/// What is known about the traffic and the servers, apart from the configuration.
#[derive(Clone, Debug, Default)]
struct Load {
    /// The backend that the user, the logs or the metrics name.
    backend: Option<String>,
    /// Selects another backend or route than the main one. Its load counts as assumed.
    other: Option<BackendId>,
    concurrency: Option<u32>,
    /// The CPU utilization that the user has stated.
    utilization: Option<f64>,
    /// The CPU utilization in the metrics.
    measured_utilization: Option<f64>,
    rate: Option<Rate>,
    service_time: Option<StatedServiceTime>,
    servers: Option<u32>,
    balancers: Option<u32>,
    from_metrics: Option<ImportedScenario>,
    from_logs: Option<ImportedScenario>,
    has_logs: bool,
    /// The server model that the first import has fitted to the rate and the utilization.
    fitted: Option<FittedServer>,
}

/// Decodes UTF-8, or else Latin-1, which occurs in the comments of old configurations.
fn decode(bytes: &[u8]) -> Cow<'_, str> {
    let latin_1 = || bytes.iter().copied().map(char::from).collect::<String>();
    str::from_utf8(bytes).map_or_else(|_| latin_1().into(), Cow::from)
}

/// Returns the diagnostic for the file `name` if `bytes` are encrypted.
fn report_encryption(name: &str, bytes: &[u8]) -> Option<Diagnostic> {
    let (_, program) = (ENCRYPTION_HEADERS.iter()).find(|(start, _)| bytes.starts_with(start))?;
    let message = format!("the file is encrypted with {program}, so its settings cannot be read");
    let diagnostic = Diagnostic::at(
        DiagnosticKind::NotSimulated,
        &SourceFile::new(name, "").line(1),
        message,
    );
    Some(diagnostic.with_help("if it affects load balancing, import a decrypted copy"))
}

impl Inputs {
    /// Detects the kind of a file and adds it. A log is only read later, by [`Self::import`].
    ///
    /// # Errors
    ///
    /// Fails if the file is unreadable or
    /// malformed.
    pub fn add(&mut self, Input { name, bytes }: Input) -> Result<(), UserError> {
        let in_file =
            |problem: &dyn std::fmt::Display| UserError::new(problem.to_string()).in_file(&name);
        let mut start = Vec::new();
        let mut bytes = decompress(bytes).map_err(|error| in_file(&error))?;
        let read = (&mut bytes)
            .take(MAX_CONFIGURATION_BYTES + 1)
            .read_to_end(&mut start);
        let is_short = read.map_err(|error| in_file(&error))? as u64 <= MAX_CONFIGURATION_BYTES;
        if let Some(error) = report_encryption(&name, &start) {
            return Err(error.into());
        }
        // A log is read line by line, which never ends for a device such as /dev/zero.
        if !is_short && start.contains(&0) && !start.contains(&b'\n') {
            return Err(in_file(
                &"this is binary data; pass a log or a configuration file",
            ));
        }
        let text = if is_short {
            decode(&start)
        } else {
            Cow::default()
        };
        let text = &*text;
        let file = SourceFile::new(&name, text);
        let format = Format::detect(&file);
        templates::check_is_rendered(&file, format)?;
        if let Some(format) = format {
            self.configurations.push((format, file));
            self.claim_fragments();
            return Ok(());
        }
        let had_metrics = self.metrics.is_some();
        if let Some(read) = metrics::read(&name, text, self.metrics.get_or_insert_default()) {
            return read.map_err(|error| error.in_file(&name));
        }
        self.metrics.take_if(|_| !had_metrics);
        if start.len() <= MAX_FRAGMENT_BYTES {
            self.fragments.push(file);
        }
        // A pipe cannot be rewound, so prepend the bytes that were already read.
        let bytes = Box::new(Cursor::new(start).chain(bytes));
        self.logs.push(Input { name, bytes });
        self.claim_fragments();
        Ok(())
    }

    /// Returns the includes of all configuration files, each with the format of its file.
    fn includes(&self) -> Vec<(Format, proxy::Include)> {
        let of_format = |format: &Format| {
            let files = self.configurations.iter().filter(|(it, _)| it == format);
            let files: Vec<SourceFile> = files.map(|(_, file)| file.clone()).collect();
            std::iter::repeat(*format).zip(format.includes(&files))
        };
        Format::ALL.iter().flat_map(of_format).collect()
    }

    /// Moves the files of no known format that a configuration includes to the configurations.
    fn claim_fragments(&mut self) {
        while !self.fragments.is_empty() {
            let names: Vec<&str> = self.fragments.iter().map(SourceFile::name).collect();
            let mut includes = self.includes().into_iter();
            let Some((format, position)) = includes
                .find_map(|(format, include)| Some((format, *include.select(&names).first()?)))
            else {
                return;
            };
            let file = self.fragments.remove(position);
            self.logs.retain(|log| log.name != file.name());
            self.configurations.push((format, file));
        }
    }

    /// Adds the files that the configurations include and that `loader` supplies. Call it after
    /// all other files have been added. The import warns about an include that matches no file.
    ///
    /// # Errors
    ///
    /// Fails if the included files are too many or nested too deeply.
    pub fn add_included(&mut self, loader: &dyn IncludeLoader) -> Result<(), UserError> {
        let names = self.configurations.iter().map(|(_, file)| file.name());
        let mut seen: BTreeSet<String> = names.map(normalize).collect();
        let max_files = self.configurations.len() + MAX_INCLUDED_FILES;
        for depth in 0.. {
            let count = self.configurations.len();
            for (format, include) in self.includes() {
                let paths = loader.find(&include).into_iter();
                for path in paths.filter(|path| seen.insert(normalize(path))) {
                    if depth == MAX_INCLUDE_DEPTH || self.configurations.len() == max_files {
                        return Err(include
                            .location
                            .error("too many files are included")
                            .with_help("pass only the files that describe the backend"));
                    }
                    if let Some(mut bytes) = loader.read(&path, MAX_CONFIGURATION_BYTES) {
                        if let Some(warning) = report_encryption(&path, &bytes) {
                            self.encrypted.push(warning);
                            bytes.clear();
                        }
                        let file = SourceFile::new(&path, &decode(&bytes));
                        self.configurations.push((format, file));
                    }
                }
            }
            if self.configurations.len() == count {
                break;
            }
            self.claim_fragments();
        }
        Ok(())
    }

    /// Parses only the configuration files.
    ///
    /// # Errors
    ///
    /// Fails if a configuration is malformed.
    pub fn parse_config(&self) -> Result<ConfigFiles, UserError> {
        let files = self.configurations.iter().map(|(_, file)| file);
        let parsed = ConfigFiles::parse(self.configurations.clone());
        parsed.map_err(|error| templates::explain(error, files))
    }

    /// Returns whether any file is a log or has metrics.
    pub const fn has_measurements(&self) -> bool {
        !self.logs.is_empty() || self.metrics.is_some()
    }

    /// Builds the scenario that all files describe together.
    ///
    /// With `save_trace`, the scenario replays the requests of the logs. Without it, requests
    /// arrive at random at the mean rate of the logs, and no file is written.
    ///
    /// # Errors
    ///
    /// Fails if the files do not describe a fleet.
    pub fn import(
        self,
        options: &ImportOptions,
        save_trace: Option<&mut SaveTrace<'_>>,
    ) -> Result<Import, UserError> {
        let config = self.parse_config()?;
        let Self {
            metrics,
            mut logs,
            fragments,
            ..
        } = self;
        if let Some(name) = &options.backend {
            check_backend_exists(&config, name)?;
        }
        let has_logs = !logs.is_empty();
        let has_rate = has_logs
            || metrics
                .as_ref()
                .is_some_and(|metrics| metrics.rate().is_some());
        match (has_rate, options.rate, options.utilization) {
            (true, Some(_), _) => {
                // A file of no known format counts as a log until it is read.
                logs.retain(|log| fragments.iter().any(|it| it.name() == log.name));
                if !logs.is_empty() {
                    Logs::read(logs, options, config.upstreams())?;
                }
                let problem = "--rate conflicts with the request rate in the logs or metrics";
                let help = "omit --rate; to simulate more traffic, use \
                            `lbsim sweep fleet.toml --rate 1x,2x`";
                return Err(UserError::new(problem).with_help(help));
            }
            (false, None, Some(_)) => {
                let help = "also pass an access log, or a rate such as --rate 1200/s";
                return Err(UserError::new("--utilization needs the request rate").with_help(help));
            }
            _ => {}
        }
        let logs = has_logs
            .then(|| Logs::read(logs, options, config.upstreams()))
            .transpose()?;
        let logged_backend = logs.as_ref().map(|logs| logs.backend.clone());
        let metrics_backend = metrics.as_ref().map(|metrics| metrics.fleet.clone());
        let mut load = Load {
            backend: options
                .backend
                .clone()
                .or(logged_backend)
                .or(metrics_backend),
            concurrency: options.concurrency,
            utilization: options.utilization,
            measured_utilization: metrics.as_ref().and_then(Metrics::utilization),
            rate: options.rate,
            service_time: options.service_time.clone(),
            servers: options.servers,
            balancers: options.balancers,
            has_logs,
            ..Load::default()
        };
        // Metrics and logs are interpreted with what is already known about the servers.
        let configured = load.import_back_tier(&config)?;
        let mut known = KnownServers {
            limits: load.stated_limits(&config, None),
            utilization: options.utilization.or(load.measured_utilization),
            is_utilization_stated: options.utilization.is_some(),
            count: match options.servers {
                Some(count) => count as usize,
                None => servers_in_use(&configured.settings),
            },
        };
        if let Some(metrics) = metrics {
            let rate = metrics.rate().map(|(rate, _)| Rate(rate)).or(options.rate);
            let arrivals = rate.map(|rate| (rate, known.count));
            let stated = load.stated_limits(&config, arrivals);
            let servers = server_count(&configured.settings).max(1);
            let target = autoscaler_target(&configured);
            load.from_metrics = Some(metrics.to_scenario(servers, arrivals, stated, target)?);
            // The utilization in the metrics belongs to their rate, not to that of the logs.
            if options.utilization.is_none() && stated.cpu_interval_ns.is_some() {
                (known.limits, known.utilization) = (stated, None);
            }
        }
        if let Some(logs) = logs {
            let mut summary = logs.summarize(known)?;
            let trace = save_trace
                .map(|save| save(&mut summary.requests))
                .transpose()?;
            load.from_logs = Some(summary.into_scenario(trace.as_deref()));
        }
        let mut scenario = load.import(&config)?;
        let start = scenario.differences().count();
        scenario.warnings.splice(start..start, self.encrypted);
        load.fitted = scenario.fitted;
        Ok(Import {
            scenario,
            config,
            load,
        })
    }
}

/// Fails if there is a configuration and it has no upstream called `name`.
fn check_backend_exists(config: &ConfigFiles, name: &str) -> Result<(), UserError> {
    let upstreams = config.upstreams().iter();
    let names: Vec<String> = upstreams.map(|upstream| upstream.name.clone()).collect();
    if config.is_empty() || config.upstreams().iter().any(|it| it.is_called(name)) {
        return Ok(());
    }
    let files: Vec<String> = config.files().map(|file| file.name().to_owned()).collect();
    let problem = format!("{} has no backend `{name}`", join_truncated(&files));
    let help = format!("pass one of these to --backend: {}", join_truncated(&names));
    let error = UserError::new(problem).with_help(help);
    Err(match &files[..] {
        [file] => error.with_file(file),
        _ => error,
    })
}

/// Returns the error for a value that a scenario does not allow. It names the line that sets the
/// value, if that is known.
fn explain_invalid_scenario(
    error: &ConfigError,
    imported: &ImportedScenario,
    upstream: Option<&Upstream>,
) -> UserError {
    // Notes name a key without its policy and without the position of its server group.
    let parts = error.key.split('.');
    let parts = parts.skip(if error.key.starts_with("policy.") {
        2
    } else {
        0
    });
    let parts: Vec<&str> = parts.filter(|it| it.parse::<usize>().is_err()).collect();
    let key = parts.join(".");
    let mut notes = imported.notes.iter();
    let note = notes.find(|note| !key.is_empty() && note.is_about(&key));
    let explained = match note.and_then(|note| note.location().zip(note.translation())) {
        Some((location, Translation { directive, .. })) => {
            location.error(format!("`{directive}` cannot be simulated: {error}"))
        }
        None => {
            match upstream.filter(|_| matches!(parts[..], ["servers"] | ["servers", "count", ..])) {
                Some(upstream) => {
                    let location = upstream.location_of_servers();
                    location.error(format!(
                        "this number of servers cannot be simulated: {error}"
                    ))
                }
                None => format!("the imported scenario is invalid: {error}").into(),
            }
        }
    };
    match &error.allowed {
        Some(allowed) => explained.with_help(format!("the allowed values are: {allowed}")),
        None => explained,
    }
}

/// Returns the target utilization of the autoscaler, if there is one.
fn autoscaler_target(imported: &ImportedScenario) -> Option<f64> {
    let target = get(&imported.settings, "servers.0.autoscale.target")?;
    parse_utilization(target.as_str()?).ok()
}

impl Load {
    /// Returns the upstreams among which [`Self::backend`] selects.
    fn upstreams<'c>(&self, config: &'c ConfigFiles) -> &'c [Upstream] {
        match self.other {
            Some(id) => config.upstream(id).map_or(&[], std::slice::from_ref),
            None => config.upstreams(),
        }
    }

    /// Returns the limits that the user, the configuration and the metrics state. That of the CPU
    /// needs `arrivals`: the request rate, and the number of servers that receive it.
    fn stated_limits(&self, config: &ConfigFiles, arrivals: Option<(Rate, usize)>) -> StatedLimits {
        let upstream = proxy::select_upstream(self.upstreams(config), self.backend.as_deref());
        let utilization = self.utilization.or(self.measured_utilization);
        let cpu_interval_ns = (utilization.zip(arrivals))
            .map(|(utilization, (Rate(rate), servers))| 1e9 * utilization * servers as f64 / rate);
        StatedLimits {
            workers: self.concurrency,
            cores: upstream.and_then(|upstream| upstream.cpu_limit),
            cpu_interval_ns,
        }
    }

    /// Builds the scenario of the tier that has the application servers.
    fn import_back_tier(&self, config: &ConfigFiles) -> Result<ImportedScenario, UserError> {
        let mut imported = if !config.is_empty() {
            proxy::import_upstream(self.upstreams(config), self.backend.as_deref())
                .map_err(|error| templates::explain(error, config.files()))?
        } else if self.from_metrics.is_some() {
            proxy::default_scenario()
        } else {
            ImportedScenario::default()
        };
        if let Some(count) = self.servers {
            imported.replace_assumed_server_count(count);
        }
        if let Some(slots) = self.concurrency {
            imported.set_slots(slots);
        }
        let target = autoscaler_target(&imported);
        if let Some(measured) = &self.from_metrics {
            imported.merge_measured(measured.clone());
        }
        if let Some(rate) = self.rate {
            imported.set_rate(rate);
        }
        let rate = imported.rate_without_service_time();
        if let Some(rate) = rate.filter(|_| !self.has_logs) {
            let arrivals = (rate, servers_in_use(&imported.settings));
            let stated = self.stated_limits(config, Some(arrivals));
            imported.fit(
                rate,
                stated,
                self.service_time.as_ref(),
                self.fitted,
                target,
            );
        }
        if let Some(measured) = &self.from_logs {
            imported.merge_measured(measured.clone());
        }
        Ok(imported)
    }

    /// Builds and validates the scenario of all tiers.
    fn import(&self, config: &ConfigFiles) -> Result<ImportedScenario, UserError> {
        let mut imported = self.import_back_tier(config)?;
        if let Some(stated) = &self.service_time {
            imported.set_service_time(stated)?;
        }
        if let Some(count) = self.servers {
            imported.confirm_server_count(count)?;
        }
        if self.other.is_some() && !imported.is_assumed(RATE_KEY) {
            let hint = "to use the real load of this backend, select it with --backend NAME";
            imported.assumptions.push(Assumption::new(RATE_KEY, hint));
        }
        imported.assume_idempotent();
        if self.balancers.is_none() {
            imported.assume_http2_clients();
        }
        if let Some(front) =
            proxy::import_front_tier(self.upstreams(config), self.backend.as_deref())?
        {
            imported = imported.with_front_tier(front);
        }
        if let Some(count) = self.balancers {
            imported.set(NODES_KEY, count.into());
        }
        imported.warnings.sort_by_key(|it| !it.is_difference());
        // A newline in a file name or a value would end the TOML comment that holds the message.
        for diagnostic in imported.notes.iter_mut().chain(&mut imported.warnings) {
            diagnostic.replace_control_characters();
        }
        let upstream = proxy::select_upstream(self.upstreams(config), self.backend.as_deref());
        Study::parse(&imported.to_toml(), &[], &|_| Err(String::new()))
            .map_err(|errors| explain_invalid_scenario(&errors[0], &imported, upstream))?;
        Ok(imported)
    }
}

impl ConfigFiles {
    /// Builds the scenario of one backend or route, with an assumed load.
    ///
    /// # Errors
    ///
    /// Fails if it has no servers, or a setting that cannot be simulated.
    pub fn import_backend(&self, id: BackendId) -> Result<ImportedScenario, UserError> {
        let load = Load {
            other: Some(id),
            ..Load::default()
        };
        load.import(self)
    }
}

impl Import {
    /// Returns the upstream that the scenario simulates, or `None` if there is no configuration.
    pub fn upstream(&self) -> Option<&Upstream> {
        proxy::select_upstream(
            self.load.upstreams(&self.config),
            self.load.backend.as_deref(),
        )
    }

    /// Imports another version of the configuration.
    ///
    /// The traffic stays the same, and each server keeps its concurrency and its service time.
    /// Removing servers therefore raises the utilization.
    ///
    /// # Errors
    ///
    /// Fails if `config` does not describe a fleet.
    pub fn with_config(&self, config: ConfigFiles) -> Result<Self, UserError> {
        let mut backend = self.load.backend.clone();
        if backend.as_deref().is_none_or(str::is_empty) {
            let name = self.upstream().map(|upstream| upstream.name.clone());
            let exists = |name: &String| config.upstreams().iter().any(|new| new.name == *name);
            backend = name.filter(exists);
        }
        self.with_version(config, backend, None)
    }

    /// Works like [`Self::with_config`], and gives the traffic to `backend` or to `other`.
    fn with_version(
        &self,
        config: ConfigFiles,
        backend: Option<String>,
        other: Option<BackendId>,
    ) -> Result<Self, UserError> {
        let load = Load {
            backend,
            other,
            ..self.load.clone()
        };
        let mut scenario = load.import(&config)?;
        // An assumed rate is a utilization, which would otherwise follow the number of servers.
        let [old, new] = [&self.scenario, &scenario].map(|it| server_count(&it.settings));
        let rate = get(&self.scenario.settings, RATE_KEY).and_then(toml::Value::as_str);
        if let Some(share) = rate.and_then(|rate| parse_utilization(rate).ok())
            && old != new
        {
            let percent = 100.0 * share * old as f64 / new as f64;
            set(&mut scenario.settings, RATE_KEY, format!("{percent:.3}%"));
        }
        Ok(Self {
            scenario,
            config,
            load,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_encrypted_include_is_skipped_with_a_warning() {
        struct Vault;
        impl IncludeLoader for Vault {
            fn find(&self, _: &proxy::Include) -> Vec<String> {
                vec!["keys.conf".to_owned()]
            }

            fn read(&self, _: &str, _: u64) -> Option<Vec<u8>> {
                Some(b"$ANSIBLE_VAULT;1.1;AES256\n3031\n".to_vec())
            }
        }
        let text = "server { include keys.conf; location / { proxy_pass http://10.0.0.1; } }";
        let (name, bytes) = ("site.conf".to_owned(), Box::new(Cursor::new(text)));
        let mut inputs = Inputs::default();
        inputs.add(Input { name, bytes }).expect("NGINX");
        inputs.add_included(&Vault).expect("one file");
        let import = inputs.import(&ImportOptions::default(), None);
        let [warning] = &import.expect("a fleet").scenario.warnings[..] else {
            panic!("expected one warning");
        };
        assert!(
            warning
                .message()
                .starts_with("keys.conf:1: the file is encrypted")
        );
    }

    #[test]
    fn endless_binary_data_is_refused() {
        let input = Input {
            name: "zero".to_owned(),
            bytes: Box::new(std::io::repeat(0)),
        };
        let error = Inputs::default().add(input).expect_err("it is no log");
        assert!(
            error.message().starts_with("zero: this is binary data"),
            "{error}"
        );
    }
}
