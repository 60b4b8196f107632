//! Follows the commands on a page of the documentation, and compares their output with the page.

use std::path::{Path, PathBuf};

use lbsim_validation::accuracy_page::lock_pages;

use crate::support::repository::{ROOT, repository_paths};
use crate::support::sandbox::{Sandbox, lbsim};

/// Returns a fast command that exercises as much of the arguments as possible, or `None` if only their
/// syntax can be checked.
type Shorten = fn(&str, &Sandbox) -> Option<String>;

/// Stands for omitted lines in an excerpt, or for the rest of a line.
const OMISSION: &str = "...";

/// Something that a page tells its reader to do.
#[derive(Debug, PartialEq)]
enum Step<'p> {
    /// Save a code block whose first line is a comment with a file name.
    Save { name: &'p str, contents: &'p str },
    /// Copy a file of the repository, as with `cp`.
    Copy { from: &'p str, to: &'p str },
    /// Run `lbsim`. The excerpt is the `text` block that directly follows a `console` block, and
    /// belongs to the last `lbsim` command there.
    Run {
        arguments: &'p str,
        excerpt: Option<&'p str>,
    },
}

/// Returns the sorted paths of the Markdown files of the repository.
pub fn pages() -> Vec<PathBuf> {
    let paths = repository_paths().into_iter();
    let mut paths: Vec<_> = paths.map(|path| Path::new(ROOT).join(&path[1..])).collect();
    paths.retain(|path| path.extension() == Some("md".as_ref()));
    paths.sort();
    paths
}

/// Returns a command line without its pipe and redirection.
fn first_command(line: &str) -> &str {
    let ends = [" > ", " | "].into_iter().filter_map(|end| line.find(end));
    line[..ends.min().unwrap_or(line.len())].trim()
}

/// Returns the arguments of a command line, or `None` if it runs another program.
fn lbsim_arguments(line: &str) -> Option<&str> {
    let command = first_command(line);
    let arguments = command.strip_prefix("lbsim ");
    arguments.or(command.strip_prefix("cargo run --release -- "))
}

/// Returns the arguments of a line of a page, if that line runs `lbsim` after the prompt `$`.
pub fn prompted_arguments(line: &str) -> Option<&str> {
    lbsim_arguments(line.strip_prefix("$ ")?)
}

/// Returns the steps in a page's code blocks and table cells, in order.
fn steps(page: &str) -> Vec<Step<'_>> {
    // Prose and code blocks alternate.
    let parts: Vec<&str> = page.split("```").collect();
    let mut steps = Vec::new();
    for (index, part) in parts.iter().enumerate() {
        if index % 2 == 0 {
            steps.extend(steps_in_tables(part));
        } else if let Some(block) = part.strip_prefix("console\n") {
            let excerpt = match parts[index + 1..] {
                ["\n\n", next, ..] => next.strip_prefix("text\n"),
                _ => None,
            };
            steps.extend(steps_in_console(block, excerpt));
        } else {
            steps.extend(step_to_save(part));
        }
    }
    steps
}

/// Returns a step for each table cell in `prose` that consists of an `lbsim` command.
fn steps_in_tables(prose: &str) -> impl Iterator<Item = Step<'_>> {
    let cells = prose.split('|').skip(1);
    let commands = cells.filter_map(|cell| cell.strip_prefix(" `")?.strip_suffix("` "));
    commands
        .filter_map(lbsim_arguments)
        .map(|arguments| Step::Run {
            arguments,
            excerpt: None,
        })
}

