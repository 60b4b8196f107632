//! Tests that options expand to the right keys.

use clap::Parser;
use sim_core::settings::TomlNode;

use super::*;

const ONE_GROUP: &str = "workload.arrivals.constant.rate = '70%'\n[[servers]]\ncount = 4\n";

#[derive(Parser)]
struct Command {
    #[command(flatten)]
    options: Options,
}

fn options(arguments: &str) -> Options {
    let words = ["lbsim"].into_iter().chain(arguments.split(' '));
    Command::try_parse_from(words).expect(arguments).options
}

fn overrides(arguments: &str, scenario: &str) -> Result<String, UserError> {
    let overrides = options(arguments).expand(&TomlNode::built_in(scenario))?;
    let texts = overrides
        .iter()
        .map(|it| format!("{}={}", it.key, it.value));
    Ok(texts.collect::<Vec<_>>().join(" "))
}

#[test]
fn another_algorithm_of_the_same_proxy_keeps_its_settings() {
    let scenario = format!("policy.nginx.max_fails = 7\n{ONE_GROUP}");
    for (names, count) in [("nginx,nginx_least_conn,envoy", 2), ("envoy", 0)] {
        let text = overrides(&format!("--policy {names}"), &scenario).expect(names);
        assert_eq!(text.matches("max_fails = 7").count(), count, "{text}");
    }
}

#[test]
fn every_shorthand_sets_declared_keys_of_the_built_in_scenario() {
    let scenario = ScenarioInput::built_in(&[]).settings().expect("valid");
    for option in &SHORTHANDS {
        for key in option.keys_in(&scenario).expect(option.flag) {
            assert!(lbsim_runner::study::is_declared(&key), "{key}");
        }
    }
}

/// If a user types the options that the screen names, the scenario must stay the same.
#[test]
fn the_assumed_options_describe_the_built_in_scenario() {
    let input = ScenarioInput::built_in(&[]);
    let assumed = describe_assumed(&input.settings().expect("valid"), &[]);
    let arguments = assumed.lines().next().expect("a line").replace('`', "");
    let overrides = options(&arguments).overrides(&input).expect(&arguments);
    assert_eq!(overrides.len(), 7, "{arguments}");
    assert_eq!(input.parse_settings(&overrides), input.parse_settings(&[]));
}

#[test]
fn a_changed_key_is_not_assumed() {
    let scenario = ScenarioInput::built_in(&[]).settings().expect("valid");
    for (key, text) in [
        ("servers", "--servers"),
        ("servers.0.service_time.exponential.mean", "--service-time"),
        ("policy", "--policy"),
        ("design", "broadcast"),
        ("heartbeat.fanout", "broadcast"),
    ] {
        assert!(describe_assumed(&scenario, &["seed"]).contains(text));
        assert!(!describe_assumed(&scenario, &[key]).contains(text), "{key}");
    }
}

#[test]
fn options_name_the_keys_that_the_scenario_has() {
    let two_groups = format!("{ONE_GROUP}[[servers]]\nspeed = 2\n");
    assert_eq!(
        overrides("--rate 600/min --concurrency 3 --policy a,b", &two_groups).as_deref(),
        Ok(
            "workload.arrivals.constant.rate=\"10/s\" servers.0.concurrency=3 \
                servers.1.concurrency=3 policy=[\"a\", \"b\"]"
        )
    );
}

#[test]
fn an_option_without_a_single_key_is_rejected() {
    for (arguments, scenario) in [
        ("--rate 5", "workload.arrivals.burst.rate = '1/s'"),
        ("--servers 5", "servers = [{}, {}]"),
        ("--servers 5", "servers = [{ count = { a = 1, b = 1 } }]"),
        ("--balancers 5", "nodes.count = { a = 1, b = 1 }"),
        ("--concurrency 5", "servers = [{ concurrency = 1 }, {}]"),
        ("--service-time 5ms", "workload.arrivals.trace.file = 'a'"),
        ("--service-time 5ms", "requests = [{ service_time = {} }]"),
    ] {
        let error = overrides(arguments, scenario).expect_err(scenario);
        assert!(error.message().contains("does not apply"), "{error}");
    }
}

#[test]
fn a_latency_limit_keeps_the_limit_on_errors() {
    let latency = "slo.latency_ms_p99=\"<= 500\"";
    assert_eq!(
        overrides("--slo p99=500ms", ONE_GROUP),
        Ok(format!("slo.error_rate=\"<= 0.01\" {latency}"))
    );
    let with_slo = format!("slo.error_rate = '<= 0.1%'\n{ONE_GROUP}");
    assert_eq!(
        overrides("--slo p99=500ms", &with_slo).as_deref(),
        Ok(latency)
    );
}

#[test]
fn an_slo_has_an_error_rate_and_latencies() {
    assert_eq!(
        overrides("--slo 49.9%,p99=0.5s", ONE_GROUP).as_deref(),
        Ok("slo.error_rate=\"<= 49.9%\" slo.latency_ms_p99=\"<= 500\"")
    );
    for invalid in [
        "50%", "-1%", "0.1", "500ms", "p100=1s", "p99=500", "1%,2%", "",
    ] {
        assert!(invalid.parse::<Slo>().is_err(), "{invalid}");
    }
}
