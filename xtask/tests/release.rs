//! Checks what a release depends on, because its workflow runs only for a tag.

use std::fs;

use pulldown_cmark::{Event, Parser, Tag};

const ROOT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/..");

fn read(path: &str) -> String {
    fs::read_to_string(format!("{ROOT}/{path}")).expect(path)
}

/// Returns the text of each job of the release workflow, without its comments. A job starts with its name.
fn read_release_jobs() -> Vec<String> {
    let workflow = read(".github/workflows/release.yml");
    let (_, text) = workflow.split_once("\njobs:\n").expect("jobs");

    let mut jobs: Vec<String> = Vec::new();
    for line in text.lines() {
        if line.trim_start().starts_with('#') {
            continue;
        }
        match jobs.last_mut() {
            Some(job) if line.is_empty() || line.starts_with("    ") => job.extend(["\n", line]),
            _ => jobs.push(line.to_owned()),
        }
    }
    jobs
}

#[test]
#[cfg_attr(not(unix), ignore = "needs a Unix shell")]
fn only_the_tag_of_the_version_is_accepted() {
    let version = env!("CARGO_PKG_VERSION");
    for (tag, is_accepted) in [
        (format!("v{version}"), true),
        (format!("v{version}-rc1"), false),
        (format!("v1{version}"), false),
        (version.to_owned(), false),
    ] {
        let output = std::process::Command::new("bash")
            .args([&format!("{ROOT}/xtask/check_tag.sh"), &tag])
            .output()
            .expect("bash");

        let error = String::from_utf8_lossy(&output.stderr);
        assert_eq!(output.status.success(), is_accepted, "{tag}: {error}");
    }
}

/// A build script of any dependency could use the rights of its job.
#[test]
fn a_job_that_runs_cargo_cannot_publish_and_uses_the_tested_rust() {
    let select_rust = concat!("rustup default ", env!("CARGO_PKG_RUST_VERSION"));
    assert!(read(".github/workflows/ci.yml").contains(select_rust));

    let mut jobs = read_release_jobs();
    jobs.retain(|job| job.contains("cargo "));
    assert!(!jobs.is_empty());
    for job in jobs {
        assert!(!job.contains(": write"), "{job}");
        assert!(job.contains(select_rust), "{job}");
    }
}

/// PyPI shows this page without the other files of the repository.
#[test]
fn the_page_on_pypi_has_no_relative_links_and_shows_the_tested_examples() {
    let project: toml::Table = read("sim-cli/pyproject.toml").parse().expect("TOML");
    let file = project["project"]["readme"].as_str().expect("a path");
    let page = read(&format!("sim-cli/{file}"));
    // Other tests run the examples of these guides.
    let guides = read("docs/guides/your-system.md") + &read("docs/guides/python.md");

    let mut is_code = false;
    for event in Parser::new(&page) {
        match &event {
            Event::Start(Tag::Link { dest_url, .. } | Tag::Image { dest_url, .. }) => {
                assert!(dest_url.starts_with("https://"), "{dest_url}");
            }
            Event::Text(code) if is_code && !code.starts_with("$ pip ") => {
                assert!(guides.contains(&**code), "the guides lack {code}");
            }
            _ => {}
        }
        is_code = matches!(event, Event::Start(Tag::CodeBlock(_)));
    }
}
