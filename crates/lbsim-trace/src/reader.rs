//! Reads the lines of a trace file. Bad lines are counted and skipped, up to a limit.

use std::collections::BTreeMap;
use std::fmt;
use std::io::{self, BufRead, BufReader, Cursor, Read};
use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError};

use encoding_rs_io::DecodeReaderBytes;
use serde::Serialize;
use sim_core::UserError;
use sim_core::config::TraceConfig;
use sim_core::util::error::Location;
use sim_core::util::format::pluralize;

use super::log::{BadLine, Entry, LogFormat};
use super::{Open, envelopes, formats};

/// Maximum length of a line. A longer line is truncated and counts as bad.
const MAX_LINE_BYTES: usize = 1 << 20;
const BYTE_ORDER_MARK: &[u8] = b"\xEF\xBB\xBF";
/// How much of a file is used to detect its format. This excludes the first line, which may be
/// damaged and arbitrarily long.
const HEAD_BYTES: u64 = 1 << 18;
/// How many lines are checked for their order before a file is streamed. This takes a few seconds.
pub const MAX_CHECKED_LINES: u64 = 10_000_000;

/// Statistics on the lines of a trace that were read and skipped.
#[derive(Clone, Debug, Default, Serialize)]
pub struct SkippedLines {
    /// The file as written in the scenario.
    pub file: String,
    /// The number of lines read, excluding the header.
    pub lines: u64,
    /// The number of lines that were malformed or out of order.
    pub bad_lines: u64,
    /// The file, line number and reason of the first bad line of each kind.
    pub first_bad_lines: Vec<String>,
    /// The reason, the number of lines and the first line for each entry of `first_bad_lines`.
    #[serde(skip)]
    kinds: Vec<(BadLine, u64, Location)>,
    /// The number of valid lines that do not describe a request to a server.
    pub other_lines: u64,
    /// Whether the end of the file was reached.
    pub read_to_end: bool,
    /// Further warnings about the file.
    pub notes: Vec<String>,
}

/// The line statistics by file name, from the reader that got furthest in each file.
pub type SkippedByFile = Arc<Mutex<BTreeMap<String, SkippedLines>>>;

impl SkippedLines {
    /// Returns the number of skipped lines. The unchecked remainder of a long file counts as one.
    pub fn skipped_count(&self) -> u64 {
        self.bad_lines + self.other_lines + u64::from(self.has_unchecked_lines())
    }

    /// Returns whether there are skipped lines or warnings to show to the user.
    pub fn is_worth_reporting(&self) -> bool {
        self.skipped_count() > 0 || !self.notes.is_empty()
    }

    const fn has_unchecked_lines(&self) -> bool {
        !self.read_to_end && self.lines >= MAX_CHECKED_LINES
    }

    /// Returns the warnings and the line counts, one sentence each.
    pub fn summary(&self) -> Vec<String> {
        let Self {
            file,
            lines,
            bad_lines,
            other_lines,
            ..
        } = self;
        let mut text: Vec<String> = self
            .notes
            .iter()
            .map(|note| format!("{file}: {note}"))
            .collect();
        if self.skipped_count() > 0 {
            text.push(format!(
                "{file}: of {lines} lines, skipped {bad_lines} malformed and {other_lines} without a request"
            ));
        }
        text
    }

    /// Returns a warning if the end of the file was not checked for its order.
    pub fn unchecked_warning(&self) -> Option<&'static str> {
        let hint = "the rest of the file was not read; sort it by time if it may be out of order";
        self.has_unchecked_lines().then_some(hint)
    }

    /// Iterates over the kinds of bad lines: the first such line, and the reason with its count.
    pub fn bad_line_warnings(&self) -> impl Iterator<Item = (&Location, String)> {
        self.kinds.iter().map(|(reason, count, location)| {
            (
                location,
                format!("{reason} ({})", pluralize(*count, "affected line")),
            )
        })
    }
}

impl fmt::Display for SkippedLines {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut lines = self.summary();
        lines.extend(
            self.unchecked_warning()
                .map(|warning| format!("  {warning}")),
        );
        for (location, warning) in self.bad_line_warnings() {
            lines.push(format!("  {location}: {warning}"));
        }
        f.write_str(&lines.join("\n"))
    }
}

/// The content of an input file.
pub type Source = Box<dyn Read + Send + Sync>;

/// The file of a trace, which may be read several times.
pub struct TraceFile {
    /// Opens `path`.
    pub open: Open,
    /// `config.file` relative to the working directory.
    pub path: PathBuf,
    /// The trace settings of the scenario.
    pub config: TraceConfig,
    /// Receives the line statistics of each reader when it is dropped.
    pub report: SkippedByFile,
}

