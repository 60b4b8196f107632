//! Values by numbers that count up, most of which leave soon: O(1) for those.

use std::collections::BTreeMap;

/// Places for each value, at most.
const ROOM: usize = 4;

#[derive(Clone, Debug)]
pub struct Numbered<T> {
    /// By number, modulo a power of two.
    places: Vec<Option<(u32, T)>>,
    /// Those that newer ones have displaced.
    old: BTreeMap<u32, T>,
    len: usize,
}

impl<T: Copy> Default for Numbered<T> {
    fn default() -> Self {
        Self {
            places: vec![None],
            old: BTreeMap::new(),
            len: 0,
        }
    }
}

impl<T: Copy> Numbered<T> {
    const fn place(&self, number: u32) -> usize {
        number as usize & (self.places.len() - 1)
    }

    /// The number must be new.
    pub fn insert(&mut self, number: u32, value: T) {
        self.len += 1;
        if self.places[self.place(number)].is_some() && self.places.len() < ROOM * self.len {
            self.places.extend_from_within(..);
            // Of the two copies of each, one is at its place.
            let mask = self.places.len() - 1;
            for (place, own) in self.places.iter_mut().enumerate() {
                own.take_if(|(number, _)| *number as usize & mask != place);
            }
        }
        let place = self.place(number);
        if let Some((number, value)) = self.places[place].replace((number, value)) {
            self.old.insert(number, value);
        }
    }

    #[inline]
    pub fn get_mut(&mut self, number: u32) -> Option<&mut T> {
        let place = self.place(number);
        match &mut self.places[place] {
            Some((own, value)) if *own == number => Some(value),
            _ => self.old.get_mut(&number),
        }
    }

    #[inline]
    pub fn remove(&mut self, number: u32) -> Option<T> {
        let place = self.place(number);
        let found = self.places[place].take_if(|(own, _)| *own == number);
        let value = found
            .map(|(_, value)| value)
            .or_else(|| self.old.remove(&number))?;
        self.len -= 1;
        Some(value)
    }

    /// In no particular order.
    pub fn values(&self) -> impl Iterator<Item = &T> {
        self.places
            .iter()
            .flatten()
            .map(|(_, value)| value)
            .chain(self.old.values())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_that_stay_are_found_and_take_no_more_room_than_others() {
        let mut all = Numbered::default();
        for number in 0..10_000 {
            all.insert(number, number);
            if let Some(earlier) = number.checked_sub(20).filter(|earlier| earlier % 1_000 > 0) {
                assert_eq!(all.remove(earlier), Some(earlier));
                assert_eq!(all.get_mut(earlier), None);
            }
        }
        assert_eq!(
            (all.values().count(), all.get_mut(0).copied()),
            (30, Some(0))
        );
        assert_eq!((all.remove(3_000), all.remove(3_000)), (Some(3_000), None));
        assert!(all.places.len() <= 2 * ROOM * 30);
    }
}
