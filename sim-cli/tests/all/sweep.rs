//! End-to-end tests of sweeps. Their output is byte-identical for any number of threads and shards,
//! run in any order.

use crate::support::sandbox::{SWEEP, Sandbox, files, number};

/// Compares a single-threaded sweep with parallel and sharded ones, in shared and separate
/// directories.
#[test]
fn threads_and_shards_change_nothing() {
    let sandbox = Sandbox::new(SWEEP);
    sandbox.sweep("whole --threads 1");
    let whole = sandbox.results("whole");
    assert_eq!((whole.len(), sandbox.journal("whole").len()), (5, 18));
    sandbox.sweep("two --threads 2");
    assert!(sandbox.results("two") == whole, "--threads 2");
    for shard in ["2/20", "0/3", "2/3"] {
        sandbox.shard(shard, "shared");
        assert!(sandbox.results("shared").is_empty());
    }
    assert_eq!(sandbox.journal("shared").len(), 12);
    // An unsharded run fills in the missing runs.
    sandbox.sweep("shared");
    assert!(sandbox.results("shared") == whole);
    for name in ["manifest.json", "figure.svg", "report.html"] {
        let [shared, whole] = ["shared", "whole"].map(|out| sandbox.read(&format!("{out}/{name}")));
        assert!(shared == whole, "{name}");
    }
    assert_eq!(sandbox.journal("shared").len(), 18);

    let folders = ["a", "b", "c"];
    for (i, folder) in folders.iter().enumerate() {
        sandbox.shard(&format!("{i}/3"), folder);
    }
    assert_eq!(
        sandbox.stdout("sweep a b c").replace(" a/", " whole/"),
        sandbox.stdout("sweep whole")
    );
    assert_eq!(
        sandbox.read("a/manifest.json"),
        sandbox.read("whole/manifest.json")
    );
    sandbox.assert_rejects("sweep b c", "`b` is missing 6 of 18 runs");
    std::fs::remove_dir_all(sandbox.path("a/journal")).expect("removed");
    sandbox.assert_rejects("sweep a", "the runs are in other directories");
}

#[test]
fn showing_the_results_of_shards_finishes_their_directory() {
    let sandbox = Sandbox::new(SWEEP);
    sandbox.sweep("whole --details --metric p95");
    sandbox.sweep("shards --details --metric p90 --shard 0/20");
    for shard in 0..2 {
        sandbox.sweep(&format!("shards --details --metric p95 --shard {shard}/2"));
    }

    // The options of the command that only shows the results must not become inputs of the sweep.
    for directory in ["whole", "shards"] {
        sandbox.stdout(&format!("sweep {directory} --metric p50 --slo p99=10s"));
    }
    assert_eq!(
        sandbox.read("shards/manifest.json"),
        sandbox.read("whole/manifest.json")
    );
    assert!(sandbox.results("shards") == sandbox.results("whole"));

    assert!(sandbox.path("shards/servers.csv").exists());
    sandbox.sweep("shards");
    assert!(!sandbox.path("shards/servers.csv").exists());
}

#[test]
fn only_a_lost_run_is_repeated() {
    let sandbox = Sandbox::new(SWEEP);
    sandbox.sweep("whole --threads 1");
    let whole = sandbox.results("whole");
    let path = &files(&sandbox.path("whole/journal"))[0];
    let lines = sandbox.journal("whole");
    let lost = lines
        .iter()
        .rposition(|line| line.contains("\"outcome\""))
        .expect("a run");
    let kept = [&lines[..lost], &lines[lost + 1..], &[String::new()]].concat();
    std::fs::write(path, kept.join("\n")).expect("written");
    sandbox.sweep("whole --threads 2");
    assert!(sandbox.results("whole") == whole);
    assert_eq!(sandbox.journal("whole").len(), lines.len());
}

