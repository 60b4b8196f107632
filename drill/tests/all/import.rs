//! Tests `lbsim-drill import`, mostly by importing the log of a simulation and simulating the result.

use crate::sandbox::Sandbox;

/// Parses the output of an import.
fn settings(scenario: &str) -> toml::Table {
    scenario.parse().expect("TOML")
}

const FLEET: &str = "name = 'circle'\nduration = '100s'\nwarmup = '0s'\nreplications = 1\npolicy = 'round_robin'\n\
    network.node_server.constant.mean = '100us'\nworkload.arrivals.poisson.rate = 'LOAD'\n\
    [[servers]]\ncount = 4\nconcurrency = 2\nbacklog = 'unbounded'\nservice_time.exponential.mean = '50ms'\n";

/// Simulating an imported log reproduces its latencies. The log comes from a simulation, so it is
/// exact and includes all queueing.
#[test]
fn an_imported_log_reproduces_the_run_that_wrote_it() {
    for (load, discipline) in [
        ("30%", "fifo"),
        ("60%", "fifo"),
        ("85%", "processor_sharing"),
    ] {
        let sandbox = Sandbox::new("");
        let fleet = FLEET.replace("LOAD", load) + &format!("discipline = '{discipline}'\n");
        sandbox.write("fleet.toml", &fleet);
        let run = |arguments: &str| {
            let out = sandbox.stdout(arguments);
            serde_json::from_str::<serde_json::Value>(&out).expect("JSON")["metrics"].clone()
        };
        let original = run("lbsim run fleet.toml --log log.csv --json");
        // At low utilization the log does not reveal the concurrency.
        let slots = if load == "30%" { "--concurrency 2" } else { "" };
        let (code, scenario, stderr) = sandbox.lbsim(&format!("import log.csv {slots}"));
        assert_eq!(code, 0, "{stderr}");
        assert_eq!(
            scenario.contains("processor_sharing"),
            discipline != "fifo",
            "{scenario}"
        );
        // No capacity may rest on a limit that only the log suggests.
        let is_assumed = stderr.contains("assumed a concurrency");
        assert_eq!(is_assumed, slots.is_empty(), "{stderr}");
        sandbox.write("again.toml", &scenario);
        let servers = &settings(&scenario)["servers"][0];
        let size = ["count", "concurrency"].map(|key| servers[key].as_integer());
        assert_eq!(size, [Some(4), Some(2)], "{scenario}");
        let again = run("lbsim run again.toml --json");
        for (metric, error) in [
            ("latency_ms_mean", 0.016),
            ("latency_ms_p99", 0.01),
            ("service_ms_mean", 0.016),
        ] {
            let mean =
                |metrics: &serde_json::Value| metrics[metric]["mean"].as_f64().expect("a number");
            let ratio = mean(&again) / mean(&original);
            assert!(
                (ratio - 1.0).abs() <= error,
                "{load}: {metric} {ratio}\n{scenario}"
            );
        }
        let trace = &settings(&scenario)["workload"]["arrivals"]["trace"];
        assert!(trace.get("measured_p99").is_some(), "{scenario}");
    }
}

/// The servers in the log have a concurrency of 8 at 45% utilization and need 5, whatever `maxconn`
/// says. Without a flag, the import asks for one.
#[test]
fn a_connection_limit_is_not_taken_as_the_concurrency() {
    let sandbox = Sandbox::new("");
    let fleet = FLEET.replace("count = 4\nconcurrency = 2", "count = 40\nconcurrency = 8");
    let fleet = fleet.replace("'100s'", "'6s'").replace("LOAD", "45%");
    let fleet = fleet.replace(
        "exponential.mean = '50ms'",
        "lognormal = { mean = '120ms', cv = 1.3 }",
    );
    sandbox.write("shop.toml", &fleet);
    sandbox.run_quietly("lbsim run shop.toml --log log.csv");
    let servers = (0..40).map(|server| format!(" server s{server} 10.0.0.{server}:80 check\n"));
    let backend = "backend b\n balance leastconn\n default-server maxconn 100\n".to_owned();
    sandbox.write("haproxy.cfg", &(backend + &servers.collect::<String>()));
    // Returns the concurrency, and whether it is only assumed.
    let import = |options: &str| {
        let json = sandbox.stdout(&format!("import log.csv haproxy.cfg --json {options}"));
        let json: serde_json::Value = serde_json::from_str(&json).expect("JSON");
        let scenario = json["scenario"].as_str().expect("a text");
        sandbox.write("fleet.toml", scenario);
        let mut assumptions = json["assumptions"].as_array().expect("a list").iter();
        (
            settings(scenario)["servers"][0]["concurrency"].as_integer(),
            assumptions.any(|assumption| assumption["quantity"] == "concurrency"),
        )
    };
    assert!(import("").1);
    assert_eq!(import("--utilization 45%"), (Some(10_000), false));
    assert_eq!(import("--concurrency 8"), (Some(8), false));
    insta::assert_snapshot!(
        "concurrency_needed",
        sandbox.stdout("lbsim sweep fleet.toml --set servers.0.concurrency=3,5,8")
    );
}

