//! Writes a generated history of requests in each kind of file, in any order, and reads it back.

use std::cmp::Reverse;

use jiff::Timestamp;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use sim_core::config::TraceConfig;
use sim_core::util::rng::mix;
use sim_core::util::time::MILLISECOND;

use super::{Outcome, detect};
use crate::order::Scan;
use crate::reader::TraceFile;
use crate::tests::{open, write_temporary_file};

/// 2026-11-24 10:00 UTC, in milliseconds since the Unix epoch.
const START_MS: u64 = 1_795_514_400_000;

/// Each kind of file: its stated format, the lines above its requests, and the line of a request. `<start:PATTERN>`
/// and `<end:PATTERN>` are dates, and the other words in angle brackets are the fields of [`Logged::write`].
const KINDS: [(&str, &str, &str); 29] = [
    (
        "",
        "",
        r#"Nov 24 10:00:00 lb haproxy[7]: 2001:db8::7:4000 [<start:%d/%b/%Y:%T%.3f>] www shop/web<n> 0/0/0/<ms>/<ms> <status> 5 - - ---- 1/1/1/1/0 0/0 {a b} "GET /a HTTP/1.1""#,
    ),
    (
        "",
        "",
        "::1:4000 [<start:%d/%b/%Y:%T%.3f>] www shop/web<n> 0/0/0/<ms>/<ms> <status>",
    ),
    (
        "",
        "",
        r#"[<start:%FT%T%.3fZ>] "GET /a HTTP/1.1" <status> - 0 5 <ms> <ms> "-" "a "b" c" "id" "shop" "192.0.2.<n>:80""#,
    ),
    (
        "",
        "",
        r#"::1 - - [<end:%d/%b/%Y:%T %z>] "GET /a HTTP/1.1" <status> 5 "-" "c" 310 <s> [shop] [] 192.0.2.<n>:80 5 <s> <status> id <end:%s%.3f>"#,
    ),
    (
        "",
        "",
        r#"::1 - - [<end:%d/%b/%Y:%T %z>] "GET /a HTTP/1.1" <status> 5 "-" "c" "3.29" <s> 192.0.2.<n>:80 <end:%s%.3f>"#,
    ),
    (
        "",
        "",
        r#"h2 <end:%FT%T%.6fZ> app/shop/1 192.0.2.9:1 192.0.2.<n>:80 0.000 <s> 0.000 <status> - 9 5 "GET /a HTTP/2.0" "c" - - group "Root=1" "-" "-" 0 <start:%FT%T%.6fZ>"#,
    ),
    (
        "",
        "",
        r#"<end:%FT%T%.6f%:z> heroku[router]: at=info path="/a" dyno=web.<n> connect=0ms service=<ms>ms status=<status>"#,
    ),
    (
        "",
        "",
        "level=info time=<end:%FT%T%.3fZ> status=<status> duration=<ms>ms pod=web<n>",
    ),
    (
        "log_format a '$msec|$status|$request|$upstream_addr|$upstream_response_time';",
        "",
        "<end:%s%.3f>|<status>|GET /a HTTP/1.1|192.0.2.9:80, 192.0.2.<n>:80|0.000, <s>",
    ),
    (
        r#"{"t":"$msec","u":"$upstream_addr","s":$status,"d":"$request_time"}"#,
        "",
        r#"{"t":"<end:%s%.3f>","u":"192.0.2.<n>:80","s":<status>,"d":"<s>"}"#,
    ),
    (
        r#"%h %{%d/%b/%Y %T}t.%{msec_frac}t %{%z}t \"%r\" %>s %D %{BALANCER_WORKER_NAME}e"#,
        "",
        r#"::1 <start:%d/%b/%Y %T%.3f %z> "GET /\"a\" HTTP/1.1" <status> <ms>000 http://web<n>"#,
    ),
    (
        r"log-format %{+Q}o\ %ci\ %Ts.%ms\ %Tq\ %si:%sp\ %ST\ %Ta\ %r",
        "",
        r#""::1" <start:%s%.3f> 0 "192.0.2.1":800<n> <status> <ms> "GET /a HTTP/1.1""#,
    ),
    (
        "%START_TIME(%Y/%m/%d %T.%3f)%,%RESPONSE_CODE%,%DURATION%,%UPSTREAM_HOST%\\n",
        "",
        "web-1 | <start:%Y/%m/%d %T%.3f>,<status>,<ms>,192.0.2.<n>:80",
    ),
    (
        "",
        "",
        r#"{"time":"<end:%FT%T%.3fZ>","res":{"statusCode":<status>},"duration_ms":<ms>,"pod":"web<n>"}"#,
    ),
    (
        "",
        "",
        r#"{"time":<start:%s%3f>,"status":<status>,"duration_ms":<ms>,"pod":"web<n>"}"#,
    ),
    (
        "",
        "",
        "{\"time\":<end:%s%3f>,\"elapsed_ms\":1}\n{\"time\":<end:%s%3f>,\"status\":<status>,\"latency_ms\":<ms>,\"pod\":\"web<n>\"}",
    ),
    (
        "",
        "time,duration_ms,status,server\n",
        "<end:%F %T%.3f>,<ms>,<status>,web<n>",
    ),
    (
        "",
        "time,duration_ms,status,server\n",
        "<start:%F %T%.3f>,<ms>,<status>,web<n>",
    ),
    (
        "",
        "sep=,\r\n@timestamp,duration,status,host.name\r\n",
        "\"<end:%b %-d, %Y @ %T%.3f>\",<ms> ms,<status> Reason,web<n>\r",
    ),
    (
        "",
        "TIMEGENERATED [UTC]\tDURATIONMS\tRESULTCODE\tAPPROLEINSTANCE\n",
        "<start:%-m/%-d/%Y, %-I:%M:%S%.3f %p>\t<ms>\t<status>\tweb<n>",
    ),
    (
        "",
        "Shop;;;\n;;;\nStart;Duration (ms);Status;Server\n",
        "<start:%d.%m.%Y %T%.3f>;<ms>,0;<status>;web<n>\n;;;",
    ),
    (
        "",
        "start,note,duration_ms,status,server\n",
        "<start:%d/%m/%Y %T%.3f>,\"a, \"\"b\"\"\n\nc\",<ms>,<status>,web<n>",
    ),
    (
        "",
        "end|duration_s|status|server\r",
        "<end:%s%.3f>|<s>|<status>|web<n>",
    ),
    (
        "",
        "time,target_ip,target_port,target_processing_time,elb_status_code,request_creation_time\n",
        "<end:%FT%T%.3fZ>,192.0.2.1,800<n>,<s>,<status>,<start:%FT%T%.3fZ>",
    ),
    (
        "",
        "timeStamp,elapsed,label,responseCode,threadName,success\n",
        "<start:%s%3f>,<ms>,home,<status>,user <start:%s%3f> <ms>,<success>",
    ),
    (
        "",
        "",
        r#"{"end_time":"<end:%FT%T%.3fZ>","msg":"finished call","code":<grpc>,"duration_ms":<ms>,"pod":"web<n>"}"#,
    ),
    (
        "",
        "",
        r#"{"level":30,"time":<end:%s%3f>,"hostname":"web<n>","res":{"statusCode":<status>},"responseTime":<ms>,"msg":"request completed"}"#,
    ),
    (
        "",
        "logged,duration_ms,sc-status,server\n",
        "<start:%F %T%.3f>,<ms>,<status>,web<n>",
    ),
    (
        "",
        "time,upstream_addr,duration_ms,status\n",
        "<start:%F %T%.3f>,192.0.2.<n>:80,<ms>,<status>",
    ),
];

