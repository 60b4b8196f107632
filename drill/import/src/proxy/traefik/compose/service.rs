//! One Compose service, merged from its base file, its override files and what it extends.

use lbsim_redact::UserText;

use super::super::setting::Setting;
use super::variables::expand;
use crate::proxy::Directive;
use crate::syntax::yaml::Node;
use crate::{Location, SourceFile};

/// Maximum length of a chain of `extends`. It also ends cycles, which Compose rejects.
const MAX_EXTENSIONS: usize = 8;

/// A service of a Compose project.
pub struct Service<'t> {
    pub name: &'t str,
    /// The mappings that define it. A later one overrides an earlier one.
    layers: Vec<Node<'t>>,
    /// Whether it extends a service, or is extended by one.
    pub shares_settings: bool,
    documents: Vec<Node<'t>>,
}

/// A label or an environment variable, from a list of `key=value` items or from a mapping.
pub struct Label<'t> {
    pub key: String,
    pub value: String,
    /// The key and the value before variables are expanded.
    pub written: (&'t str, &'t str),
    /// The item of the list, or the value in the mapping.
    pub node: Node<'t>,
    /// The list or the mapping.
    pub collection: Node<'t>,
    pub is_under_deploy: bool,
}

/// Returns the Compose files among `files` in the order in which they are merged. An override file
/// comes last, although a shell sorts it first.
pub fn ordered(files: &[SourceFile]) -> Vec<SourceFile> {
    let mut files = files.to_vec();
    files.retain(super::recognizes);
    files.sort_by_key(|file| file.name().contains(".override."));
    files
}

impl<'t> Service<'t> {
    /// Returns the services of all `documents`.
    pub fn merge_all(documents: &[Node<'t>]) -> Vec<Self> {
        let written = || documents.iter().flat_map(|it| it.entries("services"));
        let layers_of = |name: &str| -> Vec<Node<'t>> {
            let layers = written().filter(|(other, _)| *other == name);
            layers.map(|(_, layer)| layer).collect()
        };
        let mut services: Vec<Self> = Vec::new();
        for (name, _) in written() {
            if services.iter().any(|service| service.name == name) {
                continue;
            }
            let (mut layers, mut current) = (Vec::new(), Some(name));
            for _ in 0..MAX_EXTENSIONS {
                let base = current.map(layers_of).unwrap_or_default();
                current = base.iter().rev().find_map(|layer| base_name(*layer));
                current = current.filter(|base| *base != name);
                layers.splice(..0, base);
            }
            let is_extended = written().any(|(_, other)| base_name(other) == Some(name));
            services.push(Self {
                name,
                shares_settings: is_extended || layers.iter().any(|it| base_name(*it).is_some()),
                layers,
                documents: documents.to_vec(),
            });
        }
        services
    }

    pub(super) fn location(&self) -> Location {
        let written = self.documents.iter().flat_map(|it| it.entries("services"));
        let mut matching = written.filter(|(name, _)| *name == self.name);
        (matching.next().map(|(_, it)| it.key_location())).unwrap_or_default()
    }

