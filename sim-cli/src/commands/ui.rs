//! `lbsim ui`: shows a scenario in the browser.

use std::fs::OpenOptions;
use std::io::{self, Write};
use std::path::PathBuf;
use std::process::ExitCode;
use std::thread;
use std::time::Duration;

use lbsim_analysis::scenario::{display_name, is_sweep};
use lbsim_process::TempDir;
use lbsim_render::error::{CliError, EXIT_TEMPORARY};
use lbsim_web::api::Session;
use sim_core::UserError;
use sim_core::config::CustomPolicy;

use super::fleet::{FleetArgs, LoggedRequests};
use crate::input::ScenarioInput;
use crate::server::Server;
use crate::terminal::{self, print_status};

/// How long the redirect file is kept, which gives the browser time to start and read it.
const REDIRECT_FILE_LIFETIME: Duration = Duration::from_secs(30);

/// The arguments of `lbsim ui`.
#[derive(clap::Args)]
pub struct UiArgs {
    /// A scenario, or proxy configurations and logs [default: a guided tour]. No file is modified
    #[arg(value_name = "FILE")]
    files: Vec<PathBuf>,
    /// Print the URL without opening a browser
    #[arg(long)]
    no_open: bool,
    /// The port to listen on, for example one that `ssh -L` forwards [default: any free port]
    #[arg(long, value_name = "N", default_value_t = 0, hide_default_value = true)]
    port: u16,
    #[command(flatten)]
    fleet: FleetArgs,
}

/// Opens the files with the options applied, or else the tour.
fn open_session(args: &UiArgs, custom: &[CustomPolicy]) -> Result<Session, UserError> {
    if args.files.is_empty() {
        let set = (!args.fleet.set.is_empty()).then_some("--set");
        return match args.fleet.flags.given().chain(set).next() {
            Some(flag) => Err(UserError::new(format!("{flag} needs a fleet to apply to"))
                .with_help("pass a file or an example, such as `lbsim ui herd`")),
            None => Ok(Session::new(custom)),
        };
    }
    // The user can save and share the scenario, so it must not name a temporary file.
    let fleet = (args.fleet).load(&args.files, LoggedRequests::MeanRate, custom)?;
    fleet.report_import();
    let ScenarioInput { file, text, .. } = &fleet.given;
    if is_sweep(text) {
        let name = display_name(file);
        return Err(
            UserError::new(format!("{name} is a sweep, not a scenario")).with_help(format!(
                "for charts, use `lbsim sweep {name} --html report.html`"
            )),
        );
    }
    if fleet.import.is_some() {
        // The page shows the first paragraph of the comments, which should be only the summary.
        let text = text.replacen('\n', "\n\n", 1);
        return Session::open(file, &text, &fleet.overrides, custom);
    }
    Session::open(file, text, &fleet.overrides, custom)
}

/// Runs `lbsim ui` until the process is interrupted.
pub fn ui(args: &UiArgs, custom: &[CustomPolicy]) -> Result<ExitCode, CliError> {
    args.fleet.flags.reject_lists()?;
    let server = Server::new(open_session(args, custom)?, args.port)?;
    let address = server.address();
    let text = format!("{address}\n\nOnly this machine can open the page. Press Ctrl-C to stop.\n");
    terminal::write(&text).map_err(|error| CliError::new(EXIT_TEMPORARY, error))?;
    if !args.no_open
        && let Err(error) = open_page(&address)
    {
        let warning = UserError::new(format!("cannot start a browser: {error}"))
            .with_help("open the URL above yourself");
        print_status(format_args!("warning: {warning}"));
    }
    server.run();
    Ok(ExitCode::SUCCESS)
}

/// Opens the address in a browser, by way of a temporary redirect file that only this user can
/// read.
///
/// The address grants access to the page, and other users could see it in the browser's
/// command-line arguments.
fn open_page(address: &str) -> io::Result<()> {
    let directory = TempDir::new()?;
    let path = directory.path().join("lbsim.html");
    let mut options = OpenOptions::new();
    #[cfg(unix)]
    std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
    let mut file = options.write(true).create_new(true).open(&path)?;
    write!(
        file,
        "<!DOCTYPE html><meta http-equiv=\"refresh\" content=\"0; url={address}\">"
    )?;
    // The browser belongs to the user, so it outlives lbsim.
    open::that_detached(path)?;
    thread::spawn(move || {
        thread::sleep(REDIRECT_FILE_LIFETIME);
        drop(directory);
    });
    Ok(())
}
