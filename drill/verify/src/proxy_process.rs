//! Runs an experiment: starts the proxy processes of each trial, waits for the trials, and stops
//! the processes.

#![expect(clippy::disallowed_types, reason = "real proxies need the wall clock")]

use std::env;
use std::fs::{DirBuilder, OpenOptions};
use std::io::{self, BufRead, BufReader, ErrorKind, Read, Write};
use std::net::{SocketAddrV4, TcpStream};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::os::unix::process::ExitStatusExt;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus, Stdio};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::mpsc::{self, Receiver};
use std::thread::{self, ScopedJoinHandle, sleep};
use std::time::{Duration, Instant};

use crate::process::{Process, TempDir};
use lbsim_redact::UserText;
use rustix::process::{Resource, getrlimit, setrlimit};
use sim_core::UserError;
use sim_core::config::is_older;
use sim_core::util::time::{Nanos, seconds};

use crate::config_rewrite::{ProxyKind, RewriteTarget, RewrittenConfig};
use crate::liveness::measure_stalls;
use crate::testbed::{Testbed, free_proxy_address, timer_phase};
use crate::{Experiment, Proxy, RunError, Stalls, TrialResult, Void};

/// How long a proxy may take to print its version, or to forward its first request.
const STARTUP_TIMEOUT: Duration = Duration::from_secs(30);
/// How long a proxy is given to finish its startup work after that.
const SETTLE_TIME: Duration = Duration::from_secs(1);
/// How often proxies and trials are polled.
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// Enough file descriptors for all connections of most experiments.
const EXPECTED_DESCRIPTORS: i32 = 4_000;

/// A proxy process, which is killed when this value is dropped.
struct ProxyProcess<'a> {
    system: &'a ProxyKind,
    /// The index of its trial.
    trial: usize,
    child: Process,
    /// The lines that it prints, each with its time.
    log: Receiver<(Instant, String)>,
    config: RewrittenConfig,
}

impl ProxyProcess<'_> {
    /// Kills the process and returns what it printed.
    fn end(&mut self) -> Vec<(Instant, String)> {
        self.child.kill();
        std::iter::from_fn(|| self.log.recv_timeout(POLL_INTERVAL).ok()).collect()
    }
}

/// Runs all trials of an experiment concurrently. Returns their results in order. Check them with
/// [`crate::check_timing`] and [`crate::check_baseline`] before you report them.
///
/// # Errors
///
/// Fails if a configuration cannot be rewritten, a proxy exits or does not start, or a socket
/// fails.
pub fn run(experiment: &Experiment<'_>) -> Result<Vec<TrialResult>, RunError> {
    let Experiment {
        trials,
        stop,
        on_progress,
    } = experiment;
    raise_descriptor_limit();
    let temp_dir = TempDir::new()?;
    let (mut testbeds, mut running, mut balancers) = (Vec::new(), Vec::new(), Vec::new());
    for (trial_index, trial) in trials.iter().enumerate() {
        let addresses = (0..trial.params.nodes)
            .map(|_| free_proxy_address())
            .collect::<Result<Vec<_>, _>>()?;
        let testbed = Testbed::new(trial, addresses.clone())?;
        for balancer in &addresses {
            let target = RewriteTarget {
                balancer: *balancer,
                spare: free_proxy_address()?,
                servers: &testbed.servers,
            };
            for program in &trial.proxies {
                let config = (program.system.rewrite)(program.file, &target);
                let config = config.map_err(RunError::Config)?;
                let folder = temp_dir.path().join(running.len().to_string());
                running.push(start(program, &folder, config, trial_index)?);
            }
        }
        balancers.extend(addresses);
        testbeds.push(testbed);
    }
    let (is_ready, is_over) = (&AtomicBool::new(false), &AtomicBool::new(false));
    let durations = trials
        .iter()
        .map(|trial| timer_phase(&trial.params).interval_ns + trial.params.window_end_ns);
    let duration_s = seconds(durations.max().unwrap_or(1));
    thread::scope(|scope| {
        let testbeds = testbeds
            .into_iter()
            .map(|testbed| scope.spawn(|| testbed.run(is_ready, is_over)));
        let testbeds: Vec<_> = testbeds.collect();
        let mut status = wait_until_ready(balancers, &mut running, stop);
        let (ready_at, mut probes) = (Instant::now(), Vec::new());
        while status.is_ok()
            && !stop.load(Relaxed)
            && !testbeds.iter().all(ScopedJoinHandle::is_finished)
        {
            if ready_at.elapsed() >= SETTLE_TIME && !is_ready.swap(true, Relaxed) {
                probes.extend(running.iter().filter_map(|process| {
                    let address = process.config.probe?;
                    let probe = scope.spawn(move || measure_stalls(address, is_over));
                    Some((process.trial, probe))
                }));
            }
            on_progress((ready_at.elapsed().as_secs_f64() / duration_s).min(1.0));
            sleep(POLL_INTERVAL);
            if let Some((_, exit)) = find_exited(&mut running) {
                status = Err(RunError::Void(Void::ProxyExited(exit)));
            }
        }
        is_over.store(true, Relaxed);
        status?;
        let mut stalls = vec![Stalls::default(); trials.len()];
        for (trial_index, probe) in probes {
            let (measured, worst) = (probe.join().expect("no panic"), &mut stalls[trial_index]);
            worst.total_ns = worst.total_ns.max(measured.total_ns);
            worst.median_probe_ns = worst.median_probe_ns.max(measured.median_probe_ns);
        }
        let mut runs = Vec::new();
        for (trial_index, testbed) in testbeds.into_iter().enumerate() {
            let (mut run, begin) = testbed.join().expect("no panic")?;
            let log = running
                .iter_mut()
                .filter(|process| process.trial == trial_index)
                .flat_map(ProxyProcess::end);
            run.log = log
                .map(|(at, line)| ((at - begin).as_nanos() as Nanos, line))
                .collect();
            run.stalls = stalls[trial_index];
            runs.push(run);
        }
        Ok(runs)
    })
}

