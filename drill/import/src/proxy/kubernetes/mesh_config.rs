//! Istio's settings for the whole mesh, from the ConfigMap `istio` or from an IstioOperator.

use super::manifests::Object;
use super::specs::IstioRetries;
use super::target::Target;
use crate::DiagnosticKind::NotSimulated;
use crate::proxy::Upstream;
use crate::syntax::yaml::{self, Node};
use crate::{Location, Mechanism, SourceFile};

/// The field with the retry policy of the routes that have none.
const RETRY_POLICY: &str = "defaultHttpRetryPolicy";
/// The fields that affect balancing and are not simulated.
const UNSIMULATED_FIELDS: [&str; 4] = [
    "connectTimeout",
    "localityLbSetting",
    "defaultHttpRetryPolicy.perTryTimeout",
    "defaultHttpRetryPolicy.backoff",
];

/// The parts of Istio's `MeshConfig` that affect balancing.
pub struct MeshConfig {
    /// The line at which it starts.
    location: Location,
    /// `None` if it is malformed.
    fields: Option<MeshFields>,
}

struct MeshFields {
    retries: Option<IstioRetries>,
    /// Those of [`UNSIMULATED_FIELDS`] that are set.
    unsimulated: Vec<&'static str>,
}

impl MeshFields {
    /// Returns `None` if the retry policy is malformed.
    fn read(mesh: Option<Node<'_>>) -> Option<Self> {
        let field = |path: &str| mesh?.get(path).filter(|node| !node.is_null());
        let fields = UNSIMULATED_FIELDS.into_iter();
        let retries = field(RETRY_POLICY).map(Node::deserialize);
        Some(Self {
            retries: retries.transpose().ok()?,
            unsimulated: fields.filter(|path| field(path).is_some()).collect(),
        })
    }
}

impl MeshConfig {
    /// Returns the retry policy of the routes that have none.
    pub fn retries(&self) -> Option<&IstioRetries> {
        self.fields.as_ref()?.retries.as_ref()
    }

    /// Returns the name and the line of the field that has the retry policy.
    pub const fn retries_field(&self) -> (&'static str, &Location) {
        (RETRY_POLICY, &self.location)
    }

    /// Warns about the settings that are not simulated.
    pub fn add_warnings(&self, upstream: &mut Upstream) {
        let Some(fields) = &self.fields else {
            let message = "Istio's mesh configuration is malformed, so its defaults are simulated";
            let help = "check it with `istioctl analyze`";
            return upstream.add_warning(NotSimulated, &self.location, message, help);
        };
        for path in &fields.unsimulated {
            let message = format!("`{path}` in Istio's mesh configuration is not simulated");
            let mechanisms: &[Mechanism] = match *path {
                "connectTimeout" => &[Mechanism::ConnectTimeout],
                "localityLbSetting" => {
                    upstream.stated_facts.has_locality_setting = true;
                    &[]
                }
                _ => &[Mechanism::Retries],
            };
            upstream.add_unsimulated(mechanisms, &self.location, message);
        }
    }
}

impl Target<'_> {
    /// Returns Istio's mesh configuration, preferably that of the revision of the pods.
    pub fn mesh_config(&self) -> Option<MeshConfig> {
        let namespace = self.namespace().map(|it| &it.metadata.labels);
        let mut labels = [self.pod_labels()].into_iter().chain(namespace);
        let revision = labels.find_map(|labels| labels.get("istio.io/rev"));
        let name = revision.map_or("istio".to_owned(), |it| format!("istio-{}", it.value));
        let is_mesh =
            |it: &&Object<'_>| it.name().starts_with("istio") && it.node.get("data.mesh").is_some();
        let config_maps = self.manifests.config_maps.iter().filter(is_mesh);
        if let Some(config_map) =
            config_maps.max_by_key(|it| (it.name() == name, it.name() == "istio"))
        {
            let mesh = config_map.node.get("data.mesh")?;
            let read = |documents: &[Node<'_>]| MeshFields::read(documents.first().copied());
            let fields = yaml::read(&SourceFile::new("mesh", mesh.text()), read);
            return Some(MeshConfig {
                location: mesh.key_location(),
                fields: fields.ok().flatten(),
            });
        }
        let others = self.manifests.others.iter();
        let mut operators = others.filter(|object| object.kind == "IstioOperator");
        let mesh = operators.find_map(|operator| operator.node.get("spec.meshConfig"))?;
        Some(MeshConfig {
            location: mesh.key_location(),
            fields: MeshFields::read(Some(mesh)),
        })
    }
}