impl TraceFile {
    /// Opens the file and returns a reader at its start.
    pub fn read(&self) -> Result<Reader, UserError> {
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
        let failed = |error| {
            UserError::new(format!("cannot read {}: {error}", path.display())).in_file(file)
        };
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

/// Parses a log or CSV file line by line.
pub struct Reader {
    source: BufReader<Source>,
    /// The current line.
    text: Vec<u8>,
    /// The number of the current line, counted from 1.
    number: u64,
    header: Vec<u8>,
    /// The format of the file.
    pub log: LogFormat,
    bad_lines_max: f64,
    /// The statistics of the lines read so far.
    pub skipped: SkippedLines,
    report: SkippedByFile,
}

impl Reader {
    /// Creates a reader for the file named `file`. `recognize` detects the format from the first
    /// lines.
    pub fn new(
        source: Source,
        file: &str,
        bad_lines_max: f64,
        recognize: impl FnOnce(&str) -> Result<LogFormat, UserError>,
    ) -> Result<Self, UserError> {
        let (head, source) = envelopes::remove_envelopes(source)
            .map_err(|error| UserError::new(error.to_string()).in_file(file))?;
        let mut reader = Self {
            source: BufReader::new(source),
            text: Vec::new(),
            number: 0,
            header: Vec::new(),
            log: recognize(&head).map_err(|error| error.in_file(file))?,
            bad_lines_max,
            skipped: SkippedLines {
                file: file.to_owned(),
                ..SkippedLines::default()
            },
            report: SkippedByFile::default(),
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

    /// Passes the next request to `read` and returns the result, or `None` at the end of the file.
    pub fn next<T>(
        &mut self,
        mut read: impl FnMut(&Entry<'_>) -> T,
    ) -> Result<Option<T>, UserError> {
        while self.read_line()? {
            self.skipped.lines += 1;
            if self.text.starts_with(b"#Fields:") {
                self.log
                    .update_columns(&String::from_utf8_lossy(&self.text));
            }
            // Paths and user agents can be in any encoding.
            let line = String::from_utf8_lossy(&self.text);
            let parsed = if self.text.len() > MAX_LINE_BYTES {
                Err(BadLine::TooLong)
            } else {
                self.log.parse(line.trim(), self.skipped.lines)
            };
            match parsed.map(|entry| entry.as_ref().map(&mut read)) {
                Ok(Some(value)) => return Ok(Some(value)),
                Ok(None) => self.skipped.other_lines += 1,
                // The header repeats where files were concatenated.
                Err(_) if self.text == self.header => self.skipped.lines -= 1,
                Err(reason) => self.reject(reason)?,
            }
        }
        self.skipped.read_to_end = true;
        self.check(self.skipped.lines).map(|()| None)
    }

    /// Reads the next line that is not blank. Returns false at the end of the file.
    fn read_line(&mut self) -> Result<bool, UserError> {
        let failed =
            |error: io::Error| UserError::new(error.to_string()).in_file(&self.skipped.file);
        loop {
            self.text.clear();
            let mut start = (&mut self.source).take(MAX_LINE_BYTES as u64 + 1);
            if start.read_until(b'\n', &mut self.text).map_err(failed)? == 0 {
                return Ok(false);
            }
            if self.text.len() > MAX_LINE_BYTES && !self.text.ends_with(b"\n") {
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

    /// Returns the position of the current line.
    pub fn location(&self) -> Location {
        Location {
            file: self.skipped.file.as_str().into(),
            line: self.number as usize,
        }
    }

    /// Counts the current line as bad. Fails if too many lines are bad.
    pub fn reject(&mut self, reason: BadLine) -> Result<(), UserError> {
        self.skipped.bad_lines += 1;
        let mut kinds = self.skipped.kinds.iter_mut();
        if let Some((_, count, _)) = kinds.find(|(first, ..)| first.is_same_kind(&reason)) {
            *count += 1;
        } else {
            let description = format!("{}: {reason}", self.location());
            self.skipped.first_bad_lines.push(description);
            self.skipped.kinds.push((reason, 1, self.location()));
        }
        // Assume at least 1,000 lines, so that a few bad lines at the start do not end the import.
        self.check(self.skipped.lines.max(1_000))
    }

    /// Fails if the bad lines exceed the allowed fraction of `lines`.
    fn check(&self, lines: u64) -> Result<(), UserError> {
        let bad = self.skipped.bad_lines;
        if bad as f64 <= self.bad_lines_max * lines as f64 {
            return Ok(());
        }
        let SkippedLines { kinds, lines, .. } = &self.skipped;
        let (reason, _, location) = &kinds[0];
        let note = format!("{bad} of the {lines} lines read so far are malformed");
        let help = "to skip them all, pass --bad-lines-max 1, or set bad_lines_max = 1 in the \
                    scenario";
        Err(location.error(reason).with_note(note).with_help(help))
    }
}

impl Drop for Reader {
    fn drop(&mut self) {
        let mut report = self.report.lock().unwrap_or_else(PoisonError::into_inner);
        let previous = report.entry(self.skipped.file.clone()).or_default();
        if previous.lines <= self.skipped.lines {
            previous.clone_from(&self.skipped);
        }
    }
}

/// Returns the start of a file as text, in whole lines, and a reader for the entire decompressed
/// file.
pub fn peek(source: Source) -> io::Result<(String, Source)> {
    let mut source = BufReader::new(decompress(source)?);
    let mut head = Vec::new();
    (&mut source)
        .take(16 * MAX_LINE_BYTES as u64)
        .read_until(b'\n', &mut head)?;
    let length = (&mut source).take(HEAD_BYTES).read_to_end(&mut head)?;
    let end = match head.iter().rposition(|byte| *byte == b'\n') {
        Some(end) if length as u64 == HEAD_BYTES => end,
        _ => head.len(),
    };
    let text = String::from_utf8_lossy(&head[..end])
        .trim_start_matches('\u{feff}')
        .to_owned();
    Ok((text, Box::new(Cursor::new(head).chain(source))))
}

/// Decodes gzip, zstd and UTF-16, which PowerShell writes. The encoding is detected from the first
/// bytes, not from the file name.
pub fn decompress(source: Source) -> io::Result<Source> {
    let mut file = BufReader::new(source);
    Ok(match file.fill_buf()? {
        [0xFF, 0xFE, ..] | [0xFE, 0xFF, ..] => Box::new(DecodeReaderBytes::new(file)),
        [0x1F, 0x8B, ..] => Box::new(flate2::bufread::MultiGzDecoder::new(file)),
        [0x28, 0xB5, 0x2F, 0xFD, ..] => Box::new(Zstd(file, ruzstd::decoding::FrameDecoder::new())),
        _ => Box::new(file),
    })
}

/// A zstd reader for files with several frames. The reader of `ruzstd` stops after the first one.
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
