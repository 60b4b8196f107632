//! Caddy: what stands in the braces of `reverse_proxy`.

use lbsim_import::proxy::Directive;

use super::{Copied, File, Places, first, has};

const KEPT: &str = "lb_policy lb_retries lb_try_duration lb_try_interval health_uri health_interval health_timeout health_status \
                    health_passes health_fails fail_duration max_fails unhealthy_status unhealthy_latency unhealthy_request_count";
/// They hash something of a request; emulated clients have it in their path.
const HASHES: &str = "ip_hash client_ip_hash query header cookie";

pub fn copy(file: File<'_>, places: &Places<'_>) -> Result<Copied, String> {
    let mut copied = Copied::default();
    let servers: Vec<String> = places.servers.iter().map(ToString::to_string).collect();
    let (host, port) = (places.balancer.ip(), places.balancer.port());
    copied.add(0, "{\nadmin off\nauto_https off\npersist_config off\n}");
    copied.add(
        0,
        &format!(
            "http://:{port} {{\nbind {host}\nreverse_proxy {} {{",
            servers.join(" ")
        ),
    );
    let mut own = Vec::new();
    for Directive { line, text } in &file.fleet.directives {
        match first(text) {
            "dynamic" => {
                let help = "name the servers instead";
                return Err(format!("line {line}: `dynamic` looks up servers: {help}"));
            }
            "lb_policy"
                if text
                    .split(' ')
                    .nth(1)
                    .is_some_and(|policy| has(HASHES, policy)) =>
            {
                own.push((*line, "lb_policy uri_hash".to_owned()));
            }
            name if has(KEPT, name) => own.push((*line, text.clone())),
            name => copied.leave_out(name),
        }
    }
    copied.replace(own, &places.added("reverse_proxy"), "");
    copied.add(0, "}\n}");
    Ok(copied)
}
