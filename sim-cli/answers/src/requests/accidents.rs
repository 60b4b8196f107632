//! What accidents do to the fleet on the page, and what the film of one needs.

use serde_json::{Value, json};
use sim_core::base::time::seconds;
use sim_core::config::Accident;
use sim_core::document::overrides::SYSTEM;
use sim_core::report::Point;

use crate::drill::{Change, Fleet, failed, glance, p99, remedy, share, worst_with};
use crate::output::Failure;
use crate::scenario::has_any;

/// Keys of a scenario that an accident leaves no room for: other words for its policies, other faults, and bounds that may be on
/// policies that are not shown.
const REMOVED: [&str; 3] = [SYSTEM, "chaos", "expect"];

/// How today's policy does in each accident, the worst first.
pub fn all(fleet: &Fleet<'_>) -> Result<Value, Failure> {
    let (objective, rows) = glance(fleet)?;
    let row = objective.worst_first(&rows).into_iter().map(|row| {
        let row = &rows[row];
        let point = &row.points[0];
        json!({
            "name": row.accident.name,
            "mark": objective.mark(point).sign(),
            "failed": share(failed(point)),
            "p99": p99(point),
        })
    });
    Ok(json!({ "accidents": row.collect::<Vec<_>>(), "objective": objective.text() }))
}

/// The edits that make an accident of the scenario, under today's policy and the change that helps most.
pub fn one(fleet: &Fleet<'_>, accident: &Accident, toml: &str) -> Result<Value, Failure> {
    let tried = remedy(fleet, accident)?;
    let harm = match tried.get(1) {
        Some((change, _)) => worst_with(fleet, change)?,
        None => None,
    };
    let harm = harm.map(|(accident, points)| {
        let what = instead(&points[0], &points[1]);
        format!(" But it does harm in another accident ({}): {what}.", accident.name)
    });
    let changes: Vec<Change> = tried.iter().map(|(change, _)| change.clone()).collect();
    let removed = REMOVED.iter().filter(|key| has_any(toml, &[key]));
    let removed = removed.map(|key| json!({ "remove": key }));
    let settings = fleet.settings(accident, &changes).into_iter();
    let set = settings.map(|(key, value)| json!({ "set": key, "to": value }));
    Ok(json!({
        "edits": removed.chain(set).collect::<Vec<_>>(),
        "sides": changes.iter().map(|change| &change.line).collect::<Vec<_>>(),
        "begin_s": seconds(fleet.begin_ns()),
        "text": text(&tried) + &harm.unwrap_or_default(),
    }))
}

/// `0.3 % of the requests fail instead of 30 %`
fn instead(old: &Point, new: &Point) -> String {
    let [before, now] = [old, new].map(|point| share(failed(point)));
    if before == now {
        format!("p99 {} instead of {}", p99(new), p99(old))
    } else {
        format!("{now} of the requests fail instead of {before}")
    }
}

/// ``"`balance random`: 0.3 % of the requests fail instead of 30 %."``
fn text(tried: &[(Change, Point)]) -> String {
    let (_, today) = &tried[0];
    let Some((change, best)) = tried.get(1) else {
        return format!(
            "{} of the requests fail, p99 {}. No known change of the configuration does better.",
            share(failed(today)),
            p99(today)
        );
    };
    let careful = change.careful();
    let places: Vec<&str> = change.places().map(|(place, _)| place).collect();
    let places = places.join(", and ");
    format!("`{}`: {}. Write it {places}.{careful}", change.line, instead(today, best))
}
