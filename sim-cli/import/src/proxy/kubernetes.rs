//! Kubernetes: the pods of a Deployment, StatefulSet or Rollout, and every object that concerns them.

use std::collections::BTreeMap;

use super::yaml::{self, Node};
use super::{Directive, Fleet, NotHttp, Server, ingress, rest};
use crate::usable_name;

/// What files say of a mesh, which then balances in place of a Service.
const MESHES: [(&str, &str); 3] = [
    ("istio.io/", "istio"),
    ("istio-injection", "istio"),
    ("linkerd.io/inject", "linkerd"),
];
/// How long a new pod takes until its first probe [s]. No file says it.
const START_S: u32 = 10;
/// The same from the decision of an autoscaler on, as `servers.N.autoscale.start` has it [s].
const SCALE_S: u32 = 30;
/// How long a pod has to stop, if it does not say it [s].
const GRACE_S: u32 = 30;
/// Longest wait for a first probe that is believed [s].
const DELAY_S_MAX: u32 = 3_600;
const LIVENESS: &str = "pod.containers.liveness_probe";
/// Longest rollout that is simulated [s].
const ROLLOUT_S_MAX: u32 = 120;

/// An object, and all that it says.
type Object<'n> = (Node<'n>, Vec<Directive>);

pub fn fleets(text: &str) -> Option<Result<Vec<Fleet>, String>> {
    let mesh = MESHES.iter().find(|(mark, _)| text.contains(mark));
    let system = mesh.map_or("kubernetes", |(_, system)| system);
    text.contains("apiVersion").then(|| {
        let fleets = yaml::read(text, |documents| of_manifests(documents, system))?;
        let help =
            "there is no Deployment in it: get it too, from its namespace: kubectl get -n shop";
        if fleets.is_empty() {
            Err(help.to_owned())
        } else {
            Ok(fleets)
        }
    })
}

fn of_manifests(documents: &[Node<'_>], system: &'static str) -> Vec<Fleet> {
    // `kubectl get` puts all objects into a List.
    let objects = documents
        .iter()
        .flat_map(|document| document.with(&["spec", "endpoints", "data"]));
    let (workloads, others): (Vec<Node<'_>>, Vec<Node<'_>>) =
        objects.partition(|node| node.get("spec.template").is_some());
    let objects: Vec<Object<'_>> = others.iter().map(|node| (*node, told(*node))).collect();
    // Those with an owner are parts of another one.
    let is_whole = |node: &&Node<'_>| {
        node.get("spec.template.spec.containers").is_some()
            && node.get("metadata.owner_references").is_none()
            && !node.text_of("kind").ends_with("Job")
    };
    let whole = workloads.iter().filter(is_whole);
    let mut fleets: Vec<Fleet> = whole.map(|node| fleet(*node, &objects, system)).collect();
    // A wrong name, or a file that is missing.
    let lost = objects.iter().filter(|object| {
        let is_meant = object.0.get("spec.scale_target_ref").is_some()
            || object.0.text_of("kind") == "Ingress";
        is_meant
            && !workloads
                .iter()
                .any(|workload| concerns(object, *workload, &names(*workload, &objects)))
    });
    for (node, _) in lost {
        let text = format!("{}:{}", node.text_of("kind"), node.text_of("metadata.name"));
        for fleet in &mut fleets {
            fleet.beside.push(Directive {
                line: node.line(),
                text: text.clone(),
            });
        }
    }
    ingress::put_controller_in_front(&mut fleets);
    for route in others
        .iter()
        .flat_map(|node| node.with(&["route", "backend_refs"]))
    {
        divide(route, &mut fleets, &workloads, &objects);
    }
    fleets
}

/// What people have written of an object, but for the pods in it.
pub(super) fn told(object: Node<'_>) -> Vec<Directive> {
    let notes = object
        .entries("metadata.annotations")
        .chain(object.entries("spec.template.metadata.annotations"));
    let notes = notes.flat_map(|(key, value)| value.told(&format!("{key:.100}")));
    let kind = if object.get("spec.template").is_some() {
        "workload"
    } else {
        object.text_of("kind")
    };
    // So an object that lbsim does not know is named once.
    let tables = object.get("spec").into_iter().flat_map(|spec| {
        [(object, ""), (spec, ".spec")].map(|(node, key)| Directive {
            line: node.line(),
            text: format!("{kind:.100}{key} "),
        })
    });
    let notes = notes.chain(tables);
    let spec = object.entries("spec").filter(|(key, _)| *key != "template");
    notes
        .chain(spec.flat_map(|(key, value)| value.told(&format!("{kind:.100}.spec.{key:.100}"))))
        .collect()
}

