//! Properties of the public interface that must hold for any use of it.

use std::collections::BTreeMap;
use std::time::Duration;

use lbsim_adaptive::{Balancer, LoadReport, Outcome, Ticket};
use proptest::prelude::{Just, ProptestConfig, Strategy, any};
use proptest::sample::{Index, select};
use proptest::test_runner::RngSeed;
use proptest::{collection, option, prop_oneof, proptest};
use rand_core::{Rng, SeedableRng};
use rand_pcg::Pcg64Mcg;

/// The number of keys in random calls. It is small, so that calls often meet the same server.
const KEYS: u32 = 6;
const LATENCY: Duration = Duration::from_millis(10);
const HOUR: Duration = Duration::from_hours(1);
const HOURS_PER_YEAR: u32 = 365 * 24;
/// The number of requests per server over which shares are measured.
const ROUND: u32 = 1_000;
/// Most recoveries take one round. After a latency of an hour, they can take three.
const MAX_RECOVERY_ROUNDS: u32 = 4;

/// Returns the settings of a test with `cases` cases. They are the same in every run, so that CI
/// does not fail at random. With `PROPTEST_CASES`, each run has new ones.
fn config(cases: u32) -> ProptestConfig {
    let mut config = ProptestConfig {
        failure_persistence: None,
        ..ProptestConfig::default()
    };
    if std::env::var_os("PROPTEST_CASES").is_none() {
        (config.cases, config.rng_seed) = (cases, RngSeed::Fixed(1));
    }
    config
}

/// How a server responds.
#[derive(Clone, Copy, Debug)]
enum Behavior {
    Healthy,
    /// It succeeds after 20 times the normal latency.
    Slow,
    FailsFast,
    /// It does not respond, and the client gives up after 100 times the normal latency.
    TimesOut,
    /// It does not respond, and the client gives up only after its last request.
    Hangs,
}

/// A balancer whose servers have the keys from 0, with a simulated clock.
struct Client {
    balancer: Balancer<u32>,
    rng: Pcg64Mcg,
    now: Duration,
    /// The requests in flight by their end and their number.
    endings: BTreeMap<(Duration, u64), (Ticket, Outcome)>,
    sent: u64,
}

impl Client {
    fn new(servers: u32, seed: u64) -> Self {
        let mut balancer = Balancer::new();
        for key in 0..servers {
            balancer.insert(key);
        }
        Self {
            balancer,
            rng: Pcg64Mcg::seed_from_u64(seed),
            now: Duration::ZERO,
            endings: BTreeMap::new(),
            sent: 0,
        }
    }

    fn pick(&mut self) -> (u32, Ticket) {
        let picked = self.balancer.pick(self.now, &mut self.rng);
        let (key, ticket) = picked.expect("there are servers");
        (*key, ticket)
    }

    /// Sets the clock, after finishing the requests that end until then.
    fn advance_to(&mut self, now: Duration) {
        while let Some(first) = self.endings.first_entry()
            && first.key().0 <= now
        {
            let ((end, _), (ticket, outcome)) = first.remove_entry();
            self.balancer.finish(ticket, end, outcome);
        }
        self.now = now;
    }

    /// Sends `count` requests per server, at a rate that keeps two in flight at each healthy one.
    /// Returns what each server got, as a multiple of an equal share.
    fn send(&mut self, count: u32, behavior_of: impl Fn(u32) -> Behavior) -> Vec<f64> {
        let servers = self.balancer.len() as u32;
        let mut shares = vec![0.0; servers as usize];
        let mut hung = Vec::new();
        for _ in 0..count * servers {
            self.advance_to(self.now + LATENCY / (2 * servers));
            self.sent += 1;
            let (key, ticket) = self.pick();
            shares[key as usize] += 1.0 / f64::from(count);
            let latency = LATENCY / 2 + LATENCY * (self.rng.next_u32() % 1_000) / 1_000;
            let (latency, outcome) = match behavior_of(key) {
                Behavior::Healthy => (latency, Outcome::Success),
                Behavior::Slow => (20 * latency, Outcome::Success),
                Behavior::FailsFast => (latency / 100, Outcome::Failure),
                Behavior::TimesOut => (100 * LATENCY, Outcome::Canceled),
                Behavior::Hangs => {
                    hung.push(ticket);
                    continue;
                }
            };
            let ending = (self.now + latency, self.sent);
            self.endings.insert(ending, (ticket, outcome));
        }
        for ticket in hung {
            self.balancer.finish(ticket, self.now, Outcome::Canceled);
        }
        shares
    }

