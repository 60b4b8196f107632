//! The configuration formats, and the parser and the editor of each.

use sim_core::UserError;

use super::chain::Configuration;
use super::edit::{Edit, EditError};
use super::include::Include;
use super::{Upstream, caddy, envoy, haproxy, kubernetes, nginx, traefik};
use crate::SourceFile;

/// A kind of configuration file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Format {
    /// An HAProxy configuration.
    Haproxy,

    /// Kubernetes manifests.
    Kubernetes,

    /// A Caddyfile.
    Caddy,

    /// An NGINX configuration.
    Nginx,

    /// An Envoy bootstrap file, control plane response or config dump.
    Envoy,

    /// Traefik's dynamic or static configuration.
    Traefik,

    /// A Docker Compose file with Traefik labels.
    Compose,
}

/// The functions that read and edit one format.
pub(super) struct Handler {
    /// Returns whether a file looks like this format. It need not be valid.
    pub recognizes: fn(&SourceFile) -> bool,
    /// Parses all files of this format together, because one can refer to another. Returns one
    /// configuration for each proxy that they describe.
    pub parse: fn(&[SourceFile]) -> Result<Vec<Configuration>, UserError>,
    /// Edits an upstream in the files of its configuration.
    pub edit: Editor,
}

/// Applies an edit, and returns the files that it has changed.
type Editor = fn(&[SourceFile], &Upstream, &Edit) -> Result<Vec<SourceFile>, EditError>;

impl Format {
    /// The formats in the order in which they are tried. Compose and Kubernetes come early because
    /// their files can embed the configuration of a proxy.
    pub(crate) const ALL: &[Self] = &[
        Self::Compose,
        Self::Haproxy,
        Self::Kubernetes,
        Self::Caddy,
        Self::Nginx,
        Self::Envoy,
        Self::Traefik,
    ];

    /// Returns the format of `file`, or `None` if it is not a proxy configuration.
    pub fn detect(file: &SourceFile) -> Option<Self> {
        let mut formats = Self::ALL.iter().copied();
        formats.find(|format| (format.handler().recognizes)(file))
    }

    /// Returns the directives in `files`, which have this format, that include other files.
    pub(crate) fn includes(self, files: &[SourceFile]) -> Vec<Include> {
        match self {
            Self::Nginx => nginx::includes(files),
            Self::Caddy => caddy::includes(files),
            _ => Vec::new(),
        }
    }

    /// Returns the names that `files`, which have this format, give to other things than upstreams
    /// and servers, and that an edit can refer to.
    pub(super) fn names(self, files: &[SourceFile]) -> Vec<String> {
        match self.family() {
            Self::Kubernetes => kubernetes::names(files),
            Self::Traefik => traefik::names(files),
            _ => Vec::new(),
        }
    }

    /// Returns the format whose files are parsed together with those of this one.
    pub(super) const fn family(self) -> Self {
        match self {
            Self::Compose => Self::Traefik,
            _ => self,
        }
    }

    /// Returns the conventional name of a file in this format.
    pub const fn default_file_name(self) -> &'static str {
        match self {
            Self::Haproxy => "haproxy.cfg",
            Self::Kubernetes => "app.yaml",
            Self::Caddy => "Caddyfile",
            Self::Nginx => "nginx.conf",
            Self::Envoy => "envoy.yaml",
            Self::Traefik => "dynamic.yaml",
            Self::Compose => "compose.yaml",
        }
    }

    pub(super) const fn handler(self) -> Handler {
        match self {
            Self::Haproxy => haproxy::HANDLER,
            Self::Kubernetes => kubernetes::HANDLER,
            Self::Caddy => caddy::HANDLER,
            Self::Nginx => nginx::HANDLER,
            Self::Envoy => envoy::HANDLER,
            Self::Traefik => traefik::HANDLER,
            Self::Compose => traefik::COMPOSE_HANDLER,
        }
    }
}