#[test]
fn the_summary_shows_results_and_their_location() {
    let sandbox = Sandbox::new(SWEEP);
    insta::assert_snapshot!("summary", sandbox.stdout("sweep sweep.toml"));
    insta::assert_snapshot!("verbose", sandbox.stdout("sweep sweep.toml --verbose"));
    let stdout = sandbox.stdout("sweep sweep.toml --json");
    assert_eq!(stdout.matches('\n').count(), 1);
    let object: serde_json::Value = serde_json::from_str(&stdout).expect("one object");
    assert_eq!(
        (&object["runs"], &object["failed"]),
        (&18.into(), &0.into())
    );
    assert_eq!(object["schema_version"], 2);
    let point = &object["points"][5];
    assert_eq!(point["axes"]["heartbeat.interval"], "20ms");
    assert!(
        point["metrics"]["latency_ms_p99"]["ci_low"].is_number(),
        "{point}"
    );
}

/// The sweep file's metrics are shown, or at least named, in their given order. The first one
/// decides the verdict, both here and in `lbsim sweep`.
#[test]
fn the_sweep_file_selects_the_metrics() {
    let requested = "view_error_mean latency_ms_p99 latency_ms_mean success_rate control_bytes_per_s goodput_per_s utilization";
    let names = format!("metrics = [\"{}\"]\n", requested.replace(' ', "\", \""));
    let sandbox =
        Sandbox::new(&SWEEP.replace("replications = 3\n", &format!("replications = 3\n{names}")));
    let text = sandbox.stdout("sweep sweep.toml --out out --verbose");
    insta::assert_snapshot!("selected_metrics", text);
    let comparison = sandbox.stdout("sweep out --json");
    let comparison: serde_json::Value = serde_json::from_str(&comparison).expect("one object");
    assert_eq!(comparison["shown"][0], "view_error_mean");
}

/// Recomputes the means in `points.csv` and the differences in `paired.csv` from `runs.csv`.
#[test]
fn tables_agree_with_each_other() {
    let sandbox = Sandbox::new(SWEEP);
    sandbox.sweep("out");
    let table = |name: &str| sandbox.table(&format!("out/{name}"));
    let runs = table("runs.csv");
    let points = table("points.csv");
    let paired = table("paired.csv");
    assert_eq!((runs.len(), points.len(), paired.len()), (18, 6, 4));

    let number = |text: &str| -> f64 { text.parse().unwrap_or_else(|_| panic!("`{text}`")) };
    let mean = |point: &str| {
        let point_runs = runs.iter().filter(|run| run["point"] == point);
        point_runs
            .map(|run| number(&run["latency_ms_mean"]))
            .sum::<f64>()
            / 3.0
    };

    for row in &paired {
        let difference = mean(&row["point"]) - mean(&row["baseline_point"]);
        assert!((difference - number(&row["latency_ms_mean_diff"])).abs() < 1e-9);
        let [point, baseline] = ["point", "baseline_point"].map(|key| number(&row[key]) as usize);
        assert_eq!(points[baseline]["policy"], "random");
        assert_eq!(points[baseline]["heartbeat"], points[point]["heartbeat"]);
    }

    for row in &points {
        let mean = mean(&row["point"]);
        assert!((mean - number(&row["latency_ms_mean"])).abs() < 1e-9);
        let [low, high] =
            ["low", "high"].map(|end| number(&row[&format!("latency_ms_mean_ci_{end}")]));
        assert!(low < mean && mean < high);
    }
}

/// An extended sweep simulates only the new points, and produces the same files as a fresh run.
#[test]
fn a_changed_sweep_reuses_existing_runs() {
    let sandbox = Sandbox::new(&SWEEP.replace(", \"20ms\"", ""));
    sandbox.sweep("out");
    assert_eq!(sandbox.journal("out").len(), 9);
    sandbox.write("sweep.toml", SWEEP);
    sandbox.sweep("out");
    sandbox.sweep("new");
    assert_eq!(sandbox.journal("out").len(), 18);
    assert!(sandbox.results("out") == sandbox.results("new"));
}