    /// Asserts that healthy servers all get about the same share, after some time to adapt.
    fn assert_recovers(&mut self) {
        for _ in 1..MAX_RECOVERY_ROUNDS {
            if is_even(&self.send(ROUND, |_| Behavior::Healthy)) {
                return;
            }
        }
        assert_even(&self.send(ROUND, |_| Behavior::Healthy));
    }

    /// Asserts that server 0 gets few requests once it has `behavior`.
    fn assert_avoids(&mut self, behavior: Behavior) {
        let behavior_of = |key| {
            if key == 0 {
                behavior
            } else {
                Behavior::Healthy
            }
        };
        let share = self.send(ROUND, behavior_of)[0];
        assert!(share < 0.2, "{behavior:?}: {share}");
    }
}

/// Returns whether no server is starved or flooded. The balancer does not aim for more than that.
fn is_even(shares: &[f64]) -> bool {
    shares.iter().all(|share| (0.3..3.0).contains(share))
}

fn assert_even(shares: &[f64]) {
    assert!(is_even(shares), "{shares:.2?}");
}

/// A call to a balancer, or a change of its clock.
#[derive(Clone, Debug)]
enum Call {
    Insert(u32, f32),
    Remove(u32),
    /// A selection among the keys whose bits are set.
    Pick(u32),
    Finish(Index, Outcome),
    /// Finishes a ticket of a twin that got the same insertions and removals.
    FinishForeign(Outcome),
    Report(u32, LoadReport),
    ResponseLoad(Index, u32),
    Advance(Duration),
    SetClock(Duration),
}

fn any_duration() -> impl Strategy<Value = Duration> + Clone {
    prop_oneof![
        4 => (0..50_000_u64).prop_map(Duration::from_micros),
        1 => (any::<u64>(), 0..64).prop_map(|(bits, shift)| Duration::from_nanos(bits >> shift)),
        1 => select(vec![Duration::ZERO, Duration::from_nanos(1), HOUR, Duration::MAX]),
    ]
}

fn any_call() -> impl Strategy<Value = Call> {
    let outcome = select(&[Outcome::Success, Outcome::Failure, Outcome::Canceled][..]);
    let weight = prop_oneof![Just(1.0), 0.1..10_f32, proptest::num::f32::ANY];
    let count = || prop_oneof![0..10_u32, any::<u32>(), Just(u32::MAX)];
    let latency = prop_oneof![
        (0..100_u64).prop_map(Duration::from_millis),
        Just(Duration::MAX)
    ];
    let report = (count(), option::of(count()), latency).prop_map(|(active, limit, latency)| {
        LoadReport::new(active, limit).with_mean_latency(latency)
    });
    prop_oneof![
        2 => (0..KEYS, weight).prop_map(|(key, weight)| Call::Insert(key, weight)),
        1 => (0..KEYS).prop_map(Call::Remove),
        6 => prop_oneof![Just(u32::MAX), 0..1_u32 << KEYS].prop_map(Call::Pick),
        5 => (any::<Index>(), outcome.clone()).prop_map(|(index, outcome)| Call::Finish(index, outcome)),
        1 => outcome.prop_map(Call::FinishForeign),
        2 => (0..KEYS, report).prop_map(|(key, report)| Call::Report(key, report)),
        3 => (any::<Index>(), count()).prop_map(|(index, load)| Call::ResponseLoad(index, load)),
        3 => any_duration().prop_map(Call::Advance),
        1 => any_duration().prop_map(Call::SetClock),
    ]
}

