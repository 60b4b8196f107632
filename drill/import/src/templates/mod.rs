//! Recognizes files that a tool must render before they are a configuration, and names the command.

mod markers;

use std::io::Cursor;

use lbsim_trace::log::LogFormat;
use lbsim_trace::reader::Reader;
use sim_core::UserError;

use self::markers::{Marker, Syntax};
use crate::SourceFile;
use crate::proxy::Format;

/// The objects and functions that only Helm's templates have.
const HELM_WORDS: [&str; 4] = [".Values", ".Release", ".Chart", "include \""];
/// The functions that only the templates of consul-template have.
const CONSUL_WORDS: [&str; 3] = ["range service", "{{ key", "{{key"];
/// The extensions of templates whose only syntax may be `${name}`.
const SUBSTITUTION_EXTENSIONS: [&str; 4] = ["template", "tmpl", "tpl", "tftpl"];

/// A program that renders templates.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Renderer {
    Helm,
    HelmValues,
    Kustomize,
    Go,
    Consul,
    Jinja,
    Erb,
    Terraform,
    Compose,
    Envsubst,
}

/// Splits a path into its folder and its file name.
fn split_path(path: &str) -> (&str, &str) {
    path.rsplit_once(['/', '\\']).unwrap_or((".", path))
}

fn extension(file: &SourceFile) -> &str {
    file.name().rsplit('.').next().unwrap_or_default()
}

/// Quotes a path for the shell if it needs that.
fn quote(path: &str) -> String {
    if path
        .chars()
        .all(|c| c.is_alphanumeric() || "/._-\\:".contains(c))
    {
        path.to_owned()
    } else {
        format!("'{}'", path.replace('\'', r"'\''"))
    }
}

impl Renderer {
    /// Returns the renderer that a file is meant for, if it describes a package of templates.
    fn of_package(file: &SourceFile) -> Option<Self> {
        let (_, name) = split_path(file.name());
        let value = |key: &str| {
            file.content()
                .lines()
                .find_map(|line| line.strip_prefix(key))
        };
        let version = value("apiVersion:").unwrap_or_default();
        let is_yaml = matches!(extension(file), "yaml" | "yml");
        if version.contains("kustomize.config.k8s.io")
            || matches!(
                name,
                "kustomization.yaml" | "kustomization.yml" | "Kustomization"
            )
        {
            Some(Self::Kustomize)
        } else if value("kind:").is_some() {
            None
        } else if name == "Chart.yaml" || !version.is_empty() && value("version:").is_some() {
            Some(Self::Helm)
        } else {
            let is_values = is_yaml && name.contains("values") || value("replicaCount:").is_some();
            is_values.then_some(Self::HelmValues)
        }
    }

    /// Returns the renderer of a file that has a marker in this syntax.
    fn of_template(file: &SourceFile, syntax: Syntax) -> Self {
        let has_any = |words: &[&str]| words.iter().any(|word| file.content().contains(word));
        match (syntax, extension(file)) {
            (_, "j2" | "jinja" | "jinja2") => Self::Jinja,
            (_, "ctmpl") => Self::Consul,
            (Syntax::Erb, _) => Self::Erb,
            (Syntax::TerraformDirective, _) | (_, "tftpl") => Self::Terraform,
            (Syntax::Variable, _) if split_path(file.name()).1.contains("compose") => Self::Compose,
            (Syntax::Variable, _) => Self::Envsubst,
            _ if has_any(&HELM_WORDS) => Self::Helm,
            _ if has_any(&CONSUL_WORDS) => Self::Consul,
            (Syntax::Go, _) => Self::Go,
            (Syntax::Jinja, _) => Self::Jinja,
        }
    }

