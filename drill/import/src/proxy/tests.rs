//! Tests that configurations are imported as the expected scenarios.

use std::collections::BTreeMap;
use std::fs;
use std::sync::LazyLock;

use lbsim_runner::study::Study;
use proptest::prelude::*;
use sim_core::UserError;
use sim_core::settings::tables::built_in;

mod sensitivity;
mod simulated;
mod yaml_edits;

use super::directives::DirectiveTable;
use super::*;
use crate::settings::take;
use crate::tests::{assert_import, transcript};
use crate::{Input, Inputs};

/// The tables of test cases of all formats.
const CASE_FILES: [&str; 6] = [
    include_str!("tests/haproxy.toml"),
    include_str!("tests/nginx.toml"),
    include_str!("tests/envoy.toml"),
    include_str!("tests/caddy.toml"),
    include_str!("tests/traefik.toml"),
    include_str!("tests/kubernetes.toml"),
];

/// The text of each configuration in `cases` and of its expected scenario, by file name. The
/// scenarios repeat the values that the import assumes.
static CASES: LazyLock<BTreeMap<String, [String; 2]>> = LazyLock::new(|| {
    let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/src/proxy/cases");
    let paths = fs::read_dir(folder)
        .expect("a folder")
        .map(|entry| entry.expect("a file").path());
    let case = |path: std::path::PathBuf| {
        let name = path.file_name()?.to_str()?.to_owned();
        let texts = [&path, &path.with_extension("toml")]
            .map(|path| fs::read_to_string(path).expect("a text"));
        (path.extension()? != "toml").then_some((name, texts))
    };
    paths.filter_map(case).collect()
});

fn scenario(text: &str) -> Study {
    Study::parse(text, &[], &|_| Err(String::new()))
        .unwrap_or_else(|errors| panic!("{text}\n{errors:#?}"))
}

#[test]
fn configurations_become_scenarios() {
    for [file, expected] in CASES.values() {
        let upstreams = read(file).expect("a configuration").expect("valid");
        let imported = import_upstream(&upstreams, None)
            .expect("a fleet")
            .settings
            .to_string();
        assert_eq!(scenario(&imported), scenario(expected), "{imported}");
    }
}

/// Parses one file and returns its upstreams, or `None` if it is not a configuration.
pub fn read(text: &str) -> Option<Result<Vec<Upstream>, UserError>> {
    let parsed = ConfigFiles::parse_one("config", text)?;
    Some(parsed.map(|config| config.upstreams().to_vec()))
}

/// Returns the files of a test case: its `text`, or its `files` as pairs of a name and a text. A
/// text can be the name of a file in `cases`.
fn case_files(case: &mut toml::Table) -> Vec<(String, String)> {
    let mut files: Vec<(String, String)> = match (take(case, "text"), take(case, "files")) {
        (Some(text), None) => vec![("config".to_owned(), text.try_into().expect("a text"))],
        (None, Some(files)) => files.try_into().expect("pairs of a name and a text"),
        _ => panic!("a case has either `text` or `files`"),
    };
    for (_, text) in &mut files {
        if let Some([file, _]) = CASES.get(text) {
            text.clone_from(file);
        }
    }
    files
}

/// Parses the [`case_files`] of a test case.
fn parse_case(case: &mut toml::Table) -> Result<ConfigFiles, UserError> {
    let mut inputs = Inputs::default();
    for (name, text) in case_files(case) {
        let bytes = Box::new(std::io::Cursor::new(text));
        inputs.add(Input { name, bytes })?;
    }
    inputs.parse_config()
}

