//! Reads the objects of a namespace with `kubectl get`.

use std::process::Output;

use lbsim_import::{KubernetesResources, kubernetes_resources};
use lbsim_redact::UserText;
use lbsim_render::error::CliError;

use super::client::{Client, Failure};

/// The only resource type without which there is nothing to drill.
const ESSENTIAL_KIND: &str = "deployments";
/// Lowercase parts of kubectl's messages about failures that may end by themselves.
const TEMPORARY_PHRASES: [&str; 12] = [
    "unable to connect",
    "refused",
    "connection reset",
    "timeout",
    "timed out",
    "deadline exceeded",
    "unexpected eof",
    "unable to handle the request",
    "serviceunavailable",
    "toomanyrequests",
    "too many requests",
    "internalerror",
];
/// Parts that override those. kubectl tries `localhost:8080` if it has no configuration.
const PERMANENT_PHRASES: [&str; 3] = ["x509", "getting credentials", "localhost:8080"];

/// The objects of a namespace.
#[derive(Default)]
pub struct Objects {
    /// The output of each successful call, in YAML.
    pub lists: Vec<String>,
    /// One message for each call whose objects are missing.
    pub warnings: Vec<String>,
}

/// The reason why a call of `kubectl get` returned no objects.
#[derive(Debug, PartialEq, Eq)]
enum GetError {
    /// The cluster does not define a resource type. Not every one has a service mesh, for example.
    UnknownKind,
    /// The user may not list a resource type.
    Forbidden {
        is_cluster_wide: bool,
    },
    TimedOut,
    Other(Failure),
}

/// Reads all resource types that the importer knows, by default from the current namespace.
///
/// # Errors
/// Fails if the Deployments cannot be read. Any other resource type only causes a warning.
pub fn read_objects(client: &Client, namespace: Option<&str>) -> Result<Objects, CliError> {
    let mut objects = Objects::default();
    for KubernetesResources { kinds, optional } in kubernetes_resources() {
        objects.read(client, namespace, kinds, *optional)?;
    }
    Ok(objects)
}

impl Objects {
    /// Adds the objects of the comma-separated resource types `kinds`.
    fn read(
        &mut self,
        client: &Client,
        namespace: Option<&str>,
        kinds: &str,
        is_optional: bool,
    ) -> Result<(), CliError> {
        let mut arguments = vec!["get", kinds, "-o", "yaml"];
        arguments.extend(namespace.into_iter().flat_map(|name| ["--namespace", name]));
        let output = client.run("kubectl", &arguments, "")?;
        let permanent = |reason: &str| Failure {
            reason: reason.into(),
            is_temporary: false,
        };
        let failure = match output.as_ref().map_or(Err(GetError::TimedOut), interpret) {
            Ok(list) => {
                self.lists.push(list);
                return Ok(());
            }
            Err(GetError::TimedOut) => client.timeout(),
            // One resource type is enough to make the call fail.
            Err(_) if kinds.contains(',') => {
                let mut single_kinds = kinds.split(',');
                return single_kinds
                    .try_for_each(|kind| self.read(client, namespace, kind, is_optional));
            }
            Err(GetError::UnknownKind) if kinds != ESSENTIAL_KIND => return Ok(()),
            Err(GetError::UnknownKind) => permanent("the cluster does not have this resource type"),
            // The import warns if it cannot tell a route's controller without these objects.
            Err(GetError::Forbidden { is_cluster_wide }) if is_cluster_wide && is_optional => {
                return Ok(());
            }
            Err(GetError::Forbidden { .. }) => permanent("access is forbidden"),
            Err(GetError::Other(failure)) => failure,
        };
        if kinds.split(',').any(|kind| kind == ESSENTIAL_KIND) {
            return Err(failure.to_error(&format!("`kubectl get {kinds}` failed")));
        }
        self.warnings.push(format!(
            "the cluster's {kinds} could not be read and are not simulated: {}",
            failure.reason
        ));
        Ok(())
    }
}

fn interpret(output: &Output) -> Result<String, GetError> {
    if output.status.success() {
        return Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned());
    }
    // Earlier lines are logs of kubectl and of its credential plugins.
    let errors = String::from_utf8_lossy(&output.stderr);
    Err(match errors.trim().lines().next_back() {
        Some(message) if output.status.code().is_some() => classify(message),
        _ => GetError::Other(Failure {
            reason: format!("kubectl ended with {}", output.status).into(),
            is_temporary: output.status.code().is_none(),
        }),
    })
}

/// Classifies an error message of kubectl, whose exit code is 1 for every error.
fn classify(message: &str) -> GetError {
    let lowercase = message.to_lowercase();
    let has_any = |phrases: &[&str]| phrases.iter().any(|phrase| lowercase.contains(phrase));
    if has_any(&["doesn't have a resource type"]) {
        GetError::UnknownKind
    } else if has_any(&["forbidden"]) {
        GetError::Forbidden {
            is_cluster_wide: has_any(&["at the cluster scope"]),
        }
    } else {
        GetError::Other(Failure {
            reason: UserText::from(message).program_message().to_string().into(),
            is_temporary: has_any(&TEMPORARY_PHRASES) && !has_any(&PERMANENT_PHRASES),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_outage_of_the_cluster_is_temporary() {
        for (message, is_temporary) in [
            (
                "The connection to the server 192.0.2.1:6443 was refused",
                true,
            ),
            (
                "Unable to connect to the server: dial tcp: i/o timeout",
                true,
            ),
            ("Error from server (ServiceUnavailable): try again", true),
            (
                "The connection to the server localhost:8080 was refused",
                false,
            ),
            (
                "Unable to connect to the server: x509: certificate has expired",
                false,
            ),
            (
                "error: You must be logged in to the server (Unauthorized)",
                false,
            ),
        ] {
            let reason = message.into();
            let failure = Failure {
                reason,
                is_temporary,
            };
            assert_eq!(classify(message), GetError::Other(failure));
        }
    }
}
