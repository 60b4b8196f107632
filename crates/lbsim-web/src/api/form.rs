//! `POST /new`: creates a scenario from the page's form, with the template of `lbsim new`.

use lbsim_import::{check_concurrency, utilization_from_percent};
use lbsim_render::format::number::{percentage, rate};
use lbsim_wizard::dependency::Dependency;
use lbsim_wizard::fleet::{Fleet, ServiceTime};
use serde::Deserialize;
use serde_json::{Value, json};
use sim_core::settings;

use super::{ApiError, parse_body};

/// The fields of the form, under their names in `page.html`. Hidden and empty fields are absent.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct FleetForm {
    policy: String,
    balancers: u32,
    servers: u32,
    /// Requests per second.
    rate: f64,
    service_time_ms: f64,
    service_time_p99_ms: Option<f64>,
    concurrency: Option<u32>,
    utilization_percent: Option<f64>,
    /// Present if the dependency is a database.
    dependency_cores: Option<u32>,
    /// Present if the dependency is a service.
    dependency_servers: Option<u32>,
    dependency_connections: Option<u32>,
    dependency_time_ms: Option<f64>,
    dependency_calls: Option<u32>,
    dependency_pool: Option<u32>,
}

/// The name of the scenario.
const NAME: &str = "my-setup";

fn milliseconds(ms: f64) -> settings::Value {
    format!("{ms}ms").into()
}

impl FleetForm {
    /// Replaces the example answers of `lbsim new` with the fields. It validates the scenario after
    /// each one, so that an error names the field that caused it.
    fn to_fleet(&self) -> Result<Fleet, ApiError> {
        let invalid = |field| move |error| ApiError::invalid_field(field, error);
        let check = |fleet: &Fleet, field| fleet.scenario(NAME).map(drop).map_err(invalid(field));
        let mut fleet = Fleet::example();
        self.policy.trim().clone_into(&mut fleet.policy);
        check(&fleet, "policy")?;
        fleet.balancers = self.balancers.into();
        check(&fleet, "balancers")?;
        fleet.servers = self.servers.into();
        check(&fleet, "servers")?;
        fleet.rate = format!("{}/s", self.rate).into();
        check(&fleet, "rate")?;

        let mean = milliseconds(self.service_time_ms);
        if let Some(p99) = self.service_time_p99_ms {
            let quantiles = [("mean", mean), ("p99", milliseconds(p99))];
            fleet.service_time = ServiceTime::Quantiles(settings::Value::table(quantiles));
            check(&fleet, "service_time_p99_ms")?;
        } else {
            fleet.service_time = ServiceTime::Mean(mean);
            check(&fleet, "service_time_ms")?;
        }
        if let Some(workers) = self.concurrency {
            fleet.workers = Some(check_concurrency(workers).map_err(invalid("concurrency"))?);
            check(&fleet, "concurrency")?;
        }
        if let Some(percent) = self.utilization_percent {
            const FIELD: &str = "utilization_percent";
            // The utilization alone is an answer, so the example's workers do not apply.
            fleet.workers = self.concurrency;
            fleet.utilization = Some(utilization_from_percent(percent).map_err(invalid(FIELD))?);
            check(&fleet, FIELD)?;
        }
        if let Some(time_ms) = self.dependency_time_ms {
            let connections = self.dependency_connections;
            let missing = || invalid("dependency_connections")("is missing".into());
            fleet.dependency = Some(self.dependency(time_ms, connections.ok_or_else(missing)?));
            check(&fleet, "dependency_time_ms")?;
        }
        Ok(fleet)
    }

    fn dependency(&self, time_ms: f64, connections: u32) -> Dependency {
        let name = match self.dependency_cores {
            Some(_) => "database",
            None => "service",
        };
        Dependency {
            name: name.to_owned(),
            servers: self.dependency_servers.map(Into::into),
            cores: self.dependency_cores.map(Into::into),
            connections: connections.into(),
            pool: self.dependency_pool.map(Into::into),
            time: milliseconds(time_ms),
            queries: self.dependency_calls.map(Into::into),
        }
    }
}

/// Creates a scenario from the fields of the form. An error names the field that caused it.
pub(super) fn create_scenario(body: &[u8]) -> Result<Value, ApiError> {
    let form: FleetForm = parse_body(body)?;
    let fleet = form.to_fleet()?;
    let scenario = fleet.scenario(NAME).map_err(ApiError::unprocessable)?;
    let file = fleet
        .to_toml(NAME, Some(form.rate))
        .map_err(ApiError::unprocessable)?;
    // The page shows the first paragraph of the file as its description.
    let capacity = scenario.capacity_per_s();
    let description = format!(
        "The servers have a capacity of {}. The traffic is {}, or {} of that.",
        rate(capacity),
        rate(form.rate),
        percentage(form.rate / capacity)
    );
    Ok(json!({ "toml": format!("# {description}\n\n{file}") }))
}