/// Returns the peak memory of a shard with 100 runs, in a sweep with 200 runs for each of that many `points`. It restarts
/// the finished shard, so that the memory is that of planning alone.
fn measure_shard_bytes(points: u32) -> Option<u64> {
    let load = |i| {
        format!(
            "{{ poisson = {{ rate = \"{}%\" }} }}",
            10.0 + f64::from(i) / 10.0
        )
    };
    let sandbox = Sandbox::new(&format!(
        "name = \"large\"\nbase = \"base.toml\"\nreplications = 200\nset.duration = \"60ms\"\n\
         [axes]\n\"workload.arrivals\" = [{}]\n",
        (0..points).map(load).collect::<Vec<_>>().join(", ")
    ));
    let shard = format!("1/{}", 2 * points);
    sandbox.shard(&shard, "out");
    let (_, stdout, _) = sandbox.lbsim(&format!(
        "sweep sweep.toml --shard {shard} --out out --json"
    ));
    let summary: serde_json::Value = serde_json::from_str(&stdout).expect("one object");
    assert_eq!(
        (&summary["runs"], &summary["reused"]),
        (&100.into(), &100.into()),
        "{summary}"
    );
    summary["peak_memory_bytes"].as_u64()
}

/// A small sweep shows the memory of the program itself, which depends on how it was built.
#[test]
fn a_shard_of_100_000_runs_needs_little_memory() {
    if let [Some(small), Some(large)] = [2, 500].map(measure_shard_bytes) {
        assert!(large < small + 15_000_000, "{small} and {large} bytes");
    }
}

/// The integers of TOML end at 2^63 - 1, but seeds do not.
#[test]
fn a_sweep_file_can_have_the_largest_seed() {
    let seed = u64::MAX;
    let sandbox = Sandbox::new(&format!("seed = {seed}\n{SWEEP}"));
    sandbox.sweep("out");

    assert!(
        sandbox
            .read("out/manifest.json")
            .contains(&format!("\"seed\": {seed}"))
    );
    assert!(sandbox.read("out/report.html").contains("[axes]"));
    sandbox.assert_rejects("run base.toml --out out", "results of another sweep");
}

#[test]
fn the_goodput_is_at_most_what_the_cores_of_the_load_balancers_can_pass() {
    let sandbox = Sandbox::with_files(&[]);
    sandbox.lbsim(
        "sweep --servers 4 --concurrency 10 --service-time 20ms --rate 1000 --balancers 2,8 --policy random \
         --duration 10s --replications 1 --set balancers.cpu.per_request=4ms --set balancers.cpu.cores=1 --out out",
    );
    let points = sandbox.table("out/points.csv");
    assert_eq!(points[0]["goodput_per_s"], "500.0");
    assert!((number(&points[1], "goodput_per_s") - 1_000.0).abs() < 50.0);
}

/// `least_connections` reads no heartbeats, so they cannot change its latency.
#[test]
fn each_design_has_the_same_latency_without_heartbeats() {
    let file = "design = 'subsets'\npolicy = 'least_connections'\nbalancers.count = 8\n\
        workload.arrivals.poisson.rate = '80%'\n\
        servers = [{ count = 100, concurrency = 1, service_time = '20ms' }]";
    let sandbox = Sandbox::with_files(&[("fleet.toml", file)]);
    sandbox.run_quietly(
        "sweep fleet.toml --design broadcast,subsets --heartbeat 100ms,off --duration 4s --replications 1 --out out",
    );

    let points = sandbox.table("out/points.csv");
    let p99s_ms = |design: &str| -> Vec<&str> {
        let chosen = points.iter().filter(|point| point["design"] == design);
        chosen.map(|point| &*point["latency_ms_p99"]).collect()
    };
    let [broadcast, subsets] = ["broadcast", "subsets"].map(p99s_ms);
    assert_eq!(subsets[0], subsets[1]);
    assert_eq!(broadcast[0], broadcast[1]);
    assert_ne!(subsets[1], broadcast[1]);
}
