//! Reports the routes that name a backend which is missing or disabled.
//!
//! An import only warns, because the backend may be in a file that the user has not passed. A
//! comparison of two versions fails if the route is newly broken.

use sim_core::UserError;

use super::ConfigFiles;
use crate::{Diagnostic, DiagnosticKind, Location};

/// A line that sends requests to a backend which cannot take them.
#[derive(Clone, Debug)]
pub struct BrokenRoute {
    /// The line that names the backend.
    pub location: Location,
    /// The name of the backend. It is never printed, because a misplaced secret could be there.
    pub target: String,
    /// Whether the backend is disabled. Otherwise the files do not define it.
    pub is_disabled: bool,
}

impl BrokenRoute {
    /// Describes the problem and its fix.
    pub fn to_diagnostic(&self) -> Diagnostic {
        let (state, help) = if self.is_disabled {
            ("is disabled", "enable the backend, or name another one")
        } else {
            let help = "correct the name, or also pass the file that defines it";
            ("is not in the files", help)
        };
        let message = format!("this line sends requests to a backend that {state}");
        Diagnostic::at(DiagnosticKind::Suspicious, &self.location, message).with_help(help)
    }
}

/// Fails if `new` has a route to a missing or disabled backend, and `old` has no such route to it.
pub fn reject_new_broken_routes(old: &ConfigFiles, new: &ConfigFiles) -> Result<(), UserError> {
    let is_new = |route: &&BrokenRoute| broken_routes(old).all(|it| it.target != route.target);
    broken_routes(new)
        .find(is_new)
        .map_or(Ok(()), |route| Err(route.to_diagnostic().into()))
}

/// Iterates over the broken routes of both tiers. All upstreams of a tier have the same ones.
fn broken_routes(config: &ConfigFiles) -> impl Iterator<Item = &BrokenRoute> {
    let upstreams = config.upstreams();
    let front = upstreams.iter().find_map(|it| it.front_tier());
    let tiers = upstreams.first().into_iter().chain(front);
    tiers.flat_map(|tier| &tier.broken_routes)
}
