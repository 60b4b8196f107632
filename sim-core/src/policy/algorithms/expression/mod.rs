//! A policy that is written in the scenario: selects the server with the lowest value of an
//! arithmetic expression. `docs/guides/custom-policy.md` describes the syntax.
//!
//! Cost: O(log servers), because a server's value is recomputed only when its state changes. An
//! expression that uses one of the [`VOLATILE_VARIABLES`] costs O(servers), and is evaluated for
//! several servers at once (`lanes.rs`). With `choices`, the cost is O(choices).
//!
//! Source: original to lbsim.

mod lanes;
pub(crate) mod language;
mod measurements;
mod variables;

use self::lanes::LANES;
pub use self::language::Expression;
use self::language::ExpressionWith;
use self::variables::{
    Inputs, MEASURED_VARIABLES, REPORTED_VARIABLES, VARIABLES, VOLATILE_VARIABLES,
};
use super::two_choices::{LoadMetric, MinTracker};
use crate::policy::common::ranking::{Ranking, TieBreak};
use crate::policy::prelude::*;
use crate::settings::prelude::{ByName, Words};

/// The default of `tau`, as for `peak_ewma`. With 1 s, a load balancer with little traffic would forget
/// each response time before its next request, and would select almost at random.
const DEFAULT_TAU_NS: Nanos = 10 * SECOND;
/// The largest magnitude of a constant. The limit excludes infinity and NaN.
const MAX_CONSTANT: f64 = 1e12;
/// The latencies and ages, in ms, at which an expression is tried before the run. They span the
/// times that scenarios have.
const TRIED_TIMES_MS: [f64; 9] = [0.0, 0.01, 0.1, 1.0, 10.0, 100.0, 1e3, 1e4, 1e6];
/// The fewest servers that are evaluated in lanes. A pass costs about as much as three single evaluations.
const MIN_SERVERS_IN_LANES: usize = 4;

/// The names and values of an expression's constants.
type Constants = Vec<(String, f64)>;

settings! {
    /// Settings of the `expression` policy, which is original to lbsim.
    pub struct ExpressionConfig {
        /// Named numbers that `lowest` can use, such as { gain = 0.5 }. A sweep can vary each of them.
        "constants" => constants: Constants = Vec::new(), ByName(at_least(-MAX_CONSTANT).to(MAX_CONSTANT));
        /// Expression to evaluate for each server; the lowest value gets the request. Variables:
        /// `active` (this load balancer's in-flight requests), `response_ms` and `error_rate` (its
        /// moving averages), `load` (see `signal`), `latency_ms` (as reported),
        /// `age_ms` (age of the last heartbeat), `weight`, `concurrency`, `same_zone` (1 or 0) and
        /// `random` (uniform on (0, 1] for each server and request). Without load reports, `load`
        /// equals `active` by default, and `latency_ms` is 0. A [policy.NAME] table with this key can have any name.
        "lowest" => lowest: Expression = Expression::new("(active + 1) / weight", &[]).expect("it is valid"),
            ExpressionWith(constants);
        /// The meaning of `load`. `reported`: the load in the last report, which stays constant until the
        /// next report. `combined`: the reported load, corrected for this load balancer's requests since then.
        "signal" => signal: LoadMetric = LoadMetric::Combined,
            Words(&[("combined", LoadMetric::Combined), ("reported", LoadMetric::Reported)]);
        /// Time constant of `response_ms` and `error_rate`. Both also decay with it while the load
        /// balancer does not use a server, so that the server is tried again.
        "tau" => tau_ns: Nanos = DEFAULT_TAU_NS, POSITIVE_TIME;
        /// Number of random servers compared for each request. Fewer choices reduce herding when
        /// heartbeats are stale.
        "choices" => choices: Option<u32> = None, OrWord("all", count(1..=1_000).with_unit("servers"));
        /// Skip servers whose estimated load has reached their capacity.
        "capacity_gate" => capacity_gate: Gate = Gate::Off, CapacityGate;
    }
}