/// The numbers that some directives say.
fn numbers(directives: &[Directive], words: &str) -> impl Iterator<Item = u32> {
    directives
        .iter()
        .filter_map(move |one| rest(&one.text, words)?.parse().ok())
}

/// Whether the pods of a workload have these labels.
fn has(workload: Node<'_>, labels: Option<Node<'_>>) -> bool {
    let mut labels = labels
        .into_iter()
        .flat_map(|labels| labels.entries(""))
        .peekable();
    let is_there = |(key, value): (&str, Node<'_>)| {
        let mut own = workload.entries("spec.template.metadata.labels");
        own.any(|(own, label)| own == key && label.text() == value.text())
    };
    labels.peek().is_some() && labels.all(is_there)
}

fn selects(object: Node<'_>, workload: Node<'_>) -> bool {
    has(
        workload,
        object
            .get("spec.selector.match_labels")
            .or(object.get("spec.selector")),
    )
}

/// What other objects call a workload: its name, and those of its Services.
fn names<'n>(workload: Node<'n>, others: &[Object<'n>]) -> Vec<&'n str> {
    let services = others
        .iter()
        .map(|(node, _)| *node)
        .filter(|node| selects(*node, workload));
    services
        .chain([workload])
        .map(|node| node.text_of("metadata.name"))
        .collect()
}

/// Makes one fleet of the workloads among which a route divides requests, such as a version and its canary: each is a zone.
fn divide(route: Node<'_>, fleets: &mut Vec<Fleet>, workloads: &[Node<'_>], others: &[Object<'_>]) {
    let part = |to: Node<'_>| {
        let host = to
            .get("destination.host")
            .or(to.get("name"))?
            .text()
            .split('.')
            .next()?;
        let version = to.text_of("destination.subset");
        let is_meant = |workload: &&Node<'_>| {
            let mut labels = workload.entries("spec.template.metadata.labels");
            names(**workload, others).contains(&host)
                && (version.is_empty() || labels.any(|(_, label)| label.text() == version))
        };
        let workload = workloads.iter().find(is_meant)?;
        let number = fleets
            .iter()
            .position(|fleet| fleet.line == workload.line())?;
        let weight = to
            .text_of("weight")
            .parse()
            .ok()
            .filter(|weight: &u32| *weight > 0)?;
        let count = workload.text_of("spec.replicas").parse().unwrap_or(1);
        let zone = fleets[number].name.replace('.', "-");
        Some((
            number,
            (
                weight,
                Server {
                    zone,
                    count,
                    ..Server::default()
                },
            ),
        ))
    };
    let to = route.items("route").chain(route.items("backend_refs"));
    let parts: BTreeMap<usize, (u32, Server)> = to.filter_map(part).collect();
    if parts.len() < 2 {
        return;
    }
    let mut fleet = parts
        .keys()
        .rev()
        .map(|number| fleets.remove(*number))
        .last()
        .expect("two");
    fleet.name = parts
        .values()
        .map(|(_, one)| &*one.zone)
        .collect::<Vec<_>>()
        .join("+");
    let weights = parts
        .values()
        .map(|(weight, one)| format!("{} = {weight}", one.zone));
    let text = format!("weight {{ {} }}", weights.collect::<Vec<_>>().join(", "));
    fleet
        .directives
        .retain(|one| !one.text.contains(".weight "));
    fleet.directives.push(Directive {
        line: route.line(),
        text,
    });
    fleet.servers = parts.into_values().map(|(_, server)| server).collect();
    fleets.insert(0, fleet);
}

