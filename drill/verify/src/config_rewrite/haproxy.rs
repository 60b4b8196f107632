//! Rewrites an HAProxy configuration into one `listen` section with the settings of a backend,
//! including those from `defaults`. Of `global` and of the frontend, it has the connection limit.

use std::iter::repeat_n;

use lbsim_import::SourceFile;
use lbsim_import::proxy::haproxy::{Config, Proxy, Server};
use lbsim_import::syntax::haproxy::{parse, quote};
use lbsim_import::syntax::statement::{Statement, Word};
use sim_core::UserError;

use super::isolation::{Allowed, Violation, check_statements};
use super::{HASH_KEY, OTHER_ROUTES, RewriteTarget, RewrittenConfig, SourceConfig, list_contains};

/// The keywords that are copied.
const KEPT: &str = "mode balance hash-type hash-balance-factor retries retry-on timeout fullconn \
                    http-reuse";
/// The arguments of `option` that are copied.
const KEPT_OPTIONS: &str = "redispatch allbackups abortonclose prefer-last-server persist httpclose \
                            http-server-close http-keep-alive http-buffer-request http-no-delay";
/// Algorithms that hash a part of the request. They become `uri`, because emulated clients put the
/// key in the path.
const HASHES: &str = "source hdr url_param rdp-cookie hash";
/// The server options that define health checks. `track` takes them from another server.
const CHECK_OPTIONS: &str = "check inter fastinter downinter rise fall";
/// The other server options that are copied.
const KEPT_SERVER_OPTIONS: &str = "backup weight maxconn minconn maxqueue observe on-error \
                                   error-limit on-marked-down on-marked-up slowstart \
                                   pool-max-conn pool-purge-delay pool-low-conn max-reuse";

/// The keywords of `global` that do not affect requests.
const UNRELATED_GLOBALS: &str = "log log-tag log-send-hostname chroot user group uid gid daemon \
    master-worker pidfile stats node description setenv presetenv quiet ca-base crt-base";
/// The keywords of a frontend that select the backend, or that do not affect requests.
const UNRELATED_IN_FRONTEND: &str = "acl use_backend default_backend log log-format log-tag \
    description id guid enabled";
/// The keywords, options and timeouts that a frontend can inherit, but that apply only to backends.
/// The names of the protocols of health checks end in `chk` or `-check`.
const BACKEND_ONLY: &str = "balance hash-type hash-balance-factor retries retry-on fullconn cookie \
    http-reuse default-server redispatch allbackups abortonclose prefer-last-server persist connect \
    server server-fin queue check tunnel";

/// What a copy may contain.
const ALLOWED: Allowed<'_> = Allowed {
    settings: &[KEPT, "listen frontend maxconn option"],
    addresses: &[("bind", 0..usize::MAX), ("server", 1..2)],
    exact: &["http-check expect ...", "http-request disable-l7-retry ..."],
    forbidden_arguments: "addr port source socks4 redir agent-addr agent-check resolvers ssl \
                          external-check -f",
};

/// Returns an HAProxy configuration for the emulated servers.
pub fn rewrite(
    file: SourceConfig<'_>,
    target: &RewriteTarget<'_>,
) -> Result<RewrittenConfig, UserError> {
    let tree = parse(file.files)?;
    let config = Config::new(&tree);
    let backend = config.backend(&file.upstream.name);
    let backend = backend.ok_or("the files do not define the backend")?;
    let mut rewritten = RewrittenConfig::default();
    rewritten.add(0, &format!("listen fleet\n  bind {}", target.balancer));
    if let Some(limit) = config.connection_limit(backend) {
        copy(limit, &mut rewritten)?;
    }
    list_global_and_frontend(&config, backend, &mut rewritten);
    copy_statements(&config, backend, &mut rewritten)?;
    let mut servers = Vec::new();
    for server in backend.servers() {
        if !server.has("disabled") && server.value("weight") != Some("0") {
            let options = server_options(&config, backend, &server, &mut rewritten)?;
            let count = server.count().unwrap_or(1) as usize;
            servers.extend(repeat_n((server.line.location().line, options), count));
        }
    }
    if servers.is_empty() {
        return Err("the backend has no active servers".into());
    }
    for (i, (address, (line, options))) in target.emulated(&servers).enumerate() {
        rewritten.add(*line, &format!("  server s{i} {address}{options}"));
    }
    // The first listener does not respond at its connection limit, or in `mode tcp`.
    let probe = format!("frontend probe\n  bind {}\n  mode http", target.spare);
    rewritten.add(0, &(probe + "\n  timeout client 10s"));
    rewritten.finish(target.spare, check_isolation)
}

