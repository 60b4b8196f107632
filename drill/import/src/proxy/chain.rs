//! Two tiers of proxies: detects which configuration forwards to the other, and merges their
//! scenarios.

use lbsim_redact::host;
use sim_core::UserError;
use sim_core::config::SystemId;
use sim_core::util::time::SECOND;
use toml::{Table, Value};

use super::directives::time_ns;
use super::{ServerEntry, Upstream};
use crate::settings::{get, remove, set};
use crate::{
    Diagnostic, DiagnosticKind, IDEMPOTENT_KEY, ImportedScenario, NODES_KEY, SourceFile,
    server_groups,
};

/// The parsed configuration of one proxy.
#[derive(Clone, Debug)]
pub struct Configuration {
    /// The files that it consists of.
    pub files: Vec<SourceFile>,
    /// The upstreams that it defines.
    pub upstreams: Vec<Upstream>,
    /// The ports and Unix socket paths on which the proxy listens, as [`port`] returns them.
    pub ports: Vec<String>,
}

/// How long each proxy keeps an idle connection to a server: the system, the directive, and its
/// default in seconds. NGINX keeps connections only if `keepalive` is set.
const UPSTREAM_IDLE_TIMEOUTS: [(SystemId, &str, u64); 5] = [
    (SystemId::Nginx, "upstream_keepalive_timeout", 60),
    (SystemId::AwsAlb, "idle_timeout.timeout_seconds", 60),
    (
        SystemId::Envoy,
        "cluster.common_http_protocol_options.idle_timeout",
        3_600,
    ),
    (
        SystemId::Traefik,
        "transport.forwarding_timeouts.idle_conn_timeout",
        90,
    ),
    (SystemId::Caddy, "transport keepalive", 120),
];
/// How long each proxy keeps an idle connection from a client: the system, the directive, and its
/// default in seconds.
const CLIENT_IDLE_TIMEOUTS: [(SystemId, &str, u64); 4] = [
    (SystemId::Nginx, "keepalive_timeout", 75),
    (SystemId::Haproxy, "timeout http-keep-alive", 50),
    (SystemId::Traefik, "idleTimeout", 180),
    (SystemId::Caddy, "idle_timeout", 300),
];
/// The keys that a server group keeps if its servers are proxies. Concurrency and service time are
/// dropped, so the defaults for proxies apply.
const PROXY_GROUP_KEYS: [&str; 6] = ["name", "count", "weight", "priority", "limit", "pre_stop"];
/// The keys that a scenario has only at its top level, not in a dependency.
const TOP_LEVEL_KEYS: [&str; 6] = [
    "name",
    "duration",
    "warmup",
    "replications",
    "network",
    "engine",
];

/// Returns the port of an address such as `10.0.0.1:80`, `80` or `http://web`, or the path of a
/// Unix socket. The default is 80.
pub(super) fn port(address: &str) -> &str {
    if let (true, Some(path)) = (address.starts_with("unix"), address.find('/')) {
        return &address[path..];
    }
    let port = host(address).rsplit(':').next();
    port.filter(|port| port.parse::<u16>().is_ok())
        .unwrap_or("80")
}

impl Configuration {
    /// Returns the upstream whose servers are the proxies that `to` configures. A server that `to`
    /// also lists is a shared backend, not a proxy.
    pub(super) fn upstream_forwarding_to(&self, to: &Self) -> Option<&Upstream> {
        let servers = || to.upstreams.iter().flat_map(|upstream| &upstream.servers);
        let is_proxy = |server: &ServerEntry| {
            to.ports
                .iter()
                .any(|listening| listening == port(server.address()))
                && servers().all(|other| other.address() != server.address())
        };
        self.upstreams
            .iter()
            .find(|upstream| !upstream.servers.is_empty() && upstream.servers.iter().all(is_proxy))
    }

