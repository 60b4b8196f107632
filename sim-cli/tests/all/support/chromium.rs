//! Controls a real Chromium through its DevTools protocol.

use std::io::{BufRead, BufReader, Write};
use std::path::Path;
use std::process::{Child, ChildStdin, ChildStdout, Command, Stdio};

use serde_json::{Value, json};

/// The width and the height of a page, in CSS pixels.
pub const PHONE: [u32; 2] = [360, 760];
pub const LAPTOP: [u32; 2] = [1280, 650];

/// Where `cargo xtask browser` installs axe-core.
const AXE: &str = concat!(
    env!("CARGO_MANIFEST_DIR"),
    "/../target/tools/axe/node_modules/axe-core/axe.min.js"
);

/// JavaScript that waits until the page has been drawn, and defines `box(element)`.
pub const DRAWN: &str = "window.box = element => element.getBoundingClientRect();
    new Promise(resolve => requestAnimationFrame(() => requestAnimationFrame(resolve))).then(() => new Promise(requestAnimationFrame))";

/// A child process that is killed when this value is dropped.
pub struct Process(pub Child);

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// A browser with one page. Protocol messages are JSON, each terminated by a zero byte.
pub struct Browser {
    _process: Process,
    requests: ChildStdin,
    responses: BufReader<ChildStdout>,
    session: Value,
    last_id: u64,
    /// The page's console messages and uncaught errors.
    pub console: Vec<String>,
}

impl Browser {
    pub fn start(profile: &Path) -> Self {
        // With `--remote-debugging-pipe`, Chromium reads from descriptor 3 and writes to 4.
        let mut child = Command::new("sh")
            .args([
                "-c",
                r#"exec chromium "$@" 3<&0 4>&1"#,
                "sh",
                "--headless=new",
                "--no-sandbox",
            ])
            .args([
                "--disable-gpu",
                "--disable-background-networking",
                "--disable-component-update",
            ])
            .args([
                "--no-first-run",
                "--remote-debugging-pipe",
                "--window-size=1440,900",
            ])
            // Chromium looks up Google's hosts even without background networking.
            .arg("--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1")
            .arg("--no-proxy-server")
            .arg(format!("--user-data-dir={}", profile.display()))
            .arg("about:blank")
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::null())
            .spawn()
            .expect("chromium");

        let requests = child.stdin.take().expect("piped");
        let responses = BufReader::new(child.stdout.take().expect("piped"));
        let session = Value::Null;
        let process = Process(child);
        let mut browser = Self {
            _process: process,
            requests,
            responses,
            session,
            last_id: 0,
            console: vec![],
        };

        let targets = browser.call("Target.getTargets", json!({}));
        let all = targets["targetInfos"].as_array().expect("targets");
        let page = all
            .iter()
            .find(|target| target["type"] == "page")
            .expect("a page");
        let attach = json!({ "targetId": page["targetId"], "flatten": true });
        browser.session = browser.call("Target.attachToTarget", attach)["sessionId"].take();

        browser.call("Runtime.enable", json!({}));
        browser.call("Log.enable", json!({}));
        browser
    }

    /// Calls a protocol method and returns its result. Records console messages that arrive first.
    pub fn call(&mut self, method: &str, params: Value) -> Value {
        self.last_id += 1;
        let mut request = json!({ "id": self.last_id, "method": method, "params": params });
        if !self.session.is_null() {
            request["sessionId"] = self.session.clone();
        }
        write!(self.requests, "{request}\0").expect("the browser runs");

        loop {
            let mut bytes = Vec::new();
            self.responses
                .read_until(0, &mut bytes)
                .expect("the browser runs");
            bytes.pop();
            let mut response: Value = serde_json::from_slice(&bytes).expect("JSON");
            if response["id"] == self.last_id {
                assert!(
                    response["error"].is_null(),
                    "{method}: {}",
                    response["error"]
                );
                return response["result"].take();
            }

            let params = response["params"].take();
            match response["method"].as_str() {
                Some("Runtime.exceptionThrown" | "Runtime.consoleAPICalled") => {
                    self.console.push(params.to_string());
                }
                // Network errors are ignored, because Chromium logs every rejected scenario as one.
                Some("Log.entryAdded") if params["entry"]["source"] != "network" => {
                    self.console.push(params.to_string());
                }
                _ => {}
            }
        }
    }

    /// Evaluates JavaScript in the page and returns its value. Panics if it throws.
    pub fn run(&mut self, code: &str) -> Value {
        let params = json!({ "expression": code, "awaitPromise": true, "returnByValue": true });
        let mut response = self.call("Runtime.evaluate", params);
        let failure = &response["exceptionDetails"];
        assert!(
            failure.is_null(),
            "{code}: {failure}\n{}",
            self.console.join("\n")
        );
        response["result"]["value"].take()
    }

    /// Waits up to a minute for a JavaScript expression to be truthy, and returns its value.
    pub fn wait(&mut self, expression: &str) -> Value {
        self.run(&format!(
            "(async () => {{
                for (let tries = 0; tries < 3000; tries++) {{
                    const value = {expression};
                    if (value) return value;
                    await new Promise(resolve => setTimeout(resolve, 20));
                }}
                throw 'it stays false';
            }})()"
        ))
    }

    /// Sets the size of the page, in CSS pixels.
    pub fn resize(&mut self, [width, height]: [u32; 2]) {
        let size =
            json!({ "width": width, "height": height, "deviceScaleFactor": 1, "mobile": false });
        self.call("Emulation.setDeviceMetricsOverride", size);
    }

    /// Sends a pair of input events, such as key down and key up.
    pub fn send(&mut self, method: &str, kinds: [&str; 2], mut event: Value) {
        for kind in kinds {
            event["type"] = kind.into();
            self.call(method, event.clone());
        }
    }

    /// Asserts that axe-core finds no violation in an HTML report, on a laptop and on a phone.
    pub fn assert_accessible(&mut self, report: &Path, name: &str) {
        let axe = std::fs::read_to_string(AXE).expect("`cargo xtask browser` installs it");
        let url = format!("file://{}", report.display());
        self.call("Page.navigate", json!({ "url": url }));
        self.wait("document.readyState === 'complete'");
        self.run(&axe);
        self.run(
            "for (const details of document.querySelectorAll('details')) details.open = true;
            document.querySelector('.stage')?.scrollIntoView()",
        );
        self.wait("!document.querySelector('.stage') || document.querySelector('.side')");
        for (size, scheme) in [(LAPTOP, "light"), (PHONE, "dark")] {
            self.resize(size);
            let features = json!([{ "name": "prefers-color-scheme", "value": scheme }]);
            self.call(
                "Emulation.setEmulatedMedia",
                json!({ "features": features }),
            );
            self.run(DRAWN);
            let violations = "axe.run().then(({ violations }) => violations.map(({ id, nodes }) => `${id}: ${nodes[0].html}`))";
            assert_eq!(self.run(violations), json!([]), "{name}, {scheme}");
        }
    }
}
