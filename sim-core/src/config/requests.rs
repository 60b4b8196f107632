//! `[[requests]]`: kinds of requests that take other times than the usual ones.

use super::fleet::is_name;
use super::{ClosedLoop, FRONT, Scenario, TokenCounts};
use crate::document::prelude::*;
use crate::model::distribution::ServiceDistribution;

/// The name of the requests that are of no kind: they take the `service` of their servers.
pub const USUAL: &str = "usual";
/// The share of all requests.
pub(super) const ALL_PPM: u32 = 1_000_000;

settings! {
    pub struct RequestKind {
        /// What metrics call these requests: export.latency_ms_p99. All others are `usual`. No effect on results.
        "name" => name: String = "export".to_owned(), Text("letters, digits, - _"), "required";
        /// Their part of workload.arrivals. Higher: they take more of the slots.
        "share" => share_ppm: u32 = 0, at_least(0.0).to(1.0);
        /// Clients that send only these, beside workload.arrivals: clients and think, as in workload.arrivals.closed_loop.
        "closed_loop" => closed_loop: Option<ClosedLoop> = None,
            optional(Brief("", "{ clients = 4, think.constant.mean = \"1s\" }", Table));
        /// Their service time at speed 1, in place of that of the servers. Longer: the others wait behind them.
        "service" => service: Option<ServiceDistribution> = None,
            optional(Brief("distribution", "as servers.N.service", OneOf));
        /// Their lengths, where servers count tokens. Their prompts have nothing in common, and workload.goals are not for them.
        "tokens" => tokens: Option<TokenCounts> = None, optional(Brief("", "as workload.tokens", Table));
        /// Servers that count tokens begin with the lowest number, and interrupt the highest when their memory is full, as vLLM with
        /// --scheduling-policy priority. Usual requests have 0. Higher: these wait longer.
        "priority" => priority: u32 = 0, count(..=1_000), "0";
    }
}

impl RequestKind {
    pub(super) fn share(&self) -> f64 {
        f64::from(self.share_ppm) / f64::from(ALL_PPM)
    }
}

/// The key `requests`. Goals may name them.
pub(super) fn request_kinds(kinds: &mut Vec<RequestKind>, keys: &mut Keys<'_, '_, '_>) {
    {
        rows! { keys; "requests" => kinds = Vec::new(), Tables; }
    }
    if let Keys::Read(reader, _) = keys {
        reader.kinds = names(kinds).map(str::to_owned).collect();
    }
}

/// With the usual requests at the end; none if all are usual.
fn names(kinds: &[RequestKind]) -> impl Iterator<Item = &str> {
    kinds
        .iter()
        .map(|kind| &*kind.name)
        .chain((!kinds.is_empty()).then_some(USUAL))
}

/// Mean service time of what arrives, if usual requests take so long [ns].
pub(super) fn mean_ns(kinds: &[RequestKind], usual_ns: f64) -> f64 {
    let more_ns = |kind: &RequestKind| {
        kind.share()
            * kind
                .service
                .as_ref()
                .map_or(0.0, |own| own.mean_ns() - usual_ns)
    };
    kinds.iter().map(more_ns).fold(usual_ns, |sum, ns| sum + ns)
}

impl Scenario {
    /// In the order of [`crate::model::result::RunResult::kinds`].
    pub fn kind_names(&self) -> impl Iterator<Item = &str> {
        names(&self.requests)
    }

    /// The clients of each kind, and then those of the workload.
    pub fn closed_loops(&self) -> impl Iterator<Item = Option<&ClosedLoop>> {
        let of_kinds = self.requests.iter().map(|kind| kind.closed_loop.as_ref());
        of_kinds.chain([self.workload.closed_loop.as_ref()])
    }

    pub fn has_handshakes(&self) -> bool {
        self.all_groups().any(|group| group.handshake_ns.is_some())
    }

    /// Whether the work of an attempt depends on what only its load balancer knows: its kind, or its connection.
    pub fn nodes_state_work(&self) -> bool {
        !self.requests.is_empty() && self.workload.tokens.is_none() || self.has_handshakes()
    }

    pub(super) fn check_requests(&self, checker: &mut Checker) {
        for (number, kind) in self.requests.iter().enumerate() {
            let key = format!("requests.{number}");
            let is_taken = self.kind_names().filter(|name| *name == kind.name).count() > 1
                || kind.name == FRONT
                || self
                    .policies
                    .iter()
                    .any(|policy| policy.name() == kind.name);
            let message = "cannot stand before a metric; allowed: 1 to 100 letters, digits, `-` and `_`, \
                           other than `usual`, `front` and the names of other kinds and of policies";
            let fine = is_name(&kind.name) && !kind.name.contains('.') && !is_taken;
            checker.check(fine, &format!("{key}.name"), &[], message);
            let message = "nobody sends these; help: write share = 0.1, or closed_loop";
            let fine = kind.share_ppm > 0 || kind.closed_loop.is_some();
            checker.check(fine, &key, &[&format!("{key}.share")], message);
            let (fine, message) = if self.workload.tokens.is_some() {
                let message = "servers count tokens; help: write tokens = { prompt = 4000, output = 500 }, and no `service`";
                (kind.tokens.is_some() && kind.service.is_none(), message)
            } else {
                let message = "no server counts tokens; help: write service.exponential.mean = \"1s\", and neither `tokens` nor `priority`";
                (
                    kind.service.is_some() && kind.tokens.is_none() && kind.priority == 0,
                    message,
                )
            };
            checker.check(fine, &key, &["workload"], message);
        }
        let shares: u64 = self
            .requests
            .iter()
            .map(|kind| u64::from(kind.share_ppm))
            .sum();
        let message = "their shares are more than all requests; allowed: 1 together";
        checker.check(shares <= ALL_PPM.into(), "requests", &[], message);
        let message =
            "the trace states how long requests take; help: leave `service` out of the trace";
        let fine = self.requests.is_empty() || !self.workload.states_service();
        checker.check(fine, "requests", &[], message);
        let message = "`handshake`, and [[requests]] with a `service`, are not possible yet where servers have a memory; \
                       help: take them out, or `memory`";
        checker.check(
            !self.nodes_state_work() || !self.has_memory(),
            "servers",
            &[],
            message,
        );
    }
}
