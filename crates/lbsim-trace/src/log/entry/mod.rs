//! Turns the cells of a line into a request, by the conventions of the program that wrote the line.

mod messages;

use std::borrow::Cow;
use std::net::SocketAddr;

use sim_core::model::trace::Stamp;
use sim_core::util::time::Nanos;

use super::bad_line::{BadLine, ParseError, ValueKind};
use super::census::Kind;
use super::fields::{Part, compile_header_format};
use super::format::LogFormat;
use super::outcome::{
    Outcome, STATUS_OK, STATUS_TOO_MANY_REQUESTS, convert_grpc_code, convert_grpc_name,
};
use super::records::{self, Pattern, Scratch, json};
use super::values::{self, NO_RESPONSE, is_placeholder, is_proxy_itself, last_attempt};

/// The status of a WebSocket, which lasts as long as its user stays, and occupies no worker meanwhile.
const STATUS_UPGRADE: u16 = 101;

/// The statuses with which a proxy responds if it cannot reach a server.
const STATUSES_UNREACHABLE: [u16; 2] = [502, 503];

/// What HAProxy logs as the time of a step that a request has not completed.
const NOT_COMPLETED: &str = "-1";

/// One logged request.
#[derive(Debug)]
pub struct Entry<'a> {
    /// The format of the line.
    pub log: &'a LogFormat,
    /// When the request reached the load balancer, in nanoseconds since the Unix epoch.
    pub arrived_ns: i64,
    /// The response time at the load balancer.
    pub took_ns: Option<Nanos>,
    /// The time that the server took to respond, including its own queue.
    pub at_server_ns: Option<Nanos>,
    /// Whether the logged time may have been spent without any server, as in failed attempts to connect.
    pub is_time_without_server: bool,
    /// The HTTP status code, or 0 if there was no response.
    pub status: u16,
    /// The kind of the line, in the log of an application.
    pub kind: Kind,
    /// The cell of each [`Part`].
    cells: [Option<Cow<'a, str>>; Part::COUNT],
}

impl LogFormat {
    /// Parses a `record`, and passes its request to `convert`.
    ///
    /// Returns `None` if the record is not about a request, or if the load balancer itself sent a successful
    /// response or a 429.
    pub fn parse<T>(
        &self,
        record: &str,
        scratch: &mut Scratch,
        convert: impl FnOnce(&Entry<'_>) -> T,
    ) -> Result<Option<T>, ParseError> {
        if record.starts_with('#') {
            let variables = |pattern: &Pattern| {
                Vec::from_iter(pattern.variables.iter().map(|it| it.name.clone()))
            };
            let own = self
                .syntax
                .pattern()
                .filter(|_| self.program.format_header.is_some());
            return match own.zip(compile_header_format(record)) {
                Some((own, other)) if variables(own) != variables(&other.pattern) => {
                    Err(ParseError::OtherHeader)
                }
                _ => Ok(None),
            };
        }

        let mut entry = Entry {
            log: self,
            arrived_ns: 0,
            took_ns: None,
            at_server_ns: None,
            is_time_without_server: false,
            status: STATUS_OK,
            kind: Kind::default(),
            cells: Default::default(),
        };
        match entry.read(record, scratch) {
            Ok(is_request) => Ok(is_request.then(|| convert(&entry))),
            Err(ParseError::Bad(reason)) if self.syntax.table().is_none() => {
                messages::classify(record, reason, self.program)
                    .map_or(Ok(None), |bad| Err(bad.into()))
            }
            Err(error) => Err(error),
        }
    }
}

impl<'a> Entry<'a> {
    /// Returns the text of a part, or an empty text if the line has no value for it.
    pub fn text(&self, part: Part) -> &str {
        self.cells[part as usize].as_deref().unwrap_or_default()
    }

    /// Returns the key of the request, if the format has one.
    pub fn key(&self) -> Option<&str> {
        let part = self.log.key?;
        let text = self.text(part);
        if part == Part::Client {
            // The port differs for each connection of a client.
            let host = text
                .rsplit_once(':')
                .filter(|_| text.parse::<SocketAddr>().is_ok());
            return Some(host.map_or(text, |(host, _)| host));
        }

        Some(find_target(text))
    }

