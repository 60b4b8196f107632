//! The HTML, CSS and JavaScript of the interactive page.
//!
//! The scripts are plain JavaScript without a build step or a library. They share one global scope
//! and are loaded in the order of `page.html`. The animation player is in `lbsim-report`, because
//! HTML reports embed it too.

use lbsim_report::html::bundle::{self, Asset, PLAYER_ASSETS, inline_assets};

/// Embeds the named files of this directory as an array of [`Asset`].
macro_rules! assets {
    ($($name:literal),* $(,)?) => {
        [$(Asset { name: $name, content: include_str!($name) }),*]
    };
}

const PAGE: &str = include_str!("page.html");

const PAGE_ASSETS: &[Asset] = &assets![
    "page.css",
    "dom.js",
    "api.js",
    "changes.js",
    "history.js",
    "refusals.js",
    "export.js",
    "run.js",
    "controls.js",
    "inject.js",
    "picker.js",
    "editor.js",
    "story.js",
    "page.js",
];

/// Returns the page as one document, with all its style sheets and scripts inlined.
pub fn page() -> String {
    inline_assets(&inline_assets(PAGE, PLAYER_ASSETS), PAGE_ASSETS)
}

/// Returns the `Content-Security-Policy` header for the document that [`page`] returned.
pub fn content_security_policy(page: &str) -> String {
    bundle::content_security_policy(page) + "; frame-ancestors 'none'"
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_page_is_self_contained_and_its_policy_covers_each_inline_block() {
        let page = page();
        // The URL of the SVG namespace is only an identifier, which browsers never fetch.
        let addresses = page.replace("http://www.w3.org/2000/svg", "");
        for forbidden in [
            "src=\"",
            ".css\"",
            "http://",
            "https://",
            " style=\"",
            " onclick=",
        ] {
            assert!(!addresses.contains(forbidden), "{forbidden}");
        }
        for Asset { name, .. } in PLAYER_ASSETS.iter().chain(PAGE_ASSETS) {
            assert!(PAGE.contains(name), "{name}");
        }
        assert_eq!(
            content_security_policy(&page).matches("sha256-").count(),
            page.matches("</style>").count() + page.matches("</script>").count()
        );
    }
}
