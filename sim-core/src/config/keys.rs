//! The reference of scenario keys that `lbsim list keys` prints.

use std::sync::LazyLock;

use super::Scenario;
use crate::settings::error::{ConfigError, ErrorKind};
use crate::settings::prelude::*;
use crate::settings::schema::KeyDescription;
use crate::settings::tables::built_in;

pub use crate::settings::schema::KeyDoc;

/// Top-level keys in listing order. A key that matches none stays after the key declared before it.
const ORDER: &str = "name replications balancers servers workload requests clients timeouts retries hedge keepalive network priorities \
    zones subset policy design heartbeat discovery gossip membership faults engine";

/// Keys that users try in a `[[faults]]` table, each as the end of its path, with what to write instead.
const FAULT_HINTS: [(&str, &str); 8] = [
    (".duration", "the duration of a fault is `for`"),
    (
        ".partition",
        "use the fault `network`, as in network = { balancers = 1, remote.servers = 1 }; the second side is `remote`",
    ),
    (
        ".heartbeat_loss",
        "use the fault `network`, as in network = { servers = 1, traffic = \"heartbeats\" }",
    ),
    (
        ".heartbeat_delay",
        "use the fault `network`, as in network = { servers = 1, traffic = \"heartbeats\", delay = \"1s\" }",
    ),
    (
        ".network.a",
        "select the first side with `balancers` or `servers`; without `remote`, it is cut off from everything",
    ),
    (
        ".network.b",
        "select the second side with `remote.balancers` or `remote.servers`",
    ),
    (
        ".network.loss",
        "`share` is the share that is lost; to delay messages too, add a second fault",
    ),
    (".network.by", "the extra delay is `delay`"),
];

/// Keys that are read by hand-written code and therefore documented in `keys.toml`.
static UNDECLARED: LazyLock<Vec<KeyDescription>> =
    LazyLock::new(|| built_in(include_str!("keys.toml"), "key"));

/// Every key of a [`Scenario`], in listing order.
pub(crate) static MODEL_KEYS: LazyLock<Vec<KeyDoc>> = LazyLock::new(reference::<Scenario>);

/// Returns the keys of `T`, which is a [`Scenario`] or contains one, in listing order. It leaks their
/// texts, so call it once.
pub fn reference<T: Settings + Default>() -> Vec<KeyDoc> {
    let mut declared = Vec::new();
    T::default().keys(&mut KeyVisitor::List(&mut declared, ""));

    let mut ranked = Vec::new();
    let mut previous_rank = None;
    for key in declared {
        let own_rank = ORDER
            .split_whitespace()
            .position(|prefix| path_covers(prefix, key.path));
        let rank = own_rank.or(previous_rank);
        ranked.push((rank, key));
        previous_rank = rank;
    }
    ranked.sort_by_key(|(rank, _)| *rank);

    let mut keys: Vec<KeyDoc> = ranked.into_iter().map(|(_, key)| key).collect();
    for description in UNDECLARED.iter() {
        let next_path = description.before.as_deref();
        let position = keys
            .iter()
            .position(|key| Some(key.path) == next_path)
            .unwrap_or(keys.len());
        keys.insert(position, description.key());
    }
    keys
}

/// Improves the errors for keys in the wrong table. A key may lack the start of its path. In a file, a
/// top-level key may stand below a section header, where TOML assigns it to that section.
pub fn explain_misplaced(errors: &mut Vec<ConfigError>, keys: &[KeyDoc]) {
    let mut misplaced = Vec::new();
    for error in errors
        .iter_mut()
        .filter(|error| error.kind == ErrorKind::UnknownKey)
    {
        let (table, key) = error.key.rsplit_once('.').unwrap_or_default();
        let is_top_level = |doc: &KeyDoc| doc.path == key && !doc.shape.is_table();
        if path_covers("faults", table)
            && let Some((_, hint)) = FAULT_HINTS.iter().find(|(end, _)| error.key.ends_with(end))
        {
            error.quick_fixes.clear();
            error.fix = Some((*hint).to_owned());
        } else if !error.origin.is_option() && keys.iter().any(is_top_level) {
            misplaced.push(key.to_owned());
            error.allowed = None;
            error.quick_fixes.clear();
            error.fix = Some(format!(
                "`{key}` is a top-level key; move it above the first [section]"
            ));
        } else if let paths @ [_, ..] = &complete_path(&error.key, keys)[..] {
            error.allowed = None;
            error.quick_fixes.clear();
            error.fix = Some(format!("did you mean `{}`?", paths.join("` or `")));
        }
    }
    // A misplaced key is not also reported as missing.
    errors.retain(|error| !misplaced.contains(&error.key));
}

/// Returns the shortest paths that end with `end`, such as `servers.0.backlog` for `backlog`.
fn complete_path(end: &str, keys: &[KeyDoc]) -> Vec<String> {
    let suffix = format!(".{end}");
    let paths = keys
        .iter()
        .map(|doc| doc.path)
        .filter(|path| path.ends_with(&suffix) && !path_covers("faults", path));

    let depth = |path: &str| path.matches('.').count();
    let shortest = paths.clone().map(depth).min();
    paths
        .filter(|path| Some(depth(path)) == shortest)
        .map(|path| path.replace(".N.", ".0."))
        .collect()
}
