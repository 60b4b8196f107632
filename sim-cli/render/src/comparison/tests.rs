//! Comparisons of results written by hand.

use std::sync::Arc;

use serde_json::Value;
use sim_core::config::Scenario;
use sim_core::report::results::{Figures, Run};
use sim_core::report::{METRICS, Point, Results};

use super::{Comparison, Judge, compare, judge, judge_named, key};

/// Five replications of policies in two settings. `fast` is 10 ms below `slow` in each pair, though both vary by far more than
/// that. `twin` differs from `fast` by chance, in the first setting. `hasty` is faster, but answers fewer requests. `drowned`
/// has the lowest latency, but no steady state.
const RUNS: &str = include_str!("runs.csv");

/// A point of two metrics and more, for tests of what is made of results.
pub fn example(policy: &str, values: &[&str], runs: &[&[(&str, f64)]]) -> Point {
    let text = "name = 'example'\nduration = '1s'\nworkload.arrivals.poisson.rate = '50%'\n\
                servers = [{ capacity = 1, service.constant.mean = '10ms' }]";
    let scenario = Scenario::parse(text, &[], &|_| Err(String::new())).expect("valid");
    let run = |(replication, given): (u32, &&[(&str, f64)])| {
        let mut metrics = vec![None; METRICS.len()];
        for (name, value) in *given {
            metrics[METRICS
                .iter()
                .position(|metric| metric.name == *name)
                .expect(name)] = Some(*value);
        }
        let outcome = Ok(Figures {
            metrics,
            ..Figures::default()
        });
        Run {
            replication,
            outcome,
            details: None,
        }
    };
    Point {
        values: values.iter().map(|value| (*value).to_owned()).collect(),
        runs: (0..).zip(runs).map(run).collect(),
        ..Point::new(Arc::new(scenario), 0, policy.to_owned())
    }
}

/// The results in a table with axes, `policy`, and metrics. Runs without a success rate have failed.
fn results(table: &str) -> Results {
    let mut reader = csv::Reader::from_reader(table.as_bytes());
    let header: Vec<String> = reader
        .headers()
        .expect("a header")
        .iter()
        .map(str::to_owned)
        .collect();
    let policy = header
        .iter()
        .position(|name| name == "policy")
        .expect("policies");
    let axes = header[..policy].to_vec();
    let mut results = Results {
        axes,
        ..Results::default()
    };
    for row in reader.records() {
        let row = row.expect("a row");
        let values: Vec<&str> = (0..policy).map(|axis| &row[axis]).collect();
        let known = (policy + 1..row.len()).filter(|column| !row[*column].is_empty());
        let metrics: Vec<(&str, f64)> = known
            .map(|i| (&*header[i], row[i].parse().expect("a number")))
            .collect();
        let mut point = example(&row[policy], &values, &[&metrics]);
        if metrics.is_empty() {
            point.runs[0].outcome = Err("it failed".to_owned());
        }
        match results.points.last_mut() {
            Some(last) if last.policy == point.policy && last.values == point.values => {
                point.runs[0].replication = last.runs.len() as u32;
                last.runs.append(&mut point.runs);
            }
            _ => results.points.push(point),
        }
    }
    results
}

fn compared<'r>(results: &'r Results, by: Option<&str>, judges: &[Judge]) -> Vec<Comparison<'r>> {
    let by = key(results, by).expect("a key");
    judges
        .iter()
        .map(|judge| compare(results, by, *judge).expect("a comparison"))
        .collect()
}

#[test]
fn a_comparison_reads_like_this() {
    let results = results(RUNS);
    let text = compared(&results, None, &[judge(&[])])[0].text(usize::MAX, true);
    insta::assert_snapshot!("rankings", text);
    let text = compared(&results, Some("heartbeat.interval"), &[judge(&[])])[0].text(9, true);
    assert!(
        text.contains("policy = fast: exactly the same for heartbeat.interval = 20ms, 100ms"),
        "{text}"
    );
    assert!(key(&results, Some("gossip.fanout")).is_err());
}

#[test]
fn json_holds_the_same() {
    let results = results(RUNS);
    let judges = ["latency_ms_p99", "success_rate"]
        .map(|name| judge_named(name, &Scenario::default()).expect(name));
    let objects: Vec<Value> = compared(&results, None, &judges)
        .iter()
        .map(Comparison::json)
        .collect();
    let [latency, success] = [0, 1].map(|metric| &objects[metric]["settings"][0]);
    assert_eq!(latency["leaders"], serde_json::json!(["fast", "twin"]));
    let reduction = latency["alternatives"][0]["variance_reduction"].as_f64();
    assert!(reduction.is_some_and(|reduction| reduction > 1e4));
    // A success rate is meaningful without a steady state too.
    let detection = [latency, success].map(|setting| {
        let alternatives = setting["alternatives"].as_array().expect("a list");
        alternatives
            .iter()
            .map(|found| found["finding"].clone())
            .collect::<Vec<_>>()
    });
    assert_eq!(
        detection[0],
        ["worse", "best", "no_difference", "not_ranked", "costly"]
    );
    assert_eq!(detection[1][4], "worse");
    assert_eq!(success["leaders"].as_array().map(Vec::len), Some(4));
}

