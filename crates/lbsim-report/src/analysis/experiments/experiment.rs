//! The description of one experiment of `--why`: what it changes, and the overrides that make the change.

use lbsim_runner::study::Assignment;
use serde::Serialize;
use sim_core::settings::Value;
use sim_core::settings::overrides::UNSET;
use sim_core::util::time::Nanos;

/// The kind of change that an experiment makes. The table of `--why` lists the groups in this
/// order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Group {
    /// A key that an operator can tune is reset to its default, turned off or given another value.
    Settings,
    /// The load balancers know the true state of the servers.
    View,
    /// Another policy selects the servers.
    Policies,
    /// The experiment removes a fault, or changes a property of the servers or the traffic, such as
    /// pauses or hot keys.
    Conditions,
    /// The servers get more workers.
    Capacity,
}

/// How an experiment changes the scenario.
#[derive(Clone, Debug, PartialEq)]
pub enum Intervention {
    /// The key is removed, so that its default applies. The variant holds the documented default,
    /// or `None` if the default depends on the policy or the design.
    Unset(Option<&'static str>),
    /// The key is removed, and the policy, the design or other keys give it this default.
    Reset(Value),
    /// The key gets this value.
    Set(Value),
    /// The policy with this name replaces the original policy.
    Policy(&'static str),
    /// A fault is removed.
    WithoutFault {
        /// The position of the removed fault in the original scenario.
        index: usize,
        /// The kind of the removed fault, as `--fault` names it.
        kind: &'static str,
        /// The time at which the removed fault would have started.
        at_ns: Nanos,
        /// Whether removing this fault makes a later fault hit different machines than in the
        /// original scenario.
        moves_others: bool,
    },
    /// The load balancers always know the true state of the servers.
    FreshView,
    /// The request rate stays constant, at the start of its ramp or at the mean of its daily cycle.
    ConstantRate,
    /// All request keys are equally frequent.
    UniformKeys,
    /// All servers get the same capacity, while the total capacity of the fleet stays the same.
    EqualServers,
    /// Each server gets twice as many workers and cores.
    TwiceTheWorkers,
}

/// One experiment of `--why`: a single change to the original scenario.
#[derive(Clone, Debug)]
pub struct Experiment {
    /// The kind of change, which determines the experiment's section in the table.
    pub group: Group,
    /// The dotted path of the key that the experiment changes. In a path such as
    /// `servers.N.backlog`, `N` stands for all affected server groups.
    pub key: String,
    /// How the experiment changes `key`.
    pub change: Intervention,
    /// The `--set` overrides that make the change, plus any that prevent side effects. For example,
    /// an override may keep the request rate the same when the capacity changes.
    pub assignments: Vec<Assignment>,
}

/// Returns the override that removes `key`.
pub(super) fn unset(key: impl Into<String>) -> Assignment {
    (key.into(), UNSET.into())
}
