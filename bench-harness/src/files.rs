//! Files by path, on the disk or inside the program: `data/` is in it, below `INSIDE`. So a sample scenario finds its trace,
//! and a sample sweep its base, as they do in the repository.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fs::{self, File, OpenOptions};
use std::io::{self, BufWriter, Read, Write};
use std::path::{Component, Path, PathBuf};

use encoding_rs_io::DecodeReaderBytes;
use serde::Deserialize;
use tempfile::NamedTempFile;

use crate::error::{StoreError, failed};

/// Path below `data/`, and content.
const DATA: &[(&str, &[u8])] = include!(concat!(env!("OUT_DIR"), "/data.rs"));
/// Start of the paths of files inside the program.
const INSIDE: &str = "lbsim:";

const UNFINISHED: &str = ".lbsim-";
/// How often a file is written if other processes remove it as abandoned.
const TRIES: u32 = 5;

/// Folders of `data/` with samples.
pub const SCENARIOS: &str = "scenarios";
pub const SWEEPS: &str = "sweeps";

/// A scenario or sweep file inside the program.
#[derive(Clone, Copy, Debug)]
pub struct Sample {
    pub name: &'static str,
    pub text: &'static str,
}

/// What a scenario or sweep file shows: the first sentence of its comment.
pub fn about(text: &str) -> String {
    let comment = text
        .lines()
        .map_while(|line| line.strip_prefix('#'))
        .map(str::trim);
    let comment = comment.collect::<Vec<_>>().join(" ");
    let end = [". ", "? "]
        .iter()
        .filter_map(|end| comment.find(end))
        .min();
    end.map_or(comment.as_str(), |end| &comment[..=end])
        .to_owned()
}

pub fn samples(folder: &str) -> impl Iterator<Item = Sample> {
    DATA.iter().filter_map(move |(path, _)| {
        let name = path
            .strip_prefix(folder)?
            .strip_prefix('/')?
            .strip_suffix(".toml")?;
        Some(Sample {
            name,
            text: text(path),
        })
    })
}

/// All scenarios inside the program, by the question of a user that they answer, as `data/samples.toml` says.
pub fn questions() -> Vec<(String, Vec<Sample>)> {
    #[derive(Deserialize)]
    #[serde(deny_unknown_fields)]
    struct Question {
        text: String,
        samples: Vec<String>,
    }
    let file: BTreeMap<String, Vec<Question>> = toml::from_str(text("samples.toml")).expect("TOML");
    let named = |name: &String| samples(SCENARIOS).find(|one| one.name == name).expect(name);
    let questions = file.into_values().flatten();
    questions
        .map(|one| (one.text, one.samples.iter().map(named).collect()))
        .collect()
}

/// The path of a sample, for the functions below.
pub fn sample(folder: &str, name: &str) -> Option<PathBuf> {
    let sample = samples(folder).find(|sample| sample.name == name)?;
    Some(
        Path::new(INSIDE)
            .join(folder)
            .join(format!("{}.toml", sample.name)),
    )
}

/// The text of a file of `data/` that is inside the program.
pub fn text(path: &str) -> &'static str {
    let (_, bytes) = DATA
        .iter()
        .find(|(known, _)| *known == path)
        .expect("a file of data/");
    str::from_utf8(bytes).expect("a text")
}

pub fn is_inside(path: &Path) -> bool {
    path.starts_with(INSIDE)
}

pub fn open(path: &Path) -> io::Result<Box<dyn Read + Send + Sync>> {
    let Ok(inside) = path.strip_prefix(INSIDE) else {
        let file = File::open(path)?;
        // PowerShell writes UTF-16. Browsers load every byte of this program.
        return Ok(if cfg!(target_family = "wasm") {
            Box::new(file)
        } else {
            Box::new(DecodeReaderBytes::new(file))
        });
    };
    // A trace of a scenario is `scenarios/../traces/x.csv`.
    let mut plain = PathBuf::new();
    for part in inside.components() {
        if part == Component::ParentDir {
            plain.pop();
        } else {
            plain.push(part);
        }
    }
    let found = DATA.iter().find(|(known, _)| Path::new(known) == plain);
    Ok(Box::new(found.ok_or(io::ErrorKind::NotFound)?.1))
}

pub fn read(path: &Path) -> io::Result<String> {
    io::read_to_string(open(path)?)
}

pub fn cannot_read(path: &Path, error: &io::Error) -> String {
    format!("cannot read {}: {error}", path.display())
}

