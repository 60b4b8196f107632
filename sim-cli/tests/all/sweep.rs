//! Sweeps on the real binary. They give the same bytes on any number of threads and shards, in any order.

use std::collections::BTreeMap;
#[expect(
    clippy::disallowed_types,
    reason = "the time to start a shard is measured"
)]
use std::time::Instant;

use crate::room::{Room, SWEEP, files, has};

/// Method: a sweep on one thread against others, whose shards have a folder each or share one.
#[test]
fn jobs_and_shards_change_nothing() {
    let room = Room::new(SWEEP);
    room.sweep("whole --jobs 1");
    let whole = room.results("whole");
    assert_eq!((whole.len(), room.journal("whole").len()), (3, 18));
    room.sweep("two --jobs 2");
    assert!(room.results("two") == whole, "--jobs 2");
    for shard in ["2/20", "0/3", "2/3"] {
        room.shard(shard, "shared");
        assert!(room.results("shared").is_empty());
    }
    assert_eq!(room.journal("shared").len(), 12);
    // What is missing is made now.
    room.sweep("shared");
    assert!(room.results("shared") == whole);
    assert_eq!(room.journal("shared").len(), 18);

    let folders = ["a", "b", "c"];
    for (i, folder) in folders.iter().enumerate() {
        room.shard(&format!("{i}/3"), folder);
    }
    assert_eq!(room.prints("compare a b c"), room.prints("compare whole"));
    room.refuses("compare a b", "`a` lacks runs");
}

/// Goal: the number of replications for a target, and the warm-up, depend on results alone.
/// Method: threads and shards, as above; then a run is lost, and only that one is repeated.
#[test]
fn targets_and_warm_ups_depend_on_results_alone() {
    let head = "replications = 3\nreplications_max = 20\ntarget = { latency_ms_mean = \"5%\" }\nset.warmup = \"auto\"\n";
    let room = Room::new(&SWEEP.replace("replications = 3\n", head));
    room.sweep("whole --jobs 1");
    let whole = room.results("whole");
    let table = room.read("whole/runs.csv");
    let count = |point: u32| {
        table
            .lines()
            .filter(|l| l.starts_with(&format!("{point},")))
            .count()
    };
    let counts: Vec<usize> = (0..6).map(count).collect();
    assert!(counts.iter().any(|count| *count > 3) && counts.iter().all(|count| *count <= 20));
    for shard in ["0/3", "1/3", "2/3"] {
        room.shard(shard, "out");
    }
    room.sweep("out");
    assert!(room.results("out") == whole);
    let (path, lines) = (
        &files(&room.path("whole/journal"))[0],
        room.journal("whole"),
    );
    let lost = lines
        .iter()
        .rposition(|line| line.contains("\"outcome\""))
        .expect("a run");
    let kept = [&lines[..lost], &lines[lost + 1..], &[String::new()]].concat();
    std::fs::write(path, kept.join("\n")).expect("written");
    room.sweep("whole --jobs 2");
    assert!(room.results("whole") == whole);
    assert_eq!(room.journal("whole").len(), lines.len());
}

#[test]
fn the_end_says_what_was_found_and_where_it_is() {
    let room = Room::new(SWEEP);
    let folder = "files are in out/small-sweep";
    let stdout = room.prints("sweep sweep.toml");
    has(
        &stdout,
        &[
            "6 points, 18 runs",
            "two_choices",
            "heartbeat.interval",
            folder,
        ],
    );
    let stdout = room.prints("sweep sweep.toml --json");
    assert_eq!(stdout.matches('\n').count(), 1);
    let object: serde_json::Value = serde_json::from_str(&stdout).expect("one object");
    assert_eq!(
        (&object["runs"], &object["failed"]),
        (&18.into(), &0.into())
    );
    let point = &object["points"][5];
    assert_eq!(point["axes"]["heartbeat.interval"], "20ms");
    assert!(
        point["metrics"]["latency_ms_p99"]["ci_low"].is_number(),
        "{point}"
    );
}

/// Goal: the metrics of the file are shown in its order, or named; the first one judges, here and in `lbsim compare`.
#[test]
fn the_file_says_which_metrics_count() {
    let asked = "view_error_mean latency_ms_p99 latency_ms_mean success_rate control_bytes_per_s goodput_per_s utilisation";
    let names = format!("metrics = [\"{}\"]\n", asked.replace(' ', "\", \""));
    let room =
        Room::new(&SWEEP.replace("replications = 3\n", &format!("replications = 3\n{names}")));
    let text = room.prints("sweep sweep.toml --out out");
    let answer = room.prints("compare out");
    let places = asked.split(' ').map(|name| text.find(name));
    assert!(
        places.clone().all(|place| place.is_some()) && places.is_sorted(),
        "{text}"
    );
    assert!(text.contains("no room here, but in points.csv: "), "{text}");
    let first = answer.lines().next().expect("a line");
    assert!(
        first.starts_with("view_error_mean: ") && text.contains(first),
        "{first}\n{text}"
    );
}

