//! Ids of runs: digests of everything that results depend on, and of nothing else.
//!
//! So a run keeps its result when points are added to a sweep, and loses it when its scenario changes.

use std::io::{self, Read};
use std::path::Path;
use std::sync::LazyLock;

use sha2::{Digest as _, Sha256};
use sim_core::config::{Arrivals, DrillConfig, FaultKind, PolicyConfig, Scenario};
use sim_core::report::columns::METRICS;

use crate::files;

/// Version of the files of runs.
const SCHEMA: u32 = 6;

/// Results of different engines are not mixed: the version, and a digest of the code.
pub const ENGINE: &str = concat!(env!("CARGO_PKG_VERSION"), " ", env!("LBSIM_ENGINE"));

/// The revision that was built, where the build names it.
pub const COMMIT: &str = match option_env!("LBSIM_COMMIT") {
    Some(commit) => commit,
    None => "unknown",
};

/// Digest of this program: nothing else tells whether the code of a policy of its own has changed.
static PROGRAM: LazyLock<String> = LazyLock::new(|| {
    std::env::current_exe()
        .and_then(|path| digest_of(&path))
        .unwrap_or_default()
});

/// The first 128 bits of a SHA-256 digest, as 32 hexadecimal digits.
pub fn digest(bytes: &[u8]) -> String {
    digits(Sha256::new_with_prefix(bytes))
}

fn digits(digest: Sha256) -> String {
    let bytes = digest.finalize()[..16].try_into().expect("16 bytes");
    format!("{:032x}", u128::from_be_bytes(bytes))
}

/// The digest of a file that may be larger than memory.
pub fn digest_of(path: &Path) -> io::Result<String> {
    let mut file = files::open(path)?;
    let (mut digest, mut buffer) = (Sha256::new(), vec![0; 1 << 16]);
    loop {
        match file.read(&mut buffer)? {
            0 => return Ok(digits(digest)),
            length => digest.update(&buffer[..length]),
        }
    }
}

/// The id of a scenario with one policy; `trace` is the digest of its trace.
pub fn of_scenario(scenario: &Scenario, trace: Option<&str>) -> String {
    let mut canonical = scenario.clone();
    // The name, the number of replications and expectations change no run.
    "run".clone_into(&mut canonical.name);
    (canonical.replications, canonical.replications_max) = (1, 1);
    canonical.target.clear();
    canonical.expect.clear();
    canonical.objective.clear();
    canonical.drill = DrillConfig::default();
    canonical.guessed.clear();
    let checks = |policy| scenario.balancer(policy).health.health_checks;
    let asks = (0..scenario.policies.len())
        .filter_map(checks)
        .any(|checks| checks.are_requests());
    for fault in &mut canonical.faults {
        if let FaultKind::FailFast { passes_checks, .. } = &mut fault.kind {
            // Checks that only connect always pass.
            *passes_checks &= asks;
        }
    }
    if let Arrivals::Trace(trace) = &mut canonical.workload.arrivals {
        // Its content counts, not its path.
        "trace.csv".clone_into(&mut trace.file);
        trace.rate = None;
        if trace.states_tokens() {
            canonical.workload.tokens = None;
        }
    }
    let metrics: Vec<&str> = METRICS.iter().map(|metric| metric.name).collect();
    let is_custom = |policy: &PolicyConfig| matches!(policy.plain(), PolicyConfig::Custom(_));
    let program = scenario
        .policies
        .iter()
        .any(is_custom)
        .then(|| LazyLock::force(&PROGRAM));
    digest(format!("{SCHEMA} {ENGINE} {metrics:?} {canonical:?} {trace:?} {program:?}").as_bytes())
}

#[cfg(test)]
mod tests {
    use sim_core::config::PolicyConfig;
    use sim_core::model::distribution::ServiceDistribution;

    use super::*;
    use crate::fleet;

    #[test]
    fn a_digest_is_the_start_of_sha_256() {
        // `printf abc | sha256sum`
        assert_eq!(digest(b"abc"), "ba7816bf8f01cfea414140de5dae2223");
    }

    #[test]
    fn errors_that_checks_do_not_see_are_another_run_only_if_checks_ask() {
        let id = |kind: &str, checks: &str| {
            let text = format!(
                "name = 'x'
                duration = '2s'
                policy.haproxy.health_checks.kind = '{kind}'
                servers = [{{ count = 5, capacity = 4, service.exponential.mean = '10ms' }}]
                workload.arrivals.poisson.rate = '70%'
                faults = [{{ at = '1s', fail_fast = {{ servers = '0..1', checks = '{checks}' }} }}]"
            );
            of_scenario(
                &Scenario::parse(&text, &[], &|_| unreachable!()).expect("valid"),
                None,
            )
        };
        assert_eq!(id("connection", "pass"), id("connection", "fail"));
        assert_ne!(id("request", "pass"), id("request", "fail"));
    }

    #[test]
    fn an_id_depends_on_what_changes_results_and_on_nothing_else() {
        let scenario = fleet::scenario(10, 2, "two_choices", 1_000);
        let id = of_scenario(&scenario, None);
        let changed = |change: fn(&mut Scenario)| {
            let mut scenario = scenario.clone();
            change(&mut scenario);
            of_scenario(&scenario, None)
        };
        assert_eq!(changed(|s| s.name = "other".to_owned()), id);
        assert_eq!(changed(|s| s.replications = 9), id);
        assert_ne!(changed(|s| s.seed = 2), id);
        assert_ne!(
            changed(|s| s.policies.extend(PolicyConfig::named("lowest_latency"))),
            id
        );
        // Less than a nanosecond.
        let service = |s: &mut Scenario| {
            s.servers[0].service = ServiceDistribution::Exponential {
                mean_ns: 10e6 + 0.25,
            };
        };
        assert_ne!(changed(service), id);
        assert_ne!(of_scenario(&scenario, Some("00")), id);
    }
}
