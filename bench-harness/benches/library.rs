//! The cost of one request to a `Balancer` of `lbsim-adaptive`: a `pick`, and the `finish`
//! of an earlier request.
//!
//! Time is simulated. Each server has two requests in flight on average.

use std::sync::Mutex;
use std::thread;
use std::time::{Duration, Instant};

use criterion::{BenchmarkId, Criterion};
use lbsim_adaptive::{Balancer, LoadReport, Outcome, Ticket};
use rand_core::{Rng, SeedableRng};
use rand_pcg::Pcg64Mcg;

use crate::curve_group;

const SERVERS: [u32; 4] = [16, 100, 1_000, 10_000];
const THREADS: [u64; 4] = [1, 2, 4, 8];
const IN_FLIGHT_PER_SERVER: u32 = 2;
const MEAN_LATENCY: Duration = Duration::from_millis(10);
/// Enough requests per server for all estimates to settle.
const WARM_UP_REQUESTS: u32 = 50;

/// A balancer under steady load.
struct Client {
    balancer: Balancer<u32>,
    rng: Pcg64Mcg,
    in_flight: Vec<Option<(u32, Ticket)>>,
    now: Duration,
    interval: Duration,
    has_reports: bool,
}

impl Client {
    fn new(servers: u32, has_reports: bool) -> Self {
        let in_flight = servers * IN_FLIGHT_PER_SERVER;
        let mut client = Self {
            balancer: Balancer::new(),
            rng: Pcg64Mcg::seed_from_u64(1),
            in_flight: (0..in_flight).map(|_| None).collect(),
            now: Duration::ZERO,
            interval: MEAN_LATENCY / in_flight,
            has_reports,
        };
        for server in 0..servers {
            client.balancer.insert(server);
        }
        for _ in 0..servers * WARM_UP_REQUESTS {
            client.replace_request();
        }
        client
    }

    /// Ends a random request, which makes latencies exponential, and starts a new one.
    fn replace_request(&mut self) {
        self.now += self.interval;
        let bits = self.rng.next_u32();
        let index = bits as usize % self.in_flight.len();
        if let Some((server, ticket)) = self.in_flight[index].take() {
            self.balancer.finish(ticket, self.now, Outcome::Success);
            if self.has_reports {
                let report = LoadReport::new(IN_FLIGHT_PER_SERVER + (bits >> 30), Some(8));
                self.balancer.report(&server, self.now, report);
            }
        }
        let picked = self.balancer.pick(self.now, &mut self.rng);
        self.in_flight[index] = picked.map(|(server, ticket)| (*server, ticket));
    }
}

pub fn run(criterion: &mut Criterion) {
    by_servers(criterion);
    by_threads(criterion);
}

fn by_servers(criterion: &mut Criterion) {
    let mut group = curve_group(criterion, "library_by_servers");
    for (name, has_reports) in [("without_reports", false), ("with_reports", true)] {
        for servers in SERVERS {
            let mut client = None;
            group.bench_function(BenchmarkId::new(name, servers), |b| {
                let client = client.get_or_insert_with(|| Client::new(servers, has_reports));
                b.iter(|| client.replace_request());
            });
        }
    }
}

/// Threads share one balancer of 100 servers in a `Mutex`, and do nothing else. This is the worst
/// case for the lock. The result is the wall time per request of all threads together.
fn by_threads(criterion: &mut Criterion) {
    let mut group = curve_group(criterion, "library_by_threads");
    let client = Mutex::new(Client::new(100, false));
    for threads in THREADS {
        let run = |requests: u64| {
            for _ in 0..requests.div_ceil(threads) {
                client.lock().expect("no panic").replace_request();
            }
        };
        group.bench_function(BenchmarkId::from_parameter(threads), |b| {
            b.iter_custom(|requests| {
                let start = Instant::now();
                thread::scope(|scope| {
                    for _ in 0..threads {
                        scope.spawn(|| run(requests));
                    }
                });
                start.elapsed()
            });
        });
    }
}
