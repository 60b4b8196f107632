//! Service of a language model ([`crate::config::TokensConfig`]), as vLLM has it.
//!
//! 1. Requests wait by priority, then first in, first out. The first one enters when no prompt is being read, fewer than `capacity` are in
//!    service, and it fits into memory beside what these need. An empty server takes any.
//! 2. Its prompt is read, as far as it is not remembered. Meanwhile others get a token only after each `chunk`.
//! 3. Then each request in service gets a token in every step. A clock counts these tokens, so two events a request are enough.
//! 4. Tokens that are written take memory. When it is full, what nobody needs is forgotten. If nothing is left, the newest
//!    request of the last priority goes back to the head of its queue; later its prompt is read again, and what it has written.
//! 5. What is forgotten may still be in main memory: it is loaded instead of being read.
//!
//! With `prefill_servers`, these end a request after 2, and the others leave 2 out.

use std::collections::BTreeMap;

use super::{Context, Job, Server, Step};
use crate::base::time::Nanos;
use crate::config::Slowdown;
use crate::config::setup::conduct::{MemorySetup, TokensSetup};
use crate::messages::load_signal::NoteKind;
use crate::model::memory::{Memory, MemoryLimits};

/// Rounding of the clock [tokens].
const NEARLY: f64 = 1e-6;

#[derive(Clone, Debug, Default)]
pub(super) struct Writing {
    /// What a request has got that has been in service all the time [tokens].
    clock: f64,
    at_ns: Nanos,
    /// Factor of all times, by a fault.
    slowness: f64,
    /// The request whose prompt is being read, and until when [ns].
    reading: Option<(Answer, Nanos)>,
    /// Prompt tokens that have been read since the last step.
    read: f64,
    /// The newest last.
    answers: Vec<Answer>,
    /// Of requests that have gone back to the queue, by admission.
    interrupted: BTreeMap<u32, Answer>,
    /// What is in main memory.
    pub(super) offloaded: Memory,
    /// Number of the event that is filed.
    event: u32,
    /// Time, weighted by the share of the memory that requests in service needed [ns].
    pub(super) memory_ns: f64,
}

#[derive(Clone, Copy, Debug, Default)]
struct Answer {
    admission: u32,
    demand: u64,
    /// Prompt tokens of its own.
    own: f64,
    /// In memory on average: prompt and half of the output [tokens].
    context: f64,
    output: f64,
    written: f64,
    /// Reading of the clock when it had none.
    start: f64,
    /// When it got its first token [ns]; 0 before.
    first_ns: Nanos,
}

impl Writing {
    pub(super) fn new() -> Box<Self> {
        Box::new(Self {
            slowness: 1.0,
            ..Self::default()
        })
    }

    /// Its server has started anew.
    pub(super) fn reset(&mut self) {
        let Self {
            at_ns,
            slowness,
            event,
            memory_ns,
            ..
        } = *self;
        *self = Self {
            at_ns,
            slowness,
            event,
            memory_ns,
            ..Self::default()
        };
    }

    /// From one token of a request to the next.
    pub(super) fn step_ns(&self, tokens: &TokensSetup) -> f64 {
        let context: f64 = self.answers.iter().map(|answer| answer.context).sum();
        self.slowness * (tokens.step_ns + tokens.context_ns * context)
    }

    pub(super) fn advance(
        &mut self,
        tokens: &TokensSetup,
        memory: &MemorySetup,
        held: u64,
        at_ns: Nanos,
    ) {
        let (passed_ns, before) = ((at_ns - self.at_ns) as f64, self.own());
        if self.reading.is_none() && !self.answers.is_empty() {
            self.clock += passed_ns / self.step_ns(tokens);
        }
        if self.reading.is_none() && passed_ns > 0.0 {
            self.read = 0.0;
        }
        let used = held as f64 + f64::midpoint(before, self.own());
        self.memory_ns += passed_ns * used / memory.limits.size as f64;
        self.at_ns = at_ns;
    }

    /// How long it takes to read so many tokens, with the steps in between [ns].
    fn begin_to_read(&mut self, tokens: &TokensSetup, missing: f64, loading_ns: f64) -> f64 {
        let (read, chunk) = (
            self.read + missing,
            tokens.chunk.map_or(f64::INFINITY, f64::from),
        );
        let steps = if self.answers.is_empty() {
            0.0
        } else {
            (read / chunk).floor()
        };
        (self.read, self.clock) = (read % chunk, self.clock + steps);
        self.slowness * (missing * tokens.prefill_ns + loading_ns) + steps * self.step_ns(tokens)
    }

    pub(super) fn slow(&mut self, slow: Option<Slowdown>) {
        let slowness = if let Some(Slowdown::Factor(factor)) = slow {
            factor
        } else {
            1.0
        };
        if let Some((_, end_ns)) = &mut self.reading {
            let left_ns = end_ns.saturating_sub(self.at_ns) as f64 * slowness / self.slowness;
            *end_ns = self.at_ns.saturating_add(left_ns as Nanos);
        }
        self.slowness = slowness;
    }

