//! Imports and edits Caddyfiles. Each `reverse_proxy` and `php_fastcgi` directive is an upstream.

mod edit;
mod expand;
mod import;
mod model;

use sim_core::UserError;

use self::expand::Expansion;
pub use self::model::{Caddyfile, ReverseProxy};
use super::chain::Configuration;
use super::format::Handler;
use super::include::{Include, file_name};
use crate::SourceFile;

pub(super) const HANDLER: Handler = Handler {
    recognizes,
    parse,
    edit: edit::apply,
};

/// The directives that forward requests to servers.
const PROXY_DIRECTIVES: [&str; 2] = ["reverse_proxy", "php_fastcgi"];

/// A main file may consist only of `import` lines, so its name counts too.
fn recognizes(file: &SourceFile) -> bool {
    let mut names = file
        .content()
        .lines()
        .filter_map(|line| line.split_whitespace().next());
    let is_main = file_name(file.name()).starts_with("Caddyfile");
    names.any(|name| PROXY_DIRECTIVES.contains(&name) || is_main && name == "import")
        || is_json(file)
}

/// Returns whether `file` is in Caddy's native format, which `caddy adapt` prints.
fn is_json(file: &SourceFile) -> bool {
    let (text, words) = (
        file.content(),
        ["\"apps\"", "\"handler\"", "\"reverse_proxy\""],
    );
    text.trim_start().starts_with('{') && words.iter().all(|word| text.contains(word))
}

/// Returns the `import` directives that name files.
pub(super) fn includes(files: &[SourceFile]) -> Vec<Include> {
    let expansions = Expansion::of_main_files(files).unwrap_or_default();
    expansions.into_iter().flat_map(|it| it.includes).collect()
}

/// Parses `files` as the sites of one Caddy, unless there are two main files and one forwards to the
/// other.
fn parse(files: &[SourceFile]) -> Result<Vec<Configuration>, UserError> {
    if let Some(file) = files.iter().find(|file| is_json(file)) {
        let message = "Caddy's JSON configuration is not supported";
        return Err(file
            .line(1)
            .error(message)
            .with_help("import the Caddyfile"));
    }
    let expansions = Expansion::of_main_files(files)?;
    if let [_, _] = &expansions[..] {
        let separate = expansions.iter().map(|it| to_configuration(&it.files));
        let separate = separate.collect::<Result<Vec<_>, _>>()?;
        if Configuration::join_tiers(&separate).is_ok() {
            return Ok(separate);
        }
    }
    Ok(vec![to_configuration(files)?])
}

fn to_configuration(files: &[SourceFile]) -> Result<Configuration, UserError> {
    let caddyfile = Caddyfile::parse(files)?;
    Ok(Configuration {
        files: files.to_vec(),
        upstreams: import::upstreams(&caddyfile),
        ports: caddyfile.ports(),
    })
}

#[cfg(test)]
mod tests;
