//! Starts a load balancer's program for each run, with a copy of the user's file, and ends it again.

#![expect(clippy::disallowed_types, reason = "real programs live in real time")]

use std::io::{self, BufRead, BufReader, ErrorKind, Read, Write};
use std::net::{SocketAddrV4, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::mpsc::{self, Receiver};
use std::thread::{self, ScopedJoinHandle, sleep};
use std::time::{Duration, Instant};
use std::{env, fs};

use rustix::process::{Resource, getrlimit, setrlimit};
use sim_core::base::time::{Nanos, seconds};

use crate::bench::{Bench, free, timer};
use crate::files::{Copied, Places, System};
use crate::{Program, Proof, Proved};

/// So long a program may take until it passes requests on.
const STARTS: Duration = Duration::from_secs(30);
/// And so long it is still busy with its start.
const SETTLES: Duration = Duration::from_secs(1);
const LOOKS: Duration = Duration::from_millis(50);
/// Files of all connections together, in most cases.
const FILES: i32 = 4_000;

/// A program that ends with this value.
struct Running<'a> {
    system: &'a System,
    /// Number of its run.
    trial: usize,
    child: Child,
    /// The lines that it writes, and when.
    log: Receiver<(Instant, String)>,
    copied: Copied,
}

impl Running<'_> {
    /// Ends it, and returns what it has written.
    fn end(&mut self) -> Vec<(Instant, String)> {
        let _ = self.child.kill();
        let _ = self.child.wait();
        std::iter::from_fn(|| self.log.recv_timeout(LOOKS).ok()).collect()
    }
}

impl Drop for Running<'_> {
    fn drop(&mut self) {
        self.end();
    }
}

/// Makes all runs at once.
pub fn run(proof: &Proof<'_>) -> Result<Proved, String> {
    let Proof {
        programs,
        trials,
        stop,
        told,
    } = proof;
    raise_limit();
    let room = tempfile::Builder::new().prefix("lbsim-prove-").tempdir();
    let room = room.map_err(|error| format!("cannot make a folder for copies: {error}"))?;
    let failed = |error: io::Error| format!("cannot emulate the servers: {error}");
    let (mut benches, mut running, mut balancers) = (Vec::new(), Vec::new(), Vec::new());
    let mut proved = Proved::default();
    for (number, trial) in trials.iter().enumerate() {
        let numbers = balancers.len()..balancers.len() + trial.setup.nodes as usize;
        let own = numbers
            .map(free)
            .collect::<Result<Vec<_>, _>>()
            .map_err(failed)?;
        let bench = Bench::new(&trial.setup, &trial.requests, own.clone()).map_err(failed)?;
        for balancer in &own {
            let places = Places {
                balancer: *balancer,
                servers: &bench.servers,
                lines: &trial.lines,
            };
            for program in *programs {
                let copied = (program.system.copy)(program.file, &places)?;
                proved.left_out.clone_from(&copied.left_out);
                let folder = room.path().join(running.len().to_string());
                running.push(start(program, &folder, copied, number)?);
            }
        }
        balancers.extend(own);
        benches.push(bench);
    }
    let (is_ready, is_over) = (AtomicBool::new(false), AtomicBool::new(false));
    let lasts = trials
        .iter()
        .map(|own| timer(&own.setup).0 + own.setup.window_end_ns);
    let lasts_s = seconds(lasts.max().unwrap_or(1));
    thread::scope(|scope| {
        let benches = benches
            .into_iter()
            .map(|own| scope.spawn(|| own.run(&is_ready, &is_over)));
        let benches: Vec<_> = benches.collect();
        let (ready, now) = (wait_for(balancers, &mut running, stop), Instant::now());
        while ready.is_ok()
            && !stop.load(Relaxed)
            && !benches.iter().all(ScopedJoinHandle::is_finished)
        {
            is_ready.store(now.elapsed() >= SETTLES, Relaxed);
            told((now.elapsed().as_secs_f64() / lasts_s).min(1.0));
            sleep(LOOKS);
        }
        is_over.store(true, Relaxed);
        ready?;
        for (number, bench) in benches.into_iter().enumerate() {
            let (mut run, begin) = bench.join().expect("no panic").map_err(failed)?;
            let log = running
                .iter_mut()
                .filter(|own| own.trial == number)
                .flat_map(Running::end);
            run.log = log
                .map(|(at, line)| ((at - begin).as_nanos() as Nanos, line))
                .collect();
            proved.runs.push(run);
        }
        Ok(proved)
    })
}

/// Each connection needs a file on both sides.
fn raise_limit() {
    let limit = getrlimit(Resource::Nofile);
    let _ = setrlimit(
        Resource::Nofile,
        rustix::process::Rlimit {
            current: limit.maximum,
            ..limit
        },
    );
    // Whenever the kernel's table of them grows, all threads wait for milliseconds: so it grows now.
    let _ = rustix::io::fcntl_dupfd_cloexec(io::stderr(), FILES);
}

/// A line of a system as a command.
fn command(line: &str, system: &System, program: Option<&Path>) -> Command {
    let mut words = line.split(' ');
    let name = words.next().unwrap_or_default();
    // Debian has servers where only the administrator looks.
    let folders = env::var_os("PATH").unwrap_or_default();
    let folders = env::split_paths(&folders).chain([PathBuf::from("/usr/sbin")]);
    let installed = || {
        { folders }
            .map(|folder| folder.join(name))
            .find(|path| path.is_file())
    };
    // It runs in another folder.
    let given = program.map(|path| {
        std::path::absolute(path)
            .ok()
            .filter(|own| own.is_file())
            .unwrap_or_else(|| path.into())
    });
    let mut command = Command::new(given.or_else(installed).unwrap_or_else(|| name.into()));
    command.args(words.map(|word| word.replace("FILE", system.file)));
    command.stdin(Stdio::null());
    command
}

