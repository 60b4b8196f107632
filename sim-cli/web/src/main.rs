//! The program inside the web site: standard input has a line with a path, and one with what is asked; standard output gets
//! a status and the answer, as from the server of `lbsim ui`.

use std::io;

fn main() -> io::Result<()> {
    let line = || io::stdin().lines().next().unwrap_or(Ok(String::new()));
    let (path, body) = (line()?, line()?);
    lbsim_web::api::answer_once(&path, &body, &line, io::stdout())
}