    /// Memory for what requests in service have of their own [tokens].
    fn own(&self) -> f64 {
        let reading = self
            .reading
            .iter()
            .map(|(answer, _)| answer.own + answer.written);
        let answers = self
            .answers
            .iter()
            .map(|answer| answer.own + self.clock - answer.start);
        reading.chain(answers).sum()
    }

    /// When the next request has its answer, or memory is full [ns].
    fn next_ns(&self, tokens: &TokensSetup, free: f64) -> Option<Nanos> {
        if let Some((_, end_ns)) = self.reading {
            return Some(end_ns);
        }
        let left = self
            .answers
            .iter()
            .map(|answer| answer.start + answer.output - self.clock);
        let room = (free / self.answers.len() as f64).max(1.0);
        let next = left.reduce(f64::min)?.min(room).max(0.0);
        Some(self.at_ns + (next * self.step_ns(tokens)).ceil() as Nanos)
    }
}

impl Server {
    fn writing(&mut self) -> &mut Writing {
        self.writing.as_mut().expect("it counts tokens")
    }

    const fn only_reads(&self, cx: &Context<'_>) -> bool {
        self.id < cx.setup.prefill_servers
    }

    /// Remembers a prompt, in main memory too. Returns how much of it was there [tokens].
    fn store(&mut self, cx: &Context<'_>, tokens: &TokensSetup, demand: u64) -> f64 {
        let (parts, at_ns) = (&cx.setup.parts, cx.at_ns);
        cx.memory()
            .inspect(|memory| self.memory.keep(&memory.limits, parts, demand, at_ns));
        let Some(offload) = tokens.offload else {
            return 0.0;
        };
        let limits = MemoryLimits {
            size: offload.size,
            keep_ns: None,
        };
        let offloaded = &mut self.writing().offloaded;
        let found = offloaded.found(&limits, parts, demand, at_ns);
        offloaded.keep(&limits, parts, demand, at_ns);
        found as f64
    }

    /// Memory that is left for tokens of single requests.
    fn free(&self, memory: &MemorySetup) -> f64 {
        let own = self.writing.as_ref().map_or(0.0, |writing| writing.own());
        memory.limits.size as f64 - self.memory.held as f64 - own
    }

    /// Share of the memory that requests in service need.
    pub(super) fn memory_used(&self, cx: &Context<'_>) -> f32 {
        let memory = cx.memory().filter(|_| self.writing.is_some());
        memory.map_or(0.0, |memory| {
            1.0 - (self.free(memory) / memory.limits.size as f64) as f32
        })
    }

    /// After every change: begins to read the next prompt, if it may, and files the next event.
    pub(super) fn go_on_writing(&mut self, cx: &mut Context<'_>, tokens: &TokensSetup) {
        let Some(memory) = cx.memory() else { return };
        if self.writing().reading.is_none()
            && let Some(&next) = self.waiting.front()
            && self.has_free_slot()
            && let answer = self.answer(cx, &next)
            && (self.writing().answers.is_empty()
                || answer.own
                    + answer.written
                    + self.memory.unheld(&cx.setup.parts, answer.demand) as f64
                    <= self.free(memory))
            && let Some(job) = self.next_waiting(cx)
        {
            self.read_prompt(cx, tokens, memory, job, answer);
        }
        let free = self.free(memory);
        let writing = self.writing();
        writing.event = writing.event.wrapping_add(1);
        let (next_ns, event) = (writing.next_ns(tokens, free), writing.event);
        if let Some(next_ns) = next_ns.filter(|&next_ns| next_ns < cx.setup.over_ns()) {
            cx.file(next_ns.max(cx.at_ns), Step::Look, event);
        }
    }

    fn answer(&mut self, cx: &Context<'_>, job: &Job) -> Answer {
        if let Some(answer) = self.writing().interrupted.get(&job.admission) {
            return *answer;
        }
        let demand = job.dispatch.demand;
        let [own, output] = cx.setup.parts.tokens_of(demand);
        let output = if self.only_reads(cx) { 0.0 } else { output };
        let context = own + cx.setup.parts.size(demand) as f64 + output / 2.0;
        Answer {
            admission: job.admission,
            demand,
            own,
            context,
            output,
            ..Answer::default()
        }
    }

    fn read_prompt(
        &mut self,
        cx: &mut Context<'_>,
        tokens: &TokensSetup,
        memory: &MemorySetup,
        job: Job,
        answer: Answer,
    ) {
        let (parts, at_ns) = (&cx.setup.parts, cx.at_ns);
        let (limits, all) = (&memory.limits, parts.size(answer.demand) as f64);
        let own = self.writing().own();
        self.memory
            .shrink((limits.size as f64 - own).max(0.0) as u64);
        let found = self.memory.found(limits, parts, answer.demand, at_ns) as f64;
        let loaded = (self.store(cx, tokens, answer.demand) - found).max(0.0);
        let is_new = answer.first_ns == 0;
        let is_handed_over = is_new && cx.setup.prefill_servers > 0 && !self.only_reads(cx);
        if cx.setup.window().contains(&at_ns) && is_new && !is_handed_over {
            self.result.needed += (all + answer.own) as u64;
            self.result.found += (found + loaded) as u64;
        }
        self.memory.hold(parts, answer.demand, true);
        let missing = all - found - loaded + answer.own + answer.written;
        let loading_ns = tokens
            .offload
            .map_or(0.0, |offload| loaded / offload.load_per_s * 1e9);
        let writing = self.writing();
        writing.interrupted.remove(&answer.admission);
        let reading_ns = if is_handed_over {
            0.0
        } else {
            writing.begin_to_read(tokens, missing, loading_ns)
        };
        writing.reading = Some((answer, at_ns + reading_ns.ceil() as Nanos));
        let own = writing.own();
        self.memory
            .shrink((limits.size as f64 - own).max(0.0) as u64);
        self.enter(Job {
            started_ns: at_ns,
            ..job
        });
    }