/// `HAProxy 2.6.12`, as the program says it.
pub fn version(system: &System, program: Option<&Path>) -> Result<String, String> {
    let told = command(system.version, system, program).output();
    let told = told.map_err(|error| missing(system, program, &error))?;
    let told = String::from_utf8_lossy(&[told.stdout, told.stderr].concat()).into_owned();
    let is_version =
        |word: &&str| word.contains('.') && word.contains(|c: char| c.is_ascii_digit());
    // Before it may stand where the program is.
    let version = |line: &str| {
        line.split([' ', '/', '-'])
            .rfind(is_version)
            .map(str::to_owned)
    };
    let version = told.lines().find_map(version).unwrap_or_default();
    Ok(format!(
        "{} {}",
        system.title,
        version.trim_start_matches('v')
    ))
}

fn start<'a>(
    &Program { system, path, .. }: &Program<'a>,
    folder: &Path,
    copied: Copied,
    trial: usize,
) -> Result<Running<'a>, String> {
    let failed = |error| format!("cannot write a copy of the file: {error}");
    fs::create_dir(folder).map_err(failed)?;
    fs::write(folder.join(system.file), &copied.text).map_err(failed)?;
    let (reader, writer) = io::pipe().map_err(failed)?;
    let mut run = command(system.run, system, path);
    run.current_dir(folder)
        .stdout(writer.try_clone().map_err(failed)?)
        .stderr(writer);
    // Caddy would tidy up the certificates of the one that is in use.
    run.env("XDG_DATA_HOME", folder)
        .env("XDG_CONFIG_HOME", folder);
    let child = run.spawn().map_err(|error| missing(system, path, &error))?;
    let (sender, log) = mpsc::channel();
    let mut lines = BufReader::new(reader).lines().map_while(Result::ok);
    thread::spawn(move || lines.try_for_each(|line| sender.send((Instant::now(), line))));
    Ok(Running {
        system,
        trial,
        child,
        log,
        copied,
    })
}

fn missing(system: &System, program: Option<&Path>, error: &io::Error) -> String {
    match program {
        None if error.kind() == ErrorKind::NotFound => {
            format!(
                "no {} was found here: --program PATH names one",
                system.title
            )
        }
        _ => format!(
            "{} does not start: {error}",
            program.unwrap_or(Path::new(system.name)).display()
        ),
    }
}

/// Waits until all pass requests on.
fn wait_for(
    mut balancers: Vec<SocketAddrV4>,
    running: &mut [Running<'_>],
    stop: &AtomicBool,
) -> Result<(), String> {
    let answers = |balancer: &SocketAddrV4| {
        let mut stream = TcpStream::connect_timeout(&(*balancer).into(), LOOKS).ok()?;
        stream.set_read_timeout(Some(LOOKS)).ok()?;
        stream
            .write_all(b"GET / HTTP/1.1\r\nHost: lbsim\r\nX-Lbsim: ready\r\n\r\n")
            .ok()?;
        let mut status = [0; 12];
        stream.read_exact(&mut status).ok()?;
        status.ends_with(b" 200").then_some(())
    };
    let begin = Instant::now();
    loop {
        balancers.retain(|balancer| answers(balancer).is_none());
        if stop.load(Relaxed) || balancers.is_empty() {
            return Ok(());
        }
        let ended = running
            .iter_mut()
            .position(|own| !matches!(own.child.try_wait(), Ok(None)));
        if ended.is_some() || begin.elapsed() > STARTS {
            let own = &mut running[ended.unwrap_or(0)];
            return Err(format!(
                "{} does not run with a copy of it: {}",
                own.system.title,
                problem(own)
            ));
        }
        sleep(LOOKS);
    }
}

/// What a program says against its copy, with the line of the user's file.
fn problem(running: &mut Running<'_>) -> String {
    let told: Vec<String> = running.end().into_iter().map(|(_, line)| line).collect();
    let Running { system, copied, .. } = running;
    let name = format!("{}:", system.file);
    let line = |text: &str| {
        let (before, rest) = text.split_once(&name)?;
        let digits = rest
            .find(|c: char| !c.is_ascii_digit())
            .unwrap_or(rest.len());
        let number = rest[..digits].parse::<usize>().ok()?;
        let own = copied
            .lines
            .get(number.checked_sub(1)?)
            .filter(|line| **line > 0)?;
        let after = rest[digits..].trim_matches([']', ' ', ':']);
        // NGINX says the reason first, after the time and its process.
        let before = before.split_once(": ").map_or(before, |(_, rest)| rest);
        let before = before
            .rsplit_once(" in ")
            .map_or(before, |(reason, _)| reason);
        Some(format!(
            "line {own}: {}",
            if after.is_empty() { before } else { after }
        ))
    };
    let last = told.iter().rfind(|text| !text.trim().is_empty()).cloned();
    let said = told.iter().find_map(|text| line(text)).or(last);
    said.unwrap_or_else(|| "it passes no request on".to_owned())
}
