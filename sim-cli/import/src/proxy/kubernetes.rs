//! Kubernetes: the pods of a Deployment, StatefulSet or Rollout, and every object that concerns them.

use std::collections::BTreeMap;

use super::yaml::{self, Node};
use super::{Directive, Fleet, Server, ingress, rest};
use crate::usable_name;

/// What files say of a mesh, which then balances in place of a Service.
const MESHES: [(&str, &str); 3] =
    [("istio.io/", "istio"), ("istio-injection", "istio"), ("linkerd.io/inject", "linkerd")];
/// How long a new pod takes until its first probe [s]. No file says it.
const START_S: u32 = 10;
/// How long a pod has to stop, if it does not say it [s].
const GRACE_S: u32 = 30;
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
        if fleets.is_empty() { Err(help.to_owned()) } else { Ok(fleets) }
    })
}

fn of_manifests(documents: &[Node<'_>], system: &'static str) -> Vec<Fleet> {
    // `kubectl get` puts all objects into a List.
    let objects = documents.iter().flat_map(|document| document.with(&["spec", "endpoints"]));
    let (workloads, others): (Vec<Node<'_>>, Vec<Node<'_>>) =
        objects.partition(|node| node.get("spec.template").is_some());
    let told = |node: &Node<'_>| node.told(node.text_of("kind"));
    let objects: Vec<Object<'_>> = others.iter().map(|node| (*node, told(node))).collect();
    // Those with an owner are parts of another one.
    let is_whole = |node: &&Node<'_>| {
        node.get("spec.template.spec.containers").is_some()
            && node.get("metadata.owner_references").is_none()
            && !node.text_of("kind").ends_with("Job")
    };
    let whole = workloads.iter().filter(is_whole);
    let mut fleets: Vec<Fleet> = whole.map(|node| fleet(*node, &objects, system)).collect();
    ingress::put_controller_in_front(&mut fleets);
    for route in others.iter().flat_map(|node| node.with(&["route", "backend_refs"])) {
        divide(route, &mut fleets, &workloads, &objects);
    }
    fleets
}

/// The numbers that some directives say.
fn numbers(directives: &[Directive], words: &str) -> impl Iterator<Item = u32> {
    directives.iter().filter_map(move |one| rest(&one.text, words)?.parse().ok())
}

/// Whether the pods of a workload have these labels.
fn has(workload: Node<'_>, labels: Option<Node<'_>>) -> bool {
    let mut labels = labels.into_iter().flat_map(|labels| labels.entries("")).peekable();
    let is_there = |(key, value): (&str, Node<'_>)| {
        let mut own = workload.entries("spec.template.metadata.labels");
        own.any(|(own, label)| own == key && label.text() == value.text())
    };
    labels.peek().is_some() && labels.all(is_there)
}

fn selects(object: Node<'_>, workload: Node<'_>) -> bool {
    has(workload, object.get("spec.selector.match_labels").or(object.get("spec.selector")))
}

