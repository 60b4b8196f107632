//! `lbsim new`: writes a commented scenario file from a few options or interactive answers.

use std::fs::{self, File};
use std::io::{self, BufRead, IsTerminal, Write as _};
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use lbsim_render::error::CliError;
use lbsim_render::wizard::fleet::{self, FORM};
use lbsim_render::wizard::{Form, Question, gpu_estimate, llm};
use sim_core::config::Scenario;
use sim_core::settings::tables::at;

use crate::terminal::print;

#[derive(clap::Args)]
pub struct NewArgs {
    /// The file to write
    #[arg(value_name = "FILE", default_value = "fleet.toml")]
    file: PathBuf,
    /// The proxy that you run now, to compare others with: haproxy, nginx, istio, or any of `lbsim
    /// list systems`
    #[arg(long, value_name = "NAME")]
    policy: Option<String>,
    /// Number of load balancers
    #[arg(long, value_name = "N")]
    balancers: Option<String>,
    /// Number of servers
    #[arg(long, value_name = "N")]
    servers: Option<String>,
    /// Total request rate of all clients: 4200/s
    #[arg(long, value_name = "RATE")]
    rate: Option<String>,
    /// Service time of a request: the mean, 60ms, or two of mean=60ms,p50=42ms,p99=300ms
    #[arg(long, value_name = "TIME")]
    service_time: Option<String>,
    /// Concurrency of a server (its threads or workers), or the utilization of the servers: 55%
    #[arg(long, value_name = "N")]
    concurrency: Option<String>,
    /// Mean CPU utilization of the servers, such as 45%. lbsim derives the concurrency from it
    #[arg(long, value_name = "PERCENT", conflicts_with = "concurrency")]
    utilization: Option<String>,
    /// A dependency that the servers call: postgres,cores=8,connections=100,pool=10,time=5ms. pool
    /// is the connections per server; queries=2 sets the queries per request
    #[arg(long, value_name = "DATABASE")]
    dependency: Option<String>,
    /// Describe LLM inference servers
    #[arg(long, conflicts_with_all = ["service_time", "concurrency", "utilization", "dependency"])]
    llm: bool,
    /// The model and its GPUs, "config.json on 2 h100", or measured values:
    /// prefill=15928/s,step=15.5ms,memory=320000
    #[arg(long, value_name = "MODEL")]
    model: Option<String>,
    /// Shared prompt prefixes: the number of documents and the tokens in each
    #[arg(long, value_name = "N x TOKENS")]
    shared: Option<String>,
    /// Number of tokens that are unique to each prompt
    #[arg(long, value_name = "TOKENS")]
    prompt: Option<String>,
    /// Number of tokens in a response
    #[arg(long, value_name = "TOKENS")]
    output: Option<String>,
    /// Multi-turn chats: the number of turns per chat and the time between them: "8 x 30s"
    #[arg(long, value_name = "N x TIME")]
    chat: Option<String>,
    /// Target for the time to first token
    #[arg(long, value_name = "TIME")]
    ttft: Option<String>,
    /// Replace the file if it exists
    #[arg(long)]
    force: bool,
}

/// Runs `lbsim new`.
pub fn new(args: &NewArgs) -> Result<ExitCode, CliError> {
    let NewArgs {
        policy,
        balancers,
        servers,
        rate,
        service_time,
        dependency,
        ..
    } = args;
    let NewArgs {
        model,
        shared,
        prompt,
        output,
        chat,
        ttft,
        ..
    } = args;
    let hint = if policy.is_none() {
        "; --policy says what you run today"
    } else {
        ""
    };
    if args.llm {
        let options = [
            policy, balancers, servers, rate, shared, prompt, output, chat, model, ttft,
        ];
        return write_scenario(&llm::FORM, args, options, hint, llm::describe_load);
    }
    if [model, shared, prompt, output, chat, ttft]
        .iter()
        .any(|option| option.is_some())
    {
        let problem = "--model, --shared, --prompt, --output, --chat and --ttft are for --llm";
        return Err(problem.to_owned().into());
    }
    let concurrency = &args.concurrency.clone().or(args.utilization.clone());
    let options = [
        policy,
        balancers,
        servers,
        rate,
        service_time,
        concurrency,
        dependency,
    ];
    write_scenario(&FORM, args, options, hint, fleet::describe_load)
}

