//! Turns a recommendation into edits of the user's own configuration file.

use std::ops::Range;

use super::directives::known_name;
use super::yaml::{self, Node};
use super::{Upstream, read, select_upstream, strip_directive};
use crate::sanitize_name;

/// The NGINX directives that select an algorithm. An `upstream` has at most one.
const METHODS: [&str; 5] = ["least_conn", "random", "hash", "ip_hash", "least_time"];

/// Envoy's list of the requests that may be retried. It is replaced as a whole: a leftover item or
/// `invert_match` would allow POST requests.
const RETRY_GUARD: &str = "retriable_request_headers";

/// A configuration file, and the upstream in it that a scenario simulates.
#[derive(Clone, Debug)]
pub struct ConfigFile {
    /// The file name as the user gave it.
    pub name: String,
    text: String,
    lines: Vec<String>,
    upstream: Upstream,
}

/// A directive to write, and where it belongs. The fields mirror those of the drill's
/// `changes.toml`.
#[derive(Clone, Copy)]
pub struct RecommendedDirective<'a> {
    /// The directive in the proxy's own syntax.
    pub text: &'a str,
    /// The kind of section or block that it belongs in, such as `backend` or `location`.
    pub spot: &'a str,
    /// For YAML, the dotted path of the mapping that it belongs in. Otherwise empty.
    pub path: &'a str,
}

/// A replacement of a range of lines.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Edit {
    /// The lines to replace, counted from 1. An empty range inserts before its start.
    pub lines: Range<usize>,
    /// The new lines, without a trailing newline.
    pub text: String,
}

impl ConfigFile {
    /// Parses `text` and selects the upstream of the scenario named `scenario`. Returns `None` if
    /// there is no such upstream or if it has a front tier.
    pub fn new(name: String, text: &str, scenario: &str) -> Option<Self> {
        let mut upstreams = read(text)?.ok()?;
        upstreams.retain(|upstream| {
            sanitize_name(&upstream.name) == scenario && upstream.front.is_none()
        });
        let upstream = select_upstream(&upstreams, None)?.clone();
        Some(Self {
            name,
            text: text.to_owned(),
            lines: text.lines().map(str::to_owned).collect(),
            upstream,
        })
    }

    /// Iterates over the lines exactly as they are in the file, as a diff needs them. They may hold
    /// secrets, so show only those that an edit replaces.
    pub fn lines_with_endings(&self) -> impl Iterator<Item = &str> {
        self.text.split_inclusive('\n')
    }

    /// Returns the numbers of the lines that `other` does not have, counted from 1. Comments and
    /// blank lines are skipped. The text stays private because it may hold a secret.
    pub fn lines_not_in(&self, other: &Self) -> Vec<usize> {
        let mut others: Vec<&str> = other.lines.iter().map(|line| line.trim()).collect();
        let is_new = |number: &usize| {
            let line = self.line(*number).trim();
            if let Some(position) = others.iter().position(|other| *other == line) {
                others.remove(position);
                return false;
            }
            !line.is_empty() && !line.starts_with('#')
        };
        (1..=self.lines.len()).filter(is_new).collect()
    }

    /// Returns the name of the directive on a line, counted from 1, without any of its arguments.
    ///
    /// Returns `None` unless the line starts with a name that lbsim knows for this proxy. Any other
    /// word could be a secret: a line of a private key, a key of an NGINX `map`, or a list item.
    pub fn directive_name(&self, number: usize) -> Option<String> {
        let line = self.code(number).trim_start_matches(['-', ' ']);
        let words: Vec<&str> = line.split([' ', '\t', ':', ';']).collect();
        known_name(
            self.upstream.system,
            self.upstream.is_behind_ingress(),
            &words,
        )
    }

    /// Returns whether removing a line, counted from 1, leaves the imported settings unchanged.
    pub fn ignores(&self, number: usize) -> bool {
        let settings = |left_out: usize| {
            let lines = (1..)
                .zip(&self.lines)
                .filter(|(index, _)| *index != left_out);
            let text: Vec<&str> = lines.map(|(_, line)| line.as_str()).collect();
            let upstreams = read(&text.join("\n"))?.ok()?;
            let upstream = upstreams
                .iter()
                .find(|upstream| upstream.name == self.upstream.name)?;
            Some(upstream.to_scenario().ok()?.settings)
        };
        settings(number) == settings(0)
    }

