//! The verdict on a policy in words: what fails, why, and what would help.

use super::MetricId;
use super::results::Point;
use super::stability::{BUSY, Verdict};
use crate::base::time::seconds;
use crate::config::{
    Avoid, Balancer, Fault, FaultKind, HealthConfig, PolicyConfig, Scenario, ServerGroup, USUAL,
};
use crate::messages::load_signal::Listeners;
use crate::model::result::{Counts, Outcome};

/// Largest utilisation of a server over the mean at which all servers get as much.
const EVEN_MOST: f64 = 1.25;
/// What explains refused requests lasts as long as they come, but for this factor: the time may be that of the whole run.
const EXPLAINED: f64 = 0.8;

/// Least share of what requests need that is named if servers read it again.
const FORGOTTEN_LEAST: f64 = 0.2;
/// Least share of a latency, or of the time of servers, that explains why it is bad.
const MUCH: f64 = 0.25;

/// Clients notice if fewer requests are answered.
const SOUND: f64 = 0.999;
/// A fleet in which this part of what clients notice fails is where it comes from.
const PASSED_ON: f64 = 0.5;
/// Share of requests that fail from which on it is no question of selection.
const ALL_FAIL: f64 = 0.9;

/// Why a policy does badly: in a few words, and in a sentence with what helps. Without words: the verdict says it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Cause(&'static str, &'static str);

#[rustfmt::skip] // One a row.
impl Cause {
    const OVERLOAD: Self = Self("", "more work comes than the servers can do: more servers help, or fewer requests");
    const RETRY_STORM: Self = Self("retry storm", "retries make more work than the servers can do: `workload.retries.budget = 0.2` limits them");
    const HEDGING: Self = Self("hedging", "hedges make more work than the servers can do: a lower `workload.hedge.budget` limits them");
    const BACKLOG: Self = Self("", "requests pile up at servers that get more work than they can do");
    const FORGETFUL: Self = Self("servers remember little", "a policy that follows prompts or keys may help, or sticky sessions: `lbsim run` compares those in `policy`");
    const FULL_ZONE: Self = Self("a full zone", "one zone is full while others have room: other rules between zones share it, see docs/zones.md");
    const TOO_FEW_SERVERS: Self = Self("too few servers at times", "at times more work comes than the servers can do: more servers help, longer queues only add waits");
    const UNEVEN_LOAD: Self = Self("uneven load", "some servers are full while others have room: weights, or a selection by load, share it");
    const HERDING: Self = Self("herding", "load balancers choose the same servers until the next reports: `two_choices` or more frequent heartbeats spread them");
    const SHORT_QUEUES: Self = Self("short server queues", "queues are full by chance: a longer `backlog` holds the peaks");
    const FULL_SERVERS: Self = Self("full servers", "servers are full at times: a longer `backlog` or more servers help");
    const SEEM_FAILED: Self = Self("healthy servers seem failed", "load balancers take healthy servers for failed: more failures until a server is out, or a longer timeout, help");
    const EJECTED: Self = Self("ejected servers", "too many servers are taken out for failing: more failures until one goes out keep them, or a limit on how many may");
    const SEEM_FULL: Self = Self("all seem full", "by their last reports all servers are full: more frequent heartbeats help, or `capacity_gate = false`");
    const NO_SERVER: Self = Self("no server available", "there was no server, or no load balancer, that could take them");
    const OVER_LIMIT: Self = Self("limit of the load balancer", "a load balancer has so many requests under way that it answers errors to others: a higher `max_requests` or `max_pending` helps");
    const DOWN: Self = Self("servers that are down", "it sends to servers that are down until it notices: more frequent health checks or heartbeats help");
    const TIMED_OUT: Self = Self("timeouts", "clients give up before the answer comes: health checks with a timeout help if servers hang, more servers if these are full");
    const WAVES: Self = Self("crashes in waves", "a server that crashes or is restarted because it is busy leaves its load to the others, and they follow: least connections helps, or a longer timeout of the liveness probe");
    const DIED: Self = Self("servers that died", "what is inside a server when it dies is lost: drain it first, or retry what may run twice");
    const NODES_DIED: Self = Self("load balancers that died", "who uses a load balancer that is gone fails until another one takes over: a quicker failover helps, such as a shorter `advert_int` of keepalived or TTL in DNS");
    const ERRORS: Self = Self("errors", "servers that answer errors stay in use, and their health checks may pass: retrying idempotent requests on another server helps");
    const UNFINISHED: Self = Self("unfinished", "requests have no answer at the end of the run: a longer `drain` follows them");
}

