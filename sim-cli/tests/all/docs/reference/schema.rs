//! Checks the JSON Schema of scenario files with an independent validator.

use boon::{Compiler, Schemas};
use lbsim_runner::study::Study;
use lbsim_runner::util::files::{self, SCENARIOS};
use serde_json::Value;

use crate::support::repository::ROOT;
use crate::support::sandbox::lbsim;

/// Returns the output of `lbsim list schema`.
pub fn text() -> String {
    lbsim(ROOT, "list schema").1
}

/// Returns a function that validates the text of a scenario file against the schema.
fn validator() -> impl Fn(&str) -> Result<(), String> {
    const URL: &str = "file:///scenario.schema.json";
    let mut schemas = Schemas::new();
    let mut compiler = Compiler::new();
    let schema: Value = serde_json::from_str(&text()).expect("the schema is JSON");
    compiler
        .add_resource(URL, schema)
        .expect("the URL is valid");
    let index = compiler.compile(URL, &mut schemas);
    let index = index.unwrap_or_else(|error| panic!("{error:#}"));
    move |text| {
        let scenario: Value = toml::from_str(text).expect(text);
        let result = schemas.validate(&scenario, index);
        result.map_err(|error| format!("{error:#}"))
    }
}

/// Each example is also checked with every default written out, which covers many more keys.
#[test]
fn every_example_is_valid() {
    let validate = validator();
    for example in files::examples(SCENARIOS) {
        let study = Study::parse(example.text, &[], &|name| Err(name.to_owned()));
        assert_eq!(validate(example.text), Ok(()), "{}", example.name);
        for scenario in study.expect(example.name).scenarios {
            let text = &format!("name = 'x'\n{}", scenario.to_toml());
            assert_eq!(validate(text), Ok(()), "{}", example.name);
        }
    }
}

#[test]
fn short_forms_are_valid() {
    let validate = validator();
    for text in [
        "policy = ['haproxy', 'random']",
        "policy.mine = { of = 'two_choices', choices = 3 }",
        "policy.mine.lowest = 'active'",
        "policy.haproxy = { version = '3.3', health_checks.fall = 1, retries.max = 1 }",
        "clients.retries = { max = 1, on = ['lost'], budget = '10%', backoff.base = '1s' }",
        "policy.haproxy.clients.retries = 'off'",
        "heartbeat = 'off'",
        "policy = ['random', 'two_choices(choices=3)']",
        "servers = [{ service_time = '20ms' }]",
        "workload.arrivals.poisson.rate = 500",
        "faults = ['hang', { crash = {} }]",
        "slo = 'errors=1%'",
        "retries.max = 'off'",
        "on_no_server = 'queue'",
        "balancers = { count = { a = 1, b = 2 }, traffic = [1, 2, 0.5] }",
        "workload.arrivals.trace = { service_time = 6, key = 'off' }",
        "expect = { 'random.ok' = '> 1', export.error_rate = '< 10%' }",
        "faults = [{ add = { count = 1, service_time.constant.mean = '1ms' } }]",
    ] {
        assert_eq!(validate(text), Ok(()), "{text}");
    }
}

#[test]
fn misspelled_keys_and_wrong_values_are_invalid() {
    let validate = validator();
    for text in [
        "durtion = '1s'",
        "duration = 20",
        "servers = [{ concurency = 4 }]",
        "servers = [{ concurrency = 0 }]",
        "servers = [{ discipline = 'fifi' }]",
        "servers = [{ service_time.exponential.men = '1ms' }]",
        "heartbeat.intervall = '1s'",
        "network.return_latency.constant.men = '1ms'",
        "balancers.cont = 1",
        "clients.retries.backoff.bse = '1s'",
        "policy = 'round_robbin'",
        "policy.round_robbin = {}",
        "policy.two_choices.choice = 3",
        "policy.haproxy.health_checks.fal = 1",
        "slo.eror_rate = '<= 0.01'",
        "faults = [{ add.cont = 1 }]",
    ] {
        assert!(validate(text).is_err(), "{text}");
    }
}
