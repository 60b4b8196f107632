//! `lbsim new`: writes a commented scenario file from a few options or interactive inputs.

use std::fs::File;
use std::io::{self, BufRead, IsTerminal, Write as _};
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use lbsim_import::{parse_concurrency, parse_utilization};
use lbsim_render::error::CliError;
use lbsim_render::format::facts::Facts;
use lbsim_render::format::table::Table;
use lbsim_render::format::{style, wrap};
use lbsim_runner::files::{self, SCENARIOS, SWEEPS};
use lbsim_study::Document;
use lbsim_wizard::fleet::Fleet;
use lbsim_wizard::{self as wizard, Inputs, OPTIONAL_KEYS, QUESTION_COUNT, Question};
use sim_core::UserError;

use crate::input::ScenarioInput;
use crate::terminal::{print, print_status};

/// The options that answer the questions.
const FLEET_OPTIONS: [&str; 8] = [
    "policy",
    "balancers",
    "servers",
    "rate",
    "service_time",
    "concurrency",
    "utilization",
    "dependency",
];

/// The arguments of `lbsim new`.
#[derive(clap::Args)]
pub struct NewArgs {
    /// The scenario file to write
    #[arg(value_name = "FILE", default_value = "fleet.toml")]
    file: PathBuf,
    /// Copy a scenario or a sweep from `lbsim list examples`
    #[arg(long, value_name = "EXAMPLE", conflicts_with_all = FLEET_OPTIONS)]
    from: Option<PathBuf>,
    /// Your current load balancer: haproxy, nginx, istio, or another from `lbsim list policies`
    #[arg(long, value_name = "NAME")]
    policy: Option<String>,
    /// Number of load balancers
    #[arg(long, value_name = "N")]
    balancers: Option<String>,
    /// Number of servers
    #[arg(long, value_name = "N")]
    servers: Option<String>,
    /// Total request rate, such as 4200/s
    #[arg(long, value_name = "RATE")]
    rate: Option<String>,
    /// Processing time per request, without queueing: the mean (60ms), or two statistics
    /// (mean=60ms,p99=300ms)
    #[arg(long, value_name = "TIME")]
    service_time: Option<String>,
    /// Workers or threads per server. Omit it for an event loop, such as Node.js
    #[arg(long, value_name = "N", value_parser = checked(parse_concurrency))]
    concurrency: Option<String>,
    /// Mean CPU utilization of the servers, such as 45%. With --concurrency, the tighter limit
    /// decides
    #[arg(long, value_name = "PERCENT", value_parser = checked(parse_utilization))]
    utilization: Option<String>,
    /// A database that the servers call, such as postgres,cores=8,connections=100,time=5ms, or a
    /// service, such as auth,servers=4,connections=12,time=20ms. Add pool=10 for the connections
    /// per calling server, and queries=2 for the calls per request
    #[arg(long, value_name = "SPEC")]
    dependency: Option<String>,
    /// Replace the file if it exists
    #[arg(long)]
    force: bool,
}

/// Returns a value parser that checks an argument with `parse` and keeps its text.
fn checked<T>(
    parse: fn(&str) -> Result<T, UserError>,
) -> impl Fn(&str) -> Result<String, UserError> + Clone {
    move |text| parse(text).map(|_| text.to_owned())
}

/// Runs `lbsim new`.
pub fn new(args: &NewArgs) -> Result<ExitCode, CliError> {
    check_is_new(&args.file, args.force)?;
    if let Some(example) = &args.from {
        return copy_example(example, args);
    }
    let NewArgs {
        policy,
        balancers,
        servers,
        rate,
        service_time,
        dependency,
        ..
    } = args;
    let limits = [args.concurrency.as_deref(), args.utilization.as_deref()];
    let limits: Vec<&str> = limits.into_iter().flatten().collect();
    let concurrency = &(!limits.is_empty()).then(|| limits.join(","));
    let options = [
        policy,
        balancers,
        servers,
        rate,
        service_time,
        concurrency,
        dependency,
    ];
    write_scenario(args, options)
}

/// Asks for the missing inputs, writes the file, and prints the next steps. `options` has the
/// command-line value for each question.
fn write_scenario(
    args: &NewArgs,
    options: [&Option<String>; QUESTION_COUNT],
) -> Result<ExitCode, CliError> {
    let (file, path) = (&args.file, args.file.display());
    let name = file.file_stem().unwrap_or_default().to_string_lossy();
    wizard::scenario(&name, &wizard::examples())?;
    let is_asked =
        (0..QUESTION_COUNT).any(|number| wizard::is_required(number) && options[number].is_none());
    let terminal = (is_asked && io::stdin().is_terminal()).then(|| io::stdin().lock());
    let is_assumed = |number: usize| terminal.is_none() && options[number].is_none();
    let skipped: Vec<usize> = (0..OPTIONAL_KEYS.len())
        .filter(|number| is_assumed(*number))
        .collect();
    let inputs = collect_inputs(options, terminal)?;
    let scenario = wizard::scenario(&name, &inputs)?;
    let text = scenario_text(&name, &inputs)?;
    let text = text.clone() + &assumption_tables(&text, &skipped);
    write_new(file, &text, args.force)?;
    print(&wizard::summary(
        &path.to_string(),
        &scenario,
        &inputs,
        &skipped,
    ))
}

