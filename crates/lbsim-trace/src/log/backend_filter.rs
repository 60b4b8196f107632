//! Writes the shell command that keeps the lines of one backend.
//!
//! Output never quotes a log, so the command does not contain the name of the backend. It reads that name from
//! a line of the log instead. No value of the log can therefore reach the shell.

use std::path::Path;

use serde::{Deserialize, Serialize};
use sim_core::util::format::shell_quote;

use super::builtin_formats::TimestampStyle;
use super::{Field, LogFormat, Part, Syntax, split};

/// Where each line of a log names its backend, in terms that `awk` can follow.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackendPlace {
    field: FieldPlace,
    /// Whether the backend is only the first item of a field such as `shop/web1`.
    is_first_item: bool,
}

/// Where a line has a field. All numbers count from 1.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "snake_case")]
enum FieldPlace {
    /// The value of a key of JSON. The name of a nested key has dots.
    Key { name: String },
    /// The value after `name=`.
    Pair { name: String },
    /// A column of a table.
    Column { separator: u8, number: usize },
    /// A word after the first closing bracket, which is word 1. Without one, it counts from the start.
    AfterBracket { word: usize },
    /// A word in one of the sections into which quotes divide the line.
    AmongQuotes { section: usize, word: usize },
}

impl LogFormat {
    /// Finds where the `lines` of this log name their backend. Returns `None` if they do not.
    pub(super) fn locate_backend(&self, lines: &[&str]) -> Option<BackendPlace> {
        let backend = self.field(Part::Backend)?;
        let name = backend.name.clone();
        let field = match self.syntax {
            Syntax::Json { .. } => FieldPlace::Key { name },
            Syntax::Table(separator) => FieldPlace::Column {
                separator,
                number: backend.number + 1,
            },
            Syntax::Text(_) if !self.is_positional(backend) => FieldPlace::Pair { name },
            Syntax::Text(style) => {
                // The first lines may have only the proxy's own responses, which have the same fields.
                let is_readable = |line: &&&str| self.parse_request(line, 0).is_ok();
                locate_in_text(lines.iter().find(is_readable)?, style, backend)?
            }
        };
        Some(BackendPlace {
            field,
            is_first_item: backend.inner.is_some(),
        })
    }
}

/// Finds a `field` without a name in a `line` of a text log.
fn locate_in_text(line: &str, style: TimestampStyle, field: &Field) -> Option<FieldPlace> {
    let values = split::text(line, style);
    let index = style.find(&values)? + field.number;
    let is_quoted = values.get(index)?.starts_with('"');
    let before = values[..index].join(" ") + if is_quoted { " \"" } else { " " };
    let next_word = |text: &str| text.split_whitespace().count() + 1;

    // A quoted field can have any number of words, and so can the prefix that syslog adds.
    Some(match before.rsplit_once('"') {
        Some((_, last_section)) => FieldPlace::AmongQuotes {
            section: before.matches('"').count() + 1,
            word: next_word(last_section),
        },
        None => FieldPlace::AfterBracket {
            word: next_word(&before[before.find("] ").unwrap_or(0)..]),
        },
    })
}

impl BackendPlace {
    /// Returns a command for a POSIX shell, which copies a part of the log `file` to the working directory.
    /// It keeps the backends of the lines that `condition` selects, such as `NR==3`, from those lines on.
    pub(crate) fn write_filter(&self, file: &str, condition: &str) -> String {
        let mut extract = self.field.write_extraction();
        if self.is_first_item {
            extract += r#"; sub("/.*","",b)"#;
        }
        let has_header = matches!(self.field, FieldPlace::Column { .. });
        let header = if has_header { "NR==1 || " } else { "" };
        let program = format!("{{{extract}}} {condition} {{keep[b]}} {header}b in keep");

        // A path such as `/dev/stdin` would mean another file in the next command.
        let path = Path::new(if file.starts_with("/dev/") {
            "FILE"
        } else {
            file
        });
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        let output = shell_quote(&format!("one-backend-{}", name.trim_end_matches(".gz")));
        let input = shell_quote(&path.to_string_lossy());

        // With `-f`, gzip copies a file that is not compressed. With `LC_ALL=C`, awk accepts any encoding.
        format!("gzip -dcf < {input} | LC_ALL=C awk '{program}' > {output}")
    }
}

impl FieldPlace {
    /// Returns statements of awk that assign the field to the variable `b`. They have no single quote.
    fn write_extraction(&self) -> String {
        match self {
            Self::Key { name } => {
                // A dot can be a part of a key, or stand for a nested object.
                let segments: Vec<String> = name.split('.').map(to_pattern).collect();
                let key = segments.join(r#"([.]|" *: *[{][^}]*")"#);
                format!(r#"b=$0; sub(/.*"{key}" *:/,"",b); sub(/[,}}].*/,"",b)"#)
            }
            Self::Pair { name } => {
                let name = to_pattern(name);
                format!(r#"b=" " $0; sub(/.*[ \t]{name}=/,"",b); sub(/[ \t].*/,"",b)"#)
            }
            Self::Column { separator, number } => {
                let separator = match separator {
                    b'\t' => r"\t",
                    b';' => ";",
                    _ => ",",
                };
                // Every second section is inside quotes, where a separator ends no column.
                let unquote = format!(
                    r#"n=split($0,q,"\""); s=""; for(i=1;i<=n;i++) {{if(i%2==0) gsub(/{separator}/,"",q[i]); s=s q[i]}}"#
                );
                format!(r#"{unquote}; split(s,w,"{separator}"); b=w[{number}]"#)
            }
            Self::AfterBracket { word } => {
                format!(r#"split(substr($0,index($0,"] ")),w); b=w[{word}]"#)
            }
            Self::AmongQuotes { section, word } => {
                format!(
                    r#"s=$0; gsub(/\\./,"",s); split(s,q,"\""); split(q[{section}],w); b=w[{word}]"#
                )
            }
        }
    }
}

/// Returns a regular expression that matches `name`, and has no character that is special to a shell or to awk.
fn to_pattern(name: &str) -> String {
    let is_safe = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'_' | b'-');
    name.bytes()
        .map(|byte| if is_safe(byte) { char::from(byte) } else { '.' })
        .collect()
}
