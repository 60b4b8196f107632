//! Expands `import` of snippets and files. Source: Caddy caddyconfig/caddyfile/parse.go.

use sim_core::UserError;

use crate::SourceFile;
use crate::proxy::include::{Include, directory_of};
use crate::syntax::caddy;
use crate::syntax::statement::{Statement, Word};

/// Maximum number of words after expansion. Snippets that import each other repeatedly can multiply
/// their size.
const MAX_WORDS: usize = 500_000;
/// Maximum depth of blocks and imports together. A cycle of imports exceeds it.
const MAX_DEPTH: usize = 100;
/// The length beyond which no argument is inserted into a word. Each import could otherwise double
/// it.
const MAX_WORD_BYTES: usize = 1_024;

/// A main file with everything that it imports.
#[derive(Default)]
pub(super) struct Expansion {
    /// The top-level statements, without snippets. Each `import` is followed by the statements that
    /// it imports, which keep their original file and position.
    pub statements: Vec<Statement>,
    /// The main file, followed by the imported ones.
    pub files: Vec<SourceFile>,
    /// The imports that name no snippet.
    pub includes: Vec<Include>,
    /// Those of `includes` that match no file.
    pub missing: Vec<Include>,
}

/// What an `import` passes to the statements that it imports.
#[derive(Clone, Copy, Default)]
struct Parameters<'s> {
    /// The values of `{args[0]}` and so on.
    arguments: &'s [Word],
    /// The value of `{block}`, already expanded.
    block: &'s [Statement],
}

struct Expander<'f> {
    files: &'f [(&'f SourceFile, Vec<Statement>)],
    snippets: Vec<&'f Statement>,
    expansion: Expansion,
    words: usize,
}

impl Expansion {
    /// Expands each of `files` that no other one imports.
    pub fn of_main_files(files: &[SourceFile]) -> Result<Vec<Self>, UserError> {
        let parsed = files.iter().map(|file| Ok((file, caddy::parse(file)?)));
        let parsed: Vec<_> = parsed.collect::<Result<_, UserError>>()?;
        // Caddy needs a snippet to be defined before its use. The order of separately given files
        // is unknown, so every snippet is available everywhere.
        let top_level = parsed.iter().flat_map(|(_, statements)| statements);
        let snippets: Vec<&Statement> = top_level.filter(|it| snippet_name(it).is_some()).collect();
        let mut expansions = Vec::new();
        for (file, statements) in &parsed {
            let mut expander = Expander {
                files: &parsed,
                snippets: snippets.clone(),
                expansion: Self::default(),
                words: 0,
            };
            expander.add_file(file);
            expander.expansion.statements =
                expander.expand(statements, Parameters::default(), 0)?;
            expansions.push(expander.expansion);
        }
        let mut main_files: Vec<Self> = Vec::new();
        // A file that imports another one has more files than that one, unless they form a cycle.
        expansions.sort_by_key(|expansion| std::cmp::Reverse(expansion.files.len()));
        for expansion in expansions {
            if !main_files
                .iter()
                .any(|it| it.files.contains(&expansion.files[0]))
            {
                main_files.push(expansion);
            }
        }
        Ok(main_files)
    }
}

/// Returns the name of the snippet that `statement` defines, if it defines one.
fn snippet_name(statement: &Statement) -> Option<&str> {
    statement.name().strip_prefix('(')?.strip_suffix(')')
}

