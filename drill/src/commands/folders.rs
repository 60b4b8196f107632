//! Selects the files to import from a folder.

use std::fs;
use std::path::{Path, PathBuf};

use lbsim_import::SourceFile;
use lbsim_import::proxy::Format;
use sim_core::UserError;

/// The files that make a folder a Helm chart or a Kustomization. Importing one gives the command
/// that renders the folder.
const PACKAGE_FILES: [&str; 4] = [
    "Chart.yaml",
    "kustomization.yaml",
    "kustomization.yml",
    "Kustomization",
];

/// Returns the files that `path` stands for, which is `path` itself unless it is a folder.
///
/// A folder stands for the files that `kubectl apply -f` would read from it. Like kubectl, this
/// skips subfolders.
pub fn expand(path: &Path) -> Result<Vec<PathBuf>, UserError> {
    if !path.is_dir() {
        return Ok(vec![path.to_owned()]);
    }
    let name = path.display();
    let entries = fs::read_dir(path)
        .map_err(|error| UserError::new(format!("cannot read {name}: {error}")).with_file(&name))?;
    let mut files: Vec<PathBuf> = entries.flatten().map(|entry| entry.path()).collect();
    files.retain(|file| file.is_file());
    files.sort();
    if files.iter().any(|file| is_package_file(file)) {
        files.retain(|file| is_package_file(file));
    } else {
        files.retain(|file| is_manifest(file));
    }
    if files.is_empty() {
        let help = "pass the configuration files and logs by name; subfolders are not searched";
        let error = UserError::new(format!("the folder {name} has no Kubernetes manifests"));
        return Err(error.with_file(name).with_help(help));
    }
    Ok(files)
}

fn is_package_file(file: &Path) -> bool {
    PACKAGE_FILES.iter().any(|name| file.ends_with(name))
}

/// A file that cannot be read counts as a manifest, so that the import reports it.
fn is_manifest(file: &Path) -> bool {
    let extension = file.extension().and_then(|extension| extension.to_str());
    matches!(extension, Some("yaml" | "yml" | "json"))
        && match lbsim_runner::files::read(file) {
            Ok(text) => Format::detect(&SourceFile::new("", &text)) == Some(Format::Kubernetes),
            // A file of that size is a log.
            Err(error) => error.kind() != std::io::ErrorKind::FileTooLarge,
        }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_folder_stands_for_the_files_that_its_tool_reads() {
        let folder = tempfile::tempdir().expect("a folder");
        let add = |names: &[&str], text: &str| {
            for name in names {
                fs::write(folder.path().join(name), text).expect("writable");
            }
            let files = expand(folder.path()).unwrap_or_default().into_iter();
            let names = files.filter_map(|file| Some(file.file_name()?.to_str()?.to_owned()));
            names.collect::<Vec<_>>().join(" ")
        };
        assert_eq!(add(&["ci.yaml", "ci.json"], "steps: []"), "");
        assert!(expand(folder.path()).is_err());
        let manifest = "apiVersion: v1\nkind: Service\n";
        assert_eq!(
            add(&["b.yml", "a.yaml", "README.md"], manifest),
            "a.yaml b.yml"
        );
        assert_eq!(add(&["Chart.yaml"], ""), "Chart.yaml");
    }
}
