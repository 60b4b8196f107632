//! What one load balancer concludes about the servers beyond their heartbeats: health checks, outlier ejection, slow
//! start, panic. It results in reasons not to use a server ([`crate::policy::view::barred`]).

pub mod checks;
pub mod ejection;
pub mod merging;
pub mod pacing;
pub mod rules;
pub mod slow_start;
pub mod track;

pub use rules::HealthRules;
