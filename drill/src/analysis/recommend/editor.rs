//! Edits the part of a configuration that belongs to one tier, and imports the result.

use lbsim_import::proxy::{
    Action, ConfigFiles, Edit, EditError, NginxStatements, Upstream, import_upstream,
};
use lbsim_import::settings::to_document;
use sim_core::config::Model;

use crate::analysis::change::Directive;
use crate::analysis::rules::Proxy;
use crate::analysis::scenario::Scenario;
use crate::analysis::scenario_builder::system_of;
use crate::analysis::user_config::UserConfig;

/// The configuration of one tier.
pub struct TierConfig {
    config: UserConfig,
    /// Whether the tier is the proxy in front of the selected upstream.
    is_front_of_upstream: bool,
    /// The scenario that the unedited files give.
    pub imported: Scenario,
}

impl TierConfig {
    fn new(config: UserConfig, is_front_of_upstream: bool) -> Option<Self> {
        let upstream = config.upstream_in(&config.files)?;
        let upstream = if is_front_of_upstream {
            upstream.front_tier()?
        } else {
            upstream
        };
        Some(Self {
            imported: import(upstream)?,
            config,
            is_front_of_upstream,
        })
    }

    /// Returns the part of the user's files that configures the tier `number` of `front`, if there
    /// is one.
    pub fn from_user(config: &UserConfig, front: &Model, number: usize) -> Option<Self> {
        let upstream = config.upstream_in(&config.files)?;
        let is_front_of_upstream = match (upstream.front_tier(), number) {
            (None, 0) | (Some(_), 1) => false,
            (Some(_), 0) => true,
            _ => return None,
        };
        let config = Self::new(config.clone(), is_front_of_upstream)?;
        // `--set policy=...` can select another proxy than the one in the files.
        let system = system_of(front.service(number))?;
        (config.upstream(config.files())?.system == system).then_some(config)
    }

    /// Wraps a configuration that has one upstream and is not the user's.
    pub fn from_minimal(files: &ConfigFiles) -> Option<Self> {
        Self::new(UserConfig::new(files, files.upstreams().first()?)?, false)
    }

    /// Returns whether the tier consists of the pods of an Ingress controller. They are not the
    /// user's application.
    pub fn is_ingress_controller(&self) -> bool {
        let upstream = self.upstream(self.files());
        self.is_front_of_upstream && upstream.is_some_and(|it| it.data_plane().is_some())
    }

    /// Returns the unedited files.
    pub const fn files(&self) -> &ConfigFiles {
        &self.config.files
    }

    /// Returns the upstream of this tier in `files`, which may be edited.
    pub fn upstream<'f>(&self, files: &'f ConfigFiles) -> Option<&'f Upstream> {
        let upstream = self.config.upstream_in(files)?;
        if self.is_front_of_upstream {
            upstream.front_tier()
        } else {
            Some(upstream)
        }
    }

    /// Applies `edits` to a copy of `files`. Also returns those that have changed it.
    pub fn edit<'e>(
        &self,
        files: &ConfigFiles,
        edits: &'e [Edit],
    ) -> Result<(ConfigFiles, Vec<&'e Edit>), EditError> {
        let (mut files, mut effective) = (files.clone(), Vec::new());
        for edit in edits {
            let upstream = self.upstream(&files).ok_or(EditError::NoPlace)?;
            let edited = files.edit(upstream, edit)?;
            if edited.files().ne(files.files()) {
                effective.push(edit);
            }
            files = edited;
        }
        Ok((files, effective))
    }

    /// Returns the scenario that an edited copy of the files gives.
    pub fn import(&self, files: &ConfigFiles) -> Option<Scenario> {
        import(self.upstream(files)?)
    }

    /// Returns the prefix that the NGINX directives of this tier have, such as `fastcgi_`.
    fn nginx_family(&self) -> Option<&'static str> {
        let upstream = self.upstream(self.files())?;
        Some(NginxStatements::find(self.files().files_of(upstream), upstream)?.family)
    }
}

/// Returns the line that `edit` writes or removes. For NGINX, a rule says `proxy_`, which becomes
/// `fastcgi_` if `config` has a location with `fastcgi_pass`.
pub fn to_directive(edit: &Edit, proxy: Proxy, config: Option<&TierConfig>) -> Directive {
    let (Action::Set(text) | Action::Remove(text)) = &edit.action;
    let mut text = text.clone();
    if let Some(suffix) = text.strip_prefix("proxy_")
        && let Some(family) = config.and_then(TierConfig::nginx_family)
    {
        text = format!("{family}{suffix}");
    }
    Directive {
        text,
        is_removed: matches!(edit.action, Action::Remove(_)),
        location: proxy.describe(edit.place).to_owned(),
    }
}

fn import(upstream: &Upstream) -> Option<Scenario> {
    let imported = import_upstream(std::slice::from_ref(upstream), None).ok()?;
    Scenario::from_document(&to_document(&imported.settings)).ok()
}
