//! The number of pods, their zones and their autoscaler.

use std::collections::BTreeMap;

use lbsim_redact::UserText;

use super::seconds;
use super::specs::{AutoscalerSpec, Container, Endpoint, Metric};
use super::target::Target;
use crate::DiagnosticKind::{Approximated, DifferentSystem, NotSimulated, Suspicious};
use crate::Location;
use crate::proxy::{ServerEntry, Upstream};
use crate::syntax::yaml::Located;

/// The most pods that a cluster supports. Source: kubernetes.io, "Considerations for large
/// clusters".
const MAX_PODS: u32 = 150_000;
/// A higher CPU limit exceeds any node, so it limits nothing.
const MAX_CORES: f64 = 1_024.0;
/// The assumed time from an autoscaler's decision until the new pod serves. This is the default of
/// `servers.N.autoscale.start`.
const SCALE_UP_S: u64 = 30;
/// The CPU target of an autoscaler that lists no metric, in percent.
const DEFAULT_TARGET: u32 = 80;
/// The highest target, in percent of a pod's capacity, that a saturated pod exceeds by the
/// autoscaler's tolerance of 10%.
const MAX_TARGET: u32 = 90;
/// The limit of `servers.N.autoscale.up.share`, in percent.
const MAX_GROWTH: u32 = 10_000;
/// Words in the name or the image of a container that forwards requests, logs or metrics.
const SIDECAR_WORDS: &str = "nginx openresty envoy haproxy caddy traefik httpd apache varnish proxy \
    proxyv2 sidecar pgbouncer exporter metrics agent collector fluent fluentd filebeat promtail \
    vector logs reloader sync cloudflared daprd";

/// Parses a CPU quantity such as `250m` or `1.5` into cores. Returns `None` unless it is positive.
fn parse_cores(quantity: &str) -> Option<f64> {
    let suffixes = [("n", 1e-9), ("u", 1e-6), ("m", 1e-3), ("k", 1e3), ("", 1.0)];
    let parse = |(suffix, factor): (&str, f64)| {
        Some(quantity.strip_suffix(suffix)?.parse::<f64>().ok()? * factor)
    };
    let cores = suffixes.into_iter().find_map(parse)?;
    (cores > 0.0 && cores.is_finite()).then_some(cores)
}

impl Container {
    /// Returns the CPU request in cores. Its default is the limit.
    fn cpu_request(&self) -> Option<f64> {
        parse_cores(&self.resources.requests.cpu).or(parse_cores(&self.resources.limits.cpu))
    }

    fn is_sidecar(&self) -> bool {
        let image = self.image.rsplit('/').next().unwrap_or_default();
        let image = image.split([':', '@']).next().unwrap_or_default();
        let mut words = self.name.split('-').chain(image.split('-'));
        words.any(|word| SIDECAR_WORDS.split(' ').any(|it| it == word))
    }

    fn printable_name(&self) -> String {
        format!("{:.100}", UserText::from(&*self.name).key_name())
    }
}

impl Metric {
    /// Returns the target in percent of the CPU request, if this metric is about that.
    pub fn cpu_target(&self) -> Option<&Located<u32>> {
        let resource = &self.resource;
        let target = resource.target.average_utilization.as_ref();
        let target = target.or(resource.target_average_utilization.as_ref());
        target.filter(|_| resource.name == "cpu")
    }
}

impl AutoscalerSpec {
    /// Returns the smallest and the largest number of pods that lbsim simulates.
    fn bounds(&self) -> (u32, u32) {
        let max = self.max_replicas.value.clamp(1, MAX_PODS);
        let min = self.min_replicas.as_ref().map_or(1, |min| min.value);
        (min.clamp(1, max), max)
    }
}