/// Makes `calls` and compares each result with a model. Finishes all tickets at the end.
fn check_calls(calls: &[Call], uses_response_load: bool, seed: u64) -> Client {
    let mut client = Client::new(0, seed);
    client.balancer = client.balancer.with_response_load(uses_response_load);
    let mut twin = Client::new(0, seed);
    let mut in_flight = BTreeMap::<u32, u32>::new();
    // The key of a ticket is `None` once its server was removed.
    let mut tickets = Vec::<(Option<u32>, Ticket)>::new();
    let Client {
        balancer, rng, now, ..
    } = &mut client;

    for call in calls {
        match *call {
            Call::Insert(key, weight) => {
                let is_new = !in_flight.contains_key(&key);
                assert_eq!(balancer.insert_weighted(key, weight), is_new);
                in_flight.entry(key).or_default();
                twin.balancer.insert(key);
            }
            Call::Remove(key) => {
                assert_eq!(balancer.remove(&key), in_flight.remove(&key).is_some());
                for (server, _) in &mut tickets {
                    server.take_if(|server| *server == key);
                }
                twin.balancer.remove(&key);
            }
            Call::Pick(ready) => {
                let is_ready = |key: &u32| ready >> key & 1 == 1;
                let picked = balancer.pick_where(*now, rng, is_ready);
                assert_eq!(picked.is_some(), in_flight.keys().any(is_ready));
                if let Some((key, ticket)) = picked {
                    assert!(is_ready(key));
                    *in_flight.get_mut(key).expect("the server exists") += 1;
                    tickets.push((Some(*key), ticket));
                }
            }
            Call::Finish(index, outcome) if !tickets.is_empty() => {
                let (key, ticket) = tickets.swap_remove(index.index(tickets.len()));
                balancer.finish(ticket, *now, outcome);
                if let Some(key) = key {
                    *in_flight.get_mut(&key).expect("the server exists") -= 1;
                }
            }
            Call::FinishForeign(outcome) if !twin.balancer.is_empty() => {
                balancer.finish(twin.pick().1, *now, outcome);
            }
            Call::ResponseLoad(index, load) if !tickets.is_empty() => {
                let (_, ticket) = index.get_mut(&mut tickets);
                balancer.report_response_load(ticket, *now, load);
            }
            Call::Finish(..) | Call::FinishForeign(_) | Call::ResponseLoad(..) => {}
            Call::Report(key, report) => balancer.report(&key, *now, report),
            Call::Advance(step) => *now = now.saturating_add(step),
            Call::SetClock(time) => *now = time,
        }

        assert_eq!(balancer.len(), in_flight.len());
        assert_eq!(balancer.is_empty(), in_flight.is_empty());
        assert!(balancer.keys().eq(in_flight.keys()));
        for server in balancer.servers(*now) {
            assert_eq!(server.in_flight, in_flight[&server.key]);
            assert!((1.0..=100.0).contains(&server.penalty), "{server:?}");
        }
        for key in 0..KEYS {
            assert_eq!(balancer.in_flight(&key), in_flight.get(&key).copied());
        }
    }

    for (_, ticket) in tickets {
        balancer.finish(ticket, *now, Outcome::Success);
    }
    assert!(
        in_flight
            .keys()
            .all(|key| balancer.in_flight(key) == Some(0))
    );
    client
}

fn any_fault() -> impl Strategy<Value = Behavior> {
    select(&[Behavior::Slow, Behavior::FailsFast, Behavior::TimesOut][..])
}

proptest! {
    #![proptest_config(config(100))]

    #[test]
    fn any_order_of_calls_agrees_with_the_model(
        calls in collection::vec(any_call(), 0..200),
        uses_response_load: bool,
        seed: u64,
    ) {
        check_calls(&calls, uses_response_load, seed);
    }

    /// A single NaN or infinity in an estimate would stay forever, without any panic.
    #[test]
    fn no_history_does_lasting_damage(
        calls in collection::vec(any_call(), 0..100),
        fault in any_fault(),
        uses_response_load: bool,
        seed: u64,
    ) {
        let mut client = check_calls(&calls, uses_response_load, seed);
        // The last reports count until they expire, however absurd they are.
        client.balancer.pick_where(Duration::ZERO, &mut client.rng, |_| false);
        client.now = Duration::from_secs(61);
        for key in 0..KEYS {
            client.balancer.insert(key);
        }
        client.assert_recovers();
        client.assert_avoids(fault);
    }
}

