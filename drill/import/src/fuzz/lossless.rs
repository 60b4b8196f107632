//! Checks that printing a syntax tree gives the bytes that were parsed.
//!
//! A tree stores the spans of its tokens. It is printed as these tokens with the text between them,
//! which may have only white space, comments and punctuation.

use std::ops::Range;
use std::slice;

use proptest::prelude::*;

use super::mutation::{arbitrary_text, damaged};
use super::{config, corpus};
use crate::SourceFile;
use crate::syntax::statement::Statement;
use crate::syntax::yaml::Node;
use crate::syntax::{caddy, haproxy, nginx, yaml};

/// Prints a tree whose tokens have these `spans`, and compares the result with the file. Returns
/// the texts between the tokens.
fn print<'f>(file: &'f SourceFile, spans: &[Range<usize>]) -> Vec<&'f str> {
    let (text, mut end) = (file.text(), file.content_start());
    let (mut printed, mut gaps) = (text[..end].to_owned(), Vec::new());
    for span in spans.iter().chain([&(text.len()..text.len())]) {
        let gap = text.get(end..span.start).expect("tokens in order");
        printed.extend([gap, text.get(span.clone()).expect("whole characters")]);
        gaps.push(gap);
        end = span.end;
    }
    assert_eq!(printed, text);
    gaps
}

/// Checks that the `gaps` between tokens have nothing but comments and `punctuation`.
fn assert_no_word_is_lost(gaps: &[&str], punctuation: &str) {
    for line in gaps.iter().flat_map(|gap| gap.split('\n')) {
        let code = line.split('#').next().unwrap_or_default();
        let is_expected = |c: char| c.is_whitespace() || punctuation.contains(c);
        assert!(code.chars().all(is_expected), "{line:?} is in no token");
    }
}

fn word_spans(statements: &[Statement]) -> Vec<Range<usize>> {
    let mut spans = Vec::new();
    for statement in statements {
        let words = statement.words.iter().map(|word| word.span.clone());
        let inner: Vec<_> = words.chain(word_spans(statement.children())).collect();
        let outer = &statement.span;
        let is_inside = |it: &Range<usize>| outer.start <= it.start && it.end <= outer.end;
        assert!(inner.iter().all(is_inside), "{inner:?} not in {outer:?}");
        spans.extend(inner);
    }
    // The words from one variable share its span.
    spans.dedup();
    spans
}

fn scalar_spans(node: Node<'_>) -> Vec<Range<usize>> {
    let (text, span) = (node.file().text(), node.span());
    let source = text.get(span.clone()).expect("whole characters");
    if source.starts_with('*') || !(node.is_mapping() || node.is_sequence()) {
        let is_word = !source.is_empty() && source.chars().all(char::is_alphanumeric);
        assert!(!is_word || source == node.text(), "{source:?}");
        return vec![span];
    }
    let children = node.items("").chain(node.entries("").map(|(_, it)| it));
    // Merge keys bring in entries that are written elsewhere.
    let is_inherited = |child: &Node<'_>| source.contains("<<") && child.span().start < span.start;
    let mut children: Vec<Node<'_>> = children.filter(|it| !is_inherited(it)).collect();
    children.sort_by_key(|child| child.span().start);
    children.into_iter().flat_map(scalar_spans).collect()
}

/// Parses `text` in every syntax, and checks each tree that results.
fn check_all_syntaxes(text: &str) {
    let file = &SourceFile::new("file", text);
    if let Ok(statements) = nginx::parse(file, file.content_start()..text.len()) {
        let gaps = print(file, &word_spans(&statements));
        // Lua code has no tokens.
        if !text.contains("_by_lua_block") {
            assert_no_word_is_lost(&gaps, "{};");
        }
    }
    if let Ok(statements) = caddy::parse(file) {
        let gaps = print(file, &word_spans(&statements));
        // A variable with an empty default has no token.
        if !text.contains("{$") {
            assert_no_word_is_lost(&gaps, "{}\\");
        }
    }
    if let Ok(tree) = haproxy::parse(slice::from_ref(file)) {
        let gaps = print(file, &word_spans(&tree.sections));
        // The tree has neither conditional lines nor the lines before the first section. HAProxy
        // ignores the rest of a line after a carriage return.
        let is_partial = |line: &str| line.trim_start().starts_with('.') || line.contains('\r');
        if !text.lines().any(is_partial) {
            assert_no_word_is_lost(&gaps[1..], "");
        }
    }
    let _ = yaml::read(file, |documents| {
        let spans: Vec<_> = documents.iter().copied().flat_map(scalar_spans).collect();
        print(file, &spans);
    });
}

#[test]
fn unicode_spaces_are_a_part_of_a_yaml_scalar() {
    check_all_syntaxes("a: b\u{a0}\nc: d\u{85}\n");
}

proptest! {
    #![proptest_config(config(300))]

    #[test]
    fn a_damaged_file_is_printed_as_it_was_parsed(files in damaged(corpus::configurations())) {
        for (_, text) in files {
            check_all_syntaxes(&text);
        }
    }

    #[test]
    fn any_text_is_printed_as_it_was_parsed(text in arbitrary_text()) {
        check_all_syntaxes(&text);
    }
}
