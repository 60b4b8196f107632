//! Converts the guide that the page embeds to `guide.html`.

use std::error::Error;
use std::path::Path;
use std::{env, fs};

use pulldown_cmark::{Event, Options, Parser, Tag, TagEnd, html};

fn main() -> Result<(), Box<dyn Error>> {
    // A published package has its own copy of the guide, `guide.txt`. In the repository, that file is
    // a symbolic link, which Git on Windows checks out as a file that contains only a path.
    let original = "../../docs/guides/your-system.md";
    let is_checkout = Path::new(original).is_file();
    let path = if is_checkout { original } else { "guide.txt" };
    println!("cargo::rerun-if-changed={path}");

    // The page has no other documentation to link to.
    let is_link = |event: &Event<'_>| {
        matches!(
            event,
            Event::Start(Tag::Link { .. }) | Event::End(TagEnd::Link)
        )
    };
    let markdown = fs::read_to_string(path)?;
    let mut guide = String::new();
    html::push_html(
        &mut guide,
        Parser::new_ext(&markdown, Options::ENABLE_TABLES).filter(|event| !is_link(event)),
    );
    Ok(fs::write(
        Path::new(&env::var("OUT_DIR")?).join("guide.html"),
        guide,
    )?)
}
