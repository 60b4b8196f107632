//! Proxies in front of the load balancers of a fleet: which configuration forwards to which, and the scenario of both.

use sim_core::base::time::SECOND;
use sim_core::document::tables::{at, set, take};
use toml::{Table, Value};

use super::directives::time_ns;
use super::yaml::{self, Node};
use super::{Fleet, Server, host, rest};
use crate::{Imported, NODES, groups};

/// A file with fleets, for people the name of the file, and the ports on which its program listens.
pub struct Configuration {
    pub name: String,
    pub fleets: Vec<Fleet>,
    ports: Vec<String>,
}

/// How long programs keep idle connections to servers: the directive, and its default [s]. NGINX keeps some if `keepalive` says so.
const KEEP: [(&str, &str, u64); 5] = [
    ("nginx", "keepalive_timeout", 60),
    ("aws_alb", "idle_timeout.timeout_seconds", 60),
    (
        "envoy",
        "cluster.common_http_protocol_options.idle_timeout",
        3_600,
    ),
    (
        "traefik",
        "transport.forwarding_timeouts.idle_conn_timeout",
        90,
    ),
    ("caddy", "transport keepalive", 120),
];
/// And when they close those of their clients.
const CLOSE: [(&str, &str, u64); 4] = [
    ("nginx", "keepalive_timeout", 75),
    ("haproxy", "timeout http-keep-alive", 50),
    ("traefik", "idleTimeout", 180),
    ("caddy", "idle_timeout", 300),
];
/// What a group of proxies has of its configuration. What it can do and how long it takes are those of any proxy.
const OF_PROXIES: [&str; 6] = ["name", "count", "weight", "priority", "limit", "pre_stop"];
/// Keys that a fleet behind has from the whole file.
const OF_FILE: [&str; 6] = [
    "name",
    "duration",
    "warmup",
    "replications",
    "network",
    "engine",
];

/// Of `10.0.0.1:80`, `80` and `http://web`; or the path of a socket.
fn port(address: &str) -> &str {
    if let (true, Some(path)) = (address.starts_with("unix"), address.find('/')) {
        return &address[path..];
    }
    let port = host(address).rsplit(':').next();
    port.filter(|port| port.parse::<u16>().is_ok())
        .unwrap_or("80")
}

/// `bind *:80` of HAProxy, `listen 80` of NGINX, and listeners of Envoy.
fn ports(text: &str) -> Vec<String> {
    let statements = text.split(['\n', ';', '{', '}']).map(str::split_whitespace);
    let addresses = statements.filter_map(|mut words| {
        let is_bind = matches!(words.next()?, "bind" | "listen");
        // A section of HAProxy begins with `listen` and a name.
        let is_name = |address: &str| {
            address.starts_with(|c: char| c.is_alphabetic()) && !address.contains([':', '@'])
        };
        words.next().filter(|address| is_bind && !is_name(address))
    });
    let mut ports: Vec<String> = addresses
        .flat_map(|all| all.split(','))
        .map(|address| port(address).to_owned())
        .collect();
    if text.contains("filter_chains") {
        let of_listener =
            |node: Node<'_>| node.text_of("address.socket_address.port_value").to_owned();
        let listeners = yaml::read(text, |documents| {
            let all = documents
                .iter()
                .flat_map(|document| document.with(&["filter_chains"]));
            all.map(of_listener).collect::<Vec<_>>()
        });
        ports.extend(listeners.unwrap_or_default());
    }
    ports
}

impl Configuration {
    pub fn new(name: String, fleets: Vec<Fleet>, text: &str) -> Self {
        Self {
            name,
            fleets,
            ports: ports(text),
        }
    }

    /// The fleet whose servers are the proxies of the other one. Load balancers beside each other have the same servers.
    fn forwarding(&self, to: &Self) -> Option<&Fleet> {
        let servers = || to.fleets.iter().flat_map(|fleet| &fleet.servers);
        let is_proxy = |server: &Server| {
            to.ports.iter().any(|own| own == port(server.address()))
                && servers().all(|other| other.address() != server.address())
        };
        self.fleets
            .iter()
            .find(|fleet| !fleet.servers.is_empty() && fleet.servers.iter().all(is_proxy))
    }

    /// The one behind, with the other in front of it: in which order they come does not matter.
    pub fn joined(mut all: Vec<Self>) -> Result<Option<Self>, String> {
        let [one, other] = &all[..] else {
            let problem = "these are more than two configurations: import one at a time";
            return if all.len() > 2 {
                Err(problem.to_owned())
            } else {
                Ok(all.pop())
            };
        };
        let found = one.forwarding(other).map(|front| (front, 1));
        let Some((front, behind)) = found.or_else(|| Some((other.forwarding(one)?, 0))) else {
            return Err(format!(
                "{} and {}: neither forwards to a port on which the other listens: correct the ports, or import one at a time",
                one.name, other.name
            ));
        };
        let front = front.clone();
        let mut behind = all.swap_remove(behind);
        for fleet in &mut behind.fleets {
            fleet.put_behind(front.clone());
        }
        Ok(Some(behind))
    }
}

impl Server {
    fn address(&self) -> &str {
        if self.address.is_empty() {
            &self.name
        } else {
            &self.address
        }
    }

