//! The four numbers of a server from the `config.json` of its model and the data sheet of its GPUs.

use serde_json::Value;

/// Memory that CUDA sees [GiB], its bandwidth [TB/s], and dense operations on 16 bits [TFLOP/s].
const GPUS: [(&str, [f64; 3]); 8] = [
    ("h100", [79.6, 3.35, 989.0]),
    ("h200", [140.4, 4.8, 989.0]),
    ("b200", [179.0, 8.0, 2250.0]),
    ("a100", [80.0, 2.04, 312.0]),
    ("a100-40gb", [40.0, 1.56, 312.0]),
    ("l40s", [45.0, 0.864, 362.0]),
    ("l4", [22.5, 0.3, 121.0]),
    ("a10g", [22.5, 0.6, 70.0]),
];

/// vLLM: --gpu-memory-utilization.
const USED: f64 = 0.9;
/// What a GPU needs besides weights and KV cache [bytes]. This and the next two lie between the servers that were measured.
const OVERHEAD: f64 = 3e9;
/// Share of the bandwidth that a step reaches.
const OF_BANDWIDTH: f64 = 0.56;
/// Share of the operations that a prompt reaches.
const OF_OPERATIONS: f64 = 0.47;

/// GPUs in one machine: between machines a step waits for the network.
const GPUS_MAX: f64 = 8.0;

/// `gpus`: such as `2 h100`. Returns how far to trust it, and `: prefill=...,step=...,context=...,memory=...,max_model_len=...`.
pub fn estimate(config: &str, gpus: &str) -> Result<String, String> {
    let (count, [gib, tb_per_s, tflop_per_s]) = gpus_of(gpus)?;
    let root: Value =
        serde_json::from_str(config).map_err(|error| format!("is no JSON: {error}"))?;
    let Model {
        parameters,
        weight_bytes,
        token_bytes,
        heads,
        kv_heads,
        longest,
    } = Model::read(&root)?;
    if !(1.0..=GPUS_MAX).contains(&count) {
        return Err("write the GPUs of one server, 1 to 8 (vLLM: --tensor-parallel-size); --servers says how many of these there are".into());
    }
    if heads % count > 0.0 {
        return Err(format!(
            "has {heads} attention heads, which vLLM cannot divide among {count} GPUs"
        ));
    }
    // With more GPUs than heads, several have the same one.
    let token_bytes = token_bytes * (count / kv_heads).max(1.0);
    let room = count * (gib * f64::from(1 << 30) * USED - OVERHEAD);
    if room <= weight_bytes {
        let [needed, room] = [weight_bytes / 1e9, room / 1e9];
        return Err(format!(
            "has {needed:.0} GB of weights, and these GPUs have room for {room:.0}"
        ));
    }
    let longest = longest.map_or_else(String::new, |most| format!(",max_model_len={most:.0}"));
    let bytes_per_s = count * tb_per_s * 1e12;
    Ok(format!(
        "estimated for {gpus}; on 2 and 4 H100 that is within 15 %, elsewhere measure it: prefill={:.0}/s,step={:.1}ms,context={:.0}us,memory={:.0}{longest}",
        OF_OPERATIONS * count * tflop_per_s * 1e12 / (2.0 * parameters),
        1e3 * weight_bytes / (OF_BANDWIDTH * bytes_per_s),
        1e6 * 1000.0 * token_bytes / bytes_per_s,
        (room - weight_bytes) / token_bytes,
    ))
}

fn gpus_of(text: &str) -> Result<(f64, [f64; 3]), String> {
    let text = text.trim().to_lowercase();
    let name = text.trim_start_matches(|letter: char| letter.is_ascii_digit());
    let count = text[..text.len() - name.len()].parse().unwrap_or(1.0);
    let name = name.trim_start_matches([' ', 'x', '×']);
    let gpu = GPUS.iter().find(|(known, _)| *known == name);
    let known = GPUS.map(|(name, _)| name).join(", ");
    let problem = format!("on which GPUs? Write `config.json on 2 h100`; known: {known}");
    gpu.map(|(_, gpu)| (count, *gpu)).ok_or(problem)
}

struct Model {
    parameters: f64,
    weight_bytes: f64,
    /// Of the KV cache.
    token_bytes: f64,
    heads: f64,
    kv_heads: f64,
    /// Most tokens of a prompt and its answer.
    longest: Option<f64>,
}

