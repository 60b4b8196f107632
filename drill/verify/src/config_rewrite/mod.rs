//! Rewrites the user's proxy configuration so that it has one upstream with the emulated servers.
//!
//! The settings for server selection, health checks, queueing and retries are copied. A health check
//! keeps its timing, but gets a fixed path, no headers, and accepts the emulated servers' response.
//!
//! Each rewrite visits every scope that a request passes through, from the settings of the process
//! to those of a server. A setting that it does not copy unchanged is recorded as an [`Omission`],
//! unless a list names it as routing or as unrelated to requests. An unknown setting is therefore
//! never dropped silently.

mod caddy;
mod envoy;
mod haproxy;
mod isolation;
mod nginx;
mod traefik;

use std::net::{Ipv4Addr, SocketAddrV4};

use lbsim_import::proxy::{ConfigFiles, Upstream};
use lbsim_import::syntax::statement::Word;
use lbsim_import::syntax::yaml::is_same_key;
use lbsim_import::{Location, SourceFile};
use lbsim_redact::UserText;
use sim_core::UserError;
use sim_core::util::format::unique;

use isolation::Violation;

/// The statuses with which an emulated server fails.
const ERROR_STATUSES: [&str; 2] = ["500", "503"];

/// The omission of a copy that hashes the path, in which emulated clients send the key of a request.
const HASH_KEY: &str = "the hash key";
/// The omission of a copy whose original connects to its servers with TLS.
const SERVER_TLS: &str = "TLS to the servers";
/// The omission of a copy whose original has more than the simulated route to its servers.
const OTHER_ROUTES: &str = "other routes to the servers";

/// The user's configuration, which is never modified.
#[derive(Clone, Copy)]
pub struct SourceConfig<'a> {
    /// The files of the configuration.
    pub files: &'a [SourceFile],
    /// The upstream to test.
    pub upstream: &'a Upstream,
}

impl<'a> SourceConfig<'a> {
    /// Selects `upstream`, which is one of those in `files`.
    pub fn new(files: &'a ConfigFiles, upstream: &'a Upstream) -> Self {
        let files = files.files_of(upstream);
        Self { files, upstream }
    }
}

/// The addresses that a rewritten configuration must have.
pub struct RewriteTarget<'a> {
    /// The address on which the proxy listens.
    pub balancer: SocketAddrV4,
    /// A free address for a second listener of the proxy.
    pub spare: SocketAddrV4,
    /// The addresses of the emulated servers.
    pub servers: &'a [SocketAddrV4],
}

/// A rewritten configuration.
#[derive(Debug, Default)]
pub struct RewrittenConfig {
    /// The text of the file.
    pub text: String,
    /// For each line of `text`, its line number in the user's file, or 0 if it was generated.
    pub lines: Vec<usize>,
    /// Arguments to add to the proxy's command line.
    pub arguments: Vec<String>,
    /// The directives that were omitted.
    pub omitted: Vec<Omission>,
    /// An address at which the proxy rejects a malformed request at once, however many requests
    /// wait for a server. Without one, a stall of the proxy is not detected.
    pub probe: Option<SocketAddrV4>,
}

/// A directive of the user's configuration that a rewritten one lacks.
#[derive(Debug, PartialEq, Eq)]
pub struct Omission {
    name: String,
    /// Tells an edited directive from the original one. It can hold secrets, so it is never shown.
    value: UserText,
}

/// How to configure and start one kind of proxy. Each process runs in its own directory.
pub struct ProxyKind {
    /// The name in `lbsim list policies`.
    pub name: &'static str,
    /// The name in messages.
    pub title: &'static str,
    /// The name of the configuration file.
    pub file: &'static str,
    /// The command line that prints the version.
    pub version: &'static str,
    /// The command line that runs the proxy in the foreground. `FILE` stands for the configuration
    /// file.
    pub run: &'static str,
    /// A version, and the arguments that are added to `run` from that version on.
    pub newer_arguments: Option<(&'static str, &'static str)>,
    /// The requests per second that one core can proxy and emulate with accurate timing. Caddy
    /// and Traefik get less than the others. At 1,250 req/s, both stalled for over 300 ms.
    pub max_rate_per_core: f64,
    /// Rewrites the user's configuration.
    pub rewrite: fn(SourceConfig<'_>, &RewriteTarget<'_>) -> Result<RewrittenConfig, UserError>,
}

