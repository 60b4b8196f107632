//! The proxies of `programs.toml`: how each is configured and started.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddrV4;
use std::process::Command;
use std::sync::LazyLock;

use serde::Deserialize;
use toml::{Table, Value};

use crate::{ConfigFile, Proxy};

/// What `<testbed>` stands for in a command line.
const TESTBED_DIRECTORY: &str = env!("CARGO_MANIFEST_DIR");
/// The keys of a cell whose texts are inserted into the configuration.
const SNIPPETS: [&str; 5] = ["lines", "route", "server", "transport", "usual"];

static PROGRAMS: LazyLock<BTreeMap<String, Program>> = LazyLock::new(|| {
    let text = include_str!("../programs.toml");
    toml::from_str(text).expect("programs.toml is valid")
});

/// An entry of `programs.toml`, which documents the fields.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Program {
    title: String,
    version: String,
    run: String,
    file: String,
    configuration: String,
    each: String,
    /// Words of the lines that it prints when it marks a server as down.
    #[serde(default)]
    pub out: Vec<String>,
    /// Words of the lines that it prints when it marks a server as up.
    #[serde(default)]
    pub back: Vec<String>,
    /// Whether it delays requests so much that latencies cannot be compared.
    #[serde(default)]
    pub adds_latency: bool,
}

/// A server in the configuration of a proxy.
pub struct Upstream {
    /// Where the server listens.
    pub address: SocketAddrV4,
    /// Its weight.
    pub weight: f64,
}

impl Program {
    /// Returns the entry with this name. Panics if there is none.
    pub fn named(name: &str) -> &'static Self {
        &PROGRAMS[name]
    }

    /// Returns the name of the product, such as `HAProxy`.
    pub fn title(&self) -> &str {
        &self.title
    }

    /// Runs the installed program to get its version, such as `2.6.12`. It is empty if the program
    /// prints none.
    ///
    /// # Errors
    ///
    /// Fails if the program cannot be started.
    pub fn query_version(&self) -> io::Result<String> {
        let words = self.split_command(&self.version);
        let output = Command::new(&words[0]).args(&words[1..]).output()?;
        let text = [output.stdout, output.stderr].concat();
        let text = String::from_utf8_lossy(&text);
        Ok(find_version(&text).unwrap_or_default().to_owned())
    }

    /// Returns the process that listens on `address` and forwards to `servers`. `settings` has the
    /// snippets of a cell, and optionally `threads`.
    pub fn configure(
        &self,
        settings: &Table,
        address: SocketAddrV4,
        servers: &[Upstream],
    ) -> Proxy {
        let mut server_entries = Vec::new();
        for server in servers {
            let entry = self
                .each
                .replace("<ip>", &server.address.ip().to_string())
                .replace("<number>", &server.address.port().to_string())
                .replace("<weight>", &server.weight.to_string());
            server_entries.push(entry);
        }

        let mut text = insert_indented(&self.configuration, "servers", &server_entries.join("\n"));
        for key in SNIPPETS {
            let snippet = settings.get(key).and_then(Value::as_str);
            text = insert_indented(&text, key, snippet.unwrap_or_default());
        }
        text = text
            .replace("<host>", &address.ip().to_string())
            .replace("<port>", &address.port().to_string());

        let threads = settings
            .get("threads")
            .and_then(Value::as_integer)
            .unwrap_or(1);
        let command_line = self.run.replace("<threads>", &threads.to_string());
        Proxy {
            command: self.split_command(&command_line),
            configuration: Some(ConfigFile {
                name: self.file.clone(),
                text,
            }),
        }
    }

    fn split_command(&self, line: &str) -> Vec<String> {
        let expand = |word: &str| {
            word.replace("<file>", &self.file)
                .replace("<testbed>", TESTBED_DIRECTORY)
        };
        line.split(' ').map(expand).collect()
    }
}

/// Replaces `<KEY>` in `template` with `lines`, each indented like the line of the placeholder.
fn insert_indented(template: &str, key: &str, lines: &str) -> String {
    let placeholder = format!("<{key}>");
    let Some(line) = template.lines().find(|line| line.contains(&placeholder)) else {
        return template.to_owned();
    };
    let indent = &line[..line.len() - line.trim_start().len()];
    template.replace(&placeholder, &lines.replace('\n', &format!("\n{indent}")))
}

/// Returns the first word of `output` that looks like a version.
fn find_version(output: &str) -> Option<&str> {
    let is_version = |word: &&str| {
        word.contains('.') && word.starts_with(|c: char| c.is_ascii_digit() || c == 'v')
    };
    let mut words = output.split([' ', '/', '-', '\n']);
    Some(words.find(is_version)?.trim_start_matches('v'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_version_is_found_in_the_output_of_each_proxy() {
        for (output, version) in [
            ("HAProxy version 2.6.12-1+deb12u2 2025/04/29", "2.6.12"),
            ("nginx version: nginx/1.22.1\n", "1.22.1"),
            ("\n/py3.11/envoy  version: 7b2e/1.40.2/Clean", "1.40.2"),
            ("Version:      3.7.1\nGo version:   go1.25.1", "3.7.1"),
            ("v2.11.2 h1:abc=", "2.11.2"),
        ] {
            assert_eq!(find_version(output), Some(version));
        }
    }

    #[test]
    fn every_placeholder_is_filled_and_lines_keep_their_indent() {
        let settings: Table = r#"lines = "first\nsecond""#.parse().expect("TOML");
        let address = "127.77.0.1:80".parse().expect("an address");
        let servers = [Upstream {
            address,
            weight: 2.0,
        }];
        for (name, program) in &*PROGRAMS {
            let proxy = program.configure(&settings, address, &servers);
            let text = proxy.configuration.expect("a file").text;
            assert!(!text.contains('<'), "{text}");
            assert!(!proxy.command.concat().contains('<'), "{name}");
            if name == "nginx" {
                assert!(text.contains("    first\n    second\n"), "{text}");
            }
        }
    }
}
