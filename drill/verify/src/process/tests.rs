//! Tests the end of processes within one owner. The tests of the binary also kill the owner.

use std::fs;
use std::os::unix::fs::PermissionsExt;

use super::*;

/// A timeout that only a defect reaches.
const LONG: Duration = Duration::from_mins(1);

fn run_script(script: &str, timeout: Duration) -> io::Result<Output> {
    run(Command::new("sh").args(["-c", script]), timeout)
}

/// Returns whether the process with this ID ends within ten seconds. A zombie has ended.
fn ends(id: &str) -> bool {
    (0..1_000).any(|_| {
        thread::sleep(Duration::from_millis(10));
        fs::read_link(format!("/proc/{id}/cwd")).is_err()
    })
}

#[test]
fn a_process_returns_its_output() {
    let output = run_script("cat; printf out; printf error >&2; exit 3", LONG).expect("an output");
    assert_eq!(
        (&*output.stdout, &*output.stderr),
        (&b"out"[..], &b"error"[..])
    );
    assert_eq!(output.status.code(), Some(3));
}

#[test]
fn a_timeout_ends_a_process() {
    let error = run_script("sleep 600", Duration::from_millis(20)).expect_err("no output");
    assert_eq!(error.kind(), io::ErrorKind::TimedOut);
}

#[test]
fn descendants_end_if_they_keep_either_the_group_or_the_environment() {
    for wrapper in ["env -i", "setsid"] {
        // `head` returns once the descendant has started.
        let script = format!("{{ {wrapper} /bin/sh -c 'echo $$; exec sleep 600' & }} | head -n 1");
        let output = run_script(&script, LONG).expect("an output");
        let id = String::from_utf8(output.stdout).expect("a number");
        assert!(
            id.trim().parse::<u32>().is_ok() && ends(id.trim()),
            "{wrapper}"
        );
    }
}

#[test]
fn descendants_without_the_group_and_the_environment_end_too() {
    let directory = TempDir::new().expect("a directory");
    let sleep = "env -i /bin/sh -c 'echo $$ > id; exec sleep 600'";
    for script in [
        // A child of a member of the group.
        format!("setsid {sleep} & wait"),
        // An orphan in the group of a process that has the environment.
        format!(
            "setsid sh -c \"({} &); exec sleep 600\" & wait",
            sleep.replace('$', "\\$")
        ),
    ] {
        let mut command = Command::new("sh");
        command.args(["-c", &script]).current_dir(directory.path());
        let process = Process::spawn(&mut command).expect("a process");
        let file = directory.path().join("id");
        let id = (0..1_000).find_map(|_| {
            thread::sleep(Duration::from_millis(10));
            fs::read_to_string(&file)
                .ok()
                .filter(|id| id.ends_with('\n'))
        });
        drop(process);
        assert!(ends(id.expect("an ID").trim()), "{script}");
        fs::remove_file(file).expect("a file");
    }
}

#[test]
fn the_end_of_one_process_does_not_affect_another() {
    let mut other = Process::spawn(Command::new("sleep").arg("600")).expect("a process");
    run_script("true", LONG).expect("an output");
    assert_eq!(other.try_wait().expect("a status"), None);
}

#[test]
fn a_temporary_directory_is_private_and_is_removed() {
    let directory = TempDir::new().expect("a directory");
    let path = directory.path().to_owned();
    let mode = fs::metadata(&path).expect("it exists").permissions().mode();
    assert_eq!(mode & 0o777, 0o700);
    fs::write(path.join("file"), "").expect("a file");
    drop(directory);
    assert!(!path.exists());
}
