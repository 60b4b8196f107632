//! Extensions: systems, settings and metrics that a program adds to the command line. See
//! `docs/guides/custom-system.md` for a guide.
//!
//! `main_with` registers the extensions once per process, because the lists of scenario keys and metrics are
//! global too. Their settings are then keys of the scenario, and their metrics are `MetricId::Custom`.

use std::any::Any;
use std::fmt::Debug;
use std::sync::OnceLock;

use bevy_ecs::prelude::*;

use crate::config::Scenario;
use crate::config::extension::{AnySettings, ExtensionConfig, TABLES};
use crate::engine::network::NetworkState;
use crate::engine::simulation::{RunError, Simulation};
use crate::metrics::custom::{CUSTOM_METRICS, CustomMetric};
use crate::settings::schema::Settings;

static REGISTERED: OnceLock<Vec<CustomExtension>> = OnceLock::new();

/// Adds systems to every run of a scenario that states its table, as a Bevy plugin does to an app.
///
/// Declare the type with `settings!`, and name it with [`CustomExtension::new`]. Only
/// [`build`](Self::build) is required.
pub trait Extension: Settings + Clone + Debug + Send + Sync + 'static {
    /// The metrics that the extension reports for each run.
    const METRICS: &[CustomMetric] = &[];

    /// Whether the systems are a protocol, which sends messages through [`Network`](crate::engine::prelude::Network). A run
    /// then has no `lead_in`, and reports the traffic of these messages.
    const SENDS_MESSAGES: bool = false;

    /// Returns how many servers the systems may add in one run, which can be 0, if they act through
    /// [`Faults`](crate::engine::faults::Faults). Returns `None` if they do not, which simulates faster.
    /// All extensions of a run share their spare servers.
    fn spare_servers(&self) -> Option<u32> {
        None
    }

    /// Adds resources and systems to a run at time 0. Keep all state in the world, because runs
    /// execute in parallel and in any order. [`Simulation::context`] describes the fleet.
    ///
    /// # Errors
    /// The extension cannot work with this scenario. The error ends the command.
    fn build(&self, simulation: &mut Simulation) -> Result;
}

impl<E: Extension> AnySettings for E {
    fn clone_box(&self) -> Box<dyn AnySettings> {
        Box::new(self.clone())
    }

    fn count_spares(&self) -> Option<u32> {
        self.spare_servers()
    }

    fn sends_messages(&self) -> bool {
        E::SENDS_MESSAGES
    }
}

/// An [`Extension`] with a name, for `lbsim_cli::main_with`.
#[derive(Debug)]
pub struct CustomExtension {
    /// The name and the default settings.
    #[doc(hidden)]
    pub table: ExtensionConfig,
    /// See [`Extension::METRICS`].
    #[doc(hidden)]
    pub metrics: &'static [CustomMetric],
    build: fn(&dyn Any, &mut Simulation) -> Result,
}

impl CustomExtension {
    /// Creates an extension that a scenario turns on with the table `[name]`. `description` is one
    /// sentence for `lbsim list keys`.
    ///
    /// The program refuses to start if the name of the extension or of one of its metrics is already
    /// that of a metric, a top-level key or a CSV column.
    pub fn new<E: Extension + Default>(name: &'static str, description: &'static str) -> Self {
        Self {
            table: ExtensionConfig {
                name,
                description,
                settings: Box::new(E::default()),
            },
            metrics: E::METRICS,
            build: |settings, simulation| {
                let settings: &E = settings.downcast_ref().expect("names are unique");
                settings.build(simulation)
            },
        }
    }
}

// For the command line.
#[doc(hidden)]
impl CustomExtension {
    /// Adds `extensions`, whose names must not be taken, to the keys and metrics of this process. Call it
    /// before the first scenario is read, because the lists of keys are computed once.
    ///
    /// # Panics
    /// Extensions have already been registered.
    pub fn register(extensions: Vec<Self>) {
        let tables = extensions.iter().map(|extension| extension.table.clone());
        let metrics = extensions
            .iter()
            .map(|extension| (extension.table.name, extension.metrics));
        let is_first = TABLES.set(tables.collect()).is_ok()
            && CUSTOM_METRICS.set(metrics.collect()).is_ok()
            && REGISTERED.set(extensions).is_ok();
        assert!(is_first, "a program registers its extensions once");
    }

    /// Returns the extensions of this process.
    pub fn registered() -> &'static [Self] {
        REGISTERED.get().map_or(&[], Vec::as_slice)
    }
}

/// Builds the extensions that `scenario` turns on, in the order of their registration. Returns their metrics.
pub(in crate::engine) fn build_extensions(
    simulation: &mut Simulation,
    scenario: &Scenario,
) -> Result<Vec<CustomMetric>, RunError> {
    if scenario.has_protocol() {
        let state = NetworkState::new(simulation.world().resource());
        simulation.world_mut().insert_resource(state);
    }

    let mut metrics = Vec::new();
    for ExtensionConfig { name, settings, .. } in &scenario.extensions {
        let mut registered = CustomExtension::registered().iter();
        let extension = registered.find(|extension| extension.table.name == *name);
        let extension = extension.expect("a scenario reads only registered tables");
        (extension.build)(&**settings, simulation)
            .map_err(|error| super::to_run_error(&format!("`{name}` cannot start"), &error))?;
        metrics.extend(extension.metrics);
    }
    Ok(metrics)
}
