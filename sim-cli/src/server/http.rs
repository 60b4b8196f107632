//! The subset of HTTP/1.1 that a page on the same machine needs: one request per connection, with a
//! body of known length.

#![expect(
    clippy::disallowed_types,
    reason = "requests time out in wall-clock time"
)]

use std::io::{self, Read, Write};
use std::net::TcpStream;
use std::time::{Duration, Instant};

/// The largest size of the request line and the headers together, in bytes.
const MAX_HEAD_BYTES: usize = 8 << 10;
const MAX_HEADERS: usize = 64;
/// The largest request body, in bytes. It limits memory use, and no scenario comes close to it.
const MAX_BODY_BYTES: usize = 32 << 20;
/// How long to wait for a TCP reset from a client that has disconnected. On loopback it arrives
/// within this time.
const RESET_WAIT: Duration = Duration::from_millis(50);
/// How long a client may take to send a complete request.
pub const RECEIVE_TIMEOUT: Duration = Duration::from_secs(10);

/// A complete HTTP request.
pub struct Request {
    /// The method, such as `GET`.
    pub method: String,
    /// The request target, such as `/run`.
    pub path: String,
    /// The names, in lowercase, and the values.
    headers: Vec<(String, String)>,
    /// The body. It is empty without a `Content-Length`.
    pub body: Vec<u8>,
}

/// Why a request could not be read.
#[derive(Debug, PartialEq, Eq)]
pub struct HttpError {
    /// The status code of the response.
    pub status: u16,
    /// The message for the client.
    pub reason: &'static str,
}

impl HttpError {
    const fn new(status: u16, reason: &'static str) -> Self {
        Self { status, reason }
    }
}

impl Request {
    /// Returns the value of the first header with this lowercase name.
    pub fn header(&self, name: &str) -> Option<&str> {
        let entry = self.headers.iter().find(|(header, _)| header == name);
        entry.map(|(_, value)| value.as_str())
    }

    /// Reads a request, which must arrive completely `within` the given time.
    pub fn receive(stream: &TcpStream, within: Duration) -> Result<Self, HttpError> {
        let deadline = Instant::now() + within;
        let mut bytes = Vec::new();
        let (mut request, length) = loop {
            if let Some(head) = Self::parse_head(&bytes)? {
                break head;
            }
            if bytes.len() > MAX_HEAD_BYTES {
                return Err(HttpError::new(431, "the headers are too long"));
            }
            read_more(stream, deadline, &mut bytes)?;
        };
        request.body = bytes.split_off(length);
        let length = request.header("content-length").map_or(Ok(0), str::parse);
        let length: usize =
            length.map_err(|_| HttpError::new(400, "Content-Length is not a number"))?;
        if request.header("transfer-encoding").is_some() {
            return Err(HttpError::new(411, "Content-Length is required"));
        }
        if length > MAX_BODY_BYTES {
            return Err(HttpError::new(
                413,
                "the request body is larger than 32 MiB",
            ));
        }
        while request.body.len() < length {
            read_more(stream, deadline, &mut request.body)?;
        }
        request.body.truncate(length);
        Ok(request)
    }

    /// Parses the request line and the headers. Returns the request without its body and the number
    /// of bytes consumed, or `None` if the headers are incomplete.
    fn parse_head(bytes: &[u8]) -> Result<Option<(Self, usize)>, HttpError> {
        let mut headers = [httparse::EMPTY_HEADER; MAX_HEADERS];
        let mut head = httparse::Request::new(&mut headers);
        let parsed = head
            .parse(bytes)
            .map_err(|_| HttpError::new(400, "malformed HTTP request"))?;
        let httparse::Status::Complete(length) = parsed else {
            return Ok(None);
        };
        let headers = head.headers.iter().map(|header| {
            (
                header.name.to_ascii_lowercase(),
                String::from_utf8_lossy(header.value).into_owned(),
            )
        });
        let request = Self {
            headers: headers.collect(),
            method: head.method.unwrap_or_default().to_owned(),
            path: head.path.unwrap_or_default().to_owned(),
            body: Vec::new(),
        };
        Ok(Some((request, length)))
    }
}

