//! Controls a real Chromium through its DevTools protocol.

use std::io::{BufRead, BufReader, Write};
use std::path::Path;
use std::process::{Child, ChildStdin, ChildStdout, Command, Stdio};

use serde_json::{Value, json};
use tempfile::TempDir;

/// The width and the height of a page, in CSS pixels.
pub const PHONE: [u32; 2] = [360, 760];
pub const LAPTOP: [u32; 2] = [1280, 650];

/// Where `cargo xtask browser` installs axe-core.
const AXE: &str = concat!(
    env!("CARGO_MANIFEST_DIR"),
    "/../target/tools/axe/node_modules/axe-core/axe.min.js"
);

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
    /// The directory of the browser's profile. It is dropped after the process.
    _profile: TempDir,
    requests: ChildStdin,
    responses: BufReader<ChildStdout>,
    session: Value,
    last_id: u64,
    /// The page's console messages and uncaught errors.
    pub console: Vec<String>,
}

impl Browser {
    /// Starts a browser with an empty profile and a blank page.
    pub fn start() -> Self {
        let profile = tempfile::tempdir().expect("a folder");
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
            .arg(format!("--user-data-dir={}", profile.path().display()))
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
            _profile: profile,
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
        browser.call("Page.enable", json!({}));
        browser.add_script(include_str!("chromium.js"));
        browser
    }

    /// Runs `source` at the start of every page that the browser opens from now on.
    pub fn add_script(&mut self, source: &str) {
        let script = json!({ "source": source });
        self.call("Page.addScriptToEvaluateOnNewDocument", script);
    }

    /// Opens `url`, and waits until the page has loaded.
    pub fn navigate(&mut self, url: &str) {
        self.call("Page.navigate", json!({ "url": url }));
        self.wait("document.readyState === 'complete'");
    }

    pub fn open_file(&mut self, path: &Path) {
        self.navigate(&format!("file://{}", path.display()));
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
        self.run(&format!("pollUntilTruthy(() => {expression})"))
    }

    /// Waits until the page has been drawn.
    pub fn wait_for_drawing(&mut self) {
        self.run("waitForDrawing()");
    }

    /// Sets the size of the page, in CSS pixels.
    pub fn resize(&mut self, [width, height]: [u32; 2]) {
        let size =
            json!({ "width": width, "height": height, "deviceScaleFactor": 1, "mobile": false });
        self.call("Emulation.setDeviceMetricsOverride", size);
    }

    /// Makes the page see `light` or `dark` as the color scheme that the user prefers.
    pub fn set_color_scheme(&mut self, scheme: &str) {
        let media = json!({ "features": [{ "name": "prefers-color-scheme", "value": scheme }] });
        self.call("Emulation.setEmulatedMedia", media);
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
        self.open_file(report);
        self.run(&axe);
        self.run("unfoldReport()");

        for (size, scheme) in [(LAPTOP, "light"), (PHONE, "dark")] {
            self.resize(size);
            self.set_color_scheme(scheme);
            self.wait_for_drawing();
            let violations = self.run("listAccessibilityViolations()");
            assert_eq!(violations, json!([]), "{name}, {scheme}");
        }
    }
}
