//! Draws the options of a command line.
//!
//! In the lists of this file, spaces separate the alternatives.

use rand::RngExt;
use rand::seq::{IndexedRandom, SliceRandom};

use super::case::Case;

pub const DESIGNS: &str = "broadcast polling gossip subsets monitors registry health_checks";
pub const POLICIES: &str = "lowest_latency adaptive least_connections round_robin random two_choices \
    least_request peak_ewma prequal c3 lsq join_idle_queue least_time two_choices(choices=3) nginx envoy \
    haproxy a(lowest=(active+1)*response_ms) b(lowest=-ln(random)*(load+1)) \
    c(lowest=load+latency_ms/20,choices=2) d(lowest=active+100*error_rate) e(lowest=age_ms)";
pub const PLAIN_POLICIES: &str = "round_robin adaptive least_connections";

/// Each kind of fault, and settings of which one or none is used.
const FAULTS: &[(&str, &str)] = &[
    ("crash", "servers=2 servers=50% servers=100% mode=leak"),
    ("hang", "servers=2 servers=100%"),
    ("unreachable", "servers=2"),
    ("slow", "factor=3 servers=100%,factor=2 service_time=1ms"),
    ("fail_fast", "share=0.5 checks=pass servers=100%"),
    ("pause", "balancers=1 servers=100%"),
    ("flush_cache", ""),
    ("bad_requests", "every=500ms"),
    ("flap", "period=300ms mode=hang up=0.9"),
    ("concurrency", "limit=16 servers=100%"),
    ("add", "count=3"),
    ("drain", "servers=2 servers=100%"),
    ("remove", "grace=0s servers=2"),
    (
        "restart",
        "every=500ms,down=300ms batch=50%,every=1s,down=500ms surge=1,every=500ms,down=200ms",
    ),
    ("heartbeat_loss", "share=0.5 servers=100%"),
    ("heartbeat_delay", "delay=200ms servers=100%"),
    ("lie", "latency=0 load=100"),
    ("inconsistent", "what=backwards what=conflicting share=0.5"),
    ("balancer_crash", "balancers=100%"),
    ("balancer_leave", ""),
    ("balancer_join", ""),
    ("registry_crash", ""),
    ("reconnect", "clients=50"),
    ("spike", "factor=0.5 factor=10"),
    ("partition", "one_way=true balancers=1,remote.servers=50%"),
    ("network", "delay=20ms share=0.3 traffic=requests"),
];
/// The kinds of fault that take no `for`.
const INSTANT_FAULTS: &str = "flush_cache bad_requests add remove restart balancer_join reconnect";

/// Keys for `--set`, each with two values.
pub const SETTINGS: &[(&str, &str)] = &[
    ("heartbeat.loss", "5% 30%"),
    ("heartbeat.jitter", "0.2 0.5"),
    ("heartbeat.piggyback", "true false"),
    ("heartbeat.failure_timeout", "2s off"),
    ("heartbeat.synchronized", "true false"),
    ("clients.timeout", "200ms 1s"),
    ("timeouts.abort_on_close", "false true"),
    ("retries.max", "1 2"),
    ("servers.0.backlog", "0 4"),
    ("servers.0.limit", "1 off"),
    ("on_no_server", "least_bad reject queue"),
    ("discovery.initial", "empty configured"),
    ("discovery.delay", "0s 300ms"),
    ("slow_start.window", "1s off"),
    ("outlier_detection.consecutive_failures", "2 5"),
    ("panic_threshold", "0 0.5"),
    ("balancers.failover_delay", "0s 300ms"),
    ("trust.factor", "2 4"),
    ("health_checks.interval", "200ms 500ms"),
];

/// A fleet without faults, at a low load.
pub struct HealthyFleet {
    pub servers: f64,
    pub nodes: f64,
    pub interval_ms: f64,
    pub options: String,
}

impl Case {
    /// Returns true with the given probability.
    pub fn chance(&mut self, probability: f64) -> bool {
        self.stream.random_bool(probability)
    }

