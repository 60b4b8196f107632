//! Service at a speed that changes.
//!
//! At any moment all requests in service have the same speed. So one work clock runs at that speed, and each request is
//! done at a fixed reading of the clock. A change of speed changes no reading: O(log n) per event (the virtual time of
//! Demers, Keshav and Shenker, 1989).
//!
//! Readings are integers ([`FULL_SPEED`] is one nanosecond of work), so results do not depend on how often the clock is
//! advanced. A request finishes at the first whole nanosecond at which its work is done; requests that finish at the same
//! moment do so in the order of their readings, then of admission.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use crate::base::ids::ServerId;
use crate::base::rng::{Purpose, Rng, Stream};
use crate::base::time::{Nanos, rounded};
use crate::base::ziggurat::unit;
use crate::config::setup::Setup;
use crate::config::setup::conduct::{ConductSetup, FULL_SPEED};
use crate::model::distribution::ServiceSampler;
use crate::server::overlap_ns;

#[derive(Clone, Debug, Default)]
pub(super) struct WorkClock {
    /// Noisy neighbour, and pauses.
    disturbances: [Option<Disturbance>; 2],
    /// Time inside the measurement window that each of them took.
    pub taken_ns: [Nanos; 2],
    /// Everything up to this moment has been counted.
    at_ns: Nanos,
    /// The reading: work of a request that has always been in service.
    work: u128,
    /// Busy time inside the measurement window of such a request, in units of `1 / FULL_SPEED` ns.
    given: u128,
    /// Work per nanosecond.
    speed: u64,
    /// Part of a slot that each request has.
    share: u64,
    load: Load,
    /// Busy time of all slots inside the measurement window.
    pub busy_ns: u128,
    /// The same since the run began.
    pub worked_ns: Nanos,
    /// Readings at which requests are done, with their admission numbers.
    pub finishing: BinaryHeap<Reverse<(u128, u32)>>,
    /// When the server checks its requests next.
    filed_ns: Option<Nanos>,
    /// Number of the newest check: earlier ones are void.
    looks: u32,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Load {
    pub slots: u32,
    pub active: u32,
    pub in_server: u32,
}

/// Alternates between off and on, whatever the server does.
#[derive(Clone, Debug)]
struct Disturbance {
    is_on: bool,
    end_ns: Nanos,
    stream: Stream,
}

impl Disturbance {
    /// Draws how long the present state lasts.
    fn extend(&mut self, lengths: &[ServiceSampler; 2]) {
        let length = lengths[usize::from(self.is_on)].sample_ns(self.stream.next_u64());
        let length_ns = rounded(length).unwrap_or(length as u64).max(1);
        self.end_ns = self.end_ns.saturating_add(length_ns);
    }
}

/// Lengths of both states of each disturbance.
fn lengths(conduct: &ConductSetup) -> [Option<&[ServiceSampler; 2]>; 2] {
    [
        conduct.antagonist.as_ref().map(|(lengths, _)| lengths),
        conduct.pauses.as_ref(),
    ]
}

impl WorkClock {
    pub(super) fn new(setup: &Setup, conduct: &ConductSetup, id: ServerId) -> Self {
        // No run starts with a pause.
        let starts = [
            (Purpose::Antagonist, conduct.antagonist_share),
            (Purpose::Pauses, 0.0),
        ];
        let disturbances = std::array::from_fn(|i| {
            let (purpose, share_on) = starts[i];
            let mut stream = setup.server_stream(purpose, id);
            lengths(conduct)[i].map(|lengths| {
                let is_on = unit(stream.next_u64()) < share_on;
                let mut disturbance = Disturbance {
                    is_on,
                    end_ns: 0,
                    stream,
                };
                disturbance.extend(lengths);
                disturbance
            })
        });
        let mut clock = Self {
            disturbances,
            share: FULL_SPEED,
            ..Self::default()
        };
        clock.set_speed(conduct);
        clock
    }

    fn are_on(&self) -> [bool; 2] {
        self.disturbances
            .each_ref()
            .map(|one| one.as_ref().is_some_and(|one| one.is_on))
    }

    /// When a disturbance begins or ends next; [`Nanos::MAX`]: never.
    fn next_change_ns(&self) -> Nanos {
        self.disturbances
            .iter()
            .flatten()
            .map(|one| one.end_ns)
            .min()
            .unwrap_or(Nanos::MAX)
    }

