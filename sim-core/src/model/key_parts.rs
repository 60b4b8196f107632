//! What keys have in common: two prompts with the same beginning, two pages of one table.

use std::sync::Arc;

use super::distribution::ServiceSampler;
use super::key_popularity::Popularity;
use crate::base::rng::mix;
use crate::document::prelude::*;

settings! {
    /// What requests ask for.
    pub struct KeysConfig {
        popularity: Popularity = Popularity::Uniform { count: 10_000 };
        /// What servers must remember for a request, from the general to the special; one thing of size 1 if there are none.
        "parts" => parts: Vec<KeyPart> = Vec::new(), Tables;
        => Self::check;
    }

    #[derive(Copy, Eq)]
    pub struct KeyPart {
        /// How much of `servers.N.memory.size` it takes. Higher: servers remember less.
        "size" => size: u32 = 1, whole(1..), "required";
        /// So many neighbouring keys have it in common. Higher: servers remember more.
        "shared_by" => shared_by: u64 = 1, Within("1 or more", whole(1..).of("keys"));
    }
}

/// The most popular of many keys then gets 38 % of the requests.
const HOT_EXPONENT: f64 = 1.5;

impl KeysConfig {
    /// The same keys, and one gets four in ten requests: as a file has it. `None`: one gets all.
    pub fn hot(&self) -> Option<String> {
        let popularity = Popularity::Zipf {
            count: self.popularity.count(),
            exponent: HOT_EXPONENT,
        };
        let mut hot = Self {
            popularity,
            ..self.clone()
        };
        let written = Written::Table(Keys::written(|keys| hot.keys(keys)));
        (self.popularity.count() > 1).then(|| written.to_string())
    }

    /// Of all parts of a key.
    pub fn size(&self) -> u64 {
        self.parts.iter().map(|part| u64::from(part.size)).sum()
    }

    /// What servers must remember for a key, its share of common parts included.
    pub fn size_mean(&self) -> f64 {
        let own = |part: &KeyPart| f64::from(part.size) / part.shared_by as f64;
        if self.parts.is_empty() {
            1.0
        } else {
            self.parts.iter().map(own).sum()
        }
    }

    fn check(&self, checker: &mut Checker) {
        let fine = self.parts.len() <= PARTS_MAX;
        checker.check(
            fine,
            "parts",
            &[],
            ErrorMessage::new("are too many").allowed("up to 64"),
        );
        let message = ErrorMessage::new("are found only from the first on")
            .help("write those first that more keys share (shared_by)");
        let fine = self
            .parts
            .is_sorted_by(|one, next| one.shared_by >= next.shared_by);
        checker.check(fine, "parts", &[], message);
    }
}

const PARTS_MAX: usize = 64;

/// Demand bits of a question in a conversation have its key, the conversation, and how many questions and answers came
/// before: in these bits.
const SAID: u64 = (1 << 11) - 1;

/// What a request of a trace asks a language model.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RecordedPrompt {
    /// Of the prompt and of its answer.
    pub tokens: [u32; 2],
    /// Names of its parts of [`BLOCK`] tokens, the last one being the rest: prompts with the same beginning have the same.
    /// Without any, nothing is known of what prompts have in common.
    pub blocks: Box<[u64]>,
}

pub const BLOCK: u32 = 512;

/// As [`crate::config::RequestKind`], where servers count tokens.
#[derive(Clone, Debug)]
pub struct PromptKind {
    pub lengths: [ServiceSampler; 2],
    pub priority: u32,
}

/// What requests ask for, by their demand bits: the upper half is the key, the lower one the number of a recorded prompt. The highest keys
/// stand for the kinds of requests.
#[derive(Clone, Debug)]
pub struct KeyParts {
    /// Of every key, the general ones first.
    common: Vec<KeyPart>,
    /// Lengths of prompts and answers, where servers count tokens.
    lengths: Option<[ServiceSampler; 2]>,
    /// Sessions are conversations.
    has_history: bool,
    /// The prompts of a trace.
    pub recorded: Arc<[RecordedPrompt]>,
    pub kinds: Vec<PromptKind>,
}

impl KeyParts {
    /// Without parts a key takes 1. Prompts have tokens of their own besides.
    pub fn new(
        config: Option<&KeysConfig>,
        lengths: Option<[ServiceSampler; 2]>,
        has_history: bool,
    ) -> Self {
        let parts = config.map(|keys| keys.parts.clone()).unwrap_or_default();
        let is_plain = parts.is_empty() && lengths.is_none();
        let common = if is_plain {
            vec![KeyPart::default()]
        } else {
            parts
        };
        Self {
            common,
            lengths,
            has_history,
            recorded: Arc::default(),
            kinds: Vec::new(),
        }
    }

    /// `None`: a usual request.
    pub fn kind(&self, demand: u64) -> Option<usize> {
        Some((!demand >> 32) as usize).filter(|kind| *kind < self.kinds.len())
    }

    /// The demand bits of a request of this kind; after the last one come the usual requests.
    pub const fn as_kind(&self, demand: u64, kind: usize) -> u64 {
        if kind < self.kinds.len() {
            !(kind as u64) << 32 | demand & !(!0 << 32)
        } else {
            demand
        }
    }

    pub fn priority(&self, demand: u64) -> u32 {
        self.kind(demand)
            .map_or(0, |kind| self.kinds[kind].priority)
    }