/// Goal: the tables agree with each other. Method: means and differences are computed from `runs.csv`.
#[test]
fn tables_agree_with_each_other() {
    let room = Room::new(SWEEP);
    room.sweep("out");
    let table = |name: &str| -> Vec<BTreeMap<String, String>> {
        let text = room.read(&format!("out/{name}"));
        let mut reader = csv::Reader::from_reader(text.as_bytes());
        let columns = reader.headers().expect("a header").len();
        let rows = reader.deserialize().map(|row| row.expect("equal lengths"));
        let rows: Vec<BTreeMap<String, String>> = rows.collect();
        assert!(
            rows.iter().all(|row| row.len() == columns),
            "{name} has a column twice"
        );
        rows
    };
    let (runs, points, paired) = (table("runs.csv"), table("points.csv"), table("paired.csv"));
    assert_eq!((runs.len(), points.len(), paired.len()), (18, 6, 4));
    let number = |text: &str| -> f64 { text.parse().unwrap_or_else(|_| panic!("`{text}`")) };
    let mean = |point: &str| {
        let of = runs.iter().filter(|run| run["point"] == point);
        of.map(|run| number(&run["latency_ms_mean"])).sum::<f64>() / 3.0
    };
    for row in &paired {
        let difference = mean(&row["point"]) - mean(&row["baseline_point"]);
        assert!((difference - number(&row["latency_ms_mean_diff"])).abs() < 1e-9);
        let [point, baseline] = ["point", "baseline_point"].map(|key| number(&row[key]) as usize);
        assert_eq!(points[baseline]["policy"], "random");
        assert_eq!(
            points[baseline]["heartbeat.interval"],
            points[point]["heartbeat.interval"]
        );
    }
    for row in &points {
        let mean = mean(&row["point"]);
        assert!((mean - number(&row["latency_ms_mean"])).abs() < 1e-9);
        let [low, high] =
            ["low", "high"].map(|end| number(&row[&format!("latency_ms_mean_ci_{end}")]));
        assert!(low < mean && mean < high);
    }
}

/// A sweep that has grown simulates only what is new, and gives the same files as if it had always been so.
#[test]
fn a_sweep_that_has_changed_keeps_what_it_can() {
    let room = Room::new(&SWEEP.replace(", \"20ms\"", ""));
    room.sweep("out");
    assert_eq!(room.journal("out").len(), 9);
    room.write("sweep.toml", SWEEP);
    room.sweep("out");
    room.sweep("new");
    assert_eq!(room.journal("out").len(), 18);
    assert!(room.results("out") == room.results("new"));
}

/// Goal: a shard of a large sweep starts soon and in little memory.
/// Method: a finished shard of 100 runs is started 5 times. The fastest counts, as the machine may be busy.
#[test]
#[expect(
    clippy::disallowed_types,
    reason = "the time to start a shard is measured"
)]
fn a_shard_of_100_000_runs_starts_soon() {
    let load = |i| {
        format!(
            "{{ poisson = {{ rate = \"{}%\" }} }}",
            10.0 + f64::from(i) / 10.0
        )
    };
    let room = Room::new(&format!(
        "name = \"large\"\nbase = \"base.toml\"\nreplications = 200\nset.duration = \"60ms\"\n\
         [axes]\n\"workload.arrivals\" = [{}]\n",
        (0..500).map(load).collect::<Vec<_>>().join(", ")
    ));
    room.shard("7/1000", "out");
    let mut fastest_s = f64::INFINITY;
    for _ in 0..5 {
        let started = Instant::now();
        let (_, stdout, _) = room.lbsim("sweep sweep.toml --shard 7/1000 --out out --json");
        fastest_s = fastest_s.min(started.elapsed().as_secs_f64());
        let told: serde_json::Value = serde_json::from_str(&stdout).expect("one object");
        assert_eq!(
            (&told["runs"], &told["reused"]),
            (&100.into(), &100.into()),
            "{told}"
        );
        let peak = told["peak_memory_bytes"].as_u64();
        assert!(peak.is_none_or(|bytes| bytes < 30_000_000), "{told}");
    }
    assert!(fastest_s < 2.0, "{fastest_s}");
}
