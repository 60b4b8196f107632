//! Tests that the page keeps what the user has typed.

use serde_json::{Value, json};

use super::{SCENARIO, assert_text_contains, open_paused, start_browser, start_server};
use crate::support::chromium::Browser;
use crate::support::sandbox::Sandbox;

/// Replaces the editor's text with `text`, as a paste does.
fn paste(page: &mut Browser, text: &str) {
    page.run("showPanel('text'); $('#toml').focus(); $('#toml').select()");
    page.call("Input.insertText", json!({ "text": text }));
}

/// Reloads the page, and returns its text once the page has started.
fn reload(page: &mut Browser) -> Value {
    page.run("window.isBeforeReload = true");
    page.call("Page.reload", json!({}));
    page.wait("!window.isBeforeReload && hasStarted()");
    page.run("editorText()")
}

#[test]
#[ignore = "needs chromium"]
fn a_reload_back_a_link_save_and_copy_give_the_text_of_the_editor() {
    let (server, mut page) = open_paused("twelve.toml");
    let valid = SCENARIO.replace("twelve", "renamed");
    let too_long = SCENARIO.replace("\"10s\"", "\"24h\"");
    let misspelled = format!("baklog = 10\n{SCENARIO}");

    for text in [&valid, &too_long, &misspelled] {
        paste(&mut page, text);
        assert_eq!(reload(&mut page), **text);
    }
    page.wait("$('#errors').textContent.includes('baklog')");

    paste(&mut page, &valid);
    page.run("location.hash = 'tour-1'");
    page.wait("showsStep(0)");
    page.run("history.back()");
    page.wait("!isStory()");
    assert_eq!(page.run("editorText()"), valid);

    page.wait("current.toml !== null && !isRequesting");
    paste(&mut page, &misspelled);
    assert_eq!(page.run("undo(); editorText()"), valid);
    assert_eq!(page.run("redo(); editorText()"), misspelled);

    // Editing a step of the tour again replaces the entry of the first edit.
    let edit_step = |page: &mut Browser| {
        page.wait("showsStep(0) && isStory()");
        page.run("$('#next').lastChild.click()");
        page.run("editorText()")
    };
    page.run("location.hash = 'tour-1'");
    edit_step(&mut page);
    paste(&mut page, &misspelled);
    page.run("history.back()");
    assert_eq!(edit_step(&mut page), misspelled);
    page.run("history.go(-2)");
    page.wait("fileName() === 'twelve.toml' && !isRequesting");

    drop(server);
    paste(&mut page, &misspelled);
    page.wait("$('#notice').textContent.includes('has stopped')");
    let exports = page.run("readExports()");
    assert_eq!(exports["name"], "twelve.toml");
    for way in ["saved", "copied", "linked"] {
        assert_eq!(exports[way], misspelled, "{way}");
    }
    assert_eq!(page.console, [""; 0]);
}

#[test]
#[ignore = "needs chromium"]
fn each_click_is_one_undo_step_and_changes_only_its_own_keys() {
    let (_server, mut page) = open_paused("twelve.toml");

    // An ID is checked in the notation in which the user types it.
    page.run("chooseServers(12, 12); checkControls(0)");
    assert_eq!(page.run("$('#servers-faults button').disabled"), true);
    assert_text_contains(&page.run("$('#servers-refusals').textContent"), "0 to 11");

    // After the end of the playback, a fault starts within the run.
    for server in [10, 11] {
        page.run(&format!(
            "chooseServers({server}, {server}); checkControls(0)"
        ));
        page.run("pauseAt(10); $('#servers-faults button').click()");
    }
    page.wait("animation.events.length === 2 && !isRequesting");
    assert_eq!(
        page.run("editorText()")
            .as_str()
            .map(|text| text.starts_with(SCENARIO)),
        Some(true)
    );

    // Server 11 is already down, and the fault needs at least 12 servers.
    page.run("pauseAt(animation.events[0].from_s); checkControls(0)");
    assert_text_contains(
        &page.run("$('#servers-faults button').title"),
        "already down",
    );
    page.run("moveSliderBy('Servers', -1)");
    assert_text_contains(&page.run("noteOfSlider('Servers')"), "faults.");
    assert_eq!(page.run("isRequesting"), false);

    page.run("undo()");
    page.wait("animation.events.length === 1 && !isRequesting");

    // What the user types while a change is in flight wins.
    page.run("moveSliderBy('Load', 1); editScenario(text => `# typed\\n${text}`)");
    page.wait("current.toml.startsWith('# typed') && !isRequesting");
    assert_eq!(page.run("editorText() === current.toml"), true);
    assert_eq!(page.console, [""; 0]);
}

#[test]
#[ignore = "needs chromium"]
fn the_address_of_a_restarted_server_keeps_the_text() {
    let sandbox = Sandbox::with_files(&[("twelve.toml", SCENARIO)]);
    let start = |port: &str| {
        start_server(&mut sandbox.command(&format!("ui twelve.toml --no-open --port {port}")))
    };
    let (server, url) = start("0");
    let mut page = start_browser();
    page.navigate(url.trim());
    page.wait("isAnimating()");
    let renamed = SCENARIO.replace("twelve", "renamed");
    paste(&mut page, &renamed);

    drop(server);
    let (_server, url) = start(page.run("location.port").as_str().expect("a port"));
    page.call("Page.reload", json!({}));
    page.wait("findOne('#notice')?.textContent && !isAnimating()");
    page.run(&format!("location.href = {}", json!(url.trim())));
    page.wait("isAnimating() && animation.name === 'renamed'");
}
