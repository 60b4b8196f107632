//! Oracles for the outputs of one command, which must agree with each other and with the command.

use std::fs;

use lbsim_report::format::metrics::format_estimate;
use lbsim_report::html::escape;
use regex::Regex;
use serde_json::Value;
use sim_core::metrics::metric;
use sim_core::util::statistics::Interval;

use super::case::{Case, Means, OracleResult, items, require, total};
use crate::support::sandbox::{Row, collapse_whitespace};

/// With fewer requests, a point counts as not settled.
const MIN_REQUESTS_OF_P99: f64 = 1_000.0;

/// Parts of the keys whose defaults the heading of a screen can state in words instead of as `key=value`.
const HEADING_KEYS: [&str; 9] = [
    "outlier_detection.base_time",
    "timeout",
    "health_checks.",
    "outlier_detection.consecutive",
    "outlier_detection.success_rate",
    "max_ejected",
    "max_fails",
    "discovery.",
    "retries.",
];

/// Defaults that an output can state in words, each with a regular expression for the words.
const REWORDED_DEFAULTS: [(&str, &str); 3] = [
    ("keepalive=true", "idle connections are reused"),
    ("keepalive=false", "each attempt opens a connection"),
    ("gossip.interval=200ms", "gossip every 200 ms"),
];

/// Groups of options, of which a command takes at most one each. Brackets enclose the values that the
/// output must state. No other option or default has the same value.
const RECOGNIZABLE_OPTIONS: [&str; 9] = [
    "--fault=crash(at=[1.7]s,for=[1.3]s) --fault=fail_fast(share=[43]%,checks=[pass],error=[gateway]) \
     --fault=none,fail_fast(checks=[pass]) --fault=crash(at=[1.7]s),slow(at=[1.9]s,factor=[2.3]) \
     --fault=flap(period=[730]ms,up=[0.61]) --fault=crash(servers=[3..5]) --fault=lie(latency=[0.61]) \
     --fault=restart(batch=50%,every=[730]ms,down=[170]ms,grace=[41]ms) --fault=remove(grace=[41]ms) \
     --fault=network(delay=[41]ms,share=[43]%) --fault=reconnect(clients=[43],within=[730]ms) \
     --fault=bad_requests(count=[43],every=[730]ms) --fault=flap(up=[0.61]),flap(up=[0.67])",
    "--policy=two_choices(choices=[13]) --policy=random,nginx(max_fails=[13],fail_timeout=[29]s) \
     --policy=haproxy(health_checks.rise=[13],health_checks.interval=[290]ms) --policy=envoy,adaptive \
     --policy=a(lowest=load+[13]*error_rate)",
    "--service-time=[23]ms --service-time=mean=[23]ms,p99=[97]ms --service-time=p50=[23]ms,p90=[97]ms \
     --set=servers.0.service_time={lognormal={mean='[23]ms',cv=[1.1]}}",
    "--set=servers.1.count=[11] --set=servers.0.speed=[1.4] --set=servers.N.backlog=[19] --concurrency=[11]",
    "--heartbeat=[310]ms --set=heartbeat.loss=[17]% --set=heartbeat.failure_timeout=[910]ms",
    "--timeout=[870]ms --attempt-timeout=[870]ms --set=hedge.after=[87]ms",
    "--set=outlier_detection.base_time=[37]s --set=outlier_detection.success_rate.min_requests=[37] \
     --set=health_checks.timeout=[370]ms --set=slow_start.window=[37]s",
    "--set=workload.arrivals={diurnal={mean='[79]/s',amplitude=[0.47],period='[4.7]s'}} --rate=[79]/s",
    "--balancers=2,3 --set=trust=off,on --design=broadcast,gossip --slo=p99=[830]ms",
];

/// The values of [`RECOGNIZABLE_OPTIONS`] that the output states in other words.
const REWORDED_VALUES: [(&str, &str); 1] = [("3..5", "IDs 3 and 4")];

/// Requests are conserved in every file, and the CSV agrees with the JSON of a run on three threads.
pub fn conservation(case: &mut Case) -> OracleResult<()> {
    let options = case.draw_system(true).join(" ");
    case.lbsim(&format!("run {options} --threads 1 --out out"), &[])?;

    for run in case.table("runs") {
        check_request_counts(case, &run)?;
        check_ranges(&run)?;
    }
    let figure = fs::read_to_string(case.sandbox.path("out/figure.svg")).expect("a figure");
    require!(!figure.contains("NaN"), "the figure has NaN");

    let in_csv = Means::from_row(&case.table("points")[0]);
    let in_json = Means::new(&case.json(&format!("run {options} --threads 3"), &[])?["points"][0]);
    let mut differences = in_csv.differences(&in_json);
    differences.retain(|name| !is_same_number(in_csv.known(name), in_json.known(name)));
    require!(
        differences.is_empty(),
        "CSV and JSON differ in {differences:?}"
    );
    Ok(())
}