/// A request of a history.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Logged {
    start_ms: u64,
    took_ms: u64,
    outcome: Outcome,
    server: u64,
}

impl Logged {
    /// Fills in the line `template` of a kind of file.
    fn write(&self, template: &str) -> String {
        let mut parts = template.split(['<', '>']);
        let mut line = parts.next().expect("a start").to_owned();
        while let (Some(field), Some(text)) = (parts.next(), parts.next()) {
            let date = |ms: u64, pattern| {
                let time = Timestamp::from_millisecond(ms.cast_signed()).expect("a time");
                time.strftime(pattern).to_string()
            };
            let value = match field.split_once(':').unwrap_or((field, "")) {
                ("start", pattern) => date(self.start_ms, pattern),
                ("end", pattern) => date(self.start_ms + self.took_ms, pattern),
                ("ms", _) => self.took_ms.to_string(),
                ("s", _) => format!("{}.{:03}", self.took_ms / 1_000, self.took_ms % 1_000),
                ("status", _) => ["504", "500", "200"][self.outcome as usize].to_owned(),
                ("grpc", _) => ["4", "13", "0"][self.outcome as usize].to_owned(),
                ("success", _) => (self.outcome == Outcome::Success).to_string(),
                _ => self.server.to_string(),
            };
            line.extend([&value, text]);
        }
        line
    }
}

