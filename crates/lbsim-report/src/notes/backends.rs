//! The warning about a log whose requests went to several backends.

use lbsim_runner::sweep::changes::TRACE;
use lbsim_runner::sweep::{Inputs, Source};

use super::Notes;
use crate::analysis::report::NoteKind;
use crate::format::number::percentage;
use crate::styled::style;
use crate::styled::text::{Text, text};

/// Warns about each log with several backends, and gives the command that keeps the busiest backend.
pub(super) fn check(notes: &mut Notes, inputs: &Inputs) {
    // The path of a trace starts at the file that names it.
    let has_option = inputs.changes.iter().any(|change| change.option == TRACE);
    let subject = match inputs.source {
        Source::File(_) if !has_option => "In the directory of the scenario, this command",
        _ => "This command",
    };

    for summary in inputs.records.trace_summaries.values() {
        let Some(several) = &summary.several_backends else {
            continue;
        };
        let [busiest, others @ ..] = &several.backends[..] else {
            continue;
        };

        let other_conditions: Vec<Text> = others
            .iter()
            .map(|backend| style::code(backend.write_condition()))
            .collect();
        let message = text!(
            "Trace {file}: the requests went to {count} backends, but lbsim replays them on one fleet, which can \
             hide an overloaded backend. Replay each backend separately. {subject} keeps the backend with \
             {share} of the logged time:\n  {filter}\n`{condition}` selects a backend by its first line. For \
             another backend, use {others}.",
            file = style::name(&summary.file),
            count = several.backends.len(),
            subject,
            share = percentage(busiest.time_share),
            filter = several.write_filter(&summary.file),
            condition = busiest.write_condition(),
            others = Text::join_truncated(&other_conditions)
        );
        notes.add(NoteKind::SeveralBackends, message);
    }
}
