//! Tests that no directive is recognized without being understood.
//!
//! Each directive of the test cases is changed in its file. That must change the scenario or the
//! warnings in at least one case, unless its row is `neutral`, `ignored` or `harmless`.

use std::collections::{BTreeMap, BTreeSet};

use sim_core::UserError;
use sim_core::settings::tables::built_in;

use super::{CASE_FILES, parse_case};
use crate::proxy::{ConfigFiles, Directive, Upstream, import_upstream};
use crate::{ImportedScenario, SourceFile};

/// The numbers to try in place of a number, with its unit. The last is a status code.
const NUMBERS: [&str; 5] = ["7", "77", "0", "2", "501"];
/// The words to try in place of a word, besides the values of the directive in other cases.
const WORDS: [&str; 4] = ["true", "false", "other", "/primary"];

/// One occurrence of a directive in a test case.
struct Occurrence<'c> {
    config: &'c ConfigFiles,
    upstream: &'c Upstream,
    directive: &'c Directive,
    value: &'c str,
}

/// What a user learns from an import: the scenario and the warnings, or the refusal.
fn outcome(upstreams: &[Upstream], name: &str) -> Result<(String, Vec<String>), UserError> {
    let ImportedScenario {
        settings, warnings, ..
    } = import_upstream(upstreams, Some(name))?;
    // These reach the scenario through the load, and through the choice of the backend.
    let others = upstreams.iter().map(|it| (it.cpu_limit, it.is_default));
    let scenario = format!("{settings}{:?}", others.collect::<Vec<_>>());
    Ok((scenario, warnings.iter().map(ToString::to_string).collect()))
}

impl Occurrence<'_> {
    /// Returns the versions of the file in which the directive has one of `values`, or is missing.
    /// All lines keep their numbers.
    fn changed_files(&self, values: &[String]) -> Vec<SourceFile> {
        let location = &self.directive.location;
        let Some(file) = self.config.files().find(|it| it.name() == &*location.file) else {
            return Vec::new();
        };
        let lines: Vec<&str> = file.text().split('\n').collect();
        let index = location.line.saturating_sub(1);
        let line = lines[index];
        let mut changed = Vec::new();
        let text = self.directive.text.for_parsing().trim_end();
        let word = text.rsplit([' ', '.']).next().unwrap_or_default();
        let target = if self.value.is_empty() {
            word
        } else {
            self.value
        };
        let is_boundary = |c: Option<char>| c.is_none_or(|c| !c.is_alphanumeric() && c != '.');
        let mut starts: Vec<usize> = line.match_indices(target).map(|it| it.0).collect();
        starts.retain(|start| {
            is_boundary(line[..*start].chars().next_back())
                && is_boundary(line[start + target.len()..].chars().next())
        });
        // In a line with several settings, the value is the first match after the key.
        let key = text[..text.len() - target.len()]
            .trim_end()
            .rsplit([' ', '.'])
            .next();
        let key_start = key.and_then(|key| line.find(key)).unwrap_or(0);
        let start = starts.iter().find(|start| **start >= key_start);
        if let Some(&start) = start.or(starts.last()) {
            let (before, after) = (&line[..start], &line[start + target.len()..]);
            if self.value.is_empty() {
                changed.push(format!("{before}{after}"));
            } else {
                changed.extend(values.iter().map(|it| format!("{before}{it}{after}")));
            }
        }
        let mut all = self.upstream.all_directives();
        let is_related = |other: &Directive| text.starts_with(other.text.for_parsing().trim_end());
        if all.all(|other| other.location != *location || is_related(other)) {
            changed.push(String::new());
        }
        let with_line = |line: &String| {
            let lines = [&lines[..index], &[line], &lines[index + 1..]].concat();
            SourceFile::new(file.name(), &lines.join("\n"))
        };
        changed.iter().map(with_line).collect()
    }

    /// Returns the upstream without the directive, or with `text` in its place.
    fn changed_upstream(&self, text: Option<&str>) -> Upstream {
        let mut upstream = self.upstream.clone();
        let of_servers = upstream.servers.iter_mut().map(|it| &mut it.directives);
        for directives in of_servers.chain([&mut upstream.directives]) {
            directives.retain(|it| it != self.directive || text.is_some());
            for directive in directives.iter_mut().filter(|it| *it == self.directive) {
                directive.text = text.unwrap_or_default().into();
            }
        }
        upstream
    }

    /// Returns whether the outcome changes with the directive. `seen` has its values in all cases.
    fn matters(&self, seen: &BTreeSet<&str>) -> bool {
        let unit = self
            .value
            .trim_start_matches(|c: char| c.is_ascii_digit() || c == '.');
        // A word in place of a number would only show that a malformed value is reported.
        let values: Vec<String> = if unit.len() < self.value.len() {
            NUMBERS.iter().map(|it| format!("{it}{unit}")).collect()
        } else {
            seen.iter()
                .chain(&WORDS)
                .map(|it| (*it).to_owned())
                .collect()
        };
        let name = &self.upstream.name;
        // A parser can synthesize a directive, which then is in no line of the file.
        let alone = outcome(std::slice::from_ref(self.upstream), name);
        let differs = |text: Option<&str>| outcome(&[self.changed_upstream(text)], name) != alone;
        let text = self.directive.text.for_parsing().trim_end();
        let key = text
            .strip_suffix(self.value)
            .filter(|_| !self.value.is_empty());
        if differs(None)
            || key.is_some_and(|key| values.iter().any(|it| differs(Some(&format!("{key}{it}")))))
        {
            return true;
        }
        let original = outcome(self.config.upstreams(), name);
        self.changed_files(&values).into_iter().any(|file| {
            // A syntax error shows nothing about the directive.
            let changed = self.config.with_files(&[file]);
            changed.is_ok_and(|config| outcome(config.upstreams(), name) != original)
        })
    }
}

