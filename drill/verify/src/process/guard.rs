//! A shell process that cleans up when this process asks for it or dies. See `guard.sh`.

use std::ffi::OsStr;
use std::io::Write;
use std::process::{Child, Command, Stdio};

/// A running `guard.sh`. Dropping it starts the cleanup and waits for its end.
pub struct Guard(Child);

impl Guard {
    /// Starts a guard with one of the variables that `guard.sh` describes. Returns `None` on a
    /// system without a shell, such as Windows.
    pub fn start(variable: &str, value: &OsStr) -> Option<Self> {
        if !cfg!(unix) {
            return None;
        }
        let mut command = Command::new("/bin/sh");
        // The command line does not name lbsim, so that `pkill -9 -f lbsim` spares the guard.
        command
            .args(["-c", r#"eval "$GUARD_SCRIPT""#])
            .env("GUARD_SCRIPT", include_str!("guard.sh"))
            .env_remove("GUARDED_DIRECTORY")
            .env(variable, value)
            .current_dir("/")
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(Stdio::null());
        use_new_process_group(&mut command);
        command.spawn().ok().map(Self)
    }

    /// Sends a line to the guard. It is lost if the guard was killed.
    pub fn send(&mut self, line: &str) {
        if let Some(pipe) = &mut self.0.stdin {
            let _ = pipe.write_all(format!("{line}\n").as_bytes());
        }
    }
}

impl Drop for Guard {
    fn drop(&mut self) {
        self.send("");
        let _ = self.0.wait();
    }
}

/// Makes the process of `command` the leader of a new process group.
#[cfg(unix)]
pub fn use_new_process_group(command: &mut Command) {
    std::os::unix::process::CommandExt::process_group(command, 0);
}

/// Does nothing, because only Unix has process groups.
#[cfg(not(unix))]
pub fn use_new_process_group(_: &mut Command) {}