impl<'a> Target<'a> {
    /// Returns the pods that the EndpointSlices of one Service list.
    pub fn endpoints(&self) -> Vec<&'a Endpoint> {
        let slices = self.manifests.endpoint_slices.iter().filter_map(|slice| {
            let service = slice.metadata.labels.get("kubernetes.io/service-name")?;
            let is_match = self.has_service(service, slice.namespace());
            is_match.then_some(((&service.value, &slice.spec.address_type), slice))
        });
        // Each Service and each address family lists the same pods again.
        let first = slices.clone().next().map(|(key, _)| key);
        let slices = slices.filter(|(key, _)| Some(*key) == first);
        slices.flat_map(|(_, it)| &it.spec.endpoints).collect()
    }

    /// Returns the number of pods that the manifests state, if they do.
    fn stated_replicas(&self) -> Option<u32> {
        let workload = self.workload;
        if workload.object.kind != "DaemonSet" {
            return Some(workload.spec.replicas.as_ref().map_or(1, |it| it.value));
        }
        let scheduled = workload
            .object
            .node
            .text_at("status.desiredNumberScheduled");
        let listed = u32::try_from(self.endpoints().len()).ok();
        (scheduled.parse().ok().or(listed)).filter(|count| *count > 0)
    }

    /// Iterates over the containers that run for as long as the pod does.
    fn running_containers(&self) -> impl DoubleEndedIterator<Item = &'a Located<Container>> {
        let pod = &self.workload.spec.template.spec;
        let sidecars = pod.init_containers.iter();
        let sidecars = sidecars.filter(|it| it.restart_policy == "Always");
        pod.containers.iter().chain(sidecars)
    }

    /// Returns the container that is assumed to do the work of a request. A Service often forwards
    /// to a small proxy in front of it.
    fn application(&self) -> &'a Located<Container> {
        let (_, main) = self.main_container();
        let containers = self.workload.spec.template.spec.containers.iter();
        let application = containers.rev().max_by_key(|container| {
            let is_main = container.name == main.name;
            // A container without a request may use any amount.
            let unknown = if is_main { f64::INFINITY } else { 0.0 };
            let millicores = 1e3 * container.cpu_request().unwrap_or(unknown);
            (!container.is_sidecar(), millicores as u64, is_main)
        });
        application.expect("a workload has a container")
    }

    /// Says which container's CPU is simulated, if it is not the one that receives the requests.
    pub fn explain_application(&self, upstream: &mut Upstream) {
        let (application, (_, main)) = (self.application(), self.main_container());
        if application.name != main.name {
            let message = format!(
                "assumed that the container \"{}\" does the work, and that \"{}\" only forwards \
                 requests to it, so only its CPU limit is simulated",
                application.printable_name(),
                main.printable_name()
            );
            upstream.add_warning(Approximated, &application.location, message, "");
        }
    }

    /// Returns the CPU limit of the application in cores, if it is one that Kubernetes accepts.
    pub fn cpu_limit(&self) -> Option<f64> {
        let cores = parse_cores(&self.application().resources.limits.cpu)?;
        // Kubernetes rounds up to whole millicores.
        let cores = (1e3 * cores - 1e-6).ceil() / 1e3;
        (1e-3..=MAX_CORES).contains(&cores).then_some(cores)
    }

    /// Returns whether the workload is scaled to zero.
    pub fn is_stopped(&self) -> bool {
        self.stated_replicas() == Some(0)
    }

    /// Returns the number of pods to simulate. An autoscaler keeps it within its own limits.
    pub fn replicas(&self) -> u32 {
        let bounds = self.autoscaler().map(|autoscaler| autoscaler.spec.bounds());
        let (min, max) = bounds.unwrap_or((1, MAX_PODS));
        (self
            .stated_replicas()
            .unwrap_or(crate::proxy::ASSUMED_SERVERS))
        .clamp(min, max)
    }

    /// Returns the pods of the EndpointSlices by zone, if `accepts` their number. Otherwise, or if
    /// a zone is unknown, returns `count` pods without a zone.
    pub fn zoned_servers(&self, count: u32, accepts: impl Fn(usize) -> bool) -> Vec<ServerEntry> {
        let mut zones = BTreeMap::<&str, u32>::new();
        let endpoints = self.endpoints();
        for endpoint in &endpoints {
            *zones.entry(&endpoint.zone).or_default() += 1;
        }
        if zones.is_empty() || zones.contains_key("") || !accepts(endpoints.len()) {
            zones = BTreeMap::from([("", count)]);
        }
        let server = |(zone, count): (&str, u32)| ServerEntry {
            zone: zone.to_owned(),
            count,
            ..ServerEntry::default()
        };
        zones.into_iter().map(server).collect()
    }

    /// Sets the servers of `upstream`, by zone if the EndpointSlices show the zones.
    pub fn read_replicas(&self, upstream: &mut Upstream) {
        let bounds = self.autoscaler().map(|autoscaler| autoscaler.spec.bounds());
        let is_in_bounds =
            |pods| bounds.is_none_or(|(min, max)| (min as usize..=max as usize).contains(&pods));
        upstream.servers = self.zoned_servers(self.replicas(), is_in_bounds);
        if self.stated_replicas().is_none() {
            upstream.count_hint = Some("set the number of nodes that run the DaemonSet");
        }
        if let Some(replicas) = self.workload.spec.replicas.as_ref()
            && self.is_stopped()
        {
            let message = "`replicas` is 0, so the smallest size that serves requests is simulated";
            let help = "set `servers.N.count`";
            upstream.add_warning(Suspicious, &replicas.location, message, help);
        }
    }

    /// Adds the settings of the HorizontalPodAutoscaler, if there is one.
    pub fn read_autoscaler(&self, upstream: &mut Upstream) {
        let Some(autoscaler) = self.autoscaler() else {
            if let Some(scaled) = self.autoscaler_in(&self.manifests.scaled_objects) {
                let message =
                    "`ScaledObject` is not simulated; lbsim reads only the HPA that KEDA creates";
                let help = "also import the output of `kubectl get hpa -o yaml`";
                upstream.add_warning(NotSimulated, &scaled.location(), message, help);
            }
            return;
        };
        upstream.add_object(autoscaler, &[]);
        let spec = &autoscaler.spec;
        let (min, max) = spec.bounds();
        let field = "HorizontalPodAutoscaler.spec.maxReplicas";
        upstream.derive(
            "servers.autoscale.max",
            max,
            (field, &spec.max_replicas.location),
        );
        upstream.set_default("servers.autoscale.min", min);
        if let Some(stated) = &spec.min_replicas {
            let field = "HorizontalPodAutoscaler.spec.minReplicas";
            upstream.derive("servers.autoscale.min", min, (field, &stated.location));
        }
        let delay_s = self.initial_delay_s();
        if delay_s > 0 {
            upstream.set_default("servers.autoscale.start", seconds(SCALE_UP_S + delay_s));
        }
        read_growth(spec, upstream);

        // Each target as a percentage, with the cores that it is a percentage of.
        let of_pod = self.running_containers().filter_map(|it| it.cpu_request());
        let of_pod = of_pod.reduce(|sum, cores| sum + cores);
        let stated = spec.target_cpu_utilization_percentage.iter();
        let mut targets: Vec<_> = stated.map(|it| (it.value, of_pod, &it.location)).collect();
        if targets.is_empty() && spec.metrics.is_empty() {
            targets.push((DEFAULT_TARGET, of_pod, &spec.max_replicas.location));
        }
        let (application, mut others) = (self.application(), Vec::new());
        let mut measures_pod = !targets.is_empty();
        for metric in &spec.metrics {
            match (metric.cpu_target(), metric.resource.container.as_str()) {
                (Some(target), "") => {
                    measures_pod = true;
                    targets.push((target.value, of_pod, &target.location));
                }
                (Some(target), name) if name == application.name => {
                    targets.push((target.value, application.cpu_request(), &target.location));
                }
                _ => others.push(&metric.location),
            }
        }
        for location in others {
            let (kind, instead) = if targets.is_empty() {
                (DifferentSystem, "a CPU utilization of 80% instead")
            } else {
                (NotSimulated, "only CPU utilization")
            };
            let message = format!("this metric is not simulated; the autoscaler uses {instead}");
            upstream.add_warning(kind, location, message, "set `servers.N.autoscale.target`");
        }
        if measures_pod
            && of_pod.is_some()
            && let Some(container) = self
                .running_containers()
                .find(|it| it.cpu_request().is_none())
        {
            let message = format!(
                "the container \"{}\" has no CPU request, so the real autoscaler cannot compute \
                 the pod's utilization and never acts on it; the simulated one does",
                container.printable_name()
            );
            let help = "set `resources.requests.cpu`, unless a LimitRange does";
            upstream.add_warning(DifferentSystem, &container.location, message, help);
        }
        upstream.set_default("servers.autoscale.target", format!("{DEFAULT_TARGET}%"));
        // The metric that asks for the most pods decides.
        let used = |it: &(u32, Option<f64>, &Location)| f64::from(it.0) * it.1.unwrap_or(1.0);
        let lowest = targets.iter().min_by(|a, b| used(a).total_cmp(&used(b)));
        if let Some(&(percent, requested, location)) = lowest {
            self.read_target(percent, requested, location, upstream);
        }
    }

    /// Sets the autoscaler's target from `percent` of the `requested` cores. lbsim's target is
    /// relative to a pod's full capacity, which corresponds to the CPU limit of the application.
    /// The other containers are assumed to use no CPU.
    fn read_target(
        &self,
        percent: u32,
        requested: Option<f64>,
        location: &Location,
        upstream: &mut Upstream,
    ) {
        let limit = parse_cores(&self.application().resources.limits.cpu);
        let requested = requested
            .zip(limit)
            .map_or(1.0, |(cores, limit)| cores / limit);
        let of_capacity = (f64::from(percent) * requested).round() as u32;
        let field = ("averageUtilization", location);
        let target = format!("{}%", of_capacity.clamp(1, MAX_TARGET));
        upstream.derive("servers.autoscale.target", target, field);
        if limit.is_none() {
            let message = format!(
                "`averageUtilization` is relative to the CPU request, but there is no CPU limit, so \
                 lbsim applies it to the pod's full capacity, up to {MAX_TARGET}%"
            );
            let help =
                "lower `servers.N.autoscale.target` if pods can use more CPU than they request";
            upstream.add_warning(Approximated, location, message, help);
        } else if of_capacity > MAX_TARGET {
            upstream.derive("servers.autoscale.up.servers", 0, field);
            upstream.derive("servers.autoscale.up.share", "0%", field);
            let message = format!(
                "the autoscaler never adds a pod for CPU: its target is {of_capacity}% of the CPU \
                 limit, and it acts only 10% above its target"
            );
            let help = "lower `averageUtilization`, or raise the CPU limit";
            upstream.add_warning(Suspicious, location, message, help);
        }
    }
}

/// Adds the limits on how fast the autoscaler adds pods.
fn read_growth(spec: &AutoscalerSpec, upstream: &mut Upstream) {
    let rules = &spec.behavior.scale_up;
    if rules.policies.is_empty() || rules.select_policy == "Disabled" {
        return;
    }
    upstream.set_default("servers.autoscale.up.servers", 0);
    upstream.set_default("servers.autoscale.up.share", "0%");
    for policy in &rules.policies {
        let field = "HorizontalPodAutoscaler.spec.behavior.scaleUp.policies";
        let field = (field, &policy.location);
        let (value, period_s) = (policy.value.value, policy.period_seconds.max(1));
        if policy.r#type == "Pods" {
            upstream.derive("servers.autoscale.up.servers", value.min(MAX_PODS), field);
        } else {
            let share = format!("{}%", value.min(MAX_GROWTH));
            upstream.derive("servers.autoscale.up.share", share, field);
        }
        upstream.derive(
            "servers.autoscale.up.every",
            seconds(period_s.into()),
            field,
        );
    }
}
