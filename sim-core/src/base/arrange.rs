//! Stable sorting where speed does not matter. Each call of `sort_by` is a copy of the whole algorithm, and the web site loads them
//! all: here there is one, which sorts places.

use std::cmp::Ordering;

pub trait Arrange<T> {
    /// As `sort_by`.
    fn arrange_by(&mut self, compare: impl FnMut(&T, &T) -> Ordering);

    /// As `sort_by_cached_key`.
    fn arrange_by_key<K: Ord>(&mut self, key: impl FnMut(&T) -> K);
}

impl<T> Arrange<T> for [T] {
    fn arrange_by(&mut self, mut compare: impl FnMut(&T, &T) -> Ordering) {
        for (a, b) in swaps(self.len(), &mut |a, b| compare(&self[a], &self[b])) {
            self.swap(a, b);
        }
    }

    fn arrange_by_key<K: Ord>(&mut self, key: impl FnMut(&T) -> K) {
        let keys: Vec<K> = self.iter().map(key).collect();
        for (a, b) in swaps(self.len(), &mut |a, b| keys[a].cmp(&keys[b])) {
            self.swap(a, b);
        }
    }
}

/// The swaps of places that bring so many items into order.
#[inline(never)]
fn swaps(len: usize, compare: &mut dyn FnMut(usize, usize) -> Ordering) -> Vec<(usize, usize)> {
    let mut sources: Vec<usize> = (0..len).collect();
    sources.sort_by(|a, b| compare(*a, *b));
    let mut found = Vec::new();
    for first in 0..len {
        // Along the cycle that begins here.
        let mut place = first;
        loop {
            let source = std::mem::replace(&mut sources[place], place);
            if source == first || source == place {
                break;
            }
            found.push((place, source));
            place = source;
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::rng::mix;

    #[test]
    fn the_order_is_that_of_a_stable_sort() {
        for len in 0..60 {
            let items: Vec<(u64, u64)> = (0..len).map(|at| (mix(len * 99 + at) % 9, at)).collect();
            let [mut sorted, mut by, mut by_key] = [(); 3].map(|()| items.clone());
            sorted.sort_by_key(|item| item.0);
            by.arrange_by(|a, b| a.0.cmp(&b.0));
            by_key.arrange_by_key(|item| item.0);
            assert_eq!([&by, &by_key], [&sorted; 2]);
        }
    }
}
