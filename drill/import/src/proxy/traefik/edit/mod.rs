//! Edits a service, its retry middleware and its transport.
//!
//! An [`Edit`] is first planned as a list of [`Operation`] values, which do not depend on the
//! syntax. The modules for YAML, TOML and labels then carry them out.

mod labels;
mod toml;
mod yaml;

use std::collections::BTreeMap;

use super::config::{
    Config, Definition, MIDDLEWARES, Origin, ROUTERS, SERVICES, Step, TRANSPORTS, transport_name,
};
use super::setting::{Setting, is_toml};
use crate::proxy::{Action, Edit, EditError, Place, Upstream};
use crate::{Location, SourceFile};

const MALFORMED: EditError = EditError::Unsafe("the edited file would be malformed");

/// A change to one definition.
struct Operation {
    origin: Origin,
    /// The key below `http`, such as [`ROUTERS`].
    section: &'static str,
    name: String,
    change: Change,
}

#[derive(Clone)]
enum Change {
    /// Merges a table into the definition, which is created if necessary.
    Merge(Setting),
    /// Removes the setting at this dotted path.
    Remove(String),
    /// Adds a middleware to a router, in place of `replaced` or else at the end.
    Attach {
        reference: String,
        replaced: Option<String>,
    },
}

pub(super) fn apply(
    files: &[SourceFile],
    upstream: &Upstream,
    edit: &Edit,
) -> Result<Vec<SourceFile>, EditError> {
    let config = Config::parse(files).map_err(|_| MALFORMED)?;
    let mut plan = Plan {
        service: config.service(&upstream.name).ok_or(EditError::NoPlace)?,
        config: &config,
        operations: Vec::new(),
    };
    let parse = |text: &str| Setting::parse(&SourceFile::new("edit", text)).map_err(|_| MALFORMED);
    match (edit.place, &edit.action) {
        (Place::Backend, Action::Set(text)) => plan.set_in_service(parse(text)?)?,
        (Place::Backend, Action::Remove(path)) => {
            let path = format!("loadBalancer.{path}");
            if plan.service.body.get(&path).is_some() {
                plan.change(plan.service, &Change::Remove(path));
            }
        }
        (Place::Routes, Action::Set(text)) => plan.set_retry(&parse(text)?)?,
        (Place::Transport, Action::Set(text)) => plan.set_in_transport(&parse(text)?)?,
        _ => return Err(EditError::NoPlace),
    }
    let mut edited = files.to_vec();
    for operation in &plan.operations {
        match &operation.origin {
            Origin::Api => return Err(EditError::NoPlace),
            Origin::Container(name) => labels::apply(&mut edited, name, operation)?,
            Origin::File(name) => {
                let file = edited.iter_mut().find(|file| file.name() == name);
                let file = file.ok_or(EditError::NoPlace)?;
                let apply = if is_toml(file) {
                    toml::apply
                } else {
                    yaml::apply
                };
                *file = apply(file, operation)?;
            }
        }
    }
    edited.retain(|file| !files.contains(file));
    Ok(edited)
}

fn retries_non_idempotent(middleware: &Definition) -> bool {
    let option = middleware.body.get("retry.retryNonIdempotentMethod");
    option.is_some_and(|option| !option.text.eq_ignore_ascii_case("false"))
}

struct Plan<'c> {
    config: &'c Config,
    service: &'c Definition,
    operations: Vec<Operation>,
}

impl<'c> Plan<'c> {
    /// Changes every copy of `definition`. Traefik drops a definition whose copies differ.
    fn change(&mut self, definition: &'c Definition, change: &Change) {
        let copies = self.config.copies_of(definition);
        self.operations.extend(copies.map(|copy| Operation {
            origin: copy.origin.clone(),
            section: copy.section,
            name: copy.name.clone(),
            change: change.clone(),
        }));
    }

