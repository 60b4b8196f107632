//! Generates small command lines, and checks properties that must hold for all of them.
//!
//! Each oracle gets [`CASES`] valid command lines, or [`CAMPAIGN_CASES`] with `LBSIM_CAMPAIGN`.
//! A failure lists its commands.
//! `LBSIM_CASE='detection 17'` repeats one oracle with one seed, and
//! `LBSIM_CASE=detection` runs only that oracle. The test is slow, so it also needs `-- --ignored`.

mod case;
mod causes;
mod designs;
mod draw;
mod inputs;
mod outputs;
mod verdicts;
mod why;

use std::env;
use std::panic::{self, AssertUnwindSafe};

use rayon::prelude::*;

use self::case::{Case, Failure, OracleResult};
use crate::support::scope::is_campaign;

/// The number of valid cases per oracle. All of them together take some seconds.
const CASES: usize = 4;
const CAMPAIGN_CASES: usize = 150;
/// An oracle fails if it needs more seeds than this per valid case, because it then tests too little.
const MAX_SEEDS_PER_CASE: usize = 6;

/// A property that must hold for every command line that it draws.
type Oracle = fn(&mut Case) -> OracleResult<()>;

/// Add new oracles at the end, because the position of an oracle is a part of its seeds.
const ORACLES: &[(&str, Oracle)] = &[
    ("conservation", outputs::conservation),
    ("point_equals_run", inputs::point_equals_run),
    ("outputs_agree", outputs::outputs_agree),
    ("file_equals_options", inputs::file_equals_options),
    ("detection", designs::detection),
    ("no_false_alarms", designs::no_false_alarms),
    ("blind_faults", designs::blind_faults),
    ("messages", designs::messages),
    ("longer_timeout", designs::longer_timeout),
    ("edge_cases", designs::edge_cases),
    ("duration_free", designs::duration_free),
    ("why_reproduces", why::why_reproduces),
    ("why_explains_the_worst", why::why_explains_the_worst),
    ("majority_fails", designs::majority_fails),
    ("set_is_not_dropped", inputs::set_is_not_dropped),
    ("automatic_duration", verdicts::automatic_duration),
    ("longer_fault", verdicts::longer_fault),
    ("harmless_fault", verdicts::harmless_fault),
    ("zero_means_met", verdicts::zero_means_met),
    ("values_are_stated", outputs::values_are_stated),
    ("unused_backup", verdicts::unused_backup),
    ("monitors_equal_registry", designs::monitors_equal_registry),
    ("few_refusals", designs::few_refusals),
    ("removal_after_crash", designs::removal_after_crash),
    ("restart_after_crash", designs::restart_after_crash),
    ("steady_control_traffic", designs::steady_control_traffic),
    ("supported_cause", causes::supported_cause),
];

#[test]
#[ignore = "slow"]
fn generated_commands_satisfy_the_oracles() {
    let indices = (0..ORACLES.len()).into_par_iter().with_max_len(1);
    let failures: Vec<String> = indices.flat_map_iter(list_failures).collect();
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

/// Runs the chosen cases of the oracle at `index`, and returns a message for each that fails.
fn list_failures(index: usize) -> Vec<String> {
    let (name, oracle) = ORACLES[index];
    let chosen = env::var("LBSIM_CASE").unwrap_or_default();
    let (chosen_name, chosen_seed) = chosen.split_once(' ').unwrap_or((&chosen, ""));
    if !name.contains(chosen_name) {
        return Vec::new();
    }

    let count = if is_campaign() { CAMPAIGN_CASES } else { CASES };
    let (seeds, mut remaining_cases) = match chosen_seed.parse() {
        Ok(seed) => (seed..seed + 1, 1),
        Err(_) => (0..count * MAX_SEEDS_PER_CASE, count),
    };

    let mut failures = Vec::new();
    for seed in seeds {
        let mut case = Case::new((index << 24 | seed) as u64);
        match check_case(oracle, &mut case) {
            Ok(()) => {}
            Err(Failure::Refused(_)) => continue,
            Err(Failure::Wrong(reason)) => {
                let commands = case.commands.join("\n  ");
                failures.push(format!("{name} {seed}: {reason}\n  {commands}"));
            }
        }

        remaining_cases -= 1;
        if remaining_cases == 0 {
            return failures;
        }
    }

    failures.push(format!("lbsim refuses too many commands of {name}"));
    failures
}

/// Runs `oracle` on `case`. A panic fails only that case, so that it cannot hide the failures of the others.
fn check_case(oracle: Oracle, case: &mut Case) -> OracleResult<()> {
    match panic::catch_unwind(AssertUnwindSafe(|| oracle(case))) {
        Ok(outcome) => outcome,
        Err(_) => Err(Failure::Wrong("the oracle panicked".to_owned())),
    }
}

#[test]
fn a_panic_of_an_oracle_fails_only_its_case() {
    let outcome = check_case(|_| panic!("a defect in the oracle"), &mut Case::new(0));
    assert!(matches!(outcome, Err(Failure::Wrong(_))));
}