/// Returns the index and the exit status of the first process that has ended.
fn find_exited(running: &mut [ProxyProcess<'_>]) -> Option<(usize, ExitStatus)> {
    let mut processes = running.iter_mut().enumerate();
    processes.find_map(|(index, process)| Some((index, process.child.try_wait().ok()??)))
}

/// Raises the limit on open files to its maximum, because each connection needs a descriptor.
fn raise_descriptor_limit() {
    let limit = getrlimit(Resource::Nofile);
    let _ = setrlimit(
        Resource::Nofile,
        rustix::process::Rlimit {
            current: limit.maximum,
            ..limit
        },
    );
    // Growing the kernel's descriptor table stalls all threads for milliseconds, so do it before
    // the trials.
    let _ = rustix::io::fcntl_dupfd_cloexec(io::stderr(), EXPECTED_DESCRIPTORS);
}

/// Builds a command from one of the command lines of `system`. `program` overrides the executable.
fn command(line: &str, system: &ProxyKind, program: Option<&Path>) -> Command {
    let mut words = line.split(' ');
    let name = words.next().unwrap_or_default();
    // Debian installs servers in /usr/sbin, which is not in a normal user's PATH.
    let folders = env::var_os("PATH").unwrap_or_default();
    let folders = env::split_paths(&folders).chain([PathBuf::from("/usr/sbin")]);
    let installed = || {
        { folders }
            .map(|folder| folder.join(name))
            .find(|path| path.is_file())
    };
    // The proxy runs in another directory, so a relative path would not resolve.
    let explicit_path = program.map(|path| {
        std::path::absolute(path)
            .ok()
            .filter(|absolute| absolute.is_file())
            .unwrap_or_else(|| path.into())
    });
    let mut command = Command::new(
        explicit_path
            .or_else(installed)
            .unwrap_or_else(|| name.into()),
    );
    command.args(words.map(|word| word.replace("FILE", system.file)));
    command.stdin(Stdio::null());
    command
}

/// Runs the proxy to get its version, such as `2.6.12`. It is empty if the proxy prints none.
///
/// # Errors
///
/// Fails if the proxy cannot be started, or does not exit.
pub fn version(system: &ProxyKind, program: Option<&Path>) -> Result<String, UserError> {
    let mut command = command(system.version, system, program);
    let output = crate::process::run(&mut command, STARTUP_TIMEOUT);
    let output = output.map_err(|error| describe_spawn_error(system, program, &error))?;
    let output = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    let is_version =
        |word: &&str| word.contains('.') && word.contains(|c: char| c.is_ascii_digit());
    // Take the last match in a line, because the path of the executable may come first.
    let version = |line: &str| {
        line.split([' ', '/', '-'])
            .rfind(is_version)
            .map(str::to_owned)
    };
    let version = output.lines().find_map(version).unwrap_or_default();
    Ok(version.trim_start_matches('v').to_owned())
}

/// Writes the configuration to the new directory `folder` and starts the proxy there.
fn start<'a>(
    &Proxy { system, path, .. }: &Proxy<'a>,
    folder: &Path,
    config: RewrittenConfig,
    trial: usize,
) -> Result<ProxyProcess<'a>, RunError> {
    DirBuilder::new().mode(0o700).create(folder)?;
    let mut options = OpenOptions::new();
    options.write(true).create_new(true).mode(0o600);
    let mut file = options.open(folder.join(system.file))?;
    file.write_all(config.text.as_bytes())?;
    let (reader, writer) = io::pipe()?;
    let mut run = command(system.run, system, path);
    if let Some((first_version, arguments)) = system.newer_arguments
        && !is_older(
            &version(system, path).map_err(RunError::Config)?,
            first_version,
        )
    {
        run.args(arguments.split(' '));
    }
    run.args(&config.arguments)
        .current_dir(folder)
        .stdout(writer.try_clone()?)
        .stderr(writer);
    // Otherwise Caddy would clean up the certificates of the user's real installation.
    run.env("XDG_DATA_HOME", folder)
        .env("XDG_CONFIG_HOME", folder);
    let child = Process::spawn(&mut run)
        .map_err(|error| RunError::Config(describe_spawn_error(system, path, &error)))?;
    let (sender, log) = mpsc::channel();
    let mut lines = BufReader::new(reader).lines().map_while(Result::ok);
    thread::spawn(move || lines.try_for_each(|line| sender.send((Instant::now(), line))));
    Ok(ProxyProcess {
        system,
        trial,
        child,
        log,
        config,
    })
}

