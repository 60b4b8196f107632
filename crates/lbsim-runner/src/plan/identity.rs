//! Computes the IDs under which the results of runs are stored.
//!
//! An ID is a digest of the [`Scenario`], which holds only the settings that affect the results. A
//! stored result therefore stays valid when points are added to a sweep, and is no longer used once
//! its scenario changes.

use std::fmt;
use std::sync::LazyLock;

use serde::{Deserialize, Serialize};
use sim_core::config::{Arrivals, Scenario};

use crate::util::digest::{file_digest, value_digest};

/// The version of lbsim and a digest of the engine's source. It is part of every ID, so results of
/// different engines are never mixed.
pub const ENGINE: &str = concat!(env!("CARGO_PKG_VERSION"), " ", env!("LBSIM_ENGINE"));

/// The Git commit from which lbsim was built, or `None` if `LBSIM_COMMIT` was not set at build
/// time.
pub const COMMIT: Option<&str> = option_env!("LBSIM_COMMIT");

/// The digest of the running binary. [`ENGINE`] does not cover the code of a custom policy or an
/// extension, so only this digest detects a change to that code.
static BINARY_DIGEST: LazyLock<String> = LazyLock::new(|| {
    std::env::current_exe()
        .and_then(|path| file_digest(&path))
        .unwrap_or_default()
});

/// The build of lbsim that has simulated some results. The default is the running build.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Build {
    /// Its [`ENGINE`].
    pub engine: String,
    /// Its [`COMMIT`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub commit: Option<String>,
}

impl Default for Build {
    fn default() -> Self {
        Self {
            engine: ENGINE.to_owned(),
            commit: COMMIT.map(str::to_owned),
        }
    }
}

impl Build {
    /// Returns whether the build has the engine of the running program.
    pub fn is_current(&self) -> bool {
        self.engine == ENGINE
    }

    /// Returns the version, such as `0.2.0`.
    pub fn version(&self) -> &str {
        self.engine.split(' ').next().unwrap_or_default()
    }

    /// Returns a note that names both this build and the running one.
    pub fn contrast_with_current(&self) -> String {
        format!(
            "the results come from {self}, and this is {}",
            Self::default()
        )
    }
}

/// Starts with what `lbsim --version` prints. The values can come from a file, so control characters are escaped.
impl fmt::Display for Build {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "lbsim {}", self.engine.escape_debug())?;
        match &self.commit {
            Some(commit) => write!(f, " (commit {})", commit.escape_debug()),
            None => Ok(()),
        }
    }
}

/// Returns the ID under which the runs of `scenario` are stored. `trace` is the digest of the
/// scenario's trace file, or `None` if the scenario replays no trace.
pub fn scenario_id(scenario: &Scenario, trace: Option<&str>) -> String {
    scenario_id_under(ENGINE, scenario, trace)
}

/// Returns the [`scenario_id`] of the build with this `engine`, if that build has the same layout of a scenario.
pub(super) fn scenario_id_under(engine: &str, scenario: &Scenario, trace: Option<&str>) -> String {
    let binary = scenario
        .has_custom_code()
        .then(|| LazyLock::force(&BINARY_DIGEST));
    value_digest(&(engine, canonicalize(scenario), trace, binary))
}

/// Returns `scenario` with a fixed value for each setting that does not affect its results.
pub(crate) fn canonicalize(scenario: &Scenario) -> Scenario {
    let mut canonical = scenario.without_inert_settings();
    if let Arrivals::Trace(trace) = &mut canonical.workload.arrivals {
        // The content of the trace matters, but its path does not.
        "trace.csv".clone_into(&mut trace.file);
        trace.rate = None;
        trace.length_ns = None;
    }
    canonical
}

#[cfg(test)]
mod tests {

    use sim_core::model::distribution::ServiceDistribution;

    use super::*;
    use crate::fixtures;

    #[test]
    fn passing_health_checks_changes_the_id_only_if_checks_send_requests() {
        let id = |kind: &str, checks: &str| {
            let text = format!(
                "name = 'x'
                duration = '2s'
                policy.haproxy.health_checks.kind = '{kind}'
                servers = [{{ count = 5, concurrency = 4, service_time.exponential.mean = '10ms' }}]
                workload.arrivals.poisson.rate = '70%'
                faults = [{{ at = '1s', fail_fast = {{ servers = '0..1', checks = '{checks}' }} }}]"
            );
            scenario_id(
                &Scenario::parse(&text, &[], &|_| unreachable!()).expect("valid"),
                None,
            )
        };
        assert_eq!(id("connection", "pass"), id("connection", "fail"));
        assert_ne!(id("request", "pass"), id("request", "fail"));
    }

    #[test]
    fn an_id_depends_on_the_exact_values_of_the_scenario() {
        let scenario = fixtures::scenario(10, 2, "two_choices", 1_000);
        let id = scenario_id(&scenario, None);
        let changed = |change: fn(&mut Scenario)| {
            let mut scenario = scenario.clone();
            change(&mut scenario);
            scenario_id(&scenario, None)
        };
        assert_ne!(changed(|s| s.seed = 2), id);
        assert_ne!(changed(|s| s.policy = Scenario::default().policy), id);
        // The mean changes by less than a nanosecond.
        let service = |s: &mut Scenario| {
            s.servers[0].service_time = ServiceDistribution::Exponential {
                mean_ns: 10e6 + 0.25,
            };
        };
        assert_ne!(changed(service), id);
        assert_ne!(scenario_id(&scenario, Some("00")), id);
    }
}