/// What other objects call a workload: its name, and those of its Services.
fn names<'n>(workload: Node<'n>, others: &[Object<'n>]) -> Vec<&'n str> {
    let services = others.iter().map(|(node, _)| *node).filter(|node| selects(*node, workload));
    services.chain([workload]).map(|node| node.text_of("metadata.name")).collect()
}

/// Makes one fleet of the workloads among which a route divides requests, such as a version and its canary: each is a zone.
fn divide(route: Node<'_>, fleets: &mut Vec<Fleet>, workloads: &[Node<'_>], others: &[Object<'_>]) {
    let part = |to: Node<'_>| {
        let host = to.get("destination.host").or(to.get("name"))?.text().split('.').next()?;
        let version = to.text_of("destination.subset");
        let is_meant = |workload: &&Node<'_>| {
            let mut labels = workload.entries("spec.template.metadata.labels");
            names(**workload, others).contains(&host)
                && (version.is_empty() || labels.any(|(_, label)| label.text() == version))
        };
        let workload = workloads.iter().find(is_meant)?;
        let number = fleets.iter().position(|fleet| fleet.line == workload.line())?;
        let weight = to.text_of("weight").parse().ok().filter(|weight: &u32| *weight > 0)?;
        let count = workload.text_of("spec.replicas").parse().unwrap_or(1);
        let zone = fleets[number].name.replace('.', "-");
        Some((number, (weight, Server { zone, count, ..Server::default() })))
    };
    let to = route.items("route").chain(route.items("backend_refs"));
    let parts: BTreeMap<usize, (u32, Server)> = to.filter_map(part).collect();
    if parts.len() < 2 {
        return;
    }
    let mut fleet = parts.keys().rev().map(|number| fleets.remove(*number)).last().expect("two");
    fleet.name = parts.values().map(|(_, one)| &*one.zone).collect::<Vec<_>>().join("+");
    let weights = parts.values().map(|(weight, one)| format!("{} = {weight}", one.zone));
    let text = format!("weight {{ {} }}", weights.collect::<Vec<_>>().join(", "));
    fleet.directives.retain(|one| !one.text.contains(".weight "));
    fleet.directives.push(Directive { line: route.line(), text });
    fleet.servers = parts.into_values().map(|(_, server)| server).collect();
    fleets.insert(0, fleet);
}

fn fleet(workload: Node<'_>, others: &[Object<'_>], system: &'static str) -> Fleet {
    let [name, space] = ["metadata.name", "metadata.namespace"].map(|key| workload.text_of(key));
    let names = names(workload, others);
    // `web.shop.svc.cluster.local`
    let is_named = |one: &Directive| {
        let host = one.text.rsplit(' ').next().and_then(|value| value.split('.').next());
        host.is_some_and(|host| names.contains(&host))
    };
    let concerns = |(node, told): &&Object<'_>| {
        node.text_of("metadata.namespace") == space
            && (selects(*node, workload) || told.iter().any(is_named))
    };
    let objects = || others.iter().filter(concerns);
    let pod = workload.get("spec.template.spec").into_iter().flat_map(|pod| pod.told("pod"));
    let told = objects().flat_map(|(_, told)| told.clone());
    let mut directives: Vec<Directive> = told.chain(pod).collect();
    // An autoscaler corrects what the file says.
    let limit =
        |key: &str| numbers(&directives, &format!("HorizontalPodAutoscaler.spec.{key}")).next();
    let most = limit("max_replicas").unwrap_or(u32::MAX).max(1);
    let least = limit("min_replicas").unwrap_or(1).clamp(1, most);
    let stated: u32 = workload.text_of("spec.replicas").parse().unwrap_or(1);
    let count = stated.clamp(if limit("max_replicas").is_some() { least } else { 0 }, most);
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
    read_hooks(&mut directives, workload.line());
    machines.remove("");
    let on_node = machines.into_values().max();
    directives.extend(rollout(workload, zones.values().sum(), on_node, &directives));
    let growth = objects().flat_map(|(node, _)| node.items("spec.behavior.scale_up.policies"));
    directives.extend(growth.flat_map(scale_up));
    let server =
        |(zone, count): (&str, u32)| Server { zone: zone.to_owned(), count, ..Server::default() };
    let servers = zones.into_iter().map(server).collect();
    let (kind, name) = (workload.text_of("kind").to_owned(), name.to_owned());
    let line = workload.line();
    let mut fleet = Fleet { system, kind, name, line, directives, servers, front: None };
    if let ("kubernetes", Some((system, rules))) =
        (system, objects().find_map(|(node, _)| ingress::rules(*node)))
    {
        fleet.behind_ingress(system, rules);
    }
    fleet
}

