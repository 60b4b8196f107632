//! A change to the configuration of the load balancers: what the user writes, and the scenario
//! settings that follow from it.

use super::scenario::FailureTest;
use lbsim_import::SourceFile;
use lbsim_import::proxy::ConfigFiles;
use lbsim_redact::AllowList;
use lbsim_runner::study::Assignment;
use serde::Serialize;
use sim_core::settings::Value;

/// A change to the configuration. The current configuration is the change without parts.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Change {
    /// The name of the simulated policy.
    pub name: String,
    /// The settings that change. Each is the edit of one rule.
    pub parts: Vec<ChangePart>,
    /// The user's configuration files with the change. `None` if it edits none of them.
    #[serde(skip)]
    pub files: Option<EditedFiles>,
    /// The whole `[policy.NAME]` table of the front tier, if it changes.
    #[serde(skip)]
    pub(super) policy: Option<Value>,
    /// The other scenario keys that change.
    #[serde(skip)]
    pub(super) overrides: Vec<Assignment>,
    /// The tests that the configuration defines itself and that change with it, such as its
    /// rollout.
    #[serde(skip)]
    pub(super) tests: Vec<FailureTest>,
}

/// The user's configuration files before and after a [`Change`].
#[derive(Clone, Debug)]
pub struct EditedFiles {
    /// The files as they are.
    pub original: Vec<SourceFile>,
    /// The same files, in the same order, with the change.
    pub edited: ConfigFiles,
}

impl EditedFiles {
    /// Iterates over the files that differ, each before and after the change.
    pub fn changed(&self) -> impl Iterator<Item = (&SourceFile, &SourceFile)> {
        let pairs = self.original.iter().zip(self.edited.files());
        pairs.filter(|(original, edited)| original != edited)
    }
}

/// One setting of a [`Change`]. Its directives only work together.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct ChangePart {
    /// What the setting is for, in one or two sentences.
    pub reason: String,
    /// The lines to write or to remove.
    pub directives: Vec<Directive>,
    /// In a multi-tier scenario, the name of the tier whose configuration changes.
    pub tier: Option<String>,
    /// The first version that has the directives, if not every version in use does.
    pub min_version: Option<MinVersion>,
    /// Whether [`Change::files`] includes this part. Otherwise the user makes it by hand.
    pub is_in_files: bool,
}

/// One line to write into a configuration, or to remove from it.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Directive {
    /// The line in the syntax of the proxy, or the name of the directive to remove.
    pub text: String,
    /// Whether the directive is removed.
    pub is_removed: bool,
    /// Where the line belongs, in words, such as ``in the `backend` section``.
    pub location: String,
}

/// The oldest version of a program that supports a directive.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct MinVersion {
    /// The name of the program, such as `HAProxy`.
    pub title: &'static str,
    /// A dotted version number.
    pub version: String,
}

impl Change {
    /// Iterates over the directives of all parts.
    pub fn directives(&self) -> impl Iterator<Item = &Directive> {
        self.parts.iter().flat_map(|part| &part.directives)
    }

    /// Returns the words that may be printed from the edited files. They include all words of the
    /// directives, so that the change itself is never hidden.
    pub fn allow_list(&self) -> AllowList {
        let files = self.files.as_ref();
        let mut allowed = files.map(|it| it.edited.allow_list()).unwrap_or_default();
        self.directives().for_each(|it| allowed.allow(&it.text));
        allowed
    }

    /// Returns `test` as it runs with this change.
    pub(super) fn version_of<'t>(&'t self, test: &'t FailureTest) -> &'t FailureTest {
        let changed = self.tests.iter().find(|changed| changed.id == test.id);
        changed.unwrap_or(test)
    }
}
