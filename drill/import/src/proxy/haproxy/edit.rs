//! Edits the statements of a backend.
//!
//! A `defaults` section is never changed, because other backends can inherit from it.

use sim_core::config::SystemId;

use super::edit_servers;
use super::l7_retry::{Guard, can_be_allowed, is_guard};
use super::model::{Config, Proxy, Setting, is_listed};
use super::server::{Server, is_server};
use crate::proxy::directives::time_ns;
use crate::proxy::{Action, Edit, EditError, Place, Upstream};
use crate::syntax::haproxy::{parse, parse_statement};
use crate::syntax::statement::{Statement, Word};
use crate::{SourceFile, Splice};

/// The statements that apply if the files have none. Source: HAProxy configuration.txt.
const BUILT_IN: [&str; 2] = ["retries 3", "retry-on conn-failure"];
/// The rules that HAProxy evaluates before `http-request`. It warns if they come later.
const EARLIER_RULES: &str = "tcp-request monitor";
/// The rules that must follow a new `http-request` rule. HAProxy warns if they come first, and
/// another `http-request` rule can end the evaluation.
const LATER_RULES: &str = "http-request redirect use_backend use-server";
/// The indentation of a line in a section that has no other lines.
const INDENTATION: &str = "    ";

const NOT_HTTP: EditError = EditError::Unsafe("the backend does not have `mode http`");
const HAS_CHECK_RULES: EditError =
    EditError::Unsafe("`http-check` or `tcp-check` rules define the health check");
pub(super) const CONDITIONAL: EditError = EditError::Unsafe("the setting is inside an `.if` block");
pub(super) const FROM_VARIABLE: EditError =
    EditError::Unsafe("the setting comes from an environment variable");

/// The splices of an edit, each with the file that it applies to.
pub(super) type Changes<'t> = Vec<(&'t SourceFile, Splice)>;

/// Edits one section.
pub(super) struct SectionEditor<'c, 't> {
    pub config: &'c Config<'t>,
    pub proxy: &'c Proxy<'t>,
}

/// Applies `edit` to `upstream`, and returns the files that have changed.
pub(super) fn apply(
    files: &[SourceFile],
    upstream: &Upstream,
    edit: &Edit,
) -> Result<Vec<SourceFile>, EditError> {
    let steps = match (edit.place, &edit.action) {
        (Place::Servers, Action::Set(text)) => edit_servers::split_by_option(text)?,
        (Place::Backend, Action::Set(text)) => vec![text.clone()],
        _ => return Err(EditError::NoPlace),
    };
    let mut edited = files.to_vec();
    for text in steps {
        let tree = parse(&edited).map_err(|_| EditError::NoPlace)?;
        let config = Config::new(&tree);
        let proxy = config.backend(&upstream.name).ok_or(EditError::NoPlace)?;
        let editor = SectionEditor {
            config: &config,
            proxy,
        };
        let changes = match edit.place {
            Place::Servers => editor.set_server_option(&text),
            _ => editor.set_in_backend(&parse_statement(&text).ok_or(EditError::NoPlace)?),
        }?;
        for file in &mut edited {
            let in_file = changes.iter().filter(|(it, _)| it.name() == file.name());
            *file = file.with_splices(in_file.map(|(_, splice)| splice.clone()).collect());
        }
    }
    edited.retain(|file| !files.contains(file));
    Ok(edited)
}

/// Returns whether two values mean the same, as `5s` and `5000` do.
pub(super) fn is_same_value(first: &str, second: &str) -> bool {
    let time = |text| time_ns(text, SystemId::Haproxy);
    first == second || time(first).is_some() && time(first) == time(second)
}

/// Returns whether a word of `statement` refers to an environment variable.
pub(super) fn uses_variable(statement: &Statement, words: &[Word]) -> bool {
    words
        .iter()
        .any(|word| statement.source_of(word).contains('$'))
}

/// Returns whether two statements mean the same.
fn is_same_statement(old: &Statement, new: &Statement) -> bool {
    if new.name() == "retry-on" {
        let includes =
            |a: &Statement, b: &Statement| a.arguments().all(|x| b.arguments().any(|y| x == y));
        return includes(old, new) && includes(new, old);
    }
    // An option may have further arguments, such as the interval of `redispatch`.
    let allows_more = new.name() == "option" && old.argument(1) != Some("0");
    let mut pairs = old.words.iter().zip(&new.words);
    (old.words.len() == new.words.len() || allows_more && old.words.len() > new.words.len())
        && pairs.all(|(old, new)| is_same_value(&old.value, &new.value))
}

/// Returns the splice that turns `old` into `new`. The spacing before the first difference stays.
fn replace_words(old: &Statement, new: &Statement) -> Splice {
    let pairs = old.words.iter().zip(&new.words);
    let common = pairs
        .take_while(|(old, new)| old.value == new.value)
        .count();
    match (old.words.get(common), new.words.get(common)) {
        (Some(from), Some(to)) => Splice::replace(
            from.span.start..old.span.end,
            &new.file.text()[to.span.start..new.span.end],
        ),
        _ => old.replace(&new.file.text()[new.span.clone()]),
    }
}

