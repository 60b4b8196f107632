//! Reads the tables in `validation/theory`.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::sync::LazyLock;

use crate::ROOT;

/// The file that specifies how the rows of the CSV files become cases.
pub const SPECIFICATION: &str = "tables.toml";
/// The directories with the CSV files. A table's name is unique among both.
const CSV_DIRECTORIES: [&str; 2] = ["computed", "recorded"];

static TEXTS_BY_NAME: LazyLock<BTreeMap<String, String>> = LazyLock::new(read_files);

fn read_files() -> BTreeMap<String, String> {
    let theory = Path::new(ROOT).join("validation/theory");
    let mut paths = vec![theory.join(SPECIFICATION)];
    for directory in CSV_DIRECTORIES {
        for entry in fs::read_dir(theory.join(directory)).expect(directory) {
            let path = entry.expect(directory).path();
            if path.extension() == Some("csv".as_ref()) {
                paths.push(path);
            }
        }
    }

    let mut texts_by_name = BTreeMap::new();
    for path in paths {
        let name = path.file_name().expect("a file").to_string_lossy();
        let text = fs::read_to_string(&path).expect(&name);
        let duplicate = texts_by_name.insert(name.to_string(), text);
        assert!(duplicate.is_none(), "two tables have the name {name}");
    }
    texts_by_name
}

/// Returns the content of the file with this name, such as `mmc.csv`.
pub fn text(name: &str) -> &'static str {
    match TEXTS_BY_NAME.get(name) {
        Some(text) => text,
        None => panic!("validation/theory has no file {name}"),
    }
}

/// Returns the contents of all files, in the order of their names.
pub fn texts() -> impl Iterator<Item = &'static str> {
    TEXTS_BY_NAME.values().map(String::as_str)
}
