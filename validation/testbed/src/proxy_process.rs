//! Runs trials: starts their proxy processes, waits for the trials, and stops the processes.

#![expect(clippy::disallowed_types, reason = "real proxies need the wall clock")]

use std::fs;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{SocketAddrV4, TcpStream};
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::mpsc::{self, Receiver};
use std::thread::{self, ScopedJoinHandle, sleep};
use std::time::{Duration, Instant};

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use sim_core::util::time::Nanos;
use tempfile::TempDir;

use crate::testbed::{Testbed, free_proxy_address};
use crate::{Proxy, Trial, TrialResult};

/// How long the proxies may take to forward their first request.
const STARTUP_TIMEOUT: Duration = Duration::from_secs(30);
/// How long they are given to finish their startup work after that.
const SETTLE_TIME: Duration = Duration::from_secs(1);
/// How often proxies and trials are polled.
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// Enough file descriptors for all connections of most trials.
const EXPECTED_DESCRIPTORS: i32 = 4_000;

/// A proxy process, which is killed when this value is dropped.
struct ProxyProcess {
    program: String,
    /// The index of its trial.
    trial: usize,
    child: Child,
    /// The lines that it prints, each with its time.
    log: Receiver<(Instant, String)>,
    _directory: TempDir,
}

impl ProxyProcess {
    fn start(proxy: Proxy, trial: usize) -> io::Result<Self> {
        let directory = TempDir::with_prefix("lbsim-")?;
        if let Some(file) = proxy.configuration {
            fs::write(directory.path().join(file.name), file.text)?;
        }

        let program = proxy.command[0].clone();
        let (reader, writer) = io::pipe()?;
        let child = Command::new(&program)
            .args(&proxy.command[1..])
            .current_dir(&directory)
            // Otherwise Caddy would clean up the certificates of an installed Caddy.
            .env("XDG_DATA_HOME", directory.path())
            .env("XDG_CONFIG_HOME", directory.path())
            .stdin(Stdio::null())
            .stdout(writer.try_clone()?)
            .stderr(writer)
            .spawn()
            .map_err(|error| io::Error::other(format!("cannot start {program}: {error}")))?;

        let (sender, log) = mpsc::channel();
        let mut lines = BufReader::new(reader).lines().map_while(Result::ok);
        thread::spawn(move || lines.try_for_each(|line| sender.send((Instant::now(), line))));
        Ok(Self {
            program,
            trial,
            child,
            log,
            _directory: directory,
        })
    }

    /// Fails with what the process printed if it has exited.
    fn check_running(&mut self) -> io::Result<()> {
        let Some(status) = self.child.try_wait()? else {
            return Ok(());
        };
        let lines: Vec<String> = self.end().into_iter().map(|(_, line)| line).collect();
        let problem = format!("{} ended ({status}):\n{}", self.program, lines.join("\n"));
        Err(io::Error::other(problem))
    }

    /// Kills the process and returns what it printed.
    fn end(&mut self) -> Vec<(Instant, String)> {
        let _ = self.child.kill().and_then(|()| self.child.wait());
        std::iter::from_fn(|| self.log.recv_timeout(POLL_INTERVAL).ok()).collect()
    }
}

impl Drop for ProxyProcess {
    fn drop(&mut self) {
        self.end();
    }
}