    /// Defines `body` next to `neighbor`, and returns its name, which is based on the service's.
    fn create(
        &mut self,
        section: &'static str,
        suffix: &str,
        body: &Setting,
        neighbor: &'c Definition,
    ) -> String {
        let is_taken = |name: &str| {
            self.config.all(section).any(|it| it.name == name)
                || self.operations.iter().any(|it| it.name == name)
        };
        let base = format!("{}-{suffix}", self.service.name);
        let (mut name, mut number) = (base.clone(), 1);
        while is_taken(&name) {
            number += 1;
            name = format!("{base}-{number}");
        }
        let copies = self.config.copies_of(neighbor);
        self.operations.extend(copies.map(|copy| Operation {
            origin: copy.origin.clone(),
            section,
            name: name.clone(),
            change: Change::Merge(body.clone()),
        }));
        name
    }

    fn set_in_service(&mut self, new: Setting) -> Result<(), EditError> {
        let new = new.nest(["loadBalancer"].into_iter());
        let has = |path: &str| [&self.service.body, &new].map(|it| it.get(path).is_some());
        if has("loadBalancer.healthCheck") == [false, true]
            && new.get("loadBalancer.healthCheck.path").is_none()
        {
            return Err(EditError::Unsafe("the health check would have no path"));
        }
        // The default strategy applies without being written.
        let mut old = self.service.body.clone();
        if old.get("loadBalancer.strategy").is_none() {
            old.insert("loadBalancer.strategy", "wrr", &Location::default());
        }
        if !old.contains(&new) {
            self.change(self.service, &Change::Merge(new));
        }
        Ok(())
    }

