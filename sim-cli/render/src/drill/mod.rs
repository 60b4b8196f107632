//! `lbsim drill`: what breaks a fleet, and which line of its load balancer's configuration helps.
//!
//! A change of the configuration is a policy beside today's, so both get the same requests.

mod assumed; // guesses
mod chains; // and those of several fleets
mod changes; // lines that may help
mod fewest;
mod fleet; // settings of an accident
mod help; // which lines help
mod judge; // whether the objective holds
mod reserve; // how much the fleet stands
mod safety; // changes that are never recommended
mod search; // what is tried, and what it shows // how few servers are enough

mod against; // two fleets
pub mod json; // for programs
pub mod summary; // the three sentences
pub mod text; // the answer on the terminal

pub use against::{Difference, against};
pub use assumed::guesses;
pub use changes::{Change, Placeholder};
pub use fewest::fewest;
pub use fleet::Fleet;
pub use judge::{Row, failed, ms, p99, p99_ms, share};
pub use search::{Drill, Help, Simulate, advice, drill, glance};
