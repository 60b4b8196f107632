//! Multiplies the traffic of a document, as `--rate 2x` does. Defaults and validation depend on the
//! traffic, so the factor applies before the document is resolved.

use sim_core::settings::overrides::expand_index;
use sim_core::settings::{RawRate, Value, parse_rate};

use super::{Assignment, Document, assign};

/// The request rates and the numbers of closed-loop clients.
const TRAFFIC_KEYS: [&str; 7] = [
    "workload.arrivals.poisson.rate",
    "workload.arrivals.constant.rate",
    "workload.arrivals.ramp.from",
    "workload.arrivals.ramp.to",
    "workload.arrivals.diurnal.mean",
    "workload.arrivals.closed_loop.clients",
    "requests.N.closed_loop.clients",
];

impl Document {
    /// Returns the assignments that apply the document's traffic factor.
    pub fn scaled_traffic(&self) -> Vec<Assignment> {
        let Some(factor) = self.traffic_factor else {
            return Vec::new();
        };
        let root = self.root();
        let keys = TRAFFIC_KEYS.iter().flat_map(|key| expand_index(root, key));
        let scaled = keys.filter_map(|key| Some(assign(&key, multiply(root.at(&key)?, factor)?)));
        let speed = self.trace().map(|trace| trace.scale_rate * factor);
        let replay = speed.map(|speed| assign("workload.arrivals.trace.scale_rate", speed));
        scaled.chain(replay).collect()
    }
}

/// Multiplies a rate or a number of clients. Returns `None` for an invalid value, which validation reports.
fn multiply(value: &Value, factor: f64) -> Option<Value> {
    if let Value::Integer(Some(clients)) = *value {
        return Some(((clients as f64 * factor).round() as u32).into());
    }
    Some(match parse_rate(value.as_str()?).ok()? {
        RawRate::PerSecond(rate) => format!("{}/s", rate * factor).into(),
        RawRate::Percent(percent) => format!("{}%", percent * factor).into(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::study::Study;

    #[test]
    fn a_factor_gives_the_same_study_as_the_multiplied_values() {
        for (keys, value) in [
            ("poisson.rate = '#%'", 40),
            ("constant.rate = '#/s'", 90_000),
            ("ramp = { from = '#/s', to = '#%', over = '9s' }", 40),
            (
                "diurnal = { mean = '#%', amplitude = 0.5, period = '9s' }",
                40,
            ),
            (
                "closed_loop = { clients = #, think.constant.mean = '1s' }",
                40,
            ),
            ("trace = { file = 'f', length = '120s', scale_rate = # }", 2),
        ] {
            let resolve = |value: u32, factor| {
                let text = format!(
                    "workload.arrivals.{}\nfaults = [{{ at = '90s', crash = {{}} }}]\n\
                     servers = [{{ count = 500, concurrency = 8, service_time.constant.mean = '20ms' }}]",
                    keys.replace('#', &value.to_string())
                );
                let mut document = Document::parse(&text, &[]).expect("TOML");
                document.traffic_factor = factor;
                Study::resolve(&document, &|_| Err(String::new()), &[], &|_| None).expect(keys)
            };
            assert_eq!(resolve(value, Some(0.5)), resolve(value / 2, None));
        }
    }
}
