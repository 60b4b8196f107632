//! Tests what the canvases of the animation show.

use serde_json::json;

use super::{has, open_paused};
use crate::support::chromium::DRAWN;

/// JavaScript that defines `record(method, t)`. It draws the moment `t`, and returns for each side
/// the arguments of all calls to that method of `Pen`.
const RECORD: &str = "window.record = (method, t) => {
    const original = Pen.prototype[method], canvases = [...document.querySelectorAll('.side canvas')];
    const calls = canvases.map(() => []);
    Pen.prototype[method] = function (...values) {
        calls[canvases.indexOf(this.context.canvas)]?.push(values);
        original.apply(this, values);
    };
    player.seek(t);
    player.draw(0);
    Pen.prototype[method] = original;
    return calls;
}";

/// JavaScript that compares the view with a server that has four workers. It returns whether the
/// view is labeled as full, and whether it is highlighted as wrong.
const COMPARE: &str = "(counts_queue, inService, queued, believed) => {
    const node = { isRunning: true, load: () => believed, status: () => (believed >= 4 ? FULL : 0) };
    const frame = { open: [inService + queued], queued: [queued], state: [0], nodes: [node] };
    const side = { counts_queue, servers: 1, view_stride: 1, slots: [4], frames: [frame] };
    const [cell] = compareView({ events: [] }, side, 0, 0);
    return [cell.believed.isFull, cell.isWrong];
}";

#[test]
#[ignore = "needs chromium"]
fn a_view_is_compared_with_the_load_that_its_policy_counts() {
    let folder = tempfile::tempdir().expect("a folder");
    let arguments = "--servers 10 --rate 90% --heartbeat 1s --policy lowest_latency,two_choices";
    let (_server, mut page) = open_paused(folder.path(), arguments);
    // Whether the view counts the queue, the requests in service and queued, and the believed load.
    for (case, is_full, is_wrong) in [
        ("false, 4, 25, 3", false, false),
        ("false, 4, 25, 4", true, false),
        ("false, 4, 25, 9", true, false),
        ("false, 4, 0, 1", false, false),
        ("false, 4, 0, 0", false, true),
        ("false, 0, 0, 4", true, true),
        ("true, 4, 25, 3", false, true),
        ("true, 4, 25, 15", false, false),
        ("true, 4, 25, 14", false, true),
    ] {
        let compared = page.run(&format!("({COMPARE})({case})"));
        assert_eq!(compared, json!([is_full, is_wrong]), "{case}");
    }
    // A server is absent while it restarts.
    let is_wrong = "[0, BELIEVED_DOWN, UNUSED].map(status => {
        const node = { isRunning: true, load: () => 0, status: () => status };
        const frame = { open: [0], queued: [0], state: [ABSENT], nodes: [node] };
        return compareView({ events: [] }, { servers: 1, view_stride: 1, slots: [4], frames: [frame] }, 0, 0)[0].isWrong;
    })";
    assert_eq!(page.run(is_wrong), json!([true, false, false]));

    page.run(RECORD);
    page.run("player.selectNode(0); window.t = animation.highlight_s");
    // A row is the texts at the height of its label.
    page.run(
        "window.rows = label => record('write', t).map(calls => {
            const [, , y] = calls.find(([text]) => text[0] === label);
            return calls.filter(call => call[2] === y && call[1] > 0).map(([text]) => text);
        })",
    );
    let split = "Array.from(animation.sides[0].frames[animation.frame(t)].open,
        count => [Math.min(count, 4), Math.max(0, count - 4)])";
    let shown = "rows('In service')[0].map((count, k) => [count, rows('Queued')[0][k]])";
    assert_eq!(page.run(shown), page.run(split));
    let views =
        "rows('LB\\u00a00 view').map(row => [row.includes('full'), row.some(load => load >= 4)])";
    assert_eq!(page.run(views), json!([[true, false], [false, true]]));
    assert_eq!(page.console, [""; 0]);
}

#[test]
#[ignore = "needs chromium"]
fn the_default_fleet_has_one_scale_and_few_marks_that_keep_clear_of_the_queues() {
    let folder = tempfile::tempdir().expect("a folder");
    let (_server, mut page) = open_paused(folder.path(), "fleet");
    assert_eq!(page.run("animation.name"), "fleet");
    let about = "/^Load balancers spread [^.]*\\.\\s*$/.test($('#about p').textContent)";
    assert_eq!(page.run(about), true, "the description is one sentence");
    page.run(RECORD);

    // 5,600 req/s that are visible for 0.8 s make 9 dots of 500 requests.
    has(&page.run("$('.key').textContent"), "1 dot = 500 requests");
    let marks = page.run(
        "(() => {
            const counts = { dot: 0, heart: 0, overQueue: 0 }, context = $('.side canvas').getContext('2d');
            for (let n = 0; n < 50; n++) {
                const t = 2 + n / 2, [, queues] = record('fill', t)[0].findLast(([color]) => color === 'a');
                for (const [shape, , points] of record('stamp', t)[0].filter(([shape]) => shape in counts)) {
                    counts[shape] += points.length / 50;
                    counts.overQueue += points.filter(point => context.isPointInPath(queues, ...point)).length;
                }
            }
            return counts;
        })()",
    );
    for (shape, expected) in [("dot", 7.5..10.5), ("heart", 7.5..12.5)] {
        let mean = marks[shape].as_f64().expect("a number");
        assert!(expected.contains(&mean), "{marks}");
    }
    assert_eq!(marks["overQueue"], 0);

    // A server whose four workers are busy has the same bar on both sides.
    page.run("player.selectNode(0)");
    let tallest = "record('bar', animation.highlight_s).map(calls =>
        Math.max(...calls.filter(([color]) => color.endsWith('-pale')).map(call => call[4])))";
    let heights: [u32; 2] = serde_json::from_value(page.run(tallest)).expect("two heights");
    assert!(heights[0] > 2 && heights[0] == heights[1], "{heights:?}");
    assert_eq!(page.console, [""; 0]);
}

