//! Configurations of the user's load balancers, with one fleet and emulated servers. What decides which server gets a request, what is
//! checked, what waits and what is repeated is copied; the rest is about requests that nobody sends here.

mod caddy;
mod envoy;
mod haproxy;
mod nginx;
mod traefik;

use std::net::SocketAddrV4;

use lbsim_import::proxy::yaml::Node;
use lbsim_import::proxy::{Fleet, Server, rest};

/// A fleet in a configuration, which is only read.
#[derive(Clone, Copy)]
pub struct File<'a> {
    pub text: &'a str,
    pub fleet: &'a Fleet,
}

/// A line to add, and the name of its place in `changes.toml`.
#[derive(Clone, Debug)]
pub struct Line {
    pub place: String,
    pub text: String,
}

/// Where things are in a run.
pub struct Places<'a> {
    pub balancer: SocketAddrV4,
    pub servers: &'a [SocketAddrV4],
    pub lines: &'a [Line],
}

/// A copy, and what it lacks.
#[derive(Debug, Default)]
pub struct Copied {
    pub text: String,
    /// For each of its lines that of the file; 0: there is none.
    pub lines: Vec<usize>,
    pub left_out: Vec<String>,
}

/// A program, and how it is called: in a folder of its own, where FILE is its configuration.
pub struct System {
    /// As in `lbsim list systems`.
    pub name: &'static str,
    pub title: &'static str,
    pub file: &'static str,
    pub version: &'static str,
    pub run: &'static str,
    pub copy: fn(File<'_>, &Places<'_>) -> Result<Copied, String>,
}

static SYSTEMS: [System; 5] = [
    System {
        name: "haproxy",
        title: "HAProxy",
        file: "haproxy.cfg",
        version: "haproxy -v",
        run: "haproxy -db -f FILE",
        copy: haproxy::copy,
    },
    System {
        name: "nginx",
        title: "NGINX",
        file: "nginx.conf",
        version: "nginx -v",
        run: "nginx -p ./ -c FILE",
        copy: nginx::copy,
    },
    System {
        name: "envoy",
        title: "Envoy",
        file: "envoy.yaml",
        version: "envoy --version",
        run: "envoy --concurrency 1 --disable-hot-restart --log-level error -c FILE",
        copy: envoy::copy,
    },
    System {
        name: "traefik",
        title: "Traefik",
        file: "dynamic.yaml",
        version: "traefik version",
        run: "traefik --configFile=FILE",
        copy: traefik::copy,
    },
    System {
        name: "caddy",
        title: "Caddy",
        file: "Caddyfile",
        version: "caddy version",
        run: "caddy run --adapter caddyfile --config FILE",
        copy: caddy::copy,
    },
];

pub fn system(name: &str) -> Option<&'static System> {
    SYSTEMS.iter().find(|system| system.name == name)
}

impl Copied {
    /// Lines of the copy that come from one of the file.
    fn add(&mut self, line: usize, text: &str) {
        for text in text.lines() {
            self.text += text;
            self.text.push('\n');
            self.lines.push(line);
        }
    }

    /// Statements of the file, and others that take the place of those with the same first word.
    fn replace(&mut self, own: Vec<(usize, String)>, added: &[&str], indent: &str) {
        let kept = own
            .iter()
            .filter(|(_, old)| added.iter().all(|new| first(new) != first(old)));
        for (line, text) in kept.map(|(line, text)| (*line, &**text)) {
            self.add(line, &format!("{indent}{text}"));
        }
        for text in added {
            self.add(0, &format!("{indent}{text}"));
        }
    }

    fn leave_out(&mut self, what: &str) {
        if self.left_out.iter().all(|known| known != what) {
            self.left_out.push(what.to_owned());
        }
    }
}

impl Places<'_> {
    /// Each server with the one in the file that stands for it.
    fn emulated<'f, T>(&self, of_file: &'f [T]) -> impl Iterator<Item = (&SocketAddrV4, &'f T)> {
        let count = self.servers.len();
        (0..)
            .zip(self.servers)
            .map(move |(i, own)| (own, &of_file[i * of_file.len() / count]))
    }

    fn added(&self, place: &str) -> Vec<&str> {
        self.lines
            .iter()
            .filter(|own| own.place == place)
            .map(|own| &*own.text)
            .collect()
    }
}

/// The name of a statement, an option or an entry.
fn first(text: &str) -> &str {
    text.split([' ', ';', ':', '=']).next().unwrap_or_default()
}

/// What the file says of a server: its `weight`.
fn said<'s>(server: &'s Server, key: &str) -> Option<&'s str> {
    let mut told = server
        .directives
        .iter()
        .filter_map(|own| rest(&own.text, &format!("server.{key}")));
    told.next()
}

fn has(list: &str, word: &str) -> bool {
    list.split_whitespace().any(|known| known == word)
}

/// The entries of a table that are kept, without what is left out within them.
fn entries(
    copied: &mut Copied,
    table: Option<Node<'_>>,
    kept: &str,
    without: &[&str],
) -> Vec<(usize, String)> {
    let entries = table.into_iter().flat_map(|table| table.entries(""));
    let (kept, others): (Vec<_>, Vec<_>) =
        entries.partition(|(key, _)| kept.split_whitespace().any(|own| rest(key, own).is_some()));
    for (key, _) in others {
        copied.leave_out(key);
    }
    let text = |(key, value): (&str, Node<'_>)| format!("{key}: {}", value.flow(without));
    kept.into_iter()
        .map(|entry| (entry.1.line(), text(entry)))
        .collect()
}

#[cfg(test)]
mod tests;
