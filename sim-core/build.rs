//! Sets `cfg(unoptimized)` in a build without optimization, such as that of `cargo test-engine`.
//! The unit tests that simulate many requests are ignored in such a build.

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    println!("cargo::rustc-check-cfg=cfg(unoptimized)");
    if std::env::var("OPT_LEVEL").is_ok_and(|level| level == "0") {
        println!("cargo::rustc-cfg=unoptimized");
    }
}
