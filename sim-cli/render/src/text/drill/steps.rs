//! Tells the user how to apply a change: what to write where, and how to reload the proxy.

use std::fmt::{self, Display, Write};

use lbsim_analysis::drill::{Change, Directive, DrillReport, Placeholder, are_pods};
use lbsim_import::proxy::patch::ConfigFile;

use super::diff::{DiffLine, unified_diff};
use super::format::capitalize;
use crate::format::wrap;

/// One instruction, with the configuration lines that it refers to. It is displayed in color.
pub struct Step {
    /// The instruction, such as ``In the `backend` section, set:``.
    pub instruction: String,
    /// The lines to write, or a whole diff.
    pub lines: Vec<DiffLine>,
}

impl Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&wrap(&self.instruction))?;
        let mut lines = self.lines.iter();
        lines.try_for_each(|line| writeln!(f, "{}", line.styled()))
    }
}

/// Returns the steps that apply `change`: one with a diff against `file` where that is possible,
/// and otherwise one for each place that gets new lines.
pub fn steps(change: &Change, file: Option<&ConfigFile>) -> Vec<Step> {
    match file.and_then(|file| diff(change, file)) {
        Some(lines) => vec![Step {
            instruction: "Make this edit by hand, or pass the diff to `patch -p0`:".to_owned(),
            lines,
        }],
        None => change.directives_by_location().map(manual_step).collect(),
    }
}

/// Returns the diff that applies `change` to `file`, or `None` if the change needs manual work.
pub fn diff(change: &Change, file: &ConfigFile) -> Option<Vec<DiffLine>> {
    Some(unified_diff(file, &change.edits(file)?))
}

/// Describes where a directive belongs, including its tier.
pub fn location(directive: &Directive) -> String {
    match &directive.tier {
        Some(tier) => format!("for the tier `{tier}`, {}", directive.location),
        None => directive.location.clone(),
    }
}

/// Returns the step for directives that share a location.
fn manual_step(directives: &[Directive]) -> Step {
    let mut instruction = String::new();
    for placeholder in directives.iter().flat_map(Directive::placeholders) {
        let _ = writeln!(instruction, "{}", placeholder_instruction(placeholder));
    }
    let place = capitalize(&location(&directives[0]));
    let to_line = |directive: &Directive| DiffLine::Added(format!(" {}", directive.text));
    Step {
        instruction: format!("{instruction}{place}, set:"),
        lines: directives.iter().map(to_line).collect(),
    }
}

/// Tells the user what to replace a placeholder with.
fn placeholder_instruction(placeholder: Placeholder) -> String {
    let token = placeholder.token();
    match placeholder {
        Placeholder::HealthCheckPath => format!(
            "Replace `{token}` below with a path that returns 200. A wrong path marks every \
             server down."
        ),
        Placeholder::ContainerPort => format!(
            "Replace `{token}` below with the port that the container listens on. A wrong port \
             fails every pod."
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
                "`kubectl apply --dry-run=server -f FILE && kubectl apply -f FILE`",
            ),
            "haproxy" => (
                "haproxy.cfg",
                "`haproxy -c -f FILE && systemctl reload haproxy`",
            ),
            "nginx" => ("nginx.conf", "`nginx -t && nginx -s reload`"),
            "envoy" => (
                "envoy.yaml",
                "Check the file with `envoy --mode validate -c FILE`, then restart Envoy.",
            ),
            "caddy" => (
                "Caddyfile",
                "`caddy validate --config FILE && caddy reload --config FILE`",
            ),
            "traefik" => (
                "dynamic.yaml",
                "Traefik reloads FILE automatically. Check its log for errors.",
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
    Reload::for_best_change(report).map_or("config", |reload| reload.default_file)
}

/// Says how to validate and load the configuration after applying the best recommendation.
pub fn reload_instructions(report: &DrillReport, file: Option<&ConfigFile>) -> Option<String> {
    let reload = Reload::for_best_change(report)?;
    let name = file.map_or(reload.default_file, |file| &file.name);
    Some(reload.instructions.replace("FILE", name))
}

#[cfg(test)]
mod tests;
