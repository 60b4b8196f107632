//! Checks that a rewritten configuration cannot make the proxy leave its directory or this machine.
//!
//! The checks parse the finished text again. They therefore also hold if a rewrite has a defect
//! that lets a crafted value become a statement of its own.

use std::net::{IpAddr, SocketAddr};

use lbsim_import::SourceFile;
use lbsim_import::syntax::statement::Statement;
use lbsim_import::syntax::yaml::{self, Node};

use super::list_contains;

/// Words in the names of YAML keys that refer to files or to other processes.
const EXTERNAL_KEY_WORDS: &str = "file path dir pipe module plugin service uri url host";
/// The keys with one of [`EXTERNAL_KEY_WORDS`] that refer to neither.
const INTERNAL_KEYS: &str = "virtual_hosts retry_host_predicate host_selection_retry_max_attempts \
    use_hostname_for_hashing ignore_new_hosts_until_first_hc close_connections_on_host_set_change \
    override_host_status success_rate_minimum_hosts failure_percentage_minimum_hosts \
    successful_active_health_check_uneject_host always_eject_one_host per_host_thresholds \
    maxIdleConnsPerHost services";
/// The only values that the other keys with such a word may have.
const FIXED_VALUES: [(&str, &str); 3] = [
    ("path", "/health"),
    ("filename", "dynamic.yaml"),
    ("service", "fleet"),
];

/// The line of a rewritten configuration that fails the check, counted from 1.
pub type Violation = usize;

/// The statements that the copy of one proxy may have.
pub struct Allowed<'a> {
    /// Space-separated lists of statements whose arguments are neither addresses nor files.
    pub settings: &'a [&'a str],
    /// Statements with addresses, each with the range of those arguments.
    pub addresses: &'a [(&'a str, std::ops::Range<usize>)],
    /// Whole statements, without quotes. A final `...` stands for any further arguments. Statements
    /// that name files must be listed here.
    pub exact: &'a [&'a str],
    /// Space-separated words that no argument may be, such as options that take an address.
    pub forbidden_arguments: &'a str,
}

/// Returns whether `text` is a loopback IP address, with or without a port and `http://`.
fn is_loopback(text: &str) -> bool {
    let text = text.strip_prefix("http://").unwrap_or(text);
    let with_port = text.parse::<SocketAddr>().map(|address| address.ip());
    let ip = with_port.or_else(|_| text.parse::<IpAddr>());
    ip.is_ok_and(|ip| ip.is_loopback())
}

/// Checks `statements` and their blocks.
pub fn check_statements(statements: &[Statement], allowed: &Allowed<'_>) -> Result<(), Violation> {
    for statement in statements {
        if !is_allowed(statement, allowed) {
            return Err(statement.location().line);
        }
        check_statements(statement.children(), allowed)?;
    }
    Ok(())
}

fn is_allowed(statement: &Statement, allowed: &Allowed<'_>) -> bool {
    let (name, arguments) = (statement.name(), statement.arguments());
    let words = || std::iter::once(name).chain(arguments.clone());
    // Caddy replaces `{file./etc/passwd}` and `{env.NAME}` in any value. No copied setting needs a
    // separator of statements, and another version of the proxy could read its quotes differently.
    let is_forbidden = |word: &str| {
        let parts = ["{file.", "{env.", "\n", "\r", ";"];
        list_contains(allowed.forbidden_arguments, word) || parts.iter().any(|it| word.contains(it))
    };
    if arguments.clone().any(is_forbidden) {
        return false;
    }
    let is_exact = |text: &&str| match text.strip_suffix(" ...") {
        Some(start) => start.split(' ').eq(words().take(start.split(' ').count())),
        None => text.split(' ').eq(words()),
    };
    if allowed.exact.iter().any(is_exact) {
        return true;
    }
    match allowed.addresses.iter().find(|(it, _)| *it == name) {
        Some((_, range)) => {
            let mut addresses = arguments.take(range.end).skip(range.start).peekable();
            addresses.peek().is_some() && addresses.all(is_loopback)
        }
        None => allowed.settings.iter().any(|it| list_contains(it, name)),
    }
}

/// Checks a configuration of Envoy or Traefik. Their settings nest too deeply to list all that are
/// allowed, so this looks at the names of the keys.
pub fn check_yaml(file: &SourceFile) -> Result<(), Violation> {
    let check = |documents: &[Node<'_>]| documents.iter().try_for_each(|it| check_node("", *it));
    yaml::read(file, check).unwrap_or(Err(0))
}

fn check_node(key: &str, node: Node<'_>) -> Result<(), Violation> {
    if !is_allowed_entry(key, node) {
        return Err(node.location().line);
    }
    node.items("").try_for_each(|item| check_node(key, item))?;
    let mut entries = node.entries("");
    entries.try_for_each(|(key, value)| check_node(key, value))
}

fn is_allowed_entry(key: &str, node: Node<'_>) -> bool {
    let (text, lowercase) = (node.text(), key.to_ascii_lowercase());
    // Traefik runs its file as a template, which can read the environment and query DNS.
    if key.contains("{{") || text.contains("{{") {
        return false;
    }
    if lowercase.contains("address") || lowercase == "url" {
        return node.is_mapping() || is_loopback(text);
    }
    let mut words = EXTERNAL_KEY_WORDS.split(' ');
    let mut internal_keys = INTERNAL_KEYS.split_whitespace();
    !words.any(|word| lowercase.contains(word))
        || internal_keys.any(|internal| yaml::is_same_key(key, internal))
        || FIXED_VALUES.contains(&(key, text))
        || key == "file" && node.is_mapping()
}
