//! The results of a validation and their file.

use std::io;
use std::path::Path;

use serde::{Deserialize, Serialize};

use super::rule::Verdict;
use crate::error::StoreError;
use crate::files::write_whole;

/// A target and what came of it: a row of `validation.csv`. Values are in the units of the table.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Comparison {
    /// Row of the table, and the way it was run.
    pub case: String,
    pub table: String,
    /// Column of the table.
    pub metric: String,
    pub rule: String,
    pub theory: f64,
    /// Its standard error, or half of a stated range.
    pub theory_se: f64,
    /// Mean over the replications.
    pub simulated: f64,
    /// Half the width of its 99 % interval.
    pub half_width: f64,
    /// Widest half interval that can tell.
    pub widest: f64,
    /// Largest distance between `simulated` and `theory` that agrees.
    pub allowed: f64,
    /// Measured time of each replication [services].
    pub window: f64,
    pub seed: u64,
    /// 1, or higher if it was measured again.
    pub round: u64,
    /// What the first measurement that could tell said.
    pub first: Verdict,
    pub verdict: Verdict,
    /// The program and the options that measured it.
    pub measured_by: String,
}

pub fn read(file: &Path) -> io::Result<Vec<Comparison>> {
    let mut reader = csv::Reader::from_path(file)?;
    Ok(reader.deserialize().collect::<Result<_, _>>()?)
}

pub fn write<'a>(
    file: &Path,
    results: impl Iterator<Item = &'a Comparison> + Clone,
) -> Result<(), StoreError> {
    write_whole(file, |file| {
        let mut writer = csv::Writer::from_writer(file);
        results
            .clone()
            .try_for_each(|result| writer.serialize(result))?;
        writer.flush()
    })
}