    /// Returns the values at `path` in the order in which they are merged. The tags `!reset` and
    /// `!override` discard the earlier ones.
    fn values(&self, path: &str) -> Vec<Node<'t>> {
        let mut values = Vec::new();
        for layer in &self.layers {
            let ends = path
                .match_indices('.')
                .map(|(dot, _)| dot)
                .chain([path.len()]);
            let tags = ends.filter_map(|end| layer.get(&path[..end])?.tag());
            let tags: Vec<&str> = tags.collect();
            if tags.contains(&"!reset") || tags.contains(&"!override") {
                values.clear();
            }
            values.extend(
                layer
                    .get(path)
                    .filter(|it| !it.is_null() && !tags.contains(&"!reset")),
            );
        }
        values
    }

    /// Returns the value at `path` that applies.
    pub(super) fn get(&self, path: &str) -> Option<Node<'t>> {
        self.values(path).pop()
    }

    fn text_at(&self, path: &str) -> String {
        expand(self.get(path).map_or("", Node::text))
    }

    /// Returns the labels that start with `traefik.`, in the order in which they override each
    /// other.
    pub fn labels(&self) -> Vec<Label<'t>> {
        let mut labels = self.pairs("labels");
        labels.extend(self.pairs("deploy.labels"));
        labels.retain(|label| label.key.to_ascii_lowercase().starts_with("traefik."));
        labels
    }

    fn pairs(&self, path: &str) -> Vec<Label<'t>> {
        let pairs = self.values(path).into_iter().flat_map(|collection| {
            let entries = collection.entries("");
            let entries = entries.map(|(key, node)| ((key, node.text()), node));
            let split = |text: &'t str| text.split_once('=').unwrap_or((text, ""));
            let items = collection.items("").map(move |it| (split(it.text()), it));
            entries.chain(items).map(move |(written, node)| Label {
                key: expand(written.0.trim()),
                value: expand(written.1.trim()),
                written,
                node,
                collection,
                is_under_deploy: path.starts_with("deploy."),
            })
        });
        pairs.collect()
    }

    /// Returns whether the service runs Traefik itself.
    pub(super) fn is_traefik(&self) -> bool {
        let image = self.text_at("image");
        let name = image.rsplit('/').next().unwrap_or_default();
        let has_provider = |(flag, _): &(String, Node<'_>)| flag.starts_with("--providers.");
        name.split([':', '@']).next() == Some("traefik") || self.flags().iter().any(has_provider)
    }

    /// Returns the numbers in the tag of a Traefik image, such as `[3, 1]` for `traefik:v3.1`.
    /// Returns `None` for another image, and for a tag without a minor version, such as `latest`.
    pub(super) fn traefik_version(&self) -> Option<Vec<u32>> {
        let image = self.text_at("image");
        let tag = image.rsplit('/').next()?.strip_prefix("traefik:")?;
        let version = tag.trim_start_matches('v').split(['-', '@']).next()?;
        let numbers: Option<Vec<u32>> = version.split('.').map(|it| it.parse().ok()).collect();
        numbers.filter(|numbers| numbers.len() > 1)
    }

    /// Returns the words of `command`, which is a list or one string.
    fn flags(&self) -> Vec<(String, Node<'t>)> {
        let command = self.get("command").into_iter();
        let parts = command.flat_map(|command| command.items("").chain([command]));
        let words = parts.flat_map(|part| {
            let words = part.text().split_whitespace();
            words.map(move |word| (expand(word.trim_matches(['"', '\''])), part))
        });
        words.collect()
    }

    /// Adds Traefik's static configuration in the environment and in the flags to `options`.
    pub(super) fn read_options(&self, options: &mut Setting) {
        for Label {
            key, value, node, ..
        } in self.pairs("environment")
        {
            if let Some(path) = key.strip_prefix("TRAEFIK_") {
                options.insert(&path.replace('_', "."), &value, &node.key_location());
            }
        }
        let flags = self.flags();
        for (index, (flag, node)) in flags.iter().enumerate() {
            if let Some(flag) = flag.strip_prefix("--") {
                let next = flags.get(index + 1).map(|(word, _)| word.as_str());
                let next = next.filter(|word| !word.starts_with('-')).unwrap_or("true");
                let (path, value) = flag.split_once('=').unwrap_or((flag, next));
                options.insert(path, value, &node.location());
            }
        }
    }

    /// Returns the number of replicas, or `None` if it depends on a variable or on the cluster.
    pub(super) fn replicas(&self) -> Option<u32> {
        let count = self.get("deploy.replicas").or_else(|| self.get("scale"));
        let count = count.map_or(Some(1), |count| expand(count.text()).parse().ok());
        count.filter(|_| self.text_at("deploy.mode") != "global")
    }

    /// Returns the line of `profiles`, if the service starts only when one of them is enabled.
    pub(super) fn profiles(&self) -> Option<Location> {
        let mut lists = self.values("profiles").into_iter();
        let list = lists.rfind(|list| list.items("").next().is_some())?;
        Some(list.key_location())
    }

    /// Returns the container's `healthcheck` as directives, or nothing if it is switched off.
    pub(super) fn health_check(&self) -> Vec<Directive> {
        let test = self.get("healthcheck.test");
        let is_none = test.is_some_and(|it| it.items("").any(|word| word.text() == "NONE"));
        if is_none || self.text_at("healthcheck.disable") == "true" {
            return Vec::new();
        }
        let keys = ["", ".interval", ".timeout", ".retries"].into_iter();
        let directives = keys.filter_map(|key| {
            let node = self.get(&format!("healthcheck{key}"))?;
            Some(Directive::new(
                node.key_location(),
                format!("container.healthcheck{key} {:.200}", expand(node.text())),
            ))
        });
        directives.collect()
    }

    /// Returns the paths on the host that are mounted in one of `directories`, as volumes or as
    /// configs.
    pub(super) fn mounts_in(&self, directories: &[&str]) -> Vec<String> {
        let items = |key| self.values(key).into_iter().flat_map(|it| it.items(""));
        let volumes = items("volumes").map(|volume| {
            let text = expand(volume.text());
            let (source, target) = text.split_once(':').unwrap_or_default();
            let or_key = |short: &str, key| volume.get(key).map_or(short, Node::text).to_owned();
            (or_key(source, "source"), or_key(target, "target"))
        });
        let configs = items("configs").filter_map(|config| {
            let path = format!("configs.{}.file", config.text_at("source"));
            let file = self.documents.iter().find_map(|it| it.get(&path))?;
            Some((file.text().to_owned(), config.text_at("target").to_owned()))
        });
        let mounts = volumes.chain(configs).filter(|(source, target)| {
            let is_secret = ["cert", "ssl", "tls", "acme"]
                .iter()
                .any(|it| target.contains(it));
            source.starts_with(['.', '/', '~'])
                && !is_secret
                && directories.iter().any(|it| target.starts_with(it))
        });
        mounts
            .map(|(source, _)| format!("{:.200}", UserText::from(source).key_name()))
            .collect()
    }
}

/// Returns the name of the service that `layer` extends.
fn base_name(layer: Node<'_>) -> Option<&str> {
    let extends = layer.get("extends")?;
    Some(extends.get("service").unwrap_or(extends).text())
}
