//! HAProxy: the lines that hold for a fleet, those of `defaults` too, in a section that listens itself.

use std::iter::repeat_n;

use lbsim_import::proxy::Server;

use super::{Copied, File, Places, has};

const KEPT: &str = "mode balance hash-type hash-balance-factor option retries retry-on timeout fullconn http-check http-reuse \
                    default-server maxconn";
/// They write logs, or ask servers what emulated ones do not understand.
const OPTIONS: &str = "httplog httpslog tcplog log-health-checks log-separate-errors logasap dontlog-normal dontlognull \
                       socket-stats external-check mysql-check pgsql-check redis-check smtpchk ldap-check tcp-check ssl-hello-chk";
/// Of `balance`: emulated clients have what it hashes in their path.
const HASHES: &str = "source hdr url_param rdp-cookie hash";
/// Words of `server`, those with a value, and others with one: they are about networks, encryption and names.
const FLAGS: &str = "check backup disabled enabled";
const VALUES: &str = "weight maxconn minconn maxqueue inter fastinter downinter rise fall observe on-error error-limit \
                      on-marked-down on-marked-up slowstart pool-max-conn pool-purge-delay pool-low-conn max-reuse";
const AWAY: &str = "verify verifyhost ca-file crl-file crt sni check-sni alpn check-alpn npn ciphers ciphersuites curves \
                    ssl-min-ver ssl-max-ver port addr resolvers resolve-prefer resolve-net resolve-opts init-addr source \
                    namespace agent-port agent-addr agent-inter agent-send proto check-proto ws cookie id track tcp-ut redir";

pub fn copy(file: File<'_>, places: &Places<'_>) -> Result<Copied, String> {
    let mut copied = Copied::default();
    copied.add(0, &format!("listen fleet\n  bind {}", places.balancer));
    let raw: Vec<&str> = file.text.lines().collect();
    // What is global counts for the whole process, which is another one here.
    let own = file
        .fleet
        .directives
        .iter()
        .filter(|own| !own.text.starts_with("global "));
    let mut lines: Vec<usize> = own.map(|own| own.line).collect();
    lines.dedup();
    for line in lines {
        // With its quotes.
        let text = raw[line - 1].trim();
        let words: Vec<&str> = text.split_whitespace().collect();
        let second = *words.get(1).unwrap_or(&"");
        match words[0] {
            first if first.starts_with('.') => {
                return Err(format!(
                    "line {line}: `{first}` asks where HAProxy runs: write what holds, without it"
                ));
            }
            "default-server" => {
                let text = format!("  default-server {}", options(&words[1..], &mut copied));
                copied.add(line, &text);
            }
            "balance" if has(HASHES, second.split('(').next().unwrap_or_default()) => {
                copied.add(line, "  balance uri");
            }
            "option" if has(OPTIONS, second) => copied.leave_out(&format!("option {second}")),
            "http-check" if second == "connect" || text.contains("string") => {
                copied.leave_out(&format!("http-check {second}"));
            }
            first if has(KEPT, first) => copied.add(line, &format!("  {text}")),
            first => copied.leave_out(first),
        }
    }
    let servers = file.fleet.servers.iter().flat_map(|server| {
        let options = options(&own_words(server), &mut copied);
        let is_off = server
            .directives
            .iter()
            .any(|own| own.text.starts_with("server disabled"));
        let count = if is_off || options.contains("weight 0") {
            0
        } else {
            server.count
        };
        let line = server.directives.last().map_or(0, |own| own.line);
        repeat_n((line, options), count as usize)
    });
    let servers: Vec<(usize, String)> = servers.collect();
    if servers.is_empty() {
        return Err("none of its servers is in use".to_owned());
    }
    // In most lines the last one counts, and `default-server` holds for servers below it.
    for line in [places.added("backend"), places.added("servers")].concat() {
        copied.add(0, &format!("  {line}"));
    }
    for (i, (address, (line, options))) in places.emulated(&servers).enumerate() {
        copied.add(*line, &format!("  server s{i} {address} {options}"));
    }
    Ok(copied)
}

/// The words behind its address, or else those of `default-server`. Each directive begins with the next one.
fn own_words(server: &Server) -> Vec<&str> {
    let line = server.directives.last().map(|own| own.line);
    let own = server
        .directives
        .iter()
        .filter(|own| Some(own.line) == line);
    own.filter_map(|own| own.text.split(' ').nth(1)).collect()
}

/// What emulated servers can have of these words.
fn options(words: &[&str], copied: &mut Copied) -> String {
    let (mut kept, mut words) = (Vec::new(), words.iter().copied());
    while let Some(word) = words.next() {
        if has(FLAGS, word) {
            kept.push(word);
        } else if has(VALUES, word) {
            kept.extend([word].into_iter().chain(words.next()));
        } else {
            copied.leave_out(word);
            if has(AWAY, word) {
                words.next();
            }
        }
    }
    kept.join(" ")
}
