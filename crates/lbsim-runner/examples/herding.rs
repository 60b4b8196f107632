//! Writes the animated figure of the docs, in which `lowest_latency` herds and `adaptive` does
//! not. `cargo xtask herding` runs it.
//!
//! It simulates the fleet of the tour, with the default queue at the load balancers.
//! The figure is an SVG without scripts, which GitHub plays.

use std::error::Error;
use std::fmt::{self, Write as _};
use std::ops::Range;

use lbsim_runner::study::Study;
use lbsim_runner::util::files;
use sim_core::engine::simulation::{Options, simulate};
use sim_core::metrics::MetricId;
use sim_core::metrics::node_frame::{BelievedStatus, MessageKind};
use sim_core::metrics::run_metrics::RunMetrics;
use sim_core::metrics::run_result::Frame;
use sim_core::util::time::{MILLISECOND, Nanos};

/// The policy, the CSS class and the caption of each panel.
const PANELS: [(&str, &str, &str); 2] = [
    ("lowest_latency", "a", "trusts stale heartbeats, and herds"),
    ("adaptive", "b", "learns from its own responses"),
];
const FRAME_NS: Nanos = 200 * MILLISECOND;
/// The frames that are shown. The first ones are left out, because the servers start empty.
const SHOWN: Range<usize> = 15..55;
/// The length of the loop. It is longer than the simulated time, which makes it easier to follow.
const LOOP: &str = r#"dur="14s" repeatCount="indefinite""#;
const PANEL_WIDTH: f64 = 370.0;
/// The y coordinates of the lower edge of the nodes, and of the base of the servers.
const NODES_Y: f64 = 88.0;
const SERVERS_Y: f64 = 262.0;
/// The height of the longest queue.
const QUEUE_HEIGHT: f64 = 135.0;

