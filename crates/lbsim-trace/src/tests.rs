//! Tests of bad lines, loops, compressed files and random input. `tests/all/trace.rs` tests the
//! formats.

use std::fmt::Write as _;
use std::io::Write;
use std::sync::atomic::{AtomicUsize, Ordering};

use proptest::prelude::*;
use proptest::sample::Index;
use sim_core::config::TraceField;
use sim_core::util::time::{MILLISECOND, Nanos, SECOND};

use super::order::MAX_KEPT;
use super::pass::Pass;
use super::*;

pub fn open(path: &Path) -> io::Result<Source> {
    Ok(Box::new(std::fs::File::open(path)?))
}

/// Returns the settings for a CSV file with the columns `at` in seconds, `work` in milliseconds and `user`. It
/// allows any number of bad lines.
fn csv() -> TraceConfig {
    TraceConfig {
        time: Some("at".into()),
        time_unit_ns: Some(SECOND),
        service_time: TraceField::Named("work".into()),
        service_time_unit_ns: Some(MILLISECOND),
        ..detected()
    }
}

/// Like [`csv`], but states no fields.
fn detected() -> TraceConfig {
    TraceConfig {
        file: "shop.csv".into(),
        bad_lines_max: 1.0,
        ..TraceConfig::default()
    }
}

/// The result of reading a trace.
struct Read {
    /// Arrival times.
    times: Vec<Nanos>,
    error: Option<String>,
    /// `None` if the file has no summary.
    skipped: Option<SkippedLines>,
}

pub fn write_temporary_file(bytes: &[u8]) -> tempfile::NamedTempFile {
    let mut file = tempfile::NamedTempFile::new().expect("a file");
    file.write_all(bytes).expect("written");
    file
}

/// Reads up to `limit` requests, or up to the first error.
fn read(bytes: &[u8], config: &TraceConfig, limit: usize) -> Read {
    let file = write_temporary_file(bytes);
    let traces = Traces::new(open);

    let mut times = Vec::new();
    let done = traces.open(file.path(), config).and_then(|mut trace| {
        while times.len() < limit
            && let Some(record) = trace.next()?
        {
            times.push(record.at_ns);
        }
        Ok(())
    });

    let summary = traces.summarize(file.path(), config);
    Read {
        times,
        error: done.err().map(|error| error.to_string()),
        skipped: summary.ok().map(|summary| summary.skipped),
    }
}

#[test]
fn bad_lines_are_reported_and_skipped() {
    for (rows, good, message) in [
        (
            "1,1,a\nsoon,1,a\n",
            1,
            "shop.csv:3: the value of field `at` is not a valid time",
        ),
        (
            "-1,1,a\n2,1,a\n",
            1,
            "shop.csv:2: the value of field `at` is not a valid time",
        ),
        (
            "1,NaN,a\n2,1,a\n",
            1,
            "shop.csv:2: the value of field `work` is not a valid time",
        ),
        (
            ",1,a\r\n\r\n2,1,a\r\n",
            1,
            "shop.csv:2: the value of field `at` is not a valid time",
        ),
        ("1\n2,1,a\n", 1, "shop.csv:2: the line has 1 of 3 fields"),
        (
            "9999999999,1,a\n2,1,a\n",
            1,
            "shop.csv:2: the value of field `at` is not a valid time",
        ),
        // A row that is cut off spoils no other row.
        (
            "\"1,1,a\n2,1,a\n3,1,\"a,\"\"b\"\n",
            2,
            "shop.csv:2: the row ends inside quotes",
        ),
        (
            "1,1,\"a\"\nb\n2,1,a\n",
            2,
            "shop.csv:3: the line has 1 of 3 fields",
        ),
        (
            &format!("1,1,{}\n2,1,a\n", "a".repeat(1 << 20)),
            1,
            "shop.csv:2: the line is longer than 1 MiB",
        ),
    ] {
        assert_one_bad_line(rows, good, message);
    }
}

