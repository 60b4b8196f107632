//! Imports two versions of a configuration, for each backend in which they differ.

use sim_core::UserError;

use super::{Import, Load, check_backend_exists};
use crate::Location;
use crate::proxy::{
    self, BackendId, ChangedLine, ConfigFiles, DiffLines, Difference, RouteMatch, Upstream,
    UpstreamMatch,
};

/// How two versions of a configuration differ.
pub struct ConfigComparison {
    /// The backends and routes that differ or are new, and the backend of the original import even
    /// if it does not differ. The other routes to a backend follow its main one.
    pub backends: Vec<BackendVersions>,
    /// The names of the backends that only the old version has.
    pub removed: Vec<String>,
    /// The names of the backends that only the new version has.
    pub added: Vec<String>,
    /// The changed lines that are not simulated, or only in part.
    pub unsimulated_lines: Vec<ChangedLine>,
}

/// One backend, or one route to it, in two versions of a configuration, with the same traffic.
pub struct BackendVersions {
    /// The import of the old version.
    pub old: Import,
    /// The import of the new version.
    pub new: Import,
    /// What distinguishes the versions.
    pub difference: Difference,
    /// The line of the route in the new version. `None` for the main route to a backend.
    pub route: Option<Location>,
}

impl BackendVersions {
    /// Returns whether this is the backend of the original import. The load of any other is assumed.
    pub fn is_main(&self) -> bool {
        self.old.load.other.is_none() && self.difference != Difference::NewBackend
    }
}

impl Import {
    /// Compares the imported configuration with the newer version `config`: all of its backends,
    /// or with `is_single` only the imported one.
    ///
    /// Logs and metrics describe only the imported backend. The others get the rate and the
    /// concurrency of the options, and their load counts as assumed.
    ///
    /// # Errors
    ///
    /// Fails if a backend that has changed cannot
    /// be imported, if `config` lacks the single backend, or if it breaks a route.
    pub fn compare(
        &self,
        config: &ConfigFiles,
        is_single: bool,
        diff: DiffLines,
    ) -> Result<ConfigComparison, UserError> {
        proxy::reject_new_broken_routes(&self.config, config)?;
        let imported = self.upstream().map(Upstream::key);
        let mut matches = UpstreamMatch::find_all(&self.config, config);
        matches.retain(|it| !is_single || it.old_key() == imported.as_ref());
        let mut comparison = ConfigComparison {
            backends: Vec::new(),
            removed: Vec::new(),
            added: Vec::new(),
            unsimulated_lines: Vec::new(),
        };
        for upstream in &matches {
            let differs = upstream.differs(&self.config, config);
            match (upstream, upstream.ids(&self.config, config)) {
                (UpstreamMatch::Both { old, new }, [Some(old_id), Some(new_id)]) => {
                    let name = &new.name;
                    let difference = if differs {
                        Difference::Settings
                    } else {
                        Difference::None
                    };
                    if config.upstream(new_id).is_none_or(|it| it.size() == 0) {
                        let problem =
                            format!("the backend `{name}` has no servers in the new version");
                        let help = "remove it, or select another one with --backend NAME";
                        return Err(UserError::new(problem).with_help(help));
                    }
                    if imported.as_ref() == Some(old) {
                        // The name alone can select another route, or a namesake.
                        let named = proxy::select_upstream(config.upstreams(), Some(name));
                        let is_named = named.and_then(|it| config.id_of(it)) == Some(new_id);
                        let id = (!is_named).then_some(new_id);
                        let mut new = self.with_version(config.clone(), Some(name.clone()), id)?;
                        if !is_single {
                            new.scenario.remove_skipped_backends();
                        }
                        comparison.backends.push(BackendVersions {
                            old: self.clone(),
                            new,
                            difference,
                            route: None,
                        });
                    } else if differs {
                        let versions = self.compare_other(old_id, (config, new_id), difference)?;
                        comparison.backends.push(versions);
                    }
                    for route in RouteMatch::find_all([(&self.config, old_id), (config, new_id)]) {
                        comparison.backends.push(BackendVersions {
                            route: config.location_of(route.new).cloned(),
                            ..self.compare_other(
                                route.old,
                                (config, route.new),
                                route.difference,
                            )?
                        });
                    }
                }
                (UpstreamMatch::Added(key), [_, Some(id)]) => {
                    comparison.added.push(key.name.clone());
                    comparison.backends.extend(self.import_added(config, id));
                }
                (UpstreamMatch::Removed(key), _) if is_single => {
                    check_backend_exists(config, &key.name)?;
                }
                (UpstreamMatch::Removed(key), _) => comparison.removed.push(key.name.clone()),
                _ => unreachable!("a match names upstreams that exist"),
            }
        }
        comparison.unsimulated_lines =
            proxy::unsimulated_lines(&self.config, config, &matches, diff);
        Ok(comparison)
    }

    /// Returns whether the load comes from logs or metrics.
    pub const fn is_measured(&self) -> bool {
        self.load.has_logs || self.load.from_metrics.is_some()
    }

    /// Imports both versions of another backend or route than the imported one.
    fn compare_other(
        &self,
        old_id: BackendId,
        (config, new_id): (&ConfigFiles, BackendId),
        difference: Difference,
    ) -> Result<BackendVersions, UserError> {
        let old = self.import_other(&self.config, old_id)?;
        Ok(BackendVersions {
            new: old.with_version(config.clone(), None, Some(new_id))?,
            old,
            difference,
            route: None,
        })
    }

    /// Imports a backend that only `config` has, and its other routes. One that cannot be imported is
    /// only listed as new.
    fn import_added(&self, config: &ConfigFiles, id: BackendId) -> Vec<BackendVersions> {
        let ids = std::iter::once(id).chain(config.variant_ids(id));
        let import = |route| {
            Some(BackendVersions {
                old: self.clone(),
                new: self.import_other(config, route).ok()?,
                difference: Difference::NewBackend,
                route: if route == id {
                    None
                } else {
                    config.location_of(route).cloned()
                },
            })
        };
        ids.filter_map(import).collect()
    }

    /// Imports a backend or a route of `config`, without the logs and the metrics.
    fn import_other(&self, config: &ConfigFiles, id: BackendId) -> Result<Self, UserError> {
        let mut load = Load {
            other: Some(id),
            concurrency: self.load.concurrency,
            utilization: self.load.utilization,
            rate: self.load.rate,
            service_time: self.load.service_time.clone(),
            ..Load::default()
        };
        let scenario = load.import(config)?;
        load.fitted = scenario.fitted;
        Ok(Self {
            scenario,
            config: config.clone(),
            load,
        })
    }
}
