//! A lookup table over the servers of the [fleet](crate::policy::view::fleet), such as a hash ring.
//! Load balancers with the same fleet share one table.

use std::any::Any;
use std::fmt;
use std::sync::{Arc, Mutex, Weak};

use crate::policy::prelude::*;
use crate::policy::view::subset::ServerSubset;

/// The servers that a table covers. `None` stands for all servers of the run.
type Fleet = Option<Arc<ServerSubset>>;
type Entry = (Fleet, Weak<dyn Any + Send + Sync>);
type Build<T> = Box<dyn Fn(&[f64]) -> T + Send + Sync>;

/// The tables that the load balancers of a run use. They have one type, because a run has one policy.
#[derive(Clone, Debug, Default)]
pub(crate) struct SharedTables(Arc<Mutex<Vec<Entry>>>);

impl SharedTables {
    /// Returns the table of `fleet`. Calls `build` if no load balancer uses one.
    fn get_or_build<T: Send + Sync + 'static>(
        &self,
        fleet: &Fleet,
        weights: &[f64],
        build: &Build<T>,
    ) -> Arc<T> {
        let mut entries = self.0.lock().expect("no build has panicked");
        entries.retain(|(_, table)| table.strong_count() > 0);
        let entry = entries.iter().find(|(other, _)| other == fleet);
        if let Some(table) = entry.and_then(|(_, table)| table.upgrade()) {
            return table.downcast().expect("a run has one policy");
        }
        let table = Arc::new(match fleet {
            None => build(weights),
            Some(fleet) => {
                let mut in_fleet = vec![0.0; weights.len()];
                for &server in &fleet.members {
                    in_fleet[server] = weights[server];
                }
                build(&in_fleet)
            }
        });
        entries.push((fleet.clone(), Arc::<T>::downgrade(&table)));
        table
    }
}

/// The table of one load balancer, which follows its fleet.
pub(crate) struct FleetTable<T> {
    table: Arc<T>,
    fleet: Fleet,
    shared: SharedTables,
    weights: Arc<[f64]>,
    build: Build<T>,
}

impl<T: Send + Sync + 'static> FleetTable<T> {
    /// Creates the table of the initial servers. `build` gets the weights by server ID, with 0 for the
    /// servers outside the fleet. Its result must depend on nothing else that changes in a run.
    pub(crate) fn new(
        context: &PolicyContext,
        build: impl Fn(&[f64]) -> T + Send + Sync + 'static,
    ) -> Self {
        let fleet = context.initial_fleet.clone();
        let shared = context.tables.clone();
        let build: Build<T> = Box::new(build);
        Self {
            table: shared.get_or_build(&fleet, &context.weights, &build),
            fleet,
            shared,
            weights: Arc::clone(&context.weights),
            build,
        }
    }

    /// Returns the table as it is now, which later changes of the fleet do not affect.
    pub(crate) fn share(&self) -> Arc<T> {
        Arc::clone(&self.table)
    }

    /// Returns the table for the fleet of `candidates`.
    #[inline]
    pub(crate) fn get(&mut self, candidates: &Candidates<'_>) -> &T {
        let fleet = candidates.fleet();
        if fleet.map(Arc::as_ptr) != self.fleet.as_ref().map(Arc::as_ptr) {
            std::hint::cold_path();
            self.fleet = fleet.cloned();
            self.table = (self.shared).get_or_build(&self.fleet, &self.weights, &self.build);
        }
        &self.table
    }
}

impl<T: fmt::Debug> fmt::Debug for FleetTable<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.table.fmt(f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::messages::Heartbeat;
    use crate::params::RunParams;
    use crate::policy::registry::RandomConfig;
    use crate::policy::tests::candidates;
    use crate::policy::view::View;
    use crate::policy::view::blocklist::BlockReasons;
    use crate::tests::base_scenario_with;

    #[test]
    fn nodes_share_a_table_that_only_additions_and_removals_change() {
        let scenario = base_scenario_with("servers.0.count = 3\nfaults.0.add.count = 2");
        let context = RunParams::new(&scenario, 0).context;
        let builds = Arc::new(Mutex::new(Vec::new()));
        let mut nodes = [(); 2].map(|()| {
            let builds = Arc::clone(&builds);
            let build = move |weights: &[f64]| {
                let servers = (0..5).filter(|&server| weights[server] > 0.0);
                builds.lock().unwrap().push(servers.collect::<Vec<_>>());
            };
            (View::new(&context, true), FleetTable::new(&context, build))
        });

        for (server, reasons) in [
            (ServerId(0), BlockReasons::CHECKS_FAILED),
            (ServerId(1), BlockReasons::DRAINING),
            (ServerId(4), BlockReasons::NONE),
            (ServerId(2), BlockReasons::GONE),
        ] {
            for (view, table) in &mut nodes {
                let mut policy = RandomConfig::default();
                let mut editor = view.edit(&mut policy);
                editor.merge(&[Heartbeat {
                    server,
                    version: 1,
                    heard_quantum: 1,
                    ..Heartbeat::default()
                }]);
                editor.block(server, reasons);
                editor.update_fleet((0..5).map(ServerId), |_| true);
                table.get(&candidates(view, 0, None));
            }
        }

        let expected = [&[0, 1, 2][..], &[0, 1, 2, 4], &[0, 1, 4]];
        assert_eq!(*builds.lock().unwrap(), expected);
    }
}
