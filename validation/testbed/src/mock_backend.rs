//! The state of one emulated server. Like a simulated one, it has slots, cores, a queue and
//! faults. A job occupies a core without computing anything.

use std::collections::VecDeque;

use sim_core::config::fault_schedule::{CrashMode, ServerChange};
use sim_core::config::{BadResponse, ErrorClass, Slowdown};
use sim_core::engine::load_generator::{Work, WorkFormat};
use sim_core::model::cpu::{Cpu, CpuAction, SliceEnd};
use sim_core::params::{GroupParams, RunParams};
use sim_core::util::ids::ServerId;
use sim_core::util::rng::{Purpose, SimRng, uniform_below};
use sim_core::util::time::Nanos;

use crate::poller::Token;

/// The range of the random integers that are compared with an error rate.
const RANDOM_RANGE: u32 = 1 << 30;

/// Work that a proxy sends to a server.
#[derive(Clone, Copy, Debug)]
pub enum Job {
    /// A health check. It queues like a request but takes no time.
    Check,
    /// A request with its work, from which the service time is computed.
    Request(Work),
    /// A request that every server responds to in this way.
    BadRequest(BadResponse),
}

/// What a server does when a job arrives.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Admission {
    /// The job waits for a slot. If the server is down, it never gets one.
    Accepted,
    /// The job fails immediately with an error of this class.
    Failed(ErrorClass),
    /// The queue is full, so the server rejects the job without processing it.
    Full,
}

impl Admission {
    /// Returns the HTTP status of the immediate response, if there is one.
    pub const fn status(self) -> Option<u16> {
        match self {
            Self::Accepted => None,
            Self::Failed(ErrorClass::Application) => Some(500),
            Self::Failed(_) | Self::Full => Some(503),
        }
    }
}

/// What follows when a job has run for the scheduled time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Progress {
    /// The job waits for another time slice, or a crash has dropped it.
    NoResponse,
    /// The job has done its CPU part, and needs this much more time without a core.
    Waits(Nanos),
    /// The job has left its slot and gets its response.
    Done,
}

/// The immediate errors of a `fail_fast` fault.
#[derive(Clone, Copy)]
struct Errors {
    /// The fraction of jobs that fail.
    share: f64,
    passes_checks: bool,
    class: ErrorClass,
}

/// An emulated server, without its sockets.
pub struct MockBackend<'a> {
    group: &'a GroupParams,
    work_format: WorkFormat,
    /// Increases with each crash and recovery. Connections of an earlier generation get no
    /// response.
    pub generation: u32,
    /// How the server has crashed, if it is down.
    pub down: Option<CrashMode>,
    slots: u32,
    slow: Option<Slowdown>,
    errors: Option<Errors>,
    /// When the latest pause ends. No job makes progress until then.
    pub resumes_ns: Nanos,
    /// Whether the server is shutting down, during which it fails health checks.
    is_stopping: bool,
    busy: u32,
    waiting: VecDeque<(Token, Job)>,
    cpu: Option<Cpu<Token>>,
    /// The latest time that the server has seen. A late timer has a time in the past, but the
    /// clock of the CPU must not go backward.
    clock_ns: Nanos,
    rng: SimRng,
}

impl<'a> MockBackend<'a> {
    /// Creates a healthy, idle server.
    pub fn new(params: &RunParams, group: &'a GroupParams, id: ServerId) -> Self {
        Self {
            group,
            work_format: params.work_format,
            generation: 0,
            down: None,
            slots: group.concurrency,
            slow: None,
            errors: None,
            resumes_ns: 0,
            is_stopping: false,
            busy: 0,
            waiting: VecDeque::new(),
            cpu: group
                .behavior
                .as_ref()
                .and_then(|behavior| behavior.cpu)
                .map(|cpu| Cpu::new(cpu, params.window())),
            clock_ns: 0,
            rng: params.server_stream(Purpose::ServerFault, id),
        }
    }

    /// Applies a fault or a recovery.
    pub fn change(&mut self, change: ServerChange) {
        match change {
            ServerChange::Crash(end) => self.reset(Some(end)),
            ServerChange::Kill => self.reset(Some(CrashMode::Exit)),
            ServerChange::Recover | ServerChange::Open | ServerChange::Join => self.reset(None),
            ServerChange::Slow(slowdown) => self.slow = Some(slowdown),
            ServerChange::EndSlow => self.slow = None,
            ServerChange::FailFast {
                share,
                after_service,
                passes_checks,
                error,
            } => {
                assert!(!after_service, "emulated servers can only fail on arrival");
                self.errors = Some(Errors {
                    share,
                    passes_checks,
                    class: error,
                });
            }
            ServerChange::EndFailFast => self.errors = None,
            ServerChange::PauseUntil(end_ns) => self.resumes_ns = end_ns,
            ServerChange::EndPause => self.resumes_ns = 0,
            ServerChange::SetConcurrency(slots) => self.slots = slots,
            ServerChange::RestoreConcurrency => self.slots = self.group.concurrency,
            ServerChange::Stop => self.is_stopping = true,
            // Caches are not emulated, and neither are the signals to the proxy that the other
            // changes need. A graceful stop affects only the sockets.
            ServerChange::FlushCache
            | ServerChange::Drain
            | ServerChange::Resume
            | ServerChange::Leave
            | ServerChange::Close
            | ServerChange::KillClosedAt(_)
            | ServerChange::ExpireLease => {}
        }
    }

