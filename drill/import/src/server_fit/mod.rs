//! Finds the server model that agrees with the stated limits and with the logged requests.
//!
//! A stated limit is an upper bound on the capacity. The logs replace it only with a tighter limit
//! that has passed the tests in [`observed`].

mod comparison;
mod diagnostics;
pub mod means;
mod observed;

use sim_core::util::time::{Nanos, SECOND};

use self::comparison::Comparison;
use self::means::MeanLoad;
use self::observed::Overtaking;
use crate::server_count::ServerCounter;
use crate::server_model::{Cpu, MAX_STRETCH, ServerModel, StatedLimits};
use crate::service_time::{ServiceTime, Span, service_times};

/// How much tighter than the stated CPU a limit in the logs must be to count as another limit. An
/// event loop near saturation looks like a worker pool with about the capacity of its CPU.
const MIN_TIGHTER_RATIO: f64 = 1.15;
/// The largest fraction of requests that may end before a stated worker was free for them. Some do,
/// because a logged time includes more than the work, and because timestamps are rounded.
const MAX_IMPOSSIBLE_FRACTION: f64 = 0.1;
/// The core counts that are tried, in this order, if the spans rule out a single core.
const CORE_COUNTS: [f64; 6] = [2.0, 4.0, 8.0, 16.0, 32.0, 64.0];
/// The steps of the search for the CPU share. Each halves the error of its logarithm.
const SHARE_STEPS: u32 = 7;

/// The server model that best explains a set of spans.
#[derive(Clone, Copy, Debug)]
pub struct ServerFit {
    /// The model. It has no limit if none was stated and the spans show none.
    pub model: ServerModel,
    /// The highest number of requests at one server.
    pub peak: u32,
    /// The limit that the spans show, whether or not the model has it.
    observed: Option<ServerModel>,
    /// Compares the requests that found all workers busy with the others.
    queued: Option<Comparison>,
    /// Compares the requests that found more than the median number of others with the rest.
    crowded: Option<Comparison>,
}

/// The stated number of workers cannot have produced the measured times.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct ImpossibleConcurrency {
    /// The stated number.
    pub workers: u32,
    /// The mean number of requests at one server.
    pub in_flight: f64,
    /// The number that the logs show, if they show one.
    pub observed: Option<u32>,
}

/// Fits a server model to `spans`, whose timestamps have a resolution of `resolution_ns`.
///
/// # Errors
///
/// Fails if the stated workers would leave many requests no service time.
pub fn fit_servers(
    spans: &[Span],
    resolution_ns: Nanos,
    stated: StatedLimits,
) -> Result<ServerFit, ImpossibleConcurrency> {
    let mut spans = sort_accepted(spans);
    let servers = ServerCounter::count_in(&spans);
    spans.sort_by_key(|span| span.server);
    // With whole seconds, the order within a second is random and says nothing about queueing.
    if resolution_ns >= SECOND || spans.is_empty() {
        return fit_without_order(&spans, servers, stated);
    }
    let overtaking = Overtaking::measure(&spans, resolution_ns);
    let observed = observed::find_limit(&spans, &overtaking);
    let is_any_stated = stated.workers.is_some() || stated.cpu_interval_ns.is_some();
    let tighter = observed.filter(|limit| {
        if is_any_stated {
            is_tighter(&spans, *limit, stated)
        } else {
            is_only_limit(&spans, *limit)
        }
    });
    let model = match (tighter, stated.cpu_interval_ns) {
        (Some(limit), None) => limit,
        // Shared slots are another description of the CPU, and a measured utilization is better.
        (Some(limit), Some(_)) if limit.is_shared => {
            let with_cpu = add_cpu(&spans, servers, stated);
            let crowded = Comparison::of_crowds(&service_times(&spans, with_cpu));
            let is_refuted = crowded.is_some_and(Comparison::is_clearly_longer);
            if is_refuted { limit } else { with_cpu }
        }
        (None, None) => stated.workers.map_or_else(ServerModel::default, |workers| {
            choose_discipline(&spans, workers)
        }),
        (_, Some(_)) => {
            let workers = tighter.and_then(|limit| limit.workers).or(stated.workers);
            add_cpu(&spans, servers, StatedLimits { workers, ..stated })
        }
    };
    let times = service_times(&spans, model);
    // A request can time out while it waits for a worker.
    let successes = times.iter().filter(|time| time.span.is_success);
    let impossible = successes.filter(|time| time.is_impossible).count();
    if let Some(workers) = stated.workers
        && impossible as f64 > MAX_IMPOSSIBLE_FRACTION * times.len() as f64
        && impossible >= comparison::MIN_GROUP_SIZE
    {
        return Err(ImpossibleConcurrency {
            workers,
            in_flight: MeanLoad::of_spans(&spans, servers).in_flight,
            observed: observed.and_then(|limit| limit.workers),
        });
    }
    Ok(ServerFit {
        model,
        peak: overtaking.peak,
        observed,
        queued: (model.workers).and_then(|workers| Comparison::of_service(&times, workers)),
        crowded: Comparison::of_crowds(&times),
    })
}

/// Works like [`fit_servers`] for spans that do not show which requests were at the same server at
/// the same time. They come from `servers` servers.
///
/// # Errors
///
/// Fails if the stated workers would leave the requests hardly any service time.
pub fn fit_without_order(
    spans: &[Span],
    servers: usize,
    stated: StatedLimits,
) -> Result<ServerFit, ImpossibleConcurrency> {
    let spans = sort_accepted(spans);
    let times = service_times(&spans, ServerModel::default());
    let (model, _) = MeanLoad::of_spans(&spans, servers).fit(stated)?;
    let present = times.iter().map(|time| time.present).max();
    Ok(ServerFit {
        model,
        peak: (present.unwrap_or(0) + 1).min(observed::MAX_SLOTS as u32),
        observed: None,
        queued: None,
        crowded: None,
    })
}

