//! Tests the layout, the charts and the accessibility of HTML reports.

use std::path::PathBuf;

use serde_json::{Value, json};

use super::{SCENARIO, scenario_with_hang, start_browser};
use crate::support::chromium::{Browser, LAPTOP, PHONE};
use crate::support::sandbox::Sandbox;

const SWEEP: &str = r#"
name = "sweep"
base = "twelve.toml"
replications = 2
metrics = ["latency_ms_mean", "utilization"]
set = { duration = "2s" }
axes = { "heartbeat.interval" = ["10ms", "20ms"] }

[[zip]]
servers.0.count = [8, 9, 10]
servers.0.concurrency = [2, 2, 3]
"#;

/// A question about a crash, and a question about the capacity.
const QUESTIONS: [&str; 2] = [
    "sweep --servers 10 --rate 80% --service-time 50ms --balancers 4 --fault crash --replications 2 \
     --policy adaptive,least_connections,round_robin --heartbeat 100ms,1s,5s --slo downtime=1s",
    "sweep --servers 6..9 --concurrency 8 --service-time 40ms --rate 1000 --balancers 4 \
     --policy nginx,nginx_least_conn --slo p99=220ms --replications 2 --duration 10s",
];

/// Runs a command with the option `--out` in `sandbox`, and returns the path of its report.
pub(super) fn write_report(sandbox: &Sandbox, arguments: &str, out: &str) -> PathBuf {
    let (code, _, stderr) = sandbox.lbsim(&format!("{arguments} --out {out}"));
    assert_eq!(code, 0, "{arguments}: {stderr}");
    sandbox.path(out).join("report.html")
}

/// Runs a command that reads no file, and opens its report in a new browser.
pub(super) fn open_report(arguments: &str) -> Browser {
    let sandbox = Sandbox::with_files(&[]);
    let mut page = start_browser();
    page.open_file(&write_report(&sandbox, arguments, "out"));
    page
}

#[test]
#[ignore = "needs chromium"]
fn reports_draw_their_charts() {
    let sandbox = Sandbox::with_files(&[("twelve.toml", SCENARIO), ("sweep.toml", SWEEP)]);
    let mut page = start_browser();

    // Zipped keys count as one axis. Each metric has a figure, but the similar distributions have none.
    page.open_file(&write_report(&sandbox, "sweep sweep.toml", "sweep"));
    assert_eq!(page.run("findAll('figure').length"), 2);
    assert_eq!(page.run("listCutFigureTexts()"), json!([]));
    for word in ["mean", "utilization", "10ms", "20ms"] {
        let is_shown = page.run(&format!("textsOf('figure').join().includes('{word}')"));
        assert_eq!(is_shown, true, "{word}");
    }

    // With one worker per server, the two policies have clearly different distributions.
    let arguments = "run twelve.toml --policy random,least_connections --concurrency 1";
    page.open_file(&write_report(&sandbox, arguments, "run"));
    assert_eq!(
        page.run("textsOf('figure h2')"),
        json!(["latency distribution"])
    );
    assert_eq!(page.run("findAll('.stage').length"), 1);
    assert_eq!(page.console, [""; 0]);
}

#[test]
#[ignore = "needs chromium, and axe-core from `cargo xtask browser`"]
fn the_answer_and_most_of_the_first_curve_fit_a_laptop_and_the_report_fits_a_phone() {
    for arguments in QUESTIONS {
        let sandbox = Sandbox::with_files(&[]);
        let report = write_report(&sandbox, arguments, "out");
        let mut page = start_browser();
        page.open_file(&report);

        page.resize([1366, 768]);
        assert_eq!(
            page.run("listPartsBeyondWindow()"),
            json!([]),
            "{arguments}"
        );
        let defines_downtime =
            page.run("findOne('.legend').textContent.includes('Downtime adds up the periods')");
        assert_eq!(defines_downtime, arguments.contains("--fault"));
        // Only the question about the capacity has a matrix, whose bars share one scale.
        let widths =
            page.run("new Set(findAll('.matrix .bar').map((bar) => bar.clientWidth)).size");
        assert_eq!(widths, u64::from(arguments == QUESTIONS[1]));

        page.assert_accessible(&report, arguments);

        page.resize(PHONE);
        assert_eq!(page.run("scrollsSideways()"), false, "{arguments}");
        assert_eq!(page.run("listCoveredCells()"), json!([]), "{arguments}");
        assert_eq!(page.console, [""; 0]);
    }
}

