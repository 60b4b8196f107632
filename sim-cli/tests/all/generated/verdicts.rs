//! Oracles for the verdict and the downtime of an incident.

use rand::RngExt;
use serde_json::Value;

use super::case::{Case, Failure, Means, OracleResult, items, must_be_valid, require, total};
use super::draw::DESIGNS;

/// Faults that can end, each without its closing parenthesis.
const TEMPORARY_FAULTS: &str = "crash(servers=1 crash(servers=3 hang(servers=1 fail_fast(servers=1 \
    pause(servers=2 balancer_crash(balancers=1 slow(servers=2,factor=5 slow(servers=100%,factor=1.5 \
    spike(factor=1.5 spike(factor=3 partition(balancers=1,remote.servers=2";

/// Draws an idle fleet that needs long to notice a fault.
fn draw_slow_detection(case: &mut Case) -> String {
    let design = case.pick(DESIGNS);
    let interval = case.pick("1s 10s 30s");
    let fault = case.pick(
        "crash hang restart restart(batch=50%) restart(grace=0s) remove(grace=0s) fail_fast balancer_crash \
         crash(for=45s) fail_fast(for=45s) inconsistent(what=backwards,servers=100%,for=100s) \
         heartbeat_loss(servers=100%,for=200s) pause(for=45s) spike(factor=50,for=5s)",
    );
    let setting = case.pick(
        "clients.timeout=5s clients.timeout=off discovery.delay=30s balancers.failover_delay=60s",
    );
    format!(
        "--servers 4 --rate 20/s --policy round_robin --design {design} --heartbeat {interval} \
         --fault {fault} --set {setting}"
    )
}

/// Draws a fleet whose server needs long to return. At 78% load, four servers cannot spare one.
///
/// Arrivals and service times are constant, so that no request fails or is slow by chance.
fn draw_slow_return(case: &mut Case) -> String {
    let servers = case.pick("4 4 4 200");
    let policy = case.pick(
        "round_robin least_connections aws_alb grpc envoy nginx(fail_timeout=40s) haproxy(health_checks.rise=20)",
    );
    let fault = case.pick(
        "crash(for=2s) crash(for=70s) fail_fast(for=70s) fail_fast hang add restart(servers=1)",
    );
    let setting = case.pick(
        "slow_start.window=120s servers.0.cold_start={factor=3,decay=\"30s\"} \
         servers.0.liveness.interval=10s outlier_detection.max_ejected=0.5",
    );
    format!(
        "--set servers=[{{count={servers},concurrency=2,backlog=8,service_time.constant.mean=\"100ms\"}}] \
         --set workload.arrivals={{constant.rate=\"62.4/s\"}} --timeout 2s --policy {policy} --fault {fault} --set {setting}"
    )
}

/// Without `--duration`, an incident that ends shows its errors and its downtime in full, and
/// one that goes on is marked. A longer run keeps the verdict.
pub fn automatic_duration(case: &mut Case) -> OracleResult<()> {
    let seed = case.stream.random_range(0..1000);
    let fleet = if case.chance(0.5) {
        draw_slow_detection(case)
    } else {
        draw_slow_return(case)
    };
    let options =
        format!("{fleet} --balancers 2 --replications 1 --seed {seed} --slo downtime=10s");

    let automatic = case.point(&options)?;
    let duration_s = automatic["duration_s"].as_f64().expect("a duration");
    let longer = must_be_valid(case.point(&format!(
        "{options} --duration {}s",
        2.0 * duration_s + 200.0
    )))?;

    let verdicts = [&automatic["slo"], &longer["slo"]];
    require!(
        verdicts[0] == verdicts[1] || verdicts[0] == "unclear",
        "the verdicts are {verdicts:?}"
    );
    let goes_on = |point: &Value| point["metrics"]["downtime_s"]["censored"] == true;
    require!(
        goes_on(&longer) || !goes_on(&automatic),
        "the service recovers only after {duration_s} s"
    );

    for name in ["errors", "downtime_s"] {
        let metric = &automatic["metrics"][name];
        let value = metric["mean"].as_f64().unwrap_or(0.0);
        let full = Means::new(&longer).get(name);
        // A stray error or a slow request can follow at any time.
        let is_complete = value >= 0.9 * full;
        let is_right = if metric["censored"] == true {
            full > value
        } else {
            is_complete
        };
        require!(
            is_right,
            "{name} is {metric} in the automatic {duration_s} s, and {full} in a longer run"
        );
    }
    Ok(())
}

