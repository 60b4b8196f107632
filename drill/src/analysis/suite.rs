//! A collection with one item for the baseline and one for each failure test.

use std::iter::once;
use std::ops::Index;

use serde::Serialize;

/// Identifies an item of a [`Suite`]. All suites of one drill have the same order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct TestId(usize);

impl TestId {
    /// The test that injects no fault.
    pub const BASELINE: Self = Self(0);
}

/// One item for the baseline and one for each failure test. Iteration starts with the baseline.
#[derive(Clone, Debug, Serialize)]
pub struct Suite<T> {
    /// The item for the test that injects no fault.
    pub baseline: T,
    /// The items for the other tests.
    pub failure_tests: Vec<T>,
}

impl<T> Suite<T> {
    /// Returns the number of tests, including the baseline.
    pub const fn count(&self) -> usize {
        1 + self.failure_tests.len()
    }

    /// Iterates over all items.
    pub fn iter(&self) -> impl Iterator<Item = &T> + Clone {
        once(&self.baseline).chain(&self.failure_tests)
    }

    /// Iterates mutably over all items.
    pub fn iter_mut(&mut self) -> impl Iterator<Item = &mut T> {
        once(&mut self.baseline).chain(&mut self.failure_tests)
    }

    /// Iterates over all items with their IDs.
    pub fn entries(&self) -> impl Iterator<Item = (TestId, &T)> {
        (0..).map(TestId).zip(self.iter())
    }
}

impl<T> Index<TestId> for Suite<T> {
    type Output = T;

    fn index(&self, TestId(position): TestId) -> &T {
        match position {
            0 => &self.baseline,
            _ => &self.failure_tests[position - 1],
        }
    }
}

/// Takes the first item as the baseline. Panics if there are no items.
impl<T> FromIterator<T> for Suite<T> {
    fn from_iter<I: IntoIterator<Item = T>>(items: I) -> Self {
        let mut items = items.into_iter();
        Self {
            baseline: items.next().expect("a suite has a baseline"),
            failure_tests: items.collect(),
        }
    }
}
