//! HAProxy: sections of lines, each a keyword and its words.

use super::statements::{Statement, statements};
use super::{Directive, Fleet, NotHttp, Server, rest};

/// haproxy src/cfgparse.c
const SECTIONS: &str = "global defaults frontend backend listen userlist peers resolvers cache \
                        mailers program ring http-errors fcgi-app log-forward crt-store traces";
/// Algorithms that hash something of the request. haproxy configuration.txt: balance
const HASHES: [&str; 6] = ["source", "uri", "url_param", "hdr", "rdp-cookie", "hash"];
/// Options of servers that have no value. haproxy configuration.txt, 5.2
const FLAGS: &str = "agent-check allow-0rtt backup check check-reuse-pool check-send-proxy check-sni-auto check-ssl \
                     check-via-socks4 disabled enabled force-* no-* non-stick renegotiate send-proxy* sni-auto ssl ssl-reuse \
                     stick strict-maxconn tfo tls-tickets";
/// Of servers in a scenario.
const PRIORITY_MAX: usize = 127;

pub fn fleets(text: &str) -> Option<Result<Vec<Fleet>, String>> {
    let mut words = text
        .lines()
        .filter_map(|line| line.split_whitespace().next());
    let first = words.find(|word| !word.starts_with('#'))?;
    let lines = || statements(&format!("{text}\n"), &['\n']);
    is_section(first).then(|| lines().map(sections))
}

pub(super) fn is_section(word: &str) -> bool {
    SECTIONS.split(' ').any(|section| section == word)
}

fn sections(lines: Vec<Statement>) -> Vec<Fleet> {
    let mut sections: Vec<Fleet> = Vec::new();
    for Statement { line, words, .. } in lines {
        if is_section(&words[0]) {
            sections.push(open(&sections, line, &words));
        } else if let Some(section) = sections.last_mut() {
            read(section, line, &words);
        }
    }
    let fleets = sections
        .iter()
        .filter(|fleet| matches!(&*fleet.kind, "backend" | "listen"));
    let fleets = fleets.map(|fleet| on_ring(with_frontends(fleet.clone(), &sections)));
    fleets
        .map(|fleet| Fleet {
            not_http: not_http(&fleet),
            ..fleet
        })
        .collect()
}

/// Source: HAProxy configuration.txt, `mode`. The default is `tcp`.
fn not_http(backend: &Fleet) -> Option<NotHttp> {
    match backend.says("mode") {
        Some("http") => None,
        Some(_) => Some(NotHttp::OtherProtocol),
        None => Some(NotHttp::NoHttpMode),
    }
}

/// Of the sections that send requests to a backend only `maxconn` counts, and only if the process may have more.
fn with_frontends(mut fleet: Fleet, sections: &[Fleet]) -> Fleet {
    let is_limit = |one: &Directive| one.text.starts_with("maxconn ");
    if fleet.kind == "backend" {
        fleet.beside.extend(
            fleet
                .directives
                .extract_if(.., |one| is_limit(one) && one.line > fleet.line),
        );
    }
    let sends = |one: &Directive| {
        let named = rest(&one.text, "default_backend").or(rest(&one.text, "use_backend"));
        named.and_then(|named| named.split(' ').next()) == Some(&fleet.name)
    };
    for frontend in sections
        .iter()
        .filter(|own| own.kind != "defaults" && own.directives.iter().any(sends))
    {
        for own in frontend
            .directives
            .iter()
            .filter(|own| own.line > frontend.line)
        {
            if is_limit(own) {
                &mut fleet.directives
            } else {
                &mut fleet.beside
            }
            .push(own.clone());
        }
    }
    let most = |words| fleet.says(words)?.parse::<u32>().ok();
    if most("global maxconn").is_some_and(|of_process| Some(of_process) < most("maxconn")) {
        fleet.directives.retain(|one| !is_limit(one));
    }
    fleet
}

/// Hashes lead to a ring if another line says so. It then stands before the directives about it.
fn on_ring(mut fleet: Fleet) -> Fleet {
    let last = |words: &str| {
        fleet
            .directives
            .iter()
            .rev()
            .find_map(|one| rest(&one.text, words))
    };
    let hashes = |algorithm: &str| HASHES.iter().any(|hash| rest(algorithm, hash).is_some());
    let is_consistent = last("hash-type").is_some_and(|kind| kind.starts_with("consistent"));
    if is_consistent && last("balance").is_some_and(hashes) {
        for Directive { text, .. } in &mut fleet.directives {
            if text.starts_with("balance ") || text.starts_with("hash-balance-factor ") {
                text.insert_str(0, "hash-type consistent ");
            }
        }
    }
    fleet
}

