//! Finds the sites of a Caddyfile and their `reverse_proxy` directives.

use lbsim_redact::host;
use lbsim_redact::is_name;
use sim_core::UserError;

use super::PROXY_DIRECTIVES;
use super::expand::Expansion;
use crate::SourceFile;
use crate::proxy::include::Include;
use crate::syntax::statement::Statement;

/// The directives whose blocks contain routes, each with an optional matcher.
const ROUTE_DIRECTIVES: [&str; 3] = ["handle", "handle_path", "route"];
/// The directives whose routes run only after an error or a response.
const FALLBACK_DIRECTIVES: [&str; 3] = ["handle_errors", "handle_response", "intercept"];
/// The order in which Caddy runs directives outside of `route`. Those of one entry are sorted
/// together. Source: Caddy caddyconfig/httpcaddyfile/directives.go, `sortRoutes`.
const DIRECTIVE_ORDER: [&[&str]; 5] = [
    &["invoke"],
    &["handle", "handle_path"],
    &["route"],
    &["reverse_proxy"],
    &["php_fastcgi"],
];

/// The files of one Caddy, with their imports expanded.
pub struct Caddyfile {
    /// The top-level statements of each main file.
    main_files: Vec<Vec<Statement>>,
    /// The imports that match neither a snippet nor a file.
    pub(super) missing: Vec<Include>,
}

/// A `reverse_proxy` or `php_fastcgi` directive at one position in a site.
pub struct ReverseProxy<'c> {
    /// The directive with its block.
    pub statement: &'c Statement,
    /// The address of the site, followed by the named matchers, such as `example.com@ws`. A path may
    /// be a secret, so the first server stands for it, as in `example.com-to-api:80`. It is unique.
    pub(super) name: String,
    /// Whether it takes the requests of its site that no specific matcher selects.
    pub(super) is_default: bool,
    /// Whether it runs only after an error or a response.
    pub(super) is_fallback: bool,
    /// The address of its site.
    pub(super) site: String,
}

/// What the site and the blocks around a directive say about its requests.
#[derive(Clone, Default)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent")]
struct Scope<'c> {
    site: String,
    /// The name of the site, followed by the named matchers.
    name: String,
    /// The definitions of named matchers, from the outermost block inward.
    matchers: Vec<&'c Statement>,
    /// Whether a matcher is a specific path.
    has_path: bool,
    /// Whether a matcher selects only specific requests.
    is_specific: bool,
    is_fallback: bool,
    /// Whether the block belongs to a named route.
    is_invoked: bool,
}

/// The methods for which `lb_retry_match` allows a retry after a request was sent. `None` means that
/// it depends on more than the method.
pub(super) struct RetriedMethods {
    pub get: Option<bool>,
    pub post: Option<bool>,
}

struct Site<'c> {
    /// `None` for directives that are outside of any site, as in a file that is meant to be imported.
    header: Option<&'c Statement>,
    directives: &'c [Statement],
}

/// Returns whether `statement` contains routes or forwards requests.
fn is_directive(statement: &Statement) -> bool {
    let mut names = ROUTE_DIRECTIVES.iter().chain(&PROXY_DIRECTIVES);
    names.any(|name| *name == statement.name())
}

/// Returns the first argument of `statement` if it is a matcher: `*`, a path, or `@name`.
fn matcher(statement: &Statement) -> Option<&str> {
    statement
        .argument(0)
        .filter(|it| it.starts_with(['/', '*', '@']))
}

/// Returns the statements in the block of `outer` in the order in which Caddy tries them.
fn in_execution_order<'c>(outer: &str, block: &'c [Statement]) -> Vec<&'c Statement> {
    let mut statements: Vec<&Statement> = block.iter().collect();
    if outer != "route" {
        statements.sort_by_key(|statement| {
            let mut order = DIRECTIVE_ORDER.iter();
            let position = order.position(|names| names.contains(&statement.name()));
            let has_matcher = matcher(statement).is_some_and(|it| it != "*");
            (position.unwrap_or(DIRECTIVE_ORDER.len()), !has_matcher)
        });
    }
    statements
}