    /// A prompt has been read, an answer is complete, or memory is full.
    pub(super) fn write(&mut self, cx: &mut Context<'_>, tokens: &TokensSetup, event: u32) {
        let writing = self.writing();
        if writing.event != event {
            return;
        }
        if let Some((mut answer, _)) = writing.reading.take_if(|(_, end_ns)| *end_ns <= cx.at_ns) {
            answer.start = writing.clock - answer.written;
            writing.answers.push(answer);
            if answer.first_ns == 0 {
                // The step that ends the prompt gives the first token.
                let first_ns = cx.at_ns + writing.step_ns(tokens) as Nanos;
                writing.answers.last_mut().expect("it is there").first_ns = first_ns;
            }
            self.tell_first_token(cx, &answer);
            // vLLM publishes what it has stored at the end of a step (v1/core/sched/scheduler.py).
            self.tell_all(cx, NoteKind::Remembers, answer.demand);
        }
        let is_done = |writing: &Writing, answer: &Answer| {
            answer.start + answer.output <= writing.clock + NEARLY
        };
        while let writing = self.writing()
            && let Some(done) = writing.answers.iter().position(|one| is_done(writing, one))
        {
            let answer = writing.answers.remove(done);
            self.memory.hold(&cx.setup.parts, answer.demand, false);
            if let Some(answered) = cx.setup.parts.answered(answer.demand) {
                let asked = cx.setup.parts.asked(answer.demand);
                let known = if self.only_reads(cx) { asked } else { answered };
                self.store(cx, tokens, known);
                self.tell_all(cx, NoteKind::Remembers, known);
            }
            let writing_ns = cx.at_ns.saturating_sub(answer.first_ns);
            self.complete(cx, answer.admission, writing_ns);
        }
        if let Some(memory) = cx.memory() {
            self.make_room(cx, memory);
        }
        self.settle(cx, None);
    }

    fn tell_first_token(&mut self, cx: &mut Context<'_>, answer: &Answer) {
        if cx.setup.needs.memory.is_none() {
            return;
        }
        let job = self
            .active
            .iter()
            .find(|job| job.admission == answer.admission);
        if let Some(node) = job.map(|job| job.dispatch.node) {
            self.tell(cx, node, NoteKind::FirstToken, answer.demand);
        }
    }

    /// If requests need more memory than there is, the newest ones go back to the queue.
    fn make_room(&mut self, cx: &Context<'_>, memory: &MemorySetup) {
        loop {
            let room = memory.limits.size as f64 - self.writing().own() + 0.5;
            let fits = self.memory.shrink(room.max(0.0) as u64) && room >= 0.0;
            if fits || self.writing().answers.len() < 2 {
                return;
            }
            let writing = self.writing();
            let priority = |place: &usize| cx.setup.parts.priority(writing.answers[*place].demand);
            let Some(last) = (0..writing.answers.len()).max_by_key(priority) else {
                return;
            };
            let mut newest = writing.answers.remove(last);
            newest.written = writing.clock - newest.start;
            writing.interrupted.insert(newest.admission, newest);
            self.memory.hold(&cx.setup.parts, newest.demand, false);
            self.result.put_back += 1;
            if let Some((job, _)) = self.leave(cx, newest.admission) {
                self.wait_by_priority(cx, job, true);
            }
        }
    }

    /// `is_first`: among those of its priority.
    pub(super) fn wait_by_priority(&mut self, cx: &Context<'_>, job: Job, is_first: bool) {
        let priority = |job: &Job| cx.setup.parts.priority(job.dispatch.demand);
        let behind = priority(&job) + u32::from(!is_first);
        self.waiting.insert(
            self.waiting
                .partition_point(|other| priority(other) < behind),
            job,
        );
    }

    /// A request in service is cancelled.
    pub(super) fn stop_writing(&mut self, cx: &Context<'_>, admission: u32) {
        let Some(writing) = &mut self.writing else {
            return;
        };
        let read = writing
            .reading
            .take_if(|(answer, _)| answer.admission == admission);
        let place = writing
            .answers
            .iter()
            .position(|answer| answer.admission == admission);
        let written = place.map(|place| writing.answers.remove(place));
        if let Some(answer) = read.map(|(answer, _)| answer).or(written) {
            self.memory.hold(&cx.setup.parts, answer.demand, false);
        }
    }
}
