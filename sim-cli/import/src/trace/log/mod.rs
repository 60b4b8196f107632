//! Logs of load balancers, web servers and services. The format is recognised by the lines.

mod known; // the formats of programs
mod names; // what a named field means
pub(crate) mod split; // the fields of a line

use std::borrow::Cow;
use std::net::SocketAddr;
use std::str::FromStr;

use sim_core::base::rng;
use sim_core::base::time::{MICROSECOND, MILLISECOND, Nanos, SECOND, show};
use sim_core::document::settings::settings;
use sim_core::document::units::parse_duration;
use sim_core::model::key_parts::{BLOCK, RecordedPrompt};
use sim_core::model::trace::Stamp;

pub use names::{meaning, text as field_text};

use super::times::{parse_date_time, parse_nanos, parse_stamp};

/// Lines from which a format is recognised.
const SAMPLE: usize = 1_000;

/// No request takes longer: a year [ns].
const LENGTH_MAX: Nanos = 366 * 86_400 * SECOND;

settings! {
    /// What a line may say of a request.
    #[derive(Copy, Eq)]
    pub enum Part {
        "time" => Time;
        /// From the arrival at the load balancer to the end: a length, or the moment at which it began.
        "took" => Took;
        /// Of that, until the request was sent to a server.
        "waited" => Waited;
        /// Of that, until the server had answered.
        "service" => Service;
        "status" => Status;
        /// The group of servers among which the load balancer selected.
        "backend" => Backend;
        "server" => Server;
        "key" => Key;
        "client" => Client;
        /// What a line is about: some programs have several for a request.
        "kind" => Kind;
        /// Tokens of a request to a language model.
        "prompt" => Prompt;
        /// Tokens of the answer.
        "output" => Output;
    }
}

const PARTS: usize = Part::WORDS.len();
/// Parts that are lengths of time.
const LENGTHS: [Part; 3] = [Part::Took, Part::Waited, Part::Service];

/// A field that the user names, and the unit of its values [ns].
#[derive(Clone, Debug)]
pub struct NamedField {
    pub part: Part,
    pub name: String,
    pub unit_ns: Option<Nanos>,
}

impl FromStr for NamedField {
    type Err = String;

    /// `took=req.latency:us`
    fn from_str(text: &str) -> Result<Self, String> {
        let names = Part::WORDS[..9].join(", ");
        let form = || format!("write PART=NAME or PART=NAME:UNIT; parts are {names}");
        let (part, name) = text.split_once('=').ok_or_else(form)?;
        let part = Part::named(part).ok_or_else(form)?;
        let with_unit = name.rsplit_once(':').map(|(name, text)| (name, unit(text)));
        let (name, unit_ns) = with_unit
            .filter(|found| found.1.is_some())
            .unwrap_or((name, None));
        Ok(Self {
            part,
            name: name.to_owned(),
            unit_ns,
        })
    }
}

/// A field of a line.
#[derive(Clone, Debug)]
struct Field {
    /// Its number, if it has no name.
    name: String,
    /// From the time in brackets on, or from the first field.
    number: usize,
    /// Some numbers of `0/0/0/27/27`, or one half of `shop/web1`: the first one, and the one after the last.
    inner: Option<(usize, usize)>,
    /// [ns]; 0: the text shows it.
    unit_ns: Nanos,
}

impl Field {
    fn new(columns: &[Column], number: usize, unit_ns: Nanos) -> Self {
        Self {
            name: columns[number].0.clone(),
            number,
            inner: None,
            unit_ns,
        }
    }
}

/// By [`Part`].
type Fields = [Option<Field>; PARTS];

/// The name of a field, or its number, and what some lines have there.
type Column = (String, Vec<String>);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Syntax {
    /// Fields between blanks, quotes and brackets.
    Text,
    Json,
    /// Columns with this separator.
    Table(u8),
}

#[derive(Clone, Debug)]
pub struct Log {
    /// The program, for people.
    pub name: &'static str,
    /// The program, for a scenario; empty: unknown.
    pub system: &'static str,
    pub stamp: Stamp,
    /// Of the lines' times [ns].
    pub resolution_ns: Nanos,
    /// The part that is the key of a request.
    pub key: Option<Part>,
    syntax: Syntax,
    fields: Fields,
}

#[derive(Clone, Debug)]
pub struct Entry<'a> {
    pub log: &'a Log,
    /// Start or end [ns since 1970].
    pub stamp_ns: i64,
    /// From the arrival at the load balancer to the end [ns].
    pub took_ns: Option<Nanos>,
    /// Until the request was sent to a server [ns].
    pub waited_ns: Nanos,
    /// From then on, until the server had answered [ns]: its own queue included.
    pub at_server_ns: Option<Nanos>,
    /// 0: no answer.
    pub status: u16,
    pub prompt: Option<RecordedPrompt>,
    /// By [`Part`].
    texts: [Cow<'a, str>; PARTS],
}

