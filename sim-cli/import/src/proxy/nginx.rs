//! NGINX: blocks of statements. Inner blocks replace what outer ones say. And Caddy, whose statements end with their lines.

use std::collections::BTreeMap;

use super::statements::{Statement, statements};
use super::{Directive, Fleet, NotHttp, Server, host};

/// Blocks within blocks. Real files have 5 or so.
const DEPTH_MAX: usize = 50;

/// Most places that pass requests to one upstream and are looked at.
const PASSES_MAX: usize = 100;

/// A statement, and those within its braces.
#[derive(Default)]
struct Block {
    line: usize,
    words: Vec<String>,
    inner: Vec<Self>,
}

pub fn fleets(text: &str) -> Option<Result<Vec<Fleet>, String>> {
    let has = |word: &str| {
        text.split(['\n', '{', ';'])
            .any(|statement| statement.trim_start().starts_with(word))
    };
    let read = |text: &str| blocks(statements(&without_lua(text), &[';', '{', '}'])?);
    if has("reverse_proxy ") {
        // Braces within a line are placeholders, such as {host}.
        let line = |line: &str| match line.trim() {
            "" | "}" => line.to_owned(),
            own => match own.strip_suffix('{') {
                Some("") => "options {".to_owned(),
                Some(head) => head.replace(['{', '}'], "") + "{",
                None => own.replace(['{', '}'], "") + " ;",
            },
        };
        let lines: Vec<String> = text.lines().map(line).collect();
        return Some(read(&lines.join("\n")).map(|file| reverse_proxies(&file)));
    }
    let is_nginx = has("upstream ") || has("proxy_pass ");
    is_nginx.then(|| Ok(upstreams(&read(text)?)))
}

/// Empties `..._by_lua_block { }`: Lua has another syntax. Lines keep their numbers.
fn without_lua(text: &str) -> String {
    let mut parts = text.split_inclusive("_by_lua_block");
    let mut kept = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let (lua, rest) = part.split_at(lua_end(part).unwrap_or(0));
        if !lua.is_empty() {
            kept.extend([" {", &"\n".repeat(lua.matches('\n').count()), "}"]);
        }
        kept += rest;
    }
    kept
}

/// Behind the closing brace, apart from those in texts and comments.
fn lua_end(text: &str) -> Option<usize> {
    let (mut left, mut depth) = (text, 0);
    loop {
        left = &left[left.find(['{', '}', '"', '\'', '[', '-'])?..];
        let quote = left.chars().next()?;
        let length = match quote {
            _ if left.starts_with("--[[") || left.starts_with("[[") => left.find("]]")? + 2,
            _ if left.starts_with("--") => left.find('\n')?,
            '"' | '\'' => {
                let mut is_escaped = true;
                let is_end = |c: char| {
                    let is_end = c == quote && !is_escaped;
                    is_escaped = c == '\\' && !is_escaped;
                    is_end
                };
                left.find(is_end)? + 1
            }
            _ => 1,
        };
        depth += i32::from(quote == '{') - i32::from(quote == '}');
        left = &left[length..];
        if depth == 0 && quote == '}' {
            return Some(text.len() - left.len());
        }
    }
}

/// The servers of each `reverse_proxy` are words of its own, or of `to` within it.
fn reverse_proxies(file: &[Block]) -> Vec<Fleet> {
    let proxies = file.iter().flat_map(|block| {
        if block
            .words
            .first()
            .is_none_or(|word| word != "reverse_proxy")
        {
            return reverse_proxies(&block.inner);
        }
        let to = block.inner.iter().filter(|inner| inner.words[0] == "to");
        let names = to.chain([block]).flat_map(|block| &block.words[1..]);
        // Others say which requests it is for.
        let names = names.filter(|name| !name.starts_with(['/', '*', '@']));
        let server = |name: &String| Server {
            name: name.clone(),
            count: 1,
            ..Server::default()
        };
        let is_other_transport = |inner: &Block| match &inner.words[..] {
            [name, transport, ..] => name == "transport" && transport != "http",
            _ => false,
        };
        let is_other = block.inner.iter().any(is_other_transport);
        vec![Fleet {
            system: "caddy",
            not_http: is_other.then_some(NotHttp::OtherProtocol),
            kind: "reverse_proxy".to_owned(),
            name: "caddy".to_owned(),
            line: block.line,
            directives: block.inner.iter().flat_map(with_inner).collect(),
            servers: names.map(server).collect(),
            ..Fleet::default()
        }]
    });
    proxies.collect()
}

