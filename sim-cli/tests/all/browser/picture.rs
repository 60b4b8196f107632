//! Tests what the canvases of the animation show.

use serde_json::json;

use super::{assert_text_contains, open_paused};
use crate::support::chromium::Browser;

#[test]
#[ignore = "needs chromium"]
fn a_view_is_compared_with_the_load_that_its_policy_counts() {
    let (_server, mut page) =
        open_paused("--servers 10 --rate 90% --heartbeat 1s --policy lowest_latency,two_choices");
    judge_invented_views(&mut page);

    page.run("player.selectNode(0)");
    let shown = page.run("readShownLoads(animation.highlight_s)");
    assert_eq!(shown, page.run("computeLoads(animation.highlight_s, 4)"));

    // Only the second policy counts the queue, so the first sees no more than that a server is full.
    let views = page.run("summarizeViews(animation.highlight_s, 4)");
    assert_eq!(views, json!([[true, false], [false, true]]));
    assert_eq!(page.console, [""; 0]);
}

/// Checks when the view of a server with four workers is labeled as full, and highlighted as wrong.
fn judge_invented_views(page: &mut Browser) {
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
        let judged = page.run(&format!("judgeBelievedLoad({case})"));
        assert_eq!(judged, json!([is_full, is_wrong]), "{case}");
    }

    // A server is absent while it restarts.
    let is_wrong = page.run("[0, BELIEVED_DOWN, UNUSED].map(isWrongAboutAbsentServer)");
    assert_eq!(is_wrong, json!([true, false, false]));
}

#[test]
#[ignore = "needs chromium"]
fn the_default_fleet_has_one_scale_and_few_marks_that_keep_clear_of_the_queues() {
    let (_server, mut page) = open_paused("fleet");
    assert_eq!(page.run("animation.name"), "fleet");
    let about = r"/^Load balancers spread [^.]*\.\s*$/.test($('#about p').textContent)";
    assert_eq!(page.run(about), true, "the description is one sentence");

    // 5,600 req/s that are visible for 0.8 s make 9 dots of 500 requests.
    assert_text_contains(&page.run("$('.key').textContent"), "1 dot = 500 requests");
    let marks = page.run("countMarks()");
    for (shape, expected) in [("dot", 7.5..10.5), ("heart", 7.5..12.5)] {
        let mean = marks[shape].as_f64().expect("a number");
        assert!(expected.contains(&mean), "{marks}");
    }
    assert_eq!(marks["overQueue"], 0);

    // A server whose four workers are busy has the same bar on both sides.
    page.run("player.selectNode(0)");
    let tallest = page.run("measureTallestBars(animation.highlight_s)");
    let heights: [u32; 2] = serde_json::from_value(tallest).expect("two heights");
    assert!(heights[0] > 2 && heights[0] == heights[1], "{heights:?}");
    assert_eq!(page.console, [""; 0]);
}

#[test]
#[ignore = "needs chromium"]
fn each_design_is_drawn_with_its_messages() {
    let (_server, mut page) = open_paused("--servers 10 --set duration=6s");

    for (design, shapes) in [
        ("gossip", json!(["diamond", "heart"])),
        ("registry", json!(["heart"])),
        ("health_checks", json!(["ring"])),
    ] {
        page.run(&format!("$('#sharing [value={design}]').click()"));
        page.wait(&format!(
            "isSettled() && player.animation.sides[0].sharing === '{design}'"
        ));
        page.wait_for_drawing();

        assert_eq!(page.run("listControlShapes([2, 3, 4, 5])"), shapes);
        let has_registry = page.run("Boolean(findWrittenTexts(3, 'Registry'))");
        assert_eq!(has_registry, design == "registry");
        let has_caveat = page.run("$('.side header p').textContent.includes('no load reports')");
        assert_eq!(has_caveat, design != "gossip");
    }

    let is_color_of_a_side =
        page.run("HUES.some(hue => player.theme[hue] === player.theme.control)");
    assert_eq!(is_color_of_a_side, false);

    // One step of the slider doubles the interval of the checks.
    page.run("moveSliderBy('Health check interval', 1)");
    page.wait("animation.sides[0].interval.ms === 200");
    assert_eq!(page.run("animation.sides[0].sharing"), "health_checks");
    assert_eq!(page.console, [""; 0]);
}

