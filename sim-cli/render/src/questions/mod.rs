//! The questions of `lbsim new` and of the page, and the scenario files that their answers make.

mod behind;
pub mod llm; // servers of a language model
pub mod model; // what its config.json says // what servers wait for

use std::borrow::Cow;

use lbsim_import::Slots;
use serde::Deserialize;
use sim_core::config::{ConfigError, Scenario};
use sim_core::document::tables::built_in;

use crate::format::number::rounded;

/// A scenario file from a name, the answers, and the rate of requests [1/s] once it is known; or what is wrong.
type ToFile<const N: usize> = fn(&str, &[String; N], Option<f64>) -> Result<String, String>;

/// A question of `lbsim new`: an entry of `questions.toml`.
#[derive(Deserialize)]
pub struct Question {
    /// The command-line option that answers the question, such as `--servers`.
    pub option: String,
    /// A valid answer.
    pub example: String,
    /// The question as it is shown to the user.
    pub text: String,
}

/// Questions, and the file that their answers make.
pub struct Form<const N: usize> {
    /// The name of the form's tables in `questions.toml`.
    name: &'static str,
    /// The first may be left out where nobody is asked. These are their keys; their values are guesses then.
    pub may_miss: &'static [&'static str],
    pub file: ToFile<N>,
}

pub const FORM: Form<7> = Form {
    name: "fleet",
    may_miss: &["policy", "nodes.count"],
    file: scenario_file,
};

/// The page asks those after the first [`OF_TODAY`], and options may leave these out.
pub const OF_TODAY: usize = 2;
type Answers = [String; 7];
/// What today's policy is compared with.
const OTHERS: [&str; 3] = [
    "nginx_round_robin",
    "haproxy_leastconn",
    "envoy_least_request",
];

const TEMPLATE: &str = include_str!("new.toml");
/// Durations of a run [s]. The first with this many requests in five runs is taken: a thousand of them are above the p99. The
/// faults that the README injects need 30 s, and an outage of seconds must show.
const DURATIONS_S: [u32; 4] = [30, 60, 120, 300];
const REQUESTS_MIN: f64 = 1e5 / 5.0;

pub fn load(scenario: &Scenario) -> String {
    let (rate, capacity) = (scenario.arrivals_per_s(), scenario.capacity_per_s());
    let overload = if rate > capacity {
        ": too much for them"
    } else {
        ""
    };
    let calls = if scenario.behind.is_empty() {
        ""
    } else {
        " and its call"
    };
    format!(
        "servers that work {} on a request{calls}, on the mean; they can do {capacity:.0} requests/s, and get {:.1} % of that{overload}",
        rounded(scenario.service_ns_mean()),
        100.0 * rate / capacity
    )
}

/// The scenario file of the page's answers; an empty one is the example. Else the number of the answer that is wrong, and why.
pub fn fleet(given: &[String; 7 - OF_TODAY]) -> Result<String, (usize, String)> {
    let mut answers = FORM.examples();
    for (number, answer) in given
        .iter()
        .enumerate()
        .filter(|(_, answer)| !answer.trim().is_empty())
    {
        FORM.accept(&mut answers, OF_TODAY + number, answer)
            .map_err(|problem| (number, problem))?;
    }
    let whole = |scenario: Scenario| {
        let file = scenario_file("fleet", &answers, Some(scenario.arrivals_per_s()))?;
        // The first line is for those who have only the file.
        let (_, settings) = file.split_once('\n').expect("lines");
        Ok(format!("# These are {}.\n{settings}", load(&scenario)))
    };
    FORM.read("fleet", &answers)
        .and_then(whole)
        .map_err(|problem| (0, problem))
}

impl<const N: usize> Form<N> {
    /// Whether somebody has to answer it.
    pub fn needs(&self, number: usize) -> bool {
        number >= self.may_miss.len() && self.questions()[number].example != behind::NOTHING
    }

    /// The questions in the order in which they are asked.
    pub fn questions(&self) -> [Question; N] {
        let questions = built_in(include_str!("questions.toml"), self.name);
        questions
            .try_into()
            .ok()
            .expect("questions.toml has one entry per answer")
    }

    pub fn examples(&self) -> [String; N] {
        self.questions().map(|question| question.example)
    }

    /// Replaces an answer. It must be possible with the others.
    pub fn accept(
        &self,
        answers: &mut [String; N],
        number: usize,
        answer: &str,
    ) -> Result<(), String> {
        answer.trim().clone_into(&mut answers[number]);
        self.read("fleet", answers).map(drop)
    }

    /// The scenario, or its first error.
    pub fn read(&self, name: &str, answers: &[String; N]) -> Result<Scenario, String> {
        let no_files = |_: &str| Err("is no time; write 60ms, or mean=60ms,p99=400ms".to_owned());
        let file = (self.file)(name, answers, None)?;
        Scenario::parse(&file, &[], &no_files).map_err(|errors| {
            let ConfigError {
                problem, allowed, ..
            } = &errors[0];
            // An answer stands without the quotes that it has in a file.
            let allowed = allowed
                .as_ref()
                .map(|allowed| allowed.replace(" in quotes", "").replace('"', ""));
            let allowed = allowed.map(|allowed| format!("; allowed: {allowed}"));
            problem.clone() + &allowed.unwrap_or_default()
        })
    }
}