/// Asks for the missing answers, writes the file, and prints the next steps.
///
/// `options` has the command-line value for each question of the form. `describe` summarizes the
/// scenario. `hint` follows the summary unless questions were asked.
fn write_scenario<const N: usize>(
    form: &Form<N>,
    args: &NewArgs,
    options: [&Option<String>; N],
    hint: &str,
    describe: fn(&Scenario) -> String,
) -> Result<ExitCode, CliError> {
    let (file, path) = (&args.file, args.file.display());
    if file.exists() && !args.force {
        let problem = "exists: name another file, or replace it with --force";
        return Err(format!("{path} {problem}").into());
    }
    let name = file.file_stem().unwrap_or_default().to_string_lossy();
    form.scenario(&name, &form.examples())?;
    let is_asked = (0..N).any(|number| form.is_required(number) && options[number].is_none());
    let terminal = (is_asked && io::stdin().is_terminal()).then(|| io::stdin().lock());
    let is_assumed = |number: usize| terminal.is_none() && options[number].is_none();
    let unanswered: Vec<usize> = (0..form.optional_keys.len())
        .filter(|number| is_assumed(*number))
        .collect();
    let answers = collect_answers(form, options, terminal)?;
    let scenario = form.scenario(&name, &answers)?;
    let text = (form.generate)(&name, &answers, Some(scenario.arrivals_per_s()))?;
    let text = text.clone() + &assumption_tables(form, &text, &unanswered);
    let open = || {
        if args.force {
            File::create(file)
        } else {
            File::create_new(file)
        }
    };
    let written = open().and_then(|mut file| file.write_all(text.as_bytes()));
    written.map_err(|error| format!("cannot write {path}: {error}"))?;
    // For LLM servers, repeat the comment that says where the performance numbers come from.
    let model = text
        .lines()
        .find_map(|line| line.strip_prefix("[[servers]]")?.split_once("# "));
    let model = model
        .filter(|_| args.llm)
        .map_or_else(String::new, |(_, source)| {
            format!("the servers: {source}\n")
        });
    print(&format!(
        "{path} is written: {}{}\n{model}{}\
         \x20 lbsim drill {path}    what breaks it, and which line helps\n\
         \x20 lbsim run {path}      which policy is best\n\
         \x20 lbsim ui {path}       see it, and break a server\n\
         \x20 lbsim check {path}    all that is assumed\n",
        describe(&scenario),
        if is_asked { "" } else { hint },
        sizing_hint(&scenario, &path.to_string())
    ))
}

/// Suggests the command that finds how many servers meet the latency goal. Returns an empty string
/// if the scenario has no goal.
fn sizing_hint(scenario: &Scenario, path: &str) -> String {
    if scenario.workload.goals.is_none() {
        return String::new();
    }
    let (servers, policy) = (scenario.server_count(), scenario.policies[0].name());
    let mut counts = [
        servers / 4,
        servers / 2,
        servers * 3 / 4,
        servers,
        servers * 3 / 2,
        servers * 2,
    ]
    .map(|count| count.max(1))
    .to_vec();
    counts.dedup();
    let counts: Vec<String> = counts.iter().map(u32::to_string).collect();
    format!(
        "\x20 lbsim compare {path} --by servers.0.count={} --metric goodput_per_s --set policy={policy}    how many servers keep the goal\n",
        counts.join(",")
    )
}

/// Returns the `[[assumptions]]` tables that mark the values of unanswered questions as assumptions.
fn assumption_tables<const N: usize>(form: &Form<N>, text: &str, unanswered: &[usize]) -> String {
    let settings: toml::Table = text.parse().expect("it was read");
    let row = |number: &usize| {
        let key = form.optional_keys[*number];
        let value = at(&settings, key).expect("each question has a key");
        let hint = toml::Value::from(&*form.questions()[*number].text);
        format!("\n[[assumptions]]\nkey = \"{key}\"\nvalue = {value}\nhint = {hint}\n")
    };
    let rows = unanswered.iter().map(row).collect::<String>();
    let comment = "\n# Nobody has said these. Who sets a key settles it.";
    if rows.is_empty() {
        rows
    } else {
        comment.to_owned() + &rows
    }
}

