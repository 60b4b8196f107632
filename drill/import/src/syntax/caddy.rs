//! Parses a Caddyfile into statements and blocks. Source: Caddy caddyconfig/caddyfile/lexer.go.
//!
//! `{$NAME:default}` is read as its default. `{$NAME}` and placeholders such as `{host}` stay as
//! they are.

use sim_core::UserError;

use crate::SourceFile;
use crate::syntax::statement::{Statement, Word};

/// Maximum depth of blocks, which keeps the recursion over them within the stack.
const MAX_DEPTH: usize = 50;

enum Token {
    /// A word. There are several if the default of a variable has spaces.
    Words(Vec<Word>),
    Open,
    Close,
    EndOfLine,
}

struct Lexer<'f> {
    file: &'f SourceFile,
    offset: usize,
}

/// Returns the top-level statements of `file`. The block of global options has no words.
///
/// # Errors
///
/// Fails if a quote, a heredoc or a block is not closed, or if a `}` closes nothing.
pub fn parse(file: &SourceFile) -> Result<Vec<Statement>, UserError> {
    let offset = file.content_start();
    Lexer { file, offset }.read_block(None, 0)
}

/// Returns a spelling that Caddy reads as the single word `value`. Returns `None` if there is none,
/// or if Caddy would replace a part of it with an environment variable.
pub fn quote(value: &str) -> Option<String> {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "._-/:*".contains(c);
    if !value.is_empty() && value.chars().all(is_plain) {
        return Some(value.to_owned());
    }
    // Older versions treat a quoted brace as the start or the end of a block.
    let is_safe = !value.contains('`') && !value.contains("{$") && !matches!(value, "{" | "}");
    is_safe.then(|| format!("`{value}`"))
}

/// Returns the length of the `{$NAME}` or `{$NAME:default}` that starts `text`, and its value.
fn leading_variable(text: &str) -> Option<(usize, &str)> {
    let rest = text.strip_prefix("{$")?;
    let end = rest.find(['}', '{', '\n'])?;
    // A default can contain a placeholder, but Caddy ends the variable at the first `}`.
    let inner = rest[end..].starts_with('}').then(|| &rest[..end])?;
    let length = inner.len() + "{$}".len();
    Some((
        length,
        inner
            .split_once(':')
            .map_or(&text[..length], |(_, default)| default),
    ))
}