/// The answer about slots as a number: from how busy servers are it follows.
fn slot_count<'a>(name: &str, answers: &'a Answers) -> Result<Cow<'a, str>, String> {
    let [_, _, _, rate, _, given, _] = answers;
    let Slots::Busy(busy) = given.parse()? else {
        return Ok(given.into());
    };
    if rate.contains('%') {
        return Err("a rate is needed for that, such as 4200/s".to_owned());
    }
    let mut with_one = answers.clone();
    "1".clone_into(&mut with_one[5]);
    let one = FORM.read(name, &with_one)?;
    let inside = one.arrivals_per_s() / one.capacity_per_s();
    let found = inside / busy;
    if found < 0.5 {
        return Err(format!(
            "a server has only {inside:.2} requests inside on the mean: what else keeps it busy? Write its threads"
        ));
    }
    Ok(format!("{found:.0}").into())
}

/// Length of a run with this rate [requests/s].
fn duration_s(rate: f64) -> u32 {
    let [.., longest] = DURATIONS_S;
    let is_long = |duration_s: &u32| f64::from(*duration_s) * rate >= REQUESTS_MIN;
    DURATIONS_S.into_iter().find(is_long).unwrap_or(longest)
}

/// An answer in TOML. What is no number goes in quotes; whether it is possible is for the reader of scenarios to say.
pub fn value(text: &str) -> String {
    match text.trim() {
        number if number.parse::<f64>().is_ok() => number.to_owned(),
        text => toml::Value::from(text).to_string(),
    }
}

/// Puts values in the places of a template that have their names.
pub fn fill(template: &str, written: &[(&str, String)]) -> String {
    let fill = |text: String, (place, value): &(&str, String)| text.replacen(place, value, 1);
    let text = written.iter().fold(template.to_owned(), fill);
    text.lines().map(with_aligned_comment).collect()
}

fn scenario_file(name: &str, answers: &Answers, rate: Option<f64>) -> Result<String, String> {
    let duration_s = rate.map_or(DURATIONS_S[0], duration_s);
    let slots = slot_count(name, answers)?;
    let [policy, balancers, servers, requests, service, _, behind] = answers;
    let [calls, behind] = behind::settings(behind)?;
    let today = policy.to_lowercase().replace([' ', '-'], "_");
    let system = |name: &str| name.split('_').next().map(str::to_owned);
    let others = OTHERS
        .into_iter()
        .filter(|other| system(other) != system(&today));
    let policies: Vec<&str> = std::iter::once(&*today).chain(others).collect();
    let quantile = |part: &str| {
        let (name, time) = part.split_once('=')?;
        Some(format!("{} = {}", name.trim(), value(time)))
    };
    let quantiles: Option<Vec<String>> = service.split(',').map(quantile).collect();
    let service = quantiles.map_or_else(
        || format!("exponential = {{ mean = {} }}", value(service)),
        |quantiles| format!("quantiles = {{ {} }}", quantiles.join(", ")),
    );
    let written = [
        ("NAME", toml::Value::from(name).to_string()),
        ("DURATION", value(&format!("{duration_s}s"))),
        ("POLICIES", toml::Value::from(policies).to_string()),
        ("BALANCERS", value(balancers)),
        ("SERVERS", value(servers)),
        ("SLOTS", value(&slots)),
        ("SERVICE", service),
        ("RATE", value(requests)),
        ("CALLS\n", calls),
        ("BEHIND\n", behind),
    ];
    Ok(fill(TEMPLATE, &written))
}

fn with_aligned_comment(line: &str) -> String {
    match line.split_once(" # ") {
        Some((setting, comment)) => format!("{setting:<47} # {comment}\n"),
        None => format!("{line}\n"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// 1500 x 0.06 / 24 / 0.55
    #[test]
    fn slots_follow_from_how_busy_servers_are() {
        let slots = |rate: &str, busy: &str| {
            let answers = ["istio", "3", "24", rate, "60ms", busy, "nothing"].map(str::to_owned);
            FORM.read("web", &answers)
                .map(|scenario| scenario.servers[0].capacity)
        };
        assert_eq!(slots("1500/s", "55%"), Ok(7));
        assert!(
            slots("15/s", "55%")
                .expect_err("0.04 requests")
                .contains("what else")
        );
        assert!(
            slots("60%", "55%")
                .expect_err("no rate")
                .contains("a rate is needed")
        );
    }

    #[test]
    fn a_form_gives_the_same_file_and_names_the_wrong_answer() {
        let file = fleet(&["9", "100/s", "60ms", "", ""].map(str::to_owned)).expect("possible");
        let expected = ["nginx", "2", "9", "100/s", "60ms", "12", "nothing"].map(str::to_owned);
        let (about, settings) = file.split_once('\n').expect("lines");
        assert!(
            about.ends_with("they can do 1800 requests/s, and get 5.6 % of that."),
            "{about}"
        );
        assert!(
            scenario_file("fleet", &expected, Some(0.1))
                .expect("possible")
                .ends_with(settings)
        );
        let wrong = ["9", "100/s", "60", "2", ""].map(str::to_owned);
        assert_eq!(fleet(&wrong).map_err(|(number, _)| number), Err(2));
    }

    #[test]
    fn runs_are_long_enough_for_requests_and_faults() {
        for (rate, expected) in [(4_200.0, 30), (200.0, 120), (0.1, 300)] {
            assert_eq!(duration_s(rate), expected, "{rate}");
        }
    }

    #[test]
    fn the_fault_in_the_file_is_possible() {
        let file = scenario_file("fleet", &FORM.examples(), None).expect("possible");
        let with_fault = file
            .replace("\n#", "\n")
            .replace("\n A server", "\n# A server");
        let scenario = Scenario::parse(&with_fault, &[], &|_| Err(String::new())).expect("valid");
        assert_eq!(scenario.faults.len(), 1);
    }
}
