//! `manifest.json`, which records what a directory holds: the build, the command, and what was simulated.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, BufRead, BufReader, ErrorKind};
use std::path::Path;

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use sim_core::UserError;

use super::stored_plan::StoredPlan;
use super::{FORMAT, migration};
use crate::plan::identity::Build;
use crate::sweep::Inputs;
use crate::util::disk::write_atomically;
use crate::util::error::{StoreError, io_error};
use crate::util::json;

/// The name of the file.
pub(super) const MANIFEST: &str = "manifest.json";
/// The value of `tool` in a manifest.
const TOOL: &str = "lbsim";
/// The line at which [`Manifest::write`] starts the last and by far largest field.
const PLAN_LINE: &str = "  \"plan\": {";

/// The content of `manifest.json`, without its [`StoredPlan`]. These fields keep their types in every format, so
/// that each release can protect the results of any other.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Manifest {
    tool: String,
    #[serde(default)]
    pub format: u32,
    #[serde(flatten)]
    pub build: Build,
    /// The files that lbsim has written beside the journals. Until all runs have finished, they
    /// belong to earlier results.
    #[serde(default)]
    pub files: Vec<String>,
    /// The number of runs of each scenario in the first stage, by its ID. Another sweep finds reusable runs here.
    #[serde(default)]
    pub ids: BTreeMap<String, u32>,
    /// The same for the later stages, which only finished results list.
    #[serde(default)]
    pub later_ids: BTreeMap<String, u32>,
    /// The names of the metrics of `--metric`.
    #[serde(default)]
    pub metrics: Vec<String>,
    /// Whether the command that wrote the manifest ran only a shard.
    #[serde(default)]
    pub is_shard: bool,
    /// Whether the report has the experiments of `--why`, which are saved nowhere else.
    #[serde(default)]
    pub has_experiments: bool,
    /// The [`Inputs`], as `format` stores them.
    #[serde(default)]
    inputs: Value,
    /// The totals of finished results, such as `runs`, which are for other programs.
    #[serde(flatten)]
    pub summary: Map<String, Value>,
}

impl Manifest {
    /// Creates the manifest of runs that have not finished.
    pub fn new(build: Build, inputs: &Inputs, metrics: Vec<String>, plan: &StoredPlan) -> Self {
        let [ids, later_ids] = plan.count_runs_by_id();
        Self {
            tool: TOOL.to_owned(),
            format: FORMAT,
            build,
            files: Vec::new(),
            ids,
            later_ids,
            metrics,
            is_shard: false,
            has_experiments: false,
            inputs: json::to_value(inputs),
            summary: Map::new(),
        }
    }

    /// Reads the manifest of `directory`, or returns `None` if there is no such file. Fails if the
    /// file is damaged or comes from another program.
    pub fn find(directory: &Path) -> Result<Option<Self>, StoreError> {
        let path = directory.join(MANIFEST);
        let text = match read_without_plan(&path) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
            text => text.map_err(io_error("read", &path))?,
        };