impl<'f> Lexer<'f> {
    fn rest(&self) -> &'f str {
        &self.file.text()[self.offset..]
    }

    fn error(&self, offset: usize, message: &str) -> UserError {
        self.file.locate(offset).error(message)
    }

    /// Reads statements up to the `}` that matches the `{` at `opening`, or up to the end.
    fn read_block(
        &mut self,
        opening: Option<usize>,
        depth: usize,
    ) -> Result<Vec<Statement>, UserError> {
        if depth > MAX_DEPTH {
            return Err(self.error(self.offset, "the blocks are nested too deeply"));
        }
        let (mut statements, mut words) = (Vec::new(), Vec::<Word>::new());
        loop {
            let token = self.read_token()?;
            let brace = self.offset.saturating_sub(1);
            // A list of site addresses continues after a comma.
            let continues = depth == 0 && words.last().is_some_and(|it| it.value.ends_with(','));
            let block = match token {
                Some(Token::Words(more)) => {
                    words.extend(more);
                    continue;
                }
                Some(Token::EndOfLine) if continues => continue,
                Some(Token::Open) => Some(self.read_block(Some(brace), depth + 1)?),
                _ => None,
            };
            let start = words.first().map_or(brace, |word| word.span.start);
            let end = block.as_ref().map(|_| self.offset);
            if let Some(end) = end.or(words.last().map(|word| word.span.end)) {
                statements.push(Statement {
                    file: self.file.clone(),
                    words: std::mem::take(&mut words),
                    span: start..end,
                    block,
                });
            }
            match (token, opening) {
                (Some(Token::Close), Some(_)) | (None, None) => return Ok(statements),
                (Some(Token::Close), None) => return Err(self.error(brace, "unmatched `}`")),
                (None, Some(opening)) => {
                    return Err(self
                        .error(opening, "the block is never closed")
                        .with_help("add `}`"));
                }
                _ => {}
            }
        }
    }

    fn read_token(&mut self) -> Result<Option<Token>, UserError> {
        self.skip_spaces_and_comments();
        let start = self.offset;
        let Some(first) = self.rest().chars().next() else {
            return Ok(None);
        };
        let values = match first {
            '\n' => {
                self.offset += 1;
                return Ok(Some(Token::EndOfLine));
            }
            '"' | '`' => vec![self.read_quoted(first)?],
            _ => match self.read_heredoc()? {
                Some(text) => vec![text],
                None => match &*self.read_bare() {
                    "{" => return Ok(Some(Token::Open)),
                    "}" => return Ok(Some(Token::Close)),
                    text => text.split_whitespace().map(str::to_owned).collect(),
                },
            },
        };
        let span = start..self.offset;
        let word = |value| Word {
            value,
            span: span.clone(),
        };
        Ok(Some(Token::Words(values.into_iter().map(word).collect())))
    }

    /// Skips to the next word or newline. A backslash at the end of a line continues it.
    fn skip_spaces_and_comments(&mut self) {
        loop {
            let rest = self
                .rest()
                .trim_start_matches(|c: char| c.is_whitespace() && c != '\n');
            self.offset = self.file.text().len() - rest.len();
            if rest.starts_with('#') {
                self.offset += rest.find('\n').unwrap_or(rest.len());
            }
            match Self::continuation(rest) {
                Some(length) => self.offset += length,
                None => return,
            }
        }
    }

    /// Returns the length of the backslash and the line ending that start `text`.
    fn continuation(text: &str) -> Option<usize> {
        let after = text
            .strip_prefix('\\')?
            .trim_start_matches([' ', '\t', '\r']);
        Some(text.len() - after.strip_prefix('\n')?.len())
    }

    /// Consumes a variable or one character, and appends its value.
    fn read_into(&mut self, value: &mut String) {
        let rest = self.rest();
        let character = rest.chars().next().map_or(0, char::len_utf8);
        let (length, text) = leading_variable(rest).unwrap_or((character, &rest[..character]));
        self.offset += length;
        *value += text;
    }

    fn read_bare(&mut self) -> String {
        let mut value = String::new();
        while self.rest().starts_with(|c: char| !c.is_whitespace())
            && Self::continuation(self.rest()).is_none()
        {
            self.read_into(&mut value);
        }
        value
    }

    /// Reads a word in double quotes, in which `\"` is a quote, or in backticks.
    fn read_quoted(&mut self, mark: char) -> Result<String, UserError> {
        let (start, mut value) = (self.offset, String::new());
        self.offset += 1;
        while !self.rest().starts_with(mark) {
            if self.rest().is_empty() {
                let message = format!("the string that starts with {mark} is never closed");
                return Err(self.error(start, &message));
            }
            if mark == '"' && self.rest().starts_with('\\') {
                self.offset += 1;
                if !self.rest().starts_with('"') {
                    value.push('\\');
                }
            }
            self.read_into(&mut value);
        }
        self.offset += 1;
        Ok(value)
    }

    /// Reads `<<MARKER`, and the lines up to the marker. Returns `None` if no heredoc starts here.
    fn read_heredoc(&mut self) -> Result<Option<String>, UserError> {
        let opening = self
            .rest()
            .strip_prefix("<<")
            .and_then(|it| it.split_once('\n'));
        let opening = opening.map(|(marker, body)| (marker.trim_end_matches('\r'), body));
        let Some((marker, body)) = opening.filter(|(it, _)| !it.is_empty() && !it.contains(' '))
        else {
            return Ok(None);
        };
        let Some((text, after)) = body.split_once(marker) else {
            return Err(self.error(self.offset, "the heredoc is never closed"));
        };
        self.offset = self.file.text().len() - after.len();
        let (text, padding) = text.rsplit_once('\n').unwrap_or_default();
        let lines = text
            .split('\n')
            .map(|line| line.strip_prefix(padding).unwrap_or(line));
        Ok(Some(lines.collect::<Vec<_>>().join("\n").replace('\r', "")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Formats statements as `a|b (c; d)`.
    fn outline(statements: &[Statement]) -> String {
        let format = |statement: &Statement| {
            let words: Vec<&str> = statement.words.iter().map(|it| &*it.value).collect();
            let block = statement
                .block
                .as_ref()
                .map(|it| format!(" ({})", outline(it)));
            words.join("|") + &block.unwrap_or_default()
        };
        statements.iter().map(format).collect::<Vec<_>>().join("; ")
    }

    fn parsed(text: &str) -> String {
        parse(&SourceFile::new("f", text))
            .map_or_else(|error| error.message().to_owned(), |it| outline(&it))
    }

    #[test]
    fn words_and_blocks_follow_caddy() {
        for (text, expected) in [
            ("a b#c # d {\ne", "a|b#c; e"),
            (
                "\u{feff}{\r\n a\r\n}\r\nb {host} { # c\r\n}",
                " (a); b|{host} ()",
            ),
            (r#"a "b \" \d #" `e\"` "{""#, r#"a|b " \d #|e\"|{"#),
            ("a \\\n b\nc", "a|b; c"),
            ("a,\nb {\n c,\n d\n}", "a,|b (c,; d)"),
            (
                "a <<END\n  }\n   x\n  END 200\nb <<c d\n",
                "a|}\n x|200; b|<<c|d",
            ),
            ("a {$B:c d}:80 {$E} \"{$F:g h}\" {$I:}", "a|c|d:80|{$E}|g h"),
            ("a\nb {\n", "f:2: the block is never closed"),
            ("a\n}", "f:2: unmatched `}`"),
            (
                "a `b\n",
                "f:1: the string that starts with ` is never closed",
            ),
            ("a <<END\n", "f:1: the heredoc is never closed"),
        ] {
            assert_eq!(parsed(text), expected, "{text}");
        }
    }

    #[test]
    fn nesting_is_limited() {
        let nested = |depth| parsed(&("a {\n".repeat(depth) + &"}\n".repeat(depth)));
        assert!(nested(MAX_DEPTH).starts_with("a (a"));
        assert!(nested(MAX_DEPTH + 1).ends_with("nested too deeply"));
    }

    #[test]
    fn a_quoted_value_is_read_back_unchanged() {
        for value in ["", "5s", "a\n}\nb \"c\" \\", "#"] {
            assert_eq!(
                parsed(&format!("x {}", quote(value).expect(value))),
                format!("x|{value}")
            );
        }
        assert_eq!(["a`b", "{$A}", "}"].map(quote), [None, None, None]);
    }
}
