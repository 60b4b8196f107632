//! How the engine keeps a [`FailureCutoff`] current.

use super::FailureCutoff;
use super::blocklist::KNOWN_AT_START;
use crate::policy::context::PolicyContext;
use crate::util::time::Nanos;

impl FailureCutoff {
    /// The cutoff under which no heartbeat times out.
    pub(crate) const NONE: Self = Self {
        quantum: KNOWN_AT_START,
        until_ns: Nanos::MAX,
    };

    /// Returns the cutoff at the start of `quantum`.
    pub(crate) fn on_boundary(context: &PolicyContext, quantum: u64) -> Self {
        Self::new(
            &context.ticks,
            quantum * context.ticks.quantum_ns,
            context.heartbeat_timeout_ns,
        )
    }

    /// Advances the cutoff, if necessary, so that it is valid at the later time `at_ns`.
    #[inline]
    pub(crate) fn renew(&mut self, context: &PolicyContext, at_ns: Nanos) {
        if at_ns > self.until_ns {
            *self = Self::new(&context.ticks, at_ns, context.heartbeat_timeout_ns);
        }
    }
}
