//! Tests of the choice of the data plane, of edits, and that every valid manifest imports.

use crate::settings::at;
use lbsim_runner::study::Study;
use proptest::prelude::*;

use super::DataPlane;
use crate::proxy::edit_cases::{apply_edits, check_edits};
use crate::proxy::{ConfigFiles, EditError, Place, import_upstream};

const SERVICE: &str = "\
---
apiVersion: v1
kind: Service
metadata:
  name: web
spec:
  selector:
    app: web
  ports:
  - port: 80
    targetPort: http
";
const DEPLOYMENT: &str = "\
apiVersion: apps/v1
kind: Deployment
metadata:
  name: web
spec:
  replicas: 4 # for the sale
  template:
    metadata:
      labels:
        app: web
    spec:
      containers:
      - name: exporter
      - name: app
        ports:
        - name: http
          containerPort: 8080
";

/// Returns a Deployment with `more` lines at its end, its Service, and further `objects`.
fn manifests(more: &str, objects: &[&str]) -> String {
    let objects = objects.iter().map(|object| format!("---\n{object}\n"));
    [DEPLOYMENT, more, SERVICE].concat() + &objects.collect::<String>()
}

fn parse(text: &str) -> ConfigFiles {
    let parsed = ConfigFiles::parse_one("app.yaml", text).expect("a manifest");
    parsed.unwrap_or_else(|error| panic!("{error}\n{text}"))
}

/// Imports `text`, checks that the scenario is valid, and returns it.
fn import(text: &str) -> toml::Table {
    let imported = import_upstream(parse(text).upstreams(), None).expect("a workload");
    let settings = imported.settings.to_string();
    if let Err(errors) = Study::parse(&settings, &[], &|_| Err(String::new())) {
        panic!("{text}\n{settings}\n{errors:#?}");
    }
    imported.settings
}

/// Returns the manifests with more entries in the labels and the annotations of the pod template.
fn with_pod_metadata(labels: &str, annotations: &str, objects: &[&str]) -> String {
    let metadata = format!("labels: {{app: web, {labels}}}\n      annotations: {{{annotations}}}");
    manifests("", objects).replace("labels:\n        app: web", &metadata)
}

fn ingress(class: &str) -> String {
    format!(
        "kind: Ingress\nmetadata:\n  name: web\nspec:\n  ingressClassName: {class}\n  \
         defaultBackend: {{service: {{name: web}}}}"
    )
}

fn gateway(class: &str) -> String {
    format!(
        "{{kind: Gateway, metadata: {{name: edge}}, spec: {{gatewayClassName: {class}}}}}\n---\n\
         kind: HTTPRoute\nmetadata:\n  name: web\nspec:\n  parentRefs: [{{name: edge}}]\n  \
         rules:\n  - backendRefs:\n    - name: web"
    )
}

#[test]
fn injection_decides_the_mesh() {
    use DataPlane::{Istio, IstioAmbient, KubeProxy, Linkerd};
    let (on, off) = (
        "sidecar.istio.io/inject: 'true'",
        "sidecar.istio.io/inject: 'false'",
    );
    let ambient = "labels: {istio.io/dataplane-mode: ambient}";
    let waypoint = "labels: {istio.io/dataplane-mode: ambient, istio.io/use-waypoint: a}";
    let linkerd = "annotations: {linkerd.io/inject: enabled}";
    for (labels, annotations, namespace, expected) in [
        ("", "", "", KubeProxy),
        (on, "", "", Istio),
        ("", on, "", Istio),
        ("", off, "", KubeProxy),
        ("istio.io/rev: canary", "", "", Istio),
        ("", "", "labels: {istio-injection: enabled}", Istio),
        ("", "", "labels: {istio.io/rev: canary}", Istio),
        (off, "", "labels: {istio-injection: enabled}", KubeProxy),
        (on, "", "labels: {istio-injection: disabled}", KubeProxy),
        ("", "", ambient, IstioAmbient),
        ("istio.io/dataplane-mode: none", "", ambient, KubeProxy),
        ("", "", waypoint, Istio),
        ("", "linkerd.io/inject: enabled", "", Linkerd),
        ("", "", linkerd, Linkerd),
        ("", "linkerd.io/inject: disabled", linkerd, KubeProxy),
    ] {
        let namespace = format!("{{kind: Namespace, metadata: {{name: shop, {namespace}}}}}");
        let text = with_pod_metadata(labels, annotations, &[&namespace]);
        assert_eq!(
            parse(&text).upstreams()[0].data_plane(),
            Some(expected),
            "{text}"
        );
        let on_host = text.replace(
            "      containers:",
            "      hostNetwork: true\n      containers:",
        );
        assert_eq!(parse(&on_host).upstreams()[0].data_plane(), Some(KubeProxy));
    }
    let injected = manifests("      - name: istio-proxy\n", &[]);
    assert_eq!(parse(&injected).upstreams()[0].data_plane(), Some(Istio));
}

