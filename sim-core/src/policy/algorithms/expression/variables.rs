//! The variables that an expression can name, and their values for a server.

use std::sync::Arc;

use super::measurements::Measurements;
use crate::policy::prelude::*;

/// The names of all variables.
pub(super) const VARIABLES: [&str; 10] = [
    "active",
    "load",
    "latency_ms",
    "age_ms",
    "weight",
    "concurrency",
    "same_zone",
    "response_ms",
    "error_rate",
    "random",
];
/// The variables that load reports change.
pub(super) const REPORTED_VARIABLES: [&str; 3] = ["load", "latency_ms", "age_ms"];
/// The variables that come from the load balancer's own responses.
pub(super) const MEASURED_VARIABLES: [&str; 2] = ["response_ms", "error_rate"];
/// The variables that change between two selections although the server's state does not.
pub(super) const VOLATILE_VARIABLES: [&str; 4] = ["age_ms", "response_ms", "error_rate", "random"];

/// The inputs of an expression that are not part of the view.
#[derive(Debug)]
pub(super) struct Inputs {
    weights: Arc<[f64]>,
    /// The zone of each server and the zone of this load balancer.
    zones: Option<(Arc<[u8]>, u8)>,
    /// One element per server, or none if the expression does not read them.
    measurements: Vec<Measurements>,
    tau_ns: Nanos,
}

impl Inputs {
    /// Creates the inputs of `node`. It measures responses only if `is_measured`, with the time constant
    /// `tau_ns`.
    pub(super) fn new(
        context: &PolicyContext,
        node: NodeId,
        is_measured: bool,
        tau_ns: Nanos,
    ) -> Self {
        let servers = context.servers as usize;
        let measured_servers = if is_measured { servers } else { 0 };
        let zones = context.zones.as_ref().map(|zones| {
            let local_zone = zones.node_zones[node];
            (zones.server_zones.clone(), local_zone)
        });

        Self {
            weights: Arc::clone(&context.weights),
            zones,
            measurements: vec![Measurements::default(); measured_servers],
            tau_ns,
        }
    }

    /// Records that an attempt was sent to `server`.
    #[inline]
    pub(super) fn record_send(&mut self, server: ServerId, at_ns: Nanos) {
        if let Some(measurements) = self.measurements.get_mut(server.index()) {
            measurements.record_send(at_ns, self.tau_ns);
        }
    }

    /// Records the end of an attempt, after which `server` is in `state`.
    #[inline]
    pub(super) fn record_end(
        &mut self,
        server: ServerId,
        state: &ServerState,
        response: &AttemptResult,
    ) {
        if let Some(measurements) = self.measurements.get_mut(server.index()) {
            measurements.record_end(response, state.local_in_flight, self.tau_ns);
        }
    }

    /// Returns the value of the variable `name` for each of up to `N` `servers`, followed by zeros. Returns `None` for
    /// any other name, and for `random`, which the policy draws.
    #[inline]
    pub(super) fn variable<const N: usize>(
        &self,
        name: &str,
        candidates: &Candidates<'_>,
        servers: &[ServerId],
    ) -> Option<[f64; N]> {
        let at_ns = candidates.at_ns();
        let state = |server| candidates.state(server);
        Some(match name {
            "active" => read_each(servers, |server| state(server).local_in_flight.into()),
            "load" => read_each(servers, |server| candidates.load(server).into()),
            "latency_ms" => read_each(servers, |server| f64::from(state(server).latency_ns) / 1e6),
            "age_ms" => read_each(servers, |server| {
                at_ns.saturating_sub(candidates.reported_at_ns(server)) as f64 / 1e6
            }),
            "weight" => read_each(servers, |server| self.weights[server]),
            "concurrency" => read_each(servers, |server| state(server).capacity.into()),
            "same_zone" => read_each(servers, |server| self.is_in_local_zone(server).into()),
            "response_ms" => read_each(servers, |server| {
                self.measurements[server].response_ms(at_ns, self.tau_ns)
            }),
            "error_rate" => read_each(servers, |server| {
                self.measurements[server].error_rate(at_ns, self.tau_ns)
            }),
            _ => return None,
        })
    }

    fn is_in_local_zone(&self, server: ServerId) -> bool {
        self.zones
            .as_ref()
            .is_none_or(|(server_zones, home)| server_zones[server] == *home)
    }
}

/// Returns what `read` returns for each of up to `N` `servers`, followed by zeros.
#[inline]
fn read_each<const N: usize>(servers: &[ServerId], read: impl Fn(ServerId) -> f64) -> [f64; N] {
    let mut values = [0.0; N];
    for (value, &server) in values.iter_mut().zip(servers) {
        *value = read(server);
    }
    values
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::messages::Heartbeat;
    use crate::messages::reported_values::ReportedValues;
    use crate::policy::algorithms::expression::Expression;
    use crate::policy::registry::RandomConfig;
    use crate::policy::tests::{candidates, view};

    #[test]
    fn expressions_read_server_state_and_treat_nan_as_infinity() {
        let mut view = view(2, 4);
        for _ in 0..2 {
            view.edit(&mut RandomConfig::default())
                .begin_attempt(ServerId(1), 0);
        }
        let report = Heartbeat {
            server: ServerId(1),
            version: 1,
            // A quantum is 0.5 ms.
            sent_quantum: 6,
            heard_quantum: 8,
            ..Heartbeat::default()
        };
        view.edit(&mut RandomConfig::default()).merge(&[Heartbeat {
            values: ReportedValues {
                load: 5,
                latency_ns: 8e6,
                ..ReportedValues::idle(9)
            },
            ..report
        }]);

        let zones = Some((Arc::from([0, 1]), 0));
        let inputs = Inputs {
            weights: Arc::from([1.0, 4.0]),
            zones,
            measurements: Vec::new(),
            tau_ns: SECOND,
        };
        let candidates = candidates(&view, 10 * MILLISECOND, None);

        let variables = VARIABLES
            .into_iter()
            .zip([2.0, 5.0, 8.0, 7.0, 4.0, 9.0, 0.0]);
        for (text, expected) in variables.chain([
            ("(active + 1) * latency_ms / weight", 6.0),
            ("same_zone || load < 5 ? 1 : -active ^ 3 % 5", -3.0),
            (
                "min(load, 7, 6) + max(abs(-1), floor(2.5)) + sqrt(concurrency) + ln(exp(0))",
                10.0,
            ),
            ("1 / same_zone", f64::INFINITY),
            ("-1 / same_zone", f64::NEG_INFINITY),
            ("-(0 / same_zone)", f64::INFINITY),
            ("min(sqrt(-1), 3) + (max(ln(-1), 3) > 1e300)", 4.0),
        ]) {
            let expression = Expression::new(text, &[]).expect(text);
            let actual = expression.value(|name| {
                let [value] = inputs.variable(name, &candidates, &[ServerId(1)])?;
                Some(value)
            });
            assert_eq!(actual.to_bits(), expected.to_bits(), "{text}: {actual}");
        }
    }
}
