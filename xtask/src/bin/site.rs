//! Builds the static website in `target/site`, for `cargo xtask site`.
//!
//! The site consists of the `lbsim ui` page, the simulator compiled to WebAssembly, and the
//! documentation. The argument `test` selects an unoptimized build, which compiles faster. The
//! argument `docs` skips the simulator, for a quick preview of the documentation.

use std::collections::BTreeSet;
use std::error::Error;
use std::fmt::Write;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use pulldown_cmark::{CowStr, Event, Options, Parser, Tag, TagEnd, html};
use serde_json::Value;

const TARGET: &str = "wasm32-wasip1";
/// The npm package that decompresses the WebAssembly module in the browser.
const XZ_PACKAGE: &str = "xz-decompress@0.2.3";
/// Directories whose Markdown files and notebooks become pages. Their subdirectories are not
/// searched, except for those of [`DOCS`].
const PAGE_DIRECTORIES: [&str; 10] = [
    "",
    DOCS,
    "crates/lbsim-adaptive",
    "data",
    "data/scalability",
    "notebooks",
    "validation",
    "validation/experiments/applications",
    "validation/experiments/differential",
    "validation/theory",
];
/// The extensions of the files that become pages.
const PAGE_EXTENSIONS: &[&str] = &["md", "ipynb"];
const DOCS: &str = "docs";
/// The table of contents, in mdBook's format. It also becomes the sidebar of every page.
const SUMMARY: &str = "docs/SUMMARY.md";
/// The directory of the animation player.
const PLAYER: &str = "crates/lbsim-report/src/html/player";
const PAGE_TEMPLATE: &str = include_str!("../../site/document.html");
/// Script tags that load the WebAssembly engine, followed by the tag of the script that calls it.
const ENGINE_SCRIPTS: &str =
    "<script src=\"xz.js\"></script>\n<script src=\"engine.js\"></script>\n<script src=\"api.js\">";
/// A content security policy that allows loading from the site itself and compiling WebAssembly.
const SECURITY_POLICY: &str = "<meta http-equiv=\"Content-Security-Policy\" content=\"default-src 'none'; \
     connect-src 'self' data:; img-src 'self' data:; style-src 'self'; script-src 'self' 'wasm-unsafe-eval'; worker-src 'self'\">\n\
     <title>";
/// Link preview tags. They are the same for every shared link, because the scenario is in the URL
/// fragment, which is never sent to the server.
const LINK_PREVIEW: &str = "<meta property=\"og:title\" content=\"lbsim: a load balancer simulator\">\n\
     <meta property=\"og:description\" content=\"Watch simulated load balancers handle server failures, and compare policies side by side.\">\n\
     <meta property=\"og:image\" content=\"ADDRESSdocs/figures/site.png\">\n\
     <meta name=\"twitter:card\" content=\"summary_large_image\">\n";

type Result<T> = std::result::Result<T, Box<dyn Error>>;

fn main() -> Result<()> {
    let root = &Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("..")
        .canonicalize()?;
    let site = &root.join("target/site");
    let mode = std::env::args().nth(1);

    if site.exists() {
        fs::remove_dir_all(site)?;
    }
    fs::create_dir_all(site)?;

    match mode.as_deref() {
        None => build_wasm(root, site, false)?,
        Some("test") => build_wasm(root, site, true)?,
        Some("docs") => {}
        Some(other) => return Err(format!("expected `test` or `docs`, found `{other}`").into()),
    }
    copy_assets(root, site)?;
    write_index(root, site)?;

    let pages = Pages {
        root,
        site,
        paths: page_sources(root)?,
    };
    pages.write()?;

    println!(
        "Wrote {}. Serve it with any static web server.",
        site.display()
    );
    Ok(())
}