impl Cause {
    /// The same in a scenario: the outcome does not say what has died.
    fn under(self, scenario: &Scenario) -> Self {
        let hits_nodes = |fault: &Fault| fault.kind.hits_nodes();
        let of_nodes = !scenario.faults.is_empty() && scenario.faults.iter().all(hits_nodes);
        if of_nodes && matches!(self, Self::DIED | Self::NO_SERVER | Self::SEEM_FULL) {
            Self::NODES_DIED
        } else {
            self
        }
    }

    /// Whether requests wait or fail for want of room, not because something is broken.
    fn is_of_load(self) -> bool {
        ![
            Self::DOWN,
            Self::DIED,
            Self::NODES_DIED,
            Self::ERRORS,
            Self::WAVES,
        ]
        .contains(&self)
    }

    /// Of the failed requests with the most frequent outcome.
    fn of_failures(count: impl Fn(MetricId, Outcome) -> f64) -> Self {
        let causes = [
            (MetricId::Full, Outcome::Full, Self::FULL_SERVERS),
            (MetricId::Refused, Outcome::Refused, Self::DOWN),
            (MetricId::Rejected, Outcome::Rejected, Self::NO_SERVER),
            (MetricId::TimedOut, Outcome::TimedOut, Self::TIMED_OUT),
            (MetricId::Lost, Outcome::Lost, Self::DIED),
            (MetricId::Failed, Outcome::Failed, Self::ERRORS),
            (MetricId::InFlight, Outcome::InFlight, Self::UNFINISHED),
        ];
        let count = |(name, outcome, _): &(MetricId, Outcome, Self)| count(*name, *outcome);
        let most = causes
            .into_iter()
            .max_by(|a, b| count(a).total_cmp(&count(b)));
        most.expect("some causes").2
    }
}

/// What decides how load balancers may fail together.
#[derive(Clone, Copy, Default)]
struct Knowledge {
    /// Servers report their load.
    has_reports: bool,
    /// Several load balancers select by these reports.
    may_herd: bool,
    /// What servers read again is what makes latencies bad.
    forgetful: Option<Cause>,
    /// All servers together could do what arrives.
    has_enough: bool,
    /// Length of the measurement window.
    window_s: f64,
}

/// Why a policy with this verdict does badly. `mean` gives the means of metrics.
fn cause(
    verdict: Verdict,
    knowledge: Knowledge,
    mean: impl Fn(MetricId) -> Option<f64>,
) -> Option<Cause> {
    let count = |name: MetricId| mean(name).unwrap_or(0.0);
    let of_failures = || match Cause::of_failures(|name, _| count(name)) {
        Cause::NO_SERVER if is_over_limit(count) => Cause::OVER_LIMIT,
        Cause::NO_SERVER if seem_failed(count) => Cause::SEEM_FAILED,
        Cause::FULL_SERVERS => why_refused(knowledge, count),
        cause => cause,
    };
    let load = count(MetricId::OfferedLoad);
    Some(match verdict {
        Verdict::Stable => return knowledge.forgetful,
        _ if count(MetricId::BreakdownsTotal) > 0.0 && (load < 1.0 || knowledge.has_enough) => {
            Cause::WAVES
        }
        Verdict::Failing => of_failures(),
        Verdict::Refusing => why_refused(knowledge, count),
        Verdict::Backlogged => knowledge.forgetful.unwrap_or(Cause::BACKLOG),
        // Clients that ask again at once are no load.
        Verdict::Overloaded if is_over_limit(count) && count(MetricId::Utilization) < BUSY => {
            Cause::OVER_LIMIT
        }
        // The requests alone would fit.
        Verdict::Overloaded if load < BUSY && load * count(MetricId::Amplification) > BUSY => {
            let by_retries = count(MetricId::RetriedTotal) > count(MetricId::HedgedTotal);
            if by_retries {
                Cause::RETRY_STORM
            } else {
                Cause::HEDGING
            }
        }
        // Those that are left could do it, if requests came there.
        Verdict::Overloaded if load < 1.0 || count(MetricId::Ok) == 0.0 => match of_failures() {
            cause @ (Cause::DOWN | Cause::DIED | Cause::ERRORS | Cause::NO_SERVER) => cause,
            _ => Cause::OVERLOAD,
        },
        Verdict::Overloaded => knowledge.forgetful.unwrap_or(Cause::OVERLOAD),
    })
}

