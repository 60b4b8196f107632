//! Describes the status and the diagnosis of a policy, with advice.

use lbsim_analysis::diagnosis::{Blame, CacheMissReason, Cause, Diagnosis, ScalingLimit, Status};
use sim_core::metrics::Point;
use sim_core::metrics::stability::Verdict;

/// Formats the status of a point, such as `stable`, `fails 5.0 %: timeouts` or
/// `overloaded: retry storm`. Returns an empty string if all of its runs failed.
pub fn status(point: &Point) -> String {
    Status::for_point(point).map_or_else(String::new, |status| describe_status(&status))
}

/// Formats the status of a point, or returns `None` if it is healthy.
pub fn unhealthy_status(point: &Point) -> Option<String> {
    match Status::for_point(point) {
        Some(status) if status.is_healthy() => None,
        Some(status) => Some(describe_status(&status)),
        None => Some(String::new()),
    }
}

fn describe_status(status: &Status) -> String {
    let verdict = match (status.verdict, status.affected_share) {
        (Verdict::Refusing, Some(share)) => format!("refuses {:.1} %", 100.0 * share),
        (Verdict::Failing, Some(share)) => format!("fails {:.1} %", 100.0 * share),
        (verdict, _) => verdict.to_string(),
    };
    match &status.blame {
        Some(Blame::Dependency(name)) => format!("{verdict}, because of `{name}`"),
        Some(Blame::Cause(cause)) if let Some(label) = label(*cause) => {
            format!("{verdict}: {label}")
        }
        _ => verdict,
    }
}

/// Returns a few words for a cause, or `None` if the verdict already says the same.
fn label(cause: Cause) -> Option<&'static str> {
    Some(match cause {
        Cause::Overload | Cause::Backlog => return None,
        Cause::RetryStorm => "retry storm",
        Cause::Hedging => "hedging",
        Cause::CacheMisses => "servers remember little",
        Cause::FullZone => "a full zone",
        Cause::TooFewServers => "too few servers at times",
        Cause::UnevenLoad => "uneven load",
        Cause::Herding => "herding",
        Cause::ShortQueues => "short server queues",
        Cause::FullServers => "full servers",
        Cause::FalseFailures => "healthy servers seem failed",
        Cause::TooManyEjections => "ejected servers",
        Cause::ReportedFull => "all seem full",
        Cause::NoServerAvailable => "no server available",
        Cause::BalancerLimit => "limit of the load balancer",
        Cause::ServersDown => "servers that are down",
        Cause::Timeouts => "timeouts",
        Cause::CascadingCrashes => "crashes in waves",
        Cause::ServerCrashes => "servers that died",
        Cause::BalancerCrashes => "load balancers that died",
        Cause::ServerErrors => "errors",
        Cause::Unfinished => "unfinished",
    })
}

/// Describes a diagnosis and what helps, as one sentence without a final period.
pub fn describe(diagnosis: &Diagnosis) -> String {
    let text = match *diagnosis {
        Diagnosis::General(cause) => describe_cause(cause),
        Diagnosis::CrashesWhileScaling(limit) => {
            let why = describe_scaling_limit(limit);
            return format!(
                "busy servers are restarted by their liveness probe or crash, one after the \
                 other, and the autoscaler {why}"
            );
        }
        Diagnosis::Underscaled { servers, limit } => {
            let why = describe_scaling_limit(limit);
            return format!("{servers:.0} servers are too few, and the autoscaler {why}");
        }
        Diagnosis::ConnectionLimit {
            max_connections,
            max_pending,
        } => {
            let others = max_pending.map_or("others wait".to_owned(), |pending| {
                format!("{pending} requests wait, and others get errors")
            });
            return format!(
                "all {max_connections} connections of a load balancer are in use while servers \
                 have room; {others}: a higher `max_connections` helps, or a shorter timeout if \
                 servers hang"
            );
        }
        Diagnosis::CacheMisses {
            share,
            is_llm,
            reason,
        } => {
            let percent = (100.0 * share) as u8;
            let what = if is_llm {
                "the prompts are"
            } else {
                "what they need is"
            };
            let advice = describe_miss_reason(reason);
            return format!("servers remember little: {percent} % of {what} read again; {advice}");
        }
        Diagnosis::PerServerLimit { limit } => {
            return format!(
                "a server gets {limit} at once from a load balancer and could do more: a higher \
                 limit helps (`maxconn`, `max_conns`; here `servers.0.limit`)"
            );
        }
        Diagnosis::RequestLimit { max_requests } => {
            return format!(
                "a load balancer has {max_requests} requests under way, its limit, and answers \
                 errors to all others: a higher `max_requests` helps"
            );
        }
        Diagnosis::HandshakeLoad => {
            "servers are busy with new connections, and who gives up opens another one: clients \
             that take longer to come back help, or a longer timeout"
        }
        Diagnosis::HerdingDespiteTwoChoices => {
            "load balancers choose the same servers until the next reports: more frequent \
             heartbeats spread them"
        }
        Diagnosis::HungServer => {
            "requests still wait for a server that does not answer: a shorter timeout helps, or \
             health checks that have one"
        }
        Diagnosis::AllBalancersDown => {
            "all load balancers were away at once, so no other one could take over"
        }
        Diagnosis::AllServersReturnErrors => "all servers answer errors, so no selection helps",
        Diagnosis::AllServersMarkedDown => {
            "all servers answer some errors, so all are taken out for the `fail_timeout`: \
             `max_fails=0` helps, or no retries of errors"
        }
        Diagnosis::AllServersDown => "all servers were away at once, so no selection helps",
        Diagnosis::NearlyAllServersDown => {
            "nearly all servers were away at once: no selection helps, but fewer at a time do"
        }
        Diagnosis::FailTimeoutOverload => {
            "servers that have failed get nothing for the `fail_timeout`, and the others cannot \
             do all: a shorter one helps"
        }
        Diagnosis::PrefersDeadServers => {
            "dead servers have no open requests, so it prefers them until it notices, also for \
             retries: a random or round robin selection helps, or more frequent health checks"
        }
        Diagnosis::NoFailureDetection => {
            "nobody tells it that a server is down; Kubernetes does, within a second or so: \
             `discovery.crashes = true`"
        }
        Diagnosis::OutlierDetectionOnly => {
            "it sends to failed servers until it ejects them, and ejects at most \
             `outlier_detection.max_ejected` (`max_ejection_percent`) of them: active health \
             checks help"
        }
        Diagnosis::PrefersFailingServers => {
            "a server that answers errors at once has no open requests, so it gets most of the \
             next ones: a random or round robin selection helps"
        }
    };
    text.to_owned()
}

