//! Chooses a server model and a service time that fit a given request rate and utilization, for
//! imports without measured response times.

use std::str::FromStr;

use lbsim_runner::study::Study;
use sim_core::UserError;
use sim_core::settings::units::{RawRate, format_duration, parse_rate};
use sim_core::util::format::{format_rounded_duration, group_digits};
use toml::{Table, Value};

use crate::proxy::default_scenario;
use crate::server_model::{IMPLAUSIBLE_CPU, ServerModel, StatedLimits};
use crate::settings::{get, merge_into, nested, set, to_document};
use crate::{
    CAPACITY_KEY, DEFAULT_UTILIZATION, Diagnostic, ImportedScenario, LOGNORMAL_SERVICE_KEY,
    RATE_KEY, SERVICE_KEY, groups_in_use, server_groups, servers_in_use,
};

/// The key of a server group that holds its service time.
const SERVICE_TIME: &str = "service_time";
/// The service time that is assumed, in nanoseconds.
const DEFAULT_SERVICE_NS: f64 = 50e6;
/// An assumed service time keeps the workers at most this busy, relative to a stated CPU
/// utilization. They would otherwise lower the capacity because of a value that was not measured.
const MAX_RELATIVE_WORKER_LOAD: f64 = 0.5;

/// A request rate, in requests per second from all clients together.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Rate(pub f64);

impl FromStr for Rate {
    type Err = UserError;

    /// Parses `1200/s`, `50000/min`, or `1200`, which means per second.
    fn from_str(text: &str) -> Result<Self, UserError> {
        match parse_rate(text).or_else(|_| parse_rate(&format!("{text}/s"))) {
            Ok(RawRate::PerSecond(rate)) => Ok(Self(rate)),
            _ => Err("expected a rate such as 1200/s or 50000/min".into()),
        }
    }
}

/// The time that a server needs per request, as the user states it.
#[derive(Clone, Debug, PartialEq)]
pub struct StatedServiceTime {
    /// The value of the scenario key `servers.N.service_time`.
    distribution: Table,
    mean_ns: f64,
}

impl StatedServiceTime {
    /// Checks a value of `servers.N.service_time`, and computes its mean.
    pub fn new(distribution: &sim_core::settings::Value) -> Result<Self, UserError> {
        let distribution = Value::from(distribution).as_table().cloned();
        let distribution = distribution.unwrap_or_default();
        let mut settings = default_scenario().settings;
        for group in server_groups(&mut settings) {
            group.insert(SERVICE_TIME.to_owned(), distribution.clone().into());
        }
        let Ok(scenario) = Study::from_document(&to_document(&settings)) else {
            let message = "expected a mean such as 60ms, or two statistics such as \
                           mean=60ms,p99=300ms";
            return Err(UserError::new(message));
        };
        Ok(Self {
            distribution,
            mean_ns: scenario.servers[0].service_time.mean_ns(),
        })
    }
}

/// A server model that fits the known request rate and utilization.
#[derive(Clone, Copy, Debug)]
pub struct FittedServer {
    model: ServerModel,
    service_ns: f64,
}

/// Returns a server whose requests take `service_ns`. If no limit is stated, it has enough workers
/// that each is busy for at most `busy_ns` per arrival.
fn fit_to_service_time(stated: StatedLimits, service_ns: f64, busy_ns: f64) -> FittedServer {
    let mut model = ServerModel {
        workers: stated.workers,
        cpu: stated.cpu(service_ns),
        ..ServerModel::default()
    };
    if model == ServerModel::default() {
        let workers = (service_ns / busy_ns).ceil().clamp(1.0, u16::MAX.into());
        model = ServerModel::fifo(workers as u32);
    }
    FittedServer { model, service_ns }
}

impl ImportedScenario {
    /// Sets the request rate and marks it as known.
    pub(crate) fn set_rate(&mut self, Rate(rate): Rate) {
        let rate = format!("{rate:.4}");
        let rate = rate.trim_end_matches('0').trim_end_matches('.');
        set(&mut self.settings, RATE_KEY, format!("{rate}/s"));
        self.remove_assumption(RATE_KEY);
    }

    /// Returns the lowest value of `key` among the server groups that receive requests.
    fn lowest(&self, key: &str) -> Option<f64> {
        let values = groups_in_use(&self.settings).filter_map(|group| group.get(key));
        values
            .filter_map(Value::as_integer)
            .min()
            .map(|it| it as f64)
    }