/// `stable`, `fails 5.0 %: timeouts`, `overloaded: retry storm`.
fn words(verdict: Verdict, cause: Option<Cause>, mean: impl Fn(MetricId) -> Option<f64>) -> String {
    let count = |name: MetricId| mean(name).unwrap_or(0.0);
    let what = match verdict {
        Verdict::Refusing => {
            let refused =
                (count(MetricId::Full) + count(MetricId::Rejected)) / count(MetricId::Arrived);
            format!("refuses {:.1} %", 100.0 * refused)
        }
        Verdict::Failing => format!(
            "fails {:.1} %",
            100.0 * (1.0 - count(MetricId::SuccessRate))
        ),
        _ => verdict.to_string(),
    };
    match cause.map_or("", |cause| cause.0) {
        "" => what,
        cause => format!("{what}: {cause}"),
    }
}

/// Whether load balancers found no server because they took healthy ones for failed.
fn seem_failed(count: impl Fn(MetricId) -> f64) -> bool {
    count(MetricId::FalseFailureShare)
        > EXPLAINED * count(MetricId::Rejected) / count(MetricId::Arrived)
}

/// Whether load balancers had too many requests under way, where they reject any.
fn is_over_limit(count: impl Fn(MetricId) -> f64) -> bool {
    count(MetricId::OverLimitTotal) > count(MetricId::Rejected) / 2.0
}

/// Why requests are refused though there are slots for all of them on the whole.
fn why_refused(knowledge: Knowledge, count: impl Fn(MetricId) -> f64) -> Cause {
    let is_uneven = count(MetricId::ImbalanceMaxOverMean) > EVEN_MOST;
    let refused = count(MetricId::Full).max(count(MetricId::Rejected));
    let refused_s = refused / count(MetricId::Arrived) * knowledge.window_s;
    let is_short = count(MetricId::ShortOfServersS) > EXPLAINED * refused_s;
    if is_uneven && count(MetricId::ZoneUtilizationMax) > BUSY {
        Cause::FULL_ZONE
    } else if count(MetricId::Full) <= count(MetricId::Rejected) {
        if is_over_limit(&count) {
            Cause::OVER_LIMIT
        } else if seem_failed(&count) {
            Cause::SEEM_FAILED
        } else if count(MetricId::EjectionsTotal) > 0.0 {
            Cause::EJECTED
        } else if !knowledge.has_reports || is_uneven || is_short || count(MetricId::Ok) == 0.0 {
            Cause::NO_SERVER
        } else {
            Cause::SEEM_FULL
        }
    } else if is_uneven {
        Cause::UNEVEN_LOAD
    } else if is_short {
        Cause::TOO_FEW_SERVERS
    } else if count(MetricId::WaitMsMean) < count(MetricId::ServiceMsMean) {
        // Queues in which no request waits for long are full by chance, whatever the policy.
        Cause::SHORT_QUEUES
    } else if knowledge.may_herd {
        Cause::HERDING
    } else {
        Cause::FULL_SERVERS
    }
}

