//! Smooth weighted round robin: NGINX's default.
//!
//! Source: `ngx_http_upstream_round_robin.c`. At every selection each fit server gains its effective weight; the first
//! with the most is selected and loses what all have gained. Weights 5, 1, 1 give a a b a c a a. O(log servers).

use super::nginx::{NginxConfig, Peers};
use super::prelude::*;

settings! {
    pub struct SmoothWeightedRoundRobinConfig {
        .. nginx: NginxConfig = NginxConfig::default();
    }
}

impl Parameters for SmoothWeightedRoundRobinConfig {
    fn judges_servers(&self) -> bool {
        true
    }

    fn build(&self, fleet: &Fleet, _: NodeId, _: &mut Stream) -> SelectionIndex {
        boxed(Peers::new(fleet, self.nginx))
    }
}
