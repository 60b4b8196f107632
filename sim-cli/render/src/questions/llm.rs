//! `lbsim new --llm`: a fleet that serves a language model, in the words of those who run one.

use sim_core::base::time::seconds;
use sim_core::config::{PolicyConfig, Scenario};
use sim_core::document::units::parse_duration;

use super::behind::NOTHING;
use super::{Form, fill, value};

/// Servers that were measured: what people call them, prompt tokens read a second, step, context, tokens in memory, and most
/// tokens of a request, which depends on how they are started.
/// Qwen: llm-d guides/recipes/router/calibration; Llama: llm-d-benchmark, ladders of 2025.
const MEASURED: [(&str, [&str; 5]); 2] = [
    (
        "qwen3-32b on 2 h100",
        ["15928/s", "15.5ms", "40us", "320000", ANY],
    ),
    (
        "llama-70b on 4 h100",
        ["11500/s", "21ms", "25us", "461376", ANY],
    ),
];

const ANY: &str = "inf";

/// What today's router is compared with: each product as it is shipped, and its other ways.
const OTHERS: [&str; 8] = [
    "vllm",
    "vllm_session",
    "vllm_prefix_aware",
    "sglang",
    "llm_d",
    "llm_d_affinity",
    "llm_d_precise",
    "dynamo",
];
/// A run waits so long for each token of the last answers, ten times what is usual [s].
const TOKEN_S: f64 = 0.2;

pub const FORM: Form<10> = Form {
    name: "llm",
    may_miss: &["policy", "nodes.count"],
    file,
};

/// What the servers can do, and what they get.
pub fn load(scenario: &Scenario) -> String {
    let (rate, capacity) = (scenario.arrivals_per_s(), scenario.capacity_per_s());
    format!(
        "if any server gets any prompt, they can do up to {capacity:.1} requests/s, and get {:.0} % of that; fewer if chats and answers push shared prompts out of memory",
        100.0 * rate / capacity
    )
}

/// The two parts of `150 x 6000`; `None`: nothing.
fn product<'a>(answer: &'a str, example: &str) -> Result<Option<(&'a str, &'a str)>, String> {
    let is_zero = |part: &str| part.trim_end_matches(char::is_alphabetic).parse() == Ok(0.0);
    match answer
        .split_once(['x', '×'])
        .map(|(count, each)| (count.trim(), each.trim()))
    {
        _ if [NOTHING, "0"].contains(&answer) => Ok(None),
        Some(parts) if <[_; 2]>::from(parts).into_iter().any(is_zero) => Err(format!(
            "needs two parts above 0, such as {example}; or write {NOTHING}"
        )),
        None => Err(format!(
            "needs two parts, such as {example}; or write {NOTHING}"
        )),
        parts => Ok(parts),
    }
}

/// The scenario file of these answers, or what is wrong with one.
fn file(name: &str, answers: &[String; 10], rate: Option<f64>) -> Result<String, String> {
    let [
        router,
        gateways,
        servers,
        requests,
        shared,
        prompt,
        output,
        chat,
        model,
        goal,
    ] = answers;
    let today = router.to_lowercase().replace([' ', '-'], "_");
    if PolicyConfig::called(&today).is_none() {
        let known = OTHERS.join(", ");
        return Err(format!(
            "is not known; write {known}, or another of `lbsim list systems`"
        ));
    }
    if requests.contains('%') {
        return Err(
            "is a share, and what servers can do depends on the router; write a rate: 10/s".into(),
        );
    }
    let others = OTHERS.into_iter().filter(|other| *other != today);
    let policies: Vec<&str> = std::iter::once(&*today).chain(others).collect();
    let (model, [prefill, step, context, memory, longest]) = numbers(model)?;
    let (shared, rate) = (product(shared, "150 x 6000")?, rate.unwrap_or(10.0));
    // Without any, each prompt begins in its own way.
    let (documents, size) = shared.unwrap_or(("1000000000", "1"));
    // Each document is read several times, and each chat goes on.
    let mut again_s = shared
        .and_then(|_| documents.parse::<f64>().ok())
        .unwrap_or(0.0)
        / rate;
    let (chat, mut chats) = (product(chat, "8 x 30s")?, String::new());
    let shared_size = shared.map_or("0", |(_, size)| size);
    check_length(
        longest,
        [
            shared_size,
            prompt,
            output,
            chat.map_or("1", |(count, _)| count),
        ],
    )?;
    if let Some((questions, apart)) = chat {
        let problem = |_| format!("{apart} is no time from one question to the next, such as 30s");
        let apart_s = seconds(parse_duration(apart).map_err(problem)?);
        let (count, questions) = ((rate * apart_s).ceil(), value(questions));
        chats = format!(
            "sessions = {{ count = {count}, requests = {questions}, history = true }} # chats that are open, and the questions of one\n"
        );
        again_s = again_s.max(apart_s);
    }
    let warmup_s = (5.0 * again_s).clamp(60.0, 600.0).ceil();
    let drain_s = (TOKEN_S * output.parse::<f64>().unwrap_or(0.0))
        .max(60.0)
        .ceil();
    let written = [
        ("DURATION", format!("\"{}s\"", warmup_s + 200.0)),
        ("WARMUP", format!("\"{warmup_s}s\"")),
        ("DRAIN", format!("\"{drain_s}s\"")),
        ("POLICIES", toml::Value::from(policies).to_string()),
        ("GATEWAYS", value(gateways)),
        ("SERVERS", value(servers)),
        ("PREFILL", value(prefill)),
        ("STEP", value(step)),
        ("CONTEXT", value(context)),
        ("MEMORY", value(memory)),
        ("RATE", value(requests)),
        ("DOCUMENTS", value(documents)),
        ("SHARED", value(size)),
        ("PROMPT", value(prompt)),
        ("OUTPUT", value(output)),
        ("CHATS\n", chats),
        ("GOAL", value(goal)),
        ("MODEL", model.to_owned()),
        ("NAME", toml::Value::from(name).to_string()),
    ];
    Ok(fill(include_str!("llm.toml"), &written))
}

