//! Budget of retries, or of hedges: a share of the requests.
//!
//! Each request adds its share of an attempt to the savings, which start with `START_ATTEMPTS`. So `n` requests pay at most
//! `10 + share n` attempts.

const ATTEMPT_PPM: u64 = 1_000_000;
const START_ATTEMPTS: u64 = 10;
const SAVED_ATTEMPTS_MAX: u64 = 100;

#[derive(Clone, Debug)]
pub struct Budget {
    /// Of an attempt, for each request; `None`: no limit.
    share_ppm: Option<u32>,
    saved_ppm: u64,
}

impl Budget {
    pub const fn new(share_ppm: Option<u32>) -> Self {
        Self {
            share_ppm,
            saved_ppm: START_ATTEMPTS * ATTEMPT_PPM,
        }
    }

    pub const fn reset(&mut self) {
        *self = Self::new(self.share_ppm);
    }

    /// A request arrives.
    #[inline]
    pub fn earn(&mut self) {
        let share_ppm = u64::from(self.share_ppm.unwrap_or(0));
        self.saved_ppm = (self.saved_ppm + share_ppm).min(SAVED_ATTEMPTS_MAX * ATTEMPT_PPM);
    }

    /// False if the budget does not pay for an attempt.
    pub const fn spend(&mut self) -> bool {
        let left = self.saved_ppm.checked_sub(ATTEMPT_PPM);
        if let (Some(_), Some(left)) = (self.share_ppm, left) {
            self.saved_ppm = left;
        }
        self.share_ppm.is_none() || left.is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn never_pays_more_than_documented(
            share_ppm in 0_u32..2_000_000,
            steps in proptest::collection::vec((0_u32..4, 0_u32..6), 1..300),
        ) {
            let mut budget = Budget::new(Some(share_ppm));
            let (mut requests, mut paid) = (0, 0);
            for (arrivals, wanted) in steps {
                requests += arrivals;
                (0..arrivals).for_each(|_| budget.earn());
                paid += (0..wanted).filter(|_| budget.spend()).count();
                let allowed = 10.0 + f64::from(share_ppm) / 1e6 * f64::from(requests);
                prop_assert!(paid as f64 <= allowed, "{paid} of {allowed}");
            }
        }
    }
}
