//! The numbers that a proxy accepts and a scenario does not, such as 1,000 retries.

/// The lowest and the highest value of each scenario key that a valid configuration can exceed.
/// `None` means that only the other bound can be exceeded.
const RANGES: [(&str, Option<u32>, Option<u32>); 10] = [
    ("workload.retries.max", None, Some(100)),
    ("workload.retries.concurrency.share", None, Some(100)),
    ("health_checks.fall", Some(1), None),
    ("health_checks.rise", Some(1), None),
    ("max_requests", Some(1), None),
    ("max_connections", Some(1), None),
    ("draws", Some(1), Some(1_000)),
    ("hash_balance_factor", Some(100), Some(100_000)),
    ("priorities.overprovisioning", Some(1), Some(100)),
    ("servers.weight", None, Some(1_000_000)),
];

/// Returns the bound of `key` that `value` exceeds, if there is one. `value` is in TOML syntax.
pub(super) fn exceeded_bound(key: &str, value: &str) -> Option<u32> {
    let (_, lowest, highest) = RANGES.iter().find(|(name, ..)| *name == key)?;
    let number: f64 = value.parse().ok()?;
    let lowest = lowest.filter(|lowest| number < f64::from(*lowest));
    lowest.or(highest.filter(|highest| number > f64::from(*highest)))
}

#[cfg(test)]
mod tests {
    use lbsim_runner::study::Study;

    use super::*;
    use crate::settings::{set, to_document};

    fn is_valid(key: &str, value: u32) -> bool {
        let mut settings = crate::proxy::default_scenario().settings;
        let policy = match key {
            "draws" => "haproxy_random",
            _ => "haproxy_consistent_hash",
        };
        let keys = toml::toml! { count = 10  exponent = 1.0 };
        set(&mut settings, "workload.keys.zipf", keys);
        set(
            &mut settings,
            &format!("policy.{policy}"),
            toml::Table::new(),
        );
        let key = match key.split_once('.') {
            Some(("servers", inner)) => format!("servers.0.{inner}"),
            Some(("priorities", _)) => key.to_owned(),
            _ => format!("policy.{policy}.{key}"),
        };
        let mut document = to_document(&settings);
        document.set([lbsim_runner::study::assign(key, value)]);
        Study::from_document(&document).is_ok()
    }

    #[test]
    fn the_bounds_are_those_of_a_scenario() {
        for (key, lowest, highest) in RANGES {
            let below = lowest.map(|bound| (bound, bound - 1));
            let above = highest.map(|bound| (bound, bound + 1));
            for (bound, beyond) in below.into_iter().chain(above) {
                assert!(is_valid(key, bound), "{key} = {bound}");
                assert!(!is_valid(key, beyond), "{key} = {beyond}");
                assert_eq!(exceeded_bound(key, &bound.to_string()), None);
                assert_eq!(exceeded_bound(key, &beyond.to_string()), Some(bound));
            }
        }
    }
}
