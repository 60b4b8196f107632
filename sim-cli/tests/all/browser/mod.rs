//! Tests the page of `lbsim ui` and HTML reports in a real Chromium.

mod layout;
mod picture;
mod screenshot;
mod site;

use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Command, Stdio};

use serde_json::{Value, json};

use crate::support::chromium::{Browser, DRAWN, PHONE, Process};
use crate::support::sandbox::Sandbox;

const LBSIM: &str = env!("CARGO_BIN_EXE_lbsim");
const SCENARIO: &str = r#"
name = "twelve"
duration = "10s"

[balancers]
count = 2

[[servers]]
count = 12
concurrency = 4
service_time.exponential = { mean = "50ms" }

[workload]
arrivals.poisson = { rate = "60%" }
timeout = "1s"

[policy.round_robin]
[policy.two_choices]
"#;

/// Replaces the policies of [`SCENARIO`], and adds a server that hangs for two seconds and leaks its connections.
const HANGS: &str = r#"
[policy.haproxy]
[policy.round_robin]

[[faults]]
at = "4s"
for = "2s"
crash = { servers = "3..4", mode = "leak" }
"#;

/// A fault for [`SCENARIO`] that restarts its servers in pairs.
const RESTART: &str = "{ at = '1s', restart = { servers = '100%', batch = 2, every = '2s', down = '1s', grace = '0s' } }";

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

/// JavaScript helpers that count elements and read their text.
const TEXTS: &str = "const all = selector => [...document.querySelectorAll(selector)];
    const count = selector => all(selector).length, texts = selector => all(selector).map(element => element.textContent);";

#[track_caller]
fn has(text: &Value, part: &str) {
    assert!(
        text.as_str().is_some_and(|text| text.contains(part)),
        "{part}: {text}"
    );
}

/// JavaScript that returns the numbers in the sentence above the animation, in order.
const SENTENCE_NUMBERS: &str = r"($('.sentence').textContent.match(/\b\d+(,\d{3})*/g) ?? [])
    .map(number => number.replaceAll(',', ''))";

/// Waits until the first numbers in the sentence above the animation match `patterns`, which are
/// regular expressions.
fn wait_for_sentence(page: &mut Browser, patterns: &[&str]) {
    let pattern = patterns.join(" ");
    page.wait(&format!(
        r"/^{pattern}\b/.test({SENTENCE_NUMBERS}.join(' '))"
    ));
}

/// Starts `lbsim ui` with these arguments, and a browser that shows its page.
fn open(folder: &Path, arguments: &[&Path]) -> (Process, Browser) {
    let mut page = Browser::start(&folder.join("profile"));
    (serve(&mut page, arguments), page)
}

/// Starts `lbsim ui` with these arguments, and navigates `page` to it.
fn serve(page: &mut Browser, arguments: &[&Path]) -> Process {
    let mut server = Command::new(LBSIM);
    server
        .arg("ui")
        .args(arguments)
        .arg("--no-open")
        .stdout(Stdio::piped());
    let mut server = Process(server.spawn().expect("lbsim"));
    let mut url = String::new();
    let mut output = BufReader::new(server.0.stdout.take().expect("piped"));
    output.read_line(&mut url).expect("an address");
    page.call("Page.navigate", json!({ "url": url.trim() }));
    server
}

/// Starts `lbsim ui` with the arguments of a command line, and a browser whose animation has loaded
/// and is paused.
fn open_paused(folder: &Path, arguments: &str) -> (Process, Browser) {
    let arguments: Vec<&Path> = arguments.split_whitespace().map(Path::new).collect();
    let (server, mut page) = open(folder, &arguments);
    page.wait("typeof animation === 'object' && animation.results && !isRequesting");
    page.run("player.play(false)");
    page.run(DRAWN);
    (server, page)
}