    /// Draws `count` different words.
    pub fn sample(&mut self, words: &'static str, count: usize) -> Vec<&'static str> {
        let mut words: Vec<&str> = words.split_whitespace().collect();
        words.shuffle(&mut self.stream);
        words.truncate(count);
        words
    }

    /// Draws one of the words.
    pub fn pick(&mut self, words: &'static str) -> &'static str {
        self.sample(words, 1)[0]
    }

    /// Draws one of the words, which must be numbers.
    pub fn pick_number<T: std::str::FromStr<Err: std::fmt::Debug>>(
        &mut self,
        words: &'static str,
    ) -> T {
        self.pick(words).parse().expect("a number")
    }

    /// Draws a value of `--fault`.
    pub fn draw_fault(&mut self) -> String {
        let &(kind, choices) = FAULTS.choose(&mut self.stream).expect("faults");

        let mut settings = Vec::new();
        // The default restart would not fit into the run.
        if kind == "restart" || self.chance(0.5) {
            settings.extend(self.sample(choices, 1).into_iter().map(str::to_owned));
        }
        if self.chance(0.6) {
            settings.push(format!("at={}", self.pick("0s 1s 1.5s 2s 3s")));
        }
        if !INSTANT_FAULTS.split(' ').any(|instant| instant == kind) && self.chance(0.6) {
            settings.push(format!("for={}", self.pick("50ms 500ms 1s 2s")));
        }
        format!("{kind}({})", settings.join(","))
    }

    /// Draws the options of any small system, each with its value.
    pub fn draw_system(&mut self, has_duration: bool) -> Vec<String> {
        let mut options = vec![format!("--seed {}", self.stream.random_range(0..1000))];
        for (flag, values) in [
            ("--servers", "1 2 3 5 8 14"),
            ("--balancers", "1 2 3 5"),
            ("--rate", "60/s 150/s 300/s"),
            ("--replications", "1 2"),
            ("--design", DESIGNS),
            ("--policy", POLICIES),
            ("--heartbeat", "50ms 100ms 300ms 1s"),
        ] {
            options.push(format!("{flag} {}", self.pick(values)));
        }
        if has_duration {
            options.push("--duration 6s".to_owned());
        }

        for _ in 0..self.pick_number::<u32>("0 1 1 1 2 3") {
            options.push(format!("--fault {}", self.draw_fault()));
        }

        let mut settings = SETTINGS.to_vec();
        settings.shuffle(&mut self.stream);
        for (key, values) in &settings[..self.pick_number("0 1 2 3")] {
            options.push(format!("--set {key}={}", self.pick(values)));
        }
        if options.iter().any(|option| option.contains("flush_cache")) {
            options.push("--set workload.keys.uniform.count=100".to_owned());
            options.push(
                "--set servers.0.cache={size=20,miss_penalty.constant.mean=\"5ms\"}".to_owned(),
            );
        }
        options
    }

    /// Draws a fleet that runs for 10 s, unless a later option says otherwise.
    pub fn draw_fleet(&mut self, design: &str, policy: &str) -> HealthyFleet {
        let servers = self.pick_number("4 8 14 30");
        let nodes = self.pick_number("2 3 6");
        let interval_ms = self.pick_number("50 100 250 500");
        let seed = self.stream.random_range(0..1000);

        let options = format!(
            "--servers {servers} --balancers {nodes} --heartbeat {interval_ms}ms --design {design} \
             --policy {policy} --rate 240/s --replications 1 --seed {seed} --duration 10s --warmup 2s"
        );
        HealthyFleet {
            servers,
            nodes,
            interval_ms,
            options,
        }
    }

    /// Draws the options of a fleet with a capacity of 250 requests per second, and of its SLO. Without a
    /// fault, it uses little of any budget.
    pub fn draw_fleet_with_slo(&mut self) -> String {
        let seed = self.stream.random_range(0..1000);
        let mut options = format!(
            "--servers 10 --concurrency 2 --service-time 80ms --replications 3 --seed {seed}"
        );
        for (flag, values) in [
            ("--balancers", "2 3"),
            ("--rate", "75/s 125/s 160/s"),
            ("--heartbeat", "250ms 1s 2s"),
            ("--policy", PLAIN_POLICIES),
            ("--timeout", "2s 10s"),
            (
                "--design",
                "broadcast broadcast gossip health_checks registry",
            ),
            ("--slo", "downtime=10s downtime=10s p99=1s,downtime=10s"),
        ] {
            options = format!("{options} {flag} {}", self.pick(values));
        }
        options
    }
}
