//! Reads and edits the configuration of Traefik: YAML and TOML files, and the labels in Docker
//! Compose files. Each HTTP service with a `loadBalancer` is an upstream.
//!
//! All sources become trees of [`Setting`] values, which one [`Config`] joins.

mod compose;
mod config;
mod edit;
mod priority;
mod rule;
mod setting;
#[cfg(test)]
mod tests;
mod upstream;

use sim_core::UserError;
use sim_core::util::format::MAX_LISTED;

pub use self::config::{Config, ServiceSettings};
pub use self::setting::Setting;
use lbsim_redact::UserText;

use super::chain::{Configuration, port};
use super::format::Handler;
use crate::{Diagnostic, DiagnosticKind, SourceFile};

pub(super) const HANDLER: Handler = Handler {
    recognizes,
    parse,
    edit: edit::apply,
};

/// Compose files are parsed and edited together with Traefik's own files, to which they can refer.
pub(super) const COMPOSE_HANDLER: Handler = Handler {
    recognizes: compose::recognizes,
    ..HANDLER
};

fn recognizes(file: &SourceFile) -> bool {
    let text = file.content();
    let has_line = |start: &str| text.lines().any(|line| line.starts_with(start));
    let has_any = |words: &[&str]| words.iter().any(|word| text.contains(word));
    let has_toml_table = |line: &str| {
        line.trim_start_matches([' ', '\t', '['])
            .starts_with("http.")
    };
    let has_http = has_line("http:") || has_line("[http") || text.lines().any(has_toml_table);
    (text.contains("loadBalancer") && text.contains("services"))
        || (has_http && has_any(&["routers", "services", "middlewares", "serversTransports"]))
        || ((has_line("tls:") || has_line("[[tls.")) && text.contains("certFile"))
        || text.contains("entryPoints")
}

/// Returns the names of the routers, services, middlewares and transports in `files`.
pub(super) fn names(files: &[SourceFile]) -> Vec<String> {
    use config::{MIDDLEWARES, ROUTERS, SERVICES, TRANSPORTS};
    let Ok(config) = Config::parse(files) else {
        return Vec::new();
    };
    let sections = [ROUTERS, SERVICES, MIDDLEWARES, TRANSPORTS].into_iter();
    let definitions = sections.flat_map(|section| config.all(section));
    definitions.map(|it| it.name.clone()).collect()
}

fn parse(files: &[SourceFile]) -> Result<Vec<Configuration>, UserError> {
    let config = Config::parse(files)?;
    let services = config.balanced_services();
    if services.is_empty() {
        return Err(explain_missing_services(&config, files));
    }
    let broken_routes = config.broken_routes();
    let build = |(name, service)| {
        let mut upstream = upstream::build(&config, name, service);
        let skipped = report_other_services(&config);
        upstream.warnings.extend(skipped);
        upstream.broken_routes.clone_from(&broken_routes);
        upstream
    };
    let entry_points = config.options.children_at("entryPoints").iter();
    let ports = entry_points.map(|it| port(it.text_at("address")).to_owned());
    Ok(vec![Configuration {
        files: files.to_vec(),
        upstreams: services.into_iter().map(build).collect(),
        ports: ports.collect(),
    }])
}

/// Returns the message that names the TCP and UDP services, if there are any.
fn report_other_services(config: &Config) -> Option<Diagnostic> {
    let services = config.other_services.iter().take(MAX_LISTED);
    let items = services.map(|it| {
        let name = UserText::from(&*it.key).key_name();
        Diagnostic::item(format!("{name:.100}"), &it.location)
    });
    let heading = "only HTTP services are simulated, not TCP and UDP services such as ";
    (!config.other_services.is_empty()).then(|| {
        Diagnostic::new(DiagnosticKind::NotSimulated, heading).then(Diagnostic::list(items))
    })
}

/// Returns the error for files that define no service, with the file to import instead.
fn explain_missing_services(config: &Config, files: &[SourceFile]) -> UserError {
    if let Some(file) = files.iter().find(|file| compose::recognizes(file)) {
        return compose::explain_missing_labels(config, file);
    }
    if let Some(warning) = report_other_services(config) {
        return warning.into();
    }
    let invalid = |message: &str| {
        let name = files.first().map_or("", SourceFile::name);
        UserError::new(message).in_file(name)
    };
    if config.options.children.is_empty() {
        return invalid("no HTTP service has a `loadBalancer`")
            .with_help("also pass the file that lists the servers");
    }
    let paths = ["providers.file.directory", "providers.file.filename"];
    let help = match paths.iter().find_map(|path| config.options.get(path)) {
        Some(path) => format!(
            "also pass the files of {:.200}",
            UserText::from(&*path.text).key_name()
        ),
        None if config.options.get("providers.docker").is_some() => {
            "also pass the Compose file with the labels".to_owned()
        }
        None => "import the output of `curl localhost:8080/api/rawdata`".to_owned(),
    };
    invalid("this is Traefik's static configuration, which lists no servers").with_help(help)
}
