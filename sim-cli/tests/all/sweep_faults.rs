//! Sweeps that go wrong: bad files, folders with other content, failed runs, damaged results, a full disk, killed
//! processes. Each error is reported, and no finished run is lost.

use std::collections::BTreeSet;
use std::fs;
use std::process::{Command, Stdio};
use std::thread::sleep;
use std::time::Duration;

use rand::{RngExt, SeedableRng};
use rand_pcg::Pcg64Mcg;

use crate::room::{Room, SWEEP, files, has, run};

fn refused(room: &Room, name: &str, text: &str) {
    room.write("sweep.toml", text);
    let (code, stdout, stderr) = room.lbsim("sweep sweep.toml --out out");
    assert_eq!((code, stdout.as_str()), (2, ""), "{name}: {stderr}");
    assert!(
        !room.path("out").exists(),
        "{name} has left something behind"
    );
    insta::assert_snapshot!(name, stderr);
}

#[test]
fn every_fault_of_a_sweep_file_is_shown_with_its_line() {
    let room = Room::new("");
    refused(&room, "everything", include_str!("../faulty-sweep.toml"));
    refused(&room, "nothing", "");
    refused(&room, "no_toml", "name = \"x\"\n[axes\n");
    refused(&room, "no_base", "name = \"x\"\nbase = \"none.toml\"\n");
}

#[test]
fn faults_of_single_points_name_the_point() {
    let room = Room::new("");
    let refused = |name, axes| {
        refused(
            &room,
            name,
            &format!("name = \"x\"\nbase = \"base.toml\"\n{axes}\n"),
        );
    };
    refused(
        "single_points",
        "[axes]\nnodes.count = [1, 4]\nheartbeat.fanout = [\"all\", { random = 3 }]",
    );
    refused(
        "no_point_left",
        "[axes]\nnodes.count = [1, 4]\n[[exclude]]\nnodes.count = [1, 4]",
    );
    refused(
        "rule_that_matches_nothing",
        "[[zip]]\nnodes.count = [1, 4]\nservers.0.count = [2, 8]\n\
         [[exclude]]\nnodes.count = 1\nservers.0.count = 8",
    );
    room.write(
        "base.toml",
        &room.read("base.toml").replace("\"5ms\"", "\"5mz\""),
    );
    refused("base_with_faults", "[axes]\nnodes.count = [1, 4]");
}

#[test]
fn an_override_cannot_undo_an_axis() {
    let overrides = "--set heartbeat.interval=5ms --set duration=1x";
    let (code, _, stderr) =
        Room::new(SWEEP).lbsim(&format!("sweep sweep.toml --out out {overrides}"));
    assert_eq!(code, 2);
    insta::assert_snapshot!("override_of_an_axis", stderr);
}

#[test]
fn folders_with_other_content_are_left_alone() {
    let room = Room::new(SWEEP);
    room.sweep("out");
    room.quietly("run base.toml --out run");
    fs::create_dir(room.path("mine")).expect("made");
    room.write("mine/notes.txt", "mine");
    room.write("other.toml", &SWEEP.replace("small-sweep", "other"));
    for (arguments, reason) in [
        (
            "sweep other.toml --out out",
            "`out` holds the results of another sweep",
        ),
        (
            "run base.toml --out out",
            "`out` holds the results of another sweep",
        ),
        (
            "sweep sweep.toml --out run",
            "`run` holds the results of a scenario",
        ),
        (
            "sweep sweep.toml --out mine",
            "`mine` holds files that lbsim has not written",
        ),
    ] {
        let before = files(&room.path("out"));
        room.refuses(arguments, reason);
        assert_eq!(files(&room.path("out")), before);
    }
    assert_eq!(files(&room.path("mine")).len(), 1);
    // What others put among the results stays there.
    room.write("out/notes.txt", "mine");
    room.sweep("out");
    assert_eq!(room.read("out/notes.txt"), "mine");
}