    /// Returns the path of the request, without its method, host and query. It is empty if the line has none.
    pub fn path(&self) -> &str {
        let target = find_target(self.log.path().map_or("", |part| self.text(part)));
        let target = &target[..target
            .bytes()
            .position(|byte| byte == b'?')
            .unwrap_or(target.len())];
        if target.starts_with('/') {
            return target;
        }
        match target.split_once("://") {
            Some((_, url)) => url.find('/').map_or("/", |start| &url[start..]),
            None => target
                .find(" /")
                .map_or(target, |space| &target[space + 1..]),
        }
    }

    /// Returns how the request has ended.
    pub fn outcome(&self) -> Outcome {
        Outcome::new(
            self.status,
            self.text(Part::Success).eq_ignore_ascii_case("false"),
        )
    }

    /// Returns whether the request has succeeded.
    pub fn is_success(&self) -> bool {
        self.outcome() == Outcome::Success
    }

    /// Fills in this entry from `record`. Returns whether that is a request to a server.
    fn read(&mut self, record: &'a str, scratch: &'a mut Scratch) -> Result<bool, ParseError> {
        let log = self.log;
        let add_to_kind = |name: &str, value: &str| {
            if log.is_from_application {
                self.kind.add_field(name, value);
            }
        };
        log.syntax.select(
            record,
            &log.selection,
            scratch,
            &mut self.cells,
            add_to_kind,
        )?;
        let names_proxy = is_proxy_itself(self.text(Part::Server));
        for (slot, _) in &log.selection {
            let Some(cell) = &mut self.cells[*slot] else {
                continue;
            };
            if let Some(items) = log.fields.items(*slot) {
                *cell = records::select_items(cell, items).to_owned().into();
            }
            if is_placeholder(cell) {
                *cell = "".into();
            }
        }
        if !self.has_cells_of_request()? {
            return Ok(false);
        }

        self.status = self.parse_status()?;
        let websocket_status = log.program.websocket_status.as_deref();
        if self.status == STATUS_UPGRADE || websocket_status == Some(self.text(Part::Status)) {
            return Ok(false);
        }
        let stamp_ns = self.parse_time(Part::Time)?;
        if let Some(prefix) = &log.prefix
            && !json::prefix_letters(record).eq(prefix.chars())
        {
            return Err(ParseError::OtherPrefix);
        }

        let latency_ns = self.parse_duration(Part::Latency)?;
        let service_ns = self.parse_duration(Part::Service)?;
        let is_local_response = names_proxy || self.is_local_response(latency_ns, service_ns);
        if self.text(Part::Connect) == NOT_COMPLETED
            && !log.fields.has(Part::Status)
            && !is_local_response
        {
            self.status = NO_RESPONSE;
        }
        // The proxy's own rate limit would also reject the request in front of a larger fleet.
        let is_failure = !self.is_success() && self.status != STATUS_TOO_MANY_REQUESTS;
        if is_local_response && (!is_failure || self.text(Part::Status).is_empty()) {
            return Ok(false);
        }

        self.set_times(stamp_ns, latency_ns, service_ns)?;
        self.kind.is_2xx = matches!(self.status, 200..300);
        self.kind.has_path = self.cells[Part::Path as usize].is_some();
        Ok(true)
    }

    /// Returns whether the line has the cells that a request has. Fails if it lacks one that every line must have.
    fn has_cells_of_request(&self) -> Result<bool, BadLine> {
        let LogFormat {
            fields, program, ..
        } = self.log;
        let marker = self.text(Part::Marker);
        if fields.has(Part::Marker) && (marker.is_empty() || !program.is_marker(marker)) {
            return Ok(false);
        }

        let is_absent = |part: Part| self.cells[part as usize].is_none();
        let lacks_status = fields[Part::Status]
            .as_ref()
            .filter(|_| is_absent(Part::Status));
        let lacks_duration = fields
            .main_duration()
            .filter(|_| is_absent(Part::Latency) && is_absent(Part::Service));
        if !self.log.syntax.has_events() {
            return match lacks_status.or(lacks_duration) {
                Some(field) => Err(BadLine::MissingField {
                    field: field.name.clone(),
                }),
                None => Ok(true),
            };
        }

        // Some loggers give only errors a status.
        if lacks_duration.is_some() || (lacks_status.is_some() && !self.log.is_zero_success) {
            return Ok(false);
        }

        let parts = [Part::Status, Part::Latency, Part::Service];
        let has_field = parts.iter().any(|part| fields.has(*part));
        let has_value = parts.iter().any(|part| !self.text(*part).is_empty());
        Ok(has_value || !has_field)
    }