static SYSTEMS: [ProxyKind; 5] = [
    ProxyKind {
        name: "haproxy",
        title: "HAProxy",
        file: "haproxy.cfg",
        version: "haproxy -v",
        run: "haproxy -db -f FILE",
        newer_arguments: None,
        max_rate_per_core: 2_500.0,
        rewrite: haproxy::rewrite,
    },
    ProxyKind {
        name: "nginx",
        title: "NGINX",
        file: "nginx.conf",
        version: "nginx -v",
        run: "nginx -p ./ -c FILE",
        // Otherwise NGINX opens the error log of the installation before it reads the file.
        newer_arguments: Some(("1.19.5", "-e stderr")),
        max_rate_per_core: 2_500.0,
        rewrite: nginx::rewrite,
    },
    ProxyKind {
        name: "envoy",
        title: "Envoy",
        file: "envoy.yaml",
        version: "envoy --version",
        run: "envoy --concurrency 1 --disable-hot-restart --log-level error -c FILE",
        newer_arguments: None,
        max_rate_per_core: 2_500.0,
        rewrite: envoy::rewrite,
    },
    ProxyKind {
        name: "traefik",
        title: "Traefik",
        file: "dynamic.yaml",
        version: "traefik version",
        run: "traefik --configFile=FILE",
        newer_arguments: None,
        max_rate_per_core: 600.0,
        rewrite: traefik::rewrite,
    },
    ProxyKind {
        name: "caddy",
        title: "Caddy",
        file: "Caddyfile",
        version: "caddy version",
        run: "caddy run --adapter caddyfile --config FILE",
        newer_arguments: None,
        max_rate_per_core: 600.0,
        rewrite: caddy::rewrite,
    },
];

/// Returns the proxy with this name in `lbsim list policies`, or `None` if it is not supported.
pub fn system(name: &str) -> Option<&'static ProxyKind> {
    SYSTEMS.iter().find(|system| system.name == name)
}

impl ProxyKind {
    /// Returns the names of the directives that a copy of `config` omits.
    ///
    /// # Errors
    ///
    /// Fails if the configuration cannot be copied.
    pub fn omitted_names(&self, config: SourceConfig<'_>) -> Result<Vec<String>, UserError> {
        let omitted = self.preview(config)?.omitted;
        Ok(unique(omitted.into_iter().map(|omission| omission.name)))
    }

    /// Checks that a copy of `edited` has the changes that were made to `current`.
    ///
    /// # Errors
    ///
    /// Fails if the copy omits a new or changed directive, or if it equals the copy of `current`.
    pub fn check_change_is_copied(
        &self,
        current: SourceConfig<'_>,
        edited: SourceConfig<'_>,
    ) -> Result<(), UserError> {
        let (current, edited) = (self.preview(current)?, self.preview(edited)?);
        let mut omitted = edited.omitted.iter();
        if let Some(Omission { name, .. }) = omitted.find(|it| !current.omitted.contains(it)) {
            return Err(format!("the copy of the configuration omits `{name}`").into());
        }
        if current.text == edited.text {
            return Err("the change does not affect the copy of the configuration".into());
        }
        Ok(())
    }

    /// Rewrites `config` with placeholder addresses.
    fn preview(&self, config: SourceConfig<'_>) -> Result<RewrittenConfig, UserError> {
        let address = SocketAddrV4::new(Ipv4Addr::LOCALHOST, 0);
        let target = RewriteTarget {
            balancer: address,
            spare: address,
            servers: &vec![address; config.upstream.servers.len()],
        };
        (self.rewrite)(config, &target)
    }
}

impl RewrittenConfig {
    /// Appends `text`, which comes from `line` of the user's file, or is generated if `line` is 0.
    fn add(&mut self, line: usize, text: &str) {
        for text in text.lines() {
            self.text += text;
            self.text.push('\n');
            self.lines.push(line);
        }
    }

