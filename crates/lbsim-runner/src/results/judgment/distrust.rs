//! The reasons not to rely on a point's results. A point with such a reason meets neither its SLO nor its `[expect]`.

use lbsim_trace::Summary;
use sim_core::config::Scenario;
use sim_core::metrics::MetricId;
use sim_core::model::failure::RequestOutcome;
use sim_core::model::slo_limit::SloLimit;

use super::{Check, Span};
use crate::results::Point;
use crate::results::log_check::Comparison;
use crate::study::{DefaultWorkers, Expectation};

/// The largest share of the requests that may contradict the stated workers. In a real
/// fleet with two queues per server, 14% contradicted the true number. Half of the true number gave over 35%.
const MAX_EARLY_SHARE: f64 = 0.2;

/// A limit on a percentile needs this many requests beyond it, so a p99 needs 300 requests. Fewer cannot show with 95%
/// confidence that the limit holds, even if none of them is too slow (the rule of three).
const MIN_REQUESTS_BEYOND_LIMIT: f64 = 3.0;

/// From this share of its cores, a real proxy delays requests, because its cost per request drifts. In 13 of 15 measurements
/// between 80% and 100%, the p99 of HAProxy and NGINX rose by over 100 ms.
const MIN_BUSY_CORE_SHARE: f64 = 0.8;

/// A reason not to rely on the results of a point.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Distrust {
    /// The logged times include queueing, which cannot be subtracted because the log names no servers.
    QueueInLog,
    /// The requests of the log went to several backends, but are replayed on one fleet.
    SeveralBackends,
    /// The logged service times end long before the responses do.
    StreamedResponses,
    /// The verdict depends on whether the [error events](lbsim_trace::ErrorEvents) of the log are failed requests.
    ErrorEvents,
    /// The log contradicts the number of workers that the user has stated for its servers.
    TooFewWorkers,
    /// The results depend on these workers per server, which neither the user nor a log has given.
    AssumedWorkers(DefaultWorkers),
    /// See [`SettingsAudit::exceeds_logged_workers`](crate::study::audit::SettingsAudit::exceeds_logged_workers).
    UnconfirmedWorkers,
    /// See [`Point::difference_from_log`].
    DiffersFromLog(Comparison),
    /// The requests of the log [slow each other down](lbsim_trace::LoggedFleet::find_slowdown), but a replay keeps their logged times. With more traffic,
    /// their true times can be many times longer. Without a known pool, they may include queueing, which then counts twice.
    SharedBottleneck(Bias),
    /// See [`Point::find_omitted_overload`].
    Omitted(Overload),
    /// In some run, lbsim has chosen only servers without requests for the fault at this index.
    UnusedTarget(usize),
    /// Requests time out, and a timeout of the load balancer equals that of the client. Either can expire first in a
    /// real system.
    EqualTimeouts,
    /// See [`Point::is_overloaded_by_setup`].
    OverloadedBaseline,
    /// The limits hold with the assumed backlog, but not [without it](Point::without_backlog).
    AssumedBacklog,
    /// The runs have too few requests for a limit.
    FewRequests {
        /// Whether each run replays the same requests of a log, so that more runs add none.
        is_log: bool,
    },
    /// A latency in `[expect]` has [not settled](Point::has_unsettled_queues). An SLO has its limit on the queues for that.
    UnsettledQueues,
}

/// The direction in which distrusted results can be wrong.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Bias {
    /// The real results can be worse, so the point meets no limit.
    TooGood,
    /// The real results can be better, so the simulated queues miss no limit.
    TooBad,
    /// Both are possible.
    Either,
}

impl Distrust {
    /// Returns the direction in which the results can be wrong.
    pub fn bias(self) -> Bias {
        match self {
            Self::QueueInLog
            | Self::SeveralBackends
            | Self::TooFewWorkers
            | Self::AssumedWorkers(_) => Bias::Either,
            Self::DiffersFromLog(comparison) if comparison.is_too_slow() => Bias::Either,
            Self::SharedBottleneck(bias) => bias,
            Self::StreamedResponses
            | Self::ErrorEvents
            | Self::UnconfirmedWorkers
            | Self::DiffersFromLog(_)
            | Self::Omitted(_)
            | Self::UnusedTarget(_)
            | Self::EqualTimeouts
            | Self::OverloadedBaseline
            | Self::AssumedBacklog
            | Self::FewRequests { .. }
            | Self::UnsettledQueues => Bias::TooGood,
        }
    }

