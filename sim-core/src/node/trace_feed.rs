//! Distributes the requests of a trace to the load balancers, which take turns.

use bevy_ecs::prelude::Resource;

use super::traffic::Traffic;
use crate::base::time::Nanos;
use crate::config::{Arrivals, Scenario};
use crate::model::arrivals::{TraceRecord, TraceSource};
use crate::model::split::Split;

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RunError {
    #[error("cannot read the trace: {0}")]
    Trace(String),
    #[error("the scenario's arrivals are a trace, and no trace was given")]
    NoTrace,
    /// The run was ended because it would have filled the memory.
    #[error("{0}")]
    Memory(String),
}

#[derive(Resource, Default)]
pub struct TraceFeed {
    source: Option<Box<dyn TraceSource>>,
    next: Option<TraceRecord>,
    /// Of the records before `next`.
    count: u64,
    error: Option<RunError>,
}

impl TraceFeed {
    /// # Errors
    /// When the trace is missing, its first record cannot be read, or it comes after the end of the run.
    pub fn new(
        scenario: &Scenario,
        source: Option<Box<dyn TraceSource>>,
    ) -> Result<Self, RunError> {
        let mut feed = Self::default();
        if let Arrivals::Trace(config) = &scenario.workload.arrivals {
            feed.source = Some(source.ok_or(RunError::NoTrace)?);
            feed.read();
            let first_ns = feed.next_ns().unwrap_or(0);
            config
                .check_start(first_ns, scenario.duration_ns)
                .map_err(RunError::Trace)?;
        }
        feed.take_error().map_or(Ok(feed), Err)
    }

    pub fn feed(&mut self, split: &Split, end_ns: Nanos, traffic: &mut [Traffic]) {
        while let Some(record) = self.next.filter(|record| record.at_ns < end_ns) {
            traffic[split.node_of(self.count, record.at_ns) as usize].feed(record);
            self.count += 1;
            self.read();
        }
    }

    pub fn next_ns(&self) -> Option<Nanos> {
        self.next.map(|record| record.at_ns)
    }

    pub fn take_error(&mut self) -> Option<RunError> {
        self.error.take()
    }

    fn read(&mut self) {
        let record = self
            .source
            .as_mut()
            .map_or(Ok(None), |source| source.next());
        self.next = record.unwrap_or_else(|message| {
            self.error = Some(RunError::Trace(message));
            None
        });
    }
}
