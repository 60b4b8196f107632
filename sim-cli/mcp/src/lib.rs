//! `lbsim mcp`: commands as tools of the Model Context Protocol, over standard input and output.
//!
//! Each call is a process of the same program. So it says what the command says, can be ended at any moment, and cannot write
//! into the protocol.

mod tools; // what they take, and the command of a call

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

/// Between two looks at a process.
const PAUSE: Duration = Duration::from_millis(20);
/// So many looks lie between two notes of progress. Without any, clients give up after a minute.
const LOOKS: u32 = 50;

/// Answers until the client closes standard input.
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
    // A read of standard input cannot be ended.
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
            TOOLS.iter().map(Tool::listed).collect(),
        ))
    }

    async fn call_tool(
        &self,
        request: CallToolRequestParams,
        context: RequestContext<RoleServer>,
    ) -> Result<CallToolResponse, ErrorData> {
        let Some(tool) = TOOLS.iter().find(|tool| tool.name == request.name) else {
            let problem = format!("there is no tool `{}`", request.name);
            return Err(ErrorData::invalid_params(problem, None));
        };
        let result = self.call(tool, request, &context).await;
        Ok(result
            .unwrap_or_else(|error| failed(error.to_string()))
            .into())
    }
}

fn failed(problem: String) -> CallToolResult {
    CallToolResult::error(vec![ContentBlock::text(problem)])
}

/// A process that ends with its call.
struct Running(Child);

impl Drop for Running {
    fn drop(&mut self) {
        let _ = self.0.kill().and_then(|()| self.0.wait());
    }
}

impl Server {
    async fn call(
        &self,
        tool: &Tool,
        request: CallToolRequestParams,
        context: &RequestContext<RoleServer>,
    ) -> io::Result<CallToolResult> {
        let room = tempfile::tempdir()?;
        let folder = room.path();
        let [output, errors] = ["output", "errors"].map(|name| folder.join(name));
        let mut command = Command::new(&self.program);
        command.args(tool.arguments(&request.arguments.unwrap_or_default(), folder)?);
        // A process that is ended leaves its temporary files.
        command
            .envs([("TMPDIR", folder), ("TMP", folder)])
            .env("NO_COLOR", "1");
        command
            .stdin(Stdio::null())
            .stdout(File::create(&output)?)
            .stderr(File::create(&errors)?);
        let (mut running, mut looks) = (Running(command.spawn()?), 0);
        let status = loop {
            if let Some(status) = running.0.try_wait()? {
                break status;
            }
            if context.ct.is_cancelled() {
                return Err(io::ErrorKind::Interrupted.into());
            }
            looks += 1;
            if let Some(token) = context
                .meta
                .get_progress_token()
                .filter(|_| looks % LOOKS == 0)
            {
                let note = ProgressNotificationParam::new(token, (looks / LOOKS).into());
                let _ = context.peer.notify_progress(note).await;
            }
            tokio::time::sleep(PAUSE).await;
        };
        // Texts are called by their names alone.
        let place = format!("{}{MAIN_SEPARATOR}", folder.display());
        let read = |file: &Path| fs::read_to_string(file).map(|text| text.replace(&place, ""));
        let (output, errors) = (read(&output)?, read(&errors)?);
        // A drill that finds harm ends with 1, and has answered.
        if output.is_empty() {
            let error = errors.find("error").map(|start| errors[start..].to_owned());
            return Ok(failed(
                error.unwrap_or_else(|| format!("{errors}lbsim ended: {status}")),
            ));
        }
        let texts = tool.has_notes.then_some(errors).into_iter().chain([output]);
        Ok(CallToolResult::success(
            texts.map(ContentBlock::text).collect(),
        ))
    }
}
