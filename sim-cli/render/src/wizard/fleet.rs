//! The default form of `lbsim new`: a fleet of ordinary servers, with an optional dependency.

use lbsim_analysis::wizard::{LoadTooLight, concurrency_from_utilization, run_length};
use lbsim_import::ConcurrencyHint;
use sim_core::config::Scenario;

use super::{Form, dependency, fill_template, policy_name, toml_value};
use crate::format::facts::Facts;
use crate::format::number::{format_rounded_duration, percentage, rate};
use crate::format::style;

/// The questions about a fleet of ordinary servers.
pub const FORM: Form<7> = Form {
    name: "fleet",
    optional_keys: &["policy", "nodes.count"],
    generate: |name, inputs, rate| generate(name, Inputs::new(inputs), rate),
    describe: |scenario, _| describe(scenario),
};

/// The policies that the current one is compared with, unless they belong to the same proxy.
const COMPARED_POLICIES: [&str; 3] = [
    "nginx_round_robin",
    "haproxy_leastconn",
    "envoy_least_request",
];

/// The inputs to [`FORM`] by name.
#[derive(Clone, Copy)]
struct Inputs<'a> {
    policy: &'a str,
    balancers: &'a str,
    servers: &'a str,
    rate: &'a str,
    service_time: &'a str,
    /// A number of concurrent requests, or a utilization such as `55%`.
    concurrency: &'a str,
    dependency: &'a str,
}

impl<'a> Inputs<'a> {
    fn new(inputs: &'a [String; 7]) -> Self {
        let [
            policy,
            balancers,
            servers,
            rate,
            service_time,
            concurrency,
            dependency,
        ] = inputs;
        Self {
            policy,
            balancers,
            servers,
            rate,
            service_time,
            concurrency,
            dependency,
        }
    }
}

/// Describes the service time, the capacity and the utilization of a generated scenario.
fn describe(scenario: &Scenario) -> Facts {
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

/// Returns the concurrency of a server as text. If the user gave a utilization, derives it.
fn concurrency(name: &str, inputs: Inputs<'_>) -> Result<String, String> {
    let ConcurrencyHint::Utilization(utilization) = inputs.concurrency.parse()? else {
        return Ok(inputs.concurrency.to_owned());
    };
    if inputs.rate.contains('%') {
        return Err("a utilization needs an absolute request rate, such as 4200/s".to_owned());
    }
    // At a concurrency of 1, the offered load equals the number of requests in flight per server.
    let serial = Inputs {
        concurrency: "1",
        ..inputs
    };
    let scenario = super::parse_generated(&generate(name, serial, None)?)?;
    let in_flight = scenario.arrivals_per_s() / scenario.capacity_per_s();
    match concurrency_from_utilization(in_flight, utilization) {
        Ok(concurrency) => Ok(format!("{concurrency:.0}")),
        Err(LoadTooLight { in_flight }) => Err(format!(
            "the traffic is too low to explain this utilization, with only {in_flight:.2} requests in \
             flight per server; give the concurrency instead"
        )),
    }
}

/// Converts `60ms` to an exponential distribution, and `mean=60ms,p99=400ms` to quantiles.
fn service_time_toml(input: &str) -> String {
    let quantile = |part: &str| {
        let (name, time) = part.split_once('=')?;
        Some(format!("{} = {}", name.trim(), toml_value(time)))
    };
    match input.split(',').map(quantile).collect::<Option<Vec<_>>>() {
        Some(quantiles) => format!("quantiles = {{ {} }}", quantiles.join(", ")),
        None => format!("exponential = {{ mean = {} }}", toml_value(input)),
    }
}

fn generate(name: &str, inputs: Inputs<'_>, rate: Option<f64>) -> Result<String, String> {
    let concurrency = concurrency(name, inputs)?;
    let dependency = dependency::to_toml(inputs.dependency)?;
    let current = policy_name(inputs.policy);
    let proxy = |policy: &str| policy.split('_').next().map(str::to_owned);
    let others = COMPARED_POLICIES
        .into_iter()
        .filter(|other| proxy(other) != proxy(&current));
    let policies: Vec<&str> = std::iter::once(&*current).chain(others).collect();
    let values = [
        ("NAME", toml::Value::from(name).to_string()),
        ("DURATION", format!("\"{}s\"", run_length::duration_s(rate))),
        ("POLICIES", toml::Value::from(policies).to_string()),
        ("BALANCERS", toml_value(inputs.balancers)),
        ("SERVERS", toml_value(inputs.servers)),
        ("CONCURRENCY", toml_value(&concurrency)),
        ("SERVICE", service_time_toml(inputs.service_time)),
        ("RATE", toml_value(inputs.rate)),
        ("CALLS\n", dependency.calls),
        ("BEHIND\n", dependency.tables),
    ];
    Ok(fill_template(include_str!("fleet.toml"), &values))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_concurrency_is_derived_from_a_utilization() {
        let concurrency = |rate: &str, utilization: &str| {
            let inputs = ["istio", "3", "24", rate, "60ms", utilization, "none"];
            FORM.scenario("web", &inputs.map(str::to_owned))
                .map(|scenario| scenario.servers[0].concurrency)
        };
        // 1,500 req/s * 0.06 s / 24 servers / 0.55 = 6.8
        assert_eq!(concurrency("1500/s", "55%"), Ok(7));
        let too_light = concurrency("15/s", "55%").expect_err("0.04 requests are in flight");
        assert!(too_light.contains("too low"));
        let no_rate = concurrency("60%", "55%").expect_err("the rate is relative");
        assert!(no_rate.contains("absolute request rate"));
    }

    #[test]
    fn the_commented_out_fault_is_valid() {
        let file =
            (FORM.generate)("fleet", &FORM.examples(), None).expect("the examples are valid");
        let with_fault = file.replace("\n# ", "\n## ").replace("\n#", "\n");
        let scenario = Scenario::parse(&with_fault, &[], &|_| Err(String::new())).expect("valid");
        assert_eq!(scenario.faults.len(), 1);
    }
}