/// Asserts that the `rows` of a CSV file have `good` requests, and one bad line with this `message`.
fn assert_one_bad_line(rows: &str, good: usize, message: &str) {
    let text = format!("at,work,user\n{rows}");

    let Read {
        times,
        error,
        skipped,
    } = read(text.as_bytes(), &csv(), usize::MAX);
    let skipped = skipped.expect(rows);
    assert_eq!(
        (times.len(), error, skipped.bad_count()),
        (good, None, 1),
        "{rows}"
    );
    let BadLines {
        reason, first_line, ..
    } = &skipped.bad_lines[0];
    assert!(
        format!("shop.csv:{first_line}: {reason}").contains(message),
        "{skipped:?}"
    );

    let strict = TraceConfig {
        bad_lines_max: 0.01,
        ..csv()
    };
    let error = read(text.as_bytes(), &strict, usize::MAX)
        .error
        .expect("too many bad lines");
    assert!(
        error.contains(message) && error.contains("bad_lines_max"),
        "{error}"
    );
}

/// Two ordered logs in one file, as from `cat a b`.
#[test]
fn joined_logs_are_replayed_in_order_of_time() {
    for (mut config, log, requests) in [
        (csv(), "at,work,user\n0,1,a\n1,1,a\n2.5,1,a\n", 3),
        (detected(), "start_s,took_s\n0,0.5\n1,0.5\n", 2),
        (detected(), "start_s,took_s\n0.5,0.5\n1.5,0.5\n", 2),
    ] {
        let [single, joined] =
            [log.to_owned(), log.repeat(2)].map(|text| read(text.as_bytes(), &config, 99));
        assert_eq!(
            (single.times.len(), joined.times.len(), joined.error),
            (requests, 2 * requests, None)
        );
        assert!(joined.times.is_sorted(), "{log}: {:?}", joined.times);

        let skipped = joined.skipped.expect(log);
        assert_eq!(
            (skipped.lines, skipped.bad_count() + skipped.other_lines),
            (2 * requests as u64, 0)
        );

        // Whole-second timestamps are spread differently in the second copy.
        let mut times = joined.times;
        times.dedup();
        let is_spread = log.ends_with("1,0.5\n");
        assert_eq!(
            times.len(),
            if is_spread { 2 * requests } else { requests },
            "{log}"
        );

        config.window_ns = Some((0, 2 * SECOND));
        assert_eq!(
            read(log.repeat(2).as_bytes(), &config, 99).times.len() % 2,
            0,
            "{log}"
        );
    }
}

/// Whole seconds are spread randomly, which must not make the file count as unsorted.
#[test]
fn a_sorted_table_stays_in_order() {
    for (header, step) in [("timestamp,duration_ms", 0.25), ("time_s,took_ms", 0.1_f64)] {
        let mut text = format!("{header}\n");
        for index in 0..100 {
            let time = 1_795_514_400.0 + f64::from(index) * step;
            let time = if step < 0.25 { time.floor() } else { time };
            writeln!(text, "{time},{}", index % 7 * 900).expect("memory");
        }

        let file = write_temporary_file(text.as_bytes());
        let traces = Traces::new(open);
        let scan = traces.scan(&traces.file(file.path(), detected()));
        assert!(scan.expect("readable").is_in_order, "{header}");

        let mut times = read(text.as_bytes(), &detected(), usize::MAX).times;
        times.dedup();
        assert_eq!(times.len(), 100, "{header}");
    }
}

/// A line that is out of order counts as bad if the file is already being streamed.
#[test]
fn late_lines_of_a_stream_are_reported() {
    let temporary = write_temporary_file(b"at,work,user\n2.0,1,a\n1,1,a\n3,1,a\n");
    let file = TraceFile {
        open,
        path: temporary.path().to_owned(),
        config: csv(),
    };

    let scan = Scan {
        sorted: None,
        ..Scan::new(&file).expect("a trace")
    };
    let mut pass = Pass::new(&file, &scan).expect("a trace");
    let next = || pass.next().expect("readable");
    assert_eq!(std::iter::from_fn(next).count(), 2);

    let expected = BadLines {
        reason: BadLine::OutOfOrder { late_ns: SECOND },
        first_line: 3,
        count: 1,
    };
    assert_eq!(
        pass.reader().expect("a stream").skipped.bad_lines,
        [expected]
    );
}

