//! Resolves what applies to each proxy section: its `defaults`, its servers and its frontends.

use super::acl::{Request, evaluate};
use super::server::{self, Server};
use crate::proxy::BrokenRoute;
use crate::proxy::chain::port;
use crate::syntax::haproxy::{Conditional, Tree};
use crate::syntax::statement::Statement;

/// The options that select the protocol of health checks. The last one applies.
const CHECK_PROTOCOLS: &str = "httpchk tcp-check redis-check mysql-check pgsql-check smtpchk \
                               ldap-check ssl-hello-chk spop-check external-check";
/// The keywords that have one value, so that a later statement overrides an earlier one.
const SINGLE_VALUED: &str = "mode balance hash-type hash-balance-factor retries retry-on maxconn \
                             fullconn cookie default_backend http-reuse stick-table";

/// The proxy sections of one HAProxy process.
pub struct Config<'t> {
    tree: &'t Tree,
    /// The `frontend`, `backend` and `listen` sections, in file order.
    proxies: Vec<Proxy<'t>>,
}

/// A `defaults`, `frontend`, `backend` or `listen` section.
pub struct Proxy<'t> {
    /// The section, with its statements.
    pub section: &'t Statement,
    /// The statements that it inherits from `defaults`, from the outermost section inward.
    pub inherited: Vec<&'t Statement>,
}