    /// Combines up to two configurations, given in any order. Returns the upstreams of the back
    /// tier, with the other proxy attached to each as its front tier. If the ports allow both
    /// orders, the first configuration is in front.
    pub fn join_tiers(configurations: &[Self]) -> Result<Vec<Upstream>, UserError> {
        let (first, second) = match configurations {
            [] => return Ok(Vec::new()),
            [only] => return Ok(only.upstreams.clone()),
            [first, second] => (first, second),
            _ => {
                let message = "more than two proxy configurations were given".to_owned();
                let help = "import one, or two if one proxy forwards to the other";
                return Err(UserError::new(message).with_help(help));
            }
        };
        let orders = [(first, second), (second, first)];
        let mut tiers = orders
            .into_iter()
            .filter_map(|(front, back)| Some((front.upstream_forwarding_to(back)?, back)));
        let Some((front, back)) = tiers.next() else {
            let message = format!(
                "neither {} nor {} forwards to a port on which the other listens",
                first.files[0].name(),
                second.files[0].name()
            );
            return Err(UserError::new(message)
                .with_help("correct the ports, or import one file at a time"));
        };
        let mut front = front.clone();
        if tiers.next().is_some() {
            front.add_warning(
                DiagnosticKind::Approximated,
                &front.location.clone(),
                "each proxy forwards to a port on which the other listens; assumed that this one \
                 is in front",
                "pass the configuration of the front tier first",
            );
        }
        let mut upstreams = back.upstreams.clone();
        for upstream in &mut upstreams {
            upstream.put_behind(front.clone());
        }
        Ok(upstreams)
    }
}

impl ServerEntry {
    pub(super) fn address(&self) -> &str {
        if self.address.is_empty() {
            &self.name
        } else {
            &self.address
        }
    }

    /// Returns whether this entry is a host name, which DNS may resolve to any number of servers.
    pub(super) fn is_host_name(&self) -> bool {
        let name = host(self.address()).split(':').next().unwrap_or_default();
        let is_local = ["localhost", "unix"].contains(&name);
        self.count == 1 && !is_local && name.contains(|c: char| c.is_ascii_alphabetic())
    }
}

impl Upstream {
    /// Returns the upstream whose servers are the load balancers of this one, if there is one.
    pub fn front_tier(&self) -> Option<&Self> {
        self.front.as_deref()
    }

    /// Builds the scenario of the front tier, if there is one. Warns if the idle timeouts of the
    /// two tiers race.
    pub(super) fn import_front_tier(&self) -> Result<Option<ImportedScenario>, UserError> {
        let Some(front) = &self.front else {
            return Ok(None);
        };
        let mut imported = front.to_scenario()?;
        let reuses_connections =
            front.system != SystemId::Nginx || front.arguments_of("keepalive").is_some();
        if let (Some(kept_s), Some(closed_s)) = (
            front.idle_s(&UPSTREAM_IDLE_TIMEOUTS),
            self.idle_s(&CLIENT_IDLE_TIMEOUTS),
        ) && reuses_connections
            && closed_s <= kept_s
        {
            let warning = Diagnostic::at(
                DiagnosticKind::Suspicious,
                &self.location,
                format!(
                    "\"{}\" closes idle connections after {closed_s} s, but \"{}\" reuses them for up to \
                 {kept_s} s, which causes occasional 502 errors",
                    self.name, front.name
                ),
            );
            let help = format!(
                "raise the idle timeout of \"{}\" above {kept_s} s",
                self.name
            );
            imported.warnings.push(warning.with_help(help));
        }
        Ok(Some(imported))
    }

    /// Returns the arguments of the last occurrence of `directive`, which is the one that applies.
    pub(super) fn arguments_of(&self, directive: &str) -> Option<&str> {
        self.directives
            .iter()
            .rev()
            .find_map(|candidate| candidate.arguments(directive))
    }

    /// Returns the idle timeout in seconds, or `None` if `rows` has no entry for this system.
    fn idle_s(&self, rows: &[(SystemId, &str, u64)]) -> Option<u64> {
        let mut rows = rows.iter().filter(|row| row.0 == self.system);
        let (.., default_s) = rows.clone().next()?;
        let configured_ns = rows.find_map(|(system, directive, _)| {
            time_ns(self.arguments_of(directive)?.split(' ').next()?, *system)
        });
        Some(configured_ns.map_or(*default_s, |ns| ns / SECOND))
    }

    /// Attaches `front` as the front tier of this upstream.
    pub(super) fn put_behind(&mut self, front: Self) {
        // Every proxy of a chain sends to all zones.
        self.servers
            .iter_mut()
            .for_each(|server| server.zone.clear());
        self.front = Some(Box::new(front));
    }
}

