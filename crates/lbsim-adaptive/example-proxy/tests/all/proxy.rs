//! Runs the example proxy as a process.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::process::{Child, Command, Stdio};

const PROGRAM: &str = env!("CARGO_BIN_EXE_example-proxy");

struct KillOnDrop(Child);

impl Drop for KillOnDrop {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

fn read_until(stream: &mut TcpStream, end: &str) -> String {
    let mut text = String::new();
    while !text.ends_with(end) {
        let mut byte = [0];
        stream.read_exact(&mut byte).expect("more bytes");
        text.push(byte[0].into());
    }
    text
}

#[test]
fn it_forwards_bodies_cancels_abandoned_requests_and_reports_errors() {
    let server = TcpListener::bind("127.0.0.1:0").expect("a port");
    let server_address = server.local_addr().expect("an address").to_string();
    let mut command = Command::new(PROGRAM);
    command
        .args(["127.0.0.1:0", &server_address])
        .stderr(Stdio::piped());
    let mut proxy = KillOnDrop(command.spawn().expect("the proxy starts"));
    let mut log = BufReader::new(proxy.0.stderr.take().expect("a pipe")).lines();
    let line = log.next().expect("a line").expect("text");
    let address = line.strip_prefix("listening on ").expect(&line);
    let send = || {
        let mut client = TcpStream::connect(address).expect("a connection");
        let request = b"POST /path?query HTTP/1.1\r\nhost: shop\r\ncontent-length: 4\r\n\r\nping";
        client.write_all(request).expect("a write");
        let (mut upstream, _) = server.accept().expect("a connection");
        let request = read_until(&mut upstream, "ping");
        assert!(
            request.starts_with("POST /path?query HTTP/1.1\r\nhost: shop\r\n"),
            "{request}"
        );
        (client, upstream)
    };

    let (mut client, mut upstream) = send();
    let response = b"HTTP/1.1 201 Created\r\nconnection: close\r\ncontent-length: 4\r\n\r\npong";
    upstream.write_all(response).expect("a write");
    assert!(read_until(&mut client, "pong").starts_with("HTTP/1.1 201"));

    let (client, mut upstream) = send();
    drop(client);
    assert_eq!(
        upstream
            .read(&mut [0])
            .expect("the proxy closes the connection"),
        0
    );

    let (mut client, upstream) = send();
    drop(upstream);
    assert!(read_until(&mut client, "\r\n\r\n").starts_with("HTTP/1.1 502"));
}

#[test]
fn wrong_arguments_get_the_usage() {
    for arguments in [&["127.0.0.1:0"][..], &["127.0.0.1:0", "shop"]] {
        let output = Command::new(PROGRAM)
            .args(arguments)
            .output()
            .expect("a run");
        assert!(!output.status.success());
        assert!(String::from_utf8_lossy(&output.stderr).contains("SERVER_ADDRESS"));
    }
}

#[cfg(unix)]
#[test]
fn it_survives_a_lack_of_file_descriptors() {
    let mut command = Command::new("sh");
    let script = r#"ulimit -n 32 && exec "$0" 127.0.0.1:0 127.0.0.1:9"#;
    command.args(["-c", script, PROGRAM]).stderr(Stdio::piped());
    let mut proxy = KillOnDrop(command.spawn().expect("the proxy starts"));
    let log = BufReader::new(proxy.0.stderr.take().expect("a pipe")).lines();
    let mut log = log.map_while(Result::ok);
    let line = log.next().expect("a line");
    let address = line.strip_prefix("listening on ").expect(&line);
    let connect = || TcpStream::connect(address).expect("a connection");

    let idle = [(); 40].map(|()| connect());
    assert!(log.next().expect("a line").starts_with("cannot accept"));
    drop(idle);
    let mut client = connect();
    client.write_all(b"\x01\r\n\r\n").expect("a write");
    assert!(read_until(&mut client, "\r\n\r\n").starts_with("HTTP/1.1 400"));
}
