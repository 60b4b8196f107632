//! A dependency such as a database: the input to `--dependency`, and its part of a scenario file.

use sim_core::UserError;
use sim_core::settings::{Value, toml_tree};

use super::dependency_kind::DependencyKind;
use super::{NOTHING, fill_template, parse_value};

/// The keys that an input may have.
const KEYS: [&str; 6] = ["servers", "cores", "connections", "pool", "time", "queries"];

/// A service that the servers call. The scenario parser validates the values.
#[derive(Clone, Debug)]
pub struct Dependency {
    /// Its name in the scenario.
    pub name: String,
    /// The number of servers. The default is 1.
    pub servers: Option<Value>,
    /// The cores of each server, if it is a database.
    pub cores: Option<Value>,
    /// The connections that each server accepts.
    pub connections: Value,
    /// The connections that each caller may open. The default is no limit.
    pub pool: Option<Value>,
    /// The mean processing time of a call.
    pub time: Value,
    /// The calls per request. The default is 1.
    pub queries: Option<Value>,
}

/// The parts of a scenario file that add a dependency. Both are empty if there is none.
#[derive(Default)]
pub(super) struct DependencyToml {
    /// The `calls` lines of the servers in the front tier.
    pub calls: String,
    /// The tables that describe the dependency.
    pub tables: String,
}

impl Dependency {
    /// Parses an input such as `postgres,cores=8,connections=100,pool=10,time=5ms`, or `none`.
    pub(super) fn parse(input: &str) -> Result<Option<Self>, UserError> {
        if input.eq_ignore_ascii_case(NOTHING) {
            return Ok(None);
        }
        let parts = || input.split([' ', ',']).filter(|part| !part.is_empty());
        let pairs = || parts().filter_map(|part| part.split_once('='));
        let get = |key| {
            pairs()
                .find(|(name, _)| *name == key)
                .map(|(_, value)| parse_value(value))
        };
        let mut names = parts().filter(|part| !part.contains('='));
        let name = names.next().unwrap_or("database");
        let is_well_formed = pairs().all(|(key, _)| KEYS.contains(&key)) && names.next().is_none();
        let (true, Some(connections), Some(time)) =
            (is_well_formed, get("connections"), get("time"))
        else {
            let example = "postgres,cores=8,connections=100,pool=10,time=5ms";
            return Err(format!("expected `{NOTHING}`, or a value like `{example}`").into());
        };
        Ok(Some(Self {
            name: name.to_owned(),
            servers: get("servers"),
            cores: get("cores"),
            connections,
            pool: get("pool"),
            time,
            queries: get("queries"),
        }))
    }

    /// Formats the dependency. Fails if it is neither a database nor a service.
    pub(super) fn to_toml(&self) -> Result<DependencyToml, UserError> {
        let count = |value: &Value| match value {
            Value::Integer(Some(count)) => u32::try_from(*count).unwrap_or(0),
            _ => 0,
        };
        let (concurrency, kind) = match (&self.cores, &self.servers) {
            (Some(cores), _) => {
                let kind = DependencyKind::Database {
                    cores: count(cores),
                    connections: count(&self.connections),
                };
                (cores, kind)
            }
            (None, Some(_)) => (&self.connections, DependencyKind::Service),
            (None, None) => {
                return Err("add cores=N for a database, or servers=N for a service".into());
            }
        };
        let (one, unlimited) = (Value::from(1), Value::from("unlimited"));
        let calls = format!(
            "calls.to = {} # called after the server's own processing\n\
             calls.each = {} # calls per request\n\
             calls.limit = {} # connection pool size per server\n",
            toml_tree::quoted(&self.name),
            self.queries.as_ref().unwrap_or(&one),
            self.pool.as_ref().unwrap_or(&unlimited),
        );
        let table = toml_tree::format_key(&self.name).into_owned();
        let values = [
            ("TABLE", table.clone()),
            ("TABLE", table),
            ("WAITING", kind.backlog().to_string()),
            ("SERVERS", self.servers.as_ref().unwrap_or(&one).to_string()),
            ("CONCURRENCY", concurrency.to_string()),
            ("TIME", self.time.to_string()),
        ];
        let tables = fill_template(include_str!("dependency.toml"), &values);
        Ok(DependencyToml { calls, tables })
    }
}
