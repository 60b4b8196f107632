//! Assigns the axes of a sweep to the rows and the columns of one table. Points are identified by
//! their index in the results.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use sim_core::config::{Arrivals, Scenario};
use sim_core::util::statistics::Interval;

use super::search::CapacityAxis;
use super::{Point, Results};
use crate::study::{FAULTS, POLICY, find_key};
use crate::sweep::changes::{TRAFFIC, VARIANT};
use crate::sweep::values::{Quantity, Unit};

/// The keys whose values are alternatives that the user can choose between. If a sweep varies
/// several of these keys, the report compares the values of the key that is listed first.
///
/// A variant is a named combination of values in a `[[zip]]` table.
const ALTERNATIVES: [&str; 3] = [POLICY, VARIANT, DESIGN];
const DESIGN: &str = "design";

/// One thing that a sweep varies, either the policy or a scenario key, with its distinct values.
#[derive(Clone, Debug)]
pub struct Dimension {
    /// The scenario key that the sweep varies, or [`POLICY`].
    pub key: String,
    /// The distinct values. Numbers come first, in ascending order, and other values follow in the
    /// order in which the user listed them.
    pub values: Vec<String>,
    /// The common unit of `values`, and each value as a number. `None` unless all values are
    /// numbers with the same unit. Plain numbers must also differ.
    pub numbers: Option<(Unit, Vec<f64>)>,
    /// For each point, the index in `values` of the point's value.
    pub positions: Vec<usize>,
    /// The keys that change in step with this key, as in a `[[zip]]`. They need no rows or columns
    /// of their own.
    pub followers: Vec<Self>,
}

impl Dimension {
    /// Creates the dimension for `key`. `texts[point]` is the value of the key at that point.
    fn new(key: &str, texts: &[&String]) -> Self {
        let mut seen = BTreeSet::new();
        let mut values: Vec<&String> = texts
            .iter()
            .copied()
            .filter(|text| seen.insert(*text))
            .collect();
        // A key without an entry belongs to a policy, whose percentages are all fractions.
        let is_fraction = find_key(key).is_none_or(|declared| declared.shape.is_fraction());
        let number = |value: &str| number_to_sort_by(value, is_fraction);
        values.sort_by(|a, b| number(a).total_cmp(&number(b)));
        let parsed: Option<Vec<_>> = values.iter().map(|value| Quantity::parse(value)).collect();
        let numbers = match parsed {
            // Labels such as `3.1` and `3.10` would share one place in a figure.
            Some(all)
                if all
                    .array_windows()
                    .any(|[a, b]| a == b && a.unit == Unit::None) =>
            {
                None
            }
            Some(all) if all.iter().all(|quantity| quantity.unit == all[0].unit) => Some((
                all[0].unit,
                all.iter().map(|quantity| quantity.number).collect(),
            )),
            _ => None,
        };
        let position_of: BTreeMap<_, _> = values.iter().zip(0..).collect();
        Self {
            key: key.to_owned(),
            positions: texts.iter().map(|text| position_of[text]).collect(),
            values: values.into_iter().cloned().collect(),
            numbers,
            followers: Vec::new(),
        }
    }

    fn of_policies(points: &[Point]) -> Self {
        Self::new(
            POLICY,
            &points.iter().map(|point| &point.policy).collect::<Vec<_>>(),
        )
    }

    /// Returns the value that `point` has in this dimension.
    pub fn value_of(&self, point: usize) -> &str {
        &self.values[self.positions[point]]
    }

    /// Returns whether the values are policies.
    pub fn is_policy(&self) -> bool {
        self.key == POLICY
    }

    /// Returns whether the values are alternatives that the user can choose between: policies,
    /// designs, or the named variants of a `[[zip]]`.
    pub fn is_alternative(&self) -> bool {
        ALTERNATIVES.contains(&&*self.key)
    }

    /// Returns whether the values are names, such as policies, and none of them is a number.
    pub fn is_categorical(&self) -> bool {
        self.is_policy()
            || self
                .values
                .iter()
                .all(|value| Quantity::parse(value).is_none())
    }

    /// Returns whether a point's value for this key is enough to tell its value for `other`.
    fn determines(&self, other: &Self) -> bool {
        let pairs: BTreeSet<_> = self.positions.iter().zip(&other.positions).collect();
        pairs.len() == self.values.len()
    }
}

