//! The numeric columns of `events.csv`.

use super::{MetricValue, PartColumn, columns, is_integer};
use crate::util::time::seconds;

columns! {
    /// The columns of `events.csv`, which has one row for each start and each end of a fault.
    EVENT_COLUMNS = (s, r, i) { let event = r.events.get(i)?; }

    /// Time of the event.
    time_s: "s" = seconds(event.at_ns);
    /// Time until the first node changed its belief about any affected server or node. It is `inf`
    /// if none did, and unknown if no belief had to change.
    first_noticed_s: "s" = event.notices.first_noticed_s();
    /// Time until every live node had changed its belief about all of them. It is `inf` if the
    /// fault or the run ended first.
    known_to_all_s: "s" = event.notices.known_to_all_s();
    /// The affected servers' share of all attempts, from their previous event to this one.
    share_before: "share" = event.shares()[0];
    /// Their share from this event to their next one.
    share_after: "share" = event.shares()[1];
    /// Requests that arrived between this event and the next one and failed, and those that the
    /// event cut short. The first of several simultaneous events has the count of all.
    failed_requests: "requests" = event.failed;
}