#[test]
#[ignore = "needs chromium"]
fn a_long_policy_name_does_not_make_a_phone_scroll_sideways() {
    let scenario = format!("{SCENARIO}[policy.{}]\nlowest = 'active'", "m".repeat(50));
    let sandbox = Sandbox::with_files(&[("long.toml", &scenario)]);
    let mut page = start_browser();
    page.resize(PHONE);

    // The answer of the sweep names each policy with its smallest fleet.
    let sweep = "sweep long.toml --servers 6..8 --rate 400 --slo p99=900ms";
    for (arguments, out) in [("run long.toml", "run"), (sweep, "sweep")] {
        let arguments = format!("{arguments} --replications 2");
        page.open_file(&write_report(&sandbox, &arguments, out));
        page.run("unfoldReport()");
        page.wait_for_drawing();
        assert_eq!(page.run("scrollsSideways()"), false, "{arguments}");
    }
}

#[test]
#[ignore = "needs chromium"]
fn print_has_every_column_and_the_files_in_legible_text() {
    /// The size of A4 within the default margins, in pixels.
    const PAPER: [u32; 2] = [718, 1047];

    let sweep = format!(
        "base = 'twelve.toml'\n[[zip]]\nvariant = ['{}', 'b']\nservers.0.concurrency = [4, 8]",
        "W".repeat(130)
    );
    let sandbox = Sandbox::with_files(&[("twelve.toml", SCENARIO), ("sweep.toml", &sweep)]);
    let arguments = "sweep sweep.toml --servers 3..20 --rate 600 --policy random --slo p99=150ms \
                     --duration 2s --replications 2";
    let mut page = start_browser();
    page.open_file(&write_report(&sandbox, arguments, "out"));
    page.resize(LAPTOP);
    let widest_name =
        page.run("Math.max(...findVisible('tbody th').map(cell => boxOf(cell).width))");
    assert!(widest_name.as_f64() < Some(300.0), "{widest_name}");

    let headers =
        "[...new Set(findVisible('.answer thead th').map(cell => cell.textContent))].sort()";
    let on_screen = page.run(headers);
    page.resize(PAPER);
    page.call("Emulation.setEmulatedMedia", json!({ "media": "print" }));
    assert_eq!(page.run(headers), on_screen);

    let is_clipped = "box => box.scrollWidth > box.clientWidth";
    let clipped = page.run(&format!(
        "findVisible('.scroll').filter({is_clipped}).length"
    ));
    assert_eq!(
        (clipped, page.run("scrollsSideways()")),
        (0.into(), false.into())
    );

    let font_size = "text => parseFloat(getComputedStyle(text).fontSize)";
    let texts = "findVisible('th, td, small, p, dd, pre')";
    let smallest_px = page.run(&format!("Math.min(...{texts}.map({font_size}))"));
    assert!(
        smallest_px.as_f64() >= Some(7.0 * 96.0 / 72.0),
        "{smallest_px}"
    );

    let files = page.run("findAll('.file pre').map(file => file.checkVisibility())");
    assert_eq!(files, json!([true, true]));
}

#[test]
#[ignore = "needs chromium"]
fn a_policy_has_the_same_color_in_the_figures_and_in_the_animation() {
    let mut page = open_report(
        "run --servers 4 --rate 100 --policy nginx,round_robin,haproxy --fault crash --replications 1",
    );
    page.set_color_scheme("light");
    page.wait_for_drawing();
    let sides = page.run("findAll('.side').length");
    assert_eq!(sides, 0, "a folded animation does not play");

    page.run("findOne('details:has(.stage) summary').click()");
    page.run("findOne('.stage').scrollIntoView()");
    page.wait("findOne('.side + .side h2')?.textContent");
    let matches = page.run("findAll('.side h2').map(hasColorOfLegends)");
    assert_eq!(matches, json!([true, true]));
}

/// Round robin sends half of the requests to the broken server, and over 1% errors count as downtime.
#[test]
#[ignore = "needs chromium"]
fn a_chart_shows_the_values_under_the_pointer_and_its_legend_hides_a_line() {
    let mut page = open_report(
        "run --servers 2 --balancers 1 --rate 1000 --service-time 1ms --duration 10s \
         --policy round_robin,random --fault fail_fast(checks=pass) --replications 1",
    );
    page.wait_for_drawing();

    for is_shown in [true, false, true] {
        hover(&mut page, ".plots svg");
        let percents = page.run("readTooltip()");
        assert_eq!(percents["limit"], 1);
        let is_half = percents["round_robin"]
            .as_f64()
            .map(|percent| (48.0..52.0).contains(&percent));
        assert_eq!(is_half, is_shown.then_some(true), "{percents}");

        let is_drawn = page.run("boxOf(findOne('[data-line=round_robin]')).width > 0");
        assert_eq!(is_drawn, is_shown);

        click(&mut page, ".swatches button");
        assert_eq!(page.run("readTooltip()"), json!({}));
    }
    assert_eq!(page.console, [""; 0]);
}

