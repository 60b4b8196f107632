//! Rewrites a Caddyfile, keeping the settings in the `reverse_proxy` block.

use lbsim_import::SourceFile;
use lbsim_import::proxy::caddy::{Caddyfile, ReverseProxy};
use lbsim_import::syntax::caddy::{parse, quote};
use lbsim_import::syntax::statement::Statement;
use sim_core::UserError;

use super::isolation::{Allowed, Violation, check_statements};
use super::{
    HASH_KEY, RewriteTarget, RewrittenConfig, SourceConfig, check_expected_status, list_contains,
};

/// The subdirectives that are copied.
const KEPT: &str = "lb_policy lb_retries lb_try_duration lb_try_interval lb_retry_match \
                    health_interval health_timeout health_passes health_fails fail_duration \
                    max_fails unhealthy_status unhealthy_latency unhealthy_request_count";
/// The options of the transport that are copied.
const KEPT_TRANSPORT: &str = "dial_timeout response_header_timeout read_timeout write_timeout \
                              keepalive keepalive_idle_conns keepalive_idle_conns_per_host \
                              max_conns_per_host";
/// The matchers of `lb_retry_match` that are copied. Others can read files or the environment.
const KEPT_MATCHERS: &str = "method path not";
/// Policies that hash a part of the request. They become `uri_hash`, because emulated clients put
/// the key in the path.
const HASHES: &str = "ip_hash client_ip_hash query header";
/// The global options and the directives of a site that do not affect requests.
const UNRELATED: &str = "import log log_name log_skip log_append bind default_bind admin email debug \
    auto_https http_port https_port storage persist_config acme_ca acme_dns local_certs";

/// What a copy may contain.
const ALLOWED: Allowed<'_> = Allowed {
    settings: &[KEPT, KEPT_TRANSPORT, KEPT_MATCHERS, "fallback"],
    addresses: &[("bind", 0..usize::MAX), ("reverse_proxy", 0..usize::MAX)],
    exact: &[
        "admin off",
        "auto_https off",
        "health_uri /health",
        "transport http",
    ],
    forbidden_arguments: "",
};

/// Returns a Caddyfile for the emulated servers.
pub fn rewrite(
    file: SourceConfig<'_>,
    target: &RewriteTarget<'_>,
) -> Result<RewrittenConfig, UserError> {
    let caddyfile = Caddyfile::parse(file.files)?;
    let proxy = caddyfile.proxy(&file.upstream.name);
    let proxy = proxy.ok_or("the files do not define the upstream")?;
    if let Some(dynamic) = proxy.get("dynamic") {
        return Err(dynamic
            .location()
            .error("`dynamic` upstreams cannot be emulated")
            .with_help("list the servers in the file instead"));
    }
    let mut rewritten = RewrittenConfig::default();
    list_surroundings(&caddyfile, &proxy, &mut rewritten);
    let (mut kept, mut transport) = (Vec::new(), Vec::new());
    // Emulated servers return 200 for every check. The user's path, headers and expectations would
    // not match, and can contain secrets.
    if let Some(check) = proxy.health_check() {
        kept.push((check.location().line, "health_uri /health".to_owned()));
    }
    if let Some(status) = proxy.get("health_status") {
        check_expected_status(status.argument(0).unwrap_or_default(), &status.location())?;
    }
    // `php_fastcgi` has the options of its transport in its own block.
    let options = proxy
        .get("transport")
        .map(Statement::children)
        .unwrap_or_default();
    for statement in proxy.statement.children().iter().chain(options) {
        let line = statement.location().line;
        match statement.name() {
            "to" | "import" | "transport" | "health_uri" | "health_path" => {}
            "lb_policy" => kept.push((line, policy_line(statement, &mut rewritten)?)),
            "lb_retry_match" if !has_only_kept_matchers(statement) => {
                rewritten.leave_out_words("lb_retry_match", &statement.words);
            }
            name if list_contains(KEPT, name) => kept.push((line, spell(statement)?)),
            name if list_contains(KEPT_TRANSPORT, name) => {
                transport.push((line, spell(statement)?));
            }
            name => rewritten.leave_out_words(name, &statement.words),
        }
    }
    let servers: Vec<String> = target.servers.iter().map(ToString::to_string).collect();
    let (host, port, servers) = (
        target.balancer.ip(),
        target.balancer.port(),
        servers.join(" "),
    );
    rewritten.add(0, "{\nadmin off\nauto_https off\n}");
    rewritten.add(
        0,
        &format!("http://:{port} {{\nbind {host}\nreverse_proxy {servers} {{"),
    );
    rewritten.add_all(kept, "");
    if !transport.is_empty() {
        rewritten.add(0, "transport http {");
        rewritten.add_all(transport, "");
        rewritten.add(0, "}");
    }
    rewritten.add(0, "}\n}");
    rewritten.finish(target.balancer, check_isolation)
}

