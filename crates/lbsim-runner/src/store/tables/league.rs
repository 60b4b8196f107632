//! Writes the CSV files of `lbsim sweep fleets`, which ranks policies on generated fleets.
//! `docs/guides/fleets.md` describes the files.

use std::io;

use lbsim_fleets::league::League;
use lbsim_fleets::score::Comparison;

use super::WriteFile;
use super::writer::CsvWriter;

type WriteRows = fn(&League, &mut CsvWriter<'_>) -> io::Result<()>;

/// Returns the name of each CSV file and the function that writes it.
pub(super) fn files() -> [(&'static str, WriteFile); 3] {
    let files: [(_, WriteRows); 3] = [
        ("league.csv", write_standings),
        ("scores.csv", write_scores),
        ("fleets.csv", write_properties),
    ];
    files.map(|(name, write_rows)| {
        let write: WriteFile = Box::new(move |results, out| {
            let mut csv = CsvWriter::new(out);
            write_rows(
                &results.league().expect("only a league has these files"),
                &mut csv,
            )?;
            csv.finish()
        });
        (name, write)
    })
}

fn ratio_cell(ratio: Option<f64>) -> String {
    ratio.map_or_else(String::new, |ratio| format!("{ratio:.3}"))
}

fn write_standings(league: &League, csv: &mut CsvWriter<'_>) -> io::Result<()> {
    csv.write_record([
        "policy",
        "suite_version",
        "fleets",
        "near_best",
        "near_best_without_messages",
        "worst_p99_ratio",
        "more_errors",
        "harmed",
        "messages_per_request",
    ])?;
    for standing in league.standings() {
        csv.write_record([
            standing.policy.to_owned(),
            league.version.to_string(),
            standing.fleets.to_string(),
            standing.near_best.to_string(),
            standing.near_best_without_messages.to_string(),
            ratio_cell(standing.worst_p99_ratio),
            standing.more_errors.to_string(),
            standing.harmed.to_string(),
            format!("{:.2}", standing.messages_per_request),
        ])?;
    }
    Ok(())
}

/// Writes one row per fleet and policy: the policy's score, and how it compares with the others.
fn write_scores(league: &League, csv: &mut CsvWriter<'_>) -> io::Result<()> {
    csv.write_record([
        "fleet",
        "policy",
        "p99_ms",
        "error_rate",
        "messages_per_request",
        "p99_ratio",
        "near_best",
        "more_errors",
        "harmed",
        "too_short",
    ])?;

    for (seed, scores) in &league.fleets {
        for score in scores {
            let comparison = Comparison::new(score, scores);
            csv.write_record([
                seed.to_string(),
                score.policy.clone(),
                format!("{:.3}", score.p99_ms),
                format!("{:.6}", score.error_rate),
                format!("{:.2}", score.messages_per_request),
                ratio_cell(comparison.p99_ratio()),
                comparison.is_near_best().to_string(),
                comparison.has_more_errors().to_string(),
                comparison.is_harmed.to_string(),
                score.has_unsettled_queues.to_string(),
            ])?;
        }
    }
    Ok(())
}

fn write_properties(league: &League, csv: &mut CsvWriter<'_>) -> io::Result<()> {
    for (row, &seed) in league.fleets.keys().enumerate() {
        let mut cells = vec![("fleet".to_owned(), seed.to_string())];
        cells.extend(lbsim_fleets::generate(seed).properties.to_pairs());
        if row == 0 {
            csv.write_record(cells.iter().map(|(name, _)| name))?;
        }
        csv.write_record(cells.iter().map(|(_, text)| text))?;
    }
    Ok(())
}
