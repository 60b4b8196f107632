//! A tournament tree: tracks the item with the smallest key while individual keys change.
//!
//! An update takes O(log items) time. Reading the minimum takes O(1).

/// Items ordered by key, then rank, then index.
#[derive(Clone, Debug)]
pub(crate) struct TournamentTree {
    /// Key (high half) and rank (low half) of each item, encoded by [`to_ordered_bits`], or
    /// [`NO_KEY`].
    orders: Vec<u128>,
    /// The two players of each match. Match `i` is between the winners of matches `2i` and `2i +
    /// 1`, and the second half of the matches are between items. Match 1 is the final. Its winner
    /// is stored as the second player of match 0.
    matches: Vec<[u32; 2]>,
}

const NO_KEY: u128 = u128::MAX;

/// Encodes a float as an integer with the same order, which is cheaper to compare.
#[inline]
pub(crate) const fn to_ordered_bits(number: f64) -> u64 {
    // Adding 0 turns -0 into 0, so that the two are equal.
    let bits = (number + 0.0).to_bits();
    if bits >> 63 == 0 {
        bits | 1 << 63
    } else {
        !bits
    }
}

/// Decodes the result of [`to_ordered_bits`].
#[inline]
pub(crate) const fn from_ordered_bits(ordered: u64) -> f64 {
    f64::from_bits(if ordered >> 63 == 0 {
        !ordered
    } else {
        ordered & !(1 << 63)
    })
}

impl TournamentTree {
    /// Creates a tree for the items `0..items`. No item has a key yet.
    pub(crate) fn new(items: usize) -> Self {
        let size = items.next_power_of_two().max(2);
        let mut matches = vec![[0; 2]; size];
        for i in (0..size).rev() {
            let player = |i: usize| {
                if i < size {
                    matches[i][0]
                } else {
                    (i - size) as u32
                }
            };
            matches[i] = [player(2 * i), player(2 * i + 1)];
        }
        Self {
            orders: vec![NO_KEY; size],
            matches,
        }
    }

    /// Sets the `(key, rank)` of an item, or removes the item for `None`. Returns whether anything
    /// changed.
    pub(crate) fn set(&mut self, item: u32, new: Option<(f64, f64)>) -> bool {
        // With the key in the high half, one integer comparison orders by key and then by rank.
        let order = new.map_or(NO_KEY, |(key, rank)| {
            u128::from(to_ordered_bits(key)) << 64 | u128::from(to_ordered_bits(rank))
        });
        let orders = &mut self.orders[..];
        let matches = &mut self.matches[..];
        let old_order = std::mem::replace(&mut orders[item as usize], order);
        if old_order == order {
            return false;
        }

        // Replay the matches from the item's first match up to the final. The winner of match
        // `at` plays in match `at / 2`, and match 0 holds the overall winner.
        let mut at = orders.len() / 2 + item as usize / 2;
        let mut players = matches[at];
        while at > 0 {
            let [first, second] = players;
            let second_wins = orders[second as usize] < orders[first as usize];
            let winner = if second_wins { second } else { first };

            let next_match = &mut matches[at / 2];
            let side = at % 2;
            // If another item wins as it did before, no later match can change.
            if winner == next_match[side] && winner != item {
                break;
            }
            next_match[side] = winner;
            players = *next_match;
            at /= 2;
        }
        true
    }

    /// Returns the `(key, rank)` of an item, or `None` if it has no key or does not exist.
    #[inline]
    pub(crate) fn get(&self, item: u32) -> Option<(f64, f64)> {
        let &order = self
            .orders
            .get(item as usize)
            .filter(|&&order| order != NO_KEY)?;
        Some((
            from_ordered_bits((order >> 64) as u64),
            from_ordered_bits(order as u64),
        ))
    }

    /// Returns the smallest item with its `(key, rank)`, or `None` if no item has a key.
    #[inline]
    pub(crate) fn first(&self) -> Option<(u32, (f64, f64))> {
        let [_, first] = *self.matches.first()?;
        Some((first, self.get(first)?))
    }
}