/// Generates the scenario file for the answers to the questions.
pub fn scenario_text(name: &str, inputs: &Inputs) -> Result<String, UserError> {
    let rate = wizard::scenario(name, inputs)?.arrivals_per_s();
    Fleet::parse(inputs)?.to_toml(name, Some(rate))
}

/// Writes a copy of an example, and beside it the trace that it replays or its proxy configuration.
fn copy_example(example: &Path, args: &NewArgs) -> Result<ExitCode, CliError> {
    let input = ScenarioInput::find(example, &[SCENARIOS, SWEEPS], &[])?;
    if !files::is_embedded(&input.file) {
        let error = UserError::new(format!("{} is a file, not an example", example.display()));
        return Err(error
            .with_help("to create a scenario from a configuration or a log, use `lbsim import`")
            .into());
    }
    let document = Document::parse(&input.text, &[]).expect("an example is valid");
    let reference = |key| document.root().at(key)?.as_str();
    let (mut text, mut written, mut command) = (input.text.clone(), vec![args.file.clone()], "run");
    if let Some(base) = reference("base") {
        text = text.replace(
            base,
            &Path::new(base)
                .file_stem()
                .unwrap_or_default()
                .to_string_lossy(),
        );
        command = "sweep";
    }
    let mut copy_beside = |path: &str, contents: &str| {
        let name = Path::new(path).file_name().unwrap_or_default();
        let copy = args.file.with_file_name(name);
        check_is_new(&copy, args.force)?;
        write_new(&copy, contents, args.force)?;
        written.push(copy);
        Ok::<_, CliError>(name.to_string_lossy().into_owned())
    };
    if let Some(trace) = reference("workload.arrivals.trace.file") {
        let name = copy_beside(trace, &files::read(&input.file.with_file_name(trace))?)?;
        text = text.replace(trace, &name);
    }
    if let Some((path, configuration)) = files::sample_config(&input.file) {
        copy_beside(path, configuration)?;
    }
    write_new(&args.file, &text, args.force)?;
    let facts = Facts::new().rows("Wrote", written.iter().map(|path| path.display()));
    print(
        &facts
            .row("Next", format!("`lbsim {command} {}`", args.file.display()))
            .to_string(),
    )
}

fn check_is_new(file: &Path, may_replace: bool) -> Result<(), UserError> {
    if may_replace || !file.exists() {
        return Ok(());
    }
    let error =
        UserError::new(format!("{} already exists", file.display())).with_file(file.display());
    Err(error.with_help("choose another name, or replace the file with --force"))
}

fn write_new(path: &Path, text: &str, may_replace: bool) -> Result<(), String> {
    let file = if may_replace {
        File::create(path)
    } else {
        File::create_new(path)
    };
    let written = file.and_then(|mut file| file.write_all(text.as_bytes()));
    written.map_err(|error| format!("cannot write {}: {error}", path.display()))
}

/// Returns the `[[assumptions]]` tables that mark the values of skipped questions as assumptions.
fn assumption_tables(text: &str, skipped: &[usize]) -> String {
    let document = Document::parse(text, &[]).expect("it was read");
    let row = |number: &usize| {
        let key = OPTIONAL_KEYS[*number];
        let value = &document.get(key).expect("each question has a key").value;
        let hint = toml::Value::from(format!(
            "set this key, or pass {} to `lbsim new`",
            wizard::questions()[*number].option
        ));
        format!("\n[[assumptions]]\nkey = \"{key}\"\nvalue = {value}\nhint = {hint}\n")
    };
    let rows = skipped.iter().map(row).collect::<String>();
    let comment = "\n# Values that lbsim had to assume. An entry stops applying when you change its key above.";
    if rows.is_empty() {
        rows
    } else {
        comment.to_owned() + &rows
    }
}

/// Returns the value and the option to name if `input` is invalid. `--utilization` belongs to the
/// same question as `--concurrency`, and comes last in its input.
fn spelling<'a>(option: &'a str, input: &'a str) -> (&'a str, &'a str) {
    let last = input.rsplit(',').next().unwrap_or(input);
    match (option, parse_utilization(last)) {
        ("--concurrency", Ok(_)) => (last, "--utilization"),
        _ => (input, option),
    }
}

