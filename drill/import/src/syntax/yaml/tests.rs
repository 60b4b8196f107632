//! Tests the reading and the editing of YAML documents.

use serde::Deserialize;
use sim_core::UserError;

use super::*;
use crate::proxy::EditError;

fn with_document<T>(text: &str, inspect: impl FnOnce(Node<'_>) -> T) -> T {
    let file = SourceFile::new("a.yaml", text);
    read(&file, |documents| inspect(documents[0])).expect("valid YAML")
}

fn edited(
    text: &str,
    edit: impl FnOnce(Node<'_>) -> Result<SourceFile, EditError>,
) -> Result<String, EditError> {
    with_document(text, edit).map(|file| file.text().to_owned())
}

#[test]
fn spans_count_bytes_and_exclude_comments_and_anchors() {
    let text = "\u{feff}# é\né: &x 'é''s' # é\nb: [\"\\\"\", é] # é\nc:\n- 1\n- é # é\nd: |\n  é\n";
    with_document(text, |root| {
        let source = |key| &text[root.get(key).expect("the key").span()];
        let expected = ["'é''s'", "[\"\\\"\", é]", "- 1\n- é", "|\n  é"];
        assert_eq!(["é", "b", "c", "d"].map(source), expected);
        let list = root.get("c").expect("the list");
        assert_eq!((list.key_location().line, list.location().line), (4, 5));
    });
}

#[test]
fn merge_keys_yield_to_written_keys_and_to_earlier_sources() {
    let text = "a: &a {x: 1, y: 1}\nb: &b {y: 2, z: 2}\nc: {<<: [*a, *b], x: 3}";
    let merged = with_document(text, |root| root.get("c").map(|c| c.to_flow_style(&[])));
    assert_eq!(merged.as_deref(), Some("{x: 3, y: 1, z: 2}"));
}

#[test]
fn aliases_cannot_exhaust_the_memory_or_the_stack() {
    let is_accepted = |text: &str| read(&SourceFile::new("a", text), |_| ()).is_ok();
    let chain = |levels: usize, copies: usize| {
        let level = |n| format!("- &a{n} [{}]\n", format!("*a{},", n - 1).repeat(copies));
        "- &a0 x\n".to_owned() + &(1..=levels).map(level).collect::<String>()
    };
    assert!(is_accepted(&chain(5, 9)) && !is_accepted(&chain(9, 9)));
    assert!(is_accepted(&chain(tree::MAX_DEPTH - 1, 1)));
    assert!(!is_accepted(&chain(tree::MAX_DEPTH, 1)));
    assert!(!is_accepted("&a [*a]"));
}

#[derive(Debug, Deserialize)]
struct Spec {
    max_surge: Located<String>,
    #[serde(default)]
    ports: Vec<Located<u16>>,
    paused: Option<Located<bool>>,
}

fn read_spec(text: &str) -> Result<Spec, UserError> {
    read(&SourceFile::new("a.yaml", text), |all| all[0].deserialize())?
}

#[test]
fn deserializing_is_lenient_and_keeps_lines() {
    let text = "paused:\nmaxSurge: 1\nports:\n- '80'\n- 81\nother: [x]";
    let spec: Spec = read_spec(text).expect("a spec");
    assert_eq!((spec.max_surge.as_str(), spec.paused), ("1", None));
    assert_eq!(spec.max_surge.location.to_string(), "a.yaml:2");
    let ports = spec.ports.iter().map(|it| (it.value, it.location.line));
    assert_eq!(ports.collect::<Vec<_>>(), [(80, 4), (81, 5)]);
}

#[test]
fn a_type_error_names_the_line_and_quotes_no_value() {
    let text = "maxSurge: 1\nports:\n- secret";
    let error = read_spec(text).expect_err("an error");
    let expected = "a.yaml:3: `ports`: expected a whole number, 0 or more";
    assert_eq!(error.to_string(), expected);
}

#[test]
fn merging_follows_the_style_of_the_file() {
    for (before, entries, after) in [
        ("a: 1 # é\n", "a: 2", "a: 2 # é\n"),
        ("a: '1s'\n", "a: 2s", "a: '2s'\n"),
        ("a: '25%'\n", "a: 0", "a: 0\n"),
        ("a: \"1\"\n", "a: 1", "a: \"1\"\n"),
        ("a:\nb: 1", "{a: 1, c: 2}", "a: 1\nb: 1\nc: 2"),
        ("a: |\n  x\n\nb: 1\n", "a: y", "a: y\n\nb: 1\n"),
        ("a: |\n  x\n# z\n", "b: y", "a: |\n  x\nb: y\n# z\n"),
        ("a: {} # x\n", "a: {b: 1}", "a: # x\n  b: 1\n"),
        ("a:\n", "{a: {b: 1}, c: 1}", "a:\n  b: 1\nc: 1\n"),
        (
            "a: { b: 1 }\n",
            "a: {c: {d: 1}}",
            "a: { b: 1, c: {d: 1} }\n",
        ),
        ("a:\n- 1\n- 2\nb: 1\n", "a: [3]", "a: [3]\nb: 1\n"),
        (
            "a:\r\n    b: 1 # x\r\n",
            "{a: {c: {d: 1}}, e: 2}",
            "a:\r\n    b: 1 # x\r\n    c:\r\n        d: 1\r\ne: 2\r\n",
        ),
        (
            "a:\n- b: 1\n- b: 2\n",
            "a: [{c: [{d: 1, e: 2}]}]",
            "a:\n- b: 1\n  c:\n  - d: 1\n    e: 2\n- b: 2\n",
        ),
        (
            "lbPolicy: A\n",
            "{lb_policy: B, consecutive_5xx: 1, a_b: 1, 'my_app': 1}",
            "lbPolicy: B\nconsecutive5xx: 1\naB: 1\nmy_app: 1\n",
        ),
        (
            "{\n  \"a\": {\n    \"b\": 1\n  }\n}",
            "a: {c: {d: 1s, e: true}}",
            "{\n  \"a\": {\n    \"b\": 1,\n    \"c\": {\n      \"d\": \"1s\",\n      \
             \"e\": true\n    }\n  }\n}",
        ),
        ("{\"a\": 1}", "b: [x]", "{\"a\": 1, \"b\": [\"x\"]}"),
        (
            "a: &a {x: 1}\nb:\n  <<: *a\n",
            "b: {x: 2}",
            "a: &a {x: 1}\nb:\n  <<: *a\n  x: 2\n",
        ),
        ("a: &a\n  x: 1\n", "a: {y: 2}", "a: &a\n  x: 1\n  y: 2\n"),
    ] {
        let merged = edited(before, |root| merge(root, entries));
        assert_eq!(merged.as_deref(), Ok(after));
        let again = edited(after, |root| merge(root, entries));
        assert_eq!(again.as_deref(), Ok(after));
    }
}

#[test]
fn shared_nodes_are_not_edited() {
    let text = "a: &a {x: {y: 1}}\nb: *a\nc: {<<: *a}\n";
    for entries in ["a: {x: {y: 2}}", "b: {z: 1}", "c: {x: {y: 2}}", "a: 1"] {
        assert!(edited(text, |it| merge(it, entries)).is_err(), "{entries}");
    }
    for path in ["a", "a.x", "b.x", "c.x"] {
        assert!(edited(text, |it| remove(it, path)).is_err(), "{path}");
    }
    assert!(edited(text, |root| merge(root, "b: {x: {y: 1}}")).is_ok());
}

#[test]
fn removing_keeps_the_neighbors() {
    for (before, path, after) in [
        ("a:\n  x.io/y: 1 # x\n  z: 2\n", "a.x.io/y", "a:\n  z: 2\n"),
        ("a:\n  b:\n  - 1\nc: 1\n", "a.b", "a: {}\nc: 1\n"),
        ("a: {b: 1, c: 2}", "a.b", "a: {c: 2}"),
        ("{\n \"b\": 1,\n \"c\": 2\n}", "c", "{\n \"b\": 1\n}"),
        ("a: 1\n", "b", "a: 1\n"),
    ] {
        assert_eq!(edited(before, |it| remove(it, path)).as_deref(), Ok(after));
    }
    let in_item = edited("- a: 1\n  b: 2\n", |root| {
        remove(root.items("").next().expect("an item"), "a")
    });
    assert_eq!(in_item.as_deref(), Ok("- b: 2\n"));
}

#[test]
fn lists_are_replaced_extended_and_shortened() {
    let text = "a:\n  - b: 1\n  - c # x\n";
    let replaced = edited("a:\n  - b: 1\n", |root| replace(root, "a: [{d: 1}]"));
    assert_eq!(replaced.as_deref(), Ok("a:\n  - d: 1\n"));
    let extended = edited(text, |it| append_item(it.get("a").expect("a"), "{d: 1}"));
    assert_eq!(extended, Ok(format!("{text}  - d: 1\n")));
    let shortened = edited(text, |root| {
        let first = root.items("a").next().expect("an item");
        remove_item(root.get("a").expect("a"), first)
    });
    assert_eq!(shortened.as_deref(), Ok("a:\n  - c # x\n"));
}

#[test]
fn a_document_is_appended_to_yaml_only() {
    let append = |text| edited(text, |root| append_document(root.file(), "b: {c: 1}"));
    assert_eq!(append("a: 1").as_deref(), Ok("a: 1\n---\nb:\n  c: 1\n"));
    assert_eq!(append("{\"a\": 1}"), Err(EditError::NoPlace));
}
