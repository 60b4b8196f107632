//! Reads the lines of a trace file. Bad lines are counted and skipped, up to a limit.

use std::collections::BTreeMap;
use std::fmt;
use std::io::{self, BufRead, BufReader, Cursor, Read};
use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError};

use encoding_rs_io::DecodeReaderBytes;
use serde::Serialize;
use sim_core::base::text::counted;
use sim_core::config::TraceConfig;

use super::log::{Entry, Log};
use super::{Open, formats, wrapped};

/// Longest line [bytes]. What is beyond is not kept, and the line is bad.
const LINE_MAX: usize = 1 << 20;
const BYTE_ORDER_MARK: &[u8] = b"\xEF\xBB\xBF";
/// The part of a file by which its format is recognised [bytes], behind the first line: that may be damaged, and of any length.
const HEAD: u64 = 1 << 18;
/// Lines of a file that are looked at to see whether they are in order of time: some seconds.
pub const CHECKED_MAX: u64 = 10_000_000;

/// How many lines of a trace were read, and how many of them were no requests.
#[derive(Clone, Debug, Default, Serialize)]
pub struct SkippedLines {
    /// The file as written in the scenario.
    pub file: String,
    /// All lines read, without the header.
    pub lines: u64,
    pub bad_lines: u64,
    /// File, line and reason of the first of each kind.
    pub first_bad_lines: Vec<String>,
    /// That reason, and how many lines are of the kind.
    #[serde(skip)]
    kinds: Vec<(String, u64)>,
    /// Lines of a log that are about something else than a request.
    pub other_lines: u64,
    pub read_to_end: bool,
    /// What else one should know of the file.
    pub notes: Vec<String>,
}

/// By file, from the reader that read most lines.
pub type Report = Arc<Mutex<BTreeMap<String, SkippedLines>>>;

impl SkippedLines {
    /// Lines that are no requests. The rest of a long file, which nobody has looked at, counts as one.
    pub fn left_out(&self) -> u64 {
        self.bad_lines + self.other_lines + u64::from(self.has_rest())
    }

    pub fn is_news(&self) -> bool {
        self.left_out() > 0 || !self.notes.is_empty()
    }

    const fn has_rest(&self) -> bool {
        !self.read_to_end && self.lines >= CHECKED_MAX
    }
}

impl fmt::Display for SkippedLines {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            file,
            lines,
            bad_lines,
            first_bad_lines,
            other_lines,
            ..
        } = self;
        let mut text: Vec<String> = self
            .notes
            .iter()
            .map(|note| format!("{file}: {note}"))
            .collect();
        if self.left_out() > 0 {
            text.push(format!(
                "{file}: {lines} lines read, skipped: {bad_lines} bad, {other_lines} about something else"
            ));
        }
        if self.has_rest() {
            let rest =
                "  later lines were not read: sort the file by time if they may go back in it";
            text.push(rest.to_owned());
        }
        for (line, (_, count)) in first_bad_lines.iter().zip(&self.kinds) {
            text.push(format!("  {line} ({})", counted(*count, "such line")));
        }
        f.write_str(&text.join("\n"))
    }
}

pub type Source = Box<dyn Read + Send + Sync>;

/// The file of a trace, which may be read several times.
pub struct TraceFile {
    pub open: Open,
    /// `config.file` relative to the working directory.
    pub path: PathBuf,
    pub config: TraceConfig,
    /// Gets the skipped lines of each reader when it is dropped.
    pub report: Report,
}

impl TraceFile {
    pub fn read(&self) -> Result<Reader, String> {
        let Self {
            open,
            path,
            config,
            report,
        } = self;
        let TraceConfig {
            file,
            format,
            bad_lines_max,
            ..
        } = config;
        let failed = |error| format!("{file}: cannot read {}: {error}", path.display());
        let (source, mut notes) = (open(path).map_err(failed)?, Vec::new());
        let mut reader = Reader::new(source, file, *bad_lines_max, |head| {
            let log = formats::log(format, head)?;
            notes = formats::notes(format, &log, head);
            Ok(log)
        })?;
        (reader.skipped.notes, reader.report) = (notes, Arc::clone(report));
        Ok(reader)
    }
}

pub struct Reader {
    source: BufReader<Source>,
    /// The present line, and its number from 1.
    text: Vec<u8>,
    number: u64,
    header: Vec<u8>,
    pub log: Log,
    bad_lines_max: f64,
    pub skipped: SkippedLines,
    report: Report,
}

impl Reader {
    /// `recognise` finds the format in the first lines.
    pub fn new(
        source: Source,
        file: &str,
        bad_lines_max: f64,
        recognise: impl FnOnce(&str) -> Result<Log, String>,
    ) -> Result<Self, String> {
        let wrong = |error: &dyn fmt::Display| format!("{file}: {error}");
        let (head, source) = wrapped::unwrapped(source).map_err(|error| wrong(&error))?;
        let mut reader = Self {
            source: BufReader::new(source),
            text: Vec::new(),
            number: 0,
            header: Vec::new(),
            log: recognise(&head).map_err(|error| wrong(&error))?,
            bad_lines_max,
            skipped: SkippedLines {
                file: file.to_owned(),
                ..SkippedLines::default()
            },
            report: Report::default(),
        };
        if head
            .lines()
            .next()
            .is_some_and(|first| reader.log.is_header(first))
        {
            reader.read_line()?;
            reader.header.clone_from(&reader.text);
        }
        Ok(reader)
    }

