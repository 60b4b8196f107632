//! Traefik: a service, its transport, and the retries of its router.

use lbsim_import::proxy::traefik::read;
use lbsim_import::proxy::yaml::Node;

use super::{Copied, File, Places, entries, said};

const OF_SERVICE: &str = "strategy healthCheck passiveHealthCheck";
const OF_TRANSPORT: &str = "forwardingTimeouts maxIdleConnsPerHost disableHTTP2";
/// Emulated servers have neither encryption nor other ports.
const WITHOUT: [&str; 3] = ["port", "scheme", "hostname"];

/// Its static configuration is in the same file: it would prefer /etc/traefik/traefik.yml to any options.
const HEAD: &str = "global: {checkNewVersion: false, sendAnonymousUsage: false}
log: {level: WARN, noColor: true}
providers: {file: {filename: dynamic.yaml, watch: false}}";

pub fn copy(file: File<'_>, places: &Places<'_>) -> Result<Copied, String> {
    let mut copied = Copied::default();
    copied.add(
        0,
        &format!(
            "{HEAD}\nentryPoints: {{web: {{address: '{}'}}}}",
            places.balancer
        ),
    );
    read(file.text, |documents| {
        let get = |path: String| documents.iter().find_map(|document| document.get(&path));
        let name = &*file.fleet.name;
        let service = get(format!("http.services.{name}.loadBalancer"));
        let mut routers = documents
            .iter()
            .flat_map(|document| document.entries("http.routers"));
        let router =
            routers.find(|(_, own)| own.text_of("service").split('@').next() == Some(name));
        let around = router
            .into_iter()
            .flat_map(|(_, own)| own.items("middlewares"));
        let around = around.filter_map(|own| get(format!("http.middlewares.{}", own.text())));
        let around: Vec<Node<'_>> = around.collect();
        let retry = around
            .iter()
            .copied()
            .find(|own| own.get("retry").is_some());
        let transport = service.map_or("", |service| service.text_of("serversTransport"));
        let transport = get(format!("http.serversTransports.{transport}"));
        copied.add(
            0,
            "http:\n  routers:\n    all:\n      rule: PathPrefix(`/`)\n      service: fleet",
        );
        let parts = [
            (
                "middleware",
                retry,
                "retry",
                "      middlewares: [own]\n  middlewares:\n    own:",
            ),
            (
                "transport",
                transport,
                OF_TRANSPORT,
                "  serversTransports:\n    own:",
            ),
        ];
        let mut has_transport = false;
        for (place, table, kept, head) in parts {
            let added = places.added(place);
            if table.is_some() || !added.is_empty() {
                has_transport = place == "transport";
                copied.add(0, head);
                let own = entries(&mut copied, table, kept, &WITHOUT);
                copied.replace(own, &added, "      ");
            }
        }
        copied.add(0, "  services:\n    fleet:\n      loadBalancer:");
        if has_transport {
            copied.add(0, "        serversTransport: own");
        }
        let own = entries(&mut copied, service, OF_SERVICE, &WITHOUT);
        copied.replace(own, &places.added("service"), "        ");
    })?;
    copied.left_out.retain(|name| name != "servers");
    copied.add(0, "        servers:");
    for (address, server) in places.emulated(&file.fleet.servers) {
        let weight =
            said(server, "weight").map_or_else(String::new, |own| format!(", weight: {own}"));
        copied.add(0, &format!("        - {{url: 'http://{address}'{weight}}}"));
    }
    Ok(copied)
}