/// The small files that a scenario names, each read once.
#[derive(Clone, Debug, Default)]
pub struct NamedFiles {
    /// The scenario. The files lie beside it.
    pub path: PathBuf,
    pub texts: RefCell<BTreeMap<String, String>>,
}

impl NamedFiles {
    pub fn read(&self, name: &str) -> Result<String, String> {
        if let Some(text) = self.texts.borrow().get(name) {
            return Ok(text.clone());
        }
        let path = self.path.with_file_name(name);
        let text = read(&path).map_err(|error| cannot_read(&path, &error))?;
        self.texts
            .borrow_mut()
            .insert(name.to_owned(), text.clone());
        Ok(text)
    }
}

/// Makes sure that a file, or the names in a folder, survive a loss of power. Only Unix can do that without write access.
pub fn sync(path: &Path) -> io::Result<()> {
    if cfg!(unix) {
        File::open(path)?.sync_all()
    } else {
        Ok(())
    }
}

/// Whether a file may be written: it is new, empty, or begins with `start`, as those that lbsim wrote there before. Else an
/// error says why not.
pub fn check_replaceable(path: &Path, start: &str) -> Result<(), String> {
    let is_ours = || {
        let mut found = Vec::new();
        let opened = File::open(path);
        let read = opened.and_then(|file| file.take(start.len() as u64).read_to_end(&mut found));
        read.is_ok() && found == start.as_bytes()
    };
    let reason = match fs::metadata(path) {
        Ok(there) if there.is_dir() => "it is a folder",
        Ok(there) if !there.is_file() => "it is no file",
        Ok(there) if there.len() > 0 && !is_ours() => {
            "it exists and holds something else: name another file"
        }
        _ => return Ok(()),
    };
    Err(format!("cannot write `{}`: {reason}", path.display()))
}

/// For files with new names, which others may read as the user's mask says.
#[cfg_attr(not(unix), expect(unused_mut, reason = "there are no modes"))]
pub fn new_file<'n>() -> tempfile::Builder<'n, 'n> {
    let mut builder = tempfile::Builder::new();
    #[cfg(unix)]
    builder.permissions(std::os::unix::fs::PermissionsExt::from_mode(0o666));
    builder
}

/// Starts a file that will be called `path` once it is whole.
pub fn begin(path: &Path) -> Result<NamedTempFile, StoreError> {
    let file = new_file()
        .prefix(UNFINISHED)
        .tempfile_in(path.with_file_name(""));
    let file = file.map_err(failed("write", path))?;
    // The lock shows other processes that the file is not abandoned.
    let _ = file.as_file().try_lock();
    Ok(file)
}

/// Writes a file: whole, or not at all.
pub fn write_whole(
    path: &Path,
    mut content: impl FnMut(&mut dyn Write) -> io::Result<()>,
) -> Result<(), StoreError> {
    // A link stays one.
    let target = path.canonicalize().ok().filter(|_| path.is_symlink());
    let path = target.as_deref().unwrap_or(path);
    let mut write = || {
        let mut out = BufWriter::new(begin(path)?);
        let written = content(&mut out).and_then(|()| {
            let file = out.into_inner()?;
            file.as_file().sync_all()?;
            file.persist(path)?;
            Ok(())
        });
        written.map_err(failed("write", path))
    };
    for _ in 1..TRIES {
        match write() {
            // Before it was locked, another process may have removed the file as abandoned.
            Err(StoreError::Io { source, .. })
                if source.kind() == io::ErrorKind::NotFound
                    && path.parent().is_some_and(Path::is_dir) => {}
            done => return done,
        }
    }
    write()
}

/// The paths of all that is in a folder, in order; none if it is missing.
pub fn list(folder: &Path) -> Result<Vec<PathBuf>, StoreError> {
    let entries = match fs::read_dir(folder) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        entries => entries.and_then(Iterator::collect::<io::Result<Vec<_>>>),
    };
    let entries = entries.map_err(failed("read", folder))?;
    let mut paths: Vec<PathBuf> = entries.iter().map(fs::DirEntry::path).collect();
    paths.sort();
    Ok(paths)
}

pub fn is_unfinished(path: &Path) -> bool {
    path.file_name()
        .is_some_and(|name| name.to_string_lossy().starts_with(UNFINISHED))
}

/// Removes those of these files whose processes have ended: their locks end with them. On systems without locks they stay.
pub fn remove_abandoned<'p>(paths: impl Iterator<Item = &'p PathBuf>) {
    for path in paths {
        if OpenOptions::new()
            .write(true)
            .open(path)
            .is_ok_and(|file| file.try_lock().is_ok())
        {
            let _ = fs::remove_file(path);
        }
    }
}