/// The bytes that [`open_and_count`] has read.
static BYTES_READ: AtomicUsize = AtomicUsize::new(0);

fn open_and_count(path: &Path) -> io::Result<Source> {
    struct Counted(Source);

    impl io::Read for Counted {
        fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
            let length = self.0.read(buffer)?;
            BYTES_READ.fetch_add(length, Ordering::Relaxed);
            Ok(length)
        }
    }

    Ok(Box::new(Counted(open(path)?)))
}

/// Returns a table with one request per second. Its lines are long, so that the start of the file, from
/// which the format is detected, is a small part of it.
fn long_table(requests: usize, is_in_order: bool) -> String {
    let mut seconds: Vec<usize> = (0..requests).collect();
    if !is_in_order {
        seconds.swap(5, 6);
    }

    let mut text = "at,work,user\n".to_owned();
    for second in seconds {
        writeln!(text, "{second}.5,1,{}", "a".repeat(500)).expect("memory");
    }
    text
}

#[test]
fn a_file_is_parsed_once_for_all_runs_and_windows_unless_it_is_long() {
    let window = TraceConfig {
        window_ns: Some((1_000 * SECOND, 9_000 * SECOND)),
        repeat: true,
        scale_rate: 2.0,
        workers: TraceWorkers::Off,
        ..csv()
    };
    for (requests, is_in_order, configs, expected_reads) in [
        (MAX_KEPT, true, vec![csv(), window.clone()], 1),
        (MAX_KEPT, false, vec![window.clone(), csv()], 1),
        (MAX_KEPT + 1, false, vec![csv(), window.clone()], 1),
        // The first read finds where the window starts.
        (MAX_KEPT + 1, false, vec![window.clone()], 2),
        // The scan, the summary and each of the two runs stream the file.
        (MAX_KEPT + 1, true, vec![csv()], 4),
    ] {
        let text = long_table(requests, is_in_order);
        let file = write_temporary_file(text.as_bytes());
        let traces = Traces::new(open_and_count);
        BYTES_READ.store(0, Ordering::Relaxed);

        for config in configs {
            let summary = traces.summarize(file.path(), &config).expect("valid");
            for _ in 0..2 {
                let mut run = traces.open(file.path(), &summary.complete(&config));
                let run = run.as_mut().expect("valid");
                for _ in 0..requests {
                    assert!(run.next().expect("readable").is_some());
                }
            }
        }

        let reads = BYTES_READ.load(Ordering::Relaxed) / text.len();
        assert_eq!(reads, expected_reads, "{requests}, {is_in_order}");
    }
}

#[test]
fn a_window_is_the_same_however_its_file_is_read() {
    let config = TraceConfig {
        window_ns: Some((3 * SECOND, 7_500 * MILLISECOND)),
        repeat: true,
        ..csv()
    };
    let expected_ms = [0, 1_000, 2_000, 3_000, 4_000, 4_500, 5_500];
    for (requests, is_in_order) in [(9, true), (MAX_KEPT + 1, true), (MAX_KEPT + 1, false)] {
        let text = long_table(requests, is_in_order);
        let times = read(text.as_bytes(), &config, expected_ms.len()).times;
        assert_eq!(times, expected_ms.map(|ms| ms * MILLISECOND));
    }
}

/// The comma is beyond the lines from which the format is detected, and all bad lines are allowed.
#[test]
fn one_comma_in_a_time_refuses_the_file() {
    for first_s in [0, 5] {
        let rows: String = (1..2_000).map(|s| s.to_string() + ",1,a\n").collect();
        let text = format!("at,work,user\n{first_s},1,a\n{rows}2000,\"1,234\",a\n");
        for window_ns in [None, Some((0, 2 * SECOND))] {
            let config = TraceConfig { window_ns, ..csv() };
            let error = read(text.as_bytes(), &config, 1).error.expect("refused");
            assert!(
                error.starts_with("shop.csv:2002: the time in field `work` has a comma"),
                "{error}"
            );
            assert!(
                error.contains("decimal point") && !error.contains("234"),
                "{error}"
            );
        }
    }
}