    /// Bits that are the same for all questions of a conversation.
    pub const fn conversation(&self, demand: u64) -> u64 {
        if self.has_history {
            demand & !SAID
        } else {
            demand
        }
    }

    /// Name and size of each part that others may have too, the general ones first.
    pub fn of(&self, demand: u64) -> impl DoubleEndedIterator<Item = (u64, u32)> {
        let (key, is_usual) = (demand >> 32, self.kind(demand).is_none());
        let common = if is_usual { &self.common[..] } else { &[] };
        let common = common.iter().enumerate().map(move |(number, part)| {
            (((number as u64) << 32) | (key / part.shared_by), part.size)
        });
        let others = match self.recorded(demand) {
            Some(prompt) => prompt.blocks.len() as u64,
            None if self.has_history && is_usual => demand & SAID,
            None => 0,
        };
        common.chain((0..others).map(move |number| self.part(demand, number)))
    }

    /// A part of a recorded prompt, or of what was said in a conversation.
    fn part(&self, demand: u64, number: u64) -> (u64, u32) {
        if let Some(RecordedPrompt {
            tokens: [prompt, _],
            blocks,
        }) = self.recorded(demand)
        {
            let rest = prompt.saturating_sub(number as u32 * BLOCK);
            return (blocks[number as usize], rest.min(BLOCK));
        }
        let size = self.length(demand & !SAID | number & !1, !number.is_multiple_of(2));
        (mix(demand & !SAID | number), size as u32)
    }

    fn recorded(&self, demand: u64) -> Option<&RecordedPrompt> {
        self.recorded
            .get(demand as u32 as usize)
            .filter(|_| self.kind(demand).is_none())
    }

    /// Of all these parts.
    pub fn size(&self, demand: u64) -> u64 {
        self.of(demand).map(|(_, size)| u64::from(size)).sum()
    }

    /// Prompt tokens that a request has for itself, and those of its answer.
    pub fn tokens_of(&self, demand: u64) -> [f64; 2] {
        if let Some(RecordedPrompt {
            tokens: [prompt, output],
            blocks,
        }) = self.recorded(demand)
        {
            let own = if blocks.is_empty() { *prompt } else { 0 };
            return [own, *output].map(f64::from);
        }
        [false, true].map(|of_answer| self.length(demand, of_answer))
    }

    fn length(&self, demand: u64, of_answer: bool) -> f64 {
        let of_kind = self.kind(demand).map(|kind| &self.kinds[kind].lengths);
        match of_kind.or(self.lengths.as_ref()) {
            Some([_, output]) if of_answer => output.sample_ns(mix(!demand)).round().max(1.0),
            Some([prompt, _]) => prompt.sample_ns(mix(demand)).round(),
            None => 0.0,
        }
    }

    pub const fn counts_tokens(&self) -> bool {
        self.lengths.is_some()
    }

    /// What whoever has read a question remembers.
    pub fn asked(&self, demand: u64) -> u64 {
        demand + u64::from(self.has_history)
    }

    /// What whoever has answered it remembers: the beginning of the next question. `None`: nothing more.
    pub fn answered(&self, demand: u64) -> Option<u64> {
        self.has_history.then(|| demand.wrapping_add(2))
    }
}

/// The questions of a conversation, one after the other, as demand bits whose upper half [`KeyParts`] gets in the lower one.
#[derive(Clone, Copy, Debug)]
pub struct Conversation {
    next: u64,
}

impl Conversation {
    /// `bits`: any. `earlier`: questions that have been answered.
    pub const fn new(bits: u64, earlier: u64) -> Self {
        Self {
            next: bits & !(SAID << 32) | ((2 * earlier) & SAID) << 32,
        }
    }

    pub const fn ask(&mut self) -> u64 {
        let question = self.next;
        // After a thousand questions it begins anew.
        self.next = question.wrapping_add(2 << 32);
        question
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::distribution::ServiceDistribution;
    use crate::model::memory::{Memory, MemoryLimits};

    /// Five questions of 200 tokens about a document of 1000, which others know too, and answers of 300.
    #[test]
    fn a_conversation_is_read_again_wherever_it_is_new() {
        let keys = KeysConfig {
            parts: vec![KeyPart {
                size: 1000,
                shared_by: 1,
            }],
            ..Default::default()
        };
        let length = |mean_ns| ServiceDistribution::Constant { mean_ns }.sampler();
        let parts = KeyParts::new(Some(&keys), Some([length(200.0), length(300.0)]), true);
        let limits = MemoryLimits {
            size: 10_000,
            keep_ns: None,
        };
        for (servers, [found, read]) in [(1, [10_000, 11_000]), (5, [5_000, 11_000])] {
            let mut memories = vec![Memory::default(); servers];
            for memory in &mut memories {
                memory.keep(&limits, &parts, 0, 0);
            }
            let mut conversation = Conversation::new(u64::from(u32::MAX) << 32, 0);
            let mut sums = [0, 0];
            for turn in 0..5 {
                let (memory, question) = (&mut memories[turn % servers], conversation.ask() >> 32);
                sums[0] += memory.found(&limits, &parts, question, 0);
                sums[1] += parts.size(question) + parts.tokens_of(question)[0] as u64;
                memory.keep(
                    &limits,
                    &parts,
                    parts.answered(question).expect("a beginning"),
                    0,
                );
            }
            assert_eq!(sums, [found, read], "{servers} servers");
        }
    }
}
