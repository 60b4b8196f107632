//! A server as the simulation has it: slots, a queue, and what accidents do to it.

use std::collections::VecDeque;

use sim_core::base::ids::ServerId;
use sim_core::base::rng::{Purpose, Stream, below};
use sim_core::base::time::Nanos;
use sim_core::config::Slowdown;
use sim_core::config::fault_schedule::{Change, End};
use sim_core::config::setup::{GroupSetup, Setup};

use crate::sockets::Token;

/// Steps of a share.
const PARTS: u32 = 1 << 30;

/// What somebody has asked for.
#[derive(Clone, Copy, Debug)]
pub enum Ask {
    /// It waits like a request, but takes no time.
    Check,
    /// With its demand.
    Request(u64),
}

pub struct Server<'a> {
    group: &'a GroupSetup,
    /// Demands are service times.
    is_service: bool,
    /// Counts crashes and returns: connections from before stay mute.
    pub life: u32,
    down: Option<End>,
    slots: u32,
    slow: Option<Slowdown>,
    /// Share of errors, and whether checks are spared.
    failing: Option<(f64, bool)>,
    /// It was told to stop, and fails its checks.
    is_stopping: bool,
    busy: u32,
    waiting: VecDeque<(Token, Ask)>,
    draws: Stream,
}

impl<'a> Server<'a> {
    pub fn new(setup: &Setup, group: &'a GroupSetup, id: ServerId) -> Self {
        Self {
            group,
            is_service: setup.demand_is_service,
            life: 0,
            down: None,
            slots: group.capacity,
            slow: None,
            failing: None,
            is_stopping: false,
            busy: 0,
            waiting: VecDeque::new(),
            draws: setup.server_stream(Purpose::ServerFault, id),
        }
    }

    pub fn change(&mut self, change: Change) {
        match change {
            Change::Crash(end) => self.lose(Some(end)),
            Change::Recover | Change::Open | Change::Join => self.lose(None),
            Change::Slow(slowdown) => self.slow = Some(slowdown),
            Change::Heal => self.slow = None,
            Change::FailFast {
                share,
                passes_checks,
            } => {
                self.failing = Some((share, passes_checks));
            }
            Change::Sound => self.failing = None,
            Change::Slots(slots) => self.slots = slots,
            Change::AllSlots => self.slots = self.group.capacity,
            Change::Stop => self.is_stopping = true,
            // It tells nobody.
            Change::Drain | Change::Resume | Change::Leave | Change::Close => {}
        }
    }

    fn lose(&mut self, down: Option<End>) {
        (self.down, self.is_stopping) = (down, false);
        self.life += 1;
        self.busy = 0;
        self.waiting.clear();
    }

    /// The status of an answer at once; `None`: it waits, or nobody ever answers.
    pub fn ask(&mut self, from: Token, ask: Ask) -> Option<u16> {
        if self.down.is_some() {
            return None;
        }
        if self.is_stopping && matches!(ask, Ask::Check) {
            return Some(500);
        }
        if let Some((share, spares_checks)) = self.failing
            && !(spares_checks && matches!(ask, Ask::Check))
            && f64::from(below(&mut self.draws, PARTS)) < share * f64::from(PARTS)
        {
            return Some(500);
        }
        if self.busy + self.waiting.len() as u32 >= self.group.room_with(self.slots) {
            return Some(503);
        }
        self.waiting.push_back((from, ask));
        None
    }

    /// Starts the next one if a slot is free; returns who asked, and how long it takes [ns].
    pub fn begin(&mut self) -> Option<(Token, Nanos)> {
        if self.busy >= self.slots {
            return None;
        }
        let (from, ask) = self.waiting.pop_front()?;
        self.busy += 1;
        Some((
            from,
            match ask {
                Ask::Check => 0,
                Ask::Request(demand) => self.group.service_ns(demand, self.is_service, self.slow),
            },
        ))
    }

    /// What began in this life has ended. False: it was lost.
    pub fn end(&mut self, life: u32) -> bool {
        let is_same = life == self.life;
        self.busy -= u32::from(is_same);
        is_same
    }
}
