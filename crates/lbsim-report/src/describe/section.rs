//! The sections of the heading, which `lbsim check` prints too.

use crate::format::facts::Facts;
use crate::styled::text::Text;

/// How much a heading says.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Length {
    /// Only what is needed to read the results, so that they stay in view in a terminal.
    Brief,
    /// Every detail, with the names of the keys.
    Full,
}

/// What a [`Section`] is about.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Topic {
    /// The policy, if all points of a sweep have the same.
    Policy,
    /// The size and the speed of the servers.
    Servers,
    /// The mean request rate, and the load balancers that forward the requests.
    Traffic,
    /// The peak request rate.
    Peak,
    /// The servers and the latency in the replayed log.
    Log,
    /// The latency of a replay of the logged fleet, beside that of its log.
    LogCheck,
    /// How the load balancers share state, and the intervals of the heartbeats and the gossip.
    Design,
    /// Whether a proxy that balances connections selects a server per request or per connection.
    Selection,
    /// The injected faults, and how soon the load balancers detect them.
    Fault,
    /// The rules by which a load balancer marks a server as down.
    Detection,
    /// How load balancers learn which servers exist.
    Discovery,
    /// The retries and the timeouts.
    Retries,
    /// The names of the custom extensions that the scenario turns on.
    Extension,
    /// The number and the length of the runs, and the file that describes them.
    Runs,
}

impl Topic {
    /// Returns the label of the topic's row.
    pub const fn label(self) -> &'static str {
        match self {
            Self::Policy => "Policy",
            Self::Servers => "Servers",
            Self::Traffic => "Traffic",
            Self::Peak => "Peak",
            Self::Log => "Log",
            Self::LogCheck => "Today", // lint:allow
            Self::Design => "Design",
            Self::Selection => "Selection",
            Self::Fault => "Fault",
            Self::Detection => "Detection",
            Self::Discovery => "Discovery",
            Self::Retries => "Retries",
            Self::Extension => "Extension",
            Self::Runs => "Runs",
        }
    }
}

/// One line of the heading. It describes either all points of the report or only the named points.
#[derive(Debug)]
pub struct Line {
    /// The labels printed before `text`, such as `nginx`. Empty if the line applies to all points.
    pub names: Vec<Text>,
    /// The text of the line.
    pub text: Text,
    /// The indices of the points to which the line applies. Only the lines about failure detection,
    /// the server list and retries fill in this field.
    pub(super) points: Vec<usize>,
}

impl Line {
    /// Returns the text after the names of its points.
    pub fn with_names(&self) -> Text {
        match &self.names[..] {
            [] => self.text.clone(),
            names => Text::join_truncated(names) + ": " + &self.text,
        }
    }
}

/// The lines of the heading about one topic, such as the servers or the retries.
#[derive(Debug)]
pub struct Section {
    /// What the lines of this section describe.
    pub topic: Topic,
    /// The lines, in the order in which they are printed.
    pub lines: Vec<Line>,
    /// The scenario keys whose values appear in the lines. A key in the table of a policy is listed
    /// without that table, such as `max_fails` for `policy.nginx.max_fails`.
    pub(super) keys: Vec<&'static str>,
}

impl Section {
    pub(super) fn new(topic: Topic, texts: impl IntoIterator<Item: Into<Text>>) -> Self {
        let line = |text| Line {
            names: Vec::new(),
            text,
            points: Vec::new(),
        };
        Self {
            topic,
            lines: texts.into_iter().map(Into::into).map(line).collect(),
            keys: Vec::new(),
        }
    }

    /// Declares that the lines state the values of `keys`, if the condition `holds`.
    pub(super) fn stating(mut self, keys: &[&'static str], holds: bool) -> Self {
        if holds {
            self.keys.extend(keys);
        }
        self
    }
}

/// Formats `sections` as labeled rows.
pub(super) fn to_facts(sections: &[Section]) -> Facts {
    sections.iter().fold(Facts::new(), |facts, section| {
        let lines = section.lines.iter().map(Line::with_names);
        facts.rows(section.topic.label(), lines)
    })
}
