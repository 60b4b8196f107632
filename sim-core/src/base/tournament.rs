//! The least of many keys, while single ones change. O(log items) for a change.

/// Items in the order of key, rank and number.
#[derive(Clone, Debug)]
pub struct Tournament {
    /// Key and rank of each item, as [`ordered`]; `OUT`: it has none.
    orders: Vec<u128>,
    /// A tree. Match `i` is between the winners of the matches `2 i` and `2 i + 1`, and in the second half between items.
    /// Match 1 is the final; the winner of all is the second player of match 0.
    matches: Vec<[u32; 2]>,
}

const OUT: u128 = u128::MAX;

/// Whole numbers in the order of these: they are compared in fewer steps.
#[inline]
pub const fn ordered(number: f64) -> u64 {
    // 0 and -0 are equal.
    let bits = (number + 0.0).to_bits();
    if bits >> 63 == 0 {
        bits | 1 << 63
    } else {
        !bits
    }
}

#[inline]
pub const fn number(ordered: u64) -> f64 {
    f64::from_bits(if ordered >> 63 == 0 {
        !ordered
    } else {
        ordered & !(1 << 63)
    })
}

impl Tournament {
    /// For the items `0..items`, all without a key.
    pub fn new(items: usize) -> Self {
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
            orders: vec![OUT; size],
            matches,
        }
    }

    /// Gives an item a key and a rank, or neither. Returns whether it had others.
    pub fn set(&mut self, item: u32, new: Option<(f64, f64)>) -> bool {
        let order = new.map_or(OUT, |(key, rank)| {
            u128::from(ordered(key)) << 64 | u128::from(ordered(rank))
        });
        let (orders, matches) = (&mut self.orders[..], &mut self.matches[..]);
        if std::mem::replace(&mut orders[item as usize], order) == order {
            return false;
        }
        let mut at = orders.len() / 2 + item as usize / 2;
        let mut players = matches[at];
        while at > 0 {
            let [first, second] = players;
            let is_second = orders[second as usize] < orders[first as usize];
            let winner = if is_second { second } else { first };
            let next = &mut matches[at / 2];
            if winner == next[at % 2] && winner != item {
                break;
            }
            next[at % 2] = winner;
            players = *next;
            at /= 2;
        }
        true
    }

    /// Key and rank of an item, if there is one and it has them.
    #[inline]
    pub fn at(&self, item: u32) -> Option<(f64, f64)> {
        let &order = self
            .orders
            .get(item as usize)
            .filter(|&&order| order != OUT)?;
        Some((number((order >> 64) as u64), number(order as u64)))
    }

    /// The first item, and its key and rank.
    #[inline]
    pub fn first(&self) -> Option<(u32, (f64, f64))> {
        let [_, first] = *self.matches.first()?;
        Some((first, self.at(first)?))
    }
}