    /// Drops all work and starts a new generation.
    fn reset(&mut self, down: Option<CrashMode>) {
        (self.down, self.is_stopping) = (down, false);
        self.generation += 1;
        self.busy = 0;
        self.waiting.clear();
        self.cpu.iter_mut().for_each(|cpu| cpu.reset(self.clock_ns));
    }

    /// Receives a job from the connection `from`.
    pub fn submit(&mut self, from: Token, job: Job) -> Admission {
        if self.down.is_some() {
            return Admission::Accepted;
        }
        let is_check = matches!(job, Job::Check);
        if self.is_stopping && is_check {
            return Admission::Failed(ErrorClass::Application);
        }
        if let Job::BadRequest(response) = job
            && let Some(class) = response.error_class()
        {
            return Admission::Failed(class);
        }
        if let Some(errors) = self.errors
            && !(errors.passes_checks && is_check)
            && f64::from(uniform_below(&mut self.rng, RANDOM_RANGE))
                < errors.share * f64::from(RANDOM_RANGE)
        {
            return Admission::Failed(errors.class);
        }
        if self.load() >= self.group.max_in_system_with(self.slots) {
            return Admission::Full;
        }
        self.waiting.push_back((from, job));
        Admission::Accepted
    }

    /// Returns the number of jobs in service and queued.
    fn load(&self) -> u32 {
        self.busy + self.waiting.len() as u32
    }

    /// Returns the header line with the ORCA report of the current load and the concurrency limit.
    pub fn format_load_report(&self) -> String {
        let load = self.load();
        let limit = self.slots;
        format!(
            "endpoint-load-metrics: TEXT named_metrics.active_requests={load}, \
             named_metrics.concurrency_limit={limit}\r\n"
        )
    }

    /// Starts the next queued job or time slice, and returns what to schedule for it. Call it after
    /// each change until it returns `None`.
    ///
    /// A [`CpuAction::Run`] ends with [`Self::finish`], and a [`CpuAction::Throttle`] with
    /// [`Self::end_throttle`].
    pub fn start_next(&mut self, at_ns: Nanos) -> Option<CpuAction<Token>> {
        self.clock_ns = self.clock_ns.max(at_ns);
        loop {
            let cpu = self.cpu.as_mut();
            if let Some(action) = cpu.and_then(|cpu| cpu.next_action(self.clock_ns)) {
                return Some(action);
            }
            if self.busy >= self.slots {
                return None;
            }
            let (from, job) = self.waiting.pop_front()?;
            self.busy += 1;
            let service_ns = self.service_ns(job);
            match (job, &mut self.cpu) {
                (Job::Request(_), Some(cpu)) => cpu.submit(from, service_ns, 0, self.clock_ns),
                _ => return Some(CpuAction::Run(from, service_ns)),
            }
        }
    }

    fn service_ns(&self, job: Job) -> Nanos {
        match job {
            Job::BadRequest(BadResponse::Slow(service_ns)) => {
                self.group.scale_ns(service_ns as f64, self.slow)
            }
            Job::Check | Job::BadRequest(_) => self.cpu.as_ref().map_or(0, Cpu::queue_delay_ns),
            Job::Request(work) => self.group.service_ns(work, self.work_format, self.slow),
        }
    }

    /// Ends the service or the time slice of the job on the connection `from`, which started in
    /// `generation`.
    pub fn finish(&mut self, from: Token, generation: u32, at_ns: Nanos) -> Progress {
        if generation != self.generation {
            return Progress::NoResponse;
        }
        self.clock_ns = self.clock_ns.max(at_ns);
        let cpu = self.cpu.as_mut();
        match cpu.and_then(|cpu| cpu.end_slice(from, self.clock_ns)) {
            Some(SliceEnd::Preempted) => Progress::NoResponse,
            Some(SliceEnd::Done { rest_ns, .. }) => Progress::Waits(rest_ns),
            None => {
                self.busy -= 1;
                Progress::Done
            }
        }
    }

    /// Starts a new period of the CPU limit.
    pub fn end_throttle(&mut self) {
        self.cpu.iter_mut().for_each(Cpu::end_period);
    }
}
