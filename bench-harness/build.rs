//! Passes the compiler and the target to the crate, as `LBSIM_RUSTC` and `LBSIM_TARGET`.
//! Instruction counts depend on both.

use std::env::var;
use std::io;
use std::path::Path;
use std::process::Command;

fn main() -> io::Result<()> {
    let compiler = var("RUSTC").expect("cargo names the compiler");
    let version = Command::new(compiler).arg("--version").output()?.stdout;
    let mut description = String::from_utf8_lossy(&version).trim().to_owned();
    // `.ci/run` compiles through Clippy, which turns off the MIR optimizations. A request then takes
    // 3% to 8% more instructions, so such a build counts as one of another compiler.
    let wrapper = var("RUSTC_WORKSPACE_WRAPPER").unwrap_or_default();
    if let Some(name) = Path::new(&wrapper).file_stem() {
        description = format!("{description} through {}", name.display());
    }
    println!("cargo::rustc-env=LBSIM_RUSTC={description}");
    println!("cargo::rerun-if-env-changed=RUSTC_WORKSPACE_WRAPPER");
    println!(
        "cargo::rustc-env=LBSIM_TARGET={}",
        var("TARGET").expect("cargo names the target")
    );
    println!("cargo::rerun-if-changed=build.rs");
    Ok(())
}
