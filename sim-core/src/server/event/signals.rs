//! Load signals: what a server sends besides heartbeats and responses, for policies that need it.

use super::{Context, Job, Server};
use crate::base::ids::ServerId;
use crate::base::rng::{Purpose, Stream, below};
use crate::base::time::Nanos;
use crate::config::setup::Setup;
use crate::messages::load_signal::{Counters, Listeners, NoteKind, Notice, SignalMessage};
use crate::messages::{Dispatch, Stage};
use crate::server::samples::LatencySamples;

#[derive(Clone, Debug)]
pub(super) struct Signals {
    server: u32,
    /// Delays.
    network: Stream,
    /// To which nodes.
    choice: Stream,
    /// Number of signals (modulo 2^32).
    written: u32,
    /// The node that knows that the server is idle.
    told: Option<u32>,
    samples: LatencySamples,
    /// Busy time of all slots up to a moment, that moment, and the slots in use since.
    busy: (Nanos, Nanos, u32),
}

impl Signals {
    pub(super) fn new(setup: &Setup, id: ServerId) -> Self {
        Self {
            server: id.0,
            network: setup.server_stream(Purpose::NoteNetwork, id),
            choice: setup.server_stream(Purpose::NoteChoice, id),
            written: 0,
            told: None,
            samples: LatencySamples::default(),
            busy: (0, 0, 0),
        }
    }

    /// After a crash.
    pub(super) fn forget(&mut self) {
        self.told = None;
        self.samples = LatencySamples::default();
    }

    fn busy_ns(&self, at_ns: Nanos) -> Nanos {
        let (sum_ns, since_ns, slots) = self.busy;
        sum_ns + (at_ns - since_ns) * Nanos::from(slots)
    }

    fn write(&mut self, node: u32, kind: NoteKind, (active, waiting): (u32, u32)) -> SignalMessage {
        let (server, number, load) = (self.server, self.written, active + waiting);
        self.written = number.wrapping_add(1);
        SignalMessage {
            node,
            server,
            number,
            kind,
            load,
            waiting,
            ..SignalMessage::default()
        }
    }

    /// Sends a signal that does not come with a response or heartbeat.
    fn send(&mut self, cx: &mut Context<'_>, note: SignalMessage) {
        let delay_ns = cx
            .setup
            .to_node_ns(note.server, note.node, &mut self.network);
        cx.out.push_note(&cx.setup.ticks, cx.at_ns + delay_ns, note);
    }
}

impl Server {
    pub(super) fn answer_probe(&mut self, cx: &mut Context<'_>, dispatch: &Dispatch) {
        let (load, in_server, is_up) = (self.load(), self.in_server(), self.is_up());
        let Some(signals) = self.signals.as_mut().filter(|_| is_up) else {
            return;
        };
        let decay_ns = cx.setup.heartbeat.latency_decay_ns;
        let latency_ns = signals.samples.estimate_ns(cx.at_ns, in_server, decay_ns);
        let note = signals.write(dispatch.node, NoteKind::Probe, load);
        signals.send(
            cx,
            SignalMessage {
                attempt: dispatch.attempt,
                latency_ns,
                ..note
            },
        );
    }

    pub(super) fn tell_of_completion(&mut self, cx: &mut Context<'_>, job: &Job) {
        let (load, counters) = (self.load(), self.counters(cx));
        let Some(signals) = &mut self.signals else {
            return;
        };
        let (setup, at_ns) = (cx.setup, cx.at_ns);
        if setup.needs.probes {
            signals
                .samples
                .add(at_ns, job.met, (at_ns - job.arrived_ns) as f32);
        }
        if setup.needs.feedback {
            let note = signals.write(job.dispatch.node, NoteKind::AttemptResult, load);
            let latency_ns = (at_ns - job.started_ns) as f32;
            let note = SignalMessage {
                attempt: job.dispatch.attempt,
                latency_ns,
                counters,
                ..note
            };
            cx.out
                .push_note(&setup.ticks, at_ns + job.answer_delay_ns, note);
        }
        self.settle(cx, None);
    }

    /// `memory`: see [`SignalMessage::memory`].
    pub(super) fn tell(&mut self, cx: &mut Context<'_>, node: u32, kind: NoteKind, memory: u64) {
        let load = self.load();
        let Some(signals) = &mut self.signals else {
            return;
        };
        let note = signals.write(node, kind, load);
        signals.send(cx, SignalMessage { memory, ..note });
    }

    /// Tells all load balancers about the memory, if the policy asks for it.
    pub(super) fn tell_all(&mut self, cx: &mut Context<'_>, kind: NoteKind, memory: u64) {
        if cx.setup.needs.memory == Some(Listeners::All) {
            (0..cx.setup.nodes).for_each(|node| self.tell(cx, node, kind, memory));
        }
    }

    pub fn tell_with_heartbeat(&mut self, cx: &mut Context<'_>, node: u32, arrival_ns: Nanos) {
        let (load, counters) = (self.load(), self.counters(cx));
        let memory_used = self.memory_used(cx);
        let Some(signals) = &mut self.signals else {
            return;
        };
        let report = signals.write(node, NoteKind::Report, load);
        let report = SignalMessage {
            memory_used,
            counters,
            ..report
        };
        cx.out.push_note(&cx.setup.ticks, arrival_ns, report);
    }

    /// All 0 unless the policy needs them.
    fn counters(&self, cx: &Context<'_>) -> Counters {
        let Some(signals) = self.signals.as_ref().filter(|_| cx.setup.needs.counters) else {
            return Counters::default();
        };
        Counters {
            at_ns: cx.at_ns,
            completed: self.result.completed as u32,
            failed: self.result.failed as u32,
            busy_ns: signals.busy_ns(cx.at_ns),
            slots: self.slots,
        }
    }

    /// After every change: tells one node that the server has become idle, and the same node when it no longer is, unless
    /// the new request came `from` there.
    #[inline]
    pub fn settle(&mut self, cx: &mut Context<'_>, from: Option<u32>) {
        if self.pace.is_some() || self.writing.is_some() || self.signals.is_some() {
            self.settle_closely(cx, from);
        }
    }

    fn settle_closely(&mut self, cx: &mut Context<'_>, from: Option<u32>) {
        self.look_ahead(cx);
        if self
            .memory
            .forgotten
            .as_ref()
            .is_some_and(|names| !names.is_empty())
            && self.is_up()
        {
            let names = self
                .memory
                .forgotten
                .replace(Vec::new())
                .into_iter()
                .flatten();
            names.for_each(|name| self.tell_all(cx, NoteKind::Forgets, name));
        }
        let load = self.load();
        let is_idle = load == (0, 0) && self.is_up() && self.stage == Stage::Serving;
        let Some(signals) = &mut self.signals else {
            return;
        };
        if cx.setup.needs.counters {
            signals.busy = (signals.busy_ns(cx.at_ns), cx.at_ns, load.0);
        }
        if cx.setup.needs.notes != Some(Notice::Idle) {
            return;
        }
        match signals.told {
            None if is_idle => {
                let node = below(&mut signals.choice, cx.setup.nodes);
                signals.told = Some(node);
                let note = signals.write(node, NoteKind::Idle, load);
                signals.send(cx, note);
            }
            Some(node) if !is_idle => {
                signals.told = None;
                if from != Some(node) {
                    let note = signals.write(node, NoteKind::Busy, load);
                    signals.send(cx, note);
                }
            }
            _ => {}
        }
    }
}