    /// Returns a few words that name the reason in a verdict.
    pub const fn name(self) -> &'static str {
        match self {
            Self::QueueInLog => "queueing in the log",
            Self::SeveralBackends => "several backends",
            Self::StreamedResponses => "streamed responses",
            Self::ErrorEvents => "possible errors in the log",
            Self::TooFewWorkers => "too few logged workers",
            Self::AssumedWorkers(_) => "assumed workers",
            Self::UnconfirmedWorkers => "more workers than the log",
            Self::DiffersFromLog(_) => "replay differs from log",
            Self::SharedBottleneck(_) => "shared bottleneck",
            Self::Omitted(Overload::Cores) => "busy load balancer",
            Self::Omitted(Overload::ListenQueue) => "full listen queue",
            Self::Omitted(Overload::SlowStart) => "slow start of maxconn",
            Self::UnusedTarget(_) => "fault on unused servers",
            Self::EqualTimeouts => "equal timeouts",
            Self::OverloadedBaseline => "overloaded before the fault",
            Self::AssumedBacklog => "assumed backlog",
            Self::FewRequests { .. } => "too few requests",
            Self::UnsettledQueues => "runs too short",
        }
    }
}

/// An overload of a real load balancer that lbsim does not simulate. The real latency and errors are higher.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Overload {
    /// A load balancer needs at least 80% of its cores.
    Cores,
    /// More requests wait for one of `max_connections` than HAProxy's listen queue holds.
    ListenQueue,
    /// See [`Scenario::omits_ramp_of_limits`].
    SlowStart,
}

/// Returns the timeouts of the load balancer that can expire together with the client's timeout: whether the connect
/// timeout can, and whether the attempt timeout can.
pub fn find_equal_timeouts(scenario: &Scenario) -> [bool; 2] {
    let handling = &scenario.handling;
    let is_equal = |ns: Option<_>| ns.is_some() && ns == handling.clients.timeout_ns;
    [
        is_equal(handling.timeouts.connect_ns) && scenario.drops_packets(),
        is_equal(handling.timeouts.attempt_ns),
    ]
}

impl Point {
    /// Lists the reasons not to rely on the values that `bounds` limit, however many requests the runs have.
    pub fn list_distrust(&self, bounds: &[Expectation]) -> Vec<Distrust> {
        let log = self.study.trace_summary.as_deref();
        let if_logged =
            |holds: fn(&Summary) -> bool, distrust| log.is_some_and(holds).then_some(distrust);
        let is_ambiguous = self.may_lack_logged_traffic()
            || bounds
                .iter()
                .any(|bound| self.depends_on_error_events(bound));

        let found = [
            if_logged(
                |log| log.fleet.pool_as_one_server.is_some(),
                Distrust::QueueInLog,
            ),
            if_logged(
                |log| log.several_backends.is_some(),
                Distrust::SeveralBackends,
            ),
            if_logged(
                |log| log.long_responses.is_some(),
                Distrust::StreamedResponses,
            ),
            is_ambiguous.then_some(Distrust::ErrorEvents),
            self.has_too_few_logged_workers()
                .then_some(Distrust::TooFewWorkers),
            self.find_assumed_workers().map(Distrust::AssumedWorkers),
            self.audit
                .exceeds_logged_workers
                .then_some(Distrust::UnconfirmedWorkers),
            self.difference_from_log.map(Distrust::DiffersFromLog),
            self.find_shared_bottleneck(),
            self.find_omitted_overload().map(Distrust::Omitted),
            self.find_fault_on_unused_servers()
                .map(Distrust::UnusedTarget),
            self.has_racing_timeouts()
                .then_some(Distrust::EqualTimeouts),
            self.is_overloaded_by_setup()
                .then_some(Distrust::OverloadedBaseline),
        ];
        found.into_iter().flatten().collect()
    }

    /// Returns [`Distrust::SharedBottleneck`], if the log shows one that can make the results wrong.
    fn find_shared_bottleneck(&self) -> Option<Distrust> {
        let fleet = self.study.trace_summary.as_ref()?.fleet;
        let bias = match (self.has_more_traffic_than_log(), fleet.workers) {
            (true, Some(_)) => Bias::TooGood,
            (true, None) => Bias::Either,
            (false, None) => Bias::TooBad,
            (false, Some(_)) => return None,
        };
        fleet
            .find_slowdown()
            .map(|_| Distrust::SharedBottleneck(bias))
    }

