//! `lbsim new --llm`: a fleet that serves a language model, in the words of those who run one.

use super::{Form, fill, value};

/// Servers that were measured: what people call them, prompt tokens read a second, step, context and tokens in memory.
/// Qwen: llm-d guides/recipes/router/calibration; Llama: llm-d-benchmark, ladders of 2025.
const MEASURED: [(&str, [&str; 4]); 2] = [
    ("qwen3-32b on 2 h100", ["15928/s", "15.5ms", "40us", "320000"]),
    ("llama-70b on 4 h100", ["11500/s", "21ms", "25us", "461376"]),
];

/// What today's router is compared with.
const OTHERS: [&str; 7] =
    ["vllm", "sglang", "llm_d", "llm_d_affinity", "llm_d_precise", "dynamo", "ring_hash"];

pub const FORM: Form<9> = Form { name: "llm", may_miss: &["policy", "nodes.count"], file };

/// The scenario file of these answers, or what is wrong with one.
fn file(name: &str, answers: &[String; 9], rate: Option<f64>) -> Result<String, String> {
    let [router, gateways, servers, requests, model, shared, prompt, output, goal] = answers;
    let today = router.to_lowercase().replace([' ', '-'], "_");
    let others = OTHERS.into_iter().filter(|other| *other != today);
    let policies: Vec<&str> = std::iter::once(&*today).chain(others).collect();
    let [prefill, step, context, memory] = numbers(model)?;
    let (documents, size) = shared.split_once(['x', '×']).ok_or(
        "is no number and size, such as 150 x 6000; or 1 x 0 if they have nothing in common",
    )?;
    let has_common = size.trim() != "0";
    // Each document is read several times.
    let documents_read_s = documents.trim().parse::<f64>().unwrap_or(0.0) / rate.unwrap_or(10.0);
    let warmup_s = (5.0 * documents_read_s).clamp(60.0, 600.0).ceil();
    let written = [
        ("NAME", toml::Value::from(name).to_string()),
        ("DURATION", format!("\"{}s\"", warmup_s + 200.0)),
        ("WARMUP", format!("\"{warmup_s}s\"")),
        ("POLICIES", toml::Value::from(policies).to_string()),
        ("GATEWAYS", value(gateways)),
        ("MODEL", model.clone()),
        ("SERVERS", value(servers)),
        ("PREFILL", value(&prefill)),
        ("STEP", value(&step)),
        ("CONTEXT", value(&context)),
        ("MEMORY", value(&memory)),
        ("RATE", value(requests)),
        ("DOCUMENTS", value(documents)),
        ("SHARED", value(if has_common { size } else { "1" })),
        ("PROMPT", value(prompt)),
        ("OUTPUT", value(output)),
        ("GOAL", value(goal)),
    ];
    Ok(fill(include_str!("llm.toml"), &written))
}

/// Of a known server, or as they are written.
pub(super) fn numbers(model: &str) -> Result<[String; 4], String> {
    let plain = |text: &str| text.to_lowercase().replace([' ', '-', '_', 'x'], "");
    let mut meant = MEASURED.iter().filter(|(name, _)| plain(name).starts_with(&plain(model)));
    if let (Some((_, numbers)), None) = (meant.next(), meant.next()) {
        return Ok(numbers.map(str::to_owned));
    }
    let given = |key: &str| {
        let pair = model.split(',').filter_map(|pair| pair.split_once('='));
        let found = pair.into_iter().find(|(name, _)| name.trim() == key);
        found.map(|(_, value)| value.trim().to_owned())
    };
    let names: Vec<&str> = MEASURED.iter().map(|(name, _)| *name).collect();
    let known = names.join(", ");
    let missing = format!(
        "is not known; known: {known}; or write `config.json on 2 h100`, or prefill=...,step=...,memory=..."
    );
    let [prefill, step, memory] = ["prefill", "step", "memory"].map(given);
    let context = given("context").unwrap_or_else(|| "40us".to_owned());
    match (prefill, step, memory) {
        (Some(prefill), Some(step), Some(memory)) => Ok([prefill, step, context, memory]),
        _ => Err(missing),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_model_is_known_or_measured() {
        assert_eq!(
            numbers("Qwen3-32B on 2 x H100").map(|numbers| numbers[1].clone()),
            Ok("15.5ms".into())
        );
        assert_eq!(numbers("qwen3-32b"), numbers("Qwen3-32B on 2 x H100"));
        assert!(numbers("").is_err());
        let own = numbers("prefill=9000/s, step=20ms, memory=100000").expect("all three");
        assert_eq!(own, ["9000/s", "20ms", "40us", "100000"]);
        assert!(numbers("gpt-oss").expect_err("unknown").contains("qwen3-32b on 2 h100"));
        let answers = FORM.examples();
        let scenario = FORM.read("llm", &answers).expect("possible");
        assert_eq!((scenario.server_count(), scenario.policies.len()), (8, 7));
        assert!(
            file("llm", &answers, None)
                .expect("possible")
                .lines()
                .filter(|l| !l.is_empty())
                .count()
                < 25
        );
    }
}