/// The styles have no CSS variables, which librsvg draws in black.
const START: &str = r#"<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 820 400" role="img">
<title>Eight load balancers send the same requests to ten servers. With lowest_latency, long queues move from server to server. With adaptive, the load stays even.</title>
<style>
svg{font-size:15px;font-family:system-ui,-apple-system,"Segoe UI",Arial,sans-serif;color:#5f6268}
.a{color:#D55E00}.b{color:#0072B2}text{fill:#5f6268}.ink{fill:#1d1e20}.middle{text-anchor:middle}
.strong{fill:currentColor;font-size:20px;font-weight:700}.page{fill:#fbfaf8;stroke:#dddbd6}.box{fill:#fbfaf8;stroke:#5f6268}
.queued{stroke:currentColor;stroke-width:24}.serving{stroke:#c9c9c9;stroke-width:24}.a .serving{stroke:#f5cba7}.b .serving{stroke:#b5d5f3}
.view{stroke:#1d1e20;stroke-width:3}.heart{fill:#6d45d9}
.flow{stroke:currentColor;opacity:.6;stroke-linecap:round;stroke-dasharray:0 14;animation:flow .25s linear infinite}
@keyframes flow{to{stroke-dashoffset:-14}}
@media(prefers-color-scheme:dark){svg{color:#a2a6ad}.a{color:#ff8f3a}.b{color:#58a9f5}text{fill:#a2a6ad}.ink{fill:#ecebe7}
.page{fill:#15171a;stroke:#34383e}.box{fill:#15171a;stroke:#a2a6ad}.view{stroke:#ecebe7}.heart{fill:#b09cff}
.serving{stroke:#4d5158}.a .serving{stroke:#7a4a24}.b .serving{stroke:#28557f}}
</style>
<defs><path id="heart" d="M0 6C-11-1-5-10 0-3.5C5-10 11-1 0 6z"/><text id="full" class="ink middle">full</text></defs>
<rect x=".5" y=".5" width="819" height="399" rx="10" class="page"/>
"#;

const LEGEND: &str = r##"<g transform="translate(25 358)">
<path class="flow" stroke-width="4" d="M0-5h30"/><text x="38">requests</text>
<path class="serving" d="M148 2v-14"/><text x="168">in service</text>
<path class="queued" d="M282 2v-14"/><text x="302">queued</text>
<use class="heart" href="#heart" x="408" y="-5"/><text x="422">heartbeat, once per second</text>
<path class="view" d="M0 19h28"/><text x="38" y="24">the load as LB 0 sees it</text>
</g>
</svg>
"##;

/// Simulates the policy of each panel, and writes the animated figure to the file in the argument.
fn main() -> Result<(), Box<dyn Error>> {
    let path = std::env::args().nth(1).ok_or("usage: herding FILE.svg")?;
    let tour: toml::Table = files::embedded_text("tour.toml").parse()?;
    let scenario = tour["scenarios"]["stale-views"]
        .as_str()
        .ok_or("the scenario is not a text")?;

    let mut runs = Vec::new();
    for (policy, ..) in PANELS {
        runs.push(simulate_panel(scenario, policy)?);
    }

    // The panels share one scale, so that their queues can be compared.
    let max_load = runs
        .iter()
        .flat_map(|run| &run.frames)
        .flat_map(|frame| &frame.servers)
        .map(|server| server.active + server.waiting)
        .max();
    let request_height = QUEUE_HEIGHT / f64::from(max_load.unwrap_or(1));

    let mut svg = START.to_owned();
    for (((policy, class, caption), run), x) in PANELS.iter().zip(&runs).zip([25, 425]) {
        let PanelRun {
            frames,
            p99_ms,
            counts_queue,
        } = run;
        writeln!(svg, r#"<g class="{class}" transform="translate({x})">"#)?;
        writeln!(svg, r#"<text class="strong" y="30">{policy}</text>"#)?;
        writeln!(svg, r#"<text y="50">{caption}</text>"#)?;
        draw_nodes(&mut svg, frames)?;
        draw_servers(&mut svg, frames, request_height, *counts_queue)?;
        writeln!(
            svg,
            r#"<text y="326">p99 latency <tspan class="strong">{:.1} s</tspan></text></g>"#,
            p99_ms / 1_000.0
        )?;
    }

    Ok(std::fs::write(path, svg + LEGEND)?)
}

/// What a panel shows of the run of its policy.
struct PanelRun {
    frames: Vec<Frame>,
    p99_ms: f64,
    /// Whether the policy counts a server's reported queue as load.
    counts_queue: bool,
}

fn simulate_panel(scenario_text: &str, policy: &str) -> Result<PanelRun, Box<dyn Error>> {
    let overrides = [
        ("policy".to_owned(), policy.to_owned()),
        ("on_no_server".to_owned(), "queue".to_owned()),
    ];
    let study = Study::parse(scenario_text, &overrides, &|_| Err("no files".to_owned()))
        .map_err(|errors| format!("{errors:?}"))?;

    let options = Options {
        frame_ns: Some(FRAME_NS),
        cluster_frames: true,
        ..Options::default()
    };
    let run = simulate(study.first(), 0, options, &|_| {})?;
    let p99_ms = RunMetrics::from_result(study.first(), &run)
        .value(MetricId::LatencyMsP99)
        .ok_or("no responses")?;

    Ok(PanelRun {
        frames: run.frames[SHOWN].to_vec(),
        p99_ms,
        counts_queue: study.first().policy.counts_reported_queue(),
    })
}

/// Returns the x coordinate of the center of one of `count` items in a panel.
fn center(index: usize, count: usize) -> f64 {
    ((index as f64 + 0.5) * PANEL_WIDTH / count as f64).round()
}

/// Returns an element whose `attribute` has one value per frame. A viewer that does not animate
/// shows the first.
fn animated(
    (name, attributes): (&str, &str),
    attribute: &str,
    frames: &[Frame],
    value: impl Fn(&Frame) -> f64,
) -> String {
    // The first value is repeated at the end, so that the loop has no jump.
    let values = frames.iter().chain(&frames[..1]);
    let values: Vec<String> = values.map(|f| format!("{:.0}", value(f))).collect();
    format!(
        r#"<{name} {attributes} {attribute}="{}"><animate attributeName="{attribute}" values="{}" {LOOP}/></{name}>"#,
        values[0],
        values.join(";")
    )
}

/// Counts the messages of a kind between a server and the nodes for which `is_node` holds.
fn count(frame: &Frame, kind: MessageKind, server: usize, is_node: impl Fn(usize) -> bool) -> f64 {
    let messages = frame.cluster.messages.iter();
    let matching =
        messages.filter(|m| m.kind == kind && m.peer as usize == server && is_node(m.node.index()));
    matching.count() as f64
}

/// Draws the nodes, and a line to each server whose dots grow with the requests on it.
fn draw_nodes(svg: &mut String, frames: &[Frame]) -> fmt::Result {
    let nodes = frames[0].cluster.nodes.len();
    let servers = frames[0].servers.len();

    for node in 0..nodes {
        let x = center(node, nodes);
        for server in 0..servers {
            let end_x = center(server, servers);
            let line = format!(
                r#"class="flow" d="M{x} {NODES_Y}L{end_x} {}""#,
                SERVERS_Y - 8.0
            );
            let width = |frame: &Frame| {
                count(frame, MessageKind::Attempt, server, |from| from == node).min(9.0)
            };
            writeln!(
                svg,
                "{}",
                animated(("path", &line), "stroke-width", frames, width)
            )?;
        }

        writeln!(
            svg,
            r#"<rect class="box" x="{}" y="62" width="42" height="28" rx="5"/><text class="ink middle" x="{x}" y="81">LB {node}</text>"#,
            x - 21.0
        )?;
    }
    Ok(())
}

/// Draws the requests in service and the queue of each server, the load that node 0 believes, and
/// the heartbeats. Unless the view `counts_queue`, a server at its capacity is labeled "full".
fn draw_servers(
    svg: &mut String,
    frames: &[Frame],
    request_height: f64,
    counts_queue: bool,
) -> fmt::Result {
    let servers = frames[0].servers.len();
    let y = |load: u32| SERVERS_Y - (f64::from(load) * request_height).min(QUEUE_HEIGHT);

    for server in 0..servers {
        let x = center(server, servers);
        let column = |class| format!(r#"class="{class}" x1="{x}" x2="{x}" y1="{SERVERS_Y}""#);
        let mark = format!(r#"class="ink" x="{}" width="30" height="3""#, x - 15.0);
        let heart = format!(
            r##"class="heart" href="#heart" x="{x}" y="{}""##,
            SERVERS_Y + 30.0
        );

        let believed = |frame: &Frame| frame.cluster.nodes[0].view[server];
        let elements = [
            animated(("line", &column("queued")), "y2", frames, |frame| {
                y(frame.servers[server].active + frame.servers[server].waiting)
            }),
            animated(("line", &column("serving")), "y2", frames, |frame| {
                y(frame.servers[server].active)
            }),
            animated(("rect", &mark), "y", frames, |frame| {
                y(believed(frame).load) - 2.0
            }),
            animated(("use", &heart), "opacity", frames, |frame| {
                count(frame, MessageKind::Heartbeat, server, |_| true).min(1.0)
            }),
        ];
        writeln!(svg, "{}", elements.concat())?;

        if !counts_queue {
            let label = format!(r##"href="#full" x="{x}" y="{}""##, SERVERS_Y + 17.0);
            let opacity = |frame: &Frame| f64::from(believed(frame).status == BelievedStatus::Full);
            let label = animated(("use", &label), "opacity", frames, opacity);
            writeln!(svg, "{label}")?;
        }
    }

    writeln!(
        svg,
        r#"<path class="box" d="M0 {SERVERS_Y}h{PANEL_WIDTH}"/>"#
    )
}
