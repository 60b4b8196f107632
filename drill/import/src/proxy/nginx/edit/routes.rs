//! Edits the timeouts and retries of every location that passes requests to an upstream.
//!
//! The edit first decides which value each route of the configuration should have. For most routes
//! of other upstreams, that is simply their present value. It then corrects the routes that differ,
//! from the outer locations to the inner ones. A nested location therefore gets a line only if it
//! would otherwise inherit the wrong value.

use super::layout::{Changes, is_same_text, is_written_in};
use super::{MALFORMED, check_complete, load};
use crate::SourceFile;
use crate::proxy::nginx::pool::Pools;
use crate::proxy::nginx::route::{RETRY_SETTINGS, Route, find_routes, named, split_family};
use crate::proxy::nginx::tree::Tree;
use crate::proxy::nginx::value::{is_same_value, parse_time, without_fraction};
use crate::proxy::{EditError, Upstream};
use crate::syntax::statement::Statement;

/// Maximum number of corrections in a row. Each level of nested locations needs at most two.
const MAX_ROUNDS: usize = 12;
const SHARED: EditError = EditError::Unsafe("a location also passes requests to another upstream");

/// One of [`RETRY_SETTINGS`].
type Setting = (&'static str, &'static str);
/// The arguments of a directive.
type Value = Vec<String>;