#[test]
#[ignore = "needs chromium"]
fn an_opened_file_can_be_changed_restored_and_linked() {
    let folder = tempfile::tempdir().expect("a folder");
    let file = folder.path().join("opened.toml");
    std::fs::write(&file, SCENARIO).expect("written");
    let (_server, mut page) = open(folder.path(), &[&file]);
    page.wait("typeof animation === 'object' && animation.results && !isRequesting");
    assert_eq!(page.run("$('#about h3').textContent"), "twelve");

    // The sentence names the servers that a rolling restart has stopped.
    page.run(&format!(
        "requestChange('restart', () => ({{ edits: [{{ add: 'faults', to: {} }}] }}))",
        json!(RESTART)
    ));
    page.wait("player.animation.results && player.animation.events[0]?.kind === 'restart'");
    page.run("player.play(false); player.seek(5.5)");
    wait_for_sentence(&mut page, &["4", "5", "12"]);

    // A policy that is typed into the editor is shown immediately, with the same fault.
    page.run(
        r#"setEditorText(editorText() + '\n[policy.mine]\nlowest = "active"'); submitEditorText()"#,
    );
    page.wait("animation.sides[1]?.policy === 'mine' && animation.events[0]?.kind === 'restart'");
    let link = copy_the_link(&mut page);

    // Undoing everything restores the opened file.
    page.run("undo()");
    page.wait("animation.sides?.[1].policy === 'two_choices' && !isRequesting");
    page.run("undo()");
    page.wait("animation.events?.length === 0");
    assert_eq!(page.run("current.toml"), SCENARIO);

    // The link has the changes, and its page fits on a phone.
    page.resize(PHONE);
    page.call("Page.navigate", json!({ "url": "about:blank" }));
    page.call("Page.navigate", json!({ "url": link }));
    page.wait("typeof animation === 'object' && animation.results");
    let shown = "[animation.sides[1].policy, animation.events[0].kind]";
    assert_eq!(page.run(shown), json!(["mine", "restart"]));
    let overflows = "document.documentElement.scrollWidth > document.documentElement.clientWidth";
    assert_eq!(page.run(overflows), false);

    // Links with too many sides are rejected, because each side costs a simulation.
    let sides = "Promise.all([['random'], Array(900).fill('random'), { length: 3e7 }].map(sides =>
        encodeState({ toml: '', sides }).then(decodeState).then(() => 'opened', () => 'refused')))";
    assert_eq!(page.run(sides), json!(["opened", "refused", "refused"]));
    assert_eq!(page.console, [""; 0]);
}

/// Returns the link that the toolbar copies. The notification must not shift the layout.
fn copy_the_link(page: &mut Browser) -> Value {
    page.wait("animation.results && !isRequesting");
    page.run("navigator.clipboard.writeText = async text => { window.copied = text; }");
    let top = "$('#animation').offsetTop";
    let before = page.run(top);
    page.run("$('#link').click()");
    page.wait("$('#notice').textContent.startsWith('Link copied')");
    assert_eq!(page.run(top), before);
    page.run("copied")
}

/// In the first step of the tour, a click on a load balancer shows its view and the conclusion.
fn select_a_load_balancer(page: &mut Browser) {
    page.wait("player.animation.name === 'stale-views' && $('.nodes button').offsetWidth");
    assert_eq!(page.run("$('#learned').textContent"), "");
    page.run("player.play(false); player.seek(5); $('.nodes').children[2].click()");
    page.wait("$('.side canvas').ariaLabel.includes('LB\\u00a02 believes')");
    has(&page.run("$('#learned').textContent"), "stale");
}

/// The conclusion appears only after the reader has tried the control, and the results support it.
fn try_the_control_of_herding(page: &mut Browser) {
    let p99 = "animation.results.map(({ metrics }) => metrics.latency_ms_p99.mean)";
    let p99 = |page: &mut Browser, choice: usize| -> [f64; 2] {
        page.wait(&format!(
            r"/^\d/.test($('#tried').rows[1]?.cells[{choice} + 1].textContent)"
        ));
        serde_json::from_value(page.run(p99)).expect("two numbers")
    };
    let [trusting, random] = p99(page, 0);
    assert!(trusting < random, "{trusting} {random}");
    assert_eq!(page.run("$('#learned').textContent"), "");
    page.run("$('#try .choice').children[1].click()");
    let [trusting, random] = p99(page, 1);
    assert!(trusting > 1.5 * random, "{trusting} {random}");
    has(&page.run("$('#learned').textContent"), "herding");
    // "Edit this scenario" compares the policies on the screen.
    assert_eq!(
        page.run("policySections(current.toml)"),
        json!(["lowest_latency", "random"])
    );
}