/// What an expression can know about the servers of one group before the run.
#[derive(Clone, Copy)]
pub(crate) struct IdleServer {
    pub(crate) weight: f64,
    pub(crate) concurrency: u32,
    /// Whether the server reports its load and latency.
    pub(crate) has_reports: bool,
    /// Whether it can be in another zone than the load balancer.
    pub(crate) has_zones: bool,
}

impl ExpressionConfig {
    /// Rejects an expression that has no value for any of the `servers` while they are idle. Only
    /// the tie rule would then select among them.
    pub(crate) fn check_is_defined(&self, servers: &[IdleServer], checker: &mut Checker) {
        let is_defined = servers.iter().any(|server| self.is_defined_for(*server));
        let lacks_latency =
            self.lowest.uses("latency_ms") && servers.iter().all(|server| !server.has_reports);
        let zeros = if lacks_latency {
            "`active` and `load` are 0 there, and so is `latency_ms` without load reports"
        } else if self.lowest.uses_any(&MEASURED_VARIABLES) {
            "`active`, `load`, `response_ms` and `error_rate` are 0 at the start"
        } else {
            "`active` and `load` are 0 there"
        };
        let message = ErrorMessage::new("is undefined or infinite for every idle server").help(
            format!("{zeros}; check each division, `ln` and `sqrt`, or write `max(x, 1)` for `x`"),
        );
        checker.check(
            is_defined || servers.is_empty(),
            "lowest",
            &["constants", "servers"],
            message,
        );
    }

    fn is_defined_for(&self, server: IdleServer) -> bool {
        let latencies_ms: &[f64] = if server.has_reports {
            &TRIED_TIMES_MS
        } else {
            &[0.0]
        };
        let is_defined_at = |latency_ms: f64, age_ms: f64, same_zone: bool| {
            let value = self.value(|name| {
                Some(match name {
                    "active" | "load" | "response_ms" | "error_rate" => 0.0,
                    "random" => 0.5,
                    "latency_ms" => latency_ms,
                    "age_ms" => age_ms,
                    "weight" => server.weight,
                    "concurrency" => server.concurrency.into(),
                    "same_zone" => same_zone.into(),
                    _ => return None,
                })
            });
            value < f64::INFINITY
        };
        latencies_ms.iter().any(|&latency_ms| {
            TRIED_TIMES_MS.iter().any(|&age_ms| {
                is_defined_at(latency_ms, age_ms, true)
                    || server.has_zones && is_defined_at(latency_ms, age_ms, false)
            })
        })
    }

    /// Evaluates the expression with its constants and the given variables.
    #[inline]
    fn value(&self, variable: impl Fn(&str) -> Option<f64>) -> f64 {
        self.lowest
            .value(|name| variable(name).or_else(|| self.constant(name)))
    }

    fn constant(&self, name: &str) -> Option<f64> {
        Some(self.constants.iter().find(|constant| constant.0 == name)?.1)
    }
}

impl Parameters for ExpressionConfig {
    fn check(&self, checker: &mut Checker) {
        for (name, _) in &self.constants {
            let key = format!("constants.{name}");
            let message = ErrorMessage::new("has the name of a variable").help("rename it");
            checker.check(!VARIABLES.contains(&name.as_str()), &key, &[], message);
            let message = ErrorMessage::new("is not used by `lowest`").help("use it or remove it");
            checker.check(self.lowest.uses(name), &key, &["lowest"], message);
        }
        let message = ErrorMessage::new("has no effect")
            .help("use `response_ms` or `error_rate` in `lowest`, or remove it");
        let has_effect = self.lowest.uses_any(&MEASURED_VARIABLES);
        checker.check(
            has_effect || self.tau_ns == DEFAULT_TAU_NS,
            "tau",
            &["lowest"],
            message,
        );

        let message =
            ErrorMessage::new("has no effect").help("use `load` in `lowest`, or remove it");
        let has_effect = self.lowest.uses("load") || self.capacity_gate.is_on();
        let is_valid = has_effect || self.signal == LoadMetric::Combined;
        checker.check(is_valid, "signal", &["lowest", "capacity_gate"], message);
    }

