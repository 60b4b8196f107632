//! A map keyed by increasing sequence numbers, such as request IDs.
//!
//! Most values are removed soon after they are inserted. They live in a ring buffer, with O(1)
//! access. A value that stays until a newer one needs its cell moves to a B-tree.

use std::collections::BTreeMap;

/// The ring stops doubling at this many cells per value, so that old values cannot inflate it.
const MAX_CELLS_PER_VALUE: usize = 4;

/// A map from increasing `u32` sequence numbers to values.
#[derive(Clone, Debug)]
pub(crate) struct SequenceMap<T> {
    /// The ring buffer, indexed by sequence number modulo its length, which is a power of two.
    cells: Vec<Option<(u32, T)>>,
    /// Values whose cell was taken by a newer value.
    displaced: BTreeMap<u32, T>,
    len: usize,
}

impl<T: Copy> Default for SequenceMap<T> {
    fn default() -> Self {
        Self {
            cells: vec![None],
            displaced: BTreeMap::new(),
            len: 0,
        }
    }
}

impl<T: Copy> SequenceMap<T> {
    const fn cell_index(&self, number: u32) -> usize {
        number as usize & (self.cells.len() - 1)
    }

    /// Inserts a value. `number` must not be in the map.
    pub(crate) fn insert(&mut self, number: u32, value: T) {
        self.len += 1;
        if self.cells[self.cell_index(number)].is_some()
            && self.cells.len() < MAX_CELLS_PER_VALUE * self.len
        {
            self.cells.extend_from_within(..);
            // Doubling copied every value. Keep only the copy that is in the right cell.
            let mask = self.cells.len() - 1;
            for (cell_index, cell) in self.cells.iter_mut().enumerate() {
                cell.take_if(|(number, _)| *number as usize & mask != cell_index);
            }
        }
        let cell_index = self.cell_index(number);
        if let Some((number, value)) = self.cells[cell_index].replace((number, value)) {
            self.displaced.insert(number, value);
        }
    }

    /// Returns the value with this sequence number, if there is one.
    #[inline]
    pub(crate) fn get_mut(&mut self, number: u32) -> Option<&mut T> {
        let cell_index = self.cell_index(number);
        match &mut self.cells[cell_index] {
            Some((stored, value)) if *stored == number => Some(value),
            _ => self.displaced.get_mut(&number),
        }
    }

    /// Removes and returns the value with this sequence number, if there is one.
    #[inline]
    pub(crate) fn remove(&mut self, number: u32) -> Option<T> {
        let cell_index = self.cell_index(number);
        let removed = self.cells[cell_index].take_if(|(stored, _)| *stored == number);
        let value = removed
            .map(|(_, value)| value)
            .or_else(|| self.displaced.remove(&number))?;
        self.len -= 1;
        Some(value)
    }

    /// Iterates over the values in no particular order.
    pub(crate) fn values(&self) -> impl Iterator<Item = &T> {
        self.cells
            .iter()
            .flatten()
            .map(|(_, value)| value)
            .chain(self.displaced.values())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_lived_values_stay_accessible_without_inflating_the_ring() {
        let mut map = SequenceMap::default();
        for number in 0..10_000 {
            map.insert(number, number);
            if let Some(earlier) = number.checked_sub(20).filter(|earlier| earlier % 1_000 > 0) {
                assert_eq!(map.remove(earlier), Some(earlier));
                assert_eq!(map.get_mut(earlier), None);
            }
        }
        assert_eq!(
            (map.values().count(), map.get_mut(0).copied()),
            (30, Some(0))
        );
        assert_eq!((map.remove(3_000), map.remove(3_000)), (Some(3_000), None));
        assert!(map.cells.len() <= 2 * MAX_CELLS_PER_VALUE * 30);
    }
}
