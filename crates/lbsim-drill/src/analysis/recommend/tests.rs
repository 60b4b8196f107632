//! Tests the rules on the configurations in `cases/` and `fleets/`. Nothing is simulated.

mod cases;
mod conditions;
mod error_rates;
mod evidence;
mod harness;
mod proxies;