#[test]
fn the_class_decides_the_controller() {
    let class = |kind: &str, field: &str| {
        format!("\n---\n{{kind: {kind}, metadata: {{name: public}}, spec: {{{field}}}}}")
    };
    let by_controller =
        |name: &str| gateway("public") + &class("GatewayClass", &format!("controllerName: {name}"));
    for (objects, expected) in [
        (ingress("nginx-internal"), DataPlane::IngressNginx),
        (ingress("alb"), DataPlane::IngressAlb),
        (ingress("albatross"), DataPlane::OtherIngress),
        (
            ingress("public") + &class("IngressClass", "controller: nginx.org/ingress-controller"),
            DataPlane::F5Nginx,
        ),
        (gateway("eg"), DataPlane::EnvoyGateway),
        (gateway("istio"), DataPlane::Istio),
        (gateway("cilium"), DataPlane::OtherGateway),
        (
            by_controller("gateway.envoyproxy.io/gatewayclass-controller"),
            DataPlane::EnvoyGateway,
        ),
        (
            by_controller("gateway.nginx.org/nginx-gateway-controller"),
            DataPlane::F5Nginx,
        ),
        (
            by_controller("traefik.io/gateway-controller"),
            DataPlane::Traefik,
        ),
        (by_controller("gateway.k8s.aws/alb"), DataPlane::AlbGateway),
        (
            format!("{}\n---\n{}", ingress("nginx"), gateway("eg")),
            DataPlane::EnvoyGateway,
        ),
    ] {
        let text = manifests("", &[&objects]);
        assert_eq!(
            parse(&text).upstreams()[0].data_plane(),
            Some(expected),
            "{text}"
        );
        import(&text);
    }
}

#[test]
fn what_does_not_concern_the_pods_changes_nothing() {
    let nginx = ingress("nginx");
    for base in [&[][..], &[nginx.as_str()]] {
        let expected = import(&manifests("", base));
        let disabled = with_pod_metadata("", "sidecar.istio.io/inject: 'false'", base);
        assert_eq!(import(&disabled), expected);
        for object in [
            "# sidecar.istio.io/inject: 'true'",
            "{kind: Pod, metadata: {labels: {app: web, sidecar.istio.io/inject: 'true'}}}",
            "{kind: Job, spec: {template: {metadata: {labels: {app: web}, annotations: \
             {linkerd.io/inject: enabled}}, spec: {containers: [{name: a}]}}}}",
            "{apiVersion: networking.istio.io/v1, kind: DestinationRule, spec: {host: db}}",
            "{kind: DestinationRule, spec: {host: web.example.com}}",
        ] {
            let objects = [base, &[object]].concat();
            assert_eq!(import(&manifests("", &objects)), expected, "{object}");
        }
    }
}

#[test]
fn no_message_has_a_secret() {
    let snapshot = include_str!("../snapshots/lbsim_import__proxy__tests__kubernetes.snap");
    assert!(include_str!("../tests/kubernetes.toml").contains("SECRET"));
    assert!(!snapshot.contains("SECRET"));
}

/// Applies `entry` as [`apply_edits`] does, and checks that the result imports.
fn edit(text: &str, place: Place, entry: &str) -> Result<String, EditError> {
    let config = parse(text);
    let first = config.upstreams()[0].name.clone();
    let config = apply_edits(config, Some(&first), &[(place, entry.to_owned())])?;
    let edited: String = config.files().map(crate::SourceFile::text).collect();
    import(&edited);
    Ok(edited)
}

/// Returns the lines that setting `entry` removes and adds, or the error.
fn changed_lines(text: &str, place: Place, entry: &str) -> String {
    let edited = match edit(text, place, entry) {
        Ok(edited) => edited,
        Err(error) => return format!("{error:?}\n"),
    };
    let [old, new] = [text, &edited].map(|text| text.split_inclusive('\n').collect::<Vec<_>>());
    let start = old.iter().zip(&new).take_while(|(a, b)| a == b).count();
    let (old, new) = (&old[start..], &new[start..]);
    let ends = old.iter().rev().zip(new.iter().rev());
    let end = ends.take_while(|(a, b)| a == b).count();
    let removed = old[..old.len() - end]
        .iter()
        .map(|line| ["-", line].concat());
    let added = new[..new.len() - end]
        .iter()
        .map(|line| ["+", line].concat());
    removed.chain(added).collect()
}

