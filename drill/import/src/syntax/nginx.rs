//! Parses NGINX configurations, following `ngx_conf_read_token` in NGINX's `ngx_conf_file.c`.
//!
//! Quotes and `#` are special only at the start of a word. `}` is part of a word that has begun,
//! and so is the `{` of `${name}`.

use std::ops::Range;

use sim_core::UserError;

use super::statement::{Statement, Word};
use crate::SourceFile;

/// Maximum nesting depth of blocks. Real files have about 5 levels.
const MAX_DEPTH: usize = 50;
/// The common directives of an `upstream` block.
const UPSTREAM_DIRECTIVES: [&str; 10] = [
    "server",
    "zone",
    "least_conn",
    "least_time",
    "ip_hash",
    "hash",
    "random",
    "keepalive",
    "keepalive_requests",
    "keepalive_timeout",
];
/// The prefixes of the modules that pass requests to an upstream. They have the same directives,
/// such as `proxy_read_timeout` and `fastcgi_read_timeout`, and each obeys only its own.
pub const FAMILIES: [&str; 5] = ["proxy_", "fastcgi_", "uwsgi_", "scgi_", "grpc_"];

/// Parses the bytes of `file` in `range` into top-level statements. The block of a
/// `*_by_lua_block` directive has no statements, because it contains Lua.
///
/// # Errors
///
/// Fails at the first syntax error. The message quotes nothing from the file.
pub fn parse(file: &SourceFile, range: Range<usize>) -> Result<Vec<Statement>, UserError> {
    let mut parser = Parser {
        file,
        text: &file.text()[..range.end],
        offset: range.start,
    };
    let statements = parser.read_statements(0)?;
    match parser.peek() {
        Some(_) => Err(parser.error(parser.offset, "unmatched `}`")),
        None => Ok(statements),
    }
}

struct Parser<'f> {
    file: &'f SourceFile,
    text: &'f str,
    offset: usize,
}

const fn is_space(byte: u8) -> bool {
    matches!(byte, b' ' | b'\t' | b'\r' | b'\n')
}