/// A statement of Caddy, and those in its braces: `transport dial_timeout 3s`.
fn with_inner(block: &Block) -> Vec<Directive> {
    let inner = block
        .inner
        .iter()
        .map(|Block { line, words, .. }| Directive {
            line: *line,
            text: format!("{} {}", block.words[0], words.join(" ")),
        });
    directives(block).into_iter().chain(inner).collect()
}

fn blocks(statements: Vec<Statement>) -> Result<Vec<Block>, String> {
    let mut open = vec![Block::default()];
    for Statement { line, words, end } in statements {
        if end == '}' && !words.is_empty() {
            return Err(format!(
                "line {line}: `{}` does not end: write a `;`",
                words.join(" ")
            ));
        }
        if end != '}' {
            open.push(Block {
                line,
                words,
                inner: Vec::new(),
            });
        }
        if open.len() > DEPTH_MAX {
            return Err(format!(
                "line {line}: more than {DEPTH_MAX} blocks within each other"
            ));
        }
        if end != '{' {
            let closed = open.pop().unwrap_or_default();
            let Some(outer) = open.last_mut() else {
                return Err(format!("line {line}: this `}}` closes nothing: remove it"));
            };
            outer.inner.push(closed);
        }
    }
    let Some(Block { line, words, inner }) = open.pop() else {
        return Ok(Vec::new());
    };
    if open.is_empty() {
        return Ok(inner);
    }
    Err(format!(
        "line {line}: `{} {{` never ends: add a `}}`",
        words.join(" ")
    ))
}

fn upstreams(file: &[Block]) -> Vec<Fleet> {
    let is_around = |block: &&Block| matches!(&*block.words[0], "http" | "stream");
    let inside = file.iter().filter(is_around).flat_map(|block| &block.inner);
    let upstreams = file
        .iter()
        .chain(inside)
        .filter(|block| block.words[0] == "upstream");
    let mut fleets: Vec<Fleet> = upstreams.map(|upstream| fleet(file, upstream)).collect();
    let mut others = Vec::new();
    names(file, &mut others);
    for (line, name) in others {
        if fleets.iter().all(|fleet| fleet.name != name) {
            let block = |word: &str, inner| Block {
                line,
                words: vec![word.to_owned(), name.to_owned()],
                inner,
            };
            fleets.push(fleet(
                file,
                &block("upstream", vec![block("server", Vec::new())]),
            ));
        }
    }
    fleets
}

/// Where requests go: an upstream, or a name that has no block of its own.
fn target(statement: &Block) -> Option<&str> {
    statement
        .words
        .get(1)
        .filter(|_| statement.words[0].ends_with("_pass"))
        .map(|target| host(target))
}

/// The targets of all blocks, with their lines. What variables stand for is not known.
fn names<'b>(blocks: &'b [Block], found: &mut Vec<(usize, &'b str)>) {
    for block in blocks {
        found.extend(
            target(block)
                .filter(|name| !name.contains('$'))
                .map(|name| (block.line, name)),
        );
        names(&block.inner, found);
    }
}

fn fleet(file: &[Block], upstream: &Block) -> Fleet {
    let name = upstream.words.get(1).cloned().unwrap_or_default();
    let (servers, rules): (Vec<_>, Vec<_>) = upstream
        .inner
        .iter()
        .partition(|statement| statement.words[0] == "server");
    let mut all = passing(file, &name);
    // That for all other paths gets most requests.
    all.sort_by_key(|(is_root, _)| !is_root);
    let mut all = all.into_iter().map(|(_, around)| around);
    let around = all.next().unwrap_or_default();
    let is_http = is_http(file, &name);
    let is_other = |other: &&Block| !around.iter().any(|own| own.words == other.words);
    let beside = all
        .flatten()
        .filter(is_other)
        .flat_map(directives)
        .collect();
    let valid: BTreeMap<&str, &Block> = around
        .into_iter()
        .chain(rules)
        .map(|statement| (&*statement.words[0], statement))
        .collect();
    let limit = connections(file, valid.contains_key("zone"));
    let server = |server: &Block| Server {
        name: server.words.get(1).cloned().unwrap_or_default(),
        count: 1,
        directives: directives(server),
        ..Server::default()
    };
    Fleet {
        system: "nginx",
        kind: "upstream".to_owned(),
        name,
        line: upstream.line,
        directives: valid
            .into_values()
            .flat_map(directives)
            .chain(limit)
            .collect(),
        beside,
        servers: servers.into_iter().map(server).collect(),
        not_http: (!is_http).then_some(NotHttp::OtherProtocol),
        front: None,
    }
}

