//! Tests that the README, the guides, the reference and the examples agree with the program.

mod busy_fleets;
mod extensions;
mod my_policy;
mod protocols;
mod readme;
mod recordings;
mod reference;
mod replayed_logs;
mod requirements;
mod server_component;