    /// Appends statements, each with its line in the user's file.
    fn add_all(&mut self, statements: Vec<(usize, String)>, indent: &str) {
        for (line, text) in statements {
            self.add(line, &format!("{indent}{text}"));
        }
    }

    /// Completes the configuration, if it passes `check` from [`isolation`].
    fn finish(
        self,
        probe: SocketAddrV4,
        check: fn(&SourceFile) -> Result<(), Violation>,
    ) -> Result<Self, UserError> {
        let Err(line) = check(&SourceFile::new("copy", &self.text)) else {
            let probe = Some(probe);
            return Ok(Self { probe, ..self });
        };
        let source_line = line.checked_sub(1).and_then(|index| self.lines.get(index));
        let problem = "cannot be copied safely, because it could make the proxy use a file or \
                       another host";
        let error = match source_line {
            None | Some(0) => UserError::new(format!("a setting {problem}")),
            Some(line) => {
                UserError::new(format!("the setting on line {line} {problem}")).with_line(*line)
            }
        };
        Err(error.with_help("remove it from a copy of the file, and verify that copy"))
    }

    /// Records that the entry `key` of a YAML or TOML table was omitted.
    fn leave_out(&mut self, key: &str, value: String) {
        let (name, value) = (UserText::from(key).key_name(), value.into());
        self.omitted.push(Omission { name, value });
    }

    /// Records that the statement or option `name`, which consists of `words`, was omitted.
    fn leave_out_words(&mut self, name: &str, words: &[Word]) {
        let words: Vec<&str> = words.iter().map(|word| &*word.value).collect();
        let (name, value) = (
            UserText::from(name).statement_name(2),
            words.join(" ").into(),
        );
        self.omitted.push(Omission { name, value });
    }

    /// Records the protocol in the `url` of a server as omitted, unless it is plain HTTP.
    fn leave_out_scheme(&mut self, url: &str) {
        match url.split_once("://") {
            Some(("https", _)) => self.leave_out_part(SERVER_TLS),
            Some(("h2c", _)) => self.leave_out_part("HTTP/2 to the servers"),
            _ => {}
        }
    }

    /// Records that the copy lacks or replaces something that is not a whole directive.
    fn leave_out_part(&mut self, description: &'static str) {
        let (name, value) = (description.to_owned(), UserText::default());
        self.omitted.push(Omission { name, value });
    }
}

impl RewriteTarget<'_> {
    /// Pairs each emulated server with a configured one. If their numbers differ, the configured
    /// ones are spread evenly.
    fn emulated<'f, T>(&self, configured: &'f [T]) -> impl Iterator<Item = (&SocketAddrV4, &'f T)> {
        let count = self.servers.len();
        (0..)
            .zip(self.servers)
            .map(move |(i, address)| (address, &configured[i * configured.len() / count]))
    }
}

/// Fails if a health check accepts only the status `expected`, and failing servers return it.
/// `5xx` stands for all server errors.
fn check_expected_status(expected: &str, location: &Location) -> Result<(), UserError> {
    if expected != "5xx" && !ERROR_STATUSES.contains(&expected) {
        return Ok(());
    }
    let problem =
        "the health check expects a status that emulated servers return only when they fail";
    Err(error_in_line(location, problem).with_help("verify a copy of the file that expects 200"))
}

/// Creates an error that displays as `line 7: problem`. The caller names the configuration.
fn error_in_line(Location { file, line }: &Location, problem: &str) -> UserError {
    let error = UserError::new(format!("line {line}: {problem}"));
    error.with_file(file).with_line(*line)
}

/// Returns whether the space-separated `list` contains `word`.
fn list_contains(list: &str, word: &str) -> bool {
    list.split_whitespace().any(|listed| listed == word)
}

/// Returns whether the space-separated `list` contains `key`, in any of its spellings.
fn list_contains_key(list: &str, key: &str) -> bool {
    list.split_whitespace().any(|name| is_same_key(key, name))
}

#[cfg(test)]
mod crafted_tests;
#[cfg(test)]
mod omission_tests;
#[cfg(test)]
mod tests;
