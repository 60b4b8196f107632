//! How the requests of the fleet are divided among its load balancers: evenly, or by shares, which may change once.

use std::sync::Arc;

use crate::base::time::Nanos;
use crate::base::ziggurat::unit;

#[derive(Clone, Debug)]
pub struct Split {
    nodes: u32,
    /// `None`: all get the same.
    uneven: Option<Arc<Uneven>>,
}

#[derive(Debug)]
struct Uneven {
    /// When the shares change [ns].
    shift_ns: Nanos,
    /// Before and after: by load balancer, the sum of the shares up to and including its own.
    sums: [Vec<f64>; 2],
}

impl Split {
    pub const fn even(nodes: u32) -> Self {
        Self {
            nodes,
            uneven: None,
        }
    }

    /// By the weights of the load balancers, which are others from `shift_ns` on. Their sums are above 0.
    pub fn uneven(weights: [Vec<f64>; 2], shift_ns: Nanos) -> Self {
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

    pub const fn is_even(&self) -> bool {
        self.uneven.is_none()
    }

    /// A load balancer gets one of so many equal parts, at the time when it gets most.
    pub fn parts(&self, node: u32) -> f64 {
        let Some(uneven) = &self.uneven else {
            return self.nodes.into();
        };
        1.0 / uneven.share(0, node).max(uneven.share(1, node))
    }

    /// The share of a load balancer at a moment, over its largest one. `None`: it gets no request from then on.
    pub fn part_of_peak(&self, node: u32, at_ns: Nanos) -> Option<f64> {
        let Some(uneven) = &self.uneven else {
            return Some(1.0);
        };
        let period = usize::from(at_ns >= uneven.shift_ns);
        let share = uneven.share(period, node);
        (share > 0.0 || (period == 0 && uneven.share(1, node) > 0.0))
            .then(|| share * self.parts(node))
    }

    /// The load balancer that gets a request of the fleet: they take turns.
    pub fn node_of(&self, number: u64, at_ns: Nanos) -> u32 {
        let Some(uneven) = &self.uneven else {
            return (number % u64::from(self.nodes)) as u32;
        };
        let sums = &uneven.sums[usize::from(at_ns >= uneven.shift_ns)];
        // Multiples of the golden ratio are spread evenly.
        let point = unit(number.wrapping_mul(0x9E37_79B9_7F4A_7C15));
        // The last sum may be below 1 by a rounding error.
        sums.partition_point(|&sum| sum <= point)
            .min(sums.len() - 1) as u32
    }

    /// Which of the first `count` requests or clients a load balancer gets.
    pub fn numbers_of(&self, node: u32, count: u32) -> Vec<u32> {
        match self.uneven {
            None => (node..count).step_by(self.nodes as usize).collect(),
            Some(_) => (0..count)
                .filter(|&each| self.node_of(each.into(), 0) == node)
                .collect(),
        }
    }
}

impl Uneven {
    fn share(&self, period: usize, node: u32) -> f64 {
        let sums = &self.sums[period];
        let before = node
            .checked_sub(1)
            .map_or(0.0, |before| sums[before as usize]);
        sums[node as usize] - before
    }
}
