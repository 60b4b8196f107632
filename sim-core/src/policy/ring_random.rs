//! HAProxy's default from 3.3, `balance random(2)`: the less loaded of two servers drawn from a hash ring.
//!
//! Source: HAProxy `src/backend.c`, `get_server_rnd`, and `src/lb_chash.c`. Each server has 16 points a unit of weight on
//! a ring. A draw is a random place, and the server of the closest point: so of ten servers of weight 1, single ones are
//! drawn 0.71 to 1.34 times as often as on average; heavier weights even that out. `draws` available servers are drawn,
//! with replacement. A later one loses against the best so far if it has more own in-flight requests per weight, or as
//! many and, by `ties = "rate"`, a higher request rate per weight over the last second. O(draws log points).
//!
//! With `capacity_gate` (HAProxy's `maxconn`) **no** server is selected if the best one is full: HAProxy's request then
//! waits in the queue of the backend, here `on_no_server` decides.

use std::sync::Arc;

use super::prelude::*;

settings! {
    #[derive(Eq)]
    pub struct RingRandomConfig {
        /// How many are drawn, by weight and with replacement. More: closer to the least loaded of all.
        "draws" => draws: u32 = 2, count(1..=1_000).of("servers");
        /// Who wins among servers with as many requests for their weight. rate: who got fewer in the last second,
        /// HAProxy from 3.4. later: who was drawn later, HAProxy up to 3.3.
        "ties" => compares_rates: bool = true, Words(&[("rate", true), ("later", false)]);
        "capacity_gate" => capacity_gate: bool = false, Gate;
    }
}

impl Parameters for RingRandomConfig {
    fn scales_weights(&self) -> bool {
        true
    }

    fn build(&self, fleet: &Fleet, _: NodeId, _: &mut Stream) -> SelectionIndex {
        boxed(RingRandom {
            ring: fleet.table.get(|| Ring::new(&fleet.weights)),
            weights: Arc::clone(&fleet.weights),
            rates: vec![Rate::default(); fleet.servers as usize],
            config: self.clone(),
        })
    }
}

/// Points of a server for each unit of its weight.
const POINTS: f64 = 16.0;
/// Highest weight in HAProxy.
const WEIGHT_MAX: f64 = 256.0;
/// Most points of all servers: 200 MB.
const POINTS_MAX: f64 = 16_777_216.0;

/// A point of the ring, and whose it is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Point {
    at: u32,
    server: u32,
    /// Among the points of the server.
    number: u32,
}

/// The same at all load balancers.
#[derive(Debug)]
struct Ring {
    /// In order.
    points: Vec<Point>,
    /// Points of a server of weight 1: [`POINTS`], or fewer if weights are above those of HAProxy.
    density: f64,
}

impl Ring {
    fn new(weights: &[f64]) -> Self {
        let heaviest = weights.iter().copied().fold(WEIGHT_MAX, f64::max);
        let most = POINTS_MAX / weights.iter().sum::<f64>();
        let density = most.min(POINTS * WEIGHT_MAX / heaviest);
        let of_server = |(server, weight): (u32, &f64)| {
            let point = move |number| {
                // HAProxy counts servers from 1.
                let at = hash((server + 1).wrapping_mul(4_096).wrapping_add(number));
                Point { at, server, number }
            };
            (0..(weight * density).ceil() as u32).map(point)
        };
        let mut points: Vec<Point> = (0..).zip(weights).flat_map(of_server).collect();
        points.sort_unstable();
        Self { points, density }
    }

    /// The closest point with this property.
    fn closest(&self, at: u32, is_in: impl Fn(&Point) -> bool) -> Option<&Point> {
        let (before, after) = self
            .points
            .split_at(self.points.partition_point(|p| p.at < at));
        let next = after.iter().chain(before).find(|point| is_in(point))?;
        let last = before
            .iter()
            .rev()
            .chain(after.iter().rev())
            .find(|point| is_in(point))?;
        let is_last = at.wrapping_sub(last.at) <= next.at.wrapping_sub(at);
        Some(if is_last { last } else { next })
    }
}

/// HAProxy's `full_hash`.
const fn hash(number: u32) -> u32 {
    let a = number.wrapping_add(0x7ed5_5d16).wrapping_add(number << 12);
    let a = (a ^ 0xc761_c23c) ^ (a >> 19);
    let a = a.wrapping_add(0x1656_67b1).wrapping_add(a << 5);
    let a = a.wrapping_add(0xd3a2_646c) ^ (a << 9);
    let a = a.wrapping_add(0xfd70_46c5).wrapping_add(a << 3);
    let a = (a ^ 0xb55a_4f09) ^ (a >> 16);
    a.wrapping_mul(3_221_225_473)
}

