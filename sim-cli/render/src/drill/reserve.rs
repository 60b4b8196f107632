//! How much a fleet stands.

use sim_core::config::Accident;
use sim_core::report::Point;

use super::changes::Change;
use super::fleet::Fleet;
use super::search::{Asking, Search};

/// Points of a curve that are simulated at once.
const AT_ONCE: usize = 3;
/// More traffic than this is another fleet [%].
const TRAFFIC_MOST: f64 = 150.0;
const TRAFFIC_STEP: f64 = 5.0;
/// Busier than this, queues grow for hours, and an accident of seconds does not show it.
pub const BUSY_MOST: f64 = 0.9;

/// How much of something the fleet stands: today, and with the best change.
#[derive(Clone, Debug)]
pub struct Reserve {
    pub amount: Amount,
    pub curves: Vec<Curve>,
}

#[derive(Clone, Debug, Default)]
pub struct Curve {
    /// The most that was simulated and does no harm, and the least that breaks the objective.
    pub holds: f64,
    pub breaks: Option<f64>,
    /// What was simulated, by its amount.
    pub points: Vec<(f64, Point)>,
}

/// Something that may grow until the objective breaks.
#[derive(Clone, Copy, Debug)]
pub struct Amount {
    pub unit: &'static str,
    /// What may happen.
    pub may: &'static str,
    /// It is more traffic [%].
    pub is_traffic: bool,
    accident: fn(&Fleet<'_>, f64) -> Accident,
    pub most: f64,
    /// More would keep servers too busy for hours, whatever the load balancer does.
    pub is_full: bool,
    step: f64,
    /// These are simulated first.
    first: [f64; AT_ONCE],
}

impl Amount {
    /// What to simulate next; nothing if all is known.
    fn next(&self, found: &Curve) -> Vec<f64> {
        // The end itself is simulated as long as it may hold.
        let (end, is_known) = found
            .breaks
            .map_or((self.most, false), |breaks| (breaks, true));
        let steps = ((end - found.holds) / self.step).round() as usize;
        let left = steps - usize::from(is_known && steps > 0);
        if left > 0 && found.points.is_empty() {
            let mut first = self.first.to_vec();
            first.retain(|amount| *amount <= self.most);
            first.dedup();
            return if first.is_empty() {
                vec![self.most]
            } else {
                first
            };
        }
        let parts = AT_ONCE.min(left) + usize::from(is_known);
        let place = |part: usize| found.holds + self.step * (steps * part / parts) as f64;
        (1..=AT_ONCE.min(left)).map(place).collect()
    }
}

impl Curve {
    fn learn(&mut self, breaks: bool, amount: f64, point: Point) {
        if breaks {
            self.breaks = Some(self.breaks.map_or(amount, |least| least.min(amount)));
        }
        let place = self.points.partition_point(|(other, _)| *other < amount);
        self.points.insert(place, (amount, point));
    }
}

impl Search<'_> {
    /// What a fleet needs a reserve of. Nothing if nobody knows how busy its servers are.
    pub fn amounts(&self) -> Vec<Amount> {
        if !self.fleet.scenario.guesses_of_load().is_empty() {
            return Vec::new();
        }
        let scenario = &self.fleet.scenario;
        let servers = scenario.configured_count();
        // Unknown where an autoscaler or the clients decide.
        let is_known = !scenario.is_scaled() && scenario.closed_loops().flatten().count() == 0;
        let offered = scenario
            .offered_per_s()
            .filter(|offered| is_known && *offered > 0.0);
        let room = offered.map_or(f64::INFINITY, |offered| {
            (BUSY_MOST * scenario.capacity_per_s() / offered).max(1.0)
        });
        let dead_most = (f64::from(servers) * (1.0 - 1.0 / room)).floor();
        let more_most = (100.0 * (room - 1.0) / TRAFFIC_STEP).floor() * TRAFFIC_STEP;
        let dead = Amount {
            unit: "",
            may: "servers that may die at once",
            is_traffic: false,
            accident: |fleet, count| {
                let crash = format!("crash.servers = \"0..{count}\"")
                    .parse()
                    .expect("TOML");
                fleet.accident(vec![crash], 1.0)
            },
            most: dead_most.min((servers - 1).into()),
            is_full: dead_most < f64::from(servers - 1),
            step: f64::from(1 + (servers - 1) / 50),
            // The drill has simulated the first two.
            first: [1, (servers / 10).max(1), servers / 2].map(f64::from),
        };
        let traffic = Amount {
            unit: " %",
            is_traffic: true,
            may: if scenario.is_scaled() {
                "more traffic that may come before new servers are there"
            } else {
                "more traffic that may come, for hours"
            },
            accident: |fleet, more| fleet.accident(Vec::new(), 1.0 + more / 100.0),
            most: more_most.min(TRAFFIC_MOST),
            is_full: more_most < TRAFFIC_MOST,
            step: TRAFFIC_STEP,
            first: [20.0, 50.0, 100.0],
        };
        let dead = (servers > 1).then_some(dead);
        dead.into_iter().chain([traffic]).collect()
    }

    /// Finds how much of something the fleet stands with a change.
    pub fn curve<'s>(
        &'s self,
        amount: Amount,
        change: &'s Change,
        found: &'s mut Curve,
    ) -> Asking<'s> {
        let mut asked = Vec::new();
        Box::new(move |points| {
            for (amount, point) in asked.drain(..).zip(points) {
                found.learn(self.breaks(&point), amount, point);
            }
            let below = found.points.iter().map(|(amount, _)| *amount);
            let below = below.filter(|amount| found.breaks.is_none_or(|breaks| *amount < breaks));
            found.holds = below.fold(found.holds, f64::max);
            asked = amount.next(found);
            asked
                .iter()
                .map(|value| ((amount.accident)(self.fleet, *value), change))
                .collect()
        })
    }
}
