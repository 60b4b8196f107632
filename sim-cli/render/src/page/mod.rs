//! Pages in one piece: style and scripts are part of the document, and it can load nothing else.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use sha2::{Digest, Sha256};

/// The page of `lbsim ui`.
pub const PAGE: &str = include_str!("page.html");

/// Names and contents.
macro_rules! files {
    ($($name:literal)*) => { [$(($name, include_str!($name))),*] };
}

/// Files that a document may name.
const STYLES: [(&str, &str); 2] = files!("film.css" "page.css");
const SCRIPTS: [(&str, &str); 11] = files!("picture.js" "film.js" "program.js" "accidents.js"
    "share.js" "controls.js" "lists.js" "editor.js" "story.js" "own.js" "page.js");

/// The document with the files that it names.
pub fn whole(document: &str) -> String {
    let styled = STYLES
        .iter()
        .fold(document.to_owned(), |document, (name, style)| {
            let link = format!("<link rel=\"stylesheet\" href=\"{name}\">");
            document.replace(&link, &format!("<style>{style}</style>"))
        });
    SCRIPTS.iter().fold(styled, |document, (name, script)| {
        let element = format!("<script src=\"{name}\"></script>");
        document.replace(&element, &format!("<script>{script}</script>"))
    })
}

/// Its content security policy: only the styles and scripts that stand in it, and requests to where it comes from.
pub fn security_policy(document: &str) -> String {
    let hashes = |element: &str| -> String {
        let (start, end) = (format!("<{element}>"), format!("</{element}>"));
        let blocks = document
            .split(&start)
            .skip(1)
            .filter_map(|rest| rest.split_once(&end));
        let hash = |(block, _): (&str, &str)| {
            format!(" 'sha256-{}'", STANDARD.encode(Sha256::digest(block)))
        };
        blocks.map(hash).collect()
    };
    format!(
        "default-src 'none'; connect-src 'self'; img-src data:; style-src{}; script-src{}; \
         base-uri 'none'; form-action 'none'; frame-ancestors 'none'",
        hashes("style"),
        hashes("script")
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_fault_has_words_in_the_picture() {
        for kind in sim_core::config::FaultKind::WORDS {
            assert!(
                include_str!("picture.js").contains(&format!("{kind}: '")),
                "{kind}"
            );
        }
    }

    #[test]
    fn the_page_is_whole_and_its_policy_names_each_part() {
        let page = whole(PAGE);
        for outside in [
            "src=\"",
            ".css\"",
            "http://",
            "https://",
            " style=\"",
            " onclick=",
        ] {
            assert!(!page.contains(outside), "{outside}");
        }
        for (name, _) in STYLES.iter().chain(&SCRIPTS) {
            assert!(PAGE.contains(name), "{name}");
        }
        // The hash of an empty text is well known.
        let policy = security_policy("<style></style><script>1</script>");
        assert!(
            policy.contains("style-src 'sha256-47DEQpj8HBSa+/TImW+5JCeuQeRkm5NMpJWZG3hSuFU=';")
        );
        assert_eq!(
            security_policy(&page).matches("sha256-").count(),
            page.matches("</style>").count() + page.matches("</script>").count()
        );
    }
}
