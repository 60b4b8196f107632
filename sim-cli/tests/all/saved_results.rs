//! Tests that saved results are never stale or lost, and do not reveal the working directory.

use std::fs;

use crate::sandbox::{SWEEP, Sandbox, files};

/// A trace of four requests, in order of arrival.
const TRACE: &str = "time,status,latency_ms\n1800000000.0,200,5\n1800000000.1,200,5\n\
                     1800000000.2,200,5\n1800000000.3,200,5\n";

/// Returns a sandbox with the small sweep, and with [`TRACE`] in `a.csv`.
fn sandbox_with_trace() -> Sandbox {
    let sandbox = Sandbox::new(SWEEP);
    sandbox.write("a.csv", TRACE);
    sandbox
}

#[test]
fn no_result_contains_the_working_directory() {
    let sandbox = sandbox_with_trace();
    let directory = sandbox.path("");
    let name = directory.file_name().expect("a name").to_string_lossy();

    for (input, out) in [("sweep.toml", "a"), ("./base.toml", "b")] {
        sandbox.run_quietly(&format!("sweep {input} --trace a.csv --out {out}"));
        for file in files(&sandbox.path(out))
            .iter()
            .filter(|path| path.is_file())
        {
            let text = fs::read_to_string(file).expect("a text");
            assert!(!text.contains(&*name), "{}", file.display());
        }
    }
}

#[test]
fn a_new_scenario_names_its_trace_by_a_relative_path() {
    let sandbox = sandbox_with_trace();
    fs::create_dir_all(sandbox.path("x/y")).expect("created");
    sandbox.write("x/b.csv", TRACE);

    for (file, trace, expected) in [
        ("./s.toml", "a.csv", "a.csv"),
        ("x/y/s.toml", "a.csv", "../../a.csv"),
        ("x/s.toml", "x/b.csv", "b.csv"),
    ] {
        sandbox.stdout(&format!("new {file} --trace {trace}"));
        let text = sandbox.read(file);
        assert!(text.contains(&format!("file = \"{expected}\"")), "{text}");
    }
}

#[test]
fn shards_from_two_working_directories_belong_to_one_sweep() {
    let first = sandbox_with_trace();
    let second = sandbox_with_trace();

    first.shard("0/2", "out --trace a.csv");
    fs::rename(first.path("out"), second.path("out")).expect("moved");
    second.shard("1/2", "out --trace a.csv");
    second.run_quietly("sweep out");
}
