//! Writes the requests of a simulation as a CSV access log. Each row also shows the load of the chosen
//! server, both as the load balancer saw it and as it really was.

use std::collections::BTreeMap;
use std::io::{self, Write};

use sim_core::metrics::run_result::{Decision, LoggedAttempt, LoggedRequest};
use sim_core::model::failure::RequestOutcome;
use sim_core::util::ids::NodeId;
use sim_core::util::time::{MILLISECOND, Nanos, SECOND};

/// Writes one row for each request, together with the decision that selected its server.
pub struct RequestLog<'a> {
    out: &'a mut dyn Write,
    /// A decision waits here until its request ends, which can be many steps later.
    decisions: BTreeMap<(LoggedAttempt, NodeId), Decision>,
    /// The row that is being formatted.
    row: Vec<u8>,
}

impl<'a> RequestLog<'a> {
    /// The first line of the log.
    pub const HEADER: &'static str = "start_s,took_ms,waited_ms,status,server,balancer,key,\
                                      active,believed_load,report_age_ms,true_load,lowest_true_load";

    /// Starts a log by writing its header.
    ///
    /// # Errors
    /// `out` cannot be written.
    pub fn new(out: &'a mut dyn Write) -> io::Result<Self> {
        writeln!(out, "{}", Self::HEADER)?;
        Ok(Self {
            out,
            decisions: BTreeMap::new(),
            row: Vec::new(),
        })
    }

    /// Keeps the `decisions` of one step of the simulation, and writes the requests that have `ended` in that step.
    ///
    /// # Errors
    /// The log cannot be written.
    pub fn write(&mut self, decisions: &[Decision], ended: &[LoggedRequest]) -> io::Result<()> {
        for &decision in decisions {
            self.decisions
                .insert((decision.attempt, decision.node), decision);
        }

        for request in ended {
            let decision = request
                .attempt
                .and_then(|attempt| self.decisions.remove(&(attempt, request.node)));
            self.row.clear();
            write_row(&mut self.row, request, decision)?;
            self.out.write_all(&self.row)?;
        }
        Ok(())
    }
}

/// Writes one request, with the columns of [`RequestLog::HEADER`]. A missing value is an empty cell.
fn write_row(
    row: &mut Vec<u8>,
    request: &LoggedRequest,
    decision: Option<Decision>,
) -> io::Result<()> {
    let LoggedRequest {
        end_ns,
        node,
        arrived_ns,
        attempt,
        outcome,
        key,
    } = *request;
    let status: u32 = match outcome {
        RequestOutcome::Ok => 200,
        RequestOutcome::Failed => 500,
        RequestOutcome::Refused | RequestOutcome::Lost => 502,
        RequestOutcome::TimedOut => 504,
        // The request was rejected, found a full server or is still in flight.
        _ => 503,
    };

    push_time(row, Some(arrived_ns), SECOND);
    push_time(row, Some(end_ns - arrived_ns), MILLISECOND);
    push_time(
        row,
        attempt.map(|attempt| attempt.sent_ns - arrived_ns),
        MILLISECOND,
    );
    push_integer(row, Some(status));
    if attempt.is_some() {
        row.extend_from_slice(b"server");
    }
    push_integer(row, attempt.map(|attempt| attempt.server.0));
    push_integer(row, Some(node.0));
    write!(row, "{key:x},")?;

    push_integer(row, decision.map(|decision| decision.active));
    push_integer(row, decision.map(|decision| decision.believed_load));
    push_time(
        row,
        decision.and_then(|decision| decision.report_age_ns),
        MILLISECOND,
    );
    push_integer(row, decision.and_then(|decision| decision.true_load));
    push_integer(row, decision.and_then(|decision| decision.lowest_true_load));

    // The end of the line replaces the comma after the last cell.
    row.pop();
    row.push(b'\n');
    Ok(())
}

/// Appends a cell and its comma.
fn push_integer(row: &mut Vec<u8>, value: Option<u32>) {
    if let Some(value) = value {
        row.extend_from_slice(itoa::Buffer::new().format(value).as_bytes());
    }
    row.push(b',');
}

/// Appends a cell with a time in units of `unit_ns`, which is a power of ten, and its comma. The time is exact.
#[inline]
fn push_time(row: &mut Vec<u8>, time_ns: Option<Nanos>, unit_ns: Nanos) {
    if let Some(time_ns) = time_ns {
        let mut digits = itoa::Buffer::new();
        row.extend_from_slice(digits.format(time_ns / unit_ns).as_bytes());

        // Adding the unit keeps the leading zeros of the fraction. The point then replaces its 1.
        let point = row.len();
        row.extend_from_slice(digits.format(unit_ns + time_ns % unit_ns).as_bytes());
        row[point] = b'.';
    }
    row.push(b',');
}

#[cfg(test)]
mod tests {
    use super::*;
    use sim_core::util::ids::ServerId;

    #[test]
    fn a_row_has_the_decision_of_its_own_attempt_or_empty_cells() {
        let attempt = LoggedAttempt {
            sent_ns: 12 * SECOND + 50,
            number: 4,
            server: ServerId(31),
        };
        let decision = |node, active| Decision {
            node: NodeId(node),
            attempt,
            active,
            believed_load: 10,
            report_age_ns: Some(100 * MILLISECOND),
            true_load: None,
            lowest_true_load: Some(0),
        };
        let served = LoggedRequest {
            end_ns: 13 * SECOND + 6,
            node: NodeId(2),
            arrived_ns: 12 * SECOND + 7,
            attempt: Some(attempt),
            outcome: RequestOutcome::Ok,
            key: 0xbeef,
        };
        let unsent = LoggedRequest {
            attempt: None,
            outcome: RequestOutcome::TimedOut,
            ..served
        };

        let mut text = Vec::new();
        let mut log = RequestLog::new(&mut text).unwrap();
        log.write(&[decision(2, 5), decision(3, 6)], &[]).unwrap();
        log.write(&[], &[served, unsent]).unwrap();

        let expected = [
            RequestLog::HEADER,
            "12.000000007,999.999999,0.000043,200,server31,2,beef,5,10,100.000000,,0",
            "12.000000007,999.999999,,504,,2,beef,,,,,\n",
        ];
        assert_eq!(String::from_utf8(text).unwrap(), expected.join("\n"));
    }
}