impl Entry<'_> {
    /// What the line says of a part; empty: nothing.
    pub fn text(&self, part: Part) -> &str {
        let text = &*self.texts[part as usize];
        match part {
            // After retries, NGINX names all servers: `192.0.2.1:80, 192.0.2.2:80`.
            Part::Server => text.rsplit([',', ' ']).next().unwrap_or(text),
            // The path in `GET /a HTTP/1.1`.
            Part::Key => {
                let path = text
                    .split_once(' ')
                    .and_then(|(_, rest)| rest.rsplit_once(" HTTP/"));
                path.map_or(text, |(path, _)| path)
            }
            // Each connection has a port of its own.
            Part::Client if text.parse::<SocketAddr>().is_ok() => {
                text.rsplit_once(':').map_or(text, |(host, _)| host)
            }
            _ => text,
        }
    }

    /// Answered by a server, and in full: other times tell how patient somebody was. 499 is a client that went away.
    pub const fn is_good(&self) -> bool {
        matches!(self.status, 100..=498)
    }

    /// When it reached the load balancer [ns since 1970].
    pub fn arrived_ns(&self) -> i64 {
        let took_ns = self.took_ns.filter(|_| self.log.stamp == Stamp::End);
        self.stamp_ns.saturating_sub_unsigned(took_ns.unwrap_or(0))
    }
}

impl Log {
    /// Recognises the format of a file by its first lines. Fields that the user names come first.
    pub fn recognise(head: &str, named: &[NamedField]) -> Result<Self, String> {
        let lines = head.lines().map(str::trim).filter(|line| !line.is_empty());
        let mut lines: Vec<&str> = lines.take(SAMPLE).collect();
        let header = names::hidden_header(&lines);
        if let Some(header) = &header {
            lines.retain(|line| !line.starts_with('#'));
            lines.insert(0, header);
        }
        let Some(first) = lines.first() else {
            return Err("is empty".to_owned());
        };
        let summaries = ["1/(1-Percentile)", "Interval_Compressed_Histogram"];
        if lines
            .iter()
            .any(|line| summaries.iter().any(|mark| line.contains(mark)))
        {
            return Err("has percentiles, and no single requests: give the access log instead, or write them into a scenario: \
                        lbsim new --service p50=42ms,p99=300ms"
                .to_owned());
        }
        // Any line may be damaged or of another program.
        let is_object = |line: &&str| line.starts_with('{') && line.ends_with('}');
        let (objects, texts): (Vec<&str>, Vec<&str>) = lines.iter().copied().partition(is_object);
        let requests = known::requests(&texts);
        let (columns, syntax) = if objects.len() > requests.len() {
            (names::of_objects(&lines), Syntax::Json)
        } else if let Some(separator) = names::separator(first, named, header.is_some()) {
            (names::of_table(&lines, separator), Syntax::Table(separator))
        } else if requests.is_empty() {
            return Err(format!(
                "is no log that lbsim knows; its first line is `{first:.100}`"
            ));
        } else {
            (known::columns(requests), Syntax::Text)
        };
        let mut log = names::log(&columns, syntax, &lines, named)?;
        let times = lines.iter().filter_map(|line| log.time(line));
        let resolution_ns = times.map(|(_, resolution_ns)| resolution_ns).min();
        log.resolution_ns = resolution_ns.ok_or_else(|| {
            format!("no time is found in its lines, such as `{first:.100}`; name its field")
        })?;
        Ok(log)
    }

    /// The format of a CSV file with this header, in which only these columns count.
    pub fn stated(header: &str, named: &[NamedField]) -> Result<Self, String> {
        let columns = names::of_table(&[header], b',');
        let mut fields = [const { None }; PARTS];
        for NamedField {
            part,
            name,
            unit_ns,
        } in named
        {
            fields[*part as usize] = Some(names::field(name, &columns, unit_ns.unwrap_or(0))?);
        }
        let key = fields[Part::Key as usize].as_ref().map(|_| Part::Key);
        let (name, system, stamp, syntax) = ("", "", Stamp::Start, Syntax::Table(b','));
        Ok(Self {
            name,
            system,
            stamp,
            resolution_ns: 1,
            key,
            syntax,
            fields,
        })
    }

    /// Follows a comment that names the columns of the lines below it.
    pub fn rename(&mut self, comment: &str) {
        let header = names::hidden_header(&[comment, "-"]).unwrap_or_default();
        let columns = names::of_table(&[&header], b' ');
        for field in &mut self.fields {
            let renamed = |old: Field| names::field(&old.name, &columns, old.unit_ns).ok();
            *field = field.take().and_then(renamed);
        }
    }

