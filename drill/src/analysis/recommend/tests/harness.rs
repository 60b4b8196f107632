//! Imports a sample configuration and applies the rules to it.

use std::fs;
use std::io::Cursor;
use std::path::Path;

use lbsim_import::{Import, ImportOptions, Input, Inputs};
use lbsim_runner::execute::Executor;
use lbsim_runner::results::Results;
use lbsim_runner::study::{Document, Study};

use crate::analysis::change::{Change, EditedFiles};
use crate::analysis::recommend::{Advice, applicable_rules};
use crate::analysis::rules::RuleId;
use crate::analysis::target::{DrillTarget, Simulate};
use crate::analysis::user_config::UserConfig;

const DIRECTORY: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/src/analysis/recommend");
/// The options of a sample that states none.
const DEFAULT_ARGUMENTS: &str = "--rate 100/s --utilization 40%";
/// The options with which `health-check` can be patched.
pub const CHECK_ARGUMENTS: &str =
    "--set drill.health_check_path=/up --set drill.health_check_host=shop.example";

/// A configuration file, and the options of `lbsim-drill` for it.
#[derive(Clone)]
pub struct Sample {
    pub name: String,
    pub text: String,
    pub arguments: String,
}

impl Sample {
    /// Reads a file below this module's directory. A line `# args: ...` has its options.
    pub fn read(path: &str) -> Self {
        let text = fs::read_to_string(Path::new(DIRECTORY).join(path)).expect(path);
        let stated = text.lines().find_map(|line| line.strip_prefix("# args: "));
        Self {
            name: path.rsplit('/').next().unwrap_or(path).to_owned(),
            arguments: stated.unwrap_or(DEFAULT_ARGUMENTS).to_owned(),
            text,
        }
    }

    /// Reads all files in `folders`.
    pub fn all(folders: &[&str]) -> Vec<Self> {
        let mut paths = Vec::new();
        for folder in folders {
            for entry in fs::read_dir(Path::new(DIRECTORY).join(folder)).expect(folder) {
                let name = entry.expect("a file").file_name();
                paths.push(format!("{folder}/{}", name.display()));
            }
        }
        paths.sort();
        paths.iter().map(|path| Self::read(path)).collect()
    }

    /// Returns every `step`th sample of both folders, or all of them in the complete check.
    pub fn some(step: usize) -> impl Iterator<Item = Self> {
        let is_complete = std::env::var_os("LBSIM_COMPLETE").is_some();
        let all = Self::all(&["cases", "fleets"]).into_iter();
        all.step_by(if is_complete { 1 } else { step })
    }

    /// Returns the sample with `new` in place of every `old`.
    pub fn replace(mut self, old: &str, new: &str) -> Self {
        assert!(self.text.contains(old), "{} lacks `{old}`", self.name);
        self.text = self.text.replace(old, new);
        self
    }

    /// Returns the sample with more options. They override the earlier ones.
    pub fn with_arguments(mut self, arguments: &str) -> Self {
        self.arguments = format!("{} {arguments}", self.arguments);
        self
    }

    fn options(&self) -> impl Iterator<Item = (&str, &str)> {
        let mut words = self.arguments.split_whitespace();
        std::iter::from_fn(move || words.next().zip(words.next()))
    }

    pub fn import(&self) -> Import {
        let mut options = ImportOptions::default();
        for (option, value) in self.options() {
            match option {
                "--rate" => options.rate = Some(value.parse().expect(value)),
                "--utilization" => {
                    let percent = value.trim_end_matches('%').parse::<f64>();
                    options.utilization = percent.ok().map(|percent| percent / 100.0);
                }
                "--backend" => options.backend = Some(value.to_owned()),
                _ => {}
            }
        }
        let (name, bytes) = (self.name.clone(), Box::new(Cursor::new(self.text.clone())));
        let mut inputs = Inputs::default();
        inputs.add(Input { name, bytes }).expect(&self.text);
        inputs.import(&options, None).expect(&self.text)
    }

    /// Passes the fleet of `import` to `work`, with the `--set` and `--with` options of this sample.
    pub fn with_target<T>(
        &self,
        import: &Import,
        work: impl FnOnce(&mut DrillTarget<'_>) -> T,
    ) -> T {
        let toml = import.scenario.to_toml();
        let values = |name| self.options().filter(move |it| it.0 == name).map(|it| it.1);
        let assignments = values("--set").filter_map(|it| it.split_once('='));
        let overrides: Vec<_> = assignments
            .map(|(key, value)| (key.into(), value.into()))
            .collect();
        let document = Document::parse(&toml, &overrides).expect(&toml);
        let simulate: &Simulate<'_> = &|scenarios| {
            let mut all = Results::default();
            for (_, scenario) in scenarios {
                let results = lbsim_runner::simulate::simulate(scenario, &Executor::new(Some(1)));
                all.points
                    .extend(results.expect("no files").expect("results").points);
            }
            Ok(all)
        };
        let mut target = DrillTarget::new(document, &Study::from_document, simulate).expect(&toml);
        target.config = UserConfig::new(&import.config, import.upstream().expect("an upstream"));
        target.with = values("--with").filter_map(RuleId::parse).collect();
        work(&mut target)
    }

    pub fn advice(&self) -> Advice {
        let advice = self.with_target(&self.import(), |target| applicable_rules(target));
        advice.expect(&self.text)
    }

    /// Returns the patch with the fixes, with each decision, and with all decisions together.
    pub fn patches(&self, target: &mut DrillTarget<'_>) -> Vec<Change> {
        let findings = applicable_rules(target).expect(&self.name).findings;
        let decisions = findings
            .iter()
            .filter(|it| !it.is_selected && it.obstacle.is_none());
        let decisions: Vec<RuleId> = decisions.map(|finding| finding.rule).collect();
        let mut selections = vec![Vec::new()];
        selections.extend(decisions.iter().map(|rule| vec![*rule]));
        selections.extend((decisions.len() > 1).then_some(decisions));
        let to_patch = |selection| {
            target.with = selection;
            applicable_rules(target).expect(&self.name).patch
        };
        selections.into_iter().filter_map(to_patch).collect()
    }
}

/// Returns the lines that only the edited files of `change` have, or else its directives.
pub fn added_lines(change: &Change) -> Vec<String> {
    if change.files.is_none() {
        return change.directives().map(|it| it.text.clone()).collect();
    }
    let files = change.files.iter().flat_map(EditedFiles::changed);
    let lines = files.flat_map(|(original, edited)| {
        let [old, mut new] = [original, edited].map(|file| file.user_text().lines());
        for line in old {
            if let Some(position) = new.iter().position(|it| *it == line) {
                new.remove(position);
            }
        }
        new
    });
    lines
        .map(|line| line.expose_secrets().trim_end().to_owned())
        .collect()
}

/// Returns the text of the files with `change`.
pub fn edited_text(change: &Change) -> String {
    let files = change.files.iter().flat_map(|it| it.edited.files());
    files.map(|it| it.user_text().expose_secrets()).collect()
}