/// Copies the style sheets and scripts to the top level of the site.
fn copy_assets(root: &Path, site: &Path) -> Result<()> {
    let folders = [PLAYER, "crates/lbsim-web/src/assets", "xtask/site"];
    for path in files(root, &folders, &["css", "js"])? {
        let name = path.file_name().expect("a file");
        fs::copy(root.join(&path), site.join(name))?;
    }
    Ok(())
}

/// Returns a tag for each script of the animation player, for use in [`PAGE_TEMPLATE`].
fn link_player(root: &Path) -> Result<String> {
    let mut tags = Vec::new();
    for path in files(root, &[PLAYER], &["js"])? {
        let name = path.file_name().expect("a file").display();
        tags.push(format!("<script src=\"{{{{root}}}}{name}\"></script>"));
    }
    Ok(tags.join("\n"))
}

/// Writes the page of the web UI, with the scripts that run the engine in the browser.
fn write_index(root: &Path, site: &Path) -> Result<()> {
    // Link previews need the image's absolute URL, which only the publisher of the site knows.
    let site_url = std::env::var("LBSIM_SITE").map(|url| format!("{}/", url.trim_end_matches('/')));
    let head = LINK_PREVIEW.replace("ADDRESS", &site_url.unwrap_or_default()) + SECURITY_POLICY;

    let page = fs::read_to_string(root.join("crates/lbsim-web/src/assets/page.html"))?
        .replace("<script src=\"api.js\">", ENGINE_SCRIPTS)
        .replace("<title>", &head);
    fs::write(site.join("index.html"), page)?;
    Ok(())
}

/// Builds the WebAssembly module, compresses it with xz, and fetches the decompressor. Browsers
/// support gzip natively, but its output is a third larger.
fn build_wasm(root: &Path, site: &Path, is_test: bool) -> Result<()> {
    // Tests simulate only a few seconds, so build time matters more than run time.
    let (profile, folder) = if is_test {
        (
            "dev --config profile.dev.package.sim-core.opt-level=0",
            "debug",
        )
    } else {
        ("web", "web")
    };
    let target = root.join("target");
    let build_directory = target.join(TARGET).join(folder);
    run(
        root,
        &format!("cargo build --locked --profile {profile} --package lbsim-web --target {TARGET}"),
    )?;

    let level = if is_test { "0" } else { "9e" };
    // `pb=0` because WebAssembly code is not aligned.
    let method = format!("--lzma2=preset={level},pb=0,lc=4");
    // The decompressor supports only the CRC32 check.
    run(
        &build_directory,
        &format!("xz {method} --check=crc32 --keep --force lbsim-web.wasm"),
    )?;

    let compressed = build_directory.join("lbsim-web.wasm.xz");
    println!(
        "The compressed WebAssembly module has {} bytes.",
        compressed.metadata()?.len()
    );
    fs::rename(compressed, site.join("lbsim.wasm.xz"))?;

    fetch_decompressor(&target, site)
}

/// Downloads the xz decompressor from npm into `target`, and moves its script to the site.
fn fetch_decompressor(target: &Path, site: &Path) -> Result<()> {
    run(target, &format!("npm pack --silent {XZ_PACKAGE}"))?;

    let archive = XZ_PACKAGE.replace('@', "-");
    let file = "package/dist/package/xz-decompress.min.js";
    run(target, &format!("tar xzf {archive}.tgz {file}"))?;
    fs::rename(target.join(file), site.join("xz.js"))?;
    Ok(())
}

/// Runs `command` in `folder`. The command is split at spaces, so it must name files relative to
/// `folder`: the path of the checkout can contain a space.
fn run(folder: &Path, command: &str) -> Result<()> {
    let mut words = command.split(' ');
    let mut program = Command::new(words.next().expect("a program"));
    program.args(words).current_dir(folder);
    match program.status() {
        Ok(status) if status.success() => Ok(()),
        Ok(status) => Err(format!("{command}: {status}").into()),
        Err(error) => Err(format!("{command}: {error}").into()),
    }
}

