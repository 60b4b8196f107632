//! Tests the feature `tower` of `lbsim-adaptive`, and the example proxy.

mod classify;
mod grpc;
mod harm;
mod orca;
mod proxy;
mod service;

use hyper::HeaderMap;
use hyper::header::{HeaderName, HeaderValue};

fn headers(fields: &[(&'static str, &str)]) -> HeaderMap {
    let fields = fields.iter().map(|(name, value)| {
        let value = HeaderValue::from_str(value).expect("a valid value");
        (HeaderName::from_static(name), value)
    });
    fields.collect()
}
