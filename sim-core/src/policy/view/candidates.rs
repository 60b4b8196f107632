//! What a policy sees when it selects a server, and how it draws servers at random.
//!
//! Policies go through servers by [`Candidates::servers`] and draw by the `draw_*` functions, never by random
//! numbers of their own: so subsets and priority levels work with every policy.

use super::barred::{BARRED, Reasons};
use super::pool::Pool;
use super::sets::Scope;
use super::{Freshness, ServerState, View};
use crate::base::ids::ServerId;
use crate::base::rng::{RngExt, Stream, below};
use crate::base::time::Nanos;

/// Random draws before a scan of all servers. With half of the servers eligible, one draw in 2^16 scans.
pub const BLIND_DRAWS: u32 = 16;

/// How long the result of a scan stays valid, apart from the load balancer's own requests.
#[derive(Clone, Copy, Debug)]
pub struct Outlook {
    /// [`Candidates::changes`] that are known.
    changes: u64,
    /// Oldest heartbeat of the available servers [quanta].
    oldest: u32,
}

impl Outlook {
    /// One more change is known: the state of a server is now `state`. At most once per change.
    #[inline]
    pub fn follow(&mut self, state: &ServerState) {
        self.changes += 1;
        if state.sent_quantum != BARRED {
            self.oldest = self.oldest.min(state.sent_quantum);
        }
    }
}

/// Which part of its weight a server in slow start has.
pub trait SlowStart: std::fmt::Debug {
    fn weight_share(&self, server: ServerId, at_ns: Nanos) -> f64;
}

#[derive(Clone, Copy, Debug)]
pub struct Candidates<'a> {
    view: &'a View,
    oldest_live: u32,
    exclude: u32,
    at_ns: Nanos,
    key: u64,
    pool: Option<&'a Pool>,
    scope: Option<Scope<'a>>,
    slow_starts: Option<&'a dyn SlowStart>,
}

impl<'a> Candidates<'a> {
    /// The view at `at_ns`, without the server `exclude`.
    #[inline]
    pub fn new(
        view: &'a View,
        freshness: &Freshness,
        at_ns: Nanos,
        exclude: Option<ServerId>,
    ) -> Self {
        let oldest_live = freshness.oldest_live(at_ns);
        let exclude = exclude.map_or(u32::MAX, |server| server.0);
        let (pool, scope, slow_starts) = (None, None, None);
        Self {
            view,
            oldest_live,
            exclude,
            at_ns,
            key: 0,
            pool,
            scope,
            slow_starts,
        }
    }

    /// Draws come from the view's subset of servers, if it has one. All others are not eligible anyway.
    #[must_use]
    pub const fn within_pool(self) -> Self {
        Self {
            pool: self.view.pool.as_ref(),
            ..self
        }
    }

    #[must_use]
    pub const fn with_key(self, key: u64) -> Self {
        Self { key, ..self }
    }

    /// Only the servers of one set, which are in `pool`.
    #[must_use]
    pub const fn within_set(self, scope: Scope<'a>, pool: &'a Pool) -> Self {
        Self {
            scope: Some(scope),
            pool: Some(pool),
            ..self
        }
    }

    /// With the slow starts that are under way, if any are.
    #[must_use]
    pub const fn with_slow_starts(self, slow_starts: Option<&'a dyn SlowStart>) -> Self {
        Self {
            slow_starts,
            ..self
        }
    }

    /// A server is in slow start.
    pub const fn has_slow_starts(&self) -> bool {
        self.slow_starts.is_some()
    }

    /// The part of its weight that a server has now: below 1 in slow start.
    pub fn weight_share(&self, server: u32) -> f64 {
        self.slow_starts
            .map_or(1.0, |all| all.weight_share(ServerId(server), self.at_ns))
    }

    /// The key of the request, 0 without keys. It is not hashed.
    pub const fn key(&self) -> u64 {
        self.key
    }

    /// Number of all servers, with those that autoscalers may add: ids are below it.
    pub const fn len(&self) -> u32 {
        self.view.states.len() as u32
    }

    pub const fn is_empty(&self) -> bool {
        self.len() == 0
    }