/// Goal: a shard may be started several times at once.
/// Method: four processes make the same two runs of some 100 ms in one folder.
#[test]
fn the_same_runs_made_at_once_give_the_same_bytes() {
    let room = Room::new(
        "name = \"slow\"\nbase = \"base.toml\"\nreplications = 4\nset.duration = \"20s\"\n\
         [axes]\npolicy = [\"two_choices\"]\n",
    );
    room.sweep("whole");
    // On a busy machine the first process may end before the others begin.
    let at_once = (0..20).map(|attempt| format!("out-{attempt}")).find(|out| {
        let children = [(); 4].map(|()| {
            let mut shard =
                room.command(&format!("sweep sweep.toml --shard 0/2 --out {out} --json"));
            shard.stdout(Stdio::piped()).spawn().expect("started")
        });
        for child in children {
            let output = child.wait_with_output().expect("ended");
            let told: serde_json::Value =
                serde_json::from_slice(&output.stdout).expect("one object");
            assert_eq!(told["runs"], 2, "{told}");
        }
        room.journal(out).len() > 2
    });
    let out = at_once.expect("runs made more than once");
    room.sweep(&out);
    assert!(room.results(&out) == room.results("whole"));
}

#[test]
fn results_that_contradict_each_other_are_refused() {
    let room = Room::new(SWEEP);
    room.sweep("a");
    room.sweep("b");
    let path = &files(&room.path("b/journal"))[0];
    let text = fs::read_to_string(path).expect("readable");
    let other = text.replacen("\"tenth\":", "\"tenth\":1", 1);
    // Its checksum is wrong, so it does not count.
    fs::write(path, &other).expect("written");
    assert_eq!(room.lbsim("compare a b"), room.lbsim("compare a"));
    let (_, value) = other
        .lines()
        .next()
        .and_then(|line| line.split_once(",{"))
        .expect("a run");
    let value = format!("{{{}", value.trim_end_matches(']'));
    let sum = other.split('"').nth(3).expect("a checksum");
    let right = bench_harness::digest::digest(value.as_bytes());
    fs::write(path, other.replacen(sum, &right, 1)).expect("written");
    let name = path.file_name().expect("a name").display();
    room.refuses("compare a b", &format!("`b/journal/{name}`"));
}

/// A trace with a bad line fails the runs that need it, but not the others.
#[test]
fn a_failed_run_is_a_row_with_its_error() {
    let room = Room::new(
        "name = \"x\"\nbase = \"base.toml\"\nreplications = 7\n[axes]\n\
         \"workload.arrivals\" = [{ poisson = { rate = \"50%\" } }, { trace = { file = \"t.csv\" } }]\n",
    );
    room.write("t.csv", "t_us\n10\n20\nx\n");
    // Only failed runs are made again.
    for journal in [14, 21] {
        let (code, stdout, stderr) = room.lbsim("sweep sweep.toml --out out");
        assert_eq!((code, room.journal("out").len()), (1, journal), "{stderr}");
        has(&stdout, &["7 of 14 runs failed", " 7 runs failed"]);
        let point = "failed: policy = lowest_latency, workload.arrivals = { trace";
        has(&stderr, &[point, "failed: 2 more"]);
    }
    let table = room.read("out/runs.csv");
    for (status, count) in [(",ok,,", 7), (",failed,cannot read the trace: t.csv:4", 7)] {
        assert_eq!(table.matches(status).count(), count, "{table}");
    }
    // A trace that has changed is another one.
    room.write("t.csv", "t_us\n10\n20\n");
    room.sweep("out");
    assert!(!room.read("out/runs.csv").contains(",failed,cannot"));
}

/// Goal: a full disk loses no finished run.
/// Method: the system refuses files above 512 bytes, as it refuses any on a full disk. Later it accepts them again.
#[cfg(unix)]
#[test]
fn a_full_disk_is_reported_and_the_sweep_can_be_resumed() {
    let room = Room::new(SWEEP);
    room.sweep("whole");
    room.shard("0/3", "out");
    let before = room.journal("out");
    // lbsim inherits the ignored signal, so writing fails instead.
    let script = "trap '' XFSZ; ulimit -f 1; exec \"$0\" sweep sweep.toml --out out --quiet";
    let mut limited = Command::new("sh");
    limited
        .args(["-c", script, env!("CARGO_BIN_EXE_lbsim")])
        .current_dir(room.path("."));
    let (code, _, stderr) = run(&mut limited);
    assert_eq!(code, 75, "{stderr}");
    has(
        &stderr,
        &[
            "cannot write `out/journal",
            "every run that was finished is kept",
        ],
    );
    let is_there = |line: &String| room.journal("out").contains(line);
    assert!(
        before.iter().all(is_there),
        "what was finished is not as it was"
    );
    room.sweep("out");
    assert!(room.results("out") == room.results("whole"));
}

