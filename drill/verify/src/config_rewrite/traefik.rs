//! Rewrites a Traefik configuration, keeping one service, its transport and the middlewares of its
//! router that retry or limit requests.

use lbsim_import::proxy::traefik::{Config, ServiceSettings, Setting};
use sim_core::UserError;

use super::isolation::check_yaml;
use super::{
    OTHER_ROUTES, RewriteTarget, RewrittenConfig, SourceConfig, check_expected_status,
    list_contains_key,
};

/// The keys of entry points, routers and services that only lead to the servers or to the
/// middlewares, or that do not affect requests.
const ROUTING_KEYS: &str = "address asDefault entryPoints rule ruleSyntax priority service \
    middlewares loadBalancer observability status using usedBy serverStatus";
/// The service settings that are copied.
const SERVICE_KEYS: &str = "strategy passiveHealthCheck";
/// The transport settings that are copied.
const TRANSPORT_KEYS: &str = "forwardingTimeouts maxIdleConnsPerHost disableHTTP2";
/// The health check settings that are copied.
const CHECK_KEYS: &str = "interval unhealthyInterval timeout";

/// The static configuration. It is in the same file, because Traefik would prefer an installed
/// `traefik.yml` to command-line options.
const HEAD: &str = "global: {checkNewVersion: false, sendAnonymousUsage: false}
log: {level: WARN, noColor: true}
providers: {file: {filename: dynamic.yaml, watch: false}}";

/// Returns a Traefik configuration for the emulated servers.
pub fn rewrite(
    file: SourceConfig<'_>,
    target: &RewriteTarget<'_>,
) -> Result<RewrittenConfig, UserError> {
    let config = Config::parse(file.files)?;
    let settings = config.settings_of(&file.upstream.name);
    let settings = settings.ok_or("the files do not define the service")?;
    if config.is_from_labels(&file.upstream.name) {
        return Err(UserError::new(
            "`verify` cannot run a service that Compose labels define, because \
            Traefik finds its servers through Docker",
        )
        .with_help("write the service as a file for Traefik's file provider"));
    }
    let mut rewritten = RewrittenConfig::default();
    rewritten.add(
        0,
        &format!(
            "{HEAD}\nentryPoints: {{web: {{address: '{}'}}}}",
            target.balancer
        ),
    );
    rewritten.add(
        0,
        "http:\n  routers:\n    all:\n      rule: PathPrefix(`/`)\n      service: fleet",
    );
    list_surroundings(&settings, &mut rewritten);
    add_middlewares(&settings.middlewares, &mut rewritten);
    let copied = entries(&mut rewritten, settings.transport, TRANSPORT_KEYS, "");
    let has_transport = !copied.is_empty();
    if has_transport {
        rewritten.add(0, "  serversTransports:\n    fleet:");
        rewritten.add_all(copied, "      ");
    }
    rewritten.add(0, "  services:\n    fleet:\n      loadBalancer:");
    if has_transport {
        rewritten.add(0, "        serversTransport: fleet");
    }
    let replaced = match settings.transport {
        Some(_) => "servers healthCheck serversTransport",
        None => "servers healthCheck",
    };
    let copied = entries(
        &mut rewritten,
        Some(settings.load_balancer),
        SERVICE_KEYS,
        replaced,
    );
    rewritten.add_all(copied, "        ");
    if let Some(check) = settings.load_balancer.get("healthCheck") {
        add_health_check(check, &mut rewritten)?;
    }
    add_servers(settings.load_balancer, target, &mut rewritten)?;
    rewritten.finish(target.balancer, check_yaml)
}

/// Records what affects the requests, but is a setting of neither the load balancer nor its
/// transport nor a middleware.
fn list_surroundings(settings: &ServiceSettings<'_>, rewritten: &mut RewrittenConfig) {
    for scope in &settings.scopes {
        entries(rewritten, Some(scope), "", &format!("{ROUTING_KEYS} http"));
        entries(rewritten, scope.get("http"), "", ROUTING_KEYS);
    }
    if settings.lacks_middleware {
        rewritten.leave_out_part("middlewares of other files");
    }
    if settings.router_count > 1 {
        rewritten.leave_out_part(OTHER_ROUTES);
    }
}