/// Returns the position of a statement in a conventionally ordered section. `None` if it has no
/// conventional position.
fn conventional_rank(statement: &Statement) -> Option<u8> {
    Some(match (statement.name(), Setting::of(statement)) {
        ("bind" | "mode" | "description", _) => 0,
        ("maxconn" | "balance" | "hash-type", _) => 1,
        ("http-check" | "tcp-check", _) | (_, Some(Setting::CheckProtocol)) => 2,
        (_, Some(Setting::Option("redispatch"))) => 3,
        ("retries", _) => 4,
        ("retry-on", _) => 5,
        _ if is_guard(statement) => 6,
        ("timeout", _) => 7,
        _ => return None,
    })
}

impl<'t> SectionEditor<'_, 't> {
    fn set_in_backend(&self, new: &Statement) -> Result<Changes<'t>, EditError> {
        let is_l7 = |condition| !matches!(condition, "conn-failure" | "none");
        let needs_http = new.name() == "retry-on" && new.arguments().any(is_l7)
            || matches!(new.argument(0), Some("httpchk" | "disable-l7-retry"));
        match (new.name(), new.argument(0)) {
            ("option", Some("httpchk")) => self.set_http_check(new),
            ("http-check", Some("send")) => self.add_check_request(new),
            _ if needs_http && !self.proxy.is_http() => Err(NOT_HTTP),
            _ if is_guard(new) => self.add_guard(new),
            _ => self.set(new),
        }
    }

    /// Replaces the section's statement for the setting of `new`, or adds `new`.
    fn set(&self, new: &Statement) -> Result<Changes<'t>, EditError> {
        let setting = Setting::of(new).ok_or(EditError::NoPlace)?;
        let is_unchanged = match self.proxy.get(setting) {
            Some(old) => is_same_statement(old, new),
            None => BUILT_IN.contains(&new.file.text()),
        };
        if is_unchanged {
            return Ok(Vec::new());
        }
        let lines = self.editable_lines(|line| Setting::of(line) == Some(setting))?;
        Ok(vec![match lines.last() {
            Some(old) => (&old.file, replace_words(old, new)),
            None => self.insert_after(self.conventional_anchor(new), new.file.text()),
        }])
    }

    /// Sets `option httpchk METHOD PATH`, and keeps the HTTP version and the headers of the old one.
    fn set_http_check(&self, new: &Statement) -> Result<Changes<'t>, EditError> {
        let old = self.proxy.get(Setting::CheckProtocol);
        if old.is_some_and(|old| is_same_statement(old, new)) {
            return Ok(Vec::new());
        }
        let rules = ["http-check", "tcp-check"].map(|keyword| self.proxy.check_rules(keyword));
        let servers = self.proxy.servers();
        if !self.proxy.is_http() {
            Err(NOT_HTTP)
        } else if rules.iter().any(|rules| !rules.is_empty()) {
            Err(HAS_CHECK_RULES)
        } else if !matches!(
            self.proxy.check_protocol(),
            None | Some("httpchk" | "tcp-check")
        ) {
            Err(EditError::Unsafe("the health check uses another protocol"))
        } else if servers.iter().any(|server| server.has("track")) {
            Err(edit_servers::TRACKS)
        } else if self.config.is_tracked(self.proxy) {
            Err(edit_servers::TRACKED)
        } else if servers.iter().any(Server::is_checked_elsewhere) {
            Err(EditError::Unsafe(
                "`port` or `addr` sends the check elsewhere, where `option httpchk` may fail",
            ))
        } else if servers.iter().any(|it| it.has("backup") && it.has("check")) {
            Err(EditError::Unsafe(
                "a backup server has `check`, and may not serve the path of `option httpchk`",
            ))
        } else {
            let rest = old
                .and_then(|old| Some(&old.file.text()[old.words.get(3)?.span.end..old.span.end]));
            let text = format!("{}{}", new.file.text(), rest.unwrap_or_default());
            self.set(&parse_statement(&text).ok_or(EditError::NoPlace)?)
        }
    }

    /// Adds `http-check send` to a backend that has `option httpchk` and no other rules for it.
    fn add_check_request(&self, new: &Statement) -> Result<Changes<'t>, EditError> {
        let rules = self.proxy.check_rules("http-check");
        if rules.iter().any(|old| is_same_statement(old, new)) {
            Ok(Vec::new())
        } else if rules.is_empty() && self.proxy.check_protocol() == Some("httpchk") {
            let anchor = self.conventional_anchor(new);
            Ok(vec![self.insert_after(anchor, new.file.text())])
        } else {
            Err(HAS_CHECK_RULES)
        }
    }

    /// Adds an `http-request disable-l7-retry` rule, unless the existing ones cover its methods.
    fn add_guard(&self, new: &Statement) -> Result<Changes<'t>, EditError> {
        // A rule in a frontend does not apply to the requests of other frontends.
        let rules = self.proxy.statements().filter(|line| is_guard(line));
        let guarded: Vec<&str> = rules
            .flat_map(|it| Guard::in_section(it, self.proxy).methods)
            .collect();
        let guard = Guard::new(new, self.proxy);
        if guard.is_exact && guard.methods.iter().all(|it| guarded.contains(it)) {
            return Ok(Vec::new());
        }
        // The new rule precedes those of the section, but the rules of `defaults` run first.
        let is_skipped = |method: &&str| can_be_allowed(method, &self.proxy.inherited, self.proxy);
        if guard.methods.iter().any(is_skipped) {
            return Err(EditError::Unsafe(
                "`http-request allow` in `defaults` would skip `disable-l7-retry`, so POST \
                 requests would be retried",
            ));
        }
        let lines = self.lines_of_all_branches();
        let starts = |list| {
            let rules = lines
                .iter()
                .filter(move |line| is_listed(list, line.name()));
            rules.map(|line| line.span.start)
        };
        let earliest = starts(EARLIER_RULES).max().unwrap_or(0);
        let latest = starts(LATER_RULES).min().unwrap_or(usize::MAX);
        let preferred = self.conventional_anchor(new).span.start;
        let anchor = self
            .anchors()
            .filter(|anchor| (earliest..latest).contains(&anchor.span.start))
            .min_by_key(|anchor| anchor.span.start.abs_diff(preferred))
            .ok_or(EditError::Unsafe(
                "the order of the rules leaves no place for another one",
            ))?;
        Ok(vec![self.insert_after(anchor, new.file.text())])
    }

    /// Returns the lines of the section, including those in branches of `.if` that may apply
    /// elsewhere. Lines can occur more than once.
    pub fn lines_of_all_branches(&self) -> Vec<&'t Statement> {
        let section = self.proxy.section;
        let blocks = self
            .config
            .conditionals_in(section)
            .filter(|it| !it.is_known);
        let lines = blocks.flat_map(|block| block.statement.children());
        let lines = lines.filter(|line| section.span.contains(&line.span.start));
        lines.chain(section.children()).collect()
    }

    /// Returns whether `line` is in an `.if` block whose branch depends on the environment.
    pub fn is_uncertain(&self, line: &Statement) -> bool {
        let mut blocks = self.config.conditionals_in(self.proxy.section);
        blocks.any(|block| !block.is_known && block.contains(line))
    }

    /// Returns the lines of the section that `is_affected` selects.
    ///
    /// # Errors
    ///
    /// Fails if one of them depends on the environment.
    fn editable_lines(
        &self,
        is_affected: impl Fn(&Statement) -> bool,
    ) -> Result<Vec<&'t Statement>, EditError> {
        let mut lines = self.lines_of_all_branches();
        lines.retain(|line| is_affected(line));
        if lines.iter().any(|line| self.is_uncertain(line)) {
            Err(CONDITIONAL)
        } else if lines.iter().any(|line| uses_variable(line, &line.words)) {
            Err(FROM_VARIABLE)
        } else {
            Ok(lines)
        }
    }

    /// Iterates over the lines after which a new one is outside of every `.if` block. The first is
    /// the header of the section.
    pub fn anchors(&self) -> impl Iterator<Item = &'t Statement> {
        let section = self.proxy.section;
        let blocks: Vec<_> = self.config.conditionals_in(section).collect();
        let lines = section.children().iter();
        let lines = lines.filter(move |line| !blocks.iter().any(|block| block.contains(line)));
        std::iter::once(section).chain(lines)
    }

    /// Returns the line after which a person would add `new`: before the servers, and after the
    /// lines that conventionally precede it.
    fn conventional_anchor(&self, new: &Statement) -> &'t Statement {
        let rank = conventional_rank(new);
        let is_before_servers =
            |line: &&Statement| !is_server(line) && line.name() != "default-server";
        let lines = self.anchors().take_while(is_before_servers);
        let preceding = lines.filter(|line| conventional_rank(line) <= rank);
        let closest = preceding.filter_map(|line| Some((conventional_rank(line)?, line)));
        let closest = closest.max_by_key(|(rank, _)| *rank);
        closest.map_or(self.proxy.section, |(_, line)| line)
    }

    /// Adds a line after `anchor`, which can be the header of the section.
    pub fn insert_after(&self, anchor: &'t Statement, text: &str) -> (&'t SourceFile, Splice) {
        let (section, file) = (self.proxy.section, &anchor.file);
        if !std::ptr::eq(anchor, section) {
            return (file, anchor.insert_after(text));
        }
        let first = self.anchors().nth(1).or(section.children().first());
        let indentation = first.map_or(INDENTATION, |line| file.indentation(line.span.start));
        let header = file.line_range(section.span.start);
        let end = header.start + file.text()[header].trim_end_matches(['\r', '\n']).len();
        (file, Splice::insert(end, format!("\n{indentation}{text}")))
    }
}
