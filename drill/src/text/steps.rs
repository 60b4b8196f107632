//! Tells the user how to apply a change: what to write where, and how to reload the proxy.

use std::fmt::{self, Display};

use lbsim_import::proxy::Format;
use lbsim_report::format::{shell_quote, wrap};
use sim_core::config::SystemId;

use super::diff::{DiffLine, RedactedDiff};
use super::format::capitalize;
use crate::analysis::{Change, ChangePart, Directive, DrillReport, are_pods};

/// One instruction, with the configuration lines that it refers to. It is displayed in color.
pub struct Step {
    /// The instruction, such as ``In the `backend` section, set:``. A diff may need none.
    pub instruction: String,
    /// The lines to write, or a whole diff.
    pub lines: Vec<DiffLine>,
}

impl Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if !self.instruction.is_empty() {
            f.write_str(&wrap(&self.instruction))?;
        }
        let mut lines = self.lines.iter();
        lines.try_for_each(|line| writeln!(f, "{}", line.styled()))
    }
}

/// Returns the steps that apply `change`: the diff of the user's files if there is one, followed by
/// what the diff does not cover. `backend` is the name of the edited backend.
pub fn steps(change: &Change, backend: Option<&str>) -> Vec<Step> {
    let diff = RedactedDiff::new(change, backend).map(|diff| Step {
        instruction: if diff.is_complete {
            String::new()
        } else {
            RedactedDiff::LEGEND.to_owned()
        },
        lines: diff.compact_lines,
    });
    let outside_diff = manual_steps(change.parts.iter().filter(|part| !part.is_in_files));
    diff.into_iter().chain(outside_diff).collect()
}

/// Returns one step for each place in which `parts` set or remove directives.
pub fn manual_steps<'c>(parts: impl IntoIterator<Item = &'c ChangePart>) -> Vec<Step> {
    let mut steps: Vec<Step> = Vec::new();
    for part in parts {
        for directive in &part.directives {
            let (verb, to_line): (_, fn(String) -> DiffLine) = if directive.is_removed {
                ("remove", DiffLine::Removed)
            } else {
                ("set", DiffLine::Added)
            };
            let instruction = format!("{}, {verb}:", capitalize(&location(part, directive)));
            let lines = directive
                .text
                .lines()
                .map(|line| to_line(format!(" {line}")));
            match steps
                .iter_mut()
                .find(|step| step.instruction == instruction)
            {
                Some(step) => step.lines.extend(lines),
                None => steps.push(Step {
                    instruction,
                    lines: lines.collect(),
                }),
            }
        }
    }
    steps
}

/// Describes where a directive of `part` belongs, including its tier.
pub fn location(part: &ChangePart, directive: &Directive) -> String {
    match &part.tier {
        Some(tier) => format!("for the tier `{tier}`, {}", directive.location),
        None => directive.location.clone(),
    }
}

/// Says how to validate and load the configuration after applying the patch. Returns `None`
/// if the scenario has several tiers, or if the proxy has no known procedure.
pub fn reload_instructions(report: &DrillReport) -> Option<String> {
    let change = report.whole_patch()?;
    let scenario = &report.baseline().point.scenario;
    let (system, _) = scenario.policies[0]
        .system()
        .filter(|_| scenario.dependencies.is_empty())?;
    let changed_file = change
        .files
        .as_ref()
        .and_then(|files| files.changed().next());
    let changed_file = changed_file.map(|(original, _)| original);
    let format = match (changed_file.and_then(Format::detect), system.id) {
        (Some(format), _) => format,
        (
            None,
            SystemId::Haproxy
            | SystemId::Nginx
            | SystemId::Envoy
            | SystemId::Istio
            | SystemId::Linkerd
            | SystemId::Kubernetes
            | SystemId::AwsAlb,
        ) if are_pods(Some(system.id), &scenario.servers[0]) => Format::Kubernetes,
        (None, SystemId::Haproxy) => Format::Haproxy,
        (None, SystemId::Nginx) => Format::Nginx,
        (None, SystemId::Envoy) => Format::Envoy,
        (None, SystemId::Caddy) => Format::Caddy,
        (None, SystemId::Traefik) => Format::Traefik,
        (None, _) => return None,
    };
    let file = shell_quote(changed_file.map_or(format.default_file_name(), |file| file.name()));
    Some(match format {
        Format::Kubernetes => {
            // A plain `kubectl apply` would bypass Kustomize, Helm or GitOps.
            format!(
                "Check the file with `kubectl apply --dry-run=server -f {file}`, then deploy as usual."
            )
        }
        Format::Haproxy => format!("`haproxy -c -f {file} && systemctl reload haproxy`"),
        Format::Nginx => "`nginx -t && nginx -s reload`".to_owned(),
        Format::Envoy => {
            format!("Check the file with `envoy --mode validate -c {file}`, then restart Envoy.")
        }
        Format::Caddy => {
            format!("`caddy validate --config {file} && caddy reload --config {file}`")
        }
        Format::Traefik => {
            format!("Traefik reloads {file} automatically. Check its log for errors.")
        }
        Format::Compose => {
            format!(
                "Check the file with `docker compose -f {file} config --quiet`, then deploy as usual."
            )
        }
    })
}
