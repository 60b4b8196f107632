//! Assembles files into the configuration that one NGINX process would read.

use std::collections::{BTreeMap, BTreeSet};

use sim_core::UserError;

use crate::SourceFile;
use crate::proxy::include::{Include, directory_of, file_name};
use crate::syntax::nginx;
use crate::syntax::statement::Statement;

/// Maximum number of statements in a configuration. Files that include each other repeatedly can
/// multiply their size.
const MAX_STATEMENTS: usize = 500_000;
/// Maximum depth of blocks and includes together.
const MAX_DEPTH: usize = 100;
/// Starts the line with which `nginx -T` introduces each file.
const DUMP_HEADER: &str = "# configuration file ";
/// Parts of the paths of standard files that do not affect load balancing.
const HARMLESS_INCLUDES: [&str; 13] = [
    "mime.types",
    "modules",
    "proxy_params",
    "fastcgi_params",
    "fastcgi.conf",
    "fastcgi-php.conf",
    "uwsgi_params",
    "scgi_params",
    "letsencrypt",
    "snakeoil.conf",
    "koi-utf",
    "koi-win",
    "win-utf",
];
/// The blocks that contain data, so that no file that they include has directives.
const DATA_BLOCKS: [&str; 3] = ["types", "geo", "charset_map"];

/// A file with the files that it includes.
#[derive(Clone, Default)]
pub struct Tree {
    /// The top-level statements. Each `include` is followed by the statements that it includes.
    pub statements: Vec<Statement>,
    /// The files that the statements come from, the main file first.
    pub files: Vec<SourceFile>,
    /// The includes that match no file and may affect load balancing.
    pub missing: Vec<Include>,
}

/// A file as NGINX sees it. The output of `nginx -T` has several.
struct Part {
    path: String,
    file: SourceFile,
    statements: Result<Vec<Statement>, UserError>,
    /// Whether it is a part of the output of `nginx -T`.
    is_dumped: bool,
}

/// Splits `file` at the headers of `nginx -T`, if it has any, and parses each part.
fn parse_parts(file: &SourceFile) -> Vec<Part> {
    let (mut starts, mut offset) = (Vec::new(), file.content_start());
    let mut is_preamble = true;
    for line in file.content().split_inclusive('\n') {
        let path = line.trim_end().strip_prefix(DUMP_HEADER);
        match path.and_then(|path| path.strip_suffix(':')) {
            Some(path) if is_preamble || !starts.is_empty() => starts.push((path, offset)),
            // The result of the syntax check precedes the files if standard error was captured.
            _ => {
                is_preamble &=
                    line.trim().is_empty() || line.contains("nginx: ") || line.contains("[warn]");
            }
        }
        offset += line.len();
    }
    let is_dumped = !starts.is_empty();
    if !is_dumped {
        starts.push((file.name(), file.content_start()));
    }
    let ends = starts
        .iter()
        .skip(1)
        .map(|(_, start)| *start)
        .chain([offset]);
    let part = |(&(path, start), end): (&(&str, usize), usize)| Part {
        path: path.to_owned(),
        file: file.clone(),
        statements: nginx::parse(file, start..end),
        is_dumped,
    };
    starts.iter().zip(ends).map(part).collect()
}

/// Returns whether `path` is in a directory such as `conf.d` or `sites-enabled`.
pub fn is_in_site_directory(path: &str) -> bool {
    let directory = directory_of(path);
    let name = file_name(&directory);
    name.rsplit_once('.')
        .is_some_and(|(_, suffix)| suffix == "d")
        || name.starts_with("sites")
        || matches!(name, "servers" | "vhosts" | "templates")
}

/// Returns whether `statements` are those of a main file, as opposed to a fragment.
pub fn is_main(statements: &[Statement]) -> bool {
    let is_context = |statement: &Statement| matches!(statement.name(), "http" | "events");
    statements.iter().any(is_context)
}

/// Replaces the includes of one main file.
struct Expansion<'p> {
    parts: &'p [Part],
    main: usize,
    /// The parts that are being expanded, from the main file inward.
    open: Vec<usize>,
    visited: BTreeSet<usize>,
    /// The parts that each pattern stands for.
    selections: BTreeMap<String, Vec<usize>>,
    includes: Vec<Include>,
    missing: Vec<Include>,
    size: usize,
}

impl<'p> Expansion<'p> {
    fn run(parts: &'p [Part], main: usize) -> (Self, Result<Vec<Statement>, UserError>) {
        let mut expansion = Self {
            parts,
            main,
            open: Vec::new(),
            visited: BTreeSet::new(),
            selections: BTreeMap::new(),
            includes: Vec::new(),
            missing: Vec::new(),
            size: 0,
        };
        let statements = expansion.expand_part(main, 0);
        (expansion, statements)
    }

    fn expand_part(&mut self, part: usize, depth: usize) -> Result<Vec<Statement>, UserError> {
        self.visited.insert(part);
        self.open.push(part);
        let statements = self.parts[part].statements.as_ref().map_err(Clone::clone)?;
        let expanded = self.expand(statements, depth);
        self.open.pop();
        expanded
    }

