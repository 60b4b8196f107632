//! Traefik: services of its dynamic configuration, in YAML or TOML.

use super::yaml::{self, Node};
use super::{Fleet, Server, host};

pub fn fleets(text: &str) -> Option<Result<Vec<Fleet>, String>> {
    let is_traefik = text.contains("loadBalancer") && text.contains("services");
    // The static file says only where the others are.
    if !is_toml(text) && !is_traefik && text.contains("entryPoints") {
        let words = || text.split(|c: char| c.is_whitespace() || "=:\"'{}".contains(c));
        let mut places = words().skip_while(|word| !["directory", "filename"].contains(word));
        let place = places.by_ref().skip(1).find(|word| !word.is_empty());
        let help = place.map_or_else(
            || "ask it for them: curl localhost:8080/api/rawdata".to_owned(),
            |place| format!("import {place}"),
        );
        return Some(Err(format!(
            "this is the static file of Traefik, which has no servers: {help}"
        )));
    }
    (is_toml(text) || is_traefik).then(|| {
        read(text, |documents| {
            documents.iter().copied().flat_map(services).collect()
        })
    })
}

fn is_toml(text: &str) -> bool {
    text.lines()
        .any(|line| line.trim_start().starts_with("[http.services."))
}

/// What `read` makes of the documents of a text in YAML or TOML.
pub fn read<T>(text: &str, read: impl FnOnce(&[Node<'_>]) -> T) -> Result<T, String> {
    // JSON is YAML too; only the numbers of lines are lost.
    let table = || {
        text.parse::<toml::Table>()
            .map_err(|error| error.message().to_owned())
    };
    let json = if is_toml(text) {
        serde_json::to_string(&table()?).ok()
    } else {
        None
    };
    yaml::read(json.as_deref().unwrap_or(text), read)
}

fn services(document: Node<'_>) -> Vec<Fleet> {
    // The API has them without `http`, and names with their provider: `retry@file`.
    let all = |kind: &'static str| document.get("http").unwrap_or(document).entries(kind);
    let is_same = |one: &str, other: &str| one.split('@').next() == other.split('@').next();
    let around = |name: &str, service: Node<'_>| {
        let routers = all("routers").filter(|(_, router)| is_same(router.text_of("service"), name));
        let routers: Vec<Node<'_>> = routers.map(|(_, router)| router).collect();
        // Routers may stand in another file.
        let is_used = |(name, _): &(&str, Node<'_>)| {
            let mut used = routers
                .iter()
                .flat_map(|router| router.items("middlewares"));
            routers.is_empty() || used.any(|used| is_same(used.text(), name))
        };
        let middlewares = all("middlewares")
            .filter(is_used)
            .flat_map(|(_, one)| one.told("middleware"));
        let transport = service.text_of("load_balancer.servers_transport");
        let transports = all("servers_transports").filter(|(name, _)| is_same(name, transport));
        middlewares
            .chain(transports.flat_map(|(_, one)| one.told("transport")))
            .collect()
    };
    let server = |server: Node<'_>| Server {
        name: host(server.text_of("url")).to_owned(),
        count: 1,
        directives: server.told("server"),
        ..Server::default()
    };
    let fleet = |(name, service): (&str, Node<'_>)| Fleet {
        system: "traefik",
        kind: "service".to_owned(),
        name: name.to_owned(),
        line: service.line(),
        directives: [around(name, service), service.told("service")].concat(),
        servers: service.items("load_balancer.servers").map(server).collect(),
        ..Fleet::default()
    };
    all("services").map(fleet).collect()
}