/// Returns the answer unchanged, unless it names a model's `config.json`. In that case it returns
/// the performance that is estimated from that file.
fn resolve_answer(option: &str, answer: &str) -> Result<String, String> {
    let (path, gpus) = answer
        .trim()
        .rsplit_once(" on ")
        .unwrap_or((answer.trim(), ""));
    if option != "--model" || Path::new(path).extension().is_none_or(|end| end != "json") {
        return Ok(answer.to_owned());
    }
    let config = fs::read_to_string(path).map_err(|error| format!("cannot be read: {error}"))?;
    gpu_estimate::estimate(&config, gpus)
}

/// Returns the answer to each question: from its option or else, if there is one, from the
/// terminal. Without a terminal, a missing required option is an error.
fn collect_answers<const N: usize>(
    form: &Form<N>,
    options: [&Option<String>; N],
    mut terminal: Option<impl BufRead>,
) -> Result<[String; N], String> {
    let (mut answers, mut missing) = (form.examples(), Vec::new());
    for (
        number,
        Question {
            option,
            example,
            text: question,
        },
    ) in form.questions().iter().enumerate()
    {
        let mut accept =
            |answer: &str| form.accept(&mut answers, number, &resolve_answer(option, answer)?);
        if let Some(answer) = options[number] {
            accept(answer).map_err(|problem| format!("{option} {answer}: {problem}"))?;
            continue;
        }
        let Some(terminal) = &mut terminal else {
            let quote = if example.contains(' ') { "'" } else { "" };
            let line = || {
                format!(
                    "\n  {:<30} {question}",
                    format!("{option} {quote}{example}{quote}")
                )
            };
            missing.extend(form.is_required(number).then(line));
            continue;
        };
        loop {
            let _ = write!(io::stderr(), "{question} [{example}] ");
            let mut answer = String::new();
            match terminal.read_line(&mut answer) {
                Ok(0) => return Err("no answer: nothing is written".to_owned()),
                Err(error) => return Err(error.to_string()),
                Ok(_) => {}
            }
            let answer = if answer.trim().is_empty() {
                example
            } else {
                &answer
            };
            match accept(answer) {
                Ok(()) => break,
                Err(problem) => drop(writeln!(io::stderr(), "  {problem}")),
            }
        }
    }
    if missing.is_empty() {
        Ok(answers)
    } else {
        Err(format!("options are missing, such as{}", missing.concat()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn answers_come_from_options_or_the_terminal_and_are_validated() {
        let none = None::<&[u8]>;
        let texts = |answers: [&str; 7]| answers.map(|text| Some(text.to_owned()));
        let options = texts([
            "Istio",
            "3",
            "9",
            "70%",
            "mean=60ms, p99=400ms",
            "2",
            "nothing",
        ]);
        let accepted = collect_answers(&FORM, options.each_ref(), none).expect("possible");
        let scenario = FORM.scenario("web", &accepted).expect("a scenario");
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
        let missing = collect_answers(&FORM, options.each_ref(), none).expect_err("none");
        assert!(
            missing.contains("--rate 4200/s") && missing.contains("--concurrency 12"),
            "{missing}"
        );
        let typed =
            "haproxy\n3\n100/min\n\nmany\n0\n3\npostgres\ndb cores=4,connections=9,time=5ms\n";
        let accepted =
            collect_answers(&FORM, options.each_ref(), Some(typed.as_bytes())).expect("possible");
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
        assert!(collect_answers(&FORM, options.each_ref(), Some(&typed.as_bytes()[..9])).is_err());
        let invalid = ["apache", "0", "0", "4200", "60", "1.5", "postgres"]
            .into_iter()
            .enumerate();
        for (option, invalid) in invalid.chain([
            (4, "p50=60"),
            (4, "p5ms"),
            (5, "101%"),
            (6, "cores=0,connections=0,time=5ms"),
        ]) {
            options = texts(["nginx", "2", "9", "10/s", "60ms", "2", "nothing"]);
            options[option] = Some(invalid.to_owned());
            let problem = collect_answers(&FORM, options.each_ref(), none).expect_err(invalid);
            assert!(
                problem.starts_with(&FORM.questions()[option].option),
                "{problem}"
            );
        }
    }
}
