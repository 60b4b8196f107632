//! The example proxy with tower's balancer, for `cargo xtask compare`. It selects the better of
//! two random servers by Peak EWMA.

#[path = "../../main.rs"]
#[expect(dead_code, reason = "this program has another `main`")]
mod proxy;

use std::time::Duration;

use tower::balance::p2c::Balance;
use tower::discover::ServiceList;
use tower::load::{CompleteOnResponse, PeakEwmaDiscover};

/// Linkerd's values. The comparison simulates `peak_ewma` with the same ones.
const DEFAULT_RTT: Duration = Duration::from_millis(30);
const DECAY: Duration = Duration::from_secs(10);

fn main() -> Result<(), tower::BoxError> {
    proxy::run(std::env::args().skip(1), |servers| {
        let servers = ServiceList::new(servers);
        let completion = CompleteOnResponse::default();
        Balance::new(PeakEwmaDiscover::new(
            servers,
            DEFAULT_RTT,
            DECAY,
            completion,
        ))
    })
}
