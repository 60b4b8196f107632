//! What Kubernetes and Prometheus know of a fleet: the commands that `lbsim import --queries` prints, run one by one.

use std::io::Cursor;
use std::process::Command;

use lbsim_import::proxy::{self, yaml};
use lbsim_import::{Files, Input, programs, script};
use serde_json::Value;
use sim_core::base::text::listed;

/// Longest wait for Prometheus [s].
const WAIT_S: &str = "60";

/// The objects of a namespace, and who knows their requests.
pub struct Cluster<'a> {
    prometheus: &'a str,
    namespace: String,
    objects: String,
    pub deployments: Vec<String>,
}

/// What a program prints.
fn output(program: &str, arguments: &[&str]) -> Result<String, String> {
    let output = Command::new(program).args(arguments).output();
    let output = output.map_err(|error| format!("cannot start {program}: {error}; install it"))?;
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).trim().to_owned();
    if output.status.success() {
        Ok(text(&output.stdout))
    } else {
        Err(text(&output.stderr))
    }
}

impl<'a> Cluster<'a> {
    /// Without a namespace it is that of kubectl's context.
    pub fn new(namespace: Option<&str>, prometheus: &'a str) -> Result<Self, String> {
        let script = script(programs()[0], "", "");
        let all = script
            .split("kubectl get ")
            .skip(1)
            .filter_map(|rest| rest.split(' ').next());
        let mut objects = Vec::new();
        for kinds in all {
            let namespace = namespace.into_iter().flat_map(|name| ["--namespace", name]);
            let arguments = ["get", kinds, "-o", "yaml"].into_iter().chain(namespace);
            match output("kubectl", &arguments.collect::<Vec<_>>()) {
                Ok(text) => objects.push(text),
                // Not every cluster has a mesh or a gateway.
                Err(error) if error.contains("doesn't have a resource type") => {}
                Err(error) => return Err(format!("kubectl get {kinds}: {error}")),
            }
        }
        let objects = objects.join("\n---\n");
        let fleets = proxy::read(&objects).and_then(Result::ok);
        let fleets =
            fleets.ok_or("kubectl finds no Deployment: name its namespace, --namespace shop")?;
        let namespace = yaml::read(&objects, |lists| {
            let first = lists.iter().find_map(|list| list.items("items").next());
            first
                .map_or("", |first| first.text_of("metadata.namespace"))
                .to_owned()
        })?;
        let deployments = fleets.into_iter().map(|fleet| fleet.name).collect();
        Ok(Self {
            prometheus,
            namespace,
            objects,
            deployments,
        })
    }

    /// The answer, and whether it has any series.
    fn ask(&self, query: &str) -> Result<(String, bool), String> {
        let url = format!("{}/api/v1/query", self.prometheus.trim_end_matches('/'));
        let query = format!("query={query}");
        let arguments = [
            "-sSGL",
            "--max-time",
            WAIT_S,
            "--data-urlencode",
            &query,
            "--url",
            &url,
        ];
        let wrong = |problem: &str| format!("--prometheus: {problem}");
        let text = output("curl", &arguments).map_err(|error| wrong(&error))?;
        let answer: Value = serde_json::from_str(&text).unwrap_or_default();
        match (
            answer["data"]["result"].as_array(),
            answer["error"].as_str(),
        ) {
            (Some(series), _) => Ok((text, !series.is_empty())),
            (_, Some(error)) => Err(wrong(error)),
            _ => Err(wrong(&format!(
                "the answer is none of Prometheus: `{:.60}`; write the address of its page, such as http://localhost:9090",
                text.lines().next().unwrap_or_default()
            ))),
        }
    }

    /// The files of a Deployment, by the first program that has counted its requests. The inner error: there is none.
    pub fn files(&self, name: &str) -> Result<Result<Files, String>, String> {
        if self.deployments.iter().all(|own| own != name) {
            let (namespace, all) = (&self.namespace, listed(&self.deployments));
            return Err(format!("--cluster {name}: namespace {namespace} has {all}"));
        }
        let input = |name: &str, text: String| Input {
            name: name.to_owned(),
            bytes: Box::new(Cursor::new(text)),
        };
        'programs: for program in programs() {
            let script = script(program, name, &self.namespace);
            let asked = script
                .lines()
                .filter_map(|line| line.strip_prefix("ask '")?.split_once("' > "));
            let mut files = Files::default();
            for (number, (query, file)) in asked.enumerate() {
                let (answer, has_series) = self.ask(query)?;
                if number == 0 && !has_series {
                    continue 'programs;
                }
                if let Err(problem) = files.add(input(file, answer)) {
                    return Ok(Err(problem));
                }
            }
            files.add(input("kubectl", self.objects.clone()))?;
            // Nobody has a file with these lines.
            files.texts.clear();
            return Ok(Ok(files));
        }
        Ok(Err(format!(
            "Prometheus has no requests of it from {}; `lbsim import --queries http` prints queries to adapt",
            programs().join(", ")
        )))
    }
}