pub(super) fn check_isolation(file: &SourceFile) -> Result<(), Violation> {
    let tree = parse(std::slice::from_ref(file)).or(Err(0_usize))?;
    check_statements(&tree.sections, &ALLOWED)
}

/// Records the statements of `global` and of the main frontend of `backend` as omitted. Exceptions
/// are the connection limits, and what the copy gets from the backend.
fn list_global_and_frontend<'t>(
    config: &Config<'t>,
    backend: &Proxy<'t>,
    rewritten: &mut RewrittenConfig,
) {
    for statement in config.globals().flat_map(Statement::children) {
        let name = statement.name();
        if name != "maxconn" && !list_contains(UNRELATED_GLOBALS, name) {
            rewritten.leave_out_words(&format!("global {name}"), &statement.words);
        }
    }
    let frontends = config.frontends_of(backend);
    if frontends.len() > 1 {
        rewritten.leave_out_part(OTHER_ROUTES);
    }
    let of_backend = backend.effective_statements();
    for statement in frontends
        .first()
        .iter()
        .flat_map(|it| it.effective_statements())
    {
        let (keyword, argument) = (statement.name(), statement.argument(0).unwrap_or_default());
        let name = if has_two_word_name(statement) {
            argument
        } else {
            keyword
        };
        let is_same =
            |it: &&Statement| it.name() == keyword && it.arguments().eq(statement.arguments());
        let is_backend_only =
            list_contains(BACKEND_ONLY, name) || name.ends_with("chk") || name.ends_with("-check");
        match (keyword, argument) {
            ("bind", _) => {
                if statement.argument(1).is_some() {
                    rewritten.leave_out_part("the options of bind");
                }
            }
            ("maxconn", _) | ("http-request", "disable-l7-retry") => {}
            _ if is_backend_only
                || list_contains(UNRELATED_IN_FRONTEND, keyword)
                || of_backend.iter().any(is_same) => {}
            _ => leave_out(statement, rewritten),
        }
    }
}

/// Returns whether the first argument of `statement` is a part of its name.
fn has_two_word_name(statement: &Statement) -> bool {
    let keywords = "option timeout rate-limit http-request tcp-request";
    list_contains(keywords, statement.name())
}

fn leave_out(statement: &Statement, rewritten: &mut RewrittenConfig) {
    let argument = statement
        .argument(0)
        .filter(|_| has_two_word_name(statement));
    let name = format!("{} {}", statement.name(), argument.unwrap_or_default());
    rewritten.leave_out_words(&name, &statement.words);
}

