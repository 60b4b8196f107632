//! Gives each line of a log its one class.

use super::bad_line::{BadLine, ParseError};
use super::entry::Entry;
use super::error_event::mentions_error;
use super::fields::Part;
use super::format::LogFormat;
use super::records::Scratch;
use super::source::MAX_LINE_BYTES;

/// What a line of a log is.
pub enum Line<T> {
    /// A request to a server.
    Request {
        /// The request.
        request: T,
        /// Whether its text has the status of an application error, although the log has no field for a status.
        may_be_error: bool,
    },
    /// A line that has the status of an application error, but is no complete request.
    Incomplete,
    /// Another event, or a response of the proxy itself.
    Other,
    /// A line that cannot be read.
    Bad(ParseError),
}

impl LogFormat {
    /// Returns the class of `record`. `convert` turns its entry into a request.
    pub fn classify<T>(
        &self,
        record: &str,
        scratch: &mut Scratch,
        convert: impl FnOnce(&Entry<'_>) -> T,
    ) -> Line<T> {
        let parsed = if record.len() > MAX_LINE_BYTES {
            Err(BadLine::TooLong.into())
        } else {
            self.parse(record, scratch, convert)
        };
        match parsed {
            Ok(Some(request)) => Line::Request {
                request,
                may_be_error: !self.fields.has(Part::Status) && mentions_error(self, record),
            },
            Ok(None) | Err(ParseError::Bad(_)) if mentions_error(self, record) => Line::Incomplete,
            Ok(None) => Line::Other,
            Err(error) => Line::Bad(error),
        }
    }
}