/// Returns the steps of a `console` block. The `excerpt` belongs to its last `lbsim` command.
fn steps_in_console<'p>(block: &'p str, excerpt: Option<&'p str>) -> Vec<Step<'p>> {
    let mut steps = Vec::new();
    let mut commands = block.lines().filter_map(|line| line.strip_prefix("$ "));
    while let Some(command) = commands.next() {
        if let ["cp", from, to] = command.split(' ').collect::<Vec<_>>()[..]
            && (from.starts_with("validation/") || from.starts_with("data/traces/"))
        {
            steps.push(Step::Copy { from, to });
        }
        if let Some(arguments) = lbsim_arguments(command) {
            let is_last = commands.clone().find_map(lbsim_arguments).is_none();
            let excerpt = excerpt.filter(|_| is_last);
            steps.push(Step::Run { arguments, excerpt });
        }
    }
    steps
}

/// Returns the step that saves a code block, if the block starts with a comment that is a file name.
fn step_to_save(block: &str) -> Option<Step<'_>> {
    let (_language, contents) = block.split_once('\n')?;
    let name = contents.lines().next()?.strip_prefix("# ")?;
    let is_file_name = name.contains('.') && !name.contains(' ');
    is_file_name.then_some(Step::Save { name, contents })
}

/// Replaces the lines of `excerpt` with those lines of `output` that are most similar to them in total,
/// in the same order. An excerpt that is up to date does not change.
///
/// The lines are aligned as a whole. On its own, a changed row could match a row of a later table, and
/// leave no output for the rest of the excerpt.
fn refresh(excerpt: &str, output: &str) -> String {
    let printed: Vec<&str> = output.lines().map(str::trim_end).collect();

    // At index `n`, the best alignment of the excerpt so far with the first `n` printed lines.
    let mut alignments = vec![Alignment::default(); printed.len() + 1];
    for shown in excerpt.lines() {
        let previous = alignments.clone();
        if shown == OMISSION {
            for alignment in &mut alignments {
                alignment.text.extend([shown, "\n"]);
            }
            continue;
        }

        for (index, line) in printed.iter().enumerate() {
            let candidate = cut_like(line, shown);
            let mut matched = previous[index].clone();
            matched.similarity += strsim::normalized_levenshtein(&candidate, shown);
            matched.text.extend([&candidate, "\n"]);

            let skipped = alignments[index].clone();
            for alternative in [skipped, matched] {
                if alternative.similarity > alignments[index + 1].similarity {
                    alignments[index + 1] = alternative;
                }
            }
        }
    }
    alignments.swap_remove(printed.len()).text
}

/// A choice of printed lines for the lines of an excerpt.
#[derive(Clone, Default)]
struct Alignment {
    /// The sum over the lines, each of which adds 1 if it is unchanged.
    similarity: f64,
    text: String,
}

/// Cuts `printed` at the column at which `shown` ends with [`OMISSION`], if it does.
fn cut_like(printed: &str, shown: &str) -> String {
    match shown.strip_suffix(OMISSION) {
        Some(start) => format!("{printed:.*}{OMISSION}", start.chars().count()),
        None => printed.to_owned(),
    }
}

#[test]
fn an_excerpt_keeps_its_omissions_when_it_is_refreshed() {
    let output = "Heading\nPOLICY  P99  ERRORS\nrandom  201  0\nnginx   150  2\n";
    let current = "POLICY  P99 ...\n...\nnginx   150  2\n";
    assert_eq!(refresh(current, output), current);
    assert_eq!(refresh(&current.replace("150", "99"), output), current);
}

#[test]
fn a_changed_row_stays_in_its_table_and_a_removed_row_is_dropped() {
    let output = "errors\nrandom 35\nnginx 20\n\np99\nrandom 10\n";
    let current = "errors\nrandom 35\nnginx 20\n";
    assert_eq!(refresh("errors\nrandom 10\nnginx 20\n", output), current);
    assert_eq!(
        refresh("errors\nrandom 35\nenvoy 10\nnginx 20\n", output),
        current
    );
}

#[test]
#[should_panic(expected = "guide.md: the excerpt of `lbsim --version` is out of date")]
fn a_stale_excerpt_is_reported_with_its_page_and_its_command() {
    let page = "```console\n$ lbsim --version\n```\n\n```text\nlbsim 0.0.0\n```\n";
    let sandbox = Sandbox::with_files(&[("guide.md", page)]);
    follow(&sandbox.path("guide.md"), |_, _| None, Excerpts::Compare);
}

