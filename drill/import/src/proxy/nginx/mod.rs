//! Imports and edits NGINX configurations.
//!
//! [`tree`] assembles the files and their includes. [`route`] finds the pass directives and what
//! they inherit, [`target`] their hosts, and [`root`] the one that serves `/`. [`pool`] connects
//! them with the `upstream` blocks. [`upstream`] and [`edit`] work on the result.

mod edit;
mod pool;
mod root;
mod route;
mod target;
mod tree;
mod upstream;
mod value;

use pool::Pools;
use route::{FAMILIES, definitions, named};
use sim_core::UserError;
use tree::Tree;
pub use tree::includes;

use super::chain::{Configuration, port};
use super::format::Handler;
use super::{Include, Upstream};
use crate::syntax::nginx;
use crate::syntax::statement::Statement;
use crate::{Diagnostic, DiagnosticKind, SourceFile};

pub const HANDLER: Handler = Handler {
    recognizes,
    parse,
    edit: edit::edit,
};

/// The directives that select the load-balancing method. An `upstream` has at most one.
const METHODS: [&str; 5] = ["least_conn", "random", "hash", "ip_hash", "least_time"];

/// The statements that determine how NGINX balances the requests of one upstream.
#[derive(Clone, Debug)]
pub struct NginxStatements {
    /// The directive that selects the method. `None` means round robin.
    pub method: Option<Statement>,
    /// The other statements of the `upstream` block. There are none if the pass directive names a
    /// host.
    pub upstream: Vec<Statement>,
    /// The settings that apply to the simulated location, including the inherited ones.
    pub location: Vec<Statement>,
    /// The other statements that affect its requests: the `if` and `limit_except` blocks on the way
    /// to the location, and the content of `events`.
    pub others: Vec<Statement>,
    /// The number of pass directives that lead to the upstream.
    pub route_count: usize,
    /// Whether NGINX connects to the servers with TLS.
    pub is_tls: bool,
    /// The prefix of the pass directive and its settings, such as `proxy_` or `fastcgi_`.
    pub family: &'static str,
    /// Whether NGINX forwards TCP or UDP instead of requests.
    pub is_stream: bool,
    /// Whether NGINX looks the host up for each request, and so remembers no failures.
    pub is_resolved_per_request: bool,
}

impl NginxStatements {
    /// Finds the statements of `upstream` in the `files` that it was imported from.
    pub fn find(files: &[SourceFile], upstream: &Upstream) -> Option<Self> {
        let tree = load_one(files)?;
        let pools = Pools::new(&tree.statements).ok()?;
        let pool = pools.find(upstream)?;
        let route = pools.routes_to(pool).next();
        let statements = pool.statements().iter().filter(|it| it.name() != "include");
        let (mut methods, others): (Vec<_>, Vec<_>) = statements
            .cloned()
            .partition(|it| METHODS.contains(&it.name()));
        let on_route = route.iter().flat_map(|it| it.levels()).flatten();
        let conditions = on_route.filter(|it| route::is_condition(it));
        let events = named(&tree.statements, "events").flat_map(Statement::children);
        Some(Self {
            others: conditions.chain(events).cloned().collect(),
            route_count: pools.routes_to(pool).count(),
            is_tls: pool.target.is_tls,
            method: methods.pop(),
            upstream: others,
            location: route.iter().flat_map(|it| it.settings()).cloned().collect(),
            family: route.map_or(FAMILIES[0], |route| route.family),
            is_stream: pools.is_stream(pool),
            is_resolved_per_request: upstream::is_resolved_per_request(pool),
        })
    }
}

/// Recognizes a main file or a fragment by its top-level statements. A malformed file is
/// recognized by a line that starts with `upstream` or a pass directive.
fn recognizes(file: &SourceFile) -> bool {
    const BLOCKS: [&str; 7] = [
        "http", "stream", "events", "server", "location", "upstream", "map",
    ];
    const PREFIXES: [&str; 5] = ["include", "server", "resolver", "worker_", "ssl_"];
    let is_known = |statement: &Statement| match statement.block {
        Some(_) => BLOCKS.contains(&statement.name()),
        None => PREFIXES
            .iter()
            .chain(&FAMILIES)
            .any(|it| statement.name().starts_with(it)),
    };
    let is_balancing = |line: &str| {
        line.trim_start()
            .split_once([' ', '\t'])
            .is_some_and(|(name, rest)| {
                let is_pass = route::split_family(name).is_some_and(|(_, suffix)| suffix == "pass");
                (is_pass || name == "upstream") && !rest.trim_start().starts_with('=')
            })
    };
    let parsed = nginx::parse(file, file.content_start()..file.text().len());
    parsed.is_ok_and(|statements| statements.iter().any(is_known))
        || file.content().split(['\n', '{', ';']).any(is_balancing)
}

