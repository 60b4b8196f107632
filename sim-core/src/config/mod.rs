//! The scenario: everything that describes a simulation, and how it is read and validated.
//!
//! Start with [`Scenario`]. [`Scenario::parse`] reads a scenario file and returns either a valid
//! scenario with all defaults filled in or every error in the file, each with its location. Code
//! that builds a scenario directly calls [`Scenario::validate`].
//!
//! Most modules here declare one table of the file with the `settings!` macro. The doc comments on
//! those keys are also the user reference that `lbsim list keys` prints. [`setup`] and
//! [`fault_schedule`] derive the parameters of a single run from a scenario.

mod autoscale; // how many servers there are
mod calls; // what they need of a fleet behind
mod chaos; // random faults
mod conduct; // how servers serve
mod drill; // accidents of `lbsim drill`
mod fault_checks;
mod faults;
mod fleet; // network, load balancers, servers, engine
mod fleets; // fleets behind fleets
mod goals; // confidence intervals and bounds of metrics
mod gossip;
mod guessed; // values that nobody has stated
mod health; // which servers are available
mod heartbeat;
pub mod keys;
mod load; // capacity and load
mod membership; // of load balancers
mod memory; // what servers remember
mod models; // which request loop and which model of a server it needs
mod requests; // their kinds
mod scenario; // READ FIRST: the scenario, and how it is read
mod sessions; // clients that ask again
mod subset; // which servers a load balancer uses
mod systems; // real systems as a whole
mod targets; // what a fault hits
mod tokens; // servers of a language model
mod workload; // arrivals and clients
mod zones; // where servers and load balancers are // every key there is

pub mod fault_schedule; // when faults change what
mod fault_words; // what faults do, in words
pub mod membership_rules; // times of membership in quanta
mod otherwise;
pub mod setup; // everything about a run that never changes // accidents that happen in two ways

pub use crate::document::error::{ConfigError, Origin, sort_by_place};
pub use crate::model::arrivals::Arrivals;
pub use crate::model::trace::{CsvColumns, TraceConfig, TraceFormat};
pub use crate::policy::registry::*;
pub use crate::policy::view::sets::ZoneRule;
pub use autoscale::*;
pub use calls::*;
pub use chaos::*;
pub use conduct::*;
pub use drill::*;
pub use faults::*;
pub use fleet::*;
pub use fleets::{FRONT, FleetBehind};
pub use goals::*;
pub use gossip::*;
pub use guessed::Guess;
pub use health::*;
pub use heartbeat::*;
pub use membership::*;
pub use memory::*;
pub use requests::{RequestKind, USUAL};
pub use scenario::*;
pub use sessions::*;
pub use subset::*;
pub use systems::{Balancer, FOR_ALL, OF_BALANCERS, is_below};
pub use targets::*;
pub use tokens::*;
pub use workload::*;
pub use zones::{ByZone, TrafficShift, TrafficWeights};
