//! Applies the edits of test cases, and checks cases that are written as diffs.

use std::process::Command;

use serde::Deserialize;
use sim_core::settings::tables::built_in;

use super::{Action, ConfigFiles, Edit, EditError, Place, select_upstream};

/// One `[[edit]]` table.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Case {
    /// The file. A line that starts with `-` is only in the original, and one that starts with `+`
    /// is only in the result.
    diff: String,
    /// The name of the upstream. The default is the one that the import selects.
    select: Option<String>,
    /// The edits, as [`apply_edits`] describes them.
    edits: Vec<(Place, String)>,
    /// A part of the reason why the last edit is refused.
    refused: Option<String>,
}

impl Case {
    /// Returns the original file if `sign` is `-`, and the expected one if it is `+`.
    fn version(&self, sign: char) -> String {
        let lines = self.diff.split_inclusive('\n');
        let lines = lines.filter(|line| line.starts_with(sign) || !line.starts_with(['-', '+']));
        lines.map(|line| line.trim_start_matches(sign)).collect()
    }

    fn apply(&self, text: &str) -> Result<String, EditError> {
        let config = ConfigFiles::parse_one("config", text).expect("a configuration");
        let config = config.expect("a valid configuration");
        let edited = apply_edits(config, self.select.as_deref(), &self.edits)?;
        Ok(edited.files().map(crate::SourceFile::text).collect())
    }
}

/// Applies `edits` in a row to the upstream called `select`, or else to the default one. Each is a
/// place and the text to set. A text that starts with `-` names a setting to remove.
///
/// Panics if repeating an edit changes the files again.
pub fn apply_edits(
    mut config: ConfigFiles,
    select: Option<&str>,
    edits: &[(Place, String)],
) -> Result<ConfigFiles, EditError> {
    for (place, text) in edits {
        let action = match text.strip_prefix('-') {
            Some(name) => Action::Remove(name.to_owned()),
            None => Action::Set(text.clone()),
        };
        let edit = Edit {
            place: *place,
            action,
        };
        let apply = |config: &ConfigFiles| {
            let upstream = select_upstream(config.upstreams(), select);
            config.edit(upstream.expect("an upstream"), &edit)
        };
        config = apply(&config)?;
        let again = apply(&config).expect("the same edit again");
        assert!(again.files().eq(config.files()), "`{text}` changes more");
    }
    Ok(config)
}

/// Checks every case, also with CRLF line endings, and checks that repeating it changes nothing.
pub fn check_edits(cases: &str) {
    for case in built_in::<Case>(cases, "edit") {
        let (before, after) = (case.version('-'), case.version('+'));
        match (case.apply(&before), &case.refused) {
            (Ok(edited), None) => assert!(edited == after, "got\n{edited}\nnot\n{after}"),
            (Err(EditError::Unsafe(reason)), Some(part)) if reason.contains(part) => continue,
            (Err(EditError::NoPlace), Some(part)) if part == "no place" => continue,
            (result, _) => panic!("{result:?} for {:?} in\n{before}", case.edits),
        }
        assert_eq!(case.apply(&after).as_ref(), Ok(&after));
        let [before, after] = [before, after].map(|text| text.replace('\n', "\r\n"));
        assert_eq!(case.apply(&before), Ok(after));
    }
}

/// Checks that the real proxy accepts every edited file, and prints no more lines with one of
/// `markers` than for the original. `complete` turns a case into a whole configuration, whose path
/// is appended to `command`.
pub fn validate_edits(
    cases: &str,
    command: &[&str],
    markers: &[&str],
    complete: fn(&str) -> String,
) {
    let folder = tempfile::tempdir().expect("a folder");
    let validate = |text: &str| {
        let path = folder.path().join("config");
        std::fs::write(&path, complete(text)).expect("a writable folder");
        let output = Command::new(command[0])
            .args(&command[1..])
            .arg(&path)
            .output();
        let output = output.expect("the proxy is installed");
        let messages = String::from_utf8_lossy(&output.stderr).into_owned();
        assert!(output.status.success(), "{text}\n{messages}");
        let is_marked = |line: &&str| markers.iter().any(|marker| line.contains(marker));
        (messages.lines().filter(is_marked).count(), messages)
    };
    let cases = built_in::<Case>(cases, "edit").into_iter();
    for case in cases.filter(|case| case.refused.is_none()) {
        let (allowed, _) = validate(&case.version('-'));
        let (count, messages) = validate(&case.version('+'));
        assert!(count <= allowed, "{}\n{messages}", case.diff);
    }
}