/// What a statement sets. Of the statements with the same setting, only the last one applies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Setting<'t> {
    /// A keyword with one value, such as `balance`.
    Keyword(&'t str),
    /// `timeout NAME`.
    Timeout(&'t str),
    /// `option NAME`, `no option NAME` or `default option NAME`.
    Option(&'t str),
    /// `option httpchk` or another protocol of health checks.
    CheckProtocol,
}

/// Returns whether the space-separated `list` contains `word`.
pub(super) fn is_listed(list: &str, word: &str) -> bool {
    list.split(' ').any(|listed| listed == word)
}

/// Returns whether `statement` is `no option NAME` or `default option NAME`.
pub(super) fn is_negation(statement: &Statement) -> bool {
    matches!(statement.name(), "no" | "default") && statement.argument(0) == Some("option")
}

impl<'t> Setting<'t> {
    /// Returns the setting of `statement`, or `None` if such statements add up, as rules do.
    pub fn of(statement: &'t Statement) -> Option<Self> {
        let name = statement.argument(usize::from(is_negation(statement)));
        match statement.name() {
            "timeout" => name.map(Self::Timeout),
            keyword if keyword == "option" || is_negation(statement) => name.map(|name| {
                if is_listed(CHECK_PROTOCOLS, name) {
                    Self::CheckProtocol
                } else {
                    Self::Option(name)
                }
            }),
            keyword => is_listed(SINGLE_VALUED, keyword).then_some(Self::Keyword(keyword)),
        }
    }
}

impl<'t> Proxy<'t> {
    /// Returns the name of the section, or an empty string if it has none.
    pub fn name(&self) -> &'t str {
        self.section.argument(0).unwrap_or_default()
    }

    /// Iterates over the inherited statements and then over those of the section.
    pub(super) fn statements(&self) -> impl DoubleEndedIterator<Item = &'t Statement> {
        let inherited = self.inherited.iter().copied();
        inherited.chain(self.section.children())
    }

    /// Iterates over the statements that start with `keyword`.
    pub(super) fn all(&self, keyword: &str) -> impl Iterator<Item = &'t Statement> {
        self.statements().filter(move |it| it.name() == keyword)
    }

    /// Returns the statements that apply: those that are neither overridden nor switched off.
    pub fn effective_statements(&self) -> Vec<&'t Statement> {
        let mut settings = Vec::new();
        let mut is_last = |setting| {
            let is_new = !settings.contains(&setting);
            settings.extend(is_new.then_some(setting));
            is_new
        };
        let mut statements: Vec<&Statement> = self
            .statements()
            .rev()
            .filter(|it| Setting::of(it).is_none_or(&mut is_last) && !is_negation(it))
            .collect();
        statements.reverse();
        statements
    }

    /// Returns the statement that applies for `setting`, unless it is switched off.
    pub(super) fn get(&self, setting: Setting<'_>) -> Option<&'t Statement> {
        let last = self
            .statements()
            .rfind(|it| Setting::of(it) == Some(setting));
        last.filter(|statement| !is_negation(statement))
    }

    /// Returns the first argument of a keyword that has one value, such as `mode`.
    pub(super) fn value(&self, keyword: &str) -> Option<&'t str> {
        self.get(Setting::Keyword(keyword))?.argument(0)
    }

    /// Returns whether the section has `mode http`. The default mode is `tcp`.
    pub fn is_http(&self) -> bool {
        self.value("mode") == Some("http")
    }

    /// Returns whether `timeout tunnel` replaces `timeout server` for all connections.
    pub(super) fn has_tunnel_timeout(&self) -> bool {
        !self.is_http() && self.get(Setting::Timeout("tunnel")).is_some()
    }

    /// Returns the protocol of the health checks, such as `httpchk`.
    pub(super) fn check_protocol(&self) -> Option<&'t str> {
        self.get(Setting::CheckProtocol)?.argument(0)
    }

    /// Returns the `tcp-check` or `http-check` rules. Those of the section replace inherited ones.
    pub fn check_rules(&self, keyword: &str) -> Vec<&'t Statement> {
        let rules = self.section.children().iter();
        let rules: Vec<&Statement> = rules.filter(|it| it.name() == keyword).collect();
        if rules.is_empty() {
            self.all(keyword).collect()
        } else {
            rules
        }
    }

    /// Returns whether a health check waits for a response from the application. Otherwise it only
    /// connects, which also succeeds if the server hangs.
    pub fn checks_expect_response(&self) -> bool {
        match self.check_protocol() {
            Some("tcp-check") => self
                .check_rules("tcp-check")
                .into_iter()
                .any(is_expectation),
            Some("external-check") | None => false,
            Some(_) => true,
        }
    }

    /// Returns the servers with the options that apply to each.
    pub fn servers(&self) -> Vec<Server<'t>> {
        server::resolve(self.statements())
    }

    /// Iterates over the addresses on which the section listens.
    pub(super) fn addresses(&self) -> impl Iterator<Item = &'t str> {
        let lists = self.all("bind").filter_map(|bind| bind.argument(0));
        lists.flat_map(|list| list.split(','))
    }

    /// Returns the `maxconn` statement, unless it is `maxconn 0`, which means no limit.
    pub(super) fn limit(&self) -> Option<&'t Statement> {
        let statement = self.get(Setting::Keyword("maxconn"));
        statement.filter(|it| it.argument(0) != Some("0"))
    }

    /// Returns whether the section is not `disabled`.
    pub(super) fn is_enabled(&self) -> bool {
        let mut names = self.statements().map(Statement::name);
        names.rfind(|name| matches!(*name, "enabled" | "disabled")) != Some("disabled")
    }

    /// Returns the name of the backend for the requests that no specific rule matches.
    fn default_target(&self) -> Option<&'t str> {
        let matches_root = |rule: &&Statement| {
            let condition: Vec<&str> = rule.arguments().skip(1).collect();
            !is_dynamic(rule.argument(0).unwrap_or_default())
                && evaluate(&condition, Request::Root, self) == Some(true)
        };
        match self.all("use_backend").find(matches_root) {
            Some(rule) => rule.argument(0),
            None => self.value("default_backend").or(self.local_target()),
        }
    }

    /// Returns the name of a `listen` section that has servers.
    fn local_target(&self) -> Option<&'t str> {
        let has_servers = self.statements().any(server::is_server);
        has_servers.then(|| self.name())
    }

    /// Iterates over the names of all backends to which the section sends requests.
    fn targets(&self) -> impl Iterator<Item = &'t str> {
        let by_rule = self.all("use_backend").filter_map(|rule| rule.argument(0));
        by_rule.chain(self.value("default_backend").or(self.local_target()))
    }

    /// Returns whether the section can send requests to `backend`.
    fn sends_to(&self, backend: &Self) -> bool {
        std::ptr::eq(self, backend)
            || self.targets().any(|target| match target.split_once("%[") {
                Some((prefix, _)) => backend.name().starts_with(prefix),
                None => target == backend.name(),
            })
    }

    /// Returns a value that is highest for the frontend that most likely carries the site's
    /// traffic. A frontend on port 80 often only redirects to port 443.
    fn prominence(&self) -> (bool, bool, bool) {
        let listens_on = |number| self.addresses().any(|address| port(address) == number);
        (self.is_http(), listens_on("443"), listens_on("80"))
    }
}

