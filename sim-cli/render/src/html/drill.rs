//! The page of `lbsim drill`: the verdict, all accidents, and what those look like that hurt.

use std::fmt::Write;
use std::path::Path;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bench_harness::error::StoreError;
use bench_harness::files::write_whole;
use sim_core::base::time::seconds;
use sim_core::config::Scenario;
use sim_core::report::Point;

use super::{MakeFilm, PAGE_MAX, PLAYER, STAGE, document, escape};
use crate::drill::{Drill, Fleet, Help, Row, summary, text};
use crate::format::number::{count, counted};

/// Writes the page: whole, or not at all.
pub fn write_drill(
    file: &Path,
    drill: &Drill,
    fleet: &Fleet<'_>,
    toml: &str,
    film: &MakeFilm<'_>,
) -> Result<(), StoreError> {
    let Scenario { name, nodes, .. } = &fleet.scenario;
    let servers = counted(fleet.scenario.configured_count().into(), "server");
    let nodes = counted(nodes.count.into(), "load balancer");
    let rate = fleet
        .scenario
        .offered_per_s()
        .map(|rate| format!(", {} requests/s", count(rate)));
    let head = format!(
        "<p class=\"top\"><strong>{}</strong><span>{servers}, {nodes}{}</span><span>today: {}</span></p>\n\
         {}{}{}{}{}",
        escape(name),
        rate.unwrap_or_default(),
        escape(&fleet.today.line),
        lead(drill),
        hurting(drill),
        lines(drill),
        table(drill),
        notes(drill),
    );
    let files = format!(
        "<section><h2>Scenario</h2>\n<pre>{}</pre></section>\n<section><h2>Made with</h2>\n\
         <p>lbsim {}, <code>lbsim drill fleet.toml --html report.html</code></p></section>\n",
        escape(toml.trim_end()),
        env!("CARGO_PKG_VERSION")
    );
    let room = PAGE_MAX.saturating_sub(head.len() + files.len() + PLAYER);
    let page = document(name, &(head + &films(drill, fleet, film, room) + &files));
    write_whole(file, |file| file.write_all(page.as_bytes()))
}

/// For somebody who decides: the three sentences, without lines of configuration and percentiles.
fn lead(drill: &Drill) -> String {
    let worst = drill.hurting().next().filter(|_| !drill.is_sick());
    let orders = worst.map(|_| "Orders, logins and page views are all hit alike.".to_owned());
    let mends = worst.and(drill.help.first()).map(|best| {
        let cured = best.cured.len() as u64;
        let hurting = counted(drill.broken(0).len() as u64, "accident");
        let costs = match best.costs.len() {
            0 => "none".to_owned(),
            costs => counted(costs as u64, "other"),
        };
        let (eased, careful) = (best.eased.len(), text::risks(&best.change));
        let eased = if eased > 0 { format!(", eases {eased}") } else { String::new() };
        format!(
            "Of the {hurting} that your customers would notice, one change of the configuration prevents {cured}{eased}, and it makes {costs} worse.{careful}"
        )
    });
    let mends = mends.or_else(|| summary::outcome(drill));
    let first = [orders, summary::unhelped(drill), mends]
        .into_iter()
        .flatten()
        .collect::<Vec<_>>()
        .join(" ");
    let guessed = text::careful(drill.guesses.iter().map(|(guess, _)| guess));
    let all = [
        Some(first),
        summary::traffic(drill),
        summary::servers(drill),
        Some(guessed),
    ];
    let all = all.into_iter().flatten().filter(|text| !text.is_empty());
    let all = all.map(|text| format!("<p class=\"lead\">{}</p>\n", code(&text)));
    format!(
        "<h1>{}</h1>\n{}",
        code(&summary::worst(drill)),
        all.collect::<String>()
    )
}

/// What clients notice in each accident that hurts, today or with the best line.
fn hurting(drill: &Drill) -> String {
    let policies = 1 + drill.help.len().min(1);
    let costs = drill.help.first().into_iter().flat_map(|best| &best.costs);
    let broken = drill.broken(0);
    let costs = costs
        .filter(|row| !broken.contains(row))
        .map(|row| &drill.rows[*row]);
    let row = |Row { accident, points }: &Row| {
        let cell = |point: &Point| {
            let class = drill.objective.mark(point).word();
            format!(
                "<td class=\"{class}\">{}</td>",
                escape(&summary::felt(drill, point))
            )
        };
        let cells: String = points[..policies].iter().map(cell).collect();
        format!(
            "<tr><th scope=\"row\">{}</th>{cells}</tr>\n",
            escape(&accident.name)
        )
    };
    let rows: String = drill.hurting().chain(costs).map(row).collect();
    if rows.is_empty() {
        return rows;
    }
    let heads = [
        "<th scope=\"col\">today</th>",
        "<th scope=\"col\">with the change</th>",
    ];
    format!(
        "<section><h2>What customers would notice</h2>\n<table class=\"accidents felt\"><thead><tr><th></th>{}</tr></thead>\n\
         <tbody>{rows}</tbody></table></section>\n",
        heads[..policies].concat()
    )
}

