//! Plausibility checks: what is wrong with a heartbeat, and what the load balancer does about it.
//!
//! | flaw | sign | effect |
//! |---|---|---|
//! | [`Flaw::NoSlots`] | capacity 0 | rejected |
//! | [`Flaw::BadLatency`] | latency negative, not a number, or above an hour | the previous latency stays |
//! | [`Flaw::TooActive`] | more requests in service than slots | none |
//! | [`Flaw::TooLoaded`] | load above slots and queue of the server | load cut to that |
//! | [`Flaw::Late`] | version below the known one | ignored; normal where the network reorders |
//! | [`Flaw::TwoFaced`] | the known version with other content | the first stays |
//! | [`Flaw::FarOff`] | latency far from the load balancer's own measurement | a strike |
//!
//! A plausible latency takes a strike back. From `strikes` strikes until none is left, the load balancer uses its
//! own measurement instead: the time from request to response without the mean network delay, and its own
//! requests in flight as load. Latencies are compared after `min_answers` responses, and once per response at most:
//! old measurements say nothing about a server that has been idle. The latency used instead decays like reported
//! ones (`heartbeat.latency_decay`), so that the server is tried again and can end its quarantine.

use super::ServerState;
use crate::base::rng::mix;
use crate::base::time::{Nanos, SECOND};
use crate::document::prelude::*;
use crate::messages::Report;
use crate::policy::fleet::Fleet;

