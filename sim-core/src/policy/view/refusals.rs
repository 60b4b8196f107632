//! Ends the mark of a refused connection in the designs that pass on no load reports.
//!
//! No report would replace the mark, so the server would stay the slowest after it has recovered. The mark
//! therefore lasts for [`refusal_lifetime_ns`](crate::policy::context::PolicyContext::refusal_lifetime_ns).

use super::{ServerState, View};
use crate::util::ids::ServerId;
use crate::util::time::Nanos;

impl ServerState {
    /// Returns whether the latency is [`Self::REFUSED_LATENCY_NS`].
    pub(super) const fn has_refused(&self) -> bool {
        self.latency_ns >= Self::REFUSED_LATENCY_NS
    }
}

impl View {
    /// Records that `server` has refused a connection at `at_ns`, unless a heartbeat will end its mark.
    pub(super) fn schedule_end_of_refusal(&mut self, server: ServerId, at_ns: Nanos) {
        if let Some(lifetime_ns) = self.refusal_lifetime_ns {
            let ends_ns = at_ns.saturating_add(lifetime_ns);
            self.refusals.push_back((ends_ns, server));
        }
    }

    /// Returns the next server whose mark has expired by `at_ns`, and stops tracking that mark.
    #[inline]
    pub(super) fn take_expired_refusal(&mut self, at_ns: Nanos) -> Option<ServerId> {
        loop {
            let (_, server) = self
                .refusals
                .pop_front_if(|(ends_ns, _)| *ends_ns < at_ns)?;
            // A report in a response may have replaced the mark already.
            if self.states[server].has_refused() {
                return Some(server);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::messages::Status;
    use crate::policy::registry::RandomConfig;
    use crate::policy::tests;

    #[test]
    fn a_mark_lasts_exactly_its_lifetime_from_the_first_refusal() {
        let server = ServerId(0);
        let mut view = View {
            marks_refusals: true,
            refusal_lifetime_ns: Some(100),
            ..tests::view(1, 4)
        };
        let mut policy = RandomConfig::default();
        let mut editor = view.edit(&mut policy);
        editor.apply_status(server, Status::Refused, 10);
        editor.apply_status(server, Status::Refused, 50);

        editor.expire_reports(110);
        assert!(editor.states[server].has_refused());
        editor.expire_reports(111);
        assert!(!editor.states[server].has_refused());
        assert!(!editor.has_expiring_reports());
    }
}
