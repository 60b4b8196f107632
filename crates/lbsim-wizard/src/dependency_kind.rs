//! Sizes the queue of a dependency, such as a database or another service.

/// The default listen backlog of NGINX and Apache.
const DEFAULT_LISTEN_BACKLOG: u32 = 511;

/// How a server of a dependency limits the calls that it accepts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DependencyKind {
    /// It works on one query per core. Its other connections wait, and further calls are refused.
    Database {
        /// The number of queries that it works on concurrently.
        cores: u32,
        /// The maximum number of open connections.
        connections: u32,
    },
    /// It works on all of its connections concurrently. Further calls wait in the listen backlog.
    Service,
}

impl DependencyKind {
    /// Returns how many calls can wait at one server.
    pub const fn backlog(self) -> u32 {
        match self {
            Self::Database { cores, connections } => connections.saturating_sub(cores),
            Self::Service => DEFAULT_LISTEN_BACKLOG,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_database_queues_the_connections_that_exceed_its_cores() {
        let backlog =
            |cores, connections| DependencyKind::Database { cores, connections }.backlog();
        assert_eq!(backlog(8, 100), 92);
        assert_eq!(backlog(8, 4), 0);
    }
}
