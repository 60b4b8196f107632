//! Helpers that the tests share: they run `lbsim` and a browser, and read and write pages of the docs.

#[cfg(unix)]
pub mod chromium;
pub mod command_cases;
pub mod documented_commands;
pub mod journal;
pub mod markdown;
pub mod reference_page;
#[path = "../../../../xtask/tests/docs/repository.rs"]
pub mod repository;
pub mod sandbox;

pub use lbsim_validation::scope;
