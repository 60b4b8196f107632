//! The fault matrix in the JSON output of `lbsim-drill`.

use schemars::JsonSchema;
use serde::Serialize;

use crate::analysis::{DrillReport, FaultMatrix, MatrixFault, MatrixRow, TestId};

/// One tier of a scenario with dependencies, and its tests in the fault matrix.
#[derive(JsonSchema, Serialize)]
pub(super) struct MatrixRowJson<'a> {
    /// The name of the tier.
    tier: &'a str,
    /// The tier under which it is listed in the call tree. `null` for the front tier.
    caller: Option<&'a str>,
    /// The other tiers that call it.
    other_callers: Vec<&'a str>,
    /// Whether all callers ignore its failures.
    optional: bool,
    /// Whether `caller` calls it only after a cache miss.
    on_miss: bool,
    /// The faults that were simulated in this tier.
    cells: Vec<MatrixCellJson<'a>>,
}

/// One fault in one tier.
#[derive(JsonSchema, Serialize)]
struct MatrixCellJson<'a> {
    /// `slow`, `server-hang`, `server-5xx`, `stall` or `cache-flush`.
    fault: &'static str,
    /// The ID of the test, under which `tests` has all its results.
    test: &'a str,
    /// The fraction of the clients' requests that fail with the current configuration.
    error_rate: f64,
}

impl<'a> MatrixRowJson<'a> {
    /// Converts the matrix of `report`. The list is empty if there is none.
    pub(super) fn list(report: &'a DrillReport) -> Vec<Self> {
        let Some(FaultMatrix { faults, rows }) = FaultMatrix::new(report) else {
            return Vec::new();
        };
        let to_cell = |(fault, test): (&MatrixFault, Option<TestId>)| {
            let result = &report.tests[test?];
            Some(MatrixCellJson {
                fault: fault.name(),
                test: &result.test.id,
                error_rate: result.current.error_rate,
            })
        };
        let to_row = |row: MatrixRow<'a>| Self {
            tier: row.tier,
            caller: row.caller,
            other_callers: row.other_callers,
            optional: row.is_optional,
            on_miss: row.is_on_miss,
            cells: faults.iter().zip(row.tests).filter_map(to_cell).collect(),
        };
        rows.into_iter().map(to_row).collect()
    }
}
