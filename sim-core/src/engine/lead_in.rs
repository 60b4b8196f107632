//! Converts the output of a run from the engine's clock to the scenario's, and drops what belongs to the
//! [lead-in](crate::config::Scenario::lead_in_ns).
//!
//! The periods and the incident need no conversion, because their bins are on the scenario's clock. The counters
//! of the whole run include the lead-in, as they include the warm-up.

use crate::metrics::run_result::{Decision, Frame, LoggedRequest, RunResult};
use crate::params::RunParams;
use crate::util::time::Nanos;

/// Converts the times of `result`, except those of its frames, and drops the samples of the lead-in.
pub(super) fn convert_result(params: &RunParams, result: &mut RunResult) {
    let lead_in_ns = params.context.lead_in_ns;
    let sample_ns = params.sample_quanta * params.context.ticks.quantum_ns;
    let early_samples = lead_in_ns.div_ceil(sample_ns) as usize;
    result
        .series
        .drain(..early_samples.min(result.series.len()));

    result.end_ns = result.end_ns.saturating_sub(lead_in_ns);
    for event in &mut result.events {
        event.at_ns -= lead_in_ns;
    }
    for node in &mut result.nodes {
        for (_, at_ns) in &mut node.suspicions {
            *at_ns = at_ns.saturating_sub(lead_in_ns);
        }
        for (_, end_ns) in &mut node.detection.ejection_ends_ns {
            *end_ns = end_ns.saturating_sub(lead_in_ns);
        }
    }
}

/// Converts the times of `frame`. Returns `None` if the frame belongs to the lead-in.
pub(super) fn convert_frame(mut frame: Frame, lead_in_ns: Nanos) -> Option<Frame> {
    frame.start_ns = frame.start_ns.checked_sub(lead_in_ns)?;
    for message in &mut frame.cluster.messages {
        message.at_ns = message.at_ns.saturating_sub(lead_in_ns);
    }
    Some(frame)
}

/// Converts the times of `request`. Returns `None` if the request has arrived in the lead-in.
pub(super) fn convert_request(
    mut request: LoggedRequest,
    lead_in_ns: Nanos,
) -> Option<LoggedRequest> {
    request.arrived_ns = request.arrived_ns.checked_sub(lead_in_ns)?;
    request.end_ns -= lead_in_ns;
    if let Some(attempt) = &mut request.attempt {
        attempt.sent_ns -= lead_in_ns;
    }
    Some(request)
}

/// Converts the time of `decision`. Returns `None` if its attempt was sent in the lead-in.
pub(super) fn convert_decision(mut decision: Decision, lead_in_ns: Nanos) -> Option<Decision> {
    decision.attempt.sent_ns = decision.attempt.sent_ns.checked_sub(lead_in_ns)?;
    Some(decision)
}

#[cfg(test)]
mod tests {
    use crate::config::Scenario;
    use crate::engine::prelude::*;
    use crate::engine::simulation::Options;
    use crate::metrics::incident::run_with_baseline;
    use crate::metrics::run_result::{LoggedRequest, RunResult};
    use crate::tests::base_scenario_with;

    const LEAD_IN_NS: Nanos = 2 * SECOND;

    /// Returns a scenario with a lead-in, and the same run with that time added to its warm-up.
    fn scenarios() -> [Scenario; 2] {
        [(2, 1, 2, 4), (0, 3, 4, 6)].map(|(lead_in, warmup, at, duration)| {
            base_scenario_with(&format!(
                "lead_in = '{lead_in}s'\nwarmup = '{warmup}s'\nduration = '{duration}s'
                 outlier_detection = {{ base_time = '1s' }}
                 faults = [{{ at = '{at}s', for = '1s', crash = {{}} }}]"
            ))
        })
    }

    /// Returns the result of `scenario` with its baseline and frames, and the log of the run with the faults.
    fn record(scenario: &Scenario) -> (RunResult, Vec<LoggedRequest>) {
        let mut log = Vec::new();
        let result = run_with_baseline(scenario, |baseline| {
            let options = Options {
                baseline,
                frame_ns: Some(250 * MILLISECOND),
                cluster_frames: true,
                log: true,
                ..Options::default()
            };
            let mut simulation = Simulation::new(scenario, 0, options)?;
            while simulation.advance()? {}
            log = simulation.take_log();
            Ok::<_, crate::engine::simulation::RunError>(simulation.into_result())
        });
        (result.expect("no trace"), log)
    }

