//! Edits the block of a `reverse_proxy` directive and that of its `transport`.
//!
//! A snippet that the block imports is never changed, because other blocks can import it too.

use sim_core::config::SystemId;

use super::import::is_unset;
use super::model::{Caddyfile, ReverseProxy};
use crate::proxy::directives::time_ns;
use crate::proxy::{Action, Edit, EditError, Place, Upstream};
use crate::syntax::caddy;
use crate::syntax::statement::Statement;
use crate::{SourceFile, Splice};

/// The settings that apply if the block has none. Source: Caddy documentation, `reverse_proxy`.
const BUILT_IN: [&str; 8] = [
    "lb_policy random",
    "lb_retries 0",
    "max_fails 1",
    "health_interval 30s",
    "health_timeout 5s",
    "health_fails 1",
    "health_passes 1",
    "dial_timeout 3s",
];
/// The beginnings of subdirectives, in the order of Caddy's documentation.
const CONVENTIONAL_ORDER: [&str; 15] = [
    "to",
    "dynamic",
    "lb_policy",
    "lb_retries",
    "lb_try_duration",
    "lb_",
    "health_uri",
    "health_path",
    "health_interval",
    "health_timeout",
    "health_",
    "fail_duration",
    "max_fails",
    "unhealthy_",
    "dial_timeout",
];

const IMPORTED: EditError = EditError::Unsafe("the setting can come from an `import`");
const NOT_HTTP: EditError = EditError::Unsafe("the servers do not speak HTTP");

/// Edits the block of one statement.
struct BlockEditor<'c> {
    caddyfile: &'c Caddyfile,
    outer: &'c Statement,
}

/// Applies `edit` to `upstream`, and returns the file that has changed, if any.
pub(super) fn apply(
    files: &[SourceFile],
    upstream: &Upstream,
    edit: &Edit,
) -> Result<Vec<SourceFile>, EditError> {
    let caddyfile = Caddyfile::parse(files).map_err(|_| EditError::NoPlace)?;
    let proxy = caddyfile.proxy(&upstream.name).ok_or(EditError::NoPlace)?;
    let editor = BlockEditor {
        caddyfile: &caddyfile,
        outer: proxy.statement,
    };
    let splices = match (edit.place, &edit.action) {
        (Place::Backend, Action::Set(text)) => editor.set_in_proxy(&proxy, &parse_statement(text)?),
        (Place::Backend, Action::Remove(name)) => editor.remove(name),
        (Place::Transport, action) => editor.edit_transport(&proxy, action),
        _ => Err(EditError::NoPlace),
    }?;
    if splices.is_empty() {
        return Ok(Vec::new());
    }
    let has_other_servers = |other: &ReverseProxy<'_>| {
        other.statement.location() == proxy.statement.location()
            && !other.addresses().eq(proxy.addresses())
    };
    if caddyfile.proxies().iter().any(has_other_servers) {
        return Err(EditError::Unsafe(
            "the directive is in a snippet that other servers use too",
        ));
    }
    Ok(vec![proxy.statement.file.with_splices(splices)])
}

fn parse_statement(text: &str) -> Result<Statement, EditError> {
    let statements = caddy::parse(&SourceFile::new("", text));
    statements
        .ok()
        .and_then(|mut it| it.pop())
        .ok_or(EditError::NoPlace)
}

/// Returns whether two statements mean the same, as `fail_duration 1m` and `fail_duration 60s` do.
fn is_same(old: &Statement, new: &Statement) -> bool {
    let time = |text| time_ns(text, SystemId::Caddy);
    let is_same_value = |(old, new)| old == new || time(old).is_some() && time(old) == time(new);
    old.words.len() == new.words.len() && old.arguments().zip(new.arguments()).all(is_same_value)
}

fn conventional_rank(statement: &Statement) -> usize {
    let position = CONVENTIONAL_ORDER
        .iter()
        .position(|it| statement.name().starts_with(it));
    position.unwrap_or(CONVENTIONAL_ORDER.len())
}

/// Returns one level of indentation, as the first indented line of `file` has it.
fn indentation_unit(file: &SourceFile) -> &str {
    let lines = file
        .content()
        .lines()
        .filter(|line| !line.trim().is_empty());
    let mut indentations = lines.map(|line| &line[..line.len() - line.trim_start().len()]);
    indentations.find(|it| !it.is_empty()).unwrap_or("\t")
}

