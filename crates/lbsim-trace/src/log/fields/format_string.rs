//! Compiles a proxy's format string into a pattern for its lines, and finds the variable of each part of a request.

use std::sync::LazyLock;

use sim_core::model::trace::Stamp;
use sim_core::util::time::Nanos;

use super::programs::{KnownVariable, Program, VariableSyntax, programs};
use super::{Part, directive};
use crate::log::records::{Pattern, Shape, Variable};
use crate::log::values::unit;

/// A format string that can split lines.
#[derive(Clone)]
pub struct CompiledFormat {
    /// The program that writes the format.
    pub program: &'static Program,
    /// Splits a line.
    pub pattern: Pattern,
    /// The best variable of each part.
    pub parts: Vec<PartVariable>,
    /// Whether the timestamp is the start or the end of a request.
    pub stamp: Option<Stamp>,
    /// Whether the timestamp can precede the arrival of a request by an unknown time.
    pub is_time_vague: bool,
}

/// The variable that holds a part of a request.
#[derive(Clone)]
pub struct PartVariable {
    /// What it holds.
    pub part: Part,
    /// Its index in the pattern.
    pub index: usize,
    /// Its unit, if it is a duration.
    pub unit_ns: Option<Nanos>,
    /// The durations between its start and the arrival of the request.
    pub offsets: Vec<Part>,
}

/// A variable as a format string writes it.
struct Written {
    /// The name without its mark and its flags. Variables without text between them count as one, and have several.
    names: Vec<String>,
    /// The text up to the next variable.
    following: String,
}

/// Returns the formats that need no key.
pub fn built_in_formats() -> &'static [CompiledFormat] {
    static FORMATS: LazyLock<Vec<CompiledFormat>> = LazyLock::new(|| {
        let mut formats = Vec::new();
        for program in programs() {
            formats.extend(
                program
                    .formats
                    .iter()
                    .map(|format| compile(format, format, program).expect("it has variables")),
            );
        }
        formats
    });
    &FORMATS
}

/// Compiles a format string or a whole directive. Without a directive, the program is the one that knows most of the
/// variables. Returns `None` if there are no variables.
pub fn compile_stated_format(pasted: &str) -> Option<CompiledFormat> {
    let (format, program) = directive::unwrap(pasted);
    let candidates = programs()
        .iter()
        .filter(|other| program.map_or(other.accepts_format, |named| std::ptr::eq(named, *other)));
    let compiled = candidates.filter_map(|program| compile(&format, pasted, program));
    let mut best = compiled.max_by_key(|format| format.parts.len())?;
    best.pattern.allows_tail = false;
    Some(best)
}

/// Compiles the format that a `line` such as `#Fields: date time` gives to the lines below it.
pub fn compile_header_format(line: &str) -> Option<CompiledFormat> {
    programs().iter().find_map(|program| {
        let names = line
            .strip_prefix(program.format_header.as_ref()?)?
            .split_whitespace();
        let format = Vec::from_iter(names.map(|name| format!("${{{name}}}"))).join(" ");
        compile(&format, line, program).filter(|format| format.stamp.is_some())
    })
}

/// Compiles the `format` string that was taken from the text `source`.
fn compile(format: &str, source: &str, program: &'static Program) -> Option<CompiledFormat> {
    let mut format = format.trim_end().to_owned();
    for (name, text) in &program.macros {
        format = format.replace(name, text);
    }
    let (leading, written) = split(&format, program.syntax);

    let mut variables: Vec<Variable> = written.iter().map(|one| describe(one, program)).collect();
    let is_present = |name: &String| written.iter().any(|other| other.names.contains(name));
    let entries: Vec<_> = written.iter().map(|one| find_known(one, program)).collect();
    let mut parts: Vec<PartVariable> = Vec::new();
    let mut chosen: Vec<&KnownVariable> = Vec::new();
    let mut stamp = None;
    for known in &program.variables {
        let has_text = known.only_with_text.is_empty()
            || known
                .only_with_text
                .iter()
                .any(|text| source.to_lowercase().contains(text));
        let counts = has_text
            && known.only_with.iter().all(is_present)
            && !known.not_with.iter().any(is_present);
        let is_taken = parts.iter().any(|taken| taken.part == known.part);
        let mut names = entries.iter().map(|entry| entry.map(|first| &first.name));
        let Some(index) = names
            .position(|name| name == Some(&known.name))
            .filter(|_| counts && !is_taken)
        else {
            continue;
        };

        if known.part == Part::Time {
            stamp = Stamp::named(known.stamp.as_ref().unwrap_or(&program.stamp));
        }
        if let Some(label) = &known.label {
            variables[index].name.clone_from(label);
        }
        let is_duration = Part::DURATIONS.contains(&known.part) || known.part == Part::Fraction;
        let unit_ns = unit(known.unit.as_ref().unwrap_or(&program.unit));
        parts.push(PartVariable {
            part: known.part,
            index,
            unit_ns: unit_ns.filter(|_| is_duration),
            offsets: Vec::new(),
        });
        chosen.push(known);
    }

    let mut is_time_vague = false;
    for (variable, known) in parts.iter_mut().zip(&chosen) {
        let has = |part: &Part| chosen.iter().any(|other| other.part == *part);
        match known.offsets.iter().find(|offsets| has(&offsets[0])) {
            Some(offsets) => variable.offsets.extend(offsets.iter().copied().filter(has)),
            None => is_time_vague |= known.vague_with.iter().any(is_present),
        }
    }

    (!variables.is_empty()).then(|| CompiledFormat {
        program,
        pattern: Pattern::new(leading, variables),
        parts,
        stamp,
        is_time_vague,
    })
}

