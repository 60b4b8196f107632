//! The stages of the runs that check a replay against its log.

use super::Stages;
use crate::plan::CommonPolicy;
use crate::results::Point;
use crate::results::log_check::{Comparison, find_difference, find_measured_workers};

/// The most stages that a log adds to one point: those of a check, or those of a fault at its peaks.
pub(super) const MAX_STAGES: u64 = 3;

impl<E> Stages<'_, E> {
    /// Replays a log on its measured workers, and then under the common policies too, until one of its checks reproduces
    /// it. The user may ask only about settings that the logged fleet did not have. Each check keeps the stage that is
    /// closest to the log.
    pub(super) fn try_logged_settings(&mut self) -> Result<(), E> {
        use CommonPolicy::{LeastConnections, RoundRobin};

        let indices = self.plan.shown_points().len()..self.plan.points.len();
        for policy in [None, Some(RoundRobin), Some(LeastConnections)] {
            let collect = |index| self.collect(index).map(|check| (index, check));
            let (indices, checks): (Vec<_>, Vec<_>) = indices.clone().filter_map(collect).unzip();

            let mut wanted = Vec::new();
            for (index, check) in indices.into_iter().zip(&checks) {
                if let Some(log) = &check.study.trace_summary
                    && find_difference(&checks, log).is_some()
                {
                    let mut settings = check.stage_settings();
                    settings.policy = policy.or(settings.policy);
                    settings.workers = find_measured_workers(&log.fleet).or(settings.workers);
                    wanted.push((index, settings));
                }
            }

            let closeness = |check: &Point| Comparison::new(check).map(|it| -it.excess());
            self.keep_highest(wanted, closeness)?;
        }
        Ok(())
    }
}