    /// Whether it is known by a name: its DNS answer may have any number of addresses.
    pub(super) fn is_name(&self) -> bool {
        let name = host(self.address()).split(':').next().unwrap_or_default();
        self.count == 1 && name != "localhost" && name.contains(|c: char| c.is_ascii_alphabetic())
    }
}

impl Fleet {
    /// The proxies in front of it.
    pub(super) fn in_front(&self) -> Result<Option<Imported>, String> {
        let Some(front) = &self.front else {
            return Ok(None);
        };
        let mut imported = front.imported()?;
        let keeps = front.system != "nginx" || front.says("keepalive").is_some();
        if let (Some(kept_s), Some(closed_s)) = (front.idle_s(&KEEP), self.idle_s(&CLOSE))
            && keeps
            && closed_s <= kept_s
        {
            imported.open.push(format!(
                "{} closes idle connections after {closed_s} s, and {} keeps them for {kept_s} s: a request that meets the \
                 end gets a 502 now and then; let {0} keep them longer",
                self.name, front.name
            ));
        }
        Ok(Some(imported))
    }

    /// The last one counts.
    pub(super) fn says(&self, directive: &str) -> Option<&str> {
        self.directives
            .iter()
            .rev()
            .find_map(|one| rest(&one.text, directive))
    }

    fn idle_s(&self, rows: &[(&str, &str, u64)]) -> Option<u64> {
        let (system, directive, usual_s) = rows.iter().find(|row| row.0 == self.system)?;
        let said = self
            .says(directive)
            .and_then(|text| time_ns(text.split(' ').next()?, system));
        Some(said.map_or(*usual_s, |ns| ns / SECOND))
    }

    pub(super) fn put_behind(&mut self, front: Self) {
        // Each proxy sends to all zones.
        self.servers
            .iter_mut()
            .for_each(|server| server.zone.clear());
        self.front = Some(Box::new(front));
    }
}

/// Moves what a fleet behind cannot have to the settings of the file.
fn give_to_file(behind: &mut Table, file: &mut Table, name: &str) {
    for key in OF_FILE {
        file.extend(behind.remove(key).map(|value| (key.to_owned(), value)));
    }
    if let Some(arrivals) = take(behind, "workload.arrivals") {
        take(file, "workload.arrivals");
        set(file, "workload.arrivals", &arrivals.to_string());
        // Recorded times are those of the servers behind, which have them on the mean.
        take(file, "workload.arrivals.trace.service");
    }
    let accidents = |of: &mut Table| match take(of, "drill.accidents") {
        Some(Value::Array(accidents)) => accidents,
        _ => Vec::new(),
    };
    let (mut all, mut own) = (accidents(file), accidents(behind));
    for accident in own.iter_mut().filter_map(Value::as_table_mut) {
        accident.insert("fleet".to_owned(), name.into());
    }
    all.append(&mut own);
    if !all.is_empty() {
        set(file, "drill.accidents", &Value::from(all).to_string());
    }
    for key in ["workload.sessions", "nodes"] {
        take(behind, key);
    }
    behind.retain(|_, value| value.as_table().is_none_or(|table| !table.is_empty()));
}

impl Imported {
    /// The whole way of a request: the proxies `in_front` call this fleet, whose keys go to a table of their own.
    #[must_use]
    pub fn behind(mut self, in_front: Self) -> Self {
        let Self {
            mut settings,
            mut found,
            mut open,
            mut guessed,
            ..
        } = in_front;
        let is_lost = |line: &mut String| {
            ["servers.autoscale", "servers.liveness"]
                .iter()
                .any(|key| line.contains(key))
        };
        if found.extract_if(.., is_lost).count() > 0 {
            open.push(
                "proxies in front have neither their autoscaler nor their liveness probe here"
                    .to_owned(),
            );
        }
        for line in found
            .iter_mut()
            .chain(&mut open)
            .filter(|line| line.contains("line "))
        {
            line.insert_str(0, "in front, ");
        }
        let name = self.settings["name"]
            .as_str()
            .unwrap_or_default()
            .replace('.', "-");
        if take(&mut self.settings, "sticky").is_some() {
            open.push("sticky: clients are not tied to servers behind proxies".to_owned());
        }
        give_to_file(&mut self.settings, &mut settings, &name);
        for group in groups(&mut settings) {
            group.retain(|key, _| OF_PROXIES.contains(&key));
            group.insert("calls".to_owned(), name.as_str().into());
        }
        guessed.retain(|(key, _)| *key == NODES);
        self.guessed.retain(|(key, _)| *key != NODES);
        found.append(&mut self.found);
        open.append(&mut self.open);
        guessed.append(&mut self.guessed);
        let behind = Table::from_iter([(name, self.settings.into())]);
        settings.insert("fleet".to_owned(), behind.into());
        Self {
            settings,
            found,
            open,
            guessed,
            fitted: self.fitted,
        }
    }

    /// The key of a guess. If the first servers are proxies, `servers.N` are those behind.
    pub fn key(&self, guess: &str) -> String {
        let behind = at(&self.settings, "servers.0.calls").and_then(Value::as_str);
        let behind = behind.filter(|_| guess.starts_with("servers.N."));
        behind.map_or_else(
            || guess.to_owned(),
            |fleet| format!("fleet.{fleet}.{guess}"),
        )
    }
}
