//! All configuration files of one import, and the upstreams that they define together.

use lbsim_redact::AllowList;
use lbsim_redact::host;
use sim_core::UserError;

use super::chain::Configuration;
use super::edit::{Edit, EditError};
use super::{Format, Upstream};
use crate::SourceFile;

/// Parsed configuration files. They describe one proxy, or two if one forwards to the other.
#[derive(Clone, Debug, Default)]
pub struct ConfigFiles {
    files: Vec<(Format, SourceFile)>,
    configurations: Vec<Configuration>,
    upstreams: Vec<Upstream>,
}

impl ConfigFiles {
    /// Parses files whose formats are known.
    ///
    /// # Errors
    ///
    /// Fails if a file is malformed, or if the files describe unrelated proxies.
    pub fn parse(files: Vec<(Format, SourceFile)>) -> Result<Self, UserError> {
        let mut configurations = Vec::new();
        for format in Format::ALL {
            let in_format = files.iter().filter(|(other, _)| other.family() == *format);
            let in_format: Vec<SourceFile> = in_format.map(|(_, file)| file.clone()).collect();
            if !in_format.is_empty() {
                configurations.extend((format.handler().parse)(&in_format)?);
            }
        }
        // The order of the files decides between two tiers that could be in either order.
        configurations.sort_by_key(|proxy| {
            let is_part = |file: &SourceFile| proxy.files.iter().any(|it| it.name() == file.name());
            files.iter().position(|(_, file)| is_part(file))
        });
        Ok(Self {
            files,
            upstreams: Configuration::join_tiers(&configurations)?,
            configurations,
        })
    }

    /// Parses one file. Returns `None` if it is not a proxy configuration.
    pub fn parse_one(name: &str, text: &str) -> Option<Result<Self, UserError>> {
        let file = SourceFile::new(name, text);
        Some(Self::parse(vec![(Format::detect(&file)?, file)]))
    }

    /// Iterates over the files, in the order in which they were given.
    pub fn files(&self) -> impl Iterator<Item = &SourceFile> {
        self.files.iter().map(|(_, file)| file)
    }

    /// Returns whether there are no files.
    pub const fn is_empty(&self) -> bool {
        self.files.is_empty()
    }

    /// Returns the upstreams. If there are two proxies, they are those of the second one.
    pub fn upstreams(&self) -> &[Upstream] {
        &self.upstreams
    }

    /// Returns the files of the proxy that defines `upstream`.
    pub fn files_of(&self, upstream: &Upstream) -> &[SourceFile] {
        let defines = |file: &SourceFile| file.name() == &*upstream.location.file;
        let mut all = self.configurations.iter().map(|proxy| &proxy.files[..]);
        all.find(|files| files.iter().any(defines))
            .unwrap_or_default()
    }

    /// Returns the format of the file that defines `upstream`.
    pub fn format_of(&self, upstream: &Upstream) -> Option<Format> {
        self.format_of_file(&upstream.location.file)
    }

    /// Returns the format of the file called `name`.
    pub(super) fn format_of_file(&self, name: &str) -> Option<Format> {
        let (format, _) = self.files.iter().find(|(_, file)| file.name() == name)?;
        Some(*format)
    }

    /// Returns the words that may be printed from these files: the keywords, the names of backends,
    /// servers, zones and other objects, and the host and port of each server.
    pub fn allow_list(&self) -> AllowList {
        let mut allowed = AllowList::default();
        for proxy in &self.configurations {
            for upstream in &proxy.upstreams {
                let servers = upstream.servers.iter();
                let hosts = servers.flat_map(|it| [host(&it.name), host(&it.address), &it.zone]);
                let names = hosts.chain([&*upstream.name]);
                names.for_each(|name| allowed.allow(name));
            }
            let format = proxy.upstreams.first().and_then(|it| self.format_of(it));
            for name in format.iter().flat_map(|it| it.names(&proxy.files)) {
                allowed.allow(&name);
            }
        }
        allowed
    }

    /// Returns a copy of the files in which `edit` is applied to `upstream`. Other upstreams behave
    /// as before, unless the place is shared by its nature.
    ///
    /// # Errors
    ///
    /// Fails if the files have no place for the edit, or if it is not safe there.
    pub fn edit(&self, upstream: &Upstream, edit: &Edit) -> Result<Self, EditError> {
        let format = self.format_of(upstream).ok_or(EditError::NoPlace)?;
        let changed = (format.handler().edit)(self.files_of(upstream), upstream, edit)?;
        self.with_files(&changed)
            .map_err(|_| EditError::Unsafe("the edited file would be malformed"))
    }

    /// Parses the files again, with each of `changed` in place of the file that has its name.
    pub(super) fn with_files(&self, changed: &[SourceFile]) -> Result<Self, UserError> {
        let mut files = self.files.clone();
        for (_, file) in &mut files {
            if let Some(new) = changed.iter().find(|new| new.name() == file.name()) {
                file.clone_from(new);
            }
        }
        Self::parse(files)
    }
}
