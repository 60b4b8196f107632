//! Builds the upstream of a service from its settings, its routers and its transport.

use lbsim_redact::UserText;
use lbsim_redact::host;
use sim_core::config::SystemId;
use sim_core::settings::units::format_duration;

use super::config::{Config, Definition, MIDDLEWARES, ROUTERS, SERVICES, transport_name};
use super::rule::matches_root;
use super::setting::Setting;
use crate::proxy::directives::time_ns;
use crate::proxy::status::{LISTED_STATUSES, is_in_range, warn_about_partial_class};
use crate::proxy::{Directive, ServerEntry, Upstream};
use crate::{Diagnostic, DiagnosticKind, Mechanism};

const STATUS: &str = "middleware.retry.status";

fn servers(service: &Definition) -> impl Iterator<Item = ServerEntry> {
    let servers = service.body.children_at("loadBalancer.servers").iter();
    servers.map(|server| ServerEntry {
        name: host(server.text_at("url")).to_owned(),
        count: 1,
        directives: server.to_directives("server"),
        ..ServerEntry::default()
    })
}

pub(super) fn build(config: &Config, name: String, service: &Definition) -> Upstream {
    let mut upstream = Upstream {
        system: SystemId::Traefik,
        kind: "service".to_owned(),
        name,
        location: service.body.location.clone(),
        directives: service.body.to_directives("service"),
        servers: servers(service).collect(),
        version: config.version.as_ref().map(|numbers| {
            let numbers: Vec<String> = numbers.iter().map(u32::to_string).collect();
            numbers.join(".")
        }),
        ..Upstream::default()
    };
    let copies = config.copies_of(service);
    let containers = copies.filter_map(|copy| Some((config.container_of(copy)?, &copy.body)));
    let containers: Vec<_> = containers.collect();
    let needs_profile = containers.iter().all(|(it, _)| it.has_profiles());
    for (container, body) in containers {
        upstream
            .warnings
            .extend(container.warn_about_profiles(needs_profile));
        if needs_profile || !container.has_profiles() {
            container.add_to(&mut upstream, body, config);
        }
    }
    if let Some(status) = service.body.get("loadBalancer.healthCheck.status") {
        let field = ("service.loadBalancer.healthCheck.status", &status.location);
        upstream.read_check_statuses(field, |code| status.text.parse() == Ok(code));
    }
    read_routers(config, service, &mut upstream);
    if let Some(transport) = config.transport_of(service) {
        let directives = transport.to_directives("transport");
        upstream.directives.extend(directives);
    } else if transport_name(service).is_some() {
        let referrer = service.body.get("loadBalancer.serversTransport");
        let warning = referrer.map(|it| warn_about_missing("the `serversTransport`", it));
        let warning = warning.map(|it| it.affecting([Mechanism::ConnectTimeout]));
        upstream.warnings.extend(warning);
    }
    upstream
}

fn warn_about_missing(what: &str, referrer: &Setting) -> Diagnostic {
    let message = format!("{what} is not in the files, so it is not simulated");
    Diagnostic::at(DiagnosticKind::NotSimulated, &referrer.location, message)
        .with_help("also pass the file that defines it")
}

/// Applies the middlewares of the first router. Those that only the others have are reported.
fn read_routers(config: &Config, service: &Definition, upstream: &mut Upstream) {
    let routers = config.routers_of(service);
    let steps = config.steps(routers.first().copied(), service);
    let mut applied: Vec<&Definition> = steps.iter().filter_map(|it| it.middleware).collect();
    if config.all(ROUTERS).next().is_none() && applied.is_empty() {
        applied.extend(config.all(MIDDLEWARES));
        upstream.notes.extend(applied.first().map(|first| {
            let message = "the files have no routers, so all middlewares are assumed to apply";
            Diagnostic::at(DiagnosticKind::Note, &first.body.location, message)
        }));
    }
    let mut has_retry = false;
    for middleware in &applied {
        let directives = middleware.body.to_directives("middleware");
        match middleware.body.get("retry") {
            Some(_) if has_retry => upstream.unapplied.extend(directives),
            Some(retry) => {
                has_retry = true;
                read_retry(retry, directives, upstream);
                read_backoff(retry, upstream);
            }
            None => upstream.directives.extend(directives),
        }
    }
    for step in steps.iter().filter(|step| step.middleware.is_none()) {
        let what = format!(
            "the middleware `{:.100}`",
            UserText::from(step.reference).key_name()
        );
        let warning = warn_about_missing(&what, step.referrer);
        upstream
            .warnings
            .push(warning.affecting([Mechanism::Retries]));
    }
    let is_serving = |router: &&&Definition| !config.only_redirects(router);
    for router in routers.iter().skip(1).filter(is_serving) {
        let steps = config.steps(Some(router), service).into_iter();
        let middlewares: Vec<&Definition> = steps.filter_map(|step| step.middleware).collect();
        if has_retry && middlewares.iter().all(|it| it.body.get("retry").is_none()) {
            let message = "this router does not retry, but all requests are simulated with retries";
            let location = &router.body.location;
            let warning = Diagnostic::at(DiagnosticKind::Approximated, location, message);
            upstream.warnings.push(warning);
        }
        let others = middlewares
            .iter()
            .filter(|it| !applied.iter().any(|a| a.is_same(it)));
        let directives = others.flat_map(|it| it.body.to_directives("middleware"));
        upstream.unapplied.extend(directives);
    }
    if let Some(router) = routers.first() {
        read_share(config, router, service, upstream);
    }
}

