//! `[servers.N.tokens]` and `workload.tokens`: servers of a language model, whose time follows from the tokens.

use super::{Avoid, Conduct, OnNoServer, RequestKind, Scenario, ServerGroup, WorkloadConfig};
use crate::document::prelude::*;
use crate::model::distribution::{ServiceDistribution, ServiceSampler};
use crate::model::distribution_settings::Moments;
use crate::model::key_parts::{KeyParts, KeysConfig, PromptKind, RecordedPrompt};
use crate::policy::view::sets::ZoneRule;

settings! {
    /// A server of a language model, such as vLLM. It reads one prompt at a time, as far as it does not remember it, and
    /// meanwhile writes nothing, unless it reads in chunks. Then all requests in service get a token in each step. `capacity` is the most requests in
    /// service (vLLM: max_num_seqs), and memory.size how many tokens fit into the GPU.
    #[derive(Copy)]
    pub struct TokensConfig {
        /// Prompt tokens that an idle server reads in a time. Higher: first tokens come sooner, and more requests are served.
        "prefill" => prefill_per_s: f64 = 15_928.0, Rate("tokens", "tokens/time", "1/s to 1e9/s", at_least(1.0).to(1e9)), "required";
        /// A decoding step, however many requests share it. Shorter: answers come sooner.
        "step" => step_ns: f64 = 15.5e6, POSITIVE_TIME, "required";
        /// What a step takes longer for each thousand tokens that its requests have in memory. Shorter: long prompts cost less.
        "context" => context_ns: f64 = 40e3, TIME;
        /// Answers get a token whenever so many prompt tokens have been read, as with vLLM's max_num_batched_tokens. Lower: shorter gaps
        /// between tokens, and later first ones.
        "chunk" => chunk: Option<u32> = None, Or("whole", count(1..).of("tokens"));
        "offload" => offload: Option<Offload> = None, optional(Table);
    }

    /// A KV cache in main memory, as with LMCache or vLLM's --kv-offloading-size. It has a copy of each prompt that the server reads.
    #[derive(Copy)]
    pub struct Offload {
        /// Tokens that fit into main memory. More: fewer prompts are read again.
        "size" => size: u64 = 1_000_000, whole(1..).of("tokens"), "required";
        /// Tokens that come back into the GPU in a time: the bandwidth over the bytes of a token. Higher: sooner first tokens.
        "load" => load_per_s: f64 = 200_000.0, Rate("tokens", "tokens/time", "1/s to 1e9/s", at_least(1.0).to(1e9)), "required";
    }

    /// Lengths of prompts and answers.
    #[derive(Copy)]
    pub struct TokenCounts {
        /// Tokens of a prompt that no other request has, after the workload.keys.parts. More: longer waits for the first token.
        "prompt" => prompt: u32 = 500, whole(..=10_000_000).of("tokens"), "required";
        /// Tokens of an answer. More: requests stay longer, and fewer are served.
        "output" => output: u32 = 200, whole(1..=10_000_000).of("tokens"), "required";
        /// Coefficient of variation of both, log-normal. Higher: a few very long ones.
        "cv" => cv: f64 = 0.0, at_least(0.0).to(100.0), "0";
    }
}

impl TokenCounts {
    /// The mean lengths of these.
    pub fn mean_of(prompts: &[RecordedPrompt]) -> Self {
        let [prompt, output] = [0, 1].map(|which| {
            let sum: u64 = prompts
                .iter()
                .map(|prompt| u64::from(prompt.tokens[which]))
                .sum();
            (sum / (prompts.len() as u64).max(1)) as u32
        });
        Self {
            prompt,
            output: output.max(1),
            cv: 0.0,
        }
    }

    pub(super) fn samplers(self) -> [ServiceSampler; 2] {
        [self.prompt, self.output].map(|mean| {
            let moments = Moments {
                mean_ns: mean.into(),
                cv: self.cv,
            };
            let is_constant = self.cv == 0.0 || mean == 0;
            let constant = ServiceDistribution::Constant {
                mean_ns: mean.into(),
            };
            let varying = ServiceDistribution::Lognormal { moments };
            if is_constant { constant } else { varying }.sampler()
        })
    }
}

