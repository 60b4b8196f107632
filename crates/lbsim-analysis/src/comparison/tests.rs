//! Tests each decision rule on invented metrics, just below and just above its threshold.

use std::sync::Arc;

use lbsim_runner::results::Results;
use sim_core::metrics::MetricId;

use super::fixtures::results_from_csv;
use super::*;

/// Builds results in which each of `rows` is repeated in three replications. Every difference
/// between two rows is therefore significant.
fn repeated(header: &str, rows: &[&str]) -> Results {
    let rows = rows.iter().map(|row| format!("{row}\n").repeat(3));
    results_from_csv(&format!("{header}\n{}", rows.collect::<Vec<_>>().concat()))
}

fn rank<'r>(results: &'r Results, by: &str, metric: MetricId) -> Comparison<'r> {
    let ranked_on = RankingMetric::new(metric.metric()).expect("the metric has a direction");
    compare(results, by, ranked_on).expect("the key varies")
}

fn rank_policies(results: &Results) -> Setting<'_> {
    rank(results, POLICY_KEY, MetricId::LatencyMsP99)
        .settings
        .remove(0)
}

fn names<'a>(alternatives: Vec<&'a Alternative<'_>>) -> Vec<&'a str> {
    alternatives
        .into_iter()
        .map(|alternative| &*alternative.name)
        .collect()
}

fn winner(setting: &Setting<'_>) -> Option<String> {
    let top = setting.ranked()[0];
    (top.standing == Standing::Best).then(|| top.name.clone())
}

/// Returns the winner between `fast`, with the given success rate in each replication and the given
/// latency, and `slow`, with a success rate of 99% and a latency of 1,000 ms.
fn winner_against_slow(success_rates: [f64; 3], p99_ms: f64) -> String {
    let fast = success_rates
        .map(|rate| format!("fast,{rate},{p99_ms}\n"))
        .concat();
    let slow = "slow,0.99,1000\n".repeat(3);
    let results = results_from_csv(&format!("policy,success_rate,latency_ms_p99\n{fast}{slow}"));
    winner(&rank_policies(&results)).expect("there is a winner")
}

#[test]
fn a_significant_loss_of_requests_counts_above_one_in_ten_thousand() {
    assert_eq!(winner_against_slow([0.989_91; 3], 500.0), "fast");
    assert_eq!(winner_against_slow([0.989_89; 3], 500.0), "slow");
}

/// `slow` fails 1% of its requests, so a mean loss of up to 0.05% is noise.
#[test]
fn an_uncertain_loss_counts_above_a_twentieth_of_the_best_error_rate() {
    assert_eq!(winner_against_slow([0.99, 0.99, 0.9886], 500.0), "fast");
    assert_eq!(winner_against_slow([0.99, 0.99, 0.9884], 500.0), "slow");
}

#[test]
fn a_minor_loss_is_outweighed_by_more_than_five_times_the_speed() {
    assert_eq!(winner_against_slow([0.985; 3], 199.0), "fast");
    assert_eq!(winner_against_slow([0.985; 3], 200.0), "slow");
}

#[test]
fn a_significant_loss_is_minor_below_one_percent() {
    assert_eq!(winner_against_slow([0.9801; 3], 10.0), "fast");
    assert_eq!(winner_against_slow([0.9799; 3], 10.0), "slow");
}

#[test]
fn an_uncertain_loss_is_minor_below_five_percent() {
    assert_eq!(winner_against_slow([0.99, 0.99, 0.843], 10.0), "fast");
    assert_eq!(winner_against_slow([0.99, 0.99, 0.837], 10.0), "slow");
}

#[test]
fn only_a_time_can_outweigh_a_minor_loss() {
    let results = repeated(
        "policy,success_rate,control_bytes_per_s",
        &["a,0.985,1", "b,0.99,1000"],
    );
    let comparison = rank(&results, POLICY_KEY, MetricId::ControlBytesPerS);
    assert_eq!(winner(&comparison.settings[0]).as_deref(), Some("b"));
}

#[test]
fn false_alarms_count_only_when_ranking_on_detection_time() {
    let results = repeated(
        "policy,success_rate,false_failures_total,detection_ms_mean,latency_ms_p99",
        &["jumpy,1,1,9,9", "steady,1,0,10,10"],
    );
    assert_eq!(winner(&rank_policies(&results)).as_deref(), Some("jumpy"));
    let comparison = rank(&results, POLICY_KEY, MetricId::DetectionMsMean);
    assert_eq!(winner(&comparison.settings[0]).as_deref(), Some("steady"));
    let jumpy = &comparison.settings[0].alternatives[0];
    assert_eq!(jumpy.standing, Standing::Costly);
    let expected = GuardrailViolation {
        guardrail: Guardrail::FalseAlarms,
        value: 1.0,
        best_value: 0.0,
        is_significant: true,
        is_minor: false,
    };
    assert_eq!(jumpy.violations, [expected]);
}

