//! The integration tests of this crate. They share one binary to save link time.

mod applications;
mod chitchat;
mod cpu;
mod mechanisms;
mod proxies;
mod selftest;
mod sensitivity;
mod serf;
mod testbed_runs;
mod zones;