    /// Returns the overload that the results omit, if there is one.
    pub fn find_omitted_overload(&self) -> Option<Overload> {
        let busy_cores = self
            .scenario
            .nodes
            .cpu
            .cores
            .map(|cores| MIN_BUSY_CORE_SHARE * cores);
        if busy_cores.is_some_and(|cores| self.observed(MetricId::PeakNodeCores) >= cores) {
            Some(Overload::Cores)
        } else if self.run_metrics().any(|run| run.overflows_listen_queue) {
            Some(Overload::ListenQueue)
        } else {
            let is_omitted = self.scenario.omits_ramp_of_limits();
            is_omitted.then_some(Overload::SlowStart)
        }
    }

    /// Returns the workers per server, if the results depend on them, and neither the user nor the log gives their number.
    fn find_assumed_workers(&self) -> Option<DefaultWorkers> {
        self.study.default_workers.filter(|workers| match workers {
            DefaultWorkers::Assumed(_) => true,
            DefaultWorkers::Fewest(_) => self.may_be_busier_than_log(),
            DefaultWorkers::Pool(_) | DefaultWorkers::StatedForLog(_) => false,
        })
    }

    /// Returns whether the log contradicts the number of workers that the user has stated for its servers.
    fn has_too_few_logged_workers(&self) -> bool {
        let fleet = self.study.trace_summary.as_ref().map(|log| log.fleet);
        fleet.is_some_and(|fleet| fleet.latency.is_some() && fleet.early_share > MAX_EARLY_SHARE)
    }

    /// Returns whether requests time out, and the scenario has [equal timeouts](find_equal_timeouts).
    fn has_racing_timeouts(&self) -> bool {
        let mut retried = self.run_metrics().filter_map(|run| run.retried_tries);
        find_equal_timeouts(&self.scenario).contains(&true)
            && (self.observed(MetricId::TimedOut) > 0.0
                || retried.any(|tries| tries.count(RequestOutcome::TimedOut) > 0))
    }

    /// Returns whether the baseline keeps the faults at 0 s, and its queues keep growing in most runs. Its latencies then
    /// excuse almost any delay.
    pub fn is_overloaded_by_setup(&self) -> bool {
        if !self.scenario.baseline_keeps_setup() || self.scenario.equals_baseline() {
            return false;
        }

        let incidents = self.run_metrics().filter_map(|run| run.incident.as_ref());
        let baselines = incidents.filter_map(|incident| incident.baseline.as_ref());
        let growing = baselines.filter(|baseline| baseline.has_growing_queues);
        2 * growing.count() > self.run_metrics().count()
    }

    /// Returns the first fault whose count or percentage has selected only unused servers in some run. A user who names unused
    /// servers, such as backups, asks about exactly these.
    fn find_fault_on_unused_servers(&self) -> Option<usize> {
        let runs = self.run_metrics();
        let indices = runs.flat_map(|run| &run.faults_on_unused_servers);
        let is_unnamed = |index: &usize| {
            let fault = self.scenario.faults.get(*index);
            fault.is_some_and(|fault| fault.kind.has_unnamed_servers())
        };
        indices.copied().filter(is_unnamed).min()
    }

    /// Returns [`Distrust::FewRequests`] if `check` has too few requests to meet a limit on a percentile, or on the errors of a
    /// class, whose outages would then go unnoticed.
    pub(super) fn find_too_few_requests(&self, check: &Check) -> Option<Distrust> {
        let metric = check.judged_metric().or_else(|| check.limit.metric())?;
        let measured = check.limit.measured_in(&self.scenario);
        let class = measured.and_then(SloLimit::class);
        let are_too_few = if check.span == Span::Afterward && class.is_some() {
            let budget = measured?.budget().filter(|budget| *budget > 0.0)?;
            let incidents = self.run_metrics().filter_map(|run| run.incident.as_ref());
            let totals = incidents.filter_map(|incident| incident.afterward.select(class));
            let requests = totals.map(|totals| totals.with_latency).sum();
            self.leave_fewer_beyond(requests, 1.0 - budget, MIN_REQUESTS_BEYOND_LIMIT)
        } else {
            self.has_fewer_beyond(metric.into(), MIN_REQUESTS_BEYOND_LIMIT)
        };
        let is_log = self.scenario.workload.has_traced_service_times();
        are_too_few.then_some(Distrust::FewRequests { is_log })
    }
}