impl Expander<'_> {
    fn add_file(&mut self, file: &SourceFile) {
        if !self.expansion.files.contains(file) {
            self.expansion.files.push(file.clone());
        }
    }

    fn expand(
        &mut self,
        block: &[Statement],
        parameters: Parameters<'_>,
        depth: usize,
    ) -> Result<Vec<Statement>, UserError> {
        let mut expanded = Vec::new();
        for statement in block.iter().filter(|it| snippet_name(it).is_none()) {
            let words = statement
                .words
                .iter()
                .flat_map(|it| parameters.substitute(it));
            let words: Vec<Word> = words.take(MAX_WORDS).collect();
            self.words += 1 + words.len();
            if self.words > MAX_WORDS || depth > MAX_DEPTH {
                let message = "the imports form a cycle or are too large";
                let help = "remove the cycle, or pass only the files that describe the site";
                return Err(statement.location().error(message).with_help(help));
            }
            if let Some(passed) = parameters.block_for(statement.name()) {
                expanded.extend(self.copy(passed));
                continue;
            }
            let children = statement.block.as_ref();
            let children = children.map(|it| self.expand(it, parameters, depth + 1));
            let statement = Statement {
                file: statement.file.clone(),
                words,
                span: statement.span.clone(),
                block: children.transpose()?,
            };
            if statement.name() == "import" {
                let imported = self.import(&statement, depth + 1)?;
                expanded.push(statement);
                expanded.extend(imported);
            } else {
                expanded.push(statement);
            }
        }
        Ok(expanded)
    }

    /// Copies statements that are already expanded, and counts their words.
    fn copy(&mut self, statements: &[Statement]) -> Vec<Statement> {
        fn size(statements: &[Statement]) -> usize {
            let sizes = statements
                .iter()
                .map(|it| 1 + it.words.len() + size(it.children()));
            sizes.sum()
        }
        self.words += size(statements);
        statements.to_vec()
    }

    /// Returns the expanded statements of the snippet or the files that `import` names.
    fn import(&mut self, import: &Statement, depth: usize) -> Result<Vec<Statement>, UserError> {
        let pattern = import.argument(0).unwrap_or_default();
        let parameters = Parameters {
            arguments: import.words.get(2..).unwrap_or_default(),
            block: import.children(),
        };
        let mut snippets = self.snippets.iter().copied();
        if let Some(snippet) = snippets.find(|it| snippet_name(it) == Some(pattern)) {
            self.add_file(&snippet.file);
            return self.expand(snippet.children(), parameters, depth);
        }
        let include = Include {
            location: import.location(),
            pattern: pattern.to_owned(),
            main_file: self.expansion.files[0].name().to_owned(),
            directories: vec![directory_of(import.file.name())],
        };
        let names: Vec<&str> = self.files.iter().map(|(file, _)| file.name()).collect();
        let mut positions = include.select(&names);
        positions.retain(|position| names[*position] != import.file.name());
        if positions.is_empty() {
            self.expansion.missing.push(include.clone());
        }
        self.expansion.includes.push(include);
        let mut imported = Vec::new();
        for (file, statements) in positions
            .into_iter()
            .map(|it| &self.files[it])
            .collect::<Vec<_>>()
        {
            self.add_file(file);
            imported.extend(self.expand(statements, parameters, depth)?);
        }
        Ok(imported)
    }
}

impl<'s> Parameters<'s> {
    /// Replaces `{args[0]}` and `{args.0}` within `word`, or a whole word such as `{args[1:]}`.
    fn substitute(&self, word: &Word) -> Vec<Word> {
        let with_value = |value: String| Word {
            value,
            span: word.span.clone(),
        };
        if let Some(arguments) = self.slice(&word.value) {
            return arguments
                .iter()
                .map(|it| with_value(it.value.clone()))
                .collect();
        }
        let mut parts = word.value.split("{args");
        let mut value = parts.next().unwrap_or_default().to_owned();
        for part in parts {
            let argument = part.split_once('}').and_then(|(index, rest)| {
                let index: usize = index.trim_matches(['.', '[', ']']).parse().ok()?;
                Some((&*self.arguments.get(index)?.value, rest))
            });
            let argument = argument.filter(|(text, _)| value.len() + text.len() <= MAX_WORD_BYTES);
            let (text, rest) = argument.unwrap_or(("{args", part));
            value.extend([text, rest]);
        }
        vec![with_value(value)]
    }

    /// Returns the arguments that a word such as `{args[:]}` or `{args[1:3]}` stands for.
    fn slice(&self, word: &str) -> Option<&'s [Word]> {
        let (start, end) = word
            .strip_prefix("{args[")?
            .strip_suffix("]}")?
            .split_once(':')?;
        let (start, end) = (
            start.parse().unwrap_or(0),
            end.parse().unwrap_or(self.arguments.len()),
        );
        self.arguments.get(start..end)
    }

    /// Returns the statements that `{block}` or `{blocks.NAME}` stands for.
    fn block_for(&self, word: &str) -> Option<&'s [Statement]> {
        if word == "{block}" {
            return Some(self.block);
        }
        let name = word.strip_prefix("{blocks.")?.strip_suffix('}')?;
        let named = self.block.iter().find(|it| it.name() == name);
        Some(named.map_or(&[], Statement::children))
    }
}
