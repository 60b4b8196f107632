//! Tests edits with the cases in `tests.toml`, and with the real NGINX.

use std::fmt::Write;
use std::fs;
use std::process::Command;

use serde::Deserialize;
use sim_core::settings::tables::built_in;

use super::upstream::SERVERS_PER_64K;
use crate::SourceFile;
use crate::proxy::edit_cases::apply_edits;
use crate::proxy::{ConfigFiles, EditError, Format, Place};

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Case {
    edits: Vec<(Place, String)>,
    diff: String,
    error: Option<String>,
}

impl Case {
    /// Returns the files of one side of the diff, by leaving out the lines that start with `sign`.
    fn files(&self, sign: char) -> Vec<SourceFile> {
        let lines = self.diff.lines().filter(|line| !line.starts_with(sign));
        let lines: Vec<&str> = lines
            .map(|line| line.get(1..).unwrap_or_default())
            .collect();
        let text = format!("site.conf\n{}\n", lines.join("\n"));
        let file = |text: &str| {
            let (name, text) = text.split_once('\n').expect("a name");
            SourceFile::new(name, text)
        };
        text.split("== ").map(file).collect()
    }

    fn apply(&self, files: Vec<SourceFile>) -> Result<Vec<SourceFile>, EditError> {
        let files = files.into_iter().map(|file| (Format::Nginx, file));
        let config = ConfigFiles::parse(files.collect()).expect("a configuration");
        let config = apply_edits(config, Some("app"), &self.edits)?;
        Ok(config.files().cloned().collect())
    }
}

fn cases() -> Vec<Case> {
    let mut cases: Vec<Case> = built_in(include_str!("tests.toml"), "case");
    for (count, size) in [
        (SERVERS_PER_64K, 64),
        (SERVERS_PER_64K + 1, 128),
        (250, 512),
    ] {
        let mut diff = format!(" upstream app {{\n+  zone app {size}k;\n");
        for number in 1..=count {
            writeln!(diff, "   server 127.0.0.{number};").expect("a string");
        }
        cases.push(Case {
            edits: vec![(Place::Backend, "zone app 64k;".to_owned())],
            diff: diff + " }",
            error: None,
        });
    }
    cases
}

fn texts(files: &[SourceFile]) -> String {
    files.iter().map(SourceFile::text).collect()
}

#[test]
fn edits_give_the_diffs_of_their_cases() {
    for case in cases() {
        match (case.apply(case.files('+')), &case.error) {
            (Ok(edited), None) => {
                let (actual, expected) = (texts(&edited), texts(&case.files('-')));
                assert!(actual == expected, "{actual}\nexpected:\n{expected}");
                let again = case.apply(edited).expect("no error");
                assert_eq!(texts(&again), expected, "a second edit changes nothing");
                let with_crlf = |file: &SourceFile| {
                    SourceFile::new(file.name(), &file.text().replace('\n', "\r\n"))
                };
                let edited = case.apply(case.files('+').iter().map(with_crlf).collect());
                assert_eq!(
                    texts(&edited.expect("no error")),
                    expected.replace('\n', "\r\n")
                );
            }
            (Err(EditError::NoPlace), Some(error)) if error == "no place" => {}
            (Err(EditError::Unsafe(reason)), Some(error)) if reason.contains(error) => {}
            (result, _) => panic!("{result:?} for\n{}", case.diff),
        }
    }
}

#[test]
#[ignore = "needs nginx"]
fn proxies_accept_edited_nginx_files() {
    for case in cases().iter().filter(|case| case.error.is_none()) {
        let directory = tempfile::tempdir().expect("a directory");
        let files = case.apply(case.files('+')).expect("no error");
        for file in &files {
            fs::write(directory.path().join(file.name()), file.text()).expect("a file");
        }
        let paths = "access_log off; client_body_temp_path t; proxy_temp_path t; \
                     fastcgi_temp_path t; uwsgi_temp_path t; scgi_temp_path t;";
        let main = if files[0]
            .text()
            .lines()
            .any(|line| line.starts_with("events"))
        {
            format!("pid pid; include site.conf; http {{ {paths} }}")
        } else {
            format!("pid pid; events {{}} http {{ {paths} include site.conf; }}")
        };
        fs::write(directory.path().join("nginx.conf"), main).expect("a file");
        let output = Command::new("nginx")
            .args(["-t", "-q", "-e", "stderr", "-p", "./", "-c", "nginx.conf"])
            .current_dir(directory.path())
            .output()
            .expect("NGINX is installed");
        let log = String::from_utf8_lossy(&output.stderr);
        assert!(
            output.status.success() && !log.contains("[warn]"),
            "{log}\n{}",
            texts(&files)
        );
    }
}
