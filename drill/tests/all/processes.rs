//! Checks that no process and no temporary directory outlives lbsim, however it ends.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, Stdio};
use std::thread::sleep;
use std::time::Duration;

use crate::sandbox::{SILENT, Sandbox, assert_contains, files, run, send_signal};

/// A wrapper script that never ends. It records its own ID and those of two descendants, of which
/// one leaves the process group. All ignore the usual signals.
const WRAPPER: &str = r#"#!/bin/sh
[ "$1" = -v ] && { echo 2.6.12; exit; }
trap '' HUP INT QUIT TERM
sleep 600 & first=$!
setsid sleep 600 &
echo $$ $first $! > "$IDS.$$" && mv "$IDS.$$" "$IDS"
wait
"#;
const SCENARIO: &str = "name = 'app'
    duration = '5s'
    policy = 'haproxy'
    servers = [{ count = 1, concurrency = 4, service_time.constant.mean = '20ms' }]
    workload.arrivals.poisson.rate = '5/s'
    slo.success_rate = '>= 0'";
const VERIFY: &str = "verify app.toml haproxy.cfg --test baseline --proxy-bin bin/haproxy";

/// Waits for `condition`, and panics after a minute.
fn wait_until(what: &str, mut condition: impl FnMut() -> bool) {
    for _ in 0..6_000 {
        if condition() {
            return;
        }
        sleep(Duration::from_millis(10));
    }
    panic!("timed out waiting until {what}");
}

impl Sandbox {
    /// Writes an executable script to `bin/`, where [`Self::isolated_command`] finds it.
    fn install(&self, program: &str, script: &str) {
        std::fs::create_dir_all(self.path("bin")).expect("created");
        // A file that this process writes cannot be run while another test's child still holds it.
        let mut write = Command::new("sh");
        write.args(["-c", r#"printf %s "$1" > "$0" && chmod +x "$0""#]);
        assert_eq!(
            run(write.arg(self.path("bin").join(program)).arg(script)),
            SILENT
        );
    }

    /// Builds an `lbsim` command that prefers the programs in `bin/`, and keeps its temporary files
    /// in `tmp/`.
    fn isolated_command(&self, arguments: &str) -> Command {
        std::fs::create_dir_all(self.path("tmp")).expect("created");
        let path = std::env::var("PATH").expect("a path");
        let mut command = self.command(arguments);
        command.env("PATH", format!("{}:{path}", self.path("bin").display()));
        command.env("TMPDIR", self.path("tmp"));
        command
    }
}

fn sandbox(script: &str) -> Sandbox {
    let config = "backend app\n  mode http\n  server a 192.0.2.1:80\n";
    let sandbox = Sandbox::with_files(&[("app.toml", SCENARIO), ("haproxy.cfg", config)]);
    sandbox.install("haproxy", script);
    sandbox
}

/// Starts `lbsim-drill verify` in its own process group, and waits until it has started [`WRAPPER`].
fn start(sandbox: &Sandbox) -> Child {
    let mut command = sandbox.isolated_command(VERIFY);
    command.env("IDS", sandbox.path("ids")).process_group(0);
    let lbsim = command.stderr(Stdio::null()).spawn().expect("started");
    wait_until("the wrapper runs", || sandbox.path("ids").exists());
    lbsim
}

fn assert_nothing_is_left(sandbox: &Sandbox) {
    for id in sandbox.read("ids").split_whitespace() {
        let has_ended = || fs::read_link(format!("/proc/{id}/cwd")).is_err();
        wait_until("the wrapper and its descendants end", has_ended);
    }
    wait_until("the files are gone", || {
        files(&sandbox.path("tmp")).is_empty()
    });
}

#[test]
fn every_signal_ends_a_proxy_and_its_descendants() {
    for (signal, sign) in [("HUP", "-"), ("TERM", ""), ("KILL", ""), ("KILL", "-")] {
        let sandbox = sandbox(WRAPPER);
        let mut lbsim = start(&sandbox);
        send_signal(signal, &format!("{sign}{}", lbsim.id()));
        // A test that runs under `nohup` ignores SIGHUP, and so does lbsim.
        if signal == "HUP" {
            let _ = lbsim.kill();
        }
        assert!(!lbsim.wait().expect("ended").success());
        assert_nothing_is_left(&sandbox);
    }
}

#[test]
fn the_files_of_verify_are_private_and_do_not_survive_sigkill() {
    let sandbox = sandbox(WRAPPER);
    let mut lbsim = start(&sandbox);
    let (mut path, mut modes) = (sandbox.path("tmp"), Vec::new());
    while let Some(first) = files(&path).into_iter().next() {
        modes.push(
            fs::metadata(&first)
                .expect("it exists")
                .permissions()
                .mode()
                & 0o777,
        );
        path = first;
    }
    send_signal("KILL", &format!("-{}", lbsim.id()));
    lbsim.wait().expect("ended");
    assert_nothing_is_left(&sandbox);
    assert_eq!(modes, [0o700, 0o700, 0o600]);
}

#[test]
fn a_killed_proxy_gives_no_result() {
    let sandbox = sandbox("#!/bin/sh\n[ \"$1\" = -v ] || kill -s KILL $$\n");
    let (code, output, errors) = run(&mut sandbox.isolated_command(VERIFY));
    assert_eq!((code, &*output), (75, ""), "{errors}");
    assert_contains(&errors, &["the measurement is void", "HAProxy exited"]);
}