    /// Returns the retry middleware that the requests of `router` pass through.
    fn retry_of(&self, router: &'c Definition) -> Result<Option<Step<'c>>, EditError> {
        let mut steps = self.config.steps(Some(router), self.service);
        // Two retry middlewares in a row multiply the attempts.
        steps.retain(|step| match step.middleware {
            Some(middleware) => middleware.body.get("retry").is_some(),
            None => step.reference.to_ascii_lowercase().contains("retry"),
        });
        match steps[..] {
            [] => Ok(None),
            [step] if step.middleware.is_some() => Ok(Some(step)),
            [_] => Err(EditError::Unsafe("the retry middleware is in another file")),
            _ => Err(EditError::Unsafe("a router has several retry middlewares")),
        }
    }

    /// Returns whether no requests to other services pass through `middleware`.
    fn is_exclusive(&self, middleware: &Definition) -> bool {
        let config = self.config;
        let is_used = |router, service| {
            let steps = config.steps(router, service).into_iter();
            let mut middlewares = steps.filter_map(|step| step.middleware);
            middlewares.any(|other| other.is_same(middleware))
        };
        let mut services = config.all(SERVICES).filter(|it| !it.is_same(self.service));
        let mut routers = config.all(ROUTERS).filter(|it| !self.is_only_target(it));
        // A router is paired with itself, because its service may be in another file.
        !services.any(|service| is_used(None, service))
            && !routers.any(|router| is_used(Some(router), router))
    }

    fn is_only_target(&self, router: &Definition) -> bool {
        let mut targets = self.config.targets(router).into_iter();
        targets.all(|(target, _)| target.is_some_and(|it| it.is_same(self.service)))
    }

    /// Gives every router of the service a retry middleware with the settings `new`.
    fn set_retry(&mut self, new: &Setting) -> Result<(), EditError> {
        let mut routers: Vec<(&Definition, Option<Step<'_>>)> = Vec::new();
        for router in self.config.routers_of(self.service) {
            let is_listed = routers.iter().any(|(other, _)| other.is_same(router));
            if !is_listed && (routers.is_empty() || !self.config.only_redirects(router)) {
                routers.push((router, self.retry_of(router)?));
            }
        }
        if routers.is_empty() || new.get("retry").is_none() {
            return Err(EditError::NoPlace);
        }
        routers.sort_by_key(|(_, step)| step.is_none());
        // The name and the provider of the middleware that has the new settings, by the old one.
        let mut updated: BTreeMap<Option<(&str, &str)>, (String, &str)> = BTreeMap::new();
        for (router, step) in routers {
            let old = step.and_then(|step| step.middleware);
            if let Some(old) = old.filter(|it| retries_non_idempotent(it)) {
                if !old.body.contains(new) {
                    return Err(EditError::Unsafe(
                        "with `retryNonIdempotentMethod`, more retries would run a POST again",
                    ));
                }
                // It stays out of `updated`, so that no other router gets it.
                continue;
            }
            let key = old.map(|old| (old.name.as_str(), old.provider.as_str()));
            if let Some(old) = old.filter(|it| it.body.contains(new) || self.is_exclusive(it)) {
                let current = (old.name.clone(), old.provider.as_str());
                if updated.insert(key, current).is_none() && !old.body.contains(new) {
                    self.change(old, &Change::Merge(new.clone()));
                }
                continue;
            }
            if !self.is_only_target(router) {
                return Err(EditError::Unsafe("a router also leads to another service"));
            }
            let listed = router.body.get("middlewares");
            if step.is_some_and(|step| !listed.is_some_and(|it| std::ptr::eq(it, step.referrer))) {
                return Err(EditError::Unsafe(
                    "other services share the retry middleware",
                ));
            }
            let any = updated.values().next().filter(|_| old.is_none());
            let (name, provider) = if let Some(existing) = updated.get(&key).or(any) {
                existing.clone()
            } else {
                let mut body = old.map(|old| old.body.clone()).unwrap_or_default();
                body.merge(new);
                if body.get("retry.attempts").is_none() {
                    return Err(EditError::Unsafe("the retry middleware needs `attempts`"));
                }
                let name = self.create(MIDDLEWARES, "retry", &body, router);
                (name, router.provider.as_str())
            };
            let reference = if provider == router.provider {
                name.clone()
            } else {
                format!("{name}@{provider}")
            };
            updated.insert(key, (name, provider));
            let replaced = step.map(|step| step.reference.to_owned());
            self.change(
                router,
                &Change::Attach {
                    reference,
                    replaced,
                },
            );
        }
        Ok(())
    }

    /// Updates the service's transport if no other service uses it, or else creates one.
    fn set_in_transport(&mut self, new: &Setting) -> Result<(), EditError> {
        let (config, service) = (self.config, self.service);
        let old = config.transport_of(service);
        if old.is_some_and(|old| old.contains(new)) {
            return Ok(());
        }
        let named = |it: &Definition| config.resolve(TRANSPORTS, transport_name(it)?, &it.provider);
        if let Some(transport) = named(service) {
            let mut others = config.all(SERVICES).filter(|it| !it.is_same(service));
            if !others.any(|other| named(other).is_some_and(|it| it.is_same(transport))) {
                self.change(transport, &Change::Merge(new.clone()));
                return Ok(());
            }
        }
        // Labels cannot define a transport.
        if !matches!(service.origin, Origin::File(_)) {
            return Err(EditError::NoPlace);
        }
        // A new transport does not inherit the TLS settings of the static configuration.
        let mut servers = service.body.children_at("loadBalancer.servers").iter();
        let may_need_tls = config.options.children.is_empty()
            && servers.any(|server| server.text_at("url").starts_with("https"));
        if old.is_none() && (may_need_tls || transport_name(service).is_some()) {
            return Err(EditError::Unsafe(
                "the current transport is in another file",
            ));
        }
        if old.is_some_and(|old| old.get("certificates").or(old.get("spiffe")).is_some()) {
            return Err(EditError::Unsafe("the shared transport has credentials"));
        }
        let mut body = old.cloned().unwrap_or_default();
        body.merge(new);
        let name = self.create(TRANSPORTS, "transport", &body, service);
        let mut reference = Setting::default();
        reference.insert("loadBalancer.serversTransport", &name, &Location::default());
        self.change(service, &Change::Merge(reference));
        Ok(())
    }
}
