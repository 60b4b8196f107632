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

fn changes(arguments: &str, scenario: &str) -> Result<Changes, UserError> {
    options(arguments).changes(Some(&TomlNode::built_in(scenario)))
}

/// Lists the overrides in the order in which they apply. An axis is `POSITION:KEY=LABELS`, at the end.
fn overrides(arguments: &str, scenario: &str) -> Result<String, UserError> {
    let changes = changes(arguments, scenario)?;
    let fixed = changes
        .overrides()
        .into_iter()
        .map(|(key, value)| format!("{key}={value}"));
    let axes = changes.axes().into_iter().map(|axis| {
        let labels: Vec<&str> = axis.values.iter().map(|it| &*it.label).collect();
        format!("{}:{}={}", axis.position, axis.key, labels.join("|"))
    });
    Ok(fixed.chain(axes).collect::<Vec<_>>().join(" "))
}

fn assert_overrides(cases: &[(&str, &str)]) {
    for (arguments, expected) in cases {
        assert_eq!(
            overrides(arguments, ONE_GROUP).as_deref(),
            Ok(*expected),
            "{arguments}"
        );
    }
}

#[test]
fn the_later_value_of_an_option_or_a_key_wins() {
    assert_overrides(&[
        ("--servers 1,2 --servers 3", "servers.0.count=3"),
        ("--policy a(k=1) --policy b", "policy=\"b\""),
        (
            "--rate 2x --rate 5%",
            "workload.arrivals.constant.rate=\"5%\"",
        ),
        ("--set nodes.count=1,2 --balancers 3", "nodes.count=3"),
        ("--balancers 3 --set nodes.count=1,2", "0:nodes.count=1|2"),
        (
            "--heartbeat 1s,off --set heartbeat.interval=2s",
            "heartbeat.interval=2s",
        ),
        (
            "--set heartbeat.loss=1%,2% --heartbeat off",
            "heartbeat=\"off\"",
        ),
        (
            "--set seed=1 --balancers 1,2 --set a=1",
            "seed=1 a=1 1:nodes.count=1|2",
        ),
    ]);
}

#[test]
fn only_an_interval_turns_the_heartbeats_on_again() {
    for (key, is_valid) in [("loss=5%", false), ("interval=1s", true)] {
        let arguments = format!("--heartbeat off --set heartbeat.{key}");
        assert_eq!(changes(&arguments, ONE_GROUP).is_ok(), is_valid, "{key}");
    }
}

#[test]
fn a_setting_of_a_fault_or_a_policy_can_come_before_it() {
    assert_overrides(&[
        (
            "--set faults.0.at=4s --fault crash",
            "faults=[{crash = {}}] faults.0.at=4s",
        ),
        (
            "--set faults.0.at=4s --fault crash(at=5s)",
            "faults=[{at = \"5s\", crash = {}}]",
        ),
        ("--set policy.a.k=1 --policy a", "policy=\"a\" policy.a.k=1"),
        (
            "--set policy.a.k=1 --policy a(k=2)",
            "policy=\"a\" policy.a.k=2",
        ),
    ]);
}

#[test]
fn a_comma_compares_faults_and_a_repetition_combines_them() {
    assert_overrides(&[
        ("--fault none", "faults=[]"),
        (
            "--fault hang(for=1s,servers=3) --fault lie",
            "faults=[{for = \"1s\", crash = {mode = \"hang\", servers = 3}}, {lie = {}}]",
        ),
        ("--fault none,slow(a=1,b=2)", "0:faults=none|slow(a=1,b=2)"),
        ("--fault none,a --fault none,b", "0:faults=none|b|a|a+b"),
    ]);
}

#[test]
fn a_range_is_an_axis_unless_it_names_targets() {
    assert_overrides(&[
        ("--set fleet=0..2", "0:fleet=0|1|2"),
        ("--set fleet=7,", "0:fleet=7"),
        (
            "--set faults.0.crash.servers=0..2",
            "faults.0.crash.servers=0..2",
        ),
        ("--rate 1.5x", "0:traffic=1.5x"),
    ]);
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
    let scenario = input.settings().expect("valid");
    let arguments = describe_assumed(&scenario, &Changes::new(scenario.clone())).replace('`', "");
    let overrides = options(&arguments).overrides(&input).expect(&arguments);
    assert_eq!(overrides.len(), 8, "{arguments}");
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
        let assumed = |key| {
            let changes = options(&format!("--set {key}=1")).changes(Some(&scenario));
            describe_assumed(&scenario, &changes.expect(key))
        };
        assert!(assumed("seed").contains(text));
        assert!(!assumed(key).contains(text), "{key}");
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