fn parse(files: &[SourceFile]) -> Result<Vec<Configuration>, UserError> {
    let mut trees = tree::assemble(files)?;
    if !matches!(&trees[..], [first, second] if are_tiers(first, second)) {
        trees = merge_fragments(trees);
    }
    trees.iter().map(configuration).collect()
}

/// Assembles the files of one [`Configuration`] again.
fn load_one(files: &[SourceFile]) -> Option<Tree> {
    merge_fragments(tree::assemble(files).ok()?).pop()
}

/// Returns one tree per main file. Fragments belong to the first one, or else to each other.
fn merge_fragments(trees: Vec<Tree>) -> Vec<Tree> {
    let (mut mains, fragments): (Vec<_>, Vec<_>) = trees
        .into_iter()
        .partition(|tree| tree::is_main(&tree.statements));
    for fragment in fragments {
        match mains.first_mut() {
            Some(main) => main.absorb(fragment),
            None => mains.push(fragment),
        }
    }
    mains
}

/// Returns whether each tree is a proxy of its own, and one forwards to the other.
fn are_tiers(first: &Tree, second: &Tree) -> bool {
    let is_complete = |tree: &Tree, other: &Tree| {
        let name = tree.files[0].name();
        let pools = Pools::new(&tree.statements)
            .ok()
            .zip(Pools::new(&other.statements).ok());
        !tree::is_in_site_directory(name)
            && !other
                .missing
                .iter()
                .any(|include| include.matches_file_name(name))
            && pools.is_some_and(|(pools, others)| {
                !pools.routes.is_empty() && !pools.refers_to(&others)
            })
    };
    let forwards = |(first, second): (Configuration, Configuration)| {
        first
            .upstream_forwarding_to(&second)
            .or(second.upstream_forwarding_to(&first))
            .is_some()
    };
    is_complete(first, second)
        && is_complete(second, first)
        && configuration(first)
            .ok()
            .zip(configuration(second).ok())
            .is_some_and(forwards)
}

fn configuration(tree: &Tree) -> Result<Configuration, UserError> {
    let pools = Pools::new(&tree.statements)?;
    if let (true, Some(include)) = (pools.pools.is_empty(), tree.missing.first()) {
        let message = "no servers are listed, and this `include` matches no file";
        let error = include.location.error(message);
        return Err(error.with_help("pass the included files too, or the output of `nginx -T`"));
    }
    let missing = Include::missing_warning(&tree.missing, "include");
    let unknown = pools
        .pools
        .iter()
        .filter(|pool| pool.target.is_unknown())
        .map(|pool| {
            let message = "the files do not say which host the variable in this address stands for";
            Diagnostic::at(DiagnosticKind::NotSimulated, &pool.location(), message)
        });
    let warnings: Vec<Diagnostic> = missing.into_iter().chain(unknown).collect();
    let upstreams = pools.pools.iter().map(|pool| {
        let mut upstream = upstream::build(&pools, pool, &tree.statements);
        upstream.warnings.extend(warnings.iter().cloned());
        upstream
    });
    Ok(Configuration {
        files: tree.files.clone(),
        upstreams: upstreams.collect(),
        ports: listening_ports(&tree.statements),
    })
}

/// Returns the ports of all `server` blocks. One without `listen` uses port 80.
fn listening_ports(top_level: &[Statement]) -> Vec<String> {
    let mut ports = Vec::new();
    for (server, _) in definitions(top_level) {
        if server.name() == "server" && server.block.is_some() {
            let addresses = named(server.children(), "listen").filter_map(|it| it.argument(0));
            let addresses: Vec<&str> = addresses.collect();
            ports.extend(addresses.is_empty().then(|| "80".to_owned()));
            ports.extend(
                addresses
                    .into_iter()
                    .map(|address| port(address).to_owned()),
            );
        }
    }
    ports
}