fn transcript(cases: &[(&str, &str, Place, &str)]) -> String {
    let describe = |(name, text, place, entry): &(&str, &str, Place, &str)| {
        format!("# {name}: {entry}\n{}", changed_lines(text, *place, entry))
    };
    cases.iter().map(describe).collect::<Vec<_>>().join("\n")
}

#[test]
fn containers_are_edited() {
    use Place::Container;
    let plain = manifests("", &[]);
    let tcp = manifests(
        "        readinessProbe:\n          tcpSocket:\n            port: 81\n",
        &[],
    );
    let live = manifests(
        "        livenessProbe:\n          httpGet: {port: 81}\n",
        &[],
    );
    let hook = |command: &str| {
        let lines = format!(
            "        lifecycle:\n          preStop:\n            exec:\n              command: {command}\n"
        );
        manifests(&lines, &[])
    };
    let (period, http) = (
        "readinessProbe: {periodSeconds: 2}",
        "readinessProbe: {httpGet: {path: /p}}",
    );
    let sleep = "lifecycle: {preStop: {sleep: {seconds: 25}}}";
    let changes = transcript(&[
        ("no probe", &plain, Container, period),
        ("no probe", &plain, Container, http),
        ("TCP probe", &tcp, Container, period),
        ("TCP probe", &tcp, Container, http),
        (
            "liveness probe",
            &live,
            Container,
            "livenessProbe: {failureThreshold: 6}",
        ),
        ("liveness probe", &live, Container, "-livenessProbe"),
        ("no hook", &plain, Container, sleep),
        ("hook", &hook("[sleep, \"2\"]"), Container, sleep),
    ]);
    insta::assert_snapshot!(changes);
}

#[test]
fn routes_and_policies_are_edited() {
    use Place::{IngressAnnotations, Routes, TrafficPolicy};
    let plain = manifests("", &[]);
    let sidecar = manifests("      - name: istio-proxy\n", &[]);
    let rule = |host: &str| {
        let rule = format!(
            "kind: DestinationRule\nspec:\n  host: '{host}'\n  subsets:\n  - name: a\n    trafficPolicy:\n      loadBalancer:\n        simple: RANDOM"
        );
        manifests("", &[&rule])
    };
    let route = |host: &str| format!("\n  - route:\n    - destination:\n        host: {host}");
    let routes = ["web", "db", "web"].map(route).concat();
    let routed = manifests(
        "",
        &[&format!("kind: VirtualService\nspec:\n  http:{routes}")],
    );
    let envoy = manifests("", &[&gateway("eg")]);
    let policy = |targets: &str| {
        let policy = format!("kind: BackendTrafficPolicy\nspec:\n  targetRefs: [{targets}]");
        manifests("", &[&gateway("eg"), &policy])
    };
    let (retry, retries) = (
        "retry: {numRetries: 2}",
        "retries: {attempts: 2, retryOn: 5xx}",
    );
    let least = "loadBalancer: {simple: LEAST_REQUEST}";
    let tries = "nginx.ingress.kubernetes.io/proxy-next-upstream-tries: \"2\"";
    let changes = transcript(&[
        ("no Ingress", &plain, IngressAnnotations, tries),
        (
            "Ingress",
            &manifests("", &[&ingress("nginx")]),
            IngressAnnotations,
            tries,
        ),
        ("no mesh", &plain, TrafficPolicy, least),
        ("no rule", &sidecar, TrafficPolicy, least),
        ("subset", &rule("web"), TrafficPolicy, least),
        ("wildcard", &rule("*.local"), TrafficPolicy, least),
        ("no route", &sidecar, Routes, retries),
        ("three routes", &routed, Routes, retries),
        ("HTTPRoute", &envoy, Routes, retries),
        ("no policy", &envoy, TrafficPolicy, retry),
        (
            "route policy",
            &policy("{kind: HTTPRoute, name: web}"),
            TrafficPolicy,
            retry,
        ),
        (
            "Gateway policy",
            &policy("{kind: Gateway, name: edge}"),
            TrafficPolicy,
            retry,
        ),
        (
            "shared policy",
            &policy("{name: web}, {name: db}"),
            TrafficPolicy,
            retry,
        ),
    ]);
    insta::assert_snapshot!(changes);
}

#[test]
fn edits_spare_what_is_not_simulated() {
    check_edits(include_str!("edits.toml"));
}

#[test]
fn non_idempotent_retries_on_any_ingress_are_kept() {
    let annotated = "name: pay\n  annotations:\n    \
                     nginx.ingress.kubernetes.io/proxy-next-upstream: timeout non_idempotent\nspec:";
    let web = ingress("nginx");
    let pay = web.replace("name: web\nspec:", annotated);
    assert!(at(&import(&manifests("", &[&web])), "drill.keep").is_none());
    assert!(at(&import(&manifests("", &[&web, &pay])), "drill.keep").is_some());
}

