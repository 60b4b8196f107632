//! Flattens the fields of objects into directives. The directive tables translate some of them and
//! report all others, so no field is dropped silently.

use super::manifests::Object;
use crate::proxy::{DataPlane, Directive, Upstream};
use crate::syntax::yaml::{Node, is_same_key};

/// Fields whose content may be secret or is irrelevant. Only their names become directives.
const OPAQUE_FIELDS: [&str; 8] = [
    "env",
    "args",
    "command",
    "httpHeaders",
    "headers",
    "filters",
    "initContainers",
    "volumes",
];

impl Upstream {
    /// Adds a directive for each field of the mapping `node`, at any depth, except for the direct
    /// entries in `without`. Their names start with `prefix`. Null fields count as absent.
    pub(super) fn add_fields(&mut self, node: Option<Node<'_>>, prefix: &str, without: &[&str]) {
        for (key, value) in node.into_iter().flat_map(|node| node.entries("")) {
            if !without.iter().any(|omitted| is_same_key(key, omitted)) {
                let name = format!("{prefix}.{key:.100}");
                self.add_field(value, &name, OPAQUE_FIELDS.contains(&key));
            }
        }
    }

    fn add_field(&mut self, node: Node<'_>, name: &str, is_opaque: bool) {
        let is_empty_list = node.is_sequence() && node.items("").next().is_none();
        if node.is_null() || is_empty_list {
            return;
        }
        if node.is_sequence() && !is_opaque {
            node.items("")
                .for_each(|item| self.add_field(item, name, false));
            return;
        }
        let value = if is_opaque { "" } else { node.text() };
        self.directives.push(Directive::new(
            node.key_location(),
            format!("{name} {value:.200}"),
        ));
        self.add_fields(Some(node).filter(|_| !is_opaque), name, &[]);
    }

    /// Adds the annotations of `object` and the fields of its `spec`, except those in `without`.
    pub(super) fn add_object(&mut self, object: &Object<'_>, without: &[&str]) {
        self.add_annotations(object.node.get("metadata.annotations"));
        let prefix = format!("{}.spec", object.kind);
        self.add_fields(object.node.get("spec"), &prefix, without);
    }

    /// Adds the entries of `annotations`. Those of the workload's own Ingress controller lose their
    /// prefix, because the controller's ConfigMap has the same names without it.
    pub(super) fn add_annotations(&mut self, annotations: Option<Node<'_>>) {
        let prefix = self.data_plane.and_then(DataPlane::annotation_prefix);
        for (key, value) in annotations.into_iter().flat_map(|node| node.entries("")) {
            let name = prefix.and_then(|prefix| key.strip_prefix(prefix));
            match name {
                // An ALB's attributes are a list, such as `idle_timeout.timeout_seconds=60,...`.
                Some(name) if name.ends_with("-attributes") => {
                    let attributes = value.text().split(',').map(str::trim);
                    let directives = attributes.filter(|it| !it.is_empty()).map(|it| {
                        Directive::new(
                            value.key_location(),
                            format!("{:.200}", it.replacen('=', " ", 1)),
                        )
                    });
                    self.directives.extend(directives);
                }
                _ if value.is_null() => {}
                _ => self.directives.push(Directive::new(
                    value.key_location(),
                    format!("{:.100} {:.200}", name.unwrap_or(key), value.text().trim()),
                )),
            }
        }
    }
}
