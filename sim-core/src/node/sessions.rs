//! Clients that ask again ([`SessionsConfig`]), and which server had each of them last.

use std::collections::BTreeMap;

use bevy_ecs::prelude::Resource;

use crate::base::ids::{NodeId, ServerId};
use crate::base::rng::{Purpose, Rng, Stream, below, mix};
use crate::base::time::Nanos;
use crate::base::ziggurat::unit;
use crate::config::setup::Setup;
use crate::config::{SessionsConfig, StickyBy, StickyConfig, WhenDraining, WhenFull};
use crate::model::key_parts::Conversation;
use crate::model::session::Session;
use crate::node::counters::NodeCounters;
use crate::node::traffic::Arrival;
use crate::policy::view::Candidates;

/// A session that is open, its key if that stays the same, and what has been said if that is remembered.
#[derive(Clone, Copy, Debug)]
pub struct OpenSession {
    session: Session,
    key: Option<u64>,
    conversation: Option<Conversation>,
}

impl OpenSession {
    pub const fn new(number: u32) -> Self {
        Self {
            session: Session { number, earlier: 0 },
            key: None,
            conversation: None,
        }
    }

    /// Makes a request one of this session, which may end with it.
    pub fn ask(&mut self, config: &SessionsConfig, request: &mut Arrival, stream: &mut Stream) {
        request.session = self.session;
        if config.keep_key || config.history {
            request.key = *self.key.get_or_insert(request.key);
        }
        if config.history {
            // Those of clients that do not wait for their answers are under way when the run begins, each as far as a usual one is.
            let is_old = self.session.earlier == 0 && config.count.is_some();
            let goes_on = config
                .requests
                .filter(|_| is_old)
                .map_or(0.0, |mean| 1.0 - mean.recip());
            let earlier = || libm::log(unit(mix(request.demand))) / libm::log(goes_on);
            let begun = || Conversation::new(request.demand, (earlier() as u32).into());
            request.demand = self.conversation.get_or_insert_with(begun).ask();
        }
        if config
            .requests
            .is_some_and(|requests| unit(stream.next_u64()) * requests < 1.0)
        {
            let Session { number, earlier } = self.session;
            self.session = Session {
                number,
                earlier: earlier + 1,
            };
            (self.key, self.conversation) = (None, None);
        }
    }
}

/// The sessions whose requests arrive at one node.
#[derive(Clone, Debug)]
pub struct OpenSessions {
    config: SessionsConfig,
    all: Vec<OpenSession>,
    stream: Stream,
}

impl OpenSessions {
    pub fn new(setup: &Setup, node: NodeId) -> Option<Self> {
        let config = setup.workload.sessions?;
        let count = config.count?;
        let mut numbers = setup.split.numbers_of(node.0, count);
        if numbers.is_empty() {
            // Its share is less than one.
            numbers.push(count + node.0);
        }
        let all = numbers.into_iter().map(OpenSession::new).collect();
        Some(Self {
            config,
            all,
            stream: setup.node_stream(Purpose::Sessions, node),
        })
    }

    pub fn assign(&mut self, requests: &mut [Arrival]) {
        let Self {
            config,
            all,
            stream,
        } = self;
        for request in requests {
            let place = below(stream, all.len() as u32);
            all[place as usize].ask(config, request, stream);
        }
    }
}

/// A session was sent to a server, or had an answer from it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Visit {
    pub at_ns: Nanos,
    pub session: Session,
    pub server: ServerId,
}

/// Where the last request of a session went.
#[derive(Clone, Copy, Debug)]
struct Stay {
    session: Session,
    server: ServerId,
    /// When the server was selected [ns].
    since_ns: Nanos,
    last_ns: Nanos,
}

