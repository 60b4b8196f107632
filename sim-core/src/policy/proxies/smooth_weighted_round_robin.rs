//! Smooth weighted round robin, NGINX's default policy.
//!
//! At each selection, every usable server adds its effective weight to a running total. The first
//! server with the highest total is selected and loses the sum of all gains. Weights 5, 1 and 1
//! give the sequence a a b a c a a. [`super::nginx`] has the implementation.
//!
//! Cost: O(log servers). Source: `ngx_http_upstream_round_robin.c`.

use super::nginx::{NginxConfig, Peers};
use crate::policy::prelude::*;

settings! {
    /// Settings of the `smooth_weighted_round_robin` policy, which comes from NGINX.
    pub struct SmoothWeightedRoundRobinConfig {
        /// The settings that all NGINX policies share.
        .. nginx: NginxConfig = NginxConfig::default();
    }
}

impl Parameters for SmoothWeightedRoundRobinConfig {
    fn detects_failures(&self) -> bool {
        true
    }

    fn build(&self, context: &PolicyContext, _: NodeId, _: &mut SimRng) -> PolicyState {
        boxed(Peers::new(context, self.nginx))
    }
}
