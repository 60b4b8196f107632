//! The model of an application server that an import writes: its workers and its CPU.

use sim_core::settings::units::format_duration;
use sim_core::util::format::{format_rounded_duration, pluralize};
use sim_core::util::time::{MICROSECOND, Nanos};
use toml::Table;

/// The `concurrency` of a server whose only known limit is its CPU.
pub const UNLIMITED_WORKERS: u32 = 10_000;
/// The keys of a server group that [`ServerModel::settings`] can set.
pub const MODEL_KEYS: [&str; 4] = ["concurrency", "cores", "cpu_time", "discipline"];
/// The highest ratio of the CPU time of a request to its measured time. Up to this, the
/// excess is taken as the cost of accepting and logging requests, and added to the service time.
/// Beyond it, something other than requests keeps the CPU busy.
const MAX_CPU_SCALE: f64 = 4.0 / 3.0;
/// Why a CPU fails [`Cpu::is_plausible`].
pub const IMPLAUSIBLE_CPU: &str = "each request would use more CPU time than it takes";
/// The factor by which a service time may be raised so that its request can use all cores. It
/// covers the noise in the measurements of a CPU-bound server.
pub const MAX_STRETCH: f64 = 1.05;

/// What the user, the configuration or the metrics say about one server. Each value is an upper
/// bound on the capacity.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct StatedLimits {
    /// The number of workers or threads.
    pub workers: Option<u32>,
    /// The CPU limit, in cores.
    pub cores: Option<f64>,
    /// The time between two responses of a server whose CPU is saturated: the CPU time per request
    /// divided by the cores. It equals the utilization divided by the request rate of one server.
    pub cpu_interval_ns: Option<f64>,
}

impl StatedLimits {
    /// Returns the CPU of a server whose requests take `service_ns` without waiting, or `None` if
    /// its utilization is unknown.
    ///
    /// Without a CPU limit it has one core. The capacity is the same with any number of cores, and
    /// one core has the most queueing. Cores that the requests cannot keep busy are left out.
    pub fn cpu(&self, service_ns: f64) -> Option<Cpu> {
        let interval_ns = self.cpu_interval_ns?;
        let workers = self.workers.map_or(f64::INFINITY, f64::from);
        let usable = (MAX_STRETCH * service_ns / interval_ns).min(workers);
        let stated = self.cores.unwrap_or(1.0);
        let cores = if stated <= usable.max(1.0) {
            stated
        } else {
            usable.floor().max(1.0)
        };
        Some(Cpu::new(cores, interval_ns, service_ns))
    }
}

/// The CPU of a server.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Cpu {
    /// The number of cores. A CPU limit can be a fraction.
    pub cores: f64,
    /// The mean CPU time per request.
    pub time_ns: f64,
    /// The fraction of its service time for which a request needs a core, at most 1.
    pub share: f64,
    /// The factor that is applied to a time once the wait for a core has been removed. It is below 1
    /// if a CPU limit throttles requests, and above 1 if the time is less than the CPU time.
    pub scale: f64,
}

impl Cpu {
    /// Creates a CPU that completes a request every `interval_ns` when it is saturated.
    pub fn new(cores: f64, interval_ns: f64, service_ns: f64) -> Self {
        let time_ns = cores * interval_ns;
        let share = time_ns / service_ns;
        Self {
            cores,
            time_ns,
            share: share.min(1.0),
            scale: share.max(1.0),
        }
    }

    /// Returns the number of requests that can use the CPU at the same time.
    pub fn whole_cores(self) -> u32 {
        self.cores.ceil() as u32
    }

    /// Returns the time between two responses when the CPU is saturated.
    pub fn interval_ns(self) -> f64 {
        self.time_ns / self.cores
    }

    /// Returns whether the requests are long enough to explain the CPU time.
    pub fn is_plausible(self) -> bool {
        self.scale <= MAX_CPU_SCALE
    }
}

/// How the time that a request waited is removed from its logged time.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub enum Waiting {
    /// The timestamps show which other requests were at the server.
    #[default]
    FromTimestamps,
    /// Only the mean wait is known, from queueing theory.
    Estimated {
        /// The service time divided by the logged time.
        service_fraction: f64,
    },
}

/// How a server processes requests. The default has no limit.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct ServerModel {
    /// The number of workers, or `None` if no limit is known.
    pub workers: Option<u32>,
    /// The CPU, or `None` if its utilization is unknown.
    pub cpu: Option<Cpu>,
    /// Whether all requests share the workers instead of queueing for them. Never with a `cpu`.
    pub is_shared: bool,
    /// How service times follow from logged times.
    pub waiting: Waiting,
}

impl ServerModel {
    /// Returns a server whose only limit is a number of workers with a FIFO queue.
    pub fn fifo(workers: u32) -> Self {
        Self {
            workers: Some(workers),
            ..Self::default()
        }
    }

    /// Returns a server on which all requests share `slots` equally.
    pub fn shared(slots: u32) -> Self {
        Self {
            is_shared: true,
            ..Self::fifo(slots)
        }
    }

    /// Returns the number of workers if requests queue for them in order of arrival.
    pub fn queueing_workers(self) -> Option<u32> {
        self.workers.filter(|_| !self.is_shared)
    }

    /// Returns the keys of a server group with a mean service time of `mean_service_ns`.
    pub fn settings(self, mean_service_ns: f64) -> Table {
        let mut group = Table::new();
        let workers = self.workers.unwrap_or(UNLIMITED_WORKERS);
        group.insert("concurrency".to_owned(), workers.into());
        if let Some(cpu) = self.cpu {
            let cores = if cpu.cores.fract() == 0.0 {
                toml::Value::from(cpu.whole_cores())
            } else {
                cpu.cores.into()
            };
            group.insert("cores".to_owned(), cores);
            let time_ns = cpu.time_ns.min(mean_service_ns);
            // Rounded down, because it must not exceed the service time.
            let unit_ns = if time_ns < 1e5 { 1 } else { MICROSECOND };
            let time_ns = (time_ns.round() as Nanos / unit_ns).max(1) * unit_ns;
            group.insert("cpu_time".to_owned(), format_duration(time_ns).into());
        }
        if self.is_shared {
            group.insert("discipline".to_owned(), "processor_sharing".into());
        }
        group
    }

    /// Describes each limit and its utilization, for a server that receives a request every
    /// `arrival_interval_ns` and needs `mean_service_ns` for it.
    pub fn describe(self, arrival_interval_ns: f64, mean_service_ns: f64) -> String {
        let percent = |busy_ns: f64| match 100.0 * busy_ns / arrival_interval_ns {
            ..1.0 => "under 1%".to_owned(),
            percent => format!("{percent:.0}%"),
        };
        let workers = self.workers.map(|workers| {
            let shared = if self.is_shared {
                ", processor sharing"
            } else {
                ""
            };
            let utilization = percent(mean_service_ns / f64::from(workers));
            format!("a concurrency of {workers} ({utilization} utilization{shared})")
        });
        let workers = workers.unwrap_or_else(|| "no known worker limit".to_owned());
        let Some(cpu) = self.cpu else {
            return workers;
        };
        let cores = if cpu.cores.fract() == 0.0 {
            pluralize(cpu.whole_cores().into(), "core")
        } else {
            format!("{} cores", cpu.cores)
        };
        format!(
            "{cores} ({} utilization, {} of CPU time per request) and {workers}",
            percent(cpu.interval_ns()),
            format_rounded_duration(cpu.time_ns)
        )
    }
}
