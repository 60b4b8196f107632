//! Changes the `design` of a scenario without losing the keys of another design.
//!
//! A file is invalid if a key contradicts its design. Such a key therefore waits in a comment below `design`, and
//! returns when the user selects a design that allows it. The comments around that key move there too.

use lbsim_runner::study::rewrite::rewrite;
use lbsim_runner::study::{DESIGN, Document};
use sim_core::config::Design;
use sim_core::settings::toml_tree::format_key;
use sim_core::settings::{SourceLayer, Value, join, parse_file};
use toml_parser::Source;
use toml_parser::lexer::TokenKind;

/// The start of a comment that holds a key, as in `# for another design: gossip.interval = "1s"`.
const COMMENT_START: &str = "# for another design: ";

/// A dotted key, and its value as TOML.
type Setting = (String, String);

/// Returns the scenario `text` with the design `name`, or a message for the user.
pub(super) fn select_design(text: &str, name: &str) -> Result<String, String> {
    let design = Design::named(name).ok_or_else(|| format!("`{name}` is not a design"))?;

    let mut active = String::new();
    let mut waiting = Vec::new();
    for line in text.split_inclusive('\n') {
        match line.strip_prefix(COMMENT_START).map(parse_keys) {
            Some(Ok(keys)) => list_settings("", &keys, &mut waiting),
            _ => active.push_str(line),
        }
    }

    // The writer removes the keys that contradict the design.
    let mut selected = apply(&active, (DESIGN.to_owned(), name.to_owned()))?;
    let kept = parse_keys(&selected)?;
    let mut removed = Vec::new();
    list_settings("", &parse_keys(&active)?, &mut removed);
    let conflicts = design.conflicts(&parse_keys(&active)?);
    removed
        .retain(|(key, _)| !kept.has(key) && conflicts.iter().any(|table| key.starts_with(table)));

    let mut comments = list_lost_comments(&active, &selected);
    for (key, value) in waiting.into_iter().chain(removed) {
        let line = format!("{key} = {value}");
        let is_allowed = design.conflicts(&parse_keys(&line)?).is_empty();
        if is_allowed && !kept.has(&key) {
            selected = apply(&selected, (key, value))?;
        } else {
            comments.extend([COMMENT_START, &line, "\n"]);
        }
    }

    let design_end = parse_keys(&selected)?
        .get(DESIGN)
        .map_or(0, |node| node.location.span.end);
    let line_end = selected[design_end..].find('\n');
    let next_line = line_end.map_or(selected.len(), |offset| design_end + offset + 1);
    selected.insert_str(next_line, &comments);
    Ok(selected)
}

/// Returns the comments of the scenario `before` that the scenario `after` lacks, each on a line of its own.
fn list_lost_comments(before: &str, after: &str) -> String {
    let mut kept = list_comments(after);
    let mut lost = String::new();
    for comment in list_comments(before) {
        if let Some(index) = kept.iter().position(|other| *other == comment) {
            kept.remove(index);
        } else {
            lost.extend([comment, "\n"]);
        }
    }
    lost
}

fn list_comments(text: &str) -> Vec<&str> {
    let tokens = Source::new(text).lex();
    let comments = tokens.filter(|token| token.kind() == TokenKind::Comment);
    comments
        .map(|token| &text[token.span().start()..token.span().end()])
        .collect()
}

fn parse_keys(text: &str) -> Result<Value, String> {
    let root = parse_file(text, SourceLayer::File).map_err(|_| "the scenario is not valid TOML")?;
    Ok(root.value)
}

fn apply(text: &str, setting: Setting) -> Result<String, String> {
    rewrite(&Document::parse(text, &[setting]).map_err(|_| "the scenario is not valid TOML")?)
}

/// Appends the innermost keys of `table`, which has this dotted `path`, to `settings`.
fn list_settings(path: &str, table: &Value, settings: &mut Vec<Setting>) {
    for entry in table.entries() {
        let key = join(path, &format_key(&entry.key));
        if entry.node.entries().is_empty() {
            settings.push((key, entry.node.value.to_string()));
        } else {
            list_settings(&key, &entry.node, settings);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MONITORS: &str = "design = 'monitors'\n[heartbeat]\nloss = 0.1\nfanout.monitors = 2\n\
                            [gossip]\ninterval = '2s'\npayload = 'status'\n";

    #[test]
    fn the_keys_of_a_design_return_after_any_other_designs() {
        let parse = |text: &str| text.parse::<toml::Table>().expect(text);
        let mut text = MONITORS.to_owned();
        for name in [
            "broadcast",
            "gossip",
            "registry",
            "health_checks",
            "monitors",
        ] {
            text = select_design(&text, name).expect(name);
            let keys = parse_keys(&text).expect(name);
            let design = Design::named(name).expect(name);
            assert_eq!(design.conflicts(&keys), [""; 0], "{text}");
            assert_eq!(
                keys.has("gossip.interval"),
                matches!(design, Design::Gossip | Design::Monitors),
                "{text}"
            );
        }
        assert_eq!(parse(&text), parse(MONITORS));
        assert!(!text.contains('#'), "{text}");
    }

    #[test]
    fn no_comment_is_lost_with_the_keys_of_a_design() {
        let mut text =
            "name = 'a#b'\n# Measured\n[gossip] # table\n# Measured\ninterval = '1s' # ours\n"
                .to_owned();
        for name in ["broadcast", "gossip", "broadcast", "gossip"] {
            text = select_design(&text, name).expect(name);
        }
        let mut comments = list_comments(&text);
        comments.sort_unstable();
        assert_eq!(comments, ["# Measured", "# Measured", "# ours", "# table"]);
    }

    #[test]
    fn a_waiting_key_does_not_replace_a_key_that_the_user_has_typed_since() {
        let text = format!("gossip.interval = '1s'\n{COMMENT_START}gossip.interval = '2s'\n");
        let keys = parse_keys(&select_design(&text, "gossip").expect("valid")).expect("TOML");
        let interval = keys.at("gossip.interval").expect("kept");
        assert_eq!(interval.as_str(), Some("1s"));
    }
}
