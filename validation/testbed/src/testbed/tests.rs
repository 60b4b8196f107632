//! Tests the emulated clients and servers without a proxy between them.

use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};

use sim_core::config::Scenario;

use super::*;

/// One server with one slot and no queue. It takes 1 s for a request.
const SCENARIO: &str = "name = 'app'
    duration = '10s'
    warmup = '0s'
    balancers.count = 1
    policy = 'round_robin'
    workload.arrivals.poisson.rate = '100/s'
    servers = [{ count = 1, concurrency = 1, backlog = 0, service_time.constant.mean = '1s' }]";

fn scenario(lines: &str) -> Scenario {
    let text = format!("{SCENARIO}\n{lines}");
    Scenario::parse(&text, &[], &|_| Err(String::new())).expect("a scenario")
}

fn trial_without_proxy(scenario: &Scenario) -> Trial<'static> {
    Trial::new(
        scenario,
        &[],
        Box::new(|_, _| unreachable!("no proxy is started")),
    )
}

fn trial(lines: &str) -> Trial<'static> {
    trial_without_proxy(&scenario(lines))
}

fn testbed<'a>(trial: &'a Trial<'_>) -> Testbed<'a> {
    Testbed::new(trial, Vec::new()).expect("sockets")
}

/// Sends an attempt of the request with index `number` at time 0, as a proxy would. Returns the
/// status of the immediate response, or an empty string.
fn send_attempt(testbed: &mut Testbed<'_>, number: usize) -> String {
    let mut stream = TcpStream::connect(testbed.servers[0]).expect("a connection");
    let text = format!("POST / HTTP/1.1\r\nx-lbsim: {number}\r\ncontent-length: 2\r\n\r\n{{}}");
    stream.write_all(text.as_bytes()).expect("a write");
    stream.shutdown(std::net::Shutdown::Write).expect("an end");
    let served = testbed.run.served;
    let is_connection = |role| matches!(role, Role::Server { .. });
    while testbed.run.served == served || !testbed.sockets.all(is_connection).is_empty() {
        testbed.step(|| 0, MILLISECOND).expect("a step");
    }
    let mut response = String::new();
    stream.read_to_string(&mut response).expect("a response");
    response.split(' ').nth(1).unwrap_or_default().to_owned()
}

#[test]
fn the_style_decides_what_a_server_sends_at_once() {
    let failing = "faults = [{ at = '0s', fail_fast.servers = '0..1' }]";
    for (style, lines, status) in [
        (ResponseStyle::Whole, "", ""),
        (ResponseStyle::Streamed, "", "200"),
        (ResponseStyle::Whole, failing, "500"),
        (ResponseStyle::NotFound, failing, "404"),
    ] {
        let trial = Trial {
            style,
            ..trial(lines)
        };
        let mut testbed = testbed(&trial);
        if !lines.is_empty() {
            testbed.fire(Timer::Change(0), 0).expect("a fault");
        }
        assert_eq!(send_attempt(&mut testbed, 0), status, "{style:?}");
    }
}

#[test]
fn with_piggyback_a_response_reports_the_other_requests_including_the_queue() {
    let report = "endpoint-load-metrics: TEXT named_metrics.active_requests=2, \
                  named_metrics.concurrency_limit=1\r\n";
    for (piggyback, headers) in [(true, report), (false, "")] {
        let text = SCENARIO.replace("backlog = 0", "backlog = 2");
        let text = format!("{text}\nheartbeat.piggyback = {piggyback}");
        let scenario = Scenario::parse(&text, &[], &|_| Err(String::new())).expect("a scenario");
        let trial = trial_without_proxy(&scenario);
        let mut testbed = testbed(&trial);

        let mut stream = TcpStream::connect(testbed.servers[0]).expect("a connection");
        let request = b"GET / HTTP/1.1\r\nx-lbsim: 0\r\n\r\n";
        stream.write_all(&request.repeat(3)).expect("a write");
        while testbed.run.served < 3 {
            testbed.step(|| 0, MILLISECOND).expect("a step");
        }
        testbed.step(|| SECOND, 0).expect("a step");
        drop(testbed);

        let mut response = String::new();
        stream.read_to_string(&mut response).expect("a response");
        let expected = format!("HTTP/1.1 200 lbsim\r\n{headers}Content-Length: 0\r\n\r\n");
        assert_eq!(response, expected);
    }
}

