//! Colours of answers on a terminal. The texts are made without them, as they also go into files and JSON.

use clap::builder::styling::{AnsiColor, Style};

const BEST: Style = AnsiColor::Green.on_default();
const WORSE: Style = AnsiColor::Yellow.on_default();
const FAILED: Style = AnsiColor::BrightRed.on_default().bold();

/// Words that say how something did. The first one in a clause counts.
const WORDS: [(&str, Style); 7] = [
    ("FAIL  ", FAILED),
    ("worse: ", WORSE),
    (" run failed", FAILED),
    (" runs failed", FAILED),
    (" is best", BEST),
    (" are best in ", BEST),
    ("  best", BEST),
];

/// Colours each clause that has one of the [`WORDS`], from what it is about to its end.
pub fn paint(text: &str) -> String {
    text.split_inclusive('\n')
        .flat_map(|line| line.split_inclusive("; "))
        .map(clause)
        .collect()
}

/// Colours the first word of an error.
pub fn failure(text: &str) -> String {
    let rest = text.strip_prefix("error: ");
    rest.map_or_else(
        || text.to_owned(),
        |rest| format!("{FAILED}error{FAILED:#}: {rest}"),
    )
}

fn clause(text: &str) -> String {
    let found = WORDS
        .iter()
        .find_map(|(word, style)| Some((text.find(word)?, style)));
    let Some((at, style)) = found else {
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
    fn answers_have_colours() {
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
            let colours = [BEST, WORSE, FAILED].map(|style| style.to_string());
            let found = colours
                .iter()
                .fold(paint(text), |text, code| text.replace(code, "<"));
            let found = found.replace(&format!("{BEST:#}"), ">");
            assert_eq!(found, expected);
        }
    }
}
