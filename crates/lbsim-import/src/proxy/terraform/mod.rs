//! Terraform files that declare an AWS Application Load Balancer. Each target group is an upstream.
//!
//! All files of an import form one module. Child modules are not read, except for the inputs of
//! those that `terraform-aws-modules` publishes.

mod edit;
mod evaluate;
mod files;
mod functions;
mod resources;
mod value;

use lbsim_redact::UserText;
use sim_core::UserError;
use sim_core::config::SystemId;

use self::evaluate::{Instance, Module};
use self::files::{FileKind, Parsed, parse_files};
use self::resources::{ALB_MODULE_SOURCES, Resources, Route};
use self::value::{Object, Value};
use super::chain::Configuration;
use super::format::Handler;
use super::{Directive, ServerEntry, Upstream};
use crate::{Diagnostic, DiagnosticKind, Location, Mechanism, SourceFile};

pub(super) const HANDLER: Handler = Handler {
    recognizes,
    parse,
    edit: edit::edit,
};

const SERVERS_HINT: &str =
    "pass an access log of the ALB, or set the number of targets in the target group";
/// The attributes of a load balancer that affect its requests to targets.
const LOAD_BALANCER_KEYS: [&str; 2] = ["idle_timeout", "enable_zonal_shift"];
/// The attributes of an Auto Scaling group or an ECS service that affect its servers under load.
const SERVICE_KEYS: [&str; 4] = [
    "health_check_type",
    "instance_refresh",
    "deployment_minimum_healthy_percent",
    "deployment_maximum_percent",
];
/// The attributes whose values the simulation needs. A warning names those that are unknown.
const SIMULATED_KEYS: [&str; 14] = [
    "deregistration_delay",
    "idle_timeout",
    "load_balancing_algorithm_type",
    "load_balancing_anomaly_mitigation",
    "load_balancing_cross_zone_enabled",
    "slow_start",
    "health_check",
    "health_check.interval",
    "health_check.timeout",
    "health_check.healthy_threshold",
    "health_check.unhealthy_threshold",
    "stickiness",
    "stickiness.cookie_duration",
    "target_group_health.unhealthy_state_routing.minimum_healthy_targets_percentage",
];

fn recognizes(file: &SourceFile) -> bool {
    let declares_alb = |line: &str| {
        let has_source = || {
            ALB_MODULE_SOURCES
                .iter()
                .any(|source| line.contains(source))
        };
        line.starts_with("resource \"aws_lb")
            || line.starts_with("resource \"aws_alb")
            || line.trim_start().starts_with("source") && has_source()
    };
    FileKind::of(file.name()).is_some() || file.content().lines().any(declares_alb)
}

/// Returns whether Terraform reads the file at `path` without being told to.
pub fn is_loaded_by_terraform(path: &str) -> bool {
    FileKind::of(path).is_some_and(|kind| kind != FileKind::NamedVariables)
}