/// Returns whether a `tcp-check` or `http-check` rule waits for data from the server.
pub(super) fn is_expectation(rule: &Statement) -> bool {
    rule.argument(0) == Some("expect")
}

/// Returns whether the name of a backend is computed from each request.
fn is_dynamic(target: &str) -> bool {
    target.contains("%[")
}

impl<'t> Config<'t> {
    /// Resolves the inheritance between the sections of `tree`.
    ///
    /// A proxy inherits from the `defaults` section that `from` names, or else from the most recent
    /// one. A `defaults` section inherits only with `from`.
    pub fn new(tree: &'t Tree) -> Self {
        let (mut defaults, mut proxies) = (Vec::<Proxy<'t>>::new(), Vec::new());
        for section in &tree.sections {
            let is_defaults = section.name() == "defaults";
            if !is_defaults && !matches!(section.name(), "frontend" | "backend" | "listen") {
                continue;
            }
            let base = match section.arguments().skip_while(|it| *it != "from").nth(1) {
                Some(name) => defaults.iter().rfind(|base| base.name() == name),
                None => defaults.last().filter(|_| !is_defaults),
            };
            let inherited = base.into_iter().flat_map(Proxy::statements).collect();
            let list = if is_defaults {
                &mut defaults
            } else {
                &mut proxies
            };
            list.push(Proxy { section, inherited });
        }
        Self { tree, proxies }
    }

    /// Returns the `backend` or `listen` section with this name.
    pub fn backend(&self, name: &str) -> Option<&Proxy<'t>> {
        self.backends().find(|backend| backend.name() == name)
    }