impl Point {
    fn cause(&self) -> Option<Cause> {
        let selects_by_reports = matches!(
            self.config().plain(),
            PolicyConfig::LowestLatency(_) | PolicyConfig::TwoChoices(_) | PolicyConfig::Custom(_)
        );
        let scenario = &self.scenario;
        let has_reports = scenario.balancer(self.index).has_reports;
        let may_herd = scenario.nodes.count > 1 && has_reports && selects_by_reports;
        // Who never follows prompts reads no more of them again because a server is slow.
        let is_slow = |fault: &Fault| matches!(fault.kind, FaultKind::Slow { .. });
        let is_other = scenario.faults.iter().any(is_slow) && !self.config().needs().prompts;
        let forgetful = self
            .read_again()
            .filter(|_| !is_other)
            .map(|_| Cause::FORGETFUL);
        let window = scenario.window();
        let window_s = seconds(window.end - window.start);
        let has_enough = scenario.arrivals_per_s() < scenario.capacity_per_s();
        let knowledge = Knowledge {
            has_reports,
            may_herd,
            forgetful,
            has_enough,
            window_s,
        };
        let cause = cause(self.verdict()?, knowledge, |name| self.mean(name));
        cause.map(|cause| cause.under(scenario))
    }

    /// Share of what requests need that servers read again although another one remembers it, if that costs much time.
    fn read_again(&self) -> Option<f64> {
        let scenario = &self.scenario;
        let again = scenario.findable_share()? - self.mean(MetricId::HitShare)?;
        let longer_ns = again * scenario.reading_ns();
        let latency_ms = self
            .mean(MetricId::FirstTokenMsP50)
            .or_else(|| self.mean(MetricId::LatencyMsMean))?;
        let busy = longer_ns / 1e9 * scenario.arrivals_per_s() / scenario.readers();
        let is_much = longer_ns / 1e6 > MUCH * latency_ms || busy > MUCH;
        (again > FORGOTTEN_LEAST && is_much).then_some(again)
    }

    /// Of which part servers read again, and what helps.
    fn forgets(&self, otherwise: &str) -> String {
        let scenario = &self.scenario;
        let percent = (100.0 * self.read_again().unwrap_or_default()) as u8;
        let what = if scenario.workload.tokens.is_some() {
            "the prompts are"
        } else {
            "what they need is"
        };
        let needs = self.config().plain().needs();
        let helps = match needs.memory {
            Some(Listeners::All) => {
                "it prefers even load to servers that remember: more weight of `prefill` or `match` may help"
            }
            _ if needs.prompts && scenario.nodes.count > 1 => {
                "each load balancer knows only what it has sent itself: servers that tell all of them help \
                 (`knows = \"events\"`), fewer of them, or `ring_hash`"
            }
            _ if matches!(self.config().plain(), PolicyConfig::CacheAware(_)) => {
                "while one server has many more requests than another, all of them go where least are, whoever knows the prompt: \
                 take out sooner what hangs, or raise `difference`"
            }
            _ => otherwise,
        };
        format!("servers remember little: {percent} % of {what} read again; {helps}")
    }

    /// Share of the usual requests that get no answer that keeps `workload.goals`; `None` without any.
    pub fn late_share(&self) -> Option<f64> {
        let window = self
            .scenario
            .workload
            .goals
            .map(|_| self.scenario.window())?;
        let mean = |name: MetricId| self.mean(name.in_scope(USUAL)).or_else(|| self.mean(name));
        let in_time = mean(MetricId::GoodputPerS)? * seconds(window.end - window.start);
        Some((1.0 - in_time / mean(MetricId::Arrived)?).max(0.0))
    }

    /// How many requests load balancers together give a server at once, if they leave it idle.
    fn tight_limit(&self) -> Option<u32> {
        let Scenario { servers, nodes, .. } = &*self.scenario;
        let is_tight = |group: &&ServerGroup| {
            group
                .limit
                .is_some_and(|limit| limit.saturating_mul(nodes.count) < group.capacity)
        };
        servers.iter().find(is_tight)?.limit
    }