fn parse(files: &[SourceFile]) -> Result<Vec<Configuration>, UserError> {
    let parsed = parse_files(files)?;
    let module = Module::new(&parsed);
    let resources = Resources::new(&module);
    let (mut upstreams, mut skipped) = (Vec::new(), Vec::new());
    for group in &resources.target_groups {
        match unsupported_kind(group, &resources) {
            Some(kind) => skipped.push(Diagnostic::item(kind, &group.location)),
            None => upstreams.push(to_upstream(group, &resources)),
        }
    }
    for classic in module.instances("aws_elb") {
        skipped.push(Diagnostic::item(
            "a Classic Load Balancer",
            &classic.location,
        ));
    }
    let has_skipped = !skipped.is_empty();
    let report = || {
        let heading = "only the servers of Application Load Balancers are simulated, not those of ";
        Diagnostic::new(DiagnosticKind::NotSimulated, heading)
            .then(Diagnostic::list(skipped.clone()))
    };
    if upstreams.is_empty() && has_skipped {
        return Err(report().into());
    }
    let unread = parsed.iter().filter(|it| matches!(it.1, Parsed::Unread));
    let report_unread = |file: &SourceFile| {
        let message = "Terraform's JSON syntax is not read, so nothing in this file is simulated";
        let help = "if it configures the load balancer or its servers, write that in a .tf file";
        Diagnostic::at(DiagnosticKind::NotSimulated, &file.line(1), message).with_help(help)
    };
    if let Some((file, _)) = unread.clone().next().filter(|_| upstreams.is_empty()) {
        return Err(report_unread(file).into());
    }
    let foreign_routes = resources.foreign_routes();
    if upstreams.is_empty()
        && let Some((route, group)) = foreign_routes.first()
    {
        return Err(report_foreign(DiagnosticKind::NotSimulated, route, group).into());
    }
    if upstreams.is_empty() {
        let message = "the Terraform files create no `aws_lb_target_group`";
        return Err(UserError::new(message).with_help(
            "pass the folder of the module that declares it, and a .tfvars file with its inputs",
        ));
    }
    for upstream in &mut upstreams {
        for (route, group) in &foreign_routes {
            let kind = if resources.is_main_route(route) {
                DiagnosticKind::DifferentSystem
            } else {
                DiagnosticKind::NotSimulated
            };
            let warning = report_foreign(kind, route, group);
            if !upstream.warnings.iter().any(|it| it.repeats(&warning)) {
                upstream.warnings.push(warning);
            }
        }
        for (file, _) in unread.clone() {
            let warning = report_unread(file);
            let warning = warning.affecting([Mechanism::HealthChecks]);
            upstream.warnings.push(warning);
        }
        upstream.warnings.extend(has_skipped.then(report));
    }
    // No proxy can be in front of an ALB by port, because its address is not in the files.
    Ok(vec![Configuration {
        files: files.to_vec(),
        upstreams,
        ports: Vec::new(),
    }])
}

/// Reports that `route` forwards to `group`, which the files do not declare.
fn report_foreign(kind: DiagnosticKind, route: &Route, group: &Value) -> Diagnostic {
    let (origin, help) = match group {
        Value::Reference(path) if path.len() > 1 && path[0] == "module" => (
            format!("of `module.{:.100}`", UserText::from(&*path[1]).key_name()),
            "child modules are not read; import the folder of that module",
        ),
        _ => (
            "that the files do not declare".to_owned(),
            "import the folder of the module that declares it",
        ),
    };
    let message = format!(
        "this listener or rule forwards to a target group {origin}, which is not simulated"
    );
    Diagnostic::at(kind, &route.location, message).with_help(help)
}

/// Returns what `group` belongs to, unless it holds servers behind an Application Load Balancer.
fn unsupported_kind(group: &Instance, resources: &Resources) -> Option<&'static str> {
    let attributes = &group.attributes;
    let protocol = attributes
        .text("protocol")
        .or(attributes.text("backend_protocol"));
    let mut balancers = resources.load_balancers_of(group).into_iter();
    let is_network =
        balancers.any(|it| it.attributes.text("load_balancer_type") == Some("network"));
    match protocol.map(str::to_uppercase).as_deref() {
        _ if attributes.text("target_type") == Some("lambda") => Some("a Lambda function"),
        Some("HTTP" | "HTTPS") => None,
        Some("GENEVE") => Some("a Gateway Load Balancer"),
        None if !is_network => None,
        _ => Some("a Network Load Balancer"),
    }
}

/// Returns the name of a target group in AWS if it is known, and otherwise its name in Terraform.
fn name_of(group: &Instance) -> String {
    let name = group.attributes.text("name").map(str::to_owned);
    name.unwrap_or_else(|| match &group.address[1..] {
        [module, .., output, key] if output.starts_with("target_group") => {
            format!("{module}.{key}")
        }
        address => address.join("."),
    })
}

