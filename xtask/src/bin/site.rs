//! `cargo xtask site`: the web site, a folder of static files in `target/site`. It has the page of `lbsim ui` with the program
//! inside, and the documentation. With the argument `test` it is built sooner, and is slow.

use std::collections::BTreeSet;
use std::error::Error;
use std::fmt::Write;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use pulldown_cmark::{CowStr, Event, Options, Parser, Tag, TagEnd, html};
use serde_json::Value;

const TARGET: &str = "wasm32-wasip1";
/// A package of npm.
const UNPACKER: &str = "xz-decompress@0.2.3";
/// Folders with pages; those below them have none.
const FOLDERS: [&str; 4] = ["", "docs", "data", "notebooks"];
const DOCUMENT: &str = include_str!("../../site/document.html");
/// Scripts that only the site has, and what they may do: load from the site, and compile the program.
const ENGINE: &str = "<script src=\"xz.js\"></script>\n<script src=\"engine.js\"></script>\n<script src=\"program.js\">";
const POLICY: &str = "<meta http-equiv=\"Content-Security-Policy\" content=\"default-src 'none'; \
     connect-src 'self' data:; img-src 'self' data:; style-src 'self'; script-src 'self' 'wasm-unsafe-eval'; worker-src 'self'\">\n\
     <title>";
/// What a chat shows of a link. The fleet in it stands behind `#`, which no server gets: so it is the same for all.
const PREVIEW: &str = "<meta property=\"og:title\" content=\"lbsim: a crash test for load balancing\">\n\
     <meta property=\"og:description\" content=\"Watch an accident hit a fleet of servers, and the line of configuration that helps.\">\n\
     <meta property=\"og:image\" content=\"ADDRESSdocs/figures/site.png\">\n\
     <meta name=\"twitter:card\" content=\"summary_large_image\">\n";

type Result<T> = std::result::Result<T, Box<dyn Error>>;

fn main() -> Result<()> {
    let root = &Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("..")
        .canonicalize()?;
    let site = &root.join("target/site");
    let is_test = std::env::args()
        .nth(1)
        .is_some_and(|argument| argument == "test");

    if site.exists() {
        fs::remove_dir_all(site)?;
    }
    fs::create_dir_all(site)?;
    program(root, site, is_test)?;
    for path in files(
        root,
        &[
            "sim-cli/render/src/html/player",
            "sim-cli/web/src/assets",
            "xtask/site",
        ],
        ["css", "js"],
    )? {
        fs::copy(
            root.join(&path),
            site.join(path.file_name().expect("a file")),
        )?;
    }
    let page = fs::read_to_string(root.join("sim-cli/web/src/assets/page.html"))?;
    // Chats want the whole address of a picture; only who publishes the site knows it.
    let address = std::env::var("LBSIM_SITE").map(|url| format!("{}/", url.trim_end_matches('/')));
    let head = PREVIEW.replace("ADDRESS", &address.unwrap_or_default()) + POLICY;
    let page = page
        .replace("<script src=\"program.js\">", ENGINE)
        .replace("<title>", &head);
    fs::write(site.join("index.html"), page)?;
    Pages {
        root,
        site,
        paths: files(root, &FOLDERS, ["md", "ipynb"])?,
    }
    .write()?;
    println!("{} is made: any web server can serve it", site.display());
    Ok(())
}

/// The program, packed, and what unpacks it: gzip, which browsers have, leaves it a third larger.
fn program(root: &Path, site: &Path, is_test: bool) -> Result<()> {
    // A test shows a few seconds: building the program takes longer than it runs.
    let (profile, folder) = if is_test {
        ("dev --config profile.dev.opt-level=0", "debug")
    } else {
        ("web", "web")
    };
    let target = root.join("target");
    let program = target.join(TARGET).join(folder).join("lbsim-web.wasm");
    run(
        root,
        &format!("cargo build --locked --profile {profile} --package lbsim-web --target {TARGET}"),
    )?;
    // What unpacks it knows this check only.
    let level = if is_test { "0" } else { "9e" };
    // WebAssembly has no alignment.
    let method = format!("--lzma2=preset={level},pb=0,lc=4");
    run(
        root,
        &format!(
            "xz {method} --check=crc32 --keep --force {}",
            program.display()
        ),
    )?;
    let packed = program.with_extension("wasm.xz");
    println!(
        "the program is {} bytes compressed",
        packed.metadata()?.len()
    );
    fs::rename(packed, site.join("lbsim.wasm.xz"))?;
    run(&target, &format!("npm pack --silent {UNPACKER}"))?;
    let file = "package/dist/package/xz-decompress.min.js";
    run(
        &target,
        &format!("tar xzf {}.tgz {file}", UNPACKER.replace('@', "-")),
    )?;
    fs::rename(target.join(file), site.join("xz.js"))?;
    Ok(())
}

