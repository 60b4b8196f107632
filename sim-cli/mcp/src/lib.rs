//! Serves lbsim's commands as tools of the Model Context Protocol (MCP), over standard input and
//! output. This is the implementation of `lbsim mcp`.
//!
//! Each tool call runs the current executable as a child process. A tool therefore prints exactly
//! what the command prints, can be canceled at any time, and cannot corrupt the protocol stream.

mod tools;

use std::fs::{self, File};
use std::io;
use std::path::{MAIN_SEPARATOR, Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use rmcp::model::{
    CallToolRequestParams, CallToolResponse, CallToolResult, ContentBlock, Implementation,
    ListToolsResult, PaginatedRequestParams, ProgressNotificationParam, ServerCapabilities,
    ServerConfig,
};
use rmcp::service::RequestContext;
use rmcp::{ErrorData, RoleServer, ServerHandler, ServiceExt};

use tools::{INSTRUCTIONS, TOOLS, Tool};

/// How often a child process is checked for completion or cancellation.
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// The number of polls between two progress notifications. Without notifications, clients time out
/// after a minute.
const POLLS_PER_NOTIFICATION: u32 = 50;
/// The environment variable that tells a child process where to record its error message.
const ERROR_FILE_VARIABLE: &str = "LBSIM_MCP_ERROR_FILE";
/// The exit code with which clap rejects a command line.
const EXIT_USAGE: i32 = 2;

/// Passes the error message of a failed command to the MCP server, if one started this process.
///
/// Standard error does not serve this purpose, because it also carries notes and progress.
pub fn record_error(message: &str) {
    if let Some(file) = std::env::var_os(ERROR_FILE_VARIABLE) {
        // If this fails, the server falls back to standard error.
        let _ = fs::write(file, message);
    }
}

/// Serves requests until the client closes standard input.
pub fn serve() -> Result<(), Box<dyn std::error::Error>> {
    let server = Server {
        program: std::env::current_exe()?,
    };
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_time()
        .build()?;
    let served = runtime.block_on(async {
        server
            .serve((tokio::io::stdin(), tokio::io::stdout()))
            .await?
            .waiting()
            .await?;
        Ok(())
    });
    // A blocking read of standard input cannot be canceled, so do not wait for it.
    runtime.shutdown_background();
    served
}

struct Server {
    program: PathBuf,
}

impl ServerHandler for Server {
    fn get_info(&self) -> ServerConfig {
        ServerConfig::new(ServerCapabilities::builder().enable_tools().build())
            .with_server_info(Implementation::new("lbsim", env!("CARGO_PKG_VERSION")))
            .with_instructions(INSTRUCTIONS)
    }

    async fn list_tools(
        &self,
        _: Option<PaginatedRequestParams>,
        _: RequestContext<RoleServer>,
    ) -> Result<ListToolsResult, ErrorData> {
        Ok(ListToolsResult::with_all_items(
            TOOLS.iter().map(Tool::definition).collect(),
        ))
    }

    async fn call_tool(
        &self,
        request: CallToolRequestParams,
        context: RequestContext<RoleServer>,
    ) -> Result<CallToolResponse, ErrorData> {
        let Some(tool) = TOOLS.iter().find(|tool| tool.name == request.name) else {
            let problem = format!("unknown tool `{}`", request.name);
            return Err(ErrorData::invalid_params(problem, None));
        };
        let result = self.call(tool, request, &context).await;
        Ok(result
            .unwrap_or_else(|error| error_result(error.to_string()))
            .into())
    }
}

fn error_result(problem: String) -> CallToolResult {
    CallToolResult::error(vec![ContentBlock::text(problem)])
}

/// A child process that is killed when its tool call ends.
struct ChildGuard(Child);

impl Drop for ChildGuard {
    fn drop(&mut self) {
        let _ = self.0.kill().and_then(|()| self.0.wait());
    }
}

impl Server {
    /// Runs the command of `tool` and returns its output.
    async fn call(
        &self,
        tool: &Tool,
        request: CallToolRequestParams,
        context: &RequestContext<RoleServer>,
    ) -> io::Result<CallToolResult> {
        let temp_dir = tempfile::tempdir()?;
        let folder = temp_dir.path();
        let [output, errors, error_file] =
            ["output", "errors", "error"].map(|name| folder.join(name));
        let mut command = Command::new(&self.program);
        command.args(tool.arguments(&request.arguments.unwrap_or_default(), folder)?);
        // A killed process cannot delete its temporary files, so keep them in this directory.
        command
            .envs([("TMPDIR", folder), ("TMP", folder)])
            .env(ERROR_FILE_VARIABLE, &error_file)
            .env("NO_COLOR", "1");
        command
            .stdin(Stdio::null())
            .stdout(File::create(&output)?)
            .stderr(File::create(&errors)?);
        let (mut running, mut polls) = (ChildGuard(command.spawn()?), 0);
        let status = loop {
            if let Some(status) = running.0.try_wait()? {
                break status;
            }
            if context.ct.is_cancelled() {
                return Err(io::ErrorKind::Interrupted.into());
            }
            polls += 1;
            if let Some(token) = context
                .meta
                .get_progress_token()
                .filter(|_| polls % POLLS_PER_NOTIFICATION == 0)
            {
                let note =
                    ProgressNotificationParam::new(token, (polls / POLLS_PER_NOTIFICATION).into());
                let _ = context.peer.notify_progress(note).await;
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        };
        // Show inline texts by their file names alone, without the temporary directory. A diff
        // names that directory relative to the current one, if it is below it.
        let relative = std::env::current_dir()
            .ok()
            .and_then(|current| folder.strip_prefix(current).ok());
        let prefixes = [Some(folder), relative].into_iter().flatten();
        let prefixes: Vec<String> = prefixes
            .map(|path| format!("{}{MAIN_SEPARATOR}", path.display()))
            .collect();
        let strip = |text: String| {
            prefixes
                .iter()
                .fold(text, |text, prefix| text.replace(prefix, ""))
        };
        let read = |file: &Path| fs::read_to_string(file).map(strip);
        let (output, errors) = (read(&output)?, read(&errors)?);
        // The exit code does not indicate an error: a drill that finds a regression exits with 1.
        if output.is_empty() {
            return Ok(error_result(match read(&error_file) {
                Ok(message) => message,
                Err(_) if status.code() == Some(EXIT_USAGE) => errors,
                Err(_) => format!("{errors}lbsim failed with {status}"),
            }));
        }
        let texts = tool.has_notes.then_some(errors).into_iter().chain([output]);
        Ok(CallToolResult::success(
            texts.map(ContentBlock::text).collect(),
        ))
    }
}