impl WorkloadConfig {
    /// What a request needs on the mean: the parts of its key, what was said before, and what is new.
    pub(super) fn needed(&self) -> [f64; 3] {
        let common = self.keys.as_ref().map_or(0, KeysConfig::size) as f64;
        match self.tokens {
            Some(tokens) => [common, self.said(), tokens.prompt.into()],
            None => [1.0, 0.0, 0.0],
        }
    }

    /// What was said before a question, on the mean [tokens].
    fn said(&self) -> f64 {
        let TokenCounts { prompt, output, .. } = self.tokens.unwrap_or_default();
        let sessions = self.sessions.filter(|sessions| sessions.history);
        // Some are much longer than the mean, and have most of the questions.
        let before = sessions
            .and_then(|sessions| sessions.requests)
            .map_or(0.0, |mean| mean - 1.0);
        before * (f64::from(prompt) + f64::from(output))
    }
}

impl Scenario {
    pub(super) fn key_parts(&self) -> KeyParts {
        let WorkloadConfig {
            sessions,
            keys,
            tokens,
            ..
        } = &self.workload;
        let has_history = sessions.is_some_and(|sessions| sessions.history);
        let mut parts = KeyParts::new(
            keys.as_ref(),
            tokens.map(TokenCounts::samplers),
            has_history,
        );
        let own = |kind: &RequestKind| {
            Some(PromptKind {
                lengths: kind.tokens?.samplers(),
                priority: kind.priority,
            })
        };
        parts.kinds = self.requests.iter().filter_map(own).collect();
        parts
    }

    /// Requests that a server of a language model serves a second if any server gets any of them, and as many are in service as
    /// fit into its memory.
    pub(super) fn answers_per_s(&self, group: &ServerGroup, tokens: &TokensConfig) -> f64 {
        let [common, said, _] = self.workload.needed();
        let busy_ns = |counts: Option<TokenCounts>, before| {
            self.busy_ns(group, tokens, counts.unwrap_or_default(), before)
        };
        let usual_ns = busy_ns(self.workload.tokens, [common, said]);
        let more_ns =
            |kind: &RequestKind| kind.share() * (busy_ns(kind.tokens, [0.0; 2]) - usual_ns);
        group.speed * 1e9
            / self
                .requests
                .iter()
                .map(more_ns)
                .fold(usual_ns, |sum, ns| sum + ns)
    }

    /// The time of such a server that a request takes [ns]. Its prompt follows what is common and what was said.
    fn busy_ns(
        &self,
        group: &ServerGroup,
        tokens: &TokensConfig,
        TokenCounts { prompt, output, .. }: TokenCounts,
        [common, said]: [f64; 2],
    ) -> f64 {
        let [own, output] = [prompt, output].map(f64::from);
        let unshared = own + said + self.missing_share() * common;
        // Who had the last question remembers what was said.
        let read = unshared - said / f64::from(self.configured_count()).max(1.0);
        let offloaded = tokens
            .offload
            .map_or(0.0, |offload| self.held_share(offload.size));
        let read = read - common * (offloaded + self.missing_share() - 1.0).max(0.0);
        let size = group
            .conduct
            .memory
            .as_ref()
            .map_or(f64::INFINITY, |memory| memory.size as f64);
        let in_service = (size / (unshared + output / 2.0)).clamp(1.0, group.capacity.into());
        let context = in_service * (common + said + own + output / 2.0) / 1e3;
        let step_ns = tokens.step_ns + tokens.context_ns * context;
        let reading_ns = read / tokens.prefill_per_s * 1e9;
        let writing_ns = output * step_ns / in_service;
        // Where they are apart, the slower part decides.
        let readers = f64::from(self.prefill_servers) / f64::from(self.configured_count());
        let apart_ns = (reading_ns / readers).max(writing_ns / (1.0 - readers));
        if readers > 0.0 {
            apart_ns
        } else {
            reading_ns + writing_ns
        }
    }

    /// How long a server that does nothing else takes for an answer [ns].
    pub(super) fn answer_ns(&self, tokens: &TokensConfig) -> f64 {
        let TokenCounts { prompt, output, .. } = self.workload.tokens.unwrap_or_default();
        f64::from(prompt) / tokens.prefill_per_s * 1e9 + f64::from(output) * tokens.step_ns
    }

