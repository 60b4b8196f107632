//! Checks the supported API of `sim-core`, which consists of the items that rustdoc shows.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use regex::Regex;

/// Names that have no link although they are not hidden. Rustdoc documents no dependency here, so it cannot link their types.
const UNLINKED_NAMES: [&str; 8] = [
    "Entity",
    "IntoScheduleConfigs",
    "Item",
    "Pcg64Mcg",
    "Result",
    "ScheduleSystem",
    "Self",
    "World",
];

/// The first heading of a page below which the members belong to traits or to other types.
const END_OF_OWN_MEMBERS: &str =
    r#"<h2 id="(deref-methods|trait-implementations|synthetic-impl|foreign-impls|implementors)"#;

/// A documented item, such as a struct.
struct Item {
    /// The path within the crate, such as `policy::prelude::Policy`.
    path: String,
    /// The declaration, in HTML.
    declaration: String,
    /// The name and the HTML signature of each field, variant, constant and method.
    members: Vec<(String, String)>,
}

fn compile(pattern: &str) -> Regex {
    Regex::new(pattern).expect("a regular expression")
}

/// Runs rustdoc, and returns the directory of its pages.
fn build_documentation() -> PathBuf {
    // With the profile and the features of Clippy's run, the dependencies are already checked.
    let output = Command::new(env!("CARGO"))
        .args([
            "doc",
            "--release",
            "--locked",
            "--no-deps",
            "--all-features",
        ])
        .args(["--package=sim-core", "--package=lbsim-features"])
        .env("RUSTDOCFLAGS", "-Dwarnings")
        .output()
        .expect("Cargo starts");
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{errors}");

    Path::new(env!("CARGO_TARGET_TMPDIR")).join("../doc/sim_core")
}

/// Reads the pages that the list of all items in `directory` links to.
fn read_items(directory: &Path) -> Vec<Item> {
    let read = |name: &str| fs::read_to_string(directory.join(name)).expect(name);
    let link = compile(r#"<li><a href="([^"]+\.html)">([^<]+)</a>"#);
    let end_of_own_members = compile(END_OF_OWN_MEMBERS);
    let declaration = compile(r#"(?s)<pre class="rust item-decl">(.*?)</pre>"#);
    let member = compile(
        r#"(?s)id="(?:structfield|variant|associatedconstant|method|tymethod)\.([[:word:]]+(?:\.field\.[[:word:]]+)?)".*?(?:code-header"|<code)>(.*?)</(?:h3|h4|code)>"#,
    );

    let mut items = Vec::new();
    for (_, [file, path]) in link.captures_iter(&read("all.html")).map(|it| it.extract()) {
        let page = read(file);
        let own_part = end_of_own_members.split(&page).next().expect("a page");

        let mut members = Vec::new();
        for (_, [name, signature]) in member.captures_iter(own_part).map(|it| it.extract()) {
            members.push((name.replace(".field", ""), signature.to_owned()));
        }
        items.push(Item {
            path: path.to_owned(),
            declaration: declaration.captures(own_part).expect(file)[1].to_owned(),
            members,
        });
    }

    items.sort_by(|a, b| a.path.cmp(&b.path));
    items
}

/// Formats the items as in `sim-core/api.txt`.
fn format_list(items: &[Item]) -> String {
    let mut lines = Vec::new();
    for item in items {
        let mut words = vec![item.path.as_str()];
        if item.declaration.contains("#[non_exhaustive]") {
            words.push("(non_exhaustive)");
        }
        for (name, _) in &item.members {
            // The reference already lists the metrics, and a test keeps it up to date.
            let is_metric = item.path == "MetricId" && name.starts_with(char::is_uppercase);
            if !is_metric {
                words.push(name);
            }
        }
        lines.push(words.join(" "));
    }
    lines.join("\n") + "\n"
}

/// Returns the types in the signatures of `item` that have no link, which means that rustdoc hides them.
fn find_hidden_types(item: &Item) -> Vec<String> {
    let links_comments_and_tags =
        compile(r"(?s)<a [^>]*>.*?</a>|<summary.*?</summary>|// [^\n]*|<[^>]*>");
    let type_name = compile("[A-Z][a-z][A-Za-z0-9]*");

    let mut signatures = vec![&item.declaration];
    signatures.extend(item.members.iter().map(|(_, signature)| signature));

    let mut hidden_types = Vec::new();
    for signature in signatures {
        let unlinked_text = links_comments_and_tags.replace_all(signature, " ");
        for name in type_name.find_iter(&unlinked_text).map(|it| it.as_str()) {
            let is_own_name = item.path.rsplit("::").next() == Some(name)
                || item.members.iter().any(|(member, _)| member == name);
            if !is_own_name && !UNLINKED_NAMES.contains(&name) {
                hidden_types.push(format!("{} names the hidden type {name}", item.path));
            }
        }
    }
    hidden_types
}

#[test]
#[ignore = "slow"]
fn the_documented_items_are_those_listed_and_name_no_hidden_type() {
    let items = read_items(&build_documentation());

    let hidden_types: Vec<String> = items.iter().flat_map(find_hidden_types).collect();
    assert!(hidden_types.is_empty(), "{}", hidden_types.join("\n"));

    let documented = format_list(&items);
    let copy = Path::new(env!("CARGO_TARGET_TMPDIR")).join("api.txt");
    fs::write(&copy, &documented).expect("a writable directory");
    assert!(
        documented == include_str!("../../sim-core/api.txt"),
        "The supported API has changed. If users need the change, copy {} to sim-core/api.txt.",
        copy.display()
    );
}