/// Returns whether a matcher, which consists of `words` and `block`, accepts a GET request that has
/// no specific path, host or header.
fn is_general(words: &[&str], block: &[Statement]) -> bool {
    match words {
        [] => block.iter().all(|line| {
            let words: Vec<&str> = line.words.iter().map(|word| &*word.value).collect();
            is_general(&words, line.children())
        }),
        // Counting the negations avoids a recursion that the file controls.
        ["not", ..] => {
            let count = words.iter().take_while(|word| **word == "not").count();
            is_general(&words[count..], block) == (count % 2 == 0)
        }
        ["path", paths @ ..] => paths.iter().any(|path| matches!(*path, "*" | "/*")),
        ["method", methods @ ..] => methods.contains(&"GET"),
        _ => false,
    }
}

impl Scope<'_> {
    /// Returns the scope of the requests that the matcher of `statement` selects.
    fn narrow(&self, statement: &Statement) -> Self {
        let mut scope = self.clone();
        match matcher(statement) {
            None | Some("*" | "/*") => {}
            Some(name) if name.starts_with('@') => {
                if name[1..].split('.').all(is_name) {
                    scope.name += name;
                }
                let definition = self.matchers.iter().rfind(|it| it.name() == name);
                scope.is_specific |= !definition.is_some_and(|it| {
                    is_general(&it.arguments().collect::<Vec<_>>(), it.children())
                });
            }
            Some(_) => (scope.has_path, scope.is_specific) = (true, true),
        }
        scope
    }
}

/// Returns whether a statement that `is_target` selects is in `block`, at any depth. If so, adds the
/// statements beside it and beside each block around it to `others`.
fn collect_around<'c>(
    block: &'c [Statement],
    is_target: &dyn Fn(&Statement) -> bool,
    others: &mut Vec<&'c Statement>,
) -> bool {
    let has_target =
        |it: &'c Statement| is_target(it) || collect_around(it.children(), is_target, others);
    let Some(position) = block.iter().position(has_target) else {
        return false;
    };
    others.extend(block[..position].iter().chain(&block[position + 1..]));
    true
}

impl<'c> Site<'c> {
    fn addresses(&self) -> impl Iterator<Item = &'c str> + use<'c> {
        let words = self.header.into_iter().flat_map(|header| &header.words);
        let addresses = words.map(|word| word.value.trim_end_matches(','));
        addresses.filter(|address| !address.is_empty())
    }

    fn name(&self) -> String {
        let address = self.addresses().next().map_or("caddy", host);
        match address.strip_prefix(':') {
            Some(port) => format!("port-{port}"),
            None if address.is_empty() => "caddy".to_owned(),
            None => address.to_owned(),
        }
    }
}

impl Caddyfile {
    /// Parses `files` and expands their imports.
    ///
    /// # Errors
    ///
    /// Fails if a file is malformed or if the imports form a cycle.
    pub fn parse(files: &[SourceFile]) -> Result<Self, UserError> {
        let (mut main_files, mut missing) = (Vec::new(), Vec::new());
        for expansion in Expansion::of_main_files(files)? {
            main_files.push(expansion.statements);
            missing.extend(expansion.missing);
        }
        Ok(Self {
            main_files,
            missing,
        })
    }

