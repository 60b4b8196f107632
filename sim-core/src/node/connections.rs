//! Connections that last ([`ConnectionsConfig`]): the policy selects a server when a connection is opened, and the requests
//! of that connection follow it.
//!
//! A node stands for a machine whose clients keep some connections open. A connection carries any number of requests at a time,
//! as in HTTP/2, so nothing else closes it: not a timeout, nor what the node knows about the server. Whether it still stands is
//! looked up when a request needs it.
//!
//! Otherwise connections matter only where they cost a handshake. Then the node has a pool for each server, as in HTTP/1.

use std::ops::Range;

use super::health::track::Now;
use crate::base::ids::{NodeId, ServerId};
use crate::base::rng::{Purpose, Stream, below};
use crate::base::time::Nanos;
use crate::config::ConnectionsConfig;
use crate::config::setup::Setup;

#[derive(Clone, Debug)]
pub struct Connections {
    /// `None`: there are pools.
    config: Option<ConnectionsConfig>,
    stream: Stream,
    all: Vec<Connection>,
    /// Connections in the pool of each server that carry no attempt.
    idle: Vec<u32>,
    /// Faults `reconnect` that have happened.
    reconnects: usize,
    /// Connections whose clients have not come back since.
    away: Range<u32>,
}

#[derive(Clone, Copy, Debug)]
struct Connection {
    server: ServerId,
    /// When it ends by age or with its server [ns]; 0: it was found closed.
    ends_ns: Nanos,
    /// When the attempt was sent that pays for its handshake [ns].
    handshake_ns: Option<Nanos>,
    was_used: bool,
}

/// Whether an attempt opens its connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Opening {
    /// An earlier attempt has done it.
    None,
    /// There is no handshake, or it is used for the first time and stands for one that is older than
    /// the run.
    Free,
    Paid,
}

const CLOSED: Connection = Connection {
    server: ServerId(0),
    ends_ns: 0,
    handshake_ns: None,
    was_used: true,
};

impl Connections {
    /// `None`: they do not matter.
    pub fn new(setup: &Setup, node: NodeId) -> Option<Self> {
        let config = setup.workload.attempts.connections;
        let (lasting, pools) = config.map_or((0, setup.servers), |config| (config.per_node, 0));
        (config.is_some() || setup.has_handshakes()).then(|| Self {
            config,
            stream: setup.node_stream(Purpose::Connections, node),
            all: vec![
                Connection {
                    was_used: false,
                    ..CLOSED
                };
                lasting as usize
            ],
            idle: vec![0; pools as usize],
            reconnects: 0,
            away: 0..0,
        })
    }

    /// The connection of a new request: always the same for a session.
    pub fn draw(&mut self, setup: &Setup, session: Option<u32>, at_ns: Nanos) -> u32 {
        let per_node = self.all.len() as u32;
        while setup
            .plan
            .reconnects
            .get(self.reconnects)
            .is_some_and(|own| own.at_ns <= at_ns)
        {
            self.reconnects += 1;
            self.reset();
            self.away = 0..per_node;
        }
        match session {
            _ if per_node == 0 => 0,
            Some(number) => number % per_node,
            None => self
                .away
                .next()
                .unwrap_or_else(|| below(&mut self.stream, per_node)),
        }
    }

    /// The server of a connection that stands.
    pub fn server(&self, connection: u32, at_ns: Nanos) -> Option<ServerId> {
        let Connection {
            server, ends_ns, ..
        } = *self.all.get(connection as usize)?;
        (at_ns < ends_ns).then_some(server)
    }

    /// A connection carries an attempt: this one of those that last, or any of a pool.
    pub fn send(
        &mut self,
        setup: &Setup,
        connection: Option<u32>,
        server: ServerId,
        at_ns: Nanos,
    ) -> Opening {
        let Some(ConnectionsConfig { max_age_ns, .. }) = self.config else {
            let idle = &mut self.idle[server.0 as usize];
            let opening = if *idle == 0 {
                Opening::Paid
            } else {
                Opening::None
            };
            *idle = idle.saturating_sub(1);
            return opening;
        };
        let closed = connection.filter(|connection| self.server(*connection, at_ns).is_none());
        let Some(closed) = closed.map(|closed| &mut self.all[closed as usize]) else {
            return Opening::None;
        };
        let oldest_ns = max_age_ns.map_or(Nanos::MAX, |ns| at_ns.saturating_add(ns));
        let ends_ns = oldest_ns.min(setup.plan.next_goodbye_ns(server.0, at_ns));
        let handshake_ns = (closed.was_used && setup.has_handshakes()).then_some(at_ns);
        *closed = Connection {
            server,
            ends_ns,
            handshake_ns,
            was_used: true,
        };
        if handshake_ns.is_some() {
            Opening::Paid
        } else {
            Opening::Free
        }
    }

    /// The connection of an attempt returns to its pool.
    pub fn answered(&mut self, server: ServerId) {
        if let Some(idle) = self.idle.get_mut(server.0 as usize) {
            *idle += 1;
        }
    }

    /// A client that gives up during the handshake has no connection.
    pub fn give_up(&mut self, connection: u32, sent_ns: Nanos) {
        let own = self.all.get_mut(connection as usize);
        if let Some(own) = own.filter(|own| own.handshake_ns == Some(sent_ns)) {
            *own = CLOSED;
        }
    }

    /// The connections to a server are found closed.
    pub fn lose(&mut self, server: ServerId) {
        self.end(server, 0);
    }

    fn end(&mut self, server: ServerId, at_ns: Nanos) {
        for ended in self
            .all
            .iter_mut()
            .filter(|connection| connection.server == server)
        {
            ended.ends_ns = ended.ends_ns.min(at_ns);
        }
        if let Some(idle) = self.idle.get_mut(server.0 as usize) {
            *idle = 0;
        }
    }

    /// Servers have gone down or come up: either way it is another process, and its machine says so.
    pub fn follow(&mut self, now: &Now<'_>, node: u32) {
        let told_ns = now.ns() + (now.setup.round_trip_ns / 2.0) as Nanos;
        for &(server, _) in &now.truth.changed {
            if now.ends_connections(node, server) {
                self.end(server, told_ns);
            }
        }
    }

    /// All are closed.
    pub fn reset(&mut self) {
        self.all.fill(CLOSED);
        self.idle.fill(0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::fleet;

    #[test]
    fn a_refusal_ends_the_connections_to_its_server_that_were_open() {
        let scenario = fleet("workload.connections = { per_node = 4 }");
        let setup = Setup::new(&scenario, 0, 0);
        let mut all = Connections::new(&setup, NodeId(0)).expect("they last");
        let [one, other] = [ServerId(0), ServerId(1)];
        for (connection, server) in [(0, one), (1, other), (2, one)] {
            assert_ne!(
                all.send(&setup, Some(connection), server, 10),
                Opening::None
            );
        }
        all.lose(one);
        assert_ne!(all.send(&setup, Some(0), one, 15), Opening::None);
        assert_eq!(all.send(&setup, Some(1), other, 15), Opening::None);
        let servers = [0, 1, 2, 3].map(|connection| all.server(connection, 15));
        assert_eq!(servers, [Some(one), Some(other), None, None]);
    }
}