#[test]
fn clients_send_post_for_the_share_that_is_not_idempotent() {
    let trial = trial("workload.idempotent = 0.7");
    let posts = trial
        .requests
        .iter()
        .filter(|request| !request.is_idempotent)
        .count();
    assert!((0.25..0.35).contains(&(posts as f64 / trial.requests.len() as f64)));

    let proxy = TcpListener::bind("127.0.0.1:0").expect("a port");
    let address = SocketAddrV4::new(
        Ipv4Addr::LOCALHOST,
        proxy.local_addr().expect("bound").port(),
    );
    for (is_idempotent, start, end) in [(true, "GET /", "\r\n\r\n"), (false, "POST /", POST_BODY)] {
        let mut testbed = Testbed::new(&trial, vec![address]).expect("sockets");
        let mut requests = trial.requests.iter();
        let number = requests.position(|request| request.is_idempotent == is_idempotent);
        testbed.send(number.expect("a request")).expect("a send");
        let (mut stream, _) = proxy.accept().expect("a connection");
        testbed.step(|| 0, MILLISECOND).expect("a step");
        drop(testbed);
        let mut text = String::new();
        stream.read_to_string(&mut text).expect("a request");
        assert!(text.starts_with(start) && text.ends_with(end), "{text}");
    }
}

#[test]
fn a_failing_server_responds_with_the_status_of_the_error_class() {
    for (class, status) in [("application", "500"), ("gateway", "503")] {
        let fault = format!("fail_fast = {{ servers = '100%', error = '{class}' }}");
        let trial = trial(&format!("faults = [{{ at = '0s', {fault} }}]"));
        let mut testbed = testbed(&trial);
        testbed.fire(Timer::Change(0), 0).expect("a fault");
        assert_eq!(send_attempt(&mut testbed, 0), status);
    }
}

#[test]
fn only_a_repeated_post_is_a_duplicate() {
    for (idempotent, duplicates) in [(0, 1), (1, 0)] {
        let fault = "faults = [{ at = '0s', fail_fast.servers = '100%' }]";
        let trial = trial(&format!("workload.idempotent = {idempotent}\n{fault}"));
        let mut testbed = testbed(&trial);
        testbed.fire(Timer::Change(0), 0).expect("a fault");
        for number in [0, 0, 0, 1] {
            send_attempt(&mut testbed, number);
        }
        assert_eq!(testbed.finish().duplicates, duplicates);
    }
}

#[test]
fn an_attempt_that_a_full_server_rejects_is_no_duplicate() {
    let trial = trial("workload.idempotent = 0");
    let mut testbed = testbed(&trial);
    let statuses = [0, 0].map(|number| send_attempt(&mut testbed, number));
    assert_eq!(statuses, ["", "503"]);
    assert_eq!(testbed.finish().duplicates, 0);
}

#[test]
fn a_bad_request_fails_on_a_healthy_server_and_is_not_measured() {
    let trial =
        trial("faults = [{ at = '0s', bad_requests = { response = 'server_error', count = 1 } }]");
    let mut testbed = testbed(&trial);
    assert_eq!(
        [0, 1].map(|number| send_attempt(&mut testbed, number)),
        ["500", ""]
    );
    assert_eq!(
        [0, 1].map(|number| testbed.is_measured(number)),
        [false, true]
    );
}

#[test]
fn a_request_in_flight_at_the_end_has_failed_only_if_it_is_measured() {
    let trial = trial("cooldown = '1s'");
    let proxy = TcpListener::bind("127.0.0.1:0").expect("a port");
    let port = proxy.local_addr().expect("bound").port();
    for (number, failures) in [(0, 1), (trial.requests.len() - 1, 0)] {
        let address = SocketAddrV4::new(Ipv4Addr::LOCALHOST, port);
        let mut testbed = Testbed::new(&trial, vec![address]).expect("sockets");
        testbed.send(number).expect("a send");
        assert_eq!(
            testbed.finish().counts.count(RequestOutcome::InFlight),
            failures
        );
    }
}

