//! Passes the compiler and the target to the crate, as `LBSIM_RUSTC` and `LBSIM_TARGET`.
//! Instruction counts depend on both.

use std::env::var;
use std::io;
use std::process::Command;

fn main() -> io::Result<()> {
    let compiler = var("RUSTC").expect("cargo names the compiler");
    let version = Command::new(compiler).arg("--version").output()?.stdout;
    let description = String::from_utf8_lossy(&version).trim().to_owned();
    println!("cargo::rustc-env=LBSIM_RUSTC={description}");
    println!(
        "cargo::rustc-env=LBSIM_TARGET={}",
        var("TARGET").expect("cargo names the target")
    );
    println!("cargo::rerun-if-changed=build.rs");
    Ok(())
}