        let error = match serde_json::from_slice::<Self>(&text) {
            Ok(mut manifest) if manifest.tool == TOOL => {
                // A path could lead out of the results directory.
                let is_plain = |name: &String| Path::new(name).file_name() == Some(name.as_ref());
                manifest.files.retain(is_plain);
                for derived in ["version", "plan"] {
                    manifest.summary.remove(derived);
                }
                migration::name_commit(&mut manifest.build);
                return Ok(Some(manifest));
            }
            Err(error) if !error.is_data() => {
                UserError::new(format!("`{}` is damaged", path.display()))
                    .with_note(format!("it is not valid JSON at line {}", error.line()))
            }
            _ => UserError::new(format!("`{}` is not a manifest of lbsim", path.display())),
        };
        Err(StoreError::Refused(error.with_file(path.display())))
    }

    /// Like [`Self::find`], but also fails if there is no manifest.
    pub fn read(directory: &Path) -> Result<Self, StoreError> {
        Self::find(directory)?.ok_or_else(|| {
            let directory = directory.display();
            let problem =
                format!("`{directory}` contains no results of `lbsim run` or `lbsim sweep`");
            StoreError::Refused(UserError::new(problem).with_file(directory))
        })
    }

    /// Returns the files and options of the command. `directory` holds this manifest.
    pub fn inputs(&self, directory: &Path) -> Result<Inputs, StoreError> {
        if self.format > FORMAT {
            let cause = format!("they have the format {}, which is newer", self.format);
            return Err(self.refuse(directory, &cause));
        }
        self.parse_inputs()
            .map_err(|error| self.refuse_damage(directory, "inputs", &error))
    }

    fn parse_inputs(&self) -> serde_json::Result<Inputs> {
        Inputs::deserialize(migration::upgrade_inputs(self.inputs.clone(), self.format))
    }

    /// Reads the plan of a manifest in any format but 0. `directory` holds this manifest.
    pub fn read_plan(&self, directory: &Path) -> Result<StoredPlan, StoreError> {
        #[derive(Deserialize)]
        struct PlanField {
            plan: StoredPlan,
        }

        let path = directory.join(MANIFEST);
        let text = fs::read(&path).map_err(io_error("read", &path))?;
        match serde_json::from_slice(&text) {
            Ok(PlanField { plan }) => Ok(plan),
            Err(error) => Err(self.refuse_damage(directory, "plan", &error)),
        }
    }

    /// Replaces the manifest of `directory`.
    pub fn write(&self, directory: &Path, plan: &StoredPlan) -> Result<(), StoreError> {
        #[derive(Serialize)]
        struct Content<'a> {
            version: &'a str,
            #[serde(flatten)]
            manifest: &'a Manifest,
            plan: &'a StoredPlan,
        }

        let content = Content {
            version: self.build.version(),
            manifest: self,
            plan,
        };
        let mut text = serde_json::to_vec_pretty(&content).expect("all keys are strings");
        text.push(b'\n');
        write_atomically(&directory.join(MANIFEST), |file| file.write_all(&text))
    }

    /// Returns whether the manifest was written after all runs had finished.
    pub fn is_finished(&self) -> bool {
        self.summary.contains_key("runs")
    }

    /// Returns whether both manifests describe the same runs of the same command. Ignores the path of
    /// the input file, which can differ between the machines that run the shards.
    pub fn has_same_runs(&self, other: &Self) -> bool {
        let (Ok(mut inputs), Ok(other_inputs)) = (self.parse_inputs(), other.parse_inputs()) else {
            return false;
        };
        inputs.source.clone_from(&other_inputs.source);
        // The format 0 has no IDs.
        let have_same_ids = self.ids == other.ids || self.format != other.format;
        self.build.engine == other.build.engine && have_same_ids && inputs == other_inputs
    }

    /// Returns the error for results that this build cannot read because of `cause`.
    pub fn refuse(&self, directory: &Path, cause: &str) -> StoreError {
        let directory = directory.display();
        let mut error = UserError::new(format!("cannot read the results in `{directory}`"))
            .with_file(directory)
            .with_note(cause);
        if !self.build.is_current() {
            error = error
                .with_note(self.build.contrast_with_current())
                .with_help("open them with the build that wrote them, or use their CSV files");
        }
        StoreError::Refused(error)
    }

    fn refuse_damage(
        &self,
        directory: &Path,
        field: &str,
        error: &serde_json::Error,
    ) -> StoreError {
        self.refuse(
            directory,
            &format!("`{field}` in {MANIFEST} is invalid: {error}"),
        )
    }
}

/// Returns the JSON of a manifest without its plan, which only the reader of the results needs.
fn read_without_plan(path: &Path) -> io::Result<Vec<u8>> {
    // Opening a pipe would block.
    if !fs::metadata(path)?.is_file() {
        return Ok(Vec::new());
    }

    let mut text = Vec::new();
    let mut reader = BufReader::new(File::open(path)?);
    loop {
        let start = text.len();
        if reader.read_until(b'\n', &mut text)? == 0 {
            return Ok(text);
        }
        if text[start..].trim_ascii_end() == PLAN_LINE.as_bytes() {
            text.extend(b"}}");
            return Ok(text);
        }
    }
}

/// Returns whether `directory` contains a manifest of lbsim, even if the command that wrote it
/// has not finished.
pub fn has_manifest(directory: &Path) -> bool {
    Manifest::read(directory).is_ok()
}

/// Returns whether `path` is one of the files that a command wrote to a results directory.
pub fn is_result_file(path: &Path) -> bool {
    let (Some(directory), Some(name)) = (path.parent(), path.file_name()) else {
        return false;
    };
    Manifest::read(directory)
        .is_ok_and(|manifest| manifest.files.iter().any(|file| name == &**file))
}
