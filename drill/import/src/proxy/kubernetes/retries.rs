//! Translates retry conditions and ejection rules into the kinds of failure that they match.

use std::collections::BTreeSet;

use sim_core::model::failure::FailureKind;

use super::specs::OutlierDetection;
use crate::DiagnosticKind::{Approximated, NotSimulated};
use crate::Location;
use crate::proxy::Upstream;

/// The limit of `workload.retries.max`.
const MAX_RETRIES: u32 = 100;
/// Envoy's default for `consecutive_5xx` and `consecutive_local_origin_failure`.
const DEFAULT_CONSECUTIVE: u32 = 5;
/// The failures without a response, which Envoy says are of local origin.
const NO_RESPONSE: [&str; 3] = ["refused", "lost", "timed_out"];
/// The failures that are responses with a status of 500 or more.
const ERROR_RESPONSES: [&str; 3] = ["failed", "gateway_error", "full"];

/// The conditions of Istio's and Envoy Gateway's default retry policies, without status codes.
pub const DEFAULT_CONDITIONS: [&str; 3] = ["connect-failure", "refused-stream", "unavailable"];

/// The failures after which a proxy retries.
#[derive(Default)]
pub struct RetryConditions {
    kinds: BTreeSet<&'static str>,
    /// Whether a condition matches nothing that lbsim simulates, such as the status 429.
    has_unknown: bool,
}

impl RetryConditions {
    /// Adds one of Envoy's `retry_on` conditions, or a status code. The conditions on a gRPC status
    /// match nothing unless `is_grpc`.
    pub fn add_envoy(&mut self, condition: &str, is_grpc: bool) {
        match condition {
            "5xx" | "gateway-error" => {
                self.kinds.extend(NO_RESPONSE);
                self.add_status(condition);
            }
            "reset" => self.kinds.extend(NO_RESPONSE),
            "connect-failure" | "refused-stream" | "reset-before-request" => {
                self.kinds.insert("refused");
            }
            "unavailable" if is_grpc => self.add_status("503"),
            "internal" if is_grpc => self.add_status("500"),
            "deadline-exceeded" | "resource-exhausted" => self.has_unknown |= is_grpc,
            "" | "retriable-status-codes" | "unavailable" | "internal" | "cancelled" => {}
            status => self.add_status(status),
        }
    }

    /// Adds a status code, a range such as `500-504`, `5xx` or `gateway-error`.
    pub fn add_status(&mut self, status: &str) {
        let (first, last) = match status {
            "5xx" => ("500", "599"),
            "gateway-error" => ("502", "504"),
            _ => status.split_once('-').unwrap_or((status, status)),
        };
        let codes = first.parse().unwrap_or(0_u16)..=last.parse().unwrap_or(0);
        let matches = [
            (500, "failed"),
            (502, "gateway_error"),
            (503, "gateway_error"),
            (503, "full"),
            (504, "gateway_error"),
        ];
        let kinds = matches.iter().filter(|(code, _)| codes.contains(code));
        self.has_unknown |= kinds.clone().next().is_none();
        self.kinds.extend(kinds.map(|(_, kind)| *kind));
    }

    /// Adds attempts that exceed their timeout.
    pub fn add_timeouts(&mut self) {
        self.kinds.insert("timed_out");
    }

    /// Returns the value of `workload.retries.on`.
    pub fn to_words(&self) -> Vec<&'static str> {
        let words = FailureKind::WORDS.iter().copied();
        words.filter(|word| self.kinds.contains(word)).collect()
    }
}

impl Upstream {
    /// Sets the number of retries and their conditions, as `field` gives them.
    pub(super) fn derive_retries(
        &mut self,
        retries: u32,
        conditions: &RetryConditions,
        field: (&str, &Location),
    ) {
        // A timeout alone needs another setting, without which the list would become empty.
        let can_retry = conditions.kinds.iter().any(|kind| *kind != "timed_out");
        let retries = if can_retry { retries } else { 0 };
        self.derive("workload.retries.max", retries.min(MAX_RETRIES), field);
        if retries > 0 {
            self.derive("workload.retries.on", conditions.to_words(), field);
        }
        if conditions.has_unknown {
            let message = format!(
                "some conditions of `{}` are not simulated; servers fail only with connection \
                 errors, timeouts, 500, 502, 503 and 504",
                field.0
            );
            self.add_warning(NotSimulated, field.1, message, "");
        }
    }

    /// Sets the counters of Envoy's outlier detection, as `field` gives them.
    pub(super) fn derive_ejection(&mut self, rule: &OutlierDetection, field: (&str, &Location)) {
        let errors = rule.consecutive_5xx_errors.unwrap_or(DEFAULT_CONSECUTIVE);
        let local = rule.consecutive_local_origin_failures;
        let local = local.unwrap_or(DEFAULT_CONSECUTIVE);
        let mut counters = (errors, rule.consecutive_gateway_errors);
        if rule.split_external_local_origin_errors {
            // Envoy then has three counters, and lbsim has two.
            if errors == 0 {
                counters.0 = local;
                self.derive("outlier_detection.on", NO_RESPONSE.to_vec(), field);
            } else {
                let limits = [local, counters.1].into_iter().filter(|limit| *limit > 0);
                counters.1 = limits.min().unwrap_or(0);
                self.derive("outlier_detection.on", ERROR_RESPONSES.to_vec(), field);
            }
            if counters.1 > 0 {
                let message = "`splitExternalLocalOriginErrors`: gateway errors and connection \
                               failures share one counter in lbsim";
                self.add_warning(Approximated, field.1, message, "");
            }
        }
        self.derive("outlier_detection.consecutive_failures", counters.0, field);
        if counters.1 > 0 {
            self.derive(
                "outlier_detection.consecutive_gateway_failures",
                counters.1,
                field,
            );
        }
    }
}
