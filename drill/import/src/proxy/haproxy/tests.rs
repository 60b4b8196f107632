//! Tests of edits and of messages. The import cases are in `../tests/haproxy.toml`.

use crate::SourceFile;
use crate::proxy::edit_cases::{check_edits, validate_edits};
use crate::proxy::{Action, ConfigFiles, Edit, Format, Place, import_upstream};

const EDITS: &str = include_str!("edits.toml");

#[test]
fn edits_give_the_expected_files() {
    check_edits(EDITS);
}

#[test]
#[ignore = "needs haproxy"]
fn proxies_accept_edited_haproxy_files() {
    let with_listener = |text: &str| format!("listen unrelated\n bind :9\n{text}\n");
    validate_edits(
        EDITS,
        &["haproxy", "-c", "-f"],
        &["[ALERT]", "[WARNING]"],
        with_listener,
    );
}

fn parse(files: &[(&str, &str)]) -> ConfigFiles {
    let files = files
        .iter()
        .map(|(name, text)| (Format::Haproxy, SourceFile::new(name, text)));
    ConfigFiles::parse(files.collect()).expect("valid")
}

#[test]
fn an_edit_changes_the_file_that_has_the_section() {
    let main = "defaults\n mode http\nfrontend f\n bind :80\n default_backend b\n";
    let config = parse(&[("b.cfg", "backend b\n server a x:1\n"), ("main.cfg", main)]);
    let edit = Edit {
        place: Place::Backend,
        action: Action::Set("retries 9".to_owned()),
    };
    let edited = config
        .edit(&config.upstreams()[0], &edit)
        .expect("a backend");
    let has_edit = edited.files().map(|file| file.text().contains("retries 9"));
    assert_eq!(has_edit.collect::<Vec<_>>(), [true, false]);
}

#[test]
fn files_are_two_tiers_only_if_each_can_run_alone() {
    let edge = "listen edge\n bind :443\n server a 10.0.0.1:8080\n";
    let inner = "listen inner\n bind :8080\n server a 10.0.1.1:9000\n";
    let has_front_tier = |first: &str, second: &str| {
        let config = parse(&[("1.cfg", first), ("2.cfg", second)]);
        config.upstreams()[0].front_tier().is_some()
    };
    assert!(has_front_tier(edge, inner));
    assert!(!has_front_tier(&format!("defaults\n{edge}"), inner));
    assert!(!has_front_tier(
        &format!("{edge} use_backend inner if TRUE\n"),
        inner
    ));
    assert!(!has_front_tier(edge, &inner.replace("8080", "8081")));
}

#[test]
fn messages_show_no_secret() {
    let text = "global\n setenv KEY SECRET\nbackend b\n mode http\n \
                cookie SECRET insert maxidle 5m attr SECRET\n dynamic-cookie-key SECRET\n \
                option httpchk GET /?SECRET\n http-check send hdr Authorization SECRET\n \
                http-request disable-l7-retry if METH_POST || { hdr(x) SECRET }\n \
                http-request deny if { hdr(x) SECRET }\n stats auth a:SECRET\n \
                default-server tcp-md5sig SECRET\n \
                server a x:1 cookie SECRET check agent-check agent-send SECRET\n";
    let imported = import_upstream(parse(&[("f", text)]).upstreams(), None).expect("a fleet");
    let shown = format!(
        "{:?}{:?}{}",
        imported.notes, imported.warnings, imported.settings
    );
    assert!(!shown.contains("SECRET"), "{shown}");
}
