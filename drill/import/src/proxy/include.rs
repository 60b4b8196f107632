//! Finds the files that a configuration includes, such as with NGINX's `include`.
//!
//! A parser only chooses among the files that it is given, with [`Include::select`]. Before that,
//! [`Inputs::add_included`](crate::Inputs::add_included) adds the files that an [`IncludeLoader`]
//! supplies.
//!
//! A configuration is usually imported from a checkout, where its absolute paths do not exist.
//! `/etc/nginx/conf.d/*.conf` therefore also stands for `conf.d/*.conf` beside the main file.

use glob::{MatchOptions, Pattern};
use sim_core::util::format::unique;

use crate::{Diagnostic, DiagnosticKind, Location, Mechanism};

/// How the proxies match patterns: a wildcard matches neither `/` nor the dot of a hidden file.
pub const GLOB_OPTIONS: MatchOptions = MatchOptions {
    case_sensitive: true,
    require_literal_separator: true,
    require_literal_leading_dot: true,
};

/// The names of the directories in which proxies keep their main file.
const MAIN_DIRECTORIES: [&str; 3] = ["nginx", "caddy", "conf"];

/// A directive that includes other files.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Include {
    /// Where the directive is written.
    pub location: Location,
    /// The path as written, which may have wildcards.
    pub pattern: String,
    /// The name of the file from which the chain of includes starts.
    pub main_file: String,
    /// The directories that a relative path may start from, the most likely one first.
    pub directories: Vec<String>,
}

/// Supplies included files that the user has not named.
pub trait IncludeLoader {
    /// Returns the paths of the files that `include` stands for.
    fn find(&self, include: &Include) -> Vec<String>;

    /// Returns the content of a file that [`Self::find`] has returned, or `None` if it is
    /// unreadable, larger than `max_bytes`, or already an input under another name.
    fn read(&self, path: &str, max_bytes: u64) -> Option<Vec<u8>>;
}

impl Include {
    /// Returns the path as written, as a glob pattern, if it is absolute.
    pub fn absolute_pattern(&self) -> Option<String> {
        let pattern = normalize(&self.pattern);
        pattern.starts_with('/').then(|| to_glob(&pattern))
    }

    /// Returns the glob patterns to try in [`Self::directories`], the best one first. Each omits
    /// one more leading directory of the path.
    pub fn local_patterns(&self) -> Vec<String> {
        let pattern = normalize(&self.pattern);
        let parts: Vec<&str> = pattern.split('/').collect();
        // `*.conf` without its directory would match unrelated files beside the main file.
        let is_specific = |start: &usize| {
            *start == 0
                || !has_wildcard(parts[*start])
                || MAIN_DIRECTORIES.contains(&parts[start - 1])
        };
        let starts = (usize::from(pattern.starts_with('/'))..parts.len()).filter(is_specific);
        let patterns = starts.flat_map(|start| {
            let tail = to_glob(&parts[start..].join("/"));
            let directories = self.directories.iter();
            directories.map(move |directory| join(&Pattern::escape(directory), &tail))
        });
        patterns.collect()
    }

    /// Returns the positions in `names` of the included files, in the order of their names.
    pub fn select(&self, names: &[&str]) -> Vec<usize> {
        let names: Vec<String> = names.iter().map(|name| normalize(name)).collect();
        let main_file = normalize(&self.main_file);
        let patterns = self
            .absolute_pattern()
            .into_iter()
            .chain(self.local_patterns());
        for pattern in patterns.filter_map(|pattern| Pattern::new(&pattern).ok()) {
            let is_match = |position: &usize| {
                names[*position] != main_file
                    && pattern.matches_with(&names[*position], GLOB_OPTIONS)
            };
            let mut positions: Vec<usize> = (0..names.len()).filter(is_match).collect();
            if !positions.is_empty() {
                positions.sort_by_key(|position| &names[*position]);
                return positions;
            }
        }
        Vec::new()
    }

    /// Returns whether the file `name` would be included if it were in the right directory.
    pub fn matches_file_name(&self, name: &str) -> bool {
        let pattern = Pattern::new(&to_glob(file_name(&self.pattern)));
        pattern.is_ok_and(|pattern| pattern.matches(file_name(name)))
    }

    /// Returns the warning about includes that match no file, if there are any. `directive` is their
    /// name.
    pub(super) fn missing_warning(missing: &[Self], directive: &str) -> Option<Diagnostic> {
        let locations = unique(missing.iter().map(|include| include.location.clone()));
        let (first, others) = locations.split_first()?;
        let message = format!("`{directive}` matches no file, so its settings are not simulated");
        let mut warning = Diagnostic::at(DiagnosticKind::NotSimulated, first, message);
        if !others.is_empty() {
            let item = |location| Diagnostic::item(format!("`{directive}`"), location);
            let others = Diagnostic::list(others.iter().map(item));
            warning = warning.then("; the same applies to ").then(others);
        }
        let mechanisms = [Mechanism::Retries, Mechanism::ConnectTimeout];
        let warning = warning.affecting(mechanisms);
        Some(warning.with_help("pass the included files too"))
    }
}

fn has_wildcard(text: &str) -> bool {
    text.contains(['*', '?', '['])
}

/// Converts a pattern of glob(3), in which `**` does not descend into directories.
fn to_glob(pattern: &str) -> String {
    let mut characters: Vec<char> = pattern.replace("[^", "[!").chars().collect();
    characters.dedup_by(|next, previous| (*previous, *next) == ('*', '*'));
    characters.into_iter().collect()
}

/// Returns the last part of a path.
pub(super) fn file_name(path: &str) -> &str {
    path.rsplit(['/', '\\']).next().unwrap_or(path)
}

/// Returns the directory that contains `path`. The current directory is the empty string.
pub(super) fn directory_of(path: &str) -> String {
    join(path, "..")
}

fn join(directory: &str, path: &str) -> String {
    if directory.is_empty() {
        normalize(path)
    } else {
        normalize(&format!("{directory}/{path}"))
    }
}

/// Removes `.` and `..` from a path where possible, and separates its parts with `/`.
pub(crate) fn normalize(path: &str) -> String {
    let mut parts = Vec::new();
    for part in path.split(['/', '\\']) {
        match part {
            "" | "." => {}
            ".." if parts.last().is_some_and(|last| *last != "..") => drop(parts.pop()),
            _ => parts.push(part),
        }
    }
    let root = if path.starts_with('/') { "/" } else { "" };
    format!("{root}{}", parts.join("/"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_resolve_beside_the_main_file() {
        let names = [
            "./a[1]/main.conf",
            "a[1]/conf.d/z.conf",
            "a[1]/conf.d/b.conf",
            "a[1]/conf.d/.hidden.conf",
            "a[1]/conf.d/deep/c.conf",
            "a[1]/old.conf",
            "shared/x",
            "/srv/y",
        ];
        for (pattern, expected) in [
            ("conf.d/*.conf", &[2, 1][..]),
            ("/etc/nginx/conf.d/**.conf", &[2, 1]),
            ("/etc/nginx/modules-enabled/*.conf", &[]),
            ("/etc/nginx/*.conf", &[5]),
            ("snippets/old.conf", &[5]),
            ("/srv/app/main.conf", &[]),
            ("../shared/x", &[6]),
            ("/srv/y", &[7]),
            ("[", &[]),
        ] {
            let include = Include {
                location: Location::default(),
                pattern: pattern.to_owned(),
                main_file: names[0].to_owned(),
                directories: vec![directory_of(names[0])],
            };
            assert_eq!(include.select(&names), expected, "{pattern}");
        }
    }
}