/// Returns the number that orders `value` among the values of its key. Words such as `off` come last.
/// `is_fraction` says that the key reads `5%` as 0.05, and not as a part of the capacity or the fleet.
fn number_to_sort_by(value: &str, is_fraction: bool) -> f64 {
    match Quantity::parse(value) {
        None => f64::INFINITY,
        Some(quantity) if is_fraction && quantity.unit == Unit::Percent => quantity.number / 100.0,
        Some(quantity) => quantity.number,
    }
}

/// All points of the results, arranged as one table.
#[derive(Clone, Debug)]
pub struct Grid {
    /// The dimensions whose values label the rows, from the outermost to the innermost. Empty if
    /// only the dimension in `columns` varies.
    pub rows: Vec<Dimension>,
    /// The dimension whose values label the columns. `None` if no axis is suitable, in which case
    /// the table consists of a single column.
    pub columns: Option<Dimension>,
    /// The index of the point in each cell, by row and then by column. A cell is `None` if the
    /// sweep excludes that combination, but every row contains at least one point.
    pub cells: Vec<Vec<Option<usize>>>,
    /// The groups of points that compete with each other. The points of a group differ only in the
    /// dimension [`Self::compared`], and receive the same request rate.
    pub comparisons: Vec<Vec<usize>>,
    /// Whether the traffic differs between the columns, although the swept key does not set it.
    pub has_unequal_load: bool,
    /// Whether the last dimension in `rows` lists the policies, variants or designs that are
    /// compared.
    compares_rows: bool,
}

impl Grid {
    /// Arranges `results` as a table in which the compared policies, variants or designs get
    /// adjacent rows.
    ///
    /// One of the other axes becomes the columns, and the remaining axes add rows.
    pub fn new(results: &Results) -> Self {
        Self::for_estimates(results, &[])
    }

    /// Like [`Self::new`], for a table that shows `estimates[point]`. Of axes that suit the columns equally well, the
    /// one with the largest effect on these values becomes the columns.
    pub fn for_estimates(results: &Results, estimates: &[Option<Interval>]) -> Self {
        let points = &results.points;
        let mut rows = find_dimensions(results);
        let compared = find_compared_key(results, &rows);
        let columns =
            choose_columns(results, &rows, compared, estimates).map(|index| rows.remove(index));
        if rows.is_empty() && columns.is_none() {
            rows.push(Dimension::of_policies(points));
        }
        // The compared dimension goes last, so that its values get adjacent rows.
        rows.sort_by_key(|row| Some(&*row.key) == compared);
        let cells = arrange_cells(points.len(), &rows, columns.as_ref());

        let mut grid = Self {
            rows,
            columns,
            cells,
            comparisons: Vec::new(),
            has_unequal_load: false,
            compares_rows: compared.is_some(),
        };
        grid.comparisons = grid.find_comparisons(points);
        grid.has_unequal_load = grid
            .columns
            .as_ref()
            .is_some_and(|columns| grid.changes_load(points, columns));
        grid
    }

    /// Returns the grid whose columns are the designs, so that equal cases stand side by side. Returns `None` unless the
    /// sweep varies the design and something else, and all designs get the same faults and the same load.
    pub fn pivot_to_designs(&self) -> Option<Self> {
        let mut rows: Vec<Dimension> = self.dimensions().cloned().collect();
        let designs = rows.remove(rows.iter().position(|it| it.key == DESIGN)?);
        let has_equal_cases = !designs.followers.iter().any(|it| is_fault_or_load(&it.key));
        (has_equal_cases && !rows.is_empty()).then(|| Self {
            cells: arrange_cells(designs.positions.len(), &rows, Some(&designs)),
            compares_rows: self.compared().is_some_and(|it| it.key != DESIGN),
            rows,
            columns: Some(designs),
            comparisons: self.comparisons.clone(),
            has_unequal_load: false,
        })
    }

    /// Returns whether the traffic differs along `axis`, although its key does not set the traffic.
    fn changes_load(&self, points: &[Point], axis: &Dimension) -> bool {
        if axis.is_alternative() || sets_load(&axis.key) {
            return false;
        }

        let arrivals_of = |point: &usize| stated_arrivals(&points[*point].scenario);
        let groups = self.groups_along(axis);
        groups
            .iter()
            .any(|group| !are_equal(group.iter().map(arrivals_of)))
    }

    /// Groups the points that compete with each other. See [`Self::comparisons`].
    fn find_comparisons(&self, points: &[Point]) -> Vec<Vec<usize>> {
        let Some(compared) = self.compared() else {
            return Vec::new();
        };

        // Do not compare points with different request rates. A variant with different servers gets
        // a different rate if the rate is a percentage of the capacity.
        let rate_of = |point: &usize| points[*point].scenario.offered_per_s();
        let mut groups = self.groups_along(compared);
        groups.retain(|group| are_equal(group.iter().map(rate_of)));
        groups
    }

