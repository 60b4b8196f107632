//! Edits the options of all servers of a backend.
//!
//! An option is changed wherever the backend's lines have it. If that does not reach every server,
//! it is added to one `default-server` line.

use sim_core::config::SystemId;

use super::edit::{
    CONDITIONAL, Changes, FROM_VARIABLE, SectionEditor, is_same_value, uses_variable,
};
use super::import::CHECK_OPTIONS;
use super::model::{Setting, is_listed};
use super::server::{Server, ServerOption, is_server, options_of, resets_defaults};
use crate::proxy::EditError;
use crate::proxy::directives::time_ns;
use crate::syntax::haproxy::parse_statement;
use crate::syntax::statement::Statement;
use crate::{SourceFile, Splice};

/// For each setting, the option that restores its default. Source: HAProxy configuration.txt,
/// section 5.2.
const DEFAULTS: [(&str, &str); 9] = [
    ("check", "no-check"),
    ("inter", "inter 2s"),
    ("fall", "fall 3"),
    ("rise", "rise 2"),
    ("observe", "observe none"),
    ("on-error", "on-error fail-check"),
    ("error-limit", "error-limit 10"),
    ("maxconn", "maxconn 0"),
    ("slowstart", "slowstart 0"),
];
const MYSQL_PORT: &str = "3306";

pub(super) const TRACKS: EditError = EditError::Unsafe("the servers use `track`");
pub(super) const TRACKED: EditError =
    EditError::Unsafe("another backend uses `track` on the servers");

/// Splits the text of several options into one for each.
pub(super) fn split_by_option(text: &str) -> Result<Vec<String>, EditError> {
    let line = default_server_line(text)?;
    Ok(options_of(&line).into_iter().map(to_text).collect())
}

fn default_server_line(options: &str) -> Result<Statement, EditError> {
    parse_statement(&format!("default-server {options}")).ok_or(EditError::NoPlace)
}

fn to_text(option: ServerOption<'_>) -> String {
    let words = option.words.iter().map(|word| option.line.source_of(word));
    words.collect::<Vec<_>>().join(" ")
}

fn default_of(setting: &str) -> Option<&'static str> {
    let (_, option) = DEFAULTS.iter().find(|(name, _)| *name == setting)?;
    Some(option)
}

fn is_same_option(first: ServerOption<'_>, second: ServerOption<'_>) -> bool {
    first.name() == second.name() && is_same_value(first.value(), second.value())
}

/// Returns whether `server` already behaves as `new` says.
fn applies(server: &Server<'_>, new: ServerOption<'_>) -> bool {
    if let Some(old) = server.option(new.setting()) {
        return is_same_option(old, new);
    }
    let default = default_of(new.setting()).and_then(|text| default_server_line(text).ok());
    default.is_some_and(|line| is_same_option(options_of(&line)[0], new))
}

/// Returns whether `server` gets more health checks with `new` than it does now.
fn adds_checks(server: &Server<'_>, new: ServerOption<'_>) -> bool {
    match new.name() {
        "check" => !server.has("check"),
        name @ ("inter" | "fastinter" | "downinter") => {
            let old = server.value(name).or_else(|| server.value("inter"));
            let old = old.or_else(|| default_of("inter")?.strip_prefix("inter "));
            time_ns(new.value(), SystemId::Haproxy)
                < old.and_then(|old| time_ns(old, SystemId::Haproxy))
        }
        _ => false,
    }
}

/// Returns the splice that replaces `old` with `text`.
fn replace(old: ServerOption<'_>, text: &str) -> Splice {
    let end = old.words[old.words.len() - 1].span.end;
    Splice::replace(old.words[0].span.start..end, text)
}

