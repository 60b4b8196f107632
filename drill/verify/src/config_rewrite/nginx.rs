//! Rewrites an NGINX configuration, keeping one `upstream` and the settings of the location that
//! passes requests to it. The emulated servers speak HTTP, so `fastcgi_*` and its siblings become
//! `proxy_*`.

use lbsim_import::SourceFile;
use lbsim_import::proxy::{NginxStatements, Upstream, strip_directive};
use lbsim_import::syntax::nginx::parse;
use lbsim_import::syntax::statement::Statement;
use sim_core::UserError;

use super::isolation::{Allowed, Violation, check_statements};
use super::{
    HASH_KEY, OTHER_ROUTES, RewriteTarget, RewrittenConfig, SERVER_TLS, SourceConfig, list_contains,
};

/// The directives of the `upstream` block that are copied.
const UPSTREAM_DIRECTIVES: &str =
    "keepalive keepalive_requests keepalive_time keepalive_timeout zone";
/// The directives of the `location` block that are copied, without their prefix.
const LOCATION_DIRECTIVES: &str = "next_upstream next_upstream_tries next_upstream_timeout \
    connect_timeout read_timeout send_timeout http_version";
/// The parameters of `server` that are copied.
const SERVER_PARAMETERS: &str = "weight max_fails fail_timeout max_conns slow_start backup";
/// The values of the `Connection` header that are copied. Only with an empty one or with
/// `keep-alive` does NGINX reuse its connections.
const CONNECTION_VALUES: [&str; 4] = ["", "close", "keep-alive", "upgrade"];
/// The highest `worker_connections` of a copy. NGINX allocates them all at startup, and a trial
/// needs fewer.
const MAX_WORKER_CONNECTIONS: u64 = 50_000;

/// What a copy may contain.
const ALLOWED: Allowed<'_> = Allowed {
    settings: &[
        UPSTREAM_DIRECTIVES,
        "events worker_connections http upstream location",
        "hash least_conn least_time random",
        "proxy_next_upstream proxy_next_upstream_tries proxy_next_upstream_timeout \
         proxy_connect_timeout proxy_read_timeout proxy_send_timeout proxy_http_version \
         proxy_set_header",
    ],
    addresses: &[("listen", 0..1), ("server", 0..1)],
    exact: &[
        "daemon off",
        "master_process off",
        "user root",
        "pid nginx.pid",
        "error_log stderr",
        "access_log off",
        "client_body_temp_path t1",
        "proxy_temp_path t2",
        "fastcgi_temp_path t3",
        "uwsgi_temp_path t4",
        "scgi_temp_path t5",
        "server",
        "proxy_pass http://fleet",
    ],
    forbidden_arguments: "resolve",
};

/// The text of a statement, and its line in the user's file or 0.
type Line = (usize, String);

/// Returns an NGINX configuration for the emulated servers.
pub fn rewrite(
    file: SourceConfig<'_>,
    target: &RewriteTarget<'_>,
) -> Result<RewrittenConfig, UserError> {
    let statements = NginxStatements::find(file.files, file.upstream)
        .ok_or("the upstream is not in an NGINX configuration file")?;
    let mut rewritten = RewrittenConfig::default();
    let location = location_lines(&statements, &mut rewritten);
    let mut upstream = Vec::new();
    for statement in &statements.upstream {
        match statement.name() {
            "server" => {}
            name if list_contains(UPSTREAM_DIRECTIVES, name) => {
                upstream.push(copy(name, statement));
            }
            name => rewritten.leave_out_words(name, &statement.words),
        }
    }
    let servers = server_lines(&statements, &mut rewritten);
    if servers.is_empty() {
        return Err("the upstream has no active servers".into());
    }
    let method = statements.method.iter();
    let method = method.map(|it| method_line(it, &mut rewritten)).collect();
    list_surroundings(&statements, &mut rewritten);
    add_events(file.upstream, &mut rewritten);
    rewritten.add(0, HEAD);
    rewritten.add_all(method, "");
    for (address, (line, options)) in target.emulated(&servers) {
        rewritten.add(*line, &format!("server {address} {options};"));
    }
    rewritten.add_all(upstream, "");
    let head = format!("}}\nserver {{\nlisten {};\nlocation / {{", target.balancer);
    rewritten.add(0, &(head + "\nproxy_pass http://fleet;"));
    rewritten.add_all(location, "");
    rewritten.add(0, "}\n}\n}");
    rewritten.finish(target.balancer, check_isolation)
}

pub(super) fn check_isolation(file: &SourceFile) -> Result<(), Violation> {
    let statements = parse(file, 0..file.user_text().expose_secrets().len()).or(Err(0_usize))?;
    check_statements(&statements, &ALLOWED)
}

/// Copies the load-balancing method. A hash gets the path as its key, because the emulated clients
/// share one address and send no other key.
fn method_line(method: &Statement, rewritten: &mut RewrittenConfig) -> Line {
    if !matches!(method.name(), "hash" | "ip_hash") {
        return copy(method.name(), method);
    }
    if !matches!(method.argument(0), Some("$uri" | "$request_uri")) {
        rewritten.leave_out_part(HASH_KEY);
    }
    let text = match method.argument(1) {
        Some("consistent") => "hash $uri consistent;",
        _ => "hash $uri;",
    };
    (method.location().line, text.to_owned())
}

