//! The systems, one per file. [`super::schedule`] defines their order.
//!
//! The signature of a system names everything that it reads and writes. Where the event loop needs
//! the same logic, the system turns its queries into slices and calls a plain function in the same
//! file. A system that only some scenarios use has an `is_needed` function next to it.

#![allow(
    clippy::too_many_arguments,
    clippy::type_complexity,
    reason = "a system lists all the data that it accesses"
)]

// The control schedule.
pub mod gossip;
pub mod health;
pub mod heartbeat;
pub mod merge;
pub mod node_faults;
pub mod oracle;
pub mod sampling;
pub mod server_faults;
pub mod sessions;

// The request schedule.
pub mod completion;
pub mod failover;
pub mod selection;
pub mod trace;

// After both schedules.
pub mod advance_clock;

/// The imports that nearly every system needs.
mod prelude {
    pub use bevy_ecs::prelude::{Query, Res, ResMut};

    pub use crate::engine::columns::{columns, for_each_chunk, for_each_row};
    pub use crate::engine::components::*;
    pub use crate::engine::resources::*;
}
