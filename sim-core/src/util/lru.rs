//! A map that keeps its entries in least-recently-used order.

use super::key_map::KeyMap;

/// The link past either end of the list.
const NO_ENTRY: u32 = u32::MAX;

/// Positions in a pair of links.
const OLDER: usize = 0;
const NEWER: usize = 1;

#[derive(Clone, Debug)]
struct LruEntry<T> {
    key: u64,
    value: T,
    /// Indices of the next older and the next newer entry, at [`OLDER`] and [`NEWER`].
    neighbors: [u32; 2],
}

/// A map from `u64` keys to values, with O(1) access and a list in order of last use.
///
/// It never evicts by itself. The caller removes the oldest entries.
#[derive(Clone, Debug)]
pub(crate) struct LruMap<T> {
    indices: KeyMap<u32>,
    entries: Vec<LruEntry<T>>,
    /// The links of the list's sentinel: the newest entry at [`OLDER`], the oldest at [`NEWER`].
    ends: [u32; 2],
}

impl<T> Default for LruMap<T> {
    fn default() -> Self {
        Self {
            indices: KeyMap::default(),
            entries: Vec::new(),
            ends: [NO_ENTRY; 2],
        }
    }
}

impl<T> LruMap<T> {
    /// Returns the value for `key` without marking it as used.
    pub(crate) fn get(&self, key: u64) -> Option<&T> {
        self.indices
            .get(&key)
            .map(|&index| &self.entries[index as usize].value)
    }

    /// Returns the number of entries.
    pub(crate) const fn len(&self) -> usize {
        self.entries.len()
    }

    /// Marks `key` as the most recently used, and returns its value.
    ///
    /// If the key is missing, inserts the value that `new` returns.
    pub(crate) fn touch(&mut self, key: u64, new: impl FnOnce() -> T) -> &mut T {
        let index = if let Some(&index) = self.indices.get(&key) {
            self.unlink(index);
            index
        } else {
            let index = self.entries.len() as u32;
            self.entries.push(LruEntry {
                key,
                value: new(),
                neighbors: [NO_ENTRY; 2],
            });
            self.indices.insert(key, index);
            index
        };
        let neighbors = [self.ends[OLDER], NO_ENTRY];
        self.entries[index as usize].neighbors = neighbors;
        self.link(neighbors, index);
        &mut self.entries[index as usize].value
    }

    /// Iterates over the keys and values, from the least to the most recently used.
    pub(crate) fn iter_oldest_first(&self) -> impl Iterator<Item = (u64, &T)> {
        let at = |index: u32| self.entries.get(index as usize);
        let next = move |entry: &&LruEntry<T>| at(entry.neighbors[NEWER]);
        std::iter::successors(at(self.ends[NEWER]), next).map(|entry| (entry.key, &entry.value))
    }

    /// Removes `key` and returns its value, if it was present.
    pub(crate) fn remove(&mut self, key: u64) -> Option<T> {
        let index = self.indices.remove(&key)?;
        self.unlink(index);
        let removed = self.entries.swap_remove(index as usize);
        // `swap_remove` moved the last entry to this index.
        if let Some(moved) = self.entries.get(index as usize) {
            self.indices.insert(moved.key, index);
            self.link(moved.neighbors, index);
        }
        Some(removed.value)
    }

    /// Takes an entry out of the list by linking its neighbors to each other.
    fn unlink(&mut self, index: u32) {
        let [older, newer] = self.entries[index as usize].neighbors;
        *self.link_mut(older, NEWER) = newer;
        *self.link_mut(newer, OLDER) = older;
    }

    /// Points the links of both neighbors at the entry at `index`.
    fn link(&mut self, [older, newer]: [u32; 2], index: u32) {
        *self.link_mut(older, NEWER) = index;
        *self.link_mut(newer, OLDER) = index;
    }

    /// Returns the [`OLDER`] or [`NEWER`] link of an entry, or of the sentinel for [`NO_ENTRY`].
    fn link_mut(&mut self, index: u32, side: usize) -> &mut u32 {
        match self.entries.get_mut(index as usize) {
            Some(entry) => &mut entry.neighbors[side],
            None => &mut self.ends[side],
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        /// Compares random operations with a plain list.
        #[test]
        fn entries_are_in_the_order_of_their_last_use(operations in proptest::collection::vec((0..3, 0_u64..9), 1..80)) {
            let (mut lru, mut model) = (LruMap::default(), Vec::new());
            for (operation, key) in operations {
                let position = model.iter().position(|&(other, _)| other == key);
                let value = position.map(|index| model.remove(index).1);
                if operation == 0 {
                    prop_assert_eq!(lru.remove(key), value);
                } else {
                    let value = value.unwrap_or(model.len());
                    prop_assert_eq!(*lru.touch(key, || value), value);
                    model.push((key, value));
                }
                let entries: Vec<_> = lru.iter_oldest_first().map(|(key, &value)| (key, value)).collect();
                prop_assert_eq!(&entries, &model);
                let expected = |key| model.iter().find(|&&(other, _)| other == key).map(|(_, v)| v);
                prop_assert!((0..9).all(|key| lru.get(key) == expected(key)));
            }
        }
    }
}
