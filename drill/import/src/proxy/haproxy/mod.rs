//! Imports and edits HAProxy configurations. Each `backend` and `listen` section is an upstream.

mod acl;
mod edit;
mod edit_servers;
mod import;
mod l7_retry;
mod model;
mod role_check;
mod server;

pub use self::model::{Config, Proxy};
pub use self::server::{Server, ServerOption};
use sim_core::UserError;

use super::chain::{Configuration, port};
use super::format::Handler;
use crate::SourceFile;
use crate::syntax::haproxy::{self as syntax, Tree};

pub(super) const HANDLER: Handler = Handler {
    recognizes: syntax::starts_with_section,
    parse,
    edit: edit::apply,
};

/// Parses `files` as the `-f` options of one process, unless they describe separate processes.
fn parse(files: &[SourceFile]) -> Result<Vec<Configuration>, UserError> {
    let trees = files.iter().map(std::slice::from_ref).map(syntax::parse);
    let trees: Vec<Tree> = trees.collect::<Result<_, _>>()?;
    let separate = files.iter().zip(&trees);
    let separate = separate.map(|(file, tree)| to_configuration(vec![file.clone()], tree));
    let separate: Vec<Configuration> = separate.collect();
    if files.len() == 1 || are_separate_processes(&trees, &separate) {
        return Ok(separate);
    }
    // A shell sorts `backends.cfg` before `haproxy.cfg`, but `defaults` applies only to what
    // follows it.
    let mut files = files.to_vec();
    if let Some(main) = trees.iter().position(|tree| has_section(tree, "defaults")) {
        files[..=main].rotate_right(1);
    }
    let tree = syntax::parse(&files)?;
    Ok(vec![to_configuration(files, &tree)])
}

fn has_section(tree: &Tree, kind: &str) -> bool {
    tree.sections.iter().any(|section| section.name() == kind)
}

/// Returns whether each file can run alone, and something shows that it does: each has a `global`
/// section, a name or an address occurs in two files, or one file forwards to the other.
fn are_separate_processes(trees: &[Tree], configurations: &[Configuration]) -> bool {
    let configs: Vec<Config<'_>> = trees.iter().map(Config::new).collect();
    let all_have = |kind| trees.iter().all(|tree| has_section(tree, kind));
    let shares_defaults =
        !all_have("defaults") && trees.iter().any(|it| has_section(it, "defaults"));
    if !configs.iter().all(Config::is_complete) {
        return false;
    }
    let are_tiers = !shares_defaults && Configuration::join_tiers(configurations).is_ok();
    let mut pairs = configs.iter().zip(configs.iter().skip(1));
    all_have("global") || are_tiers || pairs.any(|(first, second)| first.conflicts_with(second))
}

fn to_configuration(files: Vec<SourceFile>, tree: &Tree) -> Configuration {
    let config = Config::new(tree);
    let addresses = config.frontends().flat_map(Proxy::addresses);
    Configuration {
        files,
        upstreams: import::upstreams(&config),
        ports: addresses.map(|address| port(address).to_owned()).collect(),
    }
}

#[cfg(test)]
mod tests;
