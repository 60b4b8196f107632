//! Compares lbsim with the recorded runs of real proxies.

use lbsim_validation::{error_handling, recorded_cells};

#[test]
fn latencies_match_real_proxies() {
    recorded_cells::check_latencies(None);
}

#[test]
fn failure_counts_match_real_proxies() {
    recorded_cells::check_failure_counts(None);
}

#[test]
fn failure_tests_match_real_proxies() {
    recorded_cells::check_failure_tests(None);
}

#[test]
fn retries_and_ejections_match_real_proxies() {
    error_handling::check_experiment(None, "error_handling");
}

#[test]
fn bad_urls_match_real_proxies() {
    error_handling::check_experiment(None, "bad_url");
}

#[test]
fn affinity_matches_real_proxies() {
    error_handling::check_experiment(None, "affinity");
}
