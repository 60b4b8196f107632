//! The first minutes with lbsim: samples by name, and `lbsim new`.

use std::fs;
use std::path::Path;

use bench_harness::execute::Job;
use bench_harness::files::{self, SCENARIOS};
use sim_core::config::Scenario;
use sim_core::report::columns::policy_labels;

use crate::room::{ROOT, Room, has, lbsim};

const SHORT: &str = "--replications 1 --set duration=300ms --set warmup=50ms";

#[test]
fn samples_have_the_results_of_their_files_in_any_folder() {
    let room = Room::with(&[]);
    // Results of an earlier run do not hide the sample.
    fs::create_dir(room.path("herd")).expect("created");
    for (command, name, more) in [
        ("check", "two-generations", "--set nodes.count=2"),
        ("run", "herd", &format!("--json {SHORT}")),
        // It finds its trace.
        (
            "run",
            "trace-functions",
            "--json --set duration=10s --set expect={}",
        ),
    ] {
        let by_name = room.lbsim(&format!("{command} {name} {more}"));
        let by_path = lbsim(
            ROOT,
            &format!("{command} data/scenarios/{name}.toml {more}"),
        );
        assert_eq!(by_name.0, 0, "{}", by_name.2);
        assert_eq!(by_name, by_path);
    }
    room.quietly(&format!("sweep quickstart --out out {SHORT}"));
    assert!(room.path("out/points.csv").exists());
    assert_eq!(room.prints("check"), room.prints("check quickstart"));
}

#[test]
fn a_file_goes_before_a_sample() {
    let room = Room::with(&[]);
    fs::copy(
        format!("{ROOT}/data/scenarios/lying.toml"),
        room.path("herd"),
    )
    .expect("a copy");
    assert!(room.lbsim("check herd").1.contains("scenario   lying"));
    room.refuses("sweep herd --out out", "this is a scenario");
}

#[test]
fn every_sample_says_in_a_line_what_it_shows() {
    let (_, list, _) = lbsim(ROOT, "list samples");
    for folder in ["scenarios", "sweeps"] {
        for file in crate::room::files(format!("{ROOT}/data/{folder}").as_ref()) {
            let name = file
                .file_stem()
                .expect("a name")
                .to_string_lossy()
                .into_owned();
            let line = list
                .lines()
                .find(|line| line.starts_with(&format!("  {name} ")));
            let length = line.map_or(0, str::len);
            assert!((45..=115).contains(&length), "{name}: {line:?}");
        }
    }
}

#[test]
fn every_scenario_answers_one_question() {
    let found = files::questions()
        .into_iter()
        .flat_map(|(_, samples)| samples);
    let mut found: Vec<&str> = found.map(|sample| sample.name).collect();
    let mut all: Vec<&str> = files::samples(SCENARIOS)
        .map(|sample| sample.name)
        .collect();
    found.sort_unstable();
    all.sort_unstable();
    assert_eq!(found, all);
}

/// Goal: each choice is a film of its policies that a browser simulates at once.
#[test]
fn each_choice_of_the_tour_can_be_shown() {
    let tour: toml::Table = files::text("tour.toml").parse().expect("TOML");
    let steps = tour["step"].as_array().expect("steps");
    assert_eq!(steps.len(), 12);
    for step in steps {
        let name = step["sample"].as_str().expect("a name");
        let path = files::sample(SCENARIOS, name).unwrap_or_else(|| panic!("no sample {name}"));
        let text = files::read(&path).expect("a text");
        for choice in step["choices"].as_array().expect("choices") {
            let of_choice = |key| choice.get(key);
            let set = of_choice("set")
                .and_then(toml::Value::as_table)
                .into_iter()
                .flatten();
            let set: Vec<_> = set
                .map(|(key, value)| (key.clone(), value.to_string()))
                .collect();
            let scenario = Scenario::parse(&text, &set, &|_| Err("no file".to_owned()));
            let scenario = scenario.unwrap_or_else(|error| panic!("{name}, {choice}: {error:?}"));
            let labels = policy_labels(&scenario);
            let sides = of_choice("sides")
                .unwrap_or(&step["sides"])
                .as_array()
                .expect("sides");
            let is_there = |side: &toml::Value| labels.iter().any(|l| Some(&**l) == side.as_str());
            assert!(
                (1..=2).contains(&sides.len()) && sides.iter().all(is_there),
                "{name}: {sides:?}"
            );
            let cost_ns = Job::new(&scenario).cost_ns;
            assert!(cost_ns < 300_000_000, "{name}, {choice}: {cost_ns} ns");
        }
        let source = step.get("source").and_then(toml::Value::as_str);
        assert_eq!(source.is_some(), step.get("real").is_some(), "{name}");
        assert!(
            source.is_none_or(|file| Path::new(ROOT).join(file).exists()),
            "{name}: {source:?}"
        );
    }
}

#[test]
fn a_new_file_is_valid_says_what_is_next_and_replaces_nothing() {
    let room = Room::with(&[]);
    let new = "new --servers 40 --slots 12 --service 60ms --rate 4200/s";
    has(
        &room.prints(new),
        &["8000 requests/s", "\n  lbsim run fleet.toml "],
    );
    has(
        &room.prints("check fleet.toml"),
        &["4200 requests/s, 52.5 % of the capacity"],
    );
    insta::assert_snapshot!("new", room.read("fleet.toml"));
    for (arguments, code) in [
        (new.to_owned(), 2),
        (format!("{new} --force"), 0),
        ("new x.toml".to_owned(), 2),
    ] {
        assert_eq!(room.lbsim(&arguments).0, code, "{arguments}");
    }
}