/// Whether an object is about a workload with these names. Without a namespace it is in any.
fn concerns((object, told): &Object<'_>, workload: Node<'_>, names: &[&str]) -> bool {
    let [own, other] = [*object, workload].map(|node| node.text_of("metadata.namespace"));
    let labels = object.entries("metadata.labels");
    let service = labels
        .filter(|(key, _)| key.ends_with("/service-name"))
        .map(|(_, name)| name.text());
    let spec = told.iter().filter(|one| one.text.contains(".spec."));
    // `web.shop.svc.cluster.local`
    let mut hosts = spec
        .filter_map(|one| one.text.rsplit(' ').next()?.split('.').next())
        .chain(service);
    let is_meant = match object.get("spec.scale_target_ref.name") {
        Some(target) => target.text() == workload.text_of("metadata.name"),
        None if object.get("spec.selector").is_some() => selects(*object, workload),
        None => hosts.any(|host| !host.is_empty() && names.contains(&host)),
    };
    is_meant && (own == other || own.is_empty() || other.is_empty())
}

/// What holds for a pod, and for the container that gets the requests: the first one that says when it is ready, or has a port. And
/// what the others say.
fn of_pod(workload: Node<'_>) -> (Option<Node<'_>>, [Vec<Directive>; 2]) {
    let containers = || workload.items("spec.template.spec.containers");
    let with = |key| containers().find(|one| one.get(key).is_some());
    let main = with("readiness_probe.http_get")
        .or_else(|| with("ports"))
        .or_else(|| containers().next());
    let pod = workload
        .entries("spec.template.spec")
        .filter(|(key, _)| *key != "containers");
    let pod = pod.flat_map(|(key, value)| value.told(&format!("pod.{key:.100}")));
    let own = pod.chain(
        main.into_iter()
            .flat_map(|main| main.told("pod.containers")),
    );
    let others = containers().filter(|one| main.is_some_and(|main| !main.is(*one)));
    let text = |one: Node<'_>| format!("container:{}", one.text_of("name"));
    (
        main,
        [
            own.collect(),
            others
                .map(|one| Directive {
                    line: one.line(),
                    text: text(one),
                })
                .collect(),
        ],
    )
}

fn fleet(workload: Node<'_>, others: &[Object<'_>], system: &'static str) -> Fleet {
    let names = names(workload, others);
    let objects = || {
        others
            .iter()
            .filter(|object| concerns(object, workload, &names))
    };
    let (main, [pod, beside]) = of_pod(workload);
    let of_objects = objects().flat_map(|(_, told)| told.clone());
    let mut directives: Vec<Directive> = of_objects.chain(told(workload)).chain(pod).collect();
    // An autoscaler corrects what the file says.
    let limit =
        |key: &str| numbers(&directives, &format!("HorizontalPodAutoscaler.spec.{key}")).next();
    let most = limit("max_replicas").unwrap_or(u32::MAX).max(1);
    let least = limit("min_replicas").unwrap_or(1).clamp(1, most);
    let stated: u32 = workload.text_of("spec.replicas").parse().unwrap_or(1);
    let count = stated.clamp(
        if limit("max_replicas").is_some() {
            least
        } else {
            0
        },
        most,
    );
    let mut zones = BTreeMap::<&str, u32>::new();
    let slices = objects().filter(|(node, _)| node.text_of("address_type") != "IPv6");
    let mut machines = BTreeMap::<&str, u32>::new();
    for endpoint in slices.flat_map(|(node, _)| node.items("endpoints")) {
        *machines.entry(endpoint.text_of("node_name")).or_default() += 1;
        *zones.entry(endpoint.text_of("zone")).or_default() += 1;
    }
    if zones.is_empty() || zones.contains_key("") {
        zones = BTreeMap::from([("", count)]);
    } else {
        directives.retain(|one| !one.text.starts_with("pod.topology"));
    }
    let delays = ["readiness", "startup"]
        .map(|probe| format!("pod.containers.{probe}_probe.initial_delay_seconds"));
    let delay_s = delays
        .iter()
        .flat_map(|delay| numbers(&directives, delay))
        .max()
        .unwrap_or(0)
        .min(DELAY_S_MAX);
    machines.remove("");
    let on_node = machines.into_values().max();
    directives.extend(rollout(
        workload,
        [zones.values().sum(), delay_s],
        on_node,
        &directives,
    ));
    read_hooks(&mut directives, workload.line());
    for (node, _) in objects().filter(|(node, _)| node.text_of("kind") == "HorizontalPodAutoscaler")
    {
        read_autoscaler(*node, main, delay_s, &mut directives);
    }
    let probe = directives
        .iter()
        .find(|one| rest(&one.text, LIVENESS).is_some());
    if let Some(line) = probe.filter(|_| delay_s > 0).map(|probe| probe.line) {
        directives.push(Directive {
            line,
            text: format!("a restart takes {}s", START_S + delay_s),
        });
    }
    let server = |(zone, count): (&str, u32)| Server {
        zone: zone.to_owned(),
        count,
        ..Server::default()
    };
    let servers = zones.into_iter().map(server).collect();
    let [kind, name] = ["kind", "metadata.name"].map(|key| workload.text_of(key).to_owned());
    let line = workload.line();
    let is_http = speaks_http(
        workload,
        &objects().map(|(node, _)| *node).collect::<Vec<_>>(),
    );
    let not_http = (!is_http).then_some(NotHttp::NoEvidence);
    let mut fleet = Fleet {
        system,
        kind,
        name,
        line,
        directives,
        beside,
        servers,
        not_http,
        front: None,
    };
    if system == "kubernetes" {
        let all: Vec<Node<'_>> = others.iter().map(|(node, _)| *node).collect();
        objects().any(|(node, _)| fleet.put_behind_ingress(*node, &all));
    }
    fleet
}

