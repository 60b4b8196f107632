//! Messages about the imported files: notes and warnings. Errors are a [`UserError`].
//!
//! A [`Diagnostic`] keeps its kind, its locations and the scenario keys that it refers to as data.
//! The text is assembled only when the diagnostic is displayed.

use std::fmt;

use serde::{Deserialize, Serialize, Serializer};
use sim_core::UserError;

use crate::Location;

/// A message for the user, which may refer to lines of an input file and to scenario keys.
///
/// It displays and serializes as one string, such as `app.yaml:7: ...`, which ends with the help if
/// there is one.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Diagnostic {
    kind: DiagnosticKind,
    segments: Vec<Segment>,
    /// The scenario keys that the message is about.
    keys: Vec<&'static str>,
    mechanisms: Vec<Mechanism>,
    help: Option<String>,
    translation: Option<Box<Translation>>,
}

/// What a [`Diagnostic`] reports.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum DiagnosticKind {
    /// What was read from the files, or how it was interpreted.
    #[default]
    Note,
    /// A note that only verbose output shows.
    Detail,
    /// The real system differs from the simulated one so much that the results can mislead. It is
    /// shown before any result.
    DifferentSystem,
    /// A known setting that affects load balancing and is not simulated.
    NotSimulated,
    /// A setting that is simulated only approximately.
    Approximated,
    /// A setting that has no effect in the real proxy, given the other settings.
    NoEffect,
    /// Directives that lbsim does not know.
    Unsupported,
    /// Something in the files that restricts what a drill can recommend.
    Limitation,
    /// Something in the files that is probably a mistake.
    Suspicious,
}

/// A part of a load balancer's behavior that a rule edits. A warning names the mechanisms that
/// work differently from the simulation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Mechanism {
    /// Which failures are retried, and on which server.
    Retries,
    /// How long connecting may take, and what happens then.
    ConnectTimeout,
    /// Active health checks, and what happens when they fail.
    HealthChecks,
    /// Passive health checks and outlier detection.
    Ejection,
    /// The selection of a server.
    Balancing,
    /// The end of a pod.
    Shutdown,
    /// Response timeouts and limits on concurrent requests.
    Limits,
}

impl Mechanism {
    /// Returns the mechanism that a scenario key belongs to, if a fix edits it.
    pub(crate) fn of_key(key: &str) -> Option<Self> {
        Some(match key.split('.').next()? {
            _ if key == "workload.retries.connect_timeout" => Self::ConnectTimeout,
            _ if key == "workload.retries.max" => Self::Retries,
            "health_checks" => Self::HealthChecks,
            "outlier_detection" | "max_fails" => Self::Ejection,
            _ => return None,
        })
    }
}

/// A directive of a proxy and the scenario setting that it became.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Translation {
    /// The directive with its arguments, such as `retries 3`.
    pub directive: String,
    /// The scenario key, followed by its value unless that is a list or a table.
    pub setting: String,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Segment {
    Text(String),
    Location(Location),
}

impl Diagnostic {
    /// Creates a diagnostic that refers to no particular line.
    pub(crate) fn new(kind: DiagnosticKind, message: impl fmt::Display) -> Self {
        Self {
            kind,
            segments: vec![Segment::Text(message.to_string())],
            ..Self::default()
        }
    }

    /// Creates a note on what was read from the files.
    pub(crate) fn note(message: impl fmt::Display) -> Self {
        Self::new(DiagnosticKind::Note, message)
    }

    /// Creates a diagnostic about one line, which displays as `app.yaml:7: message`.
    pub(crate) fn at(
        kind: DiagnosticKind,
        location: &Location,
        message: impl fmt::Display,
    ) -> Self {
        let mut diagnostic = Self::new(kind, format_args!(": {message}"));
        diagnostic
            .segments
            .insert(0, Segment::Location(location.clone()));
        diagnostic
    }

    /// Creates a note on how the directive at `location` was translated.
    pub(crate) fn translated(location: &Location, translation: Translation) -> Self {
        let Translation { directive, setting } = &translation;
        let note = Self::at(
            DiagnosticKind::Note,
            location,
            format!("`{directive}` sets {setting}"),
        );
        Self {
            translation: Some(Box::new(translation)),
            ..note
        }
    }

    /// Adds advice on how to resolve the problem.
    pub(crate) fn with_help(mut self, help: impl Into<String>) -> Self {
        self.help = Some(help.into());
        self
    }

    /// Returns what the diagnostic reports.
    pub const fn kind(&self) -> DiagnosticKind {
        self.kind
    }

    /// Returns the text without the help.
    pub fn message(&self) -> String {
        let text = |segment: &Segment| match segment {
            Segment::Text(text) => text.clone(),
            Segment::Location(location) => location.to_string(),
        };
        self.segments.iter().map(text).collect()
    }

    /// Returns how to resolve the problem, if there is a way.
    pub fn help(&self) -> Option<&str> {
        self.help.as_deref()
    }