#[test]
fn a_pause_delays_requests_in_service_and_new_ones() {
    let trial = trial("faults = [{ at = '0s', for = '2s', pause.servers = '100%' }]");
    for arrives_first in [true, false] {
        let mut testbed = testbed(&trial);
        for is_arrival in [arrives_first, !arrives_first] {
            if is_arrival {
                send_attempt(&mut testbed, 0);
            } else {
                testbed.fire(Timer::Change(0), 0).expect("a fault");
            }
        }
        let due_ns = testbed.timers.peek().map(|Reverse((due_ns, _))| *due_ns);
        assert_eq!(due_ns, Some(3 * SECOND));
    }
}

/// Three requests arrive together, and each needs a core for two slices of 15 ms. With half a core,
/// four slices use up the quota of the first period.
#[test]
fn requests_queue_for_a_core_and_wait_without_one() {
    for (cores, expected_ms) in [
        (2.0, [100, 115, 115]),
        (1.0, [130, 145, 160]),
        (0.5, [130, 185, 200]),
    ] {
        let servers = format!("concurrency = 3, cores = {cores}, cpu_time = '30ms'");
        let text = SCENARIO
            .replace("concurrency = 1", &servers)
            .replace("'1s'", "'100ms'");
        let scenario = Scenario::parse(&text, &[], &|_| Err(String::new())).expect("a scenario");
        let trial = trial_without_proxy(&scenario);
        let mut testbed = testbed(&trial);
        for number in 0..3 {
            send_attempt(&mut testbed, number);
        }
        let mut ends_ms = std::collections::BTreeMap::new();
        while let Some(Reverse((due_ns, timer))) = testbed.timers.pop() {
            if let Timer::Respond { token, .. } = timer {
                ends_ms.insert(token, due_ns / MILLISECOND);
            }
            testbed.fire(timer, due_ns).expect("a timer");
        }
        let mut ends_ms: Vec<Nanos> = ends_ms.into_values().collect();
        ends_ms.sort_unstable();
        assert_eq!(ends_ms, expected_ms, "{cores}");
    }
}

#[test]
fn the_end_of_a_fault_decides_which_connections_stay_open() {
    use ServerChange::{Close, Crash, Kill, Recover};

    let is_connection = |role| matches!(role, Role::Server { .. });
    let cases: [(&[ServerChange], [usize; 2]); 4] = [
        (&[Crash(CrashMode::Hang), Recover], [0, 0]),
        (&[Crash(CrashMode::Leak), Recover], [2, 2]),
        (&[Crash(CrashMode::Leak), Kill], [0, 0]),
        (&[Close], [1, 0]),
    ];
    for (changes, expected) in cases {
        let trial = trial("");
        let mut testbed = testbed(&trial);
        let _idle = TcpStream::connect(testbed.servers[0]).expect("a connection");
        let mut busy = TcpStream::connect(testbed.servers[0]).expect("a connection");
        busy.write_all(b"GET / HTTP/1.1\r\nx-lbsim: 0\r\n\r\n")
            .expect("a write");
        while testbed.run.served == 0 {
            testbed.step(|| 0, MILLISECOND).expect("a step");
        }

        for &change in changes {
            testbed.change(0, change, 0).expect("sockets");
        }
        let before_response = testbed.sockets.all(is_connection).len();
        testbed.step(|| 2 * SECOND, 0).expect("a step");
        let after_response = testbed.sockets.all(is_connection).len();
        assert_eq!([before_response, after_response], expected, "{changes:?}");
    }
}

/// The real timer ticks at 0, 100, 200 and so on, so a trial can start at 70, 170 or 270.
#[test]
fn a_trial_starts_when_the_real_timer_has_the_simulated_phase() {
    let phase = TimerPhase {
        interval_ns: 100,
        first_ns: 30,
    };
    let delays_ns = [0, 69, 70, 250].map(|since_tick_ns| phase.start_delay_ns(since_tick_ns));
    assert_eq!(delays_ns, [70, 1, 100, 20]);
}