impl<'c> BlockEditor<'c> {
    /// Returns whether `statement` is written in the block, as opposed to imported.
    fn is_local(&self, statement: &Statement) -> bool {
        let is_inside = |outer: &Statement| {
            outer.file.name() == statement.file.name() && outer.span.contains(&statement.span.start)
        };
        let mut imports = self
            .outer
            .children()
            .iter()
            .filter(|it| it.name() == "import");
        is_inside(self.outer) && !imports.any(|it| !std::ptr::eq(it, statement) && is_inside(it))
    }

    /// Iterates over the statements that are written in the block.
    fn local(&self) -> impl DoubleEndedIterator<Item = &'c Statement> {
        self.outer.children().iter().filter(|it| self.is_local(it))
    }

    /// Returns whether the block imports a file that is not among the inputs.
    fn has_unknown_import(&self) -> bool {
        let is_missing = |line: &Statement| {
            self.caddyfile
                .missing
                .iter()
                .any(|it| it.location == line.location())
        };
        self.outer.children().iter().any(is_missing)
    }

    fn set_in_proxy(
        &self,
        proxy: &ReverseProxy<'_>,
        new: &Statement,
    ) -> Result<Vec<Splice>, EditError> {
        let is_active_check = new.name().starts_with("health_");
        if is_active_check && proxy.get("dynamic").is_some() {
            Err(EditError::Unsafe(
                "Caddy runs no active health checks on `dynamic` upstreams",
            ))
        } else if new.name() == "health_uri" && !proxy.is_http() {
            Err(NOT_HTTP)
        } else {
            self.set(new)
        }
    }

    fn edit_transport(
        &self,
        proxy: &ReverseProxy<'c>,
        action: &Action,
    ) -> Result<Vec<Splice>, EditError> {
        let (Action::Set(text) | Action::Remove(text)) = action;
        let new = parse_statement(text)?;
        if !proxy.is_http() && new.name() != "dial_timeout" {
            return Err(NOT_HTTP);
        }
        // `php_fastcgi` has the options of its transport in its own block.
        let is_php = self.outer.name() == "php_fastcgi";
        let Some(outer) = proxy.get("transport").or(is_php.then_some(self.outer)) else {
            return match action {
                Action::Set(_) if BUILT_IN.contains(&&**text) => Ok(Vec::new()),
                Action::Set(_) if self.has_unknown_import() => Err(IMPORTED),
                Action::Set(_) => {
                    let unit = indentation_unit(&self.outer.file);
                    let block = format!("transport http {{\n{unit}{text}\n}}");
                    Ok(self.insert_after(self.local().next_back(), &block))
                }
                Action::Remove(_) => Ok(Vec::new()),
            };
        };
        let caddyfile = self.caddyfile;
        let transport = BlockEditor { caddyfile, outer };
        let splices = match action {
            Action::Set(_) => transport.set(&new),
            Action::Remove(name) => transport.remove(name),
        }?;
        // Caddy rejects a second `transport`.
        if is_php || splices.is_empty() || self.is_local(outer) {
            Ok(splices)
        } else {
            Err(IMPORTED)
        }
    }

    /// Replaces the statement with the name of `new`, or adds `new`. The last statement applies, so
    /// it is added at the end if an import could override it.
    fn set(&self, new: &Statement) -> Result<Vec<Splice>, EditError> {
        let text = new.file.text();
        let old = self
            .outer
            .children()
            .iter()
            .rfind(|it| it.name() == new.name());
        if old.map_or(BUILT_IN.contains(&text), |old| is_same(old, new)) {
            return Ok(Vec::new());
        }
        if old.is_some_and(|old| old.words.iter().any(|it| old.source_of(it).contains('{'))) {
            return Err(EditError::Unsafe(
                "the value comes from a variable or a placeholder",
            ));
        }
        let is_imported = old.is_some_and(|old| !self.is_local(old));
        let last = self.local().next_back();
        let is_last = old
            .zip(last)
            .is_some_and(|(old, last)| std::ptr::eq(old, last));
        let is_overridable = is_imported || self.has_unknown_import() && !is_last;
        match old {
            // Caddy rejects a second `lb_policy`, so no import can override a local one.
            Some(old) if !is_imported && (!is_overridable || new.name() == "lb_policy") => {
                let start = old.words.get(1).zip(new.words.get(1));
                Ok(vec![start.map_or_else(
                    || old.replace(text),
                    |(from, to)| {
                        Splice::replace(from.span.start..old.span.end, &text[to.span.start..])
                    },
                )])
            }
            _ if is_overridable && new.name() == "lb_policy" => Err(IMPORTED),
            _ if is_overridable => {
                let overridden = self.local().filter(|it| it.name() == new.name());
                let mut splices: Vec<Splice> = overridden.map(Statement::remove).collect();
                splices.extend(self.insert_after(last, text));
                Ok(splices)
            }
            _ => {
                let preceding = self
                    .local()
                    .filter(|it| conventional_rank(it) <= conventional_rank(new));
                Ok(self.insert_after(preceding.max_by_key(|it| conventional_rank(it)), text))
            }
        }
    }

    /// Removes the statements called `name`, and those that have no effect without them.
    fn remove(&self, name: &str) -> Result<Vec<Splice>, EditError> {
        let is_switch = |line: &&Statement| {
            line.name() == name
                || name == "health_uri" && matches!(line.name(), "health_path" | "health_port")
        };
        let switches: Vec<&Statement> = self.outer.children().iter().filter(is_switch).collect();
        if switches.last().is_none_or(|last| is_unset(last)) {
            return Ok(Vec::new());
        }
        if self.has_unknown_import() || switches.iter().any(|line| !self.is_local(line)) {
            return match name {
                "fail_duration" => self.set(&parse_statement("fail_duration 0s")?),
                _ => Err(IMPORTED),
            };
        }
        let is_removed = |line: &&Statement| match (name, line.name()) {
            ("health_uri", other) => other.starts_with("health_"),
            ("fail_duration", "max_fails" | "unhealthy_status" | "unhealthy_latency") => true,
            _ => is_switch(line),
        };
        let splices: Vec<Splice> = self
            .local()
            .filter(is_removed)
            .map(Statement::remove)
            .collect();
        // An empty block is removed with its braces, unless it has a comment.
        let block = self.header_end()..self.outer.span.end;
        if splices.len() == self.local().count()
            && !self.outer.file.text()[block.clone()].contains('#')
        {
            return Ok(vec![Splice::replace(block, "")]);
        }
        Ok(splices)
    }

    /// Returns the offset after the last argument of the outer statement.
    fn header_end(&self) -> usize {
        self.outer
            .words
            .last()
            .map_or(self.outer.span.start, |word| word.span.end)
    }

    /// Adds the lines of `text` after `anchor`, or else at the start of the block. Creates the block
    /// if there is none.
    fn insert_after(&self, anchor: Option<&Statement>, text: &str) -> Vec<Splice> {
        if let Some(anchor) = anchor {
            return vec![anchor.insert_after(text)];
        }
        let (file, header_end) = (&self.outer.file, self.header_end());
        let outer = file.indentation(self.outer.span.start);
        let inner = match self.local().next() {
            Some(first) => file.indentation(first.span.start).to_owned(),
            None => format!("{outer}{}", indentation_unit(file)),
        };
        let lines = format!("\n{text}").replace('\n', &format!("\n{inner}"));
        // The new lines follow the `{` and a comment after it, but not a `}` on the same line.
        let rest = file.text()[header_end..].lines().next().unwrap_or_default();
        let after_brace = rest.trim_start().strip_prefix('{').unwrap_or(rest);
        let is_comment = after_brace.trim_start().starts_with('#');
        let end = header_end + rest.len() - if is_comment { 0 } else { after_brace.len() };
        if self.outer.block.is_some() {
            return vec![Splice::insert(end, lines)];
        }
        let block = Splice::replace(header_end..end, format!(" {{{lines}\n{outer}}}"));
        // `caddy fmt` allows no comment after `{`, so the comment moves above the statement.
        let comment = is_comment.then(|| self.outer.insert_before(rest.trim()));
        comment.into_iter().chain([block]).collect()
    }
}