/// Returns 400 requests to two servers, each of which has one worker that is 85% busy.
fn generate_history(seed: u64) -> Vec<Logged> {
    let mut free_ms = [0; 2];
    let mut start_ms = START_MS;
    let mut history = Vec::new();
    for index in 0..400 {
        let draw = |purpose: u64, range: u64| mix(mix(seed) ^ (4 * index + purpose)) % range;
        start_ms += draw(0, 60);
        let server = draw(1, 2);
        let free_ms = &mut free_ms[server as usize];
        *free_ms = start_ms.max(*free_ms) + 1 + draw(2, 100);
        history.push(Logged {
            start_ms,
            took_ms: *free_ms - start_ms,
            outcome: match draw(3, 30) {
                0 => Outcome::ApplicationError,
                1 => Outcome::OtherFailure,
                _ => Outcome::Success,
            },
            server,
        });
    }
    history
}

/// Returns the settings for a file in `format`, which is empty if the format is detected.
fn configure(format: &str) -> TraceConfig {
    let mut config = TraceConfig::default();
    config.layout.format = (!format.is_empty()).then(|| format.to_owned());
    config
}

/// Reads `text`. Servers are numbered by their first request.
fn read_history(text: &str, config: TraceConfig) -> Vec<Logged> {
    let temporary = write_temporary_file(text.as_bytes());
    let path = temporary.path().to_owned();
    let scan = Scan::new(&TraceFile { open, path, config });
    let scan = scan.unwrap_or_else(|error| panic!("{error}: {text:.400}"));
    assert_eq!(scan.skipped.bad_lines, [], "{text:.400}");

    let requests = &scan.sorted.expect("it is short").requests;
    let convert = |request: &crate::request::Request| Logged {
        start_ms: request.arrived_ns.cast_unsigned() / MILLISECOND,
        took_ms: request.logged_ns / MILLISECOND,
        outcome: request.outcome,
        server: u64::from(request.server != requests[0].server),
    };
    requests.iter().map(convert).collect()
}

/// Returns a text with the words of all kinds of files and formats, and the characters that are special in them.
fn generate_text(words: std::ops::Range<usize>) -> impl Strategy<Value = String> {
    let request = generate_history(0)[0];
    let texts = KINDS.iter().flat_map(|(format, header, line)| {
        [
            (*format).to_owned(),
            (*header).to_owned(),
            request.write(line),
        ]
    });
    let mut pieces: Vec<String> = Vec::new();
    for text in texts.chain(["é µs \u{feff}\t%[ %( ${ \\ %^ 1e999 ,'".to_owned()]) {
        pieces.extend(
            text.split_inclusive(|c: char| !c.is_alphanumeric())
                .map(str::to_owned),
        );
        pieces.push(text);
    }
    prop::collection::vec(prop::sample::select(pieces), words).prop_map(|pieces| pieces.concat())
}