fn run(folder: &Path, command: &str) -> Result<()> {
    let mut words = command.split(' ');
    let mut program = Command::new(words.next().expect("a program"));
    // Code for browsers need not please clippy, which may look at the rest (.ci/run).
    program
        .args(words)
        .current_dir(folder)
        .env_remove("RUSTC_WORKSPACE_WRAPPER");
    match program.status() {
        Ok(status) if status.success() => Ok(()),
        Ok(status) => Err(format!("{command}: {status}").into()),
        Err(error) => Err(format!("{command}: {error}").into()),
    }
}

/// The files in these folders that end so, as paths from the root.
fn files(root: &Path, folders: &[&str], endings: [&str; 2]) -> Result<BTreeSet<PathBuf>> {
    let mut files = BTreeSet::new();
    for folder in folders {
        for entry in fs::read_dir(root.join(folder))? {
            files.insert(Path::new(folder).join(entry?.file_name()));
        }
    }
    files.retain(|path| {
        endings
            .iter()
            .any(|ending| path.extension() == Some(ending.as_ref()))
    });
    Ok(files)
}

/// Markdown files and notebooks of the repository as pages, each at its place.
struct Pages<'a> {
    root: &'a Path,
    site: &'a Path,
    /// Paths from the root of the repository.
    paths: BTreeSet<PathBuf>,
}

