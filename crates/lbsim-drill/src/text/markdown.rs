//! The output of `lbsim drill --markdown`: a short summary for a pull request.

use std::fmt::Write;

use lbsim_render::format::facts::Facts;
use lbsim_render::format::style::plain;

use super::findings::{FindingText, NOTHING_TO_CHANGE};
use super::problems::{ProblemText, headline};
use super::regression::RegressionText;
use super::{Detail, DrillText, summary};
use crate::analysis::MAX_LEADING_PROBLEMS;

/// Summarizes a drill.
pub fn drill(text: &DrillText<'_>) -> String {
    let report = text.report;
    let mut markdown = list(&text.differences());
    let _ = writeln!(markdown, "### lbsim drill: {}\n", headline(report));
    markdown += &list(&summary::setup(report));
    let problems = ProblemText::list(report, text.detail);
    if !problems.is_empty() {
        markdown +=
            "| Problem | Tests | Impact | SLO violation | Remedy |\n|---|---|--:|---|---|\n";
        let count = match text.detail {
            Detail::Brief => MAX_LEADING_PROBLEMS,
            Detail::Verbose => problems.len(),
        };
        for it in problems.iter().take(count) {
            let result = match &it.with_patch {
                Some(changed) => format!("{}. With the patch: {changed}", it.result),
                None => it.result.clone(),
            };
            let cells = [&*it.title, &it.tests, &it.impact, &result, &it.remedy];
            let _ = writeln!(markdown, "| {} |", cells.map(escape).join(" | "));
        }
        markdown += "\n";
    }
    let (findings, omitted) = FindingText::list(report, text.detail);
    if findings.is_empty() {
        let _ = writeln!(markdown, "{NOTHING_TO_CHANGE}\n");
    }
    for finding in findings {
        let _ = writeln!(markdown, "**{}**\n", escape(&finding.title));
        for step in &finding.steps {
            if !step.instruction.is_empty() {
                let _ = writeln!(markdown, "{}\n", escape(&step.instruction));
            }
            let lines: Vec<String> = step.lines.iter().map(ToString::to_string).collect();
            let _ = writeln!(markdown, "```diff\n{}\n```\n", lines.join("\n"));
        }
        markdown += &list(&finding.facts);
    }
    markdown + &list(&text.closing_facts(&omitted))
}

/// Summarizes a comparison of two versions.
pub fn comparison(text: &RegressionText<'_>) -> String {
    let verdict = if text.is_blocked() { "FAIL" } else { "PASS" };
    let mut markdown = format!("### lbsim drill: {verdict}\n\n");
    for facts in text.summaries() {
        markdown += &list(&facts);
    }
    if let Some(option) = text.accept_option() {
        let _ = writeln!(markdown, "To accept this on purpose, add `{option}`.");
    }
    markdown
}

/// Formats labeled rows as a list. The further lines of a row are a nested list.
fn list(facts: &Facts) -> String {
    let mut markdown = String::new();
    for (label, text) in facts.iter() {
        let lines: Vec<String> = plain(text).lines().map(|it| escape(it.trim())).collect();
        let _ = writeln!(markdown, "- **{label}:** {}", lines.join("\n  - "));
    }
    if !markdown.is_empty() {
        markdown += "\n";
    }
    markdown
}

/// Keeps text from the user's files from becoming markup. Code spans are left as they are.
fn escape(text: &str) -> String {
    let mut escaped = String::new();
    for (index, part) in text.split('`').enumerate() {
        if index % 2 == 1 {
            let _ = write!(escaped, "`{}`", part.replace('|', "\\|"));
            continue;
        }
        for character in part.chars() {
            if "\\|*[<".contains(character) {
                escaped.push('\\');
            }
            escaped.push(if character == '\n' { ' ' } else { character });
        }
    }
    escaped
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_cannot_end_a_cell_or_add_markup() {
        let escaped = escape("a|b\n<img> [x](y) `<*>` `open");
        assert_eq!(escaped, r"a\|b \<img> \[x](y) `<*>` `open`");
    }
}