    /// Whether a line is the header of a table.
    pub fn is_header(&self, line: &str) -> bool {
        matches!(self.syntax, Syntax::Table(_)) && self.time(line).is_none()
    }

    /// Reads arrivals only.
    pub fn forget_times(&mut self) {
        for part in LENGTHS {
            self.fields[part as usize] = None;
        }
    }

    pub const fn has(&self, part: Part) -> bool {
        self.fields[part as usize].is_some()
    }

    /// Where the response times come from, for people.
    pub fn describe_took(&self) -> String {
        let Some(Field { name, unit_ns, .. }) = &self.fields[Part::Took as usize] else {
            return "no response times".to_owned();
        };
        let after = if self.syntax == Syntax::Text {
            " after the time"
        } else {
            ""
        };
        let unit = if *unit_ns > 0 {
            &format!(" in units of {}", show(*unit_ns))
        } else {
            ""
        };
        format!("response times from field {name}{after}{unit}")
    }

    /// The request to a server in a line; `None`: it is about something else, as some lines of services are, or the load balancer
    /// answered by itself. `number`: that of the line.
    pub fn parse<'a>(&'a self, line: &'a str, number: u64) -> Result<Option<Entry<'a>>, String> {
        let mut texts = match self.texts(line) {
            _ if line.starts_with('#') => return Ok(None),
            _ if self.system == "haproxy" && known::is_news(line) => return Ok(None),
            texts => texts?,
        };
        texts
            .iter_mut()
            .filter(|text| is_nothing(text))
            .for_each(|text| *text = "".into());
        let text = |part: Part| &*texts[part as usize];
        // k6 writes of other things too.
        if self.has(Part::Kind) && text(Part::Kind) != "http_req_duration" {
            return Ok(None);
        }
        let wrong = |part: Part| {
            let name = self.fields[part as usize]
                .as_ref()
                .map_or("", |field| &field.name);
            let what = match part {
                Part::Status => "status",
                Part::Prompt | Part::Output | Part::Key => "part of a prompt",
                _ => "time",
            };
            format!("`{name}`: `{:.60}` is no {what}", text(part))
        };
        let status = match text(Part::Status) {
            "" if !self.has(Part::Status) => 200,
            // Services write of other things too.
            "" if self.syntax == Syntax::Json && text(Part::Took).is_empty() => return Ok(None),
            "" | "-1" => 0,
            // JMeter
            text if text.starts_with("Non HTTP") => 0,
            status => status.parse().map_err(|_| wrong(Part::Status))?,
        };
        let (mut stamp_ns, _) = self
            .stamp(text(Part::Time))
            .ok_or_else(|| wrong(Part::Time))?;
        if self.resolution_ns == SECOND {
            stamp_ns += within_second(stamp_ns, number);
        }
        let length = |part| parse_length(text(part), self.unit_ns(part)).map_err(|()| wrong(part));
        let took_ns = match parse_date_time(text(Part::Took)) {
            Some(start_ns) => u64::try_from(stamp_ns - start_ns)
                .ok()
                .filter(|ns| *ns < LENGTH_MAX),
            None => length(Part::Took)?,
        };
        let waited_ns = length(Part::Waited)?.unwrap_or(0);
        let after_wait_ns = took_ns.map(|ns| ns.saturating_sub(waited_ns));
        let at_server_ns = length(Part::Service)?.or(after_wait_ns);
        let prompt = if self.has(Part::Prompt) {
            let tokens = |part| text(part).parse::<u32>().map_err(|_| wrong(part));
            let tokens = [tokens(Part::Prompt)?, tokens(Part::Output)?];
            let mut blocks: Box<[u64]> = Box::default();
            if self.syntax == Syntax::Json {
                blocks = serde_json::from_str(text(Part::Key)).map_err(|_| wrong(Part::Key))?;
                if blocks.len() != tokens[0].div_ceil(BLOCK) as usize {
                    return Err(wrong(Part::Key));
                }
            }
            Some(RecordedPrompt { tokens, blocks })
        } else {
            None
        };
        let is_own = (self.has(Part::Server) && text(Part::Server).is_empty())
            || (self.has(Part::Took) && took_ns.is_none());
        let entry = Entry {
            log: self,
            stamp_ns,
            took_ns,
            waited_ns,
            at_server_ns,
            status,
            prompt,
            texts,
        };
        Ok(Some(entry).filter(|entry| !(is_own && entry.is_good())))
    }

    /// The time of a line and its resolution [ns].
    pub fn time(&self, line: &str) -> Option<(i64, Nanos)> {
        self.stamp(&self.texts(line).ok()?[Part::Time as usize])
    }