/// Runs all trials concurrently, each with its own proxy processes. Returns their results in order.
///
/// # Errors
///
/// Fails if a proxy exits or does not start, or if a socket fails.
pub fn run(trials: &[Trial<'_>]) -> io::Result<Vec<TrialResult>> {
    raise_descriptor_limit();

    let mut testbeds = Vec::new();
    let mut processes = Vec::new();
    let mut balancers = Vec::new();
    for (index, trial) in trials.iter().enumerate() {
        let addresses = (0..trial.params.context.nodes)
            .map(|_| free_proxy_address())
            .collect::<io::Result<Vec<_>>>()?;
        let testbed = Testbed::new(trial, addresses.clone())?;
        for address in addresses {
            let proxy = (trial.launch)(address, &testbed.servers);
            processes.push(ProxyProcess::start(proxy, index)?);
            balancers.push(address);
        }
        testbeds.push(testbed);
    }

    let is_ready = AtomicBool::new(false);
    let is_over = AtomicBool::new(false);
    thread::scope(|scope| {
        let threads: Vec<_> = testbeds
            .into_iter()
            .map(|testbed| scope.spawn(|| testbed.run(&is_ready, &is_over)))
            .collect();

        let status = supervise(balancers, &mut processes, &threads, &is_ready);
        // Stop the threads after an error too, because the scope waits for them.
        is_over.store(true, Relaxed);
        status?;

        let mut results = Vec::new();
        for (index, thread) in threads.into_iter().enumerate() {
            let (mut result, begin) = thread.join().expect("no panic")?;
            for process in processes
                .iter_mut()
                .filter(|process| process.trial == index)
            {
                for (printed_at, line) in process.end() {
                    let at_ns = (printed_at - begin).as_nanos() as Nanos;
                    result.log.push((at_ns, line));
                }
            }
            results.push(result);
        }
        Ok(results)
    })
}

/// Sets `is_ready` once the proxies at `balancers` have started, and then waits until the `threads`
/// of all trials have finished. Fails if a proxy does not start or exits.
fn supervise<T>(
    balancers: Vec<SocketAddrV4>,
    processes: &mut [ProxyProcess],
    threads: &[ScopedJoinHandle<'_, T>],
    is_ready: &AtomicBool,
) -> io::Result<()> {
    wait_until_ready(balancers, processes)?;
    sleep(SETTLE_TIME);
    is_ready.store(true, Relaxed);

    while !threads.iter().all(ScopedJoinHandle::is_finished) {
        sleep(POLL_INTERVAL);
        check_running(processes)?;
    }
    Ok(())
}

fn check_running(processes: &mut [ProxyProcess]) -> io::Result<()> {
    processes
        .iter_mut()
        .try_for_each(ProxyProcess::check_running)
}

/// Raises the limit on open files to its maximum, because each connection needs a descriptor.
fn raise_descriptor_limit() {
    let limit = getrlimit(Resource::Nofile);
    let raised = Rlimit {
        current: limit.maximum,
        ..limit
    };
    let _ = setrlimit(Resource::Nofile, raised);
    // Growing the kernel's descriptor table stalls all threads for milliseconds, so do it before
    // the trials.
    let _ = rustix::io::fcntl_dupfd_cloexec(io::stderr(), EXPECTED_DESCRIPTORS);
}

/// Returns whether a request to the proxy at `address` succeeds.
fn forwards_requests(address: SocketAddrV4) -> io::Result<bool> {
    let mut stream = TcpStream::connect_timeout(&address.into(), POLL_INTERVAL)?;
    stream.set_read_timeout(Some(POLL_INTERVAL))?;
    stream.write_all(b"GET / HTTP/1.1\r\nHost: lbsim\r\nX-Lbsim: ready\r\n\r\n")?;
    let mut status = [0; b"HTTP/1.1 200".len()];
    stream.read_exact(&mut status)?;
    Ok(status.ends_with(b" 200"))
}

/// Waits until every proxy forwards a request. Fails if one exits or takes too long.
fn wait_until_ready(
    mut balancers: Vec<SocketAddrV4>,
    processes: &mut [ProxyProcess],
) -> io::Result<()> {
    let begin = Instant::now();
    while begin.elapsed() < STARTUP_TIMEOUT {
        balancers.retain(|address| !forwards_requests(*address).unwrap_or(false));
        if balancers.is_empty() {
            return Ok(());
        }
        check_running(processes)?;
        sleep(POLL_INTERVAL);
    }
    let problem = format!("a proxy forwarded no request within {STARTUP_TIMEOUT:?}");
    Err(io::Error::other(problem))
}

#[cfg(test)]
mod tests {
    use sim_core::config::Scenario;

    use super::*;

    #[test]
    fn a_proxy_that_exits_is_an_error_with_its_output() {
        let text = "duration = '1s'
            workload.arrivals.poisson.rate = '10/s'
            servers = [{ count = 1, concurrency = 1, service_time.constant.mean = '1ms' }]";
        let scenario = Scenario::parse(text, &[], &|_| Err(String::new())).expect("a scenario");
        let launch = |_, _: &[_]| Proxy {
            command: ["sh", "-c", "echo bad line >&2"].map(String::from).into(),
            configuration: None,
        };
        let error = run(&[Trial::new(&scenario, &[], Box::new(launch))]).expect_err("no result");
        assert_eq!(error.to_string(), "sh ended (exit status: 0):\nbad line");
    }
}
