//! Text from a user's file, and the only ways to print it.
//!
//! Configuration files and logs contain passwords and tokens. [`UserText`] therefore implements
//! neither `Display` nor `Serialize`. An [`AllowList`] formats it, and hides every word that is not
//! known to be harmless. `SECURITY.md` describes the result for users.

mod address;
mod allow_list;
mod keywords;
mod names;
#[cfg(test)]
mod tests;

use std::fmt;
use std::net::SocketAddr;
use std::sync::Arc;

pub use address::host;
pub use allow_list::{AllowList, Redacted};
pub use names::is_name;

/// What is printed in place of hidden text.
pub const HIDDEN: &str = "***";

/// Text from a user's file, which may contain secrets. Cloning it does not copy the text.
///
/// It cannot be formatted with `{}` or serialized, and `{:?}` shows it redacted.
#[derive(Clone, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct UserText(Arc<str>);

impl UserText {
    /// Formats the text with only the keywords of the proxies and the numbers that they take.
    pub fn redacted(&self) -> Redacted {
        AllowList::default().redact(self)
    }

    /// Formats the error message of a proxy. It can repeat any part of the configuration, so only
    /// keywords, common words and IP addresses are shown.
    pub fn program_message(&self) -> Redacted {
        let mut allowed = AllowList::default();
        for word in keywords::message_words() {
            allowed.allow(word);
            allowed.allow(&(word[..1].to_uppercase() + &word[1..]));
        }
        let words = self
            .0
            .split_whitespace()
            .map(|word| word.trim_end_matches([':', ',']));
        for word in words {
            if word
                .replacen("localhost", "[::1]", 1)
                .parse::<SocketAddr>()
                .is_ok()
            {
                allowed.allow(word);
            }
        }
        allowed.redact(self)
    }

    /// Formats the key that the text starts with, even if lbsim does not know that key.
    /// `word_count` is the number of words to include, such as 2 for `route.timeout 60s`.
    pub fn directive_name(&self, word_count: usize) -> String {
        names::directive_name(&self.0, word_count)
    }

    /// Formats the name of a statement of HAProxy, NGINX or Caddy. It is hidden unless one of them
    /// has that name or a similar one. `word_count` is the number of words to include, such as 2
    /// for `timeout server`.
    pub fn statement_name(&self, word_count: usize) -> String {
        names::statement_name(&self.0, word_count)
    }

    /// Formats a whole directive: its name, and the keywords and numbers among its arguments.
    pub fn directive(&self) -> String {
        names::directive(self.0.trim())
    }

    /// Formats a text that a parser has read as a key, a reference or a file name, such as
    /// `spec.replicas`. Each part that does not have the shape of a name is hidden.
    pub fn key_name(&self) -> String {
        names::key_name(&self.0)
    }

    /// Splits the text into lines, each with its line ending.
    pub fn lines(&self) -> Vec<Self> {
        self.0.split_inclusive('\n').map(Self::from).collect()
    }

    /// Returns the whole text, including any secrets.
    ///
    /// The result may go only where the user has asked for it: into the file of `--patch`, and into
    /// the private copy of `lbsim-drill verify`. A test lists the callers.
    pub fn expose_secrets(&self) -> &str {
        &self.0
    }

    /// Returns the text for a parser or an editor. It must not become a part of a message.
    ///
    /// A test allows only the importer to call this.
    pub fn for_parsing(&self) -> &str {
        &self.0
    }
}

impl From<&str> for UserText {
    fn from(text: &str) -> Self {
        Self(text.into())
    }
}

impl From<String> for UserText {
    fn from(text: String) -> Self {
        Self(text.into())
    }
}

impl fmt::Debug for UserText {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.redacted().to_string().fmt(f)
    }
}