#[test]
fn the_whole_file_decides_whether_a_date_starts_with_the_day() {
    const DAY_S: u64 = 86_400;
    for (last_date, length_s) in [
        ("11/12/2026", Some(1)),
        ("13/12/2026", Some(2 * DAY_S + 1)),
        ("11/13/2026", Some(DAY_S + 1)),
        ("12/12/2026", None),
    ] {
        // The last date is beyond the lines from which the format is detected.
        let rows = "11/12/2026 10:00:00.001\n".repeat(1_000);
        let file = write_temporary_file(format!("time\n{rows}{last_date} 10:00:01.001").as_bytes());
        match Traces::new(open).summarize(file.path(), &detected()) {
            Ok(summary) => assert_eq!(Some(summary.length_ns / SECOND), length_s),
            Err(error) => assert!(
                length_s.is_none() && error.message().contains("day or"),
                "{error}"
            ),
        }
    }
}

#[test]
fn the_place_of_bad_lines_in_a_file_does_not_matter() {
    let config = TraceConfig {
        bad_lines_max: 0.01,
        ..csv()
    };
    for (bad, is_read) in [(20, true), (21, false)] {
        let (bad_rows, good_rows) = ("x,1,a\n".repeat(bad), "1,1,a\n".repeat(2_000 - bad));
        for rows in [bad_rows.clone() + &good_rows, good_rows + &bad_rows] {
            let skipped = read(format!("at,work,user\n{rows}").as_bytes(), &config, 1).skipped;
            assert_eq!(skipped.is_some(), is_read, "{bad}");
        }
    }
}

#[test]
fn the_first_lines_alone_do_not_decide_the_format() {
    // Without any 2xx, status 0 would be a success.
    let rows = ["1,5,0\n".repeat(1_500), "1,5,200\n".repeat(1_500)];
    for text in [rows.concat(), rows[1].clone() + &rows[0]] {
        let file = write_temporary_file(format!("Shop\nt_ms,took_ms,status\n{text}").as_bytes());
        let summary = Traces::new(open)
            .summarize(file.path(), &detected())
            .expect("a table");
        assert_eq!(
            (
                summary.requests,
                summary.failures,
                summary.skipped.bad_count()
            ),
            (3_000, 1_500, 0)
        );
    }
}

#[test]
fn an_archive_is_refused_as_no_text() {
    let bytes: Vec<u8> = (0..1_000)
        .map(|index| sim_core::util::rng::mix(index) as u8)
        .collect();
    let error = read(&bytes, &detected(), 1).error.expect("refused");
    assert!(error.contains("not text"), "{error}");
}

#[test]
fn a_summary_has_the_skipped_lines_of_the_whole_file() {
    for first_s in [0, 5] {
        let text = format!("at,work,user\n{first_s}.0,1,a\n1,1,a\n9,1,a\nx,1,a\n# end\ny,1,a\n");
        for window_ns in [None, Some((0, 2 * SECOND))] {
            let config = TraceConfig { window_ns, ..csv() };
            let skipped = read(text.as_bytes(), &config, 1).skipped.expect("readable");
            assert_eq!(
                (skipped.lines, skipped.bad_count(), skipped.other_lines),
                (6, 2, 1)
            );
            assert_eq!(skipped.bad_lines.len(), 1);
        }
    }
}

#[test]
fn a_trace_without_requests_is_an_error() {
    for config in [csv(), detected()] {
        for text in [&[""][..], &PIECES[..3]].concat() {
            let Read { times, error, .. } = read(text.as_bytes(), &config, 9);
            assert!(times.is_empty() && error.is_some(), "{text}");
        }
    }

    let all = "at,work,user\n".to_owned() + &"0.0,1,a\n".repeat(1_010);
    let error = read(all.as_bytes(), &csv(), usize::MAX)
        .error
        .expect("too many");
    assert!(error.contains("exceed one per nanosecond"), "{error}");
}