impl Parser<'_> {
    fn error(&self, offset: usize, message: &str) -> UserError {
        self.file.locate(offset).error(message)
    }

    fn peek(&self) -> Option<u8> {
        self.text.as_bytes().get(self.offset).copied()
    }

    /// Skips spaces and comments, and returns the byte after them.
    fn skip_to_token(&mut self) -> Option<u8> {
        loop {
            match self.peek()? {
                b'#' => {
                    let rest = &self.text[self.offset..];
                    self.offset += rest.find('\n').unwrap_or(rest.len());
                }
                byte if is_space(byte) => self.offset += 1,
                byte => return Some(byte),
            }
        }
    }

    /// Reads statements up to a `}` or the end of the text.
    fn read_statements(&mut self, depth: usize) -> Result<Vec<Statement>, UserError> {
        if depth > MAX_DEPTH {
            let message = format!("blocks are nested more than {MAX_DEPTH} levels deep");
            return Err(self.error(self.offset, &message));
        }
        let mut statements = Vec::new();
        while self.skip_to_token().is_some_and(|byte| byte != b'}') {
            statements.push(self.read_statement(depth)?);
        }
        Ok(statements)
    }

    fn read_statement(&mut self, depth: usize) -> Result<Statement, UserError> {
        let (start, mut words) = (self.offset, Vec::<Word>::new());
        let block = loop {
            match self.skip_to_token() {
                None | Some(b'}') => {
                    return Err(self.error(start, "missing `;` at the end of this directive"));
                }
                Some(b';') if words.is_empty() => return Err(self.error(start, "unexpected `;`")),
                Some(b'{') if words.is_empty() => return Err(self.error(start, "unexpected `{`")),
                Some(b';') => break None,
                Some(b'{') => {
                    self.offset += 1;
                    let statements = if words[0].value.ends_with("_by_lua_block") {
                        self.offset += lua_length(&self.text[self.offset..]).unwrap_or(0);
                        Vec::new()
                    } else {
                        self.read_statements(depth + 1)?
                    };
                    if self.peek() != Some(b'}') {
                        return Err(self.error(start, "missing `}` at the end of this block"));
                    }
                    break Some(statements);
                }
                Some(quote @ (b'"' | b'\'')) => words.push(self.read_quoted_word(quote)?),
                Some(_) => words.push(self.read_plain_word()),
            }
        };
        if let Some(end) = self.find_missing_semicolon(&words) {
            let error = self.error(end, "missing `;` at the end of this directive");
            return Err(error.with_help("add `;` before the directive on the next line"));
        }
        self.offset += 1;
        Ok(Statement {
            file: self.file.clone(),
            words,
            span: start..self.offset,
            block,
        })
    }

    /// Returns the offset at which a load balancing directive lacks its `;`, so that it continues
    /// with the directive on the next line. NGINX rejects the extra arguments.
    fn find_missing_semicolon(&self, words: &[Word]) -> Option<usize> {
        let is_of_upstream = |name: &str| UPSTREAM_DIRECTIVES.contains(&name);
        let is_of_route = |name: &str| FAMILIES.iter().any(|it| name.starts_with(it));
        let name = &words.first()?.value;
        // The last word has no arguments, so it is more likely a value than a directive.
        words.windows(3).enumerate().find_map(|(index, window)| {
            let (previous, word) = (&window[0].span, &window[1].span);
            let next = &self.text[word.clone()];
            let is_directive = is_of_upstream(name) && is_of_upstream(next)
                || index > 0 && is_of_route(name) && (is_of_route(next) || next == "location");
            let starts_line = self.text[previous.end..word.start].contains('\n');
            (is_directive && starts_line).then_some(previous.end)
        })
    }

    /// Advances by one byte, or by two if the first one is a backslash.
    fn advance(&mut self) {
        let length = if self.peek() == Some(b'\\') { 2 } else { 1 };
        self.offset = self.text.len().min(self.offset + length);
    }

    fn read_plain_word(&mut self) -> Word {
        let (start, mut follows_dollar) = (self.offset, false);
        while let Some(byte) = self.peek() {
            if is_space(byte) || byte == b';' || byte == b'{' && !follows_dollar {
                break;
            }
            follows_dollar = byte == b'$';
            self.advance();
        }
        Word {
            value: unescape(&self.text[start..self.offset]),
            span: start..self.offset,
        }
    }

    fn read_quoted_word(&mut self, quote: u8) -> Result<Word, UserError> {
        let start = self.offset;
        self.offset += 1;
        while self.peek() != Some(quote) {
            if self.peek().is_none() {
                return Err(self.error(start, "the string that starts here is never closed"));
            }
            self.advance();
        }
        self.offset += 1;
        // The `)` ends the condition of an `if`.
        let is_separator = |byte| is_space(byte) || matches!(byte, b';' | b'{' | b')');
        if !self.peek().is_none_or(is_separator) {
            return Err(self.error(self.offset, "missing space or `;` after a quoted string"));
        }
        Ok(Word {
            value: unescape(&self.text[start + 1..self.offset - 1]),
            span: start..self.offset,
        })
    }
}

/// Replaces escape sequences. A backslash before any other character stays, as in `\.php`.
fn unescape(text: &str) -> String {
    let (mut value, mut characters) = (String::new(), text.chars());
    while let Some(character) = characters.next() {
        if character != '\\' {
            value.push(character);
            continue;
        }
        match characters.next() {
            Some(escaped @ ('"' | '\'' | '\\')) => value.push(escaped),
            Some('t') => value.push('\t'),
            Some('r') => value.push('\r'),
            Some('n') => value.push('\n'),
            other => value.extend(std::iter::once('\\').chain(other)),
        }
    }
    value
}