impl Upstream {
    fn all_directives(&self) -> impl Iterator<Item = &Directive> {
        let of_servers = self.servers.iter().flat_map(|it| &it.directives);
        self.directives.iter().chain(of_servers)
    }
}

#[test]
fn every_directive_changes_the_scenario_or_a_warning() {
    let cases = CASE_FILES
        .iter()
        .flat_map(|it| built_in::<toml::Table>(it, "file"));
    let configs: Vec<ConfigFiles> = cases
        .filter_map(|mut it| parse_case(&mut it).ok())
        .collect();
    let mut occurrences = BTreeMap::<(&str, String), Vec<Occurrence<'_>>>::new();
    for config in &configs {
        for upstream in config.upstreams() {
            let table = upstream.directive_table();
            let format = upstream
                .data_plane
                .map_or(upstream.system.system().name, |_| "kubernetes");
            let directives: Vec<&Directive> = upstream.all_directives().collect();
            for (position, directive) in directives.iter().enumerate() {
                let text = directive.text.for_parsing();
                let inner = format!("{}.", text.trim_end());
                let is_table = directives
                    .get(position + 1)
                    .is_some_and(|it| it.starts_with(&inner));
                if let Some((name, value)) = table.silent_name(text).filter(|_| !is_table) {
                    occurrences
                        .entry((format, name))
                        .or_default()
                        .push(Occurrence {
                            config,
                            upstream,
                            directive,
                            value,
                        });
                }
            }
        }
    }
    let count = occurrences.len();
    occurrences.retain(|_, occurrences| {
        let values = occurrences.iter().map(|it| it.value).collect();
        // Short files are fast, and have the fewest other settings that could mask this one.
        occurrences.sort_by_key(|it| {
            it.config
                .files()
                .map(|file| file.text().len())
                .sum::<usize>()
        });
        !occurrences.iter().any(|it| it.matters(&values))
    });
    let names: Vec<_> = occurrences
        .keys()
        .map(|(format, name)| format!("{format}: {name}"))
        .collect();
    assert!(
        names.is_empty(),
        "{} of {count} directives make no difference in any case; simulate each, warn about it, \
         or mark it as `neutral`: {names:#?}",
        names.len()
    );
}