    fn expand(&mut self, block: &[Statement], depth: usize) -> Result<Vec<Statement>, UserError> {
        let mut expanded = Vec::new();
        for statement in block {
            self.size += 1;
            if self.size > MAX_STATEMENTS || depth > MAX_DEPTH {
                let message = "the configuration is too large with its included files";
                let help = "pass only the files that describe the upstream";
                return Err(statement.location().error(message).with_help(help));
            }
            let block = match &statement.block {
                Some(_) if DATA_BLOCKS.contains(&statement.name()) => Some(Vec::new()),
                Some(block) => Some(self.expand(block, depth + 1)?),
                None => None,
            };
            expanded.push(Statement {
                file: statement.file.clone(),
                words: statement.words.clone(),
                span: statement.span.clone(),
                block,
            });
            if let ("include", Some(pattern)) = (statement.name(), statement.argument(0)) {
                for part in self.resolve(statement, pattern) {
                    if self.open.contains(&part) {
                        let message = "this `include` makes a file include itself";
                        return Err(statement
                            .location()
                            .error(message)
                            .with_help("remove it, or narrow its pattern"));
                    }
                    expanded.extend(self.expand_part(part, depth + 1)?);
                }
            }
        }
        Ok(expanded)
    }

    /// Returns the parts that an `include` stands for.
    fn resolve(&mut self, statement: &Statement, pattern: &str) -> Vec<usize> {
        let main = &self.parts[self.main];
        let mut directories = vec![directory_of(&main.path)];
        if is_in_site_directory(&main.path) {
            directories.insert(0, directory_of(&directories[0]));
        }
        let include = Include {
            location: statement.location(),
            pattern: pattern.to_owned(),
            main_file: main.path.clone(),
            directories,
        };
        let parts = self.parts;
        let selection = self
            .selections
            .entry(pattern.to_owned())
            .or_insert_with(|| {
                // The output of `nginx -T` is complete, so it refers to no other file.
                let is_visible = |part: &usize| match &parts[*part] {
                    part if main.is_dumped => part.file.name() == main.file.name(),
                    part => !part.is_dumped,
                };
                let visible: Vec<usize> = (0..parts.len()).filter(is_visible).collect();
                let paths: Vec<&str> = visible.iter().map(|part| &*parts[*part].path).collect();
                self.includes
                    .extend((!main.is_dumped).then(|| include.clone()));
                include
                    .select(&paths)
                    .into_iter()
                    .map(|it| visible[it])
                    .collect()
            });
        let is_harmless = main.is_dumped || HARMLESS_INCLUDES.iter().any(|it| pattern.contains(it));
        if selection.is_empty() && !is_harmless && !self.missing.contains(&include) {
            self.missing.push(include);
        }
        selection.clone()
    }
}

/// Expands each part that no other part includes. Main files come first.
fn expand_roots(parts: &[Part]) -> Vec<(Expansion<'_>, Result<Vec<Statement>, UserError>)> {
    // The output of `nginx -T` starts with its main file.
    let starts_file =
        |part: &usize| *part == 0 || parts[part - 1].file.name() != parts[*part].file.name();
    let mut order: Vec<usize> = (0..parts.len()).filter(starts_file).collect();
    order.sort_by_key(|part| !parts[*part].statements.as_deref().is_ok_and(is_main));
    let mut roots: Vec<(Expansion<'_>, _)> = Vec::new();
    for part in order {
        if roots.iter().all(|(root, _)| !root.visited.contains(&part)) {
            let (expansion, statements) = Expansion::run(parts, part);
            roots.retain(|(root, _)| !expansion.visited.contains(&root.main));
            roots.push((expansion, statements));
        }
    }
    roots
}

/// Returns the includes in `files`, as far as the files are valid.
pub fn includes(files: &[SourceFile]) -> Vec<Include> {
    let parts: Vec<Part> = files.iter().flat_map(parse_parts).collect();
    let roots = expand_roots(&parts).into_iter();
    roots.flat_map(|(root, _)| root.includes).collect()
}

/// Returns a tree for each of `files` that no other one includes.
pub fn assemble(files: &[SourceFile]) -> Result<Vec<Tree>, UserError> {
    let parts: Vec<Part> = files.iter().flat_map(parse_parts).collect();
    let mut trees = Vec::new();
    for (root, statements) in expand_roots(&parts) {
        let included = root.visited.iter().filter(|part| **part != root.main);
        let used = std::iter::once(&root.main).chain(included);
        let mut files: Vec<SourceFile> = used.map(|part| parts[*part].file.clone()).collect();
        files.dedup_by(|next, previous| next.name() == previous.name());
        trees.push(Tree {
            statements: statements?,
            files,
            missing: root.missing,
        });
    }
    Ok(trees)
}

impl Tree {
    /// Adds a fragment that no `include` refers to, such as a file without its directory.
    pub fn absorb(&mut self, mut fragment: Self) {
        let name = fragment.files[0].name();
        self.missing
            .retain(|include| !include.matches_file_name(name));
        self.missing.append(&mut fragment.missing);
        let (contexts, mut directives): (Vec<_>, Vec<_>) =
            (fragment.statements.into_iter()).partition(|statement| statement.name() == "stream");
        let http = self.statements.iter_mut().find(|it| it.name() == "http");
        match http.and_then(|http| http.block.as_mut()) {
            Some(block) => block.append(&mut directives),
            None => self.statements.append(&mut directives),
        }
        self.statements.extend(contexts);
        for file in fragment.files {
            if self.files.iter().all(|known| known.name() != file.name()) {
                self.files.push(file);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Assembles a chain of `length` files, each of which includes the next one `copies` times.
    fn assemble_chain(length: usize, copies: usize) -> Result<Vec<Tree>, UserError> {
        let file = |number: usize| {
            let text = format!("include f{};", number + 1).repeat(copies);
            SourceFile::new(&format!("f{number}"), &text)
        };
        assemble(&(0..length).map(file).collect::<Vec<_>>())
    }

    #[test]
    fn deep_and_multiplying_includes_are_bounded() {
        assert!(assemble_chain(MAX_DEPTH + 1, 1).is_ok());
        assert!(assemble_chain(MAX_DEPTH + 2, 1).is_err());
        assert!(assemble_chain(40, 2).is_err());
    }
}
