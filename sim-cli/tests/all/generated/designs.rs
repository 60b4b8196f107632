//! Oracles for the designs: how each detects failures, recovers from them, and what its messages cost.

use super::case::{Case, OracleResult, require, total};
use super::draw::{DESIGNS, HealthyFleet, PLAIN_POLICIES};
use crate::support::sandbox::{Row, number};

/// All load balancers detect a crash within the bounds of the design, and accuse no healthy server.
pub fn detection(case: &mut Case) -> OracleResult<()> {
    /// A health check may take three times the latency of a request.
    const MIN_CHECK_TIMEOUT_MS: f64 = 63.0;

    let design = case.pick(DESIGNS);
    let HealthyFleet {
        interval_ms,
        options,
        ..
    } = case.draw_fleet(design, "round_robin");
    let timeout_ms: f64 = case.pick_number("2000 2700");
    let fault = case.pick("crash hang unreachable");
    let means = case.run(&format!(
        "{options} --fault {fault} --set heartbeat.failure_timeout={timeout_ms}ms"
    ))?;

    let earliest_ms = timeout_ms - interval_ms - 1.0;
    let bounds_ms = match design {
        "health_checks" => {
            2.0 * interval_ms - 100.0..=4.0 * interval_ms.max(MIN_CHECK_TIMEOUT_MS) + 10.0
        }
        "registry" => earliest_ms..=timeout_ms + 110.0,
        "monitors" => earliest_ms..=timeout_ms + 1_800.0,
        _ => earliest_ms..=timeout_ms + 10.0,
    };

    require!(
        means.get("missed_failures_total") == 0.0,
        "a load balancer missed the crash"
    );
    for name in ["detection_ms_mean", "detection_ms_max"] {
        let time_ms = means.get(name);
        require!(
            bounds_ms.contains(&time_ms),
            "{name} is {time_ms}, outside {bounds_ms:?}"
        );
    }

    // A check queues like a request, so it can fail at a busy server.
    let is_accurate = means.get("false_failures_total") == 0.0 || design == "health_checks";
    require!(is_accurate, "there are false failures without loss");
    Ok(())
}

/// A healthy fleet has no false failures and no errors, with the defaults of any design.
pub fn no_false_alarms(case: &mut Case) -> OracleResult<()> {
    let design = case.pick(DESIGNS);
    let policy = case.pick(PLAIN_POLICIES);
    let options = case.draw_fleet(design, policy).options;
    let means = case.run(&options)?;
    for name in ["false_failures_total", "errors"] {
        require!(means.get(name) == 0.0, "{name} is {}", means.get(name));
    }
    Ok(())
}

/// Round robin sends its full share of the requests to a broken server that the design cannot see.
pub fn blind_faults(case: &mut Case) -> OracleResult<()> {
    let design = case.pick("broadcast polling gossip monitors registry health_checks");
    let HealthyFleet {
        servers,
        nodes,
        mut options,
        ..
    } = case.draw_fleet(design, "round_robin");
    let is_cut = ["gossip", "monitors", "registry"].contains(&design) && case.chance(0.5);
    // With one receiver, several heartbeats in a row can take the broken path, and the server looks silent.
    if is_cut && design == "gossip" {
        options += " --set heartbeat.fanout.random=2";
    }
    let fault = if is_cut {
        "partition(at=2s)"
    } else {
        "fail_fast(checks=pass,at=2s)"
    };

    let means = case.run(&format!("{options} --fault {fault} --timeout 1s"))?;

    let mut expected = means.get("arrived") / servers;
    let mut tolerance = nodes + 3.0;
    if is_cut {
        // Only one load balancer is affected, and its number of requests is random.
        expected /= nodes;
        tolerance += 4.0 * (means.get("arrived") / nodes).sqrt() / servers;
    }
    let errors = means.get("errors");
    require!(
        (errors - expected).abs() <= tolerance,
        "{errors} errors, and not {expected:.0}"
    );
    Ok(())
}

/// The heartbeats and checks per interval are those in `docs/explanation/consistency.md`.
pub fn messages(case: &mut Case) -> OracleResult<()> {
    let design = case.pick(DESIGNS);
    let HealthyFleet {
        servers,
        nodes,
        interval_ms,
        options,
    } = case.draw_fleet(design, "round_robin");

    let means = case.run(&options)?;
    let actual =
        (means.get("reports_per_s") + means.get("health_checks_per_s")) * interval_ms / 1e3;

    let fewest = match design {
        "gossip" | "registry" => servers,
        "monitors" => nodes.min(3.0) * servers,
        "subsets" => servers.max(servers.min(12.0) * nodes),
        _ => servers * nodes,
    };
    let most = if design == "subsets" {
        (servers * nodes).min(2.0 * fewest)
    } else {
        fewest
    };
    let is_expected = (0.93 * fewest..=1.02 * most).contains(&actual);
    require!(
        is_expected,
        "{actual:.1} messages per interval, and not {fewest} to {most}"
    );
    Ok(())
}