impl Stay {
    fn lasts(&self, sticky: &StickyConfig, at_ns: Nanos) -> bool {
        let is_within = |from_ns: Nanos, limit_ns: Option<Nanos>| {
            limit_ns.is_none_or(|limit_ns| at_ns < from_ns.saturating_add(limit_ns))
        };
        is_within(self.last_ns, sticky.idle_ns) && is_within(self.since_ns, sticky.life_ns)
    }
}

/// The server of each session, by the session's number.
#[derive(Resource, Clone, Debug, Default)]
pub struct LastServers(BTreeMap<u32, Stay>);

impl LastServers {
    /// Returns whether the last visit of the session was to another server; `None`: there was none.
    pub fn note(&mut self, setup: &Setup, visit: &Visit) -> Option<bool> {
        let Visit {
            at_ns,
            session,
            server,
        } = *visit;
        let mut stay = Stay {
            session,
            server,
            since_ns: at_ns,
            last_ns: at_ns,
        };
        let before = self
            .0
            .get(&session.number)
            .filter(|before| before.session == session);
        let has_moved = before.map(|before| before.server != server);
        if let Some(before) = before.filter(|before| before.server == server)
            && setup
                .sticky
                .is_none_or(|sticky| before.lasts(&sticky, at_ns))
        {
            stay.since_ns = before.since_ns;
        }
        self.0.insert(session.number, stay);
        has_moved
    }
}

/// What a node knows of sessions.
#[derive(Clone, Debug, Default)]
pub struct SessionNotes {
    /// Its own table (`sticky.by = "table"`).
    table: LastServers,
    /// Answers since the last quantum boundary: they bring cookies.
    pub answered: Vec<Visit>,
}

impl SessionNotes {
    pub fn new(setup: &Setup) -> Option<Box<Self>> {
        setup.workload.sessions.map(|_| Box::default())
    }

    pub fn send(&mut self, setup: &Setup, visit: &Visit) {
        if setup
            .sticky
            .is_some_and(|sticky| sticky.by == StickyBy::Table)
        {
            self.table.note(setup, visit);
        }
    }

    /// The server that keeps a session, if the node may use it now. `cookies`: what the clients know.
    pub fn keeper(
        &self,
        setup: &Setup,
        cookies: &LastServers,
        session: Session,
        candidates: &Candidates<'_>,
    ) -> Option<ServerId> {
        let sticky = setup.sticky.as_ref()?;
        let LastServers(known) = if sticky.by == StickyBy::Table {
            &self.table
        } else {
            cookies
        };
        let stay = known
            .get(&session.number)
            .filter(|stay| stay.session == session)?;
        let server = stay.server.0;
        let is_kept = stay.lasts(sticky, candidates.at_ns())
            && (candidates.is_eligible(server, false)
                || (sticky.draining == WhenDraining::Stay && candidates.only_drains(server)))
            && (sticky.when_full == WhenFull::Wait || candidates.has_room(server));
        is_kept.then_some(stay.server)
    }

    /// The node has stopped. Clients keep their cookies.
    pub fn reset(&mut self) {
        self.table = LastServers::default();
    }
}

/// On a quantum boundary the clients know which servers have answered them since the last one.
pub fn tell_clients<'a>(
    setup: &Setup,
    cookies: &mut LastServers,
    nodes: impl Iterator<Item = (&'a mut SessionNotes, &'a mut NodeCounters)>,
) {
    let mut nodes: Vec<_> = nodes.collect();
    let all = (0..).zip(&mut nodes);
    let visits =
        all.flat_map(|(node, (notes, _))| notes.answered.drain(..).map(move |visit| (visit, node)));
    let mut visits: Vec<(Visit, usize)> = visits.collect();
    visits.sort_unstable();
    for (visit, node) in visits {
        let has_moved = cookies.note(setup, &visit);
        if let Some(has_moved) = has_moved.filter(|_| setup.window().contains(&visit.at_ns)) {
            let stays = &mut nodes[node].1.stays;
            stays.returned += 1;
            stays.moved += u64::from(has_moved);
        }
    }
}
