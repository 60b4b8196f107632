//! The configuration files that a drill edits.

use lbsim_import::proxy::{BackendId, ConfigFiles, Upstream};
use lbsim_import::sanitize_name;

/// The user's configuration files, and the upstream in them that a scenario simulates.
#[derive(Clone, Debug)]
pub struct UserConfig {
    /// The parsed files.
    pub files: ConfigFiles,
    /// The upstream, and the route to it.
    pub(super) id: BackendId,
    /// Whether the user can apply a diff to the files. Standard input is not such a file.
    pub has_diff: bool,
    /// Whether a drill also applies the rules to the other backends and routes in the files.
    pub includes_others: bool,
}

impl UserConfig {
    /// Selects `upstream`, which must be one of those in `files`.
    pub fn new(files: &ConfigFiles, upstream: &Upstream) -> Option<Self> {
        Some(Self {
            id: files.id_of(upstream)?,
            files: files.clone(),
            has_diff: true,
            includes_others: false,
        })
    }

    /// Selects the upstream from which a scenario with this name was imported, if there is one.
    pub fn for_scenario(files: &ConfigFiles, name: &str) -> Option<Self> {
        let mut upstreams = files.upstreams().iter();
        Self::new(files, upstreams.find(|it| sanitize_name(&it.name) == name)?)
    }

    /// Returns the selected upstream in `files`, which are these files or an edited copy.
    pub fn upstream_in<'f>(&self, files: &'f ConfigFiles) -> Option<&'f Upstream> {
        files.upstream(self.id)
    }
}
