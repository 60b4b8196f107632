//! The questions of `lbsim new` and of the web page, and the scenario files made from the inputs.
//!
//! The answers are filled into a commented TOML template, and the scenario parser validates the
//! file as it will be written. To check one input, the skipped questions get their example inputs.

pub mod dependency;
mod dependency_kind;
pub mod fleet;
mod run_length;

use lbsim_render::format::facts::Facts;
use lbsim_render::format::style;
use lbsim_render::format::table::Table;
use lbsim_study::Study;
use serde::Deserialize;
use sim_core::UserError;
use sim_core::config::{ConfigError, Model};
use sim_core::settings::Value;
use sim_core::settings::tables::built_in;

/// The input that declines an optional feature, such as a dependency.
const NOTHING: &str = "none";

/// The column, counted from 0, at which trailing comments start in a generated file.
const COMMENT_COLUMN: usize = 48;

/// A question of `lbsim new`: an entry of `questions.toml`.
#[derive(Deserialize)]
pub struct Question {
    /// The command-line option for the question, such as `--servers`.
    pub option: String,
    /// A valid input.
    pub example: String,
    /// The prompt.
    pub text: String,
    /// Further explanation, which is shown above the prompt.
    pub help: Option<String>,
}

/// The number of questions.
pub const QUESTION_COUNT: usize = 7;

/// The input to each question, in the order of [`questions`].
pub type Inputs = [String; QUESTION_COUNT];

/// The scenario keys that the first questions set. These questions may be skipped, and their
/// example inputs are then recorded as assumptions.
pub const OPTIONAL_KEYS: [&str; 2] = ["policy", "nodes.count"];

/// Returns whether the question with this index needs an input.
pub fn is_required(index: usize) -> bool {
    index >= OPTIONAL_KEYS.len() && questions()[index].example != NOTHING
}

/// Returns the questions in the order in which they are asked.
pub fn questions() -> [Question; QUESTION_COUNT] {
    let questions = built_in(include_str!("questions.toml"), "question");
    questions
        .try_into()
        .ok()
        .expect("questions.toml has one entry per input")
}

/// Returns the example input of each question.
pub fn examples() -> Inputs {
    questions().map(|question| question.example)
}

/// Replaces the input at `index`, and checks that the inputs still give a valid scenario.
pub fn accept(inputs: &mut Inputs, index: usize, input: &str) -> Result<(), UserError> {
    input.trim().clone_into(&mut inputs[index]);
    scenario("fleet", inputs).map(drop)
}

/// Describes the file that was written to `path`, and suggests what to do with it.
pub fn summary(path: &str, scenario: &Model, inputs: &Inputs, assumed: &[usize]) -> String {
    let questions = questions();
    let assumed = assumed.iter().map(|index| {
        let Question { option, text, .. } = &questions[*index];
        format!(
            "{}: {} (set with {option})",
            text.to_lowercase(),
            inputs[*index]
        )
    });
    let facts = Facts::new()
        .row("Wrote", path)
        .append(fleet::describe(scenario))
        .rows("Assumed", assumed);
    let commands = [
        ("run", "compare load-balancing policies"),
        ("drill", "simulate failure tests and get a recommendation"),
        ("ui", "explore the scenario in the browser"),
        ("check", "show the full setup, including defaults"),
    ];
    let commands =
        commands.map(|(name, purpose)| [format!("lbsim {name} {path}"), purpose.to_owned()]);
    format!(
        "{facts}\n{}\n{}",
        style::heading("Next steps"),
        Table::new(["", ""]).indent(2).rows(commands),
    )
}

/// Generates and parses the scenario. The error describes the first problem.
pub fn scenario(name: &str, inputs: &Inputs) -> Result<Study, UserError> {
    parse_generated(&fleet::Fleet::parse(inputs)?.to_toml(name, None)?)
}

/// Parses a generated scenario file. The error describes the first problem.
fn parse_generated(file: &str) -> Result<Study, UserError> {
    // The parser takes a malformed service time for the name of a file.
    let no_files = |_: &str| Err("expected a time such as 60ms, or mean=60ms,p99=400ms".to_owned());
    Study::parse(file, &[], &no_files).map_err(|errors| {
        let ConfigError {
            problem, allowed, ..
        } = &errors[0];
        // Unlike values in a file, inputs are typed without quotes.
        let allowed = allowed
            .as_ref()
            .map(|allowed| allowed.replace(" in quotes", "").replace('"', ""));
        let allowed = allowed.map(|allowed| format!("; allowed: {allowed}"));
        UserError::new(problem.clone() + &allowed.unwrap_or_default())
    })
}

/// Converts an input such as `AWS ALB` to the name of a policy, `aws_alb`.
fn policy_name(input: &str) -> String {
    input.to_lowercase().replace([' ', '-'], "_")
}

/// Converts an input to a number if it is one, and otherwise to a string.
fn parse_value(input: &str) -> Value {
    let input = input.trim();
    match (input.parse(), input.parse()) {
        (Ok(integer), _) => Value::Integer(Some(integer)),
        (_, Ok(float)) => Value::Float(float),
        _ => input.into(),
    }
}

/// Replaces the first occurrence of each placeholder with its value, in the order given, and aligns
/// the trailing comments.
fn fill_template(template: &str, values: &[(&str, String)]) -> String {
    let mut text = template.to_owned();
    for (placeholder, value) in values {
        text = text.replacen(placeholder, value, 1);
    }
    text.lines().map(align_comment).collect()
}

fn align_comment(line: &str) -> String {
    match line.split_once(" # ") {
        Some((setting, comment)) => format!("{setting:<0$} # {comment}\n", COMMENT_COLUMN - 1),
        None => format!("{line}\n"),
    }
}