    fn parse_status(&self) -> Result<u16, BadLine> {
        let is_grpc = self.log.is_grpc
            || self.log.program.grpc_marker.as_deref() == Some(self.text(Part::Marker));
        let status = match self.text(Part::Status) {
            _ if !self.log.fields.has(Part::Status) => STATUS_OK,
            "" | "0" | "0.0" if self.log.is_zero_success || is_grpc => STATUS_OK,
            "" | "false" | "False" | "FALSE" => NO_RESPONSE,
            "true" | "True" | "TRUE" => STATUS_OK,
            text => match values::parse_status(text).or_else(|| convert_grpc_name(text)) {
                Some(code) if is_grpc && code != NO_RESPONSE => convert_grpc_code(code),
                Some(status) => status,
                // A load generator can write the cause of a failure in place of a status.
                None if !self.is_success() => NO_RESPONSE,
                None => return Err(self.invalid_value(Part::Status)),
            },
        };
        Ok(status)
    }

    /// Returns the text of a time or a duration, with a decimal point and without thousands separators.
    fn normalize<'t>(
        &self,
        part: Part,
        text: &'t str,
    ) -> Result<(Cow<'t, str>, Option<Nanos>), ParseError> {
        let field = self.log.fields[part]
            .as_ref()
            .expect("the line has its cell");
        match field.style.normalize(text) {
            Some(text) => Ok((text, field.unit_ns)),
            None => Err(ParseError::AmbiguousNumber(field.name.clone())),
        }
    }

    fn parse_time(&self, part: Part) -> Result<i64, ParseError> {
        let (text, unit_ns) = self.normalize(part, self.text(part))?;
        let stamp = values::parse_stamp(&text, unit_ns, self.log.date_order);
        let (ns, _) = stamp.ok_or_else(|| self.invalid_value(part))?;
        Ok(ns.saturating_add_unsigned(self.parse_duration(Part::Fraction)?.unwrap_or(0)))
    }

    /// Parses the duration of `part`. Returns `None` if the line gives none.
    #[inline]
    fn parse_duration(&self, part: Part) -> Result<Option<Nanos>, ParseError> {
        match self.text(part) {
            "" => Ok(None),
            // NGINX lists one time per attempt. All but the last have failed, often by a timeout.
            attempts if part == Part::Service => {
                self.parse_duration_text(part, last_attempt(attempts))
            }
            text => self.parse_duration_text(part, text),
        }
    }

    fn parse_duration_text(&self, part: Part, text: &str) -> Result<Option<Nanos>, ParseError> {
        let (text, unit_ns) = self.normalize(part, text)?;
        let ns = values::parse_duration(&text, unit_ns).map_err(|()| self.invalid_value(part))?;
        let bias_ns = self.log.fields[part]
            .as_ref()
            .map_or(0, |field| field.bias_ns);
        Ok(ns.map(|ns| ns + bias_ns))
    }

    /// Returns whether the load balancer itself has responded.
    fn is_local_response(&self, latency_ns: Option<Nanos>, service_ns: Option<Nanos>) -> bool {
        let fields = &self.log.fields;
        if self.text(Part::Connect) == NOT_COMPLETED && fields.has(Part::Status) {
            return true;
        }

        let has_no_server = if self.log.is_from_proxy && fields.has(Part::Server) {
            self.text(Part::Server).is_empty()
        } else if fields.has(Part::Forwarded) {
            matches!(self.text(Part::Forwarded), "" | "0")
        } else {
            // The line has a response time, but no time at a server.
            fields.has(Part::Service) && latency_ns.is_some()
        };
        let lacks_latency = fields.has(Part::Latency) && latency_ns.is_none();
        // A stated field can be the whole response time, which the proxy's own responses have too.
        let has_other_time =
            self.log.is_service_stated && self.log.is_from_proxy && fields.has(Part::Server);
        (service_ns.is_none() && lacks_latency)
            || ((service_ns.is_none() || has_other_time) && has_no_server)
    }