    /// Returns the edits that apply `advice`, in file order.
    ///
    /// Returns `None` if the file has no place for a directive, if that place shares a line with
    /// other statements, or if the edited file would not parse.
    pub fn edits(&self, advice: &[RecommendedDirective<'_>]) -> Option<Vec<Edit>> {
        let edits = advice
            .iter()
            .map(
                |RecommendedDirective { text, spot, path }| match (self.upstream.system, *spot) {
                    _ if !path.is_empty() => Some(vec![self.edit_yaml_entry(path, text)?]),
                    ("haproxy", "backend") => Some(vec![self.edit_haproxy_backend(text)]),
                    ("haproxy", "servers") => self.edit_haproxy_servers(text),
                    ("nginx", "upstream") => Some(vec![self.edit_nginx_method(text)?]),
                    ("nginx", "server") => self.edit_nginx_servers(text),
                    ("nginx", "location") => Some(vec![self.edit_nginx_location(text)?]),
                    ("caddy", _) => Some(vec![self.edit_caddy_proxy(text)?]),
                    _ => None,
                },
            );
        let mut all = edits.collect::<Option<Vec<_>>>()?.concat();
        all.retain(|edit| edit.lines.len() != 1 || edit.text != self.line(edit.lines.start));
        all.sort_by_key(|edit| (edit.lines.start, edit.lines.end));
        let mut edits: Vec<Edit> = Vec::new();
        for edit in all {
            match edits.last_mut() {
                Some(last) if last.lines.end > edit.lines.start => return None,
                Some(last) if last.lines == edit.lines => last.text.extend(["\n", &edit.text]),
                _ => edits.push(edit),
            }
        }
        if self.upstream.system == "caddy" && !self.code(self.upstream.line).ends_with('{') {
            let head = self.code(self.upstream.line);
            let text = format!("{head} {{\n{}\n}}", edits.first()?.text);
            edits = vec![self.replace(self.upstream.line, &text)];
        }
        read(&self.apply(&edits))?.ok().map(|_| edits)
    }

    /// Returns the text of the file after applying `edits`, which must be in file order.
    pub fn apply(&self, edits: &[Edit]) -> String {
        let mut lines = self.lines.clone();
        for Edit { lines: range, text } in edits.iter().rev() {
            lines.splice(range.start - 1..range.end - 1, [text.clone()]);
        }
        lines.join("\n") + "\n"
    }

    fn line(&self, number: usize) -> &str {
        self.lines
            .get(number.wrapping_sub(1))
            .map_or("", String::as_str)
    }

    /// Returns a line without its indentation and its comment.
    fn code(&self, number: usize) -> &str {
        self.line(number)
            .split('#')
            .next()
            .unwrap_or_default()
            .trim()
    }

    fn words(&self, number: usize) -> Vec<&str> {
        self.code(number)
            .trim_end_matches(';')
            .split_whitespace()
            .collect()
    }

    /// Returns `text` with the indentation of line `number`.
    fn indent_like(&self, number: usize, text: &str) -> String {
        let line = self.line(number);
        let indent = &line[..line.len() - line.trim_start().len()];
        indent.to_owned() + &text.replace('\n', &format!("\n{indent}"))
    }

    fn replace(&self, number: usize, text: &str) -> Edit {
        Edit {
            lines: number..number + 1,
            text: self.indent_like(number, text),
        }
    }

    fn insert_before(&self, number: usize, text: &str) -> Edit {
        Edit {
            lines: number..number,
            text: self.indent_like(number, text),
        }
    }

    /// Returns the lines of the HAProxy backend, excluding its header, comments and blank lines.
    fn section(&self) -> impl Iterator<Item = usize> {
        let lines =
            (self.upstream.line + 1..=self.lines.len()).filter(|at| !self.code(*at).is_empty());
        lines.take_while(|at| !super::haproxy::is_section(self.words(*at)[0]))
    }

    /// Replaces or adds a directive in the HAProxy backend. `defaults` is left alone because other
    /// backends use it too.
    fn edit_haproxy_backend(&self, text: &str) -> Edit {
        let name = |words: Vec<&str>| match words[..] {
            ["no", kind, name, ..] | [kind @ ("option" | "timeout"), name, ..] => {
                format!("{kind} {name}")
            }
            // Rules add up. Replacing one could remove an access check.
            ["http-request", ..] => words.join(" "),
            _ => words[0].to_owned(),
        };
        let is_same = |at: &usize| name(self.words(*at)) == name(text.split(' ').collect());
        match self.section().filter(is_same).last() {
            Some(at) => self.replace(at, text),
            None => self.insert_before(
                self.section().next().unwrap_or(self.upstream.line + 1),
                text,
            ),
        }
    }

    /// Merges the options in `text` into HAProxy's `default-server`, and updates later lines that
    /// would override them.
    fn edit_haproxy_servers(&self, text: &str) -> Option<Vec<Edit>> {
        let new: Vec<&str> = text.split(' ').skip(1).collect();
        // Every option except `check` has a value.
        let (flags, pairs): (Vec<&str>, Vec<&str>) = new.iter().partition(|word| **word == "check");
        let with = |at: usize, adds: bool| {
            let mut words = self.words(at);
            let missing = flags.iter().filter(|flag| adds && !words.contains(flag));
            words.extend(missing.collect::<Vec<_>>());
            for pair in pairs.chunks(2) {
                match words.iter().rposition(|word| *word == pair[0]) {
                    Some(index) if index + 1 < words.len() => words[index + 1] = pair[1],
                    _ if adds => words.extend(pair),
                    _ => {}
                }
            }
            (words != self.words(at)).then(|| self.replace(at, &words.join(" ")))
        };
        let is = |at: &usize, kinds: &[&str]| kinds.contains(&self.words(*at)[0]);
        let first = self
            .section()
            .find(|at| is(at, &["server", "server-template"]))?;
        let default_server = self
            .section()
            .filter(|at| *at < first && is(at, &["default-server"]))
            .last();
        let default_server = default_server.map_or_else(
            || Some(self.insert_before(first, text)),
            |at| with(at, true),
        );
        let kinds = ["server", "server-template", "default-server"];
        let later = self.section().filter(|at| *at >= first && is(at, &kinds));
        Some(
            default_server
                .into_iter()
                .chain(later.filter_map(|at| with(at, false)))
                .collect(),
        )
    }

    /// Returns `number` if that line holds exactly one NGINX statement.
    fn statement(&self, number: usize) -> Option<usize> {
        let code = self.code(number).strip_suffix(';')?;
        (!code.contains([';', '{', '}'])).then_some(number)
    }

    /// Returns the line of the first directive with one of these names.
    fn find(&self, names: &[&str]) -> Option<usize> {
        let has_name = |text: &str| {
            names
                .iter()
                .any(|name| text.split(' ').next() == Some(name))
        };
        self.upstream
            .directives
            .iter()
            .find(|directive| has_name(&directive.text))
            .map(|directive| directive.line)
    }

    /// Returns the line of each NGINX `server` statement, or `None` for one that cannot be edited.
    fn server_lines(&self) -> impl Iterator<Item = Option<usize>> {
        let lines = self
            .upstream
            .servers
            .iter()
            .map(|server| server.directives.first());
        // A `proxy_pass` to a host has no `server` statement.
        lines.map(|directive| {
            self.statement(directive?.line)
                .filter(|at| self.words(*at)[0] == "server")
        })
    }

    /// Replaces or adds the directive that selects the NGINX algorithm.
    fn edit_nginx_method(&self, text: &str) -> Option<Edit> {
        if let Some(at) = self.find(&METHODS) {
            return Some(self.replace(self.statement(at)?, text));
        }
        // NGINX requires the algorithm to precede `keepalive`.
        let first = self.server_lines().next()??;
        Some(self.insert_before(
            self.find(&["keepalive"]).map_or(first, |at| at.min(first)),
            text,
        ))
    }

    /// Sets the parameter in `text` on every NGINX `server` statement.
    fn edit_nginx_servers(&self, text: &str) -> Option<Vec<Edit>> {
        let with = |at: Option<usize>| {
            let mut words = self.words(at?);
            words.retain(|word| word.split('=').next() != text.split('=').next());
            Some(self.replace(at?, &format!("{} {text};", words.join(" "))))
        };
        self.server_lines().map(with).collect()
    }

    /// Replaces or adds a directive next to `proxy_pass`. Outer blocks are left alone because other
    /// locations use them too.
    fn edit_nginx_location(&self, text: &str) -> Option<Edit> {
        let pass = self.statement(self.find(&["proxy_pass"])?)?;
        let is_sibling = |at: &usize| {
            let mut depth = 0;
            let between = (pass.min(*at)..pass.max(*at)).flat_map(|at| self.code(at).chars());
            let stays_in_block = between.into_iter().all(|c| {
                depth += i32::from(c == '{') - i32::from(c == '}');
                depth >= 0
            });
            stays_in_block && depth == 0
        };
        match self.find(&[text.split(' ').next()?]).filter(is_sibling) {
            Some(at) => Some(self.replace(self.statement(at)?, text)),
            None => Some(self.insert_before(pass, text)),
        }
    }

    /// Replaces or adds a directive in Caddy's `reverse_proxy` block.
    fn edit_caddy_proxy(&self, text: &str) -> Option<Edit> {
        let head = self.upstream.line;
        match self.find(&[text.split(' ').next()?]) {
            Some(at) => (!self.code(at).ends_with('{')).then(|| self.replace(at, text)),
            None if self.code(head).ends_with('{') => Some(self.insert_before(head + 1, text)),
            None => Some(Edit {
                lines: head..head,
                text: format!("\t{text}"),
            }),
        }
    }

    /// Returns the column and the name of the YAML key with which a line starts.
    fn key(&self, number: usize) -> Option<(usize, &str)> {
        let line = self.line(number);
        let unindented = line.trim_start_matches([' ', '-']);
        let (key, _) = unindented.split_once(':')?;
        let is_plain = key
            .chars()
            .all(|c| c.is_alphanumeric() || "._-/".contains(c));
        is_plain.then_some((line.len() - unindented.len(), key))
    }

    /// Returns the lines of the YAML entry that starts on line `first` at `column`.
    fn extent(&self, first: usize, column: usize) -> Range<usize> {
        let is_within = |at: &usize| {
            let (line, code) = (self.line(*at), self.code(*at));
            let indent = line.len() - line.trim_start().len();
            indent > column || indent == column && code.starts_with('-') && code != "---"
        };
        let later = (first + 1..=self.lines.len()).filter(|at| !self.code(*at).is_empty());
        first..later.take_while(is_within).last().unwrap_or(first) + 1
    }

    /// Merges the entry `text` into the YAML mapping at `path`, creating missing parent mappings.
    fn edit_yaml_entry(&self, path: &str, text: &str) -> Option<Edit> {
        let is_table =
            |text: &str| strip_directive(text, path) == Some("") && !is_below(text, path);
        let tables = self
            .upstream
            .directives
            .iter()
            .filter(|directive| is_table(&directive.text));
        let (outer, last) = path.rsplit_once('.').unwrap_or(("", path));
        let within = format!("{last}: {{{text}}}");
        let first = match tables.map(|directive| directive.line).collect::<Vec<_>>()[..] {
            [first] => first,
            [] if outer.contains('.') => return self.edit_yaml_entry(outer, &within),
            _ => return None,
        };
        let (column, key) = self.key(first)?;
        // If the line starts with a key of the path, the mapping is in flow style on that line.
        let mut text = text.to_owned();
        if let Some(depth) = path.rsplit('.').position(|segment| is_same(segment, key)) {
            let keys = path.rsplit('.').take(depth + 1);
            text = keys.fold(text, |text, key| format!("{key}: {{{text}}}"));
        }
        let name = text.split(':').next()?;
        let next = |lines: &Range<usize>| {
            let at = (lines.end..=self.lines.len()).find(|at| !self.code(*at).is_empty())?;
            let is_sibling = self.key(at)?.0 == column && !self.code(at).starts_with('-');
            is_sibling.then(|| self.extent(at, column))
        };
        let mut entries = std::iter::successors(Some(self.extent(first, column)), next);
        let is_named = |at: usize| self.key(at).is_some_and(|(_, key)| is_same(key, name));
        let Some(lines) = entries.find(|lines| is_named(lines.start)) else {
            let at = self.extent(first, column).end;
            return Some(Edit {
                lines: at..at,
                text: " ".repeat(column) + &text,
            });
        };
        let old = lines
            .clone()
            .map(|at| self.line(at).get(column..).unwrap_or_default());
        let both = format!("{}\n---\n{text}", old.collect::<Vec<_>>().join("\n"));
        let merged = yaml::read(&both, |both| {
            Some(merge_yaml(*both.first()?, *both.get(1)?))
        })
        .ok()??;
        let text = self.line(lines.start)[..column].to_owned() + &merged[1..merged.len() - 1];
        Some(Edit { lines, text })
    }
}

fn is_same(key: &str, other: &str) -> bool {
    strip_directive(key, other) == Some("") && !is_below(key, other)
}

fn is_below(text: &str, path: &str) -> bool {
    text.matches('.').count() > path.matches('.').count()
}

/// Merges `new` into `old` and formats the result on one line. In a sequence, only the first item
/// is changed.
fn merge_yaml(old: Node<'_>, new: Node<'_>) -> String {
    let items: Vec<Node<'_>> = old.items("").collect();
    if let [first, others @ ..] = &items[..] {
        let first = merge_yaml(*first, new.items("").next().unwrap_or(new));
        let all = std::iter::once(first).chain(others.iter().map(|item| item.to_flow_style(&[])));
        return format!("[{}]", all.collect::<Vec<_>>().join(", "));
    }
    if old.entries("").next().is_none() || !new.text().is_empty() {
        return new.to_flow_style(&[]);
    }
    let kept = old.entries("").map(|(key, value)| {
        let replacement = new.entries("").find(|(other, _)| is_same(other, key));
        let text = match replacement {
            Some((_, new)) if is_same(key, RETRY_GUARD) => new.to_flow_style(&[]),
            Some((_, new)) => merge_yaml(value, new),
            None => value.to_flow_style(&[]),
        };
        (key, text)
    });
    let added = new
        .entries("")
        .filter(|(key, _)| old.entries("").all(|entry| !is_same(entry.0, key)));
    yaml::table(kept.chain(added.map(|(key, value)| (key, value.to_flow_style(&[])))))
}
