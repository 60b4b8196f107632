//! Divides the fleet's requests among its load balancers, either evenly or by weights that can
//! change once during the run.

use std::sync::Arc;

use crate::util::ids::NodeId;
use crate::util::time::Nanos;
use crate::util::ziggurat::unit_interval;

/// Each load balancer's share of the fleet's requests.
#[derive(Clone, Debug)]
pub(crate) struct TrafficSplit {
    nodes: u32,
    /// `None` if all load balancers get the same share.
    uneven: Option<Arc<Uneven>>,
}

#[derive(Debug)]
struct Uneven {
    /// When the shares change.
    shift_ns: Nanos,
    /// The cumulative shares of the load balancers, before and after `shift_ns`.
    sums: [Vec<f64>; 2],
}

impl TrafficSplit {
    /// Gives each of `nodes` load balancers the same share.
    pub(crate) const fn even(nodes: u32) -> Self {
        Self {
            nodes,
            uneven: None,
        }
    }

    /// Splits by one weight per load balancer: `weights[0]` before `shift_ns`, and `weights[1]`
    /// from then on. Each list must have a positive sum.
    pub(crate) fn uneven(weights: [Vec<f64>; 2], shift_ns: Nanos) -> Self {
        let nodes = weights[0].len() as u32;
        let sums = weights.map(|weights| {
            let total: f64 = weights.iter().sum();
            let up_to = |sum: &mut f64, weight: &f64| {
                *sum += weight;
                Some(*sum / total)
            };
            weights.iter().scan(0.0, up_to).collect()
        });
        Self {
            nodes,
            uneven: Some(Arc::new(Uneven { shift_ns, sums })),
        }
    }

    /// Returns whether the split was created by [`Self::even`].
    pub(crate) const fn is_even(&self) -> bool {
        self.uneven.is_none()
    }

    /// Returns the reciprocal of the largest share that `node` ever has. For an even split this is
    /// the number of load balancers. It is infinite if `node` gets no requests.
    pub(crate) fn inverse_peak_share(&self, node: NodeId) -> f64 {
        let Some(uneven) = &self.uneven else {
            return self.nodes.into();
        };
        1.0 / uneven.share(0, node).max(uneven.share(1, node))
    }

    /// Returns the share of `node` at `at_ns` divided by its largest share, or `None` if it gets no
    /// more requests from then on.
    pub(crate) fn fraction_of_peak(&self, node: NodeId, at_ns: Nanos) -> Option<f64> {
        let Some(uneven) = &self.uneven else {
            return Some(1.0);
        };
        let period = usize::from(at_ns >= uneven.shift_ns);
        let share = uneven.share(period, node);
        (share > 0.0 || (period == 0 && uneven.share(1, node) > 0.0))
            .then(|| share * self.inverse_peak_share(node))
    }

    /// Returns the load balancer that gets the fleet's request with this `number`. The assignment
    /// is deterministic: round robin if the split is even.
    pub(crate) fn node_for(&self, number: u64, at_ns: Nanos) -> NodeId {
        let Some(uneven) = &self.uneven else {
            return NodeId((number % u64::from(self.nodes)) as u32);
        };
        let sums = &uneven.sums[usize::from(at_ns >= uneven.shift_ns)];
        // Multiples of the golden ratio form a low-discrepancy sequence.
        let point = unit_interval(number.wrapping_mul(0x9E37_79B9_7F4A_7C15));
        // Rounding may leave the last sum below 1.
        let index = sums.partition_point(|&sum| sum <= point);
        NodeId(index.min(sums.len() - 1) as u32)
    }

    /// Returns which of the requests or clients `0..count` are assigned to `node` at time 0.
    pub(crate) fn assigned_to(&self, node: NodeId, count: u32) -> Vec<u32> {
        match self.uneven {
            None => (node.0..count).step_by(self.nodes as usize).collect(),
            Some(_) => (0..count)
                .filter(|&number| self.node_for(number.into(), 0) == node)
                .collect(),
        }
    }
}

impl Uneven {
    fn share(&self, period: usize, node: NodeId) -> f64 {
        let sums = &self.sums[period];
        let before = node
            .index()
            .checked_sub(1)
            .map_or(0.0, |before| sums[before]);
        sums[node] - before
    }
}
