//! Reads the files that a proxy configuration includes from disk.

use std::fs;
use std::path::{Path, PathBuf};

use lbsim_import::proxy::{GLOB_OPTIONS, Include, IncludeLoader};

/// The directories in which packages install the configuration of a proxy.
const SYSTEM_DIRECTORIES: [&str; 6] = [
    "/etc",
    "/private/etc",
    "/usr/local/etc",
    "/usr/local/nginx",
    "/usr/local/openresty",
    "/opt/homebrew/etc",
];
/// Maximum number of directory entries that one pattern may match.
const MAX_MATCHES: usize = 10_000;

/// Supplies included files from the file system.
///
/// Only a configuration that is installed on this machine can include the machine's files. One in
/// a checkout describes another machine, so its absolute paths resolve within the checkout.
pub struct Disk {
    /// The canonical paths of the files that are not supplied.
    excluded: Vec<PathBuf>,
}

impl Disk {
    /// Creates a loader that supplies every file except `excluded`.
    pub fn excluding<'p>(excluded: impl IntoIterator<Item = &'p PathBuf>) -> Self {
        let canonical = excluded.into_iter().flat_map(|path| path.canonicalize());
        Self {
            excluded: canonical.collect(),
        }
    }
}

fn is_installed(path: &Path) -> bool {
    let is_system_path = |path: PathBuf| SYSTEM_DIRECTORIES.iter().any(|it| path.starts_with(it));
    path.canonicalize().is_ok_and(is_system_path)
}

impl IncludeLoader for Disk {
    fn find(&self, include: &Include) -> Vec<String> {
        let main_file = Path::new(&include.main_file);
        // A configuration from a pipe has no directory.
        if !main_file.is_file() || main_file.starts_with("/dev") {
            return Vec::new();
        }
        let may_read_system = is_installed(main_file);
        let absolute = include.absolute_pattern().filter(|_| may_read_system);
        let mut matches = absolute
            .into_iter()
            .chain(include.local_patterns())
            .map(|pattern| {
                let paths = glob::glob_with(&pattern, GLOB_OPTIONS)
                    .into_iter()
                    .flatten();
                paths
                    .take(MAX_MATCHES)
                    .flatten()
                    // A symbolic link in a checkout can point to the installed configuration.
                    .filter(|path| path.is_file() && (may_read_system || !is_installed(path)))
                    .map(|path| path.display().to_string())
                    .collect::<Vec<_>>()
            });
        matches.find(|paths| !paths.is_empty()).unwrap_or_default()
    }

    fn read(&self, path: &str, max_bytes: u64) -> Option<Vec<u8>> {
        let path = fs::canonicalize(path).ok()?;
        let is_wanted = !self.excluded.contains(&path) && path.metadata().ok()?.len() <= max_bytes;
        is_wanted.then(|| fs::read(path).ok())?
    }
}

#[cfg(all(test, unix))]
mod tests {
    use super::*;

    #[test]
    fn a_checkout_never_includes_the_files_of_this_machine() {
        let checkout = tempfile::tempdir().expect("a directory");
        let path = |name: &str| checkout.path().join(name).display().to_string();
        fs::create_dir(path("conf.d")).expect("a directory");
        for name in ["nginx.conf", "conf.d/site.conf"] {
            fs::write(path(name), "gzip on;").expect("a file");
        }
        std::os::unix::fs::symlink("/etc/passwd", path("conf.d/link.conf")).expect("a link");
        let disk = Disk::excluding(&[path("nginx.conf").into()]);
        let find = |main_file: &str, pattern: &str| {
            disk.find(&Include {
                location: lbsim_import::Location::default(),
                pattern: pattern.to_owned(),
                main_file: main_file.to_owned(),
                directories: vec![path("")],
            })
        };
        let (main_file, site) = (path("nginx.conf"), path("conf.d/site.conf"));
        assert_eq!(find(&main_file, "/etc/nginx/conf.d/*.conf"), [&*site]);
        assert!(find(&main_file, "/etc/passwd").is_empty());
        assert!(find("standard input", "conf.d/*.conf").is_empty());
        assert_eq!(find("/etc/group", "/etc/passwd"), ["/etc/passwd"]);
        assert!(disk.read(&site, 8).is_some());
        assert!(disk.read(&site, 7).is_none());
        assert!(disk.read(&main_file, 8).is_none());
    }
}
