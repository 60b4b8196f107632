//! A score of one's own: each server gets a sum of weighted values, and the best one the request. O(servers).
//!
//! Source: the scorers of llm-d's router and the Gateway API Inference Extension; their weights are presets.

use super::prelude::*;
use super::prompts::{KNOWS, SentPrompts};
use crate::policy::view::draw_weighted;

settings! {
    /// Weights of values from 0 (worst server) to 1 (best), or of amounts with scale = "raw". Without any, servers are drawn at
    /// random.
    #[derive(Copy)]
    pub struct ScoreWeights {
        /// Share of the request that the server probably remembers: this node has sent it there. Higher: fewer misses, hotter
        /// servers.
        "match" => matching: f64 = 0.0, at_least(0.0), "0";
        /// Requests waiting at the server, as reported. Higher: away from queues, in a herd if reports are old.
        "queue" => queue: f64 = 0.0, at_least(0.0), "0";
        /// Requests in service, as reported. Higher: away from busy servers.
        "running" => running: f64 = 0.0, at_least(0.0), "0";
        /// Free share of the memory for tokens, as reported. Higher: away from servers whose memory is full.
        "memory" => memory: f64 = 0.0, at_least(0.0), "0";
        /// The node's own requests in flight. Higher: even load of each node.
        "requests" => requests: f64 = 0.0, at_least(0.0), "0";
        /// The prompts of these requests. Higher: even load of each node, also if prompts differ.
        "tokens" => tokens: f64 = 0.0, at_least(0.0), "0";
        /// What the server has to read before the first token: of the node's own requests that have none yet, and of this one.
        /// Higher: sooner first tokens.
        "prefill" => prefill: f64 = 0.0, at_least(0.0), "0";
        /// Prompts of the node's own requests and of this one in the server's memory; what they have in common counts once.
        /// Higher: even use of memory.
        "context" => context: f64 = 0.0, at_least(0.0), "0";
        /// Mean latency, as reported. Higher: away from slow servers, in a herd.
        "latency" => latency: f64 = 0.0, at_least(0.0), "0";
    }

    #[derive(Copy)]
    pub struct ScoreConfig {
        .. weights: ScoreWeights = ScoreWeights::default();
        /// best: the highest sum, ties at random. weighted: by chance, in proportion to the sums. two: the better of two that are
        /// drawn.
        "pick" => pick: Pick = Pick::Best, OneOf;
        /// Without heartbeats: how often the load balancer asks all servers for what they report. Longer: herds.
        "poll" => poll_ns: Nanos = 50 * MILLISECOND, POSITIVE_TIME;
        /// relative: values from 0 to 1. raw: the lowest sum of weights times amounts wins.
        "scale" => is_raw: bool = false, Words(&[("relative", false), ("raw", true)]);
        /// Only servers that probably remember at least this share of the request, if there are any. Higher: more of it is
        /// found, and load is less even.
        "only_above" => only_above: f64 = 0.0, at_least(0.0).to(1.0), "0";
        /// ... unless the own prompts in flight there take so much longer to read than elsewhere. Shorter: load is more even.
        "give_up_after" => give_up_ns: Option<Nanos> = None, Or("never", POSITIVE_TIME);
        /// own: what servers remember is known from what this node has sent. events: from what servers tell all nodes.
        "knows" => hears: bool = false, KNOWS;
        "capacity_gate" => capacity_gate: bool = false, Gate;
    }

    #[derive(Copy, Eq)]
    pub enum Pick {
        "best" => Best;
        "weighted" => Weighted;
        "two" => Two;
    }
}

impl Parameters for ScoreConfig {
    fn check(&self, checker: &mut Checker) {
        let message = ErrorMessage::new(
            "draws in proportion to sums, and raw ones are better the lower they are",
        )
        .help("leave out scale = \"raw\"");
        checker.check(
            !(self.pick == Pick::Weighted && self.is_raw),
            "pick",
            &["scale"],
            message,
        );
    }

    fn needs(&self) -> Needs {
        let ScoreWeights {
            matching,
            queue,
            running,
            memory,
            tokens,
            prefill,
            context,
            ..
        } = self.weights;
        let knows_prompts = matching + tokens + prefill + context + self.only_above > 0.0;
        let notes = (queue + running + memory > 0.0).then_some(Notice::Heartbeats);
        let listeners = if self.hears {
            Listeners::All
        } else {
            Listeners::Sender
        };
        let memory = (self.hears || prefill > 0.0).then_some(listeners);
        let (keys, poll_ns) = (knows_prompts, notes.map(|_| self.poll_ns));
        Needs {
            keys,
            prompts: keys,
            notes,
            poll_ns,
            memory,
            ..Needs::default()
        }
    }

    fn growth(&self) -> Growth {
        Growth::Linear
    }

    fn build(&self, fleet: &Fleet, _: NodeId, _: &mut Stream) -> SelectionIndex {
        let reported = vec![Reported::default(); fleet.servers as usize];
        let prompts = SentPrompts::new(fleet, self.hears);
        boxed(Score {
            config: *self,
            prompts,
            prompt: 0,
            reported,
            prefill_ns: fleet.prefill_ns,
            scores: Vec::new(),
        })
    }
}

