//! Changes the `design` of a scenario without losing the keys of another design.
//!
//! A file is invalid if a key contradicts its design. Such a key therefore waits in a comment below `design`, and
//! returns when the user selects a design that allows it.

use lbsim_runner::study::rewrite::rewrite;
use lbsim_runner::study::{DESIGN, Document};
use sim_core::config::Design;
use sim_core::settings::toml_tree::format_key;
use sim_core::settings::{SourceLayer, Value, join, parse_file};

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

    let mut comments = String::new();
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
    fn a_waiting_key_does_not_replace_a_key_that_the_user_has_typed_since() {
        let text = format!("gossip.interval = '1s'\n{COMMENT_START}gossip.interval = '2s'\n");
        let keys = parse_keys(&select_design(&text, "gossip").expect("valid")).expect("TOML");
        let interval = keys.at("gossip.interval").expect("kept");
        assert_eq!(interval.as_str(), Some("1s"));
    }
}
