//! Edits an `upstream` block.

use super::check_complete;
use super::layout::{Changes, is_same_text, is_written_in};
use crate::Splice;
use crate::proxy::EditError;
use crate::proxy::nginx::METHODS;
use crate::proxy::nginx::pool::{Pool, Pools};
use crate::proxy::nginx::route::named;
use crate::proxy::nginx::tree::Tree;
use crate::proxy::nginx::value::is_same_value;
use crate::syntax::statement::Statement;

/// The number of servers for which a zone gets 64k. NGINX 1.22 fits 60 servers into 64k, and does
/// not start with 130. Newer versions need more memory per server.
pub const SERVERS_PER_64K: usize = 32;

/// Fails if another upstream includes the file that has `statement`.
fn check_unshared(pools: &Pools<'_>, statement: &Statement) -> Result<(), EditError> {
    let has_it = |pool: &&Pool<'_>| {
        pool.statements()
            .iter()
            .any(|it| is_same_text(it, statement))
    };
    if pools.pools.iter().filter(has_it).count() > 1 {
        return Err(EditError::Unsafe("another upstream includes the same file"));
    }
    Ok(())
}

/// Sets a directive of the `upstream` block.
pub fn edit_block(
    tree: &Tree,
    pools: &Pools<'_>,
    pool: &Pool<'_>,
    new: &Statement,
) -> Result<Changes, EditError> {
    let block = pool.block().ok_or(EditError::NoPlace)?;
    check_complete(tree, pool.statements())?;
    let mut changes = Changes::default();
    let is_method = METHODS.contains(&new.name());
    let is_replaced =
        |old: &&Statement| old.name() == new.name() || is_method && METHODS.contains(&old.name());
    let old = pool.statements().iter().rfind(is_replaced);
    if old.is_some_and(|old| has_same_effect(old, new)) {
        return Ok(changes);
    }
    if is_method {
        check_method(pool, new)?;
    }
    let text = new.file.text();
    let mut written = pool
        .statements()
        .iter()
        .filter(|it| is_written_in(it, block));
    if let Some(old) = old {
        check_unshared(pools, old)?;
        changes.replace(old, text);
    } else if new.name() == "zone" {
        changes.prepend(block, &zone(tree, pool, new));
    } else {
        // A method must precede `keepalive`.
        let anchor = if is_method {
            written.next().filter(|first| first.name() == "zone")
        } else {
            written.next_back()
        };
        match anchor {
            Some(anchor) => changes.insert_after(anchor, text),
            None => changes.prepend(block, text),
        }
    }
    Ok(changes)
}

/// Gives each server a `parameter` with a value, such as `max_fails=0`.
pub fn edit_servers(
    tree: &Tree,
    pools: &Pools<'_>,
    pool: &Pool<'_>,
    parameter: &str,
) -> Result<Changes, EditError> {
    let (name, _) = parameter.split_once('=').ok_or(EditError::NoPlace)?;
    if pool.block().is_none() || pool.servers().next().is_none() {
        return Err(EditError::NoPlace);
    }
    check_complete(tree, pool.statements())?;
    let mut changes = Changes::default();
    for server in pool.servers() {
        let mut words = server.words.iter();
        let old = words.rfind(|word| word.value.split_once('=').is_some_and(|it| it.0 == name));
        let splice = match (old, server.words.last()) {
            (Some(old), _) if old.value == parameter => continue,
            (Some(old), _) => Splice::replace(old.span.clone(), parameter),
            (None, Some(last)) => Splice::insert(last.span.end, format!(" {parameter}")),
            (None, None) => continue,
        };
        check_unshared(pools, server)?;
        changes.push(server, splice);
    }
    Ok(changes)
}

fn has_same_effect(old: &Statement, new: &Statement) -> bool {
    let [old_words, new_words] = [old, new].map(|it| it.arguments().collect::<Vec<_>>());
    old.name() == new.name()
        && match new.name() {
            "zone" => true,
            // `least_conn` is the default of `random two`.
            "random" if !old_words.iter().any(|it| it.starts_with("least_time")) => {
                old_words.first() == new_words.first()
            }
            _ => is_same_value(&old_words, &new_words),
        }
}

fn check_method(pool: &Pool<'_>, method: &Statement) -> Result<(), EditError> {
    let has = |name| named(pool.statements(), name).next().is_some();
    if has("hash") || has("ip_hash") || has("balancer_by_lua_block") {
        return Err(EditError::Unsafe("the present method may provide affinity"));
    }
    let has_backup = pool
        .servers()
        .any(|it| it.arguments().any(|it| it == "backup"));
    if has_backup && matches!(method.name(), "random" | "hash" | "ip_hash") {
        return Err(EditError::Unsafe(
            "this method does not support `backup` servers",
        ));
    }
    Ok(())
}

/// Adds the names of the shared memory zones at any depth. All modules share one namespace.
fn collect_zone_names<'t>(statements: &'t [Statement], names: &mut Vec<&'t str>) {
    for statement in statements {
        if matches!(statement.name(), "zone" | "lua_shared_dict") {
            names.extend(statement.argument(0));
        }
        let zones = statement.arguments().filter_map(|word| {
            let parameter = word.split_once("zone=").map(|(_, zone)| zone);
            parameter.or_else(|| word.strip_prefix("shared:"))
        });
        names.extend(zones.filter_map(|zone| zone.split(':').next()));
        collect_zone_names(statement.children(), names);
    }
}

/// Returns the text of a new `zone`, with a name that is free and a size that fits the servers.
fn zone(tree: &Tree, pool: &Pool<'_>, zone: &Statement) -> String {
    let mut used = Vec::new();
    collect_zone_names(&tree.statements, &mut used);
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "_-.".contains(c);
    let mut name = zone
        .argument(0)
        .unwrap_or_default()
        .replace(|c| !is_plain(c), "_");
    while used.contains(&&*name) {
        name += "_upstream";
    }
    match pool.servers().count().div_ceil(SERVERS_PER_64K) {
        ..=1 => format!("zone {name} {};", zone.argument(1).unwrap_or("64k")),
        units => format!("zone {name} {}k;", 64 * units),
    }
}