    pub const fn at_ns(&self) -> Nanos {
        self.at_ns
    }

    #[inline]
    pub fn state(&self, server: u32) -> &'a ServerState {
        &self.view.states[ServerId(server)]
    }

    pub fn load(&self, server: u32) -> u32 {
        self.load_by(self.state(server))
    }

    pub fn load_by(&self, state: &ServerState) -> u32 {
        self.view.load(state)
    }

    /// The server to avoid, if any: a retry goes to another one.
    pub fn excluded(&self) -> Option<u32> {
        Some(self.exclude).filter(|&server| server != u32::MAX)
    }

    /// Its last heartbeat is recent enough, and nothing else speaks against the server.
    pub fn is_available(&self, server: u32) -> bool {
        self.is_available_by(server, self.state(server))
    }

    #[inline]
    fn is_available_by(&self, server: u32, state: &ServerState) -> bool {
        let is_live = state.sent_quantum >= self.oldest_live;
        match &self.scope {
            None => is_live,
            Some(scope) => self.is_in_scope(scope, server, is_live),
        }
    }

    fn is_in_scope(&self, scope: &Scope<'_>, server: u32, is_live: bool) -> bool {
        scope.of[server as usize] == scope.set
            && (is_live || (scope.panics && self.is_there(server)))
    }

    /// Known and not leaving: a priority level in panic uses such servers whatever their health.
    pub fn is_there(&self, server: u32) -> bool {
        !self.view.reasons(ServerId(server)).has(Reasons::UNUSABLE)
    }

    /// It is available but for announcing that it drains or leaves, and not excluded.
    pub fn only_drains(&self, server: u32) -> bool {
        const LEAVES: Reasons = Reasons::DRAINING.with(Reasons::GONE);
        let reasons = self.view.reasons(ServerId(server));
        reasons.has(LEAVES)
            && reasons.without(LEAVES).is_empty()
            && self.view.stamp(ServerId(server)) >= self.oldest_live
            && server != self.exclude
    }

    /// As [`View::healthy`].
    pub fn healthy(&self) -> u32 {
        self.view.healthy()
    }

    /// Too few servers are healthy, and all are used.
    pub fn panics(&self) -> bool {
        self.view.has_waived()
    }

    /// Below its capacity, as far as the load balancer knows.
    pub fn has_room(&self, server: u32) -> bool {
        self.state(server).has_room(self.view.own_sends)
    }

    /// Available, not excluded and, with `gate`, below its capacity.
    #[inline]
    pub fn is_eligible(&self, server: u32, gate: bool) -> bool {
        self.is_eligible_by(server, self.state(server), gate)
    }

    #[inline]
    pub fn is_eligible_by(&self, server: u32, state: &ServerState, gate: bool) -> bool {
        self.is_available_by(server, state)
            && server != self.exclude
            && (!gate || state.has_room(self.view.own_sends))
    }

    /// The load balancer knows no other server.
    pub const fn is_single(&self) -> bool {
        self.view.known() == 1
    }

    /// All servers to select from, eligible or not.
    #[inline]
    pub fn servers(&self) -> impl DoubleEndedIterator<Item = u32> + Clone + use<'a> {
        let pool = self.pool;
        (0..self.choosable())
            .map(move |place| pool.map_or(place, |pool| pool.members[place as usize]))
    }

    pub fn eligible(&self, gate: bool) -> impl Iterator<Item = u32> + Clone {
        self.servers()
            .filter(move |&server| self.is_eligible(server, gate))
    }

    /// As [`View::reach`].
    #[inline]
    pub const fn reach(&self) -> u32 {
        self.view.reach()
    }

    /// Number of [`Self::servers`].
    pub fn choosable(&self) -> u32 {
        self.pool
            .map_or(self.reach(), |pool| pool.members.len() as u32)
    }

    /// How often [`Self::servers`] has changed.
    pub const fn pool_changes(&self) -> u32 {
        self.view.pool_changes
    }

    /// The server at a position of [`Self::servers`].
    pub fn server_at(&self, place: u32) -> u32 {
        self.pool.map_or(place, |pool| pool.members[place as usize])
    }

    /// How long a scan of all servers stays valid. O(servers).
    pub fn outlook(&self) -> Outlook {
        let stamps = (0..self.len()).map(|server| self.state(server).sent_quantum);
        let oldest = stamps.filter(|&stamp| stamp >= self.oldest_live).min();
        Outlook {
            changes: self.changes(),
            oldest: oldest.unwrap_or(u32::MAX),
        }
    }

    /// All changes are known, and no server has become unavailable by silence.
    pub fn is_within(&self, outlook: &Outlook) -> bool {
        self.changes() == outlook.changes && self.oldest_live <= outlook.oldest
    }

    /// Number of changes of the known states, without those that were announced to other sets.
    fn changes(&self) -> u64 {
        self.view
            .changes
            .wrapping_sub(self.scope.map_or(0, |scope| scope.elsewhere))
    }

    /// A uniformly random server, eligible or not.
    #[inline]
    pub fn draw(&self, stream: &mut Stream) -> u32 {
        match self.pool {
            None => below(stream, self.reach()),
            Some(pool) => pool.draw(stream),
        }
    }

    /// A uniformly random eligible server. O(1) expected while enough servers are eligible.
    #[inline]
    pub fn draw_eligible(&self, gate: bool, stream: &mut Stream) -> Option<u32> {
        self.draw_where(gate, stream, |_| true)
    }

    /// The less loaded of two different random eligible servers, otherwise the first.
    pub fn draw_less_loaded<L: PartialOrd>(
        &self,
        gate: bool,
        stream: &mut Stream,
        mut load: impl FnMut(u32) -> L,
    ) -> Option<ServerId> {
        let first = self.draw_eligible(gate, stream)?;
        let second = self.draw_other(gate, &[ServerId(first)], stream);
        let less_loaded = second.filter(|&second| load(first) > load(second));
        Some(ServerId(less_loaded.unwrap_or(first)))
    }

    /// A random eligible server that is none of `drawn`.
    #[inline]
    pub fn draw_other(&self, gate: bool, drawn: &[ServerId], stream: &mut Stream) -> Option<u32> {
        self.draw_where(gate, stream, |server| !drawn.contains(&ServerId(server)))
    }

    /// A uniformly random eligible server with this property: some blind draws, then one scan. Both are uniform.
    #[inline]
    pub fn draw_where(
        &self,
        gate: bool,
        stream: &mut Stream,
        is_in: impl Fn(u32) -> bool,
    ) -> Option<u32> {
        let is_in = |server| self.is_eligible(server, gate) && is_in(server);
        for _ in 0..BLIND_DRAWS {
            let server = self.draw(stream);
            if is_in(server) {
                return Some(server);
            }
        }
        self.draw_by_scan(stream, is_in)
    }

    /// A uniformly random available server with this property, with one random number. O(available servers).
    #[cold]
    fn draw_by_scan(&self, stream: &mut Stream, is_in: impl Fn(u32) -> bool) -> Option<u32> {
        let all = self
            .pool
            .map_or_else(|| self.view.recent(self.oldest_live), |pool| &pool.members);
        let passing = || all.iter().copied().filter(|&server| is_in(server));
        debug_assert!(
            self.servers().filter(|&server| is_in(server)).eq(passing()),
            "one is missed"
        );
        let count = passing().count();
        (count > 0)
            .then(|| passing().nth(below(stream, count as u32) as usize))
            .flatten()
    }
}

/// Draws one of these in proportion to their weights, with one random number.
pub fn draw_weighted<T>(
    weighted: impl Iterator<Item = (T, f64)> + Clone,
    stream: &mut Stream,
) -> Option<T> {
    let weighted = weighted.filter(|&(_, weight)| weight > 0.0);
    let total = weighted.clone().map(|(_, weight)| weight).sum::<f64>();
    let mut left = stream.random::<f64>() * total;
    let mut last = None;
    for (item, weight) in weighted {
        last = Some(item);
        left -= weight;
        if left < 0.0 {
            break;
        }
    }
    // `left` may stay positive by a rounding error.
    last
}