/// Records what affects the requests, but is a setting of neither the location nor the upstream.
fn list_surroundings(statements: &NginxStatements, rewritten: &mut RewrittenConfig) {
    for statement in &statements.others {
        if statement.name() != "worker_connections" {
            rewritten.leave_out_words(statement.name(), &statement.words);
        }
    }
    if statements.is_stream {
        rewritten.leave_out_part("stream");
    } else if statements.family != "proxy_" {
        rewritten.leave_out(&format!("{}pass", statements.family), String::new());
    }
    if statements.is_tls {
        rewritten.leave_out_part(SERVER_TLS);
    }
    if statements.route_count > 1 {
        rewritten.leave_out_part(OTHER_ROUTES);
    }
}

/// Adds the `events` block. Its limit is that of one simulated load balancer, which stands for all
/// workers if they share a `zone`.
fn add_events(upstream: &Upstream, rewritten: &mut RewrittenConfig) {
    let (mut line, mut limit) = (0, MAX_WORKER_CONNECTIONS);
    for directive in &upstream.directives {
        let text = directive.text.expose_secrets();
        let Some(arguments) = strip_directive(text, "worker_connections") else {
            continue;
        };
        match arguments.rsplit(' ').next().map(str::parse::<u64>) {
            Some(Ok(number)) => (line, limit) = (directive.location.line, number.min(limit)),
            // The number of workers is unknown, so the simulation has no limit either.
            _ => rewritten.leave_out("worker_connections", arguments.to_owned()),
        }
    }
    rewritten.add(line, &format!("events {{ worker_connections {limit}; }}"));
}

/// Returns the name of a statement or of a server parameter.
fn name_of(text: &str) -> &str {
    text.split([' ', '=']).next().unwrap_or_default()
}

/// Copies a statement under `name`. Its arguments keep their quotes, so none can add a statement.
fn copy(name: &str, statement: &Statement) -> Line {
    let arguments = statement.words[1..]
        .iter()
        .map(|word| statement.source_of(word));
    let words: Vec<&str> = std::iter::once(name).chain(arguments).collect();
    (statement.location().line, words.join(" ") + ";")
}

fn location_lines(statements: &NginxStatements, rewritten: &mut RewrittenConfig) -> Vec<Line> {
    let mut lines = Vec::new();
    for statement in &statements.location {
        let argument = statement.argument(0).unwrap_or_default();
        match statement.name().strip_prefix(statements.family) {
            Some("next_upstream") if statements.is_stream && argument == "on" => {}
            Some("timeout") if statements.is_stream => {
                lines.push(copy("proxy_read_timeout", statement));
            }
            Some(suffix) if list_contains(LOCATION_DIRECTIVES, suffix) => {
                lines.push(copy(&format!("proxy_{suffix}"), statement));
            }
            Some("set_header") if argument.eq_ignore_ascii_case("connection") => {
                let value = statement.argument(1).unwrap_or_default();
                match CONNECTION_VALUES
                    .iter()
                    .find(|it| it.eq_ignore_ascii_case(value))
                {
                    Some(value) => {
                        let text = format!("proxy_set_header Connection '{value}';");
                        lines.push((statement.location().line, text));
                    }
                    None => rewritten.leave_out_part("proxy_set_header Connection"),
                }
            }
            _ => rewritten.leave_out_words(statement.name(), &statement.words),
        }
    }
    for default in STREAM_DEFAULTS.iter().filter(|_| statements.is_stream) {
        if lines
            .iter()
            .all(|(_, text)| name_of(text) != name_of(default))
        {
            lines.push((0, (*default).to_owned()));
        }
    }
    lines
}

/// Returns the parameters of each active server.
fn server_lines(statements: &NginxStatements, rewritten: &mut RewrittenConfig) -> Vec<Line> {
    if statements.is_resolved_per_request {
        return vec![(0, "max_fails=0".to_owned())];
    }
    if statements.upstream.is_empty() {
        return vec![(0, String::new())];
    }
    let is_active =
        |it: &&Statement| it.name() == "server" && it.arguments().all(|it| it != "down");
    let mut lines = Vec::new();
    for server in statements.upstream.iter().filter(is_active) {
        let mut parameters = Vec::new();
        for word in server.words.iter().skip(2) {
            let name = name_of(&word.value);
            if list_contains(SERVER_PARAMETERS, name) {
                parameters.push(server.source_of(word));
            } else {
                rewritten.leave_out_words(name, std::slice::from_ref(word));
            }
        }
        lines.push((server.location().line, parameters.join(" ")));
    }
    lines
}

/// The HTTP settings that are closest to the defaults of `stream`.
const STREAM_DEFAULTS: [&str; 2] = ["proxy_next_upstream error;", "proxy_read_timeout 10m;"];

/// The text up to the upstream. NGINX runs as one process and writes only to its own directory.
/// A single process never changes its user, but as root it fails if the default group is missing.
const HEAD: &str = "daemon off;
master_process off;
user root;
pid nginx.pid;
error_log stderr;
http {
access_log off;
keepalive_requests 1000000;
client_body_temp_path t1;
proxy_temp_path t2;
fastcgi_temp_path t3;
uwsgi_temp_path t4;
scgi_temp_path t5;
upstream fleet {";
