//! What people are told of the directives of a file: none is left out in silence.

use sim_core::base::text::counted;

use crate::Imported;

/// Most names in a sentence.
const NAMES_MAX: usize = 30;
/// Of directives that do not matter.
const EXAMPLES: usize = 3;

/// Texts, each once, with its first line.
#[derive(Default)]
pub struct Lines(Vec<(usize, String)>);

#[derive(Default)]
pub struct Notes {
    pub found: Lines,
    pub open: Lines,
    /// Names of directives that lbsim does not know, or not in this place.
    pub unread: Lines,
    /// Of those whose settings need something that the file does not have.
    pub idle: Lines,
    /// Of those that have nothing to do with balancing.
    pub ignored: Lines,
}

impl Lines {
    pub fn add(&mut self, line: usize, text: String) {
        if let Err(place) = self.0.binary_search_by(|(_, known)| known.cmp(&text)) {
            self.0.insert(place, (line, text));
        }
    }

    fn in_order(mut self) -> Vec<(usize, String)> {
        self.0.sort_unstable();
        self.0
    }

    fn sentences(self) -> Vec<String> {
        self.in_order()
            .into_iter()
            .map(|(line, text)| format!("line {line}: {text}"))
            .collect()
    }

    /// `None`: there are none.
    fn names(self) -> Option<String> {
        let more = self
            .0
            .len()
            .checked_sub(NAMES_MAX + 1)
            .map(|more| format!("{} more", more + 1));
        let first = self.in_order().into_iter().take(NAMES_MAX);
        let names: Vec<String> = first
            .map(|(line, name)| format!("`{name}` (line {line})"))
            .chain(more)
            .collect();
        (!names.is_empty()).then(|| names.join(", "))
    }
}

impl From<Notes> for Imported {
    fn from(
        Notes {
            found,
            open,
            unread,
            idle,
            ignored,
        }: Notes,
    ) -> Self {
        let (mut found, mut open) = (found.sentences(), open.sentences());
        let ignored = ignored.in_order();
        if !ignored.is_empty() {
            let all = counted(ignored.len() as u64, "other setting");
            let first = ignored
                .iter()
                .take(EXAMPLES)
                .map(|(_, name)| format!("`{name}`"));
            let more = if ignored.len() > EXAMPLES {
                ", ..."
            } else {
                ""
            };
            let first = first.collect::<Vec<_>>().join(", ");
            found.push(format!("nothing to simulate in {all}: {first}{more}"));
        }
        open.extend(
            idle.names()
                .map(|names| format!("no effect with the other settings: {names}")),
        );
        open.extend(
            unread
                .names()
                .map(|names| format!("not read, and not simulated: {names}")),
        );
        Self {
            found,
            open,
            ..Self::default()
        }
    }
}
