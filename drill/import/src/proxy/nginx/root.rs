//! Finds the route that serves `/`, which is assumed to get most requests.

use std::ptr;

use super::route::{Route, named};
use crate::syntax::statement::Statement;

/// Maximum number of internal redirects. NGINX has the same limit.
const MAX_REDIRECTS: usize = 10;
/// A path that no prefix location other than `/` matches.
const UNLISTED_PATH: &str = "/\0";
/// Regular expressions of locations that match every path.
const CATCH_ALL_PATTERNS: [&str; 8] = ["/", "^/", ".*", "^.*$", "/.*", "^/.*", "/(.*)", "^/(.*)$"];

/// How likely a route is to get most requests. An earlier variant is more likely.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Prominence {
    /// It serves `/` in a `default_server`.
    DefaultRoot,
    /// It serves `/` in another `server`.
    Root,
    /// It serves other paths.
    Other,
}

/// Returns the prominence of each of `routes`.
pub fn rank_routes(routes: &[Route<'_>]) -> Vec<Prominence> {
    let server_of = |route: &Route<'_>| route.block("server").map(ptr::from_ref);
    let mut ranks = Vec::new();
    for routes in routes.chunk_by(|a, b| server_of(a) == server_of(b)) {
        let server = routes[0].block("server");
        let statements = server.map_or(routes[0].top_level, Statement::children);
        let is_default = named(statements, "listen")
            .flat_map(Statement::arguments)
            .any(|word| matches!(word, "default_server" | "default"));
        let root = find_root(statements, routes);
        ranks.extend((0..routes.len()).map(|position| match root {
            Some(root) if root == position && is_default => Prominence::DefaultRoot,
            Some(root) if root == position => Prominence::Root,
            _ => Prominence::Other,
        }));
    }
    ranks
}

/// Returns the position among the `routes` of a `server` of the one that serves `/`.
fn find_root(server: &[Statement], routes: &[Route<'_>]) -> Option<usize> {
    let route_in = |location: &Statement| {
        let is_inside = |it: &usize| {
            routes[*it]
                .home()
                .is_some_and(|home| ptr::eq(home, location))
        };
        let positions = (0..routes.len()).filter(is_inside);
        positions.min_by_key(|position| routes[*position].is_conditional())
    };
    let mut locations = Vec::new();
    collect_locations(server, &mut locations);
    let find = |uri: &str| find_location(&locations, uri, |it| route_in(it).is_some());
    // `location = /` serves only the home page, so it comes last.
    let mut location = find(UNLISTED_PATH);
    for _ in 0..MAX_REDIRECTS {
        if let Some(position) = location.and_then(route_in) {
            return Some(position);
        }
        let statements = location.map_or(server, Statement::children);
        let Some(uri) = redirect_of(statements).or_else(|| index_of(server)) else {
            break;
        };
        location = find(&uri);
    }
    find("/").and_then(route_in)
}

fn collect_locations<'t>(statements: &'t [Statement], locations: &mut Vec<&'t Statement>) {
    for location in named(statements, "location") {
        locations.push(location);
        collect_locations(location.children(), locations);
    }
}

/// Returns the URI or the named location to which a block sends requests that match no file.
fn redirect_of(statements: &[Statement]) -> Option<String> {
    let conditional = named(statements, "if").flat_map(Statement::children);
    let uris = statements
        .iter()
        .chain(conditional)
        .filter_map(|it| match it.name() {
            "try_files" => it.arguments().last(),
            "error_page" => it.arguments().last().filter(|uri| uri.starts_with('@')),
            "rewrite" if matches!(it.argument(2), None | Some("last")) => it.argument(1),
            _ => None,
        });
    let mut uris = uris.filter_map(|uri| uri.split(['?', '$']).next());
    let uri = uris.find(|uri| uri.starts_with(['/', '@']));
    uri.map(str::to_owned).or_else(|| index_of(statements))
}

/// Returns the URI of the PHP script that `index` names.
fn index_of(statements: &[Statement]) -> Option<String> {
    let mut files = named(statements, "index").flat_map(Statement::arguments);
    let script = files.find(|file| file.contains(".php"))?;
    Some(format!("/{}", script.trim_start_matches('/')))
}

/// Returns the location that serves `uri`.
///
/// Regular expressions are not evaluated. One is taken to match if it matches everything, or if
/// its location passes requests on and it names the extension of `uri`, as `\.php$` does.
fn find_location<'t>(
    locations: &[&'t Statement],
    uri: &str,
    has_route: impl Fn(&Statement) -> bool,
) -> Option<&'t Statement> {
    let extension = uri
        .split_once('.')
        .and_then(|(_, rest)| rest.split('/').next());
    let (mut by_prefix, mut by_pattern) = (None::<(&Statement, &str, &str)>, None);
    for &location in locations {
        let (modifier, path) = match (location.argument(0), location.argument(1)) {
            (Some(modifier), Some(path)) => (modifier, path),
            (Some(word), None) => {
                word.split_at(word.len() - word.trim_start_matches(['=', '~', '*']).len())
            }
            _ => continue,
        };
        match modifier {
            "=" if path == uri => return Some(location),
            "~" | "~*" if !uri.starts_with('@') => {
                let is_script =
                    extension.is_some_and(|it| path.contains(it)) && has_route(location);
                if is_script || CATCH_ALL_PATTERNS.contains(&path) {
                    by_pattern = by_pattern.or(Some(location));
                }
            }
            "" | "^~"
                if uri.starts_with(path) && by_prefix.is_none_or(|it| it.2.len() < path.len()) =>
            {
                by_prefix = Some((location, modifier, path));
            }
            _ => {}
        }
    }
    match by_prefix {
        Some((location, "^~", _)) => Some(location),
        _ => by_pattern.or(by_prefix.map(|(location, ..)| location)),
    }
}