impl Model {
    fn read(root: &Value) -> Result<Self, String> {
        // Models that also see have their language model below.
        let text = root.get("text_config").unwrap_or(root);
        let number = |key: &str| text[key].as_f64().filter(|number| *number > 0.0);
        let needed = |key: &str| match &text[key] {
            Value::Null => Err(format!("has no `{key}`")),
            value => number(key).ok_or(format!(
                "has {value} as `{key}`, which is no number above 0"
            )),
        };
        let or = |key: &str, usual| {
            if text[key].is_null() {
                Ok(usual)
            } else {
                needed(key)
            }
        };
        let measure = "lbsim cannot work that out; write what you have measured: prefill=...,step=...,memory=...";
        if ["num_local_experts", "num_experts", "n_routed_experts"].map(number) != [None; 3] {
            return Err(format!("is a mixture of experts: {measure}"));
        }
        let is_other = |layer: &Value| layer != "full_attention";
        if text["layer_types"]
            .as_array()
            .is_some_and(|layers| layers.iter().any(is_other))
            || number("sliding_window").is_some() && text["use_sliding_window"] != false
            || number("kv_lora_rank").is_some()
        {
            return Err(format!(
                "has layers that do not keep each token in full: {measure}"
            ));
        }
        let (layers, width) = (needed("num_hidden_layers")?, needed("hidden_size")?);
        let heads = needed("num_attention_heads")?;
        let kv_heads = or("num_key_value_heads", heads)?;
        let head = or("head_dim", width / heads)?;
        let layer = width * (2.0 * head * (heads + kv_heads) + 3.0 * needed("intermediate_size")?);
        let tables = if text["tie_word_embeddings"] == true {
            1.0
        } else {
            2.0
        };
        let words = tables * width * needed("vocab_size")?;
        // vLLM serves in 16 bits what is not quantised.
        let quantised = &root["quantization_config"];
        let of_group = &quantised["config_groups"]["group_0"]["weights"]["num_bits"];
        let usual = if quantised["load_in_4bit"] == true {
            4.0
        } else {
            8.0
        };
        let bits = quantised["bits"].as_f64().or(of_group.as_f64());
        let bits = bits.unwrap_or(if quantised.is_null() { 16.0 } else { usual });
        // As vLLM derives --max-model-len: some kinds of scaling are in the number already.
        let (rope, positions) = (&text["rope_scaling"], number("max_position_embeddings"));
        let factor = rope["factor"].as_f64().unwrap_or(1.0);
        let longest = match rope["rope_type"].as_str().or(rope["type"].as_str()) {
            Some("llama3" | "longrope" | "su") => positions,
            Some("yarn") => rope["original_max_position_embeddings"]
                .as_f64()
                .or(positions)
                .map(|own| own * factor),
            _ => positions.map(|own| own * factor),
        };
        Ok(Self {
            longest,
            parameters: layers * layer + words,
            weight_bytes: layers * layer * bits / 8.0 + 2.0 * words,
            token_bytes: 4.0 * layers * kv_heads * head,
            heads,
            kv_heads,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::questions::llm::numbers;

    const QWEN: &str = r#"{ "head_dim": 128, "hidden_size": 5120, "intermediate_size": 25600, "num_attention_heads": 64,
        "num_hidden_layers": 64, "num_key_value_heads": 8, "sliding_window": null, "vocab_size": 151936 }"#;
    const LLAMA: &str = r#"{ "hidden_size": 8192, "intermediate_size": 28672, "num_attention_heads": 64,
        "num_hidden_layers": 80, "num_key_value_heads": 8, "vocab_size": 128256 }"#;

    fn figures(model: &str) -> [f64; 4] {
        let figure = |text: &str| text.trim_end_matches(['/', 's', 'm', 'u']).parse();
        let [speeds @ .., _] = numbers(model).expect(model).1;
        speeds.map(|text| figure(text).expect("a number"))
    }

    #[test]
    fn estimates_are_near_the_servers_that_were_measured() {
        for (config, gpus, name) in [(QWEN, "2 x H100", "qwen"), (LLAMA, "4h100", "llama")] {
            let (found, real) = (figures(&estimate(config, gpus).expect(name)), figures(name));
            for (number, slack) in [0.15, 0.15, 0.05, 0.03].into_iter().enumerate() {
                assert!(
                    (found[number] / real[number] - 1.0).abs() < slack,
                    "{found:?} {real:?}"
                );
            }
        }
    }

    #[test]
    fn the_longest_request_follows_the_scaling_of_positions() {
        for (scaling, longest) in [
            ("null", "=40960"),
            (r#"{ "rope_type": "llama3", "factor": 8 }"#, "=40960"),
            (r#"{ "type": "linear", "factor": 2 }"#, "=81920"),
            (
                r#"{ "rope_type": "yarn", "factor": 4, "original_max_position_embeddings": 32768 }"#,
                "=131072",
            ),
        ] {
            let keys =
                format!(r#"{{ "max_position_embeddings": 40960, "rope_scaling": {scaling},"#);
            let found = estimate(&QWEN.replacen('{', &keys, 1), "2 h100").expect(scaling);
            assert!(found.ends_with(longest), "{found}");
        }
    }

    #[test]
    fn what_does_not_fit_or_is_built_otherwise_is_refused() {
        let with = |key: &str| LLAMA.replacen('{', &format!("{{ {key},"), 1);
        assert!(estimate(&with(r#""quantization_config": { "bits": 4 }"#), "h100").is_ok());
        for (config, gpus, problem) in [
            (LLAMA, "h100", "141 GB of weights"),
            (LLAMA, "3 h100", "cannot divide among 3"),
            (LLAMA, "64 h100", "the GPUs of one server"),
            (LLAMA, "2 tpu", "known: h100"),
            (&with(r#""num_experts": 8"#), "8 h100", "mixture of experts"),
            (&with(r#""sliding_window": 4096"#), "8 h100", "each token"),
            ("{}", "h100", "num_hidden_layers"),
            (&with(r#""head_dim": "128""#), "8 h100", "no number above 0"),
        ] {
            assert!(
                estimate(config, gpus).expect_err(problem).contains(problem),
                "{problem}"
            );
        }
    }
}
