//! Entries by name, in the order of their last use.

#![expect(
    clippy::disallowed_types,
    reason = "nobody goes through the map: `entries` have the order"
)]

use std::collections::HashMap;
use std::hash::{BuildHasherDefault, Hasher};

use super::rng::mix;

/// Beyond both ends.
const NOBODY: u32 = u32::MAX;

#[derive(Clone, Debug)]
struct Entry<T> {
    name: u64,
    value: T,
    /// The next older and newer entry.
    beside: [u32; 2],
}

/// The hash of a name. A chat has dozens of parts, and a tree took a third of the time to find them.
#[derive(Default)]
struct Mixed(u64);

impl Hasher for Mixed {
    fn write(&mut self, bytes: &[u8]) {
        self.0 = bytes
            .iter()
            .fold(self.0, |hash, byte| mix(hash ^ u64::from(*byte)));
    }

    fn write_u64(&mut self, name: u64) {
        self.0 = mix(self.0 ^ name);
    }

    fn finish(&self) -> u64 {
        self.0
    }
}

#[derive(Clone, Debug)]
pub struct Recent<T> {
    places: HashMap<u64, u32, BuildHasherDefault<Mixed>>,
    entries: Vec<Entry<T>>,
    /// The newest and the oldest entry.
    ends: [u32; 2],
}

impl<T> Default for Recent<T> {
    fn default() -> Self {
        Self {
            places: HashMap::default(),
            entries: Vec::new(),
            ends: [NOBODY; 2],
        }
    }
}

impl<T> Recent<T> {
    pub fn get(&self, name: u64) -> Option<&T> {
        self.places
            .get(&name)
            .map(|&place| &self.entries[place as usize].value)
    }

    pub fn get_mut(&mut self, name: u64) -> Option<&mut T> {
        self.places
            .get(&name)
            .map(|&place| &mut self.entries[place as usize].value)
    }

    /// Makes an entry the newest; adds it if it is not there.
    pub fn renew(&mut self, name: u64, new: impl FnOnce() -> T) -> &mut T {
        let place = if let Some(&place) = self.places.get(&name) {
            self.unlink(place);
            place
        } else {
            let place = self.entries.len() as u32;
            self.entries.push(Entry {
                name,
                value: new(),
                beside: [NOBODY; 2],
            });
            self.places.insert(name, place);
            place
        };
        self.entries[place as usize].beside = [self.ends[0], NOBODY];
        self.link([self.ends[0], NOBODY], place);
        &mut self.entries[place as usize].value
    }

    /// Names and values, the oldest first.
    pub fn from_oldest(&self) -> impl Iterator<Item = (u64, &T)> {
        let at = |place: u32| self.entries.get(place as usize);
        let next = move |entry: &&Entry<T>| at(entry.beside[1]);
        std::iter::successors(at(self.ends[1]), next).map(|entry| (entry.name, &entry.value))
    }

    pub fn remove(&mut self, name: u64) -> Option<T> {
        let place = self.places.remove(&name)?;
        self.unlink(place);
        let removed = self.entries.swap_remove(place as usize);
        // The last entry has taken its place.
        if let Some(moved) = self.entries.get(place as usize) {
            self.places.insert(moved.name, place);
            self.link(moved.beside, place);
        }
        Some(removed.value)
    }

    /// Closes the gap that an entry leaves.
    fn unlink(&mut self, place: u32) {
        let [older, newer] = self.entries[place as usize].beside;
        *self.beside(older, 1) = newer;
        *self.beside(newer, 0) = older;
    }

    /// Tells both neighbours of an entry where it is.
    fn link(&mut self, [older, newer]: [u32; 2], place: u32) {
        *self.beside(older, 1) = place;
        *self.beside(newer, 0) = place;
    }

    /// The neighbour of an entry on one side: 0 older, 1 newer. Beyond the ends: the newest and the oldest entry.
    fn beside(&mut self, place: u32, side: usize) -> &mut u32 {
        match self.entries.get_mut(place as usize) {
            Some(entry) => &mut entry.beside[side],
            None => &mut self.ends[side],
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        /// Against a plain list.
        #[test]
        fn entries_are_in_the_order_of_their_last_use(acts in proptest::collection::vec((0..3, 0_u64..9), 1..80)) {
            let (mut recent, mut plain) = (Recent::default(), Vec::new());
            for (act, name) in acts {
                let there = plain.iter().position(|&(other, _)| other == name);
                let value = there.map(|place| plain.remove(place).1);
                if act == 0 {
                    prop_assert_eq!(recent.remove(name), value);
                } else {
                    let value = value.unwrap_or(plain.len());
                    prop_assert_eq!(*recent.renew(name, || value), value);
                    plain.push((name, value));
                }
                let found: Vec<_> = recent.from_oldest().map(|(name, &value)| (name, value)).collect();
                prop_assert_eq!(&found, &plain);
                let is_known = |name| plain.iter().find(|&&(other, _)| other == name).map(|(_, v)| v);
                prop_assert!((0..9).all(|name| recent.get(name) == is_known(name)));
            }
        }
    }
}