    /// What `read` makes of the next request.
    pub fn next<T>(&mut self, mut read: impl FnMut(&Entry<'_>) -> T) -> Result<Option<T>, String> {
        while self.read_line()? {
            self.skipped.lines += 1;
            if self.text.starts_with(b"#Fields:") {
                self.log.rename(&String::from_utf8_lossy(&self.text));
            }
            // Paths and names of clients may be in Latin-1, or anything.
            let line = String::from_utf8_lossy(&self.text);
            let parsed = if self.text.len() > LINE_MAX {
                Err("is longer than 1 MiB".to_owned())
            } else {
                self.log.parse(line.trim(), self.skipped.lines)
            };
            match parsed.map(|entry| entry.as_ref().map(&mut read)) {
                Ok(Some(found)) => return Ok(Some(found)),
                Ok(None) => self.skipped.other_lines += 1,
                // Several files were joined to one.
                Err(_) if self.text == self.header => self.skipped.lines -= 1,
                Err(reason) => self.reject(&reason)?,
            }
        }
        self.skipped.read_to_end = true;
        self.check(self.skipped.lines).map(|()| None)
    }

    /// Reads the next line that is not blank; false at the end of the file.
    fn read_line(&mut self) -> Result<bool, String> {
        let failed = |error| format!("{}: {error}", self.skipped.file);
        loop {
            self.text.clear();
            let mut start = (&mut self.source).take(LINE_MAX as u64 + 1);
            if start.read_until(b'\n', &mut self.text).map_err(failed)? == 0 {
                return Ok(false);
            }
            if self.text.len() > LINE_MAX && !self.text.ends_with(b"\n") {
                self.source.skip_until(b'\n').map_err(failed)?;
            }
            self.number += 1;
            if self.text.starts_with(BYTE_ORDER_MARK) {
                self.text.drain(..BYTE_ORDER_MARK.len());
            }
            if !self.text.trim_ascii().is_empty() {
                return Ok(true);
            }
        }
    }

    pub fn place(&self) -> String {
        format!("{}:{}", self.skipped.file, self.number)
    }

    pub fn reject(&mut self, reason: &str) -> Result<(), String> {
        self.skipped.bad_lines += 1;
        let mut kinds = self.skipped.kinds.iter_mut();
        if let Some((_, count)) = kinds.find(|(known, _)| kind(known) == kind(reason)) {
            *count += 1;
        } else {
            self.skipped.kinds.push((reason.to_owned(), 1));
            self.skipped
                .first_bad_lines
                .push(format!("{}: {reason}", self.place()));
        }
        // The first few lines may all be bad.
        self.check(self.skipped.lines.max(1_000))
    }

    /// Refuses the file if more than the allowed share of `lines` is bad.
    fn check(&self, lines: u64) -> Result<(), String> {
        let bad = self.skipped.bad_lines;
        if bad as f64 <= self.bad_lines_max * lines as f64 {
            return Ok(());
        }
        let SkippedLines {
            first_bad_lines,
            lines,
            ..
        } = &self.skipped;
        Err(format!(
            "{} ({bad} of the {lines} lines read are bad; to leave out all bad lines: bad_lines_max = 1 in the scenario \
             or lbsim import --bad-lines-max 1)",
            first_bad_lines[0]
        ))
    }
}

impl Drop for Reader {
    fn drop(&mut self) {
        let mut report = self.report.lock().unwrap_or_else(PoisonError::into_inner);
        let known = report.entry(self.skipped.file.clone()).or_default();
        if known.lines <= self.skipped.lines {
            known.clone_from(&self.skipped);
        }
    }
}

/// The field, if one is wrong, and what is wrong: the words between them differ from line to line.
fn kind(reason: &str) -> (Option<&str>, Option<&str>) {
    (reason.split(' ').next(), reason.rsplit(' ').next())
}

/// The start of a file as text without its last, cut line, and all of the file.
pub fn peek(source: Source) -> io::Result<(String, Source)> {
    let mut source = BufReader::new(decompressed(source)?);
    let mut head = Vec::new();
    (&mut source)
        .take(16 * LINE_MAX as u64)
        .read_until(b'\n', &mut head)?;
    let length = (&mut source).take(HEAD).read_to_end(&mut head)?;
    let end = match head.iter().rposition(|byte| *byte == b'\n') {
        Some(end) if length as u64 == HEAD => end,
        _ => head.len(),
    };
    let text = String::from_utf8_lossy(&head[..end])
        .trim_start_matches('\u{feff}')
        .to_owned();
    Ok((text, Box::new(Cursor::new(head).chain(source))))
}

/// The bytes of a file. gzip, zstd and the UTF-16 of PowerShell are recognised by the first bytes, not by the file name.
pub fn decompressed(source: Source) -> io::Result<Source> {
    let mut file = BufReader::new(source);
    Ok(match file.fill_buf()? {
        [0xFF, 0xFE, ..] | [0xFE, 0xFF, ..] => Box::new(DecodeReaderBytes::new(file)),
        [0x1F, 0x8B, ..] => Box::new(flate2::bufread::MultiGzDecoder::new(file)),
        [0x28, 0xB5, 0x2F, 0xFD, ..] => Box::new(Zstd(file, ruzstd::decoding::FrameDecoder::new())),
        _ => Box::new(file),
    })
}

/// Reads frame after frame: `ruzstd` ends after the first one.
struct Zstd(BufReader<Source>, ruzstd::decoding::FrameDecoder);

impl Read for Zstd {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let Self(file, frame) = self;
        while frame.can_collect() == 0 {
            if frame.is_finished() {
                if file.fill_buf()?.is_empty() {
                    return Ok(0);
                }
                frame.reset(&mut *file).map_err(io::Error::other)?;
            }
            let blocks = ruzstd::decoding::BlockDecodingStrategy::UptoBlocks(1);
            frame
                .decode_blocks(&mut *file, blocks)
                .map_err(io::Error::other)?;
        }
        frame.read(buffer)
    }
}