impl<'t> SectionEditor<'_, 't> {
    /// Makes the option `text`, such as `inter 1s`, apply to every server. `check` does not reach a
    /// backup server that has none, because it is often a static page that would fail the check.
    pub fn set_server_option(&self, text: &str) -> Result<Changes<'t>, EditError> {
        let line = default_server_line(text)?;
        let new = *options_of(&line).first().ok_or(EditError::NoPlace)?;
        let is_exempt =
            |it: &Server<'_>| new.name() == "check" && it.has("backup") && !it.has("check");
        let (exempt, servers): (Vec<_>, Vec<_>) =
            self.proxy.servers().into_iter().partition(is_exempt);
        if servers.iter().all(|server| applies(server, new)) {
            return Ok(Vec::new());
        }
        let written = self.editable_options(new.setting(), &servers)?;
        self.check_requirements(new, &servers)?;
        if !exempt.is_empty() {
            return self.append_to_each(&servers, new);
        }
        let different = written.iter().filter(|old| !is_same_option(**old, new));
        let mut changes: Changes<'t> = different
            .map(|old| (&old.line.file, replace(*old, text)))
            .collect();
        let is_reached = |server: &Server<'_>| {
            applies(server, new)
                || written.iter().any(|option| {
                    let is_earlier_default = option.line.name() == "default-server"
                        && option.line.span.start < server.line.span.start;
                    is_earlier_default || std::ptr::eq(option.line, server.line)
                })
        };
        if !servers.iter().all(is_reached) {
            changes.push(self.add_default(text));
        }
        Ok(changes)
    }

    /// Appends `new` to the line of each of `servers` that lacks it. The last option of a line wins.
    fn append_to_each(
        &self,
        servers: &[Server<'t>],
        new: ServerOption<'_>,
    ) -> Result<Changes<'t>, EditError> {
        let lacking = servers.iter().filter(|server| !applies(server, new));
        let append = |Server { line, .. }: &Server<'t>| {
            if self.is_uncertain(line) {
                return Err(CONDITIONAL);
            }
            let splice = Splice::insert(line.span.end, format!(" {}", to_text(new)));
            Ok((&line.file, splice))
        };
        lacking.map(append).collect()
    }

    /// Returns the options for `setting` on the lines of the backend.
    ///
    /// # Errors
    ///
    /// Fails if changing them might not reach every server, or would reach another backend.
    fn editable_options(
        &self,
        setting: &str,
        servers: &[Server<'t>],
    ) -> Result<Vec<ServerOption<'t>>, EditError> {
        if is_listed(CHECK_OPTIONS, setting) {
            if servers.iter().any(|server| server.has("track")) {
                return Err(TRACKS);
            }
            if self.config.is_tracked(self.proxy) {
                return Err(TRACKED);
            }
        }
        let lines = self.lines_of_all_branches();
        let mut options: Vec<_> = lines.iter().flat_map(|line| options_of(line)).collect();
        if lines.iter().any(|line| resets_defaults(line))
            || options.iter().any(|it| it.name() == "from")
        {
            return Err(EditError::Unsafe(
                "some servers do not follow `default-server`",
            ));
        }
        if options.iter().any(|option| option.name().contains('$')) {
            return Err(FROM_VARIABLE);
        }
        let is_tracking =
            |option: &ServerOption<'_>| setting == "check" && option.name() == "track";
        options.retain(|option| option.setting() == setting || is_tracking(option));
        if options.iter().any(|option| self.is_uncertain(option.line)) {
            Err(CONDITIONAL)
        } else if options.iter().any(|it| uses_variable(it.line, it.words)) {
            Err(FROM_VARIABLE)
        } else {
            Ok(options)
        }
    }

    /// Checks that HAProxy accepts `new` for all `servers`, and that it has its usual meaning.
    fn check_requirements(
        &self,
        new: ServerOption<'_>,
        servers: &[Server<'t>],
    ) -> Result<(), EditError> {
        let lacks_port = |server: &Server<'_>| {
            let is_socket =
                server.address().starts_with('/') || server.address().starts_with("unix@");
            server.port().is_none() && !server.has("port") && !is_socket
        };
        // MySQL counts each connection that ends before the login as an error.
        let protocol = self.proxy.get(Setting::CheckProtocol);
        let logs_in = self.proxy.check_protocol() == Some("mysql-check")
            && protocol.is_some_and(|it| it.argument(1) == Some("user"));
        let adds_mysql_checks = |server: &Server<'_>| {
            server.check_port() == Some(MYSQL_PORT) && adds_checks(server, new)
        };
        let has_shorter_interval = |server: &Server<'_>| {
            server.has("check") && !adds_checks(server, new) && !applies(server, new)
        };
        let reason = match new.name() {
            _ if !logs_in && servers.iter().any(adds_mysql_checks) => {
                "`check` on port 3306 does not log in, and MySQL blocks a host after \
                 `max_connect_errors` such connections"
            }
            "inter"
                if servers.iter().any(has_shorter_interval)
                    && servers.iter().any(|server| adds_checks(server, new)) =>
            {
                "some servers have a shorter `inter`, and would be checked less often"
            }
            "check" if servers.iter().any(lacks_port) => "a server has no port to check",
            _ => return Ok(()),
        };
        Err(EditError::Unsafe(reason))
    }

    /// Appends `option` to the `default-server` line that precedes all servers, or adds that line.
    fn add_default(&self, option: &str) -> (&'t SourceFile, Splice) {
        let servers = self
            .lines_of_all_branches()
            .into_iter()
            .filter(|it| is_server(it));
        let start = servers.map(|line| line.span.start).min();
        let (before, after): (Vec<&Statement>, Vec<&Statement>) = self
            .anchors()
            .partition(|line| Some(line.span.start) < start);
        if let Some(line) = before.iter().rfind(|line| line.name() == "default-server") {
            return (
                &line.file,
                Splice::insert(line.span.end, format!(" {option}")),
            );
        }
        let text = format!("default-server {option}");
        // A comment directly above the first server belongs to that server.
        let has_comment = |line: &Statement| {
            let above = line
                .file
                .line_range(line.file.line_range(line.span.start).start - 1);
            line.file.text()[above].trim_start().starts_with('#')
        };
        match after.first() {
            Some(first) if Some(first.span.start) == start && !has_comment(first) => {
                (&first.file, first.insert_before(&text))
            }
            _ => self.insert_after(before.last().unwrap_or(&self.proxy.section), &text),
        }
    }
}
