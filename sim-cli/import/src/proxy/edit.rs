//! Writes advice into the user's own configuration: which of its lines change, and what they become.

use std::ops::Range;

use super::directives::known_name;
use super::yaml::{self, Node};
use super::{Fleet, chosen, read, rest};
use crate::usable_name;

/// Of NGINX: an `upstream` has one of them.
const METHODS: [&str; 5] = ["least_conn", "random", "hash", "ip_hash", "least_time"];

/// Envoy's list of the requests that may be retried. It is replaced as a whole: a leftover item or
/// `invert_match` would allow POST requests.
const RETRY_GUARD: &str = "retriable_request_headers";

/// A configuration, and the fleet in it that a scenario is about.
#[derive(Clone, Debug)]
pub struct Configured {
    /// The file, as the user calls it.
    pub name: String,
    lines: Vec<String>,
    fleet: Fleet,
}

/// A line to write, and its place: `spot` and `path` of the drill's `changes.toml`.
#[derive(Clone, Copy)]
pub struct Advice<'a> {
    pub text: &'a str,
    pub spot: &'a str,
    pub path: &'a str,
}

/// These lines of a file, counted from 1, become a text. Without any, it is added before the first one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Edit {
    pub lines: Range<usize>,
    pub text: String,
}

impl Configured {
    /// `None`: the text has no fleet that a scenario of this name is about.
    pub fn new(name: String, text: &str, scenario: &str) -> Option<Self> {
        let mut fleets = read(text)?.ok()?;
        fleets.retain(|fleet| usable_name(&fleet.name) == scenario && fleet.front.is_none());
        let fleet = chosen(&fleets, None)?.clone();
        Some(Self {
            name,
            lines: text.lines().map(str::to_owned).collect(),
            fleet,
        })
    }

    /// The numbers of the lines that `other` does not have, counted from 1. Comments and blank
    /// lines are skipped. The text stays private because it may hold a secret.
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

    /// The name of the directive on a line, counted from 1, without any of its arguments.
    ///
    /// Returns `None` unless the line starts with a name that lbsim knows for this proxy. Any other
    /// word could be a secret: a line of a private key, a key of an NGINX `map`, or a list item.
    pub fn directive_name(&self, number: usize) -> Option<String> {
        let line = self.code(number).trim_start_matches(['-', ' ']);
        let words: Vec<&str> = line.split([' ', '\t', ':', ';']).collect();
        known_name(self.fleet.system, self.fleet.is_behind_ingress(), &words)
    }

    /// Whether the fleet has the same settings without a line, counted from 1.
    pub fn ignores(&self, number: usize) -> bool {
        let settings = |left_out: usize| {
            let lines = (1..).zip(&self.lines).filter(|(own, _)| *own != left_out);
            let text: Vec<&str> = lines.map(|(_, line)| line.as_str()).collect();
            let fleets = read(&text.join("\n"))?.ok()?;
            let fleet = fleets.iter().find(|own| own.name == self.fleet.name)?;
            Some(fleet.imported().ok()?.settings)
        };
        settings(number) == settings(0)
    }