/// A crash report reaches the load balancers one after the other. The reader then crashes one of
/// them, and changes how they share state.
fn watch_gossip_and_change_the_cluster(page: &mut Browser) {
    page.wait("player.animation.name === 'crash-report' && player.animation.results");
    page.run("player.play(false); player.seek(1.5)");
    // The server, the failed requests, the server again, and the informed load balancers.
    wait_for_sentence(page, &["4", r"\d+", "4", "0", "8"]);
    page.run("player.seek(8)");
    wait_for_sentence(page, &["4", r"\d+", "4", "8", "8"]);
    has(&page.run("$('.key').textContent"), "crash report");
    // While playing, the sentence does not wait for the next update of the text.
    let informed = "player.play(true); [1.5, 8].map(t => (player.t = t, player.draw(player.lastTextUpdate ?? 1), $('.sentence').textContent)).at(-1)";
    has(&page.run(informed), "8\u{a0}of\u{a0}8");
    page.run("player.play(false)");
    assert_eq!(
        page.run("timelineCharts(animation)[0].marks"),
        json!([0.2, 0.1, 0])
    );

    page.run("player.seek(2); $('.view button').click()");
    page.wait("animation.results && animation.events.length === 2");
    let running =
        "[1, 3].map(t => animation.sides[0].frames[animation.frame(t)].nodes[0].isRunning)";
    assert_eq!(page.run(running), json!([true, false]));

    page.run("$('#next .plain').click()");
    page.wait("!isStory() && !isRequesting");
    for (sharing, has_gossip) in [
        ("broadcast", false),
        ("polling", false),
        ("gossip", true),
        ("subsets", false),
        ("registry", false),
        ("health_checks", false),
        ("monitors", true),
    ] {
        page.run(&format!("$('#sharing [value={sharing}]').click()"));
        page.wait(&format!(
            "animation.results && $('#sharing [aria-pressed=true]').value === '{sharing}'"
        ));
        assert_eq!(page.run("animation.hasMessages(GOSSIP)"), has_gossip);
    }
    page.run("requestChange('nodes', () => ({ edits: setEdit('balancers.count', 30) }))");
    page.wait("$('.view').textContent.startsWith('8 of 30 load balancers')");
}

/// A reader who only presses Next sees the conclusion of each step.
fn press_only_next(page: &mut Browser) {
    let next = "[...$('#next').children].find(button => button.offsetWidth).click()";
    page.run("$('#steps').children[0].click()");
    for step in 0..6 {
        page.wait(&format!(
            "story.title === tour[{step}].title && !isRequesting && player.animation.results"
        ));
        assert_eq!(page.run("$('#learned').textContent"), "");
        page.run(next);
        page.wait("$('#learned').textContent");
        let played = page.run("$('#try [aria-pressed=true]')?.textContent");
        assert_eq!(played, page.run("story.reveal ?? story.first"));
        page.run(next);
    }
    page.wait("story.title === tour.at(-1).title");
}

/// The last step gives a valid command, and links to the guide.
fn leave_the_tour(page: &mut Browser) {
    let command = page.run("$('#story-text p:has(a)').previousSibling.textContent");
    let arguments = command
        .as_str()
        .and_then(|text| text.strip_prefix("lbsim run "));
    Sandbox::with_files(&[]).stdout(&format!("check {}", arguments.expect("a command")));
    let link = page.run("$('#story-text a').href");
    page.call("Page.navigate", json!({ "url": link }));
    page.wait("document.body?.textContent.startsWith('# Model your own system')");
}

/// A new user can click through the tour to the examples.
#[test]
#[ignore = "needs chromium"]
fn the_tour_leads_to_the_examples() {
    let folder = tempfile::tempdir().expect("a folder");
    let (_server, mut page) = open(folder.path(), &[]);
    page.wait("typeof player === 'object' && player.animation");
    select_a_load_balancer(&mut page);
    page.run("$('#next a').click()");
    try_the_control_of_herding(&mut page);
    page.run("history.back()");
    page.wait("$('#title').textContent === tour[0].title");
    press_only_next(&mut page);
    page.run("$('#next .main').click()");
    assert_eq!(page.run("$('#choose[open]').ariaLabel"), "examples");
    page.run("$('#choose').close()");
    page.run("$('#steps').children[4].click()");
    watch_gossip_and_change_the_cluster(&mut page);

    // The search for a policy lists an exact match first.
    page.run("choosePolicy(0); $('#choose input').value = 'haproxy'; $('#choose input').oninput()");
    assert_eq!(page.run("$('#choose .list b').textContent"), "haproxy");

    page.run("$('#choose').close(); location.hash = `tour-${tour.length}`");
    page.wait("isStory() && story.title === tour.at(-1).title");
    leave_the_tour(&mut page);
    assert_eq!(page.console, [""; 0]);
}

