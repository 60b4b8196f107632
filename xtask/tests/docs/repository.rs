//! Lists the files of the repository. The tests of `sim-cli` also include this module.

/// The root directory of the repository.
pub const ROOT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/..");

/// The entries of the root directory that belong to the repository.
const ROOT_ENTRIES: &str = ".cargo .ci .gitattributes .github .gitignore ARCHITECTURE.md CHANGELOG.md CITATION.cff \
    CONTRIBUTING.md Cargo.lock Cargo.toml LICENSE-APACHE LICENSE-MIT README.md SECURITY.md bench-harness clippy.toml \
    crates data deny.toml docs notebooks ruff.toml sim-cli sim-core validation xtask";

/// The visible directories that `.gitignore` excludes. They hold generated files.
pub const GENERATED: [&str; 3] = ["target", "out", "__pycache__"];

/// The directories of the repository whose names start with a dot.
const TRACKED_DOT_DIRECTORIES: [&str; 3] = [".cargo", ".ci", ".github"];

/// Returns whether a file or directory belongs to an editor or to the operating system, as
/// `.DS_Store` and the swap files of Vim do.
pub fn is_hidden(name: &str) -> bool {
    name.starts_with('.') && !TRACKED_DOT_DIRECTORIES.contains(&name)
}

/// Returns whether an entry of the root directory belongs to the repository. Other entries are a user's
/// own, such as a scenario or a virtual environment.
pub fn is_root_entry(name: &str) -> bool {
    ROOT_ENTRIES.split(' ').any(|entry| entry == name)
}

/// Returns the files and directories of the repository that are neither hidden nor generated. Each
/// path is relative to the root, with a leading slash.
pub fn repository_paths() -> Vec<String> {
    list_paths(ROOT)
}

/// Like [`repository_paths`], for a copy of the repository in the directory `root`.
pub fn list_paths(root: &str) -> Vec<String> {
    let mut paths = Vec::new();
    let mut directories = vec![String::new()];
    while let Some(directory) = directories.pop() {
        for entry in std::fs::read_dir(format!("{root}{directory}"))
            .unwrap()
            .map(Result::unwrap)
        {
            let name = entry.file_name().into_string().unwrap();
            let is_foreign = directory.is_empty() && !is_root_entry(&name);
            if !is_foreign && !is_hidden(&name) && !GENERATED.contains(&name.as_str()) {
                let path = format!("{directory}/{name}");
                // This does not follow symbolic links.
                if entry.file_type().unwrap().is_dir() {
                    directories.push(path.clone());
                }
                paths.push(path);
            }
        }
    }
    paths
}