settings! {
    /// Reports that cannot be true, and what becomes of a server that sends many. A mean with weight 0.1 of
    /// exponential latencies strays by a quarter of itself: a factor of 4 is out of its reach on either side, and
    /// three times in a row all the more.
    #[derive(Copy)]
    pub struct TrustConfig {
        /// A report is far off when its latency differs by more than this factor from the node's own measurement.
        /// Without [trust] every report is believed. Higher: only gross lies are noticed.
        "factor" => factor: f64 = 4.0, above(1.0).to(1_000_000.0), "4";
        /// Answers a node must have seen before it compares. More: slower, fewer false accusations.
        "min_answers" => min_answers: u32 = 10, count(1..).of("responses");
        /// So many reports far off, less those that were not, and the server is quarantined. More: slower, fewer false
        /// accusations.
        "strikes" => strikes: u32 = 3, count(1..=255).of("reports");
        /// Weight of a new answer in the node's own measurement. Higher: quicker and noisier.
        "alpha" => alpha: f64 = 0.1, above(0.0).to(1.0);
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum Flaw {
    NoSlots,
    BadLatency,
    TooActive,
    TooLoaded,
    Late,
    TwoFaced,
    FarOff,
}

pub const FLAWS: usize = 7;

const LATENCY_NS_MAX: f32 = 3_600.0 * SECOND as f32;

#[derive(Clone, Debug)]
pub struct Inspector {
    config: TrustConfig,
    fleet: Fleet,
    servers: Vec<Record>,
    /// Number of flawed heartbeats, by [`Flaw`].
    pub counts: [u64; FLAWS],
    /// How often a server was put into quarantine.
    pub quarantines: u64,
}

#[derive(Clone, Copy, Debug, Default)]
struct Record {
    /// Mean of the load balancer's own measurements.
    own_ns: f32,
    responses: u32,
    /// Hash of the newest heartbeat.
    payload: u32,
    /// Time of the last response [quanta].
    answered: u32,
    strikes: u8,
    quarantined: bool,
    /// A response has arrived since the last comparison.
    fresh: bool,
}

impl Inspector {
    pub fn new(fleet: &Fleet, config: TrustConfig) -> Self {
        let servers = vec![Record::default(); fleet.servers as usize];
        Self {
            config,
            fleet: fleet.clone(),
            servers,
            counts: [0; FLAWS],
            quarantines: 0,
        }
    }

    /// The latency to use, after a heartbeat sent in the quantum `now`, for a server in quarantine.
    pub fn own_latency_ns(&self, server: u32, now: u32) -> Option<f32> {
        let record = &self.servers[server as usize];
        let faded = self.fleet.latency_decay_ns.map_or(1.0, |decay_ns| {
            let decay_quanta = decay_ns as f64 / self.fleet.ticks.quantum_ns as f64;
            libm::exp(-f64::from(now.saturating_sub(record.answered)) / decay_quanta)
        });
        record
            .quarantined
            .then_some((f64::from(record.own_ns) * faded) as f32)
    }

    /// A response has arrived at `at_ns`, `took_ns` after its request was sent.
    pub fn measure(&mut self, server: u32, at_ns: Nanos, took_ns: Nanos) {
        let record = &mut self.servers[server as usize];
        let inside_ns = (took_ns as f32 - self.fleet.round_trip_ns as f32).max(1.0);
        record.own_ns = if record.responses == 0 {
            inside_ns
        } else {
            record.own_ns + self.config.alpha as f32 * (inside_ns - record.own_ns)
        };
        record.responses = record.responses.saturating_add(1);
        record.answered = (at_ns / self.fleet.ticks.quantum_ns) as u32;
        record.fresh = true;
    }

    fn count(&mut self, flaw: Flaw) {
        self.counts[flaw as usize] += 1;
    }

    /// Checks a heartbeat that is newer than `before`. Returns it, possibly changed, unless it is rejected.
    pub(super) fn inspect(&mut self, report: &Report, before: &ServerState) -> Option<Report> {
        if report.capacity == 0 {
            self.count(Flaw::NoSlots);
            return None;
        }
        let mut amended = *report;
        if (0.0..=LATENCY_NS_MAX).contains(&report.latency_ns) {
            self.compare(report);
        } else {
            self.count(Flaw::BadLatency);
            amended.latency_ns = before.latency_ns;
        }
        if report.active > report.capacity {
            self.count(Flaw::TooActive);
        }
        let room = self.fleet.rooms[report.server as usize];
        if u32::from(report.load) > room {
            self.count(Flaw::TooLoaded);
            amended.load = room.min(u32::from(u16::MAX)) as u16;
        }
        self.servers[report.server as usize].payload = payload(report);
        Some(amended)
    }

    fn compare(&mut self, report: &Report) {
        let TrustConfig {
            factor,
            min_answers,
            strikes,
            ..
        } = self.config;
        let record = &mut self.servers[report.server as usize];
        // Latency 0: the server has not completed a request.
        if record.responses < min_answers || !record.fresh || report.latency_ns == 0.0 {
            return;
        }
        record.fresh = false;
        let factor = factor as f32;
        if report.latency_ns > record.own_ns * factor || report.latency_ns * factor < record.own_ns
        {
            record.strikes = record.strikes.saturating_add(1).min(strikes as u8);
            if u32::from(record.strikes) == strikes && !record.quarantined {
                record.quarantined = true;
                self.quarantines += 1;
            }
            self.count(Flaw::FarOff);
        } else {
            record.strikes = record.strikes.saturating_sub(1);
            record.quarantined &= record.strikes > 0;
        }
    }

    /// Counts a heartbeat that is not newer than the known `version`.
    pub(super) fn turn_away(&mut self, report: &Report, version: u32) {
        if report.version < version {
            self.count(Flaw::Late);
        } else if payload(report) != self.servers[report.server as usize].payload {
            self.count(Flaw::TwoFaced);
        }
    }
}

fn payload(report: &Report) -> u32 {
    let Report {
        load,
        active,
        capacity,
        stage,
        latency_ns,
        sent_quantum,
        ..
    } = *report;
    let counts = u64::from(load) | u64::from(active) << 16 | u64::from(capacity) << 32;
    let rest = u64::from(latency_ns.to_bits()) | u64::from(sent_quantum) << 32;
    (mix(mix(counts | (stage as u64) << 48) ^ rest) >> 32) as u32
}
