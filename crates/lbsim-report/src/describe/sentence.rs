//! Builds sentences from parts, and merges the sentences of several scenarios that differ only in their values.

use sim_core::util::format::unique;
use sim_core::util::time::Nanos;

use super::group_indices;
use super::section::{Length, Line, Section, Topic};
use crate::format::number::{duration, percentage, pluralize};
use crate::styled::text::Text;

/// A list names at most this many values. A longer list of numbers is shortened to its range.
const MAX_LISTED_VALUES: usize = 4;

/// A part of a sentence.
pub(super) struct Part {
    /// Whether a semicolon precedes this part, unless the part starts the sentence.
    starts_clause: bool,
    /// The words before and after `value`.
    words: [Text; 2],
    value: Value,
    /// The scenario keys whose values this part shows. The list of assumed defaults omits these
    /// keys.
    keys: &'static [&'static str],
    /// The only length of a heading that shows this part, or `None` if both do.
    pub(super) length: Option<Length>,
}

/// The value of a setting in a sentence.
#[derive(Clone, Default, PartialEq)]
pub(super) struct Value {
    text: String,
    /// The number by which the values of a sweep are ordered. `None` for a word, such as `off`.
    magnitude: Option<u64>,
}

impl Value {
    pub(super) const fn number(magnitude: u64, text: String) -> Self {
        Self {
            text,
            magnitude: Some(magnitude),
        }
    }

    pub(super) fn time(ns: Nanos) -> Self {
        Self::number(ns, duration(ns))
    }

    pub(super) fn count(count: u32) -> Self {
        Self::number(count.into(), count.to_string())
    }

    pub(super) fn count_of(count: u32, noun: &str) -> Self {
        Self::number(count.into(), pluralize(count.into(), noun))
    }

    /// Formats a budget in parts per million.
    pub(super) fn budget(ppm: u32) -> Self {
        Self::number(ppm.into(), percentage(f64::from(ppm) / 1e6))
    }

    pub(super) fn text(text: impl Into<String>) -> Self {
        Self {
            text: text.into(),
            magnitude: None,
        }
    }
}

impl Part {
    /// Leaves this part to the full heading.
    pub(super) const fn detail(self) -> Self {
        self.detail_if(true)
    }

    pub(super) const fn detail_if(mut self, is_detail: bool) -> Self {
        if is_detail {
            self.length = Some(Length::Full);
        }
        self
    }

    /// Shows this part only in the brief heading, in which it replaces some details.
    pub(super) const fn summary(mut self) -> Self {
        self.length = Some(Length::Brief);
        self
    }
}

/// Creates a part from `words`, in which `{}` stands for `value`. A leading `; ` is dropped if the part starts the
/// sentence.
pub(super) fn part(words: &str, value: Value, keys: &'static [&'static str]) -> Part {
    let clause = words.strip_prefix("; ");
    let words = clause.unwrap_or(words);
    let (before, after) = words.split_once("{}").unwrap_or((words, ""));
    Part {
        starts_clause: clause.is_some(),
        words: [before, after].map(Text::from_prose),
        value,
        keys,
        length: None,
    }
}

pub(super) fn phrase(words: &str, keys: &'static [&'static str]) -> Part {
    part(words, Value::default(), keys)
}

/// Names the `key` of the preceding parts in the full heading.
pub(super) fn name_key(key: &str) -> Part {
    phrase(&format!(" (`{key}`)"), &[]).detail()
}

/// Builds one section from the sentence of each scenario. Sentences that differ only in their values share a
/// line if `group` returns the same key for them. `name` returns the labels of a line's scenarios.
pub(super) fn build_section<G: PartialEq>(
    topic: Topic,
    sentences: &[Vec<Part>],
    group: impl Fn(usize) -> G,
    name: impl Fn(&[usize]) -> Vec<Text>,
) -> Section {
    let texts = render_sentences(sentences, group);

    let mut lines = Vec::new();
    for points in group_indices(sentences.len(), |index| &texts[index]) {
        let first = points[0];
        if sentences[first].is_empty() {
            continue;
        }
        // A line that applies to all scenarios needs no labels.
        let names = if points.len() < sentences.len() {
            name(&points)
        } else {
            Vec::new()
        };
        lines.push(Line {
            names,
            text: texts[first].clone(),
            points,
        });
    }

    let keys = unique(
        sentences
            .iter()
            .flatten()
            .flat_map(|part| part.keys)
            .copied(),
    );
    Section { topic, lines, keys }
}

/// Returns the text of each sentence. Sentences with the same `group` and the same wording get the
/// same text, which covers the values of all of them.
fn render_sentences<G: PartialEq>(
    sentences: &[Vec<Part>],
    group: impl Fn(usize) -> G,
) -> Vec<Text> {
    let wording = |index: usize| -> Vec<_> {
        sentences[index]
            .iter()
            .map(|part| (part.starts_clause, &part.words))
            .collect()
    };

    let mut texts = vec![Text::default(); sentences.len()];
    for similar in group_indices(sentences.len(), |index| (group(index), wording(index))) {
        let text = merge_sentences(sentences, &similar);
        for index in similar {
            texts[index].clone_from(&text);
        }
    }
    texts
}

/// Merges the sentences at `indices`, which must differ only in their values, into one text such as
/// `down 350 ms or 3.5 s after the last heartbeat`.
fn merge_sentences(sentences: &[Vec<Part>], indices: &[usize]) -> Text {
    let mut text = Text::default();
    for (place, part) in sentences[indices[0]].iter().enumerate() {
        let values = indices
            .iter()
            .map(|index| sentences[*index][place].value.clone());
        if part.starts_clause && place > 0 {
            text += "; ";
        }
        let [before, after] = &part.words;
        text = text + before + join_values(unique(values)) + after;
    }
    text
}

/// Joins `values` as `1 s, 2 s or 5 s`, or as `1 s to 9 s` if there are many and all are numbers.
fn join_values(mut values: Vec<Value>) -> String {
    if values.len() > MAX_LISTED_VALUES && values.iter().all(|value| value.magnitude.is_some()) {
        values.sort_by_key(|value| value.magnitude);
        return format!("{} to {}", values[0].text, values[values.len() - 1].text);
    }
    let texts: Vec<String> = values.into_iter().map(|value| value.text).collect();
    join_all_with_or(&texts)
}

/// Joins `texts` as `a, b or c`. A longer series is shortened to `a, and so on up to e`.
pub(super) fn join_with_or(texts: &[String]) -> String {
    match texts {
        [first, .., last] if texts.len() > MAX_LISTED_VALUES => {
            format!("{first}, and so on up to {last}")
        }
        _ => join_all_with_or(texts),
    }
}

/// Like [`join_with_or`], but leaves nothing out.
pub(super) fn join_all_with_or(texts: &[String]) -> String {
    match texts {
        [first @ .., last] if !first.is_empty() => format!("{} or {last}", first.join(", ")),
        _ => texts.concat(),
    }
}

#[cfg(test)]
mod tests {
    use sim_core::settings::prelude::OFF;

    use super::*;

    #[test]
    fn only_a_long_list_of_numbers_is_shortened_to_its_range() {
        let counts = |counts: &[u32]| counts.iter().copied().map(Value::count).collect::<Vec<_>>();
        assert_eq!(join_values(counts(&[3, 1, 4, 2])), "3, 1, 4 or 2");
        assert_eq!(join_values(counts(&[3, 1, 5, 4, 2])), "1 to 5");
        let with_word = [counts(&[1, 2, 3, 4]), vec![Value::text(OFF)]].concat();
        assert_eq!(join_values(with_word), "1, 2, 3, 4 or off");
    }
}