/// Records what affects the requests of `proxy`, but is not a subdirective of it.
fn list_surroundings(
    caddyfile: &Caddyfile,
    proxy: &ReverseProxy<'_>,
    rewritten: &mut RewrittenConfig,
) {
    let options = caddyfile.global_options().iter().map(|it| ("global ", it));
    let directives = caddyfile.directives_around(proxy).into_iter();
    for (prefix, statement) in options.chain(directives.map(|it| ("", it))) {
        let name = statement.name();
        if !list_contains(UNRELATED, name) && !name.starts_with('@') {
            rewritten.leave_out_words(&format!("{prefix}{name}"), &statement.words);
        }
    }
    if !proxy.is_http() {
        rewritten.leave_out_part("FastCGI");
    }
    for address in proxy.addresses() {
        rewritten.leave_out_scheme(address);
    }
}

/// Returns the `lb_policy` line for `policy`, which is an `lb_policy` or a `fallback` statement.
fn policy_line(policy: &Statement, rewritten: &mut RewrittenConfig) -> Result<String, UserError> {
    match policy.argument(0).unwrap_or_default() {
        // Emulated clients send no cookies, so Caddy would always use the fallback.
        "cookie" => {
            rewritten.leave_out_part("lb_policy cookie");
            match policy.children().iter().rfind(|it| it.name() == "fallback") {
                Some(fallback) => policy_line(fallback, rewritten),
                None => Ok("lb_policy random".to_owned()),
            }
        }
        name if list_contains(HASHES, name) => {
            rewritten.leave_out_part(HASH_KEY);
            Ok("lb_policy uri_hash".to_owned())
        }
        _ => Ok(spell(policy)?.replacen(policy.name(), "lb_policy", 1)),
    }
}

pub(super) fn check_isolation(file: &SourceFile) -> Result<(), Violation> {
    match &parse(file).or(Err(0_usize))?[..] {
        [global, site] => {
            check_statements(global.children(), &ALLOWED)?;
            check_statements(site.children(), &ALLOWED)
        }
        _ => Err(0),
    }
}

/// Returns whether all matchers in the arguments and the block of `set` are in [`KEPT_MATCHERS`].
fn has_only_kept_matchers(set: &Statement) -> bool {
    let inline = set.arguments().find(|word| *word != "not");
    inline.is_none_or(|name| list_contains(KEPT_MATCHERS, name))
        && set.children().iter().all(|line| match line.name() {
            "not" => has_only_kept_matchers(line),
            name => list_contains(KEPT_MATCHERS, name),
        })
}

/// Returns `statement` with its block, quoted so that Caddy reads the same values.
fn spell(statement: &Statement) -> Result<String, UserError> {
    let words: Option<Vec<String>> = statement.words.iter().map(|it| quote(&it.value)).collect();
    let Some(words) = words else {
        return Err(statement
            .location()
            .error(format!(
                "the value of `{}` cannot be copied",
                statement.name()
            ))
            .with_help("write the value itself, or give its environment variable a default"));
    };
    let lines: Vec<String> = statement
        .children()
        .iter()
        .map(spell)
        .collect::<Result<_, _>>()?;
    Ok(if lines.is_empty() {
        words.join(" ")
    } else {
        format!("{} {{\n{}\n}}", words.join(" "), lines.join("\n"))
    })
}
