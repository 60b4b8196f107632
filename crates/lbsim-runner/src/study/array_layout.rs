//! Adds and removes the elements of a TOML array, so that the other elements keep their lines and their comments.
//!
//! `toml_edit` stores the text after a comma with the next element, although a comment at the end of a line belongs to
//! the element before it. Here, that text is the *gap* before an element, or before the closing bracket.

use toml_edit::{Array, RawString, Value};

/// Appends `element`. It gets a line of its own if the last element has one.
pub(super) fn push(array: &mut Array, element: Value) {
    let last_gap = array
        .iter()
        .last()
        .map_or_default(|last| read(last.decor().prefix()));
    let end_gap = take_gap(array, array.len());
    array.push(element);

    let Some((_, indent)) = last_gap.rsplit_once('\n') else {
        return array.set_trailing(end_gap);
    };
    let (line_end, later_lines) = split_gap(&end_gap);
    put_gap(array, array.len() - 1, format!("{line_end}\n{indent}"));
    array.set_trailing(later_lines);
}

/// Removes the element at `index`, with the comments above it and beside it if it has a line of its own.
pub(super) fn remove(array: &mut Array, index: usize) {
    let before = take_gap(array, index);
    let after = take_gap(array, index + 1);
    array.remove(index);

    let (line_end, _) = split_gap(&before);
    let is_last = index == array.len();
    let gap = match (before.contains('\n'), after.contains('\n')) {
        (true, true) => format!("{line_end}{}", split_gap(&after).1),
        (true, false) => before,
        (false, false) if !is_last => before,
        (false, _) => after,
    };
    put_gap(array, index, gap);
}

/// Splits a gap at its first line break, which starts the second part.
fn split_gap(gap: &str) -> (&str, &str) {
    gap.split_at(gap.find('\n').unwrap_or(gap.len()))
}

/// Returns the gap before the element at `index`, or before the closing bracket. It must be put back.
fn take_gap(array: &mut Array, index: usize) -> String {
    if let Some(element) = array.get(index) {
        return read(element.decor().prefix());
    }

    // Without a comma at the end, the last element holds this gap.
    let mut gap = read(Some(array.trailing()));
    if !array.trailing_comma()
        && let Some(last) = array.iter_mut().last()
    {
        gap.insert_str(0, &read(last.decor().suffix()));
        last.decor_mut().set_suffix("");
    }
    gap
}

fn read(text: Option<&RawString>) -> String {
    text.and_then(RawString::as_str)
        .map_or_default(str::to_owned)
}

fn put_gap(array: &mut Array, index: usize, gap: String) {
    match array.get_mut(index) {
        Some(element) => element.decor_mut().set_prefix(gap),
        None => array.set_trailing(gap),
    }
}

#[cfg(test)]
mod tests {
    use toml_edit::DocumentMut;

    use super::*;

    fn edit(array: &str, change: impl FnOnce(&mut Array)) -> String {
        let mut document: DocumentMut = format!("a = {array}\n").parse().expect(array);
        change(document["a"].as_array_mut().expect(array));
        document["a"].to_string().trim().to_owned()
    }

    #[test]
    fn the_other_elements_keep_their_comments_if_one_is_removed() {
        const TWO: &str = "[\n  # A\n  1, # a\n  # B\n  2, # b\n]";
        for (array, index, expected) in [
            (TWO, 0, "[\n  # B\n  2, # b\n]"),
            (TWO, 1, "[\n  # A\n  1, # a\n]"),
            ("[\n  1, # a\n  2 # b\n]", 1, "[\n  1 # a\n]"),
            ("[1, # a\n  2]", 1, "[1 # a\n  ]"),
            ("[\n  1, 2, # both\n]", 0, "[\n  2, # both\n]"),
            ("[\n  1, 2, # both\n]", 1, "[\n  1, # both\n]"),
            ("[1, 2, 3]", 0, "[2, 3]"),
            ("[ 1, 2 ]", 1, "[ 1 ]"),
            ("[1]", 0, "[]"),
        ] {
            assert_eq!(edit(array, |array| remove(array, index)), expected);
        }
    }

    #[test]
    fn a_new_element_follows_the_layout_and_takes_no_comment() {
        for (array, expected) in [
            ("[\n  1, # a\n]", "[\n  1, # a\n  9,\n]"),
            ("[\n\t1 # a\n]", "[\n\t1, # a\n\t9\n]"),
            ("[ 1 ]", "[ 1, 9 ]"),
            ("[]", "[9]"),
        ] {
            assert_eq!(edit(array, |array| push(array, 9.into())), expected);
        }
    }
}
