//! Compares which routes the requests in two parts of a log have.

use std::collections::BTreeMap;

use lbsim_trace::hash;
use sim_core::util::rng::mix;

/// The largest fraction of a period's requests that may be extra ones of some routes. The margin of
/// the confirmed rate covers them even if they cost nothing.
const MAX_EXTRA_FRACTION: f64 = 0.1;
/// A route's count may exceed its expected value by this many standard errors by chance.
const STANDARD_ERRORS: f64 = 2.0;

/// Returns a number for the method and the path of a request. It ignores the query, and the
/// segments with a digit, which are mostly IDs. Few routes of a log have the same number.
///
/// `method` may be a whole request line, such as `GET /a HTTP/1.1`.
pub fn route_of(method: &str, target: &str) -> u8 {
    let method = method.split_once(' ').map_or(method, |(method, _)| method);
    let path = target.split_once('?').map_or(target, |(path, _)| path);
    let segments = path.split('/');
    let names = segments.filter(|segment| !segment.bytes().any(|byte| byte.is_ascii_digit()));
    let digest = names.fold(hash(method.as_bytes()), |digest, name| {
        mix(digest ^ hash(name.as_bytes()))
    });
    digest as u8
}

/// The number of requests of each route.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RouteMix(BTreeMap<u8, u64>);

impl RouteMix {
    pub fn add(&mut self, route: u8, requests: u64) {
        *self.0.entry(route).or_default() += requests;
    }

    pub fn merge(&mut self, other: &Self) {
        for (route, requests) in &other.0 {
            self.add(*route, *requests);
        }
    }

    /// Returns whether the routes have about the same shares as in `usual`.
    pub fn is_like(&self, usual: &Self) -> bool {
        let [total, usual_total] = [self, usual].map(|mix| mix.0.values().sum::<u64>() as f64);
        let extra = self.0.iter().map(|(route, requests)| {
            let expected = usual.0.get(route).map_or(0.0, |it| *it as f64) * total / usual_total;
            (*requests as f64 - expected - STANDARD_ERRORS * expected.sqrt()).max(0.0)
        });
        extra.sum::<f64>() <= MAX_EXTRA_FRACTION * total
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_route_has_a_method_and_no_ids() {
        let route = route_of("GET", "/users/17/cart?page=2");
        assert_eq!(route, route_of("GET /users/a3f9/cart", "/users/a3f9/cart"));
        assert_ne!(route, route_of("POST", "/users/17/cart"));
        assert_ne!(route, route_of("GET", "/users/17/orders"));
    }

    #[test]
    fn a_mix_differs_if_a_tenth_of_its_requests_are_extra_ones_beyond_chance() {
        let mix = |counts: &[u64]| RouteMix((0..).zip(counts.iter().copied()).collect());
        assert!(mix(&[900, 100]).is_like(&mix(&[5_000])));
        assert!(!mix(&[899, 101]).is_like(&mix(&[5_000])));
        assert!(mix(&[8, 2].repeat(100)).is_like(&mix(&[500; 200])));
        assert!(!mix(&[800, 200].repeat(100)).is_like(&mix(&[50_000; 200])));
    }
}