/// Goal: who pays with requests leads nowhere. Method: with one replication there are no intervals.
#[test]
fn an_alternative_that_answers_less_is_not_counted() {
    let results = results(
        "servers.0.backlog,policy,success_rate,latency_ms_p99\n0,a,0.29,20\n9,a,1,10\n0,b,1,10\n9,b,1,20\n",
    );
    let text = compared(&results, Some("servers.0.backlog"), &[judge(&[])])[0].text(0, false);
    let headline = "latency_ms_p99: servers.0.backlog = 9 is best in both settings, 0 in 1";
    assert!(text.starts_with(headline), "{text}");
}

/// Goal: in an overload too, the answer is who answers most. Method: latencies that are the better the more is refused.
#[test]
fn an_overload_has_an_answer() {
    let results = results(
        "policy,offered_load,arrived,ok,success_rate,latency_ms_p99\n\
         a,2,1000,80,0.08,100\nb,2,1000,784,0.784,300\nc,2,1000,785,0.785,301\n",
    );
    let text = compared(&results, None, &[judge(&[])])[0].text(0, false);
    let headline = "latency_ms_p99: b, c answer most requests; a answers 8 % instead of 78 % (uncertain); \
                    latency_ms_p99 cannot be compared: ";
    assert!(text.starts_with(headline), "{text}");
}

/// Goal: a slight loss does not outrank a far better time, a large one does; and what differs much is not "as fast".
/// Method: `a` answers 99.7 %; its three runs differ so much that no difference from it is significant.
#[test]
fn a_far_better_time_outranks_a_slight_loss() {
    const SLOW: [u32; 3] = [1_000, 9_000, 50_000];
    for (a, b, answered, expected) in [
        (
            SLOW,
            [900; 3],
            [0.997, 0.997, 0.991],
            "b is best, though b answers 99.50 % instead of 99.70 % (uncertain); a is probably slower (+",
        ),
        (
            SLOW,
            [900; 3],
            [0.997, 0.997, 0.1],
            "a is best; b is probably faster (-95.5 %), but answers",
        ),
        (
            SLOW,
            [900; 3],
            [0.97; 3],
            "a is best; b is probably faster (-95.5 %), but answers",
        ),
        (
            SLOW,
            [9_000; 3],
            [0.995; 3],
            "a is best; b is probably faster (-55.0 %), but answers",
        ),
        (
            [900; 3],
            SLOW,
            [0.995; 3],
            "a is best; b is probably slower (+2122.2 %), and answers",
        ),
        (
            SLOW,
            [19_000; 3],
            [0.995; 3],
            "a is best; b is as fast, but answers",
        ),
    ] {
        let a = a.map(|ms| format!("a,0.997,{ms}\n")).concat();
        let b = [0, 1, 2]
            .map(|run| format!("b,{},{}\n", answered[run], b[run]))
            .concat();
        let results = results(&format!("policy,success_rate,latency_ms_p99\n{a}{b}"));
        let comparison = &compared(&results, None, &[judge(&[])])[0];
        let text = comparison.text(0, false);
        assert!(
            text.starts_with(&format!("latency_ms_p99: {expected}")),
            "{text}"
        );
        let leaders = comparison.settings[0].leaders();
        assert!(
            leaders.len() == 1 && expected.starts_with(&leaders[0].name),
            "{text}"
        );
    }
}

/// Goal: where there is a goal, it answers "how many", whatever the metric. Method: a run of 1 s with 100 requests.
#[test]
fn a_goal_says_how_many() {
    for (key, values, expected) in [
        (
            "servers.0.count",
            [12, 8, 6, 4],
            "servers.0.count = 8 is enough while nothing fails: 163; 6, 4 miss the goal of 500 ms: with 6 it",
        ),
        (
            "requests.0.closed_loop.clients",
            [20, 50, 100, 200],
            "keeps the goal up to requests.0.closed_loop.clients = 50: 163; 100, 200 miss the goal of 500 ms",
        ),
        (
            "nodes.count",
            [1, 2, 3, 4],
            "; 3, 4 miss the goal of 500 ms",
        ),
    ] {
        let rows = values
            .iter()
            .zip(["100,36", "100,163", "90,1259", "50,3589"]);
        let rows = rows.map(|(value, figures)| format!("{value},a,100,100,{figures}\n"));
        let rows = rows.collect::<Vec<_>>().concat();
        let mut results = results(&format!(
            "{key},policy,arrived,ok,goodput_per_s,latency_ms_p99\n{rows}"
        ));
        for point in &mut results.points {
            let scenario = Arc::make_mut(&mut point.scenario);
            scenario.warmup_ns = 0;
            scenario
                .workload
                .goals
                .get_or_insert_default()
                .first_token_ns = Some(500_000_000);
        }
        let text = compared(&results, Some(key), &[judge(&[])])[0].text(0, false);
        assert!(text.contains(expected), "{text}");
        // The only one that keeps it is enough too.
        results.points.remove(0);
        let text = compared(&results, Some(key), &[judge(&[])])[0].text(0, false);
        assert!(text.contains(expected), "{text}");
    }
}