#[test]
fn files_are_not_overwritten_and_bad_lines_are_counted() {
    let sandbox = Sandbox::new("");
    let line = |second: u32, rest: &str| {
        format!(
            "192.0.2.7 - - [24/Nov/2026:10:{:02}:{:02} +0000] {rest}\n",
            second / 60,
            second % 60
        )
    };
    let good = |second: u32| {
        line(
            second,
            "\"GET /a HTTP/1.1\" 200 512 \"-\" \"curl\" 0.031 192.0.2.1:80",
        )
    };
    let mut log: String = (0..300).map(good).collect();
    log += &line(
        301,
        "\"GET /a HTTP/1.1\" 504 512 \"-\" \"curl\" 60.000 192.0.2.2:80",
    );
    log += &line(302, "\"GET /old HTTP/1.1\" 301 162 \"-\" \"curl\" 0.000 -");
    log += "half a li\n";
    sandbox.write("web.log", &log);
    let (code, scenario, stderr) = sandbox.lbsim("import web.log");
    assert_eq!(code, 0, "{stderr}");
    insta::assert_snapshot!("log_with_bad_lines", stderr + &scenario);
    sandbox.write("web.toml", &scenario);
    sandbox.run_quietly("lbsim run web.toml");
    // An import overwrites only files that an import wrote.
    let (code, _, stderr) = sandbox.lbsim("import web.log");
    assert!(code == 0 && !stderr.contains("replacing"), "{stderr}");
    let file = |scenario: &str| {
        let (_, rest) = scenario.split_once("file = \"").expect("a file");
        rest.split('"').next().expect("its name").to_owned()
    };
    let requests = file(&scenario);
    assert!(
        requests.starts_with("web-") && requests.ends_with(".requests.csv"),
        "{requests}"
    );
    sandbox.write(&requests, "mine\n");
    sandbox.assert_rejects("import web.log", &format!("`{requests}`"));
    assert_eq!(sandbox.read(&requests), "mine\n");
    sandbox.assert_rejects("import web.log --requests .", "--requests");
    // Different requests get a different file, even if the log has the same name.
    std::fs::create_dir(sandbox.path("eu")).expect("made");
    sandbox.write("eu/web.log", &(good(299) + &log));
    let (_, scenario, _) = sandbox.lbsim("import eu/web.log");
    assert_ne!(file(&scenario), requests);
    // A newline in a file name must not end the TOML comment that holds the name.
    sandbox.write("a\nseed = 77\n#.log", &log);
    let imported = sandbox
        .command("import")
        .arg("a\nseed = 77\n#.log")
        .output()
        .expect("started");
    let scenario = String::from_utf8_lossy(&imported.stdout);
    assert!(
        imported.status.success() && !scenario.contains("\nseed"),
        "{scenario}"
    );
    // More than 1% of bad lines is an error.
    sandbox.write("bad.log", &(log + &"half a li\n".repeat(9)));
    sandbox.assert_rejects("import bad.log", "bad.log:303: ");
    sandbox.assert_rejects("import base.toml", "unknown file format");
}

/// A scenario finds its trace in whichever directory it is written. The log comes from standard
/// input.
#[test]
#[cfg_attr(not(unix), ignore = "needs Unix to locate the standard output")]
fn scenarios_in_other_folders_find_their_requests() {
    let sandbox = Sandbox::new("");
    let lines = (0..300).map(|i| format!("{}.5,{},a\n", 1_795_514_400 + i, 5 + i % 7));
    sandbox.write(
        "a.csv",
        &("start_s,took_ms,server\n".to_owned() + &lines.collect::<String>()),
    );
    std::fs::create_dir(sandbox.path("other")).expect("made");
    for (file, is_relative) in [("a.toml", true), ("other/a.toml", false)] {
        let output = std::fs::File::create(sandbox.path(file)).expect("a file");
        let input = std::fs::File::open(sandbox.path("a.csv")).expect("there");
        let status = sandbox
            .command("import -")
            .stdin(input)
            .stdout(output)
            .status();
        assert!(status.expect("started").success());
        let is_found = sandbox.read(file).contains("file = \"standard-input-");
        assert_eq!(is_found, is_relative, "{}", sandbox.read(file));
        sandbox.run_quietly(&format!("lbsim run {file}"));
    }
}
