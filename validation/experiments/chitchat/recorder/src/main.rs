//! Runs clusters of the library `chitchat`, and writes one CSV row per run to the file in its argument.
//!
//! The members use the library's in-memory transport, which has no delay, and tokio's paused clock,
//! so other processes cannot affect a result. The library seeds its random numbers from the
//! operating system, so no two recordings are equal.
//!
//! A run has three phases: the members join, they gossip undisturbed, and a tenth of them stop.
//! The `updates` are the values that the members set in the second phase, and `convergence_ms_*` is the time
//! until all members hold such a value or a newer one. `peer_bytes_per_s` includes headers and lost packets.
//! `detection_ms_mean` is the mean over all pairs of a running and a stopped member.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write;
use std::net::SocketAddr;
use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;
use std::{env, fs};

use anyhow::{Context, Result, ensure};
use chitchat::transport::{ChannelTransport, Transport, TransportExt};
use chitchat::{
    ChitchatConfig, ChitchatHandle, ChitchatId, FailureDetectorConfig, ProtocolVersion,
    spawn_chitchat,
};
use rand::seq::SliceRandom;
use tokio::time::{Instant, interval_at, sleep, sleep_until};

const CLUSTER_SIZES: [u16; 3] = [10, 40, 100];
const LOSS_RATES: [f64; 3] = [0.0, 0.25, 0.5];
/// The number of members that stop, over all runs of one size and loss rate.
const STOPS: u16 = 40;
/// One in this many members stops in a run. With one per run, 100 members would take too long.
const MEMBERS_PER_STOP: u16 = 10;

/// The time between gossip rounds, as in chitchat's `tests/perf_test.rs`, and between the updates
/// of a member.
const INTERVAL: Duration = Duration::from_millis(300);
/// The time for all members to find each other. A run fails if it is too short.
const WARMUP: Duration = Duration::from_secs(10);
/// The time in which updates, bytes and false failures are measured.
const WINDOW: Duration = Duration::from_secs(20);
/// A run fails if an update or a stop takes longer than this to reach all members.
const TIMEOUT: Duration = Duration::from_secs(30);

/// The key that each member updates. Its value counts the updates.
const KEY: &str = "load";
/// Member `n` has the port `FIRST_PORT + n`. No socket is opened.
const FIRST_PORT: u16 = 10_000;
/// The IPv4 and UDP headers, which lbsim counts too.
const PACKET_HEADER_BYTES: u64 = 28;

const HEADER: &str = "members,loss,updates,convergence_ms_p50,convergence_ms_p99,\
                      peer_bytes_per_s,false_failures_total,stopped,detection_ms_mean\n";

/// One new value of a member's key.
struct Update {
    set_at: Instant,
    /// The number of other members that hold neither this value nor a newer one.
    unaware: u16,
    /// The time until the last member held it.
    convergence: Option<Duration>,
}

/// A failure detector's removal of a member from its live set.
struct Removal {
    at: Instant,
    observer: u16,
    member: u16,
}

/// What the members of one run have done.
#[derive(Default)]
struct Events {
    /// The updates of each member, in order.
    updates: BTreeMap<u16, Vec<Update>>,
    /// In order of time.
    removals: Vec<Removal>,
}

/// The [`Events`] that the tasks of a run share.
#[derive(Clone, Default)]
struct Log(Arc<Mutex<Events>>);

impl Log {
    fn lock(&self) -> MutexGuard<'_, Events> {
        self.0.lock().expect("no task has panicked")
    }
}

impl Events {
    /// Returns the sorted convergence times of the updates that were set in `window`, or `None` if
    /// one has not reached all members yet.
    fn convergence_times(&self, window: &Range<Instant>) -> Option<Vec<Duration>> {
        let mut times = Vec::new();
        for update in self.updates.values().flatten() {
            if window.contains(&update.set_at) {
                times.push(update.convergence?);
            }
        }
        times.sort();
        Some(times)
    }

    /// Returns the time from `stopped_at` until the first removal, for each pair of an observer and
    /// one of the `stopped` members.
    fn detection_times(&self, stopped: &Range<u16>, stopped_at: Instant) -> Vec<Duration> {
        let mut times = BTreeMap::new();
        for removal in &self.removals {
            if removal.at > stopped_at && stopped.contains(&removal.member) {
                let pair = (removal.observer, removal.member);
                times.entry(pair).or_insert(removal.at - stopped_at);
            }
        }
        times.into_values().collect()
    }
}