    const fn describe(self) -> &'static str {
        match self {
            Self::Helm => "part of a Helm chart",
            Self::HelmValues => "the values file of a Helm chart",
            Self::Kustomize => "a Kustomization",
            Self::Go => "a Go template",
            Self::Consul => "a template for consul-template",
            Self::Jinja => "a Jinja template",
            Self::Erb => "an ERB template",
            Self::Terraform => "a Terraform template",
            Self::Compose | Self::Envsubst => "a template with environment variables",
        }
    }

    /// Returns the command that renders `file` and imports the result.
    fn command(self, file: &SourceFile) -> String {
        let (folder, name) = split_path(file.name());
        let path = quote(file.name());
        let render = match self {
            Self::Helm => {
                let folder = format!("./{folder}/");
                let chart = match folder.rsplit_once("/templates/") {
                    Some((chart, _)) => chart,
                    None if name == "Chart.yaml" => folder.trim_end_matches('/'),
                    None => "CHART",
                };
                // Without `./`, Helm takes `a/b` for a chart in a repository.
                let explicit = chart
                    .strip_prefix("./")
                    .filter(|it| it.starts_with(['.', '/']));
                format!("helm template {}", quote(explicit.unwrap_or(chart)))
            }
            Self::HelmValues => format!("helm template CHART -f {path}"),
            Self::Kustomize => format!("kubectl kustomize {}", quote(folder)),
            Self::Go => format!("gomplate -f {path}"),
            Self::Consul => {
                let template = quote(&format!("{}:rendered.conf", file.name()));
                return format!(
                    "consul-template -once -template {template} && lbsim-drill import rendered.conf"
                );
            }
            Self::Jinja => format!("jinja2 {path} VARIABLES.yaml"),
            Self::Erb => format!("erb -T - NAME=VALUE {path}"),
            Self::Terraform => {
                let call = format!("templatefile({:?}, {{ NAME = VALUE }})", file.name());
                // The console prints a text of several lines between `<<EOT` and `EOT`.
                format!("echo {} | terraform console | sed '1d;$d'", quote(&call))
            }
            Self::Compose => format!("docker compose -f {path} config"),
            // Without a list of names, envsubst would also remove the variables of NGINX.
            Self::Envsubst => format!("envsubst \"$(env | sed 's/=.*//; s/^/$/')\" < {path}"),
        };
        format!("{render} | lbsim-drill import -")
    }

    /// Returns the advice to render `file`, which is in `format`.
    fn help(self, file: &SourceFile, format: Option<Format>) -> String {
        let alternative = match format {
            _ if matches!(self, Self::Helm | Self::HelmValues | Self::Kustomize) => "",
            Some(Format::Nginx) => ", or run `nginx -T | lbsim-drill import -` on a server",
            _ if self == Self::Compose => "",
            _ => ", or import the rendered file from a server",
        };
        format!("render it with `{}`{alternative}", self.command(file))
    }

    fn error(self, file: &SourceFile, format: Option<Format>, line: Option<usize>) -> UserError {
        let message = format!(
            "this file is {}, and must be rendered first",
            self.describe()
        );
        file.line(line.unwrap_or(1))
            .error(message)
            .with_help(self.help(file, format))
    }
}

/// Fails if `file` is certainly not a rendered configuration. `format` is what it looks like.
///
/// # Errors
///
/// The error has the command that renders the file.
pub fn check_is_rendered(file: &SourceFile, format: Option<Format>) -> Result<(), UserError> {
    let is_log = || {
        let text = Box::new(Cursor::new(file.text().to_owned()));
        Reader::new(text, "", 1.0, |head| LogFormat::recognize(head, &[])).is_ok()
    };
    let error = match Renderer::of_package(file) {
        Some(renderer) => Some(renderer.error(file, format, None)),
        // Requests in logs can contain anything.
        None if format.is_none() && is_log() => None,
        None => {
            let is_named = format.is_none() && SUBSTITUTION_EXTENSIONS.contains(&extension(file));
            let mut markers = markers::find(file, format).into_iter();
            markers.find(|marker| marker.is_code || is_named).map(
                |Marker { line, syntax, .. }| {
                    Renderer::of_template(file, syntax).error(file, format, Some(line))
                },
            )
        }
    };
    error.map_or(Ok(()), Err)
}

/// Adds the command that renders a template to `error`, if the file in question has placeholders.
/// Such a file is only rejected if it cannot be imported as it is.
pub fn explain<'f>(error: UserError, files: impl Iterator<Item = &'f SourceFile>) -> UserError {
    // An error without a line, such as that of a missing backend, can come from any file.
    let mut files =
        files.filter(|file| error.line().is_none() || error.file() == Some(file.name()));
    let template = files.find_map(|file| {
        let format = Format::detect(file)?;
        let markers = markers::find(file, Some(format));
        let is_at_error = |marker: &&Marker| Some(marker.line) == error.line();
        let marker = *markers.iter().find(is_at_error).or(markers.first())?;
        Some((file, format, marker))
    });
    let Some((file, format, Marker { line, syntax, .. })) = template else {
        return error;
    };
    let (renderer, placeholder) = (Renderer::of_template(file, syntax), file.line(line));
    if error.line() == Some(line) {
        return renderer.error(file, Some(format), Some(line));
    }
    let advice = format!(
        "{placeholder} has a placeholder; if the file is a template, {}",
        renderer.help(file, Some(format))
    );
    error.with_help(advice)
}

#[cfg(test)]
mod tests;