/// Copies the statements that apply to `backend`, apart from its servers.
fn copy_statements<'t>(
    config: &Config<'t>,
    backend: &Proxy<'t>,
    rewritten: &mut RewrittenConfig,
) -> Result<(), UserError> {
    for statement in backend.effective_statements() {
        let argument = statement.argument(0).unwrap_or_default();
        match (statement.name(), argument) {
            ("server" | "server-template" | "default-server" | "maxconn" | "bind", _)
            | ("option", "httpchk")
            | ("http-check", "expect" | "send")
            | ("http-request", "disable-l7-retry") => {}
            ("balance", _)
                if list_contains(HASHES, argument.split('(').next().unwrap_or_default()) =>
            {
                rewritten.add(statement.location().line, "  balance uri");
                rewritten.leave_out_part(HASH_KEY);
            }
            ("option", _) if list_contains(KEPT_OPTIONS, argument) => copy(statement, rewritten)?,
            (keyword, _) if list_contains(KEPT, keyword) => copy(statement, rewritten)?,
            _ => leave_out(statement, rewritten),
        }
    }
    // Emulated servers speak only HTTP. The user's path and headers can contain secrets.
    let checked = config.checked_backend(backend);
    if checked.checks_expect_response() {
        rewritten.add(0, "  option httpchk GET /health");
        for rule in checked.check_rules("http-check") {
            if rule.argument(0) == Some("expect") {
                let text = format!("  http-check expect {}", adapt_expectation(rule));
                rewritten.add(rule.location().line, &text);
            }
        }
    }
    // The user's rules can refer to ACLs that the copy lacks.
    for rule in config.inexact_guards(backend) {
        leave_out(rule, rewritten);
    }
    let methods = config.methods_without_l7_retry(backend).join(" ");
    if backend.is_http() && !methods.is_empty() {
        rewritten.add(
            0,
            &format!("  http-request disable-l7-retry if {{ method {methods} }}"),
        );
    }
    Ok(())
}

/// Returns the condition of an `http-check expect` rule for emulated servers. It accepts 200, and
/// treats their errors as `rule` does. Their responses have no body and none of the user's headers.
fn adapt_expectation(rule: &Statement) -> String {
    let arguments: Vec<&str> = rule.arguments().collect();
    match arguments[..] {
        [.., "!", kind @ ("status" | "rstatus"), pattern] => format!("! {kind} {}", quote(pattern)),
        [.., "status", statuses] => format!("status 200,{}", quote(statuses)),
        [.., "rstatus", pattern] => format!("rstatus ^200$|{}", quote(pattern)),
        _ if arguments.contains(&"!") => "status 200-599".to_owned(),
        _ => "status 200".to_owned(),
    }
}

fn copy(statement: &Statement, rewritten: &mut RewrittenConfig) -> Result<(), UserError> {
    let text = spell(statement, &statement.words)?;
    rewritten.add(statement.location().line, &format!(" {text}"));
    Ok(())
}

/// Returns `words` of `statement` with a space before each, quoted so that HAProxy reads the same
/// values.
fn spell(statement: &Statement, words: &[Word]) -> Result<String, UserError> {
    if words.iter().any(|word| word.value.contains("${")) {
        return Err(statement
            .location()
            .error(format!(
                "`{}` uses an environment variable whose value is unknown",
                statement.name()
            ))
            .with_help("add `setenv NAME VALUE` to the `global` section"));
    }
    Ok(words
        .iter()
        .flat_map(|word| [" ".to_owned(), quote(&word.value)])
        .collect())
}

/// Returns the options of `server` that apply to emulated servers, and records the others as
/// omitted.
fn server_options<'t>(
    config: &Config<'t>,
    backend: &Proxy<'t>,
    server: &Server<'t>,
    rewritten: &mut RewrittenConfig,
) -> Result<String, UserError> {
    let tracked = config.tracked(backend, server);
    let checked = tracked.as_ref().map_or(server, |(_, tracked)| tracked);
    let mut text = String::new();
    for option in checked
        .options()
        .filter(|it| list_contains(CHECK_OPTIONS, it.name()))
    {
        text += &spell(option.line, option.words)?;
    }
    for option in server
        .options()
        .filter(|it| !list_contains(CHECK_OPTIONS, it.name()))
    {
        // `observe` has no effect on a server that tracks another one.
        let is_dormant = option.name() == "observe" && tracked.is_some();
        if list_contains(KEPT_SERVER_OPTIONS, option.name()) && !is_dormant {
            text += &spell(option.line, option.words)?;
        } else {
            rewritten.leave_out_words(option.name(), option.words);
        }
    }
    Ok(text)
}