#[test]
#[ignore = "needs chromium"]
fn each_design_is_drawn_with_its_messages() {
    let folder = tempfile::tempdir().expect("a folder");
    let (_server, mut page) = open_paused(folder.path(), "--servers 10 --set duration=6s");
    page.run(RECORD);
    let shapes = "[...new Set([2, 3, 4, 5].flatMap(t => record('stamp', t)[0])
        .filter(([, color, points]) => color === 'control' && points.length).map(([shape]) => shape))]";
    let has_registry = "record('write', 3)[0].some(([text]) => text[0] === 'Registry')";
    for (design, expected) in [
        ("gossip", json!(["diamond", "heart"])),
        ("registry", json!(["heart"])),
        ("health_checks", json!(["ring"])),
    ] {
        page.run(&format!("$('#sharing [value={design}]').click()"));
        page.wait(&format!(
            "player.animation.results && player.animation.sides[0].sharing === '{design}' && !isRequesting"
        ));
        page.run(DRAWN);
        assert_eq!(page.run(&format!("{shapes}.sort()")), expected);
        assert_eq!(page.run(has_registry), design == "registry");
        let caption = "$('.side header p').textContent.includes('no load reports')";
        assert_eq!(page.run(caption), design != "gossip");
    }
    let is_of_a_side = "HUES.some(hue => player.theme[hue] === player.theme.control)";
    assert_eq!(page.run(is_of_a_side), false);

    // One step of the slider doubles the interval of the checks.
    page.run("window.slider = $('[aria-label=\"Health check interval\"]:enabled')");
    page.run("slider.stepUp(); slider.oninput()");
    page.wait("animation.sides[0].interval.ms === 200");
    assert_eq!(page.run("animation.sides[0].sharing"), "health_checks");
    assert_eq!(page.console, [""; 0]);
}

#[test]
#[ignore = "needs chromium"]
fn a_canvas_of_any_size_can_be_drawn() {
    for servers in [40, 400] {
        let folder = tempfile::tempdir().expect("a folder");
        let arguments = format!(
            "--servers {servers} --balancers 10 --rate 400 --design registry --set duration=4s \
             --fault crash(at=1s)"
        );
        let (_server, mut page) = open_paused(folder.path(), &arguments);
        page.run(
            "for (const node of [null, 0]) for (const width of [0, 1, 40, 70, 200]) for (const height of [0, 1, 60, 300]) {
                for (const canvas of document.querySelectorAll('canvas'))
                    Object.assign(canvas.style, { width: `${width}px`, height: `${height}px` });
                player.selectNode(node);
                player.seek(1.2);
                player.draw(0);
            }",
        );
        assert_eq!(page.console, [""; 0]);
    }
}

#[test]
#[ignore = "needs chromium"]
fn the_texts_and_the_chart_of_a_total_outage_do_not_mislead() {
    let folder = tempfile::tempdir().expect("a folder");
    let arguments = "--servers 4 --set duration=8s --fault crash(at=2s,for=3s,servers=100%)";
    let (_server, mut page) = open_paused(folder.path(), arguments);
    page.run(RECORD);
    page.run("window.textAt = (t, selector) => (record('write', t), $(selector).textContent)");
    let labels = "[1.5, 2.5].map(t => textAt(t, '.side dt'))";
    let expected = json!(["p99, last 1 s", "p99 of successes"]);
    assert_eq!(page.run(labels), expected);
    // The p99 and the error rate, with a timeout of 1 s.
    let warns = "[[999, 0.01], [999, 0.011], [1000, 0.5]].map(([ms, errorRate]) =>
        labelP99({ timeout_ms: 1000 }, ms, errorRate, 'overall').includes('successes'))";
    assert_eq!(page.run(warns), json!([false, true, false]));

    let notes = "record('write', 4.5)[0].find(([text]) => text[0] === '4 servers down')[0]";
    let expected = json!(["4 servers down", "sees 4 down", "4 down"]);
    assert_eq!(page.run(notes), expected);

    // With the same y for all values, the line is horizontal, at 10 pixels per second.
    let is_drawn = "(() => {
        const pen = new Pen($('.line canvas'), player.theme), lines = [];
        pen.outline = (_, line) => lines.push(line);
        drawSeries(pen, animation, 0, { column: 'p99' }, 8, t => 10 * t, () => 5);
        return [1.5, 4.5, 7].map(t => lines.some(line => pen.context.isPointInStroke(line, 10 * t, 5)));
    })()";
    assert_eq!(page.run(is_drawn), json!([true, false, true]));

    // A count that lags behind the picture is not shown.
    let has_counts = "[true, false].map(isPlaying => (player.play(isPlaying), textAt(1.5, '#there').includes('(adaptive)')))";
    assert_eq!(page.run(has_counts), json!([false, true]));
    assert_eq!(page.console, [""; 0]);
}

/// In `cluster`, the requests of the hang have timed out long before all servers slow down at 35 s.
#[test]
#[ignore = "needs chromium"]
fn a_later_overload_does_not_count_as_stuck() {
    let folder = tempfile::tempdir().expect("a folder");
    let (_server, mut page) = open_paused(folder.path(), "cluster");
    let is_stuck = "[6, 37.5].map(t => animation.sides[0].stuck[animation.frame(t)] > 10)";
    assert_eq!(page.run(is_stuck), json!([true, false]));
}
