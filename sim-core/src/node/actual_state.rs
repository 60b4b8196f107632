//! The ground truth about which servers are up, against which failure detection is measured.

use bevy_ecs::prelude::Resource;

use crate::config::fault_schedule::{CrashMode, ServerChange};
use crate::config::params::RunParams;
use crate::model::failure::ProcessChange;
use crate::util::ids::ServerId;

/// A server that fails at least this share of its requests does more harm than good, so a node is
/// right to mark it as down.
const MIN_BROKEN_SHARE: f64 = 0.5;

/// Whether a node should send requests to a server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Truth {
    /// It should.
    Serving,
    /// It should not, because the server has crashed or cannot be reached.
    Failed,
    /// It should not for another reason: the server is not in the fleet, drains, or returns mostly
    /// errors.
    Withdrawn,
}

/// Which servers are actually up, according to the fault schedule and to overload crashes.
#[derive(Resource, Clone, Debug)]
pub(crate) struct ActualState {
    /// The index of the next server change in the fault schedule.
    next: usize,
    servers: Vec<ServerStatus>,
    /// The servers that changed in the current control step, in order. The flag is `true` if the
    /// server came up, and `false` if it crashed or was removed.
    pub(crate) changed: Vec<(ServerId, bool)>,
    /// The servers whose [`Truth`] may have changed in the current control step.
    pub(crate) affected: Vec<ServerId>,
}

#[expect(clippy::struct_excessive_bools, reason = "they are independent")]
#[derive(Clone, Copy, Debug)]
struct ServerStatus {
    /// Whether the server is up according to the fault schedule.
    up: bool,
    /// Whether the server is restarting after an overload crash.
    is_restarting: bool,
    /// Whether the server is up, as last published in [`ActualState::changed`].
    was_up: bool,
    /// Whether the server has not been added yet or was removed on purpose. Its absence is then not
    /// a failure.
    leaving: bool,
    is_draining: bool,
    /// Whether the server returns mostly errors.
    is_broken: bool,
    /// Whether the server's connections hang instead of being reset.
    hangs: bool,
    /// The quantum in which the server last came up.
    since: u32,
}

impl ActualState {
    /// Creates the state at time 0, when only the initially configured servers are up.
    pub(crate) fn new(params: &RunParams) -> Self {
        let state = |server| {
            let up = server < params.initial_servers;
            ServerStatus {
                up,
                was_up: up,
                is_restarting: false,
                leaving: !up,
                is_draining: false,
                is_broken: false,
                hangs: false,
                since: 0,
            }
        };
        let servers = (0..params.servers).map(state).collect();
        Self {
            next: 0,
            servers,
            changed: Vec::new(),
            affected: Vec::new(),
        }
    }

    /// Applies the planned changes that are due by `quantum`, and replaces [`Self::changed`] with
    /// them.
    pub(crate) fn advance(&mut self, params: &RunParams, quantum: u64) {
        self.changed.clear();
        self.affected.clear();
        while let Some(planned) = params.plan.servers.get(self.next)
            && planned.quantum <= quantum
        {
            self.next += 1;
            for server in planned.first..planned.end {
                let state = &mut self.servers[server as usize];
                self.affected.push(ServerId(server));
                match planned.change {
                    ServerChange::Leave => state.leaving = true,
                    ServerChange::Join => (state.leaving, state.is_draining) = (false, false),
                    ServerChange::Drain => state.is_draining = true,
                    ServerChange::Resume | ServerChange::Open => state.is_draining = false,
                    ServerChange::FailFast { share, .. } => {
                        state.is_broken = share >= MIN_BROKEN_SHARE;
                    }
                    ServerChange::EndFailFast => state.is_broken = false,
                    _ => {}
                }
                state.up = match planned.change {
                    ServerChange::Crash(_) | ServerChange::Leave | ServerChange::Close => false,
                    ServerChange::Recover | ServerChange::Join | ServerChange::Open => {
                        !state.leaving
                    }
                    _ => continue,
                };
                state.hangs = matches!(
                    planned.change,
                    ServerChange::Crash(CrashMode::Hang | CrashMode::Unreachable)
                );
                self.publish_change(ServerId(server), planned.quantum);
            }
        }
    }

    /// Applies the unplanned crashes and restarts since the last boundary. The changes of each
    /// server must be in time order.
    pub(crate) fn apply_overload_crashes(
        &mut self,
        mut changes: Vec<(ServerId, ProcessChange)>,
        quantum: u64,
    ) {
        changes.sort_by_key(|&(server, _)| server);
        for (server, change) in changes {
            let state = &mut self.servers[server.index()];
            state.is_restarting = change != ProcessChange::Restarted;
            if change == ProcessChange::KilledInHang {
                (state.up, state.hangs) = (!state.leaving, false);
            }
            self.affected.push(server);
            self.publish_change(server, quantum);
        }
    }

    /// Adds `server` to [`Self::changed`] if it has gone down or come up.
    fn publish_change(&mut self, server: ServerId, quantum: u64) {
        let state = &mut self.servers[server.index()];
        let up = state.up && !state.is_restarting;
        if std::mem::replace(&mut state.was_up, up) != up {
            self.changed.push((server, up));
            if up {
                state.since = quantum as u32;
            }
        }
    }

    /// Returns whether the connections to `server` hang instead of being reset.
    pub(crate) fn hangs(&self, server: ServerId) -> bool {
        self.servers[server.index()].hangs
    }

    /// Returns the truth about `server` for a node that can reach it.
    pub(crate) fn truth(&self, server: ServerId) -> Truth {
        let state = &self.servers[server.index()];
        if !state.was_up && !state.leaving {
            Truth::Failed
        } else if state.leaving || state.is_draining || state.is_broken {
            Truth::Withdrawn
        } else {
            Truth::Serving
        }
    }

    /// Returns whether `server` is absent on purpose: not added yet, or removed.
    pub(crate) fn is_leaving(&self, server: ServerId) -> bool {
        self.servers[server.index()].leaving
    }

    /// Returns the quantum in which `server` last came up.
    pub(crate) fn started_at(&self, server: ServerId) -> u32 {
        self.servers[server.index()].since
    }
}
