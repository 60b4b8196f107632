//! Tells the user how to apply a change: what to write where, and how to reload the proxy.

use std::fmt::Write;

use lbsim_analysis::drill::{Change, Directive, DrillReport, Placeholder, are_pods};
use lbsim_import::proxy::patch::{ConfigFile, Edit};

use super::format::{letter, wrap};

/// One instruction, with the configuration lines that it refers to.
pub struct Step {
    /// The instruction, such as `Add after line 4 of haproxy.cfg:`.
    pub instruction: String,
    /// The lines to write.
    pub lines: Vec<String>,
}

impl Step {
    /// Formats the step for the terminal, with `indent` before each line.
    pub(super) fn format(&self, indent: &str) -> String {
        let mut text = String::new();
        for line in wrap(&self.instruction).lines() {
            let _ = writeln!(text, "{indent}{line}");
        }
        for line in &self.lines {
            let _ = writeln!(text, "{indent}  {line}");
        }
        text
    }
}

/// Returns the steps that apply `change`. They are exact edits to `file` where that is possible,
/// and otherwise describe where each directive belongs.
pub fn steps(change: &Change, file: Option<&ConfigFile>) -> Vec<Step> {
    let Some((file, edits)) = file.and_then(|file| Some((file, change.edits(file)?))) else {
        return change.directives_by_location().map(manual_step).collect();
    };
    // A backend can have hundreds of `server` lines, so only the first edit to them is shown.
    let edits_server = |edit: &Edit| edit.text.trim_start().starts_with("server");
    edits
        .chunk_by(|a, b| edits_server(a) && edits_server(b))
        .map(|similar_edits| edit_step(similar_edits, &file.name))
        .collect()
}

/// Formats the steps for the recommendation with this index, labeled with its letter.
pub fn labeled_steps(index: usize, change: &Change, file: Option<&ConfigFile>) -> String {
    let steps = steps(change, file);
    let text: String = steps.iter().map(|step| step.format("     ")).collect();
    format!("  {}  {}", letter(index), text.trim_start())
}

/// Describes where a directive belongs, including its tier.
pub fn location(directive: &Directive) -> String {
    match &directive.tier {
        Some(tier) => format!("for `{tier}`, {}", directive.location),
        None => directive.location.clone(),
    }
}

/// Returns the step for directives that share a location.
fn manual_step(directives: &[Directive]) -> Step {
    let mut instruction = format!("Write {}", location(&directives[0]));
    for placeholder in directives.iter().flat_map(Directive::placeholders) {
        let _ = write!(instruction, ". {}", placeholder_instruction(placeholder));
    }
    Step {
        instruction: instruction + ":",
        lines: directives.iter().map(|line| line.text.clone()).collect(),
    }
}

/// Returns the step for one edit, or for the same edit to several consecutive `server` lines.
fn edit_step(edits: &[Edit], file: &str) -> Step {
    let (first_edit, last_edit) = (&edits[0], &edits[edits.len() - 1]);
    let (first, last) = (first_edit.lines.start, last_edit.lines.end - 1);
    let instruction = if first_edit.lines.is_empty() {
        format!("Add after line {last} of {file}:")
    } else if edits.len() > 1 {
        format!("Change each `server` in lines {first} to {last} of {file} like the first:")
    } else if first == last {
        format!("Change line {first} of {file} to:")
    } else {
        format!("Replace lines {first} to {last} of {file} by:")
    };
    Step {
        instruction,
        lines: first_edit.text.lines().map(str::to_owned).collect(),
    }
}

/// Tells the user what to replace a placeholder with.
fn placeholder_instruction(placeholder: Placeholder) -> String {
    let token = placeholder.token();
    match placeholder {
        Placeholder::HealthCheckPath => format!(
            "Replace `{token}` with a path that returns 200; a wrong path marks every server down"
        ),
        Placeholder::ContainerPort => format!(
            "Replace `{token}` with the port that the container listens on; a wrong port fails \
             every pod"
        ),
    }
}

/// How a changed configuration is put into effect.
struct Reload {
    /// The conventional name of the configuration file.
    default_file: &'static str,
    /// How to validate and load the file. `FILE` stands for its name.
    instructions: &'static str,
}

impl Reload {
    /// Returns the procedure for the best recommendation. Returns `None` if there is no
    /// recommendation, if the scenario has several tiers, or if the proxy has no known procedure.
    fn for_best_change(report: &DrillReport) -> Option<Self> {
        let directives = &report.best()?.change.directives;
        let scenario = &report.baseline().point.scenario;
        let (system, _) = scenario.policies[0]
            .system()
            .filter(|_| scenario.dependencies.is_empty())?;
        let edits_manifest = are_pods(system.name, &scenario.servers[0])
            && directives.iter().all(|line| !line.yaml_path.is_empty());
        let (default_file, instructions) = match system.name {
            _ if edits_manifest => (
                "fleet.yaml",
                "Test it with `kubectl apply --dry-run=server -f FILE`, then `kubectl apply -f \
                 FILE`.",
            ),
            "haproxy" => (
                "haproxy.cfg",
                "Test it with `haproxy -c -f FILE`, then `systemctl reload haproxy`.",
            ),
            "nginx" => (
                "nginx.conf",
                "Test it with `nginx -t`, then `nginx -s reload`.",
            ),
            "envoy" => (
                "envoy.yaml",
                "Test it with `envoy --mode validate -c FILE`, then restart Envoy.",
            ),
            "caddy" => (
                "Caddyfile",
                "Test it with `caddy validate --config FILE`, then `caddy reload --config FILE`.",
            ),
            "traefik" => (
                "dynamic.yaml",
                "Traefik reloads FILE by itself, and logs what it refuses.",
            ),
            _ => return None,
        };
        Some(Self {
            default_file,
            instructions,
        })
    }
}

/// Returns the conventional name of the file that the best recommendation changes.
pub fn default_file_name(report: &DrillReport) -> &'static str {
    Reload::for_best_change(report).map_or("your file", |reload| reload.default_file)
}

/// Says how to validate and load the configuration after applying the best recommendation.
pub fn reload_instructions(report: &DrillReport, file: Option<&ConfigFile>) -> Option<String> {
    let reload = Reload::for_best_change(report)?;
    let name = file.map_or(reload.default_file, |file| &file.name);
    Some(reload.instructions.replace("FILE", name))
}

#[cfg(test)]
mod tests;