#[test]
fn the_rate_of_a_trace_is_measured() {
    let file = write_temporary_file(b"at,work,user\n1.0,1,a\n2,1,a\n3,1,a\n");
    let rate =
        |config: &TraceConfig, end_s| Traces::new(open).rate(file.path(), config, end_s * SECOND);
    let fast = TraceConfig {
        repeat: true,
        scale_rate: 10.0,
        ..csv()
    };

    assert_eq!(rate(&csv(), 2), Ok(1.0));
    assert_eq!(rate(&csv(), 100), Ok(1.0));
    let measured = rate(&fast, 100).expect("readable");
    assert!((measured - 1.0).abs() < 0.01, "{measured}");
}

/// A file with only bad lines is rejected early.
#[test]
fn unusable_files_are_rejected() {
    let hopeless = "at,work,user\n".to_owned() + &"x,1,a\n".repeat(100_000);
    let strict = TraceConfig {
        bad_lines_max: 0.01,
        ..csv()
    };
    let error = read(hopeless.as_bytes(), &strict, usize::MAX)
        .error
        .expect("refused");
    assert!(error.contains("5001 of the 5001 lines"), "{error}");

    let window = TraceConfig {
        window_ns: Some((SECOND, 2 * SECOND)),
        ..csv()
    };
    for (text, config, message) in [
        (
            "when,work\n1,1\n",
            csv(),
            "shop.csv: the first lines have no field `at`",
        ),
        (
            "at,work,user\n5,1,a\n",
            window,
            "shop.csv: no requests in the window from 1 s to 2 s",
        ),
    ] {
        let error = read(text.as_bytes(), &config, 1).error.expect(message);
        assert!(error.starts_with(message), "{error}");
    }

    let file = Traces::new(open).open(Path::new("no/such/file"), &csv());
    assert!(
        file.err()
            .expect("missing")
            .message()
            .starts_with("shop.csv: ")
    );
}

#[test]
fn a_loop_starts_again_at_the_end_of_its_window() {
    let text = b"at,work,user\n0.0,1,a\n1,1,a\n3,1,a\nx,1,a\n";
    // Without a window, a mean gap of 1.5 s follows the last arrival.
    let mut config = TraceConfig {
        repeat: true,
        scale_rate: 2.0,
        ..csv()
    };
    let endless = read(text, &config, 7);
    let quarters = [0, 2, 6, 9, 11, 15, 18];
    assert_eq!(
        endless.times,
        quarters.map(|quarters: u64| quarters * SECOND / 4)
    );
    let skipped = endless.skipped.expect("readable");
    assert_eq!(skipped.bad_count(), 1, "only the first pass counts");

    config.window_ns = Some((SECOND, 4 * SECOND));
    config.scale_rate = 1.0;
    assert_eq!(
        read(text, &config, 5).times,
        [0, 2, 3, 5, 6].map(|s| s * SECOND)
    );

    // A window ends with the file at the latest, whether that is sorted or not.
    for (text, to_s, third_s) in [
        ("0.0\n1\n", 100, 2),
        ("1.0\n0\n", 100, 2),
        ("1.0\n0\n9\n", 5, 5),
    ] {
        let config = TraceConfig {
            repeat: true,
            window_ns: Some((0, to_s * SECOND)),
            ..detected()
        };
        let times = read(format!("t_s\n{text}").as_bytes(), &config, 3).times;
        assert_eq!(times, [0, SECOND, third_s * SECOND], "{text}");
    }

    let single = read(
        b"at,work,user\n5,1,a\n",
        &TraceConfig {
            repeat: true,
            ..csv()
        },
        9,
    );
    assert!(
        single
            .error
            .expect("no length")
            .contains("too short to repeat")
    );

    let calls = b"end_s,duration_s\n4.5,3\n3.5,1\n";
    let sorted = TraceConfig {
        repeat: true,
        ..detected()
    };
    assert_eq!(
        read(calls, &sorted, 4).times,
        [0, 1, 2, 3].map(|s| s * SECOND)
    );
}