/// The lines end close to each other, and one has a long name.
#[test]
#[ignore = "needs chromium"]
fn each_curve_has_a_readable_label_that_hides_it_and_a_phone_gets_a_legend() {
    let mut page = open_report(
        "sweep --servers 2..5 --balancers 1..4 --duration 2s --replications 1 --metric p99 \
         --policy random,round_robin,two_choices,two_choices(choices=3,replacement=false)",
    );
    let count_visible = |selector: &str| format!("findVisible('.results {selector}').length");

    // The four plots form two rows, which each have four labels.
    for (size, labels, legend_entries) in [(PHONE, 0, 4), (LAPTOP, 8, 0)] {
        page.resize(size);
        page.wait_for_drawing();
        assert_eq!(
            page.run("listUnreadableChartTexts()"),
            json!([]),
            "{size:?}"
        );
        assert_eq!(page.run(&count_visible("[data-label]")), labels);
        let entries =
            "findAll('.results li:has(:enabled)').filter(entry => boxOf(entry).width > 1)";
        assert_eq!(page.run(&format!("{entries}.length")), legend_entries);
    }

    for lines in [0, 4] {
        click(&mut page, "[data-label=random] text");
        let shown = page.run(&count_visible(".desktop [data-line=random]:not([hidden])"));
        assert_eq!(shown, lines);
    }
    assert_eq!(page.console, [""; 0]);
}

/// Moves the mouse to the center of the first element that matches `selector`, and returns that position.
fn hover(page: &mut Browser, selector: &str) -> Value {
    let mut event = page.run(&format!("centerOf('{selector}')"));
    event["type"] = "mouseMoved".into();
    page.call("Input.dispatchMouseEvent", event.clone());
    event
}

fn click(page: &mut Browser, selector: &str) {
    let mut event = hover(page, selector);
    event["button"] = "left".into();
    event["clickCount"] = 1.into();
    page.send(
        "Input.dispatchMouseEvent",
        ["mousePressed", "mouseReleased"],
        event,
    );
}

#[test]
#[ignore = "needs chromium, and axe-core from `cargo xtask browser`"]
fn reports_pass_axe_core() {
    let sandbox = Sandbox::with_files(&[
        ("hangs.toml", &scenario_with_hang()),
        ("twelve.toml", SCENARIO),
        ("sweep.toml", SWEEP),
    ]);
    let mut page = start_browser();

    for (arguments, out) in [("run hangs.toml", "run"), ("sweep sweep.toml", "sweep")] {
        page.assert_accessible(&write_report(&sandbox, arguments, out), arguments);
    }
}

#[test]
#[ignore = "needs chromium"]
fn a_report_prints_its_folded_sections_and_the_keyboard_reaches_its_player() {
    let mut page = open_report("run cluster");
    page.run("findOne('details:has(.stage) summary').click()");
    page.wait("findOne('.stage button')");

    let count_visible = "findVisible('details:not(:has(.stage)) :is(table, dl)').length";
    let on_screen = page.run(count_visible).as_u64();
    page.call("Emulation.setEmulatedMedia", json!({ "media": "print" }));
    assert!(page.run(count_visible).as_u64() > on_screen);
    assert_eq!(
        page.run("findOne('.settings table').checkVisibility()"),
        true
    );
}

#[test]
#[ignore = "needs chromium"]
fn designs_stand_side_by_side_and_the_row_names_stay_in_view() {
    let mut page = open_report(
        "sweep --design broadcast,gossip,subsets,polling --balancers 2,8 --servers 8 --fault none,crash \
         --policy random,adaptive --duration 8s --replications 2",
    );
    let header = page.run("textsOf('table:has(caption) thead tr:last-child .number').slice(0, 4)");
    assert_eq!(header, json!(["broadcast", "gossip", "subsets", "polling"]));

    page.resize(PHONE);
    page.run("findOne('.scroll').scrollLeft = 1000");
    page.wait("findOne('.scroll').scrollLeft > 0");
    for part in ["caption", "tbody th:last-of-type"] {
        assert_eq!(
            page.run(&format!("boxOf(findOne('.scroll {part}')).left >= 0")),
            true,
            "{part}"
        );
    }
}
