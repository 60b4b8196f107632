//! The default form of `lbsim new`: a fleet of ordinary servers, with an optional dependency.

use lbsim_import::{CORES_HINT, ServerModel, StatedLimits, parse_concurrency, parse_utilization};
use lbsim_render::format::facts::Facts;
use lbsim_render::format::number::{format_rounded_duration, percentage, rate};
use lbsim_render::format::style;
use lbsim_study::Study;
use sim_core::UserError;
use sim_core::config::Model;
use sim_core::settings::Value;

use super::dependency::{Dependency, DependencyToml};
use super::run_length;
use super::{Inputs, fill_template, parse_generated, parse_value, policy_name};

/// The policies that the current one is compared with, unless they belong to the same proxy.
const COMPARED_POLICIES: [&str; 3] = [
    "nginx_round_robin",
    "haproxy_leastconn",
    "envoy_least_request",
];

/// The answers to the [questions](super::questions). The scenario parser validates the values.
#[derive(Clone, Debug)]
pub struct Fleet {
    /// The current load balancer, such as `nginx` or `AWS ALB`.
    pub policy: String,
    /// The number of load balancers.
    pub balancers: Value,
    /// The number of servers.
    pub servers: Value,
    /// The total request rate.
    pub rate: Value,
    /// The time per request.
    pub service_time: ServiceTime,
    /// The workers per server, if they are known.
    pub workers: Option<u32>,
    /// The CPU utilization as a fraction, if it is known.
    pub utilization: Option<f64>,
    /// The service that the servers call, if any.
    pub dependency: Option<Dependency>,
}

/// What the user knows about the time per request.
#[derive(Clone, Debug)]
pub enum ServiceTime {
    /// Only the mean. The distribution is then exponential.
    Mean(Value),
    /// A table of statistics, such as the mean and the p99.
    Quantiles(Value),
}

impl ServiceTime {
    /// Parses an input such as `60ms` or `mean=60ms,p99=400ms`.
    fn parse(input: &str) -> Self {
        let quantile = |part: &str| {
            let (name, time) = part.split_once('=')?;
            Some((name.trim().to_owned(), parse_value(time)))
        };
        match input.split(',').map(quantile).collect::<Option<Vec<_>>>() {
            Some(quantiles) => Self::Quantiles(Value::table(quantiles)),
            None => Self::Mean(parse_value(input)),
        }
    }
}

impl Fleet {
    /// Returns the example answers.
    pub fn example() -> Self {
        Self::parse(&super::examples()).expect("the examples are valid")
    }

    /// Parses the inputs to the questions. Fails if one of them is malformed.
    pub fn parse(inputs: &Inputs) -> Result<Self, UserError> {
        let [
            policy,
            balancers,
            servers,
            rate,
            service_time,
            limits,
            dependency,
        ] = inputs;
        let (mut workers, mut utilization) = (None, None);
        for part in limits.split(',') {
            let is_repeated = if part.contains('%') {
                utilization
                    .replace(parse_utilization(part.trim())?)
                    .is_some()
            } else {
                workers.replace(parse_concurrency(part)?).is_some()
            };
            if is_repeated {
                return Err(
                    "expected at most one number and one percentage, such as 12,55%".into(),
                );
            }
        }
        Ok(Self {
            policy: policy.clone(),
            balancers: parse_value(balancers),
            servers: parse_value(servers),
            rate: if rate.parse::<f64>().is_ok() {
                format!("{rate}/s").into()
            } else {
                parse_value(rate)
            },
            service_time: ServiceTime::parse(service_time),
            workers,
            utilization,
            dependency: Dependency::parse(dependency)?,
        })
    }

    /// Generates and parses the scenario. The error describes the first problem.
    pub fn scenario(&self, name: &str) -> Result<Study, UserError> {
        parse_generated(&self.to_toml(name, None)?)
    }

    /// Generates the scenario file. `rate` is the request rate per second, which decides the
    /// duration.
    pub fn to_toml(&self, name: &str, rate: Option<f64>) -> Result<String, UserError> {
        let server = server_settings(name, self)?;
        let (cpu, assumptions) = cpu_toml(&server);
        let dependency = match &self.dependency {
            Some(dependency) => dependency.to_toml()?,
            None => DependencyToml::default(),
        };
        let service_time = match &self.service_time {
            ServiceTime::Mean(mean) => format!("exponential = {{ mean = {mean} }}"),
            ServiceTime::Quantiles(quantiles) => format!("quantiles = {quantiles}"),
        };
        let current = policy_name(&self.policy);
        let proxy = |policy: &str| policy.split('_').next().map(str::to_owned);
        let others = COMPARED_POLICIES
            .into_iter()
            .filter(|other| proxy(other) != proxy(&current));
        let policies: Vec<&str> = std::iter::once(&*current).chain(others).collect();
        let values = [
            ("NAME", toml::Value::from(name).to_string()),
            ("DURATION", format!("\"{}s\"", run_length::duration_s(rate))),
            ("POLICIES", toml::Value::from(policies).to_string()),
            ("BALANCERS", self.balancers.to_string()),
            ("SERVERS", self.servers.to_string()),
            ("CONCURRENCY", server["concurrency"].to_string()),
            ("SERVICE", service_time),
            ("RATE", self.rate.to_string()),
            ("CPU\n", cpu),
            ("CALLS\n", dependency.calls),
            ("BEHIND\n", dependency.tables),
            ("ASSUMPTIONS\n", assumptions),
        ];
        Ok(fill_template(include_str!("fleet.toml"), &values))
    }
}

