//! Balances tonic channels over real HTTP/2 connections. A codec for plain bytes takes the place
//! of generated code, so no `protoc` is needed.

use std::convert::Infallible;
use std::net::SocketAddr;

use bytes::{Buf, BufMut, Bytes};
use http_body_util::BodyExt;
use hyper::body::Incoming;
use hyper::server::conn::http2;
use hyper_util::rt::{TokioExecutor, TokioIo};
use lbsim_adaptive::tower::Balance;
use tokio::net::TcpListener;
use tonic::codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};
use tonic::transport::Endpoint;
use tonic::{Code, Request, Status};
use tower::buffer::Buffer;
use tower::discover::ServiceList;

use crate::headers;

const REQUESTS: usize = 400;
const TASKS: usize = 4;

#[derive(Clone, Copy)]
struct BytesCodec;

impl Codec for BytesCodec {
    type Encode = Bytes;
    type Decode = Bytes;
    type Encoder = Self;
    type Decoder = Self;

    fn encoder(&mut self) -> Self {
        Self
    }

    fn decoder(&mut self) -> Self {
        Self
    }
}

impl Encoder for BytesCodec {
    type Item = Bytes;
    type Error = Status;

    fn encode(&mut self, item: Bytes, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        buffer.put(item);
        Ok(())
    }
}

impl Decoder for BytesCodec {
    type Item = Bytes;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<Bytes>, Status> {
        Ok(Some(buffer.copy_to_bytes(buffer.remaining())))
    }
}

/// Starts a server that echoes each message with HTTP status 200, and then sends `code` in the
/// trailers.
async fn start_server(code: Code) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let address = listener.local_addr().expect("an address");
    let echo = hyper::service::service_fn(move |request: hyper::Request<Incoming>| async move {
        let trailers = headers(&[("grpc-status", &(code as i32).to_string())]);
        let body = request
            .into_body()
            .with_trailers(async { Some(Ok(trailers)) });
        let mut response = hyper::Response::new(body);
        *response.headers_mut() = headers(&[("content-type", "application/grpc")]);
        Ok::<_, Infallible>(response)
    });
    tokio::spawn(async move {
        while let Ok((socket, _)) = listener.accept().await {
            socket.set_nodelay(true).expect("a socket");
            let server = http2::Builder::new(TokioExecutor::new());
            tokio::spawn(server.serve_connection(TokioIo::new(socket), echo));
        }
    });
    address
}

/// Makes calls to `first` and one healthy server, and returns the codes of those that failed.
async fn collect_errors(first: SocketAddr) -> Vec<Code> {
    let channels = [first, start_server(Code::Ok).await].map(|address| {
        let endpoint = Endpoint::from_shared(format!("http://{address}"));
        endpoint.expect("a URI").connect_lazy()
    });
    let balanced = Buffer::new(Balance::new(ServiceList::new(channels)), 1024);
    // With generated code, this is `EchoClient::new(balanced)`.
    let client = tonic::client::Grpc::new(balanced);

    let tasks = [(); TASKS].map(|()| {
        let mut client = client.clone();
        tokio::spawn(async move {
            let mut errors = Vec::new();
            for _ in 0..REQUESTS / TASKS {
                client.ready().await.expect("a channel");
                let request = Request::new(Bytes::from("hello"));
                let path = "/test.Echo/Echo".parse().expect("a path");
                match client.unary(request, path, BytesCodec).await {
                    Ok(response) => assert_eq!(response.into_inner(), "hello"),
                    Err(status) => errors.push(status.code()),
                }
            }
            errors
        })
    });
    let mut errors = Vec::new();
    for task in tasks {
        errors.extend(task.await.expect("no panic"));
    }
    errors
}

/// Random selection would send half of the calls to the failing server.
fn assert_few_errors(errors: &[Code], code: Code) {
    assert!(
        (1..REQUESTS / 5).contains(&errors.len()),
        "{}",
        errors.len()
    );
    assert!(errors.iter().all(|error| *error == code), "{errors:?}");
}

#[tokio::test]
async fn healthy_servers_respond_to_every_call() {
    assert_eq!(collect_errors(start_server(Code::Ok).await).await, []);
}

#[tokio::test]
async fn a_server_with_errors_in_its_trailers_is_avoided() {
    let errors = collect_errors(start_server(Code::Internal).await).await;
    assert_few_errors(&errors, Code::Internal);
}

#[tokio::test]
async fn a_server_that_refuses_connections_is_avoided() {
    // A socket that is bound but does not listen keeps other tests from taking the port.
    let socket = tokio::net::TcpSocket::new_v4().expect("a socket");
    socket.bind(([127, 0, 0, 1], 0).into()).expect("a port");
    let errors = collect_errors(socket.local_addr().expect("an address")).await;
    assert_few_errors(&errors, Code::Unavailable);
}