    /// Returns the directive of the upstream with this name.
    pub fn proxy(&self, name: &str) -> Option<ReverseProxy<'_>> {
        self.proxies().into_iter().find(|proxy| proxy.name == name)
    }

    /// Returns the other directives that can affect the requests of `proxy`: those in its site, and
    /// in each block around it.
    pub fn directives_around(&self, proxy: &ReverseProxy<'_>) -> Vec<&Statement> {
        let is_proxy = |it: &Statement| std::ptr::eq(it, proxy.statement);
        let mut directives = Vec::new();
        let mut routes = self.top_level().filter(|it| it.name().starts_with("&("));
        let is_invoked = routes.any(|it| collect_around(it.children(), &is_proxy, &mut directives));
        let is_target = |it: &Statement| is_proxy(it) || is_invoked && it.name() == "invoke";
        for site in self.sites() {
            collect_around(site.directives, &is_target, &mut directives);
            // A site without braces starts with its header.
            directives.retain(|it| site.header.is_none_or(|header| !std::ptr::eq(*it, header)));
        }
        directives
    }

    /// Returns the statements in the block of global options.
    pub fn global_options(&self) -> &[Statement] {
        self.global_option(&[]).map_or(&[], Statement::children)
    }

    /// Returns the proxy directives of each site, in the order in which Caddy tries them. One in a
    /// snippet occurs once for each import.
    pub(super) fn proxies(&self) -> Vec<ReverseProxy<'_>> {
        let mut proxies = Vec::new();
        for site in self.sites() {
            let scope = Scope {
                site: site.name(),
                name: site.name(),
                ..Scope::default()
            };
            let start = proxies.len();
            self.collect("", site.directives, scope, &mut proxies);
            // The first one that accepts all requests leaves none for the others.
            let defaults = proxies[start..].iter_mut().filter(|it| it.is_default);
            defaults.skip(1).for_each(|proxy| proxy.is_default = false);
        }
        let mut counts = std::collections::BTreeMap::<String, usize>::new();
        for proxy in &mut proxies {
            let count = counts.entry(proxy.name.clone()).or_default();
            *count += 1;
            if *count > 1 {
                proxy.name = format!("{}~{count}", proxy.name);
            }
        }
        proxies
    }

    /// Adds the proxy directives in `block`, which belongs to the directive named `outer`.
    fn collect<'c>(
        &'c self,
        outer: &str,
        block: &'c [Statement],
        mut scope: Scope<'c>,
        proxies: &mut Vec<ReverseProxy<'c>>,
    ) {
        let definitions = block.iter().filter(|it| it.name().starts_with('@'));
        scope.matchers.extend(definitions);
        for statement in in_execution_order(outer, block) {
            match statement.name() {
                "invoke" if !scope.is_invoked => {
                    let route = format!("&({})", statement.arguments().last().unwrap_or_default());
                    for route in self.top_level().filter(|it| it.name() == route) {
                        let inner = Scope {
                            is_invoked: true,
                            ..scope.narrow(statement)
                        };
                        self.collect("", route.children(), inner, proxies);
                    }
                }
                keyword if FALLBACK_DIRECTIVES.contains(&keyword) => {
                    let inner = Scope {
                        name: format!("{}/{keyword}", scope.name),
                        is_fallback: true,
                        ..scope.clone()
                    };
                    self.collect(keyword, statement.children(), inner, proxies);
                }
                keyword if is_directive(statement) => {
                    let inner = scope.narrow(statement);
                    if PROXY_DIRECTIVES.contains(&keyword) {
                        proxies.push(ReverseProxy::new(statement, &inner));
                    }
                    self.collect(keyword, statement.children(), inner, proxies);
                }
                _ => {}
            }
        }
    }

    fn top_level(&self) -> impl Iterator<Item = &Statement> {
        self.main_files.iter().flatten()
    }

    fn sites(&self) -> Vec<Site<'_>> {
        let mut sites = Vec::new();
        for statements in &self.main_files {
            for (position, statement) in statements.iter().enumerate() {
                let name = statement.name();
                if matches!(name, "" | "import") || name.starts_with("&(") {
                    continue;
                }
                let header =
                    (!is_directive(statement) && !name.starts_with('@')).then_some(statement);
                if let (Some(_), Some(directives)) = (header, &statement.block) {
                    sites.push(Site { header, directives });
                } else {
                    // The only site of a file needs no braces.
                    let directives = &statements[position..];
                    sites.push(Site { header, directives });
                    break;
                }
            }
        }
        sites
    }

    /// Returns the global option at `path`, such as `["servers", "timeouts", "idle"]`.
    pub(super) fn global_option(&self, path: &[&str]) -> Option<&Statement> {
        let options = self.top_level().find(|it| it.words.is_empty())?;
        path.iter().try_fold(options, |outer, name| {
            outer.children().iter().rfind(|it| it.name() == *name)
        })
    }

    /// Returns the ports of all sites.
    pub(super) fn ports(&self) -> Vec<String> {
        let [http, https] = [("http_port", "80"), ("https_port", "443")].map(|(name, default)| {
            let option = self.global_option(&[name]);
            option.and_then(|it| it.argument(0)).unwrap_or(default)
        });
        let addresses = self.sites().into_iter().flat_map(|site| site.addresses());
        let ports = addresses.map(|address| match host(address).rsplit_once(':') {
            Some((_, port)) if port.parse::<u16>().is_ok() => port,
            _ if address.starts_with("http://") => http,
            _ => https,
        });
        ports.map(str::to_owned).collect()
    }
}