    fn check_prefill_servers(&self, checker: &mut Checker) {
        let (key, attempts) = ("prefill_servers", &self.workload.attempts);
        let message = "is for servers of a language model; help: leave it out";
        checker.check(self.workload.tokens.is_some(), key, &[], message);
        let most = self.configured_count().saturating_sub(1);
        let message = format_args!("leaves no server to write answers; allowed: 0 to {most}");
        checker.check(self.prefill_servers <= most, key, &["servers"], message);
        for (other, is_there) in [
            ("sticky", self.sticky.is_some()),
            ("zones", self.zones != ZoneRule::All),
            ("servers.N.priority", self.has_tiers()),
            ("workload.hedge", attempts.hedge.is_some()),
            ("workload.connections", attempts.connections.is_some()),
            (
                "workload.retries.avoid = \"others\"",
                attempts.retries.avoid == Avoid::Others,
            ),
            (
                "on_no_server = \"least_bad\"",
                self.health.on_no_server == OnNoServer::LeastBad,
            ),
        ] {
            let message = format_args!(
                "needs a router that selects both servers of each request, and does not go with `{other}`; \
                 help: take a policy such as `dynamo`, or leave that out"
            );
            checker.check(!is_there, key, &[], message);
        }
    }

    pub(super) fn check_tokens(&self, checker: &mut Checker) {
        if self.prefill_servers > 0 {
            self.check_prefill_servers(checker);
        }
        let has_tokens = self
            .all_groups()
            .any(|group| group.conduct.tokens.is_some());
        let message = "say how long prompts and answers are, and no server counts tokens; \
                       help: add tokens = { prefill = \"16000/s\", step = \"15ms\" } to [[servers]]";
        let fine = has_tokens || self.workload.tokens.is_none();
        checker.check(fine, "workload.tokens", &["servers"], message);
        let message = "servers count tokens: how long are prompts and answers? \
                       help: add tokens = { prompt = 500, output = 200 } to [workload]";
        let fine = !has_tokens || self.workload.tokens.is_some();
        checker.check(fine, "workload", &["servers"], message);
        let all = self
            .all_groups()
            .all(|group| group.conduct.tokens.is_some());
        let message = "some groups count tokens, and others do not; \
                       help: add tokens = { prefill = \"16000/s\", step = \"15ms\" } to each";
        checker.check(all || !has_tokens, "servers", &[], message);
        let TokenCounts { prompt, output, .. } = self.workload.tokens.unwrap_or_default();
        let common = self.workload.keys.as_ref().map_or(0, KeysConfig::size);
        let whole = common + self.workload.said() as u64 + u64::from(prompt) + u64::from(output);
        let of_kinds = self.requests.iter().filter_map(|kind| kind.tokens);
        let whole = of_kinds
            .map(|own| u64::from(own.prompt + own.output))
            .fold(whole, u64::max);
        for (number, group) in self.servers.iter().enumerate() {
            let Some(tokens) = group.conduct.tokens else {
                continue;
            };
            let message = "is no time for a step; allowed: 1us to 10s";
            let (step, context) = (1e3..=1e10, 0.0..=1e10);
            let key = format!("servers.{number}.tokens");
            let fine = step.contains(&tokens.step_ns) && context.contains(&tokens.context_ns);
            checker.check(fine, &key, &[], message);
            let message = format_args!(
                "one prompt with its answer does not fit into the memory of a server; allowed: a memory of at least {whole} tokens"
            );
            let memory = group.conduct.memory.as_ref();
            let fine = memory.is_none_or(|memory| memory.size >= whole);
            checker.check(
                fine,
                &format!("servers.{number}.memory.size"),
                &["workload"],
                message,
            );
            let message = "has no effect where servers count tokens: they read again what they miss; \
                           help: leave it out";
            let fine = memory.is_none_or(|memory| memory.miss.is_none());
            checker.check(fine, &format!("servers.{number}.memory.miss"), &[], message);
            let message = "is missing: how many tokens fit into the GPU's memory? \
                           vLLM prints it at its start: \"GPU KV cache size\"";
            let key = format!("servers.{number}.memory");
            checker.check(group.conduct.memory.is_some(), &key, &[], message);
            let Conduct { memory, tokens, .. } = group.conduct.clone();
            let only = Conduct {
                memory,
                tokens,
                ..Conduct::default()
            };
            let message = "servers that count tokens have no other rules of service; \
                           help: leave out discipline, shed, antagonist, cold_start, pauses, slowdown and crash";
            checker.check(
                group.conduct == only,
                &format!("servers.{number}.tokens"),
                &[],
                message,
            );
        }
    }
}