/// Whether a port of a container or a Service declares HTTP: by `appProtocol`, or by a name such
/// as `http-web`. Source: istio.io, "Protocol Selection".
fn is_http_port(port: Node<'_>) -> bool {
    let declared = port
        .get("app_protocol")
        .or(port.get("name"))
        .map_or("", Node::text);
    matches!(declared.split('-').next(), Some("http" | "http2" | "https"))
}

/// Whether the pods of `workload` are known to serve HTTP. `objects` are those that refer to them.
///
/// Only the first container and the first port count: later ones are often a metrics exporter.
fn speaks_http(workload: Node<'_>, objects: &[Node<'_>]) -> bool {
    let uses_other_protocol = |object: &Node<'_>| {
        let mut annotations = object.entries("metadata.annotations");
        annotations.any(|(key, value)| {
            key.ends_with("/backend-protocol") && !value.text().starts_with("HTTP")
        })
    };
    let routes_http = |object: &Node<'_>| match object.text_of("kind") {
        "Ingress" | "HTTPRoute" => true,
        "VirtualService" => object.get("spec.http").is_some(),
        "Service" => object.items("spec.ports").next().is_some_and(is_http_port),
        _ => false,
    };
    let serves_http = |container: Node<'_>| {
        container.get("readiness_probe.http_get").is_some()
            || container.items("ports").next().is_some_and(is_http_port)
    };
    let first_container = workload.items("spec.template.spec.containers").next();
    !objects.iter().any(uses_other_protocol)
        && (objects.iter().any(routes_http) || first_container.is_some_and(serves_http))
}

/// What probes and hooks mean: a pod serves on as long as its `preStop` hook sleeps, and only probes over HTTP wait like requests.
fn read_hooks(directives: &mut Vec<Directive>, line: usize) {
    let is_hook = |one: &Directive| rest(&one.text, "pod.containers.lifecycle.pre_stop").is_some();
    let hook: Vec<&Directive> = directives.iter().filter(|one| is_hook(one)).collect();
    let slept_s = slept_s(&hook);
    let most_s = numbers(directives, "pod.termination_grace_period_seconds").next();
    let serves_s = slept_s.map(|slept_s: u32| slept_s.min(most_s.unwrap_or(GRACE_S)));
    if serves_s.is_some() || hook.is_empty() {
        let line = hook.first().map_or(line, |one| one.line);
        directives.retain(|one| !is_hook(one));
        let text = format!("preStop {}s", serves_s.unwrap_or(0));
        directives.push(Directive { line, text });
    }
    let is_probe = |one: &Directive| rest(&one.text, LIVENESS).is_some();
    let asks = |one: &Directive| {
        ["http", "grpc", "curl", "wget"]
            .iter()
            .any(|way| one.text.contains(way))
    };
    let is_port = |one: &&Directive| rest(&one.text, &format!("{LIVENESS}.tcp_socket")).is_some();
    let probe: Vec<&Directive> = directives.iter().filter(|one| is_probe(one)).collect();
    if let Some(line) = probe.first().map(|one| one.line)
        && (probe.iter().any(is_port) || !probe.into_iter().any(asks))
    {
        directives.retain(|one| !is_probe(one));
        directives.push(Directive {
            line,
            text: "livenessProbe without a request".to_owned(),
        });
    }
}