#[derive(Clone, Copy, Debug, Default)]
struct Reported {
    waiting: f64,
    running: f64,
    memory_used: f64,
}

#[derive(Debug)]
struct Score {
    config: ScoreConfig,
    prompts: SentPrompts,
    prompt: u64,
    reported: Vec<Reported>,
    /// Time to read a prompt token [ns].
    prefill_ns: f64,
    /// Of the servers to choose from, in the present selection.
    scores: Vec<(u32, f64)>,
}

impl Score {
    /// Keeps those that remember enough, unless they are too busy.
    fn narrow(&mut self, prompt: u64) {
        let Self {
            config,
            prompts,
            prefill_ns,
            scores,
            ..
        } = self;
        let is_near = |server: u32| prompts.share(server, prompt) >= config.only_above;
        let least = |near: bool| {
            let servers = scores.iter().filter(|(server, _)| is_near(*server) == near);
            servers.map(|(server, _)| prompts.in_flight(*server)).min()
        };
        let Some(near) = least(true) else { return };
        let ahead = least(false).map_or(0, |far| near.saturating_sub(far));
        let is_patient = config
            .give_up_ns
            .is_none_or(|ns| ahead as f64 * *prefill_ns <= ns as f64);
        if is_patient {
            scores.retain(|(server, _)| is_near(*server));
        }
    }

    /// Adds a weighted amount to each sum; less is better.
    fn add(&mut self, weight: f64, amount: impl Fn(&Self, u32) -> f64) {
        if weight == 0.0 {
            return;
        }
        let amounts: Vec<f64> = self
            .scores
            .iter()
            .map(|(server, _)| amount(self, *server))
            .collect();
        let least = amounts.iter().copied().fold(f64::INFINITY, f64::min);
        let most = amounts.iter().copied().fold(f64::NEG_INFINITY, f64::max);
        for ((_, score), amount) in self.scores.iter_mut().zip(amounts) {
            *score += weight
                * match self.config.is_raw {
                    true => -amount,
                    false if most > least => (most - amount) / (most - least),
                    false => 1.0,
                };
        }
    }
}

impl Policy for Score {
    fn choose(&mut self, candidates: &Candidates<'_>, stream: &mut Stream) -> Option<ServerId> {
        let ScoreConfig {
            weights,
            pick,
            only_above,
            capacity_gate,
            ..
        } = self.config;
        let prompt = self.prompt;
        self.scores.clear();
        self.scores.extend(
            candidates
                .eligible(capacity_gate)
                .map(|server| (server, 0.0)),
        );
        if only_above > 0.0 {
            self.narrow(prompt);
        }
        while pick == Pick::Two && self.scores.len() > 2 {
            self.scores
                .swap_remove(below(stream, self.scores.len() as u32) as usize);
        }
        for (server, score) in &mut self.scores {
            // Shares count as they are.
            let free = 1.0 - self.reported[*server as usize].memory_used;
            let matching = if weights.matching > 0.0 {
                self.prompts.share(*server, prompt)
            } else {
                0.0
            };
            *score = weights.matching * matching + weights.memory * free;
        }
        self.add(weights.queue, |score, server| {
            score.reported[server as usize].waiting
        });
        self.add(weights.running, |score, server| {
            score.reported[server as usize].running
        });
        self.add(weights.requests, |_, server| {
            candidates.state(server).own.into()
        });
        self.add(weights.tokens, |score, server| {
            score.prompts.in_flight(server) as f64
        });
        self.add(weights.prefill, |score, server| {
            score.prompts.to_read(server, prompt) as f64
        });
        self.add(weights.context, |score, server| {
            score.prompts.in_use(server, prompt) as f64
        });
        self.add(weights.latency, |_, server| {
            candidates.state(server).latency_ns.into()
        });
        if pick == Pick::Weighted
            && let Some(server) = draw_weighted(self.scores.iter().copied(), stream)
        {
            return Some(ServerId(server));
        }
        let best = self
            .scores
            .iter()
            .map(|(_, score)| *score)
            .reduce(f64::max)?;
        self.scores.retain(|(_, score)| *score >= best);
        Some(ServerId(
            self.scores[below(stream, self.scores.len() as u32) as usize].0,
        ))
    }

    fn on_note(&mut self, note: &SignalMessage, _: Nanos) {
        self.prompts.hear(note);
        if note.kind == NoteKind::Report {
            self.reported[note.server as usize] = Reported {
                waiting: note.waiting.into(),
                running: (note.load - note.waiting).into(),
                memory_used: note.memory_used.into(),
            };
        }
    }

    fn ask(&mut self, prompt: u64) {
        self.prompt = prompt;
    }

    /// As Dynamo's routers: nothing is read where answers are written, and nothing stays where prompts are read.
    fn ask_for_decoder(&mut self, decodes: bool) {
        let ScoreWeights {
            prefill, context, ..
        } = &mut self.config.weights;
        *(if decodes { prefill } else { context }) = 0.0;
    }

    fn on_prompt(&mut self, server: ServerId, prompt: u64, begins: bool) {
        self.prompts.note(server, prompt, begins);
    }
}