/// Moves the settings that a dependency cannot have to the top level of the scenario. `name` is the
/// name of the dependency.
fn move_to_top_level(dependency: &mut Table, top_level: &mut Table, name: &str) {
    for key in TOP_LEVEL_KEYS {
        top_level.extend(dependency.remove(key).map(|value| (key.to_owned(), value)));
    }
    if let Some(arrivals) = remove(dependency, "workload.arrivals") {
        remove(top_level, "workload.arrivals");
        set(top_level, "workload.arrivals", arrivals);
        // The logged service times belong to the dependency, whose distribution was fitted to them.
        remove(top_level, "workload.arrivals.trace.service_time");
    }
    // A dependency inherits the fraction from its caller.
    if let Some(fraction) = remove(dependency, IDEMPOTENT_KEY) {
        set(top_level, IDEMPOTENT_KEY, fraction);
    }
    let tests = |settings: &mut Table| match remove(settings, "drill.tests") {
        Some(Value::Array(tests)) => tests,
        _ => Vec::new(),
    };
    let (mut all, mut nested) = (tests(top_level), tests(dependency));
    for test in nested.iter_mut().filter_map(Value::as_table_mut) {
        test.insert("dependency".to_owned(), name.into());
    }
    all.append(&mut nested);
    if !all.is_empty() {
        set(top_level, "drill.tests", all);
    }
    if let Some(Value::Table(settings)) = dependency.remove("drill")
        && !settings.is_empty()
    {
        let by_name = Table::from_iter([(name.to_owned(), settings.into())]);
        set(top_level, "drill.dependency", by_name);
    }
    for key in ["workload.sessions", "nodes"] {
        remove(dependency, key);
    }
    dependency.retain(|_, value| value.as_table().is_none_or(|table| !table.is_empty()));
}

impl ImportedScenario {
    /// Returns the scenario of both tiers: `front` at the top level, calling `self` as a
    /// dependency.
    pub(crate) fn with_front_tier(mut self, front: Self) -> Self {
        let Self {
            mut settings,
            mut notes,
            mut warnings,
            mut assumptions,
            ..
        } = front;
        // These keys are not among `PROXY_GROUP_KEYS`, so they are dropped below.
        let is_dropped = |note: &mut Diagnostic| {
            note.is_about("servers.autoscale") || note.is_about("servers.liveness")
        };
        if notes.extract_if(.., is_dropped).count() > 0 {
            warnings.push(Diagnostic::new(
                DiagnosticKind::NotSimulated,
                "the autoscaler and the liveness probe of the front tier are not simulated",
            ));
        }
        let name = self.settings["name"]
            .as_str()
            .unwrap_or_default()
            .replace('.', "-");
        if remove(&mut self.settings, "sticky").is_some() {
            warnings.push(Diagnostic::new(
                DiagnosticKind::NotSimulated,
                "sticky sessions are not simulated in the second tier",
            ));
        }
        move_to_top_level(&mut self.settings, &mut settings, &name);
        for group in server_groups(&mut settings) {
            group.retain(|key, _| PROXY_GROUP_KEYS.contains(&key));
            group.insert("calls".to_owned(), name.as_str().into());
        }
        assumptions.retain(|assumption| assumption.key == NODES_KEY);
        self.remove_assumption(NODES_KEY);
        notes.append(&mut self.notes);
        warnings.append(&mut self.warnings);
        assumptions.append(&mut self.assumptions);
        let dependencies = Table::from_iter([(name, self.settings.into())]);
        settings.insert("dependency".to_owned(), dependencies.into());
        Self {
            settings,
            notes,
            warnings,
            assumptions,
            fitted: self.fitted,
        }
    }

    /// Returns the full scenario key of an assumption. If there is a front tier, `servers.N` refers
    /// to the servers of the dependency.
    pub(crate) fn full_key(&self, key: &str) -> String {
        let dependency = get(&self.settings, "servers.0.calls").and_then(Value::as_str);
        let dependency = dependency.filter(|_| key.starts_with("servers.N."));
        dependency.map_or_else(
            || key.to_owned(),
            |upstream| format!("dependency.{upstream}.{key}"),
        )
    }
}
