//! Takes a format string out of the text that a user has pasted from a proxy's configuration.

use super::programs::{Program, programs};

/// Returns the format string in `pasted`, and its program if `pasted` starts with a directive.
pub fn unwrap(pasted: &str) -> (String, Option<&'static Program>) {
    let pasted = pasted.trim();
    let arguments = split_arguments(pasted);
    if let [keyword, rest @ ..] = &arguments[..]
        && let Some(program) = programs().iter().find(|program| {
            let mut directives = program.directives.iter();
            directives.any(|directive| directive.eq_ignore_ascii_case(keyword))
        })
    {
        let format = if program.names_format_first {
            let strings = rest
                .iter()
                .skip(1)
                .skip_while(|text| text.starts_with("escape="));
            strings.map(String::as_str).collect()
        } else if let Some((first, block)) = pasted.split_once('\n')
            && first
                .trim_end()
                .trim_end_matches(['-', '+'])
                .ends_with(['|', '>'])
            && rest.first().is_some_and(|indicator| indicator.len() <= 2)
        {
            // YAML has the text of a block in the following lines.
            Vec::from_iter(block.lines().map(str::trim)).join(" ")
        } else {
            rest.first().cloned().unwrap_or_default()
        };
        return (format, Some(program));
    }

    // NGINX's strings can still follow the name of the format, or its option.
    if let Some(quote) = pasted
        .find('\'')
        .filter(|quote| *quote > 0 && !pasted[..*quote].contains(['$', '%']))
    {
        return unwrap(&pasted[quote..]);
    }

    // Without a directive, quotes belong to the format unless they enclose all of it.
    let is_quoted = pasted.starts_with('\'') || (pasted.starts_with('"') && arguments.len() == 1);
    if is_quoted {
        return (arguments.concat(), None);
    }
    let mut format = String::new();
    let mut characters = pasted.chars();
    while let Some(c) = characters.next() {
        push_unescaped(&mut format, c, &mut characters);
    }
    (format, None)
}

/// Splits a directive at spaces outside quotes, up to its semicolon, and removes quotes, escapes and comments.
fn split_arguments(directive: &str) -> Vec<String> {
    let mut arguments = Vec::new();
    let mut argument = String::new();
    let mut quote = None;
    let mut characters = directive.chars();
    while let Some(c) = characters.next() {
        match (quote, c) {
            (Some(open), _) if open == c => quote = None,
            (None, '"' | '\'') => quote = Some(c),
            (None, ';') => break,
            (None, '#') if argument.is_empty() => _ = characters.find(|c| *c == '\n'),
            (None, _) if c.is_whitespace() => arguments.push(std::mem::take(&mut argument)),
            _ => push_unescaped(&mut argument, c, &mut characters),
        }
    }
    arguments.push(argument);
    arguments.retain(|argument| !argument.is_empty());
    arguments
}

/// Appends `c` to `text`. For a backslash, appends what it means together with the next of the `characters`.
fn push_unescaped(text: &mut String, c: char, characters: &mut impl Iterator<Item = char>) {
    if c != '\\' {
        return text.push(c);
    }
    match characters.next() {
        Some('t') => text.push('\t'),
        // A format ends with a line break, and a long directive can go on in the next line.
        Some('n' | '\n') | None => {}
        Some(escaped) => text.push(escaped),
    }
}