proptest! {
    #![proptest_config(config(16))]

    #[test]
    fn a_bad_server_is_avoided_and_used_again_after_its_recovery(
        servers in 2..20_u32,
        fault in any_fault(),
        seed: u64,
    ) {
        let mut client = Client::new(servers, seed);
        client.assert_recovers();
        client.assert_avoids(fault);
        client.assert_recovers();
    }

    #[test]
    fn a_hung_server_is_avoided_even_without_a_timeout(
        servers in 2..20_u32,
        requests_before in select(&[0, 100][..]),
        seed: u64,
    ) {
        let mut client = Client::new(servers, seed);
        client.send(requests_before, |_| Behavior::Healthy);
        client.assert_avoids(Behavior::Hangs);
    }

    #[test]
    fn if_all_servers_are_bad_they_share_the_requests(
        servers in 1..20_u32,
        requests_before in select(&[0, 100][..]),
        fault in prop_oneof![3 => any_fault(), 1 => Just(Behavior::Hangs)],
        seed: u64,
    ) {
        let mut client = Client::new(servers, seed);
        client.send(requests_before, |_| Behavior::Healthy);
        assert_even(&client.send(ROUND, |_| fault));
        client.assert_recovers();
    }

    #[test]
    fn a_jump_of_the_clock_with_requests_in_flight_does_no_lasting_damage(
        to in prop_oneof![Just(Duration::ZERO), (0..u64::from(u32::MAX)).prop_map(Duration::from_secs)],
        fault in any_fault(),
        seed: u64,
    ) {
        let mut client = Client::new(8, seed);
        client.send(100, |_| Behavior::Healthy);
        client.now = to;
        for (ticket, outcome) in std::mem::take(&mut client.endings).into_values() {
            client.balancer.finish(ticket, to, outcome);
        }
        client.assert_recovers();
        client.assert_avoids(fault);
    }

    #[test]
    fn the_origin_of_the_clock_does_not_matter(origin_s in 0..u64::MAX / 2, seed: u64) {
        let [from_zero, from_origin] = [0, origin_s].map(|origin_s| {
            let mut client = Client::new(8, seed);
            client.now = Duration::from_secs(origin_s);
            client.send(100, |key| if key == 0 { Behavior::Slow } else { Behavior::Healthy })
        });
        assert_eq!(from_zero, from_origin);
    }

    #[test]
    fn the_only_ready_server_is_found(servers in 1..3_000_u32, ready: Index, seed: u64) {
        let Client { mut balancer, mut rng, now, .. } = Client::new(servers, seed);
        let ready = ready.index(servers as usize) as u32;
        for _ in 0..10 {
            let picked = balancer.pick_where(now, &mut rng, |key| *key == ready);
            let (key, ticket) = picked.expect("one is ready");
            assert_eq!(*key, ready);
            balancer.finish(ticket, now, Outcome::Failure);
        }
    }
}

#[test]
fn it_still_adapts_after_thirty_years() {
    let mut client = Client::new(8, 1);
    for _ in 0..30 * HOURS_PER_YEAR {
        client.now += HOUR;
        let (_, ticket) = client.pick();
        client.now += LATENCY;
        client.balancer.finish(ticket, client.now, Outcome::Success);
    }
    for fault in [Behavior::FailsFast, Behavior::Hangs, Behavior::Slow] {
        client.assert_recovers();
        client.assert_avoids(fault);
    }
}

/// The first response of a real client is often that of a health check.
#[test]
fn a_very_fast_first_response_does_not_build_queues() {
    // 32 clients keep 16 servers 85% busy. Each has 4 workers, and every other one half the speed.
    let measure_p99 = |first_latency| {
        let mut clients: Vec<Client> = (0..32).map(|seed| Client::new(16, seed)).collect();
        for client in &mut clients {
            let (_, ticket) = client.pick();
            client
                .balancer
                .finish(ticket, first_latency, Outcome::Success);
        }

        let mut free_at = [[Duration::ZERO; 4]; 16];
        let mut latencies = Vec::new();
        for number in 0..8_000 {
            let now = LATENCY + LATENCY * number * 100 / (85 * 48);
            let client = &mut clients[number as usize % 32];
            client.advance_to(now);
            let (key, ticket) = client.pick();
            let worker = free_at[key as usize].iter_mut().min().expect("workers");
            // A geometric distribution with the mean 2.
            let work = client.rng.next_u32().leading_zeros() + 1;
            *worker = now.max(*worker) + LATENCY * work * (1 + key % 2) / 2;
            let ending = (*worker, u64::from(number));
            client.endings.insert(ending, (ticket, Outcome::Success));
            latencies.push(worker.saturating_sub(now));
        }

        latencies.sort_unstable();
        latencies[latencies.len() * 99 / 100]
    };

    let usual = measure_p99(LATENCY);
    let after_check = measure_p99(LATENCY / 200);
    assert!(after_check < usual * 3 / 2, "{after_check:?}, {usual:?}");
}

