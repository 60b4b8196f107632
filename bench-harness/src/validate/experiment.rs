//! A scenario without its length, and a finished run of it.

use sim_core::base::time::Nanos;
use sim_core::config::Scenario;
use sim_core::model::result::{Bin, Outcome, RunResult};
use sim_core::report::MetricId;

/// The unit of time of the tables: one mean service [ns].
pub const SERVICE_NS: Nanos = 10_000_000;

/// Samples of a run, at most: the engine keeps a million.
const SAMPLES_MAX: u64 = 990_000;

/// `data/oracles/tables.toml` explains the fields. Times are in services.
#[derive(Clone, Debug)]
pub struct Experiment {
    /// The tables of the scenario file.
    pub body: String,
    pub quantum_ns: Nanos,
    pub warmup: f64,
    pub pilot: f64,
    pub is_scalable: bool,
    pub samples: u64,
    /// 0: as `samples` says.
    pub sample: f64,
    pub longest: f64,
    pub events: f64,
}

impl Experiment {
    /// The scenario that measures over `window` services.
    pub fn scenario(&self, name: &str, window: f64, seed: u64) -> Scenario {
        let quanta = |services: f64| {
            ((services * SERVICE_NS as f64 / self.quantum_ns as f64).ceil() as u64).max(1)
        };
        let all = quanta(self.warmup) + quanta(window);
        let sample = if self.sample > 0.0 {
            quanta(self.sample)
        } else {
            (quanta(window) / self.samples)
                .max(quanta(0.5))
                .max(all.div_ceil(SAMPLES_MAX))
        };
        // Whole samples, so that those of the warm-up can be left out.
        let warmup = quanta(self.warmup).next_multiple_of(sample);
        let duration = warmup + quanta(window).next_multiple_of(sample);
        let time = |quanta: u64| format!("\"{}ns\"", quanta * self.quantum_ns);
        let text = format!(
            "name = \"{}\"\nduration = {}\nwarmup = {}\ndrain = \"1h\"\nseed = {seed}\n\
             [engine]\nquantum = {}\nsample_interval = {}\n{}",
            name.replace(['=', '@'], "-"),
            time(duration),
            time(warmup),
            time(1),
            time(sample),
            self.body
        );
        Scenario::parse(&text, &[], &|file| Err(format!("no file `{file}` here")))
            .unwrap_or_else(|errors| panic!("{name} is no scenario: {errors:#?}\n{text}"))
    }
}

#[derive(Clone, Copy)]
pub struct RunView<'a> {
    pub scenario: &'a Scenario,
    pub result: &'a RunResult,
}

impl RunView<'_> {
    /// Delay to the server and back [services]; constant in all experiments.
    pub fn delay(&self) -> f64 {
        let network = &self.scenario.network;
        network.node_server.mean_ns() / SERVICE_NS as f64
            + network.server_node.mean_ns() / SERVICE_NS as f64
    }

    /// Length of the measurement window [services].
    pub fn window(&self) -> f64 {
        let window = self.scenario.window();
        (window.end - window.start) as f64 / SERVICE_NS as f64
    }

    /// A metric as users get it; NaN if it is unknown.
    pub fn metric(&self, id: MetricId) -> f64 {
        (id.metric().get)(self.scenario, self.result).unwrap_or(f64::NAN)
    }

    pub fn share(&self, outcome: Outcome) -> f64 {
        let counts = &self.result.measured;
        counts.of(outcome) as f64 / counts.arrived as f64
    }

    pub fn bins(&self) -> &[Bin] {
        let Scenario {
            warmup_ns,
            duration_ns,
            engine,
            ..
        } = self.scenario;
        let bin = |ns: Nanos| (ns / engine.sample_interval_ns) as usize;
        &self.result.series[bin(*warmup_ns)..bin(*duration_ns).min(self.result.series.len())]
    }

    pub fn sampled(&self, value: impl Fn(&Bin) -> f64) -> f64 {
        self.bins().iter().map(value).sum::<f64>() / self.bins().len() as f64
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::validate::table::cases;

    /// Whatever the warm-up: it and the window are whole samples, and not more than a run may have.
    #[test]
    fn a_run_has_whole_samples_and_not_too_many() {
        let case = cases(false, Some("mmc-c1-r0.5")).swap_remove(0);
        for (warmup, samples, window) in [(40.3, 20_000, 333.3), (2e5, 900_000, 9e5)] {
            let experiment = Experiment {
                warmup,
                samples,
                ..case.experiment.clone()
            };
            let scenario = experiment.scenario("a-b=1@c", window, 9);
            let sample_ns = scenario.engine.sample_interval_ns;
            let (warmup_ns, duration_ns) = (scenario.warmup_ns, scenario.duration_ns);
            assert_eq!((warmup_ns % sample_ns, duration_ns % sample_ns), (0, 0));
            assert!(warmup_ns as f64 >= warmup * SERVICE_NS as f64);
            assert!((duration_ns - warmup_ns) as f64 >= window * SERVICE_NS as f64);
            assert!(duration_ns / sample_ns <= 1_000_000);
        }
    }
}
