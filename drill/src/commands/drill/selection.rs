//! The options of `lbsim-drill` and `lbsim-drill verify` that put decisions in the patch.

use crate::analysis::RuleId;
use sim_core::settings::nearest;

/// The decisions that the user has made.
#[derive(clap::Args)]
pub struct SelectionArgs {
    /// Add the decision with this ID to the patch. It can be repeated. See `lbsim-drill list rules`
    #[arg(long, value_name = "ID", value_parser = parse_rule, value_delimiter = ',')]
    with: Vec<RuleId>,
    /// Add a health check to the patch, such as http://shop.example.com/healthz. The proxy requests the
    /// path from each server, with the host in the Host header. lbsim does not contact the URL
    #[arg(long, value_name = "URL", value_parser = parse_url)]
    health_check: Option<CheckUrl>,
}

/// The request of a health check.
#[derive(Clone, Debug, PartialEq, Eq)]
struct CheckUrl {
    /// `None` if the user gave only a path.
    host: Option<String>,
    path: String,
}

impl SelectionArgs {
    /// Returns the selected rules.
    pub fn rules(&self) -> Vec<RuleId> {
        let check = self.health_check.iter().map(|_| RuleId::HealthCheck);
        self.with.iter().copied().chain(check).collect()
    }

    /// Returns the scenario keys that the options set.
    pub fn overrides(&self) -> Vec<(String, String)> {
        let Some(CheckUrl { host, path }) = &self.health_check else {
            return Vec::new();
        };
        let host = host.iter().map(|host| ("host", host));
        let values = host.chain([("path", path)]);
        values
            .map(|(key, value)| (format!("drill.health_check_{key}"), format!("\"{value}\"")))
            .collect()
    }
}

fn parse_rule(id: &str) -> Result<RuleId, String> {
    RuleId::parse(id).ok_or_else(|| {
        let ids: Vec<&str> = RuleId::ALL.iter().map(|rule| rule.as_str()).collect();
        match nearest(id, &ids) {
            Some(suggestion) => format!("there is no such rule; did you mean `{suggestion}`?"),
            None => format!("the rules are {}", ids.join(", ")),
        }
    })
}

fn parse_url(url: &str) -> Result<CheckUrl, &'static str> {
    let rest = url
        .strip_prefix("http://")
        .or_else(|| url.strip_prefix("https://"));
    let rest = rest.unwrap_or(url);
    let (host, path) = rest.split_at(
        rest.find('/')
            .ok_or("it needs a path, as in http://example.com/healthz")?,
    );
    if host == "HOST" || path == "/PATH" {
        return Err("replace HOST and PATH with those of your health check");
    }
    // Both are written into configuration files, where other characters would need quoting.
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "/-_.~:".contains(c);
    if !rest.chars().all(is_plain) || path.contains(':') {
        return Err("it may only have a host and a path, with letters, digits and / - _ . ~");
    }
    // A check that the user expects on another port would fail on every server.
    if host.contains(':') {
        return Err("the check uses the port of each server, so omit the port");
    }
    Ok(CheckUrl {
        host: (!host.is_empty()).then(|| host.to_owned()),
        path: path.to_owned(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_url_gives_a_host_and_a_path_and_nothing_else() {
        for (url, expected) in [
            (
                "http://shop.example/up/now",
                Some((Some("shop.example"), "/up/now")),
            ),
            ("https://shop.example/", Some((Some("shop.example"), "/"))),
            ("/up", Some((None, "/up"))),
            ("http://shop.example", None),
            ("http://HOST/PATH", None),
            ("http://shop.example:8081/up", None),
            ("http://user@shop.example/up", None),
            ("http://shop.example/up?full", None),
            ("tcp://shop.example/up", None),
        ] {
            let parsed = parse_url(url).ok();
            let parts = parsed.as_ref().map(|it| (it.host.as_deref(), &*it.path));
            assert_eq!(parts, expected, "{url}");
        }
    }
}
