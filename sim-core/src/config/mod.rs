//! The checked scenario: what the engine runs.
//!
//! [`Scenario::parse`] reads a scenario file. It returns a possible scenario with all defaults, or **all** errors of
//! the file, each with its place in the text. Code that builds a scenario itself calls [`Scenario::validate`].

mod scenario; // READ FIRST: the scenario, and how it is read
mod load; // capacity and load
mod models; // which request loop and which model of a server it needs
mod fleet; // network, load balancers, servers, engine
mod conduct; // how servers serve
mod calls; // what they need of a fleet behind
mod fleets; // fleets behind fleets
mod memory; // what servers remember
mod tokens; // servers of a language model
mod autoscale; // how many servers there are
mod workload; // arrivals and clients
mod requests; // their kinds
mod sessions; // clients that ask again
mod heartbeat;
mod membership; // of load balancers
mod gossip;
mod health; // which servers are available
mod subset; // which servers a load balancer uses
mod zones; // where servers and load balancers are
mod systems; // real systems as a whole
mod faults;
mod targets; // what a fault hits
mod fault_checks;
mod chaos; // random faults
mod goals; // confidence intervals and bounds of metrics
mod drill; // accidents of `lbsim drill`
mod guessed; // values that nobody has stated
pub mod keys; // every key there is

pub mod setup; // everything about a run that never changes
pub mod membership_rules; // times of membership in quanta
pub mod fault_schedule; // when faults change what
mod fault_words; // what faults do, in words
mod otherwise; // accidents that happen in two ways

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