/// Backups get no request while the primaries are healthy, and change no default, limit or verdict.
pub fn unused_backup(case: &mut Case) -> OracleResult<()> {
    let seed = case.stream.random_range(0..1000);
    let policy = case.pick("round_robin lowest_latency adaptive prequal haproxy nginx envoy");
    let service_time = case.pick("100ms 300ms");
    let load = case.pick("30% 30% 150%");
    let fault =
        case.pick("none slow(servers=0..4,factor=4) spike(factor=5,for=20s) balancer_crash");
    let setting = case.pick("servers.0.backlog=8 hedge.after=300ms slow_start.window=60s");
    let options = format!(
        "--set servers=[{{count=4,concurrency=4,service_time.exponential.mean=\"{service_time}\"}}] --balancers 2 \
         --replications 1 --seed {seed} --policy {policy} --rate {load} --fault {fault} --set {setting}"
    );
    let with_backups = |speed| {
        format!("{options} --details --set servers.1.priority=1 --set servers.1.speed={speed}")
    };

    let alone = case.point(&options)?;
    let fast = must_be_valid(case.point(&with_backups(2.0)))?;
    let slow = must_be_valid(case.point(&with_backups(0.1)))?;
    // A timeout makes NGINX fail over, possibly only after the measurement, where `picks` does not count.
    if policy == "nginx" && Means::new(&alone).get("timed_out") > 0.0 {
        return Err(Failure::Refused(
            "NGINX has marked the primaries as failed".to_owned(),
        ));
    }
    let backup_picks = total(&case.table("servers")[4..], "picks");
    require!(backup_picks == 0, "the backups get requests");

    for key in ["warmup_s", "duration_s", "slo", "verdict"] {
        let values = [&alone[key], &fast[key], &slow[key]];
        require!(values == [values[0]; 3], "{key} is {values:?}");
    }
    // The mere presence of a second priority level changes the random choices of a policy.
    for name in ["errors", "latency_ms_mean", "downtime_s", "offered_load"] {
        let values = [&fast["metrics"][name], &slow["metrics"][name]];
        require!(values[0] == values[1], "{name} is {values:?}");
    }
    // Counting the idle backups would halve the utilization.
    let [without, with] = [&alone, &fast].map(|point| Means::new(point).get("utilization"));
    require!(
        with > 0.9 * without,
        "backups lower the utilization from {without} to {with}"
    );
    Ok(())
}

/// The verdict and the downtime of one point.
#[derive(Debug)]
struct Incident {
    verdict: String,
    downtime_s: f64,
    is_lower_bound: bool,
    is_too_short: bool,
}

/// Runs a sweep, and returns the outcome of each point.
fn sweep_incidents(case: &mut Case, options: &str) -> OracleResult<Vec<Incident>> {
    let result = case.sweep_json(options)?;
    let incident = |point: &Value| Incident {
        verdict: point["slo"].as_str().expect("a verdict").to_owned(),
        downtime_s: Means::new(point).get("downtime_s"),
        is_lower_bound: point["metrics"]["downtime_s"]["censored"] == true,
        is_too_short: point["too_short"] == true,
    };
    Ok(items(&result["points"]).iter().map(incident).collect())
}

/// A longer fault never gets a better verdict.
pub fn longer_fault(case: &mut Case) -> OracleResult<()> {
    let fleet = case.draw_fleet_with_slo();
    let kind = case.pick(TEMPORARY_FAULTS);

    let mut faults = ["2s", "6s", "20s"]
        .map(|duration| format!("{kind},for={duration})"))
        .to_vec();
    // A server that resumes must first work off its queue, which adds downtime. A permanent pause
    // avoids that, so it can be the milder fault.
    if !kind.starts_with("pause") {
        faults.push(format!("{kind})"));
    }
    let points = sweep_incidents(case, &format!("{fleet} --fault {}", faults.join(",")))?;

    // The requests afterward differ between the points, so chance can make any of them unclear.
    let mut after_a_miss = points.iter().skip_while(|point| point.verdict != "missed");
    // A permanent fault gets a shorter run, which may ask for more time instead of deciding.
    let is_undecided = |point: &Incident| point.verdict == "unclear" && point.is_too_short;
    require!(
        after_a_miss.all(|point| point.verdict == "missed" || is_undecided(point)),
        "{points:?}"
    );
    Ok(())
}

/// A fault that changes no request changes neither the verdict nor the downtime.
pub fn harmless_fault(case: &mut Case) -> OracleResult<()> {
    let fleet = case.draw_fleet_with_slo();
    let kind = case.pick(TEMPORARY_FAULTS);
    let options = format!("{fleet} --duration 50s --fault {kind},at=10s)");
    let harmless = format!("slow(factor=1,at={}s)", case.pick("4 12 14"));

    let alone = &sweep_incidents(case, &options)?[0];
    // Two slowdowns of one server are refused.
    let both = &sweep_incidents(case, &format!("{options} --fault {harmless}"))?[0];

    // Other policies send a broken server so few requests that they count only in part.
    let is_measurable = fleet.contains("round_robin") && !alone.is_lower_bound;
    let is_close = (alone.downtime_s - both.downtime_s).abs() < 1.0 || !is_measurable;
    require!(
        alone.verdict == both.verdict && is_close,
        "{alone:?}, but {both:?}"
    );
    Ok(())
}

/// A downtime of 0, like any up to the limit, goes with `met`, unless it is a lower bound
/// or the run is too short to judge the queues.
pub fn zero_means_met(case: &mut Case) -> OracleResult<()> {
    let fleet = case.draw_fleet_with_slo();
    let mut faults = Vec::new();
    for kind in case.sample(TEMPORARY_FAULTS, 3) {
        let end = case.pick(") ) ,for=2s) ,for=10s)");
        faults.push(format!("{kind}{end}"));
    }

    // One run has no interval, so its downtime decides.
    let options = format!("{fleet} --replications 1 --fault {}", faults.join(","));
    for incident in sweep_incidents(case, &options)? {
        let expected: &[&str] = if incident.downtime_s > 10.0 {
            &["missed"]
        } else if incident.is_lower_bound {
            // The downtime may yet exceed its limit, and the errors or the queues may already have.
            &["unclear", "missed"]
        } else if incident.is_too_short {
            &["unclear"]
        } else {
            &["met"]
        };
        require!(
            expected.contains(&incident.verdict.as_str()),
            "{incident:?}"
        );
    }
    Ok(())
}
