//! Tests the default classifier.

use hyper::Response;
use lbsim_adaptive::Outcome::{self, Canceled, Failure, Success};
use lbsim_adaptive::tower::{ByStatus, Classify};
use tonic::Code;

use crate::headers;

fn classify_head(status: u16, fields: &[(&'static str, &str)]) -> Option<Outcome> {
    let response = Response::builder().status(status).body(());
    let (mut head, ()) = response.expect("a valid status").into_parts();
    head.headers = headers(fields);
    ByStatus.classify_head(&head)
}

#[test]
fn only_429_and_5xx_are_http_failures() {
    for status in [400, 404, 428, 430, 499] {
        assert_eq!(classify_head(status, &[]), Some(Canceled), "{status}");
    }
    for status in [200, 304, 399] {
        assert_eq!(classify_head(status, &[]), None, "{status}");
    }
    for status in [429, 500, 503, 599] {
        assert_eq!(classify_head(status, &[]), Some(Failure), "{status}");
    }
}

#[test]
fn a_grpc_status_means_the_same_in_the_head_and_in_the_trailers() {
    for number in 0..=17 {
        let expected = match Code::from_i32(number) {
            Code::Ok => Success,
            Code::Unknown
            | Code::DeadlineExceeded
            | Code::ResourceExhausted
            | Code::Unimplemented
            | Code::Internal
            | Code::Unavailable
            | Code::DataLoss => Failure,
            _ => Canceled,
        };
        let status = ("grpc-status", &*number.to_string());
        let head = [("content-type", "application/grpc"), status];
        assert_eq!(classify_head(200, &head), Some(expected), "{number}");
        assert_eq!(ByStatus.classify_end(Some(&headers(&[status]))), expected);
    }
    assert_eq!(ByStatus.classify_end(Some(&headers(&[]))), Success);
    assert_eq!(ByStatus.classify_end(None), Success);
}