    /// Returns whether only verbose output should show this note.
    pub const fn is_detail(&self) -> bool {
        matches!(self.kind, DiagnosticKind::Detail)
    }

    /// Returns whether the kind is [`DiagnosticKind::DifferentSystem`].
    pub const fn is_difference(&self) -> bool {
        matches!(self.kind, DiagnosticKind::DifferentSystem)
    }

    /// Returns whether it says that the files do not do what their author expects.
    pub const fn is_likely_mistake(&self) -> bool {
        matches!(
            self.kind,
            DiagnosticKind::Suspicious | DiagnosticKind::NoEffect
        )
    }

    /// Returns the directive and its setting if this note is about a translation.
    pub fn translation(&self) -> Option<&Translation> {
        self.translation.as_deref()
    }

    /// Returns the first line of a named file that the message refers to.
    pub fn location(&self) -> Option<&Location> {
        self.segments.iter().find_map(|segment| match segment {
            Segment::Location(location) => Some(location),
            Segment::Text(_) => None,
        })
    }

    /// Creates a list item that displays as `name (app.yaml:7)`.
    pub(crate) fn item(name: impl fmt::Display, location: &Location) -> Self {
        let segments = vec![
            Segment::Text(format!("{name} (")),
            Segment::Location(location.clone()),
            Segment::Text(")".to_owned()),
        ];
        Self {
            segments,
            ..Self::default()
        }
    }

    /// Joins `items` with commas.
    pub(crate) fn list(items: impl IntoIterator<Item = Self>) -> Self {
        let items = items.into_iter();
        items
            .reduce(|list, item| list.then(", ").then(item))
            .unwrap_or_default()
    }

    /// Appends `next` to this message.
    pub(crate) fn then(mut self, next: impl Into<Self>) -> Self {
        let next = next.into();
        self.segments.extend(next.segments);
        self.keys.extend(next.keys);
        self.mechanisms.extend(next.mechanisms);
        self.help = next.help.or(self.help);
        self
    }

    /// Records that the message is about these scenario keys.
    pub(crate) fn about(mut self, keys: impl IntoIterator<Item = &'static str>) -> Self {
        self.keys.extend(keys);
        self
    }

    /// Records that these mechanisms work differently from the simulation.
    pub(crate) fn affecting(mut self, mechanisms: impl IntoIterator<Item = Mechanism>) -> Self {
        self.mechanisms.extend(mechanisms);
        self
    }

    /// Returns the mechanisms that work differently from the simulation.
    pub fn mechanisms(&self) -> &[Mechanism] {
        &self.mechanisms
    }

    /// Returns whether the message is about a scenario key that starts with `prefix`.
    pub(crate) fn is_about(&self, prefix: &str) -> bool {
        self.keys.iter().any(|key| key.starts_with(prefix))
    }

    /// Returns whether `other` says the same, possibly about other lines.
    pub(crate) fn repeats(&self, other: &Self) -> bool {
        let is_text = |segment: &&Segment| matches!(segment, Segment::Text(_));
        let texts = self.segments.iter().filter(is_text);
        texts.eq(other.segments.iter().filter(is_text))
    }

    /// Replaces newlines and other control characters with spaces.
    pub(crate) fn replace_control_characters(&mut self) {
        let mut texts = Vec::new();
        for segment in &mut self.segments {
            match segment {
                Segment::Text(text) => texts.push(text),
                Segment::Location(Location { file, .. }) => {
                    *file = file.replace(char::is_control, " ").into();
                }
            }
        }
        let translation = self.translation.iter_mut();
        let translation = translation.flat_map(|it| [&mut it.directive, &mut it.setting]);
        for text in texts.into_iter().chain(&mut self.help).chain(translation) {
            *text = text.replace(char::is_control, " ");
        }
    }
}

impl From<String> for Diagnostic {
    fn from(text: String) -> Self {
        Self {
            segments: vec![Segment::Text(text)],
            ..Self::default()
        }
    }
}

impl From<&str> for Diagnostic {
    fn from(text: &str) -> Self {
        text.to_owned().into()
    }
}

impl From<Diagnostic> for UserError {
    /// Turns a warning into an error, for a problem that leaves nothing to import.
    fn from(diagnostic: Diagnostic) -> Self {
        let mut error = Self::new(diagnostic.message());
        if let Some(Location { file, line }) = diagnostic.location() {
            error = error.with_file(file).with_line(*line);
        }
        diagnostic.help.into_iter().fold(error, Self::with_help)
    }
}

impl fmt::Display for Diagnostic {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message())?;
        self.help().map_or(Ok(()), |help| write!(f, "; {help}"))
    }
}

impl Serialize for Diagnostic {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_in_the_text_is_not_the_subject() {
        let diagnostic = Diagnostic::from("see workload.keys").about(["servers.liveness.fall"]);
        assert!(diagnostic.is_about("servers.liveness"));
        assert!(!diagnostic.is_about("workload.keys"));
    }
}
