//! `[[guessed]]`: values that nobody has stated. `lbsim import` writes them where files leave something open.

use std::fmt;

use super::Scenario;
use super::drill::as_written;
use crate::document::prelude::*;
use crate::document::toml_tree::Text as Layer;

settings! {
    pub struct Guess {
        /// A key whose value nobody has stated. Whoever sets it, in the file or by `--set`, settles it. No effect on results.
        "key" => key: String = "servers.0.capacity".to_owned(), Text("a key of the scenario"), "required";
        /// What it has as long as it is a guess.
        "value" => value: String = "16".to_owned(), as_written("any value"), "required";
        /// What is to be found out, and how to say it.
        "ask" => ask: String = "How busy are your servers?".to_owned(), Text("a question"), "required";
    }
}

impl fmt::Display for Guess {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "`{}` = {}", self.key, self.value)
    }
}

/// Leaves out what is settled: the key has another value, or one that is not from the file.
pub fn settle(root: &mut Node) {
    let is_guess = |row: &Node| {
        let (Some(key), Some(value)) = (row.get("key"), row.get("value")) else {
            return true;
        };
        let Value::Text(key) = &key.value else {
            return true;
        };
        root.at(key).is_some_and(|found| {
            found.place.text == Layer::File && found.value.to_string() == value.value.to_string()
        })
    };
    let Some(Value::List(rows)) = root.get("guessed").map(|rows| &rows.value) else {
        return;
    };
    let left = rows.iter().filter(|row| is_guess(row)).cloned().collect();
    root.entry_mut("guessed").expect("it is there").node.value = Value::List(left);
}

impl Scenario {
    /// Guesses on which it depends how busy the servers are, each question once. As long as there are any, nobody can tell how much
    /// more traffic they carry, or how many of them are enough.
    pub fn guesses_of_load(&self) -> Vec<&Guess> {
        let is_of_load = |guess: &&Guess| {
            ["servers.", "workload.arrivals"]
                .iter()
                .any(|part| guess.key.contains(part))
        };
        let mut found: Vec<&Guess> = self.guessed.iter().filter(is_of_load).collect();
        found.dedup_by(|a, b| a.ask == b.ask);
        found
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_guess_is_settled_by_whoever_sets_its_key() {
        let file = "name = 'x'\nduration = '1s'\nworkload.arrivals.poisson.rate = '60%'\n\
                    [[servers]]\ncapacity = 16\nservice.exponential.mean = '50ms'\n";
        let guess = |key: &str, value: &str| {
            format!("[[guessed]]\nkey = '{key}'\nvalue = {value}\nask = '{key}?'\n")
        };
        let guesses = [
            guess("servers.0.capacity", "16"),
            guess("servers.0.service.exponential.mean", "'50ms'"),
            guess("workload.arrivals.poisson.rate", "'60%'"),
        ];
        let text = file.to_owned() + &guesses.concat();
        let left = |text: &str, overrides: &[(&str, &str)]| {
            let own = overrides
                .iter()
                .map(|(key, value)| (key.to_string(), value.to_string()));
            let scenario = Scenario::parse(text, &own.collect::<Vec<_>>(), &|_| Err(String::new()));
            let scenario = scenario.expect("valid");
            scenario
                .guesses_of_load()
                .iter()
                .map(|guess| guess.key.clone())
                .collect::<Vec<_>>()
        };
        let [capacity, service, rate] = [
            "servers.0.capacity",
            "servers.0.service.exponential.mean",
            "workload.arrivals.poisson.rate",
        ];
        assert_eq!(left(&text, &[]), [capacity, service, rate]);
        assert_eq!(
            left(&text.replace("\ncapacity = 16", "\ncapacity = 8"), &[]),
            [service, rate]
        );
        // Who says the same value knows it.
        assert_eq!(left(&text, &[(capacity, "16"), (rate, "900/s")]), [service]);
        assert_eq!(
            left(
                &text,
                &[("servers.0.service", "{ constant = { mean = '9ms' } }")]
            ),
            [capacity, rate]
        );
    }
}
