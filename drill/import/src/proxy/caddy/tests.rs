//! Tests of edits, names and imports. The import cases are in `../tests/caddy.toml`.

use sim_core::UserError;

use super::Caddyfile;
use crate::SourceFile;
use crate::proxy::edit_cases::{check_edits, validate_edits};

const EDITS: &str = include_str!("edits.toml");

fn parse(text: &str) -> Result<Caddyfile, UserError> {
    Caddyfile::parse(&[SourceFile::new("Caddyfile", text)])
}

#[test]
fn edits_give_the_expected_files() {
    check_edits(EDITS);
}

#[test]
#[ignore = "needs caddy"]
fn proxies_accept_edited_caddyfiles() {
    let command = ["caddy", "adapt", "--adapter", "caddyfile", "--config"];
    validate_edits(EDITS, &command, &["\"warn\""], str::to_owned);
}

#[test]
fn each_proxy_has_a_distinct_name() {
    let text = "&(shared) {\n reverse_proxy a\n}\nhttps://example.com,\n:81 {\n \
                handle_path /api/* {\n  reverse_proxy @old b\n  reverse_proxy c\n }\n \
                route {\n  reverse_proxy * d\n  reverse_proxy e\n }\n invoke /x shared\n \
                handle_errors {\n  reverse_proxy f\n }\n}\n:82 {\n php_fastcgi g\n}\n";
    let caddyfile = parse(text).expect("valid");
    let proxies = caddyfile.proxies();
    let names: Vec<_> = proxies
        .iter()
        .map(|it| (&*it.name, it.is_default))
        .collect();
    let expected = [
        ("example.com-to-a", false),
        ("example.com@old-to-b", false),
        ("example.com-to-c", false),
        ("example.com", true),
        ("example.com~2", false),
        ("example.com/handle_errors", false),
        ("port-82", true),
    ];
    assert_eq!(names, expected);
    assert_eq!(caddyfile.ports(), ["443", "81", "82"]);
}

#[test]
fn imports_that_multiply_are_errors() {
    let doubling = |line: &str| {
        let snippet = |n: usize| {
            format!(
                "(s{n}) {{\n{}\n}}\n",
                line.replace('N', &(n + 1).to_string())
            )
        };
        (0..40).map(snippet).collect::<String>() + "(s40) {\n}\nimport s0 x {\n y\n}\n"
    };
    for text in [
        "(a) {\n import a\n}\nimport a\n".to_owned(),
        doubling("import sN\nimport sN"),
        doubling("import sN {args[:]} {args[:]}"),
        doubling("import sN {\n{block}\n{block}\n}"),
    ] {
        assert!(
            parse(&text).is_err_and(|error| error.message().contains("too large")),
            "{text:.80}"
        );
    }
    assert!(parse(&doubling("import sN {args[0]}{args[0]}")).is_ok());
}
