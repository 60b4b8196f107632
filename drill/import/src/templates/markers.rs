//! Finds the syntax of template languages in a file.

use std::collections::BTreeSet;

use saphyr_parser::{Event, Parser, ScalarStyle};

use crate::SourceFile;
use crate::proxy::Format;

/// Only this much of a marker is examined, so that a very long line is scanned in linear time.
const MAX_MARKER_BYTES: usize = 200;
/// The words that start a statement of a Go template.
const GO_KEYWORDS: [&str; 8] = [
    "if", "else", "end", "range", "with", "define", "template", "include",
];
/// The words that start a statement of a Jinja template.
const JINJA_KEYWORDS: [&str; 8] = [
    "if", "for", "set", "block", "extends", "include", "macro", "import",
];

/// The notation of a marker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Syntax {
    /// `{{ .Name }}` or `{{ range ... }}`.
    Go,
    /// `{{ name }}` or `{% for ... %}`.
    Jinja,
    /// `<%= name %>`.
    Erb,
    /// `%{ for ... }`.
    TerraformDirective,
    /// `${NAME}` or `$NAME`.
    Variable,
}

/// A place where a file uses a template language.
#[derive(Clone, Copy, Debug)]
pub struct Marker {
    /// The line, counted from 1.
    pub line: usize,
    /// The notation.
    pub syntax: Syntax,
    /// Whether only a template can have it there. Otherwise it may be part of a string, or a
    /// variable that the proxy expands.
    pub is_code: bool,
}

/// Returns the syntax of the marker that `text` starts with, if it starts with one.
fn syntax_at(text: &str) -> Option<Syntax> {
    let inner = text.get(2..)?.trim_start_matches(['-', '~', '+', ' ']);
    let word = inner
        .split(|c: char| !c.is_ascii_alphanumeric() && c != '_')
        .next()?;
    match text.get(..2)? {
        "{{" if GO_KEYWORDS.contains(&word) || inner.starts_with(['.', '$', '/']) => {
            Some(Syntax::Go)
        }
        "{{" if inner.starts_with(char::is_alphabetic) => {
            // Lua's `{{a = 1}, {b = 2}}` is a table.
            let is_table = inner[word.len()..].trim_start().starts_with(['=', ',']);
            (!is_table).then_some(if inner.contains(" .") {
                Syntax::Go
            } else {
                Syntax::Jinja
            })
        }
        "{%" => JINJA_KEYWORDS.contains(&word).then_some(Syntax::Jinja),
        "<%" => text[2..]
            .starts_with(['=', '-', ' ', '#'])
            .then_some(Syntax::Erb),
        "%{" => {
            let is_directive = inner.starts_with("for ") || inner.starts_with("if ");
            is_directive.then_some(Syntax::TerraformDirective)
        }
        "${" => Some(Syntax::Variable),
        _ => {
            let mut name = text.strip_prefix('$')?.chars();
            let is_uppercase =
                name.next()?.is_ascii_uppercase() && name.next()?.is_ascii_uppercase();
            is_uppercase.then_some(Syntax::Variable)
        }
    }
}

/// Returns the markers outside of comments, in the order of the file. `format` is what the file
/// looks like.
pub fn find(file: &SourceFile, format: Option<Format>) -> Vec<Marker> {
    let is_yaml = !matches!(
        format,
        None | Some(Format::Haproxy | Format::Nginx | Format::Caddy)
    );
    let mut markers = scan(file.content(), is_yaml);
    if is_yaml && !markers.is_empty() {
        apply_yaml_strings(file.content(), &mut markers);
    }
    markers
}

/// Finds the first marker of each line. It is code unless it is in quotes or in a heredoc.
fn scan(text: &str, is_yaml: bool) -> Vec<Marker> {
    let (mut markers, mut quote, mut heredoc) = (Vec::new(), None, None);
    for (line, content) in (1..).zip(text.lines()) {
        if let Some(end) = heredoc {
            heredoc = Some(end).filter(|end| !content.trim_start().starts_with(end));
            continue;
        }
        let (mut previous, mut first) = (' ', None::<Marker>);
        for (offset, c) in content.char_indices() {
            let starts_word = previous.is_whitespace();
            match c {
                _ if previous == '\\' => {}
                '#' if quote.is_none() && starts_word => break,
                '"' | '\'' if quote.is_none() && starts_word => quote = Some(c),
                _ if quote == Some(c) => quote = None,
                '{' | '<' | '%' | '$' if first.is_none_or(|first| !first.is_code) => {
                    let end = content.floor_char_boundary(offset + MAX_MARKER_BYTES);
                    let marker = syntax_at(&content[offset..end]).map(|syntax| {
                        let is_code = quote.is_none() && syntax != Syntax::Variable;
                        Marker {
                            line,
                            syntax,
                            is_code,
                        }
                    });
                    first = marker.filter(|marker| marker.is_code).or(first).or(marker);
                }
                _ => {}
            }
            previous = if previous == '\\' { '_' } else { c };
        }
        markers.extend(first);
        if is_yaml {
            quote = None;
        } else {
            let word = content
                .split_whitespace()
                .next_back()
                .and_then(|it| it.strip_prefix("<<"));
            heredoc = word.filter(|word| word.starts_with(char::is_uppercase));
        }
    }
    markers
}

/// Corrects `markers` by what the YAML parser takes for strings. A rendered manifest has templates
/// and scripts of other programs in its strings.
fn apply_yaml_strings(text: &str, markers: &mut Vec<Marker>) {
    let (mut embedded, mut strings, mut last_parsed) =
        (BTreeSet::new(), BTreeSet::new(), usize::MAX);
    let unterminated_line = (!text.ends_with('\n')).then(|| text.lines().count());
    for event in Parser::new_from_str(text) {
        match event {
            Ok((Event::Scalar(_, ScalarStyle::Literal | ScalarStyle::Folded, ..), span)) => {
                // The span ends where the next token starts, or at the end of the file.
                let is_last = Some(span.end.line()) == unterminated_line;
                embedded.extend(span.start.line()..span.end.line() + usize::from(is_last));
            }
            Ok((Event::Scalar(value, ..), span)) if value.contains(['{', '<']) => {
                strings.extend(span.start.line()..=span.end.line());
            }
            Ok(_) => {}
            Err(error) => {
                last_parsed = error.marker().line();
                break;
            }
        }
    }
    markers.retain(|marker| !embedded.contains(&marker.line) && marker.line <= last_parsed);
    for marker in markers {
        marker.is_code &= !strings.contains(&marker.line);
    }
}