    /// Returns the points, row by row.
    pub fn points(&self) -> impl Iterator<Item = usize> {
        self.cells.iter().flatten().flatten().copied()
    }

    /// Returns the first point of each row. Use that point to look up the row's value in each
    /// dimension of [`Self::rows`].
    pub fn row_points(&self) -> impl Iterator<Item = usize> {
        self.cells
            .iter()
            .filter_map(|row| row.iter().flatten().next().copied())
    }

    /// Returns the points of each column.
    pub fn points_by_column(&self) -> impl Iterator<Item = Vec<usize>> {
        (0..self.cells[0].len())
            .map(|column| self.cells.iter().filter_map(|row| row[column]).collect())
    }

    /// Returns the dimensions of the rows and of the columns. If there is a [`Self::compared`]
    /// dimension, it comes last.
    pub fn dimensions(&self) -> impl Iterator<Item = &Dimension> {
        let others = &self.rows[..self.rows.len() - usize::from(self.compares_rows)];
        others.iter().chain(&self.columns).chain(self.compared())
    }

    /// Returns all [`Self::dimensions`] but `omitted`.
    pub fn dimensions_except(&self, omitted: &Dimension) -> Vec<&Dimension> {
        self.dimensions()
            .filter(|dimension| dimension.key != omitted.key)
            .collect()
    }

    /// Returns the last of [`Self::dimensions`], which is the compared dimension if there is one.
    ///
    /// # Panics
    /// Never: if a sweep varies nothing, the policy is still a dimension.
    pub fn innermost(&self) -> &Dimension {
        self.dimensions().last().expect("a grid has a dimension")
    }

    /// Returns whether the rows differ in nothing but the policy.
    pub fn has_policy_rows(&self) -> bool {
        self.rows.iter().all(Dimension::is_policy)
    }

    /// Returns the dimension that lists the competing policies, variants or designs, or `None` if
    /// the sweep compares none. See [`Self::comparisons`].
    pub fn compared(&self) -> Option<&Dimension> {
        if self.compares_rows {
            self.rows.last()
        } else {
            None
        }
    }

    /// Groups the points that have the same values in all `dimensions`. The groups are sorted by
    /// those values.
    pub fn groups_by(&self, dimensions: &[&Dimension]) -> Vec<Vec<usize>> {
        group_by(self.points(), dimensions)
    }

    /// Groups the points that differ only in the dimension `varied`. Within a group, the points are
    /// sorted by their value of `varied`.
    pub fn groups_along(&self, varied: &Dimension) -> Vec<Vec<usize>> {
        let mut groups = self.groups_by(&self.dimensions_except(varied));
        for group in &mut groups {
            group.sort_by_key(|point| varied.positions[*point]);
        }
        groups
    }

    /// Returns a minimal set of dimensions whose values distinguish the `chosen` points from all
    /// other points. `chosen` must be in ascending order.
    ///
    /// For example, if `chosen` consists of all points of one policy, the policy alone is enough.
    pub fn deciding_dimensions(&self, chosen: &[usize]) -> Vec<&Dimension> {
        let mut deciding: Vec<_> = self.dimensions().collect();
        for dimension in self.dimensions() {
            let mut fewer = deciding.clone();
            fewer.retain(|other| other.key != dimension.key);
            let is_alike = |group: &Vec<usize>| {
                are_equal(
                    group
                        .iter()
                        .map(|point| chosen.binary_search(point).is_ok()),
                )
            };
            if self.groups_by(&fewer).iter().all(is_alike) {
                deciding = fewer;
            }
        }
        deciding
    }
}

/// Returns the other keys of the `[[zip]]` that contains `key`, if there is one.
fn zipped_with<'a>(results: &'a Results, key: &str) -> Vec<&'a str> {
    let zip = results
        .zips
        .iter()
        .find(|zip| zip.iter().any(|zipped| zipped == key));
    let keys = zip.into_iter().flatten().map(String::as_str);
    keys.filter(|other| *other != key).collect()
}

/// Returns the first of the [`ALTERNATIVES`] that is one of `dimensions`, and that no `[[zip]]` ties
/// to the faults or the traffic.
fn find_compared_key(results: &Results, dimensions: &[Dimension]) -> Option<&'static str> {
    ALTERNATIVES.into_iter().find(|&key| {
        dimensions.iter().any(|dimension| dimension.key == key)
            && !zipped_with(results, key).into_iter().any(is_fault_or_load)
    })
}

