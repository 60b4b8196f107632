//! Which servers are really up, by the fault schedule: the reference for failure detectors.

use bevy_ecs::prelude::Resource;

use crate::base::ids::ServerId;
use crate::config::fault_schedule::{Change, End};
use crate::config::setup::Setup;

#[derive(Resource, Clone, Debug)]
pub struct ActualState {
    /// Index of the next planned change.
    next: usize,
    servers: Vec<State>,
    /// Servers that crashed or were removed (false) or came up (true) in the last [`ActualState::advance`], in this order.
    pub changed: Vec<(ServerId, bool)>,
}

#[expect(clippy::struct_excessive_bools, reason = "they are independent")]
#[derive(Clone, Copy, Debug)]
struct State {
    /// Neither down nor removed, by the plan.
    up: bool,
    /// It has crashed of overload, and is not back.
    restarts: bool,
    /// What [`ActualState::changed`] said last.
    was_up: bool,
    /// Not yet added, or removed, as planned: no failure to detect.
    leaving: bool,
    /// Its connections hang instead of being reset.
    hangs: bool,
    /// When it last came up [quanta].
    since: u32,
}

impl ActualState {
    pub fn new(setup: &Setup) -> Self {
        let state = |server| {
            let up = server < setup.configured;
            State {
                up,
                was_up: up,
                restarts: false,
                leaving: !up,
                hangs: false,
                since: 0,
            }
        };
        let servers = (0..setup.servers).map(state).collect();
        Self {
            next: 0,
            servers,
            changed: Vec::new(),
        }
    }

    pub fn advance(&mut self, setup: &Setup, quantum: u64) {
        self.changed.clear();
        while let Some(planned) = setup.plan.servers.get(self.next)
            && planned.quantum <= quantum
        {
            self.next += 1;
            for server in planned.first..planned.end {
                let state = &mut self.servers[server as usize];
                state.leaving = match planned.change {
                    Change::Leave => true,
                    Change::Join => false,
                    _ => state.leaving,
                };
                state.up = match planned.change {
                    Change::Crash(_) | Change::Leave | Change::Close => false,
                    Change::Recover | Change::Join | Change::Open => !state.leaving,
                    _ => continue,
                };
                state.hangs = matches!(planned.change, Change::Crash(End::Hanging | End::Vanished));
                self.review(ServerId(server), planned.quantum);
            }
        }
    }

    /// Servers that crashed of overload (false) or came back (true) since the last boundary, each in order of time.
    pub fn break_down(&mut self, mut changes: Vec<(ServerId, bool)>, quantum: u64) {
        changes.sort_by_key(|&(server, _)| server);
        for (server, up) in changes {
            self.servers[server.index()].restarts = !up;
            self.review(server, quantum);
        }
    }

    fn review(&mut self, server: ServerId, quantum: u64) {
        let state = &mut self.servers[server.index()];
        let up = state.up && !state.restarts;
        if std::mem::replace(&mut state.was_up, up) != up {
            self.changed.push((server, up));
            if up {
                state.since = quantum as u32;
            }
        }
    }

    pub fn hangs(&self, server: ServerId) -> bool {
        self.servers[server.index()].hangs
    }

    pub fn up_since(&self, server: ServerId, since: u32) -> bool {
        self.servers[server.index()].was_up && self.since(server) <= since
    }

    pub fn is_leaving(&self, server: ServerId) -> bool {
        self.servers[server.index()].leaving
    }

    /// When a server last came up [quanta].
    pub fn since(&self, server: ServerId) -> u32 {
        self.servers[server.index()].since
    }
}