    /// Why there are too few servers although nothing is broken, if an autoscaler decides that.
    fn of_autoscaler(&self) -> Option<String> {
        let scenario = &self.scenario;
        let most = self
            .mean(MetricId::ServersMax)
            .filter(|_| scenario.is_scaled() && scenario.is_calm())?;
        let why = if most < f64::from(scenario.server_count()) {
            "grows too slowly: larger steps help (`behavior.scaleUp`), a lower target, or a higher minimum"
        } else {
            "is at its maximum: a higher one helps (`maxReplicas`)"
        };
        if self.mean(MetricId::BreakdownsTotal) > Some(0.0) {
            return Some(format!(
                "busy servers are restarted by their liveness probe or crash, one after the other, and the autoscaler {why}"
            ));
        }
        let window_s = seconds(scenario.window().end - scenario.window().start);
        let is_short = self.mean(MetricId::ShortOfServersS)? > window_s / 2.0;
        is_short.then(|| format!("{most:.0} servers are too few, and the autoscaler {why}"))
    }

    /// What connections have to do with it, if they do: there are too few, or too many are new.
    fn of_connections(&self, health: &HealthConfig) -> Option<String> {
        let count = |name: MetricId| self.mean(name).unwrap_or(0.0);
        let waited = count(MetricId::QueuedTotal) + count(MetricId::OverLimitTotal);
        if let Some(most) = health.max_connections
            && health.max_requests.is_none_or(|requests| most <= requests)
            && waited > MUCH * count(MetricId::Arrived)
            && count(MetricId::Utilization) < BUSY
            && self.tight_limit().is_none()
        {
            let others = health
                .max_pending
                .map_or("others wait".to_owned(), |pending| {
                    format!("{pending} requests wait, and others get errors")
                });
            return Some(format!(
                "all {most} connections of a load balancer are in use while servers have room; {others}: a higher \
                 `max_connections` helps, or a shorter timeout if servers hang"
            ));
        }
        let handshakes_ns =
            self.scenario.servers[0].handshake_ns? as f64 * count(MetricId::ConnectionsOpenedTotal);
        (handshakes_ns > MUCH * count(MetricId::Arrived) * self.scenario.service_ns_mean()).then(|| {
            "servers are busy with new connections, and who gives up opens another one: clients that take longer to come \
             back help, or a longer timeout".to_owned()
        })
    }

    /// The number of the fleet in which requests fail, if clients notice: those in front of it pass on what it answers. 0 is
    /// the fleet in front.
    pub fn broken(&self) -> Option<usize> {
        let answered = self.by_fleet(MetricId::SuccessRate);
        let most = 1.0 - PASSED_ON * (1.0 - answered[0].filter(|mean| *mean < SOUND)?);
        answered
            .iter()
            .rposition(|mean| mean.is_some_and(|mean| mean < most))
    }

    /// The verdict in words. Empty if every run failed.
    pub fn status(&self) -> String {
        let Some(verdict) = self.verdict() else {
            return String::new();
        };
        let words = |cause| words(verdict, cause, |name| self.mean(name));
        match self.broken().and_then(|number| number.checked_sub(1)) {
            Some(behind) if verdict != Verdict::Stable => {
                format!(
                    "{}, because of `{}`",
                    words(None),
                    self.scenario.behind[behind].name
                )
            }
            _ => words(self.cause()),
        }
    }

