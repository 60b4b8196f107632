//! Checks that the commands in the README and `docs/` work and print the output shown there.

use std::path::{Path, PathBuf};

use rayon::prelude::*;

use crate::sandbox::{ROOT, Sandbox, files, lbsim};

/// Overrides that make a simulation take milliseconds.
const SHORTEN: &str = "--set duration=300ms --set warmup=50ms";

/// The page whose commands take only seconds, so that every test run compares their output.
const FAST_PAGE: &str = "tutorial/first-drill.md";

/// A line of an excerpt that stands for omitted output.
const OMISSION: &str = "...";

/// Something that a page tells its reader to do.
#[derive(Debug, PartialEq)]
enum Step<'p> {
    /// Save a code block whose first line is a comment with a file name.
    Save { name: &'p str, contents: &'p str },
    /// Run `lbsim`. The excerpt is the `text` block that directly follows the command.
    Run {
        arguments: &'p str,
        excerpt: Option<&'p str>,
    },
}

/// Returns the Markdown files in `directory` and its subdirectories.
fn pages(directory: &Path) -> Vec<PathBuf> {
    let mut paths = Vec::new();
    for path in files(directory) {
        if path.is_dir() {
            paths.extend(pages(&path));
        } else if path.extension() == Some("md".as_ref()) {
            paths.push(path);
        }
    }
    paths
}

/// Returns the arguments of an `lbsim` command line, without its comment and redirection.
fn lbsim_arguments(command: &str) -> Option<&str> {
    let installed = command.strip_prefix("lbsim ");
    let arguments = installed.or(command.strip_prefix("cargo run --release -- "))?;
    let arguments = arguments.split(" #").next()?.split(" > ").next()?;
    Some(arguments.trim())
}

/// Returns the steps in a page's code blocks and table cells, in order.
fn steps(page: &str) -> Vec<Step<'_>> {
    // Prose and code blocks alternate.
    let parts: Vec<&str> = page.split("```").collect();
    let mut steps = Vec::new();
    for (index, part) in parts.iter().enumerate() {
        if index % 2 == 0 {
            let cells = part.split('|').skip(1);
            let commands = cells.filter_map(|cell| cell.strip_prefix(" `")?.strip_suffix("` "));
            steps.extend(
                commands
                    .filter_map(lbsim_arguments)
                    .map(|arguments| Step::Run {
                        arguments,
                        excerpt: None,
                    }),
            );
        } else if let Some(block) = part.strip_prefix("console\n") {
            let excerpt = match parts[index + 1..] {
                ["\n\n", next, ..] => next.strip_prefix("text\n"),
                _ => None,
            };
            let mut commands = block
                .lines()
                .filter_map(|line| line.strip_prefix("$ "))
                .peekable();
            while let Some(command) = commands.next() {
                let excerpt = excerpt.filter(|_| commands.peek().is_none());
                steps.extend(
                    lbsim_arguments(command).map(|arguments| Step::Run { arguments, excerpt }),
                );
            }
        } else if let Some((_, contents)) = part.split_once('\n')
            && let Some(name) = contents
                .lines()
                .next()
                .and_then(|line| line.strip_prefix("# "))
            && name.contains('.')
            && !name.contains(' ')
        {
            steps.push(Step::Save { name, contents });
        }
    }
    steps
}

/// Returns a fast command that exercises as much of `arguments` as possible, or `None` if only
/// their syntax can be checked.
fn shorten(arguments: &str, sandbox: &Sandbox) -> Option<String> {
    let words: Vec<&str> = arguments.split_whitespace().collect();
    // The reader supplies files that the page does not create, such as an access log.
    let is_missing = |input: &str| input.contains('.') && !sandbox.path(input).exists();
    let overrides = words.windows(2).filter(|pair| pair[0] == "--set");
    let overrides = overrides
        .map(|pair| pair.join(" "))
        .collect::<Vec<_>>()
        .join(" ");
    match words[..] {
        ["new" | "list", ..] | ["import", "--queries", _] => Some(arguments.to_owned()),
        [_, input, ..] if is_missing(input) => None,
        ["check", ..] => Some(arguments.to_owned()),
        // Later commands read the results of these two sweeps.
        ["sweep", "quickstart" | "my-sweep.toml", ..] => {
            Some(format!("{arguments} {SHORTEN} --replications 2"))
        }
        ["sweep", input, ..] if sandbox.path(input).is_dir() => Some(arguments.to_owned()),

        ["sweep", "fleet.toml" | "shop.toml" | "--servers", ..] => {
            Some(format!("{arguments} {SHORTEN} --set replications=2 --json"))
        }
        ["sweep", input, ..] if input.starts_with("out/") => None,
        ["run", "herd", ..] => Some(format!(
            "{arguments} {SHORTEN} --replications 1 --set faults=[] --set expect={{}}"
        )),
        // The faults of other scenarios do not fit into a short run.
        ["run" | "sweep", input, ..] => Some(format!("check {input} {overrides}")),
        _ => None,
    }
}

