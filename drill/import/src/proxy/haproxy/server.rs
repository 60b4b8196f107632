//! Reads `server`, `server-template` and `default-server` lines.

use std::collections::BTreeMap;

use super::model::is_listed;
use crate::syntax::statement::{Statement, Word};

/// The options without a value, apart from those that start with one of [`FLAG_PREFIXES`]. Source:
/// HAProxy configuration.txt, section 5.2.
const FLAGS: &str = "agent-check allow-0rtt backup check check-reuse-pool check-send-proxy \
                     check-sni-auto check-ssl check-via-socks4 disabled enabled non-stick \
                     renegotiate sni-auto ssl ssl-reuse stick strict-maxconn tfo tls-tickets";
/// The prefixes of the other options without a value. An unexpanded variable can be any options.
const FLAG_PREFIXES: [&str; 4] = ["no-", "force-", "send-proxy", "${"];

/// One option of a line, such as `check` or `inter 2s`.
#[derive(Clone, Copy)]
pub struct ServerOption<'t> {
    /// The line that has the option.
    pub line: &'t Statement,
    /// The name, followed by the value if the option has one.
    pub words: &'t [Word],
}

/// A `server` or `server-template` line.
pub struct Server<'t> {
    /// The line.
    pub line: &'t Statement,
    /// The last option for each setting, from the line or from an earlier `default-server`.
    options: BTreeMap<&'t str, ServerOption<'t>>,
}

/// Returns whether `statement` defines servers.
pub(super) fn is_server(statement: &Statement) -> bool {
    matches!(statement.name(), "server" | "server-template")
}

/// Returns the options of a line, or nothing if it is not about servers.
pub(super) fn options_of(line: &Statement) -> Vec<ServerOption<'_>> {
    let first = match line.name() {
        "default-server" => 1,
        "server" => 3,
        "server-template" => 4,
        _ => return Vec::new(),
    };
    let (mut options, mut rest) = (Vec::new(), line.words.get(first..).unwrap_or_default());
    while let Some(Word { value: name, .. }) = rest.first() {
        let is_flag = is_listed(FLAGS, name) || FLAG_PREFIXES.iter().any(|it| name.starts_with(it));
        let (words, after) = rest.split_at(if is_flag { 1 } else { rest.len().min(2) });
        options.push(ServerOption { line, words });
        rest = after;
    }
    options
}

/// Returns whether `line` discards the options of earlier `default-server` lines.
pub(super) fn resets_defaults(line: &Statement) -> bool {
    let is_reset = |option: &ServerOption<'_>| (option.name(), option.value()) == ("from", "none");
    (line.name(), line.argument(0)) == ("no", Some("default-server"))
        || options_of(line).iter().any(is_reset)
}

/// Returns the servers among `statements`. `default-server` lines add up, and apply to the servers
/// that follow them.
pub(super) fn resolve<'t>(statements: impl Iterator<Item = &'t Statement>) -> Vec<Server<'t>> {
    let (mut defaults, mut servers) = (BTreeMap::new(), Vec::new());
    for line in statements {
        let mut options = if resets_defaults(line) {
            BTreeMap::new()
        } else {
            defaults.clone()
        };
        options.extend(options_of(line).into_iter().map(|it| (it.setting(), it)));
        if is_server(line) {
            servers.push(Server { line, options });
        } else {
            defaults = options;
        }
    }
    servers
}

impl<'t> ServerOption<'t> {
    /// Returns the name as it is written, such as `no-check`.
    pub fn name(&self) -> &'t str {
        &self.words[0].value
    }

    /// Returns the value, or an empty string if the option has none.
    pub fn value(&self) -> &'t str {
        self.words.get(1).map_or("", |word| &word.value)
    }

    /// Returns the name of the option that this one sets or switches off.
    pub(super) fn setting(&self) -> &'t str {
        match self.name() {
            "enabled" => "disabled",
            "stick" => "non-stick",
            name => name.strip_prefix("no-").unwrap_or(name),
        }
    }

    /// Returns whether the option switches its setting off, as `no-check` and `maxconn 0` do.
    pub(super) fn is_off(&self) -> bool {
        self.name() != self.setting()
            || matches!(
                (self.name(), self.value()),
                ("observe" | "from", "none")
                    | ("maxconn" | "minconn" | "maxqueue" | "slowstart", "0" | "0s")
            )
    }
}

impl<'t> Server<'t> {
    /// Returns the name of the server, or the prefix of the names in a template.
    pub fn name(&self) -> &'t str {
        self.line.argument(0).unwrap_or_default()
    }

    /// Returns whether this is the server `name`, or a template that can generate it.
    pub(super) fn is_named(&self, name: &str) -> bool {
        name.strip_prefix(self.name()).is_some_and(|number| {
            number.is_empty() || self.is_template() && number.parse::<u32>().is_ok()
        })
    }

    pub(super) fn is_template(&self) -> bool {
        self.line.name() == "server-template"
    }

    pub(super) fn address(&self) -> &'t str {
        let index = 1 + usize::from(self.is_template());
        self.line.argument(index).unwrap_or_default()
    }

    /// Returns the port of the address. `None` if there is none or if it is relative, as in
    /// `web:+1`, because the port then depends on the client's connection.
    pub(super) fn port(&self) -> Option<&'t str> {
        let (_, port) = self.address().rsplit_once(':')?;
        let is_fixed = port.starts_with(|c: char| c.is_ascii_digit() || c == '$');
        (is_fixed && !port.ends_with(']')).then_some(port)
    }

    /// Returns the port to which health checks connect.
    pub(super) fn check_port(&self) -> Option<&'t str> {
        self.value("port").or_else(|| self.port())
    }

    /// Returns whether health checks go to another port or address than requests do.
    pub(super) fn is_checked_elsewhere(&self) -> bool {
        let address = self.address();
        let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
        self.check_port() != self.port() || self.value("addr").is_some_and(|it| it != host)
    }

    /// Returns whether the server has health checks that start with a TLS handshake. Source: HAProxy
    /// configuration.txt, `check-ssl`.
    pub(super) fn has_tls_check(&self) -> bool {
        let uses_tls = match self.options.get("check-ssl") {
            Some(option) => !option.is_off(),
            None => self.has("ssl") && !self.has("port") && !self.has("addr"),
        };
        self.has("check") && uses_tls
    }

    /// Returns the number of servers that the line defines. `None` if a template's range is neither
    /// like `5` nor like `1-5`.
    pub fn count(&self) -> Option<u32> {
        if !self.is_template() {
            return Some(1);
        }
        let range = self.line.argument(1)?;
        let (first, last) = range.split_once('-').unwrap_or(("1", range));
        let end = last.parse::<u32>().ok()?.checked_add(1)?;
        end.checked_sub(first.parse().ok()?)
    }

    /// Iterates over the options that apply and are not switched off, ordered by name.
    pub fn options(&self) -> impl Iterator<Item = ServerOption<'t>> {
        self.options.values().copied().filter(|it| !it.is_off())
    }

    /// Returns the option `name` if it applies and is not switched off.
    pub(super) fn option(&self, name: &str) -> Option<ServerOption<'t>> {
        self.options.get(name).copied().filter(|it| !it.is_off())
    }

    /// Returns the value of the option `name`. It is empty for an option without a value.
    pub fn value(&self, name: &str) -> Option<&'t str> {
        Some(self.option(name)?.value())
    }

    /// Returns whether the option `name` applies.
    pub fn has(&self, name: &str) -> bool {
        self.option(name).is_some()
    }
}