/// Imports every `[[file]]` of `cases`, and returns all messages.
///
/// [`parse_case`] describes the input. `select` is the value of `--backend`. `backend` is the
/// expected name of the imported upstream and of its servers. `differences` is the expected number
/// of warnings that the real system differs. [`assert_import`] describes the other keys.
fn check_cases(cases: &str) -> String {
    transcript(cases, "file", |mut case, lines| {
        let config = parse_case(&mut case);
        let select = take(&mut case, "select");
        let select = select.as_ref().and_then(toml::Value::as_str);
        if let Some(backend) = take(&mut case, "backend") {
            let upstreams = config.as_ref().expect("valid").upstreams();
            let Upstream { name, servers, .. } =
                select_upstream(upstreams, select).expect("an upstream");
            let servers: Vec<&str> = servers.iter().map(|server| &*server.name).collect();
            let actual = format!("{name}: {}", servers.join(" "));
            assert_eq!(backend.as_str(), Some(actual.trim_end()));
        }
        let result = config.and_then(|config| import_upstream(config.upstreams(), select));
        let differences = take(&mut case, "differences").and_then(|it| it.as_integer());
        if let Ok(imported) = &result {
            let actual = imported.differences().count();
            lines.extend((actual > 0).then(|| format!("differences: {actual}")));
            assert!(
                differences.is_none_or(|expected| usize::try_from(expected) == Ok(actual)),
                "{:#?}",
                imported.warnings
            );
            scenario(&imported.settings.to_string());
        }
        assert_import(result, &case, lines);
    })
}

/// Shortens the result of [`check_cases`]. A line that at least three cases have is shown once, at
/// the end, with their numbers.
fn fold_common_lines(transcript: &str) -> String {
    let mut cases_by_line: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    let mut case = "";
    for line in transcript.lines().filter(|line| !line.is_empty()) {
        match line.strip_prefix("[[file]] ") {
            Some(number) => case = number,
            None => cases_by_line.entry(line).or_default().push(case),
        }
    }
    cases_by_line.retain(|_, cases| cases.len() >= 3);
    let rare = transcript
        .lines()
        .filter(|line| !line.is_empty() && !cases_by_line.contains_key(line));
    let mut lines: Vec<String> = rare.map(str::to_owned).collect();
    lines.push("\nCommon lines".to_owned());
    for (line, cases) in cases_by_line {
        lines.push(format!("{line}\n    in {}", cases.join(" ")));
    }
    lines.join("\n")
}