    /// In the order of the file. `None`: the file has no such place, or none in lines of its own.
    pub fn edits(&self, advice: &[Advice<'_>]) -> Option<Vec<Edit>> {
        let edits =
            advice.iter().map(
                |Advice { text, spot, path }| match (self.fleet.system, *spot) {
                    _ if !path.is_empty() => Some(vec![self.entry(path, text)?]),
                    ("haproxy", "backend") => Some(vec![self.of_backend(text)]),
                    ("haproxy", "servers") => self.of_default_server(text),
                    ("nginx", "upstream") => Some(vec![self.method(text)?]),
                    ("nginx", "server") => self.of_servers(text),
                    ("nginx", "location") => Some(vec![self.of_location(text)?]),
                    ("caddy", _) => Some(vec![self.of_reverse_proxy(text)?]),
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
        if self.fleet.system == "caddy" && !self.code(self.fleet.line).ends_with('{') {
            let head = self.code(self.fleet.line);
            let text = format!("{head} {{\n{}\n}}", edits.first()?.text);
            edits = vec![self.replace(self.fleet.line, &text)];
        }
        read(&self.with(&edits))?.ok().map(|_| edits)
    }

    /// The file after these edits.
    pub fn with(&self, edits: &[Edit]) -> String {
        let mut lines = self.lines.clone();
        for Edit { lines: own, text } in edits.iter().rev() {
            lines.splice(own.start - 1..own.end - 1, [text.clone()]);
        }
        lines.join("\n") + "\n"
    }

    fn line(&self, number: usize) -> &str {
        self.lines
            .get(number.wrapping_sub(1))
            .map_or("", String::as_str)
    }

    /// A line without its indentation and its comment.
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

    /// The text, indented as this line.
    fn like(&self, number: usize, text: &str) -> String {
        let line = self.line(number);
        let indent = &line[..line.len() - line.trim_start().len()];
        indent.to_owned() + &text.replace('\n', &format!("\n{indent}"))
    }

    fn replace(&self, number: usize, text: &str) -> Edit {
        Edit {
            lines: number..number + 1,
            text: self.like(number, text),
        }
    }

    fn before(&self, number: usize, text: &str) -> Edit {
        Edit {
            lines: number..number,
            text: self.like(number, text),
        }
    }

    /// The lines of a section of HAProxy that say anything, apart from its head.
    fn section(&self) -> impl Iterator<Item = usize> {
        let lines =
            (self.fleet.line + 1..=self.lines.len()).filter(|at| !self.code(*at).is_empty());
        lines.take_while(|at| !super::haproxy::is_section(self.words(*at)[0]))
    }

    /// HAProxy: what `defaults` says holds for other backends too, so it stays.
    fn of_backend(&self, text: &str) -> Edit {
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
            None => self.before(self.section().next().unwrap_or(self.fleet.line + 1), text),
        }
    }

    /// HAProxy: the words join those of `default-server`. Later lines that have one of them would undo it.
    fn of_default_server(&self, text: &str) -> Option<Vec<Edit>> {
        let new: Vec<&str> = text.split(' ').skip(1).collect();
        // All but `check` have a value.
        let (flags, pairs): (Vec<&str>, Vec<&str>) = new.iter().partition(|word| **word == "check");
        let with = |at: usize, adds: bool| {
            let mut words = self.words(at);
            let missing = flags.iter().filter(|flag| adds && !words.contains(flag));
            words.extend(missing.collect::<Vec<_>>());
            for pair in pairs.chunks(2) {
                match words.iter().rposition(|word| *word == pair[0]) {
                    Some(place) if place + 1 < words.len() => words[place + 1] = pair[1],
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
        let usual = self
            .section()
            .filter(|at| *at < first && is(at, &["default-server"]))
            .last();
        let usual = usual.map_or_else(|| Some(self.before(first, text)), |at| with(at, true));
        let kinds = ["server", "server-template", "default-server"];
        let later = self.section().filter(|at| *at >= first && is(at, &kinds));
        Some(
            usual
                .into_iter()
                .chain(later.filter_map(|at| with(at, false)))
                .collect(),
        )
    }

    /// NGINX: this line, if it is one statement and nothing else.
    fn statement(&self, number: usize) -> Option<usize> {
        let code = self.code(number).strip_suffix(';')?;
        (!code.contains([';', '{', '}'])).then_some(number)
    }

    /// The line of a directive with one of these names.
    fn find(&self, names: &[&str]) -> Option<usize> {
        let has_name = |text: &str| {
            names
                .iter()
                .any(|name| text.split(' ').next() == Some(name))
        };
        self.fleet
            .directives
            .iter()
            .find(|own| has_name(&own.text))
            .map(|own| own.line)
    }

    fn server_lines(&self) -> impl Iterator<Item = Option<usize>> {
        let lines = self
            .fleet
            .servers
            .iter()
            .map(|server| server.directives.first());
        // Without an `upstream` there is no such line.
        lines.map(|own| {
            self.statement(own?.line)
                .filter(|at| self.words(*at)[0] == "server")
        })
    }

    fn method(&self, text: &str) -> Option<Edit> {
        if let Some(at) = self.find(&METHODS) {
            return Some(self.replace(self.statement(at)?, text));
        }
        // It must stand before `keepalive`.
        let first = self.server_lines().next()??;
        Some(self.before(
            self.find(&["keepalive"]).map_or(first, |at| at.min(first)),
            text,
        ))
    }

    fn of_servers(&self, text: &str) -> Option<Vec<Edit>> {
        let with = |at: Option<usize>| {
            let mut words = self.words(at?);
            words.retain(|word| word.split('=').next() != text.split('=').next());
            Some(self.replace(at?, &format!("{} {text};", words.join(" "))))
        };
        self.server_lines().map(with).collect()
    }

    /// NGINX: what blocks around it say holds for other locations too, so it stays.
    fn of_location(&self, text: &str) -> Option<Edit> {
        let pass = self.statement(self.find(&["proxy_pass"])?)?;
        let is_beside = |at: &usize| {
            let mut depth = 0;
            let between = (pass.min(*at)..pass.max(*at)).flat_map(|at| self.code(at).chars());
            let stays = between.into_iter().all(|c| {
                depth += i32::from(c == '{') - i32::from(c == '}');
                depth >= 0
            });
            stays && depth == 0
        };
        match self.find(&[text.split(' ').next()?]).filter(is_beside) {
            Some(at) => Some(self.replace(self.statement(at)?, text)),
            None => Some(self.before(pass, text)),
        }
    }

    fn of_reverse_proxy(&self, text: &str) -> Option<Edit> {
        let head = self.fleet.line;
        match self.find(&[text.split(' ').next()?]) {
            Some(at) => (!self.code(at).ends_with('{')).then(|| self.replace(at, text)),
            None if self.code(head).ends_with('{') => Some(self.before(head + 1, text)),
            None => Some(Edit {
                lines: head..head,
                text: format!("\t{text}"),
            }),
        }
    }

    /// YAML: the column and the name of the key with which a line begins.
    fn key(&self, number: usize) -> Option<(usize, &str)> {
        let line = self.line(number);
        let entry = line.trim_start_matches([' ', '-']);
        let (key, _) = entry.split_once(':')?;
        let is_plain = key
            .chars()
            .all(|c| c.is_alphanumeric() || "._-/".contains(c));
        is_plain.then_some((line.len() - entry.len(), key))
    }

    /// YAML: the lines of the entry that begins in this one, at this column.
    fn extent(&self, first: usize, column: usize) -> Range<usize> {
        let is_within = |at: &usize| {
            let (line, code) = (self.line(*at), self.code(*at));
            let indent = line.len() - line.trim_start().len();
            indent > column || indent == column && code.starts_with('-') && code != "---"
        };
        let later = (first + 1..=self.lines.len()).filter(|at| !self.code(*at).is_empty());
        first..later.take_while(is_within).last().unwrap_or(first) + 1
    }

    /// YAML: an entry of the table at a path, with what the file has in it already.
    fn entry(&self, path: &str, text: &str) -> Option<Edit> {
        let is_table = |text: &str| rest(text, path) == Some("") && !is_below(text, path);
        let tables = self
            .fleet
            .directives
            .iter()
            .filter(|own| is_table(&own.text));
        let (outer, last) = path.rsplit_once('.').unwrap_or(("", path));
        let within = format!("{last}: {{{text}}}");
        let first = match tables.map(|own| own.line).collect::<Vec<_>>()[..] {
            [first] => first,
            [] if outer.contains('.') => return self.entry(outer, &within),
            _ => return None,
        };
        let (column, key) = self.key(first)?;
        // The table stands in braces, in the line of a key of the path.
        let mut text = text.to_owned();
        if let Some(depth) = path.rsplit('.').position(|own| is_same(own, key)) {
            let keys = path.rsplit('.').take(depth + 1);
            text = keys.fold(text, |text, key| format!("{key}: {{{text}}}"));
        }
        let name = text.split(':').next()?;
        let next = |lines: &Range<usize>| {
            let at = (lines.end..=self.lines.len()).find(|at| !self.code(*at).is_empty())?;
            let is_beside = self.key(at)?.0 == column && !self.code(at).starts_with('-');
            is_beside.then(|| self.extent(at, column))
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
        let merged =
            yaml::read(&both, |both| Some(merged(*both.first()?, *both.get(1)?))).ok()??;
        let text = self.line(lines.start)[..column].to_owned() + &merged[1..merged.len() - 1];
        Some(Edit { lines, text })
    }
}

fn is_same(key: &str, other: &str) -> bool {
    rest(key, other) == Some("") && !is_below(key, other)
}

fn is_below(text: &str, path: &str) -> bool {
    text.matches('.').count() > path.matches('.').count()
}

/// An old value with a new one laid over it, in one line. Of lists the first item is meant.
fn merged(old: Node<'_>, new: Node<'_>) -> String {
    let items: Vec<Node<'_>> = old.items("").collect();
    if let [first, others @ ..] = &items[..] {
        let first = merged(*first, new.items("").next().unwrap_or(new));
        let all = std::iter::once(first).chain(others.iter().map(|item| item.flow(&[])));
        return format!("[{}]", all.collect::<Vec<_>>().join(", "));
    }
    if old.entries("").next().is_none() || !new.text().is_empty() {
        return new.flow(&[]);
    }
    let kept = old.entries("").map(|(key, value)| {
        let replacement = new.entries("").find(|(other, _)| is_same(other, key));
        let text = match replacement {
            Some((_, new)) if is_same(key, RETRY_GUARD) => new.flow(&[]),
            Some((_, new)) => merged(value, new),
            None => value.flow(&[]),
        };
        (key, text)
    });
    let added = new
        .entries("")
        .filter(|(key, _)| old.entries("").all(|own| !is_same(own.0, key)));
    yaml::table(kept.chain(added.map(|(key, value)| (key, value.flow(&[])))))
}