/// How well a dimension suits the columns of a table. Greater is better, and earlier fields take
/// priority.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct ColumnRank {
    /// Whether the dimension is the traffic factor, as in `--rate 1x,2x`.
    is_traffic: bool,
    has_numbers: bool,
    /// Whether the user has set an SLO, and the dimension varies the load or the fleet size.
    finds_capacity: bool,
    value_count: usize,
    /// See [`measure_effect_percent`].
    effect_percent: u32,
}

/// Returns the index of the dimension that best labels the columns, or `None` if all `dimensions`
/// need rows. In a tie, the first dimension wins.
fn choose_columns(
    results: &Results,
    dimensions: &[Dimension],
    compared: Option<&str>,
    estimates: &[Option<Interval>],
) -> Option<usize> {
    // A key cannot label the columns if a `[[zip]]` ties it to a key of the rows, because most
    // cells would be empty. Nor may it be tied to the policy, because each column would then
    // show a different policy.
    let ties_to_rows = |key: &str| key == POLICY || dimensions.iter().any(|other| other.key == key);
    let needs_rows = |dimension: &Dimension| {
        dimension.is_policy()
            || Some(&*dimension.key) == compared
            || zipped_with(results, &dimension.key)
                .into_iter()
                .any(ties_to_rows)
    };

    let has_slo = results
        .points
        .iter()
        .any(|point| !point.study.slo.bounds().is_empty());
    let rank = |dimension: &Dimension| {
        let finds_capacity =
            has_slo && CapacityAxis::find(&dimension.key, &results.points).is_some();
        ColumnRank {
            is_traffic: dimension.key == TRAFFIC,
            has_numbers: !dimension.is_categorical(),
            finds_capacity,
            value_count: dimension.values.len(),
            // The axis of a search decides which points get more runs, so it must not depend on their results.
            effect_percent: if finds_capacity {
                0
            } else {
                measure_effect_percent(dimension, dimensions, estimates)
            },
        }
    };
    (0..dimensions.len())
        .filter(|&index| !needs_rows(&dimensions[index]))
        .min_by_key(|&index| Reverse(rank(&dimensions[index])))
}

/// Returns by how many percent the lowest of the `estimates` along `varied` lies below the highest, on average over
/// the values of the other `dimensions`. Only the gap between their confidence intervals counts, so noise has no effect.
fn measure_effect_percent(
    varied: &Dimension,
    dimensions: &[Dimension],
    estimates: &[Option<Interval>],
) -> u32 {
    let others: Vec<_> = dimensions
        .iter()
        .filter(|it| it.key != varied.key)
        .collect();
    let groups = group_by(0..estimates.len(), &others);

    let mut sum = 0.0;
    for points in &groups {
        let (mut lowest, mut highest) = (f64::INFINITY, 0.0_f64);
        for estimate in points.iter().filter_map(|point| estimates[*point]) {
            lowest = lowest.min(estimate.high().unwrap_or(estimate.mean));
            highest = highest.max(estimate.low().unwrap_or(estimate.mean));
        }
        if highest > lowest.max(0.0) {
            sum += 1.0 - lowest / highest;
        }
    }
    (100.0 * sum / groups.len().max(1) as f64) as u32
}

/// Puts each point into its row and column. See [`Grid::cells`].
fn arrange_cells(
    point_count: usize,
    rows: &[Dimension],
    columns: Option<&Dimension>,
) -> Vec<Vec<Option<usize>>> {
    let column_count = columns.map_or(1, |columns| columns.values.len());
    let mut cells = Vec::new();
    for points in group_by(0..point_count, &Vec::from_iter(rows)) {
        let mut row = vec![None; column_count];
        for point in points {
            let column = columns.map_or(0, |columns| columns.positions[point]);
            row[column] = Some(point);
        }
        cells.push(row);
    }
    cells
}

/// Returns the arrival process of `scenario`, without the measured rate of a trace. That rate depends
/// on how much of the trace a run replays, although the traffic is the same.
fn stated_arrivals(scenario: &Scenario) -> Arrivals {
    let mut arrivals = scenario.workload.arrivals.clone();
    if let Arrivals::Trace(trace) = &mut arrivals {
        trace.rate = None;
    }
    arrivals
}

fn sets_load(key: &str) -> bool {
    key.starts_with("workload") || key == TRAFFIC
}