/// How long a hook sleeps before it tells the program to stop, or waits for something; `None`: not at all, or nobody knows.
fn slept_s(hook: &[&Directive]) -> Option<u32> {
    const ENDS: [&str; 8] = [
        "kill", "pkill", "killall", "quit", "stop", "while", "until", "for",
    ];
    let words = hook
        .iter()
        .filter_map(|one| one.text.split_once(' '))
        .flat_map(|(key, value)| {
            let action = key.ends_with("sleep.seconds").then_some("sleep");
            action
                .into_iter()
                .chain(value.split([' ', '\n', ';', '&', '"', '\'']))
        });
    let words = words
        .filter(|word| !word.is_empty())
        .filter_map(|word| word.rsplit('/').next());
    let words: Vec<&str> = words.take_while(|word| !ENDS.contains(word)).collect();
    let seconds = |time: &str| {
        let (number, unit_s) = time
            .strip_suffix('m')
            .map_or((time, 1.0), |number| (number, 60.0));
        Some(unit_s * number.trim_end_matches('s').parse::<f64>().ok()?)
    };
    let sleeps = words
        .windows(2)
        .filter(|pair| pair[0] == "sleep")
        .map(|pair| seconds(pair[1]));
    Some(sleeps.reduce(|sum, more| Some(sum? + more?))??.round() as u32)
}

/// Of an HPA: what only several keys say together. Its target is a share of the CPU that a container requests, and slots are all
/// that it may use.
fn read_autoscaler(
    hpa: Node<'_>,
    container: Option<Node<'_>>,
    delay_s: u32,
    directives: &mut Vec<Directive>,
) {
    let mut say = |node: Node<'_>, text: String| {
        directives.push(Directive {
            line: node.line(),
            text,
        });
    };
    let cores = |key: &str| {
        let text = container?.text_of(key);
        let (number, parts) = text
            .strip_suffix('m')
            .map_or((text, 1.0), |number| (number, 1e3));
        number
            .parse()
            .ok()
            .map(|number: f64| number / parts)
            .filter(|cores| *cores > 0.0)
    };
    let limit = cores("resources.limits.cpu");
    let requested = limit.map(|limit| cores("resources.requests.cpu").unwrap_or(limit) / limit);
    let mut targets: Vec<Node<'_>> = hpa
        .get("spec.target_cpu_utilization_percentage")
        .into_iter()
        .collect();
    for metric in hpa.items("spec.metrics") {
        let resource = metric.get("resource").or(metric.get("container_resource"));
        let cpu = resource.filter(|resource| resource.text_of("name") == "cpu");
        match cpu.and_then(|cpu| {
            cpu.get("target.average_utilization")
                .or(cpu.get("target_average_utilization"))
        }) {
            Some(target) => targets.push(target),
            None => say(
                metric,
                "a metric other than the utilization of CPU".to_owned(),
            ),
        }
    }
    for target in targets {
        let Ok(percent) = target.text().parse::<f64>() else {
            continue;
        };
        let share = (percent * requested.unwrap_or(1.0))
            .round()
            .clamp(1.0, 100.0);
        let of = if requested.is_some() {
            "as a share of the CPU limit"
        } else {
            "without a CPU limit"
        };
        say(target, format!("averageUtilization {of} {share}"));
    }
    let grows = hpa.text_of("spec.behavior.scale_up.select_policy") != "Disabled";
    for policy in hpa
        .items("spec.behavior.scale_up.policies")
        .filter(|_| grows)
    {
        say(
            policy,
            format!(
                "scaleUp.{} {}",
                policy.text_of("type").to_lowercase(),
                policy.text_of("value")
            ),
        );
        say(
            policy,
            format!("scaleUp.every {}", policy.text_of("period_seconds")),
        );
    }
    if delay_s > 0 && hpa.get("spec.max_replicas").is_some() {
        say(
            hpa,
            format!("a new replica serves after {}s", SCALE_S + delay_s),
        );
    }
}