    pub(super) const fn tree(&self) -> &'t Tree {
        self.tree
    }

    /// Iterates over the `backend` and `listen` sections.
    pub(super) fn backends(&self) -> impl Iterator<Item = &Proxy<'t>> {
        let proxies = self.proxies.iter();
        proxies.filter(|proxy| proxy.section.name() != "frontend")
    }

    /// Iterates over the enabled `frontend` and `listen` sections.
    pub(super) fn frontends(&self) -> impl DoubleEndedIterator<Item = &Proxy<'t>> {
        let proxies = self.proxies.iter();
        proxies.filter(|proxy| proxy.section.name() != "backend" && proxy.is_enabled())
    }

    /// Returns the frontends that send requests to `backend`, with the main one first. A `listen`
    /// section is its own frontend.
    pub fn frontends_of(&self, backend: &Proxy<'t>) -> Vec<&Proxy<'t>> {
        let mut frontends: Vec<_> = self.frontends().filter(|it| it.sends_to(backend)).collect();
        frontends.sort_by_key(|frontend| std::cmp::Reverse(frontend.prominence()));
        frontends
    }

    /// Returns the names of the backends that take the main traffic: the default backends of the
    /// most prominent frontends. If these have no servers, all their backends are returned.
    pub(super) fn default_backends(&self) -> Vec<&'t str> {
        let has_servers = |name: &&str| self.backend(name).and_then(Proxy::local_target).is_some();
        let routes = |it: &&Proxy<'t>| {
            it.targets()
                .any(|name| is_dynamic(name) || has_servers(&name))
        };
        let mut main: Vec<&Proxy<'t>> = self.frontends().filter(routes).collect();
        let highest = main.iter().map(|frontend| frontend.prominence()).max();
        main.retain(|frontend| Some(frontend.prominence()) == highest);
        let defaults = main.iter().filter_map(|frontend| frontend.default_target());
        let defaults: Vec<&str> = defaults.filter(has_servers).collect();
        if !defaults.is_empty() {
            return defaults;
        }
        let is_used = |backend: &&Proxy<'t>| main.iter().any(|it| it.sends_to(backend));
        self.backends().filter(is_used).map(Proxy::name).collect()
    }

    /// Iterates over the `global` sections.
    pub fn globals(&self) -> impl Iterator<Item = &'t Statement> {
        self.tree.sections.iter().filter(|it| it.name() == "global")
    }

    /// Returns the `maxconn` statement of the process. HAProxy ignores all but the first.
    pub(super) fn global_limit(&self) -> Option<&'t Statement> {
        let mut statements = self.globals().flat_map(Statement::children);
        statements.find(|statement| statement.name() == "maxconn")
    }

    /// Returns the `maxconn` statement that limits the connections to `backend`: that of its main
    /// frontend or that of the process, whichever is lower.
    pub fn connection_limit(&self, backend: &Proxy<'t>) -> Option<&'t Statement> {
        let of_frontend = match self.frontends_of(backend).first() {
            Some(frontend) => frontend.limit(),
            // The frontend is in another file, and probably has the same `defaults`.
            None => backend
                .inherited
                .iter()
                .copied()
                .rfind(|it| it.name() == "maxconn"),
        };
        let limits = of_frontend.into_iter().chain(self.global_limit());
        let limits = limits.filter(|limit| limit.argument(0) != Some("0"));
        limits.min_by_key(|limit| count_of(limit).unwrap_or(u32::MAX))
    }

    /// Returns the backend and the server whose health checks decide the state of `server`, which
    /// belongs to `backend`. Returns `None` unless `track` leads to a server in the files.
    pub fn tracked<'c>(
        &'c self,
        mut backend: &'c Proxy<'t>,
        server: &Server<'t>,
    ) -> Option<(&'c Proxy<'t>, Server<'t>)> {
        let mut visited = Vec::new();
        let mut target = server.value("track")?;
        while !visited.contains(&target) {
            visited.push(target);
            let (backend_name, name) = target.split_once('/').unwrap_or((backend.name(), target));
            backend = self.backend(backend_name)?;
            let server = backend.servers().into_iter().find(|it| it.is_named(name))?;
            match server.value("track") {
                Some(next) => target = next,
                None => return Some((backend, server)),
            }
        }
        None
    }

    /// Returns the backend that defines the health checks of the servers of `backend`. It is another
    /// one if they only track its servers.
    pub fn checked_backend<'c>(&'c self, backend: &'c Proxy<'t>) -> &'c Proxy<'t> {
        let servers = backend.servers();
        if servers.iter().any(|server| server.has("check")) {
            return backend;
        }
        let tracked = servers.iter().find_map(|it| self.tracked(backend, it));
        tracked.map_or(backend, |(tracked, _)| tracked)
    }

    /// Returns whether a server of another backend tracks one of `backend`.
    pub(super) fn is_tracked(&self, backend: &Proxy<'t>) -> bool {
        let servers = self.backends().flat_map(Proxy::servers);
        let mut targets = servers.filter_map(|server| server.value("track")?.split_once('/'));
        targets.any(|(name, _)| name == backend.name())
    }

    /// Iterates over the `.if` blocks that make a part of `section` conditional.
    pub(super) fn conditionals_in(
        &self,
        section: &'t Statement,
    ) -> impl Iterator<Item = &'t Conditional> {
        let encloses = |block: &Conditional| {
            block.contains(section) && block.statement.span.end > section.span.end
        };
        let blocks = self.tree.conditionals.iter();
        blocks.filter(move |block| block.overlaps(section) && !encloses(block))
    }

    /// Returns the rules of the frontends that name a missing or disabled backend.
    pub(super) fn broken_routes(&self) -> Vec<BrokenRoute> {
        let rules = self.frontends().flat_map(|frontend| {
            let default = frontend.get(Setting::Keyword("default_backend"));
            frontend.all("use_backend").chain(default)
        });
        let routes = rules.filter_map(|rule| {
            let target = rule.argument(0)?;
            let backend = self.backend(target);
            let is_fixed = !is_dynamic(target) && !target.contains('$');
            (is_fixed && !backend.is_some_and(Proxy::is_enabled)).then(|| BrokenRoute {
                location: rule.location(),
                target: target.to_owned(),
                is_disabled: backend.is_some(),
            })
        });
        routes.collect()
    }

    /// Returns whether the process listens somewhere and defines every backend that it uses.
    pub(super) fn is_complete(&self) -> bool {
        let mut targets = self.frontends().flat_map(Proxy::targets).peekable();
        targets.peek().is_some()
            && targets.all(|target| is_dynamic(target) || self.backend(target).is_some())
    }

    /// Returns whether one process cannot have the sections of both configurations.
    pub(super) fn conflicts_with(&self, other: &Self) -> bool {
        let mut addresses = self.frontends().flat_map(Proxy::addresses);
        let is_bound = |address| {
            other
                .frontends()
                .flat_map(Proxy::addresses)
                .any(|it| it == address)
        };
        addresses.any(is_bound) || self.backends().any(|it| other.backend(it.name()).is_some())
    }
}

/// Returns the first argument of `statement` as a number.
pub(super) fn count_of(statement: &Statement) -> Option<u32> {
    statement.argument(0)?.parse().ok()
}