#[test]
fn all_excerpts_of_a_page_are_rewritten() {
    let page = "```console\n$ lbsim --version\n```\n\n```text\nlbsim 0\n```\n\nText\n\n".repeat(2);
    let sandbox = Sandbox::with_files(&[("guide.md", &page)]);
    follow(&sandbox.path("guide.md"), |_, _| None, Excerpts::Rewrite);
    assert_eq!(
        sandbox.read("guide.md"),
        page.replace('0', lbsim_runner::plan::identity::ENGINE)
    );
}

/// Runs a command of the page at `path`, asserts that it succeeds or only fails its `--slo`, and returns its output.
fn run(path: &Path, sandbox: &Sandbox, arguments: &str) -> String {
    let (code, stdout, stderr) = lbsim(sandbox.path(""), arguments);
    assert!(
        code == 0 || (code == 1 && arguments.contains("--slo")),
        "{}: lbsim {arguments}\n{stdout}{stderr}",
        path.display()
    );
    stdout
}

/// Asserts that `lbsim` accepts the arguments, without running the command.
fn assert_parses(path: &Path, arguments: &str) {
    // The parser only checks that inputs exist, so empty ones will do.
    let sandbox = Sandbox::with_files(&[]);
    // Windows forbids some characters of the other arguments in a file name.
    let is_file_name_character = |c: char| c.is_ascii_alphanumeric() || "._-".contains(c);
    for word in arguments.split_whitespace() {
        if word.starts_with("out/") {
            std::fs::create_dir_all(sandbox.path(word)).expect("a directory");
        } else if word.contains('.') && word.chars().all(is_file_name_character) {
            sandbox.write(word, "");
        }
    }

    // An invalid argument is reported before the parser reaches `--help`.
    run(path, &sandbox, &format!("{arguments} --help"));
}

/// What to do with the output that a page quotes.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Excerpts {
    /// Shorten the command like any other command.
    Ignore,
    /// Run the command in full, and fail if its output differs.
    Compare,
    /// Run the command in full, and update the page.
    Rewrite,
}

/// Follows the steps of one page in a new sandbox, and returns the number of commands.
pub fn follow(path: &Path, shorten: Shorten, excerpts: Excerpts) -> usize {
    let guard = lock_pages();
    let page = std::fs::read_to_string(path).expect("a page");
    drop(guard);

    let sandbox = Sandbox::with_files(&[]);
    let mut commands = 0;
    let mut refreshed = page.clone();

    for step in steps(&page) {
        match step {
            Step::Save { name, contents } => sandbox.write(name, contents),
            Step::Copy { from, to } => {
                std::fs::copy(Path::new(ROOT).join(from), sandbox.path(to)).expect(from);
            }
            Step::Run { arguments, excerpt } => {
                commands += 1;
                assert_parses(path, arguments);
                if excerpts != Excerpts::Ignore
                    && let Some(excerpt) = excerpt
                {
                    let current = refresh(excerpt, &run(path, &sandbox, arguments));
                    assert!(
                        current == excerpt || excerpts == Excerpts::Rewrite,
                        "{}: the excerpt of `lbsim {arguments}` is out of date. \
                         Run `cargo xtask bless`, which writes:\n{current}",
                        path.display()
                    );

                    // Earlier replacements have not changed the distance to the end of the page.
                    let offset = excerpt.as_ptr().addr() - page.as_ptr().addr();
                    let start = refreshed.len() - (page.len() - offset);
                    refreshed.replace_range(start..start + excerpt.len(), &current);
                } else if let Some(shortened) = shorten(arguments, &sandbox) {
                    run(path, &sandbox, &shortened);
                }
            }
        }
    }

    if refreshed != page {
        // While the commands ran, another test may have rewritten a marked value in the prose.
        let _guard = lock_pages();
        let latest = std::fs::read_to_string(path).expect("a page");
        let merged = replace_code_blocks(&latest, &refreshed);
        std::fs::write(path, merged).expect("a writable page");
    }
    commands
}

