//! Handles one API request. The static website runs this binary as WebAssembly.
//!
//! The binary reads two lines from standard input: the request's path and its JSON body. It writes
//! the status code on one line of standard output, followed by the response body.

use std::io;

fn main() -> io::Result<()> {
    let read_line = || io::stdin().lines().next().unwrap_or(Ok(String::new()));
    let path = read_line()?;
    let body = read_line()?;
    lbsim_web::api::handle_once(&path, &body, io::stdout())
}