/// Returns all files, with the edit applied.
pub fn edit(
    files: &[SourceFile],
    upstream: &Upstream,
    new: &Statement,
) -> Result<Vec<SourceFile>, EditError> {
    if new.name() == "health_check" {
        return set_health_check(files, upstream, new);
    }
    let suffix = split_family(new.name()).map(|(_, suffix)| suffix);
    let setting = RETRY_SETTINGS
        .into_iter()
        .find(|(name, _)| suffix == Some(name));
    let setting = setting.ok_or(EditError::NoPlace)?;
    let value: Value = new.arguments().map(without_fraction).collect();

    let mut tree = load(files)?;
    let pools = Pools::new(&tree.statements).map_err(|_| MALFORMED)?;
    let pool = pools.find(upstream).ok_or(EditError::NoPlace)?;
    let edited = upstream.edited_routes(pool.routes.len()).into_iter();
    let edited: Vec<usize> = edited.map(|index| pool.routes[index]).collect();
    let wanted = wanted_values(&pools, &edited, setting, &value)?;
    let mut files = files.to_vec();
    for _ in 0..MAX_ROUNDS {
        let routes = find_routes(&tree.statements);
        let routes: Vec<(&Route<'_>, &Value)> = routes.iter().zip(&wanted).collect();
        let is_wrong =
            |(route, value): &&(&Route<'_>, &Value)| !is_same_value(&route.value(setting), value);
        let wrong: Vec<_> = routes.iter().filter(is_wrong).collect();
        let Some(depth) = wrong.iter().map(|(route, _)| depth_of(route)).min() else {
            return Ok(files);
        };
        let mut changes = Changes::default();
        for (route, value) in wrong
            .into_iter()
            .filter(|(route, _)| depth_of(route) == depth)
        {
            let name = format!("{}{}", route.family, setting.0);
            let text = format!("{name} {};", value.join(" "));
            let existing: Vec<&Statement> = named(route.home_statements(), &name).collect();
            if existing.is_empty() {
                insert(&tree, route, &text, &mut changes)?;
            }
            for (number, statement) in existing.into_iter().enumerate() {
                if route
                    .home()
                    .is_some_and(|home| !is_written_in(statement, home))
                {
                    check_snippet(statement, value, setting, &routes)?;
                }
                if number > 0 {
                    changes.remove(statement);
                } else {
                    changes.replace(statement, &text);
                }
            }
        }
        files = changes.apply(&files);
        tree = load(&files)?;
    }
    // Two routes need different values from the same line.
    Err(SHARED)
}

/// Sets the parameters of `new` on each `health_check` of the upstream. If it has none, the simulated
/// location gets one.
fn set_health_check(
    files: &[SourceFile],
    upstream: &Upstream,
    new: &Statement,
) -> Result<Vec<SourceFile>, EditError> {
    let tree = load(files)?;
    let pools = Pools::new(&tree.statements).map_err(|_| MALFORMED)?;
    let pool = pools.find(upstream).ok_or(EditError::NoPlace)?;
    let routes: Vec<&Route<'_>> = pools.routes_to(pool).collect();
    let checks = routes
        .iter()
        .flat_map(|it| named(it.home_statements(), "health_check"));
    let checks: Vec<&Statement> = checks.collect();
    let mut changes = Changes::default();
    if checks.is_empty() {
        let route = routes.first().ok_or(EditError::NoPlace)?;
        insert(&tree, route, new.file.text(), &mut changes)?;
    }
    let name_of = |word: &str| word.split('=').next().map(str::to_owned);
    for check in checks {
        let mut words: Vec<&str> = check.words.iter().map(|it| check.source_of(it)).collect();
        for parameter in new.arguments() {
            match words
                .iter_mut()
                .find(|it| name_of(it) == name_of(parameter))
            {
                Some(word) => *word = parameter,
                None => words.push(parameter),
            }
        }
        changes.replace(check, &format!("{};", words.join(" ")));
    }
    Ok(changes.apply(files))
}

fn depth_of(route: &Route<'_>) -> usize {
    route
        .blocks
        .iter()
        .filter(|it| it.name() == "location")
        .count()
}

/// Returns the value that each route of `pools` should have after the edit. `edited` has the
/// positions of the routes that it applies to, the simulated one first.
fn wanted_values(
    pools: &Pools<'_>,
    edited: &[usize],
    setting: Setting,
    new: &Value,
) -> Result<Vec<Value>, EditError> {
    let present = |route: &Route<'_>| {
        route
            .value(setting)
            .into_iter()
            .map(str::to_owned)
            .collect()
    };
    let mut values: Vec<Value> = pools.routes.iter().map(present).collect();
    let simulated = *edited.first().ok_or(EditError::NoPlace)?;
    let simulated_value = values[simulated].clone();
    for &position in edited {
        let (route, old) = (&pools.routes[position], &values[position]);
        let value = match setting.0 {
            "next_upstream" if route.is_stream() && *new == ["on"] => {
                if is_off(old) { new } else { old }.clone()
            }
            "next_upstream" if route.is_stream() => {
                return Err(EditError::NoPlace);
            }
            "connect_timeout"
                if position != simulated
                    && parse_time(&old.concat()) < parse_time(&new.concat()) =>
            {
                old.clone()
            }
            "next_upstream" => {
                // The simulated location may have `next_upstream_tries 1` instead of `off`.
                if is_off(old) && !is_off(&simulated_value) {
                    old.clone()
                } else {
                    conditions(route, &change_like(old, &simulated_value, new))?
                }
            }
            "next_upstream_tries" if position != simulated && max_tries(old) < max_tries(new) => {
                old.clone()
            }
            _ => new.clone(),
        };
        let users = pools
            .pools
            .iter()
            .filter(|it| it.routes.contains(&position));
        if !is_same_value(old, &value) && users.count() > 1 {
            return Err(SHARED);
        }
        values[position] = value;
    }
    Ok(values)
}

/// Adds to and removes from `conditions` what an edit from `before` to `after` does, so that a
/// location keeps the conditions in which it differs from the simulated one.
fn change_like(conditions: &Value, before: &Value, after: &Value) -> Value {
    if conditions == before || is_off(after) {
        return after.clone();
    }
    let mut changed = conditions.clone();
    changed.retain(|it| after.contains(it) || !before.contains(it));
    let is_added = |it: &&String| !before.contains(it) && !conditions.contains(it);
    changed.extend(after.iter().filter(is_added).cloned());
    if changed.is_empty() {
        changed.push("off".to_owned());
    }
    changed
}

/// Returns the limit that a value of `next_upstream_tries` sets. 0 means no limit.
fn max_tries(value: &Value) -> u64 {
    let limit = value.concat().parse().ok();
    limit.filter(|limit| *limit > 0).unwrap_or(u64::MAX)
}

fn is_off(conditions: &Value) -> bool {
    conditions.iter().any(|condition| condition == "off")
}

/// Returns the retry conditions `new` as the family of `route` supports them.
fn conditions(route: &Route<'_>, new: &Value) -> Result<Value, EditError> {
    let has_gateway_statuses = matches!(route.family, "proxy_" | "grpc_");
    let mut conditions = new.clone();
    conditions.retain(|it| has_gateway_statuses || !matches!(&**it, "http_502" | "http_504"));
    if conditions.is_empty() {
        return Err(EditError::Unsafe(
            "the module has none of these retry conditions",
        ));
    }
    Ok(conditions)
}

/// Fails if a statement of an included file also applies to a route that needs another value.
fn check_snippet(
    statement: &Statement,
    value: &Value,
    setting: Setting,
    routes: &[(&Route<'_>, &Value)],
) -> Result<(), EditError> {
    for (route, wanted) in routes {
        let applies = route
            .setting(setting.0)
            .iter()
            .any(|it| is_same_text(it, statement));
        if applies && !is_same_value(wanted, value) {
            return Err(EditError::Unsafe(match setting.0 {
                "connect_timeout" => {
                    "the connect timeout is in an included file that other locations use too"
                }
                _ => "the retry settings are in an included file that other locations use too",
            }));
        }
    }
    Ok(())
}

/// Adds a statement to the location of `route`, after its last directive of the same family.
fn insert(
    tree: &Tree,
    route: &Route<'_>,
    text: &str,
    changes: &mut Changes,
) -> Result<(), EditError> {
    check_complete(tree, route.home_statements())?;
    let written = || {
        route
            .home_statements()
            .iter()
            .filter(|it| match route.home() {
                Some(home) if home.name() != "http" => is_written_in(it, home),
                _ => it.file.name() == route.pass.file.name(),
            })
    };
    let anchor = written().rfind(|it| it.name().starts_with(route.family));
    let anchor = anchor.or_else(|| written().rfind(|it| it.name() != "location"));
    changes.insert_after(anchor.ok_or(EditError::NoPlace)?, text);
    Ok(())
}
