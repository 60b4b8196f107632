//! Reads the comments that silence rules, such as `# lbsim: ignore two-choices needs affinity`.
//!
//! An indented comment applies to the upstreams that have a setting in the block around it. A
//! comment directly above the definition of an upstream applies to that one. Any other comment
//! applies to all upstreams.

use std::ops::Range;

use super::{ConfigFiles, Upstream};
use crate::{Location, SourceFile};

/// What follows the `#` of such a comment.
const MARKER: &str = "lbsim: ignore";

impl ConfigFiles {
    /// Returns the IDs of the rules that comments silence for `upstream`, each with its line. The
    /// IDs are the user's text, and may name no rule.
    pub fn ignored_rules(&self, upstream: &Upstream) -> Vec<(String, Location)> {
        let mut ignored = Vec::new();
        for file in self.files_of(upstream) {
            let lines: Vec<&str> = file.text().lines().collect();
            for (index, line) in lines.iter().enumerate() {
                let Some(ids) = parse_comment(line) else {
                    continue;
                };
                let owners = self.find_owners(file, &lines, index);
                let is_same = |it: &&Upstream| it.location == upstream.location;
                if owners.is_empty() || owners.iter().any(is_same) {
                    ignored.extend(ids.into_iter().map(|id| (id, file.line(index + 1))));
                }
            }
        }
        ignored
    }

    /// Returns the upstreams that the comment in the line `index` is about. It returns none if the
    /// comment is about the whole file.
    fn find_owners(&self, file: &SourceFile, lines: &[&str], index: usize) -> Vec<&Upstream> {
        let depth = indentation(lines[index]);
        let is_comment = |index: &usize| lines[*index].trim_start().starts_with('#');
        let code = (index..lines.len()).find(|index| !is_comment(index));
        let code = code.filter(|code| indentation(lines[*code]) == depth);
        let is_defined_there =
            |it: &&Upstream| code.is_some_and(|i| it.location == file.line(i + 1));
        let mut owners: Vec<_> = self.upstreams().iter().filter(is_defined_there).collect();
        let mut inner = index;
        while owners.is_empty()
            && let Some(block) = enclosing_block(lines, inner)
        {
            let is_inside = |it: &Location| {
                *it.file == *file.name() && block.contains(&it.line.saturating_sub(1))
            };
            let upstreams = self.upstreams().iter();
            owners.extend(upstreams.filter(|upstream| upstream.locations().any(is_inside)));
            inner = block.start;
        }
        owners
    }
}

impl Upstream {
    /// Iterates over the lines that define this upstream and its settings.
    fn locations(&self) -> impl Iterator<Item = &Location> {
        let directives = self.directives.iter().chain(&self.unapplied);
        directives.map(|it| &it.location).chain([&self.location])
    }
}

/// Returns the IDs in `line` if it has such a comment. Commas separate them, and a reason may follow.
fn parse_comment(line: &str) -> Option<Vec<String>> {
    let mut comments = line.split('#').skip(1);
    let rest = comments.find_map(|comment| comment.trim_start().strip_prefix(MARKER))?;
    let mut ids = Vec::new();
    for item in rest.split(',') {
        let mut words = item.split_whitespace();
        ids.push(words.next().unwrap_or_default().to_owned());
        if words.next().is_some() {
            break;
        }
    }
    Some(ids)
}

fn indentation(line: &str) -> usize {
    line.len() - line.trim_start().len()
}

/// Returns the indices of the lines of the block around the line `index`, by their indentation.
fn enclosing_block(lines: &[&str], index: usize) -> Option<Range<usize>> {
    let depth = |index: usize| indentation(lines[index]);
    let is_code = |index: usize| !matches!(lines[index].trim().chars().next(), None | Some('#'));
    let start = (0..index).rfind(|it| is_code(*it) && depth(*it) < depth(index))?;
    let end = (index + 1..lines.len()).find(|it| is_code(*it) && depth(*it) <= depth(start));
    Some(start..end.unwrap_or(lines.len()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_comment_applies_to_the_backends_of_its_block() {
        let text = "# lbsim: ignore everywhere\n\n\
                    defaults\n  retries 2 # lbsim: ignore shared, both because, of this\n\
                    backend a\n  server s 127.0.0.1:1\n  # lbsim: ignore first\n\
                    #lbsim: ignore second\n\
                    backend b\n  server s 127.0.0.1:2\n";
        let files = ConfigFiles::parse_one("haproxy.cfg", text).expect("HAProxy");
        let files = files.expect("valid");
        let ids = |index: usize| {
            let ignored = files.ignored_rules(&files.upstreams()[index]).into_iter();
            ignored.map(|(id, _)| id).collect::<Vec<_>>()
        };
        assert_eq!(ids(0), ["everywhere", "shared", "both", "first"]);
        assert_eq!(ids(1), ["everywhere", "shared", "both", "second"]);
    }
}
