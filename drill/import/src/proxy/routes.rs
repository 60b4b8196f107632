//! The routes to an upstream, such as the locations of NGINX.
//!
//! A scenario has the timeouts and retries of one route, the first. For each other set of these
//! settings, the parser builds a *variant*: the same upstream as that route sees it. A variant is
//! imported and edited like any upstream, and an edit of its routes leaves the others alone.

use super::{ConfigFiles, Upstream};
use crate::Location;

/// One route to an upstream.
#[derive(Clone, Debug)]
pub(super) struct RouteEntry {
    /// Identifies the route in another version of the files. It is never printed, because a path
    /// can be a secret.
    pub name: String,
    pub location: Location,
    /// Its timeouts and retries, in a form that can be compared.
    pub settings: String,
    /// Whether it inherits all of them.
    pub is_inherited: bool,
}

/// Identifies an upstream, or one route to it. It stays valid if the files are edited.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BackendId {
    /// The position in [`ConfigFiles::upstreams`].
    upstream: usize,
    /// The position among the routes to it. The main route has 0.
    pub(super) route: usize,
}

impl Upstream {
    /// Records `routes`, the simulated one first. `build` returns the upstream with the settings of
    /// the routes at the given positions.
    pub(super) fn add_routes(&mut self, routes: Vec<RouteEntry>, build: impl Fn(&[usize]) -> Self) {
        for (position, route) in routes.iter().enumerate().skip(1) {
            let is_alike = |other: &usize| routes[*other].settings == route.settings;
            let alike: Vec<usize> = (0..routes.len()).filter(is_alike).collect();
            if alike[0] == position {
                let mut variant = build(&alike);
                variant.variant_routes = alike;
                self.variants.push(variant);
            }
        }
        self.routes = routes;
    }

    /// Returns whether this is an upstream as some routes see it, whose settings differ from those
    /// of its main route.
    pub const fn is_variant(&self) -> bool {
        !self.variant_routes.is_empty()
    }

    /// Returns the positions of the routes that an edit applies to, the simulated one first. `count`
    /// is the number of all routes.
    pub(super) fn edited_routes(&self, count: usize) -> Vec<usize> {
        if self.is_variant() {
            self.variant_routes.clone()
        } else {
            (0..count).collect()
        }
    }
}

impl BackendId {
    /// Returns whether both have the same servers.
    pub const fn shares_upstream_with(self, other: Self) -> bool {
        self.upstream == other.upstream
    }

    /// Returns the main route to the same upstream.
    pub(super) const fn main_route(self) -> Self {
        self.with_route(0)
    }

    pub(super) const fn with_route(self, route: usize) -> Self {
        Self { route, ..self }
    }
}

impl ConfigFiles {
    /// Iterates over the upstreams, each with the settings of its main route.
    pub fn backend_ids(&self) -> impl Iterator<Item = BackendId> + use<> {
        (0..self.upstreams().len()).map(|upstream| BackendId { upstream, route: 0 })
    }

    /// Returns one route to the upstream `id` for each set of timeouts and retries that differs from
    /// that of its main route.
    pub fn variant_ids(&self, id: BackendId) -> Vec<BackendId> {
        let upstream = self.upstreams().get(id.upstream).into_iter();
        let variants = upstream.flat_map(|upstream| &upstream.variants);
        variants
            .map(|it| id.with_route(it.variant_routes[0]))
            .collect()
    }

    /// Returns the upstream with the settings of the route `id`.
    pub fn upstream(&self, id: BackendId) -> Option<&Upstream> {
        let upstream = self.upstreams().get(id.upstream)?;
        let mut variants = upstream.variants.iter();
        Some(
            variants
                .find(|it| it.variant_routes.contains(&id.route))
                .unwrap_or(upstream),
        )
    }

    /// Returns the ID of `upstream`, which must be borrowed from these files.
    pub fn id_of(&self, upstream: &Upstream) -> Option<BackendId> {
        let with_variants = |id| std::iter::once(id).chain(self.variant_ids(id));
        let mut ids = self.backend_ids().flat_map(with_variants);
        ids.find(|id| {
            self.upstream(*id)
                .is_some_and(|it| std::ptr::eq(it, upstream))
        })
    }

    /// Returns the line that defines the upstream `id`, or the route if it is not the main one.
    pub fn location_of(&self, id: BackendId) -> Option<&Location> {
        let upstream = self.upstreams().get(id.upstream)?;
        Some(match id.route {
            0 => &upstream.location,
            route => &upstream.routes.get(route)?.location,
        })
    }
}
