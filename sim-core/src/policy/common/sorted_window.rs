//! A sliding window that keeps its values sorted, for moving quantiles.

use std::collections::VecDeque;

/// The most recent values of a series, in ascending order.
#[derive(Clone, Debug)]
pub(crate) struct SortedWindow<T> {
    /// Maximum number of values.
    len: usize,
    /// The values in arrival order, oldest first.
    recent: VecDeque<T>,
    sorted: Vec<T>,
}

impl<T: Copy + Ord> SortedWindow<T> {
    /// Creates an empty window that holds up to `len` values.
    pub(crate) const fn new(len: usize) -> Self {
        Self {
            len,
            recent: VecDeque::new(),
            sorted: Vec::new(),
        }
    }

    /// Returns the values in ascending order.
    pub(crate) fn sorted(&self) -> &[T] {
        &self.sorted
    }

    /// Adds a value, and drops the oldest one if the window is full. Takes one memory move of
    /// O(len).
    pub(crate) fn add(&mut self, value: T) {
        let sorted = &mut self.sorted;
        let oldest = if self.recent.len() == self.len {
            self.recent.pop_front()
        } else {
            None
        };
        self.recent.push_back(value);
        if oldest == Some(value) {
            return;
        }
        let to = sorted.partition_point(|&other| other < value);
        let Some(oldest) = oldest else {
            return sorted.insert(to, value);
        };
        let from = sorted.partition_point(|&other| other < oldest);
        // Only the values between the old position and the new one move.
        if from < to {
            sorted.copy_within(from + 1..to, from);
            sorted[to - 1] = value;
        } else {
            sorted.copy_within(to..from, to + 1);
            sorted[to] = value;
        }
    }
}