/// Returns the length of the Lua code before the `}` that closes its block. Braces in strings and
/// comments do not count.
fn lua_length(text: &str) -> Option<usize> {
    let (mut rest, mut depth) = (text, 0_usize);
    loop {
        rest = &rest[rest.find(['{', '}', '"', '\'', '[', '-'])?..];
        let length = match rest.as_bytes()[0] {
            b'}' if depth == 0 => return Some(text.len() - rest.len()),
            b'}' => {
                depth -= 1;
                1
            }
            b'{' => {
                depth += 1;
                1
            }
            b'-' if rest.starts_with("--") => match long_bracket_end(&rest[2..]) {
                Some(end) => rest.find(&end)? + end.len(),
                None => rest.find('\n')?,
            },
            quote @ (b'"' | b'\'') => {
                let mut is_escaped = true;
                let is_end = |byte: u8| {
                    let is_end = byte == quote && !is_escaped;
                    is_escaped = byte == b'\\' && !is_escaped;
                    is_end
                };
                rest.bytes().position(is_end)? + 1
            }
            _ => match long_bracket_end(rest) {
                Some(end) => rest.find(&end)? + end.len(),
                None => 1,
            },
        };
        rest = &rest[length..];
    }
}

/// If `text` starts with a long bracket of Lua, such as `[==[`, returns the one that closes it.
fn long_bracket_end(text: &str) -> Option<String> {
    let level = text.strip_prefix('[')?;
    let after = level.trim_start_matches('=');
    let signs = &level[..level.len() - after.len()];
    after.starts_with('[').then(|| format!("]{signs}]"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn outline(statements: &[Statement]) -> String {
        let describe = |statement: &Statement| {
            let words: Vec<&str> = statement.words.iter().map(|word| &*word.value).collect();
            match &statement.block {
                Some(block) => format!("{}<{}>", words.join("|"), outline(block)),
                None => format!("{};", words.join("|")),
            }
        };
        statements.iter().map(describe).collect()
    }

    fn read(text: &str) -> String {
        let parsed = parse(&SourceFile::new("f", text), 0..text.len());
        parsed.map_or_else(|error| error.to_string(), |statements| outline(&statements))
    }

    #[test]
    fn words_are_split_as_in_nginx() {
        for (text, expected) in [
            ("a b#c; # d;\r\ne #f\n g;", "a|b#c;e|g;"),
            ("a it's b\"c;", "a|it's|b\"c;"),
            (
                r#"a "x; {y} #z" '\'' "" \.php\é;"#,
                r"a|x; {y} #z|'||\.php\é;",
            ),
            (r"a b\;c\ d\\;", r"a|b\;c\ d\;"),
            ("server a\n weight=2 backup;", "server|a|weight=2|backup;"),
            ("random two\n least_conn;", "random|two|least_conn;"),
            (
                "proxy_set_header\n proxy_id 1;",
                "proxy_set_header|proxy_id|1;",
            ),
            ("a ${b}c;d{e;}", "a|${b}c;d<e;>"),
            ("if ($a = \"b\"){}", "if|($a|=|b|)<>"),
            ("map $a $b { '' c; ~^x 1; }", "map|$a|$b<|c;~^x|1;>"),
            (
                "set_by_lua_block $a { t = {'}', [=[ ]] } ]=]} --[[\n}]] -- it's }\n#t } b;",
                "set_by_lua_block|$a<>b;",
            ),
        ] {
            assert_eq!(read(text), expected, "{text}");
        }
    }

    #[test]
    fn errors_name_the_line_and_quote_nothing() {
        for (text, expected) in [
            (
                "a {\n secret\n}",
                "f:2: missing `;` at the end of this directive",
            ),
            ("\nsecret {", "f:2: missing `}` at the end of this block"),
            (
                "a_by_lua_block { '}",
                "f:1: missing `}` at the end of this block",
            ),
            ("a;\n}", "f:2: unmatched `}`"),
            ("a;;", "f:1: unexpected `;`"),
            (
                "a\n'secret;\\",
                "f:2: the string that starts here is never closed",
            ),
            ("a 'b'c;", "f:1: missing space or `;` after a quoted string"),
        ] {
            assert_eq!(read(text), expected, "{text}");
        }
        for text in [
            "\nserver a\nserver b;",
            "\nleast_conn # why\n server b;",
            "proxy_set_header Host\n $host\n proxy_pass http://a;",
        ] {
            assert!(read(text).starts_with("f:2: missing `;`"), "{text}");
        }
        let nested = |depth| read(&("a {".repeat(depth) + &"}".repeat(depth)));
        assert!(nested(MAX_DEPTH).starts_with("a<"));
        assert!(nested(MAX_DEPTH + 1).contains("nested"));
    }
}
