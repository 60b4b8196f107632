//! Sorts the events of one tick.
//!
//! Keys are offsets into the tick, close to uniform. So records are distributed into as many buckets as there are
//! records, and an insertion sort finishes: O(n) expected, and stable.

#[derive(Clone, Debug, Default)]
pub struct Sorter<T> {
    /// End of each bucket in `sorted`, if the last sort used buckets.
    ends: Vec<u32>,
    sorted: Vec<T>,
    len: usize,
}

/// Up to so many records the insertion sort alone is faster.
const SMALL: usize = 12;

impl<T: Copy + Default> Sorter<T> {
    /// Sorts copies of the records by `less`, whose first criterion is `key`. Keys are below `span`.
    #[inline]
    pub fn sort(
        &mut self,
        inbox: impl Iterator<Item = T> + Clone,
        span: u64,
        key: impl Fn(&T) -> u32,
        less: impl Fn(&T, &T) -> bool,
    ) -> &[T] {
        let len = inbox.clone().count();
        let buckets = len.next_power_of_two();
        // floor(key * scale / 2^32) < buckets for every key < span: scale is rounded down.
        let scale = if len > SMALL {
            ((buckets as u64) << 32) / span
        } else {
            0
        };
        let bucket = |record: &T| ((u64::from(key(record)) * scale) >> 32) as usize;
        self.sort_into((inbox, len), buckets, bucket, less)
    }

    /// The same for so many records, with given buckets: `less` never orders a record before one of a lower bucket.
    #[inline]
    pub fn sort_into(
        &mut self,
        (inbox, len): (impl Iterator<Item = T> + Clone, usize),
        buckets: usize,
        bucket: impl Fn(&T) -> usize,
        less: impl Fn(&T, &T) -> bool,
    ) -> &[T] {
        self.len = len;
        if self.sorted.len() < len {
            self.sorted.resize(len, T::default());
        }
        self.ends.clear();
        if len > SMALL {
            self.scatter(inbox, buckets, bucket);
        } else {
            let mut places = self.sorted.iter_mut();
            inbox.clone().for_each(|record| {
                if let Some(place) = places.next() {
                    *place = record;
                }
            });
        }
        let sorted = &mut self.sorted[..len];
        insertion_sort(sorted, 1, less);
        sorted
    }

    pub fn clear(&mut self) {
        self.len = 0;
    }

    #[inline]
    pub fn sorted(&self) -> &[T] {
        &self.sorted[..self.len]
    }

    #[inline]
    fn scatter(
        &mut self,
        inbox: impl Iterator<Item = T> + Clone,
        buckets: usize,
        bucket: impl Fn(&T) -> usize,
    ) {
        self.ends.resize(buckets, 0);
        let ends = &mut self.ends[..];
        inbox.clone().for_each(|record| ends[bucket(&record)] += 1);
        let mut sum = 0;
        for end in &mut *ends {
            let start = sum;
            sum += *end;
            *end = start;
        }
        let sorted = &mut self.sorted[..];
        inbox.clone().for_each(|record| {
            let slot = &mut ends[bucket(&record)];
            sorted[*slot as usize] = record;
            *slot += 1;
        });
    }
}

/// The first `sorted` records are in order already.
#[inline]
pub fn insertion_sort<T: Copy>(records: &mut [T], sorted: usize, less: impl Fn(&T, &T) -> bool) {
    for i in sorted.max(1)..records.len() {
        let (sorted, rest) = records.split_at_mut(i);
        let (Some(last), Some(place)) = (sorted.last_mut(), rest.first_mut()) else {
            return;
        };
        if !less(place, last) {
            continue; // Nearly always, because of the buckets.
        }
        let record = std::mem::replace(place, *last);
        let mut hole = i - 1;
        while hole > 0 && less(&record, &sorted[hole - 1]) {
            sorted[hole] = sorted[hole - 1];
            hole -= 1;
        }
        sorted[hole] = record;
    }
}