#[derive(Debug)]
struct RingRandom {
    ring: Arc<Ring>,
    weights: Arc<[f64]>,
    rates: Vec<Rate>,
    config: RingRandomConfig,
}

/// HAProxy's `freq_ctr`: requests in the present second and in the one before.
#[derive(Clone, Copy, Debug, Default)]
struct Rate {
    second: u64,
    present: u32,
    before: u32,
}

impl Rate {
    fn at(self, at_ns: Nanos) -> Self {
        let second = at_ns / SECOND;
        match second - self.second {
            0 => self,
            1 => Self {
                second,
                present: 0,
                before: self.present,
            },
            _ => Self {
                second,
                present: 0,
                before: 0,
            },
        }
    }

    /// Requests within the last second, if those of the second before were evenly spread.
    fn per_second(self, at_ns: Nanos) -> f64 {
        let Self {
            present, before, ..
        } = self.at(at_ns);
        let left = 1.0 - (at_ns % SECOND) as f64 / SECOND as f64;
        f64::from(present) + f64::from(before) * left
    }
}

impl RingRandom {
    fn draw(&self, candidates: &Candidates<'_>, stream: &mut Stream) -> Option<u32> {
        let Self { ring, weights, .. } = self;
        let is_in = |point: &Point| {
            let share = candidates.weight_share(point.server);
            let points = || ring.density * weights[point.server as usize] * share;
            candidates.is_eligible(point.server, false)
                && (share >= 1.0 || f64::from(point.number) < points())
        };
        Some(ring.closest(stream.next_u32(), is_in)?.server)
    }

    #[expect(
        clippy::float_cmp,
        reason = "equal fractions of small numbers are equal to the bit"
    )]
    fn loses(&self, candidates: &Candidates<'_>, later: u32, best: u32) -> bool {
        let weight = |s: u32| self.weights[s as usize] * candidates.weight_share(s);
        // Fractions are compared by cross multiplication.
        let (of_later, of_best) = (weight(best), weight(later));
        let in_flight = |server| f64::from(candidates.state(server).own);
        let (a, b) = (in_flight(later) * of_later, in_flight(best) * of_best);
        if a != b || !self.config.compares_rates {
            return a > b;
        }
        let rate = |server: u32| self.rates[server as usize].per_second(candidates.at_ns());
        rate(later) * of_later > rate(best) * of_best
    }
}

impl Policy for RingRandom {
    fn choose(&mut self, candidates: &Candidates<'_>, stream: &mut Stream) -> Option<ServerId> {
        let mut best = self.draw(candidates, stream)?;
        for _ in 1..self.config.draws {
            let later = self.draw(candidates, stream)?;
            if later != best && !self.loses(candidates, later, best) {
                best = later;
            }
        }
        (!self.config.capacity_gate || candidates.has_room(best)).then_some(ServerId(best))
    }

    fn on_send(&mut self, server: ServerId, _: &ServerState, at_ns: Nanos) {
        let rate = &mut self.rates[server.index()];
        *rate = rate.at(at_ns);
        rate.present += 1;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Shares by an independent calculation from HAProxy's source.
    #[test]
    fn servers_have_the_shares_of_the_ring_of_haproxy() {
        for (weights, expected) in [
            (
                &[1.0; 10][..],
                &[12.1, 8.0, 9.0, 9.4, 10.9, 11.5, 7.1, 8.2, 10.5, 13.4][..],
            ),
            (&[3.0, 1.0, 2.0], &[51.0, 16.5, 32.5]),
        ] {
            let ring = Ring::new(weights);
            let mut percents = vec![0.0; weights.len()];
            for at in (0..100_000).map(|step| step * 42_949) {
                percents[ring.closest(at, |_| true).expect("a point").server as usize] += 1e-3;
            }
            let is_near = |(found, expected): (&f64, &f64)| (found - expected).abs() < 0.1;
            assert!(percents.iter().zip(expected).all(is_near), "{percents:?}");
        }
    }

    #[test]
    fn rate_slides_over_the_second_before() {
        let mut rate = Rate::default();
        for event in 0..200 {
            rate = rate.at(event * 10_000_000);
            rate.present += 1;
        }
        // A quarter into second 2, three quarters of the 100 events of second 1 count.
        assert!((rate.per_second(2 * SECOND - 1) - 100.0).abs() < 1e-3);
        assert!((rate.per_second(2 * SECOND + SECOND / 4) - 75.0).abs() < 1e-9);
        assert!(rate.per_second(3 * SECOND) < 1e-9 && rate.per_second(9 * SECOND) < 1e-9);
    }
}
