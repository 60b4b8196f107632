//! Tells the user where the logs disagree with the stated limits.

use sim_core::UserError;

use super::{ImpossibleConcurrency, ServerFit};
use crate::server_model::{ServerModel, StatedLimits, Waiting};
use crate::{Diagnostic, DiagnosticKind};

/// If a formula takes more than this fraction of the latency as queueing, the import warns.
const MAX_ESTIMATED_WAIT: f64 = 0.25;

impl ImpossibleConcurrency {
    /// Returns the error. `source` names the measurements, such as `access.log`.
    pub fn explain(self, source: &str) -> UserError {
        let Self {
            workers, in_flight, ..
        } = self;
        let help = match self.observed {
            Some(observed) => format!("the logs show --concurrency {observed}"),
            None => "pass all workers or threads of a server, not its cores; for an event loop \
                     such as Node.js, pass only --utilization"
                .to_owned(),
        };
        UserError::new(format!("--concurrency {workers} is too low for {source}"))
            .with_note(format!(
                "a server has {in_flight:.1} requests in flight on average, and this limit would \
             leave many of them almost no service time"
            ))
            .with_help(help)
    }
}

impl Waiting {
    /// Returns a warning if much of the latency was taken as queueing without being measured.
    pub fn warning(self, help: &str) -> Option<Diagnostic> {
        let Self::Estimated { service_fraction } = self else {
            return None;
        };
        let wait = 1.0 - service_fraction;
        let warning = format!(
            "the service time is uncertain, because an estimated {:.0}% of the latency is queueing",
            100.0 * wait
        );
        let warning = Diagnostic::new(DiagnosticKind::Approximated, warning).with_help(help);
        (wait > MAX_ESTIMATED_WAIT).then(|| warning.about(["servers.N.service_time"]))
    }
}

impl ServerFit {
    /// Returns a note on how well the number of workers fits, for verbose output.
    pub fn consistency_note(&self) -> Option<Diagnostic> {
        let note = format!(
            "Consistency check: requests that queued have {:.2} times the service time of the \
             others (expected: 1)",
            self.queued?.ratio
        );
        Some(Diagnostic::new(DiagnosticKind::Detail, note))
    }

    /// Returns a warning if the logs disagree with `stated`.
    pub fn warning(&self, stated: StatedLimits) -> Option<Diagnostic> {
        if stated.workers.is_none() && stated.cpu_interval_ns.is_none() {
            return None;
        }
        let suspicious = |text: String| Diagnostic::new(DiagnosticKind::Suspicious, text);
        let observed = self.observed.and_then(ServerModel::queueing_workers);
        if let Some(workers) = self.model.workers
            && self.model.workers != stated.workers
        {
            let instead = match (stated.workers, stated.cpu_interval_ns) {
                (Some(stated), None) => format!("--concurrency {stated}"),
                (Some(stated), _) => format!("--concurrency {stated} and the CPU utilization"),
                (None, _) => "the CPU utilization".to_owned(),
            };
            let help = if self.model.queueing_workers().is_some() {
                "check the number of workers, and look for a connection pool or a shared lock"
            } else {
                "check how many cores the process can use, and look for a connection pool or a \
                 shared lock"
            };
            let warning = format!(
                "using a concurrency of {workers}: the queueing in the logs shows this limit, and \
                 it is tighter than {instead}"
            );
            return Some(suspicious(warning).with_help(help));
        }
        if let Some((workers, queued)) = self.model.workers.zip(self.queued)
            && (queued.is_clearly_shorter() || observed > Some(workers))
        {
            let warning = format!(
                "a concurrency of {workers} is too low for the logs: it leaves requests that \
                 queued {:.2} times the service time of the others",
                queued.ratio
            );
            let help = observed.map_or_else(
                || "check the number of workers or threads per server".to_owned(),
                |workers| format!("--concurrency {workers} fits the logs better"),
            );
            return Some(suspicious(warning).with_help(help));
        }
        let crowded = self.crowded.filter(|it| it.is_clearly_longer())?;
        let warning = format!(
            "the capacity may be lower than stated: requests take {:.0}% longer on a busy server \
             than the known limits explain",
            100.0 * (crowded.ratio - 1.0)
        );
        let help = match (stated.workers, stated.cpu_interval_ns) {
            (_, None) => "also pass the CPU utilization, such as --utilization 45%",
            (None, _) => "also pass the workers or threads per server, such as --concurrency 12",
            _ => "look for a lock, a connection pool, or a dependency whose latency varies",
        };
        Some(suspicious(warning).with_help(help))
    }
}