/// Returns the input to each question: from its option or else, if there is one, from the
/// terminal. Without a terminal, a missing required option is an error.
fn collect_inputs(
    options: [&Option<String>; QUESTION_COUNT],
    mut terminal: Option<impl BufRead>,
) -> Result<Inputs, UserError> {
    let (mut inputs, mut missing) = (wizard::examples(), Vec::new());
    for (
        number,
        Question {
            option,
            example,
            text: question,
            help,
        },
    ) in wizard::questions().iter().enumerate()
    {
        let mut accept = |input: &str| wizard::accept(&mut inputs, number, input);
        if let Some(input) = options[number] {
            accept(input).map_err(|problem| {
                let (value, option) = spelling(option, input);
                problem.context(format!("invalid value `{value}` for {option}"))
            })?;
            continue;
        }
        let Some(terminal) = &mut terminal else {
            let quote = if example.contains(' ') { "'" } else { "" };
            let line = || {
                [
                    format!("{option} {quote}{example}{quote}"),
                    question.clone(),
                ]
            };
            missing.extend(wizard::is_required(number).then(line));
            continue;
        };
        if let Some(help) = help {
            print_status(format_args!("\n{}", style::dim(wrap(help).trim_end())));
        }
        loop {
            let _ = write!(io::stderr(), "{question} [{example}]: ");
            let mut input = String::new();
            match terminal.read_line(&mut input) {
                Ok(0) => return Err("the input ended, so no file was written".into()),
                Err(error) => return Err(error.to_string().into()),
                Ok(_) => {}
            }
            let input = if input.trim().is_empty() {
                example
            } else {
                &input
            };
            match accept(input) {
                Ok(()) => break,
                Err(problem) => drop(writeln!(io::stderr(), "  {problem}")),
            }
        }
    }
    if missing.is_empty() {
        Ok(inputs)
    } else {
        let table = Table::new(["", ""]).indent(4).rows(missing);
        Err(
            UserError::new("required options are missing").with_help(format!(
                "run `lbsim new` in a terminal, or add them with your values:\n{table}"
            )),
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn inputs_come_from_options_or_the_terminal_and_are_validated() {
        let none = None::<&[u8]>;
        let texts = |inputs: [&str; 7]| inputs.map(|text| Some(text.to_owned()));
        let options = texts([
            "Istio",
            "3",
            "9",
            "70%",
            "mean=60ms, p99=400ms",
            "2",
            "none",
        ]);
        let accepted = collect_inputs(options.each_ref(), none).expect("possible");
        let scenario = wizard::scenario("web", &accepted).expect("a scenario");
        assert_eq!(
            (
                scenario.server_count(),
                scenario.slots(),
                scenario.nodes.count
            ),
            (9, 18, 3)
        );
        assert!((scenario.arrivals_per_s() / scenario.capacity_per_s() - 0.7).abs() < 1e-9);
        assert_eq!(
            (scenario.policies[0].name(), scenario.policies.len()),
            ("istio", 4)
        );

        let mut options = [None, None, Some("9".to_owned()), None, None, None, None];
        let missing = collect_inputs(options.each_ref(), none).expect_err("none");
        assert!(
            missing.to_string().contains("--rate 4200/s")
                && missing.to_string().contains("--concurrency 12"),
            "{missing}"
        );
        let typed =
            "haproxy\n3\n100/min\n\nmany\n0\n3\npostgres\ndb cores=4,connections=9,time=5ms\n";
        let accepted =
            collect_inputs(options.each_ref(), Some(typed.as_bytes())).expect("possible");
        assert_eq!(
            accepted,
            [
                "haproxy",
                "3",
                "9",
                "100/min",
                "60ms",
                "3",
                "db cores=4,connections=9,time=5ms"
            ]
        );
        assert!(collect_inputs(options.each_ref(), Some(&typed.as_bytes()[..9])).is_err());
        let invalid = ["apache", "0", "0", "fast", "60", "1.5", "postgres"]
            .into_iter()
            .enumerate();
        for (option, invalid) in invalid.chain([
            (4, "p50=60"),
            (4, "p5ms"),
            (5, "101%"),
            (6, "cores=0,connections=0,time=5ms"),
        ]) {
            options = texts(["nginx", "2", "9", "10/s", "60ms", "2", "none"]);
            options[option] = Some(invalid.to_owned());
            let problem = collect_inputs(options.each_ref(), none).expect_err(invalid);
            assert!(
                problem.to_string().contains(&format!("`{invalid}`")),
                "{problem}"
            );
        }
    }
}