impl Pages<'_> {
    /// The file that a page names, as a path from the root.
    fn named(&self, page: &Path, file: &str) -> Result<PathBuf> {
        let found = self.root.join(page).with_file_name(file).canonicalize();
        let found = found.map_err(|error| format!("{}: {file}: {error}", page.display()))?;
        Ok(found.strip_prefix(self.root)?.to_owned())
    }

    fn write(&self) -> Result<()> {
        for path in &self.paths {
            let text = fs::read_to_string(self.root.join(path))?;
            let body = if path.extension() == Some("ipynb".as_ref()) {
                self.notebook(path, &text)?
            } else {
                self.body(path, &text)?
            };
            let title = title(&body);
            let up = up(path);
            let document = DOCUMENT
                .replace("UP", &up)
                .replace("TITLE", &title)
                .replace("BODY", &body);
            let file = self.site.join(address(path));
            fs::create_dir_all(file.parent().expect("a folder"))?;
            fs::write(file, document)?;
        }
        Ok(())
    }

    /// The page of a Markdown text. Headings get the names that links use elsewhere.
    fn body(&self, path: &Path, text: &str) -> Result<String> {
        let mut events: Vec<Event> = Parser::new_ext(text, Options::ENABLE_TABLES).collect();
        let mut open = Vec::new();
        for at in 0..events.len() {
            let name = matches!(events[at], Event::Start(Tag::Heading { .. })).then(|| {
                let inside = events[at..]
                    .iter()
                    .take_while(|event| !matches!(event, Event::End(TagEnd::Heading(_))));
                let words = inside.filter_map(|event| match event {
                    Event::Text(text) | Event::Code(text) => Some(&**text),
                    _ => None,
                });
                heading_name(&words.collect::<String>())
            });
            match &mut events[at] {
                Event::Start(Tag::Heading { id, .. }) => *id = name.map(CowStr::from),
                Event::Start(Tag::Link { dest_url, .. }) => {
                    let target = self.target(path, dest_url)?;
                    open.push(target.is_some());
                    match target {
                        Some(target) => *dest_url = target.into(),
                        None => events[at] = nothing(),
                    }
                }
                Event::End(TagEnd::Link) if open.pop() == Some(false) => {
                    events[at] = nothing();
                }
                Event::Start(Tag::Image { dest_url, .. }) => {
                    let image = self.named(path, dest_url)?;
                    let copy = self.site.join(&image);
                    fs::create_dir_all(copy.parent().expect("a folder"))?;
                    fs::copy(self.root.join(&image), copy)?;
                }
                _ => {}
            }
        }
        let mut body = String::new();
        html::push_html(&mut body, events.into_iter());
        Ok(body)
    }

    /// Where a link leads on the site; `None`: what it names is not there. Scenarios are shown by the program.
    fn target(&self, from: &Path, link: &str) -> Result<Option<String>> {
        if link.contains("://") || link.starts_with('#') {
            return Ok(Some(link.to_owned()));
        }
        let (file, part) = link.split_at(link.find('#').unwrap_or(link.len()));
        let path = self.named(from, file)?;
        let up = up(from);
        if self.paths.contains(&path) {
            return Ok(Some(format!("{up}{}{part}", address(&path).display())));
        }
        let sample = path
            .strip_prefix("data/scenarios")
            .ok()
            .and_then(Path::file_stem);
        Ok(sample.map(|name| format!("{up}#sample.{}", name.display())))
    }

    /// A notebook: its text and its results. What computes them can be unfolded.
    fn notebook(&self, path: &Path, text: &str) -> Result<String> {
        let notebook: Value = serde_json::from_str(text)?;
        let mut body = String::new();
        for cell in notebook["cells"].as_array().into_iter().flatten() {
            let source = joined(&cell["source"]);
            if cell["cell_type"] == "markdown" {
                body += &self.body(path, &source)?;
                continue;
            }
            let code = escaped(&source);
            writeln!(
                body,
                "<details><summary>Code</summary><pre><code>{code}</code></pre></details>"
            )?;
            for output in cell["outputs"].as_array().into_iter().flatten() {
                let data = &output["data"];
                let image = data["image/png"]
                    .as_str()
                    .map(|image| image.replace('\n', ""));
                let (table, text) = (joined(&data["text/html"]), joined(&data["text/plain"]));
                match image {
                    Some(png) => {
                        writeln!(
                            body,
                            "<p><img alt=\"\" src=\"data:image/png;base64,{png}\"></p>"
                        )?;
                    }
                    None if !table.is_empty() => body += &table,
                    None => writeln!(
                        body,
                        "<pre>{}</pre>",
                        escaped(&(text + &joined(&output["text"])))
                    )?,
                }
            }
        }
        Ok(body)
    }
}

/// A text of a notebook: a list of lines, or one text.
fn joined(text: &Value) -> String {
    let lines = text
        .as_array()
        .map(|lines| lines.iter().filter_map(Value::as_str).collect());
    lines.unwrap_or_else(|| text.as_str().unwrap_or_default().to_owned())
}

fn escaped(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;")
}

fn nothing() -> Event<'static> {
    Event::Text(CowStr::Borrowed(""))
}

/// Where a page of the repository stands on the site.
fn address(page: &Path) -> PathBuf {
    let is_index = page.ends_with("README.md") && page != Path::new("README.md");
    if is_index {
        page.with_file_name("index.html")
    } else {
        page.with_extension("html")
    }
}

/// From a page to the root of the site.
fn up(page: &Path) -> String {
    let folders = page.components().count() - 1;
    if folders == 0 {
        "./".to_owned()
    } else {
        "../".repeat(folders)
    }
}

/// As GitHub names headings.
fn heading_name(text: &str) -> String {
    let kept = text.to_lowercase();
    let kept = kept
        .chars()
        .filter(|c| c.is_alphanumeric() || matches!(c, ' ' | '-' | '_'));
    kept.map(|c| if c == ' ' { '-' } else { c }).collect()
}

/// The title of a page: its first heading.
fn title(body: &str) -> String {
    let heading = body
        .split_once("<h1")
        .and_then(|(_, rest)| rest.split_once('>')?.1.split_once("</h1>"));
    let text = heading.map_or("lbsim", |(text, _)| text);
    // Without elements such as `<code>`.
    text.split('<')
        .map(|part| part.rsplit('>').next().unwrap_or_default())
        .collect()
}