fn describe_cause(cause: Cause) -> &'static str {
    match cause {
        Cause::Overload => {
            "more work comes than the servers can do: more servers help, or fewer requests"
        }
        Cause::RetryStorm => {
            "retries make more work than the servers can do: `workload.retries.budget = 0.2` \
             limits them"
        }
        Cause::Hedging => {
            "hedges make more work than the servers can do: a lower `workload.hedge.budget` \
             limits them"
        }
        Cause::Backlog => "requests pile up at servers that get more work than they can do",
        Cause::CacheMisses => {
            "a policy that follows prompts or keys may help, or sticky sessions: `lbsim run` \
             compares those in `policy`"
        }
        Cause::FullZone => {
            "one zone is full while others have room: other rules between zones share it, see \
             docs/guides/zones.md"
        }
        Cause::TooFewServers => {
            "at times more work comes than the servers can do: more servers help, longer queues \
             only add waits"
        }
        Cause::UnevenLoad => {
            "some servers are full while others have room: weights, or a selection by load, share \
             it"
        }
        Cause::Herding => {
            "load balancers choose the same servers until the next reports: `two_choices` or more \
             frequent heartbeats spread them"
        }
        Cause::ShortQueues => "queues are full by chance: a longer `backlog` holds the peaks",
        Cause::FullServers => "servers are full at times: a longer `backlog` or more servers help",
        Cause::FalseFailures => {
            "load balancers take healthy servers for failed: more failures until a server is out, \
             or a longer timeout, help"
        }
        Cause::TooManyEjections => {
            "too many servers are taken out for failing: more failures until one goes out keep \
             them, or a limit on how many may"
        }
        Cause::ReportedFull => {
            "by their last reports all servers are full: more frequent heartbeats help, or \
             `capacity_gate = false`"
        }
        Cause::NoServerAvailable => {
            "there was no server, or no load balancer, that could take them"
        }
        Cause::BalancerLimit => {
            "a load balancer has so many requests under way that it answers errors to others: a \
             higher `max_requests` or `max_pending` helps"
        }
        Cause::ServersDown => {
            "it sends to servers that are down until it notices: more frequent health checks or \
             heartbeats help"
        }
        Cause::Timeouts => {
            "clients give up before the answer comes: health checks with a timeout help if \
             servers hang, more servers if these are full"
        }
        Cause::CascadingCrashes => {
            "a server that crashes or is restarted because it is busy leaves its load to the \
             others, and they follow: least connections helps, or a longer timeout of the \
             liveness probe"
        }
        Cause::ServerCrashes => {
            "what is inside a server when it dies is lost: drain it first, or retry what may run \
             twice"
        }
        Cause::BalancerCrashes => {
            "who uses a load balancer that is gone fails until another one takes over: a quicker \
             failover helps, such as a shorter `advert_int` of keepalived or TTL in DNS"
        }
        Cause::ServerErrors => {
            "servers that answer errors stay in use, and their health checks may pass: retrying \
             idempotent requests on another server helps"
        }
        Cause::Unfinished => {
            "requests have no answer at the end of the run: a longer `drain` follows them"
        }
    }
}

fn describe_scaling_limit(limit: ScalingLimit) -> &'static str {
    match limit {
        ScalingLimit::TooSlow => {
            "grows too slowly: larger steps help (`behavior.scaleUp`), a lower target, or a \
             higher minimum"
        }
        ScalingLimit::AtMaximum => "is at its maximum: a higher one helps (`maxReplicas`)",
    }
}

fn describe_miss_reason(reason: CacheMissReason) -> &'static str {
    match reason {
        CacheMissReason::PrefersEvenLoad => {
            "it prefers even load to servers that remember: more weight of `prefill` or `match` \
             may help"
        }
        CacheMissReason::PartialKnowledge => {
            "each load balancer knows only what it has sent itself: servers that tell all of them \
             help (`knows = \"events\"`), fewer of them, or `ring_hash`"
        }
        CacheMissReason::ImbalanceFallback => {
            "while one server has many more requests than another, all of them go where least \
             are, whoever knows the prompt: take out sooner what hangs, or raise `difference`"
        }
        CacheMissReason::Other => describe_cause(Cause::CacheMisses),
    }
}