    /// Why it does badly, and what helps; `None` if it does well. `worst`: the requests of the time when it did worst.
    pub fn explanation(&self, worst: Option<&Counts>) -> Option<String> {
        let failures = worst.filter(|counts| counts.failed_share() > 0.0);
        let of_failures =
            |counts: &Counts| Cause::of_failures(|_, outcome| counts.of(outcome) as f64);
        // The whole run tells more of these.
        let is_clear = |cause: &Cause| {
            !matches!(
                *cause,
                Cause::FULL_SERVERS | Cause::TIMED_OUT | Cause::NO_SERVER
            )
        };
        let whole = self.cause()?;
        let of_worst = failures.map(of_failures).filter(is_clear);
        let cause = of_worst.filter(|_| whole != Cause::WAVES).unwrap_or(whole);
        // Real HAProxies do so too.
        let prefers_idle = matches!(
            self.config().plain(),
            PolicyConfig::LeastConnections(_)
                | PolicyConfig::LeastConnectionsInTurns(_)
                | PolicyConfig::LeastTime(_)
        );
        let scenario = &self.scenario;
        let Balancer {
            health,
            attempts,
            has_reports,
            ..
        } = scenario.balancer(self.index);
        let HealthConfig {
            health_checks,
            discovery,
            outlier_ejection,
            ..
        } = &health;
        let is_blind = !has_reports
            && health_checks.is_none()
            && outlier_ejection.is_none()
            && !discovery.tells_crashes;
        let all_fail = worst.is_some_and(|counts| counts.failed_share() > ALL_FAIL);
        let is_calm = scenario.is_calm();
        let fails_some =
            |fault: &Fault| matches!(fault.kind, FaultKind::FailFast { share, .. } if share < 1.0);
        let fail_some = scenario.faults.iter().all(fails_some);
        let hits_all = |nodes: bool| {
            let mut faults = scenario.faults.iter().enumerate();
            faults.any(|(number, fault)| {
                fault.kind.hits_nodes() == nodes && fault.hits_all(scenario, number)
            })
        };
        let of_connections = || self.of_connections(&health).filter(|_| cause.is_of_load());
        if let Some(text) = self.of_autoscaler().or_else(of_connections) {
            return Some(text);
        }
        let text = match cause.under(scenario) {
            Cause::FORGETFUL => return Some(self.forgets(cause.1)),
            Cause::UNFINISHED if !is_calm => {
                "requests still wait for a server that does not answer: a shorter timeout helps, or health checks that have one"
            }
            Cause::NODES_DIED if hits_all(true) => {
                "all load balancers were away at once, so no other one could take over"
            }
            Cause::ERRORS if hits_all(false) => "all servers answer errors, so no selection helps",
            Cause::NO_SERVER if fail_some && hits_all(false) && self.config().judges_servers() => {
                "all servers answer some errors, so all are taken out for the `fail_timeout`: `max_fails=0` helps, or no retries of errors"
            }
            Cause::DOWN | Cause::NO_SERVER if all_fail && hits_all(false) => {
                "all servers were away at once, so no selection helps"
            }
            Cause::DOWN | Cause::ERRORS | Cause::NO_SERVER if all_fail && !is_calm => {
                "nearly all servers were away at once: no selection helps, but fewer at a time do"
            }
            // NGINX's rule.
            Cause::UNEVEN_LOAD
            | Cause::FULL_SERVERS
            | Cause::TOO_FEW_SERVERS
            | Cause::NO_SERVER
                if !is_calm && self.config().judges_servers() =>
            {
                "servers that have failed get nothing for the `fail_timeout`, and the others cannot do all: a shorter one helps"
            }
            // A retry that waits for the same server counts as open there.
            Cause::DOWN if prefers_idle && attempts.retries.avoid != Avoid::Others => {
                "dead servers have no open requests, so it prefers them until it notices, also for retries: a random or \
                 round robin selection helps, or more frequent health checks"
            }
            Cause::DOWN if is_blind => {
                "nobody tells it that a server is down; Kubernetes does, within a second or so: `discovery.crashes = true`"
            }
            Cause::DOWN | Cause::ERRORS
                if outlier_ejection.is_some() && health_checks.is_none() =>
            {
                "it sends to failed servers until it ejects them, and ejects at most \
                 `outlier_ejection.max_ejected` (`max_ejection_percent`) of them: active health checks help"
            }
            Cause::ERRORS if prefers_idle => {
                "a server that answers errors at once has no open requests, so it gets most of the next ones: a random or \
                 round robin selection helps"
            }
            Cause::NO_SERVER | Cause::FULL_SERVERS | Cause::TOO_FEW_SERVERS
                if is_calm && let Some(limit) = self.tight_limit() =>
            {
                return Some(format!(
                    "a server gets {limit} at once from a load balancer and could do more: a higher limit helps \
                     (`maxconn`, `max_conns`; here `servers.0.limit`)"
                ));
            }
            Cause::OVER_LIMIT
                if let (Some(most), None) = (health.max_requests, health.max_connections) =>
            {
                return Some(format!(
                    "a load balancer has {most} requests under way, its limit, and answers errors to all others: a higher \
                     `max_requests` helps"
                ));
            }
            cause => cause.1,
        };
        Some(text.to_owned())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `words` of 1 000 requests with these metrics.
    fn told(verdict: Verdict, may_herd: bool, metrics: &[(&str, f64)]) -> String {
        let always = [
            ("arrived", 1000.0),
            ("service_ms_mean", 10.0),
            ("ok", 900.0),
        ];
        let metrics = metrics.iter().chain(&always);
        let mean = |name: MetricId| Some(metrics.clone().find(|(n, _)| *n == name.name())?.1);
        let knowledge = Knowledge {
            has_reports: true,
            may_herd,
            window_s: 100.0,
            ..Knowledge::default()
        };
        words(verdict, cause(verdict, knowledge, mean), mean)
    }

    #[test]
    fn causes_are_told_apart() {
        for (imbalance, [refused, rejected], wait_ms, short_s, may_herd, expected) in [
            (1.01, [30.0, 60.0], 0.0, 0.0, true, "all seem full"),
            (1.01, [60.0, 30.0], 20.0, 0.0, true, "herding"),
            (1.01, [60.0, 30.0], 20.0, 0.0, false, "full servers"),
            (
                1.01,
                [60.0, 30.0],
                20.0,
                30.0,
                true,
                "too few servers at times",
            ),
            (1.01, [60.0, 30.0], 5.0, 0.0, true, "short server queues"),
            (1.6, [60.0, 30.0], 20.0, 0.0, true, "uneven load"),
        ] {
            let metrics = [
                ("imbalance_max_over_mean", imbalance),
                ("full", refused),
                ("rejected", rejected),
                ("wait_ms_mean", wait_ms),
                ("short_of_servers_s", short_s),
            ];
            let found = told(Verdict::Refusing, may_herd, &metrics);
            assert_eq!(found, format!("refuses 9.0 %: {expected}"));
        }
    }

    /// Of 1 000 requests in 100 s, 100 are rejected.
    #[test]
    fn it_is_said_why_there_was_no_server() {
        let rejected = |verdict, metrics: &[(&str, f64)]| {
            let all = [metrics, &[("rejected", 100.0), ("success_rate", 0.9)]].concat();
            told(verdict, true, &all)
        };
        for (metric, value, expected) in [
            ("short_of_servers_s", 1.0, "all seem full"),
            ("short_of_servers_s", 10.0, "no server available"),
            ("ok", 0.0, "no server available"),
            ("imbalance_max_over_mean", 1.6, "no server available"),
            ("false_failure_share", 0.01, "all seem full"),
            ("ejections_total", 1.0, "ejected servers"),
            ("over_limit_total", 90.0, "limit of the load balancer"),
            ("false_failure_share", 0.1, "healthy servers seem failed"),
        ] {
            let found = rejected(Verdict::Refusing, &[(metric, value)]);
            assert_eq!(
                found,
                format!("refuses 10.0 %: {expected}"),
                "{metric} {value}"
            );
        }
        let found = rejected(Verdict::Failing, &[("false_failure_share", 0.1)]);
        assert_eq!(found, "fails 10.0 %: healthy servers seem failed");
    }

    #[test]
    fn a_steady_state_is_not_called_stable_if_requests_fail() {
        for (success, outcome, expected) in [
            (0.95, "lost", "fails 5.0 %: servers that died"),
            (0.995, "timed_out", "fails 0.5 %: timeouts"),
        ] {
            let metrics = [("success_rate", success), ("failed", 1.0), (outcome, 5.0)];
            assert_eq!(told(Verdict::Failing, false, &metrics), expected);
        }
    }

    #[test]
    fn a_retry_storm_is_named() {
        for (load, amplification, retried, expected) in [
            (0.7, 3.6, 9.0, "overloaded: retry storm"),
            (0.7, 3.6, 0.0, "overloaded: hedging"),
            (0.7, 1.1, 9.0, "overloaded"),
            (1.2, 3.6, 9.0, "overloaded"),
        ] {
            let metrics = [
                ("offered_load", load),
                ("amplification", amplification),
                ("retried_total", retried),
                ("hedged_total", 5.0),
            ];
            assert_eq!(told(Verdict::Overloaded, false, &metrics), expected);
        }
        assert_eq!(
            told(Verdict::Backlogged, false, &[("success_rate", 0.5)]),
            "backlogged"
        );
    }
}
