//! The example proxy with tower's balancer, for `cargo xtask compare`. Like the policy
//! `least_request`, it selects the one of two random servers that has fewer requests in flight.

#[path = "../../main.rs"]
#[expect(dead_code, reason = "this program has another `main`")]
mod proxy;

use tower::balance::p2c::Balance;
use tower::discover::ServiceList;
use tower::load::{CompleteOnResponse, PendingRequestsDiscover};

fn main() -> Result<(), tower::BoxError> {
    proxy::run(std::env::args().skip(1), |servers| {
        let servers = ServiceList::new(servers);
        let completion = CompleteOnResponse::default();
        Balance::new(PendingRequestsDiscover::new(servers, completion))
    })
}
