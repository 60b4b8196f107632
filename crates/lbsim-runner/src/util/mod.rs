//! What every stage needs from the machine: files, memory, digests and their errors.

pub mod digest;
pub mod disk;
pub mod error;
pub mod files;
pub mod json;
pub mod memory;