/// Escapes a text; what stands between backticks is code.
fn code(text: &str) -> String {
    let parts = text
        .split('`')
        .enumerate()
        .map(|(number, part)| match number % 2 {
            0 => escape(part),
            _ => format!("<code>{}</code>", escape(part)),
        });
    parts.collect()
}

/// The lines to paste.
fn lines(drill: &Drill) -> String {
    let line = |(policy, help): (usize, &Help)| {
        let effects = text::effects(drill, policy).into_iter();
        let effects =
            effects.map(|(what, text)| format!("<dt>{what}</dt><dd>{}</dd>", code(&text)));
        let places = summary::steps(drill.file.as_ref(), &help.change)
            .into_iter()
            .map(|step| {
                format!(
                    "<p>{}</p>\n<pre>{}</pre>\n",
                    code(&step.what),
                    escape(&step.lines.join("\n"))
                )
            });
        format!(
            "<h3>{}</h3>\n{}<dl>{}</dl>\n",
            text::letter(policy),
            places.collect::<String>(),
            effects.collect::<String>()
        )
    };
    let lines: String = (1..).zip(&drill.help).map(line).collect();
    if lines.is_empty() {
        return lines;
    }
    let reload = summary::reload(drill).map(|text| format!("<p>{}</p>\n", code(&text)));
    format!(
        "<section><h2>What helps</h2>\n{lines}{}</section>\n",
        reload.unwrap_or_default()
    )
}

fn table(drill: &Drill) -> String {
    let policies = (1..=drill.help.len()).map(|policy| format!("with {}", text::letter(policy)));
    let heads = std::iter::once("today".to_owned()).chain(policies);
    let heads = heads.map(|head| format!("<th scope=\"col\" colspan=\"3\">{head}</th>"));
    let units =
        "<th scope=\"col\">fail</th><th scope=\"col\">p99</th><th scope=\"col\">bad for</th>";
    let cell = |point: &Point| {
        let mark = drill.objective.mark(point);
        let (class, mark) = (mark.word(), mark.sign());
        let [failed, p99, trouble] =
            text::figures(&drill.objective, point).map(|text| escape(&text));
        format!(
            "<td class=\"{class}\">{mark} {failed}</td><td class=\"{class}\">{p99}</td><td class=\"{class}\">{trouble}</td>"
        )
    };
    let row = |row: &Row| {
        let cells = row.points.iter().map(cell).collect::<String>();
        format!(
            "<tr><th scope=\"row\">{}</th>{cells}</tr>\n",
            escape(&row.accident.name)
        )
    };
    format!(
        "<section><h2>All accidents</h2>\n<p>{}</p>\n<div class=\"scroll\"><table class=\"accidents\"><thead><tr><th></th>{}</tr>\n\
         <tr><th></th>{}</tr></thead>\n<tbody>{}</tbody></table></div></section>\n",
        code(&text::legend(&drill.objective, &drill.rows[0].points[0])).replace('\n', "<br>"),
        heads.collect::<String>(),
        units.repeat(1 + drill.help.len()),
        drill.worst_first().map(row).collect::<String>()
    )
}

fn notes(drill: &Drill) -> String {
    let section = |text: String| {
        let (title, text) = text.split_once('\n')?;
        let title = summary::capital(title);
        Some(format!(
            "<section><h2>{title}</h2>\n<p class=\"notes\">{}</p></section>\n",
            code(text.trim_end())
        ))
    };
    [
        text::not_recommended(drill),
        text::causes(drill),
        text::reserves(drill),
        text::servers(drill),
        text::guesses(drill, false),
    ]
    .into_iter()
    .filter_map(section)
    .collect()
}

/// The accidents that hurt, today beside the best change, as long as there is room.
fn films(drill: &Drill, fleet: &Fleet<'_>, make: &MakeFilm<'_>, mut room: usize) -> String {
    let policies = summary::films(drill, fleet).remove(0);
    let mut text = String::new();
    for Row { accident, points } in drill.hurting() {
        let Ok(scenario) = fleet.scenario(accident, &policies) else {
            continue;
        };
        let Some(film) = make(&scenario).map(|film| STANDARD.encode(film)) else {
            continue;
        };
        if film.len() >= room {
            text += "<p class=\"note\">There is no room for more films: <code>lbsim ui</code> plays them.</p>\n";
            break;
        }
        room -= film.len();
        // A second later they differ.
        let from_s = seconds(scenario.warmup_ns) + 1.0;
        let felt = |point| summary::felt(drill, point);
        let with = points
            .get(1)
            .map(|point| format!(" With the change {}.", felt(point)));
        let _ = write!(
            text,
            "<section hidden><h2>{}</h2>\n<p>{}</p>\n{STAGE} data-from=\"{from_s}\"></div>\
             <script type=\"text/plain\">{film}</script></section>\n",
            escape(&accident.name),
            escape(&format!(
                "Today {}.{}",
                felt(&points[0]),
                with.unwrap_or_default()
            )),
        );
    }
    text
}
