//! The fault matrix: the failure tests of a scenario with dependencies, arranged by tier and fault.

use lbsim_report::analysis::dependencies::is_optional;
use sim_core::config::{Edge, Model};

use super::failure_tests::MatrixFault;
use super::report::DrillReport;
use super::suite::TestId;

/// One tier in the matrix.
#[derive(Clone, Debug)]
pub struct MatrixRow<'a> {
    /// The name of the tier.
    pub tier: &'a str,
    /// The number of tiers above it in the call tree.
    pub depth: usize,
    /// The tier under which it is listed. `None` for the front tier.
    pub caller: Option<&'a str>,
    /// The other tiers that call it.
    pub other_callers: Vec<&'a str>,
    /// Whether all callers ignore its failures.
    pub is_optional: bool,
    /// Whether `caller` calls it only after a cache miss.
    pub is_on_miss: bool,
    /// The test for each of [`FaultMatrix::faults`]. `None` if it does not apply or did not run.
    pub tests: Vec<Option<TestId>>,
}

/// The tests that show which tier can cause an outage.
#[derive(Clone, Debug)]
pub struct FaultMatrix<'a> {
    /// The faults that have a test in at least one tier.
    pub faults: Vec<MatrixFault>,
    /// Each tier once, in the depth-first order of the call tree.
    pub rows: Vec<MatrixRow<'a>>,
}

impl<'a> FaultMatrix<'a> {
    /// Arranges the tests of `report`. Returns `None` if the scenario has no dependencies, or if no
    /// test of the matrix has run.
    pub fn new(report: &'a DrillReport) -> Option<Self> {
        let front: &Model = &report.baseline().point.scenario;
        let find_test = |tier: usize, fault: MatrixFault| {
            let id = format!("{}/{}", front.service_name(tier), fault.name());
            let (id, _) = report.tests.entries().find(|(_, it)| it.test.id == id)?;
            Some(id)
        };
        let mut faults = MatrixFault::ALL.to_vec();
        faults.retain(|it| (0..front.service_count()).any(|tier| find_test(tier, *it).is_some()));
        if front.dependencies.is_empty() || faults.is_empty() {
            return None;
        }

        let edges = front.edges();
        let (mut rows, mut pending) = (Vec::new(), vec![(0, 0)]);
        while let Some((tier, depth)) = pending.pop() {
            let edge = tree_edge(front, &edges, tier);
            let caller = edge.map(|edge| edge.caller);
            let others = edges
                .iter()
                .filter(|it| it.callee == tier && Some(it.caller) != caller);
            rows.push(MatrixRow {
                tier: front.service_name(tier),
                depth,
                caller: caller.map(|caller| front.service_name(caller)),
                other_callers: others.map(|it| front.service_name(it.caller)).collect(),
                is_optional: edge.is_some_and(|edge| !edge.is_required()),
                is_on_miss: edge.is_some_and(Edge::is_on_miss),
                tests: faults.iter().map(|fault| find_test(tier, *fault)).collect(),
            });
            let is_child = |it: &&Edge| {
                it.caller == tier
                    && tree_edge(front, &edges, it.callee).is_some_and(|it| it.caller == tier)
            };
            let children = edges.iter().rev().filter(is_child);
            pending.extend(children.map(|edge| (edge.callee, depth + 1)));
        }
        Some(Self { faults, rows })
    }
}

/// Returns the edge under which `tier` is listed: that of the caller which is nearest to the front
/// among those that depend on it most.
fn tree_edge<'e>(front: &Model, edges: &'e [Edge], tier: usize) -> Option<&'e Edge> {
    let incoming = edges.iter().filter(|edge| edge.callee == tier);
    incoming.min_by_key(|edge| {
        let can_be_skipped = !edge.is_required() || is_optional(front, edge.caller);
        (
            can_be_skipped,
            !edge.is_required(),
            edge.is_on_miss(),
            edge.caller,
        )
    })
}

#[cfg(test)]
mod tests {
    use crate::analysis::scenario::BUILT_IN_TESTS;

    use super::*;
    use crate::analysis::fixtures::{SHOP, invented_report, with_scenario};

    #[test]
    fn each_column_is_a_built_in_test() {
        let columns = BUILT_IN_TESTS.iter().filter(|it| MatrixFault::includes(it));
        assert_eq!(columns.count(), MatrixFault::ALL.len());
    }

    #[test]
    fn each_tier_is_listed_once_under_the_caller_that_needs_it_most() {
        let rows = |toml: &str| {
            let report = with_scenario(toml, |target| invented_report(target, &[]));
            let matrix = FaultMatrix::new(&report).expect("a matrix");
            let describe = |row: &MatrixRow<'_>| {
                let marks = [(row.is_optional, "?"), (row.is_on_miss, "!")];
                let marks = marks.map(|(has_mark, mark)| if has_mark { mark } else { "" });
                let (indent, cells) = (" ".repeat(row.depth), row.tests.iter().flatten().count());
                format!(
                    "{indent}{}{} {cells} {:?}",
                    row.tier,
                    marks.concat(),
                    row.other_callers
                )
            };
            matrix.rows.iter().map(describe).collect::<Vec<_>>()
        };
        let start = ["front 4 []", " app 4 []", "  cache 5 []"];
        let end = ["  db 4 [\"cache\"]", "  ads? 4 []"];
        assert_eq!(rows(SHOP), [&start[..], &end].concat());

        let optional_queries = SHOP.replace("each = 0.5", "optional = true");
        let end = ["   db! 4 [\"app\"]", "  ads? 4 []"];
        assert_eq!(rows(&optional_queries), [&start[..], &end].concat());

        // A call that `ads` always makes matters less, because `ads` itself is optional.
        let queries_of_ads = SHOP
            .replace("{ to = 'db', each = 0.5 }, ", "")
            .replace("concurrency = 100,", "concurrency = 100, calls = 'db',");
        let end = ["   db! 4 [\"ads\"]", "  ads? 4 []"];
        assert_eq!(rows(&queries_of_ads), [&start[..], &end].concat());
    }
}
