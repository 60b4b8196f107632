//! Handles one API request. The static website runs this binary as WebAssembly.
//!
//! Standard input has the path on its first line and the JSON body on its second. Standard output gets
//! the status code and the response body.

use std::io;

fn main() -> io::Result<()> {
    let read_line = || io::stdin().lines().next().unwrap_or(Ok(String::new()));
    let (path, body) = (read_line()?, read_line()?);
    lbsim_web::api::handle_once(&path, &body, io::stdout())
}