fn address(member: u16) -> SocketAddr {
    ([127, 0, 0, 1], FIRST_PORT + member).into()
}

fn member_number(id: &ChitchatId) -> u16 {
    id.gossip_advertise_addr.port() - FIRST_PORT
}

fn random_phase() -> Duration {
    INTERVAL.mul_f64(rand::random())
}

/// Starts a member with the configuration of chitchat's `tests/perf_test.rs`.
async fn start_member(member: u16, transport: &dyn Transport) -> Result<ChitchatHandle> {
    let config = ChitchatConfig {
        chitchat_id: ChitchatId::new(format!("node_{member}"), 0, address(member)),
        cluster_id: "default-cluster".to_owned(),
        gossip_interval: INTERVAL,
        listen_addr: address(member),
        seed_nodes: vec![address(0).to_string()],
        failure_detector_config: FailureDetectorConfig {
            initial_interval: INTERVAL,
            ..FailureDetectorConfig::default()
        },
        marked_for_deletion_grace_period: Duration::from_secs(10_000),
        catchup_callback: None,
        extra_liveness_predicate: None,
        protocol_version: ProtocolVersion::V0,
    };
    spawn_chitchat(config, Vec::new(), transport).await
}

/// Sets a new value of the member's key in every interval, as a server reports its load.
fn send_updates(handle: &ChitchatHandle, members: u16, log: Log) {
    let member = member_number(handle.chitchat_id());
    let chitchat = handle.chitchat();
    let mut timer = interval_at(Instant::now() + random_phase(), INTERVAL);
    tokio::spawn(async move {
        for count in 1..=usize::MAX {
            timer.tick().await;
            log.lock().updates.entry(member).or_default().push(Update {
                set_at: Instant::now(),
                unaware: members - 1,
                convergence: None,
            });
            chitchat.lock().await.self_node_state().set(KEY, count);
        }
    });
}

/// Logs the updates of other members when they arrive at this one.
async fn log_arrivals(handle: &ChitchatHandle, members: u16, log: Log) {
    let observer = member_number(handle.chitchat_id());
    // For each member, the number of its updates that the observer knows.
    let counts = Mutex::new(vec![0; members.into()]);
    let chitchat = handle.chitchat();
    let listener = chitchat.lock().await.subscribe_event(KEY, move |event| {
        let member = member_number(event.node);
        if member == observer {
            return;
        }

        let count: usize = event.value.parse().expect("a count");
        let previous = &mut counts.lock().expect("one thread")[usize::from(member)];
        let mut events = log.lock();
        let updates = events.updates.get_mut(&member).expect("a logged update");
        // A value also stands for the older ones that never arrived.
        for update in &mut updates[*previous..count] {
            update.unaware -= 1;
            if update.unaware == 0 {
                update.convergence = Some(update.set_at.elapsed());
            }
        }
        *previous = count;
    });
    listener.forever();
}

/// Logs each member that leaves the live set of this one.
async fn log_removals(handle: &ChitchatHandle, log: Log) {
    let observer = member_number(handle.chitchat_id());
    let mut watcher = handle.chitchat().lock().await.live_nodes_watcher();
    tokio::spawn(async move {
        let mut previous = BTreeSet::new();
        while watcher.changed().await.is_ok() {
            let live: BTreeSet<u16> = watcher.borrow().keys().map(member_number).collect();
            for &member in previous.difference(&live) {
                log.lock().removals.push(Removal {
                    at: Instant::now(),
                    observer,
                    member,
                });
            }
            previous = live;
        }
    });
}

/// Starts all members within one interval, so that each has its own phase, and lets them join.
/// Returns their handles in the order of their numbers.
async fn start_cluster(
    members: u16,
    transport: &dyn Transport,
    log: &Log,
) -> Result<Vec<ChitchatHandle>> {
    let start = Instant::now();
    let mut phases: Vec<Duration> = (0..members).map(|_| random_phase()).collect();
    phases.sort();
    // In the order of their numbers, the members that stop later would have adjacent phases.
    let mut order: Vec<u16> = (0..members).collect();
    order.shuffle(&mut rand::rng());

    let mut handles = Vec::new();
    for (member, phase) in order.into_iter().zip(phases) {
        sleep_until(start + phase).await;
        let handle = start_member(member, transport).await?;
        log_arrivals(&handle, members, log.clone()).await;
        log_removals(&handle, log.clone()).await;
        send_updates(&handle, members, log.clone());
        handles.push(handle);
    }
    handles.sort_by_key(|handle| member_number(handle.chitchat_id()));

    sleep_until(start + WARMUP).await;
    for handle in &handles {
        let known = handle
            .with_chitchat(|chitchat| chitchat.node_states().len())
            .await;
        ensure!(known == handles.len(), "the warm-up is too short");
    }
    Ok(handles)
}

