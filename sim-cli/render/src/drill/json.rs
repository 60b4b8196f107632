//! A drill for programs.

use lbsim_import::proxy::edit::Edit;
use serde_json::{Value, json};
use sim_core::base::time::seconds;
use sim_core::report::Point;

use super::against::Difference;
use super::changes::{Change, Placeholder};
use super::fewest::Fewest;
use super::judge::{MEAN, Mark, Objective, failed, p99_ms};
use super::reserve::{Amount, Curve};
use super::search::Drill;
use super::{summary, text};
use lbsim_analysis::comparison::default_latency_metric;

impl Mark {
    pub const fn word(self) -> &'static str {
        match self {
            Self::Holds => "holds",
            Self::Briefly => "briefly",
            Self::Breaks => "breaks",
        }
    }
}

fn point(objective: &Objective, point: &Point) -> Value {
    json!({
        "objective": objective.mark(point).word(),
        "failed_share": failed(point),
        (default_latency_metric(&point.scenario).to_string()): p99_ms(point),
        "trouble_s": seconds(objective.trouble_ns(point)),
    })
}

fn bounds(objective: &Objective) -> Value {
    let bounds = objective.bounds.iter();
    let bounds =
        bounds.map(|b| json!({ "metric": b.metric, "comparison": b.comparison, "bound": b.bound }));
    bounds.collect()
}

/// `with` has a value for each line of `changes`; `fewest_servers` are those with the first line, if there is one.
pub fn json(drill: &Drill) -> Value {
    let names = |rows: &[usize]| -> Value {
        rows.iter()
            .map(|row| drill.rows[*row].accident.name.as_str())
            .collect()
    };
    let accidents = drill.worst_first().map(|row| {
        let points: Vec<Value> = row
            .points
            .iter()
            .map(|p| point(&drill.objective, p))
            .collect();
        json!({ "name": row.accident.name, "today": points[0], "with": points[1..] })
    });
    let changes = drill.help.iter().map(|help| {
        let Change { line, lines, settings, risks, .. } = &help.change;
        let lines = lines.iter().map(|line| {
            let placeholders: Vec<&str> = line.placeholders().map(Placeholder::token).collect();
            json!({ "text": line.text, "where": line.place, "placeholders": placeholders })
        });
        let edits = summary::edits(drill.file.as_ref(), &help.change).into_iter().flatten();
        let edits = edits.map(|Edit { lines, text }| json!({ "line": lines.start, "replaces": lines.len(), "text": text }));
        json!({ "line": line, "lines": lines.collect::<Vec<_>>(), "edits": edits.collect::<Vec<_>>(), "settings": settings, "cures": names(&help.cured), "eases": names(&help.eased), "costs": names(&help.costs), "risks": risks.iter().map(text::risk).collect::<Vec<_>>() })
    });
    let servers = drill.fewest.as_ref().and_then(|found| {
        let Fewest { own, enough, too_few, .. } = found.as_ref().ok()?;
        let mean_ms = enough.as_ref().and_then(|own| own.point.mean(MEAN));
        let too_few = too_few.as_ref().map(|(accident, own)| {
            json!({ "servers": own.count, "accident": accident, "figures": point(&drill.objective, &own.point) })
        });
        Some(json!({ "own": own, "enough": enough.as_ref().map(|own| own.count), (MEAN.name()): mean_ms, "too_few": too_few }))
    });
    let reserves = drill.reserves.iter().map(|reserve| {
        let curve = |Curve { holds, breaks, points }: &Curve| {
            let points = points.iter().map(|(amount, p)| json!([amount, point(&drill.objective, p)]));
            json!({ "holds": holds, "breaks": breaks, "points": points.collect::<Vec<_>>() })
        };
        let Amount { unit, may, most, is_full, .. } = reserve.amount;
        json!({ "what": may, "unit": unit.trim(), "most": is_full.then_some(most), "curves": reserve.curves.iter().map(curve).collect::<Vec<_>>() })
    });
    let assumed = drill.guesses.iter().map(|(guess, rows)| {
        let otherwise = guess.otherwise.as_ref().map(|(what, _)| what);
        json!({ "text": guess.text, "key": guess.key, "ask": guess.ask, "otherwise": otherwise, "changes": names(rows) })
    });
    json!({
        "text": summary::text(drill),
        "objective": bounds(&drill.objective),
        "accidents": accidents.collect::<Vec<_>>(),
        "changes": changes.collect::<Vec<_>>(),
        "not_recommended": drill.hazards.iter().copied().map(text::hazard).collect::<Vec<_>>(),
        "fewest_servers": servers,
        "reserves": reserves.collect::<Vec<_>>(),
        "assumed": assumed.collect::<Vec<_>>(),
    })
}

pub fn differences(objective: &Objective, differences: &[Difference]) -> Value {
    let differences = differences.iter().filter(|own| own.matters());
    let found = differences.map(|difference| {
        let points = difference.points.each_ref();
        let [old, new] = points.map(|own| own.as_ref().map(|own| point(objective, own)));
        json!({ "name": difference.accident, "old": old, "new": new, "fails": difference.fails() })
    });
    json!({ "objective": bounds(objective), "differences": found.collect::<Vec<_>>() })
}