/// Returns the p99 of 16 clients that keep 40 servers with one worker each 85% busy. The first
/// `reporting` servers put their load into their responses.
fn measure_p99_with_loads(reporting: u32, uses_response_load: bool) -> Duration {
    const SERVERS: u32 = 40;
    const CLIENTS: u32 = 16;

    let mut balancers = Vec::new();
    for _ in 0..CLIENTS {
        let balancer = Client::new(SERVERS, 0).balancer;
        balancers.push(balancer.with_response_load(uses_response_load));
    }
    let mut rng = Pcg64Mcg::seed_from_u64(1);
    let mut free_at = [Duration::ZERO; SERVERS as usize];
    let mut loads = [0; SERVERS as usize];
    let mut endings = BTreeMap::<(Duration, u32), (usize, u32, Ticket)>::new();
    let mut latencies = Vec::new();

    for number in 0..40_000 {
        let now = LATENCY * number * 100 / (85 * SERVERS);
        while let Some(first) = endings.first_entry()
            && first.key().0 <= now
        {
            let ((end, _), (client, key, mut ticket)) = first.remove_entry();
            loads[key as usize] -= 1;
            if key < reporting {
                balancers[client].report_response_load(&mut ticket, end, loads[key as usize]);
            }
            balancers[client].finish(ticket, end, Outcome::Success);
        }

        let client = (rng.next_u32() % CLIENTS) as usize;
        let (&key, ticket) = balancers[client].pick(now, &mut rng).expect("servers");
        // A geometric distribution with the mean 2.
        let work = rng.next_u32().leading_zeros() + 1;
        let end = now.max(free_at[key as usize]) + LATENCY * work / 2;
        free_at[key as usize] = end;
        loads[key as usize] += 1;
        endings.insert((end, number), (client, key, ticket));
        latencies.push(end.saturating_sub(now));
    }

    latencies.sort_unstable();
    latencies[latencies.len() * 99 / 100]
}

#[test]
fn the_load_in_responses_lowers_the_p99_and_a_missing_load_does_no_harm() {
    let default = measure_p99_with_loads(40, false);
    // If half of the servers report no load, the setting neither helps nor harms, within the noise of one run.
    for (reporting, max_percent) in [(40, 80), (39, 80), (20, 102), (0, 100)] {
        let p99 = measure_p99_with_loads(reporting, true);
        assert!(
            p99 <= default * max_percent / 100,
            "{reporting}: {p99:?}, {default:?}"
        );
    }
}

#[test]
fn memory_does_not_grow_with_churn() {
    const SERVERS: u32 = 100;
    let measure_peak = |replacements| {
        let churn = || {
            let mut client = Client::new(SERVERS, 1);
            for old in 0..replacements {
                client.now += LATENCY;
                let ((key, finished), (_, _lost)) = (client.pick(), client.pick());
                let Client { balancer, now, .. } = &mut client;
                balancer.insert(old + SERVERS);
                balancer.remove(&old);
                balancer.finish(finished, *now, Outcome::Success);
                for key in [key, old] {
                    balancer.report(&key, *now, LoadReport::default());
                }
            }
        };
        allocation_counter::measure(churn).bytes_max
    };
    let early = measure_peak(1_000);
    let late = measure_peak(100_000);
    assert!(early > 0 && late <= early + early / 10, "{early}, {late}");
}

#[test]
fn a_request_allocates_nothing() {
    let mut client = Client::new(100, 1);
    client.balancer = client.balancer.with_response_load(true);
    client.send(100, |_| Behavior::Healthy);
    let allocations = allocation_counter::measure(|| {
        for _ in 0..1_000 {
            let (key, mut ticket) = client.pick();
            client.now += LATENCY;
            let Client { balancer, now, .. } = &mut client;
            balancer.report_response_load(&mut ticket, *now, 0);
            balancer.finish(ticket, *now, Outcome::Success);
            balancer.report(&key, *now, LoadReport::default());
        }
    });
    assert_eq!(allocations.count_total, 0);
}
