//! Tests of the version in a Compose file, and of middlewares that retry POST requests.

use crate::proxy::edit_cases::check_edits;
use crate::proxy::{ConfigFiles, import_upstream};
use crate::settings::at;

#[test]
fn the_image_tag_states_the_version() {
    for (image, expected) in [
        ("traefik:v3.1", Some("3.1")),
        ("traefik:3.1.4", Some("3.1.4")),
        ("hub.test:5000/traefik:v2.11-alpine", Some("2.11")),
        ("traefik:v3.7@sha256:0a", Some("3.7")),
        ("traefik:v3", None),
        ("traefik:latest", None),
        ("traefik/whoami:v1.10", None),
    ] {
        let text = format!(
            "services:\n  proxy:\n    image: {image}\n  app:\n    labels: [traefik.enable=true]\n"
        );
        let config = ConfigFiles::parse_one("compose.yml", &text).expect("a Compose file");
        let imported = import_upstream(config.expect("valid").upstreams(), None);
        let settings = imported.expect("a service").settings;
        let version = at(&settings, "policy.traefik.version");
        assert_eq!(version.and_then(|it| it.as_str()), expected, "{image}");
    }
}

#[test]
fn retries_of_post_requests_do_not_spread() {
    check_edits(include_str!("edits.toml"));
}
