//! Rejects an algorithm that the proxy does not have. It would not start with such a file.

use sim_core::UserError;
use sim_core::config::SystemId;
use sim_core::settings::nearest;

use super::Upstream;

/// The directive that selects the algorithm of one proxy.
struct Algorithms {
    system: SystemId,
    directive: &'static str,
    /// The values that the proxy accepts, including those that lbsim does not simulate.
    names: &'static [&'static str],
    /// Whether a plugin can add others. Only a value that resembles one of `names` is then an error.
    has_plugins: bool,
}

/// Sources: HAProxy's `src/backend.c`, Traefik's `dynamic/http_config.go`, Caddy's
/// `selectionpolicies.go` and Envoy's `cluster.proto`.
#[rustfmt::skip]
const ALGORITHMS: [Algorithms; 4] = [
    Algorithms {
        system: SystemId::Haproxy,
        directive: "balance",
        names: &[
            "roundrobin", "static-rr", "leastconn", "first", "random", "source", "uri", "url_param",
            "hdr", "rdp-cookie", "hash", "log-hash", "sticky",
        ],
        has_plugins: false,
    },
    Algorithms {
        system: SystemId::Traefik,
        directive: "service.load_balancer.strategy",
        names: &["wrr", "p2c", "hrw", "leasttime"],
        has_plugins: false,
    },
    Algorithms {
        system: SystemId::Caddy,
        directive: "lb_policy",
        names: &[
            "random", "random_choose", "first", "round_robin", "weighted_round_robin", "least_conn",
            "ip_hash", "client_ip_hash", "uri_hash", "query", "header", "cookie",
        ],
        has_plugins: true,
    },
    Algorithms {
        system: SystemId::Envoy,
        directive: "cluster.lb_policy",
        names: &[
            "round_robin", "least_request", "ring_hash", "random", "maglev", "cluster_provided",
            "load_balancing_policy_config",
        ],
        // A number is valid too, and older versions have more names.
        has_plugins: true,
    },
];

impl Upstream {
    /// Fails if the proxy certainly rejects the name of the algorithm. The message does not quote
    /// the name, which could be a misplaced secret.
    pub(super) fn reject_unknown_algorithm(&self) -> Result<(), UserError> {
        let Some(known) = ALGORITHMS.iter().find(|it| it.system == self.system) else {
            return Ok(());
        };
        let mut directives = self.directives.iter().rev();
        let Some((arguments, location)) =
            directives.find_map(|it| Some((it.arguments(known.directive)?, &it.location)))
        else {
            return Ok(());
        };
        let mut name = arguments
            .split([' ', '('])
            .next()
            .unwrap_or_default()
            .to_owned();
        if self.system == SystemId::Envoy {
            // Envoy ignores the case of an enum value.
            name.make_ascii_lowercase();
        }
        let is_variable = name.contains(['$', '{']);
        if name.is_empty() || is_variable || known.names.contains(&&*name) {
            return Ok(());
        }
        let help = match nearest(&name, known.names) {
            Some(name) if self.system == SystemId::Envoy => {
                format!("did you mean `{}`?", name.to_ascii_uppercase())
            }
            Some(name) => format!("did you mean `{name}`?"),
            None if known.has_plugins => return Ok(()),
            None => format!("write one of: {}", known.names.join(", ")),
        };
        let title = self.system.system().title;
        let message = format!("{title} has no such algorithm, so it rejects this line");
        Err(location.error(message).with_help(help))
    }
}