/// Adds the emulated servers, with the weights of the active servers of `load_balancer`.
fn add_servers(
    load_balancer: &Setting,
    target: &RewriteTarget<'_>,
    rewritten: &mut RewrittenConfig,
) -> Result<(), UserError> {
    let mut weights = Vec::new();
    for server in load_balancer
        .get("servers")
        .iter()
        .flat_map(|it| &it.children)
    {
        let weight = server
            .get("weight")
            .map(|_| server.text_at("weight").parse::<u32>());
        let weight = weight
            .transpose()
            .or(Err("the `weight` of a server is not a whole number"))?;
        if weight == Some(0) {
            continue;
        }
        weights.push(weight);
        entries(rewritten, Some(server), "", "url weight");
        rewritten.leave_out_scheme(server.text_at("url"));
    }
    if weights.is_empty() {
        return Err("the service has no active servers".into());
    }
    rewritten.add(0, "        servers:");
    for (address, weight) in target.emulated(&weights) {
        let weight = weight.map_or_else(String::new, |weight| format!(", weight: {weight}"));
        rewritten.add(0, &format!("        - {{url: 'http://{address}'{weight}}}"));
    }
    Ok(())
}

/// Adds the `retry` and `inFlightReq` middlewares in order, and records the others as omitted.
fn add_middlewares(middlewares: &[&Setting], rewritten: &mut RewrittenConfig) {
    let mut lines = Vec::new();
    for entry in middlewares.iter().flat_map(|it| &it.children) {
        let value = match &*entry.key.to_ascii_lowercase() {
            "retry" => entry.to_flow_style(&[]),
            // All emulated clients are the same source.
            "inflightreq" => {
                entries(rewritten, Some(entry), "", "amount");
                entry.to_flow_style(&["sourceCriterion"])
            }
            // The middlewares of a chain are in the list too.
            "chain" => continue,
            _ => {
                rewritten.leave_out(&entry.key, entry.to_flow_style(&[]));
                continue;
            }
        };
        let text = format!("m{}: {{{}: {value}}}", lines.len(), entry.key);
        lines.push((entry.location.line, text));
    }
    if !lines.is_empty() {
        let names: Vec<String> = (0..lines.len()).map(|i| format!("m{i}")).collect();
        let names = names.join(", ");
        rewritten.add(0, &format!("      middlewares: [{names}]\n  middlewares:"));
        rewritten.add_all(lines, "    ");
    }
}

/// Adds a health check with the timing of `check`. The user's path can be the URL of another host.
fn add_health_check(check: &Setting, rewritten: &mut RewrittenConfig) -> Result<(), UserError> {
    if let Some(status) = check.get("status") {
        let expected = status.to_flow_style(&[]);
        check_expected_status(expected.trim_matches('"'), &status.location)?;
    }
    let head = "        healthCheck:\n          path: /health";
    rewritten.add(check.location.line, head);
    let copied = entries(rewritten, Some(check), CHECK_KEYS, "path");
    rewritten.add_all(copied, "          ");
    Ok(())
}

/// Formats the entries of `table` whose keys are in `kept`. Records the others as omitted, unless
/// they are in `replaced`. Both lists are separated by spaces.
fn entries(
    rewritten: &mut RewrittenConfig,
    table: Option<&Setting>,
    kept: &str,
    replaced: &str,
) -> Vec<(usize, String)> {
    let mut copied = Vec::new();
    for entry in table.iter().flat_map(|table| &table.children) {
        if list_contains_key(kept, &entry.key) {
            copied.push(format_entry(entry));
        } else if !list_contains_key(replaced, &entry.key) {
            rewritten.leave_out(&entry.key, entry.to_flow_style(&[]));
        }
    }
    copied
}

/// Returns the line of `entry` and its text in YAML.
fn format_entry(entry: &Setting) -> (usize, String) {
    let value = entry.to_flow_style(&[]);
    (entry.location.line, format!("{}: {value}", entry.key))
}