/// Reads the next bytes from the client, and tries again after an interruption.
///
/// On Linux, suspending and resuming the process interrupts each read that has a timeout, even
/// without a signal handler. That says nothing about the client.
pub fn read(mut stream: &TcpStream, buffer: &mut [u8]) -> io::Result<usize> {
    loop {
        match stream.read(buffer) {
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            result => return result,
        }
    }
}

/// Appends the next bytes from the client to `bytes`. Fails if the `deadline` passes first.
fn read_more(stream: &TcpStream, deadline: Instant, bytes: &mut Vec<u8>) -> Result<(), HttpError> {
    const TIMED_OUT: HttpError = HttpError::new(408, "the request timed out");
    let remaining = deadline.saturating_duration_since(Instant::now());
    // This fails for a timeout of 0, which means that the deadline has passed.
    stream
        .set_read_timeout(Some(remaining))
        .map_err(|_| TIMED_OUT)?;
    let mut buffer = [0; 16 << 10];
    match read(stream, &mut buffer) {
        Ok(0) => Err(HttpError::new(400, "the request is incomplete")),
        Ok(count) => {
            bytes.extend_from_slice(&buffer[..count]);
            Ok(())
        }
        Err(_) => Err(TIMED_OUT),
    }
}

/// Discards what the client still sends, for a limited time.
pub fn drain(stream: &TcpStream, within: Duration) {
    let deadline = Instant::now() + within;
    let mut bytes = Vec::new();
    while read_more(stream, deadline, &mut bytes).is_ok() {
        bytes.clear();
    }
}

/// Returns whether a client that has closed its sending side still waits for the response. A client
/// that has disconnected resets the connection when it gets an interim response.
pub fn is_client_waiting(mut stream: &TcpStream) -> bool {
    let is_sent = stream.write_all(b"HTTP/1.1 102 Processing\r\n\r\n").is_ok();
    std::thread::sleep(RESET_WAIT);
    is_sent && matches!(stream.take_error(), Ok(None))
}

/// Writes the status line and the headers of a response. Closing the connection ends the body. Each
/// of the `extra_headers` must end with CRLF.
pub fn write_head(
    mut stream: &TcpStream,
    status: u16,
    content_type: &str,
    extra_headers: &str,
) -> io::Result<()> {
    let reason = if status == 200 { "OK" } else { "Refused" };
    let head = format!(
        "HTTP/1.1 {status} {reason}\r\nContent-Type: {content_type}\r\nConnection: close\r\n\
         Cache-Control: no-store\r\nX-Content-Type-Options: nosniff\r\n{extra_headers}\r\n"
    );
    stream.write_all(head.as_bytes())
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;

    use proptest::prelude::*;

    use super::*;

    /// Each byte that a slow client sends must not extend the deadline.
    #[test]
    fn a_request_that_trickles_in_times_out() {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
        let address = listener.local_addr().expect("an address");
        std::thread::spawn(move || {
            let mut client = TcpStream::connect(address).expect("connected");
            while client.write_all(b"G").is_ok() {
                std::thread::sleep(Duration::from_millis(10));
            }
        });
        let (stream, _) = listener.accept().expect("a client");
        let received = Request::receive(&stream, Duration::from_millis(100));
        assert_eq!(
            received.err(),
            Some(HttpError::new(408, "the request timed out"))
        );
    }

    proptest! {
        #[test]
        fn parsing_arbitrary_bytes_never_panics(bytes: Vec<u8>, line in "(GET|POST) /[a-z]* HTTP/1.1\r\n[A-Za-z: \r\n]*") {
            let _ = Request::parse_head(&bytes);
            let _ = Request::parse_head(line.as_bytes());
        }
    }
}