    /// Returns a server with the stated CPU, or `None` if its utilization is unknown.
    fn fit_to_cpu(&self, stated: StatedLimits) -> Option<FittedServer> {
        let interval_ns = stated.cpu_interval_ns?;
        // A connection limit of the load balancer has the same effect as a limit on workers.
        let limits = [stated.workers.map(f64::from), self.lowest("limit")];
        let slots = limits.into_iter().flatten().fold(f64::INFINITY, f64::min);
        let cpu = stated.cpu(slots * interval_ns)?;
        let longest_ns = MAX_RELATIVE_WORKER_LOAD * slots * interval_ns;
        let model = ServerModel {
            workers: stated.workers,
            cpu: Some(cpu),
            ..ServerModel::default()
        };
        Some(FittedServer {
            model,
            service_ns: DEFAULT_SERVICE_NS.min(longest_ns).max(cpu.time_ns),
        })
    }

    /// Returns a server whose workers have at most `utilization` if it receives a request every
    /// `arrival_interval_ns`.
    fn fit_to_workers(
        &self,
        workers: Option<u32>,
        arrival_interval_ns: f64,
        utilization: f64,
    ) -> FittedServer {
        let busy_ns = utilization * arrival_interval_ns;
        let most = self.lowest("concurrency").unwrap_or(1.0);
        let assumed = (DEFAULT_SERVICE_NS / busy_ns).round().clamp(1.0, most);
        let workers = workers.unwrap_or(assumed as u32);
        FittedServer {
            model: ServerModel::fifo(workers),
            service_ns: DEFAULT_SERVICE_NS.min(f64::from(workers) * busy_ns),
        }
    }

    /// Gives all server groups the stated service time, and marks it as known.
    ///
    /// # Errors
    ///
    /// Fails if the files provide a service time, or if it is less than the CPU time per request.
    pub(crate) fn set_service_time(&mut self, stated: &StatedServiceTime) -> Result<(), UserError> {
        let keys = [SERVICE_KEY, LOGNORMAL_SERVICE_KEY];
        if !keys.iter().any(|key| self.is_assumed(key)) {
            let message = "--service-time conflicts with the response times in the logs or metrics";
            return Err(UserError::new(message).with_help("omit --service-time"));
        }
        let cpu = self.fitted.and_then(|fitted| fitted.model.cpu);
        if let Some(cpu) = cpu.filter(|cpu| cpu.time_ns.round() > stated.mean_ns.round()) {
            let message = format!(
                "--service-time is too short for this rate and utilization: {IMPLAUSIBLE_CPU} ({})",
                format_rounded_duration(cpu.time_ns)
            );
            let help = "check the values, or pass --concurrency instead of the utilization";
            return Err(UserError::new(message).with_help(help));
        }
        for group in server_groups(&mut self.settings) {
            group.insert(SERVICE_TIME.to_owned(), stated.distribution.clone().into());
        }
        self.assumptions.retain(|it| !keys.contains(&it.key));
        Ok(())
    }

    /// Adjusts the assumed server model and service time to `rate` and the stated limits. `target`
    /// is the target utilization of an autoscaler, if there is one. `earlier` is the result for
    /// another version of the configuration, which takes precedence.
    pub(crate) fn fit(
        &mut self,
        Rate(rate): Rate,
        stated: StatedLimits,
        service_time: Option<&StatedServiceTime>,
        earlier: Option<FittedServer>,
        target: Option<f64>,
    ) {
        let arrival_interval_ns = 1e9 * servers_in_use(&self.settings) as f64 / rate;
        let assumed_utilization = target.unwrap_or(1.0).min(DEFAULT_UTILIZATION);
        let busy_ns = assumed_utilization * arrival_interval_ns;
        let fitted = earlier
            .or_else(|| service_time.map(|it| fit_to_service_time(stated, it.mean_ns, busy_ns)))
            .or_else(|| self.fit_to_cpu(stated))
            .unwrap_or_else(|| {
                self.fit_to_workers(stated.workers, arrival_interval_ns, assumed_utilization)
            });
        let FittedServer { model, service_ns } = *self.fitted.insert(fitted);
        let service_us = (service_ns / 1e3).round().max(1.0) as u64;
        let service_time = format_duration(service_us.saturating_mul(1_000));
        for group in server_groups(&mut self.settings) {
            group.extend(model.settings(service_us as f64 * 1e3));
            merge_into(
                group,
                nested("service_time.exponential.mean", &*service_time),
            );
        }
        if model.cpu.is_some() {
            self.remove_assumption(CAPACITY_KEY);
        }
        self.notes.extend([
            Diagnostic::note(format!(
                "Load: {} req/s, with a service time of {}",
                group_digits(rate.round() as u64),
                format_rounded_duration(service_ns)
            )),
            Diagnostic::note(format!(
                "Each server has {}",
                model.describe(arrival_interval_ns, service_ns)
            )),
        ]);
        self.explain_cores(model, stated);
    }

    /// Returns the request rate if it is known and the service time is not.
    pub(crate) fn rate_without_service_time(&self) -> Option<Rate> {
        let rate = get(&self.settings, RATE_KEY)?.as_str()?.parse().ok();
        rate.filter(|_| self.is_assumed(SERVICE_KEY) && !self.is_assumed(RATE_KEY))
    }
}
