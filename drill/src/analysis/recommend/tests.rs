//! Tests the rules on the configurations in `cases/` and `fleets/`.

mod cases;
mod conditions;
mod error_rates;
mod evidence;
mod gate;
mod harness;
mod proxies;
