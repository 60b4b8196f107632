//! The interactive web page of lbsim and the API that it calls.
//!
//! The page runs in two ways. `lbsim ui` serves it on localhost and passes its HTTP requests to
//! [`api`]. The static website instead runs this crate's binary as WebAssembly in the browser, once
//! per request. Both give byte-identical responses.
//!
//! [`animation`] streams the state of a run to the page, and to the player in `report.html`.

#![warn(
    clippy::print_stderr,
    clippy::print_stdout,
    reason = "the caller prints"
)]

pub mod animation;
pub mod api;
pub mod assets;