fn describe_spawn_error(
    system: &ProxyKind,
    program: Option<&Path>,
    error: &io::Error,
) -> UserError {
    match program {
        None if error.kind() == ErrorKind::NotFound => {
            UserError::new(format!("cannot find {} in PATH", system.title))
                .with_help("install it, or pass --proxy-bin PATH")
        }
        _ => format!(
            "cannot start {}: {error}",
            program.unwrap_or(Path::new(system.name)).display()
        )
        .into(),
    }
}

/// Waits until every proxy forwards a request. Fails if one exits or takes too long.
fn wait_until_ready(
    mut balancers: Vec<SocketAddrV4>,
    running: &mut [ProxyProcess<'_>],
    stop: &AtomicBool,
) -> Result<(), RunError> {
    let responds = |balancer: &SocketAddrV4| {
        let mut stream = TcpStream::connect_timeout(&(*balancer).into(), POLL_INTERVAL).ok()?;
        stream.set_read_timeout(Some(POLL_INTERVAL)).ok()?;
        stream
            .write_all(b"GET / HTTP/1.1\r\nHost: lbsim\r\nX-Lbsim: ready\r\n\r\n")
            .ok()?;
        let mut status = [0; 12];
        stream.read_exact(&mut status).ok()?;
        status.ends_with(b" 200").then_some(())
    };
    let begin = Instant::now();
    loop {
        balancers.retain(|balancer| responds(balancer).is_none());
        if stop.load(Relaxed) || balancers.is_empty() {
            return Ok(());
        }
        let (process, problem) = match find_exited(running) {
            Some((_, exit)) if exit.signal().is_some() => {
                return Err(RunError::Void(Void::ProxyExited(exit)));
            }
            Some((index, _)) => (index, describe_startup_failure(&mut running[index])),
            None if begin.elapsed() > STARTUP_TIMEOUT => {
                let seconds = STARTUP_TIMEOUT.as_secs();
                (
                    0,
                    format!("it forwarded no request within {seconds} s").into(),
                )
            }
            None => {
                sleep(POLL_INTERVAL);
                continue;
            }
        };
        let title = running[process].system.title;
        let context = format!("{title} fails with a copy of this configuration");
        return Err(RunError::Config(problem.context(context)));
    }
}

/// Stops a proxy and returns its redacted error message. A line number in the rewritten configuration is
/// mapped back to the user's file.
fn describe_startup_failure(running: &mut ProxyProcess<'_>) -> UserError {
    let log: Vec<String> = running.end().into_iter().map(|(_, line)| line).collect();
    let ProxyProcess { system, config, .. } = running;
    let name = format!("{}:", system.file);
    let redact = |text: &str| UserText::from(text).program_message().to_string();
    let line = |text: &str| {
        let (before, rest) = text.split_once(&name)?;
        let digits = rest
            .find(|c: char| !c.is_ascii_digit())
            .unwrap_or(rest.len());
        let number = rest[..digits].parse::<usize>().ok()?;
        let source_line = config
            .lines
            .get(number.checked_sub(1)?)
            .filter(|line| **line > 0)?;
        let after = rest[digits..].trim_matches([']', ' ', ':']);
        // NGINX prints the time and its process ID, then the reason, then the location.
        let before = before.split_once(": ").map_or(before, |(_, rest)| rest);
        let before = before
            .rsplit_once(" in ")
            .map_or(before, |(reason, _)| reason);
        let message = redact(if after.is_empty() { before } else { after });
        Some(UserError::new(format!("line {source_line}: {message}")).with_line(*source_line))
    };
    let last = log.iter().rfind(|text| !text.trim().is_empty());
    let last = last.map(|text| redact(text).into());
    let message = log.iter().find_map(|text| line(text)).or(last);
    message.unwrap_or_else(|| "it exited without a message".into())
}
