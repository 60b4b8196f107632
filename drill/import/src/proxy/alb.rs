//! The settings that AWS rejects in the annotations of an Ingress for an Application Load Balancer.
//!
//! Source: the user guide, "Edit target group attributes" and "Health checks".

use std::ops::RangeInclusive;

use sim_core::UserError;

use super::{DataPlane, Upstream};

/// An annotation or an attribute of the AWS Load Balancer Controller.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Setting {
    name: &'static str,
    default: &'static str,
}

const fn setting(name: &'static str, default: &'static str) -> Setting {
    Setting { name, default }
}

const ALGORITHM: Setting = setting("load_balancing.algorithm.type", "round_robin");
const MITIGATION: Setting = setting("load_balancing.algorithm.anomaly_mitigation", "off");
const CROSS_ZONE: Setting = setting("load_balancing.cross_zone.enabled", "true");
const SLOW_START: Setting = setting("slow_start.duration_seconds", "0");
const STICKINESS: Setting = setting("stickiness.enabled", "false");
const INTERVAL: Setting = setting("healthcheck-interval-seconds", "15");
const TIMEOUT: Setting = setting("healthcheck-timeout-seconds", "5");

/// The numbers that AWS accepts, and the sentence that says so. The slow start can also be 0.
const RANGES: [(Setting, RangeInclusive<u32>, &str); 7] = [
    (
        SLOW_START,
        30..=900,
        "AWS requires a slow start of 30 to 900 s",
    ),
    (
        setting("deregistration_delay.timeout_seconds", "300"),
        0..=3_600,
        "AWS requires a deregistration delay of at most 3,600 s",
    ),
    (
        setting("idle_timeout.timeout_seconds", "60"),
        1..=4_000,
        "AWS requires an idle timeout of 1 to 4,000 s",
    ),
    (
        INTERVAL,
        5..=300,
        "AWS requires a health check interval of 5 to 300 s",
    ),
    (
        TIMEOUT,
        2..=120,
        "AWS requires a health check timeout of 2 to 120 s",
    ),
    (
        setting("healthy-threshold-count", "2"),
        2..=10,
        "AWS requires a healthy threshold of 2 to 10",
    ),
    (
        setting("unhealthy-threshold-count", "2"),
        2..=10,
        "AWS requires an unhealthy threshold of 2 to 10",
    ),
];

impl Upstream {
    /// Fails if this is a target group that AWS rejects, because no such system exists.
    pub(super) fn reject_invalid_alb(&self) -> Result<(), UserError> {
        if self.data_plane != Some(DataPlane::IngressAlb) {
            return Ok(());
        }
        let find = |setting: Setting| {
            let mut directives = self.directives.iter().rev();
            directives.find_map(|it| Some((it.arguments(setting.name)?, &it.location)))
        };
        let text = |setting: Setting| find(setting).map_or(setting.default, |(text, _)| text);
        let number = |setting: Setting| text(setting).parse::<u32>().ok();
        let is_sticky = text(STICKINESS) != "false";
        let is_random = text(ALGORITHM) == "weighted_random";
        let ranges = RANGES.map(|(setting, range, reason)| {
            let is_outside = |it| !range.contains(&it) && (setting, it) != (SLOW_START, 0);
            (
                number(setting).is_some_and(is_outside),
                [setting, setting],
                reason,
            )
        });
        let combinations = [
            (
                (number(TIMEOUT).zip(number(INTERVAL))).is_some_and(|(a, b)| a >= b),
                [INTERVAL, TIMEOUT],
                "AWS requires a health check timeout below the interval",
            ),
            (
                number(SLOW_START) != Some(0) && text(ALGORITHM) != "round_robin",
                [SLOW_START, ALGORITHM],
                "AWS supports slow start only with round robin",
            ),
            (
                is_sticky && is_random,
                [ALGORITHM, STICKINESS],
                "AWS does not support stickiness with weighted_random",
            ),
            (
                is_sticky && text(CROSS_ZONE) == "false",
                [CROSS_ZONE, STICKINESS],
                "AWS does not support stickiness without cross-zone load balancing",
            ),
            (
                text(MITIGATION) != "off" && !is_random,
                [MITIGATION, ALGORITHM],
                "anomaly mitigation requires weighted_random",
            ),
        ];
        for (is_broken, settings, reason) in ranges.into_iter().chain(combinations) {
            if is_broken && let Some((_, location)) = settings.into_iter().find_map(find) {
                let message = format!("{reason}, so this target group cannot exist");
                return Err(location
                    .error(message)
                    .with_help("correct the setting, or import the version that is deployed"));
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use crate::proxy::{ConfigFiles, import_upstream};

    /// Returns the error of importing an Ingress with this annotation, if there is one.
    fn rejection(annotation: &str) -> Option<String> {
        let text = format!(
            "apiVersion: networking.k8s.io/v1\nkind: Ingress\n\
             metadata:\n  name: shop\n  annotations:\n    alb.ingress.kubernetes.io/{annotation}\n\
             spec: {{ingressClassName: alb, defaultBackend: {{service: {{name: web}}}}}}\n---\n\
             apiVersion: apps/v1\nkind: Deployment\nmetadata: {{name: web}}\n\
             spec: {{template: {{spec: {{containers: [{{name: web}}]}}}}}}\n"
        );
        let files = ConfigFiles::parse_one("app.yaml", &text).expect("manifests");
        let error = import_upstream(files.expect("valid").upstreams(), None).err()?;
        Some(error.to_string())
    }

    #[test]
    #[rustfmt::skip]
    fn a_target_group_that_aws_rejects_is_an_error() {
        let sticky = "target-group-attributes: stickiness.enabled=true,";
        for (start, valid, invalid, reason) in [
            ("healthcheck-timeout-seconds: ", "'14'", "'15'", "below the interval"),
            ("healthcheck-interval-seconds: ", "'6'", "'5'", "below the interval"),
            ("unhealthy-threshold-count: ", "'2'", "'1'", "threshold of 2 to 10"),
            ("target-group-attributes: slow_start.duration_seconds=", "0", "29", "30 to 900 s"),
            ("target-group-attributes: slow_start.duration_seconds=30,load_balancing.algorithm.type=", "round_robin", "least_outstanding_requests", "only with round robin"),
            (sticky, "load_balancing.algorithm.type=round_robin", "load_balancing.algorithm.type=weighted_random", "stickiness with weighted_random"),
            (sticky, "load_balancing.cross_zone.enabled=true", "load_balancing.cross_zone.enabled=false", "without cross-zone"),
            ("target-group-attributes: load_balancing.algorithm.anomaly_mitigation=on,load_balancing.algorithm.type=", "weighted_random", "round_robin", "requires weighted_random"),
        ] {
            assert_eq!(rejection(&format!("{start}{valid}")), None);
            let error = rejection(&format!("{start}{invalid}")).expect(invalid);
            assert!(error.contains(reason), "{error}");
        }
    }
}