#[test]
#[ignore = "needs chromium"]
fn a_canvas_of_any_size_can_be_drawn() {
    for servers in [40, 400] {
        let (_server, mut page) = open_paused(&format!(
            "--servers {servers} --balancers 10 --rate 400 --design registry --set duration=4s \
             --fault crash(at=1s)"
        ));
        page.run("drawInSmallSizes(1.2)");
        assert_eq!(page.console, [""; 0]);
    }
}

#[test]
#[ignore = "needs chromium"]
fn the_texts_and_the_chart_of_a_total_outage_do_not_mislead() {
    let (_server, mut page) =
        open_paused("--servers 4 --set duration=8s --fault crash(at=2s,for=3s,servers=100%)");
    assert_eq!(page.run("textAt(1.5, '.side dt')"), "p99, last 1 s");
    assert_eq!(page.run("textAt(2.5, '.side dt')"), "p99 of successes");

    for (p99_ms, error_rate, warns) in [(999, 0.01, false), (999, 0.011, true), (1000, 0.5, false)]
    {
        let label = format!("labelP99({{ timeout_ms: 1000 }}, {p99_ms}, {error_rate}, 'overall')");
        assert_eq!(
            page.run(&format!("{label}.includes('successes')")),
            warns,
            "{label}"
        );
    }

    let notes = page.run("findWrittenTexts(4.5, '4 servers down')");
    assert_eq!(notes, json!(["4 servers down", "sees 4 down", "4 down"]));
    let is_drawn = page.run("[1.5, 4.5, 7].map(hasP99LineAt)");
    assert_eq!(is_drawn, json!([true, false, true]));

    // A count that lags behind the picture is not shown.
    for is_playing in [true, false] {
        page.run(&format!("player.play({is_playing})"));
        let has_counts = page.run("textAt(1.5, '#there').includes('(adaptive)')");
        assert_eq!(has_counts, !is_playing);
    }
    assert_eq!(page.console, [""; 0]);
}

/// In `cluster`, the requests of the hang have timed out long before all servers slow down at 35 s.
#[test]
#[ignore = "needs chromium"]
fn a_later_overload_does_not_count_as_stuck() {
    let (_server, mut page) = open_paused("cluster");
    let is_stuck = "[6, 37.5].map(t => animation.sides[0].stuck[animation.frame(t)] > 10)";
    assert_eq!(page.run(is_stuck), json!([true, false]));
}

/// The load balancer notices the fault by 6 s, and its requests time out within 1 s. The other three servers then have
/// 93% load, so their queues swing widely, but no request fails.
#[test]
#[ignore = "needs chromium"]
fn the_queues_of_the_remaining_servers_do_not_count_as_stuck() {
    for fault in ["hang(at=4s)", "partition(at=4s)"] {
        let (_server, mut page) = open_paused(&format!(
            "--servers 4 --rate 70% --balancers 1 --policy round_robin --heartbeat 500ms --duration 30s --timeout 1s --fault '{fault}'"
        ));
        let mut find_highest = |column: &str, [from_s, to_s]: [u32; 2]| {
            let frames = format!("animation.frame({from_s}), animation.frame({to_s})");
            let highest = page.run(&format!(
                "Math.max(...animation.sides[0].{column}.slice({frames}))"
            ));
            highest.as_f64().expect("a number")
        };

        // The faulty server gets 140 requests per second, and each waits for 1 s.
        let stuck = find_highest("stuck", [4, 8]);
        assert!((120.0..175.0).contains(&stuck), "{fault}: {stuck}");
        assert!(find_highest("error_rate", [10, 30]) <= 0.0, "{fault}");
    }
}

/// Round robin sends a quarter of the requests to the hung server. They all fail at once when the hang ends.
#[test]
#[ignore = "needs chromium"]
fn a_stuck_request_that_fails_counts_once_and_the_label_names_no_other_server() {
    let (_server, mut page) = open_paused(
        "--servers 4 --rate 50% --balancers 1 --policy round_robin,random --heartbeat off --duration 8s --fault 'hang(at=2s,for=3s)'",
    );
    let highest = page.run("Math.max(...animation.sides[0].error_rate)");
    let highest = highest.as_f64().expect("a number");
    assert!((0.23..0.3).contains(&highest), "{highest}");

    page.run("animation.sides[1].fault_ids[0] = [[3, 3]]; player.showEvents()");
    let label = page.run("player.parts.events.textContent");
    assert_eq!(label, "The busiest server: hanging");
}
