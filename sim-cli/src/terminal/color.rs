//! Adds color to terminal output by matching phrases in the finished text.
//!
//! The text is produced without color because it also goes into files and JSON.

use clap::builder::styling::{AnsiColor, Style};

const BEST: Style = AnsiColor::Green.on_default();
const WORSE: Style = AnsiColor::Yellow.on_default();
const FAILED: Style = AnsiColor::BrightRed.on_default().bold();

/// The phrases that color a clause. If a clause contains several, the first in this list wins.
const PHRASES: [(&str, Style); 7] = [
    ("FAIL  ", FAILED),
    ("worse: ", WORSE),
    (" run failed", FAILED),
    (" runs failed", FAILED),
    (" is best", BEST),
    (" are best in ", BEST),
    ("  best", BEST),
];

/// Colors each clause that contains one of the [`PHRASES`]. Clauses end at `; ` or a line break.
pub fn paint(text: &str) -> String {
    text.split_inclusive('\n')
        .flat_map(|line| line.split_inclusive("; "))
        .map(paint_clause)
        .collect()
}

/// Colors the word `error` at the start of an error message.
pub fn paint_error(text: &str) -> String {
    let rest = text.strip_prefix("error: ");
    rest.map_or_else(
        || text.to_owned(),
        |rest| format!("{FAILED}error{FAILED:#}: {rest}"),
    )
}

/// Colors a clause from the last `: ` before its phrase, or else from its start, to its end.
fn paint_clause(text: &str) -> String {
    let matched = PHRASES
        .iter()
        .find_map(|(phrase, style)| Some((text.find(phrase)?, style)));
    let Some((at, style)) = matched else {
        return text.to_owned();
    };
    let start = text[..at].rfind(": ").map_or(0, |colon| colon + 2);
    let end = text.trim_end_matches(['\n', ' ', ';']).len();
    format!(
        "{}{style}{}{style:#}{}",
        &text[..start],
        &text[start..end],
        &text[end..]
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clauses_with_known_phrases_are_colored() {
        for (text, expected) in [
            (
                "p99: a is best; worse: b (+1 %)\n",
                "p99: <a is best>; <worse: b (+1 %)>\n",
            ),
            (
                "n = 3: a is best in 2 of 3 settings\n",
                "n = 3: <a is best in 2 of 3 settings>\n",
            ),
            (
                "    b  310 ± 6  worse: 10 ± 1, 1 run failed\n",
                "<    b  310 ± 6  worse: 10 ± 1, 1 run failed>\n",
            ),
            (
                "  FAIL  a: ok > 3, found 2\n  pass  b\n",
                "<  FAIL  a: ok > 3, found 2>\n  pass  b\n",
            ),
            (
                "a failed server is noticed after 1 s",
                "a failed server is noticed after 1 s",
            ),
        ] {
            let codes = [BEST, WORSE, FAILED].map(|style| style.to_string());
            let marked = codes
                .iter()
                .fold(paint(text), |text, code| text.replace(code, "<"));
            let marked = marked.replace(&format!("{BEST:#}"), ">");
            assert_eq!(marked, expected);
        }
    }
}
