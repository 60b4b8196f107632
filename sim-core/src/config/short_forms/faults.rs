//! The syntax of `--fault`: the kind of a fault, with optional settings in parentheses.

use crate::settings::Value;
use crate::settings::option_syntax::Named;

/// The word that stands for no fault, as in `--fault none,crash`.
pub const NO_FAULT: &str = "none";
/// `--fault partition` is a `network` fault with different defaults: it cuts one load balancer off
/// from one server, whereas `--fault network` cuts a server off from everything.
const PARTITION: &str = "partition";
/// The short names that `--fault` accepts, each with the fault that it expands to.
pub const SHORT_NAMES: [(&str, &str); 5] = [
    ("hang", "crash(mode=hang)"),
    ("unreachable", "crash(mode=unreachable)"),
    (PARTITION, "network"),
    ("heartbeat_loss", "network(traffic=heartbeats)"),
    ("heartbeat_delay", "network(traffic=heartbeats,delay=1s)"),
];
/// The settings for a fault's start and duration. In a scenario file, they belong to the
/// `[[faults]]` table itself, while all other settings are nested under the kind, such as `crash`.
pub const TIMES: [&str; 2] = ["at", "for"];
/// Describes the syntax of `--fault` in error messages.
const SYNTAX: &str = "write a kind such as crash, or 'slow(factor=5,servers=10%)'";

/// Parses one fault, such as `slow(factor=5)`, and returns the equivalent `[[faults]]` table. Unknown kinds
/// and settings are reported later, when the scenario is validated.
///
/// # Errors
/// Returns a message for the user if the text has a syntax error.
pub fn parse_fault(text: &str) -> Result<Value, String> {
    // The output labels a combination of faults as `crash(...)+slow(...)`, so users may type that form.
    // Reject it, or it would be parsed as one fault with the settings of both.
    if text.replace(' ', "").contains(")+") {
        return Err("to combine faults, repeat --fault".to_owned());
    }
    Ok(to_table(&Named::parse(text, SYNTAX)?))
}

/// Converts a fault from the command line to the equivalent `[[faults]]` table of a scenario.
fn to_table(Named { name, settings }: &Named) -> Value {
    let Named {
        name: kind,
        settings: implied,
    } = expand_short_name(name);

    let mut fault = Value::default();
    let mut parameters = Value::default();
    // The user's settings come last, so that they replace the implied ones.
    for (key, value) in implied.iter().chain(settings) {
        let table = if TIMES.contains(&&**key) {
            &mut fault
        } else {
            &mut parameters
        };
        table.merge(&Value::nested(key, value.clone()));
    }

    // By default, a partition cuts one load balancer off from one server.
    if name == PARTITION && !parameters.has("balancers") && !parameters.has("servers") {
        parameters.insert("balancers", 1);
        if !parameters.has("remote") {
            parameters.merge(&Value::nested("remote.servers", 1));
        }
    }

    fault.insert(&kind, parameters);
    fault
}

/// Returns the fault that one of the [`SHORT_NAMES`] stands for. Any other name stands for itself.
pub fn expand_short_name(name: &str) -> Named {
    if let Some((_, expansion)) = SHORT_NAMES.iter().find(|(short, _)| *short == name)
        && let Ok(expanded) = Named::parse(expansion, SYNTAX)
    {
        return expanded;
    }
    Named {
        name: name.to_owned(),
        settings: Vec::new(),
    }
}
