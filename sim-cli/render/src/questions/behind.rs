//! What servers wait for: a database, or another service.

use sim_core::document::toml_tree;

use super::{fill, value};

/// The answer of those whose servers do all by themselves.
pub const NOTHING: &str = "nothing";
const KEYS: [&str; 6] = ["servers", "cores", "connections", "pool", "time", "queries"];

/// The line of the servers that call, and the fleet behind.
pub fn settings(answer: &str) -> Result<[String; 2], String> {
    if answer.eq_ignore_ascii_case(NOTHING) {
        return Ok([String::new(), String::new()]);
    }
    let parts = || answer.split([' ', ',']).filter(|part| !part.is_empty());
    let pairs = || parts().filter_map(|part| part.split_once('='));
    let given = |key| {
        pairs()
            .find(|(name, _)| *name == key)
            .map(|(_, given)| value(given))
    };
    let mut names = parts().filter(|part| !part.contains('='));
    let name = names.next().unwrap_or("database");
    let is_known = pairs().all(|(key, _)| KEYS.contains(&key)) && names.next().is_none();
    let (true, Some(connections), Some(time)) = (is_known, given("connections"), given("time"))
    else {
        return Err(format!(
            "write {NOTHING}, or postgres,cores=8,connections=100,pool=10,time=5ms"
        ));
    };
    let servers = given("servers");
    // A database has more connections than it can work on.
    let (slots, waiting) = match (given("cores"), &servers) {
        (None, Some(_)) => (connections, "511".to_owned()),
        (Some(cores), _) => {
            let [all, working] =
                [&connections, &cores].map(|text| text.parse::<u32>().unwrap_or(0));
            (cores, all.saturating_sub(working).to_string())
        }
        (None, None) => {
            return Err(
                "cores is missing: how many queries can it work on at once? Write cores=8"
                    .to_owned(),
            );
        }
    };
    let pool = given("pool").unwrap_or_else(|| value("unlimited"));
    let each = given("queries").unwrap_or_else(|| "1".to_owned());
    let calls = format!(
        "calls = {{ fleet = {}, each = {each}, limit = {pool} }} # after its own work; each: calls of a request; limit: the pool of a server\n",
        toml_tree::quoted(name)
    );
    let table = toml_tree::name(name).into_owned();
    let written = [
        ("TABLE", table.clone()),
        ("TABLE", table),
        ("WAITING", waiting),
        ("SERVERS", servers.unwrap_or_else(|| "1".to_owned())),
        ("SLOTS", slots),
        ("TIME", time),
    ];
    Ok([calls, fill(include_str!("behind.toml"), &written)])
}