/// Decides whether `service` is the default one, and warns if it shares `router` with others.
fn read_share(config: &Config, router: &Definition, service: &Definition, upstream: &mut Upstream) {
    let targets = config.targets(router);
    let shares = targets
        .iter()
        .filter(|(it, _)| it.is_some_and(|it| it.is_same(service)));
    let share: f64 = shares.map(|(_, share)| share).sum();
    upstream.is_standby = router.is_outranked;
    upstream.is_default = matches_root(router.body.text_at("rule"))
        && !router.is_outranked
        && targets.iter().all(|(_, other)| *other <= share);
    if targets.len() > 1
        && !(targets.len() == 2 && read_failover(config, router, service, upstream))
    {
        let message = format!(
            "this router sends {:.0}% of its requests to the service; its other services and \
             failover between them are not simulated",
            share * 100.0
        );
        let warning = Diagnostic::at(
            DiagnosticKind::DifferentSystem,
            &router.body.location,
            message,
        );
        upstream.warnings.push(warning);
    }
}

/// If `router` names a `failover` service whose main service is `service`, adds the servers of the
/// fallback with a lower priority. Returns whether it did.
fn read_failover(
    config: &Config,
    router: &Definition,
    service: &Definition,
    upstream: &mut Upstream,
) -> bool {
    let resolve =
        |from: &Definition, path| config.resolve(SERVICES, from.body.text_at(path), &from.provider);
    let Some(failover) = resolve(router, "service") else {
        return false;
    };
    let (Some(main), Some(fallback)) = (
        resolve(failover, "failover.service"),
        resolve(failover, "failover.fallback"),
    ) else {
        return false;
    };
    // Only a health check makes Traefik fail over. `errors` also does so for single requests.
    if !main.is_same(service)
        || main.body.get("loadBalancer.healthCheck").is_none()
        || failover.body.get("failover.errors").is_some()
        || servers(fallback).next().is_none()
    {
        return false;
    }
    for mut server in servers(fallback) {
        let location = failover.body.location.clone();
        server
            .directives
            .push(Directive::new(location, "failover.fallback"));
        upstream.servers.push(server);
    }
    upstream.merged.push(fallback.name.clone());
    let message = "the servers of the fallback are simulated with the health check and the other \
                   settings of the main service";
    upstream.add_warning(
        DiagnosticKind::Approximated,
        &fallback.body.location,
        message,
        "",
    );
    true
}

/// Replaces the ranges in `status` with the conditions that lead to a retry.
///
/// Traefik returns 502 if a connection fails or breaks, and 504 after a timeout. `status` matches
/// these responses too. This was confirmed with Traefik 3.7.
fn read_retry(retry: &Setting, mut directives: Vec<Directive>, upstream: &mut Upstream) {
    directives.retain(|directive| directive.arguments(STATUS).is_none());
    if let Some(status) = retry.get("status") {
        let is_listed = |code: &u16| status.words().any(|range| is_in_range(range, *code));
        let codes: Vec<u16> = LISTED_STATUSES.into_iter().filter(is_listed).collect();
        let mut conditions: Vec<String> = codes.iter().map(u16::to_string).collect();
        if retry.text_at("disableRetryOnNetworkError") != "true" {
            conditions.push("network-error".to_owned());
        }
        let location = status.location.clone();
        let warning = warn_about_partial_class(STATUS, &codes, &location);
        upstream.warnings.extend(warning);
        let text = if conditions.is_empty() {
            format!("{STATUS} none")
        } else {
            format!("{STATUS} {}", conditions.join(","))
        };
        upstream.directives.push(Directive::new(location, text));
    }
    upstream.directives.extend(directives);
}

/// Traefik waits between 0.5 and 1.5 times a delay that starts at `initialInterval` and doubles
/// over all attempts. Source: `newBackOff` in `pkg/middlewares/retry`.
fn read_backoff(retry: &Setting, upstream: &mut Upstream) {
    let Some(interval) = retry.get("initialInterval") else {
        return;
    };
    let Some(interval_ns) = time_ns(&interval.text, SystemId::Traefik) else {
        let message = "the value of `initialInterval` cannot be converted, so retries do not wait";
        return upstream.add_warning(
            DiagnosticKind::NotSimulated,
            &interval.location,
            message,
            "",
        );
    };
    if interval_ns == 0 {
        return;
    }
    let attempts: u32 = retry.text_at("attempts").parse().unwrap_or(0);
    // Rounding makes the result the same on every platform.
    let growth = (100.0 * f64::from(attempts.max(2) - 1).recip().exp2()).round() / 100.0;
    let base = format_duration(interval_ns.saturating_mul(3) / 2);
    let field = ("middleware.retry.initialInterval", &interval.location);
    upstream.derive("workload.retries.backoff.base", base, field);
    upstream.set_default("workload.retries.backoff.growth", growth);
    upstream.set_default("workload.retries.backoff.jitter", 0.67);
}