#[test]
#[ignore = "needs chromium"]
fn controls_and_editor_change_the_fleet_and_results_match_lbsim_run() {
    let folder = tempfile::tempdir().expect("a folder");
    let file = folder.path().join("twelve.toml");
    let (_server, mut page) = open(folder.path(), &[]);
    page.wait("typeof player === 'object' && player.animation");
    let toml = "document.querySelector('#toml').textContent";
    let open = |toml: &str| format!("openFleet({{ toml: {} }})", json!(toml));
    page.run(&open(SCENARIO));
    page.wait(&format!("{toml}.includes('twelve')"));

    // A screen reader can name each slider.
    let tree = page.call("Accessibility.getFullAXTree", json!({}));
    let nodes = tree["nodes"].as_array().expect("nodes").iter();
    let names: Vec<_> = nodes
        .filter(|node| node["role"]["value"] == "slider")
        .map(|node| node["name"]["value"].as_str().unwrap_or_default())
        .collect();
    assert!(names.contains(&"Load") && !names.contains(&""), "{names:?}");

    // The arrow key raises the load by one step.
    page.wait("document.querySelector('#toml')?.textContent.includes('60%')");
    page.run("document.querySelector('#sliders input').focus()");
    let key = json!({ "key": "ArrowRight", "windowsVirtualKeyCode": 39 });
    page.send("Input.dispatchKeyEvent", ["keyDown", "keyUp"], key);
    page.wait(&format!("{toml}.includes('65%')"));

    // A click selects the fourth of the twelve servers.
    let mut bounds =
        page.run("document.querySelector('.side canvas').getBoundingClientRect().toJSON()");
    let [x, y, width] =
        ["x", "y", "width"].map(|name| bounds[name].take().as_f64().expect("a number"));
    let click = json!({ "x": x + width * 3.5 / 12.0, "y": y + 120.0, "button": "left" });
    page.send(
        "Input.dispatchMouseEvent",
        ["mousePressed", "mouseReleased"],
        click,
    );
    page.wait("document.querySelector('#servers').value === '3'");
    page.run("document.querySelector('#servers-faults button').click()");
    page.wait("$('.events button') && animation.events[0]?.kind === 'crash'");
    assert_eq!(page.run("animation.events[0].ids"), json!([[3, 3]]));

    // An error appears in the editor, with a button that fixes it.
    page.run("document.querySelector('[value=text]').click()");
    page.run("document.querySelector('#toml').focus()");
    page.call("Input.insertText", json!({ "text": "sed = 3 #" }));
    page.wait("document.querySelector('#errors button')");
    page.run("document.querySelector('#errors button').click()");
    page.wait(&format!(
        "!document.querySelector('#errors button') && {toml}.includes('seed = 3')"
    ));

    // The fix for a missing key adds it to its section.
    page.run(r"setEditorText(editorText().replace(/^service_time.*\n/m, '')); submitEditorText()");
    page.wait("scenarioErrors[0]?.quick_fixes?.[0].add_line");
    page.run("$('#errors button').click()");
    page.wait("!scenarioErrors.length");

    // After two seconds, the page shows the same results as `lbsim run`.
    let shown = page.wait(
        "[...document.querySelectorAll('#results td')].map(cell => cell.textContent).join('|')",
    );
    let text = page.wait(
        "[...document.querySelector('#toml').children].map(line => line.textContent).join('\\n')",
    );
    std::fs::write(&file, text.as_str().expect("text")).expect("written");
    let run = Command::new(LBSIM)
        .arg("run")
        .arg(&file)
        .output()
        .expect("lbsim");
    let screen = String::from_utf8(run.stdout).expect("text");
    let cells: Vec<&str> = shown.as_str().expect("text").split('|').collect();
    assert!(cells.len() >= 6, "{cells:?}");
    crate::support::sandbox::assert_contains(&screen, &cells);

    // Sliders show each proxy's own values. A slider that affects no side is disabled.
    // The cooldown ends before HAProxy's timeout, so that the hanging requests stay unfinished.
    let hangs = format!("cooldown = \"10s\"\n{SCENARIO}")
        .replace("timeout = \"1s\"", "")
        .replace("[policy.round_robin]\n[policy.two_choices]\n", HANGS);
    std::fs::write(&file, &hangs).expect("written");
    page.run(&open(&hangs));
    let slider = |name| format!("SLIDERS.findIndex(({{ label }}) => label === '{name}')");
    let shown = |name| {
        format!(
            "$('#sliders').children[{}].querySelector('small').textContent",
            slider(name)
        )
    };
    page.wait(&format!(
        "animation.results && {} === 'haproxy: 3, round_robin: 0'",
        shown("Load balancer retries")
    ));
    assert_eq!(
        page.run(&shown("Heartbeat interval")),
        "haproxy: none, round_robin: 100 ms"
    );

    // A stuck request counts at once, although no timeout has ended it. HAProxy sends one in twelve
    // to the server that hangs.
    page.run("player.play(false); player.seek(5.9)");
    wait_for_sentence(&mut page, &["3"]);
    let counters = "[...$('.side').querySelectorAll('dd')].map(cell => cell.textContent)";
    let shown_counters = page.run(counters);
    has(&shown_counters[0], "over");
    let percent = page.run(&format!("parseFloat({counters}[1])"));
    let percent = percent.as_f64().expect("a number");
    assert!((percent - 100.0 / 12.0).abs() < 1.0, "{shown_counters}");

    // Hanging requests are reported during the run, and counted as by `lbsim run` at its end.
    page.run("player.seek(7)");
    // The server, then HAProxy's failed requests and its stuck requests.
    wait_for_sentence(&mut page, &["3", "0", r"\d{2,}"]);
    assert_eq!(page.run(counters)[1], "0%", "no more requests get stuck");
    page.run("player.seek(10)");
    let run = Command::new(LBSIM)
        .args(["run", "--json", "--replications=1"])
        .arg(&file)
        .output()
        .expect("lbsim");
    let run: Value = serde_json::from_slice(&run.stdout).expect("JSON");
    let mut points = run["points"].as_array().expect("points").iter();
    let metrics = &points
        .find(|point| point["policy"] == "haproxy")
        .expect("a point")["metrics"];
    let unfinished = metrics["in_flight"]["mean"].as_f64().expect("a count");
    assert!(unfinished > 10.0, "{unfinished}");
    wait_for_sentence(&mut page, &[r"\d+", "0", &unfinished.to_string()]);
    let error_rate = metrics["error_rate"]["mean"].as_f64();
    let error_rate = lbsim_report::format::number::percentage(error_rate.expect("a rate"));
    assert_eq!(page.run(counters)[1], error_rate);

    page.run("requestChange('side', () => changeForPolicy(1, 'nginx'))");
    page.wait(&format!(
        "$('#sliders').children[{}].lastChild.disabled",
        slider("Heartbeat interval")
    ));
    assert_eq!(page.console, [""; 0]);
}