/// Returns the settings of a test with that many `cases`, which are the same in every run.
fn seeded(cases: u32) -> ProptestConfig {
    ProptestConfig {
        cases,
        rng_seed: RngSeed::Fixed(1),
        failure_persistence: None,
        ..ProptestConfig::default()
    }
}

proptest! {
    #![proptest_config(seeded(4))]

    #[test]
    fn a_history_is_read_back_from_every_kind_of_file_in_any_order(seed: u64) {
        let mut history = generate_history(seed);
        history.sort_unstable();
        let first_server = history[0].server;
        for request in &mut history {
            request.server ^= first_server;
        }

        for (index, (format, header, template)) in (0..).zip(KINDS) {
            let mut written = history.clone();
            match (seed % 4 + index) % 4 {
                0 => {}
                1 => written.sort_by_key(|request| request.start_ms + request.took_ms),
                2 => written.sort_by_key(|request| Reverse(request.start_ms + request.took_ms)),
                _ => written.sort_by_key(|request| mix(request.start_ms)),
            }
            let line_end = if header.ends_with('\r') { "\r" } else { "\n" };
            let lines = written.iter().map(|request| request.write(template) + line_end);
            let text = header.to_owned() + &lines.collect::<String>();

            let mut read = read_history(&text, configure(format));
            read.sort_unstable();
            // A load generator names no servers.
            let mut history = history.clone();
            if !template.contains("<n>") {
                for request in &mut history {
                    request.server = 0;
                }
                history.sort_unstable();
            }
            prop_assert!(read == history, "{template}: {:?}", read.iter().zip(&history).find(|(a, b)| a != b));
        }
    }

    #[test]
    fn the_order_of_lines_with_whole_seconds_changes_no_arrival(seed: u64) {
        let template = r#"::1 - - [<end:%d/%b/%Y:%T %z>] "GET /a HTTP/1.1" <status> 5 <s> 192.0.2.<n>:80"#;
        let mut lines: Vec<String> = generate_history(seed).iter().map(|request| request.write(template)).collect();
        let mut config = configure("");
        config.service_time_unit_ns = Some(1_000 * MILLISECOND);
        let in_order = read_history(&lines.join("\n"), config.clone());
        lines.reverse();
        prop_assert_eq!(read_history(&lines.join("\n"), config), in_order);
    }
}

proptest! {
    #![proptest_config(seeded(300))]

    #[test]
    fn no_format_and_no_line_makes_the_parser_panic(
        kind in prop::sample::select(&KINDS[..]),
        format in prop::option::of(generate_text(1..12)),
        lines in prop::collection::vec(generate_text(1..20), 1..4),
        (cut, insertion) in (any::<prop::sample::Index>(), generate_text(0..3)),
    ) {
        let (own_format, header, template) = kind;
        let valid = generate_history(0)[0].write(template);
        let (start, end) = valid.split_at(valid.floor_char_boundary(cut.index(valid.len())));
        let text = format!("{header}{valid}\n{start}{insertion}{end}\n{start}\n{}", lines.join("\n"));

        let Ok(log) = detect(&text, &configure(format.as_deref().unwrap_or(own_format))) else {
            return Ok(());
        };
        let mut scratch = log.syntax.create_scratch();
        let mut line_count = 0;
        let (records, rest) = log.syntax.split_block(&text, true, &mut line_count, &mut scratch);
        prop_assert_eq!((line_count, rest), (text.lines().count() as u64, ""));
        for (_, record) in records {
            if let Ok(Some(took_ns)) = log.parse(record, &mut scratch, |entry| entry.at_server_ns) {
                prop_assert!(took_ns < Some(400 * 86_400_000 * MILLISECOND), "{record}");
            }
        }
    }
}
