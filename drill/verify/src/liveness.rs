//! Detects a proxy that stops responding. The emulated clients cannot tell that from a full queue.

#![expect(clippy::disallowed_types, reason = "real proxies need the wall clock")]

use std::io::{self, ErrorKind, Read, Write};
use std::net::{SocketAddrV4, TcpStream};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::thread::sleep;
use std::time::{Duration, Instant};

use sim_core::util::time::Nanos;

use crate::Stalls;

/// The mean pause between two probes.
const PROBE_INTERVAL: Duration = Duration::from_millis(50);
/// A probe that takes longer than this counts as a stall. Most take less than a millisecond.
const MAX_PROBE_TIME: Duration = Duration::from_millis(50);
/// The longest wait for a connection or a response.
const PROBE_TIMEOUT: Duration = Duration::from_millis(500);
/// Every proxy rejects this request by itself, so it never waits for a server. Caddy and Traefik
/// read up to 24 bytes to detect the protocol, so it must not be shorter.
const MALFORMED_REQUEST: &[u8] = b"\x01 this is a probe, and not an HTTP request\r\n\r\n";

/// Probes the proxy at `address` until `is_over` is set.
pub fn measure_stalls(address: SocketAddrV4, is_over: &AtomicBool) -> Stalls {
    let (mut stalled, mut durations) = (Duration::ZERO, Vec::new());
    while !is_over.load(Relaxed) {
        let start = Instant::now();
        let has_responded = probe(address).is_ok() && start.elapsed() <= MAX_PROBE_TIME;
        let duration = start.elapsed();
        if !has_responded {
            // A refused connection takes no time.
            stalled += duration.max(PROBE_INTERVAL);
        }
        durations.push(duration);
        sleep(pause(durations.len()));
    }
    durations.sort_unstable();
    let median = durations.get(durations.len() / 2).copied();
    Stalls {
        total_ns: stalled.as_nanos() as Nanos,
        median_probe_ns: median.unwrap_or_default().as_nanos() as Nanos,
    }
}

/// Returns the pause after the probe with this number. The pauses are spread evenly around
/// [`PROBE_INTERVAL`]. With equal ones, all probes could arrive while a periodically frozen proxy
/// runs.
fn pause(number: usize) -> Duration {
    let golden_ratio = f64::midpoint(1.0, 5.0_f64.sqrt());
    PROBE_INTERVAL.mul_f64(0.5 + (number as f64 * golden_ratio).fract())
}

/// Succeeds if the proxy responds or closes the connection, as NGINX does at its connection limit.
fn probe(address: SocketAddrV4) -> io::Result<()> {
    let mut stream = TcpStream::connect_timeout(&address.into(), PROBE_TIMEOUT)?;
    stream.set_read_timeout(Some(PROBE_TIMEOUT))?;
    let sent = stream.write_all(MALFORMED_REQUEST);
    match sent.and_then(|()| stream.read(&mut [0])) {
        Err(error) if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut) => {
            Err(error)
        }
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use std::net::{Ipv4Addr, TcpListener};
    use std::thread;

    use super::*;

    #[test]
    fn a_probe_fails_unless_the_listener_reacts() {
        let listener = TcpListener::bind("127.77.253.1:0").expect("a port");
        let port = listener.local_addr().expect("an address").port();
        let address = SocketAddrV4::new(Ipv4Addr::new(127, 77, 253, 1), port);
        thread::scope(|scope| {
            scope.spawn(|| drop(listener.accept()));
            probe(address).expect("a closed connection is a reaction");
        });
        probe(address).expect_err("the listener does not accept");
        drop(listener);
        probe(address).expect_err("the listener is closed");
    }

    #[test]
    fn most_probes_arrive_while_a_mostly_frozen_proxy_is_frozen() {
        for period_ms in [10, 25, 40, 50] {
            // A probe ends when the proxy resumes, and the proxy then runs for a fifth of a period.
            let is_frozen = |number: &usize| pause(*number).as_millis() % period_ms > period_ms / 5;
            assert!((0..100).filter(is_frozen).count() > 60, "{period_ms}");
        }
    }
}