#[test]
#[ignore = "needs chromium"]
fn reports_draw_their_charts() {
    let folder = tempfile::tempdir().expect("a folder");
    let path = |name: &str| folder.path().join(name);
    std::fs::write(path("twelve.toml"), SCENARIO).expect("written");
    std::fs::write(path("sweep.toml"), SWEEP).expect("written");
    let mut page = Browser::start(&path("profile"));
    let mut open = |arguments: &str, shown: &str, expected: Value| {
        let out = path(&arguments.replace([' ', '.'], "-"));
        let mut command = Command::new(LBSIM);
        command
            .current_dir(&folder)
            .args(arguments.split(' '))
            .arg("--out")
            .arg(&out);
        assert!(
            command.output().expect("lbsim").status.success(),
            "{arguments}"
        );
        page.call(
            "Page.navigate",
            json!({ "url": format!("file://{}", out.join("report.html").display()) }),
        );
        page.wait("document.readyState === 'complete'");
        assert_eq!(
            page.run(&format!("(() => {{ {TEXTS} {shown} }})()")),
            expected,
            "{arguments}"
        );
        assert_eq!(page.console, [""; 0]);
    };
    // Zipped keys count as one axis. Each metric has a figure, but the similar distributions have none.
    // No visible text extends beyond its figure. Either the plots for a phone or the others are hidden.
    let figures = "const box = element => element.getBoundingClientRect();
        const isCut = text => box(text).left < box(text.closest('figure')).left - 1 || box(text).right > innerWidth;
        const isShown = word => all('figure').some(figure => figure.textContent.includes(word));
        return [count('figure'), all('figure text').filter(text => text.checkVisibility() && isCut(text)).length, ['mean', 'utilization', '10ms', '20ms'].filter(isShown).length];";
    open("sweep sweep.toml", figures, json!([2, 0, 4]));
    let run = "return [count('figure'), count('.stage'), texts('figure h2').includes('latency distribution')]";
    // With one worker per server, the two policies have clearly different distributions.
    let arguments = "run twelve.toml --policy random,least_connections --concurrency 1";
    open(arguments, run, json!([1, 1, true]));
}