    /// When the present pause ends; 0: there is none.
    pub(super) fn resumes_ns(&self) -> Nanos {
        let [_, pause] = &self.disturbances;
        pause
            .as_ref()
            .filter(|pause| pause.is_on)
            .map_or(0, |pause| pause.end_ns)
    }

    pub(super) fn advance(&mut self, setup: &Setup, conduct: &ConductSetup, at_ns: Nanos) {
        while self.next_change_ns() <= at_ns {
            let change_ns = self.next_change_ns();
            self.count_to(setup, change_ns);
            for (one, lengths) in self.disturbances.iter_mut().zip(lengths(conduct)) {
                if let (Some(one), Some(lengths)) = (one, lengths)
                    && one.end_ns == change_ns
                {
                    one.is_on = !one.is_on;
                    one.extend(lengths);
                }
            }
            self.set_speed(conduct);
        }
        self.count_to(setup, at_ns);
    }

    fn count_to(&mut self, setup: &Setup, at_ns: Nanos) {
        let inside_ns = overlap_ns(setup, self.at_ns, at_ns);
        let are_on = self.are_on();
        for (taken_ns, is_on) in self.taken_ns.iter_mut().zip(are_on) {
            *taken_ns += inside_ns * Nanos::from(is_on);
        }
        self.work += u128::from(self.speed) * u128::from(at_ns - self.at_ns);
        self.given += u128::from(self.share) * u128::from(inside_ns);
        let slots_in_use = self.load.active.min(self.load.slots);
        self.busy_ns += u128::from(slots_in_use) * u128::from(inside_ns);
        self.worked_ns += Nanos::from(slots_in_use) * (at_ns - self.at_ns);
        self.at_ns = at_ns;
    }

    fn set_speed(&mut self, conduct: &ConductSetup) {
        let Load {
            slots,
            active,
            in_server,
        } = self.load;
        let left = match (self.are_on(), &conduct.antagonist) {
            ([_, true], _) => 0,
            ([true, _], Some((_, speed))) => *speed,
            _ => FULL_SPEED,
        };
        self.speed = conduct.speed(left, slots, active, in_server);
        self.share = conduct.share(FULL_SPEED, slots, active);
    }

    /// Starts the service of a request that takes `service_ns` at full speed.
    pub(super) fn begin(&mut self, admission: u32, service_ns: Nanos) {
        let reading = self.work + u128::from(service_ns) * u128::from(FULL_SPEED);
        self.finishing.push(Reverse((reading, admission)));
    }

    pub(super) fn remove(&mut self, admission: u32) {
        self.finishing
            .retain(|&Reverse((_, other))| other != admission);
    }

    /// Busy time inside the measurement window of a request that has always been in service.
    pub(super) const fn given_ns(&self) -> Nanos {
        (self.given / FULL_SPEED as u128) as Nanos
    }

    /// Takes a request that is done by now; returns its admission number.
    pub(super) fn take_finished(&mut self) -> Option<u32> {
        let &Reverse((reading, admission)) = self.finishing.peek()?;
        (reading <= self.work).then(|| {
            self.finishing.pop();
            admission
        })
    }

    /// Time and number of the next check, given the present `load`; `None` if there is none, or if it has been filed.
    pub(super) fn next_check(
        &mut self,
        setup: &Setup,
        conduct: &ConductSetup,
        load: Load,
    ) -> Option<(Nanos, u32)> {
        if self.load != load {
            self.load = load;
            self.set_speed(conduct);
        }
        let next_ns = self.finishing.peek().map(|Reverse((reading, _))| {
            let left = reading.saturating_sub(self.work);
            let in_ns = if self.speed == 0 {
                u128::MAX
            } else {
                left.div_ceil(self.speed.into())
            };
            let in_ns = Nanos::try_from(in_ns).unwrap_or(Nanos::MAX);
            self.at_ns.saturating_add(in_ns).min(self.next_change_ns())
        });
        if next_ns == self.filed_ns {
            return None;
        }
        self.filed_ns = next_ns;
        self.looks = self.looks.wrapping_add(1);
        let at_ns = next_ns.filter(|&at_ns| at_ns < setup.over_ns())?;
        Some((at_ns, self.looks))
    }

    /// Whether this is the newest check; then it is no longer filed.
    pub(super) fn is_due(&mut self, number: u32) -> bool {
        self.looks == number && self.filed_ns.take().is_some()
    }
}