/// Checks that every directive that `tables` translate or explain occurs in one of `cases`.
fn assert_every_row_has_a_case(tables: &[&'static str], cases: &[&str]) {
    let cases = cases
        .iter()
        .flat_map(|text| built_in::<toml::Table>(text, "file"));
    let configs: Vec<ConfigFiles> = cases
        .filter_map(|mut case| parse_case(&mut case).ok())
        .collect();
    let upstreams = configs.iter().flat_map(ConfigFiles::upstreams);
    let directives: Vec<&Directive> = upstreams
        .flat_map(|upstream| {
            let of_servers = upstream.servers.iter().flat_map(|it| &it.directives);
            (upstream.directives.iter().chain(of_servers)).chain(&upstream.unapplied)
        })
        .collect();
    let unused = |name: &&str| DirectiveTable::rows_without(name, &directives);
    let missing: Vec<_> = tables.iter().flat_map(unused).collect();
    assert!(missing.is_empty(), "no test case has: {missing:#?}");
}

#[test]
fn haproxy_files_are_imported_as_in_their_cases() {
    let cases = include_str!("tests/haproxy.toml");
    insta::assert_snapshot!("haproxy", check_cases(cases));
    assert_every_row_has_a_case(&["haproxy"], &[cases]);
}

#[test]
fn kubernetes_files_are_imported_as_in_their_cases() {
    let cases = include_str!("tests/kubernetes.toml");
    insta::assert_snapshot!("kubernetes", fold_common_lines(&check_cases(cases)));
    let tables = [
        "kubernetes",
        "kube_proxy",
        "istio",
        "linkerd",
        "gateway_api",
        "envoy_gateway",
        "ingress_nginx",
        "ingress_alb",
        "ingress_haproxy",
        "ingress_traefik",
    ];
    assert_every_row_has_a_case(&tables, &[cases]);
}

#[test]
fn nginx_files_are_imported_as_in_their_cases() {
    let cases = include_str!("tests/nginx.toml");
    insta::assert_snapshot!("nginx", check_cases(cases));
    assert_every_row_has_a_case(&["nginx"], &[cases]);
}

#[test]
fn envoy_files_are_imported_as_in_their_cases() {
    let cases = include_str!("tests/envoy.toml");
    insta::assert_snapshot!("envoy", check_cases(cases));
    assert_every_row_has_a_case(&["envoy"], &[cases]);
}

#[test]
fn traefik_files_are_imported_as_in_their_cases() {
    let cases = include_str!("tests/traefik.toml");
    insta::assert_snapshot!("traefik", check_cases(cases));
    assert_every_row_has_a_case(&["traefik"], &[cases]);
}

#[test]
fn caddy_files_are_imported_as_in_their_cases() {
    let cases = include_str!("tests/caddy.toml");
    insta::assert_snapshot!("caddy", check_cases(cases));
    assert_every_row_has_a_case(&["caddy"], &[cases]);
}

#[test]
fn other_files_are_not_configurations_and_huge_ones_are_bounded() {
    let long = "x".repeat(10 << 20);
    let log = "192.0.2.1 - - [10/Oct/2000:13:55:36 -0700] \"GET /a HTTP/1.1\" 200 2326\n";
    for text in [
        "",
        "\0\u{1}\u{fffd}",
        log,
        "{\"status\": 200}\n{\"status\": 500}\n",
        &long,
    ] {
        assert!(read(text).is_none(), "{text:.80}");
    }
    let long = &long[..1 << 18];
    for start in [
        "global\n",
        "backend b\n server a ",
        "upstream ",
        "lb_policy: ",
        "lb_policy: \"",
    ] {
        assert!(read(&format!("{start}{long}")).is_some(), "{start}");
    }
    for (start, part) in [
        ("backend b\n server a x", " check"),
        ("upstream a ", "{ b "),
        ("lb_policy: ", "["),
    ] {
        assert!(
            read(&(start.to_owned() + &part.repeat(1 << 15))).is_some(),
            "{start}"
        );
    }
    let aliases = (1..30).map(|n| format!("a{n}: &a{n} [*a{}, *a{}]\n", n - 1, n - 1));
    let aliases = format!("lb_policy: x\na0: &a0 x\n{}", aliases.collect::<String>());
    assert!(
        read(&aliases)
            .expect("YAML")
            .expect_err("2^30 nodes")
            .to_string()
            .contains("too large")
    );
    let texts = |count: usize| {
        format!(
            "lb_policy: x\na: &a {}\nb: [{}1]\n",
            "x".repeat(100_000),
            "*a,".repeat(count)
        )
    };
    assert!(
        read(&texts(1_000))
            .expect("YAML")
            .expect_err("100 MB")
            .to_string()
            .contains("too large")
    );
    let upstreams = read(&texts(100)).expect("YAML").expect("a cluster");
    let lengths = upstreams[0]
        .directives
        .iter()
        .map(|directive| directive.text.for_parsing().len());
    assert!(lengths.sum::<usize>() < 1 << 20, "10 MB");
}

proptest! {
    /// Truncates configurations and appends their words in random order.
    #[test]
    fn no_file_panics(
        case in any::<prop::sample::Index>(),
        end in any::<prop::sample::Index>(),
        words in prop::collection::vec(any::<prop::sample::Index>(), 0..20),
    ) {
        let text = &case.get(&CASES.values().collect::<Vec<_>>())[0];
        let cut: String = text.chars().take(end.index(text.len())).collect();
        let all: Vec<&str> = text.split_inclusive([' ', '\n', ';']).chain(["0 ", "-1 ", "1e999 ", "\" "]).collect();
        let mixed: String = words.iter().map(|word| *word.get(&all)).collect();
        for text in [&cut, &(cut.clone() + &mixed), &(text.clone() + &mixed)] {
            drop(read(text).map(|parsed| parsed.and_then(|parsed| import_upstream(&parsed, None))));
        }
    }
}
