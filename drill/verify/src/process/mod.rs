//! Child processes and temporary directories that do not outlive lbsim.
//!
//! Destructors do not run after SIGKILL or SIGHUP. On Unix, each [`Process`] and each [`TempDir`]
//! therefore has a guard: a shell that waits on a pipe from lbsim, and cleans up when the pipe
//! closes. Unlike Linux's parent-death signal, this needs no `unsafe` code, works on macOS, reaches
//! grandchildren and can remove files. Without a shell, as on Windows, only destructors clean up.

mod guard;

use std::fs::File;
use std::io::{self, Read, Seek};
use std::path::Path;
use std::process::{Child, Command, ExitStatus, Output, Stdio};
use std::thread;
use std::time::Duration;

use guard::{Guard, use_new_process_group};

/// How often [`run`] checks whether the process has exited.
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// A child process. It is killed with its descendants when this value is dropped or lbsim dies.
pub struct Process {
    child: Child,
    guard: Option<Guard>,
}

impl Process {
    /// Starts `command` in a new process group. It cannot read from the terminal, and does not
    /// receive Ctrl-C.
    pub fn spawn(command: &mut Command) -> io::Result<Self> {
        let id = getrandom::u64().map_err(|error| io::Error::other(error.to_string()))?;
        let marker = format!("LBSIM_GUARD_{id:016X}");
        let mut guard = Guard::start("GUARDED_MARKER", marker.as_ref());
        if guard.is_some() {
            use_new_process_group(command.env(marker, "1"));
        }
        let child = command.spawn()?;
        if let Some(guard) = &mut guard {
            guard.send(&child.id().to_string());
        }
        Ok(Self { child, guard })
    }

    /// Returns the exit status, or `None` while the process runs. Once it has exited, its
    /// descendants are killed.
    pub fn try_wait(&mut self) -> io::Result<Option<ExitStatus>> {
        let status = self.child.try_wait()?;
        if status.is_some() {
            // The system can now give the ID of the group to another process.
            self.guard = None;
        }
        Ok(status)
    }

    /// Kills the process and its descendants, and waits for its end.
    pub fn kill(&mut self) {
        self.guard = None;
        let _ = self.child.kill().and_then(|()| self.child.wait());
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.kill();
    }
}

/// Runs `command` to its end without input, and returns its output.
///
/// # Errors
///
/// After `timeout`, the process is killed and the kind is `TimedOut`. Any other error means that it
/// could not be started or its output not read.
#[expect(clippy::disallowed_types, reason = "a timeout needs the wall clock")]
pub fn run(command: &mut Command, timeout: Duration) -> io::Result<Output> {
    // These files have no name. Unlike pipes, they never block the process or its reader.
    let unnamed_file = || tempfile::tempfile().map_err(io::Error::other);
    let (stdout, stderr) = (unnamed_file()?, unnamed_file()?);
    command
        .stdin(Stdio::null())
        .stdout(stdout.try_clone()?)
        .stderr(stderr.try_clone()?);
    let (mut process, start) = (Process::spawn(command)?, std::time::Instant::now());
    loop {
        if let Some(status) = process.try_wait()? {
            return Ok(Output {
                status,
                stdout: read_from_start(stdout)?,
                stderr: read_from_start(stderr)?,
            });
        }
        if start.elapsed() >= timeout {
            return Err(io::ErrorKind::TimedOut.into());
        }
        thread::sleep(POLL_INTERVAL);
    }
}

fn read_from_start(mut file: File) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    file.rewind()?;
    file.read_to_end(&mut bytes)?;
    Ok(bytes)
}

/// A temporary directory that only this user can access. It is removed when this value is dropped
/// or lbsim dies.
pub struct TempDir {
    directory: tempfile::TempDir,
    _guard: Option<Guard>,
}

impl TempDir {
    /// Creates a directory in the system's directory for temporary files.
    pub fn new() -> io::Result<Self> {
        let mut builder = tempfile::Builder::new();
        #[cfg(unix)]
        builder.permissions(std::os::unix::fs::PermissionsExt::from_mode(0o700));
        let directory = builder.prefix("lbsim-").tempdir()?;
        Ok(Self {
            _guard: Guard::start("GUARDED_DIRECTORY", directory.path().as_os_str()),
            directory,
        })
    }

    /// Returns the absolute path of the directory.
    pub fn path(&self) -> &Path {
        self.directory.path()
    }
}

#[cfg(test)]
#[cfg(target_os = "linux")]
mod tests;