/// Returns the prose of `page` with the code blocks of `refreshed`, which is another version of that page.
fn replace_code_blocks(page: &str, refreshed: &str) -> String {
    // Prose and code blocks alternate.
    let mut parts: Vec<&str> = page.split("```").collect();
    for (index, block) in refreshed.split("```").enumerate().skip(1).step_by(2) {
        parts[index] = block;
    }
    parts.join("```")
}

#[test]
fn refreshed_excerpts_keep_the_values_that_changed_in_the_meantime() {
    let page = |value: &str, excerpt: &str| {
        format!("It is {value}.\n\n```text\n{excerpt}\n```\n\n").repeat(2)
    };
    let merged = replace_code_blocks(&page("1,027", "old"), &page("988", "new"));
    assert_eq!(merged, page("1,027", "new"));
}

#[test]
fn steps_are_found_in_code_blocks_and_tables() {
    let page = "```toml\n# a.toml\nseed = 1\n```\n\n```toml\n# Not a file.\n```\n\n\
                | Run | `lbsim list keys` | `cargo bench` |\n\n\
                ```console\n$ lbsim list keys > b.toml\n\
                $ lbsim run b.toml\n$ cargo test\n```\n\n```text\nResult\n```\n";
    let run = |arguments, excerpt| Step::Run { arguments, excerpt };
    let expected = [
        Step::Save {
            name: "a.toml",
            contents: "# a.toml\nseed = 1\n",
        },
        run("list keys", None),
        run("list keys", None),
        run("run b.toml", Some("Result\n")),
    ];
    assert_eq!(steps(page), expected);
}

/// Returns why a common shell would pass other arguments than Bash does, if `line` is a command.
fn find_shell_problem(line: &str) -> Option<&'static str> {
    let line = line.trim_start();
    if !["$ ", "lbsim ", "cargo "]
        .iter()
        .any(|start| line.starts_with(start))
    {
        return None;
    }

    let mut open_quote = None;
    let mut previous = ' ';
    for character in line.chars() {
        match (open_quote, character) {
            (None, '#') if previous == ' ' => return Some("zsh passes a comment as arguments"),
            (None, '"' | '\'') => open_quote = Some(character),
            (Some('\''), '"') => return Some("Windows PowerShell drops these double quotes"),
            (Some(quote), _) if quote == character => open_quote = None,
            _ => {}
        }
        previous = character;
    }
    None
}

/// This test covers the help too, because `docs/reference/cli.md` is generated from it.
#[test]
fn documented_commands_mean_the_same_in_zsh_and_powershell() {
    let mut problems = Vec::new();
    for path in pages() {
        let page = std::fs::read_to_string(&path).expect("a page");
        // Prose and code blocks alternate.
        let blocks = page.split("```").skip(1).step_by(2);
        for line in blocks.flat_map(str::lines) {
            if let Some(problem) = find_shell_problem(line) {
                problems.push(format!("{}: {line}\n  {problem}", path.display()));
            }
        }
    }
    assert!(problems.is_empty(), "{}", problems.join("\n"));
}

#[test]
fn comments_and_nested_double_quotes_are_found_in_commands() {
    for (line, has_problem) in [
        ("$ lbsim ui  # the tour", true),
        ("  lbsim list examples # all", true),
        ("$ lbsim run --set 'a={b=\"c\"}'", true),
        (
            "$ lbsim run --set \"a={b='c'}\" --fault 'crash(at=1s)'",
            false,
        ),
        ("$ grep ' # ' a.toml", false),
        ("count = 4 # a comment in TOML", false),
    ] {
        assert_eq!(find_shell_problem(line).is_some(), has_problem, "{line}");
    }
}