    fn stamp(&self, text: &str) -> Option<(i64, Nanos)> {
        // Sums with it must not overflow.
        parse_stamp(text, self.unit_ns(Part::Time)).filter(|(ns, _)| *ns < i64::MAX / 2)
    }

    fn unit_ns(&self, part: Part) -> Nanos {
        self.fields[part as usize]
            .as_ref()
            .map_or(0, |field| field.unit_ns)
    }

    /// The text of each part; empty where the line says nothing.
    fn texts<'a>(&self, line: &'a str) -> Result<[Cow<'a, str>; PARTS], String> {
        let fields = match self.syntax {
            Syntax::Json => {
                let object = serde_json::from_str(line).map_err(|_| "is no JSON object")?;
                let text = |field: &Field| names::text(&object, &field.name).unwrap_or_default();
                let fields = self.fields.each_ref();
                return Ok(fields.map(|field| field.as_ref().map_or_else(String::new, text).into()));
            }
            Syntax::Table(separator) => split::table(line, separator),
            Syntax::Text => split::text(line),
        };
        let is_text = self.syntax == Syntax::Text;
        let from = if is_text {
            known::start(&fields).ok_or("has no time")?
        } else {
            0
        };
        let last = self
            .fields
            .iter()
            .flatten()
            .map(|field| field.number)
            .max()
            .unwrap_or(0);
        if fields.len() <= from + last {
            return Err(format!(
                "has {} of {} fields",
                fields.len(),
                from + last + 1
            ));
        }
        let mut parts = self.fields.each_ref().map(|field| {
            let Some(Field { number, inner, .. }) = field else {
                return "";
            };
            let text = fields[from + number];
            let text = if is_text { split::value(text) } else { text };
            inner.map_or(text, |(first, end)| split::timers(text, first, end))
        });
        if is_text {
            let request = fields[from + 1..]
                .iter()
                .find(|field| field.starts_with('"'));
            parts[Part::Key as usize] = request.map_or("", |text| split::value(text));
            if from > 0 && !self.has(Part::Client) {
                parts[Part::Client as usize] = split::client(&fields[..from]);
            }
        }
        Ok(parts.map(Cow::Borrowed))
    }
}

/// Whether a text has a line of a web server or a load balancer.
pub fn is_plain(text: &str) -> bool {
    !known::requests(&text.lines().take(SAMPLE).collect::<Vec<_>>()).is_empty()
}

/// Whether this holds for most values that say something.
fn are_most(values: &[String], is: impl Fn(&str) -> bool) -> bool {
    let values = || values.iter().filter(|value| !is_nothing(value));
    values().filter(|value| is(value)).count() * 2 > values().count()
}

/// What logs write for nothing.
fn is_nothing(text: &str) -> bool {
    matches!(text, "" | "-" | "null") || text.ends_with("<NOSRV>")
}

/// Where lines know only the second, requests come at any moment within it [ns], always at the same one.
fn within_second(stamp_ns: i64, line: u64) -> i64 {
    let bits = rng::mix(rng::mix(stamp_ns.cast_unsigned()) ^ line);
    ((u128::from(bits) * u128::from(SECOND)) >> 64) as i64
}

/// A length of time [ns], in this unit or with its own: `0.031`, `27ms`, `1m2.5s`; of a list `0.001, 0.034` the sum. `None`:
/// there was none (`-`, or below 0).
fn parse_length(text: &str, unit_ns: Nanos) -> Result<Option<Nanos>, ()> {
    let parts = text.split([',', ' ', ':', '/']);
    let mut parts = parts.filter(|part| !part.is_empty() && !part.starts_with('-'));
    let sum_ns = parts.try_fold(None, |sum_ns: Option<Nanos>, part| {
        let ns = match part.trim_start_matches('+') {
            part if part.ends_with(char::is_alphabetic) => parse_duration(part).ok(),
            part => parse_nanos(part, unit_ns.max(1)),
        };
        let sum_ns = sum_ns.unwrap_or(0).checked_add(ns?);
        sum_ns.filter(|ns| *ns < LENGTH_MAX).map(Some)
    });
    sum_ns.ok_or(())
}

/// The length of a unit [ns].
pub fn unit(name: &str) -> Option<Nanos> {
    match name.to_ascii_lowercase().as_str() {
        "ns" | "nanos" | "nanoseconds" => Some(1),
        "us" | "µs" | "μs" | "micros" | "microseconds" => Some(MICROSECOND),
        "ms" | "msec" | "millis" | "milliseconds" => Some(MILLISECOND),
        "s" | "sec" | "secs" | "seconds" => Some(SECOND),
        "m" | "min" => Some(60 * SECOND),
        "h" => Some(3_600 * SECOND),
        _ => None,
    }
}

#[cfg(test)]
mod tests;
