//! Passes the path of the guide that the page embeds to the crate, as `LBSIM_GUIDE`. The path is
//! relative to this package.

fn main() {
    // A published package has its own copy of the guide, `guide.txt`. In the repository, that file is
    // a symbolic link, which Git on Windows checks out as a file that contains only a path.
    let original = "../../docs/guides/your-system.md";
    let is_checkout = std::path::Path::new(original).is_file();
    let path = if is_checkout { original } else { "guide.txt" };
    println!("cargo::rustc-env=LBSIM_GUIDE={path}");
    println!("cargo::rerun-if-changed=build.rs");
}
