//! Makes an HTML document self-contained: inlines its style sheets and scripts, and computes a
//! content security policy that allows nothing else to load.

use std::path::Path;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use sha2::{Digest, Sha256};

/// A style sheet or script that is compiled into the binary.
pub struct Asset {
    /// The file name by which documents refer to the asset.
    pub name: &'static str,
    /// The contents of the file.
    pub content: &'static str,
}

/// Embeds the named files of the directory `player` as an array of [`Asset`].
macro_rules! player_assets {
    ($($name:literal),* $(,)?) => {
        [$(Asset { name: $name, content: include_str!(concat!("player/", $name)) }),*]
    };
}

/// The animation player, which both HTML reports and the interactive page use.
pub const PLAYER_ASSETS: &[Asset] = &player_assets![
    "animation.css",
    "cluster.js",
    "data.js",
    "describe.js",
    "faults.js",
    "format.js",
    "pen.js",
    "player.js",
    "servers.js",
    "stream.js",
    "timeline.js",
];

/// Returns the file names of the player's scripts.
pub(super) fn list_player_scripts() -> Vec<&'static str> {
    let names = PLAYER_ASSETS.iter().map(|asset| asset.name);
    names
        .filter(|name| Path::new(name).extension() == Some("js".as_ref()))
        .collect()
}

/// Replaces each `<link>` or `<script src>` element that refers to one of `assets` with an inline
/// element that holds the asset's content.
pub fn inline_assets(document: &str, assets: &[Asset]) -> String {
    let mut document = document.to_owned();
    for Asset { name, content } in assets {
        let link = format!("<link rel=\"stylesheet\" href=\"{name}\">");
        let script = format!("<script src=\"{name}\"></script>");
        for (reference, element) in [(link, "style"), (script, "script")] {
            // `replace` would copy a large report for each asset.
            if document.contains(&reference) {
                let inline = format!("<{element}>{content}</{element}>");
                document = document.replace(&reference, &inline);
            }
        }
    }
    document
}

/// Returns a content security policy that allows only the inline styles and scripts of `document`,
/// `data:` images, and requests to the document's origin.
///
/// The policy has no `frame-ancestors` directive, because that is not valid in a `<meta>` element.
pub fn content_security_policy(document: &str) -> String {
    format!(
        "default-src 'none'; connect-src 'self'; img-src data:; style-src{}; script-src{}; \
         base-uri 'none'; form-action 'none'",
        hash_blocks(document, "style"),
        hash_blocks(document, "script")
    )
}

/// Returns a hash source for the content of each `element` in `document`, each after a space.
fn hash_blocks(document: &str, element: &str) -> String {
    let start = format!("<{element}>");
    let end = format!("</{element}>");

    let mut sources = Vec::new();
    for rest in document.split(&start).skip(1) {
        let Some((block, _)) = rest.split_once(&end) else {
            continue;
        };
        // A browser converts line endings to LF before it hashes a block.
        let block = block.replace("\r\n", "\n").replace('\r', "\n");
        let hash = STANDARD.encode(Sha256::digest(block));
        sources.push(format!(" 'sha256-{hash}'"));
    }
    sources.concat()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_player_has_a_label_for_each_kind_of_fault() {
        let script = include_str!("player/faults.js");
        for kind in sim_core::config::FaultKind::WORDS {
            assert!(script.contains(&format!("{kind}: '")), "{kind}");
        }
    }

    #[test]
    fn line_endings_do_not_change_the_policy() {
        let page = "<style>a {\n}</style><script>1\n\n2</script>";
        for ending in ["\r\n", "\r"] {
            assert_eq!(
                content_security_policy(&page.replace('\n', ending)),
                content_security_policy(page)
            );
        }
    }

    #[test]
    fn the_policy_allows_an_inline_block_by_its_hash() {
        let policy = content_security_policy("<style></style><script>1</script>");
        // The SHA-256 hash of the empty string.
        assert!(
            policy.contains("style-src 'sha256-47DEQpj8HBSa+/TImW+5JCeuQeRkm5NMpJWZG3hSuFU=';")
        );
    }
}
