//! Tests what a reader can see and reach on a laptop and on a phone.

use std::process::Command;

use serde_json::json;

use super::{HANGS, LBSIM, SCENARIO, SWEEP, open};
use crate::chromium::{Browser, DRAWN, LAPTOP, PHONE};

#[test]
#[ignore = "needs chromium"]
fn a_phone_shows_both_policies_with_the_control_and_the_lesson() {
    let folder = tempfile::tempdir().expect("a folder");
    let (_server, mut page) = open(folder.path(), &[]);
    page.resize(PHONE);
    page.wait("typeof player === 'object' && player.animation");
    page.run("$('#steps').children[1].click()");
    page.wait("player.animation.sides.length === 2");
    page.run("$('#try .choice').children[1].click()");
    page.wait("$('#learned').textContent");
    page.run(DRAWN);
    let covered = "['.side', '.side + .side', '#try .choice', '#learned', '#next a'].filter(selector => {
        const { top, bottom } = box($(selector));
        return top < -1 || bottom > (selector.startsWith('.side') ? box($('#outro')).top : innerHeight);
    })";
    assert_eq!(page.run(covered), json!([]));
    let is_on_top =
        "document.elementFromPoint(box($('#learned')).x + 150, box($('#learned')).y + 9).id";
    assert_eq!(page.run(is_on_top), "learned");
    let is_before =
        "$('#next').compareDocumentPosition($('#animation')) === Node.DOCUMENT_POSITION_FOLLOWING";
    assert_eq!(page.run(is_before), true, "Tab reaches Next first");
}

#[test]
#[ignore = "needs chromium"]
fn the_labels_of_faults_and_the_counter_of_stuck_requests_are_not_cut_off() {
    let folder = tempfile::tempdir().expect("a folder");
    let (_server, mut page) = open(folder.path(), &[]);
    page.wait("typeof player === 'object' && player.animation");
    page.run("openFleet(samples.find(({ name }) => name === 'cluster'))");
    page.wait("player.animation.events.length === 8 && player.animation.end_s > 7");
    page.run("player.play(false); player.seek(6.5)");
    let unreadable = "[...$('.events').children].filter((label, _, all) => {
        const { left, right, top } = box(label);
        const overlaps = other => other !== label && box(other).top === top && box(other).left < right && left < box(other).right;
        return label.scrollWidth > label.clientWidth || right > innerWidth || all.some(overlaps);
    }).map(label => label.textContent)";
    for size in [LAPTOP, PHONE] {
        page.resize(size);
        page.run(DRAWN);
        assert_eq!(page.run(unreadable), json!([]), "{size:?}");
        let is_shown = "$('.stuck').offsetWidth > 0 && ['right', 'bottom'].every(edge => box($('.stuck dt'))[edge] <= box($('.side dl'))[edge])";
        assert_eq!(page.run(is_shown), true, "{size:?}");
    }
    assert_eq!(page.console, [""; 0]);
}

#[test]
#[ignore = "needs chromium, and axe-core from `cargo xtask browser`"]
fn reports_pass_axe_core() {
    let folder = tempfile::tempdir().expect("a folder");
    let path = |name: &str| folder.path().join(name);
    let hangs = SCENARIO.replace("[policy.round_robin]\n[policy.two_choices]\n", HANGS);
    std::fs::write(path("hangs.toml"), hangs).expect("written");
    std::fs::write(path("twelve.toml"), SCENARIO).expect("written");
    std::fs::write(path("sweep.toml"), SWEEP).expect("written");
    let mut page = Browser::start(&path("profile"));
    for (arguments, out) in [("run hangs.toml", "run"), ("sweep sweep.toml", "sweep")] {
        let mut command = Command::new(LBSIM);
        command.current_dir(&folder).args(arguments.split(' '));
        let output = command.args(["--out", out]).output().expect("lbsim");
        assert!(output.status.success(), "{arguments}");
        page.assert_accessible(&path(out).join("report.html"), arguments);
    }
}