/// Whether every statement that passes requests to `upstream` is the `proxy_pass` of the HTTP
/// module. The `proxy_pass` of the stream module takes an address without a scheme, and
/// `fastcgi_pass`, `grpc_pass` and the like ignore the `proxy_*` directives.
fn is_http(blocks: &[Block], upstream: &str) -> bool {
    blocks.iter().all(|block| match &block.words[..] {
        [name, url, ..] if target(block) == Some(upstream) => {
            name == "proxy_pass" && url.contains("://")
        }
        [name] if name == "stream" => {
            !block
                .inner
                .iter()
                .any(|inner| inner.words == ["upstream", upstream])
                && is_http(&block.inner, upstream)
        }
        _ => is_http(&block.inner, upstream),
    })
}

/// `worker_connections` is for each worker: it counts where each of them is a load balancer.
fn connections(file: &[Block], has_zone: bool) -> Option<Directive> {
    let events = file.iter().filter(|block| block.words[0] == "events");
    let limit = events
        .flat_map(|events| &events.inner)
        .find(|own| own.words[0] == "worker_connections")?;
    let workers = file.iter().find(|own| own.words[0] == "worker_processes");
    let workers = workers
        .and_then(|own| own.words.get(1))
        .map_or("1", String::as_str);
    let is_each = workers == "1" || workers != "auto" && !has_zone;
    let text = if is_each {
        limit.words.join(" ")
    } else {
        "worker_connections of all workers".to_owned()
    };
    Some(Directive {
        line: limit.line,
        text,
    })
}

/// For each `proxy_pass` to an upstream: whether it is in `location /`, and the statements beside it, after those of the blocks
/// around it.
fn passing<'b>(blocks: &'b [Block], upstream: &str) -> Vec<(bool, Vec<&'b Block>)> {
    let is_here = blocks
        .iter()
        .any(|statement| target(statement) == Some(upstream));
    let inside = blocks.iter().flat_map(|block| {
        let all = passing(&block.inner, upstream).into_iter();
        all.map(|(is_root, own)| (is_root || block.words == ["location", "/"], own))
    });
    let outer = || blocks.iter().filter(|statement| statement.inner.is_empty());
    // Each has a copy of the statements around it.
    let all = is_here
        .then(|| (false, Vec::new()))
        .into_iter()
        .chain(inside)
        .take(PASSES_MAX);
    all.map(|(is_root, own)| (is_root, outer().chain(own).collect()))
        .collect()
}

/// The whole statement, and each of its parameters: `server weight 3`.
fn directives(statement: &Block) -> Vec<Directive> {
    let Block { line, words, .. } = statement;
    let is_server = words[0] == "server";
    let is_parameter = |word: &&String| is_server || word.contains('=');
    let parameters = words
        .iter()
        .skip(1 + usize::from(is_server))
        .filter(is_parameter);
    let parameters = parameters.map(|word| format!("{} {}", words[0], word.replacen('=', " ", 1)));
    // The key of a hash stands between the two.
    let is_ring = words[0] == "hash" && words.last().is_some_and(|word| word == "consistent");
    let whole = match words.join(" ") {
        _ if is_ring => "hash consistent".to_owned(),
        whole if is_server => whole.replacen("server", "address", 1),
        whole => whole,
    };
    let texts = std::iter::once(whole).chain(parameters);
    texts.map(|text| Directive { line: *line, text }).collect()
}