/// Returns the files in `folders` that have one of `extensions` and are not hidden, relative to `root`.
fn files(
    root: &Path,
    folders: &[impl AsRef<Path>],
    extensions: &[&str],
) -> Result<BTreeSet<PathBuf>> {
    let mut files = BTreeSet::new();
    for folder in folders {
        for entry in fs::read_dir(root.join(folder))? {
            let name = entry?.file_name();
            if !name.to_string_lossy().starts_with('.') {
                files.insert(folder.as_ref().join(name));
            }
        }
    }
    files.retain(|path| has_extension(path, extensions));
    Ok(files)
}

fn has_extension(path: &Path, extensions: &[&str]) -> bool {
    extensions
        .iter()
        .any(|extension| path.extension() == Some(extension.as_ref()))
}

/// Returns the Markdown files and notebooks that become pages, relative to `root`.
fn page_sources(root: &Path) -> Result<BTreeSet<PathBuf>> {
    let mut directories = PAGE_DIRECTORIES.map(PathBuf::from).to_vec();
    for entry in fs::read_dir(root.join(DOCS))? {
        let entry = entry?;
        if entry.file_type()?.is_dir() {
            directories.push(Path::new(DOCS).join(entry.file_name()));
        }
    }
    files(root, &directories, PAGE_EXTENSIONS)
}

/// Converts Markdown files and notebooks to HTML pages, keeping their directory structure.
struct Pages<'a> {
    root: &'a Path,
    site: &'a Path,
    /// Source files, relative to the repository root.
    paths: BTreeSet<PathBuf>,
}