/// Checks that each request of a row of `runs.csv` has one outcome, and appears once in the other tables.
fn check_request_counts(case: &Case, run: &Row) -> OracleResult<()> {
    const OUTCOMES: &str = "rejected full refused timed_out error_responses lost in_flight";

    let count = |column| total([run], column);
    require!(
        count("arrived") == count("ok") + count("errors"),
        "arrived is not ok + errors"
    );
    let outcomes: u64 = OUTCOMES.split(' ').map(count).sum();
    require!(
        count("errors") == outcomes,
        "errors is not the sum of the outcomes"
    );

    for (name, columns) in [
        ("periods", "arrived errors"),
        ("balancers", "arrived ok lost error_responses"),
    ] {
        let mut rows = case.table(name);
        rows.retain(|row| row["replication"] == run["replication"]);
        for column in columns.split(' ') {
            let agrees = rows.is_empty() || total(&rows, column) == count(column);
            require!(agrees, "{name}.csv and runs.csv differ in {column}");
        }
    }
    Ok(())
}

/// Checks that the numbers in a row of `runs.csv` are finite, and that each share is between 0 and 1.
fn check_ranges(run: &Row) -> OracleResult<()> {
    for (name, text) in run {
        let Ok(value) = text.parse::<f64>() else {
            continue;
        };
        let is_share = name.ends_with("share") || name.ends_with("_rate") || name == "utilization";
        let is_valid = value.is_finite() && (!is_share || (0.0..1.000_001).contains(&value));
        require!(is_valid, "{name} is {text}");
    }
    Ok(())
}

/// Returns whether two outputs have the same number. The JSON parser may be off by one in the last digit.
fn is_same_number(in_csv: Option<f64>, in_json: Option<f64>) -> bool {
    match (in_csv, in_json) {
        (Some(csv), Some(json)) => (csv - json).abs() <= 1e-12 * csv.abs(),
        _ => in_csv == in_json,
    }
}

/// The text of what a sweep shows to a reader.
struct Outputs {
    /// The screen, with its whitespace collapsed.
    screen: String,
    /// The HTML report without its markup, and with its whitespace collapsed.
    page: String,
    /// The SVG source of the figure.
    figure: String,
}

impl Outputs {
    /// Reads the files of the sweep that has printed `screen`.
    fn read(case: &Case, screen: &str) -> Self {
        // A narrow cell has the limits below its verdict.
        let screen = regex(r"missed( .*)?\n( +\()").replace_all(screen, "$1 missed$2");

        let html = case.sandbox.read("out/report.html");
        let body = html.split("<main>").nth(1).expect("a body");
        let page = regex("(?s)<svg.*?</svg>|<script.*?</script>|<[^>]*>").replace_all(body, "");

        Self {
            screen: collapse_whitespace(&screen),
            page: collapse_whitespace(&page),
            figure: case.sandbox.read("out/figure.svg"),
        }
    }

    /// Returns whether both the screen and the report contain `text`.
    fn is_shown(&self, text: &str) -> bool {
        self.screen.contains(text) && self.page.contains(&escape(text))
    }
}

/// The screen, `points.csv`, the JSON, the figure and the HTML report have the same numbers, verdicts,
/// warnings and assumptions.
pub fn outputs_agree(case: &mut Case) -> OracleResult<()> {
    let mut options = case.draw_system(true);
    let axis = case.pick(
        "--policy=random,adaptive --design=broadcast,gossip --heartbeat=50ms,1s --rate=30%,150%",
    );
    options.retain(|option| !axis.starts_with(option.split(' ').next().unwrap_or_default()));
    let slo = case.pick("p99=60ms p95=150ms errors=0.1% p99=1s,errors=50");
    let command = format!(
        "sweep {} {axis} --slo {slo} --threads 1 --out out",
        options.join(" ")
    );

    let json = case.json(&command, &[])?;
    let screen = case.lbsim(&command, &[])?;
    let outputs = Outputs::read(case, &screen);
    let rows = case.table("points");

    require!(
        rows.len() == items(&json["points"]).len(),
        "the CSV has other points"
    );
    for (row, point) in rows.iter().zip(items(&json["points"])) {
        check_verdict(row, point, &outputs)?;
        check_mark(point, items(&json["shown"]), &outputs)?;
        check_metrics_of_csv(row, point)?;
        let main_metric = json["shown"][0].as_str().expect("a metric");
        check_metric_is_shown(main_metric, point, &outputs)?;
    }

    check_warnings(&json, &outputs)?;
    for assumption in items(&json["assumed"]) {
        check_assumption(assumption, &outputs)?;
    }
    Ok(())
}