fn are_equal<T: PartialEq>(mut values: impl Iterator<Item = T>) -> bool {
    values
        .next()
        .is_none_or(|first| values.all(|value| value == first))
}

/// Returns the dimensions that vary independently of each other: the axes in the user's order, and
/// then the policy.
fn find_dimensions(results: &Results) -> Vec<Dimension> {
    let points = &results.points;
    let mut dimensions = Vec::new();
    for (index, key) in results.axes.iter().enumerate() {
        let values: Vec<_> = points
            .iter()
            .map(|point| &point.axis_values[index])
            .collect();
        dimensions.push(Dimension::new(key, &values));
    }
    dimensions.push(Dimension::of_policies(points));

    dimensions.retain(|dimension| dimension.values.len() > 1);
    attach_followers(dimensions)
}

/// Moves each dimension that another one determines into the `followers` of that other dimension.
/// The remaining dimensions keep their order.
fn attach_followers(dimensions: Vec<Dimension>) -> Vec<Dimension> {
    let mut ranked: Vec<_> = dimensions.into_iter().enumerate().collect();
    // Of several keys that change in step, the first in this order labels the table, and the others
    // become its `followers`. A key cannot follow one with fewer values, so the key with the most
    // values comes first. In a tie, prefer the most informative label.
    ranked
        .sort_by_key(|(_, dimension)| Reverse((dimension.values.len(), LabelRank::of(dimension))));

    let mut independent: Vec<(usize, Dimension)> = Vec::new();
    for (position, dimension) in ranked {
        match independent
            .iter_mut()
            .find(|(_, other)| other.determines(&dimension))
        {
            Some((_, leader)) => leader.followers.push(dimension),
            None => independent.push((position, dimension)),
        }
    }

    independent.sort_by_key(|(position, _)| *position);
    independent
        .into_iter()
        .map(|(_, dimension)| dimension)
        .collect()
}

/// How informative the values of a dimension are as labels. Greater is better.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct LabelRank {
    /// The position of the key in [`Self::PREFERRED_KEYS`], which takes priority.
    preference: Option<usize>,
    is_numeric: bool,
}

impl LabelRank {
    /// The keys that make better labels than all others. The best comes last.
    const PREFERRED_KEYS: [&'static str; 3] = [TRAFFIC, POLICY, VARIANT];

    fn of(dimension: &Dimension) -> Self {
        Self {
            preference: Self::PREFERRED_KEYS
                .iter()
                .position(|&key| dimension.key == key),
            is_numeric: dimension.numbers.is_some(),
        }
    }
}

/// Returns whether the dotted `key` sets the faults or the traffic. The values of such a key are
/// not alternatives to rank, because the mildest fault or the lightest load would always win.
fn is_fault_or_load(key: &str) -> bool {
    let tables = [FAULTS, TRAFFIC, "arrivals", "closed_loop"];
    key == "workload" || key.split('.').any(|part| tables.contains(&part))
}

fn group_by(points: impl Iterator<Item = usize>, dimensions: &[&Dimension]) -> Vec<Vec<usize>> {
    let mut groups: BTreeMap<Vec<usize>, Vec<usize>> = BTreeMap::new();
    for point in points {
        let positions = dimensions
            .iter()
            .map(|dimension| dimension.positions[point])
            .collect();
        groups.entry(positions).or_default().push(point);
    }
    groups.into_values().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn labels_that_are_the_same_number_are_no_numbers() {
        for (last, are_numbers) in [("3.10", false), ("3.11", true)] {
            let labels = ["3.1", "3.2", last].map(str::to_owned);
            let dimension = Dimension::new(VARIANT, &labels.each_ref());
            assert_eq!(dimension.numbers.is_some(), are_numbers, "{last}");
        }
    }

    #[test]
    fn a_percentage_is_sorted_as_a_fraction_if_its_key_reads_it_as_one() {
        for (key, listed, expected) in [
            ("heartbeat.loss", "0.1,5%,0", "0,5%,0.1"),
            ("retries.budget", "off,2,150%,1", "1,150%,2,off"),
            ("policy.envoy.panic_threshold", "1,50%", "50%,1"),
            ("faults.0.crash.servers", "50%,2,1", "1,2,50%"),
        ] {
            let texts: Vec<String> = listed.split(',').map(str::to_owned).collect();
            let dimension = Dimension::new(key, &texts.iter().collect::<Vec<_>>());
            assert_eq!(dimension.values.join(","), expected, "{key}");
        }
    }
}