/// Returns `spans` in the order of their start, without the rejected ones, which took no worker.
fn sort_accepted(spans: &[Span]) -> Vec<Span> {
    let successes = || spans.iter().filter(|span| span.is_success);
    let sum_ns: f64 = successes().map(|span| span.duration_ns() as f64).sum();
    let mean_ns = sum_ns / successes().count().max(1) as f64;
    let mut accepted = spans.to_vec();
    accepted.retain(|span| !span.is_rejected(mean_ns));
    accepted.sort_unstable();
    accepted
}

fn mean_service_ns(times: &[ServiceTime]) -> f64 {
    let sum_ns: f64 = times.iter().map(|time| time.service_ns as f64).sum();
    sum_ns / times.len().max(1) as f64
}

/// Returns whether `limit`, which the spans show, allows less traffic than all stated limits.
fn is_tighter(spans: &[Span], limit: ServerModel, stated: StatedLimits) -> bool {
    let slots = limit.workers.unwrap_or(u32::MAX);
    let interval_ns = || mean_service_ns(&service_times(spans, limit)) / f64::from(slots);
    stated.workers.is_none_or(|workers| slots < workers)
        && (stated.cpu_interval_ns).is_none_or(|cpu_ns| interval_ns() > MIN_TIGHTER_RATIO * cpu_ns)
}

/// Returns whether `limit`, which the spans show, leaves no sign of another one. Workers say
/// nothing about the capacity if their requests also slow each other down, as in an event loop.
fn is_only_limit(spans: &[Span], limit: ServerModel) -> bool {
    let Some(workers) = limit.queueing_workers() else {
        return true;
    };
    let mut times = service_times(spans, limit);
    times.retain(|time| time.present < workers);
    !Comparison::of_crowds(&times).is_some_and(Comparison::is_noticeably_longer)
}

/// Returns FIFO with the stated `workers`, unless processor sharing explains the spans better.
fn choose_discipline(spans: &[Span], workers: u32) -> ServerModel {
    let (fifo, shared) = (ServerModel::fifo(workers), ServerModel::shared(workers));
    let compare = |model| Comparison::of_service(&service_times(spans, model), workers);
    let (Some(as_fifo), Some(as_shared)) = (compare(fifo), compare(shared)) else {
        return fifo;
    };
    // The number was not fitted to the comparison, so passing it is evidence enough.
    let is_shared = as_shared.is_equal()
        && as_shared.error() < as_fifo.error()
        && (!as_fifo.is_equal() || observed::sharing_explains_delays(spans, workers));
    if is_shared { shared } else { fifo }
}

/// Returns the model with the stated workers and CPU, for spans from `servers` servers.
///
/// Without a CPU limit, it has the fewest cores that the spans do not rule out.
fn add_cpu(spans: &[Span], servers: usize, stated: StatedLimits) -> ServerModel {
    let workers_only = ServerModel {
        workers: stated.workers,
        ..ServerModel::default()
    };
    let held_ns = mean_service_ns(&service_times(spans, workers_only));
    let load = MeanLoad::of_spans(spans, servers);
    let with_cores = |cores: Option<f64>| {
        let cpu = StatedLimits { cores, ..stated }.cpu(held_ns);
        let cpu = cpu.map(|cpu| solve_share(spans, workers_only, cpu, load.throttling_ns(cpu)));
        ServerModel {
            cpu,
            ..workers_only
        }
    };
    let mut model = with_cores(stated.cores);
    // Without its waiting, a request can be too short to keep all cores of the limit busy.
    if let Some(cpu) = (model.cpu).filter(|cpu| cpu.scale > MAX_STRETCH && cpu.cores > 1.0) {
        return with_cores(Some((cpu.cores / cpu.scale).floor().max(1.0)));
    }
    for cores in CORE_COUNTS.into_iter().filter(|_| stated.cores.is_none()) {
        let crowded = Comparison::of_crowds(&service_times(spans, model));
        // Too few cores remove more waiting on a busy server than there was.
        if !crowded.is_some_and(Comparison::is_noticeably_shorter) {
            break;
        }
        let next = with_cores(Some(cores));
        if !(next.cpu).is_some_and(|cpu| cpu.cores >= cores && cpu.scale <= MAX_STRETCH) {
            break;
        }
        model = next;
    }
    model
}

/// Returns `cpu` with the share that agrees with the service times that it implies. A higher share
/// implies more waiting, and therefore shorter service times. A CPU limit delays each request by
/// another `throttling_ns` on average.
fn solve_share(spans: &[Span], workers_only: ServerModel, cpu: Cpu, throttling_ns: f64) -> Cpu {
    let with_share = |share| {
        let cpu = Some(Cpu {
            share,
            scale: 1.0,
            ..cpu
        });
        let model = ServerModel {
            cpu,
            ..workers_only
        };
        mean_service_ns(&service_times(spans, model))
    };
    let (mut low, mut high) = (cpu.share, 1.0_f64);
    for _ in 0..SHARE_STEPS {
        let middle = (low * high).sqrt();
        if middle * (with_share(middle) - throttling_ns) < cpu.time_ns {
            low = middle;
        } else {
            high = middle;
        }
    }
    let unthrottled_ns = with_share(high);
    let service_ns = (unthrottled_ns - throttling_ns).max(cpu.time_ns);
    Cpu {
        share: high,
        scale: service_ns / unthrottled_ns,
        ..cpu
    }
}

#[cfg(test)]
mod tests;