/// A folder that cannot be written to is reported before anything is simulated, and can be read.
#[cfg(target_os = "linux")]
#[test]
fn a_read_only_folder_is_reported_and_can_be_read() {
    let room = Room::new(SWEEP);
    room.sweep("whole");
    room.shard("0/2", "out");
    let script = r#"
        mount --bind out out && mount -o remount,ro,bind out || exit 9
        "$0" sweep sweep.toml --quiet --shard 1/2 --out out; echo "code $?"
        "$0" sweep sweep.toml --quiet --shard 1/2 --out rest; echo "code $?"
        "$0" compare out rest --json > joined.json; echo "code $?"
    "#;
    let mut command = Command::new("unshare");
    command.args(["--user", "--map-root-user", "--mount", "sh", "-c", script]);
    let output = command
        .arg(env!("CARGO_BIN_EXE_lbsim"))
        .current_dir(room.path("."))
        .output();
    let Some(output) = output.ok().filter(|output| output.status.success()) else {
        eprintln!("skipped: this system lets no test mount");
        return;
    };
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert_eq!(
        String::from_utf8_lossy(&output.stdout),
        "code 2\ncode 0\ncode 0\n",
        "{stderr}"
    );
    assert!(stderr.contains("cannot write `out/journal"), "{stderr}");
    assert_eq!(
        room.read("joined.json"),
        room.lbsim("compare whole --json").1
    );
}

/// Goal: `kill -9` at any moment loses no finished run, and the resumed sweep gives the same bytes.
/// Method: a process is killed at 20 random moments and started again each time. A moment is a number of finished
/// runs and of microseconds, from a seed, so that a fast machine is killed as often as a slow one.
#[test]
fn a_sweep_killed_again_and_again_ends_with_the_same_bytes() {
    const KILLS: u32 = 20;
    let room = Room::long(5, "15s");
    room.sweep("whole --jobs 2");
    let whole = room.results("whole");
    let mut chance = Pcg64Mcg::seed_from_u64(20);
    let mut killed = 0;
    let mut kept = BTreeSet::new();
    for round in 0..KILLS {
        let mut command = room.command("sweep sweep.toml --out out --jobs 2 --quiet");
        let mut child = command.stderr(Stdio::null()).spawn().expect("started");
        let wanted = room.journal("out").len() + chance.random_range(0..3);
        while room.journal("out").len() < wanted && child.try_wait().expect("a child").is_none() {
            sleep(Duration::from_millis(1));
        }
        sleep(Duration::from_micros(chance.random_range(0..20_000)));
        child.kill().expect("killed");
        killed += u32::from(!child.wait().expect("ended").success());
        let now: BTreeSet<String> = room.journal("out").into_iter().collect();
        assert!(
            now.is_superset(&kept),
            "round {round}: a finished run is gone"
        );
        kept = now;
        if round % 5 == 4
            && let Some(path) = files(&room.path("out/journal")).pop()
        {
            // After a loss of power, a part of a file may be missing.
            let bytes = fs::read(&path).expect("readable");
            fs::write(path, &bytes[..bytes.len() / 2]).expect("written");
            kept = room.journal("out").into_iter().collect();
        }
    }
    assert!(
        killed >= KILLS / 2,
        "only {killed} of {KILLS} rounds did not end before the kill"
    );
    let (code, stdout, stderr) = room.lbsim("sweep sweep.toml --out out --quiet");
    assert_eq!((code, stdout.as_str()), (0, ""), "{stderr}");
    assert!(room.results("out") == whole, "after {killed} kills");
}

#[cfg(unix)]
#[test]
fn an_interrupted_sweep_says_how_to_go_on() {
    let room = Room::long(5, "30s");
    for (signal, code) in [("-INT", 130), ("-TERM", 75)] {
        let mut command = room.command("sweep sweep.toml --out out --jobs 2");
        command.stdout(Stdio::piped()).stderr(Stdio::piped());
        let journals = || files(&room.path("out/journal")).len();
        let begun = journals();
        let child = command.spawn().expect("started");
        while journals() == begun {
            sleep(Duration::from_millis(5));
        }
        let killed = Command::new("kill")
            .args([signal, &child.id().to_string()])
            .status();
        assert!(killed.expect("kill is there").success());
        let output = child.wait_with_output().expect("ended");
        let stderr = String::from_utf8_lossy(&output.stderr);
        assert_eq!(
            (output.status.code(), output.stdout.len()),
            (Some(code), 0),
            "{stderr}"
        );
        assert!(stderr.contains("the same command goes on"), "{stderr}");
    }
    let left = files(&room.path("out"));
    assert_eq!(
        left,
        ["journal", "manifest.json"].map(|name| room.path("out").join(name))
    );
}
