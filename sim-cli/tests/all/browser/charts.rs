//! Tests that the charts of a report agree with its tables, and that they work with any name, by keyboard and in print.

use serde_json::json;

use super::reports::{open_report, write_report};
use super::{SCENARIO, start_browser};
use crate::support::chromium::{Browser, LAPTOP};
use crate::support::sandbox::Sandbox;

/// The width of an A4 page between margins of 1 cm, and its height, in CSS pixels.
const A4: [u32; 2] = [718, 1047];
/// 7 pt in CSS pixels.
const MIN_PRINTED_FONT_SIZE: f64 = 7.0 * 96.0 / 72.0;

/// Returns the times and the values of the line `name` in the first plot, as the pointer shows them.
fn read_line(page: &mut Browser, name: &str) -> Vec<[f64; 2]> {
    let samples = page.run(&format!(
        "readLines(findOne('[data-values]')).find(line => line.name === '{name}').samples
           .map(({{ position, value }}) => [Number(position), Number(value)])"
    ));
    serde_json::from_value(samples).expect("numbers")
}

/// Asserts that every text of the charts lies within its plot on paper, and is large enough.
#[track_caller]
fn assert_legible_in_print(page: &mut Browser) {
    page.call("Emulation.setEmulatedMedia", json!({ "media": "print" }));
    page.resize(A4);
    page.wait_for_drawing();
    assert_eq!(page.run("listUnreadableChartTexts()"), json!([]));
    assert_eq!(page.run("listCutFigureTexts()"), json!([]));

    let smallest = page.run(
        "Math.min(...findVisible('.plots text').map(text =>
           parseFloat(getComputedStyle(text).fontSize) * text.ownerSVGElement.getScreenCTM().a))",
    );
    assert!(
        smallest.as_f64() >= Some(MIN_PRINTED_FONT_SIZE),
        "{smallest}"
    );
}

/// Round robin sends a quarter of the requests to the failed server, until the failure timeout of 350 ms has passed
/// since its last heartbeat. A slow server delays them instead. An interval of the whole run lasts a second.
#[test]
#[ignore = "needs chromium"]
fn the_close_up_shows_the_downtime_of_the_table_in_a_long_run() {
    for (fault, quantity) in [
        ("crash", "error rate"),
        ("slow(factor=20,for=300ms)", "slow requests"),
    ] {
        let mut page = open_report(&format!(
            "run --servers 4 --rate 1000 --service-time 2ms --duration 100s --replications 1 \
             --policy round_robin --fault {fault}"
        ));
        let title = format!("close-up: {quantity} by time of arrival");
        assert_eq!(page.run("textsOf('figure h2')[0]"), title);

        let cell = page.run("textsOf('.answer td b').find(text => text.endsWith(' s'))");
        let cell = cell.as_str().expect("a downtime");
        let has_label = format!("textsOf('figure text').includes('downtime {cell}')");
        assert_eq!(page.run(&has_label), true, "{cell}");

        // Within the outage, a value covers 100 requests, so 25% has a standard error of 4.3%.
        let mut bad = read_line(&mut page, "");
        bad.retain(|[_, percent]| (12.0..38.0).contains(percent));
        let drawn_s = bad[bad.len() - 1][0] - bad[0][0];
        let downtime_s: f64 = cell.trim_end_matches(" s").parse().expect(cell);
        assert!((drawn_s - downtime_s).abs() < 0.05, "{drawn_s} {cell}");
        assert_legible_in_print(&mut page);
    }
}

#[test]
#[ignore = "needs chromium"]
fn curves_with_any_names_work_by_keyboard_with_the_pointer_and_in_print() {
    let sweep = format!(
        "base = 'twelve.toml'\nreplications = 1\nset = {{ duration = '2s', policy = 'lowest_latency' }}
         axes = {{ 'balancers.count' = [1, 2, 4] }}
         [[zip]]\nvariant = ['תל אביב 2', '{}', '{}']\nheartbeat.interval = ['1s', '100ms', '10ms']",
        "W".repeat(90),
        "東京".repeat(20),
    );
    let sandbox = Sandbox::with_files(&[("twelve.toml", SCENARIO), ("sweep.toml", &sweep)]);
    let mut page = start_browser();
    page.open_file(&write_report(&sandbox, "sweep sweep.toml", "out"));
    page.resize(LAPTOP);
    page.wait_for_drawing();

    assert_eq!(page.run("listUnreadableChartTexts()"), json!([]));
    let share = "boxOf(findOne('[data-line]')).width / boxOf(findOne('.plots svg')).width";
    assert!(page.run(share).as_f64() > Some(0.5));
    let is_value_last = page.run(
        "const label = findOne('[data-label^=תל] text');
         const [whole, value] = [label, label.firstElementChild].map(boxOf);
         value.right > whole.right - 1 && value.width < whole.width / 2",
    );
    assert_eq!(is_value_last, true);

    for (key, code, text) in [("Tab", 9, ""), ("Enter", 13, "\r")] {
        let event = json!({ "key": key, "windowsVirtualKeyCode": code, "text": text });
        page.send("Input.dispatchKeyEvent", ["keyDown", "keyUp"], event);
    }
    assert_eq!(
        page.run("findAll('.desktop [data-line][hidden]').length"),
        1
    );
    assert_eq!(
        page.run("boxOf(document.activeElement.parentNode).width > 20"),
        true
    );
    page.run("document.activeElement.click(); document.activeElement.blur()");

    let plot = page.run("boxOf(findOne('[data-values]')).toJSON()");
    let event = json!({ "type": "mouseMoved", "x": 300, "y": plot["y"].as_f64().map(|y| y + 5.0) });
    page.call("Input.dispatchMouseEvent", event);
    let is_inside = page.run(
        "const tooltip = boxOf(findOne('.readout:not([hidden])'));
         tooltip.top >= 0 && tooltip.left >= 0 && tooltip.right <= innerWidth",
    );
    assert_eq!(is_inside, true);

    assert_legible_in_print(&mut page);
    assert_eq!(page.console, [""; 0]);
}
