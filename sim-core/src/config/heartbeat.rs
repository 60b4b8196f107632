//! `[heartbeat]`: heartbeats from servers to load balancers, and what their absence means.
//!
//! `heartbeat = "off"`: nobody fails by silence, and load balancers know only the load that they send. A name service tells
//! them of servers that come and go (`discovery.delay`).

use super::workload::no_keys;
use crate::base::time::{MILLISECOND, Nanos, SECOND};
use crate::document::prelude::*;

settings! {
    pub struct HeartbeatConfig {
        /// See [`Heartbeats`].
        is_on: bool = true, no_keys;
        /// Mean time between two heartbeats of a server. Shorter: fresher views, more messages.
        "interval" => interval_ns: Nanos = 100 * MILLISECOND, INTERVAL;
        /// Silence after which a node takes a server for failed. Shorter: faster detection, more false alarms.
        "failure_timeout" => failure_timeout_ns: Nanos = interval_ns.saturating_mul(3).saturating_add(interval_ns / 2),
            Within("above interval x (1 + jitter)", TIME), "3.5 intervals";
        /// Each gap is interval x U(1 - jitter, 1 + jitter). Higher: heartbeats spread out.
        "jitter" => jitter: f64 = 0.0, at_least(0.0).below(1.0), "0";
        /// All servers in step from time 0. true: an artefact worth seeing.
        "synchronised" => synchronised: bool = false, Flag;
        /// Chance that one heartbeat to one node is lost. Higher: older views, false alarms.
        "loss" => loss: f64 = 0.0, at_least(0.0).below(1.0), "0";
        /// Which nodes hear a heartbeat. Fewer: fewer messages, older views.
        "fanout" => fanout: Fanout = Fanout::All, OneOf;
        /// How fast an idle server's reported latency falls, also in responses to probes. never: a server once slow is
        /// never tried again.
        "latency_decay" => latency_decay_ns: Option<Nanos> = Some(10 * SECOND), Or("never", POSITIVE_TIME);
        => Self::check;
    }

    /// Which load balancers receive a heartbeat.
    #[derive(Copy, Eq)]
    pub enum Fanout {
        "all" => All;
        /// This many nodes, drawn anew for each heartbeat. More: fresher views, more messages.
        "random" => Random(nodes: u32 = 1, Within("1 to nodes.count", count(..).of("nodes")), "required: none");
        /// The same nodes every time; others never hear of the server. More: more nodes know the server.
        "home" => Home(nodes: u32 = 1, Within("1 to nodes.count", count(..).of("nodes")), "required: none");
    }
}

/// The word `off`, or a table.
pub struct Heartbeats;

impl Kind<HeartbeatConfig> for Heartbeats {
    fn read(&self, reader: &mut SettingsReader<'_>, item: &Item<'_>) -> Option<HeartbeatConfig> {
        let off = || HeartbeatConfig {
            is_on: false,
            ..HeartbeatConfig::default()
        };
        Or("off", Table)
            .read(reader, item)
            .map(|table| table.unwrap_or_else(off))
    }

    fn write(&self, config: &mut HeartbeatConfig) -> Written {
        if config.is_on {
            Table.write(config)
        } else {
            Written::text("off")
        }
    }

    fn check(&self, config: &mut HeartbeatConfig, checker: &mut Checker) {
        if config.is_on {
            Table.check(config, checker);
        }
    }

    fn list(&self, key: Key, keys: &mut Vec<Key>) {
        Kind::<Option<HeartbeatConfig>>::list(&Or("off", Table), key, keys);
    }
}

impl HeartbeatConfig {
    /// The moments at which servers tell their load to a policy that asks for it every `poll_ns` if there are no heartbeats.
    pub(super) fn or_polls(&self, poll_ns: Option<Nanos>) -> Self {
        let polls = |interval_ns| Self {
            interval_ns,
            synchronised: true,
            ..self.clone()
        };
        poll_ns
            .filter(|_| !self.is_on)
            .map_or_else(|| self.clone(), polls)
    }

    fn check(&self, checker: &mut Checker) {
        let longest_ns = self.interval_ns as f64 * (1.0 + self.jitter);
        let message = format_args!(
            "every server would look failed between two of its heartbeats; \
             allowed: above interval x (1 + jitter), {}; \
             help: write \"{}\" (3.5 intervals) or leave it out",
            format_duration(longest_ns as Nanos),
            format_duration(self.interval_ns.saturating_mul(7) / 2)
        );
        let is_long = self.failure_timeout_ns as f64 > longest_ns;
        checker.check(is_long, "failure_timeout", &["interval", "jitter"], message);
        let (key, receivers) = match self.fanout {
            Fanout::All => return,
            Fanout::Random(receivers) => ("fanout.random", receivers),
            Fanout::Home(receivers) => ("fanout.home", receivers),
        };
        let nodes = checker.limits.nodes;
        let message = format_args!(
            "each heartbeat needs a node that hears it, and no node twice; \
             allowed: 1 to {nodes} (the nodes), or fanout = \"all\""
        );
        checker.check(
            (1..=nodes.max(1)).contains(&receivers),
            key,
            &["nodes.count"],
            message,
        );
    }
}