impl Pages<'_> {
    /// Resolves a link in `page` to a path relative to the repository root.
    fn resolve(&self, page: &Path, file: &str) -> Result<PathBuf> {
        let resolved = self.root.join(page).with_file_name(file).canonicalize();
        let resolved = resolved.map_err(|error| format!("{}: {file}: {error}", page.display()))?;
        Ok(resolved.strip_prefix(self.root)?.to_owned())
    }

    fn write(&self) -> Result<()> {
        let summary = fs::read_to_string(self.root.join(SUMMARY))?;
        let template = PAGE_TEMPLATE.replace("{{player_scripts}}", &link_player(self.root)?);
        for path in &self.paths {
            let text = fs::read_to_string(self.root.join(path))?;
            let body = if path.extension() == Some("ipynb".as_ref()) {
                self.notebook(path, &text)?
            } else {
                self.body(path, &text)?
            };
            // The body comes last, because its text can look like a placeholder.
            let document = template
                .replace("{{root}}", &root_url(path))
                .replace("{{sidebar}}", &self.sidebar(&summary, path)?)
                .replace("{{title}}", &title(&body))
                .replace("{{body}}", &body);
            let file = self.site.join(page_path(path));
            fs::create_dir_all(file.parent().expect("a folder"))?;
            fs::write(file, document)?;
        }
        Ok(())
    }

    /// Renders the table of contents for the sidebar of `page`, with that page's entry marked.
    fn sidebar(&self, summary: &str, page: &Path) -> Result<String> {
        let mut events: Vec<Event> = Parser::new(summary).collect();
        // As in mdBook, a heading at the very top is the file's title and is not shown.
        if let Some(Event::Start(Tag::Heading { .. })) = events.first() {
            let end = events
                .iter()
                .position(|event| matches!(event, Event::End(TagEnd::Heading(_))))
                .expect("a heading ends");
            events.drain(..=end);
        }

        for event in &mut events {
            let html = match event {
                Event::Start(Tag::Heading { .. }) => "<h2>".to_owned(),
                Event::End(TagEnd::Heading(_)) => "</h2>".to_owned(),
                Event::Start(Tag::Link { dest_url, .. }) => {
                    let target = self.resolve(SUMMARY.as_ref(), dest_url)?;
                    if !self.paths.contains(&target) {
                        return Err(format!("{SUMMARY}: {dest_url} is not a page").into());
                    }

                    let href = format!("{}{}", root_url(page), page_path(&target).display());
                    let current = if target == page { "page" } else { "false" };
                    format!("<a href=\"{href}\" aria-current=\"{current}\">")
                }
                _ => continue,
            };
            *event = Event::InlineHtml(html.into());
        }

        let mut sidebar = String::new();
        html::push_html(&mut sidebar, events.into_iter());
        Ok(sidebar)
    }

    /// Copies a file of the repository to the same path on the site.
    fn publish(&self, path: &Path) -> Result<()> {
        let copy = self.site.join(path);
        fs::create_dir_all(copy.parent().expect("a file has a directory"))?;
        fs::copy(self.root.join(path), copy)?;
        Ok(())
    }

    /// Renders Markdown as HTML, rewriting links and copying images. Headings get GitHub's anchors.
    fn body(&self, path: &Path, text: &str) -> Result<String> {
        let mut events: Vec<Event> = Parser::new_ext(text, Options::ENABLE_TABLES).collect();

        // For each open link, whether it is kept.
        let mut open_links = Vec::new();
        for index in 0..events.len() {
            let (event, following) = events[index..].split_first_mut().expect("an event");
            match event {
                Event::Start(Tag::Heading { id, .. }) => {
                    *id = Some(heading_anchor(&heading_text(following)).into());
                }
                Event::Start(Tag::Link { dest_url, .. }) => {
                    let target = self.target(path, dest_url)?;
                    open_links.push(target.is_some());
                    match target {
                        Some(target) => *dest_url = target.into(),
                        None => *event = empty_event(),
                    }
                }
                Event::End(TagEnd::Link) => {
                    let is_kept = open_links.pop().unwrap_or(true);
                    if !is_kept {
                        *event = empty_event();
                    }
                }
                Event::Start(Tag::Image { dest_url, .. }) => {
                    self.publish(&self.resolve(path, dest_url)?)?;
                }
                _ => {}
            }
        }

        let mut body = String::new();
        html::push_html(&mut body, events.into_iter());
        Ok(body)
    }

    /// Returns a link's URL on the site, or `None` if its target is source code or data. Links to
    /// bundled scenarios open them in the simulator. A link to a page that the site lacks is an error.
    fn target(&self, from: &Path, link: &str) -> Result<Option<String>> {
        if link.contains("://") || link.starts_with('#') {
            return Ok(Some(link.to_owned()));
        }
        let (file, fragment) = link.split_at(link.find('#').unwrap_or(link.len()));
        let path = self.resolve(from, file)?;
        let up = root_url(from);
        if self.paths.contains(&path) {
            return Ok(Some(format!(
                "{up}{}{fragment}",
                page_path(&path).display()
            )));
        }
        if has_extension(&path, PAGE_EXTENSIONS) {
            return Err(format!(
                "{}: {link} is not a page of the site. Add its directory to PAGE_DIRECTORIES.",
                from.display()
            )
            .into());
        }

        // Figures and the JSON Schema are published as they are.
        if path.starts_with(DOCS) && self.root.join(&path).is_file() {
            self.publish(&path)?;
            return Ok(Some(format!("{up}{}", path.display())));
        }
        let example = path
            .strip_prefix("data/scenarios")
            .ok()
            .and_then(Path::file_stem);
        Ok(example.map(|name| format!("{up}#example.{}", name.display())))
    }

    /// Renders a notebook as HTML, with its code cells collapsed.
    fn notebook(&self, path: &Path, text: &str) -> Result<String> {
        let notebook: Value = serde_json::from_str(text)?;
        let mut body = String::new();
        for cell in notebook["cells"].as_array().into_iter().flatten() {
            let source = join_lines(&cell["source"]);
            if cell["cell_type"] == "markdown" {
                body += &self.body(path, &source)?;
                continue;
            }

            let code = escape_html(&source);
            writeln!(
                body,
                "<details><summary>Code</summary><pre><code>{code}</code></pre></details>"
            )?;

            for output in cell["outputs"].as_array().into_iter().flatten() {
                body += &self.cell_output(path, output)?;
            }
        }
        Ok(body)
    }

    /// Renders one output of a code cell in the richest form that it has: an image, Markdown or text.
    fn cell_output(&self, path: &Path, output: &Value) -> Result<String> {
        let data = &output["data"];
        if let Some(base64) = data["image/png"].as_str() {
            let png = base64.replace('\n', "");
            // The image has more pixels than it takes on the page.
            let width = &output["metadata"]["image/png"]["width"];
            return Ok(format!(
                "<p><img alt=\"\" width=\"{width}\" src=\"data:image/png;base64,{png}\"></p>\n"
            ));
        }

        let markdown = join_lines(&data["text/markdown"]);
        if !markdown.is_empty() {
            return self.body(path, &markdown);
        }

        let text = join_lines(&data["text/plain"]) + &join_lines(&output["text"]);
        Ok(format!("<pre>{}</pre>\n", escape_html(&text)))
    }
}