impl<'c> ReverseProxy<'c> {
    fn new(statement: &'c Statement, scope: &Scope<'_>) -> Self {
        let mut proxy = Self {
            statement,
            name: scope.name.clone(),
            is_default: !scope.is_specific && !scope.is_fallback,
            is_fallback: scope.is_fallback,
            site: scope.site.clone(),
        };
        if scope.has_path {
            let server = proxy.addresses().next().map_or("dynamic", host);
            proxy.name = format!("{}-to-{server}", scope.name);
        }
        proxy
    }

    /// Iterates over the subdirectives with this name.
    pub(super) fn all(&self, name: &str) -> impl DoubleEndedIterator<Item = &'c Statement> {
        self.statement
            .children()
            .iter()
            .filter(move |it| it.name() == name)
    }

    /// Returns the last subdirective with this name, which is the one that applies.
    pub fn get(&self, name: &str) -> Option<&'c Statement> {
        self.all(name).next_back()
    }

    /// Iterates over the addresses of the static upstreams.
    pub fn addresses(&self) -> impl Iterator<Item = &'c str> {
        let skipped = usize::from(matcher(self.statement).is_some());
        let inline = self.statement.arguments().skip(skipped);
        inline.chain(self.all("to").flat_map(Statement::arguments))
    }

    /// Returns whether the servers speak HTTP, as opposed to FastCGI.
    pub fn is_http(&self) -> bool {
        let transport = self.get("transport").and_then(|it| it.argument(0));
        self.statement.name() == "reverse_proxy" && transport != Some("fastcgi")
    }

    /// Returns the statement that switches active health checks on, if there is one.
    pub fn health_check(&self) -> Option<&'c Statement> {
        let names = ["health_uri", "health_path", "health_port"];
        names.into_iter().find_map(|name| self.get(name))
    }

    /// Evaluates the `lb_retry_match` blocks, of which one must match. Returns `None` if there are
    /// none.
    pub(super) fn retried_methods(&self) -> Option<RetriedMethods> {
        self.get("lb_retry_match")?;
        let matches = |method| {
            let verdicts = self
                .all("lb_retry_match")
                .map(|set| matches_set(set, method));
            combine(verdicts, true)
        };
        Some(RetriedMethods {
            get: matches("GET"),
            post: matches("POST"),
        })
    }
}

/// Combines `verdicts`, of which `None` is unknown. One that equals `decisive` decides the result:
/// `true` gives a logical or, and `false` a logical and.
fn combine(verdicts: impl Iterator<Item = Option<bool>>, decisive: bool) -> Option<bool> {
    let verdicts: Vec<Option<bool>> = verdicts.collect();
    if verdicts.contains(&Some(decisive)) {
        return Some(decisive);
    }
    (!verdicts.contains(&None)).then_some(!decisive)
}

/// Returns whether a request with `method` passes all matchers of `set`, which are its arguments or
/// its block.
fn matches_set(set: &Statement, method: &str) -> Option<bool> {
    if set.argument(0).is_some() {
        let words: Vec<&str> = set.arguments().collect();
        return matches_words(&words, set, method);
    }
    // Several `method` lines form one list.
    let (methods, others): (Vec<_>, Vec<_>) =
        set.children().iter().partition(|it| it.name() == "method");
    let is_listed = methods
        .iter()
        .flat_map(|it| it.arguments())
        .any(|it| it == method);
    let verdicts = others.into_iter().map(|line| {
        let words: Vec<&str> = line.words.iter().map(|word| &*word.value).collect();
        matches_words(&words, line, method)
    });
    combine(
        verdicts.chain([Some(methods.is_empty() || is_listed)]),
        false,
    )
}

/// Evaluates one matcher, which consists of `words` and the block of `line`.
fn matches_words(words: &[&str], line: &Statement, method: &str) -> Option<bool> {
    match words {
        ["method", methods @ ..] => Some(methods.contains(&method)),
        ["not", "method", methods @ ..] => Some(!methods.contains(&method)),
        ["not"] if line.name() == "not" => Some(!matches_set(line, method)?),
        ["path", "*" | "/*"] | ["expression", "true"] => Some(true),
        _ => None,
    }
}
