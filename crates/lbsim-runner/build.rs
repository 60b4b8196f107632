//! Embeds `data/` in the binary and passes build information to the crate.
//!
//! `LBSIM_ENGINE` is a digest of the source of the engine, so that results of different engines are
//! never mixed.

use std::env::var;
use std::path::{Path, PathBuf};
use std::{fs, io};

/// The source code that determines the result of a run, relative to this package.
const ENGINE_SOURCES: [&str; 3] = [
    "../../sim-core/src",
    "../lbsim-adaptive/src/selector",
    "../lbsim-trace/src",
];
/// The names of the files and directories in them that only tests use, without an extension.
const TEST_NAMES: [&str; 2] = ["tests", "reference_engine"];
/// Files in `data/` that are embedded.
const FILES: [&str; 3] = ["fleet.toml", "samples.toml", "tour.toml"];
/// Directories in `data/` whose files are embedded. To keep the download small, the WebAssembly
/// build embeds only the scenarios and the files that they name, so `scenarios` must come first.
const DIRECTORIES: [&str; 4] = ["scenarios", "traces", "oracles", "sweeps"];
/// Extensions of the files in those directories that are not embedded.
const SKIPPED_EXTENSIONS: [&str; 2] = ["md", "py"];

fn main() -> io::Result<()> {
    println!("cargo::rerun-if-changed=build.rs");
    let cargo_var = |name| var(name).expect("cargo names the folder");
    let package = cargo_var("CARGO_MANIFEST_DIR");
    // A published package has its own copy of `data`. In the repository, `data` is a symbolic link,
    // which not every platform follows.
    let data = ["data", "../../data"].map(|data| Path::new(&package).join(data));
    let data = data
        .iter()
        .find(|data| data.is_dir())
        .expect("the folder data");
    // In a published package these directories are missing, and the version identifies the engine.
    let mut engine = 0;
    for directory in ENGINE_SOURCES.map(|directory| Path::new(&package).join(directory)) {
        println!("cargo::rerun-if-changed={}", directory.display());
        engine ^= digest(&directory)?;
    }
    println!("cargo::rustc-env=LBSIM_ENGINE={engine:016x}");
    let mut names = FILES.map(str::to_owned).to_vec();
    let is_for_web = cargo_var("CARGO_CFG_TARGET_FAMILY") == "wasm";
    let mut scenarios = String::new();
    for directory in DIRECTORIES {
        println!("cargo::rerun-if-changed={}", data.join(directory).display());
        for entry in fs::read_dir(data.join(directory))? {
            let path = entry?.path();
            if SKIPPED_EXTENSIONS
                .iter()
                .all(|extension| path.extension() != Some(extension.as_ref()))
            {
                let file = path.file_name().expect("a file").to_string_lossy();
                let name = format!("{directory}/{file}");
                if directory == DIRECTORIES[0] {
                    scenarios += &fs::read_to_string(&path)?;
                } else if is_for_web && !scenarios.contains(&format!("\"../{name}\"")) {
                    continue;
                }
                names.push(name);
            }
        }
    }
    names.sort();
    let file = |name: &String| {
        format!(
            "({name:?}, include_bytes!({:?})),\n",
            data.join(name).display().to_string()
        )
    };
    let files: String = names.iter().map(file).collect();
    fs::write(
        Path::new(&cargo_var("OUT_DIR")).join("data.rs"),
        format!("&[{files}]"),
    )
}

/// Returns the FNV-1a hash of the production code below a directory, or 0 if the directory is missing.
fn digest(directory: &Path) -> io::Result<u64> {
    let Ok(entries) = fs::read_dir(directory) else {
        return Ok(0);
    };
    let paths = entries
        .map(|entry| Ok(entry?.path()))
        .collect::<io::Result<Vec<PathBuf>>>();
    let mut paths = paths?;
    paths.retain(|path| {
        TEST_NAMES
            .iter()
            .all(|name| path.file_stem() != Some(name.as_ref()))
    });
    paths.sort();
    paths.iter().try_fold(0xcbf2_9ce4_8422_2325, |sum, path| {
        let bytes = if path.is_dir() {
            digest(path)?.to_le_bytes().to_vec()
        } else {
            production_code(&fs::read_to_string(path)?).into_bytes()
        };
        let add = |sum: u64, byte: &u8| (sum ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3);
        Ok(bytes.iter().fold(sum, add))
    })
}

/// Returns a source file without its comment lines and its inline tests.
fn production_code(source: &str) -> String {
    let lines = source.lines().take_while(|line| *line != "mod tests {");
    lines
        .filter(|line| !line.trim_start().starts_with("//"))
        .collect()
}
