//! The results of a validation, and the file `validation.csv` that stores them.

use std::io;
use std::path::Path;

use serde::{Deserialize, Serialize};

use super::rule::Agreement;
use lbsim_runner::util::disk::write_atomically;
use lbsim_runner::util::error::StoreError;

/// The result for one target: a row of `validation.csv`. Values are in the units of its table.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct TargetResult {
    /// The ID of the table row, followed by `@` and the variant if there is one.
    pub case: String,
    /// The name of the table in `validation/theory`.
    pub table: String,
    /// The column of the table.
    pub metric: String,
    /// The name of the rule by which the result was judged.
    pub rule: String,
    /// The known value.
    pub theory: f64,
    /// The standard error of the known value, or half of its stated range.
    pub theory_se: f64,
    /// The mean over the replications.
    pub simulated: f64,
    /// The half-width of the 99% confidence interval of `simulated`.
    pub half_width: f64,
    /// The largest `half_width` that is precise enough for a verdict.
    pub widest: f64,
    /// The largest difference between `simulated` and `theory` that counts as agreement.
    pub allowed: f64,
    /// The measurement window of each replication, in mean service times.
    pub window: f64,
    /// The seed of the measurement.
    pub seed: u64,
    /// 1 for the first measurement, and 2 or 3 for a repeat.
    pub round: u64,
    /// The verdict before the last repeat. Without a repeat it equals `verdict`.
    pub first: Agreement,
    /// The final verdict.
    pub verdict: Agreement,
    /// Identifies the binary and the options that produced the result.
    pub measured_by: String,
}

/// Reads the results from a CSV file.
pub fn read(file: &Path) -> io::Result<Vec<TargetResult>> {
    let mut reader = csv::Reader::from_path(file)?;
    Ok(reader.deserialize().collect::<Result<_, _>>()?)
}

/// Writes the results to a CSV file atomically.
pub fn write<'a>(
    file: &Path,
    results: impl Iterator<Item = &'a TargetResult> + Clone,
) -> Result<(), StoreError> {
    write_atomically(file, |file| {
        let mut writer = csv::Writer::from_writer(file);
        results
            .clone()
            .try_for_each(|result| writer.serialize(result))?;
        writer.flush()
    })
}
