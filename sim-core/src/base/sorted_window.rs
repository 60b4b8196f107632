//! The last values of a series, in order of size. O(length) per value, in one move of memory.

use std::collections::VecDeque;

#[derive(Clone, Debug)]
pub struct SortedWindow<T> {
    len: usize,
    /// Oldest first.
    recent: VecDeque<T>,
    sorted: Vec<T>,
}

impl<T: Copy + Ord> SortedWindow<T> {
    pub const fn new(len: usize) -> Self {
        Self {
            len,
            recent: VecDeque::new(),
            sorted: Vec::new(),
        }
    }

    pub fn sorted(&self) -> &[T] {
        &self.sorted
    }

    pub fn add(&mut self, value: T) {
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
        // Only those between the two places move.
        if from < to {
            sorted.copy_within(from + 1..to, from);
            sorted[to - 1] = value;
        } else {
            sorted.copy_within(to..from, to + 1);
            sorted[to] = value;
        }
    }
}