    #[test]
    fn a_lead_in_is_a_longer_warm_up_whose_times_start_later() {
        let [(actual, log), (later, later_log)] = scenarios().map(|it| record(&it));

        assert_eq!(
            (actual.measured, actual.total),
            (later.measured, later.total)
        );
        assert_eq!(actual.latency, later.latency);
        assert_eq!(actual.baseline_latency, later.baseline_latency);
        assert_eq!(actual.end_ns + LEAD_IN_NS, later.end_ns);
        assert_eq!(actual.series, later.series[20..]);
        assert_eq!(actual.events[1].at_ns, 3 * SECOND);
        assert_eq!(actual.periods[1].start_ns, 2 * SECOND);
        assert_eq!(actual.periods[1].failed, later.periods[1].failed);

        let [ends_ns, later_ends_ns] =
            [&actual, &later].map(|it| &it.nodes[0].detection.ejection_ends_ns);
        assert_eq!(ends_ns[0].1 + LEAD_IN_NS, later_ends_ns[0].1);

        let [incident, later_incident] =
            [&actual, &later].map(|it| it.incident.as_ref().expect("a crash"));
        assert_eq!(incident.outages_ns[0].start / SECOND, 2);
        assert_eq!(incident.downtime_ns(), later_incident.downtime_ns());
        assert_eq!(incident.timeline.errors, later_incident.timeline.errors);
        // 2,800 req/s arrive in the last third of 2 s.
        assert!((1_750..1_990).contains(&incident.before.count));

        assert_eq!(actual.frames.len(), 16);
        let (frame, later_frame) = (&actual.frames[1], &later.frames[9]);
        assert_eq!(frame.start_ns, 250 * MILLISECOND);
        assert_eq!(frame.servers, later_frame.servers);
        assert_eq!(
            frame.cluster.messages[0].at_ns + LEAD_IN_NS,
            later_frame.cluster.messages[0].at_ns
        );

        let times_from = |log: &[LoggedRequest], start_ns: Nanos| -> Vec<_> {
            let requests = log.iter().filter(|it| it.arrived_ns >= start_ns);
            let times_ns = |it: &LoggedRequest| {
                let sent_ns = it.attempt.expect("a server").sent_ns;
                [it.arrived_ns, sent_ns, it.end_ns].map(|ns| ns - start_ns)
            };
            requests.map(times_ns).collect()
        };
        assert_eq!(times_from(&log, 0), times_from(&later_log, LEAD_IN_NS));
    }

    #[test]
    fn samples_and_frames_start_at_time_0_after_any_lead_in() {
        let scenario = base_scenario_with(
            "lead_in = '1030200us'\nworkload.arrivals = { constant.rate = '1000/s' }",
        );
        let (result, _) = record(&scenario);

        let samples = result.series.iter().map(|bin| bin.counts.arrived);
        assert_eq!(samples.collect::<Vec<_>>(), [100; 40]);
        let frames = result.frames.iter().map(|frame| frame.counts.arrived);
        assert_eq!(frames.collect::<Vec<_>>(), [250; 16]);
    }

    #[test]
    fn a_program_sees_only_the_scenarios_clock() {
        #[derive(Resource, Default)]
        struct Seen(Vec<Nanos>);
        fn record_time(clock: Res<Clock>, views: Query<&View>, mut seen: ResMut<Seen>) {
            let view = views.iter().next().expect("a node");
            let age_ns = view.report_age_ns(ServerId(0), clock.now_ns());
            assert!((1..200 * MILLISECOND).contains(&age_ns.expect("a heartbeat")));
            seen.0.push(clock.now_ns() / MILLISECOND);
        }

        let [scenario, _] = scenarios();
        let mut simulation = Simulation::new(&scenario, 0, Options::default()).expect("no trace");
        simulation.world_mut().init_resource::<Seen>();
        simulation.add_systems(Phase::Merge, record_time.run_if(run_once));
        simulation.add_systems_every(700 * MILLISECOND, Phase::Merge, record_time);

        simulation.advance_to(0).expect("no error");
        assert_eq!(simulation.now_ns(), 0);
        assert!((simulation.progress() - 1.0 / 3.0).abs() < 1e-9);
        simulation
            .advance_to(1_500 * MILLISECOND)
            .expect("no error");
        assert_eq!(simulation.now_ns(), 1_500 * MILLISECOND);
        assert_eq!(simulation.window_ns(), SECOND..4 * SECOND);
        assert_eq!(simulation.world().resource::<Seen>().0, [0, 0, 700, 1_400]);
    }
}