/// Generates values of an `int32` field from `min`, with emphasis on small ones and the limit.
fn int32(min: u32) -> impl Strategy<Value = u32> {
    prop_oneof![4 => min..4, 4 => min..200, 1 => Just(i32::MAX.unsigned_abs())]
}

fn int_or_percent() -> impl Strategy<Value = String> {
    let percent = (0..=100).prop_map(|percent| format!("{percent}%"));
    prop_oneof![
        int32(0).prop_map(|pods| pods.to_string()),
        percent,
        Just("null".to_owned())
    ]
}

prop_compose! {
    fn probe()(values in prop::array::uniform4(int32(0))) -> String {
        let [period, timeout, failures, delay] = values;
        format!(
            "{{httpGet: {{port: 80}}, periodSeconds: {period}, timeoutSeconds: {timeout}, \
             failureThreshold: {failures}, initialDelaySeconds: {delay}}}"
        )
    }
}

prop_compose! {
    fn autoscaler()(
        [min, more, window] in prop::array::uniform3(int32(0)),
        [target, step] in prop::array::uniform2(int32(1)),
        period in 1..=1_800,
        unit in prop::sample::select(&["Pods", "Percent"][..]),
    ) -> String {
        let (max, window) = (min.saturating_add(more).max(1), window.min(3_600));
        format!(
            "{{kind: HorizontalPodAutoscaler, spec: {{scaleTargetRef: {{name: web}}, \
             minReplicas: {min}, maxReplicas: {max}, targetCPUUtilizationPercentage: {target}, \
             behavior: {{scaleUp: {{stabilizationWindowSeconds: {window}, policies: \
             [{{type: {unit}, value: {step}, periodSeconds: {period}}}]}}}}}}}}"
        )
    }
}

prop_compose! {
    fn istio()(
        [errors, gateway_errors, attempts] in prop::array::uniform3(int32(0)),
        [interval, base, timeout] in prop::array::uniform3(
            prop::sample::select(&["1ms", "0.5s", "10s", "1h30m"][..])
        ),
        percent in 0..=100,
        is_split: bool,
        on in prop::sample::select(&["5xx", "reset", "429", "cancelled", "503"][..]),
    ) -> String {
        format!(
            "{{kind: DestinationRule, spec: {{host: web, trafficPolicy: {{outlierDetection: \
             {{consecutive5xxErrors: {errors}, consecutiveGatewayErrors: {gateway_errors}, \
             interval: {interval}, baseEjectionTime: {base}, maxEjectionPercent: {percent}, \
             splitExternalLocalOriginErrors: {is_split}}}}}}}}}\n---\n\
             {{kind: VirtualService, spec: {{http: [{{route: [{{destination: {{host: web}}}}], \
             retries: {{attempts: {attempts}, perTryTimeout: {timeout}, retryOn: '{on}'}}}}]}}}}"
        )
    }
}

proptest! {
    #[test]
    fn every_valid_manifest_gives_a_valid_scenario(
        kind in prop::sample::select(&["Deployment", "StatefulSet", "DaemonSet"][..]),
        [replicas, sleep, grace, min_ready] in prop::array::uniform4(int32(0)),
        [surge, unavailable, budget] in prop::array::uniform3(int_or_percent()),
        [readiness, liveness] in prop::array::uniform2(probe()),
        [request, limit] in prop::array::uniform2(
            prop::sample::select(&["null", "0", "1m", "0.5", "2", "1e3"][..])
        ),
        autoscaler in prop::option::of(autoscaler()),
        front in prop_oneof![
            istio(),
            prop::sample::select(&["nginx", "alb", "haproxy", "traefik", "kong"][..]).prop_map(ingress),
            prop::sample::select(&["eg", "nginx", "cilium"][..]).prop_map(gateway),
        ],
    ) {
        let more = format!(
            "        readinessProbe: {readiness}\n        livenessProbe: {liveness}\n        \
             lifecycle: {{preStop: {{sleep: {{seconds: {sleep}}}}}}}\n        \
             resources: {{requests: {{cpu: {request}}}, limits: {{cpu: {limit}}}}}\n      \
             terminationGracePeriodSeconds: {grace}\n  minReadySeconds: {min_ready}\n  \
             strategy: {{rollingUpdate: {{maxSurge: {surge}, maxUnavailable: {unavailable}}}}}\n"
        );
        let budget =
            format!("{{kind: PodDisruptionBudget, spec: {{selector: {{}}, minAvailable: {budget}}}}}");
        let text = manifests(&more, &[&front, &budget, &autoscaler.unwrap_or_default()])
            .replace("Deployment", kind)
            .replace("replicas: 4", &format!("replicas: {replicas}"));
        import(&text);
    }
}