/// The overloaded policy has no steady state, so it cannot win on latency. It can still disqualify
/// the steady one.
#[test]
fn a_loss_against_an_unsteady_alternative_counts_above_one_percent() {
    for (success_rate, expected_winner, leader) in [
        (0.791, Some("steady"), "steady"),
        (0.789, None, "overloaded"),
    ] {
        let results = repeated(
            "policy,success_rate,latency_ms_p99,offered_load,arrived,ok",
            &[
                &format!("steady,{success_rate},9,,,"),
                "overloaded,0.8,1,2,10,8",
            ],
        );
        let setting = rank_policies(&results);
        assert_eq!(winner(&setting).as_deref(), expected_winner);
        assert_eq!(names(setting.leaders()), [leader]);
    }
}

/// Ranks alternatives on `metric`, given the values of their replications. Returns their standings,
/// and checks that the leaders and the grades agree with them.
fn standings(metric: MetricId, alternatives: &[&[f64]]) -> Vec<Standing> {
    let mut csv = vec![format!("policy,{}", metric.name())];
    for (name, values) in alternatives.iter().enumerate() {
        csv.extend(values.iter().map(|value| format!("{name},{value}")));
    }
    let results = results_from_csv(&csv.join("\n"));
    let setting = rank(&results, POLICY_KEY, metric).settings.remove(0);
    let leaders = names(setting.leaders());
    for (alternative, grade) in setting.graded() {
        let leads = matches!(alternative.standing, Standing::Best | Standing::Tied);
        assert_eq!(leaders.contains(&&*alternative.name), leads, "{csv:?}");
        assert_eq!(grade == Grade::Good, leads, "{csv:?}");
    }
    let alternatives = setting.alternatives.iter();
    alternatives
        .map(|alternative| alternative.standing)
        .collect()
}

/// With three replications, the values `m - d, m, m + d` give the interval `m ± 2.48 d`.
#[test]
fn a_tie_needs_the_whole_interval_within_five_percent() {
    for (values, expected) in [
        (&[100.0; 3][..], Standing::Tied),
        (&[104.9; 3], Standing::Tied),
        (&[105.1; 3], Standing::Worse),
        (&[99.4, 101.0, 102.6], Standing::Tied),
        (&[99.3, 101.0, 102.7], Standing::Uncertain),
        (&[110.0, 130.0, 150.0], Standing::Uncertain),
        (&[100.0], Standing::TooFewReplications),
        (&[900.0], Standing::TooFewReplications),
    ] {
        let actual = standings(MetricId::LatencyMsP99, &[&[100.0; 3], values]);
        assert_eq!(actual, [Standing::Best, expected], "{values:?}");
    }
}

#[test]
fn no_tie_has_a_worse_mean_than_an_alternative_that_loses() {
    let alternatives: [&[f64]; 3] = [&[100.0; 3], &[103.7, 104.0, 104.3], &[104.5; 3]];
    assert_eq!(
        standings(MetricId::LatencyMsP99, &alternatives),
        [Standing::Best, Standing::Worse, Standing::Worse]
    );
}

#[test]
fn the_margin_of_a_share_depends_on_what_it_lacks() {
    for (metric, best, other, expected) in [
        (MetricId::CacheHitRatio, 0.9, 0.896, Standing::Tied),
        (MetricId::CacheHitRatio, 0.9, 0.894, Standing::Worse),
        (MetricId::GoodputPerS, 100.0, 95.1, Standing::Tied),
        (MetricId::GoodputPerS, 100.0, 94.9, Standing::Worse),
        (MetricId::ErrorRate, 0.0, 0.0, Standing::Tied),
        (MetricId::ErrorRate, 0.0, 0.001, Standing::Worse),
    ] {
        let actual = standings(metric, &[&[best; 3], &[other; 3]]);
        assert_eq!(actual, [Standing::Best, expected], "{best} and {other}");
    }
}

#[test]
fn an_alternative_with_more_errors_is_not_tied() {
    let results = repeated(
        "policy,success_rate,latency_ms_p99",
        &["a,1,100", "same,0.99,100", "slower,0.99,101"],
    );
    assert_eq!(names(rank_policies(&results).leaders()), ["a"]);
}

#[test]
fn an_alternative_is_graded_bad_if_it_fails_half_a_percent_more_requests() {
    let results = repeated(
        "policy,success_rate,latency_ms_p99",
        &["lossy,0.9949,20", "slow,0.9951,30", "best,1,10"],
    );
    let setting = rank_policies(&results);
    let graded = setting.graded().into_iter();
    let grades: Vec<_> = graded
        .map(|(alternative, grade)| (&*alternative.name, grade))
        .collect();
    assert_eq!(
        grades,
        [
            ("best", Grade::Good),
            ("slow", Grade::Fair),
            ("lossy", Grade::Bad)
        ]
    );
}

