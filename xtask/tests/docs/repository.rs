//! Lists the files of the repository. The tests of `sim-cli` also include this module.

/// The root directory of the repository.
pub const ROOT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/..");

/// The visible directories that `.gitignore` excludes. They hold generated files.
pub const GENERATED: [&str; 3] = ["target", "out", "__pycache__"];

/// The directories of the repository whose names start with a dot.
const TRACKED_DOT_DIRECTORIES: [&str; 3] = [".cargo", ".ci", ".github"];

/// Returns whether a file or directory belongs to an editor or to the operating system, as
/// `.DS_Store` and the swap files of Vim do.
pub fn is_hidden(name: &str) -> bool {
    name.starts_with('.') && !TRACKED_DOT_DIRECTORIES.contains(&name)
}

/// Returns the files and directories of the repository that are neither hidden nor generated. Each
/// path is relative to the root, with a leading slash.
pub fn repository_paths() -> Vec<String> {
    let mut paths = Vec::new();
    let mut directories = vec![String::new()];
    while let Some(directory) = directories.pop() {
        for entry in std::fs::read_dir(format!("{ROOT}{directory}"))
            .unwrap()
            .map(Result::unwrap)
        {
            let name = entry.file_name().into_string().unwrap();
            if !is_hidden(&name) && !GENERATED.contains(&name.as_str()) {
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
