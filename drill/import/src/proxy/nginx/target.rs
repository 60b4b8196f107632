//! Finds the hosts that a pass directive sends requests to, following its variables.

use lbsim_redact::host;

use super::route::{Route, definitions, named};
use crate::syntax::statement::Statement;

/// Maximum number of variables that are replaced for one directive. It ends cycles of variables.
const MAX_SUBSTITUTIONS: usize = 1_000;
/// Maximum length of an address. A variable that contains itself would make it grow.
const MAX_ADDRESS_BYTES: usize = 1_000;
/// The built-in variables that start the path or the query of an address.
const PATH_VARIABLES: [&str; 5] = ["request_uri", "uri", "document_uri", "is_args", "1"];

/// Where a pass directive sends requests.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Target {
    /// The name of an upstream, a host with an optional port, or a Unix socket.
    pub name: String,
    /// Whether the connection uses TLS.
    pub is_tls: bool,
}

impl Target {
    fn new(address: &str) -> Self {
        let (scheme, rest) = address.split_once("://").unwrap_or(("", address));
        let name = match rest.strip_prefix("unix:") {
            Some(socket) => format!("unix:{}", socket.split(':').next().unwrap_or_default()),
            None => host(address).to_owned(),
        };
        Self {
            name,
            is_tls: matches!(scheme, "https" | "grpcs" | "suwsgi") || scheme.contains('$'),
        }
    }

    /// Returns whether the name has a variable whose value the files do not give.
    pub fn is_unknown(&self) -> bool {
        self.name.contains('$')
    }
}

/// Returns every target that `route` can have, the usual one first.
pub fn find_targets(route: &Route<'_>) -> Vec<Target> {
    let mut targets = Vec::new();
    let mut pending: Vec<String> = route
        .pass
        .argument(0)
        .map(str::to_owned)
        .into_iter()
        .collect();
    let mut substitutions = 0;
    while let Some(address) = pending.pop() {
        let target = Target::new(&address);
        let variable = split_at_variable(&address).filter(|_| target.is_unknown());
        if let Some((before, name, after)) = variable
            && substitutions < MAX_SUBSTITUTIONS
            && address.len() <= MAX_ADDRESS_BYTES
        {
            substitutions += 1;
            let values = values_of(name, route);
            if !values.is_empty() {
                let addresses = values.iter().map(|value| format!("{before}{value}{after}"));
                pending.extend(addresses.rev());
                continue;
            }
            if PATH_VARIABLES.contains(&name) && !Target::new(before).name.is_empty() {
                pending.push(before.to_owned());
                continue;
            }
        }
        if !target.name.is_empty() && !targets.contains(&target) {
            targets.push(target);
        }
    }
    targets
}

/// Splits a text into what precedes its first variable, the name of that, and what follows it.
fn split_at_variable(text: &str) -> Option<(&str, &str, &str)> {
    let (before, rest) = text.split_once('$')?;
    let (name, after) = if let Some(braced) = rest.strip_prefix('{') {
        braced.split_once('}')?
    } else {
        let end = rest.find(|c: char| !c.is_ascii_alphanumeric() && c != '_');
        rest.split_at(end.unwrap_or(rest.len()))
    };
    Some((before, name, after))
}

/// Returns the values that `set`, `map` or `split_clients` give a variable, the usual one first.
fn values_of<'t>(name: &str, route: &Route<'t>) -> Vec<&'t str> {
    let is_variable = |word: Option<&str>| {
        let word = word.and_then(|word| word.strip_prefix('$'));
        word.is_some_and(|word| word.eq_ignore_ascii_case(name))
    };
    let assigned = |statements: &'t [Statement]| {
        let mut assignments = named(statements, "set").rev();
        assignments
            .find(|it| is_variable(it.argument(0)))?
            .argument(1)
    };
    // An `if` may replace the value of its block. A block that sets one hides the outer blocks.
    let mut values = Vec::new();
    for level in route.levels().rev() {
        values.extend(named(level, "if").filter_map(|it| assigned(it.children())));
        if let Some(value) = assigned(level) {
            values.insert(0, value);
            return values;
        }
    }
    let is_table = |statement: &&Statement| {
        matches!(statement.name(), "map" | "split_clients") && is_variable(statement.argument(1))
    };
    let tables = definitions(route.top_level).map(|(statement, _)| statement);
    if let Some(table) = tables.filter(is_table).last() {
        let entries = table.children().iter().filter(|it| it.name() != "include");
        let mut entries: Vec<&Statement> = entries.collect();
        entries.sort_by_key(|entry| !matches!(entry.name(), "default" | "*"));
        values.splice(..0, entries.iter().filter_map(|entry| entry.argument(0)));
    } else if let Some(server) = route.block("server") {
        // A location can set the variable before it redirects to this one.
        values
            .extend(named(server.children(), "location").filter_map(|it| assigned(it.children())));
    }
    values
}
