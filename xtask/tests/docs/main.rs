//! Checks the links, file names and wording of the documentation, without building the simulator.

mod anchors;
mod limits;
mod paths;
mod repository;
mod style;