/// Monitors and a registry both pass on only the status, so without a fault they give the same latencies. That
/// needs more load balancers than the three monitors of a server.
pub fn monitors_equal_registry(case: &mut Case) -> OracleResult<()> {
    let policy = case.pick("lowest_latency lowest_latency two_choices adaptive least_time");
    let fleet = case.draw_fleet("monitors,registry", policy).options;
    let nodes = case.pick("4 5 9");
    let points = case.sweep(&format!("{fleet} --balancers {nodes}"))?;

    for metric in ["latency_ms_mean", "latency_ms_p99", "errors"] {
        let [monitors, registry] = [&points[0], &points[1]].map(|point| point.known(metric));
        require!(
            monitors == registry,
            "{metric} is {monitors:?} with monitors, and {registry:?} with a registry"
        );
    }
    Ok(())
}

/// A refusal keeps `lowest_latency` away from a crashed server for an interval, in every design.
pub fn few_refusals(case: &mut Case) -> OracleResult<()> {
    // One attempt is refused, and at these rates, a second may already be on its way.
    const REFUSALS_PER_MARK: f64 = 2.0;

    let HealthyFleet { nodes, options, .. } =
        case.draw_fleet(&DESIGNS.replace(' ', ","), "lowest_latency");
    let crashed: f64 = case.pick_number("1 2");
    let piggyback = case.pick("false true");
    // With 32 workers, the other servers are never full, so the crashed servers are no last resort.
    let points = case.sweep(&format!(
        "{options} --heartbeat 1s --concurrency 32 --fault crash(servers={crashed},at=3s) \
         --set heartbeat.piggyback={piggyback}"
    ))?;

    for (design, point) in DESIGNS.split(' ').zip(&points) {
        // A design that has not detected the crash by the end is refused during the remaining 7 s.
        let detection_ms = point.known("detection_ms_max").unwrap_or(7_000.0);
        let intervals = (detection_ms / 1_000.0).ceil();
        let most = REFUSALS_PER_MARK * nodes * crashed * intervals;
        let refused = point.get("refused");
        require!(
            refused <= most,
            "{design} has {refused} refusals, and not at most {most}"
        );
    }
    Ok(())
}

/// Removing a server long after its crash does not change the detection time, in any design.
pub fn removal_after_crash(case: &mut Case) -> OracleResult<()> {
    let fleet = case.draw_fleet(&DESIGNS.replace(' ', ","), "round_robin");
    let kind = case.pick("crash hang unreachable");
    let servers = case.pick("0..1 1..3");
    let options = format!("{} --fault {kind}(at=3s,servers={servers})", fleet.options);

    let without = case.sweep(&options)?;
    let with = case.sweep(&format!(
        "{options} --fault remove(at=9s,servers={servers})"
    ))?;

    for (design, (without, with)) in DESIGNS.split(' ').zip(without.iter().zip(&with)) {
        let expected_ms = without.get("detection_ms_mean");
        let actual_ms = with.get("detection_ms_mean");
        require!(
            (actual_ms / expected_ms - 1.0).abs() < 0.01,
            "with {design}, the removal changes the detection time from {expected_ms} to {actual_ms} ms"
        );
    }
    Ok(())
}

/// A load balancer that restarts after most servers have crashed panics with its peers, in any design.
pub fn restart_after_crash(case: &mut Case) -> OracleResult<()> {
    /// Four standard deviations of the error rate of 1,000 requests.
    const TOLERANCE: f64 = 0.06;

    let fleet = case.draw_fleet(&DESIGNS.replace(' ', ","), "round_robin");
    let stop = case.pick("balancer_crash balancer_leave");
    let nodes = case.pick("1 100%");
    let options = format!(
        "{} --set panic_threshold=0.5 --warmup 12s --duration 17s --fault crash(at=1s,servers=75%)",
        fleet.options
    );

    let without = case.sweep(&options)?;
    let with = case.sweep(&format!(
        "{options} --fault {stop}(at=5s,for=1s,balancers={nodes})"
    ))?;

    for (design, (without, with)) in DESIGNS.split(' ').zip(without.iter().zip(&with)) {
        let expected = without.get("error_rate");
        let actual = with.get("error_rate");
        require!(
            (actual - expected).abs() < TOLERANCE,
            "with {design}, the restart changes the error rate from {expected} to {actual}"
        );
    }
    Ok(())
}

/// The control traffic of a healthy fleet is a steady rate, so a longer run hardly changes it.
pub fn steady_control_traffic(case: &mut Case) -> OracleResult<()> {
    let fleet = case
        .draw_fleet(&DESIGNS.replace(' ', ","), "round_robin")
        .options;
    let fleet = fleet
        .replace("--warmup 2s", "")
        .replace("--rate 240/s", "--rate 20/s");
    let short = case.sweep(&format!("{fleet} --duration 15s"))?;
    let long = case.sweep(&format!("{fleet} --duration 45s"))?;

    for (design, (short, long)) in DESIGNS.split(' ').zip(short.iter().zip(&long)) {
        let ratio = short.get("control_bytes_per_s") / long.get("control_bytes_per_s");
        require!(
            (0.9..1.1).contains(&ratio),
            "with {design}, the short run has {ratio:.2} times the control traffic of the long run"
        );
    }
    Ok(())
}