    /// Sets the arrival and the durations, given the timestamp and the two durations that the line has.
    fn set_times(
        &mut self,
        stamp_ns: i64,
        latency_ns: Option<Nanos>,
        service_ns: Option<Nanos>,
    ) -> Result<(), ParseError> {
        let add_up = |parts: &[Part]| -> Result<Nanos, ParseError> {
            let durations_ns = parts
                .iter()
                .map(|part| Ok(self.parse_duration(*part)?.unwrap_or(0)));
            durations_ns.sum()
        };
        let time_offset_ns = add_up(&self.log.time_offsets)?;
        let latency_offset_ns = add_up(&self.log.latency_offsets)?;
        let mut waited_ns = self.parse_duration(Part::Waited)?.unwrap_or(0);
        // HAProxy's time to connect includes the failed attempts, and the pauses between them.
        if !matches!(self.text(Part::Retries), "" | "0" | "+0") {
            let unit_ns = self.log.fields[Part::Latency]
                .as_ref()
                .and_then(|field| field.unit_ns);
            let connect_ns = values::parse_duration(self.text(Part::Connect), unit_ns);
            waited_ns += connect_ns.ok().flatten().unwrap_or(0);
        }

        // The request counts only from the time at which the client has finished sending it.
        self.took_ns = latency_ns.map(|ns| ns.saturating_sub(latency_offset_ns));

        // NGINX lists the server of each attempt, and its response time covers all attempts.
        let servers = self.text(Part::Server);
        let has_failed_attempts = self.log.is_from_proxy
            && service_ns.is_none()
            && last_attempt(servers).len() < servers.len();
        let after_wait_ns = self.took_ns.map(|ns| ns.saturating_sub(waited_ns));
        self.at_server_ns = service_ns
            .or(after_wait_ns)
            .filter(|_| !has_failed_attempts);
        self.is_time_without_server = has_failed_attempts || self.has_failed_to_connect(service_ns);

        // A request without any duration was not completed, but has held its server until it ended.
        if latency_ns.or(service_ns).is_none() && !self.text(Part::End).is_empty() {
            self.took_ns = u64::try_from(self.parse_time(Part::End)? - stamp_ns).ok();
        }

        self.arrived_ns = match self.log.stamp {
            Stamp::Start => stamp_ns.saturating_add_unsigned(time_offset_ns),
            Stamp::End => {
                stamp_ns.saturating_sub_unsigned(self.took_ns.or(service_ns).unwrap_or(0))
            }
        };
        Ok(())
    }

    /// Returns whether the last attempt got no connection to its server. If the format has no time to connect, only
    /// the status and the lack of a `service_ns` can show that.
    fn has_failed_to_connect(&self, service_ns: Option<Nanos>) -> bool {
        if self.is_success() {
            return false;
        }
        if !self.log.fields.has(Part::Connect) {
            let is_unreachable = STATUSES_UNREACHABLE.contains(&self.status);
            return self.log.is_from_proxy && service_ns.is_none() && is_unreachable;
        }

        let last = self.text(Part::Connect).rsplit(' ').next();
        matches!(last, Some("" | "-" | NOT_COMPLETED))
    }

    /// Returns the reason to skip a line whose `part` cannot be parsed.
    fn invalid_value(&self, part: Part) -> BadLine {
        let field = self.log.fields[part]
            .as_ref()
            .expect("the line has its cell");
        BadLine::InvalidValue {
            field: field.name.clone(),
            expected: if part == Part::Status {
                ValueKind::Status
            } else {
                ValueKind::Time
            },
        }
    }
}

/// Returns the `/a` in `GET /a HTTP/1.1`, or else the whole `text`.
fn find_target(text: &str) -> &str {
    let is_space = |byte: u8| byte == b' ';
    match (
        text.bytes().position(is_space),
        text.bytes().rposition(is_space),
    ) {
        (Some(first), Some(last)) if first < last && text[last..].starts_with(" HTTP/") => {
            &text[first + 1..last]
        }
        _ => text,
    }
}
