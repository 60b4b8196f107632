//! `lbsim import`: from a run to its log, and from the log to a run.

use crate::room::{Room, has};

const FLEET: &str = "name = 'circle'\nduration = '100s'\nwarmup = '0s'\nreplications = 1\npolicy = 'round_robin'\n\
    network.node_server.constant.mean = '100us'\nworkload.arrivals.poisson.rate = 'LOAD'\n\
    [[servers]]\ncount = 4\ncapacity = 2\nbacklog = 'unbounded'\nservice.exponential.mean = '50ms'\n";

/// Goal: a simulation of what a log shows has the latencies of the log.
/// Method: the log of a run is known to be right, with all waits in it.
#[test]
fn a_run_is_found_again_in_its_log() {
    for (load, discipline) in [
        ("30%", "fifo"),
        ("60%", "fifo"),
        ("85%", "processor_sharing"),
    ] {
        let room = Room::new("");
        let fleet = FLEET.replace("LOAD", load) + &format!("discipline = '{discipline}'\n");
        room.write("fleet.toml", &fleet);
        let run = |arguments: &str| {
            let out = room.prints(arguments);
            serde_json::from_str::<serde_json::Value>(&out).expect("JSON")["metrics"].clone()
        };
        let original = run("run fleet.toml --log log.csv --json");
        // The user of a quiet fleet has to know its slots.
        let slots = if load == "30%" { "--slots 2" } else { "" };
        let (code, scenario, said) = room.lbsim(&format!("import log.csv {slots}"));
        assert_eq!(code, 0, "{said}");
        assert_eq!(
            scenario.contains("processor_sharing"),
            discipline != "fifo",
            "{scenario}"
        );
        room.write("again.toml", &scenario);
        has(&room.prints("check again.toml"), &["4 servers, 8 slots"]);
        let again = run("run again.toml --json");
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
        has(
            &room.prints("run again.toml"),
            &["p99 of the latency: measured"],
        );
    }
}

/// Goal: servers need five of their slots, whatever `maxconn` says; who does not know how busy they are is asked.
/// Method: the log of a run in which servers have 8 slots and are 45 % busy.
#[test]
fn a_limit_of_the_load_balancer_is_not_what_servers_can_do() {
    let room = Room::new("");
    let fleet = FLEET.replace("count = 4\ncapacity = 2", "count = 40\ncapacity = 8");
    let fleet = fleet.replace("'100s'", "'6s'").replace("LOAD", "45%");
    let fleet = fleet.replace(
        "exponential.mean = '50ms'",
        "lognormal = { mean = '120ms', cv = 1.3 }",
    );
    room.write("shop.toml", &fleet);
    room.quietly("run shop.toml --log log.csv");
    let servers = (0..40).map(|server| format!(" server s{server} 10.0.0.{server}:80 check\n"));
    let backend = "backend b\n balance leastconn\n default-server maxconn 100\n".to_owned();
    room.write("haproxy.cfg", &(backend + &servers.collect::<String>()));
    let import = |slots: &str| {
        let (code, scenario, said) = room.lbsim(&format!("import log.csv haproxy.cfg{slots}"));
        assert_eq!(code, 0, "{said}");
        room.write("fleet.toml", &scenario);
        said
    };
    let compare = "compare fleet.toml --by servers.0.capacity=3,5,8";
    let question = "How busy are your servers at this hour? `lbsim import ... --slots 45%`";
    has(&import(""), &[question]);
    room.refuses("compare fleet.toml --by servers.0.count=15,20,40", question);
    has(
        &import(" --slots 45%"),
        &["40 servers with 8 slots, busy 4"],
    );
    has(
        &room.prints(compare),
        &["servers.0.capacity = 5 is enough while nothing fails: "],
    );
}

#[test]
fn files_are_not_overwritten_and_faults_are_counted() {
    let room = Room::new("");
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
    room.write("web.log", &log);
    let (code, scenario, said) = room.lbsim("import web.log");
    assert_eq!(code, 0, "{said}");
    let parts = [
        "web.log: NGINX, 301 requests",
        "1 of them failed",
        "2 servers",
        "web.log: 1 line left out: answered without a server",
        "web.log:303: has no time",
        "policy = \"nginx\"",
    ];
    has(&(said + &scenario), &parts);
    room.write("web.toml", &scenario);
    room.quietly("run web.toml");
    // An import replaces what an import wrote, and nothing else.
    let (code, _, said) = room.lbsim("import web.log");
    assert!(code == 0 && !said.contains("replaced"), "{said}");
    let file = |scenario: &str| {
        let (_, rest) = scenario.split_once("file = \"").expect("a file");
        rest.split('"').next().expect("its name").to_owned()
    };
    let requests = file(&scenario);
    assert!(
        requests.starts_with("web-") && requests.ends_with(".requests.csv"),
        "{requests}"
    );
    room.write(&requests, "mine\n");
    room.refuses("import web.log", &format!("`{requests}`: it exists"));
    assert_eq!(room.read(&requests), "mine\n");
    room.refuses("import web.log --requests .", "it is a folder");
    // Other requests have a file of their own, also if the log has the same name, and no name ends the comment that it stands in.
    std::fs::create_dir(room.path("eu")).expect("made");
    room.write("eu/web.log", &(good(299) + &log));
    let (_, scenario, _) = room.lbsim("import eu/web.log");
    assert_ne!(file(&scenario), requests);
    room.write("a\nseed = 77\n#.log", &log);
    let imported = room
        .command("import")
        .arg("a\nseed = 77\n#.log")
        .output()
        .expect("started");
    let scenario = String::from_utf8_lossy(&imported.stdout);
    assert!(
        imported.status.success() && !scenario.contains("\nseed"),
        "{scenario}"
    );
    // More than 1 % is no accident.
    room.write("bad.log", &(log + &"half a li\n".repeat(9)));
    room.refuses("import bad.log", "bad.log:303: has no time");
    room.refuses("import base.toml", "no log that lbsim knows");
}

/// The scenario finds its requests wherever it is written, and logs may come through a pipe.
#[test]
fn scenarios_in_other_folders_find_their_requests() {
    let room = Room::new("");
    let lines = (0..300).map(|i| format!("{}.5,{},a\n", 1_795_514_400 + i, 5 + i % 7));
    room.write(
        "a.csv",
        &("start_s,took_ms,server\n".to_owned() + &lines.collect::<String>()),
    );
    std::fs::create_dir(room.path("other")).expect("made");
    for (file, is_relative) in [("a.toml", true), ("other/a.toml", false)] {
        let output = std::fs::File::create(room.path(file)).expect("a file");
        let input = std::fs::File::open(room.path("a.csv")).expect("there");
        let status = room
            .command("import -")
            .stdin(input)
            .stdout(output)
            .status();
        assert!(status.expect("started").success());
        let is_found = room.read(file).contains("file = \"standard-input-");
        assert_eq!(is_found, is_relative, "{}", room.read(file));
        room.quietly(&format!("run {file}"));
    }
}