/// `defaults` begin with what `global` says, and other sections with their `defaults`.
fn open(earlier: &[Fleet], line: usize, words: &[String]) -> Fleet {
    let from = words.iter().skip_while(|word| *word != "from").nth(1);
    let is_base = |base: &&Fleet| match (&*words[0], &*base.kind) {
        ("global", _) => false,
        (_, "global") => true,
        (kind, "defaults") => kind != "defaults" && from.is_none_or(|from| *from == base.name),
        _ => false,
    };
    let base = earlier
        .iter()
        .rev()
        .find(is_base)
        .cloned()
        .unwrap_or_default();
    let (kind, name) = (words[0].clone(), words.get(1).cloned().unwrap_or_default());
    Fleet {
        system: "haproxy",
        kind,
        name,
        line,
        ..base
    }
}

fn has(directives: &[Directive], text: &str) -> bool {
    directives
        .iter()
        .any(|directive| rest(&directive.text, text).is_some())
}

fn read(section: &mut Fleet, line: usize, words: &[String]) {
    let Fleet {
        kind,
        directives: all,
        servers,
        ..
    } = section;
    let after = |number: usize| words.get(number..).unwrap_or_default();
    match &*words[0] {
        "server" | "server-template" => {
            let is_template = words[0] != "server";
            let usual = all.iter().filter_map(|Directive { line, text }| {
                Some(Directive {
                    line: *line,
                    text: text.strip_prefix("default-")?.to_owned(),
                })
            });
            let own = options(line, "server", after(3 + usize::from(is_template)));
            let mut directives: Vec<Directive> = usual.chain(own).collect();
            if !has(&directives, "server observe") {
                let is_idle = |text: &str| {
                    ["server on-error", "server error-limit"]
                        .iter()
                        .any(|start| rest(text, start).is_some())
                };
                for Directive { text, .. } in directives.iter_mut().filter(|one| is_idle(&one.text))
                {
                    "server without observe".clone_into(text);
                }
            }
            // Without the option, a backup server waits until those before it are down.
            if has(&directives, "server backup") && !has(all, "option allbackups") {
                let backups = servers
                    .iter()
                    .filter(|one| has(&one.directives, "server backup"));
                let number = (1 + backups.count()).min(PRIORITY_MAX);
                directives.push(Directive {
                    line,
                    text: format!("server backup number {number}"),
                });
            }
            let numbers = words.get(2).filter(|_| is_template);
            let count = numbers.and_then(|numbers| count(numbers)).unwrap_or(1);
            let name = words.get(1).cloned().unwrap_or_default();
            let address = words
                .get(2 + usize::from(is_template))
                .cloned()
                .unwrap_or_default();
            servers.push(Server {
                name,
                address,
                count,
                directives,
                ..Server::default()
            });
        }
        "no" => {
            let text = after(1).join(" ");
            all.retain(|earlier| !earlier.text.starts_with(&text));
        }
        keyword @ ("cookie" | "stick-table" | "default-server") => {
            all.extend(options(line, keyword, after(1)));
            all.push(Directive {
                line,
                text: words.join(" "),
            });
        }
        _ => {
            if words[0] == "bind" && words.iter().any(|word| word == "maxconn") {
                all.push(Directive {
                    line,
                    text: "bind maxconn".to_owned(),
                });
            }
            let global = if kind == "global" { "global " } else { "" };
            all.push(Directive {
                line,
                text: global.to_owned() + &words.join(" "),
            });
        }
    }
}

/// Each word with the next one, which may be its value. Values of servers are marked as such: they could be any word.
fn options(line: usize, keyword: &str, words: &[String]) -> impl Iterator<Item = Directive> {
    let mut is_next_value = false;
    words.iter().enumerate().map(move |(number, word)| {
        let is_value = is_next_value && keyword.ends_with("server");
        is_next_value = !is_value && FLAGS.split(' ').all(|flag| rest(word, flag).is_none());
        let mark = if is_value { ".value" } else { "" };
        let next = words
            .get(number + 1)
            .filter(|_| is_next_value)
            .map_or("", String::as_str);
        Directive {
            line,
            text: format!("{keyword}{mark} {word} {next}"),
        }
    })
}

/// Of `5` and `1-5`.
fn count(numbers: &str) -> Option<u32> {
    let (first, last) = numbers.split_once('-').unwrap_or(("1", numbers));
    last.parse::<u32>()
        .ok()?
        .checked_add(1)?
        .checked_sub(first.parse().ok()?)
}