    fn corrects_reported_load(&self) -> bool {
        self.signal != LoadMetric::Reported
    }

    fn requirements(&self) -> Requirements {
        Requirements {
            reported_load: self.lowest.uses_any(&REPORTED_VARIABLES),
            response_times: self.lowest.uses("response_ms"),
            own_requests: self.lowest.uses("active"),
            ..Requirements::default()
        }
    }

    fn selection_cost(&self) -> SelectionCost {
        if self.lowest.uses_any(&VOLATILE_VARIABLES) && self.choices.is_none() {
            SelectionCost::Linear
        } else {
            SelectionCost::Sublinear
        }
    }

    /// Builds the policy with only the state that its expression needs. The value of a volatile
    /// expression can change without an event, so it can be neither cached nor kept in a ranking.
    fn build(&self, context: &PolicyContext, node: NodeId, stream: &mut SimRng) -> PolicyState {
        let is_volatile = self.lowest.uses_any(&VOLATILE_VARIABLES);
        let is_measured = self.lowest.uses_any(&MEASURED_VARIABLES);
        let is_ranked = self.choices.is_none() && !is_volatile;
        let reads_reports =
            self.lowest.uses_any(&REPORTED_VARIABLES) || self.lowest.uses("concurrency");

        let servers = context.servers as usize;
        let cached_servers = if is_volatile { 0 } else { servers };

        boxed(ExpressionPolicy {
            config: self.clone(),
            inputs: Inputs::new(context, node, is_measured, self.tau_ns),
            ranking: is_ranked.then(|| Ranking::new(context, TieBreak::First)),
            // Random initial values give each load balancer a different tie-breaking order.
            last_changed: (0..context.servers)
                .map(|_| stream.next_u32().into())
                .collect(),
            sequence: u32::MAX.into(),
            drawn: Vec::new(),
            cached_values: ValueCache(vec![[None; 2]; cached_servers]),
            uses_random: self.lowest.uses("random"),
            tracks_reports: is_ranked && (reads_reports || self.capacity_gate.is_on()),
        })
    }
}

#[derive(Debug)]
struct ExpressionPolicy {
    config: ExpressionConfig,
    inputs: Inputs,
    /// The servers ordered by value, unless they are sampled or the values are volatile.
    ranking: Option<Ranking>,
    /// The sequence number of each server's last request or response. The lowest wins a tie, as in
    /// HAProxy's `leastconn`. Counting only requests would approach round robin, which gives slow
    /// servers as much as fast ones.
    last_changed: Vec<u64>,
    sequence: u64,
    drawn: Vec<ServerId>,
    cached_values: ValueCache,
    uses_random: bool,
    /// Whether a load report can change the ranking.
    tracks_reports: bool,
}

/// Each server's last state and value, for even and for odd in-flight counts. Two entries
/// suffice because most servers alternate between two counts.
///
/// The cache is empty if the values are volatile.
#[derive(Debug)]
struct ValueCache(Vec<[Option<(ServerState, f64)>; 2]>);

impl ValueCache {
    /// Returns the value of `server` in `state`. Calls `evaluate` unless that value is cached.
    #[inline]
    fn get_or_evaluate(
        &mut self,
        server: ServerId,
        state: ServerState,
        evaluate: impl Fn() -> f64,
    ) -> f64 {
        let Some(entries) = self.0.get_mut(server.index()) else {
            return evaluate();
        };

        let entry = &mut entries[state.local_in_flight as usize % 2];
        if let Some((cached_state, value)) = entry
            && *cached_state == state
        {
            return *value;
        }

        let value = evaluate();
        *entry = Some((state, value));
        value
    }
}

impl ExpressionPolicy {
    fn record_change(&mut self, server: ServerId) {
        self.sequence += 1;
        self.last_changed[server] = self.sequence;
    }
}