/// Servers refuse a request that is longer than the context of the model. Of a chat, the last one is the longest.
fn check_length(longest: &str, parts: [&str; 4]) -> Result<(), String> {
    let most: f64 = longest
        .parse()
        .map_err(|_| format!("max_model_len={longest} is no number of tokens"))?;
    // What is no number is for the reader of scenarios to refuse.
    let [shared, prompt, output, questions] = parts.map(|part| part.parse().unwrap_or(0.0_f64));
    let needed = shared + questions * (prompt + output);
    if needed <= most {
        return Ok(());
    }
    let chat = if questions > 1.0 {
        format!(", both {questions} times in a --chat")
    } else {
        String::new()
    };
    Err(format!(
        "the model takes at most {most} tokens, but a request has {needed}: --shared {shared}, --prompt {prompt} and \
         --output {output}{chat}; write fewer tokens, or name a model with a longer context"
    ))
}

/// The name and the numbers of a known server; or where they come from, and as they are written.
pub(super) fn numbers(model: &str) -> Result<(&str, [&str; 5]), String> {
    let plain = |text: &str| text.to_lowercase().replace([' ', '-', '_', 'x'], "");
    let mut meant = MEASURED
        .iter()
        .filter(|(name, _)| plain(name).starts_with(&plain(model)));
    if let (Some(known), None) = (meant.next(), meant.next()) {
        return Ok(*known);
    }
    if !model.contains('=') {
        let known = MEASURED.map(|(name, _)| name).join(", ");
        return Err(format!(
            "is not known; known: {known}. For any other, download its config.json from Hugging Face and write \
             'config.json on 2 h100', or what you have measured: prefill=15928/s,step=15.5ms,memory=320000"
        ));
    }
    let (origin, pairs) = model.rsplit_once(": ").unwrap_or(("as measured", model));
    let (keys, mut given) = (
        ["prefill", "step", "context", "memory", "max_model_len"],
        ["", "", "40us", "", ANY],
    );
    for pair in pairs.split(',') {
        let (key, value) = pair.split_once('=').unwrap_or((pair, ""));
        let place = keys.iter().position(|known| *known == key.trim());
        given[place.ok_or(format!("`{key}` is none of {}", keys.join(", ")))?] = value.trim();
    }
    match given.iter().position(|value| value.is_empty()) {
        Some(missing) => Err(format!(
            "{}= is missing: docs/affinity.md says how to measure it",
            keys[missing]
        )),
        None => Ok((origin, given)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_model_is_known_or_measured() {
        assert_eq!(numbers("Qwen3-32B on 2 x H100"), Ok(MEASURED[0]));
        assert_eq!(numbers("qwen3-32b"), Ok(MEASURED[0]));
        let (_, own) = numbers("prefill=9000/s, step=20ms, memory=100000").expect("all three");
        assert_eq!(own, ["9000/s", "20ms", "40us", "100000", ANY]);
        for (model, problem) in [
            ("", "is not known"),
            ("gpt-oss", "qwen3-32b on 2 h100"),
            ("prefill=9/s,step=2ms", "memory= is missing"),
            (
                "prefill=9/s,step=2ms,memory=9,contxt=1us",
                "`contxt` is none of",
            ),
        ] {
            assert!(
                numbers(model).expect_err(model).contains(problem),
                "{model}"
            );
        }
    }

    #[test]
    fn chats_follow_from_the_rate_and_batch_jobs_are_possible() {
        let mut answers = FORM.examples();
        let scenario = FORM.read("llm", &answers).expect("possible");
        assert_eq!((scenario.server_count(), scenario.policies.len()), (8, 8));
        assert!(
            FORM.accept(&mut answers, 7, "8 x 30")
                .expect_err("a unit")
                .contains("no time")
        );
        FORM.accept(&mut answers, 7, "8 x 30s").expect("possible");
        let text = file("llm", &answers, Some(6.0)).expect("possible");
        let text = text.replace("\n# ", "\n## ").replace("\n#", "\n");
        let scenario = Scenario::parse(&text, &[], &|_| Err(String::new())).expect("valid");
        let chats = scenario.workload.sessions.expect("chats");
        assert_eq!(
            (chats.count, chats.requests, scenario.requests.len()),
            (Some(180), Some(8.0), 1)
        );
    }
}
