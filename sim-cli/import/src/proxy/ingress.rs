//! Ingresses: a load balancer in front of pods, to which it sends requests in place of their Service.

use super::kubernetes;
use super::yaml::Node;
use super::{Directive, Fleet, rest};

/// Controllers: a word of their class, what annotations for them begin with, and the system. The rest of an annotation is a directive.
const CONTROLLERS: [(&str, &str, &str); 4] = [
    ("nginx", "nginx.ingress.kubernetes.io/", "nginx"),
    ("alb", "alb.ingress.kubernetes.io/", "aws_alb"),
    ("haproxy", "haproxy.org/", "haproxy"),
    ("traefik", "traefik.ingress.kubernetes.io/", "traefik"),
];

/// The controller of an Ingress, and what it is told; `None` if lbsim does not know it, or the object is something else.
fn rules(
    object: Node<'_>,
    others: &[Node<'_>],
) -> Option<(&'static str, &'static str, Vec<Directive>)> {
    let notes = || object.entries("metadata.annotations");
    let of_note = notes().filter(|(key, _)| *key == "kubernetes.io/ingress.class");
    let of_note = of_note.map(|(_, class)| class.text()).next();
    let class = of_note.unwrap_or_else(|| object.text_of("spec.ingress_class_name"));
    let is_its = |prefix: &str| notes().any(|(key, _)| key.starts_with(prefix));
    let mut known = CONTROLLERS
        .into_iter()
        .filter(|_| object.text_of("kind") == "Ingress");
    let (word, prefix, system) =
        known.find(|(word, prefix, _)| class.contains(word) || is_its(prefix))?;
    // The ConfigMap of a controller says the same for all its Ingresses.
    let is_for_all = |other: &&Node<'_>| {
        let name = other.text_of("metadata.name");
        name.contains(word)
            && ["ingress", "-configuration"]
                .iter()
                .any(|own| name.contains(own))
    };
    let for_all = others
        .iter()
        .filter(is_for_all)
        .flat_map(|other| other.entries("data"));
    let own = notes().filter_map(|(key, value)| Some((key.strip_prefix(prefix)?, value)));
    let told = for_all.chain(own).flat_map(|(key, value)| {
        // Attributes of the ALB are a list, as in `idle_timeout.timeout_seconds=60,...`.
        let texts: Vec<String> = match key {
            list if list.ends_with("attributes") => value
                .text()
                .split(',')
                .map(|one| one.trim().replacen('=', " ", 1))
                .collect(),
            name => vec![format!("{name:.100} {:.200}", value.text())],
        };
        texts.into_iter().map(move |text| Directive {
            line: value.line(),
            text,
        })
    });
    let ingress = Directive {
        line: object.line(),
        text: format!("ingress {system}"),
    };
    Some((
        system,
        prefix,
        std::iter::once(ingress).chain(told).collect(),
    ))
}

/// Pods of a controller are in front of others, not beside them.
pub fn put_controller_in_front(fleets: &mut Vec<Fleet>) {
    let is_controller = |fleet: &Fleet| {
        fleet.name.contains("ingress")
            && CONTROLLERS
                .iter()
                .any(|(word, ..)| fleet.name.contains(word))
    };
    let Some(number) = fleets.iter().position(is_controller) else {
        return;
    };
    if fleets.iter().any(Fleet::is_behind_ingress) {
        let controller = fleets.remove(number);
        let behind = fleets.iter_mut().filter(|fleet| fleet.is_behind_ingress());
        behind.for_each(|fleet| fleet.put_behind(controller.clone()));
    }
}

impl Fleet {
    /// Returns whether the object is an Ingress whose controller is known.
    pub(super) fn put_behind_ingress(&mut self, object: Node<'_>, others: &[Node<'_>]) -> bool {
        let Some((system, prefix, rules)) = rules(object, others) else {
            return false;
        };
        let own = kubernetes::told(object);
        self.directives.retain(|one| {
            let is_read = one.text.starts_with(prefix) && own.contains(one);
            !is_read && rest(&one.text, "Ingress").is_none()
        });
        // What its Service says counts no more; an ALB has checks of its own.
        self.beside
            .extend(self.directives.extract_if(.., |Directive { text, .. }| {
                let is_check = rest(text, "pod.containers.readiness_probe").is_some();
                rest(text, "service").is_some() || system == "aws_alb" && is_check
            }));
        self.system = system;
        self.directives.extend(rules);
        true
    }

    pub(super) fn is_behind_ingress(&self) -> bool {
        self.directives
            .iter()
            .any(|one| one.text.starts_with("ingress "))
    }
}