/// Fills `drawn` with the servers to compare: up to `choices` distinct random servers, or all eligible
/// servers.
#[inline]
fn draw_contenders(
    config: &ExpressionConfig,
    candidates: &Candidates<'_>,
    stream: &mut SimRng,
    drawn: &mut Vec<ServerId>,
) {
    let gate = config.capacity_gate;
    drawn.clear();
    match config.choices {
        None => {
            for server in candidates.servers() {
                if candidates.is_eligible(server, gate) {
                    drawn.push(server);
                }
            }
        }
        Some(choices) => {
            while drawn.len() < choices as usize
                && let Some(server) = candidates.draw_other(gate, drawn, stream)
            {
                drawn.push(server);
            }
        }
    }
}

impl Policy for ExpressionPolicy {
    /// Selects the server for which the expression is lowest: from the ranking if there is one, and
    /// otherwise by evaluating the expression for each contender.
    fn choose(&mut self, candidates: &Candidates<'_>, stream: &mut SimRng) -> Option<ServerId> {
        let Self {
            config,
            inputs,
            ranking,
            last_changed,
            drawn,
            cached_values,
            uses_random,
            ..
        } = self;
        let gate = config.capacity_gate;

        let is_volatile = cached_values.0.is_empty();
        let mut value = |server: ServerId, random: f64| {
            cached_values.get_or_evaluate(server, *candidates.state(server), || {
                config.value(|name| match inputs.variable(name, candidates, &[server]) {
                    Some([value]) => Some(value),
                    None => (name == "random").then_some(random),
                })
            })
        };

        if let Some(ranking) = ranking {
            // An expression that uses `random` has no ranking, so the value of `random` is arbitrary.
            let key = |server, _: &ServerState| (value(server, 1.0), last_changed[server]);
            return ranking.choose(candidates, gate, stream, key);
        }

        draw_contenders(config, candidates, stream, drawn);
        let mut best = MinTracker::default();
        let mut lowest = f64::INFINITY;
        let mut randoms = [1.0; LANES];
        for servers in drawn.chunks(LANES) {
            if *uses_random {
                // This excludes 0, so that an expression can take the logarithm.
                randoms[..servers.len()].fill_with(|| 1.0 - stream.random::<f64>());
            }

            let variable = |name: &str| match inputs.variable(name, candidates, servers) {
                None if name == "random" => Some(randoms),
                None => Some([config.constant(name)?; LANES]),
                values => values,
            };
            let mut values = None;
            if is_volatile && servers.len() >= MIN_SERVERS_IN_LANES {
                values = config.lowest.values(variable);
            }
            let values = values.get_or_insert_with(|| {
                let mut values = [0.0; LANES];
                for (lane, &server) in servers.iter().enumerate() {
                    values[lane] = value(server, randoms[lane]);
                }
                values
            });

            for (&server, &value) in servers.iter().zip(&*values) {
                if value <= lowest {
                    lowest = value;
                    // Among random choices, the first one drawn wins a tie.
                    let sequence = match config.choices {
                        Some(_) => 0,
                        None => last_changed[server],
                    };
                    best.offer((value, sequence), server, None);
                }
            }
        }
        best.server()
    }

    fn on_state_change(&mut self, server: ServerId, state: &ServerState) {
        if let Some(ranking) = &mut self.ranking {
            ranking.tracker.mark_view_change(server, state);
        }
    }

    fn tracks_reports(&self) -> bool {
        self.tracks_reports
    }

    fn on_send(&mut self, server: ServerId, _: &ServerState, at_ns: Nanos) {
        self.record_change(server);
        self.inputs.record_send(server, at_ns);
        if let Some(ranking) = &mut self.ranking {
            ranking.tracker.mark(server);
        }
    }

    fn on_response(&mut self, server: ServerId, state: &ServerState, response: &AttemptResult) {
        self.record_change(server);
        self.inputs.record_end(server, state, response);
        if let Some(ranking) = &mut self.ranking {
            ranking.tracker.mark(server);
        }
    }
}