/// So many of all pods: `3` or `25%`.
fn part_of(count: u32, text: &str, round: fn(f64) -> f64) -> Option<u32> {
    let share = text
        .strip_suffix('%')
        .and_then(|share| share.parse::<f64>().ok());
    share
        .map(|share| round(share * f64::from(count) / 100.0) as u32)
        .or(text.parse().ok())
}

/// How many pods a PodDisruptionBudget lets go at once, and its line.
fn budget(count: u32, directives: &[Directive]) -> Option<(u32, usize)> {
    directives.iter().find_map(|Directive { line, text }| {
        let pods = |key: &str| {
            part_of(
                count,
                rest(text, &format!("PodDisruptionBudget.spec.{key}"))?,
                f64::ceil,
            )
        };
        let left = || pods("min_available").map(|least| count.saturating_sub(least));
        Some((pods("max_unavailable").or_else(left)?, *line))
    })
}

/// The accident that a new version is: how many pods are new, and how many are missing meanwhile. And that of a node that is drained,
/// if files say how many pods the fullest one has, or how many may go at once.
fn rollout(
    workload: Node<'_>,
    [count, delay_s]: [u32; 2],
    on_node: Option<u32>,
    directives: &[Directive],
) -> Vec<Directive> {
    let strategy = workload
        .get("spec.strategy")
        .or(workload.get("spec.update_strategy"));
    let rules = strategy.map(|strategy| strategy.with(&["max_surge", "max_unavailable"]));
    let usual = if workload.text_of("kind") == "StatefulSet" {
        "0"
    } else {
        "25%"
    };
    let part = |key: &str, round: fn(f64) -> f64| {
        let text = rules
            .iter()
            .flatten()
            .map(|rules| rules.text_of(key))
            .next()
            .unwrap_or("");
        part_of(count, if text.is_empty() { usual } else { text }, round).unwrap_or(0)
    };
    let (surge, missing) = match (
        part("max_surge", f64::ceil),
        part("max_unavailable", f64::floor),
    ) {
        _ if strategy.is_some_and(|strategy| strategy.text_of("type") == "Recreate") => (0, count),
        (0, 0) => (0, 1),
        parts => parts,
    };
    let ready_s = START_S
        + delay_s
        + workload
            .text_of("spec.min_ready_seconds")
            .parse()
            .unwrap_or(0)
            .min(DELAY_S_MAX);
    let every_s = f64::from(ready_s) / f64::from(surge + missing).max(1.0);
    let lasts_s = (every_s * f64::from(count + 1)) as u32 + ready_s;
    let budget = budget(count, directives);
    let drain = (count > 1 && (on_node.is_some() || budget.is_some())).then(|| {
        let pods = on_node.unwrap_or(count / 10).clamp(1, count);
        let at_once = budget.map_or(pods, |(at_once, _)| at_once.max(1));
        // The next pod goes when another one is ready.
        let every_ms = if at_once < pods { 1_000 * ready_s / at_once } else { 1 };
        format!(
            ", {{ name = \"a node is drained\", lasts = \"{}s\", faults = [{{ restart = {{ servers = \"0..{pods}\", \
             every = \"{every_ms}ms\", down = \"{ready_s}s\", grace = \"0s\" }} }}] }}",
            (every_ms.saturating_mul(pods - 1) / 1_000 + 2 * ready_s).min(ROLLOUT_S_MAX)
        )
    });
    let text = format!(
        "strategy [{{ name = \"a new version of {}\", lasts = \"{}s\", faults = [{{ restart = {{ servers = \"100%\", \
         every = \"{}ms\", down = \"{ready_s}s\"{}, grace = \"0s\" }} }}] }}{}]",
        usable_name(workload.text_of("metadata.name")),
        lasts_s.min(ROLLOUT_S_MAX),
        (every_s * 1e3) as u32 + 1,
        if surge > 0 {
            format!(", surge = {surge}")
        } else {
            String::new()
        },
        drain.unwrap_or_default(),
    );
    let blocks = budget.filter(|(at_once, _)| *at_once == 0);
    let blocks = blocks.map(|(_, line)| Directive {
        line,
        text: "no_disruption".to_owned(),
    });
    blocks
        .into_iter()
        .chain([Directive {
            line: strategy.unwrap_or(workload).line(),
            text,
        }])
        .collect()
}