/// Checks that a row of `points.csv` and the other outputs have the verdict of a point in the JSON.
fn check_verdict(row: &Row, point: &Value, outputs: &Outputs) -> OracleResult<()> {
    let missed: Vec<_> = items(&point["slo_missed"])
        .iter()
        .filter_map(Value::as_str)
        .collect();
    let verdicts = [
        &row["slo"],
        &row["slo_missed"],
        &row["verdict"],
        &row["too_short"],
    ];
    let expected = [
        point["slo"].as_str().expect("a verdict"),
        &missed.join(";"),
        point["verdict"].as_str().unwrap_or_default(),
        &point["too_short"].to_string(),
    ];
    require!(
        verdicts == expected,
        "the CSV has {verdicts:?}, and the JSON {expected:?}"
    );

    let verdict = if missed.is_empty() {
        expected[0]
    } else {
        "missed ("
    };
    require!(outputs.is_shown(verdict), "`{verdict}` is not shown");
    require!(
        row["verdict"] != "backlogged" || outputs.is_shown("queues keep growing"),
        "growing queues have no status"
    );
    Ok(())
}

/// Checks that a point whose runs are too short has a mark. Too few requests give a mark only to a p99 that is one of the
/// `shown` metrics and has a measured value.
fn check_mark(point: &Value, shown: &[Value], outputs: &Outputs) -> OracleResult<()> {
    let successes = point["metrics"]["ok"]["mean"].as_f64().unwrap_or(0.0);
    let runs = point["replications"].as_f64().expect("a number");
    let is_measured_p99 = |name: &str| {
        let cell = &point["metrics"][name];
        name.ends_with("_p99") && cell["mean"].is_number() && cell["censored"] != true
    };
    let mut names = shown.iter().filter_map(Value::as_str);
    let has_hidden_mark = successes * runs < MIN_REQUESTS_OF_P99 && !names.any(is_measured_p99);
    require!(
        point["too_short"] == false
            || has_hidden_mark
            || outputs.is_shown("? unclear verdict")
            || outputs.is_shown("~ not settled"),
        "short runs have no mark"
    );
    Ok(())
}

/// Checks that a row of `points.csv` has the metrics of a point in the JSON.
fn check_metrics_of_csv(row: &Row, point: &Value) -> OracleResult<()> {
    for (name, cell) in point["metrics"].as_object().expect("metrics") {
        let column = name.replace('.', "_");
        for (suffix, field) in [("", "mean"), ("_ci_low", "ci_low"), ("_ci_high", "ci_high")] {
            let Some(text) = row.get(&format!("{column}{suffix}")) else {
                continue;
            };
            let is_same = is_same_number(text.parse().ok(), cell[field].as_f64());
            require!(is_same, "the CSV has another {name}{suffix}");
        }

        let is_censored = row
            .get(&format!("{column}_censored"))
            .is_some_and(|cell| cell == "true");
        require!(
            !row.contains_key(&column) || is_censored == (cell["censored"] == true),
            "only one has {name} censored"
        );
    }
    Ok(())
}

/// Checks that the screen, the report and any bars in the figure show the metric `name` of a point.
fn check_metric_is_shown(name: &str, point: &Value, outputs: &Outputs) -> OracleResult<()> {
    let cell = &point["metrics"][name];
    let Some(mean) = cell["mean"].as_f64() else {
        return Ok(());
    };

    let half_width = cell["ci_high"].as_f64().map(|high| high - mean);
    let estimate = Interval {
        mean,
        half_width,
        shared_error: None,
        is_lower_bound: cell["censored"] == true,
    };
    let text = match cell["timeout"].as_bool() {
        Some(_) => "timeout".to_owned(),
        None if cell["most_failed"] == true => "most fail".to_owned(),
        None => format_estimate(metric(name).expect(name), estimate).mean,
    };
    require!(outputs.is_shown(&text), "the {name} of {text} is not shown");

    let figure = &outputs.figure;
    let has_bars = figure.contains(" by policy<") || figure.contains(" by design<");
    require!(
        !has_bars || figure.contains(&format!(">{}", escape(&text))),
        "no bar has {text}"
    );
    Ok(())
}

