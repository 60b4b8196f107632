//! Checks that no feature is missing from [`Scenario::stores_requests`].
//!
//! The tests of the reference engine check that too, but it lacks some features, such as closed-loop
//! clients. The cases of `behavior.toml` use those features.

use rayon::prelude::*;

use super::{behavior, is_complete, run};
use crate::config::Scenario;
use crate::engine::simulation::{Options, simulate};
use crate::util::time::seconds;

/// Cases with more requests are left out. They would take most of the time, and test magnitudes of
/// features that smaller cases use too.
const MAX_REQUESTS: f64 = 20_000.0;

#[test]
fn behavior_cases_have_the_same_results_if_all_requests_are_stored() {
    let mut scenarios = behavior::scenarios(if is_complete() { 1 } else { 5 });
    scenarios.retain(|scenario| {
        let requests = scenario.expected_per_s() * seconds(scenario.duration_ns);
        !scenario.stores_requests() && requests <= MAX_REQUESTS
    });
    assert!(scenarios.len() > 20, "only {} cases", scenarios.len());
    scenarios.par_iter().for_each(|scenario: &Scenario| {
        let options = Options {
            force_stored_requests: true,
            ..Options::default()
        };
        let stored = simulate(scenario, 0, options, &|_| {}).expect("no trace");
        assert!(run(scenario) == stored, "{}", scenario.to_toml());
    });
}
