//! The part of HTTP/1.1 that a page on the same computer needs: one request a connection, and a body of known length.

#![expect(clippy::disallowed_types, reason = "a client gets limited time")]

use std::io::{self, Read, Write};
use std::net::TcpStream;
use std::time::{Duration, Instant};

/// Longest first line and headers together [bytes].
const HEAD_MAX: usize = 8 << 10;
const HEADERS_MAX: usize = 64;
/// The largest request body, in bytes. The page sends up to 20 MB of access logs in Base64.
const BODY_MAX: usize = 32 << 20;
/// On one computer a connection is refused within this time.
const REFUSAL_MAX: Duration = Duration::from_millis(50);
/// A request must be complete after this time.
pub const RECEIVE_MAX: Duration = Duration::from_secs(10);

pub struct Request {
    pub method: String,
    pub path: String,
    /// Names in lower case.
    headers: Vec<(String, String)>,
    pub body: Vec<u8>,
}

/// Why a request gets no answer: status and reason.
pub type Refusal = (u16, &'static str);

impl Request {
    pub fn header(&self, name: &str) -> Option<&str> {
        let found = self.headers.iter().find(|(header, _)| header == name);
        found.map(|(_, value)| value.as_str())
    }

    pub fn receive(stream: &TcpStream, within: Duration) -> Result<Self, Refusal> {
        let until = Instant::now() + within;
        let mut bytes = Vec::new();
        let (mut request, length) = loop {
            if let Some(head) = Self::head(&bytes)? {
                break head;
            }
            if bytes.len() > HEAD_MAX {
                return Err((431, "the headers are too long"));
            }
            more(stream, until, &mut bytes)?;
        };
        request.body = bytes.split_off(length);
        let length = request.header("content-length").map_or(Ok(0), str::parse);
        let length: usize = length.map_err(|_| (400, "the length is no number"))?;
        if request.header("transfer-encoding").is_some() {
            return Err((411, "the length of the body is not stated"));
        }
        if length > BODY_MAX {
            return Err((413, "the body is longer than 32 MiB"));
        }
        while request.body.len() < length {
            more(stream, until, &mut request.body)?;
        }
        request.body.truncate(length);
        Ok(request)
    }

    /// The request without its body, and the length of that part; `None` if there is more to come.
    fn head(bytes: &[u8]) -> Result<Option<(Self, usize)>, Refusal> {
        let mut headers = [httparse::EMPTY_HEADER; HEADERS_MAX];
        let mut head = httparse::Request::new(&mut headers);
        let parsed = head
            .parse(bytes)
            .map_err(|_| (400, "this is no HTTP request"))?;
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

fn more(mut stream: &TcpStream, until: Instant, bytes: &mut Vec<u8>) -> Result<(), Refusal> {
    const LATE: Refusal = (408, "the request took too long");
    let left = until.saturating_duration_since(Instant::now());
    // The system takes no timeout of 0.
    stream.set_read_timeout(Some(left)).map_err(|_| LATE)?;
    let mut part = [0; 16 << 10];
    match stream.read(&mut part) {
        Ok(0) => Err((400, "the request ends early")),
        Ok(count) => {
            bytes.extend_from_slice(&part[..count]);
            Ok(())
        }
        Err(_) => Err(LATE),
    }
}

/// Reads what a client still sends, for a limited time.
pub fn skip(stream: &TcpStream, within: Duration) {
    let until = Instant::now() + within;
    let mut bytes = Vec::new();
    while more(stream, until, &mut bytes).is_ok() {
        bytes.clear();
    }
}

/// Whether a client that sends nothing more still waits for its answer. One that has gone refuses this interim response.
pub fn is_there(mut stream: &TcpStream) -> bool {
    let is_sent = stream.write_all(b"HTTP/1.1 102 Processing\r\n\r\n").is_ok();
    std::thread::sleep(REFUSAL_MAX);
    is_sent && matches!(stream.take_error(), Ok(None))
}

/// Writes what comes before the content of an answer, which ends with the connection.
pub fn begin(mut stream: &TcpStream, status: u16, kind: &str, more: &str) -> io::Result<()> {
    let reason = if status == 200 { "OK" } else { "Refused" };
    let head = format!(
        "HTTP/1.1 {status} {reason}\r\nContent-Type: {kind}\r\nConnection: close\r\n\
         Cache-Control: no-store\r\nX-Content-Type-Options: nosniff\r\n{more}\r\n"
    );
    stream.write_all(head.as_bytes())
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;

    use proptest::prelude::*;

    use super::*;

    /// Slow clients, one byte after the other, have as much time as others.
    #[test]
    fn a_request_has_limited_time() {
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
        assert_eq!(received.err(), Some((408, "the request took too long")));
    }

    proptest! {
        #[test]
        fn any_bytes_are_read_or_refused(bytes: Vec<u8>, line in "(GET|POST) /[a-z]* HTTP/1.1\r\n[A-Za-z: \r\n]*") {
            let _ = Request::head(&bytes);
            let _ = Request::head(line.as_bytes());
        }
    }
}