/// Asserts that `output` has the lines of `excerpt`, in the same order.
fn assert_excerpt(output: &str, excerpt: &str, context: &str) {
    let mut printed = output.lines();
    for line in excerpt.lines().filter(|line| *line != OMISSION) {
        assert!(
            printed.any(|printed| printed.trim_end() == line),
            "{context} does not print `{line}`:\n{output}"
        );
    }
}

/// Runs a command of the page at `path`, asserts that it succeeds, and returns its output.
fn run(path: &Path, sandbox: &Sandbox, arguments: &str) -> String {
    let (code, stdout, stderr) = lbsim(sandbox.path(""), arguments);
    assert_eq!(
        code,
        0,
        "{}: lbsim {arguments}\n{stdout}{stderr}",
        path.display()
    );
    stdout
}

/// Asserts that `lbsim` accepts the arguments, without running the command.
fn assert_parses(path: &Path, arguments: &str) {
    // The parser only checks that inputs exist, so empty ones will do.
    let sandbox = Sandbox::with_files(&[]);
    for word in arguments.split_whitespace() {
        if word.starts_with("out/") {
            std::fs::create_dir_all(sandbox.path(word)).expect("a directory");
        } else if word.contains('.') && !word.contains('/') {
            sandbox.write(word, "");
        }
    }
    // An invalid argument is reported before the parser reaches `--help`.
    run(path, &sandbox, &format!("{arguments} --help"));
}

/// Follows the steps of one page in a new sandbox, and returns the number of commands.
fn follow(path: &Path, is_campaign: bool) -> usize {
    let page = std::fs::read_to_string(path).expect("a page");
    let sandbox = Sandbox::with_files(&[]);
    let mut commands = 0;
    for step in steps(&page) {
        match step {
            Step::Save { name, contents } => sandbox.write(name, contents),
            Step::Run { arguments, excerpt } => {
                commands += 1;
                assert_parses(path, arguments);
                let is_affordable = is_campaign || path.ends_with(FAST_PAGE);
                if let Some(excerpt) = excerpt.filter(|_| is_affordable) {
                    let context = format!("{}: lbsim {arguments}", path.display());
                    assert_excerpt(&run(path, &sandbox, arguments), excerpt, &context);
                } else if let Some(shortened) = shorten(arguments, &sandbox) {
                    run(path, &sandbox, &shortened);
                }
            }
        }
    }
    commands
}

/// A campaign also runs each command that has an excerpt in full, and compares its output.
#[test]
fn documented_commands_work() {
    let is_campaign = std::env::var_os("LBSIM_CAMPAIGN").is_some();
    let root = Path::new(ROOT);
    let mut paths = pages(&root.join("docs"));
    // The generated reference shows placeholders such as `<FILE>`, and has its own tests.
    paths.retain(|path| !path.starts_with(root.join("docs/reference")));
    paths.push(root.join("README.md"));
    let commands: usize = paths.par_iter().map(|path| follow(path, is_campaign)).sum();
    assert!(commands >= 60, "only {commands} commands were found");
}

#[test]
fn steps_are_found_in_code_blocks_and_tables() {
    let page = "```toml\n# a.toml\nseed = 1\n```\n\n```toml\n# Not a file.\n```\n\n\
                | Run | `lbsim list keys` | `cargo bench` |\n\n\
                ```console\n$ lbsim import a.cfg > b.toml  # comment\n\
                $ cargo run --release -- run b.toml\n```\n\n```text\nResult\n```\n";
    let run = |arguments, excerpt| Step::Run { arguments, excerpt };
    let expected = [
        Step::Save {
            name: "a.toml",
            contents: "# a.toml\nseed = 1\n",
        },
        run("list keys", None),
        run("import a.cfg", None),
        run("run b.toml", Some("Result\n")),
    ];
    assert_eq!(steps(page), expected);
}

#[test]
fn the_index_and_the_sidebar_list_every_page() {
    let docs = Path::new(ROOT).join("docs");
    for index in ["README.md", "SUMMARY.md"] {
        let text = std::fs::read_to_string(docs.join(index)).expect("an index");
        for page in pages(&docs)
            .iter()
            .filter(|page| page.parent() != Some(&docs))
        {
            let link = format!("]({})", page.strip_prefix(&docs).expect("a page").display());
            assert!(text.contains(&link), "docs/{index} lacks {link}");
        }
    }
}