fn to_upstream(group: &Instance, resources: &Resources) -> Upstream {
    let mut upstream = Upstream {
        system: SystemId::AwsAlb,
        kind: "target group".to_owned(),
        name: name_of(group),
        location: group.location.clone(),
        is_default: resources.is_default(group),
        ..Upstream::default()
    };
    let mut attributes = group.attributes.clone();
    // The provider enables stickiness unless the block says otherwise.
    let is_sticky = |block: &Object| match block.get("enabled") {
        Value::Null => Some(true),
        enabled => enabled.parse(),
    };
    let stickiness = attributes.blocks("stickiness").next().map(is_sticky);
    match stickiness {
        Some(Some(false)) => _ = attributes.0.remove("stickiness"),
        Some(None) => {
            let block = attributes.0.entry("stickiness".to_owned());
            block.and_modify(|(_, value)| *value = Value::Unknown);
        }
        _ => {}
    }
    for (key, (location, value)) in &attributes.0 {
        add_directives(&mut upstream, key, location, value);
    }
    let mut add_selected = |object: &Object, keys: &[&str]| {
        for (key, (location, value)) in keys.iter().filter_map(|key| object.0.get_key_value(*key)) {
            add_directives(&mut upstream, key, location, value);
        }
    };
    if let Some(load_balancer) = resources.load_balancers_of(group).first() {
        add_selected(&load_balancer.attributes, &LOAD_BALANCER_KEYS);
    }
    let targets = resources.targets.iter();
    let targets: Vec<_> = targets
        .filter(|it| it.target_groups.refers_to(&group.address))
        .collect();
    for targets in &targets {
        add_selected(&targets.service, &SERVICE_KEYS);
        if targets.service.get("max_size").parse() != targets.count {
            add_selected(&targets.service, &["max_size"]);
        }
    }
    if let Some(tasks) = targets.iter().find(|targets| targets.are_tasks) {
        let directive = Directive::new(tasks.location.clone(), "aws_ecs_service".to_owned());
        upstream.directives.push(directive);
    }
    if let Some(route) = resources
        .routes_to(group)
        .find(|route| route.target_groups.len() > 1)
    {
        let warning = "the traffic is split between target groups, and only one is simulated";
        let warning = Diagnostic::at(DiagnosticKind::DifferentSystem, &route.location, warning);
        let help = "give the request rate of this target group alone";
        upstream.warnings.push(warning.with_help(help));
    }
    upstream.stated_facts.are_targets_known = !targets.is_empty()
        && !(resources.unknown_services.iter()).any(|it| it.refers_to(&group.address));
    let unknown = targets.iter().find(|targets| targets.count.is_none());
    if let Some(targets) = unknown {
        upstream
            .warnings
            .push(unknown_value("the number of servers", &targets.location));
    }
    let count = targets
        .iter()
        .filter_map(|it| it.count)
        .fold(0, u32::saturating_add);
    let is_assumed = unknown.is_some() || count == 0;
    upstream.count_hint = is_assumed.then_some(SERVERS_HINT);
    let port = attributes.text("port").or(attributes.text("backend_port"));
    upstream.servers.push(ServerEntry {
        address: format!(":{}", port.unwrap_or_default()),
        count: if is_assumed {
            count.max(super::ASSUMED_SERVERS)
        } else {
            count
        },
        ..ServerEntry::default()
    });
    upstream
}

/// Adds the attribute or block `key` to the directives of `upstream`. Nested keys are dotted.
fn add_directives(upstream: &mut Upstream, key: &str, location: &Location, value: &Value) {
    let mut add = |text: String| {
        upstream
            .directives
            .push(Directive::new(location.clone(), text));
    };
    match value {
        Value::Null => {}
        Value::Text(text) => add(format!("{key} {text:.200}")),
        Value::List(items) => {
            for item in items {
                add_directives(upstream, key, location, item);
            }
        }
        Value::Object(object) => {
            add(key.to_owned());
            for (inner, (location, value)) in &object.0 {
                add_directives(upstream, &format!("{key}.{inner:.100}"), location, value);
            }
        }
        Value::Unknown | Value::Reference(_) if SIMULATED_KEYS.contains(&key) => {
            upstream.unknown_keys.push(key.to_owned());
            let warning = unknown_value(&format!("`{key}`"), location);
            let mechanism = key
                .starts_with("health_check")
                .then_some(Mechanism::HealthChecks);
            upstream.warnings.push(warning.affecting(mechanism));
        }
        Value::Unknown | Value::Reference(_) => add(key.to_owned()),
    }
}

fn unknown_value(what: &str, location: &Location) -> Diagnostic {
    let message = format!("{what} cannot be evaluated, so a default is simulated");
    Diagnostic::at(DiagnosticKind::Approximated, location, message)
        .with_help("if it depends on a variable, also pass the .tfvars file that sets it")
}
