//! NGINX: an `upstream`, and the statements that hold where requests are passed to it.

use lbsim_import::proxy::Directive;

use super::{Copied, File, Places, first, has};

/// Only one of them can be.
const METHODS: &str = "least_conn random hash ip_hash least_time";
const OF_UPSTREAM: &str = "keepalive keepalive_requests keepalive_time keepalive_timeout zone";
const OF_LOCATION: &str = "proxy_next_upstream proxy_next_upstream_tries proxy_next_upstream_timeout proxy_connect_timeout \
                           proxy_read_timeout proxy_send_timeout proxy_http_version";
const OF_SERVER: &str = "weight max_fails fail_timeout max_conns slow_start backup";

pub fn copy(file: File<'_>, places: &Places<'_>) -> Result<Copied, String> {
    let (mut method, mut upstream, mut location) = (Vec::new(), Vec::new(), Vec::new());
    let mut copied = Copied::default();
    for Directive { line, text } in &file.fleet.directives {
        let own = (*line, format!("{text};"));
        match first(text) {
            "hash" | "ip_hash" => method.push((*line, "hash $uri consistent;".to_owned())),
            name if has(METHODS, name) => method.push(own),
            name if has(OF_UPSTREAM, name) => upstream.push(own),
            name if has(OF_LOCATION, name) => location.push(own),
            "proxy_pass" => {}
            name => copied.leave_out(name),
        }
    }
    // Only without this header are connections kept.
    let words: Vec<&str> = file.text.split_whitespace().collect();
    if words
        .windows(2)
        .any(|two| two[0] == "proxy_set_header" && two[1].eq_ignore_ascii_case("connection"))
    {
        location.push((0, "proxy_set_header Connection '';".to_owned()));
    }
    let new_method = places.added("upstream");
    if !new_method.is_empty() {
        method.clear();
    }
    let options = places.added("server");
    let mut servers = Vec::new();
    for own in file
        .fleet
        .servers
        .iter()
        .filter_map(|server| server.directives.first())
    {
        let words: Vec<&str> = own.text.split(' ').skip(2).collect();
        if !words.contains(&"down") {
            let (mut kept, others): (Vec<&str>, Vec<&str>) = words
                .into_iter()
                .partition(|word| has(OF_SERVER, first(word)));
            for word in others {
                copied.leave_out(first(word));
            }
            kept.retain(|old| options.iter().all(|new| first(new) != first(old)));
            servers.push((own.line, [kept, options.clone()].concat().join(" ")));
        }
    }
    if servers.is_empty() {
        return Err("none of its servers is in use".to_owned());
    }
    copied.add(0, HEAD);
    copied.replace(method, &new_method, "");
    for (address, (line, options)) in places.emulated(&servers) {
        copied.add(*line, &format!("server {address} {options};"));
    }
    copied.replace(upstream, &[], "");
    let head = format!("}}\nserver {{\nlisten {};\nlocation / {{", places.balancer);
    copied.add(0, &(head + "\nproxy_pass http://fleet;"));
    copied.replace(location, &places.added("location"), "");
    copied.add(0, "}\n}\n}");
    Ok(copied)
}

/// One process; all that it writes is in its own folder.
const HEAD: &str = "daemon off;
master_process off;
pid nginx.pid;
error_log stderr;
events { worker_connections 8000; }
http {
access_log off;
keepalive_requests 1000000;
client_body_temp_path t1;
proxy_temp_path t2;
fastcgi_temp_path t3;
uwsgi_temp_path t4;
scgi_temp_path t5;
upstream fleet {";
