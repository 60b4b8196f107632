//! `lbsim-drill --patch`: saves the recommended change for the `patch` program.

use std::io;
use std::path::{Component, Path, PathBuf};

use crate::analysis::Change;
use crate::text::cli::WrittenPatch;
use crate::text::diff::patch_file;
use lbsim_report::error::CliError;
use lbsim_runner::files::{check_replaceable, write_atomically};
use sim_core::UserError;

/// Checks that `--patch` has files to refer to, and that it would replace only an earlier patch.
pub fn check_file(path: &Path, has_config: bool) -> Result<(), UserError> {
    if !has_config {
        let help = "pass the configuration file of the proxy after the scenario, or instead of it";
        return Err(UserError::new("--patch needs a configuration file to edit").with_help(help));
    }
    check_replaceable(path, "--- ").map_err(|error| error.context("--patch"))
}

/// Writes the diff of `change` to `file`, or an empty file if there is no diff.
pub fn write<'a>(file: &'a Path, change: Option<&Change>) -> Result<WrittenPatch<'a>, CliError> {
    let Some(files) = change.and_then(|it| it.files.as_ref()) else {
        write_atomically(file, |_| Ok(()))?;
        return Ok(WrittenPatch {
            file,
            is_from_root: false,
        });
    };
    let names = files.changed().map(|(it, _)| Path::new(it.name()));
    let paths = PatchPaths::resolve(Path::new("."), names)
        .map_err(|error| format!("--patch: cannot find the edited files again: {error}"))?;
    let patch = patch_file(files, &paths.paths);
    write_atomically(file, |output| output.write_all(patch.as_bytes()))?;
    // The patch can quote secrets, so only its owner may read it.
    #[cfg(unix)]
    std::fs::set_permissions(file, std::os::unix::fs::PermissionsExt::from_mode(0o600))
        .map_err(|error| format!("--patch: cannot protect {}: {error}", file.display()))?;
    Ok(WrittenPatch {
        file,
        is_from_root: paths.is_from_root,
    })
}

/// The paths of the edited files in a form that `patch` accepts. It refuses symbolic links, absolute
/// paths and `..`.
#[derive(Debug, PartialEq, Eq)]
struct PatchPaths {
    paths: Vec<String>,
    /// Whether the paths start at the root, because a file is outside the current directory.
    is_from_root: bool,
}

impl PatchPaths {
    fn resolve<'a>(current: &Path, names: impl Iterator<Item = &'a Path>) -> io::Result<Self> {
        let current = current.canonicalize()?;
        let files = names.map(|name| current.join(name).canonicalize());
        let files = files.collect::<io::Result<Vec<PathBuf>>>()?;
        let is_from_root = !files.iter().all(|file| file.starts_with(&current));
        let relative = |file: &PathBuf| {
            let below_current = file.strip_prefix(&current).ok().filter(|_| !is_from_root);
            let parts = below_current.unwrap_or(file).components();
            let parts = parts.filter(|part| matches!(part, Component::Normal(_)));
            let parts = parts.map(|part| part.as_os_str().to_string_lossy());
            parts.collect::<Vec<_>>().join("/")
        };
        Ok(Self {
            paths: files.iter().map(relative).collect(),
            is_from_root,
        })
    }
}

#[cfg(all(test, unix))]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn links_are_resolved_and_files_elsewhere_start_at_the_root() {
        let directory = tempfile::tempdir().expect("a directory");
        let top = directory.path().canonicalize().expect("it exists");
        fs::create_dir_all(top.join("nginx/available")).expect("a directory");
        for file in ["nginx/available/app", "other.conf"] {
            fs::write(top.join(file), "").expect("a file");
        }
        std::os::unix::fs::symlink("available/app", top.join("nginx/enabled")).expect("a link");
        let resolve = |names: &[&Path]| {
            PatchPaths::resolve(&top.join("nginx"), names.iter().copied()).expect("they exist")
        };

        let inside = resolve(&[Path::new("enabled"), &top.join("nginx/available/app")]);
        assert_eq!(inside.paths, ["available/app", "available/app"]);
        assert!(!inside.is_from_root);

        let outside = resolve(&[Path::new("enabled"), Path::new("../other.conf")]);
        let from_root = |file| top.join(file).display().to_string()[1..].to_owned();
        assert_eq!(
            outside.paths,
            ["nginx/available/app", "other.conf"].map(from_root)
        );
        assert!(outside.is_from_root);
    }
}