/// Returns the first entry of `program` for a variable. Of joined variables, such as `$uri$args`, only a key counts.
fn find_known(written: &Written, program: &'static Program) -> Option<&'static KnownVariable> {
    // Letters differ in their case, whereas the names of headers do not.
    let normalize = |name: &str| match program.syntax {
        VariableSyntax::Letter | VariableSyntax::Word => name.to_owned(),
        VariableSyntax::Dollar | VariableSyntax::Enclosed => name.to_lowercase(),
    };
    let is_match = |known: &KnownVariable, name: &String| {
        let has_shape = program.shapes.contains_key(name);
        let name = normalize(name);
        match normalize(&known.name).split_once('*') {
            Some((start, end)) => !has_shape && name.starts_with(start) && name.ends_with(end),
            None => name == normalize(&known.name),
        }
    };

    program.variables.iter().find(|known| {
        let counts = written.names.len() == 1 || known.part == Part::Path;
        counts && written.names.iter().any(|name| is_match(known, name))
    })
}

/// Returns how a line has the `written` variable.
fn describe(written: &Written, program: &'static Program) -> Variable {
    let name = written.names.concat();
    let known = find_known(written, program);
    let usual_shape = match known.map(|known| known.part) {
        Some(Part::Time | Part::End) => Shape::Date,
        Some(Part::Fraction | Part::Retries | Part::Port) => Shape::Integer,
        Some(part) if part == Part::Connect || Part::DURATIONS.contains(&part) => Shape::Number,
        Some(Part::Status) => Shape::Status,
        Some(Part::Client | Part::Server) => Shape::Address,
        _ => Shape::Text,
    };
    let shape = program.shapes.get(&name).copied().unwrap_or(usual_shape);

    // The name of a date can have its pattern, as in `%{%d/%b/%Y %T}t`.
    let pattern_spaces = if shape == Shape::Date {
        name.matches(' ').count()
    } else {
        0
    };
    let is_cryptic = name.len() == 1 || name.starts_with(['{', '[']);
    let has_percent = is_cryptic && program.syntax != VariableSyntax::Dollar;
    Variable {
        name: if has_percent {
            format!("%{name}")
        } else {
            name
        },
        shape,
        spaces: pattern_spaces + known.map_or(0, |known| known.spaces),
        following: written.following.clone(),
    }
}

/// Splits `format` into the text before its first variable, and the variables.
fn split(format: &str, syntax: VariableSyntax) -> (String, Vec<Written>) {
    let mark = if syntax == VariableSyntax::Dollar {
        '$'
    } else {
        '%'
    };
    let mut leading = String::new();
    let mut variables: Vec<Written> = Vec::new();
    let mut rest = format;
    while let Some(c) = rest.chars().next() {
        rest = &rest[c.len_utf8()..];
        if c == mark
            && let Some((name, after)) = take_name(rest, syntax)
        {
            rest = after;
            match variables
                .last_mut()
                .filter(|last| last.following.is_empty())
            {
                Some(last) => last.names.push(name.to_owned()),
                None => variables.push(Written {
                    names: vec![name.to_owned()],
                    following: String::new(),
                }),
            }
            continue;
        }

        if c == '%' && c == mark {
            rest = rest.strip_prefix('%').unwrap_or(rest);
        }
        let text = variables
            .last_mut()
            .map_or(&mut leading, |last| &mut last.following);
        // HAProxy merges spaces.
        if !(syntax == VariableSyntax::Word && c == ' ' && text.ends_with(' ')) {
            text.push(c);
        }
    }
    (leading.trim_start().to_owned(), variables)
}

/// Returns the name of the variable whose mark precedes `text`, and the text after that variable.
fn take_name(text: &str, syntax: VariableSyntax) -> Option<(&str, &str)> {
    let skip_word =
        |text| str::trim_start_matches(text, |c: char| c.is_ascii_alphanumeric() || c == '_');
    let up_to = |start: &str, after: &str| start.len() - after.len();

    let (name, after) = match syntax {
        VariableSyntax::Dollar => match text.strip_prefix('{') {
            Some(inside) => inside.split_once('}')?,
            None => text.split_at(up_to(text, skip_word(text))),
        },
        VariableSyntax::Letter => {
            // Modifiers select the final request, or restrict a variable to some statuses.
            let is_modifier = |c: char| c.is_ascii_digit() || matches!(c, '<' | '>' | '!' | ',');
            let start = text.trim_start_matches(is_modifier);
            let letter = skip_group(start, '{', '}');
            let letters = if letter.starts_with('^') { 3 } else { 1 };
            let after = letter
                .get(letters..)
                .filter(|_| !letter.starts_with(['%', ' ']))?;
            start.split_at(up_to(start, after))
        }
        VariableSyntax::Word => {
            let start = skip_group(skip_group(text, '(', ')'), '{', '}');
            let after = match start.strip_prefix('[') {
                Some(inside) => inside.split_once(']')?.1,
                None => start.trim_start_matches(|c: char| c.is_ascii_alphanumeric()),
            };
            start.split_at(up_to(start, after))
        }
        VariableSyntax::Enclosed => {
            let after = skip_group(skip_word(text), '(', ')');
            // A number after a colon limits the length.
            let end = after.trim_start_matches(|c: char| c == ':' || c.is_ascii_digit());
            (&text[..up_to(text, after)], end.strip_prefix('%')?)
        }
    };
    (!name.is_empty()).then_some((name, after))
}

/// Returns `text` without its leading group, such as `{+Q}`.
fn skip_group(text: &str, open: char, close: char) -> &str {
    let inside = text
        .strip_prefix(open)
        .and_then(|rest| rest.split_once(close));
    inside.map_or(text, |(_, after)| after)
}