/// Checks that the screen, the report and the figure have each warning of the JSON.
fn check_warnings(json: &Value, outputs: &Outputs) -> OracleResult<()> {
    // Text and tags alternate.
    let texts: Vec<&str> = outputs.figure.split(['<', '>']).step_by(2).collect();
    let caption = collapse_whitespace(&texts.join(" "));

    for warning in items(&json["warnings"]).iter().filter_map(Value::as_str) {
        // Notes that differ only in a number share a line, so compare the words before the first number.
        let start = warning
            .split(|character: char| character.is_numeric() || character == '`')
            .find(|part| !part.is_empty());
        let start = start.expect(warning).trim();
        require!(
            outputs.is_shown(start) && caption.contains(&escape(start)),
            "not all outputs warn: {warning}"
        );
    }
    Ok(())
}

/// Checks that the report names all defaults of an entry of `assumed` in the JSON. If the entry covers one
/// point, the screen must name a default too, unless its heading explains the failures.
fn check_assumption(assumption: &Value, outputs: &Outputs) -> OracleResult<()> {
    let defaults = items(&assumption["defaults"]);
    let mut unnamed_count = 0;
    for default in defaults {
        let key = default["key"].as_str().expect("text");
        let needs_key = key.starts_with("clients.retries.") || key == "timeouts.abort_on_close";
        if !needs_key && HEADING_KEYS.iter().any(|part| key.contains(part)) {
            continue;
        }

        let setting = format!("{key}={}", default["values"][0].as_str().expect("text"));
        require!(
            states_default(&outputs.page, &setting, escape),
            "the report lacks {setting}"
        );
        unnamed_count += usize::from(!states_default(&outputs.screen, &setting, str::to_owned));
    }

    let explains_failures = regex("Detection .* Retries ").is_match(&outputs.screen);
    let needs_default = items(&assumption["points"]).len() == 1 && !explains_failures;
    require!(
        !needs_default || defaults.is_empty() || unnamed_count < defaults.len(),
        "the screen names none of {defaults:?}"
    );
    Ok(())
}

/// Returns whether `output` states `setting`, as `key=value` or in words. `encode` converts text to the format of
/// `output`.
fn states_default(output: &str, setting: &str, encode: fn(&str) -> String) -> bool {
    let mut rewordings = REWORDED_DEFAULTS.iter();
    output.contains(&encode(setting))
        || rewordings.any(|(default, words)| *default == setting && regex(words).is_match(output))
}

/// Each value that the user sets is on the screen and in the setup of the report, unless it has no
/// effect or is counted in "and 2 more".
pub fn values_are_stated(case: &mut Case) -> OracleResult<()> {
    let mut options = vec![case.pick(RECOGNIZABLE_OPTIONS[0])];
    for group in &RECOGNIZABLE_OPTIONS[1..] {
        if case.chance(0.4) {
            options.push(case.pick(group));
        }
    }

    let typed = options.join(" ").replace(['[', ']'], "");
    let command =
        "sweep --servers 5 --rate 60/s --duration 4s --warmup 1s --replications 1 --out out";
    let screen = case.lbsim(command, &typed.split(' ').collect::<Vec<_>>())?;
    let screen = collapse_whitespace(&screen);

    // The command and the scenario file repeat the input, and the charts have numbers of their own.
    let others = regex(
        "(?s)<head>.*</head>|<pre.*?</pre>|<svg.*?</svg>|<script.*?</script>|<details(>| open| hidden).*?</details>",
    );
    let page = case.sandbox.read("out/report.html");
    let page = others.replace_all(&page, "");

    for option in options {
        // The warning that a proxy ignores `--heartbeat` names the key instead of the option.
        let setting = option.replace("--heartbeat=", "heartbeat.interval=");
        let name = setting.trim_start_matches("--set=").split('=').next();
        let is_ignored = screen.contains("no effect")
            && screen.contains(&format!("`{}", name.unwrap_or_default()));

        for (value, _) in option.split('[').filter_map(|part| part.split_once(']')) {
            let reworded = REWORDED_VALUES.iter().find(|(typed, _)| *typed == value);
            let words = reworded.map_or(value, |(_, words)| words);
            let stated = regex(&format!(
                r"[^\w.]{}([^\d.]|\.\D)|, and \d+ more",
                regex::escape(words)
            ));
            require!(
                is_ignored || stated.is_match(&screen),
                "the screen omits {value} of {option}"
            );
            require!(
                is_ignored || stated.is_match(&page),
                "the report omits {value} of {option}"
            );
        }
    }
    Ok(())
}

fn regex(pattern: &str) -> Regex {
    Regex::new(pattern).expect("a regular expression")
}
