//! Failures of heartbeats: lost, late or false.
//!
//! Each server has a random stream for them: it is used once per heartbeat, then once per node in the order of sending.

use std::collections::BTreeMap;

use crate::base::ids::ServerId;
use crate::base::rng::{Purpose, RngExt, Stream};
use crate::base::time::Nanos;
use crate::config::Inconsistency;
use crate::config::fault_schedule::ReportChange;
use crate::config::setup::Setup;
use crate::messages::Report;

#[derive(Debug, Default)]
pub struct Misreports {
    /// Index of the next planned change.
    next: usize,
    by_server: BTreeMap<u32, Misreport>,
}

impl Misreports {
    /// Carries out the planned changes up to `quantum` for the servers `first..end`.
    pub fn advance(&mut self, setup: &Setup, quantum: u64, first: u32, end: u32) {
        while let Some(planned) = setup.plan.reports.get(self.next)
            && planned.quantum <= quantum
        {
            for server in planned.first.max(first)..planned.end.min(end) {
                let new = || Misreport::new(setup.server_stream(STREAM, ServerId(server)));
                self.by_server
                    .entry(server)
                    .or_insert_with(new)
                    .change(planned.change);
            }
            self.next += 1;
        }
    }

    /// `None` if the heartbeats of the server are all right.
    pub fn of(&mut self, server: ServerId) -> Option<&mut Misreport> {
        self.by_server
            .get_mut(&server.0)
            .filter(|misreport| misreport.is_on())
    }
}

pub const STREAM: Purpose = Purpose::ReportFault;

/// The present failures of the heartbeats of one server.
#[derive(Clone, Debug)]
pub struct Misreport {
    stream: Stream,
    wrong: Wrong,
    /// Version of the last heartbeat that went backwards, or of the one that is repeated.
    version: Option<u32>,
    /// Number of impossible heartbeats: their kinds take turns.
    impossible: u32,
}

#[derive(Clone, Debug, Default, PartialEq)]
struct Wrong {
    loss: f64,
    delay_ns: Nanos,
    lie: Option<[f64; 2]>,
    inconsistent: Option<(Inconsistency, f64)>,
}

impl Misreport {
    pub fn new(stream: Stream) -> Self {
        Self {
            stream,
            wrong: Wrong::default(),
            version: None,
            impossible: 0,
        }
    }

    pub const fn change(&mut self, change: ReportChange) {
        let wrong = &mut self.wrong;
        match change {
            ReportChange::Loss(share) => wrong.loss = share,
            ReportChange::Delay(by_ns) => wrong.delay_ns = by_ns,
            ReportChange::Lie(lie) => wrong.lie = lie,
            ReportChange::Inconsistent(what) => (wrong.inconsistent, self.version) = (what, None),
        }
    }

    pub fn is_on(&self) -> bool {
        self.wrong != Wrong::default()
    }

    pub fn distort(&mut self, report: Report) -> Report {
        let mut said = report;
        if let Some([load, latency]) = self.wrong.lie {
            // A cast saturates.
            said.load = (f64::from(report.load) * load).round() as u16;
            said.active = said.load.min(report.capacity);
            said.latency_ns = (f64::from(report.latency_ns) * latency) as f32;
        }
        if let Some((what, share)) = self.wrong.inconsistent
            && draw(&mut self.stream, share)
        {
            self.make_inconsistent(what, &mut said);
        }
        said
    }

    fn make_inconsistent(&mut self, what: Inconsistency, said: &mut Report) {
        match what {
            Inconsistency::Impossible => {
                match self.impossible % 4 {
                    0 => said.capacity = 0,
                    1 => {
                        said.active = said.capacity.saturating_add(1);
                        said.load = said.load.max(said.active);
                    }
                    2 => said.latency_ns = -1.0 - said.latency_ns,
                    _ => said.latency_ns = f32::NAN,
                }
                self.impossible = self.impossible.wrapping_add(1);
            }
            Inconsistency::Backwards => {
                let version = self
                    .version
                    .unwrap_or(said.version)
                    .saturating_sub(1)
                    .max(1);
                self.version = Some(version);
                said.version = version;
            }
            Inconsistency::Conflicting => said.version = *self.version.get_or_insert(said.version),
        }
    }

    /// How much longer a heartbeat to one node takes [ns]; `None`: it is lost.
    pub fn extra_ns(&mut self) -> Option<Nanos> {
        (!draw(&mut self.stream, self.wrong.loss)).then_some(self.wrong.delay_ns)
    }
}

/// True with probability `share`; uses the stream only if that is neither 0 nor 1.
fn draw(stream: &mut Stream, share: f64) -> bool {
    share > 0.0 && (share >= 1.0 || stream.random_bool(share))
}