fn gzip(bytes: &[u8]) -> Vec<u8> {
    let mut writer = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    writer.write_all(bytes).expect("memory");
    writer.finish().expect("memory")
}

/// Concatenated compressed streams are read to the end. A truncated one is an error.
#[test]
fn compressed_files_are_read() {
    let row = |i: u32| format!("{i},1,u{i}\n");
    let first = "at,work,user\n".to_owned() + &(0..40_000).map(row).collect::<String>();
    let second: String = (40_000..50_000).map(row).collect();
    let bytes = [gzip(first.as_bytes()), gzip(second.as_bytes())].concat();

    let result = read(&bytes, &csv(), usize::MAX);
    assert_eq!((result.times.len(), result.error), (50_000, None));
    let error = read(&bytes[..bytes.len() / 2], &csv(), usize::MAX).error;
    assert!(error.expect("cut off").starts_with("shop.csv"));
}

/// Fragments of files in all formats. Some are invalid in every format.
const PIECES: [&str; 13] = [
    "at,work,user\n",
    "app,func,end_timestamp,duration\n",
    "start_ms,took_ms,status\n",
    "1,2,3\n",
    "a,f,9223372036854775807,1e300\n",
    "2023-11-16 18:15:46.68,18446744073709551615,200\n",
    "9999-12-31T23:59:59.999999999Z,1,200\n",
    "9223372036854775807,1,200\n",
    "1 - - [10/Oct/9999:13:55:36 -0700] \"GET / H\" 1 1 99999999999\n",
    "1 - - [10/Oct/1970:00:00:00 +2359] \"GET / H\" 1 1 1e12\n",
    "\"",
    "\u{feff}",
    ",,,,,,\r\n",
];

/// Generates a part of a file, which is usually one of the [`PIECES`], and otherwise random bytes.
fn piece() -> impl Strategy<Value = Vec<u8>> {
    let known = proptest::sample::select(&PIECES[..]).prop_map(|text| text.as_bytes().to_vec());
    let random = proptest::collection::vec(any::<u8>(), 0..40);
    prop_oneof![4 => known, 1 => random]
}

/// Joins the pieces of a file. `damage` is the position and the new value of a corrupted byte.
fn assemble_file(pieces: &[Vec<u8>], is_compressed: bool, damage: Option<(Index, u8)>) -> Vec<u8> {
    let plain = pieces.concat();
    let mut bytes = if is_compressed { gzip(&plain) } else { plain };
    if let Some((index, byte)) = damage
        && !bytes.is_empty()
    {
        let index = index.index(bytes.len());
        bytes[index] = byte;
    }
    bytes
}

/// Checks that the requests of a file are in order, and that each line is either replayed or counted.
fn check_reader(bytes: &[u8], config: &TraceConfig) -> Result<(), TestCaseError> {
    const LIMIT: usize = 200;

    let read = read(bytes, config, LIMIT);
    prop_assert!(read.times.is_sorted(), "{:?}", read.times);

    let is_one_pass = !config.repeat && config.window_ns.is_none();
    let has_reached_end = read.error.is_none() && read.times.len() < LIMIT;
    if is_one_pass
        && has_reached_end
        && let Some(skipped) = read.skipped
    {
        prop_assert_eq!(
            skipped.lines,
            read.times.len() as u64 + skipped.bad_count() + skipped.other_lines
        );
    }
    Ok(())
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(400))]

    /// No input makes a reader panic, go back in time, or lose a line without counting it. The
    /// inputs are random fragments and bytes, optionally compressed and corrupted.
    #[test]
    fn no_bytes_make_a_reader_panic(
        pieces in proptest::collection::vec(piece(), 0..12),
        is_compressed in any::<bool>(),
        damage in proptest::option::of((any::<Index>(), any::<u8>())),
        is_stated in any::<bool>(),
        has_window in any::<bool>(),
        repeat in any::<bool>(),
    ) {
        let mut config = if is_stated { csv() } else { detected() };
        config.window_ns = has_window.then_some((0, 5 * SECOND));
        config.repeat = repeat;
        check_reader(&assemble_file(&pieces, is_compressed, damage), &config)?;
    }
}
