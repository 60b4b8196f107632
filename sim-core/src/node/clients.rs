//! Clients in a closed loop: each sends a request, waits until it ends, thinks, and sends the next. So few requests meet slow
//! times, and latencies are optimistic ("coordinated omission", G. Tene). The open loop measures what users experience.
//!
//! Clients are divided among the nodes as requests are: client `c` starts at node `c mod n`, where all get the same. It has its own random stream, so it does the same under every policy.
//!
//! **While its node is down**, a client sends at most once per quantum. Its requests are lost until the crash is noticed
//! (`nodes.failover_delay`). Then, or when the node leaves, it moves to another node with its next request, and stays there.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};

use crate::base::ids::NodeId;
use crate::base::rng::{Purpose, Rng, Stream, stream};
use crate::base::time::{Nanos, rounded};
use crate::config::SessionsConfig;
use crate::config::setup::Setup;
use crate::config::setup::work::KindSetup;
use crate::model::key_popularity::KeySampler;

use super::sessions::OpenSession;
use super::traffic::Arrival;

/// Sessions of clients in a closed loop have numbers from here on.
const OF_CLIENT: u32 = 1 << 31;

#[derive(Clone, Debug)]
pub struct Clients {
    kinds: Vec<KindSetup>,
    keys: Option<KeySampler>,
    sessions: Option<SessionsConfig>,
    /// When each sends its next request [ns], and its number. Those that wait for a response are not here.
    thinking: BinaryHeap<Reverse<(Nanos, u32)>>,
    all: BTreeMap<u32, Client>,
    pub is_up: bool,
    quantum_ns: Nanos,
}

/// What a client takes along to another node.
#[derive(Clone, Debug)]
pub struct Client {
    stream: Stream,
    session: OpenSession,
}

impl Clients {
    pub fn new(setup: &Setup, node: NodeId, is_up: bool) -> Option<Self> {
        let count = setup
            .kinds
            .iter()
            .rfind(|kind| kind.think.is_some())?
            .clients_end;
        let mut clients = Self {
            kinds: setup.kinds.clone(),
            keys: setup.keys,
            sessions: setup.workload.sessions,
            thinking: BinaryHeap::new(),
            all: BTreeMap::new(),
            is_up,
            quantum_ns: setup.ticks.quantum_ns,
        };
        for client in setup.split.numbers_of(node.0, count) {
            let stream = stream(setup.seed, setup.replication, Purpose::Client, client);
            let session = OpenSession::new(OF_CLIENT + client);
            clients.all.insert(client, Client { stream, session });
            clients.think(client, 0);
        }
        Some(clients)
    }

    /// A client thinks from `at_ns` on.
    pub fn think(&mut self, client: u32, at_ns: Nanos) {
        let Some(Client { stream, .. }) = self.all.get_mut(&client) else {
            return;
        };
        let own = self.kinds.iter().find(|kind| client < kind.clients_end);
        let think = own
            .and_then(|own| own.think.as_ref())
            .expect("each client is of a kind");
        let thought = think.sample_ns(stream.next_u64());
        let thought_ns = rounded(thought).unwrap_or(thought as Nanos).max(1);
        let mut next_ns = at_ns.saturating_add(thought_ns);
        if !self.is_up {
            next_ns = next_ns.max((at_ns / self.quantum_ns + 1) * self.quantum_ns);
        }
        self.thinking.push(Reverse((next_ns, client)));
    }

    /// When the next request is sent [ns]; `Nanos::MAX`: never.
    pub fn next_ns(&self) -> Nanos {
        self.next().map_or(Nanos::MAX, |(at_ns, _)| at_ns)
    }

    pub fn next(&self) -> Option<(Nanos, u32)> {
        self.thinking.peek().map(|Reverse(next)| *next)
    }

    pub fn take(&mut self) -> Option<(Nanos, u32)> {
        self.thinking.pop().map(|Reverse(next)| next)
    }

    /// The next request of a client.
    pub fn ask(&mut self, client: u32, at_ns: Nanos) -> Arrival {
        let mut request = Arrival {
            at_ns,
            ..Arrival::default()
        };
        let Some(Client { stream, session }) = self.all.get_mut(&client) else {
            return request;
        };
        request.demand = stream.next_u64();
        request.key = self.keys.as_ref().map_or(0, |keys| keys.draw(stream));
        if let Some(config) = &self.sessions {
            session.ask(config, &mut request, stream);
        }
        request
    }

    pub fn release(&mut self, client: u32) -> Option<Client> {
        self.all.remove(&client)
    }

    /// A client comes from another node, and sends at `at_ns`.
    pub fn adopt(&mut self, number: u32, client: Client, at_ns: Nanos) {
        self.all.insert(number, client);
        self.thinking.push(Reverse((at_ns, number)));
    }
}
