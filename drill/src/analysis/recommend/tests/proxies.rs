//! Checks that the real proxies accept every patch of the samples, with each decision too.

use std::fs;
use std::io::{Read, Write};
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::path::Path;
use std::process::Command;
use std::thread::sleep;
use std::time::Duration;

use lbsim_import::proxy::{ConfigFiles, Format};

use super::harness::{CHECK_ARGUMENTS, Sample};

/// How often Traefik is polled, at intervals of 100 ms, until it has loaded its configuration.
const MAX_POLLS: usize = 300;
/// The test proves little if the samples give fewer patches than this.
const MIN_PATCHES: usize = 80;

#[test]
#[ignore = "needs haproxy, nginx, envoy, traefik and caddy"]
fn proxies_accept_every_patch() {
    let (mut count, mut rejected) = (0, Vec::new());
    for sample in Sample::all(&["cases", "fleets"]) {
        let sample = sample.with_arguments(CHECK_ARGUMENTS);
        let import = sample.import();
        let upstream = import.upstream().expect("an upstream");
        let has_validator = import
            .config
            .format_of(upstream)
            .and_then(validator)
            .is_some();
        if !has_validator || upstream.facts().is_nginx_plus {
            continue;
        }
        let patches = sample.with_target(&import, |target| sample.patches(target));
        for files in patches.into_iter().filter_map(|patch| patch.files) {
            count += 1;
            rejected.extend(rejection(&files.edited));
        }
    }
    assert!(rejected.is_empty(), "{}", rejected.join("\n"));
    assert!(count >= MIN_PATCHES, "only {count} patches");
}

/// `lbsim-drill verify` runs a rewritten copy of the configuration, which must have every edit.
#[test]
#[cfg(target_os = "linux")]
fn every_edit_reaches_the_proxy_that_verify_runs() {
    fn source(files: &ConfigFiles) -> lbsim_verify::SourceConfig<'_> {
        lbsim_verify::SourceConfig::new(files, &files.upstreams()[0])
    }
    for name in [
        "haproxy-plain.cfg",
        "haproxy-hazards.cfg",
        "nginx-gunicorn.conf",
        "nginx-fastcgi.conf",
        "envoy.yaml",
        "envoy-hazards.yaml",
        "traefik.yaml",
        "traefik-hazards.yaml",
        "plain.Caddyfile",
        "hazards.Caddyfile",
    ] {
        let sample = Sample::read(&format!("fleets/{name}")).with_arguments(CHECK_ARGUMENTS);
        for finding in sample.advice().findings {
            let files = finding.change.files.expect(name);
            let original = &files.original[0];
            let original = ConfigFiles::parse_one(name, original.user_text().expose_secrets());
            let original = original.expect(name).expect(name);
            let system =
                lbsim_verify::system(original.upstreams()[0].system.system().name).expect(name);
            let copied = system.check_change_is_copied(source(&original), source(&files.edited));
            assert_eq!(copied, Ok(()), "{name}: {}", finding.rule);
        }
    }
}

/// Returns the command that validates a file of this format, if its proxy can run here.
const fn validator(format: Format) -> Option<&'static str> {
    Some(match format {
        // HAProxy reports some directives without effect only as warnings.
        Format::Haproxy => "haproxy -dW -c -f haproxy.cfg",
        Format::Nginx => "nginx -t -e stderr -p . -g pid\tnginx.pid; -c nginx.conf",
        Format::Envoy => "envoy --mode validate --log-level error -c envoy.yaml",
        Format::Caddy => "caddy validate --config Caddyfile",
        Format::Traefik => {
            "traefik --api.insecure --entryPoints.web.address=127.0.0.1:0 --log.noColor \
             --global.checkNewVersion=false --providers.file.filename=dynamic.yaml"
        }
        Format::Kubernetes | Format::Compose => return None,
    })
}

/// Returns the file and the messages if the real proxy rejects a configuration.
fn rejection(config: &ConfigFiles) -> Option<String> {
    let file = config.files().next().expect("a file");
    let format = Format::detect(file).expect("a configuration");
    let command = validator(format)?;
    let directory = tempfile::tempdir().expect("a directory");
    // The validator of NGINX opens its log and its socket. Traefik and the validator of Caddy start
    // their health checks, so the servers get loopback addresses.
    let text = file
        .user_text()
        .expose_secrets()
        .replace("listen 8000;", "listen unix:nginx.sock;");
    let text = text
        .replace("\nhttp {", "\nhttp { access_log off;")
        .replace("10.0.", "127.0.");
    let text = match format {
        Format::Nginx if !text.contains("events") => {
            let text = text.replace("listen 127.0.0.1:8000;", "listen unix:nginx.sock;");
            format!("events {{}}\nhttp {{ access_log off;\n{text}}}\n")
        }
        _ => text.replace("listen 9000;", "listen unix:nginx.sock;"),
    };
    fs::write(directory.path().join(format.default_file_name()), &text).expect("a file");
    let mut words = command.split(' ');
    let mut program = Command::new(words.next().expect("a program"));
    program.args(words).current_dir(&directory);
    let messages = if format == Format::Traefik {
        traefik_error(program, directory.path())
    } else {
        let output = program.output().expect("the proxy is installed");
        let messages = String::from_utf8_lossy(&output.stderr).into_owned();
        (!output.status.success() || messages.contains("ALERT")).then_some(messages)
    };
    messages.map(|messages| format!("{text}\n{messages}"))
}

/// Traefik has no validation mode, so this starts it and waits until its API lists the route.
/// Returns its log if it reports an error instead.
fn traefik_error(mut traefik: Command, directory: &Path) -> Option<String> {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).expect("a port");
    let address = listener.local_addr().expect("an address");
    drop(listener);
    traefik.arg(format!("--entryPoints.traefik.address={address}"));
    let log = directory.join("log");
    let file = fs::File::create(&log).expect("a log");
    traefik
        .stdout(file.try_clone().expect("a log"))
        .stderr(file);
    let mut running = traefik.spawn().expect("started");
    let has_route = || {
        let (mut stream, mut response) = (TcpStream::connect(address).ok()?, String::new());
        stream
            .write_all(b"GET /api/rawdata HTTP/1.0\r\n\r\n")
            .ok()?;
        stream.read_to_string(&mut response).ok()?;
        Some(response.contains("app@file"))
    };
    let verdict = (0..MAX_POLLS).find_map(|_| {
        sleep(Duration::from_millis(100));
        let is_loaded = has_route() == Some(true);
        let has_exited = running.try_wait().expect("a process").is_some();
        let log = fs::read_to_string(&log).expect("a log");
        let is_rejected = has_exited || log.contains(" ERR ");
        (is_loaded || is_rejected).then(|| is_rejected.then_some(log))
    });
    running.kill().and_then(|()| running.wait()).expect("ended");
    verdict.unwrap_or_else(|| Some("it loads nothing".to_owned()))
}