/// With the same losses, a longer timeout never gives more false failures.
pub fn longer_timeout(case: &mut Case) -> OracleResult<()> {
    // The confirmations of monitors depend on the timing of gossip, so single runs can be out of order.
    let design = case.pick("broadcast polling gossip subsets registry");
    let HealthyFleet {
        interval_ms,
        options,
        ..
    } = case.draw_fleet(design, "round_robin");
    let timeouts = [1.5, 2.5, 3.5, 6.5]
        .map(|factor| format!("{}ms", interval_ms * factor))
        .join(",");
    let points = case.sweep(&format!(
        "{options} --set heartbeat.loss=30% --set heartbeat.failure_timeout={timeouts},off"
    ))?;

    let shares: Vec<f64> = points
        .iter()
        .map(|point| point.get("false_failure_share"))
        .collect();
    let is_falling = shares.is_sorted_by(|a, b| a >= b) && shares.last() == Some(&0.0);
    require!(is_falling, "the shares of false failures are {shares:?}");
    Ok(())
}

/// After servers have failed, overloaded, lied or been joined by others, every server works again.
pub fn edge_cases(case: &mut Case) -> OracleResult<()> {
    let design = case.pick(DESIGNS);
    let policy = case.pick("round_robin adaptive least_connections lowest_latency");
    let HealthyFleet {
        servers,
        mut options,
        ..
    } = case.draw_fleet(design, policy);
    let fault = case.pick(
        "crash(servers=100%,for=3s) hang(servers=100%,for=3s) crash(for=3s) add(count=2) \
         slow(servers=100%,factor=20,for=1s) inconsistent(what=backwards,for=3s) inconsistent(for=3s) \
         inconsistent(what=conflicting,for=3s) heartbeat_loss(servers=100%,for=3s) pause(for=3s) \
         balancer_crash(balancers=100%,for=2s) partition(for=3s) drain(for=3s) registry_crash(for=3s)",
    );
    options = format!("{options} --duration 20s --timeout 1s --fault {fault}");
    if case.chance(0.4) {
        let other = case.pick("balancer_crash balancer_leave registry_crash partition");
        options = format!("{options} --fault {other}(at=3s,for=3s)");
    }

    case.sweep(&format!("{options} --details"))?;
    let at_end = |name| {
        let mut rows = case.table(name);
        rows.retain(|row| (15.0..20.0).contains(&number(row, "time_s")));
        rows
    };

    let series = at_end("timeseries");
    require!(!series.is_empty(), "there is no time series");
    for outcome in ["refused", "timed_out", "lost", "full"] {
        require!(
            total(&series, outcome) == 0,
            "requests end as {outcome} long after the faults"
        );
    }

    // A check can fail at a busy server, and a subset is only a part of the servers.
    if !["health_checks", "subsets"].contains(&design) {
        let is_whole = |row: &Row| {
            row["view_available_share"]
                .parse()
                .is_ok_and(|share: f64| share >= 1.0)
        };
        require!(
            series.iter().all(is_whole),
            "a server is still marked as down"
        );
    }

    if ["round_robin", "least_connections"].contains(&policy) {
        let rows = at_end("server_series");
        let added = if fault.starts_with("add") { 2 } else { 0 };
        for server in (0..servers as u32 + added).map(|id| id.to_string()) {
            let picks = total(rows.iter().filter(|row| row["server"] == server), "picks");
            require!(picks > 0, "server {server} gets no traffic");
        }
    }
    Ok(())
}

/// A fault that all load balancers detect costs the same errors in a longer run.
pub fn duration_free(case: &mut Case) -> OracleResult<()> {
    let design = case.pick(DESIGNS);
    let policy = case.pick(PLAIN_POLICIES);
    let fault = case.pick("crash hang crash(for=2s) remove(grace=0s) balancer_crash");
    let options = format!(
        "{} --fault {fault}",
        case.draw_fleet(design, policy).options
    );
    check_independent_of_duration(case, &options, "errors")
}

/// Once they are detected, failed servers get no requests under any design, however many they are.
pub fn majority_fails(case: &mut Case) -> OracleResult<()> {
    let design = if case.chance(0.5) {
        "health_checks"
    } else {
        case.pick(DESIGNS)
    };
    let share = case.pick("25% 50% 75% 75%");
    let options = format!(
        "{} --fault crash(servers={share})",
        case.draw_fleet(design, "round_robin").options
    );
    check_independent_of_duration(case, &options, "refused")
}

/// Checks that `metric` is the same in a run of 10 s, which `options` must describe, and in a run of 20 s.
fn check_independent_of_duration(case: &mut Case, options: &str, metric: &str) -> OracleResult<()> {
    let short = case.run(options)?.known(metric);
    let long = case
        .run(&format!("{options} --duration 20s"))?
        .known(metric);
    require!(
        short == long,
        "{metric} is {short:?} in 10 s, and {long:?} in 20 s"
    );
    Ok(())
}
