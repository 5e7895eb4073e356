//! The console's screen "Members" in a browser.

use conclave_tests::browser::Browser;
use conclave_tests::cluster::{Cluster, Setup};
use conclave_tests::page::Page;
use conclave_tests::traitor::Attack;
use conclave_tests::{binaries, command, wait};

use super::{ESCAPE, count, until_true};

#[test]
fn an_owner_approves_a_proposal_on_the_page_and_prefixes_stay_text() {
    let Some(browser) = Browser::start(1280, 720) else { return };
    let cluster = Cluster::start();
    cluster.wait_ready();
    let owner = |id: usize| cluster.nodes[id].home.join("owner").to_string_lossy().into_owned();
    let as_owner = |id: usize, arguments: &[&str]| {
        let home = owner(id);
        command::run_with_input(
            &binaries::conclave(),
            [arguments, &["--home", &home]].concat(),
            "",
            wait::DEADLINE,
        )
    };
    let hostile = format!("<img src=x>{}", "W".repeat(200));
    let propose = ["propose", "organization", "Baltic Port Authority", "--prefix", &hostile];
    let id = wait::until("the replicas to name their owners", || {
        let proposed = as_owner(0, &propose);
        if proposed.stdout.is_empty() { Err(proposed.stderr) } else { Ok(proposed.stdout) }
    });
    as_owner(1, &["approve", id.trim()]).succeeds();
    let _page = open_as_owner(&browser, &cluster, 2);
    browser.until_text("h1", "one proposal waits for votes");
    browser.until_text(".ballot", "One more passes it.");
    assert_eq!(count(&browser, "[data-approve]"), 1, "only this owner's vote has a button");
    browser.inspect("members");
    browser.click("[data-approve='2']");
    browser.until_text("dialog", "This casts the vote of initech.");
    browser.inspect("members-approval");
    browser.click("dialog .main");
    browser.until_text("h1", "Five organizations share this ledger, and no proposal is open.");
    browser.until_text(".organizations", "<img src=x>");
    browser.until_text(".closed", "Passed");
    assert_eq!(count(&browser, "img"), 0);
    browser.inspect("members-passed");
}

#[test]
fn a_warning_or_a_voter_that_is_down_keeps_the_page_from_voting() {
    let Some(browser) = Browser::start(1280, 720) else { return };
    let mut cluster = Cluster::start_with(&Setup { replicas: 5, ..Setup::default() });
    cluster.wait_owned();
    let propose = |motion: &[&str]| {
        cluster.owner(0, &[&["propose"], motion].concat()).succeeds().stdout.trim().to_owned()
    };
    let ids = [
        propose(&["organization", "Baltic", "--prefix", "baltic/*"]),
        propose(&["remove-replica", "3"]),
    ];
    let [odd, removal] = ids.each_ref().map(|id| format!("article:has([title^='{id}'])"));
    let _page = open_as_owner(&browser, &cluster, 1);
    let identity = format!("Proposal {}, about replica 3 of umbrella", &ids[1][..16]);
    browser.until_text(&removal, &identity);

    approve(&browser, &odd);
    browser.until_text("dialog", "No vote was cast. A prefix is not a pattern");
    browser.until_text("dialog", &format!("conclave approve {}", &ids[0][..16]));
    browser.press(ESCAPE);

    cluster.nodes[4].kill();
    approve(&browser, &removal);
    browser.until_text("dialog .main", "Checking…");
    assert_eq!(browser.text("dialog .alarm"), "");
    // The refusal brings the dialog back.
    browser.press(ESCAPE);
    browser.until_text("dialog[open]", "No vote was cast. Replica 4 is down");
    browser.until_text("dialog", &identity);
    assert!(!browser.text("dialog").contains("--force"));
    browser.inspect("members-refused");
    let open = cluster.conclave(0, &["proposals", "-w", "json"]).succeeds().json();
    let votes = [0, 1].map(|it| open["proposals"][it]["voted"].as_array().map(Vec::len));
    assert_eq!(votes, [Some(1); 2], "{open}");

    cluster.nodes[4].start();
    cluster.wait_ready();
    browser.click("dialog .main");
    browser.until_text(&removal, "approved it");
    until_true(&browser, "!dialog.open");
    for id in [2, 4] {
        cluster.owner(id, &["approve", &ids[1]]).succeeds();
    }
    cluster.wait_changed(&[], &[3]);
    browser.until_text("h1", "one proposal waits");
    browser.until_text(".verdict p", "of the 4 voting replicas");
    browser.until_text(".closed", &identity);
}

#[test]
fn the_page_does_not_vote_on_a_configuration_that_voids_an_upgrade() {
    let Some(browser) = Browser::start(1280, 720) else { return };
    let cluster = crate::scripts::with_module("invoices", r#"{"banks":[]}"#);
    let propose =
        |motion: &[&str]| cluster.owner(0, &[&["propose"], motion].concat()).succeeds().stdout;
    propose(&[
        "upgrade",
        "invoices",
        "2",
        "--module",
        "../examples/modules/invoices-2.wasm",
        "--setup",
        r#"{"banks":["globex"]}"#,
    ]);
    let id = propose(&["configure", "invoices", r#"{"banks":["initech"]}"#]);
    let _page = open_as_owner(&browser, &cluster, 1);
    approve(&browser, &format!("article:has([title^='{}'])", id.trim()));
    browser.until_text("dialog", "No vote was cast");
    browser.until_text("dialog", "is an upgrade with another setup");
}

#[test]
fn the_page_does_not_vote_on_evidence_that_proves_no_guilt() {
    let Some(browser) = Browser::start(1280, 720) else { return };
    let mut cluster = Cluster::start_with(&Setup { replicas: 5, ..Setup::default() });
    cluster.wait_owned();
    cluster.nodes[4].stop();
    cluster.nodes[4].start_as_traitor(Attack::Checkpoints);
    let file = cluster.scratch("evidence").to_string_lossy().into_owned();
    wait::until("evidence against the traitor", || {
        cluster.conclave(0, &["--timeout", "60s", "put", "k", "v"]).succeeds();
        let fetched = cluster.conclave(0, &["evidence", "get", "4", "--out", &file]);
        if fetched.code == 0 { Ok(()) } else { Err(fetched.stderr) }
    });
    cluster.owner(0, &["propose", "remove-replica", "4", "--evidence", &file]).succeeds();
    let _page = open_as_owner(&browser, &cluster, 1);
    approve(&browser, "article");
    browser.until_text("dialog", "No vote was cast. The evidence proves no guilt");
}

/// Opens the screen with the key of this replica's owner.
fn open_as_owner(browser: &Browser, cluster: &Cluster, replica: usize) -> Page {
    let owner = cluster.nodes[replica].home.join("owner");
    let view = ["view", "--listen", "127.0.0.1:0", "--owner", &owner.to_string_lossy()];
    let page = Page::of(&view, Some(&cluster.client_home(0)));
    browser.open(&format!("{}#members", page.url()));
    page
}

/// Approves the proposal that this selector finds.
pub(super) fn approve(browser: &Browser, proposal: &str) {
    browser.click(&format!("{proposal} [data-approve]"));
    browser.click("dialog .main");
}
