//! Tells the harness what compiled it and for what: instruction counts hold for both only. Puts `data/` into the program, and
//! a digest of the engine, whose results are kept only for itself.

use std::env::var;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::{fs, io};

/// Files and folders of `data/` that are in the program, and the endings of the files in them that are not.
const FILES: [&str; 2] = ["samples.toml", "tour.toml"];
/// The web site needs the first one, and the traces that it names: every byte of its program is loaded.
const FOLDERS: [&str; 4] = ["scenarios", "traces", "oracles", "sweeps"];
const LEFT_OUT: [&str; 2] = ["md", "py"];

fn main() -> io::Result<()> {
    let compiler = var("RUSTC").expect("cargo names the compiler");
    let version = Command::new(compiler).arg("--version").output()?.stdout;
    println!(
        "cargo::rustc-env=LBSIM_RUSTC={}",
        String::from_utf8_lossy(&version).trim()
    );
    println!(
        "cargo::rustc-env=LBSIM_TARGET={}",
        var("TARGET").expect("cargo names the target")
    );
    println!("cargo::rerun-if-changed=build.rs");
    let folder = |name| var(name).expect("cargo names the folder");
    let package = folder("CARGO_MANIFEST_DIR");
    // A published package has its own copy. In the repository that is a link, which not every system follows.
    let data = ["data", "../data"].map(|data| Path::new(&package).join(data));
    let data = data
        .iter()
        .find(|data| data.is_dir())
        .expect("the folder data");
    // A published package is known by its version.
    let engine = Path::new(&package).join("../sim-core/src");
    println!("cargo::rerun-if-changed={}", engine.display());
    println!("cargo::rustc-env=LBSIM_ENGINE={:016x}", digest(&engine)?);
    let mut names = FILES.map(str::to_owned).to_vec();
    let is_for_web = folder("CARGO_CFG_TARGET_FAMILY") == "wasm";
    let mut scenarios = String::new();
    for folder in FOLDERS {
        println!("cargo::rerun-if-changed={}", data.join(folder).display());
        for entry in fs::read_dir(data.join(folder))? {
            let path = entry?.path();
            if LEFT_OUT
                .iter()
                .all(|ending| path.extension() != Some(ending.as_ref()))
            {
                let file = path.file_name().expect("a file").to_string_lossy();
                let name = format!("{folder}/{file}");
                if folder == FOLDERS[0] {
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
        Path::new(&folder("OUT_DIR")).join("data.rs"),
        format!("&[{files}]"),
    )
}

/// FNV-1a of all files below a folder; 0 if it is missing.
fn digest(folder: &Path) -> io::Result<u64> {
    let Ok(entries) = fs::read_dir(folder) else {
        return Ok(0);
    };
    let paths = entries
        .map(|entry| Ok(entry?.path()))
        .collect::<io::Result<Vec<PathBuf>>>();
    let mut paths = paths?;
    paths.sort();
    paths.iter().try_fold(0xcbf2_9ce4_8422_2325, |sum, path| {
        let bytes = if path.is_dir() {
            digest(path)?.to_le_bytes().to_vec()
        } else {
            fs::read(path)?
        };
        let add = |sum: u64, byte: &u8| (sum ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3);
        Ok(bytes.iter().fold(sum, add))
    })
}