#[test]
fn alternatives_are_ordered_by_wins_and_then_by_mean_rank() {
    let results = repeated(
        "n,policy,latency_ms_p99",
        &[
            "1,a,40", "1,b,20", "1,c,10", "1,d,30", "2,a,20", "2,b,10", "2,c,40", "2,d,30",
            "3,a,40", "3,b,20", "3,c,10", "3,d,30",
        ],
    );
    let comparison = rank(&results, POLICY_KEY, MetricId::LatencyMsP99);
    let wins = |name, settings| Wins { name, settings };
    assert_eq!(comparison.wins(), [wins("c", 2), wins("b", 1)]);
    assert_eq!(comparison.names_best_first(), ["c", "b", "d", "a"]);
}

/// Returns the steps that pass, or `None` if the alternatives form no capacity curve.
fn passing_steps(results: &Results) -> Option<String> {
    let comparison = rank(results, &results.axes[0], MetricId::LatencyMsP99);
    let curve = comparison.settings[0].capacity_curve()?;
    Some(names(curve.steps[..curve.passing].to_vec()).join(" "))
}

#[test]
fn a_step_passes_within_five_percent_of_the_easiest() {
    let results = repeated(
        "traffic,policy,latency_ms_p99",
        &["3x,a,105.1", "1x,a,100", "2x,a,104.9", "4x,a,100"],
    );
    assert_eq!(passing_steps(&results).as_deref(), Some("1x 2x"));
}

#[test]
fn a_step_that_violates_a_guardrail_does_not_pass() {
    let results = repeated(
        "traffic,policy,success_rate,latency_ms_p99",
        &["1x,a,1,100", "2x,a,0.99,100"],
    );
    assert_eq!(passing_steps(&results).as_deref(), Some("1x"));
}

#[test]
fn an_unhealthy_easiest_step_gives_a_curve_only_if_all_steps_are_unhealthy() {
    let header = "traffic,policy,arrived,ok,latency_ms_p99";
    let all_failing = repeated(header, &["1x,a,10,9,100", "2x,a,10,9,100"]);
    assert_eq!(passing_steps(&all_failing).as_deref(), Some(""));
    let harder_is_healthy = repeated(header, &["1x,a,10,9,100", "2x,a,10,10,100"]);
    assert_eq!(passing_steps(&harder_is_healthy), None);
}

#[test]
fn fleet_sizes_that_got_different_loads_form_no_curve() {
    let mut results = repeated(
        "servers.0.count,policy,latency_ms_p99",
        &["8,a,100", "4,a,100"],
    );
    results.inputs.scenario = format!("name = 'x'\n{}", results.points[0].scenario.to_toml());
    assert_eq!(passing_steps(&results).as_deref(), Some("8 4"));

    Arc::make_mut(&mut results.points[1].scenario).scale_load(0.5);
    assert_eq!(passing_steps(&results), None);
    let comparison = rank(&results, "servers.0.count", MetricId::LatencyMsP99);
    let base_rate = ArrivalRate {
        key: "workload.arrivals.poisson.rate".to_owned(),
        per_s: 50.0,
    };
    assert_eq!(comparison.rates_for_equal_load, Some(vec![base_rate]));
}

#[test]
fn the_default_key_is_the_policy_or_else_the_first_axis_that_varies() {
    for (rows, expected) in [
        (["1,1,a,9", "1,2,b,9"], POLICY_KEY),
        (["1,1,a,9", "1,2,a,9"], "y"),
        (["1,1,a,9", "2,2,a,9"], "x"),
        (["1,1,a,9", "1,1,a,9"], POLICY_KEY),
    ] {
        let results = repeated("x,y,policy,latency_ms_p99", &rows);
        assert_eq!(comparison_key(&results, None), Ok(expected));
    }
}

/// Returns the policy with the largest effect, its best and worst interval, and the intervals at
/// which it is last. `steady` has 100 ms at both intervals, and `varying` has the given latencies.
fn largest_effect([fresh_ms, stale_ms]: [f64; 2], success_rate: f64) -> Option<String> {
    let rows = [
        "1s,steady,1,100",
        &format!("1s,varying,{success_rate},{stale_ms}"),
        "10ms,steady,1,100",
        &format!("10ms,varying,1,{fresh_ms}"),
    ];
    let results = repeated("interval,policy,success_rate,latency_ms_p99", &rows);
    let comparison = rank(&results, POLICY_KEY, MetricId::LatencyMsP99);
    let effect = comparison.largest_effect()?;
    let (best, worst) = (effect.best.0, effect.worst.0);
    Some(format!(
        "{} {best}..{worst} {:?}",
        effect.name, effect.last_at
    ))
}

#[test]
fn an_effect_must_exceed_the_tie_margin_and_not_come_from_errors() {
    let effect = |latencies_ms| largest_effect(latencies_ms, 1.0);
    assert_eq!(effect([100.0, 104.9]), None);
    let is_last = r#"varying 10ms..1s ["1s"]"#;
    assert_eq!(effect([100.0, 105.1]).as_deref(), Some(is_last));
    let is_never_last = "varying 1s..10ms []";
    assert_eq!(effect([104.9, 50.0]).as_deref(), Some(is_never_last));
    assert_eq!(largest_effect([100.0, 50.0], 0.5), None);
}