/// Stops the last members without notice, and waits until no other member regards them as live.
async fn stop_members(handles: &[ChitchatHandle], stopped: &Range<u16>) -> Result<()> {
    let start = Instant::now();
    let (running, stopping) = handles.split_at(stopped.start.into());
    stopping.iter().for_each(ChitchatHandle::abort);
    let is_stopped = |id: &ChitchatId| stopped.contains(&member_number(id));
    for handle in running {
        while handle
            .with_chitchat(|chitchat| chitchat.live_nodes().any(is_stopped))
            .await
        {
            ensure!(start.elapsed() < TIMEOUT, "a stop was not detected");
            sleep(INTERVAL).await;
        }
    }
    Ok(())
}

/// Returns the bytes of the packets that were not lost, with their headers.
fn delivered_bytes(channels: &ChannelTransport) -> u64 {
    let statistics = channels.statistics();
    statistics.num_bytes_total + PACKET_HEADER_BYTES * statistics.num_messages_total
}

fn percentile_ms(sorted: &[Duration], percent: usize) -> u128 {
    sorted[(sorted.len() * percent).div_ceil(100) - 1].as_millis()
}

/// Waits until all members hold the updates that were set in `window`, and returns their sorted
/// convergence times.
async fn wait_for_convergence(log: &Log, window: &Range<Instant>) -> Result<Vec<Duration>> {
    loop {
        if let Some(times) = log.lock().convergence_times(window) {
            return Ok(times);
        }
        ensure!(
            window.end.elapsed() < TIMEOUT,
            "an update was not delivered"
        );
        sleep(INTERVAL).await;
    }
}

/// Runs one cluster, and returns its row. The runtime ends with the run, and all tasks with it.
#[tokio::main(flavor = "current_thread", start_paused = true)]
async fn record_run(members: u16, loss: f64) -> Result<String> {
    let log = Log::default();
    let channels = ChannelTransport::default();
    let transport = channels.clone().drop_message(loss);
    let handles = start_cluster(members, &*transport, &log).await?;

    let window = Instant::now()..Instant::now() + WINDOW;
    let bytes_before = delivered_bytes(&channels);
    sleep_until(window.end).await;
    let bytes = u32::try_from(delivered_bytes(&channels) - bytes_before)?;
    // The transport does not count lost packets. Their size does not affect their loss.
    let bytes_per_s = f64::from(bytes) / (1.0 - loss) / WINDOW.as_secs_f64();

    // No member has stopped yet, so every removal in the window is a mistake.
    let is_false = |removal: &&Removal| window.contains(&removal.at);
    let false_failures = log.lock().removals.iter().filter(is_false).count();
    let convergence = wait_for_convergence(&log, &window).await?;

    // Otherwise the stop would always come at the same point of a member's round.
    sleep(random_phase()).await;
    let survivors = members - members / MEMBERS_PER_STOP;
    let stopped = survivors..members;
    let stopped_at = Instant::now();
    stop_members(&handles, &stopped).await?;
    let detection = log.lock().detection_times(&stopped, stopped_at);
    let detection_mean = detection.iter().sum::<Duration>() / u32::try_from(detection.len())?;

    Ok(format!(
        "{members},{loss},{},{},{},{bytes_per_s:.0},{false_failures},{},{}",
        convergence.len(),
        percentile_ms(&convergence, 50),
        percentile_ms(&convergence, 99),
        stopped.len(),
        detection_mean.as_millis(),
    ))
}

fn main() -> Result<()> {
    let path = env::args()
        .nth(1)
        .context("usage: chitchat-recorder FILE")?;
    let mut csv = HEADER.to_owned();
    eprint!("{HEADER}");
    for members in CLUSTER_SIZES {
        for loss in LOSS_RATES {
            for _ in 0..STOPS / (members / MEMBERS_PER_STOP) {
                let row = record_run(members, loss)?;
                eprintln!("{row}");
                writeln!(csv, "{row}")?;
            }
        }
    }
    fs::write(&path, csv).with_context(|| format!("cannot write {path}"))
}
