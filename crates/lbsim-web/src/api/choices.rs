//! `GET /choices`: everything that the page needs at startup.

use lbsim_report::format::capitalize;
use lbsim_runner::util::files;
use serde::Serialize;
use sim_core::config::{CustomPolicy, PRESETS, PolicyConfig, Preset, SYSTEMS};

use super::session::OpenedFile;

#[derive(Serialize)]
pub(super) struct Choices<'s> {
    policies: Vec<PolicyChoice>,
    /// The scenario file that was passed to `lbsim ui`, or `None` if the page started without a
    /// file.
    opened: Option<OpenedFile<'s>>,
    examples: Vec<ExampleChoice>,
    /// The steps of `data/tour.toml`.
    tour: toml::Value,
    /// The scenarios that the tour uses in addition to the bundled examples, by name.
    tour_scenarios: toml::Value,
    /// The HTML of the guide to which the tour links at its end. `lbsim ui` has no other
    /// documentation to link to, because it works offline.
    guide: &'static str,
}

#[derive(Serialize)]
struct PolicyChoice {
    name: &'static str,
    /// The name of the real proxy that the policy models, or `None` for a generic policy.
    #[serde(skip_serializing_if = "Option::is_none")]
    title: Option<&'static str>,
    about: String,
    /// The heading under which the policy is listed.
    group: &'static str,
}

#[derive(Serialize)]
struct ExampleChoice {
    name: &'static str,
    about: String,
    /// The heading under which the example is listed: the question that it answers.
    group: String,
    toml: &'static str,
}

impl<'s> Choices<'s> {
    pub(super) fn new(opened: Option<OpenedFile<'s>>, custom: &[CustomPolicy]) -> Self {
        let mut tour: toml::Table = files::embedded_text("tour.toml")
            .parse()
            .expect("tour.toml is valid");
        Self {
            policies: policies(custom),
            opened,
            examples: examples(),
            tour: tour.remove("step").expect("tour.toml has steps"),
            tour_scenarios: tour.remove("scenarios").expect("tour.toml has scenarios"),
            guide: include_str!(concat!(env!("OUT_DIR"), "/guide.html")),
        }
    }
}

/// Lists the policies that the page offers: proxies in a typical configuration, then proxies with a
/// specific algorithm (the presets), and then the generic policies.
fn policies(custom: &[CustomPolicy]) -> Vec<PolicyChoice> {
    let systems = SYSTEMS.iter().map(|system| PolicyChoice {
        name: system.name,
        title: Some(system.title),
        about: system.describe(&system.default_variant()),
        group: "Proxies in a typical configuration",
    });
    let presets = PRESETS.iter().map(|preset| {
        let policy = PolicyConfig::resolve(preset.name).expect("every preset is a policy");
        // Describe only the algorithm. The policy's full description may name a different proxy
        // that uses the same algorithm.
        PolicyChoice {
            name: preset.name,
            title: Some(preset.system),
            about: capitalize(policy.mechanism()),
            group: "Proxies with a specific algorithm",
        }
    });
    let others = lbsim_report::analysis::policies(custom)
        .filter(|policy| Preset::named(policy.name()).is_none())
        .map(|policy| PolicyChoice {
            name: policy.name(),
            title: None,
            about: policy.description().to_owned(),
            group: "Generic policies",
        });
    systems.chain(presets).chain(others).collect()
}

fn examples() -> Vec<ExampleChoice> {
    let mut choices = Vec::new();
    for (question, examples) in files::examples_by_question() {
        choices.extend(examples.into_iter().map(|example| ExampleChoice {
            name: example.name,
            about: files::description(example.text),
            group: question.clone(),
            toml: example.text,
        }));
    }
    choices
}