/// Returns the plain text of a heading, from the `events` that follow its start.
fn heading_text(events: &[Event]) -> String {
    let mut heading = String::new();
    for event in events {
        match event {
            Event::End(TagEnd::Heading(_)) => break,
            Event::Text(text) | Event::Code(text) => heading.push_str(text),
            _ => {}
        }
    }
    heading
}

/// Returns a notebook's text field, which is either a string or a list of lines.
fn join_lines(text: &Value) -> String {
    match text.as_array() {
        Some(lines) => lines.iter().filter_map(Value::as_str).collect(),
        None => text.as_str().unwrap_or_default().to_owned(),
    }
}

fn escape_html(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;")
}

fn empty_event() -> Event<'static> {
    Event::Text(CowStr::Borrowed(""))
}

/// Returns the path of the HTML file that is generated from `page`.
fn page_path(page: &Path) -> PathBuf {
    let is_index = page.ends_with("README.md") && page != Path::new("README.md");
    if is_index {
        page.with_file_name("index.html")
    } else {
        page.with_extension("html")
    }
}

/// Returns the relative URL from `page` to the root of the site.
fn root_url(page: &Path) -> String {
    let folders = page.components().count() - 1;
    if folders == 0 {
        "./".to_owned()
    } else {
        "../".repeat(folders)
    }
}

/// Returns the anchor that GitHub generates for a heading.
fn heading_anchor(text: &str) -> String {
    let kept = text.to_lowercase();
    let kept = kept
        .chars()
        .filter(|c| c.is_alphanumeric() || matches!(c, ' ' | '-' | '_'));
    kept.map(|c| if c == ' ' { '-' } else { c }).collect()
}

/// Returns the text of a page's first heading.
fn title(body: &str) -> String {
    let heading = body
        .split_once("<h1")
        .and_then(|(_, rest)| rest.split_once('>')?.1.split_once("</h1>"));
    let text = heading.map_or("lbsim", |(text, _)| text);
    // Strip tags such as `<code>`.
    text.split('<')
        .map(|part| part.rsplit('>').next().unwrap_or_default())
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_link_to_a_missing_page_is_an_error() {
        let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
        let root = root.canonicalize().expect("the repository");
        let pages = Pages {
            root: &root,
            site: &root.join("target/site"),
            paths: BTreeSet::from(["README.md".into()]),
        };
        let target = |link| pages.target("CONTRIBUTING.md".as_ref(), link);

        let page = target("README.md#quick-start").expect("a page");
        assert_eq!(page.as_deref(), Some("./README.html#quick-start"));
        assert_eq!(target("Cargo.toml").expect("source code"), None);

        let error = target("SECURITY.md").expect_err("a missing page");
        assert!(error.to_string().contains("SECURITY.md is not a page"));
    }
}