/// Describes the service time, the capacity and the utilization of a generated scenario.
pub(super) fn describe(scenario: &Model) -> Facts {
    let (arrivals, capacity) = (scenario.arrivals_per_s(), scenario.capacity_per_s());
    let calls = if scenario.dependencies.is_empty() {
        ""
    } else {
        ", including calls to the dependency"
    };
    let servers = format!(
        "{}, with a mean service time of {}{calls}",
        scenario.server_count(),
        format_rounded_duration(scenario.mean_service_ns())
    );
    let overload = if arrivals > capacity {
        style::warn(" (overloaded)")
    } else {
        String::new()
    };
    let load = format!(
        "{}, or {} utilization{overload}",
        rate(arrivals),
        percentage(arrivals / capacity)
    );
    Facts::new()
        .row("Servers", servers)
        .row("Capacity", rate(capacity))
        .row("Traffic", load)
}

/// Returns the `concurrency` of a server, and its `cores` and `cpu_time` if the user gave a CPU
/// utilization.
fn server_settings(name: &str, fleet: &Fleet) -> Result<toml::Table, UserError> {
    let mut model = ServerModel {
        workers: fleet.workers,
        ..ServerModel::default()
    };
    let Some(utilization) = fleet.utilization else {
        return Ok(model.settings(0.0));
    };
    if fleet.rate.as_str().is_some_and(|rate| rate.contains('%')) {
        return Err("a utilization needs an absolute request rate, such as 4200/s".into());
    }
    let without_cpu = Fleet {
        workers: Some(1),
        utilization: None,
        ..fleet.clone()
    };
    let scenario = without_cpu.scenario(name)?;
    let arrival_interval_ns = 1e9 * f64::from(scenario.server_count()) / scenario.arrivals_per_s();
    let stated = StatedLimits {
        cpu_interval_ns: Some(utilization * arrival_interval_ns),
        ..StatedLimits::default()
    };
    let service_ns = scenario.servers[0].service_time.mean_ns();
    model.cpu = stated.cpu(service_ns);
    if let Some(cpu) = model
        .cpu
        .filter(|cpu| cpu.time_ns.round() > service_ns.round())
    {
        return Err(format!(
            "the traffic is too low to explain this utilization: each request would use {} of CPU \
             time, which is more than its service time; give only the workers",
            format_rounded_duration(cpu.time_ns)
        )
        .into());
    }
    Ok(model.settings(service_ns))
}

/// Returns the lines that describe the CPU in `server`, and the table that lists its cores as an
/// assumption. Both are empty if it has no CPU.
fn cpu_toml(server: &toml::Table) -> (String, String) {
    let Some((cores, time)) = server.get("cores").zip(server.get("cpu_time")) else {
        return Default::default();
    };
    let hint = toml::Value::from(CORES_HINT);
    (
        format!(
            "cores = {cores}\ncpu_time = {time} # the part of the service time that needs a core\n"
        ),
        format!("\n[[assumptions]]\nkey = \"servers.0.cores\"\nvalue = {cores}\nhint = {hint}\n"),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_tighter_of_workers_and_cpu_decides_the_capacity() {
        let capacity = |rate: &str, limits: &str| {
            let inputs = ["istio", "3", "24", rate, "60ms", limits, "none"];
            crate::scenario("web", &inputs.map(str::to_owned))
                .map(|scenario| scenario.capacity_per_s().round() as u32)
        };
        // One worker on each server allows 400 req/s.
        assert_eq!(capacity("1500/s", "50%"), Ok(3_000));
        assert_eq!(capacity("1500/s", "12,50%"), Ok(3_000));
        assert_eq!(capacity("1500/s", "5, 50%"), Ok(2_000));
        assert_eq!(capacity("200/s", "50%"), Ok(400));
        let too_light = capacity("199/s", "50%").expect_err("the CPU time exceeds 60 ms");
        assert!(too_light.to_string().contains("too low"));
        let no_rate = capacity("60%", "55%").expect_err("the rate is relative");
        assert!(no_rate.to_string().contains("absolute request rate"));
        assert!(capacity("1500/s", "4,8").is_err());
    }

    #[test]
    fn the_commented_out_fault_is_valid() {
        let file = Fleet::parse(&crate::examples())
            .and_then(|fleet| fleet.to_toml("fleet", None))
            .expect("the examples are valid");
        let with_fault = file.replace("\n# ", "\n## ").replace("\n#", "\n");
        let scenario = Study::parse(&with_fault, &[], &|_| Err(String::new())).expect("valid");
        assert_eq!(scenario.faults.len(), 1);
    }
}
