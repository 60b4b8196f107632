//! Checks that every link to a section of a Markdown page finds its heading.
//!
//! The links are those of the Markdown files and of the text cells of the notebooks.

use std::fs;
use std::path::Path;

use pulldown_cmark::{Event, Options, Parser, Tag, TagEnd};
use serde_json::Value;

use crate::repository::{ROOT, repository_paths};

/// Returns the anchors that GitHub and the website give to the headings of a page. A repeated heading gets
/// no numbered anchor, because the website generates none.
fn find_anchors(markdown: &str) -> Vec<String> {
    let mut anchors = Vec::new();
    let mut heading = String::new();
    for event in Parser::new_ext(markdown, Options::ENABLE_TABLES) {
        match event {
            Event::Start(Tag::Heading { .. }) => heading.clear(),
            Event::Text(text) | Event::Code(text) => heading.push_str(&text),
            Event::End(TagEnd::Heading(_)) => {
                let mut anchor = heading.to_lowercase().replace(' ', "-");
                anchor.retain(|c| c.is_alphanumeric() || matches!(c, '-' | '_'));
                anchors.push(anchor);
            }
            _ => {}
        }
    }
    anchors
}

/// Returns the links of `markdown` whose anchor is missing from the page that they lead to.
///
/// `read_page` returns the text of a page, given its path in a link. A page that it cannot read has no anchors.
fn find_broken_links(markdown: &str, read_page: impl Fn(&str) -> Option<String>) -> Vec<String> {
    let mut broken = Vec::new();
    for event in Parser::new_ext(markdown, Options::ENABLE_TABLES) {
        let Event::Start(Tag::Link { dest_url, .. }) = event else {
            continue;
        };
        let Some((path, anchor)) = dest_url.split_once('#') else {
            continue;
        };

        let anchors = if path.is_empty() {
            find_anchors(markdown)
        } else if has_extension(path, "md") && !path.contains("://") {
            find_anchors(&read_page(path).unwrap_or_default())
        } else {
            continue;
        };
        if !anchors.iter().any(|known| known == anchor) {
            broken.push(dest_url.to_string());
        }
    }
    broken
}

fn has_extension(path: &str, extension: &str) -> bool {
    Path::new(path).extension() == Some(extension.as_ref())
}

/// Returns the text cells of a notebook as one Markdown page.
fn join_text_cells(notebook: &str) -> String {
    let notebook: Value = serde_json::from_str(notebook).expect("a notebook is JSON");
    let mut markdown = String::new();
    for cell in notebook["cells"].as_array().expect("a list of cells") {
        if cell["cell_type"] == "markdown" {
            let lines = cell["source"].as_array().expect("a list of lines");
            markdown.extend(lines.iter().filter_map(Value::as_str));
            markdown.push_str("\n\n");
        }
    }
    markdown
}

#[test]
fn every_link_to_a_section_finds_its_heading() {
    let mut problems = Vec::new();
    for path in repository_paths() {
        let document = &path[1..];
        let file = Path::new(ROOT).join(document);
        let markdown = if has_extension(document, "md") {
            fs::read_to_string(&file).expect(document)
        } else if has_extension(document, "ipynb") {
            join_text_cells(&fs::read_to_string(&file).expect(document))
        } else {
            continue;
        };

        let read_page = |page: &str| fs::read_to_string(file.with_file_name(page)).ok();
        for link in find_broken_links(&markdown, read_page) {
            problems.push(format!("{document} links to {link}"));
        }
    }
    assert!(
        problems.is_empty(),
        "These sections do not exist:\n{}",
        problems.join("\n"),
    );
}

#[test]
fn links_to_missing_sections_are_detected() {
    let other_page = "# Experiments of `--why`\n\n## `server_series.csv`\n\n```toml\n# gate\n```\n";
    let page = "# Top\n\n\
        [a](#top) [b](#bottom) [c](other.md#experiments-of---why) [d](other.md#server_seriescsv)\n\
        [e](other.md#gate) [f][old] [g](gone.md#top) [h](https://example.com/a.md#b) [i](other.md)\n\n\
        [old]: other.md#top\n";
    let read_page = |path: &str| (path == "other.md").then(|| other_page.to_owned());
    assert_eq!(
        find_broken_links(page, read_page),
        ["#bottom", "other.md#gate", "other.md#top", "gone.md#top"]
    );
}

#[test]
fn only_the_text_cells_of_a_notebook_are_read() {
    let notebook = r#"{"cells": [
        {"cell_type": "markdown", "source": ["One\n", "two"]},
        {"cell_type": "code", "source": ["three"]}
    ]}"#;
    assert_eq!(join_text_cells(notebook), "One\ntwo\n\n");
}