/// What probes and hooks mean: a pod serves on as long as its `preStop` hook sleeps, and only probes over HTTP wait like requests.
fn read_hooks(directives: &mut Vec<Directive>, line: usize) {
    let is_hook = |one: &Directive| rest(&one.text, "pod.containers.lifecycle.pre_stop").is_some();
    let hook: Vec<&Directive> = directives.iter().filter(|one| is_hook(one)).collect();
    let words = hook.iter().flat_map(|one| one.text.split([' ', '.', ';', '&']));
    let slept_s = words.skip_while(|word| *word != "sleep").find_map(|word| word.parse().ok());
    let most_s = numbers(directives, "pod.termination_grace_period_seconds").next();
    let serves_s = slept_s.map(|slept_s: u32| slept_s.min(most_s.unwrap_or(GRACE_S)));
    if serves_s.is_some() || hook.is_empty() {
        let line = hook.first().map_or(line, |one| one.line);
        directives.retain(|one| !is_hook(one));
        let text = format!("preStop {}s", serves_s.unwrap_or(0));
        directives.push(Directive { line, text });
    }
    let probe = "pod.containers.liveness_probe";
    let asks = ["http_get", "grpc"].map(|way| format!("{probe}.{way}"));
    if !directives.iter().any(|one| asks.iter().any(|way| rest(&one.text, way).is_some())) {
        directives.retain(|one| rest(&one.text, probe).is_none());
    }
}

/// The limits of `behavior.scaleUp`, as directives of their own: type and value belong together.
fn scale_up(policy: Node<'_>) -> [Directive; 2] {
    let kind = policy.text_of("type").to_lowercase();
    let texts = [
        format!("scaleUp.{kind} {}", policy.text_of("value")),
        format!("scaleUp.every {}", policy.text_of("period_seconds")),
    ];
    texts.map(|text| Directive { line: policy.line(), text })
}

/// So many of all pods: `3` or `25%`.
fn part_of(count: u32, text: &str, round: fn(f64) -> f64) -> Option<u32> {
    let share = text.strip_suffix('%').and_then(|share| share.parse::<f64>().ok());
    share.map(|share| round(share * f64::from(count) / 100.0) as u32).or(text.parse().ok())
}

/// How many pods a PodDisruptionBudget lets go at once, and its line.
fn budget(count: u32, directives: &[Directive]) -> Option<(u32, usize)> {
    directives.iter().find_map(|Directive { line, text }| {
        let pods = |key: &str| {
            part_of(count, rest(text, &format!("PodDisruptionBudget.spec.{key}"))?, f64::ceil)
        };
        let left = || pods("min_available").map(|least| count.saturating_sub(least));
        Some((pods("max_unavailable").or_else(left)?, *line))
    })
}

/// The accident that a new version is: how many pods are new, and how many are missing meanwhile. And that of a node that is drained,
/// if files say how many pods the fullest one has, or how many may go at once.
fn rollout(
    workload: Node<'_>,
    count: u32,
    on_node: Option<u32>,
    directives: &[Directive],
) -> Vec<Directive> {
    let strategy = workload.get("spec.strategy").or(workload.get("spec.update_strategy"));
    let rules = strategy.map(|strategy| strategy.with(&["max_surge", "max_unavailable"]));
    let usual = if workload.text_of("kind") == "StatefulSet" { "0" } else { "25%" };
    let part = |key: &str, round: fn(f64) -> f64| {
        let text = rules.iter().flatten().map(|rules| rules.text_of(key)).next().unwrap_or("");
        part_of(count, if text.is_empty() { usual } else { text }, round).unwrap_or(0)
    };
    let (surge, missing) = match (part("max_surge", f64::ceil), part("max_unavailable", f64::floor))
    {
        _ if strategy.is_some_and(|strategy| strategy.text_of("type") == "Recreate") => (0, count),
        (0, 0) => (0, 1),
        parts => parts,
    };
    let delay = "pod.containers.readiness_probe.initial_delay_seconds";
    let ready_s = START_S
        + numbers(directives, delay).max().unwrap_or(0)
        + workload.text_of("spec.min_ready_seconds").parse().unwrap_or(0);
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
        if surge > 0 { format!(", surge = {surge}") } else { String::new() },
        drain.unwrap_or_default(),
    );
    let blocks = budget.filter(|(at_once, _)| *at_once == 0);
    let blocks = blocks.map(|(_, line)| Directive { line, text: "no_disruption".to_owned() });
    blocks
        .into_iter()
        .chain([Directive { line: strategy.unwrap_or(workload).line(), text }])
        .collect()
}
